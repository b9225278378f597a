"""A plain check takes samples only while the rules and the invariants are as recorded."""

import json
import re
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import junitparser
import pytest

from malachi_model.checker.check import recording, sampling, selected_scopes
from malachi_model.checker.check.campaigns import Campaigns
from malachi_model.checker.check.plan import Results
from malachi_model.checker.check.selected_scopes import scopes_named
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.protocols.protocols import (
    RUNS,
    TODAY,
    Level,
    planned_protocol,
)
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.versions import invariant_files
from malachi_model.extensions.target.commands.protocol import TARGET, TARGET_INVARIANTS, TARGET_RUNS
from malachi_model.spec import own_invariants
from tests.support.harness.plans import unsampled_plan
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow


@pytest.fixture
def plan(monkeypatch):
    """A function that returns the plan of a check."""
    for level in (Level.QUICK, Level.DEEP):
        monkeypatch.setitem(RUNS, level, 108)
        monkeypatch.setitem(TARGET_RUNS, level, 1_000)
    monkeypatch.setattr(sampling, "edited_definitions", list)

    def planned(options="", edit=None):
        whole = unsampled_plan(*options.split())
        return sampling.sampled(replace(whole, edit=edit, are_rules_edited=edit is not None))

    return planned


def left_out(check):
    names = {scope.name for scope in check.scopes}
    return [it for it in scopes_named([]) if it.name not in names]


def is_whole(check):
    (runs,) = (len(it.seeds) for it in check.campaigns.campaigns if it.protocol == TARGET)
    has_all_scopes = not any(scope.is_target for scope in left_out(check))
    return runs == 1_000 and has_all_scopes and not check.left_out.has_target


def runs_of_malachi(check):
    others = TARGET, planned_protocol()
    return [len(it.seeds) for it in check.campaigns.campaigns if it.protocol not in others]


def is_malachi_whole(check):
    has_all_scopes = all(scope.is_target for scope in left_out(check))
    return runs_of_malachi(check) == [108] * 3 and has_all_scopes


def test_a_plain_check_samples_the_target(plan):
    check = plan()

    assert check.left_out.has_target, "run `make record`"
    assert len(check.campaigns.campaigns[-1].seeds) == 100
    assert any(scope.is_target for scope in left_out(check))


def test_a_plain_check_samples_only_the_slow_scopes_and_the_runs_of_malachi(plan):
    check = plan()

    assert runs_of_malachi(check) == [27] * 3, "run `make record`"
    skipped = {scope.name for scope in left_out(check) if not scope.is_target}
    assert skipped == set(check.left_out.scopes)
    for scope in map(scope_named, skipped):
        assert not scope.machine
        assert scope.name.startswith("open-") or scope.size.states > sampling.MANY_STATES
    assert any(name.startswith("open-") for name in skipped)
    assert any(scope.name.startswith("open-") for scope in check.scopes)


def test_new_seeds_are_all_played(plan):
    assert runs_of_malachi(plan("--first-seed 1000")) == [108] * 3


def test_ten_first_seeds_together_search_every_scope(plan):
    searched = {it.name for seed in range(10) for it in plan(f"--first-seed {seed}").scopes}

    assert searched == {scope.name for scope in scopes_named([])}


@pytest.mark.parametrize(
    "options", ["--protocol target", "--all-defects", "--record", "--record-rules", "--deep"]
)
def test_these_options_keep_the_whole_target(plan, options):
    assert is_whole(plan(options))


def test_an_edited_rule_keeps_the_whole_target(plan):
    edit = SimpleNamespace(edits=[SimpleNamespace(path="reference/target/store.py")])

    assert is_whole(plan(edit=edit))


@pytest.mark.parametrize("options", ["--all-defects", "--record", "--record-rules", "--deep"])
def test_these_options_keep_all_of_malachi(plan, options):
    assert is_malachi_whole(plan(options))


@pytest.mark.parametrize("options", ["--protocol today", "--repaired", "--shard 1/2"])
def test_one_protocol_or_a_shard_is_not_sampled(plan, options):
    check = plan(options)

    assert (check.left_out.scopes, check.left_out.runs) == ((), 0)


@pytest.mark.parametrize("path", ["reference/reading.py", "reference/target/store.py"])
def test_any_edited_rule_keeps_all_of_malachi(plan, path):
    edit = SimpleNamespace(edits=[SimpleNamespace(path=path)], affects=lambda _: False)

    assert is_malachi_whole(plan(edit=edit))


