"""Routes a client's request as today's Malachi does: to the leader of the active segment.

A node takes a request if its own view makes it the primary, and otherwise redirects the client. The
frontend `f1` and the broker `b1` are one node, and so on, but they can fail separately.
`checker/model/calls/todays_rules.py` has the rules that these nodes run.
"""

from malachi_model.checker.model.cluster.cluster import Cluster
from malachi_model.checker.model.cluster.state import POLICIES, Request
from malachi_model.reference.controlplane import active_segment, sealed_edge
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.replies import Failed, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, ByteSize, ConsumeCursor, Cursor, RangeId

NOT_PRIMARY = Failed("not_primary")
"""The error for a produce that no node takes.

Either stale nodes redirect to each other in a circle, or the leader is a node that has no frontend
in the script.
"""
INVALID_POSITION = Failed("invalid_position")


def colocated_frontend(broker: Broker) -> str:
    """Return the frontend that runs on the same node as a broker: `f1` for `b1`."""
    return f"f{broker[1:]}"


def leader_of(front: Frontend, range_id: RangeId) -> str | None:
    """Return the frontend on the node of a range's primary, or None if `front` knows no head."""
    listed = active_segment(metadata_of(front.view, range_id.topic), range_id)
    head = front.heads.get(range_id) or (listed and listed[1])
    return colocated_frontend(head.replica_set[0]) if head and head.replica_set else None


def route_to_leader(cluster: Cluster, request: Request) -> Refusal | None:
    """Follow redirects to the node that accepts a produce, and make it the acting frontend.

    All records of the request have one key. Each node that is asked opens an active segment if it
    knows none. Returns None on success, and the refusal if no node accepts.
    """
    for _ in cluster.setup.frontends:
        primary = _open_head(cluster, request)
        if isinstance(primary, Refusal):
            return primary
        leader = colocated_frontend(primary)
        if leader == cluster.name:
            return None
        if leader not in cluster.setup.frontends:
            break
        cluster.say(f"{cluster.name} redirects to {leader}")
        cluster.switch_to(leader)
    return NOT_PRIMARY


def _open_head(cluster: Cluster, request: Request) -> Broker | Refusal:
    """Ensure that the request's range has an active segment, and return its primary.

    This imitates Malachi's `stream_segment`: it plans the produce, and then takes back the reserved
    offsets. Returns the refusal if the plan fails.
    """
    before = cluster.front
    front, reply = cluster.rules.produce_plan(
        before, request.topic, request.records, cluster.tell, POLICIES.get
    )
    if isinstance(reply, Refusal):
        cluster.front = front
        return reply
    (sent,) = reply.dispatches
    head = front.heads[sent.range_id]
    head = replace(head, bytes=ByteSize(head.bytes - sum(map(encoded_size, sent.records))))
    offsets = front.offsets.set(sent.range_id, sent.first)
    heads = front.heads.set(sent.range_id, head)
    cluster.front = replace(front, offsets=offsets, heads=heads, rolling=before.rolling)
    return sent.primary


def is_beyond_the_end(front: Frontend, range_id: RangeId, cursor: ConsumeCursor) -> bool:
    """Return whether a cursor is beyond the end of a range, as far as a frontend knows it.

    Malachi's `consume_start` refuses such a cursor.
    """
    metadata = metadata_of(front.view, range_id.topic)
    if not isinstance(cursor, Cursor) or range_id in front.unrecovered:
        return False
    source, offset = cursor
    known = (front.offsets.get(range_id, 0), front.durable.get(range_id, 0))
    end = max(*known, sealed_edge(metadata, range_id) or 0)
    return (source, offset) > (len(metadata.ranges[range_id].parents), end)
