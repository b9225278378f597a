"""The map leads from each function and issue of Malachi's document to what we have on it."""

import re

import pytest

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.commands.main import run
from malachi_model.checker.explain.meanings import look_up
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.model.malachi.defects.seeding import model_with
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.traceability.broker_map import FUNCTIONS, function_named


def test_the_map_has_each_call_once_and_each_false_statement():
    assert sorted(each.call.name for each in FUNCTIONS) == sorted(CALLS)
    assert all(each.spec_rules() for each in FUNCTIONS)
    assert all(each.place().file.startswith("reference/") for each in FUNCTIONS)
    assert all(function_named(each.signature) == each for each in FUNCTIONS)
    assert sum(len(each.false_statements()) for each in FUNCTIONS) == 14


def test_a_function_with_another_arity_is_not_in_the_map():
    assert function_named("record_seal/4") is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("names", "parts"),
    [
        (
            ["record_seal", "record_seal/5", "Malachi.Broker.record_seal/5"],
            ["reference/rolling.py:", "ROL-6", "seal_keeps_max", "seal_head", "a_sealed_length_is"],
        ),
        (["awaiting_fence", "awaiting_fence?", "awaiting_fence?/5"], ["ROL-19"]),
        (["put_cache", "put_cache/3"], ["stale-replay", "explain F20"]),
        (["#41", "issue #41", "Issue 41"], ["ROL-23", "D01", "RNG-9"]),
    ],
)
def test_explain_takes_each_spelling_of_the_document(names, parts, capsys):
    assert run(["explain", names[0]]) == Exit.OK
    text = " ".join(capsys.readouterr().out.split())

    assert [part for part in parts if part not in text] == []
    assert all(look_up(name) == look_up(names[0]) for name in names)


@pytest.mark.slow
def test_only_the_control_planes_refusal_prevents_the_harm_of_an_unfenced_split():
    """[ROL-23, RNG-9] D01 puts the bug back, and D71 removes the guard."""

    def verdict(*defects):
        changes = {}
        for name in defects:
            changes |= defect_named(name).changes
        model = model_with("split-raft", changes)
        return search(judged_by(model, {"a_retired_range_takes_no_record"})).verdict

    assert verdict("D01") == "holds"
    assert verdict("D01", "D71") == "broken"


def test_a_function_with_its_arity_is_explained_as_by_its_name(capsys):
    """The first form takes a short cut past the catalogues."""
    assert run(["explain", "record_seal/5"]) == 0
    with_arity = capsys.readouterr().out

    assert run(["explain", "record_seal"]) == 0
    assert with_arity == capsys.readouterr().out


@pytest.mark.slow_except("record_seal/5")
@pytest.mark.parametrize("function", FUNCTIONS, ids=lambda it: it.signature)
def test_a_function_is_explained_by_its_code_and_its_own_rules_first(function, capsys):
    assert run(["explain", function.signature]) == 0

    code, own, related = re.split(r"\n(?:Its rules|Related)\n", capsys.readouterr().out)
    assert f"def {function.place().function}(" in code
    assert set(re.findall(r"rule +(\S+):", own)) == set(re.findall(r"\b[A-Z]{3}-\d+", code))
    assert all(f"{rule.id}:" in own + related for rule in function.spec_rules())
