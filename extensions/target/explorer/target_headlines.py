"""The first sentence of a violation in a run of the target protocol.

An invariant reports a bare fact, such as "t/r0/s0 has not expired". The headline before that fact
says why it is bad. An invariant that is not listed here shows only its fact.
"""

from malachi_model.extensions.tools.explorer.views.marks import Mark

OF_RECORDS = {
    Mark.EXPOSED: "A client was told of the {}, which too few replicas have.",
    Mark.SKIPPED: "A consumer skips the {}.",
    Mark.UNREAD: "A consumer does not get the {}.",
    Mark.DUPLICATE: "The log has the {} twice.",
}
"""For a violation that has harmed records, but lost none. The gap takes their names."""

OF_INVARIANTS = {
    "no_acknowledged_record_is_lost": "Too few replicas have a record that a client was told of.",
    "no_acknowledged_record_lies_above_a_seal": (
        "A seal cuts off an offset that a client was told of."
    ),
    "a_sealed_segment_is_on_a_majority": "Too few replicas have all records of a sealed segment.",
    "the_copies_of_a_segment_agree": "Two records were stored at the same offset.",
    "no_offset_or_id_is_used_twice": "An offset or an id is used twice, or left out.",
    "a_seal_is_final_and_true": "A segment's seal is wrong, or has changed.",
    "records_are_kept_where_the_operator_asked": "A segment is placed against its policy.",
    "a_range_opens_after_its_ancestors_have_closed": "The records of a key can get out of order.",
    "no_record_expires_before_its_time": "A segment was removed too early.",
    "a_batch_is_stored_at_most_once": "A batch is stored twice, in part, or out of order.",
    "no_batch_goes_into_a_full_segment": "A segment grows beyond its size limit.",
    "a_topic_changes_only_as_an_operator_asked": (
        "A topic has changed in a way that nobody asked for."
    ),
    "no_command_takes_effect_twice_or_too_late": (
        "An old command has taken effect when it must not."
    ),
    "no_committed_position_is_forgotten": "A consumer group has a wrong position.",
    "each_record_of_a_batch_is_in_one_part": "A producer gets a wrong account of its batch.",
    "a_producer_is_told_where_its_records_are": "A producer gets a false acknowledgement.",
    "a_page_has_what_its_cursor_passes": "A consumer gets a wrong page.",
    "no_cursor_leaves_a_range_that_takes_records": (
        "A consumer moves on too early, and can miss records."
    ),
    "no_loss_is_told_that_did_not_happen": "A consumer is told of a loss that did not happen.",
    "no_consumer_is_caught_up_while_records_are_stored": "A consumer does not get stored records.",
    "a_cursor_beyond_the_end_is_refused": "A consumer gets a wrong reply about its cursor.",
    "a_last_page_ends_a_retired_range": (
        "A consumer is misled about where its range ends or continues."
    ),
    "no_consumer_gets_more_than_it_asked_for": "A consumer gets more records than it asked for.",
    "a_wrong_request_is_refused": (
        "An invalid request is accepted, or a valid one is called invalid."
    ),
    "an_answer_was_true_during_its_request": "A client gets a false reply.",
    "a_refused_request_has_no_effect": "A client is wrongly told that its request has failed.",
    "what_is_confirmed_as_closed_takes_no_records": (
        "A client is told too early that its request is done."
    ),
    "no_needed_copy_is_removed": "A copy was deleted although it was still needed.",
    "the_brokers_change_only_as_an_operator_asked": (
        "The set of brokers has changed when it must not."
    ),
    "an_answer_on_health_is_true": "An operator gets a false health report.",
    "no_lost_disk_is_listed_after_a_yes": "A segment lacks a copy that an operator counts on.",
    "every_valid_request_succeeds": "A valid request fails after the faults have ended.",
    "repeated_consumes_make_progress": "A consumer is stuck.",
    "healing_finishes": "Healing does not finish.",
    "a_retired_broker_is_drained": "A retired broker is not drained.",
    "each_copy_of_a_head_catches_up": "A replica does not catch up.",
    "every_head_is_closed_in_time": "A segment that has to be sealed stays open.",
    "no_record_outlives_its_retention": "A segment that has to expire is kept.",
    "no_orphan_stays_on_a_disk": "A stale copy keeps taking up disk space.",
    "health_says_yes_once_all_is_healed": (
        "An operator waits for healing that has already finished."
    ),
    "the_cluster_comes_to_rest": "The cluster keeps working for nothing.",
    "no_segment_is_closed_without_a_cause": "A segment was sealed without need.",
    "no_short_absence_moves_a_segment": "A copy was moved without need.",
    "no_record_is_replicated_over_and_over": "A primary floods a follower with the same record.",
    "each_message_keeps_its_guarantee": "A node has sent a message that is not true.",
}
"""For a violation in which no record can be named."""
