"""The explorer steps through the machine: a budget, a saved case, or what a program has checked."""

import io
import json
import os
import random
import re
import subprocess
import sys
from pathlib import Path

import pytest

from extensions.tools.tests.explorer.test_explorer import END, after, look, picture
from malachi_model.checker.commands.main import run as main
from malachi_model.checker.machine.scopes.machine_scopes import BUDGETED, start_of
from malachi_model.checker.machine.settings.usages import usages
from malachi_model.checker.machine.steps.labels import step_text
from malachi_model.checker.machine.steps.moves import SETTLING
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.extensions.tools.commands.explore import link_to, link_to_model
from malachi_model.extensions.tools.explorer.screens import LEFT_IT
from malachi_model.extensions.tools.explorer.stepping import programs
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import FAULTY_ACTIONS, MARKS
from malachi_model.extensions.tools.explorer.stepping.subjects import PROGRAMS
from malachi_model.extensions.tools.explorer.terminal import help_lines
from malachi_model.extensions.tools.explorer.views.links import ExplorerError
from malachi_model.reference.machine import actions, invariants
from testbed.checkouts import ROOT, Checkout
from tests.support.adapters import searched_frontends
from tests.support.machine.sources import Sources

LOSS = "rec-1 was acknowledged, but the log has it on 0 of 3 replicas."


@pytest.fixture
def explore(monkeypatch, capsys):
    """Run `explore --terminal` without input, and return its exit code and all that it prints."""

    def run(*arguments):
        monkeypatch.setattr(sys, "stdin", io.StringIO())
        code = main(["explore", *map(str, arguments), "--terminal"])
        return code, "".join(capsys.readouterr())

    return run


@pytest.fixture
def race(tmp_path, monkeypatch):
    """The manual's program."""
    monkeypatch.setattr(sys, "path", [*sys.path])
    guide = (ROOT / "docs/guides/search-a-budget.md").read_text("utf-8")
    path = tmp_path / "race.py"
    path.write_text(re.search(r"`race.py`:\s+```python\n(.*?)```", guide, re.DOTALL)[1])
    yield path
    PROGRAMS.clear()


@pytest.mark.parametrize(
    "arguments",
    ["machine:produce=1,roll=1", "machine", "machine --repaired", "machine-heal:callers=today"],
)
def test_a_scope_of_the_machine_opens_in_the_terminal(explore, arguments):
    code, printed = explore(*arguments.split())

    assert code == Exit.OK
    assert "1  f1: produce(key=0)" in printed
    assert ("With all repairs" in printed) == ("--repaired" in arguments)


def test_the_action_of_a_users_file_is_among_the_steps(explore, tmp_path):
    path = tmp_path / "mine.py"
    path.write_text("def forget(state):\n    state.produced = 5\nSPONTANEOUS = {forget: [()]}\n")

    code, printed = explore("machine:produce=1", "--with", path)

    assert code == Exit.OK
    assert "forget()" in printed


def test_a_search_that_is_cut_off_has_not_found_no_counterexample(explore, tmp_path, monkeypatch):
    path = tmp_path / "cut.py"
    path.write_text("def produce_plan(original, *given):\n    return original(*given)\n")
    monkeypatch.setattr(programs, "MOST_STATES", 2)

    explore("machine:produce=1,roll=1", "--with", path)

    assert "is not known" in programs.PROGRAMS["cut.py"].about


def test_a_rule_that_never_ran_has_not_been_found_harmless(explore, tmp_path):
    path = tmp_path / "idle.py"
    path.write_text("def merge_ranges(original, *given):\n    return original(*given)\n")

    explore("machine:produce=1", "--with", path)

    assert re.search("is not known.*merge_ranges", programs.PROGRAMS["idle.py"].about)


@pytest.mark.parametrize("name", ["machine:rol=1", "machine:produce=1,rol=1"])
def test_a_wrong_budget_gets_the_hint_of_check(explore, name):
    code, printed = explore(name)

    assert code == Exit.USAGE
    assert "did you mean roll" in printed


