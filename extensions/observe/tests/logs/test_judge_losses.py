"""A log that lost records is no pass, and a correct one passes in the spellings of real loggers.

`log` returns the report on some events. `OPENED` registers the segment S0 on store b, and `SEALED`
seals it at 2. `append(2, {"ok": 1})` stores two records up to offset 1, `adopted(1)` acknowledges
them, and `fence(2)` answers with the end offset 2. `entry` is a command at an index of the control
plane's log.

*Harm* is a proven loss. A *cut* log lacks its end, so later events might still undo a loss. Exit
code 0 is a pass, 1 a failure, 2 bad input, and 3 undecided.
"""

import json
from itertools import islice

import pytest

from extensions.observe.tests.logs.test_judge_input import correct, lines_of, text_of
from extensions.observe.tests.logs.test_judge_logs import (
    COPIED,
    DROP,
    OPENED,
    S0,
    S1,
    SEALED,
    adopted,
    append,
    broken_rule_ids,
    entry,
    fence,
    log,
)
from extensions.observe.tests.support.log_reports import gist_of
from extensions.observe.tests.support.more_brokers import FAULTY_BROKERS
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.logs.formats.log_format import FORMAT, KINDS, RECOMMENDED
from malachi_model.extensions.observe.logs.log_checker import EventLogChecker, judge_events
from malachi_model.extensions.observe.logs.reading.lines import events_from_lines
from malachi_model.extensions.observe.logs.results.log_report import LogReport
from malachi_model.reference.hashing import position_of
from testbed.histories.cluster_logs import (
    first_alarming_cut,
    judged,
    logs_to_cut,
    outside_the_log,
    run_of,
    stored,
    thinned,
)
from testbed.simulation.event_log import event_log_lines, with_hashes

WRITTEN = (*OPENED, append(2, {"ok": 1}), adopted(1))
"""The offsets 0 and 1 are stored in segment S0 and acknowledged."""
CLOSED = (*WRITTEN, fence(2), SEALED)
"""Then S0 is fenced and sealed at 2."""
EXPIRED = (*CLOSED, entry(4, "delete_segment", S0))
TIMEOUT, FOOTER = {"error": "timeout"}, {"footer": {}}
ASKED = {"primary": "b", "segment": S0, "offset": 1, "max": 1}
EOF = {
    "event": "read",
    "node": "f",
    "args": {"range": S0[0], "offset": 1, "max": 1},
    "effects": [{"kind": "read", "request": ASKED, "reply": "eof"}],
}
"""A read in which the primary says that it has no offset 1."""
RANGE = dict.fromkeys(("counter", "sequence", "head", "roll", "fence")) | {
    "range": S0[0],
    "unrecovered": False,
    "block": [0, 2, 2, "active", []],
    "segments": [[0, 0, None, ["b"]]],
}
"""The logged state of range 0, with S0 as its active segment."""
SNAPSHOT = {"event": "snapshot", "node": "log", "index": 2, "state": {"ranges": [RANGE]}}
CHILD = RANGE | {"range": ["t", 1], "block": [0, 1, 2, "active", [0]], "segments": []}
IN_S1 = {"args": {"range": S0[0], "segment": S1, "last": 0}}
OTHER_KEYS = {"before": {"ranges": [CHILD | {"block": [1, 2, 2, "active", [0]]}]}}


def page(offset, value):
    """Return the event in which a consumer reads this value at this offset of S0."""
    got = {"ok": [{"key": "k", "value": value, "offset": offset}]}
    effects = [{"kind": "read", "request": ASKED | {"offset": offset}, "reply": got}]
    args = {"range": S0[0], "cursor": [0, offset], "max": 1}
    return {"event": "read_consume", "node": "g", "args": args, "effects": effects}


def leaving(offset):
    """Return a read that moves a consumer from this offset of range 0 on to its child range."""
    args = {"range": ["t", 1], "cursor": [0, offset], "max": 1}
    page = {"reply": {"ok": [[], [1, 0], []]}, "effects": [], "before": {"ranges": [CHILD]}}
    return {"event": "read_consume", "node": "g", "args": args, **page}


