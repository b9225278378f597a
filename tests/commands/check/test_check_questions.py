"""`check` takes a user's questions, saved budgets and declared fixes to the machine."""

import json
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes import past_known_bugs
from malachi_model.checker.model.scopes import budget_trial
from malachi_model.checker.support.exits import Exit
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture
from tests.support.harness.installs import PLAIN, environment, run_there
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow

ONE = "machine:produce=1"
FEW = "def few(state):\n    return state.produced < 2\n"


def test_no_cached_verdict_outlives_an_invariant_or_what_it_reads(check):
    source = "N = int(__import__('pathlib').Path('n.txt').read_text())\n" + FEW.replace("2", "N")

    assert check("machine-stop")[0] == Exit.OK
    assert check("machine-stop --invariant a.py", a_py=source, n_txt="2")[0] == Exit.OK
    code, printed, _ = check("machine-stop --invariant a.py --out cases", n_txt="1")

    assert code == Exit.BROKEN
    assert "See it again: malachi-model check machine-stop --invariant a.py" in printed
    assert run(["judge", *map(str, Path("cases").glob("*.toml"))]) == Exit.OK
    assert check("machine-stop")[0] == Exit.OK


@pytest.mark.long
def test_an_installed_wheel_checks_an_invariant_from_a_file(tmp_path, tmp_path_factory):
    (tmp_path / "a.py").write_text(FEW, "utf-8")
    words = ["check", "machine:produce=2", "--invariant", "a.py", "--jobs", "1"]

    done = run_there(environment(tmp_path_factory, PLAIN), tmp_path, "malachi-model", *words)

    assert done.returncode == Exit.BROKEN, done.stderr
    assert "a run violates few" in done.stdout


def test_an_invariant_that_never_applies_or_is_cut_short_does_not_pass(check):
    idle = "def idle(state):\n for it in state.expired:\n  if it:\n   return 'expired'\n"
    broken = f"{ONE},fail_over=1 --invariant a.py"

    assert check(f"{ONE} --invariant a.py", a_py=idle)[0] == Exit.UNDETERMINED
    assert "Not checked: few" in check(broken, a_py=FEW)[1]
    assert check(f"{broken} --without produce_succeeds")[0] == Exit.OK


def test_an_assert_is_a_violation_and_a_none_among_bools_is_refused(check):
    line = f"{ONE} --invariant a.py"

    code, printed, _ = check(line, a_py="def few(state):\n assert not state.produced, 'too many'")

    assert (code, "Harm: too many." in printed) == (Exit.BROKEN, True)
    assert check(line, a_py="def few(state):\n assert state.produced < 2")[0] == Exit.OK
    assert check(line, a_py="def few(state):\n return state.produced < 1 or None")[0] == Exit.USAGE
    assert "mixes" in check(line, a_py="def few(state):\n return state.disks.get(0) and False")[2]


def test_an_invariant_may_be_left_out_twice(check):
    line = f"{ONE} --invariant offsets_are_unique --without"

    assert check(f"{line} produce_succeeds")[0] == Exit.OK
    assert check(f"{line} produce_succeed")[0] == Exit.USAGE


def test_a_built_in_name_leaves_out_only_the_other_built_in_invariants(check):
    line = f"{ONE},fail_over=1 --invariant"

    code, printed, _ = check(f"{line} offsets_are_unique --invariant a.py", a_py=FEW)

    assert code == Exit.OK
    assert "and 1 own invariant). Not tested: the other built-in invariants" in printed
    assert check(f"{line} produce_succeeds")[0] == Exit.BROKEN


@pytest.mark.parametrize("rest", ["--no-cache", "--invariant a.py"])
def test_both_searches_say_which_actions_have_fired(rest, check):
    """`stop` fires, although no run can use up its budget. An action property is not traced."""
    source = "def grows(before, after):\n return before.produced <= after.produced"

    _, printed, _ = check(f"{ONE},stop=2,merge=1,lose=1 -v {rest}", a_py=source)

    assert "  fired      produce, stop, lose, append, replicate, acknowledge\n" in printed
    assert "  not fired  merge, fence, " in printed
    assert "  no budget  consume, split, roll, " in printed
    assert "produce_succeeds: only in the states at rest" in printed


def test_leads_to_passes_only_if_it_was_checked(check):
    source = "def p(state): return state.produced > 0\ndef q(state): return bool(state.disks)"
    asked = "--leads-to a.py:p a.py:q"

    code, printed, _ = check(f"{ONE} {asked}", a_py=source)

    assert (code, "1 liveness goal" in printed) == (Exit.OK, True)
    assert "each run comes to rest, and then recovers" in printed
    assert "a run violates p_leads_to_q" in check(f"{ONE},lose=1 {asked} --out cases")[1]
    assert run(["judge", "cases"]) == Exit.OK
    assert "Not checked: p_leads_to_q" in check(f"{ONE},fail_over=1 {asked}")[1]
    for wrong in ("--leads-to a.py a.py:q", f"{asked} {asked}", f"{asked} --reach a.py"):
        assert check(f"{ONE} {wrong}")[0] == Exit.USAGE


def test_each_condition_gets_its_answer_in_json(check):
    source = f"{FEW}def many(state):\n    return not few(state)\n"

    code, printed, _ = check(f"{ONE} --reach a.py --format json", a_py=source)

    validator("check").validate(report := json.loads(printed))
    assert [it["verdict"] for it in report["reach"]] == ["reached", "unreachable"]
    assert code == Exit.BROKEN
    assert check(f"{ONE} --reach a.py:few --out cases")[0] == Exit.OK
    assert not list(Path().glob("cases/*")), "a case needs a step"
    assert check(f"{ONE} --reach a.py:many --max-states 1")[0] == Exit.UNFINISHED


