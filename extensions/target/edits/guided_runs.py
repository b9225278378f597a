"""Plays the runs of the target that `near_edit` has chosen.

This is the executing half of a directed fuzzer. `near_edit` keeps *places*, which are states of
earlier runs in which edited code ran, and chooses *trials*. For example, a trial may say: replay
the first 80 steps of seed 5, and draw the rest from seed 912. That switch is called a *turn*.

A trial is one of four things: the random run of a new seed, the scripted run of a seeded defect, a
long random continuation from a place of an earlier run, or a series of short `follow_ups` from it.

The random ones differ from ordinary runs in two ways. Their sizes and counts lie around the numbers
in the edit (`edit_sizes`). And they may always lose a disk that is in no replica set, because a
design must not come to rely on such a disk.
"""

import pickle
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from malachi_model.checker.model.edits.near_edit import Trial
from malachi_model.extensions.target.edits.compared_runs import ComparingPlayer, Versions
from malachi_model.extensions.target.edits.edit_sizes import SizedContents, Sizes
from malachi_model.extensions.target.edits.follow_ups import FollowUp, operation_of_last_step
from malachi_model.extensions.target.model.defects.seeding import Arrangement
from malachi_model.extensions.target.model.playing.forks import forked
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.role_errors import playing
from malachi_model.extensions.target.model.random.episode_runs import EpisodeRun
from malachi_model.extensions.target.model.random.mixes import FOCUSES, Dice, Mix, draw_mix
from malachi_model.extensions.target.model.random.random_runs import (
    Run,
    draw_run,
    drawer_of,
    play_script_on,
)
from malachi_model.extensions.target.model.random.swarm_runs import SwarmRun
from malachi_model.extensions.target.model.random.swarm_table import begins_aged, draw_swarm
from malachi_model.extensions.target.model.simulator.actions import Action, Ask, Deliver, MessageId
from malachi_model.extensions.target.model.simulator.nodes import Layout, Roles

# Each value has beside it what it balances, but the exact numbers are guesses.
MIXED_EVERY = 4  # the other new seeds give swarm runs, whose kinds can be aimed at the edit
RACED = 0.3  # of the long continuations; the others try everything else after the edited step
SAME_FOCUS = 0.67  # the requests and faults that have led to the edit are likely to meet its effect
ROOMY_SEGMENTS = 0.3  # the other runs keep their short segments, which are sealed more often
REQUESTS_BACK = (1, 1, 2, 3, 4)  # after a longer rewind, a run seldom meets the edit again
LONGEST_REWIND = 200  # in steps, which each follow-up has to take again
EVERY_MESSAGE_CHECKED = 0.06  # to check all guarantees triples the time of a run


class GuidedRun(NamedTuple):
    """A finished run."""

    player: ComparingPlayer
    shared: int = 0
    """How many of its first steps a follow-up shares with the others of its series."""
    features: tuple[str, ...] = ()
    """What a swarm run has drawn. Later runs prefer what has led to edited code."""


