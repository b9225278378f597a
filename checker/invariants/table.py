"""The table that says when each invariant of `spec.laws` is checked, and with which arguments.

An invariant declares with `@after` when it is checked, and its parameters say what data it needs.
`TRIGGERS` gives the calls that each phrase of `@after` refers to. `SUBJECTS` uses the parameters to
choose the items to check, such as each range or each batch. `VALUES` computes the remaining
parameters. `EXCEPTIONS` has an entry for each invariant that needs special treatment. So a new
invariant needs no entry if its parameters are already here.

The item being checked is called `it`. `it.before` and `it.after` are the run's states around the
step, and `it.event.before` and `it.event.after` those of the calling frontend. A call's *effects*
are its requests. For a command, `asked` is (view, command) and `answer` is (new view, reply). For a
read, `asked` is (broker, segment, offset, count).
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.invariants import subjects
from malachi_model.checker.invariants.projection import (
    as_known,
    as_viewed,
    blocks_in,
    catalog_of,
    listing_in,
    placement_rules,
    range_entry,
    seen_by,
    segments_in,
    sources_of,
)
from malachi_model.checker.invariants.queries import (
    Need,
    NoValueError,
    Queries,
    as_cursor,
)
from malachi_model.checker.invariants.single_commands import plane_after_the_seal
from malachi_model.checker.invariants.subjects import (
    UNANSWERED,
    Subject,
    commands_in,
    effects_of,
    is_unanswered,
)
from malachi_model.checker.rules.rules import NOW, WINDOW
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import metadata_of, route
from malachi_model.spec import ideal, replies
from malachi_model.spec.commands import (
    BindTopicPolicy,
    Command,
    CommitOffset,
    CreateTopic,
    DeleteSegment,
    MergeRanges,
    SetSegmentReplicas,
    SplitRange,
)
from malachi_model.spec.ideal import Queue
from malachi_model.spec.premises import Event
from malachi_model.spec.truth import (
    Acknowledged,
    Asked,
    Blocks,
    Catalog,
    Closing,
    Copy,
    Heard,
    Known,
    Listing,
    Passage,
    Passed,
    Replicas,
    Seen,
    Stored,
    Viewed,
    entry_of,
    is_sealed_in,
    whole,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import DONE, HistoryPage, Offset, Page, Range, RangeId, SegmentId
from malachi_model.spec.vocabulary import State as Life

# When an invariant is judged


class Trigger(NamedTuple):
    """The events after which to check an invariant, for one phrase of the decorator `@after`."""

    calls: frozenset[str]
    when: Callable[[Subject], object] | None = None
    """A further condition on each item (range, segment, call) to be checked; None for all."""


def on(*calls: str, when: Callable[[Subject], object] | None = None) -> Trigger:
    """Return a `Trigger` for checking an invariant after the named calls.

    A call counts only if the control plane answered all its commands.
    """
    return Trigger(frozenset(calls), when)


def unanswered_names(*calls: str) -> tuple[str, ...]:
    """Return the event names that these calls have when one of their commands got no answer."""
    return tuple(each + UNANSWERED for each in calls)


def with_unanswered(*calls: str) -> tuple[str, ...]:
    """Return both event names of each call: with all commands answered, and with one unanswered."""
    return (*calls, *unanswered_names(*calls))


def _all_or_none_answered(it: Subject) -> bool:
    """Return whether a call's commands were either all answered or all unanswered.

    It is always False for a failed `produce`, which keeps only some of its updates to the view.
    """
    if it.event.call == "produce" and not isinstance(it.event.reply, replies.Produced):
        return False
    return len({is_unanswered(reply) for _, reply in commands_in(it.event)}) <= 1


def _has_changed_replicas(it: Subject) -> bool:
    """Return whether a call sent replica changes for the checked segment, and all succeeded."""
    moves = [
        reply
        for command, reply in commands_in(it.event)
        if isinstance(command, SetSegmentReplicas) and command.segment_id == it.segment_id
    ]
    return bool(moves) and all(isinstance(each, replies.Ok) for each in moves)


def _is_not_migrating(it: Subject) -> bool:
    """[RNG-35] Return False if a call's command was refused because its topic is migrating."""
    return not any(isinstance(reply, replies.Migrating) for _, reply in commands_in(it.event))


