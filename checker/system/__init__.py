"""The shared cluster model: frontends, their callers, a control plane, stores, and clients.

Its state is a value, and it changes by *acts*, such as `f1 produces a0` or `b2 stops`. An act may
continue with *messages*, between which other acts happen, and a fault may hit each message. The
search tries all these choices, `malachi-model cluster` draws them at random, and the explorer asks
a person.

`state` has the values, `cluster` the object that one step works on, and `stepping` runs steps.
`scripts` parses the lines that name acts, and `model` makes a script searchable. The other modules
hold the acts. They take every decision from `reference`, and report to `invariants.observer` what
clients see.
"""
