"""Generates the symbolic start state of a proof step: any state that satisfies the invariants.

The code calls this "drawing" a state. The state's structure is chosen among finitely many cases,
and its integers are unknowns. If an invariant says that two integers are equal, one unknown serves
for both. For example, a segment starts at the sealed end of the one before. So no state that
satisfies the invariants is left out.

The control plane's list of segments is generated first, and every other state variable is made to
fit it. Only the variables that the step needs are generated.

The variables are "control" (the control plane), "f1" (a frontend), "f1.1" (its batch), "f1/s0" (its
fence of segment 0), "s0" (that segment's copies) and "f1.read" (a `Reading`: the refreshes left,
and the view under way). `draw.integer(name, n)` is an unknown of at least n. A *latch* is the end
and size at which a log was fenced.
"""

from collections.abc import Callable, Hashable, Mapping
from collections.abc import Sequence as ManyOf
from dataclasses import dataclass, replace
from typing import cast

from malachi_model.checker.prove.engine.paths import Draw, active_draw
from malachi_model.checker.prove.engine.stand_ins import (
    AnyRun,
    RunTuple,
    lazy_map,
    lazy_ranges,
    lazy_roll,
    lazy_tuple,
    run_of,
)
from malachi_model.checker.rules.first_topic import (
    BROKERS,
    RANGE,
    TOPIC,
    first_view,
    segment_of,
)
from malachi_model.checker.search.model import Step
from malachi_model.extensions.archive.mechanisms.producing import BatchSteps
from malachi_model.extensions.archive.mechanisms.stepping import owner_of, with_owner
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    Closed,
    Copies,
    Fence,
    Reading,
    Sent,
    stored_in,
    topic_listing,
)
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.frontend import open as open_frontend
from malachi_model.reference.placing import place as place_on
from malachi_model.reference.producing import RECORD_OVERHEAD
from malachi_model.reference.store import NO_QUORUM, Latch, Log
from malachi_model.reference.vnodes import DEFAULT_VNODE, View, metadata_of
from malachi_model.spec.laws import ranges, rolling, supporting
from malachi_model.spec.premises import Judgement
from malachi_model.spec.replies import Appended, ReplicateReply, Sealed
from malachi_model.spec.truth import Acknowledged, Listing
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Dispatch,
    Fencing,
    Head,
    Millis,
    Offset,
    Record,
    Roll,
    Segment,
    SegmentId,
    Sequence,
    State,
)

FIRST_VIEW = first_view()
"""The view before any segment is registered."""
Entries = tuple[Segment, ...]
"""The segments that a view lists, in the order of their ids, starting at 0."""
TAKEN_OUT: tuple[Judgement, ...] = (
    ranges.the_segments_of_a_range_tile_its_offsets,
    rolling.a_sealed_length_is_what_closing_answered,
    supporting.a_copy_begins_where_its_segment_is_listed,
    supporting.a_frontend_names_segments_where_they_begin,
    supporting.a_frontend_skips_no_sequence,
    supporting.a_latch_names_the_end_of_its_log,
    supporting.a_message_names_its_segment_where_it_begins,
    supporting.a_view_lists_what_the_control_plane_does,
    supporting.an_answered_batch_lies_in_every_copy_that_counts,
    supporting.an_answered_fence_tells_the_latch_of_its_primary,
    supporting.no_segment_ends_before_it_begins,
    supporting.nobody_counts_before_the_first_segment,
)
"""The invariants that the proof can be told not to assume, to see what depends on them.

Some step of the proof depends on each.
"""


def first_replicas(seq: int) -> tuple[Broker, ...]:
    """Return the replicas that a segment is opened with."""
    return cast("tuple[Broker, ...]", place_on(segment_of(seq), BROKERS, len(BROKERS)))


def sealed_replica_sets(seq: int) -> tuple[tuple[Broker, ...], ...]:
    """Return the two possible replica lists of a sealed segment: after a roll, after a failover."""
    # The model's failover puts the follower with the lowest name first.
    holder = min(first_replicas(seq)[1:])
    return first_replicas(seq), (holder, *(each for each in first_replicas(seq) if each != holder))


