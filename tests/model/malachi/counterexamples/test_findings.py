"""Each known counterexample's claims: the rules that permit it, its fix, and its scopes.

A *counterexample* is a known counterexample, and its *remedy* a change of the rules that fixes it.
A remedy lists the invariants that still fail with it, under `gives_up` and `leaves`. `PLACES` are
the areas of the protocol in which bugs were suspected.
"""

import json
import re
from dataclasses import replace
from functools import partial

import pytest

from malachi_model.checker.bugs.protocol_bugs import protocol_bug_of
from malachi_model.checker.bugs.suspicions import PLACES, SuspectedArea
from malachi_model.checker.commands.main import run
from malachi_model.checker.findings import remedies as findings_remedies
from malachi_model.checker.model.malachi.counterexamples.assumptions import assumption_named
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
    Remedy,
    RemedyResult,
    StillFails,
    counterexample_named,
    model_with_invariant,
    try_remedy,
)
from malachi_model.checker.model.malachi.scopes.building import build_model as shared_settings
from malachi_model.checker.model.scopes.scopes import SCOPES, scope_named
from malachi_model.checker.rules.rules import NOW
from malachi_model.checker.rules.rules import Rules as SharedRules
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Goal
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.archive.mechanisms.goals import every_batch_is_acknowledged
from malachi_model.extensions.archive.scopes.naming import settings_named
from malachi_model.reference import vnodes
from malachi_model.reference.vnodes import View
from malachi_model.spec.clauses import clause_of
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, Refusal
from tests.support.outputs.schemas import validator

LARGE = 45_000
"""Larger scopes are searched by `malachi-model findings --remedies` alone."""


def remedy_of(counterexample: KnownCounterexample) -> Remedy:
    """The remedy of a counterexample that has one."""
    assert counterexample.remedy is not None
    return counterexample.remedy


REMEDIED = [each for each in COUNTEREXAMPLES if each.remedy is not None]
SMALL = [each for each in REMEDIED if remedy_of(each).states < LARGE]


@pytest.mark.slow_except("F64")
@pytest.mark.long_except(every=8)
@pytest.mark.parametrize("counterexample", SMALL, ids=lambda counterexample: counterexample.name)
def test_a_remedy_keeps_the_invariant_and_breaks_only_what_it_names(
    counterexample: KnownCounterexample,
) -> None:
    closed = try_remedy(counterexample, counterexample.scope)

    assert closed is not None
    assert closed.problems == ()
    assert closed.states == remedy_of(counterexample).states


@pytest.mark.parametrize(
    "counterexample", COUNTEREXAMPLES, ids=lambda counterexample: counterexample.name
)
def test_each_step_of_a_counterexample_cites_a_rule_or_an_assumption(
    counterexample: KnownCounterexample,
) -> None:
    grounds = counterexample.grounds()

    assert len(grounds) == counterexample.steps
    assert all(ground.rule_ids or ground.assumed for ground in grounds)
    assert all(clause_of(each).sentence for ground in grounds for each in ground.rule_ids)
    assert {each for ground in grounds for each in ground.assumed} == set(counterexample.assumes)
    assert counterexample.seen_as


@pytest.mark.parametrize("counterexample", REMEDIED, ids=lambda counterexample: counterexample.name)
def test_a_remedy_is_tried_in_scopes_that_there_are(counterexample: KnownCounterexample) -> None:
    """Each invariant that still fails has a reason, and names a scope in which
    the remedy is tried.
    """
    remedy = remedy_of(counterexample)
    failing_scopes = {
        each.scope or counterexample.scope for each in (*remedy.gives_up, *remedy.leaves)
    }

    assert all(scope_named(scope) is not None for scope in remedy.elsewhere)
    assert failing_scopes <= {counterexample.scope, *remedy.elsewhere}
    assert all(each.reason for each in (*remedy.gives_up, *remedy.leaves))


def test_every_counterexample_has_a_remedy_or_belongs_to_a_bug_with_repairs() -> None:
    assert all(each.remedy or protocol_bug_of(each.name).repairs for each in COUNTEREXAMPLES)


