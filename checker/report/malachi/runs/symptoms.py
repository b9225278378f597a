"""Says what has gone wrong when a run violates an invariant that judges no answer to a client."""

from collections.abc import Mapping

NO_HARM = "no harm to a client was found yet."
SYMPTOMS: Mapping[str, str] = {
    invariant: sentence
    for invariants, sentence in {
        "acknowledged_records_lie_below_the_edge": "An acknowledged record was lost, because it"
        " lies outside the log that consumers read.",
        "no_acknowledged_record_is_lost": "An acknowledged record is missing from most replicas.",
        "an_acknowledged_record_is_at_the_head_of_its_set"
        " an_acknowledged_record_stands_where_it_was_placed"
        " an_answered_batch_is_acknowledged_where_it_stands"
        " a_producer_is_told_where_its_records_are": "An acknowledged record is not at the offset"
        " that its producer was told.",
        "no_offset_is_given_twice no_two_acknowledged_records_share_an_offset"
        " no_two_acknowledged_batches_share_an_offset": "Two acknowledged records have the same"
        " offset.",
        "a_record_lies_in_the_range_that_owns_its_key": "A record was acknowledged in a range that"
        " the consumers of its key do not read.",
        "a_retired_range_takes_no_record": "A record was stored in a retired range, which consumers"
        " may have left.",
        "a_delivered_record_lies_below_the_edge a_queue_grows_at_its_back_alone": "A record that"
        " consumers could read is no longer at its place in the log.",
        "an_acknowledged_record_stands_in_the_queue_of_its_key": "An acknowledged record is missing"
        " from the records that the consumers of its key read.",
        "a_consumer_stands_within_the_log": "A consumer's cursor is beyond the end of the log, so"
        " the consumer will skip the next records.",
        "a_page_delivers_what_is_stored_between_its_cursors a_history_holds_what_is_listed": "A"
        " consumer gets other records than the log has between its cursors.",
        "a_page_stands_in_order": "A consumer gets records twice or out of order.",
        "a_page_with_room_has_read_to_the_known_end a_read_answers_the_next_listed_record": "A read"
        " does not return records that are stored.",
        "a_page_lists_what_it_passed_and_is_no_longer_stored"
        " a_page_lists_every_loss_that_it_passed": "A consumer passes an expired record, and is not"
        " told that it has missed one.",
        "a_skip_covers_nothing_that_is_stored a_skip_is_behind_the_cursor": "A consumer gets a"
        " wrong notice of the records that it has missed.",
        "a_page_keeps_within_its_budget": "A consumer gets more records than it asked for.",
        "a_failed_read_fails_the_page": "A read from a broker failed, and its consumer is not"
        " told.",
        "paging_a_history_ends": "A consumer never gets to the end of a range's history.",
        "a_group_resumes_where_it_committed a_commit_that_is_answered_stands"
        " a_refresh_moves_no_position_back what_lands_late_moves_no_position_back": "A position"
        " that a consumer group has committed is forgotten.",
        "a_sealed_length_is_what_closing_answered": "A segment is sealed at an offset that no"
        " fenced copy has reported as its end.",
        "a_sealed_segment_is_led_by_a_copy_that_holds_it": "Consumers are sent to a primary that"
        " lacks records of the sealed segment.",
        "no_copy_goes_that_the_control_plane_names": "A copy was deleted although consumers are"
        " still sent to it.",
        "a_range_has_at_most_one_head": "A range has two segments that take records, so two records"
        " can get the same offset.",
        "a_range_can_take_writes_again": "A range never takes records again.",
        "an_owed_roll_is_due_again_past_its_window": "A frontend does not send a fence again when"
        " it is due, so the segment stays unsealed, and retention cannot delete its records.",
        "no_batch_is_held_for_ever": "A producer never gets a reply.",
        "a_retry_does_not_return_to_the_closed_segment": "A frontend goes back to a fenced segment,"
        " which will refuse its batch again.",
        "a_seal_behind_a_later_head_lowers_no_counter": "A frontend's offset counter went back, so"
        " its consumers may not see the newest records.",
        "a_refresh_holds_what_it_read_but_for_later_commands": "After a refresh, a frontend's view"
        " is not what the frontend has just read from the control plane.",
    }.items()
    for invariant in invariants.split()
}
"""What has gone wrong when an invariant is violated, for runs in which no record can be named."""
