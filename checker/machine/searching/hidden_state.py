"""Refuses a search whose code has changed a variable outside the state."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from malachi_model.checker.machine.counterexamples.confirming import refuse_after_run
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.versions.observing.observer import paused
from malachi_model.checker.versions.observing.snapshots import HiddenStateError, Snapshot
from malachi_model.reference import machine


@contextmanager
def refusing_hidden_state(model: Model) -> Iterator[None]:
    """Raise RuleError, with a run, if the machine or a user's file changes such a variable."""
    modules = [it for it in list(sys.modules.values()) if _is_machine(getattr(it, "__dict__", {}))]
    snapshot = Snapshot(modules, _is_machine)
    try:
        try:
            yield
        except ModelError:
            snapshot.require_unchanged()  # that would be the cause
            raise
        snapshot.require_unchanged()
    except ModelError as error:
        found = as_rule_error(error)
        if not isinstance(found, HiddenStateError):
            raise
        # The change cannot be undone, so the replay of the search's own run fails too early.
        found.run = None
        with paused():
            refuse_after_run(model, found)


def _is_machine(names: Mapping[str, object]) -> bool:
    return str(names.get("__name__")).startswith(f"{machine.__name__}.")
