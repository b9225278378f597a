"""Brokers with repairs: `conform` finds out which, allows them, and can demand them.

A repair is our fix for a known bug of Malachi, and a probe is a scenario that detects a repair. The
level "L1" compares only replies, and "L3" also requests and state. `SERVE` runs the reference.
"""

import jsonschema_rs
import pytest

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.results.open_bugs import OUTSIDE, bug_verdicts
from malachi_model.checker.conform.frontend.scenarios.probes import probes
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.conform.frontend.scenarios.walks import walk
from malachi_model.checker.conform.frontend.stand_ins.defective import faulty_broker_named
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits, protocol_schema
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.repair_table import REPAIRS
from tests.support.adapters.conformance import SERVE

EVERY = tuple(REPAIRS)


def bench_of(adapter, **more):
    """A conformance harness that runs the adapter in this process."""
    return Bench(lambda: InProcess(adapter), Limits(), **more)


def with_repairs(*names, **more):
    """A conformance harness for the reference with these repairs and their prerequisites."""
    return bench_of(reference_adapter(repairs=with_dependencies(names)), **more)


def statuses(bench):
    """The status of each known bug, given the repairs that the harness detects."""
    return {each.protocol_bug: each.status for each in bug_verdicts(bench.detect_repairs("L3"))}


def test_every_repair_has_a_probe_or_a_place_outside_the_frontend():
    # A probe is a scenario that detects a repair. `OUTSIDE` has those that are in no frontend.
    assert {each.repair for each in probes()} == REPAIRS.keys() - OUTSIDE.keys()


@pytest.mark.slow_except(every=5)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("name", [each for each in REPAIRS if each not in OUTSIDE])
def test_the_probes_find_exactly_the_repairs_of_a_broker_by_its_replies(name):
    found = with_repairs(name).detect_repairs("L1")

    assert found.repairs == {*with_dependencies([name])}
    assert {*found.seen.values()} == {"repaired", "documented"}
    assert with_repairs(name).detect_repairs("L3").seen == found.seen


@pytest.mark.slow
def test_a_bug_is_closed_by_its_repairs_alone():
    """`keep-edge` and its prerequisites close these four bugs, and affect no other."""
    before, after = statuses(with_repairs()), statuses(with_repairs("keep-edge"))

    assert before.keys() == {each.name for each in PROTOCOL_BUGS}
    assert "closed" not in before.values()
    closed = {bug for bug, status in after.items() if status != before[bug]}
    assert closed == {"refused-command", "expired-range", "split-ids", "partial-view"}
    assert {after[bug] for bug in closed} == {"closed"}


def test_a_closed_bug_names_its_counterexample_that_needs_another_repair():
    """`read-horizon` closes the bug, but one of its counterexamples, F31, needs a second repair."""

    def reason(*repairs):
        found = bug_verdicts(with_repairs(*repairs).detect_repairs("L3"))
        return next(each.reason for each in found if each.protocol_bug == "uncommitted-read")

    assert "F31 also needs fetch-topic" in reason("read-horizon")
    assert "F31" not in reason("read-horizon", "fetch-topic")


def test_no_bug_is_open_with_all_repairs_and_none_of_a_store_is_closed():
    """A test of a frontend cannot see whether the two bugs of the stores are fixed."""
    found = statuses(with_repairs(*EVERY))

    assert "open" not in found.values()
    assert found["forgotten-fence"] == found["no-majority"] == "not visible"


@pytest.mark.slow
def test_a_broker_with_all_repairs_passes_without_declaring_them():
    """The harness detects the repairs by itself.

    The sample is every fourth written scenario, and two random ones.
    """
    bench = with_repairs(*EVERY)
    scenarios = [*shipped_scenarios()[::4], walk("mixed", 1), walk("recover", 0)]

    results = [run_scenario(bench, each, "L3", shrink=False) for each in scenarios]

    assert [each.scenario.id for each in results if each.outcome != "pass"] == []
    assert bench.found is not None, "some scenario went differently"


@pytest.mark.slow_except(every=4)
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("repairs", [(), EVERY])
@pytest.mark.parametrize("name", ["D03", "D09", "D30", "D33", "D55"])
def test_repairs_do_not_excuse_a_defect(name, repairs):
    """After repairs are detected, a seeded defect still fails a scenario that makes its call."""
    broker = faulty_broker_named(name)
    bench = bench_of(broker.adapter(repairs if name in {"D03", "D09"} else ()))
    bench.detect_repairs("L3")
    telling = (each for each in shipped_scenarios() if each.ops & broker.calls.keys())

    assert any(bench.play(each, each.steps, "L3").mismatch for each in telling)


def test_a_broker_that_replays_nothing_has_no_repair_unless_it_fetches():
    # D34 does not apply commands again after a refresh. That must not be taken for a repair.
    assert bench_of(faulty_broker_named("D34").adapter()).detect_repairs("L3").repairs == set()


def test_the_messages_of_a_repaired_broker_fit_the_schema():
    bench = with_repairs(*EVERY, keep_lines=True)
    bench.detect_repairs("L3")

    # These probes have the messages that repairs add, as the first assertion confirms.
    played = [bench.play(each.scenario, each.scenario.steps, "L3") for each in probes()[3:6]]

    validator = jsonschema_rs.Draft202012Validator(protocol_schema())
    said = [message for each in played for _, message in each.lines]
    assert all(word in str(said) for word in ("'fetch'", "replace_segment_replicas", "'moves': 1"))
    assert [each for each in said if not validator.is_valid(each)] == []


@pytest.mark.slow
def test_a_repair_that_is_demanded_and_absent_is_one_cause(capsys, golden):
    """`pass-closed` is demanded, but the adapter has only `open-at-edge` and its prerequisite."""
    only = ["--only", "repair-*", "--only", "cross-a-refused-*"]
    served = [*SERVE, "--repairs", "open-at-edge"]

    code = run(["conform", "run", "--repairs", "pass-closed,keep-latch", *only, "--", *served])

    said = capsys.readouterr().out
    assert code == Exit.BROKEN
    assert "1 failure:" in said
    assert "REP-5: " in said
    assert "--repairs fetch-topic,open-at-edge,pass-closed,keep-latch --only repair-pass-cl" in said
    assert "repairs demanded: fetch-topic, open-at-edge, pass-closed\n" in said
    golden("conform run", said)


@pytest.mark.slow
def test_a_scenario_demands_a_repair_whose_probe_is_not_selected(capsys):
    only = ["--only", "roll-a-refused-head-is-believed-in-raft"]

    assert run(["conform", "run", "--repairs", "fetch-topic", *only, "--", *SERVE]) == Exit.BROKEN
    assert "REP-1: " in capsys.readouterr().out
    assert run(["conform", "run", "--repaired", "--reference", *only]) == Exit.OK
