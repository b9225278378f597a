"""What clients get from a real cluster: requests, limits, and refusals of bad input."""

import asyncio
import json
import re
import resource
import select
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import pytest

from malachi_model import Cursor, Record, RequestError, connect
from malachi_model.extensions.target.runtime import clients, listeners, pages
from malachi_model.extensions.target.runtime.connection import Connection
from malachi_model.extensions.target.runtime.served_cluster import PATIENCE_SECONDS, ServedCluster
from malachi_model.extensions.target.runtime.wire import HostError
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import RequestId, Segment, Span

PAGE = Path(__file__).parents[4] / "extensions/target/docs/serve.md"
NUMBERS = count()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster of real processes, which must exit cleanly and log no traceback."""
    with ServedCluster(tmp_path_factory.mktemp("cluster")) as served:
        yield served
    assert (served.process.returncode, served.complaints()) == (0, [])
    assert [log for log in served.root.glob("*.log") if "Traceback" in log.read_text()] == []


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
    assert len(values(connect(cluster.address("f1")), topic)) == 3  # A new one finds f2 too.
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


@pytest.mark.parametrize(("size", "ignored_ticks"), [(1, 0), (pages.LARGE_PAGE_BYTES, 2)])
def test_only_a_large_page_is_not_sent_again_and_only_for_a_while(size, ignored_ticks):
    sent, request = pages.SentPages(ticks=2), RequestId("p", 1)
    segment = Segment((("t", 0), 0), 0, (), 0)
    sent.add(m.Served(request, segment.id, Span(0, (Record(None, b"x" * size),), (request,))))

    assert not sent.has_answered(m.Read(request, segment, 1, 10))
    for tick in range(3):
        assert sent.has_answered(m.Read(request, segment, 0, 10)) == (tick < ignored_ticks)
        sent.tick()


def test_waiting_reads_take_no_turn_from_a_write():
    delivered = []
    read = m.Request(RequestId("p", 1), m.Consume(("t", 0), "start", 1))
    write = m.Request(RequestId("p", 1), m.Produce("t", (Record(None, b""),)))

    async def ask_all():
        gate = clients.Clients(lambda _, it: delivered.append(it.operation), patience=0.01)
        asked = enumerate([*[read] * clients.MOST_OPEN, write])
        await asyncio.gather(*(gate.ask(it, RequestId("p", number), 0) for number, it in asked))

    with pytest.raises(HostError, match="no turn"):
        asyncio.run(ask_all())
    assert delivered == [*[read.operation] * clients.READS_AT_ONCE, write.operation]


@pytest.mark.slow
def test_a_page_of_large_records_is_smaller_but_never_empty(client, topic):
    written = [b"a" * 600_000, b"b" * 1_000_000, *[b"c"] * 50]
    whole = client.produce(topic, written[0]).range_id
    client.produce(topic, *written[1:])

    assert len(client.read(whole).records) == 1
    client.roll(topic)
    assert len(client.read(whole).records) == 1
    assert values(client, topic) == written


@pytest.mark.slow
@pytest.mark.linux("prlimit")
def test_too_many_connections_are_refused_and_harm_nobody_else(tmp_path):
    """The frontend has fewer descriptors than clients. The other nodes connect to it only later."""
    with ServedCluster(tmp_path) as cluster, connect(cluster.address()) as client:
        resource.prlimit(cluster.pid("f1"), resource.RLIMIT_NOFILE, (128, 128))
        with ExitStack() as stack:
            for _ in range(140):
                stack.enter_context(socket.create_connection(cluster.address().split(":")))
            with pytest.raises(HostError, match="32 connections already"):
                Connection(cluster.address(), PATIENCE_SECONDS)
            client.create_topic("t", frontend="f1")

        assert connect(cluster.address()).produce("t", b"x", frontend="f1").first == 0


def test_a_reply_does_not_wait_for_the_acknowledgement_of_the_last():
    """Without TCP_NODELAY, the second of two pipelined requests takes 40 ms."""

    async def option_of_accepted(listener):
        found = asyncio.get_running_loop().create_future()

        async def serve(_reader, writer):
            accepted = writer.get_extra_info("socket")
            found.set_result(accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))

        accepting = asyncio.create_task(listeners.accept_all("f1", listener, serve))
        await found
        accepting.cancel()
        return found.result()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(0)
        with socket.create_connection(listener.getsockname()):
            assert asyncio.run(option_of_accepted(listener))


THREADS_AND_FORKS = """
import os, signal, sys, threading
from concurrent.futures import ThreadPoolExecutor
from malachi_model import RequestError, connect

