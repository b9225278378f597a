"""`conform live --demo` over sockets and TLS, and the reports of a run."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import tinyhtml5
import yaml
from junitparser import JUnitXml
from markdown_it import MarkdownIt

from malachi_model.checker.live.faults import read_plan
from tests.live_clusters import MARKUP, history_in, live
from tests.schemas import validator
from tests.test_docs import BLOCK, ROOT

FAULTS = {"kill", "pause", "cut-off", "lose-messages", "split", "merge"}


def demo(capsys, folder, *arguments):
    code, out, _ = live(capsys, folder, "--demo", "--tls", "--format", "json", *arguments)
    report = json.loads(out)
    validator("conform-live").validate(report)
    validator("conform-history").validate(report["judged"])
    return code, report


@pytest.mark.parametrize("generation", ["G1", "G3"])
def test_the_demo_passes_under_every_fault(generation, capsys, tmp_path):
    given = ("--generation", generation, "--seconds", "2", "--patience", "60")
    code, report = demo(capsys, tmp_path, *given)
    records, readings = report["judged"]["records"], report["judged"]["readings"]

    assert (code, report["generation"], set(report["faults"])) == (0, generation, FAULTS), report
    assert records["confirmed"] == records["acknowledged"] > 8
    assert readings["finished"] == readings["final"] == (5 if generation == "G1" else 3)
    assert all(map(validator("history").is_valid, history_in(tmp_path)))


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

    assert code == 1
    assert kind in {each["kind"] for each in report["judged"]["anomalies"]}


@pytest.fixture(scope="module")
def action(tmp_path_factory):
    """The exit code, the output and the artefact of the action's step, for a run that fails."""
    folder = tmp_path_factory.mktemp("runner")
    (folder / "malachi-model").mkdir()
    (folder / "malachi-model" / "bin").symlink_to(Path(sys.executable).parent)
    steps = yaml.safe_load((ROOT / "action.yml").read_text("utf-8"))["runs"]["steps"]
    (step,) = (each for each in steps if each.get("name") == "Run")
    given = {
        "COMMAND": "conform live",
        "ARGUMENTS": f"--demo --wrong D70 --seconds 1 --patience 0.3 --text '{MARKUP}'",
        "RUNNER_TEMP": str(folder),
        "GITHUB_ACTIONS": "true",
        "GITHUB_STEP_SUMMARY": str(folder / "malachi-reports" / "summary.md"),
    }
    done = subprocess.run(
        ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", step["run"]],  # noqa: S607
        env=os.environ | given,
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout, folder / "malachi-reports"


SHOWN = MARKUP.partition(" \x1b")[0]


def parsed(html):
    return tinyhtml5.parse(html, namespace_html_elements=False)


def test_the_action_fails_marks_the_anomalies_and_keeps_every_report(action):
    code, out, kept = action

    assert code == 1
    assert out.startswith("::error title=lost::")
    assert "\x1b" not in out
    assert sorted(each.suffix for each in kept.iterdir()) == [".html", ".jsonl", ".md", ".xml"]


def test_the_page_shades_the_faults_and_shows_the_life_of_a_record_as_text(action):
    (path,) = action[2].glob("*.html")
    page, lines = parsed(path.read_text("utf-8")), history_in(action[2])
    charts = page.findall(".//{*}svg")
    first = page.find(".//details")
    life = {int(row[1].text): row for row in first.findall(".//tr")[1:]}
    (sent,) = (at for at, row in life.items() if "sends it to" in row[2].text)
    said = "".join(first.find("summary").itertext())

    assert not [each for tag in ("img", "script", "b") for each in page.iter(tag)]
    assert SHOWN in said
    assert any(repr(each["value"]) in said for each in lines[sent - 1]["records"])
    assert lines[sent - 1]["node"] in life[sent][2].text
    assert "anomaly" in {row.get("class") for row in life.values()}
    begun = sum(each.get("phase") == "begin" for each in lines)
    assert [len(each.findall("{*}rect")) for each in charts] == [begun, begun]
    assert all("L" in each.find("{*}path").get("d") for each in charts)


def test_junit_and_markdown_show_a_value_as_text(action):
    (suite,) = JUnitXml.fromfile(str(action[2] / "junit.xml"))
    (lost,) = next(each for each in suite if "lost" in each.name).result
    summary = parsed(MarkdownIt().render((action[2] / "summary.md").read_text("utf-8")))

    assert SHOWN in lost.text
    assert SHOWN in "".join(summary.itertext())
    assert not [each for tag in ("img", "script", "strong") for each in summary.iter(tag)]


def test_the_fault_files_of_the_manual_are_read_and_their_commands_are_valid_shell(tmp_path):
    blocks = BLOCK.findall((ROOT / "docs" / "live.md").read_text("utf-8"))
    files = {name: text for name, kind, text in blocks if kind == "toml"}

    assert set(files) == {"compose.toml", "kubernetes.toml"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
        faults = read_plan(tmp_path / name).faults
        assert [each.name for each in faults] == ["kill", "pause", "cut-off", "split"]
        for action in (one for each in faults for one in (each.do, each.undo) if one):
            subprocess.run(["sh", "-n", "-c", action.args[0]], check=True)  # noqa: S607
