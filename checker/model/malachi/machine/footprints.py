"""Finds in the machine's source which parts of the state each action or invariant can touch.

The search calls a function once for each combination of the values that it reads. For example,
`fence` mentions neither the frontends nor the clients, so a few hundred calls serve a million
states. The author of an action declares none of this.

The analysis goes by names, and errs towards too much. If it did miss a field, the function would
raise an error, because the state that it gets has no other fields.
"""

import ast
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from functools import cache

from malachi_model.checker.support.checkouts import INSTALLED, MACHINE

NETWORK = "network"
"""Code that looks at the network itself may take any step, and so gets the whole state."""
OWN = ("front", "send", "cancel")
"""The members of `State` that touch only the current frontend, or one kind of its messages."""


def mentioned_by(function: Callable[..., object]) -> frozenset[str]:
    """Return the names that a function mentions, itself or through others of the machine.

    A message counts as `send seal` or `cancel install`, without what its own action mentions.
    """
    mentions = _mentions()
    found = {function.__name__ if function.__name__ in mentions else NETWORK}
    while more := {name for user in found for name in mentions.get(user, ())} - found:
        found |= more
    return frozenset(found)


@cache
def _mentions() -> Mapping[str, frozenset[str]]:
    """Return the names that each function, method and constant of the machine mentions directly."""
    found: dict[str, set[str]] = defaultdict(set)
    for path in sorted((INSTALLED / MACHINE).glob("*.py")):
        module = ast.parse(path.read_bytes())
        for node in ast.walk(module):
            if isinstance(node, ast.FunctionDef) and node.name not in OWN:
                found[node.name].update(_names_in(node))
        for node in module.body:
            match node:
                case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)):
                    found[name].update(_names_in(node))
                case _:
                    pass
    return {name: frozenset(names) for name, names in found.items()}


def _names_in(node: ast.AST) -> Iterator[str]:
    children = list(ast.iter_child_nodes(node))
    match node:
        case ast.Call(ast.Attribute(attr="send" | "cancel" as verb), [action, *_]):
            yield f"{verb} {ast.unparse(action).rpartition('.')[2]}"
            children.remove(action)
        case ast.Attribute(ast.Name("rules") | ast.Attribute(attr="rules")):
            pass  # the rule `fence` is not the action of that name
        case ast.Name(name) | ast.Attribute(attr=name):
            yield name
        case _:
            pass
    for child in children:
        yield from _names_in(child)
