"""The mutation operators: each makes mutants by changing one kind of expression or statement."""

# An operator matches the few forms that it changes, and leaves the others alone.
# mypy: disable-error-code="exhaustive-match"

import ast
import re
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, fields, is_dataclass
from functools import cache, cached_property
from itertools import pairwise, permutations
from pathlib import Path

from malachi_model.checker.versions.definitions import definitions, is_docstring
from malachi_model.spec import replies

Function = ast.FunctionDef
"""The syntax node of a function definition. The reference has no `async` functions."""
Node = ast.expr | ast.stmt | ast.pattern
"""A syntax node that has a position in the source."""


@dataclass(frozen=True, slots=True)
class Edit:
    """A replacement of the source text between `start` and `end`."""

    start: int
    end: int
    text: str

    def apply_to(self, source: str) -> str:
        """Return the source with this edit applied."""
        return source[: self.start] + self.text + source[self.end :]


class Module:
    """The source and syntax tree of a module, with helpers to locate nodes in the source."""

    def __init__(self, name: str, path: Path) -> None:
        self.name = name
        """The module's name within the reference, such as `rolling` or `target.store`."""
        self.path = path
        self.source = path.read_text("utf-8-sig")
        assert self.source.isascii(), "columns count characters as well as bytes"

    @cached_property
    def tree(self) -> ast.Module:
        """The module's syntax tree."""
        return ast.parse(self.source)

    @property
    def file(self) -> str:
        """The module's path in the project, such as `reference/target/store.py`."""
        return f"reference/{self.name.replace('.', '/')}.py"

    @cached_property
    def _line_starts(self) -> list[int]:
        return [0, *(found.end() for found in re.finditer("\n", self.source))]

    def start(self, node: Node) -> int:
        """Return the index in the source at which a node starts."""
        return self._line_starts[node.lineno - 1] + node.col_offset

    def end(self, node: Node) -> int:
        """Return the index in the source just after a node's end."""
        assert node.end_lineno is not None
        assert node.end_col_offset is not None
        return self._line_starts[node.end_lineno - 1] + node.end_col_offset

    def text(self, node: Node) -> str:
        """Return the source text of a node."""
        return self.source[self.start(node) : self.end(node)]

    def line_of(self, place: int) -> int:
        """Return the line number, from 1, of an index in the source."""
        return bisect_right(self._line_starts, place)

    def replacement(self, node: ast.expr | ast.stmt, text: str) -> Edit:
        """Return an edit that replaces a node with `text`."""
        return Edit(self.start(node), self.end(node), text)

    def operator_span(self, left: ast.expr, right: ast.expr, words: str) -> tuple[int, int]:
        """Return the start and end index of the operator `words` between two operands."""
        pattern = r"\s+".join(re.escape(word) for word in words.split())
        if words[0].isalpha():
            pattern = rf"\b{pattern}\b"
        gap = self.source[self.end(left) : self.start(right)]
        found = re.search(pattern, gap)
        assert found is not None, f"{words} stands between {self.text(left)} and its right operand"
        return self.end(left) + found.start(), self.end(left) + found.end()

    @cached_property
    def functions(self) -> list[tuple[str, Function]]:
        """The module's functions and methods with their names; a method is named `Class.name`."""
        named = definitions(self.tree.body)
        return [(name, each.node) for name, each in named if isinstance(each.node, Function)]

    def function_around(self, node: ast.expr | ast.stmt) -> Function:
        """Return the function or method that contains a node."""
        line = node.lineno
        found = (each for _, each in self.functions if each.lineno <= line <= last_line(each))
        return next(found)


def last_line(function: Function) -> int:
    """Return the number of a function's last line."""
    return function.end_lineno or function.lineno


def modules_in(folder: Path) -> tuple[Module, ...]:
    """Return the modules in the reference's folder and in those below it, sorted by path.

    The machine is left out: it is a model that calls the rules, and has no rule of its own.
    """
    paths = set(folder.rglob("*.py")) - set(folder.glob("machine/*.py"))
    found = sorted(path for path in paths if path.stem != "__init__")
    return tuple(
        Module(".".join(path.relative_to(folder).with_suffix("").parts), path) for path in found
    )


