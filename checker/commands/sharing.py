"""A run of `malachi-model check` whose searches are shared among shards, workers or parts."""

from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

import click

from malachi_model.checker.commands.checking import (
    Run,
    job_of,
    leaving_out,
    options_for,
    progress_text,
    scopes_named,
    states_in,
)
from malachi_model.checker.distribution.parts import Part, first_broken, joined, parts_of
from malachi_model.checker.distribution.scheduler import Scheduler, connected
from malachi_model.checker.distribution.shards import Shard
from malachi_model.checker.exits import CommandError, Exit
from malachi_model.checker.output import Show, complain, progress_line
from malachi_model.checker.processes import side_by_side
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import REQUEST, Progress, Report
from malachi_model.checker.wording import counted
from malachi_model.checker.world.behaviours.worlds import world_named
from malachi_model.checker.world.kinds import Scope
from malachi_model.checker.world.searches import batches_of

if TYPE_CHECKING:
    from malachi_model.checker.pages.recorded import Record

LARGE = 4
"""An open search with so many acts is split."""
LEAST = 2
"""One with fewer acts is not worth a process for each part."""


class TooDeepError(Exception):
    """A search has come so far that it cannot find a counterexample that is short enough."""


@dataclass(frozen=True, slots=True)
class ScopeSearch:
    """The search of a scope or of a part of it, by name, so that any process can do it."""

    name: str
    without: tuple[str, ...]
    given: dict[str, Any]
    max_states: int | None
    max_seconds: float | None
    part: Part | None = None
    steps: int | None = None
    """The length of a counterexample that another part has found."""

    def __str__(self) -> str:
        return f"{self.name}, {self.part}" if self.part else self.name

    def report(self, show: Show | None) -> Report | None:
        """Search on one core. Return None if there is no counterexample of up to `steps` steps."""
        scopes = scopes_named([self.name])
        (scope,) = leaving_out(self.without, scopes) if self.without else scopes
        model = self.part.narrow(scope.build()) if self.part else scope.build()

        def progress(far: Progress) -> None:
            if self.steps is not None and far.layer > self.steps:
                raise TooDeepError
            if show is not None:
                show(progress_text(str(self), far))

        expected = scope.size.states if scope.size else None
        try:
            return search(
                model,
                max_states=self.max_states,
                max_seconds=self.max_seconds,
                progress=progress,
                options=options_for(model, expected, self.given | {"workers": 1}),
            )
        except TooDeepError:
            return None


@dataclass(frozen=True, slots=True)
class RecordSearch:
    """The search of a defect or a finding, by name."""

    name: str

    def __str__(self) -> str:
        return self.name

    def report(self, _show: Show | None) -> Report | None:
        """Search on one core. Return None if the search does not come to its end."""
        from malachi_model.checker.pages.recorded import expected_records  # noqa: PLC0415 - slow to import

        job = next(each.job for each in expected_records() if each.name == self.name)
        report = job.search(job.build())
        return report if report.stopped_by is None else None


@dataclass(frozen=True, slots=True)
class Batch:
    """Searches that share a process on a worker."""

    searches: tuple[ScopeSearch | RecordSearch, ...]

    def __str__(self) -> str:
        return ", ".join(map(str, self.searches))

    def reports(self, show: Show) -> list[Report | None]:
        """Return the report of each."""
        return [each.report(show) for each in self.searches]


def acts_of(scope: Scope) -> int:
    """Return the budget of acts of an open search; 0 for any other scope."""
    world = world_named(scope.name)
    return world.script.acts if world is not None and world.script is not None else 0


