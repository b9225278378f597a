"""The generated histories as Jepsen and Kafka's tools write them, and as collectors keep them."""

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import combinations, count, groupby, product
from pathlib import Path
from random import Random

from malachi_model.checker.support.exits import Exit
from testbed.histories import history_oracle, offset_oracle
from testbed.histories.edn_text import edn
from testbed.histories.generated_histories import Cluster, Record, cluster_of
from testbed.histories.history_oracle import Line
from testbed.histories.offset_oracle import FOR_EVER, UNKNOWN, Poll, Run, Runs, Send, Sends

Logged = tuple[str, str]
"""A writer, and a line of its log."""
FOREIGN = (
    "SLF4J: no provider",
    "{t=LEADER_NOT_AVAILABLE} (NetworkClient)",
    '{"level":"info","format":"json","msg":"starting"}',
    '{"type":"info","process":1,"name":"kafka"}',
    '{"ok":1,"footer":"none"}',
    '[main] INFO config: {"acks": "all"} {"retries": 3',
    '[{"id":1},{"id":2}]',
    "{:ok, #PID<0.1.0>}",
    "{:valid? true}",
    "JEPSEN starts",
    "{",
    "}",
    "]",
    "\tat org.apache.kafka.Sender.run(Sender.java:240)",
    'retries = "3"',
    "a,b,c",
    "größer \N{SNOWMAN}",
)


def clock(at: int) -> str:
    """A time of day that passes midnight."""
    return f"2031-04-0{2 + (at > 20)}T{23 * (at <= 20):02}:00:{at // 3 % 60:02}.{at // 2:07}Z"


ENVELOPES: dict[str, Callable[[str, int, str], str]] = {
    "compose": lambda who, _, line: f"{who}  | {line}",
    "compose in CI": lambda who, at, line: f"{clock(at)} \x1b[36m{who}  |\x1b[0m {line}",
    "kubectl": lambda who, at, line: f"[pod/{who}/main] {clock(at)} {line}",
    "syslog": lambda who, at, line: f"Apr {2 + (at > 20)} 10:00:{at % 60:02} {who} java[7]: {line}",
    "counted": lambda who, at, line: f"{at} [{who}] {('INFO', 'WARN')[at % 2]} {line} (tool)",
    "labels": lambda who, at, line: f'{clock(at)} {{job="{who}"}} {line}',
    "journald": lambda who, at, line: json.dumps(
        {"__CURSOR": f"s=7;i={at:x}", "MESSAGE": line, "CONTAINER_NAME": who, "format": "text"}
    ),
    "fluent": lambda who, at, line: json.dumps(
        {"log": json.dumps({"log": f"{line}\n", "time": clock(at)}), "pod": {"name": who}}
    ),
    "docker": lambda _, at, line: json.dumps({"log": f"{line}\n", "time": clock(at)}),
    "times": lambda _, at, line: f"{clock(at)} stdout F {line}",
    "none": lambda _, __, line: line,
}
"""How a collector keeps the line of a writer."""
NAMELESS = ("docker", "times", "none")


def collected(random: Random, envelope: str, lines: Iterable[Logged]) -> str:
    """A log of writers' lines, with foreign lines inside and outside of the envelopes."""
    wrap = ENVELOPES[envelope]
    found: list[str] = []
    for who, line in lines:
        while random.random() < (0.05 if found else 0.5):
            other = random.choice(FOREIGN)
            found.append(random.choice([other, wrap(who, len(found), other)]))
        found.append(wrap(who, len(found), line))
    return "".join(f"{each}\n" for each in found)


def value_of(record: Record) -> str:
    """A record's key becomes a part of its value."""
    return f"{record['key'] or ''}{record['value']}"


def calls_of(lines: Sequence[Line]) -> Iterator[tuple[int, Line, str, int, Line]]:
    """The time and the line of each call's beginning, its outcome, and the same of its end."""
    begun = {line["invoke"]: (at, line) for at, line in enumerate(lines) if "invoke" in line}
    for at, line in enumerate(lines):
        for outcome in line.keys() & {"ok", "fail", "lost"}:
            yield *begun.pop(line[outcome]), outcome, at, line
    yield from ((*each, "open", FOR_EVER, {}) for each in begun.values())


