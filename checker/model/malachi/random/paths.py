"""Turns a path of a search of the cluster into a script with `steps`, which a `Player` replays.

A counterexample of a search has to be replayed on other rules, for example to learn whether a known
bug or an edit has caused it. But a search identifies a message by its content, and a fault by its
number within the step, and both change with the rules. A script identifies a message by its *act*
(the operation that sent it), and a fault by a phrase, as in "1: goes on, but the batch is lost".

So a player runs the path's *tasks*, which are its acts and messages, and writes each down as a
step. The path's own *audit*, its final check, becomes ordinary steps, and the audit of a random run
comes after them.
"""

import re
from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import replace
from string import ascii_lowercase

from malachi_model.checker.model.malachi.cluster.acts.scripts import LINE, STEP
from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
from malachi_model.checker.model.malachi.cluster.search.model import tasks_in
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep, parse_step
from malachi_model.checker.model.malachi.cluster.search.space import Doing
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import STALE, Task
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Model, Step
from malachi_model.checker.search.report import Trace

Transition = tuple[Step, Mapping[str, Hashable], str]
"""A step of a model, the state before it, and the label of its outcome."""
PRODUCED = re.compile(r"(?<= produces )[a-z]+[0-9_-](?: [a-z]+[0-9_-])*")
"""Matches the names of the records in a script line."""
OF_THE_AUDIT = "xyz"
"""The first letters of the records that the final audit produces."""


def script_of_trace(script: Script, model: Model, trace: Trace) -> Script | None:
    """Return the run of a counterexample of `model`, which was built from `script`.

    Return None if it is empty, is not of the cluster model, or cannot be written as steps.
    """
    path = transitions_of(model, trace)
    rule = model.steps[0].rule
    if not isinstance(rule, JudgedRule):
        return None  # only the steps of the cluster model have such a rule
    tasks = [
        (task, fault_at) for transition in path for _, _, task, fault_at in tasks_in(*transition)
    ]
    return script_of_tasks(script, rule.space.stepper.rules, tasks)


def transitions_of(model: Model, trace: Trace) -> Iterator[Transition]:
    """Yield each transition of a counterexample."""
    steps = {step.name: step for step in model.steps}
    before = trace.initial
    for move in trace.moves:
        yield steps[move.step], before, move.label
        before = move.parts


def script_of_tasks(script: Script, rules: Rules, tasks: Iterable[Doing]) -> Script | None:
    """Return the run that does these tasks, as `Space.tasks_of_move` gives them, in this order.

    Each of its steps violates the same invariants as its task. Return None if steps cannot express
    the tasks, as when a fault hits the second of two similar messages of an atomic act.
    """
    # Only the cluster's settings are kept: the steps take the place of the script's own acts.
    cluster = replace(script, first=(), together=(), last=Script().last, acts=0, anytime=())
    follower = _Follower(cluster, rules)
    steps, verdicts = [], []
    for task, fault_at in tasks:
        if (step := follower.follow(task, fault_at)) is None:
            return None
        steps.append(step)
        verdicts.append(follower.broken)
    run = replace(cluster, steps=tuple(map(str, steps)), unreliable=())
    # A fault's phrase may also match an earlier message, so a replay has to confirm the steps.
    if not steps or (follower.has_drawn and _end_of(run, rules) != _state_of(follower)):
        return None
    renamed = _without_names_of_the_audit(run)
    # Other record names must not change what the steps violate.
    if renamed != run and (renamed is None or _verdicts_of(renamed, rules) != verdicts):
        return None
    return renamed


