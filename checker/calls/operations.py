"""Describes each call of a frontend for the conformance protocol, with its JSON codecs."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from types import FunctionType, MappingProxyType
from typing import TYPE_CHECKING, Any

from malachi_model.checker.calls import events
from malachi_model.checker.calls.calls import (
    CALLS,
    Answered,
    Arguments,
    Call,
    Effects,
    Forwarder,
    Kind,
    Run,
)
from malachi_model.checker.calls.wire_values import (
    as_transmitted,
    as_view,
    codec_of,
    view,
)
from malachi_model.checker.json_codecs.json_schemas import Schema
from malachi_model.checker.json_codecs.terms import Term, fields
from malachi_model.checker.json_codecs.wire_codecs import (
    Codec,
    Memoized,
    Reader,
    fields_reader,
    fields_writer,
    record_schema,
)
from malachi_model.checker.rules.rules import Function, Profile, Rules
from malachi_model.reference import producing
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.producing import Groups
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, DeleteSegment, SealSegment, SetSegmentReplicas
from malachi_model.spec.freedoms import LISTS
from malachi_model.spec.replies import CommandReply, Ok, Planned, Produced, Refusal
from malachi_model.spec.values import replace

if TYPE_CHECKING:
    from malachi_model.spec.vocabulary import SegmentId

GroupsRun = Callable[[Frontend, Any, Effects], Answered]


@dataclass(frozen=True, slots=True)
class CallGroups:
    """Describes how a call splits into independent groups, which may be handled in any order.

    For example, a produce call has one group of records for each range.
    """

    route: Callable[[Frontend, Arguments], Sequence[Any] | Refusal]
    """A function that splits a call's arguments into independent groups, such as by range."""
    run: GroupsRun
    others: tuple[GroupsRun, ...] = ()
    """Other allowed implementations of the call, which order its requests differently.

    For example, a produce may open the segments of all ranges before it sends the first batch.
    """


def group_by_range(front: Frontend, args: Arguments) -> Groups | Refusal:
    """Group the records of a produce call by the range that their keys belong to."""
    return producing.route(front, args["topic"], args["records"])


def produce_groups(front: Frontend, groups: Groups, effects: Effects) -> Answered:
    """Run `produce` on records grouped by range, replicating one group at a time."""
    front, reply = producing.produce_groups(
        front, groups, effects.replicate, effects.command, effects.policy
    )
    return front, in_range_order(reply)


def produce_after_opening(front: Frontend, groups: Groups, effects: Effects) -> Answered:
    """Produce records to several ranges, opening all their segments before sending any batch."""
    answers: dict[Command, tuple[View, CommandReply]] = {}

    def send_and_keep(view: View, command: Command) -> tuple[View, CommandReply]:
        answers[command] = effects.command(view, command)
        return answers[command]

    # Planning sends the registrations. Its frontend is dropped, and the produce reuses the answers.
    _, planned = producing.plan_groups(front, groups, send_and_keep, effects.policy)
    if isinstance(planned, Refusal):
        return front, planned
    front, reply = producing.produce_groups(
        front, groups, effects.replicate, lambda _, command: answers[command], effects.policy
    )
    return front, in_range_order(reply)


def plan_groups(front: Frontend, groups: Groups, effects: Effects) -> Answered:
    """Run `produce_plan` on records grouped by range, reserving offsets one group at a time."""
    front, reply = producing.plan_groups(front, groups, effects.command, effects.policy)
    return front, in_range_order(reply)


def in_range_order(reply: object) -> object:
    """Sort the placements and batches of a produce's reply by range. Other replies pass through."""
    match reply:
        case Produced((_,)) | Planned((_,), (_,)):
            return reply
        case Produced(placements):
            return Produced(tuple(sorted(placements, key=lambda each: each.range_id)))
        case Planned(placements, dispatches):
            placed = tuple(sorted(placements, key=lambda each: each.range_id))
            sent = tuple(sorted(dispatches, key=lambda each: each.range_id))
            return replace(reply, placements=placed, dispatches=sent)
        case _:
            return reply


def sorted_by_range(listed: Any) -> object:  # noqa: ANN401 - the reply of a call in `LISTS`
    """Sort a list of ranges or of rolls by range."""
    return tuple(sorted(listed, key=lambda item: getattr(item, "range_id", item)))


