"""Reads the explorer's lessons from `lessons.toml` and `target_lessons.toml`.

A lesson has a question, a run that demonstrates the answer, and answers to choose from.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache

from malachi_model.checker.support.inputs import shipped_toml


@dataclass(frozen=True, slots=True)
class LessonTask:
    """One step of a lesson."""

    text: str
    """The instruction: what to look at in the picture, and what to do next."""
    step: str
    """The label of the step that completes this task."""
    then: list[str] = field(default_factory=list)
    """In a lesson on the target, the steps that follow by themselves."""


@dataclass(frozen=True, slots=True)
class LessonAnswer:
    """One of the answers that the user can choose for a lesson's question."""

    text: str
    why: str
    is_right: bool = False


@dataclass(frozen=True, slots=True)
class Lesson:
    """A guided tutorial: a short run with explanations and a question."""

    title: str
    question: str
    story: str
    scope: str
    given: list[str]
    """The labels of the steps that are taken before the lesson begins."""
    tasks: list[LessonTask]
    ending: str
    answers: list[LessonAnswer]
    beside: str = ""
    """The name of a defect with which the user is invited to replay the lesson's run."""
    what_if: str = ""
    rule: str = ""
    """In a lesson on the target, a defect that the roles have from the start."""


@cache
def lessons() -> Mapping[str, Lesson]:
    """Return the lessons on the documented protocol in order, by the names that open them."""
    return _read("tools.explorer.stepping", "lessons.toml", "lesson")


@cache
def target_lessons() -> Mapping[str, Lesson]:
    """Return the lessons on the target protocol in order, by the names that open them."""
    return _read("target.explorer", "target_lessons.toml", "target-lesson")


def all_lessons() -> Mapping[str, Lesson]:
    """Return the lessons on both protocols."""
    return {**target_lessons(), **lessons()}


def _read(package: str, file: str, prefix: str) -> Mapping[str, Lesson]:
    entries = shipped_toml(f"malachi_model.extensions.{package}", file)["lesson"]
    return {
        f"{prefix}-{number}": Lesson(
            **{
                **entry,
                "tasks": [LessonTask(**each) for each in entry["tasks"]],
                "answers": [LessonAnswer(**each) for each in entry["answers"]],
            }
        )
        for number, entry in enumerate(entries, 1)
    }
