"""A design may heal a copy in chunks, but that excuses neither lost records nor a standstill.

A `Tail` carries the records that a copy lacks. `end_faults(IDLE)` checks liveness without load.
Healing then has `BACKLOG_ROUNDS` rounds, and `SHORTEST_PERIOD` more for each new chunk.
"""

import pytest

from malachi_model.checker.search.explore import search
from malachi_model.extensions.target.model.playing.deadlines import BACKLOG_ROUNDS, SHORTEST_PERIOD
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.liveness_driver import (
    RECOVERY_ROUNDS,
)
from malachi_model.extensions.target.model.playing.player import ViolationError
from malachi_model.extensions.target.model.playing.stage import TOPIC, Stage, kind, small_layout
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.simulator.actions import DamageCopy, Restart
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.target import coordinator, store
from malachi_model.reference.target.events import Start, Tick
from malachi_model.reference.target.messages import Fence, Status, Tail
from malachi_model.spec.values import replace

RECORDS = BACKLOG_ROUNDS + 10
IDLE = Serve(0, (TOPIC,), busy_rounds=0, demands_causes=False)


def healing_tail(event):
    """Return the event's message if it is a tail of a sealed segment."""
    tail = getattr(event, "message", None)
    return tail if isinstance(tail, Tail) and tail.segment.seal is not None else None


def cut_to(node, segment, records):
    """Return a store whose copy of a segment has only so many records."""
    copy = node.copies[segment.id]
    span = copy.span.between(segment.start, segment.start + records)
    return replace(
        node, copies=node.copies.set(segment.id, replace(copy, span=span, size=span.size))
    )


def length_of(node, segment):
    """How many records of the segment a store has."""
    copy = node.copies.get(segment.id)
    return 0 if copy is None else len(copy.span.records)


def in_chunks(node, event):
    """A store that takes only the first record of a sealed segment's tail."""
    if tail := healing_tail(event):
        span = tail.span.between(tail.span.start, tail.span.start + 1)
        event = replace(event, message=replace(tail, span=span))
    return store.step(node, event)


def stopping_after_a_chunk(node, event):
    """A faulty store that accepts the first chunk of healing, and ignores the rest."""
    tail = healing_tail(event)
    return (node, ()) if tail and length_of(node, tail.segment) else in_chunks(node, event)


def dropping_its_chunks(node, event):
    """A store that begins again whenever it has got three records of a segment."""
    if (tail := healing_tail(event)) and length_of(node, tail.segment) == 3:
        return cut_to(node, tail.segment, 0), ()
    return in_chunks(node, event)


def pausing(ticks):
    """Return a store that takes a chunk only once in so many of its ticks."""
    waited = {}

    def step(node, event):
        broker = node.disk.broker
        if isinstance(event, Tick):
            waited[broker] = waited.get(broker, 0) + 1
        elif healing_tail(event):
            if waited.get(broker, 0) < ticks:
                return node, ()
            waited[broker] = 0
        return in_chunks(node, event)

    return step


def starting_over(node, event):
    """A store that takes a repeated first chunk for a new transfer, even into a complete copy."""
    tail = healing_tail(event)
    if tail and tail.span.start == tail.segment.start and length_of(node, tail.segment):
        node = cut_to(node, tail.segment, 0)
    return in_chunks(node, event)


def with_a_damaged_copy(roles, **settings):
    """A cluster with one sealed segment, whose copy on a follower is damaged."""
    stage = Stage(small_layout(**settings), roles)
    for number in range(RECORDS):
        stage.produce(str(number))
    stage.roll()
    stage.do(DamageCopy(stage.brokers()[1], stage.segment().id))
    return stage


def failure_of(stage):
    """Return the invariants that the liveness phase finds violated, and after how many rounds."""
    # The coordinator c1 ticks once in each round. The rounds for recovery do not count.
    played = len(stage.player.played)
    with pytest.raises(ViolationError):
        stage.end_faults(IDLE)
    ticks = [it for it in stage.player.played[played:] if getattr(it.action, "node", None) == "c1"]
    return {each.invariant for each in stage.player.violations}, len(ticks) - RECOVERY_ROUNDS


def test_a_damaged_copy_is_excused_until_it_is_complete_and_no_longer():
    """Of three copies, the third stays short, and the second is damaged and healed record by
    record.

    Halfway, only the primary has "b". That is no violation, because the checker still treats the
    second copy as lost (`copy_on` is None). Once complete, it counts again.
    """
    stage = Stage(small_layout(), Roles(store=in_chunks))
    stage.produce("a")
    stage.produce("b", lose=kind("Replicate", to=stage.brokers()[2]))
    stage.roll(lose=kind("Tail"))
    segment = stage.segment()
    disk = segment.replicas[1]
    stage.do(DamageCopy(disk.broker, segment.id))

    while not stage.network.store_of(disk.broker).copies[segment.id].span.records:
        stage.tick("c1", lose=kind("Tail", to=stage.brokers()[2]))
    assert stage.truth.copy_on(disk, segment) is None
    assert stage.truth.copy_on(segment.replicas[2], segment).span.end < segment.seal.end

    stage.coordinate(lose=kind("Tail", to=stage.brokers()[2]))
    assert stage.truth.is_whole(disk, segment)
    assert not stage.truth.partly_healed


