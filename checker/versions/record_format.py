"""The file format of the recorded rules: plain text under one checksum.

It is text so that the diff of a pull request shows which lines were accepted. For example:

    sha256 9f2c...
    module store.py
    |def is_full(log):
    |    return log.size >= LIMIT
    |
    before the last edit, lines 2:3 of store.py
    |    return log.size > LIMIT

The last section says what the latest accepted edit has replaced: here the lines from 2 up to, but
without, 3. A second copy of the whole module would bury the edit in the diff.

Two edits that are each correct can be harmful together, so git must not combine two records. The
checksum prevents that. Both branches change its line, which gives a conflict. If somebody resolves
only that line, neither checksum fits the combined text, and the record is refused.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from difflib import SequenceMatcher
from hashlib import sha256
from typing import NamedTuple

_SECTION = re.compile(
    rb"(?:module|before the last edit, lines (?P<start>\d+):(?P<end>\d+) of) (?P<name>.+)\n"
    rb"(?P<quoted>(?:\|.*\n)*)"
)


class RulesRecord(NamedTuple):
    """The content of the file. A module is named by its path in `reference`."""

    sources: Mapping[str, bytes]
    """The accepted text of each module."""
    replaced: Mapping[str, bytes]
    """The old text of each module that the last accepted edit changed; empty for a new module."""
    unproved: str = ""
    """The prover's hash of these rules, if they were accepted without a proof."""


def encode_record(record: RulesRecord) -> bytes:
    """Return the text of a record. The same rules always give the same text."""
    body = b"".join(_sections(record))
    return _checksum_line(body) + b"\n" + body


def _sections(record: RulesRecord) -> Iterator[bytes]:
    """Yield a section for each module, and then one for each run of replaced lines."""
    if record.unproved:
        yield f"accepted without a proof: {record.unproved}\n".encode()
    for name, source in sorted(record.sources.items()):
        yield _section(f"module {name}", source.split(b"\n"))
    for name, source in sorted(record.replaced.items()):
        new, old = record.sources.get(name, b"").split(b"\n"), source.split(b"\n")
        for kind, start, end, old_start, old_end in SequenceMatcher(None, new, old).get_opcodes():
            if kind != "equal":
                heading = f"before the last edit, lines {start + 1}:{end + 1} of {name}"
                yield _section(heading, old[old_start:old_end])


def _section(heading: str, lines: Iterable[bytes]) -> bytes:
    """Put a bar in front of each line, so that no source code can pass for a heading."""
    return b"\n|".join([heading.encode(), *lines]) + b"\n"


def _checksum_line(body: bytes) -> bytes:
    return f"sha256 {sha256(body).hexdigest()}".encode()


def decode_record(text: bytes) -> RulesRecord:
    """Return the record in a text. Raises ValueError unless it is exactly as it was written."""
    first_line, _, body = text.partition(b"\n")
    if first_line != _checksum_line(body):
        raise ValueError("it was merged, edited or damaged, so its checksum does not match")
    sources: dict[str, bytes] = {}
    hunks: list[tuple[str, slice, list[bytes]]] = []
    for section in _SECTION.finditer(body):
        name = section["name"].decode()
        lines = [line.removeprefix(b"|") for line in section["quoted"].split(b"\n")[:-1]]
        if section["start"] is None:
            sources[name] = b"\n".join(lines)
        else:
            hunks.append((name, slice(int(section["start"]) - 1, int(section["end"]) - 1), lines))
    old = {name: sources.get(name, b"").split(b"\n") for name, _, _ in hunks}
    # Undo the edit from the bottom up, so that the line numbers of the other hunks stay valid.
    for name, place, lines in reversed(hunks):
        old[name][place] = lines
    replaced = {name: b"\n".join(lines) for name, lines in old.items()}
    unproved = re.match(rb"accepted without a proof: (\w+)", body)
    return RulesRecord(sources, replaced, unproved[1].decode() if unproved else "")
