"""A beginner makes a slip in the machine, and `check` says what it is, where, and in which run.

In each story, `# here` marks the line that the error has to name.
"""

import re
from contextlib import ExitStack, contextmanager
from textwrap import indent
from typing import NamedTuple

import pytest

from malachi_model.checker.support.exits import Exit
from testbed.checkouts import Checkout

pytestmark = pytest.mark.slow
HERE = "# here"
ACKNOWLEDGED = [
    "f1: produce(key=0)",
    "b1: append(rec-1 for t/r0/s0)",
    "b2: replicate(rec-1 for t/r0/s0, follower=b2)",
    "f1: acknowledge(rec-1 for t/r0/s0, offset=0)",
]
TO_ACTION = [*ACKNOWLEDGED, "f1: wipe(broker=b2)"]
TO_INVARIANT = [*ACKNOWLEDGED, "the invariants are checked"]
TO_REST = [
    *ACKNOWLEDGED[:3],
    "b3: replicate(rec-1 for t/r0/s0, follower=b3)",
    ACKNOWLEDGED[3],
    "the cluster comes to rest",
]


class Edit(NamedTuple):
    """Some code at a line of a module, and the run to its slip."""

    module: str
    anchor: str
    above: str
    behind: str
    """What is put directly behind the anchor."""
    run: list[str]


def action(*lines, preamble=""):
    """A new action, whose lines run only after an acknowledgement."""
    body = indent("\n".join(("require(state.acknowledged)", *lines)), "    ")
    return listed("wipe: [(B2,)],", f"{preamble}\ndef wipe(state, broker):\n{body}", TO_ACTION)


def listed(
    entry, code="def wipe(state, broker):\n    state.live = state.constants.brokers", run=()
):
    anchor = "SPONTANEOUS: Mapping[Action, list[tuple[object, ...]]] = {"
    return Edit("actions", anchor, f"{code}\n", f"\n    {entry}", [*run])


def invariant(line, kind="ALWAYS"):
    code = f"def mine(state):\n    if state.acknowledged:\n        {line}\n    return None\n"
    run = TO_INVARIANT if kind == "ALWAYS" else TO_REST
    return Edit("invariants", f"{kind} = (", f"import random\n{code}", "mine, ", run)


def new_field(line):
    return Edit("state", "    produced: int", f"    {line}\n", "", [])


CACHED = "from functools import cache\n@cache  # here\ndef mine(state):\n    return True"
RARELY = "if random.random() < 1e-9:  # here"
STORIES = {
    "returned state": (action("return state  # here"), "wipe returns a value: assign"),
    "mutable value": (
        action("state.expired = {b'x'}  # here", "state.produced = 1"),
        "wipe stores a value in expired that is not constant, since a set can change: use",
    ),
    "mutable value in a helper": (
        action("mark(state)", preamble="def mark(state):\n    state.expired = {b'x'}  # here"),
        "wipe stores a value in expired that is not constant",
    ),
    "mutable default": (
        new_field("seen: list = field(default_factory=list)  # here"),
        "seen is not constant, since a list can change: use a tuple",
    ),
    "mutable argument": (
        action("state.send(refuse, [1], 0)  # here"),
        "wipe sends a message with an argument that is not constant",
    ),
    "plain class": (
        action("state.expired |= {Lease()}  # here", preamble="class Lease: pass"),
        "wipe stores a value in expired that is not constant, since a Lease is equal only",
    ),
    "lambda in a message": (
        action("state.send(install, lambda: 1, 0)  # here"),
        "wipe sends install with an argument that is not constant, since a function is equal",
    ),
    "network of copies": (
        action("state.network = (*state.network,)  # here"),
        "wipe makes the network a tuple, not a frozenset",
    ),
    "action named like a setting": (
        listed("wait: [()],", "def wait(state):  # here\n    state.live = state.constants.brokers"),
        "wait has the name of a setting",
    ),
    "cached invariant": (
        Edit("invariants", "ALWAYS = (", f"{CACHED}\n", "mine, ", ["the invariants are checked"]),
        "mine needs the hash of a state, which has none",
    ),
    "invariant raises": (invariant("return 1 / 0  # here"), "mine raises ZeroDivisionError"),
    "invariant counts": (invariant("return 3  # here"), "mine must return None, a str or a bool"),
    "raises at rest": (invariant("return 1 / 0  # here", "AT_REST"), "mine raises ZeroDivision"),
    "counts at rest": (invariant("return 3  # here", "AT_REST"), "mine must return None, a str"),
    "random number": (
        action("state.produced = random.randrange(10**9)  # here", preamble="import random"),
        "wipe calls `random`: make the choice an argument",
    ),
    "rare branch": (
        action(RARELY, "    state.disks = None", preamble="import random"),
        "wipe calls `random`",
    ),
    "coin in a helper": (
        action("toss()", preamble="import random\ndef toss():\n    random.choice('ab')  # here"),
        "toss calls `random`",
    ),
    "random invariant": (invariant("return random.random() < 2  # here"), "mine calls `random`"),
    "clock": (
        action("state.produced = int(time.time())  # here", preamble="import time"),
        "wipe reads the clock: make the timer an action",
    ),
    "date": (
        action("state.produced = date.today().day  # here", preamble="from datetime import date"),
        "wipe reads the clock",
    ),
    "global counter": (
        action("global CALLS", "CALLS += 1  # here", preamble="CALLS = 0"),
        "wipe changes the global variable CALLS: make it a field of State",
    ),
    "global iterator": (
        action("state.produced = next(IDS)  # here", preamble="IDS = iter(range(10**9))"),
        "wipe changes the global variable IDS",
    ),
    "endless loop": (action("while True: pass  # here"), "does not return: look for an endless"),
    "unlisted message": (
        action("state.send(send_fences)  # here", "state.produced = 1"),
        "wipe sends an unknown message: add send_fences to TO_BROKERS or TO_FRONTENDS",
    ),
    "named argument": (
        action("state.send(install, state.control, journaled=0)  # here"),
        "wipe calls send wrongly: pass each argument of a message without its name",
    ),
    "missing argument": (
        action("state.send(install, state.control)  # here"),
        "wipe sends install with the wrong arguments (missing a required argument: 'journaled')",
    ),
    "front in an invariant": (invariant("return state.front is None  # here"), "mine runs for no"),
    "misspelt field": (action("state.n_produced = 1  # here"), "did you mean produced?"),
    "undeclared field": (action("require(state.zzz)  # here"), "add it as a field of State"),
    "too few arguments": (
        listed("wipe: [()],  # here"),
        "wipe cannot take () from SPONTANEOUS: missing a required argument: 'broker'",
    ),
    "no tuple": (listed("wipe: [(B2)],  # here"), "wipe needs a list of tuples in SPONTANEOUS"),
    "list as argument": (
        listed("wipe: [([B1, B2],)],  # here"),
        "wipe is listed with an argument that is not constant",
    ),
    "two lambdas": (
        Edit("invariants", "ALWAYS = (", "", "lambda _: True,\n lambda _: None,  # here", []),
        "<lambda> is listed without a name of its own: write it with `def`",
    ),
}


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    return Checkout(tmp_path_factory.mktemp("slips"))


