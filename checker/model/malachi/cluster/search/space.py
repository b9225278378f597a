"""The states of a search of the cluster, and the transitions between them.

A state has the cluster, the observer's history, and an agenda of what may still happen. The search
of a script and the open search differ only in their agendas.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.cluster.steps.stepping import (
    Done,
    Node,
    Notes,
    Parts,
    Sent,
    Stepper,
    Verdict,
    Work,
    initial_variables,
)


@dataclass(slots=True, eq=False)
class Option:
    """An act or a message that may run next, with the model's step that runs it."""

    step: int
    """The index of the model's step that runs this act or message."""
    work: Work
    leaves: Callable[[Sent], Parts]
    """Computes the work that remains after this option has run, from the messages it sent."""
    is_free: bool = False
    """Whether this option is not counted against the allowed acts if it changes nothing."""
    agendas: dict[Sent, Agenda] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class Agenda:
    """The acts, messages and faults that may still happen. Equal agendas share one object."""

    variables: Parts
    options: tuple[Option, ...] | None = None


State = tuple[Agenda, Node, Notes]
Move = tuple[int, State, Verdict, Option | None, Done | None]
"""A transition of the cluster.

It has the step's index, the next state, the invariants' verdict, the task that was chosen, and that
task's result.
"""
Doing = tuple[Task, int | None]
"""An act or a message, with the point (counted from 1) where it gets a fault, or None."""


class Space(ABC):
    """The state space of the cluster. A subclass says which tasks may run next."""

    ended: Agenda | None = None
    """The empty agenda that a run gets once it breaks an invariant, so that it stops.

    None if such runs go on.
    """

    def __init__(self, stepper: Stepper, agenda: dict[str, Any]) -> None:
        self.stepper = stepper
        self._agendas: dict[Parts, Agenda] = {}
        self._own = len(agenda)
        self.names = (*agenda, *stepper.setup.names)
        self.first = self.state_of((*agenda.values(), *initial_variables(stepper.setup)))

    @abstractmethod
    def options_of(self, variables: Parts) -> Sequence[Option]:
        """Return the acts and messages that may run next, whatever the cluster's state is.

        `variables` are the acts, messages and faults that remain. The result is in the order of the
        model's steps.
        """

    def options(self, agenda: Agenda, _node: Node) -> Sequence[Option]:
        """Return the tasks that may run next, given the remaining work; the agenda caches them."""
        if agenda.options is None:
            agenda.options = tuple(self.options_of(agenda.variables))
        return agenda.options

    def moves(self, state: State, step: int | None = None) -> list[Move]:
        """Return every transition out of a state, or only those of the step with index `step`."""
        agenda, node, notes = state
        # Each lookup below tries a cache first. `after` is the cluster after the task, `noted` the
        # observer's history, and `left` the remaining agenda.
        effects, judged, stepper = node.effects, notes.after, self.stepper
        found: list[Move] = []
        for option in self.options(agenda, node):
            if step is not None and option.step != step:
                continue
            ways = effects.get(option.work)
            for after, done in stepper.run_task(node, option.work) if ways is None else ways:
                noted, verdict = judged.get(done.told) or stepper.judge_facts(notes, done.told)
                left = option.agendas.get(done.sent) or self._agenda_after(option, done.sent)
                if verdict.broken and self.ended:
                    left = self.ended
                elif option.is_free and after is node and noted is notes:
                    left = left if done.sent.following or done.sent.late else agenda
                found.append((option.step, (left, after, noted), verdict, option, done))
        return found

    def _agenda_after(self, option: Option, sent: Sent) -> Agenda:
        return option.agendas.setdefault(sent, self.intern_agenda(option.leaves(sent)))

    def intern_agenda(self, variables: Parts) -> Agenda:
        """Return the shared `Agenda` object for these remaining acts, messages and faults."""
        agenda = self._agendas.get(variables)
        if agenda is None:
            agenda = self._agendas[variables] = Agenda(variables)
        return agenda

    def state_of(self, values: Sequence[Hashable]) -> State:
        """Build a state from the values of its components, given in the order of `names`."""
        # `values` holds the agenda's `own` variables, then the cluster's, and last the history.
        stepper, own = self.stepper, self._own
        node = stepper.encode_state(values[own:-1])
        return self.intern_agenda(tuple(values[:own])), node, stepper.encode_history(values[-1])  # type: ignore[arg-type] # the last value is the history

    def values_of(self, state: State) -> Parts:
        """Return the values of a state's components."""
        agenda, node, notes = state
        return (
            *agenda.variables,
            *self.stepper.decode_state(node),
            self.stepper.decode_history(notes),
        )

    def label(self, state: State, move: Move) -> str:
        """Return the description of a transition for a trace."""
        _, _, _, option, done = move
        assert option is not None, "it is the move of an option"
        assert done is not None, "it is the move of an option"
        return self.stepper.label(option.work.task, state[2], done)

    def tasks_of_move(self, state: State, move: Move) -> Sequence[Doing]:
        """Return the acts and messages that a transition runs, each with the point of its fault."""
        _, _, _, option, done = move
        assert option is not None, "it is the move of an option"
        # A faulty task has one result for each point of a fault, in the order of those points.
        dones = [each for _, each in self.stepper.run_task(state[1], option.work)]
        return [(option.work.task, dones.index(done) + 1 if option.work.is_faulty else None)]  # type: ignore[arg-type] # an option has its `done`
