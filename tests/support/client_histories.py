"""Client histories for tests, written by hand."""

from typing import Any

from malachi_model.checker.observe.histories.native import FORMAT

Line = dict[str, Any]
Record = dict[str, str | None]


def rec(value: str, key: str | None = "k") -> Record:
    """A record."""
    return {"key": key, "value": value}


def produce(number: int, *values: str, key: str = "k", client: str = "p") -> Line:
    """A produce of values with one key."""
    records = [rec(value, key) for value in values]
    return {"invoke": number, "client": client, "op": "produce", "topic": "t", "records": records}


def consume(number: int, origin: Any = "start", stream: str = "0", **more: Any) -> Line:
    """A request for a page."""
    call = {"invoke": number, "client": "c", "op": "consume", "topic": "t"}
    return {**call, "stream": stream, "from": origin, **more}


def page(number: int, cursor: Any, *values: str, key: str = "k", **more: Any) -> Line:
    """A page of values with one key."""
    return {
        "ok": number,
        "records": [rec(value, key) for value in values],
        "cursor": cursor,
        **more,
    }


def whole(*lines: Line) -> list[Line]:
    """A history with header and footer."""
    return [{"format": FORMAT}, *lines, {"footer": {"events": len(lines)}}]
