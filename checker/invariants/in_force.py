"""Says which invariants of the documented rules apply under some repairs, or in a release.

A repair changes some rules on purpose. For example, with `any-replica` a page may be read from a
follower, so `a_page_asks_primaries_alone` no longer applies. `REPLACED` and `exemptions` list those
cases, and the remaining invariants are *in force*.
"""

from collections.abc import Mapping
from functools import cache, partial

from malachi_model.checker.invariants.bindings import Test
from malachi_model.checker.invariants.projection import listing_in
from malachi_model.checker.invariants.run_checker import (
    invariants_of_rules,
)
from malachi_model.checker.invariants.subjects import (
    Subject,
    commands_in,
    effects_of,
    stored_history,
)
from malachi_model.checker.invariants.table import is_undone
from malachi_model.reference.releases import release_named
from malachi_model.reference.releases.v0_30_0.frontend import JOURNAL_ENTRIES
from malachi_model.reference.releases.v0_30_0.opening import LOST_RACE
from malachi_model.reference.releases.v0_30_0.topics import DeletedAt
from malachi_model.reference.repairs import horizon
from malachi_model.spec.commands import RegisterSegment
from malachi_model.spec.ideal import is_taken_in_order
from malachi_model.spec.laws.reading import a_history_holds_what_is_listed
from malachi_model.spec.replies import MetadataUnavailable
from malachi_model.spec.truth import edge_of, entry_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Record

REPLACED: Mapping[str, tuple[str, ...]] = {
    "fetch-topic": (
        "a_plan_that_fails_changes_nothing",
        "a_refused_reshape_changes_nothing",
    ),
    "no-replay": (
        "a_refresh_with_nothing_to_replay_holds_what_it_read",
        "the_journal_takes_what_changed_the_view",
        "what_the_read_can_take_survives_the_refresh",
    ),
    "keep-topics": (
        "a_refresh_with_nothing_to_replay_holds_what_it_read",
        "an_unread_vnode_keeps_what_was_held",
    ),
    "open-at-edge": (
        "a_plan_raises_the_counter_by_its_batch",
        "a_produce_keeps_only_the_batches_that_were_stored",
        "a_range_stays_writable_while_it_owes_a_roll",
    ),
    "read-horizon": (
        "a_known_end_survives_a_mute_primary",
        "a_page_with_room_has_read_to_the_known_end",
        "a_read_answers_the_next_listed_record",
        "a_recovery_learns_where_the_range_ends",
    ),
    "any-replica": ("a_failed_read_fails_the_page", "a_page_asks_primaries_alone"),
    "keep-edge": (
        "a_conflict_takes_the_length_on_record",
        "a_recorded_seal_sets_the_counter_to_the_edge",
        "a_history_holds_what_is_listed",
        "a_page_delivers_what_is_stored_between_its_cursors",
        "a_skip_covers_nothing_that_is_stored",
        "the_segments_of_a_range_tile_its_offsets",
    ),
    "expected-replicas": ("a_heal_sends_every_command",),
    "enough-fences": ("a_failover_seals_only_what_a_majority_answered",),
    "keep-latch": ("a_cut_copy_ends_at_the_edge",),
    "write-back": ("a_fence_answers_where_the_log_ends",),
}
"""For each repair, the invariants that describe what it changes. Its own take their place."""
NO_COPY_GOES = "no_copy_goes_that_the_control_plane_names"
OF_LISTED_COPIES = (
    NO_COPY_GOES,
    "a_sealed_length_is_what_closing_answered",
)
"""The invariants that ask for the copies of every listed segment, even of an empty one."""


@cache
def invariants_in_force(repairs: frozenset[str]) -> frozenset[str]:
    """Return the names of the documented rules' invariants that these repairs do not replace."""
    return invariants_of_rules().difference(*(REPLACED.get(each, ()) for each in repairs))


