"""`conform servers` on a small replicated log of our own, with and without a planted mistake."""

import json
import shutil
import signal
import subprocess
import threading
from collections import Counter
from pathlib import Path

import pytest

from malachi_model import check_servers
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.servers import campaign, causes, novelty, trials, vm
from malachi_model.checker.conform.servers.builds import find_build
from malachi_model.checker.conform.servers.drawing import DEFAULT_MOVES, Drawing
from malachi_model.checker.conform.servers.playing import play
from malachi_model.checker.conform.servers.schedules import Schedule, Setup, parse_move
from malachi_model.checker.support import processes
from malachi_model.checker.support.exits import Exit
from tests.support.harness.small_logs import DRIVER, compiled_logs
from tests.support.outputs.junit_files import is_red, schema_errors
from tests.support.outputs.schemas import validator

HERE = Path(__file__).parent
RACES = {
    "read_then_write": {"offsets_are_unique", "acknowledged_is_durable", "keys_keep_their_order"},
    "silence_counts": {"acknowledged_is_durable"},
    "no_flush": {"acknowledged_is_durable"},
    "late_answer": {"servers_stay_up"},
}
"""Each planted race, with the invariants that it can violate first."""
TWO_AT_ONCE = Schedule(Setup(), (("produce", "n1"), ("produce", "n2"), ("wait", 0)))

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("elixir"), reason="elixir is not installed"),
]


@pytest.fixture(scope="module")
def logs(tmp_path_factory):
    return compiled_logs(tmp_path_factory.mktemp("logs"), "escape", "real_sleep", "echo", *RACES)


@pytest.fixture(scope="module")
def correct(logs):
    with vm.Vm(find_build(logs / "none"), vm.compile_scheduler(DRIVER)) as started:
        yield started


@pytest.fixture
def case(tmp_path):
    path = tmp_path / "case.toml"
    path.write_text(TWO_AT_ONCE.as_toml("two producers"))
    return path


def checked(checkout, **options):
    return check_servers(checkout, **{"driver": DRIVER, "stored": False, "jobs": 1, **options})


def command(checkout, *arguments):
    words = [checkout, "--driver", DRIVER, "--no-stored", "--jobs", 1, *arguments]
    return run(["conform", "servers", *map(str, words)])


def answers(started, moves):
    """What clients are told before the faults end."""
    schedule = Schedule(Setup(), tuple(parse_move(it, Setup()) for it in moves.split("; ")))
    events = play(started, schedule).history.events
    events = events[: [it["kind"] for it in events].index("rest")]
    return [it.get("offset", it.get("error")) for it in events if it["kind"] == "answer"][1:]


def files_of(folder):
    return {path: path.stat().st_mtime_ns for path in folder.rglob("*")}


def test_the_programs_of_otp_behave_as_on_the_plain_vm(tmp_path):
    scheduler = vm.compile_scheduler(DRIVER)
    arguments = ["-pa", scheduler, HERE / "semantics.exs", scheduler.parent / "rewritten", tmp_path]

    ended = subprocess.run(
        ["elixir", "--erl", vm.VM_FLAGS, *arguments], check=True, capture_output=True, text=True
    )

    rows = [line.split("\t") for line in ended.stdout.splitlines()]
    assert len(rows) == 19
    assert {name: scheduled for name, _, scheduled in rows} == {name: it for name, it, _ in rows}


def test_the_correct_log_passes_and_the_checkout_is_not_touched(logs, capsys):
    before = files_of(logs)

    assert command(logs / "none", "--runs", 12, "--format", "json") == Exit.OK

    report = json.loads(capsys.readouterr().out)
    validator("conform-servers").validate(report)
    assert (report["runs"], report["excused"]) == (12, {})
    assert "Raft is a stand-in" in report["conclusion"]["lines"][1]
    assert files_of(logs) == before


def counts(logs, **options):
    report = checked(logs / "none", **options).as_json()
    return Counter({name: report[name] for name in ("runs", "events")}, **report["moves"])


