"""Reads the logs of Kafka's VerifiableProducer and VerifiableConsumer: one JSON event a line.

A producer logs a record only when its send ends. So no log has the sends that were in flight when a
producer stopped, and only offsets show the order between the records of two producers.

For example, a producer logs `producer_send_success` for the offsets 4, 5 and 6, and a consumer logs
`record_data` for 4 and 6 with no rebalance in between. Then 5 is lost. This module collects the
sends and the continuous reads (`ReadRun`) of each partition, and `offsets` checks them.
"""

import re
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from malachi_model.checker.json_codecs.terms import as_text
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.histories import anomalies, offsets
from malachi_model.extensions.observe.histories.anomalies import (
    NEVER,
    HistoryVerdict,
    Sighting,
    Spot,
)
from malachi_model.extensions.observe.histories.envelopes import Object, Writers, split_line
from malachi_model.extensions.observe.histories.history_files import HistoryError, HistoryFile
from malachi_model.extensions.observe.histories.native import quote
from malachi_model.extensions.observe.histories.offsets import PartitionLog, ReadRun, SentRecord

Partition = tuple[str, int]

PRODUCER = frozenset({"producer_send_success", "producer_send_error"})
CONSUMER = frozenset(
    {"record_data", "records_consumed", "partitions_assigned", "partitions_revoked"}
    | {"offsets_committed"}
)
BOTH = frozenset({"startup_complete", "shutdown_complete", "tool_data"})
NAMES = PRODUCER | CONSUMER | BOTH
SHARED = "offsets_acknowledged"
"""The event name that shows a consumer to be in a Kafka share group, which keeps no order."""
PRODUCING = anomalies.HistoryClient("a producer")
EVENT = r'"name\\*"\s*:\s*\\*"(?:{})\\*"'.format("|".join([*NAMES, SHARED]))
"""The pattern of the event name in a log line, even if its JSON is escaped inside a string."""
NAMED = re.compile(rf"\bname\W+({'|'.join([*NAMES, SHARED])})\b")
"""Matches the name of an event in any quotes, or in none."""
REMAINS = re.compile(
    NAMED.pattern
    + r'|\{"timestamp":\s*\d+(,\s*"(n|$)|,?\s*$)|"partition":\s*\d+,\s*"offset":\s*\d+\}'
)
"""Matches what is left of a damaged event: its name, its beginning or its end."""
OF_RECORD = frozenset({"timestamp", "name", "key", "value", "topic", "partition", "offset"})


def judge_client_logs(sources: Iterable[HistoryFile], *, is_complete: bool) -> HistoryVerdict:
    """Judge the logs of producers and consumers together. Raises HistoryError."""
    logs = Logs()
    for source in sources:
        read_log_file(logs, source)
    return logs.judge_partitions(is_complete=is_complete)


def read_log_file(logs: Logs, source: HistoryFile) -> None:
    """Read every event of a file into `logs`. The file may mix the logs of several containers."""
    tools: dict[str, ClientLogParser] = {}
    writers, skipped = Writers(), 0
    for number, line in source.lines():
        events = list(events_in(source, number, line))
        skipped += not events
        for context, event in events:
            writer = writers.identify(context, number, is_start=event["name"] == "startup_complete")
            if writer not in tools:
                tools[writer] = ClientLogParser(logs, source, writer)
            try:
                tools[writer].add_event(number, event)
            except (AttributeError, KeyError, TypeError) as error:
                named = f"{error} is missing" if isinstance(error, KeyError) else str(error)
                said = f"it is no event of Kafka's verifiable tools: {named}"
                raise source.error_at(number, said) from None
        is_cut = not line.endswith(b"\n") and b"{" in line and not line.rstrip().endswith(b"}")
        if is_cut and any(tool.is_sending for tool in tools.values()):
            said = f"{source.name} ends in the middle of line {number}"
            logs.verdict.unclear.append(f"{said}, which may acknowledge a record")
    if not tools:
        said = "has no event of Kafka's verifiable tools: give the output of the tool"
        raise HistoryError(f"{source.name} {said}")
    for tool in tools.values():
        tool.finish()
    if skipped:
        logs.verdict.notes.append(f"{source.name}: {counted(skipped, 'line')} without an event")


