"""A search of the machine loads no other model, and its cached verdict is never stale."""

import os
import subprocess
import sys

import pytest

from malachi_model.checker.check.summary import LOSSES
from malachi_model.checker.invariants.bindings import all_invariants
from testbed.checkouts import Checkout

pytestmark = pytest.mark.slow
SCOPE = "machine:produce=1,roll=1"
PROBE = f"""
import sys
from malachi_model.checker.commands.main import run
code = run(["check", *(sys.argv[1:] or ["{SCOPE}"])])
print(*sys.modules)
sys.exit(code)
"""
OTHER_MODELS = (
    "reference.target.",
    "spec.laws.",
    "extensions.target.model.",
    "checker.model.scopes.scopes",
    "checker.bugs.bugs",
    "checker.bugs.protocol_bugs",
    "checker.model.malachi.cluster.",
    "checker.model.malachi.guarantees.",
    "extensions.archive.mechanisms.",
)
OLDER_MODELS = (
    *(f"malachi.{it}" for it in ("cluster", "guarantees", "random", "defects")),
    *(
        "malachi_model.extensions.archive.mechanisms",
        "malachi_model.checker.defects.",
        "malachi_model.checker.invariants.",
        "malachi.scopes.naming",
        "scopes.scopes",
    ),
)


def test_a_passing_search_loads_no_other_model(tmp_path):
    variables = os.environ | {"MALACHI_MODEL_CACHE": str(tmp_path), "MALACHI_MODEL_NO_CACHE": "0"}
    for is_cached in (False, True):
        done = subprocess.run(
            [sys.executable, "-c", PROBE], env=variables, capture_output=True, text=True, check=True
        )

        loaded = {it.removeprefix("malachi_model.") for it in done.stdout.splitlines()[-1].split()}
        assert (", cached" in done.stdout) == is_cached
        assert "checker.machine.searching.model" in loaded
        assert {it for it in loaded if it.startswith(OTHER_MODELS)} == set()
        assert "llvmlite" not in loaded  # this cache has no machine code


@pytest.mark.parametrize(
    "options", ["--out runs", "--with a.py --without split_succeeds --junit a.xml --out runs"]
)
def test_a_failing_search_loads_neither_the_cluster_nor_a_small_model(options, tmp_path):
    """The copy has no history, in which a report would look for edits of those models."""
    checkout = Checkout(tmp_path)
    rule = "def produce_plan(original, *given):\n    return original(*given)\n"
    (checkout.root / "a.py").write_text(rule, "utf-8")
    command = [sys.executable, "-c", PROBE, "machine:produce=1,fail_over=1", *options.split()]
    variables = os.environ | checkout.variables

    done = subprocess.run(
        command, cwd=checkout.root, env=variables, capture_output=True, text=True, check=False
    )

    assert "FAIL (broken)" in done.stdout, done.stderr
    saved = {it.suffix for it in (checkout.root / "runs").iterdir()}
    assert saved == {".toml", ".json", ".svg", ".mmd"}
    loaded = {it.rpartition(".model.")[2] for it in done.stdout.splitlines()[-1].split()}
    assert {it for it in loaded if it.startswith(OLDER_MODELS)} == set()


def test_the_losses_that_the_summary_names_without_loading_them_are_invariants():
    assert all_invariants().keys() >= LOSSES


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A copy of the checkout in which the scope's verdict is cached."""
    checkout = Checkout(tmp_path_factory.mktemp("light"))
    checkout.run("check", SCOPE)
    assert ", cached" in checkout.run("check", SCOPE).stdout
    return checkout


@pytest.mark.parametrize(
    ("name", "function"),
    [
        ("reference/producing.py", "produce_plan"),
        ("reference/machine/actions.py", "produce"),
        ("reference/machine/state.py", "require"),
        ("checker/machine/searching/traced_search.py", "_has_only_known_checks"),
    ],
)
def test_an_edit_of_code_that_the_search_runs_leads_to_a_new_search(copy, name, function):
    with copy.edited(name, copy.with_first_line(name, function, "_unused = 1")):
        done = copy.run("check", SCOPE)

    assert "129 states" in done.stdout
    assert ", cached" not in done.stdout
