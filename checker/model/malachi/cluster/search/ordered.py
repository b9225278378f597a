"""A script with `steps`: one run, in which each act and each message has its place.

    1: f1 produces a0
    2: f1 rolls at once
    1: goes on, but the batch is lost

A number names an act. `goes on` delivers its oldest message, and `goes on with message 2` the next.
`goes on for r1.s0` counts only the messages about that segment, and a fault may name one likewise.
After the last step, the remaining messages arrive in the order of their sending, and the open
search's audit ends the run.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache, partial
from itertools import islice
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.cluster.acts.auditing import audit_lines
from malachi_model.checker.model.malachi.cluster.acts.scripts import GOES_ON, STEP, parse_task
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.registry import arrival
from malachi_model.checker.model.malachi.cluster.search.open_search import (
    AUDIT,
    MESSAGE,
    Audit,
    AuditAct,
    Budget,
    OpenSpace,
    Tasks,
)
from malachi_model.checker.model.malachi.cluster.search.space import Move, Option, State
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.situation import Situation, Used
from malachi_model.checker.model.malachi.cluster.state import Task, segment_in, segment_name
from malachi_model.checker.model.malachi.cluster.steps.stepping import (
    Node,
    Parts,
    Sent,
    Stepper,
    Verdict,
)
from malachi_model.checker.search.model import Guard


class TaskVerdict(NamedTuple):
    """What a player says about one step of a run, or about one act of its audit.

    Unlike the `Stepper`, a player checks the invariants of single rules, and knows the result of
    the experiments on known bugs.
    """

    met: frozenset[str] = frozenset()
    """The invariants of the rules whose precondition is met."""
    broken: frozenset[str] = frozenset()
    """The violated invariants that no known bug explains. They end the run."""
    known: tuple[tuple[str, str], ...] = ()
    """The other violated invariants, each with its bug."""


FindVerdicts = Callable[[frozenset[str]], Sequence[TaskVerdict]]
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

    def by_segment(self, messages: Tasks) -> RunStep:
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

    def __init__(self, script: Script, stepper: Stepper, find: FindVerdicts) -> None:
        super().__init__(script, 0, stepper)
        audit, _, may_audit = self.steps[AUDIT]
        going_on = Guard(may_audit.reads, _may_go_on)
        self.steps = ((audit, "run", may_audit), ("the run goes on", "run", going_on))
        self._find, self._without = find, frozenset[str]()
        self._follow_the_run()

    def _follow_the_run(self) -> None:
        """Play the run, and note for each state how many of its tasks come before."""
        self._played = self._find(self._without)
        self._positions: dict[State, int] = {}
        state = self.first
        for position in range(len(self._played)):
            self._positions[state] = position
            if not _may_go_on(*state[0].variables):
                break
            state = self._next_step(state)[1]

    def moves(self, state: State, step: int | None = None) -> list[Move]:
        """Return the transition out of a state. Only an unexplained violation ends the run."""
        while skipped := self._skipped_violations():
            self._without |= skipped
            self._follow_the_run()
        if state[0] is self.ended:
            return []
        if _may_go_on(*state[0].variables):
            return [] if step == AUDIT else [self._next_step(state)]
        return [self._whole_audit(state)[0]] if step in {None, AUDIT} else []

    def _skipped_violations(self) -> frozenset[str]:
        """Return the violations at which the player stopped, but after which the run goes on."""
        is_skipped = self.stepper.is_skipped
        return frozenset(
            name for name in self._played[-1].broken if is_skipped and is_skipped(name, ())
        )

    def _with_player(self, verdict: Verdict, state: State, later: int = 0) -> Verdict:
        """Add the player's verdict to the stepper's, for the task `later` ones after a state."""
        position = self._positions.get(state, len(self._played)) + later
        if position >= len(self._played):  # a rule was replaced after the run had been played
            return verdict
        met, broken, known = self._played[position]
        broken |= verdict.broken.difference(dict(known))
        met = met.union(verdict.met, broken, dict(known))
        return self.stepper.intern_verdict(Verdict(broken, met, known=known))

    def _next_step(self, state: State) -> Move:
        """Return the transition of the script's next step, or of the oldest message."""
        agenda, node, notes = state
        (option,) = self.options(agenda, node)
        ((node, done),) = self.stepper.run_task(node, option.work)
        notes, verdict = self.stepper.judge_facts(notes, done.told)
        verdict = self._with_player(verdict, state)
        left = self.ended if verdict.broken else self._agenda_after(option, done.sent)
        return MESSAGE, (left, node, notes), verdict, option, done

    def _whole_audit(self, state: State) -> tuple[Move, int]:
        """Return the audit's transition, and how many of its acts a trace shows.

        All acts are judged, up to an unexplained violation. The transition ends after the last one
        that shows something new.
        """
        whole, end, shown = Verdict(frozenset(), frozenset()), state, 0
        for index, act in enumerate(self._acts_of_audit(state)):
            verdict = self._with_player(act.verdict, state, index)
            known = tuple(dict.fromkeys(whole.known + verdict.known))
            if verdict.broken or known != whole.known:
                end, shown = (self.ended, act.node, act.notes), index + 1
            whole = Verdict(verdict.broken, whole.met | verdict.met, verdict.bugs, known)
            if verdict.broken:
                break
        whole.known = tuple(pair for pair in whole.known if pair[0] not in whole.broken)
        return (AUDIT, end, self.stepper.intern_verdict(whole), None, None), shown

    def _shown_of_audit(self, state: State) -> Iterator[AuditAct]:
        return islice(self._acts_of_audit(state), self._whole_audit(state)[1])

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
        now = Situation(
            setup,
            control,
            disks,
            around,
            used,
            is_random_run=True,
            callers=callers,
            has_full_sets=self.stepper.rules.keep_sets_full is not None,
            release=self.stepper.rules.release,
        )
        return self._audit_from_lines(tuple(audit_lines(now)))


def _may_go_on(messages: Tasks, budget: Budget | None) -> bool:
    """Return whether nothing is broken, and a step of the script or a message is left to run."""
    return budget is not None and bool(budget.start or messages)


def _remaining_work(step: RunStep, messages: Tasks, budget: Budget, sent: Sent) -> Parts:
    """Return the messages under way and the budget after a step that has sent `sent`."""
    return sent.mark_stale(messages) + step.tag_messages(sent.following + sent.late), budget
