"""Finds what clients notice of an edit that violates no invariant.

An edit can make the service worse and keep every guarantee. For example, a read may fail after a
fault, so no invariant objects if an edit lets many more of those reads fail. So a run is played
again on the recorded rules, and the answers to the same requests are compared. Only the first
answer that differs counts, because the later ones may follow from it.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from enum import StrEnum
from typing import NamedTuple

from malachi_model.checker.model.edits.cluster_copies import ClusterCopy, Result
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep, parse_step
from malachi_model.checker.model.malachi.cluster.state import Task, range_name
from malachi_model.checker.model.malachi.cluster.steps.stepping import initial_variables
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.random.player import Begun, Player
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.wording import counted
from malachi_model.spec.vocabulary import Record


class Effect(StrEnum):
    """How the first answer that differs has changed, the worst first."""

    EARLIER_REMOVAL = "retention removes records earlier"
    FEWER_RECORDS = "a read lacks records that it had"
    READ_FAILS = "a read that succeeded now fails"
    REQUEST_FAILS = "a produce or another request that succeeded now fails"
    FEWER_SKIPS = "a read reports fewer of the records that it skips"
    NO_ANSWER = "an answer no longer comes"
    LATER_REMOVAL = "retention removes records later"
    MORE_RECORDS = "a read returns more records"
    SUCCEEDS = "a read or request that failed now succeeds"
    OTHER_ERROR = "a read or request fails with another error"
    OTHER = "an answer is different in another way"
    UNKNOWN = "no answer differs as far as the recorded rules can follow the run"
    NONE = "no answer differs"


WORSE = tuple(Effect)[: tuple(Effect).index(Effect.LATER_REMOVAL)]
UNNOTICED = (Effect.UNKNOWN, Effect.NONE)


class Seen(NamedTuple):
    """What a client or an operator sees of one request."""

    subject: str
    error: str = ""
    value: str = "succeeds"
    records: tuple[str, ...] | None = None
    """None unless it is a read."""
    skips: int = 0
    is_removal: bool = False

    def __str__(self) -> str:
        return f"{self.subject} {f'fails with {self.error}' if self.error else self.value}"


class Noticed(NamedTuple):
    """The first answer of a run that differs, before and after the edit."""

    effect: Effect
    step: int = 0
    """Counted from 1. The acts of the final audit come after the run's own steps."""
    before: str = ""
    after: str = ""


class _Transcript:
    """The answers of one run, each under a key that is the same on both versions of the rules."""

    def __init__(self, player: Player, told: Sequence[Sequence[facts.Fact]]) -> None:
        self.answers: dict[object, Seen] = {}
        self.steps: dict[object, int] = {}
        self.acknowledged: dict[str, int] = {}
        """For each record, the step in which it was first acknowledged."""
        acts = {step: played.step.act for step, played in enumerate(player.played, 1)}
        repeats = Counter[object]()
        for step, of_step in enumerate(told, 1):
            for fact in of_step:
                # Any later act may release a produce that waits, so only its records identify it.
                is_produce = isinstance(fact, facts.Acknowledged | facts.Refused)
                act = None if is_produce else acts.get(step, f"audit {step}")
                for name in _names(fact.records) if isinstance(fact, facts.Acknowledged) else ():
                    self.acknowledged.setdefault(name, step)
                for seen in _seen_in(fact):
                    repeats[act, seen.subject] += 1
                    key = act, seen.subject, repeats[act, seen.subject]
                    self.answers[key] = seen
                    self.steps[key] = step


def first_difference(player: Player, recorded: ClusterCopy) -> Noticed:
    """Compare the answers of a finished run, whose `begun` is a list, with the recorded rules."""
    told_before = _Replay(player, recorded).play()
    told_now = [footprint.facts for footprint in player.footprints]
    is_followed = len(told_before) == len(told_now)
    old = _Transcript(player, told_before)
    new = _Transcript(player, told_now[: len(told_before)])
    steps = old.steps | new.steps
    for key in sorted(steps, key=steps.__getitem__):
        before, after = old.answers.get(key), new.answers.get(key)
        # In a run that was cut short, a missing answer may only be late.
        is_final = (is_followed and player.is_audited) or (before and after)
        if before != after and is_final:
            texts = (str(seen or "that does not happen") for seen in (before, after))
            due = {name for name, step in new.acknowledged.items() if step <= steps[key]}
            return Noticed(effect_of(before, after, due), steps[key], *texts)
    return Noticed(Effect.NONE if is_followed else Effect.UNKNOWN)


