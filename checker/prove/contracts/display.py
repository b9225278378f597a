"""Words the counterexamples of the proof. No verdict depends on this module."""

from collections.abc import Mapping
from dataclasses import replace

from malachi_model.checker.calls.events import Event
from malachi_model.checker.model.malachi.cluster.state import range_name, segment_name
from malachi_model.checker.prove.engine.stand_ins import AnyRun, LazyRoll
from malachi_model.checker.support.differences import Names, shown
from malachi_model.checker.support.wording import counted
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec.truth import Listing
from malachi_model.spec.vocabulary import RangeId, Record, SegmentId


def _records_in_words(run: Record) -> str:
    records = counted(getattr(run, "count", 1), "record")
    return records if run.offset is None else f"{records} at {run.offset}"


_NAMES: Names = {
    RangeId: range_name,
    SegmentId: segment_name,
    LazyRoll: lambda roll: shown(replace(roll), names=_NAMES),
    Record: _records_in_words,
    AnyRun: _records_in_words,
}


def lines_of(values: Mapping[str, object]) -> list[str]:
    """Return a line for each of some named values."""
    return [f"{name}: {shown(value, names=_NAMES)}" for name, value in values.items()]


def all_segments(view: View) -> Listing:
    """Return the segments that a view lists, of all ranges."""
    return tuple(sorted(merged(view).segments.items()))


def story_of(event: Event, answers: object) -> tuple[dict[str, object], dict[str, object]]:
    """Return a call's frontend and arguments, and then its answers, frontend and reply."""
    before, after = (_fields_of(front) for front in (event.before, event.after))
    args = {f"argument {name}": value for name, value in event.args.items()}
    if event.call == "refresh":
        args = {"segments read": all_segments(event.args["read"].view)}
    # What has stayed is shown too, since that may be the violation.
    left = {name: value for name, value in after.items() if value or before[name]}
    inputs = {name: value for name, value in before.items() if value}
    return inputs | args, {"answers": answers, **left, "reply": event.reply}


def _fields_of(front: Frontend) -> dict[str, object]:
    names = (name for name in Frontend.__dataclass_fields__ if name not in {"options", "view"})
    listing = all_segments(front.view)
    return {"segments in the view": listing} | {name: getattr(front, name) for name in names}
