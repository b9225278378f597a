"""The table of Malachi's bugs, the plan of their repairs, and the report on each.

A *known counterexample*, such as F50, is a known counterexample. A *repair* is a named change to
the protocol, and `PLAN` is the order in which to adopt them. `shortest_run(scope)` returns a run
that harms a client, or None. `callers=today` selects the server code of Malachi's current source.
"""

import json
import re
import shlex
from dataclasses import replace
from math import ceil
from pathlib import Path

import pytest
from docutils import nodes

from malachi_model.checker.bugs.bugs import (
    BUGS,
    FIRST,
    FIXED,
    OPEN_BUGS,
    REPOSITORY,
    BugEvidence,
    BugStatus,
    CuredTest,
    file_of,
)
from malachi_model.checker.bugs.plan import (
    PLAN,
    PLAN_RELEASE,
    planned_repairs,
)
from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.bugs.today import STATUSES, status_of
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.findings import reports as command
from malachi_model.checker.findings.budgets import budget_showing
from malachi_model.checker.findings.here import has_schedule
from malachi_model.checker.findings.json_report import bug_json, plan_json
from malachi_model.checker.model.cases.deviations import known_deviations
from malachi_model.checker.model.malachi.fixes.declared_fixes import read_fixes
from malachi_model.checker.model.malachi.fixes.fix_check import planned_rules
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of
from malachi_model.checker.model.malachi.scopes.naming import model_named
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    SUBJECTS,
    brief_lines,
    facts_of,
    model_commands,
    overview_lines,
    proposal_for,
)
from malachi_model.checker.report.malachi.bugs.bug_reports import bug_report
from malachi_model.checker.report.malachi.bugs.expectations import RecordResults
from malachi_model.checker.report.malachi.exunit.node_tests import has_node_test, node_test_body
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.tools.site.evidence import known_bugs_page
from malachi_model.reference.repair_table import REPAIRS
from tests.support.outputs.schemas import validator
from tests.support.searches.shared_searches import shortest_run

HIDING = {
    "no_acknowledged_record_is_lost",
    "no_acknowledged_record_is_hidden",
    "no_cursor_passes_a_promised_record",
    "no_consumer_is_caught_up_while_records_are_stored",
    "a_consumer_is_never_stuck",
    "a_consumer_gets_only_what_was_produced_for_its_keys",
}
SECTIONS = ["Context", "Plan", "Risks and open questions", "Verification", "PR"]
BUGS_OF_THE_DESIGN = [each for each in BUGS.values() if each.protocol_bug]


def scripts_of(bug):
    """The scopes of the bug's counterexamples in the release of the plan."""
    return [*cases_of(bug, PLAN_RELEASE).values()]


def test_the_bugs_are_the_reachable_protocol_bugs_and_the_deviations_that_are_not_fixed():
    """A deviation is a known difference between Malachi and the specification.

    Each bug also needs a way to reproduce it or a reason why there is none, and exactly one of:
    repairs, a local fix, no known fix.
    """
    deviations = [*FIXED, *(name for each in BUGS.values() for name in each.deviations)]
    scenarios = {name for each in BUGS.values() for name in each.scenarios}

    assert {it.name for it in BUGS_OF_THE_DESIGN} == {
        it.name for it in PROTOCOL_BUGS if status_of(it).was_reachable
    }
    assert sorted(deviations) == sorted(each.name for each in known_deviations().kinds)
    assert scenarios <= {each.id for each in shipped_scenarios()}
    for bug in BUGS.values():
        is_shown = bug.protocol_bug or bug.scenarios or model_commands(bug)
        assert is_shown or budget_showing(bug.name) or bug.no_run, bug.name
    assert all(sum(map(bool, (it.repairs, it.fix, it.unrepaired))) == 1 for it in BUGS.values())


