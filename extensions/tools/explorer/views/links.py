"""Encodes a position in the explorer as the URL fragment, the text after the `#`."""

import re
import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass, fields
from functools import cache
from urllib.parse import quote, unquote

from malachi_model.checker.support.checkouts import INSTALLED, MODELLED
from malachi_model.checker.support.inputs import FILE_BYTES

MOST_STEPS = 2_000
"""The most steps of a run. In a run of the target, routine polling does not count."""
MOST_WITH_POLLING = 50_000
"""The most steps of any kind. Each request replays its run, so a link must not be endless."""
DAMAGED = "this link is damaged or cut off ({}): ask for it again"


class ExplorerError(Exception):
    """An error for the explorer's user: one line that says what failed and what to do."""


@dataclass(frozen=True, slots=True)
class Link:
    """The content of an explorer link: what is opened, under which rules, and the steps taken."""

    open: str = ""
    """The name of a bug, defect, known counterexample, assumption or lesson; if handwritten,
    also a scope.
    """
    scope: str = ""
    rule: str = ""
    """The name of the rules to run, such as a defect or `repaired`; empty for the default."""
    beside: str = ""
    """The name of a second set of rules, whose run is shown next to the first for comparison."""
    version: str = ""
    state: str = ""
    """A checksum of the state that the author of the link saw."""
    at: int | None = None
    """The number of steps after which the state is shown; None for the default position."""
    frame: int | None = None
    """Within a step that ends the faults of the target: how many actions of the run are shown."""
    steps: tuple[str, ...] | None = None
    """The ids of the steps taken. None means the stored run of the lesson, defect or case."""
    case: str = ""
    """The text of a case file, compressed and encoded for a URL."""
    log: str = ""
    """An excerpt of an event log, compressed and encoded for a URL."""
    revision: int | None = None
    """Of the target protocol. A link that has steps and names none is of the first."""
    release: str = ""
    """The release of Malachi that `callers=today` stood for. Without one, it was the oldest."""

    def __str__(self) -> str:
        said = {each.name: getattr(self, each.name) for each in fields(self)}
        # A link that is cut off must not lose its revision or release, so those come early.
        said = {"open": self.open, "revision": self.revision, "release": self.release} | said
        said["steps"] = None if self.steps is None else ",".join(self.steps) or "none"
        given = {key: str(value) for key, value in said.items() if value not in {"", None}}
        return "&".join(f"{key}={quote(value, safe=':,=+')}" for key, value in given.items())


def parse_link(text: str) -> Link:
    """Parse a URL or its fragment into a `Link`, ignoring keys unknown to this version."""
    fragment = text.strip().rpartition("#")[2]
    if not re.match(r"\w+=", fragment):
        return Link(unquote(fragment))
    pairs = (each.partition("=") for each in fragment.split("&"))
    known = {each.name for each in fields(Link)}
    said = {key: unquote(value) for key, _, value in pairs if key in known}
    at, frame = _pop_number(said, "at"), _pop_number(said, "frame")
    revision = _pop_number(said, "revision")
    steps = said.pop("steps", None)
    taken = None if steps is None else () if steps in {"", "none"} else tuple(steps.split(","))
    return Link(**said, at=at, frame=frame, steps=taken, revision=revision)


def _pop_number(said: dict[str, str], key: str) -> int | None:
    text = said.pop(key, None)
    if text is not None and not re.fullmatch(r"[0-9]{1,9}", text):
        raise ExplorerError(DAMAGED.format(f"`{key}` is no number"))
    return None if text is None else int(text)


def pack(text: str) -> str:
    """Compress a string and encode it with URL-safe characters."""
    return urlsafe_b64encode(zlib.compress(text.encode(), 9)).decode().rstrip("=")


def unpack(word: str) -> str:
    """Return the text that `pack` encoded. Raises ExplorerError if it is damaged or too long."""
    stream = zlib.decompressobj()
    try:
        text = stream.decompress(urlsafe_b64decode(f"{word}=="), FILE_BYTES + 1).decode()
    except ValueError, zlib.error:
        raise ExplorerError(DAMAGED.format("its content cannot be unpacked")) from None
    if not stream.eof:
        raise ExplorerError(DAMAGED.format("its content has no end"))
    return text


def checksum(text: str) -> str:
    """Return the CRC-32 of a string as eight hexadecimal digits."""
    return f"{zlib.crc32(text.encode(errors='replace')):08x}"


@cache
def version() -> str:
    """Return the version of the rules: a checksum of their source code, not a release number."""
    paths = (path for each in MODELLED for path in sorted((INSTALLED / each).rglob("*")))
    return checksum(
        "".join(p.read_text("utf-8-sig") for p in paths if p.suffix in {".py", ".toml"})
    )
