"""Finds the fields of a frontend that no rule reads, such as one for a dashboard.

Such a field cannot change what a frontend does. Proofs and generated scenarios leave it out.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import MISSING, fields
from importlib.resources import files
from typing import Any

from malachi_model.reference.frontend import Frontend

READING = re.compile(r"""[."']\w+|\bcase [^:]*:""")
"""Matches whatever may read a field: an attribute, a string, or the pattern of a `case`."""


def names_read(source: str) -> set[str]:
    """Return a superset of the field names that a piece of Python source reads."""
    return set(re.findall(r"\w+", " ".join(READING.findall(source))))


_FILES = [each for each in files("malachi_model.reference").iterdir() if each.name.endswith(".py")]
_READ = names_read("\n".join(each.read_text("utf-8-sig") for each in _FILES))
UNREAD: Mapping[str, Any] = {
    each.name: each.default if each.default_factory is MISSING else each.default_factory()
    for each in fields(Frontend)
    if each.name not in _READ
}
"""The default of each field of `Frontend` that nothing in `reference/` reads, by its name."""
assert "view" not in UNREAD, "the source of the reference is installed"


def unread_field_lines() -> Iterator[str]:
    """Yield a warning for each `Frontend` field that adds states although no rule reads it."""
    for name in (each.name for each in fields(Frontend) if each.name in UNREAD and each.compare):
        yield f"No rule reads Frontend.{name}: it only adds states. Try field(compare=False)."
