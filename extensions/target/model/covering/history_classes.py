"""Keeps the history variables of a covering search, and merges histories that are equivalent.

A *history* is one value of the history variables: what clients asked and were told, what was
written, what the vnodes recorded, and which faults happened. A step changes the history by its
`Note`. The invariants about replies and about changes of metadata are checked here, in that step.

The history remembers the order of past events, which multiplies the states although the invariants
rarely care. For example, a produce may be acknowledged before or after a roll seals its segment.
Once both have happened, the two histories should get the same verdicts for ever. So a *slim* search
puts histories into equivalence classes (`_class_of`), and keeps only the first history of each.

That is correct if the equivalence is a bisimulation: from all histories of a class, the same note
must lead to the same class and the same verdict. This is not proved. `audit` tests it after the
search, completely if that takes at most `AUDITED_STEPS` steps, and otherwise only on a sample.

A history's `facts.listings[TOPIC]` has all versions of the one topic's metadata, oldest first, and
each version's `cause` is the command or commit that made it, if any. A `Call` is a client's request
with its reply. Its `since` and `until` are the indices of the versions that were the latest when it
began and ended. Raising ReadsMoreError makes the caller search again without merging.
"""

from collections.abc import Callable, Hashable, Sequence
from functools import cache
from random import Random
from typing import NamedTuple, cast

from malachi_model.extensions.target.covering.system import Bits, HistorySummary
from malachi_model.extensions.target.model.covering.excerpts import ReadsMoreError
from malachi_model.extensions.target.model.covering.phases import TargetPhase, phase_of
from malachi_model.extensions.target.model.covering.system import Note, TargetSystem
from malachi_model.extensions.target.model.invariants.batches import refused_keys
from malachi_model.extensions.target.model.invariants.truth import Call, Listing, with_new_records
from malachi_model.extensions.target.model.scopes.goals import Condition
from malachi_model.extensions.target.model.scopes.history_variables import (
    CALLS,
    FACTS,
    FAULTS,
    Calls,
    Facts,
    ScopeChecker,
    after_vnode_step,
    after_writes,
    history_variables_of,
)
from malachi_model.extensions.target.model.scopes.scope_lines import TOPIC
from malachi_model.extensions.target.model.simulator.actions import Ask
from malachi_model.reference.target.messages import BrokerChange, Commit, Consume, Health, Roll
from malachi_model.reference.target.values import Log
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal
from malachi_model.spec.values import replace

_CACHE_IGNORES = ("Random",)  # it draws from a fixed seed

AUDITED_STEPS = 2_000
"""The most steps that `audit` takes. It limits the time, as the orders of events are many."""


NEWEST_STEPS = 3
"""The audit mostly takes one of this many newest steps, so that a sample reaches ends of runs."""
ANY_STEP_ONE_IN = 10
"""Once in this many times it takes any waiting step, so that a sample also has other beginnings."""


class HistoryValue(NamedTuple):
    """One value of the history variables."""

    facts: Facts
    calls: Calls
    faults: frozenset[int] = frozenset()
    """The indices of those of the scope's faults that have happened."""
    is_broken: bool = False
    """Whether the step to this history violated an invariant about replies or metadata changes."""

    def variables(self) -> dict[str, Hashable]:
        """Return the history variables by the names that they have in the scope's `Model`."""
        return {FACTS: self.facts, CALLS: self.calls, FAULTS: self.faults}


