"""Hashes the functions of an Elixir module, so that we can notice a change and keep no text.

It needs no Elixir, and relies on the layout of `mix format`. Comments, documentation, types and
white space do not count. The module attributes that a function reads do.

`Broker.produce` names all clauses and arities of a function. `Metadata.do_apply:split_range` names
only the clauses whose first or second argument has that tag.
"""

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import PurePath
from typing import NamedTuple

_NOISE = re.compile(r'^ *@\w*doc (?:~S)?""".*?"""|^ *#[^\n]*| # [^\n"]*$', re.MULTILINE | re.DOTALL)
_END = r"(?=^  (?:def\w* |@|use |require |alias |import )|^end)"
_DEF = re.compile(rf"^  def(?:p|delegate)? (\w+[?!]?)(.*?){_END}", re.MULTILINE | re.DOTALL)
_ATTRIBUTE = re.compile(rf"^  @(\w+) (.*?){_END}", re.MULTILINE | re.DOTALL)
_TAG = re.compile(r"\(\s*(?:(?:%\w+\{\} = )?\w+,\s*)?\{?:(\w+)")
_CALL = re.compile(r"(?<![\w.:@])(?:([A-Z]\w*)\.)?([a-z_]\w*[?!]?)(?=\(|/\d)")


class Function(NamedTuple):
    """What we keep of a function."""

    hash: str
    callees: frozenset[str]
    """The names that it may call, each with its module."""


Functions = Mapping[str, Function]


def module_of(path: PurePath) -> str:
    """Return the last part of the name of the module that a file defines by convention."""
    return path.stem.title().replace("_", "")


def functions_in(module: str, source: str) -> dict[str, Function]:
    """Return the functions and the tagged clauses of a module, by name."""
    code = _NOISE.sub("", source.replace("\r\n", "\n"))
    attributes = dict(_ATTRIBUTE.findall(code))
    texts: defaultdict[str, str] = defaultdict(str)
    for name, body in _DEF.findall(code):
        constants = [attributes.get(it, "") for it in re.findall(r"@(\w+)", body)]
        text = " ".join([body, *constants])
        texts[name] += text
        if tag := _TAG.match(body):
            texts[f"{name}:{tag[1]}"] += text
    return {f"{module}.{name}": _function(module, text) for name, text in texts.items()}


def _function(module: str, text: str) -> Function:
    digest = hashlib.sha256("".join(text.split()).encode(errors="replace")).hexdigest()
    callees = (f"{owner or module}.{name}" for owner, name in _CALL.findall(text))
    return Function(digest[:8], frozenset(callees))


def with_callees(name: str, functions: Functions, modules: Iterable[str]) -> list[str]:
    """Return a function, and all that it calls in some modules at any depth, the nearest first."""
    prefixes = tuple(f"{module}." for module in modules)
    found = [name]
    for caller in found:
        if caller in functions:
            callees = functions[caller].callees.intersection(functions).difference(found)
            found += sorted(callee for callee in callees if callee.startswith(prefixes))
    return found


def commands_in(source: str) -> frozenset[str]:
    """Return the tags of a module's type `command` with their arities, such as `split_range/1`."""
    attributes = _ATTRIBUTE.findall(_NOISE.sub("", source.replace("\r\n", "\n")))
    types = (text for kind, text in attributes if kind == "type")
    union = next((text for text in types if text.startswith("command ::")), "")
    found = set()
    tag, arity, depth = "", 0, 0
    for mark in re.findall(r"\{:\w+|[][(){},]", union):
        if depth == 0 and mark.startswith("{:"):
            tag, arity = mark[2:], 0
        if mark[0] in "{[(":
            depth += 1
        elif mark != ",":
            depth -= 1
        elif depth == 1:
            arity += 1
        if depth == 0 and tag:
            found.add(f"{tag}/{arity}")
            tag = ""
    return frozenset(found)
