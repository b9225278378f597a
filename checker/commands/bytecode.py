"""Byte code for the methods that `dataclasses` generates, kept in the cache folder.

Python compiles them at every start, and stores them in no `__pycache__`. With 200 classes that is a
third of a short command. Code is found by its whole source text, so it cannot be stale.
"""

import dataclasses
import marshal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any
from zlib import crc32

from malachi_model.checker.search.cache import read_file, write_file

FILE = f"dataclasses-{crc32(f'{sys.version} {sys.flags.optimize}'.encode()):08x}.txt"
MOST = 5_000
"""With more methods than this, the file begins anew."""


@contextmanager
def kept_bytecode() -> Iterator[None]:
    """Let `dataclasses` use the stored code, and store what is new when the block ends."""
    known = _stored()
    count = len(known)

    def run(source: str, *namespaces: dict[str, Any]) -> None:
        if source not in known:
            known[source] = marshal.dumps(compile(source, "<string>", "exec"))
        exec(marshal.loads(known[source]), *namespaces)  # noqa: S102, S302 - as `dataclasses` would

    vars(dataclasses)["exec"] = run
    try:
        yield
    finally:
        del vars(dataclasses)["exec"]
    if len(known) > count:
        text = marshal.dumps(known).hex()
        with suppress(OSError):
            write_file(FILE, f"{crc32(text.encode())}\n{text}")


def _stored() -> dict[str, bytes]:
    """The code of each source text; none where the file is missing or damaged."""
    check, _, text = (read_file(FILE) or "").partition("\n")
    if not text or check != str(crc32(text.encode())):
        return {}
    known: dict[str, bytes] = marshal.loads(bytes.fromhex(text))  # noqa: S302 - written above
    return known if len(known) <= MOST else {}
