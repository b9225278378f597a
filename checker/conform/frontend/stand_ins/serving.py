"""Serves the reference as an adapter, which the conformance tests can call like any frontend.

Calls are dispatched through a table, so a defective broker is this adapter with one entry replaced.

The adapter holds only frontends. When a call needs the control plane or a store, it sends that
request (an *effect*) to the harness, which simulates both.
"""

import gc
import os
import socket
import sys
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, BinaryIO, cast

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import Kind
from malachi_model.checker.calls.environment import ANSWERS, Effect, Performed, PolicyEffect
from malachi_model.checker.calls.operations import OPERATIONS, Operation, wrap_operation
from malachi_model.checker.calls.recorded_calls import metadata_of_vnode
from malachi_model.checker.calls.serving_calls import SERVING_CALLS, base_of, serving_operation
from malachi_model.checker.calls.wire_values import as_view, ring
from malachi_model.checker.conform.frontend.checking.refreshes import Refresh
from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.conform.frontend.checking.variants import (
    FETCH,
    DeclaredProtocol,
    LocalFixes,
    apply_to_view,
    bring_through,
    fix_wrappers,
    with_repairs,
)
from malachi_model.checker.conform.transport import messages, reported_state
from malachi_model.checker.conform.transport.channel import AnswerFun
from malachi_model.checker.conform.transport.messages import Message
from malachi_model.checker.conform.transport.pipes_and_sockets import HOST, PORT, TOKEN
from malachi_model.checker.conform.transport.reported_state import options, state
from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import MalformedError, Term, count, text
from malachi_model.checker.rules.rules import Function
from malachi_model.checker.support.wording import counted
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.repairs import with_topic
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import Millis, PolicyName, TopicPolicy

IMPLEMENTATION = "malachi-model reference"
BROKERS = 1_000_000


