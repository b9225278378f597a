"""Carries a node's messages to another node, and watches whether that node is alive.

The protocol tolerates lost messages. So a link never makes its node wait, and never sends a line
again: it drops what it cannot deliver.
"""

import asyncio
import time
from contextlib import closing, suppress

from malachi_model.checker.runtime.wire import HOST, Envelope

MOST_QUEUED_BYTES = 32 * 2**20
SUSPECT_AFTER = 3
"""Unanswered pings. Because they are counted and not timed, a node's own pause accuses nobody."""


class Link:
    """One direction between two nodes. Replies come through the other node's link."""

    def __init__(self, hello: Envelope, port: int) -> None:
        self._hello, self._port = hello, port
        self._queued = bytearray()
        self._has_queued = asyncio.Event()
        self.unanswered_pings = 0
        self.broken_at = 0.0
        """When the connection last broke, in milliseconds."""

    @property
    def is_suspected(self) -> bool:
        """Whether the other node seems to be dead."""
        return self.unanswered_pings >= SUSPECT_AFTER

    def send(self, line: bytes) -> None:
        """Queue a line, unless the other node is too far behind."""
        if len(self._queued) < MOST_QUEUED_BYTES:
            self._queued += line
            self._has_queued.set()

    async def run(self) -> None:
        """Connect whenever there is something to send."""
        while True:
            await self._has_queued.wait()
            with suppress(OSError):
                await self._send_until_closed()
            self._take_queued()
            # A broken connection reveals a crash sooner than pings do.
            self.unanswered_pings = SUSPECT_AFTER
            self.broken_at = time.time() * 1000

    async def _send_until_closed(self) -> None:
        reader, writer = await asyncio.open_connection(HOST, self._port)
        with closing(writer):
            writer.write(self._hello.line())
            writing = asyncio.create_task(self._write_queued(writer))
            try:
                await reader.read()
            finally:
                writing.cancel()

    async def _write_queued(self, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while await self._has_queued.wait():
                writer.write(self._take_queued())
                await writer.drain()

    def _take_queued(self) -> bytearray:
        taken, self._queued = self._queued, bytearray()
        self._has_queued.clear()
        return taken
