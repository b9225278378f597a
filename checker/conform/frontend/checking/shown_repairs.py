"""Which repairs a record of a frontend's calls can confirm."""

from collections.abc import Sequence

from malachi_model.checker.conform.frontend.checking.variants import OF_FRONTENDS
from malachi_model.checker.rules.repairs import OF_PLANE
from malachi_model.checker.support.verdicts import MOST_NAMED, Untested
from malachi_model.checker.support.wording import counted, listed

IN_RECORDINGS = OF_FRONTENDS | OF_PLANE
"""The repairs that change a call of a frontend, or the reply to its commands."""


def unchecked_repairs(names: Sequence[str], reason: str) -> Untested:
    """Return the item for repairs that a file cannot confirm.

    It is optional, because a declared repair chooses the rules, and is not itself a check.
    """
    subject = counted(len(names), "repair")
    if len(names) <= MOST_NAMED:
        subject = f"the {'repair' if len(names) == 1 else 'repairs'} {listed(names)}"
    return Untested(subject, reason, is_optional=True)
