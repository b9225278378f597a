"""Describes a call that differs from the reference, so that the user can accept exactly that.

For example, a frontend refuses a produce for which the reference opens a segment. The *symptom*
says so in general terms. The *fingerprint* is a hash of all that the frontend did in this one call,
so a later edit that refuses with another error, or also moves a counter, gets another.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from hashlib import sha256

from malachi_model.checker.calls.environment import Effect, ReadEffect
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall
from malachi_model.checker.support.differences import PathChange, shown

DIGITS = 8


@dataclass(frozen=True, slots=True)
class Change:
    """One call in which a frontend differs from the reference."""

    mismatch: CallMismatch
    fingerprint: str


Accepts = Callable[[Change], bool]
"""Says whether a run goes on after a change."""


def fingerprint_of(
    step: BrokerCall, requests: Iterable[Effect], reply: object, written: Iterable[PathChange]
) -> str:
    """Return a hash of a call, of its requests and reply, and of what it wrote to the state."""
    # A frontend is free to read in any pieces, and to take its ranges in any order.
    sent = sorted(shown(request) for request in requests if not isinstance(request, ReadEffect))
    text = shown((step.op, dict(step.args), sent, reply, tuple(written)))
    return sha256(text.encode(errors="replace")).hexdigest()[:DIGITS]
