"""Conformance tests, which run a user's program and judge it.

frontend/   compares a frontend with the reference call by call, in the scenarios of `suites/`
searching/  searches the machine with that frontend in the place of ours
stages/     does both for `conform run`, and `plugin/` does the first in pytest
transport/  talks to the frontend's adapter; `adapters/` has those that users copy
servers/    runs Malachi's real servers under our scheduler
source/     says which of Malachi's functions have changed since the release that we have read

All of them use these terms:

- An *adapter* is the program that connects the frontend under test to this harness.
- An *effect* is a request that a frontend makes during a call: a command to the control plane, an
  append, a read or a policy lookup.
- The *level* says what is compared: L0 only the form of messages, L1 also replies, L2 also the
  effects, and L3 also the frontend's state.
- A *profile* is a group of calls, and a *walk* is a random scenario.
- A *view* is a frontend's cached copy of the control plane's metadata, and a *head* is the active
  segment of a range.
"""
