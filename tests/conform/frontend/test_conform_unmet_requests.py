"""`conform run` does not pass in silence over an option of which nothing ran."""

from pathlib import Path

import pytest

from extensions.target.tests.roles.test_role_cases import write_case
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.scenarios.scenarios import case_of, shipped_scenario
from malachi_model.checker.model.cases.case_files import case_to_toml
from malachi_model.checker.support.exits import Exit

ONE = "core-a-topic-needs-a-name"


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    """Work in a temporary folder with frontend scenarios, role cases and a configuration."""
    monkeypatch.chdir(tmp_path)
    scenario = shipped_scenario(ONE)
    for name in ("a", "b[1]"):
        Path(name).mkdir()
        Path(name, f"{name}.toml").write_text(case_to_toml(case_of(scenario, scenario.steps)))
    for name in ("x", "y"):
        Path(name).mkdir()
        write_case(Path(name))
    Path("mine.toml").write_text('profiles = ["core", "heal"]\nruns = 5\n')


def conform(options):
    """Run `conform run` on the reference, and return the exit code."""
    return run(["conform", "run", "--reference", *options.split()])


@pytest.mark.parametrize(
    ("options", "unmet"),
    [
        (f"--only {ONE} --profile core", "--profile heal"),
        (f"--only {ONE}* --profile core", "--profile defensive"),
        (f"--only {ONE}", "--runs 5"),
        ("--only walk-selected-2 --only walk-core-77", "--runs 5"),
        ("--scenarios a", "--runs 5"),
        (f"--only {ONE}*", "--exhaustive overlap"),
        ("--only b* --scenarios b[1]", "--scenarios a"),
        ("--role store --only plain-requests", "--runs 5"),
        ("--role store --scenarios x", "--runs 5"),
        ("--role store --only x/* --scenarios x", "--scenarios y"),
    ],
)
def test_an_option_of_which_nothing_ran_prevents_a_pass(options, unmet, capsys):
    """`options` narrows the selection so that it excludes all that the option `unmet` asks for."""
    assert conform(f"{options} {unmet}") == Exit.NOTHING
    assert f"\nUNDECIDED: {unmet}: " in capsys.readouterr().out


@pytest.mark.parametrize(
    ("options", "named"),
    [
        (
            f"--config mine.toml --only {ONE}",
            "the configured --profile heal and the configured --runs 5",
        ),
        ("--scenarios a --scenarios b[1] --only b[[]1]", "--scenarios a"),
        (f"--exhaustive overlap --only {ONE}", "--exhaustive overlap"),
        (f"--profile core --profile defensive --only {ONE}", "--profile defensive"),
    ],
)
def test_a_rerun_passes_and_names_what_it_left_out(options, named, capsys):
    """`--only` with one exact name repeats a scenario, so unmet options are only mentioned."""
    assert conform(options) == Exit.OK
    assert f"Not tested: {named}" in capsys.readouterr().out


@pytest.mark.parametrize(
    "options",
    [
        f"--only {ONE} --runs 0",
        "--profile plan --only walk-plan-* --runs 1 --seed -1",
        "--role store --only random-0 --runs 1",
    ],
)
def test_options_that_agree_pass(options, capsys):
    assert conform(options) == Exit.OK
    assert "--runs" not in capsys.readouterr().out