@pytest.mark.parametrize("option", ["--invariant", "--reach"])
@pytest.mark.parametrize(
    ("rest", "source", "said"),
    [
        ("b.py", FEW, "b.py"),
        ("few", FEW, "write FILE.py"),
        ("a.py:feww", FEW, "no function"),
        ("a.py", "", "no public function"),
        ("a.py", "def (", "a.py:1"),
        ("a.py", "def few(s): return True", "the one parameter `state`"),
        ("a.py", FEW + FEW.replace("2", "3"), "a.py:3"),
        ("a.py", "def few(state): return 1", "a.py:1: few must return"),
        ("a.py", "def few(state): return state.produce", "did you mean produced"),
        ("a.py", "def few(state):\n state.produced = 0", "a.py:2: few assigns to state.produced"),
        ("a.py race", FEW, "needs the machine"),
        ("a.py --checkpoint saved", FEW, "--checkpoint does not go"),
        ("a.py --shard 1/2", FEW, "--shard does not go"),
    ],
)
def test_a_question_that_would_be_ignored_is_refused(option, rest, source, said, check):
    code, _, error = check(f"{ONE} {option} {rest}", a_py=source)

    assert code == Exit.USAGE
    assert said in error


@pytest.mark.parametrize(
    ("setting", "rest", "name"),
    [
        ("replicas = 1", "", f"{ONE},roll=1,replicas=1"),
        ("replicas = 1", ":mine:replicas=2", f"{ONE},roll=1,replicas=2"),
        ('callers = "today"', "", f"{ONE},roll=1,callers=today"),
        ("", " --protocol today", f"{ONE},roll=1,callers=today"),
        ("repaired = true", "", "machine-repaired:produce=1,roll=1"),
        ("", " --repaired", "machine-repaired:produce=1,roll=1"),
        ('repairs = ["fetch-topic"]', "", f"{ONE},roll=1,repairs=fetch-topic"),
        ("", " --repairs fetch-topic", f"{ONE},roll=1,repairs=fetch-topic"),
    ],
)
def test_a_saved_budget_is_searched_like_its_name(setting, rest, name, check):
    text = f"[mine.budget]\nproduce = 1\nroll = 1\n{setting}"

    saved = json.loads(check(f"a.toml{rest} --no-cache --format json", a_toml=text)[1])
    named = json.loads(check(f"{name} --no-cache --format json")[1])

    assert saved["scopes"][0]["states"] == named["scopes"][0]["states"]
    assert saved["conclusion"]["protocol"] == named["conclusion"]["protocol"]


def test_an_edited_budget_is_searched_again_and_its_case_needs_no_file(check):
    text = "[mine.budget]\nproduce = 1\n"

    assert check("a.toml", a_toml=text)[0] == Exit.OK
    assert check("a.toml --out cases", a_toml=f"{text}fail_over = 1")[0] == Exit.BROKEN
    Path("a.toml").unlink()
    assert run(["judge", "cases/mine.toml"]) == Exit.OK


@pytest.mark.parametrize(
    "line", ["rol = 1", "roll = true", "roll = -1", "roll = {}", "repaired = 1", "[mine.world]"]
)
def test_a_mistake_in_a_budget_gets_one_line_with_its_place(line, check):
    code, _, error = check("a.toml", a_toml=f"[mine.budget]\nproduce = 1\n{line}")

    assert (code, len(error.splitlines())) == (Exit.USAGE, 1)
    assert "a.toml:" in error


HORIZON = "machine-low-horizon --protocol today --config f.toml"


@pytest.mark.parametrize("fixed", [[], ["gap-before-empty"], ["low-horizon"]])
def test_an_open_bug_is_named_and_does_not_fail_the_check(fixed, check):
    code, printed, _ = check(HORIZON, f_toml=f"fixed = {fixed}")

    assert code == Exit.OK
    assert ("invariants: low-horizon." in printed) == ("low-horizon" not in fixed)


def test_a_bug_that_is_only_declared_fixed_fails_although_an_open_one_shows_too(check):
    scope = f"{ONE},stop=1,restart=1,roll=1,expire=1,callers=today"
    idle = "def retention_expired(original, *given):\n    return original(*given)\n"

    code, printed, _ = check(
        f"{scope} --config f.toml", f_toml='fixed = ["expired-range:a.py"]', a_py=idle
    )

    assert code == Exit.BROKEN
    assert "expire(" in printed
    assert "our fix in the place of yours" in printed


def test_harm_that_a_fix_adds_fails_the_check(check):
    """This is only a part of a step of the advised order."""
    line = "machine-order --protocol v0.28.3 --config f.toml"

    code, printed, _ = check(line, f_toml='fixed = ["split-ids"]')

    assert code == Exit.BROKEN
    assert "consumer_catches_up, which does not happen without the fixes" in printed


def test_a_violation_that_the_fix_of_no_open_bug_cures_fails_the_check(check, monkeypatch):
    monkeypatch.setattr(budget_trial, "fixes_of", lambda *_: frozenset())
    monkeypatch.setattr(budget_trial, "CHANGES", frozenset())

    assert check(HORIZON, f_toml="fixed = []")[0] == Exit.BROKEN


def test_a_walk_that_ends_early_is_undecided(check, monkeypatch):
    monkeypatch.setattr(past_known_bugs, "MOST_STATES", 10)

    assert check(HORIZON, f_toml="fixed = []")[0] == Exit.UNFINISHED
