"""The events that the outcome of a searched step may carry."""

from collections.abc import Sequence

from malachi_model.checker.calls.event_recorder import AnyEvent
from malachi_model.checker.search.model import After, Outcome, Parts, Step
from malachi_model.checker.support.errors import ModelError


class Done(Outcome):
    """A step's outcome, with the events that led to it. The events are not part of the state."""

    events: Sequence[AnyEvent]


def event_kinds(step: Step) -> frozenset[str]:
    """Return the kinds of events that a step's rule declares in `makes`."""
    return getattr(step.rule, "makes", frozenset())


def events_in(step: Step, before: Parts, after: Parts) -> Sequence[AnyEvent]:
    """Return the events that a step emitted between two states, or raise ModelError.

    If `after` does not carry the step's outcome, the step's rule is run again to get them.
    """
    outcome = getattr(after, "outcome", None)
    if outcome is None:
        outcomes = step.rule(*[before[name] for name in step.reads])
        if len(outcomes) > 1:
            written = tuple(after[name] for name in step.writes)
            outcomes = [next((each for each in outcomes if each.values == written), None)]  # type: ignore[list-item] # None is handled below
        outcome = outcomes[0] if outcomes else None
        if outcome is None:
            raise ModelError(f"no outcome of step {step.name} leads to the state that is judged")
        if isinstance(after, After):
            after.outcome = outcome
    if isinstance(outcome, Done):
        return outcome.events
    if event_kinds(step):
        raise ModelError(f"step {step.name} declares events, and its outcome carries none")
    return ()
