"""Says what the branches of a function are, and which of them an edit has touched.

A *branch* is anything in a function that one call may do and another may not. For example,

    def fences(segment):
        return [fence(disk) for disk in segment.replicas if disk.is_up]

has these branches: the function is called; its statement runs; `segment.replicas` has an element;
the filter is evaluated; `disk.is_up` is true; it is false; and `fence(disk)` is evaluated. A loop
with an `if` has branches for the same events, so it does not matter how a rule is spelt.

Every tool that asks what has run takes its branches from `branches_in`, and keeps the kinds that it
can afford. `probes` then makes the function report them.
"""

import ast
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from enum import Enum, auto
from typing import NamedTuple

from malachi_model.checker.versions.definitions import form_of, is_docstring


class Kind(Enum):
    """What happens when a branch is taken."""

    CALL = auto()
    """The function is called."""
    STATEMENT = auto()
    """A statement begins to run."""
    THEN = auto()
    """An `if`, as a statement or as an expression, takes its first side."""
    ELSE = auto()
    """An `if` takes its second side, even if it has no `else`."""
    CASE = auto()
    """A case of a `match` is chosen."""
    HANDLER = auto()
    """An `except` catches an exception."""
    ELEMENT = auto()
    """A `for`, as a statement or in a comprehension, gets an element."""
    PART = auto()
    """An expression is evaluated that its statement may skip, such as `b` in `a or b`."""
    LAMBDA = auto()
    """A lambda is called."""
    CALLBACK = auto()
    """A function that is given to a hidden loop, such as `map`, is called."""
    TRUE = auto()
    """A condition is true. Each comparison, and each operand of `and` and `or`, is a condition."""
    FALSE = auto()
    """A condition is false."""


OUTCOMES = frozenset({Kind.TRUE, Kind.FALSE})
SIDES = frozenset({Kind.THEN, Kind.ELSE})
_MISSING = {
    Kind.CALL: "never called",
    Kind.STATEMENT: "this line never ran",
    Kind.THEN: "the condition is never true",
    Kind.ELSE: "the condition is never false",
    Kind.CASE: "the case never matches",
    Kind.HANDLER: "no exception was caught",
    Kind.ELEMENT: "`{}` never had an element",
    Kind.PART: "`{}` was never evaluated",
    Kind.LAMBDA: "the lambda that returns `{}` was never called",
    Kind.CALLBACK: "`{}` was never called",
    Kind.TRUE: "`{}` was never true",
    Kind.FALSE: "`{}` was never false",
}
# Calls that return a bool, and so count as conditions wherever they stand.
_QUESTIONS = ("any", "all", "isinstance")
_CALL_THEIR_FIRST_ARGUMENT = (
    *("map", "filter", "filterfalse", "starmap"),
    *("reduce", "takewhile", "dropwhile"),
)
_CALL_THEIR_KEY = ("sorted", "sort", "min", "max", "groupby")


@dataclass(frozen=True, slots=True, eq=False)
class Branch:
    """Something that one call of a function may do, and another may not."""

    number: int
    """Its index among the function's branches. Docstrings and annotations do not affect that."""
    kind: Kind
    node: ast.AST
    """The code at which its probe goes."""
    line: int
    within: Branch | None
    """A branch that a call has to take before it can take this one; None for the call itself."""
    holder: Branch | None
    """The branch of the statement, case or skippable expression that it is written in."""
    is_failure: bool
    """Whether it only serves to raise an exception, which no correct run does."""

    @property
    def code(self) -> str:
        """The source that a message about it quotes: a condition, a pattern, or a collection."""
        match self.node:
            case ast.For(iter=quoted) | ast.comprehension(iter=quoted):
                return ast.unparse(quoted)
            case ast.match_case(pattern=pattern):
                return ast.unparse(pattern)
            case node:
                return ast.unparse(node)

    @property
    def missing(self) -> str:
        """What has not happened, if no run has taken it."""
        sentence = _MISSING[self.kind]
        return sentence.format(self.code) if "{}" in sentence else sentence


class _Place(NamedTuple):
    """The position of the walk, as the `within`, `holder` and `is_failure` of a branch there."""

    within: Branch | None = None
    holder: Branch | None = None
    is_failure: bool = False

    def after(self, branch: Branch | None) -> _Place:
        """Return the place behind a branch that is known to be taken, if there is one."""
        return self if branch is None else self._replace(within=branch)


