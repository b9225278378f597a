"""`Cluster`, as a program uses it."""

import pickle
import subprocess
import sys

import pytest
from hypothesis import settings
from hypothesis.stateful import initialize, invariant, run_state_machine_as_test

from malachi_model import Cluster, ClusterMachine, Policy, RequestError, RetentionPolicy, Roles
from malachi_model.reference.target import store
from malachi_model.reference.target.messages import Holds, Produce, Replicate, Roll, Served
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor, Placement, RangeId, Record

ROOT = RangeId("t", 0)


@pytest.fixture
def cluster():
    """A simulated cluster with the topic "t", which checks invariants as it runs."""
    made = Cluster(seed=1, check_invariants=True)
    made.create_topic("t")
    return made


def values(cluster, **arguments):
    """Consume the topic, and return the values of its records."""
    return [record.value for record in cluster.consume("t", **arguments)]


@pytest.mark.parametrize("seed", range(3))
def test_each_disk_may_be_lost_in_turn(seed):
    cluster = Cluster(brokers=3, replicas=3, seed=seed)
    cluster.create_topic("t")
    cluster.produce("t", b"paid", key=b"42")

    for broker in cluster.brokers:
        cluster.lose_disk(broker)
        assert broker not in cluster.holders(cluster.segments("t")[0])
        cluster.settle()
        assert cluster.holders(cluster.segments("t")[0]) == ["b1", "b2", "b3"]

    assert values(cluster) == [b"paid"]
    assert cluster.judge()


def test_a_seed_decides_the_run():
    def run(seed):
        cluster = Cluster(seed=seed)
        cluster.create_topic("t")
        cluster.produce("t", b"a")
        cluster.roll("t")
        return cluster.diagram(100)

    assert run(1) == run(1) != run(2)


def test_reads_and_writes_go_on_with_one_broker_stopped(cluster):
    cluster.produce("t", b"a")
    cluster.stop(cluster.segments("t")[0].primary.broker)

    assert cluster.produce("t", b"b", b"c") == Placement(ROOT, 1, 2)
    assert values(cluster) == [b"a", b"b", b"c"]


def test_a_timeout_may_have_taken_effect_and_settle_returns_without_a_majority(cluster):
    """With both followers cut off, the primary can store a batch but never acknowledge it."""
    cluster.produce("t", b"a")
    _, *followers = (disk.broker for disk in cluster.segments("t")[0].replicas)
    cluster.partition(*followers)

    with pytest.raises(RequestError, match="may have taken effect") as caught:
        cluster.produce("t", b"b")
    cluster.settle()

    assert (caught.value.reason, caught.value.may_have_taken_effect) == ("unavailable", True)
    assert cluster.judge().outcome == "undecided"
    cluster.partition()
    assert values(cluster)[0] == b"a"


def test_a_refusal_has_had_no_effect(cluster):
    with pytest.raises(RequestError, match="has had no effect") as caught:
        cluster.produce("other", b"a")

    copy = pickle.loads(pickle.dumps(caught.value))  # noqa: S301 - our own value
    assert (copy.reason, copy.may_have_taken_effect) == ("no_such_topic", False)


def test_a_stopped_frontend_times_out_and_is_not_chosen(cluster):
    cluster.stop("f1")

    with pytest.raises(RequestError):
        cluster.produce("t", b"a", frontend="f1")
    for _ in range(5):
        cluster.produce("t", b"b")

    assert values(cluster) == [b"b"] * 5


def test_a_consumer_gets_each_record_once_across_splits_merges_and_a_new_vnode(cluster):
    sent = [b"%d" % number for number in range(12)]
    for value in sent[:4]:
        cluster.produce("t", value, key=value)
    lower, upper = cluster.split(ROOT)
    for value in sent[4:8]:
        cluster.produce("t", value, key=value)
    assert cluster.ranges("t") == [lower, upper]
    assert sorted(values(cluster)) == sorted(sent[:8])
    merged = cluster.merge(lower, upper)
    cluster.add_vnode("v2")
    for value in sent[8:]:
        cluster.produce("t", value, key=value)
    cluster.seal_topic("t")

    assert cluster.ranges("t") == [merged]
    assert sorted(values(cluster)) == sorted(sent)
    assert cluster.judge()


