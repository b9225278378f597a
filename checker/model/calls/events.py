"""Runs the calls of a frontend through one function, which records an `Event` for each.

With `routed`, a model's rules make their calls through any function. So the same steps can be
observed, recorded, or run on another implementation.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import fields, replace
from typing import Any, NamedTuple, get_origin

from malachi_model.checker.model.calls.calls import (
    CALLS,
    Answered,
    Arguments,
    Call,
    Effects,
    Kind,
    opened_with,
)
from malachi_model.checker.model.calls.rules import Function, Rules
from malachi_model.reference.frontend import Frontend, no_policy
from malachi_model.reference.vnodes import View

RULE_OF: Mapping[str, str] = {
    call.name: call.function.__name__
    for call in CALLS.values()
    if call.function.__name__ in {each.name for each in fields(Rules)}
}
"""Maps a call's name to the field of `Rules` that holds its function.

The call `open` is made through `Rules.reopen`.
"""


class Effected(NamedTuple):
    """One request that a call made (a command, batch, read or policy lookup), with its answer."""

    kind: Kind
    asked: tuple[Any, ...]
    """The arguments of the request, as passed to the method of `Effects` for its kind."""
    answer: Any
    """The answer to the request. For a command, it is the pair of the new view and the reply."""


class Event(NamedTuple):
    """The record of one call: its arguments, requests and reply, and the state before and after."""

    frontend: str
    call: str
    args: Arguments
    effects: tuple[Effected, ...]
    reply: Any
    before: Frontend
    after: Frontend


class Functions:
    """Answers a call's commands, appends and reads with given callbacks, and logs them."""

    def __init__(self, functions: Mapping[Kind, Function]) -> None:
        self._functions = functions
        self.made: list[Effected] = []

    def has(self, kind: Kind) -> bool:
        """Return whether a callback was given for this kind of request."""
        return kind in self._functions

    def command(self, *asked: object) -> Any:  # noqa: ANN401 # see `Effects`
        """Send a command to the control plane."""
        return self._make("command", asked)

    def replicate(self, *asked: object) -> Any:  # noqa: ANN401 # see `Effects`
        """Send a batch to its primary."""
        return self._make("replicate", asked)

    def read(self, *asked: object) -> Any:  # noqa: ANN401 # see `Effects`
        """Read from a store."""
        return self._make("read", asked)

    def policy(self, *asked: object) -> Any:  # noqa: ANN401 # see `Effects`
        """Look up a storage policy."""
        return self._make("policy", asked)

    def _make(self, kind: Kind, asked: tuple[object, ...]) -> object:
        function: Function = self._functions.get(kind, no_policy)
        answer = function(*asked)
        self.made.append(Effected(kind, asked, answer))
        return answer


Make = Callable[[Call, Frontend, Arguments, Functions], Answered]
"""A function that makes one call, and returns the new frontend and the reply."""


def run(rules: Rules, made: Call, front: Frontend, args: Arguments, effects: Effects) -> Answered:
    """Make a call using its function in `rules`, and return the new frontend and the reply."""
    if made.name not in RULE_OF:
        return made.run(front, args, effects)
    given = [args[name] for name in made.arguments if name in args]
    for _, kind in made.reached:
        given.append(getattr(effects, kind))
    return made.sort(front, getattr(rules, RULE_OF[made.name])(front, *given))


def call(
    make: Make, frontend: str, made: Call, front: Frontend, args: Arguments, effects: Functions
) -> Event:
    """Make a call of a frontend with the function `make`, and return its `Event`."""
    after, reply = make(made, front, args, effects)
    return Event(frontend, made.name, args, tuple(effects.made), reply, front, after)


def routed(rules: Rules, make: Make) -> Rules:
    """Return a copy of `rules` in which every function of a frontend goes through `make`."""

    def reopen(front: Frontend, view: View) -> Frontend:
        args = {**opened_with(front.options), "view": view}
        return make(CALLS["open"], front, args, Functions({}))[0]

    changed: dict[str, Any] = {rule: _as_rule(CALLS[name], make) for name, rule in RULE_OF.items()}
    return replace(rules, reopen=reopen, **changed)


def observed(rules: Rules, listener: Callable[[Event], None]) -> Rules:
    """Wrap rules so that each call also passes its `Event` to a listener.

    The rules do not know which frontend is called, so the events do not name it.
    """

    def plain(made: Call, front: Frontend, args: Arguments, effects: Functions) -> Answered:
        return run(rules, made, front, args, effects)

    def make(made: Call, front: Frontend, args: Arguments, effects: Functions) -> Answered:
        event = call(plain, "", made, front, args, effects)
        listener(event)
        return event.after, event.reply

    return routed(rules, make)


def _as_rule(made: Call, make: Make) -> Function:
    """Return a replacement for a call's reference function, which forwards to `make`."""
    names, kinds, none = tuple(made.arguments), [kind for _, kind in made.reached], Functions({})
    listed = [name for name in names if get_origin(made.arguments[name]) in {Iterable, Sequence}]

    def rule(front: Frontend, *given: Any) -> Any:  # noqa: ANN401 # of any call
        args = dict(zip(names, given, strict=False))
        for name in listed:
            args[name] = tuple(args[name])
        effects = Functions(dict(zip(kinds, given[len(names) :], strict=False))) if kinds else none
        return made.unsort(*make(made, front, args, effects))

    return rule
