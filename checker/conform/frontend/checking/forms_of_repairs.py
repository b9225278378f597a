"""Alternative implementations of the repairs, which the conformance tests also accept.

Each obeys the repair's rule, but leaves a different state than `reference/repairs.py` does. Like
a repair, each takes the function that it wraps as its first argument.

For example, one repair updates the view after each command. The reference fetches the command's
topic, but a frontend may as well fetch the topic's whole vnode (its shard of the control plane).

`Frontend.closed` has, for each range, the (id, end offset) of a segment that has refused a batch.
The last arguments of a call are its callbacks, by which it appends, sends commands, looks up
policies or reads.
"""

from collections.abc import Collection, Iterable
from typing import Any

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.calls.environment import Backend
from malachi_model.checker.rules.repairs import decide_command
from malachi_model.checker.rules.rules import Function
from malachi_model.reference import producing, repairs, rolling, vnodes
from malachi_model.reference.controlplane import active_segment, segments_of
from malachi_model.reference.frontend import Frontend, keep_view
from malachi_model.reference.local_fixes import open_at_sealed_end
from malachi_model.reference.refreshing import never_back
from malachi_model.reference.repair_table import COMMANDING
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import replies, vocabulary
from malachi_model.spec.commands import Command, CommitOffset, SealSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Planned, Produced, ReadReply, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, RangeId, Record, SegmentId, TopicName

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


def keep_every_view(op: str, inner: Function, frontend: Frontend, *arguments: Any) -> object:  # noqa: ANN401 - the arguments of any call
    """[REP-1] Run a call, and keep the views that its commands returned even if the call fails."""
    call = CALLS[op]
    new_views: list[tuple[View, Command]] = []
    callback_index = len(call.arguments) + [kind for _, kind in call.callbacks].index("command")

    def send_command(held: View, request: Command) -> tuple[View, CommandReply]:
        view, reply = arguments[callback_index](held, request)
        if view is not held:
            new_views.append((view, request))
        return view, reply

    after, reply = call.split_result(
        frontend,
        inner(
            frontend, *arguments[:callback_index], send_command, *arguments[callback_index + 1 :]
        ),
    )
    kept = frontend
    for view, request in new_views:
        kept = keep_view(kept, view, request)
    return call.join_result(replace(after, view=kept.view, journal=kept.journal), reply)


def journal_in_order(op: str, inner: Function, frontend: Frontend, *arguments: Any) -> object:  # noqa: ANN401 - the arguments of any call
    """[REP-2] Journal each command that succeeds or changes the view, in the order of sending."""
    index = COMMANDING[op]
    noted: list[Command] = []

    def send_command(held: View, request: Command) -> tuple[View, CommandReply]:
        view, reply = arguments[index](held, request)
        if view != held or isinstance(reply, replies.Ok | replies.Created):
            noted.append(request)
        return view, reply

    after, reply = inner(frontend, *arguments[:index], send_command, *arguments[index + 1 :])
    if frontend.journal is not None:
        after = replace(after, journal=(*frontend.journal, *noted))
    return after, reply


def maybe_newer_topics(held: View, read: View, backend: Backend) -> list[TopicName]:
    """Return the topics for which the view `held` may be newer than the view `read`.

    `held` is the frontend's own view, and `read` was read from the control plane.
    """
    topics = sorted({*vnodes.merged(held).topics, *vnodes.merged(read).topics})
    # The two views must differ in the topic, and the read must not be known to be up to date.
    return [
        topic
        for topic in topics
        if repairs.with_topic(read, held, topic) is not read
        and (backend.mode == "memory" or repairs.with_topic(read, backend.authority, topic) != read)
    ]


def put_cache_keeping(
    topics: Iterable[TopicName], put_cache: Function, frontend: Frontend, view: View, unread: object
) -> object:
    """[REP-2] Install a newly read view in a frontend, but keep its own metadata for `topics`."""
    for topic in topics:
        view = repairs.with_topic(view, frontend.view, topic)
    return put_cache(frontend, view, unread)


def replay_with_repairs(
    names: Collection[str], _replay: object, frontend: Frontend, commands: Iterable[Command]
) -> Frontend:
    """[RFR-8] Apply commands to a frontend's view as a control plane with these repairs would."""
    view = frontend.view
    for command in commands:
        raised = never_back(view, command) if isinstance(command, CommitOffset) else command
        view = decide_command(names, vnodes.command, view, raised)[0]
    return replace(frontend, view=view)


# Produces: the reference prepares every range of the topic, and this form only those that it opens


