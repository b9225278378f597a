"""Plays the same run with and without a fix, to find the harm that the fix itself causes.

Today's Malachi violates invariants in many runs, and an ordinary check excuses a violation once the
run has met a known bug. That would also excuse a fix which leads a harmless run into that bug. So
nothing is excused here, and a run goes on after any harm. Each harm is noted with its subject. For
example, a run may lose the record b0 without the fix, and both b0 and c0 with it. The fix then adds
the loss of c0.

Each run ends with the *audit*, in which the faults have stopped and every client has to be served.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.model.malachi.cluster.acts.auditing import demand_service
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.situation import Situation
from malachi_model.checker.model.malachi.cluster.state import Task, range_name
from malachi_model.checker.model.malachi.fixes.fix_results import Harm, Harms
from malachi_model.checker.model.malachi.guarantees.internal_events import Happening
from malachi_model.checker.model.malachi.guarantees.violations import by_subject
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.drawing import Drawer
from malachi_model.checker.model.malachi.random.mixes import draw_cluster
from malachi_model.checker.model.malachi.random.player import Player, play_as
from malachi_model.checker.rules.rules import Rules
from malachi_model.spec.answers import Answer, Consumed, Holding, Written
from malachi_model.spec.vocabulary import RangeId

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


class Damage(NamedTuple):
    """One harm in a run."""

    harm: Harm
    subject: str
    """What it concerns: a record, a range, or else the violated invariant."""


def damage_in(answer: Answer, *, is_audit: bool) -> Iterator[Damage]:
    """Yield the harm in one answer to a client, record by record."""
    for subject, invariants in _subjects_in_words(answer):
        for harm in harms_of(invariants, is_audit=is_audit):
            yield Damage(harm, subject)


def _subjects_in_words(answer: Answer) -> Iterator[tuple[str, Iterable[str]]]:
    """Yield each subject of an answer, with the invariants that are violated for it."""
    for subject, broken in by_subject(answer):
        match subject:
            case Holding(value=value):
                yield f"the copies of rec-{value.decode()}", broken
            case Written(value=value):
                has_expired = isinstance(answer, Consumed) and subject in answer.expired
                missed = broken | {"every_loss_is_told"} if broken and has_expired else broken
                yield f"the delivery of rec-{value.decode()}", missed
            case RangeId():
                yield f"reads of {range_name(subject)}", broken
            case _:
                yield from ((invariant, [invariant]) for invariant in broken)


class Logged(NamedTuple):
    """One step of a run: its line, what came of it, and the invariants that it violates."""

    line: str
    outcome: str
    broken: frozenset[str]


class HarmPlayer(Player):
    """Collects the harm of a run, and never ends it early."""

    def __init__(self, script: Script, rules: Rules) -> None:
        super().__init__(script, rules)
        self.damage: set[Damage] = set()
        self.log: list[Logged] = []
        self._is_liveness_required = False

    @property
    def harms(self) -> Harms:
        """The kinds of harm so far."""
        return frozenset(damage.harm for damage in self.damage)

    def emit(self, happening: Happening) -> None:
        """Look for no known bug, since none is an excuse."""

    def situation(self) -> Situation:
        """Ask for the same service with and without a fix, so that its outages count as harm."""
        now = super().situation()
        now.has_full_sets = False
        return now

    def run_and_judge(self, task: Task) -> list[Task]:
        """Run one task, and note its harm."""
        sent = super().run_and_judge(task)
        said = "; ".join(fact for fact in self.facts if isinstance(fact, str))
        self.log.append(Logged(self.current, said, self.broken))
        self._is_liveness_required |= self.is_audited or task.name == demand_service.__name__
        if self.broken:
            for answer in self.answers:
                self.damage.update(damage_in(answer, is_audit=self._is_liveness_required))
        self.broken = frozenset()
        return sent


def with_todays_nodes(cluster: Script) -> Script:
    """Give each broker a frontend, because today only a leader's own node serves its range."""
    return replace(cluster, callers="today", frontends=max(cluster.frontends, cluster.brokers))


def random_run(seed: int, rules: Rules) -> HarmPlayer:
    """Draw and play a seed's run, with today's callers."""
    dice = Dice(seed)
    cluster = draw_cluster(dice)
    while max(cluster.frontends, cluster.brokers) > MOST_NODES:
        cluster = draw_cluster(dice)
    player = HarmPlayer(with_todays_nodes(cluster), rules)
    play_as(f"the random run of seed {seed}", player, Drawer(dice, player).play)
    return player
