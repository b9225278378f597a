"""Recognises a mismatch as a symptom of one of Malachi's known bugs (`checker/bugs/known/`).

A long walk meets one bug in many calls, and the first field that differs is another one each time.
So a symptom is recognised by the state in which the bug acts. That alone proves nothing: it counts
only for a frontend that also fails each handwritten scenario of the bug with such a symptom.

For example, the bug `gap-before-empty` makes a consumer stall before an empty segment. So any wrong
page is a suspect if the read had a gap and then an empty segment ahead of it. A *walk* is a random
scenario. A range is *unrecovered* while the frontend does not know its end, and a *skip* tells a
consumer of records that are gone.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.calls.freedoms import entry_of
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.invariants.projection import sources_of
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import READS
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.replies import MetadataUnavailable, NoSuchSegment, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Cursor, Offset, Page, RangeId, State


def _start_offsets(frontend: Frontend, args: Arguments) -> dict[RangeId, Offset]:
    """Map each range that a read may reach to the offset at which it begins there."""
    if "offset" in args:
        return {args["range"]: args["offset"]}
    cursor = args.get("cursor")
    start = cursor if isinstance(cursor, Cursor) else Cursor(0, Offset(0))
    ahead = sources_of(frontend, args["range"])[start.source :]
    return {each: start.offset if each == ahead[0] else Offset(0) for each in ahead}


def _passes_unrecovered_ancestor(
    mismatch: CallMismatch, frontend: Frontend, args: Arguments
) -> bool:
    """Return whether a page lacks the refusal or the skip that an unrecovered ancestor needs."""
    page = mismatch.observed
    if not isinstance(page, Page) or args["range"] in frontend.unrecovered:
        return False
    expected = mismatch.allowed[0]
    unreported_ranges = {
        skip.source_range_id
        for skip in (expected.skips if isinstance(expected, Page) else ())
        if skip.offsets is None and skip not in page.skips
    }
    return isinstance(expected, MetadataUnavailable) or not unreported_ranges.isdisjoint(
        frontend.unrecovered
    )


def _meets_gap_before_empty(mismatch: CallMismatch, frontend: Frontend, args: Arguments) -> bool:
    """Return whether a read has missing offsets ahead of it, and then a segment of length 0."""
    if mismatch.op not in READS or isinstance(mismatch.observed, Refusal):
        return False
    for range_id, offset in _start_offsets(frontend, args).items():
        listed = segments_of(metadata_of(frontend.view, range_id.topic), range_id)
        segments = sorted((each for _, each in listed), key=lambda each: each.start_offset)
        # Where the reader is when it comes to each segment: at its own offset, or the previous end.
        edges = (offset, *(max(offset, edge_of(each) or 0) for each in segments))
        for edge, segment in zip(edges, segments, strict=False):
            if segment.length == 0 and edge < segment.start_offset:
                return True
    return False


def _fails_for_expired_fence(mismatch: CallMismatch, frontend: Frontend, args: Arguments) -> bool:
    """Return whether `record_fence` fails for a segment that is gone, but active in the view."""
    if mismatch.op != "record_fence" or not isinstance(mismatch.observed, NoSuchSegment):
        return False
    segment = entry_of(frontend, args["roll"].segment_id)
    return segment is not None and segment.state is State.ACTIVE


class Symptom(NamedTuple):
    """How a bug shows in one call."""

    rule_id: str
    """The rule that the bug breaks, whichever field of the reply differs first."""
    is_shown: Callable[[CallMismatch, Frontend, Arguments], bool]


SYMPTOMS: Mapping[str, Symptom] = {
    "mute-ancestor": Symptom("RDG-41", _passes_unrecovered_ancestor),
    "gap-before-empty": Symptom("RDG-5", _meets_gap_before_empty),
    "expired-fence": Symptom("ROL-28", _fails_for_expired_fence),
}
"""The symptom of each bug that has scenarios, by the bug's name."""


def suspected_bugs(mismatch: CallMismatch, before: Frontend, args: Arguments) -> tuple[str, ...]:
    """Return the names of the bugs that would explain a wrong reply of a frontend in this state."""
    if mismatch.outcome != "fail/reply":
        return ()
    return tuple(name for name, each in SYMPTOMS.items() if each.is_shown(mismatch, before, args))
