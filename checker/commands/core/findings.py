"""`malachi-model findings` and `assumptions`: where the protocol breaks, and what it relies on."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from shlex import quote

import click

from malachi_model.checker.commands.core.findings_fixes import check_fixes
from malachi_model.checker.commands.options import FOLDER, Format, format_option, out_option
from malachi_model.checker.model.malachi.bugs.bugs import (
    BUGS,
    RANKED_PROTOCOL_BUGS,
    Bug,
    bug_shown_by,
)
from malachi_model.checker.model.malachi.bugs.plan import PLAN, planned_repairs
from malachi_model.checker.model.malachi.bugs.protocol_bugs import (
    ASSUMED,
    ProtocolBug,
    protocol_bug_of,
)
from malachi_model.checker.model.malachi.bugs.suspicions import PLACES, CleanScope, SuspectedArea
from malachi_model.checker.model.malachi.bugs.today import STATUSES, VERSION, Status, status_of
from malachi_model.checker.model.malachi.counterexamples.assumptions import (
    ASSUMPTIONS,
    assumption_named,
)
from malachi_model.checker.model.malachi.counterexamples.findings import (
    FINDINGS,
    Finding,
    RemedyResult,
    finding_named,
    remedy_scopes,
    try_remedy,
)
from malachi_model.checker.model.malachi.defects.defects import CORRECTED
from malachi_model.checker.model.malachi.fixes.fix_options import (
    cases_of,
    change_sets_of,
    scripts_of,
)
from malachi_model.checker.model.malachi.fixes.fix_results import recorded
from malachi_model.checker.model.malachi.scopes.naming import model_named
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.common.endings import (
    DOCUMENTED,
    end_listing,
    end_with_json,
    end_with_verdict,
    interrupted_items,
    recorded_item,
)
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    SUBJECTS,
    all_descriptions,
    brief_lines,
    description_lines,
    overview_lines,
    plan_lines,
)
from malachi_model.checker.report.malachi.bugs.bug_reports import (
    bug_report,
    model_run_lines,
    run_lines,
    run_picture,
)
from malachi_model.checker.report.malachi.bugs.bug_tests import server_test
from malachi_model.checker.report.malachi.bugs.checklist import checklist
from malachi_model.checker.report.malachi.bugs.expectations import RecordResults, print_results
from malachi_model.checker.report.malachi.bugs.fix_reports import fixes_json
from malachi_model.checker.report.malachi.exunit.elixir_files import exunit_files
from malachi_model.checker.report.malachi.exunit.todays_runs import HarmfulRun, find_harmful_run
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name
from malachi_model.checker.support.output import say, write_json
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
)
from malachi_model.checker.support.wording import counted

FINDINGS_AND_BUGS = "Each shows a bug or flaw, and a bug can have several."


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME...]")
@click.option(
    "--all",
    "is_whole",
    is_flag=True,
    help="Explain the ranking, describe each bug with its counterexamples, and include the design"
    " flaws that Malachi has fixed or cannot trigger. If NAME is a bug, show all of its"
    " counterexamples.",
)
@click.option(
    "--plan", "is_plan", is_flag=True, help="List the repairs in the order in which to adopt them."
)
@click.option(
    "--issue",
    "is_issue",
    is_flag=True,
    help="Print a report on one bug in Markdown, for Malachi's issue tracker. It sends nothing.",
)
@click.option(
    "--fixes",
    "checks_fixes",
    is_flag=True,
    help="Check each fix in the named bugs' reports on the model of today's Malachi: what it"
    " closes, and whether it makes any run worse. One bug takes up to a minute, and all take"
    " several. With --out, write the results to fix_results.json.",
)
@click.option(
    "--remedies",
    "are_closed",
    is_flag=True,
    help="Confirm the cause of each counterexample, by searching again with the smallest rule"
    " change that removes it. These changes are only experiments, and they conflict with each"
    " other.",
)
@click.option(
    "--places",
    "is_account",
    is_flag=True,
    help="List the areas of the protocol that we searched for bugs, and what we found in each.",
)
@click.option(
    "--exunit",
    "tests",
    type=FOLDER,
    metavar="DIR",
    help="Write a failing ExUnit test for each counterexample that applies to Malachi's modules,"
    " even if no caller triggers it today. Choose a folder in your checkout of Malachi, such as"
    " test/holes, and run the tests with `mix test`.",
)
@out_option
@format_option
@METER.running("searching for the counterexamples")
def findings(
    names: tuple[str, ...],
    is_whole: bool,
    is_plan: bool,
    is_issue: bool,
    checks_fixes: bool,
    are_closed: bool,
    is_account: bool,
    tests: Path | None,
    folder: Path | None,
    form: Format,
) -> int:
    """List the bugs that Malachi has today, and the five to fix first.

    If NAME is a bug or design flaw, such as expired-range, the command shows where it is and how to
    repair it. With --out, it also draws the bug's counterexample as NAME.svg. If NAME is the id of
    a counterexample, such as F6, the command shows its steps and the rules that allow each step.

    The command searches for the counterexamples again, which takes about 10 seconds on two cores.
    It fails if a result differs from the recorded one.
    """
    modes = {"--exunit": tests is not None, "--plan": is_plan, "--issue": is_issue}
    forbid_mixing(modes, has_others=any((is_account, are_closed, is_whole, folder)))
    forbid_json(modes, form)
    if checks_fixes:
        if any((*modes.values(), is_account, are_closed, is_whole)):
            raise CommandError("--fixes goes only with --out and --format: leave out the others")
        named = {bug.name: bug for bug in map(bug_named, names)}
        return check_fixes([*named.values()], folder, form)
    if is_plan or is_issue:
        return show_plan(names, form) if is_plan else show_bug_report(names)
    if is_account:
        if names or folder is not None or are_closed:
            said = "--places lists all areas, and takes no NAME, --remedies or --out"
            raise CommandError(said)
        return show_searched_areas(form)
    chosen = select_findings(names)
    if are_closed:
        if folder is not None:
            raise CommandError("--remedies keeps no counterexamples: leave out --out")
        return try_remedies(names, chosen, form)
    if tests is not None:
        return write_exunit_tests(statuses_of(chosen), tests)
    return reproduce_and_show(names, chosen, folder, form, is_whole=is_whole)


def statuses_of(chosen: Sequence[Finding]) -> list[Status]:
    """Return what `today.toml` says about these findings."""
    return [STATUSES[each.name] for each in chosen if each.name in STATUSES]


def reproduce_and_show(
    names: Sequence[str],
    chosen: Sequence[Finding],
    folder: Path | None,
    form: Format,
    *,
    is_whole: bool,
) -> Exit:
    """Search for the chosen findings again, and describe what `names` asks for."""
    subjects = [SUBJECTS[each] for each in dict.fromkeys(map(str.lower, names)) if each in SUBJECTS]
    statuses = statuses_of(chosen)
    if form == "text" and not names:
        # The overview needs no search, so the reader has it while the searches run.
        lines = (*overview_lines(), *all_descriptions()) if is_whole else brief_lines()
        say("\n".join((*lines, "")))
    METER.announce(f"searching the model for {counted(len(chosen), 'known counterexample')}")
    searched = expectations.search_recorded([expectations.expectation_of(each) for each in chosen])
    runs, of_callers = search_with_todays_callers([] if searched.unsearched else statuses)
    played, of_runs = play_model_runs(subjects if names else [*BUGS.values()])
    items = [*searched.checklist_items(), *of_callers, *of_runs]
    expectations.save_counterexamples(searched.caught, folder)
    save_pictures(subjects, runs, folder)
    if form == "json":
        content: dict[str, object] = {"gone": searched.missed, "unsearched": searched.unsearched}
        content |= protocol_bugs_json(chosen) | bugs_json(
            chosen, subjects if names else [*BUGS.values()]
        )
        content = {"findings": searched.rows(), **content}
        if items:
            return end_with_json(recorded_checklist(items), "findings", content)
        write_json("findings", content)
        return Exit.OK
    for subject in subjects:
        show_any_bug(subject, runs, played, is_whole=is_whole)
    show_findings(names, searched, is_whole=is_whole)
    # A bug without a run in the model is only described, so there is nothing to conclude.
    return end_listing(recorded_checklist(items)) if items else Exit.OK


def recorded_checklist(items: Sequence[Item]) -> Checklist:
    """Return the checklist of some searches whose results are recorded."""
    return Checklist(DOCUMENTED, "each search gives the recorded result", items)


def forbid_mixing(modes: Mapping[str, bool], *, has_others: bool) -> None:
    """Raise CommandError if one of the options in `modes` is given with any other option."""
    given = [option for option, is_given in modes.items() if is_given]
    if given and (has_others or given[1:]):
        raise CommandError(f"{given[0]} goes with no other option: leave out the others")


def forbid_json(modes: Mapping[str, bool], form: Format) -> None:
    """Raise CommandError if JSON is asked for with an option that has a format of its own."""
    for option, does in (("--issue", "prints Markdown"), ("--exunit", "writes Elixir files")):
        if modes[option] and form == "json":
            raise CommandError(f"{option} {does}: leave out --format json")


def save_pictures(
    named: Sequence[Bug | ProtocolBug], runs: Mapping[str, HarmfulRun], folder: Path | None
) -> None:
    """Write an SVG picture of each named bug's run into `folder`, if a folder is given."""
    for bug in (each for each in named if isinstance(each, Bug)):
        if folder and bug.protocol_bug and (status := status_of(bug.protocol_bug)).finding in runs:
            picture = run_picture(status, runs[status.finding], bug.title)
            output.replace_file(output.make_folder(folder) / f"{bug.name}.svg", picture)


