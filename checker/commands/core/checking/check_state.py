"""What a run of `check` was asked for, and what it has found so far."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

from malachi_model.checker.commands.core.checking.check_any_numbers import CheckedNumbers
from malachi_model.checker.commands.core.checking.check_campaigns import Campaigns
from malachi_model.checker.commands.core.checking.check_walks import CheckedWalks
from malachi_model.checker.commands.options import Format
from malachi_model.checker.model.parallel.parallel_searches import Searches
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import DOCUMENTED, Protocol, all_protocols
from malachi_model.checker.report.common.played_defects import (
    PlayedDefect,
)
from malachi_model.checker.report.error_reports import ErrorReport, error_report
from malachi_model.checker.report.searches import (
    blame,
    check_report,
    failure_report,
    search_verdicts,
)
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.shards import Shard
from malachi_model.checker.support.verdicts import Conclusion, Untested
from malachi_model.checker.versions.edits import Edit
from malachi_model.checker.versions.evidence import Evidence
from malachi_model.checker.versions.probes import Probe
from malachi_model.checker.versions.snapshots import Snapshot
from malachi_model.checker.versions.watched_edits import WatchedEdits

if TYPE_CHECKING:
    from malachi_model.checker.commands.core.checking.check_edit import EditCheck, EditRuns
    from malachi_model.checker.machine.experiments import Experiment
    from malachi_model.checker.machine.own_code import OwnCode
    from malachi_model.checker.report.malachi.bugs.expectations import (
        ExpectedSearch,
        RecordResult,
        ResultsByKind,
    )
    from malachi_model.checker.versions.rule_edits import RuleEdit


@dataclass(slots=True)
class CheckState:
    """The settings of one run of `check`, and its results so far."""

    state_unit: ClassVar[str] = "state"
    """What the verdict calls the states that its searches count."""
    prints_each_scope: ClassVar[bool] = False
    """Whether each result is printed as soon as its search ends, even if no scope is named."""

    form: Format
    given: dict[str, Any]
    """The search options from the command line."""
    max_states: int | None
    max_seconds: float | None
    folder: Path | None = None
    """The folder to which counterexamples are written, if any."""
    saved_names: set[str] = field(default_factory=set, kw_only=True)
    """The file names that the runs in that folder have taken."""
    protocols: Sequence[Protocol] = field(default_factory=all_protocols)
    """The protocols that are checked."""
    scopes: Sequence[Scope] = ()
    """The scopes that it has to search."""
    shard: Shard | None = None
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
    are_rules_edited: bool = False
    skips_proof: bool = False
    """Whether the proof is left out after an edit."""
    is_cached: bool = True
    has_records: bool = False
    """Whether defects and known counterexamples are searched too."""
    plays_all_defects: bool = True
    skipped_defects: set[str] = field(default_factory=set)
    """The names of the seeded defects that are not in this check's sample."""
    is_target_sampled: bool = False
    """Whether some of the target's scopes or random runs are left out."""
    unsampled_scopes: list[str] = field(default_factory=list)
    """The names of Malachi's default scopes that are not in this check's sample."""
    unsampled_runs: int = 0
    """How many random runs of Malachi's protocols are not in it."""
    is_brief: bool = False
    """Whether to skip the searches of defects and counterexamples once an invariant is broken."""
    is_fail_fast: bool = False
    """Whether to stop at the first broken invariant."""
    shrinks_fully: bool = False
    """Whether a failing run is shrunk even if the user has named it."""
    campaigns: Campaigns = field(default_factory=Campaigns)
    """The random runs, and their results."""
    walks: CheckedWalks | None = field(default=None, kw_only=True)
    """The random walks of the machine, if the check has its default budgets."""
    any_numbers: CheckedNumbers | None = field(default=None, kw_only=True)
    """The budgets that it searches for all batch sizes and offsets, if no scope is named."""
    options: str = ""
    """The options of the command that choose its random runs, each after a space."""
    edit_check: "EditCheck | None" = None
    """The check of the edit, if the rules differ from the recorded ones."""
    liveness: tuple[str, ...] = field(default=(), kw_only=True)
    """The names of the properties of `--leads-to`."""
    own_code: "OwnCode | None" = field(default=None, kw_only=True)
    """What `--with` and `--invariant` have brought."""
    known_to_fail: Sequence[tuple[Scope, str]] = field(default=(), kw_only=True)
    """With `--with`, the budgets that a known bug breaks without it, each with that bug."""
    no_longer_shown: dict[str, str] = field(default_factory=dict, kw_only=True)
    """For those of them that now hold, their bugs."""
    watched_edits: WatchedEdits | None = None
    """The edits that `edit_check` does not try, if the rules are edited."""
    can_probe: bool = True
    """Whether all searches run the rules on concrete values, here and from their beginning."""
    untaken: list[Probe] | None = None
    """The branches of the reference that no scope or random run has taken, if that is measured."""
    role_coverage: tuple[int, list[Probe]] | None = None
    """The result of `Protocol.coverage`, if that is measured."""
    is_violation_shown: bool = False
    searches: Searches = field(default_factory=Searches)
    is_named: bool = False
    """Whether the user named the scopes. Each result is then printed as soon as it is ready."""
    seen: dict[str, check_report.ExtraAnalyses] = field(default_factory=dict)
    expected: "ResultsByKind" = field(default_factory=dict)
    """Empty until the defects and known counterexamples have been searched."""
    target_defects: Sequence[PlayedDefect] = ()
    ahead: dict[str, Report] = field(default_factory=dict)
    """The reports of the scopes that were already searched in parallel, by scope name."""
    overgrown: set[str] = field(default_factory=set)
    """The scopes whose search was put off, because they grew far past their recorded sizes."""
    reports: list[tuple[Scope, Report]] = field(default_factory=list)
    are_defects_left: bool = False
    """Whether the check ended before it had played the target's seeded defects."""
    untested: list[Untested] = field(default_factory=list)
    """What was left out for a reason that the results above do not show."""
    unrecorded: list[Untested] = field(default_factory=list)
    """What `--record` did not record."""
    recording_advice: str = ""
    """What the user can do about `unrecorded`."""
    unwritten: dict[Path, str] = field(default_factory=dict)
    """The error message for each report file that could not be written."""
    error: ErrorReport | None = None
    """The error that ended the check, if any."""
    edited: list[Edit] | None = None
    """The result of `suspected_edits`, once it is known."""
    failure: list[str] | None = None
    """The result of `failure_lines`, once it is known."""

    @property
    def experiment(self) -> "Experiment | None":
        """The change that `--with` has put into the machine."""
        return (
            self.own_code.experiment if self.own_code and self.own_code.experiment.files else None
        )

    @property
    def skipped(self) -> list[Scope]:
        """The scopes that have no result."""
        done = {scope.name for scope, _ in self.reports}
        return [scope for scope in self.scopes if scope.name not in done]

    @property
    def caught(self) -> "list[RecordResult]":
        """The results of the searches for defects and known counterexamples."""
        return [each for results in self.expected.values() for each in results.caught]

    @property
    def may_hide_known_bugs(self) -> bool:
        """Whether a search lets known bugs pass without reporting which of them occurred."""
        return False

    @property
    def invariants(self) -> int:
        """The number of invariants, without those that are known to have applied in no scope."""
        return len(
            {
                name
                for _, report in self.reports
                for name in search_verdicts.applied_invariants(report)
            }
        )

    @property
    def evidence(self) -> Evidence:
        """What the user's own code has done in all searches and runs."""
        parts = [report.evidence for _, report in self.reports]
        for campaign in self.campaigns.campaigns:
            parts += (tally.evidence for tally in campaign.ended_tallies())
        parts += (runs.near.tally.evidence for runs in self.guided)
        return sum(parts, self.walks.evidence if self.walks else Evidence())

    @property
    def guided(self) -> "Sequence[EditRuns]":
        """The edit-guided runs of each protocol that an edit concerns."""
        return self.edit_check.runs if self.edit_check else ()

    @property
    def edit_outcome(self) -> str | None:
        """The outcome of the edit, if one is checked."""
        return None if self.edit_check is None else self.edit_check.outcome

    @property
    def proof_verdict(self) -> str | None:
        """What became of the proof of the edit, if it was tried."""
        return None if self.edit_check is None else self.edit_check.proof_verdict

    def proof_verdict_of(self, protocol: Protocol) -> str | None:
        """Return what became of one protocol's proof of the edit, if it was tried."""
        runs = self.edit_check.runs if self.edit_check else ()
        return next((it.proof.verdict for it in runs if it.proof and it.protocol == protocol), None)

    @property
    def is_broken(self) -> bool:
        """Whether a search or a random run has broken an invariant so far."""
        reports = (*self.ahead.values(), *(report for _, report in self.reports))
        return self.campaigns.failed_run is not None or any(each.trace for each in reports)

    @property
    def is_inherited(self) -> bool:
        """Whether there are violations, and the recorded rules have them all."""
        traces = [report.trace for _, report in self.reports if report.trace]
        return bool(traces) and all(map(blame.is_inherited, traces))

    @property
    def lists_branches(self) -> bool:
        """Whether the report lists the branches of the reference that were never taken."""
        is_whole = self.campaigns.has_passed(DOCUMENTED) and not self.is_broken
        return self.is_verbose and is_whole

    @property
    def can_use_cache(self) -> bool:
        """Whether cached reports can be used, because no option changes how scopes are searched."""
        asked = [value for name, value in self.given.items() if name != "workers"]
        return not any([*asked, self.max_states, self.max_seconds, self.is_audited])

    def differs_from_record(self, scope: Scope, report: Report, /) -> bool:
        """Return whether a search differs from its recorded results, unless the user meant it."""
        is_intended = self.edit_check is not None and self.edit_check.is_intended
        return not is_intended and search_verdicts.recorded_mismatch(scope, report) is not None

    def failure_lines(self) -> list[str]:
        """Return the report on the most harmful violation, which every format shows alike."""
        if self.failure is None:
            is_whole = self.is_named and len(self.reports) == 1 and not self.is_verbose
            is_named = self.is_named and not self.shrinks_fully
            self.failure = list(
                failure_report.failure_lines(self.reports, is_whole=is_whole, is_named=is_named)
            )
        return self.failure

    def suspected_edits(self, conclusion: Conclusion) -> list[Edit]:
        """Return the edits that may have made the check fail, the most likely first."""
        if self.edited is None:
            has_failed = conclusion.verdict == "FAIL" or bool(self.error and self.error.rule)
            self.edited = blame.suspected_edits(self.reports) if has_failed else []
            if (
                has_failed
                and not (self.edited or self.is_inherited)
                and self.edit_check is not None
            ):
                self.edited = self.edit_check.edit.edits
        return self.edited

    def note_error(self, error: BaseException) -> ErrorReport:
        """Store and return the report of an error that ends the check."""
        self.error = error_report(error)
        return self.error

    def unsearched(self) -> dict[str, list[str]]:
        """Return, by kind, the scopes, defects, known counterexamples and random runs
        that have no result.
        """
        found = {"scopes": [scope.name for scope in self.skipped]}
        done = {each.record.name for each in self.caught}
        left = [each for each in self.records() if each.name not in done]
        for kind in ("defect", "finding", "budget"):
            found[f"{kind}s"] = [each.name for each in left if each.kind == kind]
        found["random runs"] = self.campaigns.unplayed()
        return {kind: names for kind, names in found.items() if names}

    def records(self) -> "list[ExpectedSearch]":
        """Return the defects and counterexamples whose recorded results this run must confirm."""
        if not self.has_records:
            return []
        searches = (search for each in self.protocols for search in each.expected_searches())
        return [search for search in searches if search.name not in self.skipped_defects]
