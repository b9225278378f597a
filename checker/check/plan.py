"""The values between the stages: the `Plan` that `select` makes, and the `Results` of `run`."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from malachi_model.checker.check.campaigns import Campaigns
from malachi_model.checker.check.request import Request
from malachi_model.checker.check.saving import OutFolder
from malachi_model.checker.check.searching import Search, Searcher
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import Protocol, all_protocols
from malachi_model.checker.report.common.played_defects import PlayedDefect
from malachi_model.checker.report.error_reports import ErrorReport
from malachi_model.checker.report.searches import blame, search_verdicts
from malachi_model.checker.report.searches.check_report import ExtraAnalyses
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.verdicts import Checklist, Conclusion, Item, Untested
from malachi_model.checker.support.wording import printable
from malachi_model.checker.versions.edits import Edit
from malachi_model.checker.versions.evidence import Evidence
from malachi_model.checker.versions.probes import Probe
from malachi_model.checker.versions.snapshots import Snapshot
from malachi_model.checker.versions.watched_edits import WatchedEdits

if TYPE_CHECKING:
    from malachi_model.checker.check.edit_check import EditCheck, EditRuns
    from malachi_model.checker.machine.additions.own_code import OwnCode
    from malachi_model.checker.machine.user_code.experiments import Experiment
    from malachi_model.checker.overrides.confirmation import Confirmation
    from malachi_model.checker.overrides.rule_files import RuleFiles
    from malachi_model.checker.report.malachi.bugs.expectations import (
        ExpectedSearch,
        RecordResult,
        ResultsByKind,
    )
    from malachi_model.checker.versions.rule_edits import RuleEdit


@dataclass(frozen=True)
class Result:
    """What a job has found."""

    items: Sequence[Item] = ()
    lines: Sequence[str] = ()
    """What a text report prints at once."""
    is_violation: bool = False
    """Whether it ends the check."""
    search: Search | None = None
    """A search that is judged and reported like that of one of the plan's scopes."""
    evidence: Evidence = field(default_factory=Evidence)
    """What the user's own code has done in it."""
    passed: Report | None = None
    """The report of its search of `Job.budget`, if that has found no violation."""
    details: Any = None
    """What only the plan's `Subject` reads."""

    def __post_init__(self) -> None:
        """Split the lines and make them printable, since they may have a user's text."""
        lines = [printable(part) for line in self.lines for part in line.split("\n")]
        object.__setattr__(self, "lines", lines)


@dataclass(frozen=True, eq=False)
class Job:
    """A piece of work other than the plain search of a scope, such as the machine's walks."""

    name: str
    run: Callable[[], Result | None]
    """Returns None if an interrupt has left it without a result."""
    is_asked_for: bool = False
    """Whether the verdict says that it is left undone, even if a violation is the reason."""
    share: int | None = None
    """The jobs with one number run in one process, in their order."""
    budget: Scope | None = None
    """The budget that it searches, with our own frontend. Plain walks may confirm that."""


class Subject(ABC):
    """What a check is about if not our own rules: a frontend, some fixes, or a condition.

    Its plan has only jobs, and it supplies the words of the reports.
    """

    title: str
    """The name of the JUnit suite."""
    heading: str
    """That of the Markdown page."""
    opening: Sequence[str] = ()
    """The first lines of the text."""
    is_parallel = False
    """Whether its jobs may run in worker processes."""

    def finish(self, _results: Results, /) -> Result:
        """Do what has to follow the jobs."""
        return Result()

    @abstractmethod
    def checklist(self, results: Results, items: Sequence[Item], /) -> Checklist:
        """Return these items with the words of the verdict."""

    def as_json(self, _results: Results, /) -> dict[str, object]:
        """Return its fields of the JSON report."""
        return {}


class LeftOut(NamedTuple):
    """What is not in the sample of a plain check."""

    protocols: tuple[Protocol, ...] = ()
    has_defects: bool = False
    """Whether the seeded defects are left out."""
    scopes: tuple[str, ...] = ()
    runs: int = 0
    """The scopes and runs are those of the protocols that are checked."""


