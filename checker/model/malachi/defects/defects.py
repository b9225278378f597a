"""The named defects: seeded bugs, each caught by an invariant after a known number of steps."""

from collections.abc import Mapping
from dataclasses import fields

from malachi_model.checker.defects.listing import ALL_SEEDED
from malachi_model.checker.model.malachi.defects.seeding import Defect

_ALL = [Defect(*(getattr(each, it.name) for it in fields(each))) for each in ALL_SEEDED]
DEFECTS_BY_NAME: Mapping[str, Defect] = {each.name: each for each in _ALL}
DEFECTS: tuple[Defect, ...] = tuple(each for each in _ALL if each.number)
UNNUMBERED: tuple[Defect, ...] = tuple(each for each in _ALL if not each.number)
"""The small seeded bugs that have no id such as `D09`, and exist only to test an invariant."""
CORRECTED: Mapping[str, str] = {"F13": "D150"}
"""Maps the id of a former known counterexample to the id of the defect that replaced it.

These counterexamples were released, and then turned out to be bugs of the reference, not of the
protocol.
"""


def defect_named(name: str) -> Defect | None:
    """Return the defect with the given id or title, or with a function of that name, or None."""
    wanted = CORRECTED.get(name.upper(), name).upper().replace("_", "-")
    return next((each for each in DEFECTS if wanted in {each.name, each.title}), None)