def any_run(draw: Draw, name: str, at_least: int = 1) -> AnyRun:
    """Return an `AnyRun`: one value for `at_least` or more records, of any byte size."""
    count = draw.integer(f"{name}.count", at_least)
    # A record takes its overhead and what stands in it.
    size = RECORD_OVERHEAD * count + draw.integer(f"{name}.content", 0)
    return run_of(count, size, RECORD_OVERHEAD)


@dataclass(frozen=True, slots=True)
class StateDrawer:
    """Generates the symbolic values of a proof step's start state.

    Frontends, copies and messages are made consistent with the state's control plane.
    """

    draw: Draw
    segments: int
    """The maximum number of listed segments."""
    without: frozenset[str] = frozenset()
    """The names of the invariants that the state need not satisfy: see `TAKEN_OUT`."""

    def assumes(self, invariant: Judgement) -> bool:
        """Return whether the generated state must satisfy this invariant."""
        return invariant.__name__ not in self.without

    def known_or_any_offset(self, name: str, known: Offset, invariant: Judgement) -> Offset:
        """Return the offset `known` if the proof assumes `invariant`, else any offset."""
        return known if self.assumes(invariant) else Offset(active_draw().integer(name))

    def any_control_plane(self) -> View:
        """Return an arbitrary control plane in which only the last segment may be unsealed."""
        # Each shape is (the number of segments, whether the last one is open).
        shapes = [(0, False)]
        shapes += [(n, is_open) for n in range(1, self.segments + 1) for is_open in (True, False)]
        count, is_open = self.draw.pick("listing", shapes)
        entries: list[Segment] = []
        start = Offset(0)
        for seq in range(count):
            entry = self._any_segment(seq, start, is_open=is_open and seq == count - 1)
            entries.append(entry)
            if entry.length is not None:
                edge = Offset(start + entry.length)
                invariant = ranges.the_segments_of_a_range_tile_its_offsets
                start = self.known_or_any_offset(f"s{seq + 1}.start", edge, invariant)
        return view_with_segments(entries)

    def _any_segment(self, seq: int, start: Offset, *, is_open: bool) -> Segment:
        """Return an open segment, or a sealed one of any size that may have failed over."""
        name, opened = f"s{seq}", Segment(RANGE, first_replicas(seq), start, opened_at=Millis(0))
        if is_open:
            return opened
        least = 0 if self.assumes(supporting.no_segment_ends_before_it_begins) else None
        return replace(
            opened,
            replica_set=lazy_tuple(f"{name} has failed over", sealed_replica_sets(seq)),
            state=State.SEALED,
            length=Count(self.draw.integer(f"{name}.length", least)),
            byte_size=ByteSize(self.draw.integer(f"{name}.bytes")),
            sealed_at=Millis(0),
        )

    def any_earlier_view(self, name: str, entries: Entries) -> View:
        """Return any view that the control plane may have had up to the time it lists `entries`."""
        view = FIRST_VIEW

        def draw_earlier_metadata(draw: Draw) -> Metadata:
            # An earlier view has a prefix of the segments, whose last one may still have been open.
            shapes = [(0, False)]
            for count, entry in enumerate(entries, start=1):
                was_open = (True, False) if entry.state is State.SEALED else (True,)
                shapes += [(count, is_open) for is_open in was_open]
            count, is_open = draw.pick(f"{name} lists", shapes)
            held = [self._as_viewed(name, seq, entry) for seq, entry in enumerate(entries[:count])]
            if is_open and held[-1].state is State.SEALED:
                last = held[-1]
                held[-1] = Segment(
                    RANGE, first_replicas(count - 1), last.start_offset, opened_at=last.opened_at
                )
            return metadata_of(view_with_segments(held), TOPIC)

        return replace(view, vnodes=lazy_map(f"{name}.view", DEFAULT_VNODE, draw_earlier_metadata))

    def _as_viewed(self, name: str, seq: int, entry: Segment) -> Segment:
        """Return a segment of the control plane as a frontend's view lists it.

        Its length is arbitrary unless the proof assumes that views agree with the control plane.
        """
        invariant = supporting.a_view_lists_what_the_control_plane_does
        if entry.length is None or self.assumes(invariant):
            return entry
        return replace(entry, length=Count(active_draw().integer(f"{name} lists s{seq}.length", 0)))

    def any_frontend(self, name: str, entries: Entries, *, floors: bool) -> Frontend:
        """Return a symbolic frontend that knows at most the segments in `entries`.

        With `floors`, its next segment number is concrete, with one execution path for each value.
        """
        view = self.any_earlier_view(name, entries)
        front = open_frontend(brokers=BROKERS, replication_factor=len(BROKERS), view=view)
        limit = ByteSize(self.draw.integer("segment_max_bytes", 1))
        memory = _FrontendFields(self, name, entries, floors=floors)
        return replace(
            front,
            options=replace(front.options, segment_max_bytes=limit),
            offsets=lazy_map(f"{name}.offsets", RANGE, memory.any_counter),
            sequences=lazy_map(f"{name}.sequences", RANGE, memory.any_sequence),
            heads=lazy_map(f"{name}.heads", RANGE, memory.any_head),
            rolling=lazy_map(f"{name}.rolling", RANGE, memory.any_pending_roll),
            fencing=lazy_map(f"{name}.fencing", RANGE, memory.any_awaited_fence),
            unrecovered=lazy_ranges(f"{name} waits"),
            guessed=lazy_ranges(f"{name} guesses"),
        )

    def any_copies(
        self, name: str, start: Offset, forms: ManyOf[tuple[bool, bool] | None]
    ) -> Copies | None:
        """Return a segment's symbolic copies in one of `forms`, or None for the form None.

        Each other form says whether the primary's log and the majority's log are fenced.
        """
        form = self.draw.pick(f"{name} is", forms)
        if form is None:
            return None
        primary, majority = form
        invariant = supporting.a_copy_begins_where_its_segment_is_listed
        begin = self.known_or_any_offset(f"{name} begins", start, invariant)
        of_primary = self._any_log(f"{name}.primary", begin, is_closed=primary)
        return Copies(of_primary, self._any_log(f"{name}.majority", begin, is_closed=majority))

    def _any_log(self, name: str, start: Offset, *, is_closed: bool) -> Log:
        run = self.any_records(name, 0)
        log = Log(start, RunTuple([run]))
        if not is_closed:
            return log
        size = ByteSize(self.draw.integer(f"{name}.closed.bytes"))
        invariant = supporting.a_latch_names_the_end_of_its_log
        end = self.known_or_any_offset(f"{name}.closed", Offset(start + run.count), invariant)
        return replace(log, latch=Latch(end, size))

    def any_records(self, name: str, at_least: int = 1) -> AnyRun:
        """Return an `AnyRun`: one value for `at_least` or more records, of any byte size."""
        return any_run(self.draw, name, at_least)

    def any_batch(self, name: str, segment_id: SegmentId, entries: Entries) -> Dispatch:
        """Return a symbolic batch for a listed segment, planned at any offset."""
        batch = self.any_records(name)
        first = Offset(self.draw.integer(f"{name}.first", 0))
        return Dispatch(
            range_id=RANGE,
            primary=first_replicas(segment_id.seq)[0],
            segment_id=segment_id,
            replica_set=first_replicas(segment_id.seq),
            base_offset=self._start_in_message(f"{name}.base", segment_id, entries),
            records=RunTuple([batch]),
            first=first,
            last=Offset(first + batch.count - 1),
            count=batch.count,
        )

    def any_sent_batch(self, name: str, segment_id: SegmentId, entries: Entries) -> Sent:
        """Return a symbolic batch in flight; it represents both a first attempt and a retry."""
        dispatch = self.any_batch(name, segment_id, entries)
        return Sent(dispatch, is_again=False)

    def any_answered_batch(self, name: str, segment_id: SegmentId, entries: Entries) -> Answered:
        """Return a symbolic batch with any reply from its store."""
        kind = self.draw.pick(f"{name} is", ("appended", "sealed", "short"))
        dispatch = self.any_batch(name, segment_id, entries)
        reply: ReplicateReply = NO_QUORUM
        if kind == "appended":
            last = dispatch.base_offset + dispatch.count - 1
            reply = Appended(Offset(last + self.draw.integer(f"{name}.beyond", 0)))
        elif kind == "sealed":
            end = dispatch.base_offset + self.draw.integer(f"{name}.refused.length", 0)
            reply = Sealed(Offset(end))
        return Answered(dispatch, reply, is_again=False)

    def any_acked_batch(self, name: str, segment_id: SegmentId, start: Offset) -> Acknowledged:
        """Return a symbolic acknowledged batch at any offset of its segment."""
        first = Offset(start + self.draw.integer(f"{name}.place", 0))
        batch = self.any_records(name)
        return Acknowledged(segment_id, first, Offset(first + batch.count - 1), RunTuple([batch]))

    def any_fence(
        self, name: str, segment_id: SegmentId, entries: Entries, closed: Closed | None
    ) -> Fence:
        """Return a symbolic fence of a listed segment, with the reply `closed` if it has one."""
        start = self._start_in_message(f"{name}.fence.start", segment_id, entries)
        return Fence(Roll(RANGE, segment_id, first_replicas(segment_id.seq)[0], start), closed)

    def fence_reply(self, name: str, latch: Latch) -> Closed:
        """Return the reply to a fence of a log with this latch.

        The reply's end is arbitrary unless the proof assumes that replies agree with latches.
        """
        invariant = supporting.an_answered_fence_tells_the_latch_of_its_primary
        return Closed(
            self.known_or_any_offset(f"{name}.answered", latch.end, invariant), latch.byte_size
        )

    def _start_in_message(self, name: str, segment_id: SegmentId, entries: Entries) -> Offset:
        """Return a segment's listed start, or a new unknown if a message may have it wrong."""
        invariant = supporting.a_message_names_its_segment_where_it_begins
        return self.known_or_any_offset(name, entries[segment_id.seq].start_offset, invariant)


