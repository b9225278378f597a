"""Makes a call in any state that an adapter's frontend has ever had.

A state is known by the `Call` that led to it, and so by all calls since `open`. The adapter keeps
as many states as it has room for. A call runs on a fork, and a state that is gone is built again
from its nearest ancestor. Everything here is as it goes over the wire.
"""

import re
from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import count
from typing import NamedTuple

import orjson

from malachi_model.checker.calls.environment import ANSWERS, CommandAnswer
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.calls.wire_values import INVALID_ARGUMENT
from malachi_model.checker.conform.frontend.checking.turns import OVER, check_message_id
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.transport import messages
from malachi_model.checker.conform.transport.channel import AnswerFun, ChannelError
from malachi_model.checker.conform.transport.messages import Message
from malachi_model.checker.json_codecs.terms import MalformedError, Term, text, to_json_bytes
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.verdicts import Failed, Untested

ATTEMPTS = 60
"""How often a call is tried until it goes as it did before."""
MOST_OPENS = 100
"""A frontend may own resources that only `reset` frees, so one comes after so many."""
CLOCK = re.compile(
    rb'("(?:(opened)|sealed)_at":(?:\{(?:"tag":"some",)?"value":)?)(?(2)\d+|\d{12,})'
)
"""Matches the readings of a clock that we cannot set. The machine's own days have fewer digits."""
MISSING = "missing call"
PRODUCES = frozenset({"produce", "produce_plan", "produce_primaries"})
REFUSALS: dict[str, Term] = {
    "command": ANSWERS["command"].encode(CommandAnswer(OVER, "keep")),
    "replicate": ANSWERS["replicate"].encode(OVER),
    "read": ANSWERS["read"].encode(OVER),
    "policy": ANSWERS["policy"].encode(None),
    messages.FETCH: messages.FETCHED.encode(None),
}
"""The answers that lead a call to its end."""


class FrontendError(Exception):
    """The search cannot go on with this frontend. `item` says why, for the verdict."""

    def __init__(self, item: Failed | Untested, stderr: bytes = b"") -> None:
        super().__init__(f"{item.name}: {item.reason}")
        self.item, self.stderr = item, stderr


class Request(NamedTuple):
    """What a frontend asks of the control plane or a store during a call."""

    kind: str
    args: Term


Exchange = tuple[Request, Term]
Serve = Callable[[Request], Term]


@dataclass(frozen=True, eq=False, slots=True)
class Call:
    """A call that the adapter has answered. It also stands for the state after it."""

    number: int
    before: Call | None
    op: str
    args: dict[str, Term]
    exchanges: tuple[Exchange, ...]
    value: Term
    digest: str | None

    @property
    def is_query(self) -> bool:
        """Whether it must leave the frontend as it is."""
        return WIRE_OPERATIONS[self.op].is_query

    def history(self) -> list[Call]:
        """Return the calls from `open` up to this one."""
        calls = [self]
        while calls[-1].before is not None:
            calls.append(calls[-1].before)
        return calls[::-1]


class Answered(NamedTuple):
    """A call with the snapshot after it, if there is one."""

    call: Call
    state: Term


