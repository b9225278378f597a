"""What the reports say of each fix is what the check of that fix finds.

An *option* is one way to fix a bug. Its set of changes is checked `alone` and `with_prerequisites`.
`RESULTS` has the recorded result for each set: the known counterexamples that it `closes`, and the
`harms` that it adds to today's Malachi, each with a run.

A *counterexample*, such as F8, is a known counterexample. `CASES` maps each way to trigger a bug to
its scope, and `FIRST` names the most urgent bugs.
"""

import json
import re
import tomllib
from dataclasses import replace

import pytest

from malachi_model.checker.commands.core.known_bugs import findings_fixes
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.bugs.bugs import BUGS, FIRST
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.fixes import fix_check, local_fixes
from malachi_model.checker.model.malachi.fixes.fix_check import (
    CASES,
    check_fix,
    harms_in,
    harms_today,
    random_runs_for,
    with_further_runs,
)
from malachi_model.checker.model.malachi.fixes.fix_options import (
    change_sets_of,
    options_of,
    recommended_option,
    scripts_of,
    untried_counterexamples,
    why_unsafe,
)
from malachi_model.checker.model.malachi.fixes.fix_results import (
    UNSAFE,
    FixResult,
    Harm,
    name_of,
    recorded,
)
from malachi_model.checker.model.malachi.fixes.local_fixes import CHANGES, todays_rules_with
from malachi_model.checker.model.malachi.fixes.paired_runs import KINDS, added_harms, harms_of
from malachi_model.checker.model.malachi.guarantees.harm import INVARIANTS
from malachi_model.checker.model.malachi.scopes.naming import settings_of
from malachi_model.checker.report.malachi.bugs.bug_reports import bug_report
from malachi_model.checker.report.malachi.bugs.fix_reports import option_verdict
from malachi_model.checker.search.explore import search
from malachi_model.checker.tools.site.evidence import known_bugs_page
from malachi_model.reference.controlplane import sealed_edge
from testbed.checkouts import ROOT
from tests.support.outputs.schemas import validator

RESULTS, HARMFUL_RUNS = recorded()
OPTIONS = [option for bug in BUGS.values() for option in options_of(bug)]
LEADING = change_sets_of(BUGS[name] for name in FIRST)
RUNS_IN_CI = 5


@pytest.mark.long_except(every=7)
@pytest.mark.slow
@pytest.mark.parametrize("changes", LEADING, ids=name_of)
def test_a_fix_of_a_leading_bug_does_what_its_report_says(changes):
    assert check_fix(changes, RUNS_IN_CI, HARMFUL_RUNS).statements == RESULTS[changes].statements


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("changes", change_sets_of(BUGS.values()), ids=name_of)
def test_every_fix_does_what_its_report_says_in_all_its_random_runs(changes):
    found = check_fix(changes, random_runs_for(changes), HARMFUL_RUNS)

    assert found.statements == RESULTS[changes].statements


def test_the_record_has_exactly_the_options_that_the_model_can_express():
    """Each result rests on its full number of random runs, unless it has already found a loss."""
    assert RESULTS.keys() == {*change_sets_of(BUGS.values())}
    for changes, result in RESULTS.items():
        assert result.random_runs >= random_runs_for(changes) or Harm.LOSS in result.harms
    assert {name for name, bug in BUGS.items() if bug.not_checked}.isdisjoint({*CHANGES, *FIRST})


@pytest.mark.slow
def test_each_case_does_harm_without_a_fix():
    assert [case for case, scope in CASES.items() if not harms_today(scope)] == []


@pytest.mark.slow
def test_the_search_finds_the_harm_of_a_half_done_sweep_without_a_stored_run_or_a_seed():
    """Alone, the fix of counter-off-edge loses a record if one of retention's deletions is lost.

    The exhaustive search finds that run, and today's Malachi loses nothing in it.
    """
    found = check_fix(frozenset({"counter-off-edge"}), random_runs=0)

    example = found.harms[Harm.LOSS]
    assert "delete_segment is lost" in example
    assert Harm.LOSS in harms_in(example, todays_rules_with({"counter-off-edge"}))
    assert Harm.LOSS not in harms_today(example)


@pytest.mark.parametrize("option", options_of(BUGS["counter-off-edge"]), ids=lambda it: it.letter)
def test_a_script_that_the_check_never_sees_confirms_the_prerequisites(option):
    """In the script, retention deletes two segments, and the deletion of the older one is lost.

    That is harmless today, harmful with the option alone, and harmless with its prerequisites.
    """
    table = tomllib.loads((ROOT / "tests/data/half-sweep.toml").read_text("utf-8"))
    script = settings_of("half-sweep", table["half-sweep"]["world"], {}).script

    def is_harmful(changes):
        return bool(search(scripted_model("sweep", script, 0, todays_rules_with(changes))).trace)

    assert not is_harmful(())
    assert is_harmful(option.alone)
    assert not is_harmful(option.with_prerequisites)


