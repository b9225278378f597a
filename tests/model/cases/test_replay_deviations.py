"""A known deviation explains what the broker does by its rule, in any recording, and no more.

A *deviation* is a listed way in which the real broker differs from the reference. Stored recordings
are named by number, and call n is `lines[n + 1]`, after the header. `put(path, value)(line)`
overwrites a nested value.
"""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.json_codecs.terms import MalformedError, fields, items
from malachi_model.checker.model.cases import deviations
from malachi_model.checker.model.cases.deviations import (
    Deviation,
    Deviations,
    known_deviations,
    parse_deviations,
)
from malachi_model.checker.model.cases.replaying import ReplayResult, replay_paths
from tests.support.cases.recordings import TRACES, exit_code_of, lines_of, path_of, put, written

KINDS = tuple(each for each in known_deviations().kinds if not each.seen_in)
"""The known deviations that occur in the stored recordings."""
BUDGET, RAISES = "random-019", "066"
"""In the first, a page has too many records. In the second, `active_roll` crashes on an active
segment (a head) without replicas. Recording 106 has a deviation in a consumer's read."""


def with_kinds(*kinds: Deviation) -> Deviations:
    """The table of known deviations, with only these entries."""
    return replace(known_deviations(), kinds=kinds)


def replayed(table: Deviations, *numbers: str) -> ReplayResult:
    """Replay the numbered recordings with this table of known deviations."""
    return replay_paths([path_of(number) for number in numbers], deviations=table)


def table_of(field: str) -> str:
    """The JSON of a valid table of deviations, with one field replaced or added."""
    table = {"implementation": '"x"', "recordings": "{}", "deviations": "[]"}
    fields = [f'"{key}": {value}' for key, value in table.items() if f'"{key}"' not in field]
    return f"{{{', '.join([field, *fields])}}}"


def kinds_of(*changes: dict[str, str], **change: str) -> str:
    """The JSON field "deviations", with a copy of a valid entry for each set of changes."""
    sound: dict[str, object] = {
        name: getattr(KINDS[0], name) for name in Deviation.__slots__ if getattr(KINDS[0], name)
    }
    return f'"deviations": {json.dumps([sound | one for one in changes or (change,)])}'


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("gone", KINDS, ids=lambda kind: kind.name)
def test_removing_any_kind_turns_replay_red(gone: Deviation) -> None:
    shown = {one.file for one in replay_paths([TRACES]).known if one.deviation == gone.name}
    rest = with_kinds(*(kind for kind in KINDS if kind != gone))

    result = replay_paths(shown, deviations=rest)

    assert (result.verdict, exit_code_of(result)) == ("differs", 1)
    assert {one.clause for one in result.differences} == {gone.clause}


@pytest.mark.parametrize("number", [BUDGET, RAISES, "106"])
def test_a_new_recording_of_a_later_version_agrees_at_once(tmp_path: Path, number: str) -> None:
    """A recording gets another file name and broker version.

    Its deviations are still recognised.
    """
    lines = lines_of(number)
    put("implementation", "malachi broker (production), 2031-01")(lines[0])

    result = replay_paths([written(tmp_path, lines, "new")])

    assert (result.verdict, result.unexplained) == ("agrees", 0)
    assert result.known_deviations == replayed(known_deviations(), number).known_deviations > 0


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    ("number", "place", "value"),
    [
        (RAISES, "reply", {"raise": "ArithmeticError"}),
        (RAISES, "state.unrecovered", [["t", 0]]),
        (BUDGET, "effects.0.request.offset", 77),
        (BUDGET, "effects.1.request.max", 9999),
        (BUDGET, "reply.ok.1", [0, 0]),
        (BUDGET, "reply.ok.0", []),
        ("106", "reply.ok.1", [0, 1]),
    ],
)
def test_a_call_that_is_wrong_in_another_way_too_is_unexplained(
    tmp_path: Path, number: str, place: str, value: object
) -> None:
    """The first call with a known deviation gets a second fault, which must not be excused."""
    n = replayed(known_deviations(), number).known[0].n
    lines = lines_of(number)
    put(place, value)(lines[n + 1])

    result = replay_paths([written(tmp_path, lines, path_of(number).stem)])

    assert n in {one.n for one in result.differences}


def test_a_crash_elsewhere_is_not_taken_for_that_of_a_head_without_replicas(
    tmp_path: Path,
) -> None:
    """One `active_roll` of the recording has a known crash.

    The same crash in another is reported.
    """
    lines = lines_of(RAISES)
    known = {one.n for one in replayed(known_deviations(), RAISES).known}
    other = next(
        line["n"] for line in lines[1:] if line["call"] == "active_roll" and line["n"] not in known
    )
    put("reply", {"raise": "FunctionClauseError"})(lines[other + 1])

    result = replay_paths([written(tmp_path, lines, path_of(RAISES).stem)])

    assert [one.n for one in result.differences] == [other]


