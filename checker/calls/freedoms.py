"""The behaviours that `spec.freedoms` allows a frontend, although they differ from the reference.

Each is called a reading: another way to interpret Malachi's documents. Like a defect, a reading
takes the function that it replaces, and then that function's arguments.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial, reduce
from itertools import combinations
from typing import Any

from malachi_model.reference import rolling, vnodes
from malachi_model.reference.controlplane import active_segment, segments_of
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.releases.v0_30_0.frontend import request_rolls_unchecked
from malachi_model.reference.today import (
    call_keeping_heads,
    keep_unlisted_heads,
    set_counter_after_heal,
    set_counter_after_refusal,
    treat_guess_as_end,
)
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec import freedoms
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import (
    CommandReply,
    MetadataUnavailable,
    Ok,
    ReadFun,
    ReadReply,
    Records,
    Refusal,
    Sealed,
)
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    ConsumeCursor,
    Count,
    Cursor,
    Offset,
    Origin,
    Page,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    Skip,
    Source,
    State,
)

Function = Callable[..., Any]
Moving = Callable[..., Frontend]
Paging = Callable[..., Page | Refusal]


def entry_of(front: Frontend, segment_id: SegmentId) -> Segment | None:
    """Return a segment's entry in the frontend's view, or None."""
    return metadata_of(front.view, segment_id.range_id.topic).segments.get(segment_id)


def heal_caching_only_successes(
    original: Function, front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> tuple[Frontend, CommandReply]:
    """[HEA-2, HEA-5] Apply a heal in which failed commands change only the view and the journal."""
    answer: CommandReply = Ok()
    for command in commands:
        healed, reply = original(front, (command,), tell)
        took = isinstance(reply, Ok)
        front = healed if took else replace(front, view=healed.view, journal=healed.journal)
        answer = reply if isinstance(answer, Ok) else answer
    return front, answer


def roll_head_even_if_sealed(
    original: Callable[..., Roll | None], front: Frontend, range_id: RangeId
) -> Roll | None:
    """[ROL-24] If the view lists no active segment, fence the cached head, even a sealed one."""
    if active_segment(metadata_of(front.view, range_id.topic), range_id) is None:
        # With an empty view, `original` cannot see that the cached head is sealed.
        front = replace(front, view=vnodes.single())
    return original(front, range_id)


def produce_keeping_sealed_head(
    original: Function, front: Frontend, *given: object
) -> tuple[Frontend, object]:
    """[PRD-22] Produce, but keep the cached head when its fenced segment refuses the batch."""
    after, reply = original(front, *given)
    for range_id, head in front.heads.items():
        if isinstance(reply, Sealed) and range_id not in after.heads:
            after = replace(
                after,
                heads=after.heads.set(range_id, head),
                offsets=after.offsets.set(range_id, front.offsets[range_id]),
                rolling=after.rolling.update(front.rolling),
            )
    return after, reply


def keep_retired_heads(original: Moving, front: Frontend) -> Frontend:
    """[RFR-13] Keep a split or merged range's cached head until the view lists it as sealed."""
    # A range is in the state `SEALED` once it has been split or merged.
    return call_keeping_heads(original, front, where=State.SEALED)


def with_roll_pending(after: Frontend, before: Frontend, roll: Roll) -> Frontend:
    """Return `after` with `roll` pending again, and its fence awaited as in `before`."""
    waits = {each: one for each, one in before.fencing.items() if each == roll.range_id}
    return replace(rolling.owe_roll(after, roll), fencing=after.fencing.update(waits))


def keep_rolls_of_cached_heads(original: Moving, front: Frontend) -> Frontend:
    """[RFR-15] At a refresh, keep the pending roll of a head that stays cached."""
    after = original(front)
    for roll in rolling.due_rolls(front):
        if any(head.id == roll.segment_id for head in after.heads.values()):
            after = with_roll_pending(after, front, roll)
    return after


def keep_roll_if_head_lacks_replicas(original: Moving, front: Frontend) -> Frontend:
    """[RFR-17] At a refresh, keep a pending roll if the range's listed head has no replicas."""
    after = original(front)
    for roll in rolling.due_rolls(front):
        head = active_segment(metadata_of(front.view, roll.range_id.topic), roll.range_id)
        if head and not head[1].replica_set and not rolling.is_sealed(front, roll.segment_id):
            after = with_roll_pending(after, front, roll)
    return after


