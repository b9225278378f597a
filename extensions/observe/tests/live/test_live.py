"""`conform live` against servers that behave and servers that do not, and the user's faults.

`demo` runs a simulated cluster on the loopback, and G1 to G4 are generations of its client
protocol. `live` runs the command, and returns its exit code, output and error output. Exit code 0
is a pass, 1 a failure, 2 bad input, and 3 undecided.
"""

import asyncio
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import time
from collections import Counter
from itertools import count, islice

import pytest

from extensions.observe.tests.support.live_clusters import (
    QUICK,
    SECRET,
    answering,
    closed_port,
    demo,
    history_in,
    listening,
    live,
)
from malachi_model.checker.commands.main import run
from malachi_model.extensions.observe.commands.live_runner import server_tls_context
from malachi_model.extensions.observe.live import fault_commands
from malachi_model.extensions.observe.live import frames as codec
from malachi_model.extensions.observe.live.appends import ProducerStream
from malachi_model.extensions.observe.live.connections import Access, Address, CallError, Nodes
from malachi_model.extensions.observe.live.demo import servers
from malachi_model.extensions.observe.live.demo.g1 import G1Session
from malachi_model.extensions.observe.live.demo.g3 import G3Session
from malachi_model.extensions.observe.live.demo.real_time import RequestError, RunningCluster
from malachi_model.extensions.observe.live.demo.sessions import DemoSession
from malachi_model.extensions.observe.live.frames import ApiKey


@pytest.fixture(autouse=True)
def password(monkeypatch):
    monkeypatch.setenv("MALACHI_PASSWORD", SECRET)


@pytest.fixture
def against(capsys, tmp_path):
    """Runs the command against a demo cluster."""
    return lambda cluster, *more, times=QUICK: live(
        capsys, tmp_path, *cluster.addresses, "--user", "app", *times, *more
    )


def assert_refused(ended, *words):
    """Assert a usage error of one line, which has these words and not the password."""
    code, out, err = ended
    assert (code, out, err.count("\n")) == (2, "", 1), err
    assert all(each in err for each in words), err
    assert SECRET not in err


def spy(monkeypatch, kind, name):
    """Patch a method, and return a list that collects the first argument of each call."""
    original, calls = getattr(kind, name), []
    monkeypatch.setattr(
        kind, name, lambda self, *given: (calls.append(given[0]), original(self, *given))[1]
    )
    return calls


# A cluster that behaves


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize("generation", ["G1", "G2", "G3", "G4"])
def test_a_calm_run_detects_the_protocol_uses_every_node_and_can_be_judged_again(
    generation, against, tmp_path, capsys, monkeypatch
):
    if generation == "G2":
        # A G2 node is a G1 node that also answers `CLUSTER_STATE`, the API key 24.
        served = G1Session.handlers

        async def state(_):
            return {"version": 0, "streams_on": 0, "brokers": [], "vnodes": []}

        monkeypatch.setattr(G1Session, "handlers", lambda self: served(self) | {24: state})
    logins = spy(monkeypatch, DemoSession, "_log_in")
    with demo("G1" if generation == "G2" else generation) as cluster:
        code, out, _ = against(cluster, "--format", "json")
        topics = [name for each in cluster.cluster.control.vnodes.values() for name in each.topics]
    report, (header, *lines) = json.loads(out), history_in(tmp_path)

    assert (code, report["generation"], topics) == (0, generation, [report["topic"]])
    assert header["delivery"] == "exactly-once"
    assert {each["node"] for each in lines if "node" in each} == set(map(str, cluster.addresses))
    assert len(logins) <= 6
    assert not any(SECRET in each.read_text() for each in tmp_path.iterdir())
    assert run(["judge", report["history"], "--format", "json"]) == 0
    assert json.loads(capsys.readouterr().out).items() >= report["judged"].items()


def test_calls_keep_within_the_rate_and_the_topic_that_is_left_is_named(against, tmp_path, golden):
    with demo() as cluster:
        code, out, _ = against(cluster, times=("--seconds", "0.3", "--rate", "60"))
    calls = [each for each in history_in(tmp_path) if "invoke" in each]

    assert code == 0
    assert len(calls) <= 2 + 60 * calls[-1]["time"] / 1000
    golden("conform live", out.replace(calls[0]["topic"], "TOPIC"), "TOPIC")


