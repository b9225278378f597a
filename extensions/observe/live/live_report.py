"""Formats the result of `conform live` as text, JSON, JUnit, Markdown and GitHub annotations."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import get_args

from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.ci_formats import Case, Failure, escape, github_annotation
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import Conclusion, conclude
from malachi_model.checker.support.wording import escape_text, wrapped
from malachi_model.extensions.observe.histories import history_report
from malachi_model.extensions.observe.histories.anomalies import ADVICE, HistoryVerdict, Kind
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.native import read_events
from malachi_model.extensions.observe.live.diagnosis import UNDELIVERED, Diagnosis, Incident
from malachi_model.extensions.observe.live.fault_evidence import FaultEvidence, find_evidence
from malachi_model.extensions.observe.live.live_checklist import INTERRUPTED, run_checklist
from malachi_model.extensions.observe.live.live_run import RunFacts

RESULTS = {
    **history_report.RESULTS,
    Exit.USAGE: "not carried out as asked",
    Exit.UNFINISHED: "interrupted",
}
SHOWN = 2
"""The most anomalies with one symptom that the text report lists. The HTML report lists more."""
WIDTH = 100
PROMISES: dict[Kind, str] = {
    "lost": "no acknowledged record is lost",
    "duplicated": "no record is delivered twice",
    "reordered": "the records of a key are delivered in order",
    "phantom": "only what was sent is delivered",
    "position": "a group is answered a position that it committed",
}


@dataclass(frozen=True, slots=True)
class LiveResult:
    """A finished run of `conform live`, with the verdict on its client history."""

    ran: RunFacts
    verdict: HistoryVerdict
    diagnosis: Diagnosis
    history: Path
    page: Path
    demo: str = ""
    """A description of the demo cluster; empty if a real cluster was tested."""
    evidence: Sequence[FaultEvidence] = ()
    """What shows that each fault happened. A scenario checks its faults itself."""

    @property
    def conclusion(self) -> Conclusion:
        """The verdict on the run."""
        return conclude(run_checklist(self.ran, self.verdict, self.evidence, self.page, self.demo))

    @property
    def headline(self) -> str:
        """Return the verdict in a few words, such as `2 lost` or `no anomaly`."""
        counts = Counter(each.kind for each in self.verdict.anomalies)
        return history_report.format_counts(counts) or RESULTS[self.conclusion.exit_code]

    @property
    def setting(self) -> str:
        """A line that describes the tested cluster, the seed and the faults."""
        run = self.ran
        where = self.demo or ", ".join(run.nodes)
        faults = [f"{count} {name}" for name, count in sorted(run.faults.items())]
        if failed := max(0, self.verdict.faults - sum(run.faults.values())):
            faults.append(f"{failed} whose command did not succeed")
        how = f"client protocol {run.generation}"
        if run.generation == "program":
            how = f"{run.broker} through a client program".lstrip()
        said = f"{where}, {how}, {run.seconds:.0f} s, seed {run.seed}"
        return f"{said}; faults: {', '.join(faults) or 'none'}"

    @property
    def caveats(self) -> list[str]:
        """The reasons why the run is incomplete, such as an interrupt."""
        interrupted = [INTERRUPTED] if self.ran.is_interrupted else []
        unproven = [
            f"the fault {each.name}: {each.gap}"
            for each in self.evidence
            if each.gap and each.is_required
        ]
        return [*interrupted, *(gap.reason for gap in self.ran.gaps), *unproven]

    @property
    def cause(self) -> str:
        """A line on the likeliest cause of the failure; empty if there is none."""
        cause = "" if self.conclusion.exit_code is Exit.OK else self.diagnosis.cause
        return cause and f"likeliest cause: {cause}"

    @property
    def doubts(self) -> list[str]:
        """All reasons, other than anomalies, why the run does not pass."""
        return [*self.ran.problems, *self.caveats, *self.verdict.undecided_reasons()]

    @property
    def summary(self) -> Iterator[str]:
        """Yield the summary lines: notes, counts of calls and records, and losses by symptom."""
        verdict, losses = self.verdict, self.diagnosis.losses
        yield from (*verdict.notes, *history_report.summary_lines(verdict))
        lost = losses[UNDELIVERED]
        if (others := verdict.acknowledged - verdict.confirmed - lost) > 0:
            said = f"{lost:,} lost, {others:,} undecided or in reported skips"
            yield f"{lost + others:,} acknowledged and not delivered: {said}"
        if total := sum(losses.values()):
            yield f"{total:,} lost: " + ", ".join(f"{n:,} {each}" for each, n in losses.items())
        yield from (each.summary for each in self.evidence)
        yield from self.ran.notes

    def describe(self, incident: Incident) -> str:
        """Return an anomaly as a sentence, without the name of the run's only topic."""
        return incident.text.replace(f" in {self.ran.topic}", "")

    @property
    def remains(self) -> str:
        """A note on the topic that the run leaves behind in the cluster; empty for a demo."""
        if self.ran.cluster_folder is not None:
            return f"the data and the logs of the nodes are left in {self.ran.cluster_folder}"
        left = f"the topic {self.ran.topic} is left behind: no request deletes a topic"
        return "" if self.demo else left


