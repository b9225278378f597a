"""How a behaviour declares a step: with what must hold for it, and whether it is a fault."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from operator import call, not_
from types import MappingProxyType, NoneType
from typing import Any, TypeVar, cast

from malachi_model.checker.search.model import Guard, Outcome, Rule, Step
from malachi_model.checker.world.behaviours.parts import Answered, Fence, Held, Sent
from malachi_model.spec.values import replace

Outcomes = Sequence[Outcome]
Function = TypeVar("Function", bound=Callable[..., object])
Condition = Callable[[Any], bool]
"""Takes the value of one part."""
Conditions = Mapping[str, Condition]
"""What must hold of some of the parts that a step reads, for the step to be possible at all."""
ALWAYS: Conditions = MappingProxyType({})


def step(
    name: str,
    rule_name: str,
    reads: tuple[str, ...],
    writes: tuple[str, ...],
    rule: Rule,
    conditions: Conditions = ALWAYS,
) -> Step:
    """A step whose rule runs only where these conditions hold."""
    places = tuple((reads.index(part), holds) for part, holds in conditions.items())
    conditional = Conditional(rule, len(reads), places)
    return Step(name, rule_name, reads, writes, conditional, _guard(conditions))


def fault(
    name: str,
    rule_name: str,
    reads: tuple[str, ...],
    writes: tuple[str, ...],
    rule: Rule,
    conditions: Conditions = ALWAYS,
) -> Step:
    """The same for something that goes wrong: it takes one of the faults that are left.

    The rule neither reads nor writes their number.
    """
    left = {**conditions, "faults": is_left}
    both = (*reads, "faults"), (*writes, "faults")
    made = step(name, rule_name, *both, rule, left)
    return replace(made, rule=replace(cast("Conditional", made.rule), is_fault=True))


@dataclass(frozen=True, slots=True)
class Conditional:
    """A rule that runs only where some conditions hold."""

    rule: Rule
    reads: int
    """How many parts are read for the rule; what stands behind them is read for laws alone."""
    conditions: tuple[tuple[int, Condition], ...]
    """With each condition the place of its part among those that are read."""
    is_fault: bool = False
    """Whether the last of them is the number of faults that are left."""

    def __call__(self, *values: Any) -> Outcomes:  # noqa: ANN401 - parts of any kind
        """What the rule answers."""
        for place, holds in self.conditions:
            if not holds(values[place]):
                return ()
        if not self.is_fault:
            return self.rule(*values[: self.reads])
        *read, left = values[: self.reads]
        return [Outcome(label, (*written, left - 1)) for label, written in self.rule(*read)]


def _guard(conditions: Conditions) -> Guard | None:
    def holds(*values: object) -> bool:
        return all(map(call, conditions.values(), values))

    return Guard(tuple(conditions), holds) if conditions else None


def owner_of(rule: Callable[..., object]) -> object:
    """What a rule is a method of, whatever conditions it has; or the rule itself."""
    if isinstance(rule, Conditional):
        return owner_of(rule.rule)
    if isinstance(rule, partial):
        return owner_of(rule.func)
    return getattr(rule, "__self__", rule)


def with_owner(rule: Function, owner: object) -> Function:
    """The same rule of another object, with the same conditions."""
    if isinstance(rule, Conditional):
        return replace(rule, rule=with_owner(rule.rule, owner))
    if isinstance(rule, partial):
        held = partial(with_owner(rule.func, owner), *rule.args, **rule.keywords)
        return cast("Function", held)
    return cast("Function", getattr(owner, getattr(rule, "__name__", "__call__")))


def is_left(number: int) -> bool:
    """Whether it may happen once more."""
    return number > 0


def being(*kinds: type) -> Condition:
    """Whether a part holds a value of one of these kinds."""
    return lambda value: isinstance(value, kinds)


is_up: Condition = bool
"""Whether a broker is up, told from its part."""
is_down: Condition = not_
is_nothing = being(NoneType)
is_unplanned = being(NoneType, Held)
"""Whether a batch waits to be planned, for the first time or again."""
is_under_way = being(Sent, Answered)
"""Whether a batch or its answer is on its way."""


def is_something(value: object) -> bool:
    """Whether there is anything at all in a part."""
    return value is not None


def is_asked(fence: Fence | None) -> bool:
    """Whether a fence is on its way to the primary."""
    return fence is not None and fence.closed is None


def is_closed(fence: Fence | None) -> bool:
    """Whether the answer to a fence is on its way back."""
    return fence is not None and fence.closed is not None