def show_any_bug(
    subject: Bug | ProtocolBug,
    runs: Mapping[str, HarmfulRun],
    played: Mapping[str, Trace],
    *,
    is_whole: bool,
) -> None:
    """Describe a bug of Malachi or of the protocol.

    For a bug, add its main finding's run or its own, if it has one.
    """
    has_findings, is_played = is_whole or isinstance(subject, ProtocolBug), subject.name in played
    say("\n".join(description_lines(subject, has_findings=has_findings, is_run_below=is_played)))
    if isinstance(subject, Bug):
        if subject.protocol_bug and (status := status_of(subject.protocol_bug)).finding in runs:
            say("\n".join(("", *run_lines(status, runs[status.finding]), "")))
        if is_played:
            say("\n".join(("", *model_run_lines(subject, played[subject.name]), "")))
        for line in scenario_lines(subject):
            say(line)
        if change_sets_of([subject]):
            say(f"Check its fixes again: malachi-model findings {subject.name} --fixes")
        say(f"As a report: malachi-model findings {subject.name} --issue")


def scenario_lines(bug: Bug) -> Iterator[str]:
    """Yield the commands that look for a bug in a running cluster, if it has a scenario."""
    from malachi_model.checker.observe.live.scenarios import files  # noqa: PLC0415 - slow to import

    if bug.name in files.shipped_names():
        command = f"malachi-model conform live --scenario {bug.name}"
        yield f"In your cluster: {command} --user app --faults FILE HOST:PORT..."
        yield f"Without a cluster: {command} --demo"


