"""A run of `malachi-model check` that shares its searches among CI jobs, workers or cores."""

from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from malachi_model.checker.commands.core.checking import check_run, check_searches, check_selection
from malachi_model.checker.commands.core.checking.check_selection import scopes_named
from malachi_model.checker.model.malachi.scopes.naming import settings_named
from malachi_model.checker.model.parallel.campaign import Sample
from malachi_model.checker.model.parallel.parallel_searches import group_jobs
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.protocols.random_runs import Playing
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Progress, Report, with_evidence
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import Show, TaskCounts, complain
from malachi_model.checker.support.processes import REQUEST, map_in_workers
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.tools.distribution.scheduler import Scheduler, connect_scheduler
from malachi_model.extensions.tools.distribution.search_parts import (
    Part,
    merge_broken_reports,
    merge_reports,
    split_search,
)

if TYPE_CHECKING:
    from malachi_model.checker.report.malachi.bugs.expectations import ExpectedSearch

LARGE = 4
"""By default, an open search is split into parts if it has at least this many acts.

An open search tries every sequence of up to that many acts (actions such as a produce or a
restart).
"""
LEAST = 2
"""An open search with fewer acts than this is never split into parts.

An open search tries every sequence of up to that many acts (actions such as a produce). A small one
is not worth a process for each part.
"""


class TooDeepError(Exception):
    """Raised to stop a search that can no longer find a shorter counterexample than a known one."""


@dataclass(frozen=True, slots=True)
class ScopeSearch:
    """A request to search a scope, or one part of a split search.

    It holds the scope's name instead of its model, so that any process can carry it out.
    """

    name: str
    without: tuple[str, ...]
    given: dict[str, Any]
    max_states: int | None
    max_seconds: float | None
    part: Part | None = None
    steps: int | None = None
    """The depth limit: the length of a counterexample found in another part of this search."""
    is_named: bool = True
    """Whether the user has named the scope. Otherwise it has its default limit."""

    def __str__(self) -> str:
        return f"{self.name}, {self.part}" if self.part else self.name

    def report(self, show: Show | None) -> Report | None:
        """Search on one core and return the report; None if the depth exceeds `steps`."""
        scopes = scopes_named([self.name])
        (scope,) = (
            check_selection.without_invariants(self.without, scopes) if self.without else scopes
        )
        if not self.is_named:
            scope = check_selection.with_default_limit(scope)
        model = self.part.narrow(scope.build()) if self.part else scope.build()

        def progress(far: Progress) -> None:
            """Show the progress; raise TooDeepError once no shorter counterexample is possible."""
            if self.steps is not None and far.layer > self.steps:
                raise TooDeepError
            if show is not None:
                show(check_searches.progress_text(str(self), far))

        expected = scope.size.states if scope.size else None
        options = check_searches.search_options_for(model, expected, self.given | {"workers": 1})
        try:
            return with_evidence(
                lambda: search(
                    model,
                    max_states=self.max_states,
                    max_seconds=self.max_seconds,
                    progress=progress,
                    options=options,
                )
            )
        except TooDeepError:
            return None


@dataclass(frozen=True, slots=True)
class RecordSearch:
    """A request to search for a defect or a known counterexample, given by name."""

    name: str

    def __str__(self) -> str:
        return self.name

    def report(self, _show: Show | None) -> Report | None:
        """Search for this defect or known counterexample, and return the report;
        None if stopped early.
        """
        from malachi_model.checker.report.malachi.bugs.expectations import expected_records  # noqa: PLC0415 - slow to import

        job = next(each.job for each in expected_records() if each.name == self.name)
        report = job.search(job.build())
        return report if report.stopped_by is None or report.has_given_up else None


@dataclass(frozen=True, slots=True)
class SearchBatch:
    """Several searches that a worker runs in one process."""

    searches: tuple[ScopeSearch | RecordSearch, ...]

    def __str__(self) -> str:
        return ", ".join(map(str, self.searches))

    def run_searches(self, show: Show) -> list[Report | None]:
        """Run each search of the batch, and return their reports."""
        return [each.report(show) for each in self.searches]


def max_acts(scope: Scope) -> int:
    """Return how many freely chosen acts a run of this scope may have; 0 if it allows none."""
    settings = settings_named(scope.name)
    return settings.script.acts if settings is not None and settings.script is not None else 0


def scheduler_player(scheduler: Scheduler) -> Playing:
    """Return a function that plays random runs on a scheduler's workers."""
    return lambda samples: scheduler.run_all(Sample.play, samples, None)


@contextmanager
def connect_player(address: str) -> Iterator[Playing]:
    """Connect to a scheduler, and provide a function that plays random runs on its workers."""
    with connect_scheduler(address) as scheduler:
        yield scheduler_player(scheduler)


