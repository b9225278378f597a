"""`judge` on the event logs and recordings of clusters that have repairs.

A *repair* is one of our changes to Malachi's protocol. For example, with `keep-latch` a store goes
on refusing batches for a copy that it has dropped, and with `keep-edge` the control plane remembers
where a range ends after its last segment expires. An event is *impossible* if no correct node could
have logged it.
"""

import json
import re

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.cases.case_types import Plane
from malachi_model.checker.model.cases.machine import CaseCaller, recording_lines
from malachi_model.checker.model.cases.recordings import Preamble
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.logs.formats.log_format import RECOMMENDED
from malachi_model.reference.repair_table import REPAIRS
from testbed.histories.cluster_logs import judged, thinned
from testbed.simulation.event_log import event_log_lines
from testbed.simulation.implementations import LocalMember
from testbed.simulation.schedule import Shape, schedule_of
from testbed.simulation.seeded_run import play
from tests.support.outputs.schemas import validator

ALL = tuple(REPAIRS)


def log_with(repairs, seed, actions=30):
    """Return the event log of a simulated run with these repairs."""
    schedule = schedule_of(str(seed), Shape(repairs=repairs, actions=actions))
    members = [LocalMember(repairs=repairs) for _ in range(schedule.shape.frontends)]
    return list(event_log_lines(play(schedule, members)))


def saved(path, lines):
    """Write these values to a file as JSON lines, and return its path."""
    path.write_text("".join(f"{json.dumps(each)}\n" for each in lines))
    return str(path)


@pytest.mark.slow
def test_the_log_of_a_repaired_cluster_names_its_repairs_and_passes(tmp_path):
    path = tmp_path / "e.jsonl"
    seed = next(n for n in range(9) if judged(log_with(ALL, n, Shape().actions)).exit() == Exit.OK)
    saved(path, log_with(ALL, seed, Shape().actions))
    header, *events = map(json.loads, path.read_text().splitlines())

    assert header.pop("repairs") == list(ALL)
    assert run(["judge", str(path)]) == Exit.OK
    assert run(["judge", saved(path, [header, *events])]) == Exit.BROKEN
    assert run(["judge", str(path), "--repaired"]) == Exit.OK


@pytest.mark.slow
@pytest.mark.long_except(every=6)
@pytest.mark.parametrize("repair", ALL)
def test_no_event_of_a_cluster_with_one_repair_is_impossible(repair):
    lines = log_with(with_dependencies([repair]), ALL.index(repair), actions=20)

    assert judged(lines).impossible == judged(thinned(lines, RECOMMENDED)).impossible == []


@pytest.mark.parametrize(("repairs", "rule_ids"), [([], ["ROL-2"]), (["write-back"], [])])
def test_a_fenced_copy_may_grow_only_with_write_back(repairs, rule_ids):
    store = {"node": "b", "time": 1, "segment": [["t", 0], 0]}
    fence, copy = {"event": "fence", "reply": {"ok": [1, 9]}}, {"event": "copy", "end": 3}
    header = {"format": "malachi-events/1", "kinds": ["fence", "copy"], "repairs": repairs}

    report = judged([header, store | fence, store | copy, *[store | fence] * bool(repairs)])

    assert [each.rule_id for each in report.impossible] == rule_ids


@pytest.mark.slow
def test_a_replacement_of_replicas_is_logged_with_the_set_that_it_expects():
    def is_replacing(line):
        return line.get("command", [""])[0] == "replace_segment_replicas"

    logs = (log_with(ALL, seed) for seed in range(50))
    lines = next(each for each in logs if any(is_replacing(e) and e["reply"] == "ok" for e in each))
    first = next(each for each in lines if is_replacing(each) and each["reply"] == "ok")
    assert judged(lines).impossible == []

    first["command"] = [*first["command"][:3], ["nobody"], first["command"][4]]

    assert "commands" in {each.invariant for each in judged(lines).impossible}


@pytest.mark.slow
def test_a_frontend_that_lacks_a_named_repair_is_impossible_unless_calls_are_missing():
    logs = (log_with((), seed) for seed in range(50))
    claimed = ([header | {"repairs": ["read-horizon"]}, *rest] for header, *rest in logs)
    lines = next(each for each in claimed if judged(each).impossible)

    assert judged(lines).impossible[0].rule_id == REPAIRS["read-horizon"].rule_id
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


# What repairs keep for good

RANGE, S0 = ["t", 0], [["t", 0], 0]
STORED, REFUSED = {"ok": 0}, {"error": ["sealed", 1]}


def log_of(kinds, repairs, *events):
    """Return a complete log of these events, whose header declares the kinds and the repairs."""
    header = {"format": "malachi-events/1", "kinds": kinds, "skew_ms": 0, "repairs": repairs}
    lines = [{"node": "b1", "n": n, "time": 1000 * n, **each} for n, each in enumerate(events, 1)]
    return [header, *lines, {"footer": {"events": len(lines)}}]


