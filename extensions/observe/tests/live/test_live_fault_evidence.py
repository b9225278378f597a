"""The load goes on during a fault, and a pass needs evidence. All runs are in simulated time.

The broker is a fake in this process. A fault's command is a list of words: `on` and `off` switch
the fault, and a number waits that many seconds. `on_since` is the time at which it was switched on,
or None. Exit code 0 is a pass, 1 a failure, 2 bad input, and 3 undecided.
"""

import asyncio
import json
import re
from itertools import pairwise
from random import Random

import pytest

from extensions.observe.tests.support.live_clusters import SECRET, demo, history_in, live
from extensions.observe.tests.support.simulated_programs import (
    NODES,
    REFUSED,
    TIMED_OUT,
    Broker,
    serving,
)
from malachi_model.extensions.observe.live import fault_commands, fault_evidence
from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.demo.servers import Demo
from malachi_model.extensions.observe.live.disturbances import Call, NodeCalls, is_noticed
from malachi_model.extensions.observe.live.timeline import FaultSpan
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow
REAL, IDLE = "do = 'on'\nundo = 'off'", "do = '0'\nundo = '0'"
"""The commands of a fault that has an effect, and of one that does nothing."""


@pytest.fixture
def against(capsys, tmp_path):
    """Runs the test on a fake broker with one fault, named `it`; returns exit code and report."""

    def run(broker, fault="", *more, seconds=8, form="json"):
        given = [*NODES, "--client=any", f"--seconds={seconds}", "--patience=1", *more]
        if fault:
            (tmp_path / "f.toml").write_text(f"nodes = ['n']\nevery = 2\nlasts = 1\n[it]\n{fault}")
            given += ["--faults", tmp_path / "f.toml"]
        with serving(broker):
            code, out, _ = live(capsys, tmp_path, *given, "--format", form)
        if form == "text":
            return code, " ".join(out.split())
        validator("conform-live").validate(json.loads(out))
        return code, json.loads(out)

    return run


# Load during a fault


class _Paused(Broker):
    """The fault pauses the first node."""

    async def call(self, request):
        began = monotonic()
        while self.on_since and request["node"] == NODES[0]:
            if monotonic() - began > 10:
                return TIMED_OUT
            await asyncio.sleep(0.1)
        return await super().call(request)


class _PausedLeader(_Paused):
    """Until they have elected a new leader, the other nodes pass calls on to the paused one."""

    async def call(self, request):
        if self.on_since and monotonic() - self.on_since < 4:
            await asyncio.sleep(10)
            return TIMED_OUT
        return await super().call(request)


class _NeedsEveryNode(_Paused):
    """A client program that cannot start while a node is paused."""

    async def hello(self):
        return REFUSED if self.on_since else {}


@pytest.mark.parametrize("kind", [_Paused, _PausedLeader, _NeedsEveryNode])
def test_writes_that_are_lost_after_a_failover_fail_the_run(kind, against):
    class Forgetful(kind):
        async def call(self, request):
            is_failed_over = self.on_since and monotonic() - self.on_since > 4
            if is_failed_over and request["op"] == "produce" and request["node"] != NODES[0]:
                return {}
            return await super().call(request)

    code, report = against(Forgetful(), f"{REAL}\nlasts = 60")

    (injection,) = report["evidence"]["it"]["injections"]
    assert code == 1
    assert 10 < report["losses"]["never delivered"] <= injection["writes_acknowledged"]


@pytest.mark.long_except("_PausedLeader")
@pytest.mark.parametrize("kind", [_Paused, _PausedLeader])
def test_calls_begin_at_the_other_nodes_throughout_a_long_pause(kind, against, tmp_path):
    broker = kind()
    code, report = against(broker, f"{REAL}\nlasts = 60", "--rate=25", seconds=26)

    (injection,) = report["evidence"]["it"]["injections"]
    since, until = injection["from"] * 1000, injection["to"] * 1000
    calls = [it for it in history_in(tmp_path) if "invoke" in it and since < it["time"] < until]
    assert code == 0
    assert injection["calls_began"] == pytest.approx(len(calls), abs=2)
    assert 300 < injection["calls_acknowledged"] < injection["calls_began"]
    assert 8 < broker.most_copies <= 40
    for node in NODES[1:]:
        times = [since, *(call["time"] for call in calls if call["node"] == node), until]
        assert max(later - earlier for earlier, later in pairwise(times)) < 2000


def test_the_verdict_says_if_a_pause_ended_before_the_failover(against):
    code, out = against(_PausedLeader(), f"{REAL}\nlasts = 60", seconds=4, form="text")

    assert code == 0
    assert "a failover during it on n (" in out.partition("Not tested:")[2]