class GuidedRuns:
    """Plays the trials for one edit."""

    def __init__(self, versions: Versions) -> None:
        self._versions = versions
        self._numbers = versions.edit.numbers()

    def play(self, trial: Trial, roles: Roles) -> list[GuidedRun]:
        """Play the runs of a trial, up to the first that violates an invariant."""
        # Without a turn, a trial starts from nothing and replays no earlier run.
        if not trial.turns:
            if trial.arranged is not None:
                return [self._play_arranged(arrangements()[trial.arranged], roles)]
            if trial.seed % MIXED_EVERY == 0:
                return [self._play_seed(trial.seed, roles)]
            return [self._play_swarm(trial, roles)]
        turn = trial.turns[-1]
        layout, history = _unpacked(trial.history, turn.at)
        actions = [*history, *turn.lead]
        dice = Dice(turn.seed)
        # So many actions are replayed. A rewind leaves the last ones to the follow-ups.
        shared = _rewound(dice, actions) if trial.is_rewound else len(actions)
        # The steps before the place were compared in the run that this one leaves.
        player = ComparingPlayer(layout, self._versions, roles, start=shared - 1)
        if trial.follow_ups:
            return list(self._follow_up(trial, dice, player, actions[:shared], actions[shared:]))
        player.checks_every_message = dice.chance(EVERY_MESSAGE_CHECKED)
        if actions and isinstance(last := actions[-1], Deliver) and dice.chance(RACED):
            return [_race_again(player, actions, last.id.kind, dice)]
        go_on(player, actions, dice, self._draw_mix(trial, dice, layout))
        return [GuidedRun(player)]

    def _play_seed(self, seed: int, roles: Roles) -> GuidedRun:
        """Play the mixed run of a new seed, with sizes around the numbers in the edit."""
        dice, layout, mix = draw_run(seed)
        if dice.chance(ROOMY_SEGMENTS):
            layout = Sizes(self._numbers, layout).roomy(layout)
        player = ComparingPlayer(layout, self._versions, roles)
        player.checks_every_message = dice.chance(EVERY_MESSAGE_CHECKED)
        drawer = drawer_of(dice, player, self._guided(dice, mix, layout))
        with playing(player, f"the edit-guided run of seed {seed}"):
            drawer.play()
        return GuidedRun(player)

    def _play_swarm(self, trial: Trial, roles: Roles) -> GuidedRun:
        """Play a swarm run that prefers the kinds which have led to edited code so far."""
        dice = Dice(trial.seed)
        is_aged = begins_aged(trial.seed, trial.preferences)
        swarm = draw_swarm(dice, trial.preferences, is_aged=is_aged)
        player = ComparingPlayer(swarm.layout, self._versions, roles)
        drawer = SwarmRun(dice, player, swarm)
        drawer.workload.contents = SizedContents(dice, Sizes(self._numbers, swarm.layout))
        with playing(player, f"the edit-guided run of seed {trial.seed}"):
            drawer.play()
        return GuidedRun(player, features=drawer.kinds)

    def _play_arranged(self, arrangement: Arrangement, roles: Roles) -> GuidedRun:
        """Play the scripted run of a seeded defect on the edited roles, without that defect."""
        script = arrangement.script_for_harm(roles)
        player = ComparingPlayer(arrangement.layout, self._versions, roles)
        play_script_on(player, script)
        return GuidedRun(player)

    def _follow_up(
        self,
        trial: Trial,
        dice: Dice,
        base: ComparingPlayer,
        actions: Sequence[Action],
        undone: Sequence[Action],
    ) -> Iterator[GuidedRun]:
        """Replay `actions` once, and yield follow-ups that each continue a copy of that state.

        `undone` has the actions that a rewind took back. The series ends at the first violation.
        """
        layout = base.network.layout
        with playing(base, "the beginning of an edit-guided run"):
            for action in actions:
                base.do(action)
        if base.violations:
            yield GuidedRun(base)
            return
        for _ in range(trial.follow_ups):
            # A follow-up is too short to wait for a healthy result before each loss. And after a
            # loss beyond the guarantees, it could demand nothing.
            mix = replace(
                self._draw_mix(trial, dice, layout), trusts_health=False, is_reckless=False
            )
            player = forked(base)
            follow_up = FollowUp(dice, player, mix, Sizes(self._numbers, layout))
            with playing(player, "a follow-up of an edited step"):
                follow_up.play(undone)
            yield GuidedRun(player, len(actions))
            if player.violations:
                return

    def _draw_mix(self, trial: Trial, dice: Dice, layout: Layout) -> Mix:
        """Draw the rates of requests and faults, mostly with the focus of the trial's seed."""
        # The focus of a mixed run is its first draw. After any other run, this is a random one.
        focus = (Dice(trial.seed) if dice.chance(SAME_FOCUS) else dice).choice(FOCUSES)
        return self._guided(dice, draw_mix(dice, focus, layout), layout)

    def _guided(self, dice: Dice, mix: Mix, layout: Layout) -> Mix:
        """Return a mix that uses the edit's numbers, and may lose disks that hold no replica."""
        contents = SizedContents(dice, Sizes(self._numbers, layout))
        return replace(mix, contents=contents, loses_unlisted_disks=True)


def _race_again(
    player: ComparingPlayer, actions: Sequence[Action], kind: str, dice: Dice
) -> GuidedRun:
    """Replay a run up to an edited step, and repeat its request while its message is late."""
    drawer = SwarmRun(dice, player, draw_swarm(dice)._replace(layout=player.network.layout))
    with playing(player, "a run that repeats the request of an edited step"):
        for action in actions:
            player.do(action)
        drawer.repeat_race(operation_of_last_step(player), kind)
    return GuidedRun(player)


def _rewound(dice: Dice, actions: Sequence[Action]) -> int:
    """Draw one of the last requests of a run, and return how many steps come before it.

    If there is no recent request, the run is rewound as far as `LONGEST_REWIND` allows.
    """
    recent = range(max(1, len(actions) - LONGEST_REWIND), len(actions))
    requests = [index for index in recent if isinstance(actions[index], Ask)]
    undone = requests[-dice.choice(REQUESTS_BACK) :]
    if undone:
        return undone[0]
    return recent[0] if recent else len(actions)


def go_on(player: Player, actions: Sequence[Action], dice: Dice, mix: Mix) -> Run:
    """Play the beginning of a run, and draw another end: more faults, and a liveness phase."""
    drawer = EpisodeRun(dice, player, mix)
    with playing(player, "a run that goes on from an edited step"):
        drawer.go_on(actions)
    return Run.of(player)


@cache
def arrangements() -> Sequence[Arrangement]:
    """Return the runs of the seeded defects. Each reaches the race that one guard is there for."""
    try:
        from malachi_model.extensions.target.model.defects.catalogue import TARGET_DEFECTS  # noqa: PLC0415 - it may fail
    except ImportError, AttributeError:
        return ()  # A defect names what the edit has removed. The check of the defects says so.
    return list(dict.fromkeys(defect.shown_in for defect in TARGET_DEFECTS))


def packed(player: Player, steps: int) -> bytes:
    """Return the first steps of a run as a trial's `history`, in a fraction of their memory."""
    actions = [_flattened(played.action) for played in player.played[:steps]]
    return zlib.compress(pickle.dumps((player.network.layout, actions)), level=1)


def _flattened(action: Action) -> object:
    """Turn a plain delivery into a tuple, which is pickled many times faster."""
    if isinstance(action, Deliver) and not (action.is_old or action.is_repeated):
        return action.id[:]
    return action


def _unpacked(history: bytes, steps: int) -> tuple[Layout, list[Action]]:
    """Return the cluster and the first of the actions that `packed` has stored."""
    layout, flat = pickle.loads(zlib.decompress(history))  # noqa: S301 - `packed` has written it
    return layout, [Deliver(MessageId(*it)) if type(it) is tuple else it for it in flat[:steps]]