def _is_refused(it: Subject) -> bool:
    return isinstance(it.event.reply, replies.Refusal)


COMMANDING = tuple(name for name, call in CALLS.items() if "command" in call.effects)
SEALING = ("record_fence", "record_seal")
RESHAPING = ("split_range", "merge_ranges")
REQUESTS: Mapping[str, Callable[..., Command]] = {
    "create_topic": CreateTopic,
    "split_range": SplitRange,
    "merge_ranges": MergeRanges,
    "delete_segment": DeleteSegment,
    "commit_offset": CommitOffset,
    "bind_topic_policy": BindTopicPolicy,
}
"""The calls that only pass a request on, each with the command that has the same arguments."""
ALL_OR_NOTHING = frozenset({"produce_plan", *SEALING, *RESHAPING})
"""The calls that leave the frontend's view unchanged if refused (PRD-17, ROL-5, RNG-15)."""
HEARING = ("adopt_offsets", "forget_sealed", "give_up")
"""The calls by which a frontend handles the result of a batch.

`give_up` is the caller's decision when a batch fails or is lost.
"""
REMOVING = frozenset({"store_drop", "store_cut", "store_copy", "store_force"})
"""The store events that deliberately remove or rewrite a copy of a segment.

Invariants that compare a copy before and after a step skip these events.
"""

TRIGGERS: Mapping[Event, Trigger] = {
    "a plan": on("produce_plan", when=lambda it: isinstance(it.event.reply, replies.Planned)),
    "a failed plan": on(*with_unanswered("produce_plan"), when=_is_refused),
    "a failed produce": on(*with_unanswered("produce"), when=_is_refused),
    "a stored batch": on("store_append"),
    "an answer": on(
        *HEARING, when=lambda it: it.event.call != "give_up" or "answer" in it.event.args
    ),
    "a refused batch": on("forget_sealed"),
    "a failed batch": on("give_up"),
    "a request to roll": on("request_rolls"),
    "a sent fence": on("fences_to_send"),
    "a failed fence": on("forget_fence"),
    "a passed window": on("wait"),
    "a closed log": on("store_fence"),
    "a recorded seal": on(*SEALING, when=_is_not_migrating),
    "an unanswered seal": on(*unanswered_names(*SEALING)),
    "an answered fence": on("record_fence", when=_is_not_migrating),
    "a settled fence": on("record_fence", when=lambda it: not it.event.effects),
    "a refresh": on(*with_unanswered("refresh")),
    "a refresh alone": on(*with_unanswered("refresh")),
    "a recovery": on("seed_range_state"),
    "a mute recovery": on("seed_unrecovered_range"),
    "a restart": on("restart"),
    "a search for a head": on("active_roll"),
    "a reshape": on(*with_unanswered(*RESHAPING)),
    "a refused reshape": on(*RESHAPING, when=_is_refused),
    "a command": on(*with_unanswered(*COMMANDING), when=_all_or_none_answered),
    "a call": on(*COMMANDING, when=_all_or_none_answered),
    "an unanswered call": on(*unanswered_names(*COMMANDING), when=_all_or_none_answered),
    "a call to produce": on(*with_unanswered("produce", "produce_plan")),
    "a request": on(*with_unanswered(*REQUESTS)),
    "a commit": on("commit_offset"),
    "a heal": on(*with_unanswered("apply_heal_reply")),
    "news of brokers": on(
        "set_brokers", "set_broker_attributes", when=lambda it: not _is_refused(it)
    ),
    "a search for old segments": on("request_rolls", when=lambda it: "is_by_age" in it.event.args),
    "a late command": on("authority_command", when=lambda it: "is_late" in it.event.args),
    "a begun failover": on("failover_candidates"),
    "a failover": on(*with_unanswered("failover_plan")),
    "an answered failover": on("failover_plan"),
    "a probe": on("store_probe"),
    "an adopted fence": on(*with_unanswered("orphaned_fence_plan")),
    "a cut copy": on("store_cut"),
    "a moved replica": on(
        *with_unanswered("apply_heal", "apply_heal_reply"), when=_has_changed_replicas
    ),
    "a removed copy": on("store_drop"),
    "a request for a page": on("read_consume"),
    "a page": on("read_consume", when=lambda it: isinstance(it.event.reply, Page)),
    "a resumed consumer": on("committed_offsets"),
}
"""For each phrase of `@after`, the events after which the invariant is checked.

Three phrases are not listed: `any change` needs no event (see `SUBJECTS`), the observer supplies
`an answer to a client`, and the cluster's monitors supply `a step of a repair`.
"""


