"""`simulate --protocol target`, as its users see it.

A *role* is the code of one kind of node, such as the store. A *race* is a named interleaving whose
occurrences the random runs count. `service_due` counts the runs in which liveness was required.
"""

import json
from dataclasses import replace

import pytest

from extensions.target.tests.support.target_stage import Stage
from malachi_model.checker.commands.core import simulate_clusters
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.parallel.parallel_searches import SWITCH, Searches
from malachi_model.checker.protocols import random_runs
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.versions import edits
from malachi_model.extensions.target.commands import sampled
from malachi_model.extensions.target.model.playing.races import RACES
from malachi_model.extensions.target.model.random.random_runs import play_script, play_seed, shrink
from malachi_model.extensions.target.model.simulator.costs import costs_of
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.scopes.sampler import TargetSampler
from malachi_model.reference.target import store
from malachi_model.reference.target.messages import Append, Send, Stored
from tests.support.outputs.schemas import validator

SIMULATE = ["simulate", "--protocol", "target"]


@pytest.fixture(autouse=True)
def _one_core(monkeypatch):
    monkeypatch.setattr(simulate_clusters, "cores", lambda: 1)


def on_append(mistake):
    """Return roles whose store makes a mistake when a batch arrives."""

    def step(node, event):
        if isinstance(getattr(event, "message", None), Append):
            return mistake(node, event)
        return store.step(node, event)

    return Roles(store=step)


def acknowledge_at_once(node, event):
    """A defect: the store acknowledges a batch without storing it."""
    segment = event.message.segment
    return node, (Send(event.sender, Stored(event.message.request, segment.id, segment.start)),)


def reported(capsys, *arguments):
    """Run `simulate`, and return its exit code and its validated JSON report."""
    code = run([*SIMULATE, *arguments, "--format", "json"])
    report = json.loads(capsys.readouterr().out)
    validator("simulate").validate(report)
    return code, report


@pytest.mark.slow
def test_shards_count_the_same_races_as_the_whole(capsys):
    whole, first, second = (
        reported(capsys, "--runs", "4", *shard)[1]["sampled"]
        for shard in ([], ["--shard", "1/2"], ["--shard", "2/2"])
    )

    assert whole["runs"] == first["runs"] + second["runs"] == 4
    assert whole["service_due"] == first["service_due"] + second["service_due"] > 0
    assert whole["races"] == {name: first["races"][name] + second["races"][name] for name in RACES}
    assert any(whole["races"].values())


def test_verbose_has_a_row_for_each_race_for_liveness_and_for_costs(capsys):
    """The rows lie between the first line and the last four.

    "sent" begins the heading of the costs.
    """
    assert run([*SIMULATE, "--runs", "1", "-v"]) == Exit.OK
    lines = capsys.readouterr().out.splitlines()

    causes = reported(capsys, "--runs", "1")[1]["sampled"]["costs"]

    assert [line.split()[0] for line in lines[1:-4]] == [*RACES, "liveness", "sent", *causes]
    assert "no invariant was violated (target protocol; 1 random run)" in lines[-2]


def test_a_request_is_charged_with_all_that_it_causes():
    stage = Stage()
    stage.produce("a")
    before = costs_of(stage.player.played)

    stage.produce("b")

    # The record goes to the frontend, the primary and two followers, and each of them answers.
    assert costs_of(stage.player.played) - before == {
        ("Produce", "count"): 1,
        ("Produce", "messages"): 8,
        ("Produce", "records"): 4,
    }


def test_a_failing_run_is_shown_shrunk_with_its_harm_and_its_seed(capsys, monkeypatch):
    monkeypatch.setattr(sampled, "TARGET_SAMPLER", TargetSampler(on_append(acknowledge_at_once)))

    assert run(SIMULATE) == Exit.BROKEN
    said = capsys.readouterr().out
    code, report = reported(capsys)

    assert "This violates a_producer_is_told_where_its_records_are: " in said
    assert f"simulate --protocol target --seed {report['sampled']['failing_seed']} " in said
    assert code == Exit.BROKEN
    assert len(report["trace"]["steps"]) < 15


