"""What the reports say of each step of the advised order is what its comparison finds.

`RESULTS` has the recorded result of each step, by all changes up to it. `CASES` maps each way to
trigger a bug to its scope. A bug's name stands for its option A, which is often in no step.
All of this is about the release on which the plan was found.
"""

import json
import re
import tomllib
from dataclasses import replace
from itertools import combinations

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.edits import fix_steps
from malachi_model.checker.model.edits.fix_watcher import FixWatcher, try_guided_runs
from malachi_model.checker.model.edits.near_edit import Trial
from malachi_model.checker.model.malachi.bugs.bugs import BUGS
from malachi_model.checker.model.malachi.bugs.plan import (
    FIX_ORDER,
    OMISSIONS,
    PLAN_RELEASE,
    step_of,
)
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
from malachi_model.checker.model.malachi.guarantees.harm import INVARIANTS
from malachi_model.checker.model.malachi.scopes.naming import rules_of, settings_of
from malachi_model.checker.model.scopes.fix_trial import FixTrial
from malachi_model.checker.report.malachi.bugs.bug_overview import facts_of
from malachi_model.checker.report.malachi.bugs.bug_reports import bug_report
from malachi_model.checker.report.malachi.bugs.fix_reports import trials_in_words
from malachi_model.checker.search.explore import search
from malachi_model.checker.tools.known_bugs import findings_fixes
from malachi_model.reference import local_fixes
from malachi_model.reference.controlplane import sealed_edge
from testbed.checkouts import ROOT
from tests.support.outputs.schemas import validator

RESULTS, HARMFUL_RUNS = recorded()
UNFIXED = planned_rules(())
WARNED = [bug for bug in BUGS.values() if bug.warning]
SMALLER = [bug for bug in BUGS.values() if bug.instead and not bug.not_checked]
PASSING = {
    frozenset(option.passing_entries): option.entry
    for bug in BUGS.values()
    if bug.test_has_run
    for option in options_of(bug)
    if option.passing_entries
}
"""The values of `fixed` that the reports of the bugs with a tried test say will pass."""
each_step = pytest.mark.parametrize("step", FIX_ORDER, ids=lambda step: step.name)


def comparison_for(change, before=()):
    return Comparison(planned_rules(before), planned_rules({*before, change}))


@pytest.mark.slow
@each_step
def test_a_step_closes_its_bugs_and_does_in_the_stored_runs_what_the_record_says(step):
    result = RESULTS[step.after]
    earlier_and_own = [bug for each in FIX_ORDER[: step.number] for bug in each.closes]

    assert fix_steps.replay_step(step, result, HARMFUL_RUNS) == result
    assert {case for bug in earlier_and_own for case in cases_of(BUGS[bug], PLAN_RELEASE)} <= set(
        result.closes
    )


@pytest.mark.slow
@pytest.mark.long
@each_step
def test_the_record_of_a_step_is_for_the_present_rules(step):
    command = "malachi-model findings --fixes --out checker/generated"

    assert fix_steps.is_current(step, RESULTS[step.after]), f"run `{command}`"


@pytest.mark.slow
def test_an_edit_of_a_repair_outdates_only_the_steps_that_have_it(monkeypatch):
    own = step_of(BUGS["late-removal"])
    steps = FIX_ORDER[own.number - 2], own
    source = fix_steps.current_sources()["repairs.py"]

    def hashes(text):
        monkeypatch.setattr(fix_steps, "current_sources", lambda: {"repairs.py": text})
        return [fix_steps.rules_hash(step) for step in steps]

    old, new = hashes(source), hashes(source.replace(b"copy.move <= move", b"copy.move < move"))

    assert old[0] == new[0]
    assert old[1] != new[1]
    assert hashes(b"# a comment\n" + source) == old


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


