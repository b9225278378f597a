"""A replay follows another run's choice of brokers, but only where the rules could make it."""

import pytest

from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.free_choices import FreeChoices
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.replaying import Replay
from malachi_model.checker.rules.repairs import rules_with
from malachi_model.reference.vnodes import merged

HEALING = ("f1 produces a0", "f1 rolls", "b1 stops", "b2 stops", "f1 heals")
FAILOVER = ("f1 produces a0", "b1 stops", "f1 fails over")
SHORT_COPY = ("f1 produces a0", "f1 produces b0 at once, but it misses b3", *FAILOVER[1:])


def replay_of(acts, **settings):
    lines = (act if "at once" in act else f"{act} at once" for act in acts)
    steps = tuple(f"{number}: {line}" for number, line in enumerate(lines, 1))
    return Replay(
        Script(steps=steps, brokers=5, replicas=3, **settings), frozenset(), is_traced=False
    )


@pytest.mark.parametrize(
    ("acts", "role", "preferred", "replicas"),
    [
        (HEALING, "spare", "b5", "b3 b5 b2"),
        (HEALING, "spare", "b2", "b3 b4 b2"),
        (HEALING, "spare", "b3", "b3 b4 b2"),
        (HEALING, "dead", "b2", "b3 b4 b1"),
        (HEALING, "dead", "b3", "b3 b4 b2"),
        (FAILOVER, "primary", "b3", "b3 b1 b2"),
        (FAILOVER, "primary", "b1", "b2 b1 b3"),
        (SHORT_COPY, "primary", "b3", "b2 b1 b3"),
    ],
)
def test_a_preferred_broker_is_taken_only_if_it_is_allowed(acts, role, preferred, replicas):
    replay = replay_of(acts)
    (key,) = (it for it in replay.own_choices().chosen if it[:2] == (len(acts), role))
    player = Player(replay.script, rules_with(frozenset()))
    FreeChoices({}, {key: preferred}).impose_on(player)

    for step in replay.script.steps:
        player.play(parse_step(step))

    assert merged(player.control).segments[key[2]].replica_set == tuple(replicas.split())


def test_a_replay_places_segments_by_the_ranking_of_the_other_run():
    acts = ("f1 produces a0", "f1 rolls", "f1 restarts", "f1 produces b0")
    hashed, plain = replay_of(acts, leaders="hashed"), replay_of(acts)

    following = plain._replace(choices=hashed.own_choices())

    assert following.play().control == hashed.play().control != plain.play().control
