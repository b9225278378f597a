"""The seeded defects that an arranged run has to show, as those of the target."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Protocol


class Titled(Protocol):
    """A seeded defect or a known counterexample."""

    @property
    def name(self) -> str:
        """Its id, such as `T01`."""

    @property
    def title(self) -> str:
        """Its name in words."""


class PlayedDefect(Protocol):
    """How the run of a defect has ended."""

    @property
    def defect(self) -> Titled:
        """The defect."""

    @property
    def caught_by(self) -> str | None:
        """The invariant that broke, or None."""

    @property
    def problem(self) -> str | None:
        """How the result differs from the recorded one, or None if they agree."""

    def as_json(self, *, has_trace: bool) -> dict[str, object]:
        """Return the row of a JSON report."""

    def story(self) -> Iterator[str]:
        """Yield the mistake and its run."""

    def save(self, folder: Path) -> None:
        """Write the run to a folder as a case."""


def result_lines(results: Sequence[PlayedDefect], *, is_told: bool) -> Iterator[str]:
    """Yield a row for each result; with `is_told`, also its story."""
    width = max((len(each.defect.title) for each in results), default=0)
    for each in results:
        yield f"{each.defect.name} {each.defect.title:<{width}}  {each.caught_by or 'NOT CAUGHT'}"
        if is_told:
            yield from each.story()
        if each.problem is not None:
            yield f"  {each.problem}"
