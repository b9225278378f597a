"""The table of a frontend's calls, each of which is a function of the reference that `Rules` names.

The function's signature defines the call's arguments, effects and reply. The messages of the
conformance protocol (protocol 1) are derived from it: each argument of the function is an argument
of the message, under the same name, unless `SHORT` gives it a shorter one.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields
from functools import cached_property
from inspect import signature
from types import MappingProxyType
from typing import Any, Literal, Protocol, get_args, get_origin, get_type_hints

from malachi_model.checker.rules.rules import Profile, Rules
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, Ok, ReadReply, ReplicateReply
from malachi_model.spec.vocabulary import (
    Broker,
    Count,
    Dispatch,
    Offset,
    PolicyName,
    SegmentId,
    TopicPolicy,
)

PROFILES: tuple[Profile, ...] = get_args(Profile)
Mode = Literal["memory", "authoritative", "raft"]
"""The modes of the control plane, which differ in how a frontend's command reaches it.

See RNG-41, RNG-42 and RNG-43.
"""
Kind = Literal["command", "replicate", "read", "policy"]
"""A kind of effect, which is a request that a call makes to the control plane or a store."""
Arguments = Mapping[str, Any]
Answered = tuple[Frontend, object]
"""The frontend after a call, and the reply."""


class Effects(Protocol):
    """The interface through which a frontend reaches the control plane, stores and policies."""

    def command(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command to the control plane, and return the new view and the reply."""

    def replicate(self, dispatch: Dispatch) -> ReplicateReply:
        """Send a batch to its primary."""

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Read records from a broker's log of a segment."""

    def policy(self, name: PolicyName) -> TopicPolicy | None:
        """Look up a storage policy."""


