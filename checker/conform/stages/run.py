"""The second stage: plays the scenarios of a plan, gathers advice, and searches the machine."""

from collections.abc import Generator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from malachi_model.checker.conform.frontend.formats import event_stream
from malachi_model.checker.conform.frontend.playing import parallel
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.results import known_failures
from malachi_model.checker.conform.frontend.results.causes import is_failure
from malachi_model.checker.conform.frontend.results.fixed_bugs import (
    undeclared_fixes,
    unseen_fixes,
    unseen_rules,
)
from malachi_model.checker.conform.frontend.results.hashes import detect_wrong_hashes
from malachi_model.checker.conform.frontend.results.known_failures import CheckedResult, today
from malachi_model.checker.conform.frontend.results.summary import SearchResults, Summary
from malachi_model.checker.conform.stages.adapter_start import WelcomeError
from malachi_model.checker.conform.stages.options import RunOptions
from malachi_model.checker.conform.stages.select import Plan
from malachi_model.checker.conform.transport.messages import Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import StartError
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.pool import WorkerError
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import counted

if TYPE_CHECKING:
    from malachi_model.checker.conform.stages.search import Search

Trouble = KeyboardInterrupt | WorkerError | StartError | WelcomeError


@dataclass(frozen=True, slots=True)
class Results:
    """What a run has found, up to its end or to the trouble that has cut it off."""

    plan: Plan
    summary: Summary
    stream: event_stream.Writer
    """The file of `--events`, which already has the results of the scenarios."""
    trouble: Trouble | None = None


def run(plan: Plan, search: Search) -> Results:
    """Return what the plan's work has found. Trouble ends it, and is a part of the results."""
    if not isinstance(plan.welcome, Welcome):
        # Reports are still written, because otherwise CI would think that the run was lost.
        summary = _summary_of(plan, "an adapter that did not start", [], plan.welcome)
        stream = event_stream.Writer(
            plan.asked.reports.events_path, summary.implementation, plan.level
        )
        return Results(plan, summary, stream, plan.welcome)
    with infrequent_gc():
        results = _compare_calls(plan, plan.welcome)
    plan.bench.close()
    found = _search_machine(plan.asked, results.summary, search)
    return replace(results, summary=replace(results.summary, search=found))


def _compare_calls(plan: Plan, welcome: Welcome) -> Results:
    asked, bench, scenarios = plan.asked, plan.bench, plan.scenarios
    name = welcome.implementation
    stream = event_stream.Writer(asked.reports.events_path, name, plan.level)
    known = known_failures.index_entries(plan.inputs.known)
    found: dict[int, CheckedResult] = {}
    trouble: Trouble | None = None
    try:
        METER.announce(f"testing {name} in {counted(len(scenarios), 'scenario')}")
        METER.expect(dict.fromkeys(range(len(scenarios)), 1))
        with (
            METER.running(),
            asked.adapter.fixed.blaming_files(StartError, WorkerError),
            closing(_played(plan)) as results,
        ):
            for place, result in results:
                found[place] = known_failures.compare_with_known(result, known, today())
                stream.add(place, found[place])
                METER.advance(place)
                METER.show(f"{len(found)} of {len(scenarios)} scenarios: {result.scenario.id}")
                if asked.exitfirst and is_failure(found[place]) and len(found) < len(scenarios):
                    break
        summary = _summary_of(plan, name, [found[at] for at in sorted(found)])
        summary = _with_advice(summary, plan, welcome)
        bench.finish()
    except (KeyboardInterrupt, WorkerError, StartError) as error:
        trouble = error
        summary = _summary_of(plan, name, [found[at] for at in sorted(found)], trouble)
    summary = replace(
        summary,
        bad_endings=tuple(bench.bad_endings),
        opaque=tuple(sorted(welcome.capabilities.opaque)) if plan.level == "L3" else (),
        exports=welcome.capabilities.exports,
        version=welcome.version,
    )
    return Results(plan, summary, stream, trouble)


