"""The demo server answers as Malachi does, also in what `conform live` never asks.

A `Wire` is a raw client connection. Its `ask` returns the fields of the response, or the error as a
string. In a recorded conversation, ">" marks a frame that the client sent.
"""

import asyncio
import signal
import subprocess
import sys
from contextlib import ExitStack, closing

import pytest

from extensions.observe.tests.support.live_clusters import Wire, demo, recorded
from malachi_model.extensions.observe.live import frames, positions
from malachi_model.extensions.observe.live.connections import Address
from malachi_model.extensions.observe.live.demo import servers
from malachi_model.extensions.observe.live.frames import ApiKey, Push, Start

RECORD = {"key": b"a", "value": b"1", "timestamp": 7, "headers": [{"name": b"h", "value": b"v"}]}
READ = {"max": 0, "max_bytes": 1000, "accept": 1}


@pytest.mark.parametrize("name", ["01-ordinary", "02-groups"])
def test_a_recorded_conversation_gets_the_answers_of_the_real_node(name, monkeypatch):
    # The real node has no repairs: it lets a commit move a group back.
    monkeypatch.setattr(servers, "add_repairs", lambda rules: rules)
    with demo(login=None) as cluster, ExitStack() as stack:
        wires = {}
        for line in (each for each in recorded(name) if "hex" in each):
            if line["conn"] not in wires:
                wires[line["conn"]] = stack.enter_context(closing(Wire(cluster.addresses[0])))
            wire, frame = wires[line["conn"]], bytes.fromhex(line["hex"])
            if line["dir"] == ">":
                wire.write(frame)
            else:
                assert wire.frame() == frame or "token" in line["decoded"], line["decoded"]


def logged_in(stack, address, wait=None):
    """Return a connection that has logged in, and that `stack` will close."""
    wire = stack.enter_context(closing(Wire(address, wait)))
    assert wire.ask(ApiKey.AUTH, user=None, password=None)["token"]
    return wire


def test_a_subscriber_is_pushed_what_its_window_allows_and_an_ack_commits():
    member = {"topic": "t", "group": "g", "member": None}
    with demo(login=None) as cluster, ExitStack() as stack:
        wire, other = (logged_in(stack, cluster.addresses[0]) for _ in range(2))
        other.ask(ApiKey.CREATE_TOPIC, topic="t", bits=8)
        other.ask(ApiKey.PRODUCE, topic="t", records=[RECORD] * 3)
        wire.send(ApiKey.SUBSCRIBE, **member, window=2, max=9)
        first = wire.next(frames.FETCHED)

        assert first["records"] == [RECORD] * 2
        assert wire.ask(ApiKey.CREATE_TOPIC, topic="u", bits=8) == "unexpected_frame"
        wire.send(ApiKey.STREAM_ACK, **member, cursor=first["cursor"], count=2)
        assert wire.next(frames.FETCHED)["records"] == [RECORD]
        assert other.ask(ApiKey.FETCH, **member, cursor=None, max=9, wait_ms=0)["records"] == [
            RECORD
        ]


def test_bad_frames_are_refused_as_the_real_node_refuses_them():
    with demo(login=None) as cluster, ExitStack() as stack:
        stranger = stack.enter_context(closing(Wire(cluster.addresses[0])))
        assert (stranger.ask(ApiKey.CLUSTER_STATE), stranger.frame()) == ("auth_required", b"")
        wire = logged_in(stack, cluster.addresses[0])
        assert wire.ask(ApiKey.CREATE_TOPIC, topic="a/b", bits=8) == "invalid_topic_name"
        assert wire.ask(ApiKey.PRODUCE, topic="none", records=[RECORD]) == "no_such_topic"
        assert wire.ask(ApiKey.COMMIT, topic="t", group="g", cursor="nonsense") == "invalid_cursor"
        # A truncated request, and then the length of a frame above the limit of 16 MiB.
        wire.write(frames.with_length_prefix(b"\0\1\0\0\0\1\1") + (17 << 20).to_bytes(4))
        assert [wire.next(), wire.next(), wire.frame()] == [
            "malformed_request",
            "frame_too_large",
            b"",
        ]


def test_routes_have_the_version_of_the_newest_encoder():
    (line,) = (each for each in recorded("newest-frames") if "a new topic" in each["what"])
    with demo("G3", login=None) as cluster, ExitStack() as stack:
        wire = logged_in(stack, cluster.addresses[0])
        wire.ask(ApiKey.CREATE_TOPIC, topic="orders", bits=8)

        assert (
            wire.ask(ApiKey.TOPIC_ROUTES, topic="orders")["version"] == line["decoded"]["version"]
        )


@pytest.fixture
def g3():
    """Connections to the nodes of a cluster whose range has one segment, the primary first."""
    with demo("G3", login=None, roll_ms=10**9) as cluster, ExitStack() as stack:
        wires = {f"b{at}": logged_in(stack, each) for at, each in enumerate(cluster.addresses, 1)}
        first = logged_in(stack, cluster.addresses[0])
        first.ask(ApiKey.CREATE_TOPIC, topic="t", bits=8)
        assert append(first, open_stream(first)["stream"], 0)["errors"] == []
        routes = wires["b1"].ask(ApiKey.TOPIC_ROUTES, topic="t")
        primary = wires.pop(routes["ranges"][0]["seg"]["primary"])
        while True:  # until it has heard of the record
            page = primary.ask(
                ApiKey.FETCH_RANGE, **routed(primary), **READ, start={"kind": 0}, wait_ms=99
            )
            if isinstance(page, dict) and page["page"]["batch"]:
                break
        yield primary, *wires.values()


