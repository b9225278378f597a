"""Draws sizes and counts around the numbers in an edit.

Ordinary runs have records of about 40 bytes, short batches, and outages of a few ticks. An edit
that adds a limit of 8,192 would never meet it there. Nobody tells the checker what the number
limits, so edit-guided runs try it as each thing that it could be: the bytes of a record or of a
batch, the records of a batch or of a page, and a count of requests, ticks or milliseconds.

This is boundary value testing, with the constants of the edit as a fuzzer's dictionary.

The limit itself is left alone. A smaller one would be cheaper to reach, but a counterexample with
it would not be a run of the edited design.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from random import Random

from malachi_model.extensions.target.model.playing.workload import Contents
from malachi_model.extensions.target.model.simulator.new_settings import new_settings
from malachi_model.extensions.target.model.simulator.nodes import Layout
from malachi_model.reference.producing import encoded_size
from malachi_model.spec.vocabulary import Record

# These limits keep a run's time and memory small. The exact values are guesses, and an edit's limit
# beyond them is not reached.
SMALLEST_RECORD = 40
"""About the bytes of an ordinary record. Padding cannot make one smaller."""
LARGEST_RECORD = 5 << 20
"""Just above the common limits of 1 MiB and 4 MiB."""
MOST_PADDING = 12 << 20
"""The bytes by which all records of one run are made larger. Runs are kept for later ones."""
LONGEST_BATCH = 2_100
"""The most records of a batch or a page: just above the common limits up to 2,048."""
LONGEST_SERIES = 300
"""The most requests or ticks in a row."""
CHEAP_COUNT = 30
"""A larger count is drawn less often, so that each number gets about the same time."""

LARGE_RECORDS = (0, 0.05, 0.3, 1)  # each run has one of these shares: a single one may be the harm
LONG_BATCHES = (0, 0.1, 0.4)  # likewise; at most 0.4, since each long batch slows all later steps
PAGES_AT_A_LIMIT = 0.3  # the others keep their usual sizes, which end within a segment
RECORDS_TO_A_LIMIT = (1, 1, 2, 3)  # several records may pass a limit of bytes together
ROOM_IN_SEGMENTS = 4  # a roomy segment takes so many times as many records as the largest number


class Sizes:
    """The numbers of an edit, with the values that one cluster has for the edit's new settings."""

    def __init__(self, numbers: Iterable[int], layout: Layout) -> None:
        # `type` leaves out the flags, which `isinstance` would take for integers.
        drawn = (value for value in new_settings(layout.settings).values() if type(value) is int)
        self.numbers = sorted({*numbers, *(value for value in drawn if value > 1)})

    def near(self, dice: Random, most: int, least: int = 1) -> int | None:
        """Draw a value near one of the edit's numbers that lie between `least` and `most`.

        It is mostly just above the number, because that is where a limit begins to act. Return None
        if no number is in that range.
        """
        fitting = [number for number in self.numbers if least <= number < most]
        if not fitting:
            return None
        number = dice.choice(fitting)
        values = (number - 1, number, number + 1, number + 1, number + 2, 2 * number + 1)
        return min(dice.choice(values), most)

    def count(self, dice: Random, most: int = LONGEST_SERIES) -> int | None:
        """Draw how often to repeat something, or return None if the usual count should do."""
        count = self.near(dice, most)
        # A count above `CHEAP_COUNT` is kept with a probability that falls as its cost grows.
        return count if count is not None and dice.random() * count < CHEAP_COUNT else None

    def roomy(self, layout: Layout) -> Layout:
        """Return a cluster whose segments can grow well past each of the numbers."""
        needed = ROOM_IN_SEGMENTS * SMALLEST_RECORD * max(self.numbers, default=0)
        most = max(layout.settings.segment_max_bytes, needed)
        return replace(layout, settings=replace(layout.settings, segment_max_bytes=most))


class SizedContents(Contents):
    """Draws the records, batches and pages of one run, some of them around the edit's numbers."""

    def __init__(self, dice: Random, sizes: Sizes) -> None:
        self._sizes = sizes
        self._large_records = dice.choice(LARGE_RECORDS)
        self._long_batches = dice.choice(LONG_BATCHES)
        self._records_to_a_limit = dice.choice(RECORDS_TO_A_LIMIT)
        """A limit of bytes may also be passed by several records, none of which is too large."""
        self._padding = 0

    def record(self, dice: Random, plain: Record, /) -> Record:
        """Return a record, whose value is at times padded to a size near one of the numbers."""
        if dice.random() >= self._large_records:
            return plain
        size = self._sizes.near(dice, LARGEST_RECORD, SMALLEST_RECORD) or 0
        # This record's share of the size, rounded up, less the bytes that it already has.
        lacking = -(-size // self._records_to_a_limit) - encoded_size(plain)
        if lacking <= 0 or self._padding + lacking > MOST_PADDING:
            return plain
        self._padding += lacking
        return replace(plain, value=plain.value + b"." * lacking)

    def batch_length(self, dice: Random, usual: Sequence[int], /) -> int:
        """Draw how many records a batch has."""
        is_long = dice.random() < self._long_batches
        near_a_number = self._sizes.count(dice, LONGEST_BATCH) if is_long else None
        return near_a_number or dice.choice(usual)

    def page_size(self, dice: Random) -> int:
        """Draw the most records that a consumer asks for."""
        size = self._sizes.near(dice, LONGEST_BATCH) if dice.random() < PAGES_AT_A_LIMIT else None
        return size or super().page_size(dice)
