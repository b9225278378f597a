"""Words the declared repairs that a record of calls cannot confirm."""

from collections.abc import Sequence

from malachi_model.checker.support.verdicts import MOST_NAMED, Untested
from malachi_model.checker.support.wording import counted, listed


def unchecked_repairs(names: Sequence[str], reason: str) -> Untested:
    """Return the item for repairs that a file cannot confirm.

    It is optional, because a declared repair chooses the rules, and is not itself a check.
    """
    subject = counted(len(names), "repair")
    if len(names) <= MOST_NAMED:
        subject = f"the {'repair' if len(names) == 1 else 'repairs'} {listed(names)}"
    return Untested(subject, reason, is_optional=True)
