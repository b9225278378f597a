"""Turns every call that a frontend can make in a scope into a test case for an adapter.

The scope is searched, and each call of the reference is recorded as a transition: one function of
one frontend, in one state, with its arguments and the answers that it got. The search calls a rule
once for each combination of values that it reads, so the record covers everything that a frontend
of the scope can do.

If the adapter can load states, each start state is loaded into it. If it can also fork (copy a
frontend), each state is loaded only once. Any other adapter is led to the start state by the
shortest sequence of calls after `open`. Transitions that cannot be played are counted by reason,
and never skipped silently.

A *scope* is a small cluster that the model checker searches completely. For example, if three calls
start in the same state there, the scenario loads that state as `base`, and makes each call on a
fresh copy of it.
"""

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Any

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import plain_options
from malachi_model.checker.calls.environment import ANSWERS, Coming, Injected, Installed
from malachi_model.checker.calls.events import Event, observed_rules
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.unread_fields import UNREAD
from malachi_model.checker.conform.frontend.checking.logged_views import command_log
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    Fork,
    Load,
    StateCheck,
    Step,
    ViewOf,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.stand_ins.serving import loaded_frontend
from malachi_model.checker.conform.transport.messages import Capabilities, Welcome
from malachi_model.checker.conform.transport.reported_state import BLANK
from malachi_model.checker.rules.rules import NOW, Profile
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.verdicts import Untested
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, ReadReply
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import PolicyName, TopicPolicy


@dataclass(frozen=True, slots=True)
class Heard:
    """The reply to a command, and how the caller's view changed."""

    reply: CommandReply
    view: Coming


@dataclass(frozen=True, slots=True)
class Transition:
    """One recorded call of a frontend: its state before and after, and its arguments.

    It also holds the answers that the control plane and the stores gave during the call.
    """

    op: str
    before: Frontend
    args: tuple[tuple[str, Any], ...]
    heard: tuple[Heard, ...]
    after: Frontend
    read: tuple[ReadReply, ...] = ()
    """The replies to the call's reads, in order."""

    def __str__(self) -> str:
        # Users' lists of known failures contain hashes of this text, so it has to stay stable.
        # These fields are therefore left out while they have their default values.
        before = shown(self.before).replace(f", durable={shown(Map())}, closed={shown(Map())}", "")
        for name, default in {"guessed": frozenset(), **UNREAD}.items():
            before = before.replace(f", {name}={shown(default)}", "")
        text = f"{self.op} {before} {shown(self.args)} {shown(self.heard)}"
        return f"{text} {shown(self.read)}" if self.read else text

    @property
    def name(self) -> str:
        """A hash that identifies this transition."""
        return short_hash(str(self))


def short_hash(text: str) -> str:
    """Return the first twelve hexadecimal digits of a string's SHA-256 hash."""
    return hashlib.sha256(text.encode()).hexdigest()[:12]


def view_change(held: View, command: Command, after: View) -> Coming:
    """Return how a command changed the view `held`: `keep`, `apply`, or the `Installed` view."""
    if after == held:
        return "keep"
    return "apply" if vnodes.command(held, command, NOW)[0] == after else Installed(after)


UNLEARNT = frozenset({"open", "journal"})
"""The calls that only initialise a frontend. They are not recorded as test cases."""


def transition_of(event: Event) -> Transition:
    """Convert a call that the search observed into a `Transition` that can be replayed."""
    # A command's arguments are (view, command), and its answer is (new view, reply).
    heard = tuple(
        Heard(answer[1], view_change(asked[0], asked[1], answer[0]))
        for kind, asked, answer in event.effects
        if kind == "command"
    )
    replies = tuple(each.answer for each in event.effects if each.kind == "read")
    args = tuple(event.args.items())
    before, after = replace(event.before, **UNREAD), replace(event.after, **UNREAD)
    return Transition(event.call, before, args, heard, after, replies)


