"""The script acts that bring a frontend up to date: refreshes, recoveries and restarts.

A refresh replaces the frontend's view, and a recovery asks the brokers where its ranges end. `@act`
takes the script line, with `F` for a frontend, and the act's kind. `cluster.then(f, *args)` queues
`f(cluster, *args)` as the act's next step.
"""

from collections.abc import Collection
from itertools import count
from typing import NamedTuple

from malachi_model.checker.model.malachi.cluster.acts.leading import acting_node
from malachi_model.checker.model.malachi.cluster.acts.tails import Transfer, tail_arrives
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.registry import act, message
from malachi_model.checker.model.malachi.cluster.situation import Lines, Situation
from malachi_model.checker.model.malachi.cluster.state import OTHER, TOPIC, Refresh
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    Installed,
    Measured,
    Unanswered,
)
from malachi_model.reference import calling, placing, ranges, vnodes
from malachi_model.reference.calling import Ends, PendingRead
from malachi_model.reference.controlplane import ranges_of, segments_of
from malachi_model.reference.frontend import without
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Offset,
    RangeId,
    Segment,
    SegmentId,
    Sequence,
    TopicName,
    VnodeId,
)

AT_ONCE = -1
"""The id of a recovery whose question and answer (where do ranges end?) are one step."""


class Heard(NamedTuple):
    """The result of a recovery's questions, on its way back to the frontend."""

    ends: Ends
    """What the rules make of the answers."""
    mute: frozenset[RangeId]
    """The ranges whose primary did not answer."""
    unconfirmed: Map[SegmentId, Offset]
    """The primaries' ends that no majority has answered, while some replica was silent."""


@act("F refreshes", "refresh", is_searched=True)
def refresh(cluster: Cluster) -> None:
    """Begin a refresh, unless today's Malachi has one running. A later step replaces the view.

    That step also asks the primaries where the ranges end. In today's Malachi, asking is a further
    step, and pages may be served before it.
    """
    if not _is_read_skipped(cluster):
        cluster.then(install, begin_read(cluster), True)


def refresh_quietly(cluster: Cluster) -> None:
    """Refresh the frontend's view within this step, as the coordinator does before each job.

    The trace mentions the refresh only if a fault hit it.
    """
    earlier = len(cluster.facts)
    install(cluster, begin_read(cluster), is_recovering=not _recovers_apart(cluster))
    if not cluster.has_failed:
        cluster.facts[earlier:] = [e for e in cluster.facts[earlier:] if not isinstance(e, str)]


@act("F refreshes its view", "recover", is_searched=True)
def refresh_view(cluster: Cluster) -> None:
    """Begin a refresh without a recovery, so that pages may be served before the ends are known."""
    if not _is_read_skipped(cluster):
        cluster.then(install, begin_read(cluster), False)


def _is_read_skipped(cluster: Cluster) -> bool:
    """Return whether today's Malachi skips a refresh, because one is already under way."""
    if not cluster.setup.is_today:
        return False
    return not cluster.rules.may_begin_task(len(cluster.callers.refreshes.get(cluster.name, ())))


def _recovers_apart(cluster: Cluster) -> bool:
    """Return whether the recovery after a refresh is a step of its own."""
    return cluster.setup.is_today and cluster.rules.recovers_apart()


def read_control_plane(cluster: Cluster) -> tuple[View, frozenset[VnodeId]]:
    """Read the control plane; return the view and the vnodes that a fault kept from answering."""
    view = cluster.control
    unread = frozenset(
        each for _, each in view.ring if cluster.injects_fault("vnodes", f"{each} does not answer")
    )
    if unread:
        view = replace(view, vnodes=view.vnodes.update(dict.fromkeys(unread, vnodes.NOTHING)))
    return view, unread


def begin_read(cluster: Cluster) -> int:
    """Read the control plane, save the result as a pending refresh, and return its number."""
    (view, unread), refreshes, topics = read_control_plane(cluster), cluster.callers.refreshes, None
    if unread:
        topics = frozenset(each for each in (TOPIC, OTHER) if vnodes.route(view, each) in unread)
    own = refreshes.get(cluster.name, ())
    number = _first_unused_number({each.number for each in own})
    read = PendingRead(cluster.on_view_read(view), unread)
    begun = Refresh(number, read, len(cluster.front.journal or ()))
    cluster.set_callers(refreshes=refreshes.set(cluster.name, (*own, begun)))
    cluster.report(facts.ReadBegan(number, topics))
    cluster.detail("it reads the control plane")
    return number