def copy_listed_replicas_to_heads(original: Moving, front: Frontend) -> Frontend:
    """[HEA-2] Give each cached head the replicas that the view lists for it, as Malachi does."""
    after = original(front)
    for range_id, head in after.heads.items():
        segment = entry_of(after, head.id)
        if segment and segment.replica_set and segment.replica_set != head.replica_set:
            moved = replace(head, replica_set=segment.replica_set)
            after = replace(after, heads=after.heads.set(range_id, moved))
    return after


def keep_cursor_before_expired(original: Paging, front: Frontend, *given: object) -> Page | Refusal:
    """[RDG-19] Keep the cursor before expired offsets until a record after them is read."""
    page = original(front, *given)
    if not isinstance(page, Page) or not page.skips or page.skips[-1].source is not Source.SELF:
        return page
    last = page.skips[-1]
    assert isinstance(page.cursor, Cursor), "a page that has passed something is not at the start"
    # Undo the last skip only if the cursor stands right at its end.
    if last.from_offset + (last.offsets or 0) != page.cursor.offset:
        return page
    return Page(page.records, Cursor(page.cursor.source, last.from_offset), page.skips[:-1])


def read_whole_pages(
    original: Paging,
    front: Frontend,
    range_id: RangeId,
    cursor: object,
    most: Count,
    read_fun: ReadFun,
) -> Page | Refusal:
    """[RDG-11] Ask the segments of an ancestor range for full pages, even if fewer records fit.

    If all the records that did not fit have keys of other ranges, the cursor moves past them.
    """
    block = metadata_of(front.view, range_id.topic).ranges.get(range_id)
    rest: dict[SegmentId, tuple[Record, ...]] = {}

    def read(broker: Broker, segment_id: SegmentId, offset: Offset, budget: Count) -> ReadReply:
        """Read records; of a sealed ancestor, fetch a full page and keep extras in `rest`."""
        segment, held = entry_of(front, segment_id), rest.pop(segment_id, ())
        edge = None if segment is None else edge_of(segment)
        rest.clear()
        if segment_id.range_id == range_id or edge is None:
            return read_fun(broker, segment_id, offset, budget)
        whole = Count(min(most, edge - offset))
        reply = Records(held) if held else read_fun(broker, segment_id, offset, whole)
        if not isinstance(reply, Records):
            return reply
        rest[segment_id] = reply.records[budget:]
        return Records(reply.records[:budget])

    page = original(front, range_id, cursor, most, read)
    left = next(iter(rest.values()), ())
    if not (left and block and isinstance(page, Page) and isinstance(page.cursor, Cursor)):
        return page
    positions = (front.options.position_fun(each.key, block.keyspace_size) for each in left)
    if any(block.key_start <= each < block.key_end for each in positions):
        return page
    return replace(page, cursor=Cursor(page.cursor.source, Offset((left[-1].offset or 0) + 1)))


def expired_prefixes(front: Frontend, range_id: RangeId) -> Iterator[tuple[int, RangeId, Offset]]:
    """Yield the index, id and first listed offset of each ancestor whose first records expired.

    An ancestor is left out if the frontend's offset counter is above that offset.
    """
    view = metadata_of(front.view, range_id.topic)
    block = view.ranges.get(range_id)
    for index, ancestor in enumerate(block.parents if block else ()):
        starts = (each.start_offset for _, each in segments_of(view, ancestor))
        start = min(starts, default=Offset(0))
        if start and front.offsets.get(ancestor, 0) <= start:
            yield index, ancestor, start


def report_expired_starts(
    original: Paging, front: Frontend, range_id: RangeId, cursor: ConsumeCursor, *given: object
) -> Page | Refusal:
    """[RDG-20] List the expired first offsets of an ancestor, even if none of its records is read.

    The reference lists them only when it reads the record after them.
    """
    page = original(front, range_id, cursor, *given)
    if not isinstance(page, Page) or not isinstance(page.cursor, Cursor):
        return page
    asked = cursor if isinstance(cursor, Cursor) else Cursor(0, Offset(0))
    origin = Origin.CURSOR if isinstance(cursor, Cursor) else Origin.START
    skips = {(each.source_range_id, each.from_offset): each for each in page.skips}
    for index, ancestor, start in expired_prefixes(front, range_id):
        at = asked.offset if index == asked.source else Offset(0)
        if asked.source <= index < page.cursor.source and at < start:
            skip = Skip(range_id, ancestor, at, Count(start - at), origin, Source.ANCESTOR)
            skips.setdefault((ancestor, at), skip)
    sources = (*metadata_of(front.view, range_id.topic).ranges[range_id].parents, range_id)
    places = sorted(skips, key=lambda place: (sources.index(place[0]), place[1]))
    return replace(page, skips=tuple(skips[each] for each in places))


