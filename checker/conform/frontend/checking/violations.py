"""Chooses the rule that a failed call breaks, using the state before the call.

`mismatches.py` suggests a rule from the field that differs. But most calls have several cases,
each with its own rule, and the state before the call shows which case applies.

For example, a wrong state after `forget_sealed` violates ROL-7 if the call named a segment that the
frontend was not using, because such a call has to be ignored. The choice only labels a failure that
is already certain. `ABSENT` stands for an entry that one side lacks.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.calls.environment import CommandEffect
from malachi_model.checker.conform.frontend.checking.mismatches import (
    DIFFERENCES,
    CallMismatch,
    first_diff_path,
    rule_id_of_refusal,
)
from malachi_model.checker.invariants.queries import as_cursor
from malachi_model.checker.support.differences import ABSENT
from malachi_model.reference import rolling, vnodes
from malachi_model.reference.controlplane import Metadata, active_segment, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.commands import RegisterSegment, SealSegment
from malachi_model.spec.replies import Produced, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import DONE, Head, Record, Segment, Skip, State


class MismatchContext(NamedTuple):
    """A mismatch, with the arguments of its call and the frontend's state before the call."""

    mismatch: CallMismatch
    before: Frontend
    args: Arguments
    reply: object
    """The frontend's reply, if the reply was right and only the state is wrong."""
    place: str
    """The path of the first field that differs, such as `state.heads`."""
    expected: Any
    """The value that the specification allows in the first field that differs."""
    actual: Any
    """The value that the frontend has in that field."""

    @property
    def metadata(self) -> Metadata:
        """The metadata in the frontend's view before the call, with all vnodes merged."""
        return vnodes.merged(self.before.view)


RuleIds = Iterator[str]
"""The ids of the rules that a mismatch may break, the most specific first."""


def with_specific_spec_rule(
    mismatch: CallMismatch, before: Frontend, args: Arguments, reply: object = None
) -> CallMismatch:
    """Return the mismatch with a more specific rule, if the call and its prior state give one."""
    if mismatch.outcome not in DIFFERENCES:
        return mismatch
    place = first_diff_path(mismatch.places)
    context = MismatchContext(mismatch, before, args, reply, place, *mismatch.compared)
    rules = list(_general_rule_ids(context))
    if mismatch.op in BY_CALL:
        rules += BY_CALL[mismatch.op](context)
    return replace(mismatch, rule_id=rules[0]) if rules else mismatch


def _general_rule_ids(context: MismatchContext) -> RuleIds:
    """Yield the rules that a mismatch may break whichever call it occurs in."""
    sealing = {"record_fence", "record_seal", "apply_heal", "apply_heal_reply"}
    sent = context.mismatch.observed
    is_seal = isinstance(sent, CommandEffect) and isinstance(sent.command, SealSegment)
    if is_seal and context.mismatch.op not in sealing:
        # Only a fence's answer gives the length for a seal, and this call has none.
        yield "ROL-3"
    if context.place.startswith("state.view.ranges.parents"):
        # The ancestors of a range are wrong.
        yield "RNG-12"


def _produce_rule_ids(context: MismatchContext) -> RuleIds:
    options = context.before.options
    sent = getattr(context.actual, "command", None)
    if isinstance(sent, RegisterSegment) and active_segment(context.metadata, sent.range_id):
        # It opens a segment, although it has one in its cache or its view.
        yield "PRD-8" if sent.range_id in context.before.heads else "PRD-9"
    if context.place == "effect" and isinstance(context.actual, Refusal):
        # It gave up where it should have gone on, so the rule of its error was misapplied.
        yield from filter(None, [rule_id_of_refusal(context.mismatch.op, [context.actual])])
    if context.place == "effect.command.replica_set" and isinstance(
        context.mismatch.observed, CommandEffect
    ):
        chosen = getattr(context.mismatch.observed.command, "replica_set", ())
        if not {*chosen} <= {*options.brokers}:
            # It chose a broker that is not among the current ones.
            yield "PLC-15"
        # It ranked the brokers wrongly, or spread them wrongly over failure domains.
        yield "PLC-6" if options.spread_by is None else "PLC-8"
    if (
        context.place == "state.heads"
        and isinstance(context.expected, Head)
        and context.actual is ABSENT
    ):
        # It dropped a full segment before its fence, or did not cache a new one.
        yield "ROL-12" if context.expected.bytes >= options.segment_max_bytes else "PRD-33"
    if context.place == "state.heads.bytes":
        yield "PRD-26"
    if context.place == "state.offsets" and isinstance(context.reply, Refusal):
        # The next offset is wrong after a `sealed` refusal, another error, or a failed plan.
        refused = "PRD-22" if context.reply.name == "sealed" else "PRD-28"
        yield refused if context.mismatch.op == "produce" else "PRD-17"
    if context.place == "reply" and isinstance(context.expected, Produced):
        # The produce should have succeeded, with the primary's offsets.
        yield "PRD-19"


