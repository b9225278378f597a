"""`malachi-model`: the command line."""

import gc
import os
import sys
from collections.abc import Sequence
from io import TextIOWrapper
from types import MappingProxyType

import click

from malachi_model.checker.commands.options import ALL_COMMANDS, LazyGroup
from malachi_model.checker.registry import COMMANDS as ADDED
from malachi_model.checker.support.checkouts import INSTALLED, ignored_edited_file
from malachi_model.checker.support.exits import PROGRAM, CommandError, Exit, error_line, worst
from malachi_model.checker.support.output import complain, flush_streams
from malachi_model.checker.support.overwrites import FILES
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.report_files import ReportFiles, mention_ignored_fixes

STRIPS_DOCSTRINGS = 2
"""The optimisation level at which Python removes docstrings. The invariants need theirs."""


def print_version(context: click.Context, _option: click.Parameter, is_asked: bool) -> None:
    """If `is_asked`, print the installed version, or `(not installed)`, and exit."""
    if not is_asked or context.resilient_parsing:
        return
    from importlib.metadata import PackageNotFoundError, version  # noqa: PLC0415 - slow, and rare

    try:
        found = version(PROGRAM)
    except PackageNotFoundError:
        found = "(not installed)"
    click.echo(f"{PROGRAM} {found}")
    context.exit()


def print_all_commands(context: click.Context, _option: click.Parameter, is_asked: bool) -> None:
    """If `is_asked`, print the help with every command, and exit."""
    if is_asked and not context.resilient_parsing:
        context.meta[ALL_COMMANDS] = True
        click.echo(context.get_help())
        context.exit()


PLACES = {
    **{name: f"core.{name}:{name}" for name in ("check", "defects", "findings", "scopes")},
    "explain": "core.explain:explain",
    "simulate": "core.simulate:simulate_command",
    "judge": "core.judge:judge",
    "spec": "core.spec:spec_command",
    "schema": "core.spec:schema",
    "prove": "core.prove:prove",
    "conform": "conform.group:conform",
}
"""The module in this package and the function of each command of the core."""

GROUPS = MappingProxyType(
    {
        "Check the invariants": {
            "check": "Look for invariant violations, by exhaustive search and random runs.",
            "scopes": "List the budgets and other scopes that `check` can search.",
            "simulate": "Check the invariants in random runs of a larger cluster.",
            "compare": "Show how two versions of the specification differ.",
            "prove": "Prove invariants for every offset and size, with Z3.",
        },
        "Read the specification": {
            "explain": "Explain a function, term, rule, invariant, bug or scope.",
            "spec": "Read or search the specification.",
            "explore": "Take a lesson, or step through a protocol in a browser.",
            "site": "Build the specification and the manual as a web site.",
        },
        "Test an implementation": {
            "conform": "Test your own node or running cluster against the specification.",
            "judge": "Check a saved run, a client history or an event log.",
        },
        "See what we found": {
            "findings": "List the bugs that Malachi has today, and the five that matter most.",
            "assumptions": "Show what breaks if a disk, a network or an operator fails.",
        },
        "Try our redesign": {
            "serve": "Run a real cluster of the target protocol on this machine.",
        },
        "For other tools": {
            "graph": "Write the states of a scope as DOT, GraphML or JSON.",
            "schema": "Print the JSON Schema of a file format or an output.",
        },
        "For maintainers": {
            "defects": "Inject bugs on purpose, and show which invariant catches each.",
            "mutants": "Make small changes to the code, and check that each is caught.",
            "draw": "Write every generated picture as a file.",
        },
    }
)
"""The commands as the help groups and describes them."""
COMMON = frozenset(
    {"check", "scopes", "simulate", "compare", "prove"}
    | {"explain", "spec", "explore", "conform", "judge", "findings"}
)
"""The commands that `--help` lists. `--help-all` lists the others too."""

COMMANDS = {name: f"{__package__}.{place}" for name, place in PLACES.items()} | ADDED.places()
"""The import path of every command, by name."""
OF_ANY_CHECKOUT = frozenset({"compare", "schema"})
"""The commands that may run in a checkout whose model differs from this program's.

`compare` loads the checkout's own rules, and `schema` uses none.
"""
READING_FIXES = frozenset({"check", "conform", "findings"})
"""The commands that apply the setting `fixed`, or say themselves that they do not."""
UNAFFECTED_BY_FIXES = frozenset({"draw", "explain", "schema", "scopes", "serve", "site", "spec"})
"""The commands that give no verdict on Malachi's protocol."""

