"""Builds the searchable model of one run, so that it is shown and saved as any scope is.

Reports, case files and the explorer all work on the result of a search. So a failing random run
becomes a model in which each state has only one successor. For example, the script with the steps
"1: f1 produces a0" and "1: goes on, but the batch is lost" has just that path, followed by the
*audit*, the final check. Searching the model then gives an ordinary counterexample.

Users can write such steps too, so this module also finds the steps that make no sense.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial
from itertools import takewhile

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.invariants.in_force import invariants_in_force
from malachi_model.checker.invariants.known_counterexamples import Tolerance
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.model.malachi.cluster.search.checked_model import cluster_model
from malachi_model.checker.model.malachi.cluster.search.ordered import (
    OrderedSpace,
    TaskVerdict,
    parse_step,
)
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import segment_name
from malachi_model.checker.model.malachi.cluster.steps.stepping import Stepper
from malachi_model.checker.model.malachi.random.demands import DemandingVerdictPlayer, demandable
from malachi_model.checker.model.malachi.random.experiments import causes_in
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.rule_invariants import VerdictPlayer
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Model
from malachi_model.reference.vnodes import merged

_CACHE_IGNORES = ("causes_in",)  # the verdict of a single run is never cached


def model_of_run(
    name: str, script: Script, rules: Rules, tolerance: Tolerance, forbidden: frozenset[str]
) -> Model:
    """Return the model of one fixed run, with every invariant that a random run checks.

    `rules` are the protocol's functions, with the repairs that are switched on. `tolerance` pairs
    each known bug with the invariants that a run may violate once it has hit that bug.
    Any known bug may explain the invariants of single rules too, unless it is `forbidden`.
    """
    known_bugs = frozenset(bug for bug, _invariants in tolerance.bugs)
    stepper = Stepper(replace(script.setup, bugs=known_bugs), rules)
    space = OrderedSpace(
        script, stepper, partial(_verdicts_of, script, rules, tolerance, forbidden)
    )
    # Every cluster model checks for harm to clients. A run also checks each rule's own invariants.
    in_force = invariants_in_force(rules.repairs)
    of_rules = {name: all_invariants()[name] for name in sorted(in_force)}
    if script.demands and script.demands not in INVARIANTS:
        of_rules[script.demands] = demandable()[script.demands]
    bounds = script.in_words(faults=0)  # the search adds no fault to those in the steps
    return cluster_model(name, space, space.steps, bounds, tolerance, of_rules)


def _verdicts_of(
    script: Script,
    rules: Rules,
    tolerance: Tolerance,
    forbidden: frozenset[str],
    without: frozenset[str],
) -> list[TaskVerdict]:
    """Play a run, and return its verdicts with the excuses that the experiments confirm."""
    player_type = DemandingVerdictPlayer if script.demands else VerdictPlayer
    new_player = partial(player_type, script, rules, without, tolerance, forbidden)
    player = new_player().play_script()
    if causes := causes_in(player):
        player = new_player()
        player.causes = causes
        player.play_script()
    return player.verdicts


def impossible_steps(
    script: Script, rules: Rules, without: Collection[str], tolerance: Tolerance
) -> Iterator[tuple[str, str]]:
    """Yield each of a script's `steps` whose message or fault cannot happen, with the reason."""
    player = Player(script, rules, without, tolerance)
    for line in script.steps:
        if not player.broken:
            player.play(parse_step(line))
    for step, possible in player.unmet.items():
        listed = ", ".join(map(repr, possible)) or "no fault"
        why = f"this step allows {listed}" if step.faults else "no such message is under way"
        yield str(step), f"{str(step)!r} cannot happen in this run: {why}"


def fatal_damage(script: Script, rules: Rules, tolerance: Tolerance) -> Iterator[tuple[str, str]]:
    """Yield each step that damages a majority of a segment's copies, with a message for the user.

    No protocol can recover from that, so the audit could not require liveness.
    """
    player = Player(script, rules, (), tolerance)
    for line in takewhile(lambda _: not player.broken, script.steps):
        before = player.surroundings.damaged
        player.play(parse_step(line))
        damaged, listed = player.surroundings.damaged, merged(player.control).segments
        newly_damaged = {segment_id for segment_id, _ in damaged - before if segment_id in listed}
        for segment_id in sorted(newly_damaged):
            replicas = listed[segment_id].replica_set
            lost = sum((segment_id, broker) in damaged for broker in replicas)
            if 2 * lost > len(replicas):
                said = f"{line!r} damages most copies of {segment_name(segment_id)}"
                yield line, f"{said}, so liveness is not required: set more `replicas`"