def judge_run(run: RunFacts, history: Path, demo: str = "") -> LiveResult:
    """Judge the history that a run has written. Its HTML page belongs next to it."""
    verdict = judge_history(read_events(history))
    # The run wrote the header itself, for a new topic, so there is nothing to correct in it.
    verdict.notes = [each for each in verdict.notes if not each.endswith(ADVICE)]
    diagnosis = Diagnosis(history, verdict.anomalies)
    evidence = []
    if run.has_fault_plan:
        evidence = find_evidence(history, run.witnesses, is_required=run.generation == "program")
    page = history.with_suffix(".html")
    return LiveResult(run, verdict, diagnosis, history, page, demo, evidence)


def anomaly_lines(result: LiveResult) -> Iterator[str]:
    """Yield a line for each of the first anomalies with each symptom, and count the rest."""
    for incidents in result.diagnosis.symptoms.values():
        for each in incidents[:SHOWN]:
            yield f"{each.anomaly.first.spot}: {each.title}: {result.describe(each)}"
        if len(incidents) > SHOWN:
            yield f"and {len(incidents) - SHOWN:,} more {incidents[0].title}"


def report_lines(result: LiveResult) -> Iterator[str]:
    """Yield the text report up to the verdict. The first lines say why the run does not pass."""
    yield from filter(None, [result.cause, *result.doubts, result.setting])
    yield from anomaly_lines(result)
    yield from filter(None, [*result.summary, result.remains])
    yield f"history: {result.history}"
    yield f"page: {result.page}"


def wrap_line(line: str) -> list[str]:
    """Wrap a line of the text report if it describes an anomaly or its cause."""
    if not line.startswith(("line ", "likeliest ")):
        return [line]
    # GitHub takes a line that starts with `::` for a command, and a record may contain that.
    glued = line.replace(" ::", "\0::")
    return [each.replace("\0", " ") for each in wrapped(glued, "  ", WIDTH)]


def json_report(result: LiveResult) -> dict[str, object]:
    """Return the report on a run of `conform live` as a JSON object."""
    run = result.ran
    return {
        "result": RESULTS[result.conclusion.exit_code],
        "topic": run.topic,
        "generation": run.generation,
        "nodes": run.nodes,
        "seed": run.seed,
        "seconds": round(run.seconds, 3),
        "faults": run.faults,
        "cause": result.diagnosis.cause if result.cause else None,
        "losses": result.diagnosis.losses,
        "undecided": result.caveats,
        "problems": run.problems,
        "evidence": {each.name: _evidence_json(each) for each in result.evidence},
        **(_program_fields(result) if run.generation == "program" else {}),
        "history": str(result.history),
        "page": str(result.page),
        "judged": {
            "schema": "malachi-model/conform-history/1",
            **history_report.json_report(result.verdict),
        },
    }


def _evidence_json(evidence: FaultEvidence) -> dict[str, object]:
    return {
        "confirmed": evidence.confirmed,
        "acknowledged_before": evidence.at_risk,
        "injections": [
            {
                "node": injection.node,
                "from": round(injection.since, 3),
                "to": round(injection.until, 3),
                "confirmed": injection.is_confirmed,
                "calls_began": injection.calls_began,
                "calls_acknowledged": injection.calls_acknowledged,
                "writes_acknowledged": injection.writes_acknowledged,
            }
            for injection in evidence.injections
        ],
    }


def _program_fields(result: LiveResult) -> dict[str, object]:
    """Return the fields that only the JSON report on a run with a client program has."""
    return {
        "broker": result.ran.broker or None,
        "notes": result.ran.notes,
        "not_tested": result.ran.not_tested,
    }


def junit_report(result: LiveResult) -> str:
    """Return JUnit XML with a test for each kind of anomaly, and one for the run itself."""
    doubts = "; ".join([*result.caveats, *result.verdict.undecided_reasons()])
    errors = [Failure(each, "error/run") for each in result.ran.problems]
    cases = [Case("the run is carried out", "live", errors, seconds=result.ran.seconds)]
    for kind in get_args(Kind):
        failures, skipped = [], None
        if found := [each for each in result.diagnosis.incidents if each.anomaly.kind == kind]:
            shown = (f"{it.anomaly.first.spot}: {it.text}" for it in found[: history_report.SHOWN])
            failures = [Failure(f"{len(found):,} {kind}", kind, "\n".join(shown))]
        elif doubts or errors:
            skipped = doubts or "the run was not carried out as asked"
        elif kind == "position" and not result.verdict.calls.get("committed"):
            skipped = "no request of this protocol asks for a position"
        cases.append(Case(PROMISES[kind], "live", failures, skipped))
    cases += [Case(name, "live", skipped="not tested") for name in result.ran.not_tested]
    facts = ("setting", result.setting), ("topic", result.ran.topic)
    return ci_formats.junit_report(result.conclusion, {"malachi-model conform live": cases}, *facts)


def markdown_report(result: LiveResult) -> str:
    """Return the text report as a Markdown list under a heading, for a CI job's summary."""
    items = (f"- {escape(each)}" for each in report_lines(result))
    return ci_formats.markdown_page(f"Live test: {result.headline}", result.conclusion, items)


def github_annotations(result: LiveResult) -> Iterator[str]:
    """Yield a GitHub Actions annotation for the cause, and for each anomaly up to a limit."""
    if result.cause:
        yield github_annotation(
            "error", escape_text(result.diagnosis.cause), title="likeliest cause"
        )
    for each in result.diagnosis.incidents[: ci_formats.ANNOTATIONS - 1]:
        yield github_annotation("error", escape_text(result.describe(each)), title=each.title)
    if result.conclusion.verdict == "UNDECIDED":
        yield github_annotation("warning", result.conclusion.lines[0], title="undecided")
