"""[REP-20] The write-back: before a seal, a segment's tail is copied to replicas that lack it."""

from collections.abc import Callable, Iterable
from typing import Concatenate, NamedTuple

from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.network import Given
from malachi_model.checker.model.malachi.cluster.registry import ARRIVING, TASKS, arrival
from malachi_model.checker.model.malachi.cluster.state import Task, segment_name
from malachi_model.checker.model.malachi.cluster.variables import segment_entry
from malachi_model.reference import calling
from malachi_model.reference.store import Log
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker, Offset, SegmentId


class Tail(NamedTuple):
    """The end at which a segment is to be sealed, and the broker that has answered with it."""

    segment_id: SegmentId
    source: Broker
    end: Offset


class Transfer(NamedTuple):
    """A broker's copy of a segment, on its way to a replica that is behind."""

    segment_id: SegmentId
    source: Broker
    target: Broker
    log: Log


def may_seal(cluster: Cluster, tail: Tail) -> bool:
    """Return whether enough replicas hold a tail to seal it. Without REP-20, any number does."""
    rule, segment_id = cluster.rules.may_seal, tail.segment_id
    if rule is None or (segment := segment_entry(cluster.control, segment_id)) is None:
        return True
    damaged, copies = cluster.surroundings.damaged, cluster.copies(segment_id).items()
    sound = Map(it for it in copies if (segment_id, it[0]) not in damaged)
    return rule(segment, tail.source, tail.end, sound)


def write_back(
    cluster: Cluster,
    tails: Iterable[Tail],
    after: Callable[Concatenate[Cluster, Given], None],
    *given: Given.args,
    **_: Given.kwargs,
) -> None:
    """Copy each tail that too few replicas hold to the rest; then run `after(cluster, *given)`."""
    transfers = [
        Transfer(tail.segment_id, tail.source, each, copies[tail.source])
        for tail in tails
        if not may_seal(cluster, tail)
        for copies in [cluster.copies(tail.segment_id)]
        if (segment := segment_entry(cluster.control, tail.segment_id))
        for each in calling.write_back_targets(segment, tail.source, tail.end, copies)
    ]
    _continue_write_back(cluster, tuple(transfers), Task(after.__name__, cluster.name, given))


def _continue_write_back(cluster: Cluster, transfers: tuple[Transfer, ...], after: Task) -> None:
    """Send the next transfer; if none is left, run `after`, unless a restart cancelled it."""
    if transfers:
        cluster.send(tail_is_written_back, transfers, after)
    elif not cluster.has_sender_restarted or after.name in ARRIVING:
        TASKS[after.name](cluster, *after.given)


@arrival
def tail_is_written_back(cluster: Cluster, transfers: tuple[Transfer, ...], after: Task) -> None:
    """Deliver the next copy of a write-back; after the last, go on with the seal."""
    tail_arrives(cluster, transfers[0])
    _continue_write_back(cluster, transfers[1:], after)


@arrival
def tail_arrives(cluster: Cluster, sent: Transfer) -> None:
    """Let a replica add the records that it lacks, unless a fault prevents the transfer."""
    if not cluster.is_up(sent.target) or sent.source in cluster.surroundings.isolated:
        return
    if cluster.injects_fault("followers", f"the tail misses {sent.target}", sent.segment_id):
        cluster.report_disruption()
        return
    old = cluster.copies(sent.segment_id).get(sent.target, Log(sent.log.start))
    if (new := cluster.rules.with_tail(old, sent.log)) != old:
        cluster.detail(
            f"{sent.target} gets the tail of {segment_name(sent.segment_id)} from {sent.source}"
        )
        cluster.set_copy("copy", sent.segment_id, sent.target, new)
