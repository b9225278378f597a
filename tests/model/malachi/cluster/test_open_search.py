"""The open search, and the search that is made for the cluster.

An *open* search follows no fixed script: from a prepared start, it tries any `acts` actions in any
order. `model_with(scope, changed_rules, counterexamples=...)` excuses the violations of the named
bugs, and a report's `but_for` lists those that occurred.

A *known counterexample* is a known counterexample, and `HARMS` are the guarantees to clients.
"""

import json
import re
from dataclasses import replace
from itertools import combinations, permutations

import pytest

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS, protocol_bug_of
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.cluster.acts.scripts import kinds_of_acts
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.cluster.search.open_search import ACT
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.defects.seeding import model_with
from malachi_model.checker.model.malachi.scopes.naming import (
    is_scripted,
    settings_named,
    with_repairs,
)
from malachi_model.checker.model.scopes.counts import recorded_counts
from malachi_model.checker.model.scopes.defect_harms import CLIENT_SCOPES, HARMS
from malachi_model.checker.model.scopes.scopes import SCOPES, scope_named
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.exits import Exit
from tests.support.outputs.schemas import validator

DEFAULT = [each for each in SCOPES if each.level is Level.QUICK and is_scripted(each.name)]
SEARCHED = [each.name for each in DEFAULT if settings_named(each.name).script.acts]
OPEN = [it.name for it in SCOPES if it.is_counted and re.fullmatch("open-[^:]+", it.name)]
STARTS = [it.name for it in SCOPES if it.name.startswith("open-") and ":" not in it.name]
MECHANISMS = {
    "reshape": "split or merge",
    "stop": "broker failure",
    "stop_and_fail_over": "broker failure",
    "expire": "retention",
    "restart": "restart",
    "consume": "consumer",
}
SHOWN_IN = {
    name: scope
    for scope, names in {
        "client-roll": "D02 D03 D05 D09 D10 D110 D113 D119 D131 D132 D14 D43 D55 D65",
        "client-healing": "D08 D121 D97",
        "client-failover": "D23 D67 D81 D91",
        "client-split": "D49 D53 D68",
    }.items()
    for name in names.split()
}


def essence(report):
    """The report without the fields that differ between search engines."""
    return replace(report, seconds=0, engine="", rule_calls=0)


def assert_both_searches_agree(build):
    """Assert that the cluster engine and the plain one give the same report, and return it."""
    own, plain = search(build()), search(build(), options=Options("plain"))
    assert (own.engine, plain.engine) == ("cluster", "plain")
    assert essence(own) == essence(plain)
    return own


@pytest.mark.slow_except(every=14)
@pytest.mark.long_except(every=7)
@pytest.mark.parametrize(
    "name", [*CLIENT_SCOPES[::3], *(f"{each}:acts=1" for each in STARTS), "open-expired:acts=2"]
)
def test_the_search_of_the_cluster_reports_what_the_plain_search_does(name):
    """To save time, only every third scripted scope is tried, and the open ones with fewer acts."""
    assert assert_both_searches_agree(scope_named(name).build).verdict == "holds"


@pytest.mark.slow_except(every=69)
@pytest.mark.long_except(every=10)
@pytest.mark.parametrize("defect", DEFECTS, ids=lambda each: each.name)
def test_both_searches_end_alike_with_each_defect(defect):
    """Both engines agree on every seeded defect. Those in `SHOWN_IN` must also be caught."""
    scope = SHOWN_IN.get(defect.name, "open-replicated:acts=1")

    report = assert_both_searches_agree(lambda: defect.put_into(scope))

    assert report.trace is not None or defect.name not in SHOWN_IN


def test_a_model_whose_steps_were_replaced_is_searched_in_the_general_way():
    """The cluster engine only fits an unchanged model, so reversed steps fall
    back to the plain one.
    """
    model = scope_named("client-roll").build()

    report = search(replace(model, steps=model.steps[::-1]))

    assert (report.engine, report.states) == ("plain", search(model).states)


