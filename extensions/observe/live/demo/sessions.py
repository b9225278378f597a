"""One client's connection to a demo node: framing, login, and the basic requests.

These are the requests that all protocol generations have in common.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from hmac import compare_digest
from secrets import token_urlsafe
from typing import Any

from malachi_model.extensions.observe.live import frames
from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.connections import Address
from malachi_model.extensions.observe.live.demo.groups import Membership
from malachi_model.extensions.observe.live.demo.real_time import TICK, RequestError, RunningCluster
from malachi_model.extensions.observe.live.frames import ApiKey, Fields, FrameError
from malachi_model.spec.vocabulary import Millis, Record, TopicName

FRAME_BYTES = 16 << 20
DEFAULT_PAGE, LARGEST_PAGE, LARGEST_WINDOW, LONGEST_WAIT_MS = 100, 1000, 10_000, 30_000
FIRST_FRAME: Mapping[int, str] = {ApiKey.AUTH: "", ApiKey.MTLS_AUTH: "mtls_auth_disabled"}
"""For each kind of login request, the reason for which it is refused; empty if it is allowed."""
POLL = 0.01
"""The interval in seconds at which a waiting reader polls for records."""

Handler = Callable[[Fields], Awaitable[Fields | None]]
"""Handles a request and returns its response, or None if it has none. Raises RequestError."""


@dataclass(slots=True)
class Shared:
    """The state that all demo nodes share."""

    cluster: RunningCluster
    login: tuple[str, str] | None
    """The user name and the password that clients must give; None accepts any login."""
    addresses: dict[str, Address] = field(default_factory=dict)
    """The address of each node, by the name of its frontend."""
    groups: defaultdict[tuple[str, str], Membership] = field(
        default_factory=lambda: defaultdict(Membership)
    )


class DemoSession:
    """Serves one client connection of a demo node, and answers its requests in order."""

    def __init__(self, shared: Shared, front: str, writer: asyncio.StreamWriter) -> None:
        self.shared, self.cluster, self.front = shared, shared.cluster, front
        self._writer = writer
        self._tasks: dict[asyncio.Task[None], None] = {}
        self.correlation = 0
        """The correlation id of the request that is being handled."""
        self._handlers: Mapping[int, Handler] = {}
        """The handler for each API key; empty until the login has succeeded."""

    def handlers(self) -> dict[int, Handler]:
        """Return the handlers that all kinds of session share, by API key."""
        return {ApiKey.CREATE_TOPIC: self._create_topic, ApiKey.LEAVE_GROUP: self._leave_group}

    def refusal_of(self, key: int) -> str:
        """Return why a logged-in client may not use an API key, or an empty string if it may."""
        return "" if key in self._handlers else "unknown_api_key"

    def start_task(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a background task that is cancelled when the connection closes."""
        task = asyncio.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._on_task_done)
        return task

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        """Forget a finished task; if it raised anything but an OSError, stop the cluster."""
        del self._tasks[task]
        error = None if task.cancelled() else task.exception()
        if error and not isinstance(error, OSError) and not self.cluster.crash.done():
            self.cluster.crash.set_exception(error)

    def close(self) -> None:
        """Close the connection and cancel its background tasks."""
        self._writer.close()
        for each in self._tasks:
            each.cancel()

    async def send(self, frame: bytes) -> None:
        """Send a frame to the client. If the node is paused, first wait until it resumes."""
        await self.wait_while_paused()
        self._writer.write(frame)
        await self._writer.drain()

    async def wait_while_paused(self) -> None:
        """Wait while the node is paused."""
        while self.front in self.cluster.halted:  # noqa: ASYNC110 - the cluster has no events
            await asyncio.sleep(TICK)

    async def serve(self, reader: asyncio.StreamReader) -> None:
        """Answer frames until either side ends the connection."""
        with suppress(asyncio.IncompleteReadError):
            while True:
                size = int.from_bytes(await reader.readexactly(frames.LENGTH.size))
                if size > FRAME_BYTES:
                    await self.send(frames.error_frame(0, "frame_too_large"))
                    return
                body = await reader.readexactly(size)
                await self.wait_while_paused()
                if answer := await self._answer(body):
                    await self.send(answer)
                if not self._handlers:
                    return  # the first frame was not a successful login

    async def _answer(self, body: bytes) -> bytes | None:
        """Handle one request, and return the frame of its response if it has one."""
        self.correlation = 0
        try:
            key, self.correlation, payload = frames.split_frame(frames.REQUEST, body)
            if refusal := self._why_refused(key):
                return frames.error_frame(self.correlation, refusal)
            request_layout, response_layout = frames.LAYOUTS[key]
            handler = self._handlers.get(key, self._log_in)
            answer = await handler(frames.decode_payload(request_layout, payload))
        except FrameError:
            return frames.error_frame(self.correlation, "malformed_request")
        except RequestError as error:
            return frames.error_frame(self.correlation, str(error))
        if answer is None:
            return None
        return frames.success_frame(response_layout, self.correlation, answer)

    def _why_refused(self, key: int) -> str:
        """Return why a request is refused, such as a missing login, or an empty string."""
        if self._handlers:
            return self.refusal_of(key)
        return FIRST_FRAME.get(key, "auth_required")

    async def _log_in(self, request: Fields) -> Fields:
        """Check the client's credentials, and enable the other requests. Raises RequestError."""
        given, login = ascii((request["user"], request["password"])), self.shared.login
        if login is not None and not compare_digest(given, ascii(login)):
            raise RequestError("invalid_credentials")
        self._handlers = self.handlers()
        return {"token": token_urlsafe()}

    async def _create_topic(self, request: Fields) -> Fields:
        """Create the topic that a request names."""
        self.cluster.create_topic(self.front, topic_of(request))
        return {}

    async def _leave_group(self, request: Fields) -> Fields:
        """Remove a member from its consumer group."""
        group, active = self.group_of(request)
        group.leave(request["member"] or "", active)
        return {}

    def group_of(self, request: Fields) -> tuple[Membership, list[int]]:
        """Return the request's consumer group, created if new, and the topic's active ranges."""
        topic = topic_of(request)
        active: list[int] = [each.seq for each in self.cluster.active_ranges(topic)]
        return self.shared.groups[topic, request["group"] or ""], active

    async def long_poll(self, wait_ms: int, read: Callable[[], Fields], records: str) -> Fields:
        """Return the first page whose field named `records` is not empty, or else the last one."""
        deadline = monotonic() + min(wait_ms, LONGEST_WAIT_MS) / 1000
        while True:
            page = read()
            if page[records] or monotonic() >= deadline:
                return page
            await asyncio.sleep(POLL)
            await self.wait_while_paused()


def topic_of(request: Fields) -> TopicName:
    """Return the topic that a request names."""
    return TopicName((request["topic"] or "").encode(errors="backslashreplace").decode())


def page_size(request: Fields) -> int:
    """Return the page size for a request: its `max` or the default, at most `LARGEST_PAGE`."""
    return int(min(request["max"] or DEFAULT_PAGE, LARGEST_PAGE))


def record_from_wire(fields: Fields) -> Record:
    """Convert a record from the wire format to the cluster's. Raises RequestError."""
    headers = tuple((each["name"], each["value"]) for each in fields["headers"])
    if any(None in each for each in headers):
        raise RequestError("malformed_request")
    return Record(fields["key"], fields["value"], headers, Millis(fields["timestamp"]))


def record_to_wire(record: Record) -> Fields:
    """Convert a record of the cluster to the wire format, without its serial number."""
    headers = [{"name": name, "value": value} for name, value in record.headers[:-1]]
    return {
        "key": record.key,
        "value": record.value,
        "timestamp": record.timestamp,
        "headers": headers,
    }
