"""Steps through a scope of the machine. Its actions and invariants speak for themselves.

A choice is an action under its name, the action's docstring explains the step, and the harm of a
violation is what the invariant returns.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from inspect import getdoc
from itertools import combinations
from typing import Any

from malachi_model import reference
from malachi_model.checker.machine.counterexamples import transitions
from malachi_model.checker.machine.scopes.machine_bugs import known_bugs_in
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.machine.steps.labels import call_text, format_state
from malachi_model.checker.machine.steps.lists import code_of, messages_of
from malachi_model.checker.machine.steps.moves import SETTLING, Acting, Settling, changes_nothing
from malachi_model.checker.machine.steps.variables import state_of
from malachi_model.checker.model.cases.scope_runs import NO_INVARIANT
from malachi_model.checker.model.scopes import added_invariants
from malachi_model.checker.search.chosen_invariants import invariant_names_of
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Trace
from malachi_model.extensions.tools.explorer.stepping.stages import (
    FAULTS,
    Choice,
    ModelStepper,
    Path,
    Visit,
    trace_of,
)
from malachi_model.extensions.tools.explorer.stepping.step_reasons import reasons_for
from malachi_model.extensions.tools.explorer.views.machine_snapshots import cluster_of_machine
from malachi_model.extensions.tools.explorer.views.marks import Mark
from malachi_model.extensions.tools.explorer.views.snapshots import (
    LEFT,
    OTHERS,
    DrawnCluster,
    HarmedRecord,
)
from malachi_model.reference.machine.state import Ack, Action, State

ARRIVALS = "A message arrives"
RECOVERY = "The test of recovery"
FAULTY_ACTIONS = frozenset(
    {"restart", "stop", "lose", "fail_fence", "pause", "wipe", "crash", "lose_followers"}
    | {"lose_command", "delay_command", "miss"}
)
AT_REST = (
    "No message can arrive, so the checker runs the periodic jobs, and then tries what a client"
    " would do. The picture shows the result."
)
MARKS = {
    "acknowledged_is_durable": ("acknowledged", 1, Mark.LOST),
    "offsets_are_unique": ("acknowledged", 2, Mark.OFFSET_REUSED),
    "delivered_is_final": ("delivered", 1, Mark.TAKEN_BACK),
    "keys_keep_their_order": ("ordered", 1, Mark.REORDERED),
    "own_writes_are_served": ("withheld", 1, Mark.UNREAD),
    "consumer_catches_up": ("acknowledged", 1, Mark.UNREAD),
    "new_consumer_catches_up": ("acknowledged", 1, Mark.UNREAD),
}
"""For an invariant about records: their variable, how many entries violate it, and their mark."""
DEFAULT_FUNCTIONS = re.compile(r"position_fun=\w+, rank_fun=\w+(?:\(primaries=\d+\))?")


class MachineStepper(ModelStepper):
    """Executes a model of the machine. `settings` is None if it runs a user's own rules."""

    def __init__(
        self,
        model: Model,
        settings: MachineSettings | None,
        own_invariants: Sequence[added_invariants.Harm] = (),
    ) -> None:
        super().__init__(model, format_state)
        self._settings = settings
        self._own_invariants = own_invariants
        self._steps = {step.name: step for step in model.steps}
        settling = self._steps[SETTLING].rule
        assert isinstance(settling, Settling), "it is a model of the machine"
        self._start = settling.start

    def group_of(self, step: Step, label: str, _before: Parts, _after: Parts) -> str:
        """Return the heading under which a step is offered."""
        rule = step.rule
        if not isinstance(rule, Acting):
            return RECOVERY
        if rule.action in messages_of(self._start):
            return ARRIVALS
        if rule.action.__name__ in FAULTY_ACTIONS:
            return FAULTS
        return f"Frontend {rule.frontend}" if label.startswith(f"{rule.frontend}:") else OTHERS

    def distinct_choices(self, path: Path, preferred: str) -> list[Choice]:
        """Return the choices, with only one for an action like `stop` that has no frontend."""
        if path[-1].step == SETTLING:  # it has run on a copy, from which no step goes on
            return []
        found: dict[object, Choice] = {}
        for choice, _, after, label in self._outcomes(path[-1]).values():
            effect = label, tuple(after.values())
            if effect not in found or choice.token == preferred:
                found[effect] = choice
        return list(found.values())

    def _state(self, visit: Visit) -> State:
        """Return the state to show, which after the test of recovery is that test's last."""
        if visit.step == SETTLING:
            values = visit.variables
            if taken := transitions.transitions_in(self._steps[SETTLING], values, values):
                return taken[-1].after
        return state_of(self._start, visit.variables)

    def cluster(self, visit: Visit) -> DrawnCluster:
        """Return a visited state for drawing, with what is left of its budget."""
        cluster = cluster_of_machine(self._state(visit), self._start)
        for action in self.model.bounds:
            cluster.facts[LEFT][action] = str(visit.variables.get(f"{action} left", "any"))
        return cluster

    def values(self, visit: Visit) -> dict[str, str]:
        """Return a state for a link's checksum, which has the released names of two functions."""
        return {
            name: DEFAULT_FUNCTIONS.sub("position_fun=_position_of, rank_fun=_rank_of", text)
            for name, text in super().values(visit).items()
        }

    def meaning(self, path: Path) -> str:
        """Return why a run's last step has failed, if it has, or what its action says of itself."""
        if not path[-1].step:
            return ""
        step = self._steps[path[-1].step]
        if not isinstance(step.rule, Acting):
            return AT_REST
        transition = transitions.transitions_in(step, path[-2].variables, path[-1].variables)[0]
        reasons = [*reasons_for(transition, self._start)]
        if not changes_nothing(state_of(self._start, path[-2].variables), transition.after):
            reasons.append(self._summary_of(step.rule.action))
        return " ".join(reasons).strip()

    def _summary_of(self, action: Action) -> str:
        code = code_of(self._start, action)
        summary = " ".join((getdoc(code) or "").partition("\n\n")[0].split())
        # A user's rule or a seeded defect may do just what our docstring denies.
        is_changed = self._settings is None or self._settings.defects
        is_ours = code.__module__.startswith(reference.__name__)
        condition = ", with unchanged rules" if is_changed and is_ours else ""
        return summary and f"In general{condition}: {summary}"

    def sent_lines(self, path: Path) -> list[str]:
        """Return a line for each message that a run's last step has put into the network."""
        networks = [state_of(self._start, visit.variables).network for visit in path[-2:]]
        return sorted(
            f"sends {call_text(message, self._start)}" for message in networks[-1] - networks[0]
        )

    def harm_at_end(self, path: Path, invariant: str) -> str:
        """Return what an invariant says of a run's last state; "" if it holds."""
        if (found := path[-1].found) and found.name == invariant:
            return found.harm
        trace = _trace_to(path, invariant)
        said = transitions.harm_at_end(self.model, trace)
        return said or added_invariants.harm_at_end(trace, self._own_invariants)

    def harmed_records(self, visit: Visit, invariant: str) -> Iterator[HarmedRecord]:
        """Yield the records that violate an invariant, by asking it about each of them alone."""
        if invariant not in MARKS:
            return
        variable, count, mark = MARKS[invariant]
        entries: Any = visit.variables[variable]
        state = self._state(visit)
        listed = {it.value for segment_id in state.disks for it in state.listed_records(segment_id)}
        for some in combinations(sorted(entries), count):
            reduced = replace(visit, variables={**visit.variables, variable: type(entries)(some)})
            if self._violates(reduced, invariant):
                for value in _values_in(some):
                    is_exposed = mark is Mark.LOST and value in listed
                    yield HarmedRecord(Mark.EXPOSED if is_exposed else mark, value)

    def _violates(self, visit: Visit, invariant: str) -> bool:
        if visit.step == SETTLING:
            return bool(self.harm_at_end([visit], invariant))
        return invariant in {it.invariant for it in self._checker.state_violations(visit.variables)}

    def known_bugs(self, path: Path, invariant: str) -> list[str]:
        """Return the known bugs that cause the violation at a run's end."""
        if self._settings is None or invariant not in invariant_names_of(self.model):
            return []
        return list(known_bugs_in(self._settings, self.model, _trace_to(path, invariant)))


def _trace_to(path: Path, invariant: str) -> Trace:
    return replace(trace_of(path), law=replace(NO_INVARIANT, name=invariant))


def _values_in(entry: object) -> Iterator[bytes]:
    """Yield the values of the records that an entry of a history variable names."""
    if isinstance(entry, Ack):
        yield entry.value
    elif isinstance(entry, bytes):
        yield entry
    elif isinstance(entry, tuple):
        for part in entry:
            yield from _values_in(part)
