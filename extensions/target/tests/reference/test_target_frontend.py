"""The guards and decisions of a frontend, one step at a time.

`working_on(operation, view)` is a frontend with a *job* for the request `P`. `gets` and `on` return
what it sends, and `told(result)` is its reply to the client. A *view* is the metadata that
`topic(*segments)` builds. `HEAD` is the active segment `S0`, from offset 10 with the primary b1,
and `sealed(end)` is the same segment sealed. `consume(offset)` asks for five records.

A store answers `Stored(request, segment, offset)`, `Absent` if it certainly lacks the batch, or
`Closed` if that is left open. A fence gets `Fenced(segment, disk, end, bytes)`.

`SPLIT` retires the range `ROOT` in favour of its halves `LEFT` and `RIGHT`, to which the records
`OF_LEFT` and `OF_RIGHT` belong. In `Cursor(source, offset)`, a half's source 0 is `ROOT`.
"""

import pytest

from extensions.target.tests.support.target_nodes import (
    OF_LEFT,
    OF_RIGHT,
    SPLIT,
    consume,
    served,
    told,
    working_on,
)
from extensions.target.tests.support.target_values import (
    B1,
    B2,
    B3,
    HEAD,
    LEFT,
    NOW,
    RECORD,
    ROOT,
    S0,
    S1,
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
    topic,
    with_log,
)
from malachi_model.reference.target import frontend
from malachi_model.reference.target.events import Start, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import (
    Absent,
    AddVnode,
    Append,
    Closed,
    Commit,
    Consume,
    Decided,
    Describe,
    Fence,
    Fenced,
    Fetch,
    Forward,
    GetCommitted,
    Locate,
    Moved,
    OpenSegment,
    Operate,
    Place,
    Produce,
    Ranges,
    Read,
    RecordSeal,
    Request,
    RetireBroker,
    Roll,
    Send,
    SendTail,
    Served,
    Stored,
    Unavailable,
    View,
)
from malachi_model.reference.target.values import Log, RequestId, Span, Topic
from malachi_model.spec.commands import CreateTopic, DeleteTopic, SplitRange
from malachi_model.spec.replies import NoSuchRange, NoSuchTopic, Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    START,
    Cursor,
    Origin,
    Page,
    Placement,
    SegmentId,
    Skip,
    Source,
)

BATCH = Produce("t", (RECORD, RECORD))
NEXT = after(sealed(12))
FENCES = to_all(Fence(HEAD))
FETCH = [Send("v1", Fetch(P, "t", S0))]


def opening(*suspects, request=P, ticks=0):
    """The messages expected when the frontend asks the vnode to open a segment."""
    return [Send("v1", OpenSegment(request, "t", b"k", frozenset(suspects), ticks))]


def appending(head, request=P):
    """The messages expected when the frontend sends `BATCH` to the primary."""
    return [Send("b1", Append(request, head, BATCH.records))]


def test_a_request_is_taken_once_also_after_its_answer():
    """[TGT-35] The client's request 1 is answered.

    A duplicate and an older one are ignored, but not number 2.
    """
    node = working_on(Describe("t"), topic())

    assert node.on(Start(1)) == []
    assert node.ignores(Request(P, Describe("t")))
    assert node.ignores(Request(RequestId("p", 0), Describe("t")))
    assert not node.ignores(Request(RequestId("p", 2), Describe("t")))


def test_only_a_produce_uses_and_leaves_a_view_and_only_until_the_tick():
    """[TGT-35, TGT-45] A second produce appends by the cached view, while a describe fetches a
    fresh one.

    The tick clears the cache, and the describe's view does not refill it, so the next produce asks
    the vnode.
    """
    node = working_on(BATCH, topic(HEAD))
    assert node.gets(Request(Q, BATCH)) == appending(HEAD, Q)
    assert node.gets(Request(R, Describe("t"))) == [Send("v1", Fetch(R, "t"))]

    node.on(Tick(NOW))
    node.gets(View(R, topic(HEAD)))

    later = RequestId("r", 2)
    assert node.gets(Request(later, BATCH)) == opening(request=later)


