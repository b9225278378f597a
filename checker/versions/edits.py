"""Names the edited definitions for the report of a failure, and runs their old code.

For example, a report ends with "Edited since the rules were recorded: record_seal", and marks the
first step of the counterexample that the old `record_seal` does not take.

The rules are always compared with the recorded rules. The invariants and the checker's models have
no record, so git supplies their old text. That only adds names to a report: no outcome of an edit,
no proof and no record depends on git.
"""

import ast
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from copy import copy
from functools import partial
from importlib import import_module
from itertools import chain, zip_longest
from operator import attrgetter
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

from malachi_model.checker.support.checkouts import EXTENDING, JUDGING, module_name
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.rule_loader import plain_function
from malachi_model.checker.versions.bases import Base, bases, git
from malachi_model.checker.versions.definitions import (
    changed_definitions,
    form_of,
    stripped_definitions,
)
from malachi_model.checker.versions.own_rules import OWN
from malachi_model.checker.versions.patching import RULES, Patch, patched, register_cache, replaced
from malachi_model.checker.versions.recorded_rules import differing_texts, recorded_text

UNRECORDED = (*(f"{folder}/*.py" for folder in ("spec", *JUDGING, *EXTENDING)), ":!*/tests/*")
"""The files that are compared with a commit, as patterns of git: `*` also matches folders."""
MOST = 4
"""The most edits that a sentence names."""


class OldVersion(NamedTuple):
    """What an edited file is compared with."""

    name: str
    """What a report calls it, after "differs from"."""
    since: str
    """What a report calls it after "edited since"."""
    text_of: Callable[[str], str]
    """Returns the text that a file has in it, or "" if it lacks the file."""


def _no_text(_path: str) -> str:
    return ""


RECORDED = OldVersion("the recorded rules", "the rules were recorded", recorded_text)
REPLACED = OldVersion("the protocol's own rule", "--with", _no_text)
"""What a function in a user's file of rules is compared with."""


class Edit(NamedTuple):
    """A function, class or constant that was changed, added or removed."""

    name: str
    path: str
    line: int
    """The first line of it that differs."""
    base: OldVersion = RECORDED

    @property
    def is_rule(self) -> bool:
        """Whether it is in the reference, or replaces one of its rules."""
        return self.base == REPLACED or self.path.startswith("reference/")

    def as_json(self) -> dict[str, object]:
        """Return its entry in a JSON report."""
        return {"name": self.name, "file": self.path, "line": self.line, "since": self.base.since}


def edited_definitions() -> list[Edit]:
    """Return the edits of this program's sources: those of the rules first, and then the others."""
    return [*OWN.edits, *edits_of_rules(), *_edits_of_the_model()]


def edits_of_rules() -> Iterator[Edit]:
    """Yield the definitions in `reference` that differ from the recorded rules."""
    # The caller is reporting a failure already, which may well be a damaged record or a typo.
    with suppress(CommandError):
        for file, (old, new) in differing_texts().items():
            with suppress(SyntaxError, ValueError):
                if new:  # a deleted file has no line for a report to point to
                    yield from edits_between(f"reference/{file}", old, new)


def _edits_of_the_model() -> list[Edit]:
    """Return the edits of the invariants and models, those in uncommitted files first.

    `bases` yields the commits on which the user's work may be based, the most reliable first. The
    edits are those since the first such commit that differs from today's code.
    """
    for base in bases():
        if found := list(_edits_since(base)):
            uncommitted = _changed_files(base._replace(commit="HEAD"))
            return sorted(found, key=lambda each: each.path not in uncommitted)
    return []


def _changed_files(base: Base) -> list[str]:
    """Return the files of `UNRECORDED` that differ from a commit, or are new."""
    files = "--", *UNRECORDED
    changed = git(base.root, "diff", "--name-only", "--relative", "-z", base.commit, *files)
    new = git(base.root, "ls-files", "--others", "--exclude-standard", "-z", *files)
    return [each for each in (changed + new).split("\0") if each]


def _edits_since(base: Base) -> Iterator[Edit]:
    """Yield the edits since a commit, except those of deleted files."""
    old = OldVersion(base.name, base.name, base.text_of)
    for path in _changed_files(base):
        with suppress(OSError, SyntaxError, ValueError):  # a deleted file, or one that is not used
            new = (base.root / path).read_text("utf-8-sig")
            found = edits_between(path, base.text_of(path), new)
            yield from (each._replace(base=old) for each in found)


def ranked(edits: Sequence[Edit], first: Collection[str]) -> list[Edit]:
    """Return the edits, beginning with those whose names are in `first`."""
    return sorted(edits, key=lambda each: each.name not in first)


def edits_sentence(edits: Sequence[Edit], first: Collection[str] = ()) -> str:
    """Return a sentence that names some edits with their places, beginning with `first`.

    For example: "Edited since the rules were recorded: record_seal (reference/rolling.py:80)".
    """
    shown, groups = ranked(edits, first)[:MOST], []
    for since in dict.fromkeys(each.base.since for each in shown):
        places = [f"{it.name} ({it.path}:{it.line})" for it in shown if it.base.since == since]
        when = "through" if since == REPLACED.since else "since"
        groups.append(f"{when} {since}: {', '.join(places)}")
    rest = f" and {len(edits) - MOST} more" if len(edits) > MOST else ""
    return f"Edited {'; '.join(groups)}{rest}"