def has_expired_starts(front: Frontend) -> bool:
    """Return whether `report_expired_starts` could add a skip to any page of this frontend."""
    return any(
        any(expired_prefixes(front, range_id)) for range_id in vnodes.merged(front.view).ranges
    )


def refuse_if_ancestor_unrecovered(
    original: Paging, front: Frontend, range_id: RangeId, *given: object
) -> Page | Refusal:
    """[RDG-41] Refuse to serve a range while the end of one of its ancestors is unknown."""
    block = metadata_of(front.view, range_id.topic).ranges.get(range_id)
    if block is not None and not front.unrecovered.isdisjoint(block.parents):
        return MetadataUnavailable()
    return original(front, range_id, *given)


@dataclass(frozen=True, slots=True)
class Alternative:
    """One allowed behaviour that differs from the reference, and the calls that it affects."""

    freedom: freedoms.Freedom
    calls: tuple[str, ...]
    function: Function
    needs: str | Callable[[Frontend], bool] = ""
    """A field of `Frontend` that must not be empty, or a predicate, for this to have any effect."""
    is_all_or_nothing: bool = False
    """Whether a frontend must behave so in every call or in none.

    Such a reading lacks a safeguard of the reference. A frontend that has the safeguard in some
    calls only has not read the document otherwise: it has a bug.
    """

    def may_affect(self, call: str, front: Frontend) -> bool:
        """Return whether this behaviour can change the result of a call on this frontend."""
        if call not in self.calls:
            return False
        if callable(self.needs):
            return self.needs(front)
        return not self.needs or bool(getattr(front, self.needs))


HEALS = ("apply_heal", "apply_heal_reply")
DROP = ("drop_stale_active_segments",)
READINGS = (
    Alternative(
        freedoms.PLANS, ("seed_unrecovered_range", "read_consume"), treat_guess_as_end, "guessed"
    ),
    Alternative(freedoms.LATE, ("forget_sealed",), set_counter_after_refusal, "rolling"),
    Alternative(freedoms.LATE, HEALS, set_counter_after_heal, "rolling"),
    Alternative(freedoms.REFUSED, HEALS, heal_caching_only_successes),
    Alternative(freedoms.FENCES, ("request_rolls",), request_rolls_unchecked),
    Alternative(freedoms.FENCES, ("active_roll",), roll_head_even_if_sealed, "heads"),
    Alternative(freedoms.SEATING, ("produce",), produce_keeping_sealed_head, "heads"),
    Alternative(freedoms.STALE, DROP, keep_retired_heads, "heads"),
    Alternative(freedoms.STALE, DROP, keep_unlisted_heads, "heads", is_all_or_nothing=True),
    Alternative(freedoms.STALE, DROP, keep_rolls_of_cached_heads, "rolling"),
    Alternative(freedoms.STALE, DROP, keep_roll_if_head_lacks_replicas, "rolling"),
    Alternative(freedoms.STALE, DROP, copy_listed_replicas_to_heads, "heads"),
    Alternative(freedoms.READS, ("read_consume",), read_whole_pages),
    Alternative(freedoms.EXPIRED, ("read_consume",), report_expired_starts, has_expired_starts),
    Alternative(freedoms.WAITING, ("read_consume",), keep_cursor_before_expired),
    Alternative(freedoms.WAITING, ("read_consume",), refuse_if_ancestor_unrecovered, "unrecovered"),
)
"""All allowed alternatives to the reference. If several apply, later ones wrap earlier ones."""


def alternative_sets(call: str, front: Frontend) -> Iterator[tuple[Function, ...]]:
    """Yield each nonempty combination of the alternatives that may affect a call on a frontend."""
    found = [each.function for each in READINGS if each.may_affect(call, front)]
    for count in range(len(found)):
        yield from combinations(found, count + 1)


def compose_rules(chosen: tuple[Function, ...]) -> Function:
    """Return one replacement rule that applies all `chosen`; later ones wrap earlier ones."""
    return lambda original, *given: reduce(
        lambda inner, outer: partial(outer, inner), chosen, original
    )(*given)
