"""Checks one call, message by message, against every behaviour that is allowed for it.

A `Behaviour` is one allowed course of the call: its effects with their answers (`exchanges`), its
reply, and the frontend's new state. Each message of the adapter rules out the behaviours that would
have sent another.

For example, a produce may append to range 1 and then to range 2, or the other way round. If the
adapter begins with range 2, only the second behaviour is left. If it then replies without another
append, none is left, and that is a mismatch.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import Kind
from malachi_model.checker.calls.environment import Answer, CommandAnswer, Effect, Installed
from malachi_model.checker.calls.wire_values import INVALID_ARGUMENT, as_transmitted
from malachi_model.checker.conform.frontend.checking import mismatches
from malachi_model.checker.conform.frontend.checking.behaviours import (
    Behaviour,
    CallInput,
    PossibleState,
)
from malachi_model.checker.conform.frontend.checking.logged_views import command_log
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch, Outcome
from malachi_model.checker.conform.frontend.checking.pages import (
    ReplayingStores,
    SeenPage,
    StoreRead,
    allowed_pages,
    is_read_allowed,
)
from malachi_model.checker.conform.frontend.checking.variants import DeclaredProtocol
from malachi_model.checker.conform.transport import messages
from malachi_model.checker.conform.transport.channel import ChannelError
from malachi_model.checker.conform.transport.messages import answer_message
from malachi_model.checker.json_codecs.terms import MalformedError, describe, text
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.commands import Command
from malachi_model.spec.freedoms import LISTS, READS, is_documented
from malachi_model.spec.replies import Created, Failed, Ok, ReadReply

Reorder = Callable[[Sequence[Effect], object], Iterator[Behaviour]]
"""A function that yields a call's behaviours in the order of some requests, and a reply or None."""
OVER = Failed("the run is over")
"""The error with which every request of the adapter is answered after the first mismatch."""