@pytest.mark.parametrize(
    ("operation", "refusal"),
    [
        (Produce("t", ()), "invalid_argument"),
        (Consume(ROOT, START, 0), "invalid_argument"),
        (Consume(ROOT, Cursor(0, -1), 1), "invalid_argument"),
        (Commit("g", ROOT, Cursor(-1, 0)), "invalid_argument"),
        (CreateTopic("..", 4), "invalid_topic_name"),
        (AddVnode("v9"), "no_vnode"),
    ],
)
def test_wrong_arguments_are_refused_without_a_question(operation, refusal):
    """[TGT-36]"""
    node = Node(frontend.step, Frontend(SETTINGS))

    (send,) = node.gets(Request(P, operation))

    assert (send.to, send.message.result.name) == ("p", refusal)
    assert not node.state.jobs


@pytest.mark.parametrize(
    ("operation", "kind"),
    [
        (BATCH, OpenSegment),
        (Consume(ROOT, Cursor(0, 0), 1), Fetch),
        (Roll(ROOT), Fetch),
        (CreateTopic("t", 4), Fetch),
        (Commit("g", ROOT, Cursor(0, 0)), Fetch),
        (GetCommitted("g", ROOT), Forward),
        (AddVnode("v2"), Forward),
    ],
)
def test_a_job_asks_again_at_the_vnode_that_a_redirect_names(operation, kind):
    """[TGT-36, TGT-37] `Moved` says that v2 has joined, and v2 owns the topic.

    A later, outdated one changes nothing.
    """
    node = Node(frontend.step, Frontend(SETTINGS))

    (first,) = node.gets(Request(P, operation))

    assert (first.to, type(first.message)) == ("v1", kind)
    assert node.gets(Moved(P, frozenset({"v1", "v2"}))) == [Send("v2", first.message)]
    assert node.gets(Moved(P, frozenset({"v1"}))) == [Send("v2", first.message)]


def test_a_job_hears_only_of_its_own_request_and_segment():
    """[TGT-37]"""
    node = working_on(BATCH, topic(HEAD))

    assert node.ignores(View(Q, topic()))
    assert node.ignores(View(None, topic()))
    assert node.ignores(Stored(P, S1, 12))
    assert working_on(BATCH).ignores(Absent(P, S0))


def test_a_refusal_ends_a_produce_only_before_its_batch_is_sent():
    """[TGT-37] With a view, the frontend has sent the batch.

    It may be stored, so a refusal could be false.
    """
    refusal = Decided(P, NoSuchTopic())

    assert working_on(BATCH).gets(refusal) == told(NoSuchTopic())
    assert working_on(BATCH, topic(HEAD)).ignores(refusal)


def test_a_produce_goes_to_the_primary_and_ends_with_its_offsets():
    """[TGT-38]"""
    node = working_on(BATCH)

    assert node.gets(View(P, topic(HEAD))) == appending(HEAD)
    assert node.gets(Stored(P, S0, 14)) == told(Placement(ROOT, 14, 15))
    assert not node.state.jobs


@pytest.mark.parametrize("view", [Topic("t"), topic(), topic(sealed(12))])
def test_a_view_without_a_head_refuses_no_produce(view):
    """[TGT-38]"""
    assert working_on(BATCH).gets(View(P, view)) == opening()


def test_a_batch_of_one_record_is_routed_by_its_key():
    """[TGT-38]"""
    node = Node(frontend.step, Frontend(SETTINGS))

    assert node.gets(Request(P, Produce("t", (RECORD,)))) == opening()
    assert node.gets(View(P, topic(HEAD))) == [Send("b1", Append(P, HEAD, (RECORD,)))]


def test_a_produce_first_closes_the_head_of_an_ancestor():
    """[TGT-38]"""
    assert working_on(BATCH).gets(View(P, topic(HEAD, commands=SPLIT))) == FENCES


def test_an_absent_batch_closes_the_head_and_goes_to_the_next():
    """[TGT-39] The primary refuses the batch.

    The frontend fences that segment, and appends to the next.
    """
    node = working_on(BATCH, topic(HEAD))

    assert node.gets(Absent(P, S0)) == opening()
    assert node.gets(View(P, topic(HEAD))) == FENCES
    assert node.gets(View(P, topic(sealed(12), NEXT))) == appending(NEXT)


