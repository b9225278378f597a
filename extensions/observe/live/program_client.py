"""The client that tests any broker, by passing the workload's calls to the user's program."""

import asyncio
from collections.abc import Sequence

import orjson

from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.observe.histories.native import START
from malachi_model.extensions.observe.live import clients
from malachi_model.extensions.observe.live.client_programs import Program, ProgramPool
from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.connections import (
    RETRY_SECONDS,
    CallError,
    LiveNode,
    Nodes,
    RefusedError,
)
from malachi_model.extensions.observe.live.frames import Fields
from malachi_model.extensions.observe.live.history_recorder import HistoryRecorder, history_records

NOT_TESTED = ("consumer groups", "batches", "splits and merges")
"""What the test of Malachi covers, but a client program has no request for."""


class ProgramClient(clients.CursorClient):
    """A client whose calls the user's program carries out. It opens no connection itself."""

    has_groups = False

    def __init__(self, nodes: Nodes, recorder: HistoryRecorder, programs: ProgramPool) -> None:
        super().__init__(nodes, recorder)
        self._programs = programs
        self._rests_until: dict[LiveNode, float] = {}
        """Until when each node is avoided, because it has failed a call."""

    async def create_topic(self) -> str:
        """Create the topic, and check that each node serves it. Raises CommandError.

        Return the broker's name as the program gives it, or an empty string.
        """
        node, doing = self.nodes.in_use[0], f"create the topic {self.topic}"
        try:
            async with self._programs.borrow() as program:
                created = await self._request(program, node, "create")
            doing = "read the new topic"
            for node in self.nodes.in_use:
                await self._wait_for_topic(node)
        except CallError as error:
            why = self.nodes.access.redact(str(error))
            said = f"the client program cannot {doing} at {node.name} ({why})"
            advice = "check the address, and that the node runs"
            raise CommandError(self.nodes.trouble or f"{said}: {advice}") from None
        return self.nodes.access.redact(created.get("broker") or "")

    async def _wait_for_topic(self, node: LiveNode) -> None:
        """Wait until a node answers a read, which may need an election first. Raises CallError."""
        deadline = monotonic() + self.nodes.access.timeout
        while True:
            try:
                async with self._programs.borrow() as program:
                    await self._request(program, node, "consume", cursor=None, max=1)
            except CallError:
                if self.nodes.trouble or monotonic() > deadline:
                    raise
                await asyncio.sleep(RETRY_SECONDS)
            else:
                return

    def _next_node(self, *, may_probe: bool = False) -> LiveNode:
        """Pick the next node, preferring those that answer and have not just failed."""
        failing = [node for node, until in self._rests_until.items() if until > monotonic()]
        return self.nodes.next_node(may_probe=may_probe, failing=failing)

    async def _request(self, program: Program, node: LiveNode, op: str, **fields: object) -> Fields:
        """Let the program make a call at a node; return its reply if `ok`. Raises CallError."""
        request = {"op": op, "node": node.name, "topic": self.topic, **fields}
        reply = await self._programs.exchange(program, request)
        if reply["result"] == "ok":
            return reply
        self._rests_until[node] = monotonic() + RETRY_SECONDS
        error = reply.get("error") or "no reason given"
        raise RefusedError(error) if reply["result"] == "fail" else CallError(error)

    async def produce(self, name: str, records: Sequence[Fields]) -> None:
        """Send the records one by one, so that no call can succeed in part."""
        for record in history_records(records):
            # The call begins only once it has a copy, so that the wait for one is not the node's.
            async with self._programs.borrow() as program:
                node = self._next_node(may_probe=not self._programs.is_short_of_copies)
                async with self.recorder.record(name, "produce", node, {"records": [record]}, None):
                    await self._request(program, node, "produce", **record)

    async def fetch(
        self, name: str, node: LiveNode | None, most: int, cursor: object, **extra: object
    ) -> tuple[list[Fields], object]:
        """Fetch a page from `node` or else the next one; return its records and next cursor."""
        asked: Fields = {"stream": clients.WHOLE, "from": history_cursor(cursor), **extra}
        async with self._programs.borrow() as program:
            node = node or self._next_node()
            async with self.recorder.record(name, "consume", node, asked, None) as answer:
                try:
                    page = await self._request(program, node, "consume", cursor=cursor, max=most)
                except RefusedError as error:
                    if str(error) != clients.NO_TOPIC:
                        raise
                    # A topic that does not exist has no records. If that lasts, they are lost.
                    page, answer["error"] = {"records": []}, clients.NO_TOPIC
                if page.get("cursor") is not None:
                    cursor = page["cursor"]
                records = [{"key": each["key"], "value": each["value"]} for each in page["records"]]
                answer.update(records=records, cursor=history_cursor(cursor))
        return records, cursor

    async def consume_in_group(self, name: str, most: int) -> None:
        """Refuse the call, which the workload never makes because `has_groups` is false."""
        raise NotImplementedError

    async def active_ranges(self) -> list[int]:
        """Return no ranges, because only Malachi has them."""
        return []


def history_cursor(cursor: object) -> str:
    """Return the history's name for a program's cursor, which may be any value of JSON.

    The prefix is needed because a history takes `0` for the beginning, whereas a program may mean
    the position after the record at offset 0.
    """
    if cursor is None:
        return START
    if isinstance(cursor, str):
        return f"@{cursor}"
    return f"@{orjson.dumps(cursor, option=orjson.OPT_SORT_KEYS).decode()}"
