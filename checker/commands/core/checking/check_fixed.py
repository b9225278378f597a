"""`check` with the setting `fixed`: today's Malachi with a maintainer's fixes.

`fix_trial` judges the runs. Nothing is cached, so no result can outlive the maintainer's files.
"""

import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.commands.core.checking.check_verdict import allows_a_pass, json_verdict
from malachi_model.checker.commands.options import Format
from malachi_model.checker.conform.frontend.runner.fixed_bugs import changes_outside
from malachi_model.checker.machine.model import limit_of_liveness
from malachi_model.checker.machine.transitions import harm_at_end
from malachi_model.checker.model.common.own_design import has_own_invariants
from malachi_model.checker.model.edits.fix_watcher import try_guided_runs
from malachi_model.checker.model.malachi.fixes.declared_fixes import (
    DeclaredFixes,
    label,
)
from malachi_model.checker.model.malachi.fixes.fix_check import CASES, TODAY, closed_cases
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of, options_of
from malachi_model.checker.model.malachi.fixes.fix_results import Harm, recorded
from malachi_model.checker.model.malachi.mechanisms.settings import ScopeSettings
from malachi_model.checker.model.malachi.scopes.naming import name_of_run, settings_named
from malachi_model.checker.model.scopes.budget_trial import BudgetTrial
from malachi_model.checker.model.scopes.fix_trial import (
    ADDED,
    Counterexample,
    FixTrial,
)
from malachi_model.checker.model.scopes.own_scopes import definitions_in
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.common.failures import broken_lines
from malachi_model.checker.report.malachi.bugs.fix_reports import (
    HARMS,
    compared_lines,
    how_to_declare,
)
from malachi_model.checker.report.malachi.bugs.required_tests import tested_changes
from malachi_model.checker.report.malachi.runs.malachi_stories import story_of
from malachi_model.checker.search.report import collector_paused
from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.output import say, write_file, write_json
from malachi_model.checker.support.processes import REQUEST, map_in_workers
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.report_files import default_configuration
from malachi_model.checker.support.shrinking import limits_of_shrinking
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
)
from malachi_model.checker.support.wording import counted, listed, printable
from malachi_model.checker.versions.evidence import Evidence, gathering
from malachi_model.checker.versions.recorded_rules import edited_files

COSTS = {**HARMS, Harm.OUTAGE: "a read keeps failing that today misses a record in silence"}
BATCH = 18
"""How many random runs are one part of the check."""
GUIDED_RUNS = 200
"""How many guided runs a maintainer's own fixes get."""


class Part(NamedTuple):
    """A piece of work for one core."""

    item: Passed
    """What it adds to the checklist if it finds nothing."""
    run: Callable[[FixTrial], object]


class BudgetResult(NamedTuple):
    """What the search of a budget of the machine has found."""

    problems: Sequence[Failed | Untested] = ()
    bugs: frozenset[str] = frozenset()
    story: Sequence[str] = ()
    """Its counterexample as text."""


class PartResult(NamedTuple):
    """What a part's `FixTrial` has found, and which of the maintainer's functions ran."""

    counterexample: Counterexample | None
    costs: set[Harm]
    skipped_runs: int
    evidence: Evidence
    budget: BudgetResult = BudgetResult()


