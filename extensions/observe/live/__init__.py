"""`conform live`: tests a running cluster, through Malachi's client protocol or a client program.

`frames` and `positions` encode the bytes, and `connections` logs in. `g1` and `g3` are the clients
of the two protocol generations; they write each call into a history (`history_recorder`).
`workload` drives them, in `client_teams` that avoid silent nodes (`waiting_calls`), while
`fault_commands` runs the user's commands. `live_run` performs one whole run, `fault_evidence`
checks that the faults had an effect, and `live_checklist` lists what was tested. With
`--serve`, the faults are `served_faults`, and `served_stores` checks what a user's store has kept.

`live_report` and `live_page` show what the checker of histories found. `demo` serves the
simulated cluster through the same protocol. `scenarios` plays directed steps in place of the
workload, to provoke one known bug.

For any other broker, `program_client` takes the place of `g1` and `g3`. It passes each call to the
user's program (`client_programs`, with two `examples`).
"""
