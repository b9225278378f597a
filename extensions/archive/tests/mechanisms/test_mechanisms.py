"""The model of producing and rolling: its bounds, steps and faults, and repeatable counts.

In the names of steps, `f1.1` is the first batch of the frontend f1, and `f1/s0` is its fence of the
segment s0. A frontend's *head* is its cached active segment, and its *counter* the next offset that
it expects. It *owes* a roll while it still has to fence and seal a segment.

A frontend *sweeps* to request a roll of the active segment. A fence *closes* the primary's copy,
and *is recorded* as a seal. It *is late* once its *window*, the time to wait for an answer, has
passed.
"""

import json
import os
import subprocess
import sys

import pytest

from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search import textbook
from malachi_model.checker.search.breadth_first import search
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import Answered, Failed, Held, Reading
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.extensions.archive.scopes.naming import settings_named
from malachi_model.spec.replies import Sealed
from malachi_model.spec.truth import Acknowledged
from tests.support.searches.stepping import Run


def run(scope: str) -> Run:
    """A `Run` in the initial state of the named scope."""
    bounds = settings_named(scope)
    assert bounds is not None
    return Run(build_model(scope, bounds))


def test_a_batch_that_is_planned_delivered_and_answered_is_acknowledged() -> None:
    """[PRD-34] The normal case: the record gets offset 0, and the counter moves to 1."""
    walk = run("roll")

    walk.take("f1.1 opens a segment", "f1.1 reaches s0", "f1.1 is answered")

    assert isinstance(walk.variables["f1.1"], Acknowledged)
    assert walk.shown()["batch f1.1"] == "acknowledged in s0 at 0 to 0"
    assert walk.shown()["f1 counter"] == 1


def test_an_answered_batch_is_reported_where_it_stands_and_not_where_it_was_planned() -> None:
    """[PRD-31, S8] Both frontends plan offset 0.

    f2's batch arrives first, so f1's gets offset 1.
    """
    walk = run("roll")
    walk.take("f1.1 opens a segment", "f2.1 opens a segment", "f2.1 reaches s0", "f1.1 reaches s0")

    walk.take("f1.1 is answered", "f2.1 is answered")

    assert walk.shown()["batch f1.1"] == "acknowledged in s0 at 1 to 1"
    assert walk.shown()["batch f2.1"] == "acknowledged in s0 at 0 to 0"


def test_a_refusal_leaves_the_roll_of_another_segment_owed() -> None:
    """[ROL-30, S10] f1 seals s0 and opens s1. f2 still writes to s0, and is asked to roll s1.

    When s0 refuses f2's batch, f2 drops that head, but still owes the roll of s1.
    """
    walk = run("race")
    walk.take("f1.1 opens a segment", "f2.1 opens a segment", "f1 sweeps", "f1 fences s0")
    walk.take("f1/s0 closes", "f1/s0 is recorded", "f1.1 reaches s0", "f1.1 is answered")
    walk.take("f1.1 opens a segment", "f2 sweeps", "f2.1 reaches s0")
    assert (walk.shown()["f2 head"], walk.shown()["f2 owes"]) == ("s0", "s1")

    walk.take("f2.1 is answered")

    assert (walk.shown()["f2 head"], walk.shown()["f2 owes"]) == ("none", "s1")


def test_a_refusal_is_told_to_the_frontend_that_sent_the_batch() -> None:
    """[PRD-34, S9] f1 seals s0 empty before f2's batch arrives.

    On the refusal, f2 drops its head, resets its counter to the sealed end 0, and fails the
    produce.
    """
    walk = run("race")
    walk.take("f1.1 opens a segment", "f2.1 opens a segment", "f1 sweeps", "f1 fences s0")
    walk.take("f1/s0 closes", "f1/s0 is recorded", "f2.1 reaches s0")
    assert (walk.shown()["f2 head"], walk.shown()["f2 counter"]) == ("s0", 1)

    walk.take("f2.1 is answered")

    assert (walk.shown()["f2 head"], walk.shown()["f2 counter"]) == ("none", 0)
    assert isinstance(walk.variables["f2.1"], Failed)


