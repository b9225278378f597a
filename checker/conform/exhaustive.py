"""Every local transition of a frontend in a declared scope, as a case for one adapter.

A world runs the reference's functions through its rules. Here each rule also notes what it was
called with, and what each command was answered: one function of one frontend, in one state, with
one set of answers. The search calls a rule once for each set of values that it reads, so what is
noted is all that a frontend of the scope can be brought to do.

An adapter that takes states is put into each, and one that forks is put there once. Another is
brought there from `open` by the shortest run of transitions, each answered as it was in the scope.
What cannot be played is counted by its reason: nothing is passed over in silence.
"""

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Any

from malachi_model.checker.conform.logged_views import log_of
from malachi_model.checker.conform.messages import Capabilities, Welcome, load
from malachi_model.checker.conform.scenarios import Scenario
from malachi_model.checker.conform.serving import frontend_told
from malachi_model.checker.conform.state import BLANK
from malachi_model.checker.conform.steps import Call, Fork, Load, Look, Step, ViewOf
from malachi_model.checker.differences import shown
from malachi_model.checker.protocol.calls import Profile, opened_with
from malachi_model.checker.protocol.environment import (
    ANSWERS,
    Coming,
    CommandAnswer,
    Fault,
    Installed,
    World,
    world_at,
    world_of,
)
from malachi_model.checker.protocol.events import Event, observed
from malachi_model.checker.protocol.operations import OPERATIONS
from malachi_model.checker.protocol.rules import NOW
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.world.behaviours import worlds
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, ReadReply
from malachi_model.spec.vocabulary import (
    PolicyName,
    TopicPolicy,
)


@dataclass(frozen=True, slots=True)
class Heard:
    """What a command was answered, and what became of the caller's view."""

    reply: CommandReply
    view: Coming


@dataclass(frozen=True, slots=True)
class Transition:
    """One function of one frontend, in one state, with one set of answers."""

    op: str
    before: Frontend
    args: tuple[tuple[str, Any], ...]
    heard: tuple[Heard, ...]
    after: Frontend
    read: tuple[ReadReply, ...] = ()
    """What its reads were answered, in order."""

    def __str__(self) -> str:
        # Lists of known failures hold the names, so a field that came later shows only when set.
        before = shown(self.before).replace(f", guessed={shown(frozenset())}", "")
        before = before.replace(f", durable={shown(Map())}, closed={shown(Map())}", "")
        said = f"{self.op} {before} {shown(self.args)} {shown(self.heard)}"
        return f"{said} {shown(self.read)}" if self.read else said

    @property
    def name(self) -> str:
        """What names just this transition."""
        return digest(str(self))


def digest(text: str) -> str:
    """Twelve characters that stand for a text."""
    return hashlib.sha256(text.encode()).hexdigest()[:12]


def coming(held: View, command: Command, after: View) -> Coming:
    """How a view came: not at all, by the command itself, or whole."""
    if after == held:
        return "keep"
    return "apply" if vnodes.command(held, command, NOW)[0] == after else Installed(after)


UNLEARNT = frozenset({"open", "journal"})
"""Calls that only begin a frontend: a transition begins with the state that they lead to."""


def transition_of(event: Event) -> Transition:
    """Return the transition that a call made."""
    heard = tuple(
        Heard(answer[1], coming(asked[0], asked[1], answer[0]))
        for kind, asked, answer in event.effects
        if kind == "command"
    )
    replies = tuple(each.answer for each in event.effects if each.kind == "read")
    args = tuple(event.args.items())
    return Transition(event.call, event.before, args, heard, event.after, replies)


LEARNT = (
    *("race", "recovery", "merge-raft", "split-again"),
    *("read-overrun", "read-group-raft", "read-holes", "read"),
    *("overlap", "journal", "journal-raft", "refresh", "refresh-raft", "policy", "heal"),
)
"""The scopes whose transitions are cases."""


@dataclass(frozen=True, slots=True)
class Learnt:
    """All local transitions of a scope."""

    scope: str
    transitions: tuple[Transition, ...]
    hash: str
    """What names just these transitions."""
    policies: Map[PolicyName, TopicPolicy] = Map()
    """What its policy names stand for."""


@cache
def learnt(scope: str) -> Learnt:
    """Search a scope, and note every transition of its frontends."""
    found: dict[Transition, None] = {}
    policies: dict[PolicyName, TopicPolicy] = {}

    def note(event: Event) -> None:
        if event.call not in UNLEARNT:
            found.setdefault(transition_of(event))
        for kind, asked, answer in event.effects:
            if kind == "policy" and answer is not None:
                policies[asked[0]] = answer

    search(worlds.model_named(scope, observed(worlds.rules_of(scope), note)))
    lines = "\n".join(sorted(map(str, found)))
    return Learnt(scope, tuple(found), digest(lines), Map(policies))


