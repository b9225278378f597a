"""`Broker` and its `Backend`, as a program uses them.

A `Broker` is one frontend of Malachi, with a cached *view* of the metadata. Its `Backend` is the
control plane and the stores. To *roll* a segment is to fence it at the stores, which stops appends,
and to record its seal. A produce returns `Placement(range, first_offset, last_offset)`.
"""

import pickle
from dataclasses import replace
from inspect import signature

import pytest

from malachi_model import Backend, Broker, Record, RequestError
from malachi_model.checker.traceability.broker_map import FUNCTIONS
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.commands import CreateTopic, DeleteTopic, SealTopic, SetSegmentReplicas
from malachi_model.spec.replies import Appended, Failed, Records, Sealed
from malachi_model.spec.vocabulary import Cursor, Placement, RangeId, SegmentId

ROOT = RangeId("t", 0)
HEAD = SegmentId(ROOT, 0)
A, B = Record(b"a", b"A"), Record(b"b", b"B")


def opened(**options):
    """A broker that has the topic "t"."""
    broker = Broker.open(**options)
    broker.create_topic("t", 4)
    return broker


def seal(broker, range_id=ROOT):
    """Fence the active segment of a range, and record its seal."""
    roll = broker.active_roll(range_id)
    broker.record_seal(roll, *broker.backend.fence(roll), 0)


def values(records):
    return [record.value for record in records]


def test_broker_has_each_function_of_malachi_with_the_same_arity():
    """`bind` raises if the method cannot take that many arguments, counting `self`."""
    listed = [function.signature.split("/") for function in FUNCTIONS]
    methods = {name for name in dir(Broker) if name[0] != "_" and callable(getattr(Broker, name))}

    assert len(listed) == 43
    assert methods == {name.removesuffix("?") for name, _ in listed} | {"recover"}
    for name, arity in listed:
        if name != "open":
            signature(getattr(Broker, name.removesuffix("?"))).bind(*range(int(arity)))


def test_broker_opens_with_malachis_defaults():
    options = Broker.open().state.options

    assert len(options.brokers) == options.replication_factor == 1
    assert options.segment_max_bytes == 64 * 1024 * 1024


def test_records_are_read_across_a_split_and_a_merge():
    """Two records are written to the root range, which is split and merged again.

    Every way of reading the merged range finds them in its ancestor. The 9 is a page size.
    """
    broker = opened()
    assert broker.produce("t", [A, B]) == [Placement(ROOT, 0, 1)]
    assert (values(broker.read(ROOT, 1, 9)), broker.read(ROOT, 2, 9)) == ([b"B"], None)
    seal(broker)
    halves = broker.split_range(ROOT)
    assert broker.active_range_ids("t") == list(halves)
    merged = broker.merge_ranges(*halves)

    page = broker.read_consume(merged, "start", 9)
    broker.commit_offset("g", "t", {merged: page.cursor})

    assert values(page.records) == values(broker.read_history(merged)) == [b"A", b"B"]
    assert values(broker.stream_history(merged, "start", 1).records) == [b"A"]
    assert broker.stream_history(merged, "done", 1).cursor == "done"
    assert broker.committed_offsets("g", "t") == {merged: page.cursor}


def test_a_full_segment_is_fenced_and_sealed():
    """One record fills the segment, and the test performs each step of the roll by hand.

    The fence is sent at 100 ms and may be retried after 10, so at 109 it is still awaited. The roll
    stays due until its seal is recorded, with the time 7.
    """
    broker = opened(segment_max_bytes=1)
    _, (dispatch,) = broker.produce_plan("t", [A])
    assert broker.backend.replicate(dispatch) == Appended(0)
    broker.adopt_offsets(ROOT, HEAD, 0)

    (roll,) = broker.fences_to_send(100, 10)
    assert broker.awaiting_fence(ROOT, HEAD, 109, 10)
    assert broker.range_awaiting_fence("t", 109, 10) == ROOT
    broker.forget_fence(roll)
    assert (broker.awaiting_fence(ROOT, HEAD, 109, 10), len(broker.due_rolls())) == (False, 1)
    broker.record_fence(roll, *broker.backend.fence(roll), 7)

    segment = broker.metadata().segments[HEAD]
    assert (segment.length, segment.sealed_at, broker.due_rolls()) == (1, 7, [])


