"""One node of a real cluster: a role with a socket, a timer and a failure detector.

Connections and the timer put events into an inbox. The node takes all events that are there, lets
the role step through them, syncs once, and only then sends the role's messages. The busier the
node is, the more events share one sync.
"""

import asyncio
import secrets
import signal
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.target.model.formats.envelopes import RECEIVED
from malachi_model.extensions.target.model.simulator.nodes import Event, Node, Roles
from malachi_model.extensions.target.model.simulator.revisions import LATEST
from malachi_model.extensions.target.runtime import clients, logs, pages, wire
from malachi_model.extensions.target.runtime.deployment import Deployment
from malachi_model.extensions.target.runtime.folders import (
    PLACEHOLDER_DISK,
)
from malachi_model.extensions.target.runtime.links import Link
from malachi_model.extensions.target.runtime.listeners import Listeners, accept_all, port_of
from malachi_model.extensions.target.runtime.machine import Machine, first_state
from malachi_model.extensions.target.runtime.programs import Program
from malachi_model.extensions.target.runtime.storage import Storage
from malachi_model.extensions.target.runtime.wire import Body, Envelope, HostError, Inspected
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.messages import Audit, Message, Request, Sends
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace

ROLES = Roles()
DISK_ID_BITS = 52
"""Any JSON parser reads an integer of this size exactly."""
LONGEST_PEER_LINE = 2**30
"""A `Tail` carries a whole segment."""
INSPECTOR = "status"
"""The sender of the questions that the host itself asks its role."""


