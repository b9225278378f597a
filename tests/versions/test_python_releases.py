"""Verdicts that must not differ between releases of Python, as byte code does.

`.ci/run newest` repeats these tests on the newest Python.
"""

import json
import shutil

import pytest

from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.commands.prove import prove_until_refuted
from malachi_model.extensions.target.prove import last_proof
from testbed.checkouts import Checkout

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("git"), reason="git is not installed"),
]


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A temporary copy of the project, whose files a test may edit."""
    return Checkout(tmp_path_factory.mktemp("pythons"))


def replaced(copy, file, old, new):
    """A context in which `old` is replaced by `new` in a file of the copied project."""
    text = (copy.root / file).read_text("utf-8")
    assert text.count(old) == 1
    return copy.edited(file, text.replace(old, new))


def test_a_rule_that_forgets_to_return_false_is_named(copy):
    condition = "segment is not None and segment.state is State.SEALED"
    lines = f"    return {condition}", f"    if {condition}:\n        return True"
    with replaced(copy, "reference/rolling.py", *lines):
        done = copy.run("check", "race")

    assert done.returncode == Exit.USAGE
    assert "returns nothing" in done.stderr


def test_an_expiry_that_drops_all_segments_past_the_hundredth_is_not_proved(copy):
    """The proof uses only short lists, on which this edit changes nothing.

    It must notice the constant 100, and refuse to pass.
    """
    arguments = "last.seal.end, kept,", "last.seal.end, kept[:100],"
    with replaced(copy, "reference/target/topics.py", *arguments):
        done = copy.run("prove", "--protocol=target", "--edited", "--assume-uniform", "--runs=0")

    assert done.returncode == Exit.UNDETERMINED
    assert "topics.expire has the constant 100" in done.stdout


def test_an_obligation_takes_the_paths_and_calls_the_rules_that_were_recorded():
    """One step of the proof is run again, and compared with the stored record of the last whole
    proof.
    """
    name, record = "a store gets Fence", json.loads(last_proof.PATH.read_bytes())

    (result,) = prove_until_refuted([name], ProofSetup(), None, 1)

    assert result["paths"] == record["paths"][name]
    assert list(result["called"]) == record["calls"][name].split()


@pytest.mark.parametrize("name", ["client-restarted", "target-blank"])
def test_a_scope_has_its_recorded_size_on_every_release(name):
    scope = scope_named(name)

    report = search(scope.build())

    assert Size(report.states, report.transitions, report.depth) == scope.size