def executed_nodes(function: Function) -> Iterator[ast.AST]:
    """Yield the syntax nodes that run when a function is called.

    Annotations, decorators and the docstring are left out.
    """
    waiting: list[ast.AST] = list(reversed(function.body))
    while waiting:
        node = waiting.pop()
        if is_docstring(node):
            continue
        yield node
        inner = list(ast.iter_child_nodes(node))
        if isinstance(node, ast.AnnAssign):
            inner = [each for each in inner if each is not node.annotation]
        if isinstance(node, ast.FunctionDef):
            inner = list(node.body)
        waiting.extend(reversed(inner))


COMPARED: Mapping[type[ast.cmpop], tuple[str, tuple[str, ...]]] = {
    ast.Lt: ("<", ("<=", ">=")),
    ast.LtE: ("<=", ("<", ">")),
    ast.Gt: (">", (">=", "<=")),
    ast.GtE: (">=", (">", "<")),
    ast.Eq: ("==", ("!=",)),
    ast.NotEq: ("!=", ("==",)),
    ast.Is: ("is", ("is not",)),
    ast.IsNot: ("is not", ("is",)),
    ast.In: ("in", ("not in",)),
    ast.NotIn: ("not in", ("in",)),
}
"""Each comparison operator with its mutations, such as `<` with `<=` and `>=`."""
COMPUTED: Mapping[type[ast.operator], tuple[str, str]] = {
    ast.Add: ("+", "-"),
    ast.Sub: ("-", "+"),
    ast.Mult: ("*", "+"),
    ast.FloorDiv: ("//", "*"),
    ast.Mod: ("%", "+"),
    ast.LShift: ("<<", ">>"),
    ast.RShift: (">>", "<<"),
    ast.BitAnd: ("&", "|"),
    ast.BitOr: ("|", "&"),
    ast.BitXor: ("^", "|"),
}
INTEGERS = {"ByteSize", "Count", "Millis", "Offset", "Position", "Sequence"}
"""The names of the reference's integer types, whose values `off_by_one` mutates."""
WORDS = {"hard": "soft", "soft": "hard", "little": "big"}
TWINS: Mapping[str, str] = {"min": "max", "max": "min", "any": "all", "all": "any"}
CHANGES = {"delete", "set", "update"}
"""The methods of an immutable map that return a changed copy of it."""
MEMBERS: Mapping[str, Mapping[str, str]] = {
    "State": {"ACTIVE": "SEALED", "SEALED": "ACTIVE"},
    "Origin": {"CURSOR": "START", "START": "CURSOR"},
    "Source": {"SELF": "ANCESTOR", "ANCESTOR": "SELF"},
}
LEAVES = (ast.Return, ast.Continue, ast.Break, ast.Raise)


def comparison_changed(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate a comparison: `<` becomes `<=` or `>=`, and `is` becomes `is not`."""
    if isinstance(node, ast.Compare):
        pairs = pairwise([node.left, *node.comparators])
        for (left, right), operator in zip(pairs, node.ops, strict=True):
            written, others = COMPARED[type(operator)]
            start, end = page.operator_span(left, right, written)
            yield from (Edit(start, end, other) for other in others)


def connective_swapped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `and` to `or`, and `or` to `and`."""
    if isinstance(node, ast.BoolOp):
        other = "or" if isinstance(node.op, ast.And) else "and"
        yield page.replacement(node, f"({f' {other} '.join(operand_texts(page, node))})")


def operand_dropped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `a and b` to `a`, or to `b`."""
    if isinstance(node, ast.BoolOp):
        word = "and" if isinstance(node.op, ast.And) else "or"
        for kept in without_each_item(operand_texts(page, node)):
            yield page.replacement(node, f"({f' {word} '.join(kept)})")


def operand_texts(page: Module, node: ast.BoolOp) -> list[str]:
    """Return the source of each operand of an `and` or `or`, including its parentheses."""
    word = "and" if isinstance(node.op, ast.And) else "or"
    start, texts = page.start(node), list[str]()
    for left, right in pairwise(node.values):
        at, after = page.operator_span(left, right, word)
        texts.append(page.source[start:at].strip())
        start = after
    return [*texts, page.source[start : page.end(node)].strip()]


def without_each_item(texts: list[str]) -> Iterator[list[str]]:
    """Yield a copy of the list for each of its items, with that item left out."""
    return (texts[:place] + texts[place + 1 :] for place in range(len(texts)))


def not_dropped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `not a` to `a`."""
    if isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not):
        yield Edit(page.start(node), page.start(node) + len("not"), "")


