"""The recorded sizes of the target's scopes that the default check leaves to `--deep`.

`make record` skips these scopes too, so nothing else notices soon that a change of a role has left
their sizes out of date.
"""

import pytest

from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search.explore import search

pytestmark = pytest.mark.slow
MOST_STATES = 2_000_000
"""Up to this size, a search takes a few seconds."""
SKIPPED_BY_RECORD = [
    scope
    for scope in TARGET_SCOPES
    if not scope.is_counted and scope.size and scope.size.states <= MOST_STATES
]


@pytest.mark.long_except(every=12)
@pytest.mark.parametrize("scope", SKIPPED_BY_RECORD, ids=lambda scope: scope.name)
def test_a_deep_scope_holds_and_has_its_recorded_size(scope):
    report = search(scope.build(), max_states=2 * MOST_STATES)

    assert report.verdict == "holds"
    assert Size(report.states, report.transitions, report.depth) == scope.size, (
        f"if you meant this change, run: {scope.command} --record"
    )
