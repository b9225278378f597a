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

from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.cluster.acts.auditing import demand_service
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import Task, range_name
from malachi_model.checker.model.malachi.fixes.fix_results import Harm, Harms
from malachi_model.checker.model.malachi.guarantees.facts import OnDisks
from malachi_model.checker.model.malachi.guarantees.harm import INVARIANTS, broken_invariants
from malachi_model.checker.model.malachi.guarantees.internal_events import Happening
from malachi_model.checker.model.malachi.guarantees.records import holdings_in
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.drawing import Drawer
from malachi_model.checker.model.malachi.random.mixes import draw_cluster
from malachi_model.checker.model.malachi.random.player import Player, play_as
from malachi_model.spec.answers import Answer, Consumed, Holding

MOST_NODES = 3
"""The largest cluster of a random run. Each further node makes the audit much longer."""
STUCK = "a_consumer_is_never_stuck"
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
    broken = broken_invariants([answer])
    if not broken:
        return
    for subject, invariants in _by_subject(answer, broken):
        for harm in harms_of(invariants, is_audit=is_audit):
            yield Damage(harm, subject)


def _by_subject(answer: Answer, broken: frozenset[str]) -> Iterator[tuple[str, Iterable[str]]]:
    """Yield each subject of an answer, with the invariants that are violated for it."""
    if isinstance(answer, Holding):
        yield f"the copies of rec-{answer.value.decode()}", broken
        return
    if isinstance(answer, Consumed):
        # The invariants themselves say which record is missed, if they are shown one at a time.
        bare = replace(answer, due=frozenset(), promised=frozenset())
        of_records = broken - broken_invariants([bare])
        for record in answer.due | answer.promised if of_records else ():
            one = replace(answer, due=answer.due & {record}, promised=answer.promised & {record})
            missed = broken_invariants([one]) & of_records
            if missed and record in answer.expired:
                missed |= {"every_loss_is_told"}
            yield f"the delivery of rec-{record.value.decode()}", missed
        broken -= of_records
        for stream in answer.streams:
            stuck = broken_invariants([replace(bare, streams=(stream,))]) & {STUCK}
            yield f"reads of {range_name(stream.range_id)}", stuck
        broken -= {STUCK}
    for invariant in broken:
        yield invariant, [invariant]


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

    def run_and_judge(self, task: Task) -> list[Task]:
        """Run one task, and note its harm."""
        sent = super().run_and_judge(task)
        said = "; ".join(fact for fact in self.facts if isinstance(fact, str))
        self.log.append(Logged(self.current, said, self.broken))
        self._is_liveness_required |= self.is_audited or task.name == demand_service.__name__
        if self.broken:
            for answer in self._all_answers():
                self.damage.update(damage_in(answer, is_audit=self._is_liveness_required))
        self.broken = frozenset()
        return sent

    def _all_answers(self) -> Iterator[Answer]:
        """Yield the last step's answers. The observer counts only the worst record's copies."""
        yield from self.answers
        disks = [fact for fact in self.facts if isinstance(fact, OnDisks)]
        if disks and "no_acknowledged_record_is_lost" in self.broken:
            yield from holdings_in(disks[-1], self.history, self.script.replicas)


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
