"""The deadlines of background work, which follow from the backlog and the settings.

A fixed number of rounds would blame a cluster for a long backlog. So the work gets a few *periods*
to begin, and one more for each round in which it makes progress. For example, a new disk needs 70
copies and gets two in each round, so healing may take 35 rounds. Each piece of progress counts
only once, and only for a segment of the backlog. Work that is stuck, that is done over and over, or
that waits behind newer work therefore still misses its deadline.
"""

from collections.abc import Collection, Hashable, Iterator

from malachi_model.extensions.target.model.invariants.truth import Truth
from malachi_model.spec.vocabulary import Broker, SegmentId

SHORTEST_PERIOD = 5
"""In rounds. A move takes up to four, however soon a coordinator retries."""
FIRST_PERIODS = 4
"""How many periods the work gets after the grace period, before it has made any progress."""
MOST_PERIODS_AHEAD = 3
"""Progress moves a deadline no further ahead, or a quick start would excuse a starved copy."""
BACKLOG_ROUNDS = FIRST_PERIODS * SHORTEST_PERIOD


class Deadlines:
    """After how many rounds, counted from now, the work on some segments has to be done."""

    def __init__(self, truth: Truth, backlog: Collection[SegmentId]) -> None:
        self._truth, self._backlog = truth, backlog
        self.grace = truth.settings.grace if truth.terms.has_grace_period else 0
        # A coordinator repeats a lost transfer only after `healing_patience` ticks.
        self._healing_period = max(SHORTEST_PERIOD, truth.settings.healing_patience + 1)
        self.of_healing = self.grace + FIRST_PERIODS * self._healing_period
        """For healing, and for the work that may have to wait for it."""
        self.of_other_work = self.grace + BACKLOG_ROUNDS
        """For seals and expiries, which progress of healing is no reason to put off."""
        self._rounds = 0
        self._longest = self._lengths()
        """The most records that each broker's copy of each segment has had so far."""
        self._ended = set(self._seals_and_expiries())
        self._placed = set(self._replicas_and_removals(self._longest))

    def note_round(self) -> None:
        """Extend the deadlines if the round that was just played has made progress."""
        lengths = self._lengths()
        grown = {key: count for key, count in lengths.items() if count > self._longest.get(key, 0)}
        ended = set(self._seals_and_expiries()) - self._ended
        placed = set(self._replicas_and_removals(lengths)) - self._placed
        self._rounds += 1
        if ended:
            self.of_other_work = self._extended(self.of_other_work, SHORTEST_PERIOD)
        if ended or grown or placed:
            self.of_healing = self._extended(self.of_healing, self._healing_period)
        self._longest |= grown
        self._ended |= ended
        self._placed |= placed

    def _extended(self, deadline: int, period: int) -> int:
        return max(deadline, min(deadline + period, self._rounds + MOST_PERIODS_AHEAD * period))

    def _lengths(self) -> dict[tuple[Broker, SegmentId], int]:
        """Count the records of each copy that has some. Producers lengthen an active segment, which
        is no progress, so those are left out.
        """
        active = {segment.id for segment in self._truth.listed() if segment.seal is None}
        return {
            (broker, segment_id): len(copy.span.records)
            for broker, store in self._truth.stores.items()
            for segment_id, copy in store.copies.items()
            if copy.span.records and segment_id in self._backlog and segment_id not in active
        }

    def _seals_and_expiries(self) -> Iterator[Hashable]:
        listed = {segment.id: segment for segment in self._truth.listed()}
        for segment_id in self._backlog:
            if segment_id not in listed:
                yield "expired", segment_id
            elif listed[segment_id].seal is not None:
                yield "sealed", segment_id

    def _replicas_and_removals(
        self, copies: Collection[tuple[Broker, SegmentId]]
    ) -> Iterator[Hashable]:
        """Yield each replica, and each copy that is neither needed nor among `copies` any more."""
        needed = set()
        for segment in self._truth.listed():
            if segment.id in self._backlog:
                for disk in segment.replicas:
                    needed.add((disk.broker, segment.id))
                    yield "replica", disk, segment.id
        for key in self._longest:
            if key not in copies and key not in needed:
                yield "removed", key
