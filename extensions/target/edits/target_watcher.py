"""Plays runs of the target on an edit, and compares each step with the recorded roles.

A run is the random run of a seed, or the script of a seeded defect, which reaches a known race.
The *recorded* roles are the last accepted version, and `compared_runs` compares the steps.
"""

from collections.abc import Callable, Sequence
from functools import cache

from malachi_model.checker.model.edits.near_edit import Difference, Observation, Trial
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.extensions.target.edits.compared_runs import (
    ComparingPlayer,
    Versions,
    affected_roles,
)
from malachi_model.extensions.target.edits.step_differences import difference_of, result_of
from malachi_model.extensions.target.model.defects.seeding import Arrangement
from malachi_model.extensions.target.model.playing.role_errors import playing
from malachi_model.extensions.target.model.playing.wording import step_text
from malachi_model.extensions.target.model.random.mixes import Dice
from malachi_model.extensions.target.model.random.random_runs import (
    Run,
    draw_run,
    drawer_of,
    play_script,
    play_script_on,
    shrink,
)
from malachi_model.extensions.target.model.random.swarm_runs import SwarmRun
from malachi_model.extensions.target.model.random.swarm_table import begins_aged, draw_swarm
from malachi_model.extensions.target.model.simulator.nodes import Node, Roles
from malachi_model.reference.target import store, vnode
from malachi_model.reference.target.messages import Sends
from malachi_model.reference.target.values import Settings

MIXED_EVERY = 4
"""One seed in so many gives a mixed run, and the others give swarm runs."""
EVERY_MESSAGE_CHECKED = 0.06
"""The share of the mixed runs that check all guarantees, which triples the time of a run."""


class TargetWatcher:
    """Plays runs of the target, and says what an edit has changed in them."""

    fresh_share = 1.0

    def __init__(self, edit: RuleEdit, roles: Roles) -> None:
        self._edit, self._roles = edit, roles
        self.arranged_runs = len(_arrangements())
        self._versions = Versions(edit, roles)

    @staticmethod
    def is_concerned(edit: RuleEdit) -> bool:
        """Whether an edit can change a run of the target."""
        is_own = any(change.path.startswith("reference/target/") for change in edit.edits)
        return is_own or bool(affected_roles(edit))

    def repeat(self, trial: Trial) -> None:
        """Run the steps of a trial on the edit's copy of the current rules, and report nothing."""
        self._difference_in_first_states(self._play(trial).network.layout.settings)

    def shrink_trial(self, trial: Trial) -> Run:
        """Return a short run that violates one of the invariants that a trial violates."""
        failed = self._play(trial)
        return shrink(play_script(failed.network.layout, failed.script, self._roles))

    def watch(self, trial: Trial) -> Observation:
        """Play a trial, and compare its steps. Raises ModelError if a role misbehaves."""
        player = self._play(trial)
        difference = self._difference_in_first_states(player.network.layout.settings)
        steps = player.compared.values()
        if difference is None and any(step.differs for step in steps):
            difference = _clearest_difference(player)
        return Observation(
            is_broken=bool(player.violations),
            taken={*self._edit.taken, *player.taken_by_clients}.union(*(it.taken for it in steps)),
            difference=difference or player.client_difference,
            false_guarantee=player.false_guarantee,
        )

    def _play(self, trial: Trial) -> ComparingPlayer:
        """Play a trial on the roles with probes; if one raises, again on the imported roles."""
        try:
            return self._play_on(self._versions.probed, trial)
        except ModelError as error:
            if not isinstance(error.__cause__, Exception):
                raise  # an endless loop is not run again
            # Only the imported rules can be blamed by name.
            return self._play_on(self._roles, trial)

    def _play_on(self, roles: Roles, trial: Trial) -> ComparingPlayer:
        if trial.arranged is not None:
            arrangement = _arrangements()[trial.arranged]
            script = arrangement.script_for_harm(roles)
            player = ComparingPlayer(arrangement.layout, self._versions, roles)
            play_script_on(player, script)
            return player
        if trial.seed % MIXED_EVERY == 0:
            dice, layout, mix = draw_run(trial.seed)
            player = ComparingPlayer(layout, self._versions, roles)
            player.checks_every_message = dice.chance(EVERY_MESSAGE_CHECKED)
            play = drawer_of(dice, player, mix).play
        else:
            dice = Dice(trial.seed)
            swarm = draw_swarm(dice, is_aged=begins_aged(trial.seed))
            player = ComparingPlayer(swarm.layout, self._versions, roles)
            play = SwarmRun(dice, player, swarm).play
        with playing(player, f"the compared run of seed {trial.seed}"):
            play()
        return player

    def _difference_in_first_states(self, settings: Settings) -> Difference | None:
        """Return how the edit changes the initial state of a vnode or a store, if it does."""
        edit = self._edit
        edit.taken.clear()
        # The network calls these rules outside any step.
        formed: dict[Callable[..., Node], Sequence[str]] = {
            vnode.first_state: sorted(settings.tokens),
            store.blank: [disk.broker for disk in settings.first_disks],
        }
        for rule, names in formed.items():
            for name in names:
                before, after = (
                    result_of(_formed, rules.counterpart(rule), settings, name)
                    for rules in (edit.recorded, edit.current)
                )
                if before != after:
                    return difference_of(f"{name} is formed", name, before, after)
        return None


@cache
def _arrangements() -> Sequence[Arrangement]:
    """Return the runs of the seeded defects. Each reaches the race that one guard is there for."""
    try:
        from malachi_model.extensions.target.model.defects.catalogue import TARGET_DEFECTS  # noqa: PLC0415 - it may fail
    except ImportError, AttributeError:
        return ()  # A defect names what the edit has removed. The check of the defects says so.
    return list(dict.fromkeys(defect.shown_in for defect in TARGET_DEFECTS))


def _formed(rule: Callable[..., Node], settings: Settings, name: str) -> tuple[Node, Sends]:
    """Return a node's initial state as the result of a step, so that it can be compared."""
    return rule(settings, name), ()


def _clearest_difference(player: ComparingPlayer) -> Difference:
    """Return the first step that sends other messages, or else the first that differs at all."""
    compared = player.compared

    def sends_the_same(index: int) -> bool:
        before, after = compared[index].recorded, compared[index].current
        return before is None or after is None or before.sends == after.sends

    differing = [index for index, step in compared.items() if step.differs]
    index = min(differing, key=sends_the_same)  # False comes before True, and ties keep their order
    step, found = player.played[index], compared[index]
    return difference_of(step_text(step), str(step.node), found.recorded, found.current)
