"""`conform live --serve`, with the commands of the guide."""

import json
import os
import re
import shlex
import shutil
import sys
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.transport.pipes_and_sockets import start_over_pipes
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.live import served_faults, served_stores
from malachi_model.extensions.target.model.playing.stage import small_layout
from malachi_model.extensions.target.model.simulator.nodes import first_nodes
from malachi_model.extensions.target.roles.durability import workloads
from malachi_model.extensions.target.roles.under_test.programs import Programs
from malachi_model.extensions.target.runtime.served_cluster import ServedCluster
from malachi_model.reference.target.events import Start
from testbed.defects.stores import STORE_JS
from tests.support.harness.sampling import sample_and_sweep

ROOT = Path(__file__).parents[4]
GUIDE = (ROOT / "extensions/target/docs/run-a-cluster.md").read_text("utf-8")
CORRECT, DEFECTIVE = re.findall(r"(?m)^malachi-model (conform live .*)", GUIDE)
SAVES = "this.write(fileOf(key), tombstone, copy);"
needs_node = pytest.mark.skipif(
    not shutil.which("node"), reason="node is missing: apt-get install nodejs"
)


@pytest.fixture
def live(tmp_path, monkeypatch, capsys):
    """A function that runs a live test for one second, and returns exit code and output."""
    monkeypatch.chdir(ROOT)
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)

    def tested(line):
        options = ["--seconds=1", "--patience=120", "--format=json", f"--out={tmp_path}"]
        return run([*shlex.split(line), *options]), capsys.readouterr()

    return tested


@pytest.mark.slow
@needs_node
@sample_and_sweep("faults", ["kill"], ["kill", "pause", "wipe", "failover", "kill-all"])
def test_a_cluster_with_the_example_store_passes(faults, live, tmp_path, monkeypatch):
    """The guide's first command runs b2 as the JavaScript store.

    Its `disk.json` shows that it has run, and no process is left afterwards.
    """
    keep_only_the_faults(faults, monkeypatch)

    code, printed = live(CORRECT)

    assert code == Exit.OK, printed
    names = {item["name"] for item in json.loads(printed.out)["conclusion"]["items"]}
    assert {name.partition(" on ")[0] for name in names} >= {*faults}
    assert {"kill on b2", "the store b2"} <= names
    assert [*tmp_path.glob("*.cluster/b2/data/disk.json")] != []
    assert [*tmp_path.glob("*.cluster/*.pid")] == []


def keep_only_the_faults(names, monkeypatch):
    """Leave the test some of its faults."""
    fault_plan = served_faults.fault_plan

    def smaller_plan(*given):
        plan, stores = fault_plan(*given)
        return replace(plan, faults=[it for it in plan.faults if it.name in names]), stores

    monkeypatch.setattr(served_faults, "fault_plan", smaller_plan)


def edited_store(tmp_path, old, new):
    """Return the command of the example store with one replacement."""
    (tmp_path / "store.js").write_text((ROOT / STORE_JS).read_text("utf-8").replace(old, new))
    return "node", str(tmp_path / "store.js")


@pytest.mark.slow
@needs_node
def test_two_good_replicas_do_not_hide_a_store_that_saves_nothing(live, tmp_path, monkeypatch):
    keep_only_the_faults(["kill-all"], monkeypatch)
    command = shlex.join(edited_store(tmp_path, SAVES, ""))

    code, printed = live(f'conform live --serve --program "b2={command}"')

    assert code == Exit.BROKEN, printed
    # In a rare run the clients lose a record too, and then that leads the verdict.
    items = {item["name"]: item for item in json.loads(printed.out)["conclusion"]["items"]}
    assert items["the store b2"]["status"] == "failed", printed.out
    assert items["the store b2"]["reason"].startswith("after a kill, it has lost")


@pytest.mark.long
@needs_node
def test_a_store_that_refuses_to_come_back_does_not_pass(live, tmp_path, monkeypatch):
    keep_only_the_faults(["kill", "kill-all"], monkeypatch)
    command = shlex.join(edited_store(tmp_path, "this.disk = first;", "process.exit(7);"))

    code, printed = live(f'conform live --serve --program "b2={command}"')

    assert code == Exit.BROKEN, printed
    assert "FAIL: the store b2: after a kill" in printed.out
    assert printed.err.count("b2 cannot start") == 1


@pytest.mark.long
@needs_node
def test_a_fault_that_always_fails_on_one_of_two_programs_is_undecided(live, monkeypatch):
    keep_only_the_faults(["kill-all", "pause"], monkeypatch)
    pause = ServedCluster.pause

    def spare_b3(cluster, node):
        if node == "b3":
            raise OSError("no luck")
        pause(cluster, node)

    monkeypatch.setattr(ServedCluster, "pause", spare_b3)

    code, printed = live(f"{CORRECT} --program 'b3=node {STORE_JS}'")

    assert code == Exit.UNDETERMINED, printed
    assert "UNDECIDED: pause on b3: it failed there: no luck" in printed.out


@pytest.mark.slow
@needs_node
@pytest.mark.parametrize(
    ("old", "new", "harm"),
    [
        ('this.write("disk.json", disk);', "", "lost its disk id"),
        (SAVES, f"if (copy.span.records.length < 2) {SAVES}", "lost 1 of the 2 records"),
        ("second ?? first", "(second.span.records.reverse(), second)", "altered 2 of"),
        ("second ?? first", "process.exit(7)", "exit code 7"),
    ],
    ids=["id", "tail", "content", "exit"],
)
def test_a_restart_shows_what_a_store_has_not_kept(old, new, harm, tmp_path):
    command = edited_store(tmp_path, old, new)
    store = first_nodes(small_layout())["b1"]
    segment = replace(workloads.segment_of(workloads.ROOT, 0, workloads.OWN), start=0)
    batches = [workloads.batch_at(segment, offset, records=1) for offset in range(2)]
    start = partial(start_over_pipes, command, served_stores.LIMITS)
    with closing(Programs({"store": start}, tmp_path)) as programs:
        programs.handshake()
        programs.boot("b1", store, is_blank=True, is_killed=False)
        for event in Start(workloads.OWN.id), *(workloads.append(segment, it) for it in batches):
            programs.step("b1", event)
        folder = programs.folder_of("b1", store)
    had = served_stores.Holdings(workloads.OWN, {segment: 2}, [it.records[0] for it in batches])

    assert harm in served_stores.harm_at_restart(command, folder, store.settings, had)


@pytest.mark.slow
def test_a_store_that_acknowledges_too_early_loses_records(live, monkeypatch):
    """The guide's second command gives b2 a seeded bug: it acknowledges without a majority."""
    keep_only_the_faults(["failover"], monkeypatch)

    code, printed = live(DEFECTIVE)

    assert code == Exit.BROKEN, printed
    assert "lost" in json.loads(printed.out)["conclusion"]["lines"][0]


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--serve --demo", "--demo is not for --serve"),
        ("--serve --faults faults.toml", "--faults is not for --serve"),
        ("--demo --program b2=true", "--program needs --serve"),
        pytest.param("--serve --program b2=false", "b2 cannot start", marks=pytest.mark.slow),
    ],
)
def test_a_test_that_cannot_begin_says_why(options, said, live):
    code, printed = live(f"conform live {options}")

    assert code == Exit.USAGE
    assert said in printed.err
