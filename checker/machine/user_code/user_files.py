"""Loads a user's Python files. Every option and setting that names one comes here.

Python's own machinery imports them, and finds their neighbours as if it ran the file. Only the
names in `sys.modules` differ: each is made of its file's whole path. So two folders may each have a
`limits.py`, and a file is one module however it is reached.
"""

import ast
import builtins
import re
import sys
import sysconfig
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder
from itertools import count
from pathlib import Path
from traceback import walk_tb
from types import CodeType, ModuleType
from typing import Any

from malachi_model.checker.support.checkouts import FOLDERS, has_sources
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_python
from malachi_model.checker.support.rule_errors import OWN_RULES, is_own
from malachi_model.checker.support.rule_loader import RuleLoader, compile_file
from malachi_model.checker.versions.observing.observer import observe_file
from malachi_model.checker.versions.patching import OBSERVER

MOVED = {"malachi_model.checker.model.malachi.calls.rules": "malachi_model.checker.rules.rules"}
"""The modules that the manual of 0.10.0 showed. The file of a saved case may import from them."""
_NUMBERS = count(1)
_LIBRARIES = [sysconfig.get_path(name) for name in ("purelib", "platlib")]
DOT = "\N{ONE DOT LEADER}"
"""Stands for a dot within the name of a folder or file."""


class _Loader(RuleLoader):
    """Runs a user's file with the guards of the reference, and with an observer."""

    def __init__(self, name: str, path: Path, importing: object) -> None:
        super().__init__(name, str(path))
        self._builtins = {**vars(builtins), "__import__": importing}

    def get_code(self, _name: str) -> CodeType:
        """Keep no byte code, which would hide an edit of equal length within the same second."""
        try:
            text = read_python(Path(self.path))
        except UnreadableError as error:
            raise CommandError(error.with_location(Path(self.path))) from None
        return compile_file(ast.parse(text, self.path), self.path)

    def exec_module(self, module: ModuleType) -> None:
        """Run the file."""
        vars(module).update(__builtins__=self._builtins, __file__=self.path)
        self.get_code(self.name)  # the guards would fail at a file that cannot be read
        observe_file(module, partial(super().exec_module, module))


class _Alias(Loader):
    """Gives a module that has run under another name, as through a link."""

    def __init__(self, module: ModuleType) -> None:
        self._module = module

    def exec_module(self, module: ModuleType) -> None:
        """Replace the new module, since an import returns what is in `sys.modules`."""
        sys.modules[module.__name__] = self._module


