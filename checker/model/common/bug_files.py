"""Reads the files of the known bugs, one for each bug. This loads no model.

`checker/model/malachi/bugs/known/README.md` explains their fields.
"""

from collections.abc import Mapping
from functools import cache
from typing import Any

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.support.inputs import UnreadableError, read_toml
from malachi_model.checker.support.wording import DataFileError

FOLDER = "checker/model/malachi/bugs/known"


@cache
def bug_files() -> Mapping[str, Mapping[str, Any]]:
    """Return the content of each file by its bug's name. Malachi's worst bug comes first."""
    files = {}
    for path in sorted((INSTALLED / FOLDER).glob("*.toml")):
        try:
            files[path.stem] = read_toml(path)
        except UnreadableError as error:
            raise DataFileError(error.with_location(path)) from None
    return dict(sorted(files.items(), key=lambda file: file[1].get("rank", float("inf"))))
