"""Searches one scope as a request asks, or many in workers and with the cache."""

import math
from collections.abc import Callable, Collection, Generator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from malachi_model.checker.check.campaigns import Campaigns
from malachi_model.checker.check.request import Request
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.parallel.parallel_searches import Job as SearchJob
from malachi_model.checker.model.parallel.parallel_searches import Searches, load_machine_code
from malachi_model.checker.report.searches.check_report import ExtraAnalyses
from malachi_model.checker.report.searches.search_verdicts import with_milder_verdict
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search.audit import audit
from malachi_model.checker.search.explore import PLAIN_STATES, Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import (
    Limits,
    Progress,
    Report,
    Trace,
    collector_paused,
    with_evidence,
)
from malachi_model.checker.search.traces import all_shortest_traces
from malachi_model.checker.support import output
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.process_memory import resident_bytes
from malachi_model.checker.support.processes import map_in_order
from malachi_model.checker.support.progress import METER

if TYPE_CHECKING:
    from malachi_model.checker.machine.scopes.past_known_bugs import Cause
    from malachi_model.checker.model.parallel.campaign import Sample
    from malachi_model.checker.protocols.random_runs import Playing
    from malachi_model.checker.report.malachi.bugs.expectations import ExpectedSearch

TOGETHER = 4
"""So many budgets share a worker, since each new one has to fill its memos."""
GROWTH, SLACK = 2, 2_000
"""A scope waits for the others once it has `GROWTH` times its recorded states, plus `SLACK`."""


class Search(NamedTuple):
    """A search that has ended."""

    scope: Scope
    """It builds the model in which a counterexample runs."""
    report: Report
    analyses: ExtraAnalyses = ExtraAnalyses()


class Searcher:
    """Does the searches of one check on this computer. The tools' subclass shares them."""

    def __init__(self, request: Request, resources: ExitStack) -> None:
        self.request, self.resources = request, resources
        self.cache = Searches(is_cached=False)
        """`run` replaces it, once the plan says which models it has to cover."""

    def claim_share(
        self,
        scopes: Sequence[Scope],
        _campaigns: Campaigns,
        _records: Callable[[], Sequence[ExpectedSearch]],
        /,
    ) -> tuple[Sequence[Scope], frozenset[str]]:
        """Return the scopes for this process, and the self-tests that are left to others."""
        return scopes, frozenset()

    def start(self, _scopes: Sequence[Scope], /) -> None:
        """Get ready to search these scopes."""

    def parallel_scopes(self, scopes: Sequence[Scope]) -> list[Scope]:
        """Return the small scopes that are worth searching side by side in worker processes."""
        moderate = [each for each in scopes if each.is_moderate and self.request.is_plain_search]
        return moderate if len(moderate) > 1 else []

    def is_only_for_workers(self, _scope: Scope, /) -> bool:
        """Return whether a scope stays unsearched if the workers have failed to search it."""
        return False

    def remote_player(self) -> Playing | None:
        """Return the function that plays random runs on remote workers, or None to play locally."""
        return None

    def run_all(
        self,
        scopes: Sequence[Scope],
        records: Sequence[ExpectedSearch] = (),
        samples: Sequence[Sample] = (),
        stages: Sequence[int] = (),
        overgrown: Collection[str] = (),
    ) -> Generator[tuple[int, Any]]:
        """Run searches and batches of random runs in workers, and yield each result as it ends.

        Each comes with its index in `scopes + records + samples`. Lower `stages` begin first.
        """
        may_grow = self.request.is_named or self.request.is_recording
        jobs = [job_of(it, is_bounded=not (may_grow or it.name in overgrown)) for it in scopes]
        jobs += [record.job for record in records]
        yield from self.cache.run_all(jobs, self.request.workers, samples, stages)

    def changed_budgets(self, scopes: Sequence[Scope]) -> list[Scope]:
        """Return the default budgets that have lost their recorded size, as to a user's change."""
        request = self.request
        is_default = not request.level and (not request.names or MACHINE in request.names)
        is_special = (
            request.is_shared or request.is_symbolic or any(request.engine_options.values())
        )
        if request.workers == 1 or is_special or not is_default:
            return []
        return [it for it in scopes if it.machine and not it.size and it.name not in request.names]

    def clear_in_workers(self, budgets: Sequence[Scope]) -> Generator[Search | None]:
        """Yield each budget's search in turn; None if it has to be repeated, to report on it."""

        def cleared(budget: Scope) -> tuple[Report, ExtraAnalyses] | None:
            with suppress(ModelError, CommandError), collector_paused():
                _, report, analyses = self.search(budget)
                return None if report.trace or report.stuck else (report, analyses)
            return None

        load_machine_code()
        with closing(map_in_order(cleared, budgets, self.request.workers, TOGETHER)) as answers:
            for budget, answer in zip(budgets, answers, strict=False):
                yield answer and Search(budget, *answer)

    def search(self, scope: Scope, ahead: Report | None = None) -> Search:
        """Search a scope for violations, unless a worker has done that `ahead`."""
        request = self.request
        complaints = audit(scope.build()) if request.is_audited else None
        found = Search(scope, ahead) if ahead else self.search_once(scope)
        if request.goes_past_bugs:
            found = self.past_known_bugs(found)[0]
        traces: tuple[Trace, ...] = ()
        if found.report.trace is not None and (request.most_traces or 1) > 1:
            traces = all_shortest_traces(
                scope.build(), found.report.trace, request.most_traces or 1
            )
        analyses = replace(found.analyses, complaints=complaints, traces=traces)
        return Search(found.scope, with_milder_verdict(found.scope, found.report), analyses)

    def search_once(self, scope: Scope) -> Search:
        """Search a scope up to its first violation, or take that search from the cache."""
        if self.request.is_symbolic:
            return self.search_symbolically(scope)
        how = partial(self.search_model, scope=scope)
        if not self.request.is_plain_search or scope.is_one_run:
            return Search(scope, with_evidence(lambda: how(scope.build())))
        job = SearchJob(scope.build, is_target=scope.is_target)
        return Search(scope, self.cache.cached_report(job) or self.cache.run_job(job, how))

    def search_model(
        self, model: Model, scope: Scope | None = None, most_states: int | None = None
    ) -> Report:
        """Search a model with the request's limits and options."""
        request, size = self.request, scope.size if scope else None
        return search(
            model,
            max_states=request.max_states or most_states,
            max_seconds=request.max_seconds,
            progress=partial(show_progress, scope.name if scope else model.name, size),
            options=search_options_for(model, size.states if size else None, request),
        )

    def search_symbolically(self, scope: Scope) -> Search:
        """Search a budget for all batch sizes and offsets."""
        from malachi_model.checker.check import symbolic  # noqa: PLC0415 - slow to import

        self.cache.stop_tracing()  # or else the traced rules would be taken for edited ones
        limits = self._limits(scope)
        return Search(*symbolic.search_budget(scope, self.request, limits, self.resources))

    def past_known_bugs(
        self, first: Search, cause_of: Callable[[Scope, Model, Trace], Cause] | None = None
    ) -> tuple[Search, str]:
        """Go on if known bugs explain a budget's violation. Also return why they explain none."""
        from malachi_model.checker.machine.scopes import past_known_bugs  # noqa: PLC0415 - slow to import

        if first.report.trace is None:
            return first, ""
        limits = self._limits(first.scope)
        limits.started -= first.report.seconds
        report, objection = past_known_bugs.search_on(
            first.scope,
            first.report,
            cause_of,
            None if self.request.is_symbolic else limits,
        )
        if report is first.report:
            return first, objection
        return Search(first.scope, report), objection

    def _limits(self, scope: Scope) -> Limits:
        show = partial(show_progress, scope.name, None)
        return Limits(self.request.max_states, self.request.max_seconds, show)


