"""Tests the invariants of `judge`, on logs of simulated clusters and on small written ones.

An event is *impossible* if no correct node could have logged it, and *harm* is a broken guarantee
to clients. A *stamp* is the state that a frontend logs with a call. `thinned(lines, kinds)` keeps
only those kinds of events. Names such as D02 are seeded defects, and ROL-3 is a rule of the
specification.
"""

import json
from dataclasses import fields
from functools import cache

import pytest

from malachi_model.checker.calls.unread_fields import UNREAD
from malachi_model.checker.conform.frontend.stand_ins.defective import (
    READS,
    broker_with_bug,
    faulty_broker_named,
)
from malachi_model.checker.json_codecs.terms import to_json_line
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.logs import log_checker
from malachi_model.extensions.observe.logs.calls.continuity import (
    SETS,
    unexplained_field,
    unlogged_calls,
)
from malachi_model.extensions.observe.logs.checks import controlplane, segments, stores
from malachi_model.extensions.observe.logs.formats import stamps
from malachi_model.extensions.observe.logs.formats.log_format import (
    FORMAT,
    KIND_OF,
    KINDS,
    RECOMMENDED,
)
from malachi_model.extensions.observe.logs.log_checker import EventLogChecker
from malachi_model.extensions.observe.logs.reading.lines import events_from_lines
from malachi_model.extensions.observe.logs.results.log_report import LogReport
from malachi_model.reference.frontend import Frontend
from testbed.histories.cluster_logs import (
    HIGH,
    departing,
    judged,
    run_of,
    run_with_holes,
    stored,
    thinned,
)
from testbed.simulation.event_log import event_log_lines
from testbed.simulation.run_types import CallRecord
from tests.support.adapters.production_broker import careful

S0, S1 = [["t", 0], 0], [["t", 0], 1]
"""The ids of the first two segments in range 0 of topic t."""


@cache
def correct():
    """Return a stored log of a correct run as JSON, so that each test parses its own copy."""
    return json.dumps(stored("delayed")[0])


def log(*events, kinds=("command", "append", "fence", "produce"), is_whole=True):
    """Return the report on these events, 100 ms apart. Only a log that `is_whole` has a footer."""
    header = {"format": FORMAT, "kinds": list(kinds), "skew_ms": 10, "since": 0}
    timed = [{"time": 100 * at, **each} for at, each in enumerate(events, 1)]
    return judged([header, *timed, *([{"footer": {}}] if is_whole else [])])


def entry(index, *command, reply="ok"):
    """Return the event in which the control plane applies a command at this log index."""
    return {"event": "command", "node": "log", "index": index, "command": command, "reply": reply}


def append(count, reply, **more):
    """Return store b's append of `count` records to S0. A reply `{"ok": n}` has the last offset."""
    return {"event": "append", "node": "b", "segment": S0, "count": count, "reply": reply, **more}


def fence(end, **more):
    """Return the event in which store b fences S0, and answers with this end offset."""
    return {"event": "fence", "node": "b", "segment": S0, "reply": {"ok": [end, 9]}, **more}


def adopted(last):
    """Return the event in which frontend f acknowledges S0 up to the offset `last`."""
    args = {"range": S0[0], "segment": S0, "last": last}
    return {"event": "adopt_offsets", "node": "f", "args": args}


def broken_rule_ids(report):
    """Return the rule that each impossible event violates."""
    return [each.rule_id for each in report.impossible]


OPENED = (
    entry(1, "create_topic", "t", 1, reply={"ok": ["t", 0]}),
    entry(2, "register_segment", S0[0], S0, ["b"], 0),
)
"""The topic is created, and S0 is registered on store b from offset 0."""
SEALED = entry(3, "seal_segment", S0, 2, 9, 0)
"""S0 is sealed with a length of 2."""
COPIED = {"event": "copy", "node": "follower", "segment": S0, "end": 2}
DROP = {"event": "drop", "node": "b", "segment": S0}


@pytest.mark.parametrize("has_stamps", [True, False])
def test_the_complete_log_of_a_correct_run_passes(has_stamps):
    report = judged(thinned(json.loads(correct()), KINDS, has_stamps=has_stamps))

    assert report.exit() == Exit.OK, list(report.report_lines())


@pytest.mark.slow_except(every=4)
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("seed", range(6))
def test_an_incomplete_log_raises_no_false_alarm(seed):
    report = judged(run_with_holes(seed)[1])

    assert not report.impossible
    assert "malformed" not in report.flaws


def test_offsets_beyond_64_bits_are_checked_without_an_alarm():
    (lines,) = stored("beyond-64-bits")
    report = judged(lines)

    assert max(each["reply"]["ok"] for each in lines if is_stored(each)) > 2**64
    assert (report.impossible, "malformed" in report.flaws) == ([], False)


