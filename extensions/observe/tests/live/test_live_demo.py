"""`conform live --demo` over sockets and TLS, and the reports of a run.

The demo is a simulated cluster, and `--wrong` seeds a defect into it. G1 to G3 are generations of
its client protocol. `live` runs the command, and returns its exit code, output and error output.
Exit code 0 is a pass, 1 a failure, 2 bad input, and 3 undecided.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from itertools import combinations
from pathlib import Path
from tempfile import mkdtemp

import pytest
import tinyhtml5
import yaml
from junitparser import JUnitXml
from markdown_it import MarkdownIt

from extensions.observe.tests.support.live_clusters import MARKUP, history_in, live
from extensions.observe.tests.support.simulated_time import simulated_time
from malachi_model.checker.commands.main import run
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.native import read_events
from malachi_model.extensions.observe.live import live_report
from malachi_model.extensions.observe.live.fault_commands import read_plan
from malachi_model.extensions.observe.live.live_page import LETTER, SCREENS, fault_labels
from malachi_model.extensions.observe.live.timeline import FaultSpan
from tests.project.test_docs import BLOCK, ROOT, is_shown, typed
from tests.support.harness.sharing import folder_in_use, shared
from tests.support.outputs.schemas import validator

FAULTS = {"kill", "pause", "cut-off", "lose-messages", "split", "merge"}
FAILING = f"--demo --wrong D70 --seconds 1 --patience 0.3 --text '{MARKUP}'"


def demo(capsys, folder, *arguments):
    """Run the demo in simulated time, and return its exit code and its validated JSON report."""
    with simulated_time():
        code, out, _ = live(capsys, folder, "--demo", "--tls", "--format", "json", *arguments)
    report = json.loads(out)
    validator("conform-live").validate(report)
    validator("conform-history").validate(report["judged"])
    return code, report


@pytest.mark.long_except("G3")
@pytest.mark.slow_except("G3")
@pytest.mark.parametrize("generation", ["G1", "G3"])
def test_the_demo_passes_under_every_fault(generation, capsys, tmp_path):
    given = ("--generation", generation, "--seconds", "2", "--patience", "60")
    code, report = demo(capsys, tmp_path, *given)
    records, readings = report["judged"]["records"], report["judged"]["readings"]

    assert (code, report["generation"], set(report["faults"])) == (0, generation, FAULTS), report
    assert records["confirmed"] == records["acknowledged"] > 8
    assert readings["finished"] == readings["final"] == (5 if generation == "G1" else 3)
    assert all(map(validator("history").is_valid, history_in(tmp_path)))


@pytest.mark.long_except("D61-G3-duplicated")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("defect", "generation", "kind"),
    [
        ("D02", "G3", "lost"),
        ("D58", "G1", "lost"),
        ("D61", "G3", "duplicated"),
        ("D70", "G1", "lost"),
        ("D75", "G1", "lost"),
    ],
)
def test_a_defect_fails_the_run(defect, generation, kind, capsys, tmp_path):
    given = ("--wrong", defect, "--generation", generation, "--seconds", "2", "--patience", "0.5")
    code, report = demo(capsys, tmp_path, *given)
    kinds = [each["kind"] for each in report["judged"]["anomalies"]]
    records = report["judged"]["records"]

    assert code == 1
    assert kind in kinds
    assert sum(report["losses"].values()) == kinds.count("lost")
    assert report["losses"]["never delivered"] <= records["acknowledged"] - records["confirmed"]
    assert report["cause"]


@pytest.mark.slow
def test_a_failing_run_is_reported_in_short_lines_without_advice_on_a_header(capsys, tmp_path):
    with simulated_time():
        code, out, _ = live(
            capsys, tmp_path, "--demo", "--wrong", "D02", "--seconds", "2", "--patience", "0.5"
        )
    *said, history, _ = out.partition("\n\nFAIL")[0].splitlines()

    assert code == 1
    assert max(len(each) for each in said if each.startswith(("line ", " "))) <= live_report.WIDTH
    assert said[0].startswith("likeliest cause: ")
    assert sum(": lost (never delivered): " in each for each in said) == live_report.SHOWN
    assert "header" not in out
    assert "retention" in str(
        judge_history(read_events(Path(history.removeprefix("history: ")))).notes
    )


def test_a_record_cannot_start_a_wrapped_line_with_a_command_of_github():
    parts = live_report.wrap_line("line 1: phantom: " + "a ::error " * 40)

    assert len(parts) > 1
    assert not [each for each in parts if each.lstrip().startswith("::")]


@pytest.mark.long
def test_in_simulated_time_a_run_is_the_same_in_every_process(action, capsys, tmp_path):
    with simulated_time():
        live(capsys, tmp_path, *shlex.split(FAILING))
    here, there = (
        re.sub(r"127.0.0.1:\d+", "", str(history_in(each))) for each in (tmp_path, action[2])
    )

    assert here.split("}, {") == there.split("}, {")


@pytest.fixture(scope="module")
def action():
    """The exit code, the output and the artefact of the action's step, for a run that fails."""
    return run_the_action()


