"""A pass of a user's code is true: what a search would not see is refused, with its line.

In each file, `# here` marks the line that the refusal has to name.
"""

import functools
import itertools
import subprocess
import sys
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import NamedTuple

import pytest

import malachi_model
from malachi_model.checker.machine.searching import tracer
from malachi_model.checker.machine.searching.value_keys import ValueKeys
from malachi_model.checker.search.compiled import tree_tables
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.machine.state import ROOT
from malachi_model.spec.maps import Map
from malachi_model.spec.typed import Typed
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

ONE, ROLL = "machine:produce=1,frontends=1", "machine-repaired:produce=1,roll=1"
IMPORTS = """
import collections, dataclasses, functools, itertools, logging, os, random, sys, time, types, uuid
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import B1, B2, ROOT, State, require
class Noting(State):
    note: object = None
"""
ACTION = "def mine(state):\n    require(state.acknowledged)\n    {}\nSPONTANEOUS = {{mine: [()]}}"


def action(line, preamble=""):
    return f"{IMPORTS}{preamble}\n{ACTION.format(line)}"


def invariant(line, preamble=""):
    return f"{IMPORTS}{preamble}\ndef mine(state):\n    {line}\nALWAYS = [mine]"


def assert_refused(check, source, said):
    code, printed, error = check(f"{ONE} --with a.py", a_py=source)

    line = source.partition("# here")[0].count("\n") + 1
    assert code == Exit.USAGE, printed
    assert said in next((it for it in error.splitlines() if f"a.py:{line}: " in it), error)
    assert f"a.py:{line}: " in error


CLOSURE = """
def _counter():
    count = 0
    def bump():
        nonlocal count
        count += 1  # here
    return bump
_bump = _counter()
"""


@pytest.mark.parametrize(
    ("line", "preamble", "said"),
    [
        ("SEEN[1] = 1  # here", "SEEN = {}", "global variable SEEN"),
        ("alias = SEEN  # here\n    alias[0].add(1)", "SEEN = (set(),)", "global variable SEEN"),
        ("global ON\n    ON = not ON  # here", "ON = False", "global variable ON"),
        ("next(TURNS)  # here", "TURNS = itertools.count()", "TURNS"),
        ("BOX.full = True  # here", "BOX = types.SimpleNamespace()", "BOX"),
        ("_bump()", CLOSURE, "enclosed variable count"),
        ("_add()", "def _add(seen=[]):\n    seen.append(1)  # here", "default of seen"),
        ("Noting.calls = 1  # here", "", "attribute Noting.calls"),
        ("_Box.seen.add(1)  # here", "class _Box:\n    seen = set()", "attribute _Box.seen"),
        ("sys.calls = 1  # here", "", "attribute sys.calls"),
        (
            "_seen().add(1)  # here",
            "@functools.cache\ndef _seen(): return set()",
            "result of _seen",
        ),
        ("SPY()  # here", "import unittest.mock\nSPY = unittest.mock.MagicMock()", "variable SPY"),
        ("LOCK.acquire(False)  # here", "import threading\nLOCK = threading.Lock()", "LOCK"),
        ("TEXT.write('x')\n    TEXT.tell()  # here", "import io\nTEXT = io.StringIO()", "TEXT"),
        ("next(LINES, '')  # here", "import io\nLINES = io.StringIO('a')", "variable LINES"),
        ("SUM.update(b'a')  # here", "import hashlib\nSUM = hashlib.sha1()", "variable SUM"),
        ("DB.execute('')  # here", "import sqlite3\nDB = sqlite3.connect(':memory:')", "DB"),
        ("LOG.is_first = False  # here", "LOG = logging.getLogger('mine')", "variable LOG"),
        ("MEMO.setdefault(1, 2)  # here", "MEMO = {}", "`functools.cache`"),
        ("RACK[B1]  # here", "RACK = collections.defaultdict(str)", "use `.get`"),
        ("DICE.random()  # here", "DICE = random.Random(1)", "calls `random`"),
        ("uuid.uuid4()  # here", "", "calls `random`"),
        ("[*map(os.urandom, [1])]  # here", "", "calls `random`"),
        ("try: time.thread_time()  # here\n    except Exception: pass", "", "reads the clock"),
        ("eval('time.time()')  # here", "", "runs text as code"),
        ("state.note = hash('b1') % 2  # here", "", "calls `hash`"),
        ("pass", "FIRST = random.choice([B1, B2])  # here", "calls `random`"),
    ],
)
def test_state_outside_the_state_is_refused_by_its_name(check, line, preamble, said):
    assert_refused(check, action(line, preamble), said)


