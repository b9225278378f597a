"""The arranged races that only the test of a frontend has, in the order of its rules.

A race is a script for a `Stage`: a simulated cluster with frontends (f1, f2), stores (b1, ...),
vnodes (v1, ...) and a coordinator (c1). It asserts nothing itself, because each step is checked.
`begin` starts a request, `ask` also waits for its answer, and `coordinate` runs the coordinator.
Messages arrive unless they are selected: `lose` drops them, `hold` delays them until `release`,
`repeat` keeps a duplicate until then, and `is_cut` drops them from now on.

A *head* is a range's active segment. To *close* (or *roll*) it, a node *fences* its copies so that
they take no more batches, *levels* them by having the missing records (a *tail*) sent to the
shorter ones, and *seals* the segment at an end that a majority has. A *view* is a topic's metadata,
as sent by a *vnode* (a shard of the control plane). A *job* is a frontend's work on one request. A
split divides `ROOT` into the *halves* `LOW` and `HIGH`, whose consumers read that parent first.
"""

from collections.abc import Mapping
from dataclasses import replace

from malachi_model.extensions.target.model.defects.arrangements import (
    ADD_VNODE,
    BIND,
    KEEPS_NOTHING,
    READ_ALL,
    commit,
    first_replicas,
)
from malachi_model.extensions.target.model.defects.seeding import Arrangement, arranged
from malachi_model.extensions.target.model.playing.liveness_driver import RECOVERY_ROUNDS
from malachi_model.extensions.target.model.playing.stage import (
    ROOT,
    TOKENS,
    TOPIC,
    Selector,
    Stage,
    batch,
    either,
    kind,
    small_layout,
)
from malachi_model.extensions.target.model.simulator.actions import (
    Ask,
    DamageCopy,
    LoseDisk,
    Restart,
    Stop,
)
from malachi_model.extensions.target.roles.scenarios.races import races_in
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import Policy, RequestId, Span
from malachi_model.spec.commands import CreateTopic, DeleteTopic, MergeRanges, SealTopic, SplitRange
from malachi_model.spec.vocabulary import (
    START,
    ByteSize,
    Cursor,
    Offset,
    RangeId,
    Record,
    Sequence,
    VnodeId,
)

LOW, HIGH, MERGED = (RangeId(TOPIC, Sequence(seq)) for seq in (1, 2, 3))
LOW_KEY, HIGH_KEY = (
    next(key for key in (b"a", b"c", b"l", b"o") if position_of(key, 2) == half) for half in (0, 1)
)
"""A key of each half, in a topic of one bit."""
KEEPS_ONE = Policy(retention=RetentionPolicy(max_bytes=ByteSize(Span(0, batch("a").records).size)))


def _first(name: str) -> Selector:
    """Select the first message of a kind on each link."""
    return lambda message: (message.kind, message.number) == (name, 1)


# Closing a head: TGT-18 and TGT-19.


def _three_ends(stage: Stage) -> None:
    """Give each copy of the head another end. The frontend f2 stops after that."""
    _, _, last = first_replicas(stage)
    stage.produce("a", "f2", lose=kind("Replicate", to=last))
    stage.begin(batch("b"), "f2", lose=kind("Replicate"))
    stage.do(Stop("f2"))


@arranged()
def tails_that_never_arrive(stage: Stage) -> None:
    """Three copies have three ends, and each order to level them is lost."""
    _three_ends(stage)
    stage.roll(lose=kind("SendTail"))


@arranged(brokers=5, replicas=5)
def overtaken_report_of_an_end(stage: Stage) -> None:
    """A copy reports its new end, and then its first report arrives again."""
    primary, _, third, *others = first_replicas(stage)
    stage.begin(batch("a"), "f2", lose=kind("Replicate"))
    unreached = either(*(kind("Fence", to=broker) for broker in others))
    slow = kind("Tail", to=third)
    stage.begin(m.Roll(ROOT), lose=unreached, hold=slow, repeat=_first("Fenced"))
    stage.is_cut = kind("SendTail")
    stage.release(lambda message: message.kind == "Fenced" and message.sender != primary)
    stage.release()


