"""The invariants of the target protocol, and the history variables that they are stated in.

An invariant is a function that returns a `Harm` if it is violated, and None otherwise. It reads a
`Truth`, which in a run has every disk and everything that was ever written, listed or requested.
The searches call the same functions, but leave out a part of the `Truth`: an invariant about copies
gets no `calls`, and one about metadata or replies gets no `stores`. If it reads them anyway, the
search stops with an error. The fields `suspected` and `latest_clock` are constants in a search,
which `scopes.plain_scope` chooses for the invariants about retirement and retention.

| module                | its invariants are checked                   |
| --------------------- | -------------------------------------------- |
| `copy_invariants`     | in every state, for each segment             |
| `listing_invariants`  | when the metadata of a topic changes         |
| `answer_invariants`   | when a frontend replies to a client          |
| `operator_invariants` | in a run, as disks and brokers are replaced  |
| `cost_invariants`     | after a run, in the tests and benchmarks     |
| `liveness_invariants`  | some rounds after the last fault (liveness)  |

`invariant_checker` calls the safety invariants during a run, and `statements` lists all invariants
by name. `guarantees` says what each message may be relied on for, which is the basis of the proof.

A user's invariants are in `spec/own_invariants.py`, and `own` connects them. To add a built-in
safety invariant:

1. Write the function in the module that fits, and add it to the tuple at the end of that module.
   Begin its docstring with the rule's id, as in `[TGT-5]`, and one sentence that says what holds.
   Each of the `operator_invariants` also needs its own call in `invariant_checker`.
2. Add a seeded defect that violates it to `extensions.target.model.defects`. A test requires one
for each invariant, to show that the invariant can fail. 3. If earlier revisions of the protocol did
not guarantee it, add it to `unpromised` in `terms`. 4. Run `make record`. It derives the table in
`spec/target/guarantees.md` from the docstrings, so do not edit that table by hand. It also records
how often the invariant applies in each scope.

`extensions/target/tests/model/invariants/test_target_invariant_wiring.py` fails if runs never call
the new invariant, or if it reads in those runs what a search leaves out.

A liveness invariant takes the same steps, but `playing.liveness` also has to call it.
"""
