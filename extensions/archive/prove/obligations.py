"""Lists all proof obligations: one for each step of the model, and the ones below.

`initial_obligation`: the initial state satisfies the invariants.

`growth_obligation`: a frontend, a message, a view or a copy stays consistent with the control
plane's list of segments when that list only grows.

`overlap_obligation`: two acknowledged batches share no offset, and none lies above its segment's
sealed end. That follows from the other invariants, in every state.

`f1 refreshes with a journal`: a refresh keeps the commands sent since its read began, whatever the
numbers in them are.

`timeout_obligation`: fences are sent and awaited according to their timeouts, at any time and for
any timeout.

`three copies ...`: the reference's own quorum and failover keep the invariants: see `replicas`.

An obligation is a function that generates ("draws") an arbitrary state, and yields
`ProofStep(label, state before, state after, claims)`. In a state, "control" is the control plane,
"f1" a frontend, "f1.1" its batch, and "s0" the copies of segment 0. `draw.integer(name, 0)` is any
integer from 0 on. With `floors=False`, a frontend's next segment number stays symbolic.
"""

from collections.abc import Hashable, Iterable, Mapping
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING, cast

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.prove.engine.paths import Draw
from malachi_model.checker.rules.first_topic import RANGE, segment_of
from malachi_model.checker.rules.rules import REFERENCE, Rules
from malachi_model.extensions.archive.mechanisms.variables import (
    Reading,
    stored_in,
    topic_listing,
)
from malachi_model.extensions.archive.prove import replicas, start_states
from malachi_model.extensions.archive.prove.proving import (
    FRONT_INVARIANTS,
    LISTING_INVARIANTS,
    Claim,
    Drawers,
    Obligation,
    ProofStep,
    call_claims,
    claim,
    frontend_claims,
    invariants_in,
    model_for,
    obligation_of,
    shape_claim,
    steps_to_prove,
    view_subset_claim,
)
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, RegisterSegment, SealSegment
from malachi_model.spec.laws import producing, refreshing, rolling, supporting
from malachi_model.spec.premises import Judgement, clause_cited
from malachi_model.spec.truth import Acknowledged, Listing, Stored
from malachi_model.spec.vocabulary import ByteSize, Count, Millis, Offset, Segment, State

if TYPE_CHECKING:
    from malachi_model.reference.frontend import Frontend

CUT: Mapping[str, str] = {
    "a segment beyond the bound": "the range lists at most so many segments",
    "a journal is replayed": "F1, F3 and F5 show what it breaks; only that it stands is proved",
    "a segment expires": "the range lists its segments from the first on",
    "a range is split or merged": "one range, which stays active",
    "other settings": "three replicas, the default placement, and segments opened and sealed at 0",
    "other records": "a batch has no keys, headers or timestamps",
    "a consumer reads": "the proof of contracts has the invariants of pages",
    "a frontend restarts": "no frontend forgets what it knew",
    "a command is applied to the caller's view": "the mode raft: F6 to F8 show what it breaks",
}
"""The steps that the proof does not cover, each with the reason."""


def obligations(
    rules: Rules, segments: int, without: frozenset[str] = frozenset()
) -> dict[str, Obligation]:
    """Return all proof obligations by name, the most expensive first.

    The states before a step are not assumed to satisfy the invariants in `without`.
    """
    model = model_for(rules, segments)

    def new_drawer(draw: Draw) -> start_states.StateDrawer:
        return start_states.StateDrawer(draw, segments, without)

    found = {step.name: obligation_of(model, step, new_drawer) for step in steps_to_prove(model)}
    found |= {
        "initially": initial_obligation(rules, segments),
        "growth": growth_obligation(new_drawer),
        "overlap": overlap_obligation(new_drawer),
        "pacing": timeout_obligation(rules, new_drawer),
        "three copies take a batch": replicas.quorum_obligation(rules),
        "three copies fail over": replicas.failover_obligation(rules),
        "f1 refreshes with a journal": replay_obligation(rules, new_drawer),
    }
    weights = {step.name: _WEIGHTS.get(step.rule_name, 1) for step in steps_to_prove(model)}
    return dict(sorted(found.items(), key=lambda pair: -weights.get(pair[0], 1)))


_WEIGHTS: Mapping[str, int] = {"plan": 9, "open": 8, "open unheard": 7, "record": 6, "hear": 5}
"""The relative time that it takes to prove the steps of each rule.

The slowest start first, so that the parallel processes finish at about the same time.
"""


def initial_obligation(rules: Rules, segments: int) -> Obligation:
    """Return the obligation that the initial state satisfies the invariants."""
    model = model_for(rules, segments)

    def claim_initial_state(_draw: Draw) -> Iterable[ProofStep]:
        variables = model.initial
        listed = topic_listing(cast("View", variables["control"]))
        claims = [claim(invariant, listed) for invariant in LISTING_INVARIANTS]
        claims += frontend_claims(cast("Frontend", variables["f1"]), listed)
        claims.append(shape_claim((None, variables["control"])))
        yield ProofStep("nothing has happened", variables, variables, tuple(claims))

    return claim_initial_state


