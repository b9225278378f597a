"""`judge` tells the kinds of files apart by content, and judges each as with `--kind`."""

import gzip
import io
import json
import os
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from random import Random

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.judge import recordings
from malachi_model.checker.judge.inputs import detect_input
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.pipes import CallbackStream
from malachi_model.extensions.observe.logs.reading.lines import events_from_lines
from malachi_model.extensions.observe.logs.results.log_report import LogReport
from tests.support.outputs.schemas import validator

DATA = Path(__file__).parents[3] / "tests" / "data"
OBSERVED = DATA.parents[1] / "extensions/observe/tests/data"
CASE = DATA / "cases" / "defects" / "D02.toml"
CALLS = DATA / "cases" / "calls" / "other-offset-is-adopted.toml"
INCIDENT = DATA / "incidents" / "read-then-cut.toml"
RECORDING = min((DATA / "traces" / "scenarios").glob("*.jsonl"))
HISTORY = OBSERVED / "histories" / "tail-lost-after-it-was-read.jsonl"
EVENTS = OBSERVED / "logs" / "seal-without-fence.jsonl"
JEPSEN = OBSERVED / "other-tools" / "history.edn"
KAFKA = [
    OBSERVED / "other-tools" / f"{name}.log" for name in ("producer", "consumer-1", "consumer-2")
]
MAPPING = DATA.parents[1] / "extensions/observe/logs/otlp.toml"
SAMPLES = {
    "scope": ("case", [CASE]),
    "calls": ("case", [CALLS]),
    "incident": ("case", [INCIDENT]),
    "recording": ("recording", [RECORDING]),
    "history": ("history", [HISTORY]),
    "events": ("events", [EVENTS]),
    "kafka": ("kafka", KAFKA),
    "jepsen": ("jepsen", [JEPSEN]),
}
each_sample = pytest.mark.parametrize(("kind", "paths"), SAMPLES.values(), ids=SAMPLES)


@pytest.fixture
def typed(capsys):
    """Runs a command line, and returns its exit code, its output and its error output."""

    def typed(*arguments):
        return run(list(map(str, arguments))), *capsys.readouterr()

    return typed


def details(printed):
    """A report without its verdict block."""
    above, _block = printed.rsplit("\n\n", 1)
    return above


def own_command(kind):
    """Return the command that reads files as this kind, and detects nothing."""
    return ["judge", "--kind", kind]


def feed(monkeypatch, content, random=None):
    """Make standard input give these bytes, in pieces of random sizes if there is a generator."""
    source = io.BytesIO(content)
    stream = CallbackStream(
        lambda size: source.read(min(size, random.randint(1, 900) if random else size))
    )
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BufferedReader(stream)))


@each_sample
def test_a_file_gets_the_report_for_its_kind(typed, kind, paths):
    code, out, err = typed(*own_command(kind), *paths)
    report = json.loads(typed(*own_command(kind), *paths, "--format", "json")[1])

    content = json.loads(typed("judge", *paths, "--format", "json")[1])

    assert typed("judge", *paths) == (code, out, err)
    assert out.startswith(str(paths[0]))
    assert code != Exit.USAGE
    assert content == report | {"kind": kind}
    validator(content["schema"].split("/")[1]).validate(content)


@each_sample
@pytest.mark.parametrize("how", ["standard input", "named pipe"])
def test_a_pipe_gets_the_report_of_a_file(typed, monkeypatch, tmp_path, kind, paths, how):
    monkeypatch.chdir(tmp_path)
    content = b"".join(each.read_bytes() for each in paths)
    name = "-" if how == "standard input" else "input"
    file = Path(how if name == "-" else name)
    file.write_bytes(content)
    code, out, _ = typed("judge", file, "--format", "json")
    file.unlink()

    with ThreadPoolExecutor() as writer:
        if name == "-":
            feed(monkeypatch, content, Random(0))
        else:
            os.mkfifo(name)
            writer.submit(file.write_bytes, content)
        piped = typed("judge", name, "--format", "json", *["--all"] * (kind == "events"))

    assert json.loads(out)["kind"] == kind
    # The report calls standard input "-". Put the file's name there, to compare the two.
    renamed = re.sub(r'(?<=")-|(?<=[ (])-(?=:\d)', str(file), piped[1])
    assert (piped[0], renamed) == (code, out)


