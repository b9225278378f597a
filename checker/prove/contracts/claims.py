"""What the proof claims of each protocol, from `claims.toml`."""

from collections.abc import Mapping
from dataclasses import dataclass

from malachi_model.checker.support.inputs import shipped_toml

READING = "reading"
"""The name of the theorem on reading, which stands beside the properties."""
_DATA = shipped_toml("malachi_model.checker.prove.contracts", "claims.toml")
INVARIANTS_OF: Mapping[str, list[str]] = _DATA["properties"]
HARMLESS_CONSTANTS: Mapping[str, list[int]] = _DATA["harmless_constants"]
NOT_RUN: Mapping[str, str] = _DATA["not_run"]


@dataclass(frozen=True, slots=True)
class Claims:
    """The claims about one protocol."""

    protocol: str
    lacks: Mapping[str, str]
    """The properties and invariants that are not claimed, each with the reason."""
    premises: frozenset[str] | None
    """The premises under which reading is proved: see `streams`. None if it is not proved."""
    reading_bugs: tuple[str, ...]
    """The known bugs that refute the theorem on reading."""
    assumptions: tuple[str, ...] = ()
    """What only this protocol's proof assumes."""

    def invariants_of(self, name: str) -> list[str]:
        """Return the claimed invariants of a property."""
        if name == READING and self.premises is None:
            return []
        return [invariant for invariant in INVARIANTS_OF[name] if invariant not in self.lacks]

    @property
    def properties(self) -> list[str]:
        """The properties whose sentences follow from the claimed invariants."""
        names = [name for name in INVARIANTS_OF if name not in self.lacks]
        return [name for name in names if name != READING or not self.reading_bugs]

    @property
    def invariants(self) -> list[str]:
        """All claimed invariants, also those of a property that is not claimed as a whole."""
        return sorted({each for name in INVARIANTS_OF for each in self.invariants_of(name)})

    @property
    def conditional(self) -> list[str]:
        """The invariants that are proved only under premises which the protocol does not keep."""
        return self.invariants_of(READING) if self.premises else []


CLAIMS = {
    protocol: Claims(
        protocol,
        _DATA["lacks"] | own["lacks"],
        frozenset(own["premises"]) if "premises" in own else None,
        tuple(own["reading_bugs"]),
        tuple(own.get("assumptions", ())),
    )
    for protocol, own in _DATA["protocols"].items()
}
