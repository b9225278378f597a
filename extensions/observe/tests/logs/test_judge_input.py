"""What `malachi-model judge` makes of files: damaged, foreign, mapped, split, with a history.

Exit code 0 is a pass, 1 a failure, 2 bad input, and 3 undecided. 5 means that there was nothing to
check.

`thinned(lines, kinds)` keeps only those kinds of events. An event is *impossible* if no correct
node could have logged it.
"""

import gzip
import json
import re
import subprocess
import sys
from functools import cache
from random import Random
from select import select

import jsonschema
import pytest

from extensions.observe.tests.logs.test_judge_logs import OPENED, SEALED, append
from extensions.observe.tests.support.client_histories import consume, page, produce, rec, whole
from extensions.observe.tests.support.log_reports import gist_of
from malachi_model.checker.commands.core.spec import schema_text
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.logs.formats.log_format import FORMAT, range_id_of
from malachi_model.extensions.observe.logs.log_checker import EventLogChecker, judge_events
from malachi_model.extensions.observe.logs.reading.lines import LogFile, Numbering
from malachi_model.extensions.observe.logs.results.log_report import LogReport
from testbed.histories.cluster_logs import judged, numbered, run_of, stored, thinned
from testbed.simulation.event_log import event_log_lines


def text_of(lines):
    """Encode values as the bytes of a file with one JSON value per line."""
    return "".join(json.dumps(each) + "\n" for each in lines).encode()


@cache
def correct():
    """The whole log of two correct frontends without faults, at offsets near 2^63."""
    return text_of(stored("short")[0])


def lines_of(text):
    return [json.loads(each) for each in text.splitlines()]


LOST = '{"event": "drop", "node": "b1", "time": 9, "segment": [["t", 0], 0]}'
"""An event that the tests add in a damaged form, which must not go unnoticed."""


CHINESE = "日志代理已经启动并且正在等待生产者和消费者的连接请求以及来自控制平面的命令" * 3
"""Real text that must not be mistaken for ASCII in a wrong encoding."""


def before_the_footer(log, line):
    """Add a line after the last event, and replace the footer by one without a count."""
    return log[: log.rindex(b'{"footer')] + line + b'\n{"footer": {}}\n'


def joined(log, *encodings):
    """Return the log once in each of these encodings, concatenated."""
    return b"".join(log.decode().encode(each) for each in encodings)


@pytest.fixture
def judge(tmp_path, capsys):
    """Runs `judge` on a file with these bytes, and returns its exit code and all its output."""

    def judge(content, *options):
        (tmp_path / "log").write_bytes(content)
        return run(["judge", str(tmp_path / "log"), *map(str, options)]), "".join(
            capsys.readouterr()
        )

    return judge


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    ("change", "code"),
    [
        (lambda log: log, 0),
        (lambda log: log.decode().replace("\n", "\r\n\r\n").encode("utf-16"), 0),
        (lambda log: log.replace(b'\n{"e', b'\n[info] got %{a: 1}\n12:00 {"e'), 0),
        (lambda log: log[:-200], 2),
        (lambda log: log[: log.rindex(b'{"footer')], 3),
        (lambda log: log.partition(b"\n")[2], 2),
        (lambda log: log.replace(b'"f1"', b'"f\xe9"', 1), 2),
        (lambda log: log.decode().encode("utf-32"), 2),
        (lambda log: log.replace(b'"counter"', b'"count"', 1), 2),
        (lambda log: log.replace(b'"journal",', b'"journals",', 1), 2),
        (lambda log: log.replace(b'"seal"', b'"seals"', 1), 2),
        (lambda log: text_of(thinned(lines_of(log), ["command"])), 3),
        (lambda log: text_of(thinned(lines_of(log), [])), 5),
        (lambda log: log[: log.rindex(b'{"footer')] + log.partition(b"\n")[0], 3),
        (lambda log: before_the_footer(log, LOST.encode("utf-16-le")), 2),
        (lambda log: before_the_footer(log, json.dumps({"log": LOST}).encode()), 2),
        (lambda log: log.decode().encode("utf-16") + log * 2, 2),
        (lambda log: log.decode().encode("utf-16-be") + log * 2, 2),
        (lambda log: joined(log, "utf-16-le", "utf-16-be"), 2),
        (lambda log: joined(log, "utf-16-be", "utf-16-le"), 2),
        (lambda log: joined(log, "utf-8", "cp500"), 2),
        (lambda log: log + LOST.replace('"', '""').join('""').encode(), 2),
        (lambda log: log + "le café est fermé\n".encode("latin-1"), 0),
        (lambda log: before_the_footer(log, CHINESE.encode()), 0),
        (lambda log: before_the_footer(log, f"╔{'═' * 30}╦{'═' * 30}╗".encode()), 0),
        (lambda log: log.decode().encode("utf-16")[:-201], 2),
        (lambda log: log.replace(b'{"footer', bytes(99) + b'{"footer'), 2),
        (lambda log: log.replace(b'{"footer', b'{{"footer'), 2),
        (lambda log: log.replace(b'{"footer', b'{"eve{"footer'), 2),
        (lambda log: log.replace(b'{"footer', b'{"event"{"footer'), 2),
        (lambda log: log.replace(b"\n", ' é meta={"a": {}} {x}\n'.encode()), 0),
        (lambda log: log[:-1] + b" " + LOST.encode() + b"\n", 2),
        (lambda log: log[:-1] + b' 0}], "journal": {}}\n', 2),
        (lambda log: log[:3000] + log[3000:].replace(b"\n", b"\r"), 0),
        (gzip.compress, 2),
        (lambda _: b"", 2),
        (lambda _: b'{"format": "malachi-history/1"}\n', 2),
    ],
)
def test_damage_to_a_log_is_reported_and_harmless_noise_is_not(judge, change, code, golden):
    ended, printed = judge(change(correct()))

    assert ended == code, printed
    golden("judge", gist_of(printed))


