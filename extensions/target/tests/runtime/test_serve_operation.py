"""What an operator of a real cluster meets: damage, failed nodes, logs and the status."""

import json
import os
import re
import resource
import shutil
import sqlite3
import subprocess
import sys
import time
from contextlib import closing

import pytest

from malachi_model import Cursor, RequestError, connect
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.extensions.target.roles.durability.tracing import why_no_tracing
from malachi_model.extensions.target.runtime import folders
from malachi_model.extensions.target.runtime.served_cluster import PATIENCE_SECONDS, ServedCluster
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow
FAST = "--tick-ms=400"


def eventually(condition):
    """Wait for a condition, also after a node has failed."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def logged(root, node):
    """The kinds of the lines in a node's log."""
    return re.findall(rf"(?m)^\S+ {node} (\w+): ", (root / f"{node}.log").read_text())


def values(client):
    """The values of the topic t."""
    return [record.value for record in client.consume("t")]


def test_a_refused_start_changes_no_folder_and_a_clean_stop_needs_no_log(tmp_path):
    """After a kill, the data is in the files db-wal. That of b1 is lost, and v1's is altered."""
    with ServedCluster(tmp_path, "--brokers=1") as cluster, connect(cluster.address()) as client:
        client.create_topic("t")
        client.produce("t", b"a")
        cluster.kill("b1", "v1")
    logs = {file: file.read_bytes() for file in tmp_path.glob("*/data/db-wal")}
    for file in (*tmp_path.glob("*.down"), tmp_path / "b1/data/db-wal"):
        file.unlink()
    altered = tmp_path / "v1/data/db-wal"
    altered.write_bytes(logs[altered].replace(b":256", b":257"))
    before = {file: file.read_bytes() for file in tmp_path.glob("*/data/*")}

    with pytest.raises(CommandError, match=f"v1 cannot start: the files in {altered.parent} are"):
        ServedCluster(tmp_path)

    assert {file: file.read_bytes() for file in tmp_path.glob("*/data/*")} == before
    for file, content in logs.items():
        file.write_bytes(content)
    for _ in range(2):
        with ServedCluster(tmp_path) as cluster, connect(cluster.address()) as client:
            assert values(client) == [b"a"]
            cluster.pause("b1")
        assert {file.name for file in tmp_path.glob("*/data/*")} == {"db", "commits"}


@pytest.mark.parametrize("is_released_file", [False, True])
def test_a_store_with_a_zeroed_page_is_healed(is_released_file, tmp_path):
    """A read finds the damage. Without `auto_vacuum`, SQLite then cannot even delete the copy."""
    value = b"x" * 50_000
    with ServedCluster(tmp_path) as cluster, connect(cluster.address()) as client:
        cluster.wait_until_healed()
        client.create_topic("t")
        client.produce("t", value)
        client.roll("t")
        cluster.wait_until_healed()
    file = tmp_path / "b1/data/db"
    if is_released_file:
        with closing(sqlite3.connect(file)) as connection:
            connection.executescript("PRAGMA auto_vacuum = NONE; VACUUM")
    content = bytearray(file.read_bytes())
    page = content.index(b"x" * 4092) - 4
    content[page : page + 4096] = bytes(4096)
    file.write_bytes(content)
    (tmp_path / "b1.log").unlink()

    with ServedCluster(tmp_path, FAST) as cluster, connect(cluster.address()) as client:
        assert values(client) == [value]
        eventually(lambda: "heal" in logged(tmp_path, "b1"))
        cluster.wait_until_healed()

    assert cluster.complaints() == []
    assert logged(tmp_path, "b1").count("damage") == 1
    assert logged(tmp_path, "v1").count("seal") == 1
    assert ("move" in logged(tmp_path, "v1")) == is_released_file
    kept = [it.read_bytes() for it in file.parent.glob("damaged-*.db")]
    assert kept == [content] * is_released_file


@pytest.mark.linux("prlimit")
def test_a_primary_with_a_full_disk_is_failed_over_and_can_be_started_alone(tmp_path):
    with ServedCluster(tmp_path) as cluster, connect(cluster.address()) as client:
        cluster.wait_until_healed()
        client.create_topic("t")
        client.produce("t", b"a")
        primary = cluster.heads()[0].primary.broker
        resource.prlimit(cluster.pid(primary), resource.RLIMIT_FSIZE, (1_000, 1_000))
        client.produce("t", b"b")
        eventually(cluster.complaints)

        (tmp_path / f"{primary}.down").unlink()
        eventually(lambda: logged(tmp_path, primary).count("start") == 2)
        eventually(client.health)
        assert values(client) == [b"a", b"b"]

    (complaint,) = cluster.complaints()
    assert f"delete {primary}.down" in complaint
    assert logged(tmp_path, primary)[:4] == ["format", "start", "failure", "start"]
    assert "failover" in logged(tmp_path, "v1")


