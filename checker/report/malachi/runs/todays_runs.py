"""Finds the shortest run of a counterexample when the frontend is called as today's
Malachi calls it.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import partial

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.invariants.known_counterexamples import Tolerance
from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.model.malachi.scopes.naming import rules_of, settings_named
from malachi_model.checker.search.chosen_invariants import build_without_invariants
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace

WATCHFUL = Tolerance(tuple((each.name, ()) for each in PROTOCOL_BUGS))
"""A `Tolerance` that records which known bugs a run triggers, but still reports violations."""
UNSEEN = ("no_acknowledged_record_is_lost",)
"""A client cannot count copies, so a run may go on until it misses the record."""


@dataclass(frozen=True, slots=True)
class HarmfulRun:
    """The shortest run of a script that breaks a promise to users (an invariant of harm)."""

    facts: tuple[Fact, ...]
    """What its steps reported."""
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
    return HarmfulRun(tuple(_facts_of(model, report.trace)), broken, model, report.trace)


def _facts_of(model: Model, trace: Trace) -> Iterator[Fact]:
    """Yield what each step of a counterexample reported."""
    rules, variables = {step.name: step.rule for step in model.steps}, trace.initial
    for move in trace.moves:
        rule = rules[move.step]
        assert isinstance(rule, JudgedRule), "it is a step of the cluster"
        # A trace has only labels and states, so the step is taken again. The outcome with that
        # label has the facts that it reported (`done`).
        ways = rule.outcomes_from([variables[name] for name in rule.space.names])
        *_, done = next(each.move for each in ways if each.outcome.label == move.label)
        assert done is not None, "a written script has no audit step"
        yield from done.facts
        variables = move.parts
