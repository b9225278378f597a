"""Builds the JSON lines of a client history, the input of `judge`.

Each request has a number, which its reply repeats. For example, `produce(0, "a")` is acknowledged
by `{"ok": 0}`, and `page(1, 1, "a")` is a reply to `consume(1)`. The topic is always t.
"""

from typing import Any

from malachi_model.extensions.observe.histories.native import FORMAT

Line = dict[str, Any]
Record = dict[str, str | None]


def rec(value: str, key: str | None = "k") -> Record:
    """A record."""
    return {"key": key, "value": value}


def produce(number: int, *values: str, key: str = "k", client: str = "p") -> Line:
    """Return the line on which a client begins to produce some values, all with one key."""
    records = [rec(value, key) for value in values]
    return {"invoke": number, "client": client, "op": "produce", "topic": "t", "records": records}


def consume(number: int, origin: Any = "start", stream: str = "0", **more: Any) -> Line:
    """Return the line on which a client asks for a page of records, from the cursor `origin`."""
    call = {"invoke": number, "client": "c", "op": "consume", "topic": "t"}
    return {**call, "stream": stream, "from": origin, **more}


def page(number: int, cursor: Any, *values: str, key: str = "k", **more: Any) -> Line:
    """Return the reply to a consume: some values with one key, and the next cursor."""
    return {
        "ok": number,
        "records": [rec(value, key) for value in values],
        "cursor": cursor,
        **more,
    }


def whole(*lines: Line) -> list[Line]:
    """Return a complete history: these lines between a header and a footer."""
    return [{"format": FORMAT}, *lines, {"footer": {"events": len(lines)}}]
