"""Random histories of a small cluster, whose logs are damaged or not while clients go on."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import Any

from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.histories.anomalies import HistoryVerdict
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.native import FORMAT, parse_events
from testbed.histories import history_oracle
from testbed.histories.history_oracle import Line

DAMAGES = (
    "none",
    "last lost",
    "all lost",
    "first lost",
    "middle lost",
    "swapped",
    "doubled",
    "unacknowledged but delivered, then lost",
    "last replaced",
    "offsets used twice",
    "a blind node",
    "a stranger",
)
SHAPES = (
    "plain",
    "values sent again",
    "several final readers",
    "a topic used before",
    "duplicates with expiry",
    "nothing succeeds",
)
BEGINNINGS = ("start", 0, "0", [0], [0, 0])
NODES = ("n1", "n2")
Record = dict[str, Any]
"""A record as a history has it, with `key` and `value`."""
Cursor = tuple[int, ...]


class Cluster:
    """Two nodes with one or two partitions, their clients, and what those write down."""

    def __init__(self, seed: int, damage: str = "none", shape: str = "plain") -> None:
        self.random = random = Random(seed)
        self.damage, self.shape = damage, shape
        self.expires = shape == "duplicates with expiry"
        self.header = {"format": FORMAT}
        self.lines: list[Line] = []
        self.finals: list[list[Line]] = []
        """The lines of each final reader."""
        self.streams = ["0", "1"] if random.random() < 0.3 and not self.expires else ["0"]
        self.keys = ("a",) if self.expires else ("a", "b", None)
        self.logs: dict[tuple[str, str], list[Record]] = {
            (node, stream): [] for node in NODES for stream in self.streams
        }
        self.expired = 0
        self.is_sound = damage == "none"
        self.open: dict[int, list[Record]] = {}
        self.late: list[list[Record]] = []
        self.acknowledged: list[Record] = []
        self.delivered: list[Record] = []
        self.cursors = {stream: [("c0", 0)] for stream in self.streams}
        """Each cursor that was answered, and to whom."""
        self.read_whole: list[str] = []
        """The nodes through which a final reader read every partition from beginning to end."""
        self.offsets: dict[int, list[int]] = {}
        """For each acknowledged produce, the offsets of its records."""
        self.old: list[tuple[Record, int]] = []
        """The records of an earlier run, with their offsets."""
        self.numbers, self.sent = count(1), 0
        if shape == "a topic used before":
            self.header["topics"] = "used"
            records = [self.record(f"old{n}") for n in range(random.randint(1, 3))]
            self.old = list(zip(records, self.store(records), strict=True))

    def history(self) -> list[Line]:
        """Some steps; then the damage; perhaps more steps; then mostly readings to the end."""
        random = self.random
        steps = [self.begin, self.begin, self.finish, self.finish, self.land, self.read, self.read]
        steps += [self.expire] * self.expires
        for _ in range(random.randrange(6, 20)):
            random.choice(steps)()
        while self.open and random.random() < 0.8:
            self.finish()
        if random.random() < 0.5:
            self.read()
        self.strike()
        for _ in range(random.choice((0, 0, 0, 4))):
            random.choice(steps)()
        readers = random.randint(2, 3) if self.shape == "several final readers" else 1
        before = self.lines
        for number in range(readers if random.random() < 0.9 else 0):
            self.lines = []
            self.read_to_the_end(f"f{number}", random.choice(NODES))
            self.finals.append(self.lines)
            if random.random() < 0.3:
                self.land()
        self.lines = before
        return self.written(self.finals)

    def written(self, finals: Iterable[list[Line]]) -> list[Line]:
        """The history with its final readers in some order."""
        lines = [*self.lines, *(line for each in finals for line in each)]
        return [self.header, *lines, {"footer": {"events": len(lines)}}]

    def call(self, op: str, client: str, **more: object) -> int:
        """A call begins; its number."""
        number = next(self.numbers)
        self.lines.append({"invoke": number, "client": client, "op": op, "topic": "t", **more})
        return number

    def record(self, value: str) -> Record:
        """A record with any key."""
        return {"key": self.random.choice(self.keys), "value": value}

    def begin(self) -> None:
        """A produce begins."""
        if self.sent > (3 if self.expires else 5):
            return
        size = self.random.choice((1, 1, 1, 2, 3))
        records = [self.record(f"v{self.sent + n}") for n in range(size)]
        if self.shape == "values sent again" and self.random.random() < 0.5:
            records = [self.record("again") for _ in range(self.random.choice((1, 1, 2)))]
        if self.expires and self.acknowledged and self.random.random() < 0.5:
            records = [self.random.choice(self.acknowledged)]
        self.sent += len(records)
        self.open[self.call("produce", "p", records=records)] = records

    def finish(self) -> None:
        """A produce ends, stored where that is said; a lost one may be stored later."""
        if not self.open:
            return
        number = self.random.choice(sorted(self.open))
        records = self.open.pop(number)
        outcomes = ("fail", "lost") + ("ok",) * 3 * (self.shape != "nothing succeeds")
        outcome = self.random.choice(outcomes)
        if outcome == "ok":
            self.offsets[number] = self.store(records)
            self.acknowledged += records
        elif outcome == "lost":
            self.late.append(records)
        self.lines.append({outcome: number})

    def land(self) -> None:
        """A produce that got no answer is stored."""
        if self.late:
            self.store(self.late.pop())

    def stream_of(self, record: Record) -> str:
        """Each key has its partition."""
        return self.streams[-1] if record["key"] == "b" else "0"

    def store(self, records: Iterable[Record], nodes: Sequence[str] = NODES) -> list[int]:
        """Append records; their offsets on the first of the nodes."""
        offsets = []
        for each in records:
            offsets.append(len(self.logs[nodes[0], self.stream_of(each)]))
            for node in nodes:
                self.logs[node, self.stream_of(each)].append(each)
        return offsets

    def expire(self) -> None:
        """Retention takes the oldest record."""
        self.expired += self.expired < min(map(len, self.logs.values()))

    def read(self) -> None:
        """Somebody reads from the beginning, from an own cursor, or from that of another."""
        random = self.random
        stream = random.choice(self.streams)
        client, at = random.choice(self.cursors[stream])
        if not at or random.random() < 0.2:
            client = f"c{random.randrange(3)}"
        at = self.page(client, random.choice(NODES), stream, at, random.choice((1, 2, 9)))
        self.cursors[stream].append((client, at))

    def page(self, client: str, node: str, stream: str, at: int, size: int, **more: object) -> int:
        """A page; the place after it."""
        asked = {"stream": stream, "from": at or self.random.choice(BEGINNINGS), **more}
        number = self.call("consume", client, frontend=node, **asked)
        if self.random.random() < (0.5 if self.shape == "nothing succeeds" else 0.05):
            self.lines.append({self.random.choice(("fail", "lost")): number})
            return at
        start = max(at, self.expired)
        records = self.logs[node, stream][start : start + size]
        self.lines.append({"ok": number, "records": records, "cursor": start + len(records)})
        if start > at:
            self.lines[-1]["skipped"] = self.random.choice((start - at, start - at, "unknown"))
        self.delivered += records
        return start + len(records)

    def read_to_the_end(self, client: str, node: str) -> None:
        """Each partition until a page is empty; a few readers give up before that."""
        random, is_whole = self.random, True
        for stream in self.streams:
            at = 0 if random.random() < 0.8 else random.choice(self.cursors[stream])[1]
            is_whole &= at == 0
            if random.random() < 0.1:  # the consumer has not begun yet
                self.is_sound = False
                asked = {"stream": stream, "from": at, "final": True, "frontend": node}
                number = self.call("consume", client, **asked)
                self.lines.append({"ok": number, "records": [], "cursor": at})
            size = random.choice((1, 2, 9))
            while at < len(self.logs[node, stream]) and random.random() < 0.98:
                at = self.page(client, node, stream, at, size, final=True)
            self.page(client, node, stream, at, size, final=True)
            is_whole &= self.lines[-1].get("records") == []
        if is_whole:
            self.read_whole.append(node)

    def acknowledge(self, nodes: Sequence[str]) -> None:
        """One more record is acknowledged, and stored on some nodes."""
        records = [{"key": "a", "value": f"w{len(self.lines)}"}]
        number = self.call("produce", "p", records=records)
        self.offsets[number] = self.store(records, nodes)
        if self.shape != "nothing succeeds":
            self.lines.append({"ok": number})
            self.acknowledged += records

    def strike(self) -> None:
        """Damage one partition, on both nodes or on one. Records of an earlier run stay."""
        stream = self.random.choice(self.streams)
        old = sum(each["value"].startswith("old") for each in self.logs["n1", stream])
        place = self.random.randrange(len(self.logs["n1", stream]) - old or 1)
        stranger = self.record("stranger")
        for node in NODES:
            log = self.logs[node, stream][old:]
            self.logs[node, stream][old:] = {
                "last lost": log[:-1],
                "last replaced": log[:-1],
                "all lost": [],
                "first lost": log[1:],
                "middle lost": log[:place] + log[place + 1 :],
                "swapped": log[:place] + log[place : place + 2][::-1] + log[place + 2 :],
                "doubled": log[: place + 1] + log[place:],
                "a stranger": [*log, stranger],
                "unacknowledged but delivered, then lost": [
                    each for each in log if each in self.acknowledged or each not in self.delivered
                ],
            }.get(self.damage, log)
        if self.damage == "last replaced":
            self.acknowledge(NODES)
        elif self.damage == "offsets used twice":
            self.acknowledge(NODES[:1])
            self.acknowledge(NODES[1:])
        elif self.damage == "a blind node":
            self.logs["n2", stream].clear()

    @property
    def is_lost(self) -> bool:
        """Whether a final reader read all of a node that lacks an acknowledged record."""
        return not self.expired and any(
            all(each not in self.logs[node, stream] for stream in self.streams)
            for each in self.acknowledged
            for node in self.read_whole
        )


class SplitTopic:
    """A topic that may split, read with one cursor over all its ranges.

    The cursor counts how far it is in the first range and in both children. A child is read from
    its beginning, which is where its part of the first range began.
    """

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.lines: list[Line] = [{"format": FORMAT, "delivery": "at-least-once"}]
        self.first: list[Record] = []
        self.children: dict[str, list[Record]] = {"a": [], "b": []}
        self.cursors: list[Cursor] = [(0, 0, 0)]
        self.is_split = False

    def history(self) -> tuple[list[Line], bool]:
        """A history, and whether a record was lost."""
        for _ in range(self.random.randrange(4, 14)):
            self.random.choice((self.produce, self.produce, self.split, self.page, self.page))()
        is_lost = self.random.random() < 0.5 and self.lose()
        cursor, records = self.page((0, 0, 0), final=True)
        while records:
            cursor, records = self.page(cursor, final=True)
        return [*self.lines, {"footer": {"events": len(self.lines) - 1}}], is_lost

    def call(self, op: str, **more: object) -> int:
        """A call begins; its number."""
        number = len(self.lines)
        self.lines.append({"invoke": number, "client": "c", "op": op, "topic": "t", **more})
        return number

    def produce(self) -> None:
        """A record is stored in the range of its key."""
        record = {"key": self.random.choice("ab"), "value": f"v{len(self.lines)}"}
        number = self.call("produce", records=[record])
        (self.children[record["key"]] if self.is_split else self.first).append(record)
        self.lines.append({"ok": number})

    def split(self) -> None:
        """Each child has what its keys had."""
        if not self.is_split:
            self.is_split = True
            for key, log in self.children.items():
                log += [each for each in self.first if each["key"] == key]

    def page(self, cursor: Cursor | None = None, **more: object) -> tuple[Cursor, list[Record]]:
        """A page of all ranges, in any order: of the first range, or of its children."""
        cursor = cursor or self.random.choice(self.cursors)
        origin = "-".join(map(str, cursor)) if any(cursor) else "start"
        number = self.call("consume", stream="t", **{"from": origin}, **more)
        at, size, records = list(cursor), self.random.choice((1, 2, 5)), []
        logs = [self.first, *self.children.values()]
        for index in self.random.sample(range(3), 3):
            if not index or (self.is_split and cursor[0] >= len(self.first)):
                found = logs[index][at[index] : at[index] + size]
                at[index] += len(found)
                records += found
        self.lines.append({"ok": number, "records": records, "cursor": "-".join(map(str, at))})
        self.cursors.append(tuple(at))
        return tuple(at), records

    def lose(self) -> bool:
        """Lose one record wherever it is stored; whether there was one."""
        logs = [self.first, *self.children.values()]
        stored = [each for log in (logs[1:] if self.is_split else logs) for each in log]
        if stored:
            gone = self.random.choice(stored)
            for log in logs:
                log[:] = [each for each in log if each != gone]
        return bool(stored)


VERDICTS = {
    Exit.OK: "sound",
    Exit.UNDETERMINED: "open",
    Exit.NOTHING: "open",
    Exit.BROKEN: "broken",
}


@dataclass(frozen=True)
class Compared:
    """What the oracle and the checker say about a history."""

    shape: str
    damage: str
    right: str
    said: str
    mistake: str
    """What the checker got wrong, if anything."""
    lines: list[Line]


def judged(lines: Iterable[Line]) -> HistoryVerdict:
    """The verdict on the lines of a history."""
    return judge_history(parse_events(enumerate(lines, 1)))


def cluster_of(seed: int) -> Cluster:
    """The cluster of a seed, before anything happens."""
    random = Random(f"damage {seed}")
    damage = "none" if random.random() < 0.2 else random.choice(DAMAGES)
    return Cluster(seed, damage, SHAPES[seed % len(SHAPES)])


def compared(seed: int) -> Compared:
    """Judge the history of a seed, and look for a mistake."""
    cluster = cluster_of(seed)
    lines = cluster.history()
    right, found = history_oracle.verdict(lines), judged(lines)
    said = VERDICTS[found.exit()]
    mistakes = {
        "it differs from the oracle": said != right,
        "it blames a sound cluster": cluster.is_sound and said == "broken",
        "it passes a loss": cluster.is_lost and said != "broken",
        "the order of final readers matters": found.exit()
        != judged(cluster.written(cluster.finals[::-1])).exit(),
        "a reader did not see its anomaly": not all(
            history_oracle.saw(lines, each.kind, each.record, seen.reader, seen.spot.line)
            for each in found.anomalies
            for seen in each.sightings.values()
        ),
    }
    mistake = next((text for text, is_made in mistakes.items() if is_made), "")
    return Compared(cluster.shape, cluster.damage, right, said, mistake, lines)