@message
def install(cluster: Cluster, number: int, is_recovering: bool) -> None:
    """[RFR-3, RFR-4] End a refresh: its read becomes the view, unless a later read already has."""
    rules, name, refreshes = cluster.rules, cluster.name, cluster.callers.refreshes
    journal = cluster.front.journal or ()
    (own,) = (each for each in refreshes[name] if each.number == number)
    others = [each for each in refreshes[name] if each is not own]
    if own.read is None:
        cluster.detail(f"{name} gives up an older read")
    else:
        is_one = is_recovering and not _recovers_apart(cluster)
        cluster.detail(f"{name} installs what it read{', and recovers' if is_one else ''}")
        # The rules say which other reads may still be installed. The rest get None as their read.
        begun = tuple(each.read for each in refreshes[name] if each.read is not None)
        place = next(at for at, each in enumerate(begun) if each is own.read)
        kept = rules.still_to_install(begun, place)
        others = [
            Refresh(each.number, _read_with_later_commands(each, journal) if is_kept else None)
            for each in others
            for is_kept in [any(each.read is one for one in kept)]
        ]
        tell = (cluster.tell,) if rules.is_told_again else ()
        before, read = cluster.front.view, _read_with_later_commands(own, journal)
        cluster.front = rules.install(cluster.front, read, *tell)
        replayed, view = (*read.since, *journal), cluster.front.view
        cluster.emit(Installed(before, read.view, replayed, view, read.since, read.unread))
    left = refreshes.set(name, tuple(others)) if others else refreshes.delete(name)
    cluster.set_callers(refreshes=left)
    cluster.report(facts.ReadEnded(number, is_installed=own.read is not None))
    if is_recovering and _recovers_apart(cluster):
        cluster.then(recover)
    elif is_recovering and own.read is not None:
        _recover_at_once(cluster)


def _read_with_later_commands(refresh: Refresh, journal: tuple[Command, ...]) -> PendingRead:
    """Return a pending read of the control plane, with the commands sent since it began.

    They come from the frontend's journal, and are replayed when the read replaces the view.
    """
    assert refresh.read is not None, "it may still be installed"
    return replace(refresh.read, since=refresh.read.since + journal[refresh.journaled :])


@act("F recovers", "recover", is_searched=True)
def recover(cluster: Cluster) -> None:
    """Ask the primaries where the ranges end; today's Malachi skips this if it is asking now."""
    under_way = cluster.callers.recoveries
    own = {number for name, number in under_way if name == cluster.name}
    if cluster.setup.is_today and not cluster.rules.may_begin_task(len(own)):
        return
    number = _first_unused_number(own)
    cluster.set_callers(recoveries=under_way | {(cluster.name, number)})
    cluster.report(facts.RecoveryBegan(number))
    if cluster.setup.is_today:
        cluster.detail(f"{cluster.name} asks where its ranges end")
        cluster.then(probes_are_answered, number, _ask_for_ends(cluster), _durable_marks(cluster))
    else:
        cluster.then(ends_are_answered, number, _ask_for_ends(cluster))


@message
def probes_are_answered(cluster: Cluster, number: int, heard: Heard, marks: Ends) -> None:
    """Finish a recovery as today's Malachi does: apply the brokers' answers on where ranges end.

    `marks` are the offsets up to which a majority holds each active segment. A range without
    segments is left unchanged.
    """
    cluster.detail(f"{cluster.name} hears where its ranges ended")
    cluster.set_callers(recoveries=cluster.callers.recoveries - {(cluster.name, number)})
    listed = cluster.rules.last_segments(ranges.metadata(cluster.front))
    ends = cluster.rules.current_ends(listed, heard.ends)
    _apply_recovery(cluster, number, heard._replace(ends=ends))
    _raise_durable_marks(cluster, marks)


@message
def ends_are_answered(cluster: Cluster, number: int, heard: Heard) -> None:
    """Set each range's offset counter to its primary's answer, unless discarded as outdated.

    A range without segments gets 0. If the view has gained a range's first segment since the
    question, the answer says nothing about that range.
    """
    cluster.detail(f"{cluster.name} hears where its ranges ended")
    cluster.set_callers(recoveries=cluster.callers.recoveries - {(cluster.name, number)})
    if cluster.rules.is_in_doubt and (cluster.name, number) in cluster.callers.outdated:
        cluster.set_callers(outdated=cluster.callers.outdated - {(cluster.name, number)})
        cluster.report(facts.RecoveryDiscarded(number))
        return
    segments = (*dict(heard.ends), *ranges.metadata(cluster.front).segments)
    listed = {each.range_id for each in segments}
    empty = [each for each in ranges.active_range_ids(cluster.front, TOPIC) if each not in listed]
    _apply_recovery(cluster, number, heard, empty)
    for range_id in empty:
        seed = cluster.rules.seed_range_state
        cluster.front = seed(cluster.front, range_id, Offset(0), Sequence(0))