# What it is asked about


class Each(NamedTuple):
    """One kind of item that invariants are checked on, such as each range or each batch.

    It has the function that lists these items, and the kinds of data that a run must provide for
    that.
    """

    subjects: Callable[..., Iterable[Subject]]
    needs: tuple[Need, ...]
    gives: tuple[str, ...] = ()
    """The invariant parameters whose values come with each item, and not from `VALUES`."""


SUBJECTS: Mapping[str, Mapping[str, Each]] = {
    "state": {
        "standing": Each(
            subjects.each_batch_with_queue, ("batches", "control", "logs"), ("standing", "batch")
        ),
        "position": Each(subjects.each_key_position, ("batches", "control"), ("position",)),
        "batch": Each(subjects.each_batch, ("batches",), ("batch",)),
        "batches": Each(subjects.each_range_with_batches, ("spans",), ("batches",)),
        "one": Each(subjects.each_batch_pair, ("spans",), ("one", "other")),
        "acknowledged": Each(subjects.each_range_with_records, ("past",), ("acknowledged",)),
        "delivered": Each(subjects.each_delivered, ("delivered",), ("delivered",)),
        "cursor": Each(
            subjects.each_cursor, ("reader", "control", "past", "consumers"), ("cursor", "end")
        ),
        "seen": Each(subjects.each_frontend_range, ("frontends",), ("seen",)),
        "broker": Each(subjects.each_added_replica, ("control", "spares"), ("broker",)),
        "segment": Each(subjects.each_segment, ("control",)),
        "segment_id": Each(subjects.each_segment, ("control",)),
        "blocks": Each(subjects.each_active_topic, ("control",), ("blocks",)),
        "block: Range": Each(subjects.each_range_of_active_topic, ("control",)),
        "listing": Each(subjects.each_range, ("control",)),
    },
    "change": {
        "before: Queue": Each(
            subjects.each_changed_queue, ("control", "logs"), ("before: Queue", "after: Queue")
        ),
        "before: Copy": Each(
            subjects.each_changed_copy, ("copies",), ("before: Copy", "after: Copy")
        ),
        "before: Blocks": Each(
            subjects.each_remaining_topic, ("control",), ("before: Blocks", "after: Blocks")
        ),
        "before: Listing": Each(subjects.each_range, ("control",)),
        "before: Catalog": Each(subjects.step_as_subject, ("control",)),
    },
    "event": {
        "replica_set": Each(subjects.each_placement, (), ("replica_set",)),
        "broker": Each(subjects.each_removed_copy, ("control", "replicas"), ("broker",)),
        "promised": Each(subjects.each_commit, ("control", "consumers"), ("promised", "resumed")),
    },
}
"""Says on which items an invariant is checked, such as each range or each batch.

The outer key is the invariant's kind: state, change or event. The inner keys are parameter names,
and the first one that the invariant has selects the items.

If an invariant of events has none of them, it is checked on each range or segment that the event
names. If no argument depends on a range or segment, it is checked just once.
"""


# What it is given


class ArgumentSource(NamedTuple):
    """The function that computes one parameter of an invariant, and the data that it needs."""

    of: Callable[[Subject], object]
    needs: tuple[Need, ...] = ()
    is_of_range: bool = False
    """Whether the value depends on which range or segment is being checked."""


def of_range(of: Callable[[Subject], object], *needs: Need) -> ArgumentSource:
    """Declare how to compute an invariant's argument that depends on the range or segment."""
    return ArgumentSource(of, needs, is_of_range=True)


def of_call(of: Callable[[Subject], object], *needs: Need) -> ArgumentSource:
    """Declare how to compute an invariant's argument that is the same for all ranges."""
    return ArgumentSource(of, needs)


def from_argument(name: str, default: object = None, *needs: Need) -> ArgumentSource:
    """Declare an invariant's argument that is taken from the named argument of the call."""
    return ArgumentSource(lambda it: it.event.args.get(name, default), needs)


