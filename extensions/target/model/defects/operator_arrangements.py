"""The runs in which disks and brokers come and go, beside a proposal, a move or a check of health.

Unlike those of `arrangements`, they need revision 2.

`stage.coordinate(n, suspects)` gives the coordinator c1 and the vnodes n ticks. `stage.ask` waits
for its answer, unlike `stage.begin`. Messages selected by `hold=`, and duplicates of those selected
by `repeat=`, arrive at `stage.release()`. A liveness phase follows each run.

In `@arranged`, `racks` has a letter for each broker's rack, `newcomers` counts stores that have yet
to join, and `grace` is the ticks for which a suspected broker keeps its copies. A *proposal* is a
new segment whose disks have yet to answer a `Probe` with `Present`. A `Tail` brings a short copy
its missing records.
"""

from malachi_model.extensions.target.model.defects.arrangements import (
    ADD_VNODE,
    BIND,
    FIRST,
    KEEPS_NOTHING,
    acknowledge_without_one,
    first_replicas,
)
from malachi_model.extensions.target.model.defects.seeding import arranged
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
    LoseDisk,
    Restart,
    Stop,
)
from malachi_model.reference.target.messages import AddBroker, CheckHealth, RetireBroker, Roll
from malachi_model.reference.target.store import SMALL_TAIL_BYTES
from malachi_model.reference.target.values import Disk, Policy
from malachi_model.spec.commands import DeleteTopic, SealTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker

ADD_BROKER = AddBroker(Disk(Broker("b4"), 0))


def _kill_a_majority(stage: Stage) -> None:
    """Let two of the brokers die that the first segment would get."""
    for broker in first_replicas(stage)[:2]:
        stage.do(Stop(broker, is_final=True))


def _seal_a_record(stage: Stage) -> list[Broker]:
    """Seal a segment with one record, and return its brokers."""
    stage.produce("a")
    stage.roll()
    return stage.brokers()


def _spare(stage: Stage) -> Broker:
    # The spare is a broker outside the newest segment's replica set.
    return min(set(stage.network.layout.brokers) - set(stage.brokers()))


# Opening a head.


@arranged(brokers=5)
def opening_on_dead_brokers(stage: Stage) -> None:
    """Two brokers are dead, and a frontend that suspects nobody asks for an active segment."""
    _kill_a_majority(stage)
    stage.begin(batch("a"))


@arranged()
def opening_on_lost_disks(stage: Stage) -> None:
    """Two brokers have empty disks, which the vnode does not know when it places a segment."""
    for broker in first_replicas(stage)[:2]:
        stage.do(LoseDisk(broker))
    stage.begin(batch("a"))


@arranged(brokers=5)
def late_answers_to_a_probe(stage: Stage) -> None:
    """A restart ends a proposal, two of its brokers die, and their answers reach the next one."""
    stage.begin(batch("a"), hold=kind("Present"))
    stage.do(Restart("v1"))
    _kill_a_majority(stage)
    stage.begin(batch("b"), "f2")
    stage.release()


@arranged()
def seal_during_a_proposal(stage: Stage) -> None:
    """A topic is sealed while the answers to a probe are under way."""
    stage.begin(batch("a"), hold=kind("Present"))
    stage.ask(SealTopic(TOPIC), "f2")
    stage.release()


@arranged(brokers=4, racks="aabc", default_policy=Policy("rack", 3))
def racks_miss_their_probes(stage: Stage) -> None:
    """The only brokers of two racks miss their probes, until the vnode drops the proposal."""
    unheard = either(kind("Probe", to="b3"), kind("Probe", to="b4"))
    stage.begin(batch("a"), lose=unheard)
    for _ in range(stage.network.layout.settings.patience):
        stage.tick("v1", lose=unheard)


# Closing a head.


@arranged()
def failover_loses_a_large_tail(stage: Stage) -> None:
    """The primary dies, and a large record is lost on its way from one follower to the other."""
    primary, _, short = first_replicas(stage)
    stage.produce("a" * SMALL_TAIL_BYTES, lose=kind("Replicate", to=short))
    stage.do(Stop(primary, is_final=True))
    stage.begin(Roll(ROOT), lose=kind("Tail"))


