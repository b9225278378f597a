"""Follows each record from its produce to its removal.

`observer.py` passes each fact to the `on_` function for its class, which updates the history and
may add answers. `on_disks`, for example, turns the fact `OnDisks` into the answer `Holding`. That
goes to each promise whose parameter has this type: here, `no_acknowledged_record_is_lost`.
"""

from itertools import takewhile

from malachi_model.checker.invariants.of_harm import broken_invariants
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.excuses import excuse_pending, may_fail
from malachi_model.checker.model.malachi.guarantees.freshness import defer_records, due_without_end
from malachi_model.checker.model.malachi.guarantees.notes import History
from malachi_model.checker.model.malachi.guarantees.observation import DUPLICATE, Observation
from malachi_model.checker.model.malachi.guarantees.requests import is_placement_impossible, on_set
from malachi_model.spec.answers import Holding, Receipt, Response, Written
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Offset


def on_requested(observer: Observation, fact: facts.Requested) -> None:
    """Note which records a new produce must be delivered after, and whether it may fail."""
    history, pairs = observer.history, set[tuple[bytes, bytes]]()
    earlier = [(key, value) for topic, key, value in history.newest if topic == fact.topic]
    for record in fact.records:
        pairs |= {(value, record.value) for key, value in earlier if key == record.key}
        earlier.append((record.key, record.value))
    if pairs:
        observer.update(order=history.order | pairs)
    if not (may_fail(observer) or is_placement_impossible(observer, fact.topic)):
        values = {each.value for each in fact.records}
        observer.expose(observer.name, unexcused=observer.exposure.unexcused | values)


def on_stored(observer: Observation, fact: facts.Stored) -> None:
    """Record where records are stored; those of a topic being wiped count as deleted."""
    history, segment_id = observer.history, fact.segment_id
    position = observer.configuration.options.position_fun
    mark = DUPLICATE if fact.is_duplicate else b""
    stored = {
        Written(
            each.value + mark,
            position(each.key, observer.configuration.keyspace),
            segment_id.range_id,
            Offset(each.offset or 0),
            replace(each, value=each.value + mark) if mark else each,
        )
        for each in fact.records
    }
    if fact.is_wiping:
        observer.update(deleted=history.deleted | stored)
        return
    observer.update(written=history.written | stored)
    if not (fact.is_closing and segment_id in history.written_at):
        observer.update(written_at=history.written_at.set(segment_id, fact.now))


def on_acknowledged(observer: Observation, fact: facts.Acknowledged) -> None:
    """Note that records are now promised and due, and give the invariants the producer's answer."""
    topic = next((placement.range_id.topic for placement in fact.placements), None)
    # The empty string means no error. `told` is what this frontend has heard so far.
    observer.answer(Response("", may_fail(observer), observer.is_wrong), topic)
    history, told = observer.history, observer.exposure
    values = {each.value for each in fact.records}
    observer.expose(observer.name, unexcused=told.unexcused - values)
    if any(each.value in values for each in history.deleted):
        return
    stored = observer.mark_promised(values)
    # `newest` keeps each (topic, key, value) that no acknowledged record has to follow.
    followed = {first for first, second in history.order if second in values}
    topics = {each.range_id.topic for each in stored}
    added = {(topic, each.key, each.value) for topic in topics for each in fact.records}
    newest = frozenset(each for each in history.newest | added if each[2] not in followed)
    observer.update(acknowledged=history.acknowledged | values, newest=newest)
    # In these ranges the answer is the first end that the frontend learns. It need not yet deliver
    # the later records of that segment.
    heard = {each.range_id for each in stored} - told.ends
    if waiting := {each for each in due_without_end(observer) if each.range_id in heard}:
        deferred = [
            each
            for each in waiting
            if all(each.offset > one.offset for one in stored if one.range_id == each.range_id)
            if fact.closed_at is None or each.offset < fact.closed_at
        ]
        defer_records(observer, deferred)
    if fact.closed_at is not None:
        observer.expose(observer.name, due=told.due | stored, old_ends=told.old_ends | heard)
    else:
        observer.expose(observer.name, due=told.due | stored, ends=told.ends | heard)
    reported = frozenset(
        (each.range_id, offset)
        for each in fact.placements
        for offset in range(each.first, min(each.last, each.first + len(values)) + 1)
    )
    receipt = Receipt(reported, frozenset((each.range_id, each.offset) for each in stored))
    observer.answer(receipt, topic)


