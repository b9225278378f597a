"""Finds the edits that runs cannot be trusted to show: those of constants, defaults and classes.

For example, the default size of a segment grows from 64 MiB to 1 GiB. Every line that uses the size
runs, and no result differs, because no run fills a segment of either size. So such an edit counts
as a change without any run. A constant that is only written differently, as `1 << 26`, does not.

Such an edit is called *silent*. An edit of a function's body is not silent, because the function
gets *probes*, inserted calls that report whether the edited code has run.

The old and the new version of the rules are loaded side by side, as two *copies*. Each copy has its
own functions, but both share today's classes. A member of a class has a dotted name, such as
`Span.end`. A definition's `declared` is a short text of it, such as `(Base, first, second)` for a
class with two fields.
"""

import ast
import re
from difflib import SequenceMatcher
from types import GenericAlias, UnionType
from typing import NamedTuple

from malachi_model.checker.versions.definitions import Change, Definition, form_of, is_plain_name
from malachi_model.checker.versions.rule_copies import RuleCopy

_ADDRESS = re.compile(r" at 0x\w+")

LONG_TABLE = 300
"""The most characters of a declaration that a report shows in full."""


class Copies(NamedTuple):
    """Both versions of the rules, for the questions about one of their modules."""

    module: str
    old: RuleCopy
    new: RuleCopy

    def values(self, old: str, new: str) -> tuple[object, object] | None:
        """Return the values of an expression of each version; None if one cannot be evaluated."""
        try:
            return self.old.evaluate(self.module, old), self.new.evaluate(self.module, new)
        except Exception:  # noqa: BLE001 - such as an old module that needs what `spec` has lost
            return None


def is_shared(name: str, definition: Definition) -> bool:
    """Whether both copies use today's version of a definition, in place of their own.

    That is true of classes, their fields and their special methods, such as `__eq__`. Each copy has
    its own functions, constants and ordinary methods.
    """
    if isinstance(definition.node, ast.FunctionDef):
        return name.endswith("__")
    return "." in name or isinstance(definition.node, ast.ClassDef)


def is_silent_change(change: Change, copies: Copies, *, is_owner_in_both: bool) -> bool:
    """Whether an edited definition may change behaviour although no result of a run differs.

    For a member of a class, `is_owner_in_both` says that both versions have that class.
    """
    name, old, new = change
    either = old or new
    assert either is not None, "one version has it"
    is_function = isinstance(either.node, ast.FunctionDef)
    if not is_plain_name(name):
        return True  # such as `LIMIT += 1`, which may change any value of its module
    if is_function and is_shared(name, either):
        # Both copies run today's special method, so no run can show a difference. If the whole
        # class is new or removed, however, only edited code can use it.
        return is_owner_in_both
    if old is None or new is None:
        return False  # only edited code can use a new name, and that code has probes
    if is_shared(name, either):
        # A new field at the end shows in the results of the steps that set it.
        return not _only_gains_fields(old, new)
    if isinstance(old.node, ast.FunctionDef) and isinstance(new.node, ast.FunctionDef):
        return _has_other_default(old.node, new.node, copies)
    return _has_other_value(name, copies, is_imported=old.is_import or new.is_import)


def _has_other_value(name: str, copies: Copies, *, is_imported: bool) -> bool:
    """Whether a constant or an import has different values in the two versions.

    A value that cannot be evaluated counts as different, so that no change is missed.
    """
    values = copies.values(name, name)
    if values is None:
        return True
    if is_imported:
        return _look_different(*values)  # a function that has only moved is no change
    return not _are_equal(*values)


def computed_change(name: str, copies: Copies) -> tuple[str, str] | None:
    """Return the old and the new value of an unedited constant as texts, or None if they are alike.

    For example, `LIMIT = limit()` has another value after an edit of the function `limit`.
    """
    values = copies.values(name, name)
    if values is None or not _look_different(*values):
        return None
    old, new = values
    return _description(old), _description(new)


def text_of(name: str, definition: Definition | None) -> str:
    """Return what a report shows of one version of a definition.

    That is the whole code of a special method, and only the declaration of anything else.
    """
    if definition is None:
        return "nothing"
    is_special = isinstance(definition.node, ast.FunctionDef) and is_shared(name, definition)
    return ast.unparse(definition.node) if is_special else definition.declared


def without_equal_rows(before: str, after: str) -> tuple[str, str]:
    """Shorten two versions of a long table to the rows that differ, and one on either side."""
    if before == after or min(len(before), len(after)) <= LONG_TABLE:
        return before, after
    old, new = before.split(", "), after.split(", ")
    groups = list(SequenceMatcher(None, old, new, autojunk=False).get_grouped_opcodes(1))
    old_parts, new_parts = [], []
    for group in groups:
        (_, old_start, _, new_start, _), (_, _, old_end, _, new_end) = group[0], group[-1]
        old_parts.append(", ".join(old[old_start:old_end]))
        new_parts.append(", ".join(new[new_start:new_end]))
    return f"... {' ... '.join(old_parts)} ...", f"... {' ... '.join(new_parts)} ..."


def _only_gains_fields(old: Definition, new: Definition) -> bool:
    """Whether a class is declared as before, except for new fields at its end."""
    # `declared` lists the fields last, so "(a, b)" without its bracket is a prefix of "(a, b, c)".
    is_class = isinstance(old.node, ast.ClassDef)
    return is_class and new.declared.startswith(old.declared.removesuffix(")"))


def _has_other_default(old: ast.FunctionDef, new: ast.FunctionDef, copies: Copies) -> bool:
    """Whether a parameter has defaults of different value in the two versions of a function."""
    before, after = _defaults(old.args), _defaults(new.args)
    for parameter in before.keys() & after.keys():
        if form_of(before[parameter]) != form_of(after[parameter]):
            values = copies.values(ast.unparse(before[parameter]), ast.unparse(after[parameter]))
            if values is None or not _are_equal(*values):
                return True
    return False


def _defaults(arguments: ast.arguments) -> dict[str, ast.expr]:
    """Return the expression of each parameter's default, by the parameter's name."""
    # The defaults belong to the last positional parameters, so they are paired from the end.
    positional = reversed([*arguments.posonlyargs, *arguments.args])
    pairs = [
        *zip(positional, reversed(arguments.defaults), strict=False),
        *zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True),
    ]
    return {parameter.arg: default for parameter, default in pairs if default is not None}


def _are_equal(one: object, other: object) -> bool:
    """Whether two values are equal and of one type, so that 1 differs from 1.0 and from True."""
    if _is_type_alias(one) and _is_type_alias(other):
        return True  # an edited type alias, like an edited annotation, changes no behaviour
    return type(one) is type(other) and one == other


def _is_type_alias(value: object) -> bool:
    """Whether a value is a type expression, such as `int | None` or `tuple[int, ...]`."""
    is_of_typing = type(value).__module__ in {"typing", "collections.abc"}
    return is_of_typing or isinstance(value, UnionType | GenericAlias)


def _look_different(one: object, other: object) -> bool:
    """Whether two values are unequal, and also print differently.

    Each copy has its own function objects, which are never equal. If they print alike apart from
    their addresses, they count as the same.
    """
    return not _are_equal(one, other) and _description(one) != _description(other)


def _description(value: object) -> str:
    """Return the `repr` of a value without memory addresses, which differ between the copies."""
    return _ADDRESS.sub("", repr(value))
