"""The guards and decisions of a store, one step at a time.

`HEAD` is the active segment `S0`. It begins at offset 10 on the disks `B1` (the primary), `B2` and
`B3`, and `sealed(end)` seals it. `Disk("b1", 1)` is a replacement for `B1`. `P`, `Q` and `R` are
requests, and `span(P, Q)` has one record of `SIZE` bytes from each. `gets` returns what is sent.

The messages with numbers are `Holds(segment, follower, end)`, `Stored(request, segment, offset)`,
`Fenced(segment, disk, end, bytes)`, `Read(request, segment, start, max_records)`,
`SendTail(segment, start, to)`, and `Remove(segment, moves)`, with None for an expired segment.

A store answers `Absent` if it certainly lacks a batch, and `Closed` if it leaves that open. A
`Tail` carries records that a copy lacks. For an active segment, that is called a *write-back*.
"""

import pytest

from extensions.target.tests.support.target_values import (
    B1,
    B2,
    B3,
    B4,
    HEAD,
    LEFT,
    NOW,
    RECORD,
    ROOT,
    S0,
    S1,
    S2,
    SETTINGS,
    SIZE,
    Node,
    P,
    Q,
    R,
    after,
    sealed,
    span,
    to_all,
)
from malachi_model.reference.target import store
from malachi_model.reference.target.events import Damage, Start, Tick
from malachi_model.reference.target.messages import (
    Absent,
    Append,
    CheckDisk,
    Closed,
    CopyReport,
    Fence,
    Fenced,
    Formatted,
    Holds,
    Inventory,
    ListCopies,
    Locate,
    PastEnd,
    Present,
    Probe,
    Read,
    Remove,
    Replicate,
    Send,
    SendTail,
    Served,
    Status,
    Stored,
    Tail,
)
from malachi_model.reference.target.store import Copy, Store
from malachi_model.reference.target.values import Disk, RequestId
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import SegmentId

OPEN, FENCED, DAMAGED, REMOVED = Status


def copy(*requests, status=OPEN, move=0):
    """A copy of the segment with one record for each request."""
    return Copy(span(*requests), len(requests) * SIZE, status, move)


def on_disk(disk, held=None, **settings):
    """A store on this disk, with `held` as its copy of the segment, if given."""
    copies = Map() if held is None else Map({S0: held})
    return Node(store.step, Store(replace(SETTINGS, **settings), disk, copies))


def append(request, count=1, head=HEAD):
    """An `Append` message with `count` records."""
    return Append(request, head, (RECORD,) * count)


def to_frontend(*answers):
    """The sends that take these answers to frontend f1."""
    return [Send("f1", answer) for answer in answers]


def test_a_blank_store_takes_the_fresh_id():
    """[TGT-1] Each `Start` offers a new disk id. Only a store without one takes it."""
    node = Node(store.step, store.blank(SETTINGS, "b1"))

    assert node.on(Start(1)) == []
    assert node.state.disk == Disk("b1", 1)

    node.on(Start(2))
    assert node.state.disk == Disk("b1", 1)


def test_a_restart_fences_the_open_copies_and_revives_no_other():
    """[TGT-2]"""
    copies = Map({S0: copy(P), S1: copy(status=DAMAGED), S2: copy(status=REMOVED)})
    node = Node(store.step, Store(SETTINGS, B1, copies))

    node.on(Start(7))

    assert node.state == Store(SETTINGS, B1, copies.set(S0, copy(P, status=FENCED)))
    assert node.on(Tick(NOW)) == []


def test_a_primary_appends_batches_at_its_end_and_a_repeated_one_once():
    """[TGT-3] `P` gets offset 10 and `Q` gets 11 and 12, although both arrive twice.

    Each is acknowledged once b2 has all of it. `[1:]` skips the `Replicate` that sends b2 the rest.
    """
    node = on_disk(B1)

    for message in (append(P), append(Q, 2), append(Q, 2), append(P)):
        node.gets(message)

    assert node.state.copies[S0] == copy(P, Q, Q)
    assert node.gets(Holds(HEAD, B2, 12))[1:] == to_frontend(Stored(P, S0, 10))
    assert node.gets(Holds(HEAD, B2, 13)) == to_frontend(Stored(Q, S0, 11))


