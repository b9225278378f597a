"""One file holds a change of the design, and `check machine --with` gives the right verdict."""

import json
import re
import sys
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace

import pytest

import malachi_model
from malachi_model.checker.check import selected_scopes, walks
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes import machine_harms
from malachi_model.checker.machine.scopes.machine_scopes import with_change
from malachi_model.checker.machine.steps import lists
from malachi_model.checker.machine.steps.moves import start_in
from malachi_model.checker.model.scopes.scopes import MACHINE_SCOPES, scope_named
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.machine import actions, invariants
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture
from tests.support.machine.comparing import searched
from tests.support.machine.plain_walk import walk
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow

ONE, ROLL = "machine:produce=1", "machine:produce=1,roll=1"
IMPORTS = """
from dataclasses import dataclass, replace
from typing import NamedTuple
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import State, require
from malachi_model.spec.maps import Map
"""
COUNTING = f"{IMPORTS}class Counting(State):\n    count: int = 0\n"
ELECTION = f"""{IMPORTS}
class Preparing(NamedTuple):
    epoch: int

class Leading(NamedTuple):
    epoch: int

@dataclass
class Electing(State):
    phases: Map[str, object] = Map()

def campaign(state):
    state.phases = state.phases.set(state.step.frontend, Preparing(1))
    state.send(elected)

def elected(state):
    state.phases = state.phases.set(state.step.frontend, Leading(1))

def one_leader(state):
    return sum(isinstance(it, Leading) for it in state.phases.values()) < 2

SPONTANEOUS = {{campaign: [()]}}
TO_FRONTENDS = [elected]
ALWAYS = [one_leader]
"""
NUMBERED_FENCES = f"""{COUNTING}
def send_fences(state, *_):
    state.front, heads = state.rules.fences_to_send(state.front, 0, 0)
    for head in heads:
        state.count += 1
        state.send(fence, head, state.count)

def fence(original, state, head, number):
    assert not any(it.action is fence and it.arguments[1] == number for it in state.network)
    original(state, head)
"""
CHATTER = f"""{IMPORTS}
def acknowledge(original, state, *arguments):
    original(state, *arguments)
    state.send(ping, 0)

def ping(state, count):
    state.send(pong, count + STEP)

def pong(state, count):
    state.send(ping, count)

TO_FRONTENDS = [ping, pong]
"""


@pytest.fixture
def few_budgets(monkeypatch):
    small = ("machine-stop", "machine-wait", "machine-roll")
    scopes = tuple(scope for scope in MACHINE_SCOPES if scope.name in small)
    monkeypatch.setattr(selected_scopes, "listed_machine_scopes", lambda: scopes)
    monkeypatch.setattr(machine_harms, "small_searches", lambda *_: [])
    monkeypatch.setattr(walks, "USUAL", (20, 0))


@pytest.mark.long_except(
    "auto-holds", "auto-broken", "auto-replaced", "plain-holds", "plain-broken"
)
@pytest.mark.parametrize(
    ("source", "budget"),
    [(ELECTION, {"campaign": 1}), (ELECTION, {"campaign": 2}), (NUMBERED_FENCES, {"roll": 2})],
    ids=["holds", "broken", "replaced"],
)
@pytest.mark.parametrize("engine", ["auto", "plain"])
def test_a_search_with_a_file_finds_what_a_plain_walk_finds(tmp_path, source, budget, engine):
    (tmp_path / "a.py").write_text(source, "utf-8")
    change, ((action, times),) = TriedChange([tmp_path / "a.py"]), budget.items()
    scope = scope_named(f"machine-repaired:produce=1,{action}={times}", change.experiment)
    model = with_change(scope, change.experiment).build()
    start = start_in(model)
    its_actions = SimpleNamespace(**vars(actions) | {"MESSAGES": lists.messages_of(start)})
    its_invariants = SimpleNamespace(**vars(invariants) | {"ALWAYS": lists.always_of(start)})

    machine = SimpleNamespace(actions=its_actions, invariants=its_invariants)
    plain, found = walk(machine, start, {"produce": 1, **budget}), searched(model, engine=engine)

    assert (found.broken, found.fallbacks) == (plain.broken, [])
    assert bool(plain.broken) == (budget == {"campaign": 2})
    assert (found.report.states, found.report.depth) == (plain.states, plain.depth)


def test_the_report_says_what_has_changed_and_the_case_plays_with_the_file(check):
    code, printed, _ = check("machine:campaign=2 --with a.py --out cases", a_py=ELECTION)

    assert code == Exit.BROKEN
    assert printed.startswith("The change in a.py adds the variable phases, and the action camp")
    assert "malachi-model check machine:campaign=2 --with a.py" in printed
    assert run(["judge", "cases/machine-campaign-2.toml", "--with", "a.py"]) == Exit.OK
    assert run(["judge", "cases/machine-campaign-2.toml"]) == Exit.USAGE