class Process:
    """An adapter's process. It is started again after it has failed."""

    def __init__(self, bench: Bench, *, may_fork: bool = True) -> None:
        self.bench, self.welcome = bench, bench.welcome()
        self._room = max(1, self.welcome.capabilities.brokers)
        self.forks = may_fork and self.welcome.capabilities.fork and self._room > 1
        self._ids = count(1)
        self._live: OrderedDict[Call, str] = OrderedDict()
        """The name under which the adapter has each state, the least recently used first."""
        self._free: list[str] = []
        self._names = self._opens = 0
        self.ran: set[str] = set()
        """The functions that have run up to the last `reset`, if the adapter can tell."""
        self.varying: dict[str, str] = {}
        """The functions that have done two things in one state, each with what differed."""
        self.left_out: set[str] = set()
        """The calls that the adapter lacks, and that the searches have done without."""
        self.unordered: set[str] = set()
        """Those that only take a batch's ranges in varying order, which is allowed."""

    def call(
        self,
        before: Call | None,
        op: str,
        args: dict[str, Term],
        known: Sequence[Exchange],
        serve: Serve | None,
    ) -> Answered:
        """Make a call that begins with the `known` requests. Without `serve`, it has no others."""
        if op not in self.welcome.ops:
            raise FrontendError(Untested(op, "the adapter does not have this call", kind=MISSING))
        if self._opens > MOST_OPENS:
            self.reset()
        is_query = WIRE_OPERATIONS[op].is_query
        with self._talking(op):
            for _ in range(ATTEMPTS):
                name = self._name_of(before) if before and is_query else self._copy_of(before)
                heard = self._converse(name, op, args, known, serve, is_shown=not is_query)
                if heard is not None:
                    reply, exchanges = heard
                    digest = messages.read_digest(reply)
                    call = Call(
                        next(self._ids), before, op, args, exchanges, reply["value"], digest
                    )
                    if is_query:
                        return Answered(call, None)
                    self._live[call] = name
                    return Answered(call, reply.get("state") or self._snapshot(name))
                if not is_query:
                    self._free.append(name)
        raise self._never_again(op)

    def release(self, call: Call) -> None:
        """Let the adapter forget a state that it also has by another way."""
        if (name := self._live.pop(call, None)) is not None:
            self._free.append(name)

    def ask_hash(self, op: str, args: dict[str, Term]) -> Term:
        """Make the call `rank` or `position`."""
        with self._talking(op):
            return self._exchange(messages.call_message(next(self._ids), "", op, args, 0))["value"]

    def reset(self) -> None:
        """Let the adapter discard all frontends, and say which functions have run."""
        self._forget()
        with self._talking("reset"):
            message = messages.reset_message(next(self._ids))
            if self.welcome.capabilities.exports:
                ready = self._exchange({**message, "show": True}, "ready")
                self.ran |= messages.NAMES.decode(ready.get("ran"), "ran")
            else:
                self._exchange(message, "ready")

    def close(self) -> None:
        """Stop the adapter. A later call starts it again."""
        self._forget()
        self.bench.close()

    def _forget(self) -> None:
        self._live.clear()
        self._free.clear()
        self._names = self._opens = 0

    @contextmanager
    def _talking(self, op: str) -> Iterator[None]:
        """Turn a broken conversation into a FrontendError, and begin anew after any error."""
        require_no_interrupt()
        try:
            with REQUEST.interrupting():
                yield
        except BaseException as error:
            stderr = self.bench.stderr_tail()
            self._forget()
            if isinstance(error, FrontendError):  # the adapter is idle
                raise
            self.bench.close()
            if REQUEST.listeners:  # the command goes on, to report what it has found
                require_no_interrupt()
            if isinstance(error, ChannelError):
                raise FrontendError(
                    Failed(op, f"the adapter {error}", error.outcome), stderr
                ) from None
            if isinstance(error, MalformedError):
                raise malformed(op, error) from None
            raise

    # States

    def _name_of(self, state: Call) -> str:
        if state in self._live:
            self._live.move_to_end(state)
        else:
            self._live[state] = self._rebuilt(state)
        return self._live[state]

    def _copy_of(self, state: Call | None) -> str:
        """Return the name of a frontend in some state, which the caller may change."""
        if state is None:
            self._opens += 1
            return self._spare_name()
        source = self._name_of(state)
        if not self.forks:
            return self._live.pop(state)
        name = self._spare_name()
        self._exchange(messages.fork_message(next(self._ids), name, source), "ready")
        return name

    def _spare_name(self) -> str:
        if self._free:
            return self._free.pop()
        if self._names == self._room:
            return self._live.popitem(last=False)[1]
        self._names += 1
        return f"f{self._names}"

    def _rebuilt(self, state: Call) -> str:
        history = state.history()
        for _ in range(ATTEMPTS):
            kept = next((it for it in reversed(history) if it in self._live), None)
            name = self._copy_of(kept)
            missing = history[history.index(kept) + 1 :] if kept else history
            differing = next((it for it in missing if not self._repeats(name, it)), None)
            if differing is None:
                return name
            self._free.append(name)
        assert differing is not None, "each attempt has failed"
        raise self._never_again(differing.op)

    def _repeats(self, name: str, call: Call) -> bool:
        """Make a call again, and return whether it has gone the same way."""
        heard = self._converse(name, call.op, call.args, call.exchanges, None, is_shown=False)
        if heard is None:
            return False
        reply, _ = heard
        if not is_same_reply(call.op, reply["value"], call.value):
            self.varying.setdefault(call.op, "another reply")
        elif messages.read_digest(reply) not in {None, call.digest}:
            self.varying.setdefault(call.op, "another digest")
        else:
            return True
        return False

    def _never_again(self, op: str) -> FrontendError:
        what = self.varying.get(op, "other requests")
        return FrontendError(Untested(op, f"in {ATTEMPTS} repeats of one call, it gave {what}"))

    # Messages

    def _converse(
        self,
        name: str,
        op: str,
        args: dict[str, Term],
        known: Sequence[Exchange],
        serve: Serve | None,
        *,
        is_shown: bool,
    ) -> tuple[Message, tuple[Exchange, ...]] | None:
        """Return the reply and the requests of one call; None if it leaves the known way."""
        made: list[Exchange] = []
        has_left = False

        def answer(effect: Message) -> Message:
            nonlocal has_left
            request = _request_in(effect)
            if not has_left and len(made) < len(known) and known[len(made)][0] == request:
                made.append(known[len(made)])
            elif has_left or len(made) < len(known) or serve is None:
                has_left = True
                return messages.answer_message(effect["id"], REFUSALS[request.kind])
            else:
                made.append((request, serve(request)))
            return messages.answer_message(effect["id"], made[-1][1])

        show = is_shown and self.welcome.capabilities.show
        message = messages.call_message(next(self._ids), name, op, args, 0, show=show, digest=True)
        reply = self.bench.channel().exchange(message, answer)
        if not has_left and len(made) >= len(known):
            return self._checked(message, reply), tuple(made)
        if op in PRODUCES and _has_several_keys(args):
            self.unordered.add(op)
        else:
            self.varying.setdefault(op, "other requests")
        return None

    def _snapshot(self, name: str) -> Term:
        if self.welcome.level != "L3":
            return None
        return self._exchange(messages.snapshot_message(next(self._ids), name), "state")["value"]

    def _exchange(
        self, message: Message, kind: str = "reply", answer: AnswerFun | None = None
    ) -> Message:
        return self._checked(message, self.bench.channel().exchange(message, answer), kind)

    def _checked(self, sent: Message, heard: Message, kind: str = "reply") -> Message:
        if messages.type_of(heard) == "crash":
            messages.check_fields(heard, "id", "kind", "message")
            op, how = str(sent.get("op", sent["type"])), text(heard["kind"], "kind")
            if (op, how) == ("set_brokers", "argument"):  # some languages refuse by raising
                return {"value": WIRE_OPERATIONS[op].reply.encode(INVALID_ARGUMENT)}
            given = sent.get("args")
            if isinstance(given, dict) and given.get("retry_after") == -1:  # no server gives that
                reason = "it waits for a clock that stands still, and refuses a negative delay"
                raise FrontendError(Untested(op, reason), self.bench.stderr_tail())
            if how == messages.UNTRANSLATED:
                reason = messages.out_of_date_reason(text(heard["message"], "message"))
                raise FrontendError(Untested(op, reason), self.bench.stderr_tail())
            said = f"it crashed ({how[:60]}): {text(heard['message'], 'message')[:200]}"
            raise FrontendError(Failed(op, said, "fail/crash"), self.bench.stderr_tail())
        if heard["type"] != kind:
            raise MalformedError(f"said {messages.type_of(heard)[:60]} instead of {kind}")
        for field in ("id",) if kind == "ready" else ("id", "value"):
            if field not in heard:
                raise MalformedError(f"{kind}: {field} is missing")
        assert isinstance(sent["id"], int), "we have numbered it"
        check_message_id(heard, sent["id"])
        return heard


