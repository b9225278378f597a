"""The sentence of a violation gives the specifics, and carries its subject as a field."""

import pickle

import pytest

from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.model.invariants.harms import (
    Harm,
    scattered_offsets_text,
    subject_of,
)
from malachi_model.extensions.target.model.playing.stage import ROOT
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.vocabulary import SegmentId


def test_too_few_holders_are_counted_against_the_majority():
    """In the seeded bug T05, the primary acknowledges a record that only it has."""
    harm = target_defect_named("T05").play().player.violations[0].harm

    assert "on 1 of 3 replicas, where it must be on 2" in harm
    assert subject_of(harm) == SegmentId(ROOT, 0)


def test_a_subject_survives_the_way_from_a_worker_and_is_never_read_from_the_sentence():
    """Workers pickle a `Harm`. Its subject stays p1.1, although the sentence names p2.1."""
    harm = Harm("p2.1 waits for t/r0/s0", RequestId("p1", 1))

    assert subject_of(pickle.loads(pickle.dumps(harm))) == RequestId("p1", 1)  # noqa: S301 - our own bytes
    assert subject_of("p2.1 waits for t/r0/s0") is None


@pytest.mark.parametrize(
    ("offsets", "text"),
    [
        ([0], "offset 0"),
        ([0, 2, 3, 4], "offset 0 and offsets 2 to 4"),
        ([0, 2, 4, 6, 8], "offset 0, offset 2, offset 4, offset 6 and others"),
    ],
)
def test_offsets_are_named_as_stretches(offsets, text):
    assert scattered_offsets_text(offsets) == text
