"""Checks the event log of a running cluster against the specification.

`log_format` and `stamps` define the format (a stamp is the logged part of a frontend's state);
`lines` and `mapping` read it. `log_judge` passes each event to the judge of its node:
`controlplane`, `stores` or `frontends`, which runs `logged_calls`. `stamped` precomputes what a
single event decides, and `continuity` judges the changes between two events. `segments`,
`consumers` and `views` compare what different nodes report, and `repair_memory` compares a snapshot
with what came before. `log_report` and `repair_coverage` sum up, and `anomaly_causes` follows an
anomaly of a client history back to its event.
"""
