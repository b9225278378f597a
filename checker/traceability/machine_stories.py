"""The races that the API document explains, as the table in the manual lists them."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from malachi_model.checker.report.lookup.citations import ROOT

PAGE = "docs/reference/stories.md"
FILLERS = frozenset({"a", "an", "the", "of", "to", "in", "s", "is", "what"})
STEM = 3
"""Words count as equal if so many first letters are, as with `set` and `setting`."""


class MachineStory(NamedTuple):
    """One row of the table."""

    name: str
    harm: str
    safeguard: str
    command: str

    def facts(self) -> Iterator[tuple[str, str]]:
        """Yield the row as pairs of a label and a text."""
        yield "what happens", self.harm
        if self.safeguard:
            yield "also turned off", self.safeguard
        yield "see it", self.command


def all_stories() -> list[MachineStory]:
    """Return the stories in the order of the table."""
    page = (ROOT / PAGE).read_text("utf-8-sig")
    rows = re.findall(r"(?m)^\|(.*)\|(.*)\|(.*)\| `(malachi-model check .*)` \|$", page)
    return [MachineStory(*(cell.strip() for cell in row)) for row in rows]


def stories_about(query: str) -> list[MachineStory]:
    """Return the stories whose names have most of a query's words, and at least two."""
    wanted = _stems(query)
    shared = {story: len(wanted & _stems(story.name)) for story in all_stories()}
    needed = max(2, len(wanted) // 2 + 1, *shared.values())
    return [story for story, count in shared.items() if count >= needed]


def _stems(text: str) -> set[str]:
    return {word[:STEM] for word in re.findall(r"\w+", text.lower()) if word not in FILLERS}
