"""A malformed recording gets one error line, and the other files are still replayed.

`changed(folder, recording, n, change)` saves a stored recording with one line altered: call n,
which is line n + 2 of the file, or the header for n = -1.
"""

import json
import os
import tracemalloc
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from malachi_model.checker.model.cases.replaying import ReplayResult, replay_paths
from malachi_model.checker.support import inputs
from malachi_model.checker.support.inputs import DEPTH, LINE_BYTES, UnreadableError, parse_line
from tests.support.cases.recordings import (
    Line,
    changed,
    exit_code_of,
    lines_of,
    path_of,
    put,
    written,
)
from tests.support.harness.work_counts import lines_run

NUMBER = "189"
"""A valid recording. Calls 0 and 2 open frontends, 3 produces, and 8 to 10 fence and seal."""
GOOD = path_of("188")


def with_line(folder: Path, at: int, line: bytes) -> Path:
    """Write a recording with line `at` (counted from 1) replaced, and return its path."""
    lines = path_of(NUMBER).read_bytes().splitlines(keepends=True)
    lines[at - 1] = line
    path = folder / "changed.jsonl"
    path.write_bytes(b"".join(lines))
    return path


def only_complaint(result: ReplayResult) -> tuple[int | None, str]:
    """Assert that replay found exactly one malformed input, and return its line and reason."""
    assert (result.verdict, exit_code_of(result)) == ("malformed", 2)
    [complaint] = result.malformed
    assert "\n" not in complaint.text()
    assert complaint.text().startswith(complaint.file)
    return complaint.line, complaint.reason


def deep(depth: int) -> bytes:
    """A line of JSON lists, nested `depth` deep."""
    return b"[" * depth + b"]" * depth + b"\n"


@pytest.mark.parametrize(
    "line",
    [
        b"hello\n",
        b'{"n":1,\n',
        b'{"n":1} {"n":2}\n',
        b'{"n":1,"n":1}\n',
        b'{"n":1e999}\n',
        b'{"n":NaN}\n',
        b'{"n":-Infinity}\n',
        b'{"n":"\xff"}\n',
        b'{"n":' + b"9" * 5000 + b"}\n",
        deep(DEPTH + 1),
        deep(1_000_000),
        b'{"a":' * 100_000 + b"1" + b"}" * 100_000 + b"\n",
        b"[" * 100_000 + b"\n",
        deep(DEPTH),
        b"[]\n",
        b"{}\n",
        b'"\\ud800"\n',
    ],
)
def test_a_line_that_is_no_call_is_named(tmp_path: Path, line: bytes, golden) -> None:
    at, said = only_complaint(replay_paths([with_line(tmp_path, 3, line)]))

    assert at == 3
    golden("judge", said)


@pytest.mark.parametrize("field", ["n", "frontend", "call", "args", "reply", "effects", "state"])
def test_a_field_that_is_missing_is_named(tmp_path: Path, field: str) -> None:
    path = changed(tmp_path, NUMBER, 2, lambda line: line.pop(field))

    assert only_complaint(replay_paths([path])) == (4, f"{field} is missing")


@pytest.mark.parametrize(
    ("n", "change"),
    [
        (2, put("n", 5)),
        (2, put("n", 1.5)),
        (2, put("n", True)),
        (2, put("n", 1 << 200)),
        (2, put("n", -1)),
        (2, put("frontend", 1)),
        (2, put("call", "fly")),
        (2, put("args", [])),
        (2, put("args.wings", 2)),
        (3, put("args", {"topic": "t"})),
        (3, put("args.topic", 5)),
        (3, put("args.topic", "\ud800")),
        (3, put("args.records.0.key", 5)),
        (3, put("args.records.0.wings", 5)),
        (9, put("args.start_offset", {"x": "y"})),
        (10, put("args.roll.wings", 5)),
        (3, put("args.fault", {"fire": "hot"})),
        (3, put("args.fault", {"read": {"at": 1}})),
        (3, put("args.fault", {"read": {"when": 1}})),
        (3, put("args.fault", {"read": {"error": None}})),
        (3, put("args.fault", {"read": {"eof": {}}})),
        (3, put("args.fault", {"read": {"empty": False}})),
        (3, put("effects", {})),
        (3, put("effects.0", 5)),
        (3, put("effects.0", {})),
        (3, put("effects.0.kind", {})),
        (3, put("effects.1.reply", {"ok": "x"})),
        (3, put("state", [])),
        (3, put("state.offsets", "x")),
        (3, put("state.offsets.0.0", "t")),
        (3, put("state.segments.0.1", {})),
        (3, put("state.metadata", {})),
        (3, put("state.metadata.topics.t.state", "odd")),
        (3, put("state.journal", [["split_range"]])),
        (3, put("store.0.1.fence", [1])),
        (8, put("args.now", "soon")),
        (10, put("authority.ranges", None)),
        (3, put("frontend", "c")),
        (0, lambda line: line.pop("authority")),
        (0, lambda line: line.pop("store")),
        (0, put("args.placement_policy", 5)),
    ],
)
def test_a_field_of_another_shape_is_named(
    tmp_path: Path, n: int, change: Callable[[Line], object], golden
) -> None:
    """Each row damages one field of call `n`. The error must give that call's line."""
    at, said = only_complaint(replay_paths([changed(tmp_path, NUMBER, n, change)]))

    assert at == n + 2
    golden("judge", said)


