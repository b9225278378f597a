"""Finds the scenario that catches each defective frontend, for `conform list --caught`."""

from collections.abc import Iterable
from dataclasses import dataclass

from malachi_model.checker.conform.frontend.checking.steps import BrokerCall
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fix_for
from malachi_model.checker.conform.frontend.checking.variants import (
    DOCUMENTED,
    DeclaredProtocol,
    LocalFix,
)
from malachi_model.checker.conform.frontend.playing import suite_run
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.stand_ins.defective import FaultyBroker
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import LEVELS, Level, Limits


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
            mismatch = played[name].mismatch
            assert mismatch is not None
            steps = suite_run.shrink_scenario(bench, relevant[name], mismatch, level)
            shrunk = sum(isinstance(step, BrokerCall) for step in steps)
            return CatchingScenario(level, name, calls, shrunk)
    return None


def catching_bench(broker: FaultyBroker) -> Bench:
    """Return a bench for a defective frontend. If it only leaves a bug open, declare the fix."""
    adapter, protocol = broker.adapter(), DOCUMENTED
    if broker.protocol_bug:
        trial = trial_fix_for(broker.protocol_bug)
        fix = LocalFix(broker.protocol_bug, trial.rules or {"bring": trial.bring}, is_demanded=True)
        protocol = DeclaredProtocol(fixes=(fix,))
    return Bench(lambda: InProcess(adapter), Limits(), protocol)