def test_a_pipe_of_events_is_not_read_beyond_its_header_to_detect_it(monkeypatch):
    pieces = iter([b"starting\n", b"name = 1\n", EVENTS.read_bytes().partition(b"\n")[0] + b"\n"])
    stream = CallbackStream(lambda _: next(pieces))
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BufferedReader(stream)))

    with ExitStack() as stack:
        assert detect_input(Path("-"), stack).kind == "events"


def respelled(text, random):
    """The text with other line ends, blank lines, encoding and byte order mark."""
    end = random.choice(["\n", "\r\n", "\r"])
    text = "\ufeff" * random.randint(0, 1) + (end * random.randint(0, 2)) + text.replace("\n", end)
    return text.encode(random.choice(["utf-8", "utf-16-le", "utf-16-be"]))


def detected(content, tmp_path, monkeypatch, random):
    """The kind of these bytes, which is the same in a file of any name and in a pipe."""
    path = tmp_path / f"file{random.choice(['', '.toml', '.jsonl', '.edn', '.log'])}"
    path.write_bytes(content)
    feed(monkeypatch, content, random)
    with ExitStack() as stack:
        file, pipe = detect_input(path, stack), detect_input(Path("-"), stack)
        assert file.kind == pipe.kind
        assert bool(file.refusal) == (file.kind is None)
        if pipe.kind == "events":
            assert pipe.pipe.stream_from_start().readall() == content
        elif pipe.kind:
            assert pipe.content_path.read_bytes() == content
        return file.kind


@pytest.mark.slow_except(every=2)
@each_sample
def test_the_spelling_and_the_name_do_not_change_the_kind(kind, paths, tmp_path, monkeypatch):
    for seed in range(20):
        random = Random(seed)
        content = respelled(random.choice(paths).read_text("utf-8"), random)

        assert detected(content, tmp_path, monkeypatch, random) == kind, seed


@cache
def other_lines():
    """Lines that a logger may write, among them lines of every other kind but their headers."""
    lines = ["{:ok, #PID<0.1.0>}", '{"type": "info", "process": 1}', '{"ok": 1}', "# note", "---"]
    for path in (CASE, JEPSEN, *KAFKA, MAPPING):
        lines += path.read_text("utf-8").splitlines()[:4]
    return lines + [each.read_text("utf-8").splitlines()[1] for each in (RECORDING, HISTORY)]


def damaged(content, random):
    """Return the bytes with a few random insertions and deletions, often near the start."""
    for _ in range(random.randint(1, 4)):
        at = random.randrange(min(len(content), random.choice([60, 10**6])) + 1)
        piece = random.choice([b"", b"\n", b'"', b"{", b"[", b"\xff", b"#", b"'''"])
        content = content[:at] + piece + content[at + random.choice([0, 1, 40, 10**6]) :]
    return content


@pytest.mark.slow
def test_any_file_with_a_readable_event_is_detected_as_an_event_log(tmp_path, monkeypatch):
    found = 0
    for seed in range(150):
        random = Random(seed)
        prefix = random.choice(["", "12:00:01 [info] ", "\x1b[32mnode-1  | \x1b[0m", "#5 "])
        lines = EVENTS.read_text("utf-8").splitlines()[random.randint(0, 1) :]
        before = random.choices(other_lines(), k=random.randint(0, 5))
        log = "\n".join([*(prefix + each for each in lines), ""]).encode()
        content = "".join(f"{each}\n" for each in before).encode() + damaged(log, random)

        kind = detected(content, tmp_path, monkeypatch, random)

        if has_events(content):
            found += 1
            assert kind == "events", seed
    assert found > 50


