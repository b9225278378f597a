"""The runs about policies, racks and load. Most of their work is in the liveness phase.

So a function's body often only prepares the cluster, and the flags of the plan in
`@arranged(plan, **settings)` cause what its docstring describes:
- `heals_under_load`: a copy is damaged, and must be healed while producers keep writing.
- `serves_a_crowd`: producers compete for one range, and none may time out.
- `adds_a_vnode`: a vnode joins late in a broker's grace period.
- `retires_brokers`: an operator retires every live broker that the cluster lets go.
- `suspects_a_live_broker`: some nodes keep a false suspicion, and the cluster must come to rest.

Stopping c2 leaves c1 as the only coordinator. `racks="aabc"` gives the racks of b1 to b4, and
`BIND` binds the topic to the policy `BIND.policy`. `Policy("rack", 3)` demands three racks for each
segment, and `Policy("rack")` only prefers different ones.
"""

from collections.abc import Callable
from dataclasses import replace

from malachi_model.extensions.target.model.defects.arrangements import BIND
from malachi_model.extensions.target.model.defects.seeding import LIGHT_LOAD, Arrangement, arranged
from malachi_model.extensions.target.model.playing.stage import TOPIC, Stage, kind, small_layout
from malachi_model.extensions.target.model.simulator.actions import Elapse, Producer, Serve, Stop
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.messages import RetireBroker
from malachi_model.reference.target.values import Policy
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker, TopicName

HOUR_MS = 3_600_000
QUIET_TOPIC = TopicName("u")
THREE_RACKS = Policy("rack", 3)
HIGH_PATIENCE = 8
"""As long as the default `timeout`, so that whatever waits for `patience` comes too late."""
SCRIPTED = replace(LIGHT_LOAD, busy_rounds=0, is_random=False)
"""A liveness phase that draws nothing, for the defects that only some seeds would show."""


@arranged(
    default_policy=Policy(retention=RetentionPolicy(max_age_ms=HOUR_MS)),
    policies=Map({BIND.policy: Policy()}),
)
def paused_coordinator(stage: Stage) -> None:
    """A coordinator reads a topic and pauses, while the topic gets a policy that keeps all."""
    stage.produce("a")
    stage.roll()
    # The first tick fetches a view, and the second acts on it two hours later.
    stage.tick("c1")
    stage.ask(BIND)
    stage.do(Elapse(2 * HOUR_MS))
    stage.tick("c1")


@arranged(
    brokers=4, racks="aabc", default_policy=Policy("rack"), policies=Map({BIND.policy: THREE_RACKS})
)
def move_under_an_old_policy(stage: Stage) -> None:
    """A move away from the only broker of a rack arrives after the topic has come to need it."""
    stage.produce("a")
    stage.roll()
    stage.coordinate(4, suspects=[Broker("b4")], hold=kind("MoveReplica"))
    stage.ask(BIND)
    stage.release()


@arranged(replace(LIGHT_LOAD, heals_under_load=True))
def busy_healing(stage: Stage) -> None:
    """A transfer is lost in a busy cluster, and no second coordinator makes up for that."""
    stage.do(Stop("c2"))


@arranged(replace(LIGHT_LOAD, heals_under_load=True), healing_window=1, healing_patience=1)
def healing_through_a_small_window(stage: Stage) -> None:
    """A transfer is lost, while new segments fill the only coordinator's window at each tick."""
    stage.do(Stop("c2"))


@arranged(
    replace(LIGHT_LOAD, names=(TOPIC, QUIET_TOPIC), heals_under_load=True),
    healing_window=1,
    healing_patience=1,
)
def healing_beside_a_busy_topic(stage: Stage) -> None:
    """A copy of the topic u is damaged, while new segments of t fill the window at each tick."""
    stage.do(Stop("c2"))
    stage.ask(CreateTopic(QUIET_TOPIC, 1))


@arranged(replace(LIGHT_LOAD, adds_a_vnode=True), brokers=4, grace=30)
def vnode_joins_during_a_grace_period(stage: Stage) -> None:
    """A broker dies, and its topic moves to a new vnode just before the grace period ends."""
    stage.do(Stop("c2"))
    stage.produce("a")
    stage.roll()
    stage.do(Stop(stage.brokers()[0], is_final=True))


def _crowd_of(*producers: tuple[str, int], pause: int = 0) -> Serve:
    """Plan a crowd. Each producer is a frontend, and the number of message delays until it starts.

    Only some rhythms starve a producer. If an edit adds or saves a round trip, try other starts.
    """
    crowd = tuple(Producer(frontend, start) for frontend, start in producers)
    return replace(SCRIPTED, serves_a_crowd=True, crowd=crowd, crowd_pause=pause)


@arranged(_crowd_of(("f1", 14), ("f1", 5), ("f1", 12), ("f1", 11)), segment_max_bytes=100)
def crowd(stage: Stage) -> None:
    """Several producers compete for one range, and each batch fills a segment."""
    stage.produce("a")


