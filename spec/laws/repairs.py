"""The invariants of the repairs, which are our fixes for the known bugs of Malachi's protocol.

Each invariant checks the step in which one repair acts, so it fails before a client is harmed. It
is checked only while its repair is on, and no known bug excuses it. For example, the copies of a
segment end at 7, 5 and 2. Serving offset 6 violates an invariant here at once, although a consumer
is harmed only if a failover later seals the segment at 5.

- A `Listing` has the (id, segment) pairs that the control plane or a view lists, oldest first.
- A range's *head* is its active segment. The *edge* of a sealed segment is its end offset.
- A *view* is a frontend's cached metadata. A *refresh* reads it again from the *vnodes*, the shards
  of the control plane. A reply *brings* a topic if it carries that topic's current metadata.
- `mark` is a frontend's high-water mark: it knows that a majority has all records below it. Its
  *horizon*, up to which it serves reads, is the higher of the mark and the listed edges.
- A *fence* stops a copy from taking records. A *move* gives a segment other replicas.
- A *sweep* deletes the copies that the control plane no longer needs.
"""

from collections.abc import Collection, Hashable, Mapping
from typing import NamedTuple

from malachi_model.spec.commands import (
    WHILE_ACTIVE,
    CommittedPosition,
    Positions,
    RegisterSegment,
    ReplaceSegmentReplicas,
    SetSegmentReplicas,
)
from malachi_model.spec.premises import after, everywhere, where
from malachi_model.spec.truth import Listing, edge_of, entry_of
from malachi_model.spec.vocabulary import Broker, Cursor, Offset, Segment, SegmentId

Replicas = tuple[Broker, ...]
TopicCopy = Hashable
"""All that a view has about one topic: its settings, ranges, segments, positions and migration."""


class Placed(NamedTuple):
    """Where a segment is listed."""

    replicas: Replicas
    moves: int
    """How often the segment has been given other replicas."""
    is_active: bool


# Views


@after("a step of a repair")
@everywhere
def a_reply_leaves_the_logs_copy_of_its_topic(held: TopicCopy, logged: TopicCopy) -> bool:
    """[REP-1] After a reply, even a refusal, the view has the shared log's copy of the topic."""
    return held == logged


@after("a step of a repair")
@everywhere
def a_refresh_keeps_what_replies_brought_and_replays_nothing(
    before: TopicCopy, read: TopicCopy, installed: TopicCopy, is_brought: bool
) -> bool:
    """[REP-2] A refresh installs a topic as read, unless a reply brought it during the read."""
    return installed == (before if is_brought else read)


@after("a step of a repair")
@everywhere
def a_topic_that_a_reply_brought_is_journaled(
    brought: frozenset[str], journaled: frozenset[str]
) -> bool:
    """[REP-2] The journal names each topic that a reply brought, even an unchanged one."""
    return brought <= journaled


@after("a step of a repair")
@everywhere
def a_topic_outlives_a_silent_vnode(before: TopicCopy, installed: TopicCopy) -> bool:
    """[REP-3] A refresh keeps a topic whose vnode did not answer, even if the vnode is new."""
    return installed == before


# Produces


@after("a step of a repair")
@where("the last listed segment is sealed", lambda listing, _: _last_edge(listing) is not None)
def a_segment_is_registered_at_the_listed_edge(listing: Listing, sent: RegisterSegment) -> bool:
    """[REP-4] After a sealed segment, the next is registered at its edge, under a higher id.

    `listing` is from the frontend's view when the produce begins.
    """
    edge = _last_edge(listing)
    return edge is None or (sent.start_offset == edge and sent.segment_id > listing[-1][0])


@after("a step of a repair")
@everywhere
def a_sealed_refusal_is_remembered(refusing: SegmentId, closed: SegmentId | None) -> bool:
    """[REP-5] After a `sealed` refusal, a frontend notes that segment or a later one as closed."""
    return closed is not None and closed >= refusing


@after("a step of a repair")
@where("a batch goes to a closed segment", lambda target, closed, _: target <= closed)
def a_refused_producer_tries_the_next_segment_first(
    target: SegmentId, closed: SegmentId, has_registered: bool
) -> bool:
    """[REP-5] A batch goes back to a closed segment only on the reply to a registration."""
    return target > closed or has_registered


# Reads


@after("a step of a repair")
@everywhere
def no_record_is_served_at_or_above_the_horizon(
    served: Offset, listing: Listing, mark: Offset
) -> bool:
    """[REP-6] A served record is below a listed edge, or below what a majority is known to hold."""
    edges = (edge_of(each) or each.start_offset for _, each in listing)
    return served < max([mark, *edges])


