"""Shortens a report of `judge` for a test that has a golden text for each of many logs."""

import re

GIST = re.compile(r"log:\d|^  offset |^\d+ events?: |^(PASS|FAIL|UNDECIDED|malachi-model)\b")


def gist_of(report):
    """Return what a report says about single lines and offsets, its counts, and its verdict."""
    return [line for line in report.splitlines() if GIST.search(line)]
