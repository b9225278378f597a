"""Formats calls and events, given as JSON values, as one short line each."""

from collections.abc import Mapping

from malachi_model.checker.support.wording import counted, in_brief
from malachi_model.extensions.tools.explorer.views.snapshots import format_span

UNTOLD = frozenset(
    {"now", "window", "retry_after", "byte_size", "sealed_at", "broker_attributes", "fault"}
)
"""The arguments that are omitted from the description of a call."""
LONGEST = 80


def simplify(term: object, depth: int = 6) -> object:  # noqa: PLR0911 - a case for each sort
    """Shorten a JSON value for display: abbreviate records, batches and rolls; drop minor keys."""
    match term:
        case dict() | list() if not depth:
            return term
        case {"value": str(value)}:
            return f"“{value}”"
        case {"hash": _}:
            return "a record"
        # The reply to a planned produce, of which only the batches are shown.
        case {"ok": [_, [{"first": _}, *_] as batches]}:
            return simplify(batches, depth - 1)
        case {"segment_id": segment, "first": first}:
            return f"to {in_brief(segment)} at {first}"
        case {"segment_id": segment}:
            return in_brief(segment)
        case {"error": [str(reason), int(end)]}:
            return f"error {reason} at {end}"
        case dict():
            left_out = UNTOLD | {"range"} if "segment" in term else UNTOLD
            return {
                key: simplify(each, depth - 1) for key, each in term.items() if key not in left_out
            }
        case list():
            return [simplify(each, depth - 1) for each in term]
        case _:
            return term


def format_briefly(term: object) -> str:
    """Return a simplified JSON value as a string, truncated if it is long."""
    text = in_brief(simplify(term))
    return text if len(text) <= LONGEST else f"{text[:LONGEST]}…"


def call_in_words(frontend: str, call: str, args: object) -> str:
    """Describe a call in one line: caller, function and, except for `open`, the arguments."""
    said = format_briefly(args) if args and call != "open" else "empty"
    return f"{frontend} calls {call}" + f"({said})" * (said != "empty")


def event_in_words(node: str, line: Mapping[str, object]) -> str:  # noqa: PLR0911 - one a kind
    """Describe an event of a log in one line."""
    segment = format_briefly(line.get("segment"))
    reply = f": {format_briefly(line['reply'])}" if "reply" in line else ""
    match line:
        case {"event": "command"}:
            return f"the control plane answers {format_briefly(line.get('command'))}{reply}"
        case {"event": "snapshot"}:
            return f"{node} logs a snapshot of the control plane"
        case {"event": "append", "count": int(size), "reply": {"ok": int(last)}}:
            offsets = format_span(last - size + 1, last)
            return f"{node} stores {counted(size, 'record')} in {segment}, at {offsets}"
        case {"event": "fence", "reply": {"ok": [int(end), _]}}:
            return f"{node} closes {segment} at {end}"
        case {"event": "append" | "fence" as name}:
            return f"{node} answers the {name} of {segment}{reply}"
        case {"event": "copy"}:
            return f"{node}'s copy of {segment} ends at {format_briefly(line.get('end'))}"
        case {"event": "drop"}:
            return f"{node} removes or cuts its copy of {segment}"
        case {"event": "read_consume", "reply": {"ok": [records, cursor, skips]}}:
            reply = f": {format_briefly(records)}; next cursor {format_briefly(cursor)}"
            reply += "; skips" * bool(skips)
        case _:
            pass
    return call_in_words(node, str(line.get("event")), line.get("args")) + reply
