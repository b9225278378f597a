"""The reference's assumptions about stores, networks and people. The archive lists them."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

from malachi_model.checker.registry import ASSUMPTIONS
from malachi_model.checker.search.model import Model


@dataclass(frozen=True, slots=True)
class Assumption:
    """One assumption about the environment, and the scope in which it does not hold."""

    name: str
    """The assumption's id, such as `A1`."""
    title: str
    """The assumption's title, such as `LATCH-IS-DURABLE`."""
    sentence: str
    """The assumption, in one sentence."""
    rule_id: str
    """The rule that states the assumption, or depends on it."""
    without: str
    """A description of what happens when the assumption does not hold."""
    scope: str
    """The scope that is searched without the assumption."""
    build: Callable[[], Model]
    invariant: str | None = None
    """The invariant that fails without the assumption; None if all hold."""
    steps: int | None = None
    """The length of the shortest counterexample to that invariant."""
    states: int | None = None
    """The number of states searched, if no invariant fails."""
    clients_see: str = ""
    """The effect that clients see when the assumption does not hold."""
    in_malachi: str = ""
    """How Malachi breaks the assumption, if no status of a counterexample says so."""


@cache
def all_assumptions() -> tuple[Assumption, ...]:
    """Return the assumptions that the installed extensions list."""
    return tuple(each for listed in ASSUMPTIONS.parts() for each in listed)


def assumption_named(name: str) -> Assumption | None:
    """Return the assumption with the given id or title, or None."""
    return next(
        (each for each in all_assumptions() if name.upper() in {each.name, each.title}), None
    )
