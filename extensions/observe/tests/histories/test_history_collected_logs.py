"""Tests that no event of a Kafka or Jepsen log is silently ignored, however it was collected.

An *envelope* is what a log collector, such as Docker or journald, puts around a line. Exit code 0
is a pass, 1 a failure, 2 bad input, and 3 undecided.

For Kafka, `SENT` is a producer's log of the four records in `ALL`, and `consumer_log(records,
page_sizes, start_time)` is a consumer's. For Jepsen, `THREE` stores the values 0 to 2 at the
offsets 0 to 2 of key 7, `polled` reads `[offset value]` pairs, and `ops` takes entries of the form
"PROCESS TYPE FUNCTION VALUE".
"""

import json
from pathlib import Path
from random import Random

import pytest

from extensions.observe.tests.histories.test_history_formats import (
    ALL,
    SENT,
    THREE,
    ops,
    polled,
    producer,
    stored,
)
from extensions.observe.tests.support.foreign_histories import consumer_log, written
from malachi_model.checker.commands.main import run
from malachi_model.extensions.observe.histories.envelopes import split_line
from testbed.histories.edn_text import edn
from testbed.histories.written_histories import ENVELOPES, FOREIGN, NAMELESS, collected, many_keys
from testbed.histories.written_histories import written as generated

LOGS = Path(__file__).parents[4] / "extensions/observe/tests/data/histories/logs"
READ = polled(1, "[0 0] [1 1] [2 2]")
"""A Jepsen poll that gets all records of `THREE`."""
SEEN = consumer_log(ALL, [2], 0)
"""The log of a Kafka consumer that gets all records of `SENT`."""


@pytest.fixture
def judge(tmp_path, capsys):
    """Judge texts, files and options; the exit code, the kinds of anomalies, and the output."""

    def judging(*given):
        arguments = []
        for number, each in enumerate(given):
            is_text = isinstance(each, str) and not each.startswith("--")
            if is_text:
                (tmp_path / f"{number}.log").write_text(each, "utf-8")
            arguments.append(str(tmp_path / f"{number}.log" if is_text else each))
        code = run(["judge", "--format", "json", *arguments])
        out, error = capsys.readouterr()
        anomalies = json.loads(out or "{}").get("anomalies", ())
        return code, {each["kind"] for each in anomalies}, out + error

    return judging


@pytest.mark.parametrize(
    ("names", "kinds"),
    [
        ("first-record-twice.edn", {"duplicated"}),
        ("refused-send-read-twice.edn", {"phantom"}),
        ("key-nobody-wrote.edn", {"phantom"}),
        ("producer.log consumer-good.log consumer-journald.json", {"lost"}),
        ("later-send-lower-offset.edn", {"reordered"}),
        ("read-before-sent.edn", {"phantom"}),
        ("compose-log-from-ci.log", set()),
        ("first-line-has-format.log", {"lost"}),
        ("warning-begins-with-brace.log", set()),
    ],
)
def test_each_stored_sample_log_has_its_expected_anomalies(judge, names, kinds):
    assert judge(*(LOGS / each for each in names.split()))[:2] == (bool(kinds), kinds)


@pytest.mark.slow
@pytest.mark.long_except(every=2)
@pytest.mark.parametrize("first", [0, 60])
def test_generated_histories_have_the_verdict_of_the_oracle_in_any_log(tmp_path, first):
    rights = set()
    for seed in range(first, first + 60):
        for each in generated(seed):
            code = run(["judge", *each.arguments(tmp_path)])

            assert each.is_right(code), (seed, each.tool, each.form)
            assert code or each.native != "broken" or each.reason, (seed, each.tool)
            rights.add((each.tool, each.right))
    # Both tools have occurred with each of the three verdicts.
    assert len(rights) == 6


def test_records_left_by_an_earlier_test_are_not_anomalies(tmp_path):
    _, logs = generated(1209)

    assert (run(["judge", *logs.arguments(tmp_path)]), logs.native) == (0, "sound")
    assert "earlier test" in logs.excuse


def test_a_reader_of_many_keys_is_judged_in_each(judge):
    history = many_keys(50)

    assert judge(history)[0] == 0
    assert judge(history.replace('{"31": [[2, 2]]}', "{}"))[:2] == (1, {"lost"})


