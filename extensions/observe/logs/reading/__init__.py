"""Turns the lines of log files into events.

Begin at `lines`. `mapping` converts a log of another format, helped by `patterns` and `otlp`.
`broker_names` converts names that are not strings.
"""
