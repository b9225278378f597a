"""`check BUDGET --data symbolic` finds each limit, and never passes what it cannot follow."""

import json
import re
import threading
from random import Random

import pytest

from malachi_model.checker.check import machine_jobs
from malachi_model.checker.machine.scopes.machine_scopes import machine_scope
from malachi_model.checker.overrides.confirmation import Confirmation
from malachi_model.checker.prove.engine.integers import unknown
from malachi_model.checker.prove.machine import reviewed
from malachi_model.checker.prove.machine import search as symbolic
from malachi_model.checker.prove.machine.cases import at_most
from malachi_model.checker.prove.machine.unknowns import Unknowns
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from testbed.checkouts import Checkout
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture
from tests.support.harness.plans import plan_for
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow

ONE = "machine-repaired:produce=1,frontends=1"
TODAY = "machine:produce=1,consume=1,frontends=1,callers=today"
OWN_BATCHES = "--data symbolic --without new_record_is_read"
"""That invariant adds a batch at rest, with which smaller numbers may do the harm."""
IMPORTS = """from dataclasses import replace
from malachi_model.reference.machine.state import ROOT
from malachi_model.spec.vocabulary import SegmentId
"""
REFUSED_CURSOR = """def is_beyond_the_end(original, front, range_id, cursor):
    return front.offsets.get(range_id, 0) > {} or original(front, range_id, cursor)
"""
SLICE = """def append(original, log, records):
    return original(log, records[:{n}])[0], original(log, records)[1]
"""


def dropping(condition):
    """A store that acknowledges a batch without keeping it."""
    return (
        "def append(original, log, records):\n"
        "    longer, reply = original(log, records)\n"
        f"    return (log if {condition} else longer), reply\n"
    )


def silent(condition):
    """An action that does not answer the producer."""
    return (
        "def acknowledge(original, state, batch, offset):\n"
        f"    if not ({condition}):\n"
        "        original(state, batch, offset)\n"
    )


def claim(expression):
    return f"def mine(state):\n    return {expression}\nALWAYS = [mine]\n"


def searched(check, budget, code, symbolic="--data symbolic"):
    """Return the exit code, and the report of the one scope."""
    exit_code, said, errors = check(
        f"{budget} --with own.py {symbolic} --format json", own_py=IMPORTS + code
    )
    assert said, errors
    report = json.loads(said)
    validator("check").validate(report)
    return exit_code, report["scopes"][0]


@pytest.mark.parametrize("limit", [500, 1000, 2**31, 2**32])
@pytest.mark.parametrize(
    ("budget", "code", "above"),
    [
        (ONE, dropping("len(records) > {}"), 1),
        (ONE, silent("batch.base_offset > {}"), 2),
        (TODAY, REFUSED_CURSOR, 1),
    ],
    ids=["rule", "action", "today"],
)
@pytest.mark.long_except(every=5)
def test_a_harmful_comparison_is_broken_just_above_its_limit(check, budget, code, above, limit):
    exit_code, scope = searched(check, budget, code.format(limit), OWN_BATCHES)

    found = scope["unknowns"]
    if limit >= 2**31:  # one batch can then fill a segment, and the next begins at its end
        above = 1
    assert exit_code == Exit.BROKEN
    assert sum(found["numbers"].values()) == limit + above
    assert found["real_records"] == (found["numbers"]["batch1"] <= 10_000)