def test_two_brokers_share_a_control_plane_and_stores():
    """The second broker seals the segment that the first is writing to.

    The store refuses the first broker's next batch with `Sealed(1)`, the segment's end. After
    refreshing its view, that broker continues at offset 1.
    """
    backend = Backend()
    second = Broker.open(backend=backend)
    first = opened(backend=backend)
    backend.now = 5
    first.produce("t", [A])
    assert second.active_range_ids("t") == []

    second.put_cache(backend.view)
    assert second.metadata().segments[HEAD].opened_at == 5
    second.request_rolls(second.metadata().segments)
    (roll,) = second.due_rolls()
    second.record_fence(roll, *backend.fence(roll), 0)
    with pytest.raises(RequestError, match="produce: sealed 1; it has had no effect") as raised:
        first.produce("t", [B])
    assert pickle.loads(pickle.dumps(raised.value)).refusal == Sealed(1)  # noqa: S301 - pickled on this line
    first.forget_sealed(ROOT, HEAD, 1)
    first.put_cache(backend.view)
    first.drop_stale_active_segments()

    assert first.produce("t", [B]) == [Placement(ROOT, 1, 1)]
    assert values(first.read_history(ROOT)) == [b"A", b"B"]


def test_a_journal_carries_commands_over_an_older_read():
    """A view from before the topic's creation makes the broker forget the topic.

    Replaying the commands that it has noted in its journal brings the topic back.
    """
    backend = Backend()
    broker, older = Broker.open(backend=backend), backend.view
    broker.journal()
    broker.create_topic("t", 4)

    commands = broker.take_journal()
    broker.put_cache(older)
    assert broker.active_range_ids("t") == []
    broker.replay_journal(commands)

    assert (commands, broker.active_range_ids("t")) == ([CreateTopic("t", 4)], [ROOT])


def test_a_restarted_broker_serves_once_it_has_recovered():
    backend = Backend()
    opened(backend=backend).produce("t", [A])
    broker = Broker.open(backend=backend)

    broker.seed_unrecovered_range(ROOT, 1)
    assert broker.unrecovered(ROOT)
    with pytest.raises(RequestError, match="metadata_unavailable"):
        broker.read_consume(ROOT, "start", 9)
    broker.recover()

    assert values(broker.read_consume(ROOT, "start", 9).records) == [b"A"]


def test_a_seeded_counter_never_falls():
    """The range is seeded with next offset 5 and next segment 2. The lower 3 and 1 are ignored."""
    broker = opened()

    broker.seed_range_state(ROOT, 5, 2)
    broker.seed_range_state(ROOT, 3, 1)

    assert (broker.state.offsets[ROOT], broker.state.sequences[ROOT]) == (5, 2)


def test_placement_follows_brokers_attributes_and_policies():
    """The topic's policy spreads by rack, so its two replicas land in both racks.

    All brokers share one zone, which violates the broker's own demand for two. Then healing
    commands move the segment: the one for `HEAD` takes effect although the one before it names no
    segment.
    """
    backend = Backend(policies={"wide": "rack"})
    soft = {"spread_by": "zone", "min_domains": 2, "placement_policy": "soft"}
    broker = opened(backend=backend, replication_factor=2, **soft)
    racks = {"x": "1", "y": "1", "z": "2"}
    broker.set_brokers(racks)
    broker.set_broker_attributes({name: {"rack": it, "zone": "0"} for name, it in racks.items()})
    broker.bind_topic_policy("t", "wide")
    broker.produce("t", [A])

    assert {racks[each] for each in broker.metadata().segments[HEAD].replica_set} == {"1", "2"}
    assert (broker.topic_policy_name("t"), broker.topics_bound_to("wide")) == ("wide", ["t"])
    assert broker.domain_violations() == broker.domain_violations(broker.metadata()) == {"t": 1}
    broker.apply_heal([SetSegmentReplicas(HEAD, ("x",))])
    assert broker.active_roll(ROOT).primary == "x"
    with pytest.raises(RequestError, match="no_such_segment; it may have taken effect"):
        broker.apply_heal_reply(
            [SetSegmentReplicas(it, ("y",)) for it in (SegmentId(ROOT, 9), HEAD)]
        )
    assert broker.active_roll(ROOT).primary == "y"


def test_the_callers_functions_take_the_place_of_the_backend():
    sent, backend = [], Backend()

    def command_fun(view, command):
        sent.append(command.tag)
        return backend.command(view, command)

    broker = opened(command_fun=command_fun)
    assert broker.produce("t", [A], backend.replicate) == [Placement(ROOT, 0, 0)]

    assert sent == ["create_topic", "register_segment"]
    assert values(broker.read(ROOT, 0, 9, backend.read)) == [b"A"]
    with pytest.raises(RequestError, match="failed timeout; it may have taken effect"):
        broker.produce("t", [B], lambda _: Failed("timeout"))


def test_a_failed_read_has_had_no_effect():
    broker = opened()
    broker.produce("t", [A])

    with pytest.raises(RequestError, match="failed timeout; it has had no effect"):
        broker.read(ROOT, 0, 1, lambda *_: Failed("timeout"))