def append(reply):
    return {"event": "append", "segment": S0, "count": 1, "reply": reply}


FENCE = {"event": "fence", "segment": S0, "reply": {"ok": [1, 43]}}
DROP = {"event": "drop", "segment": S0}


@pytest.mark.parametrize(
    "before",
    [
        [append(STORED), FENCE, DROP],
        [append(STORED), DROP],
        [append(STORED), DROP, DROP],
        [FENCE, DROP, append({"error": "timeout"})],
    ],
)
def test_a_store_with_keep_latch_takes_no_batch_for_a_dropped_copy(before):
    kinds = ["append", "fence", "copy"]
    forgets = judged(log_of(kinds, ["keep-latch"], *before, append(STORED)))
    keeps = judged(log_of(kinds, ["keep-latch"], *before, append(REFUSED)))

    assert [each.rule_id for each in forgets.impossible] == ["REP-18"]
    assert (keeps.exit(["stores"]), keeps.repair_coverage().checked) == (Exit.OK, ["keep-latch"])
    assert judged(log_of(kinds, [], *before, append(STORED))).impossible == []


def test_a_store_that_had_no_copy_keeps_no_latch():
    report = judged(log_of(["append", "fence"], ["keep-latch"], DROP, append(STORED)))

    assert (report.impossible, report.repair_coverage().untested) == ([], ["keep-latch"])


def entries(*commands, first=1):
    """Return the control plane's events for (command, reply) pairs, from the index `first` on."""
    return [
        {"event": "command", "index": index, "command": command, "reply": reply}
        for index, (command, reply) in enumerate(commands, first)
    ]


def snapshot(index, segments, **topic):
    """Return a snapshot with one range. A segment is [number, start, length, replicas, moves]."""
    unheld = dict.fromkeys(("counter", "sequence", "head", "roll", "fence"))
    block = {"unrecovered": False, "block": [0, 16, 16, "active", []], "segments": segments}
    listed = {"state": "active", "policy": None, "keyspace_size": 16, "next_range_seq": 1}
    state = {
        "topics": [{"name": "t", "topic": listed, **topic}],
        "ranges": [{"range": RANGE, **unheld, **block}],
    }
    return {"event": "snapshot", "index": index, "state": state}


def commit(offset):
    """Return the (command, reply) pair of a successful commit of this offset."""
    return ["commit_offset", "g", "t", [[RANGE, [0, offset]]]], "ok"


CREATED = ["create_topic", "t", 4], {"ok": RANGE}
OPENED = ["register_segment", RANGE, S0, ["b1"], 0], "ok"
SEALED = CREATED, OPENED, (["seal_segment", S0, 1, 43, 1000], "ok")
EXPIRED = *SEALED, (["delete_segment", S0], "ok")
MOVED = *SEALED, (["set_segment_replicas", S0, ["b2"]], "ok")
EDGE = [[0, 1, 0, ["b1"]]]
"""What `keep-edge` leaves of the expired segment: an empty one at its end offset, 1."""


@pytest.mark.parametrize(
    ("repair", "commands", "forgets", "keeps"),
    [
        ("keep-edge", EXPIRED, snapshot(9, []), snapshot(9, EDGE)),
        ("keep-edge", SEALED, snapshot(9, []), snapshot(9, [[4, 7, None, ["b1"]]])),
        ("keep-edge", EXPIRED, snapshot(9, [[1, 0, None, ["b1"]]]), snapshot(9, [[1, 1, 0, []]])),
        ("new-range-ids", (CREATED, (["delete_topic", "t"], "ok")), snapshot(9, []), None),
        (
            "commit-upward",
            (CREATED, commit(5)),
            snapshot(9, [], committed={"g": [[RANGE, [0, 2]]]}),
            snapshot(9, [], committed={"g": [[RANGE, [0, 6]]]}),
        ),
        (
            "fixed-head",
            (CREATED, OPENED),
            snapshot(9, [[0, 0, None, ["b2"]]]),
            snapshot(9, [[0, 0, 1, ["b2"], 1]]),
        ),
        (
            "expected-replicas",
            MOVED,
            snapshot(9, [[0, 0, 1, ["b2"]]]),
            snapshot(9, [[0, 0, 1, ["b2"], 1]]),
        ),
    ],
)
def test_a_later_snapshot_has_what_a_repair_keeps(repair, commands, forgets, keeps):
    """`forgets` is a snapshot that violates the repair, and `keeps` one that does not."""

    def broken_rule_ids(repairs, last):
        report = judged(log_of(["command"], repairs, *entries(*commands), last))
        assert not report.flaws
        return [each.rule_id for each in report.impossible]

    assert broken_rule_ids(list(ALL), forgets) == [REPAIRS[repair].rule_id]
    assert broken_rule_ids([], forgets) == []
    assert keeps is None or broken_rule_ids(list(ALL), keeps) == []


