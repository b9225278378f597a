"""A log opens at the event that `judge` names, and a saved run at the step that failed.

`judge` refuses a log whose events break a rule. "t/r0/s0" is the first segment of the first range
of the topic t, and "(log:5)" refers to line 5.
"""

import io
import json
import sys
from base64 import b64encode
from dataclasses import replace
from pathlib import Path

import pytest

from extensions.tools.tests.explorer.test_explorer import look, picture
from malachi_model.checker.commands.main import run as main
from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.explorer.log_excerpts import EVENTS
from malachi_model.extensions.observe.logs.formats.log_format import KINDS, RECOMMENDED
from malachi_model.extensions.tools.commands.explore import link_to, link_to_log
from malachi_model.extensions.tools.explorer.screens import answer, link_with_file
from malachi_model.extensions.tools.explorer.views.links import ExplorerError, Link, pack
from testbed.histories.cluster_logs import departing, judged, thinned
from testbed.simulation.event_log import event_log_lines

HEADER = {"format": "malachi-events/1", "kinds": ["command", "fence"], "skew_ms": 50, "since": 0}
S0 = [["t", 0], 0]


def entry(index, *command, reply="ok"):
    """A log event for the control plane's command at this Raft index."""
    place = {"event": "command", "node": "raft", "time": 1000 * index, "index": index}
    return place | {"command": command, "reply": reply}


def stored(name, reply, segment=S0, **more):
    """A log event of the store b1."""
    return {"event": name, "node": "b1", "time": 3020, "segment": segment, "reply": reply} | more


def night(length=2):
    """A log in which a segment is sealed at `length` (event 3) and fenced at 3 (event 4).

    With the default length, the seal cuts off a record.
    """
    return [
        HEADER,
        entry(1, "create_topic", "t", 4, reply={"ok": ["t", 0]}),
        entry(2, "register_segment", ["t", 0], S0, ["b1"], 0),
        entry(3, "seal_segment", S0, length, 80, 3000),
        stored("fence", {"ok": [3, 120]}),
        {"footer": {}},
    ]


def text_of(lines):
    """The events as JSON lines."""
    return "".join(f"{json.dumps(each)}\n" for each in lines)


def opened(lines):
    """The explorer's screen for a log with these events."""
    return look(link_with_file("log", text_of(lines)))


def test_a_refused_log_opens_with_rule_allowed_value_and_what_it_contradicts(golden):
    screen = opened(night())

    (found,) = screen.sides[0].violations
    assert (screen.at, found.step, found.rule_id) == (3, 3, "ROL-3")
    golden("explore", found.sentence)
    assert found.contradicts == ((4, "b1 closes t/r0/s0 at 3 (log:5)"),)
    assert "[t/r0/s0 sealed 0 → 2 on b1]*" in picture(screen)
    assert "missing" not in picture(screen)
    later = picture(look(screen.link, take=(screen.ahead,)))
    assert "|seal 2|* [2: record]* (cut off) |fence 3|*" in later
    assert look(screen.link, at=2).sides[0].violations == []


def test_a_log_that_is_not_refused_says_how_little_was_judged():
    # With the length 3, the seal agrees with the fence.
    (side,) = opened(night(3)).sides

    assert (side.verdict, side.violations) == (list(judged(night(3)).report_lines())[-1], [])


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize(
    ("kinds", "has_stamps"), [(KINDS, True), (KINDS, False), (RECOMMENDED, True)]
)
def test_the_log_of_a_faulty_frontend_opens_where_judge_refuses_it(kinds, has_stamps):
    """D02 is a seeded defect that seals without a fence.

    The log of a failing run is reduced to some kinds of events. Frontends' counters can be drawn
    only if it keeps their stamps.
    """
    faulty = next(each for each in FAULTY_BROKERS if each.name == "D02")
    lines = thinned(
        list(event_log_lines(departing(faulty, actions=12))), kinds, has_stamps=has_stamps
    )
    due = judged(lines).impossible[0]

    screen = opened(lines)

    assert screen.labels[screen.at].endswith(f"(log:{due.place.line})")
    assert screen.sides[0].violations[0].sentence == due.text
    assert ("counter:" in picture(screen)) == has_stamps


@pytest.mark.slow
def test_a_long_log_keeps_the_contradicted_event_and_drops_other_ranges():
    high = 1 << 62
    # 3,000 fences of other segments, in the topics t and u by turns.
    between = (stored("fence", {"ok": [n, 0]}, [["tu"[n % 2], 0], n]) for n in range(1, 3001))
    late = stored("append", {"ok": high}, count=1, records=[{"hash": 1, "size": 99}])

    screen = opened([HEADER, stored("fence", {"ok": [high, 0]}), *between, late])

    # The start, the contradicted fence, the last `EVENTS` events, and the refused append.
    assert len(screen.labels) == EVENTS + 3
    assert screen.sides[0].violations[0].contradicts[0][1].endswith("(log:2)")
    assert f"{1500 - EVENTS:,} earlier events" in look(screen.link, at=2).sides[0].notes[0]
    assert f"|fence {high}| [{high}: record]*" in picture(screen)
    assert "u/r0" not in picture(screen) + str(screen.labels)
    assert len(screen.link) < 10_000


