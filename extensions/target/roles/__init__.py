"""Tests programs in the place of roles of the target protocol.

`trials` plays the runs of `default_runs` on the network of `model`. `cast` passes the
events of a role's nodes to `programs`, and their answers to a monitor: `shadows` for a store,
`vnode_shadow`, `jobs` for a frontend, and `duties` for a coordinator. The last two build on
`evidence`. `durability` tests a store or a vnode against crashes and damaged files.
`extensions/target/docs/roles.md` has the protocol.
"""
