"""Answers "Could this break?" with the search and the verdict of `check`, from a run's state.

The model keeps every property that the run has not violated yet. At the start of a run it is the
very model that `check` searches, apart from the excuses for known bugs.
"""

import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial

from malachi_model.checker.model.cases.case_types import Violated
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.report.malachi.runs.known_causes import causes_text
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.search.chosen_invariants import judged_by, model_without
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Model, ProgressGoal
from malachi_model.checker.search.report import NO_DEAD_END, Report, Trace
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.tools.explorer.stepping.case_stepping import Stepper
from malachi_model.extensions.tools.explorer.stepping.harms import harm_of
from malachi_model.extensions.tools.explorer.stepping.known_violations import without_excuses
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import MachineStepper
from malachi_model.extensions.tools.explorer.stepping.stages import (
    ModelStepper,
    Path,
    Visit,
    readable,
    violations_of_run,
)
from malachi_model.extensions.tools.explorer.stepping.subjects import (
    ExplorerSubject,
    require_scope,
)

SECONDS, MOST_SECONDS = 5, 80
"""The time limit of the first search, and the highest limit of repeated searches, in seconds."""


@dataclass(frozen=True, slots=True)
class ViolationSearch:
    """The result of searching for a violation from the current state."""

    words: str
    way: tuple[str, ...] = ()
    """The ids of the steps on the shortest path to the violation."""
    labels: tuple[str, ...] = ()
    longer: int = 0
    """The time limit in seconds to offer next, if the search did not finish."""


def search_from(
    subject: ExplorerSubject, rule: str, run: Path, at: int, seconds: float
) -> ViolationSearch:
    """Search for the nearest new violation after the first `at` steps of a run."""
    stage, past = subject.stepper_for(rule), run[: at + 1]
    if not isinstance(stage, ModelStepper):
        return _next_violation(stage, run, at) or ViolationSearch(
            "Not known. No step ahead in this run breaks an invariant that has held so far. Other"
            " runs are not searched: a case of calls has no bounds, as a scope has."
        )
    seconds = min(seconds, MOST_SECONDS)
    report, *further = _reports(stage, past, seconds)
    last = further[-1] if further else report
    if last.trace is not None:
        return _way_along(stage, past, last.trace)
    # The run may violate a property that the explorer has only as the result of a saved case.
    if ahead := _next_violation(stage, run, at):
        return ahead
    states, other = counted(report.states, "state"), " other" * bool(violations_of_run(past))
    if last.stopped_by is not None:
        said = f"Not known. The search stopped after {states}, and no{other} invariant broke."
        longer = int(max(SECONDS, seconds * 4)) * (seconds < MOST_SECONDS)
        return ViolationSearch(said, longer=longer)

    doubt = subject.doubt(seconds) if rule == subject.rule else ""
    # Where a run has ended, nothing is left to search, and that is no doubt.
    if not doubt and (report.states > 1 or not at):
        item = judge_search("", replace(require_scope(subject.scope), size=None), report)
        doubt = item.reason if isinstance(item, Untested) else ""
    if doubt:
        return ViolationSearch(f"Not known after {states}: {doubt}.")
    said = f"No. Every{other} invariant holds in the {states} that this scope reaches from here."
    if known := [
        it.name for it in COUNTEREXAMPLES if it.scope == subject.scope and it.name != rule
    ]:
        said += " Known counterexamples in this scope, which have their own invariant or mode:"
        said += f" {', '.join(known)}."
    return ViolationSearch(said)