def condition_negated(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `if a` to `if not a`, if the condition is a call, a name or an attribute."""
    match node:
        case ast.If(test=test) | ast.IfExp(test=test):
            if isinstance(test, ast.Call | ast.Name | ast.Attribute):
                yield page.replacement(test, f"not {page.text(test)}")


def branch_taken(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `a if c else b` to `a`, or to `b`."""
    if isinstance(node, ast.IfExp):
        at, _ = page.operator_span(node.body, node.test, "if")
        _, after = page.operator_span(node.test, node.orelse, "else")
        yield page.replacement(node, f"({page.source[page.start(node) : at].strip()})")
        yield page.replacement(node, f"({page.source[after : page.end(node)].strip()})")


def filter_dropped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `for a in b if c` to `for a in b`."""
    if isinstance(node, ast.comprehension):
        for before, condition in pairwise([node.iter, *node.ifs]):
            at, after = page.operator_span(before, condition, "if")
            if not page.source[after : page.start(condition)].strip():
                yield Edit(at, page.end(condition), "")


def sum_changed(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate a binary operation: `a + b` becomes `a - b`, or `a`."""
    if isinstance(node, ast.BinOp) and type(node.op) in COMPUTED:
        written, other = COMPUTED[type(node.op)]
        start, end = page.operator_span(node.left, node.right, written)
        yield Edit(start, end, other)
        yield page.replacement(node, f"({page.source[page.start(node) : start].strip()})")


def off_by_one(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate an integer by one: `1` becomes `2` or `0`, and `Offset(a)` becomes `Offset(a + 1)`."""
    match node:
        case ast.Constant(value=int(value)) if not isinstance(value, bool):
            yield page.replacement(node, str(value + 1))
            if value:
                yield page.replacement(node, str(value - 1))
        case ast.Call(func=ast.Name(id=name), args=[given]) if name in INTEGERS:
            if not isinstance(given, ast.Constant):
                yield page.replacement(given, f"({page.text(given)}) + 1")


def last_for_first(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate the index in `a[0]` to -1, and a negative index such as that in `a[-1]` to 0."""
    match node:
        case ast.Subscript(slice=ast.Constant(value=0) as place):
            yield page.replacement(place, "-1")
        case ast.Subscript(slice=ast.UnaryOp() as place):
            yield page.replacement(place, "0")


def word_changed(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Flip a boolean constant, or swap a string in `WORDS`, such as `"hard"` to `"soft"`."""
    match node:
        case ast.Constant(value=bool(value)):
            yield page.replacement(node, str(not value))
        case ast.Constant(value=str(value)) if value in WORDS:
            yield page.replacement(node, f'"{WORDS[value]}"')


def min_for_max(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Swap `min` with `max`, and `any` with `all`."""
    match node:
        case ast.Call(func=ast.Name(id=name) as function) if name in TWINS:
            yield page.replacement(function, TWINS[name])


def order_reversed(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Add `reverse=True` to a call of `sorted` or `.sort` that has no `reverse` argument."""
    match node:
        case ast.Call(func=ast.Name(id="sorted") | ast.Attribute(attr="sort")):
            if "reverse" not in {keyword.arg for keyword in node.keywords}:
                given = (
                    page.source[page.end(node.func) + 1 : page.end(node) - 1].strip().rstrip(",")
                )
                if len(node.args) == 1 and isinstance(node.args[0], ast.GeneratorExp):
                    given = f"({given})"
                yield page.replacement(node, f"{page.text(node.func)}({given}, reverse=True)")


def field_not_updated(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Drop an update: `replace(a, b=c)` and `a.set(b, c)` become `a`.

    In other calls one keyword argument is left out, so that a field keeps its old value or its
    default.
    """
    match node:
        case ast.Call(func=ast.Attribute(value=changed, attr=method), args=[_, *_]):
            if method in CHANGES:
                yield page.replacement(node, page.text(changed))
        case ast.Call(func=ast.Name(id="replace"), args=[changed], keywords=[_]):
            yield page.replacement(node, page.text(changed))
        case ast.Call(func=ast.Name(id=name), args=given, keywords=named):
            texts = [page.text(each) for each in given]
            texts += [
                (f"{each.arg}=" if each.arg else "**") + page.text(each.value) for each in named
            ]
            for kept in list(without_each_item(texts))[len(given) :]:
                yield page.replacement(node, f"{name}({', '.join(kept)})")


def union_dropped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate a tuple with a starred item by dropping one item: `(*a, b)` to `(*a,)` or `(b,)`."""
    if isinstance(node, ast.Tuple) and any(isinstance(each, ast.Starred) for each in node.elts):
        for kept in without_each_item([page.text(each) for each in node.elts]):
            yield page.replacement(node, f"({', '.join(kept)},)")


def argument_swapped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `f(a, b)` to `f(b, a)`. The type check later discards the ill-typed swaps."""
    for left, right in pairwise(node.args) if isinstance(node, ast.Call) else ():
        first, second = page.text(left), page.text(right)
        if first != second and not isinstance(left, ast.Starred | ast.GeneratorExp):
            between = page.source[page.end(left) : page.start(right)]
            if not set(between) & set("()"):
                yield Edit(page.start(left), page.end(right), f"{second}{between}{first}")


def wrong_parameter(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Replace a use of one parameter by another parameter of the same type."""
    if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
        given = page.function_around(node).args
        arguments = (*given.args, *given.kwonlyargs)
        types = {
            each.arg: ast.dump(each.annotation) for each in arguments if each.annotation is not None
        }
        for name, written in types.items():
            if name != node.id and types.get(node.id) == written:
                yield page.replacement(node, name)


def stale_value(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Replace a returned value or a call's first argument by the function's first parameter.

    This mimics using a value from before it was updated.
    """
    used: list[ast.expr] = []
    match node:
        case ast.Return(value=ast.Tuple(elts=answered)):
            used = answered
        case ast.Return(value=(ast.Call() | ast.Name()) as answered_alone):
            used = [answered_alone]
        case ast.Call(args=[first_argument, *_]):
            used = [first_argument]
    parameters = page.function_around(used[0]).args.args if used else []
    for each in used if parameters else ():
        first = parameters[0].arg
        is_itself = isinstance(each, ast.Name) and each.id == first
        if not is_itself and isinstance(each, ast.Name | ast.Call | ast.Attribute):
            yield page.replacement(each, first)


def wrong_member(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Replace an enum member by another, such as `State.ACTIVE` by `State.SEALED`.

    It also replaces `DONE` by `"start"`.
    """
    match node:
        case ast.Name(id="DONE", ctx=ast.Load()):
            yield page.replacement(node, '"start"')
        case ast.Attribute(value=ast.Name(id=name), attr=member):
            other = MEMBERS.get(name, {}).get(member)
            if other is not None:
                yield page.replacement(node, f"{name}.{other}")


def wrong_reply(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Replace a reply without fields by the next such reply in alphabetical order, or by `Ok`."""
    if not isinstance(node, ast.Call) or node.args or node.keywords:
        return
    prefix, _, name = page.text(node.func).rpartition(".")
    if name not in fieldless_replies() or prefix not in {"", "replies"}:
        return
    imports = (each for each in page.tree.body if isinstance(each, ast.ImportFrom))
    imported = {alias.name for each in imports for alias in each.names}
    known = [each for each in fieldless_replies() if prefix or each in imported]
    after = known[(known.index(name) + 1) % len(known)]
    for other in sorted({after, "Ok"} - {name}):
        if prefix and other != "Ok":
            yield page.replacement(node, f"{prefix}.{other}()")
        elif other in imported:
            yield page.replacement(node, f"{other}()")


@cache
def fieldless_replies() -> tuple[str, ...]:
    """Return the sorted names of the reply classes that have no fields."""
    return tuple(
        sorted(
            name
            for name, each in vars(replies).items()
            if isinstance(each, type)
            and each.__module__ == replies.__name__
            and is_dataclass(each)
            and not fields(each)
            and (issubclass(each, replies.Refusal) or each in {replies.Ok, replies.Eof})
            and each is not replies.Refusal
        )
    )


def guard_dropped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate an early exit, such as `if a: return b`, to `pass`."""
    if isinstance(node, ast.If) and not node.orelse and isinstance(node.body[-1], LEAVES):
        yield page.replacement(node, "pass")


def condition_dropped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate an `if` that is not an early exit, so that its body runs never, or always."""
    if isinstance(node, ast.If) and not isinstance(node.body[-1], LEAVES):
        if not node.orelse:
            yield page.replacement(node, "pass")
        yield page.replacement(node.test, f"({page.text(node.test)}) or bool(1)")
        if node.orelse:
            yield page.replacement(node.test, f"({page.text(node.test)}) and bool(0)")


def step_dropped(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Remove a call statement, or an assignment to a name that already has a value."""
    match node:
        case ast.Expr(value=ast.Call()):
            yield page.replacement(node, "pass")
        case ast.Assign() | ast.AugAssign() if _is_reassignment(page.function_around(node), node):
            yield page.replacement(node, "pass")


def _is_reassignment(function: Function, node: ast.Assign | ast.AugAssign) -> bool:
    """Return whether every name that a statement assigns to was already bound before it."""
    targets = node.targets if isinstance(node, ast.Assign) else [node.target]
    names = {each.id for target in targets for each in _assigned_names(target)}
    bound = {each.arg for each in (*function.args.args, *function.args.kwonlyargs)}
    bound |= {each.id for each in _assigned_names(function) if each.lineno < node.lineno}
    return bool(names) and names <= bound


def _assigned_names(tree: ast.AST) -> Iterator[ast.Name]:
    """Yield each name that is assigned to in a syntax tree."""
    for each in ast.walk(tree):
        if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store):
            yield each


def sum_assigned_otherwise(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `a += b` to `a -= b`, and the reverse."""
    if isinstance(node, ast.AugAssign) and isinstance(node.op, ast.Add | ast.Sub):
        written, other = ("+=", "-=") if isinstance(node.op, ast.Add) else ("-=", "+=")
        start, end = page.operator_span(node.target, node.value, written)
        yield Edit(start, end, other)


def loop_left_early(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate a loop so that it stops after its first iteration."""
    if isinstance(node, ast.For | ast.While):
        last = node.body[-1]
        indent = " " * last.col_offset
        yield Edit(page.end(last), page.end(last), f"\n{indent}if bool(1):\n{indent}    break")


def case_as_before(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Replace the body of a `case` by the body of the previous `case`.

    This is done only if the pattern binds all the names that this body needs.
    """
    for earlier, later in pairwise(node.cases) if isinstance(node, ast.Match) else ():
        used = {n.id for each in earlier.body for n in ast.walk(each) if isinstance(n, ast.Name)}
        if captured_names(earlier.pattern) & used <= captured_names(later.pattern):
            text = page.source[page.start(earlier.body[0]) : page.end(earlier.body[-1])]
            yield Edit(page.start(later.body[0]), page.end(later.body[-1]), text)


def captured_names(pattern: ast.pattern) -> set[str]:
    """Return the names that a `match` pattern binds."""
    captures = (each for each in ast.walk(pattern) if isinstance(each, ast.MatchAs | ast.MatchStar))
    return {each.name for each in captures if each.name is not None}


def alternative_moved(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Move an alternative of an or-pattern to another `case`.

    `case A() | B()` and `case C()` become `case A()` and `case B() | C()`.
    """
    if not isinstance(node, ast.Match):
        return
    for giver, taker in permutations([each.pattern for each in node.cases], 2):
        texts = (
            [page.text(each) for each in giver.patterns] if isinstance(giver, ast.MatchOr) else []
        )
        for moved, kept in zip(texts, without_each_item(texts), strict=True):
            given, taken = " | ".join(kept), f"{moved} | {page.text(taker)}"
            # Both change in one edit, with what stands between them.
            pair = sorted(((giver, given), (taker, taken)), key=lambda each: page.start(each[0]))
            (first, text), (second, behind) = pair
            between = page.source[page.end(first) : page.start(second)]
            yield Edit(page.start(first), page.end(second), f"{text}{between}{behind}")


def repeats_kept(page: Module, node: ast.AST) -> Iterator[Edit]:
    """Mutate `set(a)` to `a`, which keeps duplicates."""
    match node:
        case ast.Call(func=ast.Name(id="set"), args=[given, *_]):
            yield page.replacement(node, f"({page.text(given)})")


Operator = Callable[[Module, ast.AST], Iterator[Edit]]
OPERATORS: tuple[Operator, ...] = (
    comparison_changed,
    connective_swapped,
    operand_dropped,
    not_dropped,
    condition_negated,
    branch_taken,
    filter_dropped,
    sum_changed,
    off_by_one,
    last_for_first,
    word_changed,
    min_for_max,
    order_reversed,
    field_not_updated,
    union_dropped,
    argument_swapped,
    wrong_parameter,
    stale_value,
    wrong_member,
    wrong_reply,
    guard_dropped,
    condition_dropped,
    step_dropped,
    sum_assigned_otherwise,
    loop_left_early,
    case_as_before,
    alternative_moved,
    repeats_kept,
)
CONSTANTS = (off_by_one, word_changed)
"""The mutation operators that also apply outside functions, to constants and defaults."""