def _listings_and_range_state(
    state: Queries, front: Frontend, it: Subject
) -> tuple[Blocks, Listing, Seen]:
    """Return the ranges and segments of the checked topic, and the frontend's range state."""
    topic = it.range_id.topic
    plane = state.plane
    return blocks_in(plane, topic), segments_in(plane, topic), seen_by(front, it.range_id)


def _listed_range(it: Subject) -> Range:
    """Return the control plane's entry for the checked range, or raise NoValueError.

    It also raises for a sealed topic, whose heads stay open until they are fenced (RNG-22).
    """
    block, topic = range_entry(it.after.plane, it.range_id), it.range_id.topic
    if block is None or metadata_of(it.after.plane, topic).topics[topic].state is Life.SEALED:
        raise NoValueError
    return block


def _batch_reply(it: Subject) -> Heard:
    """Return the reply to a batch, from either a store's event or a frontend's event."""
    args, reply = it.event.args, it.event.reply
    if it.event.call == "adopt_offsets":
        reply = replies.Appended(args["last"])
    elif it.event.call == "forget_sealed":
        reply = replies.Sealed(args["end_offset"])
    return Heard(args["segment"], args.get("records", ()), args.get("answer", reply))


def _replicated_batch(it: Subject) -> Heard | None:
    """Return the reply to the batch that a `produce` sent to the checked range, if it sent one."""
    for effect in effects_of(it.event, "replicate"):
        (sent,) = effect.asked
        if sent.range_id == it.range_id:
            return Heard(sent.segment_id, sent.records, effect.answer)
    return None


def _fence_reply(it: Subject) -> Closing:
    """Return the reply to a fence, from either a store's event or a frontend's event."""
    args, latch = it.event.args, it.event.reply
    if "roll" in args:
        start = args["roll"].start_offset
        return Closing(it.segment_id, start, args["end_offset"], args["byte_size"])
    return Closing(it.segment_id, args["start_offset"], latch.end, latch.byte_size)


def is_undone(it: Subject) -> bool:
    """Return whether a refusal makes a documented call drop the views that its replies brought."""
    event, commands = it.event, effects_of(it.event, "command")
    if event.call == "record_fence" and commands:  # it hides the refusal of its seal
        return not isinstance(commands[0].answer[1], replies.Ok | replies.AlreadySealed)
    return event.call in ALL_OR_NOTHING and isinstance(event.reply, replies.Refusal)


def _commands_and_reply(it: Subject) -> Asked:
    """Return a call's commands with their replies, and the call's own reply, as an `Asked`.

    The result also lists the commands whose changes to the frontend's view were kept.
    """
    event, commands = it.event, effects_of(it.event, "command")
    kept = () if is_undone(it) else commands
    news = [each.asked[1] for each in kept if each.answer[0] != each.asked[0]]
    return Asked(commands_in(event), event.reply, tuple(news))


def _requested_command(it: Subject) -> Command:
    """Return the command that the caller of one of `REQUESTS` asks for."""
    call, args = it.event.call, it.event.args
    return REQUESTS[call](*(args[name] for name in CALLS[call].arguments))


def _listing_as_read(it: Subject) -> Listing:
    """Return the segments that a refresh read for the range, or raise NoValueError if it failed."""
    read = it.event.args["read"]
    if read.unread and route(read.view, it.range_id.topic) in read.unread:
        raise NoValueError
    return listing_in(read.view, it.range_id)


def _segment_copies(it: Subject) -> Stored | None:
    """Return the copies of the segment being checked, or else of the range's last segment."""
    if it.segment_id is not None:
        return it.after.stored(it.segment_id)
    listing = listing_in(it.event.after.view, it.range_id)
    return it.after.stored(listing[-1][0]) if listing else None


def _page_with_records(it: Subject) -> Passage:
    """Return a consumer's page with all records between its cursors, or raise NoValueError."""
    event, page = it.event, it.event.reply
    sources, asked = sources_of(event.before, it.range_id), event.args["cursor"]
    if as_cursor(asked).source >= len(sources):
        raise NoValueError  # no page has ever answered such a cursor
    stream = it.before.records_between(
        event.before, it.range_id, as_cursor(asked), as_cursor(page.cursor)
    )
    known = tuple(stream)
    held = {(each.source, each.record) for each in known}
    if more := [one for one in _expired_on_page(it) if (one.source, one.record) not in held]:
        known = tuple(sorted((*known, *more), key=lambda each: (each.source, each.offset)))
    return Passage(sources, asked, event.args["max"], page, ideal.passed(known, asked, page.cursor))


