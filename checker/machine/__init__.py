"""Turns `reference/machine/` into a search, with a budget and with a user's files."""

from malachi_model.checker.versions.observing.observer import observe_if_impure
from malachi_model.reference.machine import actions, invariants, state, variants

# This has to precede the probes of an edit, which keep the code as they find it.
for _module in (state, actions, invariants, variants):
    observe_if_impure(_module)