def _adopt_rule_ids(context: MismatchContext) -> RuleIds:
    """Yield PRD-24 if `adopt_offsets` names a segment that the frontend does not append to."""
    head = context.before.heads.get(context.args["range"])
    if head is None or head.id != context.args["segment"]:
        yield "PRD-24"


def _seal_rule_ids(context: MismatchContext) -> RuleIds:
    roll = context.args["roll"]
    segment = context.metadata.segments.get(roll.segment_id)
    if context.place == "effect.command.length":
        # The length counts from the start in the view, which may differ from the roll's.
        is_from_a_start = context.actual == context.args["end_offset"] - roll.start_offset
        yield "ROL-9" if is_from_a_start else "ROL-3"
    if context.place == "effect" and isinstance(context.expected, CommandEffect):
        # It did not send the seal, for a segment that its view lacks or lists.
        yield "ROL-27" if segment is None else "ROL-25"
    is_sealed = segment is not None and segment.state is State.SEALED
    if context.mismatch.op == "record_fence" and is_sealed:
        # The view already has the seal, so the call should only have cleaned up.
        yield "ROL-26"
    if context.place.startswith(("state.heads", "state.rolling")):
        # It applied only a part of the seal.
        yield "ROL-5"
    if context.place == "state.offsets":
        yield "ROL-6"


def _rule_ids_for_forget_sealed(context: MismatchContext) -> RuleIds:
    """Yield ROL-7 if `forget_sealed` names a segment that is neither the head nor being rolled."""
    range_id, segment_id = context.args["range"], context.args["segment"]
    head, roll = context.before.heads.get(range_id), context.before.rolling.get(range_id)
    if segment_id not in {head and head.id, roll and roll.segment_id}:
        yield "ROL-7"


def _active_roll_rule_ids(context: MismatchContext) -> RuleIds:
    """Yield ROL-23 if the range given to `active_roll` has an active segment in the view."""
    if active_segment(context.metadata, context.args["range"]) is not None:
        yield "ROL-23"


def _request_rolls_rule_ids(context: MismatchContext) -> RuleIds:
    """Yield the rule that explains wrong pending rolls after `request_rolls`."""
    if any(each.path.startswith("state.rolling") for each in context.mismatch.places):
        is_owed = any(
            each.range_id in context.before.rolling for _, each in context.args["segments"]
        )
        is_missing = any(each.after is ABSENT for each in context.mismatch.places)
        # It replaced a pending roll, or else did not note a requested one.
        yield "ROL-13" if is_owed and not is_missing else "ROL-15"


def _stale_head_rule_ids(context: MismatchContext) -> RuleIds:
    kept = (each.after for each in context.mismatch.places if each.before is ABSENT)
    if any(isinstance(each, Head) and _has_expired(context.metadata, each) for each in kept):
        yield "RFR-36"
    if context.place.startswith(("state.heads", "state.offsets")):
        if any(
            rolling.is_sealed(context.before, head.id) for head in context.before.heads.values()
        ):
            yield "RFR-12"
        # It dropped a segment that its view only lacks, or kept that of a retired range.
        yield "RFR-14" if context.actual is ABSENT else "RFR-13"
    if context.place == "state.rolling" and context.actual is ABSENT:
        # It dropped the roll of a segment that its view has not seen yet.
        yield "RFR-16"


def _has_expired(metadata: Metadata, head: Head) -> bool:
    """Return whether the metadata lacks a head's segment, and lists a later one."""
    listed = [each for each, _ in segments_of(metadata, head.id.range_id)]
    return head.id not in listed and any(each > head.id for each in listed)


