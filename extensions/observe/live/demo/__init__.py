"""Serves the simulated cluster on this machine, through Malachi's client protocol.

`real_time` runs the actions (acts) of `checker/model/malachi/cluster` in real time. `sessions`
reads frames and handles logins, and `g1` and `g3` turn requests into acts. `servers` listens, and
provides the demo's faults. `today` is the cluster for directed scenarios, which has Malachi's bugs.
"""