@arranged()
def reports_of_an_earlier_head(stage: Stage) -> None:
    """Two jobs close a head, and the reports for the head before it arrive again."""
    stage.produce("a")
    stage.roll(repeat=kind("Fenced"))
    stage.produce("b")
    for _ in range(2):
        stage.begin(m.Roll(ROOT), hold=kind("Fence"))
    stage.release(kind("Fenced"))
    stage.release(kind("Fence", to=stage.brokers()[0]))
    stage.release()


# Requests and replies: TGT-35 to TGT-37.


@arranged()
def overtaken_requests(stage: Stage) -> None:
    """A client gives two requests up. One arrives after the next, and one is answered after it."""
    stage.produce("a")
    late, slow, last = (RequestId("p9", number) for number in range(3))
    stage.do(Ask(late, "f1", batch("b")))
    stage.deliver(hold=kind("Request"))
    stage.do(Ask(slow, "f1", batch("c")))
    stage.deliver(hold=kind("Stored"))
    stage.do(Ask(last, "f1", batch("d")))
    stage.deliver(lose=kind("Append"))
    stage.release()


def _overtaken_redirect(stage: Stage) -> None:
    """A redirect arrives after one that has named another vnode."""
    stage.ask(ADD_VNODE, "f2")
    stage.begin(commit(1), hold=kind("Moved"))
    stage.ask(m.AddVnode(VnodeId("v3")), "f2")
    stage.produce("a")
    stage.release()
    stage.tick("f1")
    stage.ask(READ_ALL)


_TWO_VNODES = small_layout()
_THREE_TOKENS = TOKENS.set(VnodeId("v3"), TOKENS[VnodeId("v2")] - 1)
overtaken_redirect = Arrangement(
    replace(_TWO_VNODES, settings=replace(_TWO_VNODES.settings, tokens=_THREE_TOKENS)),
    _overtaken_redirect,
)


@arranged()
def redirected_seal(stage: Stage) -> None:
    """The topic moves to another vnode while a produce and a roll wait for the stores."""
    stage.begin(batch("a"), lose=kind("Stored"))
    stage.begin(m.Roll(ROOT), hold=kind("Fenced"))
    stage.ask(ADD_VNODE, "f2")
    stage.release()


# Where a batch goes: TGT-38 and TGT-39.


@arranged()
def refusals_of_an_earlier_segment(stage: Stage) -> None:
    """A segment has the batch and is sealed, and then the refusal of the last one arrives again."""
    stage.produce("a")
    stage.roll("f2")
    stage.begin(batch("b"), repeat=kind("Absent"), lose=kind("Stored"))
    stage.roll("f2")
    stage.release()


@arranged()
def views_from_before_the_segment(stage: Stage) -> None:
    """A batch is in its second segment when views and refusals of the first arrive again."""
    stage.begin(batch("a"), lose=kind("Append"), repeat=kind("View"))
    stage.do(Restart(stage.brokers()[0]))
    stage.roll("f2")
    stage.tick("f1", repeat=either(kind("View"), kind("Absent")), lose=kind("Stored"))
    stage.roll("f2")
    stage.release(_first("View"))
    stage.release()


@arranged()
def refusal_of_the_parent(stage: Stage) -> None:
    """A half has the batch in its first segment, and the parent's refusal arrives again."""
    stage.produce("a")
    stage.ask(SplitRange(ROOT), "f2")
    stage.begin(batch("b"), repeat=kind("Absent"), lose=kind("Stored"))
    for half in (LOW, HIGH):
        stage.ask(m.Roll(half), "f2")
    stage.release()


