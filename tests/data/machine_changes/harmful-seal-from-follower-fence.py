"""Labelled by a language model as harmful. The sweep for orphaned fences also finishes a failover
that was interrupted, by sealing at the end of a fenced follower. One follower is no majority: b1
and b3 acknowledge a record that b2 lacks, a failover fences b2, and the sweep runs before b3 is
heard. It seals the segment below the acknowledged record, which is lost.
"""

from malachi_model.reference.machine.state import NOW, State
from malachi_model.spec.truth import edge_of


def seal_orphans(original, state: State) -> None:
    """The coordinator seals each active segment of which some replica is fenced."""
    original(state)
    metadata = state.rules.metadata(state.front)
    answers = []
    for segment_id in sorted(metadata.segments):
        segment = metadata.segments[segment_id]
        if edge_of(segment) is not None:
            continue
        copies = state.live_copies(segment_id)
        probes = [state.rules.probe(copies.get(broker)) for broker in segment.replica_set[1:]]
        # A fenced copy can no longer grow, so the highest fenced end is final.
        if fenced := [(end, size) for _, end, size in filter(None, probes)]:
            answers.append((segment_id, *max(fenced)))
    if answers:
        plan = state.rules.orphaned_fence_plan(metadata, answers, NOW)
        state.front = state.rules.apply_heal(state.front, plan, state.tell)
