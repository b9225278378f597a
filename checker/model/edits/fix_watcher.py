"""Aims the edit-guided runs at a fix of Malachi, as if the fix were an edit of the rules.

`near_edit` goes back to the steps whose result the fix has changed. The arranged runs are the known
bugs' cases. No run counts as broken here: the comparison keeps each that the fix makes worse.
"""

from collections.abc import Callable
from dataclasses import replace

from malachi_model.checker.model.edits.cluster_watcher import (
    History,
    features_of,
    place_after,
    play_trial,
)
from malachi_model.checker.model.edits.near_edit import FRESH, NearEdit, Observation, Place, Trial
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.settings import UNRELIABLE, Script
from malachi_model.checker.model.malachi.fixes.fix_check import CASES, Comparison, script_named
from malachi_model.checker.model.malachi.fixes.paired_runs import HarmPlayer, with_todays_nodes
from malachi_model.checker.model.malachi.fixes.paired_search import prefixes_of
from malachi_model.checker.model.malachi.guarantees.internal_events import Happening
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.support.processes import REQUEST


class _Unjudged(Cluster):
    def emit(self, happening: Happening) -> None:
        """Run no detector and no monitor, since a fix switches some of them on or off."""


class FixWatcher:
    """Plays the trials for one comparison."""

    arranged_runs = len(CASES)
    fresh_share = FRESH

    def __init__(self, comparison: Comparison) -> None:
        self._comparison = comparison
        self._cases = [
            max(prefixes_of(script_named(scope), comparison.after), key=lambda run: len(run.steps))
            for scope in CASES.values()
        ]

    def watch(self, trial: Trial) -> Observation:
        """Play and compare a trial, and return the places at which the fix has mattered."""
        player = self._play(trial)
        self._comparison.compare(player)
        places: dict[object, Place] = {}
        steps = player.begun or []
        states = [*(step.variables for step in steps[1:]), tuple(player.variables)]
        for step, state, footprint in zip(
            steps, states, player.footprints[-len(steps) :], strict=True
        ):
            place = place_after(player, step, frozenset(), differs=True)
            if (place.kind, place.context) not in places:
                without = _Unjudged(player.setup, self._comparison.before, list(step.variables))
                without.perform_step(step.task)
                if tuple(without.variables) != state or without.facts != footprint.facts:
                    places[place.kind, place.context] = place
        is_fresh = not trial.turns and trial.arranged is None
        return Observation(
            is_broken=False,
            taken=set(),
            places=[*places.values()],
            history=History(tuple(played.step for played in player.played)),
            features=features_of(trial, player) if is_fresh else (),
        )

    def repeat(self, trial: Trial) -> None:
        """Play a trial, and report nothing."""
        self._play(trial)

    def shrink_trial(self, trial: Trial) -> Script:
        """Return the whole script of a trial. The comparison shrinks the runs that it keeps."""
        return script_of(self._play(trial))

    def _play(self, trial: Trial) -> HarmPlayer:
        rules = self._comparison.after
        case = None if trial.arranged is None else self._cases[trial.arranged]
        if case and not trial.turns:
            arranged = HarmPlayer(case, rules)
            arranged.begun = []
            return arranged.play_script()

        def new_player(_seed: int, drawn: Script) -> HarmPlayer:
            cluster = replace(case, unreliable=UNRELIABLE) if case else with_todays_nodes(drawn)
            return HarmPlayer(cluster, rules)

        player = play_trial(trial, new_player)
        assert isinstance(player, HarmPlayer), "it is the new player"
        return player


def try_guided_runs(
    comparison: Comparison, runs: int, first_seed: int = 0, is_done: Callable[[], bool] = bool
) -> None:
    """Add so many guided runs to a comparison, or fewer once it `is_done`."""
    guide = NearEdit(FixWatcher(comparison), first_seed)
    while guide.tally.runs < runs and not (REQUEST.is_made or is_done()):
        # The comparison is in this process, so the runs have to be too.
        guide.play_round(runs - guide.tally.runs, workers=1)