def is_stored(line):
    return line.get("event") == "append" and "ok" in line["reply"]


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("name", ["D02", "D05", "D36", "D41", "D58"])
def test_the_recommended_kinds_of_events_suffice_to_find_the_wrong_call(name):
    run = departing(faulty_broker_named(name), actions=30)
    step = run.steps[run.mismatch.step]

    first = judged(event_log_lines(run, RECOMMENDED)).impossible[0].place

    assert (first.time, first.node, first.name) == (step.time, "f1", step.op)


def test_a_page_with_too_many_records_cites_the_rule_on_page_size():
    run = departing(faulty_broker_named("P1"), actions=30)

    assert judged(event_log_lines(run, RECOMMENDED)).impossible[0].rule_id == "RDG-9"


def with_a_free_reader(*faults):
    """Return the first run whose log a free reader changes, with that log and the correct one.

    A free reader asks the stores differently from the reference, but in an allowed way.
    """
    for seed in range(50):
        run = run_of(seed, broker_with_bug("free", "", READS, careful), faults=faults)
        lines, correct = (
            list(event_log_lines(run)),
            list(event_log_lines(run_of(seed, faults=faults))),
        )
        if lines != correct:
            return run, lines, correct
    raise AssertionError("the reader changes no log")


@pytest.mark.slow
def test_a_reader_that_asks_stores_in_its_own_way_is_allowed():
    run, lines, _ = with_a_free_reader("lose", "expire")

    assert (run.mismatch, judged(lines).impossible) == (None, [])


@pytest.mark.slow
def test_the_first_call_that_differs_in_an_allowed_way_is_named_and_fails_nothing():
    _, lines, correct = with_a_free_reader("delay")
    differing = next(at for at, each in enumerate(lines) if each != correct[at]) + 1

    report, plain = judged(lines), judged(correct)

    first = report.as_json()["allowed"][0]
    assert (first["first"]["line"], first["by"][:19]) == (differing, "the freedom `reads`")
    assert any(
        f"log:{differing} " in each and "is allowed" in each for each in report.report_lines()
    )
    assert (report.exit(), plain.variations) == (plain.exit(), {})


def test_a_fault_is_found_without_stamps():
    run = departing(faulty_broker_named("D58"), actions=20)

    assert judged(event_log_lines(run, has_stamps=False)).impossible[0].invariant == "read"


def test_every_field_of_a_frontend_is_in_its_stamp_or_a_known_exception():
    others = {"options", "view", "journal", "guessed"} | {"durable", "closed"}  # of the repairs

    assert {each.name for each in fields(Frontend)} <= {*stamps.FIELDS.values(), *others, *UNREAD}


@pytest.mark.slow
def test_the_tables_of_unlogged_calls_allow_every_change_that_the_reference_makes():
    calls = [one for seed in range(6) for one in run_of(seed).steps if isinstance(one, CallRecord)]
    for call in (each for each in calls if KIND_OF.get(each.op) in SETS):
        may = unlogged_calls(frozenset(KINDS) - {KIND_OF[call.op]})
        assert "view" in may.sets or call.before.view == call.after.view
        assert "journal" in may.sets or call.before.journal == call.after.journal
        for one in call.after.sequences:
            held = (stamps.local_fields(each, one) for each in (call.before, call.after))
            both = [stamps.RangeStamp(*each, None, ()) for each in held]
            assert unexplained_field(*both, may, has_view=False) is None, call.op


def test_a_change_without_a_call_is_impossible_unless_lines_or_kinds_are_missing():
    lines = json.loads(correct())
    lines.remove(next(each for each in lines if each.get("event") == "produce_plan"))
    whole = thinned(lines, KINDS)

    assert judged(whole).impossible[0].invariant == "continuity"
    assert not judged(lines).impossible
    assert not judged([whole[0] | {"kinds": ["seal", "roll"]}, *whole[1:]]).impossible


def test_views_and_replies_are_compared_with_the_control_planes_log():
    lines = json.loads(correct())
    # Make a refresh and a command each claim the wrong log index.
    next(each for each in reversed(lines) if each.get("event") == "put_cache")["index"] = (
        dict.fromkeys(dict(lines[0]["vnodes"]), 1)
    )
    next(each for each in lines if each.get("event") == "produce_plan")["effects"][0]["index"] = 1

    assert [each.invariant for each in judged(lines).impossible] == ["replies", "refresh"]


def test_an_incomplete_stamp_is_undecided():
    lines = [
        each | {"before": {}, "after": {}} for each in thinned(json.loads(correct()), ["seal"])
    ]

    report = judged(lines)

    assert (report.impossible, report.exit(["seal"])) == ([], Exit.UNDETERMINED)


