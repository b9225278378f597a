"""Compares the views that different frontends install, when the control plane's log is missing.

The control plane is a replicated state machine, so its log index determines its state. If f1 and f2
both read at index 12, and only f1 sees a segment as sealed, one of the two reads is wrong.
"""

from collections import OrderedDict
from collections.abc import Iterator, Mapping
from typing import Any

from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.logs.calls.continuity import (
    ALL,
    unexplained_field,
    unlogged_calls,
)
from malachi_model.extensions.observe.logs.calls.logged_calls import Mismatch
from malachi_model.extensions.observe.logs.formats import stamps
from malachi_model.extensions.observe.logs.formats.log_format import EventPlace, LogEvent
from malachi_model.extensions.observe.logs.formats.stamps import (
    HELD,
    NOTHING,
    RangeStamp,
    Stamp,
    encode_topic,
)
from malachi_model.extensions.observe.logs.results.log_report import LogReport, LogViolation
from malachi_model.reference import vnodes
from malachi_model.spec.vocabulary import RangeId, TopicName, VnodeId

READS = 8192
"""The most logged ranges and topics that are kept to compare the views of frontends.

Each is kept with the vnode and the log index at which it was read.
"""


class Views:
    """[RFR-1] Checks that frontends get the same view if they read at the same log index.

    The index is that of one vnode (shard of the control plane).
    """

    def __init__(self, report: LogReport) -> None:
        self._report = report
        self._read: OrderedDict[object, tuple[Any, EventPlace]] = OrderedDict()

    def check_installed(
        self, event: LogEvent, after: Stamp, indexes: Mapping[VnodeId, int]
    ) -> None:
        """Remember an installed view; report it if an earlier view of that log index differs.

        A vnode that was not reached has the index 0, and is skipped.
        """
        shown: dict[Any, Any] = {**after.topics}
        shown.update(after.ranges)
        for name, stamp in shown.items():
            topic = name.topic if isinstance(name, RangeId) else name
            vnode = vnodes.route(event.header.ring, topic)
            if vnode is None or not indexes.get(vnode):
                continue
            first, place = self._read.setdefault(
                (vnode, indexes[vnode], name), (stamp, event.place)
            )
            if len(self._read) > READS:
                self._read.popitem(last=False)
            for mismatch in view_mismatches(name, first, stamp) if first is not stamp else ():
                text = (
                    f"in the view at index {indexes[vnode]}, {mismatch}, or the other read is wrong"
                )
                self._report.add_impossible(
                    LogViolation(event.place, "views", "RFR-1", text, (place,))
                )
                return


def view_mismatches(name: RangeId | TopicName, first: Any, other: Any) -> Iterator[Mismatch]:  # noqa: ANN401 - states of a range or a topic
    """Yield a mismatch if two logged states of a range or topic cannot come from the same view."""
    if not isinstance(name, RangeId):
        if first != other:
            yield Mismatch(f"topic {name}", encode_topic(name, first), encode_topic(name, other))
        return
    # Blank the frontends' own fields, which may differ. Then compare the two as consecutive states
    # with no call in between.
    first, other = (RangeStamp._make(NOTHING[:HELD] + each[HELD:]) for each in (first, other))
    part = unexplained_field(first, other, unlogged_calls(ALL), has_view=True)
    if part := part or ("segments" if first.segments[:1] != other.segments[:1] else None):
        allowed, observed = (stamps.encode_range(name, each)[part] for each in (first, other))
        yield Mismatch(f"{part} of {id_text(name)}", allowed, observed)