def test_the_answer_to_a_fence_is_recorded_though_a_refusal_cleared_its_roll() -> None:
    """[ROL-46, S29] f1's fence overtakes its batch, whose refusal clears the pending roll.

    f1 still waits for the fence's answer, and seals s0 with it.
    """
    walk = run("roll")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes", "f1.1 reaches s0")
    walk.take("f1.1 is answered")
    assert (walk.shown()["f1 owes"], walk.shown()["f1 awaits"]) == ("none", "s0, just sent")

    walk.take("f1/s0 is recorded")

    assert walk.shown()["control plane lists"] == "s0 sealed from 0 to 0"
    assert walk.shown()["f1 awaits"] == "none"


def test_a_fence_that_fails_is_told_to_the_frontend_that_sent_it() -> None:
    """[ROL-46, S26] f1 stops waiting for the answer, but still owes the roll."""
    walk = run("faults")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 fails")

    assert (walk.shown()["f1 owes"], walk.shown()["f1 awaits"]) == ("s0, just sent", "none")


def test_a_fence_goes_out_for_a_range_that_its_frontend_does_not_write_to() -> None:
    """[ROL-47, P1] Only f1 has written to s0.

    f2 sweeps, and sends the fence without having a head.
    """
    walk = run("age")
    walk.take("f1.1 opens a segment", "f2 sweeps")
    assert walk.shown()["f2 head"] == "none"

    walk.take("f2 fences s0")

    assert walk.shown()["f2 owes"] == "s0, just sent"


def test_a_fence_may_overtake_the_batch_that_was_sent_before_it() -> None:
    """[PRD-29] f1's own fence made s0 refuse the batch, so f1 holds it for a
    retry instead of failing.
    """
    walk = run("roll")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes", "f1.1 reaches s0")

    assert isinstance(answered := walk.variables["f1.1"], Answered)
    assert isinstance(answered.reply, Sealed)
    walk.take("f1.1 is answered")

    assert isinstance(walk.variables["f1.1"], Held)


def test_a_held_batch_is_planned_again_once_its_fence_is_recorded() -> None:
    """[PRD-29] The refused batch waits until s0 is sealed, and then goes to s1."""
    walk = run("roll")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes", "f1.1 reaches s0")
    walk.take("f1.1 is answered")

    assert not walk.outcomes("f1.1 opens a segment")
    walk.take("f1/s0 is recorded", "f1.1 opens a segment")

    assert walk.shown()["batch f1.1"] == "sent again to s1 at 0"


def test_a_held_batch_fails_once_the_window_of_a_lost_fence_has_passed() -> None:
    """[ROL-42] The batch waits for a fence whose answer is lost.

    It fails only after the timeout.
    """
    walk = run("roll")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes", "f1.1 reaches s0")
    walk.take("f1.1 is answered", "f1/s0 is lost")

    assert not walk.outcomes("f1.1 is held too long")
    walk.take("f1/s0 is late", "f1.1 is held too long")

    assert isinstance(walk.variables["f1.1"], Failed)


def test_a_lost_fence_is_sent_again_only_after_its_window() -> None:
    """[ROL-17] f1 cannot resend the lost fence until it is late."""
    walk = run("roll")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 is lost")

    assert not walk.outcomes("f1 fences s0")
    walk.take("f1/s0 is late")

    assert walk.shown()["f1 owes"] == "s0, sent long ago"
    assert [outcome.label for outcome in walk.outcomes("f1 fences s0")] == [
        "f1 sends the fence of s0 again"
    ]


def test_no_fault_happens_once_the_fault_budget_is_used() -> None:
    """The scope allows one fault, and the lost batch uses it."""
    walk = run("roll")
    walk.take("f1.1 opens a segment", "f1.1 is lost")
    walk.take("f2.1 opens a segment", "f2 fences s0")

    assert walk.shown()["faults left"] == 0
    assert not walk.outcomes("f2/s0 is lost")
    assert not walk.outcomes("s0 fails over")


def test_a_read_may_be_old_when_it_is_installed() -> None:
    """[RFR-3] What was read before the segment was opened does not show it."""
    walk = run("roll")

    walk.take("f2 begins to read", "f1.1 opens a segment", "f2 refreshes")

    assert walk.shown()["f2 lists"] == "no segment"
    assert walk.variables["f2.read"] == Reading(left=0)


