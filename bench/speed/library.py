"""Does a default `Cluster` take time and memory in proportion to its records?

It produces 10,000 and then 100,000 records of 100 bytes, each number in a new process, and
consumes them. Seconds are processor seconds. Memory is the growth of the peak resident size. Both
leave out the imports. It fails if either grows more than 12 times.
"""

import resource
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

from bench.arguments import new_parser
from malachi_model import Cluster

FEW, MANY = 10_000, 100_000
MOST_GROWTH = 12


def peak_megabytes() -> float:
    """Return the peak resident size of this process, as Linux reports it."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def measure(records: int, batch: int) -> tuple[float, float]:
    """Send records through a cluster, and return the seconds and the megabytes."""
    cluster = Cluster()
    cluster.create_topic("t")
    start, before = time.process_time(), peak_megabytes()
    for first in range(0, records, batch):
        numbers = range(first, min(first + batch, records))
        cluster.produce("t", *(b"%100d" % number for number in numbers))
    if [int(record.value) for record in cluster.consume("t")] != list(range(records)):
        raise SystemExit("the consumer got other records than were produced")
    return time.process_time() - start, peak_megabytes() - before


def main() -> None:
    """Measure, and print the ratios."""
    parser = new_parser(__doc__)
    parser.add_argument("--batch", type=int, default=1, help="records in one produce")
    batch = parser.parse_args().batch
    measured = []
    for records in (FEW, MANY):
        with ProcessPoolExecutor(1, get_context("spawn")) as pool:
            seconds, megabytes = pool.submit(measure, records, batch).result()
        print(f"{records:>7,} records: {seconds:6.2f} s, {megabytes:6.1f} MB", flush=True)
        measured.append((seconds, megabytes))
    slower, larger = (many / few for few, many in zip(*measured, strict=True))
    print(f"{slower:.1f} times the time, {larger:.1f} times the memory")
    if max(slower, larger) > MOST_GROWTH:
        raise SystemExit(f"that is more than {MOST_GROWTH} times")


if __name__ == "__main__":
    main()
