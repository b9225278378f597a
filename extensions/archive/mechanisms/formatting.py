"""Formats each state variable of a model in a few words, for people who read a trace.

A variable's kind follows from its value or, if that is None, from its name: `f1.1` is a batch or a
call, `f1/s0` a fence, `s0` all copies of a segment, and `b1.s0` one broker's copy.
"""

from collections.abc import Callable, Hashable, Iterable
from dataclasses import fields

from malachi_model.checker.invariants.projection import listing_in, seen_by
from malachi_model.checker.model.malachi.cluster.formatting import (
    Words,
    cursor_text,
    format_counters,
    format_log,
    join_or,
    span_text,
    state_formatter,
    values_text,
)
from malachi_model.checker.model.malachi.cluster.state import segment_name
from malachi_model.checker.rules.first_topic import RANGE
from malachi_model.checker.rules.rules import NOW
from malachi_model.checker.search.model import Parts
from malachi_model.extensions.archive.mechanisms.orders import describe, segment_in_words
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    CommandResult,
    Consumer,
    Copies,
    Expiring,
    Failed,
    FailingOver,
    Fence,
    Held,
    Left,
    Logs,
    Orphan,
    Probed,
    Reader,
    Reading,
    Reads,
    Reshaping,
    Scrubbing,
    Sent,
    Troubles,
    listed_ranges,
    stored_at,
    topic_listing,
)
from malachi_model.reference.calling import Healing, PendingRead
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec.commands import Command, RegisterSegment, SealSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Refusal, Sealed
from malachi_model.spec.truth import Acknowledged, Expired, edge_of
from malachi_model.spec.vocabulary import Millis, Page, RangeId, Record, SegmentId, State


def short_name(segment_id: SegmentId) -> str:
    """Return a segment's short name, such as `s1`, for a scope with only one range."""
    return f"s{segment_id.seq}"


def _describe_one_range(name: str, value: Hashable) -> Words:
    """Yield (heading, text) pairs for one state variable of a scope with a single range."""
    match value:
        case Frontend():
            yield from _describe_frontend(name, value)
        case View():
            yield f"{name} plane lists", _format_listing(value)
        case Copies(primary, majority):
            yield f"{name} at its primary", format_log(primary)
            yield f"{name} at the others", format_log(majority)
        case Reading(left, view, is_recovering):
            idle = "recovery is due" if is_recovering else f"{left} left"
            yield name, idle if view is None else f"under way: {_format_listing(view)}"
        case Fence(_, closed):
            yield f"fence {name}", "asked" if closed is None else f"answered: ends at {closed.end}"
        case _ if "/" in name:
            yield f"fence {name}", "none"
        case _ if name.startswith("s") and value is None:
            yield f"{name} at its primary", "nothing"
            yield f"{name} at the others", "nothing"
        case frozenset():
            yield name, join_or(sorted(map(short_name, value)), "none")
        case _ if isinstance(value, int):
            yield f"{name} left", value
        case _:
            yield f"batch {name}", _format_batch(value, short_name)


def _describe_brokers(name: str, value: Hashable) -> Words:
    """Yield (heading, text) pairs for one state variable of a scope that models each broker."""
    match value:
        case View():
            yield from _describe_one_range(name, value)
            listing = topic_listing(value)
            sets = (f"s{each.seq}: {' '.join(one.replica_set)}" for each, one in listing)
            yield f"{name} plane leads to", join_or(sets, "no broker")
        case Log():
            yield _format_copy_name(name), format_log(value)
        case FailingOver() | Probed() | Expiring() | Healing() | Scrubbing():
            yield name, _format_job(value)
        case Reader():
            given = (each.record.value.decode() for each in value.delivered)
            yield name, join_or(given, "was given nothing", " ")
        case frozenset():
            yield name, join_or(sorted(value), "nothing", " ")
        case None if name.startswith("coordinator"):
            yield name, "idle"
        case None if ".s" in name:
            yield _format_copy_name(name), "nothing"
        case bool():
            yield name, "up" if value else "down"
        case _:
            yield from _describe_one_range(name, value)


def _describe_ranges(name: str, value: Hashable) -> Words:
    """Yield (heading, text) pairs for one state variable of a scope with splits or merges."""
    match value:
        case Frontend():
            yield f"{name} counters", format_counters(value)
            heads = (segment_name(head.id) for _, head in sorted(value.heads.items()))
            yield f"{name} heads", join_or(heads, "none")
            yield f"{name} lists", _format_ranges(value.view)
            if value.journal is not None:
                tags = (each.tag for each in value.journal)
                yield f"{name} journal", join_or(tags, "empty", "; ")
        case View():
            yield f"{name} plane lists", _format_ranges(value)
        case Map():
            yield name, _format_logs(value)
        case Reading(left, view):
            yield name, f"{left} left" if view is None else f"under way: {_format_ranges(view)}"
        case Reshaping():
            yield name, _format_reshape(value)
        case _ if isinstance(value, int):
            yield f"{name} left", value
        case _:
            yield f"batch {name}", _format_batch(value, segment_name)


