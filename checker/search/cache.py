"""Files that spare work: machine code, verdicts and proofs, in a folder of the user's.

A file of another user is read only from a folder that the user named: whoever writes machine code
for somebody runs programs in that one's name. A folder that cannot be used costs time and nothing
else.
"""

import os
import stat
import time
from contextlib import suppress
from pathlib import Path

FOLDER_VARIABLE = "MALACHI_MODEL_CACHE"
PART = ".part"
"""The end of the name of a file that is still being written."""
STALE = 3600
"""Seconds after which such a file is thought to be left behind by a process that was ended."""
WRITTEN_BY_OTHERS = stat.S_IWGRP | stat.S_IWOTH


def named_folder() -> Path | None:
    """Answer the folder that the user named for such files, if any."""
    chosen = os.environ.get(FOLDER_VARIABLE)
    return Path(chosen).absolute() if chosen else None


def cache_folder() -> Path:
    """Answer where such files lie. OSError where the user has no folder."""
    named = named_folder()
    if named is not None:
        return named
    base = os.environ.get("XDG_CACHE_HOME")
    try:
        return (Path(base) if base else Path.home() / ".cache") / "malachi-model"
    except RuntimeError as error:
        raise FileNotFoundError(
            f"no home folder is known: name a folder by {FOLDER_VARIABLE}"
        ) from error


def read_file(name: str) -> str | None:
    """Answer the text of a file; None where there is none that may be trusted."""
    try:
        with (cache_folder() / name).open(encoding="utf-8") as file:
            is_trusted = named_folder() is not None or is_own(os.fstat(file.fileno()))
            return file.read() if is_trusted else None
    except (OSError, UnicodeDecodeError):
        return None


def is_own(found: os.stat_result) -> bool:
    """Answer whether nobody but this user can have written a file."""
    return found.st_uid == os.geteuid() and not found.st_mode & WRITTEN_BY_OTHERS


def write_file(name: str, text: str) -> None:
    """Write a file in one move, so that nobody ever reads half of it; OSError where that fails.

    Others may read it, as far as the user's mask for new files lets them.
    """
    from tempfile import mkstemp  # noqa: PLC0415 - slow to import, and most commands only read

    path = cache_folder() / name
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.parent == cache_folder():  # the folder of verdicts is large, and is pruned by age
        remove_stale(path.parent)
    number, part = mkstemp(PART, f"{path.stem}-", path.parent)
    try:
        with os.fdopen(number, "w", encoding="utf-8") as file:
            file.write(text)
        Path(part).chmod(0o644 & ~mask_of_new_files())
        Path(part).replace(path)
    except BaseException:
        with suppress(OSError):
            Path(part).unlink()
        raise


def why_not_kept(error: OSError) -> str:
    """Say why a file could not be written, and what helps."""
    if error.strerror is None:
        return str(error)
    return f"{cache_folder()}: {error.strerror}; name another folder by {FOLDER_VARIABLE}"


def remove_stale(folder: Path) -> None:
    """Remove what processes that were ended left half written."""
    for part in folder.glob(f"*{PART}"):
        with suppress(OSError):
            if part.stat().st_mtime < time.time() - STALE:
                part.unlink()


def mask_of_new_files() -> int:
    """Answer which rights new files do not get."""
    mask = os.umask(0o077)
    os.umask(mask)
    return mask
