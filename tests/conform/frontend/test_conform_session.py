"""Runs in this process: the reference fits, and a mismatch is reported at its first message.

An effect is a request that a frontend sends during a call. The level "L1" compares replies, "L2"
also effects, and "L3", the default, also the state.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.calls.calls import Answered, Arguments, Effects
from malachi_model.checker.calls.environment import (
    MODES,
    CommandEffect,
    Injected,
    Mode,
    ReplicateEffect,
)
from malachi_model.checker.calls.operations import OPERATIONS, Operation
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    Step,
    ViewOf,
    outer_event,
)
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    ReferenceAdapter,
    reference_adapter,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.commands import SplitRange
from malachi_model.spec.replies import Appended, Failed, Ok, Produced, Refusal
from malachi_model.spec.vocabulary import Offset, RangeId, Record, SegmentId, Sequence, TopicName
from tests.support.adapters.conformance import created, judged, opened, produced

ROOT = RangeId(TopicName("t"), Sequence(0))
FIRST = SegmentId(ROOT, Sequence(0))


def with_call(name: str, **changed: object) -> ReferenceAdapter:
    """The reference with one call exchanged."""
    operation = replace(OPERATIONS[name], **changed)
    return reference_adapter({**OPERATIONS, name: operation}, "changed")


# `judged` plays steps on an adapter, by default the reference, and returns the first mismatch or
# None. `Injected(kind, n, answer)` replaces the answer to a call's request number n of that kind.
STEPS: tuple[Step, ...] = (
    opened(),
    BrokerCall("f1", "journal"),
    created(),
    produced(b"a", b"b"),
    BrokerCall("f1", "split_range", {"range": ROOT}),
    outer_event("store_fence", segment=FIRST, start_offset=Offset(0)),
    produced(b"a"),
    BrokerCall("f1", "read", {"range": ROOT, "offset": 0, "max": 5}),
    BrokerCall("f1", "take_journal"),
)


@pytest.mark.parametrize("mode", MODES)
def test_the_reference_conforms_to_itself_in_every_mode(mode: Mode) -> None:
    assert judged(*STEPS, mode=mode) is None


def test_a_wrong_reply_is_named_with_the_allowed_one_and_its_rule() -> None:
    def nothing(front: Frontend, _args: Arguments, _effects: Effects) -> Answered:
        return front, ()

    found = judged(
        opened(),
        created(),
        BrokerCall("f1", "active_range_ids", {"topic": "t"}),
        adapter=with_call("active_range_ids", run=nothing),
    )

    assert found is not None
    assert (found.outcome, found.op, found.step) == ("fail/reply", "active_range_ids", 2)
    assert found.rule_id == "RNG-38"
    assert found.allowed == ((ROOT,),)
    assert [place.path for place in found.places] == ["reply[0]"]


def test_a_wrong_effect_is_named_before_the_reply() -> None:
    """The faulty produce registers its first segment with the number 7 instead of 0."""

    def late(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        return OPERATIONS["produce"].run(
            replace(front, sequences=front.sequences.set(ROOT, Sequence(7))), args, effects
        )

    found = judged(opened(), created(), produced(b"a"), adapter=with_call("produce", run=late))

    assert found is not None
    assert (found.outcome, found.rule_id) == ("fail/effect", "PRD-10")
    assert isinstance(found.observed, CommandEffect)
    assert found.places[0].path == "effect.command.segment_id.seq"


def test_a_reply_that_comes_before_its_effects_is_a_missing_effect() -> None:
    def early(front: Frontend, _args: Arguments, _effects: Effects) -> Answered:
        return front, Produced(())

    found = judged(opened(), created(), produced(b"a"), adapter=with_call("produce", run=early))

    assert found is not None
    assert found.outcome == "fail/effect"
    assert isinstance(found.allowed[0], CommandEffect)


def test_a_wrong_state_is_named_by_its_part() -> None:
    """The faulty produce does not advance its offset counter."""

    def careless(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        changed, reply = OPERATIONS["produce"].run(front, args, effects)
        return replace(changed, offsets=front.offsets), reply

    adapter = with_call("produce", run=careless)
    found = judged(opened(), created(), produced(b"a"), adapter=adapter)

    assert found is not None
    assert (found.outcome, found.rule_id) == ("fail/state", "PRD-19")
    assert found.places[0].path.startswith("state.offsets")


def test_a_wrong_state_is_not_looked_at_below_l3() -> None:
    def careless(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        changed, reply = OPERATIONS["produce"].run(front, args, effects)
        return replace(changed, journal=()), reply

    adapter = with_call("produce", run=careless)

    assert judged(opened(), created(), produced(b"a"), adapter=adapter, level="L2") is None


def test_a_wrong_effect_is_not_judged_at_l1() -> None:
    def elsewhere(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        return OPERATIONS["produce"].run(
            replace(front, options=replace(front.options, replication_factor=1)), args, effects
        )

    adapter = with_call("produce", run=elsewhere)

    assert judged(opened(), created(), produced(b"a"), adapter=adapter, level="L1") is None
    assert judged(opened(), created(), produced(b"a"), adapter=adapter, level="L2") is not None


def test_the_ranges_of_a_produce_may_come_in_any_order() -> None:
    """[PRD-7] The reference takes the ranges in ascending order.

    The reverse passes, even if a batch fails.
    """
    operation = OPERATIONS["produce"]
    assert operation.grouped is not None
    run_groups, route = operation.grouped.run, operation.grouped.route

    def backwards(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        groups = route(front, args)
        if isinstance(groups, Refusal):
            return front, groups
        return run_groups(front, groups[::-1], effects)

    adapter = with_call("produce", run=backwards)
    steps = (
        opened(),
        created(),
        BrokerCall("f1", "split_range", {"range": ROOT}),
        replace(produced(b"a", b"b", b"c", b"d"), faults=(Injected("replicate", 1, Failed("no")),)),
        produced(b"a", b"b"),
    )

    assert judged(*steps, adapter=adapter) is None


def test_a_lost_answer_keeps_the_view_and_may_have_been_applied() -> None:
    """The control plane creates the topic, but its answer times out. The frontend then retries."""
    lost = replace(created(), faults=(Injected("command", 0, Failed("timeout"), is_applied=True),))

    assert judged(opened(), lost, created(), produced(b"a")) is None


def test_the_reference_conforms_when_another_writer_appends_to_its_segment() -> None:
    others = outer_event(
        "store_append", segment=FIRST, base_offset=Offset(0), records=(Record(b"z", b"z"),)
    )
    steps = (opened(), created(), produced(b"a"), others, produced(b"a"))

    assert judged(*steps) is None


def test_an_older_read_of_the_control_plane_can_be_installed() -> None:
    steps = (
        opened(),
        created(),
        outer_event("snapshot", name="old"),
        produced(b"a"),
        BrokerCall("f1", "put_cache", {"view": ViewOf("old"), "unreachable": ()}),
        BrokerCall("f1", "metadata"),
    )

    assert judged(*steps) is None


def test_the_reference_conforms_when_another_client_splits_its_range() -> None:
    steps = (
        opened(),
        created(),
        outer_event("authority_command", command=SplitRange(ROOT)),
        produced(b"a"),
    )

    assert judged(*steps, mode="raft") is None


def test_two_brokers_share_the_control_plane_and_the_stores() -> None:
    steps = (
        opened("f1"),
        opened("f2"),
        created(),
        BrokerCall("f2", "put_cache", {"view": ViewOf(), "unreachable": ()}),
        produced(b"a"),
        produced(b"b", broker="f2"),
        produced(b"c"),
    )

    assert judged(*steps) is None


def test_options_outside_their_domain_may_be_refused_by_a_crash() -> None:
    """[PLC-2] An `open` without brokers may be refused or raise, and a valid one can follow."""
    empty = opened(brokers=())

    assert judged(empty, opened()) is None


def test_another_offset_in_an_answer_is_adopted() -> None:
    """[PRD-23] The frontend continues from the offset that the primary reports."""
    # The batch is stored (True), but the answer says that its last offset is 41.
    moved = replace(produced(b"a"), faults=(Injected("replicate", 0, Appended(Offset(41)), True),))

    assert judged(opened(), created(), moved, produced(b"a")) is None


def test_the_report_of_a_mismatch_has_all_its_details(golden) -> None:
    """The faulty `adopt_offsets` replies "ok" without moving its offset counter."""

    def early(front: Frontend, _args: Arguments, _effects: Effects) -> Answered:
        return front, Ok()

    operation: Operation = OPERATIONS["adopt_offsets"]
    arguments = {"range": ROOT, "segment": FIRST, "last": 9}
    adapter = with_call("adopt_offsets", run=early)
    steps = (opened(), created(), produced(b"a"), BrokerCall("f1", operation.name, arguments))

    found = judged(*steps, adapter=adapter)

    assert found is not None
    golden("conform run", "\n".join(found.lines()))
    assert found.signature == "fail/state adopt_offsets state.offsets"


def test_an_unexpected_effect_is_shown_with_the_expected_reply() -> None:
    def twice(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        OPERATIONS["produce"].run(front, args, effects)
        return OPERATIONS["produce"].run(front, args, effects)

    first = (opened(), created(), produced(b"a"))
    found = judged(*first, produced(b"b"), adapter=with_call("produce", run=twice))

    assert found is not None
    assert found.outcome == "fail/effect"
    assert isinstance(found.observed, CommandEffect | ReplicateEffect)
    assert isinstance(found.allowed[0], Produced)


def test_a_read_in_a_call_without_a_range_is_a_wrong_effect() -> None:
    def reading(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        effects.read("b1", FIRST, 0, 1)
        return OPERATIONS["produce"].run(front, args, effects)

    found = judged(opened(), created(), produced(b"a"), adapter=with_call("produce", run=reading))

    assert found is not None
    assert (found.outcome, found.op) == ("fail/effect", "produce")