@arranged(segment_max_bytes=1)
def one_refusal_after_the_other(stage: Stage) -> None:
    """Another producer fills each new head first, and all replies arrive again at the end."""
    stage.produce("a", "f2")
    stage.begin(batch("b"), hold=kind("Append"))
    for _ in range(3):
        # Let f1's batch reach the full segment. Then delay its request for the next segment until
        # f2 has filled that one too.
        stage.held -= {message for message in stage.held if message.kind == "Append"}
        stage.deliver(hold=kind("OpenSegment"), repeat=kind(None, to="f1"))
        stage.produce("c", "f2")
        stage.held -= {message for message in stage.held if message.kind == "OpenSegment"}
        stage.deliver(hold=kind("Append"))
    stage.release()


@arranged()
def produce_with_the_view_of_a_deleted_topic(stage: Stage) -> None:
    """A frontend has a view of a topic that is sealed, then gone, and then created again."""
    for command in (SealTopic(TOPIC), DeleteTopic(TOPIC)):
        stage.begin(batch("a"), lose=kind("Stored"))
        stage.ask(command, "f2")
        stage.tick("f1", lose=kind("Locate"))
        stage.produce("b")
        stage.ask(DeleteTopic(TOPIC), "f2")
        stage.ask(CreateTopic(TOPIC, 1), "f2")
        stage.produce("c")


@arranged()
def stores_that_never_answer(stage: Stage) -> None:
    """No question about a sealed segment arrives, so each replica has to get its turn."""
    stage.begin(batch("a"), lose=kind("Stored"))
    stage.roll("f2")
    stage.ask(READ_ALL, lose=either(kind("Locate"), kind("Read")))


# Consuming: TGT-40 to TGT-42.


def _read_both_halves(stage: Stage) -> None:
    """Consume each half from its start, from its parent's offset 0, and from its own offset 0."""
    for half in (LOW, HIGH):
        for cursor in (START, Cursor(0, Offset(0)), Cursor(1, Offset(0))):
            stage.ask(m.Consume(half, cursor, 1))


@arranged(bits=1, default_policy=KEEPS_ONE)
def skips_before_the_other_half(stage: Stage) -> None:
    """Records have expired in a parent and in a half, and what is left is for the other half."""
    for _ in range(2):
        stage.produce("a", key=HIGH_KEY)
        stage.roll()
    stage.ask(SplitRange(ROOT))
    for _ in range(2):
        stage.produce("b", key=LOW_KEY)
        stage.ask(m.Roll(LOW))
    stage.coordinate(2)
    _read_both_halves(stage)


@arranged(bits=1)
def pages_of_an_earlier_read(stage: Stage) -> None:
    """A consumer reads on past the other half's records, and all pages and views arrive again."""
    for _ in range(2):
        stage.produce("a", key=HIGH_KEY)
    stage.ask(SplitRange(ROOT))
    stage.produce("b", key=LOW_KEY)
    last = kind("Served", sender=stage.segment(range_id=LOW).primary.broker)
    stage.begin(m.Consume(LOW, START, 1), repeat=either(kind("Served"), kind("View")), lose=last)
    stage.tick("f1", hold=kind("Read"))
    stage.release(kind("Served"))
    stage.release()


@arranged(bits=1)
def longer_page_of_an_earlier_read(stage: Stage) -> None:
    """A short copy answers first, with the other half's record, and then the whole copies do."""
    primary, follower, short = first_replicas(stage)
    stage.produce("a", key=HIGH_KEY)
    stage.produce("b", key=LOW_KEY, lose=kind("Replicate", to=short))
    stage.ask(SplitRange(ROOT), lose=kind("Fence", to=short))
    whole = either(kind("Served", sender=primary), kind("Served", sender=follower))
    stage.begin(m.Consume(LOW, START, 10), hold=whole)
    stage.release()


@arranged(bits=1)
def page_of_an_earlier_source(stage: Stage) -> None:
    """A consumer has left the parent and closes a retired head, and the parent's page is back."""
    stage.produce("a", key=HIGH_KEY)
    stage.ask(SplitRange(ROOT))
    stage.produce("b", key=LOW_KEY)
    stage.begin(SealTopic(TOPIC), "f2", lose=kind("Fence"))
    stage.begin(m.Consume(LOW, START, 10), repeat=kind("Served"), hold=kind("Fence"))
    stage.release(kind("Served"))
    stage.release()