class CallChecker:
    """Checks the messages of one call as they arrive from the adapter.

    It keeps those allowed behaviours of the call that match all messages so far.
    """

    def __init__(
        self,
        asked: CallInput,
        behaviours: list[Behaviour],
        reorder: Reorder,
        backend: environment.Backend,
        level: messages.Level,
        number: int,
        is_logged: bool,
        is_shown: bool,
        protocol: DeclaredProtocol,
        *,
        goes_on: bool = False,
    ) -> None:
        self._protocol = protocol
        self._goes_on = goes_on
        """Whether a call that differs is played to its end, since the user may accept that."""
        self._call = asked
        self.backend = backend
        self._level = level
        self._call_id = number
        self._is_logged = is_logged
        self._is_shown = is_shown
        """Whether the reply may include a state, which the session checks."""
        self._candidates = behaviours
        """The allowed behaviours that match all messages so far."""
        self._before_read = {id(each.front): each for each in behaviours}.values()
        """In a read, one behaviour for each possible state. Its requests rule none of them out."""
        self.usual = behaviours[0]
        """What a frontend does if it makes the reference's choices."""
        self._has_own_order = False
        """Whether the reply is a list in another order than the reference's."""
        self._reorder = reorder
        self.requests: list[Effect] = []
        self._faults = environment.FaultSchedule(asked.faults)
        self._accepts_any_request = False
        """Whether the adapter's commands, appends and reads are answered without a check.

        They are not checked below the conformance level L2, or where the specification allows any.
        """
        self._store_reads: list[StoreRead] = []
        """The replies that stores gave to this call's reads."""
        self._has_valid_arguments = is_documented(asked.operation.name, asked.args)
        """Whether the arguments have their documented types; if not, any reply is allowed."""
        self.accepted = list[Command]()
        """The commands that were answered with success."""
        self.mismatch: CallMismatch | None = None
        self.replies: tuple[object, ...] = ()
        """A tuple of the frontend's decoded reply; empty after a crash or an earlier mismatch."""

    def _read_effect(self, message: messages.Message) -> tuple[Kind, Effect]:
        if messages.type_of(message) != "effect":
            reason = f"said {messages.type_of(message)[:60]} instead of an effect"
            raise ChannelError("error/protocol", reason)
        try:
            found = messages.read_effect(message)
        except MalformedError as error:
            raise ChannelError("error/protocol", str(error)) from None
        if message["call"] != self._call_id:
            reason = (
                f"an effect of call {describe(message['call'])} came during call {self._call_id}"
            )
            raise ChannelError("error/protocol", reason)
        return found

    def answer_request(self, message: messages.Message) -> messages.Message:
        """Check an adapter's request, such as a read, and answer it even if it is not allowed."""
        if messages.is_fetch(message):
            backend = self.backend
            is_replaced = any(fault.authority is not None for fault in self._call.faults)
            if is_replaced and self._is_logged and (log := command_log(backend.authority)):
                backend = environment.with_plane_history(backend, backend.authority, log.commands)
            return messages.answer_fetch(message, backend, is_logged=self._is_logged)
        kind, asked = self._read_effect(message)
        answer = self._with_logged_view(self._answer_to(kind, asked))
        is_accepted = isinstance(answer, CommandAnswer) and isinstance(answer.reply, Ok | Created)
        if is_accepted and isinstance(asked, environment.CommandEffect):
            self.accepted.append(asked.command)
        return answer_message(message["id"], environment.ANSWERS[kind].encode(answer))

    def _answer_to(self, kind: Kind, effect: Effect) -> Answer:
        """Check an adapter's request, drop behaviours that it rules out, and return its answer."""
        if isinstance(effect, environment.PolicyEffect):
            # A lookup changes nothing, so it is allowed at any time.
            return self.backend.policies.get(effect.name)
        if self.mismatch is not None and not self._goes_on:
            # The call has failed already. Errors lead the adapter to its end.
            return CommandAnswer(OVER, "keep") if kind == "command" else OVER
        if self._accepts_any_request or not self._accept_request(effect):
            return self._answer_unexpected(kind, effect)
        self.requests.append(effect)
        fault = self._faults.next_fault(kind, effect)
        index = len(self.requests) - 1
        exchange = self._candidates[0].exchanges[index]
        self._remember_read(effect, exchange.answer, fault)
        if len(self._candidates) > 1:
            # The adapter gets the first candidate's answer, which rules out those with another.
            answer = exchange.answer
            self._candidates = [
                each for each in self._candidates if each.exchanges[index].answer == answer
            ]
        self.backend = exchange.backend
        return exchange.answer

    def _answer_unexpected(self, kind: Kind, effect: Effect) -> Answer:
        """Answer a request that the adapter may not send now, and record a mismatch.

        No mismatch is recorded below level L2, or if the specification leaves this request open.
        """
        is_checked = self._level not in {"L0", "L1"} and self.mismatch is None
        if is_checked and not self._is_optional(effect):
            self._record_mismatch("fail/effect", effect, "asks for an effect that is not allowed")
            if not self._goes_on:
                return self._answer_to(kind, effect)
        self._accepts_any_request = True
        self.requests.append(effect)
        fault = self._faults.next_fault(kind, effect)
        view = self._candidates[0].front.view
        performed = environment.perform_request(self.backend, effect, fault, view, self._call.now)
        self.backend = performed.backend
        self._remember_read(effect, performed.answer, fault)
        return performed.answer

    def _is_optional(self, effect: Effect) -> bool:
        """Return whether the adapter may send this request although the reference does not.

        Extra reads of the range are allowed, and any request if the arguments have wrong types.
        """
        if not self._has_valid_arguments:
            return True
        op, args = self._call.operation.name, self._call.args
        if op not in READS.calls or not isinstance(effect, environment.ReadEffect):
            return False
        return any(
            is_read_allowed(each.front, op, args["range"], effect) for each in self._candidates
        )

    def _remember_read(
        self, effect: Effect, answer: Answer, fault: environment.Injected | None
    ) -> None:
        if isinstance(effect, environment.ReadEffect):
            assert isinstance(answer, ReadReply)
            self._store_reads.append(StoreRead(effect, answer, fault is None))

    def _accept_request(self, effect: Effect) -> bool:
        """Return whether the specification allows the adapter to send this request next.

        If so, drop the allowed behaviours that send something else.
        """
        if self._narrow(self._sending(effect)):
            return True
        self._allow_other_orders([*self.requests, effect])
        return self._narrow(self._sending(effect))

    def _sending(self, effect: Effect) -> list[Behaviour]:
        """Return the candidates whose next message is this request."""
        index = len(self.requests)
        return [each for each in self._candidates if predicted_message(each, index) == effect]

    def _narrow(self, matching: list[Behaviour]) -> bool:
        """Keep only these behaviours, unless there are none. Return whether there are any."""
        if matching:
            self._candidates = matching
        return bool(matching)

    def _allow_other_orders(self, requests: Sequence[Effect], reply: object = None) -> None:
        """Also allow the call to handle its ranges in the order that these messages show.

        Only orders that match the adapter's requests so far are added.
        """
        seen = len(self.requests)
        self._candidates += [
            each
            for each in self._reorder(requests, reply)
            if [behaviour.effect for behaviour in each.exchanges[:seen]] == self.requests
        ]

    def finish_call(self, message: messages.Message) -> tuple[PossibleState, ...]:
        """Check the message that ends the call, and return the frontend's possible states.

        If the message is not allowed, the mismatch is recorded in `mismatch`. No state is left if
        the specification guarantees nothing for this call.
        """
        self._check_last_message(message)
        states = tuple(PossibleState(state.front, state.choices) for state in self._candidates)
        if len(states) <= 1:
            # Mostly there is only one, and hashing a frontend takes longer than a call.
            return states
        # Merge the candidates that end in the same state. A choice binds the frontend only if all
        # of them have made it.
        by_frontend: dict[Frontend, PossibleState] = {}
        for state in states:
            same = by_frontend.get(state.front, state)
            by_frontend[state.front] = PossibleState(same.front, same.choices & state.choices)
        return tuple(by_frontend.values())

    def has_made_other_choices(self) -> bool:
        """Return whether a finished call differs from the reference's in its reply or requests."""
        if not self._has_valid_arguments or not self.replies:
            return False
        usual = [exchange.effect for exchange in self.usual.exchanges]
        return self._has_own_order or self.usual.reply not in self.replies or usual != self.requests

    def _check_last_message(self, message: messages.Message) -> None:
        kind = messages.type_of(message)
        if kind not in {"reply", "crash"}:
            raise MalformedError(f"said {kind[:60]} instead of a reply")
        names = ["value"] if kind == "reply" else ["kind", "message"]
        if kind == "reply" and self._is_shown and "state" in message:
            names.append("state")
        if kind == "reply" and messages.read_digest(message) is not None:
            names.append("digest")  # an adapter may send it unasked
        messages.check_fields(message, "id", *names)
        check_message_id(message, self._call_id)
        if self.mismatch is not None and not self._goes_on:
            return
        if kind == "crash":
            self._check_crash(message)
            return
        operation = self._call.operation
        observed = operation.reply.decode(message["value"], "reply")
        # In one process, a codec may return the very value that it encoded last.
        self.replies = (operation.settle(as_transmitted(observed)),)
        self._has_own_order = operation.name in LISTS.calls and observed not in self.replies
        if self.mismatch is None:
            self._check_reply(*self.replies)

    def _check_crash(self, message: messages.Message) -> None:
        """Record a mismatch for a crash, unless the crash is an allowed way to refuse.

        Some languages raise an exception for an invalid argument instead of returning an error.
        """
        kind, reason = text(message["kind"], "kind"), text(message["message"], "message")
        is_refusal = kind == "argument" and self._accept_reply(INVALID_ARGUMENT)
        if is_refusal or self._accept_invalid_input():
            return
        if kind == messages.UNTRANSLATED:
            self._record_mismatch("inconclusive", None, messages.out_of_date_reason(reason))
        else:
            said = f"crashed ({kind[:60]}): {reason[:200]}"
            self._record_mismatch("fail/crash", None, said, crash_kind=kind)

    def _check_reply(self, observed: object) -> None:
        """Record a mismatch unless this reply is allowed after the call's earlier messages."""
        if self._accept_reply(observed):
            return
        # The alternatives that cost more to compute are tried only now.
        self._allow_other_orders(self.requests, observed)
        is_accepted = self._accept_reply(observed) or self._accept_read_reply(observed)
        if is_accepted or self._accept_invalid_input():
            return
        if self._may_reply_now():
            self._record_mismatch("fail/reply", observed, "answers what is not allowed")
        else:
            self._record_mismatch(
                "fail/effect", observed, "replies before it has made a required request"
            )

    def _accept_reply(self, observed: object) -> bool:
        """Return whether this reply is allowed now; if so, keep only the behaviours that match."""
        ignores_requests = self._checks_only_reply()
        same = (each for each in self._candidates if each.reply == observed)
        found = [
            each for each in same if ignores_requests or len(each.exchanges) == len(self.requests)
        ]
        return self._narrow(found)

    def _accept_read_reply(self, observed: object) -> bool:
        """Return whether a read's reply fits the stores' answers; False for any other call.

        If so, keep only the allowed behaviours that end in this reply.
        """
        if self._call.operation.name not in READS.calls:
            return False
        seen = SeenPage(getattr(observed, "records", ()), getattr(observed, "cursor", None))
        reads = self._store_reads
        stores = partial(ReplayingStores, self.backend, reads)

        def explains(frontend: Frontend) -> bool:
            pages = allowed_pages(self._call, frontend, self._protocol, seen, reads, stores)
            return any(page.reply == observed for page in pages)

        return self._narrow([state for state in self._before_read if explains(state.front)])

    def _accept_invalid_input(self) -> bool:
        """Accept any reply if an argument has an undocumented type; return whether one has.

        Unless the call is a query, the state of the frontend is unknown afterwards.
        """
        if self._has_valid_arguments:
            return False
        if not self._call.operation.is_query:
            self._candidates = []
        return True

    def _checks_only_reply(self) -> bool:
        """Return whether only the reply is checked, not the commands and reads before it."""
        is_reader = self._call.operation.name in READS.calls
        return self._accepts_any_request or is_reader or self._level in {"L0", "L1"}

    def _may_reply_now(self) -> bool:
        """Return whether the call may reply now, with no further command, append or read."""
        return self._checks_only_reply() or any(
            len(each.exchanges) == len(self.requests) for each in self._candidates
        )

    def _record_mismatch(
        self, outcome: Outcome, observed: object, reason: str, crash_kind: str = ""
    ) -> None:
        index = len(self.requests)
        is_effect = outcome == "fail/effect"
        predicted = (
            predicted_message(each, index) if is_effect else each.reply for each in self._candidates
        )
        allowed = tuple(dict.fromkeys(predicted))
        path = "effect" if is_effect else "reply"
        places = () if observed is None else mismatches.closest_differences(allowed, observed, path)
        op = self._call.operation.name
        first = places[0].path if places else ""
        if is_effect:
            rule_id = mismatches.rule_id_of_effect(op, allowed[0], first)
        else:
            of_refusal = mismatches.rule_id_of_refusal(op, (*allowed[:1], observed))
            rule_id = of_refusal or mismatches.rule_id_of_reply(op, first)
        self.mismatch = CallMismatch(
            outcome, 0, "", op, reason, rule_id, observed, allowed, places, crash_kind
        )

    def _with_logged_view(self, value: Answer) -> Answer:
        """Return an answer with its view replaced by a command log, if this adapter needs that."""
        if not (
            self._is_logged
            and isinstance(value, CommandAnswer)
            and isinstance(value.view, Installed)
        ):
            return value
        view, backend = value.view.view, self.backend
        log = backend.as_log if view is backend.authority else command_log(view)
        return CommandAnswer(value.reply, Installed(log))


def check_message_id(message: messages.Message, number: int) -> None:
    """Raise MalformedError unless a message has the id `number`. True does not count as 1."""
    if message["id"] != number or message["id"] is True:
        reason = f"the id is {describe(message['id'])}, and that of the message was {number}"
        raise MalformedError(reason)


def predicted_message(behaviour: Behaviour, index: int) -> object:
    """Return request number `index` (from 0) of a predicted call; after the last, its reply."""
    return (
        behaviour.exchanges[index].effect if index < len(behaviour.exchanges) else behaviour.reply
    )
