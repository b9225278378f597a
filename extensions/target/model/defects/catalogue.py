"""The defects of the target protocol, by their names and in each revision."""

from functools import cache

from malachi_model.checker.support.checkouts import module_name
from malachi_model.extensions.target.model.defects import (  # noqa: F401 # what they seed is kept
    coordinator,
    frontend,
    store,
    vnode,
)
from malachi_model.extensions.target.model.defects.seeding import SEEDED, TargetDefect, with_defect
from malachi_model.extensions.target.model.simulator.nodes import Roles, roles_in
from malachi_model.extensions.target.model.simulator.revisions import LATEST, frozen

TARGET_DEFECTS: tuple[TargetDefect, ...] = tuple(sorted(SEEDED, key=lambda it: int(it.name[1:])))


def target_defect_named(name: str) -> TargetDefect | None:
    """Return the defect with the given id or title, or None."""
    return next((it for it in TARGET_DEFECTS if name.upper() in {it.name, it.title}), None)


@cache
def defects_in(revision: int) -> dict[str, TargetDefect]:
    """Return the defects of a revision by their ids. Frozen ones can only take wrong steps."""
    if revision == LATEST:
        return {each.name: each for each in TARGET_DEFECTS}
    # The archive of a revision has this module too, under the path that it had in that release.
    archive = frozen(revision)
    (file,) = (each for each in archive.texts if each.endswith("/catalogue.py"))
    released = archive.module(module_name(file))
    return {each.name: each for each in released.TARGET_DEFECTS}


def defect_roles_in(revision: int, defect: TargetDefect) -> Roles | None:
    """Return the roles of a revision with a defect as it then was, or None if it came later."""
    if revision == LATEST:
        return defect.roles
    released = defects_in(revision).get(defect.name)
    return None if released is None else with_defect(roles_in(revision), released)
