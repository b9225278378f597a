"""Probes note the branches that a function takes, and change nothing else."""

import sys
import traceback
from importlib import import_module

import pytest

from malachi_model.checker.search.branch_probes import untaken, with_probes

SOURCE = '''
def sign(number):
    """Return the sign, as a word."""
    if number < 0:
        return "far below" if number < -9 else "below"
    match number:
        case 0:
            return ""
        case 13:
            raise ValueError
    return "above"


def halves(numbers):
    return [0 if each % 2 else each // 2 for each in numbers]
'''


@pytest.fixture
def module(tmp_path, monkeypatch):
    """The globals of an imported module with `SOURCE`."""
    (tmp_path / "rules.py").write_text(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)
    yield vars(import_module("rules"))
    del sys.modules["rules"]


@pytest.fixture
def probed(module):
    """Return the probed functions, and a function that lists what they have not done."""
    taken = {"sign", "halves"}
    found = with_probes({module[name]: name for name in taken}, taken)
    for function, code in found.code.items():
        function.__code__ = code

    def missing():
        return [(each.line, each.missing) for each in untaken(found.branches, frozenset(taken))]

    return module["sign"], module["halves"], missing


def test_a_branch_is_listed_until_it_is_taken(probed):
    """The numbers are lines of `SOURCE`.

    The condition in line 5 is listed only once the `if` around it has been entered.
    """
    sign, halves, missing = probed

    assert (sign(0), sign(5), halves([4])) == ("", "above", [2])
    assert missing() == [
        (4, "the condition is never true"),
        (9, "the case never matches"),
        (15, "the condition is never true"),
    ]
    assert (sign(-1), halves([3])) == ("below", [0])
    assert missing() == [(5, "the condition is never true"), (9, "the case never matches")]


def test_an_error_keeps_its_line(probed):
    # `sign(13)` raises in line 10 of `SOURCE`.
    with pytest.raises(ValueError, match=r"^$") as raised:
        probed[0](13)

    assert [line for _, line in traceback.walk_tb(raised.tb)][-1] == 10


def test_a_function_that_differs_from_its_file_gets_no_probes(module, tmp_path):
    """`sign` is edited on disk after loading, so only `halves` still matches its source."""
    (tmp_path / "rules.py").write_text(SOURCE.replace("< 0", "< 1"))

    found = with_probes({module[name]: name for name in ("sign", "halves")}, set())

    assert [*found.code] == [module["halves"]]
