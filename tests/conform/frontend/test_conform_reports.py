"""The contents of the reports of a conformance run, in each format.

`summary()` has seven results: 0 passes, 1 has a wrong reply, 2 exits, 3 is unsupported, 4 is flaky,
5 is a known failure, and 6 is listed as one but passes. So 1, 2, 4 and 6 fail the run. The levels
go from "L0" (only the form of messages) over "L1" (replies) to "L3" (requests and state too).
"""

import json
import re
from dataclasses import replace
from datetime import date
from html.parser import HTMLParser
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.mismatches import (
    OUTCOMES,
    CallMismatch,
    Outcome,
)
from malachi_model.checker.conform.frontend.formats import (
    event_stream,
    junit,
    markdown,
    page,
    sarif,
    terminal,
)
from malachi_model.checker.conform.frontend.formats.terminal import missing_calls_phrase
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.frontend.results.claims import claim_in_words
from malachi_model.checker.conform.frontend.results.known_failures import (
    CheckedResult,
    KnownFailure,
    compare_with_known,
)
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.conform.stages.judge import judge
from malachi_model.checker.conform.transport.channel import Line
from malachi_model.checker.support.exits import Exit
from tests.support.adapters.conformance import SERVE

HOSTILE = "<script>alert(1)</script> ]]> & \x00\x1b[31m | `x` \n::error::"
LINES: tuple[Line, ...] = (("<", {"type": "reply", "id": 1, "value": HOSTILE}),)
DAY = date(2026, 1, 1)
VOID = {"meta", "br"}


def result(at: int, outcome: Outcome, rule_id: str = "ROL-6", note: str = "") -> ScenarioResult:
    """A made-up result with this outcome, for the shipped scenario at index `at`."""
    is_counterexample = outcome.startswith(("fail/", "error/"))
    mismatch = (
        CallMismatch(outcome, 0, "f1", "read", HOSTILE, rule_id) if is_counterexample else None
    )
    return ScenarioResult(
        shipped_scenarios()[at], outcome, "L3", 2, mismatch, note=note, lines=LINES
    )


def judged(run):
    return run, judge(run)


def summary(*, is_whole: bool = True) -> Summary:
    """A made-up run with passes, failures and known failures, and with text that needs escaping."""
    known = {
        shipped_scenarios()[5].id: KnownFailure(
            shipped_scenarios()[5].id, "fail/reply read", "why", "12", date(2999, 1, 1)
        ),
        shipped_scenarios()[6].id: KnownFailure(
            shipped_scenarios()[6].id, "fail/reply read", "why", "12", date(2999, 1, 1)
        ),
    }
    found = (
        result(0, "pass"),
        result(1, "fail/reply"),
        result(2, "error/exit", ""),
        result(3, "unsupported", note=HOSTILE),
        result(4, "flaky", note="once pass"),
        result(5, "fail/reply"),
        result(6, "pass"),
    )
    weighed = tuple(compare_with_known(each, known, DAY) for each in found)
    return Summary(HOSTILE, "L3", Rerun(), weighed, is_whole, unplayed=0 if is_whole else 5)


def test_a_junit_file_has_correct_counts_and_the_required_attributes(
    tmp_path: Path,
) -> None:
    junit.write_junit(*judged(summary()), tmp_path / "junit")

    suites = ET.parse(tmp_path / "junit").getroot()  # noqa: S314 # our own file
    suite, _verdict = suites
    assert (suites.tag, suite.tag) == ("testsuites", "testsuite")
    assert [each.tag for each in suite] == ["properties", *["testcase"] * 7]
    counted = {name: suite.attrib[name] for name in ("tests", "failures", "errors", "skipped")}
    assert counted == {"tests": "7", "failures": "3", "errors": "1", "skipped": "2"}
    for case in suite.iter("testcase"):
        assert case.attrib.keys() == {"name", "classname", "time"}
        assert len(case) <= 1
        for entry in case:
            assert entry.tag in {"failure", "error", "skipped"}
            assert entry.attrib["message"]
            assert entry.tag == "skipped" or entry.attrib["type"]
    properties = {each.attrib["name"]: each.attrib["value"] for each in suite.iter("property")}
    assert properties["claim"] == summary().claim
    assert properties["whole"] == "true"


