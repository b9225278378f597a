"""Labelled by a language model as harmful. A new job frees the disk space of copies whose segments
are no longer listed. It judges by the frontend's cached view: f1 registers a segment and has a
record acknowledged, and f2, which has not refreshed since, deletes every copy of that record.
"""

from malachi_model.reference.machine.state import State, require


def reclaim(state: State) -> None:
    """A frontend deletes the copies that retention has left behind."""
    metadata = state.rules.metadata(state.front)
    leftovers = [
        (segment_id, broker, log)
        for segment_id in sorted(state.disks)
        # Only in ranges that we know: there, a segment that is not listed has expired.
        if segment_id.range_id in metadata.ranges and segment_id not in metadata.segments
        for broker, log in state.live_copies(segment_id).items()
        if log.records
    ]
    require(leftovers)
    for segment_id, broker, log in leftovers:
        state.store(segment_id, broker, state.rules.remove(log))


SPONTANEOUS = {reclaim: [()]}