@pytest.mark.slow
def test_an_advertised_address_is_mapped_or_refused(capsys, tmp_path):
    with demo("G3") as cluster, closed_port() as advertised:
        first, _, real = cluster.addresses
        cluster.shared.addresses["f3"] = Address(servers.HOST, int(advertised.split(":")[1]))
        given = (first, "--user", "app", *QUICK)

        assert_refused(live(capsys, tmp_path, *given), advertised, "--map")
        assert live(capsys, tmp_path, *given, "--map", f"{advertised}={real}")[0] == 0


@pytest.mark.slow
def test_tls_is_verified_and_a_client_certificate_logs_in(against, capsys, tmp_path, monkeypatch):
    cert, key = servers.make_certificate(tmp_path)
    context = server_tls_context(cert, key)
    context.load_verify_locations(cert)
    context.verify_mode = ssl.CERT_REQUIRED
    monkeypatch.setattr(
        "malachi_model.extensions.observe.live.demo.sessions.FIRST_FRAME", {ApiKey.MTLS_AUTH: ""}
    )

    async def log_in(self, _):
        self._handlers = self.handlers()
        return {"token": "t"}

    monkeypatch.setattr(DemoSession, "_log_in", log_in)
    with demo(tls=context) as cluster:
        assert_refused(against(cluster), "--tls")
        assert_refused(against(cluster, "--tls"), "certificate", "--ca")
        assert_refused(against(cluster, "--tls", "--ca", cert, "--server-name", "x"), "mismatch")
        assert_refused(against(cluster, "--tls", "--ca", cert), "--cert")
        given = ("--tls", "--ca", cert, "--cert", cert, "--key", key, *QUICK)
        assert live(capsys, tmp_path, *cluster.addresses, *given)[0] == 0


# Logins


def test_a_wrong_password_is_sent_once(against, monkeypatch, tmp_path):
    logins = spy(monkeypatch, DemoSession, "_log_in")
    with demo(login=("app", "another")) as cluster:
        assert_refused(against(cluster), "invalid_credentials", "MALACHI_PASSWORD")

    assert len(logins) == 1
    assert not list(tmp_path.iterdir())


def test_reconnecting_keeps_within_the_limit_of_logins(monkeypatch, golden):
    logins = spy(monkeypatch, DemoSession, "_log_in")
    monkeypatch.setattr("malachi_model.extensions.observe.live.connections.RETRY_SECONDS", 0)

    async def reconnect(address):
        (node,) = Nodes([address], Access("app", SECRET)).in_use
        for _ in range(11):
            (await node.connection("reads")).close("lost")

    with demo() as cluster, golden.raises("conform live", CallError):
        asyncio.run(reconnect(cluster.addresses[0]))
    assert len(logins) == 10


# Servers that cannot be tested


def says(*frames, is_endless=False):
    """Return a server's handler that sends these bytes, and with `is_endless` zeros for ever."""

    async def answer(writer):
        writer.writelines(frames)
        while is_endless:
            writer.write(b"\0")
            await writer.drain()
            await asyncio.sleep(0.01)

    return answer