def _describe_reader(name: str, value: Hashable) -> Words:
    """Yield (heading, text) pairs for one state variable of a scope with a consumer."""
    match value:
        case Frontend() if name == "f1":
            yield "f1 counters", format_counters(value)
            yield "f1 lists", _format_ranges(value.view)
            unknown = join_or((f"r{each.seq}" for each in sorted(value.unrecovered)), "")
            yield "f1 waits for", f"the ends of {unknown}" if unknown else "nothing"
        case Map() if name == "past":
            entries = (
                f"{segment_name(each)}: {_records_text(held)}"
                for each, held in sorted(value.items())
            )
            yield "ever acknowledged", join_or(entries, "nothing", "; ")
        case Left() | Troubles():
            held = {each.name: getattr(value, each.name) for each in fields(value)}
            left = (f"{name} {number}" for name, number in held.items() if number)
            yield "left" if isinstance(value, Left) else "may go wrong", join_or(left, "nothing")
        case Consumer(range_id, cursor):
            yield "c1 reads", f"r{range_id.seq} at {cursor_text(cursor)}"
            yield "c1 has under way", _format_pending_page(value)
        case _:
            yield from _describe_ranges(name, value)


def _describe_calls(name: str, value: Hashable) -> Words:
    """Yield (heading, text) pairs for one state variable of a scope without stores."""
    match value:
        case Frontend():
            yield f"{name} lists", format_view(value.view)
            if value.journal is not None:
                yield f"{name} journal", join_or(map(describe, value.journal), "empty")
            heads = (
                f"{segment_in_words(head.id)} on {' '.join(head.replica_set)}"
                for _, head in sorted(value.heads.items())
            )
            yield f"{name} heads", join_or(heads, "none")
            owed = (segment_in_words(roll.segment_id) for _, roll in sorted(value.rolling.items()))
            yield f"{name} owes", join_or(owed, "none")
            yield f"{name} brokers", " ".join(value.options.brokers)
        case View():
            yield f"{name} plane lists", format_view(value)
        case Reads(left, begun):
            yield name, join_or(map(_format_read, begun), f"none under way, {left} left", "; ")
        case CommandResult(_, reply):
            yield name, reply.name if isinstance(reply, Refusal) else "done"
        case None | False:
            yield name, "nothing" if name == "late" else "not done"
        case True:
            yield name, "done"
        case int():
            yield f"{name} left", value
        case _:
            yield name, describe(value)  # type: ignore[arg-type] # the command that is late


def format_one_range(variables: Parts) -> Parts:
    """Format the state of a model with one range, for a trace.

    Components that only record a frontend's restart or a segment's expiry come last.
    """
    kinds = (Orphan, Expired, frozenset)
    names = sorted(variables, key=lambda name: isinstance(variables[name], kinds))
    return state_formatter(_describe_one_range)({name: variables[name] for name in names})


of_copies = state_formatter(_describe_brokers)
of_ranges = state_formatter(_describe_ranges)
of_reader = state_formatter(_describe_reader)
of_calls = state_formatter(_describe_calls)


def _describe_frontend(name: str, front: Frontend) -> Words:
    seen = seen_by(front, RANGE)
    roll, awaited = seen.owed, seen.awaited
    yield f"{name} counter", seen.counter
    yield f"{name} head", "none" if seen.head is None else short_name(seen.head.id)
    yield f"{name} next segment", f"s{seen.sequence or 0}"
    owed = "none" if roll is None else _fence_text(roll.segment_id, roll.fence_sent_at)
    yield f"{name} owes", owed
    waits = "none" if awaited is None else _fence_text(awaited.segment_id, awaited.sent_at)
    yield f"{name} awaits", waits
    yield f"{name} lists", _format_listing(front.view)
    if front.journal is not None:
        yield f"{name} journal", join_or(map(_format_command, front.journal), "empty", "; ")
    yield f"{name} end", "known" if seen.is_recovered else "unrecovered"


def _fence_text(segment_id: SegmentId, sent_at: Millis | None) -> str:
    if sent_at is None:
        return short_name(segment_id)
    # These scopes have no clock: a fence has the time `NOW` until its timeout has passed.
    return f"{short_name(segment_id)}, {'just sent' if sent_at == NOW else 'sent long ago'}"


def _format_listing(view: View) -> str:
    entries = (f"{short_name(each)} {span_text(segment)}" for each, segment in topic_listing(view))
    return join_or(entries, "no segment")


def _format_ranges(view: View) -> str:
    """Format the ranges and segments of a view as one line."""
    return "; ".join(
        f"r{each.seq} {block.state.value} [{block.key_start}, {block.key_end})"
        f"{_format_segments(view, each)}"
        for each, block in listed_ranges(view)
    )


def _format_segments(view: View, range_id: RangeId) -> str:
    words = [
        f"s{each.seq} from {segment.start_offset}"
        + (", open" if segment.state is State.ACTIVE else f" to {edge_of(segment)}")
        for each, segment in listing_in(view, range_id)
    ]
    return f" with {' and '.join(words)}" if words else ""


