"""Decorators that say when an invariant applies: after which steps, and under which precondition.

An invariant whose precondition is never met holds without checking anything. So each invariant
states its precondition, in words and as a function, or states that it has none. It is true of all
arguments that do not meet the precondition.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import Literal, ParamSpec

from malachi_model.spec.sentences import SENTENCES

Judgement = Callable[..., bool]
"""An invariant of `spec.laws`, or a precondition of one: takes values of `spec.truth`."""
P = ParamSpec("P")

Event = Literal[
    "any change",  # of what is listed or stored
    "a plan",  # a batch gets its offsets, and a segment where it needs one
    "a failed plan",
    "a failed produce",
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
    "a request",  # that a frontend only passes on to the control plane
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
"""What a step can do. An invariant that names none of these holds in every state."""

_PRECONDITIONS: dict[Judgement, Premise] = {}
_EVENTS: dict[Judgement, tuple[Event, ...]] = {}
_TEMPTING: set[Judgement] = set()


@dataclass(frozen=True, slots=True)
class Premise:
    """The precondition of an invariant."""

    words: str
    """The precondition in words. Empty if the invariant always applies."""
    is_met: Judgement
    """Takes the same arguments as the invariant."""
    never: str = ""
    """Why a scope may never meet the precondition, if the reason is the same in all such scopes."""

    def __call__(self, *values: object, **named: object) -> bool:
        """Whether these arguments of the invariant meet the precondition."""
        return self.is_met(*values, **named)


def where(
    words: str, is_met: Judgement, never: str = ""
) -> Callable[[Callable[P, bool]], Callable[P, bool]]:
    """Return a decorator that registers an invariant with a precondition: see `Premise`."""

    def marked(invariant: Callable[P, bool]) -> Callable[P, bool]:
        _PRECONDITIONS[invariant] = Premise(words, is_met, never)
        return invariant

    return marked


def everywhere[**P](law: Callable[P, bool]) -> Callable[P, bool]:
    """Register an invariant that has no precondition."""
    _PRECONDITIONS[law] = Premise("", lambda *_, **__: True)
    return law


def after(*events: Event) -> Callable[[Callable[P, bool]], Callable[P, bool]]:
    """Return a decorator that makes an invariant apply to steps with one of these events."""

    def marked(invariant: Callable[P, bool]) -> Callable[P, bool]:
        _EVENTS[invariant] = events
        return invariant

    return marked


def tempting[**P](law: Callable[P, bool]) -> Callable[P, bool]:
    """Mark an invariant as plausible but false, so that it is checked only to show known bugs."""
    _TEMPTING.add(law)
    return law


def events_of(law: Judgement) -> tuple[Event, ...]:
    """Return the events after which an invariant is checked: none if it is about states."""
    return _EVENTS.get(law, ())


def is_tempting(law: Judgement) -> bool:
    """Whether an invariant is marked as plausible but false."""
    return law in _TEMPTING


def laws_read() -> dict[str, Judgement]:
    """Return the invariants that imported modules have registered so far, by name."""
    return {invariant.__name__: invariant for invariant in _PRECONDITIONS}


def premises() -> dict[str, Premise]:
    """Return the precondition of each registered invariant, by the invariant's name."""
    return {invariant.__name__: precondition for invariant, precondition in _PRECONDITIONS.items()}


def premise_of(law: Judgement) -> Premise:
    """Return the precondition of a registered invariant."""
    assert law in _PRECONDITIONS, (
        f"the invariant {getattr(law, '__name__', law)} has no precondition"
    )
    return _PRECONDITIONS[law]


_RULE_ID = re.compile(r"\[([A-Z]+-\d+)\]")


@cache
def clause_cited(law: Judgement) -> str:
    """Return the rule id with which an invariant's docstring begins."""
    found = _RULE_ID.match(law.__doc__ or "")
    assert found is not None, f"the invariant {law.__name__} cites no rule"
    return found[1]


def contract_sentence(law: Judgement) -> str:
    """Return the first line of an invariant's docstring, without the ids that it cites."""
    first = (law.__doc__ or "").partition("\n")[0]
    return re.sub(r"^\[[^]]+\] | \([A-Z]\d[^)]*\)$", "", first)


@cache
def in_words(law: Judgement | str) -> str:
    """Return an invariant's sentence. For most invariants, that is the name written as words."""
    name = law if isinstance(law, str) else law.__name__
    words = SENTENCES.get(name) or name.replace("_", " ")
    return f"{words[0].upper()}{words[1:]}."
