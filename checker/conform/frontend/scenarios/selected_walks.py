"""Reads the selected walks: generated scenarios that ship step by step.

`python -m bench.generators.selected_walks` builds them from runs of the cluster and from drawn
calls. It keeps what makes a frontend's conditions come out in a new way, or kills a mutant that
nothing else kills. They store every call, so they stay the same when a seed comes to mean another
run. `python -m bench.generators.porting_walks` builds those with inputs of real size and shape.

In a file, a line with the key `walk` begins a walk, and each further line is one of its steps.
"""

import json
from collections.abc import Iterable, Mapping
from functools import cache
from importlib.resources import files
from typing import Any

from malachi_model.checker.calls.environment import Injected, new_backend
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.recorded_calls import ANSWERS, ARGUMENTS, read_args
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step, ViewOf
from malachi_model.checker.conform.frontend.scenarios.scenarios import BY_OTHERS, Scenario
from malachi_model.checker.model.cases.machine import CALLS
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import TopicPolicy

FILE = "selected_walks.jsonl"
PORTING_FILE = "porting_walks.jsonl"
PREFIX = "walk-selected-"
FRONTEND = "f1"
"""The only frontend of a selected walk. What other frontends do comes as steps from outside."""
AS_ON_WIRE = frozenset({"request_rolls"})
"""The calls whose arguments are stored as in a message, since a recording leaves fields out."""

Line = dict[str, Any]


@cache
def selected_walk_names() -> tuple[str, ...]:
    """Return the ids of the selected walks, in the order in which they are played."""
    return tuple(_shipped_lines())


@cache
def selected_walk(name: str) -> Scenario:
    """Return the selected walk with this id."""
    return decode_walk(map(json.loads, _shipped_lines()[name]))


@cache
def _shipped_lines() -> Mapping[str, list[str]]:
    folder = files("malachi_model.checker.generated")
    text = "".join(folder.joinpath(name).read_text("utf-8") for name in (FILE, PORTING_FILE))
    found: dict[str, list[str]] = {}
    lines: list[str] = []
    for line in text.splitlines():
        if line.startswith('{"walk":'):
            lines = found[json.loads(line)["walk"]] = []
        lines.append(line)
    return found


def decode_walk(lines: Iterable[Line]) -> Scenario:
    """Convert the lines of one walk to a scenario."""
    heading, *steps = lines
    policies = Map({name: TopicPolicy(each) for name, each in heading["policies"].items()})
    backend = new_backend(heading["mode"], map(tuple, heading["vnodes"]), policies)
    return Scenario(heading["walk"], backend, tuple(map(_decode_step, steps)), (), heading["about"])


def _decode_step(line: Line) -> Step:
    op = line["call"]
    if op in BY_OTHERS:
        return OuterEvent(op, read_args(CALLS[op].arguments, line["args"]))
    given = line["args"]
    is_as_on_wire = op in AS_ON_WIRE or line.get("as_on_wire")
    args = OPERATIONS[op].decode(given) if is_as_on_wire else read_args(ARGUMENTS[op], given)
    if "view" in OPERATIONS[op].arguments:
        args["view"] = ViewOf(line.get("snapshot"), tuple(line.get("blank", ())))
    faults = tuple(
        Injected(kind, at, ANSWERS[kind](reply, "faults"), is_applied)
        for kind, at, reply, is_applied in line.get("faults", ())
    )
    return BrokerCall(FRONTEND, op, args, faults)
