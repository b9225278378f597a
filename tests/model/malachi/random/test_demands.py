"""A run checks the invariant that it demands, and each invariant of whole runs can fail."""

from dataclasses import replace

import pytest

from malachi_model import check
from malachi_model.checker.bugs.protocol_bugs import fixes_of
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.random.whole_runs import OF_WHOLE_RUNS
from malachi_model.checker.protocols.protocols import REPAIRED, chosen_protocol
from malachi_model.checker.report.lookup.guarantees import WHILE_A_FAULT_LASTS
from malachi_model.checker.rules.rules import with_changes
from malachi_model.checker.rules.todays_rules import rules_for_callers
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.releases import NEWEST
from malachi_model.spec.vocabulary import START, HistoryPage
from tests.support.pages.guarantee_runs import WITNESSES, Witness

pytestmark = pytest.mark.slow
CASES = [
    pytest.param(witness, chosen_protocol(name), id=f"{witness.row or witness.invariant}-{name}")
    for witness in WITNESSES
    for name in witness.protocols
]
DEFECTS = {
    "a_heal_leaves_out_no_command": (
        "b1 stops",
        {"apply_heal_reply": lambda heal, front, commands, tell: heal(front, commands[:1], tell)},
    ),
    "a_roll_ends_although_its_fence_was_lost": (
        "f1 rolls at once, but the fence is lost",
        {"fences_to_send": lambda send, front, now, _: send(front, now, 10**9)},
    ),
    "every_read_of_a_history_ends": (
        "the history is read through f1",
        {"stream_history": lambda *_: HistoryPage((), START)},
    ),
}
"""For each invariant that no protocol violates, a step and a wrong rule that do."""


def fixes_for(witness, protocol):
    return fixes_of(witness.bug_in(protocol), NEWEST.version if protocol.callers == "today" else "")


def has_fix(witness, protocol):
    """A local fix, unlike a repair, can only be put into today's rules."""
    fixes = fixes_for(witness, protocol)
    return fixes and (protocol.callers == "today" or fixes <= {*REPAIRED.repairs})


@pytest.mark.long_except(every=5)
@pytest.mark.parametrize(("witness", "protocol"), CASES)
def test_check_shows_the_violation_of_a_witness(witness, protocol):
    assert f"broken: {witness.invariant}" in str(check(witness.name_in(protocol)))


@pytest.mark.parametrize(("witness", "protocol"), [case for case in CASES if has_fix(*case.values)])
def test_the_fix_of_its_bug_cures_a_witness(witness, protocol):
    fixed = rules_for_callers(protocol.callers, fixes_for(witness, protocol))

    assert witness.invariant not in witness.play(protocol, fixed).violated


@pytest.mark.parametrize(
    ("witness", "protocol"), [case for case in CASES if "settle" in str(case.values[0].steps)]
)
def test_a_witness_that_the_coordinator_cures_refutes_no_liveness(witness, protocol):
    """Liveness assumes that the coordinator runs, and `things settle` alone leaves it out."""
    steps = []
    for step in witness.steps:
        if "things settle" in step:
            steps += ["91: f1 fails over at once", "92: f1 looks for orphaned fences at once"]
        steps.append(step)

    is_cured = witness.invariant not in replace(witness, steps=steps).play(protocol).violated

    assert is_cured == (witness.bug == "an orphaned fence")
    row = witness.row or witness.invariant
    assert row in {*WHILE_A_FAULT_LASTS, "no_request_fails_without_a_cause"} or not is_cured


def test_each_invariant_of_whole_runs_has_a_witness_or_a_defect():
    assert OF_WHOLE_RUNS.keys() - {witness.invariant for witness in WITNESSES} == DEFECTS.keys()


@pytest.mark.parametrize("invariant", DEFECTS)
def test_a_wrong_rule_violates_an_invariant_of_whole_runs(invariant):
    step, changes = DEFECTS[invariant]
    steps = ["1: f1 produces a0 at once", f"2: {step}"]
    witness = Witness(invariant, "", [], steps, "brokers=3,replicas=3")
    wrong = with_changes(REPAIRED.sampler().rules, changes)

    assert invariant not in witness.play(REPAIRED).violated
    assert invariant in witness.play(REPAIRED, wrong).violated


def test_a_misspelt_demand_is_refused(capsys):
    assert run(["check", "run:demands=a_broker,steps=1: f1 produces a0"]) == Exit.USAGE
    assert "did you mean a_broker_never_forgets_a_fence?" in capsys.readouterr().err