def growth_obligation(drawer_of: Drawers) -> Obligation:
    """Return the obligation that opening or sealing a segment breaks no invariant elsewhere.

    The control plane's list of segments changes, while frontends, messages, views and copies stay
    unchanged. Their invariants must still hold.
    """

    def grow_any_listing(draw: Draw) -> Iterable[ProofStep]:
        drawer = drawer_of(draw)
        before = drawer.any_control_plane()
        entries = start_states.listed_segments(before)
        grown = _any_grown_view(draw, entries, drawer.segments)
        if grown is None:
            return
        after = topic_listing(grown)
        what = draw.pick("what it does not touch", ("frontend", "message", "read", "copies"))
        variables: dict[str, Hashable] = {"control": before}
        if what == "frontend":
            front = drawer.any_frontend("f2", entries, floors=False)
            variables["f2"] = front
            claims = list(frontend_claims(front, after))
        elif not entries:
            return
        elif what == "message":
            seq = draw.pick("the message is for", range(len(entries)))
            start = entries[seq].start_offset
            invariant = supporting.a_message_names_its_segment_where_it_begins
            claims = [claim(invariant, segment_of(seq), start, after)]
        elif what == "read":
            read = drawer.any_earlier_view("f2.read", entries)
            claims = [view_subset_claim(read, after)]
        else:
            name, copies, claims = _copies_claims(draw, drawer, entries, after)
            variables[name] = copies
        yield ProofStep(
            "the listing grows", variables, variables | {"control": grown}, tuple(claims)
        )

    return grow_any_listing


def _copies_claims(
    draw: Draw, drawer: start_states.StateDrawer, entries: start_states.Entries, after: Listing
) -> tuple[str, Hashable, list[Claim]]:
    """Claim that the copies of an arbitrary segment begin at the offset that `after` lists.

    Returns the segment's name, its new symbolic copies, and the claims.
    """
    seq = draw.pick("the copies are of", range(len(entries)))
    copies = drawer.any_copies(f"s{seq}", entries[seq].start_offset, start_states.FORMS)
    stored = None if copies is None else stored_in(copies)
    invariant = supporting.a_copy_begins_where_its_segment_is_listed
    return f"s{seq}", copies, [claim(invariant, segment_of(seq), stored, after)]


def _any_grown_view(draw: Draw, entries: start_states.Entries, segments: int) -> View | None:
    """Return the control plane with its active segment sealed, or else with a new one opened.

    Returns None if a new segment would exceed the limit `segments`.
    """
    if entries and entries[-1].state is State.ACTIVE:
        closed = replace(
            entries[-1],
            replica_set=draw.pick(
                "closed.replicas", start_states.sealed_replica_sets(len(entries) - 1)
            ),
            state=State.SEALED,
            length=Count(draw.integer("closed.length", 0)),
            byte_size=ByteSize(draw.integer("closed.bytes")),
            sealed_at=Millis(draw.integer("closed.at")),
        )
        return start_states.view_with_segments((*entries[:-1], closed))
    if len(entries) == segments:
        return None
    last = entries[-1] if entries else None
    edge = Offset(0) if last is None else Offset(last.start_offset + (last.length or 0))
    opened = Segment(RANGE, start_states.first_replicas(len(entries)), edge, opened_at=Millis(0))
    return start_states.view_with_segments((*entries, opened))


def replay_obligation(rules: Rules, drawer_of: Drawers) -> Obligation:
    """Return the obligation that refreshing a view keeps the frontend's recent commands.

    These are the commands sent since the read of the control plane began. No other invariant is
    checked: a frontend that replays its journal of commands may list segments that the control
    plane does not.
    """

    def install_with_any_journal(draw: Draw) -> Iterable[ProofStep]:
        """Yield the proof step that installs a view with one or two commands journaled."""
        drawer = drawer_of(draw)
        view = drawer.any_control_plane()
        entries = start_states.listed_segments(view)
        count = draw.pick("the journal holds", (1, 2))
        commands = tuple(_any_command(draw, f"command {n}", entries) for n in range(count))
        read = drawer.any_earlier_view("f1.read", entries)
        front = replace(drawer.any_frontend("f1", entries, floors=False), journal=commands)
        before: dict[str, Hashable] = {"control": view, "f1": front, "f1.read": Reading(0, read)}
        calls = Recorder(rules)
        after = calls.install(front, read)
        invariant = refreshing.a_refresh_replays_what_was_commanded_since_the_read
        claims = tuple(call_claims(calls, invariant))
        yield ProofStep("f1 installs what it read", before, before | {"f1": after}, claims)

    return install_with_any_journal


def _any_command(draw: Draw, name: str, entries: start_states.Entries) -> Command:
    """Return an arbitrary command that seals a listed segment or registers the first one."""
    seq = draw.pick(f"{name} closes", (None, *range(len(entries))))
    if seq is None:
        return RegisterSegment(RANGE, segment_of(0), start_states.first_replicas(0), Offset(0))
    length = Count(draw.integer(f"{name}.length", 0))
    size = ByteSize(draw.integer(f"{name}.bytes", 0))
    return SealSegment(segment_of(seq), length, size, Millis(draw.integer(f"{name}.at")))


