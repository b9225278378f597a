"""Imports a whole checkout, with its own checker, under another package name.

`rule_copies` is enough where today's checker can judge the other version. `compare` has to run each
version with the scopes and invariants that it came with, and their classes may differ from today's.
So inside a `with` block, `import malachi_older.reference.store` loads that file of the checkout.
"""

import sys
from collections.abc import Callable, Mapping, Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType

Compiler = Callable[[Path], CodeType]
"""Returns the code of a file of the checkout, in which imports use the other package name."""


class CheckoutImporter:
    """Finds the modules of one checkout in its folder."""

    def __init__(
        self, root: Path, package: str, code_of: Compiler, shared: Mapping[str, ModuleType]
    ) -> None:
        """Prepare to import the checkout at `root` under the name `package`.

        `shared` has the modules of this program that the checkout uses in place of its own. Its
        keys are module names without the name of the package.
        """
        self._root, self._package = root, package
        self._code_of, self._shared = code_of, shared

    def find_spec(
        self, name: str, _path: Sequence[str] | None = None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the import spec of a module of this checkout, or None for any other module."""
        package, *rest = name.split(".")
        if package != self._package:
            return None
        if not rest:  # the package itself, which has no code
            return ModuleSpec(name, None, is_package=True)
        stem = self._root.joinpath(*rest)
        for file in (stem / "__init__.py", stem.with_suffix(".py")):
            if file.is_file():
                loader = _Loader(name, file, self._code_of)
                return spec_from_file_location(name, file, loader=loader)
        return None

    def __enter__(self) -> str:
        """Install this importer, and return the name of the checkout's package."""
        sys.meta_path.insert(0, self)
        for name, module in self._shared.items():
            sys.modules[f"{self._package}.{name}"] = module
        return self._package

    def __exit__(self, *_: object) -> None:
        """Remove this importer, and unload the checkout's modules."""
        sys.meta_path.remove(self)
        for name in [each for each in sys.modules if each.partition(".")[0] == self._package]:
            del sys.modules[name]


class _Loader(SourceFileLoader):
    """Loads one module. Its code is rewritten, so it neither reads nor writes byte code."""

    def __init__(self, name: str, file: Path, code_of: Compiler) -> None:
        super().__init__(name, str(file))
        self._file, self._code_of = file, code_of

    def exec_module(self, module: ModuleType) -> None:
        """Execute the module's source."""
        exec(self._code_of(self._file), vars(module))  # noqa: S102 - what an import does