def test_a_repeated_batch_is_acknowledged_again_also_by_a_full_copy():
    """[TGT-3]"""
    node = on_disk(B1, segment_max_bytes=SIZE)
    node.gets(append(P))
    node.gets(Holds(HEAD, B2, 11))
    node.gets(Holds(HEAD, B3, 11))

    assert node.gets(append(P)) == to_frontend(Stored(P, S0, 10))


def test_a_fenced_primary_denies_only_a_batch_that_it_lacks():
    """[TGT-4]"""
    node = on_disk(B1, copy(P, status=FENCED))

    assert node.gets(append(P)) == to_frontend(Closed(P, S0))
    assert node.gets(append(Q)) == to_frontend(Absent(Q, S0))
    assert node.state.copies[S0] == copy(P, status=FENCED)


@pytest.mark.parametrize(
    ("disk", "status"), [(Disk("b1", 1), OPEN), (B2, OPEN), (B1, DAMAGED), (B1, REMOVED)]
)
def test_a_store_that_cannot_know_the_batch_does_not_deny_it(disk, status):
    """[TGT-4]"""
    node = on_disk(disk, copy(status=status))

    assert node.gets(append(P)) == to_frontend(Closed(P, S0))
    assert node.state.copies[S0] == copy(status=status)


def test_a_full_copy_refuses_a_batch_after_the_batches_before_it():
    """[TGT-5] `P` and `Q` fill the segment. The refusal of `R` waits until a majority has both."""
    node = on_disk(B1, segment_max_bytes=2 * SIZE)
    node.gets(append(P))
    node.gets(append(Q))

    assert node.gets(append(R)) == []
    assert node.gets(Holds(HEAD, B3, 12)) == to_frontend(
        Stored(P, S0, 10), Stored(Q, S0, 11), Absent(R, S0)
    )


def test_each_follower_is_sent_what_it_has_not_confirmed():
    """[TGT-6] A follower gets more only after it has confirmed `P`.

    The slower b3 gets `Q` and `R` together.
    """
    node = on_disk(B1)
    node.gets(append(P))
    node.gets(Holds(HEAD, B2, 11))

    assert node.gets(append(Q)) == [Send("b2", Replicate(HEAD, span(Q, start=11)))]
    assert node.gets(append(R)) == []
    assert node.gets(Holds(HEAD, B3, 11)) == [Send("b3", Replicate(HEAD, span(Q, R, start=11)))]


def test_a_dead_follower_is_sent_one_batch_however_many_follow():
    """[TGT-6, TGT-52] Of 20 batches, b2 confirms each.

    The silent b3 gets the first, and then only empty messages.
    """
    node, sends = on_disk(B1), []

    for number in range(1, 21):
        sends += node.gets(append(RequestId("p", number)))
        sends += node.on(Tick(NOW))
        sends += node.gets(Holds(HEAD, B2, HEAD.start + number))

    assert sum(len(message.span.records) for to, message in sends if to == "b2") == 20
    assert sum(len(message.span.records) for to, message in sends if to == "b3") == 1


def test_a_tick_reminds_only_the_followers_that_owe_a_confirmation():
    """[TGT-52] A reminder is a `Replicate` without records, which makes a follower
    report its end.
    """
    node = on_disk(B1)
    node.gets(append(P))
    assert node.on(Tick(NOW)) == to_all(Replicate(HEAD, span()), (B2, B3))

    node.gets(Holds(HEAD, B2, 11))
    assert node.on(Tick(NOW)) == [Send("b3", Replicate(HEAD, span()))]

    node.gets(Holds(HEAD, B3, 11))
    assert node.on(Tick(NOW)) == []


def test_the_reminders_end_with_a_tail_of_the_sealed_segment():
    """[TGT-12, TGT-52] A `Tail` tells the primary of a seal.

    It gives up on `P`, and stops prompting its followers.
    """
    node = on_disk(B1)
    node.gets(append(P))

    assert node.gets(Tail(sealed(10), span(start=11), "c1")) == to_frontend(Closed(P, S0))
    assert node.on(Tick(NOW)) == []


