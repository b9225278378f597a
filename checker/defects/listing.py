"""The list of all seeded defects. This loads no model."""

from collections.abc import Mapping

from malachi_model.checker.defects import (  # noqa: F401 # what they seed is kept
    controlplane,
    producing,
    reading,
    refreshing,
    rolling,
    stores,
)
from malachi_model.checker.defects.registering import SEEDED, SeededDefect

ALL_SEEDED = tuple(sorted(SEEDED, key=lambda defect: defect.number))
"""Those without a number come first. Such a defect may test several invariants, under one name."""
SEEDED_BY_NAME: Mapping[str, SeededDefect] = {each.name: each for each in ALL_SEEDED}
