"""A file whose rules only call `original` changes no verdict and no count."""

from dataclasses import replace
from functools import cache
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from malachi_model.checker.check.searching import job_of, recorded_states
from malachi_model.checker.check.selected_scopes import scopes_named, with_protocol
from malachi_model.checker.model.parallel.campaign import Tally
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.overrides.replacing import ALL_RULES
from malachi_model.checker.overrides.rule_files import RuleFiles
from malachi_model.checker.protocols.protocols import DOCUMENTED, REPAIRED, TODAY
from malachi_model.checker.report.searches.search_json import as_json
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.report import with_evidence
from malachi_model.checker.versions.evidence import gathering
from tests.support.harness.sharing import shared

PROTOCOLS = {protocol.name: protocol for protocol in (DOCUMENTED, TODAY, REPAIRED)}
FURTHER = {"documented": ("read-empty-raft", "read-remade")}
"""No default scope calls `expirable` or `remake`."""
SEEDS = range(1, 41)
TRIED = 3
"""A rule alone is tried in so many of the smallest scopes that call it, and in as many runs."""


@cache
def file_of(*rules):
    with TemporaryDirectory() as folder:
        path = Path(folder, "same.py")
        text = (f"def {rule}(original, *given):\n    return original(*given)\n" for rule in rules)
        path.write_text("".join(text), "utf-8")
        return RuleFiles(TriedChange([path]).experiment)


@cache
def scopes_of(protocol):
    scopes = with_protocol(PROTOCOLS[protocol], scopes_named((), Level.QUICK), ())
    if protocol in FURTHER:
        scopes += scopes_named(FURTHER[protocol], Level.QUICK)
    return {scope.name: scope for scope in sorted(scopes, key=recorded_states)}


def result_of(protocol, task):
    """Search the scope of this name, or play this seed. Return the result, and what was called."""
    if isinstance(task, int):
        tally, sampler = Tally(), PROTOCOLS[protocol].sampler()
        with gathering() as evidence:
            sampler.count_run(task, tally)
            player = sampler.play(task)
        causes = [run.causes for run in tally.excused.values()]
        return (replace(tally, excused={}), causes, player.variables, player.answers), evidence
    scope = scopes_of(protocol)[task]
    report = with_evidence(lambda: job_of(scope).search(scope.build()))
    return as_json(scope, replace(report, seconds=0)), report.evidence


plain_result_of = cache(result_of)


def compare(protocol, task, *rules):
    """Assert that a file with these rules changes nothing, and return those that were called."""
    files = file_of(*rules)
    with files.in_force():
        result, evidence = result_of(protocol, task)
    assert result == plain_result_of(protocol, task)[0], task
    return {rule.place.name for rule in files.rules if rule.call.name in evidence}


@cache
@shared
def called_in(protocol, task):
    return compare(protocol, task, *ALL_RULES)


@pytest.mark.long_except("recovered_end-documented", "read_consume-today", "record_seal-repaired")
@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("rule", sorted(ALL_RULES))
def test_one_rule_changes_nothing(rule, protocol):
    for tasks in (scopes_of(protocol), SEEDS):
        calling = [*islice((task for task in tasks if rule in called_in(protocol, task)), TRIED)]
        for task in calling:
            assert compare(protocol, task, rule) == {rule}
        if not calling:
            assert compare(protocol, next(iter(tasks)), rule) == set()


@pytest.mark.slow
def test_a_step_that_exists_only_for_a_users_rule_is_not_missed():
    assert compare("documented", "served-raft", "is_shut") == {"is_shut"}


@pytest.mark.long
def test_all_rules_together_change_nothing_in_any_default_scope_and_each_is_called():
    tasks = [(protocol, task) for protocol in PROTOCOLS for task in (*scopes_of(protocol), *SEEDS)]

    called = set().union(*(called_in(*task) for task in tasks))

    assert ALL_RULES.keys() - called == set()