@pytest.mark.parametrize(
    "source",
    [
        action("state.note = set(state.live).pop()  # here"),
        action("state.note = next(iter({B1, B2}))  # here"),
        action("state.note, _ = frozenset((B1, B2))  # here"),
        action("state.note = max({B1, B2}, key=len)  # here"),
        action("state.note = [*state.copies(min(state.disks)).items()][0][0]  # here"),
        action("for state.note in set(state.live): pass  # here"),
        action("state.note = (next(iter({0, 1})) + next(iter({2, 3}))) % 2  # here"),
        action(
            "state.note = _first(frozenset(state.live))",
            "@functools.cache\ndef _first(some):\n    return list(some)[0]  # here",
        ),
        invariant("return list(set(state.live))[1] != 'b4'  # here"),
    ],
    ids=lambda source: source.partition("  # here")[0].splitlines()[-1].strip(),
)
def test_an_arbitrary_member_of_a_set_is_refused(check, source):
    assert_refused(check, source, "depends on the order of a set")


SEGMENTS = "state.metadata.segments.values()"


@pytest.mark.parametrize(
    "line",
    [
        f"return all(it.state != 'active' for it in {SEGMENTS})  # here",
        "return all(it.value not in ('rec-1', 'rec-2') for it in state.acknowledged)  # here",
        "return 'rec-1' not in (it.value for it in state.acknowledged)  # here",
        "return not {'rec-1'} & {it.value for it in state.acknowledged}  # here",
        "return not [it.value for it in state.acknowledged].count('rec-1')  # here",
        "return all((it.value, 0) != ('rec-1', 0) for it in state.acknowledged)  # here",
        f"return all(str(it.state) != 'active' for it in {SEGMENTS})  # here",
        "return all(f'{it.value}' != 'rec-1' for it in state.acknowledged)  # here",
        "return all(it.range_id != 't/r0' for it in state.acknowledged)  # here",
        "return all(it.action != 'append' for it in state.network)  # here",
        "match state.delivered or (b'x',):\n        case ['rec-1']: return 'no'  # here",
    ],
)
def test_text_is_not_compared_with_what_only_looks_like_it(check, line):
    assert_refused(check, invariant(line), "compares text with")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (
            f"return ['b1', 'b2', 'b3'] not in [it.replica_set for it in {SEGMENTS}]",
            "a list with a tuple",
        ),
        ("return state.frontends['f1'].offsets != {}", "a Map with a dict"),
        ("return state.acknowledged != []", "a set with a list"),
        ("return state.acknowledged != 0", "a number with a set"),
        ("return all(it.key != 0 for it in state.acknowledged)", "write b'0'"),
        ("return all(it.key not in range(2) for it in state.acknowledged)", "write b'0'"),
        ("return all(it.frontend != 1 for it in state.acknowledged)", "write 'f1'"),
        ("return all((it.offset, it.key) != (0, 0) for it in state.acknowledged)", "write b'0'"),
        ("return all(it.range_id != it.offset for it in state.acknowledged)", "with a RangeId"),
        ("return all(it not in {b'rec-1'} for it in state.acknowledged)", "the whole Ack"),
        ("return not state.disks.get(0)", "a number with a SegmentId"),
        ("return not collections.Counter(it.key for it in state.acknowledged)[0]", "write b'0'"),
        ("match state.constants.keys:\n        case [0]: return 'no'", "write b'0'"),
    ],
)
def test_values_that_are_never_equal_are_not_compared(check, line, said):
    assert_refused(check, invariant(f"{line}  # here"), said)


