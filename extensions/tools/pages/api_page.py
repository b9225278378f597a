"""Generates the manual's page of the Python API from the library's signatures and docstrings.

`python -m malachi_model.extensions.tools.pages.api_page` prints it, and `docs/reference/python.md`
holds the output. It reads the source, and so needs no extra.
"""

import ast
import inspect
import re
import sys
from collections.abc import Iterator
from copy import deepcopy
from functools import cache
from importlib.util import find_spec
from pathlib import Path

import malachi_model

Definition = ast.ClassDef | ast.FunctionDef | ast.Assign

INTRODUCTION = (
    "# Python API\n\n"
    "This page lists everything that you can import from `malachi_model`, as in "
    "`from malachi_model import Cluster`. `help(Cluster)` also has the types of the arguments, "
    "and each method's whole docstring. For examples, see [the guide](../guides/python.md).\n\n"
    "The main entry points are [`Broker`](#broker), [`Cluster`](#cluster), "
    "[`connect`](#connect), [`check`](#check) and [`reach`](#reach). "
    "[The last list](#other-types) says where to find the other types. "
    "A call with a wrong argument raises `TypeError` or `ValueError`, and changes nothing.\n"
)
GIVEN = "## Values that you are given\n\nEach name links to the file that describes its members.\n"
RETURNED = {
    "Pending": "checker.library.requests",
    "InFlight": "extensions.target.library.cluster",
    "Verdict": "extensions.target.library.cluster",
    "Placement": "spec.vocabulary",
    "Page": "spec.vocabulary",
    "HistoryPage": "spec.vocabulary",
    "Cursor": "spec.vocabulary",
    "RangeId": "spec.vocabulary",
    "Appended": "spec.replies",
    "Records": "spec.replies",
    "Sealed": "spec.replies",
    "View": "reference.vnodes",
    "LastPage": "reference.target.messages",
    "Successor": "reference.target.messages",
    "Part": "reference.target.messages",
    "Health": "reference.target.messages",
    "Obstacle": "reference.target.messages",
    "Roll": "spec.vocabulary",
    "Dispatch": "spec.vocabulary",
    "SegmentId": "spec.vocabulary",
    "Segment of the documented protocol": "spec.vocabulary",
    "Segment of the target": "reference.target.values",
    "Disk": "reference.target.values",
    "Copy": "reference.target.store",
    "Lead": "reference.target.store",
    "Span": "reference.target.values",
    "Truth": "extensions.target.model.invariants.truth",
    "Call": "extensions.target.model.invariants.truth",
    "Change": "extensions.target.model.invariants.listing_invariants",
    "Listing": "extensions.target.model.invariants.truth",
    "Metadata": "reference.controlplane",
    "Frontend": "reference.frontend",
}
"""The classes whose values a program gets from the library, each with its module."""
BASES = {"TopicRequests": "extensions.target.library.topic_requests"}
"""The base classes that have a section, to which the classes that inherit from them link."""
OPENED = frozenset({"Broker", "Client", "ClusterMachine", "RequestError"})
"""The classes whose constructor a program does not call."""
DOCUMENTED_ELSEWHERE = frozenset({"Broker"})
"""The classes whose methods are Malachi's own functions, so that the page gives only signatures."""
FOR_PROGRAMS = {
    "ClusterMachine": ("make_cluster", "cluster"),
    "Roles": (),
    "Span": ("end",),
    "Truth": ("history", "topic", "log", "listed", "content", "copy_on"),
}
"""The only methods to show of the classes whose other methods serve the checker."""


def page() -> str:
    """Return the page as Markdown."""
    lines = [INTRODUCTION]
    for name, home in (malachi_model._HOMES | BASES).items():  # noqa: SLF001 - our own list
        if name not in RETURNED:
            lines += [f"## {name}\n", *_entry(_definition(name, home))]
    lines += [GIVEN, *(_brief_entry(title, home) for title, home in RETURNED.items()), ""]
    lines += ["## Other types\n", *_other_types()]
    return "\n".join(lines).rstrip() + "\n"


@cache
def _module(home: str) -> list[ast.stmt]:
    spec = find_spec(f"malachi_model.{home}")
    assert spec is not None
    body = ast.parse(Path(str(spec.origin)).read_text("utf-8")).body
    # A type may be defined under `if TYPE_CHECKING`.
    return [it for each in body for it in (each.body if isinstance(each, ast.If) else [each])]


def _definition(name: str, home: str) -> Definition:
    return next(
        each
        for each in _module(home)
        if (isinstance(each, ast.ClassDef | ast.FunctionDef) and each.name == name)
        or (isinstance(each, ast.Assign) and ast.unparse(each.targets[0]) == name)
    )


def _other_types() -> Iterator[str]:
    """Yield by module the project's types that a signature names, and that have no section."""
    shown = {
        *malachi_model._HOMES.items(),  # noqa: SLF001 - the list of this package
        *((title.partition(" ")[0], home) for title, home in RETURNED.items()),
    }
    by_module: dict[str, set[str]] = {}
    for name, home in shown | BASES.items():
        if name in {title.partition(" ")[0] for title in RETURNED}:
            continue  # its entry has no signature
        for used in _type_names(_definition(name, home)):
            found = _resolve(used, home)
            if found and found not in shown:
                type_name, module = found
                by_module.setdefault(module, set()).add(f"`{type_name}`")
    for module, names in sorted(by_module.items()):
        yield f"- In `malachi_model.{module}`: {', '.join(sorted(names))}"


