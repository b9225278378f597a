"""Ranks rules by the harm that a violation can do."""

from collections.abc import Mapping
from enum import IntEnum
from functools import cache
from types import MappingProxyType

from malachi_model.spec.clauses import clause_of


class Severity(IntEnum):
    """A kind of harm; a lower number is worse."""

    LOSS = 0
    DISORDER = 1
    MISREADING = 2
    STANDSTILL = 3
    NONE = 4


PROPERTIES: Mapping[Severity, tuple[str, ...]] = MappingProxyType(
    {
        Severity.LOSS: ("S3", "S4", "S5", "S13", "S14", "S30", "S37", "S38"),
        Severity.DISORDER: ("S1", "S2", "S6", "S7", "S8", "S15", "S16", "S27", "S36"),
        Severity.MISREADING: ("S17", "S18", "S19", "S20", "S31", "S33", "S34"),
        Severity.STANDSTILL: ("P1", "P2", "P3", "P4", "P5", "P6", "P7", "P8", "P9", "P10", "S28"),
    }
)
"""Maps each kind of harm to the properties (`spec/properties.md`) whose violation causes it.

The violation of a property that is not listed here does no harm by itself.
"""
STAKES = {
    Severity.LOSS: "lost records",
    Severity.DISORDER: "wrong offsets and wrong order",
    Severity.MISREADING: "wrong answers to consumers",
    Severity.STANDSTILL: "work that never ends",
}
"""What a rule of each severity guards against."""


@cache
def severity_of(rule_id: str) -> Severity:
    """Return the worst harm that violating a rule can do.

    It is the worst among the properties of `spec/properties.md` that depend on the rule.
    """
    try:
        named = clause_of(rule_id).properties
    except KeyError:
        return Severity.NONE
    found = [harm for harm, listed in PROPERTIES.items() if set(listed) & set(named)]
    return min(found, default=Severity.NONE)
