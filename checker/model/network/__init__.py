"""A simulated network that runs the roles of the target protocol, and the invariants that check it.

The network delivers, loses and repeats messages, fires timers, crashes nodes and destroys disks. It
knows no rule of the protocol, and changes no message. The invariants see everything, and tell the
roles nothing. Each folder builds on those above it in this list:

- `simulator` is the network itself: its nodes, and the actions that can happen in it.
- `invariants` says what must never go wrong, and what has to happen in the end.
- `playing` runs one action after the other, and checks the invariants after each.
- `random` draws a run from a seed, and shrinks a run that fails.
- `scopes` turns a small cluster into a model for an exhaustive search.
- `uncut` searches the scopes with arbitrary message loss, delay and duplication.

The modules beside them write messages and actions down: `wording` for people, `codecs` as JSON, and
`envelopes` as the lines that a role's program reads and writes.
"""
