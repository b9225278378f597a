"""The explorer, in which a user steps through the protocol, goes back, and shares a link.

A link (`links`) names what is explored, such as a scope or a defect (`subjects`), and a list of
steps. A stage (`stages`, `case_stepping`) executes these steps. `screens` returns everything to
display for the resulting state, which `snapshots` describes and `picture` draws. For a violation,
`harms` says what has gone wrong and to which records (`marks`), and `causes` says why.
`searching` looks for the nearest violation with the search of `check`.

The machine has its own stage (`machine_stepping`) and states (`machine_snapshots`), and the same
picture. `step_reasons` says why a step has failed. `programs` opens the machine with the rules that
a user's program has replaced.

The page in `web/` and the `terminal` only display screens. The page gets them from the `server`, or
on the site from the same code running in the browser (`bundle`).

A run of the target protocol has its own steps (`target_walk`), picture, harms and screens.
Its picture moves (`target_film`), and quotes the code that took each step (`target_reasons`).

An event log has no steps to choose. `log_excerpts` judges it once and draws a few events
(`logged_state`), and the link holds these pictures (`excerpts`).
"""
