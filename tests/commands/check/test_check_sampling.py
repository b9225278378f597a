"""A plain check samples the target only while its rules and invariants are as recorded."""

from types import SimpleNamespace

import pytest

from malachi_model.checker.commands.core.checking import check_sampling
from malachi_model.checker.commands.core.checking.check_selection import scopes_named
from malachi_model.checker.commands.core.shared.protocols import TARGET_RUNS, Level
from malachi_model.checker.commands.main import run
from malachi_model.checker.versions import recorded_invariants

pytestmark = pytest.mark.slow


@pytest.fixture
def plan(monkeypatch):
    """A function that returns a check as it would begin its searches."""
    checks = []
    monkeypatch.setitem(TARGET_RUNS, Level.QUICK, 1_000)
    monkeypatch.setitem(TARGET_RUNS, Level.DEEP, 1_000)
    monkeypatch.setattr(
        "malachi_model.checker.commands.core.check.search_and_report",
        lambda check, *_: checks.append(check),
    )

    def planned(options="", edit=None):
        run(["check", *options.split()])
        checks[-1].edit = edit
        check_sampling.choose_samples(checks[-1])
        return checks[-1]

    return planned


def left_out(check):
    names = {scope.name for scope in check.scopes}
    return {it.name for it in scopes_named([]) if it.is_target and it.name not in names}


def is_whole(check):
    runs = len(check.campaigns.campaigns[-1].seeds)
    return runs == 1_000 and not left_out(check) and not check.is_target_sampled


def test_a_plain_check_samples_nothing_but_the_target(plan):
    check = plan()

    assert check.is_target_sampled, "run `make record`"
    assert len(check.campaigns.campaigns[-1].seeds) == 100
    assert len(scopes_named([])) - len(check.scopes) == len(left_out(check)) > 0


def test_ten_first_seeds_together_search_every_scope(plan):
    assert not set.intersection(*(left_out(plan(f"--first-seed {seed}")) for seed in range(10)))


@pytest.mark.parametrize(
    "options", ["--protocol target", "--all-defects", "--record", "--record-rules", "--deep"]
)
def test_these_options_keep_the_whole_target(plan, options):
    assert is_whole(plan(options))


def test_an_edited_rule_keeps_the_whole_target(plan):
    edit = SimpleNamespace(edits=[SimpleNamespace(path="reference/target/store.py")])

    assert is_whole(plan(edit=edit))


def test_an_edited_invariant_keeps_the_whole_target_without_git(plan, monkeypatch, tmp_path):
    file = tmp_path / "checker/model/target/invariants/store_invariants.py"
    file.parent.mkdir(parents=True)
    file.write_text("LIMIT = 2\n")
    monkeypatch.setattr(recorded_invariants, "INSTALLED", tmp_path)
    monkeypatch.setattr(recorded_invariants, "PATH", tmp_path / "record.txt")
    recorded_invariants.record_invariants()
    assert not is_whole(plan())

    file.write_text("LIMIT = 1\n")

    assert is_whole(plan())
