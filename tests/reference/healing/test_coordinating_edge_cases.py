"""Retention with unusual sizes, and with segment ids that do not follow order or range."""

from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import RetentionPolicy, retention_expired
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    ByteSize,
    Count,
    Millis,
    Offset,
    RangeId,
    Segment,
    SegmentId,
    State,
)
from tests.support.oracles.values import B1, LEFT, ROOT, S0, S1, segment_of

L0, L1 = segment_of(0, LEFT), segment_of(1, LEFT)
NOW = Millis(100)


def closed(range_id: RangeId, start: int, size: int | None) -> Segment:
    """A sealed segment of one record."""
    bytes_of = None if size is None else ByteSize(size)
    return Segment(range_id, (B1,), Offset(start), State.SEALED, Count(1), bytes_of)


def expired(limit: int, segments: dict[SegmentId, Segment]) -> tuple[SegmentId, ...]:
    """The segments that expire under a size limit of `limit` bytes."""
    policy = RetentionPolicy(max_bytes=ByteSize(limit))
    return retention_expired(Metadata(segments=Map(segments)), policy, NOW)


def test_every_range_loses_its_oldest_segment_first_whatever_the_ids() -> None:
    """[HEA-20, HEA-21] In both ranges, the segment with the higher id starts first."""
    segments = {
        S0: closed(ROOT, 5, 10),
        S1: closed(ROOT, 0, 10),
        L0: closed(LEFT, 5, 10),
        L1: closed(LEFT, 0, 10),
    }

    assert expired(10, segments) == (S1, L1)


def test_an_empty_segment_and_one_of_unknown_size_count_for_nothing() -> None:
    """[HEA-20] Such segments fit a limit of 0 bytes.

    Deleting one frees nothing, so under a limit of 4, the 5-byte segment after it expires too.
    """
    assert expired(0, {S0: closed(ROOT, 0, 0), S1: closed(ROOT, 1, None)}) == ()
    assert expired(4, {S0: closed(ROOT, 0, 0), S1: closed(ROOT, 1, 5)}) == (S1, S0)


def test_a_segment_counts_for_the_range_that_lists_it_whatever_its_id_says() -> None:
    """[HEA-20] The id `L0` names `LEFT`, but its 10 bytes bring `ROOT` over the limit."""
    segments = {L0: closed(ROOT, 0, 10), S1: closed(ROOT, 1, 10)}

    assert expired(10, segments) == (L0,)
