"""The seeded defects that the proof of contracts is known to refute: see `refuted.toml`."""

from typing import NamedTuple

from malachi_model.checker.support.inputs import shipped_toml


class Refutation(NamedTuple):
    """Where the proof fails when a defect is switched on: the step and the invariant."""

    step: str
    invariant: str


_DATA = shipped_toml("malachi_model.checker.prove.contracts", "refuted.toml")
REFUTED = {name: Refutation(*where) for name, where in _DATA.items()}
