"""Decides which repairs a `Broker` applies. It has no coordinator, and its user is its caller."""

import warnings
from collections.abc import Iterable

from malachi_model.checker.calls.calls import CALL_OF_RULE
from malachi_model.checker.library import arguments
from malachi_model.checker.library.bug_names import repairs_of_bug
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.reference.repair_table import REPAIRS

OF_COMMAND_FUN = frozenset({"command", "bring"})
"""The rules of the control plane, which a `command_fun` of the user's does not follow."""
OWN_RULES = frozenset({*CALL_OF_RULE, *OF_COMMAND_FUN, "remove"})
"""The rules that a `Broker` and its `Backend` run."""


def repairs_for(
    protocol: str, named: Iterable[str] | None, *, has_command_fun: bool
) -> frozenset[str]:
    """Return the repairs to apply. Warn of those that a whole protocol loses; refuse named ones."""
    is_repaired = arguments.one_of("protocol", protocol, ("documented", "repaired")) == "repaired"
    own = OWN_RULES - OF_COMMAND_FUN if has_command_fun else OWN_RULES
    possible = [
        name
        for name in REPAIRS
        if all(own.issuperset(REPAIRS[each].changes) for each in with_dependencies([name]))
    ]
    reason = "what callers or coordinators decide" + ", or your command_fun" * has_command_fun
    if named is not None:
        names = [_repair(each) for each in arguments.many("repairs", named)]
        for name in names:
            if name not in possible:
                raise ValueError(f"a Broker cannot apply the repair {name}: it changes {reason}")
        return frozenset(with_dependencies(names))
    if not is_repaired:
        return frozenset()
    left_out = ", ".join(name for name in REPAIRS if name not in possible)
    warnings.warn(
        f"a Broker cannot apply {left_out}: they change {reason}."
        " Name the repairs that you need in `repairs`, or use a Cluster",
        stacklevel=3,
    )
    return frozenset(possible)


def _repair(given: object) -> str:
    name = arguments.of_type("a repair", given, str)
    if name not in REPAIRS and (repairs := repairs_of_bug(name)) is not None:
        advice = f"use repairs={list(repairs)}" if repairs else "the model has no repair for it"
        raise ValueError(f"{name} is the name of a bug, not of a repair: {advice}")
    return arguments.one_of("a repair", name, REPAIRS)