@pytest.mark.parametrize("result", [[], None, Records((b"A",))])
def test_a_wrong_result_of_a_read_fun_raises(result):
    broker = opened()
    broker.produce("t", [A])

    with pytest.raises(TypeError, match=r"read_fun returns .* must"):
        broker.read_consume(ROOT, "start", 1, lambda *_: result)


@pytest.mark.parametrize(
    ("given", "read"), [([2, 4], [2, 4]), ([None, None], [0, 1]), ([None, 3, None], [0, 3, 4])]
)
def test_only_records_without_an_offset_are_numbered(given, read):
    """The store returns records with the `given` offsets. Each None continues the count."""
    broker = opened()
    broker.produce("t", [A] * 5)
    reply = Records(tuple(replace(A, offset=offset) for offset in given))

    page = broker.read_consume(ROOT, "start", len(given), lambda *_: reply)

    assert [record.offset for record in page.records] == read
    assert page.cursor.offset == read[-1] + 1


def test_an_unknown_vnode_cannot_be_unreachable():
    """`put_cache` takes a new view and the control plane shards (vnodes) that did not answer.

    A misspelt name is refused. With the right name, the broker keeps that shard's cached topic.
    """
    broker, empty = opened(), Backend().view

    with pytest.raises(ValueError, match="must be one of vnode_0"):
        broker.put_cache(empty, ["vnode0"])
    broker.put_cache(empty, ["vnode_0"])

    assert broker.active_range_ids("t") == [ROOT]


@pytest.mark.parametrize("mode", ["raft", "authoritative", "memory"])
def test_an_empty_backend_starts_from_the_first_view(mode):
    """`dsrsm` is Malachi's name for a broker's first view. This one already has the topic t."""
    broker = Broker.open(dsrsm=opened().state.view, backend=Backend(mode))

    assert broker.produce("t", [A]) == [Placement(ROOT, 0, 0)]


def test_a_backend_takes_its_stale_views_and_refuses_foreign_ones():
    """A broker's first view, `dsrsm`, may be outdated, but must come from its own backend.

    A view with a range that the backend never had is refused. One with a topic that was deleted
    since is accepted.
    """
    backend, other = Backend(), opened()
    stale = opened(backend=backend).state.view
    other.split_range(ROOT)

    with pytest.raises(ValueError, match="range 1 of the topic t"):
        Broker.open(dsrsm=other.state.view, backend=backend)
    for command in (SealTopic("t"), DeleteTopic("t")):
        backend.command(backend.view, command)

    assert Broker.open(dsrsm=stale, backend=backend).active_range_ids("t") == [ROOT]
    assert Broker.open(backend=backend).active_range_ids("t") == []


def test_a_wrong_result_of_a_command_fun_undoes_its_command():
    """The function applies the command, but returns only the reply, without the new view."""
    backend = Backend()
    broker = Broker.open(backend=backend, command_fun=lambda *it: backend.command(*it)[1])
    before = broker.state, backend.view

    with pytest.raises(TypeError, match=r"command_fun returns .* must return \(View, Ok or"):
        broker.create_topic("t", 4)

    assert (broker.state, backend.view) == before


def test_a_replica_set_is_capped_at_the_number_of_brokers():
    _, (dispatch,) = opened(replication_factor=3).produce_plan("t", [A])

    assert dispatch.replica_set == ("b1",)


def test_a_produce_that_fails_in_its_second_range_may_have_taken_effect():
    """`A` and `B` go to different halves. The first is appended, and the second is refused."""
    broker = opened()
    broker.split_range(ROOT)
    replies = iter([Appended(0), Sealed(0)])

    with pytest.raises(RequestError, match="sealed 0; it may have taken effect"):
        broker.produce("t", [A, B], lambda _: next(replies))


def offset_after_expiry(**options):
    """The offset of the next record after all segments expired and the broker restarted."""
    backend = Backend()
    broker = opened(backend=backend, **options)
    broker.produce("t", [A])
    seal(broker)
    broker.delete_segment(HEAD)
    backend.remove(HEAD)
    restarted = Broker.open(backend=backend, **options)
    restarted.recover()
    return restarted.produce("t", [B])[0].first


def test_a_repair_closes_its_bug():
    """Malachi reuses offset 0 once all segments have expired.

    With the repair, it continues at 1.
    """
    assert offset_after_expiry() == 0
    assert offset_after_expiry(repairs=["keep-edge"]) == 1


def test_the_repaired_protocol_applies_each_repair_or_says_that_it_cannot():
    with pytest.warns(UserWarning, match="cannot apply") as warned:
        applied = Broker.open(protocol="repaired").repairs
    with pytest.warns(UserWarning, match="cannot apply"):
        assert offset_after_expiry(protocol="repaired") == 1

    assert {name for name in REPAIRS if name not in str(warned[0].message)} == applied
    assert warned[0].filename == __file__