def test_every_place_is_a_function_in_a_file():
    for place in (it for each in (*BUGS.values(), *PLAN.values()) for it in each.places):
        assert re.fullmatch(r"\w+\.\w+\??/\d", place)
        assert re.fullmatch(r"lib/[\w/]+\.ex", file_of(place))


@pytest.mark.slow_except(every=9)
@pytest.mark.parametrize("bug", BUGS_OF_THE_DESIGN, ids=lambda each: each.name)
def test_a_bug_counts_as_hiding_records_only_by_a_run_that_malachi_can_have(bug):
    """The flag `hides` is set exactly if one of the bug's runs violates an
    invariant in `HIDING`.
    """
    broken = {name for scope in scripts_of(bug) for name in shortest_run(scope).broken}
    moves_an_only_copy = bug.name == "late-move"  # its runs do, but Malachi never does

    assert bug.hides == (bool(broken & HIDING) and not moves_an_only_copy)


def test_the_overview_leads_with_five_bugs_and_has_one_line_for_each_other():
    text = "\n".join(overview_lines())
    first, _, others = text.partition("The other ")

    assert re.findall(r"(?m)^\d\. ([\w-]+):", first) == list(FIRST)
    assert first.count("Why this rank") == len(FIRST) == 5
    assert re.findall(r"(?m)^([\w-]+-\w+)  ", others) == [it for it in OPEN_BUGS if it not in FIRST]
    assert max(map(len, text.splitlines())) <= 100
    assert not re.search(r"\bF\d", text)


def test_the_list_needs_no_search_and_all_prints_it_before_the_searches(capsys, monkeypatch):
    printed = []

    def search_recorded(_):
        printed.append(capsys.readouterr().out)
        return RecordResults((), ())

    monkeypatch.setattr(expectations, "search_recorded", search_recorded)
    monkeypatch.setattr(command, "search_with_todays_callers", lambda _: ({}, []))
    monkeypatch.setattr(command, "search_closed_cases", lambda _: [])
    monkeypatch.setattr(command, "play_model_runs", lambda _: ({}, []))

    assert run(["findings"]) == 0
    assert set(BUGS) <= set(re.findall(r"[a-z-]+", capsys.readouterr().out))
    assert not printed
    assert run(["findings", "--all"]) == 0
    assert "1. gap-before-empty" in printed[0]


def test_a_bare_findings_fits_one_screen(golden):
    lines = "\n".join(brief_lines()).splitlines()

    assert len(lines) <= 24
    assert max(map(len, lines)) <= 100
    golden("findings", lines)


@pytest.mark.parametrize("bug", BUGS.values(), ids=lambda each: each.name)
def test_an_issue_links_each_place_in_one_release_and_has_the_steps_and_the_smallest_fix(bug):
    """Option A must be small: never the repair `fetch-topic`.

    A bug that takes several repairs needs a smaller fix (`instead`).
    """
    report = bug_report(bug)
    links = re.findall(rf"\[`(\S+)`\]\({REPOSITORY}/blob/(\w+)/(\S+)#L(\d+)\)", report)
    first_option = re.search(r"(?m)^\*\*A\. .*", report)[0]

    assert links == [
        (name, bug.last_release.commit, file_of(name), str(place.line))
        for name, place in bug.places.items()
    ]
    assert len(bug.steps) >= 3
    assert all(step in report for step in bug.steps)
    assert first_option.endswith(proposal_for(bug).change)
    assert "fetch-topic" not in first_option
    is_a_setting = bug.name == "short-set"  # its option A changes no code
    assert bug.fix_in in bug.places or ((bug.unrepaired or is_a_setting) and not bug.fix_in)
    assert bug.instead or len(planned_repairs(bug)) <= 1


