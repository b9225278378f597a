"""Formats a run as SARIF 2.1.0, with a SARIF rule per spec rule and a result per cause.

It also meets GitHub's extra requirements. Every rule has three descriptions. Every result has the
fingerprint that GitHub reads, and a location in a file of the repository, without which GitHub
drops it.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from importlib.metadata import version
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple
from urllib.parse import quote

from malachi_model.checker.conform.frontend.formats.terminal import ending_lines, untested_lines
from malachi_model.checker.conform.frontend.results.causes import FailureGroup
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.support.verdicts import Conclusion
from malachi_model.checker.support.wording import escape_text
from malachi_model.spec.clauses import clause_of

FORMAT = "https://json.schemastore.org/sarif-2.1.0.json"
MOST = 5_000
"""The most results of a run that GitHub shows; it rejects a run with more than 25,000."""
UNEXPECTED = "known/passes"
NOT_TESTED = "unsupported"
HARM = "fail/harm"
NAMED = 20
"""The most scenarios that are listed for one cause."""
RULES: Mapping[str, tuple[str, str]] = MappingProxyType(
    {
        "fail/reply": (
            "Mismatch in a reply",
            "The frontend's reply to a call is not allowed by any rule.",
        ),
        "fail/effect": (
            "Mismatch in an effect",
            "The frontend makes a request that the specification does not expect.",
        ),
        "fail/state": (
            "Mismatch in the state",
            "The frontend's state after a call is not allowed by any rule.",
        ),
        "fail/crash": ("A call crashes", "The broker raises where the reference answers."),
        "unsupported": ("Not tested", "The adapter lacks a call that the scenario makes."),
        "error/exit": ("The adapter ended", "The adapter exited in the middle of a scenario."),
        "error/timeout": ("No answer in time", "The adapter did not answer within its time."),
        "error/protocol": ("No message", "The adapter sent what the protocol does not have."),
        "flaky": (
            "Not the same twice",
            "The scenario had a different result when it was run again.",
        ),
        "inconclusive": (
            "Undecided",
            "The test could not decide whether the frontend follows the rules.",
        ),
        HARM: ("The search fails", "A search of the machine with the frontend finds a violation."),
        UNEXPECTED: ("A known failure passes", "Take the scenario off the list of known failures."),
    }
)
"""The title and description of each SARIF rule that is not a spec rule."""


def sarif_report(summary: Summary, conclusion: Conclusion) -> str:
    """Return the SARIF report of a run as JSON text, with at most `MOST` causes of failure."""
    alerts = list(_alerts(summary))
    rules = sorted({alert.rule_id for alert in alerts})
    described = [sarif_rule(name) for name in rules]
    driver = {"name": "malachi-model", "version": version("malachi-model"), "rules": described}
    run = {
        "tool": {"driver": driver},
        "invocations": [sarif_invocation(summary, conclusion)],
        "results": [sarif_result(alert, rules) for alert in alerts],
        "properties": {
            "implementation": summary.implementation,
            "claim": summary.claim,
            "conclusion": conclusion.as_json(),
        },
    }
    return json.dumps({"$schema": FORMAT, "version": "2.1.0", "runs": [run]}, indent=1) + "\n"


def message(text: str) -> dict[str, str]:
    """Return a text as a SARIF message, in which a single brace would begin a placeholder."""
    return {"text": escape_text(text).replace("{", "{{").replace("}", "}}")}


def sarif_invocation(summary: Summary, conclusion: Conclusion) -> dict[str, object]:
    """Return the SARIF invocation: how the run ended, and any interruption or omitted results."""
    left_out = len(summary.causes) - MOST
    notified = []
    if summary.interruption:
        notified.append({"level": "error", "message": message(summary.stop_message)})
    if left_out > 0:
        text = f"{left_out:,} more results are left out"
        notified.append({"level": "warning", "message": message(text)})
    if summary.bad_endings:
        text = "\n".join(ending_lines(summary.bad_endings))
        notified.append({"level": "error", "message": message(text)})
    ended = {"executionSuccessful": summary.is_whole, "exitCode": int(conclusion.exit_code)}
    return {**ended, **({"toolExecutionNotifications": notified} if notified else {})}


def rule_id_of(group: FailureGroup) -> str:
    """Return the id of the SARIF rule for a group of failures, which is usually its spec rule."""
    checked = group.first.weighed
    if checked.known and checked.result.outcome == "pass":
        return UNEXPECTED
    return group.rule_id or checked.result.outcome


def sarif_rule(name: str) -> dict[str, object]:
    """Return the SARIF rule for a spec rule id or an outcome."""
    if name in RULES:
        title, sentence = RULES[name]
        why = ""
    else:
        spec_rule = clause_of(name)
        title, sentence, why = spec_rule.title, spec_rule.sentence, spec_rule.why
    shown = f"`malachi-model spec {name}` shows its code and its tests." if why else ""
    paragraphs = [each for each in (sentence, why, shown) if each]
    return {
        "id": name,
        "shortDescription": message(title),
        "fullDescription": message(sentence),
        "help": message("\n\n".join(paragraphs)),
    }


class Alert(NamedTuple):
    """What becomes one entry of SARIF's `results`."""

    rule_id: str
    text: str
    identity: str
    """What is the same for this alert in a later run."""
    location: dict[str, object]


