"""Cache files: which ones are trusted, and how they are written."""

import os
import pwd
import stat
from pathlib import Path

import pytest

from malachi_model.checker.search import cache
from malachi_model.checker.search.cache import FOLDER_VARIABLE, cache_folder, read_file, write_file


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Move the user's default cache folder into a temporary one, and return it."""
    monkeypatch.delenv(FOLDER_VARIABLE, raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return tmp_path / "malachi-model"


def test_a_file_that_was_written_is_read_and_no_other_is_left(own_folder: Path) -> None:
    write_file("code.json", "one")
    write_file("code.json", "two")

    assert read_file("code.json") == "two"
    assert [each.name for each in own_folder.iterdir()] == ["code.json"]


def test_others_may_read_a_file_as_far_as_the_mask_for_new_files_lets_them(
    own_folder: Path,
) -> None:
    before = os.umask(0o022)
    try:
        write_file("open.json", "")
        os.umask(0o077)
        write_file("closed.json", "")
    finally:
        os.umask(before)

    modes = {each.name: stat.S_IMODE(each.stat().st_mode) for each in own_folder.iterdir()}
    assert modes == {"open.json": 0o644, "closed.json": 0o600}


def test_a_file_that_somebody_else_can_have_written_is_read_only_from_a_named_folder(
    own_folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In the default folder, files that are world-writable or have another owner are ignored.

    In a folder that the user has chosen explicitly, both are trusted.
    """
    write_file("mine.json", "mine")
    write_file("anybodys.json", "anybody's")
    (own_folder / "anybodys.json").chmod(0o666)
    assert (read_file("mine.json"), read_file("anybodys.json")) == ("mine", None)

    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    assert read_file("mine.json") is None

    monkeypatch.setenv(FOLDER_VARIABLE, str(own_folder))
    assert (read_file("mine.json"), read_file("anybodys.json")) == ("mine", "anybody's")


def test_nothing_half_written_is_left_behind(
    own_folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A write is interrupted just before its rename, and removes its temporary file.

    It also removes an old partial file, but keeps a fresh one, which another process may be
    writing.
    """
    own_folder.mkdir()
    old, fresh = own_folder / f"a{cache.PART}", own_folder / f"b{cache.PART}"
    for part in (old, fresh):
        part.write_text("half")
    os.utime(old, (0, 0))

    def interrupted(_path: Path, _target: Path) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(Path, "replace", interrupted)
    with pytest.raises(KeyboardInterrupt):
        write_file("code.json", "whole")

    assert list(own_folder.iterdir()) == [fresh]


def test_a_user_without_a_home_folder_has_no_cache(monkeypatch: pytest.MonkeyPatch, golden) -> None:
    def unknown(_user: int) -> None:
        raise KeyError

    monkeypatch.delenv("XDG_CACHE_HOME")
    monkeypatch.delenv("HOME", raising=False)
    monkeypatch.setattr(pwd, "getpwuid", unknown)

    assert read_file("code.json") is None
    with golden.raises("check", OSError):
        write_file("code.json", "")
    with golden.raises("check", OSError):
        cache_folder()
