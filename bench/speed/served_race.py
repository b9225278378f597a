"""Races `malachi-model serve` against another release of it, and against NATS JetStream.

Each side has three replicas that sync every write, and gets the same closed loops from thin clients
on raw sockets. NATS has no batches, so all writes are single records. The sides take turns in the
order A B C C B A, so that a machine that gets slower favours none. At the end, all records are read
back. It needs an otherwise idle machine.
"""

import json
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from uuid import uuid4

import psutil

from bench.arguments import new_parser

HOST = "127.0.0.1"
LOADS = ((1, 100), (16, 100), (8, 10_000))
"""The number of producers, and the bytes of a record."""
PAGE, REPLICAS, TIMEOUT = 1_000, 3, 30

Json = Any


class Socket:
    """A connection whose input is read in lines."""

    def __init__(self, port: int, timeout: float = TIMEOUT) -> None:
        self.socket = socket.create_connection((HOST, port), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.lines = self.socket.makefile("rb")

    def close(self) -> None:
        """Close the connection."""
        self.lines.close()
        self.socket.close()


class ServeClient(Socket):
    """A client of `serve`."""

    def ask(self, **operation: Json) -> Json:
        """Return the result of a request."""
        body = {"type": "Request", "request": {"client": "r", "number": 1}, "operation": operation}
        self.socket.sendall(json.dumps({"src": "r", "dest": "f1", "body": body}).encode() + b"\n")
        return json.loads(self.lines.readline())["body"]["result"]

    def write(self, value: str) -> None:
        """Store a record."""
        result = self.ask(type="Produce", topic="t", records=[{"value": value}])
        assert result["type"] == "Placement", result

    def read_sizes(self, count: int) -> list[int]:
        """Return the sizes of the first records."""
        sizes: list[int] = []
        cursor, range_id = "start", {"topic": "t", "seq": 0}
        while len(sizes) < count:
            page = self.ask(type="Consume", range_id=range_id, cursor=cursor, max_records=PAGE)
            assert page["records"], "records are missing"
            sizes += [len(record["value"]) for record in page["records"]]
            cursor = page["cursor"]
        return sizes


class NatsClient(Socket):
    """A client of NATS."""

    def __init__(self, port: int, timeout: float = TIMEOUT) -> None:
        super().__init__(port, timeout)
        self._inbox = f"inbox.{uuid4().hex}"
        self.socket.sendall(f'CONNECT {{"verbose":false}}\r\nSUB {self._inbox} 1\r\n'.encode())

    def ask(self, subject: str, text: str) -> None:
        """Send a request, and raise OSError unless it succeeds."""
        self._publish(subject, text)
        if "error" in (reply := json.loads(self._receive())):
            raise OSError(reply)

    def write(self, value: str) -> None:
        """Store a record."""
        self.ask("t", value)

    def read_sizes(self, count: int) -> list[int]:
        """Return the sizes of the first records."""
        config = {"name": "c", "ack_policy": "none", "num_replicas": 1, "mem_storage": True}
        self.ask("$JS.API.CONSUMER.CREATE.t.c", json.dumps({"stream_name": "t", "config": config}))
        sizes: list[int] = []
        while batch := min(PAGE, count - len(sizes)):
            self._publish("$JS.API.CONSUMER.MSG.NEXT.t.c", json.dumps({"batch": batch}))
            sizes += [len(self._receive()) for _ in range(batch)]
        return sizes

    def _publish(self, subject: str, text: str) -> None:
        self.socket.sendall(f"PUB {subject} {self._inbox} {len(text)}\r\n{text}\r\n".encode())

    def _receive(self) -> bytes:
        while not (line := self.lines.readline()).startswith(b"MSG"):
            if not line or line.startswith(b"-ERR"):
                raise OSError(line)
            if line.startswith(b"PING"):
                self.socket.sendall(b"PONG\r\n")
        return self.lines.read(int(line.split()[-1]) + 2)[:-2]


@dataclass
class Side:
    """A running cluster, and the sizes of the records that it has acknowledged."""

    connect: Callable[[], ServeClient | NatsClient]
    pids: list[int]
    written: list[int] = field(default_factory=list)

    def cpu_seconds(self) -> float:
        """Return the processor time that its processes have used."""
        return sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in self.pids)


@dataclass
class Tally:
    """The measurements of one side under one load."""

    latencies: list[float] = field(default_factory=list)
    seconds: float = 0
    cpu_seconds: float = 0

    @property
    def rate(self) -> float:
        """The records per second."""
        return len(self.latencies) / self.seconds

    def __str__(self) -> str:
        times, count = sorted(self.latencies), len(self.latencies)
        return (
            f"{self.rate:,.0f} records/s, median {times[count // 2] * 1e3:.1f} ms,"
            f" p99 {times[count * 99 // 100] * 1e3:.1f} ms,"
            f" {self.cpu_seconds / count * 1e3:.2f} CPU ms each"
        )