def has_events(content):
    """Return whether the reader of event logs finds an event in these bytes."""
    try:
        return any(events_from_lines(content.splitlines(keepends=True), LogReport()))
    except CommandError:
        return False


@pytest.mark.slow_except(every=2)
@each_sample
def test_a_damaged_file_gets_the_exit_code_for_its_kind(typed, tmp_path, kind, paths):
    for seed in range(12):
        random = Random(seed)
        (tmp_path / "file").write_bytes(damaged(paths[0].read_bytes(), random))
        given = tmp_path / "file", *paths[1:]

        assert typed("judge", *given)[0] == typed(*own_command(kind), *given)[0] != Exit.INTERNAL


EVENT = EVENTS.read_text("utf-8").splitlines()[1]


@pytest.mark.parametrize(
    "change",
    [
        lambda case: f"# seen in the log:\n# {EVENT}\n{case}",
        lambda case: case.replace("about = ", f"about = '''\n{EVENT}\n'''\n# ", 1),
        lambda case: case.replace('format = "malachi-case/1"', "'format'\t=\t'malachi-case/1'"),
        lambda case: "#\n" * 40_000 + case,
    ],
    ids=["event in a comment", "event in a string", "other quotes", "long preface"],
)
def test_a_case_is_detected_however_its_toml_is_written(change, tmp_path, monkeypatch):
    content = change(CALLS.read_text("utf-8"))

    assert content != CALLS.read_text("utf-8")
    assert detected(content.encode(), tmp_path, monkeypatch, Random(0)) == "case"


def test_an_event_in_the_value_of_a_kafka_record_makes_no_event_log(tmp_path, monkeypatch):
    content = KAFKA[1].read_text("utf-8").replace('"value":"0"', f'"value":{json.dumps(EVENT)}')

    assert detected(content.encode(), tmp_path, monkeypatch, Random(0)) == "kafka"


@pytest.mark.parametrize(("kind", "path"), [("history", HISTORY), ("events", EVENTS)])
@pytest.mark.parametrize("indent", [None, 2])
def test_a_json_array_has_the_kind_of_its_lines(kind, path, indent, tmp_path, monkeypatch):
    content = json.dumps(list(map(json.loads, path.read_bytes().splitlines())), indent=indent)

    assert detected(content.encode(), tmp_path, monkeypatch, Random(0)) == kind


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b"", "is empty"),
        (b"\xef\xbb\xbf\r\n", "is empty"),
        (b"a,b\n1,2\n3,4\n", "CSV"),
        (b'{"a": 1}\n', "JSON"),
        (MAPPING.read_bytes(), "--mapping"),
        (b'{\n  "schema": "malachi-model/judge/1",\n  "events": 0\n}\n', "report"),
        (gzip.compress(HISTORY.read_bytes()), "unpack"),
    ],
    ids=["empty", "blank", "table", "json", "mapping", "report", "archive"],
)
def test_a_file_of_no_known_kind_gets_one_line(typed, tmp_path, content, said):
    (tmp_path / "file").write_bytes(content)

    code, out, err = typed("judge", tmp_path / "file")

    assert (code, out, err.count("\n")) == (Exit.USAGE, "", 1)
    assert said in err.partition(str(tmp_path / "file"))[2]


@pytest.mark.parametrize("options", [[], ["--kind=history"]])
def test_an_endless_input_is_refused(typed, options):
    code, _, err = typed("judge", "/dev/zero", *options)

    assert (code, "not a text file" in err) == (Exit.USAGE, True)


def test_an_empty_log_has_a_json_report(typed, tmp_path):
    (tmp_path / "file").touch()

    code, out, _ = typed("judge", tmp_path / "file", "--format", "json")

    assert (code, json.loads(out)["events"]) == (Exit.USAGE, 0)


