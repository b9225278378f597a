"""Checks one call, message by message, against every behaviour that is allowed for it."""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from malachi_model.checker.conform import messages, mismatches
from malachi_model.checker.conform.channel import ChannelError, ExpectedMessage
from malachi_model.checker.conform.logged_views import command_log
from malachi_model.checker.conform.messages import answer_message, effect_message, reply_message
from malachi_model.checker.conform.mismatches import CallMismatch, Outcome, clause_of_call
from malachi_model.checker.conform.variants import Repairs
from malachi_model.checker.conform.ways import (
    Behaviour,
    CallInput,
    PossibleState,
    StoreRead,
    allowed_read_results,
    behaviours_in_other_orders,
    is_read_allowed,
)
from malachi_model.checker.model.calls import environment
from malachi_model.checker.model.calls.calls import Kind
from malachi_model.checker.model.calls.environment import Answer, CommandAnswer, Effect, Installed
from malachi_model.checker.model.calls.terms import MalformedError, Term, describe, text
from malachi_model.checker.model.calls.wire_values import INVALID_ARGUMENT, as_transmitted
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.freedoms import READS, is_documented
from malachi_model.spec.replies import Failed, ReadReply, Refusal

LastFun = Callable[[messages.Message, Frontend, environment.Backend], ExpectedMessage | None]
"""A function that builds the message with which the adapter should end a call.

It takes the expected reply and the resulting state. It returns None if the message cannot be
predicted.
"""
OVER = Failed("the run is over")
"""The error with which every request of the adapter is answered after the first mismatch."""


class CallEnd(NamedTuple):
    """The result of a call: the frontend's remaining possible states, and the environment."""

    branches: tuple[PossibleState, ...]
    """The possible states; empty if the specification guarantees nothing for this call."""
    world: environment.Backend


