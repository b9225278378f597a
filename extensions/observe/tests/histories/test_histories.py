"""Tests which client histories have an anomaly, which pass, and which stay undecided.

`produce(0, "a")` begins call 0. `{"ok": 0}` acknowledges it, `{"fail": 0}` refuses it, and
`{"lost": 0}` leaves its outcome unknown. `consume(9, 2)` begins call 9, a read from cursor 2 (by
default from the start). `page(9, 3, "c")` answers it with the record "c" and the next cursor, 3. A
`final` read goes to the end after all produces. `whole` adds a header and a footer.

In a verdict, `unread` counts the records that are neither confirmed nor lost, and `unplaced` the
reads that begin at a cursor which no page has returned.
"""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from extensions.observe.tests.support.client_histories import (
    Line,
    consume,
    page,
    produce,
    rec,
    whole,
)
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.histories.anomalies import HistoryVerdict
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.native import FORMAT, parse_events
from testbed.histories.generated_histories import DAMAGES, SHAPES, Cluster, SplitTopic, compared
from tests.support.harness.sampling import sample_and_sweep
from tests.support.outputs.schemas import validator

DATA = Path(__file__).parents[4] / "extensions/observe/tests/data/histories"
SCHEMA = validator("history")


def judged(*lines: Line) -> HistoryVerdict:
    """Return the verdict on a history with these lines."""
    return judge_history(parse_events(enumerate(whole(*lines), 1)))


def kinds(*lines: Line) -> list[str]:
    """Return the kind of each anomaly in a history with these lines."""
    return [each.kind for each in judged(*lines).anomalies]


def sent(*values: str) -> list[Line]:
    """Return the lines of one acknowledged produce for each value, one after the other."""
    return [
        line
        for number, value in enumerate(values)
        for line in (produce(number, value), {"ok": number})
    ]


def test_a_history_that_delivers_every_record_in_order_passes() -> None:
    verdict = judged(*sent("1", "2"), consume(9), page(9, 2, "1", "2"), consume(10, 2), page(10, 2))

    assert verdict.anomalies == []
    assert (verdict.produced, verdict.delivered, verdict.unread) == (2, 2, 0)


@pytest.mark.parametrize(
    ("lines", "kind"),
    [
        ([*sent("1", "2"), consume(9), page(9, 1, "2")], "lost"),
        ([*sent("1"), consume(9, final=True), page(9, 0)], "lost"),
        (
            [*sent("1", "2"), consume(9), page(9, 1, "1"), consume(10, 1, final=True), page(10, 1)],
            "lost",
        ),
        ([produce(0, "1", "2"), {"ok": 0}, consume(9), page(9, 1, "2")], "lost"),
        ([*sent("1", "2"), consume(8), page(8, 2, "1", "2"), consume(9), page(9, 2, "2")], "lost"),
        (
            [
                *sent("1"),
                consume(8),
                page(8, 1, "1"),
                consume(9, "start", "1", final=True),
                page(9, 0),
            ],
            "lost",
        ),
        ([*sent("1"), consume(9), page(9, 2, "1", "1")], "duplicated"),
        ([*sent("1"), consume(8), page(8, 1, "1"), consume(9, 1), page(9, 2, "1")], "duplicated"),
        ([*sent("1", "2"), consume(9), page(9, 2, "2", "1")], "reordered"),
        ([produce(0, "1", "2"), {"ok": 0}, consume(9), page(9, 2, "2", "1")], "reordered"),
        (
            [
                produce(0, "1"),
                produce(1, "2"),
                consume(8),
                page(8, 2, "1", "2"),
                consume(9, "start", "1"),
                page(9, 2, "2", "1"),
            ],
            "reordered",
        ),
        ([*sent("1"), consume(9), page(9, 2, "1", "x")], "phantom"),
        ([*sent("1"), consume(9), page(9, 1, "1", key="other")], "phantom"),
        ([produce(0, "1"), {"fail": 0}, consume(9), page(9, 1, "1")], "phantom"),
        ([produce(0, "1"), consume(9), page(9, 1, "1"), {"fail": 0}], "phantom"),
        ([consume(0), page(0, 1, "1"), produce(1, "1"), {"ok": 1}], "phantom"),
    ],
)
def test_each_kind_of_anomaly_is_seen(lines: list[Line], kind: str) -> None:
    assert kind in kinds(*lines)


