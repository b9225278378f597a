"""The proof that no acknowledged record is lost, in the mode `raft`.

The module `invariant` defines the inductive invariant. `cluster_steps` and `frontend_steps` run the
reference from any state that satisfies it, and `proof` asks the solver whether it still holds
afterwards. docs/reference/proof.md explains why that is enough.
"""