@arranged(bits=1)
def pages_with_both_halves(stage: Stage) -> None:
    """The records of two halves take turns in their parent, and pages end at each of them."""
    for key in (LOW_KEY, HIGH_KEY, HIGH_KEY, LOW_KEY, HIGH_KEY):
        stage.produce("a", key=key)
    stage.ask(SplitRange(ROOT))
    for half in (LOW, HIGH):
        for most in (2, 4, 10):
            stage.ask(m.Consume(half, START, most))
    for cursor in (Cursor(0, Offset(9)), Cursor(1, Offset(9)), Cursor(2, Offset(0))):
        stage.ask(m.Consume(LOW, cursor, 1))


def _merge_and_leave_both_heads(stage: Stage) -> None:
    """Split, write to both halves, and merge them. The fences are lost, so both heads stay open."""
    stage.ask(SplitRange(ROOT))
    stage.produce("a", key=LOW_KEY)
    stage.produce("b", key=HIGH_KEY)
    stage.begin(MergeRanges(HIGH, LOW), "f2", lose=kind("Fence"))
    stage.tick("f1")


@arranged(bits=1)
def first_of_two_heads_closed_by_another(stage: Stage) -> None:
    """Jobs close one parent of a merge, another node is faster, and they turn to the other."""
    _merge_and_leave_both_heads(stage)
    for operation in (batch("c"), m.Consume(MERGED, Cursor(1, Offset(1)), 10)):
        stage.begin(operation, lose=kind("Fence"))
    stage.ask(m.Roll(HIGH), "f2")
    stage.tick("f1")


@arranged(bits=1)
def unfinished_merge(stage: Stage) -> None:
    """Two ranges are merged, and both their heads are open when clients use the new range."""
    _merge_and_leave_both_heads(stage)
    operations: tuple[m.Operation, ...] = (
        *(m.Consume(range_id, Cursor(1, Offset(1)), 10) for range_id in (MERGED, LOW)),
        *(batch("c", LOW_KEY), BIND, m.Roll(LOW), m.Describe(TOPIC)),
    )
    for operation in operations:
        stage.begin(operation, hold=kind("Fence"))
    stage.release()


@arranged(bits=1, default_policy=KEEPS_NOTHING)
def split_and_expiry_under_a_reader(stage: Stage) -> None:
    """While a consumer waits for a head, its range is split, and the segment expires."""
    stage.produce("a")
    stage.begin(READ_ALL, hold=kind("Read"), repeat=kind("View"))
    stage.begin(SplitRange(ROOT), "f2", hold=kind("Fence"))
    stage.tick("f1", hold=either(kind("Fence"), kind("Read")))
    stage.release(kind("Fence", sender="f2"))
    stage.coordinate(3)
    stage.release()


# Commands and rolls: TGT-43 and TGT-44.


@arranged()
def command_for_an_old_version(stage: Stage) -> None:
    """Another command comes first, and then the view from before it arrives again."""
    stage.produce("a")
    stage.begin(SplitRange(ROOT), hold=kind("Operate"), repeat=kind("View"))
    stage.ask(BIND, "f2")
    stage.tick("f1", hold=kind("Fenced"))
    stage.release(kind("View"))
    stage.release()


@arranged(default_policy=KEEPS_NOTHING)
def views_around_a_roll(stage: Stage) -> None:
    """Rolls get views from before their head, with the next head, and after the expiry."""
    stage.begin(m.Roll(ROOT), hold=kind("View"))
    stage.produce("a", "f2")
    stage.tick("f1", lose=kind("Fence"))
    stage.release()
    for expires in (False, True):
        stage.begin(m.Roll(ROOT), lose=kind("Fence"))
        stage.roll("f2")
        stage.produce("b", "f2")
        stage.coordinate(2 if expires else 0)
        stage.tick("f1")


