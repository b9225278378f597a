"""The rules of today's Malachi: the documented ones in the mode `raft`, with its own fixes.

`checker/system/leading.py` has the other half of today's callers: which node a client reaches.
"""

from collections.abc import Collection
from dataclasses import replace as with_fields
from typing import Any

from malachi_model.checker.protocol.repairs import READS, REPAIRS, repaired
from malachi_model.checker.protocol.rules import Changes, Function, Rules, exchanged
from malachi_model.reference import repairs
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import (
    Command,
    CommitOffset,
    ReplaceSegmentReplicas,
    SetSegmentReplicas,
)
from malachi_model.spec.replies import CommandReply, Refusal
from malachi_model.spec.values import replace

ADOPTED = ("any-replica", "listed-replicas", "enough-fences", "orphan-sweep")
"""The repairs that Malachi has in full."""
SEATING = ("forget_sealed", "record_fence", "record_seal", "apply_heal", "apply_heal_reply")
"""The calls that may set a counter to a sealed edge, beside `drop_stale_active_segments`."""


def leave_out_refusals(
    bring: Function, newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """Return the caller's view, without a commit or a new replica set that the log refused."""
    if isinstance(reply, Refusal) and isinstance(request, CommitOffset | ReplaceSegmentReplicas):
        return held
    came: View = bring(newest, held, request, reply)
    return came


def compare_the_set(
    decide: repairs.Deciding, view: View, request: Command
) -> tuple[View, CommandReply]:
    """Judge a command. New replicas replace only the expected set; moves are not counted."""
    if not isinstance(request, ReplaceSegmentReplicas):
        return decide(view, request)
    listed = metadata_of(view, request.segment_id.range_id.topic).segments.get(request.segment_id)
    if listed is not None and listed.replica_set != request.expected:
        return view, repairs.SET_CHANGED
    return decide(view, SetSegmentReplicas(request.segment_id, request.replica_set))


def follow_the_listed_replicas(drop_stale: Function, front: Frontend) -> Frontend:
    """Drop stale heads, and give each other head the replicas that the view lists."""
    return repairs.heal_to_the_listed_replicas(lambda one: (drop_stale(one), None), front)[0]


def mark_the_edge(call: Function, front: Frontend, *given: object) -> Any:  # noqa: ANN401 - as `call`
    """Make a call. Where it sets a counter, the durable mark follows, even downward."""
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
        for name in ("adopt_offsets", "produce", "seed_unrecovered_range", *READS)
    },
    **dict.fromkeys((*SEATING, "drop_stale_active_segments"), mark_the_edge),
}
"""`read-horizon` as Malachi has it: a recovery raises the counter to the primary's end, and a seal
sets the mark."""
FIXES: Changes = {
    "bring": leave_out_refusals,
    "command": compare_the_set,
    "apply_heal_reply": repairs.heal_naming_the_old_set,
    "drop_stale_active_segments": follow_the_listed_replicas,
}


def as_today(rules: Rules, added: Collection[str] = ()) -> Rules:
    """Return rules in the mode `raft` with Malachi's own fixes, and with some repairs added."""
    rules = exchanged(rules, FIXES)
    if {"read-horizon", "steady-horizon"}.isdisjoint(added):
        rules = with_fields(exchanged(rules, HORIZON), repairs=rules.repairs | {"read-horizon"})
    return repaired(rules, {*ADOPTED, "read-horizon", *added})
