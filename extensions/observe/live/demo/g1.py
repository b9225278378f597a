"""A demo node for generation G1 of the client protocol, in which any node takes any request.

It serves produces, fetches, commits and subscriptions.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from functools import partial

from malachi_model.extensions.observe.live import frames
from malachi_model.extensions.observe.live.demo import sessions
from malachi_model.extensions.observe.live.demo.real_time import RequestError
from malachi_model.extensions.observe.live.frames import ApiKey, Fields
from malachi_model.extensions.observe.live.positions import (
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

    async def _produce(self, request: Fields) -> Fields:
        """Answer a produce request once all its records are acknowledged."""
        records = list(map(sessions.record_from_wire, request["records"]))
        if error := await self.cluster.produce(self.front, sessions.topic_of(request), records):
            raise RequestError(error)
        return {"count": len(records)}

    async def _fetch(self, request: Fields) -> Fields:
        """Answer a fetch with the next page, waiting up to `wait_ms` for records.

        A group member reads from its group's committed position, whatever cursor it sends.
        """
        is_member = request["group"] is not None and request["member"] is not None
        if request["cursor"] is not None and not is_member:
            positions = _require_positions(request)
        else:
            positions = self._committed_positions(request)
        read = partial(self._read_page, request, positions, sessions.page_size(request))
        return await self.long_poll(request["wait_ms"], read, "records")

    def _committed_positions(self, request: Fields) -> dict[int, Position]:
        """Return the committed positions of the request's group, by range number."""
        if request["group"] is None:
            return {}
        commits = self.cluster.commits_of(
            self.front, sessions.topic_of(request), Group(request["group"])
        )
        return {
            range_id.seq: cursor
            for range_id, cursor in commits.items()
            if isinstance(cursor, Cursor)
        }

    def _read_page(self, request: Fields, positions: Mapping[int, Position], most: int) -> Fields:
        """Read a page from the active ranges. A member joins its group and reads only its share.

        The returned cursor keeps the positions of ranges that were split or merged.
        """
        topic = sessions.topic_of(request)
        after = dict(positions)
        records: list[Fields] = []
        ranges = self.cluster.known_ranges(self.front, topic)
        if request["group"] is not None and request["member"] is not None:
            group, active = self.group_of(request)
            assigned = group.join(request["member"], active)
            ranges = tuple(each for each in ranges if each.seq in assigned)
            after = {number: each for number, each in after.items() if number in assigned}
        for range_id in ranges:
            position = positions.get(range_id.seq)
            cursor = START if position is None else Cursor(position[0], Offset(position[1]))
            page, _ = self.cluster.read_page(self.front, range_id, cursor, most)
            after[range_id.seq] = page.cursor if isinstance(page.cursor, Cursor) else BEGINNING
            records += map(sessions.record_to_wire, page.records)
        return {"records": records, "cursor": encode_cursor(topic, after)}

    async def _commit(self, request: Fields) -> Fields:
        """Commit the positions in the request's cursor for its group."""
        topic = sessions.topic_of(request)
        given = _require_positions(request) if request["cursor"] else {}
        positions = {
            RangeId(topic, Sequence(number)): Cursor(source, Offset(offset))
            for number, (source, offset) in given.items()
        }
        if positions:
            self.cluster.commit(self.front, topic, Group(request["group"] or ""), Map(positions))
        return {}

    async def _subscribe(self, request: Fields) -> None:
        """Start pushing pages to a subscriber, whose window limits the unacknowledged records."""
        self._credit = min(request["window"] or sessions.DEFAULT_PAGE, sessions.LARGEST_WINDOW)
        self.start_task(self._push_pages(request, self.correlation))

    async def _push_pages(self, request: Fields, correlation: int) -> None:
        """Push pages while the subscriber has credit for records; when it has none, wait."""
        positions = self._committed_positions(request)
        while self._credit is not None:
            await self.wait_while_paused()
            with suppress(RequestError):
                most = min(sessions.page_size(request), self._credit)
                page = self._read_page(request, positions, most) if most > 0 else None
                if page and page["records"]:
                    positions = _require_positions(page)
                    self._credit -= len(page["records"])
                    await self.send(frames.success_frame(frames.FETCHED, correlation, page))
            await asyncio.sleep(sessions.POLL)

    async def _acknowledge(self, request: Fields) -> None:
        """Commit a subscriber's position and, if that succeeds, give it more credit."""
        with suppress(RequestError):
            await self._commit(request)
            self._credit += request["count"]


def _require_positions(fields: Fields) -> dict[int, Position]:
    """Return the positions in the cursor of a request or a page. Raises RequestError if invalid."""
    positions = decode_cursor(fields["cursor"])
    if positions is None:
        raise RequestError("invalid_cursor")
    return positions