address, topic = sys.argv[1:]
clients = [connect(address) for _ in range(8)]
sys.setswitchinterval(1e-5)
with ThreadPoolExecutor(16) as pool:
    list(pool.map(lambda client: client.produce(topic, b"x"), clients * 2))

def outcome(client, name):
    try:
        return client.produce(name, b"x").range_id.topic
    except RequestError as error:
        return error.reason

def keep_busy():
    while True:
        busy.ranges(topic)

idle, busy = clients[:2]
threading.Thread(target=keep_busy, daemon=True).start()
for name in (topic, "no_such_topic") * 2:
    if os.fork() == 0:
        signal.alarm(90)
        os._exit({outcome(client, name) for client in (idle, busy) * 5} != {name})
os._exit([os.wait()[1] for _ in range(4)] != [0] * 4 or outcome(idle, topic) != topic)
"""


@pytest.mark.long
def test_threads_and_forks_each_get_their_own_replies(cluster, client, topic):
    """Threads send a new process's first requests at once. It then forks while a client is busy."""
    subprocess.run([sys.executable, "-c", THREADS_AND_FORKS, cluster.address(), topic], check=True)

    assert len(values(client, topic)) == 16 + 2 * 10 + 1


@contextmanager
def frontends_that_answer(*offsets):
    """Yield the address of fake frontends, and the requests that they get.

    Each connection answers one request, and adds the next offset to that request's number. With the
    offset None, it closes instead.
    """
    asked = []

    def serve():
        nodes = dict.fromkeys(("f1", "f2"), {"role": "frontend", "address": address})  # noqa: RUF024 - only read
        for offset in offsets:
            with listener.accept()[0] as connection, connection.makefile("rb") as lines:
                lines.readline()
                welcome = line_of(type="Welcome", cluster="c", nodes=nodes)
                connection.sendall(welcome.replace(b"app", b"f1"))
                body = json.loads(lines.readline())["body"]
                asked.append(body["operation"]["type"])
                if offset is not None:
                    body["request"]["number"] += offset
                    reply = line_of(type="Response", request=body["request"], result={"type": "Ok"})
                    connection.sendall(reply)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(PATIENCE_SECONDS)
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        pool.submit(serve)
        yield address, asked


@pytest.mark.parametrize("fault", [None, 1], ids=["no-reply", "reply-to-another"])
def test_without_its_own_reply_a_read_is_repeated_and_a_write_is_not(fault, monkeypatch):
    monkeypatch.setattr(
        "malachi_model.extensions.target.library.client.GREETING_SECONDS", PATIENCE_SECONDS
    )
    with frontends_that_answer(fault, fault, 0) as (address, asked), connect(address) as client:
        with pytest.raises(RequestError, match="may have taken effect"):
            client.produce("t", b"x")
        client.request(m.Describe("t"))

    assert asked == ["Produce", "Describe", "Describe"]


def test_a_client_sends_any_operation(client, topic):
    assert client.request(m.Describe(topic)).ranges[0][0] == (topic, 0)
    with pytest.raises(RequestError, match="fixed"):
        client.request(m.RetireBroker("b1"))
    with pytest.raises(TypeError, match="such as Produce"):
        client.request("Describe")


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
