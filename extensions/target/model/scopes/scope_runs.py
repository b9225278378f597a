"""Turns a counterexample of a target scope into a run of actions, and a failed run into a model.

A search reports a `Trace`, which is a list of states of its model. Saved cases, the explorer and
the stories need a `Run`, which is a list of actions on the simulated network. `run_of` finds the
event behind each step of a trace, and replays those events after the scope's setup.

In the other direction, `model_of_run` wraps a failed random run as a model with a single path, so
that `check` can report it like the counterexample of any search.

A scope's `Wiring` has its roles, its invariant checker, and the actions of its setup
(`first`). A `Happening` is an event of the search: an arrival, a request, a tick or a fault. Each
step of a scope's model has a `NodeRule`, except in a model from `model_of_run`, whose only step has
a `FailedRunRule`.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from malachi_model.checker.search.model import Law, Model, Outcome, Parts, Step
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.statements import title_of
from malachi_model.extensions.target.model.invariants.harms import Harm, subject_of
from malachi_model.extensions.target.model.invariants.invariant_checker import OWN
from malachi_model.extensions.target.model.invariants.ranking import worst_first
from malachi_model.extensions.target.model.invariants.statements import invariant_named
from malachi_model.extensions.target.model.invariants.truth import segment_name
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.playing.player import Player, ViolationError
from malachi_model.extensions.target.model.random.random_runs import Run, serve_after
from malachi_model.extensions.target.model.scopes.history_variables import (
    CALLS,
    FACTS,
    Facts,
)
from malachi_model.extensions.target.model.scopes.links import Arrival, Happening, NodeRule, Wiring
from malachi_model.extensions.target.model.simulator.actions import Action, Ask, Deliver
from malachi_model.reference.target.store import Store
from malachi_model.spec.vocabulary import SegmentId

PLAYED = "steps played"
"""The only variable of a model that has one run."""
THEN_LIVENESS = "Then the faults end, and the cluster has to serve and to heal."
"""The remark of a counterexample that leads to a dead end."""
IN_RUNS_ONLY = "This invariant is checked in a sample of the scope's runs, not in every state."
"""The remark of a counterexample that only the invariants of a single run can see."""
NO_TICK_LEFT = "nodes retry only at a tick, and this run has none left"
"""What a report adds if a request stays unanswered."""


class FailedRunRule:
    """The rule of a model whose only run is one that has already broken an invariant."""

    def __init__(self, run: Run, labels: list[str]) -> None:
        self.run = run
        self.labels = labels

    def __call__(self, count: int) -> list[Outcome]:
        """Return the run's next step, if there is one."""
        return [Outcome(label, (count + 1,)) for label in self.labels[count : count + 1]]

    def is_going_on(self, count: int) -> bool:
        """Whether the run has not come to its violation yet, after `count` steps."""
        return count < len(self.labels)


def model_of_run(name: str, run: Run, labels: list[str]) -> Model:
    """Return a failed run as a model, so that it is reported like any other counterexample."""
    rule = FailedRunRule(run, labels)
    broken = dict.fromkeys(violation.invariant for violation in worst_first(run.player.violations))
    invariants = tuple(
        # Each of these invariants holds until the last step, and fails there.
        Law(*title_of(invariant_named(each)), (PLAYED,), rule.is_going_on)
        for each in broken
    )
    return Model(name, {PLAYED: 0}, (Step("play", "play", (PLAYED,), (PLAYED,), rule),), invariants)


def run_of(model: Model, trace: Trace) -> Run:
    """Replay a scope's setup and then a counterexample, as a run on the simulated network."""
    rule = model.steps[0].rule
    if isinstance(rule, FailedRunRule):
        return rule.run
    run = played(_wiring_of(model), _happenings(model, trace))
    return served(run) if trace.remark == THEN_LIVENESS else run


def served(run: Run) -> Run:
    """Play a run again, end its faults, and check liveness.

    A cluster without a coordinator gets one, because healing needs it.
    """
    network = run.player.network
    layout = replace(network.layout, coordinators=network.layout.coordinators or ("c1",))
    return serve_after(layout, [each.action for each in run.player.played], network.roles)


