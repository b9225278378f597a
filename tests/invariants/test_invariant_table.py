"""The table connects every invariant once, for searches and for streams of events.

An *event* records one call, with the frontend before and after it. The table says which events
trigger each invariant. `DEEP` has the scopes that model one mechanism, without a script.
"""

from collections import deque
from typing import get_args

import pytest

from malachi_model.checker.calls.event_recorder import OuterEvent, Recorder
from malachi_model.checker.calls.events import Event
from malachi_model.checker.calls.step_events import event_kinds
from malachi_model.checker.invariants import table
from malachi_model.checker.invariants.bindings import all_invariants, bindings_of
from malachi_model.checker.invariants.for_search import as_search_invariant
from malachi_model.checker.invariants.known_counterexamples import RECOGNISERS
from malachi_model.checker.invariants.run_checker import RunChecker
from malachi_model.checker.invariants.run_history import Instant
from malachi_model.checker.invariants.subjects import event_kind
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.scopes import SCOPES, scope_named
from malachi_model.checker.rules.first_topic import TOPIC, first_view, segment_of
from malachi_model.checker.rules.rules import REFERENCE
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Outcome
from malachi_model.checker.support.errors import ModelError
from malachi_model.extensions.archive.mechanisms import state_access
from malachi_model.extensions.archive.mechanisms.control_plane import (
    ControlPlane,
    without_guesses,
)
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import record_of
from malachi_model.extensions.archive.scopes.building import initial_frontend
from malachi_model.extensions.archive.scopes.naming import settings_named
from malachi_model.reference import store, vnodes
from malachi_model.spec import premises
from malachi_model.spec.commands import SealSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Closing, Listing, Seen
from malachi_model.spec.values import replace

DEEP = [
    each.name
    for each in SCOPES
    if each.is_counted and not is_scripted(each.name) and settings_named(each.name)
]


def outcomes_in(model, most=250):
    """Yield each outcome of the first states, with its step and the variables around it."""
    seen, queue = set(), deque([dict(model.initial)])
    while queue and len(seen) < most:
        state = queue.popleft()
        for step in model.steps:
            for outcome in step.rule(*(state[each] for each in step.reads)):
                after = state | dict(zip(step.writes, outcome.values, strict=True))
                yield step, outcome, state, after
                if (key := tuple(after.values())) not in seen:
                    seen.add(key)
                    queue.append(after)


@pytest.mark.slow_except(every=8)
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("name", DEEP)
def test_a_step_declares_its_events_and_they_explain_what_it_does_to_a_frontend(name):
    """A step emits only the kinds of events that it declares.

    Its events form a chain from each frontend's state before the step to its state afterwards.
    """
    for step, outcome, before, after in outcomes_in(scope_named(name).build()):
        events = getattr(outcome, "events", ())
        is_at_once = "left" in step.reads  # a whole act of the writer in the scopes `read-*`
        assert is_at_once or {*map(event_kind, events)} <= event_kinds(step), step.name
        fronts = {each: before[each] for each in ("f1", "f2", "f3") if each in before}
        for event in events:
            if isinstance(event, Event):
                assert is_at_once or plain(event.before) == plain(fronts[event.frontend])
                fronts[event.frontend] = event.after
        assert [*map(plain, fronts.values())] == [plain(after[each]) for each in fronts] or (
            step.rule_name == "recover" and is_at_once
        ), step.name


def plain(front):
    """Return a frontend without what a scope drops to keep its states few."""
    return replace(without_guesses(front), journal=front.journal or None)


def test_a_step_that_declares_events_and_carries_none_is_an_error_of_the_model():
    """The step "sweep" is wrapped so that its outcomes lose their events."""
    model = scope_named("age").build()
    (sweep,) = (each for each in model.steps if each.rule_name == "sweep")
    mute = replace(sweep.rule, rule=lambda *given: [Outcome(*it) for it in sweep.rule(*given)])
    steps = tuple(replace(each, rule=mute) if each is sweep else each for each in model.steps)

    with pytest.raises(ModelError, match="declares events"):
        search(replace(model, steps=steps))


def test_every_precondition_event_has_a_trigger_or_is_listed_as_needing_none():
    without = {
        "any change",
        "an answer to a client",
        "an acknowledged record",
        "a step of a repair",
    }

    assert set(table.TRIGGERS) == set(get_args(premises.Event)) - without