@pytest.mark.parametrize(
    "answer",
    [
        says(),
        says(b"\x15\x03\x03\0\2\2\n"),  # a TLS alert
        says(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
        says(codec.with_length_prefix(b"\0\0\0\1\0\0\7")),  # an invalid payload
        says(codec.with_length_prefix(b"\0\0\0\x09\0\0\0")),  # an unknown correlation id
        says(b"\xff\xff\xff\xff", is_endless=True),  # a frame of 4 GiB
        says(b"\0\0\xff\xff", is_endless=True),  # a frame that arrives too slowly
        says(codec.error_frame(1, "rate_limit_exceeded")),
        says(codec.error_frame(0, "connection_limit_exceeded")),
        says(codec.error_frame(1, f"no\n\x1b[2J{SECRET}" + "x" * 9999)),
    ],
)
def test_a_server_that_cannot_be_tested_gets_one_line(answer, capsys, tmp_path, golden):
    with answering(answer) as (address, heard):
        ended = live(capsys, tmp_path, address, "--user", "app", "--timeout", "1")

    assert_refused(ended, address)
    golden("conform live", ended[2])
    assert len(heard) == 1


def test_a_server_that_is_not_there_gets_one_line(capsys, tmp_path):
    with closed_port() as address:
        assert_refused(live(capsys, tmp_path, address, "--user", "app"), "cannot be reached")


@pytest.mark.parametrize(
    "arguments",
    [
        "",
        "HERE --demo",
        "HERE",
        "HERE --user app --wrong D02",
        "HERE --user app --server-name x",
        "HERE --user app --map HERE",
        "HERE --user app --junit missing/x.xml",
        f"HERE --user app --tls --ca {__file__}",
        f"HERE --tls --cert {__file__}",
        "127.0.0.1 --user app",
        "127.0.0.1:70000 --user app",
        f"app:{SECRET}@HERE --user app",
        "--demo --user app",
        "--demo --wrong D9999",
    ],
)
def test_wrong_arguments_get_one_line(arguments, capsys, tmp_path, golden):
    with closed_port() as address:
        ended = live(capsys, tmp_path, *arguments.replace("HERE", address).split())

    assert_refused(ended)
    golden("conform live", ended[2])


# Servers that misbehave during a run


def produce_with(monkeypatch, error_of):
    """Let a function of the records choose an error for a produce, which then stores nothing."""
    produce = RunningCluster.produce

    def changed(self, front, topic, records):
        if not (error := error_of(records)):
            return produce(self, front, topic, records)
        answer = asyncio.get_running_loop().create_future()
        answer.set_result(error)
        return answer

    monkeypatch.setattr(RunningCluster, "produce", changed)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("generation", "wanted"),
    [
        (
            "G1",
            {
                "{:unroutable, 1}": ("fail", "fail"),
                "{:sealed, 4}": ("fail", "lost"),
                "timeout": ("fail", "lost"),
                "{:offset_mismatch, [expected: 1]}": ("lost", "lost"),
                "malformed_request": ("lost", "lost"),
                "sealed_elsewhere": ("lost", "lost"),
            },
        ),
        (
            "G3",
            {
                "not_primary": ("fail", "fail"),
                "overloaded": ("fail", "fail"),
                "timeout": ("lost", "lost"),
                "no_quorum": ("lost", "lost"),
                "never_heard_of": ("lost", "lost"),
            },
        ),
    ],
)
def test_an_error_counts_as_not_stored_only_where_that_is_certain(
    generation, wanted, against, tmp_path, monkeypatch
):
    """`wanted` gives each error's outcome for a batch with one key, and with several keys."""
    left = {several: list(wanted) for several in (False, True)}

    def error_of(records):
        errors = left[len({each.key for each in records}) > 1]
        return errors.pop() if errors else ""

    produce_with(monkeypatch, error_of)
    monkeypatch.setattr("malachi_model.extensions.observe.live.workload.BATCHES", (3,))
    with demo(generation) as cluster:
        assert against(cluster, times=("--seconds", "0.3", "--rate", "0"))[0] == 0
    lines = history_in(tmp_path)
    sent = {each["invoke"]: each["records"] for each in lines if each.get("op") == "produce"}
    found = {
        (each["error"], len({one["key"] for one in sent[each[outcome]]}) > 1, outcome)
        for each in lines
        for outcome in ("fail", "lost")
        if each.get(outcome) in sent and each["error"] in wanted
    }

    assert found == {
        (error, several, outcomes[several])
        for error, outcomes in wanted.items()
        for several in (False, True)
        if error not in left[several]
    }
    assert not left[False]


def test_an_error_in_an_ack_fails_its_append_although_a_later_ack_passes_it():
    async def answers():
        stream = ProducerStream(None)
        stream.under_way = {at: asyncio.get_running_loop().create_future() for at in range(4)}
        # Kind 0 acknowledges the appends below `n`, and kind 1 says that the stream has moved.
        ack = {"kind": 0, "appends": 9}
        stream.on_push({**ack, "n": 0, "errors": []})
        stream.on_push({**ack, "n": 2, "errors": [{"sequence": 1, "reason": "sealed"}]})
        stream.on_push({"kind": 1})
        stream.on_push({**ack, "n": 3, "errors": []})
        return [each.done() and str(each.exception()) for each in stream.under_way.values()]

    # "None" is a success, and False an append that is still unanswered.
    assert asyncio.run(answers()) == ["None", "sealed", "None", False]


