"""The requests of operators at a frontend: commands, rolls, and the list of ranges."""

from malachi_model.reference.controlplane import ranges_of
from malachi_model.reference.target.jobs import Job, Wait, close, turn_to
from malachi_model.reference.target.messages import Operate, Ranges, Result, Roll, TopicCommand
from malachi_model.reference.target.values import Topic
from malachi_model.spec.replies import NoSuchRange, NoSuchTopic, Ok


def command(job: Job, wanted: TopicCommand, view: Topic) -> Wait:
    """[TGT-43] Close the active segment of a retired range, or else send the vnode the command.

    The vnode replies with views until the command is applied and no such segment is left.
    """
    head = view.retired_head()
    if head is not None:
        return close(job, head)
    return Wait(job, to_vnode=Operate(job.request, wanted, view.version))


def roll(job: Job, wanted: Roll, view: Topic) -> Wait | Result:
    """[TGT-44] Close the range's active segment from the job's first view, and no later one."""
    if job.segment is None:
        if wanted.range_id not in view.metadata.ranges:
            return NoSuchRange()
        head = view.logs[wanted.range_id].head
        return Ok() if head is None else close(turn_to(job, head), head)
    listed = view.segment(job.segment.id)
    if view.has_expired(job.segment.id) or (listed is not None and listed.seal is not None):
        return Ok()
    return close(job, job.segment)


def describe(view: Topic) -> Result:
    """[TGT-21] List the ranges of a topic."""
    return Ranges(ranges_of(view.metadata, view.name)) if view.exists else NoSuchTopic()
