"""Finds the code that differs between two versions, and tracks whether it ran.

Running both versions says nothing about code that never ran. So each changed statement and each
changed branch of an expression gets a probe, an inserted call that reports when it runs. A changed
condition counts as covered only if it was both true and false. Comments, docstrings and annotations
do not count as changes.
"""

import ast
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from tokenize import open as open_source
from typing import Literal

from malachi_model.checker.support.checkouts import FOLDERS
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.tools.compare.results import SIDES, Gap, Subject
from malachi_model.checker.versions.definitions import Definition, definitions, parse_stripped
from malachi_model.old_names import MOVED

PACKAGE = "malachi_model"
PROBE = "__probe__"
"""The name of the function that is called, with an id, wherever changed code is about to run."""
SHORT_NAME = re.compile(r'(\bfrom |\bfiles\(")(?=(?:spec|reference|checker)(?:\.\w|"| import ))')
"""Matches the imports of the first release, which lack the package's name."""

ROLES: tuple[tuple[str, Subject | None], ...] = (
    ("spec/freedoms.py */findings/remedies.py checker/conform/* */model/calls/*", "suite"),
    ("spec/clauses.py spec/sentences.py spec/words.py */findings/freedoms.py", None),
    ("*/defects/defects.py */defects/seeding.py */defects/harms.py */mechanisms/goals.py", "law"),
    ("*/model/defects/* */mechanisms/formatting.py */mechanisms/limits.py", None),
    ("spec/laws/* spec/premises.py spec/truth.py spec/ideal.py */mechanisms/progress.py", "law"),
    ("spec/* reference/* */model/cluster/* */model/mechanisms/*", "code"),
    ("*/scopes/building.py */scopes/naming.py", "code"),
    ("*/network/wording.py */network/codecs.py", None),
    ("*/model/network/*", "law"),
    ("*/model/scopes/* */model/findings/* */model/invariants/* */model/promises/*", "law"),
)
"""Path patterns that classify each source file, such as code, invariant or conformance suite.

The first matching pattern counts. Only `code` can be compared by running it: an invariant or a
suite that accepts more than before still accepts every run of the reference.
"""


def role_of(path: str) -> Subject | None:
    """Return what a source file holds, such as `code` or `law` (invariants), from `ROLES`.

    Returns None if the file does not affect the specification.
    """
    now = current_path(path)
    return next((role for some, role in ROLES for x in some.split() if fnmatchcase(now, x)), None)


def current_path(path: str) -> str:
    """Return the path that a module has now, given its path in any older or newer version."""
    new = MOVED.places().get(f"{PACKAGE}.{path.removesuffix('.py').replace('/', '.')}")
    return f"{new.partition('.')[2].replace('.', '/')}.py" if new else path


def source_of(path: Path, package: str = PACKAGE) -> str:
    """Return a module's source, with its imports rewritten to use the name `package`."""
    with open_source(path) as file:
        return SHORT_NAME.sub(rf"\1{PACKAGE}.", file.read()).replace(PACKAGE, package)


def files_of(root: Path) -> dict[str, bytes]:
    """Return the content of each file in a version's `FOLDERS`, by relative path."""
    paths = (path for folder in FOLDERS for path in (root / folder).rglob("*"))
    files = (path for path in paths if path.is_file() and "__pycache__" not in path.parts)
    return {path.relative_to(root).as_posix(): path.read_bytes() for path in files}


Branch = ast.stmt | ast.expr
Position = tuple[str, int, int, int | None, int | None]


def position_of(node: Branch) -> Position:
    """Return a key that identifies a node in any parse of the same source."""
    return type(node).__name__, node.lineno, node.col_offset, node.end_lineno, node.end_col_offset


CONDITIONAL: Mapping[type, tuple[str, ...]] = {
    ast.IfExp: ("body", "orelse"),
    ast.BoolOp: ("values",),
    ast.Lambda: ("body",),
    ast.DictComp: ("value",),
    ast.comprehension: ("ifs",),
    **dict.fromkeys((ast.GeneratorExp, ast.ListComp, ast.SetComp), ("elt",)),
}
"""For each type of expression node, the fields that may be skipped when it is evaluated."""


def conditional_nodes(node: ast.AST, context: str = "") -> Iterator[tuple[str, Branch]]:
    """Yield the pieces of code under a syntax node that may or may not run, each with a key.

    These are statements, and subexpressions that are evaluated conditionally. The key consists of
    the code and the conditions that enclose it. Code with the same key in both versions counts as
    unchanged.
    """
    tests = (getattr(node, name, None) for name in ("test", "iter", "pattern", "guard", "type"))
    context += "".join(ast.dump(each) for each in tests if each is not None)
    for name, value in ast.iter_fields(node):
        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.stmt) or name in CONDITIONAL.get(type(node), ()):
                yield context + name + ast.dump(child), child
                yield from conditional_nodes(child, context + name)
            elif isinstance(child, ast.AST):
                yield from conditional_nodes(child, context)


