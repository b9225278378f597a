"""The manual's Python examples are programs that work for a user who has only the wheel.

A block of text after an example is what it prints. `tests/project/test_docs.py` runs the commands.
"""

import builtins
import re
import subprocess
import sys
import typing
import zipfile
from itertools import pairwise

import pytest

import malachi_model
from malachi_model.extensions.tools.pages import api_page
from tests.project.test_docs import DOCS, blocks_of, is_shown
from tests.support.harness.installs import PLAIN, environment, run_there, variables, wheel

BLOCKS = blocks_of(DOCS / "guides/python.md")
EXAMPLES = [
    (code, shown if next_kind == "text" else "")
    for (_, kind, code), (_, next_kind, shown) in pairwise([*BLOCKS, ("", "", "")])
    if kind == "python"
]


@pytest.fixture
def folder(tmp_path):
    """A folder outside the checkout, with each example and each file that the guide shows."""
    files = {name: text for name, _, text in BLOCKS if name}
    files |= {f"example_{number}.py": code for number, (code, _) in enumerate(EXAMPLES)}
    for name, text in files.items():
        (tmp_path / name).write_text(text, "utf-8")
    return tmp_path


@pytest.mark.slow
@pytest.mark.parametrize("number", range(len(EXAMPLES)))
def test_an_example_runs_from_the_wheel_and_prints_what_is_shown(number, folder, tmp_path_factory):
    code, shown = EXAMPLES[number]
    installed = environment(tmp_path_factory, "hypothesis" if "hypothesis" in code else PLAIN)

    done = run_there(installed, folder, "python", f"example_{number}.py")

    assert (done.returncode, done.stderr) == (0, "")
    assert is_shown(shown, done.stdout), done.stdout


@pytest.mark.long
def test_the_examples_pass_mypy_against_the_wheel(folder, tmp_path_factory):
    installed = environment(tmp_path_factory, "hypothesis")
    mypy = [sys.executable, "-m", "mypy", "--strict", "--python-executable"]

    done = subprocess.run(
        [*mypy, installed / "bin" / "python", *sorted(folder.glob("*.py"))],
        cwd=folder,
        env=variables(installed),
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.stdout == f"Success: no issues found in {len(EXAMPLES)} source files\n", done.stdout
    with zipfile.ZipFile(wheel(tmp_path_factory)) as archive:
        assert "malachi_model/py.typed" in archive.namelist()


@pytest.mark.slow
def test_without_hypothesis_the_machine_names_its_extra(tmp_path, tmp_path_factory):
    program = "from malachi_model import *; print('all'); from malachi_model import ClusterMachine"

    done = run_there(environment(tmp_path_factory, PLAIN), tmp_path, "python", "-c", program)

    assert done.stdout == "all\n"
    assert "malachi-model[hypothesis]" in done.stderr.splitlines()[-1]


def test_each_example_has_fewer_than_thirty_lines():
    assert max(len(code.splitlines()) for code, _ in EXAMPLES) < 30


def names_with_an_entry(page):
    return set(re.findall(r"^(?:## |- \[`[\w.]+\.)(\w+)", page, re.MULTILINE))


def test_the_api_page_is_made_from_the_docstrings():
    written = (DOCS / "reference" / "python.md").read_text("utf-8")

    assert written == api_page.page(), (
        "python -m malachi_model.extensions.tools.pages.api_page > docs/reference/python.md"
    )
    assert set(malachi_model.__all__) - names_with_an_entry(written) == set()


def test_the_api_page_says_where_each_type_of_a_signature_is():
    """Each capitalised name in a signature needs an entry or a place in the last list, unless
    it is Python's.
    """
    page = api_page.page()
    signatures = " ".join(re.findall(r"^(?:- )?`([^`]*)`", page, re.MULTILINE))
    used = set(re.findall(r"\b[A-Z][a-z]\w*", signatures))
    explained = names_with_an_entry(page)
    explained |= set(re.findall(r"`(\w+)`", page.partition("\n## Other types\n")[2]))

    assert used - explained - {*dir(builtins), *dir(typing), "PathLike"} == set()
    assert {"Disk", "Lead", "Offset", "ReadFun"} <= explained