def test_a_batch_of_unknown_fate_is_located_and_not_sent_to_the_next_head():
    """[TGT-39] After `Closed`, the batch may be stored, so appending it elsewhere could duplicate
    it.

    The frontend ignores a view from before the segment, gets the segment sealed, and asks its
    replicas where the batch is.
    """
    node = working_on(BATCH, topic(HEAD))
    assert node.gets(View(P, topic(HEAD))) == appending(HEAD)

    assert node.gets(Closed(P, S0)) == FETCH
    assert node.gets(View(P, topic())) == []
    assert node.gets(View(P, topic(HEAD))) == FENCES
    assert node.gets(View(P, topic(sealed(12), NEXT))) == to_all(Locate(P, sealed(12)))
    assert node.gets(Stored(P, S0, 10)) == told(Placement(ROOT, 10, 11))


def test_a_batch_whose_segment_has_expired_is_not_sent_again():
    """[TGT-39] The batch went to `S0`, which is gone from the next view.

    Nobody can tell if it was stored.
    """
    assert working_on(BATCH, topic(HEAD)).gets(View(P, topic(NEXT))) == told(Unavailable())


def test_closing_a_head_catches_up_shorter_replicas_and_seals_where_a_majority_ends():
    """[TGT-18, TGT-19] The fenced copies on b1 and b3 end at 12 and 11, so b1 is asked to fill b3.

    When b3 reports 12 too, the seal is recorded. A repeated view in between does not erase b1's
    reply.
    """
    node = working_on(Roll(ROOT), topic(HEAD))

    assert node.gets(Fenced(S0, B1, 12, 2 * SIZE)) == []
    assert node.ignores(Fenced(S1, B2, 12, 2 * SIZE))
    assert node.gets(View(P, topic(HEAD))) == FENCES
    assert node.gets(Fenced(S0, B3, 11, SIZE)) == [Send("b1", SendTail(HEAD, 11, "b3"))]
    assert node.gets(Fenced(S0, B3, 12, 2 * SIZE)) == [Send("v1", RecordSeal(P, S0, 12, 2 * SIZE))]
    assert node.ignores(Fenced(S0, B2, 12, 2 * SIZE))


def test_a_closing_that_has_its_majority_asks_for_no_more_write_backs():
    """[TGT-18, TGT-19] Once b1 and b2 agree on the end 12, the frontend seals, and asks nobody to
    fill the short b3.
    """
    node = working_on(Roll(ROOT), topic(HEAD))
    node.gets(Fenced(S0, B1, 12, 2 * SIZE))
    node.gets(Fenced(S0, B3, 11, SIZE))

    assert node.gets(Fenced(S0, B2, 12, 2 * SIZE)) == [Send("v1", RecordSeal(P, S0, 12, 2 * SIZE))]


def test_a_fence_counts_for_each_job_that_closes_the_head():
    """[TGT-18] Two rolls wait for the same segment, and one pair of fence replies lets both record
    the seal.
    """
    node = working_on(Describe("t"))
    for request in (Q, R):
        node.gets(Request(request, Roll(ROOT)))
        node.gets(View(request, topic(HEAD)))
    node.gets(Fenced(S0, B1, 10, 0))

    assert node.gets(Fenced(S0, B2, 10, 0)) == [
        Send("v1", RecordSeal(request, S0, 10, 0)) for request in (Q, R)
    ]


def test_many_jobs_ask_for_one_write_back_in_each_tick():
    """[TGT-19] Two rolls hear three times that b2 is behind b1.

    Still b1 is asked only once per tick to fill it.
    """
    node = working_on(Describe("t"))
    for request in (Q, R):
        node.gets(Request(request, Roll(ROOT)))
        node.gets(View(request, topic(HEAD)))
    reports = [Fenced(S0, B1, 12, 2 * SIZE), Fenced(S0, B2, 10, 0)] * 3

    for _ in range(2):
        sends = [send for fenced in reports for send in node.gets(fenced)]
        assert sends == [Send("b1", SendTail(HEAD, 10, "b2"))]
        node.on(Tick(NOW))


