"""The proof of the target protocol: an induction over the `step` functions of its roles.

Read `invariant` and `changes` first: they say what is true of a segment's history, and how that
history may change. `lemmas` shows that these changes keep the invariant and the guarantees of all
messages. The four `*_steps` modules show that each step of a role makes only such changes,
and keeps its own state and its messages true. Each of their `obligations` must have a state that
satisfies its premise.

The guarantees are in `model/network/guarantees.py`; a message without one is an error.
`substitutes` has the functions that are replaced while the roles run. If the proof is undecided,
`large_runs` looks for a counterexample on plain values.
"""
