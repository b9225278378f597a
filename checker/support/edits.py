"""Finds the definitions of the model that differ from the last commit, and runs their old code."""

import ast
import subprocess
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from importlib import import_module
from inspect import unwrap
from operator import attrgetter
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.support.definitions import Definition, definitions, parse_stripped

WATCHED = ("spec/*.py", "reference/*.py", "checker/model/*.py")
"""The files in which edits are looked for, as patterns of git: `*` also matches folders."""


class Edit(NamedTuple):
    """A function, class or constant that was changed, added or removed since the last commit."""

    name: str
    path: str
    line: int
    """The first line of it that differs."""


def _git(*arguments: str) -> str:
    """Return the output of git in this program's source folder, or an empty string if it fails."""
    with suppress(OSError, subprocess.CalledProcessError):
        command = ["git", "--no-optional-locks", "-C", str(INSTALLED), *arguments]
        done = subprocess.run(command, capture_output=True, check=True)  # noqa: S603 - no shell
        return done.stdout.decode(errors="replace")
    return ""


def since_last_commit() -> list[Edit]:
    """Return the uncommitted edits in this program's tracked sources, except deleted files."""
    paths = _git("diff", "--name-only", "--relative", "-z", "HEAD", "--", *WATCHED).split("\0")
    found: list[Edit] = []
    for path in filter(None, paths):
        with suppress(OSError, SyntaxError, ValueError):  # a deleted file, or one that is not used
            new = (INSTALLED / path).read_text("utf-8")
            found += edits_between(path, _git("show", f"HEAD:./{path}"), new)
    return found


def edits_between(path: str, old: str, new: str) -> Iterator[Edit]:
    """Yield the definitions that differ between two versions of a file.

    Comments, docstrings, annotations and imports do not count.
    """
    before, after = _stripped_definitions(old), _stripped_definitions(new)
    for name, either in (before | after).items():
        was, now = before.get(name), after.get(name)
        is_import = isinstance(either.node, ast.Import | ast.ImportFrom)
        if is_import or (was and now and was.text == now.text):
            continue
        line = either.node.lineno
        if was and now:
            olds = old.splitlines()[was.node.lineno - 1 :]
            news = new.splitlines()[line - 1 : now.node.end_lineno]
            pairs = enumerate(zip(olds, news, strict=False), line)
            line = next((at for at, (one, other) in pairs if one != other), line)
        yield Edit(name, path, line)


def _stripped_definitions(source: str) -> dict[str, Definition]:
    """Return the definitions in Python source by name, without docstrings and type hints."""
    return dict(definitions(parse_stripped(source, is_typed=False).body))


@contextmanager
def committed_functions(edits: Collection[Edit]) -> Iterator[dict[CodeType, str]]:
    """Give the edited functions their code of the last commit, inside the `with` block.

    Yields their names, keyed by that code. A function stays the same object, so all who hold it
    run the old code. What was removed from its module is put back. Other edits stay in force.
    """
    names: dict[CodeType, str] = {}
    with ExitStack() as undo:
        for path in dict.fromkeys(each.path for each in edits):
            dotted = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
            module = import_module(f"malachi_model.{dotted}")
            edited = {each.name for each in edits if each.path == path}
            for name, old in _stripped_definitions(_git("show", f"HEAD:./{path}")).items():
                if name.isidentifier() and not hasattr(module, name):
                    setattr(module, name, _run_definition(old.node, module)[name])
                    undo.callback(delattr, module, name)
                elif name in edited and isinstance(old.node, ast.FunctionDef):
                    old.node.decorator_list = []
                    function = _run_definition(old.node, module)[old.node.name]
                    _exchange_code(attrgetter(name)(module), function, undo)
                    names[function.__code__] = name
        yield names


def _run_definition(node: ast.stmt, module: ModuleType) -> dict[str, Any]:
    """Run a definition with the globals of a module, and return the names that it binds."""
    bound: dict[str, Any] = {}
    code = compile(ast.fix_missing_locations(ast.Module([node], [])), module.__name__, "exec")
    exec(code, vars(module), bound)  # noqa: S102 - the project's own code
    return bound


def _exchange_code(current: Any, old: FunctionType, undo: ExitStack) -> None:  # noqa: ANN401 - a function, decorated or not
    """Make a function run the code of `old`, with its cache cleared, until `undo` closes."""
    if hasattr(current, "cache_clear"):
        current.cache_clear()
        undo.callback(current.cache_clear)
    function = unwrap(getattr(current, "fget", current))
    for part in ("__code__", "__defaults__", "__kwdefaults__"):
        undo.callback(setattr, function, part, getattr(function, part))
        setattr(function, part, getattr(old, part))
