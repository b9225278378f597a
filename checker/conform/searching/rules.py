"""The machine's rules with a user's frontend. Its callers, stores and control plane stay ours."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from functools import partial

from malachi_model.checker.calls import events
from malachi_model.checker.calls.calls import Answered, Arguments, Call, plain_options
from malachi_model.checker.calls.environment import (
    CommandAnswer,
    CommandEffect,
    Effect,
    ReadEffect,
    ReplicateEffect,
)
from malachi_model.checker.conform.searching.frontend import CalledFrontend, Done, Foreign
from malachi_model.checker.conform.searching.names import Names
from malachi_model.checker.rules.rules import Function, Rules
from malachi_model.reference import calling, local_fixes, producing, ranges, today
from malachi_model.reference.calling import Ends, PendingRead
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.releases.v0_30_0.opening import ResizedOptions
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, InvalidArgument, Refusal
from malachi_model.spec.truth import Listing
from malachi_model.spec.vocabulary import (
    Broker,
    ConsumeCursor,
    Count,
    Cursor,
    Dispatch,
    Millis,
    Offset,
    RangeId,
    Record,
    Roll,
    TopicName,
)

FencesToSend = Callable[[Frontend, Millis, Millis], tuple[Frontend, tuple[Roll, ...]]]
SetBrokers = Callable[..., Frontend | InvalidArgument]


def with_frontend(
    frontend: CalledFrontend, ops: Collection[str], rules: Rules, *, is_today: bool
) -> Rules:
    """Return a protocol's rules, in which each function of a frontend is the user's."""
    seeds_counter = is_today and not rules.has_our_horizon

    def make(call: Call, front: Frontend, args: Arguments, effects: events.Callbacks) -> Answered:
        if not isinstance(front, Foreign) and call.name != "open":  # that of the initial state
            front = _ask(
                frontend, front, "open", **plain_options(front.options), view=front.view
            ).after
        if call.name == "open" and isinstance(front.options, ResizedOptions):
            return _reopen_with_floor(frontend, front, args, front.options.full_set)
        op = "seed_counter" if seeds_counter and call.name == "seed_range_state" else call.name
        if op == "apply_heal_reply" and op not in ops:  # no caller in the machine reads the reply
            op = "apply_heal"
        return frontend.call(front, op, args, _Requests(front.view, effects))

    def command(view: View, request: Command) -> tuple[View, CommandReply]:
        after, reply = rules.command(view, request)
        frontend.note_command(view, request, after)
        return after, reply

    # The machine asks for `metadata` in the middle of a read, when the adapter cannot be called.
    own = replace(
        events.intercept_calls(rules, make),
        metadata=ranges.metadata,
        command=command,
        bring=_newest,
    )
    own = replace(own, fences_to_send=partial(_once_the_delay_is_over, own.fences_to_send))
    if is_today:
        own = _TodaysServer(frontend).put_into(own)
    if own.keep_sets_full is not None:
        own = replace(own, keep_sets_full=partial(_without_ranking, own.keep_sets_full))
    around = tuple((name, _rebound(change, own)) for name, change in own.around)
    if "no-replay" in rules.repairs:  # the frontend may keep the topic of each command that it gets
        around = (("install", partial(_replay_since_the_read, own)), *around)
    return replace(own, around=around)


def _once_the_delay_is_over(
    fences_to_send: FencesToSend, front: Frontend, now: Millis, retry_after: Millis
) -> tuple[Frontend, tuple[Roll, ...]]:
    """The machine's clock stands still, so it says by a delay of 0 that the time has passed.

    A frontend may wait for more than the delay, and a real clock would end that wait too.
    """
    front, sent = fences_to_send(front, now, retry_after)
    if retry_after or front.rolling.keys() <= {roll.range_id for roll in sent}:
        return front, sent
    return fences_to_send(front, now, Millis(-1))


def _newest(newest: View, _held: View, _request: Command, _reply: CommandReply) -> View:
    """The frontend updates its view with its own code, which may fetch this."""
    return newest


@dataclass
class _Requests:
    """Performs the requests of one call."""

    held: View
    effects: events.Callbacks
    fetched: View | None = None

    def __call__(self, effect: Effect | None) -> object:
        match effect:
            case None:
                return self.fetched
            case CommandEffect(command) if self.effects.has_callback("command"):
                view, reply = self.effects.command(self.held, command)
                self.fetched = None if view is self.held else view
                return CommandAnswer(reply, "keep" if self.fetched is None else "apply")
            case ReplicateEffect(primary, segment, replicas, base, records):
                # The request lacks the offsets that the frontend expects, and no store reads them.
                given = base, records, base, base, Count(len(records))
                return self.effects.replicate(
                    Dispatch(segment.range_id, primary, segment, replicas, *given)
                )
            case ReadEffect(primary, segment, offset, most):
                return self.effects.read(primary, segment, offset, most)
            case _:
                return None


def _ask(
    frontend: CalledFrontend,
    front: Frontend,
    op: str,
    tell: CommandFun | None = None,
    **args: object,
) -> Done:
    effects = events.Callbacks({"command": tell} if tell else {})
    return frontend.call(front, op, args, _Requests(front.view, effects))


def _reopen_with_floor(
    frontend: CalledFrontend, front: Frontend, args: Arguments, full_set: int
) -> Done:
    """[TDY-28] Restart as a server does: with the configured brokers, and then the live ones."""
    live = args["brokers"]
    absent = (Broker(f"absent{number}") for number in range(len(live), full_set))
    opened = _ask(frontend, front, "open", None, **{**args, "brokers": (*live, *absent)}).after
    return _ask(frontend, opened, "set_brokers", brokers=live)


def _rebound(change: Function, rules: Rules) -> Function:
    """Return a change of the callers so that it reaches the frontend only through its functions."""
    if isinstance(change, partial) and change.func is local_fixes.recover_sealed_ends:
        return partial(local_fixes.recover_sealed_ends, rules)
    if change is local_fixes.replay_since_the_read:
        return partial(_replay_since_the_read, rules)
    return change


def _replay_since_the_read(
    rules: Rules, _install: Function, front: Frontend, read: PendingRead
) -> Frontend:
    if not read.since:  # a server takes the journal when its read begins, too
        _, front = rules.take_journal(front)
    calls = replace(rules, replay_journal=lambda it, _: rules.replay_journal(it, read.since))
    return calling.install(front, read, calls)


def _without_ranking(
    keep_sets_full: SetBrokers, set_brokers: SetBrokers, front: Frontend, live: tuple[Broker, ...]
) -> Frontend | InvalidArgument:
    """No call tells a frontend which of its brokers to rank last (REP-25), so it gets the list."""
    told = keep_sets_full(set_brokers, front, live)
    return set_brokers(front, told.options.brokers) if isinstance(told, Frontend) else told


@dataclass(frozen=True)
class _TodaysServer:
    """The rules of `today.py` that read and assign fields, as the calls of Malachi's server."""

    frontend: CalledFrontend

    def put_into(self, rules: Rules) -> Rules:
        # Whether a range keeps waiting after a seal is now up to the frontend and its server.
        around = [it for it in rules.around if it[1] is not today.keep_waiting_after_seal]
        if "horizon-wait" not in rules.code_bugs and not rules.has_our_horizon:
            around.append(("recover", self.recover_sealed_marks))
        return replace(
            rules,
            around=tuple(around),
            open_stream=self.open_stream,
            serving_node=self.serving_node,
            is_beyond_the_end=self.is_beyond_the_end,
            heads_to_measure=self.heads_to_measure,
            recover_mark=self.recover_mark,
        )

    def open_stream(
        self,
        _plan: Function,
        front: Frontend,
        topic: TopicName,
        records: tuple[Record, ...],
        tell: CommandFun,
    ) -> tuple[Frontend, Broker | Refusal]:
        after, found = _ask(
            self.frontend, front, "produce_primaries", tell, topic=topic, records=records
        )
        return after, found if isinstance(found, Refusal) else min(found.values())

    def serving_node(self, front: Frontend, node: Broker, range_id: RangeId) -> Broker:
        leader, _ = _ask(self.frontend, front, "stream_target", range=range_id).reply
        return leader or node

    def is_beyond_the_end(self, front: Frontend, range_id: RangeId, cursor: ConsumeCursor) -> bool:
        if not isinstance(cursor, Cursor):
            return False
        start = _ask(
            self.frontend, front, "consume_start", range=range_id, cursor=cursor, group=None
        )
        return isinstance(start.reply, Refusal)

    def heads_to_measure(self, front: Frontend, node: Broker) -> Listing:
        # A snapshot has no marks, so the rule returns each head that the node leads.
        return tuple(
            (segment_id, segment)
            for segment_id, segment in today.heads_to_measure(front, node)
            if not _ask(self.frontend, front, "has_mark", range=segment_id.range_id).reply
        )

    def recover_mark(
        self, _wait: Function, front: Frontend, range_id: RangeId, end: Offset | None
    ) -> Frontend:
        if end is not None:
            return _ask(self.frontend, front, "seed_durable", range=range_id, end_offset=end).after
        found = front.offsets.get(range_id, 0)
        return _ask(self.frontend, front, "await_horizon", range=range_id, end_offset=found).after

    def recover_sealed_marks(self, recover: Function, front: Frontend, ends: Ends) -> Frontend:
        """Fix `horizon-wait` in the server: a seal ends the wait for a mark."""
        front = recover(front, ends)
        listed = ranges.metadata(front).segments
        for segment_id, end in ends:
            is_sealed = segment_id in listed and listed[segment_id].length is not None
            if (
                is_sealed
                and _ask(self.frontend, front, "unrecovered", range=segment_id.range_id).reply
            ):
                front = self.recover_mark(recover, front, segment_id.range_id, end)
        return front


