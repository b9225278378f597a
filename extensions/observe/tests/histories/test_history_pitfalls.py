"""Kinds of histories that are easy to judge wrongly, each in several spellings.

A file name stands for a sample from `reported.tar.xz`. Exit code 0 is a pass, 1 a failure, 2 bad
input, and 3 undecided.

`produce(0, "a")` begins call 0. `{"ok": 0}` acknowledges it, `{"fail": 0}` refuses it, and
`{"lost": 0}` leaves its outcome unknown. `consume(9, 2)` begins call 9, a read from cursor 2 (by
default from the start). `page(9, 3, "c")` answers it with the record "c" and the next cursor, 3. A
`final` read goes to the end after all produces. `whole` adds a header and a footer.

For Kafka, `SENT` is a producer's log of the four records in `ALL`, and `consumer_log(records,
page_sizes, start_time)` is a consumer's. For Jepsen, `THREE` stores the values 0 to 2 at the
offsets 0 to 2 of key 7, `polled` reads `[offset value]` pairs, and `ops` takes entries of the form
"PROCESS TYPE FUNCTION VALUE".
"""

import json
import re
import tarfile
import tracemalloc
from itertools import permutations
from pathlib import Path
from random import Random

import edn_format
import pytest

from extensions.observe.tests.histories.test_histories import sent
from extensions.observe.tests.histories.test_history_formats import (
    ALL,
    SENT,
    THREE,
    ops,
    polled,
    producer,
    stored,
)
from extensions.observe.tests.support import foreign_histories as foreign
from extensions.observe.tests.support.client_histories import consume, page, produce, whole
from extensions.observe.tests.support.foreign_histories import consumer_log, written
from malachi_model.checker.commands.main import run
from malachi_model.extensions.observe.histories import edn
from malachi_model.extensions.observe.histories.anomalies import Effort
from malachi_model.extensions.observe.histories.history_files import (
    Cutoff,
    HistoryError,
    HistoryFile,
)
from testbed.histories.generated_histories import DAMAGES, SHAPES, Cluster, judged
from tests.support.harness.sampling import sample_and_sweep
from tests.support.outputs.schemas import validator

with tarfile.open(
    Path(__file__).parents[4] / "extensions/observe/tests/data/histories/reported.tar.xz"
) as archive:
    TEXTS = {each.name: archive.extractfile(each).read().decode() for each in archive}


@pytest.fixture
def judge(tmp_path, capsys):
    """Judge files, given by name, as text or as lines; the exit code, and the report or error."""

    def judging(*given, form="json"):
        arguments = []
        for number, each in enumerate(given):
            text = TEXTS.get(each, each) if isinstance(each, str) else written(each)
            path = tmp_path / f"{number}.log"
            path.write_text(text)
            arguments.append(each if each == "--complete" else str(path))
        code = run(["judge", "--format", form, *arguments])
        out, error = capsys.readouterr()
        if form == "text" or not out:
            return code, out + error
        validator("conform-history").validate(json.loads(out))
        return code, json.loads(out)

    return judging


def lines_of(name):
    """Return the parsed lines of a stored sample."""
    return [json.loads(line) for line in TEXTS[name].splitlines()]


def kinds(report):
    """Return the kinds of anomalies in a JSON report."""
    return {each["kind"] for each in report["anomalies"]}


def readers(report):
    """Return the (reader, node) pairs that saw an anomaly."""
    return {(seen["reader"], seen["node"]) for each in report["anomalies"] for seen in each["seen"]}


ROWS = {
    "cluster-all-refused.jsonl": 3,
    "dead.edn": 3,
    "cluster-two-nodes-blind.jsonl": 1,
    "patched-no-fence.jsonl": 1,
    "duplicate-meets-expiry.jsonl": 0,
    "cluster-follower-restart.jsonl": 1,
    "one-final-poll-a.edn": 3,
    "history-number-values.jsonl": 1,
    "history-number-client.jsonl": 1,
    "history-without-keys.jsonl": 1,
    "history-array.json": 1,
    "one-node-calm.jsonl": 0,
    "one-node-split-merge.jsonl": 0,
    "patched-fence.jsonl": 0,
    "one-node-restart.jsonl": 1,
    "one-node-retention.jsonl": 1,
    "--complete old-p.log old-c.log": 1,
    "old-p.log old-c.log": 3,
    "used-p.log used-c.log": 0,
    "--complete used-c.log used-p.log": 0,
    "--complete p.log late-p.log c.log": 1,
    "chatty-p.log c.log": 0,
    "compose-p.log compose-c.log": 0,
}
"""The expected exit code for each list of samples and options."""


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(("given", "right"), ROWS.items())
def test_each_stored_sample_has_its_expected_verdict_and_cites_no_rule(judge, given, right):
    code, report = judge(*given.split())

    assert (code, kinds(report)) == (right, {"lost"} if right == 1 else set())
    code, text = judge(*given.split(), form="text")
    assert (code, re.search(r"[A-Z]{3}-\d", text)) == (right, None)


