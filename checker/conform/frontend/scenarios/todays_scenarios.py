"""The scenarios that `--protocol today` adds: one for each clause of a rule or of a planned fix.

Each ends in calls whose replies show the rule, so that no level above L1 is needed. Like all
scenarios, they state no results. They are judged with whichever fixes the frontend has.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache, partial

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.calls.environment import Injected, new_backend
from malachi_model.checker.conform.frontend.checking.steps import (
    EPOCH,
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
    CONSUME,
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
    move_replica_step,
    register_step,
    seal_command,
)
from malachi_model.checker.conform.frontend.scenarios.release_scenarios import of_v0_30_0
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.reference import vnodes
from malachi_model.spec import commands
from malachi_model.spec.clauses import sentence_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Eof, Failed, Ok, Records, Sealed
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Cursor,
    Offset,
    PolicyName,
    Segment,
    SegmentId,
    Sequence,
    TopicName,
    VnodeId,
)

SHOWN_BY: Mapping[str, tuple[str, ...]] = {
    **{bug.name: tuple(bug.scenarios) for bug in BUGS.values() if bug.scenarios},
    "expired-fence": (*BUGS["expired-fence"].scenarios, "today-a-fenced-segment-expires"),
    "gap-before-empty": (*BUGS["gap-before-empty"].scenarios, "today-an-ancestor-ends-in-a-gap"),
    "stale-head": ("today-a-cached-segment-expires",),
    "refusal-horizon": ("today-a-planned-batch-is-refused", "today-a-produce-is-refused"),
    "refused-cursor": ("today-a-cursor-starts-the-only-segment",),
    "read-horizon": ("today-a-record-is-not-acknowledged",),
    "keep-edge": ("today-an-expired-id-is-registered", "today-the-last-segment-expires-twice"),
    "keep-topics": ("today-a-topic-leaves-a-silent-vnode",),
    "no-replay": ("today-a-command-overtakes-a-refresh", "today-a-command-undoes-what-is-read"),
}
"""The scenarios that show a bug of the frontend's code, or what a repair's probe leaves out."""

SECOND = SegmentId(ROOT, Sequence(1))
THIRD = SegmentId(ROOT, Sequence(2))
READS = (
    CONSUME,
    call_step("read", range=ROOT, offset=0, max=5),
    call_step("stream_history", range=ROOT, cursor=START, max=5),
    call_step("read_history", range=ROOT),
)
READS_OF_CHILDREN = tuple(
    replace(read, args={**read.args, "range": child}) for child in (LEFT, RIGHT) for read in READS
)
SPLIT = foreign_step(commands.SplitRange(ROOT))
JOURNAL, TAKE = call_step("journal"), call_step("take_journal")
BIND = call_step("bind_topic_policy", topic=TOPIC, policy="p")
INSTALL = call_step("put_cache", view=ViewOf(), unreachable=())
REFRESH = (INSTALL, call_step("drop_stale_active_segments"))
REFUSED = call_step("forget_sealed", range=ROOT, segment=FIRST, end_offset=1)
SILENT = call_step("seed_unrecovered_range", range=ROOT, min_seq=1)
RECORD_FENCE = call_step("record_fence", **RECORD_SEAL.args)
HEAL_SEAL = call_step("apply_heal_reply", commands=(seal_command(FIRST, 1),))
OTHERS_SEAL = foreign_step(seal_command(FIRST, 1))
OTHERS_SECOND = foreign_step(commands.RegisterSegment(ROOT, SECOND, (B2,), Offset(1)))
STREAM = call_step("stream_segment", range=ROOT)
MOVING = foreign_step(commands.BeginMigration(TOPIC))


def _scenario(name: str, rule_id: str, *steps: Step, mode: Mode = "raft") -> Scenario:
    backend = new_backend(mode)
    return Scenario(f"today-{name}", backend, (CREATED, *steps), (rule_id,), sentence_of(rule_id))


def _stored(segment: SegmentId, start: int) -> Step:
    return outer_event("store_append", segment=segment, base_offset=start, records=RECORDS)


def _recovered(end: int) -> Step:
    return call_step("seed_range_state", range=ROOT, next_offset=end, min_seq=1)


def _of_the_horizon() -> Iterator[Scenario]:
    stored = _stored(FIRST, 0)
    pending = (OPEN, PRODUCE, PLAN, stored)
    acknowledged = call_step("adopt_offsets", range=ROOT, segment=FIRST, last=1)
    yield _scenario("a-record-is-not-acknowledged", "TDY-5", *pending, *READS, acknowledged, *READS)
    yield _scenario("a-store-is-ahead-of-the-counter", "TDY-5", OPEN, PRODUCE, stored, *READS)
    yield _scenario("a-sealed-end-is-above-the-counter", "TDY-5", *SEALED, OPEN, *READS)
    written = (register_step((B1,)), stored, stored, OPEN)
    yield _scenario("a-mark-is-recovered", "TDY-13", *written, _recovered(1), PLAN, CONSUME)
    yield _scenario("a-mark-is-recovered-late", "TDY-13", *written, SILENT, _recovered(2), CONSUME)
    late = call_step("adopt_offsets", range=ROOT, segment=FIRST, last=0)
    planned = (OPEN, PLAN, PLAN, stored, stored)
    yield _scenario("acknowledgements-are-reordered", "TDY-5", *planned, acknowledged, late, *READS)
    yield _scenario(
        "a-recovery-is-overtaken", "TDY-13", *planned, acknowledged, _recovered(1), *READS
    )
    rolled = (*pending, RECORD_SEAL, OTHERS_SECOND, _stored(SECOND, 1), INSTALL)
    yield _scenario("a-mark-is-above-the-counter", "TDY-5", *rolled, acknowledged, *READS)

    seals: Mapping[str, tuple[Step, ...]] = {
        "seal": (RECORD_SEAL,),
        "fence": (RECORD_FENCE,),
        "heal": (HEAL_SEAL,),
        "refresh": (OTHERS_SEAL, *REFRESH),
    }
    for name, seal in seals.items():
        steps = (OPEN, PRODUCE, PRODUCE, *seal, PLAN, _stored(SECOND, 1), CONSUME)
        yield _scenario(f"a-{name}-lowers-the-mark", "TDY-6", *steps)
    fenced = (OPEN, PLAN, stored, outer_event("store_fence", segment=FIRST, start_offset=0))
    yield _scenario("a-planned-batch-is-refused", "TDY-6", *fenced, REFUSED, CONSUME)
    yield _scenario("a-produce-is-refused", "TDY-6", *fenced, PRODUCE, CONSUME)


def _of_measured_marks() -> Iterator[Scenario]:
    """Let a majority answer with less than the primary, with more, and too early or too late."""
    stored, asked = _stored(FIRST, 0), call_step("has_mark", range=ROOT)
    low, high = (call_step("seed_durable", range=ROOT, end_offset=end) for end in (1, 2))
    found = call_step("seed_counter", range=ROOT, next_offset=2, min_seq=1)
    less = replace(found, args={**found.args, "next_offset": 1})
    waiting = call_step("await_horizon", range=ROOT, end_offset=2)
    written = (register_step((B1,)), stored, stored, OPEN)
    situations: Mapping[str, tuple[Step, ...]] = {
        "is-behind-the-primary": (*written, found, low),
        "is-behind-a-plan": (OPEN, PLAN, PLAN, stored, stored, low),
        "is-ahead-of-the-counter": (*written, less, high, PLAN),
        "answers-late": (*written, found, high, low),
        "answers-before-the-primary": (*written, SILENT, high, found, CONSUME, low),
        "answers-at-last": (*written, found, waiting, CONSUME, low),
    }
    for name, steps in situations.items():
        yield _scenario(f"a-majority-{name}", "TDY-13", *steps, CONSUME)
    recovered = (asked, found, asked, CONSUME, low, asked)
    yield _scenario("only-a-majority-gives-a-mark", "TDY-11", *written, *recovered)
    yield _scenario("a-produce-gives-a-mark", "TDY-11", OPEN, PLAN, asked, stored, PRODUCE, asked)


def _of_replicas() -> Iterator[Scenario]:
    known = (*SEALED, OPEN, _recovered(1))
    for name, answer in (
        ("fails", Failed("timeout")),
        ("is-short", Eof()),
        ("is-empty", Records(())),
    ):
        reads = (call_step(read.op, Injected("read", 0, answer), **read.args) for read in READS)
        yield _scenario(f"the-first-copy-{name}", "REP-9", *known, *reads)
    three = (register_step((B1, B2, B3)), _stored(FIRST, 0), OTHERS_SEAL, OPEN)
    faults = (Injected("read", 0, Failed("timeout")), Injected("read", 1, Eof()))
    yield _scenario("only-the-last-copy-serves", "REP-9", *three, replace(CONSUME, faults=faults))
    dropped = outer_event("store_drop", segment=FIRST)
    yield _scenario("every-copy-is-gone", "REP-9", *known, dropped, *READS)

    moved = foreign_step(commands.SetSegmentReplicas(FIRST, (B2,)))
    yield _scenario("another-node-moves-a-head", "TDY-9", OPEN, PRODUCE, moved, *REFRESH, PLAN)
    yield _scenario("a-move-is-refused", "REP-14", OPEN, PRODUCE, MOVING, move_replica_step(), PLAN)
    lost = move_replica_step(Injected("command", 0, Failed("timeout")))
    yield _scenario("a-move-is-lost", "REP-14", OPEN, PRODUCE, lost, PLAN)


def _of_views() -> Iterator[Scenario]:
    yield _scenario("a-commit-is-refused", "TDY-14", OPEN, MOVING, commit_step(1), LISTED)
    expired = (OTHERS_SEAL, OTHERS_SECOND, foreign_step(commands.DeleteSegment(FIRST)))
    yield _scenario("a-cached-segment-expires", "TDY-21", OPEN, PRODUCE, *expired, *REFRESH, PLAN)
    ended = (OPEN, PRODUCE, *expired, foreign_step(seal_command(SECOND, 1)))
    third = foreign_step(commands.RegisterSegment(ROOT, THIRD, (B2,), Offset(2)))
    yield _scenario("two-segments-follow-an-expired-one", "TDY-21", *ended, third, *REFRESH, *READS)
    yield _scenario("a-retired-range-expires", "TDY-21", *ended, SPLIT, *REFRESH, *READS)
    # With `keep-edge`, a segment disappears only if it has a successor.
    yield _scenario("a-fenced-segment-expires", "TDY-20", OPEN, PRODUCE, *expired, RECORD_FENCE)
    yield _topic_leaves_silent_vnode()

    created = commands.CreateTopic(TopicName("u"), 2)
    bound = commands.BindTopicPolicy(TOPIC, PolicyName("p"))
    yield _scenario(
        "a-command-overtakes-a-refresh",
        "RFR-3",
        OPEN,
        JOURNAL,
        outer_event("snapshot", name="read"),
        call_step("create_topic", topic=created.topic, bits=2),
        BIND,
        TAKE,
        call_step("put_cache", view=ViewOf("read"), unreachable=()),
        call_step("replay_journal", commands=(created, bound)),
        LISTED,
    )
    yield _scenario(
        "a-command-undoes-what-is-read",
        "RFR-3",
        foreign_step(bound),
        OPEN,
        JOURNAL,
        foreign_step(commands.BindTopicPolicy(TOPIC, PolicyName("q"))),
        outer_event("snapshot", name="read"),
        BIND,
        TAKE,
        call_step("put_cache", view=ViewOf("read"), unreachable=()),
        call_step("replay_journal", commands=(bound,)),
        LISTED,
    )
    repeated = (seal_command(FIRST, 1), commands.SetSegmentReplicas(FIRST, (B2,)))
    heal = call_step("apply_heal", commands=repeated)
    yield _scenario("a-heal-repeats-a-seal", "RFR-6", *SEALED, OPEN, JOURNAL, heal, TAKE)


def _of_failing_calls() -> Iterator[Scenario]:
    """Let each call fail on an outdated view, which `fetch-topic` must still bring up to date."""
    outdated = (OPEN, JOURNAL, foreign_step(commands.BindTopicPolicy(TOPIC, PolicyName("q"))))
    for call in (
        PRODUCE,
        PLAN,
        RECORD_SEAL,
        RECORD_FENCE,
        HEAL_SEAL,
        BIND,
        commit_step(1),
        call_step("create_topic", topic=TOPIC, bits=2),
        call_step("split_range", range=ROOT),
        call_step("merge_ranges", first=LEFT, second=RIGHT),
        call_step("delete_segment", segment=FIRST),
    ):
        name = f"the-log-refuses-{call.op.replace('_', '-')}"
        yield _scenario(name, "RNG-43", *outdated, MOVING, call, LISTED, TAKE)
    for name, answer in (("fails", Failed("timeout")), ("is-refused", Sealed(Offset(0)))):
        failing = replace(PRODUCE, faults=(Injected("replicate", 0, answer),))
        yield _scenario(f"a-first-batch-{name}", "PRD-21", *outdated, failing, LISTED, TAKE)
    yield _scenario("a-fenced-segment-is-unknown", "ROL-28", *outdated, RECORD_FENCE, LISTED, TAKE)


def _of_the_control_plane() -> Iterator[Scenario]:
    """Reach `keep-edge` and `commit-upward`. Only the mode `memory` runs its own `Metadata`."""
    # The reply is a success, so that the frontend's own code has to refuse the command.
    taken = Injected("command", 0, Ok(), view="apply")

    def applied(name: str, rule_id: str, *calls: BrokerCall) -> Scenario:
        sealed = (*SEALED, OTHERS_SECOND, foreign_step(seal_command(SECOND, 1)), OPEN)
        steps = (step for call in calls for step in (replace(call, faults=(taken,)), LISTED))
        return _scenario(name, rule_id, *sealed, *steps, mode="memory")

    def register(segment: SegmentId) -> BrokerCall:
        command = commands.RegisterSegment(ROOT, segment, (B1,), Offset(2))
        return call_step("apply_heal", commands=(command,))

    def commit(*cursors: tuple[int, int]) -> BrokerCall:
        positions = (Cursor(source, Offset(offset)) for source, offset in cursors)
        by_range = Map(zip((LEFT, RIGHT), positions, strict=False))
        return call_step("commit_offset", group="g", topic=TOPIC, positions=by_range)

    first, last = (call_step("delete_segment", segment=segment) for segment in (FIRST, SECOND))
    yield applied("an-expired-id-is-registered", "RNG-16", first, register(FIRST), register(THIRD))
    yield applied("the-last-segment-expires-twice", "RNG-20", last, last, register(THIRD), last)
    begun = (call_step("apply_heal", commands=(commands.SplitRange(ROOT),)), commit((0, 2), (0, 2)))
    mixed = (commit((0, 3), (0, 1)), commit((0, 2), (0, 3)), commit((1, 0)), commit((0, 5)))
    yield applied("commits-go-both-ways", "RNG-41", *begun, *mixed)


def _of_ends() -> Iterator[Scenario]:
    """Reach `known-ends` and the fix of `gap-before-empty` in every kind of read."""
    retired = (*SEALED, SPLIT, OPEN)
    yield _scenario("an-ancestor-has-no-counter", "RDG-12", *retired, *READS_OF_CHILDREN)
    yield _scenario("an-ancestor-is-unrecovered", "TDY-18", *retired, SILENT, *READS_OF_CHILDREN)
    yield _scenario(
        "an-ancestors-counter-is-high", "RDG-22", *retired, _recovered(2), *READS_OF_CHILDREN
    )
    yield _scenario("a-range-is-unrecovered", "RDG-16", *SEALED, OPEN, SILENT, *READS)
    inside = call_step("read_consume", range=LEFT, cursor=Cursor(0, Offset(1)), max=5)
    yield _scenario(
        "an-ancestor-lists-nothing", "RDG-23", SPLIT, OPEN, SILENT, inside, _recovered(2), inside
    )

    fourth = SegmentId(ROOT, Sequence(3))
    gap = (
        *SEALED,
        OTHERS_SECOND,
        foreign_step(seal_command(SECOND, 1)),
        foreign_step(commands.RegisterSegment(ROOT, THIRD, (B1,), Offset(2))),
        foreign_step(seal_command(THIRD, 0)),
        foreign_step(commands.DeleteSegment(SECOND)),
    )
    yield _scenario(
        "an-ancestor-ends-in-a-gap", "TDY-19", *gap, SPLIT, OPEN, _recovered(2), *READS_OF_CHILDREN
    )
    behind = (
        foreign_step(commands.RegisterSegment(ROOT, fourth, (B1,), Offset(2))),
        _stored(fourth, 2),
    )
    in_gap = call_step("read", range=ROOT, offset=1, max=5)
    yield _scenario(
        "a-record-follows-a-gap", "TDY-19", *gap, *behind, OPEN, _recovered(3), in_gap, *READS
    )


def _of_new_segments() -> Iterator[Scenario]:
    """Reach `open-at-edge` and `pass-closed`, in both kinds of produce and in a stream."""
    fenced = outer_event("store_fence", segment=FIRST, start_offset=0)
    later_refusal = call_step("forget_sealed", range=ROOT, segment=SECOND, end_offset=2)
    older_view = call_step("put_cache", view=ViewOf("sealed"), unreachable=())
    situations: Mapping[str, tuple[Step, ...]] = {
        "no-counter": (*SEALED, OPEN),
        "a-high-counter": (*SEALED, OPEN, _recovered(2)),
        "no-segment": (OPEN, _recovered(2)),
        "a-sealed-head": (OPEN, PRODUCE, OTHERS_SEAL, INSTALL),
        "a-later-head": (
            *SEALED,
            outer_event("snapshot", name="sealed"),
            OPEN,
            _recovered(1),
            PRODUCE,
            older_view,
        ),
        "an-unsealed-fence": (OPEN, PRODUCE, fenced, PRODUCE),
        "two-refusals": (
            register_step((B1,)),
            OPEN,
            OTHERS_SEAL,
            OTHERS_SECOND,
            later_refusal,
            REFUSED,
        ),
    }
    for name, steps in situations.items():
        yield _scenario(f"a-produce-finds-{name}", "PRD-8", *steps, PRODUCE, LISTED)
        yield _scenario(f"a-plan-finds-{name}", "PRD-8", *steps, PLAN, LISTED)
        yield _scenario(f"a-stream-finds-{name}", "TDY-1", *steps, STREAM, PLAN)
    yield _scenario("a-stream-loses-a-race", "TDY-1", OPEN, register_step((B2,)), STREAM, PLAN)
    lost = replace(STREAM, faults=(Injected("command", 0, Failed("timeout")),))
    yield _scenario("a-stream-opens-at-its-second-try", "TDY-1", OPEN, lost, STREAM, PLAN)
    left = call_step("stream_segment", range=LEFT)
    keys = tuple(replace(RECORDS[0], key=bytes([key])) for key in b"abcd")
    # Only one of the two ranges has to register a segment, so their order stays free.
    both = call_step("produce_primaries", topic=TOPIC, records=keys)
    halves = (OPEN, left, SPLIT, INSTALL, STREAM, left, both, PLAN)
    yield _scenario("an-append-spans-two-ranges", "TDY-1", *halves)
    parts = (keys, *((record,) for record in keys))
    covered = (call_step("keys_in_range", range=LEFT, records=part) for part in parts)
    yield _scenario("a-key-is-outside-a-stream", "PRD-3", SPLIT, OPEN, *covered)
    asked = call_step("stream_target", range=ROOT)
    led = (OPEN, asked, register_step((B1, B2)), INSTALL, asked, PLAN, OTHERS_SEAL, OTHERS_SECOND)
    retired = (foreign_step(seal_command(SECOND, 0)), SPLIT, INSTALL, asked)
    yield _scenario("a-leader-changes", "TDY-3", *led, INSTALL, asked, *retired)


def _of_consumers() -> Iterator[Scenario]:
    """Let consumers begin below, at and above each end that a frontend may know."""
    cursors = [Cursor(0, Offset(offset)) for offset in range(4)] + [Cursor(1, Offset(0))]
    start = partial(call_step, "consume_start", range=ROOT, cursor=START, group=None)
    starts = [start(cursor=cursor) for cursor in (START, DONE, *cursors)]
    pending = (OPEN, PRODUCE, PLAN)
    yield _scenario("a-cursor-passes-the-counter", "TDY-4", *pending, *starts)
    yield _scenario("a-cursor-passes-a-sealed-end", "TDY-4", *SEALED, OPEN, *starts)
    yield _scenario("a-cursor-meets-an-unknown-end", "TDY-4", OPEN, SILENT, *starts[2:])
    expired = (*SEALED, OTHERS_SECOND, foreign_step(commands.DeleteSegment(FIRST)), OPEN)
    yield _scenario("a-cursor-starts-the-only-segment", "TDY-4", *expired, *starts[3:5])
    lowered = (OPEN, PRODUCE, RECORD_SEAL, PRODUCE, RECORD_SEAL)
    yield _scenario("a-cursor-passes-a-lowered-counter", "TDY-4", *lowered, *starts)
    of_child = [start(range=LEFT, cursor=cursor) for cursor in (DONE, *cursors[-2:])]
    yield _scenario("a-cursor-is-in-an-ancestor", "TDY-4", *SEALED, SPLIT, OPEN, *of_child)
    resume = start(group="g")
    commits = (resume, commit_step(1), resume, commit_step(3), resume, start(range=LEFT))
    yield _scenario("a-group-resumes", "TDY-4", *pending, *commits)
    ready = (call_step("consume_ready", range=ROOT, cursor=cursor) for cursor in cursors[:3])
    yield _scenario("a-consumer-is-woken", "TDY-5", *pending, *ready)

    empty, found = (call_step("await_horizon", range=ROOT, end_offset=end) for end in (0, 1))
    waiting = (register_step((B1,)), OPEN, empty, CONSUME, _stored(FIRST, 0), found, CONSUME)
    for name, end in {"recovery": _recovered(1), "produce": PRODUCE, "seal": RECORD_SEAL}.items():
        steps = (*waiting, start(cursor=DONE), end, CONSUME)
        yield _scenario(f"a-{name}-ends-the-wait", "TDY-13", *steps)
    above = call_step("await_horizon", range=ROOT, end_offset=2)
    yield _scenario("a-marked-range-does-not-wait", "TDY-13", *pending, above, CONSUME)


def _topic_leaves_silent_vnode() -> Scenario:
    """Move the topic to a new vnode, where its first segment expires. The old vnode is silent."""
    history = (
        CREATED,
        register_step((B1,)),
        OTHERS_SEAL,
        OTHERS_SECOND,
        foreign_step(seal_command(SECOND, 1)),
        foreign_step(commands.DeleteSegment(FIRST)),
    )
    view = vnodes.sharded([(vnodes.DEFAULT_VNODE, 0), (VnodeId("vnode_1"), 2**32 - 1)])
    for step in history:
        view, _ = vnodes.command(view, step.args["command"], EPOCH)
    _, registered, *later = history
    install = call_step("put_cache", view=view, unreachable=(vnodes.DEFAULT_VNODE,))
    steps: tuple[Step, ...] = (registered, OPEN, *later, install, LISTED)
    return _scenario("a-topic-leaves-a-silent-vnode", "RFR-2", *steps)


def _of_counters() -> Iterator[Scenario]:
    guessed = (register_step((B1,)), OPEN, PLAN)
    yield _scenario("a-counter-is-guessed", "TDY-22", *guessed, SILENT, CONSUME)

    owed = call_step("request_rolls", segments=((FIRST, Segment(ROOT, (B1,), Offset(0))),))
    overtaken = (register_step((B1,)), OPEN, owed, OTHERS_SEAL, OTHERS_SECOND, INSTALL, PLAN)
    yield _scenario("a-refusal-comes-late", "TDY-23", *overtaken, REFUSED, PLAN)
    yield _scenario("a-heal-comes-late", "TDY-23", *overtaken, HEAL_SEAL, PLAN)


@cache
def todays_scenarios() -> Mapping[str, Scenario]:
    """Return the scenarios by name."""
    every = (
        *_of_the_horizon(),
        *_of_measured_marks(),
        *_of_replicas(),
        *_of_views(),
        *_of_counters(),
        *_of_failing_calls(),
        *_of_the_control_plane(),
        *_of_ends(),
        *_of_new_segments(),
        *_of_consumers(),
        *of_v0_30_0(),
    )
    return {scenario.id: scenario for scenario in every}
