"""Draws the free arguments of a script line: sizes of pages and batches, limits, and times.

An *act* is an operation of a client, an operator or a timer. In each state it *offers* a few script
lines with which it can begin, such as "time passes". Many other sizes or times would be valid in
those lines too, and off-by-one bugs show only at a few of them. So a random run draws each such
argument anew, mostly at a boundary of the current state (boundary value testing).

For example, if a segment was sealed 7 ms ago, the age limit of retention often becomes 6, 7 or 8.

`ARGUMENTS` has a function for each kind of argument. Each gets the dice, the current state and the
offered words, and returns the words that replace them. A value that is listed several times in a
`pick` is that much more likely.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from itertools import accumulate

from malachi_model.checker.model.malachi.cluster.acts.auditing import KEYS
from malachi_model.checker.model.malachi.cluster.acts.rolling import RANGE
from malachi_model.checker.model.malachi.cluster.acts.scripts import parse_task
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.situation import Situation
from malachi_model.checker.model.malachi.cluster.state import BITS, OTHER, TOPIC
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.reference.hashing import position_of

ROUND_NUMBERS = (
    *(2**bits for bits in (2, 3, 4, 7, 8, 10, 15, 16, 31, 32, 53)),
    *(10**digits for digits in (1, 1, 1, 2, 2, 3, 6, 9)),
)
"""The numbers at which an integer gets longer, or no longer fits a common type."""
PAGE_SIZES = (1, 1, 1, 2, 2, 2, 3, 3, 4, 5, 7, 10, 100, 1001)
"""A run stores few records, so most pages are small enough to end within a segment."""
LARGE_BATCHES = (3, 4, 5, 6, 9, 11)
"""The numbers of records in a large batch. Judging a run takes time with the square of its size."""
SOURCES = 40
"""Through how many sources the drawn positions of commits go: more than a run needs."""
EPOCH = 1_700_000_000_000
"""A real clock's time in milliseconds, which needs more than 32 bits."""

# Each value below has beside it what it balances, but the exact numbers are guesses, and are not
# derived from anything. `python -m bench.detection.edits` shows what a change does to the
# bugs found.

# Offsets and positions. Each is small in some runs, so that a bug of only the other one can show.
LARGE_FIRST_OFFSET = 0.8  # the higher one, because most rules compute with offsets
LARGE_FIRST_SEGMENT = 0.6
SMALL_STARTS = (1, 2, 5)  # they still expose a rule that takes the start to be 0
BELOW_ROUND_NUMBER = (1, 1, 2, 3)  # a run adds few records and segments, and has to get past it
LARGE_FIRST_SOURCE = 0.3  # of a run's commits; a real cursor begins at the source 0
OFFSETS_FROM_ROUND_NUMBER = (1, 2, 3)  # few, so that the commits soon reach the next source

# The start of an edit-guided run, if the edit has large numbers.
LEAST_LARGE_NUMBER = 20  # a run's own records, segments and time steps can count up to smaller ones
LARGEST_START = 10**17  # a script line takes 18 digits for an offset or a segment number
LARGEST_TIME_STEP = 10**14  # and 15 digits for a time step
START_NEAR_EDIT = 0.5  # the other runs begin as ordinary ones, since some harm needs a new topic
QUANTITY_NEAR_EDIT = 0.7  # not always, since a limit on one may need small values of the others
AROUND_LIMIT = (-2, -1, 0, 1, 1, 2)  # some runs cross the limit, and others are past it throughout

# Times.
JUMP_TO_REAL_TIME = 0.05  # rare, because all segments so far are then older than any offered limit
CLOCK_JUMPS = (-3, -1, 1, 3)  # in drawn durations, so that a jump is below or beyond a timeout

# Limits of retention. The offered limit stays in some runs, and the others get one at a boundary.
OFFERED_AGE = 0.3
OFFERED_SIZE = 0.4
AROUND_AGE = (-1, -1, 0, 1)  # a limit just below the age is favoured: the segment then expires
AROUND_SIZE = (-1, -1, 0, 0, 1)  # `>` and `>=` differ only at the size itself

# Other arguments.
LARGE_BATCH = 0.05  # rare, because large batches make the invariants slow to check
TOKEN_ANYWHERE = 0.5  # otherwise it is at a topic's hash, where being off by one changes the owner
TOKEN_POSITIONS = 16  # evenly spaced on the ring; enough for the few vnodes of a run
UNDEFINED_POLICY = 0.3  # it tests what happens without a policy, and the others test placement
SWAPPED_MERGE = 0.5  # a client may name the two ranges in either order


