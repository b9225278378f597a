"""Checks the event log of a running cluster against the specification.

Each node logs what it does, one JSON object per line. A frontend logs its calls, a store its
appends and fences, and the control plane its commands. We replay each event on the reference, and
then compare what different nodes say about the same segment. Begin reading at `log_checker`.

Reading: `log_format` and `stamps` define the format (a stamp is the logged part of a frontend's
state), and `lines` and `mapping` parse it.

Checks of one node: `controlplane`, `stores` and `frontends`. The last replays a call with
`logged_calls` and `stamped`, and checks the changes between two calls with `continuity`.
`repair_memory` compares a snapshot of the control plane with what came before.

Checks across nodes: `segments`, `delivery`, `consumers` and `views`.

Results: `log_report` and `repair_coverage` sum up, and `anomaly_causes` follows an anomaly of a
client history back to its event.
"""
