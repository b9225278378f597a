"""A counterexample in a few lines: the event, what the step read and changed, and what it sent."""

from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any

from malachi_model.checker.model.network.guarantees import GUARANTEES
from malachi_model.checker.model.network.history import STATUSES
from malachi_model.checker.prove.durability.formulas import smt_term
from malachi_model.checker.prove.durability.implication import Valuation
from malachi_model.checker.prove.target.conditions import Condition, guarantee_of
from malachi_model.checker.prove.target.history import AnySegment, Origin, key_of
from malachi_model.checker.prove.target.lazy import AnySet, Lazy
from malachi_model.checker.prove.target.records import Run
from malachi_model.checker.prove.target.scene import Scene
from malachi_model.checker.support.formulas import smtlib
from malachi_model.reference.target.events import Delivery
from malachi_model.reference.target.values import Disk, RequestId, Segment, Span
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import RangeId, SegmentId

_LEFT_OUT = {"settings", "metadata", "name", "version", "ring", "suspects", "frontend", "asker"}
"""Fields on which no condition depends."""
MOST_SEGMENTS = 3
"""The history of so many segments is shown."""


class _Printer:
    """Formats values with the integers of a counterexample."""

    def __init__(self, value_of: Valuation) -> None:
        self.value_of = value_of

    def number(self, value: Any) -> int:  # noqa: ANN401 - an integer, or a broker
        """Return the value of an integer."""
        return self.value_of(smt_term(value))

    def text(self, value: Any) -> str:  # noqa: ANN401, C901, PLR0911 - one case for each kind
        """Format any value. Of a lazy one, only the fields that the step has read are shown."""
        if type(value) is Lazy:
            return self._record(value.lazy_kind, {**value.lazy_drawn, **value.lazy_changes})
        match value:
            case None | bool() | str() | bytes():
                return str(value)
            case int():
                return str(self.number(value))
            case Enum():
                return str(value.value)
            case Disk(broker, disk_id):
                return f"b{self.text(broker)}#{self.text(disk_id)}"
            case RequestId(client, number):
                return f"{client}.{self.text(number)}"
            case RangeId():
                return f"r{self.text(value.seq)}"
            case SegmentId(range_id, seq):
                return f"{self.text(range_id)}/s{self.text(seq)}"
            case Origin(source, offset):
                return f"offset {self.text(offset)} of {self.text(source)}"
            case Segment() | Span() | Run():
                return self._stretch(value)
            case _:
                return self._collection(value)

    def address(self, to: object) -> str:
        """Format the name of a node. That of a broker is an integer."""
        return to if isinstance(to, str) else f"b{self.text(to)}"

    def _stretch(self, value: Segment | Span | Run) -> str:
        if isinstance(value, Run):
            pieces = (
                f"{self._offsets(it.first, it.first + it.length)} of {self.text(it.source)}"
                for it in value.pieces
                if self.number(it.length)
            )
            return " + ".join(pieces) or "no records"
        if isinstance(value, Span):
            content = self.text(value.records)
            return f"<at {self.text(value.start)}: {content}>"
        where = f"{self.text(value.id)} on {' '.join(map(self.text, value.replicas))}"
        if value.seal is None:
            return f"<head {where} from {self.text(value.start)}>"
        extent = self._offsets(value.start, value.seal.end)
        seal = (
            f"{self.text(value.seal.size)} bytes, sealed at time {self.text(value.seal.sealed_at)}"
        )
        return f"<{where}: {extent}, {seal}, {self.text(value.moves)} moves>"

    def _offsets(self, start: int, end: int) -> str:
        return f"[{self.text(start)}, {self.text(end)})"

    def _collection(self, value: Any) -> str:  # noqa: ANN401 - as above
        if is_dataclass(value):
            return self._record(type(value), _fields_of(value))
        if isinstance(value, Map):
            pairs = (f"{self.text(key)}: {self.text(each)}" for key, each in value.items())
            return f"{{{', '.join(pairs)}}}"
        if isinstance(value, tuple | list | frozenset):
            return f"({', '.join(map(self.text, value))})"
        return "any" if isinstance(value, AnySet) else type(value).__name__

    def _record(self, kind: type, values: Mapping[str, object]) -> str:
        shown = (f"{name}={self.text(it)}" for name, it in values.items() if name not in _LEFT_OUT)
        return f"{kind.__name__}({', '.join(shown)})"

    def state(self, node: Any) -> dict[str, str]:  # noqa: ANN401 - any role's state
        """Format the fields of a node that are not empty."""
        shown = {
            name: self.text(value)
            for name, value in _fields_of(node).items()
            if name not in _LEFT_OUT
        }
        return {name: text for name, text in shown.items() if text not in {"{}", "()"}}

    def history(self, it: AnySegment) -> str:
        """Format what no node knows: the true state of a segment and of its listed copies."""
        name = f"in truth, {self.text(it.id)}"
        if not self.value_of(smtlib(it.is_opened)):
            return f"{name} was never opened"
        said = [f"{name} has {self._offsets(it.start, it.written)} written"]
        if self.value_of(smtlib(it.is_sealed)):
            said.append(f"is sealed at {self.text(it.seal_end)}, has {self.text(it.moves)} moves")
        if self.value_of(smtlib(it.is_expired)):
            said.append("has expired")
        first, listed = (" ".join(map(self.text, disks)) for disks in (it.first, it.listed))
        if first != listed:
            said.append(f"was opened on {first} but lists other disks now")
        copies = (
            f"{self.text(disk)} is {STATUSES[self.number(copy.status)].value} at"
            f" {self.text(copy.end)} and confirmed {self.text(copy.confirmed)}"
            for disk in it.listed
            for copy in [it.copy(disk)]
        )
        return f"{', '.join(said)}; {', '.join(copies)}"


