"""What the tests of conformance share: worlds, steps, and runs of them."""

import os
import sys
from threading import Thread
from typing import BinaryIO

from malachi_model.checker.conform.channel import AnswerFun, DueFun, InProcess
from malachi_model.checker.conform.messages import BYE, Level, Limits, Message
from malachi_model.checker.conform.mismatches import CallMismatch
from malachi_model.checker.conform.pipes_and_sockets import Streams
from malachi_model.checker.conform.reports.summary import format_claim
from malachi_model.checker.conform.serving import ReferenceAdapter, reference_adapter, serve
from malachi_model.checker.conform.session import AdapterSession, greet
from malachi_model.checker.conform.steps import BrokerCall, Step, ViewOf
from malachi_model.checker.conform.suite_run import run_scenario
from malachi_model.checker.model.calls.environment import Mode, new_backend
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Record

PATIENT = Limits(start_ms=120_000, turn_ms=60_000)
QUICK = Limits(start_ms=20_000, turn_ms=2_000)
SERVE = [sys.executable, "-m", "malachi_model.checker.conform"]
"""The reference as a program."""


class Wired:
    """An adapter of this process behind pipes, with a thread of its own: the lines are real."""

    def __init__(self, adapter: ReferenceAdapter, limits: Limits = PATIENT) -> None:
        theirs, to_them = os.pipe()
        ours, to_us = os.pipe()
        self._files = [os.fdopen(to_them, "wb", 0), os.fdopen(ours, "rb", 0)]
        heard, said = os.fdopen(theirs, "rb"), os.fdopen(to_us, "wb")
        self._thread = Thread(target=self._serve, args=(adapter, heard, said), daemon=True)
        self._thread.start()
        self._streams = Streams(ours, to_them, limits)

    def exchange(
        self, message: Message, answer: AnswerFun | None = None, due: DueFun | None = None
    ) -> Message:
        """One turn."""
        return self._streams.exchange(message, answer, due)

    def close(self) -> None:
        """Say goodbye."""
        self._streams.send_without_reply(BYE)
        self._thread.join()
        for file in self._files:
            file.close()

    def stderr_tail(self) -> bytes:
        """It has no standard error of its own."""
        return b""

    @staticmethod
    def _serve(adapter: ReferenceAdapter, heard: BinaryIO, said: BinaryIO) -> None:
        with heard, said:
            serve(adapter, heard, said)


def opened(broker: str = "f1", **options: object) -> BrokerCall:
    """A broker is opened on the control plane."""
    given: dict[str, object] = {
        "brokers": ("b1", "b2", "b3"),
        "replication_factor": 2,
        "segment_max_bytes": 200,
        "spread_by": None,
        "broker_attributes": Map(),
        "min_domains": None,
        "placement_policy": "hard",
        "view": ViewOf(),
    }
    return BrokerCall(broker, "open", {**given, **options})


def created(topic: str = "t", bits: int = 4) -> BrokerCall:
    """A topic is created."""
    return BrokerCall("f1", "create_topic", {"topic": topic, "bits": bits})


def produced(*keys: bytes, op: str = "produce", broker: str = "f1") -> BrokerCall:
    """Records with these keys are produced."""
    records = tuple(Record(key, b"value") for key in keys)
    return BrokerCall(broker, op, {"topic": "t", "records": records})


def judged(
    *steps: Step,
    adapter: ReferenceAdapter | None = None,
    mode: Mode = "authoritative",
    level: Level = "L3",
) -> CallMismatch | None:
    """What comes of steps against an adapter in this process."""
    channel = InProcess(adapter or reference_adapter())
    return AdapterSession(channel, greet(channel, QUICK), new_backend(mode), level).run(steps)


def claim(results):
    """What results show, by profile."""
    return format_claim(
        (each.level, each.lacks or each.scenario.reported_profiles) for each in results
    )


def run_all(bench, scenarios, level, *, shrink=True):
    """The result of each scenario in turn."""
    for scenario in scenarios:
        yield run_scenario(bench, scenario, level, shrink=shrink)
