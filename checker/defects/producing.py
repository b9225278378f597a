"""Defects in how a frontend plans batches, handles their answers, and places new segments.

A defect's first argument is the correct `rule` that it replaces. `steps` is the length of its
shortest counterexample.
"""

from collections.abc import Callable, Iterable
from functools import wraps

from malachi_model.checker.defects.registering import change, defect
from malachi_model.checker.defects.rolling import Moving, counter_of, with_counter
from malachi_model.checker.rules.first_topic import FOUR_BROKERS, TWO_RACKS
from malachi_model.reference import placing, producing, rolling
from malachi_model.reference.frontend import CommandFun, Frontend, Options
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import replies
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Count,
    Dispatch,
    Offset,
    Position,
    RangeId,
    Record,
    SegmentId,
    TopicName,
)

Plan = tuple[Frontend, replies.Planned | replies.Refusal]
Planning = Callable[..., Plan]
Records = tuple[Record, ...]
FAILED = "a_plan_that_fails_changes_nothing"


@defect(
    "D06",
    rule="adopt_answer",
    scope="roll",
    steps=5,
    invariant="an_answered_batch_is_acknowledged_where_it_stands",
)
def offset_mismatch_fails(
    original: Callable[..., tuple[Frontend, bool]], front: Frontend, sent: Dispatch, last: Offset
) -> tuple[Frontend, bool]:
    """[PRD-31] A batch fails if it is stored at other offsets than the frontend expected."""
    # The flag says whether to acknowledge. `last` is the batch's last offset according to the
    # primary, and `sent.last` is the one that the frontend planned.
    return original(front, sent, last)[0], last == sent.last


@defect(
    "D18",
    rule="adopt_offsets",
    scope="retention:batches=1+1",
    steps=14,
    invariant="an_answer_for_another_segment_changes_nothing",
)
def adopt_unguarded(
    _: object, front: Frontend, range_id: RangeId, _segment_id: SegmentId, last: Offset
) -> Frontend:
    """[PRD-24] The reply to a batch raises the offset counter even if its segment is not the active
    segment.
    """
    raised = producing.raise_counter(front, range_id, Offset(last + 1))
    return replace(raised, unrecovered=front.unrecovered - {range_id})


@change(
    rule="adopt_offsets", scope="batches", invariant="an_answer_for_another_segment_changes_nothing"
)
def adopt_for_any_segment(
    _: object, front: Frontend, range_id: RangeId, _segment_id: SegmentId, last: Offset
) -> Frontend:
    """The reply to a batch sets the offset counter even if its segment is not active."""
    return with_counter(front, range_id, Offset(last + 1))


@defect(
    "D19",
    rule="adopt_offsets",
    scope="batches",
    steps=4,
    invariant="an_answer_only_raises_the_counter",
)
def adopt_sets(
    original: Moving, front: Frontend, range_id: RangeId, segment_id: SegmentId, last: Offset
) -> Frontend:
    """[PRD-23] The reply to a batch sets the offset counter even if that lowers it."""
    adopted = original(front, range_id, segment_id, last)
    head = front.heads.get(range_id)
    if head is None or head.id != segment_id:
        return adopted
    return with_counter(adopted, range_id, Offset(last + 1))


@defect(
    "D32", rule="adopt_offsets", scope="roll", steps=7, invariant="an_adopted_answer_ends_the_wait"
)
def unrecovered_blocks_writes(original: Moving, front: Frontend, *given: object) -> Frontend:
    """[PRD-25] A range's end stays marked as unknown after the primary acknowledges a batch."""
    return replace(original(front, *given), unrecovered=front.unrecovered)


@defect(
    "D42", rule="give_up", scope="roll", steps=2, invariant="a_failed_batch_gives_no_offsets_back"
)
def offsets_given_back(_: object, front: Frontend, range_id: RangeId, count: Count) -> Frontend:
    """[PRD-18, PRD-28] When a batch fails, the frontend lowers its offset counter by the batch's
    size.
    """
    return with_counter(front, range_id, Offset(counter_of(front, range_id) - count))


