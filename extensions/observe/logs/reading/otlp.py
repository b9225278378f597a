"""Reads the log records in an OpenTelemetry JSON export request.

A request mixes events with the records of other software. Each record is read separately, so that a
bad record does not affect the others. As in all protobuf JSON, null means that a field is absent.
"""

import re
from collections.abc import Iterator
from typing import Any

import orjson

from malachi_model.checker.json_codecs.terms import MalformedError, fields, items
from malachi_model.extensions.observe.logs.formats.log_format import (
    Line,
    contains_event,
    parse_json,
)

OWN = frozenset(
    {"args", "reply", "effects", "before", "after", "segment", "command", "state", "incarnation"}
)
"""The fields that distinguish our events from other log records with an `event` field."""
FIRST_KEY = re.compile(r'\{\s*"([^"]*)("?)')
SURROGATE = re.compile(r"(?i)(\\ud[89ab]..\\ud[c-f]..)|\\ud[89a-f]..")
"""Matches an escaped surrogate pair (captured in group 1), or an escaped lone surrogate."""
UNDECODED = "\N{REPLACEMENT CHARACTER}"


class TruncatedBody(str):
    """A record's body that starts like a JSON object but is invalid, as a truncated event is."""

    __slots__ = ()


def replace_surrogates(raw: bytes) -> bytes:
    """Replace each lone surrogate escape or invalid UTF-8 byte with the replacement character."""
    # Hide escaped backslashes, so that they are not taken for the start of an escape.
    text = raw.decode(errors="replace").replace("\\\\", "\0")  # no valid line has a zero byte
    text = SURROGATE.sub(lambda found: found[1] or UNDECODED, text)
    return text.replace("\0", "\\\\").encode()


def log_records_in(request: Line) -> Iterator[Line]:
    """Yield each log record of an OpenTelemetry request, with its resource and scope added.

    Fields that are 0 or null are left out. Raises MalformedError if the structure is invalid.
    """
    for resource in objects_under(request, "resourceLogs"):
        shared = pairs_to_dict(resource.get("resource"), "attributes")
        for scope in objects_under(resource, "scopeLogs"):
            for record in objects_under(scope, "logRecords"):
                given = {key: one for key, one in record.items() if one not in ("0", 0, None)}
                yield given | {"resource": shared, "scope": scope.get("scope") or {}}


def with_plain_values(record: Line) -> tuple[Line, str]:
    """Unwrap a log record's typed values for the mapping rules; also return its body as a string.

    Raises MalformedError.
    """
    body = unwrap_value(record.get("body"))
    parsed = parse_body(body) if isinstance(body, str) else body
    line = record | {"attributes": pairs_to_dict(record, "attributes"), "body": parsed}
    return line, str(parsed if str(body).startswith('{"') else body)


def parse_body(body: str) -> object:
    """Return the JSON object or embedded event in a record's body, or else the body's text.

    Raises MalformedError for a damaged event.
    """
    first_key = FIRST_KEY.match(body)
    if not first_key and not contains_event(body):
        return body
    try:
        return parse_json(body[body.find("{") : body.rfind("}") + 1].encode())
    except orjson.JSONDecodeError as error:
        # The first key is complete (group 2 is its closing quote), and is not one of ours.
        is_foreign = (
            first_key and first_key[2] and first_key[1] not in OWN | {"event", "node", "footer"}
        )
        if is_foreign and not contains_event(body):
            return TruncatedBody(body)
        raise MalformedError(f"a body is not JSON: {error.msg}") from None


def objects_under(term: Line, key: str) -> list[Line]:
    """Return the list of objects under `key`; empty if missing or null. Raises MalformedError."""
    return [fields(each, key) for each in items(term.get(key) or [], key) if each is not None]


def pairs_to_dict(term: object, key: str) -> Line:
    """Convert the OpenTelemetry key-value list at `term[key]` to a dict; skip invalid entries."""
    pairs = term.get(key) if isinstance(term, dict) else None
    return {
        one["key"]: unwrap_value(one.get("value"))
        for one in (pairs if isinstance(pairs, list) else ())
        if isinstance(one, dict) and isinstance(one.get("key"), str)
    }


def unwrap_value(value: Any) -> Any:  # noqa: ANN401 # any value of JSON
    """Unwrap a typed OpenTelemetry value. An `intValue` string becomes an integer."""
    match value:
        case {"intValue": str(digits)} if re.fullmatch("-?[0-9]{1,19}", digits):
            return int(digits)
        case {"arrayValue": dict(inside)}:
            values = inside.get("values")
            return list(map(unwrap_value, values)) if isinstance(values, list) else []
        case {"kvlistValue": dict(inside)}:
            return pairs_to_dict(inside, "values")
        case dict():
            return next((each for each in value.values() if each is not None), None)
        case _:
            return value
