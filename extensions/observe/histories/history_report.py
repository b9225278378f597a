"""The verdict on a history, as text and as JSON."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.histories import anomalies
from malachi_model.extensions.observe.histories.anomalies import (
    Kind,
    Outcome,
    Sighting,
    Spot,
    shorten,
)

SHOWN = 10
"""The most anomalies of each kind, and the most readers, that the text report lists."""
OUTCOMES: dict[Outcome, str] = {"ok": "acknowledged", "fail": "refused", "lost": "unknown"}
ANSWERS: dict[Outcome, str] = {**OUTCOMES, "ok": "answered"}
RESULTS = {
    Exit.OK: "no anomaly",
    Exit.BROKEN: "anomalies",
    Exit.USAGE: "cut off",
    Exit.UNDETERMINED: "undecided",
    Exit.NOTHING: "nothing to judge",
}


def report_lines(verdict: anomalies.HistoryVerdict) -> Iterator[str]:
    """Yield the text report on a history, with at most `SHOWN` readers and anomalies per kind."""
    counts: Counter[Kind] = Counter()
    readers: defaultdict[anomalies.HistoryClient, Counter[Kind]] = defaultdict(Counter)
    for anomaly in verdict.anomalies:
        counts[anomaly.kind] += 1
        for reader in anomaly.sightings:
            readers[reader][anomaly.kind] += 1
        if counts[anomaly.kind] <= SHOWN:
            yield f"{anomaly.first.spot}: {anomaly.kind}: {anomaly.text}"
    for kind, count in sorted(counts.items()):
        if count > SHOWN:
            yield f"and {count - SHOWN:,} more {kind}"
    for reader, reader_counts in list(readers.items())[:SHOWN]:
        yield f"seen by {reader}: {format_counts(reader_counts)}"
    if len(readers) > SHOWN:
        yield f"and by {len(readers) - SHOWN:,} more readers"
    yield from verdict.undecided_reasons()
    yield from verdict.notes
    yield from summary_lines(verdict)
    result = format_counts(counts) or RESULTS[verdict.exit()]
    yield f"{counted(verdict.events, 'event')}: {traffic_phrase(verdict)}; {result}"


def traffic_phrase(verdict: anomalies.HistoryVerdict) -> str:
    """Return a phrase with the number of records sent, and of deliveries to all readers."""
    deliveries = "1 delivery" if verdict.delivered == 1 else f"{verdict.delivered:,} deliveries"
    return f"{counted(verdict.produced, 'record')} sent, {deliveries} across all readers"


CALLS_SAID = {
    "commit": "calls that save a consumer's position",
    "committed": "calls that read a saved position",
}
"""How the summary names the calls whose own names are easy to confuse."""


def summary_lines(verdict: anomalies.HistoryVerdict) -> Iterator[str]:
    """Yield summary lines: the outcomes of the calls, and how many records were judged."""
    for op in sorted(verdict.calls, key=lambda each: (each != "produce", each != "consume", each)):
        words = OUTCOMES if op in {"produce", "commit"} else ANSWERS
        outcomes = ", ".join(f"{verdict.calls[op][each]:,} {word}" for each, word in words.items())
        yield f"{CALLS_SAID.get(op, f'{op} calls')}: {outcomes}"
    acknowledged = counted(verdict.acknowledged, "acknowledged record")
    parts = [f"{verdict.confirmed:,} of {acknowledged} delivered"]
    if verdict.final_readings:
        readings = counted(verdict.final_readings, "final reading")
        parts.append(f"{verdict.finished_readings:,} of {readings} reached the end")
    else:
        parts.append("no final reading")
    for count, noun, what in (
        (verdict.skipped, "record", "in reported skips"),
        (verdict.earlier, "record", "from before the history left out"),
        (verdict.unplaced, "reading", "from a cursor whose position is not known"),
        (verdict.faults, "fault", "noted"),
    ):
        if count:
            parts.append(f"{counted(count, noun)} {what}")
    yield "checked: " + "; ".join(parts)


def format_counts(counts: Counter[Kind]) -> str:
    """Format the counts of anomalies, as in `2 lost, 1 phantom`."""
    return ", ".join(f"{count:,} {kind}" for kind, count in sorted(counts.items()))


def json_report(verdict: anomalies.HistoryVerdict) -> dict[str, object]:
    """Return the content of the JSON report on a history."""
    return {
        "result": RESULTS[verdict.exit()],
        "events": verdict.events,
        "faults": verdict.faults,
        "calls": {
            op: {word: outcomes[each] for each, word in OUTCOMES.items()}
            for op, outcomes in sorted(verdict.calls.items())
        },
        "records": {
            "sent": verdict.produced,
            "acknowledged": verdict.acknowledged,
            "confirmed": verdict.confirmed,
            "delivered": verdict.delivered,
            "skipped": verdict.skipped,
            "undecided": verdict.unread,
            "earlier": verdict.earlier,
        },
        "readings": {
            "final": verdict.final_readings,
            "finished": verdict.finished_readings,
            "unplaced": verdict.unplaced,
        },
        "anomalies": [anomaly_json(each) for each in verdict.anomalies],
        "undecided": verdict.undecided_reasons(),
        "notes": [*verdict.notes, *filter(None, [verdict.cut])],
    }


def anomaly_json(anomaly: anomalies.Anomaly) -> dict[str, object]:
    """Return an anomaly and all its observations as JSON."""
    seen: Iterable[Sighting] = sorted(anomaly.sightings.values(), key=lambda each: each.spot)
    return {
        "kind": anomaly.kind,
        **sighting_json(anomaly.first),
        "text": anomaly.text,
        "record": anomaly.record and record_json(anomaly.record),
        "seen": [sighting_json(each) for each in seen],
        "related": [spot_json(each) for each in anomaly.related],
    }


def record_json(record: anomalies.AffectedRecord) -> dict[str, object]:
    """Return a record and the attempts to produce it as JSON, with long texts shortened."""
    return {
        "topic": shorten(record.topic),
        "key": record.key and shorten(record.key),
        "value": shorten(record.value),
        "offset": record.offset,
        "sends": [
            {
                **spot_json(each.spot),
                "producer": shorten(each.producer.name),
                "node": each.producer.node and shorten(each.producer.node),
                "outcome": OUTCOMES[each.outcome],
                "ended": each.ended and each.ended.line,
            }
            for each in record.sends
        ],
    }


def sighting_json(sighting: Sighting) -> dict[str, object]:
    """Return one observation of an anomaly as JSON: its reader, its stream and its line."""
    name, node = sighting.reader
    fields = {
        "reader": shorten(name),
        "node": node and shorten(node),
        "stream": shorten(sighting.stream),
    }
    return spot_json(sighting.spot) | fields


def spot_json(spot: Spot) -> dict[str, object]:
    """Return a line number and its file as JSON; the file is None if there is only one."""
    return {"line": spot.line, "file": spot.file or None}
