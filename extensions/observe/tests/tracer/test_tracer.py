"""`conform trace`, against Erlang nodes on the loopback that run the Elixir broker of the tests."""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.logs.formats.log_format import RECOMMENDED
from malachi_model.extensions.observe.tracer import attaching
from testbed.elixir import sources_of
from testbed.histories.cluster_logs import judged

ELIXIR = Path(__file__).parents[4] / "tests" / "elixir"
COOKIE = "TheCookieOfTheTests"
LOOPBACK = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1} +sbwt none"
INSTALL = "micromamba create -p .cache/otp -c conda-forge erlang=27 elixir=1.18"
PATIENT = f"""
import runpy, {attaching.__name__} as attaching
attaching.DELAY_SECONDS = attaching.DETACHING_SECONDS = attaching.PATIENCE_SECONDS = 600
runpy.run_module("malachi_model.checker", run_name="__main__")
"""
"""The command, with time limits that a busy machine does not reach."""


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def release_of(erl):
    """Return the OTP release of an `erl` program."""
    asked = [erl, "-noinput", "-eval", "io:put_chars(erlang:system_info(otp_release)), halt()."]
    return int(subprocess.run(asked, check=True, capture_output=True, timeout=60).stdout)


def eventually(holds):
    """Wait until a condition holds, and fail after a minute."""
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.05)


