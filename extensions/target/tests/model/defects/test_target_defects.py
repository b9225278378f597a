"""The seeded defects of the target protocol.

A *seeded defect* is a deliberate bug, such as T05, in which the primary acknowledges without a
majority. Each has a scripted run, `shown_in`, that must violate the invariant `caught_by`.
"""

import json
import tomllib
from dataclasses import replace
from random import Random

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.model.defects import catalogue
from malachi_model.extensions.target.model.defects.catalogue import (
    TARGET_DEFECTS,
    target_defect_named,
)
from malachi_model.extensions.target.model.invariants.statements import INVARIANTS
from malachi_model.extensions.target.model.playing import added_requests, liveness_driver
from malachi_model.extensions.target.model.playing.stage import Stage, small_layout
from malachi_model.extensions.target.model.random.random_runs import play_script
from malachi_model.extensions.target.model.random.swarm_runs import play_sampled_seed
from malachi_model.extensions.target.model.simulator.actions import LoseDisk
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.report.target_defects import play_defect
from malachi_model.reference.target.messages import Consume
from malachi_model.spec.clauses import sentence_of
from testbed.checkouts import ROOT
from testbed.defects.blind_defects import OF_THE_TARGET
from tests.support.harness.sampling import sample_and_sweep
from tests.support.outputs.schemas import validator

ARRANGEMENTS = {each.shown_in.arrange.__name__: each.shown_in for each in TARGET_DEFECTS}


@pytest.mark.parametrize("defect", TARGET_DEFECTS, ids=lambda each: each.name)
def test_a_defect_breaks_its_invariant(defect):
    assert play_defect(defect).problem is None


@pytest.mark.slow
@sample_and_sweep("seeds", range(1, 2), range(2, 12))
def test_no_defect_needs_a_lucky_seed(seeds, monkeypatch):
    """Each phase gets another seed, and `Consume` seems to have a new field.

    If this fails, give the defect's plan `is_random=False`, and state its choices.
    """
    monkeypatch.setattr(added_requests, "EXTENDED", (Consume,))
    monkeypatch.setattr(added_requests, "ADDED_REQUEST", 1)
    drawn = [defect for defect in TARGET_DEFECTS if defect.shown_in.plan.is_random]

    for seed in seeds:
        monkeypatch.setattr(liveness_driver, "Random", lambda _, seed=seed: Random(seed))

        assert {play_defect(defect).problem for defect in drawn} == {None}, seed


def test_a_further_draw_does_not_change_a_scripted_phase(monkeypatch):
    """If `Consume` has a new field, then clients make one more draw before each request."""
    scripted = target_defect_named("T129").shown_in

    def actions(seed):
        busy = replace(scripted.plan, seed=seed, busy_rounds=1)
        return [played.action for played in play_script(scripted.layout, [busy]).player.played]

    before = actions(seed=0)
    monkeypatch.setattr(added_requests, "EXTENDED", (Consume,))

    assert actions(seed=1) == before


def test_the_defect_of_old_disk_ids_leaves_a_broker_alone_that_joins_later():
    stage = Stage(small_layout(newcomers=1), target_defect_named("T02").roles)
    lost = stage.network.store_of("b4").disk

    stage.do(LoseDisk("b4"))

    assert stage.network.store_of("b4").disk != lost


@pytest.mark.slow
@sample_and_sweep("seeds", range(3), range(3, 60))
def test_no_defect_raises_an_error_in_the_states_of_random_runs(seeds):
    """Each defect gets every state and event of its role. Most take some of those steps."""
    runs = map(play_sampled_seed, seeds)
    steps = (played.step for run in runs for played in run.player.played if played.step)
    triggered = set()

    for step in steps:
        role = type(step.before).__name__.lower()
        for defect in TARGET_DEFECTS:
            if defect.role == role and defect.wrong_step(step.before, step.event):
                triggered.add(defect.name)

    assert len(triggered) > len(TARGET_DEFECTS) / 2


@pytest.mark.parametrize("name", ARRANGEMENTS)
def test_the_true_roles_survive_the_run_of_a_defect(name):
    """Without the bug, the same run violates nothing, although liveness is required (`was_due`)."""
    played = ARRANGEMENTS[name].play(Roles(), name)

    assert played.player.violations == []
    assert played.was_due


def test_each_arranged_run_has_a_name_of_its_own():
    for defect in TARGET_DEFECTS:
        assert ARRANGEMENTS[defect.shown_in.arrange.__name__] == defect.shown_in, defect.name


def test_every_invariant_is_seen_to_fail():
    assert {each.caught_by for each in TARGET_DEFECTS} == set(INVARIANTS)


def test_each_defect_has_names_of_its_own_and_cites_a_rule():
    """Its number and its title both find it, and neither names a defect of Malachi."""
    for defect in TARGET_DEFECTS:
        for name in (defect.name, defect.title.lower()):
            assert target_defect_named(name) is defect
            assert defect_named(name) is None
        assert sentence_of(defect.rule_id)


def test_each_blind_defect_of_the_benchmark_fits_the_roles():
    """The benchmark plants bugs by replacing text, so each `old` text must occur exactly once."""
    for defect in tomllib.loads(OF_THE_TARGET.read_text("utf-8"))["defect"]:
        assert (ROOT / defect["file"]).read_text("utf-8").count(defect["old"]) == 1, defect["name"]


def test_a_named_defect_is_shown_and_saved_as_a_case_that_breaks_again(tmp_path, capsys):
    assert run(["defects", "minority-acknowledges", "--out", str(tmp_path)]) == Exit.OK
    said = capsys.readouterr().out
    assert "\nThis violates no_acknowledged_record_is_lost: " in said
    assert said.splitlines()[-1].startswith("PASS: the checker caught the bug")

    assert run(["judge", str(tmp_path / "T05.toml")]) == Exit.OK


@pytest.mark.slow
@sample_and_sweep("defects", TARGET_DEFECTS[::7], TARGET_DEFECTS)
def test_all_saved_defects_play_again_and_the_report_fits_its_schema(
    defects, tmp_path, capsys, monkeypatch
):
    monkeypatch.setattr(catalogue, "TARGET_DEFECTS", defects)
    arguments = ["defects", "--protocol", "target", "--out", str(tmp_path), "--format", "json"]
    assert run(arguments) == Exit.OK
    report = json.loads(capsys.readouterr().out)
    validator("defects").validate(report)
    assert len(report["target_defects"]) == len(list(tmp_path.iterdir())) == len(defects)

    assert run(["judge", str(tmp_path)]) == Exit.OK


def test_a_defect_that_does_no_harm_fails_the_command(monkeypatch, capsys):
    harmless = replace(TARGET_DEFECTS[0], mistake=lambda _node, _event: None)
    monkeypatch.setattr(catalogue, "TARGET_DEFECTS", [harmless])

    assert run(["defects", "--protocol", "target"]) == Exit.BROKEN
    assert capsys.readouterr().out.splitlines()[-1].startswith("FAIL: ")


@pytest.mark.parametrize("line", ["T01 --harm", "D02 --protocol target", "T999"])
def test_what_cannot_be_shown_gets_one_line(line, capsys):
    assert run(["defects", *line.split()]) == Exit.USAGE
    assert capsys.readouterr().err.count("\n") == 1


@pytest.mark.slow
@pytest.mark.parametrize("form", ["text", "markdown", "json", "mermaid"])
def test_explain_shows_the_run_of_a_defect(form, capsys):
    assert run(["explain", "t05", "--format", form]) == Exit.OK

    assert "Append p1.1 to t/r0/s0" in capsys.readouterr().out
