"""Checks the event log of a running cluster against the specification.

Each node logs what it does, one JSON object per line. A frontend logs its calls, a store its
appends and fences, and the control plane its commands. We replay each event on the reference, and
then compare what different nodes say about the same segment. Begin reading at `log_checker`.

`formats/` defines the events, and `reading/` parses them. `checks/` has the checks of one node and
across nodes, which replay a frontend's calls with `calls/`. `results/` sums up.

`anomaly_causes` follows an anomaly of a client history back to its event.
"""