def _restart_lines(now: Situation) -> Lines:
    """Yield the lines that restart a frontend. To stay small, a search recovers in that step."""
    yield "F restarts"
    yield from now.either((), ["F restarts and then recovers"])


@act("F restarts( and then recovers)?", "restart", _restart_lines, is_searched=True)
def restart(cluster: Cluster, recovers_later: str | None = None) -> None:
    """[RFR-28] Restart a frontend, which then reads the control plane and learns where ranges end.

    Its waiting produces fail, and it keeps only its options.
    """
    name, callers = cluster.name, cluster.callers
    for who, _, request in callers.held:
        if who == name:
            cluster.report(facts.Refused(request.records, "restarted", is_overlapped=True))
    # Each entry, or each key of `doubts`, begins with the name of its frontend.
    cluster.set_callers(
        held=tuple(each for each in callers.held if each[0] != name),
        refreshes=without(callers.refreshes, name),
        recoveries=frozenset(each for each in callers.recoveries if each[0] != name),
        outdated=frozenset(each for each in callers.outdated if each[0] != name),
        doubts=Map(each for each in callers.doubts.items() if each[0][0] != name),
    )
    cluster.count_restart()
    start(cluster, recovers_later=bool(recovers_later))


def start(cluster: Cluster, *, recovers_later: bool = False) -> None:
    """Start the acting frontend from a fresh read of the control plane, and recover its ranges."""
    cluster.front = cluster.rules.restart(cluster.front, cluster.on_view_read(cluster.control))
    segments = vnodes.merged(cluster.control).segments.items()
    heads = (each for each, one in segments if one.length is None)
    unfenced = (
        each for each in heads if not any(one.fenced for one in cluster.copies(each).values())
    )
    cluster.report(facts.Restarted(frozenset(unfenced)))
    if not recovers_later:
        _recover_at_once(cluster)
        return
    # Today's Malachi serves nobody before its first recovery, but waits only briefly for answers.
    if cluster.setup.is_today:
        _recover_at_once(cluster, are_primaries_slow=True)
    cluster.then(recover)


def _begin_lines(now: Situation) -> Lines:
    """Yield a line for each topic that has had no record and no split yet."""
    used = {each.range_id.topic for each in (*now.listed.segments, *now.disks)}
    for each, block in now.active:
        if each.topic not in used and not block.parents:
            yield f"{each.topic} begins at offset 1 in segment 1 at once"


@act(r"([tu]) begins at offset (\d{1,18}) in segment (\d{1,18})", "", _begin_lines)
def begin_at(cluster: Cluster, topic: TopicName, offset: str, number: str) -> None:
    """Make a new topic look like an old one whose records have expired, and refresh all frontends.

    Its range gets an empty head with this start and this sequence number.
    """
    listed, options = vnodes.metadata_of(cluster.control, topic), cluster.setup.options
    roots = [each for each, _ in ranges_of(listed, topic)]
    if len(roots) != 1 or segments_of(listed, roots[0]):
        cluster.say(f"{topic} is no new topic, and stays as it is")
        return
    head, start = SegmentId(roots[0], Sequence(int(number))), Offset(int(offset))
    replicas = placing.place(
        head,
        options.brokers,
        options.replication_factor,
        options.spread_by,
        options.broker_attributes,
        rank_fun=options.rank_fun,
    )
    if not isinstance(replicas, Refusal):
        cluster.apply(RegisterSegment(head.range_id, head, replicas, start))
        cluster.report(facts.Began(head.range_id, start))
    for name in cluster.setup.frontends:
        cluster.switch_to(name)
        cluster.then(refresh)


def _first_unused_number(numbers: Collection[int]) -> int:
    return next(each for each in count() if each not in numbers)


def _recover_at_once(cluster: Cluster, *, are_primaries_slow: bool = False) -> None:
    """Learn where the ranges end within this step; today's Malachi also raises durable marks."""
    cluster.report(facts.RecoveryBegan(AT_ONCE))
    _apply_recovery(cluster, AT_ONCE, _ask_for_ends(cluster, are_primaries_slow=are_primaries_slow))
    if cluster.setup.is_today:
        _raise_durable_marks(cluster, _durable_marks(cluster))


def _durable_marks(cluster: Cluster) -> Ends:
    """[TDY-11, TDY-12] Ask the replicas of some heads, and return how far a majority holds each."""
    found = []
    for segment_id, segment in cluster.rules.heads_to_measure(cluster.front, acting_node(cluster)):
        answers = _replica_ends(cluster, segment_id, segment)
        mark = cluster.rules.durable_mark(segment, answers)
        cluster.emit(Measured(segment_id, segment, answers, mark))
        found.append((segment_id, mark))
    return tuple(found)


