"""What a history with offsets shows, found by trying every send for each record that was read.

Written from extensions/observe/docs/histories.md, and with no code of the checker. A time is a line
number.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations, pairwise, product

FOR_EVER = 10**9
Cell = tuple[str, int, str]
"""A stream, an offset and the value there."""
UNKNOWN = -1
"""The offset of a send that was not acknowledged."""


@dataclass(eq=False)
class Send:
    """One record of a produce."""

    stream: str
    value: str
    began: int
    index: int
    outcome: str = "open"
    ended: int = FOR_EVER
    offset: int = UNKNOWN

    @property
    def cell(self) -> Cell:
        """Its stream, offset and value."""
        return self.stream, self.offset, self.value


@dataclass(eq=False)
class Poll:
    """One page. `cells` is None if the call failed."""

    began: int
    ended: int
    cells: list[Cell] | None


@dataclass(eq=False)
class Run:
    """The polls of one client in one stream, without a jump or a failure between them."""

    client: str
    stream: str
    is_from_start: bool
    polls: list[Poll] = field(default_factory=list)
    is_final: bool = False
    """Whether the client polled until nothing came, after all produces."""
    has_ended: bool = False
    """Whether it once got nothing after all produces, whatever came next."""

    @property
    def cells(self) -> list[Cell]:
        """Stream, offset and value of each record."""
        return [cell for poll in self.polls for cell in poll.cells or ()]

    @property
    def began(self) -> int:
        """When it got its first record."""
        return next(poll.ended for poll in self.polls if poll.cells)

    @property
    def offsets(self) -> list[int]:
        """The offset of each record."""
        return [offset for _, offset, _ in self.cells]


Sends = Sequence[Send]
Runs = Sequence[Run]


def first_reads(runs: Runs) -> dict[Cell, int]:
    """When each record was first delivered."""
    polls = sorted((poll for run in runs for poll in run.polls), key=lambda poll: -poll.ended)
    return {cell: poll.ended for poll in polls for cell in poll.cells or ()}


def is_torn(acknowledged: Sends, runs: Runs, *, knows_start: bool) -> bool:
    """Whether two records share an offset, or a run goes back or passes a record."""
    cells = [*(each.cell for each in acknowledged)]
    cells += first_reads(runs).keys() - cells
    if len({cell[:2] for cell in cells}) < len(cells):
        return True
    for run in (each for each in runs if each.cells):
        low = 0 if run.is_from_start and knows_start else run.offsets[0]
        due = {
            each for each in cells if each[0] == run.stream and low <= each[1] <= run.offsets[-1]
        }
        if any(one >= other for one, other in pairwise(run.offsets)) or due - {*run.cells}:
            return True
    return False


def senders(
    cells: Sequence[Cell], sends: Sends, fits: Callable[[Cell, Send], bool]
) -> Iterator[dict[Cell, Send]]:
    """Every way to give each record a send of its own."""
    for chosen in product(*([each for each in sends if fits(cell, each)] for cell in cells)):
        if len({*chosen}) == len(chosen):
            yield dict(zip(cells, chosen, strict=True))


def in_time(stored: Mapping[Cell, Send], read: Mapping[Cell, int]) -> bool:
    """Whether no record is read before its send began, or lies after one that was sent later."""
    for (one, first), (other, second) in combinations(sorted(stored.items()), 2):
        known = min(second.ended if second.outcome == "ok" else FOR_EVER, read.get(other, FOR_EVER))
        is_swapped = first.began == second.began and first.index > second.index
        if one[0] == other[0] and (known < first.began or is_swapped):
            return False
    return all(send.began < read.get(cell, FOR_EVER) for cell, send in stored.items())


def jepsen(sends: Sends, runs: Runs) -> str:
    """`broken`, `sound` if the history is also complete, or `open`."""
    acknowledged, read = [each for each in sends if each.outcome == "ok"], first_reads(runs)
    if is_torn(acknowledged, runs, knows_start=True):
        return "broken"
    placed = {each.cell: each for each in acknowledged}
    unknown = [each for each in sends if each.outcome in {"lost", "open"}]
    ways = senders([*read.keys() - placed], unknown, lambda at, it: at[::2] == it.cell[::2])
    if not any(in_time(placed | each, read) for each in ways):
        return "broken"
    ends = {run: end for run in runs if (end := end_of(run, acknowledged))}
    due = first_reads([run for run in runs if run not in ends]) | dict.fromkeys(placed, 0)
    is_shown = bool(placed) and placed.keys() <= read.keys()
    for run, end in ends.items():
        lacks = {each for each in placed | read if each[0] == run.stream} - {*run.cells}
        if any(due.get(each, FOR_EVER) < end for each in lacks):
            return "broken"
        begun = {each.value for each in unknown if each.began < end}
        is_shown &= not any(each not in due and each[2] in begun for each in lacks)
    return "sound" if is_shown else "open"


def end_of(run: Run, acknowledged: Sends) -> int | None:
    """When a run from the beginning began three or more last empty polls after the last send."""
    answered = [poll for poll in run.polls if poll.cells is not None]
    empty = answered[max((at + 1 for at, it in enumerate(answered) if it.cells), default=0) :]
    last = max((each.ended for each in acknowledged if each.stream == run.stream), default=0)
    is_end = run.is_from_start and (len(empty) > 2 or run.is_final) and empty[0].began > last
    return empty[0].began if is_end else None


def kafka(sends: Sends, runs: Runs, *, is_complete: bool) -> str:
    """The same for Kafka's tools, which log no beginning, no certain failure and no common time."""
    acknowledged = sorted((it for it in sends if it.outcome == "ok"), key=lambda it: it.ended)
    read, placed = first_reads(runs), {each.cell for each in acknowledged}
    firsts = {stream: offset for stream, offset, _ in sorted(placed, reverse=True)}
    unknown = [each for each in sends if each.outcome != "ok"]

    def are_sent(cells: Iterable[Cell]) -> bool:
        return Counter(each[2] for each in cells) <= Counter(each.value for each in unknown)

    below = {each for each in read if each[1] < firsts.get(each[0], FOR_EVER)}
    older = {each for each in below if not are_sent(it for it in below if it[0] == each[0])}
    judged = [Run("", it.stream, False, [Poll(0, 0, [*new(it, older)])]) for it in runs]
    if is_torn(acknowledged, judged, knows_start=False):
        return "broken"
    pairs = combinations(acknowledged, 2)
    if any(one.stream == other.stream and one.offset > other.offset for one, other in pairs):
        return "broken"
    if not are_sent(read.keys() - placed - older):
        return "broken"
    if is_complete and placed - read.keys():
        return "broken"
    is_used = any(each[0] in firsts for each in older)
    is_shown = bool(placed) and placed <= read.keys() and (is_used or not older)
    for run in (each for each in runs if each.is_final and is_complete and each.stream in firsts):
        last = max(run.offsets, default=-1)
        more = [offset for stream, offset, _ in read if stream == run.stream and offset > last]
        if not more:
            continue
        others = [each for each in runs if each.stream == run.stream and each.cells and run.cells]
        later = [each for each in others if run.offsets[0] < each.offsets[0] <= min(more)]
        if any(each.began > run.began for each in later):
            continue  # it looks like a member of a group, whose next member went on from there
        is_short = any(each[0] == run.stream and each[1] > last for each in placed)
        if run.cells and is_short and not later:
            return "broken"
        is_shown = False
    return "sound" if is_shown else "open"


def new(run: Run, older: Collection[Cell]) -> Iterator[Cell]:
    """The records of a run that are not from an earlier test."""
    return (each for each in run.cells if each not in older)