class _Outcomes(NamedTuple):
    """The branch that a true condition has surely taken, and the one that a false one has.

    Either is None if no single branch is sure, as when `a and b` is false.
    """

    if_true: Branch | None = None
    if_false: Branch | None = None


def branches_in(function: ast.FunctionDef) -> list[Branch]:
    """Return all branches of a function. Each comes after the branch that it is within."""
    walk = _Walk()
    call = walk.add(Kind.CALL, function, function.lineno, _Place())
    walk.block(function.body, _Place(within=call))
    return walk.branches


class _Walk:
    """Goes through a function in the order in which it runs, and lists its branches."""

    def __init__(self) -> None:
        self.branches: list[Branch] = []

    def add(self, kind: Kind, node: ast.AST, line: int, place: _Place) -> Branch:
        """List a branch, and return it."""
        number = len(self.branches)
        branch = Branch(number, kind, node, line, place.within, place.holder, place.is_failure)
        self.branches.append(branch)
        return branch

    def _enter(self, kind: Kind, node: ast.AST, line: int, place: _Place) -> _Place:
        """List the branch of a statement, case or skippable expression; return the place in it."""
        branch = self.add(kind, node, line, place)
        return _Place(within=branch, holder=branch, is_failure=place.is_failure)

    def block(self, statements: Sequence[ast.stmt], place: _Place) -> None:
        """List the branches of some statements.

        A statement can run only after the previous one has begun, so it is `within` that one.
        """
        for statement in statements:
            if is_docstring(statement):
                continue
            is_failure = place.is_failure or isinstance(statement, ast.Raise | ast.Assert)
            before = place._replace(is_failure=is_failure)
            inside = self._enter(Kind.STATEMENT, statement, statement.lineno, before)
            self._statement(statement, inside)
            place = place.after(inside.within)

    def _statement(self, node: ast.stmt, place: _Place) -> None:
        """List the branches inside one statement."""
        match node:
            case ast.Assert():
                pass  # its condition is meant never to be false
            case ast.If(test, body, orelse):
                # The condition of `if ...: raise` is a check like an assertion, which need not
                # fail.
                only_raises = len(body) == 1 and isinstance(body[0], ast.Raise)
                self._condition(test, place._replace(is_failure=place.is_failure or only_raises))
                for kind, block in ((Kind.THEN, body), (Kind.ELSE, orelse)):
                    self.block(block, place.after(self.add(kind, node, test.lineno, place)))
            case ast.While(test, body, orelse):
                self.block(body, place.after(self._condition(test, place).if_true))
                self.block(orelse, place)
            case ast.For(iter=collection, body=body, orelse=orelse):
                self._expression(collection, place)
                self.block(body, place.after(self.add(Kind.ELEMENT, node, node.lineno, place)))
                self.block(orelse, place)
            case ast.Match(subject, cases):
                self._expression(subject, place)
                for case in cases:
                    self._case(case, place)
            case _:
                self._children(node, place)

    def _case(self, case: ast.match_case, place: _Place) -> None:
        """List the branches of one case of a `match`: the case itself, its guard and its body."""
        only_raises = len(case.body) == 1 and isinstance(case.body[0], ast.Raise)
        chosen = place._replace(is_failure=place.is_failure or only_raises)
        inside = self._enter(Kind.CASE, case, case.pattern.lineno, chosen)
        if case.guard is not None:
            # The guard is part of the case, but it runs before the case is chosen.
            self._condition(case.guard, place._replace(holder=inside.holder))
        self.block(case.body, inside)

    def _children(self, node: ast.AST, place: _Place) -> None:
        """List the branches in all parts of a node that has no special handling, in order.

        Annotations are skipped, so that a function has the same branches with and without them.
        """
        for name, value in ast.iter_fields(node):
            children = value if isinstance(value, list) else [value]
            if name in {"annotation", "returns"}:
                continue
            if children and isinstance(children[0], ast.stmt):
                self.block(children, place)
                continue
            for child in children:
                if isinstance(child, ast.ExceptHandler):
                    self.block(child.body, self._enter(Kind.HANDLER, child, child.lineno, place))
                elif isinstance(child, ast.expr):
                    self._expression(child, place)
                elif isinstance(child, ast.AST):
                    self._children(child, place)

    def _expression(self, node: ast.expr, place: _Place) -> None:
        """List the branches of an expression whose value need not decide anything here."""
        match node:
            case ast.Compare() | ast.UnaryOp(ast.Not()):
                self._condition(node, place)
            case ast.Call(ast.Name(name)) if name in _QUESTIONS:
                self._condition(node, place)
            case ast.BoolOp():
                self._operands(node, place, is_condition=False)
            case _:
                self._parts(node, place)

    def _condition(self, node: ast.expr, place: _Place) -> _Outcomes:
        """List the branches of an expression that is used as a condition, and return its outcomes.

        `not`, `and` and `or` get no outcomes of their own, because their operands have them.
        """
        match node:
            case ast.Constant():
                return _Outcomes()
            case ast.UnaryOp(ast.Not(), operand):
                inner = self._condition(operand, place)
                return _Outcomes(if_true=inner.if_false, if_false=inner.if_true)
            case ast.BoolOp():
                return self._operands(node, place, is_condition=True)
            case _:
                if_true = self.add(Kind.TRUE, node, node.lineno, place)
                if_false = self.add(Kind.FALSE, node, node.lineno, place)
                self._parts(node, place)
                return _Outcomes(if_true, if_false)

    def _operands(self, node: ast.BoolOp, place: _Place, *, is_condition: bool) -> _Outcomes:
        """List the branches of `and` or `or`, each of whose operands may skip the later ones.

        `is_condition` says that the whole expression is used as a condition. Otherwise its last
        operand is just a value, and has no outcomes.
        """
        is_and = isinstance(node.op, ast.And)
        # `goes_on` is the outcome of the previous operand that lets the next one be evaluated.
        goes_on: Branch | None = None
        for operand in node.values:
            inside = place
            if operand is not node.values[0]:
                inside = self._enter(Kind.PART, operand, operand.lineno, place.after(goes_on))
            if operand is node.values[-1] and not is_condition:
                self._expression(operand, inside)  # it may be a mere value, as in `limit or 0`
                return _Outcomes()
            outcomes = self._condition(operand, inside)
            goes_on = outcomes.if_true if is_and else outcomes.if_false
        # A true `and` implies that its last operand was true, but a false one implies no single
        # branch. For `or` it is the other way round.
        return _Outcomes(if_true=goes_on) if is_and else _Outcomes(if_false=goes_on)

    def _parts(self, node: ast.expr, place: _Place) -> None:
        """List the branches inside an expression."""
        match node:
            case ast.IfExp(test, body, orelse):
                outcomes = self._condition(test, place)
                sides = (Kind.THEN, body, outcomes.if_true), (Kind.ELSE, orelse, outcomes.if_false)
                for kind, value, outcome in sides:
                    side = self._enter(kind, value, test.lineno, place.after(outcome))
                    self._expression(value, side)
            case ast.Lambda(arguments, body):
                self._children(arguments, place)
                self._expression(body, self._enter(Kind.LAMBDA, body, node.lineno, place))
            case ast.ListComp() | ast.SetComp() | ast.GeneratorExp():
                self._comprehension(node.generators, [node.elt], place)
            case ast.DictComp(key, value, loops):
                self._comprehension(loops, [key, value], place)
            case ast.Call():
                for callback in _callbacks_of(node):
                    self.add(Kind.CALLBACK, callback, callback.lineno, place)
                self._children(node, place)
            case _:
                self._children(node, place)

    def _comprehension(
        self, loops: Sequence[ast.comprehension], results: Sequence[ast.expr], place: _Place
    ) -> None:
        """List the branches of a comprehension, as for nested `for` and `if` statements."""
        for loop in loops:
            self._expression(loop.iter, place)
            place = place.after(self.add(Kind.ELEMENT, loop, loop.iter.lineno, place))
            for test in loop.ifs:
                inside = self._enter(Kind.PART, test, test.lineno, place)
                place = place.after(self._condition(test, inside).if_true)
        for result in results:
            self._expression(result, self._enter(Kind.PART, result, result.lineno, place))