def small(name: str) -> KnownCounterexample:
    """The counterexample with this name, which must exist."""
    counterexample = counterexample_named(name)
    assert counterexample is not None
    return counterexample


def with_remedy(counterexample: KnownCounterexample, **changed: object) -> KnownCounterexample:
    """The counterexample with some fields of its fix changed."""
    remedy = replace(remedy_of(counterexample), **changed)
    return replace(counterexample, remedy=remedy)


def problems_of(counterexample: KnownCounterexample) -> tuple[str, ...]:
    """Search the counterexample's scope with its fix, and return where the fix's
    claims are wrong.
    """
    closed = try_remedy(counterexample, counterexample.scope)
    assert closed is not None
    return closed.problems


def test_a_fix_is_reported_if_an_invariant_that_it_claims_to_give_up_holds(golden) -> None:
    """A remedy is made to list an invariant that in fact holds.

    That is one problem under `gives_up`, and the same plus a second under `leaves`.
    """
    counterexample = small("F29")
    held = StillFails("only_a_sealed_segment_is_removed", "a test")

    (given_up,) = problems_of(with_remedy(counterexample, gives_up=(held,)))
    left = problems_of(with_remedy(counterexample, leaves=(held,)))

    assert (len(left), left[0]) == (2, given_up)
    golden("findings", left, held.invariant)


def test_a_remedy_that_does_not_close_its_counterexample_is_a_problem(golden) -> None:
    # This remedy changes no rule and no setting.
    counterexample = small("F29")
    nothing = partial(model_with_invariant, counterexample.invariant, "authoritative", {}, {})

    (problem,) = problems_of(with_remedy(counterexample, build=nothing))

    golden("findings", problem, counterexample.invariant)


def test_a_remedy_that_breaks_another_invariant_is_a_problem() -> None:
    """[RFR-8] In F20, a refresh replays an old command.

    The false remedy makes a refresh do nothing. That avoids the replay, but never empties the
    journal of commands.
    """
    counterexample = small("F20")
    frozen = {"install": lambda _, front, *_read: front}

    problems = problems_of(
        with_remedy(
            counterexample,
            build=partial(
                model_with_invariant, counterexample.invariant, "authoritative", frozen, {}
            ),
        )
    )

    assert any(each.startswith("it breaks a_refresh_empties_the_journal") for each in problems)


def test_a_fix_is_reported_if_its_state_count_differs_from_the_record(golden) -> None:
    (problem,) = problems_of(with_remedy(small("F25"), states=remedy_of(small("F25")).states + 1))

    golden("findings", problem)


@pytest.mark.long
def test_the_remedies_option_checks_fixes_and_reports_them_as_json(
    capsys: pytest.CaptureFixture[str],
) -> None:
    code = run(["findings", "F26", "--remedies", "--format", "json"])

    report = json.loads(capsys.readouterr().out)
    validator("remedies").validate(report)
    assert code == Exit.OK
    assert report["remedies"][0]["scope"] == "lateness"
    assert not any(each["problems"] for each in report["remedies"])


@pytest.mark.slow_except(every=2)
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("place", PLACES, ids=lambda place: place.name)
def test_a_suspected_area_names_existing_counterexamples_assumptions_and_exhaustive_scopes(
    place: SuspectedArea,
) -> None:
    """`sound` lists the scopes without a violation.

    One that needs a remedy is searched again with it.
    """
    sizes = {scope.name: scope.size for scope in SCOPES}

    assert place.counterexamples
    assert all(counterexample_named(each) is not None for each in place.counterexamples)
    assert all(assumption_named(each) is not None for each in place.assumptions)
    assert place.sound
    for each in place.sound:
        if each.closed_by:
            counterexample = small(each.closed_by)
            closed = try_remedy(counterexample, each.scope)
            assert each.scope in remedy_of(counterexample).elsewhere
            assert closed is not None
            assert (closed.problems, closed.states) == ((), each.states)
        else:
            assert sizes[each.scope] is not None