def _expired_on_page(it: Subject) -> Iterable[Passed]:
    """Return the records on a page that were read from leftover copies of expired segments.

    The run's history cannot supply them all, because it has only acknowledged records.
    """
    sources = sources_of(it.event.before, it.range_id)
    return dict.fromkeys(
        # The flags: no longer stored, with a key of this range, and known to the frontend.
        Passed(sources.index(segment_id.range_id), record, False, True, True)
        for read in (effects_of(it.event, "read") if it.before.marks else ())
        if _is_removed(it, segment_id := read.asked[1]) and segment_id.range_id in sources
        for record in getattr(read.answer, "records", ())
        if record in it.event.reply.records
    )


def _is_removed(it: Subject, segment_id: SegmentId) -> bool:
    """Return whether a segment has expired, or is of a range that went with a deleted topic."""
    state = it.before
    if state.marks is not None and range_entry(state.plane, segment_id.range_id) is None:
        return segment_id in state.gone or segment_id in state.marks.removed
    return segment_id in state.gone


def _has_failed_read(it: Subject) -> bool:
    """Return whether a store refused any read of the call that is being checked."""
    return any(isinstance(each.answer, replies.Refusal) for each in effects_of(it.event, "read"))


def _seen_with_readable_end(it: Subject) -> Seen:
    """Return a frontend's range state before the event, with `readable_end` as its counter."""
    counter = it.before.readable_end(it.event.before, it.range_id)
    seen = seen_by(it.event.before, it.range_id)
    return seen if counter == seen.counter else replace(seen, counter=counter)


def _stored_records(it: Subject) -> object:
    """Return the stored records against which the reply to a read is checked.

    Raises NoValueError if the read failed, was invalid, or cannot be judged with certainty.
    """
    args, front = it.event.args, it.event.before
    is_known = range_entry(front.view, it.range_id) is not None
    if not is_known or _has_failed_read(it) or args.get("offset", 0) < 0 or args.get("max", 1) < 1:
        raise NoValueError
    if it.event.call == "read":
        return it.before.records_in(front, it.range_id, it.range_id)
    found = subjects.stored_history(it.before, front, it.range_id)
    if len(sources_of(front, it.range_id)) > 1 and not all(each.is_known for each in found):
        raise NoValueError  # a record that may be left out can equal one of another source
    return found


def _domain_violations(it: Subject) -> object:
    """Return the frontend's count, by topic, of segments in too few failure domains.

    A search asks the frontend for it after the call.
    """
    if it.event.call == "domain_violations":
        return it.event.reply
    if it.after.rules is None:
        raise NoValueError
    return it.after.rules.domain_violations(it.event.after)


def _from_reads(*, name: str) -> ArgumentSource:
    """Declare an invariant's argument: the pending reads that the event holds under `name`."""
    return of_call(lambda it: tuple(map(as_viewed, it.event.args[name])), "reads")


