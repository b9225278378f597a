"""Plays the steps of a case in a model, and makes a case of a trace. This loads no older model."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from malachi_model.checker.json_codecs.terms import Term
from malachi_model.checker.machine.scopes.machine_scopes import machine_scope
from malachi_model.checker.model.cases import case_types
from malachi_model.checker.model.cases.case_files import StepError, in_step
from malachi_model.checker.model.cases.case_types import (
    REMOVE_BREAKS,
    CaseMismatch,
    CaseResult,
    ScopeStep,
    Setup,
)
from malachi_model.checker.model.cases.old_labels import (
    accepted_wordings,
    is_same_audit,
    is_same_value,
)
from malachi_model.checker.model.cases.value_paths import PathReader
from malachi_model.checker.model.scopes.users_code import with_users_code
from malachi_model.checker.search.chosen_invariants import all_checks
from malachi_model.checker.search.contract import call_model_function
from malachi_model.checker.search.model import (
    Law,
    Model,
    Outcome,
    Parts,
    Step,
    StepLaw,
)
from malachi_model.checker.search.report import NO_DEAD_END, InvariantReport, Move, Trace
from malachi_model.checker.search.tables import applies_to_step, run_rule, step_invariant_holds
from malachi_model.checker.search.traces import confirm_dead_end, confirm_lasso, confirm_unreachable
from malachi_model.checker.support.differences import diff_lines, differences, shown
from malachi_model.checker.support.errors import InternalError
from malachi_model.checker.support.wording import unknown
from malachi_model.spec.clauses import clauses

MOST = 12
"""The maximum number of possible steps that an error message lists."""


def possible_steps_text(steps: Sequence[str]) -> str:
    """Return a message that lists the first `MOST` possible steps, and counts the rest."""
    if not steps:
        return "no step can be taken"
    listed = ", ".join(steps[:MOST])
    more = len(steps) - MOST
    return f"these can be taken: {listed}" + (f" and {more} more" if more > 0 else "")


@dataclass(frozen=True, slots=True)
class CaseModel:
    """The model in which a case runs, and the function that displays its states."""

    model: Model
    show: Callable[[Parts], Parts]
    """Converts a state to its displayed form, to which a case's paths refer."""


NO_INVARIANT = InvariantReport("no_law_is_broken", "", "No invariant is broken.", "holds")
"""The placeholder report for a run that breaks no invariant."""


def label_words(label: str) -> set[str]:
    """Return the lower-case words of an outcome's label, for detecting mistyped labels."""
    return set(label.lower().split())


def all_invariants_as_broken(model: Model) -> list[InvariantReport]:
    """Return a `broken` report for each invariant, liveness goal and dead-end check of a model."""
    judged = [
        InvariantReport(invariant.name, invariant.clause, invariant.sentence, "broken")
        for invariant in all_checks(model)
    ]
    if model.accepting is not None:
        rest = model.accepting
        judged.append(InvariantReport(NO_DEAD_END, rest.clause, rest.sentence, "broken"))
    return judged


