"""Decides where a fault hits a step: where the script says, or where the search chooses."""

from collections.abc import Hashable, Sequence

from malachi_model.checker.model.malachi.cluster.reporting import Reporting
from malachi_model.checker.model.malachi.cluster.state import Setup, segment_name
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.rules.rules import Rules
from malachi_model.spec.vocabulary import SegmentId


class Faults(Reporting):
    """Counts the points of a step at which a fault may happen, and injects the chosen ones."""

    def __init__(self, setup: Setup, rules: Rules, variables: Sequence[Hashable]) -> None:
        super().__init__(setup, rules, variables)
        self.fault_at: int | None = None
        """The number of the point in this step at which a fault is injected (from 1), or None."""
        self.scripted: list[str] = []
        """The faults that the script requests and that have not happened yet."""
        self.chances = 0
        """The number of points so far at which `fault_at` could have injected a fault."""
        self.possible: list[str] = []
        """The phrase of each fault that was considered so far."""
        self._endangered: list[tuple[str, SegmentId | None]] = []
        """The faults that the current task has considered, each with the segment concerned."""
        self.has_failed = False

    def injects_fault(self, kind: str, phrase: str, segment_id: SegmentId | None = None) -> bool:
        """Return whether the fault `phrase`, of this `kind`, is injected here; if so, report it.

        The search repeats the step once for each call of this method, with the fault at that call.
        `segment_id` is the segment that the endangered message is about, if it is about one.
        """
        self.possible.append(phrase)
        self._endangered.append((phrase, segment_id))
        if self.scripted and (named := self.last_fault_by_segment()) in self.scripted:
            self.scripted.remove(named)
        elif self.scripted and (numbered := self.last_fault_phrase()) in self.scripted:
            self.scripted.remove(numbered)
        elif kind in self.setup.unreliable and self.is_fault_chosen(kind):
            self.say(phrase)
        else:
            return False
        self.has_failed = True
        self.report(facts.Faulted())
        return True

    def last_fault_phrase(self) -> str:
        """Return a script's words for the fault last considered, such as `a read fails (2)`."""
        phrase = self.possible[-1]
        count = self.possible.count(phrase)
        return phrase if count == 1 or phrase in self.scripted else f"{phrase} ({count})"

    def last_fault_by_segment(self) -> str:
        """Return the fault last considered with what it hits, as in `a read fails for r1.s0`."""
        phrase, segment_id = last = self._endangered[-1]
        if segment_id is not None:
            phrase += f" for {segment_name(segment_id)}"
        count = self._endangered.count(last)
        return phrase if count == 1 or phrase in self.scripted else f"{phrase} ({count})"

    def is_fault_chosen(self, _kind: str) -> bool:
        """Count one more place where a fault could happen; return whether one is injected here."""
        self.chances += 1
        return self.chances == self.fault_at
