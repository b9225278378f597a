"""The event log of a running cluster, held to the specification.

`events` and `stamps` are the format; `lines` and `mapping` read it. `judging` hands each event to
the judge of its node: `controlplane`, `stores` or `frontends`, which runs `calls`. `stamped` does
ahead of its turn what one event decides alone, and `continuity` judges what lies between two.
`segments`, `consumers` and `views` compare what different nodes say. `report` sums up, and
`tracing` follows an anomaly of a client history back to its event.
"""
