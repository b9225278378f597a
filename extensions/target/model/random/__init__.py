"""The random runs of the target protocol. A seed decides everything, so a run can be repeated.

A *swarm* run (`swarm_runs`) repeats a few kinds from `swarm_table`, with `reactive_faults`.

For a *mixed* run (`random_runs`), `mixes` draws a cluster and the rates of faults, and then
one of two generators chooses the actions: `drawing` takes one step at a time, and `episode_runs`
plays longer stories, the `episodes`, such as an outage under load. `simplifying` makes a failing
run easy to read.
"""
