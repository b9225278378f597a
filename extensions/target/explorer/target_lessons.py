"""Plays the lessons on the target protocol with the real roles, and says where a reader is."""

from bisect import bisect_right
from dataclasses import replace
from fnmatch import fnmatchcase
from functools import cache

from malachi_model.extensions.target.explorer.target_routine import next_by_itself
from malachi_model.extensions.target.explorer.target_walk import (
    TargetSubject,
    TargetWalk,
    token_of,
)
from malachi_model.extensions.target.model.playing.stage import small_layout
from malachi_model.extensions.tools.explorer.stepping.lessons import target_lessons
from malachi_model.extensions.tools.explorer.stepping.screen_types import Guide, lesson_guide
from malachi_model.extensions.tools.explorer.stepping.subjects import SPECIFIED
from malachi_model.extensions.tools.explorer.views.links import ExplorerError
from malachi_model.reference.target.values import Settings

UNTIL = "until "


@cache
def open_lesson(name: str) -> TargetSubject:
    """Return a lesson with its run. Raises ExplorerError if the roles do not allow that run."""
    lesson, large = target_lessons()[name], small_layout(brokers=4)
    settings = Settings(large.settings.first_disks)
    layout = replace(large, settings=settings, frontends=("f1",), coordinators=("c1",))
    title = f"{name.replace('-', ' ').capitalize()}: {lesson.title}"
    subject = TargetSubject(title, lesson.story, layout, lesson.rule or SPECIFIED, lesson=name)
    walk, stops = TargetWalk(subject, subject.rule), []
    for lines in (lesson.given, *([task.step, *task.then] for task in lesson.tasks)):
        for line in lines:
            if not _play(walk, line):
                raise ExplorerError(
                    f"{name} of target_lessons.toml needs the step {line!r},"
                    f" which the roles do not allow after {walk.labels[-1]!r}"
                )
        stops.append(len(walk.steps))
    return replace(subject, recorded=tuple(walk.steps), stops=tuple(stops))


def _play(walk: TargetWalk, line: str) -> bool:
    """Play one line of a lesson, and return whether that was possible."""
    # A line is a glob pattern for the label of the step to take. After `until`, the cluster runs by
    # itself up to a step with such a label.
    if line.startswith(UNTIL):
        while not walk.player.violations and (action := next_by_itself(walk.player)) is not None:
            walk.play(token_of(action), action)
            if fnmatchcase(walk.labels[-1], line.removeprefix(UNTIL)):
                return True
        return False
    choice = next((each for each in walk.choices() if fnmatchcase(each.label, line)), None)
    if choice is not None:
        walk.take(choice.token)
    return choice is not None


def guide_of(walk: TargetWalk) -> Guide | None:
    """Return the lesson's text after a walk's last step; None without one or under other rules."""
    subject = walk.subject
    if not subject.lesson or walk.rule != subject.rule:
        return None
    # `followed` counts the first steps that are the lesson's own.
    has_left = walk.is_midway or walk.followed < len(walk.steps)
    back = walk.followed if has_left and walk.followed < len(subject.recorded) else None
    done = bisect_right(subject.stops, len(walk.steps)) - 1  # each task begins at a stop
    return lesson_guide(target_lessons(), subject.lesson, subject.stops[0], done, back)
