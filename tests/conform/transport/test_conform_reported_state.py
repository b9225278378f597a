"""Adapters that send their state with each reply save a round trip, and get the same verdict.

Only the conformance level "L3" compares states. The harness asks for one with `show` in a call, or
else with a separate snapshot request.
"""

from collections.abc import Callable

import pytest

from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.session import AdapterSession, greet
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, StateCheck, Step
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    ReferenceAdapter,
    reference_adapter,
)
from malachi_model.checker.conform.transport.channel import (
    AnswerFun,
    InProcess,
    Line,
    RecordingChannel,
)
from malachi_model.checker.conform.transport.messages import Level, Message
from malachi_model.spec.replies import InvalidArgument
from malachi_model.spec.vocabulary import RangeId, Sequence, TopicName
from tests.support.adapters.conformance import QUICK, Wired, created, opened, produced, run_all

INVALID_OPEN = opened(replication_factor=0)
STEPS: tuple[Step, ...] = (opened(), created(), produced(b"a", b"b"))
Change = Callable[[Message, Message], Message]
"""Takes a message and its answer; the answer that is sent instead."""


class Changed(ReferenceAdapter):
    """The reference adapter, with each of its answers passed through `change`."""

    def __init__(self, change: Change) -> None:
        super().__init__(OPERATIONS, {})
        self.change = change

    def handle(self, message: Message, effect: AnswerFun) -> Message | None:
        """Answer one message."""
        answer = super().handle(message, effect)
        return None if answer is None else self.change(message, answer)


def asked_only(message: Message, answer: Message) -> Message:
    """Change the handshake so that the adapter shows its state only on a snapshot request."""
    if message["type"] == "hello":
        can = answer["capabilities"]
        assert isinstance(can, dict)
        return {**answer, "capabilities": {**can, "show": False}}
    return answer


def replied(**changed: object) -> Change:
    """A change that overrides fields of each reply. A field set to None is removed."""

    def change(_message: Message, answer: Message) -> Message:
        if answer["type"] != "reply":
            return answer
        return {name: each for name, each in {**answer, **changed}.items() if each is not None}

    return change


def run_changed(
    change: Change, *steps: Step, level: Level = "L3", is_wired: bool = False
) -> tuple[CallMismatch | None, list[Line]]:
    """Run steps on the changed reference. Return the mismatch, if any, and all messages."""
    adapter = Changed(change)
    channel = Wired(adapter) if is_wired else InProcess(adapter)
    recorder = RecordingChannel(channel)
    try:
        session = AdapterSession(
            recorder, greet(channel, QUICK), new_backend("authoritative"), level
        )
        return session.run(steps), recorder.lines
    finally:
        channel.close()


def types(lines: list[Line]) -> list[object]:
    """The type of each message in a transcript."""
    return [message["type"] for _, message in lines]


@pytest.mark.parametrize("is_wired", [False, True])
def test_an_adapter_that_sends_its_state_with_replies_gets_no_snapshot_request(
    is_wired: bool,
) -> None:
    found, lines = run_changed(lambda _, answer: answer, *STEPS, is_wired=is_wired)

    assert found is None
    assert "snapshot" not in types(lines)
    shown = [message for _, message in lines if message["type"] == "reply"]
    assert all("state" in message for message in shown)
    assert len(shown) == len(STEPS)


def test_an_adapter_that_omits_its_state_gets_a_snapshot_request_after_each_call() -> None:
    found, lines = run_changed(asked_only, *STEPS)

    assert found is None
    assert types(lines).count("snapshot") == len(STEPS)
    assert not any("show" in message or "state" in message for _, message in lines)


def test_no_state_is_requested_below_l3() -> None:
    found, lines = run_changed(lambda _, answer: answer, *STEPS, level="L2")

    assert found is None
    assert not any("show" in message for _, message in lines)


@pytest.mark.parametrize("is_wired", [False, True])
@pytest.mark.parametrize(
    ("change", "outcome"),
    [
        (replied(state=None), "error/protocol"),
        (replied(state=[]), "error/protocol"),
        (replied(state={}), "error/protocol"),
        (replied(value=None), "error/protocol"),
        (replied(more=1), "error/protocol"),
        (replied(id=7), "error/protocol"),
    ],
)
def test_a_reply_without_the_requested_state_is_rejected(
    change: Change, outcome: str, is_wired: bool, golden
) -> None:
    found, _ = run_changed(change, *STEPS, is_wired=is_wired)

    assert found is not None
    assert found.outcome == outcome
    golden("conform run", found.text)