@pytest.mark.parametrize("ends", [("invoke", "ok"), ("invoke",)])
def test_an_operation_of_an_unknown_kind_is_named_and_does_not_pass(judge, ends):
    send = ops(*(f"5 {each} SEND [[:send 7 [3 3]]]" for each in ends))

    for poll in (READ, polled(1, "[0 0] [1 1] [2 2] [3 3]")):
        code, _, output = judge(THREE + send + poll)
        assert (code, "line 7: SEND is no operation" in output) == (3, True)
    assert judge(THREE + send + polled(1, "[0 0] [2 2]"))[:2] == (1, {"lost"})


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        (ops('"c1" invoke poll [[:poll]]', '"c1" ok poll [[:poll {7 [[3 9]]}]]'), 1),
        (ops("2 invoke send [[:poll]]", "2 ok send [[:poll {7 [[3 9]]}]]"), 1),
        (ops("2 invoke txn [[:poll]]", "2 info txn [[:poll {7 [[3 9]]}]]"), 1),
        (ops("2 invoke send nil", "2 ok send [[:send 7 [3 9]]]"), 3),
        (ops("2 invoke send [[:send 7 3]]", "2 ok send [[:send 8 [0 3]]]"), 2),
        (ops("2 invoke assign [7]", "2 ok send [[:send 7 [3 3]]]"), 2),
        (ops(":nemesis info send [[:send 7 3]]"), 2),
        (ops("2 invoke send [[:send 7 3]]", '2 info send "timeout"', ":clock info bump nil"), 0),
    ],
    ids=[
        "named",
        "in a send",
        "failed",
        "in the answer",
        "other key",
        "other f",
        "nemesis",
        "none",
    ],
)
def test_every_send_and_poll_is_judged_or_refused(judge, more, expected):
    assert judge(THREE + READ + more)[0] == expected


def test_a_transaction_without_a_poll_is_no_empty_poll(judge):
    assign = ops(*(f"2 {each} assign [7], :seek-to-beginning? true" for each in ("invoke", "ok")))
    sends = (ops(f"2 invoke txn [[:send 8 {n}]]", f"2 ok txn [[:send 8 [{n} {n}]]]") for n in "012")

    assert judge(THREE + READ + assign + "".join(sends))[:2] == (3, set())


@pytest.mark.parametrize(
    ("entries", "kinds"),
    [
        (["0 invoke 1", "0 ok [5 1]", "1 invoke 2", "1 ok [4 2]"], {"reordered"}),
        (["0 invoke 1", "1 invoke 2", "0 ok [5 1]", "1 ok [4 2]"], set()),
        (["0 invoke 1", "1 invoke 2", "0 ok [5 1]", "1 ok [5 2]"], {"lost"}),
        (["0 invoke 1", "[5 1]", "1 invoke 2", "1 ok [4 2]"], {"reordered"}),
        (["0 invoke 1", "0 ok [5 1]", "1 invoke 2", "1 info 2", "[4 2]"], {"reordered"}),
        (["0 invoke 1", "0 info 1", "1 invoke 2", "1 ok [4 2]", "[5 1]"], set()),
        (["0 invoke 1", "[4 1]", "1 invoke 1", "[4 1] [5 1]"], set()),
        (["0 invoke 1", "[4 1] [5 1]", "1 invoke 1"], {"phantom"}),
        (["0 invoke 1] [:send 7 2", "0 ok [5 1]] [:send 7 [4 2]"], {"reordered"}),
    ],
)
def test_offsets_and_times_settle_the_order_whoever_reads(judge, entries, kinds):
    def text(at, entry):
        """Expand "[OFFSET VALUE]" to a poll, and "PROCESS TYPE VALUE" to an entry of a send."""
        if entry.startswith("["):
            return polled(10 + at, entry)
        process, kind, value = entry.split(maxsplit=2)
        return ops(f"{process} {kind} txn [[:send 7 {value}]]")

    assert judge("".join(map(text, range(9), entries)))[1] == kinds


def test_a_producer_that_is_told_a_lower_offset_later_shows_a_reordering(judge):
    readers = (consumer_log([each], [1], 0) for each in ((0, "1"), (1, "0")))

    assert judge(producer(stored("0", 1), stored("1", 0)), *readers)[:2] == (1, {"reordered"})


def test_records_where_no_producer_wrote_pass_only_in_a_topic_that_was_used(judge):
    other_partition = SEEN.replace('"partition": 0', '"partition": 1')
    other_topic = SEEN.replace('"t"', '"u"')
    # A killed producer's log lacks its last event, `shutdown_complete`.
    used, killed = producer(stored("3", 3)), SENT.rsplit("{", 1)[0]

    code, _, output = judge(SENT, SEEN, other_partition)
    assert (code, "t-1 delivered 4 records" in output) == (3, True)
    for sent in (used, killed):
        assert [judge(sent, SEEN, each)[0] for each in (other_partition, other_topic)] == [0, 3]


def test_records_of_an_earlier_test_must_not_come_twice_either(judge):
    twice = consumer_log([ALL[0], *ALL], [2], 0)

    assert judge(producer(stored("3", 3)), twice)[:2] == (1, {"duplicated"})


