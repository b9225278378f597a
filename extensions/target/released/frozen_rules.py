"""Runs the rules of an earlier release from their source text, beside today's.

People keep cases, links and programs that were written for a released revision of the target
protocol, so that revision has to behave the same for ever. Its text is therefore kept in a zip
archive, which no search and replace can touch. The archive has the paths of the repository, such as
`reference/target/store.py`.

A frozen module runs only frozen functions and methods. It shares just the public classes with
today's code, so that today's network and invariants can read its states and messages. For example,
a frozen store gets today's `Append`, and it never looks at a field that was added since.
"""

import ast
import linecache
import zlib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any
from zipfile import BadZipFile, ZipFile

from malachi_model.checker.support.wording import DataFileError
from malachi_model.checker.versions.rule_copies import PACKAGE, RuleCopy

CHECKER = "malachi_model.checker"


class _Unused(type):
    """Stands for a part of the released checker that the archive lacks, and for all its attributes.

    A seeded defect names the run that shows it and the invariant that it breaks. Neither is needed
    to take a step. This is a metaclass: each placeholder is a class, so annotations can contain it.
    """

    def __getattr__(cls, name: str) -> _Unused:
        """Return another placeholder, except for the special names that Python looks up."""
        if name.startswith("__"):
            raise AttributeError(name)
        return _Unused(name, (), {})

    def __call__(cls, *_args: object, **_named: object) -> _Unused:
        """Return the placeholder itself, for a constant such as the plan of a defect's run."""
        return cls


class FrozenRules(RuleCopy):
    """The modules in one archive. Raises DataFileError if it cannot be read."""

    def __init__(self, archive: Path) -> None:
        self.package, self.folder = "malachi_model", archive
        try:
            with ZipFile(archive) as opened:
                self.texts = {name: opened.read(name).decode() for name in opened.namelist()}
        except (OSError, BadZipFile, EOFError, RuntimeError, ValueError, zlib.error) as error:
            raise DataFileError(
                f"{archive} cannot be read ({error}): install malachi-model again"
            ) from None
        trees = {file: ast.parse(text) for file, text in self.texts.items() if file.endswith(".py")}
        for file in trees:
            # Tracebacks and the explorer quote these lines, which are in no file on disk. An entry
            # of `linecache` is (size, time, lines, path), and one without a time never expires.
            path, text = str(archive / file), self.texts[file]
            linecache.cache[path] = (len(text), None, text.splitlines(keepends=True), path)
        # All methods are the frozen ones. The code has no probes, so nothing is added to `taken`.
        super().__init__(trees, methods=set(_method_names(trees)), taken=set())

    def import_from(
        self,
        name: str,
        importer: Mapping[str, Any],
        _locals: object = None,
        names: Sequence[str] | None = None,
        level: int = 0,
    ) -> ModuleType:
        """Act as `__import__` for a frozen module, which gets nothing from today's checker.

        For `from malachi_model.checker.x import y`, the name `y` is the archive's module `x.y`, or
        else comes from the archive's module `x`. If the archive has neither, `y` is a placeholder.
        """
        if not name.startswith(CHECKER):
            return super().import_from(name, importer, _locals, names, level)
        module = self.module(name)
        for each in names or ():
            if f"{name}.{each}" in self._files:
                setattr(module, each, self.module(f"{name}.{each}"))
            elif name not in self._files:
                setattr(module, each, _Unused(each, (), {}))
        return module

    def _share(self, own: type) -> type:
        """Return today's class in the place of a public one, and keep any other class frozen."""
        # Only the public classes of `reference` have to stay compatible with their released form.
        if own.__name__.startswith("_") or not own.__module__.startswith(PACKAGE):
            return own
        return super()._share(own)


def _method_names(trees: Mapping[str, ast.Module]) -> Iterator[str]:
    """Yield the names of the methods and properties that the modules define."""
    for tree in trees.values():
        for kind in (each for each in tree.body if isinstance(each, ast.ClassDef)):
            yield from (each.name for each in kind.body if isinstance(each, ast.FunctionDef))