class HistoryClasses:
    """Numbers the classes of histories. Without `is_slim`, each history is a class of its own."""

    def __init__(
        self,
        system: TargetSystem,
        checker: ScopeChecker,
        goals: Sequence[Condition],
        *,
        is_slim: bool,
    ) -> None:
        self.system, self.checker, self.is_slim = system, checker, is_slim
        self.values: list[HistoryValue] = []
        """For each class, the first history that was found, which represents the class."""
        self.summary = cache(self._summarize)
        self._goals = [each.holds for each in goals if each.reads == (CALLS,)]
        """The predicates of those conditions of goals that are about the clients' calls."""
        self._sources = [
            (node, source)
            for node, source in system.scope.sources()
            if source.variable in {CALLS, FAULTS}
        ]
        """What offers the clients' requests and the faults to each node."""
        self._numbers: dict[Hashable, int] = {}
        """The number of each class, by the key that `_class_of` gives it."""
        self._steps: list[dict[int, int]] = []
        """For each class, the class to which each note has led."""
        first = history_variables_of(system.scope.first.truth)
        # The history that the scope's setup has left becomes class 0. No step has led to it, so it
        # is checked as both the start and the end of a step.
        self._number(HistoryValue(*first, is_broken=bool(checker.in_history(first, first))))

    def after(self, history: int, note: int) -> int:
        """Return the number of the class after a step, given the number of that step's note."""
        steps = self._steps[history]
        if note not in steps:
            steps[note] = self._number(self._after_note(self.values[history], note))
        return steps[note]

    def similar_to(self, histories: Bits) -> Callable[[int], bool]:
        """Return a test that accepts the classes in `histories`, and also those with faults added.

        The loosest search leaves some faults out of its histories. A real run to one of its states
        has those faults, so the search for that run must accept them.
        """

        def is_similar(number: int) -> bool:
            """Whether this class, or the same one without its faults, is in `histories`."""
            faultless = self._class_of(self.values[number]._replace(faults=frozenset()))
            # The search may never have met the faultless class, which then has no number.
            faultless_number = self._numbers.get(faultless, number)
            return bool(histories & (1 << number | 1 << faultless_number))

        return cache(is_similar)

    def has_seen_a_reply(self) -> bool:
        """Whether some step has answered a request. The steps of the setup do not count."""
        answered = {
            sum(call.result is not None for call in history.calls.values())
            for history in self.values
        }
        return len(answered) > 1

    def has_seen_a_change(self) -> bool:
        """Whether the metadata has changed, in the setup or in some step."""
        return any(len(history.facts.listings[TOPIC]) > 1 for history in self.values)

    def audit(self) -> bool:
        """Test that the histories which were merged into a class behave like its representative.

        This repeats the steps of the search from the initial history, without merging. It raises
        ReadsMoreError if a step gets another verdict, or ends in another class, than it did in the
        search. It returns True if it has tested every step, and False if only a sample.
        """
        random, seen = Random(0), {self.values[0]}  # noqa: S311 - a repeatable sample
        # Each entry has a history, a note, and the class to which that note led in the search.
        waiting = [(self.values[0], *step) for step in self._steps[0].items()]
        for _ in range(AUDITED_STEPS):
            if not waiting:
                break
            takes_any = random.randrange(ANY_STEP_ONE_IN) == 0
            oldest = 0 if takes_any else max(0, len(waiting) - NEWEST_STEPS)
            before, note, number = waiting.pop(random.randrange(oldest, len(waiting)))
            after = self._after_note(before, note)
            if self._numbers.get(self._class_of(after)) != number:
                raise ReadsMoreError
            if after not in seen:
                seen.add(after)
                waiting += [(after, *step) for step in self._steps[number].items()]
        return not waiting

    def _number(self, history: HistoryValue) -> int:
        """Return the number of a history's class.

        The first history of a new class represents it.
        """
        number = self._numbers.setdefault(self._class_of(history), len(self.values))
        if number == len(self.values):
            self.values.append(history)
            self._steps.append({})
        return number

    def _after_note(self, history: HistoryValue, note: int) -> HistoryValue:
        """Return the history after the note with this number.

        An exception counts as a violation.
        """
        try:
            return self._apply_note(history, self.system.signals.values[note])
        except Exception:  # noqa: BLE001 - the replay raises it again, with its run
            return history._replace(is_broken=True)

    def _apply_note(self, history: HistoryValue, note: Note) -> HistoryValue:
        """Record a step in the history variables, and check its replies and metadata changes."""
        facts, calls, faults, _ = history
        if note.offer is not None and isinstance(note.offer.happening, Ask):
            calls = self.checker.after_ask(facts, calls, note.offer.happening)
        elif note.offer is not None:
            # The step is a fault, whose offer carries the new set of faults that have happened.
            faults = cast("frozenset[int]", note.offer.left)
        for key, span in note.stored:
            written = facts.written.set(key, with_new_records(facts.written.get(key), span))
            facts = replace(facts, written=written)
        if note.writes:
            facts = after_writes(facts, note.writes)
        if note.listed is not None:
            facts = after_vnode_step(facts, *note.listed, self.checker.clocks)
        before_replies = facts, calls
        after_replies = self.checker.after_answers(facts, calls, note.responses)
        violations = self.checker.in_history(before_replies, after_replies)
        violations = violations or self.checker.in_change(history.facts, facts, calls)
        return HistoryValue(*after_replies, faults, is_broken=bool(violations))

    def _class_of(self, history: HistoryValue) -> Hashable:
        """Return the key that equivalent histories share.

        The key leaves out the old versions of the topic's metadata, apart from the commands that
        caused them. Of each client's call, it keeps what the invariants may still ask about.
        """
        if not self.is_slim or history.is_broken:
            return history
        facts, versions = history.facts, history.facts.listings[TOPIC]
        latest = versions[-1]
        return (
            (latest.topic, latest.positions),
            frozenset((segment.id, segment.start, segment.seal) for segment in latest.expired),
            tuple(listing.cause for listing in versions if listing.cause),
            replace(facts, listings=facts.listings.delete(TOPIC)),
            Map(
                (request, _relevant_part(call, versions)) for request, call in history.calls.items()
            ),
            # A goal may ask for more of a call than the invariants do, and must not be merged away.
            tuple(holds(history.calls) for holds in self._goals),
            history.faults,
        )

    def _summarize(self, number: int) -> HistorySummary:
        """Return the requests and faults that a history enables, with its phase and its rank.

        The phase is the part of the history that decides which steps the search keeps apart.
        """
        history, enabled = self.values[number], 0
        for node, source in self._sources:
            for offer in source.offers(history.variables()[source.variable]):
                # A request's offer carries all calls so far in `left`. Without them, it is the same
                # event under every history, so that the node's cached steps are used again.
                event = offer._replace(left=None) if source.variable == CALLS else offer
                enabled |= self.system.signals.event(node, event)
        phase = phase_of(history.facts, history.calls, self.system.scope)
        return HistorySummary(enabled, phase, self._rank(history))

    def _rank(self, history: HistoryValue) -> int:
        """Count how much has happened in a history. The search visits lower ranks first.

        The count affects only speed, and should rise with every step that changes the history.
        """
        facts, versions = history.facts, history.facts.listings[TOPIC]
        listed = self.checker.truth(facts).listed()
        return (
            sum(1 + bool(segment.seal) + segment.moves for segment in listed)
            # An expired segment counts more than it could while it was opened, sealed and moved.
            + (3 + self.system.scope.bounds.most_moves) * len(versions[-1].expired)
            + sum(listing.cause is not None for listing in versions)
            + sum(len(span.records) for span in facts.written.values())
            + sum(1 + (call.result is not None) for call in history.calls.values())
            + len(facts.joined)
            + len(facts.memberships)
            + len(history.faults)
        )


