"""Judges a history in our own format: collects its events, then checks what the readers got.

Produces go into a `Ledger`, and pages into the `PageStream` of their stream. `StreamChecker`
compares the two at the end. Times are line numbers of the history.

The positions of consumer groups are checked here. For example, a node acknowledges a commit of 5,
and then one of 9. That node must not answer 5 afterwards, but another node still may.
"""

from bisect import bisect_right
from collections.abc import Iterable
from dataclasses import dataclass, field

from malachi_model.checker.search.report import collector_paused
from malachi_model.extensions.observe.histories import anomalies, native
from malachi_model.extensions.observe.histories.anomalies import (
    Anomalies,
    HistoryVerdict,
    Spot,
    shorten,
)
from malachi_model.extensions.observe.histories.cursor_chains import PageStream, ReadPage
from malachi_model.extensions.observe.histories.history_files import Cutoff
from malachi_model.extensions.observe.histories.native import CommitCall, Committed, Consume, Event
from malachi_model.extensions.observe.histories.records import Attempt, Ledger
from malachi_model.extensions.observe.histories.streams import StreamChecker

Group = tuple[str, str, str]
"""A consumer group, with a topic and a stream that it reads."""


@dataclass(slots=True)
class Commits:
    """All calls in which one consumer group committed the same position."""

    possible: int = 0
    """How many of these commits may have taken effect, because they were not clearly refused."""
    acknowledged: int = 0
    last_acknowledged: float = anomalies.NEVER

    @property
    def effective_by(self) -> float:
        """The input line by which all these commits had taken effect; `NEVER` if it is unknown."""
        return self.last_acknowledged if self.acknowledged == self.possible else anomalies.NEVER


@dataclass(slots=True)
class Positions:
    """Tracks the commits of each group, and checks the positions that nodes report."""

    found: Anomalies
    commits: dict[tuple[Group, str], Commits] = field(default_factory=dict)
    own: dict[tuple[str | None, Group], int] = field(default_factory=dict)
    """The input line on which the last acknowledged commit began, by node and consumer group."""

    def begin_commit(self, call: CommitCall) -> None:
        """Count a commit call that has begun as one that may take effect."""
        self.commits.setdefault((group_of(call), call.cursor), Commits()).possible += 1

    def end_commit(
        self, line: int, began: int, call: CommitCall, outcome: anomalies.Outcome
    ) -> None:
        """Record the outcome of a commit call that ran from line `began` to `line`."""
        group = group_of(call)
        commits = self.commits[group, call.cursor]
        if outcome == "fail":
            commits.possible -= 1
        elif outcome == "ok":
            commits.acknowledged += 1
            commits.last_acknowledged = line
            if call.client.node is not None:
                place = call.client.node, group
                self.own[place] = max(began, self.own.get(place, 0))

    def last_own_commit(self, call: Committed) -> int:
        """Return the line on which the group's last successful commit at this node began, or 0."""
        return self.own.get((call.client.node, group_of(call)), 0)

    def check_position(self, line: int, last_commit: int, call: Committed, cursor: str) -> None:
        """Report an anomaly if a node answers a wrong position (`cursor`) for a consumer group.

        It must have been committed, and no later commit at the same node may have replaced it.

        `last_commit` is what `last_own_commit` returned when the call began.
        """
        commits = self.commits.get((group_of(call), cursor))
        is_known = commits is not None and commits.possible > 0
        if commits is not None and is_known and commits.effective_by >= last_commit:
            return
        sighting = anomalies.Sighting(Spot(line), call.client, call.stream)
        how = f"group {shorten(call.group)!r} is at {shorten(cursor)} in stream "
        how += f"{shorten(call.stream)} of {shorten(call.topic)}, "
        how += f"as {call.client} is answered, and "
        if is_known:
            how += f"that node had acknowledged a later commit, from line {last_commit}"
            self.found.add("position", line, None, sighting, how, Spot(last_commit))
        else:
            self.found.add("position", line, None, sighting, how + "nobody committed that")


def group_of(call: CommitCall | Committed) -> Group:
    """Return the group, topic and stream whose position a call is about."""
    return call.group, call.topic, call.stream


