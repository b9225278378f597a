"""Where the edit-guided runs spend their trials and their faults."""

from collections import Counter
from types import SimpleNamespace

import pytest

from malachi_model.checker.model.edits.near_edit import NearEdit, Observation, Place, Trial
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random import mixes
from malachi_model.checker.model.malachi.random.act_runner import ActRunner
from malachi_model.checker.model.malachi.random.dice import Dice as ClusterDice
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.protocols.protocols import REPAIRED
from malachi_model.checker.versions.recorded_rules import current_sources
from malachi_model.checker.versions.rule_edits import RuleEdit


def test_places_whose_continuations_end_in_a_known_bug_get_fewer_trials_but_some():
    returns = Counter()

    def watch(trial):
        if not trial.turns:
            return Observation(False, set(), [Place("kind", trial.seed, at=1)])
        returns[trial.seed] += 1
        return Observation(False, set(), ends_in_known_bug=trial.seed == 0)

    near = NearEdit(SimpleNamespace(watch=watch, arranged_runs=0, fresh_share=0), 0)
    for _ in range(100):
        near.play_round(2, workers=1)

    assert 0 < 5 * returns[0] < returns[1]


def test_pauses_within_a_round_do_not_change_its_trials():
    def trials(pause_after):
        played = []

        def watch(trial):
            played.append(trial)
            return Observation(False, set(), [Place("kind", trial.seed, at=1)])

        watcher = SimpleNamespace(watch=watch, arranged_runs=0, fresh_share=0.3)
        near = NearEdit(watcher, 0)
        while near.tally.runs < 120:
            near.play_round(120 - near.tally.runs, workers=1, pause_after=pause_after)
        return played

    assert trials(pause_after=7) == trials(pause_after=None)


@pytest.fixture(scope="module")
def edit():
    """An edit of when Malachi sends a fence again."""
    now = current_sources()
    before = {
        "rolling.py": now["rolling.py"].replace(b"roll.fence_sent_at is None or", b"False and"),
    }
    return RuleEdit(now | before, now)


@pytest.mark.slow
def test_a_place_of_malachi_names_what_the_edited_step_has_read(edit):
    watcher = REPAIRED.watcher(edit)
    places = (place for seed in range(30) for place in watcher.watch(Trial(seed)).places)

    read = next(place.read for place in places if place.differs)

    assert any(".s" in name for name in read)  # a segment, such as r0.s1


def test_faults_of_malachi_prefer_the_aim():
    def hits(aim):
        script = Script(brokers=3, replicas=3, unreliable=("followers",))
        dice, chances = ClusterDice(0), []
        player = Player(script, REPAIRED.sampler().rules)
        player.aim = aim
        runner = ActRunner(dice, player, mixes.draw_mix(dice, script), mixes.Theme.NONE)
        player.play(RunStep(1, "f1 produces a0"))
        while player.messages:
            player.play(RunStep(1, ""), chances.append)
        stops = sum("b2" in runner.line_of(ACTS["stop"]) for _ in range(200))
        return stops, len(chances)

    for aimed, usual in zip(hits({"b2", "r0.s0"}), hits(set()), strict=True):
        assert aimed > 1.5 * usual > 0
