"""`conform run --protocol today` demands what Malachi has, and exactly the declared fixes."""

import json
import re
import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.bugs.plan import FIX_ORDER
from malachi_model.checker.calls import freedoms
from malachi_model.checker.calls.operations import wrap_operation
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.todays_calls import WRAPPERS_OF_RULE, Today
from malachi_model.checker.conform.frontend.checking.variants import LocalFix
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.scenarios.targeted import (
    SHOWN_BY,
    todays_scenarios,
)
from malachi_model.checker.conform.frontend.stand_ins.serving import todays_adapter
from malachi_model.checker.model.malachi.fixes.declared_fixes import read_fixes
from malachi_model.checker.support.exits import Exit
from malachi_model.reference import local_fixes, reading
from malachi_model.reference.releases import NEWEST, OLDEST
from malachi_model.reference.repair_table import DROPPING, REPAIRS
from malachi_model.reference.today_table import CODE_BUGS
from malachi_model.spec.replies import Refusal

pytestmark = pytest.mark.slow

VISIBLE_BUGS = sorted(SHOWN_BY.keys() & CODE_BUGS.keys())
OF_BUGS = [name for bug in VISIBLE_BUGS for name in SHOWN_BY[bug]]
OUTSIDE_THE_FRONTEND = {
    "empty-before-last",
    "keep-latch",
    "confirm-end",
    "fence-primary",
    "write-back",
    "expected-replicas",
    "numbered-removals",
    "first-source",
    "topic-versions",
    "full-sets",
}
STEP_OF = {change: step for step in FIX_ORDER for change in step.changes}


@pytest.fixture
def conform(tmp_path, monkeypatch, capsys):
    """Test a frontend, or else the reference, and return the exit code and the report."""
    monkeypatch.chdir(tmp_path)

    def play(frontend, *options, only=("today-*",), fixed=(), protocol="today"):
        Path("malachi-conform.toml").write_text(f"protocol = {protocol!r}\nfixed = {[*fixed]}")
        if frontend is not None:
            monkeypatch.setattr(AdapterSpec, "reference_with", lambda *_: frontend)
        selection = [f"--only={pattern}" for pattern in only]
        code = run(["conform", "run", "--reference", "--no-shrink", *selection, *options])
        return code, "".join(capsys.readouterr())

    return play


def malachi(*changes):
    """Today's frontend with some repairs, and without some bugs of its code."""
    names = frozenset(changes)
    return todays_adapter(Today(names.intersection(CODE_BUGS)), names.intersection(REPAIRS))


def changed(frontend, op, rule):
    operation = wrap_operation(frontend.operations[op], (rule,))
    return replace(frontend, operations={**frontend.operations, op: operation})


def test_open_bugs_fail_only_the_documented_protocol(conform):
    code, report = conform(malachi(), "--junit=junit.xml", "--events=events", only=OF_BUGS)

    assert code == Exit.OK
    met = json.loads(Path("events").read_text().splitlines()[-1])["bugs_met"]
    assert met == {bug: len(SHOWN_BY[bug]) for bug in VISIBLE_BUGS}
    assert "stale-head in 1 scenario" in report
    assert re.search(r'"stale-head"[^<]*<skipped', Path("junit.xml").read_text())
    assert run(["conform", "diff", "events", "events"]) == Exit.OK
    assert re.search(r"PASS.*Malachi v0.28.3.*\nLimits: .*routing.*generations", report)
    assert conform(malachi(), "--protocol=documented", only=OF_BUGS)[0] == Exit.BROKEN


@pytest.mark.parametrize("rule_id", WRAPPERS_OF_RULE)
def test_a_lost_rule_fails_by_its_replies_and_is_named(conform, rule_id):
    own = [name for name, scenario in todays_scenarios().items() if rule_id in scenario.rule_ids]
    release = NEWEST if own[0].startswith("today-v030-") else OLDEST
    frontend = todays_adapter(Today(release=release).without(rule_id))
    code, report = conform(frontend, "--level=L1", only=own, protocol=release.version)

    assert code == Exit.BROKEN
    assert {*re.findall(r"((?:TDY|REP)-\d+):", report)} == {rule_id}


@pytest.mark.parametrize("op", ["read", "stream_history", "read_history"])
def test_each_read_stops_at_the_counter_and_asks_every_copy(conform, op):
    documented = changed(malachi(), op, lambda _, *given: getattr(reading, op)(*given))

    for scenario in ("a-store-is-ahead-*", "the-first-copy-fails", "every-copy-is-gone"):
        assert conform(documented, only=[f"today-{scenario}"])[0] == Exit.BROKEN, scenario


