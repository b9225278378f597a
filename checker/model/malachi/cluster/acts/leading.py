"""Follows the redirects of today's Malachi, as a client does. `reference/today.py` decides them.

The frontend `f1` and the broker `b1` are one node, and so on, but they can fail separately.
"""

from collections.abc import Mapping

from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.state import POLICIES, Request
from malachi_model.spec.replies import Failed, Refusal
from malachi_model.spec.vocabulary import Broker, RangeId

NOT_PRIMARY = Failed("not_primary")
"""The error for a produce that no node takes.

Either stale nodes redirect to each other in a circle, or the leader is a node that has no frontend
in the script.
"""
INVALID_POSITION = Failed("invalid_position")


def colocated_frontend(broker: Broker) -> str:
    """Return the frontend that runs on the same node as a broker: `f1` for `b1`."""
    return f"f{broker[1:]}"


def acting_node(cluster: Cluster) -> Broker:
    """Return the broker on the node of the acting frontend: `b1` for `f1`."""
    return Broker(f"b{cluster.name[1:]}")


def serving_frontend(cluster: Cluster, range_id: RangeId) -> str:
    """[TDY-3] Return the frontend to which the acting one sends a consumer; perhaps itself."""
    node = cluster.rules.serving_node(cluster.front, acting_node(cluster), range_id)
    return colocated_frontend(node)


def circle_from(first: str, redirects: Mapping[str, str]) -> tuple[str, ...]:
    """Return the frontends among which a client of `first` is redirected for ever, if any."""
    asked = [first]
    while leader := redirects.get(asked[-1]):
        if leader in asked:
            return tuple(asked[asked.index(leader) :])
        asked.append(leader)
    return ()


def route_to_leader(cluster: Cluster, request: Request) -> tuple[Refusal | None, tuple[str, ...]]:
    """Follow redirects to the node that accepts a produce, and make it the acting frontend.

    All records of the request have one key. Each node that is asked opens an active segment if it
    knows none. Returns the refusal if no node accepts, and the frontends that redirect in a circle.
    """
    rules, first = cluster.rules, cluster.name
    redirects: dict[str, str] = {}
    for _ in cluster.setup.frontends:
        given = (request.topic, request.records, cluster.tell, POLICIES.get)
        cluster.front, primary = rules.open_stream(rules.produce_plan, cluster.front, *given)
        if isinstance(primary, Refusal):
            return primary, ()
        if rules.takes_append(acting_node(cluster), primary):
            return None, ()
        leader = colocated_frontend(primary)
        if leader not in cluster.setup.frontends:
            break
        cluster.say(f"{cluster.name} redirects to {leader}")
        redirects[cluster.name] = leader
        cluster.switch_to(leader)
    return NOT_PRIMARY, circle_from(first, redirects)
