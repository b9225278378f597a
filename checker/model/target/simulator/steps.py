"""One step of a role."""

from dataclasses import dataclass
from typing import Generic, TypeVar

from malachi_model.checker.model.target.simulator.nodes import Node
from malachi_model.reference.target.messages import Sends

Node_co = TypeVar("Node_co", bound=Node, covariant=True)
Event_co = TypeVar("Event_co", covariant=True)


@dataclass(slots=True)
class Step(Generic[Node_co, Event_co]):
    """What a role was given, and what it returned."""

    before: Node_co
    event: Event_co
    after: Node_co
    sends: Sends