@pytest.mark.parametrize(
    ("events", "code"),
    [
        ([*WRITTEN, append(1, {"ok": 0}, incarnation=2)], 1),
        ([*WRITTEN, append(2, {"ok": 1}, node="c"), adopted(1) | {"node": "g"}], 1),
        ([*WRITTEN, DROP], 1),
        ([OPENED[0], entry(2, "register_segment", S0[0], S0, ["b"], 5), *WRITTEN[2:]], 1),
        ([*CLOSED, append(1, {"ok": 0}, node="c"), adopted(0)], 1),
        ([SNAPSHOT, adopted(2), SEALED, fence(2)], 1),
        ([*WRITTEN, EOF], 3),
        ([*WRITTEN, append(2, {"ok": 1}, node="c"), adopted(1)], 3),
        ([*WRITTEN, entry(9, "delete_segment", S1)], 3),
        ([*CLOSED, leaving(1)], 3),
        ([*EXPIRED, entry(5, "register_segment", S0[0], S1, ["c"], 0), adopted(0) | IN_S1], 3),
        ([*CLOSED, leaving(2), adopted(1)], 0),
        ([*EXPIRED, DROP, EOF, leaving(2)], 0),
        ([*EXPIRED, DROP, leaving(0)], 3),
        ([*EXPIRED, DROP, append(2, {"ok": 1}), adopted(1)], 3),
        ([*OPENED, fence(2), SEALED, EOF], 3),
        ([*WRITTEN, page(1, "v"), page(1, "v")], 0),
        ([*WRITTEN, page(1, "v"), page(1, "w")], 3),
        ([*WRITTEN, page(2, "v"), fence(2), SEALED], 3),
        ([*EXPIRED, DROP, append(1, {"ok": 0}), page(0, "w")], 3),
        ([*CLOSED, leaving(2), leaving(2) | {"node": "h", **OTHER_KEYS}], 3),
        ([OPENED[0], entry(2, "register_segment", S0[0], S0, ["b"], 1), *WRITTEN[2:]], 3),
        ([append(3, {"ok": 2}), OPENED[1], adopted(2), fence(2, node="c"), SEALED], 3),
        ([*WRITTEN, append(1, {"ok": 2}), fence(2, node="c"), SEALED, DROP], 0),
        ([*CLOSED, entry(4, "set_segment_replicas", S0, ["c"]), DROP, append(1, {"ok": 0})], 0),
        ([*OPENED, append(3, {"ok": 2}), append(2, {"ok": 1}, node="c"), adopted(1)], 3),
        ([*OPENED, append(3, {"ok": 2}, node="c"), *WRITTEN[2:]], 0),
    ],
)
def test_acknowledged_records_are_followed_through_the_log(events, code, golden):
    report = log(*events, kinds=KINDS)

    printed = "\n".join(report.report_lines())
    assert report.exit(["durability"]) == code, printed
    golden("judge", gist_of(printed))
    assert not report.impossible


@pytest.mark.parametrize(
    ("events", "broken"),
    [
        ([fence(2), append(1, TIMEOUT), append(1, {"ok": 2})], ["ROL-2"]),
        ([append(2, {"ok": 1}), append(1, TIMEOUT), append(1, {"ok": 0})], ["ROL-31"]),
        ([append(2, {"ok": 1}), append(1, TIMEOUT), append(1, {"ok": 3})], []),
        ([append(2, {"ok": 1}), fence(2, reply=TIMEOUT), append(1, {"error": ["sealed", 2]})], []),
        ([*OPENED, SNAPSHOT], []),
        ([*OPENED, SNAPSHOT | {"state": {}}], ["RNG-43"]),
    ],
)
def test_a_failed_request_or_a_snapshot_hides_nothing(events, broken):
    assert broken_rule_ids(log(*events, kinds=KINDS)) == broken


def test_a_store_that_forgets_its_fence_in_a_restart_is_no_pass(golden):
    report = log(fence(2), append(1, {"ok": 2}, incarnation=2))

    assert report.exit(["stores"]) == Exit.UNDETERMINED
    golden("judge", report.flaw_lines()[0])


def timed(events, **header):
    """Return a header and these events, 100 ms apart, without a footer."""
    lines = [{"time": 100 * at, **each} for at, each in enumerate(events, 1)]
    return [{"format": FORMAT, "kinds": list(KINDS), "skew_ms": 10, **header}, *lines]


@pytest.mark.parametrize("events", [(adopted(2), SEALED), (SEALED, adopted(2))])
def test_a_loss_is_announced_before_the_log_ends(events):
    heard = []
    checker = EventLogChecker(LogReport(announce=lambda word, _: heard.append(word)))
    text = text_of(timed([*OPENED, *events, SEALED | {"index": 4}]))

    for event in events_from_lines(text.splitlines(), checker.report):
        checker.add_event(event)

    assert heard == ["harm"]


