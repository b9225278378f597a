"""Event logs of simulated clusters, with the holes that real logs have."""

import json
import lzma
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain, count
from math import inf
from random import Random
from typing import Any

from malachi_model.checker.calls.environment import ReplicateEffect
from malachi_model.checker.conform.frontend.stand_ins.defective import FaultyBroker
from malachi_model.checker.json_codecs.terms import to_json_line
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.extensions.observe.histories import native
from malachi_model.extensions.observe.histories.anomalies import Anomaly
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.logs.checks.segment_facts import (
    SegmentFacts,
    permanent_losses,
    provisional_losses,
)
from malachi_model.extensions.observe.logs.checks.segments import Segments
from malachi_model.extensions.observe.logs.formats.log_format import KINDS
from malachi_model.extensions.observe.logs.log_checker import EventLogChecker, judge_events
from malachi_model.extensions.observe.logs.reading.lines import events_from_lines
from malachi_model.extensions.observe.logs.results.log_report import LogReport
from malachi_model.reference import store
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import (
    DeleteSegment,
    RegisterSegment,
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.replies import Appended, Ok
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Millis,
    Offset,
    RangeId,
    Record,
    SegmentId,
    TopicName,
)
from testbed.checkouts import ROOT
from testbed.histories.history_oracle import Line
from testbed.simulation.detailed import DetailedSimulation
from testbed.simulation.event_log import Unlogged, event_log_lines
from testbed.simulation.implementations import BROKERS, LocalMember
from testbed.simulation.run_types import (
    CallRecord,
    PlaneEntry,
    SeedRun,
    StoreStep,
)
from testbed.simulation.schedule import (
    SeedSettings,
    Shape,
    draw_actions,
    schedule_of,
)
from testbed.simulation.seeded_run import (
    client_history_lines,
    create_topics,
    open_frontends,
    play,
)

HIGH = 2**63 - 2**32


def run_of(seed: int, faulty: FaultyBroker | None = None, **shape: Any) -> SeedRun:  # noqa: ANN401 - fields of `Shape`
    """A run whose first frontend may be a defective broker."""
    schedule = schedule_of(str(seed), Shape(**shape))
    return play(schedule, [LocalMember(faulty), *[LocalMember()] * (schedule.shape.frontends - 1)])


def departing(faulty: FaultyBroker, **shape: object) -> SeedRun:
    """Return the first run with a whole log in which a defective broker has a mismatch."""
    runs = (run_of(seed, faulty, **shape) for seed in range(100))
    return next(each for each in runs if each.mismatch and each.steps_until_move is None)


def stored(name: str) -> object:
    """Return the logs, or the log and the history, of a run that release 9734c5a played.

    The run behind a seed belongs to one release, so a test that needs one very run keeps it here.
    """
    path = ROOT / "tests/data/runs" / f"{name}.json.xz"
    return json.loads(lzma.decompress(path.read_bytes()))


def judged(lines: Iterable[Line]) -> LogReport:
    """The report on a log, whose lines are objects."""
    report = LogReport()
    judge_events(events_from_lines(map(to_json_line, lines), report), EventLogChecker(report))
    return report


def numbered(events: Iterable[Line]) -> Iterator[Line]:
    """Events with the numbers that they have if no others are logged."""
    numbers = Counter[object]()
    for event in events:
        life = event["node"], event.get("incarnation")
        numbers[life] += 1
        yield event | {"n": numbers[life]}


def thinned(
    lines: Sequence[Line],
    kinds: Collection[str],
    *,
    has_stamps: bool = True,
    has_counts: bool = True,
) -> list[Line]:
    """A whole log with only some kinds, and perhaps without stamps or counts of the others."""
    names = {name for kind in kinds for name in KINDS[kind]}
    events, unlogged = [], Unlogged(kinds if has_counts else KINDS)
    for each in lines:
        life = each.get("node"), each.get("incarnation")
        if each.get("event") in names:
            events.append(each | unlogged.field(life) if "before" in each else each)
        else:
            unlogged.count(life, each.get("event", ""))
    events = list(numbered(events))
    for each in () if has_stamps else events:
        each.pop("before", None)
        each.pop("after", None)
    return [lines[0] | {"kinds": list(kinds)}, *events, {"footer": {"events": len(events)}}]


