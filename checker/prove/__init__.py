"""The proofs, which run the functions of the reference on symbolic integers and ask Z3.

`documented`, `repaired` and `target` each hold the proof of one protocol, and all three build on
`engine`. `proof_run` shares their obligations among processes, and caches the results.
"""