def test_a_group_goes_on_from_its_position(cluster):
    cluster.produce("t", b"a", b"b")
    assert cluster.committed("g", ROOT) is None

    cluster.commit("g", ROOT, cluster.read(ROOT, max_records=1).cursor)

    assert [each.value for each in cluster.read(ROOT, cluster.committed("g", ROOT)).records] == [
        b"b"
    ]


def test_a_new_group_reads_from_the_start_and_may_commit_it(cluster):
    cluster.produce("t", b"a")
    whole = cluster.read(ROOT)
    assert cluster.read(ROOT, cluster.committed("g", ROOT)) == whole

    cluster.commit("g", ROOT, "start")

    assert cluster.committed("g", ROOT) == Cursor(0, 0)
    assert cluster.read(ROOT, Cursor(0, 0)) == whole


def test_a_read_that_times_out_has_had_no_effect(cluster):
    cluster.stop("f1")

    with pytest.raises(RequestError, match="has had no effect") as caught:
        cluster.read(ROOT, frontend="f1")

    assert (caught.value.reason, caught.value.may_have_taken_effect) == ("unavailable", False)


def test_a_request_under_way_says_that_it_has_no_answer_yet(cluster):
    pending = cluster.submit(Roll(ROOT))

    with pytest.raises(RequestError, match="no answer yet; call deliver or settle"):
        pending.result()


def test_the_repr_lists_a_vnode_once_it_has_joined(cluster):
    assert "b3 v1 c1" in repr(cluster)

    cluster.add_vnode("v3")

    assert "b3 v1 v3 c1" in repr(cluster)


def test_retention_follows_the_simulated_clock_and_is_told_as_a_skip():
    cluster = Cluster(policies={"hour": Policy(retention=RetentionPolicy(max_age_ms=3_600_000))})
    cluster.create_topic("t")
    cluster.bind_policy("t", "hour")
    cluster.produce("t", b"a")
    cluster.roll("t")
    cluster.settle()
    assert values(cluster) == [b"a"]

    cluster.advance(3_600_000)
    cluster.settle()

    assert [(skip.from_offset, skip.offsets) for skip in cluster.read(ROOT).skips] == [(0, 1)]


def test_a_topic_that_is_created_again_is_empty(cluster):
    cluster.produce("t", b"old")
    assert values(cluster) == [b"old"]
    cluster.delete_topic("t")

    assert cluster.create_topic("t") == RangeId("t", 1)
    cluster.produce("t", b"new")

    assert values(cluster) == [b"new"]
    assert cluster.judge()


def test_damage_is_healed_in_another_rack():
    """Four brokers alternate between two racks, and a segment has two replicas.

    After healing, one holder has an odd number and one an even number, so both racks have a copy.
    """
    cluster = Cluster(4, 2, racks="abab", policy=Policy("rack", 2))
    cluster.create_topic("t")
    cluster.produce("t", b"a")
    cluster.roll("t")
    first, second = cluster.holders(cluster.segments("t")[0])
    cluster.damage(first, "t")
    assert cluster.holders(cluster.segments("t")[0]) == [second]

    cluster.settle()

    assert {int(each[1]) % 2 for each in cluster.holders(cluster.segments("t")[0])} == {0, 1}