@dataclass(frozen=True, slots=True)
class _FrontendFields:
    """Generates the symbolic value of each field of one frontend, when the field is first read."""

    cast: StateDrawer
    name: str
    entries: Entries
    floors: bool
    """Whether the frontend's next segment number is a concrete integer, and not symbolic.

    It must be concrete in a step that may use it in a segment id.
    """

    def any_counter(self, draw: Draw) -> Offset | None:
        """Return an arbitrary value of the frontend's offset counter, or None if it has none."""
        if not draw.pick(f"{self.name} has a counter", (False, True)):
            return None
        invariant = supporting.nobody_counts_before_the_first_segment
        if not self.entries and self.cast.assumes(invariant):
            return Offset(0)
        return Offset(draw.integer(f"{self.name}.counter", 0))

    def any_sequence(self, draw: Draw) -> Sequence | None:
        """Return an arbitrary number for the frontend's next segment, or None if it has none."""
        is_kept = self.cast.assumes(supporting.a_frontend_skips_no_sequence)
        if self.floors:
            most = len(self.entries) + (0 if is_kept else 1)
            floor = draw.pick(f"{self.name}.sequence", (None, *range(most + 1)))
            return None if floor is None else Sequence(floor)
        floor = draw.integer(f"{self.name}.sequence", 0)
        if is_kept:
            draw.assume(lambda: floor <= len(self.entries))
        return Sequence(floor)

    def _listed_or_any_start(self, what: str, seq: int) -> Offset:
        """Return a segment's listed start, or a new unknown if the frontend may have it wrong."""
        known = self.entries[seq].start_offset
        invariant = supporting.a_frontend_names_segments_where_they_begin
        return self.cast.known_or_any_offset(f"{self.name}.{what}.start", known, invariant)

    def _pick_segment(self, draw: Draw, verb: str) -> SegmentId | None:
        """Pick any listed segment's id, or None; `verb` names the choice."""
        seq = draw.pick(f"{self.name} {verb}", (None, *range(len(self.entries))))
        return None if seq is None else segment_of(seq)

    def any_head(self, draw: Draw) -> Head | None:
        """Return the segment that the frontend caches as active: any listed one, or None."""
        found = self._pick_segment(draw, "caches")
        if found is None:
            return None
        tally = ByteSize(draw.integer(f"{self.name}.head.bytes", 0))
        return Head(
            found, self._listed_or_any_start("head", found.seq), tally, first_replicas(found.seq)
        )

    def any_pending_roll(self, draw: Draw) -> Roll | None:
        """Pick an arbitrary pending roll of the frontend, for any listed segment, or None."""
        found = self._pick_segment(draw, "owes")
        if found is None:
            return None
        roll = Roll(
            RANGE, found, first_replicas(found.seq)[0], self._listed_or_any_start("owed", found.seq)
        )
        return lazy_roll(roll, f"{self.name}.owed.sent_at", self.any_sent_at)

    def any_sent_at(self, draw: Draw) -> Millis | None:
        """Return an arbitrary time at which a pending roll's fence was sent; None if unsent."""
        if not draw.pick(f"{self.name} has sent its fence", (False, True)):
            return None
        return Millis(draw.integer(f"{self.name}.owed.sent_at"))

    def any_awaited_fence(self, draw: Draw) -> Fencing | None:
        """Return an arbitrary fence whose answer the frontend waits for, or None."""
        found = self._pick_segment(draw, "awaits")
        if found is None:
            return None
        return Fencing(found, Millis(draw.integer(f"{self.name}.awaited.sent_at")))


