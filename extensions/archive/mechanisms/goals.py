"""The coverage goals: states that a scope must reach, so that no invariant holds vacuously.

Each goal is a predicate whose name describes the state. The decorator `goal` says which components
of the state it takes as arguments, and which scopes must reach it. Components of one kind, such as
all frontends, are passed as one argument.
"""

import re
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass
from itertools import accumulate

from malachi_model.checker.invariants.projection import (
    catalog_of,
    listing_in,
    seen_by,
)
from malachi_model.checker.rules.first_topic import RANGE, TOPIC, segment_of
from malachi_model.checker.search.model import Goal, Parts
from malachi_model.extensions.archive.mechanisms.control_plane import PAST
from malachi_model.extensions.archive.mechanisms.losing import is_orphan
from malachi_model.extensions.archive.mechanisms.orders import Heal, Open
from malachi_model.extensions.archive.mechanisms.settings import Duty, FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    CommandResult,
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
    acked_in,
    listed_ranges,
    topic_listing,
)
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
"""A goal about three frontends, segments or batches needs a count greater than this."""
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
"""For each kind of state variable that can occur several times, a regex for their names."""
Fronts = tuple[Frontend, ...]
Slots = tuple[Hashable, ...]
When = Callable[[ScopeSettings], object]
"""A predicate on a scope's settings: whether a goal must be reached in that scope."""
Reached = Callable[..., bool]


@dataclass(frozen=True, slots=True)
class GoalEntry:
    """A coverage goal, with the state variables that it reads and the scopes it applies to."""

    name: str
    reached: Reached
    kinds: tuple[str, ...]
    when: Mapping[str, When]


GOALS: list[GoalEntry] = []


def goal(*kinds: str, name: str = "", **when: When) -> Callable[[Reached], Reached]:
    """Return a decorator that registers a predicate as a coverage goal: a state to reach.

    The arguments say which components of the state the predicate takes, and which scopes must reach
    the goal.
    """

    def register(reached: Reached) -> Reached:
        GOALS.append(GoalEntry(name or reached.__name__, reached, kinds, when))
        return reached

    return register


def scope_kind(settings: ScopeSettings) -> str:
    """Return the name of a scope's kind, which decides the coverage goals that it must reach.

    The kinds are `reshaped` (ranges split or merge), `copied` (each broker is modelled), `consumed`
    (a consumer reads pages), `called` (nothing is stored), and `shared` for all others.
    """
    kinds = {
        "reshaped": settings.is_reshaped,
        "copied": settings.has_brokers,
        "consumed": settings.has_consumer,
        "called": settings.is_calls_only,
    }
    return next((kind for kind, applies in kinds.items() if applies), "shared")


def goals_for(settings: ScopeSettings, initial: Parts) -> tuple[Goal, ...]:
    """Return the coverage goals (states to reach) that apply to a scope with these settings."""
    kind = scope_kind(settings)
    rows = [row for row in GOALS if kind in row.when and row.when[kind](settings)]
    return tuple(_make_goal(row, settings, initial) for row in rows)


def _make_goal(row: GoalEntry, settings: ScopeSettings, initial: Parts) -> Goal:
    """Return the `Goal` for an entry, bound to the state variables of one scope."""
    groups = [_variables_of_kind(kind, initial) for kind in row.kinds]
    names = tuple(name for group in groups for name in group)
    # The search passes the values of `names` as one flat tuple. Each argument of the predicate is a
    # slice of it (several variables), one item, or the settings (`world`, marked by None).
    ends = accumulate(map(len, groups))
    places = [
        slice(end - len(group), end) if kind in SEVERAL else None if kind == "world" else end - 1
        for kind, group, end in zip(row.kinds, groups, ends, strict=True)
    ]

    def is_reached(*values: Hashable) -> bool:
        return row.reached(*[settings if place is None else values[place] for place in places])

    return Goal(row.name, names, is_reached)


def _variables_of_kind(kind: str, initial: Parts) -> tuple[str, ...]:
    """Return the names of the state variables that a goal's argument of this `kind` stands for."""
    if kind not in SEVERAL:
        return () if kind == "world" else (kind,)
    found = (re.fullmatch(SEVERAL[kind], name) for name in initial)
    return tuple(each[1] for each in found if each is not None)


