"""The runs that show the defects. The true roles come through each of them without harm.

`@arranged(**settings)` runs a function on a cluster with the frontends f1 and f2, the coordinators
c1 and c2, the vnode v1, and by default three brokers. Afterwards the faults end, and liveness is
checked. The `Stage` delivers all messages in order, and checks safety after each step:
- `ask(operation, frontend)` waits for the answer, and `begin` does not. `produce(value, frontend)`
  and `roll(frontend)` are short for an `ask`. The default frontend is f1.
- `lose=` drops the selected messages, `hold=` delays them until `release()`, and `repeat=` delivers
  them now and again at `release()`.
- `tick(node)` fires a timer, at which a frontend retries. `coordinate(n)` gives c1 and the vnodes n
  ticks. A coordinator acts on the reports that it asked for one tick earlier.
- `brokers()` returns the replicas of the newest segment, the primary first.
"""

from malachi_model.extensions.target.model.defects.seeding import arranged
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.rounds import LEAST_CAPACITY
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
    LoseDisk,
    Restart,
)
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.messages import (
    AddVnode,
    Commit,
    Consume,
    Describe,
    Produce,
    Roll,
)
from malachi_model.reference.target.placement import choose_brokers
from malachi_model.reference.target.values import Policy
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    SealTopic,
    SplitRange,
)
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    ByteSize,
    Cursor,
    Group,
    Millis,
    Offset,
    PolicyName,
    RangeId,
    SegmentId,
    Sequence,
    VnodeId,
)

FIRST = SegmentId(ROOT, Sequence(0))
CHILD = RangeId(TOPIC, Sequence(1))
KEEPS_NOTHING = Policy(retention=RetentionPolicy(max_bytes=ByteSize(0)))
READ_ALL = Consume(ROOT, START, 10)
READ_SECOND = Consume(ROOT, Cursor(0, Offset(1)), 10)
ADD_VNODE = AddVnode(VnodeId("v2"))
BIND = BindTopicPolicy(TOPIC, PolicyName("x"))


def first_replicas(stage: Stage) -> tuple[Broker, ...]:
    """Return the brokers that the first segment will get; the primary is the first."""
    brokers = choose_brokers(stage.network.layout.settings, Policy(), FIRST, ())
    assert isinstance(brokers, tuple)
    return brokers


def acknowledge_without_one(stage: Stage) -> tuple[Broker, ...]:
    """Get a record acknowledged that the last follower lacks, and return the replicas."""
    replicas = first_replicas(stage)
    stage.produce("a", lose=kind("Replicate", to=replicas[-1]))
    return replicas


def commit(offset: int) -> Commit:
    """Return a commit of the group g in the root range."""
    # The root has no ancestors, so the cursor's source 0 is the range itself.
    return Commit(Group("g"), ROOT, Cursor(0, Offset(offset)))


# Writing.


@arranged()
def unreplicated_batch(stage: Stage) -> None:
    """Only the primary gets a batch, and a consumer reads."""
    stage.begin(batch("a"), lose=kind("Replicate"))
    stage.begin(READ_ALL, "f2")


@arranged()
def lost_acknowledgement(stage: Stage) -> None:
    """The primary's answer is lost, so the frontend sends its batch again."""
    stage.begin(batch("a"), lose=kind("Stored"))
    stage.tick("f1")
    stage.roll()


@arranged()
def repeated_records(stage: Stage) -> None:
    """A follower gets the same record again."""
    stage.produce("a", repeat=kind("Replicate", to=first_replicas(stage)[1]))
    stage.produce("b")
    stage.release()


@arranged()
def late_confirmation(stage: Stage) -> None:
    """A follower's first confirmation arrives again after its second, and a consumer reads."""
    # `Holds` is a follower's confirmation. Only `other` confirms "b", so its majority depends on
    # that.
    _, one, other = first_replicas(stage)
    stage.produce("a", repeat=kind("Holds", sender=other))
    stage.produce("b", lose=kind("Replicate", to=one))
    stage.release(lose=kind("Replicate"))
    stage.begin(READ_SECOND)


@arranged(segment_max_bytes=1)
def full_segment(stage: Stage) -> None:
    """A batch arrives for a full segment."""
    stage.produce("a")
    stage.produce("b")
    stage.roll()


@arranged()
def repeated_request(stage: Stage) -> None:
    """A client's request arrives again, after a roll."""
    stage.produce("a", repeat=kind("Request"))
    stage.roll("f2")
    stage.tick("f1")
    stage.release()


