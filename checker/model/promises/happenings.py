"""The cluster's internal events, which clients do not see. `cluster/holes.py` inspects them."""

from typing import Literal, NamedTuple

from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, ReadReply
from malachi_model.spec.vocabulary import Broker, Dispatch, Offset, Placement, RangeId, SegmentId


class Applied(NamedTuple):
    """The control plane has applied or refused a command."""

    command: Command
    reply: CommandReply
    caller: str
    """The frontend that waits for the reply; empty if none does."""
    before: View
    after: View


class Replied(NamedTuple):
    """A frontend has received the reply to a command, or has stopped waiting for it."""

    command: Command
    reply: CommandReply
    held: View
    came: View
    is_answered: bool


class Copied(NamedTuple):
    """A broker has changed its copy of a segment, or has refused a batch."""

    action: Literal["append", "copy", "fence", "drop"]
    broker: Broker
    segment_id: SegmentId
    before: Log | None
    log: Log | None
    reply: object = None
    dispatch: Dispatch | None = None
    reached: frozenset[Broker] = frozenset()
    """The followers that the batch reached."""


class Turned(NamedTuple):
    """A frontend's state has changed from `before` to `after`."""

    before: Frontend
    after: Frontend


class Installed(NamedTuple):
    """A frontend has replaced its view with a read of the control plane."""

    before: View
    read: View
    replayed: tuple[Command, ...]
    view: View


class TurnedAway(NamedTuple):
    """A frontend learns that a segment, which is already sealed, has refused its batch."""

    segment_id: SegmentId


class Promised(NamedTuple):
    """A frontend tells a client that its records are stored."""

    placements: tuple[Placement, ...]


class Paged(NamedTuple):
    """A frontend is about to serve a range to a consumer."""

    range_id: RangeId


class Unanswered(NamedTuple):
    """A frontend has finished a recovery in which the primary of a range did not answer."""

    range_id: RangeId


class Served(NamedTuple):
    """A broker has answered a read."""

    segment_id: SegmentId
    offset: Offset
    reply: ReadReply
    has_copy: bool


class Passed(NamedTuple):
    """The coordinator has finished looking for head segments that it must seal."""

    view: View


Happening = (
    Applied
    | Replied
    | Copied
    | Turned
    | Installed
    | TurnedAway
    | Promised
    | Paged
    | Unanswered
    | Served
    | Passed
)