# Moves and the sweep.


@arranged(brokers=4)
def move_from_the_last_copy(stage: Stage) -> None:
    """A move lists a spare that was just lost, instead of the only complete copy."""
    # The primary and one follower have the record, and the third replica stays short throughout.
    primary, follower, short = acknowledge_without_one(stage)
    stage.roll(lose=kind("Fence", to=short))
    stage.coordinate(4, [primary], lose=kind("Tail", to=short), hold=kind("MoveReplica"))
    stage.do(LoseDisk(_spare(stage)))
    stage.do(LoseDisk(follower))
    stage.release()
    stage.coordinate(2, lose=kind("Tail"))


@arranged(brokers=4)
def sweep_with_old_reports(stage: Stage) -> None:
    """A spare and a replica report complete copies, and lose them before a move lists the spare."""
    primary, follower, _ = _seal_a_record(stage)
    stage.coordinate(3, [primary])
    # The stores report at once, but all messages to the vnode wait, among them the move.
    stage.tick("c1", suspects=[primary], hold=kind(None, to="v1"))
    stage.do(LoseDisk(_spare(stage)))
    stage.do(LoseDisk(follower))
    stage.release()
    stage.tick("c1")


@arranged()
def lost_transfer(stage: Stage) -> None:
    """The records for a short copy are lost, and no other coordinator runs."""
    stage.do(Stop("c2"))
    acknowledge_without_one(stage)
    stage.roll(lose=kind("Tail"))
    stage.coordinate(2, lose=kind("Tail"))


@arranged(brokers=4, grace=8)
def short_absence(stage: Stage) -> None:
    """A broker with a sealed segment is suspected for half of its grace period."""
    stage.coordinate(4, suspects=_seal_a_record(stage)[:1])


@arranged(brokers=4, grace=2)
def long_absence(stage: Stage) -> None:
    """A broker with a sealed segment dies, and its grace period runs out."""
    stage.do(Stop(_seal_a_record(stage)[0], is_final=True))


@arranged(default_policy=KEEPS_NOTHING)
def undefined_policy(stage: Stage) -> None:
    """A topic is bound to a policy that is not defined, and the default one keeps nothing."""
    stage.ask(BIND)
    _seal_a_record(stage)
    stage.coordinate(2)


@arranged(default_policy=KEEPS_NOTHING)
def late_order_after_expiry(stage: Stage) -> None:
    """The order to remove a segment arrives after that of the next, and a stale frontend writes."""
    _seal_a_record(stage)
    stage.coordinate(3, hold=kind("Remove"))
    stage.produce("b", "f2")
    stage.roll()
    stage.coordinate(3)
    stage.release()
    stage.begin(batch("c"), "f2")


@arranged()
def late_tail_after_expiry(stage: Stage) -> None:
    """The records for a short copy arrive when the topic is deleted and swept."""
    acknowledge_without_one(stage)
    stage.roll(lose=kind("Tail"))
    stage.coordinate(2, hold=kind("Tail"))
    stage.ask(DeleteTopic(TOPIC))
    stage.coordinate(4, lose=kind("Tail"))
    stage.release()


# Brokers that join and retire.


@arranged(newcomers=1)
def refused_retirement(stage: Stage) -> None:
    """One of three brokers is to retire, and that message arrives again when there are four."""
    stage.ask(RetireBroker(Broker("b1")), repeat=kind("Forward"))
    stage.ask(ADD_BROKER)
    stage.release()


@arranged(newcomers=1)
def replaced_broker(stage: Stage) -> None:
    """A broker joins, one with a sealed segment retires, and the operator asks for the health."""
    leaving = _seal_a_record(stage)[0]
    stage.ask(ADD_BROKER)
    stage.ask(RetireBroker(leaving))
    stage.begin(CheckHealth())


@arranged(newcomers=1)
def late_membership(stage: Stage) -> None:
    """A vnode hears again of a broker that has joined, after another has retired."""
    stage.ask(ADD_VNODE)
    stage.ask(ADD_BROKER, repeat=kind("Members", to="v2"))
    stage.ask(RetireBroker(first_replicas(stage)[0]))
    stage.ask(CheckHealth())
    stage.release()
    stage.begin(batch("a"))


