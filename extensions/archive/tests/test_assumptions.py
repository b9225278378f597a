"""The assumptions about the environment, and which invariant fails without each.

The *ledger* is the list `ASSUMPTIONS`. An entry's `build()` returns a model without that
assumption. The entry records the invariant that then fails and after how many steps, or else the
number of states in which nothing fails.
"""

import json
from collections.abc import Hashable
from dataclasses import replace

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.findings.areas import scope_of
from malachi_model.checker.model.malachi.counterexamples.assumptions import (
    Assumption,
    assumption_named,
)
from malachi_model.checker.model.malachi.scopes.naming import model_named
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.malachi.runs.counterexamples import trace_report
from malachi_model.checker.report.malachi.runs.messages import replay_steps
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Goal
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.archive.assumptions import command
from malachi_model.extensions.archive.assumptions.dropping import with_duplicates
from malachi_model.extensions.archive.assumptions.listed import ASSUMPTIONS
from malachi_model.reference.store import Log
from malachi_model.spec.clauses import clause_of
from malachi_model.spec.truth import Acknowledged
from tests.support.outputs.schemas import validator

NEEDED = [each for each in ASSUMPTIONS if each.invariant is not None]
UNNEEDED = [each for each in ASSUMPTIONS if each.invariant is None]
SMALL = 40_000
"""Larger scopes are searched by the command, and not by a test."""


@pytest.mark.long_except(every=7)
@pytest.mark.parametrize("assumption", NEEDED, ids=lambda each: each.name)
def test_dropping_an_assumption_violates_its_invariant(assumption: Assumption) -> None:
    trace = search(assumption.build()).trace

    assert trace is not None
    assert (trace.law.name, len(trace.moves)) == (assumption.invariant, assumption.steps)
    steps = replay_steps(assumption.build(), trace)
    assert steps[-1].label in trace_report(scope_of(assumption), trace, "again", steps)


@pytest.mark.long
@pytest.mark.parametrize(
    "assumption",
    [each for each in UNNEEDED if (each.states or 0) < SMALL],
    ids=lambda each: each.name,
)
def test_dropping_an_unneeded_assumption_violates_nothing_at_the_recorded_size(
    assumption: Assumption,
) -> None:
    report = search(assumption.build())

    assert report.trace is None
    assert report.stopped_by is None
    assert report.states == assumption.states


@pytest.mark.parametrize("assumption", ASSUMPTIONS, ids=lambda each: each.name)
def test_an_assumption_rests_on_a_rule_and_names_a_scope(assumption: Assumption) -> None:
    assert clause_of(assumption.rule_id).sentence
    assert scope_named(assumption.scope) is not None
    assert (assumption.invariant is None) == (assumption.states is not None)
    assert (assumption.invariant is None) == (assumption.steps is None)
    assert assumption.clients_see


def test_an_assumption_is_found_by_its_name_and_by_its_title() -> None:
    found = [assumption_named(name) for name in ("a1", "latch-is-durable", "A0")]

    assert [each and each.name for each in found] == ["A1", "A1", None]


@pytest.mark.long
def test_the_ledger_is_reported_as_json(capsys: pytest.CaptureFixture[str]) -> None:
    # A `problem` of None means that the search found what the entry records.
    code = run(["assumptions", "A2", "a3", "--format", "json"])

    report = json.loads(capsys.readouterr().out)
    validator("assumptions").validate(report)
    assert code == Exit.OK
    assert [(each["name"], each["problem"]) for each in report["assumptions"]] == [
        ("A2", None),
        ("A3", None),
    ]


@pytest.mark.long
def test_copies_that_refuse_a_batch_are_told_as_refusing_it(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    """[ROL-32] A4: the primary alone has the batch, and its followers are fenced."""
    run(["assumptions", "A4"])

    (line,) = [
        each for each in capsys.readouterr().out.splitlines() if "reaches t/r0/s0 at" in each
    ]
    assert "refuse" in line
    golden("assumptions", line)


def test_an_assumption_whose_counterexample_has_another_length_than_recorded_fails(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    pinned = next(each for each in ASSUMPTIONS if each.name == "A3")
    moved = replace(pinned, steps=4)
    monkeypatch.setattr(command, "ASSUMPTIONS", (moved,))

    code = run(["assumptions"])

    assert code == Exit.BROKEN
    golden("assumptions", capsys.readouterr().out, "A3")


@pytest.mark.parametrize("is_heard", [True, False])
def test_a_batch_that_comes_twice_is_stored_twice_whichever_answer_is_heard(
    *, is_heard: bool
) -> None:
    """[ROL-31] A duplicated batch is stored twice (assumption A14).

    The frontend may acknowledge it with the first answer (`is_heard`) or with the second. Both are
    reachable, and violate nothing.
    """

    def reached(slot: Hashable, copy: Hashable) -> bool:
        # `slot` is the state of the batch f1.1, and `copy` is b1's log. The first answer names
        # offset 0.
        stored = copy.records if isinstance(copy, Log) else ()
        first = isinstance(slot, Acknowledged) and slot.first == 0
        return len(stored) > 1 and isinstance(slot, Acknowledged) and first == is_heard

    model = with_duplicates(model_named("failover:batches=1+0,faults=0"))
    goal = Goal("twice", ("f1.1", "b1.s0"), reached)

    report = search(replace(model, goals=(goal,), expected_dead=frozenset()))

    assert report.trace is None
    assert report.goals[0].reached
