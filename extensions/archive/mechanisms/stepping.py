"""Helpers that declare a model's steps, and attach events to the outcomes of a step."""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from operator import call, not_
from types import MappingProxyType, NoneType
from typing import Any

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.calls.step_events import Done
from malachi_model.checker.search.model import Guard, Outcome, Rule, Step
from malachi_model.extensions.archive.mechanisms.variables import Answered, Fence, Held, Sent

Outcomes = Sequence[Outcome]
Condition = Callable[[Any], bool]
"""A predicate on the value of one state variable."""
Conditions = Mapping[str, Condition]
"""The conditions that enable a step, by the name of the state variable that each one tests."""
ALWAYS: Conditions = MappingProxyType({})


def step(
    name: str,
    *,
    rule_name: str,
    reads: tuple[str, ...],
    writes: tuple[str, ...] | None = None,
    rule: Rule,
    conditions: Conditions = ALWAYS,
    makes: Iterable[str] = (),
    is_fault: bool = False,
) -> Step:
    """Return a step that calls `rule` on the values of `reads` if all `conditions` hold.

    Its outcomes have new values for `writes`, by default for all of `reads`. `makes` names the
    kinds of events that the step emits. The invariants about those events are checked on the step.
    """
    if writes is None:
        writes = reads
    if is_fault:
        reads, writes = (*reads, "faults"), (*writes, "faults")
        conditions = {**conditions, "faults": has_budget}
    places = tuple((reads.index(variable), holds) for variable, holds in conditions.items())
    conditional = ConditionalRule(rule, len(reads), places, frozenset(makes), is_fault)
    return Step(name, rule_name, reads, writes, conditional, _guard_for(conditions))


fault = partial(step, is_fault=True)
"""Makes a step that uses up one fault of the scope's budget. Its rule does not see the budget."""


@dataclass(frozen=True, slots=True)
class ConditionalRule:
    """A step's rule, wrapped so that it runs only if some conditions on state variables hold."""

    rule: Rule
    reads: int
    """How many of the state variables that the step reads are passed to the rule.

    The rule gets the first ones. The step reads the others only so that invariants can see them.
    """
    conditions: tuple[tuple[int, Condition], ...]
    """Each condition, with the index of the value that it tests among the step's arguments."""
    makes: frozenset[str]
    is_fault: bool = False
    """Whether the last state variable that the rule reads is the remaining budget of faults."""

    def __call__(self, *values: Any) -> Outcomes:  # noqa: ANN401 - parts of any kind
        """Return the rule's outcomes, or no outcome if a condition does not hold."""
        for place, holds in self.conditions:
            if not holds(values[place]):
                return ()
        if not self.is_fault:
            return self.rule(*values[: self.reads])
        *read, left = values[: self.reads]
        return [relabel(each, each.label, (*each.values, left - 1)) for each in self.rule(*read)]


def done(label: str, values: tuple[Hashable, ...], calls: Recorder) -> Outcome:
    """Return a step's outcome, with the events that the recorder `calls` has collected."""
    outcome = Done(label, values)
    outcome.events = calls.events
    return outcome


def relabel(outcome: Outcome, label: str, values: tuple[Hashable, ...]) -> Outcome:
    """Return a copy of an outcome with the given label and values, keeping its events."""
    if not isinstance(outcome, Done):
        return Outcome(label, values)
    other = Done(label, values)
    other.events = outcome.events
    return other


def _guard_for(conditions: Conditions) -> Guard | None:
    """Return a guard that tests each state variable's condition; None if there are none."""

    def all_hold(*values: object) -> bool:
        return all(map(call, conditions.values(), values))

    return Guard(tuple(conditions), all_hold) if conditions else None


def owner_of(rule: Callable[..., object]) -> object:
    """Return the object of which a step's unwrapped rule is a method, or else that rule itself."""
    if isinstance(rule, ConditionalRule):
        return owner_of(rule.rule)
    if isinstance(rule, partial):
        return owner_of(rule.func)
    return getattr(rule, "__self__", rule)


def has_budget(number: int) -> bool:
    """Return whether a budget, such as that of faults, is not used up yet."""
    return number > 0


def is_a(*kinds: type) -> Condition:
    """Return a step condition that tests whether a value is an instance of the given classes."""
    return lambda value: isinstance(value, kinds)


is_up: Condition = bool
"""A step condition: the broker is up."""
is_down: Condition = not_
is_nothing = is_a(NoneType)
is_unplanned = is_a(NoneType, Held)
"""A step condition: the batch has yet to be planned and sent, for the first time or again."""
is_under_way = is_a(Sent, Answered)
"""A step condition: the batch or its answer is in transit."""


def is_not_none(value: object) -> bool:
    """Return whether a state variable's value is not None."""
    return value is not None


def is_fence_sent(fence: Fence | None) -> bool:
    """Return whether a fence is on its way to the primary."""
    return fence is not None and fence.closed is None


def is_fence_answered(fence: Fence | None) -> bool:
    """Return whether the answer to a fence is on its way back."""
    return fence is not None and fence.closed is not None
