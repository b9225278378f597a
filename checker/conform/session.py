"""Plays steps against an adapter, simulates its environment and checks every message."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from malachi_model.checker.conform import messages, mismatches, ways
from malachi_model.checker.conform.breaches import with_specific_clause
from malachi_model.checker.conform.channel import Channel, ChannelError, ExpectedMessage
from malachi_model.checker.conform.choices import consistent_behaviours
from malachi_model.checker.conform.known_bugs import suspected_bugs
from malachi_model.checker.conform.logged_views import command_log
from malachi_model.checker.conform.messages import Level, Limits, Message, Welcome
from malachi_model.checker.conform.mismatches import CallMismatch
from malachi_model.checker.conform.oracles import OracleAnswers, Question, UnaskedError
from malachi_model.checker.conform.reported_state import encode_state, encode_state_text
from malachi_model.checker.conform.state_comparison import StateComparison
from malachi_model.checker.conform.steps import (
    BrokerCall,
    Fork,
    Load,
    RunEnvironment,
    StateCheck,
    Step,
    ViewOf,
)
from malachi_model.checker.conform.turns import (
    CallChecker,
    CallEnd,
    check_message_id,
    reordered_behaviours,
)
from malachi_model.checker.conform.variants import NONE, Repairs
from malachi_model.checker.conform.ways import UNLEARNED, Behaviour, CallInput, PossibleState
from malachi_model.checker.model.calls.calls import Arguments
from malachi_model.checker.model.calls.environment import Backend
from malachi_model.checker.model.calls.event_recorder import OuterEvent
from malachi_model.checker.model.calls.operations import OPERATIONS, Operation
from malachi_model.checker.model.calls.terms import MalformedError, Term
from malachi_model.checker.model.calls.wire_codecs import Codec, Memoized
from malachi_model.checker.model.calls.wire_values import codec_of
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.vocabulary import Broker, Position, RangeId, SegmentId

TEXT = "shows a state that is not allowed"
SEGMENT, KEY, SIZE = codec_of(SegmentId), codec_of(bytes | None), codec_of(int)
BROKERS: Codec[tuple[Broker, ...]] = codec_of(tuple[Broker, ...])
POSITION: Codec[Position] = codec_of(Position)


def greet(channel: Channel, limits: Limits) -> Welcome:
    """Send `hello` and return the adapter's `Welcome`. Raises ChannelError."""
    received = channel.exchange(messages.hello_message(limits))
    try:
        return messages.read_welcome(received)
    except MalformedError as error:
        raise ChannelError("error/protocol", f"sent a wrong welcome: {error}") from None


