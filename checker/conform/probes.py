"""Probes: short scenarios that a broker answers differently with and without a repair.

They show which repairs a broker has. The other scenarios then allow those repairs, and the report
says which holes they close.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import Literal

from malachi_model.checker.conform.mismatches import Finding
from malachi_model.checker.conform.scenarios import Scenario
from malachi_model.checker.conform.steps import Call, Step, ViewOf, by_others
from malachi_model.checker.conform.variants import FETCH, OF_FRONTENDS, Repairs
from malachi_model.checker.model.calls.calls import opened_with
from malachi_model.checker.model.calls.environment import Fault, Mode, world_of
from malachi_model.checker.model.calls.repairs import OF_PLANE, REPAIRS
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Options
from malachi_model.spec import commands
from malachi_model.spec.clauses import sentence_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Failed, Ok
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    ByteSize,
    Count,
    Cursor,
    Millis,
    Offset,
    RangeId,
    Record,
    Roll,
    SegmentId,
    Sequence,
    TopicName,
    VnodeId,
)

TOPIC = TopicName("t")
ROOT, LEFT, RIGHT = (RangeId(TOPIC, Sequence(seq)) for seq in range(3))
FIRST, SECOND = (SegmentId(ROOT, Sequence(seq)) for seq in range(2))
B1, B2, B3 = (Broker(f"b{number}") for number in (1, 2, 3))
RECORDS = (Record(b"a", b"v"),)


@dataclass(frozen=True, slots=True)
class Probe:
    """A scenario that shows whether a broker has a repair."""

    repair: str
    scenario: Scenario
    hole: str = ""
    """The hole that this scenario tests; set only if several scenarios test the repair."""


def _call(op: str, *faults: Fault, **args: object) -> Call:
    return Call("f1", op, args, faults)


def _others(command: commands.Command) -> Step:
    return by_others("authority_command", command=command)


def _seal(segment: SegmentId, length: int) -> commands.Command:
    return commands.SealSegment(segment, Count(length), ByteSize(41 * length), Millis(0))


def _register(replicas: tuple[Broker, ...]) -> Step:
    return _others(commands.RegisterSegment(ROOT, FIRST, replicas, Offset(0)))


def _commit(offset: int, *faults: Fault) -> Call:
    positions: commands.Positions = Map({ROOT: Cursor(0, Offset(offset))})
    return _call("commit_offset", *faults, group="g", topic=TOPIC, positions=positions)


def _move(*faults: Fault) -> Call:
    command = commands.SetSegmentReplicas(FIRST, (B2,))
    return _call("apply_heal_reply", *faults, commands=(command,))


CREATED = _others(commands.CreateTopic(TOPIC, 2))
OPEN = _call("open", **opened_with(Options((B1,), 1)), view=ViewOf())
PRODUCE = _call("produce", topic=TOPIC, records=RECORDS)
PLAN = _call("produce_plan", topic=TOPIC, records=RECORDS)
CONSUME = _call("read_consume", range=ROOT, cursor=START, max=5)
LISTED = _call("metadata")
APPENDED = by_others("store_append", segment=FIRST, base_offset=0, records=RECORDS)
SEALED = (_register((B1, B2)), APPENDED, _others(_seal(FIRST, 1)))
RECORD_SEAL = _call(
    "record_seal", roll=Roll(ROOT, FIRST, B1, Offset(0)), end_offset=1, byte_size=41, sealed_at=0
)


def _with_a_new_vnode() -> Call:
    """Return a `put_cache` call in which the topic has moved to a new, unreadable vnode."""
    new = VnodeId("vnode_1")
    view = vnodes.sharded([(vnodes.DEFAULT_VNODE, 0), (new, 2**32 - 1)])
    return _call("put_cache", view=view, unreachable=(new,))


def _probe(repair: str, *steps: Step, mode: Mode = "raft", hole: str = "") -> Probe:
    clause, name = REPAIRS[repair].clause, "-".join(filter(None, ("repair", repair, hole)))
    scenario = Scenario(name, world_of(mode), (CREATED, *steps), (clause,), sentence_of(clause))
    return Probe(repair, replace(scenario, demanded=frozenset({repair})), hole)


def _of_the_plane() -> Iterator[Probe]:
    """Yield the scenarios that detect repairs to the control plane's command handling.

    In the mode `memory` the broker applies commands itself, so its view shows whether it has these
    repairs.
    """
    again = (commands.DeleteTopic(TOPIC), commands.CreateTopic(TOPIC, 2))
    expire = _call("delete_segment", segment=FIRST)
    yield _probe("keep-edge", *SEALED, OPEN, expire, LISTED, mode="memory")
    yield _probe("new-range-ids", OPEN, _call("apply_heal", commands=again), LISTED, mode="memory")
    taken = Fault("command", 0, Ok(), view="apply")  # a broker need not apply what was refused
    yield _probe("commit-upward", OPEN, _commit(2), _commit(1, taken), LISTED, mode="memory")
    moved = _others(commands.SetSegmentReplicas(FIRST, (B3,)))
    yield _probe("expected-replicas", *SEALED, OPEN, moved, _move())
    yield _probe("fixed-head", _register((B1,)), OPEN, _move(taken), LISTED, mode="memory")


def _of_views() -> Iterator[Probe]:
    yield _probe(FETCH, OPEN, _register((B2,)), PLAN, hole="refused-command")
    split, other = _others(commands.SplitRange(ROOT)), _others(commands.SplitRange(LEFT))
    own, active = _call("split_range", range=RIGHT), _call("active_range_ids", topic=TOPIC)
    yield _probe(FETCH, split, OPEN, other, own, active, hole="split-ids")
    seeded = _call("seed_range_state", range=ROOT, next_offset=1, min_seq=1)
    yield _probe(FETCH, OPEN, *SEALED, seeded, PLAN, LISTED, hole="partial-view")
    older = (commands.RegisterSegment(ROOT, FIRST, (B1,), Offset(0)),)
    yield _probe("no-replay", OPEN, _call("replay_journal", commands=older), LISTED)
    yield _probe("keep-topics", OPEN, _with_a_new_vnode(), active)


def _of_calls() -> Iterator[Probe]:
    too_high = _call("seed_range_state", range=ROOT, next_offset=2, min_seq=1)
    yield _probe("open-at-edge", *SEALED, OPEN, too_high, PLAN)
    refused = _call("forget_sealed", range=ROOT, segment=FIRST, end_offset=1)
    yield _probe("pass-closed", OPEN, PRODUCE, _others(_seal(FIRST, 1)), refused, PLAN)
    unacknowledged = (
        PLAN,
        by_others("store_append", segment=FIRST, base_offset=1, records=RECORDS),
    )
    yield _probe("read-horizon", OPEN, PRODUCE, *unacknowledged, CONSUME)
    yield _probe("steady-horizon", OPEN, PRODUCE, RECORD_SEAL, PRODUCE, RECORD_SEAL, CONSUME)
    retired = (*SEALED, _others(commands.SplitRange(ROOT)), OPEN)
    pages = (_call("read_consume", range=each, cursor=START, max=5) for each in (LEFT, RIGHT))
    yield _probe("known-ends", *retired, *pages)
    known = _call("seed_range_state", range=ROOT, next_offset=1, min_seq=1)
    yield _probe(
        "any-replica", *SEALED, OPEN, known, by_others("store_drop", segment=FIRST), CONSUME
    )
    lost = _move(Fault("command", 0, Failed("timeout")))
    yield _probe("listed-replicas", OPEN, PRODUCE, lost, PLAN)


@cache
def probes() -> tuple[Probe, ...]:
    """Return all probes, the scenarios that detect which repairs a broker has.

    Those for the control plane come first, because the others depend on their results.
    """
    return (*_of_the_plane(), *_of_views(), *_of_calls())


Seen = Literal["repaired", "documented", "neither", "unsupported", "unseen"]
"""The result of a probe, a scenario that detects whether a broker has a repair.

