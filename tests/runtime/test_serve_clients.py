"""What clients get from a real cluster: requests, limits, and refusals of bad input."""

import asyncio
import json
import re
import select
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest

from malachi_model import Cursor, Record, RequestError, connect
from malachi_model.checker.runtime import clients
from malachi_model.checker.runtime.served_cluster import PATIENCE_SECONDS, ServedCluster
from malachi_model.checker.runtime.wire import HostError
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import RequestId

PAGE = Path(__file__).parents[2] / "docs/reference/serve.md"
NUMBERS = count()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster of real processes, which must exit cleanly and log nothing."""
    with ServedCluster(tmp_path_factory.mktemp("cluster")) as served:
        yield served
    assert (served.process.returncode, served.complaints()) == (0, [])
    assert {log.read_text() for log in served.root.glob("*.log")} == {""}


@pytest.fixture
def client(cluster):
    """A client that is connected to the cluster."""
    with connect(cluster.address(), timeout=PATIENCE_SECONDS) as connected:
        yield connected


@pytest.fixture
def topic(client):
    """The name of a newly created topic."""
    return client.create_topic(f"t{next(NUMBERS)}").topic


def values(client, topic):
    """Consume the topic, and return the values of its records."""
    return [record.value for record in client.consume(topic)]


def line_of(**body):
    """A line of the wire protocol, from a client to frontend f1."""
    return json.dumps({"src": "app", "dest": "f1", "body": body}).encode() + b"\n"


def produce_line(topic, value):
    """A produce request on the wire, always with the same client name and request number."""
    operation = {"type": "Produce", "topic": topic, "records": [{"value": value}]}
    return line_of(type="Request", request={"client": "app", "number": 1}, operation=operation)


def send(address, data):
    """Send some lines and close that direction, as `nc -N` does. Return the stream of replies."""
    with socket.create_connection(address.split(":"), PATIENCE_SECONDS) as connection:
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        return connection.makefile("rb")


def replies(address, data):
    """Send raw bytes to a node, and return the bodies of its replies."""
    with send(address, data) as lines:
        return [json.loads(line)["body"] for line in lines]


def test_a_client_has_the_requests_of_a_simulated_cluster(cluster, client):
    """A client produces, reads, commits, splits, merges and seals over real connections."""
    whole = client.create_topic("orders")
    client.produce("orders", b"\xff\n", b"1" * 500, key=b"k")
    page = client.read(whole, frontend="f2")
    client.commit("billing", whole, page.cursor)
    halves = client.split(whole)
    parts = client.produce_batch("orders", [Record(b"%d" % it, b"x") for it in range(20)])
    merged = client.merge(*halves)
    client.seal_topic("orders")

    assert client.committed("billing", whole) == page.cursor
    assert {part.result.range_id for part in parts} == {*halves}
    assert client.ranges("orders") == [merged]
    assert values(client, "orders") == [b"\xff\n", b"1" * 500, *[b"x"] * 20]
    with pytest.raises(RequestError, match="cursor"):
        client.read(whole, Cursor(2**70, 2**70))
    cluster.wait_until(client.health, "the cluster is healthy")


def test_the_lines_of_the_manual_produce_a_record(cluster):
    """The page has two JSON blocks: what a client sends, and the exact replies."""
    sent, shown = re.findall(r"```json\n(.*?)```", PAGE.read_text("utf-8"), re.DOTALL)

    with send(cluster.address(), sent.encode()) as lines:
        assert lines.read().decode() == shown


@pytest.mark.slow
def test_a_client_that_uses_its_name_and_number_again_loses_no_record(cluster, client, topic):
    """Five produces have the same request id, across connections, frontends and a restart.

    None may be taken for a duplicate.
    """
    told = []
    for value, frontend in zip("abc", ("f1", "f2", "f1"), strict=True):
        told += replies(cluster.address(frontend), produce_line(topic, value))
    cluster.kill("f1")
    assert len(values(client, topic)) == 3  # The client has moved to f2.
    cluster.start("f1")
    told += replies(cluster.address(), produce_line(topic, "d") + produce_line(topic, "e"))

    assert [reply["result"]["first"] for reply in told] == [0, 1, 2, 3, 4]
    assert values(client, topic) == [b"a", b"b", b"c", b"d", b"e"]


@pytest.mark.slow
@pytest.mark.parametrize(("size", "records"), [(20_000_000, 1), (2**19, 2), (1, 1001)])
def test_a_large_batch_is_refused_before_any_store_sees_it(size, records, cluster, client, topic):
    """Each batch has too many bytes or records.

    No segment opens, and the next batch gets offset 0.
    """
    with pytest.raises(RequestError, match="the limit is") as raised:
        client.produce(topic, *[b"x" * size] * records)

    assert (raised.value.reason, raised.value.may_have_taken_effect) == ("too_large", False)
    assert topic not in {head.id.range_id.topic for head in cluster.heads()}
    assert client.produce(topic, b"x" * 1_000_000).first == 0


@pytest.mark.slow
def test_64_producers_all_get_their_batches_stored_without_a_timeout(cluster, client, topic):
    """Each producer stores two batches of 100 records, which must fill 12,800 offsets without a
    gap.

    However much a reader then asks for, a page has at most 1,000.
    """

    def produce(_number):
        with connect(cluster.address(), timeout=PATIENCE_SECONDS) as producer:
            offsets = []
            while len(offsets) < 2:
                try:
                    offsets.append(producer.produce(topic, *[b"x" * 100] * 100).first)
                except RequestError as error:
                    if error.reason != "overloaded":  # A very busy machine may refuse a few.
                        raise
            return offsets

    with ThreadPoolExecutor(64) as pool:
        offsets = [offset for of_one in pool.map(produce, range(64)) for offset in of_one]

    assert sorted(offsets) == list(range(0, 12_800, 100))
    assert len(client.read(client.ranges(topic)[0], max_records=10**9).records) <= 1000


@pytest.mark.slow
def test_a_request_beyond_the_open_ones_is_refused_while_they_still_wait(cluster, client, topic):
    """With the control plane paused, clients send one request more than a frontend keeps open.

    Exactly one is refused at once. The others succeed when v1 resumes.
    """
    with ExitStack() as stack:
        cluster.pause("v1")
        stack.callback(cluster.resume, "v1")
        lines = [produce_line(topic, "x")] * (clients.MOST_OPEN + 1)
        streams = [stack.enter_context(send(cluster.address(), line)) for line in lines]
        (first,) = select.select(streams, [], [], PATIENCE_SECONDS)[0]
        cluster.resume("v1")
        told = {stream: json.load(stream)["body"] for stream in streams}

    assert told.pop(first)["code"] == "overloaded"
    assert {reply["result"]["type"] for reply in told.values()} == {"Placement"}
    assert len(values(client, topic)) == clients.MOST_OPEN


def test_a_request_that_gets_no_turn_is_refused_and_never_reaches_the_role():
    """The batch of client a uses up the frontend's allowance of records, and is never answered.

    So that of b waits in the queue until its patience ends.
    """
    delivered = []
    full = m.Request(RequestId("p", 1), m.Produce("t", (Record(None, b""),) * clients.MOST_RECORDS))

    async def ask_twice():
        gate = clients.Clients(lambda sender, _: delivered.append(sender), patience=0.01)
        await asyncio.gather(*(gate.ask(full, RequestId(name, 1), 0) for name in "ab"))

    with pytest.raises(HostError, match="no turn"):
        asyncio.run(ask_twice())
    assert delivered == ["a"]


BAD_LINES = {
    "text": b"hello\n",
    "binary": b"\xff\x00\n",
    "list": b"[]\n",
    "deep": b"[" * 5000 + b"\n",
    "no-body": b'{"src": "a", "dest": "b"}\n',
    "no-type": line_of(type=[]),
    "unknown-type": line_of(type="Nonsense"),
    "float": produce_line("t", 1.5),
    "of-a-node": line_of(type="ListCopies"),
}


@pytest.mark.parametrize("node", ["f1", "b1", "v1"])
@pytest.mark.parametrize("name", BAD_LINES)
def test_a_malformed_line_closes_only_its_own_connection(name, node, cluster, client, topic):
    """The valid produce after the bad line is never read, and the node keeps running."""
    pid = cluster.pid(node)

    (reply,) = replies(cluster.address(node), BAD_LINES[name] + produce_line(topic, "unread"))

    assert reply["code"] == "malformed"
    assert (values(client, topic), cluster.pid(node)) == ([], pid)


def test_a_node_of_another_cluster_is_refused(cluster):
    (reply,) = replies(cluster.address("b1"), line_of(type="Hello", cluster="other", node="v1"))

    assert reply["code"] == "wrong_cluster"


@pytest.mark.parametrize("operation", [m.RetireBroker("b1"), m.AddVnode("v2")])
def test_the_nodes_are_fixed(operation, cluster):
    assert cluster.request(operation) == clients.FIXED_NODES


def test_without_a_cluster_connect_says_how_to_start_one():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with pytest.raises(ConnectionError, match="malachi-model serve"):
            connect(f"127.0.0.1:{unused.getsockname()[1]}", timeout=0.01)
    with pytest.raises(ValueError, match="address"):
        connect("my-cluster")