def start_serve(command: list[str], stack: ExitStack) -> Side:
    """Start a cluster of `serve` with the topic t."""
    root = Path(stack.enter_context(TemporaryDirectory()))
    argv = [*command, "serve", "--port=0", "--until-stdin-ends", str(root)]
    # Another release refuses to run inside this checkout.
    process = subprocess.Popen(argv, cwd=root, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    stack.enter_context(process)
    if not any(line.startswith(b"Ready") for line in process.stdout or ()):
        sys.exit(f"{command[0]} has started no cluster")
    port = int((root / "f1.address").read_text("utf-8").rpartition(":")[2])
    with closing(ServeClient(port)) as client:
        while client.ask(type="CheckHealth")["obstacles"]:
            time.sleep(0.05)
        client.ask(type="CreateTopic", topic="t", bits=8)
    pids = [int(file.read_text("utf-8")) for file in root.glob("*.pid")]
    return Side(lambda: ServeClient(port), [process.pid, *pids])


def start_nats(program: str, stack: ExitStack) -> Side:
    """Start three nodes of NATS with the stream t."""
    subprocess.run([program, "-v"], check=True)
    root = Path(stack.enter_context(TemporaryDirectory()))
    with ExitStack() as held:
        free = [held.enter_context(socket.create_server((HOST, 0))) for _ in range(2 * REPLICAS)]
        ports = [listener.getsockname()[1] for listener in free]
    routes = ",".join(f'"nats://{HOST}:{port}"' for port in ports[REPLICAS:])
    nodes = []
    for number in range(REPLICAS):
        config = root / f"{number}.conf"
        config.write_text(
            f'server_name: n{number}\nlisten: "{HOST}:{ports[number]}"\n'
            f'jetstream {{ store_dir: "{root}/{number}", sync_interval: always }}\n'
            f'cluster {{ name: race, listen: "{HOST}:{ports[REPLICAS + number]}",'
            f" routes: [{routes}] }}\n",
            "utf-8",
        )
        node = subprocess.Popen([program, "-c", config, "-l", config.with_suffix(".log")])
        nodes.append(stack.enter_context(node))
        stack.callback(node.kill)
    stream = {"name": "t", "subjects": ["t"], "storage": "file", "num_replicas": REPLICAS}
    deadline = time.monotonic() + TIMEOUT
    while all(node.poll() is None for node in nodes) and time.monotonic() < deadline:
        with suppress(OSError), closing(NatsClient(ports[0], timeout=1)) as client:
            client.ask("$JS.API.STREAM.CREATE.t", json.dumps(stream))
            return Side(lambda: NatsClient(ports[0]), [node.pid for node in nodes])
        time.sleep(0.1)
    sys.exit("NATS has formed no cluster: it needs release 2.10 or later")


def take_turn(side: Side, tally: Tally, producers: int, size: int, seconds: float) -> None:
    """Let some producers write for a while."""

    def produce(_number: int) -> None:
        with closing(side.connect()) as client:
            while (sent := time.monotonic()) < began + seconds:
                client.write("x" * size)
                tally.latencies.append(time.monotonic() - sent)
                side.written.append(size)

    used, began = side.cpu_seconds(), time.monotonic()
    with ThreadPoolExecutor(producers) as pool:
        list(pool.map(produce, range(producers)))
    tally.seconds += time.monotonic() - began
    tally.cpu_seconds += side.cpu_seconds() - used


def main() -> None:
    """Print the figures of each side under each load."""
    parser = new_parser(__doc__)
    parser.add_argument("--against", metavar="PATH", help="another release's `malachi-model`")
    parser.add_argument("--nats", metavar="PROGRAM", help="`nats-server`, 2.10 or later")
    parser.add_argument("--seconds", type=float, default=2, help="of each turn")
    options = parser.parse_args()
    with ExitStack() as stack:
        sides = {"ours": start_serve([sys.executable, "-m", "malachi_model.checker"], stack)}
        if options.against:
            sides["the other release"] = start_serve([str(Path(options.against).absolute())], stack)
        if options.nats:
            sides["NATS"] = start_nats(options.nats, stack)
        for producers, size in LOADS:
            tallies = {name: Tally() for name in sides}
            for name in (*sides, *reversed(sides)):
                take_turn(sides[name], tallies[name], producers, size, options.seconds)
            ours = tallies.pop("ours")
            print(f"{producers} at a time, {size:,} bytes each\n  ours: {ours}")
            for name, tally in tallies.items():
                print(f"  {name}: {tally}; ours has {ours.rate / tally.rate:.2f} times its rate")
        for name, side in sides.items():
            with closing(side.connect()) as client:
                assert client.read_sizes(len(side.written)) == side.written, name


if __name__ == "__main__":
    main()
