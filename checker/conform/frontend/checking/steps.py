"""A run's steps: calls of frontends, and what others do to the control plane and the stores.

A step cannot contain the current view, because that changes when shrinking removes earlier steps.
So it has a placeholder, such as `ViewOf("early")` for the metadata at the snapshot named `early`.
With `is_logged`, the adapter gets each view as the commands that build it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.environment import Backend, Injected
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.calls.wire_values import LoggedView, empty_unread_vnodes
from malachi_model.checker.conform.frontend.checking.logged_views import command_log
from malachi_model.checker.json_codecs.wire_codecs import Memoized
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.vocabulary import Millis, VnodeId

EPOCH = Millis(0)


@dataclass(frozen=True, slots=True)
class ViewOf:
    """A placeholder in a call's arguments for a view of the control plane."""

    remembered: str | None = None
    """The name of the saved snapshot to use; None for the current control plane."""
    blank: tuple[VnodeId, ...] = ()
    """The vnodes that could not be read, and are empty in the view."""


@dataclass(frozen=True, slots=True)
class BrokerCall:
    """A step that calls a function of a frontend, with decoded arguments."""

    broker: str
    op: str
    args: Mapping[str, Any] = field(default_factory=dict)
    faults: tuple[Injected, ...] = ()
    now: Millis = EPOCH


def outer_event(call: str, /, **args: object) -> OuterEvent:
    """Return a step in which another party acts on the control plane or a store.

    The action's name and arguments are those used in case files.
    """
    return OuterEvent(call, args)


def foreign_step(command: Command) -> OuterEvent:
    """Return a step in which another party sends a command to the control plane."""
    return outer_event("authority_command", command=command)


@dataclass(frozen=True, slots=True)
class Load:
    """A step that puts a frontend into a state; it needs the adapter's `load` capability."""

    broker: str
    front: Frontend


@dataclass(frozen=True, slots=True)
class Fork:
    """A step that copies a frontend under a new name; it needs the adapter's `fork` capability."""

    broker: str
    source: str


@dataclass(frozen=True, slots=True)
class StateCheck:
    """A step that checks between calls that a frontend's state has not changed."""

    broker: str


Step = BrokerCall | OuterEvent | Load | Fork | StateCheck


Views = tuple[View, LoggedView]
"""The control plane's state in two forms: a view, and the log of commands that produces it."""


class RunEnvironment:
    """The simulated environment of a run, and the saved snapshots of its control plane."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self._remembered: dict[str, Views] = {}

    def fork(self) -> RunEnvironment:
        """Return a copy that can go on in another way."""
        other = RunEnvironment(self.backend)
        other._remembered.update(self._remembered)
        return other

    def apply_event(self, step: Step) -> None:
        """Apply another party's step: save a snapshot, or change the control plane or a store."""
        if isinstance(step, OuterEvent) and step.call == "snapshot":
            self._remembered[step.args["name"]] = plane_views(self.backend)
        else:
            self.backend = after_outer_event(self.backend, step)

    def resolve_arguments(
        self, args: Mapping[str, Any], *, is_logged: bool
    ) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
        """Return a call's arguments twice: as sent to the adapter, and for the reference.

        Placeholders for views are replaced by real views.
        """
        if isinstance(wanted := args.get("view"), ViewOf):
            views = self._remembered.get(wanted.remembered or "", plane_views(self.backend))
            return fill_view(args, is_logged, views)
        return (views_as_logs(args) if is_logged else args), args


@Memoized
def after_outer_event(backend: Backend, step: Step) -> Backend:
    """Return the environment after another party acts on the control plane or a store.

    The result is cached, because shrinking plays a failing run many times. Runs with a common
    prefix get identical environment objects, so each run can reuse what an earlier one computed.
    """
    match step:
        case OuterEvent("authority_command", args):
            return environment.apply_outside_command(backend, args["command"], EPOCH)[0]
        case OuterEvent("store_append" | "store_force" as call, args):
            batch = args["segment"], args["base_offset"], args["records"]
            return environment.append_to_log(backend, *batch, is_forced=call == "store_force")[0]
        case OuterEvent("store_fence", args):
            return environment.fence_segment_log(backend, args["segment"], args["start_offset"])[0]
        case OuterEvent("store_drop", args):
            return environment.drop_segment(backend, args["segment"])
        case _:
            return backend


@Memoized
def fill_view(
    args: Mapping[str, Any], is_logged: bool, views: Views
) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    """Replace the `ViewOf` in `args` by one of `views`, with unreadable vnodes emptied.

    Return the arguments for the adapter and for the reference.
    """
    view, log = views
    if blank := args["view"].blank:
        view, log = empty_unread_vnodes(view, log, blank)
    return {**args, "view": log if is_logged else view}, {**args, "view": view}


@Memoized
def views_as_logs(args: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a call's arguments with each view replaced by its `command_log`, which may be None."""
    return {
        name: command_log(each) if isinstance(each, View) else each for name, each in args.items()
    }


@Memoized
def plane_views(backend: Backend) -> Views:
    """Return an environment's control plane, as a view and as a command log."""
    return backend.authority, backend.as_log