def routed(wire):
    """Return the fields that name range 0 of the topic, with the current version of the routes."""
    version = wire.ask(ApiKey.TOPIC_ROUTES, topic="t")["version"]
    return {"topic": "t", "range": 0, "routes_version": version}


def open_stream(wire, **changes):
    """Ask for a producer stream to range 0, and return the response."""
    fields = {
        "codec": 0,
        "window_appends": 999,
        "window_bytes": 99,
        "producer_id": None,
        "label": None,
    }
    return wire.ask(ApiKey.OPEN_STREAM, **routed(wire) | fields | changes)


def append(wire, stream, sequence, flags=0):
    """Append one record to a stream, and return the next frame from the server."""
    wire.send(
        ApiKey.APPEND, stream=stream, sequence=sequence, batch=[{"flags": flags, "record": RECORD}]
    )
    return wire.next()


def test_only_the_primary_opens_a_stream_and_a_gap_ends_it(g3):
    primary, follower, _ = g3

    assert open_stream(follower) == "moved"
    assert open_stream(primary, routes_version=1) == "stale_routes"
    opened = open_stream(primary)
    assert (opened["appends"], opened["bytes"]) == (64, 99)
    # Sequence 0 has the tombstone flag, 1 is a normal append, and 3 skips a number.
    acks = [append(primary, opened["stream"], *each) for each in ((0, 1), (1,), (3,))]
    assert [(each["n"], [one["reason"] for one in each["errors"]]) for each in acks] == [
        (1, ["tombstone_unsupported"]),
        (2, []),
        (2, ["sequence_gap"]),
    ]
    assert append(primary, opened["stream"], 2) == "unknown_stream"


def test_a_consume_stream_is_pushed_the_next_page_after_an_ack(g3):
    primary = g3[0]
    append(primary, open_stream(primary)["stream"], 0)
    start = {"kind": Start.EARLIEST}
    stream = primary.ask(ApiKey.OPEN_CONSUME, **routed(primary), **READ, start=start, window=1)[
        "stream"
    ]
    first = primary.next()
    primary.send(ApiKey.CONSUME_ACK, stream=stream, pos=first["page"]["ack"], window=0)
    pushes = [first, primary.next()]

    assert [(each["kind"], each["page"]["backlog"], each["page"]["batch"]) for each in pushes] == [
        (Push.RECORDS, 1 - at, [{"pos": {"source": 0, "offset": at}, "flags": 0, "record": RECORD}])
        for at in range(2)
    ]


def test_a_token_past_the_end_is_an_invalid_position(g3):
    def read(key, offset, **more):
        start = {"kind": Start.TOKEN, "token": positions.encode_token("t", 0, (0, offset))}
        return g3[0].ask(key, **routed(g3[0]), **READ, start=start, **more)

    assert read(ApiKey.FETCH_RANGE, 1, wait_ms=0)["page"]["batch"] == []
    assert read(ApiKey.FETCH_RANGE, 2, wait_ms=0) == "invalid_position"
    assert read(ApiKey.OPEN_CONSUME, 2, window=1) == "invalid_position"


def test_only_the_member_that_holds_a_range_commits_it(g3):
    wire, group = g3[0], {"topic": "t", "group": "g"}

    def commit(member, generation, topic="t"):
        at = [{"range": 0, "token": positions.encode_token(topic, 0, (0, 1))}]
        return wire.ask(
            ApiKey.COMMIT_OFFSETS, **group, member=member, generation=generation, positions=at
        )

    assert commit("a", 0) == "unknown_member"
    first, second = (wire.ask(ApiKey.JOIN_GROUP, **group, member=each) for each in "ab")
    assert (first["ranges"], second["ranges"]) == ([0], [0])
    assert wire.ask(ApiKey.GROUP_HEARTBEAT, **group, member="a", generation=0)["ranges"] == []
    assert commit("a", second["generation"]) == "not_assigned"
    assert commit("b", first["generation"]) == "stale_generation"
    assert commit("b", second["generation"], "other") == "invalid_position"
    assert commit("b", second["generation"]) == {}
    start = {"kind": Start.COMMIT, "group": "g"}
    opened = wire.ask(ApiKey.OPEN_CONSUME, **routed(wire), **READ, start=start, window=1)
    assert positions.decode_token(opened["token"], "t") == (0, (0, 1))


def test_the_server_alone_prints_its_addresses_and_ends_with_ctrl_c():
    command = [sys.executable, "-m", "malachi_model.checker", "conform", "demo-server"]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as server:
        try:
            printed = [each.split(":") for each in server.stdout.readline().split()]
            addresses = [Address(host, int(port)) for host, port in printed]
            with asyncio.Runner() as runner, ExitStack() as stack:
                wire = logged_in(stack, addresses[2], runner.run)
                brokers = wire.ask(ApiKey.CLUSTER_STATE)["brokers"]
        finally:
            server.send_signal(signal.SIGINT)

        assert [(each["host"], each["port"]) for each in brokers] == addresses
        assert (server.wait(), server.stderr.read()) == (0, "")
