"""Finds the steps of a run of Malachi's protocol at which an edit or a seeded defect has mattered.

As in `target_causes`, the correct rules take each step again from the same state, and the step has
mattered if the results differ. In an audit, each of its acts is compared by itself.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from difflib import SequenceMatcher
from functools import partial
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

from malachi_model.checker.calls.events import Event
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.searching.model import is_machine
from malachi_model.checker.report.common.story_parts import DEFECT, EDIT, Mark, Words, mark_lines
from malachi_model.checker.report.malachi.runs.machine_steps import replay_move
from malachi_model.checker.report.malachi.runs.notation import NAMES, record_text, script_text
from malachi_model.checker.report.malachi.runs.shown_steps import ShownStep, exchange_lines
from malachi_model.checker.report.malachi.runs.state_texts import (
    Show,
    is_cluster,
    label_text,
    state_text,
)
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Move, Trace
from malachi_model.checker.search.traces import moves_of
from malachi_model.checker.support.differences import Names, differences, shown
from malachi_model.checker.support.wording import cut_middle
from malachi_model.checker.versions.edits import Edit, old_functions
from malachi_model.checker.versions.tracing import tracing_calls
from malachi_model.spec.vocabulary import Record

if TYPE_CHECKING:
    from malachi_model.checker.model.malachi.cluster.state import Task

# ruff: noqa: PLC0415 - a run of the machine must not load the other models

MOST_LINES = 4
"""The most messages, and the most values, that are printed of one result."""
MOST_MARKS = 3
"""How many marks are printed in full."""
LONGEST_VALUE = 300
VALUE_NAMES: Names = {**NAMES, Record: lambda record: record_text(record.value)}


@dataclass(frozen=True)
class Change:
    """What makes the rules of a run differ from the correct ones."""

    words: Words
    build: Callable[[], Model]
    """Builds the correct model, while the edits are undone."""
    edits: Sequence[Edit] = ()
    is_target: bool = False


def defect_in(scope: Scope) -> Change:
    """Return the change of a run in which a seeded defect was put into a scope."""
    return Change(DEFECT, scope.build, is_target=scope.is_target)


def edit_in(scope: Scope, edits: Sequence[Edit]) -> Change | None:
    """Return the change of a run of a scope after some edits, or None if there are none."""
    return Change(EDIT, scope.build, edits, scope.is_target) if edits else None


class Result(NamedTuple):
    """What a step has done."""

    label: str
    messages: Sequence[str]
    state: Parts
    internals: Mapping[str, object]
    """What else it has returned. This is printed only if nothing else differs."""
    judged: Sequence[Mapping[str, object]] = ()
    """The arguments of each call of the invariant, up to the first that violates it."""


class Action(NamedTuple):
    """A step, or an act of an audit, that can be taken again in another model."""

    step: int
    """The index of its step."""
    take: Callable[[Model], Result]
    act: ShownStep | None = None


class MarkedRun(NamedTuple):
    """The steps of a run with their marks."""

    steps: Sequence[ShownStep]
    numbers: Sequence[int] = ()
    """The numbers of the marked steps, from 1."""
    functions: frozenset[str] = frozenset()
    """After an edit, the names of the functions that ran in them."""


def marked_run(
    model: Model, trace: Trace, steps: Sequence[ShownStep], show: Show, change: Change | None
) -> MarkedRun:
    """Mark the steps of a trace of `model` that a change has affected."""
    if change is None:
        return MarkedRun(steps)
    run = _marked(model, list(_actions(model, trace, steps)), steps, show, change)
    if run.numbers or not steps or trace.law.verdict != "broken" or is_cluster(trace.initial):
        return run
    if change.is_target or is_machine(trace.initial):
        return run  # Their invariants call no rule, and their arguments cannot be compared.
    # An invariant of a small model may call a rule itself, or require that some step is possible.
    ending = Action(len(steps) - 1, partial(_look_at_end, trace))
    return _marked(model, [ending], steps, show, change)


def _marked(
    model: Model, actions: Sequence[Action], steps: Sequence[ShownStep], show: Show, change: Change
) -> MarkedRun:
    """Take each action with both sets of rules, and mark the steps whose results differ."""
    marked, numbers, functions, kinds = list(steps), list[int](), set[str](), set[object]()
    for action, correct in zip(actions, _correct_results(actions, change), strict=False):
        if (mark := _mark_between(correct, action.take(model), show)) is None:
            continue
        lines = [change.words.short_mark]
        if mark.kind not in kinds and len(kinds) < MOST_MARKS:
            kinds.add(mark.kind)
            lines = list(mark_lines(change.words, mark))
        marked[action.step] = _with_mark(marked[action.step], action.act, tuple(lines))
        numbers.append(action.step + 1)
        if change.edits:
            with tracing_calls(lambda frame, *_: functions.add(frame.f_code.co_qualname)):
                action.take(model)
    return MarkedRun(marked, sorted(set(numbers)), frozenset(functions))


def _correct_results(actions: Sequence[Action], change: Change) -> list[Result]:
    """Take the actions with the correct rules, up to the first that they cannot take."""
    results: list[Result] = []
    # The old code may not run with the other edits, such as a renamed field.
    with suppress(Exception), old_functions(change.edits) if change.edits else nullcontext():
        model = change.build()
        results.extend(action.take(model) for action in actions)
    return results


def _actions(model: Model, trace: Trace, steps: Sequence[ShownStep]) -> Iterator[Action]:
    """Yield each step of a trace, or each of its acts, in a form that can be taken again."""
    by_name, before = {step.name: step for step in model.steps}, trace.initial
    for index, move in enumerate(trace.moves):
        step, earlier = by_name[move.step], steps[:index]
        if is_cluster(before) and (tasks := _tasks_in(step, before, move)) is not None:
            for place, (_, variables, task, fault_at) in enumerate(tasks, 1):
                act = ShownStep(script_text(task.words), place=place) if tasks[1:] else None
                yield Action(index, partial(_run_task, variables, task, fault_at, earlier), act)
        else:
            yield Action(index, partial(_take_move, before, move, earlier))
        before = move.parts


def _tasks_in(step: Step, before: Parts, move: Move) -> list[Any] | None:
    """Return the tasks of a step of the cluster. It has one, unless it is the final audit."""
    from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
    from malachi_model.checker.model.malachi.cluster.search.model import tasks_in

    return list(tasks_in(step, before, move.label)) if isinstance(step.rule, JudgedRule) else None


def _run_task(
    variables: Sequence[Any],
    task: Task,
    fault_at: int | None,
    earlier: Sequence[ShownStep],
    model: Model,
) -> Result:
    """Run a task with the rules of a model of the cluster."""
    from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
    from malachi_model.checker.report.malachi.runs.messages import messages_of_task
    from malachi_model.checker.report.malachi.runs.reporting_cluster import ReportingCluster

    rule = model.steps[0].rule
    assert isinstance(rule, JudgedRule), "it is a model of the cluster"
    stepper = rule.space.stepper
    cluster = ReportingCluster(replace(stepper.setup, bugs=frozenset()), stepper.rules, variables)
    events = [happened.event for happened in cluster.events_of_task(task, fault_at)]
    label = cluster.translated("; ".join(it for it in cluster.facts if isinstance(it, str)))
    messages = list(exchange_lines(messages_of_task(cluster, task, earlier)))
    internals = {
        **_replies(events),
        "sent": (*cluster.following, *cluster.late),
        "observed": tuple(cluster.facts),
    }
    return Result(label, messages, cluster.state, internals)


def _take_move(before: Parts, move: Move, earlier: Sequence[ShownStep], model: Model) -> Result:
    """Take the outcome of a move's step in a small model that is most like the move."""
    step = next((each for each in model.steps if each.name == move.step), None)
    if step is None or not (moves := moves_of(step, before)):
        return Result("this step cannot happen", (), before, {})

    def likeness(other: Move) -> tuple[float, int]:
        same = sum(value == move.parts[name] for name, value in other.parts.items())
        return SequenceMatcher(None, move.label, other.label).ratio(), same

    taken = max(moves, key=likeness)
    if is_machine(before):
        told = replay_move(step, before, taken, earlier)
        return Result(told.label, list(exchange_lines(told.messages)), taken.parts, {})
    from malachi_model.checker.calls.step_events import events_in
    from malachi_model.checker.report.malachi.runs.messages import replay_step

    told = replay_step(step, before, taken, earlier)
    replies = _replies(events_in(step, before, taken.parts))
    return Result(told.label, list(exchange_lines(told.messages)), taken.parts, replies)


