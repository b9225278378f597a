"""A report states what has happened in its run: no more, and no less."""

import re
from dataclasses import replace

import pytest

import malachi_model
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.model.malachi.scopes.naming import model_named, rules_of, settings_named
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.reference import rolling
from malachi_model.reference.frontend import keep_view
from malachi_model.spec.commands import DeleteSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Cursor, RangeId

pytestmark = pytest.mark.slow

READ_BUT_REFUSED = """
[mine.world.script]
callers = "today"
brokers = 3
replicas = 3
steps = [
  "1: f1 produces a0 at once, but it misses every follower",
  "2: f1 rolls at once, but the fence gets no answer",
  "3: f1 produces b0 at once",
  "4: the consumer reads through f1",
  "5: f1 fails over from b1 at once",
]
"""
ONE_RANGE_FAILS = """
[mine.world.script]
first = [
  "f1 splits r0", "f1 produces c3", "f2 refreshes", "f2 produces a0", "b1 stops", "f1 refreshes"
]
together = [["the history is read through f1"]]
"""


@pytest.fixture
def check(capsys):
    """Run `check`, and return its report as one line."""

    def checked(*arguments, code=Exit.BROKEN):
        assert run(["check", "--jobs", "1", *map(str, arguments)]) == code
        return " ".join(capsys.readouterr().out.split())

    return checked


def test_a_record_whose_produce_failed_is_not_called_acknowledged(check, tmp_path):
    (tmp_path / "own.toml").write_text(f"mine.findings = []{READ_BUT_REFUSED}")

    said = check(tmp_path / "own.toml")

    assert "rec-a0 fails with no_quorum" in said
    assert "does not get the previously delivered rec-a0" in said
    assert "the acknowledged rec-a0" not in said


def test_the_records_of_a_range_whose_read_fails_are_not_called_missing(check, tmp_path):
    (tmp_path / "own.toml").write_text(ONE_RANGE_FAILS)

    harm = check(tmp_path / "own.toml").partition("Harm:")[2]

    assert "the acknowledged rec-a0 (offset 0 of t/r1), and is told that nothing is left" in harm


def test_the_hint_names_only_the_bugs_that_the_run_has_triggered(check):
    hint = check("client-empty-then-read:callers=today").partition("This may be a known")[2]

    assert "empty-before-last" in hint
    assert "F60" not in hint


def test_a_known_violation_is_blamed_on_the_protocol_of_its_own_scope(check):
    todays = "client-split:callers=today"

    said = check("moves", todays, code=Exit.OK)

    assert "violates invariants" in said
    assert "The documented protocol violates" not in said


def test_the_library_prints_a_known_violation_with_its_bug_and_keeps_its_verdict():
    result = malachi_model.check("client-late-deletion")

    assert result.verdict == "holds"
    assert "holds" not in str(result)
    assert "late-deletion" in str(result)


def record_and_remove(front, roll, end, size, now, tell):
    """Seal a segment, and delete it in the same call."""
    front, reply = rolling.record_fence(front, roll, end, size, now, tell)
    command = DeleteSegment(roll.segment_id)
    return keep_view(front, tell(front.view, command)[0], command), reply


@pytest.mark.parametrize(
    ("name", "invariant"),
    [
        ("expire-remembered-raft", "only_sealed_segments_are_removed"),
        ("roll-raft", "a_seal_that_comes_second_moves_nothing"),
    ],
)
def test_a_search_tells_a_seal_from_a_deletion_in_the_same_call(name, invariant):
    rules = replace(rules_of(name), record_fence=record_and_remove)
    model = judged_by(model_named(name, rules), {invariant})

    report = search(model, max_states=3_000)

    assert report.trace is None
    assert report.laws[0].met


def test_a_run_sees_that_a_segment_was_sealed_before_the_same_call_deleted_it():
    scope = "run:steps=1: f1 produces a0 at once; 2: f1 rolls at once"
    rules = replace(rules_of(scope), record_fence=record_and_remove)

    broken = TracedPlayer(settings_named(scope).script, rules).play_script().broken

    assert "no_acknowledged_record_is_lost" in broken
    assert "only_a_sealed_segment_is_removed" not in broken


def test_a_position_that_nobody_has_committed_is_not_called_forgotten():
    def committed_offsets(_front, _group, topic):
        return Map({RangeId(topic, 0): Cursor(0, 2)})

    result = malachi_model.check(
        "run:steps=1: f1 is asked at once", rules={"committed_offsets": committed_offsets}
    )

    assert "which no request has set" in " ".join(str(result).split())


def test_a_pass_names_the_known_bug_that_has_violated_the_invariant_of_a_rule(check):
    scope = (
        "run:callers=today,messages=apart,steps=1: f2 produces a1 b5 at once, but register_segment"
        " gets no answer; 2: b1 stops; 3: f2 refreshes at once"
    )

    said = check("-v", scope, code=Exit.OK)

    assert re.search(r"known violation by [a-z-]+ \[\S+\] an_unknown_end_is_admitted", said)
    assert "no invariant was violated" not in said


def test_a_flaw_that_is_not_among_malachis_bugs_gets_a_command_of_its_own(check):
    said = check("open-single:acts=1", code=Exit.OK)

    assert "malachi-model findings unanswered-removal" in said
