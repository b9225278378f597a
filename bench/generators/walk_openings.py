"""Converts the scripts and random runs of the cluster to beginnings of walks.

A run has several frontends, and a walk has one. So a run gives one opening for each of them, in
which the commands and appends of the others come as steps from outside.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace

from malachi_model.checker.calls.environment import CommandEffect, ReplicateEffect
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step, outer_event
from malachi_model.checker.conform.frontend.scenarios.defensive import realistic_scenario
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario, scenario_of_case
from malachi_model.checker.conform.frontend.scenarios.selected_walks import FRONTEND
from malachi_model.checker.model.cases.case_types import Heading
from malachi_model.checker.model.cases.counterexample_calls import transcript_of
from malachi_model.checker.model.cases.scope_runs import NO_INVARIANT
from malachi_model.checker.model.cases.transcripts import RecordingError
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.model.malachi.scopes import naming
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.checker.search.simulation import simulate
from malachi_model.checker.search.traces import trace_of_moves
from malachi_model.spec.commands import OtherCommand
from testbed.walks.walk_draft import Draft


def cluster_scenarios(runs: int) -> Iterator[Scenario]:
    """Yield the calls of one path through each script, and of some random runs."""
    scripts = (each for each in naming.scope_entries() if naming.is_fixed_script(each))
    scopes = {name: f"the scope {name}" for name in scripts if ":" not in name}
    for seed in range(runs):
        script = script_of(ClusterSampler(frozenset()).play(seed))
        scopes[naming.name_of_run(script, ())] = "a random run of the cluster"
    for name, about in scopes.items():
        try:
            yield scenario_of_scope(name, about)
        except RecordingError as error:
            print(f"left out: {about}: {error}")


def scenario_of_scope(name: str, about: str) -> Scenario:
    """Return the calls of one path through a scope. Raises RecordingError."""
    model = naming.model_of_scope(name)
    walked = simulate(model, walks=1)
    trace = walked.trace or trace_of_moves(model, walked.longest, NO_INVARIANT)
    case = transcript_of(model, trace, "opening").as_case(Heading("opening", about))
    scenario = realistic_scenario(scenario_of_case("opening", case))
    return replace(scenario, steps=tuple(filter(_is_on_the_wire, scenario.steps)))


def _is_on_the_wire(step: Step) -> bool:
    """Return whether messages can express a step. They have no command that nobody knows."""
    given = step.args.get("commands", ()) if isinstance(step, BrokerCall) else ()
    return not any(isinstance(each, OtherCommand) for each in given)


def openings_of(scenario: Scenario, replay: Callable[[Scenario], Draft]) -> Iterator[Scenario]:
    """Yield a scenario as each of its frontends sees it."""
    played = replay(scenario)
    for broker in played.brokers:
        yield replace(scenario, steps=tuple(_steps_seen_by(broker, played)))


def _steps_seen_by(broker: str, played: Draft) -> Iterator[Step]:
    """Yield one frontend's calls, and what everybody else changes in the cluster."""
    calls = iter(played.calls)
    for step in played.steps:
        if not isinstance(step, BrokerCall):
            yield step
            continue
        made = next(calls)
        if step.broker == broker:
            yield replace(step, broker=FRONTEND)
            continue
        before = made.backend
        for effect, _, after, _ in made.did.exchanges:
            if isinstance(effect, CommandEffect) and after.authority != before.authority:
                yield outer_event("authority_command", command=effect.command)
            elif isinstance(effect, ReplicateEffect) and after.logs != before.logs:
                where = {"segment": effect.segment, "base_offset": effect.base_offset}
                yield outer_event("store_append", **where, records=effect.records)
            before = after