def exemptions(repairs: frozenset[str], *, release: str = "") -> dict[str, Test]:
    """Return, by invariant, a test for the items to which it does not apply with these repairs.

    These repairs change too little of what an invariant says to replace it. So does the `release`
    of Malachi, if the protocol is one.
    """
    exempt: dict[str, Test] = {}
    # `fetch-topic` keeps the view that a refused call would drop, and so journals its command.
    if "fetch-topic" in repairs:
        exempt["the_journal_takes_what_changed_the_view"] = is_undone
    # `keep-edge` lists an expired segment as an empty one, and `orphan-sweep` takes an empty one
    # for unlisted. Its copies are then deleted on purpose. With `keep-latch` a fenced copy stays.
    if repairs & {"keep-edge", "orphan-sweep"} and "keep-latch" not in repairs:
        exempt |= dict.fromkeys(OF_LISTED_COPIES, _is_sealed_empty)
    # `known-ends` lets `read` refuse an unrecovered range, as `read_consume` always does.
    if "known-ends" in repairs:
        exempt["a_read_answers_the_next_listed_record"] = _is_refused_as_unrecovered
    # `read-horizon` ends a history at the horizon. Malachi's own version bounds only a page.
    if "read-horizon" in repairs and not release:
        exempt["a_history_holds_what_is_listed"] = _is_whole_up_to_horizon
    # With `any-replica`, a longer copy serves what the primary of a sealed segment lacks.
    if "any-replica" in repairs:
        exempt["a_page_delivers_what_is_stored_between_its_cursors"] = _is_completed_by_a_follower
    if release and release_named(release).has("v0.30.0"):
        for name, test in EXEMPT_SINCE_V0_30_0.items():
            exempt[name] = partial(_either, test, exempt[name]) if name in exempt else test
    return {name: test for name, test in exempt.items() if name in invariants_in_force(repairs)}


def _either(one: Test, other: Test, subject: Subject) -> bool:
    return one(subject) or other(subject)


def _has_lost_a_race(subject: Subject) -> bool:
    """[TDY-25] Return whether a call's registration was refused because of another segment."""
    sent = commands_in(subject.event)
    return any(
        isinstance(it, RegisterSegment) and isinstance(reply, LOST_RACE) for it, reply in sent
    )


def _journals_more_than_changes(subject: Subject) -> bool:
    """[TDY-26, TDY-31, TDY-34] Return whether a call journals what RFR-6 does not describe."""
    before, after = subject.event.before.journal or (), subject.event.after.journal or ()
    has_own_entry = any(isinstance(entry, JOURNAL_ENTRIES) for entry in after[len(before) :])
    is_repeated = len(after) > len(before) and subject.event.after.view == subject.event.before.view
    is_repeated_commit = subject.event.call == "commit_offset" and is_repeated
    return has_own_entry or is_repeated_commit or _has_lost_a_race(subject)


def _replays_a_deletion(subject: Subject) -> bool:
    """[TDY-34] Return whether a refresh leaves out what was done to a deleted topic."""
    return any(isinstance(entry, DeletedAt) for entry in subject.event.before.journal or ())


EXEMPT_SINCE_V0_30_0: Mapping[str, Test] = {
    "a_refresh_replays_what_was_commanded_since_the_read": _replays_a_deletion,
    "what_the_read_can_take_survives_the_refresh": _replays_a_deletion,
    "the_journal_takes_what_changed_the_view": _journals_more_than_changes,
}


def _is_whole_up_to_horizon(subject: Subject) -> bool:
    """Return whether a history has all records but those at or above the range's read horizon."""
    front, range_id = subject.event.before, subject.range_id
    capped = replace(front, offsets=front.offsets.set(range_id, horizon(front, range_id)))
    stretch = stored_history(subject.before, capped, range_id)
    return a_history_holds_what_is_listed(subject["pages"], stretch)


def _is_completed_by_a_follower(subject: Subject) -> bool:
    """Return whether a page is right but for records between a short primary's end and the seal."""
    state, passage = subject.before, subject["passage"]
    beyond = set[Record]()
    for read in effects_of(subject.event, "read"):
        segment_id = read.asked[1]
        segment = entry_of(listing_in(state.plane, segment_id.range_id), segment_id)
        if segment and (log := state.log(segment_id)):
            lacking = range(log.end, edge_of(segment) or 0)
            beyond.update(it for it in getattr(read.answer, "records", ()) if it.offset in lacking)
    beyond -= {each.record for each in passage.passed}
    rest = [record for record in passage.page.records if record not in beyond]
    return bool(beyond) and is_taken_in_order(passage.passed, rest)


def _is_refused_as_unrecovered(subject: Subject) -> bool:
    """Return whether a read was refused because the frontend has not yet recovered the range."""
    return (
        subject.event.reply == MetadataUnavailable()
        and subject.range_id in subject.event.before.unrecovered
    )


def _is_sealed_empty(subject: Subject) -> bool:
    """Return whether the control plane lists the segment as sealed with no record."""
    segment = entry_of(subject["listing"], subject.segment_id)
    return segment is not None and segment.length == 0
