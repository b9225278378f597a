"""The random runs of Malachi's protocol, which play the model in `cluster`.

An exhaustive search covers only a few operations, so `check` adds long random runs. For the
documented and the repaired protocol, `mixes` draws a run's cluster and its kinds of operations and
faults, `drawing` the order of the operations, and `act_runner` the fates of their messages.
`player` executes each step and checks the invariants. `shrinking` shortens a run that fails, and
`parallel.campaign` plays many runs and counts what they reached. A run is a script with `steps`, so
a failure is searched, shown and saved like that of any scope. `paths` makes such a script from a
path of a search.

Those are the *mixed* runs. Other seeds stand for *swarm* runs, which repeat fewer kinds more often:
see `swarm_table` and `swarm_runs`.

The runs that `check` adds after an edit are in `model.edits`.
"""