def in_every_scope(_: ScopeSettings) -> bool:
    """Return True: the goal applies whatever the scope's settings are."""
    return True


@goal("batches", shared=in_every_scope, reshaped=in_every_scope, copied=in_every_scope)
def every_batch_is_acknowledged(slots: tuple[Hashable, ...]) -> bool:
    """Return whether every batch is acknowledged, which shows that nothing has to fail."""
    return all(isinstance(slot, Acknowledged) for slot in slots)


@goal("world", "control", shared=in_every_scope)
def every_segment_is_opened(settings: ScopeSettings, view: View) -> bool:
    """Return whether the control plane lists as many segments as the scope allows."""
    return len(topic_listing(view)) == settings.segments


@goal("control", "frontends", shared=in_every_scope)
def a_cached_head_is_sealed(view: View, fronts: Fronts) -> bool:
    """[RFR-12] Return whether a frontend's cached head is sealed at the control plane."""
    segments = metadata_of(view, TOPIC).segments
    return any(
        (head := front.heads.get(RANGE)) is not None
        and (segment := segments.get(head.id)) is not None
        and segment.state is State.SEALED
        for front in fronts
    )


@goal("batches", shared=lambda settings: settings.roll_at)
def a_batch_waits_behind_its_own_fence(slots: Slots) -> bool:
    """[PRD-29] Return whether a frontend holds a batch that was refused due to its own fence."""
    return any(isinstance(slot, Held) for slot in slots)


@goal("frontends", "fences", shared=lambda settings: settings.roll_at)
def an_answer_comes_to_a_cleared_roll(fronts: Fronts, fences: tuple[Fence | None, ...]) -> bool:
    """[ROL-25] Return whether a fence's answer is in transit for a roll that is no longer pending.

    The frontend dropped the roll when the segment refused one of its batches.
    """
    return any(
        fence is not None and fence.closed is not None and RANGE not in front.rolling
        for front, fence in zip(fronts, fences, strict=True)
    )


@goal("readers", shared=lambda settings: settings.roll_at and settings.readers)
def another_frontends_successor_is_adopted(fronts: Fronts) -> bool:
    """[PRD-9] Return whether a frontend writes to a later segment that another frontend opened."""
    return any(
        (head := front.heads.get(RANGE)) is not None
        and head.id.seq > 0
        and not any(
            isinstance(command, RegisterSegment) and command.segment_id == head.id
            for command in front.journal or ()
        )
        for front in fronts
    )


@goal(
    "control", "frontends", shared=lambda settings: settings.roll_at and settings.segments > CROWD
)
def a_cached_head_is_two_behind(view: View, fronts: Fronts) -> bool:
    """[ROL-7] Return whether a frontend's cached head is at least two segments out of date."""
    newest = max((segment_id.seq for segment_id, _ in topic_listing(view)), default=0)
    heads = (front.heads.get(RANGE) for front in fronts)
    return any(head is not None and head.id.seq + 1 < newest for head in heads)


@goal(
    "frontends",
    shared=lambda settings: (
        settings.roll_at and min(settings.segments, len(settings.frontends)) > CROWD
    ),
)
def three_heads_are_cached(fronts: Fronts) -> bool:
    """[RNG-2] Return whether three frontends each cache a different head segment of one range."""
    heads = {head.id for front in fronts if (head := front.heads.get(RANGE)) is not None}
    return len(heads) > CROWD


@goal(
    "control",
    "readers",
    shared=lambda settings: (
        settings.roll_at and settings.readers and settings.may(FaultKind.FAILOVER)
    ),
)
def a_conflict_converges(view: View, fronts: Fronts) -> bool:
    """[ROL-8] Return whether a frontend sent a seal whose length differs from the recorded one.

    The seal is looked up in the frontend's journal of the commands that it has sent.
    """
    return any(
        isinstance(command, SealSegment)
        and any(
            segment_id == command.segment_id
            and segment.length is not None
            and segment.length != command.length
            for segment_id, segment in topic_listing(view)
        )
        for front in fronts
        for command in front.journal or ()
    )


