"""`conform live` reads the pages of generation G4, and refuses a protocol that it cannot speak."""

from struct import pack

import pytest

from extensions.observe.tests.support.live_clusters import QUICK, SECRET, demo, live
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.live import frames
from malachi_model.extensions.observe.live.demo.g3 import G4Session
from malachi_model.extensions.observe.live.frames import ApiKey


def stored_batch(base, *values):
    """Return the bytes of a batch as its producer appended it, after its first offset."""
    entries = b"".join(b"\0\0" + pack(">I", len(it)) + it + pack(">QI", 7, 0) for it in values)
    return pack(">QBIII", base, 0, len(values), len(entries), len(entries)) + entries


def test_the_records_of_stored_batches_get_their_positions_from_the_page():
    head = b"\2ab" + pack(">HQIQQB", 1, 43, 1, 0, 0, 1) + pack(">HBH", 1, 0, 2)
    payload = head + stored_batch(40, b"a", b"b") + stored_batch(42, b"c")

    page = frames.decode_payload(frames.LAYOUTS[ApiKey.FETCH_STORED][1], payload)["page"]

    found = [(*entry["pos"].values(), entry["record"]["value"]) for entry in page["batch"]]
    assert found == [(1, 40, b"a"), (1, 41, b"b"), (1, 42, b"c")]
    assert (page["next"], page["skip"]) == (b"ab", 1)


@pytest.mark.parametrize("key", [ApiKey.FETCH_STORED, ApiKey.OPEN_STREAM])
@pytest.mark.parametrize(("front", "said"), [("f1", "speaks none"), ("f3", "the same release")])
def test_a_node_that_lacks_a_request_is_refused_before_anything_is_written(
    key, front, said, capsys, tmp_path, monkeypatch
):
    served = G4Session.handlers

    def handlers(session):
        lacking = key if session.front == front else None
        return {known: it for known, it in served(session).items() if known != lacking}

    monkeypatch.setattr(G4Session, "handlers", handlers)
    monkeypatch.setenv("MALACHI_PASSWORD", SECRET)
    with demo("G4") as cluster:
        code, out, err = live(capsys, tmp_path, *cluster.addresses, "--user=app", *QUICK)
        topics = [name for each in cluster.cluster.control.vnodes.values() for name in each.topics]

    assert (code, out, topics) == (Exit.USAGE, "", [])
    assert said in err
    assert str(cluster.shared.addresses[front]) in err
