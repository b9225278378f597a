"""`conform live`: tests a running Malachi cluster through its client protocol.

`codec` and `positions` know the bytes, and `connections` logs in. `g1` and `g3` are the clients of
the two data paths; they write each call into a history (`recorder`). `workload` drives them while
`faults` runs the user's commands, and `running` does one whole run. `reports` and `page` show what
the judge of histories found. `demo` serves the one cluster behind the same protocol.
"""
