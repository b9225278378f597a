"""What a law judges: the steps that stand above it, and the premise that says when it speaks.

A law that holds because nothing in it is ever true holds idly. So each says of which of the cases
that it is shown it speaks, in words and as a function; of all others it holds, whatever else is in
them. A law that speaks of all of them says that.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import Literal, ParamSpec

Judgement = Callable[..., bool]
"""A law of `spec.laws`, or a premise of one: takes values of `spec.truth`."""
P = ParamSpec("P")

Event = Literal[
    "any change",  # of what is listed or stored
    "a plan",  # a batch gets its offsets, and a segment where it needs one
    "a failed plan",
    "a stored batch",  # or one that its store refuses
    "an answer",  # a frontend hears what became of a batch
    "an acknowledged record",
    "a refused batch",
    "a failed batch",
    "a request to roll",
    "a sent fence",
    "a failed fence",
    "a passed window",  # no answer to a fence came in time
    "a closed log",
    "a recorded seal",
    "an unanswered seal",
    "an answered fence",  # of a roll
    "a settled fence",  # the answer to one says nothing new
    "a refresh",
    "a refresh alone",  # no range is recovered in the same step
    "a recovery",
    "a mute recovery",  # the primary does not answer
    "a restart",
    "a search for a head",  # of a range that is to be split or merged
    "a reshape",  # a split or a merge
    "a refused reshape",
    "a command",  # a frontend tells the control plane anything
    "a call",  # of one frontend, with all that it tells the control plane
    "an unanswered call",
    "a call to produce",
    "a commit",
    "a heal",
    "news of brokers",
    "a search for old segments",
    "a late command",  # that its caller had given up
    "a begun failover",
    "a failover",
    "an answered failover",
    "a probe",
    "an adopted fence",
    "a cut copy",
    "a moved replica",
    "a removed copy",
    "a request for a page",
    "a page",  # that is no error
    "a resumed consumer",
    "an answer to a client",  # see `spec.answers`
    "a step of a repair",  # see `spec.laws.repairs`
]
"""What a step can do. A law that names none of these holds in every state."""

_PREMISES: dict[Judgement, "Premise"] = {}
_EVENTS: dict[Judgement, tuple[Event, ...]] = {}
_TEMPTING: set[Judgement] = set()


@dataclass(frozen=True, slots=True)
class Premise:
    """Of which cases a law speaks."""

    words: str
    """Goes on after `it speaks where`; empty where it speaks of every case."""
    is_met: Judgement
    """Takes what the law takes."""
    never: str = ""
    """Why no case of a world may fulfil it, where that is so for the same reason everywhere."""

    def __call__(self, *values: object, **named: object) -> bool:
        """Whether a case fulfils it."""
        return self.is_met(*values, **named)


def where(
    words: str, is_met: Judgement, never: str = ""
) -> Callable[[Callable[P, bool]], Callable[P, bool]]:
    """The law below speaks only where this is so, and `never` says why it may not be in a world."""

    def marked(law: Callable[P, bool]) -> Callable[P, bool]:
        _PREMISES[law] = Premise(words, is_met, never)
        return law

    return marked


def everywhere(law: Callable[P, bool]) -> Callable[P, bool]:
    """The law below speaks of every case that it is shown."""
    _PREMISES[law] = Premise("", lambda *_, **__: True)
    return law


def after(*events: Event) -> Callable[[Callable[P, bool]], Callable[P, bool]]:
    """The law below judges the steps that do one of these."""

    def marked(law: Callable[P, bool]) -> Callable[P, bool]:
        _EVENTS[law] = events
        return law

    return marked


def tempting(law: Callable[P, bool]) -> Callable[P, bool]:
    """The law below looks as if it held, and does not: findings alone are judged by it."""
    _TEMPTING.add(law)
    return law


def events_of(law: Judgement) -> tuple[Event, ...]:
    """The steps that a law judges; none where it judges states."""
    return _EVENTS.get(law, ())


def is_tempting(law: Judgement) -> bool:
    """Whether a law only looks as if it held."""
    return law in _TEMPTING


def laws_read() -> dict[str, Judgement]:
    """All laws whose pages were read, by name."""
    return {law.__name__: law for law in _PREMISES}


def premises() -> dict[str, Premise]:
    """The premises of all laws whose pages were read, by the name of the law."""
    return {law.__name__: premise for law, premise in _PREMISES.items()}


def premise_of(law: Judgement) -> Premise:
    """The premise of a law."""
    assert law in _PREMISES, f"the law {getattr(law, '__name__', law)} does not say when it speaks"
    return _PREMISES[law]


_CLAUSE = re.compile(r"\[([A-Z]+-\d+)\]")


@cache
def clause_cited(law: Judgement) -> str:
    """The clause that a law's docstring begins with."""
    found = _CLAUSE.match(law.__doc__ or "")
    assert found is not None, f"the law {law.__name__} cites no clause"
    return found[1]


@cache
def in_words(law: Judgement | str) -> str:
    """The sentence that is the name of a law."""
    words = (law if isinstance(law, str) else law.__name__).replace("_", " ")
    return f"{words[0].upper()}{words[1:]}."