def is_marker(records):
    """Return whether a batch is an end marker, which the run writes before its final reads."""
    return records[0].value.startswith(b"marker")


@pytest.mark.slow
def test_without_an_acknowledged_marker_no_run_passes(against, monkeypatch, tmp_path, golden):
    produce_with(monkeypatch, lambda records: "no_quorum" * is_marker(records))
    with demo() as cluster:
        code, out, _ = against(cluster, "--patience", "0.1")

    assert code == 3
    golden("conform live", out, "no_quorum")
    assert not any(each.get("final") for each in history_in(tmp_path))


@pytest.mark.slow
def test_a_reader_that_is_refused_to_the_end_names_the_error(against, monkeypatch, golden):
    def unreadable(*_):
        raise RequestError("sealed_segment_unreadable")

    monkeypatch.setattr(RunningCluster, "read_page", unreadable)
    with demo() as cluster:
        code, out, _ = against(cluster, "--patience", "0.1")

    assert code == 3
    golden("conform live", out, "sealed_segment_unreadable")


@pytest.mark.slow
def test_an_empty_page_before_the_markers_is_not_the_end(against, monkeypatch):
    page, turns = G1Session._read_page, count()  # noqa: SLF001 - the test changes the server

    def mostly_empty(self, asked, positions, most):
        if next(turns) % 3 and asked["cursor"]:
            return {"records": [], "cursor": asked["cursor"]}
        return page(self, asked, positions, min(most, 40))

    monkeypatch.setattr(G1Session, "_read_page", mostly_empty)
    with demo() as cluster:
        assert against(cluster)[0] == 0


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("generation", ["G1", "G3"])
def test_a_topic_forgotten_at_a_restart_is_reported_as_the_likeliest_cause(
    generation, against, monkeypatch, tmp_path
):
    listed, known = RunningCluster.metadata, RunningCluster.known_ranges
    is_restarted = (tmp_path / "restarted").exists
    path = fault_file(tmp_path, f"[kill]\ndo = 'true'\nundo = 'touch {tmp_path}/restarted'", 0.2)

    def forgetting(self, topic):
        if is_restarted():
            raise RequestError("no_such_topic")
        return listed(self, topic)

    async def stay(*_):
        pass

    produce_with(monkeypatch, lambda _: "no_such_topic" * is_restarted())
    monkeypatch.setattr(RunningCluster, "metadata", forgetting)
    monkeypatch.setattr(G3Session, "_end_if_moved", stay)
    monkeypatch.setattr(
        RunningCluster, "known_ranges", lambda *given: () if is_restarted() else known(*given)
    )
    with demo(generation) as cluster:
        code, out, _ = against(cluster, "--patience", "0.3", "--faults", path)
    lines = history_in(tmp_path)
    restart = next(each for each in lines if each.get("phase") == "end")
    cause = " ".join(re.match(r".*(\n .*)*", out)[0].split())

    assert (code, "lost records" in out.partition("\nFAIL: ")[2]) == (1, True)
    assert cause.startswith("likeliest cause: the topic was forgotten by ")
    number = re.search(r"line (\d+)\) to the end; the last fault before that is kill", cause)[1]
    assert lines[int(number) - 1]["error"] == "no_such_topic"
    # A client rests after a failed call, so a node may get its next call only a round later.
    assert 0 <= lines[int(number) - 1]["time"] - restart["time"] < 200
    assert re.search(r" 0 skipped by a reader, [1-9]\d* gone after it was read", out)


def test_an_invalid_frame_ends_the_run_with_a_complete_history(
    against, monkeypatch, tmp_path, golden
):
    async def nonsense(self, _):
        await self.send(b"\xff" * 9)

    monkeypatch.setattr(G1Session, "_produce", nonsense)
    with demo() as cluster:
        code, _, err = against(cluster, times=("--seconds", "600"))

    assert (code, err.count("\n")) == (2, 1)
    golden("conform live", err)
    assert "footer" in history_in(tmp_path)[-1]