def view_with_segments(entries: ManyOf[Segment]) -> View:
    """Return a view that lists these segments of the range."""
    view = FIRST_VIEW
    metadata = metadata_of(view, TOPIC)
    found = {segment_of(seq): entry for seq, entry in enumerate(entries)}
    listed = replace(metadata, segments=metadata.segments.update(found))
    return replace(view, vnodes=view.vnodes.set(DEFAULT_VNODE, listed))


def listed_segments(view: View) -> Entries:
    """Return the segments that a view lists, in order."""
    return tuple(segment for _, segment in topic_listing(view))


DrawnParts = dict[str, Hashable]

OPEN = (False, False)
FORMS = (None, OPEN, (True, False), (False, True), (True, True))
"""The cases to explore for a segment's replicas.

None means that nothing was written. A pair says whether the primary is fenced, and whether the
other replicas are.
"""
CLOSED_AT_THE_PRIMARY = ((True, False), (True, True))


def segment_number_of(step: Step) -> int | None:
    """Return the sequence number of the segment that a step concerns, or None."""
    for variable in (*step.reads, *step.writes):
        if variable.startswith("s") and variable[1:].isdigit():
            return int(variable[1:])
        if "/s" in variable:
            return int(variable.partition("/s")[2])
    return None


class StepDisabledError(Exception):
    """Raised if the step is not enabled in the symbolic start state that was generated."""