@pytest.mark.parametrize(
    "lines",
    [sent("1", "2"), [produce(0, "1", "2"), {"ok": 0}]],
)
def test_a_reordering_names_both_records_and_the_stream(lines, golden):
    (found,) = judged(*lines, consume(9), page(9, 2, "2", "1")).anomalies

    assert found.text.startswith("'1' of key")
    golden("judge", found.text, "'2'")


def test_a_cursor_that_is_not_the_end_of_its_page_shows_as_a_loss_or_a_duplicate() -> None:
    """Two readers reach one cursor, and only one of them has got record 2.

    The other seems to have missed it, unless a read from that cursor delivers it again.
    """
    too_far = [consume(8), page(8, 2, "1", "2"), consume(9), page(9, 2, "1")]
    too_near = [consume(7), page(7, 1, "1"), consume(8), page(8, 1, "1", "2")]

    assert kinds(*sent("1", "2"), *too_far) == ["lost"]
    assert kinds(*sent("1", "2"), *too_near) == ["lost"]
    assert kinds(*sent("1", "2"), *too_near, consume(9, 1), page(9, 2, "2")) == ["duplicated"]


def test_an_unanswered_produce_may_store_its_record_at_most_once() -> None:
    lost = [produce(0, "1"), {"lost": 0}]
    end = [consume(8, 0, final=True), page(8, 0)]

    assert kinds(*lost, consume(7), page(7, 0), *end) == []
    assert kinds(*lost, consume(7), page(7, 0), consume(8, 0), page(8, 1, "1")) == []
    assert kinds(*lost, produce(1, "1"), {"ok": 1}, consume(7), page(7, 2, "1", "1")) == []
    assert kinds(*lost, produce(1, "1"), {"ok": 1}, consume(7), page(7, 3, "1", "1", "1")) == [
        "duplicated"
    ]
    again = [consume(7), page(7, 2, "1", "1"), {"fail": 1}]
    assert kinds(*lost, produce(1, "1"), *again) == ["duplicated"]


def test_a_record_that_is_acknowledged_twice_must_be_delivered_twice() -> None:
    twice = [produce(0, "1"), {"ok": 0}, produce(1, "1"), {"ok": 1}]

    assert (
        kinds(*twice, consume(7), page(7, 2, "1", "1"), consume(8, 2, final=True), page(8, 2)) == []
    )
    assert kinds(*twice, consume(7), page(7, 1, "1"), consume(8, 1, final=True), page(8, 1)) == [
        "lost"
    ]


def test_a_reported_skip_excuses_only_as_many_records_as_it_counts() -> None:
    def passed(count: object) -> list[str]:
        return kinds(*sent("1", "2", "3"), consume(9), page(9, 3, "3", skipped=count))

    assert passed(2) == passed("unknown") == []
    assert passed(1) == ["lost"]
    assert passed(0) == ["lost", "lost"]


@pytest.mark.parametrize("others", [(), ("1",)], ids=["one stream", "two streams"])
@pytest.mark.parametrize(("skipped", "expected"), [(1, Exit.BROKEN), (2, Exit.UNDETERMINED)])
def test_a_skip_is_not_used_up_by_a_record_from_before_the_readers_first_cursor(
    others, skipped, expected
):
    lines = [produce(0, "early", key="other"), {"ok": 0}, consume(7, 1), page(7, 1)]
    lines += [produce(1, "1", "2"), {"ok": 1}, consume(8, 1), page(8, 3, skipped=skipped)]
    lines += [consume(9, 3, final=True), page(9, 3)]
    for stream in others:
        lines += [consume(10, stream=stream, final=True), page(10, 0)]

    assert judged(*lines).exit() == expected