@pytest.mark.parametrize(
    "op", ["record_seal", "record_fence", "apply_heal_reply", "drop_stale_active_segments"]
)
def test_each_kind_of_seal_sets_the_mark(conform, op):
    forgetful = todays_adapter(Today().without("TDY-6")).operations[op]
    frontend = replace(malachi(), operations={**malachi().operations, op: forgetful})

    assert conform(frontend, only=["today-*-lowers-the-mark"])[0] == Exit.BROKEN


def test_an_adapter_may_lack_the_serving_path_and_is_told_what_that_leaves_out(conform):
    frontend = malachi()
    del frontend.operations["consume_start"], frontend.operations["stream_segment"]
    streams, cursor = "today-v030-a-stream-*", "today-a-cursor-starts-the-only-segment"

    code, report = conform(frontend, only=[streams, cursor])
    assert code == Exit.OK
    assert re.search(r"1 scenario\).*Not tested.*scenarios with stream_segment \(", report)
    assert re.search(r"\d steps? with consume_start \(", report)
    assert conform(frontend, only=[streams])[0] == Exit.UNDETERMINED


@pytest.mark.parametrize("level", ["L1", "L3"])
def test_failures_of_the_serving_path_reach_the_reports(conform, level):
    frontend = changed(malachi(), "read_consume", lambda _, *given: reading.read_consume(*given))
    start = frontend.operations["consume_start"]
    frontend.operations["consume_start"] = replace(start, run=lambda front, *_: (front, "start"))
    options = (f"--level={level}", "-v", "--out=cases", "--html=html", "--write-known=known")

    code, _ = conform(frontend, *options, only=["today-a-group-resumes", "today-a-seal-ends-*"])

    assert code == Exit.BROKEN
    assert {*re.findall(r"TDY-\d+", Path("known").read_text())} == {"TDY-4", "TDY-13"}


def test_a_run_without_walks_says_so(conform):
    code, report = conform(None, "--runs=0", only=["*-leader-changes"])

    assert code == Exit.OK
    assert "Not tested: all walks, both random and stored" in report


def test_a_partial_test_says_that_it_counts_only_the_standard_scenarios(conform):
    code, report = conform(None, only=["today-a-leader-changes"])

    assert code == Exit.OK
    assert re.search(r"a partial test: 0 of the \d+ standard scenarios", report)


def test_a_freedom_of_the_document_does_not_excuse_a_lost_safeguard(conform):
    frontend = changed(malachi(), "drop_stale_active_segments", freedoms.keep_retired_heads)
    only = ["cache-a-head-of-a-retired-range-is-let-go"]

    assert conform(frontend, only=only, protocol="documented")[0] == Exit.OK
    assert conform(frontend, only=only)[0] == Exit.BROKEN


def test_an_open_bug_permits_no_other_wrong_answer(conform):
    def refuse_and_forget(record_fence, *given):
        after, reply = record_fence(*given)
        return replace(after, heads=type(after.heads)()), reply

    frontend = changed(malachi(), "record_fence", refuse_and_forget)

    assert conform(frontend, only=SHOWN_BY["expired-fence"])[0] == Exit.BROKEN


def test_a_fix_that_only_makes_a_free_choice_passes(conform):
    """A read may pass expired offsets in our way, which has no `gap-before-empty`."""
    assert conform(malachi("gap-before-empty"), only=SHOWN_BY["gap-before-empty"])[0] == Exit.OK


@pytest.mark.long_except("stale-head")
@pytest.mark.parametrize("bug", sorted({*VISIBLE_BUGS} - {"gap-before-empty"}))
def test_a_bug_that_is_gone_fails_until_the_advised_entry_declares_it(conform, bug):
    code, report = conform(malachi(bug), only=SHOWN_BY[bug])

    assert code == Exit.BROKEN
    entries = json.loads(re.search("Next: .*`fixed = (.*)`", report)[1])
    assert read_fixes(entries, Path()).changes == {bug}
    assert conform(malachi(bug), only=SHOWN_BY[bug], fixed=entries)[0] == Exit.OK


def test_an_undeclared_repair_is_named_and_excuses_nothing(conform):
    frontend = malachi("fetch-topic")
    only = ["today-the-log-refuses-split-range"]

    code, report = conform(frontend, only=only)
    assert code == Exit.BROKEN
    entries = json.loads(re.search("Next: .*`fixed = (.*)`", report)[1])
    assert read_fixes(entries, Path(), OLDEST).changes == {"fetch-topic"}
    assert conform(frontend, only=only, fixed=entries)[0] == Exit.OK


@pytest.mark.parametrize("others", [(), ("fetch-topic",)])
def test_a_lost_replay_does_not_pass_for_an_undeclared_repair(conform, others):
    frontend = replace(malachi("no-replay", *others), refreshes=None)

    code, report = conform(frontend, only=SHOWN_BY["no-replay"])

    assert code == Exit.BROKEN
    assert 'stale-replay"' not in report


