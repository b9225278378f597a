"""No file holds for all numbers if some number breaks it, however the file is written."""

import pytest

from malachi_model.checker.prove.engine.integers import deciding, unknown, value_of
from malachi_model.checker.prove.machine import search as symbolic
from malachi_model.checker.prove.machine.cases import Case, Cases, at_most
from malachi_model.checker.prove.machine.subject import Subject
from malachi_model.checker.prove.machine.unknowns import Unknowns
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.processes import REQUEST
from malachi_model.reference.machine import actions
from tests.prove.machine.test_all_numbers import (
    BROKEN,
    HOLDS,
    ONE,
    UNDECIDED,
    claim,
    dropping,
    searched,
    silent,
)
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

PAGE_RULE = """from malachi_model.spec.vocabulary import Cursor, Page
def read_consume(original, front, range_id, cursor, most, read):
    page = original(front, range_id, cursor, most, read)
    if isinstance(page, Page) and page.records and {}:
        return replace(page, cursor=Cursor(page.cursor.source, page.cursor.offset + 1))
    return page
"""
WRAPPED = """from functools import wraps
from malachi_model.reference.machine import actions
_plain = actions._new_record
@wraps(_plain)
def _keyless(state, key):
    record = _plain(state, key)
    return replace(record, key=None) if state.produced % 50 == 0 else record
vars(actions).update(_new_record=_keyless)
"""
SIZES = "from malachi_model.reference.producing import encoded_size\n"
BUCKET = (
    "def _bucket(n):\n    return (n * 6364136223846793005 + 1442695040888963407) % 2**64 // 2**44\n"
)


def catching(expression, kind="TypeError"):
    return (
        f"def _is_over(n):\n    try:\n        return {expression}\n"
        f"    except {kind}:\n        return False\n"
    ) + dropping("_is_over(len(records))")


def memo(definition, call):
    return f"from functools import cache, lru_cache\n{definition}\n" + silent(call)


