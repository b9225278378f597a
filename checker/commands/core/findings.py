"""`malachi-model findings` and `assumptions`: where the protocol breaks, and what it relies on."""

from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path
from shlex import quote

import click

from malachi_model.checker.commands.options import FOLDER, Format, format_option, out_option
from malachi_model.checker.model.defects.defects import CORRECTED
from malachi_model.checker.model.findings.assumptions import ASSUMPTIONS, assumption_named
from malachi_model.checker.model.findings.findings import (
    FINDINGS,
    Finding,
    RemedyResult,
    finding_named,
    remedy_scopes,
    try_remedy,
)
from malachi_model.checker.model.findings.holes import ASSUMED
from malachi_model.checker.model.findings.suspicions import PLACES, CleanScope, SuspectedArea
from malachi_model.checker.model.findings.today import HOLES, STATUSES, VERSION, Status, status_of
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report import expectations
from malachi_model.checker.report.checklist import checklist
from malachi_model.checker.report.expectations import write_text
from malachi_model.checker.report.exunit.elixir_files import exunit_files
from malachi_model.checker.report.exunit.todays_runs import HarmfulRun, shortest_run
from malachi_model.checker.report.hole_overview import overview
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit, worst
from malachi_model.checker.support.output import say, write_json
from malachi_model.checker.support.wording import counted


@click.command()
@click.argument("names", nargs=-1, metavar="[FINDING...]")
@click.option("--all", "is_whole", is_flag=True, help="Describe every hole in full.")
@click.option(
    "--remedies",
    "are_closed",
    is_flag=True,
    help="Confirm the cause of each finding: search again with its remedy, the smallest rule"
    " change that removes it. Remedies are experiments, and conflict with each other.",
)
@click.option(
    "--places",
    "is_account",
    is_flag=True,
    help="List the areas of the protocol that were searched for holes, with the results.",
)
@click.option(
    "--exunit",
    "tests",
    type=FOLDER,
    metavar="DIR",
    help="Write a failing ExUnit test for each finding that is real in Malachi into this folder,"
    " such as test/holes of a checkout. `mix test` runs them.",
)
@out_option
@format_option
def findings(
    names: tuple[str, ...],
    is_whole: bool,
    are_closed: bool,
    is_account: bool,
    tests: Path | None,
    folder: Path | None,
    form: Format,
) -> int:
    """List the holes of the documented protocol, first those that are real in Malachi.

    A hole is a flaw of the protocol, and a finding is one run that shows it. FINDING is a finding
    (F6) or a hole (expired-range, for all its findings). You then see the shortest run, and the
    clauses that allow each step.

    Every finding that is shown is searched again, and the command fails if a result differs from
    the recorded one. That takes about 10 seconds on two cores.
    """
    if tests is not None and (is_account or are_closed or is_whole or folder or form == "json"):
        raise CommandError("--exunit writes tests, and takes FINDING alone: leave out the others")
    if is_account:
        if names or folder is not None or are_closed:
            said = "--places tells all places, and takes no FINDING, --remedies or --out"
            raise CommandError(said)
        return show_searched_areas(form)
    for name in sorted(CORRECTED.keys() & map(str.upper, names)):
        said = f"{name} was a bug in the reference, and is corrected"
        raise CommandError(f"{said}: `malachi-model defects {CORRECTED[name]}` shows its run")
    variants = {hole.name: tuple(hole.variants) for hole in HOLES}
    names = tuple(each for name in names for each in variants.get(name.lower(), (name,)))
    chosen = expectations.select_named("finding", names, FINDINGS, finding_named)
    if are_closed:
        if folder is not None:
            raise CommandError("--remedies keeps no counterexamples: leave out --out")
        return try_remedies(chosen, form)
    statuses = [STATUSES[each.name] for each in chosen if each.name in STATUSES]
    if tests is not None:
        return write_exunit_tests(statuses, tests)
    searched = expectations.search_recorded([expectations.record_of(each) for each in chosen])
    is_listed = searched.unsearched or search_with_todays_callers(statuses) is not None
    code = worst([searched.exit, Exit.OK if is_listed else Exit.BROKEN])
    expectations.save_counterexamples(searched.caught, folder)
    if form == "json":
        content = {"gone": searched.missed, "unsearched": searched.unsearched}
        write_json("findings", {"findings": searched.rows(), **content, **holes_json(chosen)})
        return code
    for line in () if names else overview(is_whole=is_whole):
        say(line)
    write_text([each for each in searched.caught if names or each.problem], is_told=bool(names))
    gone = f", {len(searched.missed)} no longer found" if searched.missed else ""
    say(f"{counted(len(searched.caught), 'finding')} reproduced{gone}")
    return code