@pytest.mark.parametrize(("skew", "code"), [(10, Exit.BROKEN), (5000, Exit.UNDETERMINED)])
def test_each_file_has_its_own_skew(tmp_path, skew, code):
    store = timed([append(2, {"ok": 1}, time=900)], skew_ms=skew, since=-20_000)
    (tmp_path / "log").write_bytes(text_of(timed([*OPENED, SEALED])))
    (tmp_path / "store").write_bytes(text_of(store))

    assert run(["judge", *map(str, tmp_path.iterdir())]) == code


def without(term, *names):
    """Return a JSON value without the fields of these names, at any depth."""
    if isinstance(term, dict):
        return {key: without(each, *names) for key, each in term.items() if key not in names}
    return [without(each, *names) for each in term] if isinstance(term, list) else term


def test_a_log_that_lacks_what_its_header_declares_is_undecided(golden):
    header, *events, _ = lines = lines_of(correct())
    # Four ways to fall short: no reads, no replies, a node that logs only reads, and a gap between
    # two recordings.
    unread = judged([header, *thinned(lines, KINDS.keys() - {"read"})[1:]])
    mute = [each | {"reply": "(absent)"} if "args" in each else each for each in lines]
    thin = thinned([header, *(each for each in events if each["node"] == "f2")], ["read"])
    others = [header, *(each for each in events if each["node"] != "f2"), FOOTER]
    seam = without([header, *events[:20], FOOTER, header, *events[40:], FOOTER], "n")

    assert unread.exit(["read"]) == log(*OPENED, kinds=KINDS).exit() == Exit.UNDETERMINED
    golden("judge", list(unread.report_lines()), ": read")
    assert {judged(each).exit() for each in (mute, others + thin, seam)} == {Exit.UNDETERMINED}


@pytest.mark.parametrize(
    "form",
    [
        b"\x1b[22m12:00 mfa={M,f,1} [info] %s\x1b[0m\n",
        b'%s\n{:error, :timeout}\n[info] split {"t", 0} %%{"a" => 1}\n',
    ],
)
def test_what_an_elixir_logger_writes_around_events_is_no_damage(form):
    lines = [{"until": None, "after": None, **each} for each in lines_of(correct())]
    text, report = b"".join(form % json.dumps(each).encode() for each in lines), LogReport()

    judge_events(events_from_lines(text.splitlines(keepends=True), report), EventLogChecker(report))

    assert (report.exit(), report.events) == (Exit.OK, len(lines) - 2)


def test_records_without_content_are_compared_by_hash_and_size():
    lines = without(with_hashes(lines_of(correct()), position_of), "key", "value")
    plan = next(each for each in lines if each.get("event") == "produce_plan")
    record = plan["reply"]["ok"][1][0]["records"][0]
    del record["offset"]

    assert judged(lines).exit() == Exit.OK
    record["hash"] += 1
    assert judged(lines).impossible[0].invariant == "produce"


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    ("name", "invariant"), [("N07", "refresh"), ("N11", "continuity"), ("N15", "produce")]
)
def test_the_recommended_kinds_show_journals_counters_and_placements(name, invariant):
    (broker,) = (each for each in FAULTY_BROKERS if each.name == name)
    runs = (run_of(seed, broker, actions=20, frontends=1) for seed in range(50))

    report = judged(event_log_lines(next(each for each in runs if each.mismatch), RECOMMENDED))

    assert report.impossible[0].invariant == invariant


def test_a_segment_may_have_had_another_start_before_the_log_began(golden):
    begun = entry(8, "delete_segment", S1), adopted(7), OPENED[1] | {"index": 9}

    report = log(*begun, fence(8), SEALED | {"index": 10})

    assert (report.impossible, report.harm, report.exit(["lengths"])) == ([], [], Exit.UNDETERMINED)
    golden("judge", report.flaw_lines()[0])


def test_a_wrong_length_is_a_violation_in_a_range_created_after_the_missing_commands():
    late = [each | {"index": each["index"] + 7} for each in (*OPENED, SEALED)]

    assert broken_rule_ids(log(*late, fence(8))) == ["ROL-3"]


@pytest.mark.parametrize(("time", "broken"), [(1000, []), (700_000, ["ROL-3"])])
def test_a_wrong_length_is_a_violation_only_long_after_the_missing_commands(time, broken):
    later = (
        entry(4, "register_segment", S0[0], S1, ["b"], 2),
        fence(8, segment=S1),
        entry(5, "seal_segment", S1, 1, 9, 0),
    )

    report = log(OPENED[1], fence(2), SEALED, *(each | {"time": time} for each in later))

    assert broken_rule_ids(report) == broken


