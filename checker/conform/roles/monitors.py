"""What the judges of all roles share: their interface, and the error for a broken clause."""

from collections.abc import Callable, Sequence
from typing import Protocol

from malachi_model.checker.model.network.nodes import Event, Node
from malachi_model.reference.target.messages import Sends

Exchange = Callable[[Event], Sends]
"""Tells the program's node of an event, and returns what it sends."""


class ClauseError(Exception):
    """Raised when a node's answer is not one that the clauses allow."""

    def __init__(self, clauses: str, harm: str, details: Sequence[str] = ()) -> None:
        super().__init__(harm)
        self.clauses = clauses
        self.details = tuple(details)


class Monitor(Protocol):
    """Follows one node of the program through a run."""

    def step(self, node: Node, event: Event) -> tuple[Node, Sends]:
        """Return the state that the judges see, and what the program sends. Raises ClauseError."""
