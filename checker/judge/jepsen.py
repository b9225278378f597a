"""Reads histories of the kafka workload of Jepsen and Maelstrom, in EDN or JSON.

Two entries of the same process begin and end an operation. Sends and polls carry offsets. A process
continues where its last poll ended, until it is reassigned keys or an operation fails.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.judge import partitions
from malachi_model.checker.judge.anomalies import Client, Outcome, Sighting, Spot, Verdict, brief
from malachi_model.checker.judge.edn import forms, name_of
from malachi_model.checker.judge.partitions import Log, Page, Run, Sent
from malachi_model.checker.judge.sources import HistoryError, Source

OUTCOMES: Mapping[str, Outcome] = {"ok": "ok", "fail": "fail", "info": "lost"}
TRANSACTIONS = frozenset({"send", "poll", "txn"})
ASSIGNMENTS = frozenset({"assign", "subscribe"})
OTHERS = frozenset({"debug-topic-partitions"})
EMPTY_POLLS = 3
"""After this many empty polls in a row, a process counts as having read to the end."""

Operation = Mapping[str, Any]


def judge_edn(source: Source, *, is_complete: bool) -> Verdict:
    """Judge a history in EDN. Raises HistoryError."""
    found = (
        (line, {name_of(key): value for key, value in form.items()})
        if isinstance(form, Mapping)
        else (line, form)
        for line, form in forms(source)
    )
    return judge(source, found, is_complete=is_complete)


def judge(source: Source, operations: Iterable[tuple[int, Any]], *, is_complete: bool) -> Verdict:
    """Judge the operations of a history. Raises HistoryError."""
    history = History(source)
    try:
        for line, operation in operations:
            try:
                history.take(line, operation)
            except (AttributeError, IndexError, KeyError, TypeError, ValueError) as error:
                named = f"{error} is missing" if isinstance(error, KeyError) else str(error)
                said = f"it is not an operation of the kafka workload: {brief(named)}"
                raise source.error(line, said) from None
            except RecursionError:
                raise source.error(line, "it is nested too deeply") from None
    except RecursionError:
        raise source.error(None, "a key is nested too deeply") from None
    return history.verdict(is_complete=is_complete)


@dataclass(slots=True, eq=False)
class Position:
    """The progress of one process in reading one key."""

    run: Run
    time: int = 0
    """The time at which the process started to read the key from its beginning."""
    empty: int = 0
    """The number of empty polls in a row, up to the latest poll."""
    empty_since: int = 0
    """The time at which the current series of empty polls began."""
    polled: Spot | None = None
    """The input line of the process's latest poll that returned no records."""


@dataclass(slots=True)
class Key:
    """The sends and readings of one Jepsen key, which corresponds to a partition."""

    sent: list[Sent] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    acknowledged: int = 0
    """The time of the latest successful send."""
    finals: dict[Client, Position] = field(default_factory=dict)
    """For each process, how far its latest read from the beginning of the key has come."""

    def log(self, name: str) -> Log:
        """Return the sends and reads of this key as a `Log`.

        A read counts as complete only if it ended with `EMPTY_POLLS` empty polls after the last
        successful send.
        """
        for each in self.finals.values():
            if each.empty >= EMPTY_POLLS and each.empty_since > self.acknowledged:
                each.run.end, each.run.ended = each.polled, each.empty_since
        return Log(f"key {name}", self.sent, self.runs)