def test_only_the_required_checks_have_to_be_complete(judge):
    log = text_of(thinned(lines_of(correct()), ["command"]))

    assert judge(log, "--require", "commands")[0] == Exit.OK
    assert judge(log, "--require", "replies")[0] == Exit.UNDETERMINED


def test_a_log_that_is_given_twice_is_judged_once(judge, golden):
    code, printed = judge(correct() * 2)

    _kind, repeated, *others = printed.splitlines()
    assert code == Exit.UNDETERMINED
    golden("judge", repeated)
    assert others[:-1] == judge(correct())[1].splitlines()[1:-1]


@pytest.mark.parametrize(
    ("line", "code"), [(b"noise", Exit.BROKEN), (b'{"event": "fe', Exit.USAGE)]
)
def test_a_footer_without_a_count_does_not_vouch_for_a_damaged_line(judge, line, code):
    """No fence precedes the seal. That is a violation, unless the line may have been the fence."""
    header = {"format": FORMAT, "kinds": ["command", "fence"], "skew_ms": 0, "since": 0}
    events = [*OPENED, append(2, {"ok": 1}), SEALED]
    log = text_of([header, *({"time": at, **each} for at, each in enumerate(events, 1))])

    assert judge(log + line + b'\n{"footer": {}}\n')[0] == code


def test_a_footer_does_not_vouch_for_a_log_whose_numbers_have_a_gap(judge):
    header = {"format": FORMAT, "kinds": ["command", "fence"], "skew_ms": 0, "since": 0}
    other = [append(1, {"ok": at}, node="c", n=n) for at, n in enumerate((1, 3))]
    events = [*OPENED, append(2, {"ok": 1}), *other, SEALED]
    lines = [header, *({"time": at, **each} for at, each in enumerate(events, 1))]

    assert judge(text_of([*lines, {"footer": {"events": 6}}]))[0] == Exit.UNDETERMINED


def test_each_node_may_have_its_own_file(tmp_path):
    header, *events, _ = lines_of(correct())
    for node in {each["node"] for each in events}:
        own = [each for each in events if each["node"] == node]
        (tmp_path / node).write_bytes(text_of([header, *own, {"footer": {"events": len(own)}}]))

    assert run(["judge", *map(str, tmp_path.iterdir())]) == Exit.OK