def test_every_report_tells_that_a_run_was_interrupted_and_claims_no_more_than_a_part(
    tmp_path: Path,
    golden,
) -> None:
    lines = terminal.report_lines(summary(is_whole=False))
    # The line which says that 7 of 12 scenarios were played.
    (said,) = [line for line in lines if re.fullmatch(r"\D+7\D+12\D+", line)]
    golden("conform run", said)
    for is_whole in (False, True):
        told = summary(is_whole=is_whole)
        junit.write_junit(*judged(told), tmp_path / "junit")
        log = json.loads(sarif.sarif_report(*judged(told)))["runs"][0]
        texts = (
            "\n".join(terminal.report_lines(told)),
            markdown.markdown_report(*judged(told)),
            page.html_report(*judged(told)),
            (tmp_path / "junit").read_text(),
            json.dumps(log["invocations"]),
        )
        claims = (
            told.claim,
            event_stream.footer_event(*judged(told))["claim"],
            log["properties"]["claim"],
        )

        assert [said in text for text in texts] == [not is_whole] * len(texts)
        assert [str(each).startswith("partial (") for each in claims] == [not is_whole] * 3
        assert event_stream.footer_event(*judged(told))["unplayed"] == (0 if is_whole else 5)


def test_a_sarif_file_has_what_the_standard_and_github_require() -> None:
    log = json.loads(sarif.sarif_report(*judged(summary(is_whole=False))))

    assert log["version"] == "2.1.0"
    (only,) = log["runs"]
    assert only["tool"]["driver"]["name"] == "malachi-model"
    rules = only["tool"]["driver"]["rules"]
    assert [each["id"] for each in rules] == sorted({each["id"] for each in rules})
    (invocation,) = only["invocations"]
    assert invocation["executionSuccessful"] is False
    assert invocation["exitCode"] == Exit.BROKEN
    assert [(each["ruleId"], each["level"]) for each in only["results"]] == [
        ("ROL-6", "error"),
        ("error/exit", "error"),
        ("flaky", "error"),
        ("known/passes", "error"),
        ("unsupported", "warning"),
    ]
    for each in only["results"]:
        assert rules[each["ruleIndex"]]["id"] == each["ruleId"]
        assert each["message"]["text"]
        assert re.fullmatch(
            "[0-9a-f]{16}:1", each["partialFingerprints"]["primaryLocationLineHash"]
        )
    hashes = {each["partialFingerprints"]["primaryLocationLineHash"] for each in only["results"]}
    assert len(hashes) == len(only["results"])
    for rule in rules:
        texts = (rule["shortDescription"], rule["fullDescription"], rule["help"])
        assert all(0 < len(each["text"]) <= 1024 for each in texts[:2])
        assert texts[2]["text"]


def test_every_outcome_that_may_be_wrong_has_a_rule_of_sarif() -> None:
    assert {*OUTCOMES, sarif.UNEXPECTED, sarif.HARM} - {"pass"} == sarif.RULES.keys()


