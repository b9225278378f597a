"""The explorer: choose a step, look at the state, go back, send a link.

A link (`links`) names a subject (`subjects`) and a list of steps. A stage (`stages`, `calls`)
executes these steps. `screens` returns everything to display for the resulting state, which
`cluster` describes and `picture` draws. The page in `web/` and the `terminal` only display screens.
The page gets them from the `server`, or on the site from the same code running in the browser
(`bundle`).

An event log has no steps to choose. `logs` judges it once and draws a few events (`logged`), and
the link holds these pictures (`excerpts`).
"""
