"""Brokers with their own hash: each run asks them where keys and segments belong.

The calls `position` and `rank`, which answer those questions, are the adapter's oracles.
"""

import zlib
from collections.abc import Iterator
from dataclasses import replace
from itertools import count, repeat

import pytest

from malachi_model.checker.calls.calls import Answered, Arguments, Effects
from malachi_model.checker.calls.environment import Injected, new_backend
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.wire_values import codec_of
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.oracles import OracleAnswers
from malachi_model.checker.conform.frontend.checking.session import AdapterSession, greet
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.stand_ins.serving import ReferenceAdapter
from malachi_model.checker.conform.transport.channel import (
    AnswerFun,
    InProcess,
    Line,
    RecordingChannel,
)
from malachi_model.checker.conform.transport.messages import Message
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.vnodes import single
from malachi_model.spec.replies import Failed, Refusal
from malachi_model.spec.vocabulary import Broker, Position, RangeId, SegmentId, Sequence, TopicName
from tests.support.adapters.conformance import QUICK, created, opened, produced

ROOT = RangeId(TopicName("t"), Sequence(0))
SPLIT = BrokerCall("f1", "split_range", {"range": ROOT})
KEY, SEGMENT = codec_of(bytes | None), codec_of(SegmentId)


class Hashing(ReferenceAdapter):
    """Hashes in a way of its own, with a salt that may be another after each reset."""

    def __init__(self, salts: Iterator[int]) -> None:
        options = Options((), position_fun=self.position, rank_fun=self.rank)
        super().__init__(OPERATIONS, {}, "hashing", "", Frontend(options, single()))
        self.salts = salts
        self.salt = 0

    def position(self, key: bytes | None, size: int) -> Position:
        """Where a key falls."""
        return Position(zlib.crc32(repr((self.salt, key)).encode()) % size)

    def rank(self, segment: SegmentId, broker: Broker) -> int:
        """How high a broker ranks."""
        return zlib.crc32(repr((self.salt, segment, broker)).encode())

    def handle(self, message: Message, effect: AnswerFun) -> Message | None:
        """Answer one message."""
        if message["type"] == "reset":
            self.salt = next(self.salts)
        args = message.get("args")
        if isinstance(args, dict) and message["op"] == "position":
            found = self.position(KEY.decode(args["key"], "key"), int(str(args["size"])))
            return {"type": "reply", "id": message["id"], "value": found}
        if isinstance(args, dict) and message["op"] == "rank":
            segment, brokers = (
                SEGMENT.decode(args["segment"], "segment"),
                args["brokers"],
            )
            assert isinstance(brokers, list)
            names = sorted(brokers, key=lambda one: self.rank(segment, Broker(str(one))))
            return {"type": "reply", "id": message["id"], "value": names[::-1]}
        answer = super().handle(message, effect)
        if message["type"] == "hello":
            answer["capabilities"] |= {"position": "oracle", "placement": "oracle"}
        return answer


def runs(
    adapter: ReferenceAdapter, steps: tuple[Step, ...], times: int
) -> list[tuple[CallMismatch | None, list[Line]]]:
    """Run the steps repeatedly on one adapter. Return each run's mismatch and messages."""
    welcome = greet(InProcess(adapter), QUICK)
    can = replace(welcome.capabilities, position="oracle", placement="oracle")
    knowledge = OracleAnswers()
    found = []
    for _ in range(times):
        recorder = RecordingChannel(InProcess(adapter))
        greeted = replace(welcome, capabilities=can)
        session = AdapterSession(recorder, greeted, new_backend("authoritative"), "L3", knowledge)
        found.append((session.run(steps), recorder.lines))
    return found


STEPS = (opened(), created(), SPLIT, produced(b"a", b"b", b"c"), produced(b"d", b"a"))


def test_each_run_queries_the_hash_oracles_again_and_gives_the_same_transcript() -> None:
    first, second, third = runs(Hashing(repeat(7)), STEPS, 3)

    assert first[0] is None
    assert first == second == third
    asked = [message["op"] for _, message in first[1] if message["type"] == "call"]
    # One query for each of the keys a to d, and one for the segment of each child range.
    assert asked.count("position") == 4
    assert asked.count("rank") == 2


def test_an_adapter_may_change_its_hash_between_runs() -> None:
    found = runs(Hashing(count()), STEPS, 6)

    assert [mismatch for mismatch, _ in found] == [None] * 6
    assert len({str(lines) for _, lines in found}) > 1


def test_a_hash_that_changes_within_a_run_is_a_wrong_effect() -> None:
    """The salt changes at each produce, so the broker's requests contradict its oracles."""

    class Fickle(Hashing):
        def handle(self, message: Message, effect: AnswerFun) -> Message | None:
            if message["type"] == "call" and message["op"] == "produce":
                self.salt += 1
            return super().handle(message, effect)

    ((mismatch, _),) = runs(Fickle(repeat(7)), STEPS, 1)

    assert mismatch is not None
    assert mismatch.outcome == "fail/effect"


@pytest.mark.parametrize("at", [0, 1])
def test_ranges_in_another_order_are_judged_where_a_call_ends_early(at: int) -> None:
    """[PRD-7] A produce may take its two ranges in reverse order, even if a failed batch ends it.

    The harness cannot know which range comes first, so it asks for the replicas of both.
    """
    operation = OPERATIONS["produce"]
    assert operation.grouped is not None
    run_groups, route = operation.grouped.run, operation.grouped.route

    def backwards(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        groups = route(front, args)
        if isinstance(groups, Refusal):
            return front, groups
        return run_groups(front, groups[::-1], effects)

    adapter = Hashing(repeat(7))
    adapter.operations = {**OPERATIONS, "produce": replace(operation, run=backwards)}
    # The batch number `at`, from 0, fails. That ends the call.
    faults = (Injected("replicate", at, Failed("no")),)
    keys = tuple(bytes([number]) for number in range(12))
    steps = (opened(), created(), SPLIT, replace(produced(*keys), faults=faults))

    ((mismatch, lines),) = runs(adapter, steps, 1)

    assert mismatch is None
    assert sum(message.get("op") == "rank" for _, message in lines) == 2


def test_an_adapter_with_malachis_hash_gets_no_oracle_queries() -> None:
    recorder = RecordingChannel(InProcess(ReferenceAdapter(OPERATIONS, {})))
    session = AdapterSession(recorder, greet(recorder, QUICK), new_backend("authoritative"))

    assert session.run(STEPS) is None
    asked = [message["op"] for _, message in recorder.lines if message["type"] == "call"]
    assert asked == [step.op for step in STEPS]
