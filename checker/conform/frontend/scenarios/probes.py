"""Probes: short scenarios that a frontend answers differently with and without a repair.

They show which repairs and experimental fixes a frontend has. Every other scenario then holds it to
that one protocol, and the report says which bugs the repairs close.

A *repair* is one of our fixes for the known bugs of Malachi's protocol. For example, the probe for
`commit-upward` commits offset 2 and then offset 1. Only a frontend with that repair still shows 2.

A probe is first played with its repair required. If that fails, it is played with the repair
forbidden, to tell the documented behaviour from one that is simply wrong.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import Literal

from malachi_model.checker.calls.calls import Mode, plain_options
from malachi_model.checker.calls.environment import Injected, new_backend
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.conform.frontend.checking.mismatches import BREAKDOWNS, CallMismatch
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    Step,
    ViewOf,
    foreign_step,
    outer_event,
)
from malachi_model.checker.conform.frontend.checking.trial_fixes import TrialFix
from malachi_model.checker.conform.frontend.checking.variants import (
    FETCH,
    HORIZON,
    OF_FRONTENDS,
    LocalFixes,
    Repairs,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.rules.repairs import OF_PLANE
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


@dataclass(frozen=True, slots=True)
class RepairProbe:
    """A scenario that shows whether a frontend has a repair."""

    repair: str
    scenario: Scenario
    protocol_bug: str = ""
    """The bug that this scenario tests; set only if several scenarios test the repair."""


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


def _make_probe(repair: str, *steps: Step, mode: Mode = "raft", bug: str = "") -> RepairProbe:
    """Return the probe for a repair: a scenario that creates the topic, then takes `steps`."""
    rule_id, name = REPAIRS[repair].rule_id, "-".join(filter(None, ("repair", repair, bug)))
    scenario = Scenario(
        name, new_backend(mode), (CREATED, *steps), (rule_id,), sentence_of(rule_id)
    )
    return RepairProbe(repair, replace(scenario, demanded=frozenset({repair})), bug)


def _control_plane_probes() -> Iterator[RepairProbe]:
    """Yield the scenarios that detect repairs to the control plane's command handling.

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


def _view_probes() -> Iterator[RepairProbe]:
    """Yield the scenarios that detect repairs to how a frontend updates its view."""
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


def _call_probes() -> Iterator[RepairProbe]:
    """Yield the scenarios that detect repairs to single calls of a frontend."""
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
def probes() -> tuple[RepairProbe, ...]:
    """Return all probes, the scenarios that detect which repairs an implementation has.

    Those for the control plane come first, because the others depend on their results.
    """
    return (*_control_plane_probes(), *_view_probes(), *_call_probes())


def _view_fix_steps() -> Iterator[tuple[Step, ...]]:
    """Yield runs in which the control plane's reply and the frontend's own view disagree or not."""
    split = call_step("split_range", range=ROOT)
    halves = foreign_step(commands.SplitRange(ROOT))
    moving = foreign_step(commands.BeginMigration(TOPIC))
    yield OPEN, split, LISTED
    yield halves, OPEN, call_step("merge_ranges", first=LEFT, second=RIGHT), LISTED
    other = foreign_step(commands.SplitRange(LEFT))
    yield halves, OPEN, other, call_step("split_range", range=RIGHT), LISTED
    yield OPEN, register_step((B2,)), PRODUCE, LISTED
    twice = commands.CreateTopic(vocabulary.TopicName("u"), 2)
    yield OPEN, foreign_step(twice), call_step("create_topic", topic=twice.topic, bits=2), LISTED
    yield OPEN, moving, commit_step(1), LISTED
    yield OPEN, moving, call_step("bind_topic_policy", topic=TOPIC, policy="p"), LISTED
    yield OPEN, call_step("journal"), register_step((B2,)), PRODUCE, call_step("take_journal")


def _call_fix_steps() -> Iterator[tuple[Step, ...]]:
    """Yield a run for each experimental fix of a single call."""
    retired = (*SEALED, foreign_step(commands.SplitRange(ROOT)), OPEN)
    too_high = call_step("seed_range_state", range=ROOT, next_offset=2, min_seq=1)
    yield *retired, too_high, call_step("read_consume", range=LEFT, cursor=START, max=5)
    # The first seal has to lower the counter: never to do so is a mistake, and not this fix.
    yield OPEN, PRODUCE, PLAN, RECORD_SEAL, PRODUCE, RECORD_SEAL, PLAN
    yield *SEALED, OPEN, call_step("read", range=ROOT, offset=0, max=5)
    yield register_step((B1,)), OPEN, CONSUME
    lost, seal = Injected("command", 0, Failed("timeout")), seal_command(FIRST, 1)
    yield OPEN, PRODUCE, call_step("apply_heal_reply", lost, commands=(seal, seal)), LISTED
    fenced = outer_event("store_fence", segment=FIRST, start_offset=0)
    yield OPEN, PRODUCE, fenced, PRODUCE, LISTED
    yield (
        OPEN,
        PRODUCE,
        call_step("forget_sealed", range=ROOT, segment=FIRST, end_offset=1),
        LISTED,
    )
    yield register_step((B1,)), OPEN, RECORD_SEAL, PLAN


