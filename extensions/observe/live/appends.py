"""Producer streams in generation G3 of the client protocol.

A stream numbers its appends, limits how many are unacknowledged, and matches each with its
acknowledgement.

The server acknowledges cumulatively, with a frame that it pushes. For example, `n` = 5 with an
error for sequence 3 says that the appends 0, 1, 2 and 4 are stored, and that 3 failed.
"""

import asyncio
from collections.abc import Sequence

from malachi_model.extensions.observe.live import connections
from malachi_model.extensions.observe.live.frames import ApiKey, Fields, Push, error_word

NOT_STORED = frozenset(
    {
        *("unknown_stream", "permission_denied", "not_primary", "sealed", "key_outside_range"),
        *("window_exceeded", "tombstone_unsupported", "batch_too_large", "batch_size_mismatch"),
        *("batch_count_mismatch", "malformed_batch", "rate_limited", "quota_too_small"),
        *("overloaded", "no_such_topic", "sequence_gap"),
    }
)
"""The errors that prove an append was not stored. After other errors, its outcome is unknown."""
WINDOW = {"window_appends": 64, "window_bytes": 16 << 20}


class ProducerStream:
    """One open producer stream. It is kept until all its appends are answered."""

    def __init__(self, connection: connections.Connection) -> None:
        self.connection = connection
        self.number, self.window, self.sequence = 0, 1, 0
        self.is_ended = False
        self.under_way: dict[int, asyncio.Future[Fields]] = {}
        """The future answer of each unacknowledged append, by its sequence number."""

    def on_push(self, push: Fields | None) -> None:
        """Answer the appends that a push acknowledges or refuses, or mark the stream as ended.

        Pending appends are still answered after the stream has ended.
        """
        if push is not None and push["kind"] == Push.APPEND_ACK:
            self.window = push["appends"]
            errors = {each["sequence"]: each["reason"] or "nil" for each in push["errors"]}
            for sequence, answer in self.under_way.items():
                if answer.done():
                    continue
                if sequence in errors:
                    answer.set_exception(connections.RefusedError(errors[sequence]))
                elif sequence < push["n"]:
                    answer.set_result({})
            # The server closes a stream on which a sequence number was skipped or repeated.
            self.is_ended |= any(
                error_word(each).startswith("sequence_") for each in errors.values()
            )
        else:
            self.is_ended = True

    async def append(self, records: Sequence[Fields]) -> None:
        """Send records and wait for their acknowledgement. Raises CallError."""
        sequence, self.sequence = self.sequence, self.sequence + 1
        batch = [{"flags": 0, "record": each} for each in records]
        fields = {"stream": self.number, "sequence": sequence, "batch": batch}
        self.under_way[sequence] = self.connection.send(ApiKey.APPEND, fields)
        try:
            await self.connection.wait(self.under_way[sequence])
        except connections.RefusedError as error:
            self.is_ended |= error.word in {"unknown_stream", "malformed_request"}
            raise
        finally:
            del self.under_way[sequence]


class AppendStream:
    """The append stream to a range at a node, shared by all producers and reopened if it ends."""

    def __init__(self, node: connections.LiveNode) -> None:
        self._node, self._lock = node, asyncio.Lock()
        self._opened: list[ProducerStream] = []
        """The open streams: the last one takes new appends, and the others wait for answers."""

    async def append(self, routed: Fields, records: Sequence[Fields]) -> None:
        """Send records to the range in `routed` once the window has room. Raises CallError."""
        async with self._lock:
            while True:
                if not self._opened or self._opened[-1].is_ended:
                    await self._open_stream(routed)
                stream = self._opened[-1]
                if len(stream.under_way) < max(1, stream.window):
                    break
                await asyncio.wait(stream.under_way.values(), return_when=asyncio.FIRST_COMPLETED)
        await stream.append(records)

    async def _open_stream(self, routed: Fields) -> None:
        """Open a new producer stream, and drop those with no pending append. Raises UnsentError."""
        for each in [each for each in self._opened if not each.under_way]:
            each.connection.unsubscribe(each.on_push)
            self._opened.remove(each)
        stream = ProducerStream(await self._node.connection("writes"))
        fields = {**routed, **WINDOW, "codec": 0, "producer_id": None, "label": None}
        try:
            answer = await stream.connection.ask(ApiKey.OPEN_STREAM, stream.on_push, **fields)
        except connections.CallError as error:
            raise connections.UnsentError(str(error)) from error
        stream.number, stream.window = answer["stream"], answer["appends"]
        self._opened.append(stream)
