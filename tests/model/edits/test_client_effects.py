"""A `changed` edit says what clients notice: the first answer of each run that differs."""

import shlex
from io import StringIO

import pytest

from malachi_model.checker.check.campaigns import Campaign
from malachi_model.checker.check.edit_check import EditCheck
from malachi_model.checker.check.edit_effects import Example
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.edits.client_effects import (
    Effect,
    Noticed,
    Seen,
    effect_of,
    first_difference,
)
from malachi_model.checker.model.edits.cluster_copies import ClusterCopy
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.scopes.naming import name_of_run, rules_of, settings_named
from malachi_model.checker.protocols.protocols import REPAIRED
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.versions.recorded_rules import current_sources
from tests.model.edits.test_cluster_watcher import drawn_run, edit_from

READ = Seen("the read", records=("a0", "b0"), skips=1)
FAILED_READ = Seen("the read", "timeout", records=())
PRODUCE, REMOVAL = Seen("the produce"), Seen("a0", is_removal=True)
EXPIRY = (
    "run:messages=apart,steps=1: f1 produces a0 at once; 2: f1 rolls at once;"
    " 3: f1 expires what is more than 0 records at once"
)


@pytest.mark.parametrize(
    ("better", "worse", "effect", "reverse"),
    [
        (READ, FAILED_READ, Effect.READ_FAILS, Effect.SUCCEEDS),
        (READ, READ._replace(records=("a0",)), Effect.FEWER_RECORDS, Effect.MORE_RECORDS),
        (READ, READ._replace(skips=0), Effect.FEWER_SKIPS, Effect.OTHER),
        (PRODUCE, PRODUCE._replace(error="sealed"), Effect.REQUEST_FAILS, Effect.SUCCEEDS),
        (PRODUCE, None, Effect.NO_ANSWER, Effect.OTHER),
        (None, REMOVAL, Effect.EARLIER_REMOVAL, Effect.LATER_REMOVAL),
    ],
)
def test_a_worse_answer_is_told_from_a_better_one(better, worse, effect, reverse):
    due = {"a0", "b0"}

    assert (effect_of(better, worse, due), effect_of(worse, better, due)) == (effect, reverse)


@pytest.mark.parametrize("records", [("a0",), ("a0", "c0"), ()])
def test_a_read_that_lacks_an_unacknowledged_record_has_lost_nothing(records):
    assert effect_of(READ, READ._replace(records=records), {"a0"}) is Effect.OTHER


def noticed_in(scope, edit):
    """What clients notice of an edit in a scope of one run."""
    player = Player(settings_named(scope).script, rules_of(scope))
    player.begun = []
    recorded = ClusterCopy(edit.recorded, parse_name(scope).repairs)
    return first_difference(player.play_script(), recorded)


def with_first_line(file, function, line):
    """The edit that has removed a line from the beginning of a function."""
    text = current_sources()[file].decode()
    start = text.index(f"def {function}(")
    head = text[start : text.index('"""\n', start) + len('"""\n')]
    return edit_from(file, head, f"{head}    {line}\n")


@pytest.fixture(scope="module")
def expiring():
    """Before this edit, retention removed nothing."""
    return with_first_line("coordinating.py", "retention_expired", "return ()")


@pytest.mark.slow
def test_the_same_rules_give_the_same_answers_in_runs_with_faults(expiring):
    same = ClusterCopy(expiring.current, frozenset(REPAIRED.repairs))

    assert {first_difference(drawn_run(seed), same).effect for seed in range(8)} == {Effect.NONE}


@pytest.mark.slow
def test_the_first_differing_answer_comes_with_its_step(expiring):
    noticed = noticed_in(EXPIRY, expiring)

    assert noticed == (Effect.EARLIER_REMOVAL, 3, "that does not happen", "a0 is removed")


@pytest.mark.slow
def test_a_run_that_the_recorded_rules_cannot_follow_is_not_called_the_same():
    edit = with_first_line("coordinating.py", "retention_expired", "raise KeyError")

    assert noticed_in(EXPIRY, edit).effect == Effect.UNKNOWN


@pytest.mark.slow
@pytest.mark.long
def test_the_report_warns_of_a_worse_answer_with_a_run_that_has_it(expiring):
    check = EditCheck(expiring, [Campaign(REPAIRED, range(4))], "")

    assert check.play(workers=1, out=None) is None
    check.conclude(is_broken=False, is_finished=True, are_numbers_changed=False)

    report = check.as_json()
    assert report["outcome"] == "changed"
    assert report["protocols"][0]["effects"]["earlier_removal"]
    assert "Warning: in this run, retention removes records earlier:" in check.lines()
    assert "retention removes records earlier" in next(check.items()).reason
    assert noticed_in(report["example"]["scope"], expiring).effect == Effect.EARLIER_REMOVAL


@pytest.mark.slow
@pytest.mark.parametrize("repairs", [(), ("keep-edge",), REPAIRED.repairs], ids=len)
def test_the_command_of_the_report_replays_its_run(repairs, monkeypatch, capsys):
    scope = name_of_run(settings_named(EXPIRY).script, repairs)
    *_, line = Example(Noticed(Effect.EARLIER_REMOVAL), (), scope).lines()
    monkeypatch.setattr("sys.stdin", StringIO("1\n1\n1\nq\n"))

    assert run([*shlex.split(line.partition("malachi-model ")[2]), "--terminal"]) == 0
    assert "3: f1 expires" in capsys.readouterr().out
