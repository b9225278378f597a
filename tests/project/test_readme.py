"""The README's examples work, and its numbers and those of the bugs' page are the program's."""

import inspect
import os
import re
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from malachi_model.checker.bugs.bugs import OPEN_BUGS, RANKED_PROTOCOL_BUGS
from malachi_model.checker.check.summary import LOSSES, bugs_causing
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.scopes import counts
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.machine import actions, invariants
from tests.support.pages.bug_counts import PHRASES, with_counts

ROOT = Path(__file__).resolve().parents[2]
README = (ROOT / "README.md").read_text("utf-8")
PAGE_OF_BUGS = (ROOT / "docs" / "reference" / "holes.md").read_text("utf-8")
USES = dict(re.findall(r"(?m)^\| \[(.+?)\]\S+ \| `malachi-model (.+?)`", README))
"""The arguments for each use in the first table. `test_docs.py` runs the console blocks."""
INSTALL = re.search(r"```sh\n(.*?)```", README, re.DOTALL)[1]
PERFORMANCE = (ROOT / "docs" / "performance.md").read_text("utf-8")


@pytest.mark.long
def test_the_readme_installs_the_command(tmp_path: Path) -> None:
    """The dependencies are this environment's, so the test needs no network."""
    script = INSTALL.replace("pip install .", f"pip install git+{ROOT.as_uri()}")
    offline = {"PIP_NO_DEPS": "1", "PIP_NO_BUILD_ISOLATION": "0", "PIP_IGNORE_INSTALLED": "1"}
    offline["PIP_COMPILE"] = "0"  # Python compiles the few modules that the command imports
    found = "python -c 'import malachi_model.spec as each; print(each.__file__)'"

    done = subprocess.run(
        ["bash", "-ec", f"{script}malachi-model check race\n{found}"],
        cwd=tmp_path,
        env=os.environ | offline | {"PYTHONPATH": sysconfig.get_path("purelib")},
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[-1].startswith(str(tmp_path / "malachi-env"))


def test_without_our_python_nothing_is_installed_and_the_readme_says_how_to_get_it(tmp_path):
    version = (ROOT / ".python-version").read_text("utf-8").strip()
    pip = tmp_path / "pip"
    pip.write_text("#!/bin/sh\necho installed", "utf-8")
    pip.chmod(0o755)

    done = subprocess.run(
        ["/bin/sh", "-c", INSTALL],
        cwd=tmp_path,
        env={"PATH": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode != 0
    assert done.stdout.endswith(f"uv python install {version}\n")
    assert list(tmp_path.iterdir()) == [pip]


def test_the_readme_quotes_the_machine_as_it_is() -> None:
    assert inspect.getsource(actions.seal) in README
    assert inspect.getsource(invariants.acknowledged_is_durable) in README


def test_the_command_for_reading_leads_to_the_code_and_the_rules(capsys) -> None:
    assert run(USES["read the specification"].split()) == Exit.OK

    printed = capsys.readouterr().out
    assert "reference/rolling.py" in printed
    assert "ROL-6" in printed


def test_the_command_for_testing_writes_an_adapter(tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)

    assert run(USES["test your own frontend"].split()) == Exit.OK

    assert (tmp_path / "my-frontend/adapter.py").is_file()
    assert "malachi-model conform run" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.after_check
def test_the_command_for_ci_passes_and_writes_its_report(tmp_path, with_cache_of_check) -> None:
    arguments = USES["check the invariants in CI"].split()

    done = subprocess.run(
        [sys.executable, "-m", "malachi_model.checker", *arguments],
        cwd=tmp_path,
        env=with_cache_of_check,
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode == Exit.OK, done.stdout + done.stderr
    assert "no_acknowledged_record_is_lost" in (tmp_path / "report.xml").read_text("utf-8")


@pytest.mark.parametrize("name", PHRASES)
def test_a_page_counts_the_bugs_as_they_are_listed(name: str) -> None:
    text = (ROOT / name).read_text("utf-8")

    assert text == with_counts(text, PHRASES[name]), "python -m tests.support.pages.bug_counts"


def test_a_stale_count_is_corrected_and_a_reworded_one_is_noticed() -> None:
    phrases = ["the {bugs} bugs"]

    assert with_counts("2 of the 3 bugs", phrases) == f"2 of the {len(OPEN_BUGS)} bugs"
    with pytest.raises(AssertionError, match="no longer says"):
        with_counts("all 3 bugs", phrases)


def test_the_bug_of_the_readme_has_shown_on_real_nodes() -> None:
    (name,) = re.findall(r"In `([\w-]+)`,", README)

    assert OPEN_BUGS[name].evidence == "real nodes"


@pytest.mark.parametrize("command", ["servers", "run"])
def test_the_readme_counts_the_old_bugs_as_their_table_has_them(command: str) -> None:
    """A row begins with the commit of a fix, and ends with "none" if its bug was missed."""
    section = PERFORMANCE.partition(f"## What `conform {command}` finds")[2].partition("\n## ")[0]
    results = re.findall(r"(?m)^\| [0-9a-f]{8} \|.* \| (.+) \|$", section)
    caught = len(results) - results.count("none")

    assert f"{caught} of {len(results)}](docs/performance.md#what-conform-{command}-" in README


def test_the_readme_leads_to_the_ten_limits() -> None:
    page = (ROOT / "docs" / "reference" / "limits.md").read_text("utf-8")

    assert len(re.findall(r"(?m)^\d+\. ", page)) == 10
    assert "(docs/reference/limits.md)" in README


def test_the_manual_counts_the_bugs_that_lose_records() -> None:
    """Pair each invariant with the bugs and counterexamples that violate it, and keep the
    invariants about lost records.

    In the file of counts, these names are among the words of the indented rows below each
    invariant.
    """
    recorded = re.findall(r"(?m)^(\w+)\n((?: .*\n)+)", counts.PATH.read_text("utf-8"))
    violations = {
        (invariant, name) for invariant, rows in recorded for name in re.findall(r"[\w-]+", rows)
    }
    violations |= {(each.invariant, each.name) for each in COUNTEREXAMPLES}
    losing = bugs_causing({it for it in violations if it[0] in LOSSES})

    assert len(losing) > len(RANKED_PROTOCOL_BUGS) / 2
    assert "more than half of the design flaws lost acknowledged records" in PAGE_OF_BUGS


@pytest.mark.parametrize("command", ["prove", "site", "draw", "findings", "defects", "mutants"])
def test_what_takes_long_says_how_long_in_its_help(
    command: str, capsys: pytest.CaptureFixture[str]
) -> None:
    run([command, "--help"])

    told = " ".join(capsys.readouterr().out.split())
    assert re.search(r"(about|up to) (half a minute|\d+ (seconds|minutes))", told, re.IGNORECASE)


def test_the_readme_repeats_the_comparison_with_tlc_as_its_page_has_it() -> None:
    ((version, ratio),) = re.findall(r"(?m)^\| (TLC [\d.]+) .* \*\*(\d+)\*\* \|$", PERFORMANCE)

    assert f"[{version}]" in README
    assert f"{ratio} times our CPU time" in README
