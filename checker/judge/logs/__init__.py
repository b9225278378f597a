"""Checks the event log of a running cluster against the specification.

`events` and `stamps` define the format (a stamp is the logged part of a frontend's state); `lines`
and `mapping` read it. `judging` passes each event to the judge of its node: `controlplane`,
`stores` or `frontends`, which runs `calls`. `stamped` precomputes what a single event decides, and
`continuity` judges the changes between two events. `segments`, `consumers` and `views` compare what
different nodes report. `report` sums up, and `tracing` follows an anomaly of a client history back
to its event.
"""
