"""A simulated network that runs the roles of the target protocol, and the invariants that check it.

The network delivers, loses and repeats messages, fires timers, crashes nodes and destroys disks. It
knows no rule of the protocol, and changes no message. The invariants see everything, and tell the
roles nothing. These modules are the best ones to begin with:

- `transport` is the network, and `actions` lists what can happen in it.
- `player` runs one action after the other, and `judge` checks the `*_invariants` after each.
- `random_runs` draws a run from a seed, and shrinks a run that fails.
- `plain_scope` and `links` turn a small cluster into a model for an exhaustive search.
- `guarantees` says what each message may be relied on for, which is the basis of the proof.
"""
