"""The four ways in which a step sends a message.

They differ in when the message arrives:

    method   sends                            which arrives
    then     the act's next message           in the act's next step
    later    a duplicate or a late command    in a step that the act does not wait for
    send     a message to or from a broker    now if `has_instant_delivery`, or else as with `then`
    order    an order to a broker             likewise, but as with `later` unless the act is atomic
"""

from collections.abc import Callable, Hashable, Sequence
from typing import Concatenate, ParamSpec, Self

from malachi_model.checker.model.malachi.cluster.faults import Faults
from malachi_model.checker.model.malachi.cluster.registry import ARRIVING
from malachi_model.checker.model.malachi.cluster.state import STALE, Setup, Task, segment_name
from malachi_model.checker.model.malachi.guarantees.internal_events import Missed
from malachi_model.checker.rules.rules import Rules
from malachi_model.spec.vocabulary import Broker, SegmentId

Given = ParamSpec("Given")


class Network(Faults):
    """Collects the messages that one step sends."""

    def __init__(self, setup: Setup, rules: Rules, variables: Sequence[Hashable]) -> None:
        super().__init__(setup, rules, variables)
        self.has_sender_restarted = False
        """Whether the task's frontend has restarted since it sent this message."""
        self.following: list[Task] = []
        self.late: list[Task] = []
        """Messages that nobody waits for: late commands and duplicates."""

    def then(
        self,
        task: Callable[Concatenate[Self, Given], None],
        *given: Given.args,
        **_: Given.kwargs,
    ) -> None:
        """Queue a message as the next step of this act. Steps of other acts may run before it."""
        incarnation = STALE if self.has_sender_restarted else self.incarnation
        self.following.append(Task(task.__name__, self.name, given, incarnation=incarnation))

    def later(
        self,
        task: Callable[Concatenate[Self, Given], None],
        *given: Given.args,
        **_: Given.kwargs,
    ) -> None:
        """Queue a message that nobody waits for, such as a duplicate or a delayed command."""
        incarnation = None if task.__name__ in ARRIVING else self.incarnation
        self.late.append(Task(task.__name__, self.name, given, incarnation=incarnation))

    def send(
        self,
        task: Callable[Concatenate[Self, Given], None],
        *given: Given.args,
        **named: Given.kwargs,
    ) -> None:
        """Send a message to or from a broker, which the act waits for."""
        if self.setup.has_instant_delivery:
            task(self, *given, **named)
        else:
            self.then(task, *given, **named)

    def order(
        self,
        task: Callable[Concatenate[Self, Given], None],
        *given: Given.args,
        **named: Given.kwargs,
    ) -> None:
        """Send a broker an order, such as to delete a copy, which the act does not wait for."""
        if self.setup.has_instant_delivery or self.is_atomic:
            self.send(task, *given, **named)
        else:
            self.later(task, *given, **named)

    def is_delivered(self, broker: Broker, verb: str, segment_id: SegmentId) -> bool:
        """Return whether an order about a segment reaches a broker. A fault may hit it here."""
        if self.setup.has_instant_delivery:
            return True
        what, fault = f"{verb} {segment_name(segment_id)}", f"the order misses {broker}"
        if self.is_up(broker) and not self.injects_fault("followers", fault, segment_id):
            self.detail(f"the order to {what} reaches {broker}")
            return True
        self.detail(f"{broker} never gets the order to {what}")
        self.report_disruption()
        self.emit(Missed(segment_id, broker))
        return False
