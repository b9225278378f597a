"""Asks every node for a sign of life before a fault and during it, to see whether one stops.

Clients talk mostly to primaries, so their calls may not show that a follower was killed or paused.
Nothing says which address belongs to the name in a fault's `nodes`, so all nodes are probed.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple, Self

from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.connections import (
    CallError,
    Connection,
    LiveNode,
    RefusedError,
)
from malachi_model.extensions.observe.live.disturbances import SLOWDOWN
from malachi_model.extensions.observe.live.frames import ApiKey, Fields

PATIENCE = 3.0
"""The seconds for which a fault waits for a node's answer to the first probe."""
PERIOD = 0.25
"""The seconds from an answer to the next probe."""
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
        self._tasks: list[asyncio.Task[None]] = []
        self._waiting_since: dict[HealthyNode, float] = {}
        """When each probe that is not yet answered was sent."""

    @classmethod
    async def before_fault(cls, nodes: Iterable[LiveNode]) -> Self:
        """Find the nodes that answer now."""
        found = await asyncio.gather(*map(_if_healthy, nodes))
        return cls([node for node in found if node is not None])

    def start(self) -> None:
        """Begin to probe the healthy nodes. Call this once the fault's command has ended."""
        self._tasks = [asyncio.create_task(self._keep_probing(node)) for node in self._healthy]

    async def _keep_probing(self, node: HealthyNode) -> None:
        """Probe a node until it hangs up. A signal may take effect only after `kill` has ended."""
        while not node.connection.ended:
            self._waiting_since[node] = monotonic()
            with suppress(CallError):
                await _send_probe(node.connection)
            del self._waiting_since[node]
            await asyncio.sleep(PERIOD)

    def stop(self) -> list[str]:
        """End the probes, and return the nodes that have hung up or keep silent."""
        for task in self._tasks:
            task.cancel()
        waiting = self._waiting_since.items()
        silent = [node for node, since in waiting if monotonic() - since >= node.longest_silence]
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
