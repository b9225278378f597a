"""Generates client histories in each format that `judge` reads.

A `Story` says what was sent to one partition and what two consumers read, perhaps with one fault
such as a lost record. It can be written in our own format (`native`), as the logs of Kafka's
verifiable clients (`producer_log`, `consumer_log`), or as a Jepsen history (`operations`). The
verdict should not depend on the format.

`Cluster` and `group_logs` generate harder histories, with concurrent clients and rebalances.
"""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import count
from random import Random
from typing import Any

from extensions.observe.tests.support.client_histories import Line, consume, produce, rec, whole

Cell = tuple[int, str]
"""An offset and the value there."""

FAULTS = ("lost", "all lost", "swapped", "doubled", "a stranger", "refused and stored")


@dataclass
class Story:
    """Sequential sends, perhaps a partial read, perhaps a fault, and a read of the whole log."""

    sent: list[tuple[str, str, int | None]] = field(default_factory=list)
    """Value, outcome and offset."""
    early: list[Cell] = field(default_factory=list)
    """What a first reader was given."""
    late: list[Cell] = field(default_factory=list)
    """What the last reader was given, who read from the beginning to the end."""
    pages: list[int] = field(default_factory=list)
    """How large pages are, in turn."""


def story(random: Random, fault: str | None, length: int = 8) -> Story:
    """Draw a story of at most `length` sends, with one of `FAULTS` or with none."""
    drawn = Story(pages=[random.choice([1, 2, 5]) for _ in range(3)])
    offset, log = 0, []
    for number in range(random.randint(2, length)):
        # A swap needs two acknowledged records. "lost" means that the reply never came.
        outcome = "ok" if number < 2 else random.choice(["ok", "ok", "lost", "fail"])
        if fault == "refused and stored" and number == 1:
            outcome = "fail"
        is_stored = outcome == "ok" or (outcome == "lost" and random.random() < 0.5)
        drawn.sent.append((f"v{number}", outcome, offset if outcome == "ok" else None))
        if is_stored:
            log.append((offset, f"v{number}"))
            # Kafka's offsets may have gaps, for example at transaction markers.
            offset += random.choice([1, 1, 1, 2])
    if random.random() < 0.5:
        drawn.early = log[: random.randint(1, len(log))]
    drawn.late = broken(random, log, drawn, fault)
    return drawn


def broken(random: Random, log: list[Cell], run: Story, fault: str | None) -> list[Cell]:
    """Return a log as a fault leaves it. "A stranger" is a record that nobody has sent."""
    acknowledged = [(offset, value) for value, outcome, offset in run.sent if outcome == "ok"]
    if fault == "lost":
        gone = random.choice(acknowledged)
        log = [cell for cell in log if cell != gone]
    elif fault == "all lost":
        log = []
    elif fault == "swapped":
        first, second = sorted(random.sample(acknowledged, 2))
        new = {first: (first[0], second[1]), second: (second[0], first[1])}
        log = [new.get(cell, cell) for cell in log]
    elif fault == "doubled":
        log = [*log, (log[-1][0] + 1, random.choice(log)[1])]
    elif fault == "a stranger":
        log = [*log, (log[-1][0] + 1, "stranger")]
    elif fault == "refused and stored":
        log = [*log, (log[-1][0] + 1, "v1")]
    if fault and random.random() < 0.5:  # written anew, without gaps
        log = list(enumerate(value for _, value in log))
    return log


def paged(cells: Sequence[Cell], sizes: Sequence[int]) -> Iterator[list[Cell]]:
    """Split some records into pages, whose sizes cycle through `sizes`."""
    start, turns = 0, count()
    while start < len(cells):
        size = sizes[next(turns) % len(sizes)]
        yield list(cells[start : start + size])
        start += size


