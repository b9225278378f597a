"""The sentences of the invariants whose names use words that the manual does not.

Reports show an invariant's name as a sentence. A released name cannot change, so a name with a word
such as `head` or `edge` gets its sentence here, in the terms of the glossary.
"""

SENTENCES = {
    "a_cached_head_has_the_listed_replicas": (
        "a cached active segment has the replicas that the view lists"
    ),
    "a_command_that_did_not_take_moves_no_head": (
        "a command that failed does not change the cached active segment"
    ),
    "a_cut_copy_ends_at_the_edge": "a truncated copy ends at the sealed end",
    "a_delivered_record_lies_below_the_edge": "a delivered record lies below the sealed end",
    "a_failed_fence_stays_owed_and_is_awaited_no_longer": (
        "after a fence fails, the roll stays pending and the frontend stops waiting for a reply"
    ),
    "a_fenced_follower_closes_its_head": "an active segment with a fenced follower gets sealed",
    "a_known_end_survives_a_mute_primary": (
        "a frontend keeps the end that it knows when the primary is unresponsive"
    ),
    "a_range_has_at_most_one_head": "a range has at most one active segment",
    "a_range_keeps_its_edge": "a range remembers its sealed end",
    "a_range_stays_writable_while_it_owes_a_roll": "a range stays writable while a roll is pending",
    "a_recorded_seal_sets_the_counter_to_the_edge": (
        "recording a seal sets the counter to the sealed end"
    ),
    "a_recovered_frontend_stands_at_the_edge": (
        "after a recovery, the frontend's counter is at the sealed end"
    ),
    "a_refresh_moves_the_counter_only_behind_a_sealed_head": (
        "a refresh moves the counter only if the cached active segment has been sealed"
    ),
    "a_requested_roll_is_owed": "a requested roll becomes pending",
    "a_retired_range_has_no_head": "a retired range has no active segment",
    "a_seal_behind_a_later_head_lowers_no_counter": (
        "a seal does not lower the counter once a later segment is active"
    ),
    "a_seal_leaves_a_recovery_due": "a range that is unrecovered stays so after a seal",
    "a_segment_is_registered_at_the_listed_edge": (
        "a new segment is registered at the sealed end of the previous one"
    ),
    "acknowledged_records_lie_below_the_edge": "acknowledged records lie below the sealed end",
    "an_acknowledged_record_is_at_the_head_of_its_set": (
        "an acknowledged record is on the first replica of its segment"
    ),
    "an_ancestor_ends_at_its_listed_edge": "an ancestor ends at its listed sealed end",
    "an_owed_roll_is_due_again_past_its_window": (
        "the fence of a pending roll is sent again once its retry window has passed"
    ),
    "an_owed_roll_is_kept": "a pending roll is not forgotten",
    "no_cursor_passes_a_promised_record": (
        "no cursor silently passes a record that was acknowledged or delivered"
    ),
    "no_expired_head_survives_a_refresh": (
        "after a refresh, no expired segment is still cached as active"
    ),
    "no_old_head_takes_a_batch_once_its_name_is_used_again": (
        "no segment of a deleted topic accepts a batch once the topic's name is used again"
    ),
    "no_record_is_served_at_or_above_the_horizon": (
        "no record is served at or above the read horizon"
    ),
    "no_roll_is_owed_before_its_age": "no segment is rolled by age before it is old enough",
    "no_sealed_head_survives_a_refresh": (
        "after a refresh, no sealed segment is still cached as active"
    ),
    "the_head_to_fence_is_the_listed_one": (
        "a frontend fences the active segment that its view lists"
    ),
}