def test_a_log_in_another_spelling_opens_alike_from_the_command_and_the_page(tmp_path):
    """The log has another encoding, prefixes, blank lines and a malformed event.

    Its seal is on line 11.
    """
    lines = text_of([*night()[:2], entry(2, "seal_segment"), *night()[2:]]).splitlines()
    file = tmp_path / "night.log"
    file.write_bytes("\r\n\r\nlevel=info ".join(["starting", *lines]).encode("utf-16"))
    asked = {"file": b64encode(file.read_bytes()).decode(), "name": file.name}

    screen = look(link_to(str(file)))

    assert json.loads(answer(json.dumps(asked)))["screen"]["labels"] == screen.labels
    assert screen.labels[screen.at].endswith("(night.log:11)")


def test_the_files_of_a_log_are_merged_and_mapped(tmp_path):
    """File a has an append that comes after the fence in file b.

    The mapping unwraps the key "e".
    """
    a, b, mapping = (tmp_path / each for each in ("a", "b", "mapping.toml"))
    a.write_text(text_of([{"e": stored("append", {"ok": 3}, count=1, time=4000, n=2)}]))
    b.write_text(text_of([{"e": stored("fence", {"ok": [3, 0]}, n=1)}]))
    mapping.write_text(
        'format = "malachi-mapping/1"\nheader.kinds = ["fence"]\n[[events]]\nfrom = "$e"'
    )

    (found,) = look(link_to_log([a, b], str(mapping))).sides[0].violations

    assert (found.rule_id, found.contradicts) == ("ROL-2", ((1, "b1 closes t/r0/s0 at 3 (b:1)"),))


def test_a_link_to_a_log_says_when_it_is_old_or_damaged():
    link = link_with_file("log", text_of(night()))

    assert "version 1234" in look(replace(link, version="1234")).notices[0]
    for word in (link.log[:-9], pack("[1]"), pack('["","",[],0,"","","",[],[]]')):
        with pytest.raises(ExplorerError, match="damaged"):
            look(Link(log=word))


@pytest.mark.parametrize(
    "arguments",
    [
        ["empty"],
        ["-"],
        ["night", "night"],
        ["night", "absent"],
        ["night", "--beside", "D02"],
    ],
)
def test_a_log_that_cannot_be_opened_is_one_line(arguments, tmp_path, monkeypatch, capsys, golden):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "stdin", io.StringIO())
    (tmp_path / "empty").write_text(text_of([HEADER]))
    (tmp_path / "night").write_text(text_of(night()))

    assert main(["explore", "--terminal", *arguments]) == Exit.USAGE
    (line,) = capsys.readouterr().err.splitlines()
    golden("explore", line)


@pytest.mark.slow
def test_a_saved_mismatch_opens_at_the_call_that_is_not_allowed(golden):
    """D02 seals without a fence. Taking another step in place of that call removes the flag."""
    screen = look(link_to(str(Path(__file__).parent / "data" / "seal-without-fence.toml")))

    (found,) = screen.sides[0].violations
    assert "calls fences_to_send" in screen.labels[screen.at]
    assert found.rule_id == "ROL-3"
    golden("explore", found.verb)
    assert "allowed: nothing" in found.sentence
    assert look(screen.link, at=screen.at - 1, take=("f1-refreshes",)).flags == {}


def test_an_answer_that_a_call_has_taken_is_no_longer_on_its_way():
    """The store's answer is in flight after step 5, until `adopt_offsets` consumes it in step 6."""
    case = """format = "malachi-case/1"
    name = "heard by a call"
    [[steps]]
    frontend = "f1"
    call = "open"
    args = {brokers = ["b1"]}
    [[steps]]
    frontend = "f1"
    call = "authority_command"
    args = {command = ["create_topic", "t", 2]}
    [[steps]]
    frontend = "f1"
    call = "refresh"
    [[steps]]
    frontend = "f1"
    call = "produce_plan"
    args = {topic = "t", records = [{key = "k", value = "v"}]}
    keep = "plan"
    [[steps]]
    deliver = "plan"
    [[steps]]
    frontend = "f1"
    call = "adopt_offsets"
    args = {range = ["t", 0], segment = [["t", 0], 0], last = 0}
    [plane]
    mode = "raft"
    """

    pictures = [picture(look(Link(case=pack(case)), at=at)) for at in (5, 6)]

    assert ["answer to batch" in each for each in pictures] == [True, False]
