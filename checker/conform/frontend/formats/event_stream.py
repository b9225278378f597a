"""Writes and reads a run as a stream of events: one JSON object per line, then a footer.

A stream without a footer was cut off, and does not say how the run ended. Results are written as
they arrive, so a run that is killed still leaves the results that it had.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TextIO

from malachi_model.checker.conform.frontend.results.causes import UNDETERMINED
from malachi_model.checker.conform.frontend.results.known_failures import CheckedResult
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.conform.frontend.scenarios.exhaustive import LeftOut
from malachi_model.checker.report.malachi.runs.protocol_titles import release_title
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_json_lines
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Failed,
    Item,
    Passed,
    Untested,
    protocol_title,
)
from malachi_model.checker.support.wording import counted, listed
from malachi_model.reference.releases import OLDEST

SCHEMA = "malachi-model/conform-events/1"
RESULT = ("id", "outcome", "signature")
"""The fields of a result by which two runs are compared."""


@dataclass(frozen=True, slots=True)
class RunEvents:
    """The content of a complete event stream."""

    results: dict[str, dict[str, Any]]
    footer: dict[str, Any]
    implementation: str = ""

    @property
    def protocol(self) -> str:
        """The protocol that the run names. A stream without a conclusion names no repairs."""
        match self.footer:
            case {"conclusion": {"protocol": str(title)}, "release": _}:
                return title
            case {"conclusion": {"protocol": str(title)}}:  # from before there were releases
                return title.replace(protocol_title("present-day"), release_title(OLDEST).text)
            case _:
                return protocol_title("Malachi's")


class Writer:
    """Writes an event stream to a file: the header, the results in order, and the footer.

    A write error is raised only at the end, so that the run can continue without its stream.
    """

    def __init__(self, path: Path | None, implementation: str, level: str) -> None:
        self._held: dict[int, CheckedResult] = {}
        """Results that arrived out of order and wait for earlier ones, by index."""
        self._next = 0
        self._file: TextIO | None = None
        self._error: OSError | None = None
        header = {"event": "header", "schema": SCHEMA}
        with self._catching_errors():
            if path is not None:
                self._file = path.open("w", encoding="utf-8")
        self._write({**header, "implementation": implementation, "level": level})

    def add(self, index: int, checked: CheckedResult) -> None:
        """Write the result with index `index`, or hold it until all earlier ones are written."""
        self._held[index] = checked
        while (following := self._held.pop(self._next, None)) is not None:
            self._write(result_event(following))
            self._next += 1

    def finish(self, summary: Summary, conclusion: Conclusion) -> None:
        """Write the remaining events and close the file. Raises OSError if a write failed."""
        for index in sorted(self._held):
            self._write(result_event(self._held[index]))
        for scope in summary.exhausted:
            for each in scope.left_out:
                self._write(left_out_event(scope.scope, each))
        self._write(footer_event(summary, conclusion))
        self.close()
        if self._error is not None:
            raise self._error

    def close(self) -> None:
        """Close the file without writing anything more."""
        with self._catching_errors():
            if self._file is not None:
                self._file.close()

    def _write(self, event: dict[str, object]) -> None:
        """Write one event as a line, unless an earlier write has failed."""
        with self._catching_errors():
            if self._file is not None and self._error is None:
                self._file.write(json.dumps(event) + "\n")
                self._file.flush()

    @contextmanager
    def _catching_errors(self) -> Iterator[None]:
        """Suppress an OSError in the block, and keep the first one for `finish` to raise."""
        try:
            yield
        except OSError as error:
            self._error = self._error or error


def footer_event(summary: Summary, conclusion: Conclusion) -> dict[str, object]:
    """Return the footer event, which says how the run ended."""
    of_release: dict[str, object] = {}
    if summary.release:
        of_release = {"release": summary.release.version, "bugs_met": dict(summary.bugs_met)}
    return {
        "event": "footer",
        "whole": summary.is_whole,
        "results": len(summary.weighed),
        "unplayed": summary.unplayed,
        "counts": dict(summary.counts),
        "known": summary.known_count,
        **of_release,
        "claim": summary.claim,
        "exhausted": list(summary.scope_lines),
        "exit": int(conclusion.exit_code),
        "conclusion": conclusion.as_json(),
    }


def result_event(checked: CheckedResult) -> dict[str, object]:
    """Return the JSON object that reports one scenario's result in the event stream."""
    result = checked.result
    mismatch = result.mismatch
    return {
        "event": "result",
        "id": result.scenario.id,
        "outcome": result.outcome,
        "level": result.level,
        "calls": result.calls,
        "profiles": list(result.scenario.reported_profiles),
        "expected": checked.is_expected,
        "known": checked.known is not None,
        "note": result.note,
        "signature": "" if mismatch is None else mismatch.signature,
        "clause": "" if mismatch is None else mismatch.rule_id,
        "text": "" if mismatch is None else mismatch.text,
        "steps": len(result.steps),
    }