class CallChecker:
    """Checks the messages of one call as they arrive from the adapter.

    It keeps those allowed behaviours of the call that match all messages so far.
    """

    def __init__(
        self,
        asked: CallInput,
        ways: list[Behaviour],
        others: Iterator[Behaviour] | None,
        world: environment.Backend,
        level: messages.Level,
        number: int,
        is_logged: bool,
        is_shown: bool,
        last: LastFun,
        repairs: Repairs,
    ) -> None:
        self._repairs = repairs
        self._asked = asked
        self._world = world
        self._level = level
        self._number = number
        self._is_logged = is_logged
        self._is_shown = is_shown
        """Whether the reply may include a state, which the session checks."""
        self._last = last
        self._alive = ways
        self._others = others
        self._seen: list[Effect] = []
        self._script = environment.FaultSchedule(asked.faults)
        self._due: tuple[messages.Message, object] | None = None
        """The message that the adapter should send next, and its decoded content."""
        self._is_loose = False
        """Whether the adapter's commands, appends and reads are answered without a check.

        They are not checked below the conformance level L2, or where the specification allows any.
        """
        self._heard: list[StoreRead] = []
        """The replies that stores gave to this call's reads."""
        self._is_typed = is_documented(asked.operation.name, asked.args)
        """Whether the arguments have their documented types; if not, any reply is allowed."""
        self.finding: CallMismatch | None = None
        self.replies: tuple[object, ...] = ()
        """A tuple of the frontend's decoded reply; empty after a crash or an earlier mismatch."""

    def expected_message(self) -> ExpectedMessage | None:
        """Predict, remember and return the adapter's next message; None if it is unknown.

        It is taken from the first allowed behaviour that matches the messages so far.
        """
        if self.finding is not None:
            return None
        one, at = self._alive[0], len(self._seen)
        if at < len(one.exchanges) and not self._is_loose:
            asked = one.exchanges[at].effect
            message = effect_message(at + 1, self._number, environment.KINDS[type(asked)], asked)
            self._due = message, asked
            return ExpectedMessage(message)
        message = reply_message(self._number, self._asked.operation.reply.encode(one.reply))
        last = self._last(message, one.front, self._world)
        self._due = None if last is None else (last.message, one.reply)
        return last

    def _read_effect(self, message: messages.Message) -> tuple[Kind, Effect]:
        """Validate an adapter's request, such as a read; return its kind and its content."""
        if self._due is not None and message is self._due[0]:
            asked: Any = self._due[1]
            return environment.KINDS[type(asked)], asked
        if messages.type_of(message) != "effect":
            said = f"said {messages.type_of(message)[:60]} instead of an effect"
            raise ChannelError("error/protocol", said)
        try:
            found = messages.read_effect(message)
        except MalformedError as error:
            raise ChannelError("error/protocol", str(error)) from None
        if message["call"] != self._number:
            said = f"an effect of call {describe(message['call'])} came during call {self._number}"
            raise ChannelError("error/protocol", said)
        return found

    def answer_request(self, message: messages.Message) -> messages.Message:
        """Check an adapter's request, such as a read, and answer it even if it is not allowed."""
        if messages.is_fetch(message):
            return messages.answer_fetch(message, self._world, is_logged=self._is_logged)
        kind, asked = self._read_effect(message)
        return answer_message(message["id"], self._check_and_answer(kind, asked))

    def _check_and_answer(self, kind: Kind, effect: Effect) -> Term:
        """Check an adapter's request, and return the answer to it, encoded for the protocol."""
        return environment.ANSWERS[kind].encode(
            self._with_logged_view(self._answer_to(kind, effect))
        )

    def _answer_to(self, kind: Kind, effect: Effect) -> Answer:
        """Check an adapter's request, drop behaviours that it rules out, and return its answer."""
        if isinstance(effect, environment.PolicyEffect):
            return self._world.policies.get(effect.name)
        if self.finding is not None:
            return CommandAnswer(OVER, "keep") if kind == "command" else OVER
        if self._is_loose or not self._accept_request(effect):
            return self._answer_unexpected(kind, effect)
        self._seen.append(effect)
        fault = self._script.next_fault(kind, effect)
        at = len(self._seen) - 1
        exchange = self._alive[0].exchanges[at]
        self._remember_read(effect, exchange.answer, fault)
        if len(self._alive) > 1:
            answer = exchange.answer
            self._alive = [each for each in self._alive if each.exchanges[at].answer == answer]
        self._world = exchange.world
        return exchange.answer

    def _answer_unexpected(self, kind: Kind, effect: Effect) -> Answer:
        """Answer a request that the adapter may not send now, and record a mismatch.

        No mismatch is recorded below level L2, or if the specification leaves this request open.
        """
        if self._level in {"L0", "L1"} or self._is_optional(effect):
            self._is_loose = True
            self._seen.append(effect)
            fault = self._script.next_fault(kind, effect)
            view = self._alive[0].front.view
            settled = environment.perform_request(self._world, effect, fault, view, self._asked.now)
            self._world = settled.world
            self._remember_read(effect, settled.answer, fault)
            return settled.answer
        self._record_mismatch("fail/effect", effect, "asks for an effect that is not allowed")
        return self._answer_to(kind, effect)

    def _is_optional(self, effect: Effect) -> bool:
        """Return whether the adapter may send this request although the reference does not.

        Extra reads of the range are allowed, and any request if the arguments have wrong types.
        """
        if not self._is_typed:
            return True
        op, args = self._asked.operation.name, self._asked.args
        return isinstance(effect, environment.ReadEffect) and any(
            is_read_allowed(each.front, op, args["range"], effect) for each in self._alive
        )

    def _remember_read(
        self, effect: Effect, answer: Answer, fault: environment.Injected | None
    ) -> None:
        """If the adapter's request is a read, remember it together with the store's reply."""
        if isinstance(effect, environment.ReadEffect):
            assert isinstance(answer, ReadReply)
            self._heard.append(StoreRead(effect, answer, fault is None))

    def _accept_request(self, effect: Effect) -> bool:
        """Return whether the specification allows the adapter to send this request next.

        If so, drop the allowed behaviours that send something else.
        """
        at = len(self._seen)
        found = [each for each in self._alive if is_request_at(each, at, effect)]
        if not found and self._others is not None:
            self._allow_other_orders()
            found = [each for each in self._alive if is_request_at(each, at, effect)]
        if found:
            self._alive = found
        return bool(found)

    def _allow_other_orders(self) -> None:
        """Also allow the call to handle its ranges in another order than the reference.

        Only orders that match the adapter's requests so far are added.
        """
        if self._others is None:
            return
        seen = len(self._seen)
        self._alive += [
            each
            for each in self._others
            if [one.effect for one in each.exchanges[:seen]] == self._seen
        ]
        self._others = None

    def finish_call(self, message: messages.Message) -> CallEnd:
        """Check the message that ends the call, and return the frontend's possible states.

        If the message is not allowed, the mismatch is recorded in `finding`.
        """
        is_due = self._due is not None and message is self._due[0]
        if is_due and self._due is not None:
            self.replies = (self._due[1],)
        if not is_due:
            self._check_last_message(message)
        elif len(self._alive) > 1:
            self._check_reply(self._alive[0].reply)
        states = tuple(PossibleState(each.front, each.holes, each.choices) for each in self._alive)
        if len(states) <= 1:
            # Mostly there is only one, and hashing a frontend takes longer than a call.
            return CallEnd(states, self._world)
        found: dict[Frontend, PossibleState] = {}
        for each in states:
            same = found.get(each.front, each)
            holes, choices = same.holes | each.holes, same.choices & each.choices
            found[each.front] = PossibleState(same.front, holes, choices)
        return CallEnd(tuple(found.values()), self._world)

    def _check_last_message(self, message: messages.Message) -> None:
        """Decode and check a reply or a crash that differs from the predicted message."""
        kind = messages.type_of(message)
        if kind not in {"reply", "crash"}:
            raise MalformedError(f"said {kind[:60]} instead of a reply")
        names = ("value",) if kind == "reply" else ("kind", "message")
        is_shown = self._is_shown and kind == "reply" and "state" in message
        messages.check_fields(message, "id", *names, *(("state",) if is_shown else ()))
        check_message_id(message, self._number)
        if self.finding is None:
            if kind == "crash":
                self._check_crash(message)
            else:
                operation = self._asked.operation
                observed = operation.reply.decode(message["value"], "reply")
                # In one process, a codec may return the very value that it encoded last.
                self.replies = (operation.settle(as_transmitted(observed)),)
                self._check_reply(*self.replies)

    def _check_crash(self, message: messages.Message) -> None:
        """Record a mismatch for a crash, unless the crash is an allowed way to refuse.

        Some languages raise an exception for an invalid argument instead of returning an error.
        """
        kind, said = text(message["kind"], "kind"), text(message["message"], "message")
        if (
            kind == "argument" and self._accept_reply(INVALID_ARGUMENT)
        ) or self._accept_invalid_input():
            return
        self._record_mismatch("fail/crash", None, f"crashed ({kind[:60]}): {said[:200]}")

    def _check_reply(self, observed: object) -> None:
        """Record a mismatch unless this reply is allowed after the call's earlier messages."""
        if self._accept_reply(observed):
            return
        self._allow_other_orders()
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
        is_any = self._checks_only_reply()
        same = (each for each in self._alive if each.reply == observed)
        found = [each for each in same if is_any or len(each.exchanges) == len(self._seen)]
        if found:
            self._alive = found
        return bool(found)

    def _accept_read_reply(self, observed: object) -> bool:
        """Return whether a read's reply fits the stores' answers; False for any other call.

        If so, keep only the allowed behaviours that end in this reply.
        """
        if self._asked.operation.name not in READS.calls:
            return False
        fronts = list({id(each.front): each.front for each in self._alive}.values())
        found = allowed_read_results(self._asked, fronts, self._world, self._heard, self._repairs)
        kept = [each for each in found if each.reply == observed]
        if kept:
            self._alive = kept
        return bool(kept)

    def _accept_invalid_input(self) -> bool:
        """Accept any reply if an argument has an undocumented type; return whether one has.

        Unless the call is a query, the state of the frontend is unknown afterwards.
        """
        if self._is_typed:
            return False
        if not self._asked.operation.is_query:
            self._alive = []
        return True

    def _checks_only_reply(self) -> bool:
        """Return whether only the reply is checked, not the commands and reads before it."""
        is_reader = self._asked.operation.name in READS.calls
        return self._is_loose or is_reader or self._level in {"L0", "L1"}

    def _may_reply_now(self) -> bool:
        """Return whether the call may reply now, with no further command, append or read."""
        return self._checks_only_reply() or any(
            len(each.exchanges) == len(self._seen) for each in self._alive
        )

    def _record_mismatch(self, outcome: Outcome, observed: object, said: str) -> None:
        """Record a mismatch, with the allowed messages and the clause that it breaks."""
        self._allow_other_orders()
        at = len(self._seen)
        is_effect = outcome == "fail/effect"
        predicted = (
            predicted_message(each, at) if is_effect else each.reply for each in self._alive
        )
        allowed = tuple(dict.fromkeys(predicted))
        path = "effect" if is_effect else "reply"
        places = () if observed is None else mismatches.closest_differences(allowed, observed, path)
        op = self._asked.operation.name
        first = places[0].path if places else ""
        if is_effect:
            clause = mismatches.clause_of_effect(op, allowed[0], first)
        else:
            clause = mismatches.clause_of_refusal(
                op, (*allowed[:1], observed)
            ) or mismatches.clause_of_reply(op, first)
        self.finding = CallMismatch(
            outcome, 0, "", op, said, clause or clause_of_call(op), observed, allowed, places
        )

    def _with_logged_view(self, value: Answer) -> Answer:
        """Return an answer with its view replaced by a command log, if this adapter needs that."""
        if not (
            self._is_logged
            and isinstance(value, CommandAnswer)
            and isinstance(value.view, Installed)
        ):
            return value
        told, world = value.view.view, self._world
        log = world.as_log if told is world.authority else command_log(told)
        return CommandAnswer(value.reply, Installed(log))


