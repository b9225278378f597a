"""The observer: turns the facts of a run into the answers that the invariants of harm check.

It records what clients were told, and what each frontend has been told. From that it decides which
records a frontend must deliver to its consumers, and whether a request has a valid reason to fail.
The cluster never reads the observer's state, so observing changes no run.
This module only dispatches: the handlers are in `SUBJECTS`. Begin with `records.py`.
"""

from collections.abc import Callable, Iterable, Mapping
from operator import attrgetter
from types import SimpleNamespace
from typing import Any, get_type_hints

from malachi_model.checker.invariants.of_harm import INVARIANTS_BY_ANSWER
from malachi_model.checker.model.malachi.guarantees import (
    closing,
    consumers,
    excuses,
    facts,
    freshness,
    records,
    requests,
)
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.model.malachi.guarantees.notes import (
    OF_EXPOSURE,
    OF_HISTORY,
    Configuration,
    History,
)
from malachi_model.checker.model.malachi.guarantees.observation import Observation
from malachi_model.spec.answers import Answer

VALUES_OF_HISTORY, VALUES_OF_EXPOSURE = attrgetter(*OF_HISTORY), attrgetter(*OF_EXPOSURE)


def observe(
    configuration: Configuration, history: History, happened: Iterable[Fact], *, is_wrong: bool
) -> Observer:
    """Process one step's facts on a copy of a history, and return the observer with its answers.

    `is_wrong` says that the step's request has to be refused.
    """
    observer = Observer(configuration, *editable_copies(history), is_wrong=is_wrong)
    observer.process_facts(happened)
    return observer


def editable_copies(history: History) -> tuple[Any, dict[str, Any]]:
    """Return mutable copies of a history, and of its record of what each frontend was told."""
    by_name = sorted(history.exposures.items())
    exposures = {name: _namespace(OF_EXPOSURE, VALUES_OF_EXPOSURE(each)) for name, each in by_name}
    return _namespace(OF_HISTORY, VALUES_OF_HISTORY(history)), exposures


def _namespace(names: Iterable[str], values: Iterable[object]) -> SimpleNamespace:
    """Return an object that has these attributes, and can be changed in place."""
    found = SimpleNamespace()
    vars(found).update(zip(names, values, strict=True))
    return found


class Observer(Observation):
    """Passes the facts of one step to their handlers: the `on_` functions of each subject."""

    def process_facts(self, happened: Iterable[Fact]) -> None:
        """Pass each fact of one step to its handler."""
        for fact in happened:
            HANDLERS[type(fact)](self, fact)


def on_acting(observer: Observation, fact: facts.Acting) -> None:
    """Note which frontend the following facts are about."""
    observer.name = fact.frontend


def on_bug_triggered(observer: Observation, fact: facts.BugTriggered) -> None:
    """Record that a known bug opened, unless the frontend knows where `unless_heard` ends."""
    if (
        fact.unless_heard
        and fact.unless_heard in observer.exposure.ends | observer.exposure.old_ends
    ):
        return
    history = observer.history
    if (trigger := (fact.name, fact.topic)) not in history.triggers:
        observer.update(holes=history.holes | {fact.name}, triggers=history.triggers | {trigger})


def on_checked(_observer: Observation, _: facts.Checked) -> None:
    """Ignore the result of a repair's invariant: it does not depend on the observer's history."""


def on_phrase(observer: Observation, fact: str) -> None:
    """Add a phrase to the step's description in the trace."""
    observer.phrases.append(fact)


def pass_to_invariants(observer: Observation, answer: Answer) -> None:
    """Give the invariants an answer that an act has reported itself, and that needs no history."""
    observer.answer(answer)


SUBJECTS = (excuses, requests, closing, freshness, records, consumers)
HANDLERS: Mapping[type, Callable[[Observation, Any], None]] = {
    **dict.fromkeys(INVARIANTS_BY_ANSWER, pass_to_invariants),
    **{
        [*get_type_hints(function).values()][1]: function
        for names in (globals(), *map(vars, SUBJECTS))
        for name, function in names.items()
        if name.startswith("on_")
    },
}
"""The handler for each class of fact or answer."""
