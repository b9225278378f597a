"""A log gives one verdict, however its times, names, envelope and JSON are written."""

import json
import re
from functools import cache
from pathlib import Path
from random import Random

import pytest

from extensions.observe.tests.logs.test_judge_input import correct, judge, lines_of, text_of, typed
from extensions.observe.tests.logs.test_judge_logs import OPENED, SEALED, append, fence
from extensions.observe.tests.support.log_reports import gist_of
from malachi_model.checker.conform.frontend.stand_ins.defective import faulty_broker_named
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.inputs.json_documents import one_object_per_line
from malachi_model.extensions.observe.logs.formats.log_format import FORMAT
from malachi_model.extensions.observe.logs.formats.times import parse_time, to_milliseconds
from malachi_model.extensions.observe.logs.reading.patterns import compile_pattern
from testbed.histories.cluster_logs import judged, run_of
from testbed.simulation.event_log import event_log_lines
from testbed.simulation.implementations import BROKERS

__all__ = ["judge"]

DATA = Path(__file__).parents[4] / "extensions/observe/tests/data/logs"
NOW = 1_772_330_400_000
"""A time in 2026, in milliseconds since 1970."""
PER_MILLISECOND = {"s": 0.001, "us": 1_000, "ns": 1_000_000}


def sealing(factor, delay, **header):
    """A log whose fence is logged so many milliseconds after the seal that rests on it.

    Each time is multiplied by `factor`, to write it in another unit.
    """
    events = [*OPENED, SEALED, fence(2)]
    times = [NOW + each for each in (1_000, 2_000, 3_000, 3_000 + delay)]
    first = {"format": FORMAT, "kinds": ["command", "fence"], "skew_ms": 50, "since": 0, **header}
    timed = [each | {"time": at * factor} for each, at in zip(events, times, strict=True)]
    return [first, *timed, {"footer": {"events": 4}}]


@pytest.mark.parametrize(
    ("unit", "name"), [("s", "seconds"), ("us", "microseconds"), ("ns", "nanoseconds")]
)
@pytest.mark.parametrize(("delay", "due"), [(20, Exit.OK), (5_000, Exit.BROKEN)])
def test_times_in_another_unit_are_refused_until_the_header_names_it(judge, unit, name, delay, due):
    factor, lengths = PER_MILLISECOND[unit], ("--require", "lengths")

    code, printed = judge(text_of(sealing(factor, delay)), *lengths)

    assert code == Exit.USAGE
    assert name in printed
    assert '"time_unit"' in printed
    assert judge(text_of(sealing(1, delay)), *lengths)[0] == due
    assert judge(text_of(sealing(factor, delay, time_unit=unit)), *lengths)[0] == due


@pytest.mark.parametrize(
    ("line", "change"),
    [
        (0, {"since": NOW * 1_000}),
        (0, {"time_unit": "minutes"}),
        (0, {"time_unit": "s"}),
        (4, {"time": NOW * 10**6}),
        (4, {"time": -576_460_751_000_000_000}),
        (4, {"until": NOW * 1_000}),
        (4, {"time": 10**300}),
    ],
)
def test_a_single_time_in_another_unit_is_an_input_error_and_no_violation(
    judge, line, change, golden
):
    lines = sealing(1, 20)
    lines[line] |= change

    code, printed = judge(text_of(lines))

    assert code == Exit.USAGE, printed
    golden("judge", gist_of(printed))


SHAPES = {
    "name and node": lambda node: ["Elixir.Malachi.LogReplication", node],
    "global": lambda node: ["global", ["store", node]],
    "via": lambda node: ["via", "Elixir.Registry", [f"{node}@host", 1]],
    "one node": lambda node: [node, "malachi@127.0.0.1"],
    "numbered": lambda node: ["broker", BROKERS.index(node)],
    "object": lambda node: {"name": "store", "node": node},
}
"""Ways in which an Elixir cluster may name the broker on a node."""


def renamed(term, shape):
    """Return a JSON value with each broker's name replaced by `shape(name)`."""
    if isinstance(term, dict) and term and term.keys() <= {*BROKERS}:
        return [[shape(name), each] for name, each in term.items()]
    if isinstance(term, dict):
        return {key: renamed(each, shape) for key, each in term.items()}
    if isinstance(term, list):
        return [renamed(each, shape) for each in term]
    return shape(term) if term in BROKERS else term


@cache
def simulated(seed, faulty):
    """Return the event log of a simulated run as JSON; `faulty` names a seeded defect, if any."""
    return json.dumps(
        list(event_log_lines(run_of(seed, faulty and faulty_broker_named(faulty), actions=40)))
    )


def verdict(lines):
    """Return what must not depend on names: the exit code, the violations and the coverage."""
    report = judged(lines)
    found = [(each.place.line, each.rule_id) for each in (*report.impossible, *report.harm)]
    return report.exit(), found, list(report.coverage())