def plan_by_range(
    plan: Function,
    frontend: Frontend,
    topic: TopicName,
    records: tuple[Record, ...],
    *callbacks: Function,
) -> tuple[Frontend, Planned | Refusal]:
    """[REP-4, REP-5] Run `produce_plan` range by range; if one is refused, keep no change."""
    groups = producing.route(frontend, topic, records)
    if isinstance(groups, Refusal):
        return frontend, groups
    after, combined = frontend, Planned((), ())
    for range_id, batch in groups:
        after, reply = _produce_in_range(plan, after, range_id, (batch,), *callbacks)
        if isinstance(reply, Refusal):
            return frontend, reply
        combined = Planned(
            combined.placements + reply.placements, combined.dispatches + reply.dispatches
        )
    return after, combined


def produce_by_range(
    produce: Function,
    frontend: Frontend,
    topic: TopicName,
    records: tuple[Record, ...],
    *callbacks: Function,
) -> tuple[Frontend, Produced | Refusal]:
    """[REP-4, REP-5] Produce range by range; stop at a refusal, but keep the earlier ranges."""
    groups = producing.route(frontend, topic, records)
    if isinstance(groups, Refusal):
        return frontend, groups
    combined, sent = Produced(()), list[SegmentId]()

    def replicate(dispatch: vocabulary.Dispatch) -> replies.ReplicateReply:
        sent.append(dispatch.segment_id)
        answer: replies.ReplicateReply = callbacks[0](dispatch)
        return answer

    for range_id, batch in groups:
        sent.clear()
        after, reply = _produce_in_range(
            produce, frontend, range_id, (batch, replicate), *callbacks[1:]
        )
        if isinstance(reply, replies.Sealed) and sent:
            closed = (range_id, sent[0], reply.end_offset)
            return repairs.note_refusal(rolling.forget_sealed, frontend, *closed), reply
        if isinstance(reply, Refusal):
            return frontend, reply
        frontend, combined = after, Produced(combined.placements + reply.placements)
    return frontend, combined


def open_each_at_sealed_end(
    _produce: Function,
    frontend: Frontend,
    topic: TopicName,
    records: tuple[Record, ...],
    *callbacks: Function,
) -> tuple[Frontend, object]:
    """Make the local fix of `counter-off-edge` as each range has its turn. A failure undoes it."""
    groups = producing.route(frontend, topic, records)
    if isinstance(groups, Refusal):
        return frontend, groups
    is_plan = _is_plan(callbacks)
    before = frontend
    done = []
    for range_id, batch in groups:
        at_end = _at_sealed_end(before, frontend.view, topic, batch)
        after, reply = _produce_routed(at_end, range_id, batch, *callbacks)
        if isinstance(reply, Refusal):
            kept = before if after is at_end else after
            return frontend if is_plan else kept, reply
        before = after
        done.append(reply)
    placements = tuple(reply.placements[0] for reply in done)
    if is_plan:
        return before, Planned(placements, tuple(reply.dispatches[0] for reply in done))
    return before, Produced(placements)


def _at_sealed_end(
    frontend: Frontend, routed_by: View, topic: TopicName, batch: tuple[Record, ...]
) -> Frontend:
    """Let that fix set one batch's counter. It routes, so it gets the ranges of the older view."""
    view, older = frontend.view, metadata_of(routed_by, topic)
    mixed = replace(older, segments=metadata_of(view, topic).segments)
    shown = replace(frontend, view=replace(view, vnodes=Map(dict.fromkeys(view.vnodes, mixed))))
    fixed: Frontend = open_at_sealed_end(lambda seen, *_: seen, shown, topic, batch)
    return replace(fixed, view=view)


def _is_plan(callbacks: Collection[Function]) -> bool:
    return len(callbacks) == len(CALLS["produce_plan"].callbacks)


def _produce_routed(
    frontend: Frontend, range_id: RangeId, batch: tuple[Record, ...], *callbacks: Function
) -> tuple[Frontend, Any]:
    """Produce or plan a batch in its range, even if an earlier reply has shown that as retired."""
    run: Function = producing.plan_groups if _is_plan(callbacks) else producing.produce_groups
    after, reply = run(frontend, [(range_id, batch)], *callbacks)
    return after, reply