def count_stale_rolls(fronts: Fronts) -> int:
    """Return how many frontends cache a head, and have a pending roll for another segment."""
    pairs = ((front.heads.get(RANGE), front.rolling.get(RANGE)) for front in fronts)
    return sum(bool(head and roll and roll.segment_id != head.id) for head, roll in pairs)


@goal("frontends", shared=lambda settings: len(settings.sweepers) > 1)
def a_roll_is_owed_behind_a_stale_head(fronts: Fronts) -> bool:
    """[ROL-30] Return whether a frontend has a pending roll for a segment other than its head."""
    return count_stale_rolls(fronts) > 0


@goal("frontends", shared=lambda settings: len(settings.sweepers) > CROWD)
def two_rolls_are_owed_behind_stale_heads(fronts: Fronts) -> bool:
    """[ROL-30] Return whether two frontends must each roll a segment that is not their cached head.

    A third frontend has opened that segment.
    """
    return count_stale_rolls(fronts) > 1


def count_lost_fences(fronts: Fronts, fences: tuple[Fence | None, ...]) -> int:
    """Return how many frontends must resend a fence that timed out and is no longer under way."""
    return sum(
        fence is None
        and (roll := front.rolling.get(RANGE)) is not None
        and roll.fence_sent_at == PAST
        for front, fence in zip(fronts, fences, strict=True)
    )


@goal("frontends", "fences", shared=lambda settings: settings.may(FaultKind.LOSS))
def a_lost_fence_is_owed_again(fronts: Fronts, fences: tuple[Fence | None, ...]) -> bool:
    """[ROL-17] Return whether a frontend must resend a fence that was lost."""
    return count_lost_fences(fronts, fences) > 0


@goal(
    "frontends",
    "fences",
    shared=lambda settings: (
        settings.may(FaultKind.LOSS) and settings.faults > 1 and settings.roll_at
    ),
)
def two_lost_fences_are_owed_again(fronts: Fronts, fences: tuple[Fence | None, ...]) -> bool:
    """[ROL-17] Return whether two frontends at once must resend a fence that was lost."""
    return count_lost_fences(fronts, fences) > 1


@goal("control", "s0", shared=lambda settings: settings.may(FaultKind.FAILOVER))
def a_store_holds_more_than_its_edge(view: View, copies: Copies | None) -> bool:
    """[ROL-32] Return whether the first segment's primary holds records past its sealed end.

    Such records belong to a batch that never reached a majority.
    """
    listed = topic_listing(view)
    length = listed[0][1].length if listed else None
    return copies is not None and length is not None and len(copies.primary.records) > length


@goal("control", "frontends", shared=lambda settings: settings.may(FaultKind.SILENCE))
def nobody_knows_an_open_segment(view: View, fronts: Fronts) -> bool:
    """[RNG-40] Return whether the range's active segment is in no frontend's view."""
    head = active_segment(metadata_of(view, TOPIC), RANGE)
    return head is not None and all(
        head[0] not in dict(seen_by(front, RANGE).listing) for front in fronts
    )


@goal(
    "reads",
    shared=lambda settings: len(settings.readers) > 1 and settings.roll_at,
    called=lambda settings: len(settings.readers) > 1,
)
def two_frontends_read_at_once(reads: tuple[Reading | Reads, ...]) -> bool:
    """[RFR-4] Return whether at least two frontends have a control plane read under way."""
    under_way = (
        bool(each.begun) if isinstance(each, Reads) else each.view is not None for each in reads
    )
    return sum(under_way) > 1


@goal("batches", shared=lambda settings: min(map(len, settings.batches)) > 1)
def two_batches_of_each_fill_two_segments(slots: Slots) -> bool:
    """[PRD-23] Return whether all batches are acknowledged, evenly split between two segments."""
    places = [slot.segment_id for slot in slots if isinstance(slot, Acknowledged)]
    counts = [places.count(place) for place in {*places}]
    return len(places) == len(slots) and len(counts) == CROWD and len({*counts}) == 1