def transcript(cluster: Cluster, lines: Sequence[Line]) -> tuple[list[Send], list[Send], list[Run]]:
    """The sends of an earlier run, and the sends and the runs of a history."""
    sends, runs = [], []
    places: dict[tuple[str, str], tuple[Run, int]] = {}
    for began, asked, outcome, ended, line in calls_of(lines):
        if asked["op"] == "produce":
            for n, each in enumerate(asked["records"]):
                at = cluster.offsets[asked["invoke"]][n] if outcome == "ok" else UNKNOWN
                sent = cluster.stream_of(each), value_of(each)
                sends.append(Send(*sent, began, n, outcome, ended, at))
            continue
        reader, origin = (asked["client"], asked["stream"]), history_oracle.place(asked["from"])
        run, place = places.pop(reader, (None, None))
        if run is None or place != origin or "skipped" in line:
            run = Run(*reader, is_from_start=not origin and "skipped" not in line)
            runs.append(run)
        run.polls.append(Poll(began, ended, None))
        run.is_final = asked.get("final", False) and line.get("records") == []
        run.has_ended |= run.is_final
        if outcome == "ok":
            records = enumerate(line["records"], line["cursor"] - len(line["records"]))
            run.polls[-1].cells = [(run.stream, n, value_of(it)) for n, it in records]
            places[reader] = run, line["cursor"]
    last = {(run.client, run.stream): run for run in runs}
    for run in runs:
        run.is_final &= last[run.client, run.stream] is run
    old = [
        Send(cluster.stream_of(it), value_of(it), -2, n, "ok", -1, offset)
        for n, (it, offset) in enumerate(cluster.old)
    ]
    return old, sorted(sends, key=lambda each: each.began), runs


def jepsen_entries(sends: Sends, runs: Runs) -> list[Line]:
    """The operations of the kafka workload. A process assigns itself a key for each run."""
    entries: list[tuple[int, Line]] = []
    readers: dict[tuple[str, str], int] = {}
    processes = count()

    def entry(
        at: int, process: int | str, kind: str, name: str, value: object, **more: object
    ) -> None:
        entries.append((at, {"type": kind, "process": process, "f": name, "value": value, **more}))

    for began, group in groupby(sends, key=lambda each: each.began):
        batch, process = list(group), next(processes)
        name, outcome = "txn" if batch[1:] else "send", batch[0].outcome
        steps = [["send", int(each.stream), each.value] for each in batch]
        entry(began, process, "invoke", name, steps)
        if outcome == "ok":
            steps = [["send", int(each.stream), [each.offset, each.value]] for each in batch]
        if outcome != "open":
            entry(batch[0].ended, process, outcome.replace("lost", "info"), name, steps)
    for run in runs:
        if run.is_from_start or (run.client, run.stream) not in readers:
            readers[run.client, run.stream] = next(processes)
        process, seek = readers[run.client, run.stream], {"seek-to-beginning?": run.is_from_start}
        for kind in ("invoke", "ok"):
            entry(run.polls[0].began, process, kind, "assign", [int(run.stream)], **seek)
        for poll in (*run.polls, *run.polls[-1:] * 2 * run.is_final):
            got = {run.stream: [list(each[1:]) for each in poll.cells]} if poll.cells else {}
            entry(poll.ended, process, "invoke", "poll", [["poll"]])
            kind = "fail" if poll.cells is None else "ok"
            entry(poll.ended, process, kind, "poll", [["poll", got]])
    entry(3, "nemesis", "info", "kill", None)
    return [each for _, each in sorted(entries, key=lambda each: each[0])]


def jepsen_text(random: Random, entries: Iterable[Line]) -> tuple[str, str]:
    """A history as Jepsen stores it, or as a log; and the name of that form."""
    is_edn = random.random() < 0.3
    lines = [edn(each).replace('"txn"', ":txn") if is_edn else json.dumps(each) for each in entries]
    if is_edn and random.random() < 0.5:
        lines = [f"#jepsen.history.Op{each}" for each in lines]
    form = random.choice([*ENVELOPES, "lines", "array", "indented"])
    if form in ENVELOPES:
        text = collected(random, form, [("control-1", each) for each in lines])
    elif form == "indented":
        text = "\n".join(each.replace("{", "{\n  ").replace(", ", ",\n  ") for each in lines)
    else:
        text = "[" + ",\n ".join(lines) + "]" if form == "array" else "\n".join(lines)
    return text, f"{'EDN' if is_edn else 'JSON'}, {form}"


