"""The rules that the current Malachi follows: the documented ones, plus its own fixes.

They use the mode `raft`. `checker/model/cluster/leading.py` adds the rest of the current behaviour:
which node a client reaches.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace as with_fields
from typing import Any

from malachi_model.checker.model.calls.repairs import REPAIRS, add_repairs
from malachi_model.checker.model.calls.rules import Changes, Function, Rules, with_changes
from malachi_model.reference import repairs
from malachi_model.reference.controlplane import Metadata, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, CommitOffset, ReplaceSegmentReplicas
from malachi_model.spec.replies import CommandReply, Refusal
from malachi_model.spec.truth import Listing
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Offset, Segment

ADOPTED = ("any-replica", "listed-replicas", "enough-fences", "orphan-sweep")
"""The repairs that the model of today's Malachi has. Malachi has `listed-replicas` only in part."""
OF_TODAY = frozenset({*ADOPTED, "read-horizon"})
"""Those, and the repair of which Malachi has its own version."""
SEATING = ("forget_sealed", "record_fence", "record_seal", "apply_heal", "apply_heal_reply")
"""The calls that may set a range's offset counter to the end of a sealed segment.

`drop_stale_active_segments` may do so too, and is handled separately.
"""


def keep_view_if_refused(
    bring: Function, newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """Apply the rule `bring`, but keep the view if a commit or replica replacement is refused."""
    if isinstance(reply, Refusal) and isinstance(request, CommitOffset | ReplaceSegmentReplicas):
        return held
    came: View = bring(newest, held, request, reply)
    return came


def majority_end(
    _durable_end: Function, segment: Segment, answers: Mapping[Broker, Offset]
) -> Offset | None:
    """Return the highest end offset that a majority of replicas reach; None if too few answered.

    With a majority of q, it is the q-th highest answer, whatever the silent replicas hold.
    """
    majority = len(segment.replica_set) // 2 + 1
    ends = sorted(answers.values(), reverse=True)
    return ends[majority - 1] if len(ends) >= majority else None


def first_at_last_start(last_segments: Function, metadata: Metadata) -> Listing:
    """Return the segment from which today's Malachi recovers the end of each range.

    Without a head, it takes the first segment with the highest start offset. That is the bug
    `empty-before-last`: an empty segment has the same start as the next one.
    """
    found = []
    for last_id, last in last_segments(metadata):
        listed = [each for _, each in segments_of(metadata, last_id.range_id)]
        first = max(listed, key=lambda each: each.start_offset)
        found.append((last_id, last if last.length is None else first))
    return tuple(found)


def update_heads_from_view(drop_stale: Function, front: Frontend) -> Frontend:
    """Drop a frontend's stale heads, and give the others the replicas that its view lists."""
    return repairs.heal_to_the_listed_replicas(lambda one: (drop_stale(one), None), front)[0]


def copy_counters_to_durable(call: Function, front: Frontend, *given: object) -> Any:  # noqa: ANN401 - as `call`
    """Make a call, and copy each offset counter that it changed to the range's durable offset.

    The durable offset is how far the frontend knows a majority to hold the range. Here it follows
    the counter even downward.
    """
    result = call(front, *given)
    after: Frontend = result if isinstance(result, Frontend) else result[0]
    seated = {each: end for each, end in after.offsets.items() if end != front.offsets.get(each)}
    if not seated:
        return result
    after = replace(after, durable=after.durable.update(seated))
    return after if isinstance(result, Frontend) else (after, *result[1:])


HORIZON: Changes = {
    **{
        name: REPAIRS["read-horizon"].changes[name]
        for name in ("adopt_offsets", "produce", "seed_unrecovered_range", "read_consume")
    },
    **dict.fromkeys((*SEATING, "drop_stale_active_segments"), copy_counters_to_durable),
}
"""Malachi's own version of the repair `read-horizon`, which serves only durable records.

It differs from the repair in three ways. A recovery raises the offset counter to the primary's end,
without asking a majority. A seal sets the range's durable offset. Only `read_consume` is bounded.
"""
FIXES: Changes = {
    "bring": keep_view_if_refused,
    "durable_mark": majority_end,
    "drop_stale_active_segments": update_heads_from_view,
}


def with_todays_behaviour(rules: Rules, added: Collection[str] = ()) -> Rules:
    """Return `rules`, which must be in the mode `raft`, changed to behave like today's Malachi.

    This applies Malachi's own fixes, and the further repairs named in `added`. The plan puts the
    local fixes before all repairs, so any repair also ends `empty-before-last`.
    """
    rules = with_changes(rules, FIXES if added else {**FIXES, "last_segments": first_at_last_start})
    if {"read-horizon", "steady-horizon"}.isdisjoint(added):
        rules = with_fields(with_changes(rules, HORIZON), repairs=rules.repairs | {"read-horizon"})
    return add_repairs(rules, {*OF_TODAY, *added})
