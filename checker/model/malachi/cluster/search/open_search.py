"""The open search, which follows no script: any act may begin at any time, up to a limit.

An act is something that a client, an operator or a timer starts. A few fixed acts come first.
Whenever no message is in transit, a final audit lets the cluster settle and checks that it serves
clients.

A state is (agenda, node, notes): the messages and the budget, the cluster, and the observer's
history. A move is (step index, next state, verdict, chosen option, its result).
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from operator import itemgetter
from typing import NamedTuple

from malachi_model.checker.model.malachi.cluster.acts.auditing import audit_lines
from malachi_model.checker.model.malachi.cluster.acts.scripts import (
    acts_of,
    kinds_of_acts,
    parse_task,
)
from malachi_model.checker.model.malachi.cluster.search.space import (
    Agenda,
    Doing,
    Move,
    Option,
    Space,
    State,
)
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.situation import Situation, Used
from malachi_model.checker.model.malachi.cluster.state import Surroundings, Task
from malachi_model.checker.model.malachi.cluster.steps.stepping import (
    COPIES,
    DOWN,
    PLANE,
    Node,
    Notes,
    Parts,
    Sent,
    Stepper,
    Verdict,
    Work,
)
from malachi_model.checker.search.model import Guard

Tasks = tuple[Task, ...]
AUDIT, MESSAGE, ACT, START = range(4)
"""The indices of the model's four steps: final check, message, new act, and fixed start."""
_seen = itemgetter(PLANE, COPIES, DOWN)
"""Extracts the control plane, the disks and the stopped brokers from an encoded state.

These three decide which acts may begin.
"""


class Budget(NamedTuple):
    """How many more acts and faults a search may use, and the record names that it has used."""

    acts: int
    faults: int
    used: Used
    start: Tasks = ()
    """The fixed acts at the start of the script that have not run yet."""
    begun: tuple[str, ...] = ()
    """The acts begun so far, sorted; used only if the search is split into parts.

    They are kept only until there are enough to decide which part searches the run.
    """


class Audit(NamedTuple):
    """The remaining steps of the audit, which ends a run by checking that clients are served.

    It is a linked list, and each link caches its results.
    """

    work: Work
    rest: Audit | None
    found: dict[tuple[Node, Notes], tuple[Node, Notes, Verdict]]
    """For each state in which the audit began, the state in which it ended, and the verdict.

    The audit ends early at the first state in which an invariant breaks.
    """


class AuditAct(NamedTuple):
    """One act of an audit, with the state after it."""

    task: Task
    label: Callable[[], str]
    node: Node
    notes: Notes
    verdict: Verdict


def _has_fixed_acts_left(_messages: Tasks, budget: Budget | None) -> bool:
    return budget is not None and bool(budget.start)


def _may_audit(messages: Tasks, budget: Budget | None) -> bool:
    """Return whether the audit may begin: nothing is broken, and no fixed act or message waits."""
    return budget is not None and not (budget.start or messages)


def _has_messages(messages: Tasks, budget: Budget | None) -> bool:
    """Return whether a message is under way, and the acts that set up the run are all done."""
    return budget is not None and not budget.start and bool(messages)


def _may_begin_act(_messages: Tasks, budget: Budget | None) -> bool:
    """Return whether the opening script is done, and the budget still has an act left."""
    return budget is not None and not budget.start and budget.acts > 0


