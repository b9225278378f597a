"""A page that omits a stored record is no pass, unless its frontend need not know of the record.

A *page* is the reply to a consumer's read. Frontend f writes the offsets 0 and 1, and frontend g
learns of them only by a refresh and a recovery.

`log` returns the report on some events. `OPENED` registers the segment S0 on store b, and `SEALED`
seals it at 2. `append(2, {"ok": 1})` stores two records up to offset 1, `adopted(1)` acknowledges
them, and `fence(2)` answers with the end offset 2. `entry` is a command at an index of the control
plane's log.
"""

import pytest

from extensions.observe.tests.logs.test_judge_logs import (
    OPENED,
    S0,
    S1,
    SEALED,
    adopted,
    append,
    entry,
    fence,
    log,
)
from malachi_model.extensions.observe.logs.checks import delivery, segments
from malachi_model.extensions.observe.logs.formats.log_format import FORMAT, KINDS
from testbed.histories.cluster_logs import judged, run_of
from testbed.simulation.event_log import event_log_lines

ROOT, CHILD = S0[0], ["t", 1]
WRITTEN = (*OPENED, append(2, {"ok": 1}), adopted(1))
"""The offsets 0 and 1 are stored in segment S0 and acknowledged."""
CLOSED = (*WRITTEN, fence(2), SEALED)
"""Then S0 is fenced and sealed at 2."""
IN_S1 = adopted(2) | {"args": {"range": ROOT, "segment": S1, "last": 2}}
ROLLED = (
    *CLOSED,
    entry(4, "register_segment", ROOT, S1, ["b"], 2),
    append(1, {"ok": 2}, segment=S1),
    IN_S1,
)
"""Then offset 2 is stored and acknowledged in the next segment, S1."""
EXPIRED = entry(4, "delete_segment", S0)
SPLIT = entry(4, "split_range", ROOT, reply={"ok": [CHILD, ["t", 2]]})
PASS, HARM, UNDECIDED = 0, 1, 3


def call(name, node, **args):
    """Return the event of a frontend's call."""
    return {"event": name, "node": node, "args": args}


def refreshed(index, unreachable=()):
    """Return the event in which g installs the metadata as of this log index."""
    return call("put_cache", "g", unreachable=unreachable) | {"index": index}


def restarted(index, node="g"):
    """Return the event in which a frontend starts with the metadata as of this log index."""
    unset = dict.fromkeys(("spread_by", "min_domains"))
    options = {"replication_factor": 1, "segment_max_bytes": 99, "placement_policy": "hard"}
    opened = call("open", node, brokers=["b"], broker_attributes={}, **options, **unset)
    return opened | {"index": index}


def recovered(end, node="g"):
    """Return the event in which a frontend learns the range's end; None if it gets no answer."""
    if end is None:
        return call("seed_unrecovered_range", node, range=ROOT, min_seq=1)
    return call("seed_range_state", node, range=ROOT, next_offset=end, min_seq=1)


def empty(node, start, stop=None):
    """Return a page without records, which moves the cursor from `start` to `stop` if given."""
    page = call("read_consume", node, range=ROOT, cursor=[0, start], max=1)
    return page | {"reply": {"ok": [[], [0, stop or start], []]}, "effects": []}


def done(node, range_id=ROOT, cursor="start"):
    """Return a page of `stream_history` that has no records, and says that nothing is left."""
    page = call("stream_history", node, range=range_id, cursor=cursor, max=1)
    return page | {"reply": {"ok": [[], "done"]}}


def read_whole(offset):
    """Return the event in which frontend h reads the range up to and including this offset."""
    asked = {"primary": "b", "segment": S0, "offset": 0, "max": 9}
    got = {"ok": [{"key": "k", "value": "v", "offset": each} for each in range(offset + 1)]}
    effects = [{"kind": "read", "request": asked, "reply": got}]
    return call("read_history", "h", range=ROOT) | {"reply": got, "effects": effects}


def verdict(*events, **more):
    """The exit code that `durability` alone gives; the calls need not be those of the reference."""
    report = log(*events, kinds=KINDS, **more)
    assert "malformed" not in report.flaws, report.flaw_lines()
    report.impossible.clear()
    return report.exit(["durability"])


