"""`malachi-model cluster`: seeds, blame, shrinking, cases and steering.

A *mismatch* is a call that the specification does not allow, and *harm* is a broken guarantee to
clients. Harm without a mismatch is a bug of the protocol itself. The JSON report lists mismatches
under `departures`, and such bugs under `holes`. `LocalMember()` is the reference as a frontend, and
names such as D02 are seeded defects. *Steering* mutates the seeds that reach new code.
"""

import json
import os
import random
import re
import subprocess
import sys
from dataclasses import replace

import jsonschema
import pytest

from extensions.observe.tests.support.more_brokers import ONE_TOO_FAR
from malachi_model.checker.commands.core.spec import schema_text
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.adapters import sample
from malachi_model.checker.conform.frontend.checking.behaviours import remedied_calls
from malachi_model.checker.conform.frontend.checking.session import KEY
from malachi_model.checker.conform.frontend.runner.bench import Bench
from malachi_model.checker.conform.frontend.stand_ins.defective import (
    FaultyBroker,
    faulty_broker_named,
)
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.model.malachi.cluster.acts import consuming, producing
from malachi_model.checker.model.malachi.cluster.control_plane import TIMEOUT
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.invariants.known_counterexamples import (
    RECOGNISERS,
    Tolerance,
)
from malachi_model.checker.support import progress
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.simulation import simulator
from malachi_model.extensions.observe.simulation.campaign import (
    WORSE_SERVICE,
    Campaign,
    Damage,
    harm_beyond_reference,
    harm_kinds,
)
from malachi_model.extensions.observe.simulation.coverage import ReferenceCoverage
from malachi_model.extensions.observe.simulation.detailed import DetailedSimulation
from malachi_model.extensions.observe.simulation.event_log import event_log_lines
from malachi_model.extensions.observe.simulation.implementations import AdapterMember, LocalMember
from malachi_model.extensions.observe.simulation.monitor import check_invariants, violations_in
from malachi_model.extensions.observe.simulation.run_types import SeedRun
from malachi_model.extensions.observe.simulation.schedule import (
    OF_ACTS,
    SeedSettings,
    Shape,
    schedule_of,
)
from malachi_model.extensions.observe.simulation.seeded_run import (
    client_history_lines,
    create_topics,
    open_frontends,
    play,
)
from malachi_model.extensions.observe.simulation.shrinking import ScheduleShrinker
from malachi_model.reference import controlplane, rolling, vnodes
from malachi_model.reference.frontend import Options
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.vocabulary import RangeId, Segment, State
from testbed.histories.cluster_logs import judged, run_of

MODEL = (sys.executable, "-m", "malachi_model.checker")


def reported(capsys, *arguments):
    """Run `cluster`, and return its exit code and its validated JSON report."""
    code = run(["cluster", "--format", "json", *map(str, arguments)])
    report = json.loads(capsys.readouterr().out)
    jsonschema.validate(report, json.loads(schema_text("cluster")))
    return code, report


def bug_in(report, kind):
    """Return the report's only protocol bug with this kind of harm."""
    (bug,) = (each for each in report["holes"] if each["harm"]["kind"] == kind)
    return bug


def scripted(*lines, replicas=3):
    """Return the run of these script lines, with its invariants checked."""
    schedule = schedule_of("1", Shape(actions=0))
    schedule = replace(schedule, settings=SeedSettings(1, replicas, 2000, False, 0))
    cluster = DetailedSimulation(schedule, [LocalMember()] * 3)
    create_topics(cluster)
    open_frontends(cluster)
    cluster.run_lines(*lines)
    cluster.close_down()
    check_invariants(cluster.run, [LocalMember()] * 3)
    return cluster.run


@pytest.mark.long
def test_every_kind_of_action_occurs_in_some_seed(monkeypatch):
    missing, step = {name for name, act in ACTS.items() if act.kind}, simulator.Simulation.step

    def noting(cluster, task, action=None):
        if action and task.name == action.name:
            missing.discard(task.name)
        step(cluster, task, action)

    monkeypatch.setattr(simulator.Simulation, "step", noting)
    for schedule in (schedule_of(str(seed), Shape()) for seed in range(300)):
        if any(each.name in missing for each in schedule.actions):
            play(schedule, [LocalMember()] * 3, needs_steps=False)

    assert missing == set()