VALUES: Mapping[str, ArgumentSource] = {
    # What a frontend remembers
    "before: Seen": of_range(lambda it: seen_by(it.event.before, it.range_id)),
    "after: Seen": of_range(lambda it: seen_by(it.event.after, it.range_id)),
    "seen": of_range(lambda it: seen_by(it.event.after, it.range_id)),
    "readable": of_range(_seen_with_readable_end),
    "before: Known": of_call(lambda it: as_known(it.event.before)),
    "after: Known": of_call(lambda it: as_known(it.event.after)),
    "known": of_call(lambda it: as_known(it.event.after)),
    "own listing": of_range(lambda it: segments_in(it.event.before.view, it.range_id.topic)),
    "owed": of_call(lambda it: len(it.event.after.rolling)),
    "wish": of_call(
        lambda it: placement_rules(it.after.policies, it.event.before, it.event.args["topic"])
    ),
    "own wish": of_call(lambda it: placement_rules({}, it.event.after, None)),
    "counted": of_call(_domain_violations),
    # What the control plane lists
    "listing": of_range(lambda it: listing_in(it.after.plane, it.range_id), "control"),
    "before: Listing": of_range(lambda it: listing_in(it.before.plane, it.range_id), "control"),
    "after: Listing": of_range(lambda it: listing_in(it.after.plane, it.range_id), "control"),
    "after the seal": of_range(
        lambda it: listing_in(plane_after_the_seal(it), it.range_id), "control"
    ),
    "recorded: Listing": of_range(lambda it: it["before: Listing"], "control"),
    "recorded: Listing | None": of_range(
        lambda it: it["listing"] if effects_of(it.event, "command") else None
    ),
    "block: Range": of_range(_listed_range, "control"),
    "block": of_range(lambda it: range_entry(it.after.plane, it.range_id), "control"),
    "segment": of_range(lambda it: entry_of(it["listing"], it.segment_id), "control"),
    "segment_id": of_range(lambda it: it.segment_id),
    "gone": of_call(lambda it: it.after.gone, "gone"),
    "plane": of_call(lambda it: catalog_of(it.after.plane), "control"),
    "before: Catalog": of_call(lambda it: catalog_of(it.before.plane), "control"),
    "after: Catalog": of_call(lambda it: catalog_of(it.after.plane), "control"),
    "before: Catalog | None": of_call(lambda it: _value_if_commanded(it, "before: Catalog")),
    "after: Catalog | None": of_call(lambda it: _value_if_commanded(it, "after: Catalog")),
    "before: everything": of_range(
        lambda it: _listings_and_range_state(it.before, it.event.before, it), "control"
    ),
    "after: everything": of_range(
        lambda it: _listings_and_range_state(it.after, it.event.after, it), "control"
    ),
    # What stores hold
    "before: Copy | None": of_range(
        lambda it: it.before.copy(it.segment_id, it.event.args.get("broker")), "copies"
    ),
    "after: Copy": of_range(
        lambda it: it.after.copy(it.segment_id, it.event.args.get("broker")), "copies"
    ),
    "stored: Stored": of_range(
        lambda it: it.after.stored(it.segment_id) or _empty_copies(it["batch"]), "primaries"
    ),
    "stored: Stored | None": of_range(_segment_copies, "primaries"),
    "stored: copies": of_range(lambda it: it.after.copies(it.segment_id), "copies"),
    "replicas": of_range(lambda it: it.after.replicas(it.segment_id), "replicas"),
    "before: Replicas": of_range(lambda it: it.before.replicas(it.segment_id), "replicas"),
    "after: Replicas": of_range(lambda it: it.after.replicas(it.segment_id), "replicas"),
    # The call
    "reply": of_call(lambda it: it.event.reply),
    "answer": of_call(lambda it: it.event.reply),
    "roll": of_call(lambda it: it.event.reply),
    "page": of_call(lambda it: it.event.reply),
    "is_awaited": of_call(lambda it: it.event.reply),
    "due": of_range(lambda it: any(each.range_id == it.range_id for each in it.event.reply)),
    "count": of_range(
        lambda it: sum(
            one.count for one in it.event.reply.dispatches if one.range_id == it.range_id
        )
    ),
    "heard": of_call(_batch_reply),
    "replicated": of_range(_replicated_batch),
    "closing": of_range(_fence_reply),
    "asked: Asked": of_call(_commands_and_reply),
    "request": of_call(_requested_command),
    "asked": from_argument("cursor"),
    "topic": from_argument("topic"),
    "commands": of_call(lambda it: tuple(it.event.args["commands"])),
    "brokers": from_argument("brokers"),
    "attributes": from_argument("attributes"),
    "offset": from_argument("offset"),
    "budget": from_argument("max"),
    "end": from_argument("end_offset"),
    "asking": from_argument("asking"),
    "now": from_argument("now", NOW),
    "window": from_argument("window", WINDOW),
    "retry_after": from_argument("retry_after", WINDOW),
    "read: Listing": of_range(_listing_as_read),
    "read: Viewed": of_call(lambda it: as_viewed(it.event.args["read"])),
    # Pages
    "passage": of_range(_page_with_records, "control", "logs", "past"),
    "reads": of_call(lambda it: [each.asked[:2] for each in effects_of(it.event, "read")]),
    "is_failed": of_call(_has_failed_read),
    "stretch": of_range(_stored_records, "logs"),
    "pages": of_call(lambda it: [HistoryPage(it.event.reply.records, DONE)]),
    # What only callers know
    "acknowledged": from_argument("acknowledged", None, "callers"),
    "is_again": from_argument("is_again", None, "callers"),
    "is_held": from_argument("is_held", None, "callers"),
    "before: reads": _from_reads(name="begun"),
    "after: reads": _from_reads(name="left"),
}
"""How to compute each parameter of an invariant, keyed by name, or `name: Type` if ambiguous."""

