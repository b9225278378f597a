"""`malachi-model scopes`: lists the scopes that can be searched."""

from collections import Counter
from collections.abc import Iterator, Sequence
from textwrap import wrap

import click

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.commands.options import format_option
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import usage_of
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES
from malachi_model.checker.protocols.protocols import chosen_protocol, protocol_of
from malachi_model.checker.report.malachi.runs.modes import MEANINGS, mode_in_words
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.scope_files.scopes_file import listed_entries
from malachi_model.checker.support.output import Format, say, write_json
from malachi_model.checker.support.wording import counted
from malachi_model.reference.releases import NAMED

MARKS: dict[Level | None, str] = {
    Level.QUICK: "*",
    Level.DEEP: "+",
    Level.EXHAUSTIVE: "x",
    None: " ",
}
FAMILIES = {
    "client-*": "a whole cluster that follows a script",
    "open-*": "a whole cluster, with any few operations and faults",
    "target-*": "the target protocol, our redesign",
    "fencecore-*": "a single fence, for comparison with other model checkers",
    "others": "one mechanism each, such as roll-raft, split-raft or race",
}


@click.command()
@click.option(
    "--protocol",
    type=click.Choice(("documented", *NAMED, "repaired", "target")),
    help="List only the scopes of this protocol.",
)
@click.option("--all", "shows_all", is_flag=True, help="List each scope, with its mode and size.")
@format_option
def scopes(protocol: str | None, form: Format, shows_all: bool = False) -> None:
    """List the scopes that `check` can search: the machine's budgets, and the other families.

    A scope is a small cluster with limits on its nodes, records and faults, so that a search can
    visit all of its states. With --all, --protocol or JSON, each scope is listed.
    """
    chosen = chosen_protocol(protocol)  # it refuses that of a missing extension
    listed = [it for it in ALL_SCOPES if chosen is None or chosen.name == protocol_of(it).name]
    if form == "json":
        write_json("scopes", {"scopes": [scope_json(scope) for scope in listed]})
        return
    if not (shows_all or protocol):
        say("\n".join(overview_lines(listed)))
        return
    # A budget that is spelt out has a long name, which should not widen every other row.
    named = [scope for scope in listed if not scope.name.startswith("machine:")]
    width = max((len(scope.name) for scope in named), default=0)
    mode_width = max(len(scope.mode or "") for scope in listed)
    for scope in listed:
        marks = (
            MARKS[scope.level] + "s" * bool(symmetries_of(scope)) + "d" * supports_symbolic(scope)
        )
        title = f"{scope.name:<{width}}  {scope.mode or '':<{mode_width}}"
        say(f"{marks:<2} {title}  {format_size(scope)}  {scope.sentence}")
    say("* searched by `malachi-model check`; + added by --deep, x by --exhaustive")
    if any(symmetries_of(scope) or supports_symbolic(scope) for scope in listed):
        say("s can be searched with --symmetry, d with --data symbolic")
    for mode in MEANINGS:
        if any(scope.mode == mode for scope in listed):
            say(f"mode {mode_in_words(mode)}")


def overview_lines(listed: Sequence[Scope]) -> Iterator[str]:
    """Yield a line for each budget of the machine, and one for each other family of scopes."""
    yield "The machine's budgets say how often each request, timer or fault may happen:"
    with_timers, with_modules = [], []
    for name, entry in listed_entries().items():
        if "any" in entry.get("budget", {}).values():
            with_timers.append(name)
        elif any(map(usage_of, entry.get("budget", ()))):
            with_modules.append(name)
        elif "budget" in entry and name.removeprefix("machine-") not in BUGS:
            yield f"  {name:<17} {','.join(f'{key}={n}' for key, n in entry['budget'].items())}"
    yield f"These have fair timers, and check liveness: {', '.join(with_timers)}."
    optional = f"These have optional modules: {', '.join(with_modules)}."
    yield from wrap(optional, 100, break_on_hyphens=False)
    yield "For the budget that shows a known bug, see `malachi-model findings NAME`."
    yield from ("", "The other scopes:")
    prefixes = (f"{scope.name.partition('-')[0]}-*" for scope in listed if not scope.machine)
    counts = Counter(prefix if prefix in FAMILIES else "others" for prefix in prefixes)
    for family, purpose in FAMILIES.items():
        if counts[family]:
            yield f"  {family:<12} {counted(counts[family], 'scope'):>12}  {purpose}"
    yield ""
    yield "Search a budget:      malachi-model check machine-heal --protocol today"
    yield "Search your own:      malachi-model check machine:produce=1,roll=1"
    yield "List all, with sizes: malachi-model scopes --all"


def symmetries_of(scope: Scope) -> list[str]:
    """Return the names of a scope's symmetries."""
    return protocol_of(scope).symmetries_of(scope)


def supports_symbolic(scope: Scope) -> bool:
    """Return whether a scope can be searched with symbolic integers."""
    return scope.machine is not None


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
