"""Chooses the bytes to flip and the files to cut, in a folder near the end of a recording.

No file format is known, but the trace shows where each write began and ended. Lengths and checksums
are usually at the edges of a write, so those bytes get their turns beside the values of records,
the fields and numbers of a text, and random bytes. The large record is damaged apart, in the folder
that its own step leaves.

The trace also shows which damage a node cannot tell from a torn write, and need not notice: a cut
of a file that it writes in place, and a flip in what its last step wrote in place to that file. A
file that got its content under another name cannot be torn.

For example, a log has three records. A flip in the second must be noticed, but a flip in the third
may pass for a crash during its write. An `Image` maps each path of a folder to (inode, content),
and `in_turns` merges lists round-robin.
"""

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate
from random import Random
from typing import NamedTuple

from malachi_model.checker.support.wording import counted
from malachi_model.extensions.target.roles.durability.file_system import Image, Resize, Write
from malachi_model.extensions.target.roles.durability.operations import Answer
from malachi_model.extensions.target.roles.durability.recordings import Recording
from malachi_model.extensions.target.roles.durability.sampling import in_turns, shape_of
from malachi_model.extensions.target.roles.durability.workloads import MARK, is_large

HEADER_BYTES, WORD = 16, 4
"""Each word of a header counts as a place of its own, so that no field of it is left out."""
FIELD = re.compile(rb'\b(\w{1,40})"?[:=] ?["\[]*(?:\d+|\w)')
"""A name and the start of its value, in JSON and similar texts."""
NUMBER = re.compile(rb"\b\d+\b")
"""A flip of its last digit leaves a text well-formed, so only a checksum can reveal it."""
DIGIT = re.compile(rb"\d")
NUMBER_CONTEXT = 10
"""Numbers that follow the same so many bytes, apart from digits, are of one kind."""
FIELD_PLACES, NUMBER_PLACES = 5, 3
LARGE_SHARES = (0.9995, 0.6, 0.3, 0.1)
"""Where the bytes of the large step are flipped. A checksum may miss a last, partial block."""
FIELD_SEARCH_BYTES = 2**16
SAMPLED_WRITES = 12
RANDOM_BYTES = 60
"""How many random bytes of a file are candidates."""
CUT_SHARE = 6
"""One damaged folder in so many has a cut file."""
NEARBY = 4
"""A random byte is skipped if so many bytes on both sides are zero: that is unused space."""
FULL_STEPS = 3
"""A file that so many steps have written has a first record, a last one, and one between them."""
FULL_FILES = 2
"""So many files of one kind include an old one, which a node may check less than the newest."""


class Written(NamedTuple):
    """A write, and the index of the step that made it."""

    step: int
    write: Write


@dataclass(frozen=True, slots=True)
class FileDamage:
    """One bit of a file is flipped, or the file is cut."""

    path: str
    offset: int
    is_cut: bool
    undone_step: int | None
    """If the damage looks like a torn write, the node may lose this step and the later ones."""
    written: Written | None
    """The last write of the byte at that offset."""

    def applied_to(self, image: Image) -> Image:
        """Return the damaged folder."""
        inode, content = image[self.path]
        if self.is_cut:
            damaged = content.resized(self.offset)
        else:
            damaged = content.written(self.offset, bytes([content.read(self.offset, 1)[0] ^ 1]))
        # All hard links to the file show the damage.
        return {name: (inode, damaged) if it[0] == inode else it for name, it in image.items()}

    def __str__(self) -> str:
        if self.is_cut:
            return f"{self.path} is cut to {counted(self.offset, 'byte')}"
        return f"the lowest bit of byte {self.offset:,} of {self.path} is flipped"


@dataclass(frozen=True, slots=True)
class WrittenFile:
    """A file that can be damaged, and how it got its content."""

    path: str
    data: bytes
    """Its content without the zeros at its end."""
    size: int
    writes: Sequence[Written]
    is_in_place: bool
    """Whether the node writes under this name, rather than renaming finished files to it."""

    def cut(self, length: int) -> FileDamage:
        """Return the damage that cuts the file."""
        undone_step = 0 if self.is_in_place else None
        return FileDamage(self.path, length, True, undone_step, self._write_of(length))

    def flip(self, offset: int) -> FileDamage:
        """Return the damage that flips a bit."""
        written = self._write_of(offset)
        last_step = self.writes[-1].step
        # No write explains a byte of preallocated space. Flipped, it looks like a record's start.
        looks_torn = written is None or (self.is_in_place and written.step == last_step)
        return FileDamage(self.path, offset, False, last_step if looks_torn else None, written)

    def _write_of(self, offset: int) -> Written | None:
        """Return the last write that covered this offset, or None."""
        latest_first = reversed(self.writes)
        return next((it for it in latest_first if it.write.offset <= offset < it.write.end), None)