@pytest.mark.parametrize("bug", BUGS.values(), ids=lambda each: each.name)
def test_an_issue_has_at_most_400_words_before_its_test_and_none_of_our_own_terms(bug):
    """Outside code blocks, it has no names such as f1, r0.s0, F15 or A3, and no rule ids."""
    report = bug_report(bug, has_schedule=has_schedule(bug))
    prose = re.sub(r"(?s)```.*?```", "", report)

    assert len(report.partition("```")[0].split()) <= 400
    assert not re.search(r"\b(f\d|r\d\.s\d|[AF]\d+|[A-Z]{3}-\d+|target|glossary)\b", prose)
    assert not re.search(r"`check`|[Ss]tep \d|[Oo]ur (step|order)|\b(budget|repair)s?\b", prose)
    assert not {*SUBJECTS, *REPAIRS} & {*re.findall(r"[\w-]+", prose)}
    assert ("--here" in report) == has_schedule(bug)


@pytest.mark.parametrize("bug", BUGS.values(), ids=lambda each: each.name)
def test_a_report_fits_one_screen_and_says_what_its_bug_needs(bug, capsys):
    lines_of_the_searches = 1
    command.show_any_bug(bug, {}, {}, is_whole=False)
    printed = capsys.readouterr().out
    rows = sum(max(1, ceil(len(line) / 100)) for line in printed.splitlines())
    report = " ".join(printed.split())

    assert rows + lines_of_the_searches <= 24
    assert all(part in report for part in (bug.seen_as, *bug.steps, next(iter(bug.places))))
    if bug.status not in {BugStatus.FIXED, BugStatus.WITHDRAWN}:
        assert proposal_for(bug).change in report
        assert ("Untried fix" in report) != ("Fix, tried on v0.30.0" in report)
        assert ("Untried fix" in report) == (bug.tried is None)
    for text in (report, bug_report(bug), " ".join(facts_of(bug).values())):
        assert ("only a remote shell can start" in text) == bug.needs_split
        assert ("which is off by default" in text) == bool(bug.needs_setting)
        assert bug.known_upstream in text


def test_the_reports_of_each_status_and_an_issue(capsys, golden):
    for name in ("split-ids", "lagging-follower", "short-set", "damaged-head", "late-removal"):
        command.show_any_bug(BUGS[name], {}, {}, is_whole=False)
    assert run(["findings", "lasting-partition", "--issue"]) == 0

    golden("findings", capsys.readouterr().out)


@pytest.mark.parametrize(
    ("name", "status", "evidence", "kind"),
    [
        ("gap-before-empty", "open", "run", "real nodes"),
        ("partial-view", "open", "read", "read"),
        ("short-set", "fixed upstream", "run", "real nodes"),
        ("closed-head", "documented by Malachi", "run", "real nodes"),
        ("late-removal", "withdrawn", "modelled", "model only"),
    ],
)
def test_json_has_the_status_and_keeps_the_released_values(name, status, evidence, kind):
    row = json.loads(json.dumps(bug_json(BUGS[name])))

    assert (row["status"], row["evidence"], row["evidence_kind"]) == (status, evidence, kind)
    assert bool(row["fixed_in"] or row["status_reason"]) == (status != "open")
    assert {*map(type, row["places"].values())} == {str}


def test_an_issue_has_the_test_of_whole_nodes_and_its_commands_or_says_that_there_is_none():
    report = bug_report(BUGS["thin-tail"])

    assert node_test_body(BUGS["thin-tail"]) in report
    assert "thin-tail --exunit test/holes\nmix test test/holes/thin_tail_test.exs" in report
    assert "We have no ExUnit test" in bug_report(BUGS["late-move"])


@pytest.mark.parametrize("bug", [it for it in BUGS.values() if it.tried], ids=lambda it: it.name)
def test_a_tried_fix_cures_a_test_that_exists_and_needs_only_tried_fixes(bug):
    has_test = {CuredTest.SCHEDULE: has_schedule, CuredTest.NODES: has_node_test}

    assert has_test[bug.tried.cures](bug)
    assert all(BUGS[name].tried for name in bug.tried.after)
    assert file_of(bug.tried.place)
    assert bug.tried.change in facts_of(bug)["Tried fix"]
    assert bug_json(bug)["tried"]["change"] == bug.tried.change
    assert "We have not tried option A" not in bug_report(bug)