def _played(plan: Plan) -> Generator[parallel.Placed]:
    """Play the scenarios, here or in workers, and yield the index and result of each."""
    asked, bench, scenarios = plan.asked, plan.bench, plan.scenarios
    shrink = not asked.no_shrink
    if asked.jobs == 1:
        for place, scenario in enumerate(scenarios):
            yield place, run_scenario(bench, scenario, plan.level, shrink=shrink)
        return
    bench.finish()
    make = partial(
        asked.adapter.new_bench, asked.limits, bench.acceptance, keep_lines=bench.keep_lines
    )
    yield from parallel.run_in_workers(
        make, scenarios, plan.level, asked.jobs, bench.bad_endings, shrink=shrink
    )


def _summary_of(
    plan: Plan, name: str, weighed: Sequence[CheckedResult], trouble: Trouble | None = None
) -> Summary:
    asked = plan.asked
    summary = Summary(
        implementation=name,
        level=plan.level,
        rerun=asked.rerun,
        weighed=tuple(weighed),
        is_whole=trouble is None and len(weighed) == len(plan.scenarios),
        left_out=plan.left_out,
        exhausted=plan.exhausted,
        unplayed=len(plan.scenarios) - len(weighed),
        files=_setup_files(asked),
        unmatched=plan.unmatched,
        repairs=asked.repairs,
        listed=plan.inputs.known,
        unmet=plan.unmet,
        fixed=asked.adapter.fixed,
        release=asked.release,
        stopped_by="-x" if asked.exitfirst and trouble is None else "",
        acceptance=plan.bench.acceptance,
        accepts_into=asked.known_file if asked.accept else None,
    )
    match trouble:
        case StartError():
            return replace(summary, unstarted=str(trouble), unstarted_code=trouble.exit_code)
        case WelcomeError():
            why = "the adapter gave no valid welcome"
            return replace(summary, unstarted=why, errors=(trouble.item,))
        case WorkerError():
            return replace(summary, errors=(Untested("a worker", str(trouble), Exit.INTERNAL),))
        case _:
            return summary


def _with_advice(summary: Summary, plan: Plan, welcome: Welcome) -> Summary:
    """Add what further short runs say about the results. They change none of those."""
    asked, bench, level = plan.asked, plan.bench, plan.level
    unexpected = [each.result for each in summary.weighed if not each.known]
    played = [result for result in unexpected if result.calls]
    return replace(
        summary,
        hashes=tuple(detect_wrong_hashes(bench, [each.result for each in summary.weighed], level)),
        undeclared=undeclared_fixes(asked.adapter, bench, unexpected, level),
        unseen=tuple(unseen_fixes(asked.adapter, welcome, played, level)),
        unmet=(*summary.unmet, *unseen_rules(asked.adapter, welcome)),
    )


def _setup_files(asked: RunOptions) -> tuple[Path, ...]:
    """Return the run's configuration file and the files named in the adapter's command."""
    folder = asked.adapter.folder or Path()
    adapter = tuple(folder / each for each in asked.adapter.argv if (folder / each).is_file())
    return adapter if asked.config is None else (asked.config, *adapter)


def _search_machine(asked: RunOptions, summary: Summary, search: Search) -> SearchResults:
    if reason := asked.why_no_search(summary):
        return asked.without_search(reason)
    from malachi_model.checker.conform.stages.search import searched  # noqa: PLC0415 - slow to import

    # The scenarios' results are reported whatever happens here.
    try:
        with asked.adapter.fixed.blaming_files(StartError, WorkerError):
            return searched(asked, summary, search)
    except KeyboardInterrupt:
        return SearchResults((Untested("the search", "interrupted", Exit.UNFINISHED),))
    except CommandError as error:
        complain(str(error), error.details)
        code = Exit.USAGE if error.code is Exit.BROKEN else error.code
        return SearchResults((Untested("the search", str(error), code),))