def test_a_slow_command_neither_hides_its_pause_nor_counts_earlier_writes(against):
    code, report = against(_PausedLeader(), "do = '3 on'\nundo = 'off'")

    injection = report["evidence"]["it"]["injections"][0]
    assert code == 0
    assert injection["confirmed"]
    assert injection["writes_acknowledged"] == 0


def test_a_program_that_cannot_start_during_a_fault_passes_with_a_caveat(against):
    code, report = against(_NeedsEveryNode(), f"{REAL}\nlasts = 3")

    assert code == 0
    assert "the full load during faults" in report["conclusion"]["lines"][0]


@pytest.fixture
def on_malachi(capsys, tmp_path, monkeypatch):
    """Runs with a fault whose commands are methods of the demo, or `true`."""
    monkeypatch.setenv("MALACHI_PASSWORD", SECRET)

    def run(generation, do, undo, seconds):
        async def command(name, _, variables):
            if name != "true":
                await getattr(cluster, name)(variables)

        monkeypatch.setattr(fault_commands, "run_command", command)
        with demo(generation) as cluster:
            path = tmp_path / "f.toml"
            top = f"nodes = ['{cluster.addresses[0]}']\nlasts = 60"
            path.write_text(f"{top}\n[it]\ndo = '{do}'\nundo = '{undo}'")
            given = "--user=app", "--faults", path, f"--seconds={seconds}", "--format=json"
            code, out, _ = live(capsys, tmp_path, *cluster.addresses, *given)
        return code, json.loads(out)

    return run


@pytest.mark.long_except("G3")
@pytest.mark.parametrize("generation", ["G1", "G3"])
def test_malachis_clients_write_to_the_end_of_a_pause(generation, on_malachi, tmp_path):
    code, report = on_malachi(generation, "pause", "resume", 6)

    lines = history_in(tmp_path)
    writes = {it["invoke"] for it in lines if it.get("op") == "produce" and it["time"] > 5000}
    assert code == 0
    assert sum(it.get("ok") in writes and it["time"] < 6000 for it in lines[1:-1]) > 10
    assert report["evidence"]["it"]["injections"][0]["writes_acknowledged"] > 30


@pytest.mark.parametrize(
    ("do", "undo"),
    [("pause", "resume"), ("pause_soon", "resume"), ("kill", "restart")],
)
def test_a_probe_confirms_a_fault_that_no_call_has_noticed(
    do, undo, on_malachi, tmp_path, monkeypatch
):
    async def pause_soon(cluster, variables):
        """Like a signal, which takes effect only after its command has ended."""
        loop = asyncio.get_running_loop()
        loop.call_later(0.05, lambda: loop.create_task(cluster.pause(variables)))

    monkeypatch.setattr(Demo, "pause_soon", pause_soon, raising=False)
    monkeypatch.setattr(fault_evidence, "is_noticed", lambda *_: False)

    _, report = on_malachi("G4", do, undo, 2.5)

    (ended,) = (line for line in history_in(tmp_path) if line.get("phase") == "end")
    assert ended["stopped"] == [ended["node"]]
    assert "the fault it" not in report["conclusion"]["lines"][0]


def test_an_idle_fault_passes_on_malachi_and_the_verdict_names_it(on_malachi):
    code, report = on_malachi("G1", "true", "true", 2)

    assert code == 0
    assert "Not tested: the fault it" in report["conclusion"]["lines"][0]


# Evidence


class _Killed(Broker):
    """During the fault, the first node refuses every call."""

    async def call(self, request):
        if self.on_since and request["node"] == NODES[0]:
            return REFUSED
        return await super().call(request)


class _Throttling(_Killed):
    """It also refuses every 40th call, with or without a fault."""

    async def call(self, request):
        return await super().call(request) if self.calls % 40 else REFUSED


class _Bursting(Broker):
    """It refuses 14 calls in a row out of every 75, with or without a fault."""

    async def call(self, request):
        return REFUSED if self.calls % 75 > 60 else await super().call(request)


class _Hiccuping(Broker):
    """It stalls for 0.8 s every two seconds, with or without a fault."""

    async def call(self, request):
        await asyncio.sleep(max(0, 0.8 - monotonic() % 2))
        return await super().call(request)


class _FailingOnce(Broker):
    """The fault makes exactly one call fail."""

    async def call(self, request):
        is_hit, self.on_since = self.on_since, None
        return REFUSED if is_hit else await super().call(request)