# Patience and timeouts: TGT-45.


@arranged(brokers=4, patience=3)
def primary_that_stays_cut_off(stage: Stage) -> None:
    """A primary runs and nobody suspects it, but no follower hears it, and then no frontend."""
    stage.produce("a")
    stage.is_cut = kind("Replicate", sender=stage.brokers()[0])
    stage.produce("b")
    stage.is_cut = kind(None, sender=stage.brokers()[0], to="f1")
    stage.ask(m.Consume(ROOT, Cursor(0, Offset(stage.segment().start)), 10))
    stage.produce("c")


@arranged(brokers=4, patience=3)
def dead_primary(stage: Stage) -> None:
    """A primary dies under a produce and a consume, and the next tick suspects it."""
    stage.produce("a")
    stage.produce("a", "f2")
    stage.do(Stop(stage.brokers()[0]))
    stage.begin(batch("b"))
    stage.ask(READ_ALL)


@arranged(brokers=4)
def suspicion_that_ends(stage: Stage) -> None:
    """A frontend suspects a broker for one tick, and needs a head some ticks later."""
    stage.tick("f1", suspects=first_replicas(stage)[:1])
    for _ in range(RECOVERY_ROUNDS + 1):
        stage.tick("f1")
    stage.produce("a")


@arranged(timeout=3)
def requests_that_time_out(stage: Stage) -> None:
    """Requests of each kind wait together for replies that come after the timeout."""
    stage.produce("a")
    late = either(*map(kind, ("Stored", "Served", "Fenced", "Decided")))
    for operation in (batch("b"), READ_ALL, commit(1), BIND):
        stage.begin(operation, hold=late)
    stage.tick("f1", hold=late)
    stage.roll(hold=late)
    stage.ask(m.Describe(TOPIC), lose=kind("View"))
    stage.release()


# Parts and health: TGT-61 and TGT-64.


@arranged()
def parts_that_are_divided_again(stage: Stage) -> None:
    """A batch is divided by an old view, in which both halves are not yet split again."""
    many = m.Produce(TOPIC, tuple(Record(b"%d" % key, b"a") for key in range(12)))
    stage.ask(SplitRange(ROOT))
    stage.ask(many)
    for half in (LOW, HIGH):
        stage.ask(SplitRange(half), "f2")
    stage.ask(many, repeat=either(kind("Absent"), kind("View")))
    stage.release()


@arranged(brokers=4)
def health_of_vnodes_that_disagree(stage: Stage) -> None:
    """One vnode has missed that a broker is retired. Later its old answer follows a new one."""
    stage.ask(ADD_VNODE)
    stage.produce("a")
    stage.ask(m.RetireBroker(stage.brokers()[-1]), lose=kind("Members"))
    stage.ask(m.CheckHealth())
    stage.begin(m.CheckHealth(), hold=kind("Audited", sender="v2"))
    stage.tick("v1")
    stage.tick("f1", hold=kind("Inventory"))
    stage.release()


@arranged()
def health_after_each_loss(stage: Stage) -> None:
    """A copy is damaged, and a disk is lost: each of a head, and of a sealed segment."""
    for is_sealed in (False, True):
        for is_whole_disk in (False, True):
            stage.produce("a")
            if is_sealed:
                stage.roll()
            follower = stage.brokers()[-1]
            stage.do(
                LoseDisk(follower) if is_whole_disk else DamageCopy(follower, stage.segment().id)
            )
            stage.ask(m.CheckHealth())
            stage.coordinate(8)


@arranged()
def batches_with_equal_records(stage: Stage) -> None:
    """A batch has each record twice. It is sent twice, before a split and after it."""
    twins = m.Produce(TOPIC, tuple(Record(b"%d" % key, b"a") for key in range(6)) * 2)
    stage.ask(twins)
    stage.ask(SplitRange(ROOT))
    stage.ask(twins)


FRONTEND_RACES: Mapping[str, Arrangement] = races_in(globals())
"""By name."""
