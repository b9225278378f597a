"""Faulty brokers in scenarios: where each is caught, and which one explains several failures.

A mistake shows in many calls and breaks many clauses. Each failing run is played to the faulty
brokers that ship; one that ends in the same wrong message there makes the same mistake.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from malachi_model.checker.conform.channel import InProcess
from malachi_model.checker.conform.faulty import FAULTY_BROKERS, FaultyBroker
from malachi_model.checker.conform.known import Mistake, Mistakes, key_of
from malachi_model.checker.conform.messages import LEVELS, Level, Limits
from malachi_model.checker.conform.outcomes import CauseKey
from malachi_model.checker.conform.running import Bench, Played, Result, made_small
from malachi_model.checker.conform.scenarios import Scenario
from malachi_model.checker.conform.shrinking import Shrinker
from malachi_model.checker.conform.steps import Call, Step

MOST = 40
"""So many causes are looked into: a broker that fails everywhere makes no single mistake."""


Runs = Mapping[CauseKey, tuple[Scenario, tuple[Step, ...]]]
"""The shortest run that shows each cause."""


def diagnosed(results: Iterable[Result], level: Level) -> Mistakes:
    """The mistake behind each cause that a faulty broker shares; the one that explains most first.

    A mistake that explains one cause alone says nothing that the cause does not.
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
    """The shortest run that shows each cause."""
    runs: dict[CauseKey, tuple[Scenario, tuple[Step, ...]]] = {}
    for result in results:
        for failure in result.failures:
            key, steps = key_of(failure.finding), failure.steps or result.scenario.steps
            if key not in runs or len(steps) < len(runs[key][1]):
                runs[key] = result.scenario, steps
    return runs


def shared(broker: FaultyBroker, runs: Runs, level: Level) -> set[CauseKey]:
    """The causes that a faulty broker shows in the same runs."""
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
    """How a wrong broker is caught."""

    level: Level
    scenario: str
    calls: int
    """Made until it was named."""
    shrunk: int = 0
    """Calls of the smallest run that shows the same: none of its steps can be left out."""


def caught(broker: FaultyBroker, scenarios: Iterable[Scenario]) -> Caught | None:
    """Where it is caught; none where it survives."""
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
    """Whether a run names the mistake: it fails, or tells of the hole that is left open."""
    if broker.hole:
        return played.holes.get(broker.hole) is False
    return played.finding is not None


def shrunk(broker: FaultyBroker, bench: Bench, scenario: Scenario, level: Level) -> int:
    """How many calls are left of a scenario that shows it, once it is small."""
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
    """Every scenario that catches it at a level."""
    for scenario in scenarios:
        played = bench.play(scenario, scenario.steps, level)
        if is_caught(broker, played):
            yield Caught(level, scenario.id, played.calls)
