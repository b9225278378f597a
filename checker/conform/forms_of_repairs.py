"""Alternative implementations of the repairs, which the conformance tests also accept.

Each obeys the repair's clause, but leaves a different state than `reference/repairs.py` does. Like
a repair, each takes the function that it wraps as its first argument.
"""

from collections.abc import Collection, Iterable
from typing import Any

from malachi_model.checker.model.calls.calls import CALLS
from malachi_model.checker.model.calls.environment import Backend
from malachi_model.checker.model.calls.repairs import decide_command
from malachi_model.checker.model.calls.rules import Function
from malachi_model.reference import producing, repairs, rolling, vnodes
from malachi_model.reference.controlplane import active_segment, segments_of
from malachi_model.reference.frontend import Frontend, keep_view
from malachi_model.reference.refreshing import never_back
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import replies, vocabulary
from malachi_model.spec.commands import Command, CommitOffset, SealSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Eof, Planned, Produced, ReadReply, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, Offset, RangeId, Record, SegmentId, TopicName

# Views


def fetch_topic(_: object, newest: View, held: View, request: Command, reply: CommandReply) -> View:
    """[REP-1] Return the view `held` with the command's topic fetched from the control plane."""
    return repairs.fetch_topic(newest, held, request, reply)


def fetch_vnode(_: object, newest: View, held: View, request: Command, _reply: object) -> View:
    """[REP-1] Return the view `held` with the whole vnode of the command's topic fetched."""
    topic = vnodes.topic_of(request)
    vnode = None if topic is None else vnodes.route(held, topic)
    if topic is None or vnode is None:
        return held
    return replace(held, vnodes=held.vnodes.set(vnode, metadata_of(newest, topic)))


def keep_every_view(op: str, inner: Function, front: Frontend, *given: Any) -> object:  # noqa: ANN401 - the arguments of any call
    """[REP-1] Run a call, and keep the views that its commands returned even if the call fails."""
    call, came = CALLS[op], list[tuple[View, Command]]()
    at = len(call.arguments) + [kind for _, kind in call.callbacks].index("command")

    def send_command(held: View, request: Command) -> tuple[View, CommandReply]:
        """Send a command, and remember the view if it changed."""
        view, reply = given[at](held, request)
        came.extend([(view, request)] if view is not held else [])
        return view, reply

    after, reply = call.split_result(
        front, inner(front, *given[:at], send_command, *given[at + 1 :])
    )
    kept = front
    for view, request in came:
        kept = keep_view(kept, view, request)
    return call.join_result(replace(after, view=kept.view, journal=kept.journal), reply)


def maybe_newer_topics(held: View, read: View, world: Backend) -> list[TopicName]:
    """Return the topics for which the view `held` may be newer than the view `read`.

    `held` is the frontend's own view, and `read` was read from the control plane.
    """
    topics = sorted({*vnodes.merged(held).topics, *vnodes.merged(read).topics})
    return [
        each
        for each in topics
        if repairs.with_topic(read, held, each) is not read
        and (world.mode == "memory" or repairs.with_topic(read, world.authority, each) != read)
    ]


def put_cache_keeping(
    topics: Iterable[TopicName], put_cache: Function, front: Frontend, view: View, unread: object
) -> object:
    """[REP-2] Install a newly read view in a frontend, but keep its own metadata for `topics`."""
    for topic in topics:
        view = repairs.with_topic(view, front.view, topic)
    return put_cache(front, view, unread)


def replay_with_repairs(
    names: Collection[str], _replay: object, front: Frontend, commands: Iterable[Command]
) -> Frontend:
    """[RFR-8] Apply commands to a frontend's view as a control plane with these repairs would."""
    view = front.view
    for command in commands:
        raised = never_back(view, command) if isinstance(command, CommitOffset) else command
        view = decide_command(names, vnodes.command, view, raised)[0]
    return replace(front, view=view)


# Produces: the reference prepares every range of the topic, and this form only those that it opens


def plan_by_range(
    plan: Function, front: Frontend, topic: TopicName, records: tuple[Record, ...], *funs: Function
) -> tuple[Frontend, Planned | Refusal]:
    """[REP-4, REP-5] Run `produce_plan` range by range; if one is refused, keep no change."""
    groups = producing.route(front, topic, records)
    if isinstance(groups, Refusal):
        return front, groups
    after, whole = front, Planned((), ())
    for range_id, batch in groups:
        after, reply = _produce_in_range(plan, after, range_id, (batch,), *funs)
        if isinstance(reply, Refusal):
            return front, reply
        whole = Planned(whole.placements + reply.placements, whole.dispatches + reply.dispatches)
    return after, whole


def produce_by_range(
    produce: Function,
    front: Frontend,
    topic: TopicName,
    records: tuple[Record, ...],
    *funs: Function,
) -> tuple[Frontend, Produced | Refusal]:
    """[REP-4, REP-5] Produce range by range; stop at a refusal, but keep the earlier ranges."""
    groups = producing.route(front, topic, records)
    if isinstance(groups, Refusal):
        return front, groups
    whole, sent = Produced(()), list[SegmentId]()

    def replicate(dispatch: vocabulary.Dispatch) -> replies.ReplicateReply:
        """Append a batch, and note the segment to which it was sent."""
        sent.append(dispatch.segment_id)
        answer: replies.ReplicateReply = funs[0](dispatch)
        return answer

    for range_id, batch in groups:
        sent.clear()
        after, reply = _produce_in_range(produce, front, range_id, (batch, replicate), *funs[1:])
        if isinstance(reply, replies.Sealed) and sent:
            closed = (range_id, sent[0], reply.end_offset)
            return repairs.note_refusal(rolling.forget_sealed, front, *closed), reply
        if isinstance(reply, Refusal):
            return front, reply
        front, whole = after, Produced(whole.placements + reply.placements)
    return front, whole