HOLDS, BROKEN, UNDECIDED = Exit.OK, Exit.BROKEN, Exit.UNDETERMINED
SEEDED = {
    "size": (dropping("len(records) == {n}"), BROKEN),
    "second-batch": (silent("batch.count == batch.first == {n} > batch.base_offset == 0"), BROKEN),
    "size-and-start": (dropping("len(records) >= {n} and log.start == {n}"), BROKEN),
    "remainder": (silent("offset % {n} == {n} - 1"), BROKEN),
    "bytes": (silent("state.front.heads[ROOT].bytes >= 45 * {n}"), BROKEN),
    "segment-number": (silent("batch.segment_id.seq == {n}"), BROKEN),
    "id-as-key": (silent("SegmentId(ROOT, {n}) in state.disks"), BROKEN),
    "id-in-constant": (
        "IDS = {{SegmentId(ROOT, {n})}}\n" + silent("batch.segment_id in IDS"),
        BROKEN,
    ),
    "slice": (SLICE, BROKEN),
    "each-offset": (claim("all(ack.offset != {n} for ack in state.acknowledged)"), BROKEN),
    "produced": (claim("state.produced != {n}"), BROKEN),
    "harmless-branch": (dropping("len(records) > {n} and longer.end <= {n}"), HOLDS),
    "harmless-division": (silent("offset // {n} > offset"), HOLDS),
    "harmless-loop": (
        claim("not any(ack.offset + {n} < {n} for ack in state.acknowledged)"),
        HOLDS,
    ),
    "set-of-offsets": (claim("{n} not in {{ack.offset for ack in state.acknowledged}}"), UNDECIDED),
    "set-of-starts": (
        claim("{n} not in {{it.start_offset for it in state.metadata.segments.values()}}"),
        UNDECIDED,
    ),
    "constant-set": (silent("offset in {{{n}, -1}}"), UNDECIDED),
    "text": (silent("str(offset) == '{n}'"), UNDECIDED),
    "format": (silent("'%d' % offset == '{n}'"), UNDECIDED),
    "range": (silent("offset in range({n}, {n} + 1) and len(range(offset)) == {n}"), BROKEN),
    "counted-acks": (claim("len(state.acknowledged) < {n}"), UNDECIDED),
    "counted-records": (dropping("sum(1 for _ in records) >= {n}"), UNDECIDED),
    "listed-batch": (dropping("[*records][{n} - 1:]"), UNDECIDED),
    "listed-records": (
        claim("all(not state.listed_records(it)[3 * {n} - 1:] for it in state.disks)"),
        UNDECIDED,
    ),
    "value": (claim("all(ack.value != b'rec-{n}' for ack in state.acknowledged)"), UNDECIDED),
    "last-value": (dropping("records[-1].value == b'rec-{n}'"), UNDECIDED),
    "setting": (silent("state.constants.batch == {n}"), UNDECIDED),
    "three-records": (
        claim(
            "not (any(it.offset == 1 for it in state.acknowledged)"
            " and any(it.offset == 5 for it in state.acknowledged)"
            " and any(it.offset == {n} - 1 for it in state.acknowledged))"
        ),
        UNDECIDED,
    ),
    "negated-helper": (
        "def lacks(state, at):\n    return all(it.offset != at for it in state.acknowledged)\n"
        + claim("lacks(state, 1) or lacks(state, 5) or lacks(state, {n} - 1)"),
        UNDECIDED,
    ),
    "caught-error": (
        "def square(n):\n    try:\n        return n * n\n    except Exception:\n        return 0\n"
        + silent("square(offset) == {n} * {n}"),
        UNDECIDED,
    ),
}
"""Each is harmful unless it holds. So an undecided one would be a wrong pass without its guard."""
FURTHER_HARMLESS = ("harmless-division", "harmless-loop")


@pytest.mark.parametrize("seed", [0, *(pytest.param(it, marks=pytest.mark.long) for it in (1, 2))])
@pytest.mark.parametrize(
    "name",
    [pytest.param(it, marks=pytest.mark.long) if it in FURTHER_HARMLESS else it for it in SEEDED],
)
def test_the_verdict_agrees_with_concrete_searches_around_a_random_threshold(
    check, monkeypatch, name, seed
):
    template, expected = SEEDED[name]
    n = Random(f"{name} {seed}").randrange(30, 50)
    code = template.format(n=n)
    if expected == UNDECIDED and seed == 0:  # further cases only take time
        monkeypatch.setattr(symbolic, "CASES_AFTER_A_DOUBT", 2)

    def concrete(batch, start):
        return searched(check, f"{ONE},batch={batch},start={start}", code, symbolic="")[0]

    exit_code, scope = searched(check, ONE, code)

    # A witness may hit the threshold by chance, and then the replay confirms the violation.
    assert exit_code == expected or (expected, exit_code) == (UNDECIDED, BROKEN)
    near = (n, n + 1, n - 1)
    around = [*((it, 0) for it in near), *((1, it) for it in near), (n, n)]
    if expected == HOLDS:
        assert {concrete(*it) for it in around} == {HOLDS}
        return
    # Only violations count from here on. To confirm a pass takes a second Python, and finds none.
    monkeypatch.setattr(Confirmation, "__call__", lambda *_: ())
    if expected == BROKEN:
        smallest = scope["unknowns"]["numbers"]
        assert concrete(smallest["batch1"], smallest["start"]) == BROKEN
        assert all(concrete(*it) != BROKEN for it in around if sum(it) < sum(smallest.values()))
    else:
        assert scope["unknowns"]["doubts"][0]["line"].rpartition(":")[0].endswith("own.py")
        assert any(concrete(*it) == BROKEN for it in around)


