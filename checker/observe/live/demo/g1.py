"""A demo node for generation G1 of the client protocol, in which any node takes any request.

It serves produces, fetches, commits and subscriptions.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress

from malachi_model.checker.observe.live import frames
from malachi_model.checker.observe.live.demo import sessions
from malachi_model.checker.observe.live.demo.real_time import RequestError
from malachi_model.checker.observe.live.frames import ApiKey, Fields
from malachi_model.checker.observe.live.positions import (
    BEGINNING,
    Position,
    decode_cursor,
    encode_cursor,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import START, Cursor, Group, Offset, RangeId, Sequence


class G1Session(sessions.DemoSession):
    """A client connection that is served in protocol generation G1, the API keys 1 to 7."""

    _credit: int | None = None
    """How many more records a subscriber may be sent; None without a subscription."""

    def handlers(self) -> dict[int, sessions.Handler]:
        """Return the handler for each API key."""
        return super().handlers() | {
            ApiKey.PRODUCE: self._produce,
            ApiKey.FETCH: self._fetch,
            ApiKey.COMMIT: self._commit,
            ApiKey.SUBSCRIBE: self._subscribe,
            ApiKey.STREAM_ACK: self._acknowledge,
        }

    def refusal_of(self, key: int) -> str:
        """Return why a request with this API key is refused now, or an empty string.

        After it has subscribed, a client may only send acknowledgements.
        """
        if self._credit is not None:
            return "" if key == ApiKey.STREAM_ACK else "unexpected_frame"
        return "unknown_api_key" if key == ApiKey.STREAM_ACK else super().refusal_of(key)

    async def _produce(self, asked: Fields) -> Fields:
        """Answer a produce request once all its records are acknowledged."""
        records = list(map(sessions.record_from_wire, asked["records"]))
        if error := await self.cluster.produce(self.front, sessions.topic_of(asked), records):
            raise RequestError(error)
        return {"count": len(records)}

    async def _fetch(self, asked: Fields) -> Fields:
        """Answer a fetch with the next page, waiting up to `wait_ms` for records.

        A group member reads from its group's committed position, whatever cursor it sends.
        """
        is_member = asked["group"] is not None and asked["member"] is not None
        if asked["cursor"] is not None and not is_member:
            positions = _require_positions(asked)
        else:
            positions = self._committed_positions(asked)

        def poll() -> tuple[Fields, object]:
            """Read a page; return it, and its records for `long_poll` to test for emptiness."""
            page = self._read_page(asked, positions, sessions.page_size(asked))
            return page, page["records"]

        return await self.long_poll(asked["wait_ms"], poll)

    def _committed_positions(self, asked: Fields) -> dict[int, Position]:
        """Return the committed positions of the request's group, by range number."""
        if asked["group"] is None:
            return {}
        found = self.cluster.commits_of(self.front, sessions.topic_of(asked), Group(asked["group"]))
        return {at.seq: each for at, each in found.items() if isinstance(each, Cursor)}

    def _read_page(self, asked: Fields, positions: Mapping[int, Position], most: int) -> Fields:
        """Read a page from the active ranges. A member joins its group and reads only its share.

        The returned cursor keeps the positions of ranges that were split or merged.
        """
        topic, after, records = sessions.topic_of(asked), dict(positions), list[Fields]()
        ranges = self.cluster.known_ranges(self.front, topic)
        if asked["group"] is not None and asked["member"] is not None:
            group, active = self.group_of(asked)
            own = group.join(asked["member"], active)
            ranges = tuple(each for each in ranges if each.seq in own)
            after = {number: each for number, each in after.items() if number in own}
        for each in ranges:
            at = positions.get(each.seq)
            cursor = START if at is None else Cursor(at[0], Offset(at[1]))
            page, _ = self.cluster.read_page(self.front, each, cursor, most)
            after[each.seq] = page.cursor if isinstance(page.cursor, Cursor) else BEGINNING
            records += map(sessions.record_to_wire, page.records)
        return {"records": records, "cursor": encode_cursor(topic, after)}

    async def _commit(self, asked: Fields) -> Fields:
        """Commit the positions in the request's cursor for its group."""
        topic = sessions.topic_of(asked)
        given = _require_positions(asked) if asked["cursor"] else {}
        positions = {
            RangeId(topic, Sequence(number)): Cursor(source, Offset(offset))
            for number, (source, offset) in given.items()
        }
        if positions:
            self.cluster.commit(self.front, topic, Group(asked["group"] or ""), Map(positions))
        return {}

    async def _subscribe(self, asked: Fields) -> None:
        """Start pushing pages to a subscriber, whose window limits the unacknowledged records."""
        self._credit = min(asked["window"] or sessions.DEFAULT_PAGE, sessions.LARGEST_WINDOW)
        self.start_task(self._push_pages(asked, self.correlation))

    async def _push_pages(self, asked: Fields, correlation: int) -> None:
        """Push pages while the subscriber has credit for records; when it has none, wait."""
        positions = self._committed_positions(asked)
        while self._credit is not None:
            await self.wait_while_paused()
            with suppress(RequestError):
                most = min(sessions.page_size(asked), self._credit)
                page = self._read_page(asked, positions, most) if most > 0 else None
                if page and page["records"]:
                    positions = _require_positions(page)
                    self._credit -= len(page["records"])
                    await self.send(frames.success_frame(frames.FETCHED, correlation, page))
            await asyncio.sleep(sessions.POLL)

    async def _acknowledge(self, asked: Fields) -> None:
        """Commit a subscriber's position and, if that succeeds, give it more credit."""
        with suppress(RequestError):
            await self._commit(asked)
            self._credit += asked["count"]


def _require_positions(fields: Fields) -> dict[int, Position]:
    """Return the positions in the cursor of a request or a page. Raises RequestError if invalid."""
    positions = decode_cursor(fields["cursor"])
    if positions is None:
        raise RequestError("invalid_cursor")
    return positions