def test_the_ends_of_one_head_do_not_count_for_the_next():
    """[TGT-18] A deletion fences the root's segment, hears from b1, and goes on to a segment of
    `LEFT`.

    The reply of b1 does not count there, so the seal needs both b2 and b3.
    """
    other = replace(HEAD, id=SegmentId(LEFT, 0))
    node = working_on(DeleteTopic("t"), topic(HEAD, commands=SPLIT))
    node.gets(Fenced(S0, B1, 10, 0))
    node.gets(View(P, topic(sealed(10), other, commands=[*SPLIT, DeleteTopic("t")])))

    assert node.gets(Fenced(other.id, B2, 10, 0)) == []
    assert node.gets(Fenced(other.id, B3, 10, 0)) == [Send("v1", RecordSeal(P, other.id, 10, 0))]


@pytest.mark.parametrize(
    ("cursor", "first", "origin"), [(START, 0, Origin.START), (Cursor(0, 4), 4, Origin.CURSOR)]
)
def test_a_consume_skips_what_has_expired(cursor, first, origin):
    """[TGT-40]"""
    # The log starts at offset 10, and has no segment left.
    node = working_on(Consume(ROOT, cursor, 5))

    sends = node.gets(View(P, with_log(topic(), Log(10, (), 1))))

    skip = Skip(ROOT, ROOT, first, 10 - first, origin, Source.SELF)
    assert sends == told(Page((), Cursor(0, 10), (skip,)))


def test_a_consume_passes_an_ancestor_and_keeps_its_skip_for_the_page():
    """[TGT-40] The root's records below 12 have expired, so a consumer at 10 goes on to `LEFT`'s
    own segment.

    Its page reports the two skipped offsets.
    """
    head = replace(HEAD, id=SegmentId(LEFT, 0), start=0)
    view = with_log(topic(head, commands=SPLIT), Log(12, (), 1))
    node = working_on(consume(10, LEFT))

    assert node.gets(View(P, view)) == [Send("b1", Read(P, head, 0, 5))]

    skip = Skip(LEFT, ROOT, 10, 2, Origin.CURSOR, Source.ANCESTOR)
    assert node.gets(Served(P, head.id, Span(0))) == told(Page((), Cursor(1, 0), (skip,)))


def test_a_cursor_at_the_edge_stays():
    """[TGT-40]"""
    node = working_on(consume(12))

    assert node.gets(View(P, topic(sealed(12)))) == told(Page((), Cursor(0, 12)))


@pytest.mark.parametrize("operation", [consume(range_id=LEFT), Roll(LEFT)])
def test_a_range_that_the_view_lacks_is_refused(operation):
    """[TGT-40, TGT-44]"""
    assert working_on(operation).gets(View(P, topic())) == told(NoSuchRange())


def test_a_sealed_segment_is_read_at_all_replicas_and_a_head_at_its_primary():
    """[TGT-41]"""
    view = View(P, topic(sealed(12), NEXT))

    assert working_on(consume(11)).gets(view) == to_all(Read(P, sealed(12), 11, 5))
    assert working_on(consume(12)).gets(view) == [Send("b1", Read(P, NEXT, 12, 5))]


def test_a_consume_closes_a_head_that_is_retired_or_has_refused_it():
    """[TGT-41]"""
    assert working_on(consume(10, LEFT)).gets(View(P, topic(HEAD, commands=SPLIT))) == FENCES

    node = working_on(consume(), topic(HEAD))
    node.gets(Closed(P, S0))
    assert node.gets(View(P, topic(HEAD))) == FENCES


def test_a_page_has_the_records_of_its_own_keys_with_their_offsets():
    """[TGT-42]"""
    node = working_on(consume(10, LEFT), topic(sealed(13), commands=SPLIT))

    assert node.gets(served(OF_RIGHT, OF_LEFT, OF_RIGHT)) == told(
        Page((replace(OF_LEFT, offset=11),), Cursor(0, 13))
    )


def test_a_consume_reads_on_after_records_of_the_other_half():
    """[TGT-42] The record at 10 is of the other half, so the frontend reads on at 11 and ignores a
    duplicate.
    """
    node = working_on(consume(10, LEFT), topic(sealed(13), commands=SPLIT))

    assert node.gets(served(OF_RIGHT)) == to_all(Read(P, sealed(13), 11, 5))
    assert node.ignores(served(OF_RIGHT))


