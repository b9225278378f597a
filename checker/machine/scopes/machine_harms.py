"""Finds the harm of a change of the rules in the budgets that a known bug breaks anyway.

A search of such a budget ends at the known bug, and a repair may hide the change. So this plays
each harmful run again without the change. The change is to blame if that run is then harmless, and
looks the same from outside up to its last request. That spares a change which only makes another
free choice, such as another spare broker, and meets a known bug later.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from malachi_model.checker.machine.confirming import confirmed_trace
from malachi_model.checker.machine.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.machine.lists import messages_of
from malachi_model.checker.machine.model import parts_along
from malachi_model.checker.machine.moves import start_in
from malachi_model.checker.machine.scopes import machine_scopes
from malachi_model.checker.machine.scopes.lookup import listed_machine_scopes
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.walks import Walker
from malachi_model.checker.search.report import Trace
from malachi_model.checker.versions.edits import edited_definitions, old_functions
from malachi_model.reference.machine.invariants import ALWAYS
from malachi_model.reference.machine.state import State

MOST_STATES = 6_000
"""Only budgets of this size are tried, since each of their steps runs in Python."""
OF_RECORDS = {it.__name__ for it in ALWAYS}


def broken_by_known_bugs(
    protocols: Collection[str], experiment: Experiment = NO_EXPERIMENT
) -> Iterator[Scope]:
    """Yield the small default budgets of the repaired protocol in those that do without them."""
    defaults = {it.name: it for it in listed_machine_scopes() if it.is_counted}
    for name, scope in defaults.items():
        if name.endswith("-repaired") and scope.size and scope.size.states <= MOST_STATES:
            base = name.removesuffix("-repaired")
            for protocol, other in ("documented", base), ("today", f"{base}:callers=today"):
                found = machine_scopes.machine_scope(other, scope.sentence)
                if found and found.machine and protocol in protocols and other not in defaults:
                    is_misfit = machine_scopes.why_left_out(found.machine.budget, experiment)
                    yield from [] if is_misfit else [found]


def added_harm(plain: Scope, asked_of: Callable[[Scope], Scope]) -> tuple[Scope, Trace] | None:
    """Return a shortest run of a budget whose harm is due to the edit or to the user's files."""
    assert plain.machine is not None, "it is a budget"
    scope = asked_of(plain)
    model = scope.build()
    checked = {it.name for it in model.laws}
    runs = list(Walker(start_in(model), plain.machine.budget, checked).violations(MOST_STATES))
    found = None
    edits = [edit for edit in edited_definitions() if edit.is_rule]
    # The old code may not run beside the other edits. Then nothing can be blamed.
    with suppress(Exception), old_functions(edits):
        before = partial(Walker, machine_scopes.start_of(plain.machine), plain.machine.budget)
        # To lose a record is worse than a needless error, but not the other way round.
        added = (
            it
            for it, name in runs
            if _is_added(before(OF_RECORDS if name in OF_RECORDS else checked), it)
        )
        found = next(added, None)
    trace = found and confirmed_trace(model, parts_along(model, found), is_settled=False)
    again = " ".join(("malachi-model check machine -x", *scope.options))
    return (replace(scope, again=again), trace) if trace else None


def _is_added(before: Walker, path: Sequence[State]) -> bool:
    steps = [state.step for state in path]
    messages = messages_of(path[0])
    last = max(at for at, step in enumerate(steps) if step.action not in messages)
    old, broken = before.played(steps)
    return broken is None and [*map(_outside, old[:last])] == [*map(_outside, path[:last])]


def _outside(state: State) -> tuple[object, ...]:
    return state.step.action, state.control, state.disks, state.acknowledged, state.delivered
