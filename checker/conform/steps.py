"""The steps of a run: calls of brokers, and what others do to the control plane and the stores."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.conform.logged_views import log_of
from malachi_model.checker.protocol import environment as world
from malachi_model.checker.protocol.codecs import Memoized
from malachi_model.checker.protocol.environment import Fault, World
from malachi_model.checker.protocol.recorder import OuterEvent
from malachi_model.checker.protocol.values import LoggedView, blanked
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.vocabulary import Millis, VnodeId

EPOCH = Millis(0)


@dataclass(frozen=True, slots=True)
class ViewOf:
    """Stands for the control plane among the arguments of a call."""

    remembered: str | None = None
    """As it was when it was remembered under this name; none: as it is."""
    blank: tuple[VnodeId, ...] = ()
    """Vnodes that could not be read, and stand empty."""


@dataclass(frozen=True, slots=True)
class Call:
    """A function of a broker, with its arguments as values."""

    broker: str
    op: str
    args: Mapping[str, Any] = field(default_factory=dict)
    faults: tuple[Fault, ...] = ()
    now: Millis = EPOCH


def by_others(call: str, /, **args: object) -> OuterEvent:
    """Return what somebody else does, by the name and the arguments that a case has for it."""
    return OuterEvent(call, args)


@dataclass(frozen=True, slots=True)
class Load:
    """A broker is put into a state, if it can be: a capability."""

    broker: str
    front: Frontend


@dataclass(frozen=True, slots=True)
class Fork:
    """A name for what another name stands for now: a capability."""

    broker: str
    source: str


@dataclass(frozen=True, slots=True)
class Look:
    """A broker is looked at between calls: nothing may have changed it."""

    broker: str


Step = Call | OuterEvent | Load | Fork | Look


Views = tuple[View, LoggedView]
"""A control plane as a value, and as the commands that lead to it."""


class WorldOfRun:
    """The world, and the reads of its control plane that have not landed yet."""

    def __init__(self, begun: World) -> None:
        self.world = begun
        self._remembered: dict[str, Views] = {}

    def take(self, step: Step) -> None:
        """What somebody else does. A call of a broker is not played here."""
        if isinstance(step, OuterEvent) and step.call == "snapshot":
            self._remembered[step.args["name"]] = shown_by(self.world)
        else:
            self.world = played(self.world, step)

    def arguments(
        self, args: Mapping[str, Any], *, is_logged: bool
    ) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
        """The arguments as an adapter gets them, and as the reference does."""
        views = [self._views(each) for each in args.values() if isinstance(each, ViewOf)]
        if views:
            return filled(args, is_logged, *views)
        return (retold(args) if is_logged else args), args

    def _views(self, wanted: ViewOf) -> Views:
        """The control plane, now or as it was remembered."""
        now = shown_by(self.world)
        return self._remembered.get(wanted.remembered or "", now)


@Memoized
def played(begun: World, step: Step) -> World:
    """The world after what somebody else did.

    A failing run is played many times until it is small. Runs that begin alike share their worlds,
    to the last object, so that what one of them took is known to the next.
    """
    match step:
        case OuterEvent("authority_command", args):
            return world.tell(begun, args["command"], EPOCH)[0]
        case OuterEvent("store_append" | "store_force" as call, args):
            batch = args["segment"], args["base_offset"], args["records"]
            return world.append_at(begun, *batch, is_forced=call == "store_force")[0]
        case OuterEvent("store_fence", args):
            return world.fence_at(begun, args["segment"], args["start_offset"])[0]
        case OuterEvent("store_drop", args):
            return world.drop_at(begun, args["segment"])
        case _:
            return begun


@Memoized
def filled(
    args: Mapping[str, Any], is_logged: bool, *views: Views
) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    """Arguments with views in their places, less what could not be read."""
    told, ours, coming = dict(args), dict(args), iter(views)
    for name, value in args.items():
        if isinstance(value, ViewOf):
            view, log = next(coming)
            if value.blank:
                view, log = blanked(view, log, value.blank)
            told[name], ours[name] = (log if is_logged else view), view
    return told, ours


@Memoized
def retold(args: Mapping[str, Any]) -> Mapping[str, Any]:
    """Arguments with logs in place of views."""
    return {name: log_of(each) if isinstance(each, View) else each for name, each in args.items()}


@Memoized
def shown_by(begun: World) -> Views:
    """The control plane of a world."""
    return begun.authority, begun.logged