def test_lost_records_are_sent_again_once_for_each_reminder():
    """[TGT-52] The follower b2 keeps reporting that it lacks `P`.

    Only its first report after a tick resends it.
    """
    node, short = on_disk(B1), Holds(HEAD, B2, 10)
    node.gets(append(P))
    assert node.gets(short) == []

    node.on(Tick(NOW))

    assert node.gets(short) == [Send("b2", Replicate(HEAD, span(P)))]
    assert node.gets(short) == []


def test_a_follower_adds_what_it_lacks_and_confirms_its_end():
    """[TGT-7]"""
    node = on_disk(B2, copy(P))

    assert node.gets(Replicate(HEAD, span(P, Q))) == [Send("b1", Holds(HEAD, B2, 12))]
    assert node.gets(Replicate(HEAD, span(P))) == [Send("b1", Holds(HEAD, B2, 12))]
    assert node.state.copies[S0] == copy(P, Q)


@pytest.mark.parametrize(
    ("disk", "status"), [(Disk("b2", 1), OPEN), (B2, FENCED), (B2, DAMAGED), (B2, REMOVED)]
)
def test_only_an_open_copy_on_a_listed_disk_confirms(disk, status):
    """[TGT-7]"""
    assert on_disk(disk, copy(status=status)).ignores(Replicate(HEAD, span(P)))


@pytest.mark.parametrize(("replicas", "needed"), [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)])
def test_a_batch_is_acknowledged_with_the_confirmation_that_makes_a_majority(replicas, needed):
    """[TGT-8] Step 0 is the append, and step n is the confirmation of the nth follower."""
    head = replace(HEAD, replicas=(B1, B2, B3, B4, Disk("b5", 0))[:replicas])
    node = on_disk(B1)

    steps = [node.gets(append(P, head=head))]
    steps += [node.gets(Holds(head, follower, 11)) for follower in head.replicas[1:]]

    stored = Send("f1", Stored(P, S0, 10))
    assert [count for count, sends in enumerate(steps) if stored in sends] == [needed]


def test_a_late_confirmation_does_not_lower_the_committed_end():
    """[TGT-8] An old confirmation of 11 arrives after that of 12.

    A read still gets both records.
    """
    node = on_disk(B1)
    node.gets(append(P, 2))
    node.gets(Holds(HEAD, B2, 12))
    node.gets(Holds(HEAD, B2, 11))

    assert node.gets(Read(R, HEAD, 10, 5)) == to_frontend(Served(R, S0, span(P, P)))


def test_a_fence_reports_the_end_and_dismisses_those_who_wait():
    """[TGT-9]"""
    node = on_disk(B1)
    node.gets(append(P))

    assert node.gets(Fence(HEAD), "c1") == [
        Send("c1", Fenced(S0, B1, 11, SIZE)),
        Send("f1", Closed(P, S0)),
    ]
    assert node.state == Store(SETTINGS, B1, Map({S0: copy(P, status=FENCED)}))
    assert node.ignores(Holds(HEAD, B2, 11))


def test_a_fence_before_the_first_batch_is_remembered():
    """[TGT-9]"""
    node = on_disk(B2)

    assert node.gets(Fence(HEAD)) == to_frontend(Fenced(S0, B2, 10, 0))
    assert node.ignores(Replicate(HEAD, span(P)))


@pytest.mark.parametrize(("disk", "status"), [(Disk("b2", 1), OPEN), (B2, DAMAGED), (B2, REMOVED)])
def test_a_store_that_has_lost_its_copy_does_not_answer_a_fence(disk, status):
    """[TGT-9]"""
    assert on_disk(disk, copy(status=status)).ignores(Fence(HEAD))


def test_a_tail_reaches_the_end_of_a_head_and_the_seal_of_a_sealed_segment():
    """[TGT-10]"""
    node = on_disk(B1, copy(P, Q, R, status=FENCED))

    assert node.gets(SendTail(HEAD, 11, "b3"), "c1") == [
        Send("b3", Tail(HEAD, span(Q, R, start=11), "c1"))
    ]
    assert node.gets(SendTail(sealed(12), 10, "b3"), "c1") == [
        Send("b3", Tail(sealed(12), span(P, Q), "c1"))
    ]


