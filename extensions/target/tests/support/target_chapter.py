"""Generates the tables and pictures of the target's specification from the code.

`make record` writes them, and a test checks that the stored pages are up to date.
"""

import ast
import inspect
import re
from dataclasses import fields
from pathlib import Path
from typing import get_args

from extensions.target.tests.support.target_pictures import PICTURES
from malachi_model.checker.report.lookup.citations import CITED, first_paragraph
from malachi_model.extensions.target.model.invariants.guarantees import sentence_of
from malachi_model.extensions.target.model.invariants.invariant_checker import SAFETY_INVARIANTS
from malachi_model.extensions.target.model.invariants.liveness_invariants import LIVENESS_INVARIANTS
from malachi_model.reference.target import messages

ROOT = Path(__file__).parents[4]
CHAPTER = ROOT / "spec/target"
ROLES = ROOT / "reference/target"
RECEIVERS = {
    "store": messages.ToStore,
    "vnode": messages.ToVnode,
    "frontend": messages.ToFrontend,
    "coordinator": messages.ToCoordinator,
    "client": messages.Response,
}
MODULES = {
    "store": ("store",),
    "vnode": ("vnode",),
    "frontend": (
        "frontend",
        "producing",
        "consuming",
        "committing",
        "operating",
        "health",
        "closing",
    ),
    "coordinator": ("coordinator", "closing"),
}
"""The modules in which each role makes its messages."""


def names_made_in(module: str) -> set[str]:
    """Return the names of the classes and functions that a module of the roles calls."""
    tree = ast.parse((ROLES / f"{module}.py").read_text("utf-8"))
    made = [node.func for node in ast.walk(tree) if isinstance(node, ast.Call)]
    return {node.id for node in made if isinstance(node, ast.Name)}


def senders() -> dict[str, list[str]]:
    """Return the roles that send each message. What no role makes comes from a client."""
    made = {role: set().union(*map(names_made_in, modules)) for role, modules in MODULES.items()}
    made["store"].remove("SendTail")  # at a Resend, it makes one only to call its own rule
    return {
        kind.__name__: [role for role in made if kind.__name__ in made[role]] or ["client"]
        for kind in get_args(messages.Message)
    }


def fields_of(kind: type) -> str:
    """Return a message's field names as Markdown, with "?" after each that may be None."""
    names = [
        each.name + ("?" if type(None) in get_args(each.type) else "") for each in fields(kind)
    ]
    return ", ".join(f"`{name}`" for name in names)


def message_rows() -> list[tuple[str, ...]]:
    """Return a row for each message: its name, senders, receivers, fields and meaning."""
    sent_by = senders()
    rows = []
    for kind in get_args(messages.Message):
        receivers = [role for role, kinds in RECEIVERS.items() if issubclass(kind, kinds)]
        rows.append(
            (
                f"`{kind.__name__}`",
                ", ".join(sent_by[kind.__name__]),
                ", ".join(receivers),
                fields_of(kind),
                first_paragraph(inspect.getdoc(kind)),
            )
        )
    return rows


def guarantee_rows() -> list[tuple[str, ...]]:
    """Return a row for each message that guarantees something to its receiver."""
    sentences = {kind.__name__: sentence_of(kind) for kind in get_args(messages.Message)}
    return [(f"`{name}`", sentence) for name, sentence in sentences.items() if sentence]


def invariant_rows(invariants) -> list[tuple[str, ...]]:
    """Return a row for each invariant: its name, its statement and the rules that it cites."""
    return [
        (f"`{each.__name__}`", first_paragraph(each.__doc__), CITED.match(each.__doc__)[1])
        for each in invariants
    ]


def with_table(text: str, heading: tuple[str, ...], rows: list[tuple[str, ...]]) -> str:
    """Replace the table whose first column has this heading."""
    lines = [heading, ("---",) * len(heading), *rows]
    table = "".join(f"| {' | '.join(cells)} |\n" for cells in lines)
    text, count = re.subn(rf"(?m)^\| {heading[0]} \|.*\n(?:\|.*\n)*", lambda _: table, text)
    assert count == 1, f"the page has {count} tables that begin with {heading[0]!r}"
    return text


def derived_pages() -> dict[Path, str]:
    """Return the pages that have derived tables, with those tables as the code has them now."""
    columns = ("what holds", "rules")
    tables = (
        ("messages.md", ("message", "from", "to", "fields", "meaning"), message_rows()),
        ("messages.md", ("kind of message", "guarantee"), guarantee_rows()),
        ("guarantees.md", ("safety invariant", *columns), invariant_rows(SAFETY_INVARIANTS)),
        ("liveness.md", ("liveness invariant", *columns), invariant_rows(LIVENESS_INVARIANTS)),
    )
    pages = {CHAPTER / name: (CHAPTER / name).read_text("utf-8") for name, _, _ in tables}
    for name, heading, rows in tables:
        pages[CHAPTER / name] = with_table(pages[CHAPTER / name], heading, rows)
    return pages


def derived_files() -> dict[Path, str]:
    """Return the derived pages and the pictures, each by its path, as `make record` writes them."""
    pictures = {ROOT / f"spec/pictures/target-{name}.svg": draw for name, draw in PICTURES.items()}
    return {**derived_pages(), **{path: draw() for path, draw in pictures.items()}}
