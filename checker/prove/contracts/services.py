"""The obligations of what a frontend talks to: the control plane, a store and a failover."""

from collections.abc import Collection, Iterator, Mapping

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.queries import Queries
from malachi_model.checker.prove.contracts.arbitrary import (
    KEYS,
    SIBLING,
    Bounds,
    Drawn,
    any_subset,
    assume,
    block_of,
    integer,
    pick,
    view_of,
)
from malachi_model.checker.prove.contracts.display import all_segments
from malachi_model.checker.prove.contracts.judging import (
    BOUND,
    Case,
    Scene,
    case,
    checks_of,
    the_proof_covers_the_result,
)
from malachi_model.checker.rules.first_topic import RANGE, TOPIC
from malachi_model.checker.rules.rules import NOW, Rules
from malachi_model.reference import calling, vnodes
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, CreateTopic, MergeRanges, SplitRange
from malachi_model.spec.laws import ranges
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
    assume_invariants(before, claimed)
    request = bounds.any_value(kind, "command")
    if kind is MergeRanges:
        request = pick("merge", request, kind(RANGE, SIBLING), kind(SIBLING, RANGE))
    elif kind is CreateTopic and pick("the topic is new", False, True):
        before, request = view_of(), CreateTopic(TOPIC, 2)  # the base case of the induction
    return command_scene(before, request, bounds, rules, claimed)


def assume_invariants(plane: View, claimed: Collection[str]) -> None:
    """End this execution path unless a control plane satisfies the claimed invariants."""
    of_states = (it for it in claimed if it in BOUND and BOUND[it].binding.subject_kind == "state")
    for check in checks_of(of_states, {"control"}, (), Services(plane), Services(plane)):
        assume(all(each.holds() for each in check()))


def command_scene(
    before: View, request: Command, bounds: Bounds, rules: Rules, claimed: Collection[str]
) -> Scene:
    """A control plane gets a command."""
    after, reply = rules.command(before, request)

    def of_listings() -> Iterator[Case]:
        for range_id in bounds.ranges:
            old, new = (projection.listing_in(plane, range_id) for plane in (before, after))
            active = [key for key, segment in new if segment.state is State.ACTIVE]
            endless = [key for key, segment in new if segment.length is None]
            yield case(the_proof_covers_the_result, len(active) <= 1 and active == endless)
            if isinstance(request, SplitRange | MergeRanges):
                yield case(ranges.a_reshape_moves_no_segment, old, new)

    return Scene(
        [*checks_of(claimed, {"control"}, (), Services(before), Services(after)), of_listings],
        lambda: (
            {
                "ranges": vnodes.merged(before).ranges,
                "segments": all_segments(before),
                "command": request,
            },
            {"segments": all_segments(after), "reply": reply},
        ),
    )


def store(bounds: Bounds, rules: Rules, claimed: Collection[str]) -> Scene:
    """Any copy whose latch names its end gets a batch or a fence, or its broker restarts."""
    calls = Recorder(rules)
    records = bounds.any_batch("stored") if pick("it has records", True, False) else ()
    log = Log(integer("log.start"), records)
    log = replace(log, latch=pick("fenced", None, Latch(log.end, integer("bytes"))))
    step = pick("step", "append", "restart", "fence", "fence without a copy")
    before = None if step == "fence without a copy" else log
    if step == "append":
        after, _ = rules.append(log, bounds.any_batch("batch"))
    elif step == "restart":
        after = rules.come_back(log)
    else:
        start, segment_id = integer("start"), SegmentId(RANGE, Sequence(0))
        after, end, size = calling.fence_copy(rules.fence, before, start)
        calls.add_outer("store_fence", Latch(end, size), segment=segment_id, start_offset=start)

    def of_latch() -> Iterator[Case]:
        copy = projection.copy_of(after)
        is_covered = copy.answered is None or copy.answered[0] == copy.end  # as in each drawn copy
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
    return failover_scene({SegmentId(RANGE, integer("seq")): fates}, rules, claimed)


def failover_scene(
    fates: Mapping[SegmentId, Mapping[Broker, Drawn]], rules: Rules, claimed: Collection[str]
) -> Scene:
    """Active segments fail over. A replica's fate is `dead`, `failed` or a count of answers."""
    copies = [(key, broker, fate) for key, own in fates.items() for broker, fate in own.items()]
    live = sorted({broker for _, broker, fate in copies if fate != "dead"})
    failed = [(key, broker) for key, broker, fate in copies if fate == "failed"]
    segments = {key: Segment(key.range_id, (*own,), integer("start")) for key, own in fates.items()}
    after = before = view_of(segments=Map(segments))
    metadata, calls = vnodes.merged(before), Recorder(rules)

    candidates = dict(rules.failover_candidates(metadata, live, failed))
    answers, askings = {}, []
    for key, own in fates.items():
        heard = [Bounds().any_instance(FenceAnswer, it, broker=it) for it in live if own.get(it)]
        answers[key] = heard + [it for it in heard if own[it.broker] == 2]  # noqa: PLR2004 - twice
        asked, lost = candidates.get(key, ()), tuple(it for it in own if own[it] == "failed")
        asking = Asking(key, asked, lost, tuple((it.broker, it.end_offset) for it in answers[key]))
        if asked and rules.may_fence(asked, (*own,)):
            calls.add_outer("failover_candidates", segment=key, asking=asking)
        calls.add_outer("failover_plan", segment=key, asking=asking)
        askings.append(asking)
    plan = rules.failover_plan(metadata, live, answers, NOW, failed)
    for request in plan:
        after, _ = rules.command(after, request)
    of_events = (name for name in claimed if name in BOUND and BOUND[name].binding.calls)
    return Scene(
        checks_of(of_events, {"control"}, calls.events, Services(before), Services(after)),
        lambda: ({"segments": segments, "failovers": askings}, {"commands": plan}),
    )
