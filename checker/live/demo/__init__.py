"""The one cluster on the loopback, behind Malachi's client protocol.

`cluster` runs the acts of `checker/system` in real time. `sessions` reads frames and logs in, and
`g1` and `g3` turn requests into acts. `servers` listens, and has the demo's faults.
"""