class ScopeRun:
    """One execution of a case in a scope: the steps taken so far, and their results."""

    def __init__(self, case: case_types.ScopeCase, stage: CaseModel) -> None:
        self.case, self.model, self.show = case, stage.model, stage.show
        self.steps = {step.name: step for step in stage.model.steps}
        self.moves: list[Move] = []
        self.taken: list[case_types.StepDone] = []
        self.mismatches: list[CaseMismatch] = []
        self.broken: tuple[case_types.Violated, ...] = ()
        self.left_out: tuple[tuple[str, str], ...] = ()

    def result(self) -> CaseResult:
        """Run the case's steps, and return its result.

        The run stops early at a step that cannot have the outcome that the case names.
        """
        self.broken = tuple(self.state_violations(self.model.initial))
        for number, taken in enumerate(self.case.steps, 1):
            if not self.run_step(number, taken):
                break
        else:
            self.broken = self.broken or tuple(self.liveness_violations())
        taken_steps, mismatches = tuple(self.taken), tuple(self.mismatches)
        return CaseResult(self.case, taken_steps, mismatches, self.broken, left_out=self.left_out)

    def run_step(self, number: int, taken: ScopeStep) -> bool:
        """Run, check and record one step; return False if it cannot have the named outcome."""
        step, before = self.steps[taken.step], self.state()
        outcomes = run_rule(step, [before[name] for name in step.reads])
        outcome = self.choose_outcome(number, taken, outcomes)
        if outcome is None:
            return False
        after = {**before, **dict(zip(step.writes, outcome.values, strict=True))}
        self.moves.append(Move(step.name, outcome.label, after))
        changes = diff_lines(self.show(before), self.show(after))
        self.taken.append(case_types.StepDone(outcome.label, changes))
        if not self.broken:
            of_step = self.step_violations(step, before, after)
            self.broken = (*of_step, *self.state_violations(after))
        self.record_mismatches(number, taken, after)
        return True

    def state(self) -> Parts:
        """Return the current state of the run."""
        return self.moves[-1].parts if self.moves else self.model.initial

    def choose_outcome(
        self, number: int, taken: ScopeStep, outcomes: Sequence[Outcome]
    ) -> Outcome | None:
        """Return the outcome that the case names for a step, or record a mismatch and return None.

        Raises StepError if the step cannot be taken, or if its outcome is ambiguous or misspelt.
        """
        if not outcomes:
            can = possible_steps_text([repr(name) for name in self.enabled_steps()])
            advice = f". To test a fix, {REMOVE_BREAKS}" if self.case.violated else ""
            raise StepError(number, f"{taken.step!r} cannot be taken here; {can}{advice}")
        labels = [outcome.label for outcome in outcomes]
        if taken.outcome is None and len(labels) > 1:
            can = " or ".join(map(repr, labels))
            raise StepError(number, f"{taken.step!r} needs an outcome: {can}")
        if taken.outcome is None or taken.outcome in labels:
            return outcomes[labels.index(taken.outcome or labels[0])]
        for outcome in outcomes:
            if taken.outcome in accepted_wordings(taken.step, outcome.label):
                return outcome
            if is_same_audit(taken.outcome, outcome.label):
                return outcome
        if label_words(taken.outcome).isdisjoint(label_words(" ".join([*labels, taken.step]))):
            said = unknown(f"outcome of {taken.step!r} called", taken.outcome, labels)
            raise StepError(number, said)
        got = " or ".join(labels)
        self.mismatches.append(CaseMismatch(number, taken.step, "outcome", taken.outcome, got))
        return None

    def enabled_steps(self) -> list[str]:
        """Return the names of the steps that are enabled in the current state."""
        now = self.state()
        return [
            step.name
            for step in self.model.steps
            if run_rule(step, [now[name] for name in step.reads])
        ]

    def record_mismatches(self, number: int, taken: ScopeStep, after: Parts) -> None:
        """Compare a state with the step's expected values, and record each mismatch."""
        displayed = PathReader(self.show(after))
        for path, value in taken.state.items():
            with in_step(number):
                got, expected = displayed.text_at(path), shown(value)
            if not is_same_value(path, expected, got):
                said = self.moves[-1].label
                self.mismatches.append(CaseMismatch(number, said, path, expected, got))

    def state_violations(self, state: Parts) -> Iterator[case_types.Violated]:
        """Yield each state invariant that does not hold in a state."""
        for invariant in self.model.laws:
            values = (state[name] for name in invariant.reads)
            if not call_model_function(f"the invariant {invariant.name}", invariant.holds, *values):
                yield self.violation_of(invariant)

    def step_violations(
        self, step: Step, before: Parts, after: Parts
    ) -> Iterator[case_types.Violated]:
        """Yield each step invariant that a transition violates."""
        read = {name: before[name] for name in step.reads}
        touched = {name: after[name] for name in (*step.reads, *step.writes)}
        for invariant in self.model.step_laws:
            if applies_to_step(invariant, step) and not step_invariant_holds(
                invariant, step, read, touched
            ):
                yield self.violation_of(invariant)

    def violation_of(self, invariant: Law | StepLaw | InvariantReport) -> case_types.Violated:
        """Return a violation of the invariant at the current step."""
        return case_types.Violated(
            len(self.moves), invariant.name, invariant.clause, invariant.sentence
        )

    def trace(self) -> Trace:
        """Return the steps run so far as a `Trace`.

        Its invariant is the one that the case expects to break, or else one that did break.
        """
        said = self.case.breaks
        names = [said.invariant] if said else [each.invariant for each in self.broken]
        invariant = next(
            (each for each in all_invariants_as_broken(self.model) if each.name in names),
            NO_INVARIANT,
        )
        loop = None if said is None else said.loop
        return Trace(dict(self.model.initial), tuple(self.moves), invariant, loop)

    def liveness_violations(self) -> Iterator[case_types.Violated]:
        """Yield the liveness violation or dead end that the case is about, if the run shows it."""
        known = {each.name: each for each in all_invariants_as_broken(self.model)}
        if (invariant := known.get(self.case.invariant)) is None:
            return
        trace = replace(self.trace(), law=invariant)
        # A regression test does not say where its cycle begins.
        loops = [trace.loop] if self.case.breaks else [None, *self.visits_of_last_state()]
        if any(self.is_confirmed(replace(trace, loop=loop)) for loop in loops):
            yield self.violation_of(invariant)

    def visits_of_last_state(self) -> list[int]:
        """Return after how many steps the run was already in its current state."""
        states = [self.model.initial, *(move.parts for move in self.moves)]
        return [at for at, state in enumerate(states[:-1]) if dict(state) == dict(states[-1])]

    def is_confirmed(self, trace: Trace) -> bool:
        """Return whether a trace shows the liveness violation or dead end that it names."""
        goal = next((one for one in self.model.liveness if one.name == trace.law.name), None)
        try:
            if goal is not None:
                confirm = confirm_lasso if goal.kind == "inevitable" else confirm_unreachable
                confirm(self.model, trace, goal)
            elif trace.law.name == NO_DEAD_END and self.model.accepting is not None:
                confirm_dead_end(self.model, trace, self.model.accepting)
            else:
                return False
        except InternalError:
            return False
        return True


