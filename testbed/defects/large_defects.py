"""Defects that show only with large numbers, as edits of the reference's source."""

import tomllib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from inspect import getsource
from types import CodeType

from malachi_model.checker.prove.repaired.proof import functions_of_reference
from malachi_model.checker.versions.patching import Patch, patched
from testbed.checkouts import ROOT

DEFECTS = tomllib.loads((ROOT / "tests/data/large_defects.toml").read_text("utf-8"))["defect"]
BY_FUNCTION = {each["function"]: each for each in DEFECTS}


def source_edit(defect: Mapping[str, str], large: int = 10**9) -> dict[str, str]:
    """Return the file of a defect's function, and the function's `old` and `new` source."""
    old = getsource(functions_of_reference()[defect["function"]])
    assert old.count(defect["old"]) == 1, f"{defect['function']} no longer has that text once"
    new = old.replace(defect["old"], defect["new"].replace("LARGE", str(large)))
    module, _, _ = defect["function"].partition(".")
    return {"name": defect["function"], "file": f"reference/{module}.py", "old": old, "new": new}


def edited_code(defect: Mapping[str, str], large: int = 10**9) -> CodeType:
    """Return the code of a defect's function after its edit."""
    function = functions_of_reference()[defect["function"]]
    made = dict(function.__globals__)
    exec(source_edit(defect, large)["new"], made)  # noqa: S102 - the reference's own source
    code: CodeType = made[function.__name__].__code__
    return code


@contextmanager
def seeded(defect: Mapping[str, str], large: int = 10**9) -> Iterator[None]:
    """Let the reference have a defect, until the block ends."""
    function = functions_of_reference()[defect["function"]]
    with patched([Patch(function, "__code__", edited_code(defect, large))]):
        yield
