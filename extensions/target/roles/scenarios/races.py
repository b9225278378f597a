"""The arranged races of a role's test: those that show the seeded defects, and some more.

A race is a script for a `Stage`: a simulated cluster with frontends (f1, f2), stores (b1, ...),
vnodes (v1, ...) and a coordinator (c1). It asserts nothing itself, because each step is checked.
`begin` starts a request, `ask` also waits for its answer, and `coordinate` runs the coordinator.
Messages arrive unless they are selected: `lose` drops them, `hold` delays them until `release`,
`repeat` keeps a duplicate until then, and `is_cut` drops them from now on.

A *head* is a range's active segment. To *close* (or *roll*) it, a node *fences* its copies so that
they take no more batches, *levels* them by having the missing records (a *tail*) sent to the
shorter ones, and *seals* the segment at an end that a majority has. A *handover* moves topics to a
new vnode (a shard of the control plane).
"""

from collections.abc import Mapping

from malachi_model.extensions.target.model.defects import arrangements
from malachi_model.extensions.target.model.defects.arrangements import ADD_VNODE, BIND, FIRST
from malachi_model.extensions.target.model.defects.catalogue import TARGET_DEFECTS
from malachi_model.extensions.target.model.defects.seeding import Arrangement, arranged
from malachi_model.extensions.target.model.playing.stage import (
    ROOT,
    TOPIC,
    Stage,
    batch,
    either,
    kind,
)
from malachi_model.extensions.target.model.simulator.actions import DamageCopy, LoseDisk, Restart
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import Disk, Policy, Span
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    MergeRanges,
    SealTopic,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    Cursor,
    Group,
    Offset,
    PolicyName,
    RangeId,
    Record,
    Sequence,
    TopicName,
    VnodeId,
)


def name_of(race: Arrangement) -> str:
    """Return the name under which a race is selected."""
    return race.arrange.__name__.strip("_").replace("_", "-")


def races_in(module: Mapping[str, object]) -> dict[str, Arrangement]:
    """Return the races among the variables of a module, by name."""
    return {name_of(each): each for each in module.values() if isinstance(each, Arrangement)}


def restart_all(stage: Stage) -> None:
    """Let each node crash and start again."""
    for node in stage.network.nodes:
        stage.do(Restart(node))


@arranged(bits=1, newcomers=1)
def every_operation(stage: Stage) -> None:
    """Clients make each kind of request, and each that is refused, and nothing fails."""
    low, high, merged, missing = (RangeId(TOPIC, Sequence(seq)) for seq in (1, 2, 3, 9))
    other, group = TopicName("u"), Group("g")
    records = (Record(None, b"\xff\x00"), Record(None, "é".encode() * 100))
    before_zero = Cursor(0, Offset(-1))
    invalid: tuple[m.Operation, ...] = (
        m.Produce(TOPIC, ()),
        m.Produce(TOPIC, (*records, Record(b"k", b"a"))),
        m.Consume(ROOT, before_zero, 1),
        m.Commit(group, ROOT, before_zero),
        m.AddVnode(VnodeId("v9")),
        CreateTopic(TopicName(""), 1),
        CreateTopic(other, 0),
        CreateTopic(other, 33),
        CreateTopic(TOPIC, 1),
        BindTopicPolicy(TOPIC, PolicyName("")),
        *(m.Produce(other, records), m.Describe(other), SealTopic(other), DeleteTopic(other)),
        BindTopicPolicy(other, None),
        *(m.Consume(missing, START, 1), m.Roll(missing), SplitRange(missing)),
        *(m.Commit(group, missing, Cursor(0, Offset(0))), m.GetCommitted(group, missing)),
        *(MergeRanges(missing, ROOT), MergeRanges(ROOT, missing), MergeRanges(ROOT, ROOT)),
    )
    life_cycle: tuple[m.Operation, ...] = (
        *(m.Produce(TOPIC, records), m.Roll(ROOT), BIND, ADD_VNODE),
        *(arrangements.commit(1), m.GetCommitted(group, ROOT)),
        *(SplitRange(ROOT), SplitRange(ROOT), SplitRange(low), batch("a")),
        *(m.Consume(low, START, 10), m.Consume(high, START, 10)),
        *(MergeRanges(high, low), MergeRanges(low, high), m.Consume(merged, START, 10)),
        *(SealTopic(TOPIC), SealTopic(TOPIC), batch("b"), m.Describe(TOPIC)),
        *(DeleteTopic(TOPIC), CreateTopic(TOPIC, 32), m.GetCommitted(group, ROOT)),
    )
    newcomer, first = Disk(Broker("b4"), 0), stage.network.layout.disks[0]
    membership_changes: tuple[m.Operation, ...] = (
        *(m.CheckHealth(), m.RetireBroker(newcomer.broker), m.RetireBroker(first.broker)),
        *(m.AddBroker(first), m.AddBroker(newcomer), m.AddBroker(newcomer)),
        *(m.AddBroker(newcomer, Map(rack="a")), m.AddBroker(Disk(newcomer.broker, 1))),
        *(m.RetireBroker(newcomer.broker), m.RetireBroker(newcomer.broker), m.AddBroker(newcomer)),
    )
    for operation in (
        *invalid,
        *life_cycle,
        *(membership_changes if stage.network.layout.newcomers else ()),
    ):
        stage.ask(operation)


