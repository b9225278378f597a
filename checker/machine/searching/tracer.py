"""Runs the machine's code on a traced state, whenever a tree of the search lacks a branch.

A run that raises, or that cannot be followed, becomes a branch with the result `ERROR`. If the
search gets there, the plain machine has to say what is wrong.

The trees are tested as they grow. A trace must agree with the earlier ones of its step. Each run in
which a user's code takes part is repeated on a plain state, and so is a sample of the others. With
`watches_random`, which is slow, a run that draws a random number is an error too.
"""

import random
from array import array
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from malachi_model.checker.machine.searching.numbering import Numbering, Task, frozen, thawed
from malachi_model.checker.machine.searching.traced_state import (
    Recording,
    TracedState,
    is_traced,
    traced_class,
)
from malachi_model.checker.machine.steps.lists import always_of, settled
from malachi_model.checker.machine.steps.moves import (
    Asking,
    Holding,
    harm_in,
    note_effect,
    recovery_comes_to_an_end,
)
from malachi_model.checker.machine.steps.variables import CONSTANTS, fields_of, key_of, values_of
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.tree_tables import Trees, instruction
from malachi_model.checker.search.model import Law
from malachi_model.checker.search.tables import require_bool
from malachi_model.checker.versions.evidence import seeing_by
from malachi_model.checker.versions.observing.observer import observed
from malachi_model.reference import calling
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step
from malachi_model.spec.maps import Map
from malachi_model.spec.typed import Typed

SAMPLED = frozenset(4**power for power in range(16))
"""These runs of each function are repeated on a plain state."""


@dataclass(frozen=True, slots=True)
class Before:
    """Stands for the state before a step, of which `actions.take` needs only this."""

    restarts: Map[str, int]
    begin: Callable[[Step], State]


