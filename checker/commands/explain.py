"""`malachi-model explain`: describes an invariant, defect or finding, with its counterexample."""

from io import StringIO
from typing import Literal

import click

from malachi_model.checker.commands.options import formats
from malachi_model.checker.exits import CommandError
from malachi_model.checker.output import is_watched, say, write_json
from malachi_model.checker.pages.explanations import (
    Explanation,
    explanation_of,
    known_names,
    laws_about,
)
from malachi_model.checker.pages.recorded import record_of, search_recorded
from malachi_model.checker.pages.stories import Told, as_json, drawn, markdown, plain, told_of
from malachi_model.checker.wording import unknown
from malachi_model.spec.clauses import clauses

Form = Literal["text", "json", "mermaid", "markdown"]


@click.command()
@click.argument("name")
@formats(
    "text",
    "json",
    "mermaid",
    "markdown",
    said="Text for people, one JSON object, the sequence diagram alone, or a page in Markdown.",
)
def explain(name: str, form: Form) -> int:
    """Explain an invariant, a fault (D02) or a finding (F5), by the name that other commands print.

    NAME may also be a clause that exactly one invariant covers. You see the clause, the functions
    that keep it, and the shortest run that breaks it, with a sequence diagram.
    """
    about = laws_about(name)
    found = explanation_of(name) or (explanation_of(about[0]) if len(about) == 1 else None)
    if found is None:
        raise nothing_named(name, about)
    searched = search_recorded([] if found.shown_by is None else [record_of(found.shown_by)])
    told = Told()
    for each in searched.caught:
        told = told if each.trace is None else told_of(found, each.record, each.trace)
    match form:
        case "json":
            write_json("explain", as_json(found, told))
        case "mermaid":
            say(told.diagram, nl=False)
        case "markdown":
            say(markdown(found, told), nl=False)
        case "text":
            write_text(found, told)
    return searched.exit


def nothing_named(name: str, about: tuple[str, ...]) -> CommandError:
    """Return the error for a name that cannot be explained.

    For a clause or a property, the message lists its invariants.
    """
    wanted = name.upper()
    if about:
        names = ", ".join(about)
        return CommandError(f"{wanted} has {len(about)} invariants, so name one of them: {names}")
    if any(wanted == each.id or wanted in each.properties for each in clauses()):
        return CommandError(
            f"no invariant is about {wanted}: `malachi-model spec {wanted}` shows its text, and"
            " `malachi-model spec --trace` the code and the tests that keep it"
        )
    said = unknown("invariant, fault or finding", name, known_names())
    if "did you mean" in said:
        return CommandError(said)
    return CommandError(
        f"{said}: `malachi-model defects` and `malachi-model findings` tell those,"
        " and `malachi-model explain CLAUSE` names the invariants of a clause"
    )


def write_text(found: Explanation, told: Told) -> None:
    """Print an explanation: with drawn tables on a terminal, otherwise as plain text."""
    if not is_watched():
        say("\n".join(plain(found, told)))
        return
    from rich.console import Console  # noqa: PLC0415 - not needed in a pipe, and slow to import

    content = StringIO()
    console = Console(file=content, force_terminal=True)
    for piece in drawn(found, told):
        console.print(piece)
    say(content.getvalue(), nl=False)