@pytest.mark.parametrize(("commands", "rule_id"), [(EXPIRED, "REP-10"), (SEALED, "RNG-43")])
def test_a_snapshot_of_the_same_index_is_blamed_on_keep_edge_only_for_an_edge(commands, rule_id):
    log = log_of(["command"], list(ALL), *entries(*commands), snapshot(len(commands), []))

    assert [each.rule_id for each in judged(log).impossible] == [rule_id]


@pytest.mark.parametrize(
    ("lacking", "is_wrong", "rule_id"),
    [({"keep-edge"}, False, "REP-10"), (set(ALL), False, "REP-10"), (set(), True, "RNG-20")],
    ids=["one repair", "all repairs", "another mistake"],
)
def test_a_recording_that_lacks_a_repair_is_reported_with_its_rule(
    lacking, is_wrong, rule_id, tmp_path, capsys
):
    header = Preamble("expiry", "ours", Plane("raft"), repairs=frozenset(ALL) - lacking)
    caller = CaseCaller(header)
    caller.call("f1", "open", {"brokers": ["b1"], "placement_policy": None})
    for command, _ in EXPIRED:
        caller.call("f1", "authority_command", {"command": command})
    lines = recording_lines(header, caller.called)
    if is_wrong:
        *_, earlier, last = (each for each in lines if "authority" in each)
        last["authority"] = earlier["authority"]

    code = run(["judge", saved(tmp_path / "r.jsonl", lines), "--repaired"])

    assert code == Exit.BROKEN
    assert set(re.findall(r"[A-Z]{3}-\d+", capsys.readouterr().out)) == {rule_id}


@pytest.mark.parametrize(("index", "code"), [(5, Exit.BROKEN), (6, Exit.UNDETERMINED)])
def test_a_forgotten_edge_is_undecided_if_the_topic_may_be_a_new_one(index, code):
    """Two missing commands could delete and recreate the topic, but one could not."""
    log = log_of(["command"], ["keep-edge"], *entries(*EXPIRED), snapshot(index, []))

    assert judged(log).exit(["commands"]) == code


def test_a_snapshot_without_positions_does_not_excuse_a_commit_that_goes_back():
    def exit_after(offset):
        events = *entries(CREATED, commit(5)), snapshot(3, []), *entries(commit(offset), first=4)
        return judged(log_of(["command"], ["commit-upward"], *events)).exit(["commands"])

    assert (exit_after(6), exit_after(2)) == (Exit.OK, Exit.UNDETERMINED)


def test_a_reply_that_lacks_a_repair_is_reported_with_the_rule_of_the_repair():
    report = judged(log_of(["command"], list(ALL), *entries(CREATED, commit(5), commit(2))))

    assert [each.rule_id for each in report.impossible] == ["REP-12"]


def test_the_report_names_every_repair_as_checked_or_not(tmp_path, capsys):
    events = *entries(*EXPIRED), snapshot(4, EDGE)
    path = saved(tmp_path / "e.jsonl", log_of(["command"], [], *events))
    given = ["judge", path, "--repaired", "--require", "commands"]

    assert run([*given, "--format", "json"]) == Exit.OK
    report = json.loads(capsys.readouterr().out)
    validator("judge").validate(report)
    checked, untested, uncheckable = report["repairs"].values()
    assert checked == ["keep-edge"]
    assert ("keep-latch" in untested, "fence-primary" in uncheckable) == (True, True)
    assert sorted(checked + untested + uncheckable) == sorted(ALL)

    assert run(given) == Exit.OK
    lines = [each for each in capsys.readouterr().out.splitlines() if each.startswith("Repairs ")]
    named = [each.partition(": ")[2].split(", ") for each in lines]
    assert named == [checked, untested, uncheckable]


@pytest.mark.slow
def test_a_repair_of_frontends_counts_as_checked_only_if_a_call_depends_on_it():
    logs = (log_with(ALL, seed) for seed in range(20))
    lines = next(each for each in logs if "read-horizon" in judged(each).shown_repairs)

    assert "read-horizon" in judged(thinned(lines, ["command", "start"])).repair_coverage().untested


def test_the_repairs_that_no_recording_shows_are_named(tmp_path, capsys):
    path = saved(tmp_path / "r.jsonl", recording_with(with_dependencies(["commit-upward"])))

    assert run(["judge", path, "--repairs", "commit-upward,keep-latch"]) == Exit.OK
    assert "not checked, as no recording shows them: keep-latch\n" in capsys.readouterr().out