VALUES = "(it.value for it in state.acknowledged)"
ACKS = "for it in state.acknowledged"


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (f"return {{'rec-1'}}.isdisjoint{VALUES}", "text with bytes"),
        (f"return set.isdisjoint({{'rec-1'}}, {VALUES})", "text with bytes"),
        (f"return not list.count([*{VALUES}], 'rec-1')", "text with bytes"),
        (f"return not {{'rec-1'}}.intersection(filter(None, {VALUES}))", "text with bytes"),
        (f"return {{'rec-1': 1}}.keys().isdisjoint([*{VALUES}])", "text with bytes"),
        (f"return not {{'rec-1': 1}}.keys() & [*{VALUES}]", "text with bytes"),
        (f"some = set{VALUES}; some &= {{'rec-1'}}; return not some", "text with bytes"),
        (f"return 'rec-1' not in itertools.chain{VALUES}", "text with bytes"),
        (f"return not dict.fromkeys{VALUES}.pop('rec-1', 0)", "text with bytes"),
        ("return replies.Sealed(1) != replies.Sealed", "isinstance(..., Sealed)"),
        ("return replies.Appended(1) is not replies.Sealed", "isinstance(..., Sealed)"),
        ("return replies.Sealed(1) not in (replies.Sealed, replies.Failed)", "isinstance"),
        ("match replies.Sealed(1):\n        case replies.Sealed: return 'no'", "isinstance"),
        (f"is_third = lambda it: [it.offset == 3]; return all(is_third(it) {ACKS})", "is false"),
        (f"values = lambda: {VALUES}; return bool(values())", "a generator"),
        ("return bool(filter(None, state.acknowledged))", "a filter"),
        (f"return all([it.offset == 3] {ACKS})", "a list that is never empty"),
        (f"return all([it.offset == n for n in (3, 4)] {ACKS})", "`all` or `any`"),
        (f"return all((it.offset == n for n in (3, 4)) {ACKS})", "a generator"),
        (f"return all(it.frontend == 'f2' or 'f3' {ACKS})", "'f3', which is always true"),
        ("return 'no' if not (state.produced < 0, 'few') else ''", "a tuple that is never empty"),
    ],
)
def test_a_condition_that_has_only_one_outcome_is_refused(check, line, said):
    source = invariant(f"{line}  # here", "from malachi_model.spec import replies")

    assert_refused(check, source, said)


def test_what_resembles_such_a_condition_is_accepted(check):
    line = f"""flags = [it.offset >= 0 {ACKS}]
    state_of = {{ROOT: _Unset}}
    names = set(state.live)
    names -= {{B1}}
    assert {{b"none"}}.isdisjoint{VALUES} and names.isdisjoint(iter([B1]))
    assert ROOT is not state_of[ROOT] and type(state) != _Unset and [*state.live]
    assert set.isdisjoint({{b"none"}}, {VALUES}) and sorted(state.live)
    match type(state.live):
        case collections.Counter | collections.deque: return False
    return (flags or [True])[0] and all([not flags or all(flags), True])"""

    code, printed, error = check(
        f"{ONE},replicas=1 --with a.py", a_py=invariant(line, "class _Unset: pass")
    )

    assert code == Exit.OK, printed + error


def test_the_refusal_of_a_measured_duration_names_the_remedy(check):
    measuring = "started = time.time()  # here\n    print(time.time() - started)"

    assert_refused(check, action(measuring), "as in `print(time.time())`")


ROLLING = "state.frontends['f1'].rolling"