@after("a step of a repair")
@everywhere
def a_recovery_takes_what_a_majority_holds(
    head: Segment, answers: Mapping[Broker, Offset], end: Offset | None
) -> bool:
    """[REP-6] A recovery learns the majority's end, or none if silent replicas could change it."""
    replicas = head.replica_set
    primary_end = answers[replicas[0]]
    # A silent replica may have anything from no record to all that the primary has.
    least = _held_by_a_majority([answers.get(broker, head.start_offset) for broker in replicas])
    most = _held_by_a_majority([answers.get(broker, primary_end) for broker in replicas])
    return end == (least if least == most else None)


@after("a step of a repair")
@where("the mark lies in the active segment", lambda mark, head, _: mark > head.start_offset)
def a_majority_holds_what_a_frontend_takes_for_durable(
    mark: Offset, head: Segment, ends: Mapping[Broker, Offset]
) -> bool:
    """[REP-6] A majority of the head's replicas holds all that a frontend marks as durable."""
    held = [ends.get(each, head.start_offset) for each in head.replica_set]
    return mark <= max(head.start_offset, _held_by_a_majority(held))


@after("a step of a repair")
@everywhere
def a_read_reaches_what_is_known_to_be_durable(
    stop: Offset, listing: Listing, mark: Offset
) -> bool:
    """[REP-7] A frontend never assumes that a range ends before a record it lists as durable."""
    # `stop` is where the read took the range to end.
    return not _lists_any(listing, stop, mark)


@after("a step of a repair")
@where(
    "the ancestor has a listed sealed end", lambda _, listing, __: _last_edge(listing) is not None
)
def an_ancestor_ends_at_its_listed_edge(stop: Offset, listing: Listing, skipped: Offset) -> bool:
    """[REP-8] A read omits no listed record of an ancestor, and reports no skip past its edge."""
    edge = _last_edge(listing)
    return edge is None or (not _lists_any(listing, stop, edge) and skipped <= edge)


@after("a step of a repair")
@where("the range is unrecovered", lambda is_unrecovered, _: is_unrecovered)
def every_kind_of_read_refuses_an_unrecovered_range(is_unrecovered: bool, is_refused: bool) -> bool:
    """[REP-8] An unrecovered range refuses reads by offset, histories and consumers' pages."""
    return is_refused or not is_unrecovered


@after("a step of a repair")
@where("a replica does not give the record", lambda _, gave, __: not all(gave.values()))
def a_sealed_record_is_read_from_any_replica_or_the_read_fails(
    replicas: Replicas, gave: Mapping[Broker, bool], is_refused: bool
) -> bool:
    """[REP-9] If no replica returns a sealed record, the read fails after asking them all."""
    return any(gave.values()) or (gave.keys() >= {*replicas} and is_refused)


# The control plane


@after("a step of a repair")
@everywhere
def a_range_keeps_its_edge(before: Listing, now: Listing, deleted: SegmentId | None) -> bool:
    """[REP-10] A range keeps its last segment id and its edge until a higher id is registered.

    A deleted segment may stay listed for this purpose, but only with length 0.
    """
    last_id, _ = before[-1]
    remnant = None if deleted is None else entry_of(now, deleted)
    if opened := dict(now).keys() - dict(before).keys():
        return min(opened) > last_id
    is_kept = (max(dict(now), default=None), _last_edge(now)) == (last_id, _last_edge(before))
    return is_kept and (remnant is None or remnant.length == 0)


@after("a step of a repair")
@everywhere
def no_range_id_is_given_twice(unused: int, still_unused: int, given: Collection[int]) -> bool:
    """[REP-11] A topic's first unused range id never decreases, and no new id is below it."""
    return min([still_unused, *given]) >= unused


@after("a step of a repair")
@where("a commit would lower a position", lambda before, asked, *_: _lowers(before, asked))
def a_commit_that_would_move_its_group_back_is_refused(
    before: Positions, asked: Positions, now: Positions, is_refused: bool
) -> bool:
    """[REP-12] A commit that would lower any position is refused, and changes no position."""
    return not _lowers(before, asked) or (is_refused and now == before)


@after("a step of a repair")
@where("the segment is active", lambda before, *_: before.is_active)
def an_active_segment_keeps_its_replicas(before: Placed, now: Placed, is_refused: bool) -> bool:
    """[REP-13] A command to replace an active segment's replicas is refused without effect."""
    return not before.is_active or (is_refused and now == before)


# Healing, stores and retention


