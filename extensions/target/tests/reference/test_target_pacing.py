"""How many copies a coordinator lets travel to one broker, one tick at a time."""

from extensions.target.tests.support.target_nodes import acts, informed
from extensions.target.tests.support.target_values import (
    B1,
    B2,
    B3,
    HEAD,
    ROOT,
    SIZE,
    sealed,
    topic,
)
from malachi_model.reference.target.messages import CopyReport, Inventory, Status, View
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import SegmentId


class Backlog:
    """A coordinator, and sealed segments that b1 and b2 have and b3 lacks."""

    def __init__(self, count, **settings):
        self.node = informed(None, **settings)
        heads = [replace(HEAD, id=SegmentId(ROOT, seq), start=seq) for seq in range(count)]
        self.segments = [sealed(head.start + 1, head) for head in heads]

    def tick(self, arrived=0):
        """Report that b3 has so many segments. Return the source and number of each asked for."""
        whole = [(it.id, CopyReport(Status.FENCED, it.seal.end, SIZE, 0)) for it in self.segments]
        self.node.gets(View(None, topic(*self.segments)), "v1")
        for disk, copies in ((B1, whole), (B2, whole), (B3, whole[:arrived])):
            self.node.gets(Inventory(disk, Map(copies)), disk.broker)
        return [(to, message.segment.id.seq) for to, message in acts(self.node)]


def test_the_next_source_is_asked_when_nothing_has_arrived_for_long():
    """[TGT-65] Segment 0 never arrives, so every second tick asks for it again, at b1 and b2 in
    turn.
    """
    backlog = Backlog(1, healing_patience=2)

    asked = [backlog.tick() for _ in range(5)]

    assert asked == [[("b1", 0)], [], [("b2", 0)], [], [("b1", 0)]]


def test_copies_that_do_not_arrive_make_room_for_the_others():
    """[TGT-65] Two transfers may run at once.

    When the first two time out, the untried ones go next.
    """
    backlog = Backlog(4, healing_window=2, healing_patience=1)

    assert backlog.tick() == [("b1", 0), ("b1", 1)]
    assert backlog.tick() == [("b1", 2), ("b1", 3)]


def test_the_window_grows_with_what_arrives():
    """[TGT-65]"""
    # The window is 2 * (1 + new arrivals), and 0, 2 and then 6 copies arrive.
    backlog = Backlog(30, healing_window=2)

    assert [len(backlog.tick(arrived)) for arrived in (0, 2, 8)] == [2, 6, 14]


def test_a_slow_link_carries_each_copy_once():
    """[TGT-65] One of 12 segments arrives every third tick.

    That progress keeps the queued ones from a retry.
    """
    backlog = Backlog(12)

    asked = [seq for tick in range(37) for _, seq in backlog.tick(arrived=tick // 3)]

    assert asked == list(range(12))
    assert not backlog.node.state.transfers
