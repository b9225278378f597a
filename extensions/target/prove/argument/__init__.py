"""What the proof claims.

Begin with `invariant`, and then read `changes`, the permitted changes of the history. `requests`
defines a requested removal, and `conditions` names the claims for reports. The guarantees of
messages are in `model/invariants/guarantees.py`.
"""