def reordered_behaviours(
    asked: CallInput,
    fronts: tuple[Frontend, ...],
    ways: list[Behaviour],
    world: environment.Backend,
    repairs: Repairs,
) -> Iterator[Behaviour] | None:
    """Return the allowed behaviours of a call that handles its ranges in another order.

    Return None if the order does not matter for this call. The result is usually computed lazily.
    But a call that was refused may not have needed all key positions and broker rankings, so its
    result is computed now, while the adapter can still be asked for them.
    """
    if asked.operation.grouped is None:
        return None
    others = (
        each
        for front in fronts
        for each in behaviours_in_other_orders(asked, front, world, repairs)
    )
    is_whole = not any(isinstance(each.reply, Refusal) for each in ways)
    is_asked = asked.operation.grouped.is_hashed and not is_whole
    return iter(list(others)) if is_asked else others


def check_message_id(message: messages.Message, number: int) -> None:
    """Raise MalformedError unless a message has the id `number`. True does not count as 1."""
    if message["id"] != number or message["id"] is True:
        said = f"the id is {describe(message['id'])}, and that of the message was {number}"
        raise MalformedError(said)


def is_request_at(one: Behaviour, at: int, effect: Effect) -> bool:
    """Return whether a predicted behaviour sends `effect` as its request number `at` (from 0)."""
    if at >= len(one.exchanges):
        return False
    asked = one.exchanges[at].effect
    return asked is effect or asked == effect


def predicted_message(one: Behaviour, at: int) -> object:
    """Return request number `at` (from 0) of a predicted call; after the last, its reply."""
    return one.exchanges[at].effect if at < len(one.exchanges) else one.reply
