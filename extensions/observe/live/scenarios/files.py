"""Reads a scenario from its TOML file, and checks that the user's faults fit it.

A scenario is a list of steps, such as `{ produce = ["a"] }` or `{ fault = "kill", only = "trial"
}`. It has two variants: the *trial* tries to provoke a bug, and the *control* lacks the decisive
step.
"""

import os
import re
from collections.abc import Callable, Mapping
from dataclasses import fields, replace
from importlib.resources import files
from pathlib import Path
from typing import Any, NamedTuple, get_args

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_toml, shipped_toml
from malachi_model.checker.support.wording import counted, unknown
from malachi_model.extensions.observe.live.fault_commands import FaultPlan
from malachi_model.extensions.observe.live.scenarios import steps
from malachi_model.extensions.observe.live.scenarios.readers import with_final_reader
from malachi_model.extensions.observe.live.scenarios.steps import (
    FOLLOWER,
    OTHER,
    PRIMARY,
    AnyStep,
    FaultStep,
    Scenario,
    Target,
    UndoStep,
    Variant,
)

PACKAGE = "malachi_model.extensions.observe.live.scenarios"
MANUAL = "extensions/observe/docs/live.md"
KINDS: Mapping[str, type[AnyStep]] = {
    "produce": steps.ProduceStep,
    "read": steps.ReadStep,
    "quiet": steps.QuietStep,
    "fault": steps.FaultStep,
    "undo": steps.UndoStep,
    "ranges": steps.RangesStep,
    "expired": steps.ExpiredStep,
}
"""Each kind of step, by the key that names it."""
ROLE = re.compile(rf"{PRIMARY}|{OTHER}|{FOLLOWER}[1-9][0-9]?")
LONGEST_SECONDS, MOST, LARGEST_PADDING, LARGEST_RANGE = 86_400, 100, 1 << 16, 1 << 31


class Shape(NamedTuple):
    """What the value of a key has to be: in words, and as a test."""

    words: str
    accepts: Callable[[Any], bool]


def _integer(least: int, most: int) -> Shape:
    """Return the shape of an integer within these bounds."""
    words = f"an integer from {least} to {most:,}"
    return Shape(words, lambda value: type(value) is int and least <= value <= most)


def _list_of(item: Shape) -> Shape:
    """Return the shape of a list that is not empty, and whose items have this shape."""

    def accepts(value: object) -> bool:
        return type(value) is list and 0 < len(value) <= MOST and all(map(item.accepts, value))

    return Shape(f"a list of 1 to {MOST} values, each {item.words}", accepts)


STRING = Shape("a string that is not blank", lambda it: type(it) is str and bool(it.strip()))
FLAG = Shape("true or false", lambda it: type(it) is bool)
SECONDS = Shape(
    "seconds, above 0 and up to a day",
    lambda it: type(it) in {int, float} and 0 < it <= LONGEST_SECONDS,
)
COUNT = _integer(1, MOST)
SHAPES: Mapping[str, Shape] = {
    **dict.fromkeys(("title", "setup", "fix", "key", "read", "fault", "undo"), STRING),
    **dict.fromkeys(("unacknowledged", "stops", "shows", "waits"), FLAG),
    **dict.fromkeys(("quiet", "within"), SECONDS),
    **dict.fromkeys(("nodes", "tries"), COUNT),
    "steps": _list_of(Shape("a table", lambda it: type(it) is dict)),
    "node": Shape(
        'a number from 1, "primary", "another node", or such as "follower 1"',
        lambda it: COUNT.accepts(it) or (type(it) is str and bool(ROLE.fullmatch(it))),
    ),
    "only": Shape('"trial" or "control"', lambda it: it in get_args(Variant)),
    **dict.fromkeys(("produce", "load"), _list_of(STRING)),
    "padding": _integer(0, LARGEST_PADDING),
    "range": _integer(0, LARGEST_RANGE),
    "ranges": _list_of(_integer(0, LARGEST_RANGE)),
    "expired": Shape("true", lambda it: it is True),
}


def shipped_names() -> list[str]:
    """Return the names of the shipped scenarios, which are those of their bugs."""
    names = (each.name for each in files(PACKAGE).iterdir())
    return sorted(each.removesuffix(".toml") for each in names if each.endswith(".toml"))


def load_scenario(given: str) -> Scenario:
    """Return the shipped scenario of this name, or else read this file. Raises CommandError."""
    path = Path(given)
    if given in shipped_names():
        return parse_scenario(given, shipped_toml(PACKAGE, f"{given}.toml"))
    if path.name == given and not path.suffix and not os.path.lexists(given):
        said = f"there is no scenario or file {given[:80]!r}"
        raise CommandError(f"{said}: the shipped scenarios are {', '.join(shipped_names())}")
    try:
        return parse_scenario(path.stem, read_toml(path))
    except UnreadableError as error:
        raise CommandError(error.with_location(path)) from None
    except ValueError as error:
        raise CommandError(f"{path}: {error} ({MANUAL} has the format)") from None


def parse_scenario(name: str, content: Mapping[str, Any]) -> Scenario:
    """Parse the content of a scenario's file. Raises ValueError."""
    given = _checked(content, [each.name for each in fields(Scenario) if each.name != "name"])
    for needed in ("setup", "steps"):
        if needed not in given:
            raise ValueError(f"`{needed}` is missing")
    parsed = []
    for number, table in enumerate(given["steps"], 1):
        try:
            parsed.append(_parse_step(table))
        except ValueError as error:
            raise ValueError(f"in step {number}, {error}") from None
    scenario = Scenario(name=name, **{**given, "steps": tuple(parsed)})
    if _played_steps(scenario, "control") == _played_steps(scenario, "trial"):
        raise ValueError('there is no control: give the decisive step `only = "trial"`')
    for variant in get_args(Variant):
        _check_variant(scenario, variant)
        _check_effects(scenario, variant)
    return with_final_reader(scenario)