INTRODUCTION = """The model-checked reference of Malachi.Broker, the frontend of the Malachi log.

It is one small state machine. A budget says how often each action may happen, and `check` tries
every order. The first of these budgets holds, and the second loses a record:

\b
  malachi-model check machine:produce=1,roll=1
  malachi-model check machine:produce=2,roll=1

\b
Check all invariants in CI, read the specification, or test your frontend:
  malachi-model check --junit report.xml
  malachi-model explain record_seal
  malachi-model conform init --lang python my-frontend

\b
See more budgets, the bugs that we found, and the manual:
  malachi-model scopes
  malachi-model findings
  malachi-model spec docs/index.md

With --protocol, you choose Malachi as `documented`, as it is built `today`, or `repaired` with our
fixes. Each command has its own --help.
"""


@click.group(
    cls=LazyGroup,
    help=INTRODUCTION,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=print_version,
    help="Show the version and exit.",
)
@click.option(
    "--help-all",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=print_all_commands,
    help="List every command and exit.",
)
def cli() -> None:
    """Refuse to run in a checkout whose edits it would ignore, and mention ignored fixes."""
    command = click.get_current_context().invoked_subcommand
    if command and command not in READING_FIXES | UNAFFECTED_BY_FIXES:
        mention_ignored_fixes(command)
    is_free = command in OF_ANY_CHECKOUT
    if not is_free and (edit := ignored_edited_file()):
        raise CommandError(
            f"{edit} is not what would run: this command is installed from {INSTALLED}."
            " To use this checkout, run `make setup` in it, and then its .venv/bin/malachi-model."
            " To use the installed copy, leave the checkout"
        )


assert isinstance(cli, LazyGroup)
cli.places = COMMANDS
cli.groups = GROUPS
cli.expected = frozenset(name for group in GROUPS.values() for name in group)
cli.common = COMMON
cli.nested = ("conform",)
cli.ending = (
    "Exit codes: 0 as expected; 1 a violated invariant, a mismatch or an unrecorded change; 2 bad"
    " arguments or input; 3 undecided; 4 a limit was reached; 5 nothing was selected;"
    " 70 internal error."
)


def run(arguments: Sequence[str]) -> int:
    """Run one command, flush its output, and return its exit code; lost output is a failure."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")
    with FILES.watching():
        codes = [run_command(arguments)]
    trouble = flush_streams()
    if isinstance(trouble, BrokenPipeError):
        # Whoever read the output has gone: the report did not arrive, so this is no success.
        codes.append(Exit.UNFINISHED)
    elif trouble is not None:
        complain(f"standard output cannot be written ({trouble.strerror}): the report is lost")
        codes.append(Exit.USAGE)
    return worst(codes)


def run_command(arguments: Sequence[str]) -> Exit:
    """Run one command and return its exit code; print any error on standard error."""
    if sys.flags.optimize >= STRIPS_DOCSTRINGS:
        complain("PYTHONOPTIMIZE=2 strips the sentences of the invariants: unset it")
        return Exit.USAGE
    REQUEST.has_cut_shrinking = False  # a program may run several commands
    reports = ReportFiles(arguments)
    try:
        reports.outdate()
        with cli.make_context(PROGRAM, list(arguments), obj=reports) as context:
            return Exit(cli.invoke(context) or Exit.OK)
    except click.exceptions.Exit as end:
        return Exit(end.exit_code)
    except MemoryError:
        pass  # its traceback holds on to all that filled the memory, until this block ends
    except BaseException as error:  # also SystemExit: a rule must not choose the exit code
        from malachi_model.checker.report.error_reports import error_report, show_error  # noqa: PLC0415 - slow to import

        report = error_report(error)
        is_unexpected = report.code is Exit.INTERNAL or report.rule is not None
        reports.record_error(report.text, may_create=is_unexpected or "check" in arguments[:1])
        if is_unexpected and os.environ.get("MALACHI_MODEL_DEBUG"):
            if isinstance(error, SystemExit):
                raise RuntimeError(report.line) from error
            raise
        show_error(report)
        return report.code
    gc.unfreeze()
    gc.collect()
    line, code = error_line(MemoryError())
    reports.record_error(line, may_create="check" in arguments[:1])
    complain(line)
    return code
