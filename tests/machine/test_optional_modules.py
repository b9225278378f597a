"""The optional modules: when they take part, what their invariants catch, and the known bugs."""

import ast
import re
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.bugs.bug_files import last_release_with
from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.commands.main import run
from malachi_model.checker.findings.budgets import budget_showing
from malachi_model.checker.machine.additions.optional_modules import (
    built_in_invariants,
    optional_modules,
)
from malachi_model.checker.machine.scopes.machine_scopes import model_of, rules_of
from malachi_model.checker.machine.steps.moves import start_in
from malachi_model.checker.model.scopes.scopes import MACHINE_SCOPES, scope_named
from malachi_model.checker.rules.rules import with_changes
from malachi_model.checker.scope_files.scopes_file import listed_entries
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.machine import actions, invariants, optional
from malachi_model.reference.machine.optional import groups
from malachi_model.reference.machine.optional.requests import close, write
from malachi_model.reference.vnodes import merged
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Failed
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture
from tests.support.machine.comparing import searched

pytestmark = pytest.mark.slow

SHOWN = {
    entry["shows"]["bug"]: name
    for name, entry in reversed(listed_entries().items())
    if "shows" in entry and "callers=" in name
    if scope_named(name).machine.release == last_release_with(entry["shows"]["bug"])
}
"""Each bug's first budget in the last release that has it."""
GAPS = "machine:write=3,close=1,drop=1,audit=1,frontends=1,batch=2"
GROUP = "machine:write=1,commit=2,bind=1,refresh=1,lose_command=1,look_up=1,frontends=1"


def backwards(original, *given):
    history = original(*given)
    return replace(history, records=history.records[::-1])


def ahead(original, *given):
    return Map({key: it._replace(offset=it.offset + 1) for key, it in original(*given).items()})


def a_day_early(original, metadata, policy, now):
    return original(metadata, policy, now + 1)


def without_size(original, front, roll, end, _size, *rest):
    return original(front, roll, end, 0, *rest)


def only_growing(original, front, view, *rest):
    is_smaller = len(merged(view).topics) < len(merged(front.view).topics)
    return front if is_smaller else original(front, view, *rest)


CATCHES = {
    "pages_keep_their_size": "machine-keys:defects=D55",
    "reads_fail_only_for_a_cause": (GAPS, {"read_history": lambda *_: Failed("busy")}),
    "nothing_is_read_twice": "machine-keys:defects=D53",
    "ranges_keep_to_their_keys": "machine-keys:defects=D68",
    "reads_keep_the_order": (GAPS, {"read_history": backwards}),
    "skips_are_true": f"{GAPS},defects=D53",
    "horizon_is_on_a_majority": "machine:produce=1,audit=1",
    "reads_return_every_record": f"{GAPS},defects=page_leads_back",
    "expiry_is_reported": "machine-lineage-repaired:defects=D117",
    "horizon_catches_up": "machine:produce=1,audit=1,restart=1,callers=today",
    "segments_are_healed": SHOWN["first-source"],
    "no_produce_is_held_too_long": "machine-clock:defects=D139",
    "topic_stays_known": SHOWN["unread-vnode"],
    "confirmed_settings_stay": f"{GROUP},defects=D114",
    "shown_settings_are_stored": f"{GROUP},defects=D112",
    "a_refresh_brings_the_settings": f"{GROUP},defects=D35",
    "writes_fail_only_for_a_cause": "machine-lineage-repaired:defects=D78",
    "retries_leave_a_sealed_segment": SHOWN["closed-head"],
    "awaited_fences_are_shown": ("machine-clock", {"range_awaiting_fence": lambda *_: None}),
    "group_catches_up": ("machine-rejoin", {"committed_offsets": ahead}),
    "nothing_expires_early": ("machine-retention", {"retention_expired": a_day_early}),
    "retention_keeps_to_its_limits": ("machine-retention", {"record_seal": without_size}),
    "views_have_the_topics": ("machine-topics", {"put_cache": only_growing}),
    "segments_are_spread": ("machine-racks", {"set_broker_attributes": lambda _, front, __: front}),
    "crowded_segments_are_counted": ("machine-racks", {"domain_violations": lambda *_: Map()}),
}
"""For each optional invariant, a budget that violates it, perhaps only with some rules."""


@pytest.mark.parametrize(
    "name", [name for name, it in built_in_invariants().items() if "optional" in it.__module__]
)
def test_each_optional_invariant_can_fail(name):
    budget, rules = (CATCHES[name], {}) if isinstance(CATCHES[name], str) else CATCHES[name]
    settings = scope_named(budget).machine
    model = model_of(budget, settings, with_changes(rules_of(settings), rules))

    assert searched(judged_by(model, {name})).broken == {name}


def test_a_cached_segment_refuses_one_write_although_the_view_is_current():
    """This is a stated limit of the repairs. A batch with two keys is not retried at once."""
    scope = scope_named("machine-repaired:write=5,close=1,bind=1,batch=2,keys=2")
    state = invariants.run(start_in(scope.build()), ("f2", "f1"), write, b"0")
    state = invariants.run(state, ("f1",), close)
    state = invariants.run(state, ("f1",), write, b"0")
    state = invariants.run(state, ("f2",), groups.bind, *groups.SPONTANEOUS[groups.bind][0])
    assert state.rules.metadata(state.frontends["f2"]) == state.metadata

    refused = invariants.run(state, ("f2",), write, b"0")
    retried = invariants.run(refused, ("f2",), write, b"0")

    assert refused.acknowledged == state.acknowledged < retried.acknowledged
    assert not retried.needless


