"""Roles of the target in which a test has replaced some functions, to take a guard away."""

from malachi_model import Roles
from malachi_model.checker.overrides.own_functions import Watch
from malachi_model.extensions.target.library.model_builder import roles_replacing
from malachi_model.reference.target import store


def roles_with(functions):
    """Return roles that call these functions, which are named as `store.committed_end`."""
    return roles_replacing(Roles(), functions, Watch())


def deliver_all(cluster):
    """Let all messages of a `Cluster` arrive, oldest first, and fire no timer."""
    while cluster.in_flight:
        cluster.deliver()


def ship_each_time(state, asker, message):
    """Stand in for `store.ship`, and send no reminders."""
    return state, store.send_tail(state, asker, message)
