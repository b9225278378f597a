"""Decides when a request has a reason to fail."""

from malachi_model.checker.model.promises import facts
from malachi_model.checker.model.promises.observation import Observation
from malachi_model.spec.vocabulary import SegmentId  # noqa: TC001 - a plain import


def has_cause(observer: Observation, name: str) -> bool:
    """Return whether a frontend has a valid reason to fail requests, such as a stale view."""
    history = observer.history
    return (
        history.is_disturbed
        or observer.exposures[name].is_behind
        or any(who != name for who, _ in history.closing)
    )


def may_fail(observer: Observation) -> bool:
    """Whether the frontend that runs this step has a valid reason to fail a request now."""
    return observer.has_failed or has_cause(observer, observer.name)


def excuse(observer: Observation, *, everybody: bool = False) -> None:
    """Allow the pending produces to fail at each frontend that has a valid reason.

    A lasting fault or a stale view is such a reason. With `everybody`, they may fail at all
    frontends.
    """
    for name, told in observer.exposures.items():
        if told.unexcused and (everybody or has_cause(observer, name)):
            observer.expose(name, unexcused=frozenset())


def on_faulted(observer: Observation, _: facts.Faulted) -> None:
    """Allow this step's requests, and the pending produces of its frontend, to fail."""
    observer.has_failed = True
    observer.expose(observer.name, unexcused=frozenset())


def on_disturbed(observer: Observation, _: facts.Disturbed) -> None:
    """Allow every request to fail until the cluster has settled."""
    observer.note(is_disturbed=True)
    excuse(observer)


def on_window_passed(observer: Observation, _: facts.WindowPassed) -> None:
    """Treat a fence that is still pending after its timeout as a fault."""
    if observer.history.closing or observer.history.fencing:
        on_disturbed(observer, facts.Disturbed())


def on_settled(observer: Observation, fact: facts.Settled) -> None:
    """Handle the end of all faults: from now on, requests must succeed again.

    Each segment that was waiting to be sealed must be sealed by now.
    """
    closed_by = observer.history.closed_by
    now = {each: fact.now for each, time in closed_by.items() if time is None}
    none: frozenset[tuple[str, SegmentId]] = frozenset()
    observer.note(closed_by=closed_by.update(now), fencing=none, closing=none, is_disturbed=False)


def on_changed(observer: Observation, fact: facts.Changed) -> None:
    """Mark a frontend's view as stale if it does not know of a change at the control plane."""
    for name, told in observer.exposures.items():
        if name != observer.name or not fact.is_known:
            reads = {at: each._replace(is_overtaken=True) for at, each in told.reads.items()}
            observer.expose(name, is_behind=True, reads=told.reads.update(reads))
    excuse(observer)
