"""`check machine --adapter`: searches the machine with the user's frontend. Nothing is cached."""

import shlex
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from malachi_model.checker.commands import options
from malachi_model.checker.commands.core.checking import check_selection
from malachi_model.checker.commands.core.checking.check_searches import (
    progress_text,
    search_options_for,
)
from malachi_model.checker.commands.core.checking.check_verdict import json_verdict
from malachi_model.checker.conform.frontend.reports.terminal import last_lines
from malachi_model.checker.conform.searching import reports
from malachi_model.checker.conform.searching.search import AdapterSearch, Budget, Result, configured
from malachi_model.checker.conform.searching.selection import Selection, select
from malachi_model.checker.library.reaching import negated, result_of
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.malachi.runs.counterexamples import (
    displayed_trace,
    safe_file_stem,
    trace_json,
    unused_stem,
)
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report
from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.output import replace_file, say, write_file, write_json
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import (
    Conclusion,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
)
from malachi_model.checker.support.wording import listed, printable
from malachi_model.checker.versions.evidence import Evidence, gathering

if TYPE_CHECKING:
    from malachi_model.checker.commands.core.checking.check_questions import Questions
    from malachi_model.checker.model.scopes.added_invariants import Condition

GOES_WITH = {
    *("has_adapter", "names", "config", "protocol", "protocol_name", "is_repaired", "repairs"),
    *("files", "invariants", "leads_to", "conditions", "without", "is_fail_fast", "is_fresh"),
    *("max_states", "max_seconds", "workers", "memory", "spill", "skips_proof"),
    *("folder", "junit", "markdown", "form", "is_verbose"),
}


