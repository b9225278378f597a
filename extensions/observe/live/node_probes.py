"""Asks every node for a sign of life before a fault and during it, to see whether one stops.

Clients talk mostly to primaries, so their calls may not show that a follower was killed or paused.
Nothing says which address belongs to the name in a fault's `nodes`, so all nodes are probed.
"""

import asyncio
from collections.abc import Iterable
from typing import NamedTuple, Self

from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.connections import Connection, LiveNode, RefusedError
from malachi_model.extensions.observe.live.disturbances import SLOWDOWN
from malachi_model.extensions.observe.live.frames import ApiKey, Fields

PATIENCE = 3.0
"""The seconds for which a fault waits for a node's answer to the first probe."""
SHORTEST_SILENCE = 1.0
"""A node that keeps silent for fewer seconds may only be busy."""


class HealthyNode(NamedTuple):
    """A node that answered just before a fault, and the connection on which it did."""

    name: str
    connection: Connection
    longest_silence: float
    """For how many seconds it may keep silent, given how long that answer took."""


class NodeProbes:
    """The probes for one fault. They use only connections that are open, and so cost no login."""

    def __init__(self, healthy: list[HealthyNode]) -> None:
        self._healthy = healthy
        self._answers: dict[HealthyNode, asyncio.Future[Fields]] = {}
        self._sent_at = monotonic()

    @classmethod
    async def before_fault(cls, nodes: Iterable[LiveNode]) -> Self:
        """Find the nodes that answer now."""
        found = await asyncio.gather(*map(_if_healthy, nodes))
        return cls([node for node in found if node is not None])

    def send(self) -> None:
        """Probe the healthy nodes again. Call this once the fault is in effect."""
        still_open = [node for node in self._healthy if not node.connection.ended]
        self._answers = {node: _send_probe(node.connection) for node in still_open}
        self._sent_at = monotonic()

    def stopped_nodes(self) -> list[str]:
        """Return the nodes that have hung up or kept silent. Call this before the fault's undo."""
        unanswered = [node for node, answer in self._answers.items() if not _collect(answer)]
        waited = monotonic() - self._sent_at
        silent = [node for node in unanswered if waited >= node.longest_silence]
        return [node.name for node in self._healthy if node.connection.ended or node in silent]


async def _if_healthy(node: LiveNode) -> HealthyNode | None:
    """Probe a node; return None unless it answers in time."""
    if (connection := node.open_connection) is None:
        return None
    answer, began = _send_probe(connection), monotonic()
    await asyncio.wait([answer], timeout=PATIENCE)
    longest_silence = max(SHORTEST_SILENCE, SLOWDOWN * (monotonic() - began))
    return HealthyNode(node.name, connection, longest_silence) if _collect(answer) else None


def _send_probe(connection: Connection) -> asyncio.Future[Fields]:
    """Send a request that has no effect. Unlike a call, it never times the connection out."""
    return connection.send(ApiKey.CLUSTER_STATE, {})


def _collect(answer: asyncio.Future[Fields]) -> bool:
    """Stop waiting for a probe, and return whether it was answered. A node of G1 refuses it."""
    if answer.cancel():
        return False
    return isinstance(answer.exception(), RefusedError | None)
