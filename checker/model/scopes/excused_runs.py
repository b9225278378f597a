"""Finds a run of a script or an open search that a known hole excuses, although an edit harms it.

A search lets a violation pass if the detector of a hole has fired in its run. After an edit, these
runs go through the experiments of `sampling/experiments.py`, if there are more of them than before.
"""

from collections import deque
from collections.abc import Iterator
from itertools import islice

from malachi_model.checker.model.calls.rules import Rules
from malachi_model.checker.model.cluster.judging import JudgedRule
from malachi_model.checker.model.cluster.settings import Script
from malachi_model.checker.model.cluster.space import Doing, Move, Space, State
from malachi_model.checker.model.invariants.known_findings import Tolerance
from malachi_model.checker.model.sampling.experiments import (
    excused_in,
    unexcused_in,
    wrongly_excused,
)
from malachi_model.checker.model.sampling.paths import script_of_tasks
from malachi_model.checker.model.sampling.player import Player
from malachi_model.checker.model.sampling.shrinking import PathShrinker, script_of
from malachi_model.checker.model.scopes import naming
from malachi_model.checker.model.scopes.building import tolerance_for
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import scope_with
from malachi_model.checker.support.processes import REQUEST

MOST_RUNS = 2_000
"""How many of a scope's excused runs are tried, the shortest first."""


def wrongly_excused_run(scope: Scope) -> Scope | None:
    """Return a shrunk run of a scope that is wrongly excused, as a scope of one run; or None."""
    world = naming.settings_named(scope.name)
    if world is None or world.script is None or world.script.steps:
        return None
    rule = scope.build().steps[0].rule
    if not isinstance(rule, JudgedRule):
        return None
    repairs = naming.parse_name(scope.name).repairs
    for tasks in islice(_harmful_paths(rule.space), MOST_RUNS):
        if REQUEST.is_made:
            break
        run = script_of_tasks(world.script, rule.space.stepper.rules, tasks)
        if run and (shrunk := _shrunk_if_wrongly_excused(run, repairs)):
            about = f"a run of {scope.name} that no known hole explains, shrunk"
            return scope_with(naming.name_of_run(shrunk, repairs), about)
    return None


def _harmful_paths(space: Space) -> Iterator[list[Doing]]:
    """Yield the tasks of a shortest path to each transition that breaks an invariant."""
    arrivals: dict[State, tuple[State, Move] | None] = {space.first: None}
    waiting = deque(arrivals)
    while waiting:
        state = waiting.popleft()
        for move in space.moves(state):
            if move[1] not in arrivals:
                arrivals[move[1]] = state, move
                waiting.append(move[1])
            if move[2].broken:
                path = [(state, move)]
                while earlier := arrivals[path[-1][0]]:
                    path.append(earlier)
                yield [task for each in reversed(path) for task in space.tasks_of_move(*each)]


def _shrunk_if_wrongly_excused(run: Script, repairs: frozenset[str]) -> Script | None:
    rules, tolerance = _rules_and_tolerance(naming.name_of_run(run, repairs), run)

    def is_wrongly_excused(player: Player) -> bool:
        return bool(wrongly_excused(excused_in(player, tolerance)))

    failed = Player(run, rules).play_script()
    if not is_wrongly_excused(failed):
        return None
    shrinker = PathShrinker(failed, lambda it: Player(it, rules), is_wrongly_excused)
    return script_of(shrinker.shrink())


def unexcused_invariants(scope: Scope) -> frozenset[str]:
    """Return the invariants that a scope of one run breaks although a known hole is open."""
    if not (scope.script and scope.script.steps):
        return frozenset()
    return unexcused_in(scope.script, *_rules_and_tolerance(scope.name, scope.script))


def _rules_and_tolerance(name: str, run: Script) -> tuple[Rules, Tolerance]:
    rules, holes = naming.rules_of(name), naming.tolerated_findings(name)
    return rules, tolerance_for(holes, rules, is_today=run.callers == "today")
