"""The clients for the generations G3 and G4 of Malachi's client protocol.

A client routes each key to a range, and talks to that range's primary.

The routing table is cached. After any error it is dropped and loaded again, which is how the client
follows a failover or a split. A *token* is the server's opaque form of a read position. A node is
*silent* if it leaves calls unanswered, as a paused one does.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import NamedTuple

from malachi_model.checker.support.values import grouped
from malachi_model.extensions.observe.histories.native import START, UNKNOWN
from malachi_model.extensions.observe.live import clients, connections
from malachi_model.extensions.observe.live.appends import NOT_STORED, AppendStream
from malachi_model.extensions.observe.live.clients import (
    AUDITOR,
    GROUP,
    NO_TOPIC,
    WHOLE,
    TopicReader,
)
from malachi_model.extensions.observe.live.clock import monotonic, wait_for_event
from malachi_model.extensions.observe.live.connections import LiveNode, RefusedError, UnsentError
from malachi_model.extensions.observe.live.frames import ApiKey, Fields, Start
from malachi_model.extensions.observe.live.history_recorder import HistoryRecorder, history_records
from malachi_model.extensions.observe.live.positions import BEGINNING, decode_token
from malachi_model.extensions.observe.live.waiting_calls import STUCK_SECONDS
from malachi_model.reference.hashing import position_of

ALIVE = ACTIVE = 0
SILENT = "the primary does not answer"
PAGE_BYTES = 1 << 20
UNCOMPRESSED = 1
"""The value of `accept` that asks for uncompressed pages."""
NOT_COMMITTED = frozenset(
    {
        *("unknown_member", "not_assigned", "stale_generation", "not_owner"),
        *("invalid_position", "permission_denied"),
    }
)


class Route(NamedTuple):
    """An active range, with its key positions and its primary."""

    number: int
    keys: range
    primary: LiveNode | None
    """The range's primary; None while it has no segment, in which case any node may be asked."""


@dataclass(frozen=True, slots=True)
class Routes:
    """The routing table of the topic: its active ranges and its version."""

    version: int
    bits: int
    ranges: tuple[Route, ...]

    def route_for(self, key: bytes) -> Route:
        """Return the route of the range that owns a key. Raises UnsentError if there is none."""
        position = position_of(key, 1 << self.bits)
        for each in self.ranges:
            if position in each.keys:
                return each
        raise UnsentError("no active range has the key")