def without_cursors(lines, way):
    """The same calls by clients that do not know from where they read."""
    for line in lines:
        if "from" in line and (way != "first" or line["from"] in ("start", 0)):
            kept = {name: value for name, value in line.items() if name != "from"}
            yield kept if way == "missing" else kept | {"from": None}
        else:
            yield line


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize("name", [each for each in ROWS if each.endswith(".jsonl")])
def test_the_verdict_is_the_same_with_other_formatting_fault_notes_or_no_cursors(judge, name):
    header, *events, footer = lines = lines_of(name)
    notes = [{"fault": "kill", "node": "m1"}, {"nemesis": "heal", "time": 3}, {"op": "pause"}]
    spellings = [
        json.dumps(lines),
        json.dumps(lines, indent=1),
        "\n".join(json.dumps(line, indent=2) for line in lines),
        *(list(without_cursors(lines, way)) for way in ("first", "null", "missing")),
        [header, *notes, *events, footer],
        [header, *events, *notes, {"footer": {"events": len(events) + 3}}],
    ]

    for each in spellings:
        code, report = judge(each)
        assert (code, kinds(report)) == (ROWS[name], {"lost"} if code == 1 else set())
    assert report["faults"] == 3


def test_a_summary_counts_how_the_calls_ended(judge, golden):
    _, report = judge("cluster-all-refused.jsonl")

    assert report["calls"]["produce"] == {"acknowledged": 0, "refused": 10, "unknown": 14}
    golden("judge", report["undecided"])
    _, text = judge("dead.edn", form="text")
    assert "produce calls: 0 acknowledged, 0 refused, 1 unknown" in text
    assert "no anomaly" not in text


def test_a_history_in_which_all_records_expired_unread_is_undecided(judge, golden):
    reading = [consume(8, final=True), page(8, 2, skipped=2)]

    code, report = judge(whole(*sent("1", "2"), *reading))

    assert code == 3
    golden("judge", report["undecided"])


@pytest.mark.parametrize("order", list(permutations(["m1", "m2", "m3"])))
@pytest.mark.parametrize("is_one_client", [False, True])
def test_the_nodes_that_lack_records_are_named_in_any_order_of_the_final_reads(
    judge, order, is_one_client
):
    lines = lines_of("cluster-two-nodes-blind.jsonl")
    pairs = [(line, lines[at + 1]) for at, line in enumerate(lines) if line.get("final")]
    before = lines[: lines.index(pairs[0][0])]
    pairs.sort(key=lambda pair: order.index(pair[0]["frontend"]))
    for asked, _ in pairs if is_one_client else ():
        asked["client"] = "audit"

    code, report = judge([*before, *(line for pair in pairs for line in pair), lines[-1]])

    assert (code, len(report["anomalies"])) == (1, 40)
    assert {node for _, node in readers(report)} == {"m2", "m3"}


def final_polls(process, pairs):
    """Return a Jepsen read of key 7 from its beginning: these records, then three empty polls."""
    assign = [f"{process} {kind} assign [7], :seek-to-beginning? true" for kind in ("invoke", "ok")]
    text = ops(*assign) + polled(process, pairs) + polled(process, "") * 3
    return text.replace(":f ", f':node "n{process}", :f ')


@pytest.mark.parametrize("pairs", ["", "[0 0] [1 1]"])
def test_the_jepsen_process_that_lacks_records_is_named_in_any_order(judge, pairs):
    for one, other in permutations([final_polls(1, "[0 0] [1 1] [2 2]"), final_polls(2, pairs)]):
        code, report = judge(THREE + one + other)

        assert (code, kinds(report), readers(report)) == (1, {"lost"}, {("process 2", "n2")})


