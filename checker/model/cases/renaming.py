"""Renames a model's keys and brokers, so that real hashing places them as the model does.

Models do not hash: a key is a number that gives its position in the keyspace, and brokers are
ranked for placement by their numbers. A real broker hashes both. So a recording has other keys, and
`b1` may be called `b1-17` in it.
"""

import string
from collections.abc import Callable, Collection, Mapping
from dataclasses import fields, is_dataclass
from functools import lru_cache
from itertools import islice, product
from typing import Any

from malachi_model.reference import hashing
from malachi_model.reference.frontend import Options, PositionFun
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Record, SegmentId

ALPHABET = string.digits + string.ascii_lowercase
MOST_TRIES = 100_000
RANKS = 1 << 27
"""The number of possible ranks. A rank is the hash that orders brokers for replica placement."""


def with_real_key(record: Record, place: PositionFun, keyspace_size: int) -> Record:
    """Return the record with a key that really hashes to the model's position, if one is found.

    The record keeps its size. `place` is the model's function from a key to its position. A missing
    or empty key must grow by a byte, which is taken from a header. The timestamp is dropped,
    because no file format stores it.
    """
    key, headers, wanted = record.key, record.headers, place(record.key, keyspace_size)
    if hashing.position_of(key, keyspace_size) != wanted:
        # Headers are (name, value) pairs. The first value gives up one byte for the key.
        if not key and headers and headers[0][1]:
            key, headers = b"?", ((headers[0][0], headers[0][1][1:]), *headers[1:])
        key = key and (_find_key_at_position(wanted, len(key), keyspace_size) or key)
    return Record(key, record.value, headers, offset=record.offset)


@lru_cache(maxsize=1024)
def _find_key_at_position(position: int, length: int, keyspace_size: int) -> bytes | None:
    """Search for a key of this length that hashes to `position`; return None if none is found."""
    keys = ("".join(each).encode() for each in islice(product(ALPHABET, repeat=length), MOST_TRIES))
    keys_there = (each for each in keys if hashing.position_of(each, keyspace_size) == position)
    return next(keys_there, None)


def real_broker_names(
    options: Options, brokers: Collection[Broker], segments: Collection[SegmentId]
) -> dict[str, str]:
    """Map each broker to a name that real hashing ranks as the model's `options` rank the broker.

    A broker keeps its name if no such name is found. The map is empty if no renaming is needed.
    """
    if options.rank_fun is hashing.rank_of or len(brokers) < 2 or not segments:  # noqa: PLR2004 - one has no order
        return {}
    found = {}
    for broker in brokers:
        rank = options.rank_fun
        # For each segment, the broker's band is the number of brokers that the model ranks below
        # it.
        bands = [
            (each, sum(rank(each, it) < rank(each, broker) for it in brokers))
            for each in sorted(segments)
        ]
        found[str(broker)] = _find_name_in_bands(broker, tuple(bands), len(brokers))
    return found


@lru_cache(maxsize=1024)
def _find_name_in_bands(broker: str, bands: tuple[tuple[SegmentId, int], ...], count: int) -> str:
    """Search for a broker name that the real hash ranks as wanted, or fall back to `broker`.

    All ranks are divided into `count` equal bands, and `bands` gives each segment's wanted band.
    """
    rank = hashing.rank_of.__wrapped__
    for number in range(MOST_TRIES):
        name = Broker(f"{broker}-{number}")
        if all(rank(each, name) * count // RANKS == band for each, band in bands):
            return name
    return broker


def make_renamer(
    options: Options, keyspace_size: int, names: Mapping[str, str]
) -> Callable[[Any], Any]:
    """Return a function that gives a value the broker names and keys that fit the real hash."""
    # Results are cached by `id`, as (original, renamed). Keeping the original keeps its id unique.
    known: dict[int, tuple[object, object]] = {}

    def rename(value: Any) -> Any:  # noqa: ANN401 # any value
        if isinstance(value, str):
            return names.get(value, value)
        if id(value) not in known:
            known[id(value)] = value, rename_or_rekey_members(value)
        return known[id(value)][1]

    def rename_or_rekey_members(value: Any) -> Any:  # noqa: ANN401 # any value
        if isinstance(value, Record):
            return with_real_key(value, options.position_fun, keyspace_size)
        if isinstance(value, Map | dict):
            return type(value)({rename(key): rename(each) for key, each in value.items()})
        if isinstance(value, tuple | list | frozenset):
            make: Any = getattr(value, "_make", type(value))
            return make(map(rename, value))
        if is_dataclass(value) and not isinstance(value, type):
            changes = {it.name: rename(getattr(value, it.name)) for it in fields(value)}
            return replace(value, **changes)
        return value

    return rename if names or options.position_fun is not hashing.position_of else lambda it: it
