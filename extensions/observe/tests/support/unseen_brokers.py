"""A second held-out set of defective brokers, in the form of `more_brokers.py`.

The fifteen are model-written, from the specification and the reference, without reading the code
of `judge` or seeing what it finds. Do not tune them to what is found.

Each docstring begins with the rule that the mistake violates.

Each mistake wraps one call of Malachi's frontend. It gets the correct `call`, the frontend's state,
the arguments by name, and the `effects` through which it reaches the control plane and the stores.
It returns the new state and the reply. A `Forwarder` intercepts some of the effects.

A frontend's *counter* (`offsets`) is the next offset of a range, and its *head* is the active
segment that it has cached. It *owes a roll* while it still has to fence and seal a segment.
"""

from dataclasses import replace

from extensions.observe.tests.support.more_brokers import broker
from malachi_model.checker.calls.calls import Forwarder
from malachi_model.checker.conform.frontend.stand_ins.defective import BOTH, HEALS, PRODUCES
from malachi_model.reference import ranges
from malachi_model.reference.frontend import without
from malachi_model.spec.commands import SetSegmentReplicas
from malachi_model.spec.replies import AlreadySealed, Ok, Produced
from malachi_model.spec.vocabulary import Cursor, Page, Placement

# Producing


def planned_offsets_reported(call, front, args, effects):
    """[PRD-19] A produce adopts the primary's answer, and reports the offsets that it planned."""
    planned = []

    def replicate(dispatch):
        planned.append(Placement(dispatch.range_id, dispatch.first, dispatch.last))
        return effects.replicate(dispatch)

    after, reply = call(front, args, Forwarder(effects, replicate=replicate))
    return after, Produced(tuple(planned)) if isinstance(reply, Produced) else reply


def tally_overwritten(call, front, args, effects):
    """[PRD-26] The size of a batch replaces the byte tally of its head, and is not added to it."""
    zeroed = {name: replace(head, bytes=0) for name, head in front.heads.items()}
    after, reply = call(replace(front, heads=front.heads.update(zeroed)), args, effects)
    untouched = {
        name: front.heads[name] for name, head in zeroed.items() if after.heads.get(name) == head
    }
    return replace(after, heads=after.heads.update(untouched)), reply


# Rolling


def second_seal_keeps_own_end(call, front, args, effects):
    """[ROL-8] `already_sealed` is taken for `ok`, and the length that it carries is ignored."""

    def command(view, request):
        view, reply = effects.command(view, request)
        return view, Ok() if isinstance(reply, AlreadySealed) else reply

    return call(front, args, Forwarder(effects, command=command))


def seal_keeps_head(call, front, args, effects):
    """[ROL-5] A seal clears the roll and sets the counter, and leaves the head in the cache."""
    after, reply = call(front, args, effects)
    return replace(after, heads=front.heads), reply


def refusal_end_taken_for_last(call, front, args, effects):
    """[ROL-29] The end in a refusal is taken for the last offset, as in `adopt_offsets`."""
    return call(front, {**args, "end_offset": args["end_offset"] + 1}, effects)


def refusal_ends_wait(call, front, args, effects):
    """[ROL-20] A refusal ends the wait for the fence of its segment, as a seal does."""
    after, reply = call(front, args, effects)
    awaited = after.fencing.get(args["range"])
    if awaited and awaited.segment_id == args["segment"]:
        after = replace(after, fencing=without(after.fencing, args["range"]))
    return after, reply


def unsent_fences_marked(call, front, args, effects):
    """[ROL-17] Every owed roll is marked as sent, so each call puts off the retry of a fence."""
    after, sent = call(front, args, effects)
    marked = {name: replace(one, fence_sent_at=args["now"]) for name, one in after.rolling.items()}
    return replace(after, rolling=after.rolling.update(marked)), sent


# Refreshing


def journal_never_emptied(call, front, args, effects):
    """[RFR-7] The journal is handed out, and the frontend with the empty one is thrown away."""
    _, commands = call(front, args, effects)
    return front, commands


def refresh_keeps_counter(call, front, args, effects):
    """[RFR-12] A refresh drops a sealed head, and does not set the counter to its edge."""
    after, reply = call(front, args, effects)
    return replace(after, offsets=front.offsets), reply


def seed_leaves_unrecovered(call, front, args, effects):
    """[RFR-21] A seed raises counter and sequence, and does not end the wait for a recovery."""
    after, reply = call(front, args, effects)
    return replace(after, unrecovered=front.unrecovered), reply


# Reading


def cursor_on_last_record(call, front, args, effects):
    """[RDG-11] The cursor of a full page is the last offset that was read, and not one past it."""
    after, page = call(front, args, effects)
    if isinstance(page, Page) and len(page.records) == args["max"]:
        page = replace(page, cursor=Cursor(page.cursor.source, page.cursor.offset - 1))
    return after, page


def skip_counts_both_ends(call, front, args, effects):
    """[RDG-21] A skip counts the offset at which it ends too."""
    after, page = call(front, args, effects)
    if isinstance(page, Page):
        skips = tuple(
            each if each.offsets is None else replace(each, offsets=each.offsets + 1)
            for each in page.skips
        )
        page = replace(page, skips=skips)
    return after, page


def start_skips_ancestors(call, front, args, effects):
    """[RDG-39] `start` is taken for offset 0 of the range itself, and not of its first source."""
    block = ranges.metadata(front).ranges.get(args["range"])
    if block and block.parents and args["cursor"] == "start":
        args = {**args, "cursor": Cursor(len(block.parents), 0)}
    return call(front, args, effects)


# Ranges


def deletion_drops_view(call, front, args, effects):
    """[RNG-39] The deletion of a segment is sent, and the view that comes back is not kept."""
    _, reply = call(front, args, effects)
    return front, reply


# Healing


def heal_moves_any_head(call, front, args, effects):
    """[HEA-2] New replicas go to the cached head of the range, whichever segment they are for."""
    after, reply = call(front, args, effects)
    for each in args["commands"]:
        if isinstance(each, SetSegmentReplicas) and each.segment_id.range_id in after.heads:
            name = each.segment_id.range_id
            moved = replace(after.heads[name], replica_set=each.replica_set)
            after = replace(after, heads=after.heads.set(name, moved))
    return after, reply


FAULTY_BROKERS = (
    broker("U01", planned_offsets_reported, "produce"),
    broker("U02", tally_overwritten, *PRODUCES),
    broker("U03", second_seal_keeps_own_end, *BOTH),
    broker("U04", seal_keeps_head, *BOTH),
    broker("U05", refusal_end_taken_for_last, "forget_sealed"),
    broker("U06", refusal_ends_wait, "forget_sealed"),
    broker("U07", unsent_fences_marked, "fences_to_send"),
    broker("U08", journal_never_emptied, "take_journal"),
    broker("U09", refresh_keeps_counter, "drop_stale_active_segments"),
    broker("U10", seed_leaves_unrecovered, "seed_range_state"),
    broker("U11", cursor_on_last_record, "read_consume"),
    broker("U12", skip_counts_both_ends, "read_consume"),
    broker("U13", start_skips_ancestors, "read_consume", "stream_history"),
    broker("U14", deletion_drops_view, "delete_segment"),
    broker("U15", heal_moves_any_head, *HEALS),
)