class Host:
    """Runs one node. Raises CommandError if the node cannot start or go on."""

    def __init__(
        self, name: Address, deployment: Deployment, listeners: Mapping[Address, Listeners]
    ) -> None:
        self._name, self._tick_seconds = name, deployment.tick_seconds
        self._listeners, self._directory = listeners[name], deployment.directory(listeners)
        self._formation = formation = deployment.formation
        self._role = role = formation.roles[name]
        # A frontend needs no disk, because no client's name outlives its connection.
        self._has_disk = role in {"store", "vnode"}
        self._folder = deployment.checked_folder(name)
        self._folder.create()
        self._log = partial(logs.log, deployment.root, name)
        self._news: list[str] = []
        command, settings = deployment.programs.get(name), formation.settings
        self._machine: Machine | Program
        if command:
            self._machine = Program(command, role, name, settings, self._folder.data)
        else:
            storage = Storage(self._folder.data, log=self._log) if self._has_disk else None
            self._machine = Machine(self._step_role, first_state(role, name, settings), storage)
        self._inbox: asyncio.Queue[Event] = asyncio.Queue()
        self._sent_pages = pages.SentPages(settings.timeout // 2)
        self._inspections: list[asyncio.Future[list[Message]]] = []
        hello = {"type": wire.HELLO, "cluster": formation.cluster, "node": name}
        self._links = {
            to: Link(Envelope(name, to, hello), port_of(its.for_nodes))
            for to, its in listeners.items()
        }
        self._clients = clients.Clients(self._deliver, settings.timeout * self._tick_seconds)

    async def run(self, on_ready: Callable[[], None]) -> None:
        """Serve until the process is killed."""
        # An id from the configuration would let a wiped disk pass for the one that was lost.
        self._step([Start(PLACEHOLDER_DISK + 1 + secrets.randbits(DISK_ID_BITS))])
        if isinstance(self._machine, Machine):
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, _stop, self._machine)
        on_ready()
        accepting = (accept_all(self._name, it, self._serve) for it in self._listeners)
        sending = map(Link.run, self._links.values())
        await asyncio.gather(self._work(), self._tick(), *accepting, *sending)

    # Events in, messages out.

    async def _work(self) -> None:
        while True:
            first = await self._inbox.get()
            self._step([first, *(self._inbox.get_nowait() for _ in range(self._inbox.qsize()))])

    def _step(self, events: Sequence[Event]) -> None:
        sends = self._machine.run(events)
        if self._has_disk:
            self._check_files()
        while self._news:
            self._log(self._news.pop(0))
        for to, message in sends:
            if to not in self._links:
                self._clients.hear(message)
            elif isinstance(message, m.Served):
                self._sent_pages.add(message)
                self._send(to, wire.encode(pages.shortened(message)))
            else:
                self._send(to, wire.encode(message))
        for link in self._links.values():
            link.flush()
        while self._inspections:
            self._inspections.pop().set_result([it for to, it in sends if to == INSPECTOR])

    def _step_role(self, before: Node, event: Event) -> tuple[Node, Sends]:
        if isinstance(event, Delivery) and isinstance(event.message, m.Read):
            assert isinstance(before, Store)
            event = replace(event, message=pages.narrowed(event.message, before))
        after, sends = ROLES.step(before, event)
        if self._has_disk and (news := logs.news_of(before, event, after, self._links)):
            self._news.append(news)  # It is not true until the step is durable.
        return after, sends

    def _check_files(self) -> None:
        self._folder.note_first_write()
        if self._folder.has_lost_files():
            if isinstance(self._machine, Machine):
                self._machine.close()  # If only the log is gone, this saves what was in it.
            raise CommandError(f"its files in {self._folder.data} were deleted or replaced")

    async def _tick(self) -> None:
        watched = [] if self._role == "store" else self._formation.brokers
        while True:
            suspects = frozenset(broker for broker in watched if self._links[broker].is_suspected)
            # The vnode's host watches only to tell a failover from other seals, in its log.
            self._inbox.put_nowait(Tick(_now(), frozenset() if self._role == "vnode" else suspects))
            for broker in watched:
                self._links[broker].unanswered_pings += 1
                self._send(broker, {"type": wire.PING})
                self._links[broker].flush()
            self._sent_pages.tick()
            # Missed ticks are not made up for. A burst of them would time out every request.
            await asyncio.sleep(self._tick_seconds)

    def _deliver(self, sender: Address, message: Message) -> None:
        self._inbox.put_nowait(Delivery(sender, message, _now()))

    def _send(self, to: Address, body: Body) -> None:
        self._links[to].send(Envelope(self._name, to, body).line())

    # Connections.

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection. It is a client's, unless it says hello as a node."""
        sender, own_id = "", clients.first_request_id()
        while True:
            try:
                line = await _read_line(reader, clients.LONGEST_LINE)
                envelope = wire.parse_envelope(line)
                sender, own_id = envelope.src, RequestId(own_id.client, own_id.number + 1)
                if envelope.body["type"] == wire.HELLO:
                    reply = self._welcome(envelope.body)
                    if "node" in envelope.body:
                        await self._listen_to_node(str(envelope.body["node"]), reader)
                elif envelope.body["type"] == wire.INSPECT:
                    state = wire.CODECS.of(Inspected).encode(await self._inspect())
                    reply = {"type": wire.INSPECTED, "state": state}
                else:
                    reply = await self._answer(envelope, own_id, len(line))
            except MalformedError as error:
                reply = wire.error(wire.MALFORMED, str(error))
            except HostError as error:
                reply = wire.error(error.code, str(error))
            writer.write(Envelope(self._name, sender, reply).line())
            await writer.drain()
            if reply.get("code") in {wire.MALFORMED, wire.WRONG_CLUSTER}:
                return

    def _welcome(self, hello: Body) -> Body:
        own = self._formation.cluster
        if ("node" in hello or "cluster" in hello) and hello.get("cluster") != own:
            said = f"this is {self._name} of the cluster {own}, and not of {hello.get('cluster')}"
            raise HostError(wire.WRONG_CLUSTER, f"{said}: check the address")
        return {"type": wire.WELCOME, "revision": LATEST, **self._directory}

    async def _inspect(self) -> Inspected:
        """Ask the role what a coordinator would, so that a program can answer too."""
        if not self._has_disk:
            return Inspected()
        if not self._inspections:
            list_topics = m.ListTopics(self._formation.settings.first_ring, is_between_ticks=True)
            self._deliver(INSPECTOR, m.ListCopies() if self._role == "store" else list_topics)
        self._inspections.append(asyncio.get_running_loop().create_future())
        answers = await self._inspections[-1]
        positions = None
        if isinstance(self._machine, Machine) and isinstance(vnode := self._machine.state, Vnode):
            positions = Map(
                it for entry in vnode.entries.values() for it in entry.positions.items()
            )
        return Inspected(
            next((it for it in answers if isinstance(it, m.Inventory)), None),
            tuple(it.topic for it in answers if isinstance(it, m.View)),
            positions,
        )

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
                self._links[peer].flush()
            elif envelope.body["type"] != wire.PONG:
                message = envelope.message()
                is_repeat = isinstance(message, m.Read) and self._sent_pages.has_answered(message)
                if isinstance(message, RECEIVED[self._role]) and not is_repeat:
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


def _stop(machine: Machine) -> None:
    """Between two steps, leave the database complete in its main file, and end."""
    machine.close()
    signal.raise_signal(signal.SIGKILL)


def _now() -> int:
    return time.time_ns() // 1_000_000
