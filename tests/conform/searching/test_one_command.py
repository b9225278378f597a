"""`conform run` compares the calls and then searches, and harm judges a fix in the user's way."""

import json
import re
import shlex
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.selection import ConformSettings
from malachi_model.checker.conform.searching import bug_budgets, selection
from malachi_model.checker.conform.searching.search import AdapterSearch, Budget, configured
from malachi_model.checker.conform.stages import search as second_half
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.machine.scopes.machine_scopes import machine_scope
from malachi_model.checker.model.malachi.fixes.declared_fixes import read_fixes
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import Failed, Passed
from malachi_model.reference.releases import NEWEST
from tests.support.adapters import searched_frontends

pytestmark = pytest.mark.slow

SMALL = "machine:produce=1,roll=1,frontends=1"
TODAY = {"protocol": "today", "runs": 0}


@pytest.fixture(autouse=True)
def _small(tmp_path, monkeypatch):
    """The default budgets are one small one."""

    def defaults(protocol, *_):
        scope = machine_scope(SMALL + ",callers=today" * (protocol == "today"), "it is small")
        yield Budget(scope, "the reference's harms", is_default=True)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(selection, "_defaults", defaults)
    monkeypatch.setattr(second_half, "AFTER_A_DIFFERENCE", ())


@pytest.fixture
def conformed(capsys, monkeypatch):
    """Run `conform run` as if some scenarios were all that we ship."""
    available = ConformSettings.available_scenarios

    def call(quirks, *options, scenarios=("core-a-topic",), **settings):
        def few(asked):
            return [it for it in available(asked) if it.id.startswith(scenarios)]

        monkeypatch.setattr(ConformSettings, "available_scenarios", few)
        configure(*quirks, **{"runs": 0, **settings})
        code = run(["conform", "run", "--no-shrink", *options])
        return code, "".join(capsys.readouterr())

    return call


def configure(*quirks, **settings):
    program = (sys.executable, searched_frontends.__file__, *quirks)
    settings = {"program": program, "start_ms": 120_000, "turn_ms": 60_000, **settings}
    lines = (f"{key} = {json.dumps(it)}\n" for key, it in settings.items())
    Path("malachi-conform.toml").write_text("".join(lines))


@pytest.mark.parametrize(
    ("quirks", "options", "expected", "words"),
    [
        ((), (), Exit.OK, "the search finds no new harm"),
        (("harmful",), ("--no-search",), Exit.OK, "the search (left out by --no-search)"),
        (("harmful",), ("--only", "core-*"), Exit.OK, "the search (this run selects scenarios)"),
        (("harmful", "no-digest"), (), Exit.OK, "the search (the adapter sends no digest)"),
    ],
)
def test_the_search_runs_or_is_listed_as_not_tested(conformed, quirks, options, expected, words):
    code, said = conformed(quirks, *options)

    assert (code, words in said) == (expected, True), said


@pytest.mark.parametrize(
    ("differs", "fixed", "is_whole"),
    [(False, [], False), (True, [], True), (False, ["stale-head:own"], True)],
)
def test_only_a_frontend_that_makes_our_calls_is_spared_the_large_budgets(
    monkeypatch, differs, fixed, is_whole
):
    monkeypatch.undo()
    adapter = AdapterSpec(
        ("adapter",), protocol="today", release=NEWEST, fixed=read_fixes(fixed, Path())
    )
    asked = SimpleNamespace(adapter=adapter, limits=Limits(), repairs=())

    chosen = second_half.selection_for(asked, SimpleNamespace(differs=differs))

    has_large = "machine-roll:callers=today" in [it.scope.name for it in chosen.budgets]
    assert (has_large, not chosen.untested) == (is_whole, is_whole)


@pytest.mark.parametrize("heading", ["See it again", "Play only this run"])
def test_a_harm_comes_with_a_command_that_repeats_only_its_budget(conformed, capsys, heading):
    _, said = conformed(["harmful"], "--out", "runs")
    (words,) = map(shlex.split, re.findall(f"{heading}: malachi-model (.*)", said))

    assert "machine" not in words
    assert run(words) == Exit.BROKEN
    assert "broken: acknowledged_is_durable" in capsys.readouterr().out


def test_a_difference_comes_with_its_harm_in_each_report(conformed):
    files = {"--junit": "a.xml", "--markdown": "a.md", "--html": "a.html", "--sarif": "a.json"}
    reports = (word for pair in files.items() for word in pair)

    code, said = conformed(["harmful"], *reports, scenarios=("roll-an-answer-is-recorded",))

    assert (code, "1 failure" in said) == (Exit.BROKEN, True), said
    for text in (said, *(Path(name).read_text("utf-8") for name in files.values())):
        assert "broken: acknowledged_is_durable" in text
        assert "differs from the reference is record_fence" in text