@after("a step of a repair")
@everywhere
def a_cached_head_has_the_listed_replicas(
    before: Replicas, listed: Placed | None, now: Replicas
) -> bool:
    """[REP-14] After a move, a cached head has the replicas that the view lists for it.

    If the view does not list the segment as active, the head keeps its old replicas.
    """
    return now == (listed.replicas if listed is not None and listed.is_active else before)


@after("a step of a repair")
@everywhere
def a_move_names_what_its_sender_saw(
    sent: SetSegmentReplicas, seen: Placed, is_sealed_with_it: bool
) -> bool:
    """[REP-15] A move names the replica set and the number of moves that its sender saw.

    A move that is meant for an active segment names `WHILE_ACTIVE` instead of that number.
    """
    # If its sender seals the active segment along with the move, the move meets a sealed one.
    moves = WHILE_ACTIVE if seen.is_active != is_sealed_with_it else seen.moves
    return _expected_by(sent) == (seen.replicas, moves)


@after("a step of a repair")
@everywhere
def a_move_replaces_only_what_its_sender_saw(
    taken: SetSegmentReplicas, before: Placed, now: Placed
) -> bool:
    """[REP-15] A move succeeds only on the placement that it expects, and raises the move count."""
    fitting = [before.moves, WHILE_ACTIVE] if before.is_active else [before.moves]
    is_as_seen = _expected_by(taken) in [(before.replicas, each) for each in fitting]
    return is_as_seen and now.moves == before.moves + 1


@after("a step of a repair")
@where("a follower is fenced", lambda replicas, fenced, _: bool(fenced.keys() & replicas[1:]))
def a_fenced_follower_closes_its_head(
    replicas: Replicas, fenced: Mapping[Broker, Offset], sealed_at: Offset | None
) -> bool:
    """[REP-16] If a follower is fenced, the coordinator fences the primary and seals at its end."""
    is_closed = sealed_at is not None and sealed_at == fenced.get(replicas[0])
    return is_closed or not fenced.keys() & replicas[1:]


@after("a step of a repair")
@everywhere
def a_failover_goes_on_exactly_with_enough_fences(
    replicas: Replicas,
    live: frozenset[Broker],
    damaged: frozenset[Broker],
    reached: frozenset[Broker],
    goes_on: bool,
    seals_the_fenced: bool = False,
) -> bool:
    """[REP-17] A failover proceeds exactly if it is needed and reaches enough sound replicas.

    With n replicas and a majority of q, it needs n - q + 1, both to begin and to seal. Since
    Malachi v0.30.0, its own fences are reason enough for the seal (TDY-35).
    """
    majority = len(replicas) // 2 + 1
    alive = live.intersection(replicas)
    is_needed = replicas[0] not in live or len(alive) < majority or not damaged.isdisjoint(replicas)
    is_needed = is_needed or seals_the_fenced
    fenceable = alive & (reached - damaged)
    # With this many fences, the other replicas are too few to acknowledge another batch.
    return goes_on == (is_needed and len(fenceable) >= len(replicas) - majority + 1)


@after("a step of a repair")
@everywhere
def a_deleted_copy_stays_fenced_at_its_end(
    ended: Offset, fenced_at: Offset | None, start: Offset | None, records: int
) -> bool:
    """[REP-18] A deleted copy leaves an empty, fenced log at its end, so reads below it fail."""
    # `ended` is the copy's end before the deletion. The other values describe what is left.
    return (fenced_at, start, records) == (ended, ended, 0)


@after("a step of a repair")
@everywhere
def a_sweep_deletes_exactly_the_copies_without_a_listed_record(
    listed: Segment | None, is_unsure: bool, is_deleted: bool
) -> bool:
    """[REP-19] A sweep deletes a copy exactly if its segment is surely unlisted or sealed empty."""
    is_orphan = listed is None or edge_of(listed) == listed.start_offset
    return is_deleted == (is_orphan and not is_unsure)


# Tails, late commands and late orders


@after("a step of a repair")
@where(
    "a replica has the segment",
    lambda sealed, ends: any(each >= (edge_of(sealed) or 0) for each in ends.values()),
)
def every_majority_has_a_copy_up_to_a_seal(sealed: Segment, ends: Mapping[Broker, Offset]) -> bool:
    """[REP-20] At most half of a sealed segment's replicas end below its edge.

    The exception is an edge that no copy reaches. That seal was meant for another segment of the
    same id, which other repairs prevent.
    """
    edge, replicas = edge_of(sealed) or 0, sealed.replica_set
    short = sum(ends.get(each, sealed.start_offset) < edge for each in replicas)
    return 2 * short <= len(replicas) or all(each < edge for each in ends.values())