def show_findings(names: Sequence[str], searched: RecordResults, *, is_whole: bool) -> None:
    """Print the runs of the named findings, any results that changed, and the total.

    With `is_whole`, the name of a bug also prints the runs of all its findings.
    """
    named = {it.name for each in names if (it := finding_named(each))}
    named |= {BUGS[each].finding for each in map(str.lower, names) if each in BUGS}
    shown = [
        each
        for each in searched.caught
        if each.problem or each.record.name in named or (is_whole and names)
    ]
    print_results(shown, is_told=bool(names))
    gone = f", {len(searched.missed)} no longer found" if searched.missed else ""
    if searched.caught or searched.unsearched:
        total = f"{counted(len(searched.caught), 'counterexample')} reproduced in the model{gone}"
        say(total if names else f"{total}. {FINDINGS_AND_BUGS}")


def select_findings(names: Sequence[str]) -> tuple[Finding, ...]:
    """Return the findings that are named, and those of the named bugs; all if there is no name."""
    for name in sorted(CORRECTED.keys() & map(str.upper, names)):
        said = f"{name} was a bug in the reference, and is corrected"
        raise CommandError(f"{said}: `malachi-model defects {CORRECTED[name]}` shows its run")
    variants = {bug.name: [bug.finding] if bug.finding else [] for bug in BUGS.values()}
    variants |= {
        protocol_bug.name: [*protocol_bug.variants] for protocol_bug in RANKED_PROTOCOL_BUGS
    }
    wanted = [each for name in names for each in variants.get(name.lower(), (name,))]
    for name in (each for each in wanted if finding_named(each) is None):
        forbid_script_name(name)
        known = [*SUBJECTS, *(word for each in FINDINGS for word in (each.name, each.title))]
        spelled = name.upper() if name[1:].isdecimal() else name
        raise unknown_name("bug or counterexample", spelled, known, "malachi-model findings --all")
    found = (finding_named(each) for each in wanted)
    return tuple({each.name: each for each in found if each}.values()) if names else tuple(FINDINGS)


