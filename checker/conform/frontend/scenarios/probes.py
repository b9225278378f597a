"""Probes: short scenarios that a frontend answers differently with and without a repair.

For example, the probe for `commit-upward` commits offset 2 and then offset 1. Only a frontend with
that repair still shows 2. A run plays the probes of the declared repairs like any scenario. After
a failure, the others serve to advise on a repair that is not declared.
"""

from collections.abc import Iterator
from functools import cache

from malachi_model.checker.calls.calls import Mode, plain_options
from malachi_model.checker.calls.environment import Injected, new_backend
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    Step,
    ViewOf,
    foreign_step,
    outer_event,
)
from malachi_model.checker.conform.frontend.checking.variants import FETCH
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Options
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec import commands, vocabulary
from malachi_model.spec.clauses import sentence_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Failed, Ok
from malachi_model.spec.vocabulary import START, Broker, Offset, RangeId, Roll, SegmentId, Sequence

TOPIC = vocabulary.TopicName("t")
ROOT, LEFT, RIGHT = (RangeId(TOPIC, Sequence(seq)) for seq in range(3))
FIRST = SegmentId(ROOT, Sequence(0))
B1, B2, B3 = (Broker(f"b{number}") for number in (1, 2, 3))
RECORDS = (vocabulary.Record(b"a", b"v"),)


def call_step(op: str, *faults: Injected, **args: object) -> BrokerCall:
    """Return a step in which the frontend f1 makes a call."""
    return BrokerCall("f1", op, args, faults)


def seal_command(segment: SegmentId, length: int) -> commands.Command:
    """Return the command that seals a segment with this many records."""
    return commands.SealSegment(
        segment, vocabulary.Count(length), vocabulary.ByteSize(41 * length), vocabulary.Millis(0)
    )


def register_step(replicas: tuple[Broker, ...]) -> OuterEvent:
    """Return a step in which another party registers the first segment."""
    return foreign_step(commands.RegisterSegment(ROOT, FIRST, replicas, Offset(0)))


def commit_step(offset: int, *faults: Injected) -> BrokerCall:
    """Return a step that commits an offset for the group g."""
    positions: commands.Positions = Map({ROOT: vocabulary.Cursor(0, Offset(offset))})
    return call_step("commit_offset", *faults, group="g", topic=TOPIC, positions=positions)


def move_replica_step(*faults: Injected) -> BrokerCall:
    """Return a step that moves the first segment to another storage broker."""
    command = commands.SetSegmentReplicas(FIRST, (B2,))
    return call_step("apply_heal_reply", *faults, commands=(command,))


CREATED = foreign_step(commands.CreateTopic(TOPIC, 2))
OPEN = call_step("open", **plain_options(Options((B1,), 1)), view=ViewOf())
PRODUCE = call_step("produce", topic=TOPIC, records=RECORDS)
PLAN = call_step("produce_plan", topic=TOPIC, records=RECORDS)
CONSUME = call_step("read_consume", range=ROOT, cursor=START, max=5)
LISTED = call_step("metadata")
APPENDED = outer_event("store_append", segment=FIRST, base_offset=0, records=RECORDS)
SEALED = (register_step((B1, B2)), APPENDED, foreign_step(seal_command(FIRST, 1)))
RECORD_SEAL = call_step(
    "record_seal", roll=Roll(ROOT, FIRST, B1, Offset(0)), end_offset=1, byte_size=41, sealed_at=0
)


def _new_vnode_step() -> BrokerCall:
    """Return a `put_cache` call in which the topic has moved to a new, unreadable vnode."""
    new = vocabulary.VnodeId("vnode_1")
    view = vnodes.sharded([(vnodes.DEFAULT_VNODE, 0), (new, 2**32 - 1)])
    return call_step("put_cache", view=view, unreachable=(new,))


def _make_probe(repair: str, *steps: Step, mode: Mode = "raft", bug: str = "") -> Scenario:
    """Return the probe for a repair: a scenario that creates the topic, then takes `steps`."""
    rule_id, name = REPAIRS[repair].rule_id, "-".join(filter(None, ("repair", repair, bug)))
    backend, about = new_backend(mode), sentence_of(rule_id)
    return Scenario(name, backend, (CREATED, *steps), (rule_id,), about, repair=repair)


