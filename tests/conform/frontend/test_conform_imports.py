"""`conform run` compares calls with the reference, and loads no model of a cluster for that."""

import subprocess
import sys

import pytest

from malachi_model.checker.calls.operations import ALIKE
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fixes
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.support.exits import Exit

PROBE = """
import sys
from malachi_model.checker.commands.main import run
code = run(["conform", "run", "--jobs=1", "--only=roll-the-*", "--only=walk-roll-0", *sys.argv[1:]])
print(*sys.modules)
sys.exit(code)
"""
MODELS = (
    "malachi_model.extensions.archive.mechanisms",
    "malachi_model.checker.defects.",
    *(
        f"malachi_model.checker.model.malachi.{folder}."
        for folder in ("cluster", "random", "scopes", "counterexamples", "defects")
    ),
)


@pytest.mark.long_except(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("options", ["--junit=junit.xml -v", "--protocol=today", "--repaired"])
def test_a_passing_run_loads_no_small_model(options, tmp_path):
    command = [sys.executable, "-c", PROBE, "--reference", *options.split()]

    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    loaded = done.stdout.splitlines()[-1].split()
    assert done.returncode == Exit.OK, done.stdout
    assert "malachi_model.checker.conform.frontend.checking.trial_fixes" in loaded
    assert {name for name in loaded if name.startswith(MODELS)} == set()


def test_the_fixes_that_it_reads_without_the_catalogue_are_the_catalogues():
    assert trial_fixes()
    for fix in trial_fixes():
        for remedy in (counterexample_named(name).remedy for name in fix.names):
            own = {remedy.functions.get(ALIKE.get(op, op)) for op in fix.rules} - {None}
            assert own == {*fix.rules.values()}
            assert fix.rules or fix.bring is remedy.functions["bring"]
