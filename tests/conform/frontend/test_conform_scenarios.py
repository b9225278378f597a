"""The named scenarios together: each rule, each reply and each answer of an effect is in one.

An effect is a request that a frontend sends during a call. The "unobserved" list names the rules
and replies that no scenario shows, each with a reason.
"""

from collections import Counter
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.conform.frontend.checking.mismatches import (
    read_unobserved,
    unobserved_spec_rules,
)
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import SUFFIX, shipped_scenarios
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess, Line
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.model.cases.case_files import parse
from malachi_model.spec import replies
from malachi_model.spec.clauses import TARGET, TODAY, clauses
from malachi_model.spec.replies import RangeSealed, Refusal

IDS = Path(__file__).parents[2] / "data" / "scenario_ids.txt"
WAYS = {
    *(f"command {way}" for way in ("ok", "created", "unexpected", "failed")),
    *(f"view {way}" for way in ("keep", "apply", "set")),
    *(f"replicate {way}" for way in ("ok", "sealed", "failed")),
    *(f"read {way}" for way in ("ok", "empty", "eof", "failed")),
    *(f"policy {way}" for way in ("some", "none")),
}
"""How an effect may be answered."""


@cache
def said() -> tuple[Line, ...]:
    """All messages between the harness and the reference, over all shipped scenarios."""
    adapter = reference_adapter()
    bench = Bench(lambda: InProcess(adapter), Limits(), keep_lines=True)
    played = [bench.play(each, each.steps, "L3") for each in shipped_scenarios()]
    assert [each.mismatch for each in played if each.mismatch is not None] == []
    return tuple(line for each in played for line in each.lines)


def word(value: Any) -> str:
    """Classify an answer by its tag, by the tag of its error, or as "empty"."""
    if value["tag"] == "error":
        return str(value["value"]["tag"])
    return "empty" if value == {"tag": "ok", "value": []} else str(value["tag"])


def answers() -> Counter[str]:
    """How often each kind of effect was answered in each way."""
    found: Counter[str] = Counter()
    kind = ""
    for _, message in said():
        if message["type"] == "effect":
            kind = str(message["kind"])
        elif message["type"] == "answer":
            value: Any = message["value"]
            if kind == "command":
                found[f"view {value['view']['tag']}"] += 1
                value = value["reply"]
            found[f"{kind} {word(value)}"] += 1
    return found


def test_each_rule_has_a_scenario_or_a_reason_to_have_none() -> None:
    cited = {spec_rule for scenario in shipped_scenarios() for spec_rule in scenario.rule_ids}
    listed = set(unobserved_spec_rules())

    assert cited | listed == {
        spec_rule.id for spec_rule in clauses() if spec_rule.chapter not in {TODAY, TARGET}
    }
    assert not cited & listed


@pytest.mark.slow
def test_each_reply_is_answered_in_a_scenario_or_has_a_reason_not_to_be() -> None:
    every = {
        "range_sealed" if kind is RangeSealed else kind.name
        for kind in vars(replies).values()
        if isinstance(kind, type) and issubclass(kind, Refusal) and kind is not Refusal
    }
    answered = {
        word(message["value"])
        for _, message in said()
        if message["type"] == "reply"
        and isinstance(message["value"], dict)
        and message["value"].get("tag") == "error"
    }
    listed = {each["name"] for each in read_unobserved()["reply"]}

    assert answered | listed == every
    assert not answered & listed


@pytest.mark.slow
def test_each_argument_of_a_call_is_given_in_a_scenario() -> None:
    """Newer arguments are omitted at their defaults, so some scenario has to set each of them."""
    given = {
        (message["op"], name)
        for _, message in said()
        if message["type"] == "call"
        for name in message["args"]
    }

    assert {(op, name) for op, call in CALLS.items() for name in call.arguments} - given == set()


def test_no_reason_stands_twice_or_says_nothing() -> None:
    found = read_unobserved()

    assert len(found["rule"]) == len(unobserved_spec_rules())
    assert len(found["reply"]) == len({each["name"] for each in found["reply"]})
    assert all(each["reason"] for each in (*found["rule"], *found["reply"]))


@pytest.mark.parametrize("way", sorted(WAYS))
def test_each_kind_of_effect_is_answered_in_each_way(way: str) -> None:
    assert answers()[way] > 0


@pytest.mark.slow
def test_a_scenario_is_called_as_its_file_is_and_an_id_stays_for_good() -> None:
    entries = [
        each
        for each in files("malachi_model.checker.conform.suites").iterdir()
        if SUFFIX in each.name
    ]

    named = {each.name: parse(each.read_text("utf-8")).heading.name for each in entries}

    assert {f"{name}{SUFFIX}" for name in named.values()} == set(named)
    assert sorted(named.values()) == IDS.read_text("utf-8").split()