def test_a_consume_times_out_only_when_its_cursor_has_stopped():
    """[TGT-42, TGT-45] The timeout is two ticks, but the consume survives five while it skips a
    record before each.
    """
    node = working_on(consume(10, LEFT), topic(sealed(20), commands=SPLIT), timeout=2)

    for offset in range(10, 15):
        node.gets(served(OF_RIGHT, start=offset))
        place = Place(LEFT, Cursor(0, offset + 1))
        assert node.on(Tick(NOW)) == [Send("v1", Fetch(P, "t", place=place))]

    assert node.on(Tick(NOW)) == told(Unavailable())


def test_a_late_read_of_an_ancestor_does_not_count_for_the_next_source():
    """[TGT-42] The consumer passes the root's only record, and is at offset 0 of `LEFT`.

    That range is split too, so its segment gets fenced. A duplicate reply for the root's offset 0
    must not move the cursor.
    """
    parent = sealed(1, replace(HEAD, start=0))
    head = replace(HEAD, id=SegmentId(LEFT, 0), start=0)
    view = topic(parent, head, commands=[*SPLIT, SplitRange(LEFT)])
    node = working_on(consume(0, LEFT), view)

    assert node.gets(served(OF_RIGHT, start=0)) == to_all(Fence(head))
    assert node.ignores(served(OF_RIGHT, start=0))


def test_an_empty_read_of_a_head_means_caught_up():
    """[TGT-42]"""
    node = working_on(consume(), topic(HEAD))

    assert node.gets(Served(P, S0, span())) == told(Page((), Cursor(0, 10)))


def test_a_command_is_sent_for_each_version_that_has_no_retired_head():
    """[TGT-43] The frontend sends a split for version 1 of the topic, which raises the version to
    2.

    It then has to seal the old range's active segment, before it asks again for the result.
    """
    (split,) = SPLIT
    node = working_on(split)

    assert node.gets(View(P, topic(HEAD))) == [Send("v1", Operate(P, split, 1))]
    assert node.gets(View(P, topic(HEAD, commands=SPLIT))) == FENCES
    assert node.gets(View(P, topic(sealed(10), commands=SPLIT))) == [
        Send("v1", Operate(P, split, 2))
    ]


@pytest.mark.parametrize("view", [topic(sealed(12), NEXT), topic(NEXT)], ids=["sealed", "expired"])
def test_a_roll_ends_with_the_head_of_its_first_view(view):
    """[TGT-44] A roll keeps fencing `S0`, even after an older view.

    It is done once `S0` is sealed or gone.
    """
    node = working_on(Roll(ROOT))

    assert node.gets(View(P, topic(HEAD))) == FENCES
    assert node.gets(View(P, topic())) == FENCES
    assert node.gets(View(P, view)) == told(Ok())


def test_a_roll_of_a_range_without_a_head_is_done():
    """[TGT-44]"""
    assert working_on(Roll(ROOT)).gets(View(P, topic(sealed(12)))) == told(Ok())


def test_a_topic_is_described_from_the_view():
    """[TGT-21]"""
    ranges = Ranges(tuple(topic().metadata.ranges.items()))

    assert working_on(Describe("t")).gets(View(P, topic())) == told(ranges)
    assert working_on(Describe("t")).gets(View(P, Topic("t"))) == told(NoSuchTopic())


def test_a_job_asks_at_each_tick_until_its_timeout():
    """[TGT-45]"""
    node = working_on(BATCH, timeout=3)

    assert node.on(Tick(NOW, frozenset({"b2"}))) == opening("b2", ticks=1)
    assert node.on(Tick(NOW)) == opening(ticks=2)
    assert node.on(Tick(NOW)) == told(Unavailable())
    assert node.on(Tick(NOW)) == []


def test_a_silent_primary_is_given_up_and_avoided():
    """[TGT-45] After one silent tick the frontend resends the batch, and after two it fences the
    segment.

    It then names b1 as a suspect when it asks for the next one.
    """
    node = working_on(BATCH, topic(HEAD), patience=2)

    assert node.on(Tick(NOW)) == FETCH
    assert node.gets(View(P, topic(HEAD))) == appending(HEAD)
    assert node.on(Tick(NOW)) == FETCH
    assert node.gets(View(P, topic(HEAD))) == FENCES
    assert node.gets(Absent(P, S0)) == opening("b1", ticks=2)