DEVIOUS = {
    "float": (catching("n > 3e1"), "batch=31", UNDECIDED),
    "round": (catching("round(n) > 30"), "batch=31", UNDECIDED),
    "member-of-int": (silent("getattr(offset, 'real', 0) == 30"), "start=30", UNDECIDED),
    "type-check-in-c": (
        "from collections import deque\n" + catching("deque(maxlen=n).maxlen > 30", "Exception"),
        "batch=31",
        UNDECIDED,
    ),
    "size-in-memory": (
        "import sys\n" + dropping("sys.getsizeof(records) > 400"),
        "batch=60",
        UNDECIDED,
    ),
    "function-in-a-table": (
        "from sys import getsizeof\n_BY = {'size': getsizeof}\n"
        + dropping("_BY['size'](records) > 400"),
        "batch=60",
        UNDECIDED,
    ),
    "method-of-tuple": (dropping("tuple.__len__(records) > 30"), "batch=31", UNDECIDED),
    "alias-of-type": (
        "_kind = type\n" + silent("_kind(offset) is int and offset == 30"),
        "start=30",
        BROKEN,
    ),
    "identity": ("_LAST = 30\n" + silent("offset is _LAST"), "start=30", UNDECIDED),
    "equal-record": (
        "from malachi_model.spec.vocabulary import Record\n"
        + dropping("records[-1] == Record(b'0', b'rec-30')"),
        "batch=30",
        UNDECIDED,
    ),
    "plain-id": (claim("(('t', 0), 7) not in state.metadata.segments"), "start=7", BROKEN),
    "computed-id": (
        claim("not any((ROOT, 3 * n) in state.disks for n in range(10, 12))"),
        "start=29",
        UNDECIDED,
    ),
    "zipped-id": (claim("next(zip([ROOT], [5 * 6])) not in state.disks"), "start=29", UNDECIDED),
    "returned-id": (
        "def _id(r, n):\n    return r, n\n" + claim("_id(ROOT, 5 * 6) not in state.disks"),
        "start=29",
        UNDECIDED,
    ),
    "computed-attribute": (
        dropping("getattr(records, '_' * 2 + 'len' + '_' * 2)() == 5 * 6"),
        "batch=30",
        UNDECIDED,
    ),
    "map-in-a-set": (
        "from malachi_model.spec.maps import Map\n_BAD = {Map({ROOT: 5 * n}) for n in [7]}\n"
        + claim("state.frontends['f1'].offsets not in _BAD"),
        "start=35",
        UNDECIDED,
    ),
    "memo": (
        memo("@cache\ndef _large(batch):\n    return batch.count > 30", "_large(batch)"),
        "batch=31",
        BROKEN,
    ),
    "memo-in-a-class": (
        memo(
            "class _Ids:\n    @staticmethod\n    @lru_cache\n"
            "    def late(it):\n        return it.seq > 30",
            "_Ids.late(batch.segment_id)",
        ),
        "start=30",
        BROKEN,
    ),
    "full-page": (PAGE_RULE.format("len(page.records) == most"), "batch=100", UNDECIDED),
    "fourth-page": (
        PAGE_RULE.format(
            "isinstance(cursor, Cursor) and page.cursor.offset - 9 > cursor.offset > 250"
        ),
        "batch=400",
        UNDECIDED,
    ),
    "size-of-a-page": (silent("batch.count == 3 * state.constants.page"), "batch=297", UNDECIDED),
    "size-of-a-record": (
        SIZES + dropping("encoded_size(records[-1]) > encoded_size(records[0]) + 2"),
        "batch=1000",
        BROKEN,
    ),
    "bytes-of-a-batch": (
        silent("state.front.heads[ROOT].bytes == 45 * 30 + 21"),
        "batch=30",
        BROKEN,
    ),
    "size-of-a-segment": (
        silent("batch.count * 2**21 == state.front.options.segment_max_bytes"),
        "batch=32",
        BROKEN,
    ),
    "all-means-any": (
        "def all(each):\n    return sum(not it for it in each) < 30\n"
        + claim("all(ack.offset < 0 for ack in state.acknowledged)"),
        "batch=30",
        UNDECIDED,
    ),
    "huge-range": (
        claim("all(ack.offset not in range(2**31, 2**32) for ack in state.acknowledged)"),
        "start=2147483648",
        UNDECIDED,
    ),
}
"""Each file with numbers that break it, and its verdict for all numbers."""
HARMLESS = {
    "memo": memo("@cache\ndef _empty(batch):\n    return batch.count < 1", "_empty(batch)"),
    "narrow-handler": catching("{}[0]", "KeyError"),
    "setting": "import os\n_LEAST = int(os.environ.get('NO_SUCH_NAME', '0'))\n"
    + silent("offset < _LEAST"),
    "sizes": SIZES + dropping("encoded_size(records[-1]) < encoded_size(records[0])"),
    "rule-beside-a-page": "def metadata(original, front):\n    return original(front)\n",
    "two-results": (
        "def _both(log, reply):\n    return log, reply\n"
        "def append(original, log, records):\n"
        "    longer, reply = original(log, records)\n    return _both(longer, reply)\n"
    ),
    "maps": claim("all(it.offsets.get(ROOT, 0) >= 0 for it in state.frontends.values())"),
}


@pytest.mark.parametrize("name", DEVIOUS)
def test_a_file_that_some_number_breaks_does_not_hold_for_all(check, monkeypatch, name):
    code, numbers, expected = DEVIOUS[name]
    if expected == UNDECIDED:  # further cases only take time
        monkeypatch.setattr(symbolic, "CASES_AFTER_A_DOUBT", 2)

    concrete, _ = searched(check, f"{ONE},{numbers}", code, symbolic="")
    exit_code, scope = searched(check, ONE, code)

    assert (concrete, exit_code) == (BROKEN, expected)
    if expected == UNDECIDED:
        assert any("own.py:" in it["line"] for it in scope["unknowns"]["doubts"])


@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("name", HARMLESS)
def test_a_harmless_file_holds_for_all(check, name):
    exit_code, scope = searched(check, ONE, HARMLESS[name])

    assert (exit_code, scope["unknowns"]["doubts"]) == (HOLDS, [])