@pytest.mark.long_except(every=4)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("unfinished", "end", "encoding"),
    [("", "\n", "utf-8"), ('{"ev', "\n", "utf-8"), ("", "\r\n", "utf-16"), ("{", "\r", "utf-8")],
)
def test_a_pipe_is_judged_while_it_is_open(unfinished, end, encoding):
    """Only the next byte shows whether a carriage return is the whole end of a line."""
    fence = {"event": "fence", "node": "b", "time": 0, "segment": [["t", 0], 0]}
    events = [fence | {"reply": {"ok": [end, 0]}} for end in (1, 2)]
    command = [sys.executable, "-m", "malachi_model.checker", "judge", "-"]

    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        text = text_of([lines_of(correct())[0], *events]).decode().replace("\n", end)
        child.stdin.write((text + unfinished).encode(encoding))
        child.stdin.flush()

        assert child.wait(120) == Exit.BROKEN
        assert b"-:3 (fence at b): impossible" in child.stdout.read()


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--all", "--history=clients"])
def test_a_checker_that_reads_on_announces_an_event_while_the_pipe_is_open(tmp_path, option):
    lost = whole(produce(0, "1"), {"ok": 0}, consume(9, final=True), page(9, 0))
    (tmp_path / "clients").write_bytes(text_of(lost))
    fence = {"event": "fence", "node": "b", "time": 0, "segment": [["t", 0], 0]}
    events = [fence | {"reply": {"ok": [end, 0]}} for end in (1, 2)]
    command = [sys.executable, "-m", "malachi_model.checker", "judge", "-", option]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)

    with subprocess.Popen(command, cwd=tmp_path, **pipes) as child:
        child.stdin.write(text_of([lines_of(correct())[0], *events]))
        child.stdin.flush()

        assert select([child.stderr], [], [], 120)[0]
        assert b"-:3 (fence at b): impossible" in child.stderr.readline()
        assert child.poll() is None
        child.communicate()

    assert child.returncode == Exit.BROKEN


@pytest.mark.slow
def test_damage_is_announced_once_while_the_pipe_is_open():
    command = [sys.executable, "-m", "malachi_model.checker", "judge", "-"]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)

    with subprocess.Popen(command, **pipes) as child:
        child.stdin.write(text_of(lines_of(correct())[:1]) + b'noise\n{"event": \n' * 2)
        child.stdin.flush()

        assert select([child.stderr], [], [], 120)[0]
        assert child.stderr.readline().startswith(b"-:3: not JSON")
        assert child.poll() is None
        assert child.communicate()[1] == b""

    assert child.returncode == Exit.USAGE


@pytest.mark.parametrize("is_numbered", [True, False])
def test_a_declared_kind_without_events_is_reported_if_events_are_unnumbered(judge, is_numbered):
    header, *events, footer = thinned(lines_of(correct()), ["command", "append"])
    for each in () if is_numbered else events:
        del each["n"]

    _, printed = judge(
        text_of([header | {"kinds": ["command", "append", "heal"]}, *events, footer])
    )

    assert ("no event of these kinds came: heal" in printed) != is_numbered


def test_a_declared_kind_without_events_is_reported_if_a_violation_depends_on_it(judge, golden):
    header, *events, _ = lines_of(correct())
    left = numbered(each for each in events if each["event"] != "append")

    code, printed = judge(text_of([header, *left, {"footer": {}}]))

    assert code == Exit.BROKEN
    golden("judge", printed)


def test_what_a_cluster_writes_keeps_to_the_schema():
    schema = jsonschema.Draft202012Validator(json.loads(schema_text("events")))
    lines = list(event_log_lines(run_of(1)))

    for line in (lines[0], *{each.get("event"): each for each in lines}.values()):
        schema.validate(line)
    assert not schema.is_valid({"event": "fence", "node": "b", "time": 0})


def damaged(term, random):
    """The term with one value replaced or left out."""
    if not isinstance(term, dict | list) or not term or random.random() < 0.15:
        return random.choice(
            [None, -1, 0, 2**63, 10**308, 1.5, "", "x", True, [], {}, [[]], {"ok": 1}]
        )
    copy, key = (
        term.copy(),
        random.choice(list(term) if isinstance(term, dict) else range(len(term))),
    )
    copy[key] = damaged(term[key], random)
    if random.random() < 0.1:
        del copy[key]
    return copy


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("seed", range(4))
def test_damaged_events_are_reported_and_never_cause_a_crash(seed):
    random = Random(seed)
    header, *events = event_log_lines(run_of(seed, actions=40))

    report = judged([header, *(damaged(each, random) for each in events)])

    assert any("cannot be read" in line for line in report.report_lines(1000))


