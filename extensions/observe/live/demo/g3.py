"""A demo node for the generations G3 and G4, in which clients talk to primaries.

It serves routing tables, streams to and from a range's primary, and members of consumer groups.

A client loads the routing table, and opens a stream at the primary of a range. The node then pushes
acknowledgements or pages on that stream. When the range is split or gets another primary, the node
pushes `MOVED`, and the client has to load the routes again.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from hashlib import sha256
from itertools import accumulate, count, takewhile

from malachi_model.extensions.observe.live import frames
from malachi_model.extensions.observe.live.demo import sessions
from malachi_model.extensions.observe.live.demo.groups import SESSION_MS
from malachi_model.extensions.observe.live.demo.real_time import BITS, BROKERS, RequestError
from malachi_model.extensions.observe.live.demo.sessions import LARGEST_WINDOW, DemoSession, Handler
from malachi_model.extensions.observe.live.frames import ApiKey, Fields, Push, Start
from malachi_model.extensions.observe.live.positions import decode_token, encode_token
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.hashing import position_of
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Cursor, Group, Offset, Range, RangeId, Sequence, State

WINDOW = {"appends": 64, "bytes": 16 << 20}
DEAD = 2
"""The status of a broker that is down. A live one has 0."""
BEGINNING = Cursor(0, Offset(0))


@dataclass(slots=True)
class Producer:
    """The server's state of one producer stream."""

    correlation: int
    range_id: RangeId
    window: Fields
    segment: int | None
    """The segment that the stream writes to; None until its first append has opened one."""
    sequence: int = 0
    answered: int = 0
    """The sequence number below which every append of this stream has been answered."""
    ended: dict[int, str] = field(default_factory=dict)
    """The results of the appends that finished out of order, by sequence number.

    A result is an error, or an empty string for success.
    """


@dataclass(slots=True)
class ConsumerStream:
    """The server's state of one consumer stream."""

    correlation: int
    range_id: RangeId
    window: int
    unacknowledged: list[tuple[Cursor, int]] = field(default_factory=list)
    """The end cursor and the record count of each page that is not yet acknowledged."""


def with_version(key: ApiKey, fields: Fields) -> Fields:
    """Return a response with its `version` field set to a hash of the response itself."""
    payload = frames.LAYOUTS[key][1].write({**fields, "version": 0})
    return {**fields, "version": int.from_bytes(sha256(payload).digest()[:8])}