def test_a_fault_action_is_drawn_only_if_its_fault_is_enabled():
    def drawn(*faults):
        schedules = (schedule_of(str(seed), Shape(faults=faults)) for seed in range(40))
        return {each.name for schedule in schedules for each in schedule.actions}

    calm = drawn()

    assert OF_ACTS.keys() <= {*ACTS, *(act.kind for act in ACTS.values())}
    assert OF_ACTS.keys().isdisjoint({*calm, *(ACTS[each].kind for each in calm)})
    assert drawn("delete") - calm == {"end_topic", "create_again"}


@pytest.mark.parametrize(
    ("line", "lines_of"),
    [("t moves to a new vnode", event_log_lines), ("f1 deletes t", client_history_lines)],
)
def test_an_output_ends_without_a_footer_at_a_step_that_its_format_cannot_express(line, lines_of):
    first, again = "f1 produces a0 and waits", ("f1 creates t", "f1 produces b0 and waits")
    *whole, footer = lines_of(scripted(first))

    assert "footer" in footer
    assert [*lines_of(scripted(first, line, *again))] == whole


def test_the_log_of_a_deleted_topic_with_a_retired_range_has_no_impossible_event():
    lines = ("f1 produces a0", "f1 splits r0", "f1 deletes t and creates it again")

    assert judged(event_log_lines(scripted(*lines))).impossible == []


@pytest.mark.long
def test_a_seed_gives_the_same_bytes_in_another_process(tmp_path, capsys):
    given = ["cluster", "--seed", "5.3", "--actions", "40", "--skew-ms", "9", "--events"]
    other = {**os.environ, "PYTHONHASHSEED": "7"}

    there = subprocess.check_output([*MODEL, *given, tmp_path / "a"], env=other, text=True)
    run([*given, str(tmp_path / "b")])

    assert capsys.readouterr().out == there
    assert (tmp_path / "a").read_bytes() == (tmp_path / "b").read_bytes()


def test_steering_does_not_depend_on_the_order_of_a_map():
    head, scores = Segment(RangeId("t", 0), ("b",), 0), set()
    listed = [(0, replace(head, state=State.SEALED, length=0)), (1, head)]
    for order in (listed, listed[::-1]):
        coverage = ReferenceCoverage()
        with coverage.measuring():
            controlplane.active_segment(controlplane.Metadata(segments=dict(order)), head.range_id)
        scores.add(coverage.score)

    assert len(scores) == 1


@pytest.mark.slow
def test_a_mismatch_is_shrunk_to_a_case_that_fails_only_the_defective_broker(tmp_path, capsys):
    code, report = reported(
        capsys, "--frontends", "D58,reference", "--actions", 15, "--out", tmp_path
    )

    (found,) = report["departures"]
    assert (code, found["frontend"], found["call"]) == (Exit.BROKEN, "f1", "read_consume")
    assert found["harm"]["clause"]
    assert sum(line.endswith("<- not allowed") for line in found["story"]) == 1
    scenario = ["conform", "run", "--scenarios", str(tmp_path / "departures")]
    assert found["case"].startswith(scenario[-1])
    assert run([*scenario, "--reference"]) == Exit.OK
    assert run([*scenario, "--", *MODEL, "conform", "serve", "--wrong", "D58"]) == Exit.BROKEN


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize(
    ("name", "kind"), [("D44", "unsettled"), ("P1", "oversized"), ("D02", "lost")]
)
def test_a_fault_shows_its_harm_in_a_few_actions(name, kind):
    def shrunk(first):
        campaign = Campaign(
            [LocalMember(faulty_broker_named(name))] * 2, Shape(2, 20, faults=("lose",))
        )
        if any(campaign.damage is Damage.PROMISE for _ in campaign.play_seeds(first, 60)):
            yield campaign.shrink(max(campaign.mismatches.values(), key=lambda each: each.damage))

    found = (each for first in range(1, 600, 100) for each in shrunk(str(first)))

    assert any(each.harm.kind == kind and len(each.run.schedule.actions) <= 6 for each in found)


@pytest.mark.slow
def test_harm_among_correct_frontends_is_a_protocol_bug_and_fails_only_with_strict(
    tmp_path, capsys
):
    seed = next(n for n in range(99) if run_of(n, actions=20, faults=("expire",)).harm)
    given = ("--seed", seed, "--actions", 20, "--faults", "expire")

    code, report = reported(capsys, *given, "--out", tmp_path)

    (bug,) = report["holes"]
    assert (code, report["departures"]) == (Exit.OK, [])
    assert bug["holes"]
    assert reported(capsys, *given, "--strict")[0] == Exit.BROKEN
    assert run(["judge", bug["case"]]) == Exit.BROKEN


