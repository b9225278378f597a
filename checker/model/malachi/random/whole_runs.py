"""Invariants about a whole run, for the guarantees that no single state or call can refute.

For example, S3 says that a fenced log never grows. Each copy keeps to that, but a broker may delete
its copy and then begin a new one. Only an invariant that remembers the fence sees this.

Each invariant yields one result for each case in a step to which it applies. The table of
guarantees checks them all, and a single run checks the one that its setting `demands` names.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from malachi_model.checker.calls.events import Event
from malachi_model.checker.invariants.projection import listing_in, range_entry
from malachi_model.checker.invariants.queries import as_cursor
from malachi_model.checker.invariants.subjects import commands_in, effects_of
from malachi_model.checker.model.malachi.cluster.steps.events import Happened
from malachi_model.checker.model.malachi.cluster.variables import segment_entry
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.reference.store import Latch
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec.answers import Consumed, Response
from malachi_model.spec.commands import CommitOffset, SealSegment, SetSegmentReplicas
from malachi_model.spec.laws.harm import (
    no_consumer_is_caught_up_while_records_are_stored,
    no_request_fails_without_a_cause,
)
from malachi_model.spec.replies import AlreadySealed, MetadataUnavailable, Ok, Planned, Sealed
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Broker, Page, RangeId, Roll, SegmentId, State

Results = Iterator[bool]


@dataclass
class Run:
    """The latest step of a run, and the history variables that the invariants keep."""

    player: Player
    events: Sequence[Happened] = ()
    listed: frozenset[SegmentId] = frozenset()
    sealed_ends: dict[RangeId, int] = field(default_factory=dict)
    fences: dict[tuple[SegmentId, Broker], Latch] = field(default_factory=dict)
    unrecovered: set[tuple[str, RangeId]] = field(default_factory=set)
    moves: dict[tuple[str, SegmentId], tuple[Broker, ...]] = field(default_factory=dict)
    rolls: list[tuple[str, Roll, bool]] = field(default_factory=list)
    """The rolls pending before the final check: the frontend, and whether the primary was up."""

    def advance(self, events: Sequence[Happened]) -> None:
        """Take the events of the step that the player has just run."""
        player, self.events = self.player, events
        frontends = {name: player.frontend(name) for name in player.setup.frontends}
        for name, front in frontends.items():
            self.unrecovered.update((name, range_id) for range_id in front.unrecovered)
        if not player.is_audited:
            self.rolls = [
                (name, roll, player.is_up(roll.primary))
                for name, front in frontends.items()
                for roll in front.rolling.values()
            ]

    def calls(self, *names: str) -> Iterator[Event]:
        """Yield the step's calls of these functions of a frontend."""
        return (it for it, _, _ in self.events if isinstance(it, Event) and it.call in names)


# Safety


def a_segment_begins_at_the_last_sealed_end(run: Run) -> Results:
    """[RNG-16] A range keeps its end even if the last sealed segment has expired. (S1)"""
    for _, after, _ in run.events:
        metadata = merged(after.plane)
        for deleted in run.sealed_ends.keys() - metadata.ranges.keys():
            del run.sealed_ends[deleted]
        for segment_id, segment in sorted(metadata.segments.items()):
            end = run.sealed_ends.get(segment_id.range_id)
            if end is not None and segment_id not in run.listed:
                yield segment.start_offset == end
            if (edge := edge_of(segment)) is not None:
                run.sealed_ends[segment_id.range_id] = max(edge, end or 0)
        run.listed = frozenset(metadata.segments)


def a_broker_never_forgets_a_fence(run: Run) -> Results:
    """[ROL-2] No copy grows past a primary's fence, whose answer outlasts a deletion too. (S3)"""
    for event, _, _ in run.events:
        if event.call == "store_fence":
            copy = event.args["segment"], event.args["broker"]
            if copy in run.fences:
                yield event.reply == run.fences[copy]
            elif "is_failover" not in event.args:
                run.fences[copy] = event.reply
    for (segment_id, _), latch in run.fences.items():
        copies = run.player.copies(segment_id).values()
        yield all(log.end <= latch.end for log in copies if log.records)


def a_view_takes_the_recorded_length(run: Run) -> Results:
    """[ROL-8] After a seal that came second, the sender's view shows no other length. (S6)"""
    for call in run.calls("record_fence", "record_seal", "apply_heal", "apply_heal_reply"):
        for command, reply in commands_in(call):
            if isinstance(command, SealSegment) and isinstance(reply, AlreadySealed):
                seen = segment_entry(call.after.view, command.segment_id)
                yield seen is None or seen.length in {None, reply.existing}