@arranged()
def stores_tick(stage: Stage) -> None:
    """The timers of the stores fire while a batch waits for its followers."""
    stage.begin(batch("a"), lose=kind("Replicate"))
    stage.tick(*stage.network.layout.brokers)


@arranged()
def write_back_after_damage(stage: Stage) -> None:
    """A follower answers a fence, finds its copy damaged, and then gets the tail of the head."""
    stage.begin(batch("a"), lose=kind("Replicate"))
    _, follower, last = stage.brokers()
    stage.begin(m.Roll(ROOT), "f2", lose=kind("Fence", to=last), hold=kind("Tail"))
    stage.do(DamageCopy(follower, FIRST))
    stage.release()


@arranged(brokers=5, replicas=5)
def write_back_after_healing(stage: Stage) -> None:
    """The tail of a head reaches a copy that healing has made again, up to a lower seal."""
    primary, follower, *others = arrangements.first_replicas(stage)
    stage.begin(batch("a"), lose=either(*(kind("Replicate", to=each) for each in others)))
    stage.begin(batch("b"), lose=kind("Replicate"))
    stage.begin(m.Roll(ROOT), "f2", hold=kind("Tail"), lose=kind("Fence", to=others[0]))
    stage.roll("f2", lose=either(kind("Fence", to=primary), kind("Fence", to=follower)))
    stage.do(DamageCopy(follower, FIRST))
    stage.coordinate(2)
    stage.release()


@arranged()
def healing_after_damage(stage: Stage) -> None:
    """A short copy is damaged while the records that it lacked are on their way."""
    stage.produce("a")
    short = stage.brokers()[-1]
    stage.produce("b", lose=kind("Replicate", to=short))
    stage.roll(lose=kind("Fence", to=short))
    stage.coordinate(2, hold=kind("Tail"))
    stage.do(DamageCopy(short, FIRST))
    stage.release()


@arranged()
def short_copy_has_the_batch(stage: Stage) -> None:
    """A frontend looks for its batch, and only a copy that has it but lacks the next is asked."""
    primary, follower, short = arrangements.first_replicas(stage)
    stage.begin(batch("a"), lose=kind("Stored"))
    stage.produce("b", "f2", lose=kind("Replicate", to=short))
    stage.roll("f2", lose=kind("Fence", to=short))
    stage.tick("f1", lose=either(kind("Locate", to=primary), kind("Locate", to=follower)))


@arranged(brokers=4)
def late_orders_of_earlier_moves(stage: Stage) -> None:
    """A copy moves away and back, twice. Then all tails, moves and removals arrive again."""
    stage.produce("a")
    stage.roll()
    late = either(kind("SendTail"), kind("Tail"), kind("MoveReplica"), kind("Remove"))
    for _ in range(4):
        stage.coordinate(6, suspects=stage.brokers()[-1:], repeat=late)
    stage.release(kind("Tail"))
    stage.release()


@arranged()
def late_report_of_a_disk(stage: Stage) -> None:
    """A broker loses two disks, and the report of the first loss arrives again."""
    broker = stage.network.layout.brokers[0]
    for _ in range(2):
        stage.do(LoseDisk(broker))
        stage.tick("v1", repeat=kind("Formatted"))
    stage.release(lambda each: each.number == 1)
    stage.produce("a")


@arranged(segment_max_bytes=Span(0, batch("a").records).size)
def exactly_full_segment(stage: Stage) -> None:
    """A batch arrives for a segment that has exactly the limit of its size."""
    stage.produce("a")
    stage.produce("b")


@arranged()
def tail_from_a_damaged_copy(stage: Stage) -> None:
    """The longer copy of a head is damaged before it is asked for its tail."""
    stage.begin(batch("a"), lose=kind("Replicate"))
    primary, _, last = stage.brokers()
    stage.begin(m.Roll(ROOT), "f2", lose=kind("Fence", to=last), hold=kind("SendTail"))
    stage.do(DamageCopy(primary, FIRST))
    stage.release()


@arranged(brokers=4)
def orders_for_a_blank_disk(stage: Stage) -> None:
    """A broker loses its disk, and then gets the orders to send its copy and to remove it."""
    stage.produce("a")
    stage.roll()
    moved = stage.brokers()[0]
    stage.coordinate(8, suspects=[moved], hold=kind("Remove"), repeat=kind("SendTail", to=moved))
    stage.do(LoseDisk(moved))
    stage.release()


