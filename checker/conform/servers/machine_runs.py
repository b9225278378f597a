"""Turns a budget or a saved case into a run of the machine that the real servers can be given.

Such a run has the setting `in_order=1`. A budget is searched with it. The steps of a case are taken
with it, so messages may arrive earlier than they did. If the harm does not survive that, the
counterexample is impossible, and the first delay that it needed is the reason.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from malachi_model.checker.conform.servers.schedules import MOST_NODES
from malachi_model.checker.conform.servers.steering import Stride, stride_of
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.machine.counterexamples.transitions import harm_by_name, run_of
from malachi_model.checker.machine.scopes.machine_scopes import (
    is_of_machine,
    model_of,
    parse_machine,
    start_of,
)
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.machine.settings.connections import (
    IN_ORDER,
    WITHIN_A_NODE,
    InOrder,
    delay_of,
)
from malachi_model.checker.machine.steps.labels import call_text, step_text
from malachi_model.checker.machine.steps.lists import messages_of
from malachi_model.checker.machine.steps.moves import SETTLING
from malachi_model.checker.model.cases.case_files import CaseError, load_case
from malachi_model.checker.model.cases.case_types import ScopeCase
from malachi_model.checker.model.cases.scope_cases import new_scope_run
from malachi_model.checker.model.cases.scope_runs import NO_INVARIANT
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.exits import CommandError
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import Step
from malachi_model.reference.releases import Release

NOT_FOLLOWED = ("start", "written", "keys", "record_bytes", "racks", "stale_coordinator")
"""The settings of a budget that the real cluster cannot be given."""


@dataclass
class MachineRun:
    """A run in order, or the reason why there is none."""

    start: InOrder
    strides: list[Stride] = field(default_factory=list)
    invariant: str = ""
    """The invariant that it violates, if it is a counterexample."""
    impossible: str = ""
    unfinished: str = ""

    @property
    def end(self) -> InOrder:
        """Its last state."""
        return self.strides[-1].after if self.strides else self.start


def machine_run(given: str, release: Release, max_seconds: float | None) -> MachineRun:
    """Return the run for a budget's name or a case's file. Raises CommandError."""
    if is_of_machine(given) and not Path(given).is_file():
        return _run_of_budget(given, _settings_of(given, release), max_seconds)
    try:
        return _run_of_case(Path(given), release)
    except CaseError as error:
        raise CommandError(f"{error}: --follow takes a case or a budget of the machine") from None
    except MalformedError as error:
        raise CommandError(f"{given}: {error}") from None


def _settings_of(name: str, release: Release) -> MachineSettings:
    settings = parse_machine(name)
    if isinstance(settings, str):
        raise CommandError(f"{name}: {settings}")
    if settings.release != release:
        raise CommandError(
            f"{name} lacks the rules of this checkout: search with callers={release.version}"
        )
    if setting := next((it for it in NOT_FOLLOWED if settings.constants.get(it)), None):
        raise CommandError(f"{name}: the servers cannot be given {setting}: leave it out")
    if len(start_of(settings).constants.brokers) > MOST_NODES:
        raise CommandError(f"{name}: the servers have at most {MOST_NODES} nodes: lower brokers")
    return settings


def _in_order(settings: MachineSettings) -> MachineSettings:
    return replace(settings, constants={**settings.constants, IN_ORDER: 1})


def _run_of_budget(name: str, settings: MachineSettings, max_seconds: float | None) -> MachineRun:
    # If no counterexample keeps the order, then any other one tells why.
    for searched in (_in_order(settings), settings):
        model = model_of(name, searched)
        report = search(model, max_seconds=max_seconds)
        if report.trace:
            return _reordered(settings, _steps_of(model, report.trace), report.trace.law.name)
        if report.stopped_by:
            unfinished = "its search has stopped before it found a counterexample"
            return replace(_reordered(settings, [], ""), unfinished=unfinished)
    raise CommandError(f"{name} has no counterexample to follow: use --walks for harmless runs")


def _run_of_case(path: Path, release: Release) -> MachineRun:
    case = load_case(path)
    if not isinstance(case, ScopeCase) or not is_of_machine(case.setup.scope):
        raise CommandError(f"{path} is no run of the machine: save one with `check machine --out`")
    if case.setup.files or case.setup.is_of_adapter:
        raise CommandError(f"{path} needs your own code, which the servers cannot follow")
    settings = _settings_of(case.setup.scope, release)
    run = new_scope_run(case)
    if run.result().verdict != "as expected":
        raise CommandError(f"{path} no longer plays as it was saved: `judge` says why")
    trace = Trace(run.model.initial, tuple(run.moves), NO_INVARIANT)
    invariant = case.breaks.invariant if case.breaks else ""
    return _reordered(settings, _steps_of(run.model, trace), invariant)


def _steps_of(model: Model, trace: Trace) -> list[Step]:
    moves = tuple(move for move in trace.moves if move.step != SETTLING)
    return [taken[0].after.step for taken in run_of(model, replace(trace, moves=moves))]


def _reordered(settings: MachineSettings, steps: Sequence[Step], invariant: str) -> MachineRun:
    start = start_of(_in_order(settings))
    assert isinstance(start, InOrder), "the settings say so"
    run, reasons = MachineRun(start, invariant=invariant), list[str]()
    for step in steps:
        _take(run, step, reasons)
    if invariant and not _shows_harm(run):
        while run.end.sent and _take(run, run.end.sent[0], reasons):
            pass
        if not _shows_harm(run):
            run.impossible = reasons[0] if reasons else WITHIN_A_NODE
    return run


def _shows_harm(run: MachineRun) -> bool:
    return harm_by_name(run.end, run.invariant) is not None


def _take(run: MachineRun, saved: Step, reasons: list[str]) -> bool:
    """Take a step, after the messages that it has to wait for. Return whether it was enabled."""
    while (step := _like(saved, run.end)) and (delay := delay_of(run.end, step)):
        reasons.append(f"{step_text(run.end, step)} comes too early, since {delay.reason}")
        if not _take(run, delay.first, reasons):
            return False
    if stride := step and stride_of(run.end, step):
        run.strides.append(stride)
    return bool(stride)


def _like(saved: Step, state: InOrder) -> Step | None:
    """Return a step for a state in which its message may carry other data, or may have arrived."""
    if saved in state.sent:
        return saved
    if saved.action not in messages_of(state):
        step = saved._replace(restarts=state.restarts[saved.frontend])  # `restart` has raised it
        if saved.action is not actions.lose:
            return step
        lost = _like(saved.arguments[0], state)
        return lost and step._replace(arguments=(lost,))
    own = (it for it in state.sent if it.frontend == saved.frontend)
    return next((it for it in own if call_text(it) == call_text(saved)), None)