def test_the_machine_imports_no_optional_module():
    for path in Path(actions.__file__).parent.glob("*.py"):
        imports = [
            it
            for it in ast.walk(ast.parse(path.read_text("utf-8")))
            if isinstance(it, ast.ImportFrom)
        ]
        assert not [it for it in imports if "optional" in ast.unparse(it)], path.name


def test_a_budget_has_only_the_modules_that_it_names():
    assert "paused" not in scope_named("machine:produce=1,tick=1").build().initial
    assert "paused" in scope_named("machine:produce=1,wipe=1").build().initial


@pytest.mark.parametrize(
    ("module", "budget"), [("brokers", "pause=1"), ("commands", "delay_command=1")]
)
def test_a_module_works_as_a_file_of_a_user(check, module, budget):
    text = (Path(optional.__file__).parent / f"{module}.py").read_text("utf-8")
    (listed,) = [it for it in optional_modules() if it.name == module]
    others = "".join(f",{it}=0" for it in listed.actions if it not in budget)
    name = f"machine-repaired:produce=1,{budget}{others},anywhere=1"  # as a file would make it

    _, own, _ = check(f"{name} --with mine.py", mine_py=text)
    _, ours, _ = check(name)

    assert re.search(r"holds, \S+ states", own)[0] == re.search(r"holds, \S+ states", ours)[0]


def test_a_file_may_replace_an_optional_action(check):
    text = "def resume(original, state, *brokers):\n    original(state, *brokers)\n"
    text += (
        "    for segment_id in state.disks:\n        state.store(segment_id, brokers[0], None)\n"
    )

    code, out, _ = check("machine-repaired:write=1,pause=2,resume=2 --with blank.py", blank_py=text)

    assert code == Exit.BROKEN
    assert "resume(" in out


def test_a_users_own_action_comes_before_an_optional_one_of_that_name(check):
    text = "def pause(state):\n    state.produced += 1\n\nSPONTANEOUS = {pause: [()]}\n"

    code, out, _ = check("machine:produce=1,pause=2 --with mine.py", mine_py=text)
    refused, _, error = check("machine:produce=1,wipe=1 --with mine.py")

    assert code == Exit.OK, out
    assert refused == Exit.USAGE
    assert "wipe needs brokers.py, which has a pause: rename yours" in error


def test_an_optional_invariant_is_refused_in_a_budget_that_would_not_check_it(check):
    code, _, error = check("machine:produce=1 --invariant skips_are_true")

    assert code == Exit.USAGE
    assert "needs a budget with audit=1" in error


def test_the_machine_shows_most_known_bugs():
    outside = {
        "stale-ring",
        "lasting-partition",
        "lagging-follower",
        "late-release",
        "damaged-head",
        *("unheard-ring", "boot-ring", "reshard-crash"),
        *("unheard-split", "unprobed-range", "scrubbed-copy", "dropped-replica", "failed-spare"),
    }

    assert {*BUGS} - {*SHOWN} == {"stale-head", "refused-cursor", "expired-fence", *outside}


@pytest.mark.long_except("blank-primary", "low-horizon", "mute-ancestor", "thin-tail")
@pytest.mark.parametrize("bug", sorted(SHOWN))
def test_the_budget_of_a_bug_shows_it_and_the_report_names_it_by_its_fix(check, bug):
    code, out, _ = check(SHOWN[bug])

    named = re.search(r"triggers the known bug ([^.]+)\.", " ".join(out.split()))
    assert code == Exit.BROKEN
    assert f"broken: {listed_entries()[SHOWN[bug]]['shows']['invariant']}" in out
    assert named is None if bug == "blank-primary" else bug in named[1].split(" or ")


def test_findings_gives_the_budget_of_a_bug_and_its_run(capsys):
    run(["findings", "late-binding", "--all"])
    shown = capsys.readouterr().out.partition(f"malachi-model check {SHOWN['late-binding']}\n")[2]

    assert re.match(r"( +\d\. .*\n){4} +Harm: .*policy", shown)


def test_a_bugs_budget_is_the_listed_one_with_its_actions_named():
    for bug, name in SHOWN.items():
        spelled, listed = (scope_named(it).machine for it in (budget_showing(bug), name))

        assert budget_showing(bug).startswith("machine:")
        assert (spelled.budget, spelled.constants) == (listed.budget, listed.constants)
    assert budget_showing("stale-ring") is None


@pytest.mark.slow
def test_explain_leads_from_a_bug_to_its_budget_and_names_no_id(capsys):
    run(["explain", "expired-range"])
    printed = capsys.readouterr().out

    assert "check machine:produce=1,roll=1,expire=1,callers=today" in printed
    assert not re.search(r"\bF\d+\b", printed)


def test_a_default_budget_leaves_out_only_invariants_that_it_would_violate():
    for scope in (it for it in MACHINE_SCOPES if it.machine.unchecked):
        whole = model_of(scope.name, replace(scope.machine, unchecked=()))
        for name in scope.machine.unchecked:
            assert searched(judged_by(whole, {name})).broken == {name}
