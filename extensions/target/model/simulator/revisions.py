"""The revisions of the target protocol: the latest is `reference/target`, the others are frozen.

All revisions share one set of types, which only gain fields with defaults, and new classes. What an
earlier revision lacks is not listed anywhere: it follows from comparing today's classes with those
in the frozen text.
"""

from dataclasses import fields, is_dataclass
from functools import cache
from types import ModuleType
from typing import Any

from malachi_model.checker.support.checkouts import FROZEN, INSTALLED
from malachi_model.checker.versions.rule_copies import PACKAGE
from malachi_model.extensions.target.released.frozen_rules import FrozenRules
from malachi_model.reference.target import messages

FIRST = 1
"""The revision of a case, a link or a role's program that names none."""
LATEST = 4
"""The revision in `reference/target`. Each earlier one has an archive in the folder `FROZEN`."""
REVISIONS = tuple(range(FIRST, LATEST + 1))
_CACHE_IGNORES = ("frozen",)  # it reads an archive, but only the latest revision is ever searched


@cache
def frozen(revision: int) -> FrozenRules:
    """Return the released text of a revision before the latest."""
    return FrozenRules(INSTALLED / FROZEN / f"revision{revision}.zip")


def module_in(revision: int, module: ModuleType) -> Any:  # noqa: ANN401 - names differ by revision
    """Return a module of `reference` as it is in a revision."""
    return module if revision == LATEST else frozen(revision).module(module.__name__)


def class_in(revision: int, kind: type) -> Any:  # noqa: ANN401 - a class of the same shape
    """Return a class as a revision declares it, or None if the class was added later."""
    # The classes of the checker and of `spec` belong to no revision.
    if revision == LATEST or not kind.__module__.startswith(PACKAGE):
        return kind
    rules = frozen(revision)
    # The messages import every value, so a value is found even if it has moved to a new module.
    for name in (messages.__name__, kind.__module__):
        rules.module(name)
    declared = rules.own_class(kind)
    # `own_class` returns the class that it was given if the frozen text has none of that name.
    return None if declared is kind else declared


def has_class(revision: int, kind: object) -> bool:
    """Whether a revision has a kind of message, operation or result. A non-class always counts."""
    return not isinstance(kind, type) or class_in(revision, kind) is not None


def has_field(revision: int, kind: type, name: str) -> bool:
    """Whether a class has a field in a revision. Its roles leave other fields at their defaults."""
    declared = class_in(revision, kind)
    if declared is None or declared is kind:
        # Either the class is today's, or the revision lacks all of it, which `has_class` reports.
        return True
    if is_dataclass(declared):
        return any(each.name == name for each in fields(declared))
    return name in declared._fields


@cache
def classes_added_since(revision: int) -> frozenset[type]:
    """Return the messages, operations and results that a revision lacks."""
    on_the_wire = messages.Message | messages.Operation | messages.Result
    classes = (each for each in vars(messages).values() if isinstance(each, type))
    return frozenset(
        kind for kind in classes if issubclass(kind, on_the_wire) and not has_class(revision, kind)
    )


def too_new(what: str, revision: int) -> str:
    """Say that something was added after the revision in which it is used."""
    return f"{what} is not in revision {revision} of the protocol: name revision {LATEST}"


def why_unknown(revision: object) -> str | None:
    """Say that there is no such revision, or return None if there is."""
    earlier = ", ".join(map(str, REVISIONS[:-1]))
    if type(revision) is not int:
        return f"revision must be the integer {earlier} or {LATEST}"
    if revision in REVISIONS:
        return None
    advice = "upgrade malachi-model" if revision > LATEST else "name one of these"
    known = f"this release has {earlier} and {LATEST}"
    return f"revision {revision} of the target protocol is unknown ({known}): {advice}"