@pytest.mark.parametrize("paths", [[CASE], [RECORDING], [HISTORY], [EVENTS], [CASE, EVENTS]])
def test_a_report_is_not_mistaken_for_the_kind_of_file_that_it_describes(typed, tmp_path, paths):
    for form in ("json", "text"):
        (tmp_path / "report").write_text(typed("judge", *paths, "--format", form)[1], "utf-8")

        assert typed("judge", tmp_path / "report")[:2] == (Exit.USAGE, "")


def test_mixed_kinds_are_each_judged_and_make_one_json_object(typed):
    paths = [EVENTS, KAFKA[0], CASE, HISTORY, RECORDING, *KAFKA[1:], CALLS, JEPSEN]

    code, out, _ = typed("judge", *paths, "--format", "json")

    report = json.loads(out)
    validator("judge-several").validate(report)
    assert code == report["exit"] == Exit.BROKEN
    assert sorted(len(each["files"]) for each in report["reports"]) == [1, 1, 1, 1, 2, 3]
    text = typed("judge", *paths)[1]
    for each in report["reports"]:
        alone = typed("judge", *each["files"], "--format", "json")
        assert (each["exit"], each["report"]) == (alone[0], json.loads(alone[1]))
        assert details(typed("judge", *each["files"])[1]) in text


def test_an_unknown_file_does_not_stop_the_others_and_is_no_pass(typed):
    code, out, err = typed("judge", MAPPING, CASE, "missing")

    assert (code, "as expected" in out, err.count("\n")) == (Exit.USAGE, True, 2)


@pytest.mark.parametrize("paths", [KAFKA[:2], [EVENTS]], ids=["kafka", "events"])
def test_one_unreadable_log_stops_the_check_of_all_logs_of_its_run(typed, tmp_path, paths):
    (tmp_path / "node").write_bytes(gzip.compress(paths[-1].read_bytes()))

    assert typed("judge", *paths, tmp_path / "node")[:2] == (Exit.USAGE, "")


@pytest.mark.parametrize("logs", [KAFKA, [EVENTS]], ids=["kafka", "events"])
@pytest.mark.parametrize("others", [[], [JEPSEN]], ids=["alone", "with a history"])
@pytest.mark.parametrize("content", [b"hello\n", b"", gzip.compress(b"", mtime=0)], ids=len)
def test_beside_stray_files_every_file_is_judged_or_named(typed, tmp_path, logs, others, content):
    strays = [tmp_path / "one", tmp_path / "two"]
    for each in strays:
        each.write_bytes(content)

    code, out, err = typed("judge", strays[0], *logs, *others, strays[1])

    headings = "".join(line for line in out.splitlines() if ": checked as " in line)
    assert code in {Exit.BROKEN, Exit.USAGE}
    for each in (*strays, *logs, *others):
        assert str(each) in out + err
    if others:
        report = json.loads(typed("judge", *strays, *logs, *others, "--format", "json")[1])
        items = report["conclusion"]["items"]
        untested = {item["name"] for item in items if item["status"] == "untested"}
        for each in (*strays, *logs):
            assert (str(each) in headings) != (str(each) in untested)
    assert str(tmp_path) not in headings


def test_the_error_for_one_bad_log_also_names_the_logs_left_unchecked(typed):
    paths = [*KAFKA, OBSERVED / "other-tools" / "history.edn"]

    code, out, err = typed("judge", "--kind", "kafka", *paths)

    assert (code, out) == (Exit.USAGE, "")
    assert all(str(each) in err for each in paths)


def test_the_last_line_counts_the_cases_that_failed(typed, golden):
    code, out, _ = typed("judge", INCIDENT, CALLS)

    assert code == Exit.BROKEN
    golden("judge", details(out).splitlines()[-1], "2 cases", "1 failed")


