"""The proof of the target protocol: an induction over the `step` functions of its roles.

Read `invariant` and `changes` first: they say what is true of a segment's history, and how that
history may change. `lemmas` shows that these changes keep the invariant and the guarantees of all
messages. The four `*_steps` modules show that each step of a role makes only such changes,
and keeps its own state and its messages true. Each of their `obligations` must have a state that
satisfies its premise.

The guarantees are in `model/network/guarantees.py`. `requests` says when a removal was requested,
`parts` what the id of a part stands for, and `quorums` covers other numbers of replicas. `paced`
shows that pacing only holds messages back.

`typed` makes the inputs from their types, with the help of `listings`, `arbitrary`, `members`,
`proposals` and `surveys`. `narrowing` lists all that they leave out, and `closure` shows that the
results of a step are inputs again. `substitutes` has the functions that are replaced while the
roles run. `guards` looks for code that no path has tried.

`last_proof` tells which obligations an edit touches, and `uniformity` which edits may act otherwise
beyond the bounds. `sampling` looks for a counterexample there, and `large_runs` on plain values.
"""
