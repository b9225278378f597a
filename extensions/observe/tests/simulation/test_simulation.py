"""The simulator that writes the logs and histories for the tests of `judge`.

A *mismatch* is a call that the specification does not allow, and *harm* is a broken guarantee to
clients. `LocalMember()` is the reference as a frontend.
"""

import re
from dataclasses import replace

import pytest

from extensions.observe.tests.support.more_brokers import ONE_TOO_FAR
from malachi_model.checker.calls.operations import OPERATIONS, with_rules
from malachi_model.checker.conform.frontend.checking.oracles import KEY
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fixes
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.stand_ins.defective import (
    FaultyBroker,
)
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.invariants.known_counterexamples import (
    Tolerance,
)
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Options
from malachi_model.reference.repair_table import REPAIRS
from testbed.histories.cluster_logs import judged, run_of
from testbed.simulation import simulator
from testbed.simulation.detailed import DetailedSimulation
from testbed.simulation.event_log import event_log_lines
from testbed.simulation.implementations import AdapterMember, LocalMember
from testbed.simulation.monitor import check_invariants, violations_in
from testbed.simulation.schedule import (
    OF_ACTS,
    SeedSettings,
    Shape,
    schedule_of,
)
from testbed.simulation.seeded_run import (
    client_history_lines,
    create_topics,
    open_frontends,
    play,
)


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


def test_a_violation_is_isolated_only_if_its_known_bugs_violate_nothing_else():
    # Three bugs, each with the invariants that it violates.
    known = Tolerance((("narrow", ("a",)), ("wide", ("a", "b")), ("other", ("b",))))
    opened = [{"narrow"}, {"narrow", "other"}, {"narrow", "wide"}, {"other"}, set()]

    assert [known.is_isolated("a", each) for each in opened] == [True, True, False, False, False]


@pytest.mark.slow
def test_a_run_with_a_segment_of_negative_length_is_played_to_its_end():
    """A known bug seals it below its start. The final check derives limits from such lengths."""
    played = run_of(272)

    segments = vnodes.merged(played.events[-1].after.plane).segments.values()
    assert min(segment.length or 0 for segment in segments) < 0
    assert played.mismatch is None


@pytest.mark.slow
def test_a_broker_that_fixes_known_bugs_has_no_mismatch():
    rules = {op: rule for fix in trial_fixes() for op, rule in fix.rules.items()}
    calls = {op: with_rules(OPERATIONS[op], rule).run for op, rule in rules.items()}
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
