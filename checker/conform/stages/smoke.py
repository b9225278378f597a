"""The first calls of an adapter, which `conform smoke` makes."""

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.mismatches import summarise
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall
from malachi_model.checker.conform.frontend.playing.bench import Bench, PlayResult
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenario
from malachi_model.checker.conform.stages.adapter_start import read_welcome
from malachi_model.checker.support.output import say
from malachi_model.checker.support.verdicts import Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import printable

FIRST = frozenset({"open", "create_topic"})
"""The calls that `conform smoke` makes to see whether an adapter speaks the protocol."""


def try_first_calls(adapter: AdapterSpec, bench: Bench) -> Item:
    """Greet an adapter and make the first calls. Raises StartError or WelcomeError."""
    name = "the first calls"
    welcome = read_welcome(adapter, bench)
    count = len(welcome.ops & OPERATIONS.keys())
    say(printable(f"{welcome.implementation}: {count} of {len(OPERATIONS)} calls"))
    if missing := sorted(FIRST - welcome.ops):
        return Untested(name, f"the adapter's welcome does not list {', '.join(missing)} in `ops`")
    played = run_smoke_test(bench)
    if played.mismatch is None:
        return Passed(name, played.calls, "call")
    if played.mismatch.outcome == "inconclusive":
        return Untested(name, played.mismatch.text)
    for line in played.mismatch.lines():
        say(printable(line))
    return Failed(name, summarise(played.mismatch))


def run_smoke_test(bench: Bench) -> PlayResult:
    """Run the smoke test: open a frontend and create a topic. Only the replies are checked."""
    name = "core-a-topic-is-created-with-one-range"
    scenario = shipped_scenario(name)
    first = tuple(
        step for step in scenario.steps if isinstance(step, BrokerCall) and step.op in FIRST
    )
    return bench.play(scenario, first, "L1")