def produce_on_real_view(
    produce: Function,
    frontend: Frontend,
    *arguments: Any,  # noqa: ANN401 # of either produce
) -> object:
    """[REP-5] Produce, but apply each command to the frontend's real view.

    The repair works on a temporary view, in which a segment that refused a batch is marked as
    sealed. No command may be applied to that view.
    """
    *before, command_fun, policy_fun = arguments
    real_view = frontend.view

    def send_command(held: View, request: Command) -> tuple[View, CommandReply]:
        """Send a command with the real view and update it; return `held` if unanswered."""
        nonlocal real_view
        view, reply = command_fun(real_view, request)
        is_silent = view is real_view and isinstance(reply, Refusal) and not reply.is_definite
        real_view = view
        return held if is_silent else view, reply

    return produce(frontend, *before, send_command if frontend.closed else command_fun, policy_fun)


def ignore_refusals(inner: Function, frontend: Frontend, *arguments: object) -> object:
    """[REP-4] Produce as a frontend without REP-5 does, ignoring which segments refused a batch."""
    after, reply = inner(replace(frontend, closed=Map()), *arguments)
    return replace(after, closed=frontend.closed), reply


def _produce_in_range(
    produce: Function,
    frontend: Frontend,
    range_id: RangeId,
    arguments: tuple[Any, ...],
    *callbacks: Function,
) -> tuple[Frontend, Any]:
    """Produce to one range, after moving its next offset to the end of its closed segments.

    The call may see an altered view, but its commands are sent with the frontend's real view.
    """
    command_fun, policy_fun = callbacks
    kept = frontend

    def send_command(_seen: View, request: Command) -> tuple[View, CommandReply]:
        """Send a command with the frontend's own view, and keep the resulting view."""
        nonlocal kept
        view, reply = command_fun(frontend.view, request)
        kept = keep_view(frontend, view, request)
        return view, reply

    at_edge = _reset_to_edge(frontend, range_id)
    batch, *given = *arguments, send_command, policy_fun
    if producing.route(at_edge, range_id.topic, batch) == [(range_id, batch)]:
        after, reply = produce(at_edge, range_id.topic, batch, *given)
    else:
        after, reply = _produce_routed(at_edge, range_id, batch, *given)
    return replace(after, view=kept.view, journal=kept.journal), reply


def _reset_to_edge(frontend: Frontend, range_id: RangeId) -> Frontend:
    """Drop a range's sealed head, and set its next offset to the end of its last closed segment.

    A segment counts as closed if it is sealed or has refused a batch. A frontend that can still
    append to a segment keeps its next offset.
    """
    head, closed = frontend.heads.get(range_id), frontend.closed.get(range_id)
    if head is not None and not rolling.is_sealed(frontend, head.id):
        return frontend
    frontend = rolling.evict_head(frontend, range_id)
    metadata = metadata_of(frontend.view, range_id.topic)
    active = active_segment(metadata, range_id)
    if active and closed and active[0] <= closed[0]:
        # The view still lists a closed segment as active. A made-up seal in this temporary view
        # keeps the call from adopting it again.
        seal = SealSegment(active[0], Count(0), vocabulary.ByteSize(0), vocabulary.Millis(0))
        frontend = replace(frontend, view=vnodes.command(frontend.view, seal)[0])
    elif active:
        return frontend
    # Each entry is (segment id, is sealed, end). The latest segment wins, and for the same segment,
    # its seal wins over its refusal.
    ends = [(closed[0], False, closed[1])] if closed else []
    for segment_id, segment in segments_of(metadata, range_id)[-1:]:
        if (edge := edge_of(segment)) is not None:
            ends.append((segment_id, True, edge))
    if not ends:
        return frontend
    last, _, end = max(ends)
    frontend = rolling.raise_sequence(frontend, range_id, vocabulary.Sequence(last.seq + 1))
    return replace(frontend, offsets=frontend.offsets.set(range_id, end))


# Reads


def read_believing_empty_answers(
    read: Function,
    frontend: Frontend,
    range_id: RangeId,
    *arguments: Any,  # noqa: ANN401 - the other arguments of `read`
) -> object:
    """[REP-9] Ask the replicas in turn, but believe an empty list, and an active segment's `eof`.

    This is Malachi's own form of the repair.
    """

    def in_turn(*request: object) -> ReadReply:
        answers: list[ReadReply] = []

        def ask(*sent: object) -> ReadReply:
            answers.append(arguments[-1](*sent))
            return answers[-1]

        reply: ReadReply = repairs.read_from_any_replica(
            lambda _frontend, _range, stores: stores(*request), frontend, range_id, ask
        )
        if reply == repairs.UNREADABLE and replies.Records(()) in answers:
            return replies.Records(())
        return answers[0] if reply == repairs.SHORT_COPY else reply

    return read(frontend, range_id, *arguments[:-1], in_turn)