@defect(
    "D131",
    rule="is_planned_again",
    scope="roll",
    steps=5,
    invariant="a_refused_batch_is_held_once_behind_an_own_fence",
)
def own_refusal_handed_on(_: object, _is_own: bool, _is_again: bool) -> bool:
    """[PRD-29] A batch refused because of the frontend's own fence fails, and is not retried."""
    # The correct rule returns True the first time that the frontend's own fence refuses a batch.
    return False


@defect(
    "D28",
    rule="produce_plan",
    scope="roll",
    steps=1,
    invariant="a_range_stays_writable_while_it_owes_a_roll",
)
def roll_is_a_barrier(original: Planning, front: Frontend, *given: object) -> Plan:
    """[ROL-12] A frontend drops its cached active segment as soon as a roll is pending, before the
    fence.
    """
    planned, reply = original(front, *given)
    for roll in rolling.due_rolls(planned):
        planned = rolling.evict_head(planned, roll.range_id)
    return planned, reply


@defect("D41", rule="produce_plan", scope="faults", steps=1, invariant=FAILED)
def plan_leaks(
    original: Planning, front: Frontend, topic: TopicName, records: Records, *given: object
) -> Plan:
    """[PRD-17] A frontend keeps the offsets that it reserved for a batch whose planning failed."""
    planned, reply = original(front, topic, records, *given)
    groups = producing.route(front, topic, records)
    if isinstance(reply, replies.Planned) or isinstance(groups, replies.Refusal):
        return planned, reply
    for range_id, batch in groups:
        reserved = Offset(counter_of(planned, range_id) + len(batch))
        planned = with_counter(planned, range_id, reserved)
    return planned, reply


@change(rule="produce_plan", scope="roll", invariant="a_plan_raises_the_counter_by_its_batch")
def plan_without_reserving(original: Planning, front: Frontend, *given: object) -> Plan:
    """A frontend plans a batch without advancing its offset counter."""
    planned, reply = original(front, *given)
    return replace(planned, offsets=front.offsets), reply


@defect("D130", rule="produce_plan", scope="race", steps=6, invariant=FAILED)
def lost_race_view_kept(
    original: Planning,
    front: Frontend,
    topic: TopicName,
    records: Records,
    tell: CommandFun,
    *given: object,
) -> Plan:
    """[PRD-12] A frontend that loses the race to register a segment keeps the refusal's view."""
    brought = [front.view]

    def tell_and_record(view: View, command: Command) -> tuple[View, replies.CommandReply]:
        newer, reply = tell(view, command)
        brought.append(newer)
        return newer, reply

    planned, reply = original(front, topic, records, tell_and_record, *given)
    is_lost = isinstance(
        reply, replies.SegmentExists | replies.SegmentOverlap | replies.ActiveSegmentExists
    )
    return (replace(planned, view=brought[-1]) if is_lost else planned), reply


@defect(
    "D113",
    rule="produce_plan",
    scope="refresh",
    steps=1,
    invariant="a_topic_is_unknown_only_where_the_view_lists_none",
)
def unopened_is_unknown(
    original: Planning, front: Frontend, topic: TopicName, *given: object
) -> Plan:
    """[PRD-5] A frontend answers that a topic is unknown if the topic's vnode lists no segment."""
    if not metadata_of(front.view, topic).segments:
        return front, replies.NoSuchTopic()
    return original(front, topic, *given)


def options_defect(change: Callable[[Options], Options]) -> Planning:
    """Turn a function that changes a frontend's options into a defect of `produce_plan`.

    The defect plans a batch with the changed options, and then restores the old ones.
    """

    @wraps(change)
    def plan_with_options(original: Planning, front: Frontend, *given: object) -> Plan:
        planned, reply = original(replace(front, options=change(front.options)), *given)
        return replace(planned, options=front.options), reply

    return plan_with_options