def events_in(source: HistoryFile, number: int, line: bytes) -> Iterator[tuple[str, Object]]:
    """Yield (context, event) for each event in a line; the context identifies its writer.

    The tools log other text between their events. Raises HistoryError for a damaged event, unless
    the file ends in the middle of it.
    """
    is_damaged, has_event = False, False
    for content, context in split_line(line, lambda each: is_event(each) or is_record(each)):
        if isinstance(content, str):
            is_damaged |= bool(REMAINS.search(content))
        elif is_event(content):
            has_event = True
            yield context, content
        else:
            said = f"it has a record, and {quote(content.get('name'))} is no event"
            raise source.error_at(number, f"{said} of Kafka's verifiable tools")
    is_damaged |= not has_event and bool(NAMED.search(line.decode(errors="replace")))
    if is_damaged and (line.endswith(b"\n") or line.rstrip().endswith(b"}")):
        said = "it has an event that is not one line of JSON"
        raise source.error_at(number, f"{said}: give the output as the tool printed it")


def is_event(event: Object) -> bool:
    """Return whether a JSON object is an event of Kafka's verifiable clients, going by its name."""
    name = event.get("name")
    return isinstance(name, str) and (name in NAMES or name == SHARED)


def is_record(event: Object) -> bool:
    """Return whether an object has a topic and a value, and only fields that a record may have."""
    return {"topic", "value"} <= event.keys() <= OF_RECORD


class ConsumerStop(NamedTuple):
    """Where a Kafka consumer stopped in one of its partitions, and what it had read there."""

    run: ReadRun
    spot: Spot
    time: int
    is_orderly: bool
    """Whether the consumer shut down cleanly, and its last commit did not fail.

    If so, its group resumes where it stopped.
    """


@dataclass(slots=True)
class Logs:
    """The sends, reads and consumer stops that were collected from all files so far."""

    sent: defaultdict[Partition, list[SentRecord]] = field(
        default_factory=lambda: defaultdict(list)
    )
    uncertain: defaultdict[str, list[SentRecord]] = field(default_factory=lambda: defaultdict(list))
    """The sends that ended with an error.

    They are grouped by topic, as their partition is unknown.
    """
    runs: defaultdict[Partition, list[ReadRun]] = field(default_factory=lambda: defaultdict(list))
    stops: defaultdict[Partition, list[ConsumerStop]] = field(
        default_factory=lambda: defaultdict(list)
    )
    acknowledged: dict[Partition, int] = field(default_factory=dict)
    """The time of the last acknowledgement in each partition that has one."""
    verdict: HistoryVerdict = field(default_factory=HistoryVerdict)
    sessions: int = 0
    producers: set[int] = field(default_factory=set)
    """The ids of the producer sessions that sent a record. A session is one start of the tool."""
    consumers: list[Sighting] = field(default_factory=list)
    """For each consumer, the location of the last line that it logged."""
    open_producers: set[str] = field(default_factory=set)
    """The files in which a producer may have sent records that it did not log."""
    open_topics: set[str | None] = field(default_factory=set)
    """The topics of those producers; None for a producer that logged no send."""

    def judge_partitions(self, *, is_complete: bool) -> HistoryVerdict:
        """Judge the sends and reads of all partitions; return the verdict. Raises HistoryError."""
        if not self.producers:
            raise HistoryError(
                "the logs of consumers alone do not say what was acknowledged: "
                "give the log of the VerifiableProducer as well"
            )
        if not self.consumers:
            raise HistoryError(
                "the logs of producers alone do not say what was delivered: "
                "give the log of a VerifiableConsumer that ran with --verbose as well"
            )
        self._place_failed_sends()
        logs, verdict = [], self.verdict
        unclear: list[str] = []
        for partition in sorted(self.sent.keys() | self.runs.keys()):
            topic, number = partition
            log = PartitionLog(
                f"{topic}-{number}", self.sent[partition], self.runs[partition], topic=topic
            )
            log.unlogged = not self.open_topics.isdisjoint((topic, None))
            log.counted_alike = len(self.producers) > 1
            logs.append(log)
            if is_complete and partition in self.acknowledged:
                stops = self.stops[partition]
                unclear += judge_stops(log, stops, self.acknowledged[partition])
        if unclear:
            more = f" (and {len(unclear) - 1:,} more)" if len(unclear) > 1 else ""
            verdict.unclear.append(
                f"{min(unclear)}{more}: if it had a group of its own, check it without the other"
                " consumers; if not, leave out --complete"
            )
        logs += (PartitionLog(topic, sends) for topic, sends in self.uncertain.items())
        offsets.judge_offsets(logs, verdict, self.consumers if is_complete else [])
        if is_complete:
            verdict.final_readings = verdict.finished_readings = 1
        if self.open_producers:
            verdict.notes.append(
                f"{' and '.join(sorted(self.open_producers))} has a producer without "
                "shutdown_complete, or with sends that never ended: it may have stored records "
                "that no line shows, so a record without a sender is no anomaly"
            )
            reason = "a producer's log may lack some of its sends"
            verdict.left_out.append(Untested("phantom records", reason, is_optional=True))
        if verdict.unread and not is_complete:
            verdict.notes.append(
                "if the consumers ran until no more records came, --complete reports these as lost"
            )
        return verdict

    def _place_failed_sends(self) -> None:
        """Assign each unacknowledged send to the partition where its record was read, if any."""
        if not any(self.uncertain.values()):
            return
        acknowledged = {
            (partition, send.offset) for partition, sends in self.sent.items() for send in sends
        }
        unexplained: defaultdict[tuple[str, str], set[tuple[Partition, int]]] = defaultdict(set)
        for partition, runs in self.runs.items():
            for offset, value in (cell for run in runs for cell in run.received()):
                if (partition, offset) not in acknowledged:
                    unexplained[partition[0], value].add((partition, offset))
        first_offsets = {
            partition: min(send.offset or 0 for send in sends)
            for partition, sends in self.sent.items()
        }

        def likelihood_key(place: tuple[Partition, int]) -> tuple[bool, int, Partition]:
            """Return a sort key for how likely a failed send's record is at a partition and offset.

            An offset below the first acknowledged one ranks lower, because its record may be from
            an earlier test.
            """
            partition, offset = place
            return offset >= first_offsets.get(partition, NEVER), offset, partition

        candidates = {
            record: sorted(places, key=likelihood_key) for record, places in unexplained.items()
        }
        for topic, sends in self.uncertain.items():
            unplaced = []
            for send in sends:
                places = candidates.get((topic, send.value))
                if places:
                    self.sent[places.pop()[0]].append(send)
                else:
                    unplaced.append(send)
            self.uncertain[topic] = unplaced


