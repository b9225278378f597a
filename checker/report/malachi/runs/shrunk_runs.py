"""Shrinks a counterexample of the cluster to a run that `check` replays by its name."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from malachi_model.checker.invariants.run_checker import invariants_of_rules
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.cluster.search.model import tasks_in
from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.defects.seeding import build_skipping
from malachi_model.checker.model.malachi.random.paths import script_of_trace, transitions_of
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.model.malachi.random.shrinking import (
    PathShrinker,
    has_audit_acts,
    script_of,
)
from malachi_model.checker.model.malachi.scopes.naming import name_of_run, rules_of
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.checker.model.scopes.scopes import scope_with
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.search.contract import call_model_function
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.errors import ModelError


def shrunk_counterexample(scope: Scope, trace: Trace) -> tuple[Scope, Trace] | None:
    """Return a scope of one shorter run that breaks the same invariant, and its counterexample.

    The new scope's `without` also has the invariants that the run breaks before that one.

    None if there is none: the scope has no script, a known bug excuses the run outside its scope,
    or an edited rule raises on the way.
    """
    if scope.script is None:
        return None
    with suppress(ModelError):
        if run := script_of_trace(scope.script, scope.build(), trace):
            shrink = partial(_shrunk_script, scope, run, trace.law.name)
            smaller = call_model_function(f"shrinking the run in {scope.name}", shrink)
            return _confirmed(scope, trace, smaller) if isinstance(smaller, Script) else None
    return None


def _shrunk_script(scope: Scope, run: Script, invariant: str) -> Script | None:
    """Return a small run that breaks `invariant`; None if `run` itself does not."""
    repairs = parse_name(scope.name).repairs
    rules, protocol = rules_of(name_of_run(run, repairs)), ClusterSampler(repairs, run.callers)
    # Only a traced player checks the invariants of single rules, beside the promises to clients.
    kind = TracedPlayer if invariant in invariants_of_rules() else Player
    new_player = partial(kind, rules=rules, without=scope.without, tolerance=protocol.tolerance)

    failed = _played(run, new_player)
    # For a larger scope, the report looks for the harm in all of that scope.
    keeps_harm = scope.is_one_run and protocol.harms_a_client(failed)

    def fails(player: Player) -> bool:
        if invariant not in player.broken.union(it.invariant for it in player.excused):
            return False
        if invariant not in protocol.new_violations(player):
            return False
        return not keeps_harm or protocol.harms_a_client(player)

    def fails_before_audit(player: Player) -> bool:
        if player.broken and player.is_audited:
            return False
        return fails(player) and not protocol.at_new_violation(player).is_audited

    if not fails(failed):
        return None
    # A few steps say more than the final audit, unless they need all of its recovery.
    failed = PathShrinker(failed, new_player, fails_before_audit).shrink()
    if has_audit_acts(failed):
        failed = PathShrinker(failed, new_player, fails).shrink()
    return script_of(failed)


def _played(run: Script, new_player: Callable[[Script], Player]) -> Player:
    """Return a player after the steps of a run, or after the first that breaks an invariant."""
    player = new_player(run)
    for line in run.steps:
        if not player.broken:
            player.play(parse_step(line))
    return player


def _confirmed(scope: Scope, trace: Trace, run: Script) -> tuple[Scope, Trace] | None:
    """Search a run under its name, as its command does; return it if it is shorter than `trace`."""
    own = scope_with(name_of_run(run, parse_name(scope.name).repairs), "a shrunk counterexample")
    if own is None:
        return None
    build, without = own.build, scope.without
    # Switch off each other invariant that fails first, until the run ends at the wanted one.
    while True:
        own = replace(own, build=partial(build_skipping, build, without), without=without)
        if (found := search(own.build()).trace) is None:
            return None
        if found.law.name == trace.law.name:
            break
        without += (found.law.name,)  # a run checks more invariants than most scopes
    is_shorter = _length(own, found) < _length(scope, trace)
    return (own, found) if is_shorter or len(found.moves) < len(trace.moves) else None


def _length(scope: Scope, trace: Trace) -> int:
    """Return the number of acts and messages in a counterexample, with those of its audit."""
    return sum(1 for each in transitions_of(scope.build(), trace) for _ in tasks_in(*each))
