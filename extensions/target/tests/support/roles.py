"""Runs the test of `conform run --role` against a step function, without starting a program.

A *role* is one kind of node of the target protocol. The test plays named runs of a cluster, in
which the nodes of that role are the ones under test.
"""

from contextlib import ExitStack, closing
from functools import partial

from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.roles.default_runs import default_names, plays_named
from malachi_model.extensions.target.roles.under_test.programs import Programs
from malachi_model.extensions.target.roles.under_test.serving import RoleServer

ROLES = ("store", "vnode", "coordinator", "frontend")
OPEN_PROGRAMS = ExitStack()
"""The nodes of the current test, which a fixture closes after it."""


def programs_of(role, folder, step=None, server=RoleServer):
    """Return the nodes of a role that has this step function, or else the reference's."""
    roles = None if step is None else Roles(**{role: step})
    programs = Programs({role: partial(server, role, roles)}, folder)
    return OPEN_PROGRAMS.enter_context(closing(programs))


def play(programs, name):
    """Play the run with this name, and return its result."""
    return plays_named(programs.roles, [name])[name](programs)


def first_failure(programs, names=None):
    """Return the failure of the first of these runs, or of the default ones, or None."""
    plays = plays_named(programs.roles, names or default_names(programs.roles))
    return next(filter(None, (each(programs).failure for each in plays.values())), None)
