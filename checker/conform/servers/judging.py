"""Hands a history to the machine's invariants, as a state of the machine.

An invariant names only its first violation, but each violation has to be explained on its own. So
`violations` shows it one more record at a time. The record that makes it fail is the subject of a
violation, and is left out again.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from copy import copy
from dataclasses import replace
from itertools import takewhile
from typing import cast

from malachi_model.checker.conform.servers.history import (
    Change,
    Consumer,
    History,
    Look,
    Record,
    Segment,
    segments_of,
)
from malachi_model.checker.conform.servers.vm import Fields
from malachi_model.checker.rules.rules import Rules
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.machine import invariants, rules
from malachi_model.reference.machine.optional import audit, commands, groups
from malachi_model.reference.machine.state import KEYSPACE_BITS, ROOT, TOPIC, Ack, Constants, State
from malachi_model.reference.store import Log
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import BindTopicPolicy, CommitOffset, CreateTopic, Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    Count,
    Cursor,
    Offset,
    PolicyName,
    Position,
    RangeId,
    SegmentId,
    Sequence,
)

type Invariant = Callable[[State], str | bool | None]

OF_ANSWERS = (
    invariants.offsets_are_unique,
    invariants.keys_keep_their_order,
    invariants.own_writes_are_served,
)
"""These read only what clients were told, so they are checked after each answer."""
OF_DISKS = (invariants.acknowledged_is_durable, invariants.delivered_is_final)
"""These read the disks too, and are checked after pauses and at rest."""
PASSING = (
    groups.a_refresh_brings_the_settings.__name__,
    commands.topic_stays_known.__name__,
    audit.reads_fail_only_for_a_cause.__name__,
)
"""A violation of these passes by itself, so it has no consequences at rest."""
SERVERS_STAY_UP = "servers_stay_up"
HEALING_RESTORES_COPIES = "healing_restores_copies"
RULES = cast("rules.Rules", Rules())
TWO_NODES = 2


def state_of(history: History, consumer: Consumer, withheld: Collection[str] = ()) -> State:
    """Return a state with what the clients were told."""
    records = history.records.values()
    acknowledged = frozenset(_ack_of(record) for record in records if record.acknowledged)
    ordered = ((earlier, record.value) for record in records for earlier in record.follows)
    return State(
        RULES,
        is_today=True,
        control=vnodes.single(),
        frontends=Map(),
        restarts=Map(),
        acknowledged=acknowledged,
        delivered=tuple(value.encode() for value in consumer.delivered),
        ordered=frozenset((earlier.encode(), later.encode()) for earlier, later in ordered),
        expired=frozenset(value.encode() for value in history.expired()),
        withheld=frozenset(ack for ack in acknowledged if ack.value.decode() in withheld),
        # On two nodes, Malachi may by design keep a segment on only one.
        constants=Constants(replicas=1 if history.setup.nodes == TWO_NODES else history.replicas),
    )


def _ack_of(record: Record) -> Ack:
    assert record.acknowledged is not None
    number, offset = record.acknowledged
    value, key = record.value.encode(), record.key.encode()
    return Ack(value, key, _range_id(number), Offset(offset), record.acknowledged_by)


def _range_id(number: int) -> RangeId:
    return RangeId(TOPIC, Sequence(number))


def with_disks(state: State, history: History, only: Collection[Segment] = ()) -> State:
    """Return the state with the segments and copies of the latest audit.

    A bad disk is no fault of the servers, so its copy counts with what it had before.
    """
    listed, state = {}, copy(state)
    for segment in only or history.audit:
        segment_id = SegmentId(_range_id(segment.range), Sequence(segment.number))
        listed[segment_id] = _listing_of(segment)
        copies = {node: dict(records) for node, records in segment.copies.items()}
        for before in history.spoiled:
            for node, records in before.copies.items() if before.id == segment.id else ():
                copies[node] = {**records, **copies.get(node, {})}
        for node, records in copies.items():
            stored = tuple(
                vocabulary.Record(None, value.encode(), offset=Offset(offset))
                for offset, value in sorted(records.items())
            )
            state.store(segment_id, Broker(node), Log(Offset(segment.start), stored))
    metadata = Metadata(segments=Map(listed))
    state.control = replace(state.control, vnodes=Map({vnodes.DEFAULT_VNODE: metadata}))
    return state


def _listing_of(segment: Segment) -> vocabulary.Segment:
    replicas = tuple(map(Broker, segment.replicas))
    listing = vocabulary.Segment(_range_id(segment.range), replicas, Offset(segment.start))
    if segment.length is None:
        return listing
    return replace(listing, state=vocabulary.State.SEALED, length=Count(segment.length))


def violations(
    invariant: Invariant, state: State, history: History
) -> Iterator[tuple[Record, str]]:
    """Yield each record that violates an invariant, with the invariant's words for the harm.

    If a violation needs two records, its subject is the older one.
    """
    if invariant(state) in {None, True}:
        return
    innocent: set[bytes] = set()
    for record in reversed(history.records.values()):
        harm = invariant(_restricted(state, innocent | {record.value.encode()}))
        if harm in {None, True}:
            innocent.add(record.value.encode())
        else:
            yield record, harm if isinstance(harm, str) else ""


def _restricted(state: State, values: set[bytes]) -> State:
    """Return the state as if the clients had only been told about some records."""
    state = copy(state)
    state.acknowledged = frozenset(ack for ack in state.acknowledged if ack.value in values)
    state.withheld = frozenset(ack for ack in state.withheld if ack.value in values)
    state.delivered = tuple(value for value in state.delivered if value in values)
    state.ordered = frozenset(pair for pair in state.ordered if values.issuperset(pair))
    return state


def undone_changes(history: History) -> Iterator[tuple[Change, str]]:
    """Yield each confirmed change of a setting that the control plane has gone back behind."""
    confirmed = [it for it in history.changes if it.is_confirmed and it.root == history.root]
    if not confirmed or not history.ranges:
        return
    stored = history.commands[-1].settings
    control, _ = RULES.command(vnodes.single(), CreateTopic(TOPIC, KEYSPACE_BITS))
    if isinstance(policy := stored["policy"], str):
        control, _ = RULES.command(control, BindTopicPolicy(TOPIC, PolicyName(policy)))
    if isinstance(offset := stored["position"], int):
        positions: Positions = Map({ROOT: Cursor(0, Offset(offset))})
        control, _ = RULES.command(control, CommitOffset(groups.GROUP, TOPIC, positions))
    for change in confirmed:
        frontends = Map({change.node: Frontend(Options(()), control)})
        state = groups.WithGroup(RULES, True, control, frontends, Map())
        if isinstance(change.value, int):
            state.confirmed |= {(change.node, "position in r0", Cursor(0, Offset(change.value)))}
        else:
            state.confirmed |= {(change.node, "policy", change.value)}
        if harm := groups.confirmed_settings_stay(state):
            yield change, harm


def harm_of_outdated(nodes: Collection[str]) -> str | None:
    """Judge the nodes that have not shown the control plane's settings right after a refresh."""
    state = groups.WithGroup(RULES, True, vnodes.single(), Map(), Map())
    state.outdated = frozenset(nodes)
    return groups.a_refresh_brings_the_settings(state)