def _below_a_round_number(dice: Dice) -> int:
    """Draw a number that a few more records or segments take past a round one."""
    return dice.pick(ROUND_NUMBERS) - dice.pick(BELOW_ROUND_NUMBER)


def _start(dice: Dice, _now: Situation, _offered: str) -> str:
    """Draw the first offset and segment number of a topic whose earlier records have expired."""
    offset, segment = (
        _below_a_round_number(dice) if dice.flip(chance) else dice.pick(SMALL_STARTS)
        for chance in (LARGE_FIRST_OFFSET, LARGE_FIRST_SEGMENT)
    )
    return f"offset {offset} in segment {segment}"


def draw_start_near(dice: Dice, numbers: Sequence[int]) -> list[str]:
    """Draw the first lines of a run whose log or clock begins near one of an edit's numbers.

    For example, an edit adds the condition `x > 1000`, which no run would reach by counting up from
    0. Nothing here knows what `x` is. So the run may begin at offset 999, in segment 1001, or after
    1,000 ms. Nothing is drawn for an edit without large numbers.
    """
    large = [number for number in numbers if number >= LEAST_LARGE_NUMBER]
    if not large or not dice.flip(START_NEAR_EDIT):
        return []

    def near(largest: int) -> int | None:
        fitting = [number for number in large if number <= largest]
        if not fitting or not dice.flip(QUANTITY_NEAR_EDIT):
            return None
        return dice.pick(fitting) + dice.pick(AROUND_LIMIT)

    offset, segment, time = near(LARGEST_START), near(LARGEST_START), near(LARGEST_TIME_STEP)
    lines = []
    if time is not None:
        lines.append(f"time passes by {time} at once")
    if offset is not None or segment is not None:
        lines.append(f"{TOPIC} begins at offset {offset or 1} in segment {segment or 1} at once")
    return lines


def draw_positions(dice: Dice) -> list[tuple[int, int]]:
    """Draw the rising (source, offset) positions that the consumer groups of a run commit.

    A *source* is one of the ranges that a consumer reads in turn, from the oldest ancestor on.
    The offsets in each source cross a round number, such as 9, 10, 11. That exposes a comparison
    that depends on the number of digits or bits.
    """
    first = _below_a_round_number(dice) if dice.flip(LARGE_FIRST_SOURCE) else 0
    positions = []
    for source in range(first, first + SOURCES):
        round_number = dice.pick(ROUND_NUMBERS)
        end = round_number + dice.pick(OFFSETS_FROM_ROUND_NUMBER)
        positions += [(source, offset) for offset in range(round_number - 1, end)]
    return positions