@pytest.mark.slow
def test_the_short_search_finds_the_harm_of_a_half_done_sweep(monkeypatch):
    """Option A of counter-off-edge loses a record if one of retention's deletions is lost."""
    monkeypatch.setattr(fix_check, "STARTS", fix_check.STARTS[:1])
    comparison = comparison_for("counter-off-edge")

    comparison.try_short_runs()

    lost = next(run for run in comparison.worse if run.harm is Harm.LOSS)
    assert "delete_segment is lost" in "; ".join(comparison.shrink(lost).steps)


@pytest.mark.long
def test_guided_runs_go_back_to_the_steps_that_a_fix_changes():
    trial = Trial(0, arranged=list(CASES).index("F83"))
    unchanged = Comparison(UNFIXED, UNFIXED)

    places = FixWatcher(comparison_for("low-horizon")).watch(trial).places
    try_guided_runs(unchanged, 3)

    assert places[0].lead == ("restart",)
    assert not FixWatcher(unchanged).watch(trial).places
    assert not unchanged.worse


@pytest.mark.slow
def test_a_step_that_does_harm_is_recorded_with_a_run_that_shows_it(monkeypatch):
    for name, value in {"CASES": {"F83": CASES["F83"]}, "RANDOM_RUNS": 1, "GUIDED_RUNS": 0}.items():
        monkeypatch.setattr(fix_steps, name, value)
    monkeypatch.setattr(fix_check, "STARTS", ())
    step = replace(FIX_ORDER[0], changes=("low-horizon",))

    result = fix_steps.compare_step(step, ())

    assert list(result.harms) == [Harm.OUTAGE]
    assert "got WORSE" in trials_in_words(result)
    assert fix_steps.replay_step(step, result, ()) == result


@pytest.mark.slow
def test_a_run_that_another_step_has_just_found_is_tried_with_its_prefixes(monkeypatch):
    """Before the fix of late-removal, that of first-source makes a prefix of a stored run worse."""
    in_order = step_of(BUGS["first-source"])
    too_early = replace(in_order, before=step_of(BUGS["late-removal"]).before)
    moves = [run for run in HARMFUL_RUNS if "replaces b3 by b2" in run]
    monkeypatch.setattr(fix_steps, "recorded", lambda: recorded()._replace(harmful_runs=()))

    assert fix_steps.replay_step(too_early, RESULTS[in_order.after], moves).harms
    assert not fix_steps.replay_step(in_order, RESULTS[in_order.after], moves).harms


@pytest.mark.slow
@pytest.mark.long_except("6")
@pytest.mark.parametrize("size", range(1, 7))
def test_each_part_of_the_third_step_that_closes_a_leading_bug_makes_a_run_worse(size):
    step = step_of(BUGS["expired-range"])
    cases = [*cases_of(BUGS["expired-range"]), *cases_of(BUGS["refused-command"])]

    for part in map(frozenset, combinations(step.changes, size)):
        runs = [OMISSIONS[change].run for change in step.changes if change not in part]
        assert set(runs) <= set(HARMFUL_RUNS), "`check` has to try them"
        if not any(fix_steps.forbids_part(step, part, name) for name in runs):
            assert not fix_check.closed_cases(planned_rules(step.before | part), cases), part


@pytest.mark.slow
@pytest.mark.usefixtures("compared_steps")
def test_the_command_shows_and_confirms_why_a_step_is_not_split(capsys, monkeypatch):
    assert run(["findings", "stale-head", "--fixes"]) == 0
    assert re.findall("is released without (.*):", capsys.readouterr().out) == list(OMISSIONS)

    monkeypatch.setitem(OMISSIONS, "no-replay", OMISSIONS["keep-edge"])
    assert run(["findings", "stale-head", "--fixes"]) == 1