@arranged(brokers=4)
def move_of_an_expired_segment(stage: Stage) -> None:
    """A move arrives after the topic is deleted and its segment has expired."""
    stage.produce("a")
    stage.roll()
    stage.coordinate(4, suspects=stage.brokers()[-1:], hold=kind("MoveReplica"))
    stage.ask(DeleteTopic(TOPIC))
    stage.coordinate(2)
    stage.release()


@arranged()
def repeated_refused_commit(stage: Stage) -> None:
    """A commit is refused because its topic is deleted, and arrives again after the next one."""
    stage.begin(arrangements.commit(0), hold=kind("Forward"))
    stage.ask(DeleteTopic(TOPIC))
    stage.held.clear()
    stage.deliver(repeat=kind("Forward"))
    stage.ask(CreateTopic(TOPIC, 1))
    stage.release()


@arranged(brokers=4)
def restart_with_all_kinds_of_copies(stage: Stage) -> None:
    """All nodes restart when copies are open, fenced, moved, removed and damaged."""
    stage.produce("a")
    stage.roll()
    _, one, other = stage.brokers()
    stage.coordinate(8, suspects=[one])
    stage.coordinate(3)
    stage.produce("b")
    stage.do(DamageCopy(other, FIRST))
    restart_all(stage)


@arranged()
def restart_during_a_handover(stage: Stage) -> None:
    """All nodes restart after a new disk, a command, a commit and a handover that got lost."""
    stage.do(LoseDisk(stage.network.layout.brokers[0]))
    stage.coordinate(1)
    stage.ask(BIND, repeat=kind("Operate"))
    stage.ask(arrangements.commit(0))
    stage.begin(ADD_VNODE, lose=kind("Handover"))
    restart_all(stage)


@arranged()
def restart_after_a_handover(stage: Stage) -> None:
    """Both vnodes restart, and then a handover and a command arrive again."""
    stage.ask(ADD_VNODE, repeat=kind("Handover"))
    stage.ask(BIND, repeat=kind("Operate"))
    stage.ask(arrangements.commit(0))
    for node in ("v1", "v2"):
        stage.do(Restart(node))
    stage.release()


@arranged(newcomers=1, default_policy=arrangements.KEEPS_NOTHING)
def restart_after_a_change_of_brokers(stage: Stage) -> None:
    """All nodes restart after an expiry and a new broker. Then a refused change arrives again."""
    stage.ask(m.RetireBroker(Broker("b1")), repeat=kind("Forward"))
    stage.ask(m.AddBroker(Disk(Broker("b4"), 0), Map(rack="a")))
    stage.produce("a", repeat=either(kind("Append"), kind("Present")))
    stage.roll()
    stage.coordinate(3)
    restart_all(stage)
    stage.begin(batch("b"), hold=kind("Probe"))
    stage.release()


@arranged(racks="aab", newcomers=2, default_policy=Policy("rack"))
def brokers_join_and_retire(stage: Stage) -> None:
    """Brokers join in new racks. One gets a new disk, and is retired under a head and a move."""
    first, second = (Disk(Broker(name), 0) for name in ("b4", "b5"))
    stage.ask(ADD_VNODE)
    stage.ask(m.AddBroker(first, Map(rack="c")), repeat=kind("Members"))
    stage.produce("a")
    stage.do(LoseDisk(first.broker))
    stage.coordinate(4, hold=kind("MoveReplica"), repeat=kind("Members"))
    stage.ask(m.AddBroker(second, Map(rack="a")))
    stage.begin(batch("b"), "f2", hold=kind("Present"))
    stage.ask(m.RetireBroker(first.broker))
    stage.coordinate(1, lose=kind("MoveReplica"))
    stage.release()
    for _ in range(4):
        stage.ask(m.CheckHealth())
        stage.coordinate(1)
    for value in "cde":
        stage.roll()
        stage.produce(value)


@arranged(bits=1)
def heads_that_wait_at_once(stage: Stage) -> None:
    """Four ranges' heads get no answers to their probes, and then none from their followers."""
    names = (TOPIC, TopicName("u"))
    stage.ask(CreateTopic(names[1], 1))
    records = tuple(Record(key, b"a") for key in (b"a", b"c", b"l", b"o"))
    for name in names:
        stage.ask(SplitRange(RangeId(name, Sequence(0))))
        stage.begin(m.Produce(name, records), lose=kind("Probe"))
    for _ in range(2):
        stage.tick("v1")
    for name in reversed(names):
        stage.begin(m.Produce(name, records), lose=kind("Replicate"))
        stage.tick(*stage.network.layout.brokers, lose=kind("Holds"))


PLAIN_RACES: Mapping[str, Arrangement] = {
    name_of(each): each
    for each in (arrangements.plain_requests, arrangements.plain_commands, every_operation)
}
"""Those without faults. They come first, since a new program fails there."""
RACES: Mapping[str, Arrangement] = {
    **PLAIN_RACES,
    **races_in(vars(arrangements)),
    **{name_of(defect.shown_in): defect.shown_in for defect in TARGET_DEFECTS},
    **races_in(globals()),
}
"""By name."""