def _scattered(patience: int = 2) -> Callable[[Callable[[Stage], None]], Arrangement]:
    """Arrange a crowd at four frontends."""
    layout = replace(
        small_layout(replicas=1, segment_max_bytes=100, patience=patience),
        frontends=("f1", "f2", "f3", "f4"),
        coordinators=("c1",),
    )
    plan = _crowd_of(("f3", 4), ("f4", 17), ("f1", 19), ("f2", 19), pause=1)
    plan = replace(plan, varies_order=True, slow_frontends=("f2",))
    return lambda arrange: Arrangement(layout, arrange, plan)


@_scattered()
def scattered_producers(stage: Stage) -> None:
    """Four producers compete for one range, each through a frontend of its own."""
    stage.produce("a")


@_scattered(patience=HIGH_PATIENCE)
def scattered_producers_with_high_patience(stage: Stage) -> None:
    """One of four producers is always a message late, and `patience` is as long as `timeout`."""
    stage.produce("a")


def _on_unequal_links(
    plan: Serve, slow: tuple[str, ...] = ("f2",), patience: int = 2
) -> Callable[[Callable[[Stage], None]], Arrangement]:
    """Arrange a crowd in which the messages of the `slow` frontends arrive last."""
    plan = replace(plan, varies_order=True, slow_frontends=slow)
    return arranged(plan, replicas=1, segment_max_bytes=100, patience=patience)


@_on_unequal_links(_crowd_of(("f2", 0), ("f1", 7), ("f1", 8), ("f1", 9), ("f1", 0)))
def crowd_with_a_latecomer(stage: Stage) -> None:
    """A producer at the faster frontend asks for each segment just after it has opened."""
    stage.do(Stop("c2"))


@_on_unequal_links(_crowd_of(("f1", 0), ("f2", 0), ("f1", 0), ("f1", 0), pause=1))
def crowd_on_unequal_links(stage: Stage) -> None:
    """Producers compete for one range, and one frontend's messages always arrive first."""
    stage.do(Stop("c2"))


@_on_unequal_links(
    _crowd_of(("f1", 2), ("f2", 3), ("f1", 3), ("f2", 2), pause=1),
    slow=("f1", "f2"),
    patience=HIGH_PATIENCE,
)
def crowd_with_a_late_seal(stage: Stage) -> None:
    """A producer's seal arrives just after the next segment has opened, and `patience` is high."""
    stage.do(Stop("c2"))


@_on_unequal_links(
    _crowd_of(("f1", 2), ("f2", 3), ("f1", 3), ("f2", 2), pause=1), slow=("f1", "f2")
)
def crowd_with_an_overdue_producer(stage: Stage) -> None:
    """An overdue producer loses the race for each new segment, unless it has a lead."""
    stage.do(Stop("c2"))


@_on_unequal_links(_crowd_of(("f1", 0), ("f2", 2), ("f1", 4), ("f1", 0), ("f1", 4), pause=7))
def crowd_that_pauses(stage: Stage) -> None:
    """After a pause, a new batch reaches a frontend just when another has been told to yield."""
    stage.do(Stop("c2"))


@arranged(replace(LIGHT_LOAD, retires_brokers=True), brokers=5)
def retirement_beside_the_dead(stage: Stage) -> None:
    """Two of five brokers die, and an operator tries to retire the live ones."""
    for broker in ("b4", "b5"):
        stage.do(Stop(Broker(broker), is_final=True))


@arranged(
    replace(SCRIPTED, retires_brokers=True), brokers=5, racks="aaabc", default_policy=THREE_RACKS
)
def retirement_of_a_rack(stage: Stage) -> None:
    """An operator tries to retire the only broker of a rack that a policy needs."""
    stage.produce("a")


@arranged(
    brokers=4, racks="aaab", default_policy=Policy("rack"), policies=Map({BIND.policy: THREE_RACKS})
)
def retirement_under_an_unmet_policy(stage: Stage) -> None:
    """A topic demands three racks, and an operator tries to retire one of the two that exist."""
    stage.produce("a")
    stage.roll()
    stage.ask(BIND)
    stage.ask(RetireBroker(Broker("b4")))


@arranged(brokers=4, racks="abca", default_policy=THREE_RACKS)
def spare_beside_a_dead_rack(stage: Stage) -> None:
    """The only broker of one rack dies, and another rack has a spare."""
    stage.do(Stop(Broker("b3"), is_final=True))


def _with_a_false_suspicion(
    frontend: str | None = None,
) -> Callable[[Callable[[Stage], None]], Arrangement]:
    """Arrange a run on three racks, in which a frontend or else the coordinators are mistaken."""
    plan = replace(SCRIPTED, suspects_a_live_broker=True, mistaken_frontend=frontend)
    return arranged(plan, brokers=4, racks="aabc", grace=2, default_policy=Policy("rack"))


@_with_a_false_suspicion("f1")
def frontend_suspects_a_rack(stage: Stage) -> None:
    """A frontend keeps suspecting the only broker of a rack, which the coordinators reach."""
    stage.produce("a")


@_with_a_false_suspicion()
def coordinators_suspect_a_rack(stage: Stage) -> None:
    """The coordinators keep suspecting the only broker of a rack, which the frontends reach."""
    stage.produce("a")
