"""The obligations of what a frontend talks to: the control plane, a store and a failover."""

from collections.abc import Collection, Iterator

from malachi_model.checker.model.malachi.calls.event_recorder import Recorder
from malachi_model.checker.model.malachi.calls.rules import NOW, Rules
from malachi_model.checker.model.malachi.invariants import projection
from malachi_model.checker.model.malachi.invariants.queries import Queries
from malachi_model.checker.model.malachi.mechanisms.variables import RANGE, TOPIC
from malachi_model.checker.prove.contracts.arbitrary import (
    KEYS,
    SIBLING,
    Bounds,
    Drawn,
    any_records,
    any_subset,
    assume,
    block_of,
    integer,
    pick,
    view_of,
)
from malachi_model.checker.prove.contracts.judging import (
    BOUND,
    Case,
    Scene,
    case,
    checks_of,
    the_proof_covers_the_result,
)
from malachi_model.checker.prove.engine.stand_ins import tuple_of_runs
from malachi_model.reference import calling, vnodes
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.store import Latch, Log
from malachi_model.spec.commands import CreateTopic, MergeRanges, SplitRange
from malachi_model.spec.laws import ranges, supporting
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Asking
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Segment, SegmentId, Sequence, State, Topic

MOST_LISTED, MOST_REPLICAS = 3, 4


class Services(Queries):
    """The control plane and one copy, as the invariants ask for them."""

    def __init__(self, plane: Drawn = None, copy: Drawn = None, earlier: Log | None = None) -> None:
        self.plane, self._copy, self._earlier = plane, copy, earlier

    def log(self, *_: object, **_named: object) -> Drawn:
        """Return the copy, whichever is asked for."""
        return self._copy

    def changed_logs(self) -> list[tuple[Log, Log]]:
        """Return the copy before and after the step."""
        return [(self._earlier, self._copy)] if self._earlier else []


def control_plane(kind: type, rules: Rules, claimed: Collection[str]) -> Scene:
    """Any control plane that satisfies the claimed invariants gets any command of one kind."""
    bounds, half = Bounds(MOST_LISTED), KEYS // 2
    blocks = {RANGE: block_of(0, half, pick("range", *State)), SIBLING: block_of(half, KEYS)}
    before = view_of(
        topics=Map({TOPIC: Topic(KEYS, pick("topic", *State), next_range_seq=Sequence(2))}),
        ranges=Map(blocks),
        segments=bounds.any_segments("plane"),
        migrating=any_subset("migrating", TOPIC),
    )
    of_states = (it for it in claimed if it in BOUND and BOUND[it].binding.subject_kind == "state")
    for check in checks_of(of_states, {"control"}, (), Services(before), Services(before)):
        assume(all(each.holds() for each in check()))
    request = bounds.any_value(kind, "command")
    if kind is MergeRanges:
        request = pick("merge", request, kind(RANGE, SIBLING), kind(SIBLING, RANGE))
    elif kind is CreateTopic and pick("the topic is new", False, True):
        before, request = view_of(), CreateTopic(TOPIC, 2)  # the base case of the induction
    after, reply = rules.command(before, request)
    old, new = (projection.listing_in(plane, RANGE) for plane in (before, after))

    def of_listing() -> Iterator[Case]:
        active = [key for key, segment in new if segment.state is State.ACTIVE]
        endless = [key for key, segment in new if segment.length is None]
        yield case(the_proof_covers_the_result, len(active) <= 1 and active == endless)
        if kind in {SplitRange, MergeRanges}:
            yield case(ranges.a_reshape_moves_no_segment, old, new)

    return Scene(
        [*checks_of(claimed, {"control"}, (), Services(before), Services(after)), of_listing],
        lambda: (
            {"range": blocks[RANGE], "segments": old, "command": request},
            {"segments": new, "reply": reply},
        ),
    )


def store(rules: Rules, claimed: Collection[str]) -> Scene:
    """Any copy whose latch names its end gets a batch or a fence, or its broker restarts."""
    calls = Recorder(rules)
    records = tuple_of_runs([any_records("stored")] if pick("it has records", True, False) else [])
    log = Log(integer("log.start"), records)
    log = replace(log, latch=pick("fenced", None, Latch(log.end, integer("bytes"))))
    step = pick("step", "append", "restart", "fence", "fence without a copy")
    before = None if step == "fence without a copy" else log
    if step == "append":
        after, _ = rules.append(log, tuple_of_runs([any_records("batch")]))
    elif step == "restart":
        after = rules.come_back(log)
    else:
        start, segment_id = integer("start"), SegmentId(RANGE, Sequence(0))
        after, end, size = calling.fence_copy(rules.fence, before, start)
        calls.add_outer("store_fence", Latch(end, size), segment=segment_id, start_offset=start)

    def of_latch() -> Iterator[Case]:
        is_covered = supporting.a_latch_names_the_end_of_its_log(projection.copy_of(after))
        yield case(the_proof_covers_the_result, is_covered)

    states = Services(copy=before), Services(copy=after, earlier=before)
    return Scene(
        [*checks_of(claimed, {"copies"}, calls.events, *states), of_latch],
        lambda: (
            {"copy": before, "step": step},
            {"copy": after, "answers": [event.reply for event in calls.events]},
        ),
    )


def failover(rules: Rules, claimed: Collection[str]) -> Scene:
    """Each replica of an active segment is dead, has failed, or answers up to two times."""
    count = pick("replicas", *range(1, MOST_REPLICAS + 1))
    fates = {Broker(f"b{at}"): pick(f"b{at}", "dead", "failed", 0, 1, 2) for at in range(count)}
    live = [broker for broker, fate in fates.items() if fate != "dead"]
    failed = tuple(broker for broker, fate in fates.items() if fate == "failed")
    answers = [Bounds().any_instance(FenceAnswer, it, broker=it) for it in live if fates[it]]
    answers += [answer for answer in answers if fates[answer.broker] == 2]  # noqa: PLR2004 - twice
    key, calls = SegmentId(RANGE, integer("seq")), Recorder(rules)
    after = before = view_of(segments=Map({key: Segment(RANGE, (*fates,), integer("start"))}))
    metadata, copies = vnodes.merged(before), [(key, broker) for broker in failed]

    asked = dict(rules.failover_candidates(metadata, live, copies)).get(key, ())
    asking = Asking(key, asked, failed, tuple((it.broker, it.end_offset) for it in answers))
    if asked and rules.may_fence(asked, (*fates,)):
        calls.add_outer("failover_candidates", segment=key, asking=asking)
    plan = rules.failover_plan(metadata, live, {key: answers}, NOW, copies)
    for request in plan:
        after, _ = rules.command(after, request)
    calls.add_outer("failover_plan", segment=key, asking=asking)
    of_events = (name for name in claimed if name in BOUND and BOUND[name].binding.calls)
    return Scene(
        checks_of(of_events, {"control"}, calls.events, Services(before), Services(after)),
        lambda: ({"segment": metadata.segments[key], "failover": asking}, {"commands": plan}),
    )