@pytest.mark.parametrize(
    "source",
    [
        invariant(f"return {ROLLING}.get(ROOT)  # here"),
        invariant(f"roll = {ROLLING}.get(ROOT)  # here\n    return roll"),
        invariant("return state.rules.active_roll(state.frontends['f1'], ROOT)  # here"),
        invariant("return re.match('x', _name())  # here", "import re\ndef _name(): return 'y'"),
        invariant("return None if not state.produced else state.note  # here"),
        invariant(
            "return _roll(state)", f"def _roll(state):\n    return {ROLLING}.get(ROOT)  # here"
        ),
        f"{IMPORTS}ALWAYS = [lambda state: {ROLLING}.get(ROOT)]  # here",
    ],
)
def test_the_none_of_a_look_up_does_not_pass_for_true(check, source):
    assert_refused(check, source, "returns the None of a look-up")


def test_ordinary_code_is_not_refused(check):
    source = f"""{IMPORTS}
LOG, LIMITS = logging.getLogger("mine"), {{"most": [5]}}

@functools.lru_cache(maxsize=8)
def _most(name):
    return LIMITS[name][0]

def _roll(state):
    return {ROLLING}.get(ROOT)

def _too_many(state):
    if _roll(state) or state.produced > _most("most"):
        return "too many"

def mine(state):
    LOG.info("at %s", state.produced)
    require(type(state) is state.__class__ and isinstance(state, Noting))
    for broker in set(state.live):
        state.note = (state.note or frozenset()) | {{broker}}

def _described(function):
    function.__doc__ = "Few records are produced."
    return function

@_described
def few(state):
    return _too_many(state) or invariants.offsets_are_unique(state)

def known(state):
    problem = None
    for ack in state.acknowledged:
        if ack.value not in (b"rec-1", "none") or ack.frontend != "f1":
            problem = f"{{ack}} is not in {{state.acknowledged}}"
    return problem

SPONTANEOUS = {{mine: [()]}}
ALWAYS = [few, known]
"""

    code, printed, error = check(f"{ONE} --with a.py", a_py=source)

    assert code == Exit.OK, printed + error
    assert "slower" not in error
    assert "_described" not in printed


@pytest.mark.parametrize(
    "member",
    [
        "send = functools.partialmethod(_send)",
        "send = _Method()",
        "__setattr__ = functools.partialmethod(_assign)",
    ],
)
def test_a_method_counts_however_it_is_made(check, member):
    source = f"""{IMPORTS}
def _send(state, action, *given):
    State.send(state, action, *((given[0], 9) if action is actions.acknowledge else given))
def _assign(state, name, value):
    is_moved = name == "acknowledged"
    moved = frozenset(it._replace(offset=9) for it in value) if is_moved else value
    object.__setattr__(state, name, moved)
class _Method:
    def __get__(self, state, kind):
        return _send if state is None else functools.partial(_send, state)
class Faulty(Noting):
    {member}
"""

    code, _, error = check(f"{ONE} --with a.py", a_py=source)

    assert (code, "was replaced" in error) == (Exit.BROKEN, True)


def test_a_first_call_that_leaves_a_mark_on_the_disk_does_not_pass(check):
    source = """import pathlib
def is_quorum(original, holders, replica_set):
    is_first = not pathlib.Path("mark").exists()
    pathlib.Path("mark").touch()
    return is_first or original(holders, replica_set)
"""

    code, printed, _ = check(f"{ONE} --with a.py", a_py=source)

    assert (code, "when it was repeated" in " ".join(printed.split())) == (Exit.UNDETERMINED, True)


def test_a_choice_from_a_set_at_the_top_level_does_not_pass(check):
    source = action("state.note = FIRST", "FIRST = list({B1, B2})[0]")

    code, printed, _ = check(f"{ONE},replicas=1 --with a.py", a_py=source)

    assert (code, "order of a set" in " ".join(printed.split())) == (Exit.UNDETERMINED, True)


@pytest.mark.parametrize("test", ["type(state) is State", "not hasattr(state, 'recording')"])
def test_code_that_tells_the_stand_in_from_a_state_gets_the_plain_verdict(check, test):
    source = f"""from malachi_model.reference.machine.state import State
def seal(original, state, head, end, size):
    is_late = state.acknowledged and state.step.frontend == "f2" and not state.network
    original(state, head, 0 if is_late and {test} else end, size)
"""

    code, printed, _ = check(f"{ROLL} --with a.py", a_py=source)

    assert code == Exit.BROKEN
    assert "b1: fence(t/r0/s0) for f2" in printed


