"""One node of a real cluster: a role with a socket, a timer and a failure detector.

Connections and the timer put events into an inbox. The node takes all events that are there, lets
the role step through them, syncs once, and only then sends the role's messages. The busier the
node is, the more events share one sync.
"""

import asyncio
import secrets
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

from malachi_model.checker.model.common.terms import MalformedError
from malachi_model.checker.model.target.formats.envelopes import RECEIVED
from malachi_model.checker.model.target.simulator.nodes import Event, Roles
from malachi_model.checker.model.target.simulator.revisions import LATEST
from malachi_model.checker.runtime import clients, wire
from malachi_model.checker.runtime.folders import PLACEHOLDER_DISK, Formation, NodeFolder
from malachi_model.checker.runtime.links import Link
from malachi_model.checker.runtime.machine import Machine, first_state
from malachi_model.checker.runtime.programs import Program
from malachi_model.checker.runtime.storage import Storage
from malachi_model.checker.runtime.wire import Body, Envelope, HostError
from malachi_model.checker.support.wording import cut_middle
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.messages import Audit, Message, Request
from malachi_model.reference.target.values import Address, RequestId

DISK_ID_BITS = 52
"""Any JSON parser reads an integer of this size exactly."""
LONGEST_PEER_LINE = 2**30
"""A `Tail` carries a whole segment."""
LONGEST_ERROR = 500
BACKLOG = 1_024


@dataclass(frozen=True, slots=True)
class Deployment:
    """A cluster, and how it runs this time."""

    root: Path
    formation: Formation
    tick_seconds: float
    programs: Mapping[Address, Sequence[str]]


