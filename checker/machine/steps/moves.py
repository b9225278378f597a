"""The machine's steps and invariants as functions of a search's variables.

Each gets the whole state, and calls the machine's own code. They define what the faster
`traced_search` has to find, and every counterexample is replayed with them.
"""

import re
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass
from functools import partial
from typing import Any

from malachi_model.checker.machine.steps.labels import label_of, step_text
from malachi_model.checker.machine.steps.lists import (
    Invariant,
    actions_of,
    always_of,
    at_rest_of,
    code_of,
    is_to_broker,
    settled,
)
from malachi_model.checker.machine.steps.plumbing import edited_plumbing
from malachi_model.checker.machine.steps.slips import (
    blaming_actions,
    explained,
    require_valid_state,
    slip,
)
from malachi_model.checker.machine.steps.variables import key_of, state_of, values_of, variables_of
from malachi_model.checker.search import model as search
from malachi_model.checker.search.model import Model, Outcome, Parts
from malachi_model.checker.support.verdicts import Item, Untested
from malachi_model.checker.support.wording import listed
from malachi_model.checker.versions.evidence import Evidence, note, note_seen, seeing_by
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.invariants import LivelockError
from malachi_model.reference.machine.state import Action, State, Step

SETTLING = "the cluster comes to rest"
SETTLING_RULE = "a failure at rest"
FAILED = "failed at rest"
"""The variable with the names of the invariants that have failed in the settled state."""
HAS_EFFECT, HAS_NO_EFFECT = "changes the state", "changes nothing"


def recovery_comes_to_an_end(state: State) -> str | None:
    """At rest, the periodic jobs and a client's requests start no messages that go on for ever."""
    try:
        after = settled(state)
        for invariant in at_rest_of(state):
            _answer_of(invariant, _fresh(after))
    except LivelockError as error:
        names = listed(error.args)
        causes = "keep causing each other" if error.args[1:] else "keeps sending itself"
        return f"{names} {causes}, so the cluster never comes to rest again"
    return None


def harm_in(state: State, invariant: Invariant) -> str | None:
    """Return how a state violates an invariant, or None."""
    harm = _harm_of(invariant, _answer_of(invariant, state))
    # The search of a user's frontend goes on past what the reference does too.
    known = getattr(state.rules, "known_harms", None) if harm else None
    return None if known and known.excuses(state, harm) else harm


def _answer_of(invariant: Invariant, state: State) -> object:
    """Call an invariant. A test of recovery takes steps, whose other effects nothing checks."""
    if invariant in invariants.AT_REST or invariant is invariants.range_takes_writes:
        with seeing_by(None):
            return invariant(state)
    return invariant(state)


def _harm_of(invariant: Callable[..., object], result: object) -> str | None:
    match plain_bool(result):
        case None | True | "":  # as in `return "; ".join(problems)`
            return None
        case False:
            return f"{invariant.__name__} returns False"
        case str(harm):
            return harm
        case other:
            raise slip(invariant, f"must return None, a str or a bool, not {type(other).__name__}")


def plain_bool(result: object) -> object:
    """Return a bool of NumPy as one of Python, and any other value as it is."""
    kind = type(result)
    return bool(result) if kind.__module__ == "numpy" and "bool" in kind.__name__ else result


def _state(start: State, values: tuple[Hashable, ...]) -> State:
    """Return the state whose variables come first in `values`."""
    return state_of(start, dict(zip(variables_of(start), values, strict=False)))


def listed_successors(state: State) -> Iterator[State]:
    """Yield the states of an edited `successors`. Some step of the model has to find each."""
    for after in actions.successors(state):
        if after.step.action not in actions_of(state):
            raise slip(after.step.action, "is taken by `successors`: list it in SPONTANEOUS")
        yield after


