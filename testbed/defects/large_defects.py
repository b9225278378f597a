"""Defects that show only with large numbers, as edits of the reference's source."""

import tomllib
from contextlib import contextmanager
from inspect import getsource

from malachi_model.checker.prove.durability.proof import functions_of_reference
from testbed.checkouts import ROOT

DEFECTS = tomllib.loads((ROOT / "tests/data/large_defects.toml").read_text("utf-8"))["defect"]
BY_FUNCTION = {each["function"]: each for each in DEFECTS}


def edited_code(defect, large=10**9):
    """Return the code of a defect's function after its edit."""
    function = functions_of_reference()[defect["function"]]
    source = getsource(function)
    assert source.count(defect["old"]) == 1, f"{defect['function']} no longer has that text once"
    source = source.replace(defect["old"], defect["new"].replace("LARGE", str(large)))
    made = dict(function.__globals__)
    exec(source, made)  # noqa: S102 - the reference's own source
    return made[function.__name__].__code__


@contextmanager
def seeded(defect, large=10**9):
    """Let the reference have a defect, until the block ends."""
    function = functions_of_reference()[defect["function"]]
    code, function.__code__ = function.__code__, edited_code(defect, large)
    try:
        yield
    finally:
        function.__code__ = code