def forbid_script_name(name: str) -> None:
    """Raise CommandError with the command that shows it, if `name` is a case of some bug."""
    for bug in BUGS.values():
        for case, script in scripts_of(bug).items():
            if script == name.lower().removeprefix("client-"):
                said = f"{name} is a script that triggers the bug {bug.name}"
                command = f"malachi-model check {cases_of(bug)[case]}"
                raise CommandError(f"{said}: `{command}` shows its run")


def show_plan(names: Sequence[str], form: Format = "text") -> Exit:
    """Print the repairs in order of adoption; raise CommandError if any name is given."""
    if names:
        raise CommandError("--plan lists all repairs, and takes no NAME")
    if form == "json":
        write_json("plan", plan_json())
    else:
        say("\n".join(plan_lines()))
    return Exit.OK


def plan_json() -> dict[str, object]:
    """Return the local fixes, the repairs in their order, and the bugs that are left, as JSON."""
    fixes = [
        {"bug": it.name, "places": [*it.places], "change": it.fix, "scenarios": [*it.scenarios]}
        for it in BUGS.values()
        if it.fix
    ]
    return {
        "fixes": fixes,
        "plan": [asdict(each) for each in PLAN.values()],
        "unrepaired": [each.name for each in BUGS.values() if each.unrepaired],
    }


def bug_named(name: str) -> Bug:
    """Return one of Malachi's bugs, or raise CommandError that says what else the name is."""
    if (bug := BUGS.get(name.lower())) is not None:
        return bug
    first = select_findings([name])[0].name
    if (shown := bug_shown_by(first)) is not None:
        raise CommandError(f"{first} is a counterexample: name its bug, {shown.name}")
    protocol_bug = protocol_bug_of(first)
    why = status_of(protocol_bug).in_words if protocol_bug else "the result of a broken assumption"
    raise CommandError(f"{name} needs no report: it is {why}", Exit.NOTHING)


def show_bug_report(names: Sequence[str]) -> Exit:
    """Print the report on the one named bug, unless a search contradicts `today.toml`."""
    if len(names) != 1:
        raise CommandError(f"--issue needs one bug, as in: findings {next(iter(BUGS))} --issue")
    bug = bug_named(names[0])
    runs, of_callers = search_with_todays_callers(
        [status_of(bug.protocol_bug)] if bug.protocol_bug else []
    )
    _, of_runs = play_model_runs([bug])
    require_pass([*of_callers, *of_runs])
    say(bug_report(bug, next(iter(runs.values()), None)))
    return Exit.OK


def require_pass(items: Sequence[Item]) -> None:
    """Raise CommandError if the searches behind a report or a test do not confirm it."""
    conclusion = conclude(recorded_checklist(items))
    if items and conclusion.verdict != "PASS":
        raise CommandError(conclusion.lines[0], conclusion.exit_code)


def search_with_todays_callers(
    statuses: Sequence[Status],
) -> tuple[dict[str, HarmfulRun], list[Item]]:
    """Search whether each finding can happen with the callers that today's Malachi has.

    Return the runs that harm clients by finding, and whether each result agrees with `today.toml`.
    """
    runs = {}
    items: list[Item] = []
    for status in (each for each in statuses if each.scope):
        run = find_harmful_run(status.scope, is_for_test=bool(status.promise))
        name = f"{status.finding} with today's callers"
        if status.is_in_code != bool(run):
            found = "an invariant breaks" if run else "no invariant breaks"
            reason = f"it is listed as {status.verdict} in today.toml, but {found}"
            items.append(Failed(name, f"{reason} in {status.scope}"))
            continue
        items.append(Passed(name, 1, "scope"))
        if run:
            runs[status.finding] = run
    return runs, items