@pytest.mark.slow
@pytest.mark.parametrize("name", ["machine", "machine:callers=today", "machine-repaired"])
def test_the_choices_are_the_enabled_actions(name):
    screen, chance = look(name), random.Random(name)
    settings = scope_named(screen.scope).machine
    state, left = start_of(settings), dict(settings.budget)
    assert left.keys() == {*BUDGETED}

    for _ in range(15):
        afters = [it for it in actions.successors(state) if left.get(it.step.action.__name__) != 0]
        enabled = {step_text(state, it.step): it for it in afters}
        twins = {it.label[:-4] for it in screen.choices if it.label.endswith(" (2)")}
        choices = [it for it in screen.choices if it.label != SETTLING]
        assert sorted(it.label for it in choices) == sorted(
            [*enabled, *(f"{it} (2)" for it in twins)]
        )
        choice = chance.choice([it for it in choices if it.label in enabled.keys() - twins])
        screen, state = look(screen.link, take=(choice.token,)), enabled[choice.label]
        if state.step.action.__name__ in left:
            left[state.step.action.__name__] -= 1
        assert len(re.findall("--> |<-- |not installed yet", picture(screen))) == len(state.network)
        assert screen.notices == []


def test_the_names_that_get_a_mark_or_a_heading_exist():
    assert MARKS.keys() <= {it.__name__ for it in (*invariants.ALWAYS, *invariants.AT_REST)}
    assert {*FAULTY_ACTIONS} <= {*{*BUDGETED}, *usages()}


@pytest.mark.slow
def test_a_saved_counterexample_shows_its_harm_and_cause_and_is_saved_again(tmp_path, explore):
    main(["check", "machine:produce=2,roll=1", "--jobs", "1", "--out", str(tmp_path)])
    (case,) = tmp_path.glob("*.toml")
    assert explore(case)[0] == Exit.OK

    screen = look(link_to(str(case)), at=END, beside="repaired", save=True)

    (violation,) = screen.sides[0].violations
    assert violation.sentence.startswith(LOSS.replace("rec-1", "rec-2"))
    assert "does not list t/r0/s1" in violation.sentence
    assert "refused-command" in violation.cause.text
    assert "rec-2 ✗" in picture(screen)
    assert (screen.noted, screen.sides[1].violations) == ([], [])
    case.write_text(screen.saved)
    assert main(["judge", str(case)]) == Exit.OK


@pytest.mark.slow
def test_a_failure_at_rest_is_found_and_ends_the_run():
    way = look("machine:produce=1,fail_over=1", search=60).searched.way

    screen = look("machine:produce=1,fail_over=1", take=way)

    assert (screen.labels[-1], screen.choices) == (SETTLING, [])
    assert "cannot store a record" in screen.sides[0].violations[0].sentence
    assert picture(screen).replace("*", "") != picture(look(screen.link, at=screen.at - 1)).replace(
        "*", ""
    )


@pytest.mark.slow
def test_the_readmes_program_opens_with_its_rule(race):
    link = link_to(str(race))

    screen = look(link, at=END, beside="specified")

    (violation,) = screen.sides[0].violations
    assert violation.sentence.startswith(f"{LOSS} Consumers read t/r0/s0 only below its sealed end")
    assert screen.sides[1].violations == []
    assert "sealed 0 → 0" in picture(screen)
    assert "sealed 0 → 1" in picture(screen, 1)
    other_order = after(
        f"{link}&at=0", "f2: produce", "b1: append", "f1: roll", "b1: fence", "f1: seal("
    )
    assert "sealed 0 → 0" in picture(other_order)
    with pytest.raises(ExplorerError, match="cannot hold the functions"):
        look(screen.link, save=True)


@pytest.mark.slow
def test_a_program_may_assert_its_own_invariant(race):
    race.write_text(
        "from malachi_model import check\n"
        "def is_empty(metadata):\n"
        "    return 'there is a segment' if metadata.segments else None\n"
        "assert check('machine:produce=1')\n"
        "assert check('machine:produce=1', invariants=[is_empty])\n"
    )

    (violation,) = look(link_to(str(race)), at=END).sides[0].violations

    assert (violation.step, violation.sentence) == (1, "There is a segment.")


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("print(1)", "checks no scope of the machine"),
        ("\n1 / 0", "race.py:2 raises ZeroDivisionError"),
        ("def", "raises SyntaxError"),
        ("p\0a\0s\0s\0", "does not read UTF-16"),
    ],
)
def test_a_program_that_cannot_be_opened_gets_one_line(race, explore, text, said):
    race.write_text(text)

    code, printed = explore(race)

    assert (code, len(printed.splitlines())) == (Exit.USAGE, 1)
    assert said in printed


