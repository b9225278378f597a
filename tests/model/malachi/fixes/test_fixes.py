"""The steps of the repairs, and each option A, do in the model what the reports say.

`RESULTS` has the recorded result of each step, by all changes up to it. `CASES` maps each way to
trigger a bug to its scope. A bug's name stands for its option A, which is often in no step.
All of this is about the release on which the plan was found.
"""

import re
import tomllib

import pytest

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.plan import (
    FIX_ORDER,
    PLAN_RELEASE,
    step_of,
)
from malachi_model.checker.commands.main import run
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.model.edits.fix_watcher import FixWatcher, try_guided_runs
from malachi_model.checker.model.edits.near_edit import Trial
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.fixes import fix_check
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES
from malachi_model.checker.model.malachi.fixes.fix_check import (
    CASES,
    Comparison,
    harms_in,
    planned_rules,
    script_named,
)
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of, options_of
from malachi_model.checker.model.malachi.fixes.fix_results import (
    UNSAFE,
    Harm,
    recorded,
)
from malachi_model.checker.model.malachi.fixes.paired_runs import (
    KINDS,
    Damage,
    harms_of,
)
from malachi_model.checker.model.malachi.fixes.paired_search import prefixes_of
from malachi_model.checker.model.malachi.scopes.naming import rules_of, settings_of
from malachi_model.checker.model.scopes.fix_trial import FixTrial
from malachi_model.checker.report.malachi.bugs.bug_overview import facts_of
from malachi_model.checker.report.malachi.bugs.bug_reports import bug_report
from malachi_model.checker.search.explore import search
from malachi_model.reference import local_fixes
from malachi_model.reference.controlplane import sealed_edge
from testbed.checkouts import ROOT

RESULTS, HARMFUL_RUNS = recorded()
UNFIXED = planned_rules(())
WARNED = [bug for bug in BUGS.values() if bug.warning]
SMALLER = [bug for bug in BUGS.values() if bug.instead and not bug.not_checked]
each_step = pytest.mark.parametrize("step", FIX_ORDER, ids=lambda step: step.number)


def comparison_for(change, before=()):
    return Comparison(planned_rules(before), planned_rules({*before, change}))


@pytest.mark.slow
@each_step
def test_a_step_closes_its_bugs_and_adds_only_the_recorded_harm_to_the_stored_runs(step):
    cases = [case for bug in step.fixed for case in cases_of(BUGS[bug], PLAN_RELEASE)]
    comparison = Comparison(planned_rules(step.before), planned_rules(step.after))

    for name in HARMFUL_RUNS:
        comparison.try_script(script_named(name))

    assert {*fix_check.closed_cases(comparison.after, cases)} == {*cases}
    assert {run.harm for run in comparison.worse} == RESULTS[step.after].harms.keys()


@pytest.mark.slow
def test_each_case_does_harm_without_a_fix():
    assert [case for case, scope in CASES.items() if not harms_in(scope, rules_of(scope))] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "before", "case", "damage"),
    [
        ("counter-off-edge", ["expired-range"], "F8", Damage(Harm.LOSS, "the copies of rec-c0")),
        ("low-horizon", [], "F83", Damage(Harm.OUTAGE, "reads of r0")),
    ],
)
def test_the_prefixes_of_a_case_show_the_harm_of_a_small_fix(change, before, case, damage):
    """Both cases lose a record without the fix too. No run of a warning is given."""
    comparison = comparison_for(change, before)

    comparison.try_prefixes([CASES[case]])

    assert Harm.LOSS in harms_in(CASES[case], UNFIXED)
    assert any(damage in run.added for run in comparison.worse)


def test_a_record_that_is_lost_anyway_does_not_mask_the_loss_of_another():
    """The read between the race and the produce makes the consumer miss a record today."""
    race = BUGS["counter-off-edge"].warning_run
    masked = race.replace("5: f1", "5: the consumer reads through f1 at once; 6: f1")
    comparison = comparison_for("counter-off-edge")

    comparison.try_script(script_named(masked))

    assert Harm.LOSS in harms_in(masked, UNFIXED)
    assert Damage(Harm.LOSS, "the copies of rec-c0") in comparison.worse[0].added


def test_the_prefixes_have_every_interleaving():
    """A roll takes three steps, so an atomic failover fits in at four places."""
    runs = [run.steps for run in prefixes_of(script_named(CASES["F8"]), UNFIXED)]

    assert sum("the consumer reads" in steps[-1] for steps in runs) == 4
    assert all(steps[:-1] in runs for steps in runs if steps[:-1])


@pytest.mark.long
def test_guided_runs_go_back_to_the_steps_that_a_fix_changes():
    trial = Trial(0, arranged=list(CASES).index("F83"))
    unchanged = Comparison(UNFIXED, UNFIXED)

    places = FixWatcher(comparison_for("low-horizon")).watch(trial).places
    try_guided_runs(unchanged, 3)

    assert places[0].lead == ("restart",)
    assert not FixWatcher(unchanged).watch(trial).places
    assert not unchanged.worse


