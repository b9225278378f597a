"""Heads with several replicas or none, and what a frontend is opened with.

A *head* is a frontend's cached active segment. Once it is full, the frontend *owes a roll*: it has
to fence and seal it. `nobody` is a control plane that must not be asked.
"""

from dataclasses import replace

import pytest

from malachi_model.reference import frontend as frontends
from malachi_model.reference.frontend import Options, without
from malachi_model.reference.placing import place
from malachi_model.reference.producing import encoded_size, produce, produce_plan
from malachi_model.reference.rolling import active_roll, due_rolls
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import NoReplicas
from malachi_model.spec.vocabulary import ByteSize, Record
from tests.support.oracles.values import (
    B1,
    B2,
    ROOT,
    S0,
    TOPIC,
    ControlPlane,
    Primary,
    batch,
    caching,
    counting,
    frontend,
    head_of,
    nobody,
    opened,
)

HEAD_ON_B2 = replace(head_of(S0), replica_set=(B2, B1))
"""A head whose primary is not the first broker by name."""


def test_a_full_head_owes_its_roll_to_its_primary() -> None:
    """[ROL-11, ROL-13] One record fills the head. The fence is for its first replica."""
    front = replace(frontend(max_bytes=1), heads=caching(HEAD_ON_B2), offsets=counting(0))

    planned, _ = produce_plan(front, TOPIC, batch(1), nobody)

    assert [roll.primary for roll in due_rolls(planned)] == [B2]


def test_the_roll_of_a_cached_head_goes_to_its_primary() -> None:
    """[ROL-24] The metadata lists no segment, so the roll is built from the head."""
    roll = active_roll(replace(frontend(), heads=caching(HEAD_ON_B2)), ROOT)

    assert roll is not None
    assert roll.primary == B2


def test_a_cached_head_without_replicas_takes_no_batch() -> None:
    """[PRD-30] There is nobody to send it to, and nothing is registered in its place."""
    bare = replace(frontend(), heads=caching(replace(head_of(S0), replica_set=())))

    assert produce_plan(bare, TOPIC, batch(1), nobody) == (bare, NoReplicas())
    assert produce(bare, TOPIC, batch(1), Primary([]), nobody) == (bare, NoReplicas())


def test_a_batch_goes_to_the_listed_head_at_its_primary() -> None:
    """[PRD-9] The replicas are those that the view lists, in their order."""
    control = ControlPlane()
    front = frontend(opened(S0, 0, (B2, B1)))

    planned, _ = produce_plan(front, TOPIC, batch(1), control)

    assert planned.heads[ROOT].replica_set == (B2, B1)
    assert control.sent == []


def test_a_frontend_opens_with_every_option_that_it_is_given() -> None:
    """[PLC-3, PLC-4] Each argument ends up in the matching field of `Options`."""
    attributes = Map({B1: Map({"rack": "r1"})})

    front = frontends.open(
        brokers=[B1, B2],
        replication_factor=2,
        segment_max_bytes=ByteSize(1),
        spread_by="rack",
        broker_attributes=attributes,
        min_domains=2,
        placement_policy="soft",
    )

    assert front.options == Options(
        (B1, B2), 2, ByteSize(1), "rack", attributes, min_domains=2, placement_policy="soft"
    )


def test_a_frontend_opens_with_one_replica_and_soft_placement_by_default() -> None:
    """[PLC-3] The soft policy accepts replicas that cover too few failure domains."""
    assert frontends.open(brokers=[B1]).options == Options((B1,), placement_policy="soft")
    assert Options((B1,)).replication_factor == 1


def test_a_placement_without_a_policy_accepts_too_few_domains() -> None:
    """[PLC-11] For `place` itself, the default policy is soft."""
    # One replica, spread by rack, cannot cover the two racks that are asked for.
    assert place(S0, [B1], 1, "rack", Map(), 2) == (B1,)


def test_removing_a_missing_key_leaves_a_map_unchanged() -> None:
    """So a frontend can drop a head without first checking that it has one."""
    some = Map({"a": 1})

    assert without(some, "b") == some
    assert without(some, "a") == Map()


@pytest.mark.parametrize(
    ("record", "size"),
    [
        (Record(None, b""), 39),
        (Record(b"key", b"value"), 47),
        (Record(b"k", b"v", headers=((b"a", b"bc"), (b"", b""))), 39 + 2 + 11 + 8),
    ],
)
def test_the_encoded_size_counts_key_value_headers_and_overhead(record: Record, size: int) -> None:
    """[PRD-1] The overhead is 39 bytes for the record, and 8 for each header."""
    assert encoded_size(record) == size