class StepState:
    """Builds the symbolic start state of one proof step, one state variable at a time."""

    def __init__(self, drawer: StateDrawer, step: Step) -> None:
        self.draw = drawer.draw
        self.step = step
        self.cast = drawer
        self.view = self.cast.any_control_plane()
        self.entries: Entries = listed_segments(self.view)
        self.listing: Listing = topic_listing(self.view)
        self.variables: DrawnParts = {"control": self.view}
        if "faults" in step.reads:
            self.variables["faults"] = 1

    @property
    def name(self) -> str:
        """The name of the frontend that takes the step."""
        return "f1"

    def add_frontend(self, *, floors: bool = False) -> None:
        """Add a symbolic frontend; with `floors`, its next segment number is concrete."""
        self.variables[self.name] = self.cast.any_frontend(self.name, self.entries, floors=floors)

    def segment_seq(self) -> int:
        """Return the sequence number of the segment that the step concerns.

        Raises StepDisabledError if the control plane does not list that segment.
        """
        place = segment_number_of(self.step)
        if place is None or place >= len(self.entries):
            raise StepDisabledError
        return place

    def pick_segment(self) -> SegmentId:
        """Pick any listed segment. Raises StepDisabledError if there is none."""
        if not self.entries:
            raise StepDisabledError
        return segment_of(self.draw.pick("the batch is for", range(len(self.entries))))

    def add_fence(self, place: int, closed: Closed | None = None) -> None:
        """Add a fence of a segment to the state, with the reply `closed` if it has one."""
        fence = self.cast.any_fence("f1", segment_of(place), self.entries, closed)
        self.variables[f"f1/s{place}"] = fence

    def add_copies(self, place: int, forms: object = FORMS) -> Copies | None:
        """Add arbitrary copies of segment `place` to the state. Return them, or None if absent."""
        known = cast("tuple[tuple[bool, bool] | None, ...]", forms)
        entry, name = self.entries[place], f"s{place}"
        invariant = rolling.a_sealed_length_is_what_closing_answered
        is_kept = self.cast.assumes(invariant)
        if is_kept and entry.state is State.SEALED:
            known = tuple(form for form in known if form not in {None, OPEN})
        copies = self.cast.any_copies(name, entry.start_offset, known)
        stored = None if copies is None else stored_in(copies)
        if is_kept:
            self.draw.assume(lambda: invariant(self.listing, segment_of(place), stored))
        self.variables[name] = copies
        return copies

    def add_other_message(self, place: int, copies: Copies | None) -> None:
        """Add another frontend's batch, refusal or fence for segment `place`, or nothing.

        The proof then checks that the step leaves that message valid.
        """
        kinds = ["none"]
        if copies is not None:
            kinds.append("batch")
        if copies is not None and copies.primary.fenced:
            kinds += ["fence", "refusal"]
        kind = self.draw.pick("beside", kinds)
        if kind == "batch" and copies is not None:
            start = self.entries[place].start_offset
            batch = self.cast.any_acked_batch("f2.1", segment_of(place), start)
            stored = stored_in(copies)
            invariant = supporting.an_answered_batch_lies_in_every_copy_that_counts
            if self.cast.assumes(invariant):
                self.draw.assume(lambda: invariant(batch, stored))
            self.variables["f2.1"] = batch
        if kind == "refusal" and copies is not None and copies.primary.latch is not None:
            dispatch = self.cast.any_batch("f2.1", segment_of(place), self.entries)
            refusal = Sealed(copies.primary.latch.end)
            self.variables["f2.1"] = Answered(dispatch, refusal, is_again=False)
        if kind == "fence" and copies is not None and copies.primary.latch is not None:
            closed = self.cast.fence_reply("f2", copies.primary.latch)
            self.variables[f"f2/s{place}"] = self.cast.any_fence(
                "f2", segment_of(place), self.entries, closed
            )