def test_the_timeout_for_a_silent_primary_restarts_with_the_next_head():
    """[TGT-45] One silent tick at the first segment does not count: the next is fenced after two of
    its own.
    """
    node = working_on(BATCH, topic(HEAD), patience=2)
    view = View(P, topic(sealed(12), NEXT))
    node.on(Tick(NOW))
    node.gets(Absent(P, S0))
    node.gets(view)

    node.on(Tick(NOW))
    assert node.gets(view) == appending(NEXT)
    node.on(Tick(NOW))
    assert node.gets(view) == to_all(Fence(NEXT))


@pytest.mark.parametrize(("suspect", "sends"), [("b1", FENCES), ("b2", appending(HEAD))])
def test_a_suspected_primary_is_given_up_at_once(suspect, sends):
    """[TGT-45]"""
    node = working_on(BATCH, topic(HEAD))

    node.on(Tick(NOW, frozenset({suspect})))

    assert node.gets(View(P, topic(HEAD))) == sends


def test_waiting_for_a_sealed_segment_makes_no_suspect():
    """[TGT-45]"""
    node = working_on(consume(), topic(sealed(12)), patience=1)

    node.on(Tick(NOW))

    assert not node.state.suspects


def test_the_job_that_has_waited_longest_acts_first():
    """[TGT-45] The older request's client sorts last by name, so only its age can put it first."""
    older, younger = RequestId("z", 1), RequestId("a", 1)
    node = working_on(Describe("t"))
    node.gets(View(P, topic()))
    node.gets(Request(older, BATCH))
    node.on(Tick(NOW))
    node.gets(Request(younger, BATCH))

    assert node.on(Tick(NOW)) == opening(request=older, ticks=2) + opening(request=younger, ticks=1)


def test_a_retirement_carries_the_suspects():
    """[TGT-37]"""
    node = working_on(RetireBroker("b1"))
    suspects = frozenset({"b2"})

    assert node.on(Tick(NOW, suspects)) == [Send("v1", Forward(P, RetireBroker("b1"), suspects))]


def test_a_produce_yields_for_one_round_trip_and_only_before_a_new_segment():
    """[TGT-67] `must_yield` asks a produce to let an older one append first.

    The frontend waits by fetching the view again, and does not cache the flagged one. The flag has
    no effect if there is no segment, or if the batch was already sent to this one.
    """
    node, crowded = working_on(BATCH), View(P, topic(HEAD), must_yield=True)

    assert node.gets(View(P, topic(), must_yield=True)) == opening()
    assert node.gets(crowded) == [Send("v1", Fetch(P, "t", S0))]
    assert node.state.views["t"] == topic()
    assert node.gets(View(P, topic(HEAD))) == appending(HEAD)
    assert node.gets(crowded) == appending(HEAD)


def test_a_produce_locates_its_sent_batch_without_yielding():
    """[TGT-67] The batch went to `S0`, which is sealed, and the next segment is crowded.

    Yielding would fetch a view of the next segment. That view may leave `S0` out, and the job would
    then stand still until the next tick.
    """
    node = working_on(BATCH, topic(HEAD))
    crowded = View(P, topic(sealed(12), NEXT), must_yield=True)

    assert node.gets(crowded) == to_all(Locate(P, sealed(12)))


def test_a_produce_closes_a_full_segment_without_yielding():
    """[TGT-67] Yielding would delay the next segment, for the older producers too."""
    node = working_on(BATCH, topic(HEAD))
    node.gets(Absent(P, S0))

    assert node.gets(View(P, topic(HEAD), must_yield=True)) == FENCES


@pytest.mark.parametrize(
    ("patience", "ticks", "is_overdue"), [(1, 0, False), (1, 1, True), (5, 1, False), (5, 2, True)]
)
def test_a_produce_is_overdue_after_two_ticks_or_a_lower_patience(patience, ticks, is_overdue):
    """[TGT-38] An overdue produce asks for the next segment right behind its seal."""
    node = working_on(BATCH, topic(HEAD), patience=patience)
    node.gets(Absent(P, S0))
    for _ in range(ticks):
        node.on(Tick(NOW))
    node.gets(View(P, topic(HEAD)))
    node.gets(Fenced(S0, B1, 12, SIZE))

    seal, *behind = node.gets(Fenced(S0, B2, 12, SIZE))

    assert seal == Send("v1", RecordSeal(P, S0, 12, SIZE))
    assert behind == (opening(ticks=ticks) if is_overdue else [])
