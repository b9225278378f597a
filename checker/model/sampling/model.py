"""Builds the searchable model of one run, so that it is shown and saved as any scope is."""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.checker.model.calls.rules import Rules
from malachi_model.checker.model.cluster.judging import cluster_model
from malachi_model.checker.model.cluster.ordered import OrderedSpace, parse_step
from malachi_model.checker.model.cluster.settings import Script
from malachi_model.checker.model.cluster.stepping import Stepper
from malachi_model.checker.model.invariants.bindings import all_invariants
from malachi_model.checker.model.invariants.known_findings import Tolerance
from malachi_model.checker.model.sampling.player import Player
from malachi_model.checker.model.sampling.rule_invariants import first_violation, laws_in_force
from malachi_model.checker.search.model import Model


def model_of_run(name: str, script: Script, rules: Rules, tolerance: Tolerance) -> Model:
    """Return the model of one fixed run, with every invariant that a random run checks."""
    stepper = Stepper(replace(script.setup, holes=frozenset(dict(tolerance.holes))), rules)
    space = OrderedSpace(script, stepper)
    space.add_violations(*first_violation(script, rules))
    others = {each: all_invariants()[each] for each in sorted(laws_in_force(rules.repairs))}
    return cluster_model(name, space, space.steps, script.in_words(0), tolerance, others)


def impossible_steps(script: Script, rules: Rules) -> Iterator[tuple[str, str]]:
    """Yield each of a script's `steps` whose message or fault cannot happen, with the reason."""
    player = Player(script, rules)
    for line in script.steps:
        if not player.broken:
            player.play(parse_step(line))
    for step, possible in player.unmet.items():
        listed = ", ".join(map(repr, possible)) or "no fault"
        why = f"this step can meet {listed}" if step.faults else "no such message is under way"
        yield str(step), f"{str(step)!r} does not come about: {why}"
