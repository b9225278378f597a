"""Random walks of the machine within a budget, for histories that are too long for a search."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import islice, product
from random import Random

from malachi_model.checker.machine.causes import states_along
from malachi_model.checker.machine.labels import call_text
from malachi_model.checker.machine.lists import (
    actions_of,
    always_of,
    at_rest_of,
    messages_of,
    settled,
    spontaneous_of,
)
from malachi_model.checker.machine.moves import fails, recovery_comes_to_an_end
from malachi_model.checker.machine.variables import key_of
from malachi_model.checker.machine.walk_plans import draw_below
from malachi_model.checker.support.shrinking import Shrinker
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import Action, State, Step

MOST_DRAWS = 80
EAGERNESS = (0.5, 0.8, 0.95)
"""A walk delivers a message with one of these chances, and else takes an action."""


class Walker:
    """Takes walks from one initial state, within a budget."""

    def __init__(self, start: State, budget: Mapping[str, int], checked: Collection[str]) -> None:
        self.start, self._budget, self._checked = start, budget, checked
        self._choices = {it.__name__: (it, some) for it, some in spontaneous_of(start).items()}
        self.path: list[State] = []
        """The states of the last walk, without the initial one."""

    def walk(self, dice: Random) -> str | None:
        """Take a walk, let the cluster settle, and return the invariant that fails first."""
        self.path = []
        for state in self._states(dice):
            self.path.append(state)
            if broken := self._broken(state, always_of(state)):
                return broken
        return self.broken_at_rest(self.path[-1] if self.path else self.start)

    def _states(self, dice: Random) -> Iterator[State]:
        state, eagerness = self.start, EAGERNESS[draw_below(dice, len(EAGERNESS))]
        left = [name for name, times in self._budget.items() for _ in range(times)]
        mail: list[Step] = []
        for draws in range(MOST_DRAWS + invariants.MOST_ARRIVALS):
            is_ending = draws >= MOST_DRAWS or not left
            step: Step | None
            if mail and (is_ending or dice.random() < eagerness):
                step = mail[draw_below(dice, len(mail))]
            elif is_ending:
                return
            else:
                step = self._draw(dice, state, left[draw_below(dice, len(left))], mail)
            if step and (after := actions.take(state, step)):
                if step.action.__name__ in left:
                    left.remove(step.action.__name__)
                mail = [it for it in mail if it in after.network]
                mail += sorted(after.network.difference(mail), key=call_text)
                state = after
                yield state

    def _draw(self, dice: Random, state: State, name: str, mail: Sequence[Step]) -> Step | None:
        frontends = state.constants.frontends
        frontend = frontends[draw_below(dice, len(frontends))]
        lost = actions.lose, [(it,) for it in mail if it.frontend == frontend]
        action, choices = self._choices.get(name, lost)
        if not choices:
            return None
        arguments = choices[draw_below(dice, len(choices))]
        return Step(action, arguments, frontend, state.restarts[frontend])

    def _broken(self, state: State, checks: Sequence[Callable[[State], object]]) -> str | None:
        chosen = (it for it in checks if it.__name__ in self._checked)
        return next((it.__name__ for it in chosen if fails(state, it)), None)

    def broken_at_rest(self, state: State) -> str | None:
        """Return the first invariant that fails once a state has settled, if it is at rest."""
        try:
            is_at_rest = invariants.is_at_rest(state)
            return self._broken(settled(state), at_rest_of(state)) if is_at_rest else None
        except invariants.LivelockError:
            return recovery_comes_to_an_end.__name__

    def played(self, steps: Sequence[Step]) -> tuple[list[State], str | None]:
        """Take what is possible of some steps, and deliver the remaining messages.

        Return the states up to any violation, and the invariant of `ALWAYS` that has failed.
        """
        known = (*self._budget, *(it.__name__ for it in messages_of(self.start)))
        taken = states_along(self.start, [it for it in steps if it.action.__name__ in known])
        path = [self.start]
        while state := next(taken, None) or _after_any_message(path[-1], len(path)):
            path.append(state)
            if broken := self._broken(state, always_of(state)):
                return path[1:], broken
        return path[1:], None

    def replay(self, steps: Sequence[Step], invariant: str) -> list[State] | None:
        """Return the states of some steps up to the violation of an invariant; None without one."""
        path, broken = self.played(steps)
        return (
            path if (broken or self.broken_at_rest([self.start, *path][-1])) == invariant else None
        )

    def violations(self, most_states: int) -> Iterator[tuple[tuple[State, ...], str]]:
        """Yield a shortest run to each state that violates `ALWAYS`, with the invariant's name."""
        named = [it for it in actions_of(self.start) if it.__name__ in self._budget]
        paths: list[tuple[State, ...]] = [()]
        seen = set()
        for path in islice(paths, most_states):
            state, spent = (self.start, *path)[-1], Counter(it.step.action for it in path)
            left = [it for it in named if spent[it] < self._budget[it.__name__]]
            waiting = sorted({(it.action, it.frontend) for it in state.network}, key=_by_name)
            for action, frontend in (*product(left, state.constants.frontends), *waiting):
                for after in actions.outcomes(state, action, frontend):
                    key = key_of(after), *(spent[it] + (it is action) for it in named)
                    if key not in seen:
                        seen.add(key)
                        if broken := self._broken(after, always_of(after)):
                            yield (*path, after), broken
                        else:
                            paths.append((*path, after))

    def shrunk(self, steps: Sequence[Step], invariant: str) -> Sequence[Step]:
        """Return a short run that violates the same invariant."""

        def attempt(fewer: Sequence[Step]) -> list[Step] | None:
            path = self.replay(fewer, invariant)
            is_shorter = path is not None and len(path) < len(shrinker.steps)
            return [state.step for state in path or ()] if is_shorter else None

        shrinker = Shrinker(steps, attempt)
        return shrinker.shrink()


def _after_any_message(state: State, taken: int) -> State | None:
    messages = sorted(state.network, key=call_text) if taken < invariants.MOST_ARRIVALS else ()
    return next(filter(None, (actions.take(state, message) for message in messages)), None)


def _by_name(move: tuple[Action, str]) -> tuple[str, str]:
    return move[0].__name__, move[1]
