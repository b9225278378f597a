"""Tracks the calls that a node has not answered, so that clients can turn to other nodes.

A paused node refuses nothing, so each call to it waits for the whole timeout. Clients that took
the nodes strictly in turn would all be waiting for that one node within a moment.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count

from malachi_model.extensions.observe.live.clock import monotonic

STUCK_SECONDS = 0.5
"""After how long without an answer a client counts as stuck, and its node as silent."""
PROBE_SECONDS = 1.0
"""How often a silent node gets a write all the same. It may only be waiting for a new leader."""
USUAL_WAITING = 2
"""So many unanswered calls do not count against a node, because a busy one has them too."""
MOST_WAITING = 12
"""A node with this many waiting calls gets no probe, so that it cannot use up all clients."""


class WaitingCalls:
    """The calls that are under way at one node."""

    def __init__(self) -> None:
        self._numbers = count()
        self._began: dict[int, float] = {}
        self._newest_ended = -1
        self.last_tried = 0.0

    @contextmanager
    def track(self) -> Iterator[None]:
        """Count the `with` block as a call to the node."""
        number = next(self._numbers)
        self._began[number] = self.last_tried = monotonic()
        try:
            yield
        finally:
            del self._began[number]
            self._newest_ended = max(self._newest_ended, number)

    @property
    def unanswered(self) -> list[float]:
        """When each waiting call began, without those that a later call has overtaken.

        A call that went to a former leader may wait in vain, although its node serves again.
        """
        return [began for number, began in self._began.items() if number > self._newest_ended]

    @property
    def is_silent(self) -> bool:
        """Whether the node has stopped answering."""
        return any(monotonic() - began >= STUCK_SECONDS for began in self.unanswered)

    def claim_probe(self) -> bool:
        """Return whether a silent node is due for another call, which the caller must then make."""
        is_due = monotonic() - self.last_tried >= PROBE_SECONDS
        if not (is_due and self.is_silent and len(self._began) < MOST_WAITING):
            return False
        self.last_tried = monotonic()
        return True