@goal("s2", shared=lambda settings: settings.segments > CROWD and not settings.roll_at)
def a_third_segment_takes_a_batch(copies: Copies | None) -> bool:
    """[ROL-7] Return whether the third segment's primary holds a batch; `copies` are its logs."""
    return copies is not None and bool(copies.primary.records)


@goal("restarted", shared=lambda settings: settings.restarts and settings.may(FaultKind.MUTENESS))
def a_range_is_unrecovered(fronts: Fronts) -> bool:
    """[RFR-22] Return whether a frontend lacks the range's end, as the primary did not answer."""
    return any(RANGE in front.unrecovered for front in fronts)


@goal("restarted", shared=lambda settings: settings.restarts and settings.may(FaultKind.MUTENESS))
def an_unrecovered_range_is_written(fronts: Fronts) -> bool:
    """[RFR-26] Return whether a frontend caches a head of a range whose end it does not know."""
    return any(RANGE in front.unrecovered and RANGE in front.heads for front in fronts)


@goal("batches", shared=lambda settings: settings.restarts)
def a_batch_outlives_its_frontend(slots: Slots) -> bool:
    """[RFR-28] Return whether a batch is still under way after its frontend has restarted."""
    return any(map(is_orphan, slots))


@goal("batches", shared=lambda settings: settings.retainer)
def an_acknowledged_batch_expires(slots: Slots) -> bool:
    """[HEA-20] Return whether retention has removed an acknowledged batch."""
    return any(isinstance(slot, Expired) for slot in slots)


@goal("control", "gone", shared=lambda settings: settings.retainer)
def a_head_follows_what_expired(view: View, gone: frozenset[SegmentId]) -> bool:
    """[RNG-16] Return whether a segment is open after another segment has expired."""
    return bool(gone) and any(
        segment.length is None and segment_id not in gone
        for segment_id, segment in topic_listing(view)
    )


@goal("control", reshaped=in_every_scope)
def a_range_retires_with_records(view: View) -> bool:
    """[RNG-47] Return whether a split or merged range holds records for its children's readers."""
    return any(
        block.state is State.SEALED and any(segment.length for _, segment in listing_in(view, each))
        for each, block in listed_ranges(view)
    )


@goal("control", "batches", reshaped=in_every_scope)
def a_retired_range_refuses_a_batch(view: View, slots: Slots) -> bool:
    """[ROL-41] Return whether a split or merged range has refused a stale frontend's batch."""
    blocks = dict(listed_ranges(view))
    return any(
        isinstance(slot, Answered)
        and isinstance(slot.reply, Sealed)
        and blocks[slot.dispatch.range_id].state is State.SEALED
        for slot in slots
    )


@goal("control", "frontends", reshaped=in_every_scope)
def a_head_of_a_retired_range_is_cached(view: View, fronts: Fronts) -> bool:
    """[RFR-13] Return whether a frontend still caches a segment of a split or merged range."""
    retired = [each for each, block in listed_ranges(view) if block.state is State.SEALED]
    return any(each in front.heads for each in retired for front in fronts)


@goal("control", reshaped=lambda settings: len(settings.readers) == len(settings.frontends))
def every_child_is_written_to(view: View) -> bool:
    """[PRD-3] Return whether there are active child ranges, and each of them has a segment."""
    blocks = dict(listed_ranges(view))
    children = (each for each, block in blocks.items() if block.parents)
    active = [each for each in children if blocks[each].state is State.ACTIVE]
    return bool(active) and all(listing_in(view, each) for each in active)


def has_over_two_batches(settings: ScopeSettings) -> bool:
    """Return whether a scope has more than two batches in total."""
    return sum(map(len, settings.batches)) > CROWD


@goal(
    "control",
    reshaped=lambda settings: (
        len(settings.readers) == len(settings.frontends) and has_over_two_batches(settings)
    ),
)
def a_family_is_written_to(view: View) -> bool:
    """[RNG-47, PRD-3] Return whether the newest ranges and their parents are all written to."""
    blocks = dict(listed_ranges(view))
    parents = {parent for block in blocks.values() for parent in block.parents}
    youngest = [each for each, block in blocks.items() if block.parents and each not in parents]
    # `parents` lists all ancestors. The direct ones are those that are no other's ancestor.
    listed = {parent for each in youngest for parent in blocks[each].parents}
    direct = listed - {older for each in listed for older in blocks[each].parents}
    return (
        bool(youngest)
        and all(listing_in(view, each) for each in youngest)
        and all(any(segment.length for _, segment in listing_in(view, each)) for each in direct)
    )