def _alerts(summary: Summary) -> Iterator[Alert]:
    """Each is located at its smallest scenario, or else at the configuration or the adapter."""

    def located(kind: str, name: str, path: Path | None = None) -> dict[str, object]:
        place = physical_location(filter(None, (path, *summary.files)))
        return {**place, "logicalLocations": [{"fullyQualifiedName": name, "kind": kind}]}

    if harm := summary.search.violation:
        lines = [f"{harm.name}: {harm.reason}.", *summary.search.report_lines(is_verbose=False)]
        yield Alert(HARM, "\n".join(lines), harm.reason, located("budget", harm.name))
    for group in summary.causes[:MOST]:
        scenario = group.first.weighed.result.scenario
        place = located("scenario", scenario.id, scenario.path)
        yield Alert(rule_id_of(group), cause_message(group, summary), group.title, place)
    if untested := "; ".join(untested_lines(summary)):
        yield Alert(NOT_TESTED, untested, NOT_TESTED, physical_location(summary.files))


def sarif_result(alert: Alert, rules: list[str]) -> dict[str, object]:
    """Return an entry of SARIF's `results`."""
    return {
        "ruleId": alert.rule_id,
        "ruleIndex": rules.index(alert.rule_id),
        "level": "warning" if alert.identity == NOT_TESTED else "error",
        "message": message(alert.text),
        **({"locations": [alert.location]} if alert.location else {}),
        "partialFingerprints": fingerprints(alert.identity),
    }


def cause_message(group: FailureGroup, summary: Summary) -> str:
    """Return the message of a SARIF result. GitHub may show only its first sentence."""
    more = len(group.shown) - NAMED
    names = [each.id for each in group.shown[:NAMED]] + ([f"{more:,} more"] if more > 0 else [])
    details = group.lines(summary.rerun)
    lines = [f"{group.title}.", *details, f"Shown by {', '.join(names)}"]
    return "\n".join(lines)


def fingerprints(name: str) -> dict[str, str]:
    """Return the SARIF `partialFingerprints`, by which GitHub recognises a result in later runs.

    GitHub reads only the line hash. All results of a run may be on one line, so the description of
    the failure is hashed instead of the line.
    """
    hashed = sha256(name.encode(errors="backslashreplace")).hexdigest()[:16]
    return {"primaryLocationLineHash": f"{hashed}:1", "cause": name}


def physical_location(paths: Iterable[Path]) -> dict[str, object]:
    """Return the SARIF location of the first of these files that is in the repository, if any."""
    for path in paths:
        real, root = path.resolve(), repository_root(Path.cwd())
        if real.is_file() and real.is_relative_to(root):
            uri = quote(real.relative_to(root).as_posix())
            place = {"artifactLocation": {"uri": uri}, "region": first_line_region(path)}
            return {"physicalLocation": place}
    return {}


def repository_root(folder: Path) -> Path:
    """Return the root of the repository that contains a folder, or else the folder itself."""
    real = folder.resolve()
    return next((each for each in (real, *real.parents) if (each / ".git").exists()), real)


def first_line_region(path: Path) -> dict[str, int]:
    """Read a file's first line, and return the SARIF region that spans it."""
    with path.open("rb") as file:
        length = len(file.readline(1 << 16).decode(errors="replace").rstrip("\r\n"))
    return {"startLine": 1, "startColumn": 1, "endLine": 1, "endColumn": length + 1}
