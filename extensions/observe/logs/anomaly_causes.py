"""Traces an anomaly that clients saw back to the logged event that caused it.

The history is judged first. While the log is read, the records of its anomalies are followed by
their values: where they were planned, stored, delivered or skipped, and what happened to the
segment.

For example, the history says that the record "v7" was lost. The log shows an append that stores
"v7" at offset 7 of a segment, and a command that seals this segment at offset 5. The seal is then
reported as the cause. An event is *impossible* if no correct node could have logged it.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from malachi_model.checker.calls.recording_codecs import codec_for
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.histories.anomalies import Anomaly
from malachi_model.extensions.observe.histories.native import parse_cursor
from malachi_model.extensions.observe.logs.calls.stamped import stamp_before
from malachi_model.extensions.observe.logs.checks.segment_facts import SegmentFacts
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import LogEvent
from malachi_model.extensions.observe.logs.formats.stamps import EMPTY, parse_stamp
from malachi_model.extensions.observe.logs.log_checker import EventLogChecker
from malachi_model.extensions.observe.logs.results.log_report import (
    LogReport,
    LogViolation,
    LossHint,
)
from malachi_model.spec.vocabulary import ConsumeCursor, SegmentId
from malachi_model.spec.words import rank_of

POSITION = codec_for(ConsumeCursor)
FOLLOWED = 20
"""The most anomalies of a client history whose cause is looked for in the event log."""
SIGHTINGS = 50
"""The most log events of each sort that are kept while one client anomaly is traced."""
PROBABLY = "probably it follows from this event, which names that {} and is impossible"
Cause = tuple[log_format.EventPlace, str]
"""An event, and a phrase that says how it led to an anomaly."""


class RecordPosition(NamedTuple):
    """The segment and offset at which an event stores a record, or plans to."""

    place: log_format.EventPlace
    segment_id: SegmentId
    offset: int
    is_certain: bool
    """Whether the record was stored there. A produce plan only predicts an offset."""
    key_hash: int
    facts: SegmentFacts


@dataclass(slots=True)
class Trail:
    """The events in the log that concern the record of one anomaly."""

    anomaly: Anomaly
    positions: list[RecordPosition] = field(default_factory=list)
    delivered: list[log_format.EventPlace] = field(default_factory=list)
    passed: list[Cause] = field(default_factory=list)
    """The events whose page skipped the record, or that moved a consumer group's position back."""
    learned: list[Cause] = field(default_factory=list)
    """The events that put a wrong committed position into a view, without moving it backwards."""

    @property
    def position(self) -> RecordPosition | None:
        """Where the record was last stored, or else last planned to be; None if unknown."""
        return max(reversed(self.positions), key=lambda each: each.is_certain, default=None)


class TracedAnomaly(NamedTuple):
    """An anomaly that clients saw, with the logged event that caused it."""

    anomaly: Anomaly
    cause: log_format.EventPlace | None
    text: str


