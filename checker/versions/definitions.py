"""Splits Python source into named definitions, so that two versions of it can be compared."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha256

from malachi_model.old_names import MOVED


def is_docstring(node: ast.AST) -> bool:
    """Return whether a statement is only a constant, such as a docstring."""
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def parse_stripped(source: str, *, is_typed: bool) -> ast.Module:
    """Parse a module without its docstrings, and keep its annotations only if `is_typed`."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef):
            node.body = [each for each in node.body if not is_docstring(each)]
        match None if is_typed else node:
            case ast.FunctionDef() as function:
                function.returns = None
            case ast.arg() as argument:
                argument.annotation = None
            case ast.AnnAssign() as assignment:
                assignment.annotation = ast.Constant(...)
            case _:
                pass
    return tree


def hash_of_tree(tree: ast.AST) -> str:
    """Return a short hash of some code. Unlike `ast.dump`, it leaves out all empty fields.

    So a release of Python that adds a field to its trees gives the same hash.
    """

    def written(part: object) -> object:
        if isinstance(part, ast.AST):
            fields = ((name, it) for name, it in ast.iter_fields(part) if it not in (None, []))
            return type(part).__name__, [(name, written(it)) for name, it in fields]
        return [written(it) for it in part] if isinstance(part, list) else part

    return sha256(repr(written(tree)).encode()).hexdigest()[:12]


@dataclass(frozen=True, slots=True)
class Definition:
    """One named definition in a module or a class: a function, class, assignment or import."""

    declared: str
    """The definition without any function body: a signature, a value, or a class's fields."""
    node: ast.stmt

    @property
    def text(self) -> str:
        """The whole definition as a string, including a function's body, for comparison."""
        return ast.dump(self.node) if isinstance(self.node, ast.FunctionDef) else self.declared


def definitions(body: list[ast.stmt], prefix: str = "") -> Iterator[tuple[str, Definition]]:
    """Yield each statement of a module or class, with a name that identifies it across versions."""
    for node in body:
        above = "".join(f"@{ast.unparse(each)} " for each in getattr(node, "decorator_list", ()))
        match node:
            case ast.FunctionDef(name=name):
                yield prefix + name, Definition(f"{above}({ast.unparse(node.args)})", node)
            case ast.ClassDef(name=name):
                held = [each.target for each in node.body if isinstance(each, ast.AnnAssign)]
                listed = ", ".join(map(ast.unparse, [*node.bases, *held]))
                yield prefix + name, Definition(f"{above}({listed})", node)
                yield from definitions(node.body, f"{prefix}{name}.")
            case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
                value = ast.unparse(node.value) if node.value else "no default"
                yield prefix + name, Definition(value, node)
            case ast.Import() | ast.ImportFrom():
                module = getattr(node, "module", "")
                for each in node.names:
                    origin = f"{MOVED.places().get(module, module)}.{each.name}"
                    origin = MOVED.places().get(origin, origin)
                    yield prefix + (each.asname or each.name), Definition(origin, node)
            case _:
                text = ast.unparse(node)
                yield prefix + text.partition("\n")[0], Definition(text, node)
