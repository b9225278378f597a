"""Draws the arguments of each call of a random scenario.

The `Walker` knows the reference's state, so most arguments name things that exist. A few are wrong
on purpose. For example, `record_seal` usually gets the real end of a segment, and rarely one more.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.steps import ViewOf, outer_event
from malachi_model.checker.conform.frontend.scenarios.random_values import (
    GROUPS,
    POLICY_NAMES,
    TOPICS,
    Walker,
)
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command

Drawn = dict[str, Any]
Draw = Callable[[Walker, str], Any]
"""A function that picks random arguments for a call of the named frontend: one, or all."""


def draw_brokers(walker: Walker, _broker: str) -> tuple[vocabulary.Broker, ...]:
    """Pick a random list of one to three storage brokers; occasionally an empty list."""
    return () if walker.rarely() else walker.draw_brokers()


def draw_duration(walker: Walker, _broker: str = "") -> vocabulary.Millis:
    """Pick a random duration of 0, 5 or 20 milliseconds."""
    return vocabulary.Millis(walker.chance.choice((0, 5, 20)))


def draw_heal_plan(walker: Walker, _broker: str) -> tuple[Command, ...]:
    """Draw one or two commands of the heal coordinator, which moves replicas and seals segments."""
    return tuple(walker.draw_heal_command() for _ in range(walker.chance.choice((1, 1, 2))))


ARGUMENTS: Mapping[str, Draw] = {
    "attributes": lambda walker, _: walker.draw_attributes(),
    "brokers": draw_brokers,
    "commands": draw_heal_plan,
    "group": lambda walker, _: walker.chance.choice(GROUPS),
    "max": lambda walker, _: vocabulary.Count(walker.chance.choice((0, 1, 2, 2, 5, 50))),
    "min_seq": lambda walker, _: vocabulary.Sequence(walker.chance.randrange(4)),
    "now": lambda walker, _: walker.now,
    **dict.fromkeys(("offset", "last", "end_offset"), lambda walker, _: walker.draw_offset()),
    "policy": lambda walker, _: walker.chance.choice(POLICY_NAMES),
    "positions": Walker.draw_positions,
    "range": Walker.draw_range_id,
    **dict.fromkeys(("retry_after", "window"), draw_duration),
    "roll": Walker.draw_roll,
    "segment": Walker.draw_segment_id,
    "segments": Walker.draw_segments,
    "topic": lambda walker, _: walker.draw_topic(),
    "view": lambda _walker, _: ViewOf(),
}
"""Maps the name of an argument to the function that picks a random value for it."""


def draw_new_topic(walker: Walker, _broker: str) -> Drawn:
    """Draw the name and size of a topic to create; some are invalid on purpose."""
    name = walker.chance.choice((*TOPICS, TOPICS[1], "", "no spaces"))
    return {"topic": name, "bits": walker.chance.choice((0, 1, 2, 3, 33))}


def draw_policy_binding(walker: Walker, _broker: str) -> Drawn:
    """Pick a random topic and policy name (or None) for `bind_topic_policy`."""
    return {"topic": walker.draw_topic(), "policy": walker.chance.choice((None, "", *POLICY_NAMES))}


def a_batch(walker: Walker, _broker: str) -> Drawn:
    """Pick random arguments for a produce: a topic and its records, occasionally none."""
    records = () if walker.rarely() else walker.draw_records()
    return {"topic": walker.draw_topic(), "records": records}


def draw_about_head(op: str, walker: Walker, broker: str) -> Drawn:
    """Pick a segment that the frontend mostly knows, its range, and a call's further arguments."""
    segment_id = walker.draw_head_id(broker)
    _, _, *others = OPERATIONS[op].arguments
    drawn = {name: ARGUMENTS[name](walker, broker) for name in others}
    return {"range": segment_id.range_id, "segment": segment_id, **drawn}