It is `unseen` if the adapter only imitates the code that the repair changes.
"""


@dataclass(frozen=True, slots=True)
class Probed:
    """The results of the probes, the scenarios that detect which repairs a broker has."""

    seen: Mapping[str, Seen]
    """The result of each probe by its id; missing if the adapter broke down before that probe."""

    @property
    def repairs(self) -> frozenset[str]:
        """The repairs that the broker showed in at least one of the scenarios that test them."""
        found = {each.repair for each in probes() if self.of(each) == "repaired"}
        # A broker that replays nothing and fetches nothing just forgets its own commands.
        return frozenset(found if FETCH in found else found - {"no-replay"})

    def of(self, probe: Probe) -> Seen | None:
        """Return the result of a probe scenario, or None if it was not played."""
        return self.seen.get(probe.scenario.id)

    def has(self, repair: str) -> bool:
        """Return whether the broker followed a repair in every scenario that probes for it."""
        return all(self.of(each) == "repaired" for each in probes() if each.repair == repair)


def probed(
    obstacle: Callable[[Probe], Seen | None], play: Callable[[Scenario, Repairs], Finding | None]
) -> Probed:
    """Play the scenarios that detect a broker's repairs, and return their results.

    `obstacle` returns why a scenario cannot be played, or None. `play` returns the mismatch of a
    run, or None.
    """
    seen: dict[str, Seen] = {}
    for probe in probes():
        name, own = probe.scenario.id, probe.scenario.demanded
        if why := obstacle(probe):
            seen[name] = why
            continue
        others = (OF_FRONTENDS - OF_PLANE | Probed(seen).repairs) - own
        finding = play(probe.scenario, Repairs(others, own))
        if finding is None:
            seen[name] = "repaired"
        elif finding.outcome.startswith("error/"):
            break
        else:
            is_documented = play(probe.scenario, Repairs(others)) is None
            seen[name] = "documented" if is_documented else "neither"
    return Probed(seen)