@pytest.mark.parametrize(
    ("kind", "fault"),
    [
        pytest.param(_Killed, REAL, id="kill"),
        pytest.param(_Paused, REAL, id="pause"),
        pytest.param(_Throttling, REAL, id="kill beside stray errors"),
        pytest.param(_Killed, "do = 'on 1 off'", id="one-time restart"),
        pytest.param(Broker, f"{REAL}\nverify = '0'", id="hidden but verified"),
    ],
)
def test_a_fault_that_stands_out_or_is_verified_passes(kind, fault, against):
    code, report = against(kind(), fault)

    assert code == 0
    assert report["evidence"]["it"]["confirmed"] > 0


@pytest.mark.parametrize(
    ("kind", "fault"),
    [
        pytest.param(Broker, IDLE, id="nothing"),
        pytest.param(_Hiccuping, "do = '1'\nundo = '0'", id="a slow command beside hiccups"),
        pytest.param(_Throttling, IDLE, id="stray errors"),
        pytest.param(_Bursting, IDLE, id="bursts of errors"),
        pytest.param(_Hiccuping, IDLE, id="regular stalls"),
        pytest.param(_FailingOnce, REAL, id="a single error"),
        pytest.param(_Killed, "do = '0'\nundo = 'on 1 off'", id="undo refuses"),
        pytest.param(_Paused, "do = '0'\nundo = 'on 2 off'", id="undo stalls"),
        pytest.param(_Killed, "do = '0'\nundo = 'on'", id="undo leaves the node down"),
        pytest.param(Broker, "do = '0'", id="one-time action"),
    ],
)
def test_a_fault_without_disturbances_of_its_own_is_untested(kind, fault, against):
    code, report = against(kind(), fault)

    assert code == 3
    assert report["undecided"][-1].startswith("the fault it: nothing shows")


def test_a_one_time_action_with_weak_evidence_passes_and_the_verdict_names_it(against):
    code, report = against(_FailingOnce(), "do = 'on'")

    assert code == 0
    assert "Not tested: the fault it" in report["conclusion"]["lines"][0]


def test_a_fault_before_the_first_record_is_untested(against):
    class Empty(Broker):
        async def call(self, request):
            is_early = request["op"] == "produce" and not (self.on_since or self.log)
            return REFUSED if is_early else await super().call(request)

    code, report = against(Empty(), f"{REAL}\nverify = '0'\nlasts = 60", seconds=2)

    assert code == 3
    assert "no record was acknowledged before it" in report["conclusion"]["lines"][0]


@pytest.mark.parametrize("share", [0.003, 0.03, 0.3])
def test_random_errors_hardly_ever_confirm_a_fault(share):
    random, confirmed = Random(1), 0
    faults = [FaultSpan("idle", "n", at, at + 3, "", at + 3) for at in (5, 15, 25)]
    for _ in range(100):
        times = (at / 20 for at in range(600))
        calls = [Call(at, at + 0.01, random.random() > share, is_write=True) for at in times]
        nodes = [NodeCalls(calls, faults)]
        confirmed += any(is_noticed(fault, fault.ended, nodes, len(faults)) for fault in faults)

    assert confirmed <= 1


def test_the_end_markers_alone_do_not_pass(against):
    class Late(Broker):
        async def call(self, request):
            is_early = request.get("value", "").startswith("record")
            return TIMED_OUT if is_early else await super().call(request)

    code, report = against(Late(), seconds=1)

    assert (code, report["judged"]["records"]["confirmed"]) == (3, 8)
    assert report["conclusion"]["lines"][0].startswith("UNDECIDED: the workload: ")


# Who is blamed


@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_a_loss_is_reported_under_the_only_node_that_lacks_the_record(seed, against):
    class Holed(Broker):
        """The third node leaves one record out of its pages."""

        missing = None

        async def call(self, request):
            page = await super().call(request)
            if request["node"] == NODES[2] and page.get("records") and page["cursor"] > 12:
                self.missing = self.missing or page["records"][-1]
                page["records"] = [each for each in page["records"] if each != self.missing]
            return page

    code, out = against(Holed(), "", f"--seed={seed}", seconds=2, form="text")

    assert code == 1
    assert out.count(f"the final reads show this only through {NODES[2]}") == 2
    assert not re.search(r"(where|cursor that) \w+ \d through 127.0.0.1:700[12]", out)


def test_a_broker_with_long_cursors_is_not_blamed_for_duplicates(against):
    first = 2**72

    class Long(Broker):
        async def call(self, request):
            if request["op"] == "produce":
                return await super().call(request)
            page = await super().call(request | {"cursor": int(request["cursor"] or first) - first})
            return page | {"cursor": first + page["cursor"]}

    assert against(Long(), seconds=1)[0] == 0