@contextmanager
def running(*argv, **options):
    """Run a process during the `with` block, and kill it afterwards."""
    with subprocess.Popen(list(map(str, argv)), text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture(scope="module")
def otp():
    """The folder with the programs of OTP 27 or later, and of an Elixir for it."""
    for path in (str(ELIXIR.parent.parent / ".cache/otp/bin"), None):
        elixirc = shutil.which("elixirc", path=path)
        erl = elixirc and Path(elixirc).with_name("erl")
        if erl and erl.exists() and release_of(erl) >= 27:
            return erl.parent
    return pytest.skip(f"the tracer needs Elixir on OTP 27 or later: {INSTALL}")


@pytest.fixture(scope="module")
def environment(otp, tmp_path_factory):
    """An environment with its own epmd on the loopback, and a home that holds the cookie."""
    home, port = tmp_path_factory.mktemp("home"), free_port()
    (home / ".erlang.cookie").write_text(COOKIE + "\n")
    (home / ".erlang.cookie").chmod(0o600)
    own = {"HOME": str(home), "ERL_EPMD_PORT": str(port), "LC_ALL": "C.UTF-8"}
    with running(otp / "epmd", "-port", port, "-address", "127.0.0.1"):
        yield os.environ | own | {"PATH": f"{otp}{os.pathsep}{os.environ['PATH']}"}


@pytest.fixture(scope="module")
def modules(otp, environment, tmp_path_factory):
    """The folder with the compiled broker, and with `Work`, the module that drives it."""
    folder = tmp_path_factory.mktemp("ebin")
    compiling = [otp / "elixirc", "-o", folder, *sources_of("malachi", "today", "node")]
    subprocess.run(compiling, check=True, env=environment, timeout=300)
    return folder


class Node:
    """A node that evaluates each line of its standard input."""

    def __init__(self, name, process):
        self.name, self.process = name, process

    def value_of(self, expression):
        """Return the printed value of an Elixir expression."""
        print(expression, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line.startswith("= "), line  # anything else is a crash, or the tracer's output
        return line[2:].strip()

    def wait_until_clean(self):
        """Wait until no module, session or connection of a tracer is left."""
        eventually(lambda: self.value_of("Work.remains()") == "[]")


@contextmanager
def started(name, otp, environment, modules):
    """Run an Elixir node during the `with` block. Its broker starts only with `Work.start()`."""
    argv = otp / "elixir", "--name", name, "--erl", LOOPBACK, "-pa", modules, "-e", "Work.serve()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with running(*argv, env=environment, **pipes) as process:
        node = Node(name, process)
        node.value_of(":ok")
        yield node


@pytest.fixture(scope="module")
def node(otp, environment, modules):
    """A node with a running broker, which the tests of this module share."""
    with started("broker@127.0.0.1", otp, environment, modules) as found:
        found.value_of("Work.start()")
        yield found


@pytest.fixture
def command(environment, monkeypatch, tmp_path, capsys):
    """Runs the command in this process, and returns its exit code and its one line."""
    for name in ("ERL_EPMD_PORT", "PATH"):
        monkeypatch.setenv(name, environment[name])
    monkeypatch.setenv("MALACHI_COOKIE", COOKIE)

    def call(name, *more):
        code = run(["conform", "trace", name, "--out", str(tmp_path / "refused.jsonl"), *more])
        (line,) = capsys.readouterr().err.splitlines()
        assert not (tmp_path / "refused.jsonl").exists()
        assert COOKIE not in line
        return code, line

    return call


@contextmanager
def tracing(node, environment, out, *more):
    """The command as a process, once it has attached."""
    cookie = Path(environment["HOME"]) / ".erlang.cookie"
    argv = sys.executable, "-c", PATIENT, "conform", "trace", node.name
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "start_new_session": True}
    with running(
        *argv, "--cookie-file", cookie, "--out", out, *more, env=environment, **pipes
    ) as p:
        assert f"tracing {node.name}" in p.stderr.readline()
        yield p


def lines_in(text):
    return [json.loads(line) for line in text.splitlines()]


@pytest.mark.slow
def test_the_traced_log_of_a_correct_node_is_complete_and_passes(
    node, environment, command, tmp_path, golden
):
    path = tmp_path / "events.jsonl"
    node.wait_until_clean()
    node.value_of('{Work.create("old"), Work.produce("old", 2)}')

    with tracing(node, environment, path) as tracer:
        second = command(node.name)
        node.value_of('{Work.everything("old"), Work.create("new"), Work.everything("new")}')
        os.killpg(tracer.pid, signal.SIGINT)
        assert tracer.wait(60) == Exit.OK, tracer.stderr.read()

    node.wait_until_clean()
    assert second[0] == Exit.USAGE
    golden("conform trace", second[1])
    text = path.read_text()
    report = judged(lines_in(text))
    invariants = (*RECOMMENDED, "continuity", "commands", "stores", "answers", "lengths")
    assert report.exit(invariants) == Exit.OK, "\n".join(report.report_lines())
    events = Counter((each.get("event"), str(each.get("node"))) for each in lines_in(text))
    assert events["read_consume", f"{node.name}/Malachi.LogBroker"] == 6
    assert events["read_consume", f"{node.name}/readers"] == 6
    assert events["drop", str(["store", node.name])] == 2
    # Neither the records' contents nor the cookie may reach the log.
    assert not any(each in text for each in ("private", "key 1", COOKIE))


@pytest.mark.long
def test_the_suggested_command_passes_on_a_correct_node(otp, environment, modules, tmp_path):
    works = {
        '{Work.create("all"), Work.everything("all")}': set(RECOMMENDED),
        '{Work.create("few"), Work.produce("few", 1)}': {"produce"},
    }
    with started("calm@127.0.0.1", otp, environment, modules) as calm:
        calm.value_of("Work.start()")
        for work, kinds in works.items():
            calm.wait_until_clean()
            with tracing(calm, environment, tmp_path / "my events.jsonl") as tracer:
                calm.value_of(work)
                tracer.send_signal(signal.SIGINT)
                said = tracer.communicate(timeout=60)[1]
            program, *arguments = shlex.split(said.partition("next: ")[2])

            assert (program, run(arguments)) == ("malachi-model", Exit.OK)
            assert kinds | {"continuity"} <= set(arguments)


def test_a_seal_below_the_fence_is_found_in_the_log(node, environment):
    node.wait_until_clean()

    with tracing(node, environment, "-", "--values", "--skew-ms", "0") as tracer:
        node.value_of("Work.seal_short()")
        tracer.send_signal(signal.SIGINT)
        text, said = tracer.communicate(timeout=60)

    assert tracer.returncode == Exit.OK, said
    assert "private" in text
    report = judged(lines_in(text))
    assert "ROL-3" in {each.rule_id for each in report.impossible}, "\n".join(report.report_lines())


@pytest.mark.slow
def test_a_timed_run_ends_by_itself_and_an_idle_node_is_no_evidence(node, environment):
    node.wait_until_clean()

    with tracing(node, environment, "-", "--seconds", "0.1") as tracer:
        text, said = tracer.communicate(timeout=60)

    assert tracer.returncode == Exit.NOTHING, said
    assert lines_in(text)[-1] == {"footer": {"events": 0}}


@pytest.mark.slow
def test_the_tracer_stays_on_a_large_idle_node_and_sees_each_seed_that_changes_it(
    otp, environment, modules, tmp_path
):
    path = tmp_path / "events.jsonl"
    seed = 'Work.call(&Malachi.Broker.seed_range_state(&1, {{"{}", 0}}, {}, {}))'.format
    with started("large@127.0.0.1", otp, environment, modules) as large:
        large.value_of("Work.start()")
        large.value_of("Work.grow()")
        large.value_of('Work.call(&%{&1 | unrecovered: MapSet.new([{"t97", 0}])})')
        with tracing(large, environment, path) as tracer:
            for work in ("Work.idle()", seed("t98", 51, 50), seed("t99", 50, 51), "Work.idle()"):
                large.value_of(work)
            tracer.send_signal(signal.SIGINT)
            assert tracer.wait(60) == Exit.OK, tracer.stderr.read()

    lines = lines_in(path.read_text())
    seeds = [line for line in lines if line.get("event") == "seed_range_state"]
    assert [line["args"]["range"][0] for line in seeds if "after" in line] == ["t97", "t98", "t99"]
    assert len(seeds) < 10
    report = judged(lines)
    assert report.exit(["recover", "continuity"]) == Exit.OK, "\n".join(report.report_lines())


@pytest.mark.slow
def test_the_tracer_detaches_when_the_command_is_killed(node, environment, tmp_path):
    node.wait_until_clean()
    with tracing(node, environment, tmp_path / "events.jsonl") as tracer:
        assert ":malachi_model" in node.value_of("Work.remains()")
        tracer.kill()

    node.wait_until_clean()


@pytest.mark.slow
def test_a_full_queue_ends_the_log_with_a_gap(node, environment, tmp_path, golden):
    path = tmp_path / "events.jsonl"
    node.wait_until_clean()

    with tracing(node, environment, path, "--queue", "2M") as tracer:
        node.value_of("Work.refresh()")
        eventually(lambda: "put_cache" in path.read_text())
        node.value_of("Work.flood()")
        assert tracer.wait(60) == Exit.UNFINISHED
        (line,) = tracer.stderr.readlines()

    node.wait_until_clean()
    golden("conform trace", re.sub(r"after [\d,]+ events?", "after N events", line), "--queue")
    assert "--queue" in line
    assert judged(lines_in(path.read_text())).exit(["refresh"]) == Exit.UNDETERMINED


@pytest.mark.long
@pytest.mark.usefixtures("command")
def test_the_tracer_detaches_from_a_reader_that_is_stuck(node, monkeypatch):
    monkeypatch.setattr(attaching, "DELAY_SECONDS", 1)
    settings = attaching.TracerSettings(None, 1 << 30, 0, has_values=False)
    node.wait_until_clean()

    def write(_lines):
        eventually(lambda: ":malachi_model" not in node.value_of("Work.remains()"))

    assert attaching.trace_node(node.name, COOKIE.encode(), settings, write).word == "late"


@pytest.mark.long
def test_a_node_is_refused_until_its_broker_runs_and_leaves_a_gap_when_it_dies(
    otp, environment, modules, command, tmp_path, golden
):
    with started("brief@127.0.0.1", otp, environment, modules) as brief:
        code, line = command(brief.name)
        brief.value_of("Work.start()")
        with tracing(brief, environment, tmp_path / "events.jsonl") as tracer:
            brief.process.kill()
            assert tracer.wait(60) == Exit.UNFINISHED
            assert "was lost" in tracer.stderr.read()

    assert code == Exit.USAGE
    golden("conform trace", line)


@contextmanager
def bare_node(erl, name, environment):
    """Run a plain Erlang node, without Elixir or a broker, during the `with` block."""
    argv = erl, "-noinput", "-name", name, *LOOPBACK.split(), "-eval", 'io:format("up~n").'
    with running(*argv, env=environment, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == "up\n"
        yield name


@pytest.mark.slow
def test_nodes_that_cannot_be_traced_get_one_line(otp, environment, command, monkeypatch):
    with bare_node(otp / "erl", "bare@127.0.0.1", environment) as name:
        said = {"has no Malachi.Broker": command(name), "lists: ": command("nobody@127.0.0.1")}
        monkeypatch.setenv("MALACHI_COOKIE", COOKIE + "Misspelled")
        said["check the cookie"] = command(name)
        monkeypatch.setenv("ERL_EPMD_PORT", str(free_port()))
        said["no epmd answers"] = command(name)

    for words, (code, line) in said.items():
        assert code == Exit.USAGE
        assert words in line


OLD = shutil.which("erl")


@pytest.mark.slow
def test_an_older_node_is_told_that_it_needs_otp_27(environment, command, golden):
    if OLD is None or (release := release_of(OLD)) >= 27:
        pytest.skip("the `erl` on the path is not older than OTP 27")

    with bare_node(OLD, "old@127.0.0.1", environment) as name:
        code, line = command(name)

    assert code == Exit.USAGE
    golden("conform trace", line.replace(f"OTP {release},", "OTP N,"), "OTP N,")


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize(
    ("cookie", "arguments"),
    [
        (COOKIE, ["a@127.0.0.1"]),
        ("", ["a@127.0.0.1"]),
        (f"{COOKIE}\nmore", ["a@127.0.0.1"]),
        ("", ["a@127.0.0.1", "--cookie-file", COOKIE]),
        (COOKIE, [COOKIE]),
    ],
)
def test_bad_input_gets_one_line_without_the_cookie(
    cookie, arguments, monkeypatch, tmp_path, capsys, golden
):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("MALACHI_COOKIE", cookie)
    (tmp_path / "older.jsonl").write_text("older")

    code = run(["conform", "trace", *arguments, "--out", str(tmp_path / "older.jsonl")])

    (line,) = capsys.readouterr().err.splitlines()
    assert code == Exit.USAGE
    golden("conform trace", line)
    assert COOKIE not in line
    assert (tmp_path / "older.jsonl").read_text() == "older"