class UserFiles:
    """The files of one command. Each runs once, so that all who name it share its classes."""

    def __init__(self) -> None:
        self._top = f"{OWN_RULES}files{next(_NUMBERS)}"
        """Under this name, their functions are supervised like our own rules."""
        self._names: dict[Path, str] = {}
        """The name of the module for each file."""
        self._given: dict[str, Path] = {}
        """The path of each file and folder as the user has written it, by the module's name."""
        self._path: list[str] = []
        """The entries of `sys.path` that the running file has, and our own program lacks."""
        self._before: list[str] = []
        """What `sys.path` was before those."""

    @property
    def modules(self) -> list[ModuleType]:
        """The files that have run, with the neighbours that they have imported."""
        return [sys.modules[name] for name in self._names.values() if name in sys.modules]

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

    def accept_variables(self) -> None:
        """Let the files' variables count as constants from now on."""
        for module in self.modules:
            if observer := vars(module).get(OBSERVER):
                observer.start_again()

    def load(self, file: Path) -> ModuleType:
        """Run a file. Raises CommandError."""
        try:
            if (name := self._names.get(file.resolve())) in sys.modules:
                return sys.modules[name]
            name = f"{self._package_for(file.parent)}.{file.stem.replace('.', DOT)}"
            self._given[name] = file
            with self._importing([str(file.parent.absolute())]):
                return import_module(name)
        except CommandError:
            raise
        except RuleError as error:
            raise CommandError(str(error)) from None
        except SyntaxError as error:
            place = f"{error.filename or file}:{error.lineno or 1}"
            raise CommandError(f"{place}: no valid Python: {error.msg}") from None
        except (Exception, SystemExit) as error:  # noqa: BLE001 - a user's code may raise anything
            own = [it for it in walk_tb(error.__traceback__) if is_own(it[0])]
            place = f"{own[-1][0].f_code.co_filename}:{own[-1][1]}" if own else str(file)
            said = re.sub(rf"{re.escape(self._top)}[^']*\.", "", str(error))
            raise CommandError(f"{place}: the file raises {type(error).__name__}: {said}") from None
        finally:
            self.accept_variables()

    def _package_for(self, folder: Path) -> str:
        """Return the name of a folder, without running any `__init__.py` in it or above it."""
        parts = (part.replace(".", DOT) for part in folder.resolve().parts[1:])
        name, place = "", Path(folder.resolve().anchor)
        for part in (*self._top.split("."), *parts):
            if name.startswith(self._top):
                place /= part.replace(DOT, ".")
            name = f"{name}.{part}".lstrip(".")
            if name not in sys.modules:
                package = sys.modules[name] = ModuleType(name)
                vars(package).update(__path__=[str(place)], __getattr__=partial(_in_init, name))
        self._given.setdefault(name, folder)
        return name

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: object = None
    ) -> ModuleSpec | None:
        """Act as a finder of `sys.meta_path`, for the modules of these files."""
        if not name.startswith(f"{self._top}."):
            return None
        if (file := self._given.get(name)) is not None and not file.is_dir():
            spec = ModuleSpec(name, None)
        elif (found := PathFinder.find_spec(name, path)) and str(found.origin).endswith(".py"):
            spec, file = found, self._as_given(Path(str(found.origin)))
        else:
            return found
        if (known := self._names.setdefault(file.resolve(), name)) != name:
            return ModuleSpec(name, _Alias(sys.modules[known]))
        spec.loader = _Loader(name, file, partial(self._import, self._path))
        return spec

    def _as_given(self, file: Path) -> Path:
        """Return a neighbour's path in the form in which the user has named a folder above it."""
        for given in self._given.values():
            if given.is_dir() and file.is_relative_to(given.resolve()):
                return given / file.relative_to(given.resolve())
        return file

    @contextmanager
    def _importing(self, path: list[str]) -> Iterator[None]:
        """Within the block, these files can be imported, and `sys.path` begins with `path`.

        What the block adds to `sys.path` goes into `path`, and is kept from other files.
        """
        modules, before, outer = set(sys.modules), list(sys.path), self._path
        self._path, self._before = path, before
        sys.path[:0] = path
        sys.meta_path.insert(0, self)
        try:
            yield
        finally:
            path[:] = _added_to(before)
            sys.meta_path.remove(self)
            sys.path[:], self._path = before, outer
            for name in sys.modules.keys() - modules:  # those of `import_module`
                file = getattr(sys.modules[name], "__file__", None) or ""
                if not name.startswith(OWN_RULES) and str(Path(file).parent) in path:
                    del sys.modules[name]

    def _import(
        self,
        path: list[str],
        name: str,
        importer: Mapping[str, Any] | None = None,
        _locals: object = None,
        names: Sequence[str] | None = (),
        level: int = 0,
    ) -> ModuleType:
        """Act as `__import__` for a user's file. The parameters after `path` are those of that."""
        if self._path is not path:  # it is an import within a function
            with self._importing(path):
                return self._import(path, name, importer, None, names, level)
        first = name.partition(".")[0]
        folder = None if level else _folder_with(first, _added_to(self._before))
        if folder is None:
            return __import__(MOVED.get(name, name), importer, None, names or (), level)
        return __import__(name, {"__package__": self._package_for(folder)}, None, names or (), 1)


def _added_to(before: Sequence[str]) -> list[str]:
    """Return the entries that `sys.path` has gained, in its order."""
    left = Counter(sys.path) - Counter(before)
    return [str(Path(entry).absolute()) for entry in dict.fromkeys(sys.path) if left[entry]]


def _folder_with(name: str, path: Sequence[str]) -> Path | None:
    """Return the user's folder in which `import name` looks. That hides no standard module."""
    if name == "malachi_model" or name in sys.stdlib_module_names:
        return None
    PathFinder.invalidate_caches()
    specs = {entry: PathFinder.find_spec(name, [entry]) for entry in path}
    found = [entry for entry, spec in specs.items() if spec and spec.origin]
    # A folder without `__init__.py` counts only if there is nothing else.
    if not PathFinder.find_spec(name, _LIBRARIES):
        found += (entry for entry, spec in specs.items() if spec)
    return next((Path(it) for it in found if not (name in FOLDERS and has_sources(Path(it)))), None)


def _in_init(package: str, name: str) -> object:
    """Return what the `__init__.py` of a folder has. It runs only once somebody needs it."""
    folder = Path(sys.modules[package].__path__[0])
    is_member = (folder / name).is_dir() or (folder / f"{name}.py").is_file()
    if name.startswith("__") or is_member or not (folder / "__init__.py").is_file():
        raise AttributeError(name)
    return getattr(import_module(f"{package}.__init__"), name)
