"""Any order and page size that the source document leaves open passes, unless a client is harmed.

Names such as V1 are those of changes to the port, in `tests/data/javascript_port/changes.js`.
"""

from dataclasses import replace
from itertools import permutations

import pytest

from malachi_model.checker.calls import operations
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, ViewOf, foreign_step
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.support.exits import Exit
from malachi_model.spec.commands import RegisterSegment, SealSegment, SplitRange
from malachi_model.spec.replies import Records
from malachi_model.spec.vocabulary import RangeId, SegmentId
from testbed.javascript_port import SCENARIOS
from tests.support.adapters.conformance import created, judged, opened, produced
from tests.support.adapters.javascript_port import conform_port, needs_node

FIRST_FIVE = "V1,V2,V3,V4,V5"
VARIATIONS = (FIRST_FIVE, "M01,V6,V7,V8,V9,V10,V11,V13,V14,V15", "V12,V16,V17")
"""The changes that can be made together."""


@needs_node
@pytest.mark.slow
@pytest.mark.parametrize("changes", VARIATIONS)
@pytest.mark.parametrize(
    "names",
    [
        "history-* walk-core-0 walk-selected-failed-reads-1",
        pytest.param("*", marks=pytest.mark.long),
    ],
    ids=["sample", "whole"],
)
def test_a_port_with_other_orders_and_sizes_passes(changes, names):
    only = (f"--only={name}" for name in names.split())

    assert conform_port(*only, changes=[changes]) == Exit.OK


@needs_node
@pytest.mark.slow
def test_eight_batches_may_go_in_the_order_of_their_first_records():
    assert conform_port("--scenarios", SCENARIOS, changes=[FIRST_FIVE]) == Exit.OK


@needs_node
@pytest.mark.slow
@pytest.mark.parametrize("mistake", ["S1", "S2", "S3", "S4", "S5"])
def test_a_page_that_loses_repeats_or_withholds_records_fails(mistake):
    assert conform_port("--only", "history-*", changes=[mistake]) == Exit.BROKEN


def with_call(operation):
    """The reference with one other call."""
    return reference_adapter({**operations.OPERATIONS, operation.name: operation})


@pytest.mark.parametrize("op", ["read", "read_consume", "stream_history"])
def test_a_correct_prefix_fails_if_the_next_page_does_not_go_on(op):
    def never_past_the_first_record(original, front, *given):
        def read(broker, segment, offset, _most):
            return given[-1](broker, segment, offset, 1) if offset == 0 else Records(())

        return original(front, *given[:-1], read)

    start = {"offset": 0} if op == "read" else {"cursor": "start"}
    read = BrokerCall("f1", op, {"range": RangeId("t", 0), **start, "max": 5})
    adapter = with_call(operations.operation_with(op, never_past_the_first_record))

    mismatch = judged(opened(), created(), produced(b"a", b"b"), read, adapter=adapter)

    assert "in its next page" in mismatch.text


@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_a_plan_may_adopt_segments_before_and_after_a_command_brings_a_new_view(order):
    """The ranges 3 and 4 have got new segments, which only the registration for range 2 shows."""

    def plan(front, args, effects):
        groups = operations.group_by_range(front, args)
        return operations.plan_groups(front, [groups[index] for index in order], effects)

    def registered(seq):
        ranges = (RangeId("t", 3), RangeId("t", 4))
        return [RegisterSegment(one, SegmentId(one, seq), ("b1",), 0) for one in ranges]

    splits = [SplitRange(RangeId("t", seq)) for seq in (0, 1)]
    seals = [SealSegment(command.segment_id, 0, 0, 0) for command in registered(0)]
    steps = (
        opened(),
        created(),
        *map(foreign_step, splits + registered(0)),
        BrokerCall("f1", "put_cache", {"view": ViewOf(), "unreachable": ()}),
        *map(foreign_step, seals + registered(1)),
        produced(*(bytes([key]) for key in range(20)), op="produce_plan"),
    )
    adapter = with_call(replace(operations.OPERATIONS["produce_plan"], run=plan))

    assert judged(*steps, adapter=adapter) is None