@after("a step of a repair")
@everywhere
def an_unconfirmed_end_is_not_hidden_behind_an_empty_page(
    listing: Listing, segment_id: SegmentId, end: Offset, mark: Offset, is_refused: bool
) -> bool:
    """[REP-21] An empty page is refused exactly while an active head's end is above the horizon."""
    head = entry_of(listing, segment_id)
    return is_refused == (
        head is not None and head.length is None and max(mark, head.start_offset) < end
    )


@after("a step of a repair")
@everywhere
def each_command_of_an_operator_makes_a_new_version(
    before: int, now: int, is_invalid: bool
) -> bool:
    """[REP-22] A command raises the topic's version exactly if it succeeds or meets a migration."""
    return now == before if is_invalid else now > before


@after("a step of a repair")
@everywhere
def no_command_lands_on_a_later_version(named: int, current: int, is_applied: bool) -> bool:
    """[REP-22] An operator's command is applied only if it names the topic's current version."""
    return named == current or not is_applied


@after("a step of a repair")
@everywhere
def no_order_deletes_the_copy_of_a_later_move(order: int, copy: int, is_obeyed: bool) -> bool:
    """[REP-23] A broker obeys an order to delete a copy exactly if no later move made that copy."""
    # `order` and `copy` are the numbers of the moves that caused the order and made the copy.
    return is_obeyed == (copy <= order)


@after("a step of a repair")
@everywhere
def a_new_replica_knows_its_move(moves: int, copy: int) -> bool:
    """[REP-23] A new replica's copy has a higher move number than its segment's earlier moves."""
    return copy > moves


@after("a step of a repair")
@everywhere
def no_old_head_takes_a_batch_once_its_name_is_used_again(
    replicas: Replicas, fenced: frozenset[Broker]
) -> bool:
    """[REP-24] When a topic's name is reused, no old head has a majority of unfenced replicas."""
    return 2 * len({*replicas} - fenced) <= len(replicas)


@after("a step of a repair")
@everywhere
def a_segment_is_opened_with_all_its_replicas(
    replicas: Replicas, configured: int, brokers: Replicas
) -> bool:
    """[REP-25] A new segment has the configured number of replicas, if the cluster is that big."""
    return len({*replicas}) == min(configured, len({*brokers}))


@after("a step of a repair")
@everywhere
def a_view_is_as_the_proof_of_pages_assumes(
    listing: Listing, is_ancestor: bool, counter: Offset | None
) -> bool:
    """[REP-8] A view lists a range's segments in order, and an ancestor's are all sealed.

    An ancestor that lists no segment has never had one, so its counter has not moved.
    """
    end: int | None = 0
    for _, segment in listing:
        if end is None or segment.start_offset < end:
            return False
        end = edge_of(segment)
        if end is not None and end < segment.start_offset:
            return False
    if not is_ancestor:
        return True
    return end is not None if listing else not counter


def _last_edge(listing: Listing) -> Offset | None:
    """Return the end of the last listed segment, or None if it is active or there is none."""
    return edge_of(listing[-1][1]) if listing else None


def _lists_any(listing: Listing, start: Offset, end: Offset) -> bool:
    """Whether a listed segment has an offset from `start` to below `end`."""
    spans = ((each.start_offset, edge_of(each)) for _, each in listing)
    return any(max(start, low) < (end if high is None else min(end, high)) for low, high in spans)


# All repairs together


@after("a step of a repair")
@everywhere
def each_step_is_one_that_the_proof_allows(is_abstract_step: bool) -> bool:
    """[REP-10] A command, a sweep, a new mark or a read is a step of the proof's abstract log."""
    return is_abstract_step


def _held_by_a_majority(ends: list[Offset]) -> Offset:
    """Return the highest offset that a majority of copies reaches: 5 for the ends 7, 5 and 2."""
    return max(end for end in ends if 2 * sum(each >= end for each in ends) > len(ends))


def _lowers(before: Positions, asked: Positions) -> bool:
    """Whether a commit of the positions `asked` would move a group back in some range."""
    return any(
        _rank(position) < _rank(before.get(range_id, position))
        for range_id, position in asked.items()
    )


def _rank(position: CommittedPosition) -> tuple[int, ...]:
    """Return a sort key for a position, which puts `start` before every cursor."""
    return position if isinstance(position, Cursor) else ()


def _expected_by(move: SetSegmentReplicas) -> tuple[Replicas, int] | None:
    """Return the replicas and the move count that a move expects, if it names any."""
    return (move.expected, move.moves) if isinstance(move, ReplaceSegmentReplicas) else None