@goal("control", reshaped=lambda settings: settings.segments > 1 and has_over_two_batches(settings))
def a_range_goes_on_behind_a_seal(view: View) -> bool:
    """[RNG-15] Return whether a range has a second segment, as after a failed split or merge."""
    return any(len(listing_in(view, each)) > 1 for each, _ in listed_ranges(view))


@goal("works", reshaped=lambda settings: settings.tries > 1)
def a_reshape_is_done_at_the_last_try(works: tuple[Reshaping, ...]) -> bool:
    """[RNG-15] Return whether a split or a merge has succeeded, and no try is left."""
    return any(work.is_done and not work.left for work in works)


@goal("control", "logs", "works", reshaped=lambda settings: settings.faults)
def a_fence_is_orphaned(view: View, logs: Logs, works: tuple[Reshaping, ...]) -> bool:
    """[ROL-39] Return whether a head segment is fenced while nobody is recording its seal."""
    return not any(work.is_under_way for work in works) and any(
        segment.state is State.ACTIVE and (log := logs.get(each)) is not None and log.fenced
        for each, segment in topic_listing(view)
    )


@goal("faults", "batches", copied=lambda settings: settings.faults)
def every_batch_outlives_every_fault(faults: int, slots: Slots) -> bool:
    """Return whether every batch is acknowledged although the whole fault budget was used."""
    return not faults and every_batch_is_acknowledged(slots)


@goal("control", copied=lambda settings: settings.has_duty(Duty.FAILOVER))
def a_failover_moves_the_head(view: View) -> bool:
    """[HEA-11] Return whether some segment is sealed and some segment has a new primary."""
    # The primary that placement first chooses for each segment.
    first = {segment_of(0): "b3", segment_of(1): "b1", segment_of(2): "b1"}
    listed = topic_listing(view)
    is_sealed = any(segment.state is State.SEALED for _, segment in listed)
    return is_sealed and any(segment.replica_set[0] != first[each] for each, segment in listed)


@goal(
    "coordinator",
    "control",
    copied=lambda settings: (
        settings.has_duty(Duty.FAILOVER) and (settings.roll_at or settings.sweepers)
    ),
)
def a_pass_is_behind(held: Pass, view: View) -> bool:
    """Return whether the segment that the coordinator is working on is already sealed."""
    segment = None if held is None else entry_of(topic_listing(view), held.segment_id)
    return segment is not None and segment.state is State.SEALED


def offsets_past_edge(view: View, copies: tuple[Log | None, ...]) -> Iterator[int]:
    """Yield by how many offsets each copy of the first segment extends past the sealed end.

    The number is negative for a shorter copy. The result is empty if the segment is not sealed.
    """
    segment = entry_of(topic_listing(view), segment_of(0))
    edge = None if segment is None else edge_of(segment)
    return (copy.end - edge for copy in copies if copy is not None and edge is not None)


@goal(
    "control",
    "first copies",
    copied=lambda settings: settings.has_duty(Duty.FAILOVER) and settings.may(FaultKind.MISS),
)
def copies_differ_below_the_edge(view: View, copies: tuple[Log | None, ...]) -> bool:
    """[HEA-10] Return whether some copy of a sealed segment ends before the sealed end."""
    return any(more < 0 for more in offsets_past_edge(view, copies))


@goal("control", "first copies", copied=lambda settings: settings.has_duty(Duty.OVERRUNS))
def a_copy_reaches_above_the_edge(view: View, copies: tuple[Log | None, ...]) -> bool:
    """[HEA-18] Return whether some copy of a sealed segment extends past the sealed end."""
    return any(more > 0 for more in offsets_past_edge(view, copies))


