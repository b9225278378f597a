"""The proof that no acknowledged record is lost, in the mode `raft`.

`invariant` states what holds, `cluster_steps` and `frontend_steps` run the reference from any state
in which it holds, and `proof` asks the solver whether it holds afterwards.
docs/reference/proof.md explains why that is enough.
"""
