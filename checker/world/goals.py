"""What each world must reach, so that no invariant holds idly.

A goal is a function whose name is its sentence. Above it stands which parts it is shown, and in
which worlds it is to be reached: all together where there are several parts of a kind.
"""

import re
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass
from itertools import accumulate

from malachi_model.checker.invariants.projection import catalog_of, listing_in, seen_by
from malachi_model.checker.search.model import Goal, Parts
from malachi_model.checker.world.behaviours.losing import is_orphan
from malachi_model.checker.world.behaviours.orders import Heal, Open
from malachi_model.checker.world.behaviours.parts import (
    RANGE,
    TOPIC,
    Answered,
    Consumer,
    Copies,
    Fence,
    Held,
    Logs,
    Pass,
    Past,
    Reading,
    Reads,
    Reshaping,
    Told,
    blocks_of,
    listing_of,
    past_of,
    segment_of,
)
from malachi_model.checker.world.behaviours.rules import PAST
from malachi_model.checker.world.behaviours.settings import Duty, Fault, World
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import RegisterSegment, SealSegment
from malachi_model.spec.replies import Refusal, Sealed
from malachi_model.spec.truth import Acknowledged, Expired, edge_of, entry_of, whole
from malachi_model.spec.vocabulary import Cursor, Offset, Page, SegmentId, State
from malachi_model.spec.words import shows

CROWD = 2
"""More frontends than these can differ in what they take for the head, all at once."""
SEVERAL: Mapping[str, str] = {
    "frontends": r"(f\d+)",
    "readers": r"(f\d+)\.reads?",
    "restarted": r"(f\d+)\.restarts",
    "batches": r"(f\d+\.\d+)",
    "fences": r"(f\d+/s0)",
    "reads": r"(f\d+\.reads?)",
    "works": r"(f\d+\.work)",
    "first copies": r"(b\d+\.s0)",
}
"""The parts of which there are several, by the names that tell them; others are one by one."""
Fronts = tuple[Frontend, ...]
Slots = tuple[Hashable, ...]
When = Callable[[World], object]
"""Whether a goal is to be reached in a world with these settings."""
Reached = Callable[..., bool]


@dataclass(frozen=True, slots=True)
class Row:
    """A goal, and where it is to be reached."""

    name: str
    reached: Reached
    kinds: tuple[str, ...]
    when: Mapping[str, When]


GOALS: list[Row] = []


def goal(*kinds: str, name: str = "", **when: When) -> Callable[[Reached], Reached]:
    """The function below is a goal of these worlds, and is shown these parts."""

    def marked(reached: Reached) -> Reached:
        GOALS.append(Row(name or reached.__name__, reached, kinds, when))
        return reached

    return marked


def kind_of(world: World) -> str:
    """What tells a world from others: who takes part in it."""
    kinds = {
        "reshaped": world.is_reshaped,
        "copied": world.has_brokers,
        "consumed": world.is_read,
        "called": world.is_commanded,
        "scripted": world.script is not None,
    }
    return next((kind for kind, applies in kinds.items() if applies), "shared")


def goals(world: World, initial: Parts) -> tuple[Goal, ...]:
    """The goals of a world, less those that its settings leave out."""
    kind = kind_of(world)
    rows = [row for row in GOALS if kind in row.when and row.when[kind](world)]
    return tuple(_goal(row, world, initial) for row in rows)


def _goal(row: Row, world: World, initial: Parts) -> Goal:
    groups = [_named(kind, initial) for kind in row.kinds]
    names = tuple(name for group in groups for name in group)
    ends = accumulate(map(len, groups))
    places = [
        slice(end - len(group), end) if kind in SEVERAL else None if kind == "world" else end - 1
        for kind, group, end in zip(row.kinds, groups, ends, strict=True)
    ]

    def reached(*values: Hashable) -> bool:
        return row.reached(*[world if place is None else values[place] for place in places])

    return Goal(row.name, names, reached)


def _named(kind: str, initial: Parts) -> tuple[str, ...]:
    if kind not in SEVERAL:
        return () if kind == "world" else (kind,)
    found = (re.fullmatch(SEVERAL[kind], name) for name in initial)
    return tuple(each[1] for each in found if each is not None)


def always(_: World) -> bool:
    """Whatever the settings are."""
    return True


