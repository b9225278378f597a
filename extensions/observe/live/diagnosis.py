"""Sorts the anomalies of a run by what became of their records, and names the likeliest cause.

The checker calls a record lost if any reader lacks it. The auditors, who read the topic from its
beginning when the run ends, show whether the cluster still has it.

So a loss has one of three symptoms. If no reader ever got the record, it was *never delivered*. If
a reader got it and the auditors later did not, it is *gone*. Otherwise it was *skipped* by the
reader that lacks it.
"""

from array import array
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.support.wording import listed
from malachi_model.extensions.observe.histories.anomalies import Anomaly, Sighting
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.native import Promise, read_events
from malachi_model.extensions.observe.live.clients import AUDITOR, MARKER, NO_TOPIC
from malachi_model.extensions.observe.live.frames import Fields
from malachi_model.extensions.observe.live.timeline import FaultSpan, note_fault, recorded_lines

UNDELIVERED, SKIPPED, GONE = "never delivered", "skipped by a reader", "gone after it was read"
LOSSES = (UNDELIVERED, SKIPPED, GONE)
SUSPECTS = 3
"""The most faults that the likeliest cause names."""
CAUSES: Mapping[str, str] = {
    UNDELIVERED: "writes are acknowledged, but not kept where readers look",
    SKIPPED: "reads pass over records that other reads return",
    GONE: "records that were stored are dropped or hidden later",
    "duplicated": "records are stored twice, or reads go back",
    "reordered": "records of a key are stored or read out of order",
    "phantom": "refused or foreign writes are stored",
    "position": "a node does not keep a group's commits",
}
"""What each symptom points to. A symptom is a kind of loss, or any other kind of anomaly."""
EXPIRY = (
    "only the oldest records are gone, and this client protocol does not report expiry: if the"
    " cluster has retention, give its age limit with --retention SECONDS"
)
WIPED = "the broker dropped all records that it had up to some moment"
OR_EXPIRED = "if its retention did that, give the age limit with --retention SECONDS"


class Incident(NamedTuple):
    """An anomaly with its symptom, and the seconds between which the cluster went wrong."""

    anomaly: Anomaly
    symptom: str
    since: float
    until: float
    wrong_nodes: Sequence[str] = ()
    """The nodes whose final reads show the anomaly, if those of other nodes do not."""

    @property
    def text(self) -> str:
        """The anomaly as a sentence that points at no innocent node."""
        text, reader = self.anomaly.text, self.anomaly.first.reader
        if self.symptom in {*LOSSES, "reordered"} and not _is_by_final_reader(self.anomaly.first):
            # A gap shows only at the key's next record, which another node may have served.
            text = text.replace(str(reader), reader.name)
        if self.wrong_nodes:
            text += f"; {_only_through(self.wrong_nodes)}"
        return text

    @property
    def title(self) -> str:
        """The anomaly's kind, and for a loss also its symptom."""
        return f"lost ({self.symptom})" if self.symptom in LOSSES else self.symptom

    @property
    def seconds(self) -> float:
        """The time at which reports place the incident, in seconds since the run began."""
        return self.since if self.symptom in {UNDELIVERED, GONE} else self.until


