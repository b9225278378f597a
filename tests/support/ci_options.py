"""The options of pytest that `.ci/run` uses."""

import shlex
from pathlib import Path

import pytest


def pytest_addoption(parser):
    parser.addoption(
        "--list-failures",
        metavar="FILE",
        type=Path,
        help="Write the id of each failed test to FILE, quoted for a shell.",
    )
    parser.addoption(
        "--cache-of-check",
        metavar="DIR",
        type=Path,
        help="The cache of a `check` that has just run, for the tests marked after_check.",
    )


def pytest_itemcollected(item):
    """`.ci/run` looks for the mark `after_check` in one folder, and would miss it elsewhere."""
    if item.get_closest_marker("after_check") and item.path.parent.name != "project":
        pytest.fail(f"{item.nodeid}: only tests in tests/project can be marked after_check")


def pytest_terminal_summary(terminalreporter, config):
    file = config.getoption("list_failures")
    if file is not None and not hasattr(config, "workerinput"):
        stats = terminalreporter.stats
        failed = {each.nodeid for kind in ("failed", "error") for each in stats.get(kind, ())}
        file.write_text("".join(f"{shlex.quote(each)}\n" for each in sorted(failed)), "utf-8")


@pytest.fixture(scope="session")
def cache_of_check(request, tmp_path_factory):
    """A folder for cached verdicts: that of CI's one cold `check`, or else an empty one."""
    return request.config.getoption("cache_of_check") or tmp_path_factory.mktemp("cache")