def _callbacks_of(call: ast.Call) -> list[ast.expr]:
    """Return the functions that a call such as `map(f, some)` calls once for each element."""
    # The last word of the called name: `map` in `map(...)`, or `sort` in `some.sort(...)`.
    name = getattr(call.func, "id", None) or getattr(call.func, "attr", None)
    given = call.args[:1] if name in _CALL_THEIR_FIRST_ARGUMENT else []
    if name in _CALL_THEIR_KEY:
        given = [keyword.value for keyword in call.keywords if keyword.arg == "key"]
    # A lambda has a branch of its own, and the None of `filter(None, some)` is never called.
    return [it for it in given if not isinstance(it, ast.Lambda | ast.Constant | ast.Starred)]


def edited_branches(function: ast.FunctionDef, other: ast.AST | None) -> list[Branch]:
    """Return the branches that runs have to take to try the edit of a function.

    `other` is the function in the other version, if it has one. Both are without docstrings.

    The versions are compared in *pieces*: statements, cases, and expressions that may be skipped.
    If `a if c else b` becomes `a if c else d`, then `d` is the only edited piece, because a call in
    which `c` is true cannot tell the versions apart.
    """
    branches = branches_in(function)
    others = branches_in(other) if isinstance(other, ast.FunctionDef) else []
    edited = _unmatched_pieces(branches, others)
    edited_nodes = {piece.node for piece in edited}
    edited_lines = {_line_of(piece) for piece in edited}

    def is_needed(branch: Branch) -> bool:
        """Whether a branch is in an edited piece, depends on one, or is under an edited line."""
        if branch.kind in SIDES and isinstance(branch.node, ast.If):
            return False  # the outcomes of its condition say more
        if any(piece in edited for piece in _pieces_in_line(branch)):
            return True
        if branch.kind in OUTCOMES:
            # An edit of `f` in `any(f(x) for x in some)` edits the condition `any(...)` too.
            return not edited_nodes.isdisjoint(ast.walk(branch.node))
        # The code under an edited `if` or `for` now runs in other cases than before.
        line = _line_of(branch)
        return any(_line_of(it) in edited_lines - {line} for it in _holders(branch))

    return [each for each in branches if each.kind is Kind.CALL or is_needed(each)]


