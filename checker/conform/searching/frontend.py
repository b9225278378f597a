"""A user's frontend as a function of immutable values, which makes each different call once.

A state is a `Foreign`: the snapshot, which the machine may read, and the digest, which tells apart
states with one snapshot. A call's requests depend on the answers so far, so the cache has a tree
for each call in each state. Even a cached call makes its requests, since they change the cluster.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, Protocol

import orjson

from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.calls.environment import ANSWERS, EFFECTS, Effect
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.calls.wire_values import LoggedView
from malachi_model.checker.conform.frontend.checking.logged_views import command_log
from malachi_model.checker.conform.searching import growth
from malachi_model.checker.conform.searching.missing_calls import REPLY_WITHOUT
from malachi_model.checker.conform.searching.names import Names
from malachi_model.checker.conform.searching.process import (
    CLOCK,
    Answered,
    Call,
    Exchange,
    FrontendError,
    Process,
    Request,
    malformed,
)
from malachi_model.checker.conform.transport import messages
from malachi_model.checker.conform.transport.reported_state import PARTS, merged
from malachi_model.checker.json_codecs.terms import MalformedError, Term, fields, to_json_bytes
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.verdicts import Failed, Untested
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.machine.state import NOW
from malachi_model.reference.releases.v0_30_0.opening import with_floor_of
from malachi_model.reference.repairs import RememberingMetadata
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.vocabulary import Millis

REPEATS, FEWEST_REPEATS = 12, 3
"""The audit repeats so many calls of each function, and one more for each call before it. Several
shares split the first number."""
ONE_VNODE = vnodes.single()
Perform = Callable[[Effect | None], Any]
"""Performs a request in the machine. None asks for the control plane's state."""


@dataclass(frozen=True, slots=True)
class Foreign(Frontend):
    """A state of the user's frontend. The fields that no snapshot has keep their defaults."""

    digest: Hashable = None


class Asking(NamedTuple):
    """A point at which a call makes a request."""

    request: Request
    effect: Effect | None
    following: dict[Any, Node]
    """What comes next, for each answer."""


class Done(NamedTuple):
    """The end of a call."""

    after: Foreign
    reply: Any


class Made(NamedTuple):
    """A call that the search has made, with the states around it."""

    before: Frontend
    call: Call
    done: Done


Node = Asking | Made | FrontendError


class CalledFrontend(Protocol):
    """What the machine's rules need of a `ForeignFrontend`."""

    def note_command(self, before: View, command: Command, after: View) -> None:
        """Remember how the control plane came to a state."""

    def call(self, front: Frontend, op: str, args: Arguments, perform: Perform) -> Done:
        """Return the frontend after a call, and the reply."""