class _Follower(Player):
    """A player that runs the tasks of a search, and translates each into a step of a script."""

    def __init__(self, script: Script, rules: Rules) -> None:
        super().__init__(script, rules)
        self._acts = 0
        self.has_drawn = False
        """Whether a fault has hit that no script line asked for."""

    def follow(self, task: Task, fault_at: int | None) -> RunStep | None:
        """Run a task, and return its step, or None if it is a message that is not in flight.

        `fault_at` says at which of the task's chances for a fault one hits, counted from 1.
        """
        if (step := self._step_of(task)) is None:
            return None
        self._acts = max(self._acts, step.act)
        self.chances, self.fault_at = 0, fault_at
        self.play(step)
        faults = self.played[-1].step.faults
        # `scripted` still holds the faults that the line asked for and that did not happen.
        return step._replace(faults=tuple(fault for fault in faults if fault not in self.scripted))

    def _step_of(self, task: Task) -> RunStep | None:
        """Return the step for a task. Only the task that begins an act has `words`."""
        if STEP.fullmatch(task.words):  # the path is that of a run already
            return parse_step(task.words)
        return self._step_of_act(task) if task.words else self._step_of_message(task)

    def _step_of_act(self, task: Task) -> RunStep:
        """Return the step that begins a new act, with the next free number."""
        said = LINE.fullmatch(task.words)
        assert said is not None, "an act has a script line"
        atomic = " at once" if task.is_whole else ""
        line = said["act"] + atomic + (said["wrong"] or "")
        faults = tuple(task.fault.split(" and ")) if task.fault else ()
        return RunStep(self._acts + 1, line, message=1, faults=faults)

    def _step_of_message(self, task: Task) -> RunStep | None:
        """Return the step that delivers a message, or None if no equal message is in flight."""
        for index, message in enumerate(self.messages):
            if self._as_in_a_search(message) == task:
                # A message's `words` name its act. A step adds its position within that act.
                position = sum(other.words == message.words for other in self.messages[: index + 1])
                return parse_step(message.words)._replace(message=position)
        return None

    def _as_in_a_search(self, message: Task) -> Task:
        """Return a message in the form that a search gives it, so that the two can be compared.

        That form lacks the act's number, and only says whether the sender has restarted since.
        """
        if message.incarnation is None:
            return message._replace(words="")
        is_current = message.incarnation == self.surroundings.incarnations.get(message.front, 0)
        return message._replace(words="", incarnation=0 if is_current else STALE)

    def is_fault_chosen(self, _kind: str) -> bool:
        """Count a chance for a fault. If it is number `fault_at`, let the fault hit."""
        self.chances += 1
        if self.chances != self.fault_at:
            return False
        self._drawn.append(self.last_fault_phrase())
        self.has_drawn = True
        return True


def _state_of(player: Player) -> tuple[object, ...]:
    """Return the parts of a player's state by which two runs are compared."""
    return player.variables, player.history, player.messages, player.broken


def _end_of(run: Script, rules: Rules) -> tuple[object, ...]:
    """Return the state after a run's steps."""
    player = Player(run, rules)
    for line in run.steps:
        player.play(parse_step(line))
    return _state_of(player)


def _verdicts_of(run: Script, rules: Rules) -> list[frozenset[str]]:
    """Return the invariants that each of a run's steps breaks."""
    player, verdicts = Player(run, rules), []
    for line in run.steps:
        player.play(parse_step(line))
        verdicts.append(player.broken)
    return verdicts


def _without_names_of_the_audit(run: Script) -> Script | None:
    """Give other first letters to records that the final audit could produce again.

    A name keeps its length, which is a part of the record's size. None if no letter is left.
    """
    batches = [batch for line in run.steps for batch in PRODUCED.findall(line)]
    used = {name[0] for batch in batches for name in batch.split()}
    taken = sorted(used.intersection(OF_THE_AUDIT))
    free = sorted(set(ascii_lowercase) - used - set(OF_THE_AUDIT))
    if len(free) < len(taken):
        return None
    letters = dict(zip(taken, free[len(free) - len(taken) :], strict=True))

    def renamed(found: re.Match[str]) -> str:
        return " ".join(letters.get(name[0], name[0]) + name[1:] for name in found[0].split())

    return replace(run, steps=tuple(PRODUCED.sub(renamed, line) for line in run.steps))