def search_with_todays_callers(statuses: Sequence[Status]) -> dict[str, HarmfulRun] | None:
    """Search whether each finding can happen with the callers that today's Malachi has.

    Return the runs that harm clients, keyed by finding. If a result contradicts `today.toml`, print
    that and return None.
    """
    searched = (each for each in statuses if each.scope)
    runs = {it.finding: shortest_run(it.scope, is_for_test=bool(it.promise)) for it in searched}
    wrong = [
        STATUSES[name] for name, run in runs.items() if STATUSES[name].is_reachable != bool(run)
    ]
    for each in wrong:
        found = "no invariant breaks" if each.is_reachable else "an invariant breaks"
        output.complain(
            f"{each.finding} is listed as {each.verdict} in today.toml, but {found} in {each.scope}"
        )
    return None if wrong else {name: run for name, run in runs.items() if run}


def write_exunit_tests(statuses: Sequence[Status], folder: Path) -> Exit:
    """Write each testable finding's run as an ExUnit test; BROKEN if `today.toml` is wrong."""
    tested = [each for each in statuses if each.promise]
    if not tested:
        having = ", ".join(name for name, each in STATUSES.items() if each.promise)
        raise CommandError(
            f"none of these findings has a test: name some of {having}", Exit.NOTHING
        )
    runs = search_with_todays_callers(tested)
    if runs is None:
        return Exit.BROKEN
    files = {output.make_folder(folder) / name: text for name, text in exunit_files(runs).items()}
    for path, text in files.items():
        if path.exists() and not (path.is_file() and path.read_bytes() == text.encode()):
            raise CommandError(f"{path} exists and differs: remove it, or name another folder")
    for path, text in files.items():
        output.write_file(path, text)
    holes = [each for each in HOLES if runs.keys() & each.variants]
    for hole in holes:
        say(f"{hole.name:<20}{', '.join(each for each in hole.variants if each in runs)}")
    for each in (each for each in statuses if not each.promise and len(statuses) < len(STATUSES)):
        say(f"{each.finding} has no test. It is {each.in_words}")
    for hole in HOLES if len(statuses) == len(STATUSES) else ():
        if status_of(hole).is_reachable and hole not in holes:
            say(f"{hole.name:<20}no test: {status_of(hole).in_words}")
    said = f"wrote {counted(len(runs), 'test')} for {counted(len(holes), 'hole')} to {folder}"
    say(f"{said}; each fails on Malachi {VERSION} until its hole is closed")
    say(f"Run them in the checkout: mix test {quote(str(folder))}")
    return Exit.OK


def holes_json(chosen: Sequence[Finding]) -> dict[str, object]:
    """Return the JSON fields for the holes and the violated assumptions of some findings."""
    names = {each.name for each in chosen}
    holes = [each for each in HOLES if names.intersection(each.variants)]
    return {
        "causes": [asdict(cause) for cause in holes],
        "today": {
            "version": VERSION,
            "holes": {each.name: status_json(status_of(each)) for each in holes},
            "findings": {
                name: status_json(each) for name, each in STATUSES.items() if name in names
            },
        },
        "assumed": {name: each for name, each in ASSUMED.items() if name in names},
    }


def status_json(status: Status) -> dict[str, object]:
    """Return a JSON object that says whether a finding is real in today's Malachi, and why."""
    return {name: getattr(status, name) for name in ("verdict", "evidence", "note", "scope")}


