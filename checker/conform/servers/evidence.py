"""What a traced run had shown by the time of a violation, in the terms that `causes` needs."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from math import inf

from malachi_model.checker.conform.servers.history import (
    Command,
    History,
    Page,
    Place,
    Segment,
    Violation,
)
from malachi_model.checker.conform.servers.schedules import CONTROL_PLANE
from malachi_model.checker.conform.servers.vm import Fields

NODE_STOPS = ("crash", "restart", "blackout", "wipe")
GOSSIP = ("ping", "ping_req", "ping_relay", "ack", "ack_relay", "join", "join_ok")
"""The messages of the membership, which carry the ring."""
LEASE_MS = 15_000


@dataclass(frozen=True)
class Evidence:
    """A violation, and the run in which it occurred."""

    violation: Violation
    history: History

    @property
    def place(self) -> Place | None:
        """The place of the harmed record."""
        return self.violation.record.place if self.violation.record else None

    @property
    def page(self) -> Page | None:
        """The last page of the harmed consumer."""
        return self.violation.pages[-1] if self.violation.pages else None

    @property
    def has_group_commit(self) -> bool:
        """Whether a primary pushes a batch before it has flushed it."""
        return bool(self.history.setup.settings.get("replication_group_commit"))

    @property
    def has_moved_its_topic(self) -> bool:
        """Whether the topic has left a vnode."""
        return any(it.name == "extract_topic" for it in self.commands())

    def commands(self) -> list[Command]:
        """Return the commands so far."""
        return [it for it in self.history.commands if it.time <= self.violation.time]

    def messages(self, *labels: str) -> list[Fields]:
        """Return the messages with these labels that have arrived so far."""
        found = (it for it in self.history.events if it.get("label") in labels)
        return [it for it in found if it["time"] <= self.violation.time]

    def scrubbing_nodes(self, until: float = inf) -> set[str]:
        """Return the nodes whose scrub has looked for a source, to repair a copy."""
        return {it["from"] for it in self.messages("verify_segment") if it["time"] <= until}

    def has_move(self, *names: str) -> bool:
        """Return whether there has been a move of one of these kinds."""
        moves = self.history.moves
        return any(move[0] in names and time <= self.violation.time for time, move in moves)

    def restarts(self, node: str | None, server: str) -> list[int]:
        """Return the times at which a server has lost its memory."""
        times = [
            time
            for time, move in self.history.moves
            if move == ("kill", node, server) or (move[0] in NODE_STOPS and move[1] == node)
        ]
        boots = [it for it in self.history.events if it["kind"] == "ready" and it["node"] == node]
        times += (event["time"] for event in boots[1:])
        return [time for time in times if time <= self.violation.time]

    def nodes_apart_from(self, node: str) -> set[str]:
        """Return the nodes that are down, or cut off from a node."""
        down, cut = set[str](), set[str]()
        for time, move in self.history.moves:
            match move if time <= self.violation.time else ():
                case "crash" | "blackout", str(other):
                    down.add(other)
                case "start" | "restart" | "wipe", str(other):
                    down.discard(other)
                case ("outage",):
                    down.clear()
                case "isolate", str(other):
                    cut.update(self.history.setup.names if other == node else [other])
                case "cut", str(one), str(other) if node in {one, other}:
                    cut.update((one, other))
                case ("mend",):
                    cut.clear()
                case _:
                    pass
        rest = (it["time"] for it in self.history.events if it["kind"] == "rest")
        return set() if any(time < self.violation.time for time in rest) else down | cut

    def listed_at(self, time: int) -> list[Segment]:
        """Return the segments that the control plane has listed at any moment of a millisecond."""
        earlier = [it for it in self.history.commands if it.time < time][-1:]
        then = (it for it in self.history.commands if it.time == time)
        return [segment for command in (*earlier, *then) for segment in command.audit]

    def brokers_with_an_old_ring(self) -> set[str]:
        """Return the nodes that began to boot before the topic moved, and their broker after."""
        moved_at = [it.time for it in self.commands() if it.name == "extract_topic"]
        events = [it for it in self.history.events if it["time"] <= self.violation.time]
        boots = {it["node"]: it["time"] for it in events if it["kind"] == "boot"}
        found = set()
        for node in self.history.setup.names:
            node_at = boots.get(node, 0)
            broker_at = max(self.restarts(node, "broker"), default=0)
            if any(node_at <= time <= broker_at for time in moved_at) and node_at < broker_at:
                found.add(node)
        return found | self._booting_at_a_new_ring(events) if moved_at else found

    @staticmethod
    def _booting_at_a_new_ring(events: list[Fields]) -> set[str]:
        """Return the nodes during whose last boot the ring was written, even in one millisecond."""
        booting, found = set[str](), set[str]()
        for event in events:
            if event["kind"] == "boot":
                booting.add(event["node"])
                found.discard(event["node"])
            elif event["kind"] == "ready":
                booting.discard(event["node"])
            elif event["kind"] == "command" and event["name"] == "advance":
                found |= booting
        return found

    def has_started_blind(self, node: str | None) -> bool:
        """Return whether a node's broker has restarted, and could not read the topic's vnode."""
        answered = [it["time"] for it in self.messages("query.reply") if it["node"] == node]
        is_unanswered = any(it not in answered for it in sorted(self.restarts(node, "broker"))[-1:])
        has_vnodes = self.history.setup.settings.get("log_vnodes", 1) > 1
        return has_vnodes and (is_unanswered or node in self.brokers_with_an_old_ring())

    def unheard_splits(self) -> list[Command]:
        """Return each fence for the topic's move whose sender then gossiped nothing for a lease."""
        gossip = self.messages(*GOSSIP)
        return [
            fence
            for fence in self.commands()
            if fence.name == "begin_migration"
            and not any(
                it["from"] == fence.sender and fence.time < it["time"] < fence.time + LEASE_MS
                for it in gossip
            )
        ]

    def audited(self) -> Iterator[tuple[int, Segment]]:
        """Yield each segment of the harmed range with its copies, at each time of an audit."""
        for time, segments in self.history.audits:
            for segment in segments:
                if segment.range == self.violation.range:
                    yield time, segment

    def seals(self) -> Iterator[tuple[Command, Segment]]:
        """Yield each command that has sealed a segment, and that segment with its copies then."""
        for command in self.commands():
            if command.about and command.about.end is None:
                for segment in command.audit:
                    if segment.id == command.about.id and segment.end is not None:
                        yield command, segment

    def removals(self) -> Iterator[tuple[Command, Segment]]:
        """Yield each command that has removed a segment of the harmed range, and that segment."""
        for command in self.commands():
            for segment in command.removed:
                if segment.range == self.violation.range:
                    yield command, segment

    def has_refreshed(self, node: str, after: int, before: int) -> bool:
        """Return whether a node has certainly read the control plane between two times.

        Several reads at one time have been held up, so their node may have given up on them.
        """
        messages = [it for it in self.history.events if it["kind"] == "message"]
        between = [it for it in messages if after < it["time"] < before]
        links = Counter((it["time"], it["from"], it["node"], it["label"]) for it in between)
        return any(
            links[time, node, CONTROL_PLANE, "query"] == 1
            and links[time, CONTROL_PLANE, node, "query.reply"] == 1
            for time, *_ in list(links)
        )

    def missed_removals(self) -> Iterator[tuple[str, Segment]]:
        """Yield each node that may never have seen a segment sealed before it was removed."""
        for removal, segment in self.removals():
            for seal in (command for command, it in self.seals() if it.id == segment.id):
                for node in self.history.setup.names:
                    has_forgotten = any(it >= seal.time for it in self.restarts(node, "broker"))
                    if not (has_forgotten or self.has_refreshed(node, seal.time, removal.time)):
                        yield node, segment

    def first_primary(self, segment: Segment) -> str:
        """Return the primary that a segment had while it was active."""
        listings = (it for command in self.commands() for it in command.changed)
        return next(it for it in listings if it.id == segment.id).replicas[0]

    def pages_past_a_seal(self) -> Iterator[tuple[Page, Segment, Segment]]:
        """Yield each page that has moved the consumer past the end of the segment that served it.

        Each comes with that segment as its node saw it, and as it was really sealed. Only the
        records between those ends can be harmed, and a cursor behind one of them.
        """
        sealed = {segment.id: segment for _, segment in self.seals()}
        pages, place = self.violation.pages, self.place
        if (last := self.violation.cursor_page) and self.violation.error == "invalid_position":
            pages, place = (last,), self.history.records[last.values[-1]].delivered
        for page in pages:
            for seen in page.view if page.values else ():
                real = sealed.get(seen.id)
                served = seen.end or page.ends.get(seen.range, 0)
                if real and place and (real.end or 0) <= place.offset < served:
                    yield page, seen, real
