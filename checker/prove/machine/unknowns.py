"""Which numbers of a budget are unknown, and the settings of the machine that follow from them."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Self

from malachi_model.checker.machine.settings.budgets import CONSTANTS, MOST_RECORDS, MachineSettings
from malachi_model.checker.prove.engine.integers import unknown
from malachi_model.checker.prove.engine.solving import Clause
from malachi_model.checker.prove.machine.batches import Batches
from malachi_model.checker.prove.machine.cases import at_most
from malachi_model.checker.support.exits import CommandError
from malachi_model.reference.frontend import DEFAULT_SEGMENT_MAX_BYTES
from malachi_model.reference.machine.state import PAGE, RECORD_BYTES

WRITES = ("produce", "write")
"""The actions that make a batch."""
WITH_RECOVERY = 6
"""The test of recovery adds a batch at each of up to five frontends."""
NEEDS_SINGLE_RECORDS = ("batch", "page", "keys")
"""With one of these settings, a budget keeps its batches. Pages and keys would divide a run."""
SAMPLES = ((1, 0), (PAGE + 2, 1000), (2, 2**61 + 1))
"""The batch and the start of each concrete search that confirms a pass."""
MOST_CONSTANTS = 6
"""So many constants of a user's files get concrete searches of their own."""
LARGEST_SAMPLE = 1100
"""The most records in a batch of those."""


@dataclass(frozen=True, slots=True)
class Unknowns:
    """The unknown numbers of a budget."""

    batches: tuple[str, ...]
    others: tuple[str, ...]
    """The settings that are unknown."""
    has_room: bool
    """Whether a segment grows with the batches, so that none fills it. That saves most cases."""

    @classmethod
    def of(cls, settings: MachineSettings) -> Self:
        """Return those of a budget: the numbers that it does not give."""
        given = settings.constants
        if given.get("written"):
            raise CommandError("--data symbolic does not take the setting written: leave it out")
        count = sum(settings.budget.get(action, 0) for action in WRITES)
        if given.keys() & NEEDS_SINGLE_RECORDS:
            count = 0
        others = ["start"] * ("start" not in given) + ["segment_records"] * settings.is_any_size
        rolls_by_size = settings.is_any_size or bool(given.get("segment_records"))
        batches = tuple(f"batch{it + 1}" for it in range(count))
        return cls(batches, tuple(others), bool(batches) and not rolls_by_size)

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
            no_mark = at_most(size, 1), at_most(0, mark)
            yield no_mark, (at_most(1, mark), at_most(mark + 1, size))

    def records(self, values: Mapping[str, int]) -> int:
        """Return the number of records in all batches of unknown size."""
        return sum(values[name] for name in self.batches)

    def few_records(self) -> Clause:
        """Return the constraint that each record can be made."""
        return (at_most(self.records(self.symbols()), MOST_RECORDS),) if self.batches else ()

    def values(self, batch: int, start: int) -> dict[str, int]:
        """Return a value for each unknown. A batch fills a segment, if that size is unknown."""
        values = {name: start if name == "start" else batch for name in self.names}
        return values | {_mark_of(name): 1 for name in self.batches}

    def samples(self, constants: Iterable[int]) -> list[dict[str, int]]:
        """Return small, middling and huge values, and those around some constants."""
        pairs = list(SAMPLES)
        for number in sorted(it for it in constants if it - 2 in CONSTANTS["start"])[
            -MOST_CONSTANTS:
        ]:
            batch = number if number < LARGEST_SAMPLE else 1
            pairs += (batch, number), (batch + 1, number - 1)
        found = [self.values(batch, start) for batch, start in pairs]
        return [values for place, values in enumerate(found) if values not in found[:place]]

    def settings(self, values: Mapping[str, int], *, is_real: bool) -> dict[str, int]:
        """Return arguments of the machine's `initial`. Unless `is_real`, batches are runs."""
        settings = {name: values[name] for name in self.others}
        if not self.batches:
            return settings
        sizes = [values[name] for name in self.batches]
        if is_real:
            return {**settings, "batch": Batches(sizes, None) if len({*sizes}) > 1 else sizes[0]}
        settings["batch"] = Batches(sizes, [values[_mark_of(name)] for name in self.batches])
        room = WITH_RECOVERY * self.records(values)
        settings["page"] = PAGE + room
        if self.has_room:
            # Even with all its digits, no record is twice as large as the first.
            settings["segment_records"] = DEFAULT_SEGMENT_MAX_BYTES // RECORD_BYTES + 2 * room
        return settings


def _mark_of(batch: str) -> str:
    return batch.replace("batch", "mark")
