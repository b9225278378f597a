"""A start from which a roll stays owed. In the repaired protocol, it lies too deep for a budget."""

from dataclasses import replace

from malachi_model.checker.machine.scopes.machine_scopes import start_of
from malachi_model.checker.machine.searching.model import machine_model
from malachi_model.checker.machine.settings.budgets import ANY
from malachi_model.checker.machine.settings.liveness import timers_of
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import B1, ROOT

SCRIPT = (
    ("f1", actions.produce, b"0"),
    ("f1", actions.stop, B1),
    ("f1", actions.roll),
    ("f2", actions.fail_over, B1),
    # The repairs keep a range's last segment, so there has to be another.
    ("f2", actions.notice),
    ("f2", actions.produce, b"0"),
    ("f2", actions.split, ROOT),
    ("f2", actions.expire),
)


def model_after_expiry(protocol):
    """Return the model in which only fair timers follow `SCRIPT`, in a protocol's scope name."""
    state = start_of(scope_named(protocol.format("produce=1")).machine)
    for frontend, action, *arguments in SCRIPT:
        state = invariants.run(state, (frontend,), action, *arguments)
    timers = dict.fromkeys(timers_of("owed_roll_ends", ["stop"]), ANY)
    return replace(machine_model("after an expiry", state, timers), laws=())
