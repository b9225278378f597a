"""Plays the test of a role against step functions in this process."""

from functools import partial

from malachi_model.checker.conform.roles.programs import Programs
from malachi_model.checker.conform.roles.serving import RoleServer
from malachi_model.checker.conform.roles.trials import default_plays
from malachi_model.checker.model.network.nodes import Roles

ROLES = ("store", "vnode", "coordinator", "frontend")
PLAYS = default_plays()
FRONTEND_PLAYS = default_plays(role="frontend")
"""All of `PLAYS`, and those that only a frontend has."""


def programs_of(role, folder, step=None, server=RoleServer):
    """Return the nodes of a role that has this step function, or else the reference's."""
    roles = Roles() if step is None else Roles(**{role: step})
    return Programs(role, partial(server, role, roles), folder)


def first_failure(programs, names=PLAYS):
    """Return the failure of the first of these runs that fails, or None."""
    plays = default_plays(role=programs.role)
    return next(filter(None, (plays[name](programs).failure for name in names)), None)