def pending_page(consumer: Consumer) -> Page:
    """Return the page that is on its way to a consumer, or an empty page if there is none."""
    answer = None if consumer.asked is None else consumer.asked.answer
    return answer if isinstance(answer, Page) else Page((), Cursor(0, Offset(0)), ())


def page_fits_two(settings: ScopeSettings) -> bool:
    """Return whether the scope's page size allows two records in a consumer's page."""
    return max(settings.budgets) > 1


@goal(
    "c1",
    consumed=lambda settings: (
        page_fits_two(settings) and len(settings.before.keys + settings.future.keys) > 1
    ),
)
def a_page_holds_two_records(consumer: Consumer) -> bool:
    """[RDG-17] Return whether the consumer's page holds more than one record."""
    return len(pending_page(consumer).records) > 1


@goal("c1", consumed=lambda settings: settings.future.expiries)
def a_page_lists_a_skip(consumer: Consumer) -> bool:
    """[RDG-20] Return whether the consumer's page reports a skip over expired records."""
    return bool(pending_page(consumer).skips)


@goal("c1", consumed=lambda settings: settings.future.expiries > 1 and page_fits_two(settings))
def a_page_lists_two_skips(consumer: Consumer) -> bool:
    """[RDG-20] Return whether the consumer's page reports two skips, in one range or in two."""
    return len(pending_page(consumer).skips) > 1


@goal(
    "control", "past", consumed=lambda settings: settings.future.expiries and settings.future.shapes
)
def a_range_has_expired_whole(view: View, past: Past) -> bool:
    """[RDG-22] Return whether a split or merged range once held records, and lists no segment."""
    return any(
        block.state is State.SEALED and acked_in(past, each) and not listing_in(view, each)
        for each, block in listed_ranges(view)
    )


@goal(
    "c1",
    consumed=lambda settings: (
        page_fits_two(settings)
        and settings.future.shapes
        and len(settings.future.keys) > len({*settings.future.keys})
    ),
)
def a_page_reads_across_two_ranges(consumer: Consumer) -> bool:
    """[RDG-12] Return whether a page begins in an ancestor range and goes on into a later one."""
    page = pending_page(consumer)
    if len(page.records) <= 1 or not isinstance(page.cursor, Cursor):
        return False
    started = consumer.cursor.source if isinstance(consumer.cursor, Cursor) else 0
    return page.cursor.source > started and page.cursor.offset > 0


@goal("f1", "c1", consumed=lambda settings: any(len(each) > 1 for each in settings.future.shapes))
def a_merged_range_is_read(front: Frontend, consumer: Consumer) -> bool:
    """[RDG-12] Return whether a range with two parents has served a page with records."""
    block = dict(listed_ranges(front.view)).get(consumer.range_id)
    return block is not None and len(block.parents) > 1 and bool(pending_page(consumer).records)


@goal("control", consumed=lambda settings: settings.future.spares)
def an_empty_segment_is_sealed(view: View) -> bool:
    """[RDG-5] Return whether a segment was sealed with no record in it."""
    return any(segment.length == 0 for _, segment in topic_listing(view))


@goal("c1", consumed=lambda settings: settings.troubles.failures)
def a_page_fails(consumer: Consumer) -> bool:
    """[RDG-8] Return whether the consumer's request for a page was answered with an error."""
    return consumer.asked is not None and isinstance(consumer.asked.answer, Refusal)


@goal("f1", name="a_range_is_unrecovered", consumed=lambda settings: settings.troubles.mutes)
def an_end_is_not_known(front: Frontend) -> bool:
    """[RFR-22] Return whether the frontend lacks a range's end, as its primary did not answer."""
    return bool(front.unrecovered)


@goal("c1", consumed=lambda settings: settings.troubles.crashes)
def a_commit_is_kept(consumer: Consumer) -> bool:
    """[RNG-26] Return whether a commit of the consumer has been confirmed."""
    return isinstance(consumer.promised, Cursor)


@goal("batches", called=lambda settings: any(settings.orders))
def every_order_is_done(slots: tuple[CommandResult | None, ...]) -> bool:
    """Return whether the frontends have made every call that the scope prescribes (`orders`)."""
    return None not in slots


