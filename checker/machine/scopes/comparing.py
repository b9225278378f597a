"""Runs the machine with and without a *change*: an edit of the rules, or a user's files.

Only a step that runs changed code can differ. So such a step is taken again, from the same state,
with the unchanged rules, and a walk in which none differs needs no judge.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from copy import copy
from dataclasses import replace
from typing import NamedTuple

from malachi_model.checker.machine.additions.optional_modules import built_in_invariants
from malachi_model.checker.machine.scopes import machine_scopes
from malachi_model.checker.machine.scopes.lookup import OF_A_VARIANT
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.scopes.tapping import Happened, tappable, tapped
from malachi_model.checker.machine.settings.budgets import CONSTANTS, MachineSettings
from malachi_model.checker.machine.steps.variables import fields_of
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.machine.walking.walk_plans import Plan
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.rules.todays_rules import protocol_rules
from malachi_model.checker.search.chosen_invariants import model_without
from malachi_model.checker.support.checkouts import MACHINE
from malachi_model.checker.versions.edits import edits_of_rules, undoing
from malachi_model.checker.versions.evidence import gathering
from malachi_model.checker.versions.own_rules import OWN
from malachi_model.checker.versions.watched_edits import TARGET
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import Action, State, Step


def protocol_in(settings: MachineSettings) -> str:
    """Return the key of `NAMES` for a budget that has all repairs or none."""
    return "repaired" if settings.repairs else settings.callers


def plan_in(settings: MachineSettings) -> Plan:
    """Return the words of a budget."""
    return {**settings.budget, **settings.constants}


class Tried(NamedTuple):
    """A step that a walk has taken, or has found disabled."""

    before: State
    step: Step
    after: State | None
    ran: Collection[str]
    """The labels of the changed code that it has run."""
    recorded: Sequence[Happened] | None

    @property
    def events(self) -> Sequence[Happened]:
        """Its events, for which it may have to be taken again."""
        return tapped(self.before, self.step).events if self.recorded is None else self.recorded


class Log(list[Tried]):
    """The steps of one walk."""

    def __init__(self) -> None:
        super().__init__()
        self._changed: set[Action] = set()
        """The actions that have run changed code. Only their events are likely to be needed."""

    def take(self, state: State, step: Step) -> State | None:
        """Take a step, and note it."""
        is_tapped = step.action in self._changed
        with gathering() as ran:
            after, events = tapped(state, step) if is_tapped else (actions.take(state, step), None)
        if ran:
            self._changed.add(step.action)
        self.append(Tried(state, step, after, ran, events))
        return after


class Change:
    """What one command changes, which may be nothing."""

    def __init__(
        self,
        experiment: Experiment = NO_EXPERIMENT,
        without: tuple[str, ...] = (),
        defect: str = "",
    ) -> None:
        """`without` names invariants and contracts. A seeded `defect` counts as a change too."""
        self.experiment, self.without, self._defect = experiment, without, defect
        edits = [it for it in edits_of_rules() if not it.path.startswith(TARGET)]
        self.exists = bool(edits or experiment.files or OWN.files or defect)
        self.undone: Callable[[], AbstractContextManager[None]] = nullcontext
        """Returns the block in which `old_start` runs the recorded code."""
        self.is_undone = not edits
        """Whether nothing of the change is left in that block."""
        added: Collection[str] = ()
        if edits:
            with suppress(Exception):  # the old code may not load beside the other edits
                self.undone, self.is_undone, added = undoing(edits)
        of_machine = {it.name for it in edits if it.path.startswith(MACHINE)}
        own = experiment.changes["adds"]
        self.own = {*own["action"], *own["message"], *own["invariant"]}
        """The actions, messages and invariants that the unchanged machine lacks."""
        self.own |= of_machine & {*added, *(built_in_invariants() if of_machine else ())}
        self.is_design = bool(of_machine) or experiment.changes_machine
        """Whether it changes more than rules."""
        self.is_comparable = self.is_undone and not (self.own or experiment.kinds)
        """Whether a state of the changed machine is one of the unchanged machine too."""
        self._rules: dict[tuple[str, frozenset[str]], Rules] = {}

    def scope(self, protocol: str, plan: Mapping[str, int]) -> Scope | None:
        """Return a plan as a budget with the change; None if its words do not fit together."""
        words = sorted(plan, key=CONSTANTS.__contains__)
        name = machine_scopes.NAMES[protocol].format(
            ",".join(f"{word}={plan[word]}" for word in words)
        )
        name += f",defects={self._defect}" if self._defect else ""
        scope = machine_scopes.machine_scope(name, OF_A_VARIANT, self.experiment)
        if scope is None:
            return None
        scope = machine_scopes.with_change(scope, self.experiment)
        scope = scope.changed_by(lambda model: model_without(model, self.without))
        return replace(scope, without=self.without)

    def settings(self, protocol: str, plan: Mapping[str, int]) -> MachineSettings | None:
        """Return the settings of that budget."""
        scope = self.scope(protocol, plan)
        return scope.machine if scope else None

    def start(self, settings: MachineSettings) -> State:
        """Return the initial state of a budget with the change."""
        key = settings.callers, settings.repairs
        if key not in self._rules:
            self._rules[key] = machine_scopes.rules_of(settings)
        return tappable(machine_scopes.start_of(settings, self._rules[key]))

    def old_start(self, settings: MachineSettings) -> State:
        """Return it without the change. It has to be made and used within `undone`."""
        plain = replace(settings, experiment=None, defects={})
        rules = protocol_rules(settings.callers, settings.repairs)
        return tappable(machine_scopes.start_of(plain, rules))

    def differences(self, settings: MachineSettings, log: Log) -> dict[int, Collection[str]]:
        """Return the places of the steps that the change alters, each with what is different."""
        changed = {at: it for at, it in enumerate(log) if it.ran or not self.is_undone}
        if not (changed and self.is_comparable):
            return dict.fromkeys(changed, ("anything",))
        changed = {at: it._replace(recorded=it.events) for at, it in changed.items()}
        with self.undone():
            old = self.old_start(settings)
            found = {at: {*_differences(it, old)} for at, it in changed.items()}
        return {at: names for at, names in found.items() if names}


def _differences(tried: Tried, old_start: State) -> Iterator[str]:
    """Yield the variables and the calls in which a step differs from the unchanged one."""
    before = copy(tried.before)
    before.rules, before.constants = old_start.rules, old_start.constants
    try:
        after, events = tapped(before, tried.step)
    except Exception:  # noqa: BLE001 - only the changed code can get on from this state
        yield "error"
        return
    if after is None or tried.after is None:
        yield from () if after is tried.after else ("guard",)
        return
    for name in ("frontends", "network", *fields_of(after)):
        if getattr(after, name) != getattr(tried.after, name):
            yield name
    for old, new in zip(events, tried.events, strict=False):
        if old.event != new.event:
            yield f"{new.event.call} {type(old.event.reply).__name__}"
    if len(events) != len(tried.events):
        yield "calls"