@shared
def run_the_action():
    folder = Path(mkdtemp(dir=folder_in_use()))
    program = folder / "malachi-model" / "bin" / "malachi-model"
    program.parent.mkdir(parents=True)
    simulated = shlex.join(
        [sys.executable, "-P", str(ROOT / "extensions/observe/tests/support/simulated_time.py")]
    )
    program.write_text(f'#!/bin/sh\nexec {simulated} "$@"\n')
    program.chmod(0o700)
    steps = yaml.safe_load((ROOT / "action.yml").read_text("utf-8"))["runs"]["steps"]
    (step,) = (each for each in steps if each.get("name") == "Run")
    given = {
        "COMMAND": "conform live",
        "ARGUMENTS": FAILING,
        "RUNNER_TEMP": str(folder),
        "GITHUB_ACTIONS": "true",
        "GITHUB_STEP_SUMMARY": str(folder / "malachi-reports" / "summary.md"),
    }
    done = subprocess.run(
        ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", step["run"]],
        env=os.environ | given,
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout, folder / "malachi-reports"


SHOWN = MARKUP.partition(" \x1b")[0]
"""The printable part of `MARKUP`, which every report has to show as plain text."""


def parsed(html):
    return tinyhtml5.parse(html, namespace_html_elements=False)


@pytest.mark.slow
def test_the_action_fails_marks_the_anomalies_and_keeps_every_report(action):
    code, out, kept = action

    assert code == 1
    assert re.match("::error title=likeliest cause::.*\n::error title=(lost|reordered)", out)
    assert "\x1b" not in out
    assert sorted(each.suffix for each in kept.iterdir()) == [".html", ".jsonl", ".md", ".xml"]


@pytest.mark.slow
def test_the_page_shades_the_faults_and_shows_the_life_of_a_record_as_text(action):
    (path,) = action[2].glob("*.html")
    page, lines = parsed(path.read_text("utf-8")), history_in(action[2])
    charts = page.findall(".//{*}svg[@class='chart']")
    first = page.find(".//details")
    life = {int(row[1].text): row for row in first.findall(".//tr")[1:]}
    (sent,) = (at for at, row in life.items() if "sends it to" in row[2].text)
    said = "".join(first.find("summary").itertext())

    assert not [each for tag in ("img", "script", "b") for each in page.iter(tag)]
    assert SHOWN in said
    assert "\n\nFAIL: " + page.find(".//pre").text.removeprefix("FAIL: ") in action[1]
    assert any(repr(each["value"]) in said for each in lines[sent - 1]["records"])
    assert lines[sent - 1]["node"] in life[sent][2].text
    assert "anomaly" in {row.get("class") for row in life.values()}
    begun = sum(each.get("phase") == "begin" for each in lines)
    assert [len(each.findall("{*}rect")) for each in charts] == [begun, begun]
    assert all("L" in each.find(".//{*}path").get("d") for each in charts)


@pytest.mark.parametrize("width", SCREENS.values())
def test_the_names_of_crowded_faults_neither_overlap_nor_leave_the_chart(width):
    names = ["kill", "lose-messages", "split", "a name that is far too long"] * 20
    faults = [FaultSpan(name, "n1", at, at + 0.5, "") for at, name in enumerate(names)]
    labels = list(fault_labels(faults, 80, width))

    def end(label):
        return label.seconds + LETTER * len(label.text) / width * 80

    assert [each.text for each in labels[:4]] == [*names[:3], "a name that is …"]
    assert all(round(end(each), 6) <= 80 for each in labels)
    for left, right in combinations(labels, 2):
        assert left.row != right.row or end(left) < right.seconds


@pytest.mark.slow
def test_junit_and_markdown_show_a_value_as_text(action):
    suite, _ = JUnitXml.fromfile(str(action[2] / "junit.xml"))
    (lost,) = next(each for each in suite if "lost" in each.name).result
    summary = parsed(MarkdownIt().render((action[2] / "summary.md").read_text("utf-8")))

    assert SHOWN in lost.text
    assert SHOWN in "".join(summary.itertext())
    assert not [each for tag in ("img", "script", "strong") for each in summary.iter(tag)]


@pytest.mark.slow
def test_the_manual_shows_what_a_defect_prints(capsys, tmp_path, monkeypatch):
    blocks = BLOCK.findall((ROOT / "extensions/observe/docs/check-a-cluster.md").read_text("utf-8"))
    ((command, shown),) = next(typed(text) for _, kind, text in blocks if kind == "text")
    monkeypatch.chdir(tmp_path)
    with simulated_time():
        code = run([*shlex.split(command)[1:], "--seconds", "1", "--patience", "0.3"])

    assert code == 1
    assert is_shown(shown, capsys.readouterr().out)


@pytest.mark.parametrize(
    ("page", "names"),
    [("check-a-cluster.md", ["pause", "split"]), ("live.md", ["kill", "split"])],
)
def test_the_fault_files_of_the_manual_are_read_and_their_commands_are_valid_shell(
    page, names, tmp_path
):
    blocks = BLOCK.findall((ROOT / "extensions/observe/docs" / page).read_text("utf-8"))
    text = "\n".join(text for _, kind, text in blocks if kind == "toml" and "\ndo = " in text)
    (tmp_path / "faults.toml").write_text(text)

    faults = read_plan(tmp_path / "faults.toml").faults

    assert [each.name for each in faults] == names
    for action in (one for each in faults for one in (each.do, each.undo) if one):
        subprocess.run(["sh", "-n", "-c", action.args[0]], check=True)