def _draw_before_plan(state: StepState) -> None:
    """Add to `state` an arbitrary frontend that has not yet planned its batch.

    This also covers the retry of a batch that waited for a seal. The same function plans a retry,
    and it starts from a subset of these states.
    """
    state.add_frontend(floors=True)
    state.variables["f1.1"] = None


def _draw_before_batch_reply(state: StepState) -> None:
    """Add to `state` an arbitrary frontend, and a batch whose answer is on its way."""
    state.variables["f1.1"] = state.cast.any_answered_batch(
        "f1.1", state.pick_segment(), state.entries
    )
    state.add_frontend()


def _draw_before_batch_loss(state: StepState) -> None:
    """Add to `state` an arbitrary frontend, and a batch that it has sent."""
    state.variables["f1.1"] = state.cast.any_sent_batch("f1.1", state.pick_segment(), state.entries)
    state.add_frontend()


def _draw_before_append(state: StepState) -> None:
    """Add to `state` an arbitrary sent batch, its segment's copies and another message."""
    place = state.segment_seq()
    state.variables["f1.1"] = state.cast.any_sent_batch("f1.1", segment_of(place), state.entries)
    state.add_other_message(place, state.add_copies(place))


def _draw_before_fence_arrives(state: StepState) -> None:
    """Add to `state` an arbitrary fence, its segment's copies and another message."""
    state.add_fence(state.segment_seq())
    state.add_other_message(state.segment_seq(), state.add_copies(state.segment_seq()))