def test_the_tables_name_only_invariants_that_exist():
    assert {*table.EXCEPTIONS, *RECOGNISERS} <= all_invariants().keys()


@pytest.fixture
def own_invariants(monkeypatch):
    """Let a test define invariants that no other test sees."""
    all_invariants()
    for name in ("_PRECONDITIONS", "_EVENTS"):
        monkeypatch.setattr(premises, name, dict(getattr(premises, name)))


@pytest.mark.usefixtures("own_invariants")
def test_a_new_invariant_is_judged_without_a_line_in_the_table():
    """Two false invariants are connected by their decorators and parameter types alone.

    One fails when a seal is recorded, and the other when a second segment opens.
    """

    @premises.after("a recorded seal")
    @premises.everywhere
    def no_seal_is_empty(closing: Closing, after: Seen) -> bool:
        """[ROL-3] False on purpose."""
        return closing.length > 0 or after.head is not None

    @premises.everywhere
    def no_range_has_two_segments(listing: Listing) -> bool:
        """[RNG-2] False on purpose."""
        return len(listing) < 2

    model = scope_named("age").build()
    source = state_access.model_view_of(model, settings_named("age"), REFERENCE)
    of_steps, of_states = (
        as_search_invariant(source, no_seal_is_empty),
        as_search_invariant(source, no_range_has_two_segments),
    )

    assert "records" in search(replace(model, step_laws=(of_steps,))).trace.moves[-1].label
    assert "opens s1" in search(replace(model, laws=(of_states,))).trace.moves[-1].label
    assert [each.subject_kind for each in bindings_of(no_seal_is_empty)] == ["event"]


def acknowledged_run():
    """Return a checker after one acknowledged record that b1 and b2 hold, and the moment."""
    # The three events are the plan, the append and its answer. `moments` has the control plane and
    # the copies before, between and after them.
    checker, plane = RunChecker("authoritative"), ControlPlane(REFERENCE, first_view())
    calls, front = (
        Recorder(REFERENCE, "f1"),
        initial_frontend(ScopeSettings(), plane.view, is_reader=False),
    )
    first = Instant(plane.view)
    front, planned = calls.produce_plan(front, TOPIC, (record_of("f1", 1, 1),), plane.tell)
    (sent,) = planned.dispatches
    reached = frozenset(sent.replica_set[1:2])
    copies, reply = store.append_with_quorum(Map(), sent.replica_set, 0, sent.records, reached)
    calls.add_outer(
        "store_append", reply, segment=sent.segment_id, records=sent.records, is_planned=True
    )
    calls.adopt_answer(front, sent, reply.last)
    stored = Instant(plane.view, Map({sent.segment_id: copies}))
    moments = [first, Instant(plane.view), stored, stored]
    for at, event in enumerate(calls.events):
        assert checker.check_event(event, moments[at], moments[at + 1]) == []
    return checker, stored


@pytest.mark.parametrize(("length", "is_hidden"), [(1, False), (0, True)])
def test_a_stream_of_events_is_judged_with_the_control_plane_and_the_copies(length, is_hidden):
    """A seal at length 0 cuts off the acknowledged record, and one at length 1 violates nothing.

    The seal's bytes (45) and time (0) do not matter.
    """
    checker, before = acknowledged_run()
    seal = SealSegment(segment_of(0), length, 45, 0)
    plane, reply = vnodes.command(before.plane, seal)

    event = OuterEvent("authority_command", {"command": seal}, reply)
    broken = checker.check_event(event, before, before._replace(plane=plane))

    assert [each.invariant.__name__ for each in broken][:1] == [
        "acknowledged_records_lie_below_the_edge"
    ] * is_hidden


def test_an_invariant_is_reported_once_in_a_run():
    """All copies of a listed segment are dropped. Repeating that event reports nothing new."""
    checker, before = acknowledged_run()
    after, drop = before._replace(copies=Map({segment_of(0): Map()})), {"segment": segment_of(0)}

    first = checker.check_event(OuterEvent("store_drop", drop), before, after)

    assert "no_copy_goes_that_the_control_plane_names" in [it.invariant.__name__ for it in first]
    assert checker.check_event(OuterEvent("store_drop", drop), before, after) == []