LEARNT = (
    *("race", "recovery", "merge-raft", "split-again"),
    *("read-overrun", "read-group-raft", "read-holes", "read"),
    *("overlap", "journal", "journal-raft", "refresh", "refresh-raft", "policy", "heal"),
)
"""The scopes whose transitions become test cases."""


@dataclass(frozen=True, slots=True)
class ScopeCalls:
    """All distinct calls, with their states and answers, that the frontends of a scope make."""

    scope: str
    transitions: tuple[Transition, ...]
    hash: str
    """A hash of all recorded calls, which identifies this set of test cases."""
    policies: Map[PolicyName, TopicPolicy] = Map()
    """The scope's topic policies, by name."""


@cache
def collect_calls(scope: str) -> ScopeCalls:
    """Search a scope, and return the distinct frontend calls in it that can become test cases."""
    found: dict[Transition, None] = {}
    policies: dict[PolicyName, TopicPolicy] = {}

    def note_event(event: Event) -> None:
        """Record an event's call, except `open` and `journal`, and the policies found."""
        if event.call not in UNLEARNT:
            found.setdefault(transition_of(event))
        for kind, asked, answer in event.effects:
            if kind == "policy" and answer is not None:
                policies[asked[0]] = answer

    from malachi_model.checker.model.malachi.scopes import naming  # noqa: PLC0415 - it loads the small models

    search(naming.model_named(scope, observed_rules(naming.rules_of(scope), note_event)))
    lines = "\n".join(sorted(map(str, found)))
    return ScopeCalls(scope, tuple(found), short_hash(lines), Map(policies))


EDGES = "edges"
"""The name that selects the boundary cases in `edges.jsonl` instead of a scope."""


def decode_transition(line: str) -> Transition:
    """Decode a line of `edges.jsonl`. It holds no end state, so `after` is set to `before`."""
    term = json.loads(line)
    before = loaded_frontend(term, BLANK.options)
    args = OPERATIONS[term["op"]].decode(term["args"])
    answers = [ANSWERS["command"].decode(each, "heard") for each in term["heard"]]
    heard = tuple(Heard(each.reply, each.view) for each in answers)
    return Transition(term["op"], before, tuple(args.items()), heard, before)


@cache
def read_edge_cases() -> ScopeCalls:
    """Read the boundary cases in `edges.jsonl`, in the same form as a scope's calls."""
    text = files("malachi_model.checker.generated").joinpath("edges.jsonl").read_text("utf-8")
    return ScopeCalls(EDGES, tuple(map(decode_transition, text.splitlines())), short_hash(text))


SOURCES = (*LEARNT, EDGES)
"""The names that `--exhaustive` accepts: the scopes, and `edges` for boundary cases."""
BROKER, BASE = "f1", "base"


@dataclass(frozen=True, slots=True)
class NamedCall:
    """What a report says of a call of the machine."""

    op: str
    name: str


@dataclass(frozen=True, slots=True)
class LeftOut:
    """A call recorded in a scope that cannot be tested on this adapter, and the reason."""

    transition: Transition | NamedCall
    reason: str
    lacks_call: bool = False
    """Whether that reason is a call which the adapter lacks."""

    def line(self) -> str:
        """Return a line with the call's name, its hash and the reason why it is left out."""
        return f"{self.transition.op} {self.transition.name}: {self.reason}"