CLOSED = '{"name": "partitions_revoked", "partitions": [{"topic": "t", "partition": 0}]}\n'
REFUSED = '{"name": "offsets_committed", "offsets": [], "success": false}\n'


def before_shutdown(log, line):
    """Insert a line before the last line of a Kafka log."""
    *lines, last = log.splitlines(keepends=True)
    return "".join([*lines, line, last])


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize(
    ("consumer", "right"),
    [
        (lambda at: consumer_log(ALL[:2], [2], at), 1),
        (lambda at: consumer_log(ALL[1:3], [2], at), 1),
        (lambda at: before_shutdown(consumer_log(ALL[:2], [2], at), CLOSED), 1),
        (lambda at: before_shutdown(consumer_log(ALL[:2], [2], at), REFUSED), 3),
        (lambda at: consumer_log(ALL[:2], [2], at).rsplit("{", 1)[0], 3),
        (lambda at: consumer_log([], [2], at), 3),
        (lambda at: consumer_log(ALL[2:], [2], at), 0),
    ],
    ids=["short", "middle", "revoked", "refused commit", "killed", "blind", "the rest"],
)
def test_a_kafka_consumer_beside_a_complete_one_has_one_verdict_in_any_order(
    judge, consumer, right
):
    for time in (0, 100, 200):
        for logs in permutations([consumer(time), consumer_log(ALL, [2], 100)]):
            for files in (logs, ["".join(logs)]):
                code, report = judge("--complete", SENT, *files)

                assert (code, len(readers(report))) == (right, right == 1)
                assert bool(report["undecided"]) == (right == 3)
                assert judge(SENT, *files)[0] == 0


def test_a_kafka_consumer_that_stops_before_the_last_acknowledgement_is_no_final_reader(judge):
    acknowledged = producer(*(stored(value, at, timestamp=50) for at, value in ALL))

    for some in (ALL[:2], []):
        logs = consumer_log(some, [2], 0), consumer_log(ALL, [2], 100)
        assert judge("--complete", acknowledged, *logs)[0] == 0


def test_a_producer_log_that_ends_within_a_line_does_not_pass(judge, golden):
    code, report = judge(SENT[: SENT.index('"value": "3"')], consumer_log(ALL[:3], [2], 0))

    assert code == 3
    golden("judge", report["undecided"][0], "line 5")


def test_a_log_without_events_beside_kafka_logs_is_not_called_a_history(judge, golden):
    code, error = judge(SENT, consumer_log(ALL, [2], 0), "[main] ERROR no broker\n")

    assert code == 2
    golden("judge", error, "2.log")


def test_judge_names_the_command_for_a_history_of_another_tool(tmp_path, capsys, golden):
    (tmp_path / "history.edn").write_text(TEXTS["dead.edn"])
    log = Path(__file__).parents[4] / "extensions/observe/tests/data/logs/real-broker-names.jsonl"

    assert run(["judge", str(log), "--history", str(tmp_path / "history.edn")]) == 2
    golden("judge", capsys.readouterr().err)


def test_final_readers_that_differ_in_an_unacknowledged_record_decide_nothing(judge):
    def reading(number, *values):
        first, second = (consume(number, at, final=True, client=number) for at in (0, len(values)))
        return [first, page(number, len(values), *values), second, page(number, len(values))]

    for one, other in permutations([reading(8, "1"), reading(9, "1", "2")]):
        assert judge(whole(*sent("1"), produce(1, "2"), *one, *other))[0] == 3
    begun = THREE + ops("5 invoke send [[:send 7 3]]")
    three = "[0 0] [1 1] [2 2]"
    for one, other in permutations([final_polls(1, three), final_polls(2, three + " [3 3]")]):
        assert judge(begun + one + other)[0] == 3


def test_an_anomaly_names_its_reader_node_record_and_lines(judge):
    _, report = judge("cluster-follower-restart.jsonl")

    first = report["anomalies"][0]
    assert (first["reader"], first["node"], first["line"]) == ("final-m1", "m1", 101)
    assert (first["record"]["value"], first["related"][0]["line"]) == ("p1-0", 6)
    (send,) = first["record"]["sends"]
    assert (send["producer"], send["node"], send["line"]) == ("p1", "m1", 2)
    assert "final-m1 through m1" in judge("cluster-follower-restart.jsonl", form="text")[1]


