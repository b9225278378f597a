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
from malachi_model.checker.check.plan import LeftOut, Results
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
from malachi_model.checker.versions import edits, invariant_files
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

    def planned(options="", edit=None):
        whole = unsampled_plan(*options.split())
        return sampling.sampled(replace(whole, edit=edit, are_rules_edited=edit is not None))

    return planned


def left_out(check):
    names = {scope.name for scope in check.scopes}
    return [it for it in scopes_named([]) if it.name not in names and not it.is_archived]


def has_defects(check):
    return any(search.kind == "defect" for search in check.records())


def is_whole(check):
    runs = [len(it.seeds) for it in check.campaigns.campaigns if it.protocol == TARGET]
    is_all_searched = runs == [1_000] and not left_out(check) and is_malachi_whole(check)
    return is_all_searched and has_defects(check) and check.left_out == LeftOut()


def runs_of_malachi(check):
    others = TARGET, planned_protocol()
    return [len(it.seeds) for it in check.campaigns.campaigns if it.protocol not in others]


def is_malachi_whole(check):
    has_all_scopes = all(scope.is_target for scope in left_out(check))
    return runs_of_malachi(check) == [108] * 3 and has_all_scopes


def edit_of(path):
    return SimpleNamespace(edits=[SimpleNamespace(path=path)], affects=lambda _: False)


def test_a_plain_check_leaves_out_the_target_and_the_defects_but_no_known_bug(plan):
    check = plan()

    assert check.left_out.protocols == (TARGET,), "run `make record`"
    assert TARGET not in [it.protocol for it in check.campaigns.campaigns]
    assert not any(scope.is_target for scope in check.scopes)
    expected = [it.name for it in plan("--all-defects").records() if it.kind != "defect"]
    assert [it.name for it in check.records()] == expected != []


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


def test_ten_first_seeds_together_search_every_scope_of_malachi(plan):
    searched = {it.name for seed in range(10) for it in plan(f"--first-seed {seed}").scopes}

    assert searched == {it.name for it in scopes_named([]) if not (it.is_target or it.is_archived)}


@pytest.mark.parametrize("options", ["--all-defects", "--record", "--deep"])
def test_these_options_leave_nothing_out(plan, options):
    assert is_whole(plan(options))


@pytest.mark.parametrize("options", ["--protocol target", "--record-rules"])
def test_these_options_leave_out_only_the_defects(plan, options):
    check = plan(options)

    assert check.left_out == LeftOut(has_defects=True)
    assert len(check.campaigns.campaigns[-1].seeds) == 1_000


@pytest.mark.parametrize("options", ["--protocol today", "--repaired", "--shard 1/2"])
def test_one_protocol_or_a_shard_is_not_sampled(plan, options):
    check = plan(options)

    assert (check.left_out.scopes, check.left_out.runs) == ((), 0)


@pytest.mark.parametrize("path", ["reference/target/store.py", "reference/machine/invariants.py"])
def test_an_edit_of_the_target_or_of_the_machines_invariants_leaves_nothing_out(plan, path):
    assert is_whole(plan(edit=edit_of(path)))


@pytest.mark.parametrize("is_concerned", [False, True])
def test_an_edited_rule_of_malachi_spares_only_a_target_that_does_not_use_it(
    plan, monkeypatch, is_concerned
):
    monkeypatch.setattr(type(TARGET), "is_concerned", lambda *_: is_concerned)

    check = plan(edit=edit_of("reference/reading.py"))

    assert is_malachi_whole(check)
    assert has_defects(check)
    assert is_whole(check) == is_concerned


@pytest.mark.parametrize(
    "path",
    [
        "spec/commands.py",
        "checker/model/malachi/cluster/state.py",
        "extensions/target/model/scopes/scope_runs.py",
    ],
)
def test_an_edit_that_git_shows_leaves_nothing_out(plan, monkeypatch, path):
    monkeypatch.setattr(edits, "edited_definitions", lambda: [SimpleNamespace(path=path)])

    assert is_whole(plan())


def test_an_own_invariant_leaves_nothing_out(plan, monkeypatch):
    monkeypatch.setattr(own_invariants, "few_topics", lambda _metadata: None, raising=False)

    assert is_whole(plan())


def test_a_scope_without_a_recorded_size_is_never_left_out(plan, monkeypatch):
    new = replace(scope_named("open-single"), name="open-new", size=None)
    monkeypatch.setattr(selected_scopes, "SCOPES", [*selected_scopes.SCOPES, new])

    assert all(new in plan(f"--first-seed {seed}").scopes for seed in range(2))


@pytest.mark.parametrize(
    "folder",
    [
        "spec/laws",
        "checker/defects",
        "extensions/target/model/invariants",
        "extensions/target/model/defects",
    ],
)
def test_an_edited_invariant_or_defect_leaves_nothing_out_without_git(
    plan, monkeypatch, tmp_path, folder
):
    assert (invariant_files.INSTALLED / folder).is_dir()
    file = tmp_path / folder / "store.py"
    file.parent.mkdir(parents=True)
    file.write_text("LIMIT = 2\n")
    monkeypatch.setattr(invariant_files, "INSTALLED", tmp_path)
    for owner in ("checker", "extensions/target"):
        (tmp_path / owner / "generated").mkdir(parents=True)
    TARGET_INVARIANTS.record()
    invariant_files.MALACHI_INVARIANTS.record()
    assert not is_whole(plan())

    file.write_text("LIMIT = 1\n")

    assert is_whole(plan())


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
    records = [it for it in TODAY.expected_searches() if it.bug == "blank-primary"]
    monkeypatch.setattr(selected_scopes, "SCOPES", [*map(scope_named, names)])
    monkeypatch.setattr(expectations, "expected_records", lambda: records)
    monkeypatch.setitem(RUNS, Level.QUICK, 1)

    assert run(["check", "--jobs", "1"]) == Exit.OK

    assert re.search(r"(?m)^today .* loses records: known bugs", capsys.readouterr().out)


def test_each_report_says_what_the_sample_lacks(monkeypatch, tmp_path, capsys):
    kept, skipped = "open-pair:acts=2,callers=today", "open-single"
    monkeypatch.setattr(selected_scopes, "SCOPES", [scope_named(kept), scope_named(skipped)])
    monkeypatch.setattr(expectations, "expected_records", list)
    monkeypatch.setattr(sampling, "FEWEST_RUNS", 1)
    monkeypatch.setitem(RUNS, Level.QUICK, 4)

    code = run(["check", "--jobs", "1", "--format", "json", "--junit", str(tmp_path / "out.xml")])

    validator("check").validate(report := json.loads(capsys.readouterr().out))
    assert (code, [scope["name"] for scope in report["scopes"]]) == (Exit.OK, [kept])
    untested = [it["name"] for it in report["conclusion"]["items"] if it["status"] == "untested"]
    assert untested == [
        "the target protocol",
        "the seeded defects",
        "1 slow scope",
        "9 further random runs",
    ]
    _, limits, advice = lines = report["conclusion"]["lines"]
    assert max(map(len, lines)) <= 100
    assert "skips the target, seeded defects and slow work" in limits
    assert "--all-defects" in advice
    suites = junitparser.JUnitXml.fromfile(str(tmp_path / "out.xml"))
    cases = {case.name: case for suite in suites for case in suite}
    assert cases[skipped].is_skipped
    assert limits in cases["the verdict is PASS"].system_out

    assert run(["check", "--jobs", "1", "-v"]) == Exit.OK
    verdict = capsys.readouterr().out.partition("PASS: ")[2]
    assert all(name in verdict for name in untested)