@pytest.mark.usefixtures("few_budgets")
def test_without_a_budget_a_new_action_gets_its_turn_and_a_pass_is_called_weaker(check):
    harmless = ELECTION.replace("< 2", "< 9")
    code, printed, _ = check("machine --with a.py --format json", a_py=harmless)

    validator("check").validate(report := json.loads(printed))
    assert (code, len(report["scopes"])) == (Exit.OK, 2)
    assert report["experiment"]["adds"]["message"] == ["elected"]
    assert "weaker" in str(report["conclusion"])
    assert check("machine --with a.py", a_py=ELECTION.replace("< 2", "< 1"))[0] == Exit.BROKEN


@pytest.mark.usefixtures("few_budgets")
def test_a_new_action_that_only_reaches_a_known_bug_fails_only_in_a_named_budget(
    check, monkeypatch
):
    scopes = [scope_named("machine-writers"), scope_named("machine-wait")]
    monkeypatch.setattr(selected_scopes, "listed_machine_scopes", lambda: scopes)
    source = (
        f"{IMPORTS}def close(state):\n    state.do(actions.roll)\nSPONTANEOUS = {{close: [()]}}\n"
    )
    harmful = source.replace("state.do(actions.roll)", "state.disks = Map()")

    code, printed, _ = check("machine --with a.py", a_py=source)

    assert code == Exit.OK
    assert re.search(r"close in machine-writers \(the known bug \S+ .* with roll\)", printed)
    assert check("machine-writers --with a.py", a_py=source)[0] == Exit.BROKEN
    assert "FAIL (broken): machine-writers" in check("machine -x --with a.py", a_py=harmful)[1]


@pytest.mark.usefixtures("few_budgets")
def test_a_known_counterexample_that_disappears_is_good_news(check):
    source = """
from malachi_model.reference.local_fixes import skip_refused_registration
def bring(original, *arguments):
    return skip_refused_registration(original, *arguments)
"""

    code, printed, _ = check("machine --with a.py", a_py=source)

    assert code == Exit.OK
    assert "no longer shows the known bug refused-command" in printed
    assert "malachi-model check --with a.py" in printed


@pytest.mark.parametrize(
    ("source", "code", "said"),
    [
        ("def heal(original, state): original(state)", 3, "your action heal: no run"),
        ("def seal_orphans(original, state): original(state)", 0, ""),
        ("def expire(original, state): original(state)", 3, "your action expire: no run"),
        ("def remove(original, log): return original(log)", 3, "your rule remove: no run"),
        ("def never(state): require(False)\nSPONTANEOUS = {never: [()]}", 3, "action never: no"),
        ("def echo(state): pass\nTO_BROKERS = [echo]", 3, "your action echo: no run"),
        ("def fense(state, head): pass", 3, "fense: it replaces nothing"),
        ("INVARIANTS = [lambda state: False]", 3, "INVARIANTS: it replaces nothing"),
        ("def seal(state, *_):\n if state.count: state.live = ()", 0, "part of seal (a.py:"),
        (
            "def tick(state): state = replace(state, count=1)\nSPONTANEOUS = {tick: [()]}",
            0,
            "the effect of tick",
        ),
        ("def settled(state): return replace(state, live=())", 1, "comes to rest"),
        (
            "def grows(before, after): return before.produced >= after.produced\nALWAYS = [grows]",
            1,
            "grows",
        ),
        ("AT_REST = [*invariants.AT_REST, lambda state: not state.acknowledged]", 1, "AT_REST_8"),
        ("SPONTANEOUS = {actions.roll: [(1,)]}", 2, "cannot take (1,)"),
    ],
)
def test_code_that_never_ran_is_named_and_does_not_pass(check, source, code, said):
    found, printed, error = check(f"{ROLL} --with a.py", a_py=f"{COUNTING}{source}")

    assert found == code, printed + error
    assert said in printed + error


def adding(body, preamble=""):
    return f"{preamble}\ndef mine(state):\n    {body}\nSPONTANEOUS = {{mine: [()]}}"


