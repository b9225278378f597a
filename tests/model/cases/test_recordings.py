"""Recordings as files: whole or cut off, in any spelling, and as their schema says.

`lines_of(number)` loads a stored recording: a header, and then one line for each call.
`written(folder, lines)` saves such lines, and returns the path.
"""

import json
import re
from pathlib import Path
from random import Random
from typing import Any

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.cases.case_files import load_case
from malachi_model.checker.model.cases.exporting import export_case
from malachi_model.checker.model.cases.machine import CALLS
from malachi_model.checker.model.cases.replaying import replay_paths
from malachi_model.checker.support.exits import Exit
from tests.support.cases.recordings import Line, exit_code_of, lines_of, path_of, written
from tests.support.outputs.schemas import validator

CASE = Path(__file__).parents[2] / "data" / "cases" / "calls" / "other-offset-is-adopted.toml"
SCHEMA = validator("recording")
NUMBER = "189"
"""A valid recording without a footer, in which two frontends fill and seal one segment."""


@pytest.fixture(scope="module")
def recording() -> bytes:
    """A recording that ends in a footer."""
    return (export_case(load_case(CASE)).calls or "").encode()


def put(folder: Path, content: bytes) -> str:
    """Write a recording with this content, and return its path."""
    path = folder / "it.jsonl"
    path.write_bytes(content)
    return str(path)


def test_a_whole_recording_agrees_without_a_warning(
    tmp_path: Path, recording: bytes, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["judge", put(tmp_path, recording)]) == Exit.OK
    assert capsys.readouterr().err == ""


def test_a_recording_that_was_cut_off_anywhere_never_passes(
    tmp_path: Path, recording: bytes, golden
) -> None:
    """Cut after each line, and at 60 random bytes. All cuts after a line get the same message."""
    ends = [at + 1 for at, byte in enumerate(recording[:-1]) if byte == ord("\n")]
    anywhere = Random(1).sample(range(len(recording) - 1), 60)

    results = {end: replay_paths(put(tmp_path, recording[:end])) for end in (*ends, *anywhere)}

    assert {result.verdict for result in results.values()} == {"malformed"}
    reasons = {results[end].malformed[0].reason for end in ends}
    (reason,) = reasons
    golden("judge", reason)


