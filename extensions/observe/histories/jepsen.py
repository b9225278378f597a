"""Reads histories of the kafka workload of Jepsen and Maelstrom, in EDN or JSON.

Two entries of the same process begin and end an operation. Sends and polls carry offsets. A process
continues where its last poll ended, until it is reassigned keys or an operation fails.

For example, an `:invoke` entry with the value `[[:send 3 "a"]]` sends "a" to key 3, and its `:ok`
entry `[[:send 3 [7 "a"]]]` gives the offset 7. A poll answers `[[:poll {3 [[7 "a"]]}]]`. The type
`:info` means that the outcome is unknown. A Jepsen key is a partition, and a time is the number of
an entry. This module collects the sends and reads of each key, and `offsets` checks them.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.histories import anomalies, history_files, offsets
from malachi_model.extensions.observe.histories.anomalies import (
    HistoryClient,
    Sighting,
    Spot,
    shorten,
)
from malachi_model.extensions.observe.histories.edn import read_forms, term_text
from malachi_model.extensions.observe.histories.envelopes import Object, split_line
from malachi_model.extensions.observe.histories.history_files import HistoryError, HistoryFile
from malachi_model.extensions.observe.histories.offsets import PolledPage, ReadRun, SentRecord

OUTCOMES: Mapping[str, anomalies.Outcome] = {"ok": "ok", "fail": "fail", "info": "lost"}
TRANSACTIONS = frozenset({"send", "poll", "txn"})
ASSIGNMENTS = frozenset({"assign", "subscribe"})
KNOWN = TRANSACTIONS | ASSIGNMENTS | {"crash", "debug-topic-partitions"}
EMPTY_POLLS = 3
"""After this many empty polls in a row, a process counts as having read to the end."""

FIELD = re.compile(r"(?<![\w:]):(type|process)[\s,]")
BEGINNING = re.compile(r"\{\s*:")
REMAINS = re.compile(
    rf"""(:f |["']f[\\"']+:)\s*[\\"':]+({"|".join(KNOWN)})\b"""
    r"""|(:type |["']type[\\"']+:)\s*[\\"':]+invoke\b"""
)
"""Matches an operation that is damaged, is quoted in another way, or spans several lines."""
PUNCTUATION = re.compile(r"[\s\[\](),]*(#[\w./-]+\s*)?")
"""Matches what a history itself may have around an operation."""

Operation = Mapping[str, Any]


def judge_file(source: HistoryFile, *, is_edn: bool, is_complete: bool) -> anomalies.HistoryVerdict:
    """Judge a Jepsen history, or a log that contains its operations. Raises HistoryError."""
    try:
        operations = edn_operations(read_forms(source)) if is_edn else source.json_values()
        return judge_operations(source, operations, is_complete=is_complete)
    except HistoryError:
        # The file is not a plain history. It may be a log with operations among other text.
        log = PrintedOperations(source)
        if not (log.has_other_text and (log.edn if is_edn else log.json)):
            raise
    if log.damaged:
        raise source.error_at(log.damaged, "it has only a part of an operation, or a damaged one")
    operations = edn_operations(read_forms(source, iter(log.edn))) if is_edn else iter(log.json)
    verdict = judge_operations(source, operations, is_complete=is_complete)
    if skipped := log.lines - len({line for line, _ in (log.edn if is_edn else log.json)}):
        verdict.notes.append(f"{source.name}: {counted(skipped, 'line')} without an operation")
    return verdict


def edn_operations(forms: Iterable[tuple[int, Any]]) -> Iterator[tuple[int, Any]]:
    """Yield each EDN value with its line number; a map's keys are converted to strings."""
    for line, form in forms:
        is_map = isinstance(form, Mapping)
        yield line, {term_text(key): value for key, value in form.items()} if is_map else form


class PrintedOperations:
    """The operations in a log that has prefixes, wrappers or other lines. Raises HistoryError."""

    def __init__(self, source: HistoryFile) -> None:
        self.json: list[tuple[int, Object]] = []
        self.edn: list[tuple[int, bytes]] = []
        self.lines = 0
        self.damaged = 0
        """The first line that has a part of an operation, or 0."""
        self.has_other_text = False
        for number, line in source.lines(history_files.WHOLE_BYTES):
            self.lines += 1
            if line.lstrip().startswith(b";") or line.strip() in {b"[", b"("}:
                continue  # a comment, or the beginning of a history that is one list
            before = len(self.json) + len(self.edn)
            for content, context in split_line(line, is_operation):
                self.has_other_text |= not PUNCTUATION.fullmatch(context)
                if isinstance(content, str):
                    self._add_text(number, content, is_last=not line.endswith(b"\n"))
                else:
                    self.json.append((number, content))
            if before == len(self.json) + len(self.edn):
                if REMAINS.search(line.decode(errors="replace")):
                    self.damaged = self.damaged or number
                self.has_other_text |= self.damaged != number

    def _add_text(self, number: int, text: str, *, is_last: bool) -> None:
        """Collect any EDN operation in a line's text, and note whether the rest is damaged."""
        begun = BEGINNING.search(text)
        if begun and set(FIELD.findall(text, begun.start())) == {"type", "process"}:
            end = len(text) if text.rfind("{") > text.rfind("}") else text.rfind("}") + 1
            form = text[begun.start() : end].rstrip() + "\n"
            self.edn.append((number, form.encode("utf-8", "surrogateescape")))
            text = text[: begun.start()]
        if REMAINS.search(text) or (is_last and text.count("{") > text.count("}")):
            self.damaged = self.damaged or number
        else:
            self.has_other_text |= not PUNCTUATION.fullmatch(text)


def judge_operations(
    source: HistoryFile, operations: Iterable[tuple[int, Any]], *, is_complete: bool
) -> anomalies.HistoryVerdict:
    """Judge a Jepsen history, given as (line, operation) pairs. Raises HistoryError."""
    history = JepsenHistory(source)
    try:
        for line, operation in operations:
            try:
                history.add_entry(line, operation)
            except (AttributeError, IndexError, KeyError, TypeError, ValueError) as error:
                named = f"{error} is missing" if isinstance(error, KeyError) else str(error)
                said = f"it is not an operation of the kafka workload: {shorten(named)}"
                raise source.error_at(line, said) from None
            except RecursionError:
                raise source.error_at(line, "it is nested too deeply") from None
    except RecursionError:
        raise source.error_at(None, "a key is nested too deeply") from None
    return history.judge_collected(is_complete=is_complete)


@dataclass(slots=True, eq=False)
class ReadProgress:
    """The progress of one process in reading one key."""

    run: ReadRun
    polls: list[tuple[int, Spot]]
    """The start time and the last line of each poll, while the process has this position.

    All keys of the process share the list, so a poll costs nothing for a key without records.
    """
    since: int = 0
    """The index of the first poll after the last one that returned records of this key."""
    time: int = 0
    """The time at which the process started to read the key from its beginning."""


@dataclass(slots=True)
class ProcessPositions:
    """The positions of one process, until it is reassigned keys or an operation fails."""

    positions: dict[str, ReadProgress] = field(default_factory=dict)
    polls: list[tuple[int, Spot]] = field(default_factory=list)


@dataclass(slots=True)
class JepsenKey:
    """The sends and readings of one Jepsen key, which corresponds to a partition."""

    sent: list[SentRecord] = field(default_factory=list)
    runs: list[ReadRun] = field(default_factory=list)
    acknowledged: int = 0
    """The time of the latest successful send."""
    finals: dict[HistoryClient, ReadProgress] = field(default_factory=dict)
    """For each process, how far its latest read from the beginning of the key has come."""

    def finish_log(self, name: str, *, unlogged: bool) -> offsets.PartitionLog:
        """Return this key's sends and reads, after marking the reads that reached the key's end.

        Such a read ends with `EMPTY_POLLS` empty polls, all after the last successful send.
        """
        for progress in self.finals.values():
            is_idle = len(progress.polls) - progress.since >= EMPTY_POLLS
            if is_idle and (began := progress.polls[progress.since][0]) > self.acknowledged:
                progress.run.end, progress.run.ended = progress.polls[-1][1], began
        return offsets.PartitionLog(f"key {name}", self.sent, self.runs, unlogged)


class JepsenHistory:
    """Collects the entries of a Jepsen history one by one, and then judges them."""

    def __init__(self, source: HistoryFile) -> None:
        self._source = source
        self._keys: defaultdict[str, JepsenKey] = defaultdict(JepsenKey)
        self._open: dict[str, tuple[int, int, Operation]] = {}
        """The unfinished operation of each process: its line, its time and its `invoke` entry."""
        self._consumers: defaultdict[str, ProcessPositions] = defaultdict(ProcessPositions)
        self._subscribed: set[str] = set()
        self._others: dict[str, int] = {}
        """The names of the operations that the workload does not have, with their first lines."""
        self._is_kafka = False
        self._time = 0
        self._verdict = anomalies.HistoryVerdict()
        self._last: dict[HistoryClient, Sighting] = {}
        """The last poll of each process."""

    def add_entry(self, line: int, entry: object) -> None:
        """Record an operation's start or end, or a fault. Raises an error for an invalid entry."""
        if not isinstance(entry, Mapping):
            raise TypeError("it is not a map")
        self._time += 1
        process, entry_type = term_text(entry["process"]), term_text(entry["type"])
        # Jepsen's fault injector, the nemesis, logs entries that end no operation.
        is_note = (
            type(entry["process"]) is not int and entry_type == "info" and process not in self._open
        )
        if (is_note or process == "nemesis") and term_text(entry.get("f")) not in TRANSACTIONS:
            self._verdict.faults += 1
            return
        if entry_type == "invoke":
            if process in self._open:
                raise ValueError(f"process {process} begins it before its last one ended")
            self._open[process] = line, self._time, entry
            return
        if entry_type not in OUTCOMES:
            raise ValueError(
                f"its type is {entry_type}, and not one of invoke, {', '.join(OUTCOMES)}"
            )
        if process not in self._open:
            raise ValueError(f"process {process} ends an operation that it did not begin")
        self._end_operation(process, line, entry_type, entry)

    def _end_operation(self, process: str, line: int, entry_type: str, entry: Operation) -> None:
        """End the open operation of a process, and record what it sent, read or reassigned."""
        began_line, began, invocation = self._open.pop(process)
        name = term_text(invocation["f"])
        if name not in KNOWN:
            self._others.setdefault(name, began_line)
            self._forget_positions(process)
        elif term_text(entry.get("f", name)) != name:
            raise ValueError(f"process {process} began {name} and ends {term_text(entry['f'])}")
        elif name in TRANSACTIONS:
            self._is_kafka = True
            steps = sends_and_polls(invocation, entry)
            self._record_sends(Spot(began_line), began, invocation, entry_type, steps, Spot(line))
            if entry_type != "ok" and name != "send":
                self._forget_positions(process)
            if name == "poll" or any(term_text(each[0]) == "poll" for each in steps):
                self._record_polls(
                    process, Spot(line), began, entry_type, {**invocation, **entry, "value": steps}
                )
            elif any(rebalanced_keys(entry)):
                self._forget_positions(process)
        elif name in ASSIGNMENTS or name == "crash":
            self._record_assignment(process, name, entry_type, invocation)

    def _record_assignment(
        self, process: str, name: str, entry_type: str, invocation: Operation
    ) -> None:
        """Record an assign, subscribe or crash, after which a process may read from elsewhere."""
        self._forget_positions(process)
        if name == "subscribe":
            self._subscribed.add(process)
        elif name == "assign" and entry_type == "ok":
            self._subscribed.discard(process)
            if invocation.get("seek-to-beginning?"):
                self._start_reading(
                    process, client_of(invocation), map(term_text, invocation["value"])
                )

    def _start_reading(self, process: str, reader: HistoryClient, keys: Iterable[str]) -> None:
        """Note that a process starts to read each of these keys from its beginning."""
        consumer = self._consumers[process]
        for key in keys:
            run = ReadRun(reader, is_from_start=True)
            position = ReadProgress(run, consumer.polls, time=self._time)
            consumer.positions[key] = position
            self._keys[key].runs.append(position.run)
            self._keys[key].finals[reader] = position

    def _forget_positions(self, process: str) -> None:
        """Forget a process's positions, because its next poll may start at any offset."""
        self._consumers.pop(process, None)

    def _record_sends(
        self,
        spot: Spot,
        began: int,
        invocation: Operation,
        entry_type: str,
        steps: Sequence[Any],
        end: Spot | None,
    ) -> None:
        """Count an operation as a produce or consume call, and record each send in `steps`."""
        names = {term_text(step[0]) for step in steps} or {term_text(invocation["f"])}
        for name, op in (("send", "produce"), ("poll", "consume")):
            if name in names:
                self._verdict.calls[op][OUTCOMES[entry_type]] += 1
        for index, step in enumerate(steps):
            name = term_text(step[0])
            if name == "poll":
                continue
            if name != "send":
                raise ValueError(f"{name} is neither send nor poll")
            offset, value = offset_and_value(step[2])
            sent = SentRecord(
                client_of(invocation), term_text(value), spot, OUTCOMES[entry_type], offset
            )
            sent.began, sent.answered, sent.index = began, end, index
            key = self._keys[term_text(step[1])]
            key.sent.append(sent)
            if entry_type == "ok":
                sent.ended = key.acknowledged = self._time

    def _record_polls(
        self, process: str, spot: Spot, began: int, entry_type: str, entry: Operation
    ) -> None:
        """Add the records that an operation polled to the reads of a process."""
        moved, reader = set(rebalanced_keys(entry)), client_of(entry)
        consumer = self._consumers[process]
        positions, outcome = consumer.positions, OUTCOMES[entry_type]
        if entry_type == "ok":
            consumer.polls.append((began, spot))
            self._last[reader] = Sighting(spot, reader, "")
        for key, cells in polled_records(entry):
            runs = self._keys[key].runs
            if key in moved:
                # A rebalance may move the position at any point, so each record is its own read.
                runs += (
                    ReadRun(reader, pages=[PolledPage(spot, [cell], self._time, outcome)])
                    for cell in cells
                )
            else:
                if key not in positions:
                    positions[key] = ReadProgress(ReadRun(reader), consumer.polls)
                    runs.append(positions[key].run)
                positions[key].run.pages.append(PolledPage(spot, cells, self._time, outcome))
            if key in positions:
                positions[key].since = len(consumer.polls)
        if moved or process in self._subscribed or entry_type != "ok":
            self._forget_positions(process)

    def judge_collected(self, *, is_complete: bool) -> anomalies.HistoryVerdict:
        """Judge the entries so far, and return the verdict. Raises HistoryError."""
        # An operation that never ended has an unknown outcome.
        for line, began, invocation in self._open.values():
            try:
                if (name := term_text(invocation["f"])) in TRANSACTIONS:
                    self._is_kafka = True
                    self._record_sends(
                        Spot(line), began, invocation, "info", sends_and_polls(invocation, {}), None
                    )
                elif name not in KNOWN:
                    self._others.setdefault(name, line)
            except LookupError, RecursionError, TypeError, ValueError:
                raise self._source.error_at(
                    line, "it is not an operation of the kafka workload"
                ) from None
        if not self._is_kafka:
            others = shorten(", ".join(sorted(self._others)))
            raise HistoryError(
                f"{self._source.name} is not a history of the kafka workload, whose operations are "
                f"send, poll and txn{others and ': its operations are '}{others}"
            )
        verdict = self._verdict
        verdict.events = self._time
        if self._others:
            line, name = min((line, name) for name, line in self._others.items())
            more = f" (and {len(self._others) - 1:,} more)" if len(self._others) > 1 else ""
            verdict.unclear.append(
                f"line {line}: {shorten(name)}{more} is no operation of the kafka workload, and "
                "may have sent or read records: rename it, or remove it if it does neither"
            )
        logs = [
            key.finish_log(name, unlogged=bool(self._others)) for name, key in self._keys.items()
        ]
        for key in self._keys.values():
            for progress in key.finals.values():
                is_finished = progress.run.end is not None
                verdict.final_readings += is_finished or progress.time > key.acknowledged
                verdict.finished_readings += is_finished
        offsets.judge_offsets(logs, verdict, list(self._last.values()) if is_complete else [])
        if verdict.unread:
            verdict.notes.append(
                f"a reading from the beginning reaches the end with {EMPTY_POLLS} empty polls in a "
                "row: let the final polls of the workload run longer"
            )
        return verdict


def client_of(entry: Operation) -> HistoryClient:
    """Return the process of an operation, with its node if the entry names one."""
    node = entry.get("node")
    return HistoryClient(
        f"process {term_text(entry['process'])}", None if node is None else term_text(node)
    )


def is_operation(found: Object) -> bool:
    """Return whether a JSON object in a log has the fields of a Jepsen operation."""
    return found.keys() >= {"type", "process"} and ("f" in found or "value" in found)


def sends_and_polls(invocation: Operation, entry: Operation) -> list[Any]:
    """Return the sends and polls of an operation, each with its result if the answer has one.

    Raises ValueError if the answer is about other steps than the request.
    """
    steps, answers = invocation.get("value") or (), entry.get("value") or ()
    is_list = isinstance(answers, Sequence) and not isinstance(answers, str)
    if not is_list and term_text(entry["type"]) != "ok":
        return list(steps)  # the value is an error
    for step, answer in zip(steps, answers, strict=False):
        if describe_send_or_poll(step) != describe_send_or_poll(answer):
            raise ValueError(
                f"it answers {describe_send_or_poll(answer)}, and not {describe_send_or_poll(step)}"
            )
    return [*answers, *steps[len(answers) :]]


def describe_send_or_poll(step: Sequence[Any]) -> str:
    """Describe a send or a poll without its result, as in `send KEY VALUE` or `poll`."""
    name = term_text(step[0])
    if name == "send":
        return f"send {term_text(step[1])} {term_text(offset_and_value(step[2])[1])}"
    return name


def rebalanced_keys(entry: Operation) -> Iterator[str]:
    """Yield the keys that were assigned to or revoked from a process during an operation."""
    for change in entry.get("rebalance-log") or ():
        for name, keys in change.items():
            if term_text(name) == "keys":
                yield from map(term_text, keys)


def polled_records(entry: Operation) -> Iterator[tuple[str, list[tuple[int, str]]]]:
    """Yield each key for which an operation's polls got records, with (offset, value) pairs."""
    for step in entry.get("value") or ():
        if term_text(step[0]) == "poll" and len(step) > 1 and step[1]:
            for key, pairs in step[1].items():
                if pairs:
                    polled = [
                        (require_integer(offset), term_text(value)) for offset, value in pairs
                    ]
                    yield term_text(key), polled


def offset_and_value(term: Any) -> tuple[int | None, Any]:  # noqa: ANN401 # whatever the file holds
    """Return the offset and value of a sent record. The offset is None until it is stored."""
    if isinstance(term, Sequence) and not isinstance(term, str):
        offset, value = term
        return None if offset is None else require_integer(offset), value
    return None, term


def require_integer(offset: object) -> int:
    """Return an offset unchanged. Raises TypeError if it is not an integer."""
    if type(offset) is not int:
        raise TypeError(f"the offset {offset} is not an integer")
    return offset