def _played_steps(scenario: Scenario, variant: Variant) -> list[AnyStep]:
    """Return a variant's steps without their `only`, so that two variants can be compared."""
    return [replace(step, only=None) for _, step in scenario.steps_of(variant)]


def _checked(table: Mapping[str, Any], known: list[str]) -> dict[str, Any]:
    """Return a table with its lists as tuples. Raises ValueError for a wrong key or value."""
    for key, value in table.items():
        if key not in known:
            raise ValueError(unknown("key", key, known))
        if not SHAPES[key].accepts(value):
            raise ValueError(f"`{key}` has to be {SHAPES[key].words}")
    return {key: tuple(value) if type(value) is list else value for key, value in table.items()}


def _parse_step(table: Mapping[str, Any]) -> AnyStep:
    """Parse the table of one step. Raises ValueError."""
    kinds = [kind for key, kind in KINDS.items() if key in table]
    if len(kinds) != 1:
        raise ValueError(f"exactly one of these keys is needed: {', '.join(KINDS)}")
    return kinds[0](**_checked(table, [each.name for each in fields(kinds[0])]))


def _check_variant(scenario: Scenario, variant: Variant) -> None:
    """Raise ValueError unless the steps of the trial, or of the control, can be played."""
    active: set[tuple[str, Target]] = set()
    values: list[str] = []
    is_read = False
    for number, step in scenario.steps_of(variant):
        where = f"in step {number} of the {variant},"
        if _nodes_needed(step.node) > scenario.nodes:
            raise ValueError(f"{where} `node` needs `nodes = {_nodes_needed(step.node)}` or more")
        if isinstance(step.node, str) and not values:
            raise ValueError(f"{where} there is no primary yet: produce a record first")
        if isinstance(step, steps.ProduceStep):
            values += step.produce
            is_read = False
            if len({*values}) < len(values):
                raise ValueError(f"{where} a value is produced again: make each one unique")
        elif isinstance(step, FaultStep):
            active.add((step.fault, step.node))
        elif isinstance(step, UndoStep):
            if (step.undo, step.node) not in active:
                raise ValueError(f"{where} no fault {step.undo!r} is on at that `node`")
            active.remove((step.undo, step.node))
        is_read |= isinstance(step, steps.ReadStep)
    if not values or not is_read:
        raise ValueError(f"the {variant} has to produce records, and to read after the last ones")


def _check_effects(scenario: Scenario, variant: Variant) -> None:
    """Raise ValueError for a step that can have no effect, or none that anybody would see."""
    numbered = list(scenario.steps_of(variant))
    produces = [number for number, step in numbered if isinstance(step, steps.ProduceStep)]
    last_read = max(number for number, step in numbered if isinstance(step, steps.ReadStep))
    is_empty_for_good = False
    for number, step in numbered:
        where = f"in step {number} of the {variant},"
        if isinstance(step, steps.ExpiredStep):
            if number < produces[0]:
                raise ValueError(f"{where} nothing can expire yet: produce a record first")
            is_empty_for_good = number > produces[-1]
        is_decisive = step.only or isinstance(step, FaultStep)
        if is_decisive and is_empty_for_good and number > last_read:
            raise ValueError(f"{where} no record is left to show harm: produce and read after it")


def _nodes_needed(target: Target) -> int:
    """Return how many nodes a cluster needs to have this target."""
    if isinstance(target, int):
        return target
    return 1 if target == PRIMARY else 1 + steps.rank_among_others(target)


def check_fit(scenario: Scenario, plan: FaultPlan | None, addresses: int, source: str) -> None:
    """Raise CommandError unless there are the nodes and the faults that a scenario needs.

    `source` names where the faults come from.
    """
    needs = f"the scenario {scenario.name} needs"
    # With more nodes than that, a node other than the primary might not be a follower.
    is_exact = bool(scenario.roles - {PRIMARY, OTHER})
    if addresses < scenario.nodes or (is_exact and addresses > scenario.nodes):
        wanted = f"{'exactly' if is_exact else 'at least'} {counted(scenario.nodes, 'node')}"
        raise CommandError(f"{needs} {wanted}, and has {addresses}. Set-up: {scenario.setup}")
    faults = {each.name: each for each in plan.faults} if plan else {}
    if lacking := ", ".join(f"[{each}]" for each in scenario.fault_names if each not in faults):
        where = f", which {source} lacks" if plan else " in a file that --faults names"
        raise CommandError(f"{needs} {lacking}{where}. Set-up: {scenario.setup}")
    listed = [faults[each].nodes for each in scenario.fault_names if faults[each].nodes]
    listed += [plan.nodes] if plan and plan.nodes else []
    if any(len(each) != addresses for each in listed):
        said = "`nodes` has to name the node of each address, in the same order"
        raise CommandError(f"{source}: {said}, but there are {counted(addresses, 'node')}")
    for step in scenario.steps:
        if isinstance(step, UndoStep) and faults[step.undo].undo is None:
            raise CommandError(f"{needs} `undo` in [{step.undo}] of {source}")
        if isinstance(step, FaultStep) and faults[step.fault].needs_range and step.range is None:
            raise CommandError(f"{needs} a `range` in each step with the fault {step.fault}")
