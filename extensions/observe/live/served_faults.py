"""The faults of `conform live --serve`: kills, pauses and wiped disks in a cluster of our own."""

import asyncio
import shlex
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from malachi_model.extensions.observe.live.fault_commands import (
    Action,
    FaultError,
    FaultPlan,
    LiveFault,
)
from malachi_model.extensions.observe.live.served_stores import ServedStore
from malachi_model.extensions.target.runtime.folders import VNODE, read_formation
from malachi_model.extensions.target.runtime.served_cluster import ServedCluster
from malachi_model.extensions.target.runtime.wire import HostError
from malachi_model.reference.target.messages import Roll

CLIENT = (
    sys.executable,
    "-I",
    "-S",
    str(Path(__file__).with_name("examples") / "target_cluster.py"),
)
TICK_SECONDS = 0.25
OPTIONS = (f"--tick-ms={TICK_SECONDS * 1000:.0f}", "--segment-bytes=8192")
"""The workload is light. These make it meet many rolls, and failovers within short faults."""
EVERY_SECONDS, LASTS_SECONDS = 1, 1.5
ALONE_SECONDS = 4 * TICK_SECONDS


def fault_plan(
    cluster: ServedCluster, programs: Mapping[str, str]
) -> tuple[FaultPlan, list[ServedStore]]:
    """Return the faults for a cluster, and the user's stores, which note how they have fared.

    `programs` has the command of each node that is the user's. Each round hits all of those.
    """
    formation = read_formation(cluster.root)
    assert formation is not None
    nodes = list(formation.roles)
    brokers = [node for node in nodes if node in formation.brokers]
    stores = {
        node: ServedStore(cluster, node, shlex.split(command), formation.settings)
        for node, command in programs.items()
        if node in brokers
    }

    def kill(*victims: str) -> None:
        for node in stores.keys() & victims:
            stores[node].before_kill()
        cluster.kill(*victims)

    def wipe(broker: str) -> None:
        cluster.wait_until_healed()  # The protocol survives one lost disk at a time.
        cluster.wipe(broker)

    def fail_over(broker: str) -> None:
        _fail_over(cluster, broker, [other for other in brokers if other != broker])

    def recover(_node: str) -> None:
        """Undo any fault, by resuming and starting all nodes."""
        for store in stores.values():
            store.before_start()
        try:
            cluster.resume(*nodes)
            cluster.start(*nodes)
        except OSError:
            # The run reports these two causes itself, and there is nothing to undo by hand.
            if not (cluster.complaints() or cluster.is_interrupted()):
                raise

    faults = []
    for name, inject, victims in (
        ("kill", kill, nodes),
        ("pause", cluster.pause, nodes),
        ("wipe", wipe, brokers),
        ("failover", fail_over, brokers),
        ("kill-all", lambda _: kill(*nodes), ["nodes"]),
    ):
        fault = LiveFault(name, _action(inject), _action(recover), nodes=victims)
        # No other node can take the place of the only vnode.
        faults += [
            replace(fault, nodes=[node], hits_each_node=True, tests_failover=node != VNODE)
            for node in programs
            if node in victims
        ] or [fault]
    plan = FaultPlan(
        faults, nodes, EVERY_SECONDS, LASTS_SECONDS, witness="the test itself", awaits_record=True
    )
    return plan, list(stores.values())


def _fail_over(cluster: ServedCluster, primary: str, followers: list[str]) -> None:
    """Let a primary take records that no follower gets, and have its segment sealed without it.

    On one machine, followers are hardly ever behind. A plain kill would therefore not expose a
    primary that acknowledges or serves a record too early.
    """

    def leave_alone() -> bool:
        """If the broker is the primary, pause its followers and return True. Otherwise roll."""
        heads = cluster.heads()
        if heads and heads[0].primary.broker == primary:
            cluster.pause(*followers)
            # The segment may have rolled just before the pause.
            if cluster.heads() == heads:
                return True
            cluster.resume(*followers)
        elif heads:
            cluster.request(Roll(heads[0].id.range_id))
        return False

    cluster.wait_until_healed()
    # An old segment might be about to be sealed, and would then take no more records.
    for head in cluster.heads():
        cluster.request(Roll(head.id.range_id))
    cluster.wait_until(leave_alone, f"{primary} is a primary")
    time.sleep(ALONE_SECONDS)
    cluster.kill(primary, *followers)
    stranded = set(cluster.heads())
    cluster.start(*followers)
    cluster.wait_until(lambda: stranded.isdisjoint(cluster.heads()), "the segment is sealed")


def _action(inject: Callable[[str], None]) -> Action:
    """Wrap a blocking function of a node's name as a fault's action, which runs in a thread."""

    async def act(variables: Mapping[str, str]) -> None:
        try:
            await asyncio.to_thread(inject, variables["NODE"])
        except (OSError, HostError) as error:
            raise FaultError(str(error)) from None

    return act