def test_a_batch_is_acknowledged_with_the_first_follower_that_holds_it(cluster):
    """The batch for one follower is lost. The other's confirmation, `Holds`, makes a majority."""
    pending = cluster.submit(Produce("t", (Record(None, b"a"),)), frontend="f1")
    while not isinstance(cluster.in_flight[0].message, Replicate):
        cluster.deliver()
    assert "Replicate" in str(cluster.drop())
    assert not pending.is_done

    delivered = []
    while not pending.is_done:
        delivered.append(type(cluster.deliver().message))

    assert delivered.count(Holds) == 1
    assert pending.result() == Placement(ROOT, 0, 0)


def test_a_false_suspicion_closes_the_head(cluster):
    """The coordinator suspects a live primary, and seals its active segment after the one record.

    It needs two ticks, because the first only fetches the metadata.
    """
    cluster.produce("t", b"a")
    for _ in range(2):
        cluster.tick("c1", suspects=[cluster.segments("t")[0].primary.broker])
        while cluster.in_flight:
            cluster.deliver()

    assert cluster.segments("t")[0].seal.end == 1


def dropping_the_first_record(state, event):
    """A store that leaves out the first record of what it serves."""
    state, sends = store.step(state, event)

    def shortened(message):
        if not isinstance(message, Served):
            return message
        span = message.span
        return replace(message, span=replace(span, records=span.records[1:] + span.records[-1:]))

    return state, tuple(each._replace(message=shortened(each.message)) for each in sends)


def test_both_checkers_notice_a_faulty_role():
    """`judge` finds the missing record in the clients' history, and the invariants at the read."""
    roles = Roles(store=dropping_the_first_record)
    plain, checked = Cluster(roles=roles), Cluster(roles=roles, check_invariants=True)
    for cluster in (plain, checked):
        cluster.create_topic("t")
        cluster.produce("t", b"a", b"b")

    assert plain.judge().outcome == "failed"
    assert "lost" in str(plain.judge())
    with pytest.raises(AssertionError, match="This violates"):
        checked.consume("t")


def test_a_diagram_keeps_a_users_text_as_text(cluster):
    cluster.produce("t", b"a", key=b"<script>")

    assert cluster.diagram().startswith("sequenceDiagram")
    assert "<script>" not in cluster.diagram(form="svg")
    assert "script" in cluster.diagram(form="svg")


WRONG_CALLS = {
    "value": (TypeError, lambda it: it.produce("t", "text")),
    "no-value": (ValueError, lambda it: it.produce("t")),
    "key": (TypeError, lambda it: it.produce("t", b"a", key=42)),
    "topic": (ValueError, lambda it: it.create_topic("a b")),
    "bits": (ValueError, lambda it: it.create_topic("u", 33)),
    "frontend": (ValueError, lambda it: it.roll("t", frontend="f9")),
    "broker": (ValueError, lambda it: it.lose_disk("f1")),
    "node": (TypeError, lambda it: it.stop(1)),
    "range": (TypeError, lambda it: it.read("t")),
    "cursor": (ValueError, lambda it: it.read(ROOT, Cursor(0, -1))),
    "max_records": (TypeError, lambda it: it.read(ROOT, max_records=True)),
    "policy": (ValueError, lambda it: it.bind_policy("t", "unknown")),
    "time": (ValueError, lambda it: it.advance(-1)),
    "partition": (ValueError, lambda it: it.partition("b1", "b9")),
    "operation": (TypeError, lambda it: it.submit("roll")),
    "field": (TypeError, lambda it: it.submit(Roll("t"))),
    "nothing-in-flight": (ValueError, lambda it: it.deliver()),
    "no-copy": (ValueError, lambda it: it.damage("b1", "nope")),
    "suspects": (TypeError, lambda it: it.tick("c1", "b1")),
}


