"""What is replayed when a path is given, and what is kept when it is interrupted."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.cases import replaying
from malachi_model.checker.model.cases.recordings import find_recordings
from malachi_model.checker.model.cases.replaying import replay_call, replay_paths
from malachi_model.checker.model.cases.value_paths import path_text, with_stored_ids
from tests.support.cases.recordings import TRACES, exit_code_of, lines_of, path_of, put, written

RANDOM = TRACES / "random"
GOOD = path_of("188")


def copied(*paths: Path) -> None:
    """Copy a valid recording to each of these paths."""
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(GOOD, path)


def test_a_folder_that_cannot_be_read_is_named_and_the_rest_is_judged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    copied(tmp_path / "a.jsonl", tmp_path / "shut" / "b.jsonl", tmp_path / "u" / "c.jsonl")
    entries = Path.iterdir

    def iterdir(folder: Path) -> Iterator[Path]:
        if folder.name == "shut":
            raise PermissionError(13, "Permission denied")
        return entries(folder)

    monkeypatch.setattr(Path, "iterdir", iterdir)

    result = replay_paths([tmp_path])

    [complaint] = result.malformed
    assert complaint.text() == f"{tmp_path / 'shut'}: Permission denied"
    assert (result.files, result.verdict, exit_code_of(result)) == (2, "malformed", 2)


def test_links_to_folders_are_followed_and_no_folder_is_entered_twice(tmp_path: Path) -> None:
    copied(tmp_path / "far" / "a.jsonl", tmp_path / "near" / "b.jsonl")
    (tmp_path / "near" / "link").symlink_to(tmp_path / "far")
    (tmp_path / "far" / "back").symlink_to(tmp_path / "near")

    found = find_recordings(tmp_path / "near")

    assert found.files == [tmp_path / "near" / "b.jsonl", tmp_path / "near" / "link" / "a.jsonl"]
    assert (found.malformed, found.unselected) == ([], [])


def test_a_recording_that_is_a_link_to_itself_is_named(tmp_path: Path) -> None:
    copied(tmp_path / "a.jsonl")
    (tmp_path / "loop.jsonl").symlink_to(tmp_path / "loop.jsonl")

    result = replay_paths(tmp_path)

    [complaint] = result.malformed
    assert complaint.text() == f"{tmp_path / 'loop.jsonl'}: Too many levels of symbolic links"
    assert result.agree > 0


def test_a_folder_named_as_a_recording_is_a_folder(tmp_path: Path) -> None:
    copied(tmp_path / "d.jsonl" / "a.jsonl")

    for given in (tmp_path, tmp_path / "d.jsonl"):
        assert find_recordings(given).files == [tmp_path / "d.jsonl" / "a.jsonl"]


def test_a_file_counts_once_by_whatever_name_it_is_reached(tmp_path: Path) -> None:
    path = tmp_path / "a.jsonl"
    copied(path, tmp_path / "d" / "b.jsonl")
    (tmp_path / "c.jsonl").symlink_to(path)

    found = find_recordings([path, tmp_path / "d" / ".." / "a.jsonl", tmp_path / "c.jsonl"])

    assert found.files == [path]


def test_a_single_path_is_accepted_as_a_string_a_path_or_a_list() -> None:
    assert replay_paths(str(GOOD)) == replay_paths(GOOD) == replay_paths([GOOD])


@pytest.mark.parametrize("what", [b"a.jsonl", None, 7, [None], [b"a.jsonl"], ["a", 7]])
def test_an_argument_that_is_not_a_path_raises_a_type_error(what: object, golden) -> None:
    with golden.raises("judge", TypeError):
        replay_paths(what)


@pytest.mark.parametrize(
    "path",
    [
        "",
        "a\0b",
        "\ud800",
        "a" * 5000,
    ],
)
def test_a_path_that_no_file_can_have_is_named(path: str, golden) -> None:
    """The bad path is reported, and all calls of the good recording beside it still agree."""
    result = replay_paths([path, GOOD])

    (complaint,) = result.malformed
    golden("judge", complaint.text())
    assert (exit_code_of(result), result.agree) == (2, len(lines_of("188")) - 1)


def test_a_folder_without_recordings_is_named_and_nothing_is_selected(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    for paths in ([tmp_path], [GOOD, tmp_path]):
        assert replay_paths(paths).verdict == "empty"

    code = run(["judge", "--kind=recording", str(tmp_path)])

    assert code == 5
    golden("judge", capsys.readouterr().err, tmp_path)


def test_an_interrupt_between_files_keeps_what_was_judged() -> None:
    """Ctrl-C comes after the first two recordings, which have 171 calls together."""

    def interrupt(done: int, _: int) -> None:
        if done == 2:
            raise KeyboardInterrupt

    result = replay_paths([RANDOM], interrupt)

    assert (result.files, result.calls, result.agree + result.known_deviations) == (2, 171, 171)
    assert (result.interrupted, result.verdict, exit_code_of(result)) == (True, "unfinished", 4)
    assert result.as_json()["interrupted"] is True


def test_an_interrupt_within_a_file_keeps_its_calls_and_finds_no_entry_stale(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Ctrl-C comes in the fourth call of recording 066, before the known deviation that it shows.

    The entry for that deviation must not be reported as unused (stale).
    """
    turns = iter([replay_call, replay_call, replay_call])

    def interrupted(*args: object) -> object:
        for real in turns:
            return real(*args)
        raise KeyboardInterrupt

    monkeypatch.setattr(replaying, "replay_call", interrupted)

    result = replay_paths([path_of("066")])

    assert (result.files, result.calls, result.stale) == (1, 3, [])
    assert result.verdict == "unfinished"


def test_a_difference_decides_the_verdict_despite_an_interrupt(tmp_path: Path) -> None:
    """The first call gets a wrong reply, and Ctrl-C comes at the end of the file."""
    lines = lines_of("189")
    put("reply", 7)(lines[1])

    def interrupt(*_: int) -> None:
        raise KeyboardInterrupt

    result = replay_paths([written(tmp_path, lines)], interrupt)

    assert (result.interrupted, result.verdict, exit_code_of(result)) == (True, "differs", 1)


@pytest.mark.parametrize(
    ("stored", "printed"),
    [
        ("state.offsets[t.0]", "state.offsets[t/r0]"),
        ("store[t.0.1].keys[2]", "store[t/r0/s1].keys[2]"),
        ("state.segments[t.5.0].bytes", "state.segments[t.5/r0].bytes"),
        ("authority.segments[t.5.0].length", "authority.segments[t/r5/s0].length"),
        ("authority.committed_offsets[g.t.5]", "authority.committed_offsets[g.t.5]"),
    ],
)
def test_a_printed_path_names_ids_as_reports_do_and_can_be_copied_into_a_case(stored, printed):
    assert path_text(stored) == printed
    assert with_stored_ids(printed) == stored
