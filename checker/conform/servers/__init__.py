"""`conform servers`: Malachi's unchanged servers, run one event at a time under our scheduler.

The Elixir in `scheduler/` runs several nodes in one VM, and `malachi.ex` is all that it knows about
Malachi. A *schedule* (`schedules`) lists the requests and faults of one run. `playing` performs it
on a `cluster`, with `clients` that write down a `history`. `judging` hands that to the machine's
invariants, and `causes` recognises the known bugs. `drawing` makes random schedules, which
`novelty` steers. `stored/` has those of the known bugs, and `campaign` plays both kinds.
"""