@pytest.mark.parametrize("name", WRONG_CALLS)
def test_a_wrong_argument_raises_and_changes_nothing(cluster, name):
    """After the error, the cluster sends the same messages as a twin that never got the call."""
    error, call = WRONG_CALLS[name]
    untouched = Cluster(seed=1)
    untouched.create_topic("t")

    with pytest.raises(error):
        call(cluster)

    for each in (cluster, untouched):
        each.produce("t", b"a")
    assert cluster.diagram(100) == untouched.diagram(100)


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({"brokers": 2}, ValueError),
        ({"brokers": "3"}, TypeError),
        ({"frontends": 0}, ValueError),
        ({"racks": ["a"]}, ValueError),
        ({"roles": Roles(store=3)}, TypeError),
        ({"policy": "fast"}, TypeError),
        ({"policy": Policy(retention=RetentionPolicy(max_bytes=-1))}, ValueError),
    ],
)
def test_a_wrong_cluster_is_refused(arguments, error):
    with pytest.raises(error):
        Cluster(**arguments)


@pytest.mark.slow
def test_the_library_loads_neither_z3_nor_llvm():
    program = (
        "import sys; from malachi_model import *; "
        "c = Cluster(); c.create_topic('t'); c.produce('t', b'a'); assert c.judge(); "
        "Broker.open().create_topic('t', 1); "
        "print(sorted({'z3', 'llvmlite', 'hypothesis'} & set(sys.modules)))"
    )

    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)

    assert done.stdout.strip() == b"[]"


@pytest.mark.slow
def test_the_machine_finds_nothing_in_the_target_protocol():
    run_state_machine_as_test(ClusterMachine, settings=settings(max_examples=8))


@pytest.mark.slow
def test_the_machine_refutes_an_invariant_of_a_subclass():
    """The invariant is too strict: after a fault, a segment lacks a copy until it is healed."""

    class Impatient(ClusterMachine):
        @invariant()
        def every_segment_has_three_copies(self):
            for segment in self.cluster.segments(self.topic):
                assert segment.seal is None or len(self.cluster.holders(segment)) == 3

    with pytest.raises(AssertionError):
        run_state_machine_as_test(Impatient, settings=settings(phases=["generate"]))


@pytest.mark.slow
def test_an_initialize_rule_of_a_subclass_finds_the_cluster_and_keeps_its_work():
    class Mine(ClusterMachine):
        @initialize()
        def second_topic(self):
            self.cluster.create_topic("u")
            self.cluster.produce("u", b"a")

        @invariant()
        def the_second_topic_is_there(self):
            assert self.cluster.segments("u")

    few = settings(max_examples=20, stateful_step_count=4, derandomize=True)
    run_state_machine_as_test(Mine, settings=few)


@pytest.mark.parametrize("nodes", [["v1"], ["f1", "f2"], ["b1", "b2", "b3"]])
def test_a_failed_final_read_is_undecided_also_after_one_that_ended(cluster, nodes):
    """`judge` reads each topic to its end. If that fails, an earlier complete read is no pass."""
    cluster.produce("t", b"a")
    assert cluster.judge()
    for node in nodes:
        cluster.stop(node)

    verdict = cluster.judge()

    assert (verdict.outcome, verdict.unread) == ("undecided", ("t",))
    assert "the final read of t has failed" in verdict.report


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("headers", {b"id": b"1"}),
        ("headers", (b"id", b"42")),
        ("headers", (("id", "1"),)),
        ("headers", None),
        ("timestamp", 1.5),
        ("offset", "0"),
    ],
)
def test_each_field_of_a_record_is_checked_at_the_call(cluster, field, value):
    with pytest.raises(TypeError, match=f"a record's {field}"):
        cluster.submit(Produce("t", (Record(None, b"a", **{field: value}),)))

    assert cluster.in_flight == []


def test_a_record_keeps_the_headers_that_it_had_at_the_call(cluster):
    headers = [(b"id", b"2"), (b"id", b"1")]
    cluster.submit(Produce("t", (Record(None, b"a", headers, 1 << 41),)))
    headers.clear()
    cluster.settle()

    assert cluster.consume("t") == [Record(None, b"a", ((b"id", b"2"), (b"id", b"1")), 1 << 41, 0)]
