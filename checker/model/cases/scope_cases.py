"""Finds the model that a case names, and runs the case in it."""

from dataclasses import replace
from functools import lru_cache
from typing import Any

from malachi_model.checker.json_codecs.terms import MalformedError, require_known
from malachi_model.checker.machine.counterexamples.replays import moves_along, moves_to_rest
from malachi_model.checker.machine.scopes.machine_scopes import is_of_machine
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.steps.moves import SETTLING
from malachi_model.checker.model.cases import case_types
from malachi_model.checker.model.cases.case_files import StepError
from malachi_model.checker.model.cases.case_types import (
    CaseResult,
    ScopeStep,
    Setup,
)
from malachi_model.checker.model.cases.migration import without_later_repairs
from malachi_model.checker.model.cases.scope_runs import (
    CaseModel,
    ScopeRun,
    all_invariants_as_broken,
)
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
    counterexample_named,
)
from malachi_model.checker.model.malachi.defects.defects import CORRECTED, DEFECTS, defect_named
from malachi_model.checker.model.malachi.scopes.naming import (
    is_one_run,
    is_scripted,
    model_named,
    tolerated_counterexamples,
)
from malachi_model.checker.model.scopes.scopes import formatter_named, no_such_scope, scope_named
from malachi_model.checker.model.scopes.users_code import with_users_code
from malachi_model.checker.search.chosen_invariants import all_checks, judged_by
from malachi_model.checker.search.model import (
    Model,
)
from malachi_model.checker.support.wording import counted, unknown
from malachi_model.reference.repair_table import REPAIRS


def case_model(setup: Setup, invariant: str = "") -> CaseModel:
    """Build the model that a case names. Raises MalformedError for an unknown name.

    `invariant` is the invariant that the case expects to break. If the case names a defect or a
    known counterexample, the model checks only `invariant` and the invariant of that defect or
    counterexample. A violation of `invariant` is reported even if it is a known counterexample,
    except in a script with `steps`.
    """
    scope = scope_named(setup.scope, setup.experiment)
    if scope is None:
        raise MalformedError(no_such_scope(setup.scope, setup.experiment))
    model, own = model_and_target(setup, scope)
    # The scope's own version of the invariant excuses known counterexamples, so swap in the strict
    # one.
    if (
        invariant
        and not own
        and tolerated_counterexamples(scope.name)
        and not is_one_run(scope.name)
    ):
        checks = all_checks(model_named(scope.name))
        strict = {each.name: each for each in checks if each.name == invariant}
        kinds: dict[str, Any] = {
            kind: tuple(strict.get(each.name, each) for each in getattr(model, kind))
            for kind in ("laws", "step_laws", "progress")
        }
        model = replace(model, **kinds)
    return CaseModel(judged_by(model, {own, invariant}) if own else model, scope.show)


def model_and_target(setup: Setup, scope: Scope) -> tuple[Model, str]:
    """Return a case's model with all invariants, and the name of the one that should break.

    That is the invariant of the case's defect or known counterexample. The name is empty if the
    case has neither.
    """
    # Saved cases may name a former known counterexample that is now a defect, and whose fix is in
    # the reference.
    if setup.finding in CORRECTED:
        setup = replace(setup, defect=setup.finding, finding=None)
    if setup.remedy in CORRECTED:
        setup = replace(setup, remedy=None)
    if setup.defect is not None:
        defect = defect_named(setup.defect)
        if defect is None:
            names = [each.name for each in DEFECTS]
            raise MalformedError(unknown("defect", setup.defect, names, "malachi-model defects"))
        require_fit(defect.name, defect.scope, scope.name)
        return defect.put_into(scope.name), defect.caught_by
    name = setup.remedy if setup.finding is None else setup.finding
    if name is None:
        return with_users_code(scope, setup.experiment).build(), ""
    counterexample = require_counterexample(name)
    require_fit(counterexample.name, counterexample.scope, scope.name)
    if counterexample.remedy is not None:
        build = (
            counterexample.remedy.without if setup.remedy is None else counterexample.remedy.build
        )
        return build(scope.name), counterexample.invariant
    if setup.remedy is not None:
        raise MalformedError(f"there is no experimental fix for {counterexample.name}")
    return counterexample.build(), counterexample.invariant


def require_counterexample(name: str) -> KnownCounterexample:
    """Return the known counterexample with this name, or raise MalformedError."""
    counterexample = counterexample_named(name)
    if counterexample is None:
        names = [each.name for each in COUNTEREXAMPLES]
        raise MalformedError(unknown("finding", name, names, "malachi-model findings"))
    return counterexample