def effect_of(before: Seen | None, after: Seen | None, due: Collection[str]) -> Effect:
    """Classify two different answers to one request. None means that there was no such answer.

    `due` has the records that are acknowledged by then. Any other may still be under way, as after
    another order of the batches. Until it arrives, its frontend may not know of those before it
    either. So a read that lacks such a record has lost nothing.
    """
    if before is None:
        return Effect.EARLIER_REMOVAL if after and after.is_removal else Effect.OTHER
    if after is None:
        return Effect.LATER_REMOVAL if before.is_removal else Effect.NO_ANSWER
    if after.error and not before.error:
        return Effect.REQUEST_FAILS if after.records is None else Effect.READ_FAILS
    if before.error != after.error:
        return Effect.OTHER_ERROR if after.error else Effect.SUCCEEDS
    had, has = set(before.records or ()), set(after.records or ())
    lacking = had - has
    if had < has or (lacking and lacking.issubset(due)):
        return Effect.FEWER_RECORDS if lacking else Effect.MORE_RECORDS
    return Effect.FEWER_SKIPS if after.skips < before.skips else Effect.OTHER


def _seen_in(fact: facts.Fact) -> Iterator[Seen]:
    """Yield what a fact shows to a client or an operator."""
    match fact:
        case facts.Acknowledged(records, placements):
            places = ", ".join(f"{it.first} of {range_name(it.range_id)}" for it in placements)
            yield Seen(_produce_of(records), value=f"is acknowledged at offset {places}")
        case facts.Refused(records, error):
            yield Seen(_produce_of(records), error)
        case facts.Responded(_, error):
            yield Seen("the request", error)
        case facts.Consuming():
            yield from map(_read_of, fact.ranges)
        case facts.Fetched(range_id, offset, records):
            subject = f"the read at offset {offset} of {range_name(range_id)}"
            yield Seen(subject, value=_gets(records), records=_names(records))
        case facts.Shown(values):
            for (topic, name), value in values:
                yield Seen(f"the lookup of {name} of {topic}", value=f"gives {shown(value)}")
        case facts.Counted(thin):
            yield Seen("the count of thin segments", value=f"is {shown(thin)}")
        case facts.Expired(_, records):
            yield from (Seen(name, value="is removed", is_removal=True) for name in _names(records))
        case _:
            pass


def _read_of(read: facts.Pages) -> Seen:
    """Return a read without its pages and cursors, since where a page ends is a free choice."""
    records = [record for page in read.pages for record in page.records]
    skips = sum(skip.offsets or 1 for page in read.pages for skip in page.skips)
    value = _gets(records) + (f", and skips {counted(skips, 'offset')}" if skips else "")
    subject = f"the read of {range_name(read.range_id)}"
    if read.is_endless or read.error:
        return Seen(subject, read.error or "endless pages", records=())
    return Seen(subject, "", value, _names(records), skips)


def _names(records: Sequence[Record]) -> tuple[str, ...]:
    return tuple(record.value.decode(errors="replace") for record in records)


def _produce_of(records: Sequence[Record]) -> str:
    return f"the produce of {' '.join(_names(records))}"


def _gets(records: Sequence[Record]) -> str:
    return f"gets {' '.join(_names(records)) or 'nothing'}"


class _OtherCourseError(Exception):
    """The recorded rules cannot take a step, or give its fault no chance to happen."""


class _Replay:
    """Plays the steps and the audit of a finished run on another version of the rules."""

    def __init__(self, player: Player, rules: ClusterCopy) -> None:
        self._player, self._rules = player, rules
        *self._variables, _history = initial_variables(player.setup)
        self._messages: tuple[Task, ...] = ()

    def play(self) -> list[list[facts.Fact]]:
        """Return the facts of each step, as far as these rules can follow the run."""
        player = self._player
        told: list[list[facts.Fact]] = []
        with suppress(_OtherCourseError):
            told.extend(self._take(played.step) for played in player.played)
            # These rules may have sent more messages, and an audit begins only after the last.
            while self._messages and player.is_audited:
                told[-1] += self._take(parse_step(self._messages[0].words))
            audit = [step for step in player.begun or () if step.earlier == len(player.played)]
            told.extend(list(self._run(step.task).facts) for step in audit)
        return told

    def _take(self, step: RunStep) -> list[facts.Fact]:
        task, others = step.take_task(self._messages)
        result = self._run(task)
        self._messages = others + step.tag_messages(result.sent)
        return list(result.facts)

    def _run(self, task: Task) -> Result:
        result = self._rules.result_of(self._player.setup, Begun(0, tuple(self._variables), task))
        if result.error or result.has_unmet_fault:
            raise _OtherCourseError
        self._variables = list(result.variables)
        return result