def native(run: Story) -> str:
    """Return a story as a history in our own format."""
    calls = count()
    lines: list[Line] = []
    for value, outcome, _ in run.sent:
        call = next(calls)
        lines += [produce(call, value), {outcome: call}]
    for cells, is_final in ((run.early, False), (run.late, True)):
        cursor: Any = "start"
        # An empty page shows that the final read has reached the end of the log.
        pages = [*paged(cells, run.pages), *([[]] if is_final else [])]
        for page in pages:
            call = next(calls)
            lines.append(consume(call, cursor, **({"final": True} if is_final else {})))
            cursor = page[-1][0] + 1 if page else cursor
            records = [rec(value) for _, value in page]
            lines.append({"ok": call, "records": records, "cursor": cursor})
    return written(whole(*lines))


def written(lines: Sequence[object]) -> str:
    """Return some values as text, with one line of JSON for each."""
    return "".join(json.dumps(line) + "\n" for line in lines)


PLACE = {"topic": "t", "partition": 0}


def producer_log(run: Story) -> str:
    """Return the sends as Kafka's VerifiableProducer logs them. All end at the time 500."""
    lines: list[Line] = [{"timestamp": 0, "name": "startup_complete"}]
    for value, outcome, offset in run.sent:
        event = {"timestamp": 500, "key": None, "value": value, "topic": "t"}
        if outcome == "ok":
            event |= {"name": "producer_send_success", "partition": 0, "offset": offset}
        else:
            error = "class org.apache.kafka.common.errors.TimeoutException"
            event |= {"name": "producer_send_error", "exception": error, "message": "Expiring"}
        lines.append(event)
    lines.append({"timestamp": 501, "name": "shutdown_complete"})
    lines.append({"timestamp": 501, "name": "tool_data", "sent": len(run.sent), "acked": 1})
    return written(lines)


def consumer_log(cells: Sequence[Cell], sizes: Sequence[int], began: int) -> str:
    """Return a read as Kafka's VerifiableConsumer logs it with --verbose, from the time `began`."""
    time = count(began)
    lines: list[Line] = [
        {"timestamp": next(time), "name": "startup_complete"},
        {"timestamp": next(time), "name": "partitions_revoked", "partitions": []},
        {"timestamp": next(time), "name": "partitions_assigned", "partitions": [PLACE]},
    ]
    for page in paged(cells, sizes):
        lines += [
            {"timestamp": next(time), "name": "record_data", "key": None, "value": value}
            | PLACE
            | {"offset": offset}
            for offset, value in page
        ]
        summary = {**PLACE, "count": len(page), "minOffset": page[0][0], "maxOffset": page[-1][0]}
        consumed = {"name": "records_consumed", "count": len(page), "partitions": [summary]}
        offsets = [{**PLACE, "offset": page[-1][0] + 1}]
        committed = {"name": "offsets_committed", "offsets": offsets, "success": True}
        lines += [{"timestamp": next(time), **each} for each in (consumed, committed)]
    lines.append({"timestamp": next(time), "name": "shutdown_complete"})
    return written(lines)


def operations(run: Story) -> list[Line]:
    """Return a story as the history of Jepsen's kafka workload, with 5 as the partition's key.

    Process 0 sends, process 1 is the early consumer, and process 2 is the final one.
    """
    lines: list[Line] = []

    def add_call(process: int, name: str, asked: Any, kind: str, got: Any, **more: Any) -> None:
        """Append an invocation with the value `asked`, and its completion with `got`."""
        for type_, value in (("invoke", asked), (kind, got)):
            entry = {"process": process, "type": type_, "f": name, "value": value, **more}
            lines.append({**entry, "time": len(lines) * 1000, "index": len(lines)})

    for value, outcome, offset in run.sent:
        number = int(value[1:])
        kind = {"lost": "info"}.get(outcome, outcome)
        got = ["send", 5, [offset, number]] if outcome == "ok" else ["send", 5, number]
        add_call(0, "send", [["send", 5, number]], kind, [got])
    for process, cells in ((1, run.early), (2, run.late)):
        if process == 1 and not cells:
            continue
        add_call(process, "assign", [5], "ok", [5], **{"seek-to-beginning?": True})
        for page in paged(cells, run.pages):
            pairs = [
                [offset, 99 if value == "stranger" else int(value[1:])] for offset, value in page
            ]
            add_call(process, "poll", [["poll"]], "ok", [["poll", {"5": pairs}]])
        # Repeated empty polls show that the final read has reached the end of the log.
        if process == 2:
            for _ in range(3):
                add_call(process, "poll", [["poll"]], "ok", [["poll", {}]])
    lines.insert(2, {"process": "nemesis", "type": "info", "f": "kill", "value": None, "time": 1})
    return lines


