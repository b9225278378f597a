"""The scopes with clients, and what the seeded faults do to these clients.

`HARMS` names the guarantees to clients. `find_harm(defect)` returns a scope and a run that violates
one, or None. `why_harmless` gives the listed reason why a defect violates none.
"""

import json
import random
import re
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.cluster.acts.scripts import actors_of, parse_task
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.search.open_search import ACT, START
from malachi_model.checker.model.malachi.cluster.state import record_named
from malachi_model.checker.model.malachi.cluster.steps.stepping import UNMET
from malachi_model.checker.model.malachi.defects.defects import (
    DEFECTS,
    DEFECTS_BY_NAME,
    defect_named,
)
from malachi_model.checker.model.malachi.guarantees.facts import size_of
from malachi_model.checker.model.malachi.scopes.naming import settings_named
from malachi_model.checker.model.scopes.defect_harms import (
    CLIENT_SCOPES,
    HARMS,
    find_harm,
    why_harmless,
    witness_of,
)
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.producing import encoded_size
from tests.support.outputs.schemas import validator

DOCS = Path(__file__).parents[4] / "docs"
MANUAL = "".join(
    (DOCS / each).read_text("utf-8") for each in ("scripts.md", "reference/guarantees.md")
)
HARMFUL = [each for each in DEFECTS if not why_harmless(each)]


def tasks_in(scope):
    """The tasks of all actors in the script of a named scope."""
    return [task for tasks in actors_of(settings_named(scope).script).values() for task in tasks]


def searched_with_labels(scope):
    """Search a named scope, and return the report and the labels of all its transitions."""
    model, labels = scope_named(scope).build(), set()

    def noting(step):
        def rule(*values):
            outcomes = step.rule(*values)
            labels.update(each.label for each in outcomes)
            return outcomes

        return replace(step, rule=rule)

    report = search(model)
    search(replace(model, steps=tuple(map(noting, model.steps)), laws=(), step_laws=()))
    return report, labels


@pytest.mark.slow
def test_the_client_scopes_hold_and_exercise_each_fault_and_each_invariant():
    # A label begins with the script's line, and contains `UNMET` if that line's fault did not
    # happen.
    with_precondition_met = set()
    for scope in CLIENT_SCOPES:
        report, labels = searched_with_labels(scope)
        with_precondition_met |= {invariant.name for invariant in report.laws if invariant.met}
        happened = {each.partition(":")[0] for each in labels if UNMET not in each}

        assert (report.verdict, report.states) == ("holds", scope_named(scope).size.states)
        assert {task.words for task in tasks_in(scope)} <= happened, scope
    assert with_precondition_met >= HARMS


@pytest.mark.slow_except(every=22)
@pytest.mark.long_except(every=11)
@pytest.mark.parametrize("defect", HARMFUL, ids=lambda defect: defect.name)
def test_a_seeded_fault_harms_users_unless_the_list_says_why_not(defect):
    assert find_harm(defect) is not None


@pytest.mark.long
@pytest.mark.parametrize("defect", [*filter(why_harmless, DEFECTS)], ids=lambda defect: defect.name)
def test_a_fault_that_is_listed_as_harmless_harms_nobody(defect):
    assert find_harm(defect) is None


def test_the_command_fails_if_a_harmful_fault_is_listed_as_harmless(monkeypatch, capsys, golden):
    monkeypatch.setattr(
        "malachi_model.checker.commands.core.defects.why_harmless", lambda _: "a guess"
    )

    assert run(["defects", "D132", "--harm"]) == Exit.BROKEN
    golden("defects", capsys.readouterr().out.splitlines()[-1], "D132", "defect_harms.toml")


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("invariant", sorted(HARMS))
def test_a_seeded_fault_breaks_each_invariant_of_harm(invariant):
    fault, scope = witness_of(invariant)

    assert search(judged_by(DEFECTS_BY_NAME[fault].put_into(scope), {invariant})).trace is not None


def test_nine_seeded_faults_in_ten_do_harm():
    assert len(HARMFUL) >= 0.9 * len(DEFECTS)


def test_a_refusal_that_ends_the_wait_for_a_fence_fails_a_produce():
    """[ROL-20] With the defect D132, a refusal makes a frontend stop waiting for its own fence.

    So it fails a produce that it should have held and retried.
    """
    _, trace = find_harm(defect_named("D132"))

    assert trace.law.name == "no_request_fails_without_a_cause"
    assert trace.moves[-1].label.endswith("fails with sealed")


@pytest.mark.long
def test_the_command_tells_harm_and_its_absence_and_saves_the_run(tmp_path, capsys):
    """The defect D132 harms a client, and D27 is listed as harmless."""
    code = run(["defects", "D132", "D27", "--harm", "--format", "json", "--out", str(tmp_path)])
    report = json.loads(capsys.readouterr().out)

    validator("defects").validate(report)
    assert code == Exit.OK
    assert ([row["name"] for row in report["defects"]], [*report["harmless"]]) == (
        ["D132"],
        ["D27"],
    )
    assert run(["judge", "--kind=case", str(tmp_path)]) == Exit.OK


def begun_in(scope):
    """The acts that an open scope offers first."""
    # Play the scope's fixed start first. A move has the next state at index 1, and its choice at 3.
    space = scope_named(scope).build().steps[0].rule.space
    state = space.first
    while started := space.moves(state, START):
        state = started[0][1]
    return {move[3].work.task.name for move in space.moves(state, ACT)}


def test_every_act_is_searched_and_stands_in_the_manual():
    """Each action occurs in a script or an open search, and in the first column
    of the manual's tables.
    """
    tables = [block for block in MANUAL.split("\n\n") if block.startswith("| act |")]
    rows = [line.split("|")[1] for table in tables for line in table.splitlines()[2:]]
    shown = {parse_task(each, is_atomic=True).name for each in re.findall("`(.+?)`", "".join(rows))}

    written = {task.name for scope in CLIENT_SCOPES for task in tasks_in(scope)}

    searched = written | begun_in("open-replicated") | begun_in("open-operated")
    searched |= {task.name for task in tasks_in("client-blank-primary")}  # it has to fail
    # Only random runs and the final audit have these.
    assert searched == set(ACTS) - {"begin_at", "add_vnode", "open_idle_stream", "finish_healing"}
    assert set(ACTS) == shown
    assert [each for each in HARMS if each not in MANUAL] == []


@pytest.mark.slow
def test_a_line_is_one_act_or_is_refused_by_its_words():
    """Replace a random word of a script's line.

    It matches exactly one action, or the error quotes it.
    """
    draw = random.Random(17)
    lines = sorted({task.words for scope in CLIENT_SCOPES for task in tasks_in(scope)})
    for _ in range(2000):
        words = re.split(", but| in vain", draw.choice(lines))[0].split()
        words[draw.randrange(len(words))] = draw.choice([*words, "f2", "f3", "r1", "", "("])
        line = " ".join(filter(None, words))
        fitting = [name for name, act in ACTS.items() if re.fullmatch(act.phrase, line)]
        if fitting:
            assert [parse_task(line, is_atomic=False).name] == fitting
        else:
            with pytest.raises(ValueError, match=re.escape(repr(line))):
                parse_task(line, is_atomic=False)


@pytest.mark.parametrize("name", ["a0", "a_", "a-"])
def test_the_observer_counts_bytes_as_the_reference_does(name):
    """The three records have a key, no key and an empty key."""
    assert size_of((record_named(name),)) == encoded_size(record_named(name))