@dataclass(frozen=True, slots=True)
class Exhaustive:
    """The scenarios that test an adapter on the calls of a scope, and the calls left out."""

    scope: str
    hash: str
    total: int
    scenarios: tuple[Scenario, ...]
    left_out: tuple[LeftOut, ...]
    doubts: tuple[Untested, ...] = ()
    """Why these may not be all calls of the scope."""

    @property
    def covered(self) -> int:
        """The number of the scope's recorded calls that can be tested on this adapter."""
        return self.total - len(self.left_out)

    @property
    def reasons(self) -> Mapping[str, int]:
        """For each reason, the number of recorded calls that cannot be tested because of it."""
        return dict(sorted(Counter(each.reason for each in self.left_out).items()))

    @property
    def unsupported(self) -> int:
        """The number of recorded calls left out because the adapter lacks a function."""
        return sum(each.lacks_call for each in self.left_out)

    def line(self) -> str:
        """Return a summary such as `race (4173c3ad1cb6): 641 of 641 transitions`.

        It also says why any transitions are left out.
        """
        reasons = "".join(f"; {count:,} left out: {why}" for why, count in self.reasons.items())
        text = f"{self.covered:,} of {self.total:,} transitions{reasons}"
        text += "; not exhaustive" * bool(self.doubts)
        return f"{self.scope} ({self.hash}): {text}"


def exhaustive_suite(scope: str, welcome: Welcome, profiles: Iterable[Profile]) -> Exhaustive:
    """Build scenarios for a scope's calls in the given profiles, and list the calls left out."""
    found = read_edge_cases() if scope == EDGES else collect_calls(scope)
    wanted = frozenset(profiles)
    left_out: list[LeftOut] = []
    paths = paths_from_open(found)
    groups: dict[Frontend, list[Transition]] = {}
    for transition in found.transitions:
        if untestable := why_untestable(transition, welcome, wanted, paths):
            left_out.append(untestable)
        else:
            groups.setdefault(transition.before, []).append(transition)
    backend = environment.new_backend("memory", policies=found.policies)
    scenarios = tuple(
        scenario
        for number, transitions in enumerate(groups.values(), 1)
        for scenario in scenarios_for_state(
            f"local-{scope}-{number}", backend, transitions, welcome.capabilities, paths
        )
    )
    return Exhaustive(scope, found.hash, len(found.transitions), scenarios, tuple(left_out))


Ways = Mapping[Frontend, tuple[Transition, ...]]
"""For each state, the shortest sequence of transitions to it from a newly opened frontend."""


def paths_from_open(scope_calls: ScopeCalls) -> Ways:
    """Map each reachable frontend state to the fewest calls that lead to it after `open`."""
    leaving = grouped((transition.before, transition) for transition in scope_calls.transitions)
    paths: dict[Frontend, tuple[Transition, ...]] = {
        frontend: () for frontend in leaving if frontend == freshly_opened(frontend)
    }
    # A breadth-first search, from all states that `open` gives.
    queue = list(paths)
    for frontend in queue:  # it grows meanwhile
        for transition in leaving.get(frontend, ()):
            if transition.after not in paths:
                paths[transition.after] = (*paths[frontend], transition)
                queue.append(transition.after)
    return paths


def freshly_opened(frontend: Frontend) -> Frontend:
    """Return a newly opened frontend with the options and the view of `frontend`.

    It has an empty journal if `frontend` has a journal.
    """
    journal = None if frontend.journal is None else ()
    return Frontend(frontend.options, frontend.view, journal=journal)


def why_untestable(
    transition: Transition, welcome: Welcome, wanted: frozenset[Profile], paths: Ways
) -> LeftOut | None:
    """Return why a recorded call cannot be tested on an adapter; None if it can."""
    capabilities = welcome.capabilities
    ops = required_calls(transition)
    if not capabilities.load:
        ops |= {"open", *(each.op for each in paths.get(transition.before, ()))}
    if OPERATIONS[transition.op].profile not in wanted:
        return LeftOut(transition, "its profile is not asked for")
    if lacking := sorted(ops - welcome.ops):
        return LeftOut(transition, f"the adapter does not have {lacking[0]}", lacks_call=True)
    reason = why_unreachable(transition, capabilities, paths)
    return LeftOut(transition, reason) if reason else None


