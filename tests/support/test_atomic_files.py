"""A file that is rewritten has its old content or its new one, whatever goes wrong."""

import errno
import os
import resource
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import replace_file, save_case_file, write_file


@contextmanager
def full_disk():
    """A limit on the size of files stands in for a full disk."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


@pytest.fixture(params=["ordinary", "mounted"])
def file(request, tmp_path, monkeypatch):
    """An existing file. A "mounted" one, as in a container, cannot be replaced by a rename."""

    def refuse_rename(*_):
        raise OSError(errno.EBUSY, "Device or resource busy")

    if request.param == "mounted":
        monkeypatch.setattr(Path, "replace", refuse_rename)
    path = tmp_path / "mine.toml"
    path.write_text("mine")
    return path


def test_a_full_disk_leaves_the_old_content_and_no_draft(file):
    with pytest.raises(CommandError, match=r"mine\.toml cannot be written"), full_disk():
        write_file(file, "x" * 1_000)

    assert file.read_text() == "mine"
    assert list(file.parent.iterdir()) == [file]


@pytest.mark.parametrize("text", ["", "new", "a longer text"])
def test_a_rewritten_file_keeps_its_permissions_and_its_links(file, text):
    file.chmod(0o640)
    link = file.with_name("link")
    link.symlink_to(file)

    write_file(link, text)

    assert link.is_symlink()
    assert file.read_text() == text
    assert file.stat().st_mode & 0o777 == 0o640


def test_a_descriptor_that_leads_to_a_file_stays_connected_to_it(tmp_path):
    path = tmp_path / "log"
    with path.open("w") as redirected:
        write_file(Path(f"/dev/fd/{redirected.fileno()}"), "report")

        assert os.fstat(redirected.fileno()).st_ino == path.stat().st_ino
    assert path.read_text() == "report"


def test_concurrent_changes_under_the_lock_are_all_kept(file):
    def append(number):
        with locked(file):
            write_file(file, f"{file.read_text()} {number}")

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(append, range(20)))

    assert set(file.read_text().split()) == {"mine", *map(str, range(20))}


@pytest.mark.parametrize(
    "save",
    [
        lambda folder, text: replace_file(folder / "run.toml", text),
        lambda folder, text: save_case_file(folder, "run", text),
    ],
    ids=["with backups", "with new names"],
)
def test_runs_that_are_saved_at_once_under_one_name_are_all_kept(save, tmp_path):
    folder, texts = tmp_path / "saved", {str(number) for number in range(20)}

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda text: save(folder, text), texts))

    assert {path.read_text() for path in folder.iterdir()} == texts