def test_a_later_reader_may_lack_the_records_that_its_pages_report_as_skipped() -> None:
    early = [*sent("1", "2", "3"), consume(7), page(7, 3, "1", "2", "3")]

    assert kinds(*early, consume(8), page(8, 3, "3", skipped=2)) == []
    assert kinds(*early, consume(8), page(8, 2, skipped=2), consume(9, 2), page(9, 3, "3")) == []
    assert kinds(*early, consume(8), page(8, 3, "3", skipped=1)) == ["lost"]


def test_a_slow_read_may_return_records_that_an_overlapping_read_skipped() -> None:
    late = [consume(8), consume(9), page(9, 3, "3", skipped=2), page(8, 3, "1", "2", "3")]

    assert kinds(*sent("1", "2", "3"), *late) == []


def test_readers_with_reported_skips_must_still_agree_on_the_order() -> None:
    open_ones = [produce(0, "1"), produce(1, "2"), produce(2, "3")]
    first = [consume(7), page(7, 3, "1", "2", "3")]

    assert kinds(*open_ones, *first, consume(8, "start", "1"), page(8, 3, "3", skipped=2)) == []
    swapped = page(8, 3, "3", "2", skipped=1)
    assert kinds(*open_ones, *first, consume(8, "start", "1"), swapped) == ["reordered"]


def test_a_read_from_an_unknown_cursor_may_lack_earlier_records_but_not_reorder() -> None:
    verdict = judged(*sent("1", "2"), consume(9, [4, 4]), page(9, [4, 5], "2"))

    assert (verdict.anomalies, verdict.unplaced, verdict.unread) == ([], 1, 1)
    assert kinds(*sent("1", "2"), consume(9, [4, 4]), page(9, 5, "2", "1")) == ["reordered"]


@pytest.mark.parametrize("delivery", ["exactly-once", "at-least-once"])
@pytest.mark.parametrize(("values", "lost"), [("123", []), ("12", ["3"])])
def test_a_final_read_from_an_unknown_cursor_leaves_earlier_records_undecided(
    delivery: str, values: str, lost: list[str]
) -> None:
    header, *lines = whole(
        *sent("0", "1", "2", "3"),
        *(consume(7), page(7, 3, "0", "1", "2")),
        *(consume(8, 1, final=True), page(8, 4, *values)),
        *(consume(9, 4, final=True), page(9, 4)),
    )
    verdict = judge_history(parse_events(enumerate([{**header, "delivery": delivery}, *lines], 1)))

    assert [each.value for each in verdict.anomalies] == lost
    assert (verdict.unplaced, verdict.unread) == (1, 1)


@pytest.mark.parametrize("delivery", ["exactly-once", "at-least-once"])
def test_a_final_read_from_an_unknown_cursor_must_have_the_records_sent_later(
    delivery: str,
) -> None:
    header, *lines = whole(
        *sent("0", "1"),
        *(consume(7, 1, final=True), page(7, 2, "1")),
        *(produce(8, "2"), {"ok": 8}),
        *(consume(9, 2, final=True), page(9, 2)),
    )
    verdict = judge_history(parse_events(enumerate([{**header, "delivery": delivery}, *lines], 1)))

    assert [each.text[:3] for each in verdict.anomalies] == ["'2'"]


def test_a_lost_record_is_not_also_counted_as_undecided() -> None:
    verdict = judged(*sent("1", "2"), consume(9), page(9, 1, "2"))

    assert ([each.kind for each in verdict.anomalies], verdict.unread) == (["lost"], 0)


def test_a_duplicate_comes_with_advice_to_declare_at_least_once_delivery(golden) -> None:
    (note,) = judged(*sent("1"), consume(8), page(8, 1, "1"), consume(9, 1), page(9, 2, "1")).notes

    golden("judge", note, '"delivery"', '"at-least-once"')


