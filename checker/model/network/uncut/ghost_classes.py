"""The ghosts of a covering search: what the judges remember, in classes that they treat alike.

Two runs that list and acknowledge the same in another order have different ghosts. The search keeps
the first ghost of each class, and `audit` checks that the others would have got the same verdicts.
"""

from collections.abc import Callable, Hashable, Sequence
from functools import cache
from random import Random
from typing import NamedTuple, cast

from malachi_model.checker.model.network.actions import Ask
from malachi_model.checker.model.network.batches import refused_keys
from malachi_model.checker.model.network.ghosts import (
    CALLS,
    FACTS,
    FAULTS,
    Calls,
    Facts,
    Judges,
    after_vnode_step,
    ghosts_of,
)
from malachi_model.checker.model.network.goals import Condition
from malachi_model.checker.model.network.scope_lines import TOPIC
from malachi_model.checker.model.network.truth import Call, Listing, with_new_records
from malachi_model.checker.model.network.uncut.excerpts import ReadsMoreError
from malachi_model.checker.model.network.uncut.phases import TargetPhase, phase_of
from malachi_model.checker.model.network.uncut.system import Note, TargetSystem
from malachi_model.checker.search.covering.system import Bits, Outlook
from malachi_model.reference.target.messages import BrokerChange, Commit, Consume, Health, Roll
from malachi_model.reference.target.values import Log
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal
from malachi_model.spec.values import replace

_CACHE_IGNORES = ("Random",)  # it draws from a fixed seed

AUDITED_STEPS = 2_000
"""If the ghosts have more steps than this, the audit is a sample."""


class Ghost(NamedTuple):
    """The ghost variables of a state."""

    facts: Facts
    calls: Calls
    faults: frozenset[int] = frozenset()
    is_broken: bool = False
    """Whether the step to it has broken an invariant of answers or of changes."""

    def variables(self) -> dict[str, Hashable]:
        """Return them by their names in the plain model."""
        return {FACTS: self.facts, CALLS: self.calls, FAULTS: self.faults}