@pytest.mark.slow
def test_a_history_decides_what_the_log_leaves_open(tmp_path, capsys):
    events, clients = tmp_path / "events", tmp_path / "clients"
    for seed, code in ((2064, Exit.OK), (2099, Exit.BROKEN), (2010, Exit.BROKEN)):
        for path, lines in zip((events, clients), stored(f"open-{seed}"), strict=True):
            path.write_bytes(text_of(lines))

        assert run(["judge", str(events), "--history", str(clients)]) == code
        assert "cause: unknown" not in capsys.readouterr().out


REFUSED = (
    *OPENED,
    entry(3, "register_segment", S0[0], S1, ["c"], 2, reply={"error": "active_segment_exists"}),
    append(1, {"ok": 2}, node="c", segment=S1),
    adopted(2) | {"args": {"range": S0[0], "segment": S1, "last": 2}},
)
"""Offset 2 is acknowledged in S1, although the control plane refused to register S1."""
LATER = entry(4, "create_topic", "u", 1, reply={"ok": ["u", 0]})
"""An unrelated command, which shows that the control plane's log goes on."""
AT_ITS_START = (fence(2), entry(4, "seal_segment", S0, 2, 9, 0))
"""S0 is sealed exactly where S1 starts, so S1 could still be registered."""
DELETED = entry(5, "delete_segment", S0)
SPLIT = entry(5, "split_range", S0[0], reply={"ok": [["t", 1], ["t", 2]]})


@pytest.mark.parametrize(
    ("later_events", "is_whole", "is_harm"),
    [
        ([LATER], False, False),
        ([LATER], True, True),
        ([LATER | {"time": 700_000}], False, True),
        (AT_ITS_START, False, False),
        ([fence(3), entry(4, "seal_segment", S0, 3, 9, 0)], False, True),
        ([fence(3), entry(4, "seal_segment", S0, 3, 9, 0), DELETED], False, False),
        ([*AT_ITS_START, SPLIT], False, True),
    ],
)
def test_a_refused_segment_is_no_harm_while_a_cut_log_may_still_register_it(
    later_events, is_whole, is_harm
):
    report = log(*REFUSED, *later_events, kinds=KINDS, is_whole=is_whole)

    printed = "\n".join(report.report_lines())
    assert not report.impossible, printed
    assert (bool(report.harm), "may still be registered" in printed) == (is_harm, not is_harm)
    assert report.exit() == (Exit.BROKEN if is_harm else Exit.UNDETERMINED)


@pytest.mark.parametrize(
    ("before", "later_events", "is_whole", "is_harm"),
    [
        ([], [], False, False),
        ([], [], True, True),
        ([], [LATER], False, True),
        ([SPLIT | {"index": 4}], [], False, True),
    ],
)
def test_a_record_behind_the_seal_is_no_harm_while_a_cut_log_may_lack_the_deletion(
    before, later_events, is_whole, is_harm
):
    report = log(*CLOSED, *before, adopted(2), *later_events, kinds=KINDS, is_whole=is_whole)

    printed = "\n".join(report.report_lines())
    assert (bool(report.harm), "may have replaced" in printed) == (is_harm, not is_harm), printed
    assert report.exit() == (Exit.BROKEN if is_harm else Exit.UNDETERMINED)


@pytest.mark.parametrize(
    "again",
    [
        [DROP, append(1, {"ok": 0})],
        [append(2, {"ok": 1}, node="c"), adopted(1) | {"node": "g"}],
    ],
    ids=["rewound", "acknowledged twice"],
)
@pytest.mark.parametrize(
    ("later_events", "code"),
    [
        ([], Exit.UNDETERMINED),
        ([LATER | {"index": 3}], Exit.BROKEN),
        ([fence(0, segment=S1, time=70_000)], Exit.BROKEN),
    ],
)
def test_a_loss_is_proven_only_once_the_commands_up_to_its_time_are_logged(
    again, later_events, code
):
    assert log(*WRITTEN, *again, *later_events, kinds=KINDS, is_whole=False).exit() == code


def test_a_seal_below_an_acknowledged_record_is_harm_as_the_last_line_of_a_cut_log():
    assert log(*OPENED, adopted(2), SEALED, is_whole=False).harm


MOVED = (
    *CLOSED,
    entry(4, "set_segment_replicas", S0, ["c"]),
    COPIED | {"node": "c"},
    DROP,
    entry(5, "set_segment_replicas", S0, ["b"]),
    LATER | {"index": 6},
)
"""S0 moves from store b to c and back, but b has dropped its copy in between."""