@pytest.mark.slow_except(every=18)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize(("seed", "faulty"), [(1, None), (3, None), (2, "D02")])
def test_brokers_may_have_any_term_for_a_name(shape, seed, faulty):
    lines = json.loads(simulated(seed, faulty))

    assert verdict(renamed(lines, SHAPES[shape])) == verdict(lines)
    assert bool(judged(lines).impossible) == bool(faulty)


def test_a_store_may_be_named_by_its_node_unless_brokers_share_that(golden):
    lines = json.loads(simulated(2, "D02"))
    pairs = zip(renamed(lines, SHAPES["name and node"]), lines, strict=True)
    by_node = [new | {"node": old["node"]} if "node" in old else new for new, old in pairs]
    shared = json.loads(json.dumps(sealing(1, 20)).replace('["b"]', '[["x", "b"], ["y", "b"]]'))

    assert verdict(by_node) == verdict(lines)
    golden("judge", " ".join(judged(by_node).flaw_lines()))
    assert judged(shared).exit(["commands"]) == Exit.UNDETERMINED
    golden("judge", " ".join(judged(shared).flaw_lines()))


def test_logs_of_running_nodes_are_read_and_a_seal_without_a_fence_is_named(judge, golden):
    code, printed = judge((DATA / "real-broker-names.jsonl").read_bytes(), "--require", "produce")
    assert (code, "20 events: none impossible" in printed) == (Exit.OK, True)

    code, printed = judge((DATA / "seal-without-fence.jsonl").read_bytes())
    assert code == Exit.BROKEN
    assert "ROL-3" in printed
    golden("judge", printed)


def request(*records):
    """Return an OpenTelemetry export request with these log records."""
    return {"resourceLogs": [{"resource": None, "scopeLogs": [{"logRecords": list(records)}]}]}


def record(body, **more):
    """Return an OpenTelemetry log record with this body."""
    return {"timeUnixNano": str(NOW * 10**6), "body": typed(body), **more}


def around(foreign, last=89, footer=None):
    """One request in which a fence, a foreign record and an append follow each other.

    By default the append is refused, as it must be. With another `last`, it wrongly succeeds.
    """
    header = {"format": FORMAT, "kinds": ["append", "fence"], "since": 0}
    reply = {"error": ["sealed", 90]} if last == 89 else {"ok": last}
    bodies = [header, fence(90), append(2, reply), {"footer": footer or {"events": 2}}]
    ours = [record(json.dumps(each), attributes=None, observedTimeUnixNano=None) for each in bodies]
    return text_of([request(*ours[:2], foreign, *ours[2:])]).replace(b"LATIN", b"Z\xfcrich")


OTLP = ("--mapping", "otlp", "--require", "stores")
FOREIGN = {
    "cut JSON": record('{"level":"info","msg":"a long line that the runtime cu'),
    "text": record("connected to {a, b}"),
    "another event": record("in", attributes=[{"key": "event", "value": typed("login")}]),
    "another event with a node": record({"event": "nodeup", "node": "m2"}),
    "null": None,
    "null body": {"body": None, "timeUnixNano": None},
    "null values": record(None, attributes=[None, {"key": None}, {"key": "a", "value": None}]),
    "plain attributes": {"body": "plain", "attributes": {"a": 1}},
    "half a character": record("cut \ud83d"),
    "another encoding": record("LATIN"),
    "a large number": record("x", attributes=[{"key": "id", "value": typed(2**70)}]),
}
"""Log records of other software, which may share a request with our events."""


@pytest.mark.parametrize("kind", FOREIGN)
def test_a_foreign_record_does_not_change_the_verdict_on_its_request(judge, kind):
    assert judge(around(FOREIGN[kind]), *OTLP)[0] == Exit.OK
    code, printed = judge(around(FOREIGN[kind], last=91), *OTLP)
    assert (code, "2 events: 1 impossible" in printed) == (Exit.BROKEN, True)


@pytest.mark.parametrize(
    "body",
    [
        '{"event": "drop", "node": "b", "segm',
        '{"args": {"topic": "t", "rec',
        '{"event": "drop", "node": "LATIN", "segment": [["t", 0], 0]}',
        '{"event": "drop", "node": 7}',
    ],
)
def test_a_damaged_event_in_a_request_is_reported_and_its_neighbours_are_read(judge, body):
    code, printed = judge(around(record(body)), *OTLP)

    assert (code, "2 events: none impossible" in printed) == (Exit.USAGE, True), printed


def test_a_cut_record_may_be_an_event_unless_the_footer_counts_them(judge):
    uncounted = around(FOREIGN["cut JSON"], footer={"events": None})

    assert judge(uncounted, *OTLP)[0] == Exit.UNDETERMINED


def test_the_unit_of_the_header_does_not_apply_to_converted_times(golden):
    assert parse_time(to_milliseconds(str(NOW * 10**6), "ns"), "time", "us") == pytest.approx(
        NOW, abs=0.01
    )
    with golden.raises("judge", MalformedError):
        parse_time(to_milliseconds(NOW * 10**6, "us"), "time")


def test_a_folder_does_not_hide_the_mapping_that_ships(judge, tmp_path, monkeypatch):
    (tmp_path / "otlp").mkdir()
    monkeypatch.chdir(tmp_path)

    assert judge(around(None), *OTLP)[0] == Exit.OK