def test_the_fix_of_counter_off_edge_needs_and_states_its_guard_for_a_range_without_segments(
    monkeypatch,
):
    """Node f2 seals a segment that its view lacks. Malachi's sealed end of no segments is 0."""
    blind_roll = (
        "run:callers=today,brokers=2,vnodes=2,leaders=alternating,"
        "steps=1: f1 produces a0 at once; 2: f2 rolls at once; 3: f2 produces c0 at once"
    )
    rules = todays_rules_with({"counter-off-edge", "expired-range"})
    guarded = harms_in(blind_roll, rules)

    monkeypatch.setattr(local_fixes, "sealed_edge", lambda *given: sealed_edge(*given) or 0)

    assert (harms_in(blind_roll, rules) - guarded) & UNSAFE
    assert "if the range lists no segment" in BUGS["counter-off-edge"].instead


def test_a_lesser_harm_without_the_fix_does_not_excuse_a_loss_with_it():
    """A loss is worse than an outage, which is worse than one refused request.

    A refusal counts as an outage if it happens in the audit, the final check of a run.
    """
    refusal = ["no_request_fails_without_a_cause"]
    outage, loss = harms_of(refusal, is_audit=True), harms_of(["no_acknowledged_record_is_lost"])

    assert KINDS.keys() <= INVARIANTS.keys()
    assert added_harms(loss, without=outage) == {Harm.LOSS}
    assert added_harms(outage, without=harms_of(refusal)) == {Harm.OUTAGE}
    assert not added_harms(outage, without=loss)


def test_an_option_has_prerequisites_only_if_they_make_it_safe():
    for option in (each for each in OPTIONS if each.needs_first):
        assert RESULTS[option.alone].harms
        assert not RESULTS[option.with_prerequisites].harms
    for bug in BUGS.values():
        is_unsafe = any(RESULTS[changes].harms for changes in change_sets_of([bug]))
        assert bool(why_unsafe(bug)) == is_unsafe, bug.name


@pytest.mark.slow
def test_the_small_fix_of_refused_command_needs_each_of_its_prerequisites():
    """Without any one prerequisite, a stored run adds a harm to a result that begins empty."""
    option = options_of(BUGS["refused-command"])[0]

    for left_out in option.needs_first:
        fewer = option.with_prerequisites - {left_out}
        assert with_further_runs(fewer, FixResult((), {}, (), 0), HARMFUL_RUNS).harms


def test_the_recommendation_passes_over_an_option_that_is_unsafe_or_closes_nothing():
    bug = replace(BUGS["low-horizon"], warning="")
    small, large = options_of(bug)
    unsafe = replace(RESULTS[small.alone], harms={Harm.LOSS: "a run"})
    useless = replace(RESULTS[small.alone], closes=())

    assert recommended_option(bug, RESULTS) == small
    assert recommended_option(bug, {**RESULTS, small.alone: unsafe}) == large
    assert recommended_option(bug, {**RESULTS, small.alone: useless}) == large
    assert recommended_option(bug, {small.alone: unsafe, large.alone: unsafe}) is None


WARNED = {
    "counter-off-edge": (
        Harm.LOSS,
        (
            "3: f1 rolls; 3: goes on; 4: f2 fails over from b1 at once; 3: goes on;"
            " 5: f1 produces c0 at once"
        ),
    ),
    "low-horizon": (Harm.OUTAGE, "3: b3 stops; 4: f1 restarts at once"),
}
"""The harm of each warning, and the steps that cause it after a batch has missed the followers."""


@pytest.mark.parametrize("name", [name for name, bug in BUGS.items() if bug.warning])
def test_an_option_with_a_warning_does_that_harm_and_the_recommended_one_does_not(name):
    bug, (harm, steps) = BUGS[name], WARNED[name]
    example = (
        "run:callers=today,brokers=3,replicas=3,frontends=3,steps=1: f1 produces a0 at once;"
        f" 2: f1 produces b0 at once, but it misses every follower; {steps}"
    )
    warned, recommended = options_of(bug)[0], recommended_option(bug, RESULTS)

    assert harm not in harms_today(example)
    assert harm in harms_in(example, todays_rules_with(warned.with_prerequisites))
    assert harm not in harms_in(example, todays_rules_with(recommended.with_prerequisites))
    assert bug.warning in bug_report(bug, None)


def test_the_bug_reports_and_the_site_have_the_verdict_on_each_option():
    site = known_bugs_page().astext().replace("`", "")

    for option in OPTIONS:
        assert option_verdict(option, RESULTS, has_ids=False) in bug_report(option.bug, None)
        assert option_verdict(option, RESULTS).replace("`", "") in site