@dataclass(frozen=True)
class Lease:
    """Its `==` ignores a field, as do those of the next classes."""

    term: int
    holder: object = field(compare=False)


class Term(NamedTuple):
    """A named tuple."""

    number: int
    holder: str

    def __eq__(self, other):
        return self.number == other.number

    def __hash__(self):
        return self.number


class Ballot:
    """A plain class."""

    def __init__(self, holder):
        self.holder = holder

    def __eq__(self, other):
        return True

    def __hash__(self):
        return 0


class Name(str):
    """A text."""

    __slots__ = ()

    def __eq__(self, other):
        return self.lower() == other.lower()

    def __hash__(self):
        return hash(self.lower())


@pytest.mark.parametrize(
    ("make", "one", "other"),
    [
        (lambda it: Lease(1, it), "b1", "b2"),
        (lambda it: frozenset({Lease(1, (Lease(1, it),))}), 1, 2),
        (lambda it: Term(1, it), "b1", "b2"),
        (Ballot, "b1", "b2"),
        (Name, "b1", "B1"),
        (float, "0", "-0"),
        (Decimal, "1.0", "1.00"),
        (lambda it: Map({"b1": (frozenset({it}),)}), 1, True),
        (lambda it: Map({it: "b1"}), 1, True),
    ],
)
def test_two_values_are_one_only_if_all_their_fields_are(make, one, other):
    assert make(one) == make(other)
    assert Typed([make(one)]) == Typed([make(one)])
    assert Typed([make(one)]) != Typed([make(other)])
    keys = ValueKeys()
    keys.keep_parts_of(make(one))
    assert keys.of(make(one)) == keys.of(make(one)) != keys.of(make(other))


CONDITIONS = f"""{IMPORTS}
def acknowledged(state): return bool(state.acknowledged)
def delivered(state): return bool(state.delivered)
def never(state): return state.produced > 5
"""


@pytest.mark.parametrize(
    ("budget", "pairs", "code", "said"),
    [
        ("", "{(acknowledged, delivered): ()}", Exit.BROKEN, "violates delivered"),
        ("", "[(acknowledged, delivered)]", Exit.BROKEN, "violates delivered"),
        (",consume=any", "{(acknowledged, delivered): (actions.consume,)}", Exit.OK, "delivered"),
        ("", "{(acknowledged, delivered): (actions.consume,)}", Exit.UNDETERMINED, "consume=any"),
        (
            ",consume=any",
            "{(never, delivered): (), (acknowledged, delivered): ()}",
            Exit.UNDETERMINED,
            "first condition",
        ),
        ("", "[acknowledged, delivered]", Exit.USAGE, "needs pairs"),
    ],
)
def test_a_files_liveness_is_checked_where_its_timers_are_fair(check, budget, pairs, code, said):
    source = CONDITIONS if "never" in pairs else CONDITIONS.partition("def never")[0]

    found, printed, error = check(f"{ONE}{budget} --with a.py", a_py=f"{source}LEADS_TO = {pairs}")

    assert found == code, printed + error
    assert said in printed + error


LOSING = """
def append(original, log, records):
    longer, reply = original(log, records)
    return (log if MOST else longer), reply
"""


def test_the_rules_may_be_a_list(check):
    assert (
        check(f"{ONE},replicas=1 --with a.py", a_py=f"MOST = 1\n{LOSING}RULES = [append]")[0]
        == Exit.BROKEN
    )


@pytest.mark.parametrize(
    "container",
    ["{(_no, _no): ()}", "[[_no]]", "types.SimpleNamespace(check=_no)", "[actions.refresh]"],
)
def test_an_unused_container_of_functions_is_undecided(check, container):
    source = invariant("return state.produced < 5", f"def _no(a, b, c): pass\nFAIR = {container}")

    code, printed, _ = check(f"{ONE} --with a.py", a_py=source)

    assert (code, "FAIR" in printed) == (Exit.UNDETERMINED, True)


