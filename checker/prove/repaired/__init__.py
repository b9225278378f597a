"""The proof that Malachi with our repairs loses no acknowledged record, in the mode `raft`.

The module `invariant` defines the inductive invariant. `cluster_steps` and `frontend_steps` run the
reference from any state that satisfies it, and `proof` asks the solver whether it still holds
afterwards. docs/reference/proof.md explains why that is enough.

Each step starts from a state of a fixed shape, such as "only the last segment is active", and must
end in that shape. To save paths, the proof allows more than can happen. Each of these cases
provably includes the real behaviour:

- A command may get any reply, with any view that the invariant allows.
- Helpers that change only a frontend's counters, head or roll may make any change of that kind.
- Two listings of the same size are treated both as equal and as different.
- A failover may ask any replicas of any heads, seal at any highest answer, and reorder replicas.
- A batch may extend any open replicas.
"""
