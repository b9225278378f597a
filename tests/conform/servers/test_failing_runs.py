"""How a failing run is shrunk and told. None of this needs Elixir."""

from types import SimpleNamespace

from malachi_model.checker.conform.servers import trials
from malachi_model.checker.conform.servers.history import History, Segment, Violation
from malachi_model.checker.conform.servers.schedules import Schedule, Setup
from malachi_model.checker.conform.servers.telling import steps_of, story_lines

CRASH, WAIT, PRODUCE = ("crash", "n1"), ("wait", 100), ("produce", "n1")


def play(_vm, schedule):
    """A crash loses a record. Without a wait, a consumer notices that before the disks show it."""
    names = ["lost"] if WAIT in schedule.moves else ["unread", "lost"]
    found = [Violation(name, "", 0, 0) for name in names if CRASH in schedule.moves]
    return SimpleNamespace(schedule=schedule, violations=found)


def noticed_at(time):
    return {"kind": "violation", "time": time, "harm": ""}


def test_shrinking_keeps_the_first_violation_first(monkeypatch):
    monkeypatch.setattr(trials, "play", play)
    bench = SimpleNamespace(vm=None, judge=lambda run: trials.Trial(run, new=[*run.violations]))
    failing = bench.judge(play(None, Schedule(Setup(), (PRODUCE, CRASH, WAIT))))

    shortest = trials.Shrinking(bench, failing).shortest()

    assert shortest.run.schedule.moves == (CRASH, WAIT)


def test_a_story_says_why_a_copy_does_not_count():
    copies = {"n1": {0: "rec-1", 1: "rec-2"}, "n2": {0: "rec-1"}}
    history = History(Setup(), events=[{"kind": "rest", "time": 0}, noticed_at(0)])
    violation = Violation("lost", "", 0, 0, audit=(Segment(0, 0, 0, 1, ("n1",), copies),))

    *_, first, second = story_lines(history, violation)

    assert first.strip() == "n1 has rec-1 at 0 and rec-2 at 1 (beyond the seal)"
    assert second.strip() == "n2, which is no replica, has rec-1 at 0"


def test_a_story_goes_on_past_an_earlier_violation_with_the_same_words():
    first, second = ({"kind": "move", "time": 0, "move": it} for it in (PRODUCE, WAIT))
    history = History(Setup(), events=[first, noticed_at(0), second, noticed_at(100)])

    assert len(steps_of(history, Violation("lost", "", 100, 0))) == 2
