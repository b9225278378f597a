"""Random walks of the machine within a budget, for histories that are too long for a search.

Drawing a walk and judging it are apart. `drawn` and `along` only yield states, and `judged` checks
the invariants on them. So the same steps can be played with other rules, or with one left out.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from random import Random
from typing import NamedTuple

from malachi_model.checker.machine.settings.budgets import ANY
from malachi_model.checker.machine.steps.labels import call_text
from malachi_model.checker.machine.steps.lists import (
    Invariant,
    always_of,
    at_rest_of,
    messages_of,
    settled,
    spontaneous_of,
)
from malachi_model.checker.machine.steps.moves import first_failing, recovery_comes_to_an_end
from malachi_model.checker.support.shrinking import Shrinker
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import State, Step

EAGERNESS = (0.3, 0.6, 0.8, 0.95)
"""A walk delivers a message with one of these chances, and else takes an action."""
SLOW = 0.1
"""One kind of message in each walk arrives only in this share of its turns."""
MISSES = 6
"""A walk ends once so many draws in a row, and two more for each kind of action, were disabled."""
SETTLING_STEPS = 40
ERROR = "an error"
"""Stands for the violated invariant if some code has raised."""

Take = Callable[[State, Step], State | None]
Check = Callable[[State, State], str | None]
"""Takes the states around a step, and returns the name of an invariant that they violate."""


def draw_below(dice: Random, count: int) -> int:
    """Draw a number by `random()`, which alone is the same in every version of Python."""
    return int(dice.random() * count)


class Run(NamedTuple):
    """A judged walk, up to its first violation."""

    path: list[State]
    """It begins with the initial state."""
    steps: list[Step]
    """After an error, the last one may have led to no state."""
    harm: str | None
    """The name of the violated invariant."""

    @property
    def work(self) -> int:
        """About how many steps it has cost to judge it."""
        return len(self.path) + (0 if self.harm else SETTLING_STEPS)


class _Cursor:
    """The end of a walk, with its messages in the order in which they were sent."""

    def __init__(self, walker: Walker, take: Take) -> None:
        self._walker, self._take = walker, take
        self.state = walker.start
        self.mail = sorted(self.state.network, key=str)

    def move(self, step: Step | None) -> bool:
        """Take a step, and return whether it was enabled."""
        if step is None:
            return False
        self._walker.trying = step
        after = self._take(self.state, step)
        self._walker.trying = None
        if after is None:
            return False
        sent, old = after.network - self.state.network, self.mail
        self.mail = [it for it in old if it is not step] if step in self.state.network else [*old]
        if len(self.mail) + len(sent) != len(after.network):
            self.mail = [it for it in old if it in after.network]
        self.mail += in_order(sent) if len(sent) > 1 else sent
        self.state = after
        return True

    def follow(self, steps: Iterable[Step]) -> Iterator[State]:
        """Take what is possible of the steps of another run."""
        for step in steps:
            if self.move(self._like(step)):
                yield self.state

    def deliver_all(self, but: Collection[Step] = ()) -> Iterator[State]:
        """Let the messages arrive, the oldest first."""
        for _ in range(invariants.MOST_ARRIVALS + 4 * len(self.mail)):
            if not any(self.move(it) for it in self.mail if it not in but):
                return
            yield self.state

    def _like(self, step: Step) -> Step | None:
        """Return the step of this state that is most like one of another run."""
        state = self.state
        if step.frontend not in state.restarts:
            return None
        if step.action in self._walker.messages:
            same = [it for it in self.mail if it.action is step.action]
            same = [it for it in same if it.frontend == step.frontend]
            return max(same, key=lambda it: _likeness(it, step), default=None)
        arguments = step.arguments
        if step.action is actions.lose:
            if (lost := self._like(*arguments)) is None:
                return None
            arguments = (lost,)
        elif arguments not in self._walker.choices.get(step.action.__name__, (None, ()))[1]:
            return None
        return Step(step.action, arguments, step.frontend, state.restarts[step.frontend])


def in_order(messages: Collection[Step]) -> list[Step]:
    """Sort messages alike in every process. Their whole text is slow, and seldom needed."""
    by_text = {call_text(message): message for message in messages}
    if len(by_text) < len(messages):
        return sorted(messages, key=str)
    return [by_text[text] for text in sorted(by_text)]


def _likeness(one: Step, other: Step) -> tuple[bool, bool, int]:
    if one == other:
        return True, True, 0
    shared = sum(a == b for a, b in zip(one.arguments, other.arguments, strict=False))
    return False, call_text(one) == call_text(other), shared


class Walker:
    """Takes walks from one initial state."""

    def __init__(
        self,
        start: State,
        is_checked: Callable[[str], bool] = lambda _: True,
        further: Check | None = None,
        *,
        settles: bool = True,
    ) -> None:
        """`is_checked` gets the name of an invariant. `further` has any that `start` lacks."""
        self.start, self.messages = start, frozenset(messages_of(start))
        self.choices = {it.__name__: (it, some) for it, some in spontaneous_of(start).items()}
        self._is_checked, self._further = is_checked, further
        self._always = self._among(always_of(start))
        self._at_rest = self._among(at_rest_of(start))
        self._settles = settles
        self.trying: Step | None = None
        """The step that is being taken."""

    def _among(self, checks: Sequence[Invariant]) -> list[Invariant]:
        return [it for it in checks if self._is_checked(it.__name__)]

    def drawn(
        self,
        dice: Random,
        budget: Mapping[str, int],
        take: Take = actions.take,
        around: tuple[Sequence[Step], Sequence[Step]] = ((), ()),
    ) -> Iterator[State]:
        """Yield the states of a walk that spends a budget, between the steps that are `around`."""
        cursor = _Cursor(self, take)
        yield from cursor.follow(around[0])
        yield from self._spending(dice, budget, cursor, around[1])
        yield from cursor.follow(around[1])
        yield from cursor.deliver_all()

    def _spending(
        self, dice: Random, budget: Mapping[str, int], at: _Cursor, later: Sequence[Step]
    ) -> Iterator[State]:
        eagerness = EAGERNESS[draw_below(dice, len(EAGERNESS))]
        kinds = messages_of(self.start)
        slow = kinds[draw_below(dice, len(kinds))]
        left = Counter({name: times for name, times in budget.items() if times})
        waiting = {*later} & at.state.network
        misses = 0
        while left and misses < MISSES + 2 * len(left):
            mail = [it for it in at.mail if it not in waiting] if waiting else at.mail
            if mail and dice.random() < eagerness:
                message = mail[draw_below(dice, len(mail))]
                if (message.action is not slow or dice.random() < SLOW) and at.move(message):
                    misses = 0
                    yield at.state
                continue
            name = _draw_name(dice, left)
            misses += 1
            if at.move(self._draw(dice, at, name)):
                misses = 0
                left[name] -= left[name] != ANY
                if not left[name]:
                    del left[name]
                yield at.state
        if later and draw_below(dice, 2):  # what was put in has its full effect
            yield from at.deliver_all(waiting)

    def _draw(self, dice: Random, at: _Cursor, name: str) -> Step | None:
        frontends = self.start.constants.frontends
        frontend = frontends[draw_below(dice, len(frontends))]
        if name == actions.lose.__name__:
            action, choices = actions.lose, [(it,) for it in at.mail if it.frontend == frontend]
        else:
            action, choices = self.choices[name]  # type: ignore[assignment] # any action
        if not choices:
            return None
        arguments = choices[draw_below(dice, len(choices))]
        return Step(action, arguments, frontend, at.state.restarts[frontend])

    def along(self, steps: Iterable[Step], take: Take = actions.take) -> Iterator[State]:
        """Yield the states of what is possible of some steps, and of the remaining messages."""
        cursor = _Cursor(self, take)
        yield from cursor.follow(steps)
        yield from cursor.deliver_all()

    def judged(self, states: Iterable[State], *, may_settle: bool = True) -> Run:
        """Check the invariants in the states of a walk, and then let the cluster settle."""
        path, harm, self.trying = [self.start], None, None
        try:
            harm = self._further and self._further(self.start, self.start)
            for state in () if harm else states:
                path.append(state)
                if harm := self.judged_step(path[-2], state):
                    break
            if may_settle and self._settles and not harm:
                harm = self._broken_at_rest(path[-1])
        except Exception:  # noqa: BLE001 - whoever reports it takes that step again
            harm = ERROR
        return self._run(path, harm)

    def unjudged(self, states: Iterable[State]) -> Run:
        """Only take a walk. It may still end with an error."""
        path, self.trying = [self.start], None
        try:
            for state in states:
                path.append(state)  # noqa: PERF402 - an error keeps the earlier states
        except Exception:  # noqa: BLE001 - as above
            return self._run(path, ERROR)
        return self._run(path, None)

    def _run(self, path: list[State], harm: str | None) -> Run:
        steps = [state.step for state in path[1:]]
        return Run(path, [*steps, self.trying] if self.trying else steps, harm)

    def judged_step(self, before: State, after: State) -> str | None:
        """Return the first invariant that a step violates."""
        try:
            harm = first_failing(after, self._always)
            return harm or (self._further(before, after) if self._further else None)
        except Exception:  # noqa: BLE001 - as above
            return ERROR

    def _broken_at_rest(self, state: State) -> str | None:
        try:
            is_due = invariants.is_at_rest(state)
            return first_failing(settled(state), self._at_rest) if is_due else None
        except invariants.LivelockError:
            name = recovery_comes_to_an_end.__name__
            return name if self._is_checked(name) else None

    def played(self, steps: Iterable[Step]) -> Run:
        """Judge what is possible of some steps."""
        return self.judged(self.along(steps))


def shrunk(
    run: Run,
    failing: Callable[[Sequence[Step]], Run | None],
    has_budget: Callable[[], bool] = lambda: True,
) -> Run:
    """Return a short run that fails alike. `failing` plays some steps, or returns None."""

    def attempt(fewer: Sequence[Step]) -> list[Step] | None:
        nonlocal run
        if (found := failing(fewer)) is None or len(found.steps) >= len(run.steps):
            return None
        run = found
        return run.steps

    Shrinker(run.steps, attempt, has_budget).shrink()
    return run


def _draw_name(dice: Random, left: Mapping[str, int]) -> str:
    """Draw an action by how often it may still happen, so that all are spent at the same pace."""
    usual = max(*left.values(), 1)
    weights = [usual if times == ANY else times for times in left.values()]
    point = draw_below(dice, sum(weights))
    for name, weight in zip(left, weights, strict=True):
        if (point := point - weight) < 0:
            return name
    raise AssertionError