def _type_names(node: Definition) -> Iterator[str]:
    """Yield the names, such as `Offset` or `messages.Message`, in the annotations of an entry."""
    if isinstance(node, ast.Assign):
        yield from (each.id for each in ast.walk(node.value) if isinstance(each, ast.Name))
        return
    members = [each for each, _ in _public(node)] if isinstance(node, ast.ClassDef) else [node]
    for member in members:
        if isinstance(member, ast.AnnAssign):
            annotations: list[ast.expr | None] = [member.annotation]
        else:
            parameters = [each for each in ast.walk(member.args) if isinstance(each, ast.arg)]
            annotations = [member.returns, *(each.annotation for each in parameters)]
        for annotation in filter(None, annotations):
            yield from re.findall(r"(?<![\w'])(?:\w+\.)?[A-Z]\w*", ast.unparse(annotation))


def _resolve(used: str, home: str) -> tuple[str, str] | None:
    """Return the name and the module of a type; None if it is not the project's."""
    first, _, rest = used.partition(".")
    for statement in _module(home):
        match statement:
            case ast.ImportFrom(module=str(module), names=names) if module.startswith(
                "malachi_model."
            ) and first in (imported := {each.asname or each.name: each.name for each in names}):
                source, name = module.removeprefix("malachi_model."), imported[first]
                return _resolve(rest, f"{source}.{name}") if rest else _resolve(name, source)
            case ast.ClassDef(name=name) | ast.Assign(targets=[ast.Name(id=name)]) if name == used:
                return used, home
            case _:
                continue
    return None


def _entry(node: Definition) -> Iterator[str]:
    if isinstance(node, ast.Assign):
        yield f"`{ast.unparse(node.value)}`\n"
        return
    if isinstance(node, ast.FunctionDef):
        yield f"`{_signature(node, node.name)}`\n"
    yield f"{_prose(ast.get_docstring(node))}\n"
    if isinstance(node, ast.ClassDef):
        yield from _members(node)
        for base in map(ast.unparse, node.bases):
            if base in BASES:
                yield f"- It also has the methods of [`{base}`](#{base.lower()})."
        yield ""


def _brief_entry(title: str, home: str) -> str:
    """Return a list item with the names of a class's members, and a link to their definitions."""
    name = title.partition(" ")[0]
    node = _definition(name, home)
    assert isinstance(node, ast.ClassDef)
    members = ", ".join(
        f"`{ast.unparse(member.target) if isinstance(member, ast.AnnAssign) else member.name}`"
        for member, _ in _public(node)
    )
    module = "malachi_model" if name in malachi_model.__all__ else f"malachi_model.{home}"
    link = f"[`{module}.{name}`](../../{home.replace('.', '/')}.py)"
    return f"- {link}: {members}"


def _members(node: ast.ClassDef) -> Iterator[str]:
    """Yield a list item for each public attribute and method of a class."""
    for member, said in _public(node):
        if isinstance(member, ast.AnnAssign):
            # `help` cannot show the text of an attribute, so the page has all of it.
            shown, text = _attribute(member), _prose(said).replace("\n\n", " ")
        else:
            shown = _signature(member, node.name if member.name == "__init__" else member.name)
            text = "" if node.name in DOCUMENTED_ELSEWHERE else _prose(said).partition("\n")[0]
        yield f"- `{shown}`: {text}" if text else f"- `{shown}`"


def _public(node: ast.ClassDef) -> Iterator[tuple[ast.FunctionDef | ast.AnnAssign, str | None]]:
    """Yield the members of a class that the page shows, each with its docstring."""
    for member, following in zip(node.body, [*node.body[1:], None], strict=True):
        match member:
            case ast.FunctionDef(name=name) if name not in FOR_PROGRAMS.get(node.name, [name]):
                continue
            case ast.FunctionDef(name="__init__") if node.name not in OPENED:
                yield member, ast.get_docstring(member)
            case ast.FunctionDef(name=name) if not name.startswith("_"):
                yield member, ast.get_docstring(member)
            case ast.AnnAssign(target=ast.Name(id=name)) if not name.startswith("_"):
                yield member, _string_in(following)
            case _:
                continue


def _attribute(node: ast.AnnAssign) -> str:
    return ast.unparse(node).partition(" = field(")[0]


def _string_in(node: ast.stmt | None) -> str | None:
    match node:
        case ast.Expr(value=ast.Constant(value=str(text))):
            return inspect.cleandoc(text)
        case _:
            return None


def _signature(node: ast.FunctionDef, name: str) -> str:
    result = "None" if node.returns is None else ast.unparse(node.returns)
    if any(ast.unparse(each).endswith("property") for each in node.decorator_list):
        return f"{name}: {result}"
    arguments = deepcopy(node.args)
    for each in ast.walk(arguments):
        if isinstance(each, ast.arg):
            each.annotation = None
    parameters = re.sub(r"^(self|cls)\b(, )?", "", ast.unparse(arguments))
    return f"{name}({parameters})" + ("" if result == "None" else f" -> {result}")


def _prose(docstring: str | None) -> str:
    """Return a docstring with each paragraph on one line."""
    return "\n\n".join(" ".join(each.split()) for each in (docstring or "").split("\n\n"))


if __name__ == "__main__":
    sys.stdout.write(page())
