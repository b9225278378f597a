"""Writes what the clients of the target protocol saw as a history, for the checker of histories.

An `Ask` becomes an `invoke` line, and its `Response` an `ok`, `fail` or `lost` line. One request
may become several calls: a batch that is split over two ranges can succeed in one, and fail in the
other.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any

from malachi_model.extensions.observe.histories.native import FORMAT, cursor_json
from malachi_model.extensions.target.model.invariants.batches import is_refused, with_keys
from malachi_model.extensions.target.model.invariants.truth import range_name
from malachi_model.extensions.target.model.simulator.actions import Ask
from malachi_model.reference.target.messages import (
    Commit,
    Committed,
    Consume,
    GetCommitted,
    Operation,
    Parts,
    Produce,
    Response,
    Result,
)
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import Cursor, Page, Placement, RangeId, Record

Line = dict[str, Any]


def history_of(
    events: Iterable[Ask | Response],
    root_of: Callable[[RangeId], RangeId],
    final_readers: Collection[Address] = (),
) -> list[Line]:
    """Return the lines of a `malachi-history/1`, with its header and footer.

    `root_of` gives the first range of a range's topic, since a topic that is created again is
    another topic. The pages of `final_readers` belong to final readings.
    """
    writer = _Writer(list(events), root_of, final_readers)
    lines = list(writer.lines())
    return [{"format": FORMAT}, *lines, {"footer": {"events": len(lines)}}]


class _Writer:
    """Converts the requests and responses of one run to the lines of a history."""

    def __init__(
        self,
        events: list[Ask | Response],
        root_of: Callable[[RangeId], RangeId],
        final_readers: Collection[Address],
    ) -> None:
        self.events = events
        self.root_of = root_of
        self.final_readers = final_readers
        self.results = {each.request: each.result for each in events if isinstance(each, Response)}
        self.roots = {
            root_of(each.operation.range_id)
            for each in events
            if isinstance(each, Ask) and isinstance(each.operation, Consume)
        }
        self.open: dict[RequestId, tuple[Ask, dict[int, Result | None]]] = {}
        """Each request that has begun, with the number and the result of each of its calls."""
        self.count = 0
        self.highest: dict[tuple[str, RangeId], Cursor] = {}
        """The highest position that each group has tried to commit in each range."""

    def lines(self) -> Iterator[Line]:
        """Yield a line for the start and for the end of each call, in the order of the events."""
        for event in self.events:
            if isinstance(event, Ask):
                results: dict[int, Result | None] = {}
                self.open[event.request] = (event, results)
                who = {"client": event.request.client, "frontend": event.frontend}
                for operation, result in _parts(event.operation, self.results.get(event.request)):
                    for call in self._calls(event.request.client, operation, result):
                        results[self.count] = result
                        yield {"invoke": self.count, **who, **call}
                        self.count += 1
            else:
                ask, results = self.open.pop(event.request)
                for number, result in results.items():
                    assert result is not None
                    yield self._result_line(number, ask, result)

    def _calls(self, client: Address, operation: Operation, result: Result | None) -> list[Line]:
        """Return the calls of a history that an operation stands for: none for an operator's."""
        match operation:
            case Produce(name, records) if records:
                # Without an acknowledgement, the batch may be in any topic that has had the name.
                roots = sorted(root for root in self.roots if root.topic == name)
                if isinstance(result, Placement):
                    roots = [self.root_of(result.range_id)]
                sent = [_record_json(each) for each in records]
                return [
                    {"op": "produce", "topic": _topic_name(root), "records": sent} for root in roots
                ]
            case Consume(range_id, cursor):
                is_final = client in self.final_readers
                asked = {"from": cursor_json(cursor), "final": is_final}
                return [{"op": "consume", **self._stream_fields(range_id), **asked}]
            case Commit(group, range_id, cursor):
                key = (group, range_id)
                if not is_refused(result):
                    self.highest[key] = max(cursor, self.highest.get(key, cursor))
                asked = {"group": group, "cursor": cursor_json(cursor)}
                return [{"op": "commit", **self._stream_fields(range_id), **asked}]
            case GetCommitted(group, range_id):
                return [{"op": "committed", **self._stream_fields(range_id), "group": group}]
            case _:
                return []

    def _stream_fields(self, range_id: RangeId) -> Line:
        """Return the fields that name a range's topic and stream in a history."""
        return {"topic": _topic_name(self.root_of(range_id)), "stream": range_name(range_id)}

    def _result_line(self, number: int, ask: Ask, result: Result) -> Line:
        """Return the line that ends the call with this number."""
        operation = ask.operation
        match result:
            case Refusal():
                return {"fail" if result.is_definite else "lost": number}
            case Page(records, cursor, skips):
                skipped = sum(skip.offsets or 0 for skip in skips)
                page = {
                    "records": [_record_json(each) for each in records],
                    "cursor": cursor_json(cursor),
                }
                return {"ok": number, **page, "skipped": skipped}
            case Committed(cursor):
                return {"ok": number, "cursor": cursor_json(cursor)}
            case _ if isinstance(operation, Commit):
                # A commit below another one is confirmed too, but need not become the position.
                is_highest = operation.cursor == self.highest[operation.group, operation.range_id]
                return {"ok" if is_highest else "lost": number}
            case _:
                return {"ok": number}


def _parts(
    operation: Operation, result: Result | None
) -> Iterator[tuple[Operation, Result | None]]:
    """Yield each part of a batch as a produce of its own, and any other operation as it is."""
    if isinstance(operation, Produce) and isinstance(result, Parts):
        for part in result.parts:
            records = tuple(operation.records[place] for place in part.places)
            yield Produce(operation.topic, records), part.result
    elif isinstance(operation, Produce) and result is None:
        # The client does not know how the batch was divided.
        for key in dict.fromkeys(record.key for record in operation.records):
            yield Produce(operation.topic, tuple(with_keys(operation.records, {key}))), None
    else:
        yield operation, result


def _topic_name(root: RangeId) -> str:
    """Name a topic by its first range, so that a topic that is created again gets a new name."""
    return root.topic if root.seq == 0 else f"{root.topic} (from r{root.seq})"


def _record_json(record: Record) -> Line:
    key = None if record.key is None else record.key.decode("latin-1")
    return {"key": key, "value": record.value.decode("latin-1")}