@pytest.mark.parametrize(("other", "exit_code"), [("commands", 0), ("produce", 3)])
def test_the_report_says_which_required_checks_passed(typed, tmp_path, golden, other, exit_code):
    guide = (DATA.parents[1] / "extensions/observe/docs/find-the-cause.md").read_text("utf-8")
    log = guide.partition("`night.jsonl`:\n\n```json\n")[2].partition("```")[0]
    (tmp_path / "log").write_text(log.replace("2, 80", "3, 120"))

    code, out, _ = typed("judge", tmp_path / "log", "--require", "lengths", "--require", other)

    (passed,) = (line for line in out.splitlines() if "passed" in line)
    assert (code, "lengths" in passed, other in passed) == (exit_code, True, exit_code == 0)
    assert out.count("nothing checked") == bool(exit_code)
    golden("judge", out)


def test_an_interrupt_keeps_the_reports_so_far(typed, monkeypatch):
    def interrupted(*_, **__):
        raise KeyboardInterrupt

    monkeypatch.setattr(recordings, "replay_recordings", interrupted)

    code, out, _ = typed("judge", CASE, RECORDING, HISTORY, "--format", "json")

    assert code == Exit.UNFINISHED
    assert [each["exit"] for each in json.loads(out)["reports"]] == [0, 4, 4]


def test_a_folder_means_its_cases_recordings_and_histories(typed, tmp_path):
    assert typed("judge", tmp_path)[0] == Exit.USAGE
    assert typed("judge", tmp_path, "--kind", "case")[0] == Exit.NOTHING
    assert typed("judge", CASE, "--out", tmp_path / "saved")[0] == Exit.OK
    (tmp_path / "saved" / "case.toml").write_bytes(CASE.read_bytes())
    (tmp_path / "history.jsonl").write_bytes(HISTORY.read_bytes())
    (tmp_path / "events.jsonl").write_bytes(EVENTS.read_bytes())

    reports = json.loads(typed("judge", tmp_path, "--format", "json")[1])["reports"]

    exits = {each["kind"]: each["exit"] for each in reports}
    assert exits == {"case": 0, "recording": 0, "history": 1, None: 2}
    whole = typed("judge", tmp_path / "saved")[1]
    for kind in ("case", "recording"):
        _heading, _, report = typed(*own_command(kind), tmp_path / "saved")[1].partition("\n")
        assert details(report) in whole


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    ("option", "kinds"),
    [
        (["--story"], {"case"}),
        (["--out", "saved"], {"case"}),
        (["--complete"], {"kafka", "jepsen"}),
        (["--all"], {"events"}),
        (["--allow-harm"], {"events"}),
        (["--require", "lengths"], {"events"}),
        (["--history", HISTORY], {"events"}),
        (["--mapping", "otlp"], {"events"}),
    ],
    ids=lambda each: each[0] if isinstance(each, list) else "",
)
def test_an_option_works_for_its_kinds_and_is_refused_for_others(
    typed, monkeypatch, tmp_path, option, kinds
):
    monkeypatch.chdir(tmp_path)
    for kind, paths in SAMPLES.values():
        code, out, err = typed("judge", *paths, *option)

        if kind in kinds:
            own = typed(*own_command(kind), *paths, *option)
            assert (code, out.endswith(own[1]), bool(out)) == (own[0], True, True)
        else:
            assert (code, out, err.count("\n")) == (Exit.USAGE, "", 1)
            assert option[0] in err


def test_a_named_kind_is_not_overruled(typed):
    for kind in ("case", "recording", "events", "kafka", "jepsen"):
        assert typed("judge", HISTORY, "--kind", kind)[0] == Exit.USAGE


@pytest.mark.parametrize("paths", [[], [""], ["-", "-"], [EVENTS, EVENTS], [*KAFKA, KAFKA[0]]])
def test_a_missing_or_repeated_argument_is_refused(typed, paths):
    code, out, err = typed("judge", *paths)

    assert (code, out, err.count("\n")) == (Exit.USAGE, "", 1)
