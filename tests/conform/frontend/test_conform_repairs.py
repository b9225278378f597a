"""A frontend has to have exactly the declared repairs, and is told of any others.

A repair is our fix for a known bug of Malachi, and a probe is a scenario that shows a repair. The
level "L1" compares only replies, and "L3" also requests and state. `SERVE` runs the reference.
"""

import re

import jsonschema_rs
import pytest

from malachi_model.checker.calls.operations import OPERATIONS, with_rules
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fix_for
from malachi_model.checker.conform.frontend.checking.variants import VISIBLE
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    shipped_scenario,
    shipped_scenarios,
)
from malachi_model.checker.conform.frontend.scenarios.targeted import probes
from malachi_model.checker.conform.frontend.scenarios.walks import walk
from malachi_model.checker.conform.frontend.stand_ins.defective import faulty_broker_named
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits, protocol_schema
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.repair_table import READS, REPAIRS
from tests.conform.frontend.test_conform_selected_walks import read_below_the_counter
from tests.support.adapters.conformance import SERVE

EVERY = tuple(REPAIRS)


def bench_of(adapter, **more):
    """A conformance harness that runs the adapter in this process."""
    return Bench(lambda: InProcess(adapter), Limits(), **more)


def declaring(adapter, names, **more):
    """A conformance harness that requires these repairs of an adapter."""
    return bench_of(adapter, protocol=AdapterSpec(repairs=tuple(names)).declared, **more)


def failing(bench, scenarios, level="L3"):
    return [one for one in scenarios if bench.play(one, one.steps, level).mismatch]


def test_every_repair_that_a_frontend_can_show_has_a_probe():
    assert {probe.repair for probe in probes()} == VISIBLE


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(VISIBLE - {"listed-replicas"}))
def test_a_repair_passes_its_probes_by_their_replies_only_if_it_is_made_and_declared(name):
    """Without a declaration, `listed-replicas` is one of the choices that the document leaves."""
    made = with_dependencies([name])
    others = [other for other in made if other != name]
    own = [probe for probe in probes() if probe.repair == name]
    level = "L2" if name == "expected-replicas" else "L1"  # it changes only a command

    assert not failing(declaring(reference_adapter(repairs=made), made), own, level)
    assert failing(declaring(reference_adapter(repairs=made), others), own, level)
    assert failing(declaring(reference_adapter(repairs=others), made), own, level)


@pytest.mark.slow
def test_a_broker_with_all_repairs_passes_once_it_declares_them():
    """The sample is every fourth written scenario, and two random ones."""
    scenarios = [*shipped_scenarios()[::4], walk("mixed", 1), walk("recover", 0)]

    assert not failing(declaring(reference_adapter(repairs=EVERY), EVERY), scenarios)
    assert failing(declaring(reference_adapter(repairs=EVERY), ()), scenarios)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["D03", "D09"])
def test_repairs_do_not_excuse_a_defect(name):
    broker = faulty_broker_named(name)
    bench = declaring(broker.adapter(EVERY), EVERY)
    telling = (each for each in shipped_scenarios() if each.ops & broker.calls.keys())

    assert any(bench.play(each, each.steps, "L3").mismatch for each in telling)


@pytest.mark.slow
def test_a_required_repair_takes_no_freedom_from_the_calls_that_it_leaves_alone():
    reads = {op: with_rules(OPERATIONS[op], read_below_the_counter) for op in READS}
    adapter = reference_adapter({**OPERATIONS, **reads}, repairs=["fetch-topic"])

    assert not failing(declaring(adapter, ["fetch-topic"]), [walk("mixed", 1)])


def test_an_experimental_fix_is_a_change_like_any_other():
    fixed = {
        op: with_rules(OPERATIONS[op], rule) for op, rule in trial_fix_for("F49").rules.items()
    }
    bench = bench_of(reference_adapter({**OPERATIONS, **fixed}))

    assert failing(bench, [shipped_scenario("roll-a-second-seal-behind-an-open-head")])


def test_the_messages_of_a_repaired_broker_fit_the_schema():
    bench = declaring(reference_adapter(repairs=EVERY), EVERY, keep_lines=True)

    # These probes have the messages that repairs add, as the first assertion confirms.
    played = [bench.play(probe, probe.steps, "L3") for probe in probes()[3:6]]

    validator = jsonschema_rs.Draft202012Validator(protocol_schema())
    said = [message for each in played for _, message in each.lines]
    assert all(word in str(said) for word in ("'fetch'", "replace_segment_replicas", "'moves': 1"))
    assert [each for each in said if not validator.is_valid(each)] == []


@pytest.mark.slow
def test_undeclared_repairs_fail_until_the_advised_option_declares_them(capsys):
    only = ["--only", "roll-a-refused-head-*", "--only", "cross-a-refused-*", "--no-shrink"]
    served = ["--", *SERVE, "--repairs", "open-at-edge,commit-upward"]

    assert run(["conform", "run", *only, *served]) == Exit.BROKEN
    advised = re.search(r"declare `--repairs (\S+)`", " ".join(capsys.readouterr().out.split()))[1]
    assert {*advised.split(",")} == {"fetch-topic", "open-at-edge", "commit-upward"}
    assert run(["conform", "run", *only, "--repairs", advised, *served]) == Exit.OK


@pytest.mark.slow
def test_a_broker_that_replays_nothing_is_not_advised_to_declare_a_repair(capsys):
    # D34 does not apply commands again after a refresh, and neither does `no-replay`.
    options = ["--only", "cache-own-commands-*", "--no-shrink"]

    assert run(["conform", "run", *options, "--", *SERVE, "--wrong", "D34"]) == Exit.BROKEN
    assert "--repairs" not in capsys.readouterr().out


@pytest.mark.slow
def test_a_repair_that_is_demanded_and_absent_is_one_cause(capsys, golden):
    """`pass-closed` is demanded, but the adapter has only `open-at-edge` and its prerequisite."""
    only = ["--only", "repair-*", "--only", "cross-a-refused-*"]
    served = [*SERVE, "--repairs", "open-at-edge"]

    code = run(["conform", "run", "--repairs", "pass-closed,keep-latch", *only, "--", *served])

    said = capsys.readouterr().out
    assert code == Exit.BROKEN
    assert "different causes" not in said
    assert "REP-5: " in said
    assert "--repairs fetch-topic,open-at-edge,pass-closed,keep-latch --only repair-pass-cl" in said
    golden("conform run", said)


@pytest.mark.slow
def test_a_scenario_demands_a_repair_whose_probe_is_not_selected(capsys):
    only = ["--only", "roll-a-refused-head-is-believed-in-raft"]

    assert run(["conform", "run", "--repairs", "fetch-topic", *only, "--", *SERVE]) == Exit.BROKEN
    assert "REP-1: " in capsys.readouterr().out
    assert run(["conform", "run", "--repaired", "--reference", *only]) == Exit.OK