CASES = {
    "its own record": ([*WRITTEN, empty("f", 1)], HARM),
    "its own record, in a history": ([*WRITTEN, done("f")], HARM),
    "a history that was done before": ([*WRITTEN, done("f", cursor="done")], PASS),
    "caught up": ([*WRITTEN, empty("f", 2)], PASS),
    "acknowledged after the page": ([*WRITTEN[:3], empty("f", 0), adopted(1)], PASS),
    "restarted, not yet recovered": ([*WRITTEN, restarted(2, "f"), done("f")], PASS),
    "a stale view": ([*WRITTEN, empty("g", 0)], PASS),
    "refreshed, not yet recovered": ([*CLOSED, refreshed(3), empty("g", 0)], PASS),
    "refreshed and recovered": ([*CLOSED, refreshed(3), recovered(2), empty("g", 0)], HARM),
    "refreshed before the record": (
        [*OPENED, refreshed(2), *WRITTEN[2:], recovered(2), empty("g", 0)],
        PASS,
    ),
    "the vnode did not answer": (
        [*CLOSED, refreshed(3, unreachable=["vnode_0"]), recovered(2), empty("g", 0)],
        PASS,
    ),
    "the view is older than the segment": (
        [*ROLLED, refreshed(3), recovered(2), empty("g", 2)],
        PASS,
    ),
    "the view may be older than the record": (
        [*WRITTEN, refreshed(2), recovered(2), empty("g", 0)],
        UNDECIDED,
    ),
    "the recovery may be older than the view": (
        [*CLOSED, refreshed(3), recovered(0), empty("g", 0)],
        UNDECIDED,
    ),
    "a mute primary, and a known end": (
        [*OPENED, recovered(0), *CLOSED[2:], refreshed(3), recovered(None), done("g")],
        PASS,
    ),
    "a mute primary after a restart": (
        [*WRITTEN, done("g"), restarted(2), recovered(None), done("g")],
        HARM,
    ),
    "expired": ([*CLOSED, EXPIRED, empty("f", 0)], PASS),
    "expired within the skew": ([*CLOSED, empty("f", 0), EXPIRED | {"time": 715}], PASS),
    "the deletion may be logged late": ([*CLOSED, empty("f", 0), EXPIRED], UNDECIDED),
    "expired much later": ([*CLOSED, empty("f", 0), EXPIRED | {"time": 70_000}], HARM),
    "stuck at an expired segment": ([*ROLLED, EXPIRED | {"index": 5}, empty("f", 0)], HARM),
    "commands are missing": ([*CLOSED, empty("f", 0), SPLIT | {"index": 9}], UNDECIDED),
    "a skip of stored records": ([*ROLLED, empty("g", 0, 2)], HARM),
    "a skip of expired records": ([*ROLLED, EXPIRED | {"index": 5}, empty("g", 0, 2)], PASS),
    "only read, then cut off": ([*WRITTEN, read_whole(2), fence(2), SEALED], UNDECIDED),
    "only read, then omitted": (
        [*WRITTEN, read_whole(2), refreshed(2), recovered(3), empty("g", 2)],
        UNDECIDED,
    ),
    "only read, and a stale view": ([*WRITTEN, read_whole(2), empty("f", 2)], PASS),
    "an ancestor may hold other keys": ([*CLOSED, SPLIT, done("f", CHILD)], UNDECIDED),
    "an ancestor that was read": ([*CLOSED, SPLIT, done("f", CHILD, [0, 2])], PASS),
}


@pytest.mark.parametrize(("events", "code"), CASES.values(), ids=CASES)
def test_an_omitted_record_is_harm_only_if_it_was_due_and_stored(events, code):
    assert verdict(*events) == code


def test_an_omission_is_undecided_if_a_truncated_log_may_lack_the_deletion():
    assert verdict(*WRITTEN, empty("f", 0), is_whole=False) == UNDECIDED


def test_without_a_bound_on_the_skew_no_page_is_harm():
    events = [{"time": at, **each} for at, each in enumerate([*WRITTEN, empty("f", 0)])]

    report = judged([{"format": FORMAT, "kinds": list(KINDS)}, *events, {"footer": {}}])

    assert (report.harm, len(report.signs)) == ([], 1)


def test_an_acknowledgement_may_come_later_in_the_log_than_the_page():
    events = [*CLOSED, refreshed(3), recovered(2), empty("g", 0)]
    timed = [{"time": 100 * at, **each} for at, each in enumerate(events, 1)]

    assert verdict(*sorted(timed, key=lambda each: each["node"] == "f")) == HARM


def test_a_page_is_reported_once_with_the_record_that_it_omits():
    (harm,) = log(*ROLLED, empty("g", 0, 3), kinds=KINDS).harm

    assert (harm.place.line, [each.line for each in harm.contradicts]) == (11, [5])
    assert harm.text == (
        "a consumer is moved from 0 to 3, but offset 1 is acknowledged in segment t/r0/s0,"
        " which has not expired"
    )


def test_an_omission_is_found_before_the_bounded_memory_forgets_its_records(monkeypatch):
    monkeypatch.setattr(delivery, "RECORDS", 8)
    monkeypatch.setattr(delivery, "WINDOW", 4)
    monkeypatch.setattr(segments, "SEGMENTS", 1)
    more = [each for last in range(2, 40) for each in (append(1, {"ok": last}), adopted(last))]
    bound = entry(3, "bind_topic_policy", "t", "p")
    page = bound, refreshed(3), recovered(12), empty("g", 9)
    later = bound | {"index": 4, "time": 80_000}, fence(0, segment=S1, time=90_000)

    report = log(*WRITTEN, *more[:20], *page, *more[20:], *later, kinds=KINDS)

    assert [each.text.split(", ")[1] for each in report.harm] == [
        "but offset 9 is acknowledged in segment t/r0/s0"
    ]


@pytest.mark.slow
def test_no_run_in_which_a_consumer_misses_a_record_passes():
    runs = map(run_of, range(2015, 2065))
    of_copies = "no_acknowledged_record_is_lost"  # a record may be listed again before it is read
    missed = [
        each
        for each in runs
        if any(harm.kind == "lost" and harm.invariant != of_copies for harm in each.harm)
    ]

    reports = [judged(event_log_lines(each)) for each in missed]

    assert {each.exit() for each in reports} == {HARM, UNDECIDED}
    assert any(harm.rule_id == "RDG-18" for each in reports for harm in each.harm)