@pytest.mark.parametrize(
    "name",
    ["kinds", "skew_ms", "since", "vnodes", "segment_max_bytes", "mode", "placement", "time_unit"],
)
def test_null_in_a_header_is_a_field_that_is_left_out(judge, name):
    header, *others = sealing(1, 5_000)
    without = {key: each for key, each in header.items() if key != name}

    assert judge(text_of([header | {name: None}, *others])) == judge(text_of([without, *others]))


def test_null_in_effects_stamps_and_records_is_a_field_that_is_left_out(judge):
    log = correct().replace(b'{"kind"', b'{"view": null, "kind"')
    log = log.replace(b'{"name"', b'{"migrating": null, "name"')
    log = log.replace(b'"after": {"journal"', b'"after": {"ranges": null, "journal"')
    log = log.replace(b'{"key"', b'{"hash": null, "headers": null, "key"')

    assert log.count(b": null") > correct().count(b": null")
    assert judge(log) == judge(correct())


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    "write",
    [
        json.dumps,
        lambda lines: json.dumps(lines, indent=2),
        lambda lines: "[\r\n" + ",\r\n".join(map(json.dumps, lines)) + "\r\n]",
        lambda lines: "\n".join(json.dumps(each, indent=1) for each in lines),
        lambda lines: (
            f"{json.dumps(lines[:9])}\n{json.dumps(lines[9:-1])}\n{json.dumps(lines[-1])}"
        ),
    ],
)
def test_an_array_and_indented_objects_are_read(judge, write):
    whole = write(lines_of(correct())).encode()

    assert judge(whole) == judge(correct())
    assert judge(whole[: len(whole) // 2])[0] in {Exit.USAGE, Exit.UNDETERMINED}


def any_value(random, depth=0):
    """Return a random JSON object whose strings are full of brackets and quotes."""
    if depth > 3 or (depth and random.random() < 0.4):
        return "".join(random.choices('{}[]",\\ \né', k=random.randrange(5)))
    values = [any_value(random, depth + 1) for _ in range(random.randrange(4))]
    return values if depth and random.random() < 0.5 else dict(zip('a}"', values, strict=False))


@pytest.mark.parametrize("seed", range(3))
def test_the_objects_of_any_array_come_out_as_they_went_in(seed):
    random = Random(seed)
    for _ in range(200):
        objects = [{"first": 1}, *(any_value(random) for _ in range(random.randrange(5)))]
        text = json.dumps(objects, indent=random.choice([None, 0, 2]), ensure_ascii=False).encode()
        batches = [[each] for each in enumerate(text.splitlines(keepends=True), 1)]

        assert [
            json.loads(raw) for some in one_object_per_line(batches) for _, raw in some
        ] == objects


@pytest.mark.parametrize(
    ("pattern", "said", "groups"),
    [
        (r"(?<a>\d+) (?'b'\w+)\z", "12 x", {"a": "12", "b": "x"}),
        (r"(?<a>\w)\k<a>(?<!y)(?<=x)", "xx", {"a": "x"}),
        (r"(?<a>[[:digit:]_]+)\h", "1_2\t", {"a": "1_2"}),
        (r"\(?<a>[(?<b>]+", "<a>(?<b>", {}),
        (r"(?P<a>[]x]+)(?<b>[^]]+)", "]xy", {"a": "]x", "b": "y"}),
    ],
)
def test_a_pattern_may_be_written_as_for_pcre(pattern, said, groups):
    assert compile_pattern(pattern, "match").fullmatch(said).groupdict() == groups


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.filterwarnings("ignore::FutureWarning")
def test_a_pattern_of_python_keeps_its_meaning(seed):
    random = Random(seed)
    pieces = ["(", "(?", "<a>", "(?P<b>", "(?<=x)", ")", "[", "]", "^", "\\", "x", "*", ":"]
    for _ in range(1_000):
        pattern = "".join(random.choices(pieces, k=random.randrange(1, 7)))
        try:
            re.compile(pattern)
        except re.error:
            continue
        assert compile_pattern(pattern, "match").pattern == pattern


@pytest.mark.parametrize(
    "pattern",
    [
        "(" * 5_000 + ")" * 5_000,
        "(?:a|" * 2_000 + ")" * 2_000,
        "a{99999999999999999999}",
        "a" * 200_000,
    ],
    ids=len,
)
@pytest.mark.parametrize("key", ["match", "skip"])
def test_a_pattern_that_cannot_be_compiled_gets_one_line(judge, tmp_path, pattern, key):
    rule, line = '[[events]]\nevent = "drop"\n', f"{key} = '{pattern}'\n"
    text = 'format = "malachi-mapping/1"\n' + (rule + line if key == "match" else line + rule)
    (tmp_path / "mapping.toml").write_text(text)

    code, printed = judge(correct(), "--mapping", tmp_path / "mapping.toml")

    assert (code, printed.count("\n")) == (Exit.USAGE, 1)
    assert f"mapping.toml: {key} is " in printed
