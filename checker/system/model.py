"""Makes a script a model that can be searched."""

from collections.abc import Hashable, Iterator
from functools import partial
from typing import Any

from malachi_model.checker.protocol.rules import Rules
from malachi_model.checker.search.model import Guard, Model, Outcome, Parts, Step
from malachi_model.checker.system.events import Happened, events_of_task
from malachi_model.checker.system.judging import JudgedRule, Way, invariants_of
from malachi_model.checker.system.scripts import actors_of
from malachi_model.checker.system.settings import Script
from malachi_model.checker.system.state import Task
from malachi_model.checker.system.stepping import UNMET, Stepped, Stepper, first_parts


def scripted(name: str, script: Script, faults: int, rules: Rules) -> Model:
    """Return the model of a script, in which so many faults may happen."""
    setup, actors = script.setup, actors_of(script)
    stepper = Stepper(setup, rules)
    shared = map(stepper.shared, first_parts(setup))
    initial = {**dict(zip(setup.names, shared, strict=True)), **actors}
    steps = tuple(_steps(stepper, tuple(actors), faults))
    return Model(
        name,
        initial | ({"faults": faults} if faults else {}),
        steps,
        step_laws=invariants_of(steps),
        bounds=script.in_words(faults),
    )


def events_in(step: Step, before: Parts, label: str) -> list[Happened]:
    """Return the events of the outcome of a step that has a label."""
    assert isinstance(step.rule, JudgedRule), "it is a step of a script"
    stepper: Stepper = step.rule.ways.args[0]  # type: ignore[attr-defined] # see `_steps`
    values: list[Any] = [before[each] for each in step.reads]
    place = [each.label for each in step.rule(*values)].index(label)
    parts, fault_at = (
        values[1 : len(stepper.setup.names)],
        place + 1 if "faults" in step.writes else None,
    )
    return events_of_task(stepper.setup, stepper.rules, parts, values[0][0], fault_at)


def unmet_faults(script: Script, faults: int, rules: Rules) -> dict[Task, set[str]]:
    """Return the acts `..., but FAULT` whose fault happens in no run, each with those that can."""
    model, stepper = scripted("", script, faults, rules), Stepper(script.setup, rules)
    unmet = {task: set[str]() for each in actors_of(script).values() for task in each if task.fault}
    first: dict[str, Any] = dict(model.initial)
    stack, seen = [first], set[Hashable]()
    while stack and unmet:
        state = stack.pop()
        for step in model.steps:
            tasks = state[step.reads[0]]
            for label, written in step.rule(*(state[each] for each in step.reads)):
                if UNMET not in label:
                    unmet.pop(tasks[0], None)
                elif tasks[0] in unmet:
                    parts = tuple(state[each] for each in script.setup.names)
                    unmet[tasks[0]].update(stepper.step(tasks[0], parts).possible)
                after = state | dict(zip(step.writes, written, strict=True))
                if (key := tuple(after.values())) not in seen:
                    seen.add(key)
                    stack.append(after)
    return unmet


def _steps(stepper: Stepper, actors: tuple[str, ...], faults: int) -> Iterator[Step]:
    """Yield for each actor the step that does its next task, and the one with a fault in it."""
    for place, name in enumerate(actors):
        earlier = actors[:place] if name == "last" else tuple({"first"} & {*actors[:place]})
        written = (name, *stepper.setup.names)
        guard = Guard((name, *earlier), lambda own, *others: bool(own) and not any(others))
        rule = JudgedRule(partial(_go_on, stepper, len(written)))
        yield Step(f"{name} goes on", "act", (*written, *earlier), written, rule, guard)
        if faults and name.startswith("actor"):
            guard = Guard(
                (name, "faults", *earlier),
                lambda own, left, *others: bool(own and left) and not any(others),
            )
            reads, ways = (*written, *earlier, "faults"), partial(_go_wrong, stepper, len(written))
            parts = reads, (*written, "faults")
            yield Step(f"{name} meets a fault", "act with a fault", *parts, JudgedRule(ways), guard)


def _go_on(stepper: Stepper, own: int, *values: Any) -> list[Way]:  # noqa: ANN401 - any parts
    tasks = values[0]
    if not tasks or any(values[own:]):
        return []
    return [_way(stepper.step(tasks[0], values[1:own]), tasks)]


def _go_wrong(stepper: Stepper, own: int, *values: Any) -> list[Way]:  # noqa: ANN401 - any parts
    tasks, parts, left = values[0], values[1:own], values[-1]
    if not tasks or not left or any(values[own:-1]):
        return []
    chances = range(1, stepper.step(tasks[0], parts).chances + 1)
    return [_way(stepper.step(tasks[0], parts, at), tasks, left - 1) for at in chances]


def _way(stepped: Stepped, tasks: tuple[Task, ...], *left: int) -> Way:
    """Return an outcome. A message that nobody waits for arrives after the actor's last act."""
    later = stepped.following + tasks[1:] + stepped.late
    return Way(Outcome(stepped.label, (later, *stepped.parts, *left)), stepped.judged)
