"""The options of pytest that `.ci/run` uses, and the fixtures that follow from them."""

import os
import shlex
from collections import Counter
from itertools import chain
from pathlib import Path

import pytest

from tests.support.harness import sharing


def pytest_addoption(parser):
    parser.addoption(
        "--list-failures",
        metavar="FILE",
        type=Path,
        help="Write the id of each failed test to FILE, quoted for a shell.",
    )
    parser.addoption(
        "--list-times",
        metavar="FILE",
        type=Path,
        help="Write the seconds and the id of each test to FILE, the slowest first.",
    )
    parser.addoption(
        "--shared",
        metavar="DIR",
        type=Path,
        help="Share searches and installed wheels with other runs on the same sources, in DIR. "
        "The tests marked after_check take the verdicts of a `check` from DIR/cache.",
    )


def pytest_itemcollected(item):
    """Refuse the mark `after_check` where `.ci/run` does not look for it."""
    if item.get_closest_marker("after_check") and item.path.parent.name != "project":
        pytest.fail(f"{item.nodeid}: only tests in tests/project can be marked after_check")


def pytest_terminal_summary(terminalreporter, config):
    """Write the files of `--list-failures` and `--list-times`."""
    if hasattr(config, "workerinput"):  # an xdist worker has seen only some of the tests
        return
    stats = terminalreporter.stats
    if file := config.getoption("list_failures"):
        failed = {each.nodeid for kind in ("failed", "error") for each in stats.get(kind, ())}
        file.write_text("".join(f"{shlex.quote(each)}\n" for each in sorted(failed)), "utf-8")
    if file := config.getoption("list_times"):
        seconds = Counter()
        for report in chain.from_iterable(stats.values()):
            if isinstance(report, pytest.TestReport):  # one each for setup, call and teardown
                seconds[report.nodeid] += report.duration
        lines = [f"{taken:.3f} {test}\n" for test, taken in seconds.most_common()]
        file.write_text("".join(lines), "utf-8")


@pytest.fixture(scope="session", autouse=True)
def shared_folder(request, tmp_path_factory):
    """The folder in which workers, and the parts of a run of CI, share what is slow to make.

    A single process shares no searches: `mutants` runs each test with many versions of the
    reference. The parent of the workers' folders is new in each run.
    """
    folder = request.config.getoption("shared")
    if folder is None and hasattr(request.config, "workerinput"):
        folder = tmp_path_factory.getbasetemp().parent / "shared"
    if folder is not None:
        sharing.use_folder(folder)
    return folder or tmp_path_factory.getbasetemp()


@pytest.fixture
def with_cache_of_check(shared_folder):
    """The environment for a command that reuses the verdicts which `check` has cached in CI.

    Outside CI, that cache begins empty.
    """
    return os.environ | {
        "MALACHI_MODEL_CACHE": str(shared_folder / "cache"),
        "MALACHI_MODEL_NO_CACHE": "0",
    }