# Faults


def fault_file(folder, tables, lasts=0.01):
    """Write a fault file with these tables. Its node names would break a careless shell command."""
    path = folder / "faults.toml"
    path.write_text(f'nodes = ["n 1", "$(n2)"]\nevery = 0.01\nlasts = {lasts}\n{tables}')
    return path


@pytest.mark.slow
def test_faults_get_their_variables_are_noted_and_are_undone(against, tmp_path):
    log = tmp_path / "log"
    tables = f"""
        [kill]
        do = 'echo "kill $NODE$MALACHI_PASSWORD" >> {log} # cookie'
        undo = 'echo "start $NODE" >> {log}'
        [split]
        do = 'echo "split $TOPIC $RANGE" >> {log}'
    """
    with demo() as cluster:
        code, out, _ = against(
            cluster,
            "--faults",
            fault_file(tmp_path, tables),
            times=("--seconds", "1.5", "--rate", "100"),
        )
    header, *lines = history_in(tmp_path)
    topic = next(each["topic"] for each in lines if "topic" in each)
    commands = {
        ("kill", "begin"): "kill {node}",
        ("kill", "end"): "start {node}",
        ("split", "begin"): f"split {topic} 0",
    }
    noted = [commands.get((e["fault"], e["phase"]), "").format(**e) for e in lines if "fault" in e]
    verbs = Counter(each.split()[0] for each in noted if each)

    assert (code, header["delivery"]) == (3, "at-least-once")
    assert "the fault split had no effect" in " ".join(out.split())  # its command only echoes
    assert log.read_text().splitlines() == list(filter(None, noted))
    assert verbs["kill"] == verbs["start"] > 0
    assert f"{verbs['kill'] + verbs['split']} faults noted" in out
    assert "cookie" not in json.dumps(lines)


def test_a_seed_gives_one_schedule_in_which_each_fault_has_its_turn():
    plan = fault_commands.FaultPlan(
        [fault_commands.LiveFault(each, None) for each in "abc"], ["n1", "n2"], 10, 5
    )
    first, again, other = (
        list(islice(fault_commands.schedule_faults(plan, each), 9)) for each in (1, 1, 2)
    )

    assert first == again != other
    assert {each.fault.name for each in first[:3]} == set("abc")


def test_a_fault_may_have_its_own_nodes_and_times(tmp_path):
    own = "nodes = ['z']\nevery = 100\nlasts = 1000\ntimeout = 7"
    tables = f"[a]\ndo = 'x'\nundo = 'y'\n[b]\ndo = 'x'\nundo = 'y'\n{own}"
    plan = fault_commands.read_plan(fault_file(tmp_path, tables))

    for after, fault, node, lasts in islice(fault_commands.schedule_faults(plan, 1), 20):
        nodes, *wanted = (["z"], 100, 1000) if fault.name == "b" else (plan.nodes, 0.01, 0.01)
        assert node in nodes
        assert [after, lasts] == pytest.approx(wanted, rel=0.5)
    assert [each.undo.args[1] for each in plan.faults] == [120, 7]


def test_a_fault_whose_turn_never_came_leaves_the_run_undecided(against, tmp_path, golden):
    tables = "".join(f"[{each}]\ndo = 'true'\nundo = 'true'\n" for each in "ab")
    with demo() as cluster:
        code, out, _ = against(cluster, "--faults", fault_file(tmp_path, tables, lasts=600))

    assert code == 3
    golden("conform live", out, "--seconds")