def on_disks(observer: Observation, fact: facts.OnDisks) -> None:
    """Give the invariants the copy count of each lost record, or else of the one most at risk."""
    most = observer.configuration.options.replication_factor
    holdings = sorted(_holdings_in(fact, observer.history, most), key=_majority_margin)
    lost = list(takewhile(lambda holding: broken_invariants([holding]), holdings))
    if lost:
        topics = {record.value: record.range_id.topic for record in observer.history.written}
        for holding in lost:
            observer.answer(holding, topics.get(holding.value))
    elif holdings:
        observer.answer(holdings[0])


def _holdings_in(fact: facts.OnDisks, history: History, most: int) -> list[Holding]:
    """Return the copy count of each acknowledged record, with at `most` so many replicas.

    A copy that an operator's move has named counts as if it were still there.
    """
    return [
        Holding(it.held + history.dropped.get(it.segment_id, 0), min(it.listed, most), each)
        if (it := fact.copies.get(each))
        else Holding(0, most, each)
        for each in history.acknowledged - history.covered
    ]


def _majority_margin(holding: Holding) -> tuple[int, int, bytes]:
    """Return a sort key that puts first the record that lacks the most copies for a majority."""
    return 2 * holding.copies - holding.replication_factor, holding.copies, holding.value


def on_removal_asked(observer: Observation, fact: facts.RemovalAsked) -> None:
    """Record that these records may be removed, because an operator has asked for it."""
    observer.update(covered=observer.history.covered | {each.value for each in fact.records})


def on_deletion_asked(observer: Observation, fact: facts.DeletionAsked) -> None:
    """Record that this topic may be deleted; a later topic of the same name may not."""
    observer.update(doomed=observer.history.doomed | {fact.topic})


def on_move_asked(observer: Observation, fact: facts.MoveAsked) -> None:
    """Allow a segment to lose one copy for each replica that an operator's move drops."""
    if fact.dropped:
        dropped, segment_id = observer.history.dropped, fact.segment_id
        observer.update(dropped=dropped.set(segment_id, dropped.get(segment_id, 0) + fact.dropped))


def on_expired(observer: Observation, fact: facts.Expired) -> None:
    """Note the expired records, and excuse all pending produces, whose segment may be gone."""
    history, range_id = observer.history, fact.segment_id.range_id
    places = {(each.value, each.offset) for each in fact.records}
    gone = {
        each
        for each in history.written
        if each.range_id == range_id and (each.value.removesuffix(DUPLICATE), each.offset) in places
    }
    observer.update(expired=history.expired | gone)
    excuse_pending(observer, everybody=True)


def on_topic_deleted(observer: Observation, fact: facts.TopicDeleted) -> None:
    """Drop all promises about a deleted topic, but only if an operator asked for the deletion."""
    history = observer.history
    if fact.topic not in history.doomed:
        return
    gone = frozenset(each for each in history.written if each.range_id.topic == fact.topic)
    values = {each.value for each in gone}
    # `dropped` is keyed by segment, `bookmarks` by (consumer, range), and `newest` holds (topic,
    # key, value).
    observer.update(
        written=history.written - gone,
        promised=history.promised - gone,
        expired=history.expired - gone,
        acknowledged=history.acknowledged - values,
        deleted=history.deleted | gone,
        covered=history.covered - values,
        doomed=history.doomed - {fact.topic},
        dropped=Map(it for it in history.dropped.items() if it[0].range_id.topic != fact.topic),
        bookmarks=Map(pair for pair in history.bookmarks.items() if pair[0][1].topic != fact.topic),
        newest=frozenset(each for each in history.newest if each[0] != fact.topic),
    )
    for name, told in observer.exposures.items():
        reads = {at: e._replace(promised=e.promised - gone) for at, e in told.reads.items()}
        recoveries = Map((at, each - gone) for at, each in told.recoveries.items())
        observer.expose(name, due=told.due - gone, listed=told.listed - gone)
        observer.expose(name, reads=Map(reads), recoveries=recoveries)
    excuse_pending(observer, everybody=True)
    # A topic that is created again begins without policy and without positions.
    forgotten = [key for key in observer.history.settings if key[0] == fact.topic]
    on_set(observer, facts.Set(tuple((key, None) for key in sorted(forgotten)), is_confirmed=False))
    latest = {key: len(observer.history.settings[key]) - 1 for key in forgotten}
    observer.update(confirmed=observer.history.confirmed.update(latest))