@pytest.mark.long
@pytest.mark.parametrize("number", [3, len(FIX_ORDER)])
def test_the_plan_is_named_when_it_is_made_but_not_declared(conform, number):
    code, report = conform(malachi(*FIX_ORDER[number - 1].after), "-x")

    assert (code, "declare `fixed = " in report) == (Exit.BROKEN, True)


@pytest.mark.long_except("expired-fence")
@pytest.mark.parametrize("change", STEP_OF)
def test_a_change_of_the_plan_passes_when_made_and_not_when_only_declared(conform, change):
    step = STEP_OF[change]
    only = ["today-*", *OF_BUGS, *(["repair-*"] if step.after & {*REPAIRS} else [])]

    assert conform(malachi(*step.after), only=only, fixed=step.fixed)[0] == Exit.OK
    code, report = conform(malachi(*step.after - {change}), only=only, fixed=step.fixed)
    if change in OUTSIDE_THE_FRONTEND:
        assert code == Exit.OK
        assert change in report.partition("Not tested")[2]
    else:
        assert code == Exit.BROKEN


@pytest.mark.parametrize(
    ("bug", "selection", "change"),
    [
        ("gap-before-empty", "--only=today-an-ancestor-ends-in-a-gap", "gap-before-empty"),
        ("expired-range", "-x", "keep-edge"),
        ("expired-range", "--only=today-an-expired-id-is-registered", "keep-edge"),
    ],
)
def test_a_fix_on_which_the_run_failed_is_not_called_untested(conform, bug, selection, change):
    code, report = conform(malachi("fetch-topic"), selection, "--runs=0", only=(), fixed=[bug])

    untested = report.partition("\nNot checked: ")[2].partition("\nNext: ")[0]
    assert code == Exit.BROKEN
    assert untested.count("generations of groups") == 1
    assert change not in untested
    assert ("fetch-topic" in untested) == (bug == "expired-range")


@pytest.mark.long
@pytest.mark.parametrize("level", ["L1", "L3"])
def test_the_callers_may_name_the_old_replicas(conform, level):
    frontend = replace(malachi("fetch-topic"), repairs=("fetch-topic", "expected-replicas"))
    only = ["today-*move*", "walk-heal-0"]

    assert conform(frontend, f"--level={level}", only=only, fixed=["late-move"])[0] == Exit.OK


@pytest.mark.long
@pytest.mark.parametrize("bug", ["refused-command", "late-message", "split-ids", "mute-ancestor"])
def test_a_small_fix_passes_when_made_and_not_when_only_declared(conform, bug):
    only = ["core-a-re*", "roll-*", "reshape-*", "today-*", *OF_BUGS]

    assert conform(None, only=only, fixed=[f"{bug}:A"])[0] == Exit.OK
    assert conform(malachi(), only=only, fixed=[f"{bug}:A"])[0] == Exit.BROKEN


def test_a_frontend_that_only_stops_replaying_fails(conform):
    half = replace(malachi("fetch-topic", "no-replay"), refreshes=None)

    code, report = conform(half, only=SHOWN_BY["no-replay"][:1], fixed=["stale-replay"])
    assert code == Exit.BROKEN
    assert "REP-2" in report
    _, report = conform(half, only=["repair-*"], fixed=["stale-replay"], protocol="documented")
    assert "Not tested: no-replay" in report


def test_a_command_that_leaves_the_view_unchanged_keeps_its_topic_too(conform):
    half = replace(malachi("fetch-topic", "no-replay"), refreshes=None)
    unjournaled = malachi("fetch-topic").operations["bind_topic_policy"]
    half.operations["bind_topic_policy"] = unjournaled

    assert conform(half, only=["today-*-undoes-*"], fixed=["stale-replay"])[0] == Exit.BROKEN


def test_successful_commands_may_be_journaled_in_their_order(conform):
    def in_order(heal, front, commands, tell):
        after, reply = heal(front, commands, tell)
        assert after.journal == commands[::-1]
        return replace(after, journal=commands), reply

    frontend = changed(malachi("fetch-topic", "no-replay"), "apply_heal", in_order)

    assert conform(frontend, only=["today-a-heal-repeats-*"], fixed=["stale-replay"])[0] == Exit.OK


def test_a_late_acknowledgement_may_not_lower_the_mark(conform):
    def set_mark(adopt, front, range_id, segment_id, last):
        after = adopt(front, range_id, segment_id, last)
        return replace(after, durable=after.durable.set(range_id, last + 1))

    frontend = changed(malachi(), "adopt_offsets", set_mark)

    assert conform(frontend, only=["today-*-reordered"])[0] == Exit.BROKEN