def kafka_events(sends: Sends, runs: Runs) -> list[Logged]:
    """The events of one producer, and of a consumer for each client and stream, with their times.

    A consumer keeps its partition to the end only if it is a final reader that got there.
    """
    events: list[tuple[int, str, Line]] = [(0, "producer-1", {"name": "startup_complete"})]
    for each in sends:
        event: Line = {
            "name": "producer_send_error",
            "key": None,
            "value": each.value,
            "topic": "t",
        }
        if each.outcome == "ok":
            place: Line = {"partition": int(each.stream), "offset": each.offset}
            event |= {"name": "producer_send_success", **place}
        events.append((each.ended, "producer-1", event))
    acknowledged = sum(each.outcome == "ok" for each in sends)
    totals = {"name": "tool_data", "sent": len(sends), "acked": acknowledged}
    events += [(FOR_EVER, "producer-1", each) for each in ({"name": "shutdown_complete"}, totals)]
    consumers = {"idle-1": 0}
    events.append((0, "idle-1", {"name": "partitions_assigned", "partitions": []}))
    for run in runs:
        who, place = f"{run.client}-{run.stream}", {"topic": "t", "partition": int(run.stream)}
        moved = [("revoked", [place])] * (who in consumers) + [("assigned", [place])]
        timed = [(run.polls[0].began, rebalance(*each)) for each in moved]
        consumers.setdefault(who, run.polls[0].began)
        for poll in run.polls:
            if not poll.cells:
                continue
            for _, offset, value in poll.cells:
                record = {"key": None, "value": value, **place, "offset": offset}
                timed.append((poll.ended, {"name": "record_data", **record}))
            timed.append((poll.ended, {"name": "records_consumed", "count": len(poll.cells)}))
        if not run.is_final:
            moved = [("revoked", [place]), ("assigned", [])]
            timed += [(run.polls[-1].ended, rebalance(*each)) for each in moved]
        events += [(at, who, event) for at, event in timed]
    starts = [(at, who, {"name": "startup_complete"}) for who, at in consumers.items()]
    ends = [(FOR_EVER, who, {"name": "shutdown_complete"}) for who in consumers]
    return [
        (who, json.dumps({"timestamp": at, **event}, separators=(",", ":")))
        for at, who, event in sorted([*starts, *events, *ends], key=lambda each: each[0])
    ]


def rebalance(how: str, partitions: Sequence[object]) -> Line:
    """A consumer gets or loses partitions."""
    return {"name": f"partitions_{how}", "partitions": partitions}


def kafka_texts(random: Random, events: Iterable[Logged]) -> tuple[list[str], str]:
    """The logs, mixed in one file or in a file each; and the name of their form."""
    form = random.choice([*ENVELOPES])
    if form not in NAMELESS and random.random() < 0.8:
        return [collected(random, form, events)], f"{form}, one file"
    logs = groupby(sorted(events, key=lambda each: each[0]), key=lambda each: each[0])
    return [collected(random, form, lines) for _, lines in logs], f"{form}, a file each"


@dataclass(frozen=True)
class Written:
    """A generated history in the format of another tool, with what the oracles say."""

    tool: str
    form: str
    texts: list[str]
    options: list[str]
    right: str
    """What this format shows: `sound`, `open` or `broken`."""
    native: str
    """What the same history shows in our own format."""
    is_damaged: bool
    reason: str
    """Why this format may pass the history, although a stricter reading finds an anomaly."""
    excuse: str = ""
    """Why a release may have blamed the history, although it shows no anomaly in any format."""

    def arguments(self, folder: Path) -> list[str]:
        """Write the files; the arguments that judge them."""
        paths = [folder / f"{self.tool}-{number}.log" for number in range(len(self.texts))]
        for path, text in zip(paths, self.texts, strict=True):
            path.write_text(text, "utf-8")
        return [*self.options, *map(str, paths)]

    def is_right(self, code: int) -> bool:
        """Whether an exit code agrees with the oracle, which may blame only a damaged cluster."""
        if self.right == "broken":
            return self.is_damaged and code == Exit.BROKEN
        undecided = {Exit.UNDETERMINED, Exit.NOTHING}
        return code == Exit.OK if self.right == "sound" else code in undecided


