"""Replay of a real broker's recordings: each call matches the reference or a known deviation.

A *deviation* is a listed way in which the real broker differs from the reference. An entry of that
table is *stale* if no recording shows it.
"""

from pathlib import Path

import pytest

from malachi_model.checker.model.cases.deviations import Deviations, known_deviations
from malachi_model.checker.model.cases.replaying import ReplayResult, replay_paths
from malachi_model.spec.clauses import clause_of
from tests.support.cases.recordings import exit_code_of

TRACES = Path(__file__).parents[2] / "data" / "traces"
PAGE = Path(__file__).parents[3] / "docs/reference/compared.md"
NOTHING_KNOWN = Deviations("", {}, ())
MOST_KINDS = 12


@pytest.fixture(scope="module")
def whole() -> ReplayResult:
    """The result of replaying all stored recordings."""
    return replay_paths([TRACES])


@pytest.mark.slow
def test_every_recorded_call_agrees_or_is_a_known_deviation(whole: ReplayResult) -> None:
    assert (whole.unexplained, whole.stale, whole.malformed) == (0, [], [])
    assert (whole.files, whole.calls) == (202, 6945)
    assert (whole.agree, whole.known_deviations) == (6884, 61)
    assert (whole.verdict, exit_code_of(whole)) == ("agrees", 0)
    assert f"{whole.agree:,} of {whole.calls:,} recorded calls agree" in PAGE.read_text("utf-8")


@pytest.mark.slow
def test_a_known_deviation_is_unexplained_without_the_table(whole: ReplayResult) -> None:
    known = sorted((one.file, one.n, one.clause) for one in whole.known)

    bare = replay_paths({one.file for one in whole.known}, deviations=NOTHING_KNOWN)

    assert sorted((one.file, one.n, one.clause) for one in bare.differences) == known


def test_the_table_of_deviations_is_small_and_gives_reasons() -> None:
    table = known_deviations()

    assert len(table.kinds) <= MOST_KINDS
    for kind in table.kinds:
        assert clause_of(kind.clause).id == kind.clause
        assert len(kind.reason) > len(kind.name)


def test_the_table_knows_how_many_calls_each_recording_has() -> None:
    calls = {path.stem: path.read_bytes().count(b"\n") - 1 for path in TRACES.rglob("*.jsonl")}

    assert dict(known_deviations().recordings) == calls


def test_a_file_alone_is_judged_as_it_is_in_its_folder() -> None:
    """The recording random-019 shows one known deviation: a page that exceeds its budget."""
    one = replay_paths([TRACES / "random" / "random-019.jsonl"])

    assert (one.files, one.unexplained, one.verdict) == (1, 0, "agrees")
    assert {known.deviation for known in one.known} == {"whole-budget-for-every-read"}


def test_a_file_given_twice_counts_once() -> None:
    path = TRACES / "random" / "random-001.jsonl"

    assert replay_paths([path, path]) == replay_paths([path])


def test_progress_tells_the_files_done_and_the_files_in_all() -> None:
    told: list[tuple[int, int]] = []
    paths = sorted((TRACES / "random").glob("random-00[12].jsonl"))

    replay_paths(paths, progress=lambda done, files: told.append((done, files)))

    assert told == [(1, 2), (2, 2)]
