"""The names of invariants that earlier releases checked, with the rules that each restated.

Saved cases and reports have these names, so they must still be recognised. No run is checked
against them: the recorded rules say whether a step has changed, and today's invariants say whether
that does harm.
"""

from collections.abc import Mapping

RETIRED_INVARIANTS: Mapping[str, tuple[str, ...]] = {
    "a_crash_keeps_what_is_durable": ("TGT-14", "TGT-33", "TGT-35"),
    "a_store_starts_blank_or_fenced": ("TGT-1", "TGT-2"),
    "a_store_does_nothing_at_a_tick": ("TGT-6",),
    "a_damaged_copy_is_marked": ("TGT-14",),
    "a_primary_takes_a_batch_once": ("TGT-3", "TGT-4", "TGT-5", "TGT-6"),
    "only_an_open_listed_copy_confirms": ("TGT-7",),
    "a_primary_answers_what_a_majority_has": ("TGT-8",),
    "only_a_sound_listed_copy_votes": ("TGT-9",),
    "a_tail_comes_from_a_sound_copy": ("TGT-10",),
    "a_tail_leaves_no_gap_and_lowers_no_move": ("TGT-11", "TGT-12"),
    "a_copy_goes_unless_it_is_newer": ("TGT-13", "TGT-14"),
    "a_store_serves_what_stays": ("TGT-15",),
    "only_a_whole_copy_locates_a_batch": ("TGT-16",),
    "an_inventory_is_true": ("TGT-17",),
    "a_new_disk_is_reported": ("TGT-24",),
    "a_vnode_asks_again_at_each_tick": ("TGT-24", "TGT-33"),
    "only_the_owner_answers": ("TGT-20", "TGT-34"),
    "a_view_shows_the_topic_as_it_is": ("TGT-21",),
    "a_head_opens_at_the_edge_on_the_best_brokers": ("TGT-22", "TGT-23"),
    "the_first_seal_is_kept": ("TGT-25", "TGT-24"),
    "a_replica_moves_from_the_expected_state": ("TGT-26",),
    "segments_expire_from_the_oldest_on": ("TGT-27",),
    "a_command_is_decided_once_for_one_version": ("TGT-30", "TGT-28", "TGT-29", "TGT-31"),
    "a_new_commit_raises_its_position": ("TGT-32",),
    "a_split_hands_over_whole_entries": ("TGT-33",),
    "a_coordinator_is_shown_every_name": ("TGT-21",),
    "a_disk_replaces_only_its_predecessor": ("TGT-24",),
    "only_the_first_handover_is_stored": ("TGT-34",),
    "a_handover_is_kept_until_confirmed": ("TGT-33",),
    "only_a_store_acts_at_its_start": ("TGT-2",),
    "each_job_asks_again_or_gives_up": ("TGT-45",),
    "a_request_begins_one_job": ("TGT-35",),
    "a_job_goes_on_as_its_view_allows": (
        "TGT-38",
        "TGT-39",
        "TGT-40",
        "TGT-41",
        "TGT-43",
        "TGT-44",
    ),
    "a_redirected_job_asks_again": ("TGT-37",),
    "a_decision_ends_a_job_without_a_segment": ("TGT-37",),
    "a_store_is_heard_only_on_the_jobs_segment": ("TGT-37", "TGT-38", "TGT-39", "TGT-42"),
    "a_job_seals_where_a_majority_is_fenced": ("TGT-18", "TGT-19"),
    "a_coordinator_does_what_its_reports_call_for": (
        "TGT-46",
        "TGT-47",
        "TGT-48",
        "TGT-49",
        "TGT-50",
        "TGT-51",
    ),
    "a_coordinator_only_notes_a_report": ("TGT-46",),
    "a_coordinator_seals_where_a_majority_is_fenced": ("TGT-18", "TGT-19"),
}
