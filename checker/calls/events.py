"""Runs the calls of a frontend through one function, which records an `Event` for each.

With `intercept_calls`, a model's rules make their calls through any function. So the same steps can
be observed, recorded, or run on another implementation.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, get_origin

from malachi_model.checker.calls.calls import (
    CALL_OF_RULE,
    CALLS,
    Answered,
    Arguments,
    Call,
    Effects,
    Kind,
    plain_options,
)
from malachi_model.checker.rules.rules import Function, Rules
from malachi_model.reference.frontend import Frontend, no_policy
from malachi_model.reference.vnodes import View

RULE_OF: Mapping[str, str] = {
    call.name: rule for rule, call in CALL_OF_RULE.items() if call.name != "open"
}
"""Maps a call's name to the field of `Rules` that holds its function.

The call `open` is made through `Rules.reopen`.
"""


class EffectDone(NamedTuple):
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
    effects: tuple[EffectDone, ...]
    reply: Any
    before: Frontend
    after: Frontend


class Callbacks:
    """Answers a call's commands, appends and reads with given callbacks, and logs them."""

    def __init__(self, functions: Mapping[Kind, Function]) -> None:
        self._functions = functions
        self.made: list[EffectDone] = []

    def has_callback(self, kind: Kind) -> bool:
        """Return whether a callback was given for this kind of request."""
        return kind in self._functions

    def command(self, *asked: object) -> Any:  # noqa: ANN401 # see `Effects`
        """Send a command to the control plane, and log the request with its answer."""
        return self._call_and_log("command", asked)

    def replicate(self, *asked: object) -> Any:  # noqa: ANN401 # see `Effects`
        """Send a batch to its primary, and log the request with its answer."""
        return self._call_and_log("replicate", asked)

    def read(self, *asked: object) -> Any:  # noqa: ANN401 # see `Effects`
        """Read from a store, and log the request with its answer."""
        return self._call_and_log("read", asked)

    def policy(self, *asked: object) -> Any:  # noqa: ANN401 # see `Effects`
        """Look up a storage policy, and log the request with its answer."""
        return self._call_and_log("policy", asked)

    def _call_and_log(self, kind: Kind, asked: tuple[object, ...]) -> object:
        """Return the callback's answer to a request, and append both to `made`."""
        function: Function = self._functions.get(kind, no_policy)
        answer = function(*asked)
        self.made.append(EffectDone(kind, asked, answer))
        return answer


Make = Callable[[Call, Frontend, Arguments, Callbacks], Answered]
"""A function that makes one call, and returns the new frontend and the reply."""


def run_call(
    rules: Rules, made: Call, front: Frontend, args: Arguments, effects: Effects
) -> Answered:
    """Make a call as `rules` define it, and return the new frontend and the reply."""
    if made.name not in RULE_OF:
        return made.run(front, args, effects)
    given = [args[name] for name in made.arguments if name in args]
    for _, kind in made.callbacks:
        given.append(getattr(effects, kind))
    return made.split_result(front, getattr(rules, RULE_OF[made.name])(front, *given))


def intercept_calls(rules: Rules, make: Make) -> Rules:
    """Return a copy of `rules` in which every function of a frontend goes through `make`."""

    def reopen(front: Frontend, view: View) -> Frontend:
        args = {**plain_options(front.options), "view": view}
        return make(CALLS["open"], front, args, Callbacks({}))[0]

    changed: dict[str, Any] = {
        rule: _forwarding_rule(CALLS[name], make) for name, rule in RULE_OF.items()
    }
    return replace(rules, reopen=reopen, **changed)


def observed_rules(rules: Rules, listener: Callable[[Event], None]) -> Rules:
    """Return `rules` wrapped so that each call is reported to `listener` as an `Event`."""

    def run_and_notify(
        made: Call, front: Frontend, args: Arguments, effects: Callbacks
    ) -> Answered:
        after, reply = run_call(rules, made, front, args, effects)
        listener(Event("", made.name, args, tuple(effects.made), reply, front, after))
        return after, reply

    return intercept_calls(rules, run_and_notify)


def _forwarding_rule(made: Call, make: Make) -> Function:
    """Return a replacement for a call's reference function, which forwards to `make`."""
    names, kinds, none = tuple(made.arguments), [kind for _, kind in made.callbacks], Callbacks({})
    listed = [name for name in names if get_origin(made.arguments[name]) in {Iterable, Sequence}]

    def call_with_named_arguments(front: Frontend, *given: Any) -> Any:  # noqa: ANN401 # of any call
        # `given` holds the arguments `names`, then the callbacks `kinds`. Iterables become tuples,
        # so that both the call and its event can read them.
        args = dict(zip(names, given, strict=False))
        for name in listed:
            args[name] = tuple(args[name])
        effects = Callbacks(dict(zip(kinds, given[len(names) :], strict=False))) if kinds else none
        return made.join_result(*make(made, front, args, effects))

    return call_with_named_arguments
