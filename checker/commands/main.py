"""`malachi-model`: the command line."""

import os
import sys
from collections.abc import Sequence
from io import TextIOWrapper
from types import MappingProxyType

import click

from malachi_model.checker.checkouts import INSTALLED, unused_edit
from malachi_model.checker.commands.options import OnDemand
from malachi_model.checker.exits import PROGRAM, CommandError, Exit, explained, worst
from malachi_model.checker.output import complain, settle

STRIPS_DOCSTRINGS = 2
"""The optimisation level at which Python strips docstrings, which invariants need."""


def say_version(context: click.Context, _option: click.Parameter, is_asked: bool) -> None:
    """Print the installed version, or `(not installed)` when running from plain source."""
    if not is_asked or context.resilient_parsing:
        return
    from importlib.metadata import PackageNotFoundError, version  # noqa: PLC0415 - slow, and rare

    try:
        found = version(PROGRAM)
    except PackageNotFoundError:
        found = "(not installed)"
    click.echo(f"{PROGRAM} {found}")
    context.exit()


PLACES = MappingProxyType(
    {
        "simulate": "malachi_model.checker.commands.states:simulate_command",
        "graph": "malachi_model.checker.commands.states:graph_command",
        "assumptions": "malachi_model.checker.commands.findings:assumptions",
        "replay": "malachi_model.checker.commands.runs:replay",
        "schema": "malachi_model.checker.commands.spec:schema",
        "draw": "malachi_model.checker.commands.site:draw",
        "run": "malachi_model.checker.commands.runs:run_command",
        "conform": "malachi_model.checker.commands.conform.group:conform",
        "spec": "malachi_model.checker.commands.spec:spec_command",
    }
)
"""The import path of each command whose module or function is not named after it."""

GROUPS = MappingProxyType(
    {
        "Check the invariants": {
            "check": "Search every state of the model, and judge every invariant.",
            "compare": "Show what a change of the specification allows and forbids.",
            "prove": "Prove the invariants for every offset and size, with Z3.",
            "simulate": "Walk through one scope at random.",
            "scopes": "List the scopes that can be searched, with their sizes.",
        },
        "Read the protocol": {
            "explore": "Walk through the protocol step by step, or take a lesson.",
            "spec": "Show a chapter, a clause, or the clauses that speak of a word.",
            "explain": "Explain an invariant, with the run that breaks it.",
            "findings": "Show where the documented protocol breaks its own promises.",
            "defects": "Put known faults into the model, and see which invariant falls.",
            "assumptions": "Show what breaks when a disk, a network or a person fails.",
            "site": "Write the specification as a web site.",
        },
        "Test an implementation": {
            "conform": "Test a broker in any language, or the history of a cluster.",
            "cluster": "Run a whole cluster with faults under one seed.",
            "judge": "Hold the event log of a running cluster to the specification.",
            "run": "Play a run that is written down, and judge it.",
            "replay": "Compare recorded calls of a broker with the reference.",
        },
        "For other tools": {
            "graph": "Write the states of a scope as DOT, GraphML or JSON.",
            "schema": "Print the JSON Schema of a file format or an output.",
        },
        "For maintainers, in a checkout": {
            "mutants": "Change the reference line by line, and see that a test notices.",
            "draw": "Write every picture as a file.",
        },
    }
)
"""Every command with its one-line description, grouped by purpose for the help text."""

COMMANDS = MappingProxyType(
    {
        name: PLACES.get(name, f"malachi_model.checker.commands.{name}:{name}")
        for group in GROUPS.values()
        for name in group
    }
)
"""The import path of every command, by name."""
OF_MODELS = frozenset({"check", "prove", "simulate", "defects", "findings", "assumptions"})
"""The commands that warn if they run installed code instead of the edited checkout."""


@click.group(
    cls=OnDemand, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100}
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=say_version,
    help="Show the version and exit.",
)
def cli() -> None:
    """The model-checked reference implementation of Malachi's broker frontend.

    Begin with `malachi-model check`, `malachi-model spec` or `malachi-model conform --help`.
    """
    if click.get_current_context().invoked_subcommand in OF_MODELS and (edit := unused_edit()):
        complain(
            f"{edit} is not what runs: this command is installed from {INSTALLED}."
            " To use this checkout, run `make setup` in it, and then its .venv/bin/malachi-model"
        )


assert isinstance(cli, OnDemand)
cli.places = COMMANDS
cli.groups = GROUPS
cli.ending = (
    "Exit codes: 0 as expected; 1 an invariant is broken or an implementation is wrong; 2 bad"
    " arguments or input; 3 undetermined; 4 a limit was reached; 5 nothing was selected;"
    " 70 internal error."
)


def run(arguments: Sequence[str]) -> int:
    """Run one command and return its exit code; any error is one line on standard error."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")
    codes = [outcome(arguments)]
    trouble = settle()
    if isinstance(trouble, BrokenPipeError):
        # Whoever read the output has gone: the report did not arrive, so this is no success.
        codes.append(Exit.UNFINISHED)
    elif trouble is not None:
        complain(f"standard output cannot be written ({trouble.strerror}): the report is lost")
        codes.append(Exit.USAGE)
    return worst(codes)


def outcome(arguments: Sequence[str]) -> Exit:
    """Run one command and return its exit code."""
    if sys.flags.optimize >= STRIPS_DOCSTRINGS:
        complain("PYTHONOPTIMIZE=2 strips the sentences of the invariants: unset it")
        return Exit.USAGE
    try:
        with cli.make_context(PROGRAM, list(arguments)) as context:
            return Exit(cli.invoke(context) or Exit.OK)
    except click.exceptions.Exit as end:
        return Exit(end.exit_code)
    except (Exception, KeyboardInterrupt) as error:
        line, code = explained(error)
        if code is Exit.INTERNAL and os.environ.get("MALACHI_MODEL_DEBUG"):
            raise
        complain(line, error.details if isinstance(error, CommandError) else ())
        return code