def no_page_stops_at_a_gap(run: Run) -> Results:
    """[RDG-32] A page that begins in a gap asks for the next records that are listed. (S19)"""
    for call in run.calls("read_consume"):
        range_id, cursor, front = call.args["range"], as_cursor(call.args["cursor"]), call.before
        block = range_entry(front.view, range_id)
        source, offset = cursor.source, cursor.offset
        if block is None or source != len(block.parents) or not isinstance(call.reply, Page):
            continue
        listing = dict(listing_in(front.view, range_id))
        ahead = [
            segment
            for segment in listing.values()
            if segment.length is None or (segment.length and (edge_of(segment) or 0) > offset)
        ]
        # The records of an active segment may lie above the high-water mark.
        end = front.offsets.get(range_id, 0)
        if ahead and ahead[0].length and offset < ahead[0].start_offset < end:
            asked = (listing.get(read.asked[1]) for read in effects_of(call, "read"))
            yield any(segment in ahead for segment in asked)


def a_produce_follows_its_frontends_move(run: Run) -> Results:
    """[HEA-2] The next batch goes to the new replicas, even if the view lacked them. (S23)"""
    for call in run.calls("apply_heal", "apply_heal_reply"):
        for command, reply in commands_in(call):
            if isinstance(command, SetSegmentReplicas) and isinstance(reply, Ok):
                run.moves[call.frontend, command.segment_id] = command.replica_set
    for call in run.calls("produce_plan"):
        if not isinstance(call.reply, Planned):
            continue
        for batch in call.reply.dispatches:
            moved_to = run.moves.pop((call.frontend, batch.segment_id), None)
            listed = segment_entry(run.player.control, batch.segment_id)
            if listed and listed.state is State.ACTIVE and listed.replica_set == moved_to:
                yield batch.replica_set == moved_to


def a_heal_leaves_out_no_command(run: Run) -> Results:
    """[HEA-1] A heal sends each command in order, though REP-15 adds a condition to it. (S24)"""
    for call in run.calls("apply_heal_reply"):
        given = [getattr(command, "segment_id", None) for command in call.args["commands"]]
        sent = [getattr(command, "segment_id", None) for command, _ in commands_in(call)]
        if given:
            yield sent == given


def a_removal_takes_only_what_was_due(run: Run) -> Results:
    """[HEA-19] However late a removal arrives, a request has covered its acknowledged records."""
    history = run.player.history
    for fact in run.player.facts:
        if isinstance(fact, facts.Expired) and fact.records:
            removed = {record.value for record in fact.records}
            yield removed & history.acknowledged <= history.covered


def a_pending_roll_fails_no_produce(run: Run) -> Results:
    """[ROL-12] No produce fails with `sealed` while its topic's roll awaits its seal. (S28)"""
    rolling = {
        roll.range_id.topic
        for _, roll, _ in run.rolls
        if _is_active(run.player.control, roll.segment_id) and not run.player.is_audited
    }
    for fact in run.player.facts:
        if isinstance(fact, facts.Refused) and fact.sent_to in rolling:
            yield fact.error != Sealed.name


def an_empty_page_leaves_nothing_to_read(run: Run) -> Results:
    """[RDG-18] A consumer that has caught up has every record, without any excuse. (S18)"""
    for answer in run.player.answers:
        if isinstance(answer, Consumed):
            yield no_consumer_is_caught_up_while_records_are_stored(
                replace(answer, due=answer.promised)
            )


def a_confirmed_commit_is_stored_whole(run: Run) -> Results:
    """[RNG-24] The control plane has a position for each range of a confirmed commit. (S31)"""
    for call in run.calls("commit_offset"):
        for command, reply in commands_in(call):
            if isinstance(command, CommitOffset) and isinstance(reply, Ok):
                stored = merged(run.player.control).committed[command.group, command.topic]
                yield all(range_id in stored for range_id in command.positions)


def a_healed_segment_has_the_requested_replicas(run: Run) -> Results:
    """[HEA-17] Healing restores the replication factor, as far as the live brokers allow."""
    requested = run.player.setup.options.replication_factor
    for fact in run.player.facts:
        if isinstance(fact, facts.Healed):
            segment = segment_entry(run.player.control, fact.segment_id)
            yield segment is None or len(segment.replica_set) >= min(requested, len(fact.live))


# Liveness


