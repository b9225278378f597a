"""The swarm runs of Malachi's protocol: their table, their faults, and what they catch.

A *swarm* run draws a few kinds of acts and faults from the table `KINDS`, and uses only those.
"""

import re
from dataclasses import fields
from pathlib import Path

import pytest

from malachi_model.checker.check.campaigns import Campaign
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.model.malachi import cluster
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import UNRELIABLE, Script
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.model.malachi.random.swarm_runs import SwarmRunner, queries
from malachi_model.checker.model.malachi.random.swarm_table import (
    BLOCK,
    KINDS,
    SETTINGS,
    Swarm,
    draw_swarm,
    is_swarm_seed,
)
from malachi_model.checker.model.malachi.scopes.naming import (
    model_named,
    name_of_run,
    settings_named,
)
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.checker.protocols.protocols import DOCUMENTED, REPAIRED
from malachi_model.checker.search.explore import search

KIND_NAMES = {kind.name for kind in KINDS}
SETTING_NAMES = {setting.name for setting in SETTINGS}
NOT_DRAWN = {
    *("first", "together", "last", "acts", "anytime", "steps"),  # a run's own steps replace them
    "unreliable",  # the faults are kinds
    "callers",  # the protocol decides it
    "demands",  # it chooses what is checked
    "messages",  # `apart` also has the orders of `joined`
}


def run_of(seed, *kinds, **settings):
    """Play a random run that is limited to these kinds of actions, and return the player."""
    script = Script(messages="apart", unreliable=UNRELIABLE)
    plain = {setting.name: setting.plain for setting in SETTINGS}
    player = Player(script, REPAIRED.sampler().rules)
    SwarmRunner(Dice(seed), player, Swarm(kinds, plain | settings, script)).play()
    return player


def test_the_table_has_every_request_and_fault():
    sources = (path.read_text("utf-8") for path in Path(cluster.__file__).parent.rglob("*.py"))
    injected = set(re.findall(r'injects_fault\(\s*"([^"]+)"', "".join(sources)))

    assert injected == set(UNRELIABLE)
    assert {name for name, act in ACTS.items() if act.kind} | injected == KIND_NAMES
    assert {name for kind in KINDS for name in kind.needs} <= KIND_NAMES | SETTING_NAMES


def test_every_setting_of_a_script_varies():
    clusters = [draw_swarm(Dice(seed)).cluster for seed in range(200)]

    for name in {field.name for field in fields(Script)} - NOT_DRAWN:
        assert name in SETTING_NAMES
        assert len({getattr(script, name) for script in clusters}) > 1, name


def test_a_preferred_kind_brings_the_kinds_and_settings_that_it_needs():
    # Draw one kind, with a weight that makes it "heal".
    swarm = draw_swarm(Dice(0), (("heal", 1e9),), counts=[1])

    assert {"heal", "stop", "sweep_and_fence", "produce"} <= set(swarm.kinds)
    assert swarm.cluster.brokers > swarm.cluster.replicas > 1


def test_a_run_makes_every_kind_of_query():
    """Even a run that only produces makes all queries, and reaches its final check (the audit)."""
    player = run_of(0, "produce")

    assert set(queries()) <= {ACTS.get(name) for name in player.reached}
    assert player.is_audited


def test_several_acts_complete_at_a_frontend_while_its_message_is_held():
    """In some run, a frontend begins a refresh, commits twice or more, and only
    then gets the reply.
    """
    runs = ("; ".join(script_of(run_of(seed, "refresh", "commit")).steps) for seed in range(10))
    overtaken = r"(\d+): (f\d) refreshes; (\d+: \2 commits [^;]+; ){2,}\1: goes on"

    assert any(re.search(overtaken, run) for run in runs)


def test_an_outage_loses_every_later_message_of_its_kind():
    # False sorts before True, so no commit gets through after the first lost one.
    player = run_of(0, "commit", "commands", outage=100, fault_rate=0.4)
    steps = map(parse_step, script_of(player).steps)
    are_lost = [bool(step.faults) for step in steps if " commits " in step.line]

    assert sum(are_lost) > 4
    assert are_lost == sorted(are_lost)


def test_a_check_plays_both_sorts_of_runs(monkeypatch):
    """Of 14 runs, six are swarm runs and the others ordinary random runs."""
    seeds = []
    monkeypatch.setattr(ClusterSampler, "count_run", lambda _self, seed, _tally: seeds.append(seed))

    for sample in Campaign(DOCUMENTED, range(14)).samples():
        sample.play()

    assert (len(set(seeds)), sum(map(is_swarm_seed, seeds))) == (14, 6)


@pytest.mark.slow
@pytest.mark.long_except(every=10)
@pytest.mark.parametrize("seed", range(BLOCK + 1, BLOCK + 31))
@pytest.mark.parametrize("protocol", [DOCUMENTED, REPAIRED], ids=lambda protocol: protocol.name)
def test_a_saved_swarm_run_plays_again_and_a_search_agrees(protocol, seed):
    """The run is saved as a scope's name.

    Its replay ends in the same state, with no fault left out.
    """
    player = protocol.sampler().play(seed)
    name = name_of_run(script_of(player), protocol.repairs)

    again = Player(settings_named(name).script, player.rules, (), player.tolerance).play_script()
    is_harmed = any(violation.invariant in INVARIANTS for violation in player.violations)

    assert (again.variables, again.unmet) == (player.variables, {})
    assert bool(search(model_named(name)).trace) == (is_harmed or bool(player.broken))