class CrashError(Exception):
    """Raised by a deliberately defective frontend at the point where the real frontend crashes."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(message)
        self.kind = kind


class HarnessEffects(environment.Environment):
    """The control plane and stores as seen by one call: each request goes to the harness."""

    def __init__(
        self,
        number: Term,
        now: Millis,
        ask: AnswerFun,
        repairs: Collection[str],
        brings: tuple[Function, ...] = (),
    ) -> None:
        super().__init__(ELSEWHERE, (), now)
        self._number = number
        self._ask = ask
        self._repairs = repairs
        self._brings = brings
        self._count = 0

    def carry_out(self, kind: Kind, effect: Effect, view: View) -> Performed:
        """Send one request, such as a command, to the harness; return the answer and view."""
        received = self._send_request(kind, environment.EFFECTS[kind].encode(effect))
        answer: Any = ANSWERS[kind].decode(received, "answer")
        if isinstance(answer, environment.CommandAnswer) and isinstance(
            effect, environment.CommandEffect
        ):
            # The harness says how the view changes: it is replaced, gets the command, or stays.
            match answer.view:
                case environment.Installed(told):
                    view = as_view(told)
                case "apply":
                    view = self._view_after(view, effect.command, answer.reply)
                case "keep":
                    pass
        return Performed(self.backend, answer, view)

    def _send_request(self, kind: str, args: Term) -> Term:
        self._count += 1
        asked: Message = {"type": "effect", "id": self._count, "call": self._number, "kind": kind}
        return self._ask(asked | {"args": args})["value"]

    def _view_after(self, view: View, command: Command, reply: CommandReply) -> View:
        """Return the view after the control plane has answered a command.

        With the repair REP-1 the command's topic is fetched; otherwise the command is applied to
        the view.
        """
        topic = vnodes.topic_of(command)
        apply = partial(apply_to_view, self._repairs, self.now)
        if (FETCH in self._repairs or self._brings) and topic is not None:
            answer = self._send_request(messages.FETCH, {"topic": topic})
            if (listed := messages.FETCHED.decode(answer, "answer")) is not None:
                if FETCH in self._repairs:
                    return with_topic(view, as_view(listed), topic)
                return bring_through(self._brings, apply, as_view(listed), view, command, reply)
        return apply(view, command)

    def policy(self, name: PolicyName) -> TopicPolicy | None:
        """Ask the harness for the topic policy with this name; None if there is none."""
        answer = self.carry_out("policy", PolicyEffect(name), self.backend.authority).answer
        assert answer is None or isinstance(answer, TopicPolicy)
        return answer


ELSEWHERE = environment.new_backend("raft")
"""A placeholder for the environment; the real one is simulated by the harness."""


@dataclass(slots=True)
class ReferenceAdapter:
    """An adapter that holds named frontends of the reference and executes calls on them."""

    operations: Mapping[str, Operation]
    brokers: dict[str, Frontend]
    implementation: str = IMPLEMENTATION
    token: str = ""
    blank: Frontend = reported_state.BLANK
    repairs: Collection[str] = ()
    brings: tuple[Function, ...] = ()
    """The wrappers around the update of a view after a command."""
    refreshes: dict[str, Refresh] | None = None
    """Each frontend's refresh, if the frontends and not their callers keep newer topics (REP-2)."""
    digests: dict[tuple[Frontend, Refresh | None], str] = field(default_factory=dict)
    """The digests so far. Each new state gets the next number."""
    version: str = ""
    """The version of the release that it follows, if it follows one."""

    def handle(self, message: Message, effect: AnswerFun) -> Message | None:
        """Handle one message and return the reply, or None for `bye`."""
        match messages.type_of(message):
            case "call":
                return self._handle_call(message, effect)
            case "snapshot":
                shown = reported_state.encode_state(self.brokers[text(message["broker"], "broker")])
                return {"type": "state", "id": message["id"], "value": shown}
            case "hello":
                return self._welcome()
            case "bye":
                return None
            case "reset":
                self.brokers.clear()
            case "load":
                loaded = loaded_frontend(message, self.blank.options)
                self.brokers[text(message["broker"], "broker")] = loaded
            case "fork":
                self._fork(text(message["from"], "from"), text(message["broker"], "broker"))
            case kind:
                raise MalformedError(f"unknown message type {kind[:60]}")
        return {"type": "ready", "id": message["id"]}

    def _fork(self, source: str, name: str) -> None:
        self.brokers[name] = self.brokers[source]
        if self.refreshes is not None:
            self.refreshes[name] = self.refreshes.get(source, Refresh())

    def _handle_call(self, message: Message, effect: AnswerFun) -> Message:
        operation = self.operations[text(message["op"], "op")]
        name = text(message["broker"], "broker")
        args = operation.decode(message["args"])
        now = Millis(count(message["now"], "now"))
        frontend = self.blank if operation.name == "open" else self.brokers[name]
        if self.refreshes is not None:
            refresh = self.refreshes.get(name, Refresh())
            self.refreshes[name] = refresh.after(operation.name, frontend)
            if refresh.is_ended_by(operation.name):
                put_back = refresh.ways_to_keep(operation.name, args, frontend)
                operation = wrap_operation(operation, tuple(put_back))
        effects = HarnessEffects(message["id"], now, effect, self.repairs, self.brings)
        try:
            frontend, reply = operation.run(frontend, args, effects)
        except CrashError as error:
            details = {"kind": error.kind, "message": str(error)}
            return {"type": "crash", "id": message["id"], **details}
        # A refused `open` returns the blank frontend, and opens nothing.
        if frontend is not self.blank:
            self.brokers[name] = frontend
        answer = messages.reply_message(message["id"], operation.reply.encode(reply))
        if "show" in message and name in self.brokers:
            answer["state"] = reported_state.encode_state(self.brokers[name])
        if "digest" in message and name in self.brokers:
            held = self.brokers[name], (self.refreshes or {}).get(name)
            answer["digest"] = self.digests.setdefault(held, str(len(self.digests)))
        return answer

    def _welcome(self) -> Message:
        return {
            "type": "welcome",
            "protocol": messages.PROTOCOL,
            "implementation": self.implementation,
            "ops": list(self.operations),
            "level": "L3",
            "capabilities": {
                "load": True,
                "fork": True,
                "show": True,
                "clock": "injected",
                "brokers": BROKERS,
            },
            "token": self.token,
            **({"version": self.version} if self.version else {}),
        }


