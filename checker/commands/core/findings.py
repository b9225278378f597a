"""`malachi-model findings`: lists Malachi's bugs, and reproduces their counterexamples."""

from collections.abc import Mapping
from pathlib import Path

import click

from malachi_model.checker.check.configured_fixes import configured_fixes
from malachi_model.checker.commands.options import FOLDER, config_option, format_option, out_option
from malachi_model.checker.findings.areas import (
    show_searched_areas,
)
from malachi_model.checker.findings.exunit import (
    write_exunit_tests,
)
from malachi_model.checker.findings.here import show_bugs_here
from malachi_model.checker.findings.remedies import (
    try_remedies,
)
from malachi_model.checker.findings.reports import (
    reproduce_and_show,
    show_bug_report,
    show_fixes,
    show_notes,
    show_plan,
)
from malachi_model.checker.findings.selection import (
    bug_named,
    select_counterexamples,
)
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import Format
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.report_files import default_configuration


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME...]")
@click.option(
    "--all",
    "is_whole",
    is_flag=True,
    help="Explain the ranking, describe each bug with its counterexamples, and include the design"
    " flaws that Malachi has fixed or cannot trigger. If NAME is a bug, show all of its"
    " places, options and counterexamples.",
)
@click.option(
    "--here",
    "is_here",
    is_flag=True,
    help="Say which bugs the compiled checkout of Malachi in the current folder has, and at which"
    " lines. It plays each bug's stored schedule on the real servers, and fails if a bug shows.",
)
@click.option(
    "--plan",
    "is_plan",
    is_flag=True,
    help="List the small fixes that we have tried together in Malachi, in their order.",
)
@click.option(
    "--issue",
    "is_issue",
    is_flag=True,
    help="Print a report on one bug in Markdown, for Malachi's issue tracker. It sends nothing.",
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
    help="Write ExUnit tests that show the bugs, or the named ones, on whole nodes. Choose a folder"
    " in your checkout of Malachi, such as test/holes, and run `mix test test/holes`. A plain"
    " `mix test` leaves them out. With the setting `fixed`, the tests of open bugs are skipped.",
)
@config_option
@out_option
@format_option
@METER.running("searching for the counterexamples")
def findings(
    names: tuple[str, ...],
    is_whole: bool,
    is_here: bool,
    is_plan: bool,
    is_issue: bool,
    are_closed: bool,
    is_account: bool,
    tests: Path | None,
    folder: Path | None,
    form: Format,
    config: Path | None = None,
) -> int:
    """List the bugs that Malachi has today, and the five that matter most.

    If NAME is a bug or design flaw, such as expired-range, the command shows where it is and how to
    repair it. With --out, it also draws the bug's counterexample as NAME.svg. If NAME is the id of
    a counterexample, such as F6, the command shows its steps and the rules that allow each step.

    The plain list needs no search. With NAME, --all, --out or --format json, the command searches
    for the counterexamples again, which takes about 10 seconds on two cores. It fails if a result
    differs from the recorded one.
    """
    modes = {"--exunit": tests is not None, "--plan": is_plan, "--issue": is_issue}
    modes["--here"] = is_here
    others = (is_account, are_closed, is_whole, folder, is_here and config)
    forbid_mixing(modes, has_others=any(others))
    forbid_json(modes, form)
    if is_here:
        # The code itself says what it has fixed, so the setting `fixed` is not read.
        return show_bugs_here([*map(bug_named, names)], Path(), form)
    declared = configured_fixes(config)
    fixed = NO_FIXES if declared is None else declared
    if fixed and tests is None:
        ignoring = (is_issue, are_closed, is_account, is_plan and form != "text")
        show_fixes(fixed, config, form, is_ignored=any(ignoring))
    else:
        show_notes(fixed)
    if is_plan or is_issue:
        return show_plan(names, form) if is_plan else show_bug_report(names)
    if is_account:
        if names or folder is not None or are_closed:
            said = "--places lists all areas, and takes no NAME, --remedies or --out"
            raise CommandError(said)
        return show_searched_areas(form)
    if tests is not None:
        checkout = (config or default_configuration() or Path()).parent
        return write_exunit_tests([*map(bug_named, names)], tests, declared, checkout)
    chosen = select_counterexamples(names)
    if are_closed:
        if folder is not None:
            raise CommandError("--remedies keeps no counterexamples: leave out --out")
        return try_remedies(names, chosen, form)
    return reproduce_and_show(names, chosen, folder, form, is_whole=is_whole, fixed=fixed)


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