@pytest.mark.parametrize("path", ["spec/commands.py", "checker/model/malachi/cluster/state.py"])
def test_an_edit_that_git_shows_keeps_all_of_malachi(plan, monkeypatch, path):
    monkeypatch.setattr(sampling, "edited_definitions", lambda: [SimpleNamespace(path=path)])

    assert is_malachi_whole(plan())


def test_an_own_invariant_keeps_all_of_malachi(plan, monkeypatch):
    monkeypatch.setattr(own_invariants, "few_topics", lambda _metadata: None, raising=False)

    assert is_malachi_whole(plan())


def test_a_scope_without_a_recorded_size_is_never_left_out(plan, monkeypatch):
    new = replace(scope_named("open-single"), name="open-new", size=None)
    monkeypatch.setattr(selected_scopes, "SCOPES", [*selected_scopes.SCOPES, new])

    assert all(new in plan(f"--first-seed {seed}").scopes for seed in range(2))


@pytest.mark.parametrize(
    ("folder", "is_kept"),
    [("extensions/target/model/invariants", is_whole), ("spec/laws", is_malachi_whole)],
)
def test_an_edited_invariant_keeps_its_protocol_whole_without_git(
    plan, monkeypatch, tmp_path, folder, is_kept
):
    file = tmp_path / folder / "store.py"
    file.parent.mkdir(parents=True)
    file.write_text("LIMIT = 2\n")
    monkeypatch.setattr(invariant_files, "INSTALLED", tmp_path)
    for owner in ("checker", "extensions/target"):
        (tmp_path / owner / "generated").mkdir(parents=True)
    TARGET_INVARIANTS.record()
    invariant_files.MALACHI_INVARIANTS.record()
    assert not is_kept(plan())

    file.write_text("LIMIT = 1\n")

    assert is_kept(plan())


@pytest.mark.parametrize(("options", "files"), [("", 2), ("race", 0), ("--shard 1/2", 0)])
def test_only_a_check_of_all_scopes_records_the_invariants(plan, monkeypatch, options, files):
    """Later checks would sample the scopes in which a stricter invariant was never tried."""
    check, record = plan(f"{options} --record"), Mock()
    monkeypatch.setattr(invariant_files.InvariantFiles, "record", record)
    monkeypatch.setattr(recording, "_record", lambda *_, **__: None)
    monkeypatch.setattr(Campaigns, "has_passed", lambda *_: True)

    snapshot = recording.prepare_records(check.request)
    recording.accept_rules(Results(replace(check, snapshot=snapshot)))

    assert record.call_count == files


def test_a_sample_still_says_that_todays_protocol_loses_records(monkeypatch, capsys):
    """Only the scope that is left out, and the known counterexample, lose a record."""
    names = ("open-pair:acts=2,callers=today", "open-expired:acts=2,callers=today")
    records = [it for it in TODAY.expected_searches() if it.bug == "refused-command"]
    monkeypatch.setattr(selected_scopes, "SCOPES", [*map(scope_named, names)])
    monkeypatch.setattr(expectations, "expected_records", lambda: records)
    monkeypatch.setattr(sampling, "edited_definitions", list)
    monkeypatch.setitem(RUNS, Level.QUICK, 1)

    assert run(["check", "--jobs", "1"]) == Exit.OK

    assert re.search(r"(?m)^today .* loses records: known bugs", capsys.readouterr().out)


def test_each_report_says_what_the_sample_lacks(monkeypatch, tmp_path, capsys):
    kept, skipped = "open-pair:acts=2,callers=today", "open-single"
    monkeypatch.setattr(selected_scopes, "SCOPES", [scope_named(kept), scope_named(skipped)])
    monkeypatch.setattr(expectations, "expected_records", list)
    monkeypatch.setattr(sampling, "edited_definitions", list)
    monkeypatch.setattr(sampling, "FEWEST_RUNS", 1)
    monkeypatch.setitem(RUNS, Level.QUICK, 4)

    code = run(["check", "--jobs", "1", "--format", "json", "--junit", str(tmp_path / "out.xml")])

    validator("check").validate(report := json.loads(capsys.readouterr().out))
    assert (code, [scope["name"] for scope in report["scopes"]]) == (Exit.OK, [kept])
    untested = [it["name"] for it in report["conclusion"]["items"] if it["status"] == "untested"]
    assert untested == ["1 slow scope", "9 further random runs"]
    assert all(words in report["conclusion"]["lines"][0] for words in [*untested, "--all-defects"])
    suites = junitparser.JUnitXml.fromfile(str(tmp_path / "out.xml"))
    cases = {case.name: case for suite in suites for case in suite}
    assert cases[skipped].is_skipped
    assert "9 further random runs" in cases["the verdict is PASS"].system_out
