"""Removes from scenarios the inputs that no real caller or control plane produces.

The tests with such inputs form the profile `defensive`. A careful frontend refuses these inputs. A
frontend that accepts them harms no client, so an adapter may opt out.

For example, a step that registers a segment without replicas is dropped.
"""

from dataclasses import replace
from typing import Any

from malachi_model.checker.calls.environment import Injected
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.spec.commands import BeginMigration, EndMigration
from malachi_model.spec.replies import Created, Ok, Unexpected

DEFENSIVE = "defensive"
CREATING = frozenset({"create_topic", "split_range", "merge_ranges"})
"""The calls whose command creates ranges, so that a successful reply holds their ids."""


def realistic_scenario(scenario: Scenario) -> Scenario:
    """Return a scenario without the inputs that no real caller or control plane produces.

    Return the same object if it has no such inputs.
    """
    steps = tuple(each for each in map(_realistic_step, scenario.steps) if each is not None)
    return scenario if steps == scenario.steps else replace(scenario, steps=steps, is_tamed=True)


def _realistic_step(step: Step) -> Step | None:
    """Return a step without unrealistic inputs, or None if the whole step is unrealistic."""
    if isinstance(step, OuterEvent):
        return None if _lacks_replicas(step.args.get("command")) else step
    if not isinstance(step, BrokerCall):
        return step
    args = dict(step.args)
    if "segments" in args:
        args["segments"] = tuple(each for each in args["segments"] if not _lacks_replicas(each[1]))
    if "commands" in args:
        args["commands"] = tuple(
            each for each in args["commands"] if _is_realistic_command(step.op, each)
        )
    faults = tuple(each for each in step.faults if _is_realistic_answer(step.op, each))
    possible = replace(step, args=args, faults=faults)
    return step if possible == step else possible


def _lacks_replicas(value: Any) -> bool:  # noqa: ANN401 # a command or a segment
    return getattr(value, "replica_set", None) == ()


def _is_realistic_command(op: str, command: object) -> bool:
    """Return whether a real caller could pass this command to the call `op`.

    No caller passes an empty replica set, and no frontend has a migration in its journal.
    """
    is_migration = op == "replay_journal" and isinstance(command, BeginMigration | EndMigration)
    return not is_migration and not _lacks_replicas(command)


def _is_realistic_answer(op: str, fault: Injected) -> bool:
    """Return whether a real control plane could give this injected answer to the call `op`."""
    wrong_success = Ok if op in CREATING else Created
    return fault.kind != "command" or not isinstance(fault.answer, Unexpected | wrong_success)