def test_a_store_that_forgets_a_damage_has_not_begun_to_heal():
    """At a restart, this store passes its damaged, empty copy off as an intact one.

    It has received no chunk, so it is not excused, and only one of three copies has the
    acknowledged "b".
    """

    def forgetting(node, event):
        node, sends = store.step(node, event)
        if isinstance(event, Start):
            fenced = ((key, replace(it, status=Status.FENCED)) for key, it in node.copies.items())
            node = replace(node, copies=node.copies.update(fenced))
        return node, sends

    stage = Stage(small_layout(), Roles(store=forgetting))
    stage.produce("a")
    stage.produce("b", lose=kind("Replicate", to=stage.brokers()[2]))
    stage.roll(lose=kind("Tail"))
    stage.do(DamageCopy(stage.brokers()[1], stage.segment().id))

    with pytest.raises(ViolationError):
        stage.do(Restart(stage.brokers()[1]))


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{"healing_patience": 1}, {}], ids=["eager", "default"])
def test_healing_in_chunks_may_take_longer_than_the_deadline(settings):
    """The segment has more records than the deadline has rounds, and heals one record at a time."""
    assert with_a_damaged_copy(Roles(store=in_chunks), **settings).end_faults(IDLE)


@pytest.mark.parametrize(
    ("step", "chunks"),
    [(stopping_after_a_chunk, 1), (dropping_its_chunks, 3), (pausing(2 * SHORTEST_PERIOD), 4)],
    ids=["stops", "repeats", "crawls"],
)
def test_only_new_chunks_extend_the_deadline_and_each_only_a_little(step, chunks):
    """Each faulty store gains at most `chunks` new records, and gets extra rounds
    only for those.
    """
    stage = with_a_damaged_copy(Roles(store=step), healing_patience=1, grace=0)

    broken, rounds = failure_of(stage)

    assert broken == {"healing_finishes"}
    assert BACKLOG_ROUNDS <= rounds <= BACKLOG_ROUNDS + chunks * SHORTEST_PERIOD


def test_progress_of_healing_does_not_put_off_other_work():
    """The coordinator never fences an overdue segment, while another segment is slowly healing.

    That is reported at the usual deadline.
    """

    def never_closing(node, event):
        node, sends = coordinator.step(node, event)
        return node, tuple(each for each in sends if not isinstance(each.message, Fence))

    roles = Roles(store=in_chunks, coordinator=never_closing)
    stage = with_a_damaged_copy(roles, healing_patience=1, grace=0, segment_max_age_ms=1)
    stage.produce("old")

    assert failure_of(stage) == ({"every_head_is_closed_in_time"}, BACKLOG_ROUNDS)


TWO_COMPLETE_COPIES = Bounds(
    brokers=3,
    coordinators=1,
    first=(
        "p0 asks f1 to produce a; lost: * -> b2",
        "p0 asks f1 to produce a",
        "o0 asks f1 to roll t/r0; lost: * -> b2",
        "c1 ticks; lost: * -> b2",
    ),
    faults=("b1 finds t/r0/s0 damaged",),
    repeats=True,
    most_segments=1,
)
SCOPES = {
    "lossy-network": TWO_COMPLETE_COPIES,
    "bounded-fault": replace(
        TWO_COMPLETE_COPIES,
        first=(
            *TWO_COMPLETE_COPIES.first,
            "b1 finds t/r0/s0 damaged",
            "c1 ticks; lost: * -> b2",
        ),
        faults=(),
        ticks=("c1 ticks", "c1 ticks"),
        lost=("* -> b2",),
        most_segments=None,
        healing_patience=1,
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("scope", SCOPES)
@pytest.mark.parametrize(
    ("step", "violated"), [(in_chunks, None), (starting_over, "no_acknowledged_record_is_lost")]
)
def test_a_search_excuses_a_damaged_copy_only_until_it_is_complete(scope, step, violated):
    """The copy on b2 stays short, and the damaged one on b1 heals in chunks, which is allowed.

    A store that empties the copy again after completing it loses an acknowledged record.
    """
    report = search(build_model(scope, SCOPES[scope], Roles(store=step)))

    assert report.verdict == ("broken" if violated else "holds")
    assert (report.trace and report.trace.law.name) == violated