@arranged()
def repeated_request_after_a_restart(stage: Stage) -> None:
    """A client's request arrives again, after a roll and a restart of its frontend."""
    stage.produce("a", repeat=kind("Request"))
    stage.roll("f2")
    stage.do(Restart("f1"))
    stage.release()


@arranged()
def suspected_broker(stage: Stage) -> None:
    """A segment is opened while a broker is suspected."""
    stage.tick("f1", suspects=[Broker("b1")])
    stage.produce("a")


# A batch meets a fence.


@arranged()
def batch_again_at_a_fenced_primary(stage: Stage) -> None:
    """A frontend sends its batch again, to a primary that has stored it and is now fenced."""
    stage.begin(batch("a"), lose=kind("Stored"))
    stage.begin(Roll(ROOT), "f2", hold=kind("RecordSeal"))
    stage.tick("f1")


@arranged()
def fence_before_the_confirmations(stage: Stage) -> None:
    """The primary is fenced while the confirmations of a stored batch are under way."""
    stage.begin(batch("a"), hold=kind("Holds"))
    stage.roll("f2")


@arranged()
def batch_after_the_fences(stage: Stage) -> None:
    """A primary that has missed its fence takes a batch, while the seal is under way."""
    stage.produce("a")
    missed = kind("Fence", to=stage.brokers()[0])
    stage.begin(Roll(ROOT), "f2", lose=missed, hold=kind("RecordSeal"))
    stage.begin(batch("b"))
    stage.release()


@arranged()
def late_record_at_a_blank_disk(stage: Stage) -> None:
    """A follower replies to a fence, loses its disk, and then gets a late record."""
    stage.begin(batch("a"), hold=kind("Replicate"))
    primary, follower, _ = stage.brokers()
    stage.begin(Roll(ROOT), "f2", lose=kind("Fence", to=primary), hold=kind("RecordSeal"))
    stage.do(LoseDisk(follower))
    stage.release(kind("Replicate"))
    stage.release()


@arranged()
def search_at_a_short_copy(stage: Stage) -> None:
    """A frontend looks for its batch in a sealed segment, and only a short copy is asked."""
    primary, follower, short = first_replicas(stage)
    stage.begin(batch("a"), lose=either(kind("Stored"), kind("Replicate", to=short)))
    stage.roll("f2", lose=kind("Fence", to=short))
    stage.tick("f1", lose=either(kind("Locate", to=primary), kind("Locate", to=follower)))


@arranged()
def repeated_refusal(stage: Stage) -> None:
    """A refusal of the last segment arrives again, when the next one has the batch."""
    stage.produce("a")
    stage.roll("f2")
    # f1 has missed the roll, so it first tries the sealed segment, which replies `Absent`.
    stage.begin(batch("b"), repeat=kind("Absent"), lose=kind("Stored"))
    stage.release()


@arranged()
def repeated_opening(stage: Stage) -> None:
    """A request to open a segment arrives again, after the batch is stored and the topic sealed."""
    stage.begin(batch("a"), repeat=kind("OpenSegment"), lose=kind("Stored"))
    stage.ask(SealTopic(TOPIC), "f2")
    stage.release()


# Closing.


@arranged()
def roll_at_a_short_copy(stage: Stage) -> None:
    """A roll reaches only the replica that lacks an acknowledged record."""
    primary, follower, _ = acknowledge_without_one(stage)
    stage.begin(Roll(ROOT), lose=either(kind("Fence", to=primary), kind("Fence", to=follower)))


@arranged()
def failover_at_a_short_copy(stage: Stage) -> None:
    """A failover reaches only the replica that lacks an acknowledged record."""
    primary, follower, _ = acknowledge_without_one(stage)
    unreached = either(kind("Fence", to=primary), kind("Fence", to=follower))
    stage.coordinate(2, suspects=[primary], lose=unreached)


@arranged()
def failover_with_different_ends(stage: Stage) -> None:
    """A failover hears a follower, and then the primary, which alone has a record."""
    stage.begin(batch("a"), lose=kind("Replicate"))
    primary, _, silent = stage.brokers()
    late = kind("Fenced", sender=primary)
    stage.coordinate(2, suspects=[primary], lose=kind("Fence", to=silent), hold=late)
    stage.release()


@arranged()
def roll_after_a_lost_disk(stage: Stage) -> None:
    """One of the two holders of a record loses its disk, and a roll misses the other."""
    primary, follower, _ = acknowledge_without_one(stage)
    stage.do(LoseDisk(follower))
    stage.begin(Roll(ROOT), lose=kind("Fence", to=primary))