def test_only_the_reader_that_got_the_wrong_order_is_blamed(judge):
    right = [consume(8, client="good"), page(8, 2, "1", "2")]
    wrong = [consume(9, client="bad"), page(9, 2, "2", "1")]

    for one, other in permutations([right, wrong]):
        _, report = judge(whole(*sent("1", "2"), *one, *other))
        assert (kinds(report), readers(report)) == ({"reordered"}, {("bad", None)})


def test_offsets_that_are_used_twice_are_a_loss_and_nothing_else(judge):
    sends = SENT + producer(stored("x", 2), stored("y", 3))
    logs = consumer_log(ALL, [2], 0), consumer_log([*ALL[:2], (2, "x"), (3, "y")], [2], 100)

    for one, other in permutations(logs):
        code, report = judge(sends, one, other)
        assert (code, kinds(report), len(report["anomalies"])) == (1, {"lost"}, 4)
    code, report = judge(SENT + producer(stored("3", 3)), logs[0])
    assert (code, kinds(report)) == (1, {"lost"})


@pytest.mark.parametrize("value", ["p0-0", "p1-30", "p0-62"])
def test_going_back_to_a_commit_does_not_explain_a_record_twice_in_a_page(judge, value):
    lines = lines_of("one-node-split-merge.jsonl")
    for line in (each for each in lines if "ok" in each and "records" in each):
        line["records"] = [r for r in line["records"] for _ in range(1 + (r["value"] == value))]

    code, report = judge(lines)

    assert (code, [each["kind"] for each in report["anomalies"]]) == (1, ["duplicated"])


def test_a_reading_that_may_not_have_ended_gets_no_advice_to_call_it_complete(judge):
    assert "--complete" not in judge("one-final-poll-a.edn", form="text")[1]


def test_unreported_retention_excuses_only_the_oldest_records(judge):
    lines = lines_of("one-node-retention.jsonl")
    assert '"retention": "unreported"' in judge(lines)[1]["notes"][0]
    lines[0]["retention"] = "unreported"

    assert judge(lines)[0] == 3
    records = lines[-4]["records"]
    for at in range(4, len(records)):  # the first four were sent at the same time
        lines[-4]["records"] = records[:at] + records[at + 1 :]
        code, report = judge(lines)
        assert (code, [each["record"]["value"] for each in report["anomalies"]]) == (
            1,
            [records[at]["value"]],
        )


def test_retention_does_not_excuse_a_record_that_a_later_read_still_gets(judge):
    slow = [*sent("1", "2", "3"), consume(6), page(6, 1, "1"), consume(7, 1), page(7, 3, "3")]
    for values, right in (("3", 3), ("23", 1)):
        last = [consume(8, final=True), page(8, 3, *values), consume(9, 3, final=True), page(9, 3)]
        header, *rest = whole(*slow, *last)
        assert judge([header | {"retention": "unreported"}, *rest])[0] == right


@pytest.mark.slow
@sample_and_sweep("seeds", range(100), range(500))
def test_a_sound_cluster_with_unreported_retention_is_never_blamed(seeds):
    for seed in seeds:
        cluster = Cluster(seed, shape="duplicates with expiry")
        header, *lines = cluster.history()
        for line in lines:
            line.pop("skipped", None)

        assert judged([header | {"retention": "unreported"}, *lines]).anomalies == [], seed


def test_a_reported_skip_excuses_nothing_after_a_record_of_a_later_page(judge):
    first = [consume(8), page(8, 2, "2", skipped="unknown"), consume(9, 2)]

    assert judge(whole(*sent(*"12345"), *first, page(9, 5, "3", "5")))[0] == 1
    assert judge(whole(*sent(*"12345"), *first, page(9, 5, "4", "5")))[0] == 3