def harms_of_answer(answer: Fields, history: History) -> Iterator[tuple[str, str]]:
    """Yield each invariant that one answer violates by itself, with the harm."""
    state = audit.WithReader(RULES, True, vnodes.single(), Map(), Map())
    if answer.get("ranges") == [] and not history.has_move(["delete"]):
        state.frontends = Map({answer["node"]: Frontend(Options(()), state.control)})
        if harm := commands.topic_stays_known(state):
            yield commands.topic_stays_known.__name__, harm
    elif answer.get("error") == "invalid_position" and _leads_with_a_current_view(answer, history):
        # Other errors may have a cause in the faults, but our consumers only use Malachi's cursors.
        state.streams = (audit.Stream("a read", ROOT, error=answer["error"]),)
        if harm := audit.reads_fail_only_for_a_cause(state):
            yield audit.reads_fail_only_for_a_cause.__name__, harm
    for value, position in (answer.get("keys") or {}).items():
        # The machine's keyspace is smaller, so positions count from that of the record's key.
        start, end = (Position(edge - position) for edge in answer["block"])
        metadata = Metadata(ranges=Map({ROOT: vocabulary.Range(start, end, end - start)}))
        state.control = replace(state.control, vnodes=Map({vnodes.DEFAULT_VNODE: metadata}))
        state.streams = (audit.Stream("a read", ROOT, (vocabulary.Record(b"0", value.encode()),)),)
        if harm := audit.ranges_keep_to_their_keys(state):
            yield audit.ranges_keep_to_their_keys.__name__, harm


def _leads_with_a_current_view(answer: Fields, history: History) -> bool:
    # The view is read after the answer, so it may have been behind if a command came in between.
    since = takewhile(
        lambda it: it["kind"] != "request" or it["id"] != answer["id"], history.events[::-1]
    )
    if any(event["kind"] == "command" for event in since):
        return False
    view = {segment.id: segment for segment in segments_of(answer)}
    primaries = {it.replicas[0] for it in view.values() if it.end is None}
    return view == history.listed and primaries == {answer["node"]} and len(history.ranges) == 1


def unheld_segments(history: History) -> Iterator[tuple[Segment, str]]:
    """Yield each sealed segment of the latest audit whose last records no replica holds."""
    state = state_of(history, Consumer(""))
    for segment in history.audit:
        if harm := invariants.sealed_records_are_held(with_disks(state, history, [segment])):
            yield segment, harm


def undelivered(history: History, consumer: Consumer) -> list[Record]:
    """Return the records that a consumer still has to get, oldest first."""
    found = violations(invariants.acknowledged_is_delivered, state_of(history, consumer), history)
    return [record for record, _ in found][::-1]


def short_of_copies(history: History, looks: Mapping[str, Look]) -> Iterator[tuple[Segment, str]]:
    """Yield each sealed segment that lacks a complete copy, although enough nodes could hold one.

    By design, Malachi replaces a copy that has failed only by one on another node.
    """
    for segment in history.audit:
        usable = [node for node, look in looks.items() if segment.id not in look.failed]
        offsets = set(range(segment.start, segment.end or 0))
        whole = [it for it in segment.replicas if offsets <= {*segment.copies.get(it, ())}]
        count, due = len({*whole} & {*looks}), history.replicas
        if offsets and count < due <= len(usable):
            yield segment, f"healing leaves {segment.name} with {count} of {due} copies"
