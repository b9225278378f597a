"""A place in the explorer as text: what stands behind the `#` of its address."""

import re
import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass, fields
from functools import cache
from importlib.resources import files
from pathlib import Path
from urllib.parse import quote, unquote

from malachi_model.checker.inputs import FILE_BYTES

MOST_STEPS = 2_000
DAMAGED = "this link is damaged or cut off ({}): ask for it again"
RULES = ("spec", "reference", "checker.world")
"""The packages that decide where steps lead."""


class ExplorerError(Exception):
    """What cannot be opened or done: one line that says why, and what to do."""


@dataclass(frozen=True, slots=True)
class Link:
    """What is explored, and where in it."""

    open: str = ""
    """A defect, a finding, an assumption or a lesson; a scope too, where people write a link."""
    scope: str = ""
    rule: str = ""
    """The rules that run, where they are not those of what is opened."""
    beside: str = ""
    """The rules under which the same steps are shown a second time."""
    version: str = ""
    state: str = ""
    """A checksum of the state that whoever made the link saw."""
    at: int | None = None
    """How many of the steps are taken; none for the place where the subject begins."""
    steps: tuple[str, ...] | None = None
    """None for the recorded ones."""
    case: str = ""
    """The text of a case file, packed."""
    log: str = ""
    """The excerpt of an event log, packed."""

    def __str__(self) -> str:
        said = {each.name: getattr(self, each.name) for each in fields(self)}
        said["steps"] = None if self.steps is None else ",".join(self.steps) or "none"
        return "&".join(
            f"{key}={quote(str(value), safe=':,=+')}"
            for key, value in said.items()
            if value not in {"", None}
        )


def link_of(text: str) -> Link:
    """The link in an address, or in its end. Keys that this version lacks are ignored."""
    fragment = text.strip().rpartition("#")[2]
    if not re.match(r"\w+=", fragment):
        return Link(unquote(fragment))
    pairs = (each.partition("=") for each in fragment.split("&"))
    known = {each.name for each in fields(Link)}
    said = {key: unquote(value) for key, _, value in pairs if key in known}
    at, steps = said.pop("at", None), said.pop("steps", None)
    if at is not None and not re.fullmatch(r"[0-9]{1,9}", at):
        raise ExplorerError(DAMAGED.format("`at` is no number"))
    taken = None if steps is None else () if steps in {"", "none"} else tuple(steps.split(","))
    return Link(**said, at=None if at is None else int(at), steps=taken)


def packed(text: str) -> str:
    """A text in few characters, all of which may stand in an address."""
    return urlsafe_b64encode(zlib.compress(text.encode(), 9)).decode().rstrip("=")


def unpacked(word: str) -> str:
    """The text that was packed."""
    stream = zlib.decompressobj()
    try:
        text = stream.decompress(urlsafe_b64decode(f"{word}=="), FILE_BYTES + 1).decode()
    except (ValueError, zlib.error):
        raise ExplorerError(DAMAGED.format("its content cannot be unpacked")) from None
    if not stream.eof:
        raise ExplorerError(DAMAGED.format("its content has no end"))
    return text


def checksum(text: str) -> str:
    """Eight digits that tell a text from others."""
    return f"{zlib.crc32(text.encode(errors='replace')):08x}"


@cache
def version() -> str:
    """A checksum of the rules: most changes of a specification have no release number."""
    roots = [Path(str(files(f"malachi_model.{package}"))) for package in RULES]
    paths = (path for root in roots for path in sorted(root.rglob("*")))
    return checksum("".join(p.read_text("utf-8") for p in paths if p.suffix in {".py", ".toml"}))
