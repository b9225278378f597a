"""Builds a scope's model from each behaviour's state and steps, and from the invariants.

The components of the state are, in this order: each frontend; the control plane; the copies of
segments; each batch; each frontend's fences, its split or merge, and its reads; and the remaining
budgets of faults, restarts and expiries.
"""

from collections.abc import Collection, Hashable

from malachi_model.checker.rules.first_topic import BROKERS, first_view
from malachi_model.checker.rules.rules import (
    NOW,
    REFERENCE,
    Rules,
    ignore_fenced_followers,
    protocols_version,
)
from malachi_model.checker.search.model import Model, Step
from malachi_model.extensions.archive.mechanisms.brokers import broker_steps, read_steps
from malachi_model.extensions.archive.mechanisms.calling import (
    call_steps,
    initial_call_state,
    overlapping_refresh_steps,
)
from malachi_model.extensions.archive.mechanisms.consuming import consumer_steps
from malachi_model.extensions.archive.mechanisms.coordinating import coordinator_steps
from malachi_model.extensions.archive.mechanisms.goals import goals_for
from malachi_model.extensions.archive.mechanisms.limits import scope_limits
from malachi_model.extensions.archive.mechanisms.losing import expiry_steps, restart_steps
from malachi_model.extensions.archive.mechanisms.producing import batch_steps
from malachi_model.extensions.archive.mechanisms.progress import with_liveness_goals
from malachi_model.extensions.archive.mechanisms.refreshing import refresh_steps
from malachi_model.extensions.archive.mechanisms.reshaping import reshape_steps
from malachi_model.extensions.archive.mechanisms.rolling import roll_steps
from malachi_model.extensions.archive.mechanisms.settings import Duty, ScopeSettings
from malachi_model.extensions.archive.mechanisms.state_access import with_invariants
from malachi_model.extensions.archive.mechanisms.variables import (
    Reader,
    Reading,
    Reshaping,
    copy_name,
    position_of,
    range_of,
)
from malachi_model.extensions.archive.mechanisms.writing import (
    initial_reader_state,
    writer_steps,
)
from malachi_model.reference import refreshing as machine
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.frontend import open as open_frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace

BEHAVIOURS = (
    *(
        batch_steps,
        roll_steps,
        broker_steps,
        coordinator_steps,
        read_steps,
        reshape_steps,
        refresh_steps,
    ),
    *(
        restart_steps,
        expiry_steps,
        writer_steps,
        consumer_steps,
        call_steps,
        overlapping_refresh_steps,
    ),
)
"""The functions that yield each behaviour's steps, in the order in which the search tries them."""


def build_model(
    name: str,
    settings: ScopeSettings,
    rules: Rules = REFERENCE,
    counterexamples: Collection[str] = (),
    tempting: Collection[str] = (),
) -> Model:
    """Return the model of a scope, whose steps run the given rules.

    A violation of an invariant is tolerated if one of `counterexamples` explains it. The invariants
    named in `tempting` are checked too, although they are known to be false, or are normally left
    out of this scope.
    """
    steps = [step for behaviour in BEHAVIOURS for step in behaviour(settings, rules)]
    if settings.is_reshaped:
        steps = [_with_more_reads(step, ("control", *settings.places)) for step in steps]
    initial = initial_state(settings, rules)
    dead = {*settings.dead_rules(is_raft=rules.is_raft)}
    if protocols_version(rules.is_shut) is ignore_fenced_followers:
        # The step is there only so that a user's function is asked, which may never say yes.
        dead.update(step.rule_name for step in steps if step.rule_name == "find shut")
    model = Model(
        name=name,
        initial=initial,
        steps=tuple(steps),
        goals=goals_for(settings, initial),
        bounds=settings.in_words(),
        limits=tuple(scope_limits(settings, rules)),
        expected_dead=frozenset(dead),
    )
    also = {"a_delivered_record_lies_below_the_edge"} if settings.is_sure else ()
    return with_liveness_goals(
        with_invariants(model, settings, rules, {*also, *tempting}, counterexamples),
        settings,
        counterexamples,
    )


def _with_more_reads(step: Step, variables: tuple[str, ...]) -> Step:
    """Return the step with `variables` added to its reads, if it appends or writes the control
    plane.

    The invariants need these state variables to check such a step.
    """
    if "control" not in step.writes and step.rule_name != "append":
        return step
    more = tuple(variable for variable in variables if variable not in step.reads)
    return replace(step, reads=(*step.reads, *more))


def initial_state(settings: ScopeSettings, rules: Rules = REFERENCE) -> dict[str, Hashable]:
    """Return the initial value of every component of a scope's state."""
    if settings.has_consumer:
        return initial_reader_state(settings, rules)
    if settings.is_calls_only:
        return initial_call_state(settings)
    view = initial_view(settings)
    variables: dict[str, Hashable] = {
        name: initial_frontend(
            settings,
            view,
            name in settings.readers or (settings.has_brokers and name == settings.coordinator),
        )
        for name in settings.frontends
    }
    variables["control"] = view
    if settings.has_brokers:
        segments = range(settings.segments)
        variables |= dict.fromkeys(settings.brokers, True)
        variables |= dict.fromkeys(
            copy_name(each, seq) for seq in segments for each in settings.brokers
        )
        variables["coordinator"] = None
    else:
        variables |= {"logs": Map()} if settings.is_reshaped else dict.fromkeys(settings.places)
    variables |= dict.fromkeys(settings.batch_variables)
    if not settings.is_reshaped:
        variables |= dict.fromkeys(
            f"{name}/{at}" for name in settings.frontends for at in settings.places
        )
    variables |= {f"{name}.work": Reshaping(settings.tries) for name, _ in settings.reshapers}
    reads = zip(settings.frontends, settings.refreshes, strict=True)
    variables |= {f"{name}.read": Reading(left) for name, left in reads if left}
    variables |= {"expired": frozenset()} if settings.has_duty(Duty.RETENTION) else {}
    variables |= {"consumer": Reader(settings.reads)} if settings.reads else {}
    variables |= {"faults": settings.faults} if settings.faults else {}
    variables |= {f"{name}.restarts": times for name, times in sorted(settings.restarts.items())}
    variables |= {"gone": frozenset(), "expiries": settings.expiries} if settings.retainer else {}
    return variables


def initial_view(settings: ScopeSettings) -> View:
    """Return the initial control plane, which lists the topic's ranges and no segment."""
    view = first_view(settings.bits)
    for seq in settings.splits:
        view = vnodes.command(view, SplitRange(range_of(seq)), NOW)[0]
    return view


def initial_frontend(settings: ScopeSettings, view: View, is_reader: bool) -> Frontend:
    """Return a newly opened frontend, with a journal if it refreshes its view (`is_reader`)."""
    brokers = BROKERS[:1] if settings.is_reshaped else BROKERS
    front = open_frontend(
        brokers=brokers,
        replication_factor=len(brokers),
        segment_max_bytes=settings.segment_max_bytes,
        view=view,
    )
    if settings.is_reshaped:
        front = replace(front, options=replace(front.options, position_fun=position_of))
    return machine.journal(front) if is_reader else front