@contextmanager
def edited(copy, edit):
    """Make an edit for a while, and yield the place of its mark, as in `FILE:LINE`."""
    name = f"reference/machine/{edit.module}.py"
    before, after = (copy.root / name).read_text("utf-8").split(f"\n{edit.anchor}")
    text = f"{before}\n{edit.above}{edit.anchor}{edit.behind}{after}"
    with copy.edited(name, text):
        yield f"{name}:{len(text.partition(HERE)[0].splitlines())}"


def check(copy, *edits, seconds="60"):
    with ExitStack() as stack:
        places = [stack.enter_context(edited(copy, edit)) for edit in edits]
        options = ("--jobs", "1", "--no-cache", "--max-seconds", seconds)
        return copy.run("check", "machine:produce=1", *options), places


def steps_in(text):
    return re.findall(r"(?m)^ +\d+\. (.*)", text)


@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("story", STORIES)
def test_a_slip_is_explained_with_its_line_and_the_run_that_leads_to_it(copy, story):
    edit, said = STORIES[story]

    done, (place,) = check(copy, edit, seconds="2" if story == "endless loop" else "60")

    assert done.returncode == Exit.USAGE
    (error,) = (line for line in done.stderr.splitlines() if said in line)
    assert error.startswith(f"malachi-model: {place}: ")
    assert steps_in(done.stderr) == edit.run


def test_a_slip_that_the_test_of_recovery_meets_first_has_the_steps_of_that_test(copy):
    anchor = "    state.front, is_stored"

    done, (place,) = check(copy, Edit("actions", anchor, "    state.acks = 1  # here\n", "", []))

    assert f"{place}: acknowledge uses state.acks" in done.stderr
    steps = steps_in(done.stderr)
    assert [steps[0], *steps[-4:]] == ["the cluster comes to rest", *ACKNOWLEDGED]


def test_a_local_variable_may_have_the_name_of_a_global_one(copy):
    edit = action("seen = []", "seen.append(broker)", "calling = 1", preamble="seen = []")

    done, _ = check(copy, edit)

    assert done.returncode == Exit.OK


def test_a_step_shows_an_argument_that_is_a_tuple(copy):
    code = "def cut_off(state, side):\n    state.live = tuple(sorted({*state.live} - {*side}))"
    cut_off = listed("cut_off: [((B1,),), ((B1, B2),)],", code)
    three_are_up = "def three_are_up(state):\n    return len(state.live) >= 3\n"

    done, _ = check(
        copy, cut_off, Edit("invariants", "ALWAYS = (", three_are_up, "three_are_up, ", [])
    )

    assert done.returncode == Exit.BROKEN
    assert steps_in(done.stdout) == ["cut_off(side=(b1, b2))"]


@pytest.mark.long_except(every=2)
@pytest.mark.parametrize(
    ("old", "new", "code"),
    [
        (r"\bholders\b", "copies_so_far", Exit.BROKEN),
        (r"\backnowledged\b", "acks", Exit.BROKEN),
        (r"\brestarts\b", "incarnations", Exit.USAGE),
        (r"@dataclass\(slots=True\)", "@dataclass", Exit.BROKEN),
    ],
)
def test_a_renamed_variable_or_a_state_without_slots_is_no_internal_error(copy, old, new, code):
    with ExitStack() as stack:
        for path in (copy.root / "reference/machine").glob("*.py"):
            text = re.sub(old, new, path.read_text("utf-8"))
            stack.enter_context(copy.edited(f"reference/machine/{path.name}", text))
        done = copy.run("check", "machine:produce=2,roll=1", "--no-cache", "--format", "json")

    assert done.returncode == code, done.stderr
