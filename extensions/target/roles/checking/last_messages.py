"""What the nodes of programs last heard and sent about the subject of a violated invariant.

A liveness violation has no single wrong step. If a segment is never healed, for example, the report
shows what the coordinator last knew of that segment, and what it last ordered.
"""

from collections.abc import Collection, Iterator

from malachi_model.extensions.target.model.invariants.harms import Subject
from malachi_model.extensions.target.model.invariants.truth import request_name, segment_name
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.wording import message_text, segment_text
from malachi_model.extensions.target.model.simulator.actions import Deliver, Envelope
from malachi_model.extensions.target.model.simulator.costs import batch_of
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import SegmentId

MOST_LINES = 10
"""How many heard messages of a node are shown, and how many sent ones."""


def last_messages(player: Player, nodes: Collection[Address], subject: Subject) -> Iterator[str]:
    """Yield each node's last message of each kind and link, about a segment or a request."""
    if subject is None:
        return
    name = segment_name(subject) if isinstance(subject, SegmentId) else request_name(subject)
    for node in nodes:
        heard: list[Envelope] = []
        sent: list[Envelope] = []
        for played in player.played:
            if played.node == node:
                sent += played.sent
                if isinstance(played.action, Deliver) and played.message is not None:
                    heard.append(Envelope(played.action.id, played.message))
        for verb, envelopes in (("heard", heard), ("sent", sent)):
            lines = _last_lines(envelopes, subject)
            yield f"{node} last {verb} about {name}:" + ("" if lines else " nothing")
            yield from (f"  {line}" for line in lines)


def _last_lines(envelopes: list[Envelope], subject: SegmentId | RequestId) -> list[str]:
    """Describe the last message about the subject for each sender, receiver and kind, in order."""
    last: dict[tuple[Address, Address, str], str] = {}
    for (sender, to, kind, _), message in reversed(envelopes):
        if (sender, to, kind) not in last and (text := _about(message, subject)) is not None:
            last[sender, to, kind] = f"{sender} -> {to}: {text}"
    return list(last.values())[:MOST_LINES][::-1]


def _about(message: m.Message, subject: SegmentId | RequestId) -> str | None:
    """Say what a message tells of a segment or a request, or return None if it tells nothing."""
    if isinstance(subject, RequestId):
        request = getattr(message, "request", None)
        return message_text(message) if request and batch_of(request) == subject else None
    if isinstance(message, m.View) and message.topic.name == subject.range_id.topic:
        listed = message.topic.segment(subject)
        absence = "in which it has expired" if message.topic.has_expired(subject) else "without it"
        return f"View {absence}" if listed is None else f"View with {segment_text(listed)}"
    if isinstance(message, m.Inventory):
        copy = message.copies.get(subject)
        held = (
            "no copy"
            if copy is None
            else f"{copy.status.value}, end {copy.end}, {copy.size} bytes, move {copy.move}"
        )
        return f"Inventory of disk {message.disk.id}: {held}"
    segment = getattr(message, "segment", None)
    segment_id = getattr(message, "segment_id", None) if segment is None else segment.id
    return message_text(message) if segment_id == subject else None
