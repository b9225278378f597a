"""Proves the contracts of Malachi's calls, and what a page of records contains.

A contract says what one call does, whatever happened before it. So the proof needs no invariant of
the whole cluster: it calls the real function on any frontend, gives it any reply, and judges the
result by the invariants of `spec.laws`. Restarts, stale views and known bugs need no treatment.

- `claims.toml` says which invariants and properties are claimed of each protocol.
- `arbitrary` makes any value of a type, and `judging` follows every path of an obligation.
- `calls`, `services` and `pages` (on `streams`) have the obligations, and `obligations` lists them.
- `record` keeps the last results, and `guards` finds the edits that the small inputs may miss.
- After an edit, `large_runs` tests the contracts on `large_inputs`.
- `refactoring` finds the edits that change nothing, by `same_function` and its `terms`.
"""
