"""The model of the target protocol: a simulated network that runs its roles, and its invariants.

The network delivers, loses and repeats messages, fires timers, crashes nodes and destroys disks. It
knows no rule of the protocol, and changes no message. The invariants see everything, and tell the
roles nothing. Each folder builds on those above it in this list:

- `simulator` is the network itself: its nodes, and the actions that can happen in it.
- `invariants` says what must never go wrong, and what has to happen in the end.
- `playing` runs one action after the other, and checks the invariants after each.
- `formats` writes messages and actions as JSON.
- `random` draws a run from a seed, and shrinks a run that fails.
- `scopes` turns a small cluster into a model for an exhaustive search.
- `covering` searches the scopes with arbitrary message loss, delay and duplication.
- `defects` has the seeded defects, which show that each invariant can fail.

Beside them, `scope_model` chooses the search that suits a scope, and `role_coverage` measures which
branches of the roles the searches reach.
"""
