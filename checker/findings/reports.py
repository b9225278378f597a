"""`malachi-model findings`: describes the bugs, and reproduces their counterexamples."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from malachi_model.checker.bugs.bugs import (
    BUGS,
    OPEN_BUGS,
    Bug,
    open_bugs_in,
)
from malachi_model.checker.bugs.protocol_bugs import (
    ProtocolBug,
)
from malachi_model.checker.bugs.today import status_of
from malachi_model.checker.findings.budgets import budget_showing
from malachi_model.checker.findings.here import has_schedule
from malachi_model.checker.findings.json_report import (
    bugs_json,
    plan_json,
    protocol_bugs_json,
)
from malachi_model.checker.findings.searches import (
    play_model_runs,
    recorded_checklist,
    require_pass,
    search_closed_cases,
    search_with_todays_callers,
)
from malachi_model.checker.findings.selection import (
    bug_named,
    statuses_of,
)
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    KnownCounterexample,
    counterexample_named,
)
from malachi_model.checker.model.malachi.fixes.declared_fixes import ADVICE, NO_FIXES, DeclaredFixes
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.registry import LIVE_SCENARIOS
from malachi_model.checker.report.common.endings import (
    end_listing,
    end_with_json,
)
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    SUBJECTS,
    all_descriptions,
    brief_lines,
    description_lines,
    overview_lines,
    plan_lines,
    summary_lines,
    table_lines,
)
from malachi_model.checker.report.malachi.bugs.bug_reports import (
    bug_report,
    model_run_lines,
    run_lines,
    run_picture,
)
from malachi_model.checker.report.malachi.bugs.expectations import RecordResults, print_results
from malachi_model.checker.report.malachi.runs.messages import replay_steps
from malachi_model.checker.report.malachi.runs.todays_runs import HarmfulRun
from malachi_model.checker.report.run_harm import describe_harm
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import Format, say, write_json
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.report_files import mention_ignored_fixes
from malachi_model.checker.support.wording import counted, printable

COUNTEREXAMPLES_AND_BUGS = "Each shows a bug or flaw, and a bug can have several."


def show_fixes(
    fixed: DeclaredFixes, config: Path | None, form: Format, *, is_ignored: bool
) -> None:
    """Begin a report with the declared fixes, or with a warning that it does not apply them."""
    if is_ignored:
        mention_ignored_fixes("this report", config)
    elif form == "text":
        say("\n".join(map(printable, (*fixed.lines(), f"Next: {ADVICE}", ""))))


def show_notes(fixed: DeclaredFixes) -> None:
    """Mention each entry whose bug the release does not have."""
    for note in fixed.notes():
        output.complain(printable(note))


def reproduce_and_show(
    names: Sequence[str],
    chosen: Sequence[KnownCounterexample],
    folder: Path | None,
    form: Format,
    *,
    is_whole: bool,
    fixed: DeclaredFixes = NO_FIXES,
) -> Exit:
    """Search for the chosen counterexamples again, and describe what `names` asks for."""
    subjects = [SUBJECTS[each] for each in dict.fromkeys(map(str.lower, names)) if each in SUBJECTS]
    statuses = statuses_of(chosen)
    if form == "text" and not names:
        # The overview needs no search, so the reader has it while the searches run.
        say("\n".join(listing_lines(fixed, is_whole=is_whole)))
        if not (is_whole or folder):
            return Exit.OK
        say("")
    due = chosen if is_whole or folder or form == "json" else _live_or_named(chosen, names)
    if due:
        METER.announce(f"searching the model for {counted(len(due), 'known counterexample')}")
    searched = expectations.search_recorded([expectations.expectation_of(each) for each in due])
    runs, of_callers = search_with_todays_callers([] if searched.unsearched else statuses)
    played, of_runs = play_model_runs(subjects if names else [*BUGS.values()])
    of_closed = search_closed_cases(subjects if names else [*BUGS.values()])
    items = [*searched.checklist_items(), *of_callers, *of_runs, *of_closed]
    expectations.save_counterexamples(searched.caught, folder)
    save_pictures(subjects, runs, folder)
    if form == "json":
        content: dict[str, object] = {"gone": searched.missed, "unsearched": searched.unsearched}
        content |= protocol_bugs_json(chosen) | bugs_json(
            chosen, subjects if names else [*BUGS.values()]
        )
        content = {"findings": searched.rows(), **content}
        if fixed:
            content["fixed"] = fixed.as_json()
        if items:
            return end_with_json(recorded_checklist(items), "findings", content)
        write_json("findings", content)
        return Exit.OK
    for subject in subjects:
        show_any_bug(subject, runs, played, is_whole=is_whole)
    show_counterexamples(names, searched, is_whole=is_whole)
    # A bug without a run in the model is only described, so there is nothing to conclude.
    return end_listing(recorded_checklist(items)) if items else Exit.OK


def _live_or_named(
    chosen: Sequence[KnownCounterexample], names: Sequence[str]
) -> list[KnownCounterexample]:
    """Leave out the counterexamples of the small models, unless the user has named them."""
    named = [*map(counterexample_named, names)]
    return [each for each in chosen if each in named or is_scripted(each.scope)]


def listing_lines(fixed: DeclaredFixes, *, is_whole: bool) -> Iterable[str]:
    """Return the list of all bugs, or of those that are not fixed."""
    if is_whole:
        return *overview_lines(), *all_descriptions()
    if not fixed:
        return brief_lines()
    bugs = open_bugs_in(fixed.release)
    left = [bug for bug in bugs.values() if bug.name not in fixed.bugs]
    heading = f"{len(left)} of the {len(bugs)} open bugs of {fixed.release.version} are left"
    return f"{heading}, the worst first:", "", *table_lines(left, "trigger")


def save_pictures(
    named: Sequence[Bug | ProtocolBug], runs: Mapping[str, HarmfulRun], folder: Path | None
) -> None:
    """Write an SVG picture of each named bug's run into `folder`, if a folder is given."""
    for bug in (each for each in named if isinstance(each, Bug)):
        if (
            folder
            and bug.protocol_bug
            and (status := status_of(bug.protocol_bug)).counterexample in runs
        ):
            picture = run_picture(status, runs[status.counterexample], bug.title)
            output.replace_file(output.make_folder(folder) / f"{bug.name}.svg", picture)


