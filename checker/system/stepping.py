"""Runs steps of the cluster, and remembers them.

A step has two halves. First its tasks change the cluster and report facts; then the observer takes
the facts. A task is remembered by the parts that it really read, and the observer by its notes and
the facts, so most steps of a search are looked up and not run.
"""

from collections.abc import Hashable
from typing import Any, NamedTuple, TypeVar
from weakref import WeakSet

from malachi_model.checker.invariants.facts import Fact
from malachi_model.checker.invariants.harm import broken_by
from malachi_model.checker.invariants.observer import (
    Configuration,
    History,
    first_history,
    observe,
)
from malachi_model.checker.protocol.rules import NOW, Rules
from malachi_model.checker.system.cluster import Cluster
from malachi_model.checker.system.state import BITS, POLICIES, Callers, Setup, Surroundings, Task
from malachi_model.reference import refreshing, vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.answers import Answer
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map

Value = TypeVar("Value", bound=Hashable)
Parts = tuple[Any, ...]
"""The values of `Setup.names`, in that order."""

_CACHE_IGNORES = ("id", "STEPPERS")  # the keys of memos, and the list of them

UNMET = "that fault does not come about"
MOST_KEPT = 2_000_000
"""With more remembered steps than this, all are forgotten."""


def configuration_of(setup: Setup) -> Configuration:
    """Return what the observer knows of a cluster."""
    return Configuration(setup.options, POLICIES, 1 << BITS, setup.first_offset)


def first_parts(setup: Setup) -> Parts:
    """Return the parts before anything happened: all frontends know the empty topics."""
    view = vnodes.sharded(setup.ring)
    for topic in setup.topics:
        view, _ = vnodes.command(view, CreateTopic(topic, BITS), NOW)
    fronts = [refreshing.journal(Frontend(setup.options, view))] * len(setup.frontends)
    history = first_history(configuration_of(setup), setup.frontends, setup.topics)
    return (*fronts, view, Map(), Surroundings(), Callers(), history)


class Performed(NamedTuple):
    """What one task did to the cluster."""

    changes: tuple[tuple[int, Hashable], ...]
    """The place and the new value of each part that changed."""
    following: tuple[Task, ...]
    late: tuple[Task, ...]
    facts: tuple[Fact, ...]
    chances: int
    possible: tuple[str, ...]
    scripted: tuple[str, ...]
    """The faults that the script asked for, and that have not happened yet."""


class Judged(NamedTuple):
    """What the observer made of the facts of a step."""

    history: History
    answers: tuple[Answer, ...]
    broken: frozenset[str]
    """The names of the invariants of harm that the answers break."""
    phrases: str


class Stepped(NamedTuple):
    """One way in which a step ends."""

    label: str
    parts: Parts
    following: tuple[Task, ...]
    late: tuple[Task, ...]
    judged: Judged
    chances: int
    """How often something could have gone wrong."""
    possible: tuple[str, ...]
    """The faults that a script could ask for."""


class Stepper:
    """Runs the steps of one cluster under one set of rules."""

    def __init__(self, setup: Setup, rules: Rules) -> None:
        self.setup, self.rules = setup, rules
        self._configuration = configuration_of(setup)
        self._values: dict[Hashable, Any] = {}
        """One object for each value, so that values can be told apart by identity."""
        self._alive: list[object] = []
        """Objects whose identity is part of a key below."""
        self._performed: dict[Hashable, Any] = {}
        """A tree for each task. A node is the place of the part that the task reads next, and its
        children by the identity of that part's value. A leaf is a `Performed`."""
        self._judged: dict[Hashable, Judged] = {}
        STEPPERS.add(self)

    def __reduce__(self) -> tuple[object, ...]:
        """Pickle it without its memos, whose keys are identities in this process."""
        return Stepper, (self.setup, self.rules)

    def forget(self) -> None:
        """Forget every step."""
        self._values, self._alive, self._performed, self._judged = {}, [], {}, {}

    def shared(self, value: Value) -> Value:
        """Return the one object that stands for all equal values."""
        found: Value = self._values.setdefault(value, value)
        return found

    def step(self, task: Task, parts: Parts, fault_at: int | None = None) -> Stepped:
        """Do a task, and all its messages too if it is whole. `fault_at` picks a fault, from 1."""
        if len(self._alive) > MOST_KEPT:
            self.forget()
        now, is_whole = list(parts), task.is_whole
        scripted = tuple(task.fault.split(" and ")) if task.fault else ()
        pending, done, chances = [task], list[Performed](), 0
        while pending:
            next_task = pending.pop()
            one = self._perform(next_task, now, is_whole, None, scripted)
            if fault_at is not None and chances < fault_at <= chances + one.chances:
                one = self._perform(next_task, now, is_whole, fault_at - chances, scripted)
                fault_at = None
            for place, value in one.changes:
                now[place] = value
            done.append(one)
            chances, scripted = chances + one.chances, one.scripted
            if is_whole:
                pending += one.following[::-1]
        judged = self._judge(now[-1], done, task.is_wrong)
        now[-1], said = judged.history, judged.phrases
        if scripted:
            said = f"{said}; {UNMET}" if said else UNMET
        label = f"{task.words}: {said}" if task.words and said else task.words or said
        if not is_whole:
            return Stepped(
                label, tuple(now), one.following, one.late, judged, chances, one.possible
            )
        late = tuple([each for one in done for each in one.late])
        possible = tuple([each for one in done for each in one.possible]) if scripted else ()
        return Stepped(label, tuple(now), (), late, judged, chances, possible)

    def _perform(
        self,
        task: Task,
        parts: list[Any],
        is_whole: bool,
        fault_at: int | None,
        scripted: tuple[str, ...],
    ) -> Performed:
        key = (id(task), is_whole, fault_at, scripted)
        node = self._performed.get(key)
        while type(node) is list:
            node = node[1].get(id(parts[node[0]]))
        if node is not None:
            return node  # type: ignore[no-any-return]
        cluster = Cluster(self.setup, self.rules, parts[:-1])
        cluster.is_whole, cluster.fault_at, cluster.scripted = is_whole, fault_at, list(scripted)
        cluster.perform(task)
        places, shared = [each % len(cluster.parts) for each in cluster.read], self.shared
        found = Performed(
            tuple(
                (at, shared(cluster.parts[at]))
                for at in places
                if cluster.parts[at] is not parts[at]
            ),
            tuple(map(shared, cluster.following)),
            tuple(map(shared, cluster.late)),
            shared(tuple(cluster.facts)),
            cluster.chances,
            tuple(cluster.possible),
            tuple(cluster.scripted),
        )
        self._alive.append((task, *(parts[at] for at in places)))
        children: dict[Hashable, Any] = self._performed
        edge: Hashable = key
        for at in places:
            children, edge = children.setdefault(edge, [at, {}])[1], id(parts[at])
        children[edge] = found
        return found

    def _judge(self, history: History, done: list[Performed], is_wrong: bool) -> Judged:
        key = (id(history), is_wrong, *[id(each.facts) for each in done])
        found = self._judged.get(key)
        if found is None:
            facts = [fact for each in done for fact in each.facts]
            after, answers, phrases = observe(
                self._configuration, history, facts, is_wrong=is_wrong
            )
            after = history if after is history else self.shared(after)
            found = self._judged[key] = Judged(
                after, answers, broken_by(answers), "; ".join(phrases)
            )
            self._alive.append(history)
        return found


STEPPERS: WeakSet[Stepper] = WeakSet()


def forget_steps() -> None:
    """Let every stepper forget its steps, so that the rules are run again."""
    for stepper in STEPPERS:
        stepper.forget()