@pytest.mark.parametrize(
    ("events", "broken"),
    [
        ([append(2, {"ok": 1}), append(1, {"ok": 1})], ["ROL-31"]),
        ([append(2, {"ok": 1}), append(1, {"ok": 5})], []),
        ([append(2, {"ok": 1}), fence(1)], ["ROL-43"]),
        ([fence(2), fence(3)], ["ROL-1"]),
        ([fence(HIGH), append(2**31, {"ok": HIGH + 2**31 - 1})], ["ROL-2"]),
        ([fence(2**70), fence(2**70)], []),
        ([fence(2**70), fence(2**70 + 1)], ["ROL-1"]),
        ([fence(-(2**63) - 1), fence(-(2**63) - 2)], ["ROL-1"]),
        ([fence(2), DROP, append(1, {"ok": 0})], []),
        ([fence(2, n=1), append(1, {"ok": 0}, n=3)], []),
        ([*OPENED, append(1, {"ok": 0}), adopted(1)], ["PRD-34"]),
        ([*OPENED, SEALED, fence(2)], []),
        ([*OPENED, SEALED, fence(3)], ["ROL-3"]),
        # The seal is at 300 ms. A store may log its answer 1,000 ms late, plus twice the skew.
        ([*OPENED, SEALED, fence(2, time=1320)], []),
        ([*OPENED, SEALED, fence(2, time=1321)], ["ROL-3"]),
        ([*OPENED, adopted(1), append(2, {"ok": 1}, time=1320)], []),
        ([*OPENED, adopted(1), append(2, {"ok": 1}, time=1321)], ["PRD-34"]),
        ([*OPENED, append(3, {"ok": 2}), adopted(1), DROP, append(2, {"ok": 1}, time=9000)], []),
        ([*OPENED, append(2, {"error": "timeout"}), COPIED, adopted(1)], ["PRD-34"]),
        ([*OPENED, entry(3, "delete_segment", S0)], ["RNG-20"]),
        ([*OPENED, OPENED[1] | {"node": "follower"}], []),
        ([*OPENED, OPENED[1] | {"reply": {"error": "sealed"}}], ["RNG-43"]),
        ([*OPENED, entry(9, "delete_segment", S0)], []),
        ([*OPENED, entry(9, "delete_segment", S0) | {"previous": 2}], ["RNG-20"]),
        ([OPENED[1], SEALED, entry(4, "register_segment", S0[0], S1, ["b"], 3)], ["RNG-16"]),
        ([*OPENED, SEALED, entry(4, "register_segment", S0[0], S1, ["b"], -2)], ["RNG-16"]),
        ([SEALED, entry(4, "register_segment", S0[0], S1, ["b"], 3)], []),
    ],
)
def test_stores_and_the_control_plane_are_judged_as_far_as_the_log_tells(events, broken):
    assert broken_rule_ids(log(*events)) == broken


def test_a_sealed_length_that_only_a_non_replica_confirms_is_undecided(golden):
    report = log(*OPENED, fence(3), fence(2, node="stranger"), SEALED)

    assert (report.impossible, report.exit(["lengths"])) == ([], Exit.UNDETERMINED)
    golden("judge", report.flaw_lines()[0])


def test_a_missing_answer_counts_only_once_the_store_is_logged_beyond_the_skew():
    assert broken_rule_ids(log(*OPENED, SEALED, fence(3, time=320), is_whole=False)) == []
    assert broken_rule_ids(log(*OPENED, SEALED, fence(3, time=321), is_whole=False)) == ["ROL-3"]


def test_an_undecidable_acknowledgement_does_not_delay_a_later_violation():
    checker, header = (
        EventLogChecker(LogReport()),
        {"format": FORMAT, "kinds": ["fence"], "skew_ms": 0, "since": 0},
    )
    events = enumerate([*OPENED, adopted(1), SEALED, fence(3)], 1)
    lines = map(to_json_line, [header, *({"time": at, **each} for at, each in events)])

    for event in events_from_lines(lines, checker.report):
        checker.add_event(event)

    assert broken_rule_ids(checker.report) == ["ROL-3"]


def test_a_snapshot_lets_a_log_begin_in_the_middle():
    snapshot = {"event": "snapshot", "node": "log", "index": 2, "state": {}}

    assert broken_rule_ids(log(snapshot, SEALED)) == ["RNG-19"]


def test_an_acknowledged_record_above_the_sealed_end_fails_unless_harm_is_allowed():
    report = log(*OPENED, append(3, {"ok": 2}), adopted(2), fence(2, node="follower"), SEALED)

    assert ([each.rule_id for each in report.harm], report.impossible) == (["ROL-35"], [])
    assert (report.exit([]), report.exit([], allows_harm=True)) == (Exit.BROKEN, Exit.OK)


def test_tiny_memory_limits_give_an_undecided_verdict_and_no_false_alarm(monkeypatch):
    windows = {"VERSIONS": controlplane, "WAITING": log_checker, "COPIES": stores}
    for name, module in (windows | dict.fromkeys(("SEGMENTS", "CLAIMS"), segments)).items():
        monkeypatch.setattr(module, name, 3)
    header, *events = stored("endless")[0]  # the first 900 lines of `endless_log(100)`

    for order in (events, sorted(events, key=lambda each: each["node"])):
        report = judged([header, *order, {"footer": {}}])
        assert (report.impossible, report.exit()) == ([], Exit.UNDETERMINED)
    shown = (one for each in events for one in each.get("before", {}).get("ranges", ()))
    assert max(len(each["segments"]) for each in shown) < 30