class Tracer:
    """The trees of the machine's steps, and of some invariants."""

    def __init__(
        self, start: State, checked: Sequence[Law], folder: Path | None, *, watches_random: bool
    ) -> None:
        self.trees = Trees(len(start.frontends) + len(fields_of(start)), self._learn, folder)
        self.numbering = numbering = Numbering(start, self.trees)
        self.calls = 0
        self._traced = traced_class(start)
        self.causes: dict[int, set[int]] = {}
        """For each step, the messages that it may send and the helpers that it may call."""
        self._runs = Counter[object]()
        self._labels: dict[int, set[str]] = {}
        """For the leaves of the trees, what a user's code has given to `note_seen` on the way."""
        self._seed = random.getstate() if watches_random else None
        numbering.add_task(Task("question", self._first_message))
        numbering.add_task(Task("change", settled))
        numbering.add_task(Task("change", self._revived))
        self.checked: dict[int, Law] = {}
        """The invariant behind each step that is one. Those of `ALWAYS` have two steps."""
        # The loops notice a livelock themselves, as an error.
        checked = [it for it in checked if it.name != recovery_comes_to_an_end.__name__]
        own = [invariant for invariant in checked if isinstance(invariant.holds, Holding)]
        self._add_invariants(
            [it for it in checked if it not in own or _is_always(it)], k.REST_INVARIANTS
        )
        self._add_invariants(own, k.INVARIANTS_END)

    def _add_invariants(self, checked: Sequence[Law], end: int) -> None:
        for invariant in checked:
            self.checked[
                self.numbering.add_task(Task("question", partial(_verdict, invariant)))
            ] = invariant
        self.trees.fields[end] = len(self.numbering.tasks)

    def put_start(self) -> None:
        """Put the initial state into the search's first register."""
        frame = self.trees.register_halves
        values = values_of(self.numbering.start)
        self.trees.halves[frame + k.MAIL] = self.trees.halves[frame + k.IDLE] = 0
        for name, place in self.numbering.places.items():
            self.trees.halves[frame + place] = self.numbering.value_id(place, values[name])
        state = self._traced(Recording(self.trees, self.numbering, frame))
        state.network = self.numbering.start.network

    def seen(self) -> set[str]:
        """Return the evidence of the code whose effect the invariants have seen."""
        marked = filter(self.trees.is_marked, self._labels)
        return {label for leaf in marked for label in self._labels[leaf]}

    def _first_message(self, state: TracedState) -> int:
        """Return which message `invariants.run` tries first, by its place in the mail."""
        mail = state.recording.read(0, k.MAIL)
        texts = [str(self.numbering.message(it)) for it in self.trees.messages_in(mail)]
        return k.DONE + texts.index(min(texts))

    def _revived(self, state: State) -> State:
        state.live = self.numbering.start.live
        return state

    def _learn(self, step: int, before: list[int], frame: int) -> None:
        """Run a step on the state in a register, and add the trace to its tree."""
        self.calls += 1
        trees, task = self.trees, self.numbering.tasks[step]
        trees.halves[frame : frame + len(before)] = array("I", before)
        recording = Recording(trees, self.numbering, frame)
        run = partial(self._run, task, self._traced(recording))
        repeats = partial(self._is_confirmed, task, before, frame)
        labels: set[str] = set()
        try:
            # The test of recovery and the search's own steps share the trace, whichever is first.
            with seeing_by(labels.add):
                ending, is_own = observed(run, repeats)
                result, register = ending
                self._runs[task.function] += 1
                if (is_own or self._runs[task.function] in SAMPLED) and step >= k.SETTLE:
                    recording.is_lost |= not repeats(ending)
        except KeyboardInterrupt, MemoryError:
            raise
        except BaseException:  # noqa: BLE001 - the plain machine will raise it again
            recording.is_lost = True
        if self._seed and random.getstate() != self._seed:
            self._seed, recording.is_lost = random.getstate(), True
        if recording.is_lost:
            result, register = k.ERROR, 0
        recording.trace.append(instruction(k.RETURN, register, recording.touched, result))
        leaf = trees.add_trace(step, recording.trace)
        if labels:
            self._labels[leaf] = labels
        self.causes.setdefault(step, set()).update(recording.caused)

    def _run(self, task: Task, state: TracedState) -> tuple[int, int]:
        """Return a task's result, and the register with the state after it."""
        match task.kind:
            case "action":
                if not self._act(task, state):
                    return k.DISABLED, 0
                register = state.flush()
                note_effect(task.function, has_effect=state.recording.has_effect)
                return k.DONE, register
            case "helper":
                return self._help(task, state), state.flush()
            case "question":
                return task.function(state), 0
            case "change":
                after = task.function(state)
                if is_traced(after):
                    return k.DONE, after.flush()
                for name in (*CONSTANTS, "frontends", "network", *self.numbering.fields):
                    setattr(state, name, getattr(after, name))
                return k.DONE, state.flush()

    @staticmethod
    def _act(task: Task, state: TracedState) -> bool:
        """Take an action by the machine's own `take`, and return whether it is enabled."""
        restarts = state.restarts
        if len(set(restarts.values())) > 1:
            state.read_who()
        if not all(calling.is_heard(count, count) for count in restarts.values()):
            state.recording.give_up()  # the search loses a message without asking `is_heard`
        step = _step_of(task, restarts, state.constants.frontends[state.recording.who])
        if step.restarts == restarts[step.frontend]:
            state.recording.touched |= k.CURRENT
        before = Before(restarts, partial(state.enter, step.restarts))
        return actions.take(before, step) is not None  # type: ignore[arg-type] # see `Before`

    def _help(self, task: Task, state: TracedState) -> int:
        """Call a helper, and return the id of its result."""
        arguments = tuple(map(thawed, task.arguments))
        result = task.function(state.enter(task.restarts), *arguments)
        if tuple(map(frozen, arguments)) != task.arguments or state.has_own_step:
            state.recording.give_up()  # its caller would see that change
        return self.numbering.value_id(task.function, frozen(result))

    def _is_confirmed(
        self, task: Task, before: list[int], frame: int, ending: tuple[int, int]
    ) -> bool:
        """Return whether a task does on a plain state what it has done on a traced one."""
        result, register = ending
        state, frontend = self.numbering.state_in(before), self.numbering.frontends[before[k.WHO]]
        match task.kind:
            case "question":
                return bool(task.function(state) == result)
            case "change":
                found = task.function(state)
            case "helper":
                found, state.step = state, _step_of(task, state.restarts, frontend)
                value = frozen(task.function(state, *map(thawed, task.arguments)))
                if Typed((value,)) != Typed((self.numbering.values[result],)):
                    return False
            case "action":
                found = actions.take(state, _step_of(task, state.restarts, frontend))
                if found is None or result == k.DISABLED:
                    return found is None and result == k.DISABLED
        after = self.trees.register(frame + register * self.trees.register_halves)
        return key_of(found) == key_of(self.numbering.state_in(after))


def _step_of(task: Task, restarts: Map[str, int], frontend: str) -> Step:
    began = restarts[frontend] if task.restarts is None else task.restarts
    return Step(task.function, Typed(task.arguments), frontend, began)


def _is_always(invariant: Law) -> bool:
    holds = invariant.holds
    return isinstance(holds, Holding) and holds.invariant in always_of(holds.start)


def _verdict(invariant: Law, state: State) -> int:
    """Evaluate an invariant of the machine, or one that a user has added to the model."""
    if isinstance(invariant.holds, Holding | Asking):
        holds = harm_in(state, invariant.holds.invariant) is None
    else:
        holds = require_bool(
            invariant.name, invariant.holds(*(_variable(state, it) for it in invariant.reads))
        )
    return k.DONE if holds else k.DISABLED


def _variable(state: State, name: str) -> object:
    if name in fields_of(state):
        return getattr(state, name)
    return state.frontends[name] if name in state.constants.frontends else values_of(state)[name]
