"""Starts the demo's three local nodes, makes their TLS certificate, and injects their faults."""

import asyncio
import ssl
import subprocess
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import combinations
from pathlib import Path

from malachi_model.checker.model.malachi.cluster.acts import coordinating, refreshing, rolling
from malachi_model.checker.model.malachi.cluster.acts.leading import colocated_frontend
from malachi_model.checker.model.malachi.defects.defects import DEFECTS, defect_named
from malachi_model.checker.rules.rules import RAFT, Rules, with_changes
from malachi_model.checker.support.exits import CommandError, unknown_name
from malachi_model.extensions.observe.live.connections import Address, describe_error
from malachi_model.extensions.observe.live.demo.g1 import G1Session
from malachi_model.extensions.observe.live.demo.g3 import G3Session, G4Session
from malachi_model.extensions.observe.live.demo.real_time import BROKERS, RunningCluster
from malachi_model.extensions.observe.live.demo.sessions import DemoSession, Shared
from malachi_model.extensions.observe.live.demo.today import TodaysCluster
from malachi_model.extensions.observe.live.fault_commands import FaultError, FaultPlan, LiveFault
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.keyspace import are_buddies
from malachi_model.reference.variants import add_repairs, with_todays_behaviour
from malachi_model.spec.vocabulary import RangeId, Sequence, TopicName

HOST = "127.0.0.1"
SESSIONS: Mapping[str, type[DemoSession]] = {"G1": G1Session, "G3": G3Session, "G4": G4Session}
FAULTS = 14
"""The approximate number of faults in a demo run, however long it is.

The number is limited because each fault leaves more segments behind.
"""
RESHAPE_TRIES, RESHAPE_SECONDS = 50, 0.04
Variables = Mapping[str, str]
"""The target of a fault, as a shell command would get it: `NODE`, `TOPIC` and maybe `RANGE`."""


@dataclass(frozen=True, slots=True)
class DemoSettings:
    """The settings with which a demo cluster is started."""

    generation: str = "G3"
    wrong: str | None = None
    """The name of the defect to seed into the demo cluster, if any."""
    login: tuple[str, str] | None = field(default=None, repr=False)
    tls: ssl.SSLContext | None = None
    port: int = 0
    """The port of the first node; the others use the following ports. 0 selects free ports."""
    seed: int = 1
    roll_ms: int = 100
    """The base age, in milliseconds, at which a segment is closed.

    A tenth of the topic's age is added. So a short run closes many segments, and a long run does
    not pile up too many.
    """
    retention_ms: int | None = None
    """How long a sealed segment is kept, in milliseconds; None for ever."""
    todays_repairs: tuple[str, ...] | None = None
    """If not None, the cluster follows today's Malachi, with these repairs added."""


def demo_rules(wrong: str | None, todays_repairs: tuple[str, ...] | None = None) -> Rules:
    """Return the repaired protocol or today's, with any named defect. Raises CommandError."""
    is_today = todays_repairs is not None
    rules = with_todays_behaviour(RAFT, todays_repairs or ()) if is_today else add_repairs(RAFT)
    if wrong is None:
        return rules
    defect = defect_named(wrong)
    if defect is None:
        names = [each.name for each in DEFECTS]
        raise unknown_name("defect", wrong, names, "malachi-model defects")
    return with_changes(rules, defect.changes)


def demo_cluster(settings: DemoSettings) -> RunningCluster:
    """Return the simulated cluster that the settings ask for. Raises CommandError."""
    rules = demo_rules(settings.wrong, settings.todays_repairs)
    if settings.todays_repairs is None:
        return RunningCluster(rules, settings.seed, settings.roll_ms, settings.retention_ms)
    return TodaysCluster(rules, settings.seed, settings.retention_ms)


