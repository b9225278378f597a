"""Lets a user's rule or role that was written for revision 1 of the target work in the latest.

A Python function names no revision. It counts as an older one if the user's code that it reaches
names none of the added classes. It still gets every call. Only where the call is of a new kind, and
the function makes nothing of it, the reference answers in its place.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import fields, replace
from functools import wraps
from inspect import Parameter, signature
from types import FunctionType, MethodType
from typing import Any

from malachi_model.checker.library.redirection import named_by
from malachi_model.checker.model.malachi.calls.rules import Function
from malachi_model.checker.support.rule_loader import codes_in
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.model.simulator.revisions import FIRST, classes_added_since
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Delivery
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.values import Topic

NEW_DUTIES: Mapping[str, str] = {
    "consuming.deliver": "TGT-42",
    "consuming.proceed": "TGT-57, TGT-62, TGT-63",
    "coordinator.heal": "TGT-49, TGT-51",
    "coordinator.must_close": "TGT-48",
    "coordinator.step": "TGT-48 to TGT-51",
    "coordinator.sweep": "TGT-51",
    "coordinator.tick": "TGT-46, TGT-50",
    "frontend.ask": "TGT-62",
    "frontend.check_arguments": "TGT-61",
    "frontend.hear_reply": "TGT-61, TGT-62",
    "frontend.step": "TGT-61, TGT-62, TGT-64",
    "frontend.take": "TGT-61",
    "frontend.tick": "TGT-19, TGT-64",
    "store.read": "TGT-62",
    "store.step": "TGT-52, TGT-62, TGT-66",
    "vnode.join": "TGT-59",
    "vnode.list_topics": "TGT-59, TGT-60",
    "vnode.serve": "TGT-26, TGT-54",
    "vnode.split": "TGT-59",
    "vnode.step": "TGT-26, TGT-54 to TGT-60",
}
"""The rules whose old bodies can break a promise of revision 2,
with the spec rules that they lack.
"""


class OwnFunction:
    """A user's function in the place of a rule, such as `store.step`."""

    def __init__(self, rule: str, function: Function, original: Function) -> None:
        self.rule = rule
        reached = list(_functions_below(function))
        names = {name for each in reached if _is_users(each) for name in _names_in(each)}
        is_users = any(map(_is_users, reached))
        self.is_older = (
            is_users
            and not rule.startswith("client.")
            and names.isdisjoint(kind.__name__ for kind in classes_added_since(FIRST))
        )
        self.is_wrapper = original in reached
        self.passed_on: set[str] = set()
        """The kinds of calls that the reference has answered."""

    def completed(self, function: Function, reference: Function) -> Function:
        """Return the function, or a copy of it, with the reference for what it cannot know."""
        if not self.is_older:
            return function

        @wraps(function, updated=())
        def complete(*values: object, **named: object) -> object:
            kind = _new_kind_in(values)
            if kind is None:
                return function(*values, **named)
            try:
                result = function(*values, **named)
            except Exception:  # noqa: BLE001 - each author refuses the unknown in another way
                result = None
            # A wrapper that ignores a message means to: it could have passed it on.
            is_ignored = not self.is_wrapper and _does_nothing(result, values[0])
            if result is not None and not is_ignored:
                return result
            answer = reference(*values, **named)
            if answer != result:
                self.passed_on.add(kind.__name__)
            return answer

        complete.__name__ = getattr(function, "__name__", type(function).__name__)
        return complete

    def notes(self, *, has_failed: bool) -> Iterator[str]:
        """Yield what the user has to know to read the result of a search."""
        if self.passed_on:
            kinds = ", ".join(sorted(self.passed_on))
            yield (
                f"your {self.rule} does not handle {kinds}, which it gets since revision 2: the"
                " reference has handled that instead"
            )
        if has_failed and self.is_older and not self.is_wrapper and self.rule in NEW_DUTIES:
            yield (
                f"revision 2 asks more of {self.rule} ({NEW_DUTIES[self.rule]}):"
                " if yours is a copy from revision 1, copy it anew"
            )


def without_later_arguments(function: Function, original: Function) -> Function:
    """Return a function that ignores the optional arguments which its rule has gained since."""
    kinds = [each.kind for each in signature(function).parameters.values()]
    count = kinds.count(Parameter.POSITIONAL_ONLY) + kinds.count(Parameter.POSITIONAL_OR_KEYWORD)
    if Parameter.VAR_POSITIONAL in kinds or count >= len(signature(original).parameters):
        return function

    @wraps(function, updated=())
    def shortened(*values: object, **named: object) -> object:
        return function(*values[:count], **named)

    return shortened


def completed_roles(roles: Roles) -> Roles:
    """Return roles in which the reference answers what an older one of them cannot know."""
    for role in fields(Roles):
        given, original = getattr(roles, role.name), getattr(Roles(), role.name)
        own = OwnFunction(f"{role.name}.step", given, original)
        if own.is_older:
            roles = replace(roles, **{role.name: own.completed(given, original)})
    return roles


def _new_kind_in(values: tuple[object, ...]) -> type | None:
    """Return the message or operation in a call that could not be there in revision 1, if any."""
    for value in values:
        content = value.message if isinstance(value, Delivery) else value
        if isinstance(content, m.Request | m.Forward | Job):
            content = content.operation
        if type(content) in classes_added_since(FIRST):
            return type(content)
        if isinstance(content, m.ListCopies | m.Inventory) and content.request is not None:
            return type(content)  # of a check of health
        if isinstance(content, m.Commit) and any(isinstance(each, Topic) for each in values):
            return m.Commit  # it needed no view
    return None


def _does_nothing(result: object, state: object) -> bool:
    """Whether a step changes and sends nothing, or gives an answer that nobody can use."""
    match result:
        case (after, []):
            return bool(after == state)
        case (_, [(_, m.Response(_, answer))]):
            return not isinstance(answer, m.Result)
        case (_, [(_, m.Inventory(request=None))]):
            return True
        case _:
            return False


def _functions_below(function: object) -> Iterator[FunctionType]:
    """Yield the user's functions that a callable can reach, and those of ours that they name."""
    seen: dict[int, object] = {}
    left: list[Any] = [function]
    while left:
        value = left.pop()
        if id(value) in seen:
            continue
        seen[id(value)] = value
        if isinstance(value, FunctionType):
            yield value
            if _is_users(value):
                left += named_by(value)
        elif isinstance(value, MethodType):
            left += _members_of(value.__self__)
        elif callable(value) and not isinstance(value, type):
            left += [*named_by(value), *_members_of(value)]


def _members_of(instance: object) -> list[object]:
    owners = (instance, *type(instance).__mro__)
    return [member for owner in owners for member in getattr(owner, "__dict__", {}).values()]


def _is_users(function: FunctionType) -> bool:
    return str(function.__globals__.get("__name__")).partition(".")[0] != "malachi_model"


def _names_in(function: FunctionType) -> Iterator[str]:
    """Yield the names and strings in a function, and the classes that its variables hold."""
    for code in codes_in(function.__code__):
        yield from code.co_names
        yield from _names_of(code.co_consts)
    yield from _names_of(tuple(named_by(function)))
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # the cell is empty
            yield from _names_of((cell.cell_contents,))


def _names_of(values: Iterable[object]) -> Iterator[str]:
    """Yield the strings and the names of the classes among some values, and in their tables."""
    for value in values:
        for each in value if isinstance(value, dict | tuple | list | set | frozenset) else [value]:
            if isinstance(each, type | str):
                yield getattr(each, "__name__", str(each))