def edits_between(path: str, old: str, new: str) -> Iterator[Edit]:
    """Yield the definitions that differ between two versions of a file.

    Comments, docstrings and annotations do not count.
    """
    for name, was, now in changed_definitions(stripped_definitions(old), stripped_definitions(new)):
        either = now or was
        assert either is not None, "one version has it"
        line = either.node.lineno
        if was and now:
            line = _first_edited_line(was.node, now.node, line)
        yield Edit(name, path, line)


def _first_edited_line(old: ast.AST, new: ast.AST, line: int) -> int:
    """Return the line at which two syntax trees first differ; `line` if `new` has no position.

    The texts cannot be compared line by line, because a comment or a docstring may have been
    reworded since the rules were recorded.
    """
    line = getattr(new, "lineno", line)
    if type(old) is not type(new):
        return line
    for was, now in zip_longest(ast.iter_child_nodes(old), ast.iter_child_nodes(new)):
        if now is None:
            break  # the edit has removed the last part
        if was is None:
            return getattr(now, "lineno", line)
        if form_of(was) != form_of(now):
            return _first_edited_line(was, now, line)
    return line


@contextmanager
def old_functions(edits: Collection[Edit]) -> Iterator[dict[CodeType, str]]:
    """Give the edited functions their old code, inside the `with` block.

    A function stays the same object, so all who hold it run the old code. Names that the edit has
    removed from the module are put back. Edits of constants and classes stay in force.

    Yields a map from each old code object to the name of its function.
    """
    names: dict[CodeType, str] = {}
    with patched(_old_code(edits, names)):
        yield names


def _old_code(edits: Collection[Edit], names: dict[CodeType, str]) -> Iterator[Patch]:
    """Yield the patches of `old_functions`. Each has to be applied before the next is read."""
    undone = {it.name: _calling_original(it.name) for it in edits if it.base == REPLACED}
    names.update((function.__code__, name) for name, function in undone.items())
    yield Patch(OWN, "undone", undone)
    base_of_path = {each.path: each.base for each in edits}
    for path, base in base_of_path.items():
        if not (source := base.text_of(path)):
            continue  # the file is new
        module = import_module(module_name(path).removesuffix(".__init__"))
        edited = {each.name for each in edits if each.path == path}
        for name, old in stripped_definitions(source).items():
            # The edit has removed this name, but the old code may need it.
            if name.isidentifier() and not hasattr(module, name):
                yield Patch(module, name, _run_definition(old.node, module)[name])
            elif name in edited and isinstance(old.node, ast.FunctionDef):
                # Only the code is wanted: the current function keeps its own decorators.
                bare = copy(old.node)
                bare.decorator_list = []
                function = _run_definition(bare, module)[bare.name]
                yield from _patches_of_function(attrgetter(name)(module), function)
                names[function.__code__] = name


class Undoing(NamedTuple):
    """What takes some edits back, as often as needed."""

    block: Callable[[], AbstractContextManager[None]]
    """Like `old_functions`, but it also gives plain constants their old values."""
    is_whole: bool
    """Whether only functions are edited, so that nothing of the edits is left in the block."""
    added: frozenset[str]
    """The definitions that are new."""


def undoing(edits: Collection[Edit]) -> Undoing:
    """Compile the old code of some edits once. Raises whatever that code raises."""
    patches: list[Patch] = []
    with ExitStack() as undo:
        for patch in chain(_old_code(edits, {}), _old_constants(edits)):
            undo.enter_context(replaced([patch]))
            patches.append(patch)
    old = {it: stripped_definitions(it.base.text_of(it.path)).get(it.name) for it in edits}
    is_whole = all(
        isinstance(was.node, ast.FunctionDef | ast.Import | ast.ImportFrom)
        if was
        else "." not in edit.name
        for edit, was in old.items()
    )
    added = frozenset(edit.name for edit, was in old.items() if was is None)
    return Undoing(partial(patched, patches), is_whole, added)


def _old_constants(edits: Collection[Edit]) -> Iterator[Patch]:
    """Yield the patches that give edited numbers their old values, in each module."""
    rules = [it for name, it in sys.modules.items() if name.startswith(RULES)]
    for edit in edits:
        module = import_module(module_name(edit.path).removesuffix(".__init__"))
        old = stripped_definitions(edit.base.text_of(edit.path)).get(edit.name)
        if old and isinstance(now := vars(module).get(edit.name), int | float):
            was = _run_definition(old.node, module)[edit.name]
            yield from (Patch(it, edit.name, was) for it in rules if vars(it).get(edit.name) is now)


def _calling_original(name: str) -> FunctionType:
    """Return the old code of a user's rule. It has the rule's name, by which a tracer tells it."""

    def old(original: Callable[..., object], *given: object) -> object:
        return original(*given)

    return FunctionType(old.__code__.replace(co_name=name), {})


def _run_definition(node: ast.stmt, module: ModuleType) -> dict[str, Any]:
    """Run a definition with the globals of a module, and return the names that it binds."""
    bound: dict[str, Any] = {}
    code = compile(ast.Module([node], []), module.__name__, "exec")
    exec(code, vars(module), bound)  # noqa: S102 - the project's own code
    return bound


def _patches_of_function(current: Any, old: FunctionType) -> Iterator[Patch]:  # noqa: ANN401 - a function, decorated or not
    """Yield the patches that give a function the code and the defaults of `old`."""
    if hasattr(current, "cache_clear"):
        register_cache(current)  # it may be outside `reference`
    for part in ("__code__", "__defaults__", "__kwdefaults__"):
        yield Patch(plain_function(current), part, getattr(old, part))