def test_a_short_or_damaged_copy_sends_no_tail():
    """[TGT-10]"""
    assert on_disk(B1, copy(P, status=FENCED)).ignores(SendTail(sealed(12), 10, "b3"))
    assert on_disk(B1, copy(status=DAMAGED)).ignores(SendTail(HEAD, 10, "b3"))


def test_a_write_back_extends_a_fenced_copy_and_reports_to_the_asker():
    """[TGT-11]"""
    node = on_disk(B3, copy(P, status=FENCED))

    sends = node.gets(Tail(HEAD, span(Q, start=11), "c1"), "b1")

    assert sends == [Send("c1", Fenced(S0, B3, 12, 2 * SIZE))]
    assert node.state.copies[S0] == copy(P, Q, status=FENCED)


@pytest.mark.parametrize(("status", "start"), [(OPEN, 10), (DAMAGED, 10), (FENCED, 11)])
def test_a_write_back_needs_a_fenced_copy_that_it_continues(status, start):
    """[TGT-11]"""
    assert on_disk(B3, copy(status=status)).ignores(Tail(HEAD, span(Q, start=start), "c1"))


@pytest.mark.parametrize("status", Status)
def test_healing_makes_a_whole_fenced_copy_for_the_next_move(status):
    """[TGT-12] After two replica moves, a healed copy is marked for move 3.

    An older `Tail` changes nothing.
    """
    node = on_disk(B4, copy(status=status))

    assert node.gets(Tail(replace(sealed(12), moves=2), span(P, Q), "c1")) == []
    assert node.state.copies[S0] == copy(P, Q, status=FENCED, move=3)
    assert node.ignores(Tail(sealed(12), span(P, Q), "c1"))


def test_healing_leaves_no_gap():
    """[TGT-12] The empty copy ends at 10, so it cannot take records that begin at 11."""
    assert on_disk(B4, copy(status=DAMAGED)).ignores(Tail(sealed(12), span(Q, start=11), "c1"))


@pytest.mark.parametrize(("moves", "is_removed"), [(1, False), (2, True), (3, True)])
def test_an_order_to_remove_is_obeyed_unless_it_is_older_than_the_copy(moves, is_removed):
    """[TGT-13] The copy was made for replica move 2, so an order from before that move must not
    delete it.
    """
    held = copy(P, status=FENCED, move=2)
    node = on_disk(B4, held)

    assert node.gets(Remove(S0, moves)) == []
    assert node.state.copies[S0] == (copy(status=REMOVED, move=2) if is_removed else held)


def test_one_number_replaces_all_expired_copies_of_a_range_and_never_falls():
    """[TGT-53] The expiry of `S1` also deletes `S0`, and ends the append that waits there.

    The store only notes that the root's segments below 2 are gone. `S2` and the other range keep
    their copies.
    """
    kept = {S2: copy(Q), SegmentId(LEFT, 0): copy(R)}
    node = Node(store.step, Store(SETTINGS, B1, Map({S1: copy(status=REMOVED)} | kept)))
    node.gets(append(P))

    assert node.gets(Remove(S1, None), "c1") == to_frontend(Closed(P, S0))
    assert node.state == Store(SETTINGS, B1, Map(kept), expired=Map({ROOT: 2}))
    assert node.ignores(Remove(S0, None), "c1")


def test_no_late_message_revives_an_expired_copy_also_after_a_restart():
    """[TGT-12, TGT-53]"""
    node = on_disk(B1)
    node.gets(Remove(S0, None), "c1")
    node.restarts()

    assert node.gets(append(P)) == to_frontend(Closed(P, S0))
    assert node.ignores(Replicate(HEAD, span(P)))
    assert node.ignores(Fence(HEAD))
    assert node.ignores(Tail(sealed(11), span(P), "c1"))
    assert not node.ignores(Fence(after(sealed(11))))


def test_damage_leaves_a_marker_and_dismisses_those_who_wait():
    """[TGT-14] The damaged copy stays as an empty entry.

    An order to remove an unknown copy leaves none.
    """
    node = on_disk(B1)
    node.gets(append(P))

    assert node.on(Damage(S0)) == to_frontend(Closed(P, S0))
    assert node.state.copies == Map({S0: copy(status=DAMAGED)})
    assert node.ignores(Remove(S1, 0))


