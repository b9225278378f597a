"""One loader finds what a user's files mean, and names what it leaves out."""

from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

import malachi_model
from malachi_model.checker.support.exits import Exit
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

ONE = "machine:produce=1"
TRUE = "def few(state):\n    return state.produced < 5\n"
FALSE = "def none(state):\n    return not state.acknowledged\n"
AT_MOST = "def _at_most(count):\n    return lambda state: len(state.acknowledged) <= count\n"
PASSING_ON = (
    "def _logged(f):\n    def wrapper(*args):\n        return f(*args)\n    return wrapper\n"
)


@pytest.mark.parametrize(
    "line",
    [
        "from limits import MOST",
        "import limits; MOST = limits.MOST",
        "from .limits import MOST",
        "from . import limits; MOST = limits.MOST",
        "from inner.deep import MOST",
        "import inner.deep; MOST = inner.deep.MOST",
        "MOST = __import__('importlib').import_module('limits').MOST",
    ],
)
def test_files_in_two_folders_get_their_own_neighbours(check, line):
    files = {}
    for folder, most in (("loose", 5), ("strict", 0)):
        files[f"{folder}__limits_py"] = f"MOST = {most}"
        files[f"{folder}__inner__deep_py"] = "from ..limits import MOST"
        files[f"{folder}__a_py"] = f"{line}\ndef {folder}(state): return state.produced <= MOST"

    code, printed, _ = check(f"{ONE} --invariant loose/a.py --invariant strict/a.py", **files)

    assert (code, "violates strict" in printed) == (Exit.BROKEN, True)


def test_the_file_of_a_saved_case_may_import_the_rules_from_their_earlier_module(check):
    source = f"from malachi_model.checker.model.malachi.calls.rules import RAFT, Rules\n{TRUE}"

    assert check(f"{ONE} --invariant a.py", a_py=source)[0] == Exit.OK


def test_a_neighbour_hides_no_standard_module(check):
    source = f"import json\nassert json.dumps\n{TRUE}"

    assert check(f"{ONE} --invariant a.py", a_py=source, json_py="")[0] == Exit.OK


@pytest.mark.parametrize(
    "source",
    [
        f"from b import none\n{TRUE}",
        f"from b import none\n{TRUE}ALWAYS = [few, none]",
        f"from b import none\n{TRUE}__all__ = ['none']",
        f"{TRUE}{AT_MOST}ALWAYS = [few, _at_most(0)]",
        f"{TRUE}{AT_MOST}MINE = (_at_most(3), _at_most(0))",
        f"{TRUE}{AT_MOST}none = _at_most(0)",
        f"{TRUE}AT_REST = [lambda state: not state.acknowledged]",
        f"{FALSE}{TRUE}ALWAYS = [few]",
        f"from functools import cache\n@cache\n{FALSE}",
        f"{PASSING_ON}@_logged\n{FALSE}",
        FALSE.replace("(state", "(*, state"),
        "import numpy\ndef none(state): return numpy.bool_(not state.acknowledged)",
        "def none(state): return '; '.join(ack.frontend for ack in state.acknowledged)",
    ],
)
def test_a_false_invariant_fails_however_the_file_offers_it(check, source):
    code, printed, _ = check(f"{ONE} --invariant a.py", a_py=source, b_py=FALSE)

    assert code == Exit.BROKEN
    assert "f1: acknowledge(" in printed


@pytest.mark.parametrize(
    ("source", "name"),
    [
        ("from b import none\ndef mine(state): return none(state) or state.produced > 0", "none"),
        (f"{FALSE}{TRUE}__all__ = ['few']", "none"),
        (f"import b\n{TRUE}", "b.none"),
        (f"{TRUE}class Checks:\n    def none(state): return False", "Checks.none"),
        (f"{TRUE}BY_NAME = {{'no': lambda state: False}}", "BY_NAME['no']"),
    ],
)
def test_what_looks_like_a_check_and_is_not_run_is_named(check, source, name):
    code, printed, _ = check(f"{ONE} --invariant a.py", a_py=source, b_py=FALSE)

    assert code == Exit.OK
    assert f"Not tested: {name} (" in printed


@pytest.mark.parametrize(
    ("call", "code"),
    [
        ("_at_most(state.acknowledged, 1)", Exit.OK),
        ("_at_most(state.acknowledged, 0)", Exit.BROKEN),
        ("_each_is_old(state.expired)", Exit.UNDETERMINED),
        ("count = _at_most(state.acknowledged, 1)", Exit.OK),
        ("TestCase().assertLess(state.produced, 2)", Exit.OK),
        ("TestCase().assertLess(state.produced, 1)", Exit.BROKEN),
        ("pass", Exit.UNDETERMINED),
    ],
)
def test_an_assert_in_a_called_function_counts_if_it_was_evaluated(check, call, code):
    source = f"""
from unittest import TestCase
def _at_most(values, count):
    assert len(values) <= count
def _each_is_old(values):
    for value in values:
        assert value == b"old"
def mine(state):
    {call}
"""

    assert check(f"{ONE} --invariant a.py", a_py=source)[0] == code


def never_applies(state):
    if state.produced > 5:
        return not state.acknowledged
    return True


def test_an_invariant_that_never_applied_is_undecided_everywhere(check):
    code, _, _ = check(f"{ONE} --invariant {__file__}:never_applies --junit r.xml")

    cases = ET.parse(Path("r.xml")).iter("testcase")  # noqa: S314 - our own file
    (case,) = (it for it in cases if it.get("name") == "never_applies [own]")
    assert (code, [it.tag for it in case]) == (Exit.UNDETERMINED, ["skipped"])
    assert malachi_model.check(ONE, invariants=[never_applies]).verdict == "undecided"


def test_a_name_that_only_a_type_checker_imports_may_stand_in_an_annotation(check):
    text = """
from dataclasses import dataclass
from typing import TYPE_CHECKING
from malachi_model.reference.machine.state import State
if TYPE_CHECKING:
    from types import Absent

@dataclass
class Counting(State):
    pings: Absent = 0

def record_fence[Rest](original, front: Absent, *rest: Rest) -> Absent:
    return original(front, *rest)

def ping(state: Absent) -> None:
    state.pings += 1

def few(state: Absent) -> bool:
    return state.pings < 2

SPONTANEOUS, ALWAYS = {ping: [()]}, [few]
"""

    codes = [check(f"{ONE},roll=1,ping={it} --with own.py", own_py=text)[0] for it in (1, 2)]

    assert codes == [Exit.OK, Exit.BROKEN]