EDGES = "edges"
"""What they are asked for by, as a scope is."""


def term_of(one: Transition) -> dict[str, Any]:
    """A case as it stands in the file."""
    told = load(0, "", one.before)
    answers = [CommandAnswer(each.reply, each.view) for each in one.heard]
    return {
        "op": one.op,
        **{name: told[name] for name in ("options", "state", "ring")},
        "args": OPERATIONS[one.op].encode(dict(one.args)),
        "heard": [ANSWERS["command"].encode(each) for each in answers],
    }


def read(line: str) -> Transition:
    """A case of the file."""
    term = json.loads(line)
    before = frontend_told(term, BLANK.options)
    args = OPERATIONS[term["op"]].decode(term["args"])
    answers = [ANSWERS["command"].decode(each, "heard") for each in term["heard"]]
    heard = tuple(Heard(each.reply, each.view) for each in answers)
    return Transition(term["op"], before, tuple(args.items()), heard, before)


@cache
def learnt_edges() -> Learnt:
    """All cases, as if a scope had them."""
    text = files("malachi_model.checker.conform").joinpath("edges.jsonl").read_text("utf-8")
    digest = hashlib.sha256(text.encode()).hexdigest()[:12]
    return Learnt(EDGES, tuple(map(read, text.splitlines())), digest)


SOURCES = (*LEARNT, EDGES)
"""Where transitions come from: scopes, and the edges of conditions."""
BROKER, BASE = "f1", "base"
LACKS = "the adapter does not have"
"""The reason of a transition that needs a missing call begins with these words."""


@dataclass(frozen=True, slots=True)
class LeftOut:
    """A transition that is no case for an adapter."""

    transition: Transition
    reason: str

    def line(self) -> str:
        """`record_fence 0f3c9a51d2b7: the adapter does not have record_fence`."""
        return f"{self.transition.op} {self.transition.name}: {self.reason}"


@dataclass(frozen=True, slots=True)
class Exhaustive:
    """The transitions of a scope, as far as an adapter can be brought to make them."""

    scope: str
    hash: str
    total: int
    scenarios: tuple[Scenario, ...]
    left_out: tuple[LeftOut, ...]

    @property
    def covered(self) -> int:
        """How many are cases."""
        return self.total - len(self.left_out)

    @property
    def reasons(self) -> Mapping[str, int]:
        """How many are no cases, by the reason."""
        return dict(sorted(Counter(each.reason for each in self.left_out).items()))

    @property
    def unsupported(self) -> int:
        """Counts the transitions that need a call that the adapter does not have."""
        return sum(each.reason.startswith(LACKS) for each in self.left_out)

    def line(self) -> str:
        """`race (4173c3ad1cb6): 641 of 641 transitions`, and why the others are left out."""
        reasons = "".join(f"; {count:,} left out: {why}" for why, count in self.reasons.items())
        said = f"{self.covered:,} of {self.total:,} transitions{reasons}"
        return f"{self.scope} ({self.hash}): {said}"


def exhaustive(scope: str, welcome: Welcome, profiles: Iterable[Profile]) -> Exhaustive:
    """The cases of a scope for an adapter, and of these profiles."""
    found = learnt_edges() if scope == EDGES else learnt(scope)
    wanted = frozenset(profiles)
    left_out: list[LeftOut] = []
    ways = ways_from_open(found)
    groups: dict[Frontend, list[Transition]] = {}
    for one in found.transitions:
        why = reason(one, welcome, wanted, ways)
        if why:
            left_out.append(LeftOut(one, why))
        else:
            groups.setdefault(one.before, []).append(one)
    can, world = welcome.capabilities, world_of("memory", policies=found.policies)
    scenarios = tuple(
        scenario
        for number, several in enumerate(groups.values(), 1)
        for scenario in scenarios_of(f"local-{scope}-{number}", world, several, can, ways)
    )
    return Exhaustive(scope, found.hash, len(found.transitions), scenarios, tuple(left_out))


Ways = Mapping[Frontend, tuple[Transition, ...]]
"""By state: the shortest run of transitions that leads there from a broker that was opened."""