def test_members_of_a_group_take_turns_without_knowing_their_cursors(judge):
    def turn(number, client, *values, **more):
        """Return the lines in which a member reads without a cursor, and then commits."""
        commit = {"invoke": number, "client": client, "op": "commit", "group": "g", "topic": "t"}
        fetch = [consume(number, None, client=client, **more), page(number, number, *values)]
        return [*fetch, commit | {"stream": "0", "cursor": number}, {"ok": number}]

    begun = [*sent("1", "2", "3", "4"), *turn(5, "a", "1"), *turn(6, "b", "2")]
    end = turn(9, "b", final=True)

    assert judge(whole(*begun, *turn(7, "a", "3"), *turn(8, "b", "4", final=True), *end))[0] == 0
    code, report = judge(whole(*begun, *turn(7, "a", "4"), *end))
    assert (code, [each["record"]["value"] for each in report["anomalies"]]) == (1, ["3"])


def test_records_of_an_earlier_run_are_left_out_where_the_header_says_so(judge):
    header, *rest = whole(*sent("1"), consume(9), page(9, 2, "old", "1"))

    code, report = judge([header, *rest])
    assert (code, '"topics": "used"' in report["notes"][0]) == (1, True)
    code, report = judge([header | {"topics": "used"}, *rest])
    assert (code, report["records"]["earlier"]) == (0, 1)
    rest[-2] = page(9, 2, "1", "old")
    assert judge([header | {"topics": "used"}, *rest])[0] == 1


@pytest.mark.parametrize("fault", [None, "lost", "all lost", "swapped", "doubled", "a stranger"])
def test_equal_values_of_an_earlier_run_are_left_out_for_kafka_alone(judge, fault):
    random, old = Random(f"used {fault}"), [(at, f"v{at}") for at in range(5)]
    for _ in range(8):
        told = foreign.story(random, fault)
        told.sent = [(value, how, at if at is None else at + 5) for value, how, at in told.sent]
        told.early, told.late = [], [*old, *((at + 5, value) for at, value in told.late)]
        kafka = "--complete", foreign.producer_log(told), consumer_log(told.late, told.pages, 0)

        assert (judge(*kafka)[0], judge(foreign.operations(told))[0]) == (bool(fault), 1), told


@pytest.mark.parametrize(("name", "line"), [("p.log", 1), ("p.log", 6), ("c.log", 4)])
def test_a_log_that_counts_more_than_it_shows_is_refused(judge, name, line, golden):
    texts = {each: TEXTS[each].splitlines(keepends=True) for each in ("p.log", "c.log")}
    del texts[name][line]

    for given in (map("".join, texts.values()), ("hole-p.log", "hole-c.log")):
        code, error = judge("--complete", *given)
        assert code == 2
        golden("judge", error)


@pytest.mark.parametrize(
    "prefixed",
    [
        lambda name, line: f"{name}-1  | {line}",
        lambda name, line: f"\x1b[36m{name}_1  |\x1b[0m 2031-04-02T10:00:00.1Z {line}",
        lambda name, line: f"[pod/{name}-0/main] {line}",
    ],
)
def test_the_logs_of_containers_are_told_apart_in_one_file(judge, prefixed):
    chatter = '[main] INFO config: {"acks": "all"}\n{"level": "INFO", "name": "kafka"}\n' * 1_000
    for consumer, right in (("c.log", 0), ("hole-c.log", 1)):
        lines = [
            (at, prefixed(name, line))
            for name, file in (("producer", "p.log"), ("consumer", consumer))
            for at, line in enumerate(TEXTS[file].splitlines(keepends=True))
        ]
        code, report = judge(chatter + "".join(line for _, line in sorted(lines)))

        assert code == right
        assert all("consumer" in reader for reader, _ in readers(report))


def test_the_json_log_of_docker_is_read(judge):
    logs = ([{"log": line} for line in TEXTS[each].splitlines(True)] for each in ("p.log", "c.log"))

    assert judge(*logs)[0] == 0


@pytest.mark.parametrize("form", ["text", "json"])
def test_long_values_and_names_are_shortened_and_still_told_apart(judge, form):
    one, other = ("x y " * 2_000 + end for end in "12")
    named = {"client": one, "topic": one, "frontend": one}
    calls = [produce(0, one, key=one) | named, {"ok": 0}, consume(1, stream=one) | named]
    histories = [
        [whole(*calls, page(1, one, other, key=one))],
        [producer(stored(one, 0)), consumer_log([(0, other)], [1], 0)],
        [THREE.replace(" 2]", f' "{one}"]') + polled(1, f'[2 "{other}"]')],
    ]

    for given in histories:
        code, report = judge(*given, form=form)
        assert (code, len(str(report)) < 5_000) == (1, True)