def try_remedies(chosen: Sequence[Finding], form: Format) -> Exit:
    """Check that each finding's remedy removes it in all its scopes, and print the results.

    The searches run on two cores, and stop at an interrupt.
    """
    tasks = [(finding, scope) for finding in chosen for scope in remedy_scopes(finding)]
    found, untried = output.run_in_parallel(
        _try_remedy_task, tasks, lambda task: f"{task[0].name} in {task[1]}"
    )
    tried = [(tasks[index][0], closed) for index, closed in found.items()]
    for finding in (each for each in chosen if each.remedy is None and len(chosen) < len(FINDINGS)):
        output.complain(f"{finding.name} has no remedy: try `check {finding.scope} --repaired`")
    if form == "json":
        rows = [remedy_json(finding, closed) for finding, closed in tried]
        write_json("remedies", {"remedies": rows, "untried": list(untried)})
    else:
        for line in remedy_lines(tried):
            say(line)
    if any(each.problems for _, each in tried):
        return Exit.BROKEN
    if untried:
        return Exit.UNFINISHED
    return Exit.OK if tried else Exit.NOTHING


def _try_remedy_task(task: tuple[Finding, str]) -> RemedyResult | None:
    """Try one finding's remedy in one scope; the arguments come as one tuple."""
    return try_remedy(*task)


def remedy_lines(tried: Sequence[tuple[Finding, RemedyResult]]) -> Iterator[str]:
    """Yield each remedy, the invariants that fail with it, and its result in each scope."""
    told: set[str] = set()
    yield "These rules are tried alone, and conflict. Adopt the repairs: malachi-model spec repairs"
    for finding, closed in tried:
        if finding.name not in told and finding.remedy is not None:
            told.add(finding.name)
            yield f"{finding.name} {finding.title}  closed by: {finding.remedy.rule}"
            for each in finding.remedy.gives_up:
                yield f"  it breaks {each.law}: {each.reason}"
            for each in finding.remedy.leaves:
                yield f"  it leaves {each.law} broken: {each.reason}"
        end = "as declared" if not closed.problems else "NOT AS DECLARED"
        yield f"  {closed.scope}: {counted(closed.states, 'state')}, {end}"
        yield from (f"    {problem}" for problem in closed.problems)
    bad = sum(bool(each.problems) for _, each in tried)
    said = f"remedies of {counted(len(told), 'finding')}"
    yield f"{said}, {counted(len(tried), 'world')} searched, {bad} not as declared"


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
        f"{counted(len(PLACES), 'place')}. `malachi-model check NAME` searches a scope that is"
        " named whole, counts its states, and judges its invariants again."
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
        closed = f" with the rule that closes {sound.closed_by}" if sound.closed_by else ""
        states = counted(recorded_states(sound), "state")
        yield f"  sound      {scope.name}{closed}, {states}: {sound.what}"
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
    """Return the recorded number of states of a scope whose search showed no new finding."""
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
    """Drop each assumption about disks, networks or operators, and show which invariant fails.

    ASSUMPTION is an id such as A1; you then also see its shortest counterexample. If no invariant
    fails, you see how many states were searched.
    """
    if is_checklist:
        if names or form == "json":
            raise CommandError("--checklist prints one page, and takes no ASSUMPTION or --format")
        say("\n".join(checklist()))
        return Exit.OK
    chosen = expectations.select_named("assumption", names, ASSUMPTIONS, assumption_named)
    searched = expectations.search_recorded([expectations.record_of(each) for each in chosen])
    if form == "json":
        rows = [
            {
                "sentence": assumption.sentence,
                "clause": assumption.clause,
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
        write_json("assumptions", {"assumptions": rows, "unsearched": searched.unsearched})
    else:
        write_text(searched.caught, is_told=bool(names))
        fallen = len(searched.caught) - len(searched.missed)
        say(f"{counted(len(searched.caught), 'assumption')}, {fallen} that an invariant depends on")
    return searched.exit
