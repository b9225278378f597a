"""Finds the kind of each file that `judge` was given, and groups those judged together."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path
from typing import Literal

from malachi_model.checker.registry import KIND_DETECTORS, not_installed
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, files_below, read_batches
from malachi_model.checker.support.pipes import STANDARD_INPUT, Pipe, open_pipe
from malachi_model.checker.support.wording import cut_middle, printable

Kind = Literal["case", "recording", "history", "events", "kafka", "jepsen"]

BY_FORMAT: Mapping[str, Kind] = {
    "case": "case",
    "trace": "recording",
    "history": "history",
    "events": "events",
}
"""Maps the `NAME` in a format name `malachi-NAME` to the kind of file."""
NAMED_FORMAT = re.compile(r"""\b(?:format|schema)["']?\s*[:=]\s*["']+malachi-(\w+)""")
"""Matches the name of one of our formats in JSON or TOML, also if the file is damaged."""
WORDS: Mapping[Kind, tuple[str, str]] = {
    "case": ("a case", "cases"),
    "recording": ("a recording", "recordings"),
    "history": ("a client history", "client histories"),
    "events": ("an event log", "event logs"),
    "kafka": ("a log of Kafka's verifiable tools", "logs of Kafka's verifiable tools"),
    "jepsen": ("a history of Jepsen or Maelstrom", "histories of Jepsen or Maelstrom"),
}
"""The name of each kind of file in messages, in the singular and the plural."""
ALONE: tuple[Kind, ...] = ("history", "jepsen")
"""The kinds of files that are judged one file at a time."""
OF_ONE_RUN: tuple[Kind, ...] = ("events", "kafka")
"""The kinds of files that are judged together, as the logs of one run.

The verdict is right only if all files of the run are given.
"""
IN_FOLDERS: tuple[Kind, ...] = ("case", "recording")
NAMED = 3
"""The most file names that are listed in the heading of a report."""


@dataclass(frozen=True, slots=True)
class Input:
    """A file or a pipe that was given to `judge`, with its kind."""

    path: Path
    kind: Kind | None
    refusal: str = ""
    """The error message, if the kind is unknown."""
    pipe: Pipe | None = None
    """The open pipe, if the input is one. It is already read to its end, unless it has events."""

    @property
    def name(self) -> str:
        """The name by which messages refer to this input."""
        return "standard input" if self.path == STANDARD_INPUT else str(self.path)

    @property
    def content_path(self) -> Path:
        """The path of a regular file that holds this input's content."""
        return self.pipe.copy if self.pipe else self.path


def is_regular_file(path: Path) -> bool:
    """Return whether a path names a regular file, which can be read more than once."""
    # On macOS, opening a descriptor's path again does not go back to the start of its file.
    is_descriptor = path == STANDARD_INPUT or str(path).startswith(("/dev/stdin", "/dev/fd/"))
    return not is_descriptor and os.path.isfile(path)  # noqa: PTH113 - Path raises where access is denied


def detect_input(path: Path, stack: ExitStack, kind: Kind | None = None) -> Input:
    """Return the `Input` for a file or pipe, detecting its kind; a pipe is opened and read.

    `stack` closes the pipe and removes its copy.
    """
    file = Input(path, kind)
    if kind == "events":
        return file
    try:
        if not is_regular_file(path):
            file = replace(file, pipe=stack.enter_context(open_pipe(path)))
        # The observers know more kinds, and do not wait for the end of a pipe of events.
        if not kind and (detectors := KIND_DETECTORS.parts()):
            detected: Input = detectors[0](file)
            return detected
        if file.pipe:
            file.pipe.copy_the_rest()
        return file if kind else with_declared_kind(file)
    except UnreadableError as error:
        return replace(file, kind=None, refusal=f"{file.name} cannot be read: {error}")


def with_declared_kind(file: Input) -> Input:
    """Return an input with the kind that its field `format` names. Raises UnreadableError."""
    for _, line in chain.from_iterable(read_batches(file.content_path)):
        if (named := NAMED_FORMAT.search(line.decode(errors="replace"))) and named[1] in BY_FORMAT:
            return replace(file, kind=BY_FORMAT[named[1]])
    said = f"{file.name} is no case or recording"
    return replace(file, refusal=f"{said}, and for other files {not_installed('judge')}")


@dataclass(slots=True)
class FileGroup:
    """Files that are judged together and get one report."""

    kind: Kind | None
    inputs: list[Input]
    names: list[str] = field(default_factory=list)
    """The command-line arguments that named these files or their folders."""

    @property
    def unrecognised_inputs(self) -> list[Input]:
        """The inputs whose kind was not detected; among a run's logs, they may be damaged logs."""
        return [each for each in self.inputs if each.kind is None]

    def heading_lines(self) -> list[str]:
        """Return the report's first lines: the files, their kind, and any unrecognised ones."""
        assert self.kind
        strays = {each.name: each.refusal for each in self.unrecognised_inputs}
        names = [each for each in dict.fromkeys(self.names) if each not in strays]
        more = f" and {len(names) - NAMED:,} more" if len(names) > NAMED else ""
        is_plural = len(self.inputs) - len(strays) > 1 or is_folder(self.inputs[0].path)
        lines = [f"{', '.join(names[:NAMED])}{more}: checked as {WORDS[self.kind][is_plural]}"]
        lines += (f"not checked: {each}" for each in strays.values())
        return [printable(cut_middle(each)) for each in lines]


def is_folder(path: Path) -> bool:
    """Return whether a path names an existing folder; `-` (standard input) never does."""
    return path != STANDARD_INPUT and os.path.isdir(path)  # noqa: PTH112 - Path raises where access is denied


def group_files(arguments: Sequence[str], kind: Kind | None, stack: ExitStack) -> list[FileGroup]:
    """Detect each file's kind and group those judged together; raise if a log is given twice."""
    paths = list(map(Path, arguments))
    has_repeats = len({*paths}) < len(paths)
    repeated = {each for each in paths if paths.count(each) > 1} if has_repeats else ()
    for path in repeated:
        is_known = is_regular_file(path) and detect_input(path, stack, kind).kind in IN_FOLDERS
        if not (is_known or is_folder(path)):
            raise CommandError(f"{path} is given twice: name each log once")
    found: list[FileGroup] = []
    for path in paths:
        if not is_folder(path):
            one = detect_input(path, stack, kind)
            found.append(FileGroup(one.kind, [one], [one.name]))
        elif kind:
            found.append(FileGroup(kind, [Input(path, kind)], [str(path)]))
        else:
            found += groups_in_folder(path, stack)
    # An empty or damaged part of a run must not be left out: the rest might look like a loss.
    run = next((each for each in OF_ONE_RUN if any(one.kind == each for one in found)), None)
    groups: dict[object, FileGroup] = {}
    for at, part in enumerate(found):
        taken = part.kind or (run if part.names else None)
        key = at if taken is None or taken in ALONE else taken
        group = groups.setdefault(key, FileGroup(taken, []))
        group.inputs += part.inputs
        group.names += part.names
    # Event logs come last, because a pipe of events may stay open.
    return sorted(groups.values(), key=lambda each: each.kind == "events")


def groups_in_folder(folder: Path, stack: ExitStack) -> Iterator[FileGroup]:
    """Yield the .toml and .jsonl files below a folder as groups to judge; logs are refused.

    A file that cannot be judged gives a group with an error message.
    """
    from malachi_model.checker.model.cases.recordings import find_recordings  # noqa: PLC0415 - only folders need it

    below = find_recordings(folder)
    paths = [*files_below(folder, {".toml"}).files, *below.files]
    refusals = [each.text() for each in below.malformed]
    logs: list[Input] = []
    for path in paths:
        if not is_regular_file(path):
            refusals.append(f"{path}: not a regular file")
        elif (one := detect_input(path, stack)).kind in OF_ONE_RUN:
            logs.append(one)
        elif one.kind is None:
            refusals.append(one.refusal)
        else:
            yield FileGroup(one.kind, [one], [one.name if one.kind in ALONE else str(folder)])
    if logs:
        said = f"{folder} holds logs such as {logs[0].name}, which may be of different runs"
        refusals.append(f"{said}: name the logs of one run, and not their folder")
    yield from (FileGroup(None, [Input(folder, None, each)]) for each in refusals)
    if not paths and not refusals:
        said = f"{folder}: no .toml or .jsonl file in this folder: name the files to check"
        yield FileGroup(None, [Input(folder, None, said)])