def conditions(node: ast.AST) -> Iterator[ast.expr]:
    """Yield each expression under a node that is used as a condition, except in assertions."""
    found: list[ast.expr] = []
    match node:
        case ast.Assert():
            return
        case ast.If() | ast.IfExp() | ast.While():
            found = [node.test]
        case ast.comprehension():
            found = node.ifs
        case ast.BoolOp():
            found = node.values if isinstance(node.op, ast.And) else node.values[:-1]
        case ast.Compare():
            found = [node]
        case _:
            pass
    yield from (each for each in found if not isinstance(each, ast.Constant))
    for child in ast.iter_child_nodes(node):
        yield from conditions(child)


Event = Literal["ran", "was false", "was true"]


class ProbeInserter(ast.NodeTransformer):
    """Rewrites a syntax tree so that changed code reports when it runs.

    It inserts a call (a probe) before the given statements and expressions, and around the given
    conditions.
    """

    def __init__(self, numbers: Mapping[tuple[Position, Event], int]) -> None:
        self._numbers = numbers

    def visit(self, node: ast.AST) -> ast.AST | list[ast.AST]:
        """Return the syntax node with the calls inserted that report when it runs."""
        self.generic_visit(node)
        if not isinstance(node, Branch):
            return node
        ran = self._numbers.get((position_of(node), "ran"))
        false = self._numbers.get((position_of(node), "was false"))
        if isinstance(node, ast.stmt):
            return node if ran is None else [ast.Expr(self._probe_call(node, ran)), node]
        probed = node if false is None else self._probe_call(node, false, node)
        return (
            probed if ran is None else ast.BoolOp(ast.Or(), [self._probe_call(node, ran), probed])
        )

    def _probe_call(self, at: Branch, number: int, *value: ast.expr) -> ast.expr:
        """Return the syntax of a call that reports that the probe `number` ran."""
        call = ast.Call(ast.Name(PROBE, ast.Load()), [ast.Constant(number), *value], [])
        return ast.copy_location(call, at)


@dataclass(frozen=True, slots=True)
class CodeProbe:
    """A piece of code that only one version has, watched to see whether it runs."""

    side: int
    path: str
    function: str
    position: Position
    event: Event = "ran"

    @property
    def noun(self) -> str:
        """What a report calls this code. An expression can be skipped although its line runs."""
        if self.event != "ran":
            return "a condition"
        is_expression = issubclass(getattr(ast, self.position[0]), ast.expr)
        return "part of the line" if is_expression else "code"