def _rule_ids_for_replay_journal(context: MismatchContext) -> RuleIds:
    """Yield RFR-9 if the frontend stopped replaying its journal at the first refused command.

    We assume that it stopped if its view lists exactly the segments that existed before that
    command.
    """
    if not context.place.startswith("state.view"):
        return
    view = context.before.view
    for command in context.args["commands"]:
        after, reply = vnodes.command(view, command)
        if isinstance(reply, Refusal):
            reported_view = getattr(context.mismatch.observed, "view", None)
            has_stopped_here = reported_view is not None and {*reported_view.segments} == {
                *vnodes.merged(view).segments
            }
            if has_stopped_here:
                yield "RFR-9"
            return
        view = after


def _unrecovered_rule_ids(context: MismatchContext) -> RuleIds:
    """Yield RFR-22 if a range is wrongly not marked as unrecovered, RFR-23 if wrongly marked."""
    if context.place == "state.unrecovered":
        yield "RFR-22" if context.actual is ABSENT else "RFR-23"


def _read_rule_ids(context: MismatchContext) -> RuleIds:
    page, max_records = context.mismatch.observed, context.args.get("max")
    records = getattr(page, "records", ())
    if max_records is not None and len(records) > max_records:
        yield "RDG-9"
    listed_range = context.metadata.ranges.get(context.args["range"])
    # A read goes through the range's ancestors, and then the range itself.
    sources = (*(listed_range.parents if listed_range else ()), context.args["range"])
    segments = [segment for each in sources for _, segment in segments_of(context.metadata, each)]
    is_extra = isinstance(context.actual, Record) and context.expected is ABSENT
    if is_extra and (context.actual.offset or 0) in {edge_of(each) for each in segments}:
        yield "RDG-6"  # It read on past the end of a sealed segment.
    if isinstance(context.expected, Skip) and context.expected.offsets is None:
        # The page should have reported a loss of unknown size.
        yield "RDG-23"
    cursor = getattr(page, "cursor", None)
    if context.mismatch.op == "stream_history" and not records and cursor not in {None, DONE}:
        is_stuck = as_cursor(cursor) <= as_cursor(context.args["cursor"])
        if is_stuck:
            yield "RDG-27"  # An empty page of a history still advances the cursor.
    if context.mismatch.op == "read_consume" and as_cursor(cursor).source >= len(sources):
        began_in_a_source = as_cursor(context.args["cursor"]).source < len(sources)
        if began_in_a_source:
            yield "RDG-18"  # A consumer that has caught up stays in the last source.
    # The first record that it should have returned, if the difference is about records.
    missed = (
        context.expected
        if isinstance(context.expected, Record)
        else next(iter(getattr(context.expected, "records", ())), 0)
    )
    if isinstance(missed, Record) and not isinstance(page, Refusal):
        yield from _missed_record_rule_ids(context, segments, records, missed.offset or 0)


def _missed_record_rule_ids(
    context: MismatchContext, segments: list[Segment], got: tuple[Record, ...], missed: int
) -> RuleIds:
    """Yield the rules that explain why a read missed the record at the offset `missed`.

    That is RDG-5 if it stopped at an empty segment, and RDG-4 if it stopped in a gap.
    """
    start = context.args.get("offset", as_cursor(context.args.get("cursor")).offset)
    stopped_at = max(
        [start, *((each.offset or 0) + 1 for each in got if (each.offset or 0) < missed)]
    )
    if any(
        segment.length == 0 and stopped_at <= segment.start_offset <= missed for segment in segments
    ):
        yield "RDG-5"
    if stopped_at < missed and any(each.start_offset == missed for each in segments):
        yield "RDG-4"


BY_CALL: Mapping[str, Callable[[MismatchContext], RuleIds]] = {
    **dict.fromkeys(("produce", "produce_plan"), _produce_rule_ids),
    **dict.fromkeys(("record_fence", "record_seal"), _seal_rule_ids),
    **dict.fromkeys(("read", "read_consume", "stream_history", "read_history"), _read_rule_ids),
    "adopt_offsets": _adopt_rule_ids,
    "forget_sealed": _rule_ids_for_forget_sealed,
    "forget_fence": lambda _: iter(["ROL-22"]),
    "active_roll": _active_roll_rule_ids,
    "request_rolls": _request_rolls_rule_ids,
    "drop_stale_active_segments": _stale_head_rule_ids,
    "replay_journal": _rule_ids_for_replay_journal,
    "seed_unrecovered_range": _unrecovered_rule_ids,
}