@goal("readers", "reads", called=lambda settings: settings.readers)
def a_view_shows_less_than_was_read(fronts: Fronts, reads: tuple[Reads, ...]) -> bool:
    """[RFR-1] Return whether a pending control plane read differs from its frontend's view."""
    pairs = zip(fronts, reads, strict=True)
    return any(begun.view != front.view for front, each in pairs for begun in each.begun)


@goal("control", "reads", called=lambda settings: settings.readers)
def a_read_is_older_than_the_control_plane(view: View, reads: tuple[Reads, ...]) -> bool:
    """[RFR-3] Return whether a pending read of all vnodes differs from the control plane now."""
    return any(begun.view != view and not begun.unread for each in reads for begun in each.begun)


@goal("reads", called=lambda settings: any(settings.orders) and settings.readers)
def a_command_overtakes_a_read(reads: tuple[Reads, ...]) -> bool:
    """[RFR-8] Return whether a frontend's own command succeeded while its read was under way."""
    return any(begun.since for each in reads for begun in each.begun)


@goal(
    "world", "reads", called=lambda settings: any(settings.orders) and max(settings.refreshes) > 1
)
def a_command_overtakes_a_later_read(settings: ScopeSettings, reads: tuple[Reads, ...]) -> bool:
    """[RFR-8] Return whether a frontend's command succeeded during its second or a later read."""
    # The number of reads that each frontend has left once its first has begun.
    first = (left - 1 for left in settings.refreshes if left)
    return any(
        each.left < most and any(begun.since for begun in each.begun)
        for each, most in zip(reads, first, strict=True)
    )


@goal("reads", called=lambda settings: settings.may(FaultKind.UNREAD))
def a_vnode_is_unread(reads: tuple[Reads, ...]) -> bool:
    """[RFR-2] Return whether a pending control plane read got no answer from some vnode."""
    return any(begun.unread for each in reads for begun in each.begun)


@goal("reads", called=lambda settings: settings.may(FaultKind.UNREAD) and settings.faults > 1)
def two_vnodes_are_unread(reads: tuple[Reads, ...]) -> bool:
    """[RFR-2] Return whether two concurrent control plane reads each lack a vnode's answer."""
    return sum(bool(begun.unread) for each in reads for begun in each.begun) > 1


def can_lose_answers(settings: ScopeSettings) -> bool:
    """Return whether a scope has refreshes, and can lose the answer to a successful command."""
    return settings.may(FaultKind.UNANSWERED) and bool(settings.readers)


def count_unknown_successes(view: View, slots: tuple[CommandResult | None, ...]) -> int:
    """Return how many commands were applied although their callers never learned the outcome."""
    listed = whole(catalog_of(view))
    heard = (each for slot in slots if slot is not None for each in slot.heard)
    return sum(
        isinstance(reply, Refusal) and not reply.is_definite and shows(listed, command)
        for command, reply in heard
    )


@goal("control", "batches", called=can_lose_answers)
def nobody_knows_what_was_done(view: View, slots: tuple[CommandResult | None, ...]) -> bool:
    """[RNG-40] Return whether a command was applied although its caller was told that it failed."""
    return count_unknown_successes(view, slots) > 0


@goal(
    "control", "batches", called=lambda settings: can_lose_answers(settings) and settings.faults > 1
)
def nobody_knows_of_two_commands(view: View, slots: tuple[CommandResult | None, ...]) -> bool:
    """[RNG-40] Return whether two commands were applied although their callers saw failures."""
    return count_unknown_successes(view, slots) > 1


@goal("late", called=lambda settings: settings.may(FaultKind.LATENESS))
def a_command_is_late(late: Hashable) -> bool:
    """Return whether a command is still on its way after its caller gave up on it."""
    return late is not None


@goal(
    "batches",
    called=lambda settings: any(
        isinstance(order, Open | Heal) for order in settings.calls.values()
    ),
)
def a_call_is_refused(slots: tuple[CommandResult | None, ...]) -> bool:
    """Return whether some call has been refused."""
    return any(slot is not None and isinstance(slot.reply, Refusal) for slot in slots)