@pytest.mark.long_except(every=4)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_reading_ahead_changes_no_report(seed):
    random = Random(seed)
    faulty = random.choice(FAULTY_BROKERS)
    header, *events, footer = event_log_lines(run_of(seed, faulty, actions=40))
    for at in random.sample(range(len(events)), 4 * (seed % 2)):
        events[at] = damaged(events[at], random)
    half = len(events) // 2
    text = text_of([header, *events[:half], footer, header, *events[half:], footer])
    lines = list(enumerate(text.splitlines(keepends=True), 1))

    def told(size, beyond):
        """Return the reports for batches of `size` lines, stopping `beyond` a violation."""
        report = LogReport()
        numbering = Numbering(report)
        batches = [lines[at : at + size] for at in range(0, len(lines), size)]
        read = numbering.deduplicate(LogFile("log", report, numbering).parse_events(batches))
        judge_events(read, EventLogChecker(report), beyond)
        return report.as_json(), list(report.report_lines(100))

    for beyond in (None, 0):
        assert told(1, beyond) == told(7, beyond) == told(len(lines), beyond)


def test_a_produce_is_checked_with_the_options_that_are_current_at_that_event():
    header, *events, _ = event_log_lines(run_of(2, actions=12, frontends=2, faults=()))
    at, produce = next(each for each in enumerate(events) if "options" in each[1])
    told = {name: produce[name] for name in ("node", "time", "incarnation")}
    stamp = {"journal": produce["before"]["journal"]}
    moved = {"event": "set_brokers", "args": {"brokers": ["other"]}, "before": stamp, **told}

    assert not judged([header, *numbered([*events[:at], produce])]).impossible
    wrong = judged([header, *numbered([*events[:at], moved, produce])]).impossible

    assert [(each.invariant, each.place.line) for each in wrong] == [("produce", at + 3)]


@pytest.mark.parametrize("number", [1.0, True])
def test_the_parser_cache_does_not_confuse_1_with_a_float_or_a_boolean(number):
    assert range_id_of(["t", 1], "range") == ("t", 1)
    with pytest.raises(MalformedError):
        range_id_of(["t", number], "range")


def typed(value):
    """A value as OpenTelemetry writes it."""
    if isinstance(value, dict):
        return {
            "kvlistValue": {"values": [{"key": k, "value": typed(v)} for k, v in value.items()]}
        }
    if isinstance(value, list):
        return {"arrayValue": {"values": list(map(typed, value))} if value else {}}
    kinds = {bool: {"boolValue": value}, int: {"intValue": str(value)}, str: {"stringValue": value}}
    return kinds.get(type(value), {})


def exported(line, body):
    """Wrap a log line in an OpenTelemetry export request; the function `body` formats it."""
    host = [{"key": "host.name", "value": typed(line.pop("node", ""))}]
    record = {"timeUnixNano": str(line.pop("time", 0) * 10**6 + 1), "body": typed(body(line))}
    return {
        "resourceLogs": [
            {"resource": {"attributes": host}, "scopeLogs": [{"logRecords": [record]}]}
        ]
    }


@pytest.mark.parametrize("body", [dict, json.dumps])
def test_the_logs_of_opentelemetry_give_the_same_verdict(judge, body):
    requests = [exported(each, body) for each in lines_of(correct())]
    random = Random(1)

    assert judge(text_of(requests), "--mapping", "otlp") == judge(correct())
    broken = text_of(damaged(each, random) for each in requests[1:])
    assert judge(broken, "--mapping", "otlp")[0] in {Exit.BROKEN, Exit.USAGE}


def test_text_around_an_event_in_a_body_is_ignored(judge):
    def body(line):
        return f"12:00 [info] {json.dumps(line)} done" if "event" in line else line

    requests = [exported(each, body) for each in lines_of(correct())]

    assert judge(text_of(requests), "--mapping", "otlp") == judge(correct())


APPENDS = r"""format = "malachi-mapping/1"
header.kinds = ["append", "fence", "copy"]
[[events]]
match = '(?P<time>\d+) wrote up to (?P<last>\d+)'
event = "append"
node = "b1"
time = "$time:int"
segment = [["t", 0], 0]
count = 1
reply.ok = "$last:int"
"""
"""A mapping that reads a line such as "3 wrote up to 7" as an append at time 3."""