def _control_plane_probes() -> Iterator[Scenario]:
    """Yield the probes for the repairs to the control plane's command handling.

    In the mode `memory` the frontend applies commands itself, so its view shows whether it has
    these repairs.
    """
    again = (commands.DeleteTopic(TOPIC), commands.CreateTopic(TOPIC, 2))
    expire = call_step("delete_segment", segment=FIRST)
    yield _make_probe("keep-edge", *SEALED, OPEN, expire, LISTED, mode="memory")
    yield _make_probe(
        "new-range-ids", OPEN, call_step("apply_heal", commands=again), LISTED, mode="memory"
    )
    taken = Injected("command", 0, Ok(), view="apply")  # a broker need not apply what was refused
    yield _make_probe(
        "commit-upward", OPEN, commit_step(2), commit_step(1, taken), LISTED, mode="memory"
    )
    moved = foreign_step(commands.SetSegmentReplicas(FIRST, (B3,)))
    yield _make_probe("expected-replicas", *SEALED, OPEN, moved, move_replica_step())
    yield _make_probe(
        "fixed-head", register_step((B1,)), OPEN, move_replica_step(taken), LISTED, mode="memory"
    )


def _view_probes() -> Iterator[Scenario]:
    """Yield the probes for the repairs to how a frontend updates its view."""
    yield _make_probe(FETCH, OPEN, register_step((B2,)), PLAN, bug="refused-command")
    split = foreign_step(commands.SplitRange(ROOT))
    other = foreign_step(commands.SplitRange(LEFT))
    own = call_step("split_range", range=RIGHT)
    active = call_step("active_range_ids", topic=TOPIC)
    yield _make_probe(FETCH, split, OPEN, other, own, active, bug="split-ids")
    seeded = call_step("seed_range_state", range=ROOT, next_offset=1, min_seq=1)
    yield _make_probe(FETCH, OPEN, *SEALED, seeded, PLAN, LISTED, bug="partial-view")
    older = (commands.RegisterSegment(ROOT, FIRST, (B1,), Offset(0)),)
    yield _make_probe("no-replay", OPEN, call_step("replay_journal", commands=older), LISTED)
    yield _make_probe("keep-topics", OPEN, _new_vnode_step(), active)


def _call_probes() -> Iterator[Scenario]:
    """Yield the probes for the repairs to single calls of a frontend."""
    too_high = call_step("seed_range_state", range=ROOT, next_offset=2, min_seq=1)
    yield _make_probe("open-at-edge", *SEALED, OPEN, too_high, PLAN)
    refused = call_step("forget_sealed", range=ROOT, segment=FIRST, end_offset=1)
    yield _make_probe(
        "pass-closed", OPEN, PRODUCE, foreign_step(seal_command(FIRST, 1)), refused, PLAN
    )
    append = outer_event("store_append", segment=FIRST, base_offset=1, records=RECORDS)
    unacknowledged = (PLAN, append)
    yield _make_probe("read-horizon", OPEN, PRODUCE, *unacknowledged, CONSUME)
    yield _make_probe("steady-horizon", OPEN, PRODUCE, RECORD_SEAL, PRODUCE, RECORD_SEAL, CONSUME)
    retired = (*SEALED, foreign_step(commands.SplitRange(ROOT)), OPEN)
    pages = (call_step("read_consume", range=each, cursor=START, max=5) for each in (LEFT, RIGHT))
    yield _make_probe("known-ends", *retired, *pages)
    known = call_step("seed_range_state", range=ROOT, next_offset=1, min_seq=1)
    yield _make_probe(
        "any-replica", *SEALED, OPEN, known, outer_event("store_drop", segment=FIRST), CONSUME
    )
    lost = move_replica_step(Injected("command", 0, Failed("timeout")))
    yield _make_probe("listed-replicas", OPEN, PRODUCE, lost, PLAN)


@cache
def probes() -> tuple[Scenario, ...]:
    """Return all probes."""
    return (*_control_plane_probes(), *_view_probes(), *_call_probes())