@arranged(brokers=4)
def handover_after_a_retirement(stage: Stage) -> None:
    """A dead broker is retired, and a health check passes. Then a new vnode opens a segment."""
    dead = first_replicas(stage)[-1]
    stage.do(Stop(dead, is_final=True))
    stage.ask(RetireBroker(dead))
    stage.begin(CheckHealth())
    stage.ask(ADD_VNODE)
    stage.begin(batch("a"))


@arranged(newcomers=1)
def lost_membership(stage: Stage) -> None:
    """A broker joins, and the news of that to the second vnode is lost."""
    stage.ask(ADD_VNODE)
    stage.ask(ADD_BROKER, lose=kind("Members"))


@arranged(racks="ab", newcomers=1, default_policy=Policy("rack"), grace=8)
def view_before_the_membership(stage: Stage) -> None:
    """A coordinator sees a new broker in a segment, and does not know that it adds a rack."""
    stage.ask(AddBroker(ADD_BROKER.disk, Map(rack="c")))
    stage.tick("f1", suspects=[Broker("b2")])
    _seal_a_record(stage)
    stage.coordinate(4, lose=kind("Members"))


@arranged(racks="aab", newcomers=1, default_policy=Policy("rack"), grace=8)
def inventory_before_the_membership(stage: Stage) -> None:
    """A restarted coordinator gets late inventories of a new broker, which shares a rack."""
    _seal_a_record(stage)
    stage.ask(AddBroker(ADD_BROKER.disk, Map(rack="a")))
    question = kind("ListCopies", to=ADD_BROKER.disk.broker)
    stage.coordinate(2, hold=question)
    stage.do(Restart("c1"))
    # Each duplicate of the old question brings an inventory, while the news of the broker is lost.
    for _ in range(3):
        stage.release(repeat=question)
        stage.tick("c1", lose=kind("Members"))


# Health.


@arranged(brokers=4)
def health_with_a_dead_broker(stage: Stage) -> None:
    """A broker without copies is dead and not retired, and the operator asks for the health."""
    stage.do(Stop(first_replicas(stage)[-1], is_final=True))
    stage.ask(CheckHealth())


@arranged()
def health_with_an_unknown_disk(stage: Stage) -> None:
    """The vnode has not heard of a new, empty disk, and opens a segment after a health check."""
    stage.do(LoseDisk(first_replicas(stage)[-1]))
    stage.begin(CheckHealth())
    stage.begin(batch("a"), lose=kind("Formatted"))


@arranged()
def health_with_a_lost_disk(stage: Stage) -> None:
    """A segment of the second vnode lists a lost disk, and the operator asks for the health."""
    stage.ask(ADD_VNODE)
    stage.do(LoseDisk(_seal_a_record(stage)[0]))
    stage.tick("v1", "v2")
    stage.begin(CheckHealth())


@arranged()
def health_with_a_short_copy(stage: Stage) -> None:
    """A copy ends below its seal, and the operator asks for the health."""
    acknowledge_without_one(stage)
    stage.roll(lose=kind("Tail"))
    stage.ask(CheckHealth())


@arranged()
def health_with_a_damaged_copy(stage: Stage) -> None:
    """A copy is damaged between two checks of health, and its first report arrives again."""
    broker = _seal_a_record(stage)[0]
    report = kind("Inventory", sender=broker)
    stage.begin(CheckHealth(), repeat=report)
    stage.do(DamageCopy(broker, FIRST))
    stage.begin(CheckHealth(), hold=report)
    stage.release()


@arranged(brokers=4)
def late_move_after_a_yes(stage: Stage) -> None:
    """A spare loses its disk, a health check passes, and then a move to that disk arrives."""
    stage.coordinate(4, suspects=_seal_a_record(stage)[:1], hold=kind("MoveReplica"))
    stage.do(LoseDisk(_spare(stage)))
    stage.tick("v1")
    stage.ask(CheckHealth())
    stage.release()
