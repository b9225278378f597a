"""Simulates a cluster from a random seed, with any implementations as its frontends.

A seed becomes a `schedule` of actions, and `actions` turns each into acts of `checker.system`.
`simulation` delays their messages and draws their faults. `detailed` records each step, and sends
each call to `frontends`, which makes and judges it. `runs` plays a schedule to its end. A
`campaign` plays many seeds, prefers those that add `coverage`, and hands the failing runs to
`shrinking`. `stories`, `saving`, `recording` and `clients` write a run as readable text, as a case
file, as an event log and as a client history.
"""