@goal("batches", shared=always, reshaped=always, copied=always)
def every_batch_is_acknowledged(slots: tuple[Hashable, ...]) -> bool:
    """Nothing needs to fail."""
    return all(isinstance(slot, Acknowledged) for slot in slots)


@goal("world", "control", shared=always)
def every_segment_is_opened(world: World, view: View) -> bool:
    """As many segments as there may be."""
    return len(listing_of(view)) == world.segments


@goal("control", "frontends", shared=always)
def a_cached_head_is_sealed(view: View, fronts: Fronts) -> bool:
    """[RFR-12] A frontend routes to a segment that somebody else has sealed."""
    segments = metadata_of(view, TOPIC).segments
    return any(
        (head := front.heads.get(RANGE)) is not None
        and (segment := segments.get(head.id)) is not None
        and segment.state is State.SEALED
        for front in fronts
    )


@goal("batches", shared=lambda world: world.roll_at)
def a_batch_waits_behind_its_own_fence(slots: Slots) -> bool:
    """[PRD-29] A refusal came from this frontend's own fence."""
    return any(isinstance(slot, Held) for slot in slots)


@goal("frontends", "fences", shared=lambda world: world.roll_at)
def an_answer_comes_to_a_cleared_roll(fronts: Fronts, fences: tuple[Fence | None, ...]) -> bool:
    """[ROL-25] A refusal cleared the roll before the fence was answered."""
    return any(
        fence is not None and fence.closed is not None and RANGE not in front.rolling
        for front, fence in zip(fronts, fences, strict=True)
    )


@goal("readers", shared=lambda world: world.roll_at and world.readers)
def another_frontends_successor_is_adopted(fronts: Fronts) -> bool:
    """[PRD-9] A frontend writes to a segment that is not the first and that another opened."""
    return any(
        (head := front.heads.get(RANGE)) is not None
        and head.id.seq > 0
        and not any(
            isinstance(command, RegisterSegment) and command.segment_id == head.id
            for command in front.journal or ()
        )
        for front in fronts
    )


@goal("control", "frontends", shared=lambda world: world.roll_at and world.segments > CROWD)
def a_cached_head_is_two_behind(view: View, fronts: Fronts) -> bool:
    """[ROL-7] A frontend has yet to hear of two seals, one behind the other."""
    newest = max((segment_id.seq for segment_id, _ in listing_of(view)), default=0)
    heads = (front.heads.get(RANGE) for front in fronts)
    return any(head is not None and head.id.seq + 1 < newest for head in heads)


@goal(
    "frontends",
    shared=lambda world: world.roll_at and min(world.segments, len(world.frontends)) > CROWD,
)
def three_heads_are_cached(fronts: Fronts) -> bool:
    """[RNG-2] Three frontends write to three segments of one range, each sure of its own."""
    heads = {head.id for front in fronts if (head := front.heads.get(RANGE)) is not None}
    return len(heads) > CROWD


@goal(
    "control",
    "readers",
    shared=lambda world: world.roll_at and world.readers and world.may(Fault.FAILOVER),
)
def a_conflict_converges(view: View, fronts: Fronts) -> bool:
    """[ROL-8] A journal holds a seal whose length is not the one on record: the loser's."""
    return any(
        isinstance(command, SealSegment)
        and any(
            segment_id == command.segment_id
            and segment.length is not None
            and segment.length != command.length
            for segment_id, segment in listing_of(view)
        )
        for front in fronts
        for command in front.journal or ()
    )


def stale_rolls(fronts: Fronts) -> int:
    """How many frontends owe the roll of another segment than the one they write to."""
    pairs = ((front.heads.get(RANGE), front.rolling.get(RANGE)) for front in fronts)
    return sum(bool(head and roll and roll.segment_id != head.id) for head, roll in pairs)


@goal("frontends", shared=lambda world: len(world.sweepers) > 1)
def a_roll_is_owed_behind_a_stale_head(fronts: Fronts) -> bool:
    """[ROL-30] A frontend owes the roll of another segment than the one it writes to."""
    return stale_rolls(fronts) > 0


@goal("frontends", shared=lambda world: len(world.sweepers) > CROWD)
def two_rolls_are_owed_behind_stale_heads(fronts: Fronts) -> bool:
    """[ROL-30] So do two, and a third has opened what they owe the roll of."""
    return stale_rolls(fronts) > 1