@pytest.mark.long
def test_a_violation_without_harm_to_clients_is_reported_as_a_protocol_bug(capsys):
    def is_only_broken(seed):
        played = run_of(seed, actions=30, faults=())
        return not played.harm and any(violations_in(played, ["f1", "f2", "f3"]))

    given = (
        "--seed",
        next(filter(is_only_broken, range(199))),
        "--actions",
        30,
        "--faults",
        "none",
    )

    code, report = reported(capsys, *given, "--strict")

    (bug,) = (e for e in report["holes"] if e["harm"]["kind"] == e["harm"]["invariant"])
    assert (code, report["departures"]) == (Exit.BROKEN, [])
    assert bug["story"]


HELD = "t is held by its vnode; f1 refreshes; t is released by its vnode"
"""Script lines in which f1 refreshes while the topic is held for a migration."""


@pytest.mark.parametrize(
    ("lines", "invariant", "counterexample", "bug"),
    [
        (
            "f2 splits r0; f1 commits r1 at 0.1 for g",
            *("a_group_resumes_where_it_committed", "F78", "stale-replay"),
        ),
        (
            f"{HELD}; f1 commits r0 at 0.1 for g",
            *("a_group_resumes_where_it_committed", "F79", "partial-view"),
        ),
        (
            (
                "f1 produces a0; f1 rolls; f1 produces b0; f2 refreshes; f2 drops r0.s0; "
                "a new consumer reads through f1"
            ),
            *("a_page_with_room_has_read_to_the_known_end", "F14", "missing-copy"),
        ),
        (
            f"f1 produces a0; {HELD}; f1 tries to move r0.s0 to b3 b4 b2",
            *("the_next_batch_goes_to_the_replicas_on_record", "", "partial-view"),
        ),
        (
            (
                "f1 produces a0; f2 refreshes; f1 rolls; f1 produces b0; f1 rolls; "
                "f2 refreshes its view; a new consumer reads through f2"
            ),
            *("a_page_with_room_has_read_to_the_known_end", "F42", "stale-end"),
        ),
    ],
    ids=["F78", "F79", "F14", "by the bug of its step", "F42"],
)
def test_a_violation_is_attributed_to_its_known_bug(lines, invariant, counterexample, bug):
    found = next(violations_in(scripted(*lines.split("; ")), ["f1", "f2", "f3"]))

    assert (found.invariant, bug in found.holes) == (invariant, True)
    assert "".join(re.findall(r"F\d+", found.text)) == counterexample


@pytest.mark.long
@pytest.mark.parametrize(("seed", "bug"), [(1009, "moved-head"), (1102, "unread-vnode")])
def test_a_rare_violation_is_not_attributed_to_another_known_bug(seed, bug, capsys):
    _, report = reported(capsys, "--seed", seed)

    (found,) = (each for each in report["holes"] if bug in each["holes"])
    assert (found["finding"] or "F67").startswith("F67")


@pytest.mark.parametrize(
    "lines",
    [
        "f2 produces a0; f1 fails over from b3; f1 splits r0; f2 produces b0",
        (
            "f1 produces a0; b3 is cut off from its followers; f1 produces b0; f1 rolls; "
            "f2 refreshes; f2 deletes r0.s0; a new consumer reads through f1"
        ),
    ],
    ids=["a retired range stores without a quorum", "an unacknowledged record has expired"],
)
def test_a_record_that_nobody_acknowledged_breaks_no_invariant(lines):
    assert [*violations_in(scripted(*lines.split("; ")), ["f1", "f2", "f3"])] == []


def test_a_futile_retry_does_not_hide_a_later_violation():
    futile = "f1 produces a0", "f2 rolls", "f1 produces b0 and waits", "f1 produces c0"

    played = scripted(*futile, "f2 splits r0", "f1 commits r1 at 0.1 for g")

    assert played.reported.keys() == {"futile retry", "a_group_resumes_where_it_committed"}


@pytest.mark.long
def test_a_futile_retry_and_a_loss_in_one_run_are_both_reported(capsys):
    campaign, kinds = Campaign([LocalMember()] * 3, Shape()), {"futile retry", "lost"}
    played = next(each for each in campaign.play_seeds("1", 99) if each.reported.keys() == kinds)

    _, report = reported(capsys, "--seed", played.schedule.seed)

    assert {each["harm"]["kind"] for each in report["holes"]} == kinds
    assert [*bug_in(report, "futile retry")["holes"]] == ["closed-head"]
    assert report["runs_with_holes"] == 1