def format_view(view: View) -> str:
    """Format a view's topics, segments and committed group positions as one line."""
    flat = merged(view)
    topics = [
        f"{name} of {topic.keyspace_size}"
        + (f" bound to {topic.policy}" if topic.policy else "")
        + (" (sealed)" if topic.state.value == "sealed" else "")
        for name, topic in sorted(flat.topics.items())
    ]
    by_id = sorted(flat.segments.items())
    segments = [f"{segment_in_words(each)} {span_text(one)}" for each, one in by_id]
    committed = [
        f"{group} in {topic} at {position}"
        for (group, topic), positions in sorted(flat.committed.items())
        for _, position in sorted(positions.items())
    ]
    return join_or((*topics, *segments, *committed), "nothing", "; ")


def _records_text(records: Iterable[Record]) -> str:
    return " ".join(f"{each.value.decode()} at {each.offset}" for each in records)


def _format_logs(logs: Logs) -> str:
    entries = (
        f"{segment_name(each)}: {values_text(log.records) or 'nothing'}"
        f"{', fenced' if log.fenced else ''}"
        for each, log in sorted(logs.items())
    )
    return join_or(entries, "none", "; ")


def _format_batch(slot: Hashable, name_of: Callable[[SegmentId], str]) -> str:  # noqa: PLR0911 - a case for each state
    """Describe the state of a batch; `name_of` returns a segment's short name."""
    match slot:
        case Sent(dispatch, is_again):
            again = "again " if is_again else ""
            return f"sent {again}to {name_of(dispatch.segment_id)} at {dispatch.first}"
        case Answered(dispatch, Appended(last)):
            return f"answered: {stored_at(dispatch, last)}"
        case Answered(_, Sealed(end)):
            return f"answered: sealed at {end}"
        case Answered():
            return "answered: failed"
        case Held():
            return "held behind the fence"
        case Acknowledged(segment_id, first, last):
            span = f"{first} to {last}" if name_of is short_name else f"{first}"
            return f"acknowledged in {name_of(segment_id)} at {span}"
        case Failed():
            return "failed"
        case Orphan(dispatch):
            return f"on its way to {short_name(dispatch.segment_id)}, and nobody waits"
        case Expired(first, last):
            return f"acknowledged at {first} to {last}, and expired"
        case _:
            return "not sent"


def _format_command(command: Command) -> str:
    match command:
        case RegisterSegment(_, segment_id, _, start):
            return f"register {short_name(segment_id)} at {start}"
        case SealSegment(segment_id, length):
            return f"seal {short_name(segment_id)} with length {length}"
        case _:
            return command.tag


def _format_reshape(work: Reshaping) -> str:
    if work.is_done:
        return "done"
    if not work.is_under_way:
        return f"{work.left} tries left"
    if work.fence is None:
        return "heads closed: " + join_or((f"r{each.seq}" for each in work.ready), "none")
    segment_id, closed = work.fence.roll.segment_id, work.fence.closed
    if closed is None:
        return f"fence of {segment_name(segment_id)} under way"
    return f"fence of {segment_name(segment_id)} answered: ends at {closed.end}"


def _format_copy_name(name: str) -> str:
    """Format the variable name `b1.s0` as `s0 at b1`."""
    broker, _, segment = name.partition(".")
    return f"{segment} at {broker}"


def _format_job(held: FailingOver | Probed | Expiring | Healing | Scrubbing) -> str:
    what = short_name(held.segment_id)
    match held:
        case Probed():
            return f"heard that {what} is fenced at {held.end}"
        case Expiring():
            left = "its listing and the copies" if held.is_listed else "the copies"
            return f"removes of {what} {left} at {' '.join(held.brokers)}"
        case Healing():
            is_copied = "copied" if held.holders else "not copied yet"
            return f"replaces {held.dead} of {what} by {held.spare}: {is_copied}"
        case Scrubbing():
            return f"clears the copy of {what} at {held.broker} away"
        case FailingOver():
            heard = (f"{each.broker} ends at {each.end_offset}" for each in held.answers)
            failed = f", reported: {' '.join(held.failed)}" if held.failed else ""
            asked = f"fails {what} over, asks {' '.join(held.asked)}{failed}"
            return f"{asked}; heard: {join_or(heard, 'nothing')}"


def _format_pending_page(consumer: Consumer) -> str:
    if consumer.asked is None:
        return "nothing"
    answer = consumer.asked.answer
    if not isinstance(answer, Page):
        return f"an error: {answer.name}"
    skips = f", {len(answer.skips)} skipped" if answer.skips else ""
    records = _records_text(answer.records) or "an empty page"
    return f"{records}{skips}, then {cursor_text(answer.cursor)}"


def _format_read(begun: PendingRead) -> str:
    missing = f", without {' '.join(sorted(begun.unread))}" if begun.unread else ""
    return f"under way: {format_view(begun.view)}{missing}"
