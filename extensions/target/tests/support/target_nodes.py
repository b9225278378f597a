"""Puts one node of the target protocol into a given state, for tests that take single steps.

A vnode is a shard of the control plane, a frontend serves clients, and a coordinator seals and
heals segments. A *view* is the metadata of the topic t. `P` is a request of the client p, and `S0`
is the first segment, which begins at offset 10 and lies on the disks `B1` to `B3`.
"""

from extensions.target.tests.support.target_values import (
    B1,
    B2,
    B3,
    HEAD,
    NOW,
    ROOT,
    S0,
    SETTINGS,
    SIZE,
    Node,
    P,
    R,
)
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target import coordinator, frontend, vnode
from malachi_model.reference.target.events import Tick
from malachi_model.reference.target.messages import (
    Consume,
    CopyReport,
    Entry,
    Inventory,
    ListCopies,
    ListTopics,
    OpenSegment,
    Present,
    Probe,
    Request,
    Response,
    Send,
    Served,
    Status,
    View,
)
from malachi_model.reference.target.values import Disk, Span
from malachi_model.spec.commands import SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor, Record

# A vnode.

BOTH = frozenset({"v1", "v2"})


def listing(view=None, name="v1", **settings):
    """Return a vnode that owns the topic t with this metadata, or else no topic."""
    state = vnode.first_state(replace(SETTINGS, **settings), name)
    entries = Map() if view is None else Map(t=Entry(view))
    return Node(vnode.step, replace(state, entries=entries))


def listed(node):
    """Return a vnode's metadata of the topic t."""
    return node.state.entries["t"].topic


def answer(node, message):
    """Deliver a message from the frontend f1, and return the only reply."""
    (send,) = node.gets(message)
    assert send.to == "f1"
    return send.message


def open_segment(*suspects):
    """Return a request for an active segment, from a frontend that suspects these brokers."""
    return OpenSegment(P, "t", b"k", frozenset(suspects))


def opened(node, *suspects):
    """Ask a vnode for an active segment, let each disk that it probes answer; return its reply."""
    replies = []
    for to, message in node.gets(open_segment(*suspects)):
        if isinstance(message, Probe):
            replies += node.gets(Present(message.disk, message.proposal), to)
        else:
            replies.append(Send(to, message))
    (reply,) = replies
    return reply.message


# A frontend.

SPLIT = (SplitRange(ROOT),)
KEYS = [bytes([byte]) for byte in range(32)]
OF_LEFT = Record(next(key for key in KEYS if position_of(key, 16) < 8), b"left")
OF_RIGHT = Record(next(key for key in KEYS if position_of(key, 16) >= 8), b"right")


def working_on(operation, view=None, **settings):
    """A frontend that has taken the request P, and perhaps got a view for it."""
    node = Node(frontend.step, frontend.Frontend(replace(SETTINGS, **settings)))
    node.gets(Request(P, operation))
    if view is not None:
        node.gets(View(P, view))
    return node


def told(result):
    """Return the messages of a frontend that answers the request `P` with this result."""
    return [Send("p", Response(P, result))]


def consume(offset=10, range_id=ROOT):
    """Return a client's operation that reads up to five records from an offset."""
    return Consume(range_id, Cursor(0, offset), 5)


def served(*records, start=10):
    """Return a store's reply to the read for `P`, with these records of `S0`."""
    return Served(P, S0, Span(start, records, (R,) * len(records)))


# A coordinator.


def report(end=12, status=Status.FENCED, move=0):
    """Return what a store reports about its copy of `S0`: by default, fenced with two records."""
    return CopyReport(status, end, (end - HEAD.start) * SIZE, move)


WHOLE = {B1: report(), B2: report(), B3: report()}


def informed(view, reports=None, **settings):
    """A coordinator with a view, and each disk's report of s0. None stands for no copy."""
    brokers = {disk.broker for disk in (*SETTINGS.first_disks, *(reports or {}))}
    settings.setdefault("first_disks", tuple(Disk(broker, 0) for broker in sorted(brokers)))
    node = Node(coordinator.step, coordinator.Coordinator(replace(SETTINGS, **settings)))
    if view is not None:
        node.gets(View(None, view), "v1")
    for disk, each in (reports or {}).items():
        node.gets(Inventory(disk, Map() if each is None else Map({S0: each})), disk.broker)
    return node


def acts(node, *suspects, now=NOW):
    """Fire a coordinator's timer, and return what it sends, apart from its routine polls."""
    sends = node.on(Tick(now, frozenset(suspects)))
    return [send for send in sends if not isinstance(send.message, ListTopics | ListCopies)]
