"""The checks that follow a log from event to event.

Of one node: `controlplane`, `stores` and `frontends`. `repair_memory` compares a snapshot of the
control plane with what came before.

Across nodes: `segments` with its `segment_facts`, `delivery`, `consumers` and `views`.
"""
