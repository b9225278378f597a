"""`malachi-model scopes`: lists the scopes that can be searched."""

import click

from malachi_model.checker.commands.core.shared.protocols import chosen_protocol, protocol_of
from malachi_model.checker.commands.options import Format, format_option
from malachi_model.checker.model.common.scope_levels import Level
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES
from malachi_model.checker.model.scopes.symbolic_scopes import why_not_symbolic
from malachi_model.checker.report.malachi.runs.modes import MEANINGS, mode_in_words
from malachi_model.checker.support.output import say, write_json

MARKS: dict[Level | None, str] = {
    Level.QUICK: "*",
    Level.DEEP: "+",
    Level.EXHAUSTIVE: "x",
    None: " ",
}


@click.command()
@click.option(
    "--protocol",
    type=click.Choice(("documented", "today", "repaired", "target")),
    help="List only the scopes of this protocol.",
)
@format_option
def scopes(protocol: str | None, form: Format) -> None:
    """List the scopes that `check` can search, with the size and purpose of each.

    A scope is a small cluster with limits on its nodes, records and faults, so that a search can
    visit all of its states.
    """
    chosen_protocol(protocol)  # it refuses that of a missing extension
    listed = [scope for scope in ALL_SCOPES if protocol in {None, protocol_of(scope).name}]
    if form == "json":
        write_json("scopes", {"scopes": [scope_json(scope) for scope in listed]})
        return
    width = max(len(scope.name) for scope in listed)
    mode_width = max(len(scope.mode or "") for scope in listed)
    for scope in listed:
        marks = (
            MARKS[scope.level] + "s" * bool(symmetries_of(scope)) + "d" * supports_symbolic(scope)
        )
        named = f"{scope.name:<{width}}  {scope.mode or '':<{mode_width}}"
        say(f"{marks:<2} {named}  {format_size(scope)}  {scope.sentence}")
    say("* searched by `malachi-model check`; + added by --deep, x by --exhaustive")
    if any(symmetries_of(scope) or supports_symbolic(scope) for scope in listed):
        say("s can be searched with --symmetry, d with --data symbolic")
    for mode in MEANINGS:
        if any(scope.mode == mode for scope in listed):
            say(f"mode {mode_in_words(mode)}")


def symmetries_of(scope: Scope) -> list[str]:
    """Return the names of a scope's symmetries."""
    return protocol_of(scope).symmetries_of(scope)


def supports_symbolic(scope: Scope) -> bool:
    """Return whether a scope can be searched with symbolic integers."""
    return why_not_symbolic(scope) is None


def format_size(scope: Scope) -> str:
    """Format the recorded size of a scope as a table column."""
    if scope.size is None:
        return f"{'size not known':>38}"
    size = scope.size
    return f"{size.states:>12,} states {size.transitions:>12,} steps, depth {size.depth:>2}"


def scope_json(scope: Scope) -> dict[str, object]:
    """Return the JSON listing entry for a scope."""
    size = scope.size
    return {
        "name": scope.name,
        "sentence": scope.sentence,
        "default": scope.is_searched_at(Level.QUICK),
        "level": scope.level,
        "mode": scope.mode,
        "is_target": scope.is_target,
        "findings": list(scope.findings),
        "needs": dict(scope.needs),
        "symmetries": symmetries_of(scope),
        "symbolic": supports_symbolic(scope),
        "states": None if size is None else size.states,
        "transitions": None if size is None else size.transitions,
        "depth": None if size is None else size.depth,
    }
