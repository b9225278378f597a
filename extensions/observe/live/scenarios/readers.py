"""Works out from a scenario's steps what its readers get, and what they would miss."""

from dataclasses import replace
from typing import get_args

from malachi_model.extensions.observe.live.scenarios import steps
from malachi_model.extensions.observe.live.scenarios.steps import Scenario, Variant

NEW_READER = "a new reader"


def with_final_reader(scenario: Scenario) -> Scenario:
    """Add a new reader at the end, if the scenario's own readers could not notice a loss."""
    if not any(_leaves_records_unread(scenario, each) for each in get_args(Variant)):
        return scenario
    reads = [each for each in scenario.steps if isinstance(each, steps.ReadStep)]
    name = NEW_READER
    while any(each.read == name for each in reads):
        name += "'"
    final = steps.ReadStep(read=name, node=reads[-1].node)
    return replace(scenario, steps=(*scenario.steps, final))


def _leaves_records_unread(scenario: Scenario, variant: Variant) -> bool:
    """Return whether some record is read by nobody after the last fault or decisive step."""
    stored: set[str] = set()
    unread: set[str] = set()
    got: dict[str, set[str]] = {}
    for _, step in scenario.steps_of(variant):
        if isinstance(step, steps.ReadStep):
            # A reader goes on from its position, so it says nothing of what it already has.
            unread &= got.get(step.read, set())
            got[step.read] = set(stored)
            continue
        if isinstance(step, steps.ProduceStep):
            stored.update(step.produce)
        elif isinstance(step, steps.ExpiredStep):
            stored, unread = set(), set()
        if step.only or isinstance(step, steps.FaultStep | steps.UndoStep):
            unread = set(stored)
    return bool(unread)


def skips_expired_records(scenario: Scenario) -> bool:
    """Return whether a reader comes to records that have expired before it got them."""
    for variant in get_args(Variant):
        produced = expired = 0
        positions: dict[str, int] = {}
        for _, step in scenario.steps_of(variant):
            if isinstance(step, steps.ProduceStep):
                produced += len(step.produce)
            elif isinstance(step, steps.FaultStep):
                produced += len(step.load)
            elif isinstance(step, steps.ExpiredStep):
                expired = produced
            elif isinstance(step, steps.ReadStep):
                if positions.get(step.read, 0) < expired:
                    return True
                positions[step.read] = produced
    return False
