"""Plays the same run with and without a fix, to find the harm that the fix itself causes.

Today's Malachi violates invariants in many runs, and an ordinary check excuses a violation once the
run has met a known bug. That would also excuse a fix which leads a harmless run into that bug. So
nothing is excused here: a run counts against a fix if it does a kind of harm with the fix that it
does not do without it. For example, if a produce fails today, but with the fix it is acknowledged
and no consumer gets it, then the fix hides a record.

The runs are the usual random runs, and those of `paired_search`. Neither knows which fix it tries.
Each run ends with the *audit*, in which the faults have stopped and every client has to be served.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.cluster.acts.auditing import demand_service
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.fixes.fix_results import UNSAFE, Harm, Harms
from malachi_model.checker.model.malachi.guarantees.harm import INVARIANTS
from malachi_model.checker.model.malachi.guarantees.internal_events import Happening
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.drawing import Drawer
from malachi_model.checker.model.malachi.random.mixes import draw_cluster
from malachi_model.checker.model.malachi.random.player import Player, play_as
from malachi_model.checker.model.malachi.random.shrinking import ScriptShrinker, script_of

if TYPE_CHECKING:
    from malachi_model.spec.answers import Answer

MOST_NODES = 3
"""The largest cluster of a random run. Each further node makes the audit much longer."""
KINDS = {
    "no_acknowledged_record_is_lost": Harm.LOSS,
    "no_acknowledged_record_is_hidden": Harm.LOSS,
    "no_cursor_passes_a_promised_record": Harm.LOSS,
    "no_consumer_is_caught_up_while_records_are_stored": Harm.LOSS,
    "no_record_expires_before_its_time": Harm.LOSS,
    "a_consumer_is_never_stuck": Harm.ERRORS,
    "no_request_fails_without_a_cause": Harm.ERRORS,
    "no_batch_goes_back_to_a_sealed_segment": Harm.ERRORS,
    "no_producer_waits_for_ever": Harm.ERRORS,
    "no_record_outlives_its_retention": Harm.RETENTION,
}
"""The kind of harm of each invariant. Any other invariant of harm counts as a wrong answer."""


def harms_of(broken: Iterable[str], *, is_audit: bool = False) -> Harms:
    """Return the kinds of harm of some violated invariants."""
    names = INVARIANTS.keys() & broken
    if "every_loss_is_told" in names:
        # The cursor has passed a record that had expired. The consumer only lacks the skip for it.
        names.discard("no_cursor_passes_a_promised_record")
    kinds = {KINDS.get(name, Harm.WRONG_ANSWER) for name in names}
    if is_audit and Harm.ERRORS in kinds:
        kinds.add(Harm.OUTAGE)
    return frozenset(kinds)


def added_harms(with_fix: Harms, without: Harms) -> Harms:
    """Return the kinds of harm that a fix adds to a run. Nothing is worse than a loss."""
    return frozenset() if Harm.LOSS in without else with_fix - without


class Logged(NamedTuple):
    """One step of a run: its line, what came of it, and the invariants that it violates."""

    line: str
    outcome: str
    broken: frozenset[str]


class HarmPlayer(Player):
    """Collects the harm of a run, which ends early only at a loss."""

    def __init__(self, script: Script, rules: Rules) -> None:
        super().__init__(script, rules)
        self.harms: Harms = frozenset()
        self.log: list[Logged] = []
        self.first_answers: dict[Harm, Sequence[Answer]] = {}
        """For each kind of harm, what clients were told in the step that first did it."""
        self._is_liveness_required = False

    def emit(self, happening: Happening) -> None:
        """Look for no known bug, since none is an excuse."""

    def run_and_judge(self, task: Task) -> list[Task]:
        """Run one task, and note its harm."""
        sent = super().run_and_judge(task)
        said = "; ".join(fact for fact in self.facts if isinstance(fact, str))
        self.log.append(Logged(self.current, said, self.broken))
        self._is_liveness_required |= self.is_audited or task.name == demand_service.__name__
        self.harms |= harms_of(self.broken, is_audit=self._is_liveness_required)
        for harm in self.harms:
            self.first_answers.setdefault(harm, self.answers)
        if Harm.LOSS not in self.harms:
            self.broken = frozenset()
        return sent


def harm_added_to(fixed: HarmPlayer, today: Rules) -> Harms:
    """Play a finished run again on today's rules, and return the unsafe harm that the fix adds."""
    if not fixed.harms & UNSAFE:
        return frozenset()
    without = HarmPlayer(script_of(fixed), today).play_script()
    return added_harms(fixed.harms, without.harms) & UNSAFE


def random_run(seed: int, rules: Rules) -> HarmPlayer:
    """Draw and play a seed's run, with today's callers."""
    dice = Dice(seed)
    cluster = draw_cluster(dice)
    # Only a leader's own node serves its range, so each broker gets a frontend.
    while (nodes := max(cluster.frontends, cluster.brokers)) > MOST_NODES:
        cluster = draw_cluster(dice)
    player = HarmPlayer(replace(cluster, callers="today", frontends=nodes), rules)
    play_as(f"the random run of seed {seed}", player, Drawer(dice, player).play)
    return player


def shrink_run(fixed: HarmPlayer, today: Rules, harm: Harm) -> Script:
    """Return a short run to which the fix still adds this harm."""

    def is_worse(player: Player) -> bool:
        assert isinstance(player, HarmPlayer), "the shrinker gets no other"
        return harm in player.harms and harm in harm_added_to(player, today)

    new_player = partial(HarmPlayer, rules=fixed.rules)
    return script_of(ScriptShrinker(fixed, new_player, is_worse).shrink())