@dataclass(frozen=True)
class Plan:
    """The work of one check. Only `campaigns` and `edit_check` change: they keep their tallies."""

    request: Request
    searcher: Searcher
    out: OutFolder | None = None
    protocols: Sequence[Protocol] = field(default_factory=all_protocols)
    scopes: Sequence[Scope] = ()
    jobs: Sequence[Job] = ()
    """They run in this order after the scopes, up to the first violation."""
    subject: Subject | None = None
    campaigns: Campaigns = field(default_factory=Campaigns)
    """The random runs."""
    has_self_test: bool = False
    """Whether each seeded defect and known counterexample has to be found again."""
    has_small_models: bool = False
    """Whether the scopes of its level, and the self-test, include the small models."""

    untested: Sequence[Untested] = ()
    """What `select` has left out, for the verdict."""
    left_out: LeftOut = field(default_factory=LeftOut)
    in_other_shards: frozenset[str] = frozenset()
    """The searches of the self-test that this shard does not do."""
    broken_budgets: Mapping[str, str] = field(default_factory=dict)
    """The listed budgets that the name `machine` omits, each with the known bug that breaks it."""
    not_symbolic: Mapping[str, str] = field(default_factory=dict)
    """The scopes that `--data symbolic` omits, each with the reason."""

    own_code: OwnCode | None = None
    """What the user's files have put into the machine."""
    asked_of: Callable[[Scope], Scope] | None = None
    """Puts that into a further budget."""
    liveness: tuple[str, ...] = ()
    """The names of the liveness properties that the user has asked for."""
    blaming: Callable[[], AbstractContextManager[None]] = nullcontext
    """Returns the block in which an error of a search points to the user's files."""
    confirm: Confirmation | None = None
    """Repeats one search of the user's code without short cuts, and yields any disagreement."""
    rule_files: RuleFiles | None = None
    """The files of `--with`, if they are in force in all models and not only in the machine."""

    are_rules_edited: bool = False
    edit: RuleEdit | None = None
    """The edit of the rules, if there are random runs, even if it concerns none of them."""
    edit_check: EditCheck | None = None
    watched_edits: WatchedEdits | None = None
    """The edits that `edit_check` does not try."""
    snapshot: Snapshot | None = None
    """With `--record`, the sources as they were when the check began."""

    @property
    def experiment(self) -> Experiment | None:
        """The change that `--with` has put into the machine."""
        code = self.own_code
        return code.experiment if code and code.experiment.files else None

    @property
    def guided(self) -> Sequence[EditRuns]:
        """The edit-guided runs of each protocol that an edit concerns."""
        return self.edit_check.runs if self.edit_check else ()

    def records(self) -> list[ExpectedSearch]:
        """Return the searches of the self-test. A user's rules get no seeded defects."""
        if not self.has_self_test:
            return []
        searches = [
            search
            for protocol in self.protocols
            for search in protocol.expected_searches()
            if search.name not in self.in_other_shards
            if not ((self.rule_files or self.left_out.has_defects) and search.kind == "defect")
        ]
        if self.has_small_models:
            return searches
        return [live for search in searches if (live := search.in_live_model())]