def steps_to_damage(recording: Recording) -> list[int]:
    """Return the steps after which the files are damaged."""
    large = [at for at, step in enumerate(recording.history.steps) if is_large(step)]
    return [_fullest_step(recording), *large]


def _fullest_step(recording: Recording) -> int:
    """Return the latest of the steps that leave the fullest files.

    The last step may have emptied a log by a checkpoint. That would leave nothing to damage in the
    log, or only the latest write, whose damage passes for a torn write.
    """
    history = recording.history
    last_turn_of_step = {turn.after.step: turn for turn in history.turns}
    writing_steps: dict[int, set[int]] = defaultdict(set)
    best_step = history.now.step
    best_fullness = 0
    for _, operation, turn, files in recording.replay():
        step = turn.before.step
        if isinstance(operation, Write):
            writing_steps[operation.file].add(step)
        elif isinstance(operation, Resize) and not operation.size:
            writing_steps[operation.file].clear()
        # An early folder lacks too many kinds of state, such as tombstones.
        if not isinstance(operation, Answer) or step < len(history.steps) // 2:
            continue
        # Only the end of a step counts, and only if the node's state is certain there.
        if (
            turn is not last_turn_of_step[step]
            or len(turn.after.states) > 1
            or is_large(history.steps[step])
        ):
            continue
        # A file scores one for each step that wrote it. The best few files of each kind count.
        of_kinds: dict[str, list[int]] = defaultdict(list)
        for path, (inode, _) in files.image().items():
            of_kinds[shape_of(path)].append(min(FULL_STEPS, len(writing_steps[inode.number])))
        fullness = sum(sum(sorted(steps)[-FULL_FILES:]) for steps in of_kinds.values())
        if fullness >= best_fullness:
            best_step, best_fullness = step, fullness
    return best_step


