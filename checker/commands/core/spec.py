"""`malachi-model spec` and `schema`: print the specification, and the schemas of the formats."""

import json
import sys
from collections.abc import Iterator
from dataclasses import asdict
from importlib.resources import files
from typing import Literal

import click

from malachi_model.checker.commands.options import format_option_for
from malachi_model.checker.registry import OPTIONS, SCHEMAS, load
from malachi_model.checker.report.lookup.spec_lookup import PAGES, LookupResult, names
from malachi_model.checker.report.lookup.spec_queries import answer_query
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name
from malachi_model.checker.support.output import is_terminal, say, write_json
from malachi_model.spec.clauses import TARGET, Clause, clauses, pages_of

Form = Literal["text", "json", "markdown", "html"]

WIDEST = 100
"""The maximum line width, because longer lines are hard to read."""


@click.command("spec")
@click.argument("wanted", nargs=-1, metavar="[NAME...]")
@click.option(
    "--trace",
    "is_trace",
    is_flag=True,
    help="Show the code, tests, invariants and seeded defects that belong to each rule.",
)
@click.option(
    "--properties",
    "is_kept",
    is_flag=True,
    help="Show whether each property holds in each protocol, and what checks it.",
)
@click.option(
    "--break",
    "is_break",
    is_flag=True,
    help="For each rule that no seeded defect violates, look for a mutant (a small automatic code"
    " change) that violates it. This needs a checkout.",
)
@click.option(
    "--missing",
    "is_missing",
    is_flag=True,
    help="List the code, tests or documentation that a newly added rule, call, action or property"
    " still lacks. Needs a Git checkout.",
)
@format_option_for(
    "text",
    "json",
    "markdown",
    "html",
    said="Print text for people, or one JSON object. Markdown and HTML are available only with"
    " --trace.",
)
def spec_command(
    wanted: tuple[str, ...],
    form: Form,
    *,
    is_trace: bool,
    is_break: bool,
    is_kept: bool,
    is_missing: bool,
) -> int:
    """Read or search the specification.

    NAME can be a chapter (rolling), a rule (ROL-7), a property (S5), a function of Malachi
    (record_seal, awaiting_fence?), a command to the control plane, or a reply (already_sealed). If
    you give any other words, such as "sealed segments", the command searches the manual and the
    rules for them, and prints the best matches first. It also translates terms of Kafka and Raft,
    such as ISR. Without NAME, it lists the chapters and all the names that it knows.

    A file name, such as docs/index.md or ci.md, prints that page of the manual. The name
    `porting` prints only the rules that a frontend has to implement.

    The option --trace needs a Git checkout. It fails if a rule has no code, no test, or no seeded
    defect that violates it.
    """
    if is_missing:
        if wanted or form != "text" or is_trace or is_break or is_kept:
            raise CommandError("--missing takes no NAME and no other option: leave them out")
        return Exit(OPTIONS.part("spec --missing")())
    if is_kept:
        from malachi_model.checker.traceability.properties import report_properties  # noqa: PLC0415 - slow to import

        return report_properties(wanted, form)
    if is_break:
        return Exit(OPTIONS.part("spec --break")(wanted))
    if is_trace:
        return Exit(OPTIONS.part("spec --trace")(wanted, form))
    if form in {"markdown", "html"}:
        raise CommandError(f"--format {form} applies only to --trace: add that option")
    found = answer_query(wanted)
    if form == "json":
        content = {"found": [asdict(each) for each in found], "names": list(names())}
        write_json("spec", content)
        return 0
    print_markdown(
        "\n\n".join(format_lookup(each) for each in found) if found else table_of_contents()
    )
    return 0


def table_of_contents() -> str:
    """Return the list of pages with rule counts, then all functions, commands and replies."""
    lines = ["# The specification", ""]
    for name in PAGES:
        count = sum(spec_rule.chapter == name for spec_rule in clauses())
        lines.append(f"- `{name}`" + (f": {count} rules" if count else ""))
        lines += [f"  - `{part}`" for part in pages_of(name)[1:]]
    for kind in ("functions", "commands", "replies"):
        named = sorted({each for spec_rule in clauses() for each in getattr(spec_rule, kind)})
        lines += ["", f"{kind.capitalize()}: {', '.join(named)}."]
    told = (
        "`malachi-model spec NAME` shows a chapter, a rule, or the rules that mention a name or a"
        " word."
    )
    return "\n".join([*lines, "", told])


