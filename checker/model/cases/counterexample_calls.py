"""Converts a trace found by the search into calls that can be replayed on a frontend.

The answers come from running these calls on the unchanged reference. So for the trace of a defect,
the recording shows what a correct frontend would answer.
"""

from collections.abc import Iterator
from itertools import pairwise

from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.calls.step_events import events_in
from malachi_model.checker.invariants.subjects import commands_in
from malachi_model.checker.machine.searching.model import is_machine
from malachi_model.checker.model.cases.case_types import Plane
from malachi_model.checker.model.cases.renaming import make_renamer, real_broker_names
from malachi_model.checker.model.cases.transcripts import RecordingError, RunStep, Transcript
from malachi_model.checker.model.malachi.cluster.search import model as system
from malachi_model.checker.model.malachi.scopes.naming import is_scripted, mode_of
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.search.report import Trace
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import RegisterSegment

MODES: tuple[Mode, ...] = ("authoritative", "raft")


def transcript_of(
    model: Model, trace: Trace, name: str, *, has_replicas: bool = False
) -> Transcript:
    """Replay a model's trace on the reference, and return a transcript of the frontends' calls.

    Two modes of the control plane are tried. The result uses the mode in which the reference
    reproduces more of the trace. Raises RecordingError if no calls can reach the trace's initial
    state.
    """
    if is_machine(trace.initial):
        raise RecordingError("the machine does not record its calls")
    if not _frontends_in(trace.initial) or not isinstance(trace.initial.get("control"), View):
        raise RecordingError("this scope has no frontends that could be called")
    first, *played = _with_real_names([*_run_steps(model, trace)])
    modes = MODES[::-1] if mode_of(model.name) == "raft" else MODES  # the first wins a tie
    ring = first.plane.ring
    tokens = None if ring == vnodes.single().ring else tuple((each, at) for at, each in ring)
    # Rebuild the policies from the run's lookups, whose first argument is the policy's name.
    policies = {
        made.asked[0]: made.answer
        for step in played
        for event in step.events
        for made in getattr(event, "effects", ())
        if made.kind == "policy" and made.answer is not None
    }
    best = None
    for mode in modes:
        plane, is_exact = Plane(mode, tokens, policies), is_scripted(model.name)
        made = Transcript(name, plane, has_replicas=has_replicas, is_exact=is_exact)
        if made.add_run(first, played).mismatch_at is None:
            return made
        best = max(best or made, made, key=lambda each: each.mismatch_at or 0)
    assert best is not None, "there are modes"
    return best


def has_ring_changed(trace: Trace, steps: int) -> bool:
    """Return whether the vnode ring differs after `steps` steps, which no case can express."""
    planes = (each["control"] for each in (trace.initial, trace.moves[steps - 1].parts))
    return len({each.ring for each in planes if isinstance(each, View)}) > 1


def _frontends_in(state: Parts) -> dict[str, Frontend]:
    return {name: value for name, value in state.items() if isinstance(value, Frontend)}


def _run_steps(model: Model, trace: Trace) -> Iterator[RunStep]:
    """Yield a `RunStep` for the trace's initial state, then one with the events of each step."""
    steps, states = {each.name: each for each in model.steps}, [trace.initial]
    states += [move.parts for move in trace.moves]
    events = [
        [each.event for each in system.events_in(steps[move.step], before, move.label)]
        if is_scripted(model.name)
        else events_in(steps[move.step], before, after)
        for move, (before, after) in zip(trace.moves, pairwise(states), strict=True)
    ]
    for made, state in zip([(), *events], states, strict=True):
        plane = state["control"]
        assert isinstance(plane, View), "it was one at first"
        yield RunStep(made, plane, _frontends_in(state))


def _with_real_names(played: list[RunStep]) -> list[RunStep]:
    """Return the steps with keys and brokers renamed, so that real hashing matches the model."""
    options = next(iter(played[0].fronts.values())).options
    topics = vnodes.merged(played[0].plane).topics.values()
    placed = {
        command.segment_id
        for step in played
        for event in step.events
        for command, _ in commands_in(event)
        if isinstance(command, RegisterSegment)
    }
    fronts = (front for step in played for front in step.fronts.values())
    brokers = {it for front in fronts for it in front.options.brokers}
    names = real_broker_names(options, brokers, placed)
    keyspace_size = min((each.keyspace_size for each in topics), default=1)
    return [*map(make_renamer(options, keyspace_size, names), played)]
