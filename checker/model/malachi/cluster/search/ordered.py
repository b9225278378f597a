"""A script with `steps`: one run, in which each act and each message has its place.

    1: f1 produces a0
    2: f1 rolls at once
    1: goes on, but the batch is lost

A number names an act. `goes on` delivers its oldest message, and `goes on with message 2` the next.
`goes on for r1.s0` counts only the messages about that segment, and a fault may name one likewise.
After the last step, the remaining messages arrive in the order of their sending, and the open
search's audit ends the run.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.cluster.acts.auditing import audit_lines
from malachi_model.checker.model.malachi.cluster.acts.scripts import GOES_ON, STEP, parse_task
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.registry import arrival
from malachi_model.checker.model.malachi.cluster.search.open_search import (
    AUDIT,
    MESSAGE,
    Audit,
    Budget,
    OpenSpace,
    Tasks,
)
from malachi_model.checker.model.malachi.cluster.search.space import Move, Option, State
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.situation import Situation, Used
from malachi_model.checker.model.malachi.cluster.state import Task, segment_in, segment_name
from malachi_model.checker.model.malachi.cluster.steps.stepping import Node, Parts, Sent, Stepper
from malachi_model.checker.search.model import Guard


class RuleVerdicts(NamedTuple):
    """What the invariants of single rules say about a run. The `Stepper` does not check those."""

    met: tuple[frozenset[str], ...]
    """For each transition, the invariants whose precondition it meets."""
    broken: frozenset[str]
    """The invariants that the last transition violates."""
    harms: frozenset[str]
    """The invariants of the `Stepper` that it violates. These have ended the run too."""


FindVerdicts = Callable[[frozenset[str]], RuleVerdicts]
"""Plays the run, and lets it go on after a violation of one of the given invariants."""


class RunStep(NamedTuple):
    """One line of `steps`: an act begins, or one of its messages arrives."""

    act: int
    line: str = ""
    """The script line of an act that begins; empty for a message."""
    message: int = 1
    """Which of the act's messages under way arrives, counted from the oldest."""
    faults: tuple[str, ...] = ()
    segment: str = ""
    """If it is set, `message` counts only the messages about the segment of this name."""

    def __str__(self) -> str:
        goes_on = f"goes on with message {self.message}" if self.message > 1 else "goes on"
        if self.segment:
            goes_on += f" for {self.segment}"
        what = self.line or goes_on
        return f"{self.act}: {what}" + (f", but {' and '.join(self.faults)}" if self.faults else "")

    def take_task(self, messages: Tasks) -> tuple[Task, Tasks]:
        """Return this step's task, and the messages that remain under way without it."""
        if self.line:
            task = parse_task(self.line, is_atomic=False)
        else:
            own = self._candidates(messages)
            task = Task(nothing_arrives.__name__, "f1", ())
            for at in own[self.message - 1 : self.message]:
                task, messages = messages[at], messages[:at] + messages[at + 1 :]
        return task._replace(words=str(self), fault=" and ".join(self.faults)), messages

    def _candidates(self, messages: Tasks) -> list[int]:
        """Return the indices of the messages among which this step's number `message` counts."""
        # `tag_messages` has labelled each message of this act with these words.
        words = str(RunStep(self.act))
        return [
            index
            for index, message in enumerate(messages)
            if message.words == words and (not self.segment or _segment_of(message) == self.segment)
        ]

    def by_segment(self, messages: Tasks) -> "RunStep":
        """Return this step with its message named by its segment, if it could be another's."""
        if self.line:
            return self
        own = self._candidates(messages)
        segments = [_segment_of(messages[index]) for index in own]
        if len(set(segments)) <= 1 or self.message > len(own):
            return self
        if not (segment := segments[self.message - 1]):
            return self
        return self._replace(segment=segment, message=segments[: self.message].count(segment))

    def tag_messages(self, sent: Sequence[Task]) -> Tasks:
        """Return the messages `sent`, each labelled with the number of this step's act."""
        words = str(RunStep(self.act))
        return tuple(each._replace(words=words) for each in sent)


def _segment_of(message: Task) -> str:
    """Return the name of the segment that a message is about, or an empty string."""
    segment_id = segment_in(message.given)
    return "" if segment_id is None else segment_name(segment_id)


