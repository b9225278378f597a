"""The proofs, which run the functions of the reference on symbolic integers and ask Z3.

`contracts` proves what single calls do, in Malachi's three protocols. `repaired` holds an
inductive proof of the repaired protocol. Both build on `engine`.

`proof_run` shares their obligations among processes, and caches the results.
"""
