"""The searches of the cluster model.

`model` makes a script searchable, `ordered` plays one run in a given order, and `open_search`
follows no script. `space` has the states and transitions, `checked_model` adds the invariants, and
`searching` is the breadth-first search.
"""
