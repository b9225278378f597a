"""Plays a run of the target protocol, whoever has chosen its actions.

`player` carries out one action at a time, and checks the safety invariants after each. After the
last fault, `liveness` plays the liveness phase, in which the cluster has to recover within a
bounded number of `rounds`. With a `stage`, a test arranges a race by hand.
"""
