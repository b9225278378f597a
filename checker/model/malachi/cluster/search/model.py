"""Builds a searchable model from a script: a list of acts such as `f1 produces a0`."""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from malachi_model.checker.invariants.known_counterexamples import STRICT, Tolerance
from malachi_model.checker.model.malachi.cluster.acts.scripts import actors_of
from malachi_model.checker.model.malachi.cluster.search.checked_model import (
    JudgedRule,
    cluster_model,
)
from malachi_model.checker.model.malachi.cluster.search.open_search import OpenSpace
from malachi_model.checker.model.malachi.cluster.search.space import Move, Option, Space, State
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.cluster.steps.events import Happened, Traced
from malachi_model.checker.model.malachi.cluster.steps.stepping import Parts, Sent, Stepper, Work
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Guard, Model, Step
from malachi_model.spec.answers import Answer


def scripted_model(
    name: str, script: Script, faults: int, rules: Rules, tolerance: Tolerance = STRICT
) -> Model:
    """Return the model of a script, in which up to `faults` faults may happen."""
    stepper = Stepper(replace(script.setup, bugs=frozenset(dict(tolerance.bugs))), rules)
    space = (OpenSpace if script.acts else ScriptSpace)(script, faults, stepper)
    return cluster_model(name, space, space.steps, script.in_words(faults), tolerance)


@dataclass(slots=True, eq=False)
class _Queue:
    """An actor's remaining tasks. Equal queues share one object, because tasks are slow to hash."""

    tasks: tuple[Task, ...]
    first: dict[bool, Work] = field(default_factory=dict)
    """The first task, with a fault and without."""
    after: dict[Sent, _Queue | None] = field(default_factory=dict)
    """What remains after the first task, by the messages that it sent."""


class ScriptSpace(Space):
    """The state space of a script, whose actors (lists of acts) run concurrently.

    Besides the cluster, a state holds each actor's queue (None once it is empty), and last the
    number of faults left, if the script has any.
    """

    def __init__(self, script: Script, faults: int, stepper: Stepper) -> None:
        actors = actors_of(script)
        self._actors = len(actors)
        self._queues: dict[tuple[Task, ...], _Queue] = {}
        self._enabled: dict[tuple[bool, ...], list[int]] = {}
        super().__init__(stepper, {**actors, **({"faults": faults} if faults else {})})
        self._doers: list[tuple[int, bool]] = []
        """For each step, the index of the act list that it runs, and whether it has a fault."""
        self.steps = tuple(self._steps(tuple(actors), faults))

    def _steps(self, actors: tuple[str, ...], faults: int) -> Iterator[tuple[str, str, Guard]]:
        """Yield the name, rule name and guard of each step of the model.

        Each actor has a step that runs its next task, and may have a second that adds a fault.
        """
        for place, name in enumerate(actors):
            # `last` waits for all other actors, and those in between wait only for `first`.
            earlier = actors[:place] if name == "last" else tuple({"first"} & {*actors[:place]})
            self._doers.append((place, False))
            yield f"{name} goes on", "act", Guard((name, *earlier), _is_actor_ready)
            if faults and name.startswith("actor"):
                self._doers.append((place, True))
                guard = Guard((name, "faults", *earlier), _is_fault_allowed)
                yield f"{name} meets a fault", "act with a fault", guard

    def options_of(self, variables: Parts) -> Sequence[Option]:
        """Return each unblocked actor's next task, also with a fault if one is allowed."""
        options = []
        for step in self._enabled_steps(tuple(map(bool, variables))):
            actor, is_faulty = self._doers[step]
            work = self._first_work(variables[actor], is_faulty=is_faulty)
            options.append(Option(step, work, partial(self._remaining_work, variables, step)))
        return options

    def _enabled_steps(self, is_left: tuple[bool, ...]) -> list[int]:
        """Return the steps whose guard holds, given which tasks and faults are left."""
        if is_left not in self._enabled:
            named = dict(zip(self.names, is_left, strict=False))
            self._enabled[is_left] = [
                step
                for step, (_, _, guard) in enumerate(self.steps)
                if guard.holds(*map(named.get, guard.reads))
            ]
        return self._enabled[is_left]

    def _first_work(self, queue: _Queue, *, is_faulty: bool) -> Work:
        if is_faulty not in queue.first:
            queue.first[is_faulty] = self.stepper.intern_work(queue.tasks[0], is_faulty=is_faulty)
        return queue.first[is_faulty]

    def _remaining_work(self, variables: Parts, step: int, sent: Sent) -> Parts:
        """Return the queues and the budget of faults after an actor has run its first task.

        The messages that it sent go to the front of its queue. Messages that nobody waits for go
        to the end.
        """
        actor, is_faulty = self._doers[step]
        after = list(variables)
        if sent.restarted:
            for other, queue in enumerate(variables[: self._actors]):
                after[other] = queue and self._queue_of(sent.mark_stale(queue.tasks))
        queue = after[actor]
        if sent not in queue.after:
            queue.after[sent] = self._queue_of(sent.following + queue.tasks[1:] + sent.late)
        after[actor] = queue.after[sent]
        if is_faulty:
            after[-1] -= 1
        return tuple(after)

    def _queue_of(self, tasks: tuple[Task, ...]) -> _Queue | None:
        return self._queues.setdefault(tasks, _Queue(tasks)) if tasks else None

    def state_of(self, values: Sequence[Any]) -> State:
        """Build a state from the values of its components, given in the order of `names`."""
        queues = map(self._queue_of, values[: self._actors])
        return super().state_of((*queues, *values[self._actors :]))

    def values_of(self, state: State) -> Parts:
        """Return the values of a state's components."""
        values = super().values_of(state)
        tasks = (queue.tasks if queue else () for queue in values[: self._actors])
        return (*tasks, *values[self._actors :])