def test_a_violation_is_isolated_only_if_its_known_bugs_violate_nothing_else():
    # Three bugs, each with the invariants that it violates.
    known = Tolerance((("narrow", ("a",)), ("wide", ("a", "b")), ("other", ("b",))))
    opened = [{"narrow"}, {"narrow", "other"}, {"narrow", "wide"}, {"other"}, set()]

    assert [known.is_isolated("a", each) for each in opened] == [True, True, False, False, False]


@pytest.mark.parametrize("seed", range(20))
def test_shrinking_keeps_exactly_the_actions_and_faults_that_a_failure_needs(seed):
    whole, tried = schedule_of(str(seed), Shape()), []
    needed = sorted(random.Random(seed).sample(whole.actions, 3))
    faults = frozenset(sorted(needed[0].faults)[:1])

    def fails(schedule):
        tried.append(schedule)
        left = {each.seed: each.faults for each in schedule.actions}
        return all(each.seed in left for each in needed) and faults <= left[needed[0].seed]

    shrinker = ScheduleShrinker(whole, fails)
    shrinker.shrink()

    calm = [each._replace(faults=frozenset()) for each in needed[1:]]
    assert shrinker.smallest.actions == (needed[0]._replace(faults=faults), *calm)
    assert (shrinker.smallest.settings.topics, shrinker.smallest.settings.replicas) == (1, 1)
    assert len(tried) == len(set(tried)) < 70


def test_shrinking_shows_its_progress(capsys, monkeypatch):
    monkeypatch.setattr(progress, "QUIET_SECONDS", 0)
    monkeypatch.delenv(progress.SWITCH)

    run(["cluster", "--seed=3", "--frontends=D02,reference", "--actions=12", "--faults=none"])

    assert re.search(r"shrinking seed 3: \d+ actions? after 2 trials", capsys.readouterr().err)


@pytest.mark.long
def test_worse_service_is_shrunk_although_the_run_also_breaks_a_promise_by_chance():
    def is_by_chance(failure):
        return (
            failure.damage is Damage.WORSE_SERVICE
            and harm_beyond_reference(failure.run).kind != WORSE_SERVICE
        )

    members = [LocalMember(faulty_broker_named("D02")), LocalMember()]
    for seed in range(99):
        campaign = Campaign(members, Shape(2))
        list(campaign.play_seeds(str(seed), 1))
        if found := next(filter(is_by_chance, campaign.mismatches.values()), None):
            break

    shrunk = campaign.shrink(found)

    assert shrunk.harm.kind == WORSE_SERVICE
    assert len(shrunk.run.schedule.actions) <= 10


@pytest.mark.slow
def test_a_run_with_a_segment_of_negative_length_is_played_to_its_end():
    """A known bug seals it below its start. The final check derives limits from such lengths."""
    played = run_of(272)

    segments = vnodes.merged(played.events[-1].after.plane).segments.values()
    assert min(segment.length or 0 for segment in segments) < 0
    assert played.mismatch is None


@pytest.mark.slow
def test_a_loss_is_reported_with_the_record_that_is_lost(capsys):
    given = "cluster --seed 3 --frontends D02,reference --actions 12 --faults none"

    assert run(given.split()) == Exit.BROKEN
    lost = "the acknowledged record rec-y0 is lost: it is on no listed replica"
    lost += ' (in the step "things settle")'
    assert f"  Harm, lost [ROL-32]: {lost}\n" in capsys.readouterr().out


@pytest.mark.long
def test_the_report_says_if_a_saved_case_does_not_reproduce_its_harm(tmp_path, capsys, golden):
    runs = (run_of(n, actions=40, faults=("migrate",)) for n in range(500))
    seed = next(e.schedule.seed for e in runs if harm_kinds(e) == {"position"})
    run(["cluster", "--seed", seed, "--actions=40", "--faults=migrate", "--out", str(tmp_path)])
    said, (case,) = capsys.readouterr().out, tmp_path.glob("holes/*")

    assert "Harm, position" in said
    golden("cluster", said)
    assert "committed_offsets" in case.read_text("utf-8")
    assert ("finds no invariant broken" in said) == (run(["judge", str(case)]) == Exit.OK)