KNOWN = Path("malachi-known.toml")
CHANGED = {"scenarios": ("roll-an-answer-is-recorded",), **TODAY}


def test_a_change_fails_without_a_claim_of_harm_until_it_is_accepted(conformed):
    code, said = conformed(["today", "late"], **CHANGED)
    assert (code, "FAIL (changed)" in said, "--accept" in said) == (Exit.BROKEN, True, True), said

    code, said = conformed(["today", "late"], "--accept", **CHANGED)
    assert (code, "calls: 1 changed\n" in said) == (Exit.OK, True), said
    assert KNOWN.read_text("utf-8").count("[[accepted]]") == 1

    code, said = conformed(["today", "late"], "-j2", **CHANGED)
    assert code == Exit.OK, said
    assert "apart from 1 accepted change, and the search finds no new harm" in said

    code, said = conformed(["today", "late", "harmful"], **CHANGED)
    assert (code, "FAIL (harm)" in said) == (Exit.BROKEN, True), said


@pytest.mark.parametrize(
    ("quirks", "options", "expected"),
    [
        (["harmful"], (), Exit.BROKEN),
        (["crash"], (), Exit.BROKEN),
        (["harmful", "no-digest"], (), Exit.UNDETERMINED),
        (["harmful"], ("--no-search",), Exit.USAGE),
        (["harmful"], ("--only", "roll-*"), Exit.USAGE),
    ],
)
def test_nothing_is_accepted_without_a_finished_search_that_finds_no_harm(
    conformed, quirks, options, expected
):
    code, said = conformed(quirks, "--accept", *options, scenarios=("roll-an-answer-is-recorded",))

    assert (code, KNOWN.exists()) == (expected, False), said


def test_changes_against_another_release_do_not_apply_and_known_failures_keep_the_others(conformed):
    conformed(["today", "late"], "--accept", **CHANGED)
    newer = ["today", "late", NEWEST.version]

    code, said = conformed(newer, "--no-search", "--write-known", str(KNOWN), **CHANGED)

    assert (code, "accepted against v0.28.3 at L3 do not apply" in said) == (Exit.BROKEN, True)
    assert "--accept" in said.splitlines()[-1], "also without a search"
    assert re.findall(r"^\[\[(\w+)", KNOWN.read_text("utf-8"), re.MULTILINE) == [
        "known",
        "accepted",
    ]


def test_a_further_fix_needs_the_changes_accepted_again_which_keeps_their_reasons():
    KNOWN.write_text(
        '[[accepted]]\nagainst = "v0.30.0 at L3"\nreason = "why"\nsymptoms = []\nscenarios = {}\n'
    )
    adapter = AdapterSpec(protocol="today", fixed=read_fixes(["stale-head:own"], Path()))

    plain, accepting = (
        ConformSettings(adapter=adapter, rerun=None, accept=accept).acceptance("L3")[0]
        for accept in (False, True)
    )

    assert (plain.against, plain.entries) == ("v0.30.0+stale-head at L3", ())
    assert [entry.reason for entry in accepting.entries] == ["why"]


def test_a_known_failure_does_not_excuse_its_harm(conformed):
    scenarios = ("roll-an-answer-is-recorded", "core-a-topic-needs")
    conformed(["harmful"], "--no-search", "--write-known", str(KNOWN), scenarios=scenarios)

    assert conformed(["harmful"], "--no-search", scenarios=scenarios)[0] == Exit.OK
    assert "FAIL (harm)" in conformed(["harmful"], scenarios=scenarios)[1]


def test_a_checkout_that_is_held_to_another_release_is_told_its_own(conformed):
    settings = {**TODAY, "protocol": "v0.28.3", "scenarios": ("today-the-log-refuses",)}

    _, said = conformed(["today", NEWEST.version], "--no-search", **settings)

    assert f"`--protocol {NEWEST.version}`" in said.splitlines()[-1], said


@pytest.mark.parametrize(("release", "gone"), [("v0.28.3", ()), ("v0.30.0", ("short-set",))])
def test_harm_that_has_gone_is_a_possible_fix(release, gone):
    configure("today", release, protocol="v0.28.3")
    name = "machine:produce=1,pause=2,notice=1,brokers=3,frontends=1,callers=v0.28.3"
    scope = machine_scope(name, "it shows short-set")

    with AdapterSearch(configured(None)) as engine:
        result = engine.search(Budget(scope, "the reference's harms", seeks_fixes=True))

    assert (type(result.item), result.gone) == (Passed, gone)


