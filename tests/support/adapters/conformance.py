"""Builds and runs small scenarios for the tests of `conform run`.

That command sends calls to a user's frontend through an *adapter*, and compares the results with
the reference. For example, `judged(opened(), created(), produced(b"k"))` makes three calls, and
returns the first mismatch. The adapter protocol calls a frontend a `broker`.
"""

import os
import sys
from threading import Thread
from typing import BinaryIO

from malachi_model.checker.calls.environment import Mode, new_backend
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.session import AdapterSession, greet
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step, ViewOf
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.results.claims import format_claim
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    ReferenceAdapter,
    reference_adapter,
    serve,
)
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Level, Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import Program
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Record

PATIENT = Limits(start_ms=120_000, turn_ms=60_000)
QUICK = Limits(start_ms=20_000, turn_ms=2_000)
SERVE = [sys.executable, "-m", "malachi_model.checker.conform"]
"""The reference as a program."""


class Wired(Program):
    """A channel to an adapter in another thread, over real pipes, so that messages are encoded."""

    def __init__(self, adapter: ReferenceAdapter, limits: Limits = PATIENT) -> None:
        adapter_reads, test_writes = os.pipe()
        test_reads, adapter_writes = os.pipe()
        files = [os.fdopen(test_writes, "wb", 0), os.fdopen(test_reads, "rb", 0)]
        requests, replies = os.fdopen(adapter_reads, "rb"), os.fdopen(adapter_writes, "wb")
        self._thread = Thread(target=self._serve, args=(adapter, requests, replies), daemon=True)
        self._thread.start()
        super().__init__(files, limits, None)

    def close(self) -> None:
        """Tell the adapter to stop, close the pipes, and wait for its thread."""
        super().close()
        self._thread.join()

    @staticmethod
    def _serve(adapter: ReferenceAdapter, requests: BinaryIO, replies: BinaryIO) -> None:
        with requests, replies:
            serve(adapter, requests, replies)


def opened(broker: str = "f1", **options: object) -> BrokerCall:
    """Return the call that starts a frontend, by default with three brokers and two replicas."""
    defaults: dict[str, object] = {
        "brokers": ("b1", "b2", "b3"),
        "replication_factor": 2,
        "segment_max_bytes": 200,
        "spread_by": None,
        "broker_attributes": Map(),
        "min_domains": None,
        "placement_policy": "hard",
        "view": ViewOf(),
    }
    return BrokerCall(broker, "open", {**defaults, **options})


def created(topic: str = "t", bits: int = 4) -> BrokerCall:
    """Return the call that creates a topic with `2 ** bits` key positions."""
    return BrokerCall("f1", "create_topic", {"topic": topic, "bits": bits})


def produced(*keys: bytes, op: str = "produce", broker: str = "f1") -> BrokerCall:
    """Return the call that produces one record for each key."""
    records = tuple(Record(key, b"value") for key in keys)
    return BrokerCall(broker, op, {"topic": "t", "records": records})


def judged(
    *steps: Step,
    adapter: ReferenceAdapter | None = None,
    mode: Mode = "authoritative",
    level: Level = "L3",
) -> CallMismatch | None:
    """Run steps against an adapter in this process; return the first mismatch, or None."""
    channel = InProcess(adapter or reference_adapter())
    return AdapterSession(channel, greet(channel, QUICK), new_backend(mode), level).run(steps)


def claim(results):
    """Return the summary of which profiles (groups of calls) have passed, and at which level."""
    return format_claim((result.level, result.profiles) for result in results)


def run_all(bench, scenarios, level, *, shrink=True):
    """Run some scenarios one after the other, and yield the result of each."""
    for scenario in scenarios:
        yield run_scenario(bench, scenario, level, shrink=shrink)