@pytest.mark.slow
def test_a_broker_that_fixes_known_bugs_has_no_mismatch():
    calls = {op: several[-1].operation.run for op, several in remedied_calls().items()}
    runs = [run_of(seed, FaultyBroker("mended", "", calls), actions=50) for seed in range(3)]

    assert [each.mismatch for each in runs] == [None] * 3


class OwnHash:
    """The reference, with keys placed by their first letter and brokers ranked by name."""

    def __init__(self):
        self.inner = reference_adapter()
        own = Options((), position_fun=self.position, rank_fun=lambda _, name: -int(name[1]))
        self.inner.blank = replace(self.inner.blank, options=own)

    @staticmethod
    def position(key, size):
        """Where a key falls."""
        return (key or b"z")[0] % size

    def handle(self, message, effect):
        """Answer the oracles, and leave the rest to the reference."""
        args, reply = message.get("args"), {"type": "reply", "id": message.get("id")}
        if message.get("op") == "position":
            return reply | {"value": self.position(KEY.decode(args["key"], ""), args["size"])}
        if message.get("op") == "rank":
            return reply | {"value": args["brokers"]}
        said = self.inner.handle(message, effect)
        said.get("capabilities", {}).update(position="oracle", placement="oracle")
        return said


@pytest.mark.slow
def test_an_adapter_with_its_own_hash_runs_beside_the_reference():
    seed = next(
        n for n in range(99) if "split_range" in str(list(event_log_lines(run_of(n, actions=25))))
    )
    own = AdapterMember(Bench(lambda: InProcess(OwnHash()), Limits()))

    played = play(schedule_of(str(seed), Shape(actions=25)), [own, LocalMember(), own])

    assert (played.mismatch, judged(event_log_lines(played)).impossible) == (None, [])


def test_an_adapter_without_the_calls_of_a_cluster_is_told_which_it_lacks(capsys, golden):
    assert run(["cluster", "--", sys.executable, sample.__file__]) == Exit.UNDETERMINED
    golden("cluster", capsys.readouterr().out)


def without_state(adapter):
    """Return a frontend that runs this adapter at level L2, at which it reports no state."""

    class Shy:
        def handle(self, message, effect):
            said = adapter.handle(message, effect)
            return said | {"level": "L2"} if said["type"] == "welcome" else said

    return AdapterMember(Bench(lambda: InProcess(Shy()), Limits()))


@pytest.mark.slow
def test_an_adapter_that_shows_no_state_is_judged_by_replies_and_effects():
    faulty, schedules = ONE_TOO_FAR, (schedule_of(str(n), Shape(1, 30)) for n in range(20))
    runs = (play(each, [without_state(faulty.adapter())]) for each in schedules)
    schedule, mismatch = next((each.schedule, each.mismatch) for each in runs if each.mismatch)

    assert play(schedule, [without_state(replace(faulty, calls={}).adapter())]).mismatch is None
    assert mismatch.op != "adopt_offsets"
    assert play(schedule, [LocalMember(faulty)]).mismatch.op == "adopt_offsets"


@pytest.mark.long
@pytest.mark.parametrize("mode", ["raft", "authoritative"])
def test_a_correct_adapter_that_shows_no_state_plays_the_run_of_the_reference(mode):
    for seed in range(3):
        schedule = schedule_of(str(seed), Shape(mode=mode))
        member = without_state(reference_adapter())

        played, twin = play(schedule, [member] * 3), play(schedule, [LocalMember()] * 3)

        assert (played.mismatch, played.unjudged) == (None, set())
        assert list(client_history_lines(played)) == list(client_history_lines(twin))


@pytest.mark.slow_except("raft")
@pytest.mark.parametrize(
    "shape",
    [Shape(), Shape(mode="authoritative"), Shape(repairs=tuple(REPAIRS))],
    ids=["raft", "authoritative", "repaired"],
)
def test_a_run_without_steps_is_judged_as_the_detailed_run_is(shape):
    def essence(seed, *, needs_steps):
        members = [LocalMember(repairs=shape.repairs)] * 3
        played = play(schedule_of(seed, shape), members, needs_steps=needs_steps)
        check_invariants(played, members)
        assert bool(played.steps) == needs_steps
        events = [(each.event.call, each.after) for each in played.events]
        facts = [each.facts for each in played.seen]
        return played.calls, events, facts, played.harm, played.isolated, played.judged

    for seed in "12":
        assert essence(seed, needs_steps=False) == essence(seed, needs_steps=True)


