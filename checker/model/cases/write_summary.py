"""Summarizes the writes of a case: which succeeded, and where writes fail at the end."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from malachi_model.checker.invariants.run_history import APPENDS
from malachi_model.checker.model.cases.case_checker import take_snapshot
from malachi_model.checker.model.cases.case_types import WriteSummary
from malachi_model.checker.model.cases.machine import MadeCall, Testbed
from malachi_model.checker.support.wording import counted, in_brief
from malachi_model.reference.vnodes import merged
from malachi_model.spec.replies import Appended, Planned, Produced
from malachi_model.spec.vocabulary import State


class Write(NamedTuple):
    """One attempt to store a batch."""

    step: int
    topic: str
    error: str | None
    """The error that the write got; None if the batch was stored."""


def writes_in(step: int, made: MadeCall) -> Iterator[Write]:
    """Yield a `Write` if the call tries to store a batch.

    A `produce_plan` counts only if it fails. If it succeeds, the write is counted later, when its
    batch is delivered to the store.
    """
    if made.call not in {"produce", "produce_plan", *APPENDS} or isinstance(made.reply, Planned):
        return
    topic = made.args["segment"].range_id.topic if made.call in APPENDS else made.args["topic"]
    is_stored = isinstance(made.reply, Produced | Appended)
    yield Write(step, topic, None if is_stored else in_brief(made.shown, 120))


def summarize_writes(machine: Testbed, writes: Sequence[Write]) -> WriteSummary:
    """Summarize a finished run: how many writes succeeded, and where writes still fail."""
    ends = [take_snapshot(machine, name) for name in ("", *machine.frontends)]
    notes = list(failing_topic_notes(writes))
    for end in ends:
        for segment_id, segment in sorted(merged(end.plane).segments.items()):
            log = end.log(segment_id)
            if segment.state is State.ACTIVE and log is not None and log.fenced:
                notes.append(
                    f"range {in_brief(segment_id.range_id)} refuses every write at the end: its"
                    f" segment {in_brief(segment_id)} is fenced, and no seal is recorded (HEA-15)"
                )
    is_empty = not (writes or machine.backend.logs or any(merged(end.plane).topics for end in ends))
    succeeded = sum(each.error is None for each in writes)
    return WriteSummary(len(writes), succeeded, is_empty, tuple(dict.fromkeys(notes)))


def failing_topic_notes(writes: Sequence[Write]) -> Iterator[str]:
    """Yield a note for each topic whose writes all fail from some step on."""
    failed: dict[str, list[Write]] = {}
    for each in writes:
        if each.error is None:
            failed.pop(each.topic, None)
        else:
            failed.setdefault(each.topic, []).append(each)
    for topic, some in failed.items():
        said = f"no write to {in_brief(topic, 80)} succeeds from step {some[0].step} on"
        yield f"{said} ({counted(len(some), 'attempt')}); the last one gets {some[-1].error}"