class Demo:
    """A demo cluster of three nodes that listen on the loopback."""

    def __init__(self, settings: DemoSettings) -> None:
        self.cluster = demo_cluster(settings)
        self.shared = Shared(self.cluster, settings.login)
        self._session = SESSIONS[settings.generation]
        self._sessions: dict[DemoSession, None] = {}
        self._killed: set[str] = set()
        self._isolated: set[str] = set()

    @property
    def addresses(self) -> list[Address]:
        """The addresses on which the nodes listen."""
        return list(self.shared.addresses.values())

    def accept(
        self, front: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Serve a new connection; abort it if the node is killed or the simulation has crashed.

        A killed node keeps listening so that no other process takes its port.
        """
        if front in self._killed or self.cluster.crash.done():
            writer.transport.abort()
            return
        session = self._session(self.shared, front, writer)
        self._sessions[session] = None
        session.start_task(session.serve(reader)).add_done_callback(lambda _: self._close(session))

    def _close(self, session: DemoSession) -> None:
        """Close a client's connection, and forget it."""
        self._sessions.pop(session, None)
        session.close()

    def close_connections(self, front: str | None = None) -> None:
        """Close the client connections of one node, or of all nodes."""
        for each in [each for each in self._sessions if front in {None, each.front}]:
            self._close(each)

    # Faults

    def fault_plan(self, seconds: float) -> FaultPlan:
        """Return the fault plan for a run of the given duration."""
        faults = (
            LiveFault("kill", self.kill, self.restart),
            LiveFault("pause", self.pause, self.resume),
            LiveFault("cut-off", self.cut_off, self.resume),
            LiveFault("lose-messages", self.lose_messages, self.resume),
            LiveFault("split", self.split, needs_range=True),
            LiveFault("split", self.split, needs_range=True),
            LiveFault("merge", self.split_if_needed_and_merge),
        )
        share = seconds / FAULTS / 2
        nodes = [str(each) for each in self.addresses]
        return FaultPlan(faults, nodes, share, min(share, 2), witness="the demo")

    def scenario_plan(self) -> FaultPlan:
        """Return the faults that the steps of a scenario may name."""
        plan = self.fault_plan(1)
        faults = [each for each in plan.faults if each.name != "merge"]
        faults += [LiveFault("merge", self.merge), LiveFault("wipe", self.wipe, self.restart)]
        return replace(plan, faults=faults, find_primary=self.find_primary)

    async def find_primary(self, variables: Variables) -> str:
        """Return the address of the primary of the range that the variables name."""
        range_id = _target_range(variables)
        head = active_segment(self.cluster.metadata(range_id.topic), range_id)
        if head is None:
            raise FaultError("the range has no active segment")
        return str(self.shared.addresses[colocated_frontend(head[1].replica_set[0])])

    def _target_frontend(self, variables: Variables) -> str:
        """Return the frontend at the address that a fault's variable `NODE` names."""
        addresses = self.shared.addresses.items()
        return next(front for front, each in addresses if str(each) == variables["NODE"])

    async def pause(self, variables: Variables) -> None:
        """Halt the frontend and the storage broker of the node that the variable `NODE` names."""
        front = self._target_frontend(variables)
        if front in self.cluster.halted:
            raise FaultError("the node is already halted")
        self._halt(front)

    def _halt(self, front: str) -> None:
        """Stop a node's frontend and its storage broker, but leave its connections open."""
        self.cluster.halted.add(front)
        self.cluster.start_act(coordinating.stop, front, BROKERS[front])

    async def resume(self, variables: Variables) -> None:
        """Resume a paused or cut-off node, bring its broker back, and stop losing messages."""
        front = self._target_frontend(variables)
        self.cluster.halted.discard(front)
        self._isolated.discard(front)
        self.cluster.is_lossy = False
        self.cluster.start_act(coordinating.come_back, front, BROKERS[front])

    async def kill(self, variables: Variables) -> None:
        """Stop a node, and close its connections."""
        front = self._target_frontend(variables)
        if front in self._killed:
            raise FaultError("the node is already stopped")
        self._halt(front)
        self._killed.add(front)
        self.close_connections(front)

    async def wipe(self, variables: Variables) -> None:
        """Stop a node, and delete all its copies of segments."""
        front = self._target_frontend(variables)
        broker = BROKERS[front]
        if not any(broker in copies for copies in self.cluster.disks.values()):
            raise FaultError("the node has no copy to delete")
        if front not in self._killed:
            await self.kill(variables)
        for segment_id, copies in self.cluster.disks.items():
            if broker in copies:
                self.cluster.set_copy("drop", segment_id, broker, None)

    async def restart(self, variables: Variables) -> None:
        """Restart a node with its disk intact and its memory lost; stop random message loss."""
        await self.resume(variables)
        self.cluster.start_act(refreshing.restart, self._target_frontend(variables))
        self._killed.discard(self._target_frontend(variables))

    async def cut_off(self, variables: Variables) -> None:
        """Cut the network between a node and the followers that it replicates to."""
        front = self._target_frontend(variables)
        if front in self._isolated | self.cluster.halted:
            raise FaultError("the node is already cut off or halted")
        self._isolated.add(front)
        self.cluster.start_act(coordinating.isolate, front, BROKERS[front])

    async def lose_messages(self, _: Variables) -> None:
        """Make the network lose messages between the nodes at random, until `resume`."""
        if self.cluster.is_lossy:
            raise FaultError("the network already loses messages")
        self.cluster.is_lossy = True

    async def split(self, variables: Variables) -> None:
        """Split the range that the fault's variables `TOPIC` and `RANGE` name."""
        await self._split_or_merge(self._target_frontend(variables), (_target_range(variables),))

    async def split_if_needed_and_merge(self, variables: Variables) -> None:
        """Merge two ranges. A random schedule may ask for that while the topic has only one."""
        if len(active := self.cluster.active_ranges(TopicName(variables["TOPIC"]))) == 1:
            await self._split_or_merge(self._target_frontend(variables), tuple(active))
        await self.merge(variables)

    async def merge(self, variables: Variables) -> None:
        """Merge the range `RANGE` with its buddy, or else any two buddies. Raises FaultError.

        Two ranges are buddies if they are the halves of one block of keys.
        """
        topic = TopicName(variables["TOPIC"])
        named = _target_range(variables) if "RANGE" in variables else None
        blocks = self.cluster.metadata(topic).ranges
        for pair in combinations(self.cluster.active_ranges(topic), 2):
            if named in {None, *pair} and are_buddies(blocks[pair[0]], blocks[pair[1]]):
                return await self._split_or_merge(self._target_frontend(variables), pair)
        raise FaultError("there are no two such ranges to merge")

    async def _split_or_merge(self, front: str, parents: tuple[RangeId, ...]) -> None:
        """Split one range or merge two, with retries. Raises FaultError if all attempts fail.

        An attempt fails if a producer opens a segment in the middle of it.
        """
        if parents[0] not in self.cluster.metadata(parents[0].topic).ranges:
            raise FaultError("there is no such range")
        if parents[0] not in self.cluster.active_ranges(parents[0].topic):
            raise FaultError("the range is no longer active")
        for _ in range(RESHAPE_TRIES):
            self.cluster.start_act(rolling.next_parent, front, parents, (), False)
            await asyncio.sleep(RESHAPE_SECONDS)
            if parents[0] not in self.cluster.active_ranges(parents[0].topic):
                return
        raise FaultError("the cluster refuses")


def _target_range(variables: Variables) -> RangeId:
    """Return the range that a fault's variables `TOPIC` and `RANGE` name."""
    return RangeId(TopicName(variables["TOPIC"]), Sequence(int(variables["RANGE"])))


@asynccontextmanager
async def running_demo(settings: DemoSettings) -> AsyncIterator[Demo]:
    """Run a demo cluster while the `with` block runs.

    Raises CommandError, and re-raises any exception from the simulated cluster.
    """
    demo = Demo(settings)
    crash = demo.cluster.crash
    async with AsyncExitStack() as stack:
        stack.callback(demo.close_connections)
        stack.callback(crash.cancel)
        for number, front in enumerate(BROKERS):
            port = settings.port and settings.port + number
            try:
                accept = partial(demo.accept, front)
                server = await asyncio.start_server(accept, HOST, port, ssl=settings.tls)
            except OSError as error:
                said = f"{HOST}:{port} cannot be listened on ({describe_error(error)})"
                raise CommandError(f"{said}: give another --port") from None
            stack.callback(server.close)
            demo.shared.addresses[front] = Address(HOST, server.sockets[0].getsockname()[1])
            stack.callback(asyncio.create_task(demo.cluster.run_timers(front)).cancel)
        try:
            yield demo
        finally:
            if crash.done() and settings.wrong:
                said = f"with the defect {settings.wrong} a node raises {crash.exception()!r}"
                hint = "extensions/observe/docs/live.md lists defects that the demo can run"
                raise CommandError(f"{said}: {hint}")
            if crash.done():
                crash.result()


def make_certificate(folder: Path) -> tuple[Path, Path]:
    """Write a self-signed certificate and its key, and return both paths. Raises CommandError."""
    certificate, key = folder / "demo.pem", folder / "demo.key"
    command = [
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"),
        *("-subj", "/CN=demo", "-addext", f"subjectAltName=IP:{HOST}"),
        *("-addext", "keyUsage=digitalSignature,keyCertSign"),
        *("-keyout", str(key), "-out", str(certificate)),
    ]
    try:
        subprocess.run(command, check=True, capture_output=True)  # noqa: S603 - no user's words
    except OSError, subprocess.CalledProcessError:
        said = "the demo makes its certificate with `openssl`, which failed or is missing"
        raise CommandError(f"{said}: install it, or leave out --tls") from None
    return certificate, key