def committed(number: int, cursor: int, frontend: str, outcome: str = "ok") -> list[Line]:
    """Return the two lines of a call that commits `cursor` at a frontend."""
    call = {"invoke": number, "client": "c", "op": "commit", "group": "g", "topic": "t"}
    return [{**call, "stream": "0", "cursor": cursor, "frontend": frontend}, {outcome: number}]


def asked(number: int, cursor: int | None, frontend: str) -> list[Line]:
    """Return the two lines of a call in which a frontend reports `cursor` as the position."""
    call = {"invoke": number, "client": "c", "op": "committed", "group": "g", "topic": "t"}
    return [{**call, "stream": "0", "frontend": frontend}, {"ok": number, "cursor": cursor}]


def test_a_position_must_be_committed_and_not_older_than_the_nodes_own_last_commit() -> None:
    two = [*committed(1, 3, "f1"), *committed(2, 5, "f1")]

    assert kinds(*two, *asked(3, 5, "f1"), *asked(4, 3, "f2"), *asked(5, None, "f2")) == []
    assert kinds(*two, *asked(3, 3, "f1")) == ["position"]
    assert kinds(*two, *asked(3, 4, "f2")) == ["position"]
    assert kinds(*committed(1, 3, "f1", "fail"), *asked(3, 3, "f1")) == ["position"]
    assert kinds(*two, *committed(3, 3, "f2", "lost"), *asked(4, 3, "f1")) == []


def test_unknown_fields_are_ignored() -> None:
    more = {"time": 1.5, "process": 3, "headers": {"a": None}, "f": "send"}
    lines = [*sent("1"), consume(9), page(9, 1, "1")]
    told = [{**line, **more} for line in lines]
    for line in told:
        line["records"] = [{**each, **more} for each in line.get("records", ())]

    assert judged(*told) == judged(*lines)


def test_several_recorders_may_each_count_their_own_calls() -> None:
    one_by_one = [produce(1, "1"), {"ok": 1}, produce(1, "2", client="q"), {"ok": 1}]
    at_once = [produce(1, "1"), produce(1, "2", client="q")]
    read = [consume(1), page(1, 1, "1")]

    assert judged(*one_by_one, *read).unread == 1
    assert judged(*at_once, {"ok": 1, "client": "p"}, {"fail": 1, "client": "q"}, *read).unread == 0
    processes = [{**line, "process": number} for number, line in enumerate(at_once)]
    assert judged(*processes, {"fail": 1, "process": 1}, {"ok": 1}, *read).unread == 0


@pytest.mark.parametrize("origin", [0, "0", [0], [0, 0]])
def test_a_reading_from_offset_0_begins_at_the_beginning(origin: Any) -> None:
    assert kinds(*sent("1", "2"), consume(9, origin), page(9, 2, "2")) == ["lost"]


@pytest.mark.parametrize(
    "name",
    [
        "tail-lost-after-it-was-read",
        "reading-begins-at-offset-0",
        "same-value-twice-one-lost",
        "null-keys-over-two-partitions",
    ],
)
def test_a_lost_record_is_reported_once_with_its_evidence(
    name: str, capsys: pytest.CaptureFixture[str], golden
) -> None:
    assert run(["judge", "--kind=history", str(DATA / f"{name}.jsonl")]) == Exit.BROKEN

    out = capsys.readouterr().out
    golden("judge", out)
    assert out.count(": lost: ") == 1


def test_records_without_a_key_have_no_order_where_the_header_says_so(tmp_path: Path) -> None:
    _, *lines = (DATA / "null-keys-over-two-partitions.jsonl").read_text().splitlines()
    header = {"format": FORMAT, "without_key": "spread"}
    spread = [header, *map(json.loads, lines)]

    assert run(["judge", "--kind=history", written(tmp_path / "h", *spread)]) == Exit.OK
    less = [{**line, "records": []} if line.get("ok") == 3 else line for line in spread]
    assert run(["judge", "--kind=history", written(tmp_path / "h", *less)]) == Exit.BROKEN


