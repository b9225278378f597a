"""The implementations that can run a cluster's frontends: in this process, or via an adapter.

Each is a `Member` of the simulated cluster. An *adapter* is the user's program that passes our
calls on to their frontend. During a call it sends us the frontend's commands, appends and reads,
and the simulation answers them. At level L3 it also reports the frontend's state.
"""

from collections.abc import Collection, Mapping
from functools import cache, partial
from typing import Any, NamedTuple, Protocol

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.calls.environment import (
    CommandAnswer,
    Environment,
    Installed,
)
from malachi_model.checker.calls.operations import OPERATIONS, operations_of
from malachi_model.checker.calls.wire_values import LoggedView
from malachi_model.checker.conform.frontend.checking.oracles import ask_position, ask_ranking
from malachi_model.checker.conform.frontend.checking.state_comparison import StateComparison
from malachi_model.checker.conform.frontend.checking.turns import check_message_id
from malachi_model.checker.conform.frontend.checking.variants import (
    VISIBLE,
    DeclaredProtocol,
    with_repairs,
)
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.stand_ins.defective import FaultyBroker
from malachi_model.checker.conform.transport import messages
from malachi_model.checker.conform.transport.channel import ChannelError
from malachi_model.checker.conform.transport.messages import Capabilities, Message
from malachi_model.checker.conform.transport.reported_state import BLANK, PARTS, State
from malachi_model.checker.json_codecs.terms import MalformedError, Term, field
from malachi_model.checker.rules.rules import RAFT
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.variants import add_repairs
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker

BROKERS = tuple(Broker(f"b{number}") for number in range(1, 5))


class Crashed(NamedTuple):
    """The reply that represents a call which raised an exception."""

    text: str


class CallOutput(NamedTuple):
    """The result of a call on an implementation: the reply, and the state that it reports."""

    reply: Any
    front: Frontend | None
    """The frontend after the call, if the implementation shows all of its state."""
    state: State | None = None
    """The parts of the frontend's state that an adapter reports."""


class Member(Protocol):
    """An implementation of a frontend. One implementation may serve several frontends."""

    name: str
    ops: Collection[str]
    """The calls that the implementation supports."""
    own: Collection[str]
    """The calls for which the implementation has its own code, instead of the reference's."""
    comparison: StateComparison
    blank: Frontend
    """An empty frontend that hashes keys and places replicas as the implementation does."""
    takes_logs: bool
    is_local: bool
    """Whether the implementation runs in this process, directly on the `Frontend` it is given."""
    repairs: DeclaredProtocol
    """The protocol that this implementation has to follow."""

    def begin(self) -> None:
        """Reset the implementation for a new run."""

    def call(
        self,
        node: str,
        op: str,
        front: Frontend,
        args: Arguments,
        effects: Environment,
        log: LoggedView | None,
    ) -> CallOutput:
        """Make a call on one frontend of this implementation.

        If an argument is a view, `log` may hold the commands that build that view.
        """


class LocalMember:
    """An implementation in this process: the reference, or a copy of it with one defect."""

    def __init__(self, faulty: FaultyBroker | None = None, repairs: Collection[str] = ()) -> None:
        plain = operations_of(add_repairs(RAFT, repairs))
        self._faulty, self._repair_names = faulty, repairs
        self._operations = plain if faulty is None else with_repairs(faulty.operations(), repairs)
        self.repairs = DeclaredProtocol(None, VISIBLE.intersection(repairs), has_any_trial_fix=True)
        self.name = "reference" if faulty is None else faulty.name
        self.ops: Collection[str] = OPERATIONS
        self.own: Collection[str] = () if faulty is None else faulty.calls
        self.comparison = StateComparison(Capabilities(clock="injected"))
        self.blank = BLANK
        self.takes_logs, self.is_local = False, True

    def begin(self) -> None:
        """Do nothing: there is no state to reset, because the simulated cluster holds it."""

    def call(
        self,
        node: str,
        op: str,
        front: Frontend,
        args: Arguments,
        effects: Environment,
        log: LoggedView | None,
    ) -> CallOutput:
        """Run the call's function. If a defective frontend raises, the reply is `Crashed`."""
        del node, log
        try:
            front, reply = self._operations[op].run(front, args, effects)
        except Exception as error:
            if not self.own:
                raise
            reply = Crashed(f"{type(error).__name__}: {error}")
        return CallOutput(reply, front)