def test_a_failing_run_names_the_edits(capsys, monkeypatch):
    monkeypatch.setattr(sampled, "TARGET_SAMPLER", TargetSampler(on_append(acknowledge_at_once)))
    edit = edits.Edit("append", "reference/target/store.py", 3)
    monkeypatch.setattr(edits, "edited_definitions", lambda: [edit])

    assert run(SIMULATE) == Exit.BROKEN
    assert "Edited since the rules were recorded: append (" in capsys.readouterr().out


def test_a_saved_run_is_a_case_that_the_true_roles_do_not_break(tmp_path, capsys, monkeypatch):
    """The saved run delivers the faulty store's early `Stored` reply.

    The real store has not sent one at that point, so the case cannot be played on it.
    """
    monkeypatch.setattr(sampled, "TARGET_SAMPLER", TargetSampler(on_append(acknowledge_at_once)))

    assert run([*SIMULATE, "--out", str(tmp_path)]) == Exit.BROKEN
    (path,) = tmp_path.iterdir()
    assert f"Saved as a case in {path}" in capsys.readouterr().out

    assert 'law = "a_producer_is_told_where_its_records_are"' in path.read_text("utf-8")
    assert run(["judge", str(path)]) == Exit.USAGE
    said = capsys.readouterr().err
    assert "the rules no longer allow this run" in said
    assert "Stored #1 is not in flight" in said


@pytest.mark.slow
def test_a_walk_through_a_scope_is_saved_as_a_case_that_plays_again(tmp_path):
    assert run([*SIMULATE, "target-retry", "--runs", "2", "--out", str(tmp_path)]) == Exit.OK

    assert run(["judge", str(tmp_path / "target-retry.toml")]) in {Exit.OK, Exit.UNDETERMINED}


def test_a_shrunk_script_plays_again_to_the_same_violation():
    roles = on_append(acknowledge_at_once)
    failed = next(each for seed in range(20) if (each := play_seed(seed, roles)).broken)

    short = shrink(failed)
    again = play_script(short.player.network.layout, short.script, roles)

    assert again.player.violations == short.player.violations
    assert again.broken & failed.broken


@pytest.mark.parametrize(
    ("mistake", "said"),
    [
        (lambda node, _: node, "on Append, the store returns Store("),
        (lambda _, __: (None, ()), "on Append, the store returns (None, ()): return a Store"),
        (lambda node, event: (node, ((event.sender, 7),)), "on Append, the store sends ('f"),
        (
            lambda node, event: store.step(replace(node, copies=None), event),
            "reference/target/store.py:",
        ),
    ],
)
def test_a_role_that_misbehaves_is_the_users_error(mistake, said, capsys, monkeypatch):
    """The store returns no pair, returns no state, sends something that is no message, or raises.

    The error says so in its first line, and marks the step that delivers the `Append`.
    """
    monkeypatch.setattr(sampled, "TARGET_SAMPLER", TargetSampler(on_append(mistake)))

    assert run(SIMULATE) == Exit.USAGE
    error = capsys.readouterr().err

    assert said in error.splitlines()[0]
    assert ": Append" in error.partition("^ the error occurs in this step")[0].splitlines()[-2]


@pytest.mark.parametrize(
    "arguments", [["simulate", "-v"], ["simulate", "race", "--protocol", "target"]]
)
def test_incompatible_options_of_simulate_are_refused(arguments, capsys):
    assert run(arguments) == Exit.USAGE
    assert capsys.readouterr().err.count("\n") == 1


@pytest.mark.slow
def test_the_tally_of_a_batch_is_cached(tmp_path, monkeypatch, capsys):
    """The result of two runs is in the cache afterwards, but not for the same seeds of another
    protocol.
    """
    monkeypatch.delenv(SWITCH)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    (sample,) = random_runs.make_samples(TargetSampler(), range(2))

    with Searches() as searches:
        ((_, played),) = searches.run_all([], 1, [sample])

        assert capsys.readouterr().err == ""
        assert searches._cached_tally(sample) == played  # noqa: SLF001 - reads the cache without playing
        assert searches._cached_tally(replace(sample, target=None)) is None  # noqa: SLF001 - reads the cache without playing