class Forwarder:
    """Forwards a call's commands, appends and reads to `effects`, or to a given replacement."""

    def __init__(self, effects: Effects, **functions: Callable[..., Any]) -> None:
        self.effects = effects
        self._functions = functions

    def command(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command to the control plane, and return the new view and the reply."""
        found: tuple[View, CommandReply] = self._handler_for("command")(view, command)
        return found

    def replicate(self, dispatch: Dispatch) -> ReplicateReply:
        """Send a batch to its primary."""
        found: ReplicateReply = self._handler_for("replicate")(dispatch)
        return found

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Read records from a broker's log of a segment."""
        found: ReadReply = self._handler_for("read")(broker, segment_id, offset, max_records)
        return found

    def policy(self, name: PolicyName) -> TopicPolicy | None:
        """Look up a storage policy."""
        return self.effects.policy(name)

    def _handler_for(self, kind: Kind) -> Callable[..., Any]:
        """Return the replacement for this kind of request, or else the method of `effects`."""
        return self._functions.get(kind) or getattr(self.effects, kind)


Run = Callable[[Frontend, Arguments, Effects], Answered]

SHORT: Mapping[str, str] = {"range_id": "range", "segment_id": "segment", "max_records": "max"}
"""Maps a reference function's parameter to its shorter name in conformance messages."""
EFFECTS: Mapping[str, Kind] = {
    "command_fun": "command",
    "replicate_fun": "replicate",
    "read_fun": "read",
    "policy_fun": "policy",
}
"""Maps the name of a callback parameter, such as `read_fun`, to its kind of request."""


@dataclass(frozen=True)
class Call:
    """One call of a frontend, such as `produce`, described by its function in the reference."""

    function: Callable[..., Any]
    profile: Profile
    recorded: Mapping[str, str] = field(default_factory=dict)
    """Maps an argument's name in a message to its name in a recording, where they differ."""
    later: Mapping[str, object] = field(default_factory=dict)
    """The arguments that were added after the first release, each with its default value.

    Older adapters, cases and recordings keep working, because a message omits such an argument when
    it has the default value.
    """

    def __post_init__(self) -> None:
        """Compute all properties now: the cache stores nothing if a global changes during a run."""
        for name, member in vars(Call).items():
            if isinstance(member, cached_property):
                getattr(self, name)

    @cached_property
    def name(self) -> str:
        """The call's name in Malachi's source, where predicates have no `is_` prefix."""
        return self.function.__name__.removeprefix("is_").removesuffix("_")

    @cached_property
    def arguments(self) -> Mapping[str, Any]:
        """The type of each argument, by its name in a message."""
        return {
            SHORT.get(name, name): self._type_hints[name]
            for name in self._parameters
            if name not in EFFECTS
        }

    @cached_property
    def effects(self) -> tuple[Kind, ...]:
        """The kinds of requests (effects) that the call may make, such as commands or reads."""
        return tuple(kind for name, kind in EFFECTS.items() if name in self._parameters)

    @cached_property
    def reply(self) -> Any:  # noqa: ANN401 # the type that an annotation names
        """The type of the call's reply, which is the function's result without the new frontend."""
        # A function returns a frontend, a reply, a tuple of both, or a frontend or else a refusal.
        answered = self._type_hints["return"]
        parts = get_args(answered)
        if answered is Frontend:
            return Ok
        if Frontend not in parts:
            return answered
        (other,) = (each for each in parts if each is not Frontend)
        return other if get_origin(answered) is tuple else Ok | other

    @cached_property
    def is_query(self) -> bool:
        """Whether the call leaves the frontend unchanged."""
        answered = self._type_hints["return"]
        return answered is not Frontend and Frontend not in get_args(answered)

    def run(self, front: Frontend, args: Arguments, effects: Effects) -> Answered:
        """Make the call, and return the new frontend and the reply."""
        return self.split_result(front, self.answer(front, args, effects))

    def answer(self, front: Frontend, args: Arguments, effects: Effects) -> Any:  # noqa: ANN401 - of any call
        """Call the reference function, and return its raw result, which `split_result` takes."""
        known, given = {**self.later, **args} if self.later else args, {}
        for name, told in self._message_names:
            given[name] = known[told]
        for name, kind in self.callbacks:
            given[name] = getattr(effects, kind)
        return self.function(front, **given)

    def run_with(
        self, other: Callable[..., Any], front: Frontend, args: Arguments, effects: Effects
    ) -> Answered:
        """Make the call with `other`, a defect or a remedy, replacing the reference function.

        `other` receives the original function, the frontend, the arguments, and any callback for
        the first kind of request. Other callbacks and the `later` arguments are already bound.
        """
        reached = {name: getattr(effects, kind) for name, kind in self.callbacks}
        rest = {
            name: args.get(told, self.later[told])
            for name, told in self._message_names
            if told in self.later
        }
        told = [(name, told) for name, told in self._message_names if told not in self.later]
        own = [name for name, kind in self.callbacks if kind in self.effects[:1]]
        names = [*(name for name, _ in told), *own]

        def call_original(seen: Frontend, *given: object) -> Any:  # noqa: ANN401 # of any call
            return self.function(seen, **reached | rest | dict(zip(names, given, strict=True)))

        given = [*(args[each] for _, each in told), *(reached[name] for name in own)]
        return self.split_result(front, other(call_original, front, *given))

    @cached_property
    def _parameters(self) -> tuple[str, ...]:
        """The names of the function's parameters after the first, which is the frontend."""
        _, *names = signature(self.function).parameters
        return tuple(names)

    @cached_property
    def _type_hints(self) -> Mapping[str, Any]:
        return get_type_hints(self.function)

    @cached_property
    def _message_names(self) -> tuple[tuple[str, str], ...]:
        """Each parameter that is not a callback, paired with its name in conformance messages."""
        return tuple(
            (each, SHORT.get(each, each)) for each in self._parameters if each not in EFFECTS
        )

    @cached_property
    def callbacks(self) -> tuple[tuple[str, Kind], ...]:
        """The pairs of a callback parameter, such as `read_fun`, and its kind of request."""
        return tuple((each, EFFECTS[each]) for each in self._parameters if each in EFFECTS)

    @cached_property
    def split_result(self) -> Callable[[Frontend, Any], Answered]:
        """A function that splits the call's raw result into the new frontend and the reply."""
        answered = self._type_hints["return"]
        if self.is_query:
            return lambda front, found: (front, found)
        if get_origin(answered) is not tuple:
            done = Ok()
            return lambda front, found: (
                (found, done) if isinstance(found, Frontend) else (front, found)
            )
        if get_args(answered)[0] is Frontend:
            return lambda _, found: found
        return lambda _, found: (found[1], found[0])

    @cached_property
    def join_result(self) -> Callable[[Frontend, Any], Any]:
        """A function that joins a frontend and a reply into the call's raw result."""
        answered = self._type_hints["return"]
        if self.is_query:
            return lambda _, reply: reply
        if get_origin(answered) is not tuple:
            return lambda front, reply: front if isinstance(reply, Ok) else reply
        if get_args(answered)[0] is Frontend:
            return lambda front, reply: (front, reply)
        return lambda front, reply: (reply, front)


OPTIONS = tuple(each.name for each in fields(Options) if not each.name.endswith("_fun"))
"""The names of a frontend's options, without the hash functions, which are never sent."""


def plain_options(options: Options) -> dict[str, Any]:
    """Return a frontend's options as a dictionary, without those that are functions."""
    return {name: getattr(options, name) for name in OPTIONS}


CALL_OF_RULE: Mapping[str, Call] = {
    rule: Call(**declared)
    for rule in Rules.__annotations__
    if (declared := Rules.__dataclass_fields__[rule].metadata)
}
"""Maps each field of `Rules` that is declared with `call` to its call, in the order written."""
CALLS: Mapping[str, Call] = MappingProxyType({each.name: each for each in CALL_OF_RULE.values()})
"""Every call, by its name."""
