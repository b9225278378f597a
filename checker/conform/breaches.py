"""Chooses the clause that a failed call breaks, using the state before the call.

`mismatches.py` suggests a clause from the field that differs. But most calls have several cases,
each with its own clause, and the state before the call shows which case applies.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from malachi_model.checker.conform.mismatches import CallMismatch, first_diff_path
from malachi_model.checker.model.calls.calls import Arguments
from malachi_model.checker.model.calls.environment import CommandEffect
from malachi_model.checker.support.differences import ABSENT
from malachi_model.reference import rolling, vnodes
from malachi_model.reference.controlplane import Metadata, active_segment, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.commands import SealSegment
from malachi_model.spec.replies import Produced, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import DONE, Cursor, Head, RangeId, Record, Segment, Skip, State


class MismatchContext(NamedTuple):
    """A mismatch, with the arguments of its call and the frontend's state before the call."""

    finding: CallMismatch
    before: Frontend
    args: Arguments
    reply: object
    """The frontend's reply, if the reply was right and only the state is wrong."""
    place: str
    """The path of the first field that differs, such as `state.heads`."""
    due: Any
    """The value that the specification allows in the first field that differs."""
    came: Any

    @property
    def metadata(self) -> Metadata:
        """The metadata in the frontend's view before the call, with all vnodes merged."""
        return vnodes.merged(self.before.view)

    def differs_in(self, place: str) -> bool:
        """Return whether the path of some differing field begins with `place`."""
        return any(each.path.startswith(place) for each in self.finding.places)


Clauses = Iterator[str]
"""The ids of the clauses that a mismatch may break, the most specific first."""


def with_specific_clause(
    finding: CallMismatch, before: Frontend, args: Arguments, reply: object = None
) -> CallMismatch:
    """Return the mismatch with a more specific clause, if the call and its prior state give one."""
    if finding.outcome not in {"fail/reply", "fail/effect", "fail/state"}:
        return finding
    whole = next(iter(finding.allowed), ABSENT), finding.observed
    due, came = next(((each.before, each.after) for each in finding.places), whole)
    it = MismatchContext(finding, before, args, reply, first_diff_path(finding.places), due, came)
    rules = (*_general_clauses(it), *(BY_CALL[finding.op](it) if finding.op in BY_CALL else ()))
    return replace(finding, clause=rules[0], clause_of_place=finding.clause) if rules else finding


def _general_clauses(it: MismatchContext) -> Clauses:
    """Yield the clauses that a mismatch may break whichever call it occurs in."""
    sealing = {"record_fence", "record_seal", "apply_heal", "apply_heal_reply"}
    is_seal = isinstance(it.came, CommandEffect) and isinstance(it.came.command, SealSegment)
    if is_seal and it.finding.op not in sealing:
        yield "ROL-3"
    if it.place.startswith("state.view.ranges.parents"):
        yield "RNG-12"


def _produce_clauses(it: MismatchContext) -> Clauses:
    """Yield the ids of the clauses that a mismatch in a produce may break, the best first."""
    options = it.before.options
    if it.place == "effect.command.replica_set" and isinstance(it.finding.observed, CommandEffect):
        chosen = getattr(it.finding.observed.command, "replica_set", ())
        if not {*chosen} <= {*options.brokers}:
            yield "PLC-15"
        yield "PLC-6" if options.spread_by is None else "PLC-8"
    if it.place == "state.heads" and isinstance(it.due, Head) and it.came is ABSENT:
        yield "ROL-12" if it.due.bytes >= options.segment_max_bytes else "PRD-33"
    if it.place == "state.heads.bytes":
        yield "PRD-26"
    if it.place == "state.offsets" and isinstance(it.reply, Refusal):
        refused = "PRD-22" if it.reply.name == "sealed" else "PRD-28"
        yield refused if it.finding.op == "produce" else "PRD-17"
    if it.place == "reply" and isinstance(it.due, Produced):
        yield "PRD-19"


