"""Reads the verdict on each guarantee and property, which `make record` derives from results."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Literal

from malachi_model.checker.support.checkouts import GENERATED

PATH = GENERATED / "guarantees.json"
Verdict = Literal["proved", "searched", "sampled", "violated", "not applicable", "no result"]
WHILE_A_FAULT_LASTS = {
    "clients_are_served_while_a_fault_lasts": (
        "Clients are served even while one broker of three is down or cut off, or the coordinator"
        " does not run."
    )
}
"""The one row that is neither an invariant nor a property: liveness without its conditions."""


@dataclass(frozen=True, slots=True)
class Cell:
    """What is known of one guarantee or property in one protocol."""

    verdict: Verdict
    limit: str = ""
    """Words that narrow the verdict, such as `if most copies survive`."""
    bugs: Sequence[str] = field(default_factory=list)
    """The known bugs that violate it in a recorded run, first that of `command`."""
    suspects: Sequence[str] = field(default_factory=list)
    """The other known bugs that may violate it."""
    command: str = ""
    """The arguments of `malachi-model` that repeat a result behind the verdict."""
    reason: str = ""
    """Why it is not applicable, or has no result."""
    evidence: Sequence[str] = field(default_factory=list)
    """How often each invariant applied in searches and samples, or a proof's bounds."""
    invariants: Sequence[str] = field(default_factory=list)
    """What held or was proved. A positive verdict without any is that of a theorem."""

    def text(self, most_bugs: int | None = None) -> str:
        """Return the verdict in words, with all its bugs or with the first few."""
        names = ", ".join(self.bugs[:most_bugs])
        if most_bugs is not None and len(self.bugs) > most_bugs:
            names += f" and {len(self.bugs) - most_bugs} more"
        if self.bugs:
            return f"violated by {names}"
        if self.reason:
            return f"{self.verdict}: {self.reason}"
        return f"{self.verdict} {self.limit}".strip()


Table = Mapping[str, Mapping[str, Cell]]
"""The cells by a guarantee's invariant or a property's id, and then by protocol."""


@cache
def recorded_table() -> Table:
    """Return the table of `docs/reference/guarantees.md`."""
    return {
        name: {protocol: Cell(**fields) for protocol, fields in row.items()}
        for name, row in json.loads(PATH.read_bytes()).items()
    }


def verdict_facts(name: str) -> Iterator[tuple[str, str]]:
    """Yield each protocol with the lines of its verdict; nothing if the table has no such row."""
    for protocol, cell in recorded_table().get(name, {}).items():
        lines = [cell.text(), *cell.evidence]
        if cell.invariants:
            lines.insert(1, f"this verdict is only about: {', '.join(cell.invariants)}")
        if cell.suspects:
            lines.append(f"also suspected, without a stored run: {', '.join(cell.suspects)}")
        if cell.command:
            lines.append(f"see: malachi-model {cell.command}")
        yield protocol, "\n".join(lines)