def test_a_rule_that_raises_is_blamed_on_its_step():
    rules = with_changes(RAFT, {"produce_plan": lambda *_: 1 // 0})

    with pytest.raises(ModelError, match="step an act begins raises ZeroDivisionError"):
        search(scripted_model("", Script(acts=1, anytime=("produce",), frontends=1), 0, rules))


def test_the_default_check_judges_harm_from_six_starts_and_the_deep_one_with_repairs_too():
    """Each open scope has one fault and three acts, or two if each message is a step of its own.

    Its recorded counts include every guarantee, and with repairs no known bug.
    """
    documented = [each for each in OPEN if not parse_name(each).repairs]

    assert len({*documented} & {*SEARCHED}) >= 6
    assert all(scope_named(f"{each}-repaired").is_searched_at(Level.DEEP) for each in documented)
    for name in OPEN:
        script = settings_named(name).script
        assert (script.acts, settings_named(name).faults) == (3 - (script.messages == "apart"), 1)
        assert recorded_counts()[name].keys() >= HARMS
        assert not parse_name(name).repairs or "bug " not in " ".join(recorded_counts()[name])


def test_the_deep_check_judges_harm_in_400_000_states_with_three_acts():
    deep = [each for each in SCOPES if each.is_searched_at(Level.DEEP) and is_scripted(each.name)]

    assert sum(it.size.states for it in deep if settings_named(it.name).script.acts == 3) >= 400_000


def test_every_kind_of_act_is_in_some_default_scope():
    kinds = {each.kind for each in ACTS.values() if each.is_searched}

    assert {kind for each in SEARCHED for kind in settings_named(each).script.anytime} == kinds
    assert kinds == {*kinds_of_acts()} == {each.kind for each in ACTS.values()} - {""}


def orders_in(name):
    """The orders in which mechanisms begin in runs of a scope, and the pairs that overlap."""
    # `begun` lists the mechanisms in the order of their start. `state[0].variables[0]` has the
    # messages under way, so a second mechanism that begins while there are any overlaps the first.
    space = scope_named(name).build().steps[0].rule.space
    seen, overlaps = {(space.first, ())}, set()
    left = [*seen]
    while left:
        state, begun = left.pop()
        for step in range(1, len(space.steps)):
            for _, after, _, option, _ in space.moves(state, step):
                kind = MECHANISMS.get(option.work.task.name) if step == ACT else None
                if kind and after != state and state[0].variables[0] and len(begun) == 1:
                    overlaps.add((begun[0], kind))
                found = after, ((*begun, kind) if kind and after != state else begun)
                if found not in seen:
                    seen.add(found)
                    left.append(found)
    return {begun for _, begun in seen}, overlaps


@pytest.mark.slow
@pytest.mark.long_except(every=2)
@pytest.mark.parametrize("name", ["open-replicated", "open-replicated-repaired"])
def test_each_pair_and_each_triple_of_mechanisms_races_in_a_counted_scope(name):
    """Five mechanisms make ten pairs and ten triples. Each must occur in all its orders."""
    kinds = sorted({*MECHANISMS.values()})

    orders, overlaps = orders_in(f"{name}:faults=0")

    assert scope_named(f"{name}:faults=0").is_counted
    for size, count in ((2, 10), (3, 10)):
        groups = [each for each in combinations(kinds, size) if {*permutations(each)} <= orders]
        assert len(groups) == count
    # Retention, a restart and a read are one step each, and fall between the steps of the others.
    assert overlaps >= {
        (one, each) for one in ("split or merge", "broker failure") for each in kinds
    }


@pytest.mark.slow
def test_a_counterexample_is_shortest_and_can_be_saved_and_played(tmp_path, capsys):
    """With no bug excused, the first violation comes four steps after the prepared start."""
    report = search(model_with("open-rolled:acts=2,faults=0", {}))
    begun = [each for each in report.trace.moves if each.step != "the start goes on"]

    assert len(begun) == 4
    assert run(["findings", "F68", "--out", str(tmp_path)]) == Exit.OK
    assert run(["judge", "--kind=case", str(tmp_path)]) == Exit.OK
    capsys.readouterr()


@pytest.mark.slow_except(every=9)
@pytest.mark.long_except(every=9)
@pytest.mark.parametrize(
    "counterexample",
    [each for each in COUNTEREXAMPLES if is_scripted(each.scope)],
    ids=lambda each: each.name,
)
def test_a_counterexample_is_excused_by_its_own_bug_and_disappears_with_the_repairs(counterexample):
    """Search three times: with the known counterexample's bug excused, with its repairs, and with
    other bugs excused. Only the last search fails.
    """
    bug = protocol_bug_of(counterexample.name)
    others = [
        each.name for each in PROTOCOL_BUGS if each is not bug and each.name != "missing-copy"
    ]

    passed = search(model_with(counterexample.scope, {}, counterexamples=[bug.name, "closed-head"]))
    repaired = search(
        scope_named(with_repairs(counterexample.scope, with_dependencies(bug.repairs))).build()
    )

    assert (passed.verdict, bug.name in passed.but_for) == ("holds", True)
    assert (repaired.verdict, bug.name in repaired.but_for) == ("holds", False)
    if counterexample.name not in {
        "F65",
        "F72",
        "F81",
    }:  # they open a second bug with the same harm
        assert (
            search(model_with(counterexample.scope, {}, counterexamples=others)).verdict == "broken"
        )


def test_a_violation_that_no_known_bug_explains_is_reported():
    """The seeded store acknowledges an append, but keeps its old log.

    Excusing all bugs does not hide it.
    """
    lost = {"append": lambda append, log, records: (log, append(log, records)[1])}

    report = search(
        model_with("open-empty:acts=1", lost, counterexamples=[each.name for each in PROTOCOL_BUGS])
    )

    assert report.trace.law.name == "no_acknowledged_record_is_lost"


@pytest.mark.slow
def test_the_report_counts_the_violations_of_each_bug(capsys):
    assert run(["check", "open-single", "--format", "json"]) == Exit.OK
    report = json.loads(capsys.readouterr().out)

    validator("check").validate(report)
    (scope,) = report["scopes"]
    recorded = recorded_counts()["open-single"]
    bugs = ("late-move", "missing-copy", "unanswered-removal")
    assert scope["holes"] == {each: int(recorded[f"bug {each}"].judged) for each in bugs}


@pytest.mark.parametrize(
    "arguments",
    [
        ["roll", "--repaired"],
        ["open-pair", "--repairs", "keep-latsh"],
        ["open-pair", "--repaired", "--repairs", "keep-latch"],
        ["open-pair:kinds=dance"],
        ["open-pair:acts=2,kinds=produce+dance"],
        ["open-pair:repairs=keep-latsh"],
        ["open-pair:acts=0"],
        ["open-pair:faults=1,acts=x"],
        ["client-roll:acts=2"],
        ["open-pair:without=keep-latch"],
    ],
)
def test_a_wrong_request_gets_one_line(arguments, capsys, golden):
    assert run(["check", *arguments]) == Exit.USAGE
    golden("check", capsys.readouterr().err)


@pytest.mark.slow
def test_repairs_are_added_with_what_they_need(capsys):
    """`keep-edge` needs `fetch-topic`, which is added with a notice.

    `enough-fences` needs nothing.
    """
    assert run(["check", "open-pair:acts=1", "--repairs", "keep-edge,enough-fences"]) == Exit.OK
    said = capsys.readouterr()

    assert "fetch-topic" in said.err
    assert "keep-edge" in said.err
    assert "enough-fences" not in said.err
    assert said.out.startswith(
        "open-pair:acts=1,repairs=fetch-topic+keep-edge+enough-fences: holds,"
    )