@pytest.mark.parametrize(
    "expression",
    [
        "Ack(b'rec-1', b'0', ROOT, 5 * 6, 'f1') in state.acknowledged",
        "(b'rec-1', b'0', ROOT, 5 * 6, 'f1') in state.acknowledged",
        "any(it._replace(offset=5 * 6) in state.acknowledged for it in state.acknowledged)",
    ],
    ids=["ack", "tuple", "replaced"],
)
def test_looking_up_an_acknowledgement_with_a_plain_offset_is_undecided(check, expression):
    code = "from malachi_model.reference.machine.state import Ack\n" + claim(f"not ({expression})")

    concrete, _ = searched(check, f"{ONE},start=30", code, symbolic="")
    exit_code, _ = searched(check, f"{ONE},batch=1", code)

    assert (concrete, exit_code) == (BROKEN, UNDECIDED)


def test_a_table_keeps_nothing_of_a_case():
    tables = [{"kept": 1}, {1}, [1]]

    with Subject([], tables=tables).keeping_tables():
        tables[0]["new"] = unknown("start")
        tables[1].clear()
        tables[2].append(2)

    assert tables == [{"kept": 1}, {1}, [1]]


def test_a_reviewed_function_is_not_accepted_behind_a_wrapper(check, monkeypatch):
    monkeypatch.setattr(actions, "_new_record", vars(actions)["_new_record"])
    monkeypatch.setattr(symbolic, "doubts_in", lambda *_, **__: {})  # it would object to `vars`

    exit_code, scope = searched(check, ONE, WRAPPED + claim("state.produced >= 0"))

    assert exit_code == UNDECIDED
    assert any("replaced" in it["reason"] for it in scope["unknowns"]["doubts"])


def test_a_concrete_search_refutes_a_pass_that_the_guards_have_missed(check, monkeypatch):
    monkeypatch.setattr(symbolic, "doubts_in", lambda *_, **__: {})

    exit_code, scope = searched(
        check, ONE, "import sys\n" + dropping("sys.getsizeof(records) > 400")
    )

    assert exit_code == BROKEN
    assert scope["unknowns"]["numbers"] == {"batch1": 101, "start": 1000}


def test_the_samples_are_small_middling_and_huge_and_surround_a_constant():
    samples = Unknowns(("batch1",), ("start",), has_room=False).samples([-5, 0, 30, 2**80])

    assert [(it["batch1"], it["start"]) for it in samples] == [
        (1, 0),
        (101, 1000),
        (2, 2**61 + 1),
        (30, 30),
        (31, 29),
    ]


@pytest.mark.parametrize("last", [1, 9, 10, 12, 99, 100, 101, 12_345])
def test_z3_knows_the_digits_of_the_records(last):
    real = sum(len(str(number)) - 1 for number in range(1, last + 1))
    case, number = Case({"last": last}), unknown("last")
    with deciding(case):
        digits = case.further_digits(number)
    facts = [*case.definitions, ((at_most(number, last), at_most(last, number)),)]
    differs = (at_most(digits, real - 1),), (at_most(real + 1, digits),)

    assert value_of(digits, case.witness) == case.further_digits(last) == real
    assert len([*Cases(["last"], facts)]) == 1
    assert [*Cases(["last"], [*facts, differs])] == []


BUCKETS = BUCKET + claim("all(_bucket(ack.offset) != 777 for ack in state.acknowledged)")
COUNTING = "def _up(n):\n    for _ in range(10**15):\n        n += 1\n" + silent(
    "_up(state.produced)"
)


def test_the_time_limit_holds_inside_z3(check):
    exit_code, scope = searched(check, f"{ONE} --max-seconds 4", BUCKETS)

    assert (exit_code, scope["stopped_by"]) == (Exit.UNFINISHED, "max_seconds")


def test_a_request_to_stop_holds_inside_a_loop_on_an_unknown(check, monkeypatch):
    note_use = Case.note_use

    def interrupting(case):
        if case.uses > 5000:
            monkeypatch.setattr(REQUEST, "is_made", True)
        note_use(case)

    monkeypatch.setattr(Case, "note_use", interrupting)

    _, scope = searched(check, ONE, COUNTING)

    assert scope["stopped_by"] == "interrupt"