def final(number: int, origin: Any, stream: str = "0") -> list[Line]:
    """Return the lines of a final read from the cursor `origin` that gets an empty page."""
    return [consume(number, origin, stream, final=True), page(number, origin)]


def test_a_delivered_record_that_a_final_read_lacks_is_lost() -> None:
    early = [*sent("1", "2", "3"), consume(7), page(7, 3, "1", "2", "3")]

    assert kinds(*early, *final(8, 0)) == ["lost"] * 3
    assert kinds(*early, consume(8), page(8, 2, "1", "2"), *final(9, 2)) == ["lost"]
    assert kinds(*early, *final(8, 3)) == []
    unacknowledged = [produce(0, "1"), consume(7), page(7, 1, "1")]
    assert kinds(*unacknowledged, *final(8, 0)) == ["lost"]


def test_an_empty_page_is_not_the_end_where_the_reading_goes_on() -> None:
    early = [*sent("1", "2", "3"), consume(7), page(7, 3, "1", "2", "3")]
    on = [consume(9, 0, final=True), page(9, 3, "1", "2", "3")]

    assert kinds(*early, *final(8, 0), *on, *final(10, 3)) == []
    assert kinds(*early, *on, *final(10, 3), *final(11, 0)) == ["lost"] * 3


def test_an_unfinished_final_read_leaves_the_remaining_records_undecided(golden) -> None:
    early = [*sent("1", "2"), consume(7), page(7, 2, "1", "2")]
    begun = [consume(8, final=True), page(8, 1, "1")]

    assert judged(*early, *begun).unread == 1
    golden("judge", judged(*early, *begun).notes)
    assert judged(*early, consume(8, final=True), {"lost": 8}).unread == 2
    assert judged(*early, consume(8, 2, final=True), {"lost": 8}).unread == 0
    other = [consume(9, "start", "1", final=True), page(9, 0)]
    assert kinds(*early, *other, *begun) == []
    assert judged(*early, *other, *begun).unread == 1


def test_a_record_that_is_replaced_by_a_later_one_is_lost() -> None:
    early = [*sent("1", "2"), consume(7), page(7, 2, "1", "2"), produce(8, "3"), {"ok": 8}]

    assert kinds(*early, consume(9), page(9, 2, "1", "3"), *final(10, 2)) == ["lost"]
    assert set(kinds(*early, consume(9), page(9, 3, "1", "3", "2"))) == {"reordered"}


def test_an_unknown_cursor_excuses_only_records_sent_before_its_read() -> None:
    late = [consume(7, 40, final=True), page(7, 40), *sent("1", "2")]

    assert kinds(*late, consume(8, 40), page(8, 41, "2")) == ["lost"]
    assert kinds(*late, *final(8, 40)) == ["lost", "lost"]
    assert judged(*sent("1"), *final(8, 40)).unread == 1


@pytest.mark.slow
def test_random_histories_get_the_same_verdict_as_a_brute_force_search() -> None:
    found = [compared(seed) for seed in range(1_500)]

    assert [(each.mistake, each.lines) for each in found if each.mistake] == []
    # The sample must be varied: each shape and each damage reaches the verdicts that it can.
    assert {(each.shape, each.said) for each in found} == {
        (shape, said) for shape in SHAPES for said in ("sound", "open", "broken")
    } - {("nothing succeeds", "sound")}
    assert {(each.damage, each.said) for each in found} >= {
        *((damage, "open") for damage in DAMAGES),
        *((damage, "broken") for damage in DAMAGES if damage != "none"),
    }


@pytest.mark.slow
@sample_and_sweep("seeds", range(300), range(2_000))
def test_redelivery_after_a_split_passes_and_a_real_loss_does_not(seeds) -> None:
    for seed in seeds:
        lines, is_lost = SplitTopic(seed).history()
        verdict = judge_history(parse_events(iter(enumerate(lines, 1))))

        assert (bool(verdict.anomalies), verdict.unread) == (is_lost, 0), (seed, lines, verdict)


