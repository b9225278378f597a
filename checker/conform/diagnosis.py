"""Uses the shipped defective brokers to find one defect that explains several failures.

A defective broker is the reference with one seeded defect. One defect shows in many calls and
breaks many clauses. So each failing run is replayed against the defective brokers: if one sends the
same wrong message there, it has the same defect. The module also finds the scenario that catches
each defective broker.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from malachi_model.checker.conform.channel import InProcess
from malachi_model.checker.conform.faulty import FAULTY_BROKERS, FaultyBroker
from malachi_model.checker.conform.known_failures import Mistake, Mistakes, key_of
from malachi_model.checker.conform.messages import LEVELS, Level, Limits
from malachi_model.checker.conform.mismatches import CauseKey
from malachi_model.checker.conform.scenarios import Scenario
from malachi_model.checker.conform.shrinking import Shrinker
from malachi_model.checker.conform.steps import Call, Step
from malachi_model.checker.conform.suite_run import Bench, Played, Result, made_small

MOST = 40
"""The maximum number of failure causes for which a common defect is searched.

If a broker fails in more ways, one defect is unlikely to explain them.
"""


Runs = Mapping[CauseKey, tuple[Scenario, tuple[Step, ...]]]
"""For each failure cause, the shortest run that shows it."""


def diagnosed(results: Iterable[Result], level: Level) -> Mistakes:
    """Map each failure cause to a seeded defect that fails in the same way.

    The defect that explains the most causes is chosen first. A defect that explains only one cause
    is left out, because it adds no information.
    """
    runs = shortest(results)
    if not 1 < len(runs) <= MOST:
        return {}
    explained = {broker.name: shared(broker, runs, level) for broker in FAULTY_BROKERS}
    found: dict[CauseKey, Mistake] = {}
    for broker in sorted(FAULTY_BROKERS, key=lambda each: -len(explained[each.name])):
        new = explained[broker.name] - found.keys()
        if len(new) > 1:
            found |= dict.fromkeys(new, Mistake(broker.name, broker.sentence))
    return found


def shortest(results: Iterable[Result]) -> Runs:
    """Return the shortest run that shows each failure cause."""
    runs: dict[CauseKey, tuple[Scenario, tuple[Step, ...]]] = {}
    for result in results:
        for failure in result.failures:
            key, steps = key_of(failure.finding), failure.steps or result.scenario.steps
            if key not in runs or len(steps) < len(runs[key][1]):
                runs[key] = result.scenario, steps
    return runs


def shared(broker: FaultyBroker, runs: Runs, level: Level) -> set[CauseKey]:
    """Replay failing runs on a broker with a seeded defect; return the causes that recur."""
    adapter = broker.adapter()
    bench = Bench(lambda: InProcess(adapter), Limits())
    found = set()
    for key, (scenario, steps) in runs.items():
        if any(isinstance(step, Call) and step.op in broker.calls for step in steps):
            finding = bench.play(scenario, steps, level).finding
            if finding is not None and key_of(finding) == key:
                found.add(key)
    return found


@dataclass(frozen=True, slots=True)
class Caught:
    """The scenario that detects a broker's seeded defect, and the conformance level it needs."""

    level: Level
    scenario: str
    calls: int
    """The number of calls made until the defect was detected."""
    shrunk: int = 0
    """The number of calls that remain after all unnecessary steps are removed."""


def caught(broker: FaultyBroker, scenarios: Iterable[Scenario]) -> Caught | None:
    """Return the scenario that detects a broker's seeded defect soonest, or None.

    Lower conformance levels are tried first.
    """
    adapter = broker.adapter()
    bench = Bench(lambda: InProcess(adapter), Limits())
    telling = [each for each in scenarios if each.ops & broker.calls.keys()]
    for level in LEVELS[1:]:
        found = catching(broker, bench, telling, level)
        first = min(found, key=lambda each: (each.calls, each.scenario), default=None)
        if first is not None:
            scenario = next(each for each in telling if each.id == first.scenario)
            return replace(first, shrunk=shrunk(broker, bench, scenario, level))
    return None


def is_caught(broker: FaultyBroker, played: Played) -> bool:
    """Return whether a run detects a defective broker's defect.

    Usually that means that the run fails. If the broker only leaves a hole of the protocol open,
    the run must report that hole as open.
    """
    if broker.hole:
        return played.holes.get(broker.hole) is False
    return played.finding is not None


def shrunk(broker: FaultyBroker, bench: Bench, scenario: Scenario, level: Level) -> int:
    """Shrink a scenario that catches a defective broker, and return the number of calls left."""
    if broker.hole:
        steps = Shrinker[Step](
            lambda some: is_caught(broker, bench.play(scenario, some, level))
        ).shrink(scenario.steps)
    else:
        finding = bench.play(scenario, scenario.steps, level).finding
        assert finding is not None
        steps = made_small(bench, scenario, finding, level)
    return sum(isinstance(step, Call) for step in steps)


def catching(
    broker: FaultyBroker, bench: Bench, scenarios: Iterable[Scenario], level: Level
) -> Iterator[Caught]:
    """Yield a `Caught` for every scenario that catches a defective broker at a level."""
    for scenario in scenarios:
        played = bench.play(scenario, scenario.steps, level)
        if is_caught(broker, played):
            yield Caught(level, scenario.id, played.calls)