def _is_line(branch: Branch) -> bool:
    """Whether a branch is a *line*: a statement, a case of a `match`, or an `except` clause."""
    return branch.kind in {Kind.STATEMENT, Kind.CASE, Kind.HANDLER}


def _is_piece(branch: Branch) -> bool:
    """Whether a branch is a unit of comparison: a line, or an expression that may be skipped."""
    is_side_of_expression = branch.kind in SIDES and isinstance(branch.node, ast.expr)
    return _is_line(branch) or is_side_of_expression or branch.kind in {Kind.PART, Kind.LAMBDA}


def _holders(branch: Branch) -> Iterator[Branch]:
    """Yield the pieces that enclose a branch, from the inside out. A piece encloses itself."""
    holder = branch if _is_piece(branch) else branch.holder
    while holder is not None:
        yield holder
        holder = holder.holder


def _pieces_in_line(branch: Branch) -> Iterator[Branch]:
    """Yield the pieces in which a branch is written, up to its own statement or case."""
    for holder in _holders(branch):
        yield holder
        if _is_line(holder):
            return


def _line_of(branch: Branch) -> Branch:
    """Return the innermost statement, case or `except` clause in which a branch is written."""
    return next(filter(_is_line, _holders(branch)))


def _unmatched_pieces(branches: Sequence[Branch], others: Sequence[Branch]) -> set[Branch]:
    """Return the pieces of a function that its other version does not have in the same place."""
    own, other = _texts_of_pieces(branches), _texts_of_pieces(others)
    # Diff the two lists of texts, as if they were the lines of two files.
    matcher = SequenceMatcher(None, [*own.values()], [*other.values()], autojunk=False)
    pieces = list(own)
    return {
        piece
        for change, start, end, _, _ in matcher.get_opcodes()
        if change != "equal"
        for piece in pieces[start:end]
    }


def _texts_of_pieces(branches: Sequence[Branch]) -> dict[Branch, str]:
    """Return for each piece a text that says where it is, and what it is without inner pieces.

    The place of a line is its depth and the name of its block. The place of an expression is the
    text of its line. `form_of` gives a canonical text of the code, in which it leaves out the given
    nodes.
    """
    pieces = [each for each in branches if _is_piece(each)]
    nodes = {piece.node for piece in pieces}
    # Depth alone would not tell the body of an `if` from its `else`.
    block_names = {
        child: name
        for piece in pieces
        for name in ("orelse", "finalbody")
        if _is_line(piece)
        for child in getattr(piece.node, name, ())
    }
    texts: dict[Branch, str] = {}
    for piece in pieces:
        if _is_line(piece):
            # Moving a statement into or out of a block edits it.
            depth = len([*_holders(piece)])
            place = f"{depth} {block_names.get(piece.node)}"
        else:
            place = f"{texts[_line_of(piece)]} {piece.kind.name}"
        texts[piece] = f"{place} {form_of(piece.node, nodes)}"
    return texts