def outside_the_log(run: SeedRun) -> tuple[set[bytes], set[bytes]]:
    """The values that are not where a frontend heard them to be, and those that are nowhere.

    A client history misses such a loss where a skip for expired records happens to cover it. This
    follows values through the simulated stores, and shares nothing with the checker.
    """
    told = list(run.acknowledged)
    listed: dict[SegmentId, list[Any]] = {}  # the start, the sealed edge and the primary
    copies: dict[tuple[SegmentId, str], store.Log | None] = {}
    kept: set[tuple[SegmentId, int | None, bytes]] = set()

    def close(one: SegmentId) -> None:
        start, edge, primary = listed.pop(one)
        log = copies.get((one, primary))
        kept.update(
            (one, r.offset, r.value)
            for r in (log.records if log else ())
            if start <= r.offset < edge
        )

    for step in run.steps:
        match step:
            case CallRecord(op="produce"):
                told += [
                    (batch.segment, got.last, batch.records)
                    for batch, got, *_ in step.effects
                    if isinstance(batch, ReplicateEffect) and isinstance(got, Appended)
                ]
            case StoreStep():
                copies[step.segment_id, step.broker] = step.log
            case PlaneEntry(command=RegisterSegment(_, one, replicas, start), reply=Ok()):
                listed[one] = [start, inf, replicas[0]]
            case PlaneEntry(command=SealSegment(one, length), reply=Ok()):
                listed[one][1] = listed[one][0] + length
            case PlaneEntry(command=SetSegmentReplicas(one, (primary, *_)), reply=Ok()):
                listed[one][2] = primary
            case PlaneEntry(command=DeleteSegment(one), reply=Ok()):
                close(one)
            case _:
                pass
    for one in list(listed):
        close(one)
    misplaced = {
        record.value
        for one, last, records in told
        for offset, record in enumerate(records, last + 1 - len(records))
        if (one, offset, record.value) not in kept
    }
    return misplaced, misplaced - {value for *_, value in kept}


def anomalies_in(run: SeedRun) -> list[Anomaly]:
    """Return what `judge` finds in the client history of a run."""
    return judge_history(native.parse_events(enumerate(client_history_lines(run), 1))).anomalies


def has_emptied_a_range(run: SeedRun) -> bool:
    """Return whether retention has removed the last segment that some range listed."""
    listed = set()
    for step in run.steps:
        match step:
            case PlaneEntry(command=RegisterSegment(_, one), reply=Ok()):
                listed.add(one)
            case PlaneEntry(command=DeleteSegment(one), reply=Ok()):
                listed.remove(one)
                if all(each.range_id != one.range_id for each in listed):
                    return True
            case _:
                pass
    return False


