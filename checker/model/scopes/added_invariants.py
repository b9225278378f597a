"""Adds a user's invariants to the scopes of Malachi's protocols."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial, wraps

from malachi_model.checker.machine.scopes.machine_scopes import with_action_property
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.searching.model import is_machine
from malachi_model.checker.machine.settings.liveness import with_pair
from malachi_model.checker.machine.steps.moves import (
    Asking,
    start_in,
)
from malachi_model.checker.machine.steps.variables import variables_of
from malachi_model.checker.machine.user_code.questions import as_condition
from malachi_model.checker.model.common import withheld
from malachi_model.checker.model.common.own_file import (
    OF_DOCUMENTED,
    error_in,
    parameters_of,
)
from malachi_model.checker.model.common.own_invariants import OWN
from malachi_model.checker.model.common.refused_reads import failing_after_a_refusal
from malachi_model.checker.search.chosen_invariants import invariant_names_of
from malachi_model.checker.search.model import Law, Model, Parts
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.statements import title_of
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.machine.state import State
from malachi_model.reference.vnodes import View

Harm = Callable[..., str | None]
Condition = Callable[[State], bool]

_CACHE_IGNORES = ("error_in",)  # it only words an error

CONTROL = "control"
"""The state variable that holds the control plane."""
OF_MACHINE = ("state",)
"""The parameters of a function that gets the machine's whole state."""
OF_STEP = ("before", "after")
"""Those of an action property, which gets the states around a step of the machine."""
ONLY_OF_MACHINE = (OF_MACHINE, OF_STEP)


def allowed_parameters(invariant: Harm, allowed: Sequence[tuple[str, ...]]) -> tuple[str, ...]:
    """Return the names of an invariant's parameters. Raises TypeError unless they are allowed."""
    names = parameters_of(invariant)
    if names not in allowed:
        forms = " or ".join(f"({', '.join(each)})" for each in allowed)
        if names in ONLY_OF_MACHINE and OF_MACHINE not in allowed:
            forms += ": only the machine has a `state`, as in machine:produce=1"
        raise TypeError(f"in this scope, {invariant.__name__} must have the parameters {forms}")
    return names


def extended(scope: Scope, given: Sequence[Harm] = ()) -> Scope:
    """Return a scope with the `given` invariants, or else those of `spec/own_invariants.py`."""
    own = given or OWN.of_malachi
    if scope.extension or not own:
        return scope
    return scope.changed_by(partial(_with_fitting, own=own, is_scripted=scope.script is not None))


def _with_fitting(model: Model, own: Sequence[Harm], *, is_scripted: bool) -> Model:
    if not isinstance(model.initial.get(CONTROL), View):
        own = [invariant for invariant in own if "metadata" not in parameters_of(invariant)]
    taken = invariant_names_of(model)
    for invariant in own:
        if invariant.__name__ in taken:
            raise error_in(invariant, f"{invariant.__name__} is a built-in invariant: rename yours")
    return with_own_invariants(model, own, is_scripted=is_scripted)


def with_own_invariants(model: Model, own: Sequence[Harm], *, is_scripted: bool) -> Model:
    """Return a model of the documented protocol that checks the user's invariants in each state."""
    frontends = [name for name, value in model.initial.items() if isinstance(value, Frontend)]
    invariants = []
    allowed = (*ONLY_OF_MACHINE, *OF_DOCUMENTED) if is_machine(model.initial) else OF_DOCUMENTED
    for invariant in own:
        names = allowed_parameters(invariant, allowed)
        if names == OF_MACHINE:
            start = start_in(model)
            asking = Asking(start, invariant)
            invariants.append(Law(*title_of(invariant), variables_of(start), asking))
            continue
        if names == OF_STEP:
            model = with_action_property(model, invariant)
            continue
        if "metadata" in names and not isinstance(model.initial.get(CONTROL), View):
            raise ValueError(f"{model.name} has no control plane for {invariant.__name__}")
        reads = (*[CONTROL] * ("metadata" in names), *frontends * ("frontend" in names))
        holds = partial(_holds, _guarded(invariant, is_scripted=is_scripted), reads)
        invariants.append(Law(*title_of(invariant), reads, holds))
    # The cluster's own search knows only its own invariants.
    return replace(model, laws=(*model.laws, *invariants), own_search=None) if invariants else model


def leads_to_name(pair: Sequence[Condition]) -> str:
    """Return what a report calls the property that one condition leads to another."""
    return "_leads_to_".join(condition.__name__ for condition in pair)


def with_leads_to(model: Model, pairs: Sequence[Sequence[Condition]]) -> Model:
    """Return a model of the machine in which each pair's first condition leads to its second."""
    for cause, outcome in pairs:
        sentence = f"Whenever {cause.__name__} holds, {outcome.__name__} holds then or later."
        title = leads_to_name((cause, outcome)), "own", sentence
        model = with_pair(model, title, (as_condition(cause), as_condition(outcome)), is_asked=True)
    return model


def _guarded(invariant: Harm, *, is_scripted: bool) -> Harm:
    """Keep an invariant from reading those fields of a frontend that the search does not track."""

    def visible(value: object) -> object:
        if not isinstance(value, Frontend):
            return value
        if is_scripted:
            return withheld.visible_node(value)
        # See `without_guesses` and `restart_without_journal` in `mechanisms.control_plane`.
        cleared = ("guessed", "journal") if value.journal is None else ("guessed",)
        return withheld.visible_node(value, cleared)

    @wraps(invariant)
    def harm(*values: object) -> str | None:
        return invariant(*map(visible, values))

    return failing_after_a_refusal(harm)


def _holds(invariant: Harm, reads: Sequence[str], *values: object) -> bool:
    return harm_in(invariant, dict(zip(reads, values, strict=True))) is None


def harm_at_end(trace: Trace, given: Sequence[Harm] = ()) -> str:
    """Return a counterexample's harm, if it violates one of `given` or of the user's file."""
    last = trace.moves[-1].parts if trace.moves else trace.initial
    for invariant in (*given, *OWN.of_malachi):
        if invariant.__name__ == trace.law.name and parameters_of(invariant) not in ONLY_OF_MACHINE:
            return f"{harm_in(invariant, last)}."
    return ""


def harm_in(invariant: Harm, state: Mapping[str, object] | Parts) -> str | None:
    """Return the harm that an invariant of the documented protocol finds in a state, if any."""
    names, control = parameters_of(invariant), state.get(CONTROL)
    given = [vnodes.merged(control)] if "metadata" in names and isinstance(control, View) else []
    if "frontend" not in names:
        return invariant(*given)
    for name, value in state.items():
        if isinstance(value, Frontend) and (harm := invariant(*given, value)) is not None:
            return f"at {name}, {harm}"
    return None
