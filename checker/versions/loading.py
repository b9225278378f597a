"""Makes modules from rules that a plain import would not find. No other module does that.

    store = Source("malachi_model.reference.store", path, mutated_text).load()

That gives a private namespace, which is enough where today's checker can judge the other rules.
Where the checker has to import them too, an `Importer` answers `import` with such sources.
"""

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec, spec_from_loader
from pathlib import Path
from types import CodeType, ModuleType


class Source(SourceFileLoader):
    """The text or the code of one module, with the path that tracebacks give for it."""

    def __init__(self, name: str, path: Path | str, content: str | bytes | CodeType) -> None:
        super().__init__(name, str(path))
        self._content = content

    def get_code(self, _name: str) -> CodeType:
        """Keep no byte code, which would hide an edit of equal length within the same second."""
        if isinstance(self._content, CodeType):
            return self._content
        return compile(self._content, self.path, "exec", dont_inherit=True)

    def get_data(self, path: str) -> bytes:
        """Return the content of a file, so that `inspect` can quote a module that is on no disk."""
        if path == self.path and isinstance(self._content, bytes):
            return self._content
        return super().get_data(path)

    def load(self, *, is_importable: bool = False, **names: object) -> ModuleType:
        """Run it as a new module that begins with some globals. Raises whatever it raises."""
        module = ModuleType(self.name)
        vars(module).update(names, __file__=self.path)
        if is_importable:
            sys.modules[self.name] = module
        self.exec_module(module)
        return module


class Importer:
    """An import hook, for which `find` returns the source of a module by its full name, or None."""

    def __init__(self, find: Callable[[str], Source | None]) -> None:
        self._find = find

    def find_spec(self, name: str, _path: object, _target: object = None) -> ModuleSpec | None:
        """Return how to import one of its modules; None for any other module."""
        source = self._find(name)
        return None if source is None else spec_from_loader(name, source)

    @contextmanager
    def as_package(self, package: str, shared: Mapping[str, ModuleType]) -> Iterator[str]:
        """Within the block, let its modules be imported from a new package, whose name is yielded.

        `shared` has modules of this program that take the place of some, by their names in it.
        """
        sys.meta_path.insert(0, self)
        sys.modules[package] = module_from_spec(ModuleSpec(package, None, is_package=True))
        sys.modules.update({f"{package}.{name}": module for name, module in shared.items()})
        try:
            yield package
        finally:
            sys.meta_path.remove(self)
            for name in [each for each in sys.modules if each.partition(".")[0] == package]:
                del sys.modules[name]
