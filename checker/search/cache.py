"""The user's cache folder, which stores machine code, verdicts and proofs.

Whoever can write the machine code can run programs as this user. So a file that belongs to another
user is read only if the user named the folder explicitly. If the folder is unusable, commands still
work, but more slowly.
"""

import os
import stat
import time
from contextlib import suppress
from pathlib import Path

FOLDER_VARIABLE = "MALACHI_MODEL_CACHE"
MACHINE_CODE = "kernels-{}.txt"
"""The name of a file of machine code, given its hash."""
PART = ".part"
"""The suffix of a cache file that is still being written."""
STALE = 3600
"""The age, in seconds, after which a partly written file counts as abandoned."""
WRITTEN_BY_OTHERS = stat.S_IWGRP | stat.S_IWOTH


def configured_folder() -> Path | None:
    """Return the cache folder that the user set in the environment, or None."""
    chosen = os.environ.get(FOLDER_VARIABLE)
    return Path(chosen).absolute() if chosen else None


def cache_folder() -> Path:
    """Return the cache folder. Raises OSError if none is set and the user has no home folder."""
    named = configured_folder()
    if named is not None:
        return named
    base = os.environ.get("XDG_CACHE_HOME")
    try:
        return (Path(base) if base else Path.home() / ".cache") / "malachi-model"
    except RuntimeError as error:
        raise FileNotFoundError(
            f"no home folder is known: set {FOLDER_VARIABLE} to a cache folder"
        ) from error


def read_file(name: str) -> str | None:
    """Return the text of a cache file, or None if it is missing or cannot be trusted."""
    try:
        with (cache_folder() / name).open(encoding="utf-8") as file:
            is_trusted = configured_folder() is not None or is_private(os.fstat(file.fileno()))
            return file.read() if is_trusted else None
    except OSError, UnicodeDecodeError:
        return None


def has_machine_code() -> bool:
    """Return whether the cache has any machine code, even if it is for another version."""
    try:
        return any(cache_folder().glob(MACHINE_CODE.format("*")))
    except OSError:
        return False


def is_private(found: os.stat_result) -> bool:
    """Return whether a file belongs to this user and nobody else may write to it."""
    return found.st_uid == os.geteuid() and not found.st_mode & WRITTEN_BY_OTHERS


def write_file(name: str, text: str) -> None:
    """Write a cache file atomically, and clean up abandoned ones. Raises OSError on failure.

    The user's umask decides whether others may read the file.
    """
    path = cache_folder() / name
    path.parent.mkdir(parents=True, exist_ok=True)
    # Subfolders are not scanned. The one for verdicts is large, and its old files are deleted
    # separately, whether or not they were written completely.
    if path.parent == cache_folder():
        remove_abandoned_files(path.parent)
    temporary = path.with_name(f"{path.stem}-{os.urandom(8).hex()}{PART}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
        temporary.replace(path)
    except BaseException:
        with suppress(OSError):
            temporary.unlink()
        raise


def why_not_cached(error: OSError) -> str:
    """Return a message that says why a cache file could not be written, and what to do."""
    if error.strerror is None:
        # The error is not the system's: `cache_folder` raised it, with a complete message.
        return str(error)
    return f"{cache_folder()}: {error.strerror}; name another folder by {FOLDER_VARIABLE}"


def remove_abandoned_files(folder: Path) -> None:
    """Remove the partly written cache files that are older than `STALE` seconds."""
    for part in folder.glob(f"*{PART}"):
        with suppress(OSError):
            if part.stat().st_mtime < time.time() - STALE:
                part.unlink()
