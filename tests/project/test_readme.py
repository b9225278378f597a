"""The README's examples work, and its numbers and those of the bugs' page are the program's."""

import inspect
import os
import re
import subprocess
import sysconfig
from collections import Counter
from pathlib import Path

import pytest

from malachi_model.checker.commands.core.checking import check_table
from malachi_model.checker.commands.core.checking.check_progress import plan_line
from malachi_model.checker.commands.core.checking.check_selection import scopes_named
from malachi_model.checker.commands.core.checking.check_summary import LOSSES, bugs_causing
from malachi_model.checker.commands.core.shared.protocols import DOCUMENTED, PROTOCOLS, TARGET
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.common.scope_levels import Level
from malachi_model.checker.model.malachi.bugs.bugs import BUGS, RANKED_PROTOCOL_BUGS
from malachi_model.checker.model.malachi.calls.repairs import REPAIRS
from malachi_model.checker.model.malachi.counterexamples.assumptions import ASSUMPTIONS
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.scopes import counts
from malachi_model.checker.model.target.invariants import copy_invariants
from malachi_model.checker.report.malachi.bugs.checklist import PARTS
from malachi_model.reference.target import store

ROOT = Path(__file__).resolve().parents[2]
README = (ROOT / "README.md").read_text("utf-8")
RULE, INVARIANT, EXAMPLE = re.findall(r"```python\n(.*?)```", README, re.DOTALL)
PAGE_OF_BUGS = (ROOT / "docs" / "reference" / "holes.md").read_text("utf-8")
RUNS = {protocol: len(protocol.seeds(Level.QUICK)) for protocol in PROTOCOLS}
"""The default numbers of random runs, which a fixture later sets to zero."""


@pytest.mark.slow
def test_the_readme_installs_the_command(tmp_path: Path) -> None:
    """The dependencies are this environment's, so the test needs no network."""
    script = re.search(r"```sh\n(.*?)```", README, re.DOTALL)[1].replace("URL", ROOT.as_uri())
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


def test_the_python_of_the_readme_runs() -> None:
    exec(EXAMPLE, {})  # noqa: S102 - it is our own, and ends with an assertion


def test_the_rule_and_the_invariant_of_the_readme_are_the_real_ones() -> None:
    assert inspect.getsource(store.committed_end) == RULE
    assert inspect.getsource(copy_invariants.no_acknowledged_record_is_lost) == INVARIANT


def test_the_readme_counts_the_bugs_as_they_are_listed() -> None:
    """`evidence` says how we know of a bug, and `hides` whether it can lose records."""
    reproduced = sum(each.evidence == "run" for each in BUGS.values())
    read = sum(each.evidence == "read" for each in BUGS.values())
    hiding = Counter(each.evidence for each in BUGS.values() if each.hides)

    assert f"has {len(BUGS)} known bugs" in README
    assert f"{sum(each.hides for each in BUGS.values())} of them can lose records" in README
    assert f"We reproduced {reproduced} of the bugs, among them {hiding['run']} of those" in README
    assert f"found another {read} by reading the source, and {hiding['modelled']} of the" in README


def test_the_readme_shows_whole_output() -> None:
    assert not any("..." in it for it in re.findall(r"```console\n(.*?)```", README, re.DOTALL))


def test_the_check_in_the_readme_has_the_default_scopes_and_runs(golden, request) -> None:
    """Rebuild the numbers in the README's `check` output from the defaults, without running a
    check.

    The page must come out unchanged; `--update-golden` rewrites it. The column of results is copied
    from the page, as `test_docs.py` verifies it.
    """
    scopes = Counter(check_table.row_protocol(each, PROTOCOLS) for each in scopes_named([]))
    plan = plan_line(PROTOCOLS, scopes.total(), sum(RUNS.values()))
    shown = re.search(r"(?m)^protocol  .*\n((?:.+\n)+)", README)
    results = [re.split("  +", line)[1] for line in shown[1].splitlines()]
    rows = [
        check_table.Row(protocol, result, scopes[protocol], RUNS[protocol])
        for protocol, result in zip(check_table.LABELS, results, strict=True)
    ]

    page = README.replace(shown[0], "\n".join(check_table.table_lines(rows)) + "\n")
    page = re.sub(r"(?m)^Checking \d protocols.*", plan, page)
    self_tests = len(DOCUMENTED.expected_searches()) + len(TARGET.defects())
    tried = (
        f"{scopes.total()} scopes, {sum(RUNS.values()):,} random runs and {self_tests} self-tests"
    )
    page = re.sub(r"\d+ scopes, [\d,]+ random runs and \d+ self-tests", tried, page)

    golden("check", plan)
    if request.config.getoption("update_golden"):
        (ROOT / "README.md").write_text(page, "utf-8")
    else:
        assert page == README, "run `pytest tests/project/test_readme.py --update-golden`"


def test_the_manual_counts_bugs_protocol_bugs_and_repairs_as_they_are_listed() -> None:
    evidence = Counter(each.evidence for each in BUGS.values())
    reachable = sum(each.protocol_bug is not None for each in BUGS.values())

    assert f"We reproduced {evidence['run']} of the {len(BUGS)} bugs" in PAGE_OF_BUGS
    assert f"For another {evidence['read']}, the evidence" in PAGE_OF_BUGS
    assert f"The remaining {evidence['modelled']} have appeared only" in PAGE_OF_BUGS
    assert f"lists the {len(BUGS)} bugs" in PAGE_OF_BUGS
    assert f"make up {reachable} of the {len(BUGS)} bugs" in PAGE_OF_BUGS
    assert f"[{len(REPAIRS)} repairs]" in PAGE_OF_BUGS


def test_the_page_of_limits_has_every_assumption_and_marks_those_that_malachi_breaks() -> None:
    """The last cell of a row must say "broken" exactly if a question of the checklist (`PARTS`)
    does.
    """
    page = (ROOT / "docs" / "reference" / "limits.md").read_text("utf-8")
    rows = dict(re.findall(r"(?m)^\| (A\d+) \|[^|]+\|([^|]*)\|$", page))
    broken = {it["of"] for part in PARTS for it in part["questions"] if it.get("is_broken")}
    idle = " or ".join(each.name for each in ASSUMPTIONS if each.invariant is None)

    assert list(rows) == [each.name for each in ASSUMPTIONS]
    assert {name for name, cell in rows.items() if cell == " broken "} == broken & rows.keys()
    assert f"No invariant depends on {idle}." in page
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