@pytest.mark.slow
def test_the_summary_says_how_much_was_judged(capsys, golden):
    code, report = reported(capsys, "--runs", 2, "--actions", 20)
    run(["cluster", "--runs=2", "--actions=20"])

    answers, acknowledged = report["judged"]["answers"], report["judged"]["acknowledged"]
    assert (code, min(report["judged"].values()) > 0) == (Exit.OK, True)
    said = capsys.readouterr().out
    assert re.search(rf"\b{answers}\b.*\b{acknowledged}\b", said)
    golden("cluster", said)


@pytest.mark.parametrize(
    ("module", "name"),
    [(producing, "_deliver_batch"), (consuming, "read_copy")],
)
def test_runs_in_which_no_record_arrives_are_undecided(module, name, monkeypatch, capsys, golden):
    # No known bug explains what this violates, and that failure would come first.
    monkeypatch.setattr(SeedRun, "reported", {})
    monkeypatch.setattr(module, name, lambda *_: TIMEOUT)

    code, report = reported(capsys, "--runs", 2, "--actions", 10)

    assert (code, report["departures"]) == (Exit.UNDETERMINED, [])
    golden("cluster", report["unjudged"])


@pytest.mark.long
def test_a_false_skip_of_a_stored_record_is_reported_as_a_loss(capsys):
    """It takes no fault: a frontend rolls a segment that its view lacks, and opens the next."""
    name, runs = "no_loss_is_told_that_did_not_happen", (run_of(n, faults=()) for n in range(200))
    passed = "no_cursor_passes_a_promised_record"  # the same page breaks it, and it comes first
    played = next(it for it in runs if [each.invariant for each in it.harm[:2]] == [passed, name])

    code, report = reported(capsys, "--seed", played.schedule.seed, "--faults=none", "--strict")

    bug = bug_in(report, "lost")
    assert (code, report["departures"], bug["harm"]["invariant"]) == (Exit.BROKEN, [], passed)
    assert any(", skips " in line for line in bug["story"])
    assert not any("delete_segment" in line for line in bug["story"])


@pytest.mark.long
def test_a_long_run_judges_less_often_and_still_finds_harm_that_lasts(monkeypatch):
    def is_lasting(each):
        return each.invariant == "no_loss_is_told_that_did_not_happen"

    runs = (run_of(seed, faults=()) for seed in range(200))
    whole = next(run for run in runs if any(map(is_lasting, run.harm)))
    monkeypatch.setattr(simulator, "FEW", 1)

    thin = run_of(whole.schedule.seed, faults=())

    assert thin.judged["answers"] < whole.judged["answers"]
    assert any(map(is_lasting, thin.harm))


@pytest.mark.slow
def test_steering_mutates_seeds_reproducibly_and_lists_the_rules_never_reached():
    code, campaign = rolling.record_seal.__code__, Campaign([LocalMember()] * 3, Shape(actions=15))

    last = list(campaign.play_seeds("1", 10, needs_steps=True))[-1]

    assert "." in last.schedule.seed
    assert list(event_log_lines(last)) == list(
        event_log_lines(run_of(last.schedule.seed, actions=15))
    )
    assert "ROL-3" in campaign.coverage.rule_ids
    assert "RNG-41" in campaign.coverage.missed_rule_ids
    assert rolling.record_seal.__code__ is code


@pytest.mark.parametrize(
    "given",
    [
        "--seed x",
        "--frontends referenze",
        "--frontends adapter",
        "--faults loose",
        "--runs 2 --events x",
        "--kinds produce",
        "--skew-ms 5 --history x",
        "--events x --history ./x",
        "-- ./no-such-adapter",
    ],
)
def test_a_wrong_command_line_gets_one_line(given, capsys, golden):
    assert run(["cluster", *given.split()]) == Exit.USAGE
    golden("cluster", capsys.readouterr().err)


@pytest.mark.slow
def test_a_violation_passes_only_if_a_known_bug_explains_it(capsys, monkeypatch):
    """In this run, f1 writes to the primary that its refused registration has proposed."""
    invariant = "an_acknowledged_record_stands_where_it_was_placed"

    code, report = reported(capsys, "--seed", "29.5735")
    assert (code, [*bug_in(report, invariant)["holes"]]) == (Exit.OK, ["refused-command"])

    monkeypatch.delitem(RECOGNISERS, invariant)
    code, report = reported(capsys, "--seed", "29.5735")
    assert (code, bug_in(report, invariant)["holes"]) == (Exit.BROKEN, {})