def one_refresh_ends_the_use_of_a_closed_segment(run: Run) -> Results:
    """[RFR-14] An active range keeps no cached segment that is sealed or has expired. (P3)"""
    for call in run.calls("refresh"):
        for range_id, head in call.before.heads.items():
            block = range_entry(call.after.view, range_id)
            is_open = any(_is_active(it, head.id) for it in (call.after.view, run.player.control))
            if block is not None and block.state is State.ACTIVE and not is_open:
                yield range_id not in call.after.heads


def _is_active(view: View, segment_id: SegmentId) -> bool:
    segment = segment_entry(view, segment_id)
    return segment is not None and segment.state is State.ACTIVE


def every_pending_roll_ends(run: Run) -> Results:
    """[ROL-38] A roll is over once the cluster has recovered in the final check. (P1)"""
    for name, roll, _ in run.rolls:
        yield from _has_ended(run, name, roll)


def a_roll_ends_although_its_fence_was_lost(run: Run) -> Results:
    """[ROL-38] The final check ends a roll whose fence went to a live primary in vain. (P7)"""
    for name, roll, is_up in run.rolls:
        if is_up and roll.fence_sent_at is not None:
            yield from _has_ended(run, name, roll)


def a_roll_ends_although_its_primary_is_down(run: Run) -> Results:
    """[RFR-15] A range's next segment ends a roll whose primary has not come back. (P10)"""
    for name, roll, is_up in run.rolls:
        if not (is_up or run.player.is_up(roll.primary) or _is_retired(run, roll)):
            yield from _has_ended(run, name, roll)


def _is_retired(run: Run, roll: Roll) -> bool:
    """Return whether a roll's range will never have another segment."""
    block = range_entry(run.player.control, roll.range_id)
    return block is None or block.state is not State.ACTIVE


def _has_ended(run: Run, name: str, roll: Roll) -> Results:
    """Yield whether a roll is over, if liveness is required from this step on."""
    player = run.player
    is_due = any(isinstance(fact, facts.LivenessRequired) for fact in player.facts)
    if not (player.is_audited and is_due):
        return
    # Without its primary, a roll may have to wait until a write opens the next segment (RFR-16).
    listing = listing_in(player.control, roll.range_id)
    has_next = any(segment.state is State.ACTIVE for _, segment in listing)
    if player.is_up(roll.primary) or has_next or _is_retired(run, roll):
        pending = player.frontend(name).rolling.get(roll.range_id)
        yield pending is None or pending.segment_id != roll.segment_id


def writes_succeed_again_after_a_fence(run: Run) -> Results:
    """[ROL-39] In a run with a fence, the produces of the final check succeed. (P2)"""
    player = run.player
    is_produce = any(isinstance(fact, facts.Requested) for fact in player.facts)
    if player.is_audited and is_produce and player.history.closed_by:
        responses = (answer for answer in player.answers if isinstance(answer, Response))
        yield from map(no_request_fails_without_a_cause, responses)


def an_unrecovered_range_becomes_readable(run: Run) -> Results:
    """[RFR-29] The final check can read each range that was once unrecovered. (P6)"""
    for call in run.calls("read_consume"):
        if run.player.is_audited and (call.frontend, call.args["range"]) in run.unrecovered:
            yield call.reply != MetadataUnavailable()


def every_read_of_a_history_ends(run: Run) -> Results:
    """[RDG-32] A client that pages through a history gets to its end, or an error. (S34, P8)"""
    if any(run.calls("stream_history")):
        for answer in run.player.answers:
            if isinstance(answer, Consumed):
                yield from (stream.ended != "never" for stream in answer.streams)


OF_WHOLE_RUNS: Mapping[str, Callable[[Run], Results]] = {
    invariant.__name__: invariant
    for invariant in (
        a_segment_begins_at_the_last_sealed_end,
        a_broker_never_forgets_a_fence,
        a_view_takes_the_recorded_length,
        no_page_stops_at_a_gap,
        a_produce_follows_its_frontends_move,
        a_heal_leaves_out_no_command,
        a_removal_takes_only_what_was_due,
        a_pending_roll_fails_no_produce,
        an_empty_page_leaves_nothing_to_read,
        a_confirmed_commit_is_stored_whole,
        a_healed_segment_has_the_requested_replicas,
        one_refresh_ends_the_use_of_a_closed_segment,
        every_pending_roll_ends,
        a_roll_ends_although_its_fence_was_lost,
        a_roll_ends_although_its_primary_is_down,
        writes_succeed_again_after_a_fence,
        an_unrecovered_range_becomes_readable,
        every_read_of_a_history_ends,
    )
}
