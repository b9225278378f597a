"""How a store sends a large tail, reminds of it and sends it again, one step at a time.

A *tail* is the records that another copy lacks, and it is large above 256 bytes.
`SendTail(segment, start, to)` asks for one, and `Tail(segment, records, asker)` carries it. The
segment begins at offset 10, and `gets` delivers a message from f1 unless it names a sender.
"""

import pytest

from extensions.target.tests.support.target_values import (
    B2,
    HEAD,
    S0,
    SETTINGS,
    SIZE,
    Node,
    P,
    Q,
    sealed,
    span,
)
from malachi_model.reference.target import store
from malachi_model.reference.target.events import Damage
from malachi_model.reference.target.messages import (
    Fenced,
    Remove,
    Resend,
    Send,
    SendTail,
    Status,
    Tail,
)
from malachi_model.reference.target.store import Copy, Store
from malachi_model.reference.target.values import Span
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Record


def record_of(size):
    """A span with one record of `size` bytes, at offset 10."""
    return Span(10, (Record(b"k", b"v" * (size - SIZE + 1)),), (P,))


LARGE, NOTHING = record_of(257), Span(10)
ASK = SendTail(HEAD, 10, "b3")


def holding(records, status=Status.FENCED):
    """The store b2 with these records in its copy of the segment."""
    return Node(store.step, Store(SETTINGS, B2, Map({S0: Copy(records, records.size, status)})))


def reminder(segment=HEAD, asker="f1"):
    """The empty `Tail` that a store sends instead of repeating a large transfer."""
    return Tail(segment, Span(11), asker, is_reminder=True)


def test_a_large_tail_goes_once_to_each_broker_whoever_asks():
    """[TGT-66]"""
    node = holding(LARGE)

    assert node.gets(ASK) == [Send("b3", Tail(HEAD, LARGE, "f1"))]
    assert node.gets(SendTail(HEAD, 10, "b1")) == [Send("b1", Tail(HEAD, LARGE, "f1"))]
    for asker in ("f1", "c1"):
        assert node.gets(ASK, asker) == [Send("b3", reminder(asker=asker))]


def test_a_small_tail_goes_each_time():
    """[TGT-66]"""
    small = record_of(256)
    node = holding(small)

    assert node.gets(ASK) == node.gets(ASK) == [Send("b3", Tail(HEAD, small, "f1"))]


def test_a_tail_with_another_end_is_no_repeat():
    """[TGT-66] The first transfer ends at 12.

    The segment is then sealed at 11, so the next is sent in full.
    """
    node = holding(LARGE.followed_by(span(Q, start=11)))
    node.gets(ASK)

    assert node.gets(SendTail(sealed(11), 10, "b3")) == [Send("b3", Tail(sealed(11), LARGE, "f1"))]


def test_a_lost_tail_goes_again_once_for_all_reminders():
    """[TGT-66] A store obeys `Resend` only after it has sent that broker a reminder.

    So it ignores one before the first transfer, one right after it, and one from b1. Two reminders
    then allow a single resend.
    """
    node, resend = holding(LARGE), Resend(HEAD, 10, "c1")

    for _ in range(2):
        assert node.ignores(resend, "b3")
        node.gets(ASK)
    node.gets(ASK)

    assert node.ignores(resend, "b1")
    assert node.gets(resend, "b3") == [Send("b3", Tail(HEAD, LARGE, "c1"))]
    assert node.ignores(resend, "b3")
    assert node.gets(ASK) == [Send("b3", reminder())]


def test_a_store_forgets_its_shipments_at_a_restart_and_with_the_copy():
    """[TGT-66] `shipments` is the store's memory of the large tails that it has sent."""
    node = holding(LARGE)
    first = node.gets(ASK)

    node.restarts()
    assert node.gets(ASK) == first
    node.on(Damage(S0))
    assert not node.state.shipments


@pytest.mark.parametrize(
    ("segment", "status"),
    [(HEAD, Status.FENCED), (sealed(11), Status.OPEN), (sealed(11), Status.DAMAGED)],
)
def test_a_reminder_makes_a_short_copy_ask_again(segment, status):
    """[TGT-66]"""
    node = holding(NOTHING, status)

    assert node.gets(reminder(segment), "b1") == [Send("b1", Resend(segment, 10, "f1"))]


def test_a_reminder_makes_a_copy_that_has_the_tail_report_its_end():
    """[TGT-66]"""
    assert holding(LARGE).gets(reminder(), "b1") == [Send("f1", Fenced(S0, B2, 11, 257))]


def test_a_copy_that_could_not_take_the_tail_does_not_ask_for_it():
    """[TGT-66] A damaged copy cannot be filled while its segment is active, and an expired one
    never.
    """
    node = holding(NOTHING, Status.DAMAGED)

    assert node.ignores(reminder(), "b1")
    node.gets(Remove(S0, None))
    assert node.ignores(reminder(sealed(11)), "b1")