class Diagnosis:
    """Reads a history that `HistoryRecorder` wrote, and explains its anomalies."""

    def __init__(self, path: Path, anomalies: Sequence[Anomaly]) -> None:
        self._path = path
        self._hides_expiry = False
        """Whether retention would go unnoticed: no page reports it, and nobody has declared it."""
        self._has_program = False
        """Whether a client program made the calls, so that the broker may be any."""
        self._times = array("d", [0])
        """The second of each line."""
        self._faults: list[FaultSpan] = []
        self._last_read = dict.fromkeys((each.value for each in anomalies), 0)
        """The line of the last delivery of each value that has an anomaly; 0 if there is none."""
        self._audited: defaultdict[str | None, set[str]] = defaultdict(set)
        """The auditors that got each value that has an anomaly."""
        self._served: Counter[str] = Counter()
        """For each node, the line on which the last call began that stored or got a record."""
        self._denials: list[tuple[int, str]] = []
        """The line and the node of each answer that the topic does not exist."""
        self._ending = 0
        """The line on which the clients begin to look for the topic's end; 0 if they never do."""
        self._read_history(path)
        self.incidents = [self._diagnose(each) for each in anomalies]
        self.symptoms: dict[str, list[Incident]] = {}
        """The incidents of each symptom, the most frequent symptom first."""
        for symptom, _ in Counter(each.symptom for each in self.incidents).most_common():
            self.symptoms[symptom] = [each for each in self.incidents if each.symptom == symptom]

    def _read_history(self, path: Path) -> None:
        """Read a history, and collect its faults and the outcomes of its calls."""
        for line, call in recorded_lines(path):
            self._times.append(line.get("time", 0) / 1000)
            if call:
                self._note_end(line["line"], call, line)
            elif "format" in line:
                reports_expiry = line.get("generation") in {"G3", "G4"}
                self._hides_expiry = not reports_expiry and "retention" not in line
                self._has_program = line.get("generation") == "program"
            elif "invoke" in line and line["client"].startswith((MARKER, AUDITOR)):
                self._ending = self._ending or line["line"]
            elif "fault" in line:
                note_fault(self._faults, line)

    def _note_end(self, number: int, call: Fields, answer: Fields) -> None:
        """Note what a call's answer shows: a missing topic, a working node, or records read."""
        if answer.get("error") == NO_TOPIC:
            self._denials.append((number, call["node"]))
        elif answer.get("records") or ("ok" in answer and call["op"] == "produce"):
            self._served[call["node"]] = max(self._served[call["node"]], call["line"])
        for value in self._last_read.keys() & [each["value"] for each in answer.get("records", ())]:
            self._last_read[value] = number
            if call["client"].startswith(AUDITOR):
                self._audited[value].add(call["client"])

    def _diagnose(self, anomaly: Anomaly) -> Incident:
        """Return an anomaly with its symptom, and the time span in which it arose."""
        sends = anomaly.record.sends if anomaly.record else ()
        since = sends[0].spot.line if sends else anomaly.line
        until = anomaly.line
        symptom = str(anomaly.kind)
        last_read = self._last_read[anomaly.value]
        if anomaly.kind == "lost":
            symptom = SKIPPED if last_read else UNDELIVERED
            later = [each for each in anomaly.sightings.values() if each.spot.line > last_read]
            if (
                last_read
                and anomaly.value not in self._audited
                and any(map(_is_by_final_reader, later))
            ):
                symptom, since, until = GONE, last_read, min(each.spot.line for each in later)
        times = self._times[min(since, until)], self._times[until]
        return Incident(anomaly, symptom, *times, self._wrong_nodes(anomaly))

    def _wrong_nodes(self, anomaly: Anomaly) -> list[str]:
        """Return the nodes whose auditors saw an anomaly, if another read the record rightly."""
        wrong = [seen.reader for seen in anomaly.sightings.values() if _is_by_final_reader(seen)]
        if self._audited.get(anomaly.value, set()) <= {reader.name for reader in wrong}:
            return []
        return sorted({reader.node for reader in wrong if reader.node})

    @property
    def losses(self) -> dict[str, int]:
        """The number of lost records with each symptom."""
        return {each: len(self.symptoms.get(each, ())) for each in LOSSES}

    @cached_property
    def cause(self) -> str:
        """The likeliest cause of the run's failure; empty if the history suggests none."""
        # A node may deny a topic for a moment, when the topic is new or the node has restarted.
        lasting = [(at, node) for at, node in self._denials if at > self._served[node]]
        if nodes := sorted({node for at, node in lasting if 0 < self._ending < at}):
            served = max(self._served[each] for each in nodes)
            line = min(at for at, node in lasting if node in nodes and at > served)
            seconds = self._times[line]
            said = f"the topic was forgotten by {', '.join(nodes)}: the answer is {NO_TOPIC}"
            said += f" from second {seconds:.1f} (line {line}) to the end"
            before = [each for each in self._faults if each.began <= seconds][-1:]
            return said + "".join(
                f"; the last fault before that is {each.name} {each.node}" for each in before
            )
        if self._looks_like_expiry():
            # A broker without persistence also loses just its oldest records when it restarts.
            if self._has_program and self._faults:
                return f"{WIPED} ({self._faults_during(self.symptoms[GONE])}); {OR_EXPIRED}"
            return EXPIRY
        # Only the first symptom, which is the most frequent, is reported.
        for symptom, same in self.symptoms.items():
            first = min(each.seconds for each in same)
            said = f"{CAUSES[symptom]} ({len(same):,} {symptom}, from second {first:.1f} on)"
            if all(each.wrong_nodes for each in same):
                nodes = sorted({node for each in same for node in each.wrong_nodes})
                said += f"; {_only_through(nodes)}"
            return f"{said}; {self._faults_during(same)}" if self._faults else said
        return ""

    def _looks_like_expiry(self) -> bool:
        """Return whether records that were read are gone, and retention explains every anomaly."""
        if not self._hides_expiry or GONE not in self.symptoms:
            return False
        events = (
            (line, replace(event, retention="unreported") if isinstance(event, Promise) else event)
            for line, event in read_events(self._path)
        )
        return not judge_history(events).anomalies

    def _faults_during(self, same: Sequence[Incident]) -> str:
        """Return a phrase that names the faults which were most often on during these incidents."""
        counts: Counter[str] = Counter()
        for incident in same:
            during = (
                fault.name
                for fault in self._faults
                if fault.overlaps(incident.since, incident.until)
            )
            counts.update(dict.fromkeys(during, 1))
        commonest = counts.most_common(SUSPECTS)
        most = (f"{name} for {n:,} of the {len(same):,}" for name, n in commonest)
        return f"faults at the time: {', '.join(most) or 'none'}"


def _only_through(nodes: Sequence[str]) -> str:
    return f"the final reads show this only through {listed(nodes)}"


def _is_by_final_reader(seen: Sighting) -> bool:
    """Return whether an anomaly was seen by a reader that reread the topic at the run's end."""
    return seen.reader.name.startswith(AUDITOR)