@dataclass(slots=True)
class SharedRun(Run):
    """A run with `--scheduler`, `--shard` or `--parts`."""

    address: str | None = None
    shard: Shard | None = None
    parts: int | None = None
    scheduler: Scheduler | None = None
    split: dict[str, list[Part]] = field(default_factory=dict)
    """By scope, the parts that this run searches."""
    searched_parts: dict[str, tuple[int, ...]] = field(default_factory=dict)
    """By scope, the numbers of the parts whose search has ended."""
    own_records: "list[Record] | None" = None
    """The defects and findings of the shard."""

    # Who does what

    def parts_of(self, scope: Scope, machines: int) -> list[Part]:
        """Return all parts of a scope; none if it is searched whole.

        Only a whole search can be compared with a recorded size. And no shard could tell from its
        own parts that a listed hole does not occur.
        """
        acts = acts_of(scope)
        total = self.parts or (machines if acts >= LARGE else 1)
        is_whole = scope.size or self.is_recording or (self.shard and scope.findings)
        if acts < LEAST or total == 1 or is_whole or self.given["checkpoint"]:
            return []
        return parts_of(acts, total)

    def share_of(self, scopes: Sequence[Scope]) -> tuple[Scope, ...]:
        """Deal out parts, then scopes by size, then records; return the scopes of this shard."""
        self.refuse_options(scopes)
        if self.shard is None:
            return tuple(scopes)
        by_size = sorted(scopes, key=lambda each: (-states_in(each), each.name))
        units: list[tuple[str, Part | None]] = []
        for scope in by_size:
            parts = self.parts_of(scope, self.shard.total)
            units += [(scope.name, each) for each in parts] if parts else [(scope.name, None)]
        records = Run.records(self) if self.has_records else []
        units += dict.fromkeys((each.job.batch, None) for each in records)
        own = self.shard.share(units)
        if not own:
            said = f"{self.shard} has nothing to search: use at most {counted(len(units), 'shard')}"
            raise CommandError(said, Exit.NOTHING)
        for name, part in own:
            if part is not None:
                self.split.setdefault(name, []).append(part)
        names = {name for name, _ in own}
        self.own_records = [each for each in records if each.job.batch in names]
        return tuple(each for each in scopes if each.name in names)

    def refuse_options(self, scopes: Sequence[Scope]) -> None:
        """Raise UsageError for options that cannot have their effect."""
        for name in ("spill", "checkpoint", "resume") if self.address is not None else ():
            if self.given[name]:
                raise click.UsageError(f"--{name} is for this machine: leave out --scheduler")
        if (self.parts or 1) > 1 and not any(self.parts_of(each, 1) for each in scopes):
            raise click.UsageError(
                "--parts splits open searches that have no recorded size, such as"
                " open-pair:acts=4, and not with --checkpoint or --record"
            )

    def records(self) -> "list[Record]":
        """Return the defects and findings that this run searches."""
        return Run.records(self) if self.own_records is None else self.own_records

    def go_through(self, scopes: Sequence[Scope]) -> None:
        """Connect to the scheduler if there is one, and search."""
        with ExitStack() as stack:
            if self.address is not None:
                self.scheduler = stack.enter_context(connected(self.address))
            for scope in scopes if self.shard is None else ():
                if parts := self.parts_of(scope, self.scheduler.threads if self.scheduler else 1):
                    self.split[scope.name] = parts
            Run.go_through(self, scopes)

    def ask_for_evidence(self, scopes: Sequence[Scope]) -> None:
        """Do as any run, but let a shard pass that has defects and findings alone."""
        if scopes or not self.own_records:
            Run.ask_for_evidence(self, scopes)

    # Whole scopes

    def search_of(self, scope: Scope) -> ScopeSearch:
        """Return the search of a scope with the options of this run."""
        return ScopeSearch(scope.name, scope.without, self.given, self.max_states, self.max_seconds)

    def side_by_side(self, scopes: Sequence[Scope]) -> list[Scope]:
        """Return those of the scopes that are searched side by side: on workers, all whole ones."""
        if self.scheduler is None:
            return Run.side_by_side(self, scopes)
        return [each for each in scopes if each.name not in self.split]

    def reports_of(
        self, scopes: Sequence[Scope], records: "Sequence[Record]"
    ) -> Generator[tuple[int, Report], None, None]:
        """Yield the reports as they come from the cache and from the workers."""
        if self.scheduler is None:
            yield from Run.reports_of(self, scopes, records)
            return
        jobs = [*map(job_of, scopes), *(each.job for each in records)]
        searches: list[ScopeSearch | RecordSearch] = [*map(self.search_of, scopes)]
        searches += [RecordSearch(each.name) for each in records]
        stored = [self.searches.cached(job) if self.is_ordinary else None for job in jobs]
        yield from ((at, report) for at, report in enumerate(stored) if report is not None)
        left = [at for at, report in enumerate(stored) if report is None]
        batches = batches_of(jobs, left)
        tasks = [Batch(tuple(searches[at] for at in batch)) for batch in batches]
        with progress_line() as show:
            count = Count(show, "", len(jobs), len(jobs) - len(left))
            with closing(self.scheduler.answers(Batch.reports, tasks, count.tell)) as answers:
                for number, reports in answers:
                    count.add(len(reports))
                    pairs = zip(batches[number], reports, strict=True)
                    yield from ((at, report) for at, report in pairs if report is not None)

    def go(self, scope: Scope) -> bool:
        """Report one scope. One that the workers have not searched is not searched here either."""
        is_due = self.scheduler is not None and scope.name not in self.split
        if is_due and scope.name not in self.ahead and not REQUEST.is_made:
            self.exits.append(Exit.UNFINISHED)
            return True
        return Run.go(self, scope)

    # Parts

    def report_of(self, scope: Scope, show: Show | None) -> Report:
        """Return the report of one scope, or of the parts of it that this run has."""
        parts = self.split.get(scope.name)
        if parts is None:
            return Run.report_of(self, scope, show)
        ends = self.ends_of(scope, parts, show)
        self.searched_parts[scope.name] = tuple(sorted(each.number for each in ends))
        reports = [report for part in parts if (report := ends.get(part)) is not None]
        if not reports:
            raise CommandError(f"no part of {scope.name} was searched", Exit.UNFINISHED)
        is_missing = len(ends) < len(parts)
        if any(each.trace for each in reports):
            if is_missing or any(each.stopped_by for each in reports):
                complain(f"{scope.name}: an unfinished part may have a shorter counterexample")
            return first_broken(scope.build(), reports)
        report = joined(reports, is_missing=is_missing)
        return replace(report, stopped_by="interrupt") if is_missing and REQUEST.is_made else report

    def ends_of(
        self, scope: Scope, parts: Sequence[Part], show: Show | None
    ) -> dict[Part, Report | None]:
        """Search parts. After the first counterexample, the others start again to its depth."""
        ends: dict[Part, Report | None] = {}
        count, whole = Count(show, f"parts of {scope.name} ", len(parts)), self.search_of(scope)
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
        self, whole: ScopeSearch, parts: Sequence[Part], count: "Count"
    ) -> Generator[tuple[Part, Report | None], None, None]:
        """Yield the report of each part as it comes, from the workers or from the local cores."""
        tasks = [replace(whole, part=each) for each in parts]
        if self.scheduler is not None:
            answers: Any = self.scheduler.answers(ScopeSearch.report, tasks, count.tell)
        else:
            workers, batches = self.given["workers"], [[at] for at in range(len(tasks))]
            tell = count.tell if min(workers, len(tasks)) == 1 else None  # forks share one line
            answers = side_by_side(lambda task: task.report(tell), tasks, workers, batches)
        with closing(answers):
            for at, report in answers:
                count.add(1)
                yield parts[at], report

    def searched(self, scope: Scope, show: Show | None) -> Report:
        """Return the report of one scope, and note which of its parts were searched."""
        report = Run.searched(self, scope, show)
        if scope.name in self.split:
            parts = self.searched_parts[scope.name], self.split[scope.name][0].total
            self.seen[scope.name] = replace(self.seen[scope.name], parts=parts)
        return report

    # The report

    def added(self) -> dict[str, object]:
        """Return what else is in the JSON report."""
        return Run.added(self) | (self.shard.as_json() if self.shard else {})

    def lines(self, skipped: Sequence[Scope]) -> Iterator[str]:
        """Yield the report. That of a shard ends with a line that says that it is a part."""
        yield from Run.lines(self, skipped)
        if self.shard is not None:
            yield self.shard.notice()


@dataclass(slots=True)
class Count:
    """The line of progress: how many searches have ended, and how far one of the others is."""

    show: Show | None
    what: str
    total: int
    done: int = 0

    def add(self, ended: int) -> None:
        """Count searches that have ended."""
        self.done += ended
        self.tell("")

    def tell(self, said: str) -> None:
        """Show the count, with what a search says of itself."""
        if self.show is not None:
            self.show(f"{self.done} of {self.total} {self.what}searched{said and '; '}{said}")
