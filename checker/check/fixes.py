"""`check` with the setting `fixed`: today's Malachi with a maintainer's fixes.

`fix_trial` judges the runs. Nothing is cached, so no result can outlive the maintainer's files.
"""

import shlex
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.bugs.bug_files import (
    on_release,
)
from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.plan import advised_changes
from malachi_model.checker.check.configured_fixes import configured_fixes
from malachi_model.checker.check.judge import allows_a_pass
from malachi_model.checker.check.plan import Job, Plan, Result, Results, Subject
from malachi_model.checker.check.request import FIXED, FIXED_EVERYWHERE
from malachi_model.checker.check.selected_scopes import budgets_with_bugs
from malachi_model.checker.check.summary import PAST_BUGS_LIMIT
from malachi_model.checker.conform.frontend.results.fixed_bugs import changes_outside
from malachi_model.checker.conform.searching import bug_budgets
from malachi_model.checker.machine.counterexamples.transitions import harm_at_end
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.searching.model import limit_of_liveness
from malachi_model.checker.model.common.own_design import has_own_invariants
from malachi_model.checker.model.edits.fix_watcher import try_guided_runs
from malachi_model.checker.model.malachi.cluster.settings import ScriptSettings
from malachi_model.checker.model.malachi.fixes.declared_fixes import (
    ADVICE,
    DeclaredFixes,
    label,
)
from malachi_model.checker.model.malachi.fixes.fix_check import CASES, closed_cases
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of
from malachi_model.checker.model.malachi.fixes.fix_results import Harm, recorded
from malachi_model.checker.model.malachi.scopes.naming import name_of_run, settings_named
from malachi_model.checker.model.scopes.budget_trial import BudgetTrial, with_fixes
from malachi_model.checker.model.scopes.fix_trial import (
    ADDED,
    Counterexample,
    FixTrial,
)
from malachi_model.checker.model.scopes.own_scopes import definitions_in
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.overrides.confirmation import Confirmation
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.protocols import protocols
from malachi_model.checker.protocols.protocols import protocol_of_release
from malachi_model.checker.report.common.failures import broken_lines
from malachi_model.checker.report.malachi.bugs.fix_reports import (
    HARMS,
    compared_lines,
)
from malachi_model.checker.report.malachi.exunit.node_tests import tested_changes
from malachi_model.checker.report.malachi.runs.malachi_stories import story_of
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report, Trace, collector_paused
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.shrinking import limits_of_shrinking
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Untested,
    joined_title,
)
from malachi_model.checker.support.wording import counted, listed, printable
from malachi_model.checker.versions.evidence import gathering
from malachi_model.checker.versions.recorded_rules import edited_files
from malachi_model.reference.releases import NEWEST, Release

COSTS = {**HARMS, Harm.OUTAGE: "a read keeps failing that today misses a record in silence"}
BATCH = 18
"""How many random runs are one part of the check."""
GUIDED_RUNS = 200
"""How many guided runs a maintainer's own fixes get."""


class Tried(NamedTuple):
    """What the `FixTrial` of a job has found."""

    counterexample: Counterexample | None = None
    costs: Collection[Harm] = ()
    skipped_runs: int = 0
    bugs: Collection[str] = ()
    """The open bugs that have violated an invariant in a budget."""


def with_fixed_scopes(plan: Plan, fixed: DeclaredFixes, todays: Sequence[Scope]) -> Plan:
    """Keep the scopes of today's protocol, and put the fixes into the budgets among them."""
    request, untested = plan.request, [*plan.untested]
    is_only_machine = request.is_named and all(scope.machine for scope in todays)
    request.refuse_conflicts(FIXED, *([] if is_only_machine else [FIXED_EVERYWHERE]))
    if any(name != MACHINE for name in request.names):
        for scope in (scope for scope in plan.scopes if scope not in todays):
            raise CommandError(f"{scope.name} does not go with {FIXED}: leave it out")
    if not (request.names or request.level):
        # Each harmful path is played again on both versions, which takes minutes in a large scope.
        reason = "with `fixed`, a large scope is searched only if you name it"
        untested += (
            Untested(it.name, reason, is_optional=True) for it in todays if not _is_small(it)
        )
        todays = [scope for scope in todays if _is_small(scope)]
    scopes = [with_fixes(scope, fixed) if scope.machine else scope for scope in todays]
    broken = (
        budgets_with_bugs(protocol_of_release(fixed.release), scopes) if plan.broken_budgets else {}
    )
    return replace(plan, scopes=scopes, untested=untested, broken_budgets=broken)


def _is_small(scope: Scope) -> bool:
    """Return whether a scope is small in the newest release, which alone has recorded sizes."""
    return (scope_named(on_release(scope.name, NEWEST)) or scope).is_small


