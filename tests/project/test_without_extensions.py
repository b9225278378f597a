"""The core works in a copy from which `extensions/` is deleted. `.ci/run core` runs this."""

import os
import shutil
import subprocess
import sys

import pytest

from testbed.checkouts import ROOT, Checkout

pytestmark = [pytest.mark.slow, pytest.mark.without_extensions]

FILES = {
    "network.toml": '[mine.network]\nlike = "target-service"\n',
    "library.py": """
from malachi_model import Broker, RequestError, check

def no_segment(metadata):
    return "there is one" if "SegmentId" in repr(metadata) else None

try:
    Broker.open().produce("nowhere", [])
except RequestError as error:
    print(error)
print(check("machine:produce=1,roll=1").verdict)
print(check("machine:produce=1", invariants=[no_segment]).invariant)
""",
    "missing.py": """
from malachi_model import *

print(Broker.__name__, "Cluster" in globals())
try:
    check("target-service")
except ValueError as error:
    print(error)
try:
    from malachi_model import Cluster
except ImportError as error:
    print(error)
""",
}


@pytest.fixture(scope="module")
def core(tmp_path_factory):
    copy = Checkout(tmp_path_factory.mktemp("core"))
    shutil.rmtree(copy.root / "extensions")
    shutil.copytree(ROOT / "docs", copy.root / "docs")
    for name, text in FILES.items():
        (copy.root / name).write_text(text)
    shutil.copy(ROOT / "tests/data/cases/defects/D02.toml", copy.root)
    shutil.copy(ROOT / "tests/data/traces/random/random-001.jsonl", copy.root / "recording.jsonl")
    observed = ROOT / "extensions/observe/tests/data"
    shutil.copy(observed / "logs/seal-without-fence.jsonl", copy.root / "events.jsonl")
    shutil.copy(observed / "other-tools/history.edn", copy.root)
    cases = ROOT / "extensions/target/generated/role_cases"
    shutil.copy(min(cases.iterdir()), copy.root / "of-target.toml")
    return copy


@pytest.mark.parametrize(
    ("line", "printed"),
    [
        ("check client-retry", "PASS"),
        ("check machine:produce=1,roll=1,callers=today", "PASS"),
        ("check client-retry --repaired", "PASS"),
        pytest.param("check", "all 3 protocols", marks=pytest.mark.long),
        ("simulate --protocol today --seed 1 --runs 2", "PASS"),
        ("conform run --reference --only roll-*", "PASS"),
        ("findings", "refused-command"),
        ("findings F60", "F60 "),
        ("findings expired-range", "Fix, tried on"),
        ("explain record_seal/5", "ROL-3"),
        ("judge recording.jsonl", "every call agrees"),
        ("scopes", "client-*"),
        ("--help-all", "conform run"),
    ],
)
def test_a_command_of_the_core_works(core, line, printed):
    done = core.run(*line.split())

    assert done.returncode == 0, done.stdout + done.stderr
    assert printed in done.stdout
    assert "not cached" not in done.stderr


def test_the_library_has_its_broker_and_checks_an_invariant_of_the_user(core):
    command = [sys.executable, "library.py"]
    said = subprocess.check_output(command, cwd=core.root, env=os.environ | core.variables)

    refusal, *results = said.decode().splitlines()
    assert refusal.startswith("produce: no_such_topic")
    assert results == ["holds", "no_segment"]


def test_the_library_exports_the_names_of_the_core_and_says_what_the_rest_needs(core):
    command = [sys.executable, "missing.py"]
    said = subprocess.check_output(command, cwd=core.root, env=os.environ | core.variables)

    names, scope, cluster = said.decode().splitlines()
    assert names == "Broker False"
    assert scope.startswith("`target-service` needs the folder extensions/")
    assert cluster.startswith("`Cluster` needs the folder extensions/")


@pytest.mark.parametrize(
    "line",
    [
        "check race",
        "judge D02.toml",
        "defects D02",
        "findings F1",
        "assumptions",
        "serve",
        "explore",
        "graph roll",
        "conform live --demo",
        "scopes --protocol target",
        "check client-retry --record",
        "spec --trace ROL-3",
        "defects --negated",
        "check --protocol target",
        "check target-service",
        "check target-restart --protocol target",
        "check network.toml",
        "check client-retry --shard 1/2",
        "simulate --protocol target",
        "prove --protocol target",
        "conform run --role store --reference",
        "judge of-target.toml",
        "judge events.jsonl",
        "judge history.edn",
        "judge --recorder",
    ],
)
def test_what_needs_an_extension_is_refused_in_one_line(core, line):
    done = core.run(*line.split())

    assert done.returncode == 2
    (said,) = done.stderr.splitlines()
    assert "needs the folder extensions/" in said


def test_an_edit_of_the_target_does_not_pass_unchecked(core):
    file = "reference/target/store.py"
    with core.edited(file, core.with_first_line(file, "replicate", "assert store")):
        done = core.run("check", "client-retry")

    assert done.returncode == 2
    assert file in done.stderr
