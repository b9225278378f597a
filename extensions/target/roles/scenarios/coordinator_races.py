"""The arranged races that only the test of a coordinator has. No frontend does its work there.

A race is a script for a `Stage`: a simulated cluster with frontends (f1, f2), stores (b1, ...),
vnodes (v1, ...) and a coordinator (c1). It asserts nothing itself, because each step is checked.
`begin` starts a request, `ask` also waits for its answer, and `coordinate` runs the coordinator.
Messages arrive unless they are selected: `lose` drops them, `hold` delays them until `release`,
`repeat` keeps a duplicate until then, and `is_cut` drops them from now on.

A *head* is a range's active segment. To *close* (or *roll*) it, a node *fences* its copies so that
they take no more batches, *levels* them by having the missing records (a *tail*) sent to the
shorter ones, and *seals* the segment at an end that a majority has.
"""

from collections.abc import Callable, Mapping
from functools import partial

from malachi_model.extensions.target.model.defects.arrangements import (
    KEEPS_NOTHING,
    first_replicas,
)
from malachi_model.extensions.target.model.defects.seeding import Arrangement, arranged
from malachi_model.extensions.target.model.playing.deadlines import BACKLOG_ROUNDS
from malachi_model.extensions.target.model.playing.liveness_driver import (
    RECOVERY_ROUNDS,
)
from malachi_model.extensions.target.model.playing.stage import (
    ROOT,
    TOPIC,
    Stage,
    batch,
    either,
    kind,
)
from malachi_model.extensions.target.model.simulator.actions import (
    DamageCopy,
    Elapse,
    Fire,
    LoseDisk,
    Restart,
    SetClock,
    Stop,
)
from malachi_model.extensions.target.roles.scenarios.races import races_in
from malachi_model.extensions.target.roles.scenarios.real_values import DAY_MS, TODAY
from malachi_model.extensions.target.roles.scenarios.value_races import ONE_RECORD
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.values import Policy
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    SealTopic,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Millis,
    PolicyName,
)

AGE_MS = 60 * DAY_MS
"""A limit of age that does not fit 32 bits."""
POLICIES = Map(
    {
        PolicyName("for-ever"): Policy(),
        PolicyName("months"): Policy(retention=RetentionPolicy(max_age_ms=Millis(AGE_MS))),
        PolicyName("no-time"): Policy(retention=RetentionPolicy(max_age_ms=Millis(0))),
        PolicyName("gibibytes"): Policy(retention=RetentionPolicy(max_bytes=ByteSize(2**32 + 1))),
        PolicyName("spread"): Policy("rack"),
        PolicyName("hard"): Policy("rack", 3),
    }
)


def _work_until(stage: Stage, is_done: Callable[[], bool], *suspects: Broker) -> None:
    """Let c1 work until something is done, or for longer than it may put anything off."""
    for _ in range(BACKLOG_ROUNDS + 2 * RECOVERY_ROUNDS):
        if is_done():
            return
        stage.coordinate(1, suspects)


def _await_seal(stage: Stage, *suspects: Broker) -> None:
    """Run the coordinator, which suspects these brokers, until it has sealed the active segment."""
    _work_until(stage, lambda: stage.truth.log(ROOT).head is None, *suspects)


def _bind(stage: Stage, policy: str) -> None:
    """Give the topic one of the `POLICIES`, or an unknown one."""
    stage.ask(BindTopicPolicy(TOPIC, PolicyName(policy)))


@arranged(segment_max_bytes=2 * ONE_RECORD, segment_max_age_ms=AGE_MS)
def each_cause_to_close_a_head(stage: Stage) -> None:
    """One head after the other has just one cause to be closed."""
    stage.do(Elapse(TODAY))
    stage.produce("a")
    stage.do(SetClock("c1", -DAY_MS))
    stage.coordinate(2)
    stage.do(SetClock("c1", 0))
    stage.do(Elapse(AGE_MS - DAY_MS))
    stage.coordinate(2)
    stage.do(Elapse(DAY_MS))
    _await_seal(stage)
    stage.produce("a")
    _await_seal(stage, stage.brokers()[0])
    causes: tuple[Callable[[], object], ...] = (
        lambda: stage.produce("b"),
        lambda: stage.do(Restart(stage.brokers()[0])),
        lambda: stage.do(Restart(stage.brokers()[-1])),
        lambda: stage.do(DamageCopy(stage.brokers()[1], stage.segment().id)),
        lambda: stage.do(LoseDisk(stage.brokers()[-1])),
        lambda: stage.begin(SealTopic(TOPIC), lose=kind("Fence")),
    )
    for cause in causes:
        stage.coordinate(2)
        stage.produce("a")
        cause()
        _await_seal(stage)