def test_a_result_of_sarif_lies_in_a_file_of_the_repository(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """GitHub shows a result only if it names a file, by its path from the repository's root.

    Of `files`, only the adapter both exists and is inside the repository. A scenario that has a
    file of its own is reported there instead.
    """
    root, folder = tmp_path / "root", tmp_path / "root" / "my port"
    folder.mkdir(parents=True)
    (root / ".git").mkdir()
    monkeypatch.chdir(folder)
    for path in (tmp_path / "outside.toml", folder / "adapter 1.py", folder / "case.toml"):
        path.write_text("first\nsecond\n")
    files = (Path("../../outside.toml"), Path("gone.toml"), Path("adapter 1.py"))
    found = compare_with_known(result(1, "fail/reply"), {}, DAY)
    scenario = replace(found.result.scenario, path=Path("case.toml"))
    written = replace(found, result=replace(found.result, scenario=scenario))

    def place(*weighed: CheckedResult) -> list[object]:
        log = json.loads(
            sarif.sarif_report(*judged(Summary("it", "L3", Rerun(), weighed, files=files)))
        )
        places = [each["locations"][0] for each in log["runs"][0]["results"]]
        assert len(places) == 1
        return [each["physicalLocation"] for each in places]

    region = {"startLine": 1, "startColumn": 1, "endLine": 1, "endColumn": 6}
    for each, uri in ((found, "my%20port/adapter%201.py"), (written, "my%20port/case.toml")):
        assert place(each) == [{"artifactLocation": {"uri": uri}, "region": region}]


class Page(HTMLParser):
    """Collects the unclosed tags, the links and the tag names of an HTML page."""

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.seen: set[str] = set()
        self.links: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        """An element begins."""
        self.seen.add(tag)
        self.links += [value or "" for name, value in attrs if name in {"src", "href"}]
        if tag not in VOID:
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        """An element ends."""
        assert self.open.pop() == tag


def test_the_html_report_is_self_contained_and_escapes_adapter_output() -> None:
    written = Page()

    written.feed(page.html_report(*judged(summary())))

    assert written.open == []
    assert written.links
    assert all(each.startswith("#") for each in written.links)
    assert "script" not in written.seen


def test_the_terminal_report_details_failures_and_only_counts_unsupported_scenarios(golden) -> None:
    short = list(terminal.report_lines(summary()))
    whole = list(terminal.report_lines(summary(), is_verbose=True))

    name = shipped_scenarios()[3].id
    assert not any(line.startswith(name) for line in short)
    assert any(line.startswith(f"{name}: unsupported") for line in whole)
    heading = short.index("4 failures, with 4 different causes (-v shows each scenario in full):")
    assert short[heading - 1].startswith("level reached: ")
    assert all("See it again: " in lines[-1] for lines in (short, whole)), "it ends with a failure"
    assert [
        line for line in short if line.startswith(f"{shipped_scenarios()[1].id}: fail/reply")
    ] == []
    assert (
        len([line for line in whole if line.startswith(f"{shipped_scenarios()[1].id}: fail/reply")])
        == 1
    )
    golden("conform run", short)
    others = "2 fail/reply, 1 unsupported, 1 error/exit, 1 flaky"
    assert f"  profile cache: 2 of 7 pass, {others}; reaches L3" in short


@pytest.mark.parametrize(("found", "is_told"), [("ROL-25", True), ("ROL-26", False), ("", False)])
def test_a_failure_also_cites_the_rule_of_its_scenario_if_it_breaks_another_rule(
    found: str, is_told: bool, golden
) -> None:
    at = next(
        number
        for number, each in enumerate(shipped_scenarios())
        if each.id == "roll-a-late-answer-is-dropped"
    )
    assert shipped_scenarios()[at].rule_ids == ("ROL-26",)

    told = [*terminal.failure_lines(compare_with_known(result(at, "fail/reply", found), {}, DAY))]

    of_the_scenario = [line for line in told if re.match(r"  \w.* ROL-26: ", line)]
    assert bool(of_the_scenario) is is_told
    golden("conform run", of_the_scenario)


def test_many_missing_calls_are_summarised_by_profile() -> None:
    calls = tuple(name for name, one in OPERATIONS.items() if one.profile in {"heal", "cache"})
    lacking = replace(result(0, "unsupported"), missing=calls, lacks=("cache", "heal"))

    assert missing_calls_phrase([lacking]) == "7 calls of heal, cache"
    two = ", ".join(sorted(calls[:2]))
    assert missing_calls_phrase([replace(lacking, missing=calls[:2])]) == f"the calls {two}"


def test_adapter_output_cannot_break_the_markdown_table() -> None:
    lines = markdown.markdown_report(*judged(summary())).splitlines()

    rows = [line for line in lines if line.startswith("| ")]
    # Two rows of heading and four causes, each with four cells.
    assert len(rows) == 2 + 4
    assert all(line.replace("\\|", "").count("|") == 5 for line in rows)
    assert not any(line.startswith("::") for line in lines)


@pytest.mark.long
def test_a_page_of_markdown_is_no_larger_than_github_takes_and_counts_what_it_leaves_out(
    golden,
) -> None:
    """A summary of more than 1,024 KiB is not shown at all."""
    failed = result(1, "fail/reply")
    assert failed.mismatch is not None
    several = [
        compare_with_known(
            replace(failed, mismatch=replace(failed.mismatch, op=f"é|{at}" * 100)), {}, DAY
        )
        for at in range(3_001)
    ]

    text = markdown.markdown_report(*judged(Summary("it", "L3", Rerun(), tuple(several))))

    size = len(text.encode())
    assert 1_020 * 1_024 < size <= 1_024 * 1_024
    rows = [line for line in text.splitlines() if line.startswith("| ")][2:]
    golden("conform run", text.splitlines()[-1], f"{3_001 - len(rows):,}")


def test_adapter_output_cannot_inject_github_annotations() -> None:
    lines = list(markdown.github_annotations(summary()))

    assert [line.split()[0] for line in lines] == [
        *["::error"] * 4,
        "::warning",
    ]
    assert not any("\n" in line or "\r" in line for line in lines)


def streamed(path: Path, run: Summary) -> Path:
    """Write the events file of a run with its results in reverse order, and return the path."""
    stream = event_stream.Writer(path, run.implementation, run.level)
    for place in reversed(range(len(run.weighed))):
        stream.add(place, run.weighed[place])
    stream.finish(*judged(run))
    return path


def test_a_stream_of_events_reads_back(tmp_path: Path) -> None:
    stream = event_stream.read_events(streamed(tmp_path / "events", summary()))

    assert len(stream.results) == 7
    assert stream.footer["exit"] == Exit.BROKEN


@pytest.mark.parametrize(
    ("dropped", "added"),
    [
        (-1, ""),
        (3, ""),
        (None, '{"event": "result"}'),
        (None, "[]"),
        (None, "{"),
    ],
)
def test_a_malformed_events_file_is_refused_in_one_line(
    tmp_path: Path, dropped: int | None, added: str, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The file lacks its footer (-1) or a result (3), or has an invalid line added."""
    path = streamed(tmp_path / "events", summary())
    lines = path.read_text().splitlines()
    if dropped is not None:
        del lines[dropped]
    if added:
        lines.insert(2, added)
    path.write_text("\n".join(lines) + "\n")

    assert run(["conform", "diff", str(path), str(path)]) == Exit.USAGE

    error = capsys.readouterr().err
    golden("conform diff", error)
    assert error.count("\n") == 1


def test_diff_lists_added_removed_and_changed_results(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def saved(name: str, *results: ScenarioResult) -> str:
        weighed = tuple(compare_with_known(each, {}, DAY) for each in results)
        return str(streamed(tmp_path / name, Summary("it", "L3", Rerun(), weighed)))

    before = saved("before", result(0, "pass"), result(1, "fail/reply"), result(2, "pass"))
    after = saved("after", result(0, "pass"), result(1, "fail/state"), result(3, "pass"))

    assert run(["conform", "diff", before, after]) == Exit.BROKEN
    said = capsys.readouterr().out.splitlines()
    ids = [each.id for each in shipped_scenarios()]
    assert said[:3] == [
        f"{ids[1]}: fail/reply read -> fail/state read",
        f"{ids[2]}: pass -> (absent)",
        f"{ids[3]}: (absent) -> pass",
    ]


def test_a_list_with_a_known_failure_that_has_expired_is_no_success(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    entry = '[[known]]\nid = "{id}"\nsignature = "s"\nreason = "r"\nissue = "1"\nuntil = {until}\n'
    path = tmp_path / "known.toml"
    path.write_text(entry.format(id="a", until="2999-01-01"))
    assert run(["conform", "known", str(path)]) == Exit.OK

    path.write_text(path.read_text() + entry.format(id="b", until="2020-01-01"))

    assert run(["conform", "known", str(path)]) == Exit.BROKEN
    said = capsys.readouterr().out
    golden("conform known", said)


@pytest.mark.parametrize(
    ("claim", "words"),
    [
        ("nothing", "none"),
        ("L3 core+plan; L0 roll", "L3 in core, plan; L0 in roll"),
        (
            "L1 core (of a selection: 4 of the 61 scenarios that ship)",
            (
                "L1 in core (a partial test: 4 of the 61 standard scenarios of the passed"
                " profiles ran)"
            ),
        ),
        (
            "partial (L2 core of what was played)",
            "unknown, as the run did not finish (until then: L2 in core)",
        ),
        ("a form of a later release", "a form of a later release"),
    ],
)
def test_each_claim_that_the_releases_stored_is_put_in_words(claim, words):
    assert claim_in_words(claim) == words


@pytest.mark.long
def test_a_profile_that_stays_at_l0_names_a_scenario_that_fails_at_l1(capsys):
    """The seeded defect D09 first shows in the state.

    The report points to its later wrong reply.
    """
    scenario = "roll-the-counter-is-set-back"
    served = ["--", *SERVE, "--wrong=D09"]

    def printed(*options):
        run(["conform", "run", "--only", scenario, *options, *served])
        return capsys.readouterr().out

    said = printed()
    assert "1 fail/state; reaches L0" in said
    assert (
        f"only L0 in roll, because of a wrong reply in {scenario} (see it with --level L1)" in said
    )
    assert f"{scenario}: fail/reply" in printed("--level", "L1")
    assert "only L0 was tested" in printed("--level", "L0")
