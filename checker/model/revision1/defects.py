"""The seeded defects of each revision."""

from dataclasses import replace
from typing import Any

from malachi_model.checker.model.defects.target.seeding import TargetDefect
from malachi_model.checker.model.network.nodes import Event, Node, Roles
from malachi_model.checker.model.network.revisions import LATEST
from malachi_model.checker.model.revision1.roles import roles_in
from malachi_model.reference.target.messages import Sends

FIRST_DEFECTS = frozenset(
    f"T{number:02}" for number in (*range(1, 20), *range(21, 36), *range(41, 56), *range(61, 71))
)
"""The defects that revision 1 has."""


def defect_roles_in(revision: int, defect: TargetDefect) -> Roles | None:
    """Return the roles of a revision with a defect as it then was, or None if it came later."""
    if revision == LATEST:
        return defect.roles
    if defect.name not in FIRST_DEFECTS:
        return None
    from malachi_model.checker.model.revision1.mistakes import OLD_FORMS  # noqa: PLC0415 - see `roles_in`

    if (old := OLD_FORMS.get(defect.name)) is not None:
        defect = replace(defect, trigger=old.trigger, mistake=old.mistake)
    roles = roles_in(revision)
    true_step = getattr(roles, defect.role)

    def step(node: Node, event: Event) -> tuple[Any, Sends]:
        return defect.wrong_step(node, event) or true_step(node, event)

    return replace(roles, **{defect.role: step})