def draw_range_awaiting_fence(walker: Walker, _broker: str) -> Drawn:
    """Pick random arguments for `range_awaiting_fence`: a topic and a time window."""
    window = draw_duration(walker)
    return {"topic": walker.draw_topic(), "now": walker.now, "window": window}


def draw_fence_answer(walker: Walker, broker: str) -> Drawn:
    """Pick a random roll and an answer to its fence, for `record_fence` or `record_seal`.

    Usually this also adds a step that really fences the segment.
    """
    roll = walker.draw_roll(broker)
    if walker.mostly():
        walker.add_step(
            outer_event("store_fence", segment=roll.segment_id, start_offset=roll.start_offset)
        )
    end = walker.stored_end(roll.segment_id, roll.start_offset)
    if walker.rarely():
        end = vocabulary.Offset(end + 1)
    size = vocabulary.ByteSize(40 * max(0, end - roll.start_offset))
    return {"roll": roll, "end_offset": end, "byte_size": size, "sealed_at": walker.now}


def draw_view(walker: Walker, _broker: str) -> Drawn:
    """Pick random arguments for `put_cache`: a current or older view, and unreadable vnodes."""
    names = [None, None, *sorted(walker.remembered)]
    blank = (vocabulary.VnodeId("vnode_1"),) if walker.rarely() else ()
    return {"view": ViewOf(walker.chance.choice(names), blank), "unreachable": blank}


def draw_journal(walker: Walker, _broker: str) -> Drawn:
    """Pick commands for `replay_journal`: usually the last journal taken, which is used up."""
    taken, walker.taken = walker.taken, ()
    if taken and walker.mostly():
        return {"commands": taken}
    return {"commands": tuple(walker.draw_command() for _ in range(2))}


def draw_range_state(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `seed_range_state`: a range, an offset and a sequence."""
    sequence = vocabulary.Sequence(walker.chance.randrange(4))
    range_id = walker.draw_range_id(broker)
    return {"range": range_id, "next_offset": walker.draw_offset(), "min_seq": sequence}


def draw_read_arguments(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `read_consume`: a range, a cursor and a page size."""
    range_id = walker.draw_range_id(broker)
    cursor = walker.draw_position(range_id)
    return {"range": range_id, "cursor": cursor, "max": ARGUMENTS["max"](walker, broker)}


def draw_history_arguments(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `stream_history`; occasionally the cursor is `DONE`."""
    drawn = draw_read_arguments(walker, broker)
    return drawn | {"cursor": vocabulary.DONE} if walker.rarely() else drawn


DRAWN: Mapping[str, Draw] = {
    "create_topic": draw_new_topic,
    "split_range": lambda walker, broker: {"range": walker.draw_active_range(broker)},
    "merge_ranges": lambda walker, broker: {
        name: walker.draw_active_range(broker) for name in ("first", "second")
    },
    "bind_topic_policy": draw_policy_binding,
    "produce": a_batch,
    "produce_plan": a_batch,
    **{
        op: partial(draw_about_head, op)
        for op in ("adopt_offsets", "awaiting_fence", "forget_sealed")
    },
    "range_awaiting_fence": draw_range_awaiting_fence,
    "record_fence": draw_fence_answer,
    "record_seal": draw_fence_answer,
    "put_cache": draw_view,
    "replay_journal": draw_journal,
    "seed_range_state": draw_range_state,
    "read_consume": draw_read_arguments,
    "stream_history": draw_history_arguments,
}
"""Maps a call to a function that picks all its random arguments together.

The arguments of other calls are picked one by one.
"""


def draw_arguments(walker: Walker, broker: str, op: str) -> Drawn:
    """Pick random arguments for the call `op` of the frontend named `broker`."""
    if op in DRAWN:
        found: Drawn = DRAWN[op](walker, broker)
        return found
    return {name: ARGUMENTS[name](walker, broker) for name in OPERATIONS[op].arguments}