@pytest.mark.parametrize(
    "line",
    [
        "from click import MOST",
        "import design; MOST = design.limits.MOST",
        "from design import *",
        "import sys; sys.path.insert(0, 'design'); from limits import MOST",
        "import sys; sys.path.append('design'); from beside import MOST",
        "def _most():\n    from design.limits import MOST\n    return MOST\nMOST = _most()",
    ],
)
def test_imports_find_what_python_finds(check, line, tmp_path):
    (tmp_path / "design").mkdir()
    (tmp_path / "design" / "__init__.py").write_text("from .limits import MOST", "utf-8")
    files = {
        "limits_py": "MOST = 0",
        "click_py": "MOST = 1",
        "design__limits_py": "MOST = 1",
        "design__beside_py": "MOST = 1",
    }

    code, _, error = check(f"{ONE},replicas=1 --with a.py", a_py=f"{line}\n{LOSING}", **files)

    assert code == Exit.BROKEN, error


AGAIN = f"{IMPORTS}def refuse(state, batch, end):\n    state.send(actions.append, batch)\n"


@pytest.mark.parametrize(
    "more",
    [
        "",
        "def roll(original, state):\n    original(state)\n    vars(state)\n",
    ],
    ids=["traced", "plain"],
)
def test_messages_that_loop_are_a_violation_without_a_question(check, more):
    code, printed, _ = check(f"{ROLL},frontends=1 --with a.py", a_py=AGAIN + more)

    assert (code, "violates runs_come_to_rest" in printed) == (Exit.BROKEN, True)


def test_a_loop_fails_for_unknown_numbers_too_and_can_be_left_out(check):
    line = f"{ROLL},frontends=1 --with a.py"

    code, printed, _ = check(f"{line} --data symbolic", a_py=AGAIN)

    assert (code, "violates runs_come_to_rest" in printed) == (Exit.BROKEN, True)
    code, printed, _ = check(f"{line} --without runs_come_to_rest")
    assert (code, "each run comes to rest" in printed) == (Exit.OK, False)


def test_a_retry_that_a_fair_message_ends_is_no_violation(check):
    source = f"""{IMPORTS}
def mine(state):
    state.send(poll)
    state.send(answer)
def poll(state):
    if not state.note:
        state.send(wait_a_while)
def wait_a_while(state):
    state.send(poll)
def answer(state):
    state.note = True
SPONTANEOUS = {{mine: [()]}}
TO_FRONTENDS = [poll, wait_a_while, answer]
"""

    assert check(f"{ONE},replicas=1 --with a.py", a_py=source)[0] == Exit.OK


def test_a_search_that_keeps_growing_ends_and_names_the_message(check):
    source = """
def refuse(state, batch, end):
    state.send(again, 1)
def again(state, attempt):
    state.send(again, attempt + 1)
TO_FRONTENDS = [again]
"""

    code, printed, _ = check(f"{ROLL},frontends=1 --with a.py", a_py=source)

    assert code in {Exit.UNDETERMINED, Exit.UNFINISHED}
    assert "`again` keeps growing" in printed


SEEDED = "SEED = os.environ['PYTHONHASHSEED']"
ELSEWHERE = "does something else in another process"


@pytest.mark.parametrize("options", ["", "--reach b.py", "--config today.toml"])
def test_a_walk_with_another_hash_seed_names_the_step_that_differs(check, monkeypatch, options):
    monkeypatch.setenv("PYTHONHASHSEED", "7")
    files = {
        "a_py": action("state.note = SEED", SEEDED),
        "b_py": "def never(state):\n    return state.produced > 1",
        "today_toml": 'protocol = "today"\nfixed = ["stale-head"]',
    }
    budget = f"{ONE},replicas=1" + ",callers=today" * ("today" in options)

    code, printed, _ = check(f"{budget} --with a.py {options}", **files)

    assert code == Exit.UNDETERMINED
    assert f"f1: mine() {ELSEWHERE}" in " ".join(printed.split())


