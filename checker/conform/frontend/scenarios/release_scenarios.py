"""The scenarios that reach the rules which the frontend of Malachi v0.30.0 has changed.

They state no results, so a frontend of an earlier release plays most of them too, by its own rules.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from malachi_model.checker.calls.environment import Injected, new_backend
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    Step,
    ViewOf,
    foreign_step,
    outer_event,
)
from malachi_model.checker.conform.frontend.scenarios.probes import (
    B1,
    B2,
    B3,
    CREATED,
    FIRST,
    LEFT,
    LISTED,
    OPEN,
    PLAN,
    PRODUCE,
    RECORD_SEAL,
    RECORDS,
    RIGHT,
    ROOT,
    SEALED,
    TOPIC,
    call_step,
    commit_step,
    register_step,
    seal_command,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.reference.releases import Release
from malachi_model.reference.releases.v0_30_0.opening import LearnSegment
from malachi_model.reference.releases.v0_30_0.topics import CreatedAt, DeletedAt
from malachi_model.spec import commands
from malachi_model.spec.clauses import sentence_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Failed, Sealed
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Cursor,
    Group,
    Millis,
    Offset,
    PolicyName,
    RangeId,
    Segment,
    SegmentId,
    Sequence,
    State,
    TopicName,
    TopicPolicy,
)

B4, B5 = Broker("b4"), Broker("b5")
SECOND = SegmentId(ROOT, Sequence(1))
OTHER = TopicName("u")
POLICIES = Map({PolicyName("zones"): TopicPolicy("zone"), PolicyName("flat"): TopicPolicy(None)})
JOURNAL, TAKE = call_step("journal"), call_step("take_journal")
INSTALL = call_step("put_cache", view=ViewOf(), unreachable=())
STREAM = call_step("stream_segment", range=ROOT)
OTHERS_SECOND = foreign_step(commands.RegisterSegment(ROOT, SECOND, (B2,), Offset(1)))
DELETED = foreign_step(commands.DeleteTopic(TOPIC))
CREATE = call_step("create_topic", topic=TOPIC, bits=2)
OWED = call_step("request_rolls", segments=((FIRST, Segment(ROOT, (B1,), Offset(0))),))


def _scenario(name: str, rule_id: str, *steps: Step) -> Scenario:
    backend, steps = new_backend("raft", policies=POLICIES), (CREATED, *steps)
    return Scenario(f"today-v030-{name}", backend, steps, (rule_id,), sentence_of(rule_id))


def _open(*brokers: Broker, **options: object) -> BrokerCall:
    return replace(OPEN, args={**OPEN.args, "brokers": brokers, **options})


def _live(*brokers: Broker) -> BrokerCall:
    return call_step("set_brokers", brokers=brokers)


def _replay(*entries: commands.Command) -> BrokerCall:
    return call_step("replay_journal", commands=entries)


def _of_lost_races() -> Iterator[Scenario]:
    too_high = call_step("seed_range_state", range=ROOT, next_offset=2, min_seq=1)
    expired = foreign_step(commands.DeleteSegment(FIRST))
    second_sealed = foreign_step(seal_command(SECOND, 1))
    missed: Mapping[str, tuple[Step, ...]] = {
        "an-active-segment": (register_step((B2,)),),
        "a-sealed-segment": SEALED,
        "two-segments": (*SEALED, OTHERS_SECOND),
        "an-expiry": (*SEALED, OTHERS_SECOND, second_sealed, expired),
        "nothing-above-its-counter": (*SEALED, too_high),
    }
    for name, steps in missed.items():
        for kind, call in {"produce": PRODUCE, "plan": PLAN, "stream": STREAM}.items():
            yield _scenario(
                f"a-{kind}-has-missed-{name}", "TDY-25", OPEN, JOURNAL, *steps, call, LISTED, TAKE
            )

    # The counter is above the named segment's end, so the second try is refused too.
    stuck = call_step("seed_range_state", range=ROOT, next_offset=2, min_seq=0)
    yield _scenario("a-counter-is-too-high", "TDY-27", OPEN, *SEALED, stuck, PLAN, LISTED)
    unplaced = foreign_step(commands.RegisterSegment(ROOT, FIRST, (), Offset(0)))
    yield _scenario("three-tries-are-lost", "TDY-27", OPEN, unplaced, PLAN, LISTED)
    late = replace(PLAN, faults=(Injected("command", 1, Failed("timeout")),))
    yield _scenario("the-second-try-times-out", "TDY-27", OPEN, *SEALED, late, LISTED)
    for name, answer in (("fails", Failed("timeout")), ("is-refused", Sealed(Offset(1)))):
        failing = replace(PRODUCE, faults=(Injected("replicate", 0, answer),))
        steps = (OPEN, register_step((B1,)), failing, LISTED, PLAN)
        yield _scenario(f"the-batch-after-a-race-{name}", "TDY-27", *steps)
    # The roll of the second segment is owed, and the frontend registers the first.
    owed = replace(OWED, args={"segments": ((SECOND, Segment(ROOT, (B2,), Offset(1))),)})
    fenced = outer_event("store_fence", segment=SECOND, start_offset=1)
    steps = (OPEN, *SEALED, OTHERS_SECOND, owed, fenced, PRODUCE, call_step("due_rolls"))
    yield _scenario("a-learned-head-is-fenced", "TDY-27", *steps)

    keys = tuple(replace(RECORDS[0], key=bytes([key])) for key in b"abcd")
    right = SegmentId(RIGHT, Sequence(0))
    halves = (foreign_step(commands.SplitRange(ROOT)), OPEN, JOURNAL)
    rival = foreign_step(commands.RegisterSegment(RIGHT, right, (B2,), Offset(0)))
    for kind, call in {"produce": PRODUCE, "plan": PLAN}.items():
        both = replace(call, args={**call.args, "records": keys})
        steps = (*halves, rival, foreign_step(seal_command(right, 1)), both, LISTED, TAKE)
        yield _scenario(f"one-range-of-a-{kind}-loses", "TDY-27", *steps)


def _of_replicas() -> Iterator[Scenario]:
    """Let a frontend lose brokers until it is below the floor, and get one back."""
    five = (B1, B2, B3, B4, B5)
    for factor, configured in ((2, 3), (3, 2), (3, 3), (4, 5), (5, 3), (5, 5)):
        opened = _open(*five[:configured], replication_factor=factor)
        steps = (opened, _live(B1), PRODUCE, STREAM, _live(B1, B2), PLAN, _live(B1, B2, B3), PLAN)
        yield _scenario(f"{factor}-replicas-on-{configured}-brokers", "TDY-28", *steps, LISTED)
    grown = (_open(B1, replication_factor=3), _live(B1, B2, B3), _live(B1), PLAN)
    yield _scenario("a-cluster-grows-and-shrinks", "TDY-28", *grown)

    def joining(racks: str, *servers: Broker) -> BrokerCall:
        attributes = {
            broker: Map({"rack": rack, "serving": "true" if broker in servers else "false"})
            for broker, rack in zip(five, racks, strict=True)
        }
        return call_step("set_broker_attributes", attributes=Map(attributes))

    # Each broker serves alone once. So whatever the hash, it is a primary, a follower or outside.
    for name, racks in {"in-one-rack": "aaaaa", "in-two-racks": "aabbb", "apart": "abcde"}.items():
        opened = _open(*five, replication_factor=3, spread_by="rack")
        lost = replace(PLAN, faults=(Injected("command", 0, Failed("timeout")),))
        tries = (step for server in five for step in (joining(racks, server), lost))
        yield _scenario(f"brokers-join-{name}", "TDY-29", opened, *tries, PRODUCE, LISTED)
    yield _scenario("no-broker-serves", "TDY-29", _open(*five), joining("abcde"), PLAN)
    yield _scenario("one-broker-serves", "TDY-29", _open(*five), joining("abcde", B5), PLAN)


def _of_domains() -> Iterator[Scenario]:
    places = Map({broker: Map({"rack": str(broker), "zone": "z"}) for broker in (B1, B2)})
    counts = (call_step("domain_violations"), call_step("domain_violations_over", view=ViewOf()))
    for policy in ("zones", "flat", "unknown"):
        bound = foreign_step(commands.BindTopicPolicy(TOPIC, PolicyName(policy)))
        opened = _open(B1, B2, spread_by="rack", min_domains=2, broker_attributes=places)
        steps = (*SEALED, OTHERS_SECOND, bound, opened, *counts)
        yield _scenario(f"domains-follow-the-policy-{policy}", "TDY-32", *steps)
    unspread = (register_step((B1,)), _open(B1, B2, min_domains=2), *counts)
    yield _scenario("each-broker-is-a-domain", "TDY-32", *unspread)


def _of_views() -> Iterator[Scenario]:
    moving = foreign_step(commands.BeginMigration(TOPIC))
    seal = call_step("apply_heal_reply", commands=(seal_command(FIRST, 1),))
    steps: tuple[Step, ...] = (OPEN, JOURNAL, PRODUCE, moving, seal, LISTED, TAKE)
    yield _scenario("a-seal-meets-a-move", "TDY-30", *steps)
    steps = (OPEN, PRODUCE, RECORD_SEAL, OWED, call_step("due_rolls"))
    yield _scenario("a-sealed-segment-is-to-roll", "ROL-15", *steps)

    repeated = (OPEN, JOURNAL, commit_step(1), commit_step(1), TAKE)
    yield _scenario("a-commit-is-repeated", "TDY-31", *repeated)
    known, higher = (
        commands.CommitOffset(Group("g"), TOPIC, Map({range_id: Cursor(0, Offset(1))}))
        for range_id in (ROOT, LEFT)
    )
    split = (foreign_step(known), foreign_step(commands.SplitRange(ROOT)), OPEN)
    steps = (*split, _replay(known), LISTED, _replay(higher), LISTED)
    yield _scenario("a-known-commit-is-replayed", "TDY-31", *steps)


def _of_deleted_topics() -> Iterator[Scenario]:
    halves = foreign_step(commands.SplitRange(ROOT))
    active = call_step("active_range_ids", topic=TOPIC)
    used = (OPEN, JOURNAL, PRODUCE, commit_step(1))
    steps: tuple[Step, ...] = (*used, DELETED, CREATED, INSTALL, active, PRODUCE, LISTED)
    yield _scenario("another-node-creates-a-topic-again", "TDY-33", *steps)
    other = call_step("create_topic", topic=OTHER, bits=2)
    steps = (halves, DELETED, OPEN, JOURNAL, other, LISTED, TAKE)
    yield _scenario("another-name-begins-at-the-floor", "TDY-33", *steps)
    at = Cursor(0, Offset(1))
    around: commands.Positions = Map({ROOT: at, RangeId(TOPIC, Sequence(1)): at})
    commit = call_step("commit_offset", group="g", topic=TOPIC, positions=around)
    yield _scenario("a-deleted-topic-gets-a-commit", "TDY-33", DELETED, OPEN, commit, LISTED)

    steps = (*used, DELETED, CREATE, active, PRODUCE, LISTED, TAKE)
    yield _scenario("a-view-has-the-deleted-topic", "TDY-34", *steps)
    replayed = _replay(commands.CreateTopic(TOPIC, 2))
    yield _scenario("a-creation-is-replayed-too-late", "TDY-34", DELETED, OPEN, replayed, LISTED)


def of_v0_30_0() -> Iterator[Scenario]:
    """Yield the scenarios that every release can play. Their names begin with `today-v030-`."""
    yield from _of_lost_races()
    yield from _of_replicas()
    yield from _of_domains()
    yield from _of_views()
    yield from _of_deleted_topics()


def replays_for(release: Release) -> Iterator[Scenario]:
    """Yield the scenarios that replay journal entries, which an earlier adapter could not read."""
    if not release.has("v0.30.0"):
        return
    first = Segment(ROOT, (B2,), Offset(0), State.SEALED, Count(1), ByteSize(41), None, Millis(0))
    second = Segment(ROOT, (B2,), Offset(1))
    learned = _replay(
        *(
            LearnSegment(ROOT, name, segment.replica_set, segment.start_offset, segment)
            for name, segment in ((FIRST, first), (SECOND, second))
        )
    )
    reads: Mapping[str, tuple[Step, ...]] = {
        "no-range": (DELETED,),
        "no-segment": (),
        "an-active-segment": (register_step((B1,)),),
        "later-seals": (*SEALED, OTHERS_SECOND, foreign_step(seal_command(SECOND, 1))),
    }
    for name, steps in reads.items():
        yield _scenario(f"learned-segments-meet-{name}", "TDY-26", *steps, OPEN, learned, LISTED)

    entries: Mapping[str, commands.Command] = {
        "creation": CreatedAt(TOPIC, 2, Sequence(1)),
        "deletion": DeletedAt(TOPIC, Sequence(0)),
    }
    reads = {
        "the-old-topic": (),
        "no-topic": (DELETED,),
        "the-new-topic": (DELETED, CREATED),
        "two-deletions": (DELETED, CREATED, DELETED),
    }
    for name, steps in reads.items():
        for kind, entry in entries.items():
            replayed: tuple[Step, ...] = (*steps, OPEN, _replay(entry), LISTED)
            yield _scenario(f"a-replayed-{kind}-meets-{name}", "TDY-34", *replayed)