def test_a_state_that_nobody_asked_for_is_an_unknown_field(golden) -> None:
    def unasked(message: Message, answer: Message) -> Message:
        return replied(state={})(message, asked_only(message, answer))

    found, _ = run_changed(unasked, *STEPS)

    assert found is not None
    assert found.outcome == "error/protocol"
    golden("conform run", found.text)


def test_a_refused_open_shows_nothing_or_the_broker_that_was_there_before(golden) -> None:
    """A refused `open` passes before and after a valid one, but may not invent a state."""
    assert (
        run_changed(lambda _, answer: answer, INVALID_OPEN, *STEPS, INVALID_OPEN, *STEPS)[0] is None
    )

    found, _ = run_changed(replied(state={}), INVALID_OPEN)

    assert found is not None
    golden("conform run", found.text)


def test_encoding_one_refusal_does_not_affect_how_a_later_one_is_checked() -> None:
    # Another refusal is encoded between two runs. The second must still reject a state that comes
    # with a refused `open`.
    run_changed(replied(), INVALID_OPEN)
    OPERATIONS["open"].reply.encode(InvalidArgument("replica_set", "has changed"))

    assert run_changed(replied(state={}), INVALID_OPEN)[0] is not None


def test_a_wrong_reply_is_named_before_the_state_that_comes_with_it() -> None:
    refused = {"tag": "error", "value": {"tag": "no_brokers", "value": {"#tup": []}}}

    def both(message: Message, answer: Message) -> Message:
        is_last = message.get("op") == "produce"
        return replied(value=refused, state={})(message, answer) if is_last else answer

    found, _ = run_changed(both, *STEPS)

    assert found is not None
    assert (found.outcome, found.step) == ("fail/reply", len(STEPS) - 1)


def test_a_state_that_lags_by_one_call_fails_with_the_stale_field_named() -> None:
    """[PRD-19] This adapter sends the state from before each call.

    So its state after step 1 lacks the topic that this step created.
    """

    class Late(ReferenceAdapter):
        def handle(self, message: Message, effect: AnswerFun) -> Message | None:
            before = super().handle({**message, "type": "snapshot"}, effect) if self.brokers else {}
            answer = super().handle(message, effect)
            if before and answer is not None and "state" in answer:
                answer["state"] = before["value"]
            return answer

    channel = InProcess(Late(OPERATIONS, {}))
    session = AdapterSession(channel, greet(channel, QUICK), new_backend("authoritative"))

    found = session.run((*STEPS, produced(b"a")))

    assert found is not None
    assert (found.outcome, found.step) == ("fail/state", 1)
    assert found.places[0].path.startswith("state.view")


def test_a_snapshot_that_contradicts_the_state_in_the_replies_fails() -> None:
    def two_faced(message: Message, answer: Message) -> Message:
        if message["type"] != "snapshot":
            return answer
        state = answer["value"]
        assert isinstance(state, dict)
        return {**answer, "value": {**state, "offsets": {"#map": []}}}

    found, lines = run_changed(two_faced, *STEPS, StateCheck("f1"))

    assert found is not None
    assert (found.outcome, found.step) == ("fail/state", len(STEPS))
    assert types(lines).count("snapshot") == 1


def test_a_crash_that_is_allowed_is_followed_by_a_snapshot() -> None:
    """A read of 0 records may crash. A crash message has no state, so the harness asks for it."""
    root = RangeId(TopicName("t"), Sequence(0))
    reading = BrokerCall("f1", "read", {"range": root, "offset": 0, "max": 0})

    def crash(message: Message, answer: Message) -> Message:
        if message.get("op") != "read":
            return answer
        return {"type": "crash", "id": answer["id"], "kind": "argument", "message": "no"}

    found, lines = run_changed(crash, *STEPS, reading)

    assert found is None
    assert types(lines).count("snapshot") == 1


def outcomes(adapter: ReferenceAdapter) -> list[tuple[object, ...]]:
    """Run all shipped scenarios, and return their results in a comparable form."""
    bench = Bench(lambda: InProcess(adapter), QUICK)
    return [
        (each.scenario.id, each.outcome, each.level, each.calls, each.steps)
        for each in run_all(bench, shipped_scenarios(), "L3", shrink=False)
    ]


@pytest.mark.slow
def test_the_reference_passes_every_scenario_whichever_way_it_shows_its_state() -> None:
    asked = outcomes(Changed(asked_only))

    assert asked == outcomes(reference_adapter())
    assert {outcome for _, outcome, *_ in asked} == {"pass"}
