"""The one cluster: frontends, their callers, a control plane, stores, and clients.

Its state is a value, and it changes by *acts*, such as `f1 produces a0` or `b2 stops`. An act may
go on with *messages*, between which other acts happen, and each message may meet a fault. The
search tries all these choices, `malachi-model cluster` draws them, and the explorer asks a person.

`state` has the values, `cluster` what one step works on, and `stepping` runs steps. `scripts` reads
the lines that name acts, and `model` makes a script searchable. The other modules hold the acts.
They take every decision from `reference`, and report to `invariants.observer` what clients see.
"""