def test_the_shards_play_each_run_once(logs):
    halves = (counts(logs, runs=5, shard=(number, 2)) for number in (1, 2))

    assert sum(halves, Counter()) == counts(logs, runs=5, jobs=2)


def test_steered_runs_go_on_from_earlier_ones_whatever_the_cores(logs, monkeypatch):
    for module in (novelty, campaign):
        monkeypatch.setattr(module, "LAG", 5)
    monkeypatch.setattr(novelty, "STEERED", 1)
    starts = []
    monkeypatch.setattr(trials, "Drawing", lambda *it: starts.append(it[-1]) or Drawing(*it))

    assert counts(logs, runs=12) == counts(logs, runs=12, jobs=2)
    assert len([*filter(None, starts)]) == 2 * 7
    assert any(start and start.moves for start in starts)


@pytest.mark.long_except("read_then_write")
@pytest.mark.parametrize("mistake", RACES)
def test_the_search_finds_a_planted_race_and_shrinks_it(mistake, logs):
    result = checked(logs / mistake, runs=400)

    failure = result.as_json()["failure"]
    assert not result
    assert failure["invariant"] in RACES[mistake]
    assert len(failure["schedule"]["moves"]) <= 5


def test_a_failure_is_told_saved_and_repeated(logs, case, tmp_path, capsys, golden):
    out, junit = tmp_path / "out", tmp_path / "junit.xml"
    checkout = logs / "read_then_write"

    assert command(checkout, "--schedule", case, "--out", out, "--junit", junit) == Exit.BROKEN
    printed = capsys.readouterr().out
    assert command(checkout, "--schedule", *out.glob("*.toml"), "--format", "json") == Exit.BROKEN

    report = json.loads(capsys.readouterr().out)
    validator("conform-servers").validate(report)
    assert report["failure"]["schedule"]["moves"] == ["produce n1", "produce n2"]
    assert {it.suffix for it in out.iterdir()} >= {".toml", ".svg", ".mmd", ".jsonl"}
    assert is_red(junit)
    assert not schema_errors(junit)
    assert run(["judge", str(*out.glob("*.jsonl"))]) == Exit.BROKEN
    story = printed[: printed.index("Limits:")].replace(str(tmp_path), "FOLDER")
    golden("conform servers", story)


def test_the_base_excuses_only_what_it_has_too(logs, case):
    broken = logs / "read_then_write"

    same = checked(broken, schedules=[case], base=broken)
    new = checked(broken, schedules=[case], base=logs / "none", shrink=False)

    assert (same.verdict, [*same.excused]) == ("PASS", ["--base"])
    assert (new.verdict, new.excused) == ("FAIL", {})


def test_a_cause_excuses_only_its_violations_and_not_once_it_is_fixed(logs, case, monkeypatch):
    def verdict(explains, **options):
        monkeypatch.setitem(causes.CAUSES, "stale-head", explains)
        result = checked(logs / "read_then_write", schedules=[case], shrink=False, **options)
        return result.verdict, [*result.excused]

    def is_about_offsets(seen):
        return seen.violation.invariant == "offsets_are_unique"

    assert verdict(lambda _: True) == ("PASS", ["stale-head"])
    assert verdict(is_about_offsets) == ("FAIL", ["stale-head"])
    fixed = {"fixed": ["stale-head"], "base": logs / "read_then_write"}
    assert verdict(lambda _: True, **fixed) == ("FAIL", [])


def test_the_option_fixed_takes_an_entry_of_the_setting(logs, case, monkeypatch):
    monkeypatch.setitem(causes.CAUSES, "stale-head", lambda _: True)
    options = "--schedule", case, "--no-shrink", "--fixed", "stale-head:tried"

    assert command(logs / "read_then_write", *options) == Exit.BROKEN


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        ("escape", ":rpc.call/4 would escape the scheduler, in "),
        ("real_sleep", "a process waits outside the scheduler"),
    ],
)
def test_an_escape_is_undecided_and_named(mistake, words, logs, capsys):
    assert command(logs / mistake, "--runs", 1) == Exit.UNDETERMINED
    assert words in capsys.readouterr().out


