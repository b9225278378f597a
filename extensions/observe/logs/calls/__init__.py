"""Replays the logged calls of a frontend on the reference.

`logged_calls` runs one call, and `effects` parses the requests that it made. `stamped` has the
checks that need no earlier event, and `continuity` checks the changes between two calls.
"""
