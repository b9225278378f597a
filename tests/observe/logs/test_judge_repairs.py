"""`judge` on the event logs and recordings of clusters that have repairs."""

import json

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.calls.repairs import REPAIRS, with_dependencies
from malachi_model.checker.model.cases.case_types import Plane
from malachi_model.checker.model.cases.machine import CaseCaller, recording_lines
from malachi_model.checker.model.cases.recordings import Preamble
from malachi_model.checker.observe.logs.log_format import RECOMMENDED
from malachi_model.checker.observe.simulation.event_log import event_log_lines
from malachi_model.checker.observe.simulation.implementations import LocalMember
from malachi_model.checker.observe.simulation.schedule import Shape, schedule_of
from malachi_model.checker.observe.simulation.seeded_run import play
from malachi_model.checker.support.exits import Exit
from tests.support.cluster_logs import judged, thinned

ALL = tuple(REPAIRS)


def log_with(repairs, seed, actions=30):
    schedule = schedule_of(str(seed), Shape(repairs=repairs, actions=actions))
    members = [LocalMember(repairs=repairs) for _ in range(schedule.shape.frontends)]
    return list(event_log_lines(play(schedule, members)))


def saved(path, lines):
    path.write_text("".join(f"{json.dumps(each)}\n" for each in lines))
    return str(path)


@pytest.mark.slow
def test_the_log_of_a_repaired_cluster_names_its_repairs_and_passes(tmp_path):
    path = tmp_path / "e.jsonl"
    seed = next(n for n in range(9) if judged(log_with(ALL, n, Shape().actions)).exit() == Exit.OK)
    assert run(["cluster", "--repaired", "--seed", str(seed), "--events", str(path)]) == 0
    header, *events = map(json.loads, path.read_text().splitlines())

    assert header.pop("repairs") == list(ALL)
    assert run(["judge", str(path)]) == Exit.OK
    assert run(["judge", saved(path, [header, *events])]) == Exit.BROKEN
    assert run(["judge", str(path), "--repaired"]) == Exit.OK


@pytest.mark.slow
@pytest.mark.parametrize("repair", ALL)
def test_no_event_of_a_cluster_with_one_repair_is_impossible(repair):
    lines = log_with(with_dependencies([repair]), ALL.index(repair), actions=20)

    assert judged(lines).impossible == judged(thinned(lines, RECOMMENDED)).impossible == []


@pytest.mark.parametrize(("repairs", "clauses"), [([], ["ROL-2"]), (["write-back"], [])])
def test_a_fenced_copy_may_grow_only_with_write_back(repairs, clauses):
    store = {"node": "b", "time": 1, "segment": [["t", 0], 0]}
    fence, copy = {"event": "fence", "reply": {"ok": [1, 9]}}, {"event": "copy", "end": 3}
    header = {"format": "malachi-events/1", "kinds": ["fence", "copy"], "repairs": repairs}

    report = judged([header, store | fence, store | copy, *[store | fence] * bool(repairs)])

    assert [each.clause for each in report.impossible] == clauses


@pytest.mark.slow
def test_a_replacement_of_replicas_is_logged_with_the_set_that_it_expects():
    def is_replacing(line):
        return line.get("command", [""])[0] == "replace_segment_replicas"

    logs = (log_with(ALL, seed) for seed in range(50))
    lines = next(each for each in logs if any(is_replacing(e) and e["reply"] == "ok" for e in each))
    first = next(each for each in lines if is_replacing(each) and each["reply"] == "ok")
    assert judged(lines).impossible == []

    first["command"] = [*first["command"][:3], ["nobody"], first["command"][4]]

    assert "commands" in {each.law for each in judged(lines).impossible}


@pytest.mark.slow
def test_a_frontend_that_lacks_a_named_repair_is_impossible_unless_calls_are_missing():
    logs = (log_with((), seed) for seed in range(50))
    claimed = ([header | {"repairs": ["read-horizon"]}, *rest] for header, *rest in logs)
    lines = next(each for each in claimed if judged(each).impossible)

    assert judged(lines).impossible[0].clause == REPAIRS["read-horizon"].clause
    partial = judged(thinned(lines, RECOMMENDED))
    assert partial.impossible == []
    assert any("a repair may remember" in reason for _, reason in partial.tally)


def recording_with(repairs):
    """Return a recording in which a frontend commits backward, after another has split a range."""
    header = Preamble("backward", "ours", Plane("raft"), repairs=frozenset(repairs))
    caller = CaseCaller(header)
    caller.call("f1", "open", {"brokers": ["b1"], "placement_policy": None})
    caller.call("f1", "create_topic", {"name": "t", "bits": 2})
    caller.call("f1", "authority_command", {"command": ["split_range", ["t", 0]]})
    for offset in (5, 2):
        at = {"group": "g", "topic": "t", "offsets": [[["t", 1], [1, offset]]]}
        caller.call("f1", "commit_offset", at)
    caller.call("f1", "active_range_ids", {"topic": "t"})
    return recording_lines(header, caller.called)


def test_a_recording_is_judged_with_the_repairs_of_the_option_or_the_header(tmp_path):
    header, *calls = recording_with(with_dependencies(["commit-upward"]))
    path, plain = tmp_path / "r.jsonl", saved(tmp_path / "plain.jsonl", recording_with(()))
    assert calls[-3]["reply"] != calls[-4]["reply"] == "ok"
    assert calls[-2]["reply"] == [["t", 1], ["t", 2]]

    assert run(["judge", saved(path, [header, *calls])]) == Exit.BROKEN
    assert run(["judge", str(path), "--repairs", "fetch-topic"]) == Exit.BROKEN
    assert run(["judge", str(path), "--repairs", "commit-upward"]) == Exit.OK
    assert run(["judge", str(path), "--repaired"]) == Exit.OK
    assert run(["judge", saved(path, [header | {"repairs": ["commit-upward"]}, *calls])]) == Exit.OK
    assert run(["judge", plain]) == Exit.OK
    assert run(["judge", plain, "--repaired"]) == Exit.BROKEN


@pytest.mark.parametrize("repairs", [["fetch-topics"], "all", [1]])
@pytest.mark.parametrize("name", ["events", "trace"])
def test_a_header_with_unknown_repairs_gets_one_line(name, repairs, tmp_path, capsys):
    header = recording_with(())[0] | {"format": f"malachi-{name}/1", "repairs": repairs}

    assert run(["judge", saved(tmp_path / "bad.jsonl", [header])]) == Exit.USAGE
    (line,) = capsys.readouterr().err.splitlines()
    assert "bad.jsonl:1: " in line
    assert "repair" in line


def test_repairs_are_refused_for_a_history(tmp_path, capsys):
    path = saved(tmp_path / "h.jsonl", [{"format": "malachi-history/1"}])

    assert run(["judge", path, "--repaired"]) == Exit.USAGE
    assert "--repaired or --repairs is for event logs and recordings" in capsys.readouterr().err