def overlap_obligation(drawer_of: Drawers) -> Obligation:
    """Return the obligation that acknowledged batches do not overlap or exceed a sealed end."""

    def claim_no_overlap(draw: Draw) -> Iterable[ProofStep]:
        drawer = drawer_of(draw)
        view = drawer.any_control_plane()
        entries, listed = start_states.listed_segments(view), topic_listing(view)
        if not entries:
            return
        places = range(len(entries))
        one_at = draw.pick("one batch is in", places)
        other_at = draw.pick("the other is in", [None, *(each for each in places if each > one_at)])
        variables: dict[str, Hashable] = {"control": view}
        batches = [_add_acknowledged_batch(drawer, "f1.1", entries, one_at, variables)]
        if other_at is not None:
            batches.append(_add_acknowledged_batch(drawer, "f2.1", entries, other_at, variables))
        invariant = producing.acknowledged_records_lie_below_the_edge
        claims = [claim(invariant, listed, batch) for batch in batches]
        if other_at is not None:
            claims.append(claim(supporting.no_offset_is_acknowledged_twice, *batches))
        yield ProofStep("nothing happens", variables, variables, tuple(claims))

    return claim_no_overlap


def _add_acknowledged_batch(
    drawer: start_states.StateDrawer,
    name: str,
    entries: start_states.Entries,
    place: int,
    variables: dict[str, Hashable],
) -> Acknowledged:
    """Add an arbitrary acknowledged batch and its segment's copies to `variables`;
    return the batch.
    """
    draw, start = drawer.draw, entries[place].start_offset
    listed = topic_listing(start_states.view_with_segments(entries))
    copies = drawer.any_copies(f"{name} in s{place}", start, start_states.FORMS)
    stored: Stored | None = None if copies is None else stored_in(copies)
    batch = drawer.any_acked_batch(name, segment_of(place), start)
    variables |= {f"s{place}": copies, name: batch}
    length = rolling.a_sealed_length_is_what_closing_answered
    lies = supporting.an_answered_batch_lies_in_every_copy_that_counts
    if drawer.assumes(length):
        draw.assume(lambda: length(listed, segment_of(place), stored))
    if drawer.assumes(lies):
        draw.assume(lambda: lies(batch, stored))
    return batch


def timeout_obligation(rules: Rules, drawer_of: Drawers) -> Obligation:
    """Return the obligation that fences are resent and awaited on time, for any timeout."""

    def claim_fence_timeouts(draw: Draw) -> Iterable[ProofStep]:
        drawer = replace(drawer_of(draw), segments=1)
        entries = start_states.listed_segments(drawer.any_control_plane())
        front = drawer.any_frontend("f1", entries, floors=False)
        now, window = Millis(draw.integer("now")), Millis(draw.integer("window"))
        calls = Recorder(rules)
        after, sent = calls.fences_to_send(front, now, window)
        if (awaited := front.fencing.get(RANGE)) is not None:
            calls.is_awaiting_fence(front, RANGE, awaited.segment_id, now, window)
        claims = call_claims(
            calls,
            rolling.an_owed_roll_is_due_again_past_its_window,
            rolling.a_fence_is_sent_at_once_and_again_only_past_the_window,
            rolling.a_sent_fence_is_marked,
            rolling.a_fence_is_awaited_only_inside_its_window,
        )
        shape = shape_claim((front, after), *((None, roll) for roll in sent))
        yield ProofStep("time passes", {"f1": front}, {"f1": after}, (*claims, shape))

    return claim_fence_timeouts


INVARIANTS: tuple[Judgement, ...] = (
    *LISTING_INVARIANTS,
    *FRONT_INVARIANTS,
    *invariants_in(supporting),
    producing.acknowledged_records_lie_below_the_edge,
    rolling.a_fence_is_awaited_only_inside_its_window,
    rolling.a_sealed_length_is_what_closing_answered,
    rolling.an_owed_roll_is_due_again_past_its_window,
)
"""The invariants that the prover checks in addition to the model's own step invariants."""


def invariant_rule_id(name: str) -> str:
    """Return the rule id of an invariant that the prover checks."""
    invariants = {invariant.__name__: invariant for invariant in INVARIANTS}
    if name in invariants:
        return clause_cited(invariants[name])
    steps = model_for(REFERENCE, 1).step_laws
    return next(invariant.clause for invariant in steps if invariant.name == name)


@cache
def invariant_names() -> tuple[str, ...]:
    """Return the sorted names of all invariants that the prover checks."""
    model = model_for(REFERENCE, 1)
    rules = {step.rule_name for step in steps_to_prove(model)}
    names = {invariant.name for invariant in model.step_laws if invariant.rule_names & rules}
    return tuple(sorted(names | {invariant.__name__ for invariant in INVARIANTS}))
