"""Runs one step of the cluster model.

`stepping` runs it, `memos` remembers its result, and `events` records what happens in it.
"""
