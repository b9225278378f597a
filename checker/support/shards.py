"""Shards: processes that split a list of tasks by a fixed rule, without communicating."""

from collections.abc import Sequence
from typing import NamedTuple, TypeVar

Unit = TypeVar("Unit")


class Shard(NamedTuple):
    """One of `total` processes, such as CI jobs, that each do a fixed share of the work."""

    number: int
    """The number of this shard, counted from 1."""
    total: int

    def __str__(self) -> str:
        return f"shard {self.number}/{self.total}"

    def own_units(self, units: Sequence[Unit]) -> list[Unit]:
        """Return the units of work that this process must do; they are assigned round-robin."""
        return list(units[self.number - 1 :: self.total])

    def as_json(self) -> dict[str, object]:
        """Return the field that identifies this shard in a JSON report."""
        return {"shard": self._asdict()}

    def partial_warning(self) -> str:
        """Return a line that warns that the report covers only this shard's share of the work."""
        return (
            f"{self}: this is one part of the work, which passes only if all {self.total} shards"
            " pass"
        )