def test_a_default_budget_with_streams_is_left_out_of_the_documented_protocol():
    configure()
    scope = machine_scope("machine:write=1,connect=1,frontends=1", "it opens a stream")

    with AdapterSearch(configured(None)) as engine:
        item = engine.search(Budget(scope, is_default=True)).item

    assert (item.is_optional, "opens a stream" in item.reason) == (True, True)


OF_THE_BUG = ("today-a-fenced-segment-expires", "roll-an-answer-is-recorded")


@pytest.mark.parametrize(
    ("quirks", "options", "expected", "words"),
    [
        (["today", "own-fence"], (), Exit.BROKEN, "FAIL (changed)"),
        (["today", "own-fence"], ("--accept",), Exit.OK, "in your own way"),
        (["today"], (), Exit.BROKEN, "so expired-fence is not fixed"),
        (["today"], ("--accept",), Exit.BROKEN, "Nothing was accepted"),
    ],
)
def test_an_own_fix_is_accepted_like_any_change_once_its_harm_is_gone(
    conformed, monkeypatch, quirks, options, expected, words
):
    monkeypatch.setattr(bug_budgets, "RAISED", 1)
    settings = {**TODAY, "fixed": ["expired-fence:own"]}

    code, said = conformed(quirks, *options, scenarios=OF_THE_BUG, **settings)

    assert (code, words in said) == (expected, True), said


def test_only_the_search_judges_an_own_fix(conformed):
    code, said = conformed(["today"], "--no-search", **TODAY, fixed=["expired-fence:own"])

    assert (code, "only the search can judge" in said) == (Exit.UNDETERMINED, True), said


def test_harm_leads_the_verdict_on_an_own_fix_and_no_budget_is_praised(conformed):
    settings = {**TODAY, "fixed": ["expired-fence:own"]}

    _, said = conformed(["today", "harmful"], scenarios=OF_THE_BUG, **settings)

    assert re.search(r"FAIL \(harm\).*so expired-fence is not fixed.*Also failed: ", said)
    assert "no new harm" not in said


def test_a_variation_that_is_cut_off_is_named_and_not_counted(conformed, monkeypatch):
    monkeypatch.setattr(bug_budgets, "RAISED", 1)
    monkeypatch.setattr(bug_budgets, "MOST_STATES", 10)
    settings = {**TODAY, "fixed": ["expired-fence:own"]}

    code, said = conformed(["today", "own-fence"], "--accept", scenarios=OF_THE_BUG, **settings)

    assert (code, "no new harm in 3 budgets" in said) == (Exit.OK, True), said
    assert said.count("(for the fix of expired-fence): cut off") == 2
    assert "Limits: The search was cut off in 2 budgets" in said


def test_no_entry_of_ours_is_advised_for_an_own_fix():
    fixed = read_fixes(["unread-vnode:own"], Path())

    assert fixed.without_own_ways(["unread-vnode", "unread-vnode:A", "stale-end"]) == ["stale-end"]


def test_a_bare_name_still_demands_our_fix_and_no_list_of_failures_is_advised(conformed):
    settings = {**TODAY, "fixed": ["expired-fence"]}

    code, said = conformed(["today", "own-fence"], "--no-search", scenarios=OF_THE_BUG, **settings)

    assert (code, ":own" in said, "--write-known" in said) == (Exit.BROKEN, True, False), said


def test_an_own_fix_claims_one_bug_and_ours_stands_in_only_for_a_later_step():
    alone = read_fixes(["mute-ancestor:own"], Path())
    first = read_fixes(["gap-before-empty:own", "empty-before-last", "expired-fence:own"], Path())

    assert (alone.bugs, alone.changes, bool(alone.without_frontend)) == (
        ("mute-ancestor",),
        frozenset(),
        False,
    )
    assert first.without_frontend.changes == {"gap-before-empty", "empty-before-last"}


def test_check_and_findings_respect_an_own_fix(capsys):
    configure("today", protocol="today", fixed=["mute-ancestor:own"])

    assert run(["check", f"{SMALL},callers=today", "--jobs", "1"]) == Exit.OK
    assert "Not tested: mute-ancestor:own (`conform run` tests it)" in capsys.readouterr().out
    assert run(["findings"]) == Exit.OK
    assert "Fixed: mute-ancestor, in your own way." in capsys.readouterr().out


