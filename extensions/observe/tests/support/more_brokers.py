"""Further defective brokers, beside those that ship.

The fifteen are model-written, after `judge` and its simulator were finished, without reading
their code: a held-out set. Do not tune them to what is found.

Each mistake wraps one call of Malachi's frontend. It gets the correct `call`, the frontend's state,
the arguments by name, and the `effects` through which it reaches the control plane and the stores.
It returns the new state and the reply. A `Forwarder` intercepts some of the effects.

A frontend's *counter* (`offsets`) is the next offset of a range, and its *head* is the active
segment that it has cached. It *owes a roll* while it still has to fence and seal a segment.
"""

from dataclasses import replace
from functools import partial

from malachi_model.checker.calls.calls import Forwarder
from malachi_model.checker.conform.frontend.stand_ins.defective import (
    BOTH,
    HEALS,
    PRODUCES,
    broker_with_bug,
)
from malachi_model.reference import ranges
from malachi_model.spec.commands import SealSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Failed, Ok
from malachi_model.spec.vocabulary import Cursor, Page


def broker(name, mistake, *calls):
    """Return a frontend that runs `mistake` in place of each of these calls."""
    title = mistake.__name__.upper().replace("_", "-")
    return broker_with_bug(
        name, title, calls, lambda call: partial(mistake, call), sentence=mistake.__doc__
    )


def with_options(call, front, args, effects, **options):
    """Make the correct call with some of the frontend's options changed, and then restore them."""
    after, reply = call(replace(front, options=replace(front.options, **options)), args, effects)
    return replace(after, options=front.options), reply


def adopts_one_too_far(call, front, args, effects):
    """The last offset of a batch is taken for one higher than it is."""
    return call(front, {**args, "last": args["last"] + 1}, effects)


# Producing


def groups_reversed(call, front, args, effects):
    """Records are grouped by prepending, and the groups are not turned round again."""
    return call(front, {**args, "records": args["records"][::-1]}, effects)


def failure_acknowledged(call, front, args, effects):
    """A batch that failed at its store is acknowledged at the planned offsets."""

    def replicate(dispatch):
        reply = effects.replicate(dispatch)
        return Appended(dispatch.last) if isinstance(reply, Failed) else reply

    return call(front, args, Forwarder(effects, replicate=replicate))


def block_end_inclusive(call, front, args, effects):
    """A key on the border of two ranges goes to the lower one."""

    def position(key, size):
        return max(0, front.options.position_fun(key, size) - 1)

    return with_options(call, front, args, effects, position_fun=position)


# Rolling


def end_sealed_as_length(call, front, args, effects):
    """A seal records the end offset as the length, which is right for a first segment only."""

    def command(view, request):
        return effects.command(view, replace(request, length=args["end_offset"]))

    return call(front, args, Forwarder(effects, command=command))


def seal_clears_all_rolls(call, front, args, effects):
    """A recorded seal clears the owed rolls of every range."""
    after, reply = call(front, args, effects)
    return replace(after, rolling=Map()) if reply == Ok() else after, reply


def sweep_fences_a_follower(call, front, args, effects):
    """A roll by age takes the last replica for the primary."""
    turned = tuple(
        (name, replace(each, replica_set=each.replica_set[::-1])) for name, each in args["segments"]
    )
    return call(front, {"segments": turned}, effects)


# Refreshing


def journal_newest_first(call, front, args, effects):
    """The journal is handed out in the order in which it was prepended."""
    after, commands = call(front, args, effects)
    return after, commands[::-1]


def recovery_forgets_sequence(call, front, args, effects):
    """A recovery learns the end of a range, and not its next segment number."""
    return call(front, {**args, "min_seq": 0}, effects)


# Reading


def ancestors_unfiltered(call, front, args, effects):
    """A consumer gets all records of an ancestor, also those of its sibling's keys."""
    block = ranges.metadata(front).ranges.get(args["range"])
    inside = block.key_start if block else 0
    return with_options(call, front, args, effects, position_fun=lambda *_: inside)


def offset_kept_across_sources(call, front, args, effects):
    """A cursor that moves on to the next source keeps its offset, where that is higher."""
    after, page = call(front, args, effects)
    asked = args["cursor"]
    if isinstance(page, Page) and isinstance(asked, Cursor):
        offset = max(asked.offset, page.cursor.offset)
        page = replace(page, cursor=Cursor(page.cursor.source, offset))
    return after, page


# Ranges


def split_forgets_parent_end(call, front, args, effects):
    """A split tidies away the counter of the retired range, which readers still need."""
    after, reply = call(front, args, effects)
    parent = args["range"]
    if parent in after.offsets and parent not in ranges.active_range_ids(after, parent.topic):
        after = replace(after, offsets=after.offsets.delete(parent))
    return after, reply


def commit_one_ahead(call, front, args, effects):
    """A commit takes a cursor for the last offset read, and adds one."""
    ahead = Map(
        (name, Cursor(at.source, at.offset + 1) if isinstance(at, Cursor) else at)
        for name, at in args["positions"].items()
    )
    return call(front, {**args, "positions": ahead}, effects)


# Healing


def heal_sends_first_only(call, front, args, effects):
    """A heal returns behind its first command."""
    return call(front, {"commands": args["commands"][:1]}, effects)


def heal_keeps_counter(call, front, args, effects):
    """A coordinator's seal drops the cached head, and leaves the counter where it was."""
    after, reply = call(front, args, effects)
    if any(isinstance(each, SealSegment) for each in args["commands"]):
        after = replace(after, offsets=front.offsets)
    return after, reply


# Placing


def one_replica_short(call, front, args, effects):
    """A new segment gets one replica less than the replication factor."""
    fewer = max(1, front.options.replication_factor - 1)
    return with_options(call, front, args, effects, replication_factor=fewer)


ONE_TOO_FAR = broker("X1", adopts_one_too_far, "adopt_offsets")
"""Older than the fifteen, and not one of them."""
FAULTY_BROKERS = (
    broker("N01", groups_reversed, *PRODUCES),
    broker("N02", failure_acknowledged, "produce"),
    broker("N03", block_end_inclusive, *PRODUCES),
    broker("N04", end_sealed_as_length, *BOTH),
    broker("N05", seal_clears_all_rolls, *BOTH),
    broker("N06", sweep_fences_a_follower, "request_rolls"),
    broker("N07", journal_newest_first, "take_journal"),
    broker("N08", recovery_forgets_sequence, "seed_range_state", "seed_unrecovered_range"),
    broker("N09", ancestors_unfiltered, "read_consume"),
    broker("N10", offset_kept_across_sources, "read_consume"),
    broker("N11", split_forgets_parent_end, "split_range"),
    broker("N12", commit_one_ahead, "commit_offset"),
    broker("N13", heal_sends_first_only, *HEALS),
    broker("N14", heal_keeps_counter, *HEALS),
    broker("N15", one_replica_short, *PRODUCES),
)