def require_no_interrupt() -> None:
    """Raise FrontendError if a signal has asked us to stop."""
    if REQUEST.is_made:
        raise FrontendError(
            Untested("further calls", "it was interrupted", Exit.UNFINISHED, "unfinished")
        )


def malformed(op: str, error: MalformedError) -> FrontendError:
    """Return the error for a message that does not fit the wire's schema."""
    return FrontendError(Failed(op, f"the adapter sent a wrong message: {error}", "error/protocol"))


def is_same_reply(op: str, first: Term, second: Term) -> bool:
    """Return whether two replies differ at most in an order that is free."""
    if first == second:
        return True
    operation = WIRE_OPERATIONS[op]
    one, other = (operation.settle(operation.reply.decode(it, "reply")) for it in (first, second))
    return one == other


def _request_in(effect: Message) -> Request:
    messages.check_fields(effect, "id", "call", "kind", "args")
    if (kind := text(effect["kind"], "kind")) not in REFUSALS:
        raise MalformedError(f"effect: the kind {kind[:60]} is unknown")
    if kind == "command":  # a frontend may read its own clock for a seal
        return Request(kind, orjson.loads(CLOCK.sub(rb"\g<1>0", to_json_bytes(effect["args"]))))
    return Request(kind, effect["args"])


def _has_several_keys(args: dict[str, Term]) -> bool:
    records = args["records"]
    assert isinstance(records, list), "we have encoded them"
    return len({to_json_bytes(it["key"]) for it in records if isinstance(it, dict)}) > 1