@lru_cache(1 << 12)
def parse_step(text: str) -> RunStep:
    """Parse one step of a script, which must already have passed `scripts.mistakes_in`."""
    said = STEP.fullmatch(text)
    assert said is not None, "it is a step"
    faults = tuple(said["faults"].split(" and ")) if said["faults"] else ()
    if going := GOES_ON.fullmatch(said["what"]):
        return RunStep(int(said["act"]), "", int(going[1] or 1), faults, going[2] or "")
    return RunStep(int(said["act"]), said["what"], 1, faults)


@arrival
def nothing_arrives(cluster: Cluster) -> None:
    """Say that a step asks for a message which the rules have not sent."""
    cluster.say("it has no such message under way")


class OrderedSpace(OpenSpace):
    """The states of a script with `steps`. Each has one successor."""

    def __init__(self, script: Script, stepper: Stepper) -> None:
        super().__init__(script, 0, stepper)
        audit, _, may_audit = self.steps[AUDIT]
        going_on = Guard(may_audit.reads, _may_go_on)
        self.steps = ((audit, "run", may_audit), ("the run goes on", "run", going_on))
        self._also_met: dict[State, frozenset[str]] = {}
        self._last, self._also_broken = self.first, frozenset[str]()
        self._find: FindVerdicts | None = None
        self._without, self._harms = frozenset[str](), frozenset[str]()

    def add_verdicts(self, find: FindVerdicts, without: frozenset[str] = frozenset()) -> None:
        """Add the verdicts that `find` returns to those of the run's transitions."""
        met, self._also_broken, self._harms = find(without)
        self._find, self._without = find, without
        # Follow the run. A state has one move, whose second item is the next state.
        states = [self.first]
        while len(states) < len(met) and (found := super().moves(states[-1])):
            states.append(found[0][1])
        if without and len(states) < len(met):
            # A known bug explains a skipped violation, so the run ends there after all.
            self._also_broken = frozenset()
        assert len(states) == len(met) or not self._also_broken, "the violation has a transition"
        self._also_met, self._last = dict(zip(states, met, strict=False)), states[-1]

    def moves(self, state: State, step: int | None = None) -> list[Move]:
        """Return the transition out of a state. A violation from `add_verdicts` ends the run."""
        while self._find and (skipped := self._skipped_violations()):
            self.add_verdicts(self._find, self._without | skipped)
        found = super().moves(state, step)
        if not found or state not in self._also_met:
            return found
        ((number, after, verdict, option, done),) = found
        _, node, notes = after
        broken, met = verdict.broken, verdict.met | self._also_met[state]
        if state == self._last and self._also_broken and self.ended:
            broken, met = broken | self._also_broken, met | self._also_broken
            after = self.ended, node, notes
        return [(number, after, self.stepper.intern_verdict(broken, met, notes), option, done)]

    def _skipped_violations(self) -> frozenset[str]:
        """Return the violations at which `find` has stopped, but after which the run goes on."""
        is_skipped = self.stepper.is_skipped
        return frozenset(
            it
            for it in self._also_broken | self._harms
            if is_skipped and is_skipped(it, frozenset())
        )

    def options_of(self, variables: Parts) -> Sequence[Option]:
        """Return the next step of the script; after the last, the oldest message."""
        messages, budget = variables
        if not _may_go_on(messages, budget):
            return ()
        step = parse_step((budget.start or messages)[0].words)
        task, others = step.take_task(messages)
        left = partial(_remaining_work, step, others, budget._replace(start=budget.start[1:]))
        return [Option(MESSAGE, self.stepper.intern_work(task), left)]

    def _audit_for_state(self, node: Node) -> Audit:
        # The frontends come first in a state, and the audit does not depend on them.
        seen: Sequence[Any] = self.stepper.decode_state(node)[-4:]
        control, disks, around, callers = seen
        setup, used = self.stepper.setup, Used(())
        now = Situation(setup, control, disks, around, used, is_random_run=True, callers=callers)
        return self._audit_from_lines(tuple(audit_lines(now)))


def _may_go_on(messages: Tasks, budget: Budget | None) -> bool:
    """Return whether nothing is broken, and a step of the script or a message is left to run."""
    return budget is not None and bool(budget.start or messages)


def _remaining_work(step: RunStep, messages: Tasks, budget: Budget, sent: Sent) -> Parts:
    """Return the messages under way and the budget after a step that has sent `sent`."""
    return sent.mark_stale(messages) + step.tag_messages(sent.following + sent.late), budget