class G3(clients.TopicClient):
    """The client for protocol generation G3, which uses the API keys 24 to 34."""

    names_primaries = True
    fetch_key, open_consume_key = ApiKey.FETCH_RANGE, ApiKey.OPEN_CONSUME

    def __init__(self, nodes: connections.Nodes, recorder: HistoryRecorder) -> None:
        super().__init__(nodes, recorder)
        self._brokers: dict[str | None, LiveNode] = {}
        self._routes: Routes | None = None
        self._loaded_at = 0.0
        self._loading: asyncio.Event | None = None
        """Is set when the latest request for the routes ends; None if nobody should wait for it."""
        self._streams: dict[tuple[LiveNode, int], AppendStream] = {}
        self._committed: set[tuple[LiveNode, int]] = set()
        """The pairs (node, range) for which the node has acknowledged a commit in the range."""

    # Routes

    async def discover_brokers(self, node: LiveNode) -> list[LiveNode]:
        """Ask a node for the cluster's nodes, use them in the run, and return the live ones."""
        brokers = (await node.ask(ApiKey.CLUSTER_STATE))["brokers"]
        alive = []
        for broker in brokers:
            if broker["host"] and broker["port"]:
                host = broker["host"].encode("ascii", "backslashreplace").decode()
                self._brokers[broker["id"]] = self.nodes.node_at(
                    connections.Address(host, broker["port"])
                )
            elif len(brokers) == 1:
                # A single node need not advertise an address: it is the one that answered.
                self._brokers[broker["id"]] = node
            if broker["status"] == ALIVE and broker["id"] in self._brokers:
                alive.append(self._brokers[broker["id"]])
        self.nodes.in_use = list(dict.fromkeys(self._brokers.values())) or self.nodes.in_use
        return alive

    async def get_routes(self) -> Routes:
        """Return the cached routing table, loading it if there is none. Raises CallError."""
        # A paused primary returns no error that would make us look for its successor.
        is_old = monotonic() - self._loaded_at >= STUCK_SECONDS
        if self._routes and is_old and any(map(self.is_skipped, self._routes.ranges)):
            self._routes = None
        # One client loads the routes, and the others wait for it.
        while self._routes is None:
            loading = self._loading
            if loading is None or loading.is_set():
                self._routes = await self._load_routes()
                self._loaded_at = monotonic()
            elif not await wait_for_event(loading, STUCK_SECONDS) and loading is self._loading:
                self._loading = None  # the node that was asked may be paused, so ask another
        return self._routes

    async def _load_routes(self) -> Routes:
        """Ask the next node for the routing table. Raises CallError."""
        loading = self._loading = asyncio.Event()
        try:
            await self.recorder.throttle()
            node = self.nodes.next_node()
            with self.recorder.waiting_for(node):
                await self.discover_brokers(node)
                table = await node.ask(ApiKey.TOPIC_ROUTES, topic=self.topic)
        finally:
            loading.set()
        ranges = tuple(
            Route(
                each["range"],
                range(each["key_start"], each["key_end"]),
                each["seg"] and self._brokers.get(each["seg"]["primary"]),
            )
            for each in table["ranges"]
            if each["state"] == ACTIVE
        )
        return Routes(table["version"], table["bits"], ranges)

    def is_skipped(self, route: Route) -> bool:
        """Return whether clients leave out a range for now, because its primary is silent."""
        return self.skips_silent_primaries and bool(route.primary and route.primary.calls.is_silent)

    @contextmanager
    def _drop_routes_on_error(self, routes: Routes) -> Iterator[None]:
        """Discard the cached routes if the block raises CallError."""
        try:
            yield
        except connections.CallError:
            if self._routes is routes:
                self._routes = None
            raise

    def _route_fields(self, routes: Routes, route: Route) -> Fields:
        """Return the fields by which a request names a range."""
        return {"topic": self.topic, "range": route.number, "routes_version": routes.version}

    async def active_ranges(self) -> list[int]:
        """Reload the routes and return the numbers of the active ranges."""
        self._routes = None
        return sorted(each.number for each in (await self.get_routes()).ranges)

    async def primary_of(self, number: int, /) -> LiveNode | None:
        """Return the primary of an active range as the routes name it, or None."""
        routes = await self.get_routes()
        return next((each.primary for each in routes.ranges if each.number == number), None)

    # Appends

    async def produce(self, name: str, records: Sequence[Fields]) -> None:
        """Group the records by range, and send one append to each of these ranges."""
        routes = await self.get_routes()
        batches = grouped((routes.route_for(each["key"]), each) for each in records)
        for route, batch in batches.items():
            node = route.primary or self.nodes.next_node()
            if self.is_skipped(route) and not node.calls.claim_probe():
                raise UnsentError(SILENT)
            asked = {"records": history_records(batch)}
            stream = self._streams.setdefault((node, route.number), AppendStream(node))
            with self._drop_routes_on_error(routes):
                async with self.recorder.record(name, "produce", node, asked, NOT_STORED):
                    await stream.append(self._route_fields(routes, route), batch)

    # Reads

    async def fetch(
        self, name: str, routes: Routes, route: Route, token: bytes | None, most: int, asked: Fields
    ) -> Fields:
        """Fetch the page of records after `token`; on CallError, discard the cached routes.

        `asked` holds the fields to record for the call in the history. Its `cursor` is a function
        that converts the position after the page to the history's cursor.
        """
        node, asked = route.primary or self.nodes.next_node(), {**asked, "range": route.number}
        cursor_of = asked.pop("cursor")
        start = {"kind": Start.EARLIEST if token is None else Start.TOKEN, "token": token}
        limits = {"max": most, "max_bytes": PAGE_BYTES, "wait_ms": 0, "accept": UNCOMPRESSED}
        with self._drop_routes_on_error(routes):
            async with self.recorder.record(name, "consume", node, asked, None) as answer:
                routed = self._route_fields(routes, route)
                response = await node.ask(self.fetch_key, **routed, start=start, **limits)
                page: Fields = response["page"]
                page["records"] = history_records(
                    each["record"] for each in page["batch"][page["skip"] :]
                )
                page["position"] = page["ack"]["source"], page["ack"]["offset"]
                answer.update(records=page["records"], cursor=cursor_of(page["position"]))
                if page["expired"] or not page["exact"]:
                    answer["skipped"] = page["expired"] if page["exact"] else UNKNOWN
        return page

    def new_reader(self, name: str) -> TopicReader:
        """Return a new consumer that reads all ranges in turn, from their beginning."""
        return RangeReader(self, name)

    def new_final_readers(self) -> list[TopicReader]:
        """Return a single reader for the final check, since only primaries serve ranges."""
        return [RangeReader(self, AUDITOR)]

    # The group

    async def consume_in_group(self, name: str, most: int) -> None:
        """Join the group, read and commit a few pages of each assigned range, and leave."""
        node, member = self.nodes.next_node(), {"group": GROUP, "member": "member"}
        assigned = await self.ask(node, ApiKey.JOIN_GROUP, **member)
        try:
            routes = await self.get_routes()
            for route in routes.ranges:
                if route.number in assigned["ranges"] and not self.is_skipped(route):
                    await self._read_and_commit(
                        name, node, assigned["generation"], routes, route, most
                    )
        finally:
            with suppress(connections.CallError):
                await self.ask(node, ApiKey.LEAVE_GROUP, **member)

    async def _read_and_commit(
        self, name: str, node: LiveNode, generation: int, routes: Routes, route: Route, most: int
    ) -> None:
        """Read up to `PAGES` pages of a range from the group's position; commit after each."""
        about = {"group": GROUP, "stream": f"range-{route.number}"}
        token, position = await self._committed_position(name, routes, route, about)
        for _ in range(clients.PAGES):
            asked = {**about, "from": position, "cursor": tuple}
            page = await self.fetch(name, routes, route, token, most, asked)
            if not page["records"]:
                return
            token, position = page["next"], page["position"]
            asked = {**about, "cursor": position}
            async with self.recorder.record(name, "commit", node, asked, NOT_COMMITTED):
                member = {"group": GROUP, "member": "member", "generation": generation}
                positions = [{"range": route.number, "token": token}]
                await node.ask(
                    ApiKey.COMMIT_OFFSETS, topic=self.topic, **member, positions=positions
                )
            self._committed.add((node, route.number))

    async def _committed_position(
        self, name: str, routes: Routes, route: Route, about: Fields
    ) -> tuple[bytes, tuple[int, int] | None]:
        """Fetch the group's committed position in a range, and record that call in the history.

        Returns the server's token and the position in it. Only opening a stream reveals them.
        """
        node = route.primary or self.nodes.next_node()
        start = {"kind": Start.COMMIT, "group": GROUP}
        limits = {"window": 1, "max": 1, "max_bytes": 1, "accept": UNCOMPRESSED}
        with self._drop_routes_on_error(routes):
            async with self.recorder.record(name, "committed", node, about, None) as answer:
                routed = self._route_fields(routes, route)
                opened = await node.ask(self.open_consume_key, **routed, start=start, **limits)
                _, position = decode_token(opened["token"], self.topic) or (0, None)
                # The beginning also means "no commit", which is right for a node that heard none.
                has_commit = position != BEGINNING or (node, route.number) in self._committed
                answer["cursor"] = position if has_commit else None
        with suppress(RefusedError):  # it may have moved meanwhile
            await self.ask(node, ApiKey.CLOSE_STREAM, stream=opened["stream"])
        return opened["token"], position