@arranged()
def roll_after_damage(stage: Stage) -> None:
    """One of the two holders of a record finds it damaged, and a roll misses the other."""
    primary, follower, _ = acknowledge_without_one(stage)
    stage.do(DamageCopy(follower, FIRST))
    stage.begin(Roll(ROOT), lose=kind("Fence", to=primary))


@arranged()
def two_seals(stage: Stage) -> None:
    """Two nodes close one active segment, and find different ends."""
    stage.begin(batch("a"), lose=kind("Replicate"))
    primary, _, last = stage.brokers()
    # f2 hears only the empty followers. The coordinator also hears the primary, which has the
    # record.
    stage.begin(Roll(ROOT), "f2", lose=kind("Fence", to=primary), hold=kind("RecordSeal"))
    stage.coordinate(2, lose=kind("Fence", to=last))
    stage.release()


# Reading.


@arranged()
def plain_requests(stage: Stage) -> None:
    """Clients produce, read, roll and seal, and nothing fails."""
    stage.produce("a")
    stage.produce("b")
    # Ask for one record of the two, and then for none, which is invalid.
    stage.ask(Consume(ROOT, START, 1))
    stage.ask(Consume(ROOT, START, 0))
    stage.roll()
    stage.produce("c")
    stage.ask(SealTopic(TOPIC))


@arranged()
def read_after_a_restart(stage: Stage) -> None:
    """The primary restarts, and a consumer reads."""
    stage.produce("a")
    stage.do(Restart(stage.brokers()[0]))
    stage.begin(READ_ALL)


@arranged()
def read_at_a_long_copy(stage: Stage) -> None:
    """The primary has a record above the seal, and a consumer reads there."""
    stage.produce("a")
    stage.begin(batch("b"), lose=kind("Replicate"))
    stage.roll("f2", lose=kind("Fence", to=stage.brokers()[0]))
    stage.begin(READ_ALL, "f2")


@arranged()
def read_at_a_stale_frontend(stage: Stage) -> None:
    """A primary misses its fence, and a consumer asks a frontend that has missed the seal."""
    stage.produce("a")
    stage.roll("f2", lose=kind("Fence", to=stage.brokers()[0]))
    stage.produce("b", "f2")
    stage.begin(READ_SECOND)


@arranged()
def read_with_a_suspected_primary(stage: Stage) -> None:
    """A consumer reads a sealed segment whose first replica is suspected."""
    stage.produce("a")
    stage.roll()
    stage.tick("f1", suspects=stage.brokers()[:1])
    stage.begin(READ_ALL)


# Retention and the sweep.


@arranged(default_policy=KEEPS_NOTHING)
def use_after_expiry(stage: Stage) -> None:
    """A segment expires and is swept. Then a consumer reads, and a stale frontend writes to it."""
    stage.produce("a")
    stage.roll("f2")
    stage.coordinate(4)
    stage.begin(READ_ALL, "f2")
    stage.begin(batch("b"))


@arranged(default_policy=KEEPS_NOTHING)
def expiry_before_the_answer(stage: Stage) -> None:
    """A segment expires while a frontend does not know that it has its batch."""
    stage.begin(batch("a"), lose=kind("Stored"))
    stage.roll("f2")
    stage.coordinate(2)
    stage.tick("f1")


@arranged(default_policy=Policy(retention=RetentionPolicy(max_age_ms=Millis(100))))
def old_head(stage: Stage) -> None:
    """An active segment stays open for longer than the retention, and is then sealed."""
    stage.produce("a")
    stage.do(Elapse(200))
    stage.roll()
    stage.coordinate(2)


@arranged(segment_max_age_ms=20)
def idle_head(stage: Stage) -> None:
    """An active segment reaches its age, and nobody asks for a roll."""
    # The time passes in the liveness phase that follows.
    stage.produce("a")


@arranged()
def lost_view(stage: Stage) -> None:
    """A coordinator gets the inventories, but no view."""
    stage.produce("a")
    stage.coordinate(2, lose=kind("View"))


@arranged()
def reading_on_limited_links(stage: Stage) -> None:
    """A consume needs more than one tick to pass the records of the other half of a split."""
    # These are twice as many records as a limited link carries messages in a tick. They share a
    # key, so a consumer of the other half has to pass them all.
    stage.ask(Produce(TOPIC, batch("a").records * 2 * LEAST_CAPACITY))
    stage.ask(SplitRange(ROOT))
    # The liveness phase, with the seed 0, does the reading.
    stage.end_faults(Serve(0, (TOPIC,), busy_rounds=0, limits_links=True))