class Cluster:
    """Simulates Jepsen's kafka workload on two partitions, which Jepsen calls keys.

    The processes 0 to 3 run concurrently, and 8 and 9 do the final reads. `open` holds each call in
    progress: its name, its request, and its result if it has already taken effect.
    """

    def __init__(self, random: Random) -> None:
        self.random = random
        self.logs: dict[int, list[Cell]] = {1: [], 2: []}
        self.lines: list[Line] = []
        self.open: dict[int, tuple[str, Any, Any]] = {}
        self.at: dict[int, dict[int, int]] = {}
        """For each process and key the offset from which it reads on."""
        self.committed = {1: 0, 2: 0}
        self.values = count()

    def history(self, length: int, gone: int = 0) -> list[Line]:
        """Take `length` random steps, lose `gone` acknowledged records, and read both logs."""
        for _ in range(length):
            process = self.random.randrange(4)
            (self.end if process in self.open else self.begin)(process)
        for process in list(self.open):
            self.end(process)
        # A completed send has the value [["send", key, [offset, value]]].
        acknowledged = {
            each["value"][0][2][1]
            for each in self.lines
            if each["type"] == "ok" and each["f"] == "send"
        }
        for key, log in self.logs.items():
            for cell in self.random.sample(log, len(log)):
                if gone and cell[1] in acknowledged:
                    self.logs[key].remove(cell)
                    gone -= 1
        for process in (8, 9):
            self.entry(process, "invoke", "assign", [1, 2], **{"seek-to-beginning?": True})
            self.entry(process, "ok", "assign", [1, 2], **{"seek-to-beginning?": True})
            self.at[process] = {1: 0, 2: 0}
            empty_polls = 0
            while empty_polls < 3:
                self.entry(process, "invoke", "poll", [["poll"]])
                found = self.poll(process)
                empty_polls = 0 if found else empty_polls + 1
                self.entry(process, "ok", "poll", [["poll", found]])
        return self.lines

    def entry(self, process: int, kind: str, name: str, value: Any, **more: Any) -> None:
        """Append one line to the history."""
        self.lines.append({"process": process, "type": kind, "f": name, "value": value, **more})

    def begin(self, process: int) -> None:
        """Invoke a random call. A send or a poll takes effect either now or when it completes."""
        name = self.random.choice(["send", "send", "poll", "poll", "poll", "assign"])
        if name == "send":
            key, value = self.random.choice([1, 2]), next(self.values)
            asked: Any = [["send", key, value]]
            offset = self.store(key, value) if self.random.random() < 0.5 else None
            self.open[process] = name, asked, offset
        else:
            asked = [["poll"]] if name == "poll" else [1, 2]
            got = self.poll(process) if name == "poll" and self.random.random() < 0.5 else None
            self.open[process] = name, asked, got
        self.entry(process, "invoke", name, asked)

    def end(self, process: int) -> None:
        """Complete a process's call. A send may fail, or have an unknown outcome ("info")."""
        name, asked, got = self.open.pop(process)
        if name == "assign":
            self.at[process] = dict(self.committed)
            self.entry(process, "ok", name, asked)
        elif name == "poll":
            found = self.poll(process) if got is None else got
            self.entry(process, "ok", name, [["poll", found]])
        elif got is None and self.random.random() < 0.3:
            # Only a send that has not been stored may report a definite failure.
            self.entry(process, self.random.choice(["fail", "info"]), name, asked)
        else:
            _, key, value = asked[0]
            offset = self.store(key, value) if got is None else got
            if self.random.random() < 0.2:
                self.entry(process, "info", name, asked)
            else:
                self.entry(process, "ok", name, [["send", key, [offset, value]]])

    def store(self, key: int, value: int) -> int:
        """Append a record and return its offset. Sometimes a transaction leaves a gap."""
        log = self.logs[key]
        offset = log[-1][0] + self.random.choice([1, 1, 2]) if log else 0
        log.append((offset, value))
        return offset

    def poll(self, process: int) -> dict[str, list[Cell]]:
        """Return the next records of a process's partitions, advance it, and perhaps commit."""
        found = {}
        positions = self.at.get(process, {})
        for key, position in positions.items():
            # A final reader never gets an empty page while records are left.
            page = [cell for cell in self.logs[key] if cell[0] >= position][
                : self.random.choice([0, 1, 3]) if process < 8 else 3
            ]
            if page:
                found[str(key)] = [list(cell) for cell in page]
                positions[key] = page[-1][0] + 1
                if self.random.random() < 0.5:
                    self.committed[key] = max(self.committed[key], positions[key])
        return found


