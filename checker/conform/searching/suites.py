"""`conform run --exhaustive machine`: the scenarios for each different call of some searches."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.scenarios.exhaustive import (
    Exhaustive,
    LeftOut,
    NamedCall,
    short_hash,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.searching.process import Call
from malachi_model.checker.conform.searching.search import AdapterSearch, Result, Setup
from malachi_model.checker.conform.searching.selection import select
from malachi_model.checker.conform.searching.strict import BACKEND, Scenarios
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.rules.rules import Profile
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Failed, Untested

ABOUT = "calls that a search of the machine has made"


def suite_of(
    name: str, adapter: AdapterSpec, limits: Limits, profiles: Collection[Profile]
) -> Exhaustive:
    """Search `machine` or one budget with an adapter, past every violation. Raises CommandError."""
    selection, repairs = select(Setup(adapter, limits), [name]), adapter.declared.of_machine
    releases = {it.scope.machine.release for it in selection.budgets if it.scope.machine}
    today = selection.setup.adapter.today
    if releases != {today.release if today else None} or (
        name.partition(":")[0].endswith("-repaired") and not repairs
    ):
        raise CommandError(f"{name} has its own protocol: choose it with --protocol instead")
    with AdapterSearch(selection.setup) as engine:
        results = []
        for budget in selection.budgets:
            METER.show(f"searching {budget.scope.name}")
            results.append(engine.search(budget._replace(excused="everything")))
        calls = [it.call for frontend in engine.frontends.values() for it in frontend.made]
        calls += (it for frontend in engine.frontends.values() for it in frontend.failed)
        doubts = [*_gaps(results)]
        # The scenarios show what is wrong with a call. A doubt only means that there are others.
        doubts += (
            Untested(f"other calls of {name}", f"{it.name}: {it.reason}", is_optional=True)
            for it in engine.doubts()
        )
    maker = Scenarios(engine.process, frozenset({*repairs, *engine.fixed.around.changes}))
    reasons = dict(_left_out(calls, maker, profiles))
    needed = {it for call in calls if call not in reasons for it in call.history()}
    scenarios = [
        Scenario(f"local-{name}-{number}", BACKEND, tuple(step for _, step in run), about=ABOUT)
        for number, run in enumerate(maker.covering([it for it in calls if it in needed]), 1)
    ]
    left_out = (LeftOut(NamedCall(it.op, str(it.number)), why) for it, why in reasons.items())
    hashed = short_hash(" ".join(sorted(f"{it.op} {it.args}" for it in calls)))
    return Exhaustive(name, hashed, len(calls), tuple(scenarios), tuple(left_out), tuple(doubts))


def _gaps(results: list[Result]) -> Iterator[Untested]:
    for result in results:
        name, item = f"the rest of {result.budget.scope.name}", result.item
        if isinstance(item, Failed):
            yield Untested(name, f"{item.name}: {item.reason}")
        elif isinstance(item, Untested) and item.kind != "hidden state":  # `doubts` has that
            yield replace(item, name=name, reason=f"{item.name}: {item.reason}")


def _left_out(
    calls: list[Call], maker: Scenarios, profiles: Collection[Profile]
) -> Iterator[tuple[Call, str]]:
    unsendable: set[Call | None] = set()
    for call in calls:  # each comes after the one before it
        if call.before in unsendable or maker.step_of(call) is None:
            unsendable.add(call)
            yield call, "the adapter takes views as logs, and a scenario cannot build this one"
        elif WIRE_OPERATIONS[call.op].profile not in profiles:
            yield call, "its profile is not asked for"
