"""A pass needs an invariant to have seen what a user's code does, unless that is a baseline."""

import pytest

from malachi_model.checker.support.exits import Exit
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

ONE = "machine-repaired:produce=1,frontends=1"
ERASING = """
from malachi_model.spec.maps import Map
def {}(original, state, *given):
    original(state, *given)
    state.disks = Map()
"""
QUORUM = "def is_quorum(original, holders, replicas):\n    return holders >= 2\n"
WHOLE_STATE = """
def produce(original, state, key):
    original(state, key)
    state.__reduce_ex__(2)
"""


def words_of(printed):
    return " ".join(printed.split())


@pytest.mark.parametrize("more", ["", WHOLE_STATE], ids=["traced", "plain"])
def test_an_action_that_only_the_test_of_recovery_takes_is_undecided(check, more):
    code, printed, error = check(f"{ONE} --with a.py", a_py=ERASING.format("split") + more)

    assert (code, "much slower" in error) == (Exit.UNDETERMINED, bool(more))
    assert "your action split: only the test of recovery" in words_of(printed)
    assert check(f"{ONE},split=1 --with a.py")[0] == Exit.BROKEN


def test_an_action_that_is_always_disabled_is_undecided(check):
    code, printed, _ = check(f"{ONE} --with a.py", a_py=ERASING.format("heal"))

    assert (code, "your action heal: no run takes it" in printed) == (Exit.UNDETERMINED, True)


def test_a_branch_that_only_the_test_of_recovery_takes_is_named(check):
    source = """
def append(original, log, records):
    longer, reply = original(log, records)
    if log.records:
        assert reply.last == log.end
    return longer, reply
"""

    code, printed, _ = check(f"{ONE},replicas=1 --with a.py", a_py=source)

    assert code == Exit.OK
    assert "Not tested: part of append (a.py:4: only the test of recovery" in words_of(printed)


def test_a_step_counts_although_the_test_of_recovery_has_taken_it_first(check):
    code, printed, _ = check(f"{ONE} --with a.py", a_py=QUORUM)

    assert (code, "Not tested" in printed) == (Exit.OK, False)


BASE = """
def merge(original, state, left, right):
    original(state, left, right)

def may_remove_copies(original, is_listed):
    return original(is_listed)

def expired_is_gone(state):
    return all(value not in state.delivered for value in state.expired)

ALWAYS = [expired_is_gone]
"""
FEW = "def few(state):\n    return state.produced < 5\nALWAYS = [few]"


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (BASE, QUORUM, Exit.OK),
        (f"BASELINE = True\n{BASE}", FEW, Exit.OK),
        (BASE, FEW, Exit.UNDETERMINED),
        (QUORUM, BASE, Exit.UNDETERMINED),
        (BASE, "def merge(original, *given):\n    original(*given)", Exit.UNDETERMINED),
        (f"BASELINE = True\n{QUORUM}", f"from a import BASELINE\n{BASE}", Exit.UNDETERMINED),
    ],
    ids=["earlier", "declared", "only asked about", "later", "replaced again", "imported"],
)
def test_only_the_code_of_a_baseline_need_not_run(check, first, second, expected):
    code, printed, error = check(f"{ONE} --with a.py --with b.py", a_py=first, b_py=second)

    assert code == expected, printed + error
    if expected == Exit.OK:
        said = words_of(printed).partition("Not tested: part of the baseline a.py")[2]
        assert all(name in said for name in ("merge", "may_remove_copies", "expired_is_gone"))
