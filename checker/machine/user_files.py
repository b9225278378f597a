"""Loads a user's Python files. Every option and setting that names one comes here.

A file finds its neighbours as if Python ran it: by `import limits` or `from . import limits`. But
they get names of their own in `sys.modules`, so two folders may each have a `limits.py`.
"""

import builtins
import os
import sys
import sysconfig
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from importlib.machinery import PathFinder
from itertools import count
from pathlib import Path
from traceback import walk_tb
from types import ModuleType
from typing import Any

from malachi_model.checker.support.checkouts import FOLDERS, has_sources
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_python
from malachi_model.checker.support.rule_errors import OWN_RULES, is_own
from malachi_model.checker.support.rule_loader import RuleLoader
from malachi_model.checker.versions.loading import Source

_NUMBERS = count(1)
_LIBRARIES = [sysconfig.get_path(name) for name in ("purelib", "platlib")]


class _GuardedSource(Source, RuleLoader):  # type: ignore[misc]  # the stubs of their bases disagree
    """A user's file, whose functions get the guards of the reference."""


class UserFiles:
    """The files of one command. Each runs once, so that all who name it share its classes."""

    def __init__(self) -> None:
        self._names: dict[Path, str] = {}
        """The name of the module for each file or folder."""
        # `pickle` imports the top package of a class that a worker process sends back.
        top = OWN_RULES.partition(".")[0]
        sys.modules.setdefault(top, ModuleType(top))

    @property
    def modules(self) -> list[ModuleType]:
        """The files that have run, with the neighbours that they have imported."""
        return [sys.modules[name] for path, name in self._names.items() if path.is_file()]

    def adopt(self, file: Path) -> None:
        """Use a file as this program has imported it, if it has, and do not run it again."""
        for name, module in list(sys.modules.items()):
            path = getattr(module, "__dict__", {}).get("__file__")
            if (
                path
                and not name.startswith(OWN_RULES)
                and Path(path).name == file.name
                and Path(path).resolve() == file.resolve()
            ):
                self._names[file.resolve()] = name

    def load(self, file: Path) -> ModuleType:
        """Run a file. Raises CommandError."""
        try:
            with _on_the_path(file.parent):
                return self._module(file, root=file.parent)
        except CommandError:
            raise
        except SyntaxError as error:
            place = f"{error.filename or file}:{error.lineno or 1}"
            raise CommandError(f"{place}: no valid Python: {error.msg}") from None
        except (Exception, SystemExit) as error:  # noqa: BLE001 - a user's code may raise anything
            own = [it for it in walk_tb(error.__traceback__) if is_own(it[0])]
            place = f"{own[-1][0].f_code.co_filename}:{own[-1][1]}" if own else str(file)
            raise CommandError(
                f"{place}: the file raises {type(error).__name__}: {error}"
            ) from None

    def _module(self, file: Path, root: Path) -> ModuleType:
        """Return a file's module. Its absolute imports look in the folder `root`."""
        if (name := self._names.get(file.resolve())) is not None:
            return sys.modules[name]
        try:
            text = read_python(file)
        except UnreadableError as error:
            raise CommandError(error.with_location(file)) from None
        # Under this name, its functions are supervised like our own rules.
        name = self._names[file.resolve()] = f"{OWN_RULES}file{next(_NUMBERS)}"
        own_builtins = {**vars(builtins), "__import__": partial(self._import, root)}
        try:
            return _GuardedSource(name, file, text).load(
                is_importable=True, __builtins__=own_builtins
            )
        except BaseException:
            del self._names[file.resolve()]
            raise

    def _member(self, folder: Path, name: str, root: Path) -> ModuleType | None:
        """Return the module or package of this name in a folder, if there is one."""
        for file in (folder / name / "__init__.py", folder / f"{name}.py"):
            if file.is_file():
                return self._module(file, root)
        if not any((folder / name).glob("*.py")):
            return None
        own_name = self._names.setdefault(
            (folder / name).resolve(), f"{OWN_RULES}folder{next(_NUMBERS)}"
        )
        return sys.modules.setdefault(own_name, ModuleType(own_name))

    def _import(
        self,
        root: Path,
        name: str,
        importer: Mapping[str, Any] | None = None,
        _locals: object = None,
        names: Sequence[str] | None = (),
        level: int = 0,
    ) -> ModuleType:
        """Act as `__import__` for a user's file. The parameters after `root` are those of that."""
        if level and importer:
            folder = Path(os.path.normpath(Path(importer["__file__"], *[".."] * level)))
        elif _is_neighbour(root, name.partition(".")[0]):
            folder = root
        else:
            return __import__(name, fromlist=names or ())
        chain = [ModuleType(str(folder))]
        for part in filter(None, name.split(".")):
            if (member := self._member(folder, part, root)) is None:
                raise ModuleNotFoundError(f"No module named {name!r}")
            vars(chain[-1]).setdefault(part, member)
            chain.append(member)
            folder /= part
        if not names:
            return chain[1]
        for wanted in names:
            if not hasattr(chain[-1], wanted) and (member := self._member(folder, wanted, root)):
                setattr(chain[-1], wanted, member)
        if (
            not name
            and not all(hasattr(chain[0], it) for it in names)
            and (folder / "__init__.py").is_file()
        ):
            vars(chain[0]).update(vars(self._module(folder / "__init__.py", root)))
        return chain[-1]


def _is_neighbour(root: Path, name: str) -> bool:
    """Whether `import name` means a file beside the user's. That hides no installed module."""
    if name in {"malachi_model", *sys.stdlib_module_names} or (
        name in FOLDERS and has_sources(root)
    ):
        return False
    is_there = (root / f"{name}.py").is_file() or any((root / name).glob("*.py"))
    return is_there and PathFinder.find_spec(name, _LIBRARIES) is None


@contextmanager
def _on_the_path(folder: Path) -> Iterator[None]:
    """Let `importlib` find a folder's modules within the block, and keep none for other folders."""
    before, path, place = set(sys.modules), sys.path, folder.absolute()
    added = [] if str(place) in path else [str(place)]
    path += added
    try:
        yield
    finally:
        path[:] = [entry for entry in path if entry not in added]
        for name in sys.modules.keys() - before:
            if getattr(sys.modules[name], "__file__", "") == str(place / f"{name}.py"):
                del sys.modules[name]
