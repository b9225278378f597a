"""Shares the searches of `malachi-model check` among CI jobs, workers or cores."""

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from malachi_model.checker.check import searching, selected_scopes
from malachi_model.checker.check.campaigns import Campaigns
from malachi_model.checker.check.request import Request
from malachi_model.checker.check.searching import Search, Searcher
from malachi_model.checker.check.selected_scopes import scopes_named
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.scopes.naming import settings_named
from malachi_model.checker.model.parallel.campaign import Sample
from malachi_model.checker.model.parallel.parallel_searches import group_jobs
from malachi_model.checker.protocols.random_runs import Playing
from malachi_model.checker.report.searches.check_report import ExtraAnalyses
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Progress, Report, with_evidence
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import Show, TaskCounts, complain
from malachi_model.checker.support.processes import REQUEST, map_in_workers
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.shards import Shard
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
    request: Request
    part: Part | None = None
    steps: int | None = None
    """The depth limit: the length of a counterexample found in another part of this search."""

    def __str__(self) -> str:
        return f"{self.name}, {self.part}" if self.part else self.name

    def report(self, show: Show | None) -> Report | None:
        """Search on one core and return the report; None if the depth exceeds `steps`."""
        scopes = scopes_named([self.name])
        (scope,) = (
            selected_scopes.without_invariants(self.request.without, scopes)
            if self.request.without
            else scopes
        )
        if not self.request.is_named:
            scope = selected_scopes.with_default_limit(scope)
        model = self.part.narrow(scope.build()) if self.part else scope.build()

        def progress(far: Progress) -> None:
            """Show the progress; raise TooDeepError once no shorter counterexample is possible."""
            if self.steps is not None and far.layer > self.steps:
                raise TooDeepError
            if show is not None:
                show(searching.progress_text(str(self), far))

        expected = scope.size.states if scope.size else None
        options = searching.search_options_for(model, expected, self.request)
        try:
            return with_evidence(
                lambda: search(
                    model,
                    max_states=self.request.max_states,
                    max_seconds=self.request.max_seconds,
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
    is_live: bool = False
    """Whether it is to be searched without the small models."""

    def __str__(self) -> str:
        return self.name

    def report(self, _show: Show | None) -> Report | None:
        """Search for this defect or known counterexample, and return the report;
        None if stopped early.
        """
        from malachi_model.checker.report.malachi.bugs.expectations import expected_records  # noqa: PLC0415 - slow to import

        record = next(each for each in expected_records() if each.name == self.name)
        job = ((self.is_live and record.in_live_model()) or record).job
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
    return settings.script.acts if settings is not None else 0


def scheduler_player(scheduler: Scheduler) -> Playing:
    """Return a function that plays random runs on a scheduler's workers."""
    return lambda samples: scheduler.run_all(Sample.play, samples, None)


@contextmanager
def connect_player(address: str) -> Iterator[Playing]:
    """Connect to a scheduler, and provide a function that plays random runs on its workers."""
    with connect_scheduler(address) as scheduler:
        yield scheduler_player(scheduler)


class Sharing(Searcher):
    """Shares the searches of a check, because of `--scheduler`, `--shard` or `--parts`."""

    def __init__(self, request: Request, resources: ExitStack) -> None:
        super().__init__(request, resources)
        self.scheduler: Scheduler | None = None
        self.split: dict[str, list[Part]] = {}
        """For each scope whose search is split, the parts of it that this process searches."""

    # Who does what

    def parts_of(self, scope: Scope, machines: int) -> list[Part]:
        """Return the parts into which a scope's search is split; an empty list if it is not split.

        A scope with a recorded size is not split, because only a whole search can be compared with
        that size. A scope with known counterexamples is not split among shards, because no shard
        could tell from its own parts that a counterexample no longer occurs.
        """
        request, acts = self.request, max_acts(scope)
        total = request.parts or (machines if acts >= LARGE else 1)
        is_whole = scope.size or request.is_recording or (request.shard and scope.findings)
        if acts < LEAST or total == 1 or is_whole or request.checkpoint:
            return []
        return split_search(acts, total)

    def claim_share(
        self,
        scopes: Sequence[Scope],
        campaigns: Campaigns,
        records: Callable[[], Sequence[ExpectedSearch]],
        /,
    ) -> tuple[Sequence[Scope], frozenset[str]]:
        """Keep this shard's share of the scopes, their parts, the runs and the self-tests."""
        request, others = self.request, frozenset[str]()
        if (request.parts or 1) > 1 and not any(self.parts_of(each, 1) for each in scopes):
            raise click.UsageError(
                "--parts splits open searches that have no recorded size, such as"
                " open-pair:acts=4, and not with --checkpoint or --record"
            )
        if request.shard is not None:
            scopes, others = self._share_of(request.shard, scopes, records())
            campaigns.keep_share(request.shard)
        return scopes, others

    def start(self, scopes: Sequence[Scope], /) -> None:
        """Connect to any scheduler, and split the large scopes unless the shards have done so."""
        if self.request.address is not None:
            self.scheduler = self.resources.enter_context(connect_scheduler(self.request.address))
        for scope in scopes if self.request.shard is None else ():
            if parts := self.parts_of(scope, self.scheduler.threads if self.scheduler else 1):
                self.split[scope.name] = parts

    def _share_of(
        self, shard: Shard, scopes: Sequence[Scope], records: Sequence[ExpectedSearch]
    ) -> tuple[Sequence[Scope], frozenset[str]]:
        """Deal out the scopes or their parts, largest first, and then the self-tests."""
        by_size = sorted(scopes, key=lambda each: (-searching.recorded_states(each), each.name))
        units: list[tuple[str, Part | None]] = []
        for scope in by_size:
            parts = self.parts_of(scope, shard.total)
            units += [(scope.name, each) for each in parts] if parts else [(scope.name, None)]
        units += dict.fromkeys((each.job.batch, None) for each in records)
        own = shard.own_units(units)
        if not own:
            said = f"{shard} has nothing to search: use at most {counted(len(units), 'shard')}"
            raise CommandError(said, Exit.NOTHING)
        for name, part in own:
            if part is not None:
                self.split.setdefault(name, []).append(part)
        names = {name for name, _ in own}
        others = frozenset(each.name for each in records if each.job.batch not in names)
        return [each for each in scopes if each.name in names], others

    def remote_player(self) -> Playing | None:
        """Return a function that plays random runs on the scheduler's workers, if there is one."""
        return None if self.scheduler is None else scheduler_player(self.scheduler)

    # Whole scopes

    def parallel_scopes(self, scopes: Sequence[Scope]) -> list[Scope]:
        """Return the scopes to search in parallel; with a scheduler, all unsplit scopes."""
        if self.scheduler is None:
            return super().parallel_scopes(scopes)
        return [each for each in scopes if each.name not in self.split]

    def is_only_for_workers(self, scope: Scope, /) -> bool:
        """Return whether the scheduler's workers have to search a scope as a whole."""
        return self.scheduler is not None and scope.name not in self.split

    def run_all(
        self,
        scopes: Sequence[Scope],
        records: Sequence[ExpectedSearch] = (),
        samples: Sequence[Sample] = (),
        stages: Sequence[int] = (),
        overgrown: Collection[str] = (),
    ) -> Generator[tuple[int, Any]]:
        """Run the searches on the workers, unless cached; yield each index and result.

        With a scheduler there are no `samples`: `remote_player` plays them after the scopes.
        """
        if self.scheduler is None:
            yield from super().run_all(scopes, records, samples, stages, overgrown)
            return
        jobs = [*map(searching.job_of, scopes), *(each.job for each in records)]
        searches: list[ScopeSearch | RecordSearch] = [self._remote(each) for each in scopes]
        searches += [RecordSearch(each.name, is_live=each.steps is None) for each in records]
        is_plain = self.request.is_plain_search
        stored = [self.cache.cached_report(job) if is_plain else None for job in jobs]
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

    def _remote(self, scope: Scope) -> ScopeSearch:
        return ScopeSearch(scope.name, replace(self.request, workers=1))

    # Parts

    def search_once(self, scope: Scope) -> Search:
        """Search a scope, and merge its parts if it is split. Raises CommandError if none ran."""
        parts = self.split.get(scope.name)
        if parts is None:
            return super().search_once(scope)
        ends = self.search_parts(scope, parts)
        analyses = ExtraAnalyses(parts=(tuple(sorted(it.number for it in ends)), parts[0].total))
        reports = [report for part in parts if (report := ends.get(part)) is not None]
        if not reports:
            raise CommandError(f"no part of {scope.name} was searched", Exit.UNFINISHED)
        is_missing = len(ends) < len(parts)
        if any(each.trace for each in reports):
            if is_missing or any(each.stopped_by for each in reports):
                complain(f"{scope.name}: an unfinished part may have a shorter counterexample")
            return Search(scope, merge_broken_reports(scope.build(), reports), analyses)
        report = merge_reports(reports, is_missing=is_missing)
        if is_missing and REQUEST.is_made:
            report = replace(report, stopped_by="interrupt")
        return Search(scope, report, analyses)

    def search_parts(self, scope: Scope, parts: Sequence[Part]) -> dict[Part, Report | None]:
        """Search the parts of a split search, and return the report of each that ended.

        After a counterexample, the rest search only to its depth, and give None if they pass it.
        """
        ends: dict[Part, Report | None] = {}
        count = ProgressCount(["part"] * len(parts), f"{scope.name}: ")
        whole = self._remote(scope)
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
        self, whole: ScopeSearch, parts: Sequence[Part], count: ProgressCount
    ) -> Generator[tuple[Part, Report | None]]:
        """Search the parts of a split search, and yield each with its report as it ends.

        They run on the scheduler's workers, or else on local cores.
        """
        tasks = [replace(whole, part=each) for each in parts]
        if self.scheduler is not None:
            answers: Any = self.scheduler.run_all(ScopeSearch.report, tasks, count.show_progress)
        else:
            workers, batches = self.request.workers, [[at] for at in range(len(tasks))]
            search_part = partial(ScopeSearch.report, show=count.show_progress)
            answers = map_in_workers(search_part, tasks, workers, batches)
        with closing(answers):
            for at, report in answers:
                count.add([at])
                yield parts[at], report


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
