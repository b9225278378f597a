"""The client for generations G1 and G2 of Malachi's client protocol.

In these, any node takes any request, and one cursor covers the whole topic.
"""

from collections.abc import Sequence

from malachi_model.extensions.observe.histories.native import START
from malachi_model.extensions.observe.live import clients
from malachi_model.extensions.observe.live.connections import LiveNode
from malachi_model.extensions.observe.live.frames import ApiKey, Fields
from malachi_model.extensions.observe.live.history_recorder import history_records, safe_text
from malachi_model.extensions.observe.live.positions import decode_cursor

NOT_STORED = frozenset(
    {clients.NO_TOPIC, "permission_denied", "unroutable", "unknown_api_key", "frame_too_large"}
)
"""The errors after which no record of a produce is stored.

`malformed_request` is not among them: the frame was well formed, so something failed inside the
server.
"""
NOT_IN_RANGE = NOT_STORED | {
    *("segment_exists", "not_primary", "sealed", "nodedown", "timeout", "noproc", "migrating")
}
"""The produce errors that prove only that one range stored nothing.

Other ranges may have stored their records.
"""
NOT_COMMITTED = frozenset({"invalid_cursor", "permission_denied"})


class G1(clients.CursorClient):
    """The client for protocol generations G1 and G2, which uses the API keys 2 to 4."""

    repeats_after_splits = True

    async def produce(self, name: str, records: Sequence[Fields]) -> None:
        """Send records through the next node."""
        node = self.nodes.next_node(may_probe=True)
        # Records with one key go to one range, so then more errors prove that nothing is stored.
        harmless = NOT_IN_RANGE if len({each["key"] for each in records}) == 1 else NOT_STORED
        async with self.recorder.record(
            name, "produce", node, {"records": history_records(records)}, harmless
        ):
            connection = await node.connection("writes")
            await connection.ask(ApiKey.PRODUCE, topic=self.topic, records=records)

    async def fetch(
        self, name: str, node: LiveNode | None, most: int, cursor: str | None, **extra: object
    ) -> tuple[list[Fields], str | None]:
        """Fetch a page from `node` or else the next one; return its records and next cursor."""
        node = node or self.nodes.next_node()
        group = extra.get("group")
        origin: str | None = START
        if cursor is not None:
            origin = safe_text(cursor)
        elif group:
            origin = None  # the read resumes at the group's position, which we do not know
        call_fields = {"stream": clients.WHOLE, "from": origin, **extra}
        async with self.recorder.record(name, "consume", node, call_fields, None) as answer:
            fields = {"cursor": cursor, "group": group, "member": None, "max": most, "wait_ms": 0}
            page = await node.ask(ApiKey.FETCH, topic=self.topic, **fields)
            cursor = page["cursor"] or cursor
            records = history_records(page["records"])
            answer.update(records=records, cursor=cursor and safe_text(cursor))
        return answer["records"], cursor

    async def consume_in_group(self, name: str, most: int) -> None:
        """Read up to `PAGES` pages at one node from the group's position, committing after each."""
        node, cursor = self.nodes.next_node(), None
        for _ in range(clients.PAGES):
            extra = {"group": clients.GROUP} if cursor is None else {}
            records, cursor = await self.fetch(name, node, most, cursor, **extra)
            if not records or cursor is None:
                return
            call_fields = {
                "group": clients.GROUP,
                "stream": clients.WHOLE,
                "cursor": safe_text(cursor),
            }
            async with self.recorder.record(name, "commit", node, call_fields, NOT_COMMITTED):
                await node.ask(ApiKey.COMMIT, topic=self.topic, group=clients.GROUP, cursor=cursor)

    async def active_ranges(self) -> list[int]:
        """Return the topic's active ranges, decoded from the cursor that a first fetch returns.

        No request of this protocol generation lists them.
        """
        fields = {"cursor": None, "group": None, "member": None, "max": 1, "wait_ms": 0}
        page = await self.ask(self.nodes.next_node(), ApiKey.FETCH, **fields)
        return sorted(decode_cursor(page["cursor"] or "") or ())