def case_of(
    trace: Trace, setup: Setup, show: Callable[[Parts], Parts], name: str, about: str = ""
) -> case_types.ScopeCase:
    """Return a case that repeats a trace's steps, and expects its states and any violation."""
    steps, before = [], show(trace.initial)
    for move in trace.moves:
        after = show(move.parts)
        steps.append(ScopeStep(move.step, move.label, new_values(before, after)))
        before = after
    is_broken = trace.law.verdict == "broken"
    breaks = case_types.Breaks(trace.law.name, len(steps), trace.loop) if is_broken else None
    cited = tuple(each.id for each in clauses() if each.id == trace.law.clause)
    return case_types.ScopeCase(case_types.Heading(name, about, cited), setup, tuple(steps), breaks)


def budget_model(setup: Setup) -> CaseModel:
    """Return the model of a saved run of the machine."""
    scope = machine_scope(setup.scope, "", setup.experiment)
    assert scope is not None, "it has been searched"
    return CaseModel(with_users_code(scope, setup.experiment).build(), scope.show)


def with_built_in_violation(
    case: case_types.ScopeCase, stage: CaseModel, found: case_types.Found
) -> case_types.ScopeCase:
    """Return a case that plays without the user's functions, since a case never loads code.

    It expects the first violation of its scope's own properties, if its run has one. If that is not
    what the search has `found`, the case keeps that result as well.
    """
    broken = ScopeRun(case, stage).result().broken
    if any(it.invariant == case.invariant and it.step == len(case.steps) for it in broken):
        return case
    breaks = case_types.Breaks(broken[0].invariant, broken[0].step) if broken else None
    if found.name in {it.invariant for it in broken}:
        return replace(case, breaks=breaks)
    heading = replace(case.heading, about=f"{found_text(found)} `judge` does not test that again.")
    return replace(case, heading=heading, breaks=breaks, found=found)


def found_text(found: case_types.Found) -> str:
    """Say what a search has found in a saved run."""
    verb = "reached" if found.is_witness else "violated"
    return f"When it was saved, this run {verb} {found.name}."


def new_values(before: Parts, after: Parts) -> dict[str, Term]:
    """Return the new value at each path that a step changed."""
    places = (place for name in before for place in differences(before[name], after[name], name))
    return {place.path: int_or_text(place.after) for place in places}


def int_or_text(value: object) -> Term:
    """Return an integer unchanged, and any other value formatted as a string."""
    return value if isinstance(value, int) and not isinstance(value, bool) else shown(value)
