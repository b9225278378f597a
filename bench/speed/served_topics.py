"""Does a write to a cluster of `malachi-model serve` cost more when there are more topics?

Two clusters get 100 and 1,000 topics, each with an active segment. They take turns, and the other
is paused meanwhile. One producer writes single records, and the cost is the processor time for each
write, which includes the nodes' work at their ticks. It fails if the stores' cost grows over 1.3
times. It needs Linux, and an otherwise idle machine.
"""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

from bench.arguments import new_parser
from malachi_model import connect
from malachi_model.extensions.target.runtime.served_cluster import ServedCluster

FEW, MANY, MOST_GROWTH = 100, 1_000, 1.3
STORES = ("b1", "b2", "b3")
NODES = (*STORES, "v1", "c1", "f1", "f2")
CREATORS = 16


def add_topics(cluster: ServedCluster, count: int) -> None:
    """Create some topics, each with one record."""

    def add(first: int) -> None:
        with connect(cluster.address()) as client:
            for number in range(first, count, CREATORS):
                client.produce(client.create_topic(f"t{number}").topic, b"x")

    cluster.wait_until_healed()
    with ThreadPoolExecutor(CREATORS) as pool:
        list(pool.map(add, range(CREATORS)))


def milliseconds(cluster: ServedCluster) -> Counter[str]:
    """Read the clocks."""
    used = {node: sum(psutil.Process(cluster.pid(node)).cpu_times()[:2]) for node in NODES}
    seconds = {
        "CPU of the stores": sum(used[store] for store in STORES),
        "CPU of all nodes": sum(used.values()),
        "elapsed time": time.monotonic(),
    }
    return Counter({clock: round(1000 * value) for clock, value in seconds.items()})


def main() -> None:
    """Print the costs, and exit with 1 if that of the stores misses its bound."""
    parser = new_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=4, help="of each of the four turns")
    seconds = parser.parse_args().seconds
    clusters: dict[int, ServedCluster] = {}
    spent: dict[int, Counter[str]] = {FEW: Counter(), MANY: Counter()}
    writes: Counter[int] = Counter()
    with TemporaryDirectory() as folder, ExitStack() as stack:
        for topics in (FEW, MANY):
            clusters[topics] = stack.enter_context(ServedCluster(Path(folder, str(topics))))
            add_topics(clusters[topics], topics)
            clusters[topics].pause(*NODES)
        for topics in (FEW, MANY, MANY, FEW):
            cluster = clusters[topics]
            before, deadline = milliseconds(cluster), time.monotonic() + seconds
            cluster.resume(*NODES)
            with connect(cluster.address()) as client:
                while time.monotonic() < deadline:
                    client.produce("t0", b"x" * 100)
                    writes[topics] += 1
            cluster.pause(*NODES)
            spent[topics] += milliseconds(cluster) - before
    growth = {}
    for clock in spent[FEW]:
        few, many = (spent[topics][clock] / writes[topics] for topics in (FEW, MANY))
        growth[clock] = many / few
        print(
            f"{clock} for a write: {few:.2f} ms with {FEW} topics, {many:.2f} ms with {MANY:,},"
            f" which is {growth[clock]:.2f} times as much"
        )
    raise SystemExit(growth["CPU of the stores"] > MOST_GROWTH)


if __name__ == "__main__":
    main()
