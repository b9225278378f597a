"""Further faults, requests and invariants. A module takes part if a budget names an action of it.

Each has the form of a user's file for `check --with`. `spec/machine.md` lists their actions.
"""
