"""Conformance tests, which run a user's program and judge it.

frontend/   compares a frontend with the reference call by call, in the scenarios of `suites/`
searching/  searches the machine with that frontend in the place of ours
stages/     does both for `conform run`, and `plugin/` does the first in pytest
transport/  talks to the frontend's adapter; `adapters/` has those that users copy
servers/    runs Malachi's real servers under our scheduler
"""
