"""Collects what the recorded results say about each invariant in each protocol.

The results of searches and proofs are read from their records. The short scripts of known bugs and
the first random runs of `check` have no record of their own, and are played here.
"""

import shlex
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

from malachi_model.checker.commands.core.shared.protocols import (
    DOCUMENTED,
    REPAIRED,
    TARGET,
    TODAY,
    protocol_of,
)
from malachi_model.checker.model.malachi.bugs.bugs import BUGS, bug_name_of
from malachi_model.checker.model.malachi.bugs.today import STATUSES
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.seeding import build_skipping
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of
from malachi_model.checker.model.malachi.invariants.run_checker import invariants_of_rules
from malachi_model.checker.model.malachi.random.rule_invariants import invariants_in_force
from malachi_model.checker.model.malachi.scopes.naming import with_repairs
from malachi_model.checker.model.parallel.campaign import TRACED, ClusterSampler
from malachi_model.checker.model.scopes.counts import recorded_counts
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.model.target.invariants.statements import INVARIANTS as OF_TARGET
from malachi_model.checker.prove.target.last_proof import LastProof
from malachi_model.checker.search.explore import search

RUNS = 50
"""So many random runs of each protocol count as a sample. The default check plays more."""
REPORT_OF_PROOF = Path(__file__).parents[2] / "golden/prove.txt"
REPAIRED_IS_PROVED = "PASS: it is proved that acknowledged records are kept (repaired protocol"


@dataclass
class Evidence:
    """The results for one invariant in one protocol."""

    violations: dict[str, str] = field(default_factory=dict)
    """The known bugs that violate it, each with the command that shows the run."""
    suspects: set[str] = field(default_factory=set)
    """The known bugs that may violate it."""
    scopes: list[str] = field(default_factory=list)
    """The exhaustive searches in which it applied."""
    is_sampled: bool = False
    is_replaced: bool = False
    """Whether it describes a documented rule that this protocol changes on purpose."""


def collect():
    """Return the evidence by (protocol, invariant)."""
    evidence = defaultdict(Evidence)
    add_counterexamples(evidence)
    add_scripts(evidence)
    add_searches(evidence)
    for protocol in (DOCUMENTED, TODAY, REPAIRED):
        add_exceptions(evidence, protocol)
    # The scopes of the documented protocol check all that its random runs do.
    for protocol in (TODAY, REPAIRED):
        add_random_runs(evidence, protocol)
    add_random_runs_of_target(evidence)
    return evidence


def proved_protocols():
    """Return the protocols whose proof is on record as passed."""
    is_proved = {
        REPAIRED: REPAIRED_IS_PROVED in REPORT_OF_PROOF.read_text("utf-8"),
        TARGET: not LastProof().edited,
    }
    return {protocol for protocol in is_proved if is_proved[protocol]}


def add_counterexamples(evidence):
    """Add the catalogue, apart from the runs that break an assumption which Malachi keeps."""
    for run in sorted(COUNTEREXAMPLES, key=lambda run: run.mode != "raft"):
        if bug := bug_name_of(run.name):
            found = evidence[protocol_of(scope_named(run.scope)), run.invariant]
            found.violations.setdefault(bug, f"explain {run.name}")
            if run.name not in STATUSES or STATUSES[run.name].is_reachable:
                evidence[TODAY, run.invariant].suspects.add(bug)


def scripts_of_bugs():
    """Yield (bug, scope) for each script that was written to show one bug."""
    for status in STATUSES.values():
        if status.scope and status.is_reachable:
            yield bug_name_of(status.counterexample), status.scope
    for bug in BUGS.values():
        for script in bug.scripts:
            yield bug.name, f"{script}:callers=today"
        if bug.deviating_run:
            yield from cases_of(bug).items()
        if bug.model_run:
            yield bug.name, bug.model_run
            yield bug.name, with_repairs(bug.model_run, REPAIRED.repairs)


def add_scripts(evidence):
    """Add each invariant that a bug's script violates, also behind its first violation."""
    for bug, name in scripts_of_bugs():
        scope = scope_named(name)
        skipped = []
        while True:
            report = search(build_skipping(scope.build, skipped))
            command = " --without ".join([f"check {shlex.quote(name)}", *skipped])
            broken = [each.name for each in report.laws if each.verdict == "broken"]
            tolerated = [each.name for each in report.laws if bug in each.but_for]
            for invariant in (*broken, *tolerated):
                evidence[protocol_of(scope), invariant].violations.setdefault(bug, command)
            if not broken:
                break
            skipped += broken


def add_searches(evidence):
    """Add the counts that `check --record` has written."""
    for name, invariants in sorted(recorded_counts().items()):
        scope = scope_named(name)
        protocol = protocol_of(scope)
        is_representative = scope.mode != "authoritative" and not scope.is_one_run
        for invariant, counts in invariants.items():
            found = evidence[protocol, invariant]
            for cause in counts.counterexamples:
                found.violations.setdefault(bug_name_of(cause), f"check -v {name}")
            if is_representative and "0" not in {counts.judged, counts.met}:
                found.scopes.append(name)


def add_exceptions(evidence, protocol):
    """Add the invariants that `check` leaves out for a protocol, or lets its bugs violate."""
    sampler = protocol.sampler()
    for invariant in invariants_of_rules() - invariants_in_force(sampler.rules.repairs):
        evidence[protocol, invariant].is_replaced = True
    for bug, invariants in sampler.tolerance.bugs:
        for invariant in invariants:
            evidence[protocol, invariant].suspects.add(bug)


class CountingSampler(ClusterSampler):
    """Its players note in `met` the invariants of the rules whose precondition they meet."""

    def new_player(self, seed, script):
        """Return the player for a seed whose run checks those invariants."""
        player = super().new_player(seed, script)
        player.met = player._checker.met = set()  # noqa: SLF001 - only this table asks
        return player


def add_random_runs(evidence, protocol):
    """Add those of the first random runs that check the invariants of the rules."""
    sampler = CountingSampler(frozenset(protocol.repairs), protocol.callers)
    for seed in range(0, RUNS, TRACED):
        player = sampler.play(seed)
        assert not sampler.new_violations(player), f"seed {seed} of {protocol.name} fails"
        for invariant in player.met - player.doubted:
            evidence[protocol, invariant].is_sampled = True
        for invariant in player.doubted:
            evidence[protocol, invariant].suspects |= player.history.holes or {"a known bug"}


def add_random_runs_of_target(evidence):
    """Add the first random runs, which check every invariant if they require liveness."""
    tally = TARGET.sampler().sample(range(RUNS), None).play()
    assert tally.failing is None, f"seed {tally.failing} of the target fails"
    for invariant in OF_TARGET:
        evidence[TARGET, invariant].is_sampled = tally.served > 0