class Tracer:
    """Finds the log events that concern the records of the anomalies in a client history."""

    def __init__(self, checker: EventLogChecker, anomalies: list[Anomaly]) -> None:
        self._checker = checker
        self._trails = [Trail(each) for each in anomalies[:FOLLOWED]]
        self._by_value: dict[object, list[Trail]] = {}
        for trail in self._trails:
            self._by_value.setdefault(trail.anomaly.value, []).append(trail)
        # An anomaly without a record's value may be about a consumer group's position.
        self._group_trails = self._by_value.pop(None, [])

    def watch(self, events: Iterable[LogEvent]) -> Iterator[LogEvent]:
        """Yield the events unchanged, noting those that concern the traced anomalies."""
        for event in events:
            with suppress(MalformedError):  # `EventLogChecker` reports a malformed event
                self._note_writes(event)
                if log_format.KIND_OF[event.name] == "read":
                    self._note_page(event)
                elif self._group_trails:
                    self._note_positions(event)
            yield event

    def _traced_records(self, records: list[Any]) -> Iterator[tuple[int, Trail]]:
        """Yield the index and the `Trail` of each of these records that an anomaly is about."""
        for index, record in enumerate(records):
            if isinstance(record, dict) and isinstance(record.get("value"), str):
                yield from ((index, trail) for trail in self._by_value.get(record["value"], ()))

    def _note_writes(self, event: LogEvent) -> None:
        """Note where an event stores, or plans to store, the record of a client's anomaly."""
        for segment, last, records, is_certain in batches_in(event):
            for index, trail in self._traced_records(records):
                segment_id = log_format.parse_segment_id(segment, "segment")
                record = log_format.parse_record(records[index], "records")
                offset = last - len(records) + 1 + index
                key_hash = log_format.position_of(record.key, 1 << 32)
                facts = self._checker.segments.facts_of(segment_id, event.until)
                position = RecordPosition(
                    event.place, segment_id, offset, is_certain, key_hash, facts
                )
                append_limited(trail.positions, position)

    def _note_page(self, event: LogEvent) -> None:
        """Note if a read's page delivers or passes over the record of a client's anomaly."""
        match event.fields:
            case {
                "reply": {"ok": [list(records), [int(), int()] as next_cursor, *skips]},
                "args": dict(args),
            }:
                delivered = [trail for _, trail in self._traced_records(records)]
            case _:
                return
        for trail in delivered:
            append_limited(trail.delivered, event.place)
        if "before" not in event.fields or not skips:
            return
        range_id = log_format.range_id_of(args.get("range"), "range")
        cursor = POSITION.decode(args.get("cursor"), "")
        stamp = stamp_before(event).ranges.get(range_id)
        block = stamp and stamp.block
        for trail in self._trails if block else ():
            position = trail.position
            if block is None or position is None or any(trail is each for each in delivered):
                continue
            # A consumer reads the range's ancestors first. Its cursor is an index into `sources`,
            # with an offset in that range.
            sources = (*block.parents, range_id)
            has_key_in_range = (
                block.key_start <= position.key_hash % block.keyspace_size < block.key_end
            )
            if has_key_in_range and position.segment_id.range_id in sources:
                record_cursor = sources.index(position.segment_id.range_id), position.offset
                if ((0, 0) if cursor == "start" else cursor) <= record_cursor < tuple(next_cursor):
                    append_limited(trail.passed, (event.place, "this page passes it"))

    def _note_positions(self, event: LogEvent) -> None:
        """Note if an event puts a consumer group's wrong position into a frontend's view.

        A position is wrong if the client history reports it as an anomaly.
        """
        line = event.fields
        if "after" not in line or "before" not in line:
            return
        before = stamp_before(event)
        for name, topic in parse_stamp(line["after"], "after").topics.items():
            committed_before = before.topics[name].committed if name in before.topics else EMPTY
            for group, positions in topic.committed.items():
                for range_id, position in positions.items():
                    old = committed_before.get(group, EMPTY).get(range_id)
                    anomaly_prefix = (
                        f"group {group!r} is at {parse_cursor(POSITION.encode(position), '')} in "
                    )
                    if position != old:
                        for trail in self._group_trails:
                            if trail.anomaly.text.startswith(anomaly_prefix):
                                is_back = bool(old and rank_of(position) < rank_of(old))
                                note_position_cause(trail, event, is_back=is_back)

    def traced_anomalies(self) -> Iterator[TracedAnomaly]:
        """Yield the first `FOLLOWED` anomalies with causes; call this after judging the log."""
        for trail in self._trails:
            position = trail.position
            report = self._checker.report
            cause = cause_of(trail, report.impossible) or guess_cause(trail, report)
            where = ""
            if position is not None:
                verb = "stored" if position.is_certain else "planned"
                segment = id_text(position.segment_id)
                where = f"it was {verb} at offset {position.offset} of {segment}, and "
            elif cause is None and trail.anomaly.value is not None:
                where = "no event shows the record's value, so "
            place, text = cause or (None, "the log does not show the cause")
            yield TracedAnomaly(trail.anomaly, place, where + text)


def note_position_cause(trail: Trail, event: LogEvent, *, is_back: bool) -> None:
    """Note `event` as a possible cause of a group's wrong position in a frontend's view."""
    if event.name == "commit_offset" and event.fields.get("reply", "ok") != "ok":
        append_limited(
            trail.passed, (event.place, "this commit is refused, and changes the frontend's view")
        )
    elif is_back:
        append_limited(trail.passed, (event.place, "the position goes back to it here"))
    else:
        append_limited(
            trail.learned, (event.place, "probably a view keeps the position that it gets here")
        )


