"""Splits a step's change of the control plane into one change for each of its commands.

A call that seals a segment and then deletes it would look like the deletion of an active segment,
if an invariant compared only the two ends of the step. Events do not show the states in between, so
the commands are applied again. If that does not lead to the step's end, it stays one change.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise

from malachi_model.checker.invariants.queries import Queries
from malachi_model.checker.invariants.subjects import (
    Selection,
    StepEvents,
    Subject,
    commands_in,
)
from malachi_model.reference import vnodes
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, RegisterSegment, SealSegment
from malachi_model.spec.vocabulary import Millis, RangeId, TopicName


class _Between(Queries):
    """The control plane between two commands of a step, with the items that the step affects."""

    def __init__(self, plane: View, end: Queries) -> None:
        self.plane, self.replaced, self._end = plane, end.replaced, end

    def topics(self) -> Iterable[TopicName]:
        return self._end.topics()

    def ranges(self) -> Iterable[RangeId]:
        return self._end.ranges()


def items_by_command(
    select: Selection, holds: Callable[[Subject], bool], step: StepEvents
) -> Sequence[Subject]:
    """Return the items of a step, or those of each command if the whole looks like a violation."""
    commands = [command for _, event in step.events for command, _ in commands_in(event)]
    if not commands[1:] or all(map(holds, step[select])):
        return step[select]
    planes = _planes_from(step.before.plane, commands, step.after.plane)
    if planes is None:
        return step[select]
    states = (_Between(plane, step.after) for plane in planes)
    return [item for old, new in pairwise(states) for item in select(StepEvents((), old, new))]


def plane_after_the_seal(subject: Subject) -> View:
    """Return the control plane after a call's seal, without the commands that follow it."""
    commands = [command for command, _ in commands_in(subject.event)]
    end = subject.after.plane
    if not commands[1:] or not isinstance(commands[0], SealSegment):
        return end
    planes = _planes_from(subject.before.plane, commands, end)
    return end if planes is None else planes[1]


def _planes_from(start: View, commands: Sequence[Command], end: View) -> list[View] | None:
    """Return `start` and the control plane after each command; None if the last is not `end`."""
    planes = [start]
    for command in commands:
        planes.append(vnodes.command(planes[-1], command, _time_of(command, end))[0])
    return planes if planes[-1] == end else None


def _time_of(command: Command, later: View) -> Millis | None:
    """Return when a command was applied. Only a registration depends on that."""
    if not isinstance(command, RegisterSegment):
        return None
    segment = vnodes.metadata_of(later, command.range_id.topic).segments.get(command.segment_id)
    return None if segment is None else segment.opened_at
