"""Simulates a cluster from a random seed, to give the tests of `judge` event logs and histories.

A seed becomes a `schedule` of the acts that `checker.model.malachi.cluster` declares. `simulator`
begins a line that each act offers, delays its messages and draws their faults. `detailed` records
each step, and sends each call to `frontend_calls`, which makes and judges it. `seeded_run` plays a
schedule to its end. `event_log` and `client_history` write a run in the formats that `judge` reads.
"""