def with_hash(names: Names, rules: Rules) -> Rules:
    """Return the reference's rules, with a frontend that places segments as the user's does."""

    def journal(front: Frontend) -> Frontend:  # the first call of each frontend
        return rules.journal(replace(front, options=replace(front.options, rank_fun=names.rank_of)))

    return replace(rules, journal=journal)


def with_nodes_for_misplaced(names: Names, rules: Rules) -> Rules:
    """Let the primary of a misplaced segment have the frontend that the intended one has.

    Today only the primary's node serves a range, and the machine has frontends only on its first
    brokers. Without this, a segment that the hash puts elsewhere would take no produce.
    """

    def host(front: Frontend, range_id: RangeId, broker: Broker) -> Broker:
        head = front.heads.get(range_id)
        listed = active_segment(ranges.metadata(front), range_id)
        segment_id = head.id if head else listed and listed[0]
        if not segment_id or broker not in names.order(segment_id):
            return broker
        return names.intended(segment_id)[names.order(segment_id).index(broker)]

    def open_stream(
        plan: Function,
        front: Frontend,
        topic: TopicName,
        records: tuple[Record, ...],
        tell: CommandFun,
    ) -> tuple[Frontend, Broker | Refusal]:
        after, primary = rules.open_stream(plan, front, topic, records, tell)
        groups = producing.route(after, topic, records)
        if isinstance(primary, Refusal) or isinstance(groups, Refusal):
            return after, primary
        ((range_id, _),) = groups
        return after, host(after, range_id, primary)

    def serving_node(front: Frontend, node: Broker, range_id: RangeId) -> Broker:
        leader = rules.serving_node(front, Broker(""), range_id)
        return host(front, range_id, leader) if leader else node

    def heads_to_measure(front: Frontend, node: Broker) -> Listing:
        leaders = {it: today.leader_of(front, it) for it in ranges.metadata(front).ranges}
        return tuple(
            head
            for range_id, leader in sorted(leaders.items())
            if leader and host(front, range_id, leader) == node
            for head in rules.heads_to_measure(front, leader)
            if head[0].range_id == range_id
        )

    return replace(
        rules, open_stream=open_stream, serving_node=serving_node, heads_to_measure=heads_to_measure
    )
