"""Writes a walk as the lines that `conform run` reads its selected walks from."""

from collections.abc import Iterator

from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.recorded_calls import (
    ARGUMENTS,
    write_args,
    write_reply,
)
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step, ViewOf
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    Scenario,
    has_plain_records,
)
from malachi_model.checker.conform.frontend.scenarios.selected_walks import AS_ON_WIRE, Line
from malachi_model.checker.model.cases.machine import encode_args


def encode_walk(walk: Scenario) -> Iterator[Line]:
    """Yield the lines of one walk."""
    backend = walk.backend
    yield {
        "walk": walk.id,
        "about": walk.about,
        "mode": backend.mode,
        "vnodes": [[vnode, token] for token, vnode in backend.authority.ring],
        "policies": {name: each.spread_by for name, each in sorted(backend.policies.items())},
    }
    yield from map(_encode_step, walk.steps)


def _encode_step(step: Step) -> Line:
    """Convert a call of the frontend, or a step from outside, to a line."""
    if isinstance(step, OuterEvent):
        return {"call": step.call, "args": encode_args(step.call, step.args)}
    assert isinstance(step, BrokerCall), "a walk neither loads nor copies a frontend"
    view = step.args.get("view", ViewOf())
    optional = {
        "as_on_wire": not has_plain_records(step),
        "snapshot": view.remembered,
        "blank": list(view.blank),
        "faults": [[it.kind, it.at, write_reply(it.answer), it.is_applied] for it in step.faults],
    }
    given = {name: value for name, value in optional.items() if value}
    if step.op in AS_ON_WIRE or "as_on_wire" in given:
        return {"call": step.op, "args": OPERATIONS[step.op].encode(step.args), **given}
    return {"call": step.op, "args": write_args(ARGUMENTS[step.op], step.args), **given}
