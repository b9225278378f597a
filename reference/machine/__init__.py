"""Malachi as one small state machine, which `malachi-model check machine` searches.

By default, two frontends write one topic. Each segment has three replicas, on four brokers.

    state.py        the variables, and the initial state
    actions.py      what can happen; the lists at its end are `Next` in TLA+
    invariants.py   what clients rely on

The other two files can wait. `rules.py` lists the functions that the actions call, and
`variants.py` has the steps that only today's Malachi or a repair takes.

The machine leaves out time, retries by clients, lost or late commands, committed offsets, further
topics and vnodes, lost disks, and brokers that come back. A split, a recovery and a write-back each
take one step.
"""