def _adopt_clauses(it: MismatchContext) -> Clauses:
    """Yield PRD-24 if `adopt_offsets` names a segment that the frontend does not append to."""
    head = it.before.heads.get(it.args["range"])
    if head is None or head.id != it.args["segment"]:
        yield "PRD-24"


def _seal_clauses(it: MismatchContext) -> Clauses:
    """Yield the ids of the clauses that a wrong `record_seal` or `record_fence` may break."""
    roll = it.args["roll"]
    segment = it.metadata.segments.get(roll.segment_id)
    if it.place == "effect.command.length":
        is_from_a_start = it.came == it.args["end_offset"] - roll.start_offset
        yield "ROL-9" if is_from_a_start else "ROL-3"
    if it.place == "effect" and isinstance(it.due, CommandEffect):
        yield "ROL-27" if segment is None else "ROL-25"
    is_sealed = segment is not None and segment.state is State.SEALED
    if it.finding.op == "record_fence" and is_sealed:
        yield "ROL-26"
    if it.place.startswith(("state.heads", "state.rolling")):
        yield "ROL-5"
    if it.place == "state.offsets":
        yield "ROL-6"


def _clauses_for_forget_sealed(it: MismatchContext) -> Clauses:
    """Yield ROL-7 if `forget_sealed` names a segment that is neither the head nor being rolled."""
    range_id, segment_id = it.args["range"], it.args["segment"]
    head, roll = it.before.heads.get(range_id), it.before.rolling.get(range_id)
    if segment_id not in {head and head.id, roll and roll.segment_id}:
        yield "ROL-7"


def _active_roll_clauses(it: MismatchContext) -> Clauses:
    """Yield ROL-23 if the range given to `active_roll` has an active segment in the view."""
    if active_segment(it.metadata, it.args["range"]) is not None:
        yield "ROL-23"


def _request_rolls_clauses(it: MismatchContext) -> Clauses:
    """Yield the clause that explains wrong pending rolls after `request_rolls`."""
    if it.differs_in("state.rolling"):
        is_owed = any(each.range_id in it.before.rolling for _, each in it.args["segments"])
        is_missing = any(each.after is ABSENT for each in it.finding.places)
        yield "ROL-13" if is_owed and not is_missing else "ROL-15"


def _stale_head_clauses(it: MismatchContext) -> Clauses:
    """Yield the ids of the clauses that a wrong `drop_stale_active_segments` may break."""
    kept = (each.after for each in it.finding.places if each.before is ABSENT)
    if any(isinstance(each, Head) and _has_expired(it.metadata, each) for each in kept):
        yield "RFR-36"
    if it.place.startswith(("state.heads", "state.offsets")):
        if any(rolling.is_sealed(it.before, head.id) for head in it.before.heads.values()):
            yield "RFR-12"
        yield "RFR-14" if it.came is ABSENT else "RFR-13"
    if it.place == "state.rolling" and it.came is ABSENT:
        yield "RFR-16"


def _has_expired(metadata: Metadata, head: Head) -> bool:
    """Return whether the metadata lacks a head's segment, and lists a later one."""
    listed = [each for each, _ in segments_of(metadata, head.id.range_id)]
    return head.id not in listed and any(each > head.id for each in listed)


def _clauses_for_replay_journal(it: MismatchContext) -> Clauses:
    """Yield RFR-9 if the frontend stopped replaying its journal at the first refused command.

    We assume that it stopped if its view lists exactly the segments that existed before that
    command.
    """
    view = it.before.view
    for command in it.args["commands"] if it.place.startswith("state.view") else ():
        after, reply = vnodes.command(view, command)
        if isinstance(reply, Refusal):
            shown = getattr(it.finding.observed, "view", None)
            is_there = shown is not None and {*shown.segments} == {*vnodes.merged(view).segments}
            yield from ["RFR-9"] if is_there else []
            return
        view = after


def _unrecovered_clauses(it: MismatchContext) -> Clauses:
    """Yield RFR-22 if a range is wrongly not marked as unrecovered, RFR-23 if wrongly marked."""
    if it.place == "state.unrecovered":
        yield "RFR-22" if it.came is ABSENT else "RFR-23"


