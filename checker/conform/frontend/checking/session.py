"""Plays steps against an adapter, simulates its environment and checks every message.

The specification leaves choices, and a reply does not always show which one a frontend has made. So
the session keeps all *possible states* of each frontend. For a call, it runs the reference from
each of them in each allowed way, and keeps the results that match the adapter's messages. If none
is left, that is a mismatch.

For example, a call may leave the next offset at 5 or at 7, and replies `ok` either way. Both states
are kept, until the next produce reserves offset 7 and so rules out the first.

After a change that the user has accepted, the reference takes over the state that the frontend
shows. So the later calls are compared like any others.

An adapter with its own hash is an *oracle*, which the reference asks for positions and rankings.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import compress
from typing import NamedTuple, cast

from malachi_model.checker.calls.environment import Backend, Effect
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.calls.operations import wrap_operation
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.checking import mismatches
from malachi_model.checker.conform.frontend.checking.behaviours import (
    UNLEARNED,
    Behaviour,
    CallInput,
    PossibleState,
    allowed_behaviours,
    consistent_behaviours,
    planned_ranges,
    predict_once,
)
from malachi_model.checker.conform.frontend.checking.journals import Journal, JournalPast
from malachi_model.checker.conform.frontend.checking.logged_views import command_log
from malachi_model.checker.conform.frontend.checking.mismatches import (
    Accepts,
    CallMismatch,
    Change,
    fingerprint_of,
)
from malachi_model.checker.conform.frontend.checking.oracles import (
    OracleAnswers,
    Oracles,
    UnaskedError,
)
from malachi_model.checker.conform.frontend.checking.orders import calls_by_range, reordered_calls
from malachi_model.checker.conform.frontend.checking.pages import next_page_args
from malachi_model.checker.conform.frontend.checking.refreshes import Refresh
from malachi_model.checker.conform.frontend.checking.state_comparison import StateComparison
from malachi_model.checker.conform.frontend.checking.steps import (
    EPOCH,
    BrokerCall,
    Fork,
    Load,
    RunEnvironment,
    StateCheck,
    Step,
)
from malachi_model.checker.conform.frontend.checking.turns import CallChecker, check_message_id
from malachi_model.checker.conform.frontend.checking.variants import (
    COUNTS_MOVES,
    DOCUMENTED,
    HORIZON,
    DeclaredProtocol,
    without_each_bug,
)
from malachi_model.checker.conform.frontend.checking.violations import with_specific_spec_rule
from malachi_model.checker.conform.transport import messages
from malachi_model.checker.conform.transport.channel import Channel, ChannelError
from malachi_model.checker.conform.transport.messages import Level, Limits, Message, Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import OutOfDateError
from malachi_model.checker.conform.transport.reported_state import State
from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.json_codecs.wire_codecs import Memoized
from malachi_model.checker.support.differences import differences
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.vocabulary import Broker, RangeId

TEXT = "shows a state that is not allowed"


def greet(channel: Channel, limits: Limits) -> Welcome:
    """Send `hello` and return the adapter's `Welcome`. Raises ChannelError, OutOfDateError."""
    received = channel.exchange(messages.hello_message(limits))
    try:
        welcome = messages.read_welcome(received)
    except MalformedError as error:
        raise ChannelError("error/protocol", f"sent a wrong welcome: {error}") from None
    if welcome.out_of_date:
        raise OutOfDateError(messages.out_of_date_reason(welcome.out_of_date))
    return welcome


