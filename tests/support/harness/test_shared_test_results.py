"""Workers share results but never failures, and every test case gets exactly one speed."""

import pytest

from tests.support.harness import sharing

pytest_plugins = ["pytester"]

HOOK = "from tests.support.harness.settings import pytest_pycollect_makeitem"
CASES = """
import pytest

@pytest.mark.slow_except({})
{}
@pytest.mark.parametrize("letter", "abcde")
def test_it(letter):
    pass
"""


@pytest.mark.parametrize(("has_workers", "computed"), [(True, "ab"), (False, "aba")])
def test_a_result_is_shared_only_among_workers(has_workers, computed, tmp_path, monkeypatch):
    monkeypatch.setattr(sharing, "_folders", [tmp_path] if has_workers else [])
    calls = []
    upper = sharing.shared(lambda letter: calls.append(letter) or letter.upper())

    assert [*map(upper, "aba")] == [*"ABA"]
    assert calls == [*computed]


def test_a_failure_is_not_shared(tmp_path, monkeypatch):
    monkeypatch.setattr(sharing, "_folders", [tmp_path])
    values = []
    last = sharing.shared(lambda: values[-1])

    with pytest.raises(IndexError):
        last()
    values.append(7)

    assert last() == 7


@pytest.fixture(autouse=True)
def without_plugins(monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")


def selected(pytester, arguments, marks, other_mark=""):
    """Return the letters of the cases that a selection by marks collects, and the exit code."""
    pytester.makeconftest(HOOK)
    pytester.makeini("[pytest]\nmarkers =\n slow\n slow_except\n long\n long_except")
    pytester.makepyfile(CASES.format(arguments, other_mark))
    items, recorded = pytester.inline_genitems("-m", marks)
    (ended,) = recorded.getcalls("pytest_sessionfinish")
    return "".join(each.callspec.id for each in ended.session.items if each in items), recorded.ret


@pytest.mark.parametrize(
    ("arguments", "quick", "slow"), [("'b', 'e'", "be", "acd"), ("every=3", "ad", "bce")]
)
def test_each_case_is_either_quick_or_slow(arguments, quick, slow, pytester):
    assert selected(pytester, arguments, "not slow") == (quick, pytest.ExitCode.OK)
    assert selected(pytester, arguments, "slow") == (slow, pytest.ExitCode.OK)


@pytest.mark.parametrize(
    ("arguments", "slow", "long"), [("'d'", "d", "ace"), ("every=2", "ace", "d")]
)
def test_a_case_outside_both_samples_is_long(arguments, slow, long, pytester):
    mark = f"@pytest.mark.long_except({arguments})"

    found = [
        selected(pytester, "'b'", marks, mark)[0]
        for marks in ("not slow", "slow and not long", "long")
    ]

    assert found == ["b", slow, long]


def test_keeping_a_case_that_does_not_exist_fails_the_run(pytester):
    assert selected(pytester, "'z'", "not slow") == ("", pytest.ExitCode.INTERRUPTED)