@pytest.mark.parametrize(
    ("end", "skip", "code"),
    [
        ('3 wrote [warn] slow\nup to 0\n{"footer": {}}', "", Exit.UNDETERMINED),
        ('3 wrote [warn] slow\nup to 0\n{"footer": {}}', ".*slow", Exit.UNDETERMINED),
        ('3 wrote up{"footer": {}}', "", Exit.UNDETERMINED),
        ('3 wrote up to 0{"footer": {}}', "", Exit.UNDETERMINED),
        ('3 wrote 4 wrote up to 2\n{"footer": {}}', "", Exit.UNDETERMINED),
        ('3 wrote upINFO beat\n{"footer": {}}', "INFO beat", Exit.UNDETERMINED),
        ('INFO 3 wrote up to 2\n{"footer": {}}', "INFO", Exit.OK),
        ('{"said": "3 wrote up to 2"}\n{"footer": {}}', "", Exit.OK),
        ('{\nINFO {"a": 1} b\n{"footer": {}}', "[{]|INFO.*", Exit.OK),
        ('{"footer": {"events": 2}}\n3 wrote up', "", Exit.UNDETERMINED),
        ('[warn] slow\n{"footer": {}}', ".warn.*", Exit.OK),
        ('[warn] slow\n{"footer": {"events": 2}}', "", Exit.OK),
        ('{"warn": "slow"}\n{"footer": {}}', "", Exit.OK),
    ],
)
def test_text_that_fits_no_rule_may_be_a_damaged_event(judge, tmp_path, end, skip, code):
    (tmp_path / "map").write_text(f"skip = '{skip}'\n" * bool(skip) + APPENDS, "utf-8")
    log = f"1 wrote up to 0\n2 wrote up to 1\n{end}\n".encode()

    ended, printed = judge(log, "--mapping", tmp_path / "map", "--require", "stores")

    assert (ended, "fits no rule" in printed) == (code, code != Exit.OK), printed


@pytest.mark.parametrize(("skip", "is_told"), [(".*", True), (r"\d.*", True), ("[{].*", False)])
def test_a_skip_pattern_that_also_matches_events_gets_a_warning(judge, tmp_path, skip, is_told):
    (tmp_path / "map").write_text(f"skip = '{skip}'\n{APPENDS}", "utf-8")

    _, printed = judge(b'1 wrote up to 0\n{"footer": {}}\n', "--mapping", tmp_path / "map")

    assert bool(re.search("log:1: .*`skip`", printed)) == is_told, printed


@pytest.mark.parametrize(
    ("end", "code"),
    [
        (b'2 wrote up to 91\n{"footer": {}}', 0),
        (b"2 wrote up to %d\n3 wrote up to %d\n" % (2**70, 2**70 + 1), 1),
        (b"2 wrote up to 9\n", 1),
        (b"2 wrote up to 9", 3),
        (b'2 wrote up to 91 3 wrote up to 7\n{"footer": {}}', 2),
        (b'2 wrote up to 9INFO gc\n{"footer": {"events": 2}}', 2),
        (b'2 wrote up to 912:00 gc\n{"footer": {"events": 2}}', 2),
        (b'2 wrote up to 91, in 3 ms\n{"footer": {"events": 2}}', 0),
        (b'2 wrote up to 91.\n{"footer": {"events": 2}}', 0),
        (b'2 wrote up to 91\x1b[0m\n{"footer": {"events": 2}}', 0),
        (b'{"footer": {}}\n1 wrote up to 90\n{"footer": {}}', 3),
        (b'405000 wrote up to 91\n6000 wrote up to 92\n{"footer": {}}', 3),
        (b'\x1b[32m2\x1b[0m wrote up to \x1b[1;33m91\n{"footer": {}}', 0),
        (b'5000 wrote up to 91\n1 wrote up to 90\n{"footer": {}}', 3),
        (b'{"footer": {"events": "1"}}', 2),
    ],
)
def test_a_mapped_line_must_hold_exactly_one_complete_event(judge, tmp_path, end, code, golden):
    (tmp_path / "map").write_text(APPENDS, "utf-8")

    ended, printed = judge(
        b"1 wrote up to 90\n" + end, "--mapping", tmp_path / "map", "--require", "stores"
    )

    assert ended == code, printed
    golden("judge", gist_of(printed))