def _duration(dice: Dice, now: Situation) -> int:
    """Draw a positive time below, at or above the timeout of a fence (`window`)."""
    window = now.setup.window
    near = (1, window // 2, window // 2, window - 1, window, window + 1, 2 * window, 10 * window)
    return max(1, dice.pick(near))


def _step(dice: Dice, now: Situation, _offered: str) -> str:
    """Draw the line that lets time pass, rarely by so much that the time needs over 32 bits."""
    step = EPOCH if dice.flip(JUMP_TO_REAL_TIME) else _duration(dice, now)
    # Without a number, the line lets one timeout of a fence pass.
    return "time passes" if step == now.setup.window else f"time passes by {step}"


def _jump(dice: Dice, now: Situation, _offered: str) -> str:
    """Draw by how much a clock jumps, forward or back."""
    return str(dice.pick(CLOCK_JUMPS) * _duration(dice, now))


def _age(dice: Dice, now: Situation, offered: str) -> str:
    """Draw a limit of age, mostly at or next to the time since a segment was opened or sealed."""
    segments = [segment for _, segment in (*now.sealed, *now.heads)]
    moments = [moment for segment in segments for moment in (segment.opened_at, segment.sealed_at)]
    times = [moment for moment in moments if moment is not None]
    if not times or dice.flip(OFFERED_AGE):
        return offered
    age = now.around.now - dice.pick(times)
    return str(max(0, age + dice.pick(AROUND_AGE)))


def _size(dice: Dice, now: Situation, offered: str) -> str:
    """Draw a limit of size, mostly at or next to the bytes of a range's newest sealed segments."""
    if not now.sealed or dice.flip(OFFERED_SIZE):
        return offered
    chosen_id, _ = dice.pick(now.sealed)
    sizes = [
        segment.byte_size or 0
        for segment_id, segment in now.sealed
        if segment_id.range_id == chosen_id.range_id
    ]
    # Retention keeps the newest segments, so its decision changes at each sum of the last sizes.
    boundary = dice.pick([*accumulate(reversed(sizes))])
    return f"more than {max(0, boundary + dice.pick(AROUND_SIZE))} bytes"


def _page(dice: Dice, _now: Situation, _offered: str) -> str:
    """Draw the size of a page."""
    return str(dice.pick(PAGE_SIZES))


def _history_pages(dice: Dice, _now: Situation, _offered: str) -> str:
    """Draw the size of the pages in which a range's history is read."""
    return f"is read in pages of {dice.pick(PAGE_SIZES)}"


def _batch(dice: Dice, now: Situation, offered: str) -> str:
    """Draw the records of a produce: now and then many, and with keys for the whole keyspace."""
    if dice.flip(LARGE_BATCH):
        count = dice.pick(LARGE_BATCHES)
    # The offered keys were chosen for the default keyspace, and this run has a larger one.
    elif now.setup.bits > BITS:
        count = len(offered.split())
    else:
        return offered
    return now.new_records("".join(dice.pick(KEYS) for _ in range(count)))


def _token(dice: Dice, now: Situation, _offered: str) -> str:
    """Draw a new vnode's position on the hash ring: anywhere, or at or next to a topic's hash."""
    size = 1 << now.control.ring_bits
    if dice.flip(TOKEN_ANYWHERE):
        token = dice.pick(range(TOKEN_POSITIONS)) * size // TOKEN_POSITIONS
    else:
        token = position_of(dice.pick((TOPIC, OTHER)).encode(), size) + dice.pick((-1, 0, 1))
    while token in dict(now.control.ring):
        token += 1
    return str(token)


def _policy(dice: Dice, _now: Situation, offered: str) -> str:
    """Draw the placement policy to which a topic is bound: at times one that is not defined."""
    return "undefined" if dice.flip(UNDEFINED_POLICY) else offered


def _unchanged(_dice: Dice, _now: Situation, offered: str) -> str:
    """Keep the words. Their entry in `ARGUMENTS` only makes `is_offered` ignore them."""
    return offered


ARGUMENTS: Mapping[str, Callable[[Dice, Situation, str], str]] = {
    r"(?<=produces )[a-z]+[0-9_-](?: [a-z]+[0-9_-])*": _batch,
    r"(?:(?<=page of )|(?<=pages of ))\d+(?!.* in vain)": _page,
    r"(?:(?<=^the history )|(?<=^the history of . ))is read(?: in pages of \d+)?": _history_pages,
    r"(?<=older than )\d+|(?<=what is )\d+(?= old)": _age,
    r"more than \d+ (?:record|byte)s?": _size,
    r"time passes(?: by \d+)?": _step,
    r"(?<=jumps by )-?\d+": _jump,
    r"offset \d+ in segment \d+": _start,
    r"(?<=at token )\d+": _token,
    r"(?<=binds . to )(?:anywhere|undefined)": _policy,
    r"^(?:the consumer|consumer \d)": _unchanged,
}
"""For the regex of each free argument, the function that draws its words from the offered ones."""
_ANY_ARGUMENT = re.compile("|".join(f"({regex})" for regex in ARGUMENTS))
_DRAWS = tuple(ARGUMENTS.values())
_MERGE = re.compile(f"(?<=merges ){RANGE} and {RANGE}")


def with_drawn_arguments(line: str, dice: Dice, now: Situation) -> str:
    """Return a line that an act offers in the state `now`, with its free arguments drawn anew."""
    if _MERGE.search(line) and dice.flip(SWAPPED_MERGE):
        return _with_ranges_swapped(line)

    def drawn_words(found: re.Match[str]) -> str:
        # Each regex of `ARGUMENTS` is one group, so the matching group selects the function.
        draw = _DRAWS[(found.lastindex or 1) - 1]
        return draw(dice, now, found[0])

    return _ANY_ARGUMENT.sub(drawn_words, line)


def is_offered(line: str, now: Situation) -> bool:
    """Return whether the act of a line could begin with that line in the state `now`.

    Free arguments, the order of a merge's ranges and the suffix `at once` do not count.
    """
    offered = ACTS[parse_task(line, is_atomic=False).name].lines(now)
    bare = _without_arguments(line)
    wanted = bare, _with_ranges_swapped(bare)
    return any(_without_arguments(offer) in wanted for offer in offered)


def _without_arguments(line: str) -> str:
    """Return a line without its free arguments and without the suffix `at once`."""
    return _ANY_ARGUMENT.sub("", line).removesuffix(" at once")


def _with_ranges_swapped(line: str) -> str:
    """Return a line with the two ranges of its merge, if it is one, in the other order."""
    return _MERGE.sub(r"\2 and \1", line)
