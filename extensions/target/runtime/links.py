"""Carries a node's messages to another node, and watches whether that node is alive.

The protocol tolerates lost messages. So a link never makes its node wait, and never sends a line
again: it drops what it cannot deliver.
"""

import asyncio
import time
from contextlib import closing, suppress

from malachi_model.extensions.target.runtime.wire import HOST, Envelope

MOST_QUEUED_BYTES = 32 * 2**20
SUSPECT_AFTER = 3
"""Unanswered pings. Because they are counted and not timed, a node's own pause accuses nobody."""


class Link:
    """One direction between two nodes. Replies come through the other node's link."""

    def __init__(self, hello: Envelope, port: int) -> None:
        self._hello, self._port = hello, port
        self._queued = bytearray()
        self._writer: asyncio.StreamWriter | None = None
        self._is_needed = asyncio.Event()
        self.unanswered_pings = 0
        self.broken_at = 0.0
        """When the connection last broke, in milliseconds."""

    @property
    def is_suspected(self) -> bool:
        """Whether the other node seems to be dead."""
        return self.unanswered_pings >= SUSPECT_AFTER

    def send(self, line: bytes) -> None:
        """Queue a line, unless the other node is too far behind."""
        unsent = 0 if self._writer is None else self._writer.transport.get_write_buffer_size()
        if len(self._queued) + unsent < MOST_QUEUED_BYTES:
            self._queued += line

    def flush(self) -> None:
        """Send the queued lines in one write, or ask for a connection."""
        if not self._queued:
            return
        if self._writer is None:
            self._is_needed.set()
        elif not self._writer.is_closing():
            self._writer.write(self._queued)
            self._queued = bytearray()

    async def run(self) -> None:
        """Connect whenever there is something to send."""
        while True:
            await self._is_needed.wait()
            with suppress(OSError):
                await self._send_until_closed()
            self._writer, self._queued = None, bytearray()
            self._is_needed.clear()
            # A broken connection reveals a crash sooner than pings do.
            self.unanswered_pings = SUSPECT_AFTER
            self.broken_at = time.time() * 1000

    async def _send_until_closed(self) -> None:
        reader, self._writer = await asyncio.open_connection(HOST, self._port)
        with closing(self._writer):
            self._writer.write(self._hello.line())
            self.flush()
            await reader.read()
