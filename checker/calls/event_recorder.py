"""Records an event for each call that a step of a model makes through `Rules`.

Some methods of `Rules` make several calls. Such a method is recorded as a single event, under the
name that case files use: `install` is recorded as `refresh`. So the event also shows a defect in
how the method combines its calls.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from malachi_model.checker.calls.calls import CALLS, Arguments, Call
from malachi_model.checker.calls.events import RULE_OF, Callbacks, Event
from malachi_model.checker.rules.rules import RangeIds, Rules
from malachi_model.reference.calling import Commanded, Ends, PendingRead
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import Ok
from malachi_model.spec.vocabulary import Dispatch, Offset

OK = Ok()


class OuterEvent(NamedTuple):
    """Something that a store, the control plane or a coordinator does, without a frontend.

    | call | arguments | reply |
    | --- | --- | --- |
    | `authority_command` | `command`; `is_out_of_time` if the sender quit | the control plane's |
    | `store_append` | `segment`, `base_offset`, `records` | the primary's |
    | `store_force` | the same, past a latch | `Appended` |
    | `store_fence` | `segment`, `start_offset`, `broker`; `is_failover` | `Latch` |
    | `store_probe` | `segment` | |
    | `store_cut`, `store_copy` | `segment`, `broker`: its copy is cut, or replaced | |
    | `store_drop` | `segment`, `broker` | |
    | `failover_candidates` | `segment`, `asking`: a failover begins | |
    | `failover_plan` | the same: it sends its commands | their first refusal |
    | `orphaned_fence_plan` | `segment`, `end_offset` | the same |

    Without a `broker`, a fence closes the primary's copy, and a drop removes all copies.
    """

    call: str
    args: Arguments
    reply: Any = OK
    frontend: str = ""
    """The frontend that sent the message, if any."""


AnyEvent = Event | OuterEvent


if TYPE_CHECKING:
    _Base = Rules
else:
    _Base = object


class Recorder(_Base):
    """Wraps `Rules` for one frontend, and appends an event to `events` for each call."""

    __slots__ = ("events", "name", "rules")

    def __init__(self, rules: Rules, name: str = "", *earlier: AnyEvent) -> None:
        self.rules, self.name, self.events = rules, name, [*earlier]

    def add(self, call: str, args: Arguments, before: Frontend, after: Frontend) -> Frontend:
        """Record an event for a frontend change that sends no request, and return `after`."""
        self.events.append(Event(self.name, call, args, (), OK, before, after))
        return after

    def add_outer(self, call: str, reply: object = OK, **args: object) -> None:
        """Record an `OuterEvent`: an action of a store, the control plane or a coordinator."""
        self.events.append(OuterEvent(call, args, reply, self.name))

    def annotate(self, **known: object) -> None:
        """Add facts that only the caller knows, such as a batch's outcome, to the last event."""
        self.events[-1].args.update(known)  # type: ignore[attr-defined] # this class made the dict

    def install(self, front: Frontend, read: View | PendingRead, *tell: CommandFun) -> Frontend:
        """[RFR-3] Install a snapshot of the control plane, and record a `refresh` event."""
        effects = Callbacks({"command": tell[0]} if tell else {})
        after = self.rules.install(front, read, *([effects.command] if tell else []))
        args = {"read": PendingRead(read) if isinstance(read, View) else read}
        self.events.append(Event(self.name, "refresh", args, (*effects.made,), OK, front, after))
        return after

    def adopt_answer(self, front: Frontend, sent: Dispatch, last: Offset) -> tuple[Frontend, bool]:
        """[PRD-31] Run `Rules.adopt_answer`, and record it as an `adopt_offsets` event."""
        after, is_acknowledged = self.rules.adopt_answer(front, sent, last)
        args = {"range": sent.range_id, "segment": sent.segment_id, "last": last}
        return self.add("adopt_offsets", args, front, after), is_acknowledged

    def reshape(self, front: Frontend, parents: RangeIds, tell: CommandFun) -> Commanded:
        """[RNG-14] Split one parent range or merge two, and record the call as an event."""
        effects = Callbacks({"command": tell})
        after, reply = self.rules.reshape(front, parents, effects.command)
        call = CALLS["split_range" if len(parents) == 1 else "merge_ranges"]
        args = dict(zip(call.arguments, parents, strict=True))
        self.events.append(Event(self.name, call.name, args, (*effects.made,), reply, front, after))
        return after, reply

    def restart(self, front: Frontend, view: View) -> Frontend:
        """[RFR-28] Return the frontend restarted with `view`, and record a `restart` event."""
        return self.add("restart", {}, front, self.rules.restart(front, view))

    def recover(self, front: Frontend, ends: Ends) -> Frontend:
        """[RFR-29] Recover a frontend's ranges from their end offsets, with one event for each."""
        for each in ends:
            # The id of a range's last segment, and its end, or None if that could not be learned.
            (range_id, seq), end = each
            args: dict[str, object] = {"range": range_id, "min_seq": seq + 1}
            if end is not None:
                args["next_offset"] = end
            call = "seed_unrecovered_range" if end is None else "seed_range_state"
            front = self.add(call, args, front, self.rules.recover(front, (each,)))
        return front

    def command_as_other(self, view: View, command: Command) -> tuple[View, Any]:
        """Apply and record a third party's command; return the new control plane and the reply."""
        after, reply = self.rules.command(view, command)
        self.add_outer("authority_command", reply, command=command)
        return after, reply


def _recording_method(call: Call, rule: str) -> Callable[..., Any]:
    """Build the method of `Recorder` that makes one call and records its event.

    The method takes the same arguments as the reference's function.
    """
    names, kinds = tuple(call.arguments), [kind for _, kind in call.callbacks]
    name, sort = call.name, call.split_result

    def call_and_record(self: Recorder, front: Frontend, *given: Any) -> Any:  # noqa: ANN401 # of any call
        # `given` holds the call's own arguments (`names`), and then its callbacks (`kinds`).
        args, function = dict(zip(names, given)), getattr(self.rules, rule)  # noqa: B905 # hot
        if kinds:
            served = dict(zip(kinds, given[len(names) :]))  # noqa: B905 # the last is optional
            effects = Callbacks(served)
            answer = function(front, *args.values(), *[getattr(effects, each) for each in served])
            made = (*effects.made,)
        else:
            answer, made = function(front, *given), ()
        after, reply = sort(front, answer)
        self.events.append(Event(self.name, name, args, made, reply, front, after))
        return answer

    return call_and_record


for _name, _rule in RULE_OF.items():
    setattr(Recorder, _rule, _recording_method(CALLS[_name], _rule))