def _is_actor_ready(own: tuple[Task, ...], *earlier: tuple[Task, ...]) -> bool:
    """Return whether an actor has tasks left, and the actors that it waits for have none."""
    return bool(own) and not any(earlier)


def _is_fault_allowed(own: tuple[Task, ...], left: int, *earlier: tuple[Task, ...]) -> bool:
    """Return whether a fault is left in the budget, and the actor is ready for its next task."""
    return left > 0 and _is_actor_ready(own, *earlier)


def _find_move_by_label(
    step: Step, before: Mapping[str, Hashable], label: str
) -> tuple[Space, State, Move]:
    """Return a step's state space, the state `before` in it, and its move with the given label."""
    assert isinstance(step.rule, JudgedRule), "it is a step of the cluster"
    space, values = step.rule.space, [before[each] for each in step.reads]
    move = next(
        each.move for each in step.rule.outcomes_from(values) if each.outcome.label == label
    )
    return space, space.state_of(values), move


def answers_in(step: Step, before: Mapping[str, Hashable], label: str) -> Iterator[Answer]:
    """Yield the answers that clients get in the step's outcome that has the given label."""
    for answers in answers_by_task(step, before, label):
        yield from answers


def answers_by_task(
    step: Step, before: Mapping[str, Hashable], label: str
) -> Iterator[Sequence[Answer]]:
    """Yield those answers for each task apart. Only an audit has several tasks."""
    space, state, move = _find_move_by_label(step, before, label)
    stepper, (_, node, notes) = space.stepper, state
    for task, fault_at in space.tasks_of_move(state, move):
        work = stepper.intern_work(task, is_faulty=fault_at is not None)
        # There is one result for each point of a fault, counted from 1, or one without a fault.
        node, done = stepper.run_task(node, work)[(fault_at or 1) - 1]
        yield stepper.answers(notes, done)
        notes, _ = stepper.judge_facts(notes, done.told)


def excused_by(step: Step, before: Mapping[str, Hashable], label: str) -> dict[str, str]:
    """Return the invariants that known bugs violate in an outcome of a single run, with the bug."""
    _, _, (_, _, verdict, _, _) = _find_move_by_label(step, before, label)
    return dict(verdict.known)


def tasks_in(
    step: Step, before: Mapping[str, Hashable], label: str
) -> Iterator[tuple[Stepper, Parts, Task, int | None]]:
    """Yield each task of the step's outcome that has the given label.

    With a task come its stepper, the state in which it begins, and the point of its fault, if any.
    """
    space, state, move = _find_move_by_label(step, before, label)
    stepper, node = space.stepper, state[1]
    for task, fault_at in space.tasks_of_move(state, move):
        yield stepper, stepper.decode_state(node), task, fault_at
        # Advance the cluster: without a fault, `run_task` returns a single (state, result) pair.
        node = stepper.run_task(node, stepper.intern_work(task))[0][0]


def events_in(step: Step, before: Mapping[str, Hashable], label: str) -> list[Happened]:
    """Return the events of the step's outcome that has the given label."""
    return [
        event
        for stepper, variables, task, fault_at in tasks_in(step, before, label)
        for event in Traced(stepper.setup, stepper.rules, variables).events_of_task(task, fault_at)
    ]


def unreachable_faults(script: Script, faults: int, rules: Rules) -> dict[Task, set[str]]:
    """Find the script lines that ask for a fault (`..., but FAULT`) which can never happen.

    Returns the parsed `Task` of each such line, with the faults that could happen there instead.
    """
    space = ScriptSpace(script, faults, Stepper(script.setup, rules))
    unmet = {task: set[str]() for each in actors_of(script).values() for task in each if task.fault}
    stack, seen = [space.first], {space.first}
    while stack and unmet:
        for _, after, _, option, done in space.moves(stack.pop()):
            if option is not None and done is not None and option.work.task in unmet:
                # `scripted` holds the requested faults that have not happened in this step.
                if done.scripted:
                    unmet[option.work.task].update(done.possible)
                else:
                    del unmet[option.work.task]
            if after not in seen:
                seen.add(after)
                stack.append(after)
    return unmet