def produce_on_real_view(
    produce: Function,
    front: Frontend,
    *given: Any,  # noqa: ANN401 # of either produce
) -> object:
    """[REP-5] Produce, but apply each command to the frontend's real view.

    The repair works on a temporary view, in which a segment that refused a batch is marked as
    sealed. No command may be applied to that view.
    """
    *before, command_fun, policy_fun = given
    true = front.view

    def send_command(held: View, request: Command) -> tuple[View, CommandReply]:
        """Send a command with the real view and update it; return `held` if unanswered."""
        nonlocal true
        view, reply = command_fun(true, request)
        is_silent = view is true and isinstance(reply, Refusal) and not reply.is_definite
        true = view
        return held if is_silent else view, reply

    return produce(front, *before, send_command if front.closed else command_fun, policy_fun)


def ignore_refusals(inner: Function, front: Frontend, *given: object) -> object:
    """[REP-4] Produce as a frontend without REP-5 does, ignoring which segments refused a batch."""
    after, reply = inner(replace(front, closed=Map()), *given)
    return replace(after, closed=front.closed), reply


def _produce_in_range(
    produce: Function, front: Frontend, range_id: RangeId, given: tuple[Any, ...], *funs: Function
) -> tuple[Frontend, Any]:
    """Produce to one range, after moving its next offset to the end of its closed segments.

    The call may see an altered view, but its commands are sent with the frontend's real view.
    """
    command_fun, policy_fun = funs
    kept = front

    def send_command(_seen: View, request: Command) -> tuple[View, CommandReply]:
        """Send a command with the frontend's own view, and keep the resulting view."""
        nonlocal kept
        view, reply = command_fun(front.view, request)
        kept = keep_view(front, view, request)
        return view, reply

    at_edge = _reset_to_edge(front, range_id)
    after, reply = produce(at_edge, range_id.topic, *given, send_command, policy_fun)
    return replace(after, view=kept.view, journal=kept.journal), reply


def _reset_to_edge(front: Frontend, range_id: RangeId) -> Frontend:
    """Drop a range's sealed head, and set its next offset to the end of its last closed segment.

    A segment counts as closed if it is sealed or has refused a batch. A frontend that can still
    append to a segment keeps its next offset.
    """
    head, closed = front.heads.get(range_id), front.closed.get(range_id)
    if head is not None and not rolling.is_sealed(front, head.id):
        return front
    front = rolling.evict_head(front, range_id)
    metadata = metadata_of(front.view, range_id.topic)
    active = active_segment(metadata, range_id)
    if active and closed and active[0] <= closed[0]:
        seal = SealSegment(active[0], Count(0), vocabulary.ByteSize(0), vocabulary.Millis(0))
        front = replace(front, view=vnodes.command(front.view, seal)[0])
    elif active:
        return front
    ends = [(closed[0], False, closed[1])] if closed else []
    for segment_id, segment in segments_of(metadata, range_id)[-1:]:
        ends += [] if (edge := edge_of(segment)) is None else [(segment_id, True, edge)]
    if not ends:
        return front
    last, _, end = max(ends)
    front = rolling.raise_sequence(front, range_id, vocabulary.Sequence(last.seq + 1))
    return replace(front, offsets=front.offsets.set(range_id, end))


# Reads: Malachi's own horizon also moves with each seal, so a range of horizons is allowed


def clamp_durable_ends(op: str, inner: Function, front: Frontend, *given: object) -> object:
    """Run a call, then lower each range's acknowledged end to at most its next offset."""
    after, reply = CALLS[op].split_result(front, inner(front, *given))
    if any(mark > after.offsets.get(each, 0) for each, mark in after.durable.items()):
        marks = {e: min(mark, after.offsets.get(e, Offset(0))) for e, mark in after.durable.items()}
        after = replace(after, durable=Map(marks))
    return CALLS[op].join_result(after, reply)


def lowest_horizon(front: Frontend, range_id: RangeId) -> int:
    """Return the offset below which a frontend must let consumers read a range.

    It is the end of all records that are sealed or were acknowledged through this frontend.
    """
    listed = segments_of(metadata_of(front.view, range_id.topic), range_id)
    mark = min(front.durable.get(range_id, 0), front.offsets.get(range_id, 0))
    return max([mark, *(edge_of(each) or 0 for _, each in listed)])


def read_to_own_horizon(
    above: int,
    read: Function,
    front: Frontend,
    range_id: RangeId,
    *given: Any,  # noqa: ANN401 - the other arguments of `read`
) -> object:
    """[REP-6] Read a range, but only up to the offset `lowest_horizon` plus `above`.

    `lowest_horizon` is the end of the records that are sealed or were acknowledged through this
    frontend.
    """
    end = Offset(lowest_horizon(front, range_id) + above)

    def read_below_horizon(
        broker: vocabulary.Broker, segment_id: SegmentId, offset: Offset, most: Count
    ) -> ReadReply:
        """Read from a store; in the range `range_id`, only records below the horizon."""
        left = min(most, end - offset) if segment_id.range_id == range_id else most
        found: ReadReply = given[-1](broker, segment_id, offset, left) if left > 0 else Eof()
        return found

    seen = replace(front, offsets=front.offsets.set(range_id, end))
    return read(seen, range_id, *given[:-1], read_below_horizon)