def lost_fences(fronts: Fronts, fences: tuple[Fence | None, ...]) -> int:
    """How many fences were sent, are owed again, and have nothing under way."""
    return sum(
        fence is None
        and (roll := front.rolling.get(RANGE)) is not None
        and roll.fence_sent_at == PAST
        for front, fence in zip(fronts, fences, strict=True)
    )


@goal("frontends", "fences", shared=lambda world: world.may(Fault.LOSS))
def a_lost_fence_is_owed_again(fronts: Fronts, fences: tuple[Fence | None, ...]) -> bool:
    """[ROL-17] Nothing is under way, and the roll is owed again."""
    return lost_fences(fronts, fences) > 0


@goal(
    "frontends",
    "fences",
    shared=lambda world: world.may(Fault.LOSS) and world.faults > 1 and world.roll_at,
)
def two_lost_fences_are_owed_again(fronts: Fronts, fences: tuple[Fence | None, ...]) -> bool:
    """[ROL-17] So it is for two frontends at once."""
    return lost_fences(fronts, fences) > 1


@goal("control", "s0", shared=lambda world: world.may(Fault.FAILOVER))
def a_store_holds_more_than_its_edge(view: View, copies: Copies | None) -> bool:
    """[ROL-32] A batch that found no majority stands above the edge."""
    listed = listing_of(view)
    length = listed[0][1].length if listed else None
    return copies is not None and length is not None and len(copies.primary.records) > length


@goal("control", "frontends", shared=lambda world: world.may(Fault.SILENCE))
def nobody_knows_an_open_segment(view: View, fronts: Fronts) -> bool:
    """[RNG-40] A registration was applied, and its answer lost."""
    head = active_segment(metadata_of(view, TOPIC), RANGE)
    return head is not None and all(
        head[0] not in dict(seen_by(front, RANGE).listing) for front in fronts
    )


@goal(
    "reads",
    shared=lambda world: len(world.readers) > 1 and world.roll_at,
    called=lambda world: len(world.readers) > 1,
)
def two_frontends_read_at_once(reads: tuple[Reading | Reads, ...]) -> bool:
    """[RFR-4] Two frontends have a read under way."""
    return (
        sum(
            bool(each.begun) if isinstance(each, Reads) else each.view is not None for each in reads
        )
        > 1
    )


@goal("batches", shared=lambda world: min(map(len, world.batches)) > 1)
def two_batches_of_each_fill_two_segments(slots: Slots) -> bool:
    """[PRD-23] Every batch is acknowledged, as many in one segment as in another."""
    places = [slot.segment_id for slot in slots if isinstance(slot, Acknowledged)]
    counts = [places.count(place) for place in {*places}]
    return len(places) == len(slots) and len(counts) == CROWD and len({*counts}) == 1


@goal("s2", shared=lambda world: world.segments > CROWD and not world.roll_at)
def a_third_segment_takes_a_batch(copies: Copies | None) -> bool:
    """[ROL-7] A batch has come to a segment."""
    return copies is not None and bool(copies.primary.records)


@goal("restarted", shared=lambda world: world.restarts and world.may(Fault.MUTENESS))
def a_range_is_unrecovered(fronts: Fronts) -> bool:
    """[RFR-22] Its primary was mute after a restart."""
    return any(RANGE in front.unrecovered for front in fronts)


@goal("restarted", shared=lambda world: world.restarts and world.may(Fault.MUTENESS))
def an_unrecovered_range_is_written(fronts: Fronts) -> bool:
    """[RFR-26] A head is cached, and the end is not known yet."""
    return any(RANGE in front.unrecovered and RANGE in front.heads for front in fronts)


@goal("batches", shared=lambda world: world.restarts)
def a_batch_outlives_its_frontend(slots: Slots) -> bool:
    """[RFR-28] A request outlives the memory of who sent it."""
    return any(map(is_orphan, slots))


@goal("batches", shared=lambda world: world.retainer)
def an_acknowledged_batch_expires(slots: Slots) -> bool:
    """[HEA-20] What was acknowledged is removed in its time."""
    return any(isinstance(slot, Expired) for slot in slots)


@goal("control", "gone", shared=lambda world: world.retainer)
def a_head_follows_what_expired(view: View, gone: frozenset[SegmentId]) -> bool:
    """[RNG-16] A segment is opened after another has expired."""
    return bool(gone) and any(
        segment.length is None and segment_id not in gone
        for segment_id, segment in listing_of(view)
    )