def why_unreachable(transition: Transition, capabilities: Capabilities, paths: Ways) -> str:
    """Return why an adapter cannot be put in a recorded call's start state; empty if it can."""
    lead_in = () if capabilities.load else paths.get(transition.before, ())
    if capabilities.view == "log" and None in map(
        command_log, required_views((*lead_in, transition))
    ):
        return "the adapter takes views as logs, and no commands lead to this one"
    # `oracle` means that the adapter has its own hash, while the scope was searched with Malachi's.
    if capabilities.position == "oracle" and len(transition.before.view.ring) != 1:
        return "topics are routed by another hash there"
    if not capabilities.load and transition.before not in paths:
        return "no run from open leads there, and the adapter does not take states"
    if not capabilities.load and "oracle" in {capabilities.placement, capabilities.position}:
        return "the adapter hashes otherwise, and does not take states"
    return ""


def required_views(transitions: Iterable[Transition]) -> Iterator[View]:
    """Yield every view that must be sent to an adapter to play these transitions."""
    for transition in transitions:
        yield transition.before.view
        yield from (each for _, each in transition.args if isinstance(each, View))
        yield from (each.view.view for each in transition.heard if isinstance(each.view, Installed))


def required_calls(transition: Transition) -> set[str]:
    """Return the names of the calls that an adapter must support to replay a recorded call."""
    frontend = transition.before
    needed_for_state = {
        "journal": frontend.journal is not None,
        "unrecovered": bool(frontend.unrecovered),
    }
    return {transition.op, *(op for op, is_needed in needed_for_state.items() if is_needed)}


def scenarios_for_state(
    name: str,
    empty_backend: environment.Backend,
    transitions: list[Transition],
    capabilities: Capabilities,
    paths: Ways,
) -> Iterator[Scenario]:
    """Yield the scenarios that test all calls that start in the same frontend state.

    If the adapter can load states, one scenario tests all these calls. Otherwise each call gets its
    own scenario.
    """
    about = f"what a frontend may do in one state of a scope: {len(transitions)} calls"
    if capabilities.load:
        yield Scenario(
            name, empty_backend, tuple(load_and_call_steps(transitions, capabilities)), (), about
        )
        return
    lead_in = paths[transitions[0].before]
    for number, transition in enumerate(transitions, 1):
        initial = (lead_in[0] if lead_in else transition).before
        steps = (*opening_calls(initial), *map(call_step, (*lead_in, transition)))
        log = command_log(initial.view)
        commands = () if log is None else log.commands
        backend = environment.with_plane_history(empty_backend, initial.view, commands)
        yield Scenario(f"{name}-{number}", backend, steps, (), about)


def load_and_call_steps(
    transitions: list[Transition], capabilities: Capabilities
) -> Iterator[Step]:
    """Yield steps that load one state and make each call from it.

    If the adapter can fork, a last step checks that the original state is unchanged.
    """
    frontend = transitions[0].before
    is_forked = capabilities.fork and capabilities.brokers > 1
    if is_forked:
        yield Load(BASE, frontend)
    for transition in transitions:
        yield Fork(BROKER, BASE) if is_forked else Load(BROKER, frontend)
        yield call_step(transition)
    if is_forked:
        yield StateCheck(BASE)


def call_step(transition: Transition) -> BrokerCall:
    """Convert a recorded call into a scenario step that gets the same answers as recorded."""
    commands = (
        Injected("command", at, heard.reply, view=heard.view)
        for at, heard in enumerate(transition.heard)
    )
    reads = (Injected("read", at, reply) for at, reply in enumerate(transition.read))
    return BrokerCall(BROKER, transition.op, dict(transition.args), (*commands, *reads), NOW)


def opening_calls(frontend: Frontend) -> Iterator[BrokerCall]:
    """Yield an `open` call with a frontend's options, then `journal` if it keeps a journal."""
    args = plain_options(frontend.options) | {"view": ViewOf()}
    yield BrokerCall(BROKER, "open", args)
    if frontend.journal is not None:
        yield BrokerCall(BROKER, "journal")