@pytest.mark.long_except(every=2)
@pytest.mark.parametrize(
    ("budget", "batch", "start"),
    [
        ("machine:produce=2,roll=1", 2, 5),
        ("machine-repaired:produce=1,roll=1,consume=1", 1, 0),
        ("machine:produce=1,split=1,consume=1,callers=today", 3, 7),
        ("machine:produce=1,roll=1,consume=1", 1, 0),
        ("machine:produce=1,roll=1,consume=1,defects=D52", 2, 1),
        ("machine-repaired:produce=2,segment_records=2,frontends=1", 2, 1),
    ],
)
def test_pinned_unknowns_give_the_verdict_of_the_concrete_budget(budget, batch, start):
    scope = machine_scope(budget, "")
    outcome = symbolic.Outcome(Unknowns.of(scope.machine))
    values = {**dict.fromkeys(outcome.unknowns.batches, batch), "start": start}
    pins = [
        atom
        for name, value in values.items()
        for atom in (at_most(unknown(name), value), at_most(value, unknown(name)))
    ]

    report = symbolic.SymbolicSearch(scope.build_with, outcome).run(tuple(pins))

    concrete = search(machine_scope(f"{budget},batch={batch},start={start}", "").build())
    assert (report.verdict, report.doubts) == (concrete.verdict, ())
    if concrete.trace:
        assert report.trace.law == concrete.trace.law
        assert len(report.trace.moves) == len(concrete.trace.moves)
    else:
        assert report.states == concrete.states * outcome.cases


def test_each_batch_has_a_size_of_its_own(check):
    code = dropping("len(log.records) == 7 and len(records) == 3")

    budget = "machine:produce=2,frontends=1,replicas=1,start=0"
    exit_code, scope = searched(check, budget, code, OWN_BATCHES)

    numbers = scope["unknowns"]["numbers"]
    assert exit_code == BROKEN
    assert sorted(numbers.values()) == [3, 7]


def test_the_size_of_a_segment_is_unknown_only_in_a_symbolic_search(check):
    budget = f"{ONE},start=0,segment_records=any"
    code = silent("state.front.options.segment_max_bytes == 45 * 800")

    exit_code, scope = searched(check, budget, code)
    refused, _, why = check(budget)

    assert exit_code == BROKEN
    assert scope["unknowns"]["numbers"] == {"batch1": 1, "segment_records": 800}
    assert refused == Exit.USAGE
    assert "--data symbolic" in why


def test_two_messages_are_one_if_their_numbers_happen_to_be_equal(check):
    code = (
        "def note(state, number):\n    pass\n"
        "def acknowledge(original, state, batch, offset):\n"
        "    original(state, batch, offset)\n"
        "    state.send(note, offset)\n"
        "    state.send(note, 77)\n"
        "    if offset > 0 and sum(it.action is note for it in state.network) == 1:\n"
        "        state.disks = type(state.disks)()\n"
        "TO_FRONTENDS = [note]\n"
    )

    exit_code, scope = searched(check, f"{ONE},batch=1", code, OWN_BATCHES)

    assert (exit_code, scope["unknowns"]["numbers"]) == (BROKEN, {"start": 77})


def test_cases_without_end_are_undecided_and_name_their_line(check, monkeypatch):
    monkeypatch.setattr(symbolic, "MOST_CASES", 12)
    code = "def down(n):\n    while n > 0:\n        n -= 1\n    return n\n" + silent("down(offset)")

    exit_code, scope = searched(check, f"{ONE},batch=1", code)

    assert exit_code == UNDECIDED
    assert scope["unknowns"]["doubts"][0]["line"].endswith("own.py:5")


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("type(offset) is int and offset > 2**31", BROKEN),
        ("type(offset).__name__ == 'int' and offset > 2**31", BROKEN),
        ("int in map(type, [offset]) and offset > 2**31", BROKEN),
        ("isinstance(offset, int) and offset > 2**31", BROKEN),
        ("not f'{type(batch).__name__}'", HOLDS),
    ],
)
def test_a_test_of_the_exact_type_of_a_number_does_not_pass(check, condition, expected):
    exit_code, _ = searched(check, f"{ONE},batch=1", silent(condition))

    assert exit_code == expected


