"""Finds the small fixes that a frontend seems to have, although `fixed` does not name them.

Its scenarios still fail: a small fix can do harm, and `check` tests that only once it is declared.
"""

from collections.abc import Sequence

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.conform.frontend.checking.mismatches import FAILURES
from malachi_model.checker.conform.frontend.checking.variants import local_fixes_of
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.transport.messages import Level
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES
from malachi_model.checker.model.malachi.fixes.fix_options import options_of
from malachi_model.reference.local_fixes import LOCAL_FIXES

MOST_REPLAYED = 12
"""How many of the failed scenarios are played again with each fix."""


def undeclared_fixes(
    bench: Bench, results: Sequence[ScenarioResult], level: Level
) -> tuple[str, ...]:
    """Return the bugs whose option A makes failed scenarios pass, the best explanation first."""
    failed = [result.scenario for result in results if result.outcome in FAILURES]
    if not ((today := bench.protocol.today) and failed):
        return ()
    bench.detect_repairs(level)
    declared = bench.fixes
    entries = (options_of(BUGS[bug])[0].entry for bug in LOCAL_FIXES)
    every = NO_FIXES.with_entries(entries).on(today.release)
    explained = {}
    for fix in local_fixes_of(every):
        if fix.is_demanded and all(fix.bug != other.bug for other in declared):
            explained[fix.bug] = {
                scenario.id
                for scenario in failed[:MOST_REPLAYED]
                if bench.play(scenario, scenario.steps, level, fixes=(*declared, fix)).mismatch
                is None
            }

    bugs, covered = [], set[str]()
    for bug in sorted(explained, key=lambda bug: -len(explained[bug])):
        if explained[bug] - covered:
            bugs.append(bug)
            covered |= explained[bug]
    return tuple(bugs)