@pytest.mark.slow
@pytest.mark.parametrize("delivery", ["exactly-once", "at-least-once"])
@sample_and_sweep("seeds", range(60), range(500))
def test_expired_records_are_not_lost_if_pages_report_the_skip(seeds, delivery: str) -> None:
    for seed in (*seeds, 2517, 5073):
        cluster = Cluster(seed, shape="duplicates with expiry")
        header, *lines = cluster.history()
        verdict = judge_history(
            parse_events(enumerate([{**header, "delivery": delivery}, *lines], 1))
        )

        assert not (cluster.is_sound and verdict.anomalies), (seed, lines)


def written(path: Path, *lines: object) -> str:
    """Write these values to a file as JSON lines, and return its path."""
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    return str(path)


@pytest.mark.parametrize(
    ("lines", "code"),
    [
        ([*sent("1"), consume(9), page(9, 1, "1")], Exit.OK),
        ([*sent("1"), consume(9), page(9, 1, "x")], Exit.BROKEN),
        ([*sent("1"), consume(9), page(9, 0)], Exit.UNDETERMINED),
        ([produce(0, "1"), {"lost": 0}, consume(9), page(9, 0)], Exit.UNDETERMINED),
        ([], Exit.NOTHING),
    ],
)
def test_each_verdict_has_its_exit_code(tmp_path: Path, lines: list[Line], code: Exit) -> None:
    assert run(["judge", "--kind=history", written(tmp_path / "h", *whole(*lines))]) == code


