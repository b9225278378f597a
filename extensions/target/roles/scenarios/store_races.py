"""The arranged races that only the test of a store has: large tails, and their reminders.

A store that is asked again for a large tail sends only a *reminder*, which has no records. If the
receiver still lacks them, it replies `Resend`. A *head* is a range's active segment. To *close* (or
*roll*) it, a node *fences* its copies so that they take no more batches, *levels* them by having
the missing records (a *tail*) sent to the shorter ones, and *seals* the segment at an end that a
majority has.

A race is a script for a `Stage`: a simulated cluster with frontends (f1, f2), stores (b1, ...),
vnodes (v1, ...) and a coordinator (c1). It asserts nothing itself, because each step is checked.
`begin` starts a request, `ask` also waits for its answer, and `coordinate` runs the coordinator.
Messages arrive unless they are selected: `lose` drops them, `hold` delays them until `release`,
`repeat` keeps a duplicate until then, and `is_cut` drops them from now on.
"""

from collections.abc import Mapping
from dataclasses import replace

from malachi_model.extensions.target.model.defects.arrangements import first_replicas
from malachi_model.extensions.target.model.defects.seeding import Arrangement, arranged
from malachi_model.extensions.target.model.playing.stage import (
    TOPIC,
    Stage,
    batch,
    either,
    kind,
    small_layout,
)
from malachi_model.extensions.target.model.simulator.actions import (
    DamageCopy,
    Restart,
    Stop,
)
from malachi_model.extensions.target.model.simulator.nodes import OldTopic
from malachi_model.extensions.target.roles.scenarios.races import races_in
from malachi_model.reference.target.store import SMALL_TAIL_BYTES
from malachi_model.reference.target.values import Span
from malachi_model.spec.commands import (
    DeleteTopic,
)
from malachi_model.spec.vocabulary import (
    Broker,
)

SMALL = "v" * (SMALL_TAIL_BYTES - Span(0, batch("").records).size)
"""The value of the largest record that makes a small tail."""


def _lost_tails_of_a_head(stage: Stage) -> None:
    """Tails for two followers are lost, and reminders meet short, damaged and level copies."""
    stage.begin(batch(SMALL + "v"), "f2", lose=kind("Replicate"))
    stage.do(Stop("f2"))
    primary, follower, last = stage.brokers()
    for unheard in (follower, last):
        stage.is_cut = either(kind("Fence", to=unheard), kind("RecordSeal"))
        stage.coordinate(2, [primary], lose=kind("Tail"))
        stage.coordinate(2, [primary], hold=kind("Resend"), repeat=kind("Tail"))
    stage.do(DamageCopy(last, stage.segment().id))
    stage.release(kind("Resend"))
    stage.release()


def _lost_tails_of_healing(stage: Stage) -> None:
    """Tails on both sides of the limit are lost. Their source restarts, and loses its copy."""
    for value in (SMALL, SMALL + "v", SMALL * 5):
        stage.produce(value)
        stage.roll()
        stage.do(DamageCopy(Broker("b2"), stage.segment().id))
    late = either(kind("SendTail"), kind("Tail"), kind("Resend"))
    stage.coordinate(3, lose=kind("Tail"))
    stage.coordinate(1, hold=kind("Resend"))
    stage.do(Restart("b1"))
    stage.release()
    stage.coordinate(2, lose=kind("Tail"))
    stage.coordinate(2, repeat=late)
    stage.do(DamageCopy(Broker("b1"), stage.segment().id))
    stage.coordinate(3)
    stage.held -= {each for each in stage.held if each.kind == "SendTail"}
    stage.deliver()
    stage.ask(DeleteTopic(TOPIC))
    stage.coordinate(3)
    stage.release()


@arranged(brokers=4, replicas=4)
def tail_of_a_source_that_grows(stage: Stage) -> None:
    """A source grows after its tail was lost. Its reminders meet a damaged copy."""
    primary, _, third, last = first_replicas(stage)
    stage.is_cut = either(kind("Replicate", to=third), kind("Replicate", to=last))
    stage.begin(batch(SMALL * 2), "f2")
    stage.begin(batch("b"), "f2", lose=kind("Replicate"))
    stage.do(Stop("f2"))
    lost = either(kind("Tail", to=third), kind("Tail", to=last))
    stage.coordinate(2, [primary], lose=lost)
    stage.coordinate(1, [primary], hold=lost)
    stage.do(DamageCopy(last, stage.segment().id))
    stage.release()


_AT_AN_EDGE = (OldTopic(TOPIC, next_offset=10**18 - 1),)
lost_tails_of_a_head = Arrangement(
    replace(small_layout(), topics=_AT_AN_EDGE), _lost_tails_of_a_head
)
lost_tails_of_healing = Arrangement(
    small_layout(brokers=2, replicas=2, healing_patience=1), _lost_tails_of_healing
)

STORE_RACES: Mapping[str, Arrangement] = races_in(globals())
"""By name."""
