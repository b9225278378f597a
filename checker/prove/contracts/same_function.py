"""Shows that an edited function returns whatever the recorded one returns, for inputs of any size.

Each version runs on uninterpreted terms, and becomes an ordered decision tree with its results at
the leaves. So `if a and b` and `if b and a` give the same tree. A loop is a term that holds the
tree of one turn, which needs no bound.

Each call, and each other operation that may raise, hang or change something, is an *effect*. Both
versions must have the same effects in the same order, so `x[0] and x` differs from `x and x[0]`.
Only tests, sums and products of integers, and reads of a frozen record's fields may move.

This trusts the recorded code. Its annotations are true, and it changes no argument, global or part
of a frozen record. It tells no equal values apart, and no function that it calls lets a
StopIteration out. Anything that is not modelled here counts as different.
"""

import ast
import builtins
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from enum import Enum, EnumType
from functools import partial
from itertools import pairwise
from types import ModuleType, NoneType, UnionType
from typing import Any, NamedTuple, get_args

from malachi_model.checker.prove.contracts import terms
from malachi_model.checker.prove.contracts.terms import Kind, Term, constant, term
from malachi_model.checker.versions.definitions import form_of
from malachi_model.spec import values

MOST_PATHS, MOST_TESTS = 500, 24
TRUE, FALSE, NONE = constant(True), constant(False), constant(None)
_STATEMENTS = (
    ast.Return,
    ast.Assign,
    ast.AnnAssign,
    ast.Expr,
    ast.If,
    ast.Match,
    ast.For,
    ast.While,
    ast.Break,
    ast.Continue,
    ast.Pass,
)

Answers = dict[Term, bool]
"""How each test on a path has come out."""
Names = dict[str, Term | None]
"""The local variables. One that may be unbound is None."""
End = tuple[str, Term] | None
"""How a block has ended early, and with which value."""


class Version(NamedTuple):
    """What the global names mean in one version of a module."""

    namespace: Mapping[str, Any]
    helpers: Mapping[str, ast.FunctionDef]
    """The functions to inline. A call of any other is a term."""


class _UnsupportedError(Exception):
    """The code does something that is not modelled."""


class _OpenTestError(Exception):
    """A path has come to a test for which it has no answer yet."""


def _require(is_supported: object) -> None:
    if not is_supported:
        raise _UnsupportedError


def is_same(old: ast.FunctionDef, before: Version, new: ast.FunctionDef, after: Version) -> bool:
    """Whether `new` can replace `old`, if the same holds for each function that they call."""
    if old.decorator_list or new.decorator_list:
        return False
    if form_of([old.args, old.returns]) != form_of([new.args, new.returns]):
        return False
    try:
        hints = terms.hints_of(after.namespace[new.name])
        given: Names = {}
        for it in filter(None, (old.args.vararg, old.args.kwarg)):
            given[it.arg] = term("given", it.arg, kind=object)
        for it in (*old.args.posonlyargs, *old.args.args, *old.args.kwonlyargs):
            given[it.arg] = term("given", it.arg, kind=hints.get(it.arg, object))
        old_tree = _explore(before, 0, lambda path: path.run(old, given))
        new_tree = _explore(after, 0, lambda path: path.run(new, given))
    except _UnsupportedError, RecursionError, NameError:  # the last is from an annotation
        return False
    return old_tree == new_tree


def _explore(version: Version, depth: int, run: Callable[[_Path], Term]) -> Term:
    """Return the decision tree of some code."""
    leaves: list[tuple[Answers, Term]] = []
    waiting: list[Answers] = [{}]
    while waiting:
        _require(len(leaves) < MOST_PATHS)
        path = _Path(version, depth, waiting.pop())
        try:
            leaves.append((path.answers, term(run(path), path.effects)))
        except _OpenTestError as test:
            waiting += (path.answers | {test.args[0]: answer} for answer in (False, True))
    tests = sorted({test for answers, _ in leaves for test in answers}, key=repr)
    _require(len(tests) <= MOST_TESTS)  # the ordered tree may double with each
    return _tree(leaves, tests)


def _tree(leaves: Sequence[tuple[Answers, Term]], tests: Sequence[Term]) -> Term:
    if len({result for _, result in leaves}) == 1:
        return leaves[0][1]
    test, *later = (it for it in tests if any(it in answers for answers, _ in leaves))
    no, yes = (
        _tree([it for it in leaves if it[0].get(test, side) == side], later)
        for side in (False, True)
    )
    return no if no == yes else term("if", test, yes, no)