def group_by_segment(_front: Frontend, args: Arguments) -> list[tuple[Command, ...]]:
    """Group heal commands by segment. If any command is not about a segment, return one group."""
    groups: dict[SegmentId, tuple[Command, ...]] = {}
    for each in args["commands"]:
        if not isinstance(each, SetSegmentReplicas | SealSegment | DeleteSegment):
            return [tuple(args["commands"])]
        groups[each.segment_id] = (*groups.get(each.segment_id, ()), each)
    return list(groups.values())


GROUPED: Mapping[str, CallGroups] = {
    "produce": CallGroups(group_by_range, produce_groups, (produce_after_opening,)),
    "produce_plan": CallGroups(group_by_range, plan_groups),
}
"""The calls that split into independent groups, such as one per range, by name.

Each maps to the functions that find these groups and run them.
"""


@dataclass(frozen=True, slots=True)
class Operation:
    """One call of the conformance protocol: its function, and codecs for arguments and reply."""

    name: str
    profile: Profile
    run: Run
    reply: Codec[Any]
    arguments: Mapping[str, Codec[Any]] = field(default_factory=dict)
    effects: tuple[Kind, ...] = ()
    """The kinds of requests (effects) that the call may make, such as commands or reads."""
    grouped: CallGroups | None = None
    is_query: bool = False
    """Whether the call leaves the frontend unchanged."""
    later: Mapping[str, object] = field(default_factory=dict)
    """The optional arguments, each with its default value."""
    settle: Callable[[object], object] = in_range_order
    """A function that normalizes a reply before comparison, such as by sorting a list."""
    encode: Callable[[Arguments], dict[str, Term]] = field(init=False, compare=False)
    """Encodes the arguments for a call message."""
    read: Reader[dict[str, Any]] = field(init=False, compare=False)
    """Decodes the arguments of a call message, and rejects missing or unknown ones."""

    def __post_init__(self) -> None:
        """Build the encoder and the decoder of the arguments."""
        encode, read = _argument_codecs(self.arguments, self.later)
        object.__setattr__(self, "encode", encode)
        object.__setattr__(self, "read", read)

    @property
    def schema(self) -> Schema:
        """The JSON Schema of the call's arguments."""
        whole = record_schema(self.arguments)
        return {**whole, "required": [name for name in self.arguments if name not in self.later]}

    def decode(self, term: Term) -> dict[str, Any]:
        """Decode the arguments of a call message."""
        return self.read(term, "args")


@Memoized
def _argument_codecs(
    arguments: Mapping[str, Codec[Any]], later: Mapping[str, object]
) -> tuple[Callable[[Arguments], dict[str, Term]], Reader[dict[str, Any]]]:
    """Compile an encoder and a decoder, which all wrapped copies of an operation then share."""
    # The template is the Python expression that fetches a field: here, by key from a mapping.
    write = fields_writer(arguments, "it[{!r}]")
    read: Reader[dict[str, Any]] = fields_reader(arguments, dict)
    unsaid = {name: arguments[name].encode(value) for name, value in later.items()}

    def write_without_defaults(args: Arguments) -> dict[str, Term]:
        said = write({**later, **args})
        return {
            name: term for name, term in said.items() if name not in unsaid or unsaid[name] != term
        }

    def read_with_defaults(term: Term, path: str) -> dict[str, Any]:
        return read({**unsaid, **fields(term, path)}, path)

    return (write_without_defaults, read_with_defaults) if unsaid else (write, read)