class LooseHistories:
    """The same histories, for the loosest search, which merges more states (see `phases`)."""

    def __init__(self, histories: HistoryClasses) -> None:
        self.histories = histories
        self.after = histories.after
        self.summary = cache(self._summarize)

    def _summarize(self, history: int) -> HistorySummary:
        """Return the history's usual summary, with its phase marked as loose."""
        enabled, phase, rank = self.histories.summary(history)
        assert isinstance(phase, TargetPhase)
        return HistorySummary(enabled, phase._replace(is_loose=True), rank)


def _relevant_part(call: Call, versions: Sequence[Listing]) -> Hashable:
    """Return the part of a client's call that the invariants may still ask about.

    A call refers to versions of the metadata by their indices in `history`, which depend on the
    order of unrelated events. So the result has what those versions say instead. A reply has been
    checked when it was sent, so little is kept of a call that has ended.
    """
    if isinstance(call.operation, BrokerChange):
        # Here `since` is a version of the list of brokers, and so no index into `history`.
        return call.since, call.result
    if isinstance(call.result, Health):
        return "answered", call.result.is_healed
    # A call is placed in time by the number of commands that had changed the metadata.
    index = call.since if call.result is None else (call.until or 0)
    commands_before = sum(listing.cause is not None for listing in versions[: index + 1])
    if call.result is not None:
        # A refusal is kept, because the request must not take effect later either.
        refusal = call.result if isinstance(call.result, Refusal) else False
        return commands_before, "answered", refusal, refused_keys(call)
    logs = versions[index].topic.logs
    match call.operation:
        case Consume() | Commit():
            # The reply will be compared with how far each range reached when the call began: to its
            # sealed end (`edge`), or to the end of what clients were told (`promised`).
            ends = ((key, max(log.edge, call.promised.get(key, 0))) for key, log in logs.items())
            return commands_before, Map(ends)
        case Roll(range_id):
            # A roll has to seal the segment that was active when it began.
            return commands_before, logs.get(range_id, Log()).head
        case _:
            return commands_before
