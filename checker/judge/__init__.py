"""Judges what the clients of a running cluster saw: lost, duplicated, reordered, phantom records.

`formats` detects a file's format. `history` parses the native format. `records` keeps what was
sent, `readings` chains the pages that each reader received, and `streams` and `ends` compare the
two. `jepsen` and `kafka` read logs that have offsets, which `envelopes` unwraps and `partitions`
judges. `verdict` runs either judge, both collect `anomalies`, and `report` prints the result.
"""
