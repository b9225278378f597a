"""What `spec/target.md` derives from the code: three tables, and its pictures."""

import ast
import inspect
import re
from dataclasses import fields
from pathlib import Path
from typing import get_args

from malachi_model.checker.model.network.guarantees import sentence_of
from malachi_model.checker.model.network.judge import SAFETY_INVARIANTS
from malachi_model.checker.model.network.service_invariants import SERVICE_INVARIANTS
from malachi_model.checker.report.citations import CITED, first_paragraph
from malachi_model.reference.target import messages
from tests.support.target_pictures import PICTURES

ROOT = Path(__file__).parents[2]
CHAPTER = ROOT / "spec/target.md"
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
    names = [
        each.name + ("?" if type(None) in get_args(each.type) else "") for each in fields(kind)
    ]
    return ", ".join(f"`{name}`" for name in names)


def message_rows() -> list[tuple[str, ...]]:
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
                sentence_of(kind) or "",
            )
        )
    return rows


def invariant_rows(invariants) -> list[tuple[str, ...]]:
    return [
        (f"`{each.__name__}`", first_paragraph(each.__doc__), CITED.match(each.__doc__)[1])
        for each in invariants
    ]


def with_table(text: str, heading: tuple[str, ...], rows: list[tuple[str, ...]]) -> str:
    """Replace the table whose first column has this heading."""
    lines = [heading, ("---",) * len(heading), *rows]
    table = "".join(f"| {' | '.join(cells)} |\n" for cells in lines)
    text, count = re.subn(rf"(?m)^\| {heading[0]} \|.*\n(?:\|.*\n)*", lambda _: table, text)
    assert count == 1, f"the chapter has {count} tables that begin with {heading[0]!r}"
    return text


def current_chapter() -> str:
    """Return the chapter, with its derived tables as the code has them now."""
    text = CHAPTER.read_text("utf-8")
    columns = ("message", "from", "to", "fields", "meaning", "guarantee")
    text = with_table(text, columns, message_rows())
    for kind, invariants in (("safety", SAFETY_INVARIANTS), ("service", SERVICE_INVARIANTS)):
        heading = (f"{kind} invariant", "what holds", "clauses")
        text = with_table(text, heading, invariant_rows(invariants))
    return text


def derived_files() -> dict[Path, str]:
    """Return the chapter and its pictures, each by its path, as `make record` writes them."""
    pictures = {ROOT / f"spec/pictures/target-{name}.svg": draw for name, draw in PICTURES.items()}
    return {CHAPTER: current_chapter(), **{path: draw() for path, draw in pictures.items()}}