def test_only_the_listed_counterexamples_are_outside_all_suspected_areas() -> None:
    placed = {name for place in PLACES for name in place.counterexamples}

    others = {counterexample.name for counterexample in REMEDIED} - placed

    assert others == {"F2", "F4", "F12", "F24", "F25", "F28", "F36", "F39", "F41", "F42"} | {
        "F50",
        "F52",
        "F53",
    }


def test_the_places_option_prints_the_suspected_areas(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    """One area, that of F31, is compared with its stored text."""
    code = run(["findings", "--places"])

    said = capsys.readouterr().out
    assert code == Exit.OK
    (place,) = [each for each in re.split(r"\n(?=\S)", said) if "F31 READ-THEN-CUT" in each]
    golden("findings", place)


@pytest.mark.parametrize(
    "words",
    [
        ["F2", "--places"],
        ["--places", "--remedies"],
        ["F26", "--remedies", "--out", "x"],
    ],
)
def test_options_that_do_not_go_together_are_refused(
    words: list[str], capsys: pytest.CaptureFixture[str], golden
) -> None:
    code = run(["findings", *words])

    (line,) = capsys.readouterr().err.splitlines()
    assert code == Exit.USAGE
    golden("findings", line)


def only_what_took(_newest: View, held: View, request: Command, reply: CommandReply) -> View:
    """Half of the fix for F6 to F8: a refused command leaves the caller's view unchanged."""
    return held if isinstance(reply, Refusal) else vnodes.command(held, request, NOW)[0]


@pytest.mark.slow
def test_a_refused_frontend_that_is_told_nothing_cannot_write_until_it_refreshes() -> None:
    """[RNG-43] The remedy of F6 ignores a refused command, and also fetches the current metadata.

    With both halves, every batch can be acknowledged. With only the first, the refused frontend
    stays stuck.
    """
    found = counterexample_named("F6")
    assert found is not None
    settings = settings_named("batches-raft")
    assert settings is not None
    slots = settings.batch_variables
    goal = Goal("all", slots, lambda *values: every_batch_is_acknowledged(values))
    fixed = replace(
        remedy_of(found).build("batches-raft"), goals=(goal,), expected_dead=frozenset()
    )
    half_fixed = shared_settings("batches-raft", settings, SharedRules(bring=only_what_took))

    with_it = search(fixed)
    without = search(replace(half_fixed, laws=(), step_laws=(), goals=(goal,)))

    assert [invariant.name for invariant in with_it.laws if invariant.verdict == "broken"] == []
    assert with_it.goals[0].reached
    assert not without.goals[0].reached


@pytest.mark.parametrize(
    ("scope", "invariant", "steps"),
    [
        ("read-short", "a_page_delivers_what_is_stored_between_its_cursors", 4),
        (
            "retention:batches=1+0,segments=1,late=1",
            "acknowledged_records_lie_below_the_edge",
            9,
        ),
    ],
)
def test_the_scope_of_a_counterexample_violates_its_expected_invariant_first(
    scope: str, invariant: str, steps: int
) -> None:
    settings = scope_named(scope)
    assert settings is not None

    trace = search(settings.build()).trace

    assert trace is not None
    assert (trace.law.name, len(trace.moves)) == (invariant, steps)


def test_a_counterexample_without_a_fix_does_not_pass_beside_one_with_a_fix(capsys, monkeypatch):
    """F26 has a remedy, whose search is stubbed to pass.

    Adding a counterexample without one gives exit code 5.
    """
    monkeypatch.setattr(
        findings_remedies, "try_remedy", lambda _, scope: RemedyResult(scope, 1, ())
    )
    bare = next(each.name for each in COUNTEREXAMPLES if each.remedy is None)

    assert run(["findings", "--remedies", "F26"]) == 0
    assert run(["findings", "--remedies", "F26", bare]) == 5
    assert capsys.readouterr().out.splitlines()[-1].startswith(f"UNDECIDED: {bare}: ")
