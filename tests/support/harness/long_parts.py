"""The option `--part K/N`, by which `.ci/run` divides the long tests into parts of similar length.

The cases of each test function are dealt out in turn, so a costly sweep is spread over all parts.
The function's name decides which part gets its first case, so a new test moves no other.
"""

import re
from argparse import ArgumentTypeError
from collections import Counter
from zlib import crc32

import pytest


def parse_part(text):
    found = re.fullmatch(r"(\d+)/(\d+)", text)
    if not (found and 1 <= int(found[1]) <= int(found[2])):
        raise ArgumentTypeError(f"{text} is no part: write the second of eight as 2/8")
    return int(found[1]), int(found[2])


def pytest_addoption(parser):
    parser.addoption(
        "--part", metavar="K/N", type=parse_part, help="Run the Kth of N parts of the chosen tests."
    )


def parts_of(ids, total):
    """Map the id of each case to the number of its part, from 1 to `total`."""
    parts, dealt = {}, Counter()
    for case in sorted(ids):
        function = case.partition("[")[0]
        parts[case] = 1 + (crc32(function.encode()) + dealt[function]) % total
        dealt[function] += 1
    return parts


@pytest.hookimpl(trylast=True)  # after `-m` has left out the other tiers
def pytest_collection_modifyitems(config, items):
    if config.getoption("part") is None:
        return
    number, total = config.getoption("part")
    parts = parts_of([item.nodeid for item in items], total)
    config.hook.pytest_deselected(items=[item for item in items if parts[item.nodeid] != number])
    items[:] = [item for item in items if parts[item.nodeid] == number]
