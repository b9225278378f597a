"""The reference over each transport, and sockets that misbehave."""

import json
import re
import socket
import sys
import threading
from pathlib import Path
from typing import BinaryIO, cast

import pytest

from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.session import AdapterSession, greet
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    IMPLEMENTATION,
    reference_adapter,
    serve,
)
from malachi_model.checker.conform.transport.channel import Channel, ChannelError, InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import (
    StartError,
    connect,
    start_over_pipes,
    start_over_tcp,
)
from malachi_model.checker.support.exits import Exit
from tests.support.adapters.conformance import SERVE, created, opened, produced

LIMITS = Limits(start_ms=120_000, turn_ms=60_000)
TCP = [sys.executable, str(Path(__file__).parents[2] / "support/adapters/tcp_adapter.py")]


def agrees(channel: Channel) -> bool:
    """Whether the reference adapter behind this channel passes a short session."""
    try:
        welcome = greet(channel, LIMITS)
        session = AdapterSession(channel, welcome, new_backend("raft"))
        found = session.run((opened(), created(), produced(b"a", b"b"), produced(b"a")))
    finally:
        channel.close()
    return welcome.implementation == IMPLEMENTATION and found is None and session.calls == 4


@pytest.mark.slow
def test_the_reference_conforms_over_standard_input_and_output() -> None:
    assert agrees(start_over_pipes(SERVE, LIMITS))


@pytest.mark.slow
def test_the_reference_conforms_over_a_socket_that_the_harness_listens_on() -> None:
    assert agrees(start_over_tcp([*SERVE, "--tcp"], LIMITS))


def test_the_reference_conforms_over_a_socket_that_it_listens_on_itself() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:

        def accept() -> None:
            connection, _ = server.accept()
            with connection, connection.makefile("rwb") as file:
                serve(reference_adapter(), cast("BinaryIO", file), cast("BinaryIO", file))

        thread = threading.Thread(target=accept)
        thread.start()
        fits = agrees(connect("127.0.0.1", server.getsockname()[1], LIMITS))
        thread.join(10)

    assert fits


@pytest.mark.slow
@pytest.mark.parametrize(
    ("behaviour", "outcome"),
    [
        ("never_connects", "error/timeout"),
        ("leaves", "error/exit"),
        ("resets", "error/exit"),
        ("wrong_token", "error/protocol"),
    ],
)
def test_a_socket_that_misbehaves_says_how(behaviour: str, outcome: str, golden) -> None:
    limits = Limits(start_ms=500) if behaviour == "never_connects" else LIMITS

    with pytest.raises(ChannelError) as raised:
        greeted(behaviour, limits)

    assert raised.value.outcome == outcome
    golden("conform run", raised.value)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("behaviour", "code"),
    [
        ("never_connects", 2),
        ("leaves", 2),
        ("resets", 2),
        ("wrong_token", 1),
    ],
)
def test_an_adapter_that_does_not_start_exits_2_and_a_bad_handshake_exits_1(
    capsys: pytest.CaptureFixture[str], behaviour: str, code: int, golden
) -> None:
    start_ms = "500" if behaviour == "never_connects" else "120000"

    ended = run(["conform", "run", "--start-ms", start_ms, "--tcp", "--", *TCP, behaviour])

    told = capsys.readouterr()
    assert ended == code
    assert told.out.startswith("\nFAIL: the welcome") if code == Exit.BROKEN else not told.out
    assert told.err.count("\n") == 1
    golden("conform run", told.err)


def test_reports_say_that_an_adapter_did_not_start(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    names = ("junit", "markdown", "sarif", "html")
    options = [part for name in names for part in (f"--{name}", str(tmp_path / name))]
    events = ["--events", str(tmp_path / "events")]
    program = [sys.executable, "-c", "raise SystemExit(3)"]

    assert run(["conform", "run", *options, *events, "--", *program]) == Exit.USAGE

    told = capsys.readouterr()
    assert told.out == ""
    golden("conform run", told.err)
    said = re.match("malachi-model: (.* 3)", told.err)[1]
    for name in names:
        assert said in (tmp_path / name).read_text().replace("\\", ""), name
    assert 'errors="1"' in (tmp_path / "junit").read_text()
    footer = json.loads((tmp_path / "events").read_text().splitlines()[-1])
    assert (footer["whole"], footer["results"], footer["exit"]) == (False, 0, Exit.USAGE)


def test_what_a_program_behind_a_socket_prints_is_no_part_of_the_report(
    capfd: pytest.CaptureFixture[str], golden
) -> None:
    program = [sys.executable, "-c", "print('noise')"]

    code = run(["conform", "run", "--start-ms", "120000", "--tcp", "--", *program])

    told = capfd.readouterr()
    assert code == Exit.USAGE
    assert told.out == ""
    golden("conform run", told.err)


def greeted(behaviour: str, limits: Limits) -> None:
    """Start an adapter over TCP, and greet it."""
    channel = start_over_tcp([*TCP, behaviour], limits)
    try:
        greet(channel, limits)
    finally:
        channel.close()


def test_connecting_to_a_closed_port_is_a_start_error(golden) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]

    with pytest.raises(StartError) as raised:
        connect("127.0.0.1", port, LIMITS)

    golden("conform run", raised.value, f"127.0.0.1:{port}")


def test_an_exception_in_an_in_process_adapter_counts_as_its_exit(golden) -> None:
    class Broken:
        def handle(self, *_: object) -> None:
            raise KeyError("oops")

    with pytest.raises(ChannelError) as raised:
        greet(InProcess(Broken()), LIMITS)

    assert raised.value.outcome == "error/exit"
    golden("conform run", raised.value, "'oops'")