TYPES: Mapping[object, str] = {
    **{each: each.__name__ for each in (Seen, Known, Copy, Stored, Viewed, Asked, Range)},
    Listing: "Listing",
    Listing | None: "Listing | None",
    Blocks: "Blocks",
    Catalog: "Catalog",
    Catalog | None: "Catalog | None",
    Copy | None: "Copy | None",
    Stored | None: "Stored | None",
    Iterable[Copy] | None: "copies",
    Replicas: "Replicas",
    Queue: "Queue",
    tuple[Blocks, Listing, Seen]: "everything",
    tuple[Viewed, ...]: "reads",
}
"""For each type of an invariant's parameter, the name that the keys of `VALUES` use for it."""


def _value_if_commanded(it: Subject, key: str) -> object:
    """Return the invariant's argument `key` if the call sent a command, and otherwise None."""
    return it[key] if effects_of(it.event, "command") else None


def _empty_copies(batch: Acknowledged) -> Stored:
    """Return empty, unfenced copies that start at a batch's first offset."""
    copy = Copy(Offset(batch.first), (), None)
    return Stored(copy, copy)


Subject.values_by_key = {key: each.of for key, each in VALUES.items()}


# What does not follow from its parameters


class Overrides(NamedTuple):
    """Overrides, for one invariant, of when the table checks it and with which arguments."""

    values: Mapping[str, str] = {}
    """Maps a parameter of the invariant to the key of `VALUES` that computes it instead."""
    each: Each | None = None
    trigger: Trigger | None = None
    """Additional events on which the invariant is checked."""
    only: Callable[[Subject], bool] | None = None
    """A filter on the items to check, which drops those that another spec rule exempts."""
    asks: Each | None = None
    """For an invariant about a read-only call, how a search makes that call in each state."""


def _matches_pending_fence(it: Subject) -> bool:
    """Return whether the range has no pending fence, or has one for the checked segment."""
    sent = it.event.before.fencing.get(it.range_id)
    return sent is None or sent.segment_id == it.segment_id


def _is_valid_read(it: Subject) -> bool:
    """Return whether a read asks for at least one record of a range in the frontend's view."""
    return range_entry(it.event.before.view, it.range_id) is not None and it.event.args["max"] > 0


def _is_active(front: Frontend, range_id: RangeId) -> bool:
    """Return whether the frontend's view lists a range as active."""
    block = range_entry(front.view, range_id)
    return block is not None and block.state is Life.ACTIVE


def _is_not_retired(it: Subject) -> bool:
    """[RFR-13] Return whether the frontend sees the checked range as active after the event."""
    return _is_active(it.event.after, it.range_id)


def _is_fresh_primary_answer(it: Subject) -> bool:
    """Return whether the answer on where a range ends is current and comes from its primary.

    A late answer, or one from a former primary, describes a different log than the invariant sees.
    """
    if it.after.marks is None:  # a search has neither
        return True
    own = listing_in(it.event.after.view, it.range_id)[-1:]
    listed = dict(listing_in(it.after.plane, it.range_id))
    return "is_late" not in it.event.args and all(
        listed.get(each, segment).replica_set[:1] == segment.replica_set[:1]
        for each, segment in own
        if segment.state is Life.ACTIVE
    )


def _has_read_no_migration(it: Subject) -> bool:
    """Return whether no topic was migrating in the control plane state that a refresh read."""
    return not any(each.migrating for each in it.event.args["read"].view.vnodes.values())


def _has_no_retired_position(it: Subject) -> bool:
    """[RNG-24] Return whether all commits that a refresh reads or replays are for active ranges.

    This matters because replaying a commit removes the group's positions in split or merged ranges.
    """
    committed = whole(it["read: Viewed"].catalog).committed.values()
    own = (each.positions for each in it["read: Viewed"].since if isinstance(each, CommitOffset))
    return all(_is_active(it.event.after, each) for some in (*committed, *own) for each in some)


def _may_roll(it: Subject) -> bool:
    """[ROL-15] Return whether the checked segment can roll: it is unsealed and has replicas."""
    segment = dict(it.event.args["segments"])[it.segment_id]
    is_open = not is_sealed_in(listing_in(it.event.before.view, it.range_id), it.segment_id)
    return is_open and segment.state is Life.ACTIVE and bool(segment.replica_set)