def test_an_entry_of_another_rule_or_path_explains_nothing() -> None:
    """The entry for the crash of `active_roll` stops matching once its rule id or path is wrong."""
    (kind,) = (each for each in KINDS if each.call == "active_roll")

    for entry in (replace(kind, clause="ROL-23"), replace(kind, path="state")):
        assert replayed(with_kinds(entry), RAISES).unexplained == 1


def test_a_deviation_that_no_recording_shows_is_stale_once_all_are_judged(golden) -> None:
    """The table is made to list only recording 188, which has no deviation. So no entry is used."""
    stem = path_of("188").stem
    table = replace(known_deviations(), recordings={stem: known_deviations().recordings[stem]})

    result = replayed(table, "188")

    assert (result.verdict, result.unexplained) == ("differs", 0)
    assert [one.file for one in result.stale] == [kind.name for kind in KINDS]
    golden("judge", sorted({one.reason for one in result.stale}))


def test_an_entry_for_a_recording_that_was_not_replayed_is_not_stale() -> None:
    """Recording 188 has no deviation, but the table's other recordings might
    still use each entry.
    """
    result = replayed(known_deviations(), "188")

    assert (result.verdict, result.stale) == ("agrees", [])


@pytest.mark.parametrize("left", [0, 1, 5])
def test_a_known_recording_that_ends_at_an_earlier_line_is_malformed(
    tmp_path: Path, left: int, golden
) -> None:
    """The table knows each stored recording's length, so a copy with only
    `left` calls is refused.
    """
    lines = lines_of("066")

    result = replay_paths([written(tmp_path, lines[: left + 1], path_of("066").stem)])

    assert (result.verdict, exit_code_of(result), result.stale) == ("malformed", 2, [])
    [complaint] = result.malformed
    golden("judge", complaint.reason, left, len(lines) - 1)


def test_a_known_recording_that_is_longer_than_known_is_malformed(tmp_path: Path, golden) -> None:
    """A valid query is appended to a stored recording, whose number of calls the table knows."""
    lines = lines_of("066")
    calls = len(lines) - 1
    again = {**lines[-1], "n": calls, "call": "metadata", "args": {}, "effects": []}
    again["reply"] = again["state"]["metadata"]

    result = replay_paths([written(tmp_path, [*lines, again], path_of("066").stem)])

    [complaint] = result.malformed
    golden("judge", complaint.reason, calls + 1)


def test_known_deviations_do_not_apply_to_another_implementation(tmp_path: Path) -> None:
    """Recording 066 has one known crash. Under another broker's name, it is a plain difference."""
    lines = lines_of("066")
    put("implementation", "another broker")(lines[0])

    result = replay_paths([written(tmp_path, lines, path_of("066").stem)])

    assert (result.unexplained, result.stale) == (1, [])


@pytest.mark.parametrize(
    "document",
    [
        "",
        "no",
        "[]",
        "{}",
        '{"implementation": 1, "recordings": {}, "deviations": []}',
        table_of('"recordings": {"a": -1}'),
        table_of('"recordings": {"a": 1.5}'),
        table_of('"recordings": {"a": 1, "a": 1}'),
        table_of('"deviations": [{}]'),
        table_of('"more": 1'),
        table_of(kinds_of(name="")),
        table_of(kinds_of(reason=" ")),
        table_of(kinds_of(clause="ROL-nought")),
        table_of(kinds_of({}, {})),
        table_of(kinds_of(rule="so")),
    ],
)
def test_a_malformed_table_of_deviations_is_refused(document: str, golden) -> None:
    with golden.raises("judge", MalformedError):
        parse_deviations(document.encode())


def test_a_damaged_table_is_one_line_that_names_its_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], golden
) -> None:
    known_deviations.cache_clear()
    monkeypatch.setattr(deviations, "files", lambda _: tmp_path)

    codes = [run(["judge", str(path_of("066"))])]
    (tmp_path / "deviations.json").write_text("{")
    codes.append(run(["judge", str(path_of("066"))]))

    missing, damaged = capsys.readouterr().err.splitlines()
    assert codes == [2, 2]
    golden("judge", missing, tmp_path / "deviations.json")
    assert f"{tmp_path / 'deviations.json'}: not JSON: " in damaged


def test_a_report_is_one_object_of_json() -> None:
    """With an empty table of deviations, the one crash in recording 066 is a difference."""
    report = replayed(with_kinds(), "066").as_json()

    assert json.loads(json.dumps(report)) == report
    differs = fields(items(report["differences"], "differences", 1)[0], "the difference")
    assert (differs["path"], differs["clause"]) == ("reply", "ROL-24")
    assert {key: report[key] for key in ("files", "calls", "known_deviations", "unexplained")} == {
        "files": 1,
        "calls": len(lines_of("066")) - 1,
        "known_deviations": 0,
        "unexplained": 1,
    }
