"""`cluster` blames a known bug only if a replay with our fixes, as in `check`, confirms that."""

import json

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.invariants.known_counterexamples import Tolerance
from malachi_model.checker.model.malachi.random import experiments
from malachi_model.checker.model.malachi.random.replaying import Variation
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.simulation.causes import Rerun, causes_in
from testbed.checkouts import Checkout
from testbed.histories.cluster_logs import run_of

pytestmark = pytest.mark.slow
SHORT = ["cluster", "--actions=30", "--faults=expire"]
HARMED = [*SHORT, "--seed=1"]


def causes_by_kind(report):
    return {bug["harm"]["kind"]: [*bug["holes"]] for bug in json.loads(report)["holes"]}


def test_a_harm_that_is_on_no_triggered_bugs_list_passes_if_a_fix_cures_it(capsys):
    """A topic is created again while a batch for the old one is under way.

    With the fix of `recreated-topic`, the same record is still lost through `forgotten-fence`.
    """
    assert run(["cluster", "--seed=789", "--format=json"]) == Exit.OK

    assert causes_by_kind(capsys.readouterr().out)["lost"] == ["forgotten-fence"]


def test_a_triggered_bug_is_no_excuse_if_no_fix_helps(capsys, monkeypatch):
    assert run(HARMED) == Exit.OK
    monkeypatch.setattr(experiments, "fixes_of", lambda *_, **__: frozenset({"keep-topics"}))

    assert run(HARMED) == Exit.BROKEN
    assert "matches none of the known bugs" in capsys.readouterr().out


def test_the_verdict_mentions_a_harm_that_only_all_fixes_together_cure(capsys, monkeypatch):
    suspects = Tolerance.suspects
    monkeypatch.setattr(Tolerance, "suspects", lambda self, it, _: suspects(self, it, frozenset()))

    assert run(HARMED) == Exit.OK
    assert "that no listed bug explains" in capsys.readouterr().out.rpartition("PASS")[2]


def test_a_known_bug_does_not_excuse_an_edit_that_widens_its_harm(tmp_path):
    """The frontend forgets its counters with the last segment, as it does today at a restart."""
    copy, file = Checkout(tmp_path), "reference/refreshing.py"
    line = (
        "front = front if vnodes.merged(front.view).segments else"
        " replace(front, offsets=type(front.offsets)())"
    )

    with copy.edited(file, copy.with_first_line(file, "drop_stale_active_segments", line)):
        done = copy.run(*SHORT, "--seed=2", "--format=json")

    assert done.returncode == Exit.BROKEN
    assert causes_by_kind(done.stdout)["lost"] == []


@pytest.mark.long_except(every=10)
@pytest.mark.parametrize("seed", range(2, 22))
def test_a_replay_is_the_same_run_and_the_short_cut_changes_no_verdict(seed):
    played = run_of(seed, actions=50)

    again = Rerun(played.schedule, played.lines).play(Variation()).run
    short, whole = (causes_in(played, takes_short_cut=it) for it in (True, False))

    assert (again.violations, again.calls) == (played.violations, played.calls)
    assert short.items() <= whole.items()
    assert (None in short.values()) == (None in whole.values())
