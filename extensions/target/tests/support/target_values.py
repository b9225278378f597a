"""Small values of the target protocol, from which the tests of each role build its states."""

from malachi_model.extensions.target.model.simulator.nodes import crashed
from malachi_model.reference.target import topics
from malachi_model.reference.target.events import Delivery, Start
from malachi_model.reference.target.messages import Send
from malachi_model.reference.target.values import (
    Disk,
    Log,
    RequestId,
    Seal,
    Segment,
    Settings,
    Span,
    Topic,
)
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import RangeId, Record, SegmentId

B1, B2, B3, B4 = (Disk(f"b{number}", 0) for number in (1, 2, 3, 4))
SETTINGS = Settings((B1, B2, B3), tokens=Map(v1=0, v2=(1 << 32) - 1))
"""When v2 joins, it takes over every topic."""
NOW = 1_000

ROOT, LEFT, RIGHT = (RangeId("t", seq) for seq in range(3))
S0, S1, S2 = (SegmentId(ROOT, seq) for seq in range(3))
P, Q, R = (RequestId(client, 1) for client in "pqr")
RECORD = Record(b"k", b"v")
SIZE = 41
"""The bytes of `RECORD`."""
HEAD = Segment(S0, 10, (B1, B2, B3), opened_at=100)
"""An active segment that begins at offset 10, so that a test tells offsets from counts."""


def span(*requests, start=HEAD.start):
    """Return consecutive records from the offset `start`, one written by each of these requests."""
    return Span(start, (RECORD,) * len(requests), requests)


def sealed(end, segment=HEAD, at=NOW):
    """A segment that is sealed at this end."""
    return replace(segment, seal=Seal(end, (end - segment.start) * SIZE, at))


def after(segment):
    """Return the active segment that follows a sealed one."""
    next_id = SegmentId(segment.id.range_id, segment.id.seq + 1)
    return replace(segment, id=next_id, start=segment.seal.end, seal=None)


def topic(*segments, commands=()):
    """The topic t after these commands, with these segments in the logs of their ranges."""
    view = Topic("t")
    for command in (CreateTopic("t", 4), *commands):
        view, result = topics.apply(view, command)
        assert not isinstance(result, Refusal)
    for range_id in {segment.id.range_id for segment in segments}:
        in_range = tuple(segment for segment in segments if segment.id.range_id == range_id)
        view = with_log(view, Log(in_range[0].start, in_range, in_range[-1].id.seq + 1), range_id)
    return view


def with_log(view, log, range_id=ROOT):
    """A topic with another log for one range."""
    return replace(view, logs=view.logs.set(range_id, log))


def to_all(message, disks=HEAD.replicas):
    """The same message for the broker of each disk."""
    return [Send(disk.broker, message) for disk in disks]


class Node:
    """One role with its state. Each call takes a step, and returns the messages that it sends."""

    def __init__(self, step, state):
        self.step, self.state = step, state

    def on(self, event):
        """Let an event happen."""
        self.state, sends = self.step(self.state, event)
        return list(sends)

    def gets(self, message, sender="f1"):
        """Let a message arrive."""
        return self.on(Delivery(sender, message, NOW))

    def restarts(self):
        """Crash, and start with what is durable."""
        self.state = crashed(self.state)
        return self.on(Start(1))

    def ignores(self, message, sender="f1"):
        """Whether a message changes nothing, and gets no answer."""
        before = self.state
        return self.gets(message, sender) == [] and self.state == before