def run_with_holes(seed: int) -> tuple[SeedRun, list[Line]]:
    """A correct run and its log: clocks are off, and kinds, stamps or lines are missing."""
    random = Random(seed)
    run = run_of(
        seed,
        frontends=random.randint(2, 4),
        actions=random.choice((80, 80, 200)),
        mode=random.choice(("raft",) * 5 + ("authoritative",)),
        first_offset=random.choice((0, 0, 0, HIGH)),
    )
    kinds = random.sample(list(KINDS), random.choice((13, 13, 12, 12, 11, 9, 6, 3)))
    skew = random.choice((0, 5, 50, 500, 5000))
    header, *events, footer = event_log_lines(run, kinds, skew, has_stamps=random.random() < 0.9)
    whole = len(events)
    if random.random() < 0.25:
        events = events[random.randint(0, whole // 2) :]
    if random.random() < 0.15:
        events = events[: random.randint(len(events) // 2, len(events))]
    if random.random() < 0.15:
        events = [each for each in events if random.random() < 0.98]
    if random.random() < 0.15:
        order = {node: random.random() for node in sorted({each["node"] for each in events})}
        events.sort(key=lambda each: order[each["node"]])
    for each in events if random.random() < 0.3 else ():
        each.pop("unlogged", None)
    return run, [header, *events, *([footer] if len(events) == whole else [])]


def logs_to_cut(seed: int) -> tuple[SeedRun, list[list[Line]]]:
    """A correct run and five of its logs.

    One has holes, and two lack stamps. Two are joined files: one for each node, and one for all
    but a store or a vnode, whose own file follows.
    """
    run, lines = run_with_holes(seed)
    logs, random = [lines], Random(seed)
    for skew in (0, random.choice((5, 50, 500))):
        kinds = list(KINDS)
        if not skew:
            others = ["append", "fence", "copy", "seal", "read"]
            kinds = ["command", "produce", *random.sample(others, random.randint(0, 4))]
        header, *events, _ = event_log_lines(run, kinds, skew, has_stamps=False)
        begin = random.choice((0, 0, random.randint(0, len(events) // 2)))
        logs.append([header, *events[begin:]])
    header, *events, _ = event_log_lines(run, KINDS, random.choice((0, 50)), has_stamps=False)
    nodes = sorted({each["node"] for each in events})
    random.shuffle(nodes)
    late = random.choice([each["node"] for each in events if each["event"] in {"command", "copy"}])
    for groups in ([{node} for node in nodes], [{*nodes} - {late}, {late}]):
        files = ([each for each in events if each["node"] in group] for group in groups)
        logs.append([x for own in files for x in (header, *own, {"footer": {"events": len(own)}})])
    return run, logs


def first_alarming_cut(lines: Sequence[Line]) -> int:
    """After how many lines a cut first makes the checker find harm or an impossible event, or 0.

    To judge each prefix anew would take hundreds of times as long. So one judge reads the log, and
    a prefix is judged only where that judge holds a loss or a claim of which it has no doubt.
    """
    report = LogReport()
    checker = EventLogChecker(report)
    for event in events_from_lines(map(to_json_line, lines), report):
        checker.add_event(event)
        if report.impossible or report.harm or has_verdict(checker.segments, report.margin):
            cut = judged(lines[: event.place.line])
            if cut.impossible or cut.harm:
                return event.place.line
    return 0


def has_verdict(segments: Segments, margin: float) -> bool:
    """Whether the end of the log would turn something that waits into an alarm."""
    known, claims = segments._facts, segments._claims  # noqa: SLF001 - asks without ending the log
    for one, facts in known.items():
        loss = next(chain(permanent_losses(facts, margin), provisional_losses(facts)), None)
        if loss and not segments._why_undecided(one, facts, loss):  # noqa: SLF001 - asks without ending the log
            return True
    waiting = ((each, known.get(each.segment_id, SegmentFacts())) for each in claims)
    return any(not (segments._is_confirmed(*one) or segments._why_unsure(*one)) for one in waiting)  # noqa: SLF001 - asks without ending the log


def endless_log(segments: int) -> Iterator[Line]:
    """The log of one cluster that never ends. Retention keeps so many segments, near 2^63."""
    shape = Shape(faults=("delay", "lose", "restart"))
    schedule = replace(schedule_of("1", shape), settings=SeedSettings(1, 3, 40, False, 0.04))
    cluster, root = (
        DetailedSimulation(schedule, [LocalMember()] * 3),
        RangeId(TopicName("t"), vocabulary.Sequence(0)),
    )
    create_topics(cluster)
    for number in range(segments):
        one, start = SegmentId(root, vocabulary.Sequence(number)), Offset(HIGH + number)
        cluster.apply(RegisterSegment(root, one, BROKERS[:1], start))
        log = store.append(store.Log(start), (Record(None, b"old"),))[0]
        cluster.set_copy("copy", one, Broker("b1"), store.fence(log)[0])
        cluster.apply(SealSegment(one, Count(1), ByteSize(42), Millis(0)))
    open_frontends(cluster)
    # The observer's notes would only grow.
    cluster.judge = lambda *_, **__: cluster.facts.clear()  # type: ignore[method-assign] # only for this cluster
    yield next(event_log_lines(cluster.run))
    yield from numbered(each for seed in count() for each in go_on(cluster, seed, segments))


def go_on(cluster: DetailedSimulation, seed: int, segments: int) -> list[Line]:
    """The events of some more actions, of which the cluster then keeps nothing."""
    run = cluster.run
    for action in draw_actions(Dice(seed), run.schedule.shape, 40, cluster.time):
        if action.name == "consume" or ACTS[action.name].kind not in {"reshape", "read"}:
            cluster.advance(action.at)
            cluster.begin(action)
    for one in sorted(cluster.situation().listed.segments)[:-segments]:
        cluster.apply(DeleteSegment(one))
        cluster.remove(one, sorted(cluster.copies(one)))
    cluster.flush_changes()
    _, *events, _ = event_log_lines(run)
    cluster.backend = replace(cluster.backend, told=None)
    for kept in (run.steps, run.seen, run.acknowledged):
        kept.clear()
    return events