@pytest.mark.parametrize("bug", BUGS.values(), ids=lambda it: it.name)
def test_a_report_keeps_its_warnings_from_the_plan_to_the_pull_request(bug):
    """A report has a plan, a verification and a pull request's text.

    The plan says what is unsafe or untried, the verification gives the command, and the request
    names every change that is needed.
    """
    plan, verification, request = re.split("## Verification|## PR", bug_report(bug, None))
    options = plan.partition("Do nothing")[0]

    assert "repairs=" not in verification
    assert (f"{bug.name} --fixes" in verification) == bool(change_sets_of([bug]))
    assert (f"unsafe alone.* {why_unsafe(bug)}" in options) == bool(why_unsafe(bug))
    if chosen := recommended_option(bug, RESULTS):
        assert all(f"`{name}`" in request for name in chosen.with_prerequisites - {bug.name})
        assert ("We did not try it on" in plan) == bool(untried_counterexamples(bug))
        assert all(f"`{name}`" in plan.partition("**A.")[0] for name in scripts_of(bug).values())


def test_a_verdict_begins_with_all_changes_of_its_option():
    for option in OPTIONS:
        opening = option_verdict(option, RESULTS).partition("Checked")[0]
        assert all(f"`{name}`" in opening for name in option.alone - {option.bug.name})


def test_the_name_of_a_case_leads_to_a_command_that_shows_its_run(capsys):
    """The word "losing-seal" is a case and no counterexample.

    The error suggests a command, which shows the harm.
    """
    assert run(["findings", "losing-seal"]) == 2
    command = re.search("`malachi-model (.*)`", capsys.readouterr().err)[1]

    assert run(command.split()) == 1
    assert "rec-" in capsys.readouterr().out


def test_the_manual_names_the_option_that_no_prerequisite_makes_safe():
    page = (ROOT / "docs/reference/holes.md").read_text("utf-8")
    unsafe = [it for it in OPTIONS if it.changes and RESULTS[it.alone].harms]
    (option,) = (it for it in unsafe if not it.needs_first)

    assert f"Option {option.letter} of `{option.bug.name}` stays unsafe" in page


@pytest.fixture
def known_results(monkeypatch):
    """Give the command the results that the tests above confirm, instead of searching again."""
    monkeypatch.setattr(findings_fixes.output, "cores", lambda: 1)
    monkeypatch.setattr(fix_check, "check_fix", lambda changes, *_: RESULTS[changes])


@pytest.mark.slow
@pytest.mark.usefixtures("known_results")
def test_the_command_names_what_a_fix_leaves_open_and_prints_its_harm(capsys, golden):
    assert run(["findings", "refused-command", "--fixes"]) == 0

    printed = capsys.readouterr().out
    assert "leaves F8" in " ".join(printed.partition("Check of B")[0].split())
    assert "Without it, no client is harmed" in printed
    golden("findings", printed)


@pytest.mark.usefixtures("known_results")
@pytest.mark.parametrize("name", ["expired-range", "refused-command", "counter-off-edge"])
def test_a_run_that_loses_a_record_names_it(name, capsys):
    """The line after each reported loss must name a record, such as rec-a0."""
    assert run(["findings", name, "--fixes"]) == 0

    details = re.findall(r"With the fix, an acknowledged.*\n(.*)", capsys.readouterr().out)
    assert details
    assert all("rec-" in each for each in details)


@pytest.mark.usefixtures("known_results")
def test_the_command_writes_json_and_the_record(capsys, tmp_path):
    """Option A of this bug leaves the counterexample F8 open, and option B leaves none."""
    options = ["--fixes", "--format", "json", "--out", str(tmp_path)]
    assert run(["findings", "refused-command", *options]) == 0

    report = json.loads(capsys.readouterr().out)
    validator("fixes").validate(report)
    assert [it["checks"][0]["leaves_open"] for it in report["fixes"]] == [["F8"], []]
    assert (tmp_path / "fix_results.json").read_text("utf-8") == recorded().as_text()


@pytest.mark.usefixtures("known_results")
def test_the_command_fails_if_a_fix_no_longer_does_what_its_report_says(monkeypatch, capsys):
    monkeypatch.setattr(fix_check, "check_fix", lambda it, *_: replace(RESULTS[it], closes=()))

    assert run(["findings", "low-horizon", "--fixes"]) == 1
    assert "no longer closes F83" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("given", "code"),
    [("stale-ring", 5), ("recreated-topic", 5), ("F8", 2), ("nothing", 2), ("--plan", 2)],
)
def test_what_has_no_fix_to_check_does_not_pass(given, code):
    """A bug without a checkable fix exits with 5 (nothing ran).

    What is no bug's name exits with 2.
    """
    assert run(["findings", "--fixes", given]) == code
