"""Finds the shortest run of a counterexample when the frontend is called as today's
Malachi calls it.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from malachi_model.checker.model.malachi.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.cluster.steps.stepping import configuration_of
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.model.malachi.guarantees.notes import History
from malachi_model.checker.model.malachi.guarantees.observer import observe
from malachi_model.checker.model.malachi.invariants.known_counterexamples import Tolerance
from malachi_model.checker.model.malachi.scopes.naming import rules_of, settings_named
from malachi_model.checker.search.chosen_invariants import build_without_invariants
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.spec.answers import Answer

WATCHFUL = Tolerance(tuple((each.name, ()) for each in PROTOCOL_BUGS))
"""A `Tolerance` that records which known bugs a run triggers, but still reports violations."""
UNSEEN = ("no_acknowledged_record_is_lost",)
"""A test cannot count copies, so its run goes on until a client misses the record."""


class ScriptStep(NamedTuple):
    """One step of a run that is to become an ExUnit test: its action, and what was observed."""

    task: Task
    facts: tuple[Fact, ...]
    answers: tuple[Answer, ...]
    """The answers that clients received in this step."""


@dataclass(frozen=True, slots=True)
class HarmfulRun:
    """The shortest run of a script that breaks a promise to users (an invariant of harm)."""

    script: Script
    moments: tuple[ScriptStep, ...]
    broken: Collection[str]
    """The names of the invariants that the run's last step breaks."""
    model: Model
    trace: Trace


def find_harmful_run(scope: str, *, is_for_test: bool = False) -> HarmfulRun | None:
    """Search a scripted scope for its shortest run that breaks a promise; return None if none.

    With `is_for_test`, only harm that a client sees counts. An unfinished search raises
    KeyboardInterrupt.
    """
    settings = settings_named(scope)
    assert settings is not None, f"{scope} names a script"
    build = partial(
        scripted_model, scope, settings.script, settings.faults, rules_of(scope), WATCHFUL
    )
    model = build_without_invariants(build, UNSEEN) if is_for_test else build()
    report = search(model)
    if report.stopped_by is not None:
        raise KeyboardInterrupt
    if report.trace is None:
        return None
    broken = tuple(each.name for each in report.laws if each.verdict == "broken")
    steps = tuple(_script_steps(model, report.trace))
    return HarmfulRun(settings.script, steps, broken, model, report.trace)


def _script_steps(model: Model, trace: Trace) -> Iterator[ScriptStep]:
    """Yield the action and the observations of each step of a counterexample."""
    rules, variables = {step.name: step.rule for step in model.steps}, trace.initial
    for move in trace.moves:
        rule = rules[move.step]
        assert isinstance(rule, JudgedRule), "it is a step of the cluster"
        # A trace has only labels and states, so the step is taken again. The outcome with that
        # label has the chosen task (`option`), and the facts that it reported (`done`).
        ways = rule.outcomes_from([variables[name] for name in rule.space.names])
        *_, option, done = next(each.move for each in ways if each.outcome.label == move.label)
        assert option is not None, "a written script has no audit step"
        assert done is not None, "a written script has no audit step"
        task, before = option.work.task, variables["history"]
        assert isinstance(before, History), "that variable is the observer's notes"
        configuration = configuration_of(rule.space.stepper.setup)
        answers = observe(configuration, before, done.facts, is_wrong=task.is_wrong).answers
        yield ScriptStep(task, done.facts, tuple(answers))
        variables = move.parts
