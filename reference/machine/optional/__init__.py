"""Further faults, requests and invariants. A module takes part if a budget names an action of it.

Each module has the form of a user's file for `check --with`, and the machine imports none of them.

    audit.py      a strict reader
    brokers.py    brokers that pause and return, or lose their disks
    clock.py      time that passes
    commands.py   commands that are lost or late, and vnodes that move or are silent
    groups.py     a consumer group's commits, and the topic's policy
    moves.py      replicas that move, and single segments that expire
    requests.py   synchronous requests, which reach a long history in a few steps
    retries.py    a producer that sends a batch again
"""
