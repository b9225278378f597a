"""Steers the random runs towards code that few of them have reached.

Each run reports when it first entered each branch of the tested code. If no earlier run has entered
one, that moment is kept. A later run may replay the moves up to just before such a moment, and go
on with other faults. The rarer the branch still is, the likelier is that.

For example, run 40 is the first in which the scrubber repairs a copy, 9,000 ms after the boot. Run
90 repeats its moves until 8,999 ms, and then drops the connection that carries the repair.
"""

from collections import Counter, defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from random import Random

from malachi_model.checker.conform.servers.history import History
from malachi_model.checker.conform.servers.schedules import Move, Schedule

LAG = 32
"""A run learns nothing from so many runs before it. They can then be played side by side, and the
runs do not depend on the cores."""
STEERED = 1 / 3
"""The share of the runs that start from a kept moment."""


@dataclass(slots=True)
class Moment:
    """The moves that lead up to some branches."""

    start: Schedule
    branches: list[int]
    replays: int = 0


class Novelty:
    """What the random runs of one shard have reached. It takes them in their order."""

    def __init__(self) -> None:
        self.runs_through = Counter[int]()
        """For each branch, how many runs have entered it."""
        self._moments: list[Moment] = []
        self._unread = deque[tuple[History, Mapping[int, int]]]()
        self._started = 0

    def note(self, history: History, entered: Mapping[int, int]) -> None:
        """Take a finished run, and the time at which it first entered each branch."""
        self._unread.append((history, entered))

    def next_start(self, random: Random) -> Schedule | None:
        """Return the moves with which the next run begins, or None if it draws all of its own."""
        self._started += 1
        if self._started > LAG:
            self._learn(*self._unread.popleft())
        if not self._moments or random.random() >= STEERED:
            return None
        [moment] = random.choices(self._moments, [*map(self._weight, self._moments)])
        moment.replays += 1
        return moment.start

    def _weight(self, moment: Moment) -> float:
        rarest = min(map(self.runs_through.__getitem__, moment.branches))
        return 1 / (rarest + moment.replays) ** 2

    def _learn(self, history: History, entered: Mapping[int, int]) -> None:
        new: dict[int, list[int]] = defaultdict(list)
        for branch in entered.keys() - self.runs_through.keys():
            new[entered[branch]].append(branch)
        for time, branches in sorted(new.items()):
            start = Schedule(history.setup, moves_before(time, history.moves))
            self._moments.append(Moment(start, branches))
        self.runs_through.update(entered.keys())


def moves_before(time: int, moves: Sequence[tuple[int, Move]]) -> tuple[Move, ...]:
    """Return the moves that had begun at some time. A last pause ends just before that time."""
    begun = [(start, move) for start, move in moves if start <= time]
    if begun and begun[-1][1][0] == "wait":
        start, (_, ms) = begun.pop()
        if time > start:
            begun.append((start, ("wait", min(int(ms), time - start - 1))))
    return tuple(move for _, move in begun)
