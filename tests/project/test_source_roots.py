"""One list of source roots feeds all that hashes, guards or ships the sources."""

import json
import os
import shutil
import subprocess
import sys
import tomllib

import pytest

from malachi_model.checker.support.checkouts import FOLDERS
from testbed.checkouts import ROOT

ADDED = "further"
EDITED = {root: f"{root}/model/toy.py" for root in (*FOLDERS, ADDED)}
PROBE = """
import hashlib, json, math, pathlib, sys
from malachi_model.checker.commands.core import last_report
from malachi_model.checker.search.verdict_cache import VerdictCache
from malachi_model.checker.support.checkouts import differing_file
from malachi_model.extensions.tools.explorer.bundle import zip_sources
from malachi_model.reference.model.toy import answer as rule
from malachi_model.spec.model.toy import answer as invariant

last_report.STARTED = math.inf
print(json.dumps({
    "verdict": VerdictCache((rule, invariant), runner="malachi_model.checker.runner").key(None),
    "report": last_report._hash_of_sources(),
    "bundle": hashlib.sha256(zip_sources({})).hexdigest(),
    "ignored edit": str(differing_file(pathlib.Path(sys.argv[1]))),
}))
"""


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A copy of the sources with one more root, a toy module in each root, and a twin beside it."""
    copy = tmp_path_factory.mktemp("roots") / "copy"
    for folder in (*FOLDERS, "src"):
        shutil.copytree(ROOT / folder, copy / folder, symlinks=True)
    with_list = copy / "checker/support/checkouts.py"
    line = "EXTENDING: tuple[str, ...] = ("
    with_list.write_text(with_list.read_text().replace(line, f"{line}{ADDED!r},"))
    for file in EDITED.values():
        (copy / file).parent.mkdir(parents=True, exist_ok=True)
        (copy / file).write_text("def answer(): return 1")
    imports = (f"import malachi_model.{root}.model.toy" for root in EDITED)
    (copy / "checker/runner.py").write_text("\n".join(imports))
    shutil.copytree(copy, copy.with_name("twin"), symlinks=True)
    return copy


def seen_in(copy):
    """The cache keys of a copy, the hash of its bundle, and the edit that its twin would ignore."""
    command = [sys.executable, "-c", PROBE, copy.with_name("twin")]
    variables = os.environ | {"PYTHONPATH": str(copy / "src"), "PYTHONDONTWRITEBYTECODE": "1"}
    return json.loads(subprocess.check_output(command, cwd=copy, env=variables))


@pytest.fixture(scope="module")
def unedited(copy):
    seen = seen_in(copy)
    assert seen == seen_in(copy)
    return seen


@pytest.mark.slow
@pytest.mark.parametrize("root", EDITED)
def test_an_edit_in_any_root_changes_the_keys_and_the_bundle_and_is_not_ignored(
    root, copy, unedited
):
    (copy / EDITED[root]).write_text("def answer(): return 22")
    edited = seen_in(copy)
    (copy / EDITED[root]).write_text("def answer(): return 1")

    assert [name for name in edited if edited[name] == unedited[name]] == []


@pytest.mark.parametrize("root", FOLDERS)
def test_the_wheel_and_the_type_checker_have_each_root(root):
    build = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["hatch"]["build"]
    wheel = build["targets"]["wheel"]

    assert root in wheel["only-include"]
    assert wheel["sources"][root] == f"malachi_model/{root}"
    assert (ROOT / "src/malachi_model" / root).resolve() == ROOT / root
    assert f"/src/malachi_model/{root}" in build["exclude"]


def test_each_package_at_the_top_is_a_source_root_or_is_for_development():
    packages = {file.parent.name for file in ROOT.glob("*/__init__.py")}

    assert packages - {"bench", "testbed", "tests"} == {*FOLDERS}