def choose_damage(recording: Recording, step: int, image: Image, seed: int) -> list[FileDamage]:
    """Return the damage to try after a step, with the kinds of files and of places in turns."""
    dice = Random(seed)  # noqa: S311 - it has to be repeatable
    writes: dict[int, list[Written]] = defaultdict(list)
    for _, operation, turn, _ in recording.replay():
        if isinstance(operation, Write) and turn.before.step <= step:
            writes[operation.file].append(Written(turn.before.step, operation))
    # By name, because a log that was just compacted is still a log.
    in_place = {each.write.path for of_file in writes.values() for each in of_file}

    files = [
        WrittenFile(path, content.used(), content.size, writes[inode.number], path in in_place)
        for path, (inode, content) in dice.sample(sorted(image.items()), len(image))
        if content.chunks and path not in recording.mapped
    ]
    if is_large(recording.history.steps[step]):
        return _large_flips(files, step)

    # Collect the candidates. Flips are grouped by kind of file and of place, with a list per file.
    flips: dict[tuple[str, str], list[list[FileDamage]]] = defaultdict(list)
    cuts: list[list[FileDamage]] = []
    for file in files:
        kind = shape_of(file.path)
        for place, offsets in _flip_candidates(file.data, file.writes, dice):
            found = [file.flip(offset) for offset in offsets if offset < file.size]
            torn = [it for it in found if it.undone_step is not None]
            # In a file that each step rewrites, every flip looks torn.
            flips[kind, place].append([it for it in found if it.undone_step is None] or torn)
            flips[kind, "end"].append(torn[:1])
        cuts.append([file.cut(it) for it in dict.fromkeys(_cut_lengths(file.data, file.writes))])

    budget = recording.history.workload.damages
    chosen_cuts = in_turns((dice.sample(each, len(each)) for each in cuts), budget // CUT_SHARE)
    # The sample may end within the first round, which has to reach all kinds and ages of files.
    by_kind: dict[str, list[list[FileDamage]]] = defaultdict(list)
    for (kind, _), of_files in flips.items():
        by_kind[kind].append(in_turns(dice.sample(of_files, len(of_files))))
    groups = in_turns(by_kind.values())
    # A test may end before this list does, so the cuts are spread over it.
    chosen_flips = list(dict.fromkeys(in_turns(groups)))[: budget - len(chosen_cuts)]
    return in_turns(
        [*(chosen_flips[at :: CUT_SHARE - 1] for at in range(CUT_SHARE - 1)), chosen_cuts]
    )


def _flip_candidates(
    data: bytes, writes: Sequence[Written], dice: Random
) -> Iterator[tuple[str, list[int]]]:
    """Yield groups of offsets at which to flip a bit, each with a name such as `trailer`."""
    # Each record's value begins with `MARK`.
    values = []
    at = data.find(MARK)
    while at >= 0:
        values.append(at + len(MARK) + 1)
        at = data.find(MARK, at + 1)
    yield "value", dice.sample(values, min(len(values), RANDOM_BYTES))

    numbers: dict[bytes, list[int]] = defaultdict(list)
    for number in NUMBER.finditer(data, 0, FIELD_SEARCH_BYTES):
        context = data[max(0, number.start() - NUMBER_CONTEXT) : number.start()]
        numbers[DIGIT.sub(b"", context)].append(number.end() - 1)
    first_numbers, *more_numbers = _spread_over_groups(
        "number", numbers.values(), NUMBER_PLACES, dice
    )
    yield first_numbers

    sampled_writes = [each.write for each in dice.sample(writes, min(len(writes), SAMPLED_WRITES))]
    for start in range(0, HEADER_BYTES, WORD):
        places = [start + at for at in dice.sample(range(WORD), WORD)]
        yield (
            f"header {start}",
            [it.offset + at for it in sampled_writes for at in _zeros_first(it, places)],
        )
    yield (
        "trailer",
        [it.end - back for it in sampled_writes for back in (1, 2) if back <= len(it.data)],
    )

    fields: dict[bytes, list[int]] = defaultdict(list)
    for field in FIELD.finditer(data, 0, FIELD_SEARCH_BYTES):
        fields[field[1]].append(field.end() - 1)
    yield from _spread_over_groups("field", fields.values(), FIELD_PLACES, dice)
    yield from more_numbers

    size = len(data)
    anywhere = dice.sample(range(size), min(size, 20 * RANDOM_BYTES))
    used = [it for it in anywhere if any(data[max(0, it - NEARBY) : it + NEARBY + 1])]
    yield "any", used[:RANDOM_BYTES]
    # These are mostly inside values, and a flip keeps hexadecimal and base64 well-formed.
    yield "digit", [it for it in used if data[it : it + 1].isdigit()][:RANDOM_BYTES]


def _spread_over_groups(
    name: str, kinds: Iterable[Sequence[int]], places: int, dice: Random
) -> list[tuple[str, list[int]]]:
    """Pick one offset of each kind, and divide these among `places` named groups.

    Groups are sampled round-robin, so more groups get a larger share of the sample.
    """
    one_of_each = [dice.choice(offsets) for offsets in kinds]
    dice.shuffle(one_of_each)
    return [(f"{name} {place}", one_of_each[place::places]) for place in range(places)]


def _large_flips(files: Sequence[WrittenFile], step: int) -> list[FileDamage]:
    """Return flips that are spread over the bytes which a step has written, in whichever files."""
    spans = [
        (file, range(write.offset, min(write.end, len(file.data))))
        for file in files
        for at, write in file.writes
        if at == step and write.offset < len(file.data)
    ]
    if not spans:
        return []
    # Treat the written spans as one sequence of bytes, and find each share of its length.
    ends = list(accumulate(len(span) for _, span in spans))
    flips = []
    for share in LARGE_SHARES:
        wanted = int(share * ends[-1])
        index = bisect_right(ends, wanted)
        file, span = spans[index]
        # This index is negative, and counts back from the span's end.
        offset = span[wanted - ends[index]]
        # Prefer a digit, whose flip leaves a text well-formed.
        digit = DIGIT.search(file.data, offset, span.stop)
        flips.append(file.flip(offset if digit is None else digit.start()))
    return flips


def _zeros_first(write: Write, places: Sequence[int]) -> list[int]:
    """Order some places in a write. A zero is often the high byte of a length.

    A flip there makes the record end beyond the file, so that it looks like a torn one.
    """
    return sorted((at for at in places if at < len(write.data)), key=lambda at: write.data[at] != 0)


def _cut_lengths(data: bytes, writes: Sequence[Written]) -> Iterator[int]:
    """Yield the lengths to which a file may be cut. Some of them end a record or a line."""
    size = len(data)
    yield from (0, size // 2, size - 1)
    yield from (each.write.offset for each in writes[-2:] if each.write.offset < size)
    yield data.rfind(b"\n", 0, size - 1) + 1