def test_the_manual_ranks_the_same_bugs_first():
    page = (Path(__file__).parents[2] / "docs" / "reference" / "holes.md").read_text("utf-8")

    assert re.findall(r"(?m)^\d\. `([\w-]+)`", page) == list(FIRST)


def test_exactly_the_bugs_that_showed_on_real_nodes_say_what_was_seen_there():
    seen = {name for name, bug in BUGS.items() if bug.evidence == BugEvidence.NODES}

    assert seen == {name for name, bug in BUGS.items() if bug.on_nodes}


@pytest.mark.parametrize(
    "bug", [it for it in BUGS.values() if it.unrepaired], ids=lambda it: it.name
)
def test_a_bug_that_no_repair_closes_says_so_in_the_plan_and_its_texts(bug):
    assert (bug.name in plan_json()["unrepaired"]) == (not bug.fixed_in)
    assert facts_of(bug)["Fix B"].startswith("We know no complete fix.")
    assert "We know no complete fix." in bug_report(bug)


def test_the_repairs_of_a_bug_are_described_in_the_order_of_the_plan():
    for bug in (each for each in BUGS.values() if each.repairs and not each.fix):
        text = facts_of(bug).get("Fix B") or facts_of(bug)["Fix A"]
        places = [text.index(step.change) for step in PLAN.values() if step.name in bug.repairs]

        assert places == sorted(places), bug.name


def test_a_short_replica_set_hides_a_record_with_all_other_repairs_and_a_full_one_does_not():
    """In the bug's run, f1 opens a segment while it knows only the broker b1, which then stops.

    If f1 knows all three brokers instead, the record stays readable.
    """
    name = BUGS["short-set"].model_run.replace("run:", "run-repaired:without=full-sets,")
    full = name.replace("the brokers are b1;", "the brokers are b1 b2 b3;")

    assert search(model_named(name)).trace.law.name in HIDING
    assert search(model_named(full)).trace is None
    assert search(model_named(name.replace("without=full-sets,", ""))).trace is None


def test_a_bug_with_its_own_run_does_not_point_at_the_command_that_prints_it(capsys):
    assert run(["findings", "short-set", "--all"]) == 0

    printed = capsys.readouterr().out
    assert re.search(r"In the model +Its run is below", printed)
    assert not re.search(r"findings short-set(?!\s+--(issue|fixes|exunit))", printed)


def test_findings_fails_if_the_run_of_a_bug_does_no_harm(capsys, monkeypatch):
    """The run of the bug short-set is replaced by a single produce, which violates nothing."""
    assert run(["findings", "short-set", "--all"]) == 0
    assert "This violates the property" in capsys.readouterr().out

    harmless = replace(BUGS["short-set"], model_run="run:steps=1: f1 produces a0 at once")
    monkeypatch.setitem(SUBJECTS, "short-set", harmless)

    assert run(["findings", "short-set"]) == 1
    assert "its run violates no property" in "".join(capsys.readouterr())


@pytest.mark.slow
def test_the_blank_primary_shows_its_counterexample_and_names_the_assumptions_that_it_breaks(
    capsys,
):
    assert run(["findings", "blank-primary", "--all"]) == 0
    assert "comes back without its disk" in capsys.readouterr().out

    assert run(["assumptions", "A3"]) == 0
    assert "In Malachi: group commit" in capsys.readouterr().out


def test_the_plan_has_the_repairs_of_each_bug_and_closes_it_once():
    closed = [name for each in PLAN.values() for name in each.closes]

    assert all({*each.repairs} <= PLAN.keys() for each in BUGS.values())
    assert sorted(closed) == sorted(each.name for each in BUGS.values() if each.repairs)


