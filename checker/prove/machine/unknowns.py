"""Which numbers of a budget are unknown, and the settings of the machine that follow from them."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Self

from malachi_model.checker.machine.budgets import MachineSettings
from malachi_model.checker.prove.engine.integers import unknown
from malachi_model.checker.prove.engine.solving import Clause
from malachi_model.checker.prove.machine.batches import Batches
from malachi_model.checker.prove.machine.cases import at_most
from malachi_model.reference.frontend import DEFAULT_SEGMENT_MAX_BYTES
from malachi_model.reference.machine.state import PAGE, RECORD_BYTES

WRITES = ("produce", "write")
"""The actions that make a batch."""
WITH_RECOVERY = 6
"""The test of recovery adds a batch at each of up to five frontends."""
NEEDS_SINGLE_RECORDS = ("batch", "page", "keys")
"""With one of these settings, a budget keeps its batches. Pages and keys would divide a run."""


@dataclass(frozen=True, slots=True)
class Unknowns:
    """The unknown numbers of a budget."""

    batches: tuple[str, ...]
    others: tuple[str, ...]
    """The settings that are unknown."""
    rolls_by_size: bool

    @classmethod
    def of(cls, settings: MachineSettings) -> Self:
        """Return those of a budget: the numbers that it does not give."""
        given = settings.constants
        count = sum(settings.budget.get(action, 0) for action in WRITES)
        if given.keys() & NEEDS_SINGLE_RECORDS:
            count = 0
        others = ["start"] * ("start" not in given) + ["segment_records"] * settings.is_any_size
        rolls_by_size = settings.is_any_size or bool(given.get("segment_records"))
        return cls(tuple(f"batch{it + 1}" for it in range(count)), tuple(others), rolls_by_size)

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all, as a report shows them."""
        return (*self.batches, *self.others)

    def symbols(self) -> dict[str, int]:
        """Return a symbolic integer for each unknown, and for each batch's mark."""
        return {name: unknown(name) for name in (*self.names, *map(_mark_of, self.batches))}

    def domain(self) -> Iterator[tuple[Clause, ...]]:
        """Yield what is known of them, each fact as some alternatives."""
        for name in self.names:
            yield ((at_most(0 if name == "start" else 1, unknown(name)),),)
        for name in self.batches:
            size, mark = unknown(name), unknown(_mark_of(name))
            yield (at_most(size, 1),), (at_most(1, mark), at_most(mark + 1, size))

    def records(self, values: Mapping[str, int]) -> int:
        """Return the number of records in all batches of unknown size."""
        return sum(values[name] for name in self.batches)

    def settings(self, values: Mapping[str, int], *, is_real: bool) -> dict[str, int]:
        """Return arguments of the machine's `initial`. Unless `is_real`, batches are runs."""
        settings = {name: values[name] for name in self.others}
        if self.batches:
            marks = None if is_real else [values[_mark_of(name)] for name in self.batches]
            settings["batch"] = Batches([values[name] for name in self.batches], marks)
            # As in a small run, a page has room for all records, and they fill no segment.
            room = WITH_RECOVERY * self.records(values)
            settings["page"] = PAGE + room
            if not self.rolls_by_size:
                usual = DEFAULT_SEGMENT_MAX_BYTES // RECORD_BYTES
                settings["segment_records"] = usual + room
        return settings


def _mark_of(batch: str) -> str:
    return batch.replace("batch", "mark")