@goal("control", reshaped=always)
def a_range_retires_with_records(view: View) -> bool:
    """[RNG-47] What a child has to read elsewhere."""
    return any(
        block.state is State.SEALED and any(segment.length for _, segment in listing_in(view, each))
        for each, block in blocks_of(view)
    )


@goal("control", "batches", reshaped=always)
def a_retired_range_refuses_a_batch(view: View, slots: Slots) -> bool:
    """[ROL-41] A frontend that has not seen the children sends to the parent."""
    blocks = dict(blocks_of(view))
    return any(
        isinstance(slot, Answered)
        and isinstance(slot.reply, Sealed)
        and blocks[slot.dispatch.range_id].state is State.SEALED
        for slot in slots
    )


@goal("control", "frontends", reshaped=always)
def a_head_of_a_retired_range_is_cached(view: View, fronts: Fronts) -> bool:
    """[RFR-13] A frontend would write to a range that has children."""
    retired = [each for each, block in blocks_of(view) if block.state is State.SEALED]
    return any(each in front.heads for each in retired for front in fronts)


@goal("control", reshaped=lambda world: len(world.readers) == len(world.frontends))
def every_child_is_written_to(view: View) -> bool:
    """[PRD-3] Each range that took over has a segment."""
    blocks = dict(blocks_of(view))
    children = (each for each, block in blocks.items() if block.parents)
    active = [each for each in children if blocks[each].state is State.ACTIVE]
    return bool(active) and all(listing_in(view, each) for each in active)


def is_filled(world: World) -> bool:
    """Whether there are more batches than fill the parents, or the children."""
    return sum(map(len, world.batches)) > CROWD


@goal(
    "control",
    reshaped=lambda world: len(world.readers) == len(world.frontends) and is_filled(world),
)
def a_family_is_written_to(view: View) -> bool:
    """[RNG-47, PRD-3] Each parent retired with records, and each child has a segment."""
    blocks = dict(blocks_of(view))
    parents = {parent for block in blocks.values() for parent in block.parents}
    youngest = [each for each, block in blocks.items() if block.parents and each not in parents]
    listed = {parent for each in youngest for parent in blocks[each].parents}
    direct = listed - {older for each in listed for older in blocks[each].parents}
    return (
        bool(youngest)
        and all(listing_in(view, each) for each in youngest)
        and all(any(segment.length for _, segment in listing_in(view, each)) for each in direct)
    )


@goal("control", reshaped=lambda world: world.segments > 1 and is_filled(world))
def a_range_goes_on_behind_a_seal(view: View) -> bool:
    """[RNG-15] What a split or a merge sealed before it failed has a successor in its range."""
    return any(len(listing_in(view, each)) > 1 for each, _ in blocks_of(view))


@goal("works", reshaped=lambda world: world.tries > 1)
def a_reshape_is_done_at_the_last_try(works: tuple[Reshaping, ...]) -> bool:
    """[RNG-15] A split or a merge can be tried again, as often as it is given up."""
    return any(work.is_done and not work.left for work in works)


@goal("control", "logs", "works", reshaped=lambda world: world.faults)
def a_fence_is_orphaned(view: View, logs: Logs, works: tuple[Reshaping, ...]) -> bool:
    """[ROL-39] A head is fenced, and nobody is at work to record it."""
    return not any(work.is_under_way for work in works) and any(
        segment.state is State.ACTIVE and (log := logs.get(each)) is not None and log.fenced
        for each, segment in listing_of(view)
    )


@goal("faults", "batches", copied=lambda world: world.faults)
def every_batch_outlives_every_fault(faults: int, slots: Slots) -> bool:
    """As much went wrong as may, and nothing that was sent is lost."""
    return not faults and every_batch_is_acknowledged(slots)


@goal("control", copied=lambda world: world.does(Duty.FAILOVER))
def a_failover_moves_the_head(view: View) -> bool:
    """[HEA-11] A sealed segment is led by another copy than it was placed with."""
    first = {segment_of(0): "b3", segment_of(1): "b1", segment_of(2): "b1"}
    listed = listing_of(view)
    is_sealed = any(segment.state is State.SEALED for _, segment in listed)
    return is_sealed and any(segment.replica_set[0] != first[each] for each, segment in listed)