def test_a_fix_that_no_budget_shows_is_undecided(capsys):
    configure("today", protocol="today", fixed=["stale-ring:own"])

    assert run(["check", "machine", "--adapter", "--jobs", "1"]) == Exit.UNDETERMINED
    assert "the fix of stale-ring: no budget" in capsys.readouterr().out


def plain_search(model, most_states):
    return search(model, max_states=most_states, options=Options(workers=1))


@pytest.mark.long_except("refusal-horizon")
@pytest.mark.parametrize(
    "bug",
    [
        *("stale-head", "expired-fence", "refused-cursor", "gap-before-empty"),
        *("refusal-horizon", "mute-ancestor", "counter-off-edge", "unread-vnode"),
    ],
)
def test_each_bug_of_the_broker_has_a_budget_that_needs_no_repair_of_a_frontend(bug):
    scope = bug_budgets.budgets_of(bug, selection.DEMANDED_TODAY - selection.OF_TODAY)[0]
    ours = bug_budgets.with_fixes(scope, read_fixes([f"{bug}:own"], Path()).ours)

    assert bug_budgets.shows_the_bug(scope, scope.machine, ours.machine, plain_search)
    assert not bug_budgets.shows_the_bug(scope, scope.machine, scope.machine, plain_search)


def test_the_variations_raise_each_number_and_vary_splits_primaries_and_keys():
    first, *others = (it.machine for it in bug_budgets.budgets_of("mute-ancestor"))
    numbers = [{**it.budget, **it.constants} for it in others]

    for word in (*first.budget, "frontends", "reshape", "keys"):
        assert any(it.get(word) == 3 for it in numbers), word
    assert any(it.get("primaries") == 2 for it in numbers)


def test_a_variation_passes_although_no_run_uses_up_its_raised_number():
    scope = machine_scope("machine:write=1,close=3,frontends=1,callers=today", "it has one segment")

    item = bug_budgets.item_of_variation(scope, plain_search(scope.build(), None))

    assert isinstance(item, Passed), item


PARTIAL = """
from dataclasses import replace

def record_fence(original, front, roll, *rest):
    after, reply = original(front, roll, *rest)
    if type(reply).__name__ == "NoSuchSegment" and roll.start_offset < MOST:
        return replace(after, rolling=after.rolling.delete(roll.range_id)), reply
    return after, reply
"""


UNPROVEN = """
from dataclasses import replace

def forget_sealed(original, front, range_id, *rest):
    after = original(front, range_id, *rest)
    return after if front.durable.get(range_id) else replace(after, durable=front.durable)
"""


@pytest.mark.parametrize(("most", "kind"), [(99, Passed), (0, Failed)])
def test_a_fix_in_python_has_to_prevent_what_ours_does(most, kind):
    Path("mine.py").write_text(PARTIAL.replace("MOST", str(most)))
    fixed = read_fixes(["expired-fence:mine.py"], Path())
    scope = bug_budgets.budgets_of("expired-fence")[0]

    item, *_ = bug_budgets.try_file(scope, fixed, plain_search, is_variation=False)

    assert isinstance(item, kind)


def test_a_fix_for_an_empty_log_alone_fails_after_a_write():
    Path("mine.py").write_text(UNPROVEN)
    fixed = read_fixes(["refusal-horizon:mine.py"], Path())
    scopes = bug_budgets.budgets_of("refusal-horizon", ["fetch-topic"])[:2]

    own, written = (
        bug_budgets.try_file(it, fixed, plain_search, is_variation=it is not scopes[0])[0]
        for it in scopes
    )

    assert isinstance(own, Passed), own
    assert (type(written), "written=1" in written.name) == (Failed, True)


def test_the_results_do_not_depend_on_the_number_of_jobs(capsys):
    configure()
    command = ["check", SMALL, "machine:write=2", "--adapter", "--format", "json", "--jobs"]

    reports = [(run([*command, jobs]), capsys.readouterr().out) for jobs in "12"]

    assert reports[0] == reports[1]
    assert reports[0][0] == Exit.OK


def test_a_budget_needs_only_the_calls_that_it_cannot_do_without(capsys):
    configure("old")

    assert run(["check", "machine:write=1,frontends=1", "--adapter"]) == Exit.OK
    assert "split_succeeds (the adapter lacks its calls)" in capsys.readouterr().out
    assert run(["check", "machine:write=1", "--adapter"]) == Exit.BROKEN
    assert "does without calls that the adapter lacks" in capsys.readouterr().out
    assert run(["check", "machine:produce=1", "--adapter"]) == Exit.UNDETERMINED
