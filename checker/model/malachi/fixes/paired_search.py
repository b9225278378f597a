"""Searches all short sequences of operations for one that a fix makes worse.

This is a breadth-first search of a product: a state is a pair of clusters, one with the fix and one
without, and a transition runs the same operation with the same fault in both. For example, both run
"f1 rolls, but the fence is lost". Every pair is audited, and `paired_runs` compares the harm.

A consumer may catch up before each operation, because one at the end of the log notices most.
Operations do not overlap here. Races are left to the known bugs' scripts and to the random runs.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.cluster.acts.auditing import audit_lines
from malachi_model.checker.model.malachi.cluster.acts.scripts import acts_of, parse_task
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.situation import Situation, Used
from malachi_model.checker.model.malachi.cluster.steps.stepping import (
    Done,
    Node,
    Notes,
    Stepper,
    initial_variables,
)
from malachi_model.checker.model.malachi.fixes.fix_results import Harm, Harms
from malachi_model.checker.model.malachi.fixes.paired_runs import added_harms, harms_of

OPERATIONS = 2
"""How many operations follow the start of a search."""
KINDS = ("produce", "roll", "reshape", "refresh", "restart", "expire", "stop", "failover")
"""The kinds of operations that decide where a range ends."""
CATCH_UP = "the consumer reads through f1"

Lines = tuple[str, ...]


class State(NamedTuple):
    """One cluster, the observer's history, and the harm so far."""

    node: Node
    notes: Notes
    harms: Harms = frozenset()


class Side:
    """Runs script lines on one version of the rules, and memoises the results."""

    def __init__(self, script: Script, rules: Rules) -> None:
        self.script = script
        self._stepper = stepper = Stepper(script.setup, rules)
        self._audited: dict[tuple[Lines, Node, Notes], Harms] = {}
        *variables, history = initial_variables(script.setup)
        self.initial = State(stepper.encode_state(variables), stepper.encode_history(history))

    def _perform(self, state: State, line: str) -> tuple[Node, Done]:
        work = self._stepper.intern_work(parse_task(line, is_atomic=True))
        # No fault is chosen freely, so there is exactly one (next state, result).
        return self._stepper.run_task(state.node, work)[0]

    def after(self, state: State, *lines: str, is_audit: bool = False) -> State:
        """Return the state after some lines, each with all its messages."""
        for line in lines:
            node, done = self._perform(state, line)
            notes, verdict = self._stepper.judge_facts(state.notes, done.told)
            state = State(node, notes, state.harms | harms_of(verdict.broken, is_audit=is_audit))
        return state

    def situation(self, state: State, produces: int = 0) -> Situation:
        """Return what the acts see of a state, after at most so many produces."""
        # A state has the frontends first, and then these four variables.
        shared: Sequence[Any] = self._stepper.decode_state(state.node)[-4:]
        control, disks, around, callers = shared
        used = Used((produces,) * self.script.frontends)
        return Situation(self._stepper.setup, control, disks, around, used, callers=callers)

    def with_each_fault(self, state: State, line: str) -> Iterator[str]:
        """Yield a line with each fault that can hit it, and that leaves no message under way."""
        # A task lists its possible faults if it asks for one that does not happen.
        possible = self._perform(state, f"{line}, but nothing")[1].possible
        for index, fault in enumerate(possible, 1):
            count = possible[:index].count(fault)
            faulty = f"{line}, but {fault}" + (f" ({count})" if count > 1 else "")
            if not self._perform(state, faulty)[1].sent.late:
                yield faulty

    def harms_with_audit(self, state: State) -> Harms:
        """Return the harm of the run to a state, and of the audit after it."""
        return state.harms | self._audit(tuple(audit_lines(self.situation(state))), state)

    def _audit(self, lines: Lines, state: State) -> Harms:
        """Memoise each rest of an audit, since different audits soon reach the same state."""
        key = lines, state.node, state.notes
        if lines and key not in self._audited:
            after = self.after(State(state.node, state.notes), lines[0], is_audit=True)
            self._audited[key] = after.harms | self._audit(lines[1:], after)
        return self._audited.get(key, frozenset())


class Pair(NamedTuple):
    """The same run with and without the fix."""

    fixed: State
    today: State
    faults_left: int


def search_pairs(today: Side, rules: Rules, faults: int, *, has_reader: bool) -> dict[Harm, Script]:
    """Return a shortest run for each harm that `rules` add, with at most so many faults."""
    fixed, first = Side(today.script, rules), today.script.first
    start = Pair(fixed.after(fixed.initial, *first), today.after(today.initial, *first), faults)
    reads = (CATCH_UP,) if has_reader else ()
    paths, layer = {start: first}, [start]
    for depth in range(OPERATIONS):
        known = len(paths)
        for pair in layer:
            for line, successor in _successors(fixed, today, pair, depth, reads):
                paths.setdefault(successor, (*paths[pair], *reads, line))
        layer = list(paths)[known:]

    found: dict[Harm, Script] = {}
    for pair, path in paths.items():
        if harms := fixed.harms_with_audit(pair.fixed):
            for harm in added_harms(harms, today.harms_with_audit(pair.today)).difference(found):
                found[harm] = _as_run(today.script, path)
    return found


def _successors(
    fixed: Side, today: Side, pair: Pair, depth: int, reads: Lines
) -> Iterator[tuple[str, Pair]]:
    """Yield each operation that the cluster with the fix offers, and the pair after it."""
    with_fix, without = fixed.after(pair.fixed, *reads), today.after(pair.today, *reads)
    now = fixed.situation(with_fix, produces=depth)
    for plain in (line for kind in KINDS for act in acts_of(kind) for line in act.lines(now)):
        faulty = fixed.with_each_fault(with_fix, plain) if pair.faults_left else ()
        for line in (plain, *faulty):
            left = pair.faults_left - (line != plain)
            yield line, Pair(fixed.after(with_fix, line), today.after(without, line), left)


def _as_run(script: Script, path: Lines) -> Script:
    """Return a script with `steps`, in which each line of a path is one step."""
    steps = []
    for number, line in enumerate(path, 1):
        act, but, fault = line.partition(", but ")
        steps.append(f"{number}: {act.removesuffix(' at once')} at once{but}{fault}")
    return replace(script, first=(), steps=tuple(steps))