@dataclass
class ForeignFrontend:
    """The frontend behind an adapter, for one set of names."""

    process: Process
    names: Names
    merges: bool = True
    """Whether two ways to one snapshot and digest are one state. In a replay they are not."""
    made: list[Made] = field(default_factory=list)
    failed: list[Call] = field(default_factory=list)
    """The calls that have ended without a reply."""
    error: FrontendError | None = None
    """The last one that it has raised. The search wraps errors in its own."""
    has_digest: bool = True
    most_rounds: int | None = None
    """After so many equal rounds of calls that each lead to a new state, a search ends."""
    _homes: dict[Frontend, Call] = field(default_factory=dict)
    """The first way to each state."""
    _rivals: list[tuple[Foreign, Call]] = field(default_factory=list)
    _trees: dict[Hashable, Node] = field(default_factory=dict)
    _parts: dict[tuple[str, bytes], Any] = field(default_factory=dict)
    _logs: dict[Hashable, tuple[tuple[Command, Millis | None], ...]] = field(default_factory=dict)
    _encoded: dict[object, Term] = field(default_factory=dict)

    def note_command(self, before: View, command: Command, after: View) -> None:
        """Remember how the control plane came to a state, for an adapter that takes logs."""
        if _contents(after) not in self._logs:
            self._logs[_contents(after)] = (*self._log_of(before).commands, (command, NOW))

    def call(self, front: Frontend, op: str, args: Arguments, perform: Perform) -> Done:
        """Return the frontend after a call, and the reply. Raises FrontendError."""
        return self.without(front, op) or self.made_once(front, op, args, perform).done

    def without(self, front: Frontend, op: str) -> Done | None:
        """Return what stands in for a call that the adapter lacks, if its caller can go on."""
        if op in self.process.welcome.ops or op not in REPLY_WITHOUT:
            return None
        assert isinstance(front, Foreign), "it is open"
        self.process.left_out.add(op)
        return Done(front, REPLY_WITHOUT[op])

    def made_once(self, front: Frontend, op: str, args: Arguments, perform: Perform) -> Made:
        """Return a call from the cache, or else make it. Raises FrontendError."""
        root = front.options if op == "open" else front, op, *args.values()
        node, known = self._trees.get(root), list[Exchange]()
        branches: dict[Any, Node] = self._trees
        key: Any = root
        while isinstance(node, Asking):
            request, branches, key = node.request, node.following, perform(node.effect)
            known.append((request, self._answer(request, key)))
            node = branches.get(key)

        def serve(request: Request) -> Term:
            nonlocal branches, key
            asking = branches[key] = Asking(request, self._effect_in(request), {})
            branches, key = asking.following, perform(asking.effect)
            known.append((request, self._answer(request, key)))
            return known[-1][1]

        if node is None:
            try:
                node = self._make(front, op, args, tuple(known), serve)
            except FrontendError as error:
                node = error
                if isinstance(error.item, Failed) and (op == "open" or front in self._homes):
                    before = None if op == "open" else self._homes[front]
                    terms = self._arguments(op, args)
                    self.failed.append(Call(0, before, op, terms, tuple(known), None, None))
            branches[key] = node
        if isinstance(node, FrontendError):
            # After a crash, the new process may have other digests. That must not hide the crash.
            if not (self.error and isinstance(self.error.item, Failed)):
                self.error = node
            raise node.with_traceback(None)
        return node

    def _make(
        self,
        front: Frontend,
        op: str,
        args: Arguments,
        known: tuple[Exchange, ...],
        serve: Callable[[Request], Term],
    ) -> Made:
        before = None if op == "open" else self._homes.get(front)
        if before is None and op != "open":
            reason = "a rule has assigned to a field of your frontend: let it call a function"
            raise FrontendError(Untested(op, reason))
        answered = self.process.call(before, op, self._arguments(op, args), known, serve)
        options, today = _options_after(front, args), self.process.bench.protocol.today
        if today and today.release.has("v0.30.0") and op in {"open", "set_brokers"}:
            options = with_floor_of(front.options, options)
        call, done = answered.call, self._outcome(front, answered, options)
        self.has_digest &= call.digest is not None or done.after is front
        self.made.append(Made(front, call, done))
        if call.is_query:
            assert before is not None, "`open` is no query"
            if call.digest not in {None, before.digest}:
                self.process.varying.setdefault(op, "another digest, although it only reads")
        elif self._homes.setdefault(done.after, call) is not call:
            self._rivals.append((done.after, call))
            self.process.release(call)
        elif self.most_rounds:
            self._refuse_growth(call, done.after, self.most_rounds)
        return self.made[-1]

    def _refuse_growth(self, call: Call, after: Foreign, rounds: int) -> None:
        """Raise FrontendError if the way to a new state shows that there is no end of them."""
        if one_round := growth.repeated_round(call, rounds):
            before = next(state for state, way in self._homes.items() if way is one_round[0].before)
            changed = [name for name in PARTS if getattr(before, name) != getattr(after, name)]
            raise FrontendError(growth.item_of_growth(one_round, rounds, changed))

    def _outcome(self, front: Frontend, answered: Answered, options: Options) -> Done:
        call, operation = answered.call, WIRE_OPERATIONS[answered.call.op]
        try:
            reply = self._reply_of(call)
            if operation.is_query or (call.op == "set_brokers" and reply != Ok()):
                assert isinstance(front, Foreign), "it is open"
                return Done(front, reply)
            parts = self._parts_of(answered)
        except MalformedError as error:
            raise malformed(call.op, error) from None
        if call.op == "open" and reply != Ok():
            raise FrontendError(Untested("open", f"it refuses the machine's options: {reply}"))
        return Done(
            Foreign(options, **parts, digest=call.digest if self.merges else call.number), reply
        )

    # Reading

    def _reply_of(self, call: Call) -> Any:  # noqa: ANN401 - of any call
        operation = WIRE_OPERATIONS[call.op]
        return operation.settle(
            self._decoded(f"reply of {call.op}", operation.reply.decode, call.value)
        )

    def _decoded(self, name: str, decode: Callable[[Term, str], Any], term: Term) -> Any:  # noqa: ANN401 - as `decode`
        text = to_json_bytes(term)
        key = name, CLOCK.sub(rb"\g<1>0", text) if b'_at"' in text else text
        if key not in self._parts:
            self._parts[key] = decode(self.names.from_wire(orjson.loads(key[1])), name)
        return self._parts[key]

    def _parts_of(self, answered: Answered) -> dict[str, Any]:
        """Return the fields of a snapshot. Calls tell those that the machine needs and it lacks."""
        opaque = self.process.welcome.capabilities.opaque
        parts: dict[str, Any] = {}
        if answered.state is not None:
            state = fields(answered.state, "state")
            for name in (it for it in PARTS if it not in opaque):
                if name not in state:
                    raise MalformedError(f"state: {name} is missing")
                parts[name] = self._decoded(f"state.{name}", PARTS[name].decode, state[name])
        if "view" not in parts:
            parts["view"] = self._peek(answered.call, "metadata")
        if "rolling" not in parts:
            parts["rolling"] = Map(
                (it.range_id, it) for it in self._peek(answered.call, "due_rolls")
            )
        if "journal" not in parts:
            parts["journal"] = self._peek(answered.call, "take_journal")
        parts["view"] = replace(ONE_VNODE, vnodes=Map({vnodes.DEFAULT_VNODE: parts["view"]}))
        return parts

    def _peek(self, state: Call, op: str) -> Any:  # noqa: ANN401 - of any call
        if op not in self.process.welcome.ops and op in REPLY_WITHOUT:
            return REPLY_WITHOUT[op]
        call = self.process.call(state, op, {}, (), None).call
        self.process.release(call)
        return self._reply_of(call)

    def _effect_in(self, request: Request) -> Effect | None:
        if request.kind == messages.FETCH:
            return None
        codec = next(it for kind, it in EFFECTS.items() if kind == request.kind)
        effect: Effect = self._decoded(f"effect.{request.kind}", codec.decode, request.args)
        return effect

    # Writing

    def _arguments(self, op: str, args: Arguments) -> dict[str, Term]:
        codecs = WIRE_OPERATIONS[op].arguments
        return {it: self._wire_form((op, it), codecs[it].encode, args[it]) for it in args}

    def _answer(self, request: Request, value: object) -> Term:
        codec = next((it for kind, it in ANSWERS.items() if kind == request.kind), messages.FETCHED)
        return self._wire_form(request.kind, codec.encode, value)

    def _wire_form(self, place: Hashable, encode: Callable[[Any], Term], value: object) -> Term:
        key = place, type(value), value
        if key not in self._encoded:
            if isinstance(value, View) and self.process.welcome.capabilities.view == "log":
                value = self._log_of(value)
            self._encoded[key] = self.names.to_wire(encode(value))
        return self._encoded[key]

    def _log_of(self, view: View) -> LoggedView:
        if _contents(view) in self._logs:
            return LoggedView(view.ring, self._logs[_contents(view)])
        if (guessed := command_log(view)) is not None:
            return guessed
        if self.process.welcome.capabilities.view != "log":
            return LoggedView(view.ring, ())  # it is never sent
        self.error = FrontendError(Untested("the view", "no commands of the run lead to it"))
        raise self.error

    # Hidden state

    def audit(self, shares: int) -> int:
        """Repeat a sample of the calls, noting in `varying` what differs. Return their number.

        Each begins at a new `open` and uses no fork, which shows state that copies share. Some
        come to their state by another way, which shows state that the digest leaves out.
        """
        process, repeats = self.process, [*self._sample(max(FEWEST_REPEATS, REPEATS // shares))]
        process.reset()
        forks, process.forks = process.forks, False
        try:
            for way, made in repeats:
                process.release(self.repeat(way, made))
        finally:
            process.forks = forks
        return len(repeats)

    def repeat(self, way: Call | None, made: Made) -> Call:
        """Make a call again after `way`, noting in `varying` what differs. Raises FrontendError."""
        before, call, done = made
        again = self.process.call(way, call.op, call.args, call.exchanges, None)
        found = self._outcome(before, again, done.after.options)
        if found != done:
            what = "another reply" if found.reply != done.reply else "another state"
            self.process.varying.setdefault(call.op, what)
        return again.call

    def _sample(self, repeats: int) -> Iterator[tuple[Call | None, Made]]:
        """Yield calls of each kind, spread over the search, each with a way to its state."""
        first = grouped((it.call.op, (it.call.before, it)) for it in self.made)
        for some in first.values():
            yield from some[:: -max(1, len(some) // repeats)][:repeats]
        last_made_in = defaultdict[Frontend, dict[str, Made]](dict)
        for made in self.made:
            if made.call.before:
                last_made_in[made.before][made.call.op] = made
        yield from {
            (way.op, op): (way, made)
            for state, way in self._rivals
            for op, made in last_made_in[state].items()
        }.values()


def _contents(view: View) -> Hashable:
    """Return what a view has whatever its ring: the metadata, and what deletions have left."""
    deletions = (it for it in view.vnodes.values() if isinstance(it, RememberingMetadata))
    return merged(view), frozenset(it.next_range_seq for it in deletions)


def _options_after(front: Frontend, args: Arguments) -> Options:
    """Return the options that a call leaves, with which a restart opens the frontend again."""
    given: dict[str, Any] = dict(args)
    brokers = given.get("brokers") or front.options.brokers
    attributes = given.get("attributes", front.options.broker_attributes)
    if brokers is front.options.brokers and attributes is front.options.broker_attributes:
        return front.options
    return replace(front.options, brokers=brokers, broker_attributes=attributes)
