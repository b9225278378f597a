"""Describes the explorer's lessons for `explain`."""

from malachi_model.checker.report.lookup.catalogues import (
    Catalogue,
    Facts,
)
from malachi_model.extensions.tools.explorer.stepping.lessons import all_lessons


def describe_lesson(name: str) -> Facts:
    """Describe a lesson without giving away its answer."""
    lesson = all_lessons()[name]
    yield from (("title", lesson.title), ("story", lesson.story), ("question", lesson.question))
    yield "take it", f"malachi-model explore {name}"


CATALOGUES = (Catalogue("lesson", all_lessons, describe_lesson),)