class Sources:
    """The files of two versions, and what differs between them."""

    def __init__(self, old: Path, new: Path) -> None:
        self.roots = old, new
        before, after = ({}, {}) if old == new else map(files_of, self.roots)
        gone = {current_path(each): each for each in sorted(before.keys() - after.keys())}
        added = sorted(after.keys() - before.keys())
        self._older = {x: gone.pop(current_path(x)) for x in added if current_path(x) in gone}
        """The old version's path of each file that has another one in the new version."""
        before.update({path: before.pop(older) for path, older in self._older.items()})
        self.paths = sorted(each for each in before | after if before.get(each) != after.get(each))
        """The relative paths of the files that differ between the two versions."""
        self.probes: list[CodeProbe] = []
        self.ran: set[int] = set()
        """The ids of the pieces of changed code that ran since this set was last cleared."""
        self.laws: set[str] = set()
        """The names of the definitions in `spec/laws` that changed."""
        self.declarations: list[Gap] = []
        """The changed signatures, constants and defaults."""
        for path in self.paths:
            if path.endswith(".py") and path.startswith("spec/laws/"):
                self.laws.update(name for name, _, _ in self._changed_definitions(path))
            elif path.endswith(".py") and role_of(path) == "code":
                for name, one, other in self._changed_definitions(path):
                    self.declarations += declaration_gaps(path, name, one, other)
                    self._add_probes(0, self._older.get(path, path), name, one, other)
                    self._add_probes(1, path, name, other, one)

    def _definitions(self, side: int, path: str) -> dict[str, Definition]:
        """Return the definitions in one version's file, by qualified name."""
        file = self.roots[side] / (path if side else self._older.get(path, path))
        try:
            # The types of its parameters decide what a law is shown.
            tree = parse_stripped(
                source_of(file) if file.is_file() else "", is_typed="/laws/" in path
            )
        except (SyntaxError, ValueError) as error:
            where = f"{path}:{getattr(error, 'lineno', None) or 1}"
            said = f"{where}: {getattr(error, 'msg', error)}"
            raise CommandError(f"the {SIDES[side]} version is no valid Python: {said}") from None
        found: dict[str, Definition] = {}
        times = Counter[str]()
        for name, each in definitions(tree.body):
            times[name] += 1
            found[name if times[name] == 1 else f"{name} ({times[name]})"] = each
        return found

    def _changed_definitions(
        self, path: str
    ) -> Iterator[tuple[str, Definition | None, Definition | None]]:
        """Yield each changed definition's name, old and new form; skip added or removed imports."""
        before, after = self._definitions(0, path), self._definitions(1, path)
        for name, either in (before | after).items():
            old, new = before.get(name), after.get(name)
            is_import = isinstance(either.node, ast.Import | ast.ImportFrom)
            if old.text != new.text if old and new else not is_import:
                yield name, old, new

    def _add_probes(
        self, side: int, path: str, name: str, own: Definition | None, other: Definition | None
    ) -> None:
        """Watch each branch and condition that `own` has and `other` lacks, to see if it runs."""
        if own is not None and isinstance(own.node, ast.FunctionDef):
            shared = dict(conditional_nodes(other.node)) if other else {}
            self.probes += (
                CodeProbe(side, path, name, position_of(node))
                for text, node in conditional_nodes(own.node)
                if text not in shared or node in own.node.body[:1]
            )
            known = {ast.dump(each) for each in conditions(other.node)} if other else set()
            for node in dict.fromkeys(conditions(own.node)):
                if ast.dump(node) not in known:
                    probe = partial(CodeProbe, side, path, name, position_of(node))
                    self.probes += probe("was false"), probe("was true")

    def record_probe(self, number: int, value: object = None) -> object:
        """Record that the changed code with the id `number` ran, and return `value`.

        A condition has two ids: `number` is recorded if `value` is false, and `number + 1` if it is
        true.
        """
        self.ran.add(number + bool(value))
        return value

    def instrument(self, side: int, path: str, source: str) -> ast.Module | str:
        """Return a module's syntax tree, rewritten so that its changed code reports when it runs.

        If the module has no such code, return its source unchanged.
        """
        numbers = {
            (each.position, each.event): number
            for number, each in enumerate(self.probes)
            if (each.side, each.path) == (side, path)
        }
        if not numbers:
            return source
        tree = ast.parse(source)
        ProbeInserter(numbers).visit(tree)
        return ast.fix_missing_locations(tree)

    def gaps(self, ran: Collection[int], is_imported: Callable[[str], bool]) -> Iterator[Gap]:
        """Yield a "not compared" note for changed code that never ran, or that cannot be run."""
        missed: dict[tuple[str, str], dict[int, CodeProbe]] = {}
        for number, each in enumerate(self.probes):
            if number not in ran:
                lines = missed.setdefault((current_path(each.path), each.function), {})
                lines.setdefault(each.side, each)
        for (_, function), lines in missed.items():
            first = lines[max(lines)]
            where = f"{first.path}:{first.position[1]} of the {SIDES[first.side]} version"
            yield Gap("code", function, f"{first.noun} at {where} never {first.event}")
        yield from self.declarations
        for path in self.paths:
            role = role_of(path)
            is_used = path.endswith(".py") and (path.startswith("spec/") or is_imported(path))
            if role and role != "code" and is_used:
                if names := [name for name, _, _ in self._changed_definitions(path)]:
                    yield Gap(role, path, f"changes in {', '.join(names)}")
            elif path == "checker/conform/unobserved.toml":
                yield Gap("suite", path, "changed")


def declaration_gaps(
    path: str, name: str, old: Definition | None, new: Definition | None
) -> Iterator[Gap]:
    """Yield a "not compared" note if a declaration changed in a way that callers may notice.

    Running the code cannot show that such a change was exercised.
    """
    is_public = not path.startswith("checker/") and not re.search(r"\b_[^_]", name)
    if old is not None and new is not None:
        is_passed = isinstance(new.node, ast.FunctionDef) and not re.search("[=@]", old.declared)
        if old.declared != new.declared and (is_public or not is_passed):
            yield Gap("declaration", name, f"{path}: {format_edit(old.declared, new.declared)}")
    elif not re.fullmatch(r"[\w.]+", name) or (is_public and new is None):
        yield Gap("declaration", name, f"{path}: {'removed' if new is None else 'added'}")


def format_edit(old: str, new: str) -> str:
    """Format a change as `old -> new`, omitting the leading items that both share."""
    before, after = old.split(", "), new.split(", ")
    pairs = enumerate(zip(before, after, strict=False))
    shared = next((at for at, (one, other) in pairs if one != other), 0)
    dots = "..., " if shared else ""
    return f"{dots}{', '.join(before[shared:])} -> {dots}{', '.join(after[shared:])}"
