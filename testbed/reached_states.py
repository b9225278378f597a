"""Evaluates the invariant of the proof of durability in the states of an open search.

The search does not keep a segment's history, so it is rebuilt along each run. Each sealed segment
counts as covered by a request.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import cache
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.search.open_search import OpenSpace
from malachi_model.checker.model.malachi.cluster.search.space import Option
from malachi_model.checker.model.malachi.cluster.state import Callers, Disks, Task
from malachi_model.checker.model.malachi.cluster.steps.stepping import Node, Stepper
from malachi_model.checker.model.malachi.scopes.naming import rules_of, settings_named
from malachi_model.checker.prove.repaired import invariant
from malachi_model.checker.prove.repaired.invariant import NO_COPY, BrokerCopy, Lifetime
from malachi_model.checker.prove.repaired.scenes import precondition_of
from malachi_model.checker.prove.repaired.symbols import broker_number, broker_numbers, entry_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec.commands import DeleteSegment, SealSegment, SetSegmentReplicas
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended
from malachi_model.spec.vocabulary import Dispatch, Roll, SegmentId


class History(NamedTuple):
    """What has happened to a segment. `with_copies` fills in the copies of its lifetime."""

    lifetime: Lifetime
    taken: Map[int, int]
    """For each broker, how many records it has taken."""


Past = Map[SegmentId, History]
Part = Callable[..., object]
Judged = tuple[Part, object]
"""A part of the invariant, and its value."""
Claim = tuple[Any, ...]
"""A part of the invariant, the id of a segment, and the part's other arguments."""
NEVER = History(
    Lifetime(
        False, 0, (1, 2, 3), False, 0, 0, 0, False, False, False, (1, 2, 3), 0, lambda _: NO_COPY
    ),
    Map(),
)


def is_in_scope(option: Option | None) -> bool:
    """Whether the proof has an act: none that moves a replica by hand or changes a topic."""
    assert option is not None, "only the audit has none"
    task = option.work.task
    if task.name in ACTS and ACTS[task.name].kind == "topic":
        return False
    return task.name not in {"move_segment", "hear_of_brokers"}


def after_a_step(past: Past, control: View, disks: Disks) -> Past:
    """Return the histories after a step, without their copies."""
    listed = merged(control).segments
    for segment_id in {*past, *listed}:
        it, taken = past.get(segment_id, NEVER)
        if segment_id not in listed:
            past = past.set(
                segment_id, History(replace(it, is_listed=False, is_expired=True), taken)
            )
            continue
        start, edge, replicas, moves, size, sealed_at = entry_of(listed[segment_id])
        if segment_id not in past:
            it = replace(it, is_opened=True, first_replicas=replicas, start=start)
        logs = disks.get(segment_id, {}).items()
        taken = taken.update(
            {broker_number(b): len(log.records) for b, log in logs if not log.fenced}
        )
        it = replace(it, is_expired=start != it.start)
        if edge is not None and not it.is_sealed:
            it = replace(it, is_sealed=True, is_covered=True, edge=edge)
            it = replace(it, size=size, sealed_at=sealed_at)
        it = replace(it, is_listed=True, replicas=replicas, moves=moves)
        past = past.set(segment_id, History(it, taken))
    return past


def with_copies(past: Past, disks: Disks, segment_id: SegmentId) -> Lifetime:
    """Return the history of a segment, with its copies as they are on the disks."""
    it, taken = past.get(segment_id, NEVER)
    copies = {
        broker_number(broker): BrokerCopy(True, log.start, log.end, log.fenced, *ends, 0)
        for broker, log in disks.get(segment_id, {}).items()
        for ends in [((log.latch or log).end, getattr(log, "move", 0))]
    }
    return replace(it, copy_at=lambda b: copies.get(b, NO_COPY)._replace(taken=taken.get(b, 0)))


def of_cluster(past: Past, control: View, disks: Disks) -> Iterator[Judged]:
    """Yield each part of the invariant that is about the log and the copies, with its value."""
    known = {each: with_copies(past, disks, each) for each in {*past, *disks}}
    for segment_id, it in known.items():
        yield from invariant.segment_facts(
            it, (*it.replicas, *broker_numbers(disks.get(segment_id, ())))
        )
        for log in disks.get(segment_id, {}).values():
            whole = max(disks[segment_id].values(), key=lambda each: len(each.records))
            serials = {each.value: whole.start + at for at, each in enumerate(whole.records)}
            for at, each in enumerate(log.records):
                given = each.offset, serials.get(each.value, -1), log.start + at
                yield applied(invariant.a_copy_holds_what_the_primary_wrote, *given)
    for segment_id, segment in merged(control).segments.items():
        part = invariant.the_log_lists_a_segment_as_it_is
        yield applied(part, known[segment_id], entry_of(segment))


def applied(part: Part, *given: object) -> Judged:
    """Return a part of the invariant with its value."""
    return part, part(*given)


def of_view(view: View) -> Iterator[Claim]:
    """Yield the conditions of what a view lists."""
    for segment_id, segment in merged(view).segments.items():
        yield invariant.a_view_lists_what_the_log_has_listed, segment_id, entry_of(segment)