def loaded_frontend(message: Message, hashing: Options) -> Frontend:
    """Build a frontend from a `load` message, with the hash functions of the options `hashing`."""
    found: reported_state.State = state.decode(message["state"], "state")
    given = options.decode(message["options"], "options")
    tokens = ring.decode(message["ring"], "ring")
    empty = vnodes.sharded((vnode, token) for token, vnode in tokens)
    hashed = replace(given, position_fun=hashing.position_fun, rank_fun=hashing.rank_fun)
    return frontend_in_state(Frontend(hashed, empty), found)


def frontend_in_state(frontend: Frontend, found: reported_state.State) -> Frontend:
    """Return a frontend in the state `found`, with the options and the vnode ring of `frontend`."""
    view = frontend.view
    owners = {
        each: metadata_of_vnode(found.view, each, view, found.view.migrating)
        for each in view.vnodes
    }
    parts = {name: getattr(found, name) for name in reported_state.PARTS}
    parts["view"] = replace(view, vnodes=view.vnodes.update(owners))
    return replace(frontend, **parts)


def reference_adapter(
    operations: Mapping[str, Operation] = OPERATIONS,
    implementation: str = IMPLEMENTATION,
    repairs: Collection[str] = (),
    fixes: LocalFixes = (),
) -> ReferenceAdapter:
    """Return an adapter for the reference, with the given operations, repairs and fixes."""
    fixes = tuple(fix for fix in fixes if fix.is_demanded)
    if repairs or fixes:
        operations = with_repairs(operations, repairs, fixes)
    if repairs:
        implementation += f" with {counted(len(repairs), 'repair')}"
    token = os.environ.get(TOKEN, "")
    brings = fix_wrappers("bring", fixes)
    return ReferenceAdapter(operations, {}, implementation, token, repairs=repairs, brings=brings)


def todays_adapter(
    today: Today, repairs: Collection[str] = (), fixes: LocalFixes = ()
) -> ReferenceAdapter:
    """Return an adapter for the reference of today's Malachi, with some repairs and fixes."""
    protocol = DeclaredProtocol(fixes=tuple(fix for fix in fixes if fix.is_demanded), today=today)
    operations = {
        op: wrap_operation(operation, protocol.forms_of(op, repairs)[0])
        for op, operation in OPERATIONS.items()
    }
    rules = today.rules(repairs, [fix.rules for fix in fixes])
    for op in SERVING_CALLS:
        operations[op] = serving_operation(op, rules, operations[base_of(op)])
    (brings,) = protocol.forms_of("bring", repairs)
    return replace(
        reference_adapter(operations, f"{IMPLEMENTATION} of today's Malachi"),
        repairs=today.of_plane.union(repairs),
        brings=brings,
        refreshes={} if "no-replay" in repairs else None,
        version=today.release.version.removeprefix("v"),
    )


def serve(adapter: ReferenceAdapter, incoming: BinaryIO, outgoing: BinaryIO) -> None:
    """Pass each JSON line of `incoming` to the adapter and write its reply, until `bye` or EOF."""

    def ask(effect: Message) -> Message:
        terms.send_json_line(outgoing, effect)
        return terms.parse_json_line(incoming.readline())

    while line := incoming.readline():
        answer = adapter.handle(terms.parse_json_line(line), ask)
        if answer is None:
            return
        terms.send_json_line(outgoing, answer)


def serve_process(adapter: ReferenceAdapter, *, tcp: bool) -> None:
    """Serve on standard input and output, or at the address in the environment variables."""
    gc.set_threshold(50_000, 50, 100)  # Decoding views makes many objects, and no cycles.
    if not tcp:
        serve(adapter, sys.stdin.buffer, sys.stdout.buffer)
        return
    address = os.environ[HOST], int(os.environ[PORT])
    with socket.create_connection(address) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with connection.makefile("rwb") as file:
            serve(adapter, cast("BinaryIO", file), cast("BinaryIO", file))