def play_model_runs(subjects: Sequence[Bug | ProtocolBug]) -> tuple[dict[str, Trace], list[Item]]:
    """Play the `model_run` of each bug that has one.

    Return the counterexamples by bug, and whether each run violates a property as it should.
    """
    played = {}
    items: list[Item] = []
    for bug in (each for each in subjects if isinstance(each, Bug) and each.model_run):
        report = search(model_named(bug.model_run))
        if report.stopped_by is not None:
            raise KeyboardInterrupt
        if report.trace is None:
            reason = "it is listed in bugs.toml, but its run violates no property"
            items.append(Failed(bug.name, reason))
        else:
            items.append(Passed(bug.name, 1, "scripted run"))
            played[bug.name] = report.trace
    return played, items


def write_exunit_tests(statuses: Sequence[Status], folder: Path) -> Exit:
    """Write an ExUnit test to `folder` for each finding that has one, and list the tests.

    Raises CommandError if a search contradicts `today.toml`, or if a file exists and differs.
    """
    tested = [each for each in statuses if each.promise]
    if not tested:
        having = ", ".join(name for name, each in STATUSES.items() if each.promise)
        raise CommandError(
            f"none of these counterexamples has a test: name some of {having}", Exit.NOTHING
        )
    runs, items = search_with_todays_callers(tested)
    require_pass(items)
    files = {output.make_folder(folder) / name: text for name, text in exunit_files(runs).items()}
    for path, text in files.items():
        if path.exists() and not (path.is_file() and path.read_bytes() == text.encode()):
            raise CommandError(f"{path} exists and differs: remove it, or name another folder")
    for path, text in files.items():
        output.write_file(path, text)
    list_exunit_tests(statuses, runs, folder)
    return Exit.OK


def list_exunit_tests(
    statuses: Sequence[Status], runs: Mapping[str, HarmfulRun], folder: Path
) -> None:
    """Print which findings got an ExUnit test, which did not, and how to run the tests."""
    protocol_bugs = [each for each in RANKED_PROTOCOL_BUGS if runs.keys() & each.variants]
    for protocol_bug in protocol_bugs:
        say(
            f"{protocol_bug.name:<20}"
            f"{', '.join(each for each in protocol_bug.variants if each in runs)}"
        )
    for each in (each for each in statuses if not each.promise and len(statuses) < len(STATUSES)):
        say(f"{each.finding} has no test. It is {each.in_words}")
    for bug in BUGS.values() if len(statuses) == len(STATUSES) else ():
        if bug.protocol_bug not in protocol_bugs:
            where = "its test is in its report" if server_test(bug) else "no ExUnit test"
            say(f"{bug.name:<20}{where}: see `findings {bug.name} --issue`")
    if unreached := [each for each in runs if not STATUSES[each].is_reachable]:
        say(f"{', '.join(unreached)}: the flaw is in Malachi's modules, but no caller reaches it")
    said = (
        f"wrote {counted(len(runs), 'test')} for {counted(len(protocol_bugs), 'design flaw')} to"
        f" {folder}"
    )
    say(f"{said}; each test fails on the version of Malachi that we read, until its flaw is fixed")
    say(f"Run them in the checkout: mix test {quote(str(folder))}")


def protocol_bugs_json(chosen: Sequence[Finding]) -> dict[str, object]:
    """Return the JSON fields for the bugs and the violated assumptions of some findings."""
    names = {each.name for each in chosen}
    bugs = [each for each in RANKED_PROTOCOL_BUGS if names.intersection(each.variants)]
    return {
        "causes": [asdict(bug) for bug in bugs],
        "today": {
            "version": VERSION,
            "holes": {each.name: status_json(status_of(each)) for each in bugs},
            "findings": {
                name: status_json(each) for name, each in STATUSES.items() if name in names
            },
        },
        "assumed": {name: each for name, each in ASSUMED.items() if name in names},
    }


def bugs_json(chosen: Sequence[Finding], named: Sequence[Bug | ProtocolBug]) -> dict[str, object]:
    """Return the JSON fields for the bugs, named or shown by a finding, and for their repairs."""
    names = {it.name for each in chosen if (it := bug_shown_by(each.name))}
    names |= {it.name for it in named}
    bugs = [each for each in BUGS.values() if each.name in names]
    needed = {step.name for each in bugs for step in planned_repairs(each)}
    return {
        "bugs": [bug_json(each) for each in bugs],
        "fixes": fixes_json(bugs, recorded().results),
        "plan": [asdict(each) for each in PLAN.values() if each.name in needed],
    }


