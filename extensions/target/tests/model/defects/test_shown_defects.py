"""Each seeded defect of the target can be shown: in the explorer, as a story, and as a case.

Shrinking a defect's run is slow, so one test shrinks it once, and checks all of these.
"""

import re

import pytest

from extensions.target.tests.explorer.test_target_explorer import ask
from extensions.tools.tests.explorer.test_explorer_harms import assert_look_like_failures, cited
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.explorer.target_walk import open_target
from malachi_model.extensions.target.model.defects.catalogue import TARGET_DEFECTS
from malachi_model.extensions.target.model.random.random_runs import play_script
from malachi_model.extensions.target.model.simulator.revisions import LATEST
from malachi_model.extensions.target.report.target_causes import cause_of
from malachi_model.extensions.target.report.target_defects import TargetResult
from malachi_model.extensions.target.report.target_stories import story_lines

NUMBERS = re.compile(r" *(\d+)(?:-(\d+))?\. ")


def assert_the_explorer_plays_into_the_violation(defect):
    """The violation comes in the last frame, and cites the rule that the defect breaks."""
    end = ask(defect.name)
    before = ask(end.link, frame=end.film.frame - 1)
    violations = end.sides[0].violations

    assert before.sides[0].violations == []
    assert ask(before.link, go_on=True).sides[0].violations == violations
    assert_look_like_failures(violations)
    assert cited(violations[0]) == [defect.rule_id]


def assert_the_story_marks_the_defect_and_hides_no_step(failed):
    """A story may fold steps into one line, such as "3-5.". Its numbers must cover every step."""
    lines = story_lines(failed, "it is harmful", cause_of(failed))

    spans = [found.groups() for line in lines if (found := NUMBERS.match(line))]
    numbers = [it for first, last in spans for it in range(int(first), int(last or first) + 1)]
    assert numbers == list(range(1, len(failed.script) + 1))
    assert any("^ THE DEFECT MATTERS HERE" in line for line in lines)


@pytest.mark.long_except(every=48)
@pytest.mark.slow
@pytest.mark.parametrize("defect", TARGET_DEFECTS, ids=lambda defect: defect.name)
def test_a_defect_is_shown_in_the_explorer_as_a_story_and_as_a_case(defect, tmp_path):
    # The explorer caches the shrunk run under these arguments.
    opened = open_target(defect.name, "", LATEST)
    shrunk = play_script(opened.layout, opened.recorded, defect.roles)
    result = TargetResult(defect, shrunk).simplified()
    result.save(tmp_path)

    assert result.problem is None
    assert_the_explorer_plays_into_the_violation(defect)
    assert_the_story_marks_the_defect_and_hides_no_step(result.run)
    assert run(["judge", str(tmp_path / f"{defect.name}.toml")]) == Exit.OK