def judge_stops(log: PartitionLog, stops: list[ConsumerStop], acknowledged: int) -> list[str]:
    """Decide for each stopped consumer whether it should have read a partition to its end.

    If so, its read is marked as ended. Returns a sentence for each stop that stays undecided. Each
    stop is compared with all reads of the partition, so the order of the files does not matter.
    `acknowledged` is the time of the partition's last acknowledgement.
    """
    runs = sorted(log.runs, key=lambda run: run.first_offset)
    first_offsets = [run.first_offset for run in runs]
    delivered = sorted({offset for run in log.runs for offset, _ in run.received()})
    highest = max((each.offset for each in log.sent if each.offset is not None), default=-1)
    unclear = []
    for run, spot, stop_time, is_orderly in stops:
        beyond = bisect_right(delivered, run.last_offset)
        # A stop proves nothing if the producer was still sending, or if nobody read any further.
        if stop_time < acknowledged or beyond == len(delivered):
            continue
        # The reads that start above this one's start, and no higher than the first record it lacks.
        later = range(
            bisect_right(first_offsets, run.first_offset),
            bisect_right(first_offsets, delivered[beyond]),
        )
        if any(runs[index].began >= run.began for index in later):
            continue  # another member of its group went on from there
        # If the others read before it did, only the clocks of two machines speak against that.
        if run.pages and is_orderly and run.last_offset < highest and not later:
            run.end = spot
        else:
            got = f"stops after offset {run.last_offset}" if run.pages else "gets no record"
            name = anomalies.shorten(log.name)
            unclear.append(f"{run.reader} {got} of {name}, and another consumer got more")
    return unclear


