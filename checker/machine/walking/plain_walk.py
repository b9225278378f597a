"""Walks the machine without any short cut: no trees, no reduction, and no ids for values.

It goes breadth first until it has `STATES` states. If there are more, a few runs to the end follow,
so that late steps are seen too. What it finds can be compared with a search, and with another walk
in another process.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum
from hashlib import blake2b
from types import FunctionType
from typing import NamedTuple

from malachi_model.checker.machine.steps.labels import call_text
from malachi_model.checker.machine.steps.lists import always_of, messages_of
from malachi_model.checker.machine.steps.moves import (
    Acting,
    Asking,
    Holding,
    fails,
    failures_at_rest,
    start_in,
)
from malachi_model.checker.machine.steps.variables import key_of
from malachi_model.checker.machine.user_code.user_sources import (
    OF_STATE,
    Function,
    parameters_of,
    plain_check,
)
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.values import values_in
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State

STATES = 130
DIVES, DIVE_STEPS = 3, 25


class Walk(NamedTuple):
    """What a plain walk has found."""

    layers: list[int]
    """The number of states at each depth that it has finished. A last 0 means that none is left."""
    steps: list[tuple[str, bytes]]
    """Each transition with a digest of the state after it, and what each function says of that."""
    harm: str
    """Which invariant fails after which step, or ""."""


class Node(NamedTuple):
    """A state, and what is left of each budget."""

    state: State
    left: tuple[tuple[str, int], ...]


class PlainWalk:
    """One walk of a model of the machine."""

    def __init__(self, model: Model, asked: Sequence[Function] = ()) -> None:
        """`asked` has a user's further invariants and conditions, whose answers are noted."""
        self._asked = [
            plain_check(getattr(it, "__name__", "your function"), it)
            for it in asked
            if parameters_of(it) == OF_STATE
        ]
        self._start = start = start_in(model)
        rules = (step.rule for step in model.steps if isinstance(step.rule, Acting))
        self._moves = list(dict.fromkeys((rule.action, rule.frontend) for rule in rules))
        checks = [it.holds for it in model.laws]
        holding = (it.invariant for it in checks if isinstance(it, Holding))
        self._always = [it for it in holding if it in always_of(start)]
        self._added = [it.invariant for it in checks if isinstance(it, Asking)]
        self._checked = {invariant.name for invariant in model.laws}
        left = ((name, times) for name, times in model.initial.items() if name.endswith(" left"))
        self._first = Node(start, tuple((name, it) for name, it in left if isinstance(it, int)))
        self._digests: dict[int, tuple[object, bytes]] = {}
        self._steps: list[tuple[str, bytes]] = []
        self._harm = ""

    def walk(self) -> Walk:
        """Take the walk."""
        layer, layers = [self._first], [1]
        seen = {(key_of(self._start), self._first.left)}
        self._judge(self._start, "the start")
        while layer and len(seen) < STATES:
            found = []
            for node in layer:
                for text, after in self._successors(node):
                    if (key := (key_of(after.state), after.left)) not in seen:
                        seen.add(key)
                        if self._judge(after.state, text):
                            found.append(after)
                if len(seen) > STATES:
                    break
            else:
                layers.append(len(found))
            layer = found
        for number in range(DIVES) if layer else ():
            self._dive(layer[number * len(layer) // DIVES], number)
        return Walk(layers, self._steps, self._harm)

    def _dive(self, node: Node, number: int) -> None:
        for taken in range(DIVE_STEPS):
            if not (found := self._successors(node)):
                return
            text, node = found[(number + 1) * taken % len(found)]
            if not self._judge(node.state, text):
                return

    def _successors(self, node: Node) -> list[tuple[str, Node]]:
        """Return the transitions from a state, in an order that is the same in each process."""
        found = []
        for after, left in self._outcomes(node):
            text = f"{after.step.frontend}: {call_text(after.step)}"
            found.append((text, self._digest_of(tuple(key_of(after))), Node(after, left)))
        found.sort(key=lambda it: it[:2])
        self._steps += (it[:2] for it in found)
        return [(text, after) for text, _, after in found]

    def _outcomes(self, node: Node) -> Iterator[tuple[State, tuple[tuple[str, int], ...]]]:
        waiting = {(message.action, message.frontend) for message in node.state.network}
        messages, budgets = messages_of(self._start), dict(node.left)
        for action, frontend in self._moves:
            name = f"{action.__name__} left"
            if (action, frontend) in waiting or (action not in messages and budgets.get(name, 1)):
                left = tuple((it, times - (it == name)) for it, times in node.left)
                yield from (
                    (after, left) for after in actions.outcomes(node.state, action, frontend)
                )

    def _judge(self, state: State, step: str) -> bool:
        """Note what fails in a state, and return whether the walk goes on from it."""
        always = [it.__name__ for it in self._always if fails(state, it)]
        own = [*always, *self._checked.intersection(failures_at_rest(state))]
        self._steps += ((name, b"fails") for name in sorted(own))
        for function in self._asked:
            with suppress(ModelError):  # it may be meant only for states at rest
                self._steps.append((function.__name__, bytes(fails(state, function))))
        broken = own + [it.__name__ for it in self._added if fails(state, it)]
        if broken and not self._harm:
            self._harm = f"{min(broken)} fails after {step}"
        return not always

    def _digest_of(self, value: object) -> bytes:
        """Return a hash of a value that depends on no order of a set, and on no address."""
        if isinstance(value, int | float | str | bytes | Enum | None):
            return repr(value).encode()
        if isinstance(value, FunctionType | type):
            return value.__name__.encode()
        if id(value) not in self._digests:
            members = value.items() if isinstance(value, Mapping) else values_in(value)
            parts: Sequence[bytes] = list(map(self._digest_of, members))
            if isinstance(value, Mapping | frozenset):
                parts = sorted(parts)
            whole = b"\0".join((type(value).__name__.encode(), *parts))
            self._digests[id(value)] = value, blake2b(whole, digest_size=8).digest()
        return self._digests[id(value)][1]
