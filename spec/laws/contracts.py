"""What a call must leave alone. With the other invariants, these make up the calls' contracts.

A property such as S9, "the counter changes only when ...", is about every call, including those
that have nothing to do with the counter. Only the proof checks these invariants, since it tries
every call on every frontend, and a search would pay for them in each of its steps.

`Seen` is one frontend's state for one range: see `rolling.py`. `Asked` is a call: its (command,
reply) pairs in `heard`, and its own `reply`.
"""

from collections.abc import Mapping, Sequence

from malachi_model.spec.laws.refreshing import has_learned
from malachi_model.spec.laws.rolling import cleared
from malachi_model.spec.replies import (
    AlreadySealed,
    Appended,
    NoSuchSegment,
    Ok,
    Refusal,
    Unexpected,
)
from malachi_model.spec.truth import Asked, Closing, Known, Seen, entry_of
from malachi_model.spec.values import replace

_VIEW = ("listing", "journal")
_END = ("counter", "is_guessed")
_CLOSING = (*_END, "head", "owed")
MAY_CHANGE: Mapping[str, tuple[str, ...]] = {
    "produce_plan": (*_VIEW, *_CLOSING, "sequence"),
    "produce": (*_VIEW, *_CLOSING, "sequence", "is_recovered"),
    "adopt_offsets": (*_END, "is_recovered"),
    "forget_sealed": _CLOSING,
    "request_rolls": ("owed", "sequence"),
    "a sent fence": ("owed", "awaited"),
    "forget_fence": ("awaited",),
    "record_fence": (*_VIEW, *_CLOSING, "awaited"),
    "record_seal": (*_VIEW, *_CLOSING, "awaited"),
    "refresh": (*_VIEW, *_CLOSING, "awaited"),
    "seed_range_state": (*_END, "sequence", "is_recovered"),
    "seed_unrecovered_range": (*_END, "sequence", "is_recovered"),
    "a heal that seals": (*_VIEW, *_CLOSING),
    "a heal": (*_VIEW, "head"),
    "a request": _VIEW,
}
"""The fields of `Seen` that each kind of call may change. Any other call changes none."""


def a_call_changes_only_what_it_is_for(kind: str, before: Seen, after: Seen) -> bool:
    """[ROL-44] A call changes no more than `MAY_CHANGE` allows. (S9, S20, S25, S26, S28, S35)"""
    ignored = dict.fromkeys(MAY_CHANGE.get(kind, ()))
    return replace(before, **ignored) == replace(after, **ignored)  # type: ignore[arg-type] # only compared


def a_learned_end_stays_learned(before: Seen, after: Seen) -> bool:
    """[RFR-35] Once a frontend knows where a range ends, no call makes it forget that. (S20)"""
    return _knows_the_end(after) or not _knows_the_end(before)


def only_sending_a_fence_marks_a_roll(before: Seen, after: Seen) -> bool:
    """[ROL-18] Any other call keeps or drops a pending roll, or adds an unsent one. (S25, S28)"""
    if after.owed is None:
        return True
    if before.owed is None:
        return after.owed.fence_sent_at is None
    return after.owed == before.owed


def a_refresh_ends_a_wait_only_with_its_roll(before: Seen, after: Seen) -> bool:
    """[RFR-19] A refresh stops awaiting a fence only if it drops that fence's roll. (S26)"""
    if before.owed is None or after.owed is not None:
        return after.awaited == before.awaited
    return after.awaited in (before.awaited, cleared(before, before.owed.segment_id).awaited)


def a_produce_fails_only_for_a_cause(
    before: Seen, is_routable: bool, answers: Sequence[object], reply: object
) -> bool:
    """[ROL-12] Neither a pending roll nor an unknown end makes a produce fail. (S20, S28)

    `answers` are those of the control plane and the primaries. There are enough brokers.
    """
    if not isinstance(reply, Refusal) or not is_routable:
        return True
    if before.head is not None and not before.head.replica_set:
        return True
    return not all(isinstance(answer, Ok | Appended) for answer in answers)


def a_seal_moves_the_view_and_the_counter_together(
    before: Seen, closing: Closing, asked: Asked, is_view_taken: bool, after: Seen
) -> bool:
    """[ROL-5] A seal takes the view that its reply brought, and continues at its end. (S9, S12)"""
    match asked.heard:
        case [(_, Ok())]:
            end: int = closing.end
        case [(_, AlreadySealed(length))]:
            listed = entry_of(before.listing, closing.segment_id)
            end = length + (closing.start if listed is None else listed.start_offset)
        case _:
            return True
    return (asked.reply, after.counter, is_view_taken) == (Ok(), end, True)


def a_call_that_achieves_nothing_keeps_no_view(before: Known, after: Known) -> bool:
    """[PRD-21] A seal or a produce that fails at once drops the view it was brought. (S11, S12)"""
    return (after.catalog, after.journal) == (before.catalog, before.journal)


def an_answer_for_an_expired_segment_only_clears(
    before: Seen, closing: Closing, asked: Asked, after: Seen
) -> bool:
    """[ROL-27] If neither view nor control plane has a fenced segment, its roll ends. (S26, S29)"""
    match asked.heard:
        case [(_, NoSuchSegment())] if entry_of(before.listing, closing.segment_id) is None:
            left = cleared(before, closing.segment_id)
            return (asked.reply, after.owed, after.awaited) == (Ok(), left.owed, left.awaited)
        case _:
            return True


def a_heal_with_a_garbled_reply_fails(asked: Asked) -> bool:
    """[HEA-6] A command whose reply cannot be understood does not count as a success. (S24)"""
    return asked.reply != Ok() if any(isinstance(it, Unexpected) for _, it in asked.heard) else True


def _knows_the_end(seen: Seen) -> bool:
    return has_learned(seen) and seen.is_recovered