def _look_at_end(trace: Trace, model: Model) -> Result:
    """Return what the violated invariant sees in a run's last state, or else what can happen."""
    end, seen = trace.moves[-1].parts, list[dict[str, object]]()

    def note(frame: FrameType, event: str, _value: object) -> None:
        if event == "call" and frame.f_code.co_name == trace.law.name:
            seen.append(dict(frame.f_locals))

    for invariant in (each for each in model.laws if each.name == trace.law.name):
        with tracing_calls(note):
            verdict = (
                "holds"
                if invariant.holds(*(end[name] for name in invariant.reads))
                else "is violated"
            )
        return Result(
            f"the invariant calls the rules in this state, and {verdict}", (), end, {}, seen
        )
    possible = [
        f"a possible next step: {label_text(move.label, end)}"
        for step in model.steps
        for move in moves_of(step, end)
    ]
    return Result("", possible, end, {})


def _replies(events: Sequence[object]) -> dict[str, object]:
    return {f"the reply of {it.call}": it.reply for it in events if isinstance(it, Event)}


def _mark_between(correct: Result, actual: Result, show: Show) -> Mark | None:
    """Return what only one of two results has, or None if they are the same."""
    without, with_it = _own_messages(correct, actual), _own_messages(actual, correct)
    changes_messages = bool(without or with_it)
    if correct.label != actual.label:
        without[:0], with_it[:0] = filter(None, [correct.label]), filter(None, [actual.label])
    # The words for a state leave out some fields, such as the size of a sealed segment.
    values = _values(state_text(correct.state, show), state_text(actual.state, show))
    values = values or _values(correct.state, actual.state)
    # Compare the arguments of the last call of the invariant that both have made.
    for old, new in list(zip(correct.judged, actual.judged, strict=False))[-1:]:
        values += _values(old, new)
    if not (values or without or with_it):
        values = _values(correct.internals, actual.internals)
    without += (old for old, _ in values)
    with_it += (new for _, new in values)
    if not (without or with_it):
        return None
    nothing = ["this does not happen"]
    return Mark((*without, *with_it), without or nothing, with_it or nothing, changes_messages)


