"""Tests a program in the place of one role of the target protocol.

`runs` plays the network of `model/network`, and `programs` passes the events of that role's nodes
to the program. `shadows` judges the answers of a store or a vnode, and `evidence` those of a
frontend or a coordinator. `docs/reference/roles.md` has the protocol.
"""
