"""What happens inside the cluster. Clients do not see it, so the observer does not either."""

from typing import Literal, NamedTuple

from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import Broker, Dispatch, SegmentId


class Applied(NamedTuple):
    """The control plane has judged a command."""

    command: Command
    reply: CommandReply
    caller: str
    """The frontend that waits for the reply; empty if none does."""
    before: View
    after: View


class Replied(NamedTuple):
    """A frontend has got the reply to a command, or has given up."""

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


Happening = Applied | Replied | Copied
