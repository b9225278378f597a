"""What a run of `check` was asked for, what it has found so far, and its verdict."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from malachi_model.checker.commands.core import check_report
from malachi_model.checker.commands.core.check_campaigns import (
    Campaigns,
)
from malachi_model.checker.commands.core.protocols import PROTOCOLS, Protocol
from malachi_model.checker.commands.error_reports import ErrorReport, error_report
from malachi_model.checker.commands.options import Format
from malachi_model.checker.model.scopes.parallel_searches import Searches
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.exits import Exit, worst
from malachi_model.checker.versions.edits import Edit
from malachi_model.checker.versions.probes import Probe
from malachi_model.checker.versions.snapshots import Snapshot

if TYPE_CHECKING:
    from malachi_model.checker.commands.core.check_edit import EditCheck
    from malachi_model.checker.model.network.scopes.role_coverage import RoleCoverage
    from malachi_model.checker.report.expectations import DefectsAndFindings, ExpectedSearch
    from malachi_model.checker.report.target_defects import TargetResult
    from malachi_model.checker.versions.rule_edits import RuleEdit

VERDICTS = {
    Exit.OK: "holds",
    Exit.UNDETERMINED: "undetermined",
    Exit.UNFINISHED: "unfinished",
    Exit.NOTHING: "undetermined",
}


@dataclass(slots=True)
class CheckState:
    """The settings of one run of `check`, and its results so far."""

    form: Format
    given: dict[str, Any]
    """The search options from the command line."""
    max_states: int | None
    max_seconds: float | None
    folder: Path | None = None
    """The folder to which counterexamples are written, if any."""
    protocols: Sequence[Protocol] = PROTOCOLS
    """The protocols that are checked."""
    is_audited: bool = False
    most_traces: int = 1
    """The maximum number of shortest counterexamples to show."""
    is_verbose: bool = False
    """Whether to print a row for each scope.

    For a scope that the user named, each invariant, goal and bound is printed too.
    """
    is_recording: bool = False
    records_rules: bool = False
    """Whether the current rules become the recorded ones before the check."""
    snapshot: Snapshot | None = None
    """With `--record`, the sources as they were when the check began."""
    edit: "RuleEdit | None" = None
    """The edit of the rules, if there is one, even if it concerns none of `protocols`."""
    skips_proof: bool = False
    """Whether the proof is left out after an edit."""
    is_cached: bool = True
    has_records: bool = False
    """Whether defects and findings are searched too."""
    is_brief: bool = False
    """Whether to skip the searches of defects and findings once an invariant is broken."""
    is_fail_fast: bool = False
    """Whether to stop at the first broken invariant."""
    campaigns: Campaigns = field(default_factory=Campaigns)
    """The random runs, and their results."""
    options: str = ""
    """The options of the command that choose its random runs, each after a space."""
    edit_check: "EditCheck | None" = None
    """The check of the edit, if the rules differ from the recorded ones."""
    untaken: list[Probe] | None = None
    """The branches of the reference that no scope or random run has taken, if that is measured."""
    role_coverage: "RoleCoverage | None" = None
    """How much of the target's roles the scopes have reached, if that is measured."""
    is_violation_shown: bool = False
    searches: Searches = field(default_factory=Searches)
    is_named: bool = False
    """Whether the user named the scopes. Each result is then printed as soon as it is ready."""
    seen: dict[str, check_report.ExtraAnalyses] = field(default_factory=dict)
    expected: "DefectsAndFindings | None" = None
    target_defects: "Sequence[TargetResult]" = ()
    ahead: dict[str, Report] = field(default_factory=dict)
    """The reports of the scopes that were already searched in parallel, by scope name."""
    overgrown: set[str] = field(default_factory=set)
    """The scopes whose search was put off, because they grew far past their recorded sizes."""
    reports: list[tuple[Scope, Report]] = field(default_factory=list)
    exits: list[Exit] = field(default_factory=list)
    error: ErrorReport | None = None
    """The error that ended the check, if any."""
    edited: list[Edit] | None = None
    """The result of `suspected_edits`, once it is known."""

    @property
    def verdict(self) -> str:
        """The verdict of all searches together."""
        if self.error is not None and Exit.BROKEN not in self.exits:
            return "unfinished"
        return VERDICTS.get(worst(self.exits), "broken")

    @property
    def invariants(self) -> int:
        """The number of invariants, without those that are known to have applied in no scope."""
        return len(
            {name for _, report in self.reports for name in check_report.applied_invariants(report)}
        )

    @property
    def display_verdict(self) -> str:
        """The verdict for display: `changed` if no invariant broke, but recorded results differ."""
        is_broken = any(report.trace for _, report in self.reports) or any(
            each.complaints for each in self.seen.values()
        )
        if self.verdict == "undetermined" and self.edit_outcome == "not exercised":
            return "not exercised"
        return "changed" if worst(self.exits) is Exit.BROKEN and not is_broken else self.verdict

    @property
    def edit_outcome(self) -> str | None:
        """The outcome of the edit, if one is checked."""
        return None if self.edit_check is None else self.edit_check.outcome

    @property
    def is_broken(self) -> bool:
        """Whether a search or a random run has broken an invariant so far."""
        reports = (*self.ahead.values(), *(report for _, report in self.reports))
        return self.campaigns.failed_run is not None or any(each.trace for each in reports)

    @property
    def lists_branches(self) -> bool:
        """Whether the report lists the branches of the reference that were never taken."""
        is_whole = self.campaigns.has_passed_documented_runs and not self.is_broken
        return self.is_verbose and is_whole

    @property
    def can_use_cache(self) -> bool:
        """Whether cached reports can be used, because no option changes how scopes are searched."""
        asked = [value for name, value in self.given.items() if name != "workers"]
        return not any([*asked, self.max_states, self.max_seconds, self.is_audited])

    def suspected_edits(self) -> list[Edit]:
        """Return the edits that may have made the check fail, the most likely first."""
        if self.edited is None:
            has_failed = Exit.BROKEN in self.exits or bool(self.error and self.error.rule)
            self.edited = check_report.suspected_edits(self.reports) if has_failed else []
            if has_failed and not self.edited and self.edit_check is not None:
                self.edited = self.edit_check.edit.edits
        return self.edited

    def note_error(self, error: BaseException) -> ErrorReport:
        """Store and return the report of an error that ends the check."""
        self.error = error_report(error)
        self.exits.append(self.error.code)
        return self.error

    def unsearched(self, scopes: Sequence[Scope]) -> dict[str, list[str]]:
        """Return, by kind, the scopes, defects, findings and random runs that have no result."""
        done = {scope.name for scope, _ in self.reports}
        found = {"scopes": [each.name for each in scopes if each.name not in done]}
        records = self.records()
        for kind in ("defect", "finding"):
            caught = getattr(self.expected, f"{kind}s").caught if self.expected else ()
            names = (each.name for each in records if each.kind == kind)
            done = {each.record.name for each in caught}
            found[f"{kind}s"] = [each for each in names if each not in done]
        found["random runs"] = self.campaigns.unplayed()
        return {kind: names for kind, names in found.items() if names}

    def records(self) -> "list[ExpectedSearch]":
        """Return the defects and findings whose recorded results this run must confirm."""
        if not self.has_records:
            return []
        return [search for each in self.protocols for search in each.expected_searches()]
