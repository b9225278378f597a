"""Decides whether a violation in a budget counts against a maintainer's declared fixes."""

from dataclasses import replace
from functools import cache, partial

from malachi_model.checker.bugs.protocol_bugs import bugs_left_in, fixes_of
from malachi_model.checker.bugs.today import absent_bugs
from malachi_model.checker.machine.counterexamples.causes import Fix, HarmfulRun
from malachi_model.checker.machine.counterexamples.transitions import harm_by_name
from malachi_model.checker.machine.scopes.machine_bugs import size_of_local_fix
from malachi_model.checker.machine.scopes.machine_scopes import model_of, start_of
from malachi_model.checker.machine.scopes.past_known_bugs import Cause
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.steps.lists import settled
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.model.malachi.fixes.fix_results import Harm
from malachi_model.checker.model.scopes.fix_trial import ADDED, UNEXPLAINED, FixTrial
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.reference.machine.actions import outcomes
from malachi_model.reference.machine.optional import retention
from malachi_model.reference.machine.state import State
from malachi_model.reference.variants import CHANGES


def with_fixes(scope: Scope, fixed: DeclaredFixes) -> Scope:
    """Return a budget of today's protocol that runs the declared fixes, on top of its own."""
    assert scope.machine is not None, "it is a budget"
    rules = fixed.on(scope.machine.release or fixed.release).rules(scope.machine.repairs)
    settings = replace(scope.machine, adapt=lambda _: rules)
    build = partial(model_of, scope.name, settings)
    return replace(scope, machine=settings, build=build, size=None, level=None, findings=())


class BudgetTrial:
    """Judges the violations in one budget with declared fixes."""

    def __init__(self, trial: FixTrial) -> None:
        self._trial = trial
        self._rules_with = cache(trial.fixed.rules)

    def cause_of(self, scope: Scope, model: Model, trace: Trace) -> Cause:
        """Return the open bug or the cost behind a violation, or why it counts against a fix."""
        trial, settings, run = self._trial, scope.machine, HarmfulRun(model, trace)
        assert settings is not None, "it is a budget"

        def is_kept_by(rules: Rules, invariant: str = trace.law.name) -> bool:
            return run.is_harmless_from(start_of(settings, rules), invariant)

        def start_with(changes: frozenset[str]) -> State:
            return start_of(settings, self._rules_with(changes | settings.repairs))

        # The replays below lack the user's change, so any fix would seem to cure its harm.
        is_changed = settings.experiment and settings.experiment.files
        if is_changed and not run.is_harmful_from(start_of(replace(settings, experiment=None))):
            return Cause(objection="which does not happen without your change")
        if trial.fixed.own and is_kept_by(trial.before):
            return Cause(objection="which does not happen with our fix in the place of yours")
        # Our own fix has it too. A late expiry is then a cost, as it is in the cluster's runs.
        is_of_limits = run.invariant == retention.retention_keeps_to_its_limits.__name__
        if is_of_limits and run.is_harmful_from(start_of(settings, trial.before)):
            return self._cost_of_expiry(run.end_from(start_of(settings)))
        # A fix may turn one harm into another, such as a loss into an error.
        is_new = is_kept_by(trial.unfixed) and all(
            is_kept_by(trial.unfixed, it.name) for it in model.laws
        )
        # It may also allow a request, such as by showing a segment, that then meets an open bug.
        if is_new and run.is_possible_from(start_of(settings, trial.unfixed)):
            return Cause(objection=ADDED)
        absent = absent_bugs(trial.after.release)
        known = ({*bugs_left_in(trial.after)} - absent).union(trial.fixed.bugs)
        fixed = [bug for bug in sorted(known) if bug in trial.fixed.bugs]
        still_open = sorted(known.difference(fixed))
        changes = {bug: fixes_of(bug, trial.after.release) for bug in (*fixed, *still_open)}
        fixes = [Fix(bug, len(it), partial(start_with, it)) for bug, it in changes.items()]
        fixes += (
            Fix(bug, size_of_local_fix(bug), partial(start_with, frozenset({bug})))
            for bug in still_open
            if bug in CHANGES
        )
        if not (causes := run.curing(fixes)):
            return Cause(objection=ADDED if is_new else UNEXPLAINED)
        bug = causes[0].bug
        return Cause(objection=f"so {bug} is not fixed") if bug in fixed else Cause([bug])

    def _cost_of_expiry(self, state: State) -> Cause:
        """Accept a late expiry, unless retention removes too much with any of its limits."""
        retained = outcomes(settled(state), retention.retain, state.constants.frontends[0])
        if any(harm_by_name(it, retention.nothing_expires_early.__name__) for it in retained):
            return Cause(objection="and with some limits a record then expires early")
        self._trial.costs.add(Harm.RETENTION)
        return Cause([Harm.RETENTION])
