"""What the check of an event log has found.

`log_report` sums up the violations, and `repair_coverage` says which repairs the log has checked.
"""