def left_out_event(scope: str, one: LeftOut) -> dict[str, object]:
    """Return the event that reports a scope's call that cannot be tested on this adapter."""
    return {
        "event": "left out",
        "scope": scope,
        "op": one.transition.op,
        "transition": one.transition.name,
        "reason": one.reason,
    }


def read_events(path: Path) -> RunEvents:
    """Read an event stream from a file. Raises CommandError if it is invalid or cut off."""
    try:
        events = [value for _, value, _ in read_json_lines(path)]
    except UnreadableError as error:
        if error.is_cut_off:
            raise CommandError(f"{path} was cut off in the middle of line {error.line}") from None
        raise CommandError(error.with_location(path)) from None
    if not events or not all(isinstance(each, dict) for each in events):
        raise CommandError(f"{path} holds no events")
    if events[0].get("schema") != SCHEMA:
        raise CommandError(f"{path} is not an event stream in the format {SCHEMA}")
    footer = events[-1]
    found = [each for each in events if each.get("event") == "result"]
    if not all(isinstance(each.get(name), str) for each in found for name in RESULT):
        raise CommandError(f"{path} has a result without {', '.join(RESULT)}")
    if footer.get("event") != "footer" or footer.get("results") != len(found):
        raise CommandError(f"{path} was cut off: it has no footer for its {len(found)} results")
    results = {each["id"]: each for each in found}
    if len(results) < len(found) or not isinstance(footer.get("claim"), str):
        raise CommandError(f"{path} names a scenario twice, or its footer has no `claim`")
    return RunEvents(results, footer, str(events[0].get("implementation", "")))


def difference_checklist(before: RunEvents, after: RunEvents) -> Checklist:
    """Return the checklist of `conform diff`, which asks whether each result is the same."""
    changes = list(changed_results(before, after))
    items: list[Item] = [*changes]
    for name, run in (("the earlier run", before), ("the later run", after)):
        if run.footer.get("whole") is False:
            items.append(Untested(name, "it was interrupted, so run it again"))
    unchanged = before.results.keys() - {change.name for change in changes}
    undecided = sum(before.results[name]["outcome"] in UNDETERMINED for name in unchanged)
    if alike := len(unchanged) - undecided:
        items.append(Passed("the unchanged results", alike, "scenario"))
    if undecided:
        name = counted(undecided, "scenario")
        items.append(Untested(name, "neither run has a result", is_optional=alike > 0))
    protocols = listed(sorted({before.protocol, after.protocol}))
    return Checklist(protocols, "no result has changed", items)


def changed_results(before: RunEvents, after: RunEvents) -> Iterator[Failed]:
    """Yield each scenario whose result differs between two runs."""
    for name in [*before.results, *(each for each in after.results if each not in before.results)]:
        old, new = before.results.get(name), after.results.get(name)
        was, now = result_text(old), result_text(new)
        if was != now:
            yield Failed(name, f"{was} -> {now}", "changed")


def count_decided_in_both(before: RunEvents, after: RunEvents) -> int:
    """Count the scenarios that have a definite result, pass or fail, in both runs."""
    old, new = (
        {name for name, each in stream.results.items() if each["outcome"] not in UNDETERMINED}
        for stream in (before, after)
    )
    return len(old & new)


def result_text(event: dict[str, Any] | None) -> str:
    """Return a result's failure signature, or else its outcome; `(absent)` for None."""
    return "(absent)" if event is None else str(event["signature"] or event["outcome"])
