"""The swarm runs of the target: their table is complete, and their faults react to messages.

A *swarm* run uses only a few kinds of requests and faults, which it draws from the table.
"""

from dataclasses import fields
from typing import get_args

import pytest

from malachi_model.checker.model.parallel.campaign import Tally
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.workload import KINDS, Workload
from malachi_model.extensions.target.model.random import mixes, reactive_faults
from malachi_model.extensions.target.model.random.ageing import Ageing
from malachi_model.extensions.target.model.random.random_runs import play_script
from malachi_model.extensions.target.model.random.reactive_faults import ReactiveFaults
from malachi_model.extensions.target.model.random.swarm_runs import play_swarm
from malachi_model.extensions.target.model.random.swarm_table import (
    FAULTS,
    REQUESTS,
    SETTINGS,
    draw_swarm,
)
from malachi_model.extensions.target.model.simulator.actions import Action, Ask, Drop, LoseDisk
from malachi_model.extensions.target.model.simulator.nodes import Layout, OldTopic
from malachi_model.extensions.target.scopes.sampler import TargetSampler
from malachi_model.reference.target import messages
from malachi_model.reference.target.values import Disk, Settings
from malachi_model.spec.commands import MergeRanges, SplitRange
from malachi_model.spec.replies import Created
from malachi_model.spec.vocabulary import Record


@pytest.fixture(scope="module")
def runs():
    """The swarm runs of the first 50 seeds."""
    return [play_swarm(seed) for seed in range(50)]


def cluster(brokers=3, **settings):
    """The layout of a cluster with two frontends and an existing topic."""
    disks = tuple(Disk(f"b{number + 1}", 0) for number in range(brokers))
    return Layout(Settings(disks, **settings), ("f1", "f2"), topics=(OldTopic("t"),))


def after_two_produces(layout):
    """A fault injector whose cluster has been sent two produces."""
    faults = ReactiveFaults(mixes.Dice(0), Player(layout))
    for value in (b"a", b"b"):
        produce = messages.Produce("t", (Record(None, value),))
        faults.do(Ask(faults.player.next_request("p1"), "f1", produce))
        faults.flow()
        faults.end_move()
    return faults


@pytest.fixture
def holding_an_append(monkeypatch):
    """A fault injector that holds back an `Append`, and aims its faults at the brokers in it."""
    # Take the chance out: watch one kind of message, prefer `Append`, always hold it, and always
    # aim.
    monkeypatch.setattr(reactive_faults, "WATCHED_KINDS", (1,))
    monkeypatch.setattr(reactive_faults, "HOLD", 1)
    monkeypatch.setattr(reactive_faults, "HOLD_MOVES", (1,))
    monkeypatch.setattr(reactive_faults, "AIMED", 1)
    others = {kind.__name__ for kind in get_args(messages.Message)} - {"Append"}
    monkeypatch.setattr(reactive_faults, "ROUTINE", others)
    monkeypatch.setattr(reactive_faults, "ROUTINE_WEIGHT", 1e-6)
    faults = after_two_produces(cluster(brokers=6))
    assert faults.holds.keys() == {"Append"}
    return faults


def test_the_table_has_every_kind_of_request_and_fault():
    names = [entry.name for entry in (*REQUESTS, *FAULTS, *SETTINGS)]

    assert {kind.name for kind in REQUESTS} == KINDS.keys()
    assert {kind.name for kind in FAULTS} >= {*mixes.FAULTS}
    assert {need for kind in (*REQUESTS, *FAULTS) for need in kind.needs} <= {*names}
    assert len(names) == len({*names})
    assert {kind.__name__ for kind in get_args(messages.Message)} > reactive_faults.ROUTINE


def test_the_table_varies_every_setting():
    layouts = [draw_swarm(mixes.Dice(seed)).layout for seed in range(100)]
    settings = [layout.settings for layout in layouts]
    policies = [each.default_policy for each in settings]
    retentions = [policy.retention for policy in policies]
    topics = [topic for layout in layouts for topic in layout.topics]

    constant = {
        field.name
        for values in (layouts, settings, policies, retentions, topics)
        for field in fields(values[0])
        if len({getattr(value, field.name) for value in values}) == 1
    }

    assert constant == {"revision"}


def test_the_kinds_of_the_table_give_every_type_of_request():
    player = Player(cluster())
    workload = Workload(mixes.Dice(0), player.truth, ["t"], [])
    request = player.next_request("p1")

    operations = [workload.of_kind(kind.name, request, "t") for kind in REQUESTS * 100]

    assert {*map(type, operations)} == {*get_args(messages.Operation)}


@pytest.mark.slow
def test_the_runs_have_every_type_of_action(runs):
    actions = [action for run in runs for action in run.script]

    assert {*map(type, actions)} == {*get_args(Action), Serve}


