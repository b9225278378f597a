"""Records the calls of a run as a history, and enforces the rate limit.

Each call gets an `invoke` line before it is sent, and an `ok`, `fail` or `lost` line when it ends.
`fail` means that it certainly had no effect, and `lost` that its outcome is unknown.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from itertools import count
from typing import BinaryIO

import orjson

from malachi_model.extensions.observe.histories.anomalies import Outcome
from malachi_model.extensions.observe.histories.native import FORMAT
from malachi_model.extensions.observe.live import connections
from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.connections import CallError, LiveNode, UnsentError
from malachi_model.extensions.observe.live.frames import Fields


class HistoryRecorder:
    """Writes one history. Each event's `time` is in milliseconds since the history began."""

    def __init__(
        self, file: BinaryIO, topic: str, rate: float, redact: Callable[[str], str]
    ) -> None:
        self._file, self._redact, self.topic = file, redact, topic
        self._interval, self._next_call_at = 1 / rate if rate else 0, 0.0
        self._numbers, self._events, self._began = count(), 0, monotonic()
        self.ended: Counter[Outcome] = Counter()
        self.acknowledged_writes = 0
        self._latest_writes: dict[str, float] = {}
        """For each key, when the latest of its acknowledged writes began."""
        self.waiting_since: dict[asyncio.Task[object] | None, float] = {}
        """When the call began that each task is waiting for."""

    @property
    def elapsed(self) -> float:
        """Return the seconds since the history began."""
        return monotonic() - self._began

    def have_writes_resumed(self, since: float) -> bool:
        """Return whether the cluster takes writes in spite of a fault that began at `since`.

        Every key needs a write, since each partition may fail over by itself. One write has to be
        recent, since a leader that is cut off may go on for a moment before the election.
        """
        began = self._latest_writes.values()
        return bool(began) and min(began) >= since and max(began) >= (since + self.elapsed) / 2

    def begin(self, **header: object) -> None:
        """Restart the history's clock, and write its header line."""
        self._began = monotonic()
        self._write({"format": FORMAT, **header})

    def end(self) -> None:
        """Write the footer line, which marks the history as complete."""
        self._write({"footer": {"events": self._events}})
        self.flush()

    def flush(self) -> None:
        """Write the buffered lines to the file."""
        self._file.flush()

    def write_event(self, **fields: object) -> None:
        """Write an event to the history, with the current time."""
        self._events += 1
        self._write({**fields, "time": round(self.elapsed * 1000, 2)})

    def _write(self, line: Fields) -> None:
        """Write one line of JSON to the history."""
        self._file.write(orjson.dumps(line, option=orjson.OPT_APPEND_NEWLINE))

    async def throttle(self) -> None:
        """Wait until the limit on calls per second allows another call."""
        if self._interval:
            now = monotonic()
            self._next_call_at = max(self._next_call_at + self._interval, now)
            await asyncio.sleep(self._next_call_at - now)

    @contextmanager
    def waiting_for(self, node: LiveNode) -> Iterator[None]:
        """Note that the current task waits for a node during the `with` block."""
        task = asyncio.current_task()
        self.waiting_since[task] = monotonic()
        try:
            with node.calls.track():
                yield
        finally:
            del self.waiting_since[task]

    @asynccontextmanager
    async def record(
        self, client: str, op: str, node: LiveNode, asked: Fields, harmless: Collection[str] | None
    ) -> AsyncIterator[Fields]:
        """Wait for the rate limit, and record the `with` block's call in the history.

        The block stores the reply in the yielded dict. A call certainly had no effect if it was not
        sent, or was refused with an error in `harmless` (with any error, if that is None). Any
        other error leaves the outcome unknown.
        """
        await self.throttle()
        number, answer = next(self._numbers), Fields()
        began = self.elapsed
        self.write_event(
            invoke=number, client=client, op=op, topic=self.topic, node=node.name, **asked
        )
        try:
            with self.waiting_for(node):
                yield answer
        except CallError as error:
            is_refused = isinstance(error, connections.RefusedError) and (
                harmless is None or error.word in harmless
            )
            outcome: Outcome = "fail" if is_refused or isinstance(error, UnsentError) else "lost"
            self._end_call(number, outcome, {"error": safe_text(self._redact(str(error)))})
            raise
        self.acknowledged_writes += op == "produce"
        for key in (record["key"] for record in asked.get("records", ())):
            self._latest_writes[key] = max(began, self._latest_writes.get(key, 0))
        self._end_call(number, "ok", answer)

    def _end_call(self, number: int, outcome: Outcome, answer: Fields) -> None:
        """Count the outcome of a call, and write it to the history."""
        self.ended[outcome] += 1
        self.write_event(**{str(outcome): number}, **answer)


def safe_text(raw: bytes | str) -> str:
    """Convert bytes, or a string with surrogates, to a string that JSON can hold."""
    data = raw if isinstance(raw, bytes) else raw.encode(errors="surrogateescape")
    return data.decode(errors="backslashreplace")


def history_records(records: Iterable[Fields]) -> list[Fields]:
    """Convert records from the wire format to the format of a history."""
    return [
        {
            "key": None if each["key"] is None else safe_text(each["key"]),
            "value": safe_text(each["value"]),
        }
        for each in records
    ]