def show_any_bug(
    subject: Bug | ProtocolBug,
    runs: Mapping[str, HarmfulRun],
    played: Mapping[str, Trace],
    *,
    is_whole: bool,
) -> None:
    """Describe a bug of Malachi or of the protocol.

    With `is_whole`, a bug gets its main counterexample's run or its own, if it has one.
    """
    if isinstance(subject, ProtocolBug):
        say("\n".join(description_lines(subject)))
        return
    command = f"malachi-model findings {subject.name}"
    here = [f"Before and after your fix: {command} --here"] if has_schedule(subject) else []
    if not is_whole:
        say("\n".join((*summary_lines(subject), "", *(here or budget_lines(subject)))))
        say(f"Each place, option and run: {command} --all. As a report: --issue")
        return
    say("\n".join(description_lines(subject, is_run_below=subject.name in played)))
    status = status_of(subject.protocol_bug) if subject.protocol_bug else None
    if status and status.counterexample in runs:
        say("\n".join(("", *run_lines(status, runs[status.counterexample]), "")))
    if subject.name in played:
        say("\n".join(("", *model_run_lines(subject, played[subject.name]), "")))
    say("\n".join((f"As a report: {command} --issue", *here)))
    for line in (*machine_lines(subject), *scenario_lines(subject)):
        say(line)


def budget_lines(bug: Bug) -> Iterator[str]:
    """Yield the command that shows a bug in today's machine, if there is one."""
    if budget := budget_showing(bug.name):
        yield f"In the machine: malachi-model check {budget}"


def machine_lines(bug: Bug) -> Iterator[str]:
    """Yield that command, and the run that it finds."""
    yield from budget_lines(bug)
    if budget := budget_showing(bug.name):
        yield from machine_run_lines(budget)


def machine_run_lines(name: str) -> Iterator[str]:
    """Yield the steps of a budget's shortest counterexample, and the harm at their end."""
    scope = scope_named(name)
    assert scope is not None, "a listed budget is a scope"
    model = scope.build()
    report = search(model)
    if report.stopped_by is not None:
        raise KeyboardInterrupt
    if report.trace is None:
        yield "   That budget no longer violates an invariant."
        return
    for number, step in enumerate(replay_steps(model, report.trace), 1):
        yield f"  {number:2}. {step.label}"
    yield f"   Harm: {describe_harm(scope, report.trace)}"


def scenario_lines(bug: Bug) -> Iterator[str]:
    """Yield the commands that look for a bug in a running cluster, if it has a scenario."""
    if any(bug.name in names() for names in LIVE_SCENARIOS.parts()):
        command = f"malachi-model conform live --scenario {bug.name}"
        yield f"In your cluster: {command} --user app --faults FILE HOST:PORT..."
        yield f"Without a cluster: {command} --demo"


def show_counterexamples(names: Sequence[str], searched: RecordResults, *, is_whole: bool) -> None:
    """Print the runs of the named counterexamples, any results that changed, and the total.

    With `is_whole`, the name of a bug also prints the runs of all its counterexamples.
    """
    named = {it.name for each in names if (it := counterexample_named(each))}
    shown = [
        each
        for each in searched.caught
        if each.problem or each.record.name in named or (is_whole and names)
    ]
    print_results(shown, is_told=bool(names))
    gone = f", {len(searched.missed)} no longer found" if searched.missed else ""
    if searched.caught or searched.unsearched:
        total = f"{counted(len(searched.caught), 'counterexample')} reproduced in the model{gone}"
        say(total if names else f"{total}. {COUNTEREXAMPLES_AND_BUGS}")


def show_plan(names: Sequence[str], form: Format) -> Exit:
    """Print the tried fixes. Raises CommandError for any name."""
    if names:
        raise CommandError("--plan lists all fixes, and takes no NAME")
    if form == "json":
        write_json("plan", plan_json())
    else:
        say("\n".join(plan_lines()))
    return Exit.OK


def show_bug_report(names: Sequence[str]) -> Exit:
    """Print the report on the one named bug, unless a search contradicts its file."""
    if len(names) != 1:
        raise CommandError(
            f"--issue needs one bug, as in: findings {next(iter(OPEN_BUGS))} --issue"
        )
    bug = bug_named(names[0])
    _, of_callers = search_with_todays_callers(
        [status_of(bug.protocol_bug)] if bug.protocol_bug else []
    )
    _, of_runs = play_model_runs([bug])
    require_pass([*of_callers, *of_runs])
    say(bug_report(bug, has_schedule=has_schedule(bug)))
    return Exit.OK