def _bound_in(code: ast.AST) -> list[str]:
    """Return the variables that some code binds, outside of comprehensions."""
    inside = [name for part in ast.iter_child_nodes(code) for name in _bound_in(part)]
    match code:
        case ast.Name(name, ast.Store()) | ast.MatchAs(name=str(name)):
            return [name, *inside]
        case ast.comprehension(ifs=tests):
            return [name for test in tests for name in _bound_in(test)]
        case _:
            return inside


def _uses(name: str, *code: ast.AST) -> int:
    return sum(isinstance(it, ast.Name) and it.id == name for part in code for it in ast.walk(part))


def _checked_body(function: ast.FunctionDef) -> list[ast.stmt]:
    """Return a function's statements, if they are all supported. Even dead code can matter."""
    body = function.body
    for statement in body:
        for node in ast.walk(statement):
            _require(isinstance(node, _STATEMENTS) or not isinstance(node, ast.stmt))
            _require(
                not isinstance(node, ast.Yield | ast.YieldFrom | ast.MatchStar | ast.MatchMapping)
            )
    # A generator is supported only where it is used up, so move one there from the line before.
    match body[-2:]:
        case [
            ast.Assign([ast.Name(name)], ast.GeneratorExp() as made),
            ast.Return(ast.Call(ast.Name() as called, [ast.Name(used), *rest], named)),
        ] if used == name and _uses(name, *body) == 2:  # noqa: PLR2004 - these two
            return [*body[:-2], ast.Return(ast.Call(called, [made, *rest], named))]
        case _:
            return body


