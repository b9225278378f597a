"""Loads a version of `reference` beside the imported one, which stays as it is.

The copy has functions of its own, and shares the classes of the imported modules. So both take the
same values, and their results can be compared.

Code outside `reference` that imports a rule would still call the imported one. So the copy can also
load such *callers* a second time, and their imports of `reference` then lead into the copy.

The copy's modules never enter `sys.modules`. They run with builtins of their own, whose
`__import__` leads into the copy. Their syntax trees are rewritten in two ways. Each class gets the
decorator `__share__`, which returns the imported class of the same name. A shared class has the
imported methods, so for the methods that the copy has to run itself, `span.cut(3)` becomes
`__member__(span, "cut")(3)`, which finds the method in the copy's own version of the class.
"""

import ast
import builtins
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from importlib.machinery import SourceFileLoader
from importlib.util import resolve_name
from types import CodeType, ModuleType
from typing import Any

from malachi_model.checker.support.checkouts import INSTALLED, module_name
from malachi_model.checker.versions.loading import Source
from malachi_model.checker.versions.probes import reporting_to

PACKAGE = "malachi_model.reference"
SHARE, MEMBER = "__share__", "__member__"


def module_of(file: str) -> str:
    """Return the name of the module in a file of `reference`, such as `target/store.py`."""
    return module_name(file, PACKAGE)