def bug_json(bug: Bug) -> dict[str, object]:
    """Return a bug as a JSON object, without the fields that the released schema does not allow."""
    newer = {"lines", "fix_in", "needs_first", "harm_of_fix", "not_checked", "deviating_run"}
    return {name: value for name, value in asdict(bug).items() if name not in newer}


def status_json(status: Status) -> dict[str, object]:
    """Return a JSON object that says whether a finding is real in today's Malachi, and why."""
    return {name: getattr(status, name) for name in ("verdict", "evidence", "note", "scope")}


def try_remedies(names: Sequence[str], chosen: Sequence[Finding], form: Format) -> Exit:
    """Check that each finding's remedy removes it in all its scopes, and print the results."""
    tasks = [(finding, scope) for finding in chosen for scope in remedy_scopes(finding)]
    found, untried = output.run_in_parallel(
        _try_remedy_task, tasks, lambda task: f"{task[0].name} in {task[1]}"
    )
    tried = [(tasks[index][0], closed) for index, closed in found.items()]
    for finding in (each for each in chosen if each.remedy is None and len(chosen) < len(FINDINGS)):
        output.complain(
            f"{finding.name} has no experimental fix: try `check {finding.scope} --repaired`"
        )
    items = [
        recorded_item(f"{finding.name} in {closed.scope}", "; ".join(closed.problems), "scope")
        for finding, closed in tried
    ]
    items += [*interrupted_items(untried), *items_without_remedy(names, chosen)]
    checked = Checklist(DOCUMENTED, "each experimental fix removes its counterexample", items)
    if form == "json":
        rows = [remedy_json(finding, closed) for finding, closed in tried]
        return end_with_json(checked, "remedies", {"remedies": rows, "untried": list(untried)})
    for line in remedy_lines(tried):
        say(line)
    return end_with_verdict(checked)


def items_without_remedy(names: Sequence[str], chosen: Sequence[Finding]) -> list[Untested]:
    """Return what cannot be tried. Each of the user's names needs at least one remedy to pass."""
    reason = "there is no experimental fix"
    bare = [name for name in names if not any(each.remedy for each in select_findings([name]))]
    if bare:
        return [Untested(name, reason, Exit.NOTHING) for name in bare]
    if lacking := sum(finding.remedy is None for finding in chosen):
        return [Untested(counted(lacking, "counterexample"), reason, is_optional=True)]
    return []


def _try_remedy_task(task: tuple[Finding, str]) -> RemedyResult | None:
    """Try one finding's remedy in one scope; the arguments come as one tuple."""
    return try_remedy(*task)


def remedy_lines(tried: Sequence[tuple[Finding, RemedyResult]]) -> Iterator[str]:
    """Yield each remedy, the invariants that fail with it, and its result in each scope."""
    told: set[str] = set()
    yield (
        "Each of these fixes is tried alone, and they conflict with each other. Adopt the repairs"
        " instead: malachi-model spec repairs"
    )
    for finding, closed in tried:
        if finding.name not in told and finding.remedy is not None:
            told.add(finding.name)
            yield f"{finding.name} {finding.title}  closed by: {finding.remedy.rule}"
            for each in finding.remedy.gives_up:
                yield f"  it violates {each.invariant}: {each.reason}"
            for each in finding.remedy.leaves:
                yield f"  it leaves {each.invariant} violated: {each.reason}"
        end = "as declared" if not closed.problems else "NOT AS DECLARED"
        yield f"  {closed.scope}: {counted(closed.states, 'state')}, {end}"
        yield from (f"    {problem}" for problem in closed.problems)
    bad = sum(bool(each.problems) for _, each in tried)
    said = f"experimental fixes for {counted(len(told), 'counterexample')}"
    yield f"{said}, {counted(len(tried), 'scope')} searched, {bad} not as declared"


def remedy_json(finding: Finding, closed: RemedyResult) -> dict[str, object]:
    """Return the result of one remedy in one scope as a JSON object."""
    remedy = finding.remedy
    return {
        "name": finding.name,
        "title": finding.title,
        "rule": "" if remedy is None else remedy.rule,
        "scope": closed.scope,
        "states": closed.states,
        "falls": sorted(remedy.failing_in(closed.scope, finding.scope) if remedy else ()),
        "problems": list(closed.problems),
    }