def search_options_for(model: Model, expected_states: int | None, request: Request) -> Options:
    """Validate and return the options for searching a model, and create any checkpoint folder."""
    if request.symmetry and model.traced_search:
        raise CommandError(f"{model.name} uses symmetry by itself: search it without --symmetry")
    if request.symmetry and not model.symmetries:
        raise CommandError(f"{model.name} declares no symmetries: search it without --symmetry")
    if request.resume and request.checkpoint is None:
        raise CommandError("--resume needs a checkpoint: give its folder with --checkpoint")
    if request.checkpoint is not None:
        output.make_folder(request.checkpoint)
    # All calls of a user's frontend go through one process.
    workers = 1 if request.has_adapter else request.workers
    return Options(
        workers=workers, expected_states=expected_states, warn=complain, **request.engine_options
    )


def recorded_states(scope: Scope) -> float:
    """Return the recorded number of states of a scope; infinity if there is none.

    A lossy scope has none. It gets a place among the others by about how long it takes.
    """
    if scope.is_uncut and scope.is_moderate:
        return PLAIN_STATES if scope.is_generated else PLAIN_STATES + 1
    return scope.size.states if scope.size else math.inf


def job_of(scope: Scope, *, is_bounded: bool = False) -> SearchJob:
    """Return the job that searches a scope on one core.

    With `is_bounded`, the search stops if the scope grows far past its recorded size.
    """
    most = GROWTH * scope.size.states + SLACK if is_bounded and scope.size else None
    is_small = recorded_states(scope) <= PLAIN_STATES
    return SearchJob(
        scope.build,
        scope.name,
        is_small,
        most,
        is_cached=not scope.is_one_run,
        is_target=scope.is_target,
    )


def show_progress(name: str, size: Size | None, progress: Progress) -> None:
    """Show on the meter how far the search of a scope has come."""
    if size is not None and progress.states < size.states:
        METER.advance(name, progress.states / size.states)
    METER.show(progress_text(name, progress))


def progress_text(name: str, progress: Progress) -> str:
    """Return the progress line for a running search."""
    speed = progress.states / progress.seconds if progress.seconds > 0 else 0
    return (
        f"{name}: layer {progress.layer}, {progress.states:,} states, {speed:,.0f} states/s, "
        f"frontier {progress.frontier:,}, {progress.rule_calls:,} calls of rules, "
        f"{progress.hit_share:.2%} table hits, {resident_bytes() >> 20:,} MB"
    )