def _raise_durable_marks(cluster: Cluster, marks: Ends) -> None:
    """[TDY-13] Give the frontend the results of `_durable_marks`."""
    wait = cluster.rules.seed_unrecovered_range
    for (range_id, _), end in marks:
        cluster.front = cluster.rules.recover_mark(wait, cluster.front, range_id, end)


def _replica_ends(
    cluster: Cluster, segment_id: SegmentId, segment: Segment
) -> dict[Broker, Offset]:
    """Map each live replica of a segment to the end that it reports for its copy."""
    copies = cluster.copies(segment_id)
    live = [broker for broker in segment.replica_set if cluster.is_up(broker)]
    return calling.replica_ends(cluster.rules.confirmed_end, segment, copies, live)


def _ask_for_ends(cluster: Cluster, *, are_primaries_slow: bool = False) -> Heard:
    """[RFR-29] Find each range's end for a recovery; a primary may send records to followers.

    A sealed segment ends as the view lists it. For an active one the replicas are asked, and the
    rules decide what their answers mean, even if the primary is mute.
    """
    ends, mute, unconfirmed = [], set(), {}
    for segment_id, segment in cluster.rules.last_segments(ranges.metadata(cluster.front)):
        end, replicas = edge_of(segment), segment.replica_set
        topic, number = segment_id.range_id
        fault = cluster.about(topic, f"the primary of r{number} is mute")
        is_asked = end is None and replicas and cluster.is_up(replicas[0])
        if is_asked and not are_primaries_slow and not cluster.injects_fault("recoveries", fault):
            _send_tail_to_followers(cluster, segment_id, segment)
            answers = _replica_ends(cluster, segment_id, segment)
            end, own = cluster.rules.recovered_end(segment, answers), answers[replicas[0]]
            cluster.emit(Measured(segment_id, segment, answers, end, cluster.rules.has_our_horizon))
            holders = sum(each >= own for each in answers.values())
            if len(answers) < len(replicas) and 2 * holders <= len(replicas):
                unconfirmed[segment_id] = own
        elif end is None:
            mute.add(segment_id.range_id)
            answers = _replica_ends(cluster, segment_id, segment)
            of_followers = {each: answers[each] for each in replicas[1:] if each in answers}
            end = cluster.rules.recovered_end(segment, of_followers)
        ends.append((segment_id, end))
    return Heard(tuple(ends), frozenset(mute), Map(unconfirmed))


def _send_tail_to_followers(cluster: Cluster, segment_id: SegmentId, segment: Segment) -> None:
    """[REP-21] Let a primary send its last records to followers that must confirm its end."""
    # The rule is None while that repair is off.
    if (rule := cluster.rules.followers_behind) is not None:
        primary = segment.replica_set[0]
        for each in rule(segment, _replica_ends(cluster, segment_id, segment)):
            log = cluster.copies(segment_id)[primary]
            cluster.send(tail_arrives, Transfer(segment_id, primary, each, log))


def _apply_recovery(
    cluster: Cluster, number: int, heard: Heard, empty: Collection[RangeId] = ()
) -> None:
    """End the recovery `number` by giving the frontend the range ends in `heard`."""
    rules, before = cluster.rules, cluster.front
    if rules.is_recovering(cluster.front):
        cluster.front = rules.recover(cluster.front, heard.ends)
    if rules.is_in_doubt and not cluster.setup.is_today:
        _record_unconfirmed_ends(cluster, heard)
    unconfirmed = frozenset(each.range_id for each in heard.unconfirmed)
    answered = frozenset(each.range_id for each, _ in heard.ends) - heard.mute - unconfirmed
    cluster.report(facts.RecoveryEnded(number, answered.union(empty), heard.mute, unconfirmed))
    for range_id in (each.range_id for each, end in heard.ends if end is None):
        if range_id in heard.mute:
            cluster.emit(Unanswered(range_id, before))
        if range_id in cluster.front.unrecovered:
            cluster.say(cluster.about(range_id.topic, f"r{range_id.seq} is unrecovered"))


def _record_unconfirmed_ends(cluster: Cluster, heard: Heard) -> None:
    """[REP-21] Update which range ends are unconfirmed; a new one outdates pending recoveries."""
    name, doubts = cluster.name, cluster.callers.doubts
    for segment_id, end in heard.ends:
        key = name, segment_id.range_id
        if end is not None:
            doubts = without(doubts, key)
        elif segment_id in heard.unconfirmed:
            doubts = doubts.set(key, (segment_id, heard.unconfirmed[segment_id]))
            pending = {each for each in cluster.callers.recoveries if each[0] == name}
            cluster.set_callers(outdated=cluster.callers.outdated | pending)
    cluster.set_callers(doubts=doubts)