class OpenSpace(Space):
    """The state space of the open search, in which any act may begin at any time.

    Besides the cluster, a state holds the messages in transit and a `Budget` of acts and faults.
    The budget is None once an invariant is broken.
    """

    ended: Agenda

    def __init__(self, script: Script, faults: int, stepper: Stepper) -> None:
        start = tuple(parse_task(line, is_atomic=True) for line in script.first)
        start += tuple(Task("", "", (), line) for line in script.steps)
        budget = Budget(script.acts, faults, Used((0,) * script.frontends), start)
        super().__init__(stepper, {"messages": (), "budget": budget})
        self.ended = self.intern_agenda(((), None))
        steps = (
            ("the audit", "audit", _may_audit),
            ("a message arrives", "message", _has_messages),
            ("an act begins", "act", _may_begin_act),
            ("the start goes on", "start", _has_fixed_acts_left),
        )
        self.steps = tuple(
            (name, rule, Guard(self.names[:2], guard))
            for name, rule, guard in (steps if start else steps[:START])
        )
        self._allowed = [it for kind in script.anytime or kinds_of_acts() for it in acts_of(kind)]
        self._lines: dict[Hashable, tuple[str, ...]] = {}
        self._offered: dict[tuple[Agenda, tuple[str, ...]], tuple[Option, ...]] = {}
        self._audits: dict[Hashable, Audit] = {}
        self._order: dict[Task, str] = {}
        self._acts, self._deciding = script.acts, 0
        self._is_own: Callable[[tuple[str, ...]], bool] = bool

    def narrow(self, acts: int, is_own: Callable[[tuple[str, ...]], bool]) -> None:
        """Restrict the search to one part of a split search; call this before it begins.

        A run is kept if `is_own` accepts its first script lines, sorted. `acts` is the number
        of these lines.
        """
        self._deciding, self._is_own = acts, is_own

    # Acts and messages

    def options_of(self, variables: Parts) -> Sequence[Option]:
        """Return the next fixed act, or after the last of them each message under way."""
        messages, budget = variables
        if _has_fixed_acts_left(*variables):
            left = partial(self._remaining_work, messages, budget._replace(start=budget.start[1:]))
            return [Option(START, self.stepper.intern_work(budget.start[0]), left)]
        return [
            option
            for at, task in enumerate(messages)
            # Equal messages are adjacent, and one of them stands for all.
            if not at or task != messages[at - 1]
            for option in self._task_options(
                MESSAGE, task, messages[:at] + messages[at + 1 :], budget
            )
        ]

    def options(self, agenda: Agenda, node: Node) -> Sequence[Option]:
        """Return all that may run next: each pending message, and each possible new act."""
        fixed = super().options(agenda, node) if agenda.options is None else agenda.options
        messages, budget = agenda.variables
        if budget is None or not budget.acts or budget.start:
            return fixed
        key = (budget.used, _seen(node.numbers))
        lines = self._lines.get(key)
        if lines is None:
            now = self._situation(node, budget.used)
            lines = self._lines[key] = tuple(one for act in self._allowed for one in act.lines(now))
        found = self._offered.get((agenda, lines))
        if found is None:
            acts = (one for line in lines for one in self._options_for_act(line, messages, budget))
            found = self._offered[agenda, lines] = (*fixed, *acts)
        return found

    def _situation(self, node: Node, used: Used) -> Situation:
        """Return a node's control plane, disks and stopped brokers as a `Situation`."""
        control, disks, down = map(self.stepper.values.__getitem__, _seen(node.numbers))
        setup, is_full = self.stepper.setup, self.stepper.rules.keep_sets_full is not None
        return Situation(
            setup,
            control,
            disks,
            Surroundings(down=down),
            used,
            has_full_sets=is_full,
            release=self.stepper.rules.release,
        )

    def _options_for_act(self, line: str, messages: Tasks, budget: Budget) -> Iterator[Option]:
        """Return the ways to begin act `line`; none if another part of a split search owns it."""
        task = parse_task(line, is_atomic=False)
        used = budget.used.after(task, self.stepper.setup.frontends)
        after, number = Budget(budget.acts - 1, budget.faults, used), self._acts - budget.acts + 1
        # This is the run's act `number`, from 1. The first `_deciding` acts decide who owns the
        # run.
        if number <= self._deciding:
            begun = tuple(sorted((*budget.begun, line)))
            if number < self._deciding:
                after = after._replace(begun=begun)
            elif not self._is_own(begun):
                return iter(())
        return self._task_options(ACT, task, messages, after)

    def _task_options(
        self, step: int, task: Task, messages: Tasks, budget: Budget
    ) -> Iterator[Option]:
        """Yield the options to run an act or message: without a fault, and with one.

        The second option needs a fault left in the budget. An act that changes nothing does not
        count against the allowed number of acts.
        """
        for is_faulty in (False, True) if budget.faults else (False,):
            budget_left = budget._replace(faults=budget.faults - is_faulty)
            left = partial(self._remaining_work, messages, budget_left)
            work = self.stepper.intern_work(task, is_faulty=is_faulty)
            yield Option(step, work, left, step == ACT)

    def _remaining_work(self, messages: Tasks, budget: Budget, sent: Sent) -> Parts:
        """Return the messages under way after a step, in canonical order, and the budget."""
        under_way = sent.mark_stale(messages) + sent.following + sent.late
        return tuple(sorted(under_way, key=self._sort_key)) if under_way[1:] else under_way, budget

    def _sort_key(self, task: Task) -> str:
        return self._order.get(task) or self._order.setdefault(task, repr(task))

    # The audit

    def moves(self, state: State, step: int | None = None) -> list[Move]:
        """Return every transition out of a state, or only those of the step with index `step`.

        If no message is in transit, one transition is the final audit, which checks that clients
        are served. It leads back to the same state unless it finds a violation.
        """
        agenda, node, notes = state
        found = super().moves(state, step)
        if not agenda.variables[0] and _may_audit(*agenda.variables) and step in {None, AUDIT}:
            node, notes, verdict = self._run_audit(self._audit_for_state(node), node, notes)
            after = (self.ended, node, notes) if verdict.broken else state
            found.insert(0, (AUDIT, after, verdict, None, None))
        return found

    def _audit_for_state(self, node: Node) -> Audit:
        """Return the cached audit whose script lines suit the cluster's state `node`."""
        key = _seen(node.numbers)
        if key not in self._audits:
            lines = tuple(audit_lines(self._situation(node, Used(()))))
            self._audits[key] = self._audit_from_lines(lines)
        return self._audits[key]

    def _audit_from_lines(self, lines: tuple[str, ...]) -> Audit:
        """Return the cached chain of `Audit` steps that runs these script lines in order."""
        if lines not in self._audits:
            work = self.stepper.intern_work(parse_task(lines[0], is_atomic=True))
            self._audits[lines] = Audit(
                work, self._audit_from_lines(lines[1:]) if lines[1:] else None, {}
            )
        return self._audits[lines]

    def _run_audit(self, audit: Audit, node: Node, notes: Notes) -> tuple[Node, Notes, Verdict]:
        """Run the remaining steps of the final check (audit) that clients are served.

        Returns the cluster, the observer's state and a verdict. Results are cached after every
        step, since audits that begin in different states soon reach the same state.
        """
        found = audit.found.get((node, notes))
        if found is None:
            ((after, done),) = self.stepper.run_task(node, audit.work)
            noted, verdict = self.stepper.judge_facts(notes, done.told)
            found = after, noted, verdict
            if audit.rest is not None and not verdict.broken:
                after, noted, later = found = self._run_audit(audit.rest, after, noted)
                if not verdict.met <= later.met:
                    met = verdict.met | later.met
                    found = after, noted, self.stepper.intern_verdict(replace(later, met=met))
            audit.found[node, notes] = found
        return found

    def _acts_of_audit(self, state: State) -> Iterator[AuditAct]:
        """Run and yield the acts of the audit one by one, whatever they violate."""
        _, node, notes = state
        audit: Audit | None = self._audit_for_state(node)
        while audit is not None:
            ((node, done),) = self.stepper.run_task(node, audit.work)
            label = partial(self.stepper.label, audit.work.task, notes, done)
            notes, verdict = self.stepper.judge_facts(notes, done.told)
            yield AuditAct(audit.work.task, label, node, notes, verdict)
            audit = audit.rest

    def _shown_of_audit(self, state: State) -> Iterator[AuditAct]:
        """Yield the acts of the audit that a trace shows: those up to the first violation."""
        for act in self._acts_of_audit(state):
            yield act
            if act.verdict.broken:
                return

    def label(self, state: State, move: Move) -> str:
        """Return the description of a transition for a trace."""
        if move[0] != AUDIT:
            return super().label(state, move)
        if move[1] == state:
            return "the audit finds nothing"
        *earlier, last = (act.label() for act in self._shown_of_audit(state))
        return "the audit: " + " / ".join([*(each for each in earlier if ": " in each), last])

    def tasks_of_move(self, state: State, move: Move) -> Sequence[Doing]:
        """Return the tasks that a transition runs. An audit that finds nothing has none."""
        if move[0] != AUDIT:
            return super().tasks_of_move(state, move)
        return [(act.task, None) for act in self._shown_of_audit(state)] if move[1] != state else []
