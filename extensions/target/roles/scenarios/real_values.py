"""Values such as real clients send, and those at which a port to another language goes wrong.

For example, a run whose offsets begin at 2**53 - 2 soon exposes a program that keeps them in
floats.
"""

from collections.abc import Sequence
from itertools import cycle
from random import Random

from malachi_model.spec.vocabulary import Millis, Record

TODAY = 1_798_761_600_123
"""A clock of our years in milliseconds. It is fixed, so that a run repeats."""
DAY_MS = 86_400_000
EDGES = (10, 100, 2**7, 2**8, 1000, 2**15, 2**16, 10**9, 2**31, 2**32, 2**53, 10**18)
"""Where a number gains a digit, or no longer fits a type. All fit 64 bits with a sign."""
CLOCKS = (TODAY, TODAY, TODAY, 2**31 - 60, 10**12 - 60, 419 * 2**32 - 60)
"""Times at which a run begins. Soon after the last, the lower 32 bits wrap around."""
TIMESTAMPS = (TODAY, 0, TODAY - DAY_MS, 2**31, 2**32 + 1, TODAY * 10**6 + 1, 2**63 - 1)
BYTES = (
    b"",
    b"\x00",
    b"a\x00b",
    b"\xff\xfe\x80",
    b"\xed\xa0\x80",
    "Zürich €😀".encode(),
    "\ufeffe\u0301\u2028".encode(),
    b' "a",\\\t\r\n',
    b"null",
    b"007",
    b'{"#bytes":"AA=="}',
    b"3f2b8c1e-7a94-4d06-b5e1-9c0d2f6a8b37",
    bytes(range(256)) + b"tail",
)
"""For keys, values and headers: empty, not UTF-8, not ASCII, like other JSON, and long."""
HEADERS: Sequence[tuple[tuple[bytes, bytes], ...]] = (
    ((b"via", b"b"), (b"content-type", b"text/plain"), (b"via", b"a"), (b"via", b"a")),
    ((b"Via", b""), (b"via", b"\x00\xff"), (b"", b"x")),
    ((b"10", "é".encode()), (b"9", b"1"), (b"\xfe", b"2"), ("ü".encode(), b"3")),
)
"""Repeated and unsorted names, and empty and binary ones."""
TOPIC_NAMES = (
    ("orders", "orders.eu-west_1"),
    ("Payments", "payments"),
    ("constructor", "__proto__"),
    ("7", "007"),
    ("a.b-1", "a_b-1"),
    ("x" * 256 + ".1", "x" * 256 + ".2"),
)
"""Pairs that a careless program confuses, or cannot use as keys or as names of files."""
NAMES = ("billing/eu:1", "Billing/eu:1", "__proto__", "größe-😀", "10", "9", "n" * 300)
"""For groups, policies and clients."""


def draw_number(dice: Random) -> int:
    """Draw a number just below one of the `EDGES`, so that counting on passes it."""
    return dice.choice(EDGES) - dice.randint(1, 3)


def draw_record(dice: Random, key: bytes | None, label: bytes) -> Record:
    """Draw a record whose value contains a label."""
    value = label + b":" + dice.choice(BYTES) if dice.randrange(3) == 0 else label
    headers = dice.choice(HEADERS) if dice.randrange(6) == 0 else ()
    return Record(key, value, headers, Millis(dice.choice(TIMESTAMPS)))


def records_of_each_kind(key: bytes | None) -> tuple[Record, ...]:
    """Return a batch with each of these values, headers and timestamps, and two equal records."""
    kinds = zip((*BYTES, b"v" * (2**16 + 1)), cycle(((), *HEADERS)), cycle(TIMESTAMPS))
    records = [Record(key, value, headers, Millis(at)) for value, headers, at in kinds]
    long_headers = ((b"h" * 300, b"v" * 300), *[(b"h", b"v")] * 256)
    return (records[0], *records, Record(key, b"v", long_headers, Millis(TODAY)))