@arranged()
def no_faults(stage: Stage) -> None:
    """Clients produce for some rounds, and nothing fails."""
    # The run is only a liveness phase, with the seed 0.
    stage.end_faults(Serve(0, (TOPIC,), busy_rounds=3, tries_new_requests=False))


# Healing.


@arranged()
def sealed_segment_loses_a_disk(stage: Stage) -> None:
    """A replica of a sealed segment loses its disk."""
    stage.produce("a")
    stage.roll()
    stage.do(LoseDisk(stage.brokers()[0]))


@arranged()
def disks_in_turn(stage: Stage) -> None:
    """Two brokers lose their disks, one after the other, before the first produce."""
    for broker in stage.network.layout.brokers[:2]:
        stage.do(LoseDisk(broker))
        stage.coordinate(1)


@arranged(brokers=4)
def move_beside_a_short_copy(stage: Stage) -> None:
    """One of the two complete copies of a sealed segment moves, while the sweep is at work."""
    _, follower, short = acknowledge_without_one(stage)
    stage.roll(lose=kind("Fence", to=short))
    stage.coordinate(4, suspects=[follower], lose=kind("Tail", to=short))


@arranged(brokers=4)
def move_without_its_records(stage: Stage) -> None:
    """One of the two complete copies of a sealed segment is to move, and the records get lost."""
    _, follower, short = acknowledge_without_one(stage)
    stage.roll(lose=kind("Fence", to=short))
    stage.coordinate(3, suspects=[follower], lose=kind("Tail"))


@arranged(brokers=4)
def late_move(stage: Stage) -> None:
    """A move to the spare broker arrives after another one."""
    stage.produce("a")
    stage.roll()
    _, one, other = stage.brokers()
    stage.coordinate(4, suspects=[one], hold=kind("MoveReplica"))
    stage.coordinate(1, suspects=[other])
    stage.release()


@arranged(brokers=4)
def late_removals(stage: Stage) -> None:
    """Two copies move away and come back, and then the orders to remove them arrive."""
    stage.produce("a")
    stage.roll()
    # Each suspicion moves a copy to the one broker outside the replica set, which from the second
    # round on is the previous suspect.
    for broker in stage.brokers():
        stage.coordinate(6, suspects=[broker], hold=kind("Remove"))
    stage.release()


# Commands and commits.


@arranged()
def unfinished_split(stage: Stage) -> None:
    """A range is split, and its active segment is not yet sealed when clients use its halves."""
    stage.produce("a")
    stage.begin(SplitRange(ROOT), "f2", lose=kind("Fence"))
    stage.begin(Consume(CHILD, START, 10), "f2", lose=kind("Fence"))
    stage.begin(batch("b"), "f2")


@arranged()
def plain_commands(stage: Stage) -> None:
    """An operator binds, splits, deletes and creates a topic, and nothing fails."""
    for command in (BIND, SplitRange(ROOT), DeleteTopic(TOPIC), CreateTopic(TOPIC, 4)):
        stage.ask(command)


@arranged(timeout=1)
def late_command(stage: Stage) -> None:
    """A command times out, and arrives after a later one."""
    stage.ask(DeleteTopic(TOPIC), hold=kind("Operate"))
    stage.ask(BIND, "f2")
    stage.release()


@arranged()
def late_commit(stage: Stage) -> None:
    """A commit arrives after a higher one."""
    stage.produce("a")
    stage.produce("b")
    stage.begin(commit(1), hold=kind("Forward"))
    stage.ask(commit(2), "f2")
    stage.release()


# A split of a vnode.


@arranged()
def stale_ring(stage: Stage) -> None:
    """A topic with a position moves to a new vnode, and a frontend asks the old one."""
    stage.ask(commit(0))
    stage.ask(ADD_VNODE, "f2")
    stage.begin(Describe(TOPIC))


@arranged()
def lost_handover(stage: Stage) -> None:
    """A handover is lost, and a request reaches the new vnode without it."""
    stage.begin(ADD_VNODE, lose=kind("Handover"))
    stage.begin(Describe(TOPIC))


@arranged()
def repeated_handover(stage: Stage) -> None:
    """A handover arrives again, after the new vnode has sealed a segment."""
    stage.ask(ADD_VNODE, repeat=kind("Handover"))
    stage.produce("a")
    stage.roll()
    stage.release()