@dataclass
class FixedCheck:
    """One check of declared fixes. It ends at the first counterexample."""

    fixed: DeclaredFixes
    config: Path | None
    """The value of `--config`."""
    scopes: Sequence[Scope]
    seeds: range
    is_whole: bool
    """False if the user has named the scopes. Nothing else is tried then."""
    items: list[Item] = field(default_factory=list)
    results: list[PartResult] = field(default_factory=list)
    counterexample: Counterexample | None = None
    story: list[str] = field(default_factory=list)
    """The counterexample as text."""
    missing_fix: str | None = None
    """An open bug with whose fix the counterexample passes."""

    def parts(self) -> Iterator[Part]:
        """Yield the work, with what is most likely to fail first."""
        named = {scope.name for scope in self.scopes}
        for case, bug in self.fixed.cases.items():
            if self.is_whole or CASES[case] in named:
                try_case = partial(FixTrial.try_case, case=case, bug=bug)
                yield Part(Passed(f"the case {case}", 1, "case"), try_case)
        if self.is_whole:
            yield from self._single_runs()
        for scope in self.scopes:
            name = "the script" if scope.is_one_run else scope.name
            try_scope = self._try_budget if scope.machine else _try_scope
            yield Part(Passed(name, 1, "scope"), partial(try_scope, scope))
        if self.is_whole and self.fixed.own:
            for case in (case for fix in self.fixed.own for case in cases_of(fix.bug)):
                item = Passed(f"the case {case} with further acts", 1, "varied case")
                yield Part(item, partial(FixTrial.try_variations, case=case))
            guide = partial(_try_guided_runs, self.seeds.stop)
            yield Part(Passed("the guided runs", GUIDED_RUNS, "guided run"), guide)

    def _try_budget(self, scope: Scope, trial: FixTrial) -> BudgetResult:
        search = BudgetTrial(scope, trial)
        if (found := search.counterexample()) is None:
            # A fix may rightly keep an action of a default budget from happening.
            doubts = [
                Untested(scope.name, f"no run reaches the goal {goal!r}", is_optional=self.is_whole)
                for goal in search.missed_goals
            ]
            if search.stopped_by:
                reason = f"the search was stopped by {search.stopped_by}"
                doubts = [Untested(scope.name, reason, Exit.UNFINISHED)]
            return BudgetResult(doubts, frozenset(search.bugs))
        trace, reason = found
        story = [
            *story_of(scope, search.model, trace).step_lines(),
            *broken_lines(scope, trace.law, f"{harm_at_end(search.model, trace)}."),
            self._replay_line(scope.argument_for(scope.name)),
        ]
        failed = Failed(scope.name, f"a run violates {trace.law.name}, {reason}", "broken")
        return BudgetResult([failed], story="\n".join(story).split("\n"))

    def _single_runs(self) -> Iterator[Part]:
        for fix in self.fixed.own:
            for case in cases_of(fix.bug):
                item = Passed(f"the case {case} after a split", 1, "case")
                yield Part(item, partial(FixTrial.try_case_after_a_split, case=case))
        reported = self._reported_runs()
        stored = [run for run in recorded().harmful_runs if run not in reported]
        for number, name in enumerate((*stored, *CASES.values()), 1):
            try_prefixes = partial(FixTrial.try_prefixes, scopes=[name])
            yield Part(Passed(f"stored script {number}", 1, "stored script"), try_prefixes)
        for first in self.seeds[::BATCH]:
            count = min(BATCH, self.seeds.stop - first)
            item = Passed(f"seeds {first} to {first + count - 1}", count, "random run")
            yield Part(item, partial(FixTrial.try_random_runs, count=count, first_seed=first))

    def _reported_runs(self) -> set[str]:
        """Return the runs that the finished steps of our order are known to make worse.

        They would fail everybody who follows that order, so the verdict only mentions them.
        """
        results = recorded().results
        # A correct file in place of one of our local fixes exposes the same open bugs.
        made = self.fixed.covered.union(fix.bug.name for fix in self.fixed.own)
        finished = (results[changes] for changes in results if changes <= made)
        return {run for result in finished for run in result.harms.values()}

    def run(self, workers: int) -> None:
        """Do the parts, and collect the checklist."""
        parts = list(self.parts())
        METER.expect(dict.fromkeys(range(len(parts)), 1))
        METER.show("trying the fixes")
        with self.fixed.blaming_files():
            with REQUEST:
                self._collect(parts, workers)
            if self.counterexample:
                self._tell(self.counterexample)
            if self.story:
                return
            if len(self.results) < len(parts):
                self.items.append(Untested("the check", "it was interrupted", Exit.UNFINISHED))
            else:
                self.items += self._gaps()

    def _collect(self, parts: Sequence[Part], workers: int) -> None:
        """Take the results in order, so that any number of cores gives one counterexample."""
        ended: dict[int, PartResult | None] = {}
        for index, answer in map_in_workers(self._result_of, parts, workers):
            ended[index] = answer
            METER.advance(index)
            while result := ended.get(len(self.results)):
                item = parts[len(self.results)].item
                self.results.append(result)
                if result.counterexample:
                    self.counterexample = result.counterexample
                    harm, reason = result.counterexample.objection
                    reason = f"{HARMS[harm]}, {reason}" if harm else reason
                    self.items.append(Failed(item.name, reason, "broken"))
                    return
                self.items += result.budget.problems or [item]
                if result.budget.story:
                    self.story += result.budget.story
                    return

    def _result_of(self, part: Part) -> PartResult | None:
        """Do one part. Return None if an interrupt may have cut it short."""
        trial = FixTrial(self.fixed)
        with self.fixed.blaming_files(), collector_paused(), gathering() as evidence:
            found = None if REQUEST.is_made else part.run(trial)
        budget = found if isinstance(found, BudgetResult) else BudgetResult()
        result = PartResult(trial.counterexample, trial.costs, trial.skipped_runs, evidence, budget)
        return None if REQUEST.is_made else result

    def _tell(self, found: Counterexample) -> None:
        trial = FixTrial(self.fixed)
        if self.is_whole and not found.case:
            METER.show("shrinking the counterexample")
            try:
                found = self.counterexample = trial.shortened(found)
            except KeyboardInterrupt:  # the long run is a counterexample too
                REQUEST.has_cut_shrinking = True
        if found.objection.reason == ADDED:
            self.missing_fix = trial.missing_fix(found.run)
        if found.run.steps:
            self.story += compared_lines(found.run, TODAY, trial.after)
        scope = CASES[found.case] if found.case else name_of_run(found.run, ())
        self.story.append(self._replay_line(scope))

    def _replay_line(self, scope: str) -> str:
        options = ["--config", str(self.config)] if self.config else []
        return f"Replay it: malachi-model check {shlex.join([*options, scope])}"

    def _gaps(self) -> Iterator[Untested]:
        """Yield what a check without a counterexample has not shown."""
        evidence = sum((result.evidence for result in self.results), Evidence())
        for fix in self.fixed.entries:
            names = [label(fix.file, rule) for rule in fix.functions]
            # One scope need not call every function, but it says nothing of a file that never ran.
            is_optional = not self.is_whole and any(evidence[name] for name in names)
            for name in names:
                if not evidence[name]:
                    yield Untested(name, "no run called it", is_optional=is_optional)
            if not self.is_whole:
                continue
            cases = tuple(cases_of(fix.bug))
            if not cases:
                reason = "no run of our model shows this bug to a client"
                yield Untested(fix.entry, reason, is_optional=not fix.file)
            elif (
                fix.file and closed_cases(self.fixed.without_file(fix.file).rules(), cases) == cases
            ):
                yield Untested(fix.entry, "the other entries close its cases without this file")
        yield from self._untestable_code()
        yield from (
            Untested(listed(fix.leaves), f"{fix.entry} leaves that harm", is_optional=True)
            for fix in self.fixed.partial
        )
        if edited_files():
            yield Untested("your edit of reference/", "check it without `fixed`, and record it")
        if has_own_invariants():
            yield Untested("your own invariants", "check them without `fixed`", is_optional=True)
        if skipped := sum(result.skipped_runs for result in self.results):
            yield Untested(counted(skipped, "harmful run"), "no script can replay them")

    def _untestable_code(self) -> Iterator[Untested]:
        """Yield an item for the declared changes that none of our tests runs in Malachi."""
        checkout = (self.config or default_configuration() or Path()).parent
        tested = tested_changes(self.fixed, checkout)
        if unseen := [name for name in changes_outside(self.fixed) if name not in tested]:
            reason = "neither `conform run` nor an ExUnit test runs it, so write your own test"
            yield Untested(f"your code for {listed(unseen)}", reason, is_optional=True)

    def conclusion(self) -> Conclusion:
        """Return the verdict."""
        limits = ["This checks a model, not Malachi's code. A rare harm can escape it."]
        if self.fixed.own:
            limits.append("A partial fix can pass, because few runs may meet its bug.")
        if self.is_whole and (reported := self._reported_runs()):
            limits.append(
                f"It leaves out {counted(len(reported), 'stored run')} that these steps of our"
                " order made worse: see `findings --plan`."
            )
        if bugs := sorted({bug for result in self.results for bug in result.budget.bugs}):
            limits.append(
                f"Open bugs violate the machine's invariants: {listed(bugs)}. Only one run to each"
                " such state was judged, and none was followed past a violation of safety."
            )
        if not self.is_whole and any(scope.machine for scope in self.scopes):
            limits.append(limit_of_liveness(it.machine.budget for it in self.scopes if it.machine))
        costs = [COSTS[cost] for cost in Harm if any(cost in it.costs for it in self.results)]
        if costs:
            limits.append(f"The fixes have a cost: in some run {', or '.join(costs)}.")
        return conclude(
            Checklist(
                f"today's protocol; {self.fixed.title}",
                "nothing is broken apart from the remaining known bugs",
                self.items,
                " ".join(limits_of_shrinking() if self.story else limits),
                self._next_step(),
            )
        )

    def _next_step(self) -> str:
        if not self.story:
            return self.fixed.advice() if all(map(allows_a_pass, self.items)) else ""
        entries = {fix.entry for fix in self.fixed.entries}
        for option in (options_of(fix.bug)[0] for fix in self.fixed.entries if fix.bug.warning):
            if option.entry in entries and entries < set(option.passing_entries):
                return f"{option.entry}: {how_to_declare(option)}"
        if self.missing_fix:
            return f"This run passes if you also fix {self.missing_fix}."
        return "`malachi-model findings --plan` lists our complete fixes, in order."

    def report(self, form: Format, junit: Path | None, markdown: Path | None) -> Exit:
        """Write the files for CI, print the report, and return the exit code."""
        conclusion = self.conclusion()
        lines = [printable(line) for line in self.fixed.lines()]
        if self.story:
            lines += ["", *map(printable, self.story)]
        text = "\n".join(lines)
        if junit:
            write_file(junit, ci_formats.junit_of_items(conclusion, self.fixed.title, text))
        if markdown:
            heading, details = f"Invariants: {conclusion.verdict}", [ci_formats.code_block(text)]
            write_file(markdown, ci_formats.markdown_page(heading, conclusion, details))
        if form == "json":
            write_json("check", self._as_json(conclusion))
            return conclusion.exit_code
        if self.story and is_on_github():
            message = f"{conclusion.lines[0]}\n{text}"
            say(ci_formats.github_annotation("error", message, title=self.fixed.title))
        say(f"{text}\n")
        return conclusion.show()

    def _as_json(self, conclusion: Conclusion) -> dict[str, object]:
        return {
            "scopes": [],
            "unsearched": [part.item.name for part in self.parts()][len(self.results) :],
            "verdict": json_verdict(conclusion),
            "conclusion": conclusion.as_json(),
            "fixed": {**self.fixed.as_json(), "counterexample": self.story},
        }


def _try_scope(scope: Scope, trial: FixTrial) -> None:
    settings = settings_named(scope.name) or definitions_in(scope.file, scope.name)[0].settings
    assert isinstance(settings, ScopeSettings), "it is no scope of the target"
    assert settings.script is not None, "today's callers are a setting of a script"
    scope.build()  # it refuses a script with a mistake
    trial.try_scope(settings.script, settings.faults)


def _try_guided_runs(first_seed: int, trial: FixTrial) -> None:
    try_guided_runs(
        trial, GUIDED_RUNS, first_seed, is_done=lambda: trial.counterexample is not None
    )
