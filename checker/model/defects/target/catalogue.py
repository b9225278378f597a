"""The defects of the target protocol, by their names and in each revision."""

from dataclasses import replace
from functools import cache
from typing import Any

from malachi_model.checker.model.defects.target import (  # noqa: F401 # what they seed is kept
    coordinator,
    frontend,
    store,
    vnode,
)
from malachi_model.checker.model.defects.target.seeding import SEEDED, TargetDefect
from malachi_model.checker.model.network.simulator.nodes import Event, Node, Roles, roles_in
from malachi_model.checker.model.network.simulator.revisions import LATEST, frozen
from malachi_model.reference.target.messages import Sends

TARGET_DEFECTS: tuple[TargetDefect, ...] = tuple(sorted(SEEDED, key=lambda it: int(it.name[1:])))


def target_defect_named(name: str) -> TargetDefect | None:
    """Return the defect with the given id or title, or None."""
    return next((it for it in TARGET_DEFECTS if name.upper() in {it.name, it.title}), None)


@cache
def defects_in(revision: int) -> dict[str, TargetDefect]:
    """Return the defects of a revision by their ids. Frozen ones can only take wrong steps."""
    # The archive of a revision has this module too, as it was released.
    defects = (
        TARGET_DEFECTS if revision == LATEST else frozen(revision).module(__name__).TARGET_DEFECTS
    )
    return {each.name: each for each in defects}


def defect_roles_in(revision: int, defect: TargetDefect) -> Roles | None:
    """Return the roles of a revision with a defect as it then was, or None if it came later."""
    if revision == LATEST:
        return defect.roles
    released = defects_in(revision).get(defect.name)
    if released is None:
        return None
    roles = roles_in(revision)
    true_step = getattr(roles, released.role)

    def step(node: Node, event: Event) -> tuple[Any, Sends]:
        return released.wrong_step(node, event) or true_step(node, event)

    return replace(roles, **{released.role: step})
