"""Judges what the clients of a running cluster saw: lost, duplicated, reordered, phantom records.

`formats` tells what a file is. `history` reads the events of the native format: `records` keeps
what was sent, `readings` links the pages of each reader, and `streams` and `ends` compare the two.
`jepsen` and `kafka` read logs that have offsets, which `partitions` judges. `verdict` runs either
judge, both collect `anomalies`, and `report` prints the result.
"""
