"""Replaces the site in a folder, and leaves every other file there as it is."""

from contextlib import suppress
from pathlib import Path
from shutil import copyfile

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import write_file

LIST = ".malachi-model-files"
"""The file that lists what the last run wrote, one path a line."""


def replace_site(folder: Path, made: Path) -> None:
    """Copy the site in `made` to `folder`, and remove the files that only an earlier site had.

    Raises CommandError, before anything changes, if a file of someone else has a page's name.
    """
    new = {each.relative_to(made).as_posix() for each in made.rglob("*") if each.is_file()}
    try:
        folder.mkdir(parents=True, exist_ok=True)
        old = _earlier_files(folder, new)
        if foreign := sorted(each for each in new - old if (folder / each).exists()):
            raise CommandError(f"{folder / foreign[0]} was not written by `site`: move it away")
        _write_list(folder, old | new)  # so that the run after an interrupted one knows these files
        for each in sorted(new):
            (folder / each).parent.mkdir(parents=True, exist_ok=True)
            (folder / each).unlink(missing_ok=True)
            copyfile(made / each, folder / each)
        for each in old - new:
            (folder / each).unlink()
            with suppress(OSError):
                (folder / each).parent.rmdir()
        _write_list(folder, new)
    except OSError as error:
        raise CommandError(
            f"{error.filename or folder} cannot be written: {error.strerror}"
        ) from None


def _earlier_files(folder: Path, new: set[str]) -> set[str]:
    """Return the files that the last build listed, or without a list, those named in `new`."""
    present = {each.relative_to(folder).as_posix() for each in folder.rglob("*") if each.is_file()}
    if LIST not in present:
        return present & new
    return present & set((folder / LIST).read_text("utf-8", "replace").splitlines())


def _write_list(folder: Path, names: set[str]) -> None:
    """Write the list of the site's files, by which the next build knows them."""
    write_file(folder / LIST, "".join(f"{each}\n" for each in sorted(names)))
