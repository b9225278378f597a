"""Finds the source files of the checker that a module can reach through its imports.

The cache of verdicts must not reuse a result after the checker's code has changed. It hashes the
model as it is in memory, but that hash leaves out the code that searches the model. So the cache
also puts the text of these files into its key. The imports are read from the text, so an import
inside a function counts too, whether or not it has run. An import of an extension point counts as
an import of all that the manifests list for it.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path

from malachi_model.checker.registry import modules_behind
from malachi_model.checker.support.checkouts import EXTENDING, NO_SOURCE, PROGRAM_FOLDERS

PACKAGE = "malachi_model"
REGISTRY = f"{PACKAGE}.checker.registry"
MENTION = re.compile(rb"(malachi_model\.[\w.]*)(?: import (\((?:#.*|[^)#])*|.*))?")
"""A module's name, in an import or in a string, and the names that are imported from it."""


def reached_sources(root: Path, module: str) -> dict[Path, bytes]:
    """Return the content of each file in a checkout's `PROGRAM_FOLDERS` that `module` can reach.

    A file can list in `_CACHE_IGNORES` globals that the hash of a model leaves out. An edit of
    those would go unnoticed, so such a file counts as reached if it is in `EXTENDING`, or in the
    same area as `module`. An area is a folder such as `checker/model/`. Raises OSError.
    """
    files = dict(_modules_in(root))
    # For example, the area of `malachi_model.checker.model.x` is `malachi_model.checker.model.`.
    areas = ".".join(module.split(".")[:3]) + ".", *(f"{PACKAGE}.{it}." for it in EXTENDING)
    texts = {name: path.read_bytes() for name, path in files.items() if name.startswith(areas)}
    waiting = [module, *(name for name, text in texts.items() if b"\n_CACHE_IGNORES" in text)]
    # The empty name is the parent of the top package, and ends the climb through the packages.
    found, seen = {}, {""}
    while waiting:
        name = waiting.pop()
        if name in seen:
            continue
        seen.add(name)
        parent, _, last = name.rpartition(".")
        waiting.append(parent)  # Python runs a module's package first
        if parent == REGISTRY:
            waiting += modules_behind(last)
        if name in files:
            # The files of the areas have been read already.
            text = texts.get(name) or files[name].read_bytes()
            found[files[name]] = text
            waiting += _mentioned_names(text)
    return found


def _modules_in(root: Path) -> Iterator[tuple[str, Path]]:
    """Yield the import name and the path of each module in `PROGRAM_FOLDERS`."""
    for folder, below, names in (it for top in PROGRAM_FOLDERS for it in os.walk(root / top)):
        below[:] = {*below} - NO_SOURCE
        path = Path(folder)
        package = ".".join((PACKAGE, *path.relative_to(root).parts))
        for name in names:
            if name.endswith(".py") and not name.startswith("."):
                yield f"{package}.{name.removesuffix('.py')}".removesuffix(".__init__"), path / name


def _mentioned_names(text: bytes) -> Iterator[str]:
    """Yield the dotted names in the project that a text imports or names. Not all are modules."""
    for module, imported in MENTION.findall(text):
        yield module.decode()
        yield from (b".".join((module, each)).decode() for each in re.findall(rb"\w+", imported))
