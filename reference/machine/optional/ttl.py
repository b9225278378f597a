"""Per-message TTL, from Malachi v0.30.0 on: a sealed segment goes once all its records have lapsed.

Retention by age or size removes a range's oldest segments. TTL can remove one from the middle.
"""

from dataclasses import dataclass

from malachi_model.reference.controlplane import Metadata, segments_of
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, require
from malachi_model.spec import vocabulary
from malachi_model.spec.additions import Usage
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import SegmentId


@dataclass
class WithTtl(State):
    """A state in which the records of any sealed segment may have outlived their TTL."""

    lapsing: int | None = None
    """The argument of `lapse`, during that step."""

    def too_old(self, metadata: Metadata) -> tuple[SegmentId, ...]:
        """Return the segments that retention removes now."""
        if self.lapsing is None:
            return super().too_old(metadata)
        sealed = sorted(segment_id for segment_id, it in metadata.segments.items() if it.length)
        require(self.lapsing < len(sealed))
        lapsed = sealed[self.lapsing]
        # The control plane decides this, so a stale view cannot get past it.
        return () if _holds_the_end(self.metadata, lapsed) else (lapsed,)


def lapse(state: WithTtl, place: int) -> None:
    """Retention removes one sealed segment whose records have all outlived their TTL."""
    state.lapsing = place
    state.do(actions.expire)
    state.lapsing = None


def _holds_the_end(metadata: Metadata, segment_id: SegmentId) -> bool:
    """Whether a segment alone says where an active range goes on."""
    segment = metadata.segments.get(segment_id)
    if segment is None or metadata.ranges[segment.range_id].state is not vocabulary.State.ACTIVE:
        return False
    others = (it for other, it in segments_of(metadata, segment.range_id) if other != segment_id)
    end = edge_of(segment) or segment.start_offset
    return all(edge is not None and edge < end for edge in map(edge_of, others))


SPONTANEOUS = {lapse: [(0,), (1,)]}
USAGE = {lapse: Usage(needs=("close",), steers=(actions.expire,))}