@dataclass
class Results:
    """What `run` has found, wherever it has stopped."""

    plan: Plan
    reports: list[tuple[Scope, Report]] = field(default_factory=list)
    seen: dict[str, ExtraAnalyses] = field(default_factory=dict)
    """For the name of each scope in `reports`, what its search has shown besides."""
    ahead: dict[str, Report] = field(default_factory=dict)
    """The reports that workers have delivered, which `reports` gets in the plan's order."""
    done: list[Result] = field(default_factory=list)
    """The results of the plan's first jobs."""
    closing: Result = field(default_factory=Result)
    """That of `Subject.finish`."""
    untested: list[Untested] = field(default_factory=list)
    failure: Sequence[str] = ()
    """The most harmful violation, shrunk and told as every format shows it."""

    expected: ResultsByKind = field(default_factory=dict)
    """The searches of the self-test."""
    differing: Sequence[RecordResult] = ()
    """Those that a user's rules have changed, which is no failure."""
    target_defects: Sequence[PlayedDefect] = ()
    are_defects_left: bool = False
    """Whether the check ended before it had played the target's seeded defects."""
    untaken: list[Probe] | None = None
    """With `-v`, the branches of the reference that no scope or random run has taken."""
    role_coverage: tuple[int, list[Probe]] | None = None

    unrecorded: list[Untested] = field(default_factory=list)
    """What `--record` did not record."""
    recording_advice: str = ""
    unwritten: dict[Path, str] = field(default_factory=dict)
    """The error message for each report file that could not be written."""
    error: ErrorReport | None = None
    """The error that has ended the check."""
    raised: BaseException | None = None
    """That error itself, unless it has been shown already."""

    @property
    def request(self) -> Request:
        """What the user has asked for."""
        return self.plan.request

    @property
    def is_broken(self) -> bool:
        """Whether a search, a random run or a job has found a violation so far."""
        reports = (*self.ahead.values(), *(report for _, report in self.reports))
        has_run = self.plan.campaigns.failed_run is not None
        return (
            has_run or any(it.trace for it in reports) or any(it.is_violation for it in self.done)
        )

    @property
    def is_inherited(self) -> bool:
        """Whether there are violations, and the recorded rules have them all."""
        traces = [report.trace for _, report in self.reports if report.trace]
        return bool(traces) and all(map(blame.is_inherited, traces))

    @property
    def skipped(self) -> list[Scope]:
        """The scopes that have no result."""
        done = {scope.name for scope, _ in self.reports}
        return [scope for scope in self.plan.scopes if scope.name not in done]

    @property
    def jobs_left(self) -> Sequence[Job]:
        """The jobs that have no result."""
        return self.plan.jobs[len(self.done) :]

    @property
    def lines(self) -> list[str]:
        """The text of the jobs' results."""
        return [line for result in (*self.done, self.closing) for line in result.lines]

    @property
    def caught(self) -> list[RecordResult]:
        """The results of the searches for defects and known counterexamples."""
        return [each for results in self.expected.values() for each in results.caught]

    @property
    def invariants(self) -> int:
        """The number of invariants, without those that are known to have applied in no scope."""
        applied = (search_verdicts.applied_invariants(report) for _, report in self.reports)
        return len(set[str]().union(*applied))

    @property
    def evidence(self) -> Evidence:
        """What the user's own code has done in all searches and runs."""
        parts = [report.evidence for _, report in self.reports]
        for campaign in self.plan.campaigns.campaigns:
            parts += (tally.evidence for tally in campaign.ended_tallies())
        parts += (runs.near.tally.evidence for runs in self.plan.guided)
        parts += (result.evidence for result in (*self.done, self.closing))
        return sum(parts, Evidence())

    @property
    def edit_outcome(self) -> str | None:
        """The outcome of the edit, if one is checked."""
        return self.plan.edit_check.outcome if self.plan.edit_check else None

    @property
    def proof_verdict(self) -> str | None:
        """What became of the proof of the edit, if it was tried."""
        return self.plan.edit_check.proof_verdict if self.plan.edit_check else None

    def proof_verdict_of(self, protocol: Protocol) -> str | None:
        """Return what became of one protocol's proof of the edit, if it was tried."""
        proved = (it.proof for it in self.plan.guided if it.protocol == protocol)
        return next((proof.verdict for proof in proved if proof), None)

    def records(self) -> list[ExpectedSearch]:
        """Return the searches of the self-test that have to be as recorded."""
        differing = {result.record.name for result in self.differing}
        return [search for search in self.plan.records() if search.name not in differing]

    def unsearched(self) -> dict[str, list[str]]:
        """Return, by kind, the scopes, self-tests and random runs that have no result."""
        found = {"scopes": [scope.name for scope in self.skipped]}
        done = {each.record.name for each in self.caught}
        left = [each for each in self.records() if each.name not in done]
        for kind in ("defect", "finding", "budget"):
            found[f"{kind}s"] = [each.name for each in left if each.kind == kind]
        found["random runs"] = self.plan.campaigns.unplayed()
        return {kind: names for kind, names in found.items() if names}

    def suspected_edits(self, conclusion: Conclusion) -> list[Edit]:
        """Return the edits that may have made the check fail, the most likely first."""
        has_failed = conclusion.verdict == "FAIL" or (self.error and self.error.rule)
        return self.suspects if has_failed else []

    @cached_property
    def suspects(self) -> list[Edit]:
        """The edits that a failure would be blamed on. To rank them plays its run again."""
        edits, check = blame.suspected_edits(self.reports), self.plan.edit_check
        return check.edit.edits if check and not (edits or self.is_inherited) else edits