def format_lookup(found: LookupResult) -> str:
    """Format the result of a lookup as Markdown."""
    if found.kind == "page":
        return found.text.strip()
    return "\n\n".join(_lookup_paragraphs(found))


def _lookup_paragraphs(found: LookupResult) -> Iterator[str]:
    """Yield the Markdown paragraphs that present the result of a lookup."""
    if found.kind != "clause":
        yield f"# {found.kind} `{found.name}`"
        if found.text:
            yield found.text
        if (page := f"{TARGET}/{found.name}") in pages_of(TARGET):
            # A search for a role such as the store mixes the rules of all protocols.
            yield f"For the target protocol's page on this, run `malachi-model spec {page}`."
    for spec_rule in found.clauses:
        yield from spec_rule_paragraphs(spec_rule)


def spec_rule_paragraphs(spec_rule: Clause) -> Iterator[str]:
    """Yield the Markdown paragraphs that present a rule."""
    yield f"## {spec_rule.id} {spec_rule.title}"
    yield spec_rule.sentence
    if spec_rule.why:
        yield spec_rule.why
    trailers = (
        ("Functions", spec_rule.functions),
        ("Commands", spec_rule.commands),
        ("Replies", spec_rule.replies),
        ("Properties", spec_rule.properties),
    )
    said = " ".join(f"{name}: {', '.join(words)}." for name, words in trailers if words)
    yield f"{said} Chapter: {spec_rule.chapter}.".strip()


def print_markdown(text: str) -> None:
    """Print Markdown: rendered on a terminal, and unchanged into a pipe."""
    if not is_terminal():
        say(text)
        return
    # Only here: whatever needs no formatting starts without it.
    from rich.console import Console  # noqa: PLC0415 - slow to import
    from rich.markdown import Markdown  # noqa: PLC0415 - slow to import

    console = Console(file=sys.stdout)
    console.print(Markdown(text), width=min(console.width, WIDEST))


SUFFIX = ".schema.json"
MADE = {
    "protocol": "malachi_model.checker.conform.transport.messages:protocol_schema",
    "recording": "malachi_model.checker.model.cases.recording_schema:recording_schema",
    **SCHEMAS.places(),
}
"""The schemas that are generated from types, each with its generating function."""
SHARED = "shared.json"
"""The file with the named definitions that several schemas refer to."""


def schema_names() -> tuple[str, ...]:
    """Return the names of all outputs and file formats that have a schema."""
    found = (entry.name for entry in files("malachi_model.checker.commands.schemas").iterdir())
    names = (name.removesuffix(SUFFIX) for name in found if name.endswith(SUFFIX))
    return tuple(sorted([*names, *MADE]))


def schema_text(name: str) -> str:
    """Return the JSON Schema of a command's output or of an input file, as text."""
    if name in MADE:
        return json.dumps(load(MADE[name])(), indent=2) + "\n"
    folder = files("malachi_model.checker.commands.schemas")
    text = folder.joinpath(name + SUFFIX).read_text("utf-8")
    shared = json.loads(folder.joinpath(SHARED).read_text("utf-8"))
    used = {each: said for each, said in shared.items() if f'"#/$defs/{each}"' in text}
    if not used:
        return text
    schema = json.loads(text)
    return json.dumps(schema | {"$defs": schema.get("$defs", {}) | used}, indent=2) + "\n"


@click.command()
@click.argument("name", required=False)
def schema(name: str | None) -> None:
    """Print the JSON Schema of a command's output or of a file format. Without NAME, list them."""
    if name is None:
        for each in schema_names():
            say(each)
        return
    if name not in schema_names():
        raise unknown_name("schema", name, schema_names(), "malachi-model schema")
    say(schema_text(name), nl=False)