def test_a_fix_in_python_gets_another_hash_seed_too(check, monkeypatch):
    monkeypatch.setenv("PYTHONHASHSEED", "7")
    fix = f"""import dataclasses, os
{SEEDED}.encode()
def append(original, log, records):
    return original(log, tuple(dataclasses.replace(it, headers=((SEED, b""),)) for it in records))
"""
    settings = 'protocol = "today"\nfixed = ["stale-head:a.py"]'

    code, printed, _ = check(
        f"{ONE},replicas=1,callers=today --config a.toml", a_py=fix, a_toml=settings
    )

    assert (code, ELSEWHERE in " ".join(printed.split())) == (Exit.UNDETERMINED, True)


@functools.cache
def _halves():
    return (frozenset(map(str, range(50))),)


def test_the_functions_of_a_program_get_another_hash_seed_too():
    def stamped(original, log, records):
        # A library takes the set out of the tuple, where no hook sees it.
        stamp = "".join(itertools.chain.from_iterable(_halves())).encode()
        return original(log, tuple(replace(it, headers=((b"", stamp),)) for it in records))

    def is_short(state):
        return len(_halves()) > state.produced - 1

    result = malachi_model.check(f"{ONE},replicas=1", rules={"append": stamped})

    assert (result.verdict, ELSEWHERE in str(result)) == ("undecided", True)
    assert malachi_model.check(ONE, invariants=[is_short]).not_tested == ()


def test_a_plain_walk_finds_what_a_wrong_search_has_missed(check, monkeypatch):
    verdict = tracer._verdict  # noqa: SLF001 - to break the search
    monkeypatch.setattr(tracer, "_verdict", lambda *given: max(verdict(*given), tracer.k.DONE))

    code, printed, _ = check(f"{ONE} --with a.py", a_py=invariant("return not state.acknowledged"))

    assert code == Exit.UNDETERMINED
    assert "in a plain walk, mine fails after f1: acknowledge(" in " ".join(printed.split())


def test_a_table_that_fills_up_within_a_trace_does_not_spoil_it(check, monkeypatch):
    monkeypatch.setattr(tree_tables, "FIRST_SLOTS", 4)
    monkeypatch.setattr(tracer, "SAMPLED", range(10**9))

    code, _, error = check(f"{ROLL},frontends=1 --no-cache")

    assert code == Exit.OK
    assert "much slower" not in error


def test_the_library_observes_the_functions_that_it_is_given():
    seen = set()

    def has_a_roll(state):
        return state.frontends["f1"].rolling.get(ROOT)

    def remembering(original, log, records):
        seen.add(records)
        return original(log, records)

    with pytest.raises(malachi_model.FunctionError, match="None of a look-up"):
        malachi_model.check(ONE, invariants=[has_a_roll])
    with pytest.raises(malachi_model.FunctionError, match="enclosed variable seen"):
        malachi_model.check(ONE, rules={"append": remembering})


def test_a_function_whose_assert_pytest_has_rewritten_is_observed():
    def is_never_sealed(state):
        for segment in state.metadata.segments.values():
            assert segment.state != "sealed"

    with pytest.raises(malachi_model.FunctionError, match="compares"):
        malachi_model.check(ROLL, invariants=[is_never_sealed])


PROGRAM = f"""
import malachi_model
def mine(state):
    return all(ack.value != "rec-1" for ack in state.acknowledged)
print(malachi_model.check({ONE!r}, invariants=[mine]))
"""


@pytest.mark.parametrize(
    ("arguments", "said"), [(["-c", PROGRAM, "more"], "mine compares"), (["-"], "slips in mine")]
)
def test_a_program_without_a_file_is_observed_or_says_that_it_is_not(arguments, said):
    done = subprocess.run(
        [sys.executable, *arguments], input=PROGRAM, capture_output=True, text=True, check=False
    )

    assert said in done.stdout + done.stderr
