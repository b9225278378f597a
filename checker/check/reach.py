"""`check --reach`: searches budgets for a state that meets a user's condition."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from typing import TYPE_CHECKING

from malachi_model.checker.check.plan import Job, Plan, Result, Results, Subject
from malachi_model.checker.check.reach_search import judge_witness, negated, result_of
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.added_invariants import Condition
from malachi_model.checker.model.scopes.missing_repairs import missing_repairs
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.verdicts import Checklist, Item, Title, joined_title
from malachi_model.checker.support.wording import listed

if TYPE_CHECKING:
    from malachi_model.checker.check.reach_search import ReachResult
    from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
    from malachi_model.checker.search.report import Trace

Doubts = Callable[[], Iterable[str]]
"""Returns, after a search, what speaks against the answer "unreachable"."""


def plan_for_conditions(
    plan: Plan,
    conditions: Mapping[str, Condition],
    fixed: DeclaredFixes | None = None,
    doubts: Doubts = tuple,
) -> Plan:
    """Return a plan that searches each of the plan's budgets for each condition."""
    title = joined_title(", ".join, *sorted({protocol_of(scope).title for scope in plan.scopes}))
    if fixed:
        title = joined_title("; ".join, title, fixed.title)
    subject = Conditions([*conditions], title)
    jobs = [
        Job(
            f"{name} in {scope.name}",
            partial(_answer, plan, negation_of(scope, condition), name, doubts),
        )
        for scope, (name, condition) in product(plan.scopes, conditions.items())
    ]
    untested = [*plan.untested, *missing_repairs(plan.scopes)]
    return replace(
        plan, scopes=(), jobs=jobs, subject=subject, untested=untested, broken_budgets={}
    )


def negation_of(scope: Scope, condition: Condition) -> Scope:
    """Return a budget whose counterexamples are the runs to a state that meets a condition."""
    return replace(scope.changed_by(partial(negated, condition=condition)), size=None)


def _answer(plan: Plan, negation: Scope, name: str, further: Doubts) -> Result:
    scope, report, analyses = plan.searcher.search_once(negation)
    idle = plan.own_code.idle_changes(report.evidence) if plan.own_code else ()
    doubts = [*further(), *(f"{what}: {reason}" for what, reason in idle)]
    if plan.confirm and report.trace is None:  # a witness is replayed plainly
        doubts += (it.reason for it in plan.confirm([(scope, report)]) if not it.is_optional)
    answer = result_of(scope, scope.build(), report, doubts)
    lines = [str(answer)]
    if analyses.fields:
        lines += [report.trace.remark] if report.trace else analyses.text[1:]
    if report.trace is not None and answer.steps:
        _save_witness(plan, f"{scope.name}-{name}", scope, report.trace, answer)
    item = judge_witness(f"{name} in {scope.name}", scope, report, doubts)
    return Result([item], [*lines, ""], details=(scope.name, name, answer))


def _save_witness(plan: Plan, name: str, scope: Scope, trace: Trace, answer: ReachResult) -> None:
    if (out := plan.out) is None:
        return
    if plan.request.is_symbolic or (scope.machine and scope.machine.adapt):
        what = "batches of different sizes" if plan.request.is_symbolic else "the setting `fixed`"
        out.draw_only(name, scope, trace, what, is_violation=False)
        return
    stem = out.new_stem(name)
    path = out.write_text(f"{stem}.toml", answer._case_text())  # noqa: SLF001 - `save` keeps no earlier file
    out.draw(stem, scope, trace, is_violation=False)
    if path is not None:
        complain(f"the witness is in {path}")


@dataclass
class Conditions(Subject):
    """The conditions of `--reach`."""

    names: Sequence[str]
    protocol: Title
    title, heading = "reach", "Reachability"

    def checklist(self, _results: Results, items: Sequence[Item], /) -> Checklist:
        """Return the checklist, whose claim is that each can be reached."""
        limits = "This asks a model, not Malachi's code. No invariant was checked."
        return Checklist(self.protocol, f"{listed(self.names)} can be reached", items, limits)

    def as_json(self, results: Results, /) -> dict[str, object]:
        """Return the field `reach`."""
        answers = [
            {
                "scope": scope,
                "condition": name,
                "verdict": it.verdict,
                "states": it.states,
                "steps": [*it.steps],
            }
            for scope, name, it in (result.details for result in results.done)
        ]
        return {"reach": answers}