def with_confirmation(plan: Plan, fixed: DeclaredFixes) -> Plan:
    """Let the plain walks that confirm a user's code run the fixes too."""
    if not (plan.confirm or fixed.own):
        return plan
    confirm = replace(
        plan.confirm or Confirmation(TriedChange(())),
        fixes=partial(_load_rules, plan.request.config, fixed.release),
        fix_labels=[label(fix.file, rule) for fix in fixed.own for rule in fix.functions],
    )
    return replace(plan, confirm=confirm)


def _load_rules(config: Path | None, release: Release, repairs: frozenset[str]) -> Rules:
    fixed = configured_fixes(config)
    assert fixed is not None, "the first process has found the setting"
    return fixed.on(release).without_frontend.rules(repairs)


def plan_for_fixes(plan: Plan, fixed: DeclaredFixes) -> Plan:
    """Return a plan that tries the fixes on its scopes, and on more unless those are named."""
    fixes = Fixes(plan, fixed)
    return replace(plan, scopes=(), subject=fixes, jobs=[*fixes.jobs()])


class Fixes(Subject):
    """The fixes that a maintainer has declared."""

    heading, is_parallel = "Invariants", True

    def __init__(self, plan: Plan, fixed: DeclaredFixes) -> None:
        self.plan, self.fixed, self.request = plan, fixed, plan.request
        self.title, self.opening = fixed.title, [*map(printable, fixed.lines())]
        self.is_whole = not plan.request.is_named
        """Unless it is, nothing but the named scopes is tried."""
        first, level = plan.request.first_seed, plan.request.level or Level.QUICK
        self.seeds = range(first, first + len(protocols.TODAY.seeds(level)))

    def jobs(self) -> Iterator[Job]:
        """Yield the work, with what is most likely to fail first."""
        named = {scope.name for scope in self.plan.scopes}
        for case, bug in self.fixed.cases.items():
            if self.is_whole or on_release(CASES[case], self.fixed.release) in named:
                try_case = partial(FixTrial.try_case, case=case, bug=bug)
                yield self._job(Passed(f"the case {case}", 1, "case"), try_case)
        if self.is_whole:
            for scopes in (bug_budgets.budgets_of(fix.bug.name) for fix in self.fixed.own):
                yield from (Job(it.name, partial(self._try_file, it, scopes[0])) for it in scopes)
            yield from self.single_runs()
        for scope in self.plan.scopes:
            if scope.machine:
                yield Job(scope.name, partial(self._try_budget, scope), budget=scope)
            else:
                name = "the script" if scope.is_one_run else scope.name
                yield self._job(Passed(name, 1, "scope"), partial(_try_scope, scope))
        if self.is_whole and self.fixed.own:
            for case in (
                case for fix in self.fixed.own for case in cases_of(fix.bug, self.fixed.release)
            ):
                item = Passed(f"the case {case} with further acts", 1, "varied case")
                yield self._job(item, partial(FixTrial.try_variations, case=case))
            guide = partial(_try_guided_runs, self.seeds.stop)
            yield self._job(Passed("the guided runs", GUIDED_RUNS, "guided run"), guide)

    def single_runs(self) -> Iterator[Job]:
        """Yield the jobs that play scripts and random runs."""
        for fix in self.fixed.own:
            for case in cases_of(fix.bug, self.fixed.release):
                item = Passed(f"the case {case} after a split", 1, "case")
                yield self._job(item, partial(FixTrial.try_case_after_a_split, case=case))
        reported = self._reported_runs()
        stored = [run for run in recorded().harmful_runs if run not in reported]
        for number, name in enumerate((*stored, *CASES.values()), 1):
            try_prefixes = partial(FixTrial.try_prefixes, scopes=[name])
            yield self._job(Passed(f"stored script {number}", 1, "stored script"), try_prefixes)
        for first in self.seeds[::BATCH]:
            count = min(BATCH, self.seeds.stop - first)
            item = Passed(f"seeds {first} to {first + count - 1}", count, "random run")
            yield self._job(item, partial(FixTrial.try_random_runs, count=count, first_seed=first))

    def _reported_runs(self) -> set[str]:
        """Return the runs that the finished steps of our order are known to make worse.

        They would fail everybody who follows that order, so the verdict only mentions them.
        """
        results = recorded().results
        # A correct file in place of one of our local fixes exposes the same open bugs.
        made = self.fixed.covered.union(fix.bug.name for fix in self.fixed.own)
        closed = (bug for bug in BUGS.values() if not bug.is_in(self.fixed.release))
        made = made.union(*map(advised_changes, closed))
        finished = (results[changes] for changes in results if changes <= made)
        return {run for result in finished for run in result.harms.values()}

    def _job(self, item: Passed, work: Callable[[FixTrial], object]) -> Job:
        """Return a job on the cluster. It adds `item` to the checklist if it finds nothing."""
        return Job(item.name, partial(self._try, item, work))

    def _try(self, item: Passed, work: Callable[[FixTrial], object]) -> Result | None:
        trial = FixTrial(self.fixed)
        with self.fixed.blaming_files(), collector_paused(), gathering() as evidence:
            work(trial)
        tried = Tried(trial.counterexample, trial.costs, trial.skipped_runs)
        if REQUEST.is_made:  # that may have cut it short
            return None
        if trial.counterexample is None:
            return Result([item], evidence=evidence, details=tried)
        harm, reason = trial.counterexample.objection
        failed = Failed(item.name, f"{HARMS[harm]}, {reason}" if harm else reason, "broken")
        return Result([failed], is_violation=True, evidence=evidence, details=tried)

    def _try_budget(self, budget: Scope) -> Result:
        searcher, trial = self.plan.searcher, FixTrial(self.fixed)
        cause_of = BudgetTrial(trial).cause_of
        with self.fixed.blaming_files(), collector_paused(), gathering() as evidence:
            search, objection = searcher.past_known_bugs(searcher.search_once(budget), cause_of)
            scope, report, analyses = search
            lines = self._budget_story(scope, report.trace) if report.trace else analyses.text
        item = judge_search(scope.name, scope, report)
        if isinstance(item, Failed):
            item = replace(item, reason=f"{item.reason}, {objection}")
        elif isinstance(item, Passed):
            item = Passed(item.name, 1, "scope")
        elif self.is_whole and not report.stopped_by:
            # A fix may rightly keep an action of a default budget from happening.
            item = replace(item, is_optional=True)
        tried = Tried(costs=trial.costs, bugs={*report.but_for} - trial.costs)
        if isinstance(item, Failed):
            return Result([item], lines, is_violation=True, evidence=evidence, details=tried)
        passed = replace(report, evidence=evidence)
        return Result([item], lines, evidence=evidence, passed=passed, details=tried)

    def _try_file(self, budget: Scope, first: Scope) -> Result:
        def search(model: Model, most: int | None) -> Report:
            return self.plan.searcher.search_model(model, most_states=most)

        with self.fixed.blaming_files(), collector_paused(), gathering() as evidence:
            item, scope, trace = bug_budgets.try_file(
                budget, self.fixed, search, is_variation=budget is not first
            )
            lines = self._budget_story(scope, trace) if trace else []
        return Result([item], lines, trace is not None, evidence=evidence, details=Tried())

    def _budget_story(self, scope: Scope, trace: Trace) -> list[str]:
        model = scope.build()
        if self.plan.out is not None:
            self.plan.out.draw_only(scope.name, scope, trace, FIXED)
        words = [*scope.options, *(it for name in scope.without for it in ("--without", name))]
        # A bug's budget may bring an invariant that its name does not have.
        has_own = scope.machine and scope.machine.experiment and not scope.options
        protocol = protocol_of_release(self.fixed.release)
        name = ["--protocol", protocol.name] if has_own else [scope.argument_for(scope.name)]
        return [
            "",
            *story_of(scope, model, trace).step_lines(),
            *broken_lines(scope, trace.law, f"{harm_at_end(model, trace)}."),
            self._replay_line(*name, *words),
        ]

    def finish(self, results: Results, /) -> Result:
        """Tell the counterexample of the cluster, or else list what the check has not shown."""
        with self.fixed.blaming_files():
            if results.done and (found := results.done[-1].details.counterexample):
                return self._tell(found)
            return Result([] if results.is_broken or results.jobs_left else [*self._gaps(results)])

    def _tell(self, found: Counterexample) -> Result:
        """Return the story. Its `details` are an open bug with whose fix the run passes, if any."""
        trial = FixTrial(self.fixed)
        if self.is_whole and not found.case:
            METER.show("shrinking the counterexample")
            try:
                found = trial.shortened(found)
            except KeyboardInterrupt:  # the long run is a counterexample too
                REQUEST.has_cut_shrinking = True
        missing_fix = trial.missing_fix(found.run) if found.objection.reason == ADDED else None
        story = [*compared_lines(found.run, trial.unfixed, trial.after)] if found.run.steps else []
        scope = CASES[found.case] if found.case else name_of_run(found.run, ())
        story.append(self._replay_line(on_release(scope, self.fixed.release)))
        if self.plan.out and (
            path := self.plan.out.write_text("fixed.txt", "\n".join([*story, ""]))
        ):
            complain(f"the run is in {path}, but not saved as a case: a case cannot hold {FIXED}")
        return Result(lines=["", *story], details=missing_fix)

    def _replay_line(self, *words: str) -> str:
        options = ["--config", str(self.request.config)] if self.request.config else []
        return f"Replay it: malachi-model check {shlex.join([*options, *words])}"

    def _gaps(self, results: Results) -> Iterator[Untested]:
        """Yield what a check without a counterexample has not shown."""
        evidence = results.evidence
        for fix in self.fixed.entries:
            names = [label(fix.file, rule) for rule in fix.functions]
            # One scope need not call every function, but it says nothing of a file that never ran.
            is_optional = not self.is_whole and any(evidence[name] for name in names)
            for name in names:
                if not evidence[name]:
                    yield Untested(name, "no run called it", is_optional=is_optional)
            if not self.is_whole:
                continue
            cases = tuple(cases_of(fix.bug, self.fixed.release))
            if not (cases or (fix.file and bug_budgets.budgets_of(fix.bug.name))):
                reason = "no run of our model shows this bug to a client"
                yield Untested(fix.entry, reason, is_optional=not fix.file)
            elif (
                cases
                and fix.file
                and closed_cases(self.fixed.without_file(fix.file).rules(), cases) == cases
            ):
                yield Untested(fix.entry, "the other entries close its cases without this file")
        yield from self._untestable_code()
        yield from (
            Untested(f"the rest of {fix.bug.name}", f"{fix.entry} leaves it", is_optional=True)
            for fix in self.fixed.partial
        )
        if edited_files():
            yield Untested("your edit of reference/", "check it without `fixed`, and record it")
        if has_own_invariants():
            yield Untested("your own invariants", "check them without `fixed`", is_optional=True)
        if skipped := sum(it.details.skipped_runs for it in results.done):
            yield Untested(counted(skipped, "harmful run"), "no script can replay them")

    def _untestable_code(self) -> Iterator[Untested]:
        """Yield an item for the declared changes that none of our tests requires in Malachi."""
        tested = tested_changes(BUGS[name] for name in self.fixed.bugs)
        if unseen := [name for name in changes_outside(self.fixed) if name not in tested]:
            reason = "neither `conform run` nor an ExUnit test requires it, so write your own test"
            yield Untested(f"your code for {listed(unseen)}", reason, is_optional=True)

    def checklist(self, results: Results, items: Sequence[Item], /) -> Checklist:
        """Return the checklist, with the limits of a comparison with today's protocol."""
        limits = limits_of_shrinking() if results.is_broken else self._limits(results)
        protocol = protocol_of_release(self.fixed.release)
        return Checklist(
            joined_title("; ".join, protocol.title, self.fixed.title),
            "nothing is broken apart from the remaining known bugs",
            items,
            " ".join(limits),
            self._next_step(results, items),
        )

    def _limits(self, results: Results) -> Iterator[str]:
        tried: list[Tried] = [result.details for result in results.done]
        yield "This checks a model, not Malachi's code. A rare harm can escape it."
        if self.fixed.own:
            yield "A partial fix can pass if only a larger cluster shows what it leaves."
        items = (item for result in results.done for item in result.items)
        yield from filter(None, [bug_budgets.limit_of_variations(items)])
        if self.is_whole and (reported := self._reported_runs()):
            yield (
                f"It leaves out {counted(len(reported), 'stored run')} that our own"
                " repairs make worse: see `malachi-model spec fixes.md`."
            )
        if bugs := sorted({bug for each in tried for bug in each.bugs}):
            yield f"Open bugs violate the machine's invariants: {listed(bugs)}. {PAST_BUGS_LIMIT}"
        budgets = [scope.machine.budget for scope in self.plan.scopes if scope.machine]
        if budgets and not self.is_whole:
            yield limit_of_liveness(budgets, self.request.without)
        if costs := [COSTS[cost] for cost in Harm if any(cost in each.costs for each in tried)]:
            yield f"The fixes have a cost: in some run {', or '.join(costs)}."

    def _next_step(self, results: Results, items: Sequence[Item]) -> str:
        if not results.is_broken:
            return ADVICE if all(map(allows_a_pass, items)) else ""
        if missing_fix := results.closing.details:
            return f"This run passes if you also fix {missing_fix}."
        return "`malachi-model findings NAME --all` says which other fixes ours needs."

    def as_json(self, results: Results, /) -> dict[str, object]:
        """Return the field `fixed`."""
        story = [*results.done[-1].lines, *results.closing.lines] if results.is_broken else []
        return {"fixed": {**self.fixed.as_json(), "counterexample": story[1:]}}


def _try_scope(scope: Scope, trial: FixTrial) -> None:
    settings = settings_named(scope.name) or definitions_in(scope.file, scope.name)[0].settings
    assert isinstance(settings, ScriptSettings), "today's callers are a setting of a script"
    scope.build()  # it refuses a script with a mistake
    trial.try_scope(settings.script, settings.faults)


def _try_guided_runs(first_seed: int, trial: FixTrial) -> None:
    try_guided_runs(
        trial, GUIDED_RUNS, first_seed, is_done=lambda: trial.counterexample is not None
    )
