"""Finds out why a step of the machine has failed, or has had no effect.

The machine keeps no variable for an error, since that would only multiply its states. So the step
is taken once more, and we note what its functions return. That needs no copy of any rule, and works
for a user's actions too.
"""

import ast
import linecache
from collections.abc import Iterator, Mapping
from contextlib import suppress
from copy import copy
from dataclasses import fields, is_dataclass
from types import FrameType
from typing import NamedTuple

from malachi_model.checker.machine.steps.moves import changes_nothing
from malachi_model.checker.machine.steps.variables import fields_of
from malachi_model.checker.versions.tracing import tracing_calls
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step
from malachi_model.reference.machine.values import value_of
from malachi_model.reference.store import Log
from malachi_model.spec.replies import Refusal, Sealed
from malachi_model.spec.vocabulary import Broker, Record

REQUESTS = {"dispatch": "produce", "read_page": "read", "seal_head": "seal"}
"""The functions of the machine that return False if a request fails, each with that request."""
NOT_WAITING = ("control", "frontends", "disks", "retried", "last_batch")
"""A record in any other variable, such as a message, may yet be acknowledged."""


class Returned(NamedTuple):
    """How one call has ended."""

    function: str
    file: str
    line: int
    value: object


class Replay:
    """A step, with the result of each call that a function of the `state` has made in it."""

    def __init__(self, before: State, step: Step) -> None:
        self._before, self._step = before, step
        self._results: list[Returned] = []
        with tracing_calls(self._note):
            self._after = actions.take(before, step) or before

    def _note(self, frame: FrameType, event: str, value: object) -> None:
        if event == "return" and any(map(_has_state, (frame, frame.f_back))):
            code = frame.f_code
            self._results.append(Returned(code.co_name, code.co_filename, frame.f_lineno, value))

    @property
    def is_idle(self) -> bool:
        """Whether the step is disabled, or has at most taken its message out of the network."""
        return self._after is self._before or changes_nothing(self._before, self._after)

    @property
    def failed_request(self) -> str:
        """`produce`, `read` or `seal` if such a request has failed, and else an empty string."""
        failed = (REQUESTS.get(it.function) for it in self._results if it.value is False)
        request = next(filter(None, failed), "")
        if request == "produce" or self._step.action is actions.refuse:
            # The step may have tried again, or may hold the batch for a later try.
            return "produce" if self.given_up() else ""
        return request

    def given_up(self) -> list[bytes]:
        """Return the values for which the step has ended the hope of an acknowledgement."""
        earlier = {*abandoned_records(self._before)}
        return [value for value in abandoned_records(self._after) if value not in earlier]

    @property
    def refusal(self) -> Refusal | None:
        """The last refusal that the step's code has got."""
        if self._step.action is actions.refuse:
            return Sealed(self._step.arguments[1])
        for result in reversed(self._results):
            # A rule answers with its reply alone, or after a new state.
            value = result.value
            reply = value[-1] if type(value) is tuple and value else value
            if isinstance(reply, Refusal):
                return reply
        return None

    @property
    def rejection(self) -> str:
        """Why the frontend has turned a client away without asking a broker, if it has."""
        denied = {it.function for it in self._results if it.value is False}
        if not self.failed_request or denied.isdisjoint({"serves", "takes_append"}):
            return ""
        is_beyond = any(it.function == "is_beyond_the_end" and it.value for it in self._results)
        return "invalid position" if is_beyond else "redirect"

    def silent_brokers(self) -> Iterator[Broker]:
        """Yield each stopped broker with which the step would have worked."""
        brokers = self._before.constants.brokers
        for broker in (it for it in brokers if it not in self._before.live):
            revived = copy(self._before)
            revived.live = tuple(it for it in brokers if it in self._before.live or it == broker)
            with suppress(Exception):  # no run reaches that state, so it may break any code
                other = Replay(revived, self._step)
                if not (other.failed_request or other.is_idle):
                    yield broker

    def last_guard(self) -> tuple[str, bool] | None:
        """Return the condition at which the action has ended, and its value; None if at none."""
        for result in self._results:
            if result.function == self._step.action.__name__ and (found := _guard_at(result)):
                return found
        return None


def _has_state(frame: FrameType | None) -> bool:
    return frame is not None and "state" in frame.f_code.co_varnames


def _guard_at(result: Returned) -> tuple[str, bool] | None:
    """Find the `if` that a function has ended in: at its `return`, or since it has no `else`."""
    with suppress(SyntaxError):
        for node in ast.walk(ast.parse("".join(linecache.getlines(result.file)))):
            if isinstance(node, ast.If):
                last = node.body[-1]
                if isinstance(last, ast.Return) and last.lineno == result.line:
                    return ast.unparse(node.test), True
                if node.test.lineno <= result.line < node.body[0].lineno:
                    return ast.unparse(node.test), False
    return None


def abandoned_records(state: State) -> list[bytes]:
    """Return the values that were produced, and that nothing can acknowledge any more."""
    waiting = {ack.value for ack in state.acknowledged}
    for name in ("network", *fields_of(state)):
        if name not in NOT_WAITING:
            waiting.update(_values_in(getattr(state, name)))
    values = (value_of(it + 1, state.constants.record_bytes) for it in range(state.produced))
    return [value for value in values if value not in waiting]


def _values_in(part: object) -> Iterator[bytes]:
    """Yield the value of each record in a variable. A message may also carry a whole copy."""
    if isinstance(part, Record):
        yield part.value
    elif isinstance(part, tuple | frozenset | Mapping):
        for inner in part.items() if isinstance(part, Mapping) else part:
            yield from _values_in(inner)
    elif is_dataclass(part) and not isinstance(part, Log | type):
        for field in fields(part):
            yield from _values_in(getattr(part, field.name))