def _reports(stage: ModelStepper, past: Path, seconds: float) -> Iterator[Report]:
    """Yield the search from a run's end and, if that finds nothing, one for what the run owes."""
    broken = violations_of_run(past).keys()
    model = model_without(stage.model, broken)
    if not isinstance(stage, MachineStepper):  # that excuses nothing
        model = replace(without_excuses(model), goals=(), limits=())
    if past[1:]:  # the steps so far may have reached a goal, or ruled it out
        model = replace(model, initial=past[-1].variables, goals=(), limits=())
    accepting = None if NO_DEAD_END in broken else model.accepting
    model = replace(model, accepting=accepting, symmetries=())
    options = Options(engine="plain" if sys.platform == "emscripten" else "auto")
    yield (report := search(model, max_seconds=seconds, options=options))

    owed = tuple(_owed_at_end(goal, past) for goal in model.progress if _is_pending(goal, past))
    if owed and not (report.trace or report.stopped_by):
        # The faster searches would not know this first condition.
        only_owed = replace(judged_by(model, ()), progress=owed, accepting=None)
        yield search(only_owed, max_seconds=seconds, options=Options(engine="plain"))


def _values_for(goal: ProgressGoal, visit: Visit) -> tuple[object, ...]:
    return tuple(visit.variables[name] for name in goal.reads)


def _is_pending(goal: ProgressGoal, past: Path) -> bool:
    """Whether a run still waits for an outcome, although its last state does not tell."""
    if goal.owed is None or goal.kind != "inevitable":
        return False
    for visit in reversed(past):
        values = _values_for(goal, visit)
        if goal.reached(*values):
            return False
        if goal.owed(*values):
            return visit is not past[-1]
    return False


def _owed_at_end(goal: ProgressGoal, past: Path) -> ProgressGoal:
    return replace(goal, owed=partial(_are_same, _values_for(goal, past[-1])))


def _are_same(wanted: tuple[object, ...], *values: object) -> bool:
    return values == wanted


def _way_along(stage: ModelStepper, past: Path, trace: Trace) -> ViolationSearch:
    """Return the answer that a search's counterexample gives."""
    way, name = stage.replay(past[-1], trace.moves)[1:], trace.law.name
    run = [*past, *way]
    violated = Violated(len(run) - 1, name, trace.law.clause, trace.law.sentence)
    if all(each.invariant != name for each in run[-1].broken):
        # No single state shows a violation of liveness, so the stepper has not seen it.
        run[-1].broken += (violated,)
        if trace.loop is not None:
            run[-1].loops[name] = len(past) - 1 + trace.loop
    failure = _failure(stage, run, violated)
    if causes := _known_causes(stage.model, run[-1], name):
        failure += f" The cause is known: {causes_text(causes)}."
    return _yes(f"in {counted(len(way), 'step')}. {failure}", way)


def _next_violation(stage: Stepper, run: Path, at: int) -> ViolationSearch | None:
    """Return the next violation among the later steps of a run, if there is one."""
    for each in violations_of_run(run).values():
        if each.step > at:
            failure = _failure(stage, run[: each.step + 1], each)
            return _yes(f"at step {each.step} of this run. {failure}", run[at + 1 : each.step + 1])
    return None


def _yes(words: str, way: Path) -> ViolationSearch:
    labels = tuple(readable(each.text) for each in way)
    return ViolationSearch(f"Yes, {words}", tuple(each.token for each in way), labels)


def _failure(stage: Stepper, run: Path, violated: Violated) -> str:
    """Say what goes wrong at the end of a run, and then which property that violates."""
    harm = harm_of(stage, run, violated.invariant)
    source = violated.invariant if isinstance(stage, MachineStepper) else violated.rule_id
    said = f"That violates the property “{violated.sentence.removesuffix('.')}” ({source})."
    return f"{harm.text} {said}" if harm else said


def _known_causes(model: Model, last: Visit, invariant: str) -> list[str]:
    """Return why a scope tolerates the violation or the missed liveness goal at a run's end."""
    for goal in model.progress:
        if goal.name == invariant:
            return [cause for cause, occurs in goal.but_for if occurs(*_values_for(goal, last))]
    excuses = [each.excuse for each in last.broken if each.invariant == invariant]
    return excuses if all(excuses) else []