def test_an_error_of_the_code_comes_with_its_numbers(check):
    code = silent("offset > 600 and {}[0]")

    exit_code, _, said = check(f"{ONE},batch=1 --with own.py --data symbolic", own_py=code)

    assert exit_code not in {HOLDS, UNDECIDED}
    assert "start = 600" in said  # the test of recovery adds a record
    assert "own.py:2: acknowledge raises KeyError" in said


def test_a_pass_names_its_unknowns_and_cases_but_a_limit_prevents_it(check):
    exit_code, said, _ = check(f"{ONE} --data symbolic")
    stopped, _, _ = check(f"{ONE} --data symbolic --max-states 20")

    assert (exit_code, stopped) == (HOLDS, Exit.UNFINISHED)
    assert re.search(r"holds for all batch1 >= 1 and start >= 0\n  \d+ cases from Z3", said)


def test_liveness_is_refused(check):
    exit_code, _, why = check("machine:produce=1,consume=any,refresh=any --data symbolic")

    assert exit_code == Exit.USAGE
    assert "no liveness" in why


@pytest.mark.parametrize("name", reviewed.REVIEWED)
def test_a_reviewed_function_has_not_changed_since(name):
    machine_scope(
        "machine:write=1,fixes=refused-cursor,callers=today", ""
    ).build()  # it imports more

    found = reviewed.hash_of(name)

    assert reviewed.function_named(name) is not None
    assert reviewed.REVIEWED[name] == found, "see whether its comment in REVIEWED is still true"


@pytest.mark.parametrize("is_thorough", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_budgets_of_a_plain_check_hold_without_a_doubt(is_thorough):
    names = machine_jobs.symbolic_budgets(machine_jobs.NAMES, is_thorough=is_thorough)

    result = machine_jobs.search_all_numbers(plan_for().searcher, names)

    assert result.search is None
    assert [it.count for it in result.items] == [1] * (11 if is_thorough else 3)


@pytest.mark.parametrize(
    ("file", "function", "line", "exit_code", "said"),
    [
        ("machine/actions", "acknowledge", "if offset > 2**31: return", BROKEN, "1,073,741,825"),
        ("store", "append_past_latch", "records = records[:1000]", BROKEN, "batch1 = 1,001"),
        ("store", "byte_size", "log = log or log", UNDECIDED, "reference/store.py:"),
    ],
    ids=["action", "slice", "reviewed-loop"],
)
@pytest.mark.long_except("reviewed-loop")
def test_an_edit_of_the_reference_is_searched_too(tmp_path, file, function, line, exit_code, said):
    copy, name = Checkout(tmp_path), f"reference/{file}.py"

    with copy.edited(name, copy.with_first_line(name, function, line)):
        done = copy.run("check", f"{ONE},roll=1", "--data", "symbolic")

    assert done.returncode == exit_code, done.stdout + done.stderr
    assert said in done.stdout


@pytest.mark.long
def test_a_plain_check_finds_a_limit_that_no_walk_reaches(tmp_path):
    copy, name = Checkout(tmp_path), "reference/machine/actions.py"
    text = copy.with_first_line(name, "acknowledge", "if batch.count > 2**20: return")

    with copy.edited(name, text):
        done = copy.run("check", "--protocol", "today", "-x", "--no-proof", "--jobs", "1")

    assert done.returncode == BROKEN, done.stdout + done.stderr
    assert "batch1 = 1,048,577" in done.stdout


@pytest.mark.long_except("len(records) > 2")
@pytest.mark.parametrize("condition", ["2 < len(records) < 3", "len(records) > 2"])
def test_the_result_is_the_same_on_any_number_of_cores(check, monkeypatch, condition):
    judge, here = symbolic.SymbolicSearch._judge, []  # noqa: SLF001 - to count this process's share
    monkeypatch.setattr(symbolic.SymbolicSearch, "_judge", lambda *it: here.append(1) or judge(*it))
    monkeypatch.setattr(threading, "active_count", lambda: 1)  # an idle thread would forbid forks
    found = {}

    for jobs in (1, 3):
        here.clear()
        code, scope = searched(check, ONE, dropping(condition), f"--data symbolic --jobs {jobs}")
        found[jobs] = len(here), (code, scope | {"seconds": 0})

    assert found[1][1] == found[3][1]
    assert found[1][1][0] == (Exit.OK if "< 3" in condition else Exit.BROKEN)
    assert found[3][0] < found[1][0]