def test_a_long_string_in_edn_takes_memory_near_its_size(judge):
    text = '{:type :info, :process :nemesis, :f :note, :value "' + "a\\n" * 300_000 + '"}\n' + THREE
    judge(THREE)
    tracemalloc.start()
    try:
        code, _ = judge(text)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()

    assert (code, peak < 10 * len(text)) == (3, True)


def test_a_huge_form_in_edn_is_refused(judge, golden):
    code, error = judge(THREE + "{:type :info, :process :nemesis, :value [" + "1 " * 600_000 + "]}")

    assert (code, "line 7" in error) == (2, True)
    golden("judge", error)


def test_a_check_that_exceeds_its_work_budget_is_undecided(judge, monkeypatch, golden):
    monkeypatch.setattr(Effort, "FREE", 3)
    monkeypatch.setattr(Effort, "PER_RECORD", 0)

    for given in (["one-node-calm.jsonl"], ["p.log", "c.log"]):
        code, report = judge(*given)
        assert code == 3
        golden("judge", report["undecided"][0])


def drawn(random, depth=0):
    """A value whose strings hold what could mislead a reader that looks for brackets."""
    if depth > 2 or random.random() < 0.4:
        return "".join(random.choices('[]{}()";\\,# a\n', k=random.randrange(6)))
    values = [drawn(random, depth + 1) for _ in range(random.randrange(3))]
    return values if random.random() < 0.5 else {f"k{n}": each for n, each in enumerate(values)}


@pytest.mark.parametrize("seed", range(20))
def test_the_streaming_parsers_agree_with_the_edn_and_json_libraries(tmp_path, seed):
    random, source = Random(seed), HistoryFile(tmp_path / "h", "h")
    values = [{"n": n, "v": drawn(random)} for n in range(random.randint(1, 9))]
    forms = "".join(
        edn_format.dumps(each) + random.choice([" ", "\n", ' ; ]"\n']) for each in values
    )
    array = json.dumps(values, indent=random.choice([None, 1]))

    for text in (forms, f"[{forms}\n]"):
        source.path.write_text(text)
        assert [each for _, each in edn.read_forms(source)] == edn_format.loads_all(forms)
    source.path.write_text(array)
    assert [each for _, each in source.json_values()] == values
    source.path.write_text(array[: random.randrange(3, len(array))])
    with pytest.raises((Cutoff, HistoryError)):
        list(source.json_values())


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("seed", range(3))
def test_a_history_with_odd_fields_is_judged_or_refused_in_one_line(judge, seed):
    random = Random(seed)
    odd = [None, 0, 1, 2, -1, True, "", "start", "unknown", [], [[]], {}, 1.5, 10**30, "\ud800"]
    names = ["from", "cursor", "final", "skipped", "client", "frontend", "stream", "records", "op"]
    settings = {"delivery": "at-least-once", "retention": "unreported", "without_key": "spread"}
    for number in range(40):
        lines = Cluster(f"{seed} {number}", random.choice(DAMAGES), random.choice(SHAPES)).history()
        lines[0] |= {name: value for name, value in settings.items() if random.random() < 0.3}
        for line in random.choices(lines[1:-1], k=random.randint(1, 4) * (len(lines) > 2)):
            line[random.choice(names)] = random.choice(odd)

        code, said = judge(random.choice([lines, json.dumps(lines)]))

        assert isinstance(said, dict) or (code, said.count("\n")) == (2, 1), lines


@pytest.mark.parametrize("name", ["poll", "txn"])
@pytest.mark.parametrize(
    ("kind", "plain", "complete"), [("ok", 0, 0), ("info", 3, 3), ("fail", 3, 1)]
)
def test_only_a_poll_that_succeeds_delivers_for_certain(judge, name, kind, plain, complete):
    middle = ops(f"1 invoke {name} [[:poll]]", f"1 {kind} {name} [[:poll {{7 [[1 1]]}}]]")
    history = THREE + polled(1, "[0 0]") + middle + polled(1, "[2 2]")

    assert judge(history)[0] == plain
    assert judge("--complete", history)[0] == complete
    assert judge("--complete", history + polled(2, "[1 1]"))[0] == 0
