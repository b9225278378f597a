"""`conform live --client`, with programs that behave and programs that do not.

The broker is a folder, so nothing connects to the addresses. The guide tests a real Redis.

A `quirk` makes the test's client program misbehave in one way. Exit code 0 is a pass, 1 a failure,
2 bad input, and 3 undecided.
"""

import asyncio
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

import orjson
import pytest

from extensions.observe.tests.support.live_clusters import history_in, live
from malachi_model.extensions.observe.live import client_programs, examples
from malachi_model.extensions.observe.live.client_programs import parse_reply
from malachi_model.extensions.observe.live.workload import Workload
from tests.support.outputs.schemas import validator

ROOT = Path(__file__).resolve().parents[4]
BROKER = ROOT / "extensions/observe/tests/data/live-clients/file_broker.py"
NODES = ("127.0.0.1:1", "127.0.0.1:2")
TIMES = ("--rate", "200", "--patience", "2")
KILL = "do = 'touch down'\nundo = 'rm down'"


def python(*words):
    """Return the shell command that runs a Python script with these arguments."""
    return shlex.join([sys.executable, "-IS", *map(str, words)])


@pytest.fixture
def against(capsys, tmp_path, monkeypatch):
    """Runs the command against the broker in a folder, and checks that no program is left."""
    monkeypatch.chdir(tmp_path)

    def run(*more, quirk="", fault="", client=None):
        if fault:
            Path("f.toml").write_text(f"nodes = ['n']\nevery = 9\nlasts = 0.6\n[fault]\n{fault}")
            more = (*more, "--faults", "f.toml")
        more = (*more, "--seconds", 2 if fault else 1)
        client = python(BROKER, tmp_path, quirk) if client is None else client
        ended = live(capsys, tmp_path, *NODES, "--client", client, *TIMES, *more)
        for each in tmp_path.glob("*.pid"):
            with pytest.raises(ProcessLookupError):
                os.getpgid(int(each.stem))
        return ended

    return run


# Verdicts


@pytest.mark.slow
def test_a_correct_broker_passes_and_the_report_says_what_was_covered(against, tmp_path):
    code, out, err = against(
        "--format", "json", "--junit", "j.xml", fault=f"{KILL}\nverify = 'test -e down'"
    )

    report = json.loads(out)
    assert (code, err) == (0, ""), out
    validator("conform-live").validate(report)
    assert (report["generation"], report["broker"]) == ("program", "Files 1.0")
    assert report["evidence"]["fault"]["acknowledged_before"] > 0
    assert "consumer groups" in report["not_tested"]
    assert re.search(r'name="consumer groups"[^>]*>\s*<skipped', Path("j.xml").read_text())
    assert {each["node"] for each in history_in(tmp_path) if "invoke" in each} == set(NODES)
    for line in Path("requests").read_text().splitlines():
        validator("live-client").validate(json.loads(line))


@pytest.mark.slow
def test_a_stored_record_with_an_unknown_result_is_no_anomaly(against):
    code, out, _ = against(quirk="unknown")

    assert code == 0, out
    assert re.search(r"produce calls: .* 1 unknown", out)
    assert re.search(r"\nPASS: .* Not tested: .*; faults \(no --faults", out)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("quirk", "anomaly"), [("drops", "lost"), ("repeats", "duplicated"), ("fail", "phantom")]
)
def test_one_wrong_record_fails_the_run(against, quirk, anomaly):
    code, out, _ = against(quirk=quirk)

    assert code == 1
    assert re.search(rf"\nFAIL: .* show 1 {anomaly} record \(", out)


@pytest.mark.slow
def test_the_records_of_a_forgotten_topic_are_lost(against):
    code, out, _ = against(fault="do = 'touch down; sleep 0.5; rm log'\nundo = 'rm down'")

    assert code == 1
    assert "the topic was forgotten" in out


# Evidence of faults


@pytest.mark.long_except("refuted")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "expected", "words"),
    [
        ("do = 'true'\nverify = 'true'", 0, "1 of 1 confirmed by `verify`"),
        (f"{KILL}\nverify = 'false'", 2, "failed each time (verify: exit code 1)"),
    ],
    ids=["verified", "refuted"],
)
def test_a_run_passes_only_if_its_fault_happened(against, fault, expected, words):
    code, out, _ = against(fault=fault)

    assert (code, words in out, Path("down").exists()) == (expected, True, False), out


@pytest.mark.slow
def test_extra_copies_are_started_during_a_pause_and_none_is_left(against, tmp_path, monkeypatch):
    run = Workload.run

    async def run_until_a_ninth_copy(self, _, **options):
        """Keep the broker paused until the pool has grown beyond its usual eight copies."""
        stop = asyncio.Event()
        (tmp_path / "paused").touch()
        running = asyncio.create_task(run(self, stop, **options))
        async with asyncio.timeout(120):
            while len(list(tmp_path.glob("*.pid"))) < 9:  # noqa: ASYNC110 - polls a folder
                await asyncio.sleep(0.05)
        (tmp_path / "paused").unlink()
        stop.set()
        await running

    monkeypatch.setattr(Workload, "run", run_until_a_ninth_copy)
    _, out, err = against("--timeout=600", "--format=json", fault="do = 'true'")

    assert json.loads(out)["judged"]["result"] == "no anomaly", err


