"""The format of an event log.

`log_format` defines the events, `times` their times, and `stamps` the logged part of a frontend's
state. `log_schema` describes all this as a JSON Schema.
"""
