"""Uses the shipped defective frontends to find one defect that explains several failures.

A defective frontend is the reference with one seeded defect. One defect shows in many calls and
breaks many rules. So each failing run is replayed against the defective frontends: if one sends
the same wrong message there, it has the same defect. The module also finds the scenario that
catches each defective frontend.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.serving_calls import (
    SERVING_CALLS,
)
from malachi_model.checker.conform.frontend.checking.known_bugs import SYMPTOMS
from malachi_model.checker.conform.frontend.checking.mismatches import CauseKey
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fix_for
from malachi_model.checker.conform.frontend.playing import suite_run
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.results.known_failures import Mistakes, SharedDefect
from malachi_model.checker.conform.frontend.scenarios.probes import ProbeResults
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import LEVELS, Level, Limits

if TYPE_CHECKING:
    from malachi_model.checker.conform.frontend.stand_ins.defective import FaultyBroker

MOST = 40
"""The maximum number of failure causes for which a common defect is searched.

If a frontend fails in more ways, one defect is unlikely to explain them.
"""


Runs = Mapping[CauseKey, tuple[Scenario, tuple[Step, ...]]]
"""For each failure cause, the shortest run that shows it."""


def find_shared_defects(results: Iterable[suite_run.ScenarioResult], level: Level) -> Mistakes:
    """Map failure causes to the known bugs of Malachi, or the seeded defects, that explain them.

    A seeded defect is preferred if it also explains a cause that no known bug explains.
    """
    results = tuple(results)
    bugs, seeded = find_known_bugs(results), find_seeded_defects(shortest_runs(results), level)
    preferred_defects = {defect for key, defect in seeded.items() if key not in bugs}
    return {
        **seeded,
        **{key: bug for key, bug in bugs.items() if seeded.get(key) not in preferred_defects},
    }


def find_known_bugs(results: Iterable[suite_run.ScenarioResult]) -> Mistakes:
    """Map a failure cause to a known bug of Malachi, if that explains each of its failures."""
    names: dict[CauseKey, set[str]] = {}
    for result in results:
        for failure in result.failures:
            names.setdefault(failure.mismatch.key, set()).add(failure.mismatch.bug)
    found = {}
    for key, (name, *others) in names.items():
        # An empty name stands for a failure that no known bug explains.
        if name and not others:
            text = f"{BUGS[name].title}, as in Malachi's bug {name}"
            found[key] = SharedDefect(name, text, SYMPTOMS[name].rule_id)
    return found


def find_seeded_defects(runs: Runs, level: Level) -> Mistakes:
    """Map failure causes to the seeded defects that reproduce two or more of them.

    The defect that explains the most is chosen first. Above `MOST` causes, none is tried.
    """
    if not 1 < len(runs) <= MOST:
        return {}
    from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS  # noqa: PLC0415 - it loads the small models

    explained = {broker.name: recurring_causes(broker, runs, level) for broker in FAULTY_BROKERS}
    found: dict[CauseKey, SharedDefect] = {}
    for broker in sorted(FAULTY_BROKERS, key=lambda each: -len(explained[each.name])):
        new = explained[broker.name] - found.keys()
        if len(new) > 1:
            found |= dict.fromkeys(new, SharedDefect(broker.name, broker.sentence))
    return found


def shortest_runs(results: Iterable[suite_run.ScenarioResult]) -> Runs:
    """Return the shortest run that shows each failure cause."""
    runs: dict[CauseKey, tuple[Scenario, tuple[Step, ...]]] = {}
    for result in results:
        for failure in result.failures:
            key, steps = failure.mismatch.key, failure.steps or result.scenario.steps
            if result.scenario.ops & SERVING_CALLS.keys():
                continue  # the frontends with seeded defects lack these calls
            if key != failure.mismatch.own_key:
                continue  # a replay of this run would show its own cause
            if key not in runs or len(steps) < len(runs[key][1]):
                runs[key] = result.scenario, steps
    return runs


def recurring_causes(broker: FaultyBroker, runs: Runs, level: Level) -> set[CauseKey]:
    """Replay failing runs on a frontend with a seeded defect; return the causes that recur."""
    adapter = broker.adapter()
    bench = Bench(lambda: InProcess(adapter), Limits())
    found = set()
    for key, (scenario, steps) in runs.items():
        if any(isinstance(step, BrokerCall) and step.op in broker.calls for step in steps):
            mismatch = bench.play(scenario, steps, level).mismatch
            if mismatch is not None and mismatch.key == key:
                found.add(key)
    return found


@dataclass(frozen=True, slots=True)
class CatchingScenario:
    """The scenario that detects a frontend's seeded defect, and the conformance level it needs."""

    level: Level
    scenario: str
    calls: int
    """The number of calls made until the defect was detected."""
    shrunk: int
    """The number of calls that remain after all unnecessary steps are removed."""


def earliest_catch(broker: FaultyBroker, scenarios: Iterable[Scenario]) -> CatchingScenario | None:
    """Play the scenarios on a defective frontend, and return the one that catches it best, if any.

    The lowest level wins, and then the fewest calls.
    """
    bench = catching_bench(broker)
    relevant = {each.id: each for each in scenarios if each.ops & broker.calls.keys()}
    for level in LEVELS[1:]:
        played = {name: bench.play(each, each.steps, level) for name, each in relevant.items()}
        if catches := [(run.calls, name) for name, run in played.items() if run.mismatch]:
            calls, name = min(catches)
            shrunk = shrunk_call_count(bench, relevant[name], level)
            return CatchingScenario(level, name, calls, shrunk)
    return None


def catching_bench(broker: FaultyBroker) -> Bench:
    """Return a bench for a defective frontend. If it only leaves a bug open, require the fix."""
    adapter = broker.adapter()
    trials = (trial_fix_for(broker.protocol_bug),) if broker.protocol_bug else ()
    return Bench(lambda: InProcess(adapter), Limits(), found=ProbeResults({}, trials))


def shrunk_call_count(bench: Bench, scenario: Scenario, level: Level) -> int:
    """Shrink a scenario that catches a defective frontend, and return the number of calls left."""
    mismatch = bench.play(scenario, scenario.steps, level).mismatch
    assert mismatch is not None
    steps = suite_run.shrink_scenario(bench, scenario, mismatch, level)
    return sum(isinstance(step, BrokerCall) for step in steps)