def test_a_primary_serves_only_what_a_majority_has():
    """[TGT-15]"""
    node = on_disk(B1)
    node.gets(append(P))
    node.gets(append(Q))
    assert node.gets(Read(R, HEAD, 10, 5)) == to_frontend(Served(R, S0, span()))

    node.gets(Holds(HEAD, B3, 11))
    assert node.gets(Read(R, HEAD, 10, 5)) == to_frontend(Served(R, S0, span(P)))


def test_a_read_beyond_what_is_acknowledged_is_past_the_end():
    """[TGT-62]"""
    node = on_disk(B1)
    node.gets(append(P))
    assert node.gets(Read(R, HEAD, 11, 5)) == to_frontend(PastEnd(R, S0))

    node.gets(Holds(HEAD, B2, 11))
    assert node.gets(Read(R, HEAD, 11, 5)) == to_frontend(Served(R, S0, span(start=11)))


def test_a_sealed_segment_is_served_up_to_the_seal_and_the_budget():
    """[TGT-15]"""
    node = on_disk(B2, copy(P, Q, R))

    assert node.gets(Read(R, sealed(12), 11, 5)) == to_frontend(Served(R, S0, span(Q, start=11)))
    assert node.gets(Read(R, sealed(12), 10, 1)) == to_frontend(Served(R, S0, span(P)))
    assert node.ignores(Read(R, sealed(14), 13, 5))


@pytest.mark.parametrize(("disk", "status"), [(B2, OPEN), (B1, FENCED), (B1, DAMAGED)])
def test_only_an_open_primary_serves_a_head(disk, status):
    """[TGT-15]"""
    node = on_disk(disk, copy(status=status))

    assert node.gets(Read(R, HEAD, 10, 5)) == to_frontend(Closed(R, S0))


def test_a_batch_is_located_only_below_the_seal_and_by_a_whole_copy():
    """[TGT-16] The copy has `P` at 10 and `Q` at 11, so a seal at 11 excludes `Q`.

    With a seal at 13, the copy is incomplete, and does not answer.
    """
    node = on_disk(B2, copy(P, Q, status=FENCED))

    assert node.gets(Locate(Q, sealed(12))) == to_frontend(Stored(Q, S0, 11))
    assert node.gets(Locate(Q, sealed(11))) == to_frontend(Absent(Q, S0))
    assert node.gets(Locate(R, sealed(12))) == to_frontend(Absent(R, S0))
    assert node.ignores(Locate(R, sealed(13)))
    assert node.ignores(Locate(Q, sealed(13)))


def test_an_inventory_has_every_copy_that_is_not_removed():
    """[TGT-17]"""
    copies = {
        S0: copy(P, status=FENCED, move=2),
        S1: copy(status=DAMAGED),
        S2: copy(status=REMOVED),
    }
    node = Node(store.step, Store(SETTINGS, B2, Map(copies)))

    reports = Map({S0: CopyReport(FENCED, 11, SIZE, 2), S1: CopyReport(DAMAGED, 10, 0, 0)})
    assert node.gets(ListCopies(), "c1") == [Send("c1", Inventory(B2, reports))]
    assert node.gets(ListCopies(P)) == to_frontend(Inventory(B2, reports, P))


def test_a_store_corrects_a_vnode_that_knows_another_disk():
    """[TGT-24]"""
    new = Disk("b1", 1)

    assert on_disk(B1).ignores(CheckDisk(B1), "v1")
    assert on_disk(new).gets(CheckDisk(B1), "v1") == [Send("v1", Formatted(B1, new))]


def test_only_the_probed_disk_answers_present_and_its_replacement_answers_formatted():
    """[TGT-55]"""
    new = Disk("b1", 1)

    assert on_disk(B1).gets(Probe(B1, 7), "v1") == [Send("v1", Present(B1, 7))]
    assert on_disk(new).gets(Probe(B1, 7), "v1") == [Send("v1", Formatted(B1, new))]