@lru_cache(4096)  # the explorer asks it of every defect and counterexample, for each screen
def fits_scope(one: str, other: str) -> bool:
    """Return whether a defect or counterexample of the scope `one` can be used in `other`.

    It can if the states of both scopes have the same structure, or if `other` is a scope of
    scripted clients.
    """
    if is_scripted(other):
        return True
    # Scopes with the same structure share the function that displays their states.
    are_known = scope_named(one) is not None and scope_named(other) is not None
    return are_known and formatter_named(one) is formatter_named(other)


def require_fit(name: str, own: str, scope: str) -> None:
    """Raise MalformedError if a defect or known counterexample
    of the scope `own` cannot be used in `scope`.
    """
    if not fits_scope(own, scope):
        raise MalformedError(f"{name} is searched in the scope {own!r}, and does not fit {scope!r}")


def run_scope_case(case: case_types.ScopeCase, stage: CaseModel | None = None) -> CaseResult:
    """Run the steps of a case in order, and check all invariants after each.

    `stage` overrides the model that the case names. Raises MalformedError for an unknown name and
    for a step that cannot be taken.
    """
    return new_scope_run(case, stage).result()


def new_scope_run(case: case_types.ScopeCase, stage: CaseModel | None = None) -> ScopeRun:
    """Return a new run of a case. Raises MalformedError for an unknown name."""
    if stage is None:
        case = migrated(case)
        stage = case_model(case.setup, case.invariant)
    check_names(case, stage.model)
    return regression_run(case, stage) if case.is_regression_test else ScopeRun(case, stage)


def migrated(case: case_types.ScopeCase) -> case_types.ScopeCase:
    """Return a case with the repairs that it was saved with. Raises MalformedError."""
    if case.setup.all_repairs is not None:
        for name in case.setup.all_repairs:
            require_known("repair", name, list(REPAIRS))
        return without_later_repairs(case, case.setup.all_repairs)
    # Before 0.10.0 a case listed no repairs, and `full-sets` is the only one that changes old runs.
    # The one sign of its absence is that the case passes only without it.
    today = without_later_repairs(case, tuple(REPAIRS))
    older = without_later_repairs(case, tuple(it for it in REPAIRS if it != "full-sets"))
    return older if older != today and not _passes(today) and _passes(older) else today


def regression_run(case: case_types.ScopeCase, stage: CaseModel) -> ScopeRun:
    """Return the run of a regression test: its steps, as far as they are still possible.

    The saved states are those of the bug, so they are not compared. In the machine, the remaining
    messages then arrive, and the cluster comes to rest.
    """
    model = stage.model
    saved = [(it.step, it.outcome) for it in case.steps if it.step != SETTLING]
    moves = list(moves_along(model, saved))
    skipped = len(saved) - len(moves)
    is_of_liveness = case.violated in {goal.name for goal in model.progress}
    if is_of_machine(case.setup.scope) and not is_of_liveness:
        moves = list(moves_to_rest(model, saved))
    steps = tuple(ScopeStep(move.step, move.label) for move in moves)
    run = ScopeRun(replace(case, steps=steps), stage)
    if skipped:
        name = f"{skipped} of {counted(len(saved), 'saved step')}"
        run.left_out = ((name, "no longer possible"),)
    return run


def _passes(case: case_types.ScopeCase) -> bool:
    try:
        return run_scope_case(case, case_model(case.setup, case.invariant)).verdict == "as expected"
    except MalformedError:
        return False


def check_names(case: case_types.ScopeCase, model: Model) -> None:
    """Raise MalformedError if a case names a step, invariant or goal that the model lacks."""
    steps = [step.name for step in model.steps]
    for number, taken in enumerate(case.steps, 1):
        if taken.step not in steps:
            raise StepError(number, unknown(f"step of {model.name} called", taken.step, steps))
    if case.breaks or case.violated:
        invariants = [invariant.name for invariant in all_invariants_as_broken(model)]
        require_known(f"invariant of {model.name} called", case.invariant, invariants)
    if case.breaks and case.breaks.loop is not None:
        goals = [goal.name for goal in model.liveness if goal.kind == "inevitable"]
        if case.breaks.invariant not in goals:
            raise MalformedError(
                "breaks.loop is only for a liveness goal that must be reached in every run,"
                f" and {case.breaks.invariant} is not one: remove it"
            )