def operation_of(call: Call, other: Callable[..., Any] | None = None) -> Operation:
    """Build a call's `Operation`, which runs `other` instead of the reference if it is given."""
    views = [name for name, kind in call.arguments.items() if kind is View]

    def run_call(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        if views:
            args = {**args, **{name: as_view(args[name]) for name in views}}
        if other is None:
            after, reply = call.run(front, args, effects)
        else:
            after, reply = call.run_with(other, front, args, effects)
        return after, as_transmitted(reply)

    return Operation(
        call.name,
        call.profile,
        run_call,
        codec_of(call.reply),
        {name: view if name in views else codec_of(kind) for name, kind in call.arguments.items()},
        call.effects,
        GROUPED.get(call.name) if other is None else None,
        call.is_query,
        call.later,
        sorted_by_range if call.name in LISTS.calls else in_range_order,
    )


ALIKE: Mapping[str, str] = {"apply_heal": "apply_heal_reply"}
"""Maps a call without a reply to the call that does the same and also replies (HEA-6)."""
OPERATIONS: Mapping[str, Operation] = MappingProxyType(
    {name: operation_of(call) for name, call in CALLS.items()}
)


def operation_with(name: str, other: Callable[..., Any]) -> Operation:
    """Return the named operation with `other`, such as a defect, in place of its function."""
    made = operation_of(CALLS[ALIKE.get(name, name)], other).run

    def run_replaced(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        after, reply = made(front, args, effects)
        return after, Ok() if name in ALIKE else reply

    return replace(OPERATIONS[name], run=run_replaced, grouped=None)


def operations_of(rules: Rules) -> Mapping[str, Operation]:
    """Return all operations by name, each running its function from `rules`."""

    def run_rule(call: Call, front: Frontend, args: Arguments, effects: Effects) -> Answered:
        viewed = {**args, "view": as_view(args["view"])} if "view" in args else args
        after, reply = events.run_call(rules, call, front, viewed, effects)
        return after, as_transmitted(reply)

    named = events.RULE_OF.items()
    changed = (name for name, rule in named if getattr(rules, rule) is not CALLS[name].function)
    replaced = {
        name: replace(OPERATIONS[name], run=partial(run_rule, CALLS[name]), grouped=None)
        for name in changed
    }
    return {**OPERATIONS, **replaced}


def wrap_operation(operation: Operation, changes: tuple[Function, ...]) -> Operation:
    """Return the operation wrapped in the functions `changes`, innermost first.

    Each wrapper takes the function that it wraps as its first argument.
    """
    if not changes:
        return operation
    call = CALLS[ALIKE.get(operation.name, operation.name)]
    names, kinds = tuple(call.arguments), [kind for _, kind in call.callbacks]
    # A wrapper may look up policies although the documented call does not.
    asking_for_policies = [
        change for change in changes if "policy" not in kinds and _takes_policy_fun(change)
    ]

    def run(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        """Run the call through all its wrappers. A call that has no reply answers `Ok`."""

        def run_original(seen: Frontend, *given: Any) -> object:  # noqa: ANN401 # of any call
            """Run the original call, with the arguments and effects that the wrappers pass on."""
            passed = Forwarder(effects, **dict(zip(kinds, given[len(names) :], strict=True)))
            return call.join_result(
                *operation.run(seen, dict(zip(names, given, strict=False)), passed)
            )

        function: Function = run_original
        for change in changes:
            function = partial(change, function)
            if change in asking_for_policies:
                function = partial(function, policy_fun=effects.policy)
        given = [as_view(args[name]) if name == "view" else args[name] for name in names]
        found = function(front, *given, *(getattr(effects, kind) for kind in kinds))
        after, reply = call.split_result(front, found)
        return after, Ok() if operation.name in ALIKE else as_transmitted(reply)

    return replace(operation, run=run)


def _takes_policy_fun(change: Function) -> bool:
    return isinstance(change, FunctionType) and "policy_fun" in change.__annotations__


def with_rules(operation: Operation, *rules: Function) -> Operation:
    """Return the operation wrapped in rules of the kind that `operation_with` takes."""
    if not rules:
        return operation
    call = CALLS[ALIKE.get(operation.name, operation.name)]
    if operation.name in ALIKE:  # The rules need the reply that this call drops.
        operation = replace(operation, run=OPERATIONS[call.name].run)
    if len(call.callbacks) > 1:
        rules = tuple(partial(_with_one_callback, call, rule) for rule in rules)
    return wrap_operation(operation, rules)


def _with_one_callback(
    call: Call, rule: Function, inner: Function, front: Frontend, *given: object
) -> object:
    """Run a rule that takes only the callback for the first kind of request of its call."""
    count, kind = len(call.arguments), call.effects[0]
    callbacks = dict(zip((kind for _, kind in call.callbacks), given[count:], strict=True))

    def original(seen: Frontend, *passed: object) -> object:
        return inner(seen, *passed[:count], *(callbacks | {kind: passed[count]}).values())

    return rule(original, front, *given[:count], callbacks[kind])


def with_repair_changes(operation: Operation, repairs: Collection[str]) -> Operation:
    """Return the operation with the changes that the named repairs make to its call."""
    name = ALIKE.get(operation.name, operation.name)
    found = (each.changes.get(name) for each in REPAIRS.values() if each.name in repairs)
    return wrap_operation(operation, tuple(each for each in found if callable(each)))
