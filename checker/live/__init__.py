"""`conform live`: tests a running Malachi cluster through its client protocol.

`codec` and `positions` encode the bytes, and `connections` logs in. `g1` and `g3` are the clients
of the two protocol generations; they write each call into a history (`recorder`). `workload` drives
them while `faults` runs the user's commands, and `running` performs one whole run. `reports` and
`page` show what the judge of histories found. `demo` serves the simulated cluster through the same
protocol.
"""