@pytest.mark.slow
def test_a_run_loses_only_what_the_guarantees_permit(runs):
    """Many runs lose disks or copies, but no segment loses its majority (is `forfeited`).

    So liveness is required (`was_due`) in nearly all.
    """
    assert sum(run.player.losses.count for run in runs) > len(runs) / 2
    assert not any(run.player.losses.forfeited or run.broken for run in runs)
    assert sum(run.was_due for run in runs) > 0.9 * len(runs)


@pytest.mark.slow
def test_a_run_ends_with_every_query_about_every_range(runs):
    """`Serve` is the step that ends the faults and checks liveness. The queries follow it."""
    for run in runs:
        start = [type(step) for step in run.script].index(Serve)
        queries = [step.operation for step in run.script[start:] if isinstance(step, Ask)]
        ranges = run.player.truth.topic("t").metadata.ranges

        assert {messages.CheckHealth(), messages.Describe("t")} <= {*queries}
        for kind in (messages.Consume, messages.GetCommitted):
            assert {query.range_id for query in queries if isinstance(query, kind)} >= {*ranges}


@pytest.mark.slow
def test_the_script_of_a_run_plays_it_again(runs):
    for run in runs[:6]:
        assert play_script(run.player.network.layout, run.script).player.played == run.player.played


@pytest.mark.slow
def test_most_aged_clusters_have_each_sign_of_a_past():
    signs = []
    for dice in map(mixes.Dice, range(10)):
        player = Player(draw_swarm(dice, is_aged=True).layout)
        Ageing(dice, player).play()
        truth = player.truth
        done = {type(it.operation) for it in truth.calls.values() if isinstance(it.result, Created)}
        signs.append(
            {
                "joined": truth.memberships[-1].added,
                "retired": truth.retired,
                "new disk": any(store.disk.id for store in truth.stores.values()),
                "reshaped": done == {SplitRange, MergeRanges},
                "expired": truth.history("t")[-1].expired,
                "kept": truth.stored("t") and [*truth.listed()],
            }
        )
        assert player.script == [played.action for played in player.played]

    assert [name for name in signs[0] if sum(bool(each[name]) for each in signs) <= 5] == []


@pytest.mark.slow
def test_a_few_runs_begin_aged(runs):
    aged = sum(run.player.has_asked("q0") for run in runs)

    assert 0 < aged < len(runs) / 2


def test_a_campaign_plays_swarm_runs():
    """A campaign plays a swarm run for each seed that ends in 3, 5, 7 or 9."""
    tally = Tally()

    TargetSampler().count_run(3, tally)

    assert tally.steps == len(play_swarm(3).player.played)


@pytest.mark.long
def test_the_runs_raise_no_alarm():
    """`check --deep` plays over ten times as many."""
    assert [seed for seed in range(200_000, 201_000) if play_swarm(seed).broken] == []


def test_faults_aim_at_the_brokers_that_a_held_message_names(holding_an_append):
    """The held `Append` names a segment on three of the six brokers. Only those are ever hit."""
    faults = holding_an_append
    (segment,) = faults.player.truth.listed()

    targets = {faults.target(faults.network.layout.brokers) for _ in range(50)}

    assert targets == {disk.broker for disk in segment.replicas}


def test_a_lasting_message_loss_also_drops_the_retries(holding_an_append, monkeypatch):
    """The hold is made to end in a long loss, during which all nodes tick.

    Only the first produce's `Append` has arrived. The held one and all its retries must be dropped.
    """
    monkeypatch.setattr(reactive_faults, "LONG_LOSS", 1)
    monkeypatch.setattr(holding_an_append.dice, "one_of", lambda options: options[0])

    holding_an_append.end_all()

    _, *appends = [sent for sent in holding_an_append.network.sent if sent.kind == "Append"]
    assert len(appends) > 1
    assert {*map(Drop, appends)} <= {*holding_an_append.player.script}


def test_with_one_replica_only_the_disks_without_a_copy_are_lost(monkeypatch):
    monkeypatch.setattr(reactive_faults, "WATCHED_KINDS", (0,))
    faults = after_two_produces(cluster(replicas=1))
    (segment,) = faults.player.truth.listed()

    for _ in range(20):
        faults.inject("disk")

    lost = {step.broker for step in faults.player.script if isinstance(step, LoseDisk)}
    assert lost == {"b1", "b2", "b3"} - {segment.primary.broker}


@pytest.mark.slow
@pytest.mark.parametrize(("varies_order", "patience"), [(False, 2), (True, 2), (True, 8)])
def test_producers_at_two_frontends_take_turns(varies_order, patience):
    """[TGT-67] Many producers compete for tiny segments, and none may time out, even over unequal
    links.
    """
    options = {"busy_rounds": 0, "demands_causes": False, "serves_a_crowd": True}
    plan = Serve(2, ("t",), varies_order=varies_order, **options)

    assert not play_script(cluster(segment_max_bytes=100, patience=patience), [plan]).broken