class History:
    """Collects the entries of a Jepsen history one by one, and then judges them."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._keys: defaultdict[str, Key] = defaultdict(Key)
        self._open: dict[int, tuple[int, int, Operation]] = {}
        self._positions: defaultdict[int, dict[str, Position]] = defaultdict(dict)
        self._subscribed: set[int] = set()
        self._others: set[str] = set()
        self._is_kafka = False
        self._time = 0
        self._verdict = Verdict()
        self._last: dict[Client, Sighting] = {}
        """The last poll of each process."""

    def take(self, line: int, entry: object) -> None:
        """Process the next entry. Raises KeyError, IndexError, TypeError or ValueError."""
        if not isinstance(entry, Mapping):
            raise TypeError("it is not a map")
        self._time += 1
        who, kind = entry["process"], name_of(entry["type"])
        if type(who) is not int:
            self._verdict.faults += 1  # the nemesis
            return
        if kind == "invoke":
            if who in self._open:
                raise ValueError(f"process {who} begins it before its last one ended")
            self._open[who] = line, self._time, entry
            return
        if kind not in OUTCOMES:
            raise ValueError(f"its type is {kind}, and not one of invoke, {', '.join(OUTCOMES)}")
        if who not in self._open:
            raise ValueError(f"process {who} ends an operation that it did not begin")
        self._ended(who, line, kind, entry)

    def _ended(self, who: int, line: int, kind: str, entry: Operation) -> None:
        began_line, began, asked = self._open.pop(who)
        name = name_of(asked["f"])
        if name in TRANSACTIONS:
            self._is_kafka = True
            self._sent(Spot(began_line), began, asked, kind, entry, Spot(line))
            if name != "send":
                self._polled(who, Spot(line), began, kind, {**asked, **entry})
        elif name in ASSIGNMENTS or name == "crash":
            self._leave(who)
            if name == "subscribe":
                self._subscribed.add(who)
            elif name == "assign" and kind == "ok":
                self._subscribed.discard(who)
                if asked.get("seek-to-beginning?"):
                    self._begin(who, client_of(asked), map(name_of, asked["value"]))
        elif name not in OTHERS:
            self._others.add(name)

    def _begin(self, who: int, reader: Client, keys: Iterable[str]) -> None:
        """Note that a process starts to read each of these keys from its beginning."""
        for key in keys:
            position = Position(Run(reader, is_from_start=True), self._time)
            self._positions[who][key] = position
            self._keys[key].runs.append(position.run)
            self._keys[key].finals[reader] = position

    def _leave(self, who: int) -> None:
        """Forget a process's positions, because its next poll may start at any offset."""
        self._positions.pop(who, None)

    def _sent(
        self,
        spot: Spot,
        began: int,
        asked: Operation,
        kind: str,
        entry: Operation,
        end: Spot | None,
    ) -> None:
        """Record the sends of an operation, with their offsets if the answer has them."""
        answers = entry.get("value") or ()
        steps = asked.get("value") or ()
        names = {name_of(each[0]) for each in steps} or {name_of(asked["f"])}
        for name, op in (("send", "produce"), ("poll", "consume")):
            if name in names:
                self._verdict.calls[op][OUTCOMES[kind]] += 1
        for at, each in enumerate(steps):
            name = name_of(each[0])
            if name == "poll":
                continue
            if name != "send":
                raise ValueError(f"{name} is neither send nor poll")
            offset, value = pair_of(each[2])
            if at < len(answers) and name_of(answers[at][0]) == "send":
                offset, value = pair_of(answers[at][2])
            sent = Sent(client_of(asked), name_of(value), spot, OUTCOMES[kind], offset)
            sent.began, sent.answered = began, end
            key = self._keys[name_of(each[1])]
            key.sent.append(sent)
            if kind == "ok":
                sent.ended = key.acknowledged = self._time

    def _polled(self, who: int, spot: Spot, began: int, kind: str, entry: Operation) -> None:
        """Record the polls of an operation. After a failure, the process's position is unknown."""
        if kind != "ok":
            self._leave(who)
            return
        moved, reader = set(rebalanced(entry)), client_of(entry)
        positions = self._positions[who]
        self._last[reader] = Sighting(spot, reader, "")
        given = set()
        for key, cells in polls(entry):
            given.add(key)
            runs = self._keys[key].runs
            if key in moved:
                runs += (Run(reader, pages=[Page(spot, [one], self._time)]) for one in cells)
                continue
            if key not in positions:
                positions[key] = Position(Run(reader))
                runs.append(positions[key].run)
            positions[key].run.pages.append(Page(spot, cells, self._time))
            positions[key].empty = 0
        for key in positions.keys() - given:
            position = positions[key]
            position.empty, position.polled = position.empty + 1, spot
            if position.empty == 1:
                position.empty_since = began
        if moved or who in self._subscribed:
            self._leave(who)

    def verdict(self, *, is_complete: bool) -> Verdict:
        """Judge the entries collected so far. Raises HistoryError."""
        for line, began, asked in self._open.values():
            try:
                if name_of(asked["f"]) in TRANSACTIONS:
                    self._is_kafka = True
                    self._sent(Spot(line), began, asked, "info", {}, None)
            except (LookupError, RecursionError, TypeError, ValueError):
                raise self._source.error(
                    line, "it is not an operation of the kafka workload"
                ) from None
        if not self._is_kafka:
            others = brief(", ".join(sorted(self._others)))
            raise HistoryError(
                f"{self._source.name} is not a history of the kafka workload, whose operations are "
                f"send, poll and txn{others and ': its operations are '}{others}"
            )
        verdict = self._verdict
        verdict.events = self._time
        logs = [key.log(name) for name, key in self._keys.items()]
        for key in self._keys.values():
            finals = [each for each in key.finals.values() if each.time > key.acknowledged]
            verdict.final_readings += len({*finals, *filter(is_finished, key.finals.values())})
            verdict.finished_readings += sum(map(is_finished, key.finals.values()))
        partitions.judge(logs, verdict, list(self._last.values()) if is_complete else [])
        if verdict.unread:
            verdict.notes.append(
                f"a reading from the beginning reaches the end with {EMPTY_POLLS} empty polls in a "
                "row: let the final polls of the workload run longer"
            )
        return verdict


def is_finished(position: Position) -> bool:
    """Return whether a process has read its key, which is a partition, to the end."""
    return position.run.end is not None


def client_of(entry: Operation) -> Client:
    """Return the process of an operation, with its node if the entry names one."""
    node = entry.get("node")
    return Client(f"process {entry['process']}", None if node is None else name_of(node))


def rebalanced(entry: Operation) -> Iterator[str]:
    """Yield the keys that were assigned to or revoked from a process during an operation."""
    for change in entry.get("rebalance-log") or ():
        for name, keys in change.items():
            if name_of(name) == "keys":
                yield from map(name_of, keys)


def polls(entry: Operation) -> Iterator[tuple[str, list[tuple[int, str]]]]:
    """Yield each key with its (offset, value) pairs, for each poll of an operation."""
    for each in entry.get("value") or ():
        if name_of(each[0]) == "poll" and len(each) > 1 and each[1]:
            for key, pairs in each[1].items():
                if pairs:
                    yield name_of(key), [(whole(at), name_of(value)) for at, value in pairs]


def pair_of(term: Any) -> tuple[int | None, Any]:  # noqa: ANN401 # whatever the file holds
    """Return the offset and value of a sent record. The offset is None until it is stored."""
    if isinstance(term, Sequence) and not isinstance(term, str):
        offset, value = term
        return None if offset is None else whole(offset), value
    return None, term


def whole(offset: object) -> int:
    """Return an offset unchanged. Raises TypeError if it is not an integer."""
    if type(offset) is not int:
        raise TypeError(f"the offset {offset} is not an integer")
    return offset