@defect(
    "D70",
    rule="produce_plan",
    scope="merge",
    steps=3,
    invariant="a_record_lies_in_the_range_that_owns_its_key",
)
@options_defect
def key_hashed_elsewhere(options: Options) -> Options:
    """[PRD-3] A frontend maps keys to ranges with a different hash function than the others."""

    def mirrored_position(key: bytes | None, size: int) -> Position:
        return Position(size - 1 - options.position_fun(key, size))

    return replace(options, position_fun=mirrored_position)


@defect(
    "D82",
    rule="produce_plan",
    scope="policy",
    steps=2,
    invariant="a_new_segment_is_placed_on_brokers_that_are_there",
)
@options_defect
def brokers_as_opened(options: Options) -> Options:
    """[PLC-15] A frontend places new segments on the brokers that it knew at its start."""
    # These are the options with which the frontends of the scope `policy` start.
    return replace(options, brokers=FOUR_BROKERS)


@defect(
    "D83",
    rule="produce_plan",
    scope="policy",
    steps=2,
    invariant="a_new_segment_spans_as_many_domains_as_it_can",
)
@options_defect
def racks_as_opened(options: Options) -> Options:
    """[PLC-15] A frontend spreads replicas by the broker attributes that it knew at its start."""
    # Go back to the initial racks of the scope `policy`, whatever the frontend has heard since.
    return replace(options, broker_attributes=TWO_RACKS)


@defect(
    "D85",
    rule="produce_plan",
    scope="policy",
    steps=1,
    invariant="a_new_segment_has_the_replicas_asked_for_or_all_there_are",
)
@options_defect
def one_replica_more(options: Options) -> Options:
    """[PLC-6] A new segment gets one replica more than the replication factor."""
    return replace(options, replication_factor=options.replication_factor + 1)


@defect(
    "D86",
    rule="produce_plan",
    scope="policy",
    steps=3,
    invariant="a_hard_policy_places_nothing_thinly",
)
@options_defect
def hard_is_soft(options: Options) -> Options:
    """[PLC-10] A hard placement policy accepts replicas that span too few failure domains."""
    return replace(options, placement_policy="soft")


@defect(
    "D87",
    rule="produce_plan",
    scope="policy",
    steps=1,
    invariant="a_placement_is_refused_only_where_domains_are_missing",
)
@options_defect
def one_domain_more(options: Options) -> Options:
    """[PLC-10] A segment is refused although it spans exactly the required failure domains."""
    return replace(options, min_domains=(options.min_domains or 0) + 1)


@defect(
    "D84",
    rule="produce_plan",
    scope="policy",
    steps=3,
    invariant="a_hard_policy_places_nothing_thinly",
)
def policy_ignored(
    plan: Planning, front: Frontend, topic: TopicName, records: Records, tell: object, *_: object
) -> Plan:
    """[PLC-14] A frontend ignores the topic's own placement policy."""
    # The last argument, the function that looks up a topic's policy, is not passed on.
    return plan(front, topic, records, tell)


@defect(
    "D81",
    rule="set_brokers",
    scope="policy",
    steps=1,
    invariant="what_the_membership_says_is_taken_over",
)
def members_ignored(_: object, front: Frontend, _brokers: Iterable[Broker]) -> Frontend:
    """[PLC-15] A frontend ignores updates to the list of brokers."""
    return front


@defect(
    "D88", rule="domain_violations", scope="policy", steps=3, invariant="thin_segments_are_counted"
)
def own_topics_counted(_: object, front: Frontend) -> Map[TopicName, Count]:
    """[PLC-18] Segments in too few failure domains are counted only for topics that the frontend
    writes to.
    """
    own = {range_id.topic for range_id in front.heads}
    counted = placing.domain_violations(front)
    return Map((topic, count) for topic, count in counted.items() if topic in own)