@dataclass(frozen=True, slots=True)
class Acting:
    """The rule that takes one action for one frontend. Its budget follows the variables."""

    start: State
    action: Action
    frontend: str
    lost: Action | None = None
    """For `lose`, the kind of message."""

    def __call__(self, *values: Any) -> list[Outcome]:  # noqa: ANN401 - variables of any type
        """Return the outcomes, given the values of the step's variables."""
        budget = [left - 1 for left in values[len(variables_of(self.start)) :]]
        if budget == [-1]:
            return []
        return [
            Outcome(label, (*values_of(after).values(), *budget))
            for label, after in self.labelled_states_after(_state(self.start, values))
        ]

    def labelled_states_after(self, state: State) -> Iterator[tuple[str, State]]:
        """Yield each state that the action can lead to, with a label of its own."""
        seen = Counter[str]()
        for after in self.states_after(state):
            label = label_of(state, after.step)
            seen[label] += 1
            if seen[label] > 1:  # a saved case finds an outcome by its label
                label += f" ({seen[label]})"
            yield label, after

    def states_after(self, state: State) -> list[State]:
        """Return the states that the action can lead to, in a fixed order."""
        code = code_of(state, self.action)
        outcomes = explained(lambda: list(self._outcomes(state)), code)
        found = [after for after in outcomes if self.is_meant(after.step)]
        for after in found:
            require_valid_state(state, after)
            note_effect(self.action, has_effect=not changes_nothing(state, after))
        if len(found) > 1:
            found.sort(key=lambda after: str(after.step))  # the network has no order of its own
        return found

    def _outcomes(self, state: State) -> Iterator[State]:
        if "successors" not in edited_plumbing():
            return actions.outcomes(state, self.action, self.frontend)
        own = self.action, self.frontend
        return (it for it in listed_successors(state) if (it.step.action, it.step.frontend) == own)

    def is_meant(self, step: Step) -> bool:
        """Return whether a step of the action is one of this rule."""
        return self.lost is None or step.arguments[0].action is self.lost


def move_text(step: search.Step, before: Parts, label: str) -> str:
    """Return the outcome of a search's step for people, given its label."""
    rule = step.rule
    if isinstance(rule, Acting) and is_to_broker(rule.start, rule.action):
        state = state_of(rule.start, before)
        words = re.sub(r" \(\d+\)$", "", label)  # the label of a twin ends with its number
        sent = (it for it in state.network if it.frontend == rule.frontend)
        meant = [it for it in sent if label_of(state, it) == words]
        if len(meant) > 1:  # they may go to different brokers, and only enabled ones have a number
            meant = [after.step for own, after in rule.labelled_states_after(state) if own == label]
        if meant:
            return step_text(state, meant[0]) + label.removeprefix(words)
    return label


@dataclass(frozen=True, slots=True)
class Settling:
    """The rule that lets a state at rest settle. It has an outcome only if an invariant fails."""

    start: State

    def __call__(self, *values: Hashable) -> list[Outcome]:
        """Return the outcomes, given the values of all variables."""
        failed = failures_at_rest(_state(self.start, values))
        return [Outcome(SETTLING, (failed,))] if failed else []


def failures_at_rest(state: State) -> tuple[str, ...]:
    """Return the names of the invariants that fail once a state has settled, if it is at rest."""
    with blaming_actions():
        if not invariants.is_at_rest(state):
            return ()
        try:
            after = explained(partial(settled, state), code_of(state, invariants.settled))
            return tuple(it.__name__ for it in at_rest_of(state) if fails(after, it))
        except LivelockError:
            return (recovery_comes_to_an_end.__name__,)


def start_in(model: Model) -> State:
    """Return the initial state of a model of the machine."""
    rule = model.steps[-1].rule
    assert isinstance(rule, Settling), "it is a model of the machine"
    return rule.start


def fails(state: State, invariant: Invariant) -> bool:
    """Return whether a state violates an invariant."""
    return explained(lambda: harm_in(_fresh(state), invariant), invariant) is not None


def first_failing(state: State, checks: Sequence[Invariant]) -> str | None:
    """Return the name of the first invariant that a state violates. This observes no code."""
    fresh = None
    for invariant in checks:
        fresh = fresh or _fresh(state)
        if (result := _answer_of(invariant, fresh)) is not None and _harm_of(invariant, result):
            return invariant.__name__
        if not invariant.__module__.startswith(str(invariants.__package__)):
            fresh = None  # a user's may have assigned to it
    return None


