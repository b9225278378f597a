"""The calls as messages of protocol 1: the codecs of their arguments and replies."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from malachi_model.checker.protocol import events
from malachi_model.checker.protocol.calls import (
    CALLS,
    Answered,
    Arguments,
    Call,
    Effects,
    Kind,
    Profile,
    Run,
)
from malachi_model.checker.protocol.codecs import (
    Codec,
    Reader,
    Schema,
    fields_reader,
    fields_writer,
    record_schema,
)
from malachi_model.checker.protocol.rules import Rules
from malachi_model.checker.protocol.terms import Term, fields
from malachi_model.checker.protocol.values import as_view, codec_of, on_the_wire, view
from malachi_model.reference import producing
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.producing import Groups
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, DeleteSegment, SealSegment, SetSegmentReplicas
from malachi_model.spec.replies import CommandReply, Ok, Planned, Produced, Refusal
from malachi_model.spec.values import replace

if TYPE_CHECKING:
    from malachi_model.spec.vocabulary import SegmentId

GroupsRun = Callable[[Frontend, Any, Effects], Answered]


@dataclass(frozen=True, slots=True)
class Grouped:
    """How a call that handles independent things one by one is run in another order."""

    route: Callable[[Frontend, Arguments], Sequence[Any] | Refusal]
    """Parts the arguments into groups that do not depend on each other."""
    run: GroupsRun
    others: tuple[GroupsRun, ...] = ()
    """The same with the effects of several groups among each other."""
    is_hashed: bool = True
    """Whether keys decide on the groups, so that an implementation may have to be asked."""


def route(front: Frontend, args: Arguments) -> Groups | Refusal:
    """The records by range."""
    return producing.route(front, args["topic"], args["records"])


def produce_groups(front: Frontend, groups: Groups, effects: Effects) -> Answered:
    """Replicate group after group."""
    front, reply = producing.produce_groups(
        front, groups, effects.replicate, effects.command, effects.policy
    )
    return front, in_range_order(reply)


def produce_opened(front: Frontend, groups: Groups, effects: Effects) -> Answered:
    """Open the heads of all groups, and then replicate them."""
    answers: dict[Command, tuple[View, CommandReply]] = {}

    def first(view: View, command: Command) -> tuple[View, CommandReply]:
        answers[command] = effects.command(view, command)
        return answers[command]

    _, planned = producing.plan_groups(front, groups, first, effects.policy)
    if isinstance(planned, Refusal):
        return front, planned
    front, reply = producing.produce_groups(
        front, groups, effects.replicate, lambda _, command: answers[command], effects.policy
    )
    return front, in_range_order(reply)


def plan_groups(front: Frontend, groups: Groups, effects: Effects) -> Answered:
    """Reserve group after group."""
    front, reply = producing.plan_groups(front, groups, effects.command, effects.policy)
    return front, in_range_order(reply)


def in_range_order(reply: object) -> object:
    """Placements and dispatches by range: the order in which a reply lists them says nothing."""
    match reply:
        case Produced((_,)) | Planned((_,), (_,)):
            return reply
        case Produced(placements):
            return Produced(tuple(sorted(placements, key=lambda each: each.range_id)))
        case Planned(placements, dispatches):
            return replace(
                reply,
                placements=tuple(sorted(placements, key=lambda each: each.range_id)),
                dispatches=tuple(sorted(dispatches, key=lambda each: each.range_id)),
            )
        case _:
            return reply


def by_segment(_front: Frontend, args: Arguments) -> list[tuple[Command, ...]]:
    """The commands by the segment that they repair; all in one group where some repair none."""
    groups: dict[SegmentId, tuple[Command, ...]] = {}
    for each in args["commands"]:
        if not isinstance(each, SetSegmentReplicas | SealSegment | DeleteSegment):
            return [tuple(args["commands"])]
        groups[each.segment_id] = (*groups.get(each.segment_id, ()), each)
    return list(groups.values())


def heal_in_order(name: str) -> GroupsRun:
    """A heal whose commands are sent group by group."""

    def run(front: Frontend, groups: Iterable[tuple[Command, ...]], effects: Effects) -> Answered:
        commands = tuple(each for group in groups for each in group)
        return CALLS[name].run(front, {"commands": commands}, effects)

    return run


GROUPED: Mapping[str, Grouped] = {
    "produce": Grouped(route, produce_groups, (produce_opened,)),
    "produce_plan": Grouped(route, plan_groups),
    **{
        name: Grouped(by_segment, heal_in_order(name), is_hashed=False)
        for name in ("apply_heal", "apply_heal_reply")
    },
}
"""By the name of a call, how its groups are found and run."""


@dataclass(frozen=True, slots=True)
class Operation:
    """One call."""

    name: str
    profile: Profile
    run: Run
    reply: Codec[Any]
    arguments: Mapping[str, Codec[Any]] = field(default_factory=dict)
    effects: tuple[Kind, ...] = ()
    """The kinds of effects that the call may have."""
    grouped: Grouped | None = None
    is_query: bool = False
    """Whether it changes nothing, so that the frontend stays the one it was."""
    later: Mapping[str, object] = field(default_factory=dict)
    """Arguments that may be left out, each with what it is then."""
    settle: Callable[[object], object] = in_range_order
    """A reply without what it says by chance, as the order of a list that has none."""
    encode: Callable[[Arguments], dict[str, Term]] = field(init=False, compare=False)
    """Arguments as they stand in a call."""
    read: Reader[dict[str, Any]] = field(init=False, compare=False)
    """Arguments of a call, all of them and no others."""

    def __post_init__(self) -> None:
        """Put together what writes the arguments and what reads them."""
        write = fields_writer(self.arguments, "it[{!r}]")
        read: Reader[dict[str, Any]] = fields_reader(self.arguments, dict)
        unsaid = {name: self.arguments[name].encode(value) for name, value in self.later.items()}

        def write_some(args: Arguments) -> dict[str, Term]:
            said = write({**self.later, **args})
            return {
                name: term
                for name, term in said.items()
                if name not in unsaid or unsaid[name] != term
            }

        def read_some(term: Term, path: str) -> dict[str, Any]:
            return read({**unsaid, **fields(term, path)}, path)

        object.__setattr__(self, "encode", write_some if unsaid else write)
        object.__setattr__(self, "read", read_some if unsaid else read)

    @property
    def schema(self) -> Schema:
        """What its arguments are."""
        whole = record_schema(self.arguments)
        return {**whole, "required": [name for name in self.arguments if name not in self.later]}

    def decode(self, term: Term) -> dict[str, Any]:
        """The arguments of a call."""
        return self.read(term, "args")


def operation_of(call: Call, other: Callable[..., Any] | None = None) -> Operation:
    """A call as protocol 1 has it, with its own function or a fault in the place of that."""
    views = [name for name, kind in call.arguments.items() if kind is View]

    def run(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        if views:
            args = {**args, **{name: as_view(args[name]) for name in views}}
        if other is None:
            after, reply = call.run(front, args, effects)
        else:
            after, reply = call.run_with(other, front, args, effects)
        return after, on_the_wire(reply)

    return Operation(
        call.name,
        call.profile,
        run,
        codec_of(call.reply),
        {name: view if name in views else codec_of(kind) for name, kind in call.arguments.items()},
        call.effects,
        GROUPED.get(call.name) if other is None else None,
        call.is_query,
        call.later,
    )


ALIKE: Mapping[str, str] = {"apply_heal": "apply_heal_reply"}
"""Calls that leave a frontend as another does, and answer nothing (HEA-6)."""
OPERATIONS: Mapping[str, Operation] = MappingProxyType(
    {name: operation_of(call) for name, call in CALLS.items()}
)


def operation_with(name: str, other: Callable[..., Any]) -> Operation:
    """A call with a fault, or a remedy, in the place of its function."""
    made = operation_of(CALLS[ALIKE.get(name, name)], other).run

    def run(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        after, reply = made(front, args, effects)
        return after, Ok() if name in ALIKE else reply

    return replace(OPERATIONS[name], run=run, grouped=None)


def operations_of(rules: Rules) -> Mapping[str, Operation]:
    """Return every call, made by the function that some rules have for it."""

    def make(call: Call, front: Frontend, args: Arguments, effects: Effects) -> Answered:
        viewed = {**args, "view": as_view(args["view"])} if "view" in args else args
        after, reply = events.run(rules, call, front, viewed, effects)
        return after, on_the_wire(reply)

    changed = (
        name
        for name, rule in events.RULE_OF.items()
        if getattr(rules, rule) is not CALLS[name].function
    )
    return {
        **OPERATIONS,
        **{
            name: replace(OPERATIONS[name], run=partial(make, CALLS[name]), grouped=None)
            for name in changed
        },
    }