def _is_not_garbled(it: Subject) -> bool:
    """Return whether none of a call's commands got a malformed (`Unexpected`) reply."""
    return not any(isinstance(reply, replies.Unexpected) for _, reply in commands_in(it.event))


def _reply_type_test(kind: Any) -> Callable[[Subject], bool]:  # noqa: ANN401 # a class
    return lambda it: isinstance(it.event.reply, kind)


EVERY_RANGE = Each(subjects.each_range_of_frontend, ())
FIRST_PAGES = Overrides(
    trigger=on("read_consume", when=_is_valid_read),
    asks=Each(subjects.ask_for_pages, ("frontends",)),
)
HISTORIES = Each(subjects.ask_for_histories, ("reader",), ("pages", "stretch"))

EXCEPTIONS: Mapping[str, Overrides] = {
    "a_seal_that_comes_second_moves_nothing": Overrides({"after: Listing": "after the seal"}),
    "a_fence_is_awaited_only_inside_its_window": Overrides(
        trigger=on("awaiting_fence", when=_matches_pending_fence),
        asks=Each(subjects.ask_is_awaiting_fence, ("frontends",)),
    ),
    "a_heal_is_answered_ok_only_if_every_command_took": Overrides(only=_is_not_garbled),
    "a_history_holds_what_is_listed": Overrides(
        trigger=on("read_history", when=_reply_type_test(replies.Records)), asks=HISTORIES
    ),
    "a_page_asks_primaries_alone": Overrides({"listing": "own listing"}),
    "a_page_of_a_history_is_further_on": Overrides(
        trigger=on("stream_history", when=_reply_type_test(HistoryPage))
    ),
    "a_page_with_room_has_read_to_the_known_end": Overrides({"seen": "readable"}),
    "a_range_whose_end_was_never_learned_is_not_read": FIRST_PAGES,
    "a_read_answers_the_next_listed_record": Overrides(
        trigger=on("read"), asks=Each(subjects.ask_for_records, ("reader",), ("stretch",))
    ),
    "a_recovery_learns_where_the_range_ends": Overrides(only=_is_fresh_primary_answer),
    "a_refresh_moves_no_position_back": Overrides(only=_has_no_retired_position),
    "a_requested_roll_is_owed": Overrides(only=_may_roll),
    "a_reshape_moves_no_segment": Overrides(each=Each(subjects.each_listed_range, ())),
    "a_step_without_a_cause_moves_no_counter": Overrides(each=EVERY_RANGE),
    "an_acknowledged_record_is_at_the_head_of_its_set": Overrides(
        each=Each(subjects.each_listed_batch, ("batches",), ("batch",))
    ),
    "an_acknowledged_record_stands_where_it_was_placed": Overrides(
        each=Each(subjects.each_stored_batch, ("batches",), ("batch",))
    ),
    "an_empty_budget_is_refused": Overrides(
        trigger=on(
            *("read", "read_consume", "stream_history"),
            when=lambda it: it.event.args.get("cursor") != DONE,
        )
    ),
    "an_owed_roll_is_due_again_past_its_window": Overrides(
        {"seen": "before: Seen"},
        each=EVERY_RANGE,
        trigger=on("fences_to_send"),
        asks=Each(subjects.ask_for_fences, ("frontends",)),
    ),
    "an_owed_roll_is_kept": Overrides(each=EVERY_RANGE),
    "an_unrecovered_range_is_not_read": FIRST_PAGES,
    "no_sealed_head_survives_a_refresh": Overrides(only=_is_not_retired),
    "paging_a_history_ends": Overrides(asks=HISTORIES),
    "the_segments_of_a_range_tile_its_offsets": Overrides(
        each=Each(subjects.each_segment_group, ("control",), ("listing",))
    ),
    "the_sequence_passes_a_rolled_segment": Overrides(only=_may_roll),
    "thin_segments_are_counted": Overrides({"wish": "own wish"}, trigger=on("domain_violations")),
    "what_the_membership_says_is_taken_over": Overrides({"wish": "own wish"}),
    "what_the_read_can_take_survives_the_refresh": Overrides(only=_has_read_no_migration),
}