def _fresh(state: State) -> State:
    """Return a copy for an invariant, which may assign to it, but must not see its last step."""
    state = copy(state)
    with suppress(AttributeError):
        del state.step
    return state


@dataclass(frozen=True, slots=True)
class Holding:
    """The predicate of one invariant. `FAILED` follows the variables."""

    start: State
    invariant: Invariant

    def __call__(self, *values: Any) -> bool:  # noqa: ANN401 - variables of any type
        """Return whether the invariant holds, given the values of the variables."""
        if self.invariant.__name__ in values[-1]:
            return False
        if self.invariant not in always_of(self.start):
            return True
        state = _state(self.start, values)
        return explained(partial(harm_in, state, self.invariant), self.invariant) is None


@dataclass(frozen=True, slots=True)
class Asking:
    """The predicate of a user's invariant. It sees no settled state, which is beyond the budget."""

    start: State
    invariant: Invariant

    def __call__(self, *values: Hashable) -> bool:
        """Return whether the invariant holds, given the values of the variables."""
        state = _state(self.start, values)
        return explained(partial(harm_in, state, self.invariant), self.invariant) is None


@dataclass(frozen=True, slots=True)
class Stepping:
    """The predicate of a user's action property. As in TLA+, a step may always change nothing."""

    start: State
    invariant: Callable[[State, State], object]

    def __call__(self, _step: object, before: Parts, after: Parts) -> bool:
        """Return whether a step keeps the property."""
        return explained(partial(self.harm, before, after), self.invariant) is None

    def harm(self, before: Parts, after: Parts) -> str | None:
        """Return how a step violates the property, or None."""
        old, new = state_of(self.start, before), state_of(self.start, after)
        return None if key_of(old) == key_of(new) else self.harm_between(old, new)

    def harm_between(self, before: State, after: State) -> str | None:
        """Return how a step that changes the state violates the property, or None."""
        return _harm_of(self.invariant, self.invariant(before, after))


@dataclass(frozen=True, slots=True)
class Arriving:
    """The goal that a message of one kind can arrive, or else that one is blocked.

    It is blocked by a guard, or if all that it does is to send itself again.

    A message from before a restart does not count, since it may arrive without being heard. Nor
    does one that only waits for a stopped broker.
    """

    start: State
    action: Action
    is_blocked: bool

    def __call__(self, *values: Hashable) -> bool:
        """Return whether a state reaches the goal, given the values of the variables."""
        state = _state(self.start, values)
        return any(
            self._is_stuck(state, message) if self.is_blocked else _has_effect(state, message)
            for message in state.network
            if message.action is self.action
            and message.restarts == state.restarts[message.frontend]
        )

    def _is_stuck(self, state: State, message: Step) -> bool:
        if _can_arrive(state, message):
            return not _has_effect(state, message)
        revived = copy(state)
        revived.live = self.start.live
        with suppress(Exception):  # no run reaches this state
            return not _can_arrive(revived, message)
        return True


def changes_nothing(before: State, after: State) -> bool:
    """Return whether a step has at most taken its own message out of the network."""
    return key_of(after) == key_of(State.begin(_fresh(before), after.step))


def note_effect(action: Action, *, has_effect: bool) -> None:
    """Leave evidence that an action has happened, and whether it has changed the state."""
    note(f"{action.__name__} {HAS_EFFECT if has_effect else HAS_NO_EFFECT}")
    if action not in actions.ACTIONS:
        note_seen(f"action {action.__name__}")


def actions_without_effect(names: Collection[str], evidence: Evidence) -> Iterator[Item]:
    """Yield a note on each of some actions that has happened, but never changed anything."""
    reason = "it never changed the state: assign to its fields, as `state = replace(...)` is lost"
    for name in dict.fromkeys(names):
        if evidence[f"{name} {HAS_NO_EFFECT}"] and not evidence[f"{name} {HAS_EFFECT}"]:
            yield Untested(f"the effect of {name}", reason, is_optional=True)


def _has_effect(state: State, message: Step) -> bool:
    with blaming_actions():
        after = actions.take(state, message)
    return after is not None and key_of(after) != key_of(state)


def _can_arrive(state: State, message: Step) -> bool:
    with blaming_actions():
        return actions.take(state, message) is not None
