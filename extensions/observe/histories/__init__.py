"""Judges what the clients of a running cluster saw: lost, duplicated, reordered, phantom records.

`formats` detects a file's format. `native` parses the native format. `records` keeps what was sent,
`cursor_chains` chains the pages that each reader received, and `streams` and `final_reads` compare
the two. `jepsen` and `kafka` read logs that have offsets, which `envelopes` unwraps and `offsets`
judges. `history_checker` runs either checker, both collect `anomalies`, and `history_report`
prints the result.
"""