def played(wiring: Wiring, happenings: Iterable[Happening]) -> Run:
    """Play a scope's setup and then these events, up to the first violation."""
    left = list(happenings)
    player = Player(wiring.checker.layout, wiring.roles)
    with suppress(ViolationError):
        for action in wiring.first:
            player.do(action)
        while left:
            happening = left.pop(0)
            if wiring.bounds.is_lossy and isinstance(happening, Arrival):
                # In a lossy network, a message stays in flight if the run delivers it again later.
                happening = happening._replace(is_repeated=happening in left)
            if isinstance(happening, Ask):
                # In a search, a request is made and reaches its frontend in one step.
                (request,) = player.do(happening).sent
                player.do(Deliver(request.id))
            else:
                player.do(_action_for(happening, player))
    return Run.of(player)


def _wiring_of(model: Model) -> Wiring:
    """Return the roles, the setup and the links of a scope, which all steps of its model share."""
    rule = model.steps[0].rule
    assert isinstance(rule, NodeRule)
    return rule.wiring


def _happenings(model: Model, trace: Trace) -> Iterator[Happening]:
    """Yield the event behind each step of a trace.

    A trace has only labels and states. So each step's rule is applied again, and the position of
    the trace's outcome among all outcomes tells which of the offered events was taken.
    """
    steps, before = {step.name: step for step in model.steps}, trace.initial
    for move in trace.moves:
        step = steps[move.step]
        assert isinstance(step.rule, NodeRule)
        values: list[Any] = [before[name] for name in step.reads]
        wanted = Outcome(move.label, tuple(move.parts[name] for name in step.writes))
        # A step's first two variables are its node and the source of its events. The rule returns
        # one outcome for each of the node's reactions, in the same order.
        node, source_value = values[:2]
        reactions, outcomes = step.rule.taken(node, source_value), step.rule(*values)
        yield reactions[outcomes.index(wanted)].offer.happening
        before = move.parts


def _action_for(happening: Happening, player: Player) -> Action:
    """Return the action for an event of the search, which names a message by content, not by id."""
    if not isinstance(happening, Arrival):
        return happening
    # `is_repeated` means that a duplicate stays in flight, where a later arrival will find it.
    sender, to, message, is_repeated = happening
    matching_ids = (
        message_id
        for message_id, sent in player.network.in_flight.items()
        if (message_id.sender, message_id.to) == (sender, to) and sent == message
    )
    return Deliver(next(matching_ids), is_repeated)


def is_at_rest(trace: Trace) -> bool:
    """Whether a counterexample is to one of the user's invariants at rest."""
    return any(invariant.__name__ == trace.law.name for invariant in OWN.added["rest"])


def harm_of(model: Model, trace: Trace) -> str:
    """Say in words what breaks the invariant at the end of a counterexample."""
    is_of_a_run = trace.remark in {THEN_LIVENESS, IN_RUNS_ONLY}
    if is_of_a_run or isinstance(model.steps[0].rule, FailedRunRule):
        return dict(run_of(model, trace).player.violations)[trace.law.name]
    checker = _wiring_of(model).checker
    states: list[Mapping[str, Any]] = [trace.initial, *(move.parts for move in trace.moves)]
    last = states[-1]
    before = states[-2] if trace.moves else last
    harms = {**checker.in_state(last), **checker.in_step(None, before, last)}
    if is_at_rest(trace):
        nodes = {name: last[name] for name in _wiring_of(model).peers}
        harms |= checker.at_rest(last[FACTS], last[CALLS], nodes)
    if trace.law.name in harms:
        return harms[trace.law.name]
    # No safety invariant has that name, so the counterexample is about liveness.
    harm = str(checker.unserved(last[FACTS], last[CALLS]))
    is_waiting = any(call.result is None for call in last[CALLS].values())
    # A `Harm` is a string that also knows which request it is about. The longer text keeps that.
    return Harm(f"{harm}; {NO_TICK_LEFT}", subject_of(harm)) if is_waiting else harm


def format_state(state: Mapping[str, Any]) -> Parts:
    """Return what a reader follows in a state: the copies, and the metadata of each topic."""
    shown: dict[str, str | None] = {}
    for name, value in state.items():
        if isinstance(value, Store):
            shown[name] = "; ".join(_copy_text(value, key) for key in sorted(value.copies)) or None
        elif isinstance(value, Facts):
            for topic in sorted(value.listings):
                shown[f"listed in {topic}"] = wording.topic_text(value.listings[topic][-1].topic)
    return shown


def _copy_text(store: Store, segment_id: SegmentId) -> str:
    copy = store.copies[segment_id]
    return f"{segment_name(segment_id)} {copy.status.value} at {copy.span.end}"