@pytest.mark.parametrize(
    "link", ["#race.py", "open=race.py", "http://localhost/#open=race.py&at=1"]
)
def test_a_link_runs_no_program(race, explore, monkeypatch, link):
    monkeypatch.chdir(race.parent)

    assert "a link cannot run a program" in explore(link)[1]


@pytest.mark.slow
def test_a_new_action_message_variable_and_invariant_need_no_edit_of_the_explorer(tmp_path):
    sources, copy = Sources(), Checkout(tmp_path)
    sources.add_member("pongs: int = 0")
    sources.add_message("pong", "state.pongs += count", parameters="state, count")
    sources.add_action("ping", '"""A frontend says hello."""\nstate.send(pong, 7)')
    sources.add_invariant("is_quiet", 'return "somebody answered" if state.pongs else None')
    for module, text in sources.texts.items():
        (copy.root / f"reference/machine/{module}.py").write_text(text, "utf-8")
    program = "from malachi_model.checker.commands.main import run; run(__import__('sys').argv[1:])"

    printed = subprocess.run(
        [sys.executable, "-c", program, "explore", "open=machine&steps=f1-ping", "--terminal"],
        input="1\nb\nb\n",
        cwd=copy.root,
        env=os.environ | copy.variables,
        capture_output=True,
        text=True,
        check=True,
    ).stdout

    assert re.search(r"\d  f2: ping\(\)", printed)
    for line in ("A frontend says hello.", "<-- pong(count=7)*", "pongs: 7*", "Somebody answered."):
        assert line in printed


@pytest.mark.slow
def test_a_reader_goes_from_the_first_page_to_the_machine_and_the_readmes_harm(page, server, race):
    page.goto(server.address)
    page.click("#preview-steps >> text=f1: acknowledge")
    assert page.inner_text("#home h2") == "The machine"
    assert "rec-1 ✓" in page.inner_text("#preview .current .brokers")
    page.click("text=Choose each action yourself")
    page.click("#choices >> text=f2: produce(key=0)")
    assert "append(rec-1" in page.inner_text("#sides .message")

    page.goto(server.register_url(str(link_to(str(race)))))
    page.wait_for_selector("h1 >> text=race.py")

    assert LOSS in page.inner_text(".harm")
    assert page.locator("#sides .record.harmed").count() == 2


def test_the_picture_has_the_frontends_brokers_and_replicas_of_the_settings():
    drawn = picture(after("machine:frontends=3,brokers=6,replicas=5", "f3: produce"))

    assert "Frontend f3" in drawn
    assert "b6 up" in drawn
    assert "open from 0 on b1 b2 b3 b4 b5]" in drawn


def test_a_produce_that_waits_for_its_own_fence_is_drawn():
    steps = ("f1: produce", "f1: roll", "b1: fence", "b1: append", "f1: refuse")

    assert "rec-1: held by f1" in picture(after("machine:wait=1", *steps))


def test_the_heading_names_the_protocol_and_the_seeded_defects():
    (side,) = look("machine:callers=today,defects=D02").sides

    assert side.rules == "As in today's Malachi, but with D02"


@pytest.mark.slow
def test_a_program_may_check_a_scope_file_with_an_invariant_of_the_state(race, monkeypatch):
    monkeypatch.chdir(race.parent)
    race.with_name("own.toml").write_text("[mine]\nbudget = { produce = 1 }\n")
    race.write_text(
        "from malachi_model import check\n"
        "def is_empty(state):\n"
        "    return 'a broker has a record' if state.disks else None\n"
        "check('own.toml', invariants=[is_empty])\n"
    )

    screen = look(link_to(str(race)), at=END, beside="repaired")

    assert [it.sentence for it in screen.sides[0].violations] == ["A broker has a record."]