@pytest.mark.parametrize(
    ("later_events", "is_whole", "is_harm"),
    [
        ([], False, False),
        ([], True, True),
        ([fence(0, segment=S1, time=700_000)], False, True),
        ([DROP | {"node": "c"}], False, False),
        ([DROP | {"node": "c"}, fence(0, segment=S1)], False, True),
    ],
)
def test_a_dropped_segment_is_no_harm_while_a_cut_log_may_still_copy_it_back(
    later_events, is_whole, is_harm
):
    report = log(*MOVED, *later_events, kinds=KINDS, is_whole=is_whole)

    printed = "\n".join(report.report_lines())
    assert not report.impossible, printed
    assert (bool(report.harm), "may still copy it" in printed) == (is_harm, not is_harm)
    assert report.exit() == (Exit.BROKEN if is_harm else Exit.UNDETERMINED)


@pytest.mark.parametrize(("end", "code"), [([], Exit.UNDETERMINED), ([FOOTER], Exit.BROKEN)])
def test_the_footer_of_one_vnode_does_not_close_the_log_of_another(tmp_path, end, code):
    ring = {"vnodes": [["v0", 0], ["v1", 2**31]]}
    own = [each | {"vnode": "v0"} for each in (*REFUSED, LATER)]
    other = LATER | {"node": "other", "vnode": "v1", "index": 1, "time": 5000}
    (tmp_path / "own").write_bytes(text_of([*timed(own, **ring), *end]))
    (tmp_path / "other").write_bytes(text_of([*timed([other], **ring), FOOTER]))

    assert run(["judge", *map(str, tmp_path.iterdir())]) == code


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("seed", [114508, 405895, 601579, 603742, 605022])
def test_no_cut_of_a_run_without_a_loss_raises_an_alarm(seed):
    """Each stored run has five logs. `first_alarming_cut` is 0 if no prefix raises an alarm."""
    assert list(map(first_alarming_cut, stored(f"no-loss-{seed}"))) == [0] * 5


@pytest.mark.slow
def test_no_cut_of_a_new_run_without_a_loss_raises_an_alarm():
    runs = map(logs_to_cut, range(30))
    whole = islice((logs for run, logs in runs if not outside_the_log(run)[0]), 2)

    assert [list(map(first_alarming_cut, logs)) for logs in whole] == [[0] * 5] * 2


@pytest.mark.parametrize(
    "events",
    [
        [
            *REFUSED,
            LATER,
            LATER | {"index": 5, "time": 700_000, "command": ["seal_topic", "u"], "reply": "ok"},
        ],
        [*MOVED, DROP | {"node": "c"}, fence(0, segment=S1)],
        [*OPENED, SEALED, fence(3)],
    ],
)
def test_the_search_over_cuts_finds_what_judging_each_prefix_finds(events):
    lines = timed(events, since=0)
    reports = (judged(lines[:at]) for at in range(len(lines) + 1))
    first = next(at for at, each in enumerate(reports) if each.harm or each.impossible)

    assert first_alarming_cut(lines) == first


def test_a_topic_that_is_created_again_does_not_keep_its_sealed_edge(golden):
    again = [each | {"index": each["index"] + 4} if "index" in each else each for each in REFUSED]
    old = (*OPENED, fence(9), entry(3, "seal_segment", S0, 9, 9, 0), entry(4, "delete_topic", "t"))
    later = LATER | {"index": 8}

    report = log(*old, *again, later, kinds=KINDS, is_whole=False)

    assert (report.impossible, report.harm) == ([], [])
    golden("judge", "\n".join(report.report_lines()))


@pytest.mark.slow
def test_a_policy_that_changes_during_a_produce_is_checked_only_if_it_is_logged():
    (lines,) = stored("policy-within-a-produce")
    placing = lines[200]
    stamps = placing["before"], placing["effects"][0]["view"]

    assert [each["topics"][0]["topic"]["policy"] for each in stamps] == ["x", "racks"]
    assert [each["request"] for each in placing["effects"][-2:]] == ["x", "racks"]
    assert not judged(lines).impossible

    placing["effects"][-1]["reply"] = {"spread_by": None}
    assert [each.place.line for each in judged(lines).impossible] == [201]

    del placing["effects"][-1]
    assert not judged(lines).impossible


@pytest.mark.parametrize("seed", [114508, 405895], ids=["refused", "deleted"])
def test_a_run_that_registers_an_unlisted_segment_behind_the_cut_raises_no_alarm(seed, golden):
    report = judged(stored(f"no-loss-{seed}")[0])

    assert (report.harm, report.impossible) == ([], [])
    golden("judge", "\n".join(report.report_lines()))