def test_the_report_lists_at_most_ten_anomalies_with_their_lines_and_readers(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    strangers = page(9, 12, *(f"x{number}" for number in range(12)))

    run(["judge", "--kind=history", written(tmp_path / "h", *whole(consume(9), strangers))])

    _heading, *said = capsys.readouterr().out.splitlines()
    golden("judge", said[0], "line 3", "'x0'", "'k'")
    assert len([each for each in said if each.startswith("line")]) == 10
    assert said[10] == "and 2 more phantom"
    assert said[11] == "seen by c: 12 phantom"
    assert said[-3] == "2 events: 0 records sent, 12 deliveries across all readers; 12 phantom"


def test_a_history_that_was_cut_off_never_passes(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    good = whole(*sent("1"), consume(9), page(9, 1, "1"))
    bad = whole(*sent("1"), consume(9), page(9, 1, "x"))

    assert run(["judge", "--kind=history", written(tmp_path / "h", *good[:-1])]) == Exit.USAGE
    golden("judge", capsys.readouterr().err)
    assert run(["judge", "--kind=history", written(tmp_path / "h", *bad[:-1])]) == Exit.BROKEN
    text = "".join(json.dumps(line) + "\n" for line in good)
    (tmp_path / "h").write_text(text[:-40])
    assert run(["judge", "--kind=history", str(tmp_path / "h")]) == Exit.USAGE
    golden("judge", capsys.readouterr().err)
    (tmp_path / "h").write_text("")
    assert run(["judge", "--kind=history", str(tmp_path / "h")]) == Exit.USAGE
    missing = [good[0], *good[2:]]
    assert run(["judge", "--kind=history", written(tmp_path / "h", *missing)]) == Exit.USAGE


HEAD: Callable[..., list[Any]] = lambda *lines: [{"format": "malachi-history/1"}, *lines]  # noqa: E731 # short, and used in a table


@pytest.mark.parametrize(
    "lines",
    [
        [{"format": "other/1"}],
        [{"format": "malachi-history/1", "delivery": "twice"}],
        HEAD([1]),
        HEAD({"op": "produce"}),
        HEAD({**produce(0, "1"), "op": "send"}),
        HEAD({"invoke": 0, "op": "consume"}),
        HEAD({"invoke": 0, "opp": "consume"}),
        HEAD({"okay": 0}),
        HEAD({**produce(0, "1"), "ok": 0}),
        HEAD({**produce(0, "1"), "records": 1}),
        HEAD({**produce(0), "records": [{"key": "k"}]}),
        HEAD({"Lost": 0}),
        HEAD({"id": 0, "records": []}),
        HEAD(produce(0, "1"), produce(0, "2")),
        HEAD(produce(0, "1"), produce(0, "2", client="q"), {"ok": 0}),
        HEAD({"ok": 4}),
        HEAD({"ok": -1}),
        HEAD(consume(0, 1.5)),
        HEAD(consume(0, "start", final=1)),
        HEAD(consume(0), {"ok": 0, "skipped": "many"}),
        HEAD({**produce(0, "1"), "topic": []}),
        HEAD({"footer": 1}),
        HEAD({"footer": {"events": 0}}, {}),
    ],
)
def test_a_file_that_is_no_history_is_refused_in_one_line(
    tmp_path: Path, lines: list[Any], capsys: pytest.CaptureFixture[str], golden
) -> None:
    assert run(["judge", "--kind=history", written(tmp_path / "h", *lines)]) == Exit.USAGE

    error = capsys.readouterr().err
    golden("judge", error)
    assert error.count("\n") == 1


@pytest.mark.parametrize(
    "content",
    [
        b"\xff\n",
        b"{1}\n",
        b"{\n",
        b"[1\n",
        b"[" * 100_000 + b"\n",
        b'{"ok": ' + b"1" * 5_000 + b"}\n",
        b'{"format": 1, "format": 2}\n',
    ],
)
def test_a_file_that_is_no_text_or_no_json_is_refused_in_one_line(
    tmp_path: Path, content: bytes, capsys: pytest.CaptureFixture[str], golden
) -> None:
    (tmp_path / "h").write_bytes(content)

    assert run(["judge", "--kind=history", str(tmp_path / "h")]) == Exit.USAGE
    error = capsys.readouterr().err
    assert f"{tmp_path / 'h'}" in error
    golden("judge", error)
    assert error.count("\n") == 1


def test_terminal_control_characters_are_escaped_in_the_report(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    strange = {**consume(9), "topic": "\x1b[2J"}

    run(["judge", "--kind=history", written(tmp_path / "h", *whole(strange, page(9, 1, "x")))])

    out = capsys.readouterr().out
    assert "in \\x1b[2J" in out
    assert "\x1b" not in out


def test_a_file_that_is_not_there_is_refused(tmp_path: Path) -> None:
    assert run(["judge", "--kind=history", str(tmp_path / "none")]) == Exit.USAGE


def test_every_line_of_a_history_fits_the_published_schema() -> None:
    lines = whole(
        *sent("1"),
        {"lost": 1},
        {"fault": "kill", "node": "n1"},
        {**consume(9, None, 0), "client": 4, "frontend": "n1"},
        {"ok": 9, "records": [{"value": 1}]},
        {"fail": 1},
        consume(9, [0, 1], final=True),
        page(9, "x", "1", skipped="unknown"),
        page(9, None, skipped=3),
        *committed(1, 3, "f1"),
        *asked(2, 3, "f1"),
        {"invoke": 1, "client": "p", "op": "produce", "topic": "t", "records": [rec("1", None)]},
    )

    for line in lines:
        SCHEMA.validate(line)
    for line in ({"ok": -1}, {**produce(0, "1"), "records": 1}, {"fail": "1"}, {}):
        assert not SCHEMA.is_valid(line)


def test_the_recorder_of_the_manual_writes_what_the_schema_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    page_path = Path(__file__).parents[4] / "extensions/observe/docs/check-a-history.md"
    recorder = page_path.read_text("utf-8").split("```python\n")[1].split("```")[0]
    monkeypatch.chdir(tmp_path)

    exec(recorder, {})  # noqa: S102 # it is our own

    for line in Path("orders.jsonl").read_text("utf-8").splitlines():
        SCHEMA.validate(json.loads(line))
    assert run(["judge", "--kind=history", "orders.jsonl"]) == Exit.BROKEN
