"""The four roles of each revision."""

from malachi_model.checker.model.network.nodes import Roles
from malachi_model.checker.model.network.revisions import LATEST


def roles_in(revision: int) -> Roles:
    """Return the roles of a revision that exists."""
    if revision == LATEST:
        return Roles()
    # They import functions that a change of the design may remove. That must break nothing else.
    from malachi_model.checker.model.revision1 import coordinator, frontend, store, vnode  # noqa: PLC0415

    return Roles(frontend.step, store.step, vnode.step, coordinator.step)
