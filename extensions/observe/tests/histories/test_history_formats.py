"""Tests that the logs of Kafka's tools and of Jepsen get the verdicts of a native history.

A *story* is a random run with sends, an early reader and a late reader, which can be written in any
format. `consumer_log(records, page_sizes, start_time)` is a Kafka consumer's log. In Jepsen's EDN,
`[:send 7 [3 9]]` stores the value 9 at offset 3 of key 7, and a poll returns `[offset value]`
pairs.
"""

import json
import os
from pathlib import Path
from random import Random

import pytest

from extensions.observe.tests.support.foreign_histories import (
    FAULTS,
    Cluster,
    Story,
    consumer_log,
    group_logs,
    native,
    operations,
    producer_log,
    story,
    written,
)
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from testbed.histories.edn_text import edn
from tests.support.harness.sampling import sample_and_sweep


def judged(*arguments: object) -> int:
    """Run `judge` with these arguments, and return its exit code."""
    return run(["judge", *map(str, arguments)])


def files(folder: Path, told: Story) -> dict[str, list[object]]:
    """Write a story in each format, and return the command's arguments for each."""
    entries = operations(told)
    texts = {
        "native": native(told),
        "producer": producer_log(told),
        "early": consumer_log(told.early, told.pages, 100),
        "late": consumer_log(told.late, told.pages, 1000),
        "edn": "".join(edn(entry) + "\n" for entry in entries),
        "vector": "[" + "\n ".join(map(edn, entries)) + "]\n",
        "lines": written(entries),
        "array": written([entries]),
    }
    paths = {name: folder / f"{name}.txt" for name in texts}
    for name, text in texts.items():
        paths[name].write_text(text)
    kafka = ["--complete", paths.pop("producer"), paths.pop("early"), paths.pop("late")]
    return {"kafka": kafka} | {name: [path] for name, path in paths.items()}


def is_hidden_from_kafka(told: Story, fault: str | None) -> bool:
    """Whether the logs of Kafka's tools cannot show a fault.

    Its producer never says that a record is certainly not stored. Its consumer does not say from
    where it reads, so what an earlier one was given may lie before it.
    """
    if fault == "refused and stored":
        return True
    begin = told.late[0][0] if told.late else float("inf")
    seen = {value for _, value in (*told.early, *told.late)}
    gone = {value for _, value in told.early} - {value for _, value in told.late}
    return (
        fault in {"lost", "all lost"}
        and seen >= {value for value, outcome, _ in told.sent if outcome == "ok"}
        and all(offset < begin for offset, value in told.early if value in gone)
    )


@pytest.mark.slow
@pytest.mark.parametrize("fault", [None, *FAULTS])
@sample_and_sweep("stories", range(5), range(25))
def test_a_story_has_the_same_verdict_in_every_format(
    stories, tmp_path: Path, fault: str | None, capsys: pytest.CaptureFixture[str]
) -> None:
    random = Random(f"formats {fault}")
    for _ in stories:
        told = story(random, fault)
        for name, arguments in files(tmp_path, told).items():
            if name != "kafka" or not is_hidden_from_kafka(told, fault):
                assert judged(*arguments) == (Exit.BROKEN if fault else Exit.OK), (
                    f"{name}: {told}: {capsys.readouterr().out}"
                )


def producer(*events: dict[str, object]) -> str:
    """Return the log of a Kafka producer that logs these events and shuts down cleanly."""
    return written(
        [
            {"name": "startup_complete"},
            *({"topic": "t", "partition": 0, "key": None, **each} for each in events),
            {"name": "shutdown_complete"},
        ]
    )


def stored(value: str, offset: int, **more: object) -> dict[str, object]:
    """Return a Kafka producer's event for a send that was acknowledged at this offset."""
    return {"name": "producer_send_success", "value": value, "offset": offset, **more}


def judge_kafka(folder: Path, sent: str, *consumers: str, options: tuple[str, ...] = ()) -> int:
    """Return the exit code for a producer's log (`sent`) and the logs of some consumers."""
    paths = [folder / f"{number}.log" for number in range(len(consumers) + 1)]
    for path, text in zip(paths, (sent, *consumers), strict=True):
        path.write_text(text)
    return judged(*options, *paths)


SENT = producer(*(stored(str(at), at) for at in range(4)))
"""A producer's log in which the values "0" to "3" are acknowledged at the offsets 0 to 3."""
ALL = [(at, str(at)) for at in range(4)]
"""The records of `SENT` as (offset, value) pairs."""


