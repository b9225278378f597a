"""The areas of the protocol where flaws were suspected and searched for: see `suspicions.toml`."""

from dataclasses import dataclass

from malachi_model.checker.support.inputs import shipped_toml


@dataclass(frozen=True, slots=True)
class CleanScope:
    """A scope that tests an area of the protocol where a flaw was suspected, and finds none."""

    scope: str
    what: str
    """A description of how the scope exercises the suspect area."""
    closed_by: str = ""
    """The counterexample whose remedy is applied in this scope, if any."""
    states: int | None = None
    """The number of states that were searched, with the remedy applied if there is one."""


@dataclass(frozen=True, slots=True)
class SuspectedArea:
    """An area of the protocol where a flaw was suspected, with the results of searching it."""

    name: str
    sentence: str
    """A description of what may go wrong in this area."""
    counterexamples: tuple[str, ...] = ()
    """The names of the counterexamples in this area."""
    assumptions: tuple[str, ...] = ()
    """The names of the assumptions that this area depends on."""
    sound: tuple[CleanScope, ...] = ()


PLACES: tuple[SuspectedArea, ...] = tuple(
    SuspectedArea(
        each["name"],
        each["sentence"],
        tuple(each["counterexamples"]),
        tuple(each["assumptions"]),
        tuple(CleanScope(**sound) for sound in each["sound"]),
    )
    for each in shipped_toml("malachi_model.checker.bugs", "suspicions.toml")["places"]
)