def test_a_recording_without_a_footer_agrees_with_a_warning(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    path = written(tmp_path, lines_of(NUMBER)[:4])

    assert run(["judge", str(path)]) == Exit.OK

    told = capsys.readouterr()
    assert "replayed 1 file, 3 calls" in told.out
    golden("judge", told.err, path)


def test_of_many_recordings_without_a_footer_some_are_named(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """Of nine such files, five are named, and a sixth line counts the rest."""
    for number in range(9):
        written(tmp_path, lines_of(NUMBER)[:2], f"r{number}")

    assert run(["judge", str(tmp_path)]) == Exit.OK

    *_, last = warnings = capsys.readouterr().err.splitlines()
    assert len(warnings) == 6
    golden("judge", last)


@pytest.mark.parametrize(
    "last",
    [
        [{"footer": {"calls": 2}}],
        [{"footer": {"calls": 3}}, {"n": 4}],
        [{"footer": 3}],
        [{"footer": {}}],
    ],
)
def test_a_footer_that_is_wrong_is_named(tmp_path: Path, last: list[Line], golden) -> None:
    """After three calls, the footer has a wrong count, is not the last line, or has no count."""
    result = replay_paths(written(tmp_path, [*lines_of(NUMBER)[:4], *last]))

    (complaint,) = result.malformed
    golden("judge", complaint.reason)


@pytest.mark.parametrize(
    "change",
    [
        lambda text: text.encode("utf-8-sig"),
        lambda text: text.replace("\n", "\r\n").encode("utf-16"),
        lambda text: text.replace("\n", "\n\n").encode(),
        lambda text: text.removesuffix("\n").encode(),
    ],
    ids=["byte order mark", "Windows PowerShell", "blank lines", "no last line end"],
)
def test_a_recording_in_another_spelling_agrees(
    tmp_path: Path, recording: bytes, change: Any
) -> None:
    """Every line but the header and the footer counts as a call, in each encoding."""
    result = replay_paths(put(tmp_path, change(recording.decode())))

    assert (result.verdict, result.calls) == ("agrees", recording.count(b"\n") - 2)


def test_fields_that_the_format_does_not_have_are_passed_over(tmp_path: Path) -> None:
    lines = [{**line, "at": 17.5, "host": {"name": "b1"}} for line in lines_of(NUMBER)]

    result = replay_paths(written(tmp_path, lines))

    assert (result.verdict, result.agree) == ("agrees", len(lines) - 1)
    assert all(map(SCHEMA.is_valid, lines))


def in_memory(command: Line) -> list[Line]:
    """A topic is created in the mode memory, and no answer comes; then the view is read anew."""
    nothing = {"topics": {}, "ranges": [], "segments": [], "committed_offsets": []}
    there = {
        "topics": {
            "t": {"keyspace_size": 2, "state": "active", "next_range_seq": 1, "policy": None}
        },
        "ranges": [
            [["t", 0], {"key_start": 0, "key_end": 2, "state": "active", "parents": []}],
        ],
        "segments": [],
        "committed_offsets": [],
    }
    plane = there if command.get("applied") else nothing
    kept = ("offsets", "segments", "segment_seq", "rolling", "fencing", "unrecovered")
    state = {**{name: [] for name in kept}, "journal": None, "metadata": nothing}
    effect = {
        "kind": "command",
        "request": ["create_topic", "t", 1],
        "reply": {"error": "timeout"},
    }
    asked = {"name": "t", "bits": 1, "fault": {"command": command}}
    calls = [
        ("open", {"brokers": ["p"]}, "ok", [], state),
        ("create_topic", asked, {"error": "timeout"}, [effect], state),
        ("refresh", {}, {"replayed": []}, [], {**state, "metadata": plane}),
    ]
    lines: list[Line] = [
        {
            "format": "malachi-trace/1",
            "name": "lost",
            "implementation": "it",
            "options": {"mode": "memory"},
        }
    ]
    for n, (call, args, reply, effects, held) in enumerate(calls):
        line = {"n": n, "frontend": "a", "call": call, "args": args, "reply": reply}
        lines.append({**line, "effects": effects, "state": held})
    lines[1] |= {"authority": nothing, "store": []}
    lines[2] |= {"authority": plane}
    return lines


@pytest.mark.parametrize("applied", [True, False])
def test_in_memory_a_command_whose_answer_was_lost_changes_the_recorded_control_plane(
    tmp_path: Path, applied: bool
) -> None:
    """`create_topic` times out. The next refresh must show the topic only if it was applied."""
    lines = in_memory({"error": "timeout", "applied": applied})

    result = replay_paths(written(tmp_path, lines))

    assert (result.verdict, result.agree) == ("agrees", 3)


@pytest.mark.slow
def test_the_schema_takes_every_kind_of_line_that_was_recorded() -> None:
    """Validate one stored line for each pair of a call and the first characters of its reply."""
    shown: dict[str, Line] = {}
    for path in sorted(path_of("188").parent.parent.rglob("*.jsonl")):
        for text in path.read_text("utf-8").splitlines():
            line = json.loads(text)
            kind = line.get("call", "header"), json.dumps(line.get("reply"))[:9]
            shown.setdefault(str(kind), line)

    assert len(shown) > 100
    assert [error.message for line in shown.values() for error in SCHEMA.iter_errors(line)] == []


def places(term: Any, way: tuple = ()) -> list[tuple]:
    """The path of every node in a JSON value, as a tuple of keys and indices."""
    if not isinstance(term, dict | list):
        return [way]
    inner = term.items() if isinstance(term, dict) else enumerate(term)
    return [way, *(place for key, one in inner for place in places(one, (*way, key)))]


@pytest.mark.slow
def test_a_recording_that_violates_the_schema_never_passes_replay(tmp_path: Path) -> None:
    """Delete or overwrite a random value in a stored recording, 150 times.

    Whenever the schema rejects the line, replay must exit with 1 (differs) or 2 (malformed).
    """
    random, refused = Random(7), 0
    for _ in range(150):
        lines = lines_of(random.choice(["188", NUMBER, "016", "random-010"]))[:30]
        at = random.randrange(1, len(lines))
        *way, last = random.choice([place for place in places(lines[at]) if place])
        here = lines[at]
        for key in way:
            here = here[key]
        if isinstance(here, dict) and random.random() < 0.3:
            del here[last]
        else:
            here[last] = random.choice([None, -1, 7, "odd", [], {}, ["t", 0], {"odd": 1}])
        if not SCHEMA.is_valid(lines[at]):
            refused += 1
            assert exit_code_of(replay_paths(written(tmp_path, lines[: at + 1]))) in {1, 2}

    assert refused > 70


def test_the_manual_lists_every_call_with_its_arguments() -> None:
    """In the manual's two tables, the optional arguments of a call are in parentheses."""
    page = (Path(__file__).parents[3] / "docs" / "reference" / "calls.md").read_text("utf-8")
    inner, _, outer = page.partition("\n## Calls around the frontend\n")
    rows = [
        *re.findall(r"^\| `(\w+)` \| \w+ \| ([^|]*) \|(?!.*not in files)", inner, re.MULTILINE),
        *re.findall(r"^\| `(\w+)` \| ([^|]*) \|", outer, re.MULTILINE),
    ]

    listed = {}
    for call, arguments in rows:
        required, _, optional = arguments.rpartition("in files:")[2].partition("(")
        listed[call] = [set(re.findall(r"`(\w+)`", each)) for each in (required, optional)]

    assert listed == {
        name: [entry.required, entry.known - entry.required - {"fault"}]
        for name, entry in CALLS.items()
    }
