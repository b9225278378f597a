"""`conform live` on clusters that stop gracefully or have retention, and so lose nothing.

`demo` runs a simulated cluster on the loopback, and G1 to G3 are generations of its client
protocol. `live` runs the command, and returns its exit code, output and error output. Exit code 0
is a pass, 1 a failure, 2 bad input, and 3 undecided.
"""

import json

import pytest

from extensions.observe.tests.support.live_clusters import SECRET, answering, demo, history_in, live
from extensions.observe.tests.support.simulated_time import simulated_time
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.history_files import HistoryError
from malachi_model.extensions.observe.histories.native import parse_events
from malachi_model.extensions.observe.live.connections import SHUT_DOWN
from malachi_model.extensions.observe.live.demo.servers import Demo

GOODBYE = b'{"reason":"server_restart","shutdown":true}\n'
SHORT = ("--seconds", "1", "--rate", "150", "--patience", "1")


@pytest.fixture(autouse=True)
def password(monkeypatch):
    monkeypatch.setenv("MALACHI_PASSWORD", SECRET)


@pytest.mark.long_except("G1")
@pytest.mark.slow
@pytest.mark.parametrize("generation", ["G1", "G3"])
def test_a_node_that_stops_gracefully_only_closes_its_connections(
    generation, capsys, tmp_path, monkeypatch
):
    kill, told = Demo.kill, []

    async def stop_gracefully(self, variables):
        for each in self._sessions:
            if each.front == self._target_frontend(variables):
                each._writer.write(GOODBYE)  # noqa: SLF001 - past the framing
                told.append(each)
        await kill(self, variables)

    monkeypatch.setattr(Demo, "kill", stop_gracefully)
    with simulated_time():
        ended = live(capsys, tmp_path, "--demo", "--generation", generation, "--seconds", "1")

    assert told
    assert ended[0] == Exit.OK, ended


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (GOODBYE, SHUT_DOWN),
        (b'{"shutdown": true}', SHUT_DOWN),
        (b'{"shutdown": false}\n', "not of Malachi's protocol"),
        (b'{"error": oops\n', "not of Malachi's protocol"),
        (b'{"' + b"x" * 70_000, "not of Malachi's protocol"),
    ],
    ids=range(5),
)
def test_only_a_line_that_announces_a_shutdown_is_taken_for_one(line, said, capsys, tmp_path):
    async def answer(writer):
        writer.write(line)

    with answering(answer) as (address, _):
        code, _, err = live(capsys, tmp_path, address, "--user", "app")

    assert code == Exit.USAGE
    assert said in err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("declared", "code", "is_pointed"),
    [((), 1, True), (("--retention", "0.3"), 0, False), (("--retention", "60"), 1, False)],
)
def test_expired_records_pass_only_if_their_age_limit_is_declared(
    declared, code, is_pointed, capsys, tmp_path
):
    """`is_pointed` says whether the report has to suggest `--retention`."""
    with demo("G1", retention_ms=300) as cluster:
        given = (*cluster.addresses, "--user", "app", *SHORT, *declared)
        ended, out, _ = live(capsys, tmp_path, *given)

    assert (ended, "--retention" in out) == (code, is_pointed), out
    assert ("retention may have removed" in out) == (code == 0)
    assert run(["judge", *map(str, tmp_path.glob("*.jsonl"))]) == code


@pytest.mark.slow
def test_pages_of_the_newest_protocol_report_expiry_themselves(capsys, tmp_path):
    with demo("G3", retention_ms=300) as cluster:
        given = (*cluster.addresses, "--user", "app", *SHORT, "--retention", "0.3")
        code, out, _ = live(capsys, tmp_path, *given)

    assert (code, "in reported skips" in out) == (0, True), out
    assert "retention" not in history_in(tmp_path)[0]


@pytest.mark.long_except("declared1")
@pytest.mark.slow
@pytest.mark.parametrize("declared", [(), ("--retention", "0.5")])
def test_a_real_loss_fails_and_is_not_blamed_on_retention(declared, capsys, tmp_path):
    given = ("--demo", "--generation", "G1", "--wrong", "D75", "--seconds", "2", *declared)
    with simulated_time():
        code, out, _ = live(capsys, tmp_path, *given, "--patience", "0.5")

    assert (code, "--retention" in out) == (1, False), out


def history(sent_at, live_reader, auditor, age=1000):
    """`a`, `b` and `c` are sent at these times. A reader follows, and an auditor reads at 5 s.

    Returns the verdict. `live_reader` and `auditor` are the values that each gets, and `age` is the
    retention in milliseconds.
    """
    lines = []

    def call(time, asked, **answer):
        number = len(lines)
        lines.append({"invoke": number, "topic": "t", "time": time, **asked})
        lines.append({"ok": number, "time": time, **answer})

    def read(time, client, origin, values, **how):
        asked = {"client": client, "op": "consume", "stream": "s", "from": origin, **how}
        call(time, asked, records=[{"value": each} for each in values], cursor=client)

    for time, value in zip(sent_at, "abc", strict=True):
        call(time, {"client": "p", "op": "produce", "records": [{"value": value}]})
    if live_reader:
        read(4500, "reader", 0, live_reader)
    read(5000, "auditor", 0, auditor, final=True)
    read(5000, "auditor", "auditor", "", final=True)
    header = {"format": "malachi-history/1", "retention_ms": age}
    whole = json.loads(json.dumps([header, *lines, {"footer": {"events": len(lines)}}]))
    return judge_history(parse_events(enumerate(whole, 1)))


@pytest.mark.parametrize(
    ("sent_at", "live_reader", "auditor", "code", "lost"),
    [
        ((0, 1, 4400), "abc", "c", Exit.OK, ""),
        ((0, 1, 2), "abc", "", Exit.OK, ""),
        ((0, 4400, 4400), "abc", "c", Exit.BROKEN, "b"),
        ((0, 1, 4400), "abc", "", Exit.BROKEN, "c"),
        ((0, 1, 4400), "", "", Exit.BROKEN, "c"),
        ((0, 1, 2), "abc", "ac", Exit.BROKEN, "b"),
        ((0, 1, 4400), "", "c", Exit.UNDETERMINED, ""),
        ((4400, 1, 4400), "abc", "c", Exit.OK, ""),
        ((0, "noon", 4400), "abc", "c", Exit.OK, ""),
    ],
)
def test_only_old_records_at_the_beginning_may_expire(sent_at, live_reader, auditor, code, lost):
    verdict = history(sent_at, live_reader, auditor)

    assert (verdict.exit(), "".join(each.value for each in verdict.anomalies)) == (code, lost)


@pytest.mark.parametrize("age", [-1, "3s", True, float("nan")])
def test_an_age_limit_that_is_no_number_is_refused(age, capsys, tmp_path):
    with pytest.raises(HistoryError, match="retention_ms"):
        history((0, 1, 2), "abc", "abc", age)

    assert live(capsys, tmp_path, "--demo", f"--retention={age}")[0] == Exit.USAGE