class RuleCopy:
    """One version of the modules of `reference`. Each is loaded when it is first needed."""

    package, folder = PACKAGE, INSTALLED / "reference"
    """Where the paths of its files begin: for the names of modules, and for tracebacks."""

    def __init__(
        self, trees: Mapping[str, ast.Module], methods: Collection[str], taken: set[str]
    ) -> None:
        """Prepare a copy from the syntax tree of each file, by its path in `reference`.

        `methods` names those methods and properties of which the copy has to run its own. The trees
        may contain probes, inserted calls that add the label of a branch to `taken` when it runs.
        """
        self.trees = dict(trees)
        """The trees that are not compiled yet. Compiling changes a tree, and removes it here."""
        self._methods, self._taken = methods, taken
        self._files = {module_name(file, self.package): file for file in trees}
        """The file of each module, by the module's full name."""
        self._modules: dict[str, ModuleType] = {}
        """The modules that are loaded so far."""
        self._callers: set[str] = set()
        """The modules from outside `reference` that the copy loads a second time."""
        self._own_classes: dict[type, type] = {}
        """For each shared class, the class that this version defines under its name."""
        self._builtins = {
            **vars(builtins),
            "__import__": self.import_from,
            # The imported rule takes the same step, so its output would otherwise appear twice.
            "print": lambda *_values, **_options: None,
            SHARE: self._share,
            MEMBER: self._member,
        }

    def define(self, name: str, value: object) -> None:
        """Give all modules of the copy a further builtin, for code that is added to `trees`."""
        self._builtins[name] = value

    def counterpart(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return this version of a function of `reference`. Any other function stays as it is.

        If this version lacks the function or cannot be loaded, the result is a function that raises
        LookupError when it is called.
        """
        if not getattr(function, "__module__", "").startswith(f"{PACKAGE}."):
            return function
        with suppress(Exception):
            found: Callable[..., Any] = vars(self.module(function.__module__))[function.__name__]
            return found

        def missing(*_arguments: object, **_options: object) -> None:
            raise LookupError(f"these rules have no {function.__name__} that can be loaded")

        return missing

    def load_callers(self, names: Collection[str]) -> dict[str, ModuleType]:
        """Load some modules from outside `reference` again, so that they call this version.

        They import each other in the new form too. Raises whatever their imports raise.
        """
        self._callers.update(names)
        return {name: self.module(name) for name in names}

    def evaluate(self, module: str, expression: str) -> object:
        """Return the value of an expression, such as a constant's name, in one of its modules."""
        return eval(expression, vars(self.module(module)))  # noqa: S307 - the project's own rules

    def own_class(self, shared: type) -> type:
        """Return a shared class as this version declares it, once its module is loaded."""
        return self._own_classes.get(shared, shared)

    def module(self, name: str) -> ModuleType:
        """Return the copy's module of this name, and run its code on the first call.

        A module that this version lacks is empty. No version has an `__init__.py`, so a package
        runs the installed one, whose imports then lead into the copy.
        """
        if name not in self._modules:
            module = ModuleType(name)
            if (code := self._code_of(name)) is not None:
                module = Source(name, code.co_filename, code).load(__builtins__=self._builtins)
            self._modules[name] = module
        return self._modules[name]

    def _code_of(self, name: str) -> CodeType | None:
        """Return the code of a module, or None if this version lacks it."""
        if name in self._callers:
            return SourceFileLoader(name, str(import_module(name).__file__)).get_code(name)
        if (file := self._files.get(name)) is None:
            inner = name.removeprefix(self.package).split(".")
            first = self.folder.joinpath(*inner, "__init__.py")
            return SourceFileLoader(name, str(first)).get_code(name) if first.is_file() else None
        tree = ast.fix_missing_locations(_Sharing(self._methods).visit(self.trees.pop(file)))
        code = compile(tree, self.folder / file, "exec", dont_inherit=True)
        return reporting_to(self._taken, code)

    def import_from(
        self,
        name: str,
        importer: Mapping[str, Any],
        _locals: object = None,
        names: Sequence[str] | None = None,
        level: int = 0,
    ) -> ModuleType:
        """Act as `__import__` for the copy's modules, so that `reference` means the copy.

        The parameters are those of `__import__`. For `from ..a import b`, `name` is "a", `names` is
        `["b"]`, `level` is 2, and `importer` has the globals of the importing module.
        """
        name = resolve_name("." * level + name, importer["__name__"].rpartition(".")[0])
        if name in self._callers:
            return self.module(name)
        if not f"{name}.".startswith(f"{PACKAGE}."):
            return __import__(name, fromlist=names or ())
        if not names:
            raise ImportError(f"write `from {name} import ...`")
        module = self.module(name)
        # In `from package import module`, the name is a submodule that has to be loaded first.
        for each in names:
            if f"{name}.{each}" in self._files:
                setattr(module, each, self.module(f"{name}.{each}"))
        return module

    def _share(self, own: type) -> type:
        """Return the imported class in the place of the copy's, if there is one of that name."""
        shared = own
        with suppress(ImportError):
            shared = getattr(import_module(own.__module__), own.__name__, own)
        self._own_classes[shared] = own
        return shared

    def _member(self, value: object, name: str) -> object:
        """Return an attribute of a value; a method or property is that of the copy's class.

        `value` may be an instance or a class. If the copy has no such method, the lookup is the
        usual one.
        """
        instance, kind = (None, value) if isinstance(value, type) else (value, type(value))
        for base in kind.__mro__:
            if base in self._own_classes:
                own: Any = vars(self._own_classes[base]).get(name)
                if callable(own) or isinstance(own, property | classmethod):
                    return own.__get__(instance, kind)  # bind the method, or read the property
        return getattr(value, name)


class _Sharing(ast.NodeTransformer):
    """Makes a module use the imported classes, but its own versions of some methods."""

    def __init__(self, methods: Collection[str]) -> None:
        self._methods = methods

    def visit_ClassDef(self, node: ast.ClassDef) -> ast.AST:
        """Add the decorator `__share__`, so that the name of the class means the imported class."""
        node.decorator_list.insert(0, ast.Name(SHARE, ast.Load()))
        return self.generic_visit(node)

    def visit_Attribute(self, node: ast.Attribute) -> ast.AST:
        """Rewrite `value.name` as `__member__(value, "name")`, if it reads one of the methods."""
        self.generic_visit(node)
        if isinstance(node.value, ast.Constant):
            # A probe spans its whole statement, and Python puts a method call on the last line.
            # The probe of an `if` would so make the end of its body count as having run.
            node.end_lineno, node.end_col_offset = node.lineno, node.col_offset
        if node.attr not in self._methods or not isinstance(node.ctx, ast.Load):
            return node
        call = ast.Call(ast.Name(MEMBER, ast.Load()), [node.value, ast.Constant(node.attr)], [])
        return ast.copy_location(call, node)
