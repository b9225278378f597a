"""Each start of the open search shows a defect that needs two or three mechanisms.

An *open* search tries any few actions in any order, from a prepared cluster, its *start*. `HARMS`
are the guarantees to clients. Violations that known bugs cause are tolerated.
"""

import pytest

from malachi_model.checker.model.malachi.defects.seeding import model_with
from malachi_model.checker.model.malachi.scopes.naming import tolerated_counterexamples
from malachi_model.checker.model.scopes.counts import recorded_counts
from malachi_model.checker.model.scopes.defect_harms import HARMS
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import search
from testbed.defects.interactions import HARMFUL, replay_keeps_only_the_last_commit_of_a_group

pytestmark = pytest.mark.slow


@pytest.mark.long_except(every=7)
@pytest.mark.parametrize(("defect", "rule", "start"), HARMFUL)
def test_the_open_search_shows_the_harm_of_a_defect(defect, rule, start):
    """With `defect` in place of `rule`, a start of the default check violates a guarantee."""
    report = search(
        model_with(start, {rule: defect}, counterexamples=tolerated_counterexamples(start))
    )

    assert report.trace.law.name in HARMS
    assert scope_named(start).level is Level.QUICK


def test_a_defect_behind_a_bug_shows_in_the_count_of_that_bug():
    # The known bug excuses this defect's violations, so they show only as a higher count.
    changes = {"replay_journal": replay_keeps_only_the_last_commit_of_a_group}

    report = search(
        model_with(
            "open-grouped", changes, counterexamples=tolerated_counterexamples("open-grouped")
        )
    )

    recorded = recorded_counts()["open-grouped"]["bug stale-replay"].judged
    assert dict(report.known)["stale-replay"] > int(recorded)
