"""Looks for the harm that a broken rule does: its counterexample ends before a client notices."""

from collections.abc import Collection
from contextlib import suppress
from itertools import product

from malachi_model.checker.invariants.of_harm import INVARIANTS, broken_invariants
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.defects.seeding import Defect, build_skipping
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.parallel.campaign import TRACED, ClusterSampler
from malachi_model.checker.model.scopes.defect_harms import find_harm, why_harmless
from malachi_model.checker.report.common.severity import STAKES, severity_of
from malachi_model.checker.report.malachi.runs.answer_harm import (
    describe_answer,
    describe_last_answer,
    worst_harms,
)
from malachi_model.checker.report.malachi.runs.notation import script_text
from malachi_model.checker.report.malachi.runs.symptoms import NO_HARM
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.search.chosen_invariants import invariant_names_of
from malachi_model.checker.search.contract import call_model_function
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.versions.own_rules import OWN
from malachi_model.reference.repair_table import REPAIRS

MOST_STATES = 20_000
"""How far a scope is searched for the harm."""
SEEDS = range(50)
"""The seeds in whose runs, with and without repairs, the harm of an edit is looked for."""


def describe_rule_harm(scope: Scope, trace: Trace, *, is_edited: bool) -> str:
    """Describe what clients notice of a broken rule, or else what the rule guards against.

    A scope with clients goes on with only the promises checked. If that harms nobody, and an edit
    has broken the rule (`is_edited`), some random runs are played.
    """
    with suppress(ModelError):  # an edited rule may raise in a state that the search has not met
        if scope.script and scope.script.steps:
            harm = _harm_later_in_the_run(scope, scope.script)
        else:
            harm = _harm_elsewhere_in_the_scope(scope) if scope.script else ""
        if harm:
            return harm
        # `simulate` could not show such a run with a user's files of rules.
        if is_edited and not OWN.files and (harm := _harm_in_a_random_run(scope)):
            return harm
    stake = STAKES.get(severity_of(trace.law.clause))
    guard = f" The rule guards against {stake}." if stake else ""
    return NO_HARM + guard


def describe_defect_harm(defect: Defect) -> str:
    """Describe what clients notice of a seeded defect, or return "" if that is not recorded."""
    if why_harmless(defect):
        return "no client notices this defect."
    if (found := find_harm(defect, is_quick=True)) is None:
        return ""
    scope, trace = found
    (_, harm), *_ = worst_harms(defect.put_into(scope), trace)
    return f"in a run with clients, {harm} (malachi-model defects {defect.name} --harm)."


def _harm_elsewhere_in_the_scope(scope: Scope) -> str:
    """Describe the first promise that breaks in a scope if nothing else is checked; or ""."""
    model = build_skipping(scope.build, invariant_names_of(scope.build()).difference(INVARIANTS))
    if (trace := search(model, max_states=MOST_STATES).trace) is None:
        return ""
    return f"in a longer run of {scope.name}, {describe_last_answer(model, trace)}."


def _harm_later_in_the_run(scope: Scope, run: Script) -> str:
    """Describe the first promise that breaks in the rest of a run, or in its audit; or ""."""
    rule = scope.build().steps[0].rule
    assert isinstance(rule, JudgedRule), "a run is a model of the cluster"
    rules = rule.space.stepper.rules
    sampler = ClusterSampler(parse_name(scope.name).repairs, run.callers)
    player = Player(run, rules, {*OF_REPAIRS, *scope.without}, sampler.tolerance)
    call_model_function(f"going on with the run in {scope.name}", player.play_script)
    player = sampler.at_new_violation(player)
    if not (harm := _broken_promise(player, player.broken)):
        return ""
    if player.is_audited:
        act = script_text(player.current.partition(": ")[2])
        return f"in the final check after this run, {harm} ({act})."
    number, step = len(player.played), player.played[-1].step
    act = f" ({script_text(step.line.replace(' at once', ''))})" if step.line else ""
    return f"if the run goes on to step {number}{act}, {harm}."


def _harm_in_a_random_run(scope: Scope) -> str:
    """Describe the first of some random runs that breaks a promise, with its command; or ""."""
    protocols = {"": ClusterSampler(frozenset()), " --repaired": ClusterSampler(frozenset(REPAIRS))}
    if scope.script and scope.script.release:
        callers = scope.script.callers
        protocols = {f" --protocol {callers}": ClusterSampler(frozenset(), callers)}
    # Leave out the multiples of `TRACED`: their runs check the rules too.
    seeds = (each for each in SEEDS if each % TRACED)  # the others end at the broken rule
    for seed, (option, protocol) in product(seeds, protocols.items()):
        player = protocol.at_new_violation(protocol.play(seed))
        if harm := _broken_promise(player, player.broken):
            command = f"malachi-model simulate{option} --seed {seed} --runs 1"
            return f"in a random run, {harm} ({command})."
    return ""


def _broken_promise(player: Player, invariants: Collection[str]) -> str:
    """Describe how a player's last step breaks a promise among `invariants`;
    "" if none is a promise.
    """
    for invariant in (each for each in INVARIANTS if each in invariants):
        answer = next(each for each in player.answers if invariant in broken_invariants([each]))
        return describe_answer(answer, invariant)
    return ""