def group_logs(random: Random, gone: int = 0) -> list[str]:
    """Return the logs of two Kafka producers, and of two consumers that are rebalanced.

    Both producers send the same values. `gone` acknowledged records are lost before any read.
    """
    logs: list[list[Cell]] = [[], []]
    ends = [0, 0]
    producers: list[list[Line]] = [[{"name": "startup_complete"}] for _ in range(2)]
    acknowledged = []
    for value in range(random.randint(2, 12)):
        for lines in producers:
            partition = random.randrange(2)
            outcome = random.choice(["success", "success", "success", "error", "error but stored"])
            event = {"key": None, "value": str(value), "topic": "t"}
            if outcome == "success":
                place = {"partition": partition, "offset": ends[partition]}
                lines.append({"name": "producer_send_success", **event, **place})
                acknowledged.append((partition, (ends[partition], str(value))))
            else:
                lines.append({"name": "producer_send_error", **event})
            if outcome != "error":
                logs[partition].append((ends[partition], str(value)))
                ends[partition] += random.choice([1, 1, 2])
    for partition, cell in random.sample(acknowledged, min(gone, len(acknowledged))):
        logs[partition].remove(cell)
    if random.random() < 0.5:
        # Otherwise the first producer was killed, and its log just stops.
        producers[0].append({"name": "shutdown_complete"})
    producers[1].append({"name": "shutdown_complete"})
    return [*map(written, producers), *consumed(random, logs)]


def consumed(random: Random, logs: list[list[Cell]]) -> list[str]:
    """Return the logs of two consumers in one group, which together read every partition."""
    begun = [{"name": "startup_complete"}, {"name": "partitions_assigned", "partitions": []}]
    consumers: list[list[Line]] = [list(begun) for _ in range(2)]
    committed, time = [0, 0], count()
    while any(log and committed[partition] <= log[-1][0] for partition, log in enumerate(logs)):
        for partition, log in enumerate(logs):
            lines = consumers[random.randrange(2)]
            place = {"topic": "t", "partition": partition}
            lines.append({"name": "partitions_assigned", "partitions": [place]})
            position = committed[partition]
            for _ in range(random.randrange(3)):
                page = [cell for cell in log if cell[0] >= position][: random.choice([1, 2, 4])]
                for offset, value in page:
                    record = {"key": None, "value": value, "offset": offset, **place}
                    lines.append({"timestamp": next(time), "name": "record_data", **record})
                if page:
                    summary = {**place, "count": len(page)}
                    consumed = {"count": len(page), "partitions": [summary]}
                    lines.append({"name": "records_consumed", **consumed})
                    position = page[-1][0] + 1
                    # Without a commit, the partition's next owner reads these records again.
                    if random.random() < 0.6:
                        committed[partition] = position
            lines.append({"name": "partitions_revoked", "partitions": [place]})
    return list(map(written, consumers))