@pytest.mark.parametrize(
    "change",
    [
        put("format", "malachi-trace/2"),
        lambda line: line.pop("format"),
        put("format", None),
        lambda line: line.pop("name"),
        lambda line: line.pop("options"),
        put("options", {}),
        put("options.mode", "telepathy"),
        put("options.mode", {}),
        put("options.wind", 1),
        put("options.vnodes", [["v0"]]),
        put("options.vnodes", [["v0", 1], [2, 3]]),
        put("options.vnodes", [["v", 1], ["v", 2]]),
        put("options.vnodes", [["v", 1 << 100]]),
        put("options.policies", {"p": 1}),
    ],
)
def test_a_header_of_another_shape_is_named(
    tmp_path: Path, change: Callable[[Line], object], golden
) -> None:
    at, said = only_complaint(replay_paths([changed(tmp_path, NUMBER, -1, change)]))

    assert at == 1
    golden("judge", said)


def test_a_line_that_breaks_off_is_named(tmp_path: Path, golden) -> None:
    whole = path_of(NUMBER).read_bytes()
    path = tmp_path / "torn.jsonl"
    path.write_bytes(whole[:-100])

    at, said = only_complaint(replay_paths([path]))

    assert at == whole.count(b"\n")
    golden("judge", said)


def test_a_line_of_100_mb_is_refused_in_the_memory_of_a_short_one(tmp_path: Path, golden) -> None:
    path = tmp_path / "huge.jsonl"
    with path.open("wb") as file:
        file.write(path_of(NUMBER).read_bytes().splitlines(keepends=True)[0] + b'{"n":"')
        file.truncate(100 * 2**20)
    tracemalloc.start()

    at, said = only_complaint(replay_paths([path]))
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()

    assert at == 2
    golden("judge", said, LINE_BYTES // 2**20)
    assert peak < 8 * LINE_BYTES


def test_brackets_in_strings_do_not_count_towards_the_nesting_limit() -> None:
    term = ["[" * 200, '"' + "[" * 200, ["\\", "]" * 100]]

    assert parse_line(json.dumps(term).encode()) == term


def test_the_work_for_an_unclosed_string_is_linear_in_its_escaped_quotes(monkeypatch) -> None:
    """A pattern for strings could begin at each quote, and fail only at the end of the line.

    `re` does not count its steps, so this counts the bytes that such failed attempts can read.
    """
    pattern = inputs.STRING
    bytes_read = []

    def counted_sub(replacement: bytes, text: bytes) -> bytes:
        unmatched = pattern.sub(lambda match: b" " * len(match[0]), text)
        failed_starts = [at for at, byte in enumerate(unmatched) if byte == ord('"')]
        bytes_read.append(len(text) + sum(len(text) - at for at in failed_starts))
        return pattern.sub(replacement, text)

    def refuse(escapes: int) -> None:
        with pytest.raises(UnreadableError, match="Unterminated string"):
            parse_line(b"[" + b"[1]," * DEPTH + b'"' + b'\\"' * escapes)

    monkeypatch.setattr(inputs, "STRING", SimpleNamespace(sub=counted_sub))

    few_lines, many_lines = lines_run(refuse, 500), lines_run(refuse, 2_000)

    few_bytes, many_bytes = bytes_read
    assert many_bytes <= 4 * few_bytes
    assert many_lines <= 4 * few_lines


@pytest.mark.slow
@settings(max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(data=st.data())
def test_whatever_bytes_a_recording_holds_replay_comes_to_a_verdict(
    tmp_path: Path, data: st.DataObject
) -> None:
    """Up to 40 bytes of a recording are replaced by up to 8 arbitrary ones."""
    whole = path_of(NUMBER).read_bytes()
    begin = data.draw(st.integers(0, len(whole)))
    end = data.draw(st.integers(begin, min(len(whole), begin + 40)))
    path = tmp_path / "torn.jsonl"
    path.write_bytes(whole[:begin] + data.draw(st.binary(max_size=8)) + whole[end:])

    result = replay_paths([path])

    assert result.files == 1
    assert len(result.malformed) <= 1
    assert result.calls == result.agree + result.unexplained


def test_an_empty_file_is_named(tmp_path: Path, golden) -> None:
    path = tmp_path / "empty.jsonl"
    path.touch()

    line, reason = only_complaint(replay_paths([path]))
    assert line == 1
    golden("judge", reason)


def test_a_header_without_calls_is_empty_and_not_as_expected(tmp_path: Path) -> None:
    result = replay_paths([written(tmp_path, lines_of(NUMBER)[:1])])

    assert (result.files, result.calls, result.verdict, exit_code_of(result)) == (1, 0, "empty", 5)


def test_a_path_that_is_missing_is_named(tmp_path: Path, golden) -> None:
    where, said = only_complaint(replay_paths([tmp_path / "nowhere.jsonl"]))

    assert where is None
    golden("judge", said)


def test_a_pipe_is_not_waited_for(tmp_path: Path, golden) -> None:
    path = tmp_path / "pipe.jsonl"
    os.mkfifo(path)

    line, reason = only_complaint(replay_paths([path]))
    assert line is None
    golden("judge", reason)


def test_unreadable_files_do_not_stop_the_replay_of_the_others(tmp_path: Path) -> None:
    # The bad file has a header and three good calls before its line 5.
    bad = with_line(tmp_path, 5, b"?\n")

    result = replay_paths([bad, GOOD, tmp_path / "nowhere.jsonl"])

    calls_of_good = len(lines_of("188")) - 1
    assert (result.files, result.calls, result.agree) == (3, calls_of_good + 3, calls_of_good + 3)
    assert [complaint.line for complaint in result.malformed] == [5, None]


def test_a_difference_decides_the_verdict_despite_an_unreadable_file(tmp_path: Path) -> None:
    path = changed(tmp_path, NUMBER, 3, put("reply", "eof"))

    result = replay_paths([path, tmp_path / "nowhere.jsonl"])

    assert (result.verdict, exit_code_of(result)) == ("differs", 1)
    assert len(result.malformed) == 1