def test_a_worse_run_is_followed_to_the_step_that_ends_its_harm():
    """A late binding is applied anyway, but today a replayed command hides that for a while."""
    step = step_of(BUGS["stale-replay"])
    late = next(run for run in HARMFUL_RUNS if "bind_topic_policy is late" in run)

    assert fix_steps.step_that_ends(step, late) == step_of(BUGS["late-binding"])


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
@pytest.mark.parametrize("entries", PASSING, ids=PASSING.get)
def test_no_stored_run_fails_a_line_of_fixed_that_is_said_to_pass(entries):
    """A new stored run can make that claim false, and only long tests run the whole `check`."""
    fixed = NO_FIXES.on(PLAN_RELEASE).with_entries(sorted(entries))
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
def test_the_whole_report_gives_the_place_in_the_order(bug):
    text, step = " ".join(facts_of(bug).values()), step_of(bug)

    assert (f"as step {step.number} of" if step else "No step") in text
    assert ("We compared our model" in text) == bool(step)
    assert not re.search(r"(?i)\b(un)?safe\b", text + bug_report(bug))


def test_the_name_of_a_case_leads_to_a_command_that_shows_its_run(capsys):
    """The word "losing-seal" is a case and no counterexample.

    The error suggests a command, which shows the harm.
    """
    assert run(["findings", "losing-seal"]) == 2
    command = re.search("`malachi-model (.*)`", capsys.readouterr().err)[1]

    assert run(command.split()) == 1
    assert "rec-" in capsys.readouterr().out


@pytest.fixture
def compared_steps(monkeypatch):
    """Give the command the recorded results, and collect the steps that it would compare."""
    steps = []

    def compare_step(step, _runs):
        steps.append(step)
        return RESULTS[step.after]

    monkeypatch.setattr(findings_fixes.output, "cores", lambda: 1)
    monkeypatch.setattr(fix_steps, "compare_step", compare_step)
    monkeypatch.setattr(fix_steps, "replay_step", lambda _step, result, _runs: result)
    return steps


@pytest.mark.slow
def test_the_command_prints_the_step_and_the_run_against_option_a(compared_steps, capsys, golden):
    assert run(["findings", "counter-off-edge", "--fixes"]) == 0

    printed = capsys.readouterr().out
    assert compared_steps == [step_of(BUGS["counter-off-edge"])]
    assert "the copies of rec-c0" in printed
    golden("findings", printed[printed.index("Option A") :])


@pytest.mark.slow
def test_recording_compares_only_the_outdated_steps(compared_steps, monkeypatch, capsys, tmp_path):
    monkeypatch.setattr(fix_steps, "is_current", lambda step, _: step != FIX_ORDER[-1])

    assert run(["findings", "--fixes", "--format", "json", "--out", str(tmp_path)]) == 0

    report = json.loads(capsys.readouterr().out)
    validator("fixes").validate(report)
    assert compared_steps == [FIX_ORDER[-1]]
    assert all(fix["is_recommended"] == bool(fix["checks"]) for fix in report["fixes"])
    assert (tmp_path / "fix_results.json").read_text("utf-8") == recorded().as_text()


@pytest.mark.usefixtures("compared_steps")
@pytest.mark.parametrize(
    ("change", "said"),
    [({"closes": ()}, "leaves F85 open"), ({"costs": (Harm.RETENTION,)}, "now adds retention")],
)
def test_the_command_fails_if_a_step_differs_from_its_report(change, said, monkeypatch, capsys):
    monkeypatch.setattr(
        fix_steps, "replay_step", lambda _, result, _runs: replace(result, **change)
    )

    assert run(["findings", "late-binding", "--fixes"]) == 1
    assert said in capsys.readouterr().out


@pytest.mark.parametrize(
    ("given", "code"),
    [("stale-ring", 5), ("recreated-topic", 5), ("F8", 2), ("nothing", 2), ("--plan", 2)],
)
def test_what_has_no_fix_to_check_does_not_pass(given, code):
    """A bug without a checkable fix exits with 5 (nothing ran).

    What is no bug's name exits with 2.
    """
    assert run(["findings", "--fixes", given]) == code