@pytest.mark.parametrize(("line", "code"), [(b"b\xe9 ok", Exit.USAGE), (b"b1 \xe9t\xe9", Exit.OK)])
def test_a_byte_of_another_encoding_is_damage_where_a_field_holds_it(judge, tmp_path, line, code):
    rules = APPENDS.replace("match = '", r"match = '(?P<host>\S+) \S+ ").replace("b1", "$host")
    (tmp_path / "map").write_text(rules, "utf-8")
    log = b"b1 ok 1 wrote up to 0\n" + line + b' 2 wrote up to 1\n{"footer": {}}\n'

    ended, printed = judge(log, "--mapping", tmp_path / "map", "--require", "stores")

    assert (ended, "not UTF-8" in printed) == (code, code != Exit.OK), printed


@pytest.mark.parametrize(
    "rule",
    [
        'event = "fense"',
        'event = "drop"\nmatch = "("',
        'event = "drop"\nnode = "$a:number"',
        'event = "drop"\nnode = "$b"',
        'event = "drop"\ntime = "$a:int"',
    ],
)
def test_an_invalid_or_unsuitable_mapping_is_reported(judge, tmp_path, rule, golden):
    (tmp_path / "map").write_text(f'format = "malachi-mapping/1"\n[[events]]\n{rule}\n', "utf-8")

    code, printed = judge(b'{"a": "x"}\n', "--mapping", tmp_path / "map")

    assert code == Exit.USAGE, printed
    golden("judge", printed)


@pytest.mark.parametrize(
    ("name", "event", "how"),
    [
        ("lost-by-D02", "fences_to_send", "is impossible"),
        ("lost-by-retention", "command", "deleted"),
    ],
)
def test_a_lost_record_is_traced_to_its_cause(judge, tmp_path, name, event, how):
    events, clients = stored(name)
    (tmp_path / "clients").write_bytes(text_of(clients))

    code, printed = judge(text_of(events), "--history", tmp_path / "clients", "--format", "json")

    report = json.loads(printed)
    jsonschema.validate(report, json.loads(schema_text("judge")))
    first = report["anomalies"][0]
    assert (code, first["cause"]["name"], how in first["how"]) == (Exit.BROKEN, event, True)


def test_an_impossible_event_that_only_names_the_segment_is_a_probable_cause(judge, tmp_path):
    """In this run the reference loses the same record as D34, so D34 is not the cause."""
    events, clients = stored("D34-beside-a-known-bug")
    (tmp_path / "clients").write_bytes(text_of(clients))

    _, printed = judge(text_of(events), "--history", tmp_path / "clients")

    assert "(replay_journal at f1)" in printed.splitlines()[2]
    assert "probably" in printed.splitlines()[2]


def test_a_plan_with_wrong_offsets_cites_the_rule_on_reserving_offsets():
    lines = lines_of(correct())
    plan = next(each for each in lines if each.get("event") == "produce_plan")
    # Change the offsets of the first placement.
    plan["reply"]["ok"][0][0][1] = [0, 1]

    (found,) = judged(lines).impossible

    assert (found.rule_id, found.text.partition("[")[0]) == ("PRD-16", "reply.placements")


def test_a_wrong_dispatch_cites_the_rule_on_dispatches():
    lines = lines_of(correct())
    plan = next(each for each in lines if each.get("event") == "produce_plan")
    plan["reply"]["ok"][1][0]["base_offset"] += 1

    (found,) = judged(lines).impossible

    assert (found.rule_id, found.text.partition("[")[0]) == ("PRD-15", "reply.dispatches")


def test_a_reordering_without_another_cause_is_traced_to_where_the_record_was_stored(
    judge, tmp_path, golden
):
    swapped = whole(produce(0, "1", "2"), {"ok": 0}, consume(9), page(9, 2, "2", "1"))
    (tmp_path / "clients").write_bytes(text_of(swapped))
    stored = {"event": "append", "node": "b", "time": 0, "segment": [["t", 0], 0], "count": 2}
    stored |= {"reply": {"ok": 1}, "records": [rec("2"), rec("1")]}

    code, printed = judge(
        text_of([lines_of(correct())[0], stored]), "--history", tmp_path / "clients"
    )

    _kind, anomaly, cause, *_ = printed.splitlines()
    assert (code, "reordered" in anomaly) == (Exit.BROKEN, True)
    golden("judge", cause, "log:2")
