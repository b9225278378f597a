"""Simulates a cluster from a random seed, with any implementations as its frontends.

A seed becomes a `schedule` of the acts that `checker.model.malachi.cluster` declares. `simulator`
begins a line that each act offers, delays its messages and draws their faults. `detailed` records
each step, and sends each call to `frontend_calls`, which makes and judges it. `seeded_run` plays a
schedule to its end. A `campaign` plays many seeds, prefers those that add `coverage`, and hands the
failing runs to `shrinking`. `run_text`, `saving`, `event_log` and `client_history` write a run as
readable text, as a case file, as an event log and as a client history.
"""