def _own_messages(own: Result, other: Result) -> list[str]:
    """Return the messages that only `own` has, or else the first one that it lacks."""
    lines = list(Counter(own.messages) - Counter(other.messages))
    if not lines and (missing := list(Counter(other.messages) - Counter(own.messages))):
        return [f"(missing) {missing[0]}"]
    if lines[MOST_LINES + 1 :]:
        lines[MOST_LINES:] = [f"and {len(lines) - MOST_LINES} more messages"]
    return lines


def _values(old: Mapping[str, object], new: Mapping[str, object]) -> list[tuple[str, str]]:
    """Return the first few values that differ, each as a line for `old` and one for `new`."""

    def line(path: str, value: object) -> str:
        return f"afterwards, {path}: {cut_middle(shown(value, names=VALUE_NAMES), LONGEST_VALUE)}"

    return [
        (line(path, was), line(path, now))
        for name in {**old, **new}
        for path, was, now in differences(old.get(name), new.get(name), name, NAMES)
    ][:MOST_LINES]


def _with_mark(step: ShownStep, act: ShownStep | None, lines: tuple[str, ...]) -> ShownStep:
    """Mark a step or one of its acts. An act that has failed to do anything is added."""
    if act is None:
        return replace(step, mark=lines)
    acts = {each.place: each for each in (act, *step.acts)}
    acts[act.place] = replace(acts[act.place], mark=lines)
    return replace(step, acts=tuple(acts[place] for place in sorted(acts)))