@arranged()
def levelling_without_the_longest_copy(stage: Stage) -> None:
    """Three copies have three ends, and the primary reaches no other store."""
    primary, _, last = first_replicas(stage)
    stage.produce("a", lose=kind("Replicate", to=last))
    stage.begin(batch("b"), lose=kind("Replicate"))
    stage.do(Stop("f1"))
    stage.is_cut = kind("Tail", sender=primary)
    _await_seal(stage, primary)


@arranged(brokers=4, replicas=4)
def two_ends_of_four_copies(stage: Stage) -> None:
    """Half of the copies have a batch, and the first orders to seal are lost."""
    primary, _, *short = first_replicas(stage)
    stage.begin(batch("a"), lose=either(*(kind("Replicate", to=each) for each in short)))
    stage.do(Stop("f1"))
    stage.coordinate(3, [primary], lose=kind("RecordSeal"), repeat=kind("Fenced"))
    stage.release()
    _await_seal(stage, primary)


def _is_whole_everywhere(stage: Stage) -> bool:
    """Whether each replica of the last segment has a copy of it again."""
    segment = stage.segment()
    return all(stage.truth.copy_on(disk, segment) is not None for disk in segment.replicas)


@arranged()
def each_source_cut_off(stage: Stage) -> None:
    """A copy is damaged, and one of its two sources cannot reach it."""
    for place in (0, 1, 0, 1):
        stage.produce("a")
        stage.roll()
        *sources, damaged = stage.brokers()
        stage.do(DamageCopy(damaged, stage.segment().id))
        stage.is_cut = kind("Tail", sender=sources[place])
        _work_until(stage, partial(_is_whole_everywhere, stage))


@arranged()
def primary_without_its_fence(stage: Stage) -> None:
    """A segment is sealed, and the copy of its primary stays open."""
    stage.produce("a")
    primary = stage.brokers()[0]
    stage.roll(lose=kind("Fence", to=primary))
    _work_until(stage, lambda: not stage.network.store_of(primary).leads)


@arranged(policies=POLICIES, default_policy=KEEPS_NOTHING)
def retention_under_each_policy(stage: Stage) -> None:
    """The default keeps nothing. Other policies keep a segment, one to the very millisecond."""
    stage.do(Elapse(TODAY))
    _bind(stage, "for-ever")
    stage.produce("a")
    stage.roll()
    sealed_at = stage.network.now
    for policy in ("for-ever", "gibibytes", "months"):
        _bind(stage, policy)
        stage.coordinate(3)
    for age in (-DAY_MS, 2**31, AGE_MS, AGE_MS + 1):
        stage.do(SetClock("c1", sealed_at + age - stage.network.now))
        stage.do(Fire("c1"))
        stage.deliver()
    stage.do(SetClock("c1", 0))
    for policy in ("misspelt", "constructor", "no-time"):
        _bind(stage, policy)
        stage.produce("b")
        stage.roll()
        stage.coordinate(3)


@arranged(policies=POLICIES)
def seals_under_a_clock_that_goes_back(stage: Stage) -> None:
    """A later segment seems older than the one before it. Then the topic is created again."""
    stage.do(Elapse(TODAY))
    _bind(stage, "months")
    for skew in (-2 * AGE_MS, 0, -2 * AGE_MS):
        stage.do(SetClock("v1", skew))
        stage.produce("a")
        stage.roll()
    stage.coordinate(3)
    stage.ask(DeleteTopic(TOPIC))
    stage.ask(CreateTopic(TOPIC, 1))
    stage.coordinate(3)


@arranged(brokers=6, racks="aaabc", policies=POLICIES)
def moves_under_each_policy(stage: Stage) -> None:
    """A segment in one rack gets a hard and a soft policy, while other racks are suspected."""
    others = stage.network.layout.brokers[3:]
    stage.tick("f1", suspects=others)
    stage.produce("a")
    _bind(stage, "hard")
    stage.coordinate(6, [stage.brokers()[-1], *others[1:]])
    for policy, suspects in (("hard", ()), ("hard", others[1:]), ("spread", others[1:])):
        _bind(stage, policy)
        stage.coordinate(5, suspects)


COORDINATOR_RACES: Mapping[str, Arrangement] = races_in(globals())
"""By name."""
