"""Formats the variables of the cluster's state, as saved cases and JSON reports show them."""

from collections.abc import Callable, Hashable, Iterable, Iterator

from malachi_model.checker.invariants.projection import blocks_in
from malachi_model.checker.model.malachi.cluster.state import TOPIC, Surroundings, segment_name
from malachi_model.checker.search.model import Parts
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    ConsumeCursor,
    Record,
    Segment,
    State,
)

Words = Iterator[tuple[str, Hashable]]
"""The (heading, description) pairs that describe one component of a state, such as a frontend."""


def state_formatter(words: Callable[[str, Hashable], Words]) -> Callable[[Parts], Parts]:
    """Return a function that formats a whole state by applying `words` to each variable."""

    def format_state(variables: Parts) -> Parts:
        return {key: said for name, value in variables.items() for key, said in words(name, value)}

    return format_state


def _describe_clients(name: str, value: Hashable) -> Words:
    """Yield (heading, text) pairs for one state variable of a scope with scripted clients."""
    match value:
        case Frontend():
            yield f"{name} counters", format_counters(value)
            places = sorted(segment_name(e.id) for e in value.heads.values())
            yield f"{name} heads", join_or(places, "none")
            yield f"{name} brokers", " ".join(value.options.brokers)
            yield from _describe_view(name, value.view)
            owed = (segment_name(roll.segment_id) for _, roll in sorted(value.rolling.items()))
            yield f"{name} owes", join_or(owed, "none")
            awaited = (segment_name(each.segment_id) for _, each in sorted(value.fencing.items()))
            yield f"{name} awaits", join_or(awaited, "none")
        case Map():
            held = ((each, *copy) for each, copies in value.items() for copy in copies.items())
            yield (
                name,
                Map((f"{segment_name(each)} at {at}", format_log(log)) for each, at, log in held),
            )
        case Surroundings():
            yield "time", value.now
            yield "brokers down", join_or(sorted(value.down), "none")
        case View():
            yield from _describe_view("control plane", value)
        case int():
            yield f"{name} left", value
        case _:
            pass  # the steps tell of the script, and of what clients were answered


of_clients = state_formatter(_describe_clients)


def _describe_view(name: str, view: View) -> Words:
    """Yield the (heading, description) pairs of a view, with each segment described separately.

    Scopes with several ranges have too many segments for one line.
    """
    active = (
        f"r{each.seq}" for each, block in blocks_in(view, TOPIC) if block.state is State.ACTIVE
    )
    yield f"{name} calls active", join_or(active, "no range")
    listed = merged(view).segments.items()
    said = (
        (segment_name(each), f"{span_text(one)} on {' '.join(one.replica_set)}")
        for each, one in listed
    )
    marks = ((topic, "migrating") for topic in merged(view).migrating)
    positions = (
        (f"{group} in r{range_id.seq} of {topic}", f"at {cursor_text(cursor)}")
        for (group, topic), committed in merged(view).committed.items()
        for range_id, cursor in committed.items()
    )
    yield f"{name} lists", Map((*said, *marks, *positions))


def join_or(words: Iterable[str], nothing: str, comma: str = ", ") -> str:
    """Join `words` with the separator `comma`; return `nothing` if the result is empty."""
    return comma.join(words) or nothing


def span_text(segment: Segment) -> str:
    """Format a segment's state and offsets, as in `sealed from 0 to 2`."""
    end = "" if segment.length is None else f" to {segment.start_offset + segment.length}"
    return f"{segment.state.value} from {segment.start_offset}{end}"


def format_counters(front: Frontend) -> str:
    """Format the offset counter that a frontend has for each range."""
    counters = (f"r{each.seq} at {offset}" for each, offset in sorted(front.offsets.items()))
    return join_or(counters, "none")


def values_text(records: Iterable[Record]) -> str:
    """Format the values of some records."""
    return " ".join(record.value.decode() for record in records)


def format_log(log: Log) -> str:
    """Format a log: its record values, its start offset, and whether it is fenced."""
    held = values_text(log.records) or "no record"
    return f"{held} from {log.start}{', fenced' if log.fenced else ''}"


def cursor_text(cursor: ConsumeCursor) -> str:
    """Format a cursor for a trace."""
    return "its start" if cursor == START else f"source {cursor[0]}, offset {cursor[1]}"
