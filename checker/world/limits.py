"""Where the bounds of each world are felt: the states in which it would go on but for them.

A bound that is missing here is what the world is made of, and is felt always.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping
from typing import Any

from malachi_model.checker.protocol.rules import NOW, WINDOW, Rules
from malachi_model.checker.search.model import Limit
from malachi_model.checker.world.behaviours.parts import (
    Fence,
    Reader,
    Reading,
    Reads,
    Reshaping,
    segment_of,
)
from malachi_model.checker.world.behaviours.producing import overflows
from malachi_model.checker.world.behaviours.settings import World
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.vocabulary import SegmentId


def limits(world: World, rules: Rules) -> Iterator[Limit]:
    """The limits of a world with these settings."""
    if world.is_read:
        yield from _of_reader(world)
    elif world.is_commanded:
        yield from _of_calls(world)
    else:
        yield from _of_frontends(world, rules)


def _of_frontends(world: World, rules: Rules) -> Iterator[Limit]:
    for name in world.frontends:
        slots = tuple(slot for slot in world.slots if slot.startswith(f"{name}."))
        yield Limit("batches", slots, all_are_made)
    yield from (Limit("segments", *each) for each in overflows(world, rules))
    refreshes = () if world.has_brokers else world.refreshes  # else they refresh with a pass
    for name, reads in zip(world.frontends, refreshes, strict=False):
        yield Limit("refreshes", (f"{name}.read",) if reads else (), no_read_is_left)
    for name, _ in world.reshapers:
        yield Limit("reshapes", (f"{name}.work",), no_try_is_left)
    for name in () if world.is_reshaped else world.frontends:
        for seq in range(world.segments):
            yield Limit("fences", (name, f"{name}/s{seq}"), resends(rules, segment_of(seq)))
    if world.faults:
        yield Limit("faults", ("faults",), nothing_is_left)
    for name in sorted(world.restarts):
        yield Limit("memory", (f"{name}.restarts",), nothing_is_left)
    if world.retainer is not None:
        yield Limit("expiry", ("expiries",), nothing_is_left)
    if world.reads:
        yield Limit("reads", ("consumer",), no_page_is_left)


FUTURE: Mapping[str, str] = {
    "records": "keys",
    "unsent batches": "spares",
    "rolls": "rolls",
    "reshapes": "shapes",
    "reshapes by the reader": "own",
    "expiries": "expiries",
    "short batches": "shortages",
    "failovers": "failovers",
    "restarts of the writer": "deaths",
    "remakes of the topic": "remakes",
}
TROUBLES: Mapping[str, str] = {
    "failed reads": "failures",
    "restarts of the reader": "restarts",
    "mute recoveries": "mutes",
    "commits": "commits",
    "restarts of the consumer": "crashes",
}
"""The bounds of a world with a consumer, each with the field that counts what is left of it."""


def _of_reader(world: World) -> Iterator[Limit]:
    for part, held, fields in (
        ("left", world.future, FUTURE),
        ("troubles", world.troubles, TROUBLES),
    ):
        for bound, name in fields.items():
            if getattr(held, name):
                yield Limit(bound, (part,), used_up(name))


def _of_calls(world: World) -> Iterator[Limit]:
    for name in world.frontends:
        yield Limit(
            "orders",
            tuple(slot for slot in world.calls if slot.startswith(f"{name}.")),
            all_are_made,
        )
    done = tuple(f"o.{number}" for number, _ in enumerate(world.operator, 1))
    yield Limit("others", done, lambda *others: all(others))
    for name, reads in zip(world.frontends, world.refreshes, strict=True):
        yield Limit("refreshes", (f"{name}.reads",) if reads else (), no_read_of_several_is_left)
    for name in world.readers:
        yield Limit("reads under way", (f"{name}.reads",), another_waits(world.at_once))
    if world.faults:
        yield Limit("faults", ("faults",), nothing_is_left)


def all_are_made(*slots: Hashable) -> bool:
    """The frontend has nothing more to produce, or to do."""
    return None not in slots


def nothing_is_left(number: int) -> bool:
    """It may not happen once more."""
    return number == 0


def no_read_is_left(*readings: Reading) -> bool:
    """The frontend may read the control plane no more."""
    return all(each.left == 0 and each.view is None for each in readings)


def no_read_of_several_is_left(*reads: Reads) -> bool:
    """The same, where several reads may be under way."""
    return all(each.left == 0 and not each.begun for each in reads)


def no_try_is_left(work: Reshaping) -> bool:
    """The frontend gave up a split or a merge for good."""
    return not work.left and not work.is_under_way and not work.is_done


def no_page_is_left(consumer: Reader) -> bool:
    """The consumer reads no more."""
    return consumer.left == 0


def used_up(name: str) -> Callable[[Any], bool]:
    """Nothing of a kind is left to happen."""
    return lambda held: not getattr(held, name)


def another_waits(at_once: int) -> Callable[[Reads], bool]:
    """A read could begin, but that so many are under way."""
    return lambda reads: reads.left > 0 and len(reads.begun) == at_once


def resends(rules: Rules, segment_id: SegmentId) -> Callable[[Frontend, Fence | None], bool]:
    """A frontend would send a fence again while one of its fences is still under way."""

    def is_hit(front: Frontend, fence: Fence | None) -> bool:
        due = () if fence is None else rules.fences_to_send(front, NOW, WINDOW)[1]
        return any(roll.segment_id == segment_id for roll in due)

    return is_hit