@dataclass
class AdapterCheck:
    """One such command. It ends at the first failure."""

    form: options.Format
    config: Path | None
    folder: Path | None
    limits: tuple[int | None, float | None]
    """The most states and seconds for a budget."""
    given: dict[str, Any]
    lines: list[str] = field(default_factory=list)
    results: list[Result] = field(default_factory=list)
    items: list[Item] = field(default_factory=list)
    conditions: "dict[str, Condition]" = field(default_factory=dict)
    _saved: set[str] = field(default_factory=set)

    def choose(self, names: Sequence[str], protocol: str | None, repairs: Sequence[str]) -> None:
        """Read the configuration, and choose the budgets. Raises CommandError."""
        for parameter in options.given_parameters():
            if parameter.name not in GOES_WITH:
                raise CommandError(f"{parameter.opts[-1]} does not go with --adapter: leave it out")
        self.selection: Selection = select(configured(self.config), names, protocol, repairs)
        self.items += self.selection.untested

    def ask(
        self,
        questions: "Questions | None",
        without: tuple[str, ...],
        invariants: Sequence[str],
        leads_to: Sequence[tuple[str, str]],
        conditions: Sequence[str],
    ) -> None:
        """Load the user's questions. Raises CommandError."""
        self.questions, self.without = questions, without
        scopes = [it.scope for it in self.selection.budgets]
        self.items += (Untested(it, "left out by --without", is_optional=True) for it in without)
        if without:  # one budget alone may lack the invariant
            check_selection.without_invariants(without, scopes)
        if questions is not None:
            questions.require_machine("--reach" if conditions else "--with", scopes)
            questions.load(invariants, leads_to)
            self.conditions = questions.conditions_in(conditions)
            self.items += questions.left_out()
            self.own_code = questions.watch()
            if questions.change.experiment.files:
                self._say(questions.change.experiment.summary())

    def _asked_of(self, scope: Scope) -> Scope:
        asking = self.questions.asked_of if self.questions else None
        (asked,) = check_selection.with_chosen_invariants([scope], (), asking)
        return reports.without_invariants(asked, self.without)

    def _run_search(self, model: Model) -> Report:
        return search(
            model,
            max_states=self.limits[0],
            max_seconds=self.limits[1],
            progress=lambda progress: METER.show(progress_text(model.name, progress)),
            options=search_options_for(model, None, {**self.given, "workers": 1}),
        )

    def _say(self, *lines: str) -> None:
        shown = [printable(part) for line in lines for part in line.split("\n")]
        self.lines += shown
        if self.form == "text":
            say("\n".join(shown))

    def run_and_report(self, junit: Path | None, markdown: Path | None) -> Exit:
        """Do the searches, write the reports, and return the exit code."""
        engine = AdapterSearch(self.selection.setup, self._asked_of, self._run_search)
        blaming = self.questions.change.blaming() if self.questions else nullcontext()
        with engine, REQUEST, blaming, gathering() as evidence:
            self._say(reports.heading(engine))
            self._search_all(engine)
            self._conclude(engine, evidence)
        checklist = reports.checklist(engine, self.selection, self.results, self.items)
        if self.conditions:
            checklist = replace(checklist, claim=f"{listed([*self.conditions])} can be reached")
        return self._report(conclude(checklist), engine, junit, markdown)

    def _search_all(self, engine: AdapterSearch) -> None:
        for budget in self.selection.budgets:
            has_failed = not self.conditions and any(isinstance(it, Failed) for it in self.items)
            if has_failed or REQUEST.is_made:
                why = "the check stopped at a failure" if has_failed else "it was interrupted"
                self.items.append(Untested(budget.scope.name, why, Exit.UNFINISHED, "unfinished"))
                continue
            METER.show(f"searching {budget.scope.name}")
            for name, condition in self.conditions.items():
                self._reach(engine, budget, name, condition)
            if not self.conditions:
                self._note(engine.search(budget))

    def _note(self, result: Result) -> None:
        self.results.append(result)
        self.items.append(result.item)
        self._say(*reports.result_lines(result), *last_lines(result.stderr))
        if not isinstance(result.item, Failed):
            return
        words = [*result.scope.options, *(["--config", str(self.config)] if self.config else [])]
        words += (word for name in self.without for word in ("--without", name))
        budget = result.budget
        name = "machine" if budget.is_default or budget.bug else budget.argument
        self._say(f"See it again: malachi-model check {shlex.join([name, '--adapter', *words])}")
        if path := self._save(result, result.scope.name):
            given = shlex.join([str(path), "--adapter", *words])
            self._say(f"Play only this run: malachi-model check {given}")

    def _save(self, result: Result, name: str) -> Path | None:
        if self.folder is None or not (result.trace and result.trace.moves):
            return None
        path = self.folder / f"{unused_stem(safe_file_stem(name), self._saved)}.toml"
        replace_file(path, reports.case_text(result))
        return path

    def _reach(
        self, engine: AdapterSearch, budget: Budget, name: str, condition: "Condition"
    ) -> None:
        def asked_of(scope: Scope) -> Scope:
            asked = self._asked_of(scope)
            return replace(asked, build=lambda: negated(asked.build(), condition))

        engine.asked_of = asked_of
        result = engine.search(budget._replace(excused="nothing"))
        subject, item = f"{name} in {budget.scope.name}", result.item
        if result.trace and result.report:
            report = replace(result.report, trace=result.trace)
            self._say(str(result_of(result.scope, result.scope.build(), report)), "")
            self._save(result, f"{budget.scope.name}-{name}")
            item = Passed(subject, 1, "run")
        elif isinstance(item, Passed):
            self.results.append(result)
            reason = "no state within this budget is such a one"
            item = (
                Failed(subject, reason, "unreachable")
                if engine.has_digest
                else Untested(subject, reason)
            )
        self.items.append(item)

    def _conclude(self, engine: AdapterSearch, evidence: Evidence) -> None:
        """Add what a search without a counterexample has to show before it is a pass."""
        if REQUEST.is_made or any(isinstance(it, Failed) for it in self.items):
            return
        if any(it.report for it in self.results):
            METER.show("looking for hidden state")
            self.items[:0] = engine.doubts()
            self._say(*reports.coverage_lines(engine))
        if self.questions is not None:
            own = self.own_code.items(evidence, {*self.without})
            self.items += (it for it in own if not isinstance(it, Passed))

    def _report(
        self,
        conclusion: Conclusion,
        engine: AdapterSearch,
        junit: Path | None,
        markdown: Path | None,
    ) -> Exit:
        text = "\n".join(self.lines)
        if junit:
            write_file(junit, ci_formats.junit_of_items(conclusion, "your frontend", text))
        if markdown:
            heading, details = f"Your frontend: {conclusion.verdict}", [ci_formats.code_block(text)]
            write_file(markdown, ci_formats.markdown_page(heading, conclusion, details))
        if self.form == "json":
            write_json("check", self._as_json(conclusion, engine))
            return conclusion.exit_code
        if conclusion.verdict == "FAIL" and is_on_github():
            message = f"{conclusion.lines[0]}\n{text}"
            say(ci_formats.github_annotation("error", message, title="Your frontend"))
        say("")
        return conclusion.show()

    def _as_json(self, conclusion: Conclusion, engine: AdapterSearch) -> dict[str, object]:
        searched = {it.budget.scope.name for it in self.results}
        names = [it.scope.name for it in self.selection.budgets if not self.conditions]
        budgets = [
            {
                "name": it.budget.scope.name,
                "states": it.report.states if it.report else 0,
                "trace": it.trace and trace_json(displayed_trace(it.scope, it.trace)),
            }
            for it in self.results
        ]
        return {
            "scopes": [],
            "unsearched": [name for name in names if name not in searched],
            "verdict": json_verdict(conclusion),
            "conclusion": conclusion.as_json(),
            "adapter": {
                "implementation": engine.process.welcome.implementation,
                "calls": engine.calls,
                "never_ran": engine.never_ran(),
                "budgets": budgets,
                "lines": self.lines,
            },
        }
