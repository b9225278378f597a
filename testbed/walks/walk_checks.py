"""Finds the conditions that walks leave uncovered, and the reads that no real store answers."""

from collections.abc import Iterable
from dataclasses import replace
from random import Random

from malachi_model.checker.calls.environment import ReadEffect
from malachi_model.checker.conform.frontend.scenarios.random_values import Walker
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.spec.replies import Records
from testbed.checkouts import ROOT
from testbed.walks.conditions import OF_FRONTEND, places_in, watching
from testbed.walks.walk_draft import Coverage, Draft, MadeCall

UNCOVERED = ROOT / "tests" / "data" / "uncovered_by_scenarios.json"


def reads_below_a_copy(call: MadeCall) -> bool:
    """Return whether a store answered a read with records that begin above the offset asked for.

    That happens once a segment id is registered again with a lower start. The simulated store then
    answers with the old copy, but a real one refuses (RDG-35), so no frontend has to expect it.
    """
    return any(
        isinstance(each.effect, ReadEffect)
        and isinstance(each.answer, Records)
        and any((first.offset or 0) > each.effect.offset for first in each.answer.records[:1])
        for each in call.did.exchanges
    )


def without_reads_below_a_copy(walk: Scenario) -> Scenario:
    """Return a walk without the calls for which `reads_below_a_copy` holds."""
    draft = Draft(Random(0), walk.backend, [], Coverage())  # noqa: S311 - nothing is drawn
    for step in walk.steps:
        draft.add_step(step)
    unreal = {call.steps - 1 for call in draft.calls if reads_below_a_copy(call)}
    return replace(walk, steps=tuple(it for at, it in enumerate(walk.steps) if at not in unreal))


def one_sided_conditions(scenarios: Iterable[Scenario]) -> list[str]:
    """Return the places in a frontend's code that are not reached, or come out in one way only."""
    seen: dict[str, set[object]] = {place: set() for place in places_in(OF_FRONTEND)}
    with watching(OF_FRONTEND, has_circumstances=False) as visits:
        for scenario in scenarios:
            walker = Walker(Random(0), scenario.backend)  # noqa: S311 - it draws nothing
            for step in scenario.steps:
                walker.add_step(step)
        for visit in visits:
            for place in visit.outcomes.keys() & seen.keys():
                seen[place] |= visit.outcomes[place]
    return sorted(place for place, outcomes in seen.items() if len(outcomes) <= 1)