def show_searched_areas(form: Format) -> Exit:
    """Print each area of the protocol that was searched for findings.

    Each comes with its findings, and with the scopes that showed no further ones.
    """
    if form == "json":
        write_json("places", {"places": [area_json(place) for place in PLACES]})
        return Exit.OK
    for place in PLACES:
        for line in area_lines(place):
            say(line)
        say("")
    say(
        f"{counted(len(PLACES), 'area')}. To search a listed scope again and check its invariants,"
        " run `malachi-model check NAME`."
    )
    return Exit.OK


def area_lines(place: SuspectedArea) -> Iterator[str]:
    """Yield the report lines for one area of the protocol that was searched for findings."""
    yield f"{place.name}: {place.sentence}"
    for finding in (each for each in FINDINGS if each.name in place.findings):
        yield f"  found      {finding.name} {finding.title}: {finding.meaning}"
    for each in (each for each in ASSUMPTIONS if each.name in place.assumptions):
        yield f"  rests on   {each.name} {each.title}: {each.sentence}"
    for sound in place.sound:
        scope = scope_of(sound)
        closed = f" with the fix for {sound.closed_by}" if sound.closed_by else ""
        states = counted(recorded_states(sound), "state")
        yield f"  no bug in  {scope.name}{closed}, {states}: {sound.what}"
        for bound, text in scope.build().bounds.items():
            yield f"               {bound}: {text}"


def area_json(place: SuspectedArea) -> dict[str, object]:
    """Return one area of the protocol that was searched for findings, as a JSON object."""
    return {
        "name": place.name,
        "sentence": place.sentence,
        "findings": list(place.findings),
        "assumptions": list(place.assumptions),
        "sound": [
            {
                "scope": each.scope,
                "what": each.what,
                "closed_by": each.closed_by,
                "states": recorded_states(each),
                "bounds": dict(scope_of(each).build().bounds),
            }
            for each in place.sound
        ],
    }


def scope_of(sound: CleanScope) -> Scope:
    """Return the `Scope` for an entry in the list of scopes that showed no new finding."""
    scope = scope_named(sound.scope)
    assert scope is not None, f"{sound.scope} is a scope"
    return scope


def recorded_states(sound: CleanScope) -> int:
    """Return the recorded number of states of a scope that was searched and has no finding."""
    if sound.states is not None:
        return sound.states
    size = scope_of(sound).size
    assert size is not None, f"{sound.scope} is searched whole"
    return size.states


@click.command()
@click.argument("names", nargs=-1, metavar="[ASSUMPTION...]")
@click.option(
    "--checklist",
    "is_checklist",
    is_flag=True,
    help="Print the assumptions as a Markdown checklist, for reviewing a change to the server.",
)
@format_option
def assumptions(names: tuple[str, ...], is_checklist: bool, form: Format) -> int:
    """Show what goes wrong if an assumption about disks, networks or operators is false.

    The command drops one assumption at a time, and reports which invariant is then violated. If
    none is violated, it reports how many states it searched. If you name an ASSUMPTION, such as A1,
    you also see the shortest counterexample.
    """
    if is_checklist:
        if names or form == "json":
            raise CommandError("--checklist prints one page, and takes no ASSUMPTION or --format")
        say("\n".join(checklist()))
        return Exit.OK
    chosen = expectations.select_named("assumption", names, ASSUMPTIONS, assumption_named)
    searched = expectations.search_recorded([expectations.expectation_of(each) for each in chosen])
    checked = recorded_checklist(searched.checklist_items())
    if form == "json":
        rows = [
            {
                "sentence": assumption.sentence,
                "clause": assumption.rule_id,
                "without": assumption.without,
                "clients_see": assumption.clients_see,
                "law": each.caught_by,
                "states": each.states if each.trace is None else None,
                **each.as_json(),
            }
            for each in searched.caught
            for assumption in chosen
            if assumption.name == each.record.name
        ]
        content = {"assumptions": rows, "unsearched": searched.unsearched}
        return end_with_json(checked, "assumptions", content)
    print_results(searched.caught, is_told=bool(names))
    fallen = len(searched.caught) - len(searched.missed)
    say(f"{counted(len(searched.caught), 'assumption')}, {fallen} that an invariant depends on")
    return end_listing(checked)