@pytest.mark.parametrize(("delete", "path"), [(shutil.rmtree, "b1"), (os.unlink, "b1/data/db-wal")])
def test_a_store_whose_files_have_vanished_acknowledges_nothing(delete, path, tmp_path):
    with ServedCluster(tmp_path, "--brokers=1") as cluster, connect(cluster.address()) as client:
        client.create_topic("t")
        client.produce("t", b"acknowledged")
        delete(tmp_path / path)

        with pytest.raises(RequestError, match="may have taken effect"):
            connect(cluster.address(), timeout=1).produce("t", b"b")
        eventually(cluster.complaints)

    assert "were deleted" in cluster.complaints()[0]
    assert not (tmp_path / "b1.down").exists()
    assert path == "b1" or b"acknowledged" in (tmp_path / "b1/data/db").read_bytes()


def test_a_cluster_is_formed_again_if_that_was_interrupted(tmp_path, monkeypatch):
    def interrupt(*_):
        if (tmp_path / "b2").exists():
            raise KeyboardInterrupt

    monkeypatch.setattr(folders, "sync", interrupt)
    with pytest.raises(KeyboardInterrupt):
        folders.form(tmp_path, folders.new_formation(3, 1000))

    with ServedCluster(tmp_path) as cluster, connect(cluster.address()) as client:
        assert client.create_topic("t").topic == "t"
    assert not (tmp_path / folders.FORMING).exists()


def test_a_restarted_frontend_gives_out_no_client_name_again(tmp_path):
    """Both lives of f2 see the same connections, so any counter would repeat a name.

    The store would take the second record for the first, and acknowledge it without storing it.
    """
    with ServedCluster(tmp_path) as cluster, connect(cluster.address()) as client:
        cluster.wait_until_healed()
        client.create_topic("t")
        client.produce("t", b"a", frontend="f2")
        cluster.kill("f2")
        cluster.start("f2")
        client.produce("t", b"b", frontend="f2")

        assert values(client) == [b"a", b"b"]


@pytest.mark.skipif(why_no_tracing() is not None, reason="needs strace: apt-get install strace")
def test_a_served_node_writes_and_syncs_before_it_confirms(tmp_path):
    """`strace` writes the system calls of each process to a file of its own."""
    root, calls = tmp_path / "cluster", "trace=pwrite64,fsync,fdatasync,sendto,sendmsg"
    strace = ["strace", "-ff", "-y", "-s", "5000", "-e", calls, "-o", tmp_path / "trace"]
    serve = [sys.executable, "-m", "malachi_model.checker", "serve", root, "--port=0"]
    command = [*strace, *serve, "--brokers=1", "--until-stdin-ends"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert any(line.startswith(b"Ready") for line in process.stdout)
        with connect((root / "f1.address").read_text().strip()) as client:
            client.create_topic("the-topic")
            client.produce("the-topic", b"the-record")
        pids = {node: int((root / f"{node}.pid").read_text()) for node in ("v1", "b1")}

    for node, data, reply in (("v1", "the-topic", "Created"), ("b1", "the-record", "Stored")):
        trace = (tmp_path / f"trace.{pids[node]}").read_text()
        earlier = trace[: re.search(rf"(?m)^send.*{reply}", trace).start()]
        on_log = [call for call in earlier.splitlines() if "/db-wal>" in call]
        assert any(data in call for call in on_log), node
        assert on_log[-1].startswith(("fsync", "fdatasync")), node


def test_the_status_shows_nodes_copies_and_the_lag_of_groups_across_a_split(tmp_path, capsys):
    """The first range has three records, and its upper half has two more.

    One group is still in the first range. The other reads the halves, with the first as ancestor.
    """

    def status(*options):
        code = run(["serve", str(tmp_path), "--status", *options])
        return code, "".join(capsys.readouterr())

    with ServedCluster(tmp_path) as cluster, connect(cluster.address()) as client:
        cluster.wait_until_healed()
        whole = client.create_topic("t")
        client.delete_topic(client.create_topic("gone").topic)
        client.produce("t", b"a", b"b", b"c")
        client.commit("old\n", whole, Cursor(0, 1))
        lower, upper = client.split(whole)
        client.produce("t", b"d", b"e")
        client.commit("new", lower, Cursor(0, 2))
        client.commit("new", upper, Cursor(1, 1))

        code, printed = status("--format=json")
        assert code == Exit.OK
        validator("serve-status").validate(json.loads(printed))
        (topic,) = json.loads(printed)["topics"]
        assert [(block["end"], block["lag"]) for block in topic["ranges"]] == [
            (3, {"old\n": 2, "new": 1}),
            (0, {"old\n": 0, "new": 0}),
            (2, {"old\n": 2, "new": 1}),
        ]
        cluster.kill("b2")
        code, printed = status()
        assert code == Exit.UNDETERMINED
        for said in ("down until you delete", "b2 unknown", r"old\n lags by 2 records"):
            assert said in printed
        cluster.kill("v1")
        assert "The topics are unknown" in status()[1]
        validator("serve-status").validate(json.loads(status("--format=json")[1]))
        cluster.process.kill()

    eventually(lambda: not folders.is_running(tmp_path))
    code, printed = status()
    assert (code, "no cluster runs" in printed) == (Exit.USAGE, True)
