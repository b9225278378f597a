"""The shipped store in JavaScript passes the test of its role, and keeps its copies in files."""

import json
import shutil
import subprocess
from importlib.resources import files

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit

pytestmark = pytest.mark.skipif(
    shutil.which("node") is None, reason="node is not installed: apt-get install nodejs"
)

PROGRAM = ["node", str(files("malachi_model.checker.conform.adapters") / "store.js")]
STORE = ["conform", "run", "--role", "store", "--turn-ms", "30000"]


@pytest.mark.long_except(every=4)
@pytest.mark.slow
@pytest.mark.parametrize(
    "only", ["plain-*", "every-operation", "restart-with-all-kinds-of-copies", "random-5"]
)
def test_the_example_passes_a_sample_of_the_runs(only):
    assert run([*STORE, "--only", only, "--", *PROGRAM]) == Exit.OK


@pytest.mark.long
def test_the_example_passes_the_default_runs():
    assert run([*STORE, "--", *PROGRAM]) == Exit.OK


def last_sends(folder, fresh_id, *events):
    """Start a process as b1, and return the bodies that it sends at the last event."""
    settings = {"segment_max_bytes": 100}
    init = {"type": "Init", "role": "store", "folder": str(folder), "settings": settings}
    bodies = [init, {"type": "Start", "fresh_id": fresh_id}, *events]
    lines = "".join(
        json.dumps({"src": "f1", "dest": "b1", "body": body | {"msg_id": number}}) + "\n"
        for number, body in enumerate(bodies)
    )
    done = subprocess.run(
        PROGRAM, input=lines, capture_output=True, text=True, check=True, timeout=60
    )
    return [sent["body"] for sent in json.loads(done.stdout.splitlines()[-1])["body"]["sends"]]


@pytest.mark.slow
def test_a_new_process_has_what_the_last_one_answered_and_ignores_a_torn_write(tmp_path):
    """[TGT-2, TGT-14] Four processes use one folder in turn.

    The first appends a record. The second lists that copy under the first disk id, despite a
    half-written file. The third removes the copy, so the fourth refuses to append to it.
    """
    disk, start = {"broker": "b1", "id": 0}, {"#bigint": str(2**63)}
    segment_id = {"range_id": {"topic": "t", "seq": 0}, "seq": 0}
    segment = {"id": segment_id, "start": start, "replicas": [disk], "seal": None, "moves": 0}
    record = {"key": None, "value": {"#bytes": "/w=="}, "headers": []}
    request = {"client": "p1", "number": 1}
    append = {"type": "Append", "request": request, "segment": segment, "records": [record]}
    remove = {"type": "Remove", "segment_id": segment_id, "moves": None}

    (stored,) = last_sends(tmp_path, 0, append)
    (tmp_path / "draft").write_text('{"id": {"ran')
    (inventory,) = last_sends(tmp_path, 1, {"type": "ListCopies"})
    last_sends(tmp_path, 2, remove)
    (refusal,) = last_sends(tmp_path, 3, append)

    report = {"status": "fenced", "end": {"#bigint": str(2**63 + 1)}, "size": 40, "move": 0}
    assert (stored["type"], stored["offset"]) == ("Stored", start)
    assert (inventory["disk"], inventory["copies"]) == (disk, [[segment_id, report]])
    assert refusal["type"] == "Closed"