def ways_from_open(found: Learnt) -> Ways:
    """The shortest ways to all states that transitions lead to."""
    leaving: dict[Frontend, list[Transition]] = {}
    for one in found.transitions:
        leaving.setdefault(one.before, []).append(one)
    ways: dict[Frontend, tuple[Transition, ...]] = {
        front: () for front in leaving if front == as_opened(front)
    }
    reached = list(ways)
    for front in reached:  # it grows meanwhile
        for one in leaving.get(front, ()):
            if one.after not in ways:
                ways[one.after] = (*ways[front], one)
                reached.append(one.after)
    return ways


def as_opened(front: Frontend) -> Frontend:
    """A frontend with these options, as it was opened on this view, with or without a journal."""
    journal = None if front.journal is None else ()
    return Frontend(front.options, front.view, journal=journal)


def reason(one: Transition, welcome: Welcome, wanted: frozenset[Profile], ways: Ways) -> str:
    """Why a transition is no case for an adapter; nothing where it is one."""
    can = welcome.capabilities
    ops = ops_of(one) if can.load else {*ops_of(one), "open", *(each.op for each in way(one, ways))}
    if OPERATIONS[one.op].profile not in wanted:
        return "its profile is not asked for"
    if lacking := sorted(ops - welcome.ops):
        return f"{LACKS} {lacking[0]}"
    return unreachable(one, can, ways)


def unreachable(one: Transition, can: Capabilities, ways: Ways) -> str:
    """Why an adapter cannot be brought into the state before; nothing where it can."""
    behind = () if can.load else way(one, ways)
    if can.view == "log" and None in map(log_of, views_of((*behind, one))):
        return "the adapter takes views as logs, and no commands lead to this one"
    if can.position == "oracle" and len(one.before.view.ring) != 1:
        return "topics are routed by another hash there"
    if not can.load and one.before not in ways:
        return "no run from open leads there, and the adapter does not take states"
    if not can.load and "oracle" in {can.placement, can.position}:
        return "the adapter hashes otherwise, and does not take states"
    return ""


def way(one: Transition, ways: Ways) -> tuple[Transition, ...]:
    """What comes before a transition, where anything is known to lead to it."""
    return ways.get(one.before, ())


def views_of(several: Iterable[Transition]) -> Iterator[View]:
    """The views that an adapter has to be told for some transitions."""
    for one in several:
        yield one.before.view
        yield from (each for _, each in one.args if isinstance(each, View))
        yield from (each.view.view for each in one.heard if isinstance(each.view, Installed))


def ops_of(one: Transition) -> set[str]:
    """The calls that an adapter needs for a transition, those behind its state among them."""
    front = one.before
    behind = {
        "journal": front.journal is not None,
        "unrecovered": bool(front.unrecovered),
    }
    return {one.op, *(op for op, is_needed in behind.items() if is_needed)}


def scenarios_of(
    name: str, world: World, several: list[Transition], can: Capabilities, ways: Ways
) -> Iterator[Scenario]:
    """The transitions out of one state: in one run where states are taken, else a run each."""
    about = f"what a frontend may do in one state of a scope: {len(several)} calls"
    if can.load:
        yield Scenario(name, world, tuple(loaded(several, can)), (), about)
        return
    before = way(several[0], ways)
    for number, one in enumerate(several, 1):
        begun = (before[0] if before else one).before
        steps = (*opened(begun), *map(called, (*before, one)))
        log = log_of(begun.view)
        told = () if log is None else log.commands
        there = world_at(world, begun.view, told)
        yield Scenario(f"{name}-{number}", there, steps, (), about)


def loaded(several: list[Transition], can: Capabilities) -> Iterator[Step]:
    """A state, and each call from there. Where it can be forked, it is also left as it was."""
    front = several[0].before
    is_forked = can.fork and can.brokers > 1
    if is_forked:
        yield Load(BASE, front)
    for one in several:
        yield Fork(BROKER, BASE) if is_forked else Load(BROKER, front)
        yield called(one)
    if is_forked:
        yield Look(BASE)


def called(one: Transition) -> Call:
    """A transition as a call whose effects are answered as they were in the scope."""
    commands = (
        Fault("command", at, heard.reply, view=heard.view) for at, heard in enumerate(one.heard)
    )
    reads = (Fault("read", at, reply) for at, reply in enumerate(one.read))
    return Call(BROKER, one.op, dict(one.args), (*commands, *reads), NOW)


def opened(front: Frontend) -> Iterator[Call]:
    """A broker is opened as a frontend was."""
    args = opened_with(front.options) | {"view": ViewOf()}
    yield Call(BROKER, "open", args)
    if front.journal is not None:
        yield Call(BROKER, "journal")