def test_a_restarted_consumer_may_get_records_again(
    tmp_path: Path,
) -> None:
    first, second = consumer_log(ALL[:3], [2], 0), consumer_log(ALL[1:], [2], 100)

    assert judge_kafka(tmp_path, SENT, first, second) == Exit.OK
    assert judge_kafka(tmp_path, SENT, first + second) == Exit.OK


def test_a_pipe_is_read_from_its_first_byte(tmp_path):
    (tmp_path / "p").write_text(SENT)
    (tmp_path / "c").write_text(consumer_log(ALL, [2], 0))
    out, into = os.pipe()
    with os.fdopen(into, "w") as pipe:
        pipe.write(producer(stored("late", 4)))

    with os.fdopen(out):
        assert judged("--complete", tmp_path / "p", f"/dev/fd/{out}", tmp_path / "c") == Exit.BROKEN


def test_going_back_without_a_rebalance_is_a_duplicate(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert judge_kafka(tmp_path, SENT, consumer_log([*ALL[:3], *ALL[1:]], [2], 0)) == Exit.BROKEN
    said = capsys.readouterr().out
    assert (
        "line 9 of 1.log: duplicated: '1' at offset 1 in t-0 (sent by a producer on line 3 of 0.log"
        in said
    )


def test_unread_records_are_undecided_and_with_the_option_complete_lost(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    for some in (ALL[:3], ALL[1:], []):
        assert judge_kafka(tmp_path, SENT, consumer_log(some, [2], 0)) == Exit.UNDETERMINED
        golden("judge", capsys.readouterr().out, "--complete")
        log = consumer_log(some, [2], 0)
        assert judge_kafka(tmp_path, SENT, log, options=("--complete",)) == Exit.BROKEN


def test_a_later_consumer_that_stops_early_shows_a_loss_unless_another_takes_over(
    tmp_path: Path,
) -> None:
    first, second = consumer_log(ALL, [2], 0), consumer_log(ALL[:2], [2], 100)
    rest = consumer_log(ALL[2:], [2], 200)

    assert judge_kafka(tmp_path, SENT, first, second, options=("--complete",)) == Exit.BROKEN
    assert judge_kafka(tmp_path, SENT, first, second, rest, options=("--complete",)) == Exit.OK


def test_an_error_and_a_killed_producer_may_have_stored_their_records(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    error = {"name": "producer_send_error", "value": "9"}
    seen = consumer_log([*ALL, (4, "9")], [2], 0)
    failed = producer(*(stored(str(at), at) for at in range(4)), error)

    assert judge_kafka(tmp_path, failed, seen) == Exit.OK
    assert (
        judge_kafka(tmp_path, failed, consumer_log(ALL, [2], 0), options=("--complete",)) == Exit.OK
    )
    assert judge_kafka(tmp_path, SENT, seen) == Exit.BROKEN
    golden("judge", capsys.readouterr().out, "'9'")
    assert judge_kafka(tmp_path, SENT, seen, options=("--complete",)) == Exit.BROKEN
    assert "; 1 phantom" in capsys.readouterr().out
    # A killed producer's log lacks its last event, `shutdown_complete`.
    killed = SENT.rsplit("{", 1)[0]
    assert judge_kafka(tmp_path, killed, seen) == Exit.OK
    golden("judge", capsys.readouterr().out, "0.log")


def test_a_run_without_acknowledgements_is_undecided(tmp_path: Path) -> None:
    unacknowledged = producer(*(stored(str(at), -1) for at in range(4)))

    some = consumer_log(ALL[::2], [2], 0)
    assert judge_kafka(tmp_path, unacknowledged, some, options=("--complete",)) == Exit.UNDETERMINED


def test_equal_values_of_two_producers_are_distinguished_by_their_offsets(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    both = producer(stored("0", 0), stored("1", 2)) + producer(stored("0", 1), stored("1", 3))
    log = [(0, "0"), (1, "0"), (2, "1"), (3, "1")]

    assert judge_kafka(tmp_path, both, consumer_log(log, [2], 0)) == Exit.OK
    assert judge_kafka(tmp_path, both, consumer_log([log[0], *log[2:]], [2], 0)) == Exit.BROKEN
    assert "lost: '0' at offset 1 in t-0" in capsys.readouterr().out


def test_an_offset_with_another_record_than_the_acknowledged_one_is_a_loss(tmp_path: Path) -> None:
    late = producer(stored("new", 3))

    assert (
        judge_kafka(tmp_path, SENT + late, consumer_log([*ALL[:3], (3, "new")], [2], 0))
        == Exit.BROKEN
    )


def test_lines_that_are_missing_in_a_log_are_no_lost_records(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    lines = consumer_log(ALL, [4], 0).splitlines(keepends=True)

    assert judge_kafka(tmp_path, SENT, "".join([*lines[:4], *lines[5:]])) == Exit.USAGE
    golden("judge", capsys.readouterr().err)


def test_other_text_between_events_is_ignored(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    noisy = "SLF4J: no provider\r\n\r\n" + consumer_log(ALL, [2], 0).replace("\n", "\r\n")

    assert judge_kafka(tmp_path, "\ufeff" + SENT, noisy + '{"timestamp": 1') == Exit.OK
    golden("judge", capsys.readouterr().out, "1.log")


@pytest.mark.parametrize(
    "texts",
    [
        [SENT],
        [consumer_log(ALL, [2], 0)],
        [SENT, '{"type": "ok", "process": 1}'],
        [SENT.replace('"offset": 2', '"offset": "2"')],
        [SENT.replace('"topic": "t", ', "")],
        [SENT.replace("3}", "3")],
        [SENT, written([{"name": "offsets_acknowledged"}]) + SENT],
    ],
)
def test_logs_that_say_too_little_are_refused_in_one_line(
    tmp_path: Path, texts: list[str], capsys: pytest.CaptureFixture[str], golden
) -> None:
    assert judge_kafka(tmp_path, *texts, options=("--kind=kafka",)) == Exit.USAGE

    error = capsys.readouterr().err
    golden("judge", error)
    assert error.count("\n") == 1


ITF = {"#meta": {"format": "ITF"}, "vars": ["x"], "states": [{"x": 1}]}
DUMP = (
    "Dumping /data/t-0/00000000000000000000.log\nLog starting offset: 0\n"
    "baseOffset: 0 lastOffset: 1 count: 2 baseSequence: -1\n"
)


@pytest.mark.parametrize(
    "content",
    [
        b"key,value,offset\na,1,0\nb,2,1\n",
        b"key;value\na;1\nb;2\n",
        DUMP.encode(),
        b"CreateTime:17\tPartition:0\tvalue\n",
        json.dumps(ITF).encode(),
        json.dumps(ITF, indent=2).encode(),
        b'{"format": "malachi-trace/1", "name": "x"}\n{"n": 0}\n',
        b'format = "malachi-case/1"\n',
        b"Everything went well.\nReally.\n",
        # Each release of Python writes another header, and these bytes name the case.
        bytes.fromhex("1f8b0800000000000203abae050043bfa6a302000000"),
        b"JEPSEN\0\0\0\1",
        b"0\t:invoke\t:txn\t[[:r 1 nil]]\n",
        b"{:valid? true, :stats {:count 3}}\n",
        b"[2026-12-24 18:49:42,123] INFO started (kafka.server)\n",
        b'<?xml version="1.0"?><a/>',
        b"name: x\nitems:\n  - 1\n",
        b'{"a": 1, "b": 2}\n',
        b"\x7fELF\0\0\0",
    ],
)
def test_a_file_in_another_format_is_named_in_one_line(
    tmp_path: Path, content: bytes, capsys: pytest.CaptureFixture[str], golden
) -> None:
    (tmp_path / "it").write_bytes(content)

    assert judged(tmp_path / "it") == Exit.USAGE

    error = capsys.readouterr().err
    golden("judge", error, tmp_path / "it")
    assert error.count("\n") == 1


BOTH = ("invoke", "ok")
"""The entries of an operation that went well."""


def ops(*entries: str) -> str:
    """Operations in EDN: process, type, function and value, and whatever comes behind them."""
    lines = []
    for entry in entries:
        process, kind, name, value = entry.split(maxsplit=3)
        lines.append(f"{{:process {process}, :type :{kind}, :f :{name}, :value {value}}}\n")
    return "".join(lines)


THREE = ops(
    *(
        entry
        for at in range(3)
        for entry in (f"0 invoke send [[:send 7 {at}]]", f"0 ok send [[:send 7 [{at} {at}]]]")
    )
)
"""Jepsen operations that store the values 0, 1 and 2 at the offsets 0, 1 and 2 of key 7."""


def polled(process: int, pairs: str, more: str = "") -> str:
    """Return a successful Jepsen poll of key 7 that gets these `[offset value]` pairs."""
    return ops(
        f"{process} invoke poll [[:poll]]", f"{process} ok poll [[:poll {{7 [{pairs}]}}]]{more}"
    )


def judge_edn(folder: Path, text: str) -> int:
    """Return the exit code for a Jepsen history in EDN."""
    (folder / "history.edn").write_text(text, newline="")
    return judged(folder / "history.edn")


def test_a_gap_between_polls_is_a_loss_unless_the_position_may_have_moved(tmp_path: Path) -> None:
    gap = THREE + polled(1, "[0 0]") + polled(1, "[2 2]") + polled(2, "[0 0] [1 1] [2 2]")
    subscribed = ops("1 invoke subscribe [7]", "1 ok subscribe [7]")
    moved = polled(1, "[0 0]", ", :rebalance-log [{:keys [7]}]")
    failed = ops("1 invoke poll [[:poll]]", "1 fail poll [[:poll]]")

    assert judge_edn(tmp_path, gap) == Exit.BROKEN
    assert judge_edn(tmp_path, subscribed + gap) == Exit.OK
    assert judge_edn(tmp_path, gap.replace(polled(1, "[0 0]"), moved)) == Exit.OK
    assert judge_edn(tmp_path, gap.replace(polled(1, "[2 2]"), failed)) == Exit.OK
    within = subscribed + THREE + polled(1, "[0 0] [2 2]") + polled(2, "[0 0] [1 1]")
    assert judge_edn(tmp_path, within) == Exit.BROKEN


def test_an_operation_without_a_certain_end_may_have_happened(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    whole = polled(1, "[0 0] [1 1] [2 2] [5 9]")
    asked = ops("4 invoke txn [[:send 7 9] [:poll]]")
    for end in ("", ops("4 info txn [[:send 7 9] [:poll]]")):
        assert judge_edn(tmp_path, THREE + asked + end + whole) == Exit.OK
    refused = ops("4 fail txn [[:send 7 9] [:poll]]")
    assert judge_edn(tmp_path, THREE + asked + refused + whole) == Exit.BROKEN
    assert (
        "phantom: '9' at offset 5 in key 7 (sent by process 4 on line 7)" in capsys.readouterr().out
    )
    assert judge_edn(tmp_path, THREE + whole) == Exit.BROKEN


def test_only_overlapping_sends_may_be_stored_in_either_order(tmp_path: Path) -> None:
    begun = ["0 invoke send [[:send 7 0]]", "1 invoke send [[:send 7 1]]"]
    ended = ["0 ok send [[:send 7 [1 0]]]", "1 ok send [[:send 7 [0 1]]]"]
    read = polled(2, "[0 1] [1 0]")

    assert judge_edn(tmp_path, ops(*begun, *ended) + read) == Exit.OK
    in_turn = ops(begun[0], ended[0], begun[1], ended[1])
    assert judge_edn(tmp_path, in_turn + read) == Exit.BROKEN


@pytest.mark.slow
def test_edn_is_read_however_it_is_printed(tmp_path: Path) -> None:
    plain = THREE + polled(1, "[0 0] [1 1] [2 2]")
    lines = plain.splitlines()
    spellings = [
        "\ufeff; a comment\r\n\r\n" + plain.replace("\n", "\r\n"),
        "[" + "\n ".join(lines) + "]",
        "(" + " ".join(lines) + ")\n\n",
        "[\n" + "\n".join(lines) + "\n]\n",
        "[" + "\n ".join(line.replace(", ", ",\n  ") for line in lines) + "]\n",
        plain.replace("{:process", "#jepsen.history.Op{:process"),
        plain.replace("{:process", '{:error [#inst "2026-12-24" #x.Y{:a \\b} "\\"]}"], :process'),
        plain.replace(":value", ":exception {:via [{:type java.io.IOException}]}, :value"),
        plain + "{:process :nemesis, :type :info, :f :kill, :value nil}\n",
    ]

    for text in spellings:
        assert judge_edn(tmp_path, text) == Exit.OK, text
        assert judge_edn(tmp_path, text.replace("[1 1] [2 2]", "[2 2]")) == Exit.BROKEN, text


@pytest.mark.parametrize(("indent", "line"), [(None, 3), (2, 20)])
def test_an_array_of_json_is_read_however_it_is_printed(
    tmp_path: Path, indent: int | None, line: int, capsys: pytest.CaptureFixture[str]
) -> None:
    def entry(process: int, kind: str, name: str, value: object) -> dict[str, object]:
        return {"process": process, "type": kind, "f": name, "value": value}

    entries = [
        *(entry(0, kind, "assign", ["x"]) | {"seek-to-beginning?": True} for kind in BOTH),
        *(entry(1, kind, "send", [["send", "x", 5]]) for kind in BOTH),
        *(entry(0, kind, "poll", [["poll", {}]]) for _ in range(3) for kind in BOTH),
    ]
    (tmp_path / "history.json").write_text(json.dumps(entries, indent=indent))

    assert judged(tmp_path / "history.json") == Exit.BROKEN
    assert f"'5' in key x (sent by process 1 on line {line}," in capsys.readouterr().out


def test_a_file_that_is_given_twice_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    (tmp_path / "p.log").write_text(SENT)

    assert judged(tmp_path / "p.log", tmp_path / ".." / tmp_path.name / "p.log") == Exit.USAGE
    golden("judge", capsys.readouterr().err)


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    "text",
    [
        THREE.replace("[1 1]", "[1 1"),
        THREE.replace("[1 1]", "[x 1]"),
        THREE + ops("0 ok send nil"),
        THREE.replace(":f :send", ":g 1", 1),
        "{:type {" + "[" * 9000 + "]" * 9000 + " 1}}",
        f"{{:process 1, :type {'[' * 9000}{']' * 9000}}}",
        "[" + THREE,
        ops("0 invoke read nil", "0 ok read 1"),
        ops("0 invoke txn [[:r 1 nil]]", "0 ok txn [[:r 1 1]]"),
    ],
)
def test_a_history_that_cannot_be_judged_is_refused_with_its_line(
    tmp_path: Path, text: str, capsys: pytest.CaptureFixture[str], golden
) -> None:
    assert judge_edn(tmp_path, text) == Exit.USAGE

    error = capsys.readouterr().err
    golden("judge", error)
    assert error.count("\n") == 1


@pytest.mark.slow
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("seed", range(4))
def test_damaged_files_are_judged_or_refused_in_one_line(
    tmp_path: Path, seed: int, capsys: pytest.CaptureFixture[str]
) -> None:
    random = Random(seed)
    for _ in range(12):
        told = files(tmp_path, story(random, None, 3))
        del told["native"]
        for arguments in told.values():
            path = arguments[-1]
            text = bytearray(path.read_bytes())
            for _ in range(random.randint(1, 3)):
                at = random.randrange(len(text))
                kept = random.choice([0, 1, 1, 9])
                text[at : at + kept] = random.choice([b"", b"[", b"}", b'"', b"#", b"\xff", b"7"])
            path.write_bytes(text)

            code = judged(*arguments)

            error = capsys.readouterr().err
            assert code in {Exit.OK, Exit.BROKEN, Exit.USAGE, Exit.UNDETERMINED, Exit.NOTHING}, text
            assert error.count("\n") == (1 if code == Exit.USAGE else 0), text


@pytest.mark.slow
@pytest.mark.parametrize("gone", [0, 1, 2])
@sample_and_sweep("seeds", range(25), range(150))
def test_concurrent_processes_fail_the_check_exactly_if_records_were_lost(
    seeds, tmp_path: Path, gone: int, capsys: pytest.CaptureFixture[str]
) -> None:
    for seed in seeds:
        entries = Cluster(Random(seed)).history(40, gone)
        is_lost = gone and any((each["type"], each["f"]) == ("ok", "send") for each in entries)
        (tmp_path / "history.json").write_text(written(entries))

        code = judged(tmp_path / "history.json")

        assert (code == Exit.BROKEN) is bool(is_lost), (seed, capsys.readouterr().out)


@pytest.mark.slow
@pytest.mark.parametrize("gone", [0, 1, 2])
@sample_and_sweep("seeds", range(25), range(150))
def test_a_rebalanced_group_fails_the_check_exactly_if_records_were_lost(
    seeds, tmp_path: Path, gone: int, capsys: pytest.CaptureFixture[str]
) -> None:
    for seed in seeds:
        sent, *others = group_logs(Random(seed), gone)
        is_lost = gone and "success" in sent + others[0]

        code = judge_kafka(tmp_path, sent, *others, options=("--complete",))

        assert (code == Exit.BROKEN) is bool(is_lost), (seed, capsys.readouterr().out)
        assert gone or judge_kafka(tmp_path, sent, *others) in {Exit.OK, Exit.UNDETERMINED}
