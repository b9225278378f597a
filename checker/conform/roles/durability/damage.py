"""Chooses the bytes to flip and the files to cut, in a folder near the end of a recording.

No file format is known, but the trace shows where each write began and ended. Lengths and checksums
are usually at the edges of a write, so those bytes get their turns beside the values of records,
the fields of a text, and random bytes.

The trace also shows which damage a node cannot tell from a torn write, and need not notice: a cut
of a file that it writes in place, and a flip in what its last step wrote in place to that file. A
file that got its content under another name cannot be torn.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random
from typing import NamedTuple

from malachi_model.checker.conform.roles.durability.file_system import Image, Resize, Write
from malachi_model.checker.conform.roles.durability.histories import Moment
from malachi_model.checker.conform.roles.durability.operations import Answer
from malachi_model.checker.conform.roles.durability.recordings import Recording
from malachi_model.checker.conform.roles.durability.sampling import in_turns, shape_of
from malachi_model.checker.conform.roles.durability.workloads import MARK, is_large
from malachi_model.checker.support.wording import counted

HEADER_BYTES, WORD = 16, 4
"""Each word of a header counts as a place of its own, so that no field of it is left out."""
FIELD = re.compile(rb'\b(\w{1,40})"?[:=] ?["\[]*(?=\w)')
"""A name before its value, in JSON and similar texts."""
FIELD_PLACES = 6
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
    looks_torn: bool
    """Whether a power loss could have done the same, for all that the node can tell."""
    written: Written | None
    """The last write of the byte at that offset."""

    def applied_to(self, image: Image) -> Image:
        """Return the damaged folder."""
        inode, content = image[self.path]
        if self.is_cut:
            damaged = content.resized(self.offset)
        else:
            damaged = content.written(self.offset, bytes([content.read(self.offset, 1)[0] ^ 1]))
        return {name: (inode, damaged) if it[0] == inode else it for name, it in image.items()}

    def __str__(self) -> str:
        if self.is_cut:
            return f"{self.path} is cut to {counted(self.offset, 'byte')}"
        return f"the lowest bit of byte {self.offset:,} of {self.path} is flipped"


def fullest_moment(recording: Recording) -> Moment:
    """Return the end of the step after which to damage the files: the latest with the fullest.

    The last step may have emptied a log by a checkpoint. That would leave nothing to damage in the
    log, or only the latest write, whose damage passes for a torn write.
    """
    history = recording.history
    ends = {turn.after.step: turn for turn in history.turns}
    writers: dict[int, set[int]] = defaultdict(set)
    best, most = history.now, 0
    for _, operation, turn, files in recording.replay():
        step = turn.before.step
        if isinstance(operation, Write):
            writers[operation.file].add(step)
        elif isinstance(operation, Resize) and not operation.size:
            writers[operation.file].clear()
        # An early folder lacks too many kinds of state, such as tombstones.
        if not isinstance(operation, Answer) or step < len(history.steps) // 2:
            continue
        if turn is not ends[step] or len(turn.after.states) > 1 or is_large(history.steps[step]):
            continue
        fullness: dict[str, int] = defaultdict(int)
        for path, (inode, _) in files.image().items():
            steps = min(FULL_STEPS, len(writers[inode.number]))
            fullness[shape_of(path)] = max(fullness[shape_of(path)], steps)
        if sum(fullness.values()) >= most:
            best, most = turn.after, sum(fullness.values())
    return best


def choose_damage(recording: Recording, step: int, image: Image, seed: int) -> list[FileDamage]:
    """Return the damage to try after a step, with the kinds of files and of places in turns."""
    dice = Random(seed)  # noqa: S311 - it has to be repeatable
    writes: dict[int, list[Written]] = defaultdict(list)
    for _, operation, turn, _ in recording.replay():
        if isinstance(operation, Write) and turn.before.step <= step:
            writes[operation.file].append(Written(turn.before.step, operation))
    # By name, because a log that was just compacted is still a log.
    in_place = {each.write.path for of_file in writes.values() for each in of_file}

    flips: dict[tuple[str, str], list[list[FileDamage]]] = defaultdict(list)
    cuts: list[list[FileDamage]] = []
    for path, (inode, content) in dice.sample(sorted(image.items()), len(image)):
        data = content.used()
        if not data or path in recording.mapped:
            continue
        own = writes[inode.number]
        for place, offsets in _places(data, own, dice):
            found = [
                _flip(path, offset, own, path in in_place)
                for offset in offsets
                if offset < content.size
            ]
            flips[shape_of(path), place].append([it for it in found if not it.looks_torn])
            flips[shape_of(path), "end"].append([it for it in found if it.looks_torn][:1])
        lengths = dict.fromkeys(_lengths(data, own))
        cuts.append(
            [FileDamage(path, it, True, path in in_place, _write_of(it, own)) for it in lengths]
        )

    most = recording.history.workload.damages
    chosen = in_turns((dice.sample(each, len(each)) for each in cuts), most // CUT_SHARE)
    groups = [in_turns(of_files) for of_files in flips.values()]
    # A test may end before this list does, so the cuts are spread over it.
    others = list(dict.fromkeys(in_turns(groups)))[: most - len(chosen)]
    return in_turns([*(others[at :: CUT_SHARE - 1] for at in range(CUT_SHARE - 1)), chosen])


def _places(
    data: bytes, writes: Sequence[Written], dice: Random
) -> Iterator[tuple[str, list[int]]]:
    """Yield the offsets that may be flipped in a file, by the kind of place."""
    some = [each.write for each in dice.sample(writes, min(len(writes), SAMPLED_WRITES))]
    for start in range(0, HEADER_BYTES, WORD):
        places = [start + at for at in dice.sample(range(WORD), WORD)]
        yield f"header {start}", [it.offset + at for it in some for at in _zeros_first(it, places)]
    yield "trailer", [it.end - back for it in some for back in (1, 2) if back <= len(it.data)]

    values, at = [], data.find(MARK)
    while at >= 0:
        values.append(at + len(MARK) + 1)
        at = data.find(MARK, at + 1)
    yield "value", dice.sample(values, min(len(values), RANDOM_BYTES))

    fields: dict[bytes, list[int]] = defaultdict(list)
    for field in FIELD.finditer(data, 0, FIELD_SEARCH_BYTES):
        fields[field[1]].append(field.end())
    one_of_each = [dice.choice(offsets) for offsets in fields.values()]
    dice.shuffle(one_of_each)
    for place in range(FIELD_PLACES):
        yield f"field {place}", one_of_each[place::FIELD_PLACES]

    size = len(data)
    anywhere = dice.sample(range(size), min(size, 20 * RANDOM_BYTES))
    used = [it for it in anywhere if any(data[max(0, it - NEARBY) : it + NEARBY + 1])]
    yield "any", used[:RANDOM_BYTES]
    # A flipped digit leaves a text well-formed, so only a checksum can reveal it.
    yield "digit", [it for it in used if data[it : it + 1].isdigit()][:RANDOM_BYTES]


def _zeros_first(write: Write, places: Sequence[int]) -> list[int]:
    """Order some places in a write. A zero is often the high byte of a length.

    A flip there makes the record end beyond the file, so that it looks like a torn one.
    """
    return sorted((at for at in places if at < len(write.data)), key=lambda at: write.data[at] != 0)


def _lengths(data: bytes, writes: Sequence[Written]) -> Iterator[int]:
    """Yield the lengths to which a file may be cut. Some of them end a record or a line."""
    size = len(data)
    yield from (0, size // 2, size - 1)
    yield from (each.write.offset for each in writes[-2:] if each.write.offset < size)
    yield data.rfind(b"\n", 0, size - 1) + 1


def _write_of(offset: int, writes: Sequence[Written]) -> Written | None:
    return next((it for it in reversed(writes) if it.write.offset <= offset < it.write.end), None)


def _flip(path: str, offset: int, writes: Sequence[Written], is_in_place: bool) -> FileDamage:
    written = _write_of(offset, writes)
    # No write explains a byte of preallocated space. Flipped, it looks like the start of a record.
    looks_torn = written is None or (is_in_place and written.step == writes[-1].step)
    return FileDamage(path, offset, False, looks_torn, written)
