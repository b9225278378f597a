"""Random runs of the cluster model: long, from an empty cluster, and with every act.

`drawing` makes a run from a seed, while `player` executes and judges it. `shrinking` shortens a run
that fails, and `campaign` plays many and counts what they reached. A run is a script with `steps`,
so a failure is searched, shown and saved like that of any scope. `paths` makes such a run from a
path of a search.

The runs that `check` adds after an edit, for any protocol, are here too. They begin in `near_edit`.
"""
