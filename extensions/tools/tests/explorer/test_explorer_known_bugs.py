"""The explorer shows a violation that its scope tolerates, with the name of the known bug."""

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.extensions.tools.explorer.screens import screen_of
from malachi_model.extensions.tools.explorer.stepping.open_run import Walk
from malachi_model.extensions.tools.explorer.stepping.searching import MOST_SECONDS
from malachi_model.extensions.tools.explorer.views.links import Link

pytestmark = pytest.mark.slow


def test_the_run_of_f7_loses_its_record_in_the_scope_that_tolerates_it():
    *steps, last = Walk(Link(open="F7")).tokens
    walk = Walk(Link(open="roll-raft"))
    walk.take(tuple(steps))

    found = walk.search(MOST_SECONDS)
    walk.take((last,))

    (panel,) = screen_of(walk).sides
    assert found.way == (last,)
    assert "F7 (refused-command)" in found.words
    assert "violated" in panel.verdict
    assert "refused-command" in panel.verdict
    assert panel.violations[0].sentence.startswith("The acknowledged record f2.1.1 was lost")


@pytest.mark.parametrize(
    ("scope", "bug"),
    [
        ("roll-raft", "refused-command"),
        ("client-late-deletion", "late-deletion"),
    ],
)
def test_could_this_break_leads_to_a_known_violation_that_can_be_saved(scope, bug, tmp_path):
    walk = Walk(Link(open=scope))

    found = walk.search(MOST_SECONDS)
    walk.take(found.way)

    screen = screen_of(walk)
    assert bug in found.words
    assert screen.breaking == [len(found.way)]
    assert bug in screen.sides[0].violations[0].cause.text
    (tmp_path / "case.toml").write_text(walk.as_case())
    assert run(["judge", str(tmp_path / "case.toml")]) == 0
