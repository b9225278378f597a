"""The runs about policies, racks and load. Most of their work is in the liveness phase."""

from dataclasses import replace

from malachi_model.checker.model.defects.target.arrangements import BIND
from malachi_model.checker.model.defects.target.seeding import Arrangement, arranged
from malachi_model.checker.model.network.actions import Elapse, Stop
from malachi_model.checker.model.network.service import Serve
from malachi_model.checker.model.network.stage import TOPIC, Stage, small_layout
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.values import Policy
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker

HOUR_MS = 3_600_000
PLAN = Serve(0, (TOPIC,))
THREE_RACKS = Policy("rack", 3)


@arranged(
    default_policy=Policy(retention=RetentionPolicy(max_age_ms=HOUR_MS)),
    policies=Map({BIND.policy: Policy()}),
)
def paused_coordinator(stage: Stage) -> None:
    """A coordinator reads a topic and pauses, while the topic gets a policy that keeps all."""
    stage.produce("a")
    stage.roll()
    stage.tick("c1")
    stage.ask(BIND)
    stage.do(Elapse(2 * HOUR_MS))
    stage.tick("c1")


def _one_coordinator(stage: Stage) -> None:
    """Only one coordinator runs, so no other makes up for its mistakes."""
    stage.do(Stop("c2"))


def _two_dead_brokers(stage: Stage) -> None:
    """Two of five brokers die, and nobody retires them."""
    for broker in ("b4", "b5"):
        stage.do(Stop(Broker(broker), is_final=True))


def _one_record(stage: Stage) -> None:
    """A producer writes one record, and nothing fails."""
    stage.produce("a")


busy_healing = Arrangement(small_layout(), _one_coordinator, replace(PLAN, heals_under_load=True))
healing_through_a_small_window = replace(
    busy_healing, layout=small_layout(healing_window=1, healing_patience=1)
)
crowd = Arrangement(
    small_layout(segment_max_bytes=100), _one_record, replace(PLAN, serves_a_crowd=True)
)
retirement_beside_the_dead = Arrangement(
    small_layout(5), _two_dead_brokers, replace(PLAN, retires_brokers=True)
)
retirement_of_a_rack = Arrangement(
    small_layout(5, "aaabc", default_policy=THREE_RACKS),
    _one_record,
    replace(PLAN, retires_brokers=True),
)


@arranged(brokers=4, racks="abca", default_policy=THREE_RACKS)
def spare_beside_a_dead_rack(stage: Stage) -> None:
    """The only broker of one rack dies, and another rack has a spare."""
    stage.do(Stop(Broker("b3"), is_final=True))


def _disagreement(seed: int) -> Arrangement:
    layout = small_layout(4, "aabc", grace=2, default_policy=Policy("rack"))
    return Arrangement(layout, _one_record, replace(PLAN, seed=seed, suspects_a_live_broker=True))


# The seed of the plan decides which nodes suspect the live broker.
frontend_suspects_a_rack = _disagreement(0)
coordinators_suspect_a_rack = _disagreement(3)
