"""The lines of a report that say where the hash puts a key or a name."""

from collections.abc import Iterable, Iterator

from malachi_model.checker.json_codecs.terms import to_json_bytes
from malachi_model.checker.support.wording import cut_middle
from malachi_model.extensions.target.model.formats.codecs import WIRE
from malachi_model.extensions.target.model.invariants.truth import range_name
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target.ring import Subject, owner_of
from malachi_model.reference.target.values import Ring, Settings, Topic
from malachi_model.reference.vnodes import RING_BITS

HASHES = 1 << 32
LONGEST_KEY = 80


def key_position(topic: Topic, key: bytes | None) -> Iterator[str]:
    """Yield the line for a key, if its hash chooses among several ranges."""
    range_id = topic.range_for(key)
    if range_id is None or sum(map(topic.is_active, topic.metadata.ranges)) == 1:
        return
    size = topic.metadata.ranges[range_id].keyspace_size
    named = "a missing key" if key is None else f"the key {_quoted(key)}"
    yield (
        f"hash:      {named} has the hash {position_of(key, HASHES)}, and so the position "
        f"{position_of(key, size)} of {size}, in {range_name(range_id)}"
    )


def name_positions(settings: Settings, ring: Ring, subjects: Iterable[Subject]) -> Iterator[str]:
    """Yield a line for each name, if its hash chooses among several vnodes."""
    for name in subjects:
        if len(ring) > 1 and isinstance(name, str):
            owner = owner_of(settings, ring, name)
            yield (
                f"hash:      the name {_quoted(name.encode())} has the hash "
                f"{position_of(name.encode(), 1 << RING_BITS)}, and so belongs to {owner}, "
                f"whose token is {settings.tokens[owner]}"
            )


def _quoted(data: bytes) -> str:
    """Return bytes as the program got them."""
    return cut_middle(to_json_bytes(WIRE.of(bytes).encode(data)).decode(), LONGEST_KEY)