def test_a_saved_budget_opens_like_its_name(tmp_path):
    file = tmp_path / "own.toml"
    file.write_text("[one]\nbudget = { produce = 1, replicas = 1 }\n")
    assert link_to(str(file)) == link_to("machine:produce=1,replicas=1")

    file.write_text(file.read_text() + "[two]\nbudget = { produce = 2 }\n")
    assert link_to(f"{file}:two") == link_to("machine:produce=2")
    with pytest.raises(CommandError, match="several budgets"):
        link_to(str(file))


@pytest.mark.slow
def test_a_program_may_check_an_action_property(race):
    race.write_text(
        "from malachi_model import check\n"
        "def stays(before, after):\n"
        "    assert before.disks == after.disks, 'a disk has changed'\n"
        "check('machine:produce=1', invariants=[stays])\n"
    )

    screen = look(link_to(str(race)), at=END)

    assert [it.sentence for it in screen.sides[0].violations] == ["A disk has changed."]


@pytest.mark.slow
def test_a_run_of_a_users_frontend_opens(explore, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    program = [sys.executable, searched_frontends.__file__, "harmful"]
    Path("malachi-conform.toml").write_text(f"program = {json.dumps(program)}\n")
    assert main(["check", "machine:produce=1,roll=1", "--adapter", "--out", "runs"]) == Exit.BROKEN

    code, printed = explore(*Path("runs").glob("*.toml"), "--adapter")

    assert code == Exit.OK
    assert printed.count(LOSS) > 1, "the explorer shows the harm that the check has printed"


def test_an_action_that_may_always_happen_has_no_number_left():
    assert "refresh: any" in picture(after("machine:produce=1,refresh=any", "f1: refresh"))


WRITTEN = "f1: produce, b1: append, b2: replicate"


@pytest.mark.parametrize(
    ("budget", "steps", "meaning"),
    [
        ("stop=1", "f1: produce, b1: append", "In general: The primary stores a batch"),
        ("stop=1", "f1: produce, stop(broker=b1), b1: append", "b1 is down, so the message is"),
        ("restart=1", f"{WRITTEN}, f1: restart, f1: acknowledge", "f1 has restarted since"),
        (
            "stop=1,split=1",
            "f1: produce, stop(broker=b1), f1: split",
            "The seal fails. b1 is down",
        ),
        (
            "split=2",
            "f1: split, f2: split",
            "In this state, split has no effect. The control",
        ),
    ],
)
def test_a_step_that_fails_is_not_explained_as_one_that_succeeds(budget, steps, meaning):
    assert after(f"machine:produce=1,{budget}", *steps.split(", ")).meaning.startswith(meaning)


BUMP = """
from malachi_model.reference.machine.state import State
class Counting(State):
    count: int = 0
def bump(state):
    'The count grows.'
    state.count += 1
def roll(original, state):
    'Our own roll.'
    original(state)
SPONTANEOUS = {bump: [()]}
"""


@pytest.fixture
def bump(tmp_path):
    """A change that adds one action, and replaces another."""
    (path := tmp_path / "bump.py").write_text(BUMP)
    yield path
    PROGRAMS.clear()


def with_file(what, path):
    return link_to_model((str(what),), None, (), TriedChange([path]), None)


@pytest.mark.slow
def test_a_link_that_was_made_with_a_file_opens_with_that_file_as_it_advises(bump, explore):
    screen = after(with_file("machine:bump=2,frontends=1", bump), "bump", "bump")
    assert screen.scope == "machine:bump=2,frontends=1"
    PROGRAMS.clear()

    assert "explore 'LINK' --with bump.py" in explore(screen.link)[1]
    again = look(with_file(screen.link, bump))
    assert (again.link, again.notices) == (screen.link, [])


def test_only_our_docstrings_are_said_to_hold_for_unchanged_rules(bump, monkeypatch):
    monkeypatch.setattr(programs, "_checked", None)  # the whole machine is too large to search
    link = with_file("machine-repaired", bump)

    assert after(link, "bump").meaning == "In general: The count grows."
    assert after(link, "f1: produce", "f1: roll").meaning == "In general: Our own roll."
    assert "with unchanged rules" in after(link, "f1: produce").meaning


@pytest.mark.slow
def test_a_file_keeps_the_steps_of_a_link_and_never_drops_other_rules(bump, race, explore):
    plain = after("machine:produce=1", "f2: produce", "b1: append")
    changed = look(with_file(plain.link, bump))
    assert (changed.labels, changed.at) == (plain.labels, 2)
    assert "bump()" in [it.label for it in changed.choices]

    for what in (race, f"{plain.link}&rule=repaired"):
        code, printed = explore(what, "--with", bump)
        assert code == Exit.USAGE
        assert "--with would replace the rules of" in printed


@pytest.mark.slow
def test_a_counterexample_opens_at_its_harm_and_a_branch_leads_back_to_it(race):
    opened = look(link_to(str(race)))
    assert opened.sides[0].violations[0].step == opened.at == 7
    assert LEFT_IT not in look(opened.link, at=0).about

    reloaded = look(after(look(opened.link, at=0).link, "f2: produce").link)

    assert reloaded.about.endswith(LEFT_IT)
    assert look(reloaded.left[0]).link == opened.link


@pytest.mark.slow
def test_a_folder_opens_its_case_which_names_what_is_not_checked(explore, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    budget = "machine:produce=1,roll=1,lose=1,frontends=1"
    main(["check", budget, "--invariant=fenced_segment_is_sealed", "--out=runs", "--jobs=1"])

    assert "only the saved result of fenced_segment_is_sealed" in look(link_to("runs")).about
    Path("runs/other.toml").touch()
    assert "runs/other.toml" in explore("runs")[1]


@pytest.mark.slow
def test_a_case_that_is_opened_without_its_file_asks_for_it(bump, tmp_path):
    bump.write_text(f"{BUMP}def is_zero(state):\n    return not state.count\nALWAYS = [is_zero]")
    main(["check", "machine:produce=1", f"--with={bump}", f"--out={tmp_path / 'runs'}"])

    assert f"add --with {bump}" in look(link_to(str(tmp_path / "runs"))).about
    assert look(with_file(tmp_path / "runs", bump)).sides[0].violations


@pytest.mark.slow
def test_messages_that_loop_for_ever_are_shown_as_a_violation(bump):
    bump.write_text(
        "def ping(state):\n    state.send(pong)\n"
        "def pong(state):\n    state.send(ping)\n"
        "def begin(state):\n    state.send(ping)\n"
        "SPONTANEOUS = {begin: [()]}\nTO_FRONTENDS = [ping, pong]\n"
    )

    (violation,) = look(with_file("machine:begin=1,frontends=1", bump)).sides[0].violations

    assert violation.invariant.startswith("runs_come_to_rest")


@pytest.mark.slow
def test_a_number_of_two_digits_takes_that_choice_and_a_cut_case_says_so(page, server):
    page.goto(f"{server.address}#machine:frontends=4")
    label = page.inner_text("#choices button:has(kbd:text-is('15')) span")

    page.keyboard.type("15")
    page.evaluate("queue")
    assert page.inner_text("#now") == f"Step 1 {label}"

    page.goto(f"{server.address}#open=machine-example&at=6")
    page.wait_for_selector("#now >> text=Step 6")
    page.click("#save")
    page.evaluate("queue")
    assert "at step 6 of 7" in page.inner_text("#done")
    page.click("#draw")
    page.wait_for_selector("#diagram img")
    assert page.evaluate("$('diagram').scrollWidth <= $('diagram').clientWidth")


def test_the_help_explains_each_row_of_a_frontend():
    screen = after(link_to("machine"), "f1: produce", "f1: roll")
    boxes = re.findall(r"(?m)^Frontend .*\n((?: .*\n)+)", picture(screen))
    rows = set(re.findall(r"(?m)^  ([a-z ]+):", "".join(boxes)))

    assert rows >= {"view", "counter", "pending roll", "awaits", "journal"}
    assert rows <= {line.partition(":")[0] for line in help_lines(screen)} & {*screen.words}
