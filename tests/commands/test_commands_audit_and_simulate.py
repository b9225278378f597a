"""`simulate`, and what `check` looks at more closely: the audit, all shortest traces, progress.

A *walk* is a random run through a model. In the toy model `counters`, two counters rise step by
step, and the invariant `below(k)` fails when the second reaches k.
"""

import json
import re
from dataclasses import replace

import pytest

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.model import Model, Outcome, Step
from malachi_model.checker.support.exits import Exit
from tests.support.outputs.schemas import validator
from tests.support.outputs.verdict_blocks import before_the_verdict
from tests.support.searches.search_models import below, counters
from tests.support.searches.toy_models import diners, locked_box, relay


def stands_for(monkeypatch: pytest.MonkeyPatch, model: Model) -> None:
    """Make every scope name resolve to this model."""
    scope = Scope("toy", "a toy", lambda: model)
    monkeypatch.setattr(selected_scopes, "scope_named", lambda *_: scope)


def said_as_json(command: str, capsys: pytest.CaptureFixture[str]) -> dict[str, object]:
    """Parse what a command printed as JSON, and validate it against the command's schema."""
    written = json.loads(capsys.readouterr().out)
    validator(command).validate(written)
    assert isinstance(written, dict)
    return written


@pytest.mark.parametrize(
    "model",
    [
        relay(losses=None),
        replace(relay(1), fair=frozenset()),
        locked_box(),
        diners(),
    ],
    ids=["lasso", "unfair", "lost", "stuck"],
)
def test_a_missed_goal_of_the_model_exits_1(
    model: Model, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """Each toy model fails to make progress in its own way.

    A letter is lost again and again, nothing forces its delivery, a key is locked into its box, and
    two philosophers deadlock.
    """
    stands_for(monkeypatch, model)

    code = run(["check", "toy"])

    assert code == Exit.BROKEN
    golden("check", capsys.readouterr().out)


def test_a_lasso_is_shown_in_the_json_with_the_place_where_it_begins(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A lasso is a run that ends in a loop.

    Here a letter is posted and lost for ever, from the first state on.
    """
    stands_for(monkeypatch, relay(losses=None))

    code = run(["check", "toy", "--format", "json"])

    report = said_as_json("check", capsys)
    assert code == Exit.BROKEN
    assert report["scopes"][0]["trace"]["loop"] == 0


def counting_model() -> Model:
    """A model with a rule that mutates outside state, but always returns the same result."""
    calls = 0

    def rule(left: int) -> list[Outcome]:
        nonlocal calls
        calls += 1
        return [Outcome("as before", (left,))]

    return counters(steps=(*counters().steps, Step("s", "r", ("left",), ("left",), rule)))


@pytest.mark.parametrize("form", ["text", "json"])
def test_a_complaint_of_the_audit_exits_1(
    form: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    stands_for(monkeypatch, counting_model())

    code = run(["check", "toy", "--audit", "--format", form])

    said = capsys.readouterr().out
    assert code == Exit.BROKEN
    golden("check", said, "calls")
    if form == "json":
        validator("check").validate(json.loads(said))


def test_all_shortest_counterexamples_are_printed_on_request(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The sum reaches 2 after two steps, each of which raises either counter.

    So there are four shortest counterexamples: asking for 3 gives 3, and asking for 9 gives 4.
    """
    invariant = replace(
        below(9), reads=("left", "right"), holds=lambda left, right: left + right < 2
    )
    stands_for(monkeypatch, counters(laws=(invariant,)))

    text_code = run(["check", "toy", "--all-shortest", "3"])
    text = capsys.readouterr().out
    run(["check", "toy", "--all-shortest", "9", "--format", "json"])
    report = said_as_json("check", capsys)

    assert text_code == Exit.BROKEN
    assert text.count("This violates below_9") == 3
    assert len(report["scopes"][0]["traces"]) == 4


def test_a_walk_that_breaks_an_invariant_exits_1_and_says_how_to_walk_it_again(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    stands_for(monkeypatch, fencecore(2, 2, 2, has_defect=True))

    code = run(["simulate", "toy", "--seed", "7"])

    said = capsys.readouterr().out
    assert code == Exit.BROKEN
    assert "FAIL (broken): toy: " in said
    assert before_the_verdict(said).endswith("simulate toy --runs 100 --steps 1000 --seed 7")


@pytest.mark.parametrize("model", [counters(most=9, laws=(below(5),)), counters()])
def test_walks_write_one_json_object_that_keeps_to_its_schema(
    model: Model, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    stands_for(monkeypatch, model)

    code = run(["simulate", "toy", "--runs", "9", "--format", "json"])

    report = said_as_json("simulate", capsys)
    assert (code == Exit.BROKEN) == (report["verdict"] == "broken") == ("trace" in report)


def test_walks_that_the_clock_stops_are_unfinished(capsys: pytest.CaptureFixture[str]) -> None:
    code = run(["simulate", "fencecore-2-1-1", "--runs", "1000000", "--max-seconds", "0.05"])

    assert code == Exit.UNFINISHED
    assert "--max-seconds ran out" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("scope", "bugs"),
    [
        ("open-split-repaired", set()),
        (
            "open-split-repaired:without=keep-latch",
            {it.name for it in PROTOCOL_BUGS if "keep-latch" in it.repairs},
        ),
        ("open-split", {it.name for it in PROTOCOL_BUGS}),
    ],
    ids=["all repairs", "all but one", "none"],
)
@pytest.mark.slow
def test_walks_excuse_only_the_bugs_that_the_repairs_leave_open(scope, bugs, capsys):
    """The verdict names the known bugs whose violations were tolerated: those with a repair that
    the scope lacks.
    """
    code = run(["simulate", scope, "--runs", "3"])

    verdict = capsys.readouterr().out.splitlines()[-2]
    assert code == Exit.OK
    assert {*re.findall(r"[\w-]+", verdict)} & {each.name for each in PROTOCOL_BUGS} == bugs


@pytest.mark.slow
def test_random_runs_of_the_machine_report_only_the_goals_of_its_budget(capsys):
    assert run(["simulate", "machine:produce=1", "--runs", "3", "--format", "json"]) == 0

    goals = json.loads(capsys.readouterr().out)["goals"]
    assert goals == [{"name": "use up the budget produce=1", "reached": True}]


@pytest.mark.slow
def test_random_runs_of_the_machine_name_what_they_have_not_taken(capsys):
    assert run(["simulate", "machine:produce=1,roll=1", "--steps", "1"]) == 0

    printed = capsys.readouterr().out
    assert "not fired   append" in printed, "it was only enabled"
    assert "at rest" not in printed
    assert "Not tested: roll (taken in no run)." in printed