def test_a_command_that_is_lost_or_unanswered_leaves_the_frontend_as_it_was() -> None:
    """[RNG-40] The seal is lost, or only its answer is.

    Only the latter changes the control plane.
    """
    walk = run("faults")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes")
    step = walk.steps["f1/s0 is unheard"]

    lost, unanswered = walk.outcomes(step.name)

    place = step.writes.index("f1")
    assert lost.values[place] == unanswered.values[place] == walk.variables["f1"]
    assert lost.values[step.writes.index("control")] == walk.variables["control"]
    assert unanswered.values[step.writes.index("control")] != walk.variables["control"]


@pytest.mark.long
def test_a_segment_that_only_its_frontend_lists_is_recovered_like_one_without_copies() -> None:
    """[RFR-29, F1] Replaying a refused registration gives f1 a segment that no store has.

    The search must get through the recovery of that segment, and reach the known counterexample F1
    in 13 steps.
    """
    scope = scope_named("race:refreshes=1+0")
    assert scope is not None

    trace = search(scope.build()).trace

    assert trace is not None
    assert (trace.law.name, len(trace.moves)) == ("acknowledged_records_lie_below_the_edge", 13)


def test_a_plan_beyond_the_last_segment_is_not_made() -> None:
    """The scope allows one segment, so after its seal the second batch cannot open another."""
    walk = run("batches:segments=1")
    walk.take("f1.1 opens a segment", "f1 fences s0", "f1/s0 closes", "f1/s0 is recorded")

    assert not walk.outcomes("f1.2 opens a segment")


@pytest.mark.long
def test_a_scope_counts_the_same_whatever_the_hash_seed() -> None:
    command = [
        sys.executable,
        "-m",
        "malachi_model.checker",
        "check",
        "race",
        "--format",
        "json",
    ]

    done = subprocess.run(
        command, capture_output=True, check=False, env={**os.environ, "PYTHONHASHSEED": "4242"}
    )

    (found,) = json.loads(done.stdout)["scopes"]
    scope = scope_named("race")
    assert scope is not None
    assert scope.size == Size(found["states"], found["transitions"], found["depth"])
    assert found["verdict"] == "holds"
    assert all(goal["reached"] and goal["states"] for goal in found["goals"])
    assert all(invariant["cases"] for invariant in found["laws"])


@pytest.mark.long
def test_a_counterexample_is_the_same_whatever_the_hash_seed() -> None:
    command = [
        sys.executable,
        "-m",
        "malachi_model.checker",
        "defects",
        "D11",
        "D21",
        "--format",
        "json",
    ]

    here = subprocess.run(command, capture_output=True, check=False)
    there = subprocess.run(
        command, capture_output=True, check=False, env={**os.environ, "PYTHONHASHSEED": "7"}
    )

    assert here.returncode == there.returncode == 0
    assert json.loads(here.stdout) == json.loads(there.stdout)


@pytest.mark.long
def test_the_search_counts_the_same_as_a_textbook_search() -> None:
    model = build_model("small", ScopeSettings())

    report, counted = search(model), textbook.search(model)

    assert (report.states, report.transitions, report.depth) == (
        counted.states,
        counted.transitions,
        counted.depth,
    )
    assert report.states > 2_000


@pytest.mark.parametrize(
    ("name", "bounds"),
    [
        ("faults:faults=0", ScopeSettings()),
        ("batches:batches=1+2,segments=3", ScopeSettings(batches=((1,), (1, 1)), segments=3)),
        ("faults:refreshes=1+0,rollat=2", ScopeSettings(faults=2, refreshes=(1, 0), roll_at=2)),
    ],
)
def test_a_scope_name_can_encode_other_bounds(name: str, bounds: ScopeSettings) -> None:
    assert settings_named(name) == bounds


@pytest.mark.parametrize(
    "name", ["rol", "roll:", "roll:faults", "roll:faults=x", "roll:segments=0", "roll:batches=1"]
)
def test_an_invalid_scope_name_gives_no_settings(name: str) -> None:
    assert settings_named(name) is None
