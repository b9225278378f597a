"""Notices byte code that Python would take for that of a source, although the source has changed.

Python compares only a file's size and the second of its modification. Both stay the same after
`cp -p` of a variant, or after two quick edits by a script. The time of a file's last status change
(`st_ctime`) cannot be set back, so it shows those edits too.
"""

from importlib.machinery import SourceFileLoader
from importlib.util import cache_from_source
from pathlib import Path


def has_stale_byte_code(source: Path) -> bool:
    """Return whether a plain import of a file would run other code than the file has."""
    if not is_newer_than_byte_code(source):
        return False
    loader = SourceFileLoader(source.stem, str(source))
    return loader.get_code(source.stem) != loader.source_to_code(source.read_bytes(), str(source))


def is_newer_than_byte_code(source: Path) -> bool:
    """Return whether a file has byte code, and was touched after that was written."""
    try:
        return source.stat().st_ctime_ns >= Path(cache_from_source(source)).stat().st_mtime_ns
    except OSError:
        return False
