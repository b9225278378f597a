"""The symbolic values on which the roles run during the proof.

`records` has the sequences of records, and `history` the history variables.
"""
