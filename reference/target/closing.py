"""Closing an active segment: fence its replicas, catch up the shorter ones, and record the seal.

A roll, a split, a deletion and a failover all close a segment in this one way. Frontends and
coordinators do it, any number of them at once.

A segment is sealed where a majority of its replicas is fenced at the same end. That is safe for two
reasons. This majority shares a replica with the majority of each acknowledgement, and that replica
confirmed the record before its fence: so the seal lies above the record. And all of this majority
hold every record below the seal: so it can be read after a disk is lost.
"""

from dataclasses import dataclass

from malachi_model.reference.target.messages import Fence, Fenced, Send, Sends, SendTail
from malachi_model.reference.target.values import Disk, Segment
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace


@dataclass(frozen=True, slots=True)
class Closing:
    """An active segment that a node is closing."""

    segment: Segment
    ends: Map[Disk, int] = Map()
    """The highest end that each fenced replica has reported."""


def fences(segment: Segment) -> Sends:
    """[TGT-18] Ask every replica of an active segment to fence its copy."""
    return tuple(Send(disk.broker, Fence(segment)) for disk in segment.replicas)


def hear(closing: Closing, fenced: Fenced) -> Closing:
    """[TGT-18] Note a replica's end. Reports overtake each other, but a fenced copy only grows."""
    end = max(fenced.end, closing.ends.get(fenced.disk, fenced.end))
    return replace(closing, ends=closing.ends.set(fenced.disk, end))


def is_agreed(closing: Closing, end: int) -> bool:
    """[TGT-18] Whether a majority is fenced at exactly this end, so that it may be the seal."""
    agreeing = [disk for disk, reported in closing.ends.items() if reported == end]
    return len(agreeing) >= closing.segment.majority


def write_backs(closing: Closing) -> Sends:
    """[TGT-19] Once a majority is fenced, ask each longer copy to catch up each shorter one.

    The longest alone would not do as the source: it may have died, or be cut off from the others.
    """
    segment = closing.segment
    heard = [(disk, closing.ends[disk]) for disk in segment.replicas if disk in closing.ends]
    if len(heard) < segment.majority:
        return ()
    return tuple(
        Send(longer.broker, SendTail(segment, short_end, shorter.broker))
        for longer, long_end in heard
        for shorter, short_end in heard
        if short_end < long_end
    )


def level(before: Closing, heard: Closing) -> Sends:
    """[TGT-19] Return only those requests for catching up that the latest report has added.

    A copy that has grown is asked again: what it sent before no longer fills the shorter one.
    """
    grown = [disk.broker for disk, end in heard.ends.items() if before.ends.get(disk) != end]
    asked = write_backs(before)
    return tuple(send for send in write_backs(heard) if send not in asked or send.to in grown)
