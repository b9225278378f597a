"""The `Rules` of today's Malachi, which `reference/variants.py` builds."""

from collections.abc import Collection, Mapping
from functools import cache

from malachi_model.checker.rules.repairs import rules_with
from malachi_model.checker.rules.rules import RAFT, Rules
from malachi_model.checker.versions.own_rules import OWN
from malachi_model.reference.releases import NAMED, NEWEST, Release
from malachi_model.reference.repair_table import Changes
from malachi_model.reference.variants import with_todays_behaviour

CALLERS = ("documented", *NAMED)
"""Whose code may call the frontends: the specification's, or that of a release of Malachi."""


def todays_rules_with(
    changes: Collection[str], own: Mapping[str, Changes] | None = None, release: Release = NEWEST
) -> Rules:
    """Return a release's rules with just these local fixes and repairs, and a user's `own`."""
    return with_todays_behaviour(RAFT, changes, own.values() if own else (), release)


@cache
def protocol_rules(callers: str, repairs: frozenset[str]) -> Rules:
    """Return the rules of the mode `raft` for a value of `Script.callers`, with some repairs."""
    release = NAMED.get(callers)
    return todays_rules_with(repairs, release=release) if release else rules_with(repairs)


def rules_for_callers(callers: str, repairs: frozenset[str]) -> Rules:
    """Return `protocol_rules`, with the functions of a user's files if any are in force."""
    rules: Rules = OWN.apply(protocol_rules(callers, repairs))
    return rules
