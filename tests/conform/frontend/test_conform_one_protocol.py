"""A repair or a fix that a frontend has, or lacks, counts for the whole run."""

from dataclasses import replace

import pytest

from malachi_model.checker.calls.operations import OPERATIONS, with_rules
from malachi_model.checker.conform.frontend.checking.behaviours import WITHIN_A_FREEDOM
from malachi_model.checker.conform.frontend.checking.forms_of_repairs import (
    read_believing_empty_answers,
)
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fix_for, trial_fixes
from malachi_model.checker.conform.frontend.checking.variants import LocalFix, with_repairs
from malachi_model.checker.conform.frontend.playing.bench import DeclaredProtocol
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    shipped_scenario,
    shipped_scenarios,
)
from malachi_model.checker.conform.frontend.scenarios.walks import walk
from malachi_model.checker.conform.frontend.stand_ins.defective import faulty_broker_named
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.support.exits import Exit
from malachi_model.reference import today
from malachi_model.reference.local_fixes import LOCAL_FIXES
from malachi_model.reference.repair_table import READS
from malachi_model.spec.replies import Refusal
from testbed.javascript_port import SCENARIOS
from tests.conform.frontend.test_conform_repairs import bench_of
from tests.conform.frontend.test_conform_selected_walks import read_below_the_counter
from tests.support.adapters.javascript_port import conform_port, needs_node

FIXES = [fix.names[0] for fix in trial_fixes()]
LIKE_A_REPAIR = "F6"
"""Its fix fetches the view after a refusal, so it counts as a part of `fetch-topic`."""


def with_fixes(*names):
    """The reference with the experimental fixes of these counterexamples."""
    calls, brings = dict(OPERATIONS), []
    for fix in map(trial_fix_for, names):
        calls |= {op: with_rules(calls[op], rule) for op, rule in fix.rules.items()}
        if fix.bring:
            brings.append(LocalFix("", {"bring": fix.bring}, is_demanded=True))
    return reference_adapter(calls, fixes=tuple(brings))


def outcome(adapter, scenario):
    return run_scenario(bench_of(adapter), scenario, "L3", shrink=False).outcome


@pytest.mark.slow
@pytest.mark.parametrize("level", ["L1", pytest.param("L3", marks=pytest.mark.long)])
@pytest.mark.parametrize("name", sorted({*FIXES} - {WITHIN_A_FREEDOM, LIKE_A_REPAIR}))
def test_the_probes_find_exactly_the_fix_of_a_frontend(name, level):
    found = bench_of(with_fixes(name)).detect_repairs(level)

    assert [fix.names[0] for fix in found.trials] == [name]
    assert not found.certain


@pytest.mark.long
@pytest.mark.parametrize("names", [*FIXES, "F22 F49 F52 F12"])
def test_a_frontend_passes_with_fixes_that_it_does_not_declare(names):
    bench = bench_of(with_fixes(*names.split()))

    results = [run_scenario(bench, one, "L3", shrink=False) for one in shipped_scenarios()]

    assert [result.scenario.id for result in results if result.outcome != "pass"] == []


@pytest.mark.slow
def test_the_fixes_of_todays_malachi_are_detected_in_its_own_form():
    reads = {op: with_rules(OPERATIONS[op], read_believing_empty_answers) for op in READS}
    views = LocalFix("", {"bring": today.keep_view_if_refused}, is_demanded=True)
    bench = bench_of(reference_adapter({**OPERATIONS, **reads}, fixes=(views,)))

    result = run_scenario(bench, shipped_scenario("history-an-empty-read-leaves-an-ancestor"), "L3")

    assert result.outcome == "pass"
    assert bench.found.required == ("any-replica", "the fix of TDY-14")


@pytest.mark.slow
def test_a_counter_that_never_falls_is_not_taken_for_a_fix():
    assert bench_of(faulty_broker_named("D09").adapter()).detect_repairs("L3").required == ()


@pytest.mark.slow
def test_a_frontend_with_few_calls_that_never_adopts_a_segment_is_not_taken_to_have_a_fix():
    """Like Malachi v0.7.8, it gives up after a refused registration, and keeps its old view."""

    def giving_up(produce, front, topic, records, send):
        def command(view, request):
            after, reply = send(view, request)
            return view if isinstance(reply, Refusal) else after, reply

        return produce(front, topic, records, command)

    calls = {op: call for op, call in OPERATIONS.items() if call.profile == "core"}
    calls["produce"] = with_rules(calls["produce"], giving_up)

    assert bench_of(reference_adapter(calls)).detect_repairs("L1").required == ()


class Wavering:
    """A frontend that has the `changed` calls only in the probes, or only outside them."""

    def __init__(self, changed, *, in_probes):
        self.changed, self.in_probes, self.adapter = changed, in_probes, reference_adapter()

    def handle(self, message, effect):
        """Answer a message. The probes call their frontend f1, and handwritten scenarios do not."""
        is_probe = message.get("broker") == "f1"
        self.adapter.operations = self.changed if is_probe == self.in_probes else OPERATIONS
        return self.adapter.handle(message, effect)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("calls", "scenario"),
    [
        (with_fixes("F49").operations, "roll-a-second-seal-behind-an-open-head"),
        (
            with_repairs(OPERATIONS, ["known-ends"]),
            "cross-a-consumer-waits-for-an-unrecovered-ancestor",
        ),
    ],
)
def test_a_frontend_has_a_fix_or_repair_always_or_never(calls, scenario):
    scenario = shipped_scenario(scenario)

    assert outcome(reference_adapter(calls), scenario) == "pass"
    for in_probes in (True, False):
        assert outcome(Wavering(calls, in_probes=in_probes), scenario).startswith("fail/")


@pytest.mark.slow
@needs_node
@pytest.mark.parametrize("change", ["M02", "X1"])
def test_a_port_that_applies_its_splits_and_drops_a_merge_fails(change, capsys):
    code = conform_port("--scenarios", SCENARIOS, "--only", "*halves*", changes=[change])

    assert code == Exit.BROKEN
    assert "merge_ranges: " in capsys.readouterr().out


@pytest.mark.slow
def test_a_required_repair_takes_no_freedom_from_the_calls_that_it_leaves_alone():
    reads = {op: with_rules(OPERATIONS[op], read_below_the_counter) for op in READS}
    adapter = reference_adapter({**OPERATIONS, **reads}, repairs=["fetch-topic"])

    assert (
        outcome(adapter, replace(walk("mixed", 1), demanded=frozenset({"fetch-topic"}))) == "pass"
    )


@pytest.mark.slow
@pytest.mark.parametrize("has_it", [True, False])
def test_a_declared_fix_that_may_lie_in_the_callers_is_settled_for_the_whole_run(has_it):
    fix = LocalFix("expired-range", LOCAL_FIXES["expired-range"], is_demanded=False)
    calls = {True: with_repairs(OPERATIONS, (), (fix,)), False: OPERATIONS}
    adapter = reference_adapter(calls[has_it])
    bench = bench_of(adapter, protocol=DeclaredProtocol(fixes=(fix,)))
    deleting = [one for one in shipped_scenarios() if "delete_segment" in one.ops]

    assert {run_scenario(bench, one, "L3").outcome for one in deleting} == {"pass"}
    adapter.operations = calls[not has_it]
    assert any(bench.play(one, one.steps, "L3").mismatch for one in deleting)
