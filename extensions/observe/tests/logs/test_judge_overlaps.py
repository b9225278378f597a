"""Acknowledged batches that share an offset fail `durability`, and no others do."""

import random

import pytest

from extensions.observe.tests.logs.test_judge_logs import OPENED, S0, adopted, log
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.logs.checks.batch_spans import AcknowledgedSpans
from malachi_model.extensions.observe.logs.checks.segment_facts import OffsetSpan


def planned(count, node="f"):
    """Return the event in which a frontend plans a batch for S0, always from offset 0."""
    records = [{"hash": at, "size": 44, "offset": None} for at in range(count)]
    sent = {"range_id": S0[0], "segment_id": S0, "primary": "b", "replica_set": ["b"]}
    sent |= {"base_offset": 0, "records": records, "first": 0, "last": count - 1, "count": count}
    reply = {"ok": [[[S0[0], [0, count - 1]]], [sent]]}
    args = {"topic": "t", "records": records}
    return {"event": "produce_plan", "node": node, "args": args, "reply": reply}


def written(offsets, node):
    return planned(len(offsets), node), adopted(offsets[-1]) | {"node": node}


def report_on(*events):
    return log(*OPENED, *events, kinds=("command", "produce"))


@pytest.mark.parametrize("node", ["f", "g"])
def test_two_batches_fail_exactly_if_they_share_an_offset(node):
    first = range(2, 6)
    for second in (range(start, end) for end in range(9) for start in range(end)):
        may_be_repeated_answer = node == "f" and second.stop == first.stop
        is_lost = bool({*first} & {*second}) and not may_be_repeated_answer

        report = report_on(*written(first, "f"), *written(second, node))

        assert report.exit(["durability"]) == (Exit.BROKEN if is_lost else Exit.OK), second


@pytest.mark.parametrize("seed", range(20))
def test_reordered_lost_and_repeated_answers_raise_no_alarm(seed):
    dice, events, answers, end = random.Random(seed), [], [], 0
    for _ in range(12):
        count = dice.randint(1, 5)
        plan, answer = written(range(end, end + count), dice.choice("fg"))
        end += count
        events.append(plan)
        answers += [answer] * dice.choice((0, 1, 1, 1, 2))
        dice.shuffle(answers)
        while answers and dice.random() < 0.6:
            events.append(answers.pop())

    assert report_on(*events, *answers).exit(["durability"]) == Exit.OK


@pytest.mark.parametrize(
    "plans",
    [
        [planned(4) | {"n": 2}],
        [{"event": "produce_plan", "node": "f"}, planned(4)],
        [planned(1) | {"args": 7, "reply": 7}, planned(4)],
    ],
)
def test_an_answer_for_a_plan_that_the_log_lacks_raises_no_alarm(plans):
    assert not report_on(*written(range(4), "g"), *plans, adopted(4)).harm


def test_only_the_latest_batches_are_remembered():
    spans = AcknowledgedSpans(2)
    for start in (4, 0, 2):
        assert spans.add("s", OffsetSpan(start, start + 2, None)) is None

    assert spans.add("s", OffsetSpan(3, 6, None)).start == 2
    assert spans.add("s", OffsetSpan(4, 6, None)) is None
