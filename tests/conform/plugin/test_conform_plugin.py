"""The pytest plugin makes each scenario a test, and is inactive unless it is configured.

`SERVE` runs the reference. `WRONG` has a seeded defect, which fails the scenario `ONE` and passes
`OTHER`. Conformance levels go from "L0" (well-formed messages only) to "L3" (everything matches).
"""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.plugin import items
from malachi_model.checker.conform.stages import run as run_results
from tests.support.adapters.conformance import SERVE

pytest_plugins = ["pytester"]

ROOT = Path(__file__).parents[3]
HOSTILE = Path(__file__).parents[2] / "support/adapters/hostile_adapter.py"
WRONG = [*SERVE, "--wrong", "D09"]
CONFIG = "malachi-conform.toml"
PLUGIN = ("-p", "malachi_model.checker.conform.plugin", "-p", "no:cacheprovider")
LOADED = items, run_results
"""Pytester unloads what a test imports, and later tests could not pickle those functions."""
ONE, OTHER = "roll-the-counter-is-set-back", "roll-a-range-owes-one-roll"


@pytest.fixture(autouse=True)
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let adapter processes import the package, and turn off coloured output."""
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("NO_COLOR", "1")


def configured(pytester: pytest.Pytester, program: list[str], *only: str, more: str = "") -> None:
    """Write a configuration that runs the `only` scenarios on a program, with generous timeouts."""
    lines = (
        f"program = {json.dumps(program)}",
        f"only = {json.dumps(only)}",
        "walks = 0\nstart_ms = 120000\nturn_ms = 60000",
        more,
    )
    (pytester.path / CONFIG).write_text("\n".join(lines))


def asked(pytester: pytest.Pytester, *arguments: str) -> pytest.RunResult:
    """Run pytest in this process."""
    return pytester.runpytest_inprocess(*PLUGIN, *arguments)


@pytest.mark.slow
def test_without_an_adapter_the_plugin_collects_and_imports_nothing(
    pytester: pytest.Pytester,
) -> None:
    configured(pytester, ["/no/such/program"], ONE)
    pytester.makepyfile(
        "import sys\ndef test_it(request):\n"
        "    manager = request.config.pluginmanager\n"
        "    assert manager.hasplugin('malachi_model.checker.conform.plugin')\n"
        f"    assert not manager.hasplugin('{items.__name__}')\n"
    )

    asked(pytester).assert_outcomes(passed=1)

    program = "import sys, malachi_model.checker.conform.plugin\nprint([*sys.modules])"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert b"malachi_model.checker.conform.plugin'" in loaded.stdout
    assert not {
        b"'malachi_model.reference'",
        b"'malachi_model.spec'",
        b"'click'",
        b"'malachi_model.checker.conform.frontend.playing.suite_run'",
    } & {each.strip(b" []\n") for each in loaded.stdout.split(b",")}


@pytest.mark.slow
def test_the_scenarios_of_a_file_are_items_with_their_claim(pytester: pytest.Pytester) -> None:
    """Ten `plan-*` scenarios and `ONE` become tests, which `-k` selects by name or by rule."""
    configured(pytester, SERVE, "plan-*", ONE)

    whole = asked(pytester, CONFIG)

    whole.assert_outcomes(passed=11)
    reached = "L3 in plan, roll (a partial test: 11 of *)"
    whole.stdout.fnmatch_lines([f"malachi-model reference, tested at L3; level reached: {reached}"])
    some = asked(pytester, CONFIG, "-k", "ROL-6 or gap", "--collect-only", "-q")
    assert some.outlines[:2] == [f"{CONFIG}::{each}" for each in ("plan-a-plan-over-a-gap", ONE)]
    one = asked(pytester, f"{CONFIG}::{ONE}", "--collect-only", "-q")
    assert one.outlines[0] == f"{CONFIG}::{ONE}"
    listed = asked(pytester, "--conform-config", CONFIG, "--collect-only", "-q")
    assert len([each for each in listed.outlines if each.startswith(f"{CONFIG}::")]) == 11


@pytest.mark.long
def test_the_plugin_prints_a_failure_like_the_terminal_report(
    pytester: pytest.Pytester, capsys: pytest.CaptureFixture[str], golden
) -> None:
    configured(pytester, WRONG, ONE)

    failed = asked(pytester, CONFIG)

    failed.assert_outcomes(failed=1)
    capsys.readouterr()
    run(["conform", "run", "--config", CONFIG])
    told = capsys.readouterr().out.partition("\nFAIL (changed): ")[0]
    causes, _, rest = told.rstrip().partition(f"{ONE}: fail/state")
    report = f"{ONE}: fail/state{rest}"
    assert causes.startswith(f"configuration: {CONFIG}\n")
    assert "\n1 failure:\n1. record_seal: " in causes
    golden("conform run", report, CONFIG)
    assert report in failed.stdout.str()


@pytest.mark.long
def test_a_run_stops_at_the_first_failure_and_runs_the_last_ones_again(
    pytester: pytest.Pytester,
) -> None:
    configured(pytester, WRONG, OTHER, ONE, "roll-a-conflict-converges")
    keeping = ("-p", "malachi_model.checker.conform.plugin", CONFIG)

    stopped = pytester.runpytest_inprocess(*keeping, "-x")
    again = pytester.runpytest_inprocess(*keeping, "--lf")

    assert stopped.parseoutcomes()["failed"] == 1
    assert sum(stopped.parseoutcomes().values()) < 3
    assert again.parseoutcomes()["failed"] == 1
    assert "passed" not in again.parseoutcomes()


@pytest.mark.long
def test_several_processes_share_the_scenarios(pytester: pytest.Pytester) -> None:
    configured(pytester, WRONG, OTHER, ONE)

    shared = pytester.runpytest_subprocess(
        "-p", "malachi_model.checker.conform.plugin", "-n", "2", CONFIG
    )

    shared.assert_outcomes(passed=1, failed=1)
    shared.stdout.fnmatch_lines(
        ["wrong broker D09*; level reached: L0 in roll (a partial test: 2 of *)"]
    )


@pytest.mark.long_except(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("way", ["argument", "option", "ini file"])
def test_the_paths_of_a_configuration_are_taken_from_its_folder(
    pytester: pytest.Pytester, way: str
) -> None:
    folder = pytester.mkdir("my port")
    (folder / "adapter.py").write_text(
        "import runpy, sys\nsys.argv[1:] = ['--wrong', 'D09']\n"
        "runpy.run_module('malachi_model.checker.conform', run_name='__main__')\n"
    )
    configured(pytester, [sys.executable, "adapter.py"], ONE, OTHER, more='known = "known.toml"')
    (pytester.path / CONFIG).rename(folder / CONFIG)
    signature = "fail/state record_seal state.offsets"
    entry = {"id": ONE, "signature": signature, "until": "2999-01-01"}
    (folder / "known.toml").write_text(KNOWN.format(**entry))
    path = f"my port/{CONFIG}"
    if way == "ini file":
        pytester.makeini(f"[pytest]\nconform_config = {path}\n")
    given = {"argument": [path], "option": ["--conform-config", path], "ini file": []}[way]

    found = asked(pytester, *given)

    assert found.parseoutcomes() == {"passed": 1, "xfailed": 1}
    assert f"conform: configuration {path}" in found.outlines


@pytest.mark.slow
def test_an_adapter_of_the_ini_file_needs_no_configuration(pytester: pytest.Pytester) -> None:
    pytester.makeini(f"[pytest]\nconform_adapter = {shlex.join(SERVE)}\n")
    pytester.makepyfile("def test_mine(): pass")

    found = asked(pytester, "-k", f"{OTHER} or mine", "-v")

    assert found.parseoutcomes()["passed"] == 2
    found.stdout.fnmatch_lines([f"conform::{OTHER} PASSED*"])


@pytest.mark.slow
def test_an_adapter_on_the_command_line_overrides_the_configured_one(
    pytester: pytest.Pytester,
) -> None:
    configured(pytester, WRONG, ONE)

    asked(pytester, "--conform-adapter", shlex.join(SERVE)).assert_outcomes(passed=1)


KNOWN = """
[[known]]
id = "{id}"
signature = "{signature}"
reason = "raises"
issue = "12"
until = {until}
"""


@pytest.mark.slow
def test_a_known_failure_is_an_xfail_only_while_its_entry_matches(
    pytester: pytest.Pytester, golden
) -> None:
    """Only the first entry matches.

    The second has expired, the third has another signature, and the scenario of the fourth passes.
    """
    signature = "fail/state record_seal state.offsets"
    entries = (
        {"id": ONE, "signature": signature, "until": "2999-01-01"},
        {"id": "roll-a-conflict-converges", "signature": signature, "until": "2020-01-01"},
        {"id": "roll-what-a-seal-moves", "signature": "fail/reply read", "until": "2999-01-01"},
        {"id": OTHER, "signature": signature, "until": "2999-01-01"},
    )
    (pytester.path / "known.toml").write_text("".join(KNOWN.format(**each) for each in entries))
    configured(pytester, WRONG, *(each["id"] for each in entries), more='known = "known.toml"')

    found = asked(pytester, CONFIG, "-rx")

    assert found.parseoutcomes() == {"xfailed": 1, "failed": 3}
    said = found.stdout.str()
    assert f"XFAIL {CONFIG}::{ONE} - known: raises (12)" in said
    golden("conform run", said, "2020", signature, OTHER)


@pytest.mark.parametrize(
    ("arguments", "more"),
    [
        ((CONFIG,), ""),
        (("--conform-adapter", "'"), ""),
        (("--conform-config", "none.toml"), ""),
        ((CONFIG,), "colour = 1"),
        ((CONFIG,), f"x = {'[' * 5_000}"),
        ((CONFIG,), 'level = "L9"'),
        ((CONFIG,), 'connect = "localhost:1"'),
        ((CONFIG,), 'profiles = ["heal"]'),
        ((CONFIG,), 'known = "none.toml"'),
    ],
)
def test_invalid_plugin_settings_are_a_usage_error_before_anything_runs(
    pytester: pytest.Pytester, arguments: tuple[str, ...], more: str, golden
) -> None:
    configured(pytester, ["/no/such/program"], ONE, more=more)

    ended = asked(pytester, *arguments)

    assert ended.ret == pytest.ExitCode.USAGE_ERROR
    golden("conform run", ended.stderr.str().partition("ERROR: conform: ")[2])


@pytest.mark.slow
def test_a_run_of_known_failures_alone_does_not_pass(pytester: pytest.Pytester, golden) -> None:
    entry = {"id": ONE, "signature": "fail/state record_seal state.offsets", "until": "2999-01-01"}
    (pytester.path / "known.toml").write_text(KNOWN.format(**entry))
    configured(pytester, WRONG, ONE, more='known = "known.toml"')

    found = asked(pytester, CONFIG)

    assert found.parseoutcomes() == {"xfailed": 1}
    assert found.ret == pytest.ExitCode.NO_TESTS_COLLECTED
    golden("conform run", found.outlines, "conform: ")


def test_nothing_left_to_run_ends_as_pytest_ends_it(pytester: pytest.Pytester) -> None:
    configured(pytester, SERVE, ONE)

    assert asked(pytester, CONFIG, "-k", "nothing").ret == pytest.ExitCode.NO_TESTS_COLLECTED


def test_an_adapter_that_does_not_start_is_an_error_of_each_item_and_no_failure(
    pytester: pytest.Pytester,
    golden,
) -> None:
    configured(pytester, [sys.executable, "-c", "exit('one\\nnot me')"], ONE, OTHER)

    failed = asked(pytester, CONFIG)

    failed.assert_outcomes(errors=2)
    first, second = re.findall(r"\n(.*)\n  one\n  not me\n", failed.stdout.str())
    assert first == second
    golden("conform run", first)


def test_what_an_adapter_lacks_is_no_pass(pytester: pytest.Pytester) -> None:
    configured(pytester, [sys.executable, str(HOSTILE), "wrong_id"], "core-a-read-outside")

    failed = asked(pytester, CONFIG)

    failed.assert_outcomes(failed=1)
    failed.stdout.fnmatch_lines(["  it does not have produce, read"])


@pytest.mark.slow
def test_an_adapter_that_ends_with_an_error_is_no_pass(pytester: pytest.Pytester) -> None:
    configured(pytester, ["sh", "-c", '"$@"; echo a leak >&2; exit 66', "sh", *SERVE], ONE, OTHER)

    ended = asked(pytester, CONFIG)

    ended.assert_outcomes(passed=2, errors=1)
    ended.stdout.fnmatch_lines(["*exit code 66", "  a leak"])


def test_a_pattern_that_selects_nothing_is_no_pass(pytester: pytest.Pytester) -> None:
    configured(pytester, SERVE, ONE, "rol-*")

    assert asked(pytester, CONFIG).ret == pytest.ExitCode.USAGE_ERROR


@pytest.mark.slow
def test_a_fixed_bug_fails_the_old_behaviour_and_is_named(pytester: pytest.Pytester) -> None:
    fixed = 'fixed = ["counter-off-edge:A"]'
    configured(pytester, [*SERVE], "recover-an-end-above-the-last-edge", OTHER, more=fixed)

    result = asked(pytester, CONFIG)

    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["conform: fixed: counter-off-edge:A; a pass may not show*"])


@pytest.mark.slow
def test_a_subfolder_has_the_fixes_of_its_repository(pytester, monkeypatch):
    """The reference lacks the fix, so it fails the scenario only if the fix is demanded."""
    scenario = "recover-an-end-above-the-last-edge"
    configured(pytester, SERVE, scenario, more='fixed = ["counter-off-edge:A"]')
    pytester.mkdir(".git")
    monkeypatch.chdir(pytester.mkdir("lib"))

    asked(pytester, "--conform-adapter", shlex.join(SERVE)).assert_outcomes(failed=1)