@goal(
    "coordinator",
    "control",
    copied=lambda world: world.does(Duty.FAILOVER) and (world.roll_at or world.sweepers),
)
def a_pass_is_behind(held: Pass, view: View) -> bool:
    """A segment is sealed by somebody else while the coordinator heals it."""
    segment = None if held is None else entry_of(listing_of(view), held.segment_id)
    return segment is not None and segment.state is State.SEALED


def beyond_the_edge(view: View, copies: tuple[Log | None, ...]) -> Iterator[int]:
    """How far each copy of the first segment ends behind the edge, once there is one."""
    segment = entry_of(listing_of(view), segment_of(0))
    edge = None if segment is None else edge_of(segment)
    return (copy.end - edge for copy in copies if copy is not None and edge is not None)


@goal(
    "control",
    "first copies",
    copied=lambda world: world.does(Duty.FAILOVER) and world.may(Fault.MISS),
)
def copies_differ_below_the_edge(view: View, copies: tuple[Log | None, ...]) -> bool:
    """[HEA-10] Some copy lacks what the sealed segment holds."""
    return any(more < 0 for more in beyond_the_edge(view, copies))


@goal("control", "first copies", copied=lambda world: world.does(Duty.OVERRUNS))
def a_copy_reaches_above_the_edge(view: View, copies: tuple[Log | None, ...]) -> bool:
    """[HEA-18] Some copy holds what the sealed segment does not."""
    return any(more > 0 for more in beyond_the_edge(view, copies))


def page_of(consumer: Consumer) -> Page:
    """The page that came to a consumer; an empty one where none did."""
    answer = None if consumer.asked is None else consumer.asked.answer
    return answer if isinstance(answer, Page) else Page((), Cursor(0, Offset(0)), ())


def has_room(world: World) -> bool:
    """Whether a page may hold two records."""
    return max(world.budgets) > 1


@goal(
    "c1", consumed=lambda world: has_room(world) and len(world.before.keys + world.future.keys) > 1
)
def a_page_holds_two_records(consumer: Consumer) -> bool:
    """[RDG-17] A page goes on until its budget is met."""
    return len(page_of(consumer).records) > 1


@goal("c1", consumed=lambda world: world.future.expiries)
def a_page_lists_a_skip(consumer: Consumer) -> bool:
    """[RDG-20] A page passed what has expired."""
    return bool(page_of(consumer).skips)


@goal("c1", consumed=lambda world: world.future.expiries > 1 and has_room(world))
def a_page_lists_two_skips(consumer: Consumer) -> bool:
    """[RDG-20] A page passed two holes, with something between them or in two ranges."""
    return len(page_of(consumer).skips) > 1


@goal("control", "past", consumed=lambda world: world.future.expiries and world.future.shapes)
def a_range_has_expired_whole(view: View, past: Past) -> bool:
    """[RDG-22] A retired range held records and lists nothing any more."""
    return any(
        block.state is State.SEALED and past_of(past, each) and not listing_in(view, each)
        for each, block in blocks_of(view)
    )


@goal(
    "c1",
    consumed=lambda world: (
        has_room(world)
        and world.future.shapes
        and len(world.future.keys) > len({*world.future.keys})
    ),
)
def a_page_reads_across_two_ranges(consumer: Consumer) -> bool:
    """[RDG-12] A page begins in an ancestor and ends, with records, in the range itself."""
    page = page_of(consumer)
    if len(page.records) <= 1 or not isinstance(page.cursor, Cursor):
        return False
    started = consumer.cursor.source if isinstance(consumer.cursor, Cursor) else 0
    return page.cursor.source > started and page.cursor.offset > 0


@goal("f1", "c1", consumed=lambda world: any(len(each) > 1 for each in world.future.shapes))
def a_merged_range_is_read(front: Frontend, consumer: Consumer) -> bool:
    """[RDG-12] A range with two parents serves a page with records."""
    block = dict(blocks_of(front.view)).get(consumer.range_id)
    return block is not None and len(block.parents) > 1 and bool(page_of(consumer).records)


@goal("control", consumed=lambda world: world.future.spares)
def an_empty_segment_is_sealed(view: View) -> bool:
    """[RDG-5] A segment was sealed before anything landed in it."""
    return any(segment.length == 0 for _, segment in listing_of(view))