# Programs that misbehave


@pytest.mark.slow
def test_a_program_that_hangs_is_replaced_and_its_call_is_unknown(against):
    code, out, _ = against("--timeout", "1", quirk="hangs")

    assert code == 0, out
    assert "the client program hung in " in out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("quirk", "words"),
    [
        ("dies", "ended with exit code 1 before it answered `produce` (no more memory)"),
        ("chats", "answers `produce` with 'reconnecting...': that is not a JSON object"),
        (NODES[0], "cannot create the topic"),
        (NODES[1], f"cannot read the new topic at {NODES[1]} (connection refused)"),
    ],
)
def test_a_program_that_cannot_go_on_gets_one_line(against, quirk, words):
    code, _, err = against("--timeout", "1", quirk=quirk)

    assert (code, err.count("\n")) == (2, 1)
    assert words in err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("client", "words"),
    [
        ("./missing", "cannot be started (./missing: No such file"),
        ("true", "ended with exit code 0 before it answered `hello`"),
        ("sleep 600", "does not answer `hello` in 2 s"),
        ("cat", "`result` has to be"),
        ("yes", "not a JSON object"),
        ("sh -c 'echo $MALACHI_PASSWORD'", "with '***'"),
        (" ", "--client is empty"),
        ("'open", "--client is not a command"),
    ],
)
def test_a_program_that_does_not_start_gets_one_line(against, monkeypatch, tmp_path, client, words):
    monkeypatch.setattr(client_programs, "START_SECONDS", 2)
    monkeypatch.setenv("MALACHI_PASSWORD", "s3cr3t")

    code, out, err = against("--timeout", "1", client=client)

    assert (code, out, err.count("\n"), list(tmp_path.iterdir())) == (2, "", 1, [])
    assert words in err


@pytest.mark.parametrize(
    "reply",
    [
        [],
        {"id": 6, "result": "ok", "records": []},
        {"id": 7, "result": "OK", "records": []},
        {"id": 7, "result": ["ok"]},
        {"id": 7, "result": "ok"},
        {"id": 7, "result": "ok", "records": [], "cursor": float("nan")},
        {"id": 7, "result": "ok", "records": [], "cursor": "\ud800"},
        {"id": 7, "result": "ok", "records": [], "error": "timed out"},
        {"id": 7, "result": "fail", "error": 5},
        {"id": 7, "result": "ok", "records": [{"value": "v"}], "cursor": 1},
        {"id": 7, "result": "ok", "records": [{"key": "k", "value": "v"}]},
    ],
    ids=json.dumps,
)
def test_a_wrong_reply_is_refused(reply):
    with pytest.raises(ValueError, match=r"`|JSON"):
        parse_reply({"id": 7, "op": "consume"}, json.dumps(reply).encode())


@pytest.mark.parametrize(
    "cursor", [str(2**72 + 1), f'{{"p":[{-(2**63) - 1}]}}', "1798761600.123456789", "1e400", "0.5"]
)
def test_a_cursor_comes_back_with_all_its_digits(cursor):
    line = f'{{"id": 7, "result": "ok", "records": [], "cursor": {cursor}}}'

    reply = parse_reply({"id": 7, "op": "consume"}, line.encode())

    assert orjson.dumps(reply["cursor"]).decode() == cursor


@pytest.mark.parametrize("option", ["--demo", "--scenario=split-ids", "--user=app", "--tls"])
def test_the_options_of_malachi_are_refused(against, option):
    code, _, err = against(option)

    assert (code, option.partition("=")[0] in err, "not for --client" in err) == (2, True, True)


def test_a_fault_that_needs_a_range_is_refused(against):
    code, _, err = against(fault="do = 'echo $RANGE'")

    assert (code, "needs a range" in err) == (2, True)


# The manual and the examples


def test_the_lines_of_the_manual_are_valid():
    page = (ROOT / "extensions/observe/docs/live.md").read_text("utf-8")
    lines = re.search(r"```json\n(.*?)```", page, re.DOTALL)[1].splitlines()

    for request, reply in zip(lines[::2], lines[1::2], strict=True):
        validator("live-client").validate(json.loads(request))
        validator("live-client").validate(parse_reply(json.loads(request), reply.encode()))


@pytest.mark.slow
@pytest.mark.skipif(
    not shutil.which("nats-server", path=f"{os.environ['PATH']}:/usr/sbin"),
    reason="nats-server is not installed: apt-get install nats-server",
)
def test_the_example_for_nats_passes_on_one_server(capsys, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    program, log = shutil.which("nats-server") or "/usr/sbin/nats-server", tmp_path / "nats.txt"
    options = ["-a", "127.0.0.1", "-p", str(port), "-js", "-sd", tmp_path / "data", "-l", log]
    client = python(Path(examples.__file__).with_name("nats_jetstream.py"))
    with subprocess.Popen([program, *options]) as server:
        try:
            while not (log.exists() and "Server is ready" in log.read_text()):
                assert server.poll() is None
                time.sleep(0.05)
            given = f"127.0.0.1:{port}", "--client", client, "--seconds", 1
            code, out, _ = live(capsys, tmp_path, *given)
        finally:
            server.kill()

    assert (code, ", NATS 2." in out) == (0, True), out