@pytest.mark.parametrize(
    ("source", "said"),
    [
        (adding("state.cuont = 1  # here"), "did you mean count"),
        (adding("state.count = Lease()  # here", "class Lease: pass"), "equal only to itself"),
        (adding("state.send(lambda _: None)  # here"), "sends an unknown message"),
        (adding("state.send(actions.install, lambda: 1, 0)  # here"), "not constant"),
        (adding("state.rules.fence(None)  # here"), "raises AttributeError"),
        (adding("actions.produce(state)  # here"), "raises TypeError"),
        (adding("return state  # here"), "returns a value"),
        (adding("state.count = random.randrange(9)  # here", "import random"), "calls `random`"),
        (adding("state.count = int(time.time())  # here", "import time"), "reads the clock"),
        (adding("state.network = [*state.network]  # here"), "not a frozenset"),
        ("def wait(state):  # here\n    pass\nSPONTANEOUS = {wait: [()]}", "name of a setting"),
        ("def seal(state, *_):\n    return state  # here", "returns a value"),
        ("def record_fense(original, *given):  # here\n    pass", "did you mean record_fence"),
        ("def record_fence(front, *given):  # here\n    pass", "first parameter `original`"),
        ("def record_fence(original, front):  # here\n    pass", "must take (original, front,"),
        ("def record_fence(original, front, *_):\n    return front  # here", "must return"),
        ("def fence(state, head):\n    fence(state, head)  # here", "state.do(fence"),
        ("class More(State):\n    live: int = 0  # here", "the state has already"),
        ("class More(State):\n    epoch: int  # here", "needs an initial value"),
        ("class More(State):\n    seen: list = []  # here", "use a tuple, a frozenset"),
        (adding("state.on = True  # here", "class More(State):\n    on = False"), "annotation"),
        (adding("state.send(actions.refresh(state))  # here"), "state.send(action, argument)"),
        ("def settled(original, state):\n    original(state)  # here", "return the settled state"),
        (
            "def offsets_are_unique(state):  # here\n    pass\nALWAYS = [offsets_are_unique]",
            "rename",
        ),
    ],
)
def test_a_slip_is_refused_at_the_users_own_line(check, source, said):
    source = COUNTING + source

    code, _, error = check(f"{ROLL} --with a.py", a_py=source)

    line = source.partition("# here")[0].count("\n") + 1
    assert code == Exit.USAGE
    assert said in next(it for it in error.splitlines() if f"a.py:{line}: " in it)


def test_an_error_in_our_code_is_put_down_to_the_file(check):
    code, _, error = check(f"{ONE} --with a.py", a_py=adding("state.disks = 1"))

    assert code == Exit.USAGE
    assert "a.py: with this change, our code fails" in error
    assert "mine()" in error


@pytest.mark.parametrize("step", [0, 1], ids=["repeating", "growing"])
def test_messages_that_cause_each_other_are_a_violation_with_a_run(check, step):
    code, printed, _ = check(f"{ONE} --with a.py", a_py=f"STEP = {step}{CHATTER}")

    assert code == Exit.BROKEN
    assert "Harm: ping and pong keep causing each other" in printed
    assert len(printed.splitlines()) < 80


def test_a_later_file_gets_the_version_of_an_earlier_one(check):
    first = "def record_fence(original, front, head, end, *rest):\n"
    first += "    return original(front, head, end - 1, *rest)"
    line = "machine-repaired:produce=1,roll=1 --with a.py"

    assert check(line, a_py=first.replace("end - 1", "max(end - 1, 0)"))[0] == Exit.BROKEN
    assert check(f"{line} --with b.py", b_py=first.replace("- 1", "+ 1"))[0] == Exit.OK


def test_questions_share_the_classes_of_the_file(check):
    asked = "from a import Leading\ndef leads(state):\n"
    asked += "    return any(isinstance(it, Leading) for it in state.phases.values())"

    assert check(f"{ONE} --with a.py --reach b.py", a_py=ELECTION, b_py=asked)[0] == Exit.OK


def test_the_library_takes_a_file_and_uses_the_programs_own_import_of_it(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    file = Path(tmp_path, "election.py")
    file.write_text(ELECTION, "utf-8")
    leading = import_module("election").Leading

    def leads(state):
        return any(isinstance(it, leading) for it in state.phases.values())

    try:
        assert len(malachi_model.reach(ONE, leads, files=[file]).steps) == 2
    finally:
        del sys.modules["election"]
    assert malachi_model.check(ONE, files=[file])
    assert malachi_model.check("machine:campaign=2", files=[file]).invariant == "one_leader"
    file.write_text(adding("1 / 0"), "utf-8")
    with pytest.raises(malachi_model.FunctionError, match=r"election.py:3: mine raises Zero"):
        malachi_model.check(ONE, files=[file])


def test_the_library_searches_the_default_budgets_up_to_a_violation(tmp_path):
    (tmp_path / "a.py").write_text(ELECTION.replace("< 2", "< 1"), "utf-8")

    assert malachi_model.check("machine", files=[tmp_path / "a.py"]).invariant == "one_leader"


@pytest.mark.parametrize(
    ("body", "code"), [("state.disks = type(state.disks)()", Exit.BROKEN), ("1 / 0", Exit.USAGE)]
)
def test_the_budgets_of_a_file_end_alike_with_any_number_of_jobs(check, body, code):
    line, source = "machine --protocol documented -x --with a.py", f"def restart(state): {body}"

    reports = [check(f"{line} --jobs {jobs}", a_py=source) for jobs in (1, 2)]

    one, two = ((found, re.sub(r"[\d.]+ s\b", "", printed)) for found, printed, _ in reports)
    assert one == two
    assert (one[0], "machine-heal: holds" in one[1]) == (code, True)