@goal("c1", consumed=lambda world: world.troubles.failures)
def a_page_fails(consumer: Consumer) -> bool:
    """[RDG-8] A store answered an error."""
    return consumer.asked is not None and isinstance(consumer.asked.answer, Refusal)


@goal("f1", name="a_range_is_unrecovered", consumed=lambda world: world.troubles.mutes)
def an_end_is_not_known(front: Frontend) -> bool:
    """[RFR-22] A primary was mute after a restart."""
    return bool(front.unrecovered)


@goal("c1", consumed=lambda world: world.troubles.crashes)
def a_commit_is_kept(consumer: Consumer) -> bool:
    """[RNG-26] A commit was answered."""
    return isinstance(consumer.promised, Cursor)


@goal("batches", called=lambda world: any(world.orders))
def every_order_is_done(slots: tuple[Told | None, ...]) -> bool:
    """Nothing needs to be left out."""
    return None not in slots


@goal("readers", "reads", called=lambda world: world.readers)
def a_view_shows_less_than_was_read(fronts: Fronts, reads: tuple[Reads, ...]) -> bool:
    """[RFR-1] A read brings what the frontend does not know."""
    return any(
        begun.view != front.view
        for front, each in zip(fronts, reads, strict=True)
        for begun in each.begun
    )


@goal("control", "reads", called=lambda world: world.readers)
def a_read_is_older_than_the_control_plane(view: View, reads: tuple[Reads, ...]) -> bool:
    """[RFR-3] The control plane has moved on since a read began."""
    return any(begun.view != view and not begun.unread for each in reads for begun in each.begun)


@goal("reads", called=lambda world: any(world.orders) and world.readers)
def a_command_overtakes_a_read(reads: tuple[Reads, ...]) -> bool:
    """[RFR-8] An own command took while a read was under way."""
    return any(begun.since for each in reads for begun in each.begun)


@goal("world", "reads", called=lambda world: any(world.orders) and max(world.refreshes) > 1)
def a_command_overtakes_a_later_read(world: World, reads: tuple[Reads, ...]) -> bool:
    """[RFR-8] An own command took while a read was under way that is not the first."""
    first = (left - 1 for left in world.refreshes if left)
    return any(
        each.left < most and any(begun.since for begun in each.begun)
        for each, most in zip(reads, first, strict=True)
    )


@goal("reads", called=lambda world: world.may(Fault.UNREAD))
def a_vnode_is_unread(reads: tuple[Reads, ...]) -> bool:
    """[RFR-2] A vnode did not answer."""
    return any(begun.unread for each in reads for begun in each.begun)


@goal("reads", called=lambda world: world.may(Fault.UNREAD) and world.faults > 1)
def two_vnodes_are_unread(reads: tuple[Reads, ...]) -> bool:
    """[RFR-2] One to each of two frontends, which read at once."""
    return sum(bool(begun.unread) for each in reads for begun in each.begun) > 1


def is_silent(world: World) -> bool:
    """Whether a command may be applied and its answer lost."""
    return world.may(Fault.UNANSWERED) and bool(world.readers)


def unknown_in(view: View, slots: tuple[Told | None, ...]) -> int:
    """How many commands were done, and their callers told that they failed."""
    listed = whole(catalog_of(view))
    return sum(
        isinstance(reply, Refusal) and not reply.is_definite and shows(listed, command)
        for slot in slots
        if slot is not None
        for command, reply in slot.heard
    )


@goal("control", "batches", called=is_silent)
def nobody_knows_what_was_done(view: View, slots: tuple[Told | None, ...]) -> bool:
    """[RNG-40] A command was done, and its caller told that it failed."""
    return unknown_in(view, slots) > 0


@goal("control", "batches", called=lambda world: is_silent(world) and world.faults > 1)
def nobody_knows_of_two_commands(view: View, slots: tuple[Told | None, ...]) -> bool:
    """[RNG-40] Two of them were."""
    return unknown_in(view, slots) > 1


@goal("late", called=lambda world: world.may(Fault.LATENESS))
def a_command_is_late(late: Hashable) -> bool:
    """A command that its caller gave up is still on its way."""
    return late is not None


@goal(
    "batches",
    called=lambda world: any(isinstance(order, Open | Heal) for order in world.calls.values()),
)
def a_call_is_refused(slots: tuple[Told | None, ...]) -> bool:
    """A caller is told no."""
    return any(slot is not None and isinstance(slot.reply, Refusal) for slot in slots)
