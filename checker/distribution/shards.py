"""Shards: processes that share work without talking, as all deal it out in the same way."""

from collections.abc import Sequence
from typing import NamedTuple, TypeVar

Unit = TypeVar("Unit")


class Shard(NamedTuple):
    """One of several shards."""

    number: int
    """From 1."""
    total: int

    def __str__(self) -> str:
        return f"shard {self.number}/{self.total}"

    def share(self, units: Sequence[Unit]) -> list[Unit]:
        """Return the units that fall to this shard when they are dealt out in turn."""
        return list(units[self.number - 1 :: self.total])

    def as_json(self) -> dict[str, object]:
        """Return what it adds to a JSON report."""
        return {"shard": self._asdict()}

    def notice(self) -> str:
        """Return the line that says that a report is not of the whole."""
        return f"{self}: this is a part; the whole passes only if all {self.total} shards pass"