def _fields_of(value: Any) -> dict[str, Any]:  # noqa: ANN401 - any dataclass
    return {each.name: getattr(value, each.name) for each in fields(value)}


def _histories(scene: Scene, printer: _Printer) -> Iterator[str]:
    """Yield the history of each named segment. The one that the event is about comes first."""
    subject = scene.draw.made.get("segment.id")
    ordered = sorted(scene.segment_ids, key=lambda each: each is not subject)
    bystander = scene.draw.made.get("other.id")
    by_key = {tuple(map(printer.number, key_of(it))): it for it in ordered if it is not bystander}
    for segment_id in [*by_key.values()][:MOST_SEGMENTS]:
        yield printer.history(scene.before.segment(segment_id))


def counterexample_json(
    name: str, scene: Scene, broken: Condition, value_of: Valuation
) -> dict[str, object]:
    """Describe the step that breaks a condition, as a dict for JSON."""
    printer = _Printer(value_of)
    before, changes = list(_histories(scene, printer)), []
    if scene.event is not None:
        event = scene.event.message if isinstance(scene.event, Delivery) else scene.event
        old, new = map(printer.state, scene.states)
        before = [f"event: {printer.text(event)}", *before]
        before += [f"{field}: {text}" for field, text in old.items()]
        changed = (field for field in {**old, **new} if old.get(field) != new.get(field))
        changes = [f"{field}: {new.get(field, 'none')}" for field in changed]
    guaranteeing = [send for send in scene.sends if GUARANTEES[type(send.message)] is not None]
    blamed = [send for send in guaranteeing if guarantee_of(type(send.message)) == broken]
    sent = {printer.text(message): to for to, message in reversed(blamed or guaranteeing)}
    after = [f"sends to {printer.address(to)}: {text}" for text, to in reversed(sent.items())]
    return {
        "label": f"{name}: {broken.sentence}",
        "before": before,
        "changes": changes,
        "after": after,
        "excluded_by": [],
        "values": {},
    }