class ClientLogParser:
    """Parses the log of one Kafka producer or consumer, which may have been restarted."""

    def __init__(self, logs: Logs, source: HistoryFile, container: str) -> None:
        self._logs, self._source = logs, source
        file = source.label or source.name
        self._client = anomalies.HistoryClient(f"{container} in {file}" if container else file)
        self._runs: dict[Partition, ReadRun] = {}
        self._revoked: dict[Partition, ReadRun] = {}
        """The consumer's reads of the partitions that were revoked since the last assignment.

        They are kept because a consumer also revokes its partitions when it shuts down.
        """
        self._is_assigned = self._is_commit_refused = False
        self._unsummed: Counter[Partition] = Counter()
        """The number of records read per partition since the last `records_consumed` event."""
        self._sends: Counter[str] = Counter()
        """The number of successful and of failed sends in the current session."""
        self._topics: set[str | None] = set()
        """The topics of the sends in the current session."""
        self._is_verbose = False
        self._counted = 0
        """The number of records that the consumer's summaries have counted."""
        self._missing_lines_error: HistoryError | None = None
        """The error to raise if a summary event counts other records than the log shows."""
        self._is_consumer = False
        self.is_sending = False
        """Whether a producer has sent something, and has not ended yet."""
        self._is_ended = False
        self._session = self._line = self._time = 0
        self._start_session()

    def _start_session(self) -> None:
        """Begin a new session, which is one run of the Kafka tool, by giving it a new number."""
        self._session = self._logs.sessions = self._logs.sessions + 1

    def add_event(self, line: int, event: dict[str, Any]) -> None:
        """Record one logged event. Raises AttributeError, KeyError, TypeError or HistoryError."""
        name, self._line = event["name"], line
        self._logs.verdict.events += 1
        if name != "startup_complete" and type(event.get("timestamp")) is int:
            self._time = event["timestamp"]
        self._is_consumer |= name in CONSUMER
        if name == SHARED:
            said = "it is the log of a share group, whose consumers are not guaranteed any order"
            raise self._source.error_at(line, said)
        if name in PRODUCER:
            self._record_send(line, event)
        elif name == "record_data":
            self._record_delivery(line, event)
        elif name == "records_consumed":
            self._check_summary(line, event)
        elif name == "tool_data":
            self._check_totals(line, event)
        elif name in {"partitions_assigned", "partitions_revoked"}:
            moved = [partition_of(each) for each in event["partitions"]]
            self._on_rebalance(moved, is_assigned=name == "partitions_assigned")
        elif name == "offsets_committed":
            self._is_commit_refused = event.get("success") is False
        elif name in {"startup_complete", "shutdown_complete"}:
            self._on_start_or_stop(line, is_end=name == "shutdown_complete")

    def finish(self) -> None:
        """Record how the tool stopped. Raises HistoryError if its log omits records it read."""
        logs, source = self._logs, self._source
        if self._counted and not self._is_verbose:
            raise HistoryError(
                f"{source.name} counts {self._counted:,} records and shows none of them: "
                "run the VerifiableConsumer with --verbose"
            )
        if self._missing_lines_error is not None:
            raise self._missing_lines_error
        if self._is_consumer:
            logs.consumers.append(Sighting(Spot(self._line, source.label), self._client, ""))
        if self.is_sending:
            self._note_unlogged()
        self._record_stops(is_orderly=False)

    def _note_unlogged(self) -> None:
        """Note that the producer may have sent records that it did not log."""
        self._logs.open_producers.add(self._source.name)
        self._logs.open_topics |= self._topics or {None}

    def _on_rebalance(self, moved: list[Partition], *, is_assigned: bool) -> None:
        """End the reads of the `moved` partitions; on the first assignment, begin new reads."""
        self._revoked |= {each: self._runs.pop(each) for each in moved if each in self._runs}
        if is_assigned:
            self._revoked.clear()
            if not self._is_assigned:  # a partition that comes later may have been read by then
                self._runs |= {each: ReadRun(self._client) for each in moved}
            self._is_assigned = True

    def _record_stops(self, *, is_orderly: bool) -> None:
        """Note where the consumer stopped in each partition, and clear its session's reads."""
        spot = Spot(self._line, self._source.label)
        is_orderly = is_orderly and not self._is_commit_refused
        for partition, run in (self._revoked | self._runs).items():
            self._logs.stops[partition].append(ConsumerStop(run, spot, self._time, is_orderly))
        self._runs, self._revoked = {}, {}
        self._is_assigned = self._is_commit_refused = False

    def _on_start_or_stop(self, line: int, *, is_end: bool) -> None:
        """Begin a new session because the tool started or stopped (`is_end`).

        Raises HistoryError for two stops in a row, which show that two tools share the log.
        """
        if is_end and self._is_ended:
            said = "a second tool ends where one had begun: give the log of each by itself"
            raise self._source.error_at(line, said)
        if not is_end:
            if self.is_sending:
                self._note_unlogged()
            self._sends.clear()
            self._topics.clear()
        self._is_ended, self.is_sending = is_end, False
        self._start_session()
        self._record_stops(is_orderly=is_end)
        self._unsummed.clear()

    def _record_send(self, line: int, event: dict[str, Any]) -> None:
        """Record a finished send; after an error or with acks=0, it may or may not be stored."""
        logs, spot = self._logs, Spot(line, self._source.label)
        self.is_sending = True
        self._sends[event["name"]] += 1
        self._topics.add(typed_field(event, "topic", str))
        logs.producers.add(self._session)
        sent = SentRecord(
            PRODUCING, as_text(event["value"]), spot, clock=self._session, answered=spot
        )
        is_error = event["name"] == "producer_send_error"
        # With acks=0 the offset is negative: no broker has said that the record is stored.
        if is_error or typed_field(event, "offset", int) < 0:
            logs.uncertain[typed_field(event, "topic", str)].append(sent)
        else:
            sent.outcome, sent.offset = "ok", event["offset"]
            sent.began = sent.ended = line
            partition = partition_of(event)
            logs.sent[partition].append(sent)
            logs.acknowledged[partition] = max(self._time, logs.acknowledged.get(partition, 0))
        logs.verdict.calls["produce"][sent.outcome] += 1

    def _check_totals(self, line: int, event: dict[str, Any]) -> None:
        """Compare a producer's totals with its log. Raises HistoryError if lines are missing."""
        acknowledged, successes = event.get("acked"), self._sends["producer_send_success"]
        if not self._sends:
            self._logs.producers.add(self._session)
        if type(acknowledged) is int and acknowledged > successes:
            said = f"it counts {acknowledged} acknowledged, and the lines before it show"
            raise self._source.error_at(line, f"{said} {successes}: lines are missing")
        if type(event.get("sent")) is int and event["sent"] > self._sends.total():
            self._note_unlogged()

    def _record_delivery(self, line: int, event: dict[str, Any]) -> None:
        """Add a record that the consumer received to its current read of that partition."""
        self._is_verbose = True
        partition, offset = partition_of(event), typed_field(event, "offset", int)
        run = self._runs.get(partition)
        if run is None or not run.pages:
            run = self._runs[partition] = ReadRun(self._client, began=self._time)
            self._logs.runs[partition].append(run)
        spot = Spot(line, self._source.label)
        run.pages.append(offsets.PolledPage(spot, [(offset, as_text(event["value"]))]))
        self._unsummed[partition] += 1

    def _check_summary(self, line: int, event: dict[str, Any]) -> None:
        """Count a `records_consumed` event; if lines are missing, keep an error to raise later."""
        count = typed_field(event, "count", int)
        self._counted += count
        self._logs.verdict.calls["consume"]["ok"] += 1
        counts = []
        for each in event.get("partitions", ()):
            topic, number = partition = partition_of(each)
            where = f" of {anomalies.shorten(topic)}-{number}"
            counts.append((where, each.get("count"), self._unsummed[partition]))
        for where, declared, shown in counts or [("", count, self._unsummed.total())]:
            if type(declared) is int and declared != shown and self._missing_lines_error is None:
                said = f"it counts {declared} records{where}, and the lines before it show {shown}"
                self._missing_lines_error = self._source.error_at(
                    line, f"{said}: lines are missing"
                )
        self._unsummed.clear()


def partition_of(event: dict[str, Any]) -> Partition:
    """Return the topic and the partition number of an event."""
    return typed_field(event, "topic", str), typed_field(event, "partition", int)


def typed_field[Value](event: dict[str, Any], name: str, kind: type[Value]) -> Value:
    """Return an event's field. Raises KeyError if absent, TypeError if of another type."""
    value: Value = event[name]
    if type(value) is not kind:
        expected = "a string" if kind is str else "an integer"
        raise TypeError(f"{name} is {quote(value)}, and not {expected}")
    return value