def _draw_before_fence_sent(state: StepState) -> None:
    """Add to `state` an arbitrary frontend that has no fence under way for the step's segment."""
    state.add_frontend()
    state.variables[f"f1/s{state.segment_seq()}"] = None


def _draw_before_fence_fault(state: StepState) -> None:
    state.add_frontend()
    state.add_fence(state.segment_seq())


def _draw_before_seal(state: StepState) -> None:
    """Draw the state before a seal: a fenced primary, its answer under way, and a frontend."""
    copies = state.add_copies(state.segment_seq(), CLOSED_AT_THE_PRIMARY)
    assert copies is not None, "who has answered a fence is there"
    assert copies.primary.latch is not None, "and is closed"
    state.add_fence(state.segment_seq(), state.cast.fence_reply("f1", copies.primary.latch))
    state.add_frontend()


def _draw_before_sweep(state: StepState) -> None:
    state.add_frontend()


def _draw_before_failover(state: StepState) -> None:
    """Add to `state` arbitrary copies of the step's segment, and perhaps a message about it."""
    state.add_other_message(state.segment_seq(), state.add_copies(state.segment_seq()))


def _draw_before_view_read(state: StepState) -> None:
    """Set up `state` for a read of the control plane: f1 has one refresh left."""
    state.variables["f1.read"] = Reading(1)


def _draw_before_view_install(state: StepState) -> None:
    """Add to `state` an arbitrary frontend, and an earlier view that it has read."""
    state.add_frontend()
    state.variables["f1.read"] = Reading(0, state.cast.any_earlier_view("f1.read", state.entries))


def _draw_before_recovery(state: StepState) -> None:
    """Draw the state before a recovery: a frontend, and the copies of the last segment it knows.

    Raises StepDisabledError if the frontend knows no segment.
    """
    state.add_frontend()
    state.variables["f1.read"] = Reading(0, is_recovering=True)
    front = cast("Frontend", state.variables["f1"])
    last = len(listed_segments(front.view)) - 1 if state.entries else -1
    if last < 0:
        raise StepDisabledError
    for variable in state.step.reads:
        if variable.startswith("s") and variable[1:].isdigit():
            state.variables[variable] = None
    state.add_copies(last, (None, OPEN, (True, False)))


STATES_BEFORE: Mapping[str, Callable[[StepState], None]] = {
    "plan": _draw_before_plan,
    "open": _draw_before_plan,
    "open unheard": _draw_before_plan,
    "hear": _draw_before_batch_reply,
    "lose": _draw_before_batch_loss,
    "append": _draw_before_append,
    "append short": _draw_before_append,
    "fence": _draw_before_fence_sent,
    "close": _draw_before_fence_arrives,
    "record": _draw_before_seal,
    "record unheard": _draw_before_seal,
    "settle": _draw_before_seal,
    "fail fence": _draw_before_fence_fault,
    "wait": _draw_before_fence_sent,
    "delay": _draw_before_fence_fault,
    "sweep": _draw_before_sweep,
    "fail over": _draw_before_failover,
    "read": _draw_before_view_read,
    "install": _draw_before_view_install,
    "recover": _draw_before_recovery,
    "recover mute": _draw_before_recovery,
}
"""For each rule of the model, the function that builds the symbolic state before its step."""


def step_with_records(step: Step, records: tuple[object, ...]) -> Step:
    """Return a copy of a step that plans a batch, with `records` as the batch's content."""
    batch = owner_of(step.rule)
    assert isinstance(batch, BatchSteps), "a step that plans is a method of what plans"
    other = replace(batch, records=cast("tuple[Record, ...]", records))
    return replace(step, rule=with_owner(step.rule, other))