class SendTimes:
    """Finds the produces that are too recent for retention to have removed their records."""

    def __init__(self, retention_ms: float | None) -> None:
        self._retention_ms = retention_ms
        self._lines: list[int] = []
        self._times: list[float] = []
        """For each line, the earliest time of this produce and all later ones."""

    def note_produce(self, line: int, time: float | None) -> None:
        """Note when a produce began. One without a time may be of any age."""
        if self._retention_ms is None:
            return
        began = -anomalies.NEVER if time is None else time
        while self._times and self._times[-1] >= began:  # clocks of clients may differ
            line, _ = self._lines.pop(), self._times.pop()
        self._lines.append(line)
        self._times.append(began)

    def young_from(self, now: float | None) -> float:
        """Return the line from which no produce so far can have expired at a time."""
        if now is None or self._retention_ms is None:
            return anomalies.NEVER
        at = bisect_right(self._times, now - self._retention_ms)
        return self._lines[at] if at < len(self._lines) else anomalies.NEVER


class NativeHistory:
    """Collects the events of a native history one by one, and then judges them."""

    def __init__(self) -> None:
        self._verdict = HistoryVerdict()
        self._found = Anomalies()
        self._promise = native.Promise()
        self._ledger = Ledger(self._promise)
        self._streams: dict[tuple[str, str], PageStream] = {}
        self._positions = Positions(self._found)
        self._sends = SendTimes(None)
        self._open: dict[int, tuple[native.Invoked, Attempt | ReadPage | int]] = {}
        """The calls that have not ended, by id, each with the data noted when it began."""

    def add_event(self, line: int, event: Event) -> None:
        """Record the next event of the history: its header, a call's start or end, or a fault."""
        if isinstance(event, native.Promise):
            self._promise, self._ledger = event, Ledger(event)
            self._sends = SendTimes(event.retention_ms)
            return
        self._verdict.events += 1
        match event:
            case native.CallOutcome():
                self._end_call(line, event)
            case native.Produce():
                self._verdict.produced += len(event.records)
                self._sends.note_produce(line, event.time)
                self._open[event.id] = event, self._ledger.begin_produce(line, event)
            case Consume():
                self._open[event.id] = event, self._stream_of(event).begin_page(line, event)
            case CommitCall():
                self._positions.begin_commit(event)
                self._stream_of(event).note_commit(event.client.name, line)
                self._open[event.id] = event, line
            case Committed():
                self._open[event.id] = event, self._positions.last_own_commit(event)
            case native.FaultNote(fields):
                self._verdict.faults += fields.get("phase") != "end"

    def _stream_of(self, call: Consume | CommitCall) -> PageStream:
        """Return the stream that a call is about, creating it if needed."""
        name = call.topic, call.stream
        if name not in self._streams:
            self._streams[name] = PageStream(*name, self._promise)
        return self._streams[name]

    def _end_call(self, line: int, result: native.CallOutcome) -> None:
        """Record how a call ended. If it answers a group's committed position, check that too."""
        call, noted = self._open.pop(result.id)
        self._verdict.calls[call.op][result.outcome] += 1
        if isinstance(noted, Attempt):
            noted.outcome, noted.ended = result.outcome, line
        elif isinstance(noted, ReadPage):
            if result.outcome == "ok" and isinstance(call, Consume):
                self._verdict.delivered += len(result.records)
                records = [self._ledger.intern_record(call.topic, *each) for each in result.records]
                noted.young_from = self._sends.young_from(result.time)
                noted.stream.fill_page(line, noted, call.origin, result, tuple(records))
        elif isinstance(call, CommitCall):
            self._positions.end_commit(line, noted, call, result.outcome)
        elif isinstance(call, Committed) and result.cursor is not None:
            self._positions.check_position(line, noted, call, result.cursor)

    def judge_collected(self) -> HistoryVerdict:
        """Judge the events so far, counting unanswered calls as lost; return the verdict."""
        verdict = self._verdict
        for call, _ in self._open.values():
            verdict.calls[call.op]["lost"] += 1
        StreamChecker(self._ledger, self._promise, self._found, verdict).judge(
            list(self._streams.values())
        )
        verdict.anomalies = self._found.sorted_by_line()
        return verdict


def judge_history(events: Iterable[tuple[int, Event]]) -> HistoryVerdict:
    """Judge a client history, or the part that exists if it is truncated. Raises HistoryError."""
    history = NativeHistory()
    cut = ""
    with collector_paused():
        try:
            for line, event in events:
                history.add_event(line, event)
        except Cutoff as error:
            cut = str(error)
        verdict = history.judge_collected()
    verdict.cut = cut
    return verdict