@pytest.mark.slow
@pytest.mark.parametrize(
    "tables",
    [
        "[kill]\ndo = 'echo why; exit 7'\nundo = 'touch undone'",
        "timeout = 0.2\n[kill]\ndo = 'sleep 600'\nundo = 'touch undone'",
        "[kill]\ndo = 'true'\nundo = 'touch undone; false'",
    ],
)
def test_a_command_that_fails_is_still_undone_and_fails_the_run(
    tables, against, tmp_path, monkeypatch, golden
):
    monkeypatch.chdir(tmp_path)
    with demo() as cluster:
        code, out, err = against(cluster, "--faults", fault_file(tmp_path, tables))

    assert code == 2
    golden("conform live", err.splitlines()[-1])
    said = " ".join(out.split())
    listed = re.search(r"faults: (\d+) (kill|whose command did not succeed)", said)
    assert f"{listed[1]} fault" in said.partition("checked:")[2]
    assert (tmp_path / "undone").exists()


@pytest.mark.slow
@pytest.mark.parametrize(("undo", "wanted"), [("test ! -e half", 2), ("rm -f half", 0)])
def test_a_half_done_fault_passes_only_if_it_is_undone(
    undo, wanted, against, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    do = "if test -e once; then touch half; exit 1; fi; touch once"
    path = fault_file(tmp_path, f"[cut]\ndo = '{do}'\nundo = '{undo}'")
    with demo() as cluster:
        code, _, err = against(cluster, "--faults", path)
    errors = [each.get("error") for each in history_in(tmp_path) if each.get("phase") == "end"]

    assert code == wanted
    assert ("undo it by hand" in err) == (tmp_path / "half").exists() == bool(wanted)
    assert errors[:2] == [None, "exit code 1" + "; undo: exit code 1" * bool(wanted)]
    assert len(errors) == 2 or not wanted


@pytest.mark.parametrize(
    "text",
    [
        "nodes = [",
        "[split]\ndo = 'x'",
        "nodes = ['a']",
        "nodes = ['a']\nevry = 1",
        "nodes = ['a']\nevery = nan",
        "nodes = ['a']\n[kill]\ndo = 'x'",
        "nodes = ['a']\n[slow]\ndo = ['x']",
        "nodes = ['a']\n[slow]\ndo = 'x'\nund = 'y'",
        "nodes = ['a']\n[slow]\ndo = 'x'\nlasts = 1",
        "nodes = ['a']\n[slow]\ndo = 'x'\nevery = true",
    ],
)
def test_a_wrong_fault_file_gets_one_line(text, capsys, tmp_path, golden):
    (tmp_path / "f.toml").write_text(text)
    with closed_port() as address:
        ended = live(capsys, tmp_path, address, "--user", "app", "--faults", tmp_path / "f.toml")

    assert_refused(ended, "f.toml")
    golden("conform live", ended[2])


@pytest.mark.long_except("SIGQUIT SIGUSR1 SIGUSR2 SIGALRM SIGXCPU SIGABRT")
@pytest.mark.slow
@pytest.mark.parametrize("names", ["SIGINT", "SIGQUIT SIGUSR1 SIGUSR2 SIGALRM SIGXCPU SIGABRT"])
def test_a_signal_undoes_the_fault_and_judges_what_was_seen(names, tmp_path):
    tables = (
        "[pause]\ndo = 'touch paused; until test -e sent; do sleep 0.05; done; touch whole'\n"
        "undo = 'rm whole && touch undone'"
    )
    path = fault_file(tmp_path, tables, lasts=600)
    with listening() as cluster:
        command = [
            sys.executable,
            "-m",
            "malachi_model.checker",
            "conform",
            "live",
            "--user",
            "app",
        ]
        command += [str(cluster.addresses[0]), "--seconds", "900", "--faults", path, "--out", "."]
        command += ["--timeout", "600"]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen(command, cwd=tmp_path, start_new_session=True, **pipes) as process:
            while process.poll() is None and not (tmp_path / "paused").exists():
                time.sleep(0.01)
            written = next(tmp_path.glob("*.jsonl")).read_text()
            for name in names.split():
                os.killpg(process.pid, signal.Signals[name])
            (tmp_path / "sent").touch()
            out, err = process.communicate()

    assert (process.returncode, err) == (4, "")
    assert '"phase":"begin"' in written
    assert "checked: " in out
    assert "\nUNDECIDED: the final reads: the run was interrupted" in out
    assert (tmp_path / "undone").exists()
    assert [each["phase"] for each in history_in(tmp_path) if "fault" in each] == ["begin", "end"]
    assert list(tmp_path.glob("*.html"))