class AdapterSession:
    """One run of a scenario against an adapter.

    It simulates the control plane and the stores, and tracks the states in which each tested broker
    may be.
    """

    def __init__(
        self,
        channel: Channel,
        welcome: Welcome,
        begun: Backend,
        level: Level = "L3",
        knowledge: OracleAnswers | None = None,
        repairs: Repairs = NONE,
    ) -> None:
        self._repairs = repairs
        self._channel = channel
        self._welcome = welcome
        self._level = level
        backend = with_plane_repairs(begun, repairs) if repairs.of_plane else begun
        self._outside = RunEnvironment(backend)
        self._is_logged = welcome.capabilities.view == "log"
        self._is_shown = level == "L3" and welcome.capabilities.show
        """Whether each reply includes the frontend's state, so that no snapshot is needed."""
        self._branches: dict[str, tuple[PossibleState, ...]] = {}
        """The states in which each frontend may be."""
        self._planned: dict[str, frozenset[RangeId]] = {}
        """For each frontend, the ranges whose next offset it knows only from `produce_plan`."""
        self.holes: dict[str, bool] = {}
        """For each finding that this run has tested, whether the frontend has closed its hole."""
        self._knowledge = knowledge or OracleAnswers(welcome.capabilities)
        self._oracles, self._blank, self._foresee = self._knowledge.begin_run(())
        self._showing = StateComparison(welcome.capabilities)
        self._number = 0
        self._later: Step | None = None
        """The step after the one that is being played."""
        self._replies: dict[int, object] = {}
        self._at = 0
        self.calls = 0

    def run(self, steps: Sequence[Step]) -> CallMismatch | None:
        """Play steps from an empty state; return the first mismatch, or None."""
        self._oracles, self._blank, self._foresee = self._knowledge.begin_run(
            storage_brokers(steps)
        )
        if (found := self._reset()) is not None:
            return found
        for at, step in enumerate(steps):
            self._at = at
            self._later = steps[at + 1] if at + 1 < len(steps) else None
            try:
                found = self._play_step(step)
            except (ChannelError, MalformedError) as error:
                found = channel_mismatch(error, step.op if isinstance(step, BrokerCall) else "")
            if found is not None:
                return replace(found, step=at, messages=self._number, replies=self._replies)
        found = self._reset()
        return None if found is None else replace(found, step=len(steps))

    def possible_frontends(self, broker: str) -> tuple[Frontend, ...]:
        """Return the states that a tested frontend may be in, judging by its behaviour so far."""
        return tuple(each.front for each in self._branches.get(broker, ()))

    def _reset(self) -> CallMismatch | None:
        """Reset the adapter; return a mismatch if it answers anything other than `ready`."""
        try:
            received = self._channel.exchange(messages.reset_message(self._next_id()))
            self._check_message(received, "ready")
        except (ChannelError, MalformedError) as error:
            return replace(channel_mismatch(error), messages=self._number)
        return None

    def _next_id(self) -> int:
        """Return a new message id."""
        self._number += 1
        return self._number

    def _check_message(self, received: Message, kind: str, *names: str) -> None:
        """Raise MalformedError unless a message answers the last one, with this type and fields."""
        if messages.type_of(received) != kind:
            raise MalformedError(f"said {messages.type_of(received)[:60]} instead of {kind}")
        messages.check_fields(received, "id", *names)
        check_message_id(received, self._number)

    def _play_step(self, step: Step) -> CallMismatch | None:
        """Play one step, and return its mismatch or None."""
        match step:
            case BrokerCall():
                return self._play_call(step)
            case Load():
                return self._play_load(step)
            case Fork():
                return self._play_fork(step)
            case StateCheck():
                return self._judge_state(step.broker, "")
            case OuterEvent():
                self._outside.apply_event(step)
                return None

    def _play_load(self, step: Load) -> CallMismatch | None:
        """Load a state into a frontend, and check that the frontend then reports this state."""
        ours = self._blank.options
        told = replace(step.front.options, position_fun=ours.position_fun, rank_fun=ours.rank_fun)
        front = replace(step.front, options=told)
        log = command_log(front.view) if self._is_logged else None
        message = messages.load_message(self._next_id(), step.broker, front, log)
        self._check_message(self._channel.exchange(message), "ready")
        self._branches[step.broker] = (PossibleState(front),)
        return self._judge_state(step.broker, "load")

    def _play_fork(self, step: Fork) -> CallMismatch | None:
        """Copy a frontend under a new name, unless the source's state is unknown."""
        if step.source in self._branches:
            message = messages.fork_message(self._next_id(), step.broker, step.source)
            self._check_message(self._channel.exchange(message), "ready")
            self._branches[step.broker] = self._branches[step.source]
        return None

    def _play_call(self, step: BrokerCall) -> CallMismatch | None:
        """Make and check one call, unless the frontend's state is unknown; return any mismatch."""
        operation = self._showing.mask_operation(OPERATIONS[step.op])
        is_open = step.op == "open"
        branches = (self._unopened(step.broker),) if is_open else self._branches.get(step.broker)
        if branches is None:
            # Shrinking may have taken the call that opens it, or nobody knows its state any more.
            return None
        told, ours = self._outside.resolve_arguments(step.args, is_logged=self._is_logged)
        turn = self._new_call_checker(call_input(step, operation, ours), branches, step.broker)
        args = encoded(operation, told)
        message = messages.call_message(
            self._number, step.broker, step.op, args, step.now, show=self._is_shown
        )
        received = self._channel.exchange(message, turn.answer_request, turn.expected_message)
        ended = self._finish_call(turn, received)
        self.calls += 1
        self._outside.world = ended.world
        if turn.replies:
            self._replies[self._at] = turn.replies[0]
        if turn.finding is not None:
            finding = replace(turn.finding, broker=step.broker)
            finding = with_specific_clause(finding, branches[0].front, ours)
            return replace(finding, suspects=suspected_bugs(finding, branches[0].front, ours))
        if not ended.branches:
            # It took what it need not take, and nothing is said of what came of it.
            self._branches.pop(step.broker, None)
            return None
        planned = self._planned.get(step.broker, frozenset())
        if planned or step.op == "produce_plan":
            before, after = branches[0].front, ended.branches[0].front
            self._planned[step.broker] = ways.planned_ranges(step.op, ours, before, after, planned)
        is_none = is_open and ended.branches[0].front is self._blank
        if not is_none:
            self._branches[step.broker] = ended.branches
        if self._is_shown and received["type"] == "reply":
            found = self._judge_reply_state(step.broker, step.op, received)
        else:
            found = None if is_none else self._judge_state(step.broker, step.op)
        if found is None:
            self._record_holes(step.broker)
            return None
        return with_specific_clause(found, branches[0].front, ours, *turn.replies)

    def _finish_call(self, turn: CallChecker, received: Message) -> CallEnd:
        """Check the message that ends a call. A page that ends elsewhere may need other keys."""
        self._oracles.ask = self._ask_position_or_rank
        try:
            return turn.finish_call(received)
        finally:
            self._oracles.ask = None

    def _unopened(self, broker: str) -> PossibleState:
        """Return the state of a frontend before `open`. A restart does not change its choices."""
        made = [each.choices for each in self._branches.get(broker, ())] or [frozenset()]
        return PossibleState(self._blank, choices=frozenset.intersection(*made))

    def _record_holes(self, broker: str) -> None:
        """Record each hole as open or closed once all possible states of a frontend agree on it.

        The states then stop tracking that hole. A hole that was once seen open stays open.
        """
        branches = self._branches.get(broker, ())
        if not any(each.holes for each in branches):
            return
        agreed = frozenset.intersection(*(each.holes for each in branches))
        for name, is_closed in agreed:
            self.holes[name] = is_closed and self.holes.get(name, True)
        self._branches[broker] = tuple(
            each._replace(holes=each.holes - agreed) for each in branches
        )

    def _new_call_checker(
        self, asked: CallInput, branches: tuple[PossibleState, ...], broker: str
    ) -> CallChecker:
        """Return an object that checks one call's messages against what the reference allows.

        The adapter is first asked for the key positions and broker rankings that the reference
        needs.
        """
        world, repairs = self._outside.world, self._repairs
        self._oracles.ask = self._ask_position_or_rank
        try:
            found: list[Behaviour] = []
            for each in branches:
                allowed = ways.allowed_behaviours(asked, each, world, self._foresee, repairs)
                found += consistent_behaviours(allowed, asked, each, world, self._foresee)
            if asked.operation.name == UNLEARNED.name:
                found += self._unknown_end_behaviours(asked, branches, broker)
            others = reordered_behaviours(
                asked, tuple(each.front for each in branches), found, world, repairs
            )
        finally:
            self._oracles.ask = None
        return CallChecker(
            asked,
            found,
            others,
            world,
            self._level,
            self._next_id(),
            self._is_logged,
            self._is_shown,
            partial(self._expected_reply, broker),
            repairs,
        )

    def _unknown_end_behaviours(
        self, asked: CallInput, branches: tuple[PossibleState, ...], broker: str
    ) -> list[Behaviour]:
        """Return the extra behaviours that a frontend may show in `seed_unrecovered_range`.

        If the frontend knows the range's next offset only from `produce_plan`, and no store has
        confirmed it, the frontend may treat the range's end as unknown.
        """
        if asked.args["range"] not in self._planned.get(broker, ()):
            return []
        other = asked._replace(operation=UNLEARNED)
        return [
            self._foresee(other, each.front, self._outside.world)._replace(holes=each.holes)
            for each in branches
        ]

    def _expected_reply(
        self, broker: str, reply: Message, front: Frontend, world: Backend
    ) -> ExpectedMessage | None:
        """Return the expected reply, with any requested state; None if that cannot be predicted."""
        if self._level == "L3" and not self._is_shown:
            # The next that is due is the state.
            return ExpectedMessage(reply, partial(encode_state_text, front))
        ahead = partial(self._precompute_next_call, broker, front, world)
        if front is self._blank:
            # Nothing was opened: the name stands for what it stood for before.
            before = self.possible_frontends(broker)
            shown = before[0] if before else None
        else:
            shown = front
        if shown is None or not self._is_shown:
            return ExpectedMessage(reply, ahead)
        return self._showing.expected_message(reply, "state", shown, ahead)

    def _precompute_next_call(self, broker: str, front: Frontend, world: Backend) -> None:
        """Precompute the next call on the reference while the adapter is still working."""
        step = self._later
        if not isinstance(step, BrokerCall) or step.op == "open":
            return
        if any(isinstance(each, ViewOf) for each in step.args.values()):
            return  # it waits for a view of the control plane
        fronts = (front,) if step.broker == broker else self.possible_frontends(step.broker)
        asked = call_input(step, self._showing.mask_operation(OPERATIONS[step.op]), step.args)
        for each in fronts:
            with suppress(UnaskedError):
                self._foresee(asked, each, world)
        encoded(asked.operation, step.args)

    def _ask_position_or_rank(self, question: Question) -> Position | tuple[Broker, ...]:
        """Ask the adapter for a key's position, or for its order of brokers for a segment."""
        if isinstance(question, SegmentId):
            universe = self._oracles.universe
            args = {"segment": SEGMENT.encode(question), "brokers": BROKERS.encode(universe)}
            ranking = BROKERS.decode(self._call_oracle("rank", args), "reply")
            if sorted(ranking) != sorted(universe):
                raise MalformedError("`rank` must return exactly the brokers that it was given")
            return ranking
        args = {"key": KEY.encode(question[0]), "size": SIZE.encode(question[1])}
        return POSITION.decode(self._call_oracle("position", args), "reply")

    def _call_oracle(self, oracle: str, args: dict[str, Term]) -> Term:
        """Make one of the calls that reveal the adapter's hashing, and return its reply."""
        received = self._channel.exchange(
            messages.call_message(self._next_id(), "", oracle, args, 0)
        )
        self._check_message(received, "reply", "value")
        return received["value"]

    def _judge_state(self, broker: str, op: str) -> CallMismatch | None:
        """At level L3, request a frontend's state and return a mismatch if it is wrong."""
        fronts = self.possible_frontends(broker)
        if self._level != "L3" or not fronts:
            return None
        message = messages.snapshot_message(self._next_id(), broker)
        ahead = partial(self._precompute_next_call, broker, fronts[0], self._outside.world)
        before: Message = {"type": "state", "id": self._number}
        due = self._showing.expected_message(before, "value", fronts[0], ahead)
        received = self._channel.exchange(message, None, lambda: due)
        if due is None or received is not due.message:
            self._check_message(received, "state", "value")
        return self._judge_reported_state(broker, op, fronts, received["value"])

    def _judge_reply_state(self, broker: str, op: str, reply: Message) -> CallMismatch | None:
        """Check the state in a reply, which must have one exactly if the frontend is open."""
        fronts = self.possible_frontends(broker)
        if ("state" in reply) != bool(fronts):
            which = "missing" if fronts else "unknown: nothing was opened"
            raise MalformedError(f"reply: state is {which}")
        return self._judge_reported_state(broker, op, fronts, reply["state"]) if fronts else None

    def _judge_reported_state(
        self, broker: str, op: str, fronts: tuple[Frontend, ...], term: Term
    ) -> CallMismatch | None:
        """Keep the reference states that match the reported one; return a mismatch if none do."""
        if term is encode_state(fronts[0]):
            # The message was the very one that was due.
            self._narrow_states(broker, fronts[:1])
            return None
        fitting, observed = self._showing.matching_frontends(fronts, term)
        if fitting:
            self._narrow_states(broker, fitting)
            return None
        allowed = tuple(self._showing.visible_state(front) for front in fronts)
        places = mismatches.closest_differences(allowed, observed, "state")
        clause = mismatches.clause_of_state(op, places[0].path, self._outside.world.mode)
        return CallMismatch("fail/state", 0, broker, op, TEXT, clause, observed, allowed, places)

    def _narrow_states(self, broker: str, fronts: tuple[Frontend, ...]) -> None:
        """Narrow the states in which the frontend `broker` may be to those in `fronts`."""
        branches = self._branches[broker]
        if len(branches) > 1:
            kept = {id(front) for front in fronts}
            self._branches[broker] = tuple(each for each in branches if id(each.front) in kept)


