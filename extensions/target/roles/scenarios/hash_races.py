"""The arranged races that test the hash of keys and names, at each role but the store.

A message shows only which range or vnode a hash has chosen. So each key and name here belongs to
a narrow one, which a wrong hash is unlikely to hit.

For example, the topic is split until one range has a sixteenth of the keyspace, and keys of many
lengths are found that hash into it. A wrong hash sends each of them elsewhere 15 times out of 16.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from hashlib import shake_128
from itertools import count

from malachi_model.extensions.target.model.defects.arrangements import ADD_VNODE
from malachi_model.extensions.target.model.defects.seeding import Arrangement
from malachi_model.extensions.target.model.playing.stage import (
    ROOT,
    TOPIC,
    Stage,
    StageError,
    small_layout,
)
from malachi_model.extensions.target.model.simulator.actions import Restart
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target import messages as m
from malachi_model.reference.vnodes import RING_BITS
from malachi_model.spec.commands import CreateTopic, DeleteTopic, SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Created
from malachi_model.spec.vocabulary import RangeId, Record, TopicName, VnodeId

NARROW_BITS = 4
"""A narrow range or vnode has one of 2^4 equal parts of the positions."""
LENGTHS = (*range(2, 14), 23, 24, 25, 200)
"""The hash takes blocks of 12 bytes, and has a case for each length of the rest."""
ANCHOR = TOPIC.encode()
"""A key and a name. Its hash has the highest bit set, which shows a signed integer."""


def _part_of(key: bytes | None, bits: int) -> int:
    """Return the number of the narrow part in which a key is, among 2^bits positions."""
    return position_of(key, 1 << bits) >> (bits - NARROW_BITS)


def _find_key(spell: Callable[[bytes], bytes], fits: Callable[[bytes], bool]) -> bytes:
    """Return the first key or name that `fits`, of those that `spell` makes from noise."""
    noise = (shake_128(b"%d" % number).digest(300) for number in count())
    return next(filter(fits, map(spell, noise)))


def _binary(length: int, noise: bytes) -> bytes:
    """Make a binary key of this length from arbitrary bytes."""
    return noise[:length]


def _ascii(length: int, noise: bytes) -> bytes:
    """Make an ASCII key or name of this length from arbitrary bytes."""
    return noise.hex()[:length].encode()


def _unicode(noise: bytes) -> bytes:
    """Make a key with characters of two, three and four bytes from arbitrary bytes."""
    return "é€😀".encode() + _ascii(4, noise)


def _narrow_ranges(stage: Stage, keys: Iterable[bytes | None], bits: int) -> None:
    """Split the topic until each of these keys is in a narrow range."""
    halves: dict[RangeId, tuple[RangeId, ...]] = {}
    for key in keys:
        range_id, part = ROOT, _part_of(key, bits)
        # Each bit of the part's number, from the highest, chooses the lower or the upper half.
        for bit in reversed(range(NARROW_BITS)):
            if range_id not in halves:
                result = stage.ask(SplitRange(range_id))
                if not isinstance(result, Created):
                    raise StageError("a split is not confirmed")
                halves[range_id] = result.range_ids
            range_id = halves[range_id][part >> bit & 1]


def _produce_keys(stage: Stage, keys: Iterable[bytes | None], role: str) -> None:
    """Produce a record with each key, in such a way that the tested role has to hash the key."""
    for key in keys:
        if role == "vnode":
            # A frontend that has a view finds the range itself, and does not ask the vnode.
            stage.do(Restart("f1"))
        stage.produce("a", key=key)


def keys_of_each_kind(role: str, stage: Stage) -> None:
    """Keys are missing, empty, text and binary of each length, in a topic of few positions."""
    bits, given = NARROW_BITS, (None, b"")
    spellings: list[Callable[[bytes], bytes]] = [_unicode]
    spellings += (partial(_binary, length) for length in (1, *LENGTHS, 300))
    part = _part_of(b"", bits)
    keys = [_find_key(each, lambda key: _part_of(key, bits) == part) for each in spellings]
    _narrow_ranges(stage, given, bits)
    _produce_keys(stage, (*given, *keys), role)


def keys_in_the_largest_keyspace(role: str, stage: Stage) -> None:
    """The highest bits of the hash choose the range."""
    _narrow_ranges(stage, [ANCHOR], 32)
    _produce_keys(stage, (ANCHOR, None, b"orders.europe.2030.paid"), role)


LAST_TOKEN = position_of(ANCHOR, 1 << RING_BITS)
FIRST_TOKEN = LAST_TOKEN - (1 << (RING_BITS - NARROW_BITS))


def names_of_each_length(role: str, stage: Stage) -> None:
    """A narrow vnode joins, whose token is the hash of t, and is asked for names that it owns."""

    def is_owned(name: bytes) -> bool:
        return FIRST_TOKEN < position_of(name, 1 << RING_BITS) <= LAST_TOKEN

    stage.ask(ADD_VNODE)
    for name in (ANCHOR, *(_find_key(partial(_ascii, length), is_owned) for length in LENGTHS)):
        topic = TopicName(name.decode())
        if role == "coordinator":
            # It routes only orders, so it gets a segment to expire.
            stage.ask(CreateTopic(topic, 1))
            stage.ask(m.Produce(topic, (Record(None, b"a"),)))
            stage.ask(DeleteTopic(topic))
        else:
            stage.ask(m.Describe(topic))


def hash_races(role: str) -> Mapping[str, Arrangement]:
    """Return the races for a role that needs the hash, by name."""
    plain = small_layout()
    tokens = Map({VnodeId("v1"): FIRST_TOKEN, VnodeId("v2"): LAST_TOKEN})
    narrow_vnode = replace(plain, settings=replace(plain.settings, tokens=tokens))
    of_names = {"hash-of-names": Arrangement(narrow_vnode, partial(names_of_each_length, role))}
    if role == "coordinator":
        return of_names
    return {
        "hash-of-keys": Arrangement(
            small_layout(bits=NARROW_BITS), partial(keys_of_each_kind, role)
        ),
        "hash-in-the-largest-keyspace": Arrangement(
            small_layout(bits=32), partial(keys_in_the_largest_keyspace, role)
        ),
        **of_names,
    }
