"""Workloads for the target protocol. Each runs on a `Cluster` and counts what is sent."""

import json
from collections.abc import Callable

from malachi_model import Cluster, Cursor, Offset, Page, Record
from malachi_model.checker.library.requests import Pending
from malachi_model.extensions.target.library.cluster import InFlight
from malachi_model.extensions.target.model.formats.codecs import WIRE
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.target.messages import (
    Consume,
    Holds,
    Message,
    Produce,
    Replicate,
    Tail,
)
from malachi_model.spec.vocabulary import TopicName

ONE = Produce(TopicName("t"), (Record(None, b"x"),))
TAILS_IN_A_TICK = 2


def formed(roles: Roles) -> tuple[Cluster, list[str]]:
    """Return a cluster with one record in a head that is never full, and that head's brokers."""
    cluster = Cluster(seed=1, frontends=1, segment_max_bytes=1 << 26, roles=roles)
    cluster.create_topic("t")
    cluster.produce("t", b"x")
    return cluster, [disk.broker for disk in cluster.segments("t")[0].replicas]


def records_in(sent: InFlight) -> int:
    """Count the records that a message carries from one store to another."""
    return len(sent.message.span.records) if isinstance(sent.message, Replicate | Tail) else 0


def drain(cluster: Cluster, is_lost: Callable[[InFlight], bool] = lambda _sent: False) -> int:
    """Deliver or lose each message, oldest first, and count the records between stores."""
    count = 0
    while under_way := cluster.in_flight:
        for sent in under_way:
            count += records_in(sent)
            if is_lost(sent):
                cluster.drop(sent)
            else:
                cluster.deliver(sent)
    return count


def demand_stored(cluster: Cluster, produces: list[Pending]) -> None:
    """Fail unless each produce is acknowledged, and its record is stored once."""
    for pending in produces:
        pending.result()
    assert len(cluster.consume("t")) == 1 + len(produces)


def backlog(size: int, roles: Roles = Roles()) -> int:
    """Produces in turn while a follower is cut off, which then catches up."""
    cluster, (primary, _, follower) = formed(roles)
    cluster.partition(follower)
    count, produces = 0, []
    for _ in range(size):
        produces.append(cluster.submit(ONE))
        count += drain(cluster)
        cluster.tick(primary)
    (head,) = cluster.segments("t")
    assert follower not in cluster.holders(head)
    cluster.partition()
    count += drain(cluster)
    assert follower in cluster.holders(head)
    demand_stored(cluster, produces)
    return count


def crowd(size: int, roles: Roles = Roles()) -> int:
    """Producers at once, without a fault."""
    cluster, _ = formed(roles)
    produces = [cluster.submit(ONE) for _ in range(size)]
    count = drain(cluster)
    demand_stored(cluster, produces)
    return count


def failover(size: int, roles: Roles = Roles()) -> int:
    """Producers whose records have reached one follower when the primary dies."""
    cluster, (primary, ahead, behind) = formed(roles)
    produces = [cluster.submit(ONE) for _ in range(size)]

    def is_lost(sent: InFlight) -> bool:
        return sent.to == behind or (isinstance(sent.message, Holds) and sent.message.end > size)

    drain(cluster, is_lost)
    assert cluster.holders(cluster.segments("t")[0]) == sorted([primary, ahead])
    assert sum(pending.is_done for pending in produces) <= 1
    cluster.stop(primary)
    cluster.tick("f1")
    count = drain(cluster)
    demand_stored(cluster, produces)
    return count


def healing(size: int, roles: Roles = Roles()) -> int:
    """Segments to heal, over links that carry two of them in a tick."""
    cluster, brokers = formed(roles)
    cluster.roll("t")
    for _ in range(size - 1):
        cluster.produce("t", b"x")
        cluster.roll("t")
    cluster.lose_disk(brokers[0])
    count = 0
    for _ in range(100 + 10 * size):
        if all(cluster.holders(each) == sorted(brokers) for each in cluster.segments("t")):
            return count + drain(cluster)
        cluster.tick("c1")
        while small := [sent for sent in cluster.in_flight if not isinstance(sent.message, Tail)]:
            for sent in small:
                cluster.deliver(sent)
        for source in brokers:
            queue = [sent for sent in cluster.in_flight if sent.sender == source]
            count += sum(records_in(cluster.deliver(sent)) for sent in queue[:TAILS_IN_A_TICK])
    raise AssertionError("healing has not finished")


def empty_poll(segments: int, roles: Roles = Roles()) -> int:
    """Return the bytes of all messages of a consume that has caught up."""
    cluster = Cluster(seed=1, frontends=1, segment_max_bytes=1, roles=roles)
    root = cluster.create_topic("t")
    for _ in range(segments):
        cluster.produce("t", b"x")
    assert len(cluster.segments("t")) == segments
    end = Cursor(0, Offset(segments))
    pending = cluster.submit(Consume(root, end, 100))
    count = 0
    while cluster.in_flight:
        count += len(json.dumps(WIRE.of(Message).encode(cluster.deliver().message)))
    assert pending.result() == Page((), end)
    return count