def short_runs(sends: Sends, runs: Runs) -> Iterator[Run]:
    """The runs that got nothing after all produces, although there were later records."""
    known = {*offset_oracle.first_reads(runs), *(it.cell for it in sends if it.outcome == "ok")}
    for run in (each for each in runs if each.has_ended):
        if any(it == run.stream and at > max(run.offsets, default=-1) for it, at, _ in known):
            yield run


def hidden_from_jepsen(sends: Sends, runs: Runs) -> Iterator[str]:
    """Yield why a history does not show what the generator knows to be wrong."""
    for run in short_runs(sends, runs):
        if not run.is_from_start:
            yield "empty polls are the end only for a reading from the beginning"
        elif not run.is_final:
            yield "one empty poll is not the end"


def hidden_from_kafka(old: Sends, sends: Sends, runs: Runs) -> Iterator[str]:
    """The same for the logs of Kafka's tools."""
    read = offset_oracle.first_reads(runs)
    if any(short_runs(sends, runs)):
        yield "a consumer that stops early may have left the rest to its group"
    got = Counter(cell[2] for cell in read.keys() - {each.cell for each in old})
    surplus = got - Counter(each.value for each in sends if each.outcome != "fail")
    if surplus.keys() & {each.value for each in sends if each.outcome == "fail"}:
        yield "a send that ended with an error may have been stored"
    acknowledged = sorted((each.cell for each in sends if each.outcome == "ok"), reverse=True)
    firsts = {stream: at for stream, at, _ in acknowledged}
    if any(at < firsts.get(stream, FOR_EVER) and value in surplus for stream, at, value in read):
        yield "a record below the first acknowledged offset may be from an earlier test"
    for run in (each for each in runs if each.is_from_start and each.cells):
        if any(stream == run.stream and at < run.offsets[0] for stream, at, _ in read):
            yield "a consumer does not log where it begins"
    places = {(stream, value): at for stream, at, value in read}
    unknown = [each for each in sends if each.outcome != "ok" and each.cell[::2] in places]
    for one, other in combinations(unknown, 2):
        is_together = (one.began, one.stream) == (other.began, other.stream)
        if is_together and places[one.cell[::2]] > places[other.cell[::2]]:
            yield "a producer does not log in which order it began the sends that failed"


def written(seed: int) -> Iterator[Written]:
    """The history of a seed as Jepsen writes it, and as Kafka's tools do."""
    cluster, random = cluster_of(seed), Random(f"written {seed}")
    lines = cluster.history()
    old, sends, runs = transcript(cluster, lines)
    known = history_oracle.verdict(lines), cluster.damage != "none"
    text, form = jepsen_text(random, jepsen_entries(old + sends, runs))
    right = offset_oracle.jepsen(old + sends, runs)
    reason = next(hidden_from_jepsen(old + sends, runs), "")
    yield Written("jepsen", form, [text], [], right, *known, reason)
    is_complete = bool(cluster.read_whole) and not cluster.expired
    texts, form = kafka_texts(random, kafka_events(sends, runs))
    right = offset_oracle.kafka(sends, runs, is_complete=is_complete)
    reason = next(hidden_from_kafka(old, sends, runs), "")
    is_used = any(each.cell in offset_oracle.first_reads(runs) for each in old)
    excuse = "the records of an earlier test are no phantoms" * is_used
    yield Written("kafka", form, texts, ["--complete"] * is_complete, right, *known, reason, excuse)


def many_keys(keys: int) -> str:
    """A correct history with four sends for each key, and one process that polls them all."""
    entries = []
    for key, at in product(range(keys), range(4)):
        for process, asked, got in (
            (0, ["send", key, at], ["send", key, [at, at]]),
            (1, ["poll"], ["poll", {key: [[at, at]]}]),
        ):
            entry = {"process": process, "f": asked[0]}
            entries += [entry | {"type": "invoke", "value": [asked]}]
            entries += [entry | {"type": "ok", "value": [got]}]
    return "".join(f"{json.dumps(each)}\n" for each in entries)