class Host:
    """Runs one node. Raises CommandError if the node cannot start or go on."""

    def __init__(self, name: Address, deployment: Deployment, ports: Mapping[Address, int]) -> None:
        self._name, self._ports, self._tick_seconds = name, ports, deployment.tick_seconds
        self._formation = formation = deployment.formation
        self._role = role = formation.roles[name]
        command, settings = deployment.programs.get(name), formation.settings
        self._folder = NodeFolder(
            deployment.root, formation, name, "a program" if command else "the reference"
        )
        self._machine: Machine | Program
        if command:
            self._machine = Program(command, role, name, settings, self._folder.data)
        else:
            # A frontend needs no disk, because no client's name outlives its connection.
            storage = Storage(self._folder.data) if role in {"store", "vnode"} else None
            self._machine = Machine(Roles().step, first_state(role, name, settings), storage)
        self._inbox: asyncio.Queue[Event] = asyncio.Queue()
        hello = {"type": wire.HELLO, "cluster": formation.cluster, "node": name}
        self._links = {to: Link(Envelope(name, to, hello), port) for to, port in ports.items()}
        self._clients = clients.Clients(self._deliver, settings.timeout * self._tick_seconds)

    async def run(self, listener: socket.socket, on_ready: Callable[[], None]) -> None:
        """Serve until the process is killed."""
        # An id from the configuration would let a wiped disk pass for the one that was lost.
        self._step([Start(PLACEHOLDER_DISK + 1 + secrets.randbits(DISK_ID_BITS))])
        await asyncio.start_server(self._accept, sock=listener, backlog=BACKLOG)
        on_ready()
        await asyncio.gather(self._work(), self._tick(), *map(Link.run, self._links.values()))

    # Events in, messages out.

    async def _work(self) -> None:
        while True:
            first = await self._inbox.get()
            self._step([first, *(self._inbox.get_nowait() for _ in range(self._inbox.qsize()))])

    def _step(self, events: Sequence[Event]) -> None:
        sends = self._machine.run(events)
        self._folder.note_first_write()
        for to, message in sends:
            if to in self._links:
                self._send(to, wire.encode(message))
            else:
                self._clients.hear(message)

    async def _tick(self) -> None:
        watched = self._formation.brokers if self._role in {"frontend", "coordinator"} else []
        while True:
            suspects = frozenset(broker for broker in watched if self._links[broker].is_suspected)
            self._inbox.put_nowait(Tick(_now(), suspects))
            for broker in watched:
                self._links[broker].unanswered_pings += 1
                self._send(broker, {"type": wire.PING})
            # Missed ticks are not made up for. A burst of them would time out every request.
            await asyncio.sleep(self._tick_seconds)

    def _deliver(self, sender: Address, message: Message) -> None:
        self._inbox.put_nowait(Delivery(sender, message, _now()))

    def _send(self, to: Address, body: Body) -> None:
        self._links[to].send(Envelope(self._name, to, body).line())

    # Connections.

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection. It is a client's, unless it says hello as a node."""
        sender, own_id = "", clients.first_request_id()
        with closing(writer), suppress(OSError, EOFError):
            while True:
                try:
                    line = await _read_line(reader, clients.LONGEST_LINE)
                    envelope = wire.parse_envelope(line)
                    sender, own_id = envelope.src, own_id._replace(number=own_id.number + 1)
                    if envelope.body["type"] != wire.HELLO:
                        reply = await self._answer(envelope, own_id, len(line))
                    else:
                        reply = self._welcome(envelope.body)
                        if "node" in envelope.body:
                            await self._listen_to_node(str(envelope.body["node"]), reader)
                except MalformedError as error:
                    reply = _error(wire.MALFORMED, error)
                except HostError as error:
                    reply = _error(error.code, error)
                writer.write(Envelope(self._name, sender, reply).line())
                await writer.drain()
                if reply.get("code") in {wire.MALFORMED, wire.WRONG_CLUSTER}:
                    return

    def _welcome(self, hello: Body) -> Body:
        own = self._formation.cluster
        if ("node" in hello or "cluster" in hello) and hello.get("cluster") != own:
            said = f"this is {self._name} of the cluster {own}, and not of {hello.get('cluster')}"
            raise HostError(wire.WRONG_CLUSTER, f"{said}: check the address")
        nodes = {
            name: {"role": role, "address": f"{wire.HOST}:{self._ports[name]}"}
            for name, role in self._formation.roles.items()
        }
        return {"type": wire.WELCOME, "cluster": own, "revision": LATEST, "nodes": nodes}

    async def _answer(self, envelope: Envelope, own_id: RequestId, size: int) -> Body:
        asked = envelope.message()
        if not isinstance(asked, RECEIVED[self._role]) or not isinstance(asked, Request | Audit):
            said = f"the {self._role} {self._name} takes no {type(asked).__name__} from a client"
            raise MalformedError(f"{said}: send a Request to a frontend")
        return wire.encode(await self._clients.ask(asked, own_id, size), wire.FULL_CODECS)

    async def _listen_to_node(self, peer: Address, reader: asyncio.StreamReader) -> None:
        if peer not in self._links:
            raise HostError(wire.WRONG_CLUSTER, f"this cluster has no node {peer}")
        while True:
            envelope = wire.parse_envelope(await _read_line(reader, LONGEST_PEER_LINE))
            self._links[peer].unanswered_pings = 0
            if envelope.body["type"] == wire.PING:
                self._send(peer, {"type": wire.PONG})
            elif envelope.body["type"] != wire.PONG:
                message = envelope.message()
                if isinstance(message, RECEIVED[self._role]):
                    self._deliver(peer, message)


async def _read_line(reader: asyncio.StreamReader, longest: int) -> bytes:
    """Return the next line. Raises EOFError, or HostError after skipping a longer line."""
    parts, size, part = [], 0, b""
    while not part.endswith(b"\n"):
        try:
            part = await reader.readuntil()
        except asyncio.LimitOverrunError as overrun:
            part = await reader.readexactly(overrun.consumed)
        size += len(part)
        if size <= longest:
            parts.append(part)
    if size > longest:
        raise clients.too_large(f"the line has {size:,} bytes, and the limit is {longest:,}")
    return b"".join(parts)


def _error(code: str, error: Exception) -> Body:
    return {"type": wire.ERROR, "code": code, "text": cut_middle(str(error), LONGEST_ERROR)}


def _now() -> int:
    return time.time_ns() // 1_000_000
