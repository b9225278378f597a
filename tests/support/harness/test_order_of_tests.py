"""The order of the tests follows what was changed."""

import shutil

import pytest

from testbed.checkouts import commit_all
from tests.support.harness.ordering import rank_by_changes

FILES = {
    "reference/rolling.py": "",
    "checker/scopes.toml": "",
    "checker/world.py": "from malachi_model.reference import (\n    rolling,\n)\n'scopes.toml'",
    "tests/test_apart.py": "import json",
    "tests/test_far.py": "import malachi_model.checker.world",
    "tests/test_near.py": "from malachi_model.reference.rolling import record_seal",
    "tests/test_rolling.py": "from malachi_model.reference import rolling",
}


@pytest.mark.slow_except(every=4)
@pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")
@pytest.mark.parametrize(
    ("changed", "order"),
    [
        ("notes.txt", "apart far near rolling"),
        ("reference/rolling.py", "rolling near far apart"),
        ("checker/scopes.toml", "far apart near rolling"),
        ("tests/test_new.py", "new apart far near rolling"),
    ],
)
def test_what_depends_on_a_change_runs_first(changed, order, tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    commit_all(tmp_path)

    (tmp_path / changed).write_text("# changed")
    tests = sorted(sorted(tmp_path.glob("tests/*")), key=rank_by_changes(tmp_path))

    assert " ".join(each.stem.removeprefix("test_") for each in tests) == order