def test_time_passes_while_nodes_answer_each_other_without_an_end(logs):
    with vm.Vm(find_build(logs / "echo"), vm.compile_scheduler(DRIVER)) as started:
        played = play(started, TWO_AT_ONCE)

    assert played.cluster.steps > 2_000
    assert played.violations == []
    assert all(record.acknowledged for record in played.history.records.values())


def test_runs_that_the_time_cuts_off_are_no_pass(logs):
    result = checked(logs / "none", runs=10**6, max_seconds=0.01)

    assert result.conclusion.exit_code == Exit.UNFINISHED


def test_an_interrupt_ends_the_vms_and_gives_a_report(logs, monkeypatch):
    monkeypatch.setattr(processes.REQUEST, "is_made", False)
    played = threading.Event()

    def interrupt(_drawing):
        if not played.is_set():
            played.set()
            processes.handle_signal(signal.SIGINT, None)

    monkeypatch.setattr(Drawing, "_episode", interrupt)

    result = checked(logs / "none", runs=10**6, jobs=2)

    assert result.conclusion.exit_code == Exit.UNFINISHED
    assert "interrupted" in result.conclusion.lines[0]


def test_a_schedule_repeats_its_run_in_another_vm(logs, correct):
    drawn = [Drawing(correct, f"7/{number}", DEFAULT_MOVES).play() for number in range(4)]

    with vm.Vm(find_build(logs / "none"), vm.compile_scheduler(DRIVER)) as other:
        again = [play(other, it.schedule).digest for it in reversed(drawn)]

    assert again[::-1] == [it.digest for it in drawn]
    assert len(set(again)) == len(drawn)


@pytest.mark.parametrize(
    ("moves", "expected"),
    [
        ("produce n1; produce n1; produce n1; wait 0", [0, 1, 2]),
        ("hold n1 cp; produce n1; wait 6000; mend; produce n2; wait 0", ["no_leader", 1]),
        ("produce n1; blip n1; wait 0; produce n1; wait 0", ["no_quorum", 0]),
        ("mute n1; produce n1; wait 300; mend; wait 0", [0]),
        ("freeze n2; stall n3 store; produce n1; wait 2500", ["no_quorum"]),
        ("kill n1 store; kill n2 store; produce n1; wait 0", [0]),
        ("isolate n1; consume n1; produce n2; wait 0", ["no_leader", 0]),
    ],
    ids=["order", "late command", "break", "stall", "freeze", "supervisor", "no majority"],
)
def test_a_fault_has_its_effect(moves, expected, correct):
    assert answers(correct, moves) == expected


@pytest.mark.parametrize("fault", ["blackout n2", "wipe n2", "damage-active n2 1", "restart n2"])
def test_remembered_files_give_the_answers_of_a_traced_run(fault, correct):
    moves = f"produce n1; wait 0; consume n2; {fault}; start n2; wait 0; produce n2; wait 0"
    schedule = Schedule(Setup(), tuple(parse_move(it, Setup()) for it in moves.split("; ")))

    plain, traced = (play(correct, schedule, is_traced=it).history for it in (False, True))

    assert (plain.records, plain.audit) == (traced.records, traced.audit)
    assert all(record.delivered for record in plain.records.values())


@pytest.mark.linux("/proc")
def test_the_vm_has_no_socket_of_the_network(correct):
    play(correct, TWO_AT_ONCE)
    links = {str(it.readlink()) for it in Path(f"/proc/{correct.pid}/fd").iterdir()}
    tables = [it for name in ("tcp*", "udp*") for it in Path("/proc/net").glob(name)]
    rows = [line.split() for table in tables for line in table.read_text().splitlines()[1:]]

    assert "beam" in Path(f"/proc/{correct.pid}/comm").read_text()
    assert not links & {f"socket:[{row[9]}]" for row in rows}
