"""The excuses: when an answer during a run may fail or be stale, and for what reason.

Each follows from what the environment did, and never from a result of the rules. Safety has none,
and all of them end when liveness is required. `docs/reference/promises.md` shows the table.

A frontend's *exposure* is what it has been told, and `expose` updates it. Its field `unexcused`
holds the records of pending produces that have no reason to fail yet.
"""

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.observation import Observation
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Millis, RangeId


class Excuse(NamedTuple):
    """One reason for which one condition is not checked."""

    name: str
    cause: str
    suspends: str
    until: str
    applies: Callable[..., Any]
    """Takes the observation, a frontend's name and perhaps a range. True if the excuse applies."""


def _is_hit_by_fault(observer: Observation, name: str) -> bool:
    """Return whether a fault has a lasting effect, or hit this frontend in the current step."""
    return observer.history.is_disturbed or (observer.has_failed and name == observer.name)


def _is_stale_or_being_fenced(observer: Observation, name: str) -> bool:
    """Return whether the frontend's view is stale, or someone else's fence awaits its seal."""
    closing = observer.history.closing
    return observer.exposures[name].is_behind or any(who != name for who, _ in closing)


def _lacks_confirmed_end(observer: Observation, name: str, range_id: RangeId) -> bool:
    """Return whether a frontend has not learned a range's end, or no majority confirmed it."""
    told = observer.exposures[name]
    return range_id not in told.ends or range_id in told.unconfirmed


def _may_be_stale(observer: Observation, name: str) -> bool:
    return observer.exposures[name].is_behind or _is_hit_by_fault(observer, name)


def _has_heard_an_end(observer: Observation, name: str, range_id: RangeId) -> bool:
    told = observer.exposures[name]
    # `old_ends` are those that came from a closed segment, or that no majority confirmed.
    return range_id in told.ends or range_id in told.old_ends


def _retention_may_lag(observer: Observation, name: str) -> bool:
    """Return whether the frontend's view may be stale, or a segment's closing time is unknown."""
    return _may_be_stale(observer, name) or None in observer.history.closed_by.values()


FAULT = Excuse(
    "fault",
    "a fault hit the request or still has an effect, such as a stopped broker or a lost reply",
    "the request has to succeed",
    "the frontends have sent their pending fences and refreshed",
    _is_hit_by_fault,
)
OVERLAP = Excuse(
    "overlap",
    "another operation ran between the request's steps, or changed metadata that the frontend"
    " had read",
    "the request has to succeed",
    "that operation has ended, and the frontend has refreshed",
    _is_stale_or_being_fenced,
)
NO_END = Excuse(
    "no end",
    "the frontend does not know where the range ends, because the primary or too many replicas did"
    " not reply when it recovered the range",
    "a read must not fail with `metadata_unavailable`",
    "the frontend recovers the range again, and either a majority confirms the end or all replicas"
    " reply",
    _lacks_confirmed_end,
)
UNHEARD = Excuse(
    "unheard",
    "the record or command went through another frontend, or its reply was lost",
    "the reply has to be up to date",
    "the frontend has refreshed its view and recovered the range",
    _may_be_stale,
)
MUTE_PRIMARY = Excuse(
    "mute primary",
    "the primary did not reply when the frontend recovered the range, so the frontend took the end"
    " offset from another reply",
    "the reply has to be up to date",
    "the primary replies to a later recovery",
    _has_heard_an_end,
)
BACKLOG = Excuse(
    "backlog",
    "a fence or a deletion is in progress or was hit by a fault, or a request to roll was lost",
    "retention has to remove everything over its limit",
    "the frontends have sent their pending fences and refreshed; for a lost request, until the"
    " segment is next rolled because of its age",
    _retention_may_lag,
)
EXCUSES = (FAULT, OVERLAP, NO_END, UNHEARD, MUTE_PRIMARY, BACKLOG)


def may_fail(observer: Observation, name: str = "") -> bool:
    """Return whether a frontend, by default the acting one, may fail a request now."""
    name = name or observer.name
    return bool(FAULT.applies(observer, name) or OVERLAP.applies(observer, name))


def excuse_pending(observer: Observation, *, everybody: bool = False) -> None:
    """Excuse the pending produces of each frontend that may fail now, or of all if `everybody`."""
    for name, told in observer.exposures.items():
        if told.unexcused and (everybody or may_fail(observer, name)):
            observer.expose(name, unexcused=frozenset())


def on_faulted(observer: Observation, _: facts.Faulted) -> None:
    """Allow this step's requests, and the pending produces of its frontend, to fail."""
    observer.has_failed = True
    observer.expose(observer.name, unexcused=frozenset())


def on_disturbed(observer: Observation, _: facts.Disturbed) -> None:
    """Allow every request to fail until the cluster has settled."""
    observer.update(is_disturbed=True)
    excuse_pending(observer)


def on_time_passed(observer: Observation, fact: facts.TimePassed) -> None:
    """Treat a fence that is still pending after its timeout as a fault."""
    history = observer.history
    pending = history.closing | history.fencing
    waits = waits_within(history.fence_waits, pending, fact.step, fact.window)
    observer.update(fence_waits=waits)
    if len(waits) < len(pending):
        on_disturbed(observer, facts.Disturbed())


def waits_within[Key](
    waits: Map[Key, Millis], waiting: Iterable[Key], step: Millis, window: Millis
) -> Map[Key, Millis]:
    """Return for how long each of `waiting` has waited after `step`, if for less than a window."""
    longer = {each: Millis(waits.get(each, 0) + step) for each in waiting}
    return Map((each, wait) for each, wait in longer.items() if wait < window)


def on_changed(observer: Observation, fact: facts.Changed) -> None:
    """Mark the frontends that missed a control plane change as stale, and excuse their produces."""
    for name, told in observer.exposures.items():
        if name != observer.name or not fact.is_known:
            reads = {at: each._replace(is_overtaken=True) for at, each in told.reads.items()}
            observer.expose(name, is_behind=True, reads=told.reads.update(reads))
    excuse_pending(observer)


def on_settled(observer: Observation, fact: facts.Settled) -> None:
    """Stop excusing failures by past faults, forget pending fences, and make all seals due now."""
    # `closed_by` holds the deadline of each expected seal, which is None until now.
    closed_by = observer.history.closed_by
    now = {each: fact.now for each, time in closed_by.items() if time is None}
    observer.update(closed_by=closed_by.update(now), is_disturbed=False)
    observer.update(fencing=frozenset(), closing=frozenset())


def on_liveness_required(observer: Observation, fact: facts.LivenessRequired) -> None:
    """End every excuse: each frontend must now serve all records, settings and requests."""
    on_settled(observer, facts.Settled(fact.now))
    history = observer.history
    for name in observer.exposures:
        observer.expose(name, due=history.promised, listed=frozenset(), ends=fact.ranges)
        observer.expose(name, old_ends=frozenset(), unconfirmed=frozenset(), is_behind=False)
        observer.expose(name, versions=history.confirmed, owed=frozenset())