class GhostClasses:
    """Numbers the ghosts. Without `is_slim`, each is a class of its own."""

    def __init__(
        self, system: TargetSystem, judges: Judges, goals: Sequence[Condition], *, is_slim: bool
    ) -> None:
        self.system, self.judges, self.is_slim = system, judges, is_slim
        self.values: list[Ghost] = []
        self.outlook = cache(self._outlook)
        self._goals = [each.holds for each in goals if each.reads == (CALLS,)]
        self._sources = [it for it in system.scope.sources() if it[1].variable in {CALLS, FAULTS}]
        self._numbers: dict[Hashable, int] = {}
        self._steps: list[dict[int, int]] = []
        first = ghosts_of(system.scope.first.truth)
        self._number(Ghost(*first, is_broken=bool(judges.in_ghosts(first, first))))

    def after(self, ghost: int, note: int) -> int:
        """Return the class after a step with a note."""
        steps = self._steps[ghost]
        if note not in steps:
            steps[note] = self._number(self._noted(self.values[ghost], note))
        return steps[note]

    def like(self, ghosts: Bits) -> Callable[[int], bool]:
        """Return a test for the classes that differ from one of these only by a fault."""

        def is_like(number: int) -> bool:
            faultless = self._class_of(self.values[number]._replace(faults=frozenset()))
            return bool(ghosts & (1 << number | 1 << self._numbers.get(faultless, number)))

        return cache(is_like)

    def audit(self) -> bool:
        """Take the steps of each class with its other ghosts too. Return whether that was all.

        Raises ReadsMoreError if one gets another verdict, or ends in another class.
        """
        random, seen = Random(0), {self.values[0]}  # noqa: S311 - a sample
        waiting = [(self.values[0], *step) for step in self._steps[0].items()]
        for _ in range(AUDITED_STEPS):
            if not waiting:
                break
            # Mostly one of the newest, so that a sample gets to the ends of runs.
            oldest = 0 if random.randrange(10) == 0 else max(0, len(waiting) - 3)
            before, note, number = waiting.pop(random.randrange(oldest, len(waiting)))
            after = self._noted(before, note)
            if self._numbers.get(self._class_of(after)) != number:
                raise ReadsMoreError
            if after not in seen:
                seen.add(after)
                waiting += [(after, *step) for step in self._steps[number].items()]
        return not waiting

    def _number(self, ghost: Ghost) -> int:
        number = self._numbers.setdefault(self._class_of(ghost), len(self.values))
        if number == len(self.values):
            self.values.append(ghost)
            self._steps.append({})
        return number

    def _noted(self, ghost: Ghost, number: int) -> Ghost:
        try:
            return self._judged(ghost, self.system.signals.values[number])
        except Exception:  # noqa: BLE001 - if a run gets here, its replay raises it again
            return ghost._replace(is_broken=True)

    def _judged(self, ghost: Ghost, note: Note) -> Ghost:
        facts, calls, faults, _ = ghost
        if note.offer is not None and isinstance(note.offer.happening, Ask):
            calls = self.judges.after_ask(facts, calls, note.offer.happening)
        elif note.offer is not None:
            faults = cast("frozenset[int]", note.offer.left)
        for key, span in note.stored:
            written = facts.written.set(key, with_new_records(facts.written.get(key), span))
            facts = replace(facts, written=written)
        if note.listed is not None:
            facts = after_vnode_step(facts, *note.listed, self.judges.now)
        after = self.judges.after_answers(facts, calls, note.responses)
        return Ghost(*after, faults, bool(self.judges.in_ghosts((facts, calls), after)))

    def _class_of(self, ghost: Ghost) -> Hashable:
        if not self.is_slim or ghost.is_broken:
            return ghost
        facts, history = ghost.facts, ghost.facts.listings[TOPIC]
        last = history[-1]
        return (
            (last.topic, last.positions),
            frozenset((each.id, each.start, each.seal) for each in last.expired),
            tuple(each.cause for each in history if each.cause),
            replace(facts, listings=facts.listings.delete(TOPIC)),
            Map((request, _gist(call, history)) for request, call in ghost.calls.items()),
            tuple(holds(ghost.calls) for holds in self._goals),
            ghost.faults,
        )

    def _outlook(self, number: int) -> Outlook:
        ghost, offers = self.values[number], 0
        for node, source in self._sources:
            for offer in source.offers(ghost.variables()[source.variable]):
                event = offer._replace(left=None) if source.variable == CALLS else offer
                offers |= self.system.signals.event(node, event)
        phase = phase_of(ghost.facts, ghost.calls, self.system.scope)
        return Outlook(offers, phase, self._rank(ghost))

    def _rank(self, ghost: Ghost) -> int:
        """Count how much has happened."""
        facts, history = ghost.facts, ghost.facts.listings[TOPIC]
        listed = self.judges.truth(facts).listed()
        return (
            sum(1 + bool(each.seal) + each.moves for each in listed)
            + (3 + self.system.scope.bounds.most_moves) * len(history[-1].expired)
            + sum(each.cause is not None for each in history)
            + sum(len(span.records) for span in facts.written.values())
            + sum(1 + (call.result is not None) for call in ghost.calls.values())
            + len(facts.joined)
            + len(facts.memberships)
            + len(ghost.faults)
        )


class LooseGhosts:
    """The same ghosts, with loose phases."""

    def __init__(self, ghosts: GhostClasses) -> None:
        self.ghosts = ghosts
        self.after = ghosts.after
        self.outlook = cache(self._outlook)

    def _outlook(self, ghost: int) -> Outlook:
        offers, phase, rank = self.ghosts.outlook(ghost)
        assert isinstance(phase, TargetPhase)
        return Outlook(offers, phase._replace(is_loose=True), rank)


def _gist(call: Call, history: Sequence[Listing]) -> Hashable:
    """Return what the judges may still ask about a call."""
    if isinstance(call.operation, BrokerChange):
        return call.since, call.result
    if isinstance(call.result, Health):
        return "answered", call.result.is_healed
    index = call.since if call.result is None else call.until or 0
    commands = sum(each.cause is not None for each in history[: index + 1])
    if call.result is not None:
        refusal = isinstance(call.result, Refusal) and call.result
        return commands, "answered", refusal, refused_keys(call)
    logs = history[index].topic.logs
    match call.operation:
        case Consume() | Commit():
            ends = ((key, max(log.edge, call.promised.get(key, 0))) for key, log in logs.items())
            return commands, Map(ends)
        case Roll(range_id):
            return commands, logs.get(range_id, Log()).head
        case _:
            return commands
