"""Tells a request that is stuck from one that only needs more ticks than its scope lists.

For example, retention removes a segment while a consumer reads it. The frontend would try again at
its next tick, but the run has used up the ticks that the scope lists. The search takes that for a
request that never gets a reply. So that run is continued in the simulator, with more ticks. If the
request then succeeds, the scope is undecided, and the report shows the run for the user to judge.
"""

from contextlib import suppress
from dataclasses import replace

from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import GoalReport, Report
from malachi_model.checker.support.errors import FailedRun
from malachi_model.checker.support.rule_errors import blaming_rules
from malachi_model.extensions.target.model.playing.player import Player, ViolationError
from malachi_model.extensions.target.model.scopes.history_variables import history_variables_of
from malachi_model.extensions.target.model.scopes.plain_scope import TargetScope
from malachi_model.extensions.target.model.scopes.scope_lines import any_matches
from malachi_model.extensions.target.model.scopes.scope_runs import run_of
from malachi_model.extensions.target.model.simulator.actions import Deliver, Drop, Fire

_CACHE_IGNORES = ("blaming_rules",)  # it only describes an error, which is never cached

RETRY_GOAL = (
    "a tick is left for each retry that `must_succeed` needs (to allow retries, use"
    " `service_samples` in its place)"
)
MOST_STEPS = 5_000
"""After so many steps, a request that still waits is taken to wait for ever."""


def excusing_missing_ticks(scope: TargetScope, model: Model, report: Report) -> Report:
    """Return the report, with a missed goal in place of a counterexample that only lacks a tick."""
    trace = report.trace
    # In a run that comes to rest, the cycle begins after the last move.
    if trace is None or trace.loop != len(trace.moves):
        return report
    labels = (*(move.label for move in trace.moves), "then all nodes keep ticking")
    with blaming_rules(lambda: FailedRun(model.name, labels)):
        if not _succeeds_with_more_ticks(scope, run_of(model, trace).player):
            return report
    invariants = (
        replace(invariant, verdict="unfinished") if invariant == trace.law else invariant
        for invariant in report.laws
    )
    goals = (*report.goals, GoalReport(RETRY_GOAL, reached=False))
    return replace(report, trace=None, stuck=trace, laws=tuple(invariants), goals=goals)


def _succeeds_with_more_ticks(scope: TargetScope, player: Player) -> bool:
    """Continue a run until each request has a reply, and say whether all have succeeded."""
    network, calls = player.network, player.truth.calls
    dead = frozenset(broker for broker in scope.layout.brokers if broker in network.dead)
    running = [node for node in network.nodes if node not in network.stopped]
    last_step = len(player.played) + MOST_STEPS
    with suppress(ViolationError):
        while len(player.played) < last_step and any(
            call.result is None for call in calls.values()
        ):
            if network.in_flight:
                oldest = next(iter(network.in_flight))
                is_lost = any_matches(scope.wiring.lost, oldest.sender, oldest.to, oldest.kind)
                player.do(Drop(oldest) if is_lost else Deliver(oldest))
            else:
                for node in running:
                    player.do(Fire(node, dead))
    return (
        not player.violations
        and scope.checker.unserved(*history_variables_of(player.truth)) is None
    )