class G3Session(DemoSession):
    """A client connection that is served in protocol generation G3: API keys 1, 7 and 24 to 34."""

    fetch_key, open_consume_key = ApiKey.FETCH_RANGE, ApiKey.OPEN_CONSUME
    push_layout = frames.PUSH

    def __init__(self, shared: sessions.Shared, front: str, writer: asyncio.StreamWriter) -> None:
        super().__init__(shared, front, writer)
        self._streams: dict[int, Producer | ConsumerStream] = {}
        self._numbers = count(1)

    def handlers(self) -> dict[int, Handler]:
        """Return the handler for each API key."""
        return super().handlers() | {
            ApiKey.CLUSTER_STATE: self._answer_cluster_state,
            ApiKey.TOPIC_ROUTES: self._answer_topic_routes,
            ApiKey.OPEN_STREAM: self._open_stream,
            ApiKey.APPEND: self._append,
            ApiKey.CLOSE_STREAM: self._close_stream,
            self.open_consume_key: self._open_consume,
            ApiKey.CONSUME_ACK: self._on_consume_ack,
            self.fetch_key: self._fetch_range,
            ApiKey.JOIN_GROUP: self._join_group,
            ApiKey.GROUP_HEARTBEAT: self._heartbeat,
            ApiKey.COMMIT_OFFSETS: self._commit,
        }

    # Routes

    async def _answer_cluster_state(self, _: Fields) -> Fields:
        """Answer a request for the brokers and their status."""
        brokers = [
            {"id": BROKERS[front], **address._asdict()}
            | {"status": 0 if self.cluster.is_up(BROKERS[front]) else DEAD}
            for front, address in self.shared.addresses.items()
        ]
        state = {"streams_on": 1, "brokers": brokers, "vnodes": [0]}
        return with_version(ApiKey.CLUSTER_STATE, state)

    async def _answer_topic_routes(self, request: Fields) -> Fields:
        """Answer a request for a topic's routing table."""
        return self._routing_table(request)

    def _routing_table(self, request: Fields) -> Fields:
        """Return a topic's routing table, with its version."""
        topic = sessions.topic_of(request)
        ranges = [
            {
                "range": range_id.seq,
                "key_start": each.key_start,
                "key_end": each.key_end,
                "state": int(each.state is not State.ACTIVE),
                "seg": self._active_segment(range_id),
            }
            for range_id, each in sorted(self.cluster.metadata(topic).ranges.items())
            if range_id.topic == topic
        ]
        return with_version(ApiKey.TOPIC_ROUTES, {"topic": topic, "bits": BITS, "ranges": ranges})

    def _active_segment(self, range_id: RangeId) -> Fields | None:
        """Return the number and the primary of a range's active segment, or None."""
        found = active_segment(self.cluster.metadata(range_id.topic), range_id)
        if found is None or not found[1].replica_set:
            return None
        return {"segment_number": found[0].seq, "primary": found[1].replica_set[0]}

    def _listed_range(self, range_id: RangeId) -> Range:
        """Return a range as the control plane lists it. Raises RequestError."""
        block = self.cluster.metadata(range_id.topic).ranges.get(range_id)
        if block is None:
            raise RequestError("no_such_range")
        return block

    def _serves_range(self, range_id: RangeId) -> bool:
        """Return whether this node serves a range: it must be active and have no other primary."""
        head = self._active_segment(range_id)
        is_own = head is None or head["primary"] == BROKERS[self.front]
        return is_own and self._listed_range(range_id).state is State.ACTIVE

    def _requested_range(self, request: Fields) -> RangeId:
        """Return the requested range. Raises RequestError if the client's route is out of date."""
        if request["routes_version"] != self._routing_table(request)["version"]:
            raise RequestError("stale_routes")
        range_id = RangeId(sessions.topic_of(request), Sequence(request["range"]))
        if not self.cluster.can_serve(self.front, range_id):
            raise RequestError("no_such_range")
        if not self._serves_range(range_id):
            raise RequestError("moved")
        return range_id

    # Streams

    async def _push(self, correlation: int, kind: Push, number: int, **fields: object) -> None:
        """Push a frame to the client on a stream."""
        push = {"kind": kind, "stream": number, **fields}
        await self.send(frames.success_frame(self.push_layout, correlation, push))

    async def _end_if_moved(self, number: int) -> None:
        """End a stream if this node no longer serves its range, or a producer's segment rolled."""
        if (stream := self._streams.get(number)) is None:
            return
        range_id, is_rolled = stream.range_id, False
        if isinstance(stream, Producer):
            segment = (self._active_segment(range_id) or {}).get("segment_number")
            is_rolled = stream.segment not in {None, segment}
            stream.segment = segment
        if self._serves_range(range_id) and not is_rolled:
            return
        del self._streams[number]
        targets = [
            {"range": each.seq, "seg": self._active_segment(each)}
            for each in self.cluster.active_ranges(range_id.topic)
            if range_id in (each, *self._listed_range(each).parents)
        ]
        reason = "sealed" if self._listed_range(range_id).state is State.ACTIVE else "retired"
        version = self._routing_table({"topic": range_id.topic})["version"]
        moved = {"reason": reason, "routes_version": version, "targets": targets}
        await self._push(stream.correlation, Push.MOVED, number, **moved)

    async def _close_stream(self, request: Fields) -> Fields:
        """Close the stream that a request names. Raises RequestError."""
        if self._streams.pop(request["stream"], None) is None:
            raise RequestError("unknown_stream")
        return {}

    # Appends

    async def _open_stream(self, request: Fields) -> Fields:
        """Open a producer stream to a range. Raises RequestError."""
        range_id, number = self._requested_range(request), next(self._numbers)
        if request["codec"]:
            raise RequestError("unsupported_codec")
        window = {name: min(most, request[f"window_{name}"]) for name, most in WINDOW.items()}
        segment = (self._active_segment(range_id) or {}).get("segment_number")
        self._streams[number] = Producer(self.correlation, range_id, window, segment)
        version = request["routes_version"]
        return {"stream": number, "segment": segment or 0, "routes_version": version, **window}

    async def _append(self, request: Fields) -> None:
        """Start to store a producer's next batch. One that is out of sequence ends the stream."""
        number, sequence = request["stream"], request["sequence"]
        await self._end_if_moved(number)
        if not isinstance(stream := self._streams.get(number), Producer):
            raise RequestError("unknown_stream")
        if sequence != stream.sequence:
            del self._streams[number]
            reason = "sequence_gap" if sequence > stream.sequence else "sequence_repeat"
            await self._acknowledge(number, stream, [{"sequence": sequence, "reason": reason}])
            return
        records = [sessions.record_from_wire(each["record"]) for each in request["batch"]]
        answer = asyncio.get_running_loop().create_future()
        if refusal := next(self._refusal_reasons(stream, request["batch"]), None):
            answer.set_result(refusal)
        else:
            answer = self.cluster.produce(self.front, stream.range_id.topic, records)
        stream.sequence += 1
        self.start_task(self._answer_append(number, stream, sequence, answer))

    def _refusal_reasons(self, stream: Producer, batch: list[Fields]) -> Iterator[str]:
        """Yield each reason to refuse a batch on a producer stream."""
        block = self._listed_range(stream.range_id)
        in_flight = stream.sequence - stream.answered - len(stream.ended)
        if in_flight >= stream.window["appends"]:
            yield "window_exceeded"
        size = sum(1 + len(frames.RECORD.write(each["record"])) for each in batch)
        if size > stream.window["bytes"]:
            yield "window_exceeded"
        for entry in batch:
            if entry["flags"]:
                yield "tombstone_unsupported"
            position = position_of(entry["record"]["key"], 1 << BITS)
            if not block.key_start <= position < block.key_end:
                yield "key_outside_range"

    async def _answer_append(
        self, number: int, stream: Producer, sequence: int, answer: asyncio.Future[str]
    ) -> None:
        """Wait for an append's result, and acknowledge the finished appends in sequence order."""
        stream.ended[sequence] = await answer
        errors = []
        await self.wait_while_paused()
        while stream.answered in stream.ended:
            if reason := stream.ended.pop(stream.answered):
                errors.append({"sequence": stream.answered, "reason": reason})
            stream.answered += 1
        await self._acknowledge(number, stream, errors)
        await self._end_if_moved(number)

    async def _acknowledge(self, number: int, stream: Producer, errors: list[Fields]) -> None:
        """Push an acknowledgement with the number of answered appends and the given errors."""
        ack = {"n": stream.answered, "errors": errors, **stream.window}
        await self._push(stream.correlation, Push.APPEND_ACK, number, **ack)

    # Reads

    def _lineage(self, range_id: RangeId) -> tuple[RangeId, ...]:
        """Return the ancestors of a range, followed by the range itself."""
        return (*self._listed_range(range_id).parents, range_id)

    def _cursor_of(self, range_id: RangeId, token: bytes) -> Cursor:
        """Convert a client's position token to a cursor in a range. Raises RequestError.

        The token must come from the range itself, or from an ancestor that covers all its keys.
        """
        number, (source, offset) = decode_token(token, range_id.topic) or (-1, BEGINNING)
        issuer, sources = RangeId(range_id.topic, Sequence(number)), self._lineage(range_id)
        if issuer in sources:
            wide, narrow = self._listed_range(issuer), self._listed_range(range_id)
            issuer_sources = self._lineage(issuer)
            is_within = wide.key_start <= narrow.key_start and narrow.key_end <= wide.key_end
            if is_within and source < len(issuer_sources):
                # The token's index is into the issuer's ancestors. Convert it to this range's.
                return Cursor(sources.index(issuer_sources[source]), Offset(offset))
        raise RequestError("invalid_position")

    def _start_cursor(self, range_id: RangeId, request: Fields) -> Cursor:
        """Return the cursor at which a request asks to start reading. Raises RequestError."""
        start = request["start"]
        # The lowest bit says that the client accepts uncompressed pages, the only kind here.
        if not request["accept"] & 1:
            raise RequestError("unsupported_codec")
        if start["kind"] == Start.TOKEN:
            position = self._cursor_of(range_id, start["token"])
            if self.cluster.is_past_the_end(range_id, position):
                raise RequestError("invalid_position")
            return position
        if start["kind"] == Start.LATEST:
            end = self.cluster.end_offset(self.front, range_id)
            return Cursor(len(self._listed_range(range_id).parents), Offset(end))
        if start["kind"] == Start.COMMIT:
            found = self.cluster.commits_of(self.front, range_id.topic, Group(start["group"] or ""))
            if isinstance(cursor := found.get(range_id), Cursor):
                return cursor
        return BEGINNING

    def _read_page(self, range_id: RangeId, cursor: Cursor, most: int, most_bytes: int) -> Fields:
        """Read a page in the wire format: at most `most` records, and about `most_bytes`."""
        page, origins = self.cluster.read_page(self.front, range_id, cursor, most)
        sizes = accumulate((len(each.value) for each in page.records), initial=0)
        fitting = max(1, len(list(takewhile(lambda size: size < most_bytes, sizes))))
        if fitting < len(page.records):
            # Read again rather than cut the page, so that its cursor fits its records.
            page, origins = self.cluster.read_page(self.front, range_id, cursor, fitting)
        sources = self._lineage(range_id)
        after = page.cursor if isinstance(page.cursor, Cursor) else BEGINNING
        ends = [self.cluster.end_offset(self.front, each) for each in sources[after.source :]]
        entries = [
            {"pos": {"source": sources.index(origin), "offset": each.offset}}
            | {"flags": 0, "record": sessions.record_to_wire(each)}
            for each, origin in zip(page.records, origins, strict=True)
        ]
        is_exact = all(each.offsets and each.source_range_id == range_id for each in page.skips)
        return {
            "next": encode_token(range_id.topic, range_id.seq, after),
            "ack": after._asdict(),
            "skip": 0,
            "backlog": max(0, sum(ends) - after.offset),
            "expired": sum(each.offsets or 0 for each in page.skips),
            "exact": int(is_exact),
            "batch": entries,
        }

    async def _fetch_range(self, request: Fields) -> Fields:
        """Answer a fetch request, and wait up to `wait_ms` for records."""
        range_id = self._requested_range(request)
        cursor = self._start_cursor(range_id, request)

        def poll() -> Fields:
            """Return a page; raise RequestError if the range has moved."""
            if not self._serves_range(range_id):
                raise RequestError("moved")
            most = sessions.page_size(request)
            return self._read_page(range_id, cursor, most, request["max_bytes"])

        return {"page": await self.long_poll(request["wait_ms"], poll, "batch")}

    async def _open_consume(self, request: Fields) -> Fields:
        """Open a consumer stream on a range, and start pushing pages to it."""
        range_id, number = self._requested_range(request), next(self._numbers)
        cursor = self._start_cursor(range_id, request)
        stream = ConsumerStream(self.correlation, range_id, min(request["window"], LARGEST_WINDOW))
        self._streams[number] = stream
        self.start_task(self._push_pages(number, stream, cursor, request))
        return {"stream": number, "token": encode_token(range_id.topic, range_id.seq, cursor)}

    async def _push_pages(
        self, number: int, stream: ConsumerStream, cursor: Cursor, request: Fields
    ) -> None:
        """Push pages whenever a stream's window has room, and end it if its range moves."""
        while number in self._streams:
            await asyncio.sleep(sessions.POLL)
            await self.wait_while_paused()
            await self._end_if_moved(number)
            room = stream.window - sum(size for _, size in stream.unacknowledged)
            if room < 1 or number not in self._streams:
                continue
            most = min(room, sessions.page_size(request))
            try:
                page = self._read_page(stream.range_id, cursor, most, request["max_bytes"])
            except RequestError:
                continue
            cursor = Cursor(**page["ack"])
            if page["batch"] or page["expired"]:
                stream.unacknowledged.append((cursor, len(page["batch"])))
                await self._push(stream.correlation, Push.RECORDS, number, page=page)

    async def _on_consume_ack(self, request: Fields) -> None:
        """Drop the pages that a consumer acknowledges from its window, and resize the window."""
        if not isinstance(stream := self._streams.get(request["stream"]), ConsumerStream):
            raise RequestError("unknown_stream")
        reached = Cursor(**request["pos"])
        stream.unacknowledged = [each for each in stream.unacknowledged if each[0] > reached]
        stream.window = min(request["window"] or stream.window, LARGEST_WINDOW)

    # Groups

    async def _join_group(self, request: Fields) -> Fields:
        """Add a member to its group, and return the ranges that are assigned to it."""
        self.cluster.metadata(sessions.topic_of(request))  # raises if there is no such topic
        group, active = self.group_of(request)
        ranges = group.join(request["member"] or "", active)
        return {"generation": group.generation, "session_ms": SESSION_MS, "ranges": ranges}

    async def _heartbeat(self, request: Fields) -> Fields:
        """Renew a member's session and return its ranges. Raises RequestError if it is unknown."""
        group, active = self.group_of(request)
        group.rebalance(active)
        if (request["member"] or "") not in group.heard:
            raise RequestError("unknown_member")
        return await self._join_group(request)

    async def _commit(self, request: Fields) -> Fields:
        """Commit a group member's positions. Raises RequestError unless it holds their ranges."""
        group, active = self.group_of(request)
        member, topic = request["member"] or "", sessions.topic_of(request)
        tokens = {RangeId(topic, each["range"]): each["token"] for each in request["positions"]}
        group.rebalance(active)
        if refusal := group.why_refused(
            member, request["generation"], [each.seq for each in tokens]
        ):
            raise RequestError(refusal)
        positions = {
            range_id: self._cursor_of(range_id, token) for range_id, token in tokens.items()
        }
        self.cluster.commit(self.front, topic, Group(request["group"] or ""), Map(positions))
        group.join(member, active)
        return {}


class G4Session(G3Session):
    """A connection in generation G4, in which the API keys 39 and 40 replace 29 and 31."""

    fetch_key, open_consume_key = ApiKey.FETCH_STORED, ApiKey.OPEN_CONSUME_STORED
    push_layout = frames.STORED_PUSH
