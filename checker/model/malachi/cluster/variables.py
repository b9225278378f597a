"""The variables of the cluster's state, as one step reads and writes them."""

from collections.abc import Hashable, Sequence
from typing import Any

from malachi_model.checker.model.malachi.cluster.state import (
    SHARED,
    Callers,
    Disks,
    Setup,
    Surroundings,
)
from malachi_model.checker.model.malachi.guarantees.internal_events import Happening, Turned
from malachi_model.checker.rules.rules import Rules
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Millis, Segment, SegmentId

CONTROL, DISKS, SURROUNDINGS, CALLERS = range(-len(SHARED), 0)


class Variables:
    """A mutable copy of the state, and the frontend that acts on it."""

    def __init__(self, setup: Setup, rules: Rules, variables: Sequence[Hashable]) -> None:
        self.setup, self.rules = setup, rules
        self.variables: list[Any] = list(variables)
        """The components of the state: the frontends, and then those named in `SHARED`."""
        self.name, self._own = "", 0
        """The name and index of the frontend that runs the current step."""
        self.is_atomic = False
        """Whether the act and all its messages run as one step."""

    def emit(self, happening: Happening) -> None:
        """Show an internal event to those who watch the step. `Cluster` says who they are."""
        raise NotImplementedError

    @property
    def front(self) -> Frontend:
        """The frontend that runs the current step."""
        front: Frontend = self.variables[self._own]
        return front

    @front.setter
    def front(self, front: Frontend) -> None:
        before = self.front
        if front is not before:
            self.variables[self._own] = front
        self.emit(Turned(before, front))

    @property
    def control(self) -> View:
        """The true state of the control plane."""
        view: View = self.variables[CONTROL]
        return view

    @control.setter
    def control(self, view: View) -> None:
        self.variables[CONTROL] = view

    @property
    def disks(self) -> Disks:
        """Every copy of every segment."""
        disks: Disks = self.variables[DISKS]
        return disks

    @property
    def surroundings(self) -> Surroundings:
        """The environment: the clocks, and the current failures of nodes."""
        surroundings: Surroundings = self.variables[SURROUNDINGS]
        return surroundings

    @property
    def callers(self) -> Callers:
        """The remaining state, such as waiting produces, pending reads and cursors."""
        callers: Callers = self.variables[CALLERS]
        return callers

    def set_surroundings(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Update the given fields of `surroundings`, which holds the clocks and node failures."""
        self.variables[SURROUNDINGS] = replace(self.surroundings, **changes)

    def set_callers(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Update the given fields of `callers`."""
        self.variables[CALLERS] = replace(self.callers, **changes)

    @property
    def now(self) -> Millis:
        """The current time on the acting frontend's clock, including its skew."""
        around = self.surroundings
        return Millis(max(0, around.now + around.skews.get(self.name, 0)))

    @property
    def uptime(self) -> Millis:
        """The time on a monotonic clock, which never jumps. Malachi uses one to time fences."""
        return self.surroundings.now

    @property
    def incarnation(self) -> int:
        """How often the acting frontend has restarted."""
        return self.surroundings.incarnations.get(self.name, 0)

    def count_restart(self) -> None:
        """Count a restart of the acting frontend, which makes its pending messages stale."""
        counts = self.surroundings.incarnations
        self.set_surroundings(incarnations=counts.set(self.name, self.incarnation + 1))

    def is_up(self, broker: Broker) -> bool:
        """Return whether a broker answers."""
        return broker not in self.surroundings.down

    @property
    def live(self) -> tuple[Broker, ...]:
        """The brokers that are up."""
        return tuple(filter(self.is_up, self.setup.options.brokers))


def segment_entry(view: View, segment_id: SegmentId) -> Segment | None:
    """Return a view's entry for a segment, or None if the view does not list it."""
    return vnodes.metadata_of(view, segment_id.range_id.topic).segments.get(segment_id)