WRONG = {
    "a record's headers": lambda it: it.produce("t", [Record(None, b"a", {b"id": b"1"})]),
    "whose replica_set": lambda it: it.apply_heal([SetSegmentReplicas(HEAD, "b1")]),
    "whose segment_id": lambda it: it.apply_heal([SetSegmentReplicas("t/r0/s0", ("b1",))]),
    "min_domains is -1": lambda _: Broker.open(min_domains=-1),
    "must be 1000 or less": lambda _: Broker.open(replication_factor=10**9),
    "returns None, and must return Appended or": lambda it: it.produce("t", [A], lambda _: None),
    "whose last must be int": lambda it: it.produce("t", [A], lambda _: Appended("0")),
    "call Broker.open": lambda _: Broker(),
    "a bug, not of a repair: .*keep-edge": lambda _: Broker.open(repairs=["expired-range"]),
    "topic must be str": lambda it: it.create_topic(b"u", 4),
    "records must be a list": lambda it: it.produce("t", A),
    "a record must be Record": lambda it: it.produce("t", [A, b"x"]),
    "replicate_fun must be a function": lambda it: it.produce("t", [A], 3),
    "must be a RangeId": lambda it: it.read("t", 0, 1),
    "max_records is 0": lambda it: it.read_consume(ROOT, Cursor(0, 0), 0),
    "roll is None": lambda it: it.record_seal(it.active_roll(ROOT), 0, 0, 0),
    "brokers must be a list": lambda it: it.set_brokers("b1"),
    "brokers is empty": lambda it: it.set_brokers([]),
    "offsets must be a dict": lambda it: it.commit_offset("g", "t", [ROOT]),
    "a command must be": lambda it: it.apply_heal([CreateTopic("u", 1), "x"]),
    "the same protocol": lambda it: Broker.open(backend=it.backend, repairs=["keep-edge"]),
    "protocol is 'target'": lambda _: Broker.open(protocol="target"),
    "cannot apply the repair write-back": lambda _: Broker.open(repairs=["write-back"]),
    "your command_fun": lambda _: Broker.open(repairs=["keep-edge"], command_fun=print),
}


@pytest.mark.parametrize("cause", WRONG)
def test_a_wrong_argument_raises_and_changes_nothing(cause):
    broker = opened(backend=Backend())
    before = broker.state, broker.backend.view

    with pytest.raises((TypeError, ValueError), match=cause):
        WRONG[cause](broker)

    assert (broker.state, broker.backend.view) == before


@pytest.mark.parametrize("offset", [None, 0])
def test_a_read_counts_offsets_from_where_it_began(offset):
    """The store returns two records at a time, with no offset or always with offset 0.

    The broker must still advance through the log. The limit on `asked` stops an endless loop.
    """
    log, asked = [Record(None, value, offset=offset) for value in (b"a", b"b", b"c")], []
    broker = opened()
    broker.produce("t", log)

    def read(_broker, _segment, start, _most):
        asked.append(start)
        assert len(asked) < 9
        return Records(tuple(log[start : start + 2]))

    assert values(broker.read_history(ROOT, read)) == [b"a", b"b", b"c"]
    assert broker.read_consume(ROOT, "start", 9, read) == broker.read_consume(ROOT, "start", 9)


def test_placement_is_soft_by_default():
    """One broker cannot cover two racks. That is only reported, unless the policy is hard."""
    broker = opened(spread_by="rack", min_domains=2)
    broker.produce("t", [A])

    assert broker.domain_violations() == {"t": 1}
    with pytest.raises(RequestError, match="insufficient_domains"):
        opened(spread_by="rack", min_domains=2, placement_policy="hard").produce("t", [A])


@pytest.mark.parametrize("repairs", [[], ["keep-edge"]])
def test_the_recipes_of_the_guide_work_without_a_shared_backend(repairs):
    """A broker with its default backend rolls, refreshes and expires its first segment.

    A new broker then takes that backend over, and continues at offset 2. The old one refuses
    further commands, because the backend was not made for sharing.
    """
    old = opened(repairs=repairs)
    backend = old.backend
    old.produce("t", [A])
    seal(old)
    old.put_cache(backend.view)
    old.drop_stale_active_segments()
    old.produce("t", [B], backend.replicate)
    old.delete_segment(HEAD)
    backend.remove(HEAD)

    new = Broker.open(backend=backend, repairs=repairs)
    new.recover()

    assert new.produce("t", [A]) == [Placement(ROOT, 2, 2)]
    assert values(new.read_history(ROOT, backend.read)) == [b"B", b"A"]
    with pytest.raises(ValueError, match="share a Backend"):
        old.create_topic("u", 4)
