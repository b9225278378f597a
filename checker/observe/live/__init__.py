"""`conform live`: tests a running Malachi cluster through its client protocol.

`frames` and `positions` encode the bytes, and `connections` logs in. `g1` and `g3` are the clients
of the two protocol generations; they write each call into a history (`history_recorder`).
`workload` drives them while `fault_commands` runs the user's commands, and `live_run` performs one
whole run. `live_report` and `live_page` show what the judge of histories found. `demo` serves the
simulated cluster through the same protocol. `scenarios` plays directed steps in place of the
workload, to provoke one known bug.
"""