@Memoized
def with_plane_repairs(begun: Backend, repairs: Repairs) -> Backend:
    """Return the simulated environment with these repairs applied to its control plane."""
    return replace(begun, repairs=repairs.of_plane)


def call_input(step: BrokerCall, operation: Operation, args: Arguments) -> CallInput:
    """Bundle what the reference needs to run a call: operation, arguments, faults and time."""
    return CallInput(operation, args, step.faults, step.now)


encoded: Memoized[dict[str, Term]] = Memoized(lambda operation, args: operation.encode(args))
"""Encodes the arguments of a call for the wire, with caching."""


def channel_mismatch(error: ChannelError | MalformedError, op: str = "") -> CallMismatch:
    """Return the mismatch for an adapter that exited or sent a malformed message."""
    outcome = error.outcome if isinstance(error, ChannelError) else "error/protocol"
    return CallMismatch(outcome, 0, "", op, str(error))


def storage_brokers(steps: Sequence[Step]) -> tuple[Broker, ...]:
    """Return the sorted names of the storage brokers that these steps give to frontends."""
    found: set[Broker] = set()
    for step in steps:
        if isinstance(step, Load):
            found.update(step.front.options.brokers)
        elif isinstance(step, BrokerCall) and step.op in {"open", "set_brokers"}:
            found.update(step.args["brokers"])
    return tuple(sorted(found))
