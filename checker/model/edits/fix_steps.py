"""Compares a step of the advised order with the step before it, for the record."""

import ast
import re
from collections.abc import Sequence
from dataclasses import replace

from malachi_model.checker.model.edits.fix_watcher import try_guided_runs
from malachi_model.checker.model.malachi.bugs.plan import FIX_ORDER, FixStep
from malachi_model.checker.model.malachi.bugs.repair_order import LISTED
from malachi_model.checker.model.malachi.fixes.fix_check import (
    CASES,
    Comparison,
    closed_cases,
    planned_rules,
    script_named,
)
from malachi_model.checker.model.malachi.fixes.fix_results import (
    ChangeSet,
    FixResult,
    Harm,
    name_of,
    recorded,
)
from malachi_model.checker.model.malachi.fixes.paired_runs import HarmPlayer
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.model.malachi.scopes.naming import name_of_run
from malachi_model.checker.search.report import collector_paused
from malachi_model.checker.support.checkouts import MACHINE
from malachi_model.checker.versions.definitions import form_of, hash_of_text, parse_stripped
from malachi_model.checker.versions.recorded_rules import TARGET, current_sources
from malachi_model.reference.repair_table import REPAIRS

RANDOM_RUNS = 200
GUIDED_RUNS = 800
SEEDS_OF_A_STEP = 10_000
"""Each step has seeds of its own, so that the order as a whole meets more runs."""


def guided_runs_for(step: FixStep) -> int:
    """Return how many guided runs a step gets: only the first steps get any."""
    return GUIDED_RUNS if step.number <= LISTED["guided_steps"] else 0


def comparison_of(step: FixStep) -> Comparison:
    """Return a new comparison of the rules before and after a step."""
    return Comparison(planned_rules(step.before), planned_rules(step.after))


def compare_step(step: FixStep, stored_runs: Sequence[str]) -> FixResult:
    """Run all trials on a step. It keeps its recorded seeds, even if its number has changed."""
    comparison, old = comparison_of(step), recorded().results.get(step.after)
    seed = old.first_seed if old else step.number * SEEDS_OF_A_STEP
    with collector_paused():
        prefixes = comparison.try_prefixes((*CASES.values(), *stored_runs))
        comparison.try_short_runs()
        comparison.try_random_runs(RANDOM_RUNS, seed)
        if guided_runs := guided_runs_for(step):
            try_guided_runs(comparison, guided_runs, seed + RANDOM_RUNS)
        harms = {}
        for harm in Harm:
            # `check` excuses only a step's own example. Another one would leave the old run
            # stored without an excuse, and so fail everybody who has made that step.
            if old and harm in old.harms and _makes_worse(step, old.harms[harm], harm):
                harms[harm] = old.harms[harm]
            elif runs := [run for run in comparison.worse if run.harm is harm]:
                shortest = min(runs, key=lambda run: len(run.player.played))
                harms[harm] = name_of_run(comparison.shrink(shortest), ())
    return FixResult(
        _closed_by(comparison),
        harms,
        tuple(harm for harm in Harm if harm in comparison.costs),
        RANDOM_RUNS,
        guided_runs,
        prefixes,
        len(comparison.worse),
        seed,
        rules_hash(step),
    )


def _closed_by(comparison: Comparison) -> tuple[str, ...]:
    """Return the closed cases in an order that does not depend on the ranks of their bugs."""
    return tuple(sorted(closed_cases(comparison.after)))


def _makes_worse(step: FixStep, run: str, harm: Harm) -> bool:
    comparison = comparison_of(step)
    comparison.try_script(script_named(run))
    return any(worse.harm is harm for worse in comparison.worse)


def replay_step(step: FixStep, result: FixResult, stored_runs: Sequence[str]) -> FixResult:
    """Return a step's result with what the cases and the stored runs show now."""
    comparison = comparison_of(step)
    found: dict[Harm, str] = {}
    for name in dict.fromkeys((*result.harms.values(), *stored_runs)):
        comparison.try_script(script_named(name))
        if comparison.worse:
            found.setdefault(comparison.worse.pop().harm, name)
    # The step's own comparison had only the prefixes of the runs that were recorded by then.
    comparison.try_prefixes(name for name in stored_runs if name not in recorded().harmful_runs)
    for run in comparison.worse:
        found.setdefault(run.harm, name_of_run(script_of(run.player), ()))
    harms = {harm: found[harm] for harm in Harm if harm in found}
    worse_runs = max(result.worse_runs, len(harms))
    return replace(result, closes=_closed_by(comparison), harms=harms, worse_runs=worse_runs)


def step_that_ends(step: FixStep, run: str) -> FixStep | None:
    """Return the first later step after which a run is no worse than it was before `step`."""
    for later in FIX_ORDER[step.number :]:
        comparison = Comparison(planned_rules(step.before), planned_rules(later.after))
        comparison.try_script(script_named(run))
        if not comparison.worse:
            return later
    return None


def forbids_part(step: FixStep, part: ChangeSet, run: str) -> bool:
    """Return whether a part of a step does harm in a run that neither all nor none of it does."""
    player = HarmPlayer(script_named(run), planned_rules(step.before | part)).play_script()
    added = Comparison(planned_rules(step.before), player.rules).added_to(player)
    return bool(added & Comparison(planned_rules(step.after), player.rules).added_to(player))


def is_current(step: FixStep, result: FixResult) -> bool:
    """Return whether a result is for the present rules and fixes, and has all its runs."""
    has_all_runs = (result.random_runs, result.guided_runs) == (RANDOM_RUNS, guided_runs_for(step))
    return has_all_runs and result.rules_hash == rules_hash(step)


def rules_hash(step: FixStep) -> str:
    """Hash the code of Malachi's rules and fixes for a step, without its comments.

    A function that cites only later repairs is left out, so editing it outdates no earlier step.
    """
    in_force = planned_rules(step.after).repairs
    later = {repair.rule_id for repair in REPAIRS.values() if repair.name not in in_force}
    unused_folders = TARGET, MACHINE.removeprefix("reference/"), "releases/"
    sources = [
        text.decode()
        for path, text in current_sources().items()
        if not path.startswith(unused_folders)
    ]
    forms = [name_of(step.before), step.name]
    for source in sources:
        unused = {node.lineno for node in ast.parse(source).body if _cites_only(node, later)}
        code = parse_stripped(source, is_typed=False).body
        forms += (form_of(node) for node in code if node.lineno not in unused)
    return hash_of_text("\n".join(forms))


def _cites_only(node: ast.stmt, rule_ids: set[str]) -> bool:
    docstring = ast.get_docstring(node) if isinstance(node, ast.FunctionDef) else None
    cited = re.match(r"\[(.+?)\]", docstring or "")
    return cited is not None and rule_ids.issuperset(cited[1].split(", "))
