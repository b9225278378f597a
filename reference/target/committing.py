"""A commit at a frontend: see that the cursor is not beyond the end, and pass it on to the vnode.

A position only rises. Once beyond the end, it would make its group pass records in silence.
"""

from malachi_model.reference.target import consuming
from malachi_model.reference.target.jobs import Job, Wait
from malachi_model.reference.target.messages import Commit, Fetch, Forward, Place, Read, Result
from malachi_model.reference.target.values import Topic
from malachi_model.spec.replies import NoSuchRange
from malachi_model.spec.values import replace


def ask(job: Job, commit: Commit) -> Wait:
    """[TGT-37] Ask the vnode for a view, or once the cursor is checked, to store it."""
    if job.is_checked:
        return Wait(job, to_vnode=Forward(job.request, commit))
    place = Place(commit.range_id, commit.cursor)
    return Wait(job, to_vnode=Fetch(job.request, commit.range_id.topic, place=place))


def proceed(job: Job, commit: Commit, view: Topic) -> Wait | Result:
    """[TGT-62] Check the cursor against a view or, in an active segment, by reading there."""
    if job.is_checked:
        # The vnode may have stored the position, so a late view must not refuse it.
        return Wait(job)
    if commit.range_id not in view.metadata.ranges:
        return NoSuchRange()
    if consuming.is_beyond_end(view, commit.range_id, commit.cursor):
        return consuming.BEYOND_THE_END
    log = view.logs[view.sources_of(commit.range_id)[commit.cursor.source]]
    if log.head is None or commit.cursor.offset <= log.edge:
        return pass_on(job, commit)
    return consuming.read_at(job, view, Read(job.request, log.head, commit.cursor.offset, 1))


def pass_on(job: Job, commit: Commit) -> Wait:
    """[TGT-62] Send the vnode a cursor that has passed the check."""
    return ask(replace(job, is_checked=True, segment=None, closing=None), commit)