def of_roll(roll: Roll) -> Iterator[Claim]:
    """Yield the conditions of a roll that a frontend owes."""
    given = roll.start_offset, broker_number(roll.primary)
    yield invariant.a_roll_names_the_primary, roll.segment_id, *given


def of_frontend(front: Frontend) -> Iterator[Claim]:
    """Yield the conditions of a frontend's view, heads and rolls."""
    yield from of_view(front.view)
    for head in front.heads.values():
        given = head.start_offset, broker_numbers(head.replica_set)
        yield invariant.a_head_is_as_it_was_opened, head.id, *given
    for roll in front.rolling.values():
        yield from of_roll(roll)


def of_callers(callers: Callers) -> Iterator[Claim]:
    """Yield the conditions of the views that refreshes have read."""
    for read in (each.read for own in callers.refreshes.values() for each in own if each.read):
        yield from of_view(read.view)


def of_order(name: str, given: tuple[Any, ...]) -> Iterator[Claim]:
    """Yield the conditions of a message between brokers, or of an order to one."""
    match name, given:
        case "batch_reaches_follower", (_, sent, before, _):
            yield (
                invariant.a_sent_copy_was_written,
                sent.segment_id,
                before.start,
                before.end + sent.count,
            )
        case ("tail_arrives", (tail,)) | ("tail_is_written_back", ((tail, *_), _)):
            yield invariant.a_sent_copy_was_written, tail.segment_id, tail.log.start, tail.log.end
        case "copy_arrives", (work, _, _, copy):
            yield invariant.a_healing_copy_is_whole, work.segment_id, copy.start, copy.end
        case "name_the_replica", (work, seen) if work.holders:
            part = invariant.a_spare_keeps_its_copy_until_its_move
            yield part, work.segment_id, broker_number(work.spare), entry_of(seen).moves
        case "clearing_arrives", (segment_id, broker, move):
            yield (
                invariant.an_order_to_clear_spares_listed_copies,
                segment_id,
                broker_number(broker),
                move,
            )
        case "removal_arrives", (segment_id, _):
            yield invariant.only_expired_records_are_removed, segment_id
        case _:
            pass


def of_message(task: Task) -> Iterator[Claim]:
    """Yield the conditions of a message that is under way."""
    answered = invariant.a_fence_answers_the_end_of_a_closed_copy
    yield from of_order(task.name, task.given)
    for place, each in enumerate(task.given):
        rest = task.given[place + 1 :]
        if isinstance(each, Dispatch):
            given = each.base_offset, broker_numbers(each.replica_set)
            yield invariant.a_head_is_as_it_was_opened, each.segment_id, *given
            if rest and isinstance(rest[0], Appended):
                yield (
                    invariant.an_acknowledged_record_is_committed,
                    each.segment_id,
                    rest[0].last + 1,
                )
        elif isinstance(each, Roll):
            yield from of_roll(each)
            yield from (
                (answered, each.segment_id, broker_number(each.primary), e) for e in rest[:1]
            )
        elif isinstance(each, SealSegment | SetSegmentReplicas | DeleteSegment):
            part, *arguments = precondition_of(each)
            yield part, each.segment_id, *arguments
    if task.name in {"next_copy", "decide_failover"}:
        for segment_id, answer in task.given[-1]:
            yield answered, segment_id, broker_number(answer.broker), answer.end_offset


def judge_search(name: str, **settings: Any) -> tuple[int, Counter[str], set[str]]:  # noqa: ANN401 - fields of `Script`
    """Return the number of states, how often each part was judged, and the parts that broke."""
    scope_settings = settings_named(name)
    assert scope_settings is not None
    script = replace(scope_settings.script, **settings)
    space = OpenSpace(script, scope_settings.faults, Stepper(script.setup, rules_of(name)))
    judged, broken, step = Counter[str](), set[str](), cache(after_a_step)

    def note(claims: Iterable[Judged]) -> None:
        for part, holds in claims:
            assert isinstance(holds, bool)
            judged[part.__name__] += 1
            broken.update([] if holds else [part.__name__])

    @cache
    def judge_cluster(past: Past, control: View, disks: Disks) -> None:
        note(of_cluster(past, control, disks))

    @cache
    def judge_part(
        past: Past, disks: Disks, claims_of: Callable[[Any], Iterator[Claim]], value: object
    ) -> None:
        claims = claims_of(value)
        note(applied(part, with_copies(past, disks, it), *given) for part, it, *given in claims)

    @cache
    def judge_node(past: Past, node: Node) -> tuple[Past, Disks]:
        *fronts, control, disks, _, callers = space.stepper.decode_state(node)
        past = step(past, control, disks)
        judge_cluster(past, control, disks)
        for front in fronts:
            judge_part(past, disks, of_frontend, front)
        judge_part(past, disks, of_callers, callers)
        return past, disks

    seen, left = set(), deque([(space.first, Past())])
    while left:
        state, past = left.popleft()
        past, disks = judge_node(past, state[1])
        if (state, past) not in seen:
            seen.add((state, past))
            for task in state[0].variables[0]:
                judge_part(past, disks, of_message, task)
            moves = super(OpenSpace, space).moves(state)  # without the audit, which is no move
            left += ((to, past) for _, to, _, option, _ in moves if is_in_scope(option))
    return len({state for state, _ in seen}), judged, broken