@pytest.mark.parametrize(("time", "expected"), [(0, 3), (200, 0)])
def test_a_consumer_can_take_over_only_from_one_that_read_earlier(judge, time, expected):
    first, rest = consumer_log(ALL[:2], [2], 100), consumer_log(ALL[2:], [2], time)

    assert judge("--complete", SENT, first, rest)[0] == expected


@pytest.mark.parametrize("options", [[], ["--kind=kafka"]])
@pytest.mark.parametrize("text", ['{"name": "record_dat", "topic": "t", "value": "9"}\n', "a\n"])
def test_a_log_without_an_event_is_named(judge, text, options):
    code, _, output = judge(SENT, SEEN, text, *options)

    assert (code, "2.log" in output) == (2, True)


def test_a_consumer_that_shows_no_records_is_told_to_be_verbose(judge):
    folder = LOGS.parents[1] / "other-tools"

    code, _, output = judge(folder / "producer.log", folder / "quiet.log")

    assert (code, "--verbose" in output) == (2, True)


@pytest.mark.parametrize("envelope", ENVELOPES)
@pytest.mark.parametrize(
    "line",
    [
        '{"timestamp":6,"name":"record_data","key":null,"val',
        '{"timestamp":6,"na',
        '"topic":"t","partition":0,"offset":1}',
        '7,"{""name"":""record_data"",""value"":""9""}"',
        "{'name': 'record_data', 'value': '9'}",
        "name=record_data value=9",
        '{"timestamp":6,"name":"RECORD","value":"9","topic":"t","partition":0,"offset":9}',
    ],
)
def test_a_damaged_event_is_refused_in_any_envelope(judge, envelope, line):
    lines = [("c-1", each) for each in (*SEEN.splitlines(), line)]
    log = collected(Random(0), envelope, lines)

    code, _, output = judge(SENT, log)

    assert (code, f"1.log, line {len(log.splitlines())}" in output) == (2, True)


@pytest.mark.slow
@pytest.mark.parametrize("spelled", [edn, json.dumps])
@pytest.mark.parametrize("envelope", ["compose in CI", "journald", "none"])
def test_a_damaged_operation_in_a_log_is_refused(judge, envelope, spelled):
    lines = [spelled(json.loads(each)) for each in many_keys(1).splitlines()]

    damaged = [lines[0][:28], lines[0].replace("process", "p")]
    damaged += [many_keys(1).splitlines()[0].replace('"', each) for each in ("'", '""')]

    for more, expected in (([], 0), *(([each], 2) for each in damaged)):
        log = collected(Random(1), envelope, [("c-1", each) for each in lines + more])
        assert judge(f"starting\n{log}")[0] == expected


@pytest.mark.slow_except(every=4)
@pytest.mark.parametrize("line", [*FOREIGN, THREE.splitlines()[0]])
def test_a_foreign_line_changes_neither_the_kind_nor_the_verdict(judge, line):
    histories = [THREE + READ, many_keys(1)] if line in FOREIGN else []

    for text in (SENT + SEEN, *histories):
        first, rest = text.split("\n", 1)
        assert judge(f"{line}\n{text}")[0] == judge(f"{first}\n{line}\n{rest}")[0] == 0


def test_a_file_with_the_logs_of_two_tools_is_refused(judge):
    code, _, output = judge(SENT + SEEN + THREE)

    assert (code, "several tools" in output) == (2, True)


@pytest.mark.parametrize("envelope", sorted(ENVELOPES.keys() - NAMELESS))
def test_no_prefix_joins_two_consumers_or_splits_one(judge, envelope):
    for cells, kinds in ((ALL, set()), ([*ALL, ALL[1]], {"duplicated"})):
        logs = {"p-1": SENT, "c-1": SEEN, "c-2": consumer_log(cells, [2], 0)}
        lines = [(at, who, it) for who in logs for at, it in enumerate(logs[who].splitlines())]
        log = collected(Random(0), envelope, [each[1:] for each in sorted(lines)])

        assert judge(log)[:2] == (bool(kinds), kinds)


@pytest.mark.parametrize("seed", range(5))
def test_an_object_is_found_as_it_was_printed_in_any_nest_of_envelopes(seed):
    random = Random(seed)
    for _ in range(100):
        wanted = {"wanted": "".join(random.choices('{}[]"\\ :,|é\n', k=random.randrange(9)))}
        line = written([wanted]).rstrip()
        for at, name in enumerate(random.choices([*ENVELOPES], k=random.randrange(4))):
            line = ENVELOPES[name]("c-1", at, line)

        found = split_line(line.encode(), lambda each: "wanted" in each)

        assert [each for each, _ in found if isinstance(each, dict)] == [wanted], line
        assert all(split_line(line.encode()[: random.randrange(len(line))] + b"\xff", bool))