class G4(G3):
    """The client for protocol generation G4, which reads with the API keys 39 and 40."""

    fetch_key, open_consume_key = ApiKey.FETCH_STORED, ApiKey.OPEN_CONSUME_STORED


class IntervalProgress(NamedTuple):
    """A reader's progress in one interval of keys."""

    keys: range
    token: bytes | None
    said: str
    """The reader's position as the history records it: a range, and a position in that range."""


class RangeReader(TopicReader):
    """A reader that reads all ranges in turn.

    After a split, it continues in the child ranges from its position in the parent. The history
    records all this as one stream of reads, so that the checker sees what happens at a split.
    """

    def __init__(self, client: G3, name: str) -> None:
        super().__init__(name)
        self._client, self._first_name, self._starts = client, name, 1
        self._progress: dict[int, IntervalProgress] = {}
        self._cursor = START

    def _restart(self) -> None:
        """Start over under a new client name. This is for invalid positions, as after a merge."""
        self._starts += 1
        self.name = f"{self._first_name}.{self._starts}"
        self._progress, self._cursor, self.got = {}, START, set()

    def _follow_routes(self, routes: Routes) -> None:
        """Carry the reader's positions over to the current ranges, or else restart its reading."""
        places = {}
        for route in routes.ranges:
            # Find the position in this range, or in an ancestor that had all its keys.
            covering = (
                place
                for number, place in self._progress.items()
                if number <= route.number
                and place.keys.start <= route.keys.start
                and route.keys.stop <= place.keys.stop
            )
            if (place := next(covering, None)) is None and self._progress:
                self._restart()
                self._follow_routes(routes)
                return
            place = place or IntervalProgress(route.keys, None, "")
            places[route.number] = place._replace(keys=route.keys)
        self._progress = places

    async def read(self, most: int, *, is_final: bool = False) -> bool:
        """Read a page of each range, and return whether all were empty.

        With `is_final`, the history marks the last page as the end of the reading if all the others
        are empty.
        """
        try:
            routes = await self._client.get_routes()
        except RefusedError as error:
            if error.word != NO_TOPIC:
                raise
            return await self._read_missing_topic(is_final=is_final)
        if not routes.ranges:
            raise UnsentError("the topic has no active range")
        self._follow_routes(routes)
        served = [route for route in routes.ranges if not self._client.is_skipped(route)]
        if not served:
            raise UnsentError(SILENT)
        is_empty = len(served) == len(routes.ranges)
        for route in served:
            is_last = is_final and is_empty and route is routes.ranges[-1]
            is_empty &= await self._read_range(routes, route, most, is_final=is_last)
        return is_empty

    async def _read_range(self, routes: Routes, route: Route, most: int, *, is_final: bool) -> bool:
        """Read the next page of a range, and return whether the range had nothing left.

        If the node refuses the position, the reader restarts before the error is raised.
        """
        place = self._progress[route.number]

        def advance_cursor(position: tuple[int, int]) -> str:
            """Note the position in this range; return the reader's cursor over all ranges."""
            said = f"{route.number}:{position[0]}.{position[1]}"
            self._progress[route.number] = place._replace(said=said)
            self._cursor = " ".join(
                f"{at}={one.said}" for at, one in sorted(self._progress.items())
            )
            return self._cursor

        asked = {**self._history_fields(is_final=is_final), "cursor": advance_cursor}
        try:
            page = await self._client.fetch(self.name, routes, route, place.token, most, asked)
        except RefusedError as error:
            if error.word == "invalid_position":
                self._restart()
            raise
        self._progress[route.number] = self._progress[route.number]._replace(token=page["next"])
        self.got.update(each["value"] for each in page["records"])
        return not page["records"] and not page["backlog"]

    async def _read_missing_topic(self, *, is_final: bool) -> bool:
        """Record an empty page for a topic that the cluster has forgotten, and return True.

        Raises CallError unless the next node confirms that the topic is missing.
        """
        client, asked = self._client, self._history_fields(is_final=is_final)
        node = client.nodes.next_node()
        async with client.recorder.record(self.name, "consume", node, asked, None) as answer:
            try:
                await node.ask(ApiKey.TOPIC_ROUTES, topic=client.topic)
            except RefusedError as error:
                if error.word != NO_TOPIC:
                    raise
            else:
                raise UnsentError("the nodes disagree on whether the topic exists")
            answer.update(records=[], cursor=self._cursor, error=NO_TOPIC)
        return True

    def _history_fields(self, *, is_final: bool) -> Fields:
        """Return the fields that describe the reader's next call in the history."""
        return {"stream": WHOLE, "from": self._cursor, **({"final": True} if is_final else {})}