def guess_cause(trail: Trail, report: LogReport) -> Cause | None:
    """Guess an anomaly's cause from other losses or suspicious events in the log.

    Those in the record's range come first, then those in its topic. This is used when no event
    explains the record itself.
    """
    position = trail.position
    if trail.anomaly.kind == "position":
        return max(trail.learned, default=None)
    if position is None and trail.anomaly.value is not None:
        return None
    harm = [
        LossHint(violation.place, log_format.range_of(each), violation.text)
        for violation in report.harm
        for each in violation.about
    ]
    signs = sorted(report.signs) + harm
    if position is not None:
        own_range = position.segment_id.range_id
        signs = [each for each in signs if each.range_id.topic == own_range.topic]
        signs.sort(key=lambda each: each.range_id != own_range)
    if signs:
        return signs[0].place, f"probably it follows from this: {signs[0].text}"
    if position is not None and trail.anomaly.kind == "reordered":
        return position.place, "this event puts it there; the log shows no other cause"
    return None


def append_limited(kept: list[Any], item: object) -> None:
    """Append an item to a list, unless the list already has `SIGHTINGS` items."""
    if len(kept) < SIGHTINGS:
        kept.append(item)


def batches_in(event: LogEvent) -> Iterator[tuple[Any, int, list[Any], bool]]:
    """Yield each batch in an event: segment, last offset, records, and whether it was stored."""
    match event.fields:
        case {"segment": segment, "records": list(records), "reply": {"ok": int(last)}}:
            yield segment, last, records, True
        case {"event": "produce_plan", "reply": {"ok": [_, list(dispatches)]}}:
            for dispatch in dispatches:
                match dispatch:
                    case {"segment_id": segment, "last": int(last), "records": list(records)}:
                        yield segment, last, records, False
                    case _:
                        pass
        case _:
            pass
    for effect in log_format.effects_in(event.fields):
        match effect:
            case {
                "request": {"segment": segment, "records": list(records)},
                "reply": {"ok": int(last)},
            }:
                yield segment, last, records, True
            case _:
                pass


def possible_causes(trail: Trail) -> Iterator[Cause]:
    """Yield the events that may have caused an anomaly, the most direct first."""
    position, kind = trail.position, trail.anomaly.kind
    if position is not None and kind == "lost":
        facts = position.facts
        if facts.deleted and facts.deleted < position.place:
            yield facts.deleted, "that segment was deleted here, before the record came"
        if facts.sealed and facts.sealed.offset <= position.offset:
            yield facts.sealed.place, f"that segment is sealed here at {facts.sealed.offset}"
        elif facts.sealed and facts.sealed.place < position.place:
            yield facts.sealed.place, "that segment was sealed here, before the record came"
        if facts.refused and not facts.registered:
            yield facts.refused, "the registration of that segment is refused here"
    deleted = position.facts.deleted if position is not None and kind == "lost" else None
    deletion = [(deleted, "that segment is deleted here")] if deleted else []
    yield from sorted([*trail.passed, *deletion])
    if position is not None and kind == "lost" and position.place.name == "append":
        for primary in {*position.facts.listed[:1]} - {position.place.node}:
            yield position.place, f"this store is not {primary}, the primary that readers ask"
    stored = {
        (each.segment_id, each.offset): each.place for each in trail.positions if each.is_certain
    }
    if kind == "duplicated" and len(stored) > 1:
        yield max(stored.values()), "this event stores it once more"
    if position is not None and kind == "phantom":
        yield position.place, "this event puts it there"


def cause_of(trail: Trail, impossible: list[LogViolation]) -> Cause | None:
    """Return the logged event that caused a client anomaly, with an explanation, or None.

    An event that no correct node could log is preferred, if it concerns the anomaly's record or
    segment. Otherwise this is the allowed event that most directly explains the anomaly.
    """
    position = trail.position
    direct = next(possible_causes(trail), None)
    direct_place, direct_text = direct or (None, "")
    events_of_record = {
        *trail.delivered,
        *(place for place, _ in trail.passed),
        *(each.place for each in trail.positions),
    }
    for violation in impossible:
        is_certain = violation.place in events_of_record or violation.place == direct_place
        if is_certain or (position is not None and position.segment_id in violation.about):
            # The direct cause is named too. If it is another event, "here" would mislead.
            prefix = ""
            if " here" in direct_text and direct_place != violation.place:
                prefix = direct_text.replace("here", f"at {direct_place}") + "; "
            what = "this event is impossible" if is_certain else PROBABLY.format("segment")
            return violation.place, f"{prefix}{what} ({violation.rule_id})"
    if direct is None and position is not None:
        for violation in impossible:
            if position.segment_id.range_id in map(log_format.range_of, violation.about):
                return violation.place, f"{PROBABLY.format('range')} ({violation.rule_id})"
    return direct
