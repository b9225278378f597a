"""Tells whether the machine passes messages as the traced search does.

That search runs every action and invariant, but it keeps the network itself. So it stands in for
the few definitions in `PLUMBING`, and is used only while their code has the hash below. After an
edit of one, each step gets the whole state, and the plain search runs all of the machine's code.
"""

import ast
import inspect
from collections.abc import Iterator
from dataclasses import fields
from functools import cache
from hashlib import sha256
from types import FunctionType, GetSetDescriptorType, MemberDescriptorType, ModuleType

from malachi_model.reference.machine import actions, invariants, state

PLUMBING = {
    "Step": (state, "98c81a46"),
    "State": (state, "cb73d2af"),
    "lose": (actions, "7fe1c132"),
    "ACTIONS": (actions, "b5468346"),
    "successors": (actions, "e2efa6f9"),
    "outcomes": (actions, "8bb45f76"),
    "take": (actions, "6c2d4c6d"),
    "is_at_rest": (invariants, "febcf2a8"),
    "run": (invariants, "3cc5c539"),
    "_after_next_message": (invariants, "39c960ff"),
}
"""Each definition with its module and hash. Renew a hash only when the search follows the edit."""
OF_STATE = ("begin", "front", "send", "cancel")
"""The methods of `State` that count, beside special ones. Its fields and other methods do not."""
SHOWING = ("__repr__", "__str__", "__format__", "__rich__", "__rich_repr__", "__doc__")
HARMLESS = (
    *SHOWING,
    *("__getitem__", "__contains__", "__iter__", "__match_args__"),
    *("__post_init__", "__annotate_func__"),
)
"""The special members that a traced state inherits, or that only make a new state."""


@cache
def edited_plumbing() -> tuple[str, ...]:
    """Return the names of the definitions that differ from those which the traced search knows."""
    known = hashes()
    return tuple(name for name, (_, hashed) in PLUMBING.items() if known[name] != hashed)


def hashes() -> dict[str, str]:
    """Return the present hash of each definition. What cannot change its effect does not count."""
    bodies = {it: _statements_of(it) for it in (state, actions, invariants)}
    found = {}
    for name, (module, _) in PLUMBING.items():
        code = "\n".join(_code_of(it) for it in bodies[module] if name in _names_bound_by(it))
        found[name] = sha256(code.encode()).hexdigest()[:8]
    return found


def is_replaced() -> bool:
    """Whether a program has put a function from elsewhere in the place of one of them."""
    places: list[tuple[ModuleType, object, str]]
    places = [(module, module, name) for name, (module, _) in PLUMBING.items() if name.islower()]
    places += [(state, state.State, name) for name in OF_STATE]
    for module, owner, name in places:
        found = getattr(owner, name, None)
        function = found.fget if isinstance(found, property) else found
        if getattr(function, "__globals__", None) is not vars(module):
            return True
        if getattr(function, "__qualname__", "") != (name if owner is module else f"State.{name}"):
            return True
    return {*actions.ACTIONS} != {*actions.SPONTANEOUS, *actions.MESSAGES, actions.lose}


def replaced_in(start: state.State) -> list[str]:
    """Return the definitions that a subclass of `State` or a user's file has replaced."""
    subclasses = [it for it in type(start).__mro__ if it not in state.State.__mro__]
    members = (pair for kind in subclasses for pair in vars(kind).items())
    variables = {it.name for it in fields(start)}
    names = [
        name
        for name, member in members
        if name in OF_STATE
        or (_counts(name) and _is_written(member))
        or (name in variables and _intercepts(member))
    ]
    return names + ["lose"] * (actions.lose in start.constants.added.replacements)


def _is_written(member: object) -> bool:
    """Whether a special member is a method, in any form, that no dataclass has generated."""
    if not isinstance(member, FunctionType):
        return callable(member) or _intercepts(member)
    is_generated = member.__code__.co_qualname.startswith("__create_fn__")
    return not is_generated and member.__module__ != "dataclasses"


def _intercepts(member: object) -> bool:
    """Whether a member of a class runs code when it is read or assigned, as a property does."""
    is_descriptor = hasattr(type(member), "__get__") or hasattr(type(member), "__set__")
    return is_descriptor and not isinstance(member, MemberDescriptorType | GetSetDescriptorType)


def _statements_of(module: ModuleType) -> list[ast.stmt]:
    try:
        return ast.parse(inspect.getsource(module)).body
    except OSError:  # without its source, all of it counts as edited
        return []


def _names_bound_by(statement: ast.stmt) -> Iterator[str]:
    if isinstance(statement, ast.FunctionDef | ast.ClassDef):
        yield statement.name
        return
    for node in ast.walk(statement):
        match node:
            case ast.Name(name, ast.Store()) | ast.FunctionDef(name) | ast.alias(name):
                yield name
            case _:
                pass


def _code_of(statement: ast.stmt) -> str:
    if isinstance(statement, ast.ClassDef) and statement.name == "State":
        statement.body = [it for it in statement.body if any(map(_counts, _names_bound_by(it)))]
    elif isinstance(statement, ast.ClassDef):
        statement.body = [it for it in statement.body if not _is_harmless_method(it)]
    for node in ast.walk(statement):
        match node:
            case ast.FunctionDef():
                node.returns = None
                _number_locals(node)
            case ast.arg():
                node.annotation = None
            case ast.AnnAssign():
                node.annotation = ast.Name("object")
            case ast.Call(ast.Name("dataclass")):
                node.keywords = [it for it in node.keywords if it.arg != "repr"]
            case _:
                pass
    return code_without_docstrings(statement)


def _is_harmless_method(member: ast.stmt) -> bool:
    """Whether a member of `Step` is a method that leaves it an ordinary named tuple."""
    is_method = isinstance(member, ast.FunctionDef)
    return is_method and all(it in SHOWING or it[0] != "_" for it in _names_bound_by(member))


def _number_locals(function: ast.FunctionDef) -> None:
    """Replace the names of a function's local variables by their order."""
    names = [it for it in ast.walk(function) if isinstance(it, ast.Name)]
    given = {it.arg for it in ast.walk(function) if isinstance(it, ast.arg)}
    stored = (it.id for it in names if isinstance(it.ctx, ast.Store) and it.id not in given)
    numbers = {name: f"<{place}>" for place, name in enumerate(dict.fromkeys(stored))}
    for name in names:
        name.id = numbers.get(name.id, name.id)


def code_without_docstrings(statement: ast.stmt) -> str:
    """Return the text of a definition, as far as it says what the code does."""
    for node in ast.walk(statement):
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            node.body = [it for it in node.body if not _is_docstring(it)]
    return ast.unparse(statement)


def _counts(member: str) -> bool:
    return member in OF_STATE or (member.startswith("__") and member not in HARMLESS)


def _is_docstring(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