@dataclass(slots=True)
class SharedRun(check_run.CheckRun):
    """A run of `check` that shares its work, because of `--scheduler`, `--shard` or `--parts`."""

    address: str | None = None
    parts: int | None = None
    scheduler: Scheduler | None = None
    split: dict[str, list[Part]] = field(default_factory=dict)
    """For each scope whose search is split, the parts of it that this run searches."""
    searched_parts: dict[str, tuple[int, ...]] = field(default_factory=dict)
    """For each scope whose search is split, the numbers of the parts that have finished."""
    own_records: "list[ExpectedSearch] | None" = None
    """The defects and counterexamples that this shard searches; None if the run is not sharded."""

    # Who does what

    def parts_of(self, scope: Scope, machines: int) -> list[Part]:
        """Return the parts into which a scope's search is split; an empty list if it is not split.

        A scope with a recorded size is not split, because only a whole search can be compared with
        that size. A scope with known counterexamples is not split among shards, because no shard
        could tell from its own parts that a counterexample no longer occurs.
        """
        acts = max_acts(scope)
        total = self.parts or (machines if acts >= LARGE else 1)
        is_whole = scope.size or self.is_recording or (self.shard and scope.findings)
        if acts < LEAST or total == 1 or is_whole or self.given["checkpoint"]:
            return []
        return split_search(acts, total)

    def claim_share(self, scopes: Sequence[Scope]) -> tuple[Scope, ...]:
        """Store this shard's share of the work and return its scopes; raise if it gets no work.

        The scopes, or their parts, are dealt out largest first, and then the defects and known
        counterexamples.
        """
        self.refuse_conflicting_options(scopes)
        if self.shard is None:
            return tuple(scopes)
        by_size = sorted(
            scopes, key=lambda each: (-check_searches.recorded_states(each), each.name)
        )
        units: list[tuple[str, Part | None]] = []
        for scope in by_size:
            parts = self.parts_of(scope, self.shard.total)
            units += [(scope.name, each) for each in parts] if parts else [(scope.name, None)]
        records = check_run.CheckRun.records(self)
        units += dict.fromkeys((each.job.batch, None) for each in records)
        own = self.shard.own_units(units)
        if not own:
            said = f"{self.shard} has nothing to search: use at most {counted(len(units), 'shard')}"
            raise CommandError(said, Exit.NOTHING)
        for name, part in own:
            if part is not None:
                self.split.setdefault(name, []).append(part)
        self.campaigns.keep_share(self.shard)
        names = {name for name, _ in own}
        self.own_records = [each for each in records if each.job.batch in names]
        return tuple(each for each in scopes if each.name in names)

    def refuse_conflicting_options(self, scopes: Sequence[Scope]) -> None:
        """Raise UsageError for options that cannot work with `--scheduler` or `--parts`."""
        for name in ("spill", "checkpoint", "resume") if self.address is not None else ():
            if self.given[name]:
                raise click.UsageError(f"--{name} is for this machine: leave out --scheduler")
        if (self.parts or 1) > 1 and not any(self.parts_of(each, 1) for each in scopes):
            raise click.UsageError(
                "--parts splits open searches that have no recorded size, such as"
                " open-pair:acts=4, and not with --checkpoint or --record"
            )

    def records(self) -> "list[ExpectedSearch]":
        """Return the defects and known counterexamples that this run searches."""
        return check_run.CheckRun.records(self) if self.own_records is None else self.own_records

    def search_all(self, scopes: Sequence[Scope]) -> None:
        """Run all searches, on the scheduler if there is one, with large scopes split up."""
        with ExitStack() as stack:
            if self.address is not None:
                self.scheduler = stack.enter_context(connect_scheduler(self.address))
            for scope in scopes if self.shard is None else ():
                if parts := self.parts_of(scope, self.scheduler.threads if self.scheduler else 1):
                    self.split[scope.name] = parts
            check_run.CheckRun.search_all(self, scopes)

    def remote_player(self) -> Playing | None:
        """Return a function that plays random runs on the scheduler's workers, if there is one."""
        return None if self.scheduler is None else scheduler_player(self.scheduler)

    # Whole scopes

    def search_request(self, scope: Scope) -> ScopeSearch:
        """Return a request to search a scope with the options of this run."""
        limits = self.max_states, self.max_seconds
        return ScopeSearch(scope.name, scope.without, self.given, *limits, is_named=self.is_named)

    def parallel_scopes(self, scopes: Sequence[Scope]) -> list[Scope]:
        """Return the scopes to search in parallel; with a scheduler, all unsplit scopes."""
        if self.scheduler is None:
            return check_run.CheckRun.parallel_scopes(self, scopes)
        return [each for each in scopes if each.name not in self.split]

    def run_searches(
        self,
        scopes: Sequence[Scope],
        records: "Sequence[ExpectedSearch]" = (),
        samples: Sequence[Sample] = (),
    ) -> Generator[tuple[int, Any], None, None]:
        """Run the searches on the workers, unless cached; yield each index and result.

        With a scheduler there are no `samples`: `remote_player` plays them after the scopes.
        """
        if self.scheduler is None:
            yield from check_run.CheckRun.run_searches(self, scopes, records, samples)
            return
        jobs = [*map(check_searches.job_of, scopes), *(each.job for each in records)]
        searches: list[ScopeSearch | RecordSearch] = [*map(self.search_request, scopes)]
        searches += [RecordSearch(each.name) for each in records]
        stored = [self.searches.cached_report(job) if self.can_use_cache else None for job in jobs]
        yield from ((at, report) for at, report in enumerate(stored) if report is not None)
        left = [at for at, report in enumerate(stored) if report is None]
        batches = group_jobs(jobs, left)
        tasks = [SearchBatch(tuple(searches[at] for at in batch)) for batch in batches]
        count = ProgressCount(["scope"] * len(scopes) + [record.kind for record in records])
        with METER.running():
            count.add(at for at, report in enumerate(stored) if report is not None)
            with closing(
                self.scheduler.run_all(SearchBatch.run_searches, tasks, count.show_progress)
            ) as answers:
                for number, reports in answers:
                    count.add(batches[number])
                    pairs = zip(batches[number], reports, strict=True)
                    yield from ((at, report) for at, report in pairs if report is not None)

    def check_scope(self, scope: Scope) -> bool:
        """Search or report one scope, and return whether the run should continue.

        A scope that the workers failed to search is not searched locally, and leaves the run
        unfinished.
        """
        is_due = self.scheduler is not None and scope.name not in self.split
        if is_due and scope.name not in self.ahead and not REQUEST.is_made:
            return True
        return check_run.CheckRun.check_scope(self, scope)

    # Parts

    def find_or_search(self, scope: Scope) -> Report:
        """Return a scope's report, merging its parts if split. Raises CommandError if none ran."""
        parts = self.split.get(scope.name)
        if parts is None:
            return check_run.CheckRun.find_or_search(self, scope)
        ends = self.search_parts(scope, parts)
        self.searched_parts[scope.name] = tuple(sorted(each.number for each in ends))
        reports = [report for part in parts if (report := ends.get(part)) is not None]
        if not reports:
            raise CommandError(f"no part of {scope.name} was searched", Exit.UNFINISHED)
        is_missing = len(ends) < len(parts)
        if any(each.trace for each in reports):
            if is_missing or any(each.stopped_by for each in reports):
                complain(f"{scope.name}: an unfinished part may have a shorter counterexample")
            return merge_broken_reports(scope.build(), reports)
        report = merge_reports(reports, is_missing=is_missing)
        return replace(report, stopped_by="interrupt") if is_missing and REQUEST.is_made else report

    def search_parts(self, scope: Scope, parts: Sequence[Part]) -> dict[Part, Report | None]:
        """Search the parts of a split search, and return the report of each that ended.

        After a counterexample, the rest search only to its depth, and give None if they pass it.
        """
        ends: dict[Part, Report | None] = {}
        count = ProgressCount(["part"] * len(parts), f"{scope.name}: ")
        whole = self.search_request(scope)
        with closing(self.part_reports(whole, parts, count)) as answers:
            for part, report in answers:
                ends[part] = report
                if report is not None and report.trace is not None:
                    whole = replace(whole, steps=len(report.trace.moves))
                    break
        if whole.steps is not None:
            ends.update(self.part_reports(whole, [one for one in parts if one not in ends], count))
        return ends

    def part_reports(
        self, whole: ScopeSearch, parts: Sequence[Part], count: "ProgressCount"
    ) -> Generator[tuple[Part, Report | None], None, None]:
        """Search the parts of a split search, and yield each with its report as it ends.

        They run on the scheduler's workers, or else on local cores.
        """
        tasks = [replace(whole, part=each) for each in parts]
        if self.scheduler is not None:
            answers: Any = self.scheduler.run_all(ScopeSearch.report, tasks, count.show_progress)
        else:
            workers, batches = self.given["workers"], [[at] for at in range(len(tasks))]
            search_part = partial(ScopeSearch.report, show=count.show_progress)
            answers = map_in_workers(search_part, tasks, workers, batches)
        with closing(answers):
            for at, report in answers:
                count.add([at])
                yield parts[at], report

    def search_scope(self, scope: Scope) -> Report:
        """Return a scope's report; if its search is split, note which parts were searched."""
        report = check_run.CheckRun.search_scope(self, scope)
        if scope.name in self.split:
            parts = self.searched_parts[scope.name], self.split[scope.name][0].total
            self.seen[scope.name] = replace(self.seen[scope.name], parts=parts)
        return report

    # The report

    def extra_json(self) -> dict[str, object]:
        """Return the additional fields of the JSON report, including which shard this is."""
        return check_run.CheckRun.extra_json(self) | (self.shard.as_json() if self.shard else {})


class ProgressCount:
    """The progress line: how many searches have ended, and how far a running one has come."""

    def __init__(self, kinds: Sequence[str], prefix: str = "") -> None:
        self.tally, self.prefix = TaskCounts(kinds), prefix

    def add(self, ended: Iterable[int]) -> None:
        """Count the searches with these indices as finished, and update the progress line."""
        for index in ended:
            self.tally.add(index)
        self.show_progress("")

    def show_progress(self, said: str) -> None:
        """Show the number of finished searches, followed by a running search's progress text."""
        METER.show(f"{self.prefix}{self.tally}{said and '; '}{said}")
