"""The names and numbers from which the porting walks draw."""

from random import Random
from typing import NamedTuple

from malachi_model.extensions.target.roles.scenarios.real_values import TODAY

TOPIC_TWINS = (
    ("orders", "orders.eu"),
    ("Payments", "payments"),
    ("__proto__", "__proto__-1"),
    ("constructor", "toString"),
    ("0", "00"),
    ("a.b-1", "a_b-1"),
    ("null", "dead_letters.null"),
)
"""Pairs of valid topic names that a careless program takes for one name, or for none."""
NAME_TWINS = (
    ("eu:west", "eu:west/1,a|b"),
    ("East", "east"),
    ("__proto__", "constructor"),
    ("10", "1e1"),
    ("caf\u00e9", "cafe\u0301"),
    ('a "b"\\', 'a "b"\\ '),
    ("null", "undefined"),
)
"""Such pairs for groups, policies, racks and attributes, whose names may be any text."""
RACKS = (*(name for pair in NAME_TWINS for name in pair), "", "nil", "None", "0", "2", "9")
NEARLY_TOPICS = (*(f"a{sign}" for sign in "\n /:^,é٣"), "\na", "...", "-", ".a")
"""Names on both sides of the rule for a topic's name."""
BROKERS = (
    *(f"malachi@10.0.0.{number}" for number in (1, 9, 10, 100)),
    *("Store-A", "store-a", "store_a", "9", "10", "010"),
    *("constructor", "__proto__", "zürich", "東京"),
    "log-store.eu-west-1.example.internal:9092",
)
TIED_BROKERS = ("node-aa", "node-bQ", "node-cA", "node-d1")
"""Atoms with one hash, so that only their names order them."""


class Edge(NamedTuple):
    """The numbers that a walk passes. At each, a number gains a digit or outgrows a type."""

    offset: int
    sequence: int
    time: int
    """When the first fence is sent."""
    window: int


EDGES = (
    Edge(0, 0, 0, 10),
    Edge(10, 10, 7, 10),
    Edge(1_000, 100, TODAY, 1_000),
    Edge(2**31, 2**16, 2**31 - 2, 1_000),
    Edge(2**32, 2**27, 419 * 2**32 - 2, 2**31),
    # Erlang's monotonic clock is negative.
    Edge(2**53 + 2, 2**31, -576_460_751_000, 10_000),
    Edge(10**18, 10**10, -9, 10),
)


def draw_key(chance: Random) -> bytes:
    """Draw a key. Its length and its bytes above 127 fall anywhere in a block of the hash."""
    letters = chance.choices("abcXYZ019-: \u00e9\u20ac\U0001f600", k=chance.randint(1, 20))
    return "".join(letters).encode()


def draw_topics(chance: Random, count: int) -> list[str]:
    """Draw topic names, whose order as bytes is not their order as numbers or in a dictionary."""
    names = [name for pair in TOPIC_TWINS for name in pair] + ["9", "10"]
    names += [f"{chance.choice('tT')}{chance.choice('._-')}{number}" for number in range(count)]
    return chance.sample(names[:count], count)