@pytest.mark.slow
@pytest.mark.long_except(every=6)
@pytest.mark.parametrize("bug", BUGS_OF_THE_DESIGN, ids=lambda each: each.name)
def test_a_bug_is_closed_at_its_step_of_the_plan_and_at_the_last(bug):
    """The bug's scripts do no harm with the repairs up to its step, nor with the whole plan."""
    (step,) = (each for each in PLAN.values() if bug.name in each.closes)

    # This script sets a group back on purpose, which commit-upward refuses.
    scripts = {step.number: scripts_of(bug)}
    scripts[len(PLAN)] = [each for each in scripts_of(bug) if "replayed-commit" not in each]

    for steps, scopes in scripts.items():
        repairs = "+".join(list(PLAN)[:steps])
        assert [it for it in scopes if shortest_run(f"{it},repairs={repairs}")] == []


@pytest.mark.slow
def test_read_horizon_alone_ends_the_empty_pages_of_low_horizon():
    """One repair ends the harm of this bug, and the plan admits that it refuses reads instead."""
    (scope,) = scripts_of(BUGS["low-horizon"])

    assert not shortest_run(f"{scope},repairs=read-horizon")
    assert "refuses reads" in PLAN["read-horizon"].cost


@pytest.mark.slow
@pytest.mark.parametrize("script", BUGS["empty-before-last"].scripts)
def test_an_empty_segment_does_harm_only_through_todays_choice_of_the_last(script):
    """Today's recovery takes an empty segment for a range's last one.

    The documented one does not.
    """
    scope = f"{script}:callers=v0.28.3"

    assert shortest_run(scope)
    assert not shortest_run(script)
    assert shortest_run(f"{scope},repairs=keep-topics")  # an unrelated repair
    fixed = planned_rules({"empty-before-last"})
    assert not search(model_named(scope, fixed)).trace


@pytest.mark.slow
def test_the_plan_for_stale_end_also_covers_a_split_during_a_refresh():
    """Two of the bug's repairs leave this script harmful. All that the plan names for it do not."""
    scope = "client-split-during-refresh:callers=v0.28.3,repairs="

    assert shortest_run(scope + "fetch-topic+known-ends")
    assert not shortest_run(scope + "+".join(it.name for it in planned_repairs(BUGS["stale-end"])))


def test_the_plan_has_each_tried_fix_after_those_that_it_needs_with_an_entry_that_works(capsys):
    assert run(["findings", "--plan"]) == 0
    text = capsys.readouterr().out
    assert run(["findings", "--plan", "--format", "json"]) == 0
    tried = json.loads(capsys.readouterr().out)["tried"]
    order = [fix["bug"] for fix in tried]
    declared = read_fixes(re.findall(r'Entry +"(.*)"', text), Path())

    assert re.findall(r"(?m)^\d+\. ([\w-]+)$", text) == order
    assert sorted(order) == sorted(name for name, bug in BUGS.items() if bug.tried)
    assert all({*fix["after"]} <= {*order[:at]} for at, fix in enumerate(tried))
    assert list(declared.bugs) == [fix["bug"] for fix in tried if not fix["is_partial"]]
    assert not declared.changes


@pytest.mark.parametrize(
    ("entry", "said"),
    [("blank-primary:tried", "leaves a part"), ("late-move:tried", 'write "late-move:own"')],
)
def test_a_bug_that_no_tried_fix_closes_cannot_be_declared_as_tried(entry, said):
    with pytest.raises(CommandError, match=said):
        read_fixes([entry], Path())