@cache
def fix_probes() -> tuple[Scenario, ...]:
    """Return scenarios that together tell the experimental fixes from each other and from none."""
    runs = (*_view_fix_steps(), *_call_fix_steps())
    return tuple(Scenario("fix", new_backend("raft"), (CREATED, *steps)) for steps in runs)


Seen = Literal["repaired", "documented", "neither", "unsupported", "unseen"]
"""The result of a probe, a scenario that detects whether a frontend has a repair.

It is `unseen` if the adapter only imitates the code that the repair changes.
"""


@dataclass(frozen=True, slots=True)
class ProbeResults:
    """The results of the probes, the scenarios that detect which repairs a frontend has."""

    seen: Mapping[str, Seen]
    """The result of each probe by its id; missing if the adapter broke down before that probe."""
    trials: tuple[TrialFix, ...] = ()
    """The experimental fixes that the frontend has."""
    certain: frozenset[str] = frozenset()
    """The repairs that it has in whole, and that no fix or free choice could be mistaken for."""
    undeclared: tuple[str, ...] = ()
    """The repairs that a frontend of today's protocol has, although `fixed` does not say so."""
    absent_bugs: tuple[str, ...] = ()
    """The bugs of today's protocol that the frontend lacks, although `fixed` does not say so."""
    fixes: LocalFixes | None = None
    """The declared fixes that are no repairs, once it is settled which lie in the frontend."""

    @property
    def repairs(self) -> frozenset[str]:
        """The repairs seen in at least one probe; `no-replay` counts only with `fetch-topic`."""
        found = {each.repair for each in probes() if self.result_of(each) == "repaired"}
        # A broker that replays nothing and fetches nothing just forgets its own commands.
        return frozenset(found if FETCH in found else found - {"no-replay"})

    @property
    def unconfirmed(self) -> frozenset[str]:
        """The repairs with a probe that has failed, or that the adapter only imitates."""
        lacking = {"documented", "neither", "unseen"}
        return frozenset(probe.repair for probe in probes() if self.result_of(probe) in lacking)

    @property
    def required(self) -> tuple[str, ...]:
        """The names of the repairs and fixes that the frontend has without declaring them."""
        # A frontend's own horizon is hidden, so too little of that repair is checked to name it.
        repairs = sorted(self.certain - {HORIZON})
        fixed = (*(fix.names[0] for fix in self.trials), *self.absent_bugs)
        return *repairs, *self.undeclared, *map(fix_name, fixed)

    def result_of(self, probe: RepairProbe) -> Seen | None:
        """Return the result of a probe scenario, or None if it was not played."""
        return self.seen.get(probe.scenario.id)

    def has_repair(self, repair: str) -> bool:
        """Return whether the frontend followed a repair in every scenario that probes for it."""
        return all(self.result_of(each) == "repaired" for each in probes() if each.repair == repair)


def fix_name(bug: str) -> str:
    """Return how `ProbeResults.required` names a fix that is no repair."""
    return f"the fix of {bug}"


def run_probes(
    known_result: Callable[[RepairProbe], Seen | None],
    play: Callable[[Scenario, Repairs], CallMismatch | None],
) -> ProbeResults:
    """Play the probes until the adapter breaks down, and return which repairs they found.

    `known_result` returns a result that needs no further run, such as `unsupported`, or None.
    `play` returns the mismatch of a run, or None.
    """
    seen: dict[str, Seen] = {}
    for probe in probes():
        name, own = probe.scenario.id, probe.scenario.demanded
        if result := known_result(probe):
            seen[name] = result
            continue
        # Allow any other repair of a frontend, but only those of the control plane that were found,
        # because they also change the control plane that the harness simulates.
        others = (OF_FRONTENDS - OF_PLANE | ProbeResults(seen).repairs) - own
        mismatch = play(probe.scenario, Repairs(others, own))
        if mismatch is None:
            seen[name] = "repaired"
        elif mismatch.outcome in BREAKDOWNS:
            break
        else:
            is_documented = play(probe.scenario, Repairs(others)) is None
            seen[name] = "documented" if is_documented else "neither"
    return ProbeResults(seen)
