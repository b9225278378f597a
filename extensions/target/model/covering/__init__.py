"""Checks the target protocol in scopes with arbitrary message loss, delay and duplication.

These scopes are searched with `search.covering`, which misses no state of the system that it is
given. This package describes a scope as such a system:

- `searching` runs the search and writes the report. Begin there: its docstring lists every
  shortcut, and says which of them are checked only on samples.
- `system` presents the real roles as nodes, and `rounds` does so for a coordinator that may tick
  and restart at any time.
- `history_classes` keeps the history variables, and `phases` says which steps to keep apart.
- `state_checks` looks for violations and goals in a state, and `replaying` confirms them with a
  run.
- `dead_ends` tests liveness on a sample of states.
- `excerpts` and `read_cache` find out which values the roles and the invariants read.
"""
