"""Reads the names of repairs, and gives the `Rules` and the control plane that have them.

Their spec rules are in spec/repairs.md.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import cache, partial

from malachi_model.checker.json_codecs.terms import MalformedError, Term, items, text
from malachi_model.checker.rules.rules import (
    RAFT,
    Rules,
)
from malachi_model.checker.support.wording import DataFileError, unknown
from malachi_model.reference import repairs
from malachi_model.reference.releases import RELEASES
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.variants import add_repairs
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply

OF_PLANE = frozenset(name for name, each in REPAIRS.items() if "command" in each.changes)
"""The names of the repairs that change how the control plane applies a command."""


def decide_command(
    names: Collection[str], decide: repairs.Deciding, view: View, command: Command
) -> tuple[View, CommandReply]:
    """Apply a command at a control plane that has the named repairs.

    `decide` is the function that applies it without repairs. `names` may also have the versions of
    releases, for their changes of that function. Returns the new state and the reply.
    """
    if not names:
        return decide(view, command)
    left = set(names)
    for release in RELEASES:
        if release.version in names and callable(change := release.of_frontend.get("command")):
            decide = partial(change, decide)
            left -= release.own_repairs
    for repair in REPAIRS.values():
        if repair.name in left and callable(change := repair.changes.get("command")):
            decide = partial(change, decide)
    return decide(view, command)


def protocol_adjective(names: Collection[str]) -> str:
    """Return what a report calls the protocol that has these repairs, such as `repaired`."""
    if not names:
        return "documented"
    return "repaired" if all(name in names for name in REPAIRS) else "partly repaired"


@cache
def rules_with(names: frozenset[str]) -> Rules:
    """Return the rules of the mode `raft` with the named repairs applied."""
    return add_repairs(RAFT, names)


def repairs_in_header(header: Mapping[str, Term]) -> frozenset[str]:
    """Return the repairs that a header names or implies; raise MalformedError if one is unknown."""
    names = [text(each, "repairs") for each in items(header.get("repairs", []), "repairs")]
    try:
        return frozenset(with_dependencies(names))
    except DataFileError as error:
        raise MalformedError(str(error)) from None


def with_dependencies(names: Iterable[str]) -> tuple[str, ...]:
    """Return the named repairs and all that they need. An unknown name raises DataFileError."""
    found, left = set[str](), list(names)
    while left:
        name = left.pop()
        if name not in REPAIRS:
            raise DataFileError(unknown("repair", name, REPAIRS, "malachi-model spec repairs"))
        left += [] if name in found else REPAIRS[name].needs
        found.add(name)
    return tuple(filter(found.__contains__, REPAIRS))