class Ending(NamedTuple):
    """A call that has ended."""

    step: BrokerCall
    call: CallInput
    before: PossibleState
    checker: CallChecker
    after: tuple[PossibleState, ...]
    """The states in which the reference ends it, after the same messages as far as it can."""
    received: Message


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
        protocol: DeclaredProtocol = DOCUMENTED,
        accepts: Accepts | None = None,
    ) -> None:
        self._protocol = protocol
        self._accepts = accepts
        self._channel = channel
        self._welcome = welcome
        self._level = level
        backend = with_plane_repairs(begun, protocol) if protocol.of_plane else begun
        self._environment = RunEnvironment(backend)
        self._sends_views_as_logs = welcome.capabilities.view == "log"
        self._replies_have_state = level == "L3" and welcome.capabilities.show
        """Whether each reply includes the frontend's state, so that no snapshot is needed."""
        self._possible_states: dict[str, tuple[PossibleState, ...]] = {}
        """The states in which each frontend may be."""
        self._planned: dict[str, frozenset[RangeId]] = {}
        """For each frontend, the ranges whose next offset it knows only from `produce_plan`."""
        self._follows_refreshes = bool(protocol.today) and "no-replay" in protocol.repairs
        self._refreshes: defaultdict[str, Refresh] = defaultdict(Refresh)
        self._journal_pasts: dict[str, JournalPast | None] = {}
        """None for a frontend that was loaded with its journal."""
        self._usual_reply: object = None
        """The reference's own reply to the latest call."""
        self._oracle_answers = {} if knowledge is None else knowledge
        self._comparison = StateComparison(
            welcome.capabilities,
            hides_moves=bool(protocol.today) and COUNTS_MOVES in protocol.repairs,
        )
        self._message_id = 0
        self._replies: dict[int, object] = {}
        self._step_index = 0
        self.calls = 0
        self.changes: list[Change] = []
        """The calls that have differed in an accepted way."""
        self.ran = frozenset[str]()
        self.other_choices: set[str] = set()
        """The calls in which the frontend's reply or requests were not the reference's."""
        self.bugs_met: set[str] = set()
        """The open bugs whose wrong reply or state was accepted."""

    def run(self, steps: Sequence[Step]) -> CallMismatch | None:
        """Play steps from an empty state; return the first mismatch, or None."""
        universe = storage_brokers(steps)
        if universe not in self._oracle_answers:
            self._oracle_answers[universe] = Oracles(self._welcome.capabilities, universe)
        self._oracles = self._oracle_answers[universe]
        self._oracles.begin_run()
        if (mismatch := self.reset()) is not None:
            return mismatch
        for index, step in enumerate(steps):
            self._step_index = index
            try:
                mismatch = self._play_step(step)
            except (ChannelError, MalformedError) as error:
                mismatch = channel_mismatch(error, step.op if isinstance(step, BrokerCall) else "")
            if mismatch is not None:
                return replace(mismatch, step=index, replies=self._replies)
        mismatch = self.reset()
        return None if mismatch is None else replace(mismatch, step=len(steps))

    def possible_frontends(self, broker: str) -> tuple[Frontend, ...]:
        """Return the states that a tested frontend may be in, judging by its behaviour so far."""
        return tuple(each.front for each in self._possible_states.get(broker, ()))

    def reset(self) -> CallMismatch | None:
        """Reset the adapter, and note what `ran`. Return a mismatch unless it answers `ready`."""
        try:
            message = messages.reset_message(self._next_id())
            if self.calls and self._welcome.capabilities.exports:
                received = self._channel.exchange({**message, "show": True})
                self._check_message(received, "ready", "ran")
                self.ran = messages.NAMES.decode(received["ran"], "ran")
            else:
                self._check_message(self._channel.exchange(message), "ready")
        except (ChannelError, MalformedError) as error:
            return channel_mismatch(error)
        return None

    def _next_id(self) -> int:
        self._message_id += 1
        return self._message_id

    def _check_message(self, received: Message, kind: str, *names: str) -> None:
        """Raise MalformedError unless a message answers the last one, with this type and fields."""
        if messages.type_of(received) != kind:
            raise MalformedError(f"said {messages.type_of(received)[:60]} instead of {kind}")
        messages.check_fields(received, "id", *names)
        check_message_id(received, self._message_id)

    def _play_step(self, step: Step) -> CallMismatch | None:
        match step:
            case BrokerCall(op="seed_counter") if HORIZON in self._protocol.repairs:
                # With this repair, a server recovers only a majority's end, which is the mark too.
                return self._play_call(replace(step, op="seed_range_state"))
            case BrokerCall():
                return self._play_call(step) or self._finish_page(step)
            case Load():
                return self._play_load(step)
            case Fork():
                return self._play_fork(step)
            case StateCheck():
                return self._judge_state(step.broker, "")
            case OuterEvent():
                self._environment.apply_event(step)
                return None

    def _play_load(self, step: Load) -> CallMismatch | None:
        """Load a state into a frontend, and check that the frontend then reports this state."""
        hashing = self._oracles.blank.options
        options = replace(
            step.front.options, position_fun=hashing.position_fun, rank_fun=hashing.rank_fun
        )
        frontend = replace(step.front, options=options)
        log = command_log(frontend.view) if self._sends_views_as_logs else None
        message = messages.load_message(self._next_id(), step.broker, frontend, log)
        self._check_message(self._channel.exchange(message), "ready")
        self._possible_states[step.broker] = (PossibleState(frontend),)
        self._refreshes[step.broker] = Refresh()
        self._journal_pasts[step.broker] = None if frontend.journal else JournalPast()
        return self._judge_state(step.broker, "load")

    def _play_fork(self, step: Fork) -> CallMismatch | None:
        """Copy a frontend under a new name, unless the source's state is unknown."""
        if step.source in self._possible_states:
            message = messages.fork_message(self._next_id(), step.broker, step.source)
            self._check_message(self._channel.exchange(message), "ready")
            self._possible_states[step.broker] = self._possible_states[step.source]
            self._refreshes[step.broker] = self._refreshes[step.source]
            self._journal_pasts[step.broker] = self._journal_pasts.get(step.source)
            self._planned[step.broker] = self._planned.get(step.source, frozenset())
        return None

    def _finish_page(self, step: BrokerCall) -> CallMismatch | None:
        """After a short page, read on as a client would, up to the end of the reference's page.

        A frontend that is stuck at a gap returns a correct prefix. Only its next page is wrong.
        """
        full = self._usual_reply
        while args := next_page_args(step.args, self._replies.get(self._step_index), full):
            if self.changes and self.changes[-1].mismatch.step == self._step_index:
                break  # the pages of another design need not lead there
            if mismatch := self._play_call(replace(step, args=args, faults=())):
                start = args["offset"] if "offset" in args else tuple(args["cursor"])
                return replace(mismatch, text=f"{mismatch.text}, in its next page, from {start}")
        return None

    def _play_call(self, step: BrokerCall) -> CallMismatch | None:
        """Make and check one call, unless the frontend's state is unknown; return any mismatch."""
        operation = self._comparison.mask_operation(WIRE_OPERATIONS[step.op])
        is_open = step.op == "open"
        states = (
            (self._unopened(step.broker),) if is_open else self._possible_states.get(step.broker)
        )
        if states is None:
            # Shrinking may have taken the call that opens it, or nobody knows its state any more.
            return None
        adapter_args, reference_args = self._environment.resolve_arguments(
            step.args, is_logged=self._sends_views_as_logs
        )
        call = CallInput(operation, reference_args, step.faults, step.now)
        checker = self._new_call_checker(call, states, step.broker)
        args = operation.encode(adapter_args)
        message = messages.call_message(
            self._message_id, step.broker, step.op, args, step.now, show=self._replies_have_state
        )
        received = self._channel.exchange(message, checker.answer_request)
        # A page with other records than the predicted ones needs the hashes of their keys.
        with self._oracles.asking(self._call_oracle):
            ended = checker.finish_call(received)
        self.calls += 1
        if self._follows_refreshes:
            refresh = self._refreshes[step.broker]
            self._refreshes[step.broker] = refresh.after(step.op, states[0].front, checker.accepted)
        self._usual_reply = checker.usual.reply
        if checker.has_made_other_choices():
            self.other_choices.add(step.op)
        self._note_open_bugs(call, states[0], checker)
        self._environment.backend = checker.backend
        if checker.replies:
            self._replies[self._step_index] = checker.replies[0]
        if (past := self._journal_pasts.get(step.broker)) is not None:
            before, ours = states[0].front, checker.usual.front
            self._journal_pasts[step.broker] = past.after(before, ours, checker.accepted)
        ending = Ending(step, call, states[0], checker, ended, received)
        mismatch = self._judge_messages(ending) or self._judge_state_after(ending)
        if step.op in {"open", "take_journal"}:
            self._journal_pasts[step.broker] = JournalPast()
        return mismatch and self._unless_accepted(mismatch, ending)

    def _judge_messages(self, ending: Ending) -> CallMismatch | None:
        mismatch, broker = ending.checker.mismatch, ending.step.broker
        if mismatch is None:
            return None
        before, args = ending.before.front, ending.call.args
        if (mismatch.op, mismatch.outcome) == ("take_journal", "fail/reply") and any(
            self._are_journals_alike(broker, before, ours, mismatch.observed)
            for ours in mismatch.allowed
        ):
            return None
        return with_specific_spec_rule(replace(mismatch, broker=broker), before, args)

    def _judge_state_after(self, ending: Ending) -> CallMismatch | None:
        """Keep the states in which an allowed call may end, and check the one that is shown."""
        step, call, (before, _), checker, ended, received = ending
        if not ended:
            # The call had invalid arguments, after which the frontend's state is unspecified.
            self._possible_states.pop(step.broker, None)
            return None
        # Track the offsets that no store has confirmed, for `_unknown_end_behaviours`.
        planned = self._planned.get(step.broker, frozenset())
        if planned or step.op == "produce_plan":
            self._planned[step.broker] = planned_ranges(
                step.op, call.args, before, ended[0].front, planned
            )
        is_open_refused = step.op == "open" and ended[0].front is self._oracles.blank
        if not is_open_refused:
            self._possible_states[step.broker] = ended
        if self._replies_have_state and received["type"] == "reply":
            mismatch = self._judge_reply_state(step.broker, step.op, received)
        else:
            mismatch = None if is_open_refused else self._judge_state(step.broker, step.op)
        return mismatch and with_specific_spec_rule(mismatch, before, call.args, *checker.replies)

    def _unless_accepted(self, mismatch: CallMismatch, ending: Ending) -> CallMismatch | None:
        """Go on after an accepted change, from the state that the frontend shows."""
        step, _, before, checker, ended, _ = ending
        if self._accepts is None or mismatch.outcome not in mismatches.DIFFERENCES:
            return mismatch
        # After another reply to `open`, there may be no frontend to ask or to call.
        is_open = step.op != "open" or mismatch.outcome == "fail/state"
        shown = self._shown_state(mismatch, ending) if is_open and self._level == "L3" else None
        written = differences(self._comparison.visible_state(before.front), shown) if shown else ()
        requests = checker.requests if self._level >= "L2" else ()
        fingerprint = fingerprint_of(step, requests, checker.replies, written)
        change = Change(replace(mismatch, step=self._step_index), fingerprint)
        if not self._accepts(change):
            return mismatch
        self.changes.append(change)
        # What no adapter shows is either as our call leaves it, or as it was.
        states = ended if step.op == "open" else tuple(dict.fromkeys((*ended, before)))
        if shown is not None:
            visible = self._comparison.visible_state
            closest = min(states, key=lambda it: len(differences(visible(it.front), shown)))
            states = (closest._replace(front=self._comparison.with_state(closest.front, shown)),)
        self._possible_states[step.broker] = states
        if not is_open:
            del self._possible_states[step.broker]
        return None

    def _shown_state(self, mismatch: CallMismatch, ending: Ending) -> State:
        """Return the state of a frontend after a call that differs. Raises MalformedError."""
        if isinstance(mismatch.observed, State):
            return mismatch.observed
        if self._replies_have_state and "state" in ending.received:
            return self._comparison.decode_state(ending.received["state"])
        return self._comparison.decode_state(self._snapshot(ending.step.broker))

    def _are_journals_alike(
        self, broker: str, front: Frontend, ours: object, theirs: object
    ) -> bool:
        past, backend = self._journal_pasts.get(broker), self._environment.backend
        # With `no-replay` a refresh uses the journal in another way, which `Refresh` follows.
        if past is None or "no-replay" in self._protocol.repairs:
            return False

        def replay(view: View, journal: Journal) -> View:
            call = CallInput(WIRE_OPERATIONS["replay_journal"], {"commands": journal}, (), EPOCH)
            state = PossibleState(replace(front, view=view))
            return next(
                allowed_behaviours(call, state, backend, predict_once, self._protocol)
            ).front.view

        are_on = isinstance(ours, tuple) and isinstance(theirs, tuple)
        return are_on and past.are_alike(
            cast("Journal", ours), cast("Journal", theirs), front.view, replay
        )

    def _note_open_bugs(self, call: CallInput, before: PossibleState, checker: CallChecker) -> None:
        """Note each open bug without which a finished call would have ended otherwise."""
        usual, backend = checker.usual, self._environment.backend
        if not self._protocol.today or usual.reply not in checker.replies:
            return
        for bug, fixed in without_each_bug(call.operation.name, self._protocol).items():
            with suppress(UnaskedError):
                right = next(allowed_behaviours(call, before, backend, predict_once, fixed))
                if (right.reply, right.front) != (usual.reply, usual.front):
                    self.bugs_met.add(bug)

    def _unopened(self, broker: str) -> PossibleState:
        """Return the state of a frontend before `open`. A restart does not change its choices."""
        made = [each.choices for each in self._possible_states.get(broker, ())] or [frozenset()]
        return PossibleState(self._oracles.blank, choices=frozenset.intersection(*made))

    def _new_call_checker(
        self, call: CallInput, states: tuple[PossibleState, ...], broker: str
    ) -> CallChecker:
        """Return an object that checks one call's messages against what the reference allows.

        The adapter is first asked for the key positions and broker rankings that the reference
        needs.
        """
        backend, protocol = self._environment.backend, self._protocol
        with self._oracles.asking(self._call_oracle):
            behaviours: list[Behaviour] = []
            predict = self._oracles.predict
            for state in states:
                allowed = allowed_behaviours(call, state, backend, predict, protocol)
                behaviours += consistent_behaviours(allowed, call, state, backend, predict)
            if self._follows_refreshes:
                behaviours = self._keeping_newer_topics(behaviours, call, states, broker)
            if call.operation.name == UNLEARNED.name and not protocol.today:
                behaviours += self._unknown_end_behaviours(call, states, broker)
            if self._welcome.capabilities.placement == "oracle":
                for state in states:
                    self._ask_for_all_rankings(call, state.front)
        return CallChecker(
            call,
            behaviours,
            partial(self._reordered_behaviours, call, states),
            backend,
            self._level,
            self._next_id(),
            self._sends_views_as_logs,
            self._replies_have_state,
            protocol,
            goes_on=self._accepts is not None,
        )

    def _keeping_newer_topics(
        self, usual: list[Behaviour], call: CallInput, states: Sequence[PossibleState], broker: str
    ) -> list[Behaviour]:
        """Add the ways in which a refresh may keep a topic, and remove those that lose one."""
        op, refresh = call.operation.name, self._refreshes[broker]
        backend, protocol = self._environment.backend, self._protocol
        found = list(usual)
        for state in states:
            for keep in refresh.ways_to_keep(op, call.args, state.front):
                wrappers = (*protocol.forms_of(op, protocol.repairs)[0], keep)
                keeping = call._replace(operation=wrap_operation(call.operation, wrappers))
                found.append(predict_once(keeping, state.front, backend))
        return [one for one in found if not refresh.loses_topic(op, call.args, one.front, backend)]

    def _ask_for_all_rankings(self, call: CallInput, frontend: Frontend) -> None:
        """Ask for the rankings that a produce needs in any order, while the adapter is idle."""
        backend, parts = self._environment.backend, calls_by_range(call, frontend)
        if len(parts) <= 1:
            return
        # A range has its turn before or after another one's command has brought a new view.
        for view in (frontend.view, backend.authority):
            state = PossibleState(replace(frontend, view=view))
            for alone in parts.values():
                list(allowed_behaviours(alone, state, backend, predict_once, self._protocol))

    def _reordered_behaviours(
        self,
        call: CallInput,
        states: tuple[PossibleState, ...],
        requests: Sequence[Effect],
        reply: object,
    ) -> Iterator[Behaviour]:
        backend = self._environment.backend
        for state in states:
            for ordered in reordered_calls(call, state.front, backend, requests, reply):
                allowed = allowed_behaviours(ordered, state, backend, predict_once, self._protocol)
                with suppress(UnaskedError):
                    yield from (each._replace(choices=state.choices) for each in allowed)

    def _unknown_end_behaviours(
        self, call: CallInput, states: tuple[PossibleState, ...], broker: str
    ) -> list[Behaviour]:
        """Return the extra behaviours that a frontend may show in `seed_unrecovered_range`.

        If the frontend knows the range's next offset only from `produce_plan`, and no store has
        confirmed it, the frontend may treat the range's end as unknown.
        """
        if call.args["range"] not in self._planned.get(broker, ()):
            return []
        other = call._replace(operation=UNLEARNED)
        backend = self._environment.backend
        return [
            self._oracles.predict(other, each.front, backend)._replace(choices=each.choices)
            for each in states
            if call.args["range"] in each.front.offsets
        ]

    def _call_oracle(self, oracle: str, args: dict[str, Term]) -> Term:
        """Make one of the calls that reveal the adapter's hashing, and return its reply."""
        received = self._channel.exchange(
            messages.call_message(self._next_id(), "", oracle, args, 0)
        )
        self._check_message(received, "reply", "value")
        return received["value"]

    def _snapshot(self, broker: str) -> Term:
        received = self._channel.exchange(messages.snapshot_message(self._next_id(), broker))
        self._check_message(received, "state", "value")
        return received["value"]

    def _judge_state(self, broker: str, op: str) -> CallMismatch | None:
        """At level L3, request a frontend's state and return a mismatch if it is wrong."""
        if self._level != "L3" or not self.possible_frontends(broker):
            return None
        return self._judge_reported_state(broker, op, self._snapshot(broker))

    def _judge_reply_state(self, broker: str, op: str, reply: Message) -> CallMismatch | None:
        """Check the state in a reply, which must have one exactly if the frontend is open."""
        frontends = self.possible_frontends(broker)
        if ("state" in reply) != bool(frontends):
            which = "missing" if frontends else "unknown: nothing was opened"
            raise MalformedError(f"reply: state is {which}")
        return self._judge_reported_state(broker, op, reply["state"]) if frontends else None

    def _judge_reported_state(self, broker: str, op: str, term: Term) -> CallMismatch | None:
        """Keep the reference states that match the reported one; return a mismatch if none do."""
        states = self._possible_states[broker]
        observed = self._comparison.decode_state(term)
        allowed = tuple(self._comparison.visible_state(state.front) for state in states)
        if fitting := tuple(compress(states, (visible == observed for visible in allowed))):
            self._possible_states[broker] = fitting
            return None
        for state, ours in zip(states, allowed, strict=True):
            if replace(ours, journal=observed.journal) == observed and self._are_journals_alike(
                broker, state.front, ours.journal, observed.journal
            ):
                front = replace(state.front, journal=observed.journal)
                self._possible_states[broker] = (state._replace(front=front),)
                return None
        places = mismatches.closest_differences(allowed, observed, "state")
        rule_id = mismatches.rule_id_of_state(op, places[0].path, self._environment.backend.mode)
        return CallMismatch("fail/state", 0, broker, op, TEXT, rule_id, observed, allowed, places)


@Memoized
def with_plane_repairs(backend: Backend, protocol: DeclaredProtocol) -> Backend:
    """Return the simulated environment with these repairs applied to its control plane."""
    return replace(backend, repairs=protocol.of_plane)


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