class _Path:
    """One path through a function, or through one turn of a loop."""

    def __init__(self, version: Version, depth: int, answers: Answers) -> None:
        self.version, self.depth, self.answers = version, depth, answers
        self.effects = term("no effect", depth)
        self._lists = 0

    def holds(self, value: Term) -> bool:
        """Whether a value is true on this path."""
        if value in (TRUE, FALSE, NONE):
            return value == TRUE
        value = self._as_of_now(value)
        if value not in self.answers:
            raise _OpenTestError(value)
        return self.answers[value]

    def _as_of_now(self, value: Term) -> Term:
        """Return a term for a value's content, which any effect may change unless it is plain."""
        return value if terms.is_plain(value.kind) else term("content", value, self.effects)

    def apply(self, *parts: object, kind: Kind = None) -> Term:
        """Add an effect, and return its result."""
        self.effects = term(self.effects, *parts, kind=kind)
        return self.effects

    def _new_list(self, *elements: Term) -> Term:
        self._lists += 1
        return term("List", self.depth, self._lists, *elements, kind=list)

    # Statements

    def run(self, function: ast.FunctionDef, given: Names) -> Term:
        """Return what a function returns."""
        end = self.block(_checked_body(function), {**dict.fromkeys(_bound_in(function)), **given})
        return end[1] if end else NONE

    def block(self, body: Iterable[ast.stmt], names: Names) -> End:
        """Run statements until one ends the block."""
        return next(filter(None, (self._statement(node, names) for node in body)), None)

    def _statement(self, node: ast.stmt, names: Names) -> End:  # noqa: C901 - one case for each
        match node:
            case ast.Return(result):
                return "Return", self.value(result, names) if result else NONE
            case ast.Break() | ast.Continue():
                return type(node).__name__, NONE
            case ast.Assign([target], value) | ast.AnnAssign(target, _, ast.expr() as value):
                self.assign(target, self.value(value, names), names)
            case ast.Expr(value):
                self.value(value, names)
            case ast.If(test, yes, no):
                return self.block(yes if self.holds(self.value(test, names)) else no, names)
            case ast.For(orelse=[]) | ast.While(orelse=[]):
                return self._loop(node, names)
            case ast.Match(subject, cases):
                matched = self.value(subject, names)
                for case in cases:
                    if (bound := self._match(case.pattern, matched, names)) is not None:
                        names.update(bound)
                        if case.guard is None or self.holds(self.value(case.guard, names)):
                            return self.block(case.body, names)
            case _:
                _require(isinstance(node, ast.Pass))
        return None

    def assign(self, target: ast.expr, value: Term, names: Names) -> None:
        """Bind a name, or unpack a tuple."""
        match target:
            case ast.Name(name):
                names[name] = value
            case ast.Tuple(targets):
                parts = value.parts
                if len(parts) != len(targets):
                    whole = self.apply("unpack", len(targets), value)
                    parts = tuple(
                        term("part", at, whole, kind=terms.element_of(value.kind, at))
                        for at in range(len(targets))
                    )
                _require(parts)
                for each, part in zip(targets, parts, strict=True):
                    self.assign(each, part, names)
            case _:
                raise _UnsupportedError

    def _match(self, pattern: ast.pattern, subject: Term, names: Names) -> Names | None:
        """Return what a pattern binds, or None if it does not match."""
        match pattern:
            case ast.MatchAs(inner, name):
                bound = self._match(inner, subject, names) if inner else {}
                return bound | {name: subject} if name and bound is not None else bound
            case ast.MatchOr(options):
                tries = (self._match(option, subject, names) for option in options)
                return next((bound for bound in tries if bound is not None), None)
            case ast.MatchClass(named, parts, []):
                kind = self.value(named, names).value
                _require(
                    isinstance(kind, type)
                    and len(parts) <= len(getattr(kind, "__match_args__", ()))
                )
                _require(all(isinstance(it, ast.MatchAs) and not it.pattern for it in parts))
                if not self._is_instance(subject, kind):
                    return None
                fields = zip(parts, getattr(kind, "__match_args__", ()), strict=False)
                return {
                    name: self._field(subject, field)
                    for it, field in fields
                    for name in _bound_in(it)
                }
            case _:
                raise _UnsupportedError

    def _loop(self, node: ast.For | ast.While, names: Names) -> End:
        """Run a loop. A variable that has no value before it lasts only for one turn."""
        source = self.value(node.iter, names) if isinstance(node, ast.For) else term("while")
        element = term("each", self.depth, source, kind=terms.element_of(source.kind))
        first = {name: value for name in _bound_in(node) if (value := names.get(name))}
        carried = {
            name: term("carried", self.depth, at, kind=first[name].kind)
            for at, name in enumerate(first)
        }
        returned: list[Term] = []
        retyped: set[str] = set()

        def turn(path: _Path) -> Term:
            own: Names = {**names, **carried}
            if isinstance(node, ast.For):
                path.assign(node.target, element, own)
            goes_on = isinstance(node, ast.For) or path.holds(path.value(node.test, own))
            end = path.block(node.body if goes_on else [ast.Break()], own) or ("Continue", NONE)
            if end[0] == "Return":
                returned.append(end[1])
                return term(*end)
            for name, before in carried.items():
                if before.kind and (own[name] or NONE).kind != before.kind:
                    retyped.add(name)
            return term(*end, *(own[name] for name in carried))

        tree = _explore(self.version, self.depth + 1, turn)
        while retyped:  # a variable has its first type only if each turn keeps that
            name = retyped.pop()
            carried[name] = replace(carried[name], kind=None)
            tree = _explore(self.version, self.depth + 1, turn)
        whole = self.apply("loop", self.depth, source, tree, *first.values())
        if returned and self.holds(term("returns", whole)):
            return "Return", term("result", whole)
        names.update({name: term("after", whole.name, it) for name, it in carried.items()})
        return None

    # Expressions

    def value(self, node: ast.expr, names: Names) -> Term:  # noqa: C901, PLR0911, PLR0912 - one case for each
        """Evaluate an expression."""
        of = partial(self.value, names=names)
        match node:
            case ast.Constant(literal):
                return constant(literal)
            case ast.Name(name) if local := names.get(name):
                return local
            case ast.Name(name) if name not in names and name not in self.version.helpers:
                known = vars(builtins) | dict(self.version.namespace)
                _require(
                    name in known and name not in {"locals", "vars", "dir", "eval", "exec", "id"}
                )
                return terms.of_global(name, known[name])
            case ast.NamedExpr(ast.Name(name), inner):
                names[name] = found = of(inner)
                return found
            case ast.BoolOp(operator, parts):
                for part in parts[:-1]:
                    if self.holds(found := of(part)) == isinstance(operator, ast.Or):
                        return found
                return of(parts[-1])
            case ast.UnaryOp(ast.Not(), operand):
                return constant(not self.holds(of(operand)))
            case ast.UnaryOp(sign, operand):
                return self.apply(form_of(sign), of(operand))
            case ast.IfExp(test, yes, no):
                return of(yes if self.holds(of(test)) else no)
            case ast.Compare(left, operators, rights):
                pairs = zip(operators, pairwise(map(of, (left, *rights))), strict=True)
                return constant(all(self._compare(operator, *pair) for operator, pair in pairs))
            case ast.BinOp(left, operation, right):
                return self._binary(operation, of(left), of(right))
            case ast.Attribute(owner, name):
                return self._field(of(owner), name)
            case ast.Subscript(owner, index):
                return self.apply("[]", of(owner), of(index))
            case ast.Slice(low, high, step):
                return term("slice", *(it and of(it) for it in (low, high, step)))
            case ast.Starred(ast.GeneratorExp(element, loops)):
                return self.apply("*", self._collect(element, loops, names))
            case ast.Starred(inner):
                row = of(inner)
                return (
                    term("*", row) if terms.origin_of(row.kind) is tuple else self.apply("*", row)
                )
            case ast.Tuple(parts) if not any(isinstance(it, ast.Starred) for it in parts):
                elements = tuple(map(of, parts))
                return replace(term("Tuple", *elements), parts=elements)
            case ast.Tuple(parts):
                return term("Tuple", *map(of, parts))
            case ast.List(parts):
                return self._new_list(*map(of, parts))
            case ast.Set(parts) if not any(isinstance(it, ast.Starred) for it in parts):
                return self.apply("Set", *map(of, parts))
            case ast.ListComp(element, loops):
                return self._collect(element, loops, names)
            case ast.SetComp(element, loops):
                return self.apply("SetComp", self._collect(element, loops, names))
            case ast.DictComp(key, element, loops):
                return self.apply(
                    "DictComp", self._collect(ast.Tuple([key, element], ast.Load()), loops, names)
                )
            case ast.Lambda() if not any(_uses(it, node) for it in (*names, *self.version.helpers)):
                return self.apply(form_of(node))
            case ast.Call(ast.Name(name)) if name in self.version.helpers and name not in names:
                return self._inline(self.version.helpers[name], node, names)
            case ast.Call():
                found = self._call(node, names)
                return constant(self.holds(found)) if found.kind is bool else found
            case _:
                raise _UnsupportedError

    def _safe(self, result: Term, *operands: Term) -> Term:
        """Return the result of an operation that fails only if an operand is None."""
        for operand in operands:
            if NoneType in terms.options_of(operand.kind) and self._compare(
                ast.Is(), operand, NONE
            ):
                self.apply("fails", result)
        return result

    def _field(self, owner: Term, name: str) -> Term:
        if isinstance(owner.value, ModuleType | EnumType) and hasattr(owner.value, name):
            return terms.of_global(f"{owner.name}.{name}", getattr(owner.value, name))
        if kind := terms.hints_of(terms.without_none(owner.kind)).get(name):
            return self._safe(term(".", owner, name, kind=kind), owner)
        if terms.has_method(owner.kind, name):
            return term(".", owner, name)
        return self.apply(".", owner, name)

    def _binary(self, operator: ast.operator, left: Term, right: Term) -> Term:
        if isinstance(operator, ast.BitOr) and all(
            isinstance(it.value, type | UnionType) for it in (left, right)
        ):
            return replace(term("|", left, right), value=left.value | right.value)
        if isinstance(operator, ast.Add | ast.Sub | ast.Mult) and all(
            map(_is_integer, (left, right))
        ):
            pair = (
                [left, right] if isinstance(operator, ast.Sub) else sorted((left, right), key=repr)
            )
            return self._safe(term(form_of(operator), *pair, kind=int), *pair)
        return self.apply(form_of(operator), left, right)

    def _compare(self, operator: ast.cmpop, left: Term, right: Term) -> bool:
        is_negated = isinstance(operator, ast.IsNot | ast.NotEq | ast.NotIn)
        match operator:
            case ast.Is() | ast.IsNot():
                _require(
                    right == NONE or isinstance(right.value, Enum)
                )  # equal terms may be copies
                test = TRUE if left == right else term("is", left, right, kind=bool)
            case ast.Eq() | ast.NotEq():
                test = term("==", *sorted(map(self._as_of_now, (left, right)), key=repr), kind=bool)
            case ast.In() | ast.NotIn():
                test = self.apply("in", left, right)
            case ast.Gt() | ast.GtE():
                return self._compare(
                    ast.Lt() if isinstance(operator, ast.Gt) else ast.LtE(), right, left
                )
            case ast.LtE() if _is_integer(left) and _is_integer(right):  # others may be unordered
                return not self._compare(ast.Lt(), right, left)
            case ast.Lt() if _is_integer(left) and _is_integer(right):
                test = self._safe(term("<", left, right, kind=bool), left, right)
            case _:
                test = self.apply(form_of(operator), left, right)
        return self.holds(test) != is_negated

    def _is_instance(self, subject: Term, kind: Kind) -> bool:
        _require(all(isinstance(it, type) and terms.is_plain(it) for it in terms.options_of(kind)))
        return any(
            self.holds(term("isinstance", subject, it, kind=bool)) for it in terms.options_of(kind)
        )

    def _inline(self, helper: ast.FunctionDef, call: ast.Call, names: Names) -> Term:
        """Run a helper, whose annotations are not trusted. The call has to give each parameter."""
        head = helper.args
        _require(not (helper.decorator_list or head.posonlyargs or head.vararg or head.kwarg))
        _require(
            len(call.args) <= len(head.args)
            and not any(isinstance(it, ast.Starred) for it in call.args)
        )
        given = [(it.arg, node) for it, node in zip(head.args, call.args, strict=False)]
        given += ((it.arg or "**", it.value) for it in call.keywords)
        _require(
            sorted(name for name, _ in given)
            == sorted(it.arg for it in (*head.args, *head.kwonlyargs))
        )
        return self.run(helper, {name: self.value(node, names) for name, node in given})

    def _call(self, node: ast.Call, names: Names) -> Term:
        of, kind = partial(self.value, names=names), None
        # Python evaluates a generator after the other arguments, so their order must not matter.
        unpacked = (it.value if isinstance(it, ast.Starred) else it for it in node.args)
        is_lazy = any(isinstance(it, ast.GeneratorExp) for it in unpacked)
        _require(
            not is_lazy
            or all(
                isinstance(it, ast.Name | ast.Constant | ast.Lambda)
                for it in (*node.args[1:], *(it.value for it in node.keywords))
            )
        )
        _require(all(it.arg for it in node.keywords))
        if isinstance(node.func, ast.Attribute):
            owner = of(node.func.value)
            function = self._field(owner, node.func.attr)
            if not node.keywords and not any(isinstance(it, ast.Starred) for it in node.args):
                kind = terms.method_result(owner.kind, node.func.attr, len(node.args))
        else:
            function = of(node.func)
        # Without a default it raises StopIteration, which a generator turns into another error.
        _require(function.value is not next or node.args[1:])
        match node.args, node.keywords:
            case [subject, classes], [] if function.value is isinstance and not isinstance(
                subject, ast.Starred
            ):
                return constant(self._is_instance(of(subject), of(classes).value))
            case [ast.GeneratorExp() as made, *rest], [] if function.value in (any, all, next):
                return self._search(function.value, made, [*map(of, rest)], names)
            case [ast.GeneratorExp(element, loops), *rest], _ if function.value in terms.EAGER:
                _require(not rest)
                given = [self._collect(element, loops, names)]
                if node.keywords or function.value not in (tuple, list, sorted):
                    # It works on each element before the next is made, so a list would differ.
                    given = [term("generator", *given)]
            case _:
                given = [*map(of, node.args)]
        named = [term("=", it.arg, of(it.value)) for it in node.keywords]
        if function.value is values.replace:
            named.sort(key=repr)
        if terms.origin_of(function.kind) is Callable:
            kind = get_args(function.kind)[1]
        return self.apply(
            "call", function, *given, *named, kind=kind or terms.result_of(function.value)
        )

    def _search(
        self, how: object, made: ast.GeneratorExp, default: list[Term], names: Names
    ) -> Term:
        """Run `any`, `all` or `next` as a loop that returns early."""
        _require(len(default) == (1 if how is next else 0))
        step: ast.stmt = ast.Return(made.elt)
        if how is not next:
            test = made.elt if how is any else ast.UnaryOp(ast.Not(), made.elt)
            step, default = (
                ast.If(test, [ast.Return(ast.Constant(how is any))], []),
                [constant(how is all)],
            )
        if end := self.block(*self._as_loop(step, made.generators, names)):
            return end[1]
        return default[0]

    def _collect(self, element: ast.expr, loops: list[ast.comprehension], names: Names) -> Term:
        """Run a comprehension as a loop that appends to a list."""
        row = ast.Name(".list", ast.Load())
        step = ast.Expr(ast.Call(ast.Attribute(row, "append", ast.Load()), [element], []))
        made = self._new_list()
        self.block(*self._as_loop(step, loops, names | {row.id: made}))
        return made

    def _as_loop(
        self, step: ast.stmt, loops: list[ast.comprehension], names: Names
    ) -> tuple[list[ast.stmt], Names]:
        """Return the loops of a comprehension around a step, and the variables of their scope."""
        # `:=` binds outside of the comprehension, where the name must stay unbound.
        escaping = {name for it in (step, *loops) for name in _bound_in(it)}
        _require(not any(map(names.get, escaping)) and not any(it.is_async for it in loops))
        own = names | {".source": self.value(loops[0].iter, names)}
        for loop in reversed(loops):
            for test in reversed(loop.ifs):
                step = ast.If(test, [step], [])
            source = ast.Name(".source", ast.Load()) if loop is loops[0] else loop.iter
            step = ast.For(loop.target, source, [step], [])
            own.update(dict.fromkeys(_bound_in(loop.target)))
        return [step], own


def _is_integer(value: Term) -> bool:
    return terms.without_none(value.kind) is int
