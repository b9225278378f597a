"""How fast is a cluster of `malachi-model serve`, and does it stay so under load and as it grows?

Producers send batches of 100 records of 100 bytes to one range, through one frontend. It fails if
64 producers get less than 0.8 times the throughput of 8, or if any request fails. It also fails if,
with ten times the stored records, a write takes over 1.5 times as long or a store over twice the
memory. Each sample of writes covers one whole segment.
It needs Linux, and an otherwise idle machine.
"""

import os
import re
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.arguments import new_parser
from malachi_model import Record, connect
from malachi_model.extensions.target.runtime.folders import SEGMENT_BYTES
from malachi_model.extensions.target.runtime.served_cluster import ServedCluster
from malachi_model.reference.producing import encoded_size

BATCH = [b"x" * 100] * 100
BATCH_BYTES = sum(encoded_size(Record(None, value)) for value in BATCH)
LEAST_THROUGHPUT, MOST_TIME, MOST_MEMORY = 0.8, 1.5, 2
GROWTH = 10
TURNS = (8, 64, 64, 8)
"""In this order, a machine that gets slower or faster favours neither number of producers."""
FAILOVERS = 3


@dataclass(frozen=True)
class Sample:
    """The measurements of some writes."""

    records_per_second: float
    median_seconds: float
    store_megabytes: float


def cpu_seconds(cluster: ServedCluster) -> float:
    """Return the processor time that all nodes have used."""
    stats = [Path(f"/proc/{cluster.pid(it.stem)}/stat") for it in cluster.root.glob("*.pid")]
    times = [it.read_text("utf-8").rpartition(")")[2].split()[11:13] for it in stats]
    return sum(int(user) + int(system) for user, system in times) / os.sysconf("SC_CLK_TCK")


def peak_megabytes(pid: int) -> float:
    """Return the peak resident size of a process."""
    status = Path(f"/proc/{pid}/status").read_text("utf-8")
    return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) / 1024


def write(cluster: ServedCluster, title: str, producers: int, batches: int) -> Sample:
    """Let some producers share some batches, and print a row. A failed request raises."""

    def produce(number: int) -> list[float]:
        latencies = []
        with connect(cluster.address()) as client:
            for _ in range(number, batches, producers):
                sent = time.monotonic()
                client.produce("t", *BATCH)
                latencies.append(time.monotonic() - sent)
        return latencies

    began, used = time.monotonic(), cpu_seconds(cluster)
    with ThreadPoolExecutor(producers) as pool:
        latencies = sorted(it for of_one in pool.map(produce, range(producers)) for it in of_one)
    records = batches * len(BATCH)
    sample = Sample(
        records / (time.monotonic() - began),
        statistics.median(latencies),
        max(peak_megabytes(cluster.pid(broker)) for broker in ("b1", "b2", "b3")),
    )
    print(
        f"{title}: {sample.records_per_second:,.0f} records/s,"
        f" {records / (cpu_seconds(cluster) - used):,.0f} per CPU second of the nodes;"
        f" median {sample.median_seconds * 1000:,.0f} ms,"
        f" p99 {latencies[len(latencies) * 99 // 100] * 1000:,.0f} ms;"
        f" largest store {sample.store_megabytes:.0f} MB",
        flush=True,
    )
    return sample


def failover_seconds(cluster: ServedCluster, fault: str) -> float:
    """Return the time from a kill or a pause of the primary to the next acknowledgement."""
    cluster.wait_until_healed()
    with connect(cluster.address()) as client:
        while not (heads := cluster.heads()):
            client.produce("t", b"before")
        primary, began = heads[0].primary.broker, time.monotonic()
        (cluster.kill if fault == "kill" else cluster.pause)(primary)
        client.produce("t", b"after")
        seconds = time.monotonic() - began
    cluster.resume(primary)
    cluster.start(primary)
    return seconds


def main() -> None:
    """Print the figures, and exit with 1 if one misses its bound."""
    parser = new_parser(__doc__)
    parser.add_argument("--segment-bytes", type=int, default=SEGMENT_BYTES)
    size = parser.parse_args().segment_bytes
    batches = -(-size // BATCH_BYTES)
    stored = batches * len(BATCH)
    print(f"segments of {size:,} bytes; load average {os.getloadavg()[0]:.1f}")
    with (
        TemporaryDirectory() as folder,
        ServedCluster(Path(folder), f"--segment-bytes={size}") as cluster,
    ):
        with connect(cluster.address()) as client:
            client.create_topic("t")
        write(cluster, "1 producer, from 0 records", 1, batches)
        small = write(cluster, f"1 producer, from {stored:,} records", 1, batches)
        rates: dict[int, list[float]] = {8: [], 64: []}
        for producers in TURNS:
            sample = write(
                cluster, f"{producers} producers", producers, batches * (GROWTH - 2) // len(TURNS)
            )
            rates[producers].append(sample.records_per_second)
        large = write(cluster, f"1 producer, from {GROWTH * stored:,} records", 1, batches)
        for fault in ("kill", "pause"):
            times = [f"{failover_seconds(cluster, fault):.1f}" for _ in range(FAILOVERS)]
            print(f"failover after a {fault}: {', '.join(times)} s")
    throughput = statistics.harmonic_mean(rates[64]) / statistics.harmonic_mean(rates[8])
    slowdown = large.median_seconds / small.median_seconds
    memory = large.store_megabytes / small.store_megabytes
    print(f"64 producers get {throughput:.2f} times the throughput of 8")
    print(f"{GROWTH} times the records: {slowdown:.2f} times the time, {memory:.2f} the memory")
    raise SystemExit(throughput < LEAST_THROUGHPUT or slowdown > MOST_TIME or memory > MOST_MEMORY)


if __name__ == "__main__":
    main()