@pytest.mark.parametrize(
    ("scenario", "end_of"),
    [
        ("is-behind-the-primary", lambda front, args: front.offsets[args["range"]]),
        ("is-behind-a-plan", lambda front, args: front.offsets[args["range"]]),
        ("is-ahead-of-the-counter", lambda _, args: args["end_offset"]),
        ("answers-late", lambda _, args: args["end_offset"]),
        ("answers-before-the-primary", lambda _, args: args["end_offset"]),
        ("answers-at-last", lambda *_: 0),
    ],
)
def test_a_wrong_mark_after_a_majoritys_answer_fails(conform, scenario, end_of):
    frontend = malachi()
    right = frontend.operations["seed_durable"]

    def set_mark(front, args, effects):
        durable = front.durable.set(args["range"], end_of(front, args))
        return replace(front, durable=durable), right.run(front, args, effects)[1]

    frontend.operations["seed_durable"] = replace(right, run=set_mark)

    assert conform(frontend, "--level=L1", only=[f"today-a-majority-{scenario}"])[0] == Exit.BROKEN


def test_an_adapter_without_the_calls_of_the_mark_passes_and_is_told_so(conform):
    frontend = malachi()
    for op in ("seed_counter", "seed_durable", "has_mark"):
        del frontend.operations[op]

    code, report = conform(frontend, only=["today-a-majority-*", "today-*-mark-*"])

    assert code == Exit.OK
    assert "scenarios with seed_counter, seed_durable (not in this adapter)" in report


def test_an_expired_id_may_not_return_after_keep_edge(conform):
    only = ["today-an-expired-id-is-registered"]

    assert conform(None, only=only, fixed=["expired-range"])[0] == Exit.OK
    assert conform(malachi("fetch-topic"), only=only, fixed=["expired-range"])[0] == Exit.BROKEN


@pytest.mark.long_except("merge_ranges")
@pytest.mark.parametrize("op", [op for op in DROPPING if op != "create_topic"])
def test_each_refused_call_keeps_what_it_has_fetched(conform, op):
    frontend = malachi("fetch-topic")
    frontend.operations[op] = malachi().operations[op]

    assert conform(frontend, only=["today-the-log-*"], fixed=["refused-command"])[0] == Exit.BROKEN


def test_a_fetch_that_a_failing_call_drops_fails(conform):
    frontend = replace(malachi(), repairs=("fetch-topic",))
    only = ["core-a-first-batch-that-fails"]

    assert conform(malachi("fetch-topic"), only=only, fixed=["refused-command"])[0] == Exit.OK
    assert conform(frontend, only=only, fixed=["refused-command"])[0] == Exit.BROKEN


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["today", "documented"])
def test_a_failed_plan_may_undo_the_small_fix_of_the_counter(conform, protocol):
    undone = []

    def plan(original, front, *given):
        after, reply = local_fixes.open_at_sealed_end(original, front, *given)
        if not isinstance(reply, Refusal):
            return after, reply
        undone.append(after != front)
        return front, reply

    rules = {"produce": local_fixes.open_at_sealed_end, "produce_plan": plan}
    fixes = (LocalFix("counter-off-edge", rules, is_demanded=True),)
    frontend = AdapterSpec(protocol=protocol).reference_with((), fixes)
    only = ["walk-selected-9", "walk-selected-1[0-4]"]

    code, _ = conform(frontend, only=only, fixed=["counter-off-edge:A"], protocol=protocol)
    assert code == Exit.OK
    assert any(undone)


def test_a_fixed_bug_is_not_called_open(conform):
    code, report = conform(None, "-v", only=["today-a-leader-changes"], fixed=["stale-end"])

    called_open = [line for line in report.splitlines() if re.search("open( bugs|:)", line)]
    assert code == Exit.OK
    assert any("expired-range" in line for line in called_open)
    assert not any("stale-end" in line for line in called_open)


def test_the_printed_command_repeats_the_protocol(conform):
    frontend = todays_adapter(Today().without("TDY-9"))
    _, report = conform(frontend, "--protocol=today", only=["today-*-head"], protocol="documented")

    command = re.search("See it again: malachi-model (.*)", report)[1]
    assert run(shlex.split(command)) == Exit.BROKEN


@pytest.mark.long
def test_workers_follow_the_protocol_and_the_fixes(conform):
    assert conform(None, "-j2", fixed=FIX_ORDER[2].fixed)[0] == Exit.OK


def test_an_unknown_protocol_is_refused(conform):
    code, report = conform(None, protocol="tomorrow")

    assert code == Exit.USAGE
    assert "has to be one of documented, today" in report


def test_an_own_fix_excuses_no_call_by_itself(conform):
    """Malachi kept `migrating` out of its view before v0.30.0. That takes `--accept`."""
    frontend = replace(malachi(), brings=todays_adapter(Today(release=NEWEST)).brings)
    asked = {"only": ["today-a-move-is-refused"], "protocol": "v0.28.3"}

    assert conform(frontend, **asked, fixed=["refused-command:own"])[0] == Exit.BROKEN
