"""Finds the call that went wrong first, where a low conformance level sees only its consequence.

For example, `put_cache` forgets a topic and replies `ok`. At L1 the run fails three calls later, in
a query that is correct. So the failing run is played again, with all that the adapter can show.
"""

from dataclasses import replace

from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.checking.mismatches import (
    DIFFERENCES,
    CallMismatch,
    rule_id_of_state,
)
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario


def first_wrong_call(
    bench: Bench, scenario: Scenario, steps: tuple[Step, ...]
) -> CallMismatch | None:
    """Return the first wrong request, reply or state that the adapter can show in these steps."""
    welcome = bench.welcome()
    # An adapter that shows no state still shows its view, as the reply to `metadata`.
    asks_for_views = welcome.level != "L3" and "metadata" in welcome.ops
    watched: list[tuple[int, Step]] = []
    for index, step in enumerate(steps):
        watched.append((index, step))
        if (
            asks_for_views
            and isinstance(step, BrokerCall)
            and not WIRE_OPERATIONS[step.op].is_query
        ):
            watched.append((index, BrokerCall(step.broker, "metadata")))
    first = bench.play(
        scenario, tuple(step for _, step in watched), max(welcome.level, "L2")
    ).mismatch
    if first is None or first.outcome not in DIFFERENCES:
        return None
    index, played = watched[first.step]
    step = steps[index]
    if played is not step and isinstance(step, BrokerCall):
        first = _as_wrong_view(first, step.op, scenario.backend.mode)
    return replace(first, step=index)


def _as_wrong_view(mismatch: CallMismatch, op: str, mode: Mode) -> CallMismatch:
    """Turn a wrong reply to `metadata` into a wrong state after the call `op` before it."""
    places = tuple(
        place._replace(path=place.path.replace("reply", "state.view", 1))
        for place in mismatch.places
    )
    return replace(
        mismatch,
        outcome="fail/state",
        op=op,
        text="leaves a view that is not allowed, as `metadata` shows it",
        rule_id=rule_id_of_state(op, "state.view", mode),
        places=places,
    )