def test_a_script_that_the_comparison_never_sees_confirms_the_place_of_open_at_edge():
    """In the script, retention deletes two segments, and the deletion of the older one is lost."""
    table = tomllib.loads((ROOT / "tests/data/half-sweep.toml").read_text("utf-8"))
    script = settings_of("half-sweep", table["half-sweep"]["world"], {}).script

    def is_harmful(changes):
        return bool(search(scripted_model("sweep", script, 0, planned_rules(changes))).trace)

    assert not is_harmful(())
    assert is_harmful({"fetch-topic", "open-at-edge"})
    assert not is_harmful(step_of(BUGS["counter-off-edge"]).after)


def test_the_fix_of_counter_off_edge_needs_and_states_its_guard_for_a_range_without_segments(
    monkeypatch,
):
    """Node f2 seals a segment that its view lacks. Malachi's sealed end of no segments is 0."""
    blind_roll = (
        "run:callers=today,brokers=2,vnodes=2,leaders=alternating,"
        "steps=1: f1 produces a0 at once; 2: f2 rolls at once; 3: f2 produces c0 at once"
    )
    rules = planned_rules({"counter-off-edge", "expired-range"})
    guarded = harms_in(blind_roll, rules)

    monkeypatch.setattr(local_fixes, "sealed_edge", lambda *given: sealed_edge(*given) or 0)

    assert (harms_in(blind_roll, rules) - guarded) & UNSAFE
    assert "if the range lists no segment" in BUGS["counter-off-edge"].instead


def test_a_refusal_is_an_outage_only_in_the_audit():
    refusal = ["no_request_fails_without_a_cause"]

    assert KINDS.keys() <= INVARIANTS.keys()
    assert harms_of(refusal, is_audit=True) - harms_of(refusal) == {Harm.OUTAGE}


@pytest.mark.slow
@pytest.mark.long_except("refused-command", "stale-end")
@pytest.mark.parametrize("bug", SMALLER, ids=lambda bug: bug.name)
def test_option_a_closes_the_cases_that_it_claims_and_has_a_warning_if_a_stored_run_fails(bug):
    fixed = NO_FIXES.on(PLAN_RELEASE).with_entries([options_of(bug)[0].entry])
    trial = FixTrial(fixed)

    for name in [bug.warning_run] if bug.warning else HARMFUL_RUNS:
        trial.try_script(script_named(name))

    assert fix_check.closed_cases(trial.after, cases_of(bug, PLAN_RELEASE)) == tuple(fixed.cases)
    assert (bug.name in fixed.bugs) == (fixed.cases.keys() == cases_of(bug, PLAN_RELEASE).keys())
    assert bool(trial.counterexample) == bool(bug.warning)


@pytest.mark.slow
@pytest.mark.parametrize("step", FIX_ORDER[1:5], ids=lambda step: step.number)
def test_no_stored_run_fails_a_line_of_fixed_that_a_report_gives(step):
    """A new stored run can make such a line fail, and only long tests run the whole `check`."""
    fixed = NO_FIXES.on(PLAN_RELEASE).with_entries(step.fixed)
    finished = (RESULTS[changes] for changes in RESULTS if changes <= fixed.covered)
    excused = {name for result in finished for name in result.harms.values()}
    trial = FixTrial(fixed)

    for name in HARMFUL_RUNS:
        if name not in excused:
            trial.try_script(script_named(name))

    assert trial.counterexample is None


@pytest.mark.parametrize("bug", WARNED, ids=lambda bug: bug.name)
def test_option_a_makes_the_run_of_its_warning_worse_and_the_advised_fix_does_not(bug):
    comparison = comparison_for(bug.name)

    comparison.try_script(script_named(bug.warning_run))

    assert comparison.worse
    assert bug.warning_run in HARMFUL_RUNS
    assert bug.warning in facts_of(bug)["Fix A"]
    assert bug.tried or (bug.risk or bug.warning) in bug_report(bug)
    step = step_of(bug)
    if step and bug.warning_run in RESULTS[step.after].harms.values():
        assert "Our step does that too" in bug.warning
    elif step:
        assert not harms_in(bug.warning_run, planned_rules(step.after)) & UNSAFE


@pytest.mark.parametrize("bug", BUGS.values(), ids=lambda bug: bug.name)
def test_no_report_calls_a_fix_safe(bug):
    assert not re.search(r"(?i)\b(un)?safe\b", " ".join(facts_of(bug).values()) + bug_report(bug))


def test_the_name_of_a_case_leads_to_a_command_that_shows_its_run(capsys):
    """The word "losing-seal" is a case and no counterexample.

    The error suggests a command, which shows the harm.
    """
    assert run(["findings", "losing-seal"]) == 2
    command = re.search("`malachi-model (.*)`", capsys.readouterr().err)[1]

    assert run(command.split()) == 1
    assert "rec-" in capsys.readouterr().out
