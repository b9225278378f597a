"""Known counterexamples are grouped by the bug that causes them, the most important first.

A *counterexample*, such as F22, is a known counterexample. It is one of a bug's `variants`, or it
needs a broken assumption and is in `ASSUMED`.
"""

import json
from typing import get_args

import pytest

from malachi_model.checker.bugs.bugs import RANKED_PROTOCOL_BUGS
from malachi_model.checker.bugs.protocol_bugs import (
    ASSUMED,
    PROTOCOL_BUGS,
    Likelihood,
)
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    counterexample_named,
)
from malachi_model.checker.model.malachi.defects.seeding import model_with
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    all_descriptions,
    assumed_counterexamples,
)
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.chosen_invariants import judged_by


def test_every_counterexample_is_in_the_file_of_one_bug():
    placed = [*ASSUMED, *(name for bug in PROTOCOL_BUGS for name in bug.variants)]

    assert sorted(placed) == sorted(each.name for each in COUNTEREXAMPLES)
    assert all(each.variants and each.likelihood in get_args(Likelihood) for each in PROTOCOL_BUGS)


@pytest.mark.slow_except(every=6)
@pytest.mark.long_except(every=6)
@pytest.mark.parametrize(
    "bug",
    [each for each in PROTOCOL_BUGS if each.likelihood != "not in production"],
    ids=lambda bug: bug.name,
)
def test_a_bug_that_is_claimed_for_production_occurs_in_raft_mode(bug):
    """The bug's first counterexample also occurs in production's mode,
    in no more steps than recorded.
    """
    first = counterexample_named(next(iter(bug.variants)))
    model = model_with(first.scope, {}, tempting=first.invariant, is_raft=True)

    assert len(search(judged_by(model, {first.invariant})).trace.moves) <= first.steps


def test_a_counterexample_that_drops_an_assumption_violates_the_invariant_of_that_assumption():
    assert [
        name
        for name, each in assumed_counterexamples().items()
        if counterexample_named(name).invariant != each.invariant
    ] == []


def test_the_descriptions_have_each_bug_once_and_name_every_counterexample():
    """The bugs come in ranked order.

    Counterexamples that today's Malachi cannot have are marked.
    """
    text = " ".join(" ".join(all_descriptions()).split())
    places = [text.index(f"{each.name}: {each.title}") for each in RANKED_PROTOCOL_BUGS]

    assert places == sorted(places)
    assert all(text.count(bug.way) == 1 for bug in PROTOCOL_BUGS)
    assert {each.name for each in COUNTEREXAMPLES} <= set(text.split())
    assert all(f"{name} [fixed," in text for name in ("F62", "F65", "F29", "F60"))
    assert all(f"{name} [impossible," in text for name in ("F25", "F22"))


@pytest.mark.slow
def test_a_named_counterexample_says_its_bug_or_its_assumption(capsys):
    """The bug refused-command causes F22. F35 has no bug, and needs the assumption A6 to fail."""
    assert run(["findings", "F22", "F35"]) == 0
    said = capsys.readouterr().out
    assert run(["findings", "F22", "F35", "--format", "json"]) == 0
    report = json.loads(capsys.readouterr().out)

    (bug,) = report["causes"]
    assert (bug["name"], report["assumed"]) == ("refused-command", {"F35": "A6"})
    assert f"cause: {bug['title']}" in said
    assert "malachi-model assumptions A6" in said


@pytest.mark.slow
def test_the_name_of_a_bug_selects_its_counterexamples(capsys):
    """The bug closed-head has F50 and F52. Naming F50 as well does not repeat it."""
    assert run(["findings", "closed-head", "F50", "--format", "json"]) == 0

    report = json.loads(capsys.readouterr().out)
    assert sorted(each["name"] for each in report["findings"]) == ["F50", "F52"]


def test_a_corrected_counterexample_names_the_defect_that_it_became(capsys):
    """F13 is no longer a known counterexample. Its behaviour is now the seeded defect D150."""
    assert run(["findings", "F13"]) == 2
    assert "malachi-model defects D150" in capsys.readouterr().err
