"""Lists the runs that every fix is tried on: prefixes of scripts, and short searches.

A script that shows a bug goes on to that bug's harm, and may pass a state in which a fix does
another. So each prefix of each interleaving is a run of its own, which ends with the audit.

A short search tries all sequences of two operations, which do not overlap. A consumer may catch up
before each, because one at the end of the log notices most.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.cluster.acts.auditing import audit_lines
from malachi_model.checker.model.malachi.cluster.acts.scripts import actors_of, acts_of, parse_task
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.situation import Situation, Used
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.cluster.steps.stepping import (
    Done,
    Node,
    Notes,
    Stepper,
    initial_variables,
)
from malachi_model.checker.model.malachi.fixes.fix_results import UNSAFE, Harms
from malachi_model.checker.model.malachi.fixes.paired_runs import (
    HarmPlayer,
    harms_of,
    with_todays_nodes,
)

OPERATIONS = 2
"""How many operations follow the start of a search."""
KINDS = ("produce", "roll", "reshape", "refresh", "restart", "expire", "stop", "failover")
"""The kinds of operations that decide where a range ends."""
CATCH_UP = "the consumer reads through f1"

Lines = tuple[str, ...]
Steps = tuple[RunStep, ...]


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


def harmful_short_runs(
    start: Script, rules: Rules, faults: int, *, has_reader: bool
) -> Iterator[Script]:
    """Yield a run to each state in which clients are harmed, with at most so many faults."""
    side, reads = Side(start, rules), (CATCH_UP,) if has_reader else ()
    paths = {(side.after(side.initial, *start.first), faults): start.first}
    layer = list(paths)
    for depth in range(OPERATIONS):
        known = len(paths)
        for state, left in layer:
            caught_up = side.after(state, *reads)
            for line, still_left in _operations(side, caught_up, left, depth):
                path = (*paths[state, left], *reads, line)
                paths.setdefault((side.after(caught_up, line), still_left), path)
        layer = list(paths)[known:]
    for (state, _), path in paths.items():
        if side.harms_with_audit(state) & UNSAFE:
            yield _as_run(start, path)


def _operations(side: Side, state: State, faults: int, depth: int) -> Iterator[tuple[str, int]]:
    """Yield each operation that a state offers, with the number of faults left after it."""
    now = side.situation(state, produces=depth)
    for plain in (line for kind in KINDS for act in acts_of(kind) for line in act.lines(now)):
        yield plain, faults
        if faults:
            yield from ((line, faults - 1) for line in side.with_each_fault(state, plain))


def _as_run(script: Script, path: Lines) -> Script:
    """Return a script with `steps`, in which each line of a path is one step."""
    steps = []
    for number, line in enumerate(path, 1):
        act, but, fault = line.partition(", but ")
        steps.append(f"{number}: {act.removesuffix(' at once')} at once{but}{fault}")
    return replace(script, first=(), steps=tuple(steps))


def prefixes_of(script: Script, rules: Rules) -> Iterator[Script]:
    """Yield each prefix of each interleaving of a script, as a run. The last is a whole one."""
    if script.steps:
        ends = range(1, len(script.steps) + 1)
        yield from (replace(script, steps=script.steps[:end]) for end in ends)
        return
    cluster = replace(with_todays_nodes(script), first=(), together=(), last=Script().last)

    def longer_runs(steps: Steps, actors: dict[str, tuple[Task | RunStep, ...]]) -> Iterator[Steps]:
        busy = [name for name, work in actors.items() if work]
        concurrent = [name for name in busy if name != "last"]
        for name in ["first"] if "first" in busy else concurrent or busy:
            step, *rest = actors[name]
            if isinstance(step, Task):
                step = _first_step(step, number=1 + sum(bool(earlier.line) for earlier in steps))
            player = HarmPlayer(cluster, rules)
            for played in (*steps, step):
                player.play(played)
            # As in a search, an actor waits for its messages, except for the late ones.
            arrives = (RunStep(step.act),)
            work = (*arrives * len(player.following), *rest, *arrives * len(player.late))
            yield (*steps, step)
            yield from longer_runs((*steps, step), {**actors, name: work})

    for steps in longer_runs((), dict(actors_of(script))):
        yield replace(cluster, steps=tuple(map(str, steps)))


def _first_step(task: Task, number: int) -> RunStep:
    """Return the step with which the act of a script's line begins."""
    line = task.words.partition(", but ")[0]
    if task.is_whole and not task.is_wrong:
        line += " at once"
    return RunStep(number, line, faults=tuple(task.fault.split(" and ")) if task.fault else ())