class AdapterMember:
    """An implementation that is reached through an adapter, as in the conformance tests.

    Its methods raise ChannelError if the adapter breaks the protocol or goes away.
    """

    def __init__(self, bench: Bench, repairs: Collection[str] = ()) -> None:
        welcome = bench.welcome()
        self.repairs = DeclaredProtocol(None, VISIBLE.intersection(repairs), has_any_trial_fix=True)
        self._bench, self._message_id = bench, 0
        self._capabilities, self._reports_state = welcome.capabilities, welcome.level == "L3"
        self.name = welcome.implementation
        self.ops: Collection[str] = welcome.ops
        self.own: Collection[str] = OPERATIONS
        self.comparison = StateComparison(self._capabilities)
        self.takes_logs, self.is_local = self._capabilities.view == "log", False
        # With `oracle`, the implementation has its own hash functions, and we ask it for results.
        hashing: dict[str, Any] = {}
        if self._capabilities.position == "oracle":
            hashing["position_fun"] = cache(partial(ask_position, self._ask_hashing))
        if self._capabilities.placement == "oracle":
            ranking = cache(partial(ask_ranking, self._ask_hashing, brokers=BROKERS))
            hashing["rank_fun"] = lambda segment_id, broker: -ranking(segment_id).index(broker)
        self.blank = replace(BLANK, options=replace(BLANK.options, **hashing)) if hashing else BLANK

    def begin(self) -> None:
        """Reset the implementation for a new run."""
        self._exchange(messages.reset_message(0), {"ready"})

    def call(
        self,
        node: str,
        op: str,
        front: Frontend,
        args: Arguments,
        effects: Environment,
        log: LoggedView | None,
    ) -> CallOutput:
        """Send a call to the adapter, serve its requests, and read its reply and its state."""
        del front
        operation, show = OPERATIONS[op], self._reports_state and self._capabilities.show
        encoded_args = operation.encode(args if log is None else {**args, "view": log})
        call = messages.call_message(0, node, op, encoded_args, effects.now or 0, show=show)
        response = self._exchange(call, {"reply", "crash"}, effects)
        if response["type"] == "crash":
            said = f"{response.get('kind')}: {response.get('message')}"
            return CallOutput(Crashed(" ".join(said.split())[:200]), None)
        try:
            reply = operation.settle(operation.reply.decode(field(response, "value", op), "reply"))
            if not self._reports_state:
                return CallOutput(reply, None)
            if not show:
                response = self._exchange(messages.snapshot_message(0, node), {"state"})
            state = self.comparison.decode_state(field(response, "state" if show else "value", op))
        except MalformedError as error:
            raise ChannelError("error/protocol", f"sent a wrong message: {error}") from None
        # If the adapter hides a field that matters, no whole `Frontend` can be built.
        if self._capabilities.opaque - {"opened_at"}:
            return CallOutput(reply, None, state)
        view = replace(BLANK.view, vnodes=Map({vnodes.DEFAULT_VNODE: state.view}))
        parts = {name: getattr(state, name) for name in PARTS}
        parts["view"] = view
        return CallOutput(reply, replace(self.blank, **parts), state)

    def _exchange(
        self, message: Message, due: Collection[str], effects: Environment | None = None
    ) -> Message:
        """Send a message, serve the adapter's requests, and return its reply of a type in `due`."""
        self._message_id += 1
        answer = None if effects is None else lambda asked: self._answer(effects, asked)
        try:
            response = self._bench.channel().exchange(message | {"id": self._message_id}, answer)
            check_message_id({"id": response.get("id")}, self._message_id)
            kind = messages.type_of(response)
        except MalformedError as error:
            raise ChannelError("error/protocol", f"sent a wrong message: {error}") from None
        if kind not in due:
            raise ChannelError("error/protocol", f"said {kind[:60]} where {max(due)} is expected")
        return response

    def _answer(self, effects: Environment, message: Message) -> Message:
        """Execute a request of the adapter, and return the message that answers it."""
        if messages.is_fetch(message):
            return messages.answer_fetch(message, effects.backend, is_logged=self.takes_logs)
        kind, effect = messages.read_effect(message)
        if isinstance(effect, environment.PolicyEffect):
            answer: object = effects.policy(effect.name)
        else:
            answer = effects.carry_out(kind, effect, BLANK.view).answer
        if (
            self.takes_logs
            and isinstance(answer, CommandAnswer)
            and isinstance(answer.view, Installed)
        ):
            answer = CommandAnswer(answer.reply, Installed(effects.backend.as_log))
        return messages.answer_message(message["id"], environment.ANSWERS[kind].encode(answer))

    def _ask_hashing(self, name: str, args: Mapping[str, Term]) -> Term:
        """Call the adapter's `position` or `rank` function, and return the reply's value."""
        return self._exchange(messages.call_message(0, "", name, dict(args), 0), {"reply"}).get(
            "value"
        )