def test_json_has_every_bug_and_step_without_all(capsys, monkeypatch):
    """`test_released.py` compares the rows of the counterexamples,
    so their searches are left out.
    """
    monkeypatch.setattr(expectations, "search_recorded", lambda _: RecordResults((), ()))
    monkeypatch.setattr(command, "search_with_todays_callers", lambda _: ({}, []))
    monkeypatch.setattr(command, "search_closed_cases", lambda _: [])

    assert run(["findings", "--format", "json"]) == 0
    report = json.loads(capsys.readouterr().out)

    validator("findings").validate(report)
    sizes = [len(each) for each in (report["causes"], report["bugs"], report["plan"])]
    assert sizes == [len(PROTOCOL_BUGS), len(BUGS), len(PLAN)]
    assert report["today"]["findings"].keys() == STATUSES.keys()


@pytest.mark.slow
def test_a_named_bug_shows_its_place_and_its_runs_only_with_all(capsys):
    assert run(["findings", "closed-head"]) == 0
    short = capsys.readouterr().out
    assert run(["findings", "closed-head", "--all"]) == 0

    assert "lib/malachi/broker.ex:2520 at c491c17c" in " ".join(short.split())
    assert "findings F50" not in short
    assert "findings F50" in capsys.readouterr().out


@pytest.mark.slow
def test_the_picture_of_a_bug_has_the_steps_that_are_printed(capsys, tmp_path):
    assert run(["findings", "low-horizon", "--all", "--out", str(tmp_path)]) == 0

    steps = re.findall(r"(?m)^\d+\. .*", capsys.readouterr().out)
    assert len(steps) == 7
    picture = (tmp_path / "low-horizon.svg").read_text("utf-8")
    assert re.findall(r">(\d+\. [^<]*)</text>", picture) == steps
    assert run(["judge", "--kind=case", str(tmp_path)]) == 0


def test_a_bug_that_is_no_protocol_bug_selects_no_counterexample(capsys):
    """The bug gap-before-empty is in Malachi's code and not in its design,
    so it has no counterexample.
    """
    assert run(["findings", "gap-before-empty", "--format", "json"]) == 0
    report = json.loads(capsys.readouterr().out)

    assert ([it["name"] for it in report["bugs"]], report["findings"]) == (["gap-before-empty"], [])


@pytest.mark.long_except(every=15)
@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS.values(), ids=lambda each: each.name)
def test_an_issue_has_the_sections_of_the_template_and_the_whole_report_shows_its_runs(bug, capsys):
    """The issue has a test, or says that it has none. Each `check` of the report must fail."""
    assert run(["findings", bug.name, "--issue"]) == 0
    report = capsys.readouterr().out
    has_test = any(it in report for it in ("```elixir", "conform run", "--here"))
    commands = [f"findings {bug.name} --all"] if bug.protocol_bug else model_commands(bug)

    assert re.findall(r"(?m)^## (.*)", report) == SECTIONS
    assert has_test != ("We have no ExUnit test" in report)
    assert ("/issues/269" in report) == (bug.name == "returning-primary")
    codes = [int(it.startswith("check")) for it in commands]
    assert [run(shlex.split(each)) for each in commands] == codes
    assert "known violation" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("given", "code"),
    [
        ("--issue", 2),
        ("--issue F15", 2),
        ("--issue expired-rang", 2),
        ("--issue expired-range stale-end", 2),
        ("--issue expired-range --format json", 2),
        ("--issue recreated-topic", 5),
        ("--issue F35", 2),
        ("--issue F38", 5),
        ("--plan expired-range", 2),
        ("--plan --issue", 2),
    ],
)
def test_a_report_or_a_plan_that_cannot_be_given_gets_one_line(given, code, capsys, golden):
    """Exit code 2 is wrong usage, and 5 means that there is nothing to report."""
    assert run(["findings", *given.split()]) == code
    printed = capsys.readouterr()

    assert printed.out == ""
    golden("findings", printed.err)


def test_the_page_of_the_site_begins_with_the_table():
    page = known_bugs_page()
    _title, _summary, table, *_ = page.children
    names = [each.astext() for each in table.findall(nodes.reference)]

    assert names == list(OPEN_BUGS)
    assert {*names} <= {each.get("anchor") for each in page.children}