def _read_clauses(it: MismatchContext) -> Clauses:
    """Yield the ids of the clauses that a mismatch in a read may break, the best first."""
    page, most = it.finding.observed, it.args.get("max")
    records = getattr(page, "records", ())
    if most is not None and len(records) > most:
        yield "RDG-9"
    own = it.metadata.ranges.get(it.args["range"])
    sources = (*(own.parents if own else ()), it.args["range"])
    if isinstance(it.came, Record) and it.due is ABSENT:
        yield from _past_edge_clauses(it, sources, it.came.offset or 0)
    if isinstance(it.due, Skip) and it.due.offsets is None:
        yield "RDG-23"
    cursor = getattr(page, "cursor", None)
    if it.finding.op == "stream_history" and not records and cursor not in {None, DONE}:
        is_stuck = _cursor_or_start(cursor) <= _cursor_or_start(it.args["cursor"])
        yield from ["RDG-27"] if is_stuck else []
    if it.finding.op == "read_consume" and _cursor_or_start(cursor).source >= len(sources):
        yield from ["RDG-18"] if _cursor_or_start(it.args["cursor"]).source < len(sources) else []
    missed = it.due if isinstance(it.due, Record) else next(iter(getattr(it.due, "records", ())), 0)
    if isinstance(missed, Record) and not isinstance(page, Refusal):
        yield from _missed_record_clauses(it, sources, records, missed.offset or 0)


def _cursor_or_start(cursor: object) -> Cursor:
    """Return the value if it is a `Cursor`, or else a cursor at the very start."""
    return cursor if isinstance(cursor, Cursor) else Cursor(0, 0)  # type: ignore[arg-type] # an `Offset` is an int


def _listed_segments(it: MismatchContext, sources: tuple[RangeId, ...]) -> list[Segment]:
    """Return the segments that the frontend's view lists for these ranges."""
    return [segment for each in sources for _, segment in segments_of(it.metadata, each)]


def _past_edge_clauses(it: MismatchContext, sources: tuple[RangeId, ...], offset: int) -> Clauses:
    """Yield RDG-6 if `offset` is where a sealed segment of the ranges `sources` ends."""
    if any(edge_of(each) == offset for each in _listed_segments(it, sources)):
        yield "RDG-6"


def _missed_record_clauses(
    it: MismatchContext, sources: tuple[RangeId, ...], got: tuple[Record, ...], missed: int
) -> Clauses:
    """Yield the clauses that explain why a read missed the record at the offset `missed`.

    That is RDG-5 if it stopped at an empty segment, and RDG-4 if it stopped in a gap.
    """
    start = it.args.get("offset", _cursor_or_start(it.args.get("cursor")).offset)
    stands = max([start, *((each.offset or 0) + 1 for each in got if (each.offset or 0) < missed)])
    segments = _listed_segments(it, sources)
    if any(e.length == 0 and stands <= e.start_offset <= missed for e in segments):
        yield "RDG-5"
    if stands < missed and any(
        each.start_offset == missed for each in _listed_segments(it, sources)
    ):
        yield "RDG-4"


BY_CALL: Mapping[str, Callable[[MismatchContext], Clauses]] = {
    **dict.fromkeys(("produce", "produce_plan"), _produce_clauses),
    **dict.fromkeys(("record_fence", "record_seal"), _seal_clauses),
    **dict.fromkeys(("read", "read_consume", "stream_history", "read_history"), _read_clauses),
    "adopt_offsets": _adopt_clauses,
    "forget_sealed": _clauses_for_forget_sealed,
    "forget_fence": lambda _: iter(["ROL-22"]),
    "active_roll": _active_roll_clauses,
    "request_rolls": _request_rolls_clauses,
    "drop_stale_active_segments": _stale_head_clauses,
    "replay_journal": _clauses_for_replay_journal,
    "seed_unrecovered_range": _unrecovered_clauses,
}
