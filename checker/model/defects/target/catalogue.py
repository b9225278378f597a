"""The defects of the target protocol, by their names."""

from malachi_model.checker.model.defects.target import (  # noqa: F401 # what they seed is kept
    coordinator,
    frontend,
    store,
    vnode,
)
from malachi_model.checker.model.defects.target.seeding import SEEDED, TargetDefect

TARGET_DEFECTS: tuple[TargetDefect, ...] = tuple(sorted(SEEDED, key=lambda it: int(it.name[1:])))


def target_defect_named(name: str) -> TargetDefect | None:
    """Return the defect with the given id or title, or None."""
    return next((it for it in TARGET_DEFECTS if name.upper() in {it.name, it.title}), None)
