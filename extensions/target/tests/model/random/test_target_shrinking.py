"""Shrinking never loses a violation, invents none, and shows the worst harm."""

from contextlib import suppress
from dataclasses import dataclass, replace

import pytest

from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.model.invariants.ranking import worst_first
from malachi_model.extensions.target.model.invariants.truth import Violation
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.player import Player, ViolationError
from malachi_model.extensions.target.model.playing.stage import (
    ROOT,
    TOPIC,
    Stage,
    kind,
    small_layout,
)
from malachi_model.extensions.target.model.playing.vanished_topics import vanished_topics
from malachi_model.extensions.target.model.playing.wording import operation_text
from malachi_model.extensions.target.model.random import random_runs, simplifying
from malachi_model.extensions.target.model.random.random_runs import Run, play_script, shrink
from malachi_model.extensions.target.model.random.simplifying import Simplifier, simplified
from malachi_model.extensions.target.model.simulator.actions import Ask, Deliver
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.report.target_stories import story_lines
from malachi_model.reference.target import vnode
from malachi_model.reference.target.messages import AddVnode, Joined, Produce, Roll
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.commands import DeleteTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Record

EARLY_ACK = target_defect_named("T05")


@dataclass(frozen=True, slots=True)
class Retry(Produce):
    """A request with a field that the shrinker does not know."""

    first_attempt: RequestId | None = None


def test_a_new_field_is_kept_and_the_attempts_of_a_batch_stay_equal(capsys):
    """A client sends the same two-record batch twice, as its requests 5 and 8, retrying request 3.

    The shrinker may try anything that keeps both requests. It drops a record and renumbers 3, 5 and
    8 to 1, 2 and 3, also in the unknown field. The two requests must be equal in every variant.
    """
    retry = Retry(TOPIC, (Record(b"k", b"a"), Record(b"k", b"b")), RequestId("p7", 3))
    asks = [Ask(RequestId("p7", number), "f1", retry) for number in (5, 8)]
    tried = []

    def attempt(variant):
        tried.append({move.step.operation for move in variant.moves})
        return variant.play(Roles()) if len(variant.moves) == 2 else None

    run = Simplifier(play_script(small_layout(), asks), attempt, lambda: True).simplify()

    shorter = Retry(TOPIC, retry.records[:1], RequestId("p1", 1))
    assert run.script == tuple(Ask(RequestId("p1", number), "f1", shorter) for number in (2, 3))
    assert operation_text(shorter).endswith(", first_attempt p1.1")
    assert max(map(len, tried)) == 1
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("part", ["variant_of", "_smaller_clusters", "_with_requests_in_order"])
def test_a_failing_simplifier_leaves_a_run_with_the_violation(part, monkeypatch, capsys):
    """One stage of the shrinker raises, on a run in which the primary acknowledges too early."""
    monkeypatch.setattr(simplifying, part, lambda _: [].index(1))

    assert EARLY_ACK.caught_by in simplified(EARLY_ACK.play()).broken
    assert "the checker could not finish shrinking" in capsys.readouterr().err


def test_a_run_that_hides_the_harm_from_the_client_does_not_replace_one_that_shows_it():
    """`seen` ends with a false acknowledgement.

    `unseen` has the same violations, but no client. The shrinker uses `fails_like` to decide
    whether a run may replace another.
    """
    seen = EARLY_ACK.play()
    stage = Stage(small_layout())
    stage.tick("c1")
    with suppress(ViolationError):
        stage.player.fail(*seen.player.violations)
    unseen = Run(stage.player, tuple(stage.script))

    assert not unseen.fails_like(seen, seen.broken)
    assert seen.fails_like(unseen, seen.broken)


@pytest.mark.slow
def test_checkpoints_do_not_change_the_shrunk_run(monkeypatch):
    failed = EARLY_ACK.play()
    monkeypatch.setattr(random_runs, "LINES_PER_CHECKPOINT", len(failed.script) + 1)
    from_the_start = shrink(failed)
    monkeypatch.setattr(random_runs, "LINES_PER_CHECKPOINT", 2)
    resumed = shrink(failed)

    assert len(resumed.script) < len(failed.script)
    assert resumed.script == from_the_start.script
    assert resumed.player.played == from_the_start.player.played


@pytest.mark.slow
def test_a_long_run_loses_the_requests_that_are_interleaved_with_the_harmful_one(monkeypatch):
    """Forty producers take turns, and the first acknowledgement comes too early.

    The budget allows about ten attempts, which is too few for removing stretches of steps.
    """
    player = Player(small_layout(), EARLY_ACK.play().player.network.roles)
    for number in range(40):
        player.ask(f"p{number}", "f1", Produce(TOPIC, (Record(b"k", b"%d" % number),)))
    with suppress(ViolationError):
        while True:
            player.do(Deliver(next(iter(player.network.in_flight))))
    failed = Run(player, tuple(played.action for played in player.played))
    monkeypatch.setattr(random_runs, "MOST_SHRINKING_STEPS", 10 * len(failed.script))

    by_stretches = shrink(failed)
    monkeypatch.setattr(random_runs, "LONG_RUN", 0)
    by_requests = shrink(failed)

    assert len(by_requests.script) < len(by_stretches.script)
    assert sum(isinstance(action, Ask) for action in by_requests.script) == 1
    replayed = play_script(small_layout(), by_requests.script, player.network.roles)
    assert EARLY_ACK.caught_by in replayed.broken


def test_lost_data_comes_before_a_failed_request_and_that_before_unfinished_work():
    names = ["no_acknowledged_record_is_lost", "every_valid_request_succeeds", "healing_finishes"]
    violations = [Violation(name, "") for name in names]

    assert worst_first(reversed(violations)) == violations


def forgets_handovers(node, event):
    after, sends = vnode.step(node, event)
    return replace(after, handovers=Map()), sends


def confirms_all_handovers_at_once(node, event):
    is_confirmation = isinstance(getattr(event, "message", None), Joined)
    return (forgets_handovers if is_confirmation else vnode.step)(node, event)


def joins_without_the_topics(node, event):
    after, sends = vnode.step(node, event)
    return (after if node.ring else replace(after, entries=Map())), sends


def after_the_faults(stage, **options):
    script = [*stage.script, Serve(0, (TOPIC,), **options)]
    return play_script(stage.network.layout, script, stage.network.roles)


def says_first_that_the_topic_has_vanished(run):
    headline, *_ = story_lines(run, run.player.violations[0].harm, cause=None)
    return headline.startswith("What happened: The whole topic t has vanished")


@pytest.mark.slow
def test_a_vanished_topic_is_reported_by_its_clients_and_not_by_an_unhealed_copy():
    """A topic with a short copy moves to v2, but the handover is lost and never repeated.

    The first deadline to pass is that of healing. The shrunk run must show the worse harm: requests
    fail.
    """
    stage = Stage(small_layout(), Roles(vnode=forgets_handovers))
    stage.produce("a")
    follower = stage.truth.log(ROOT).head.replicas[-1].broker
    stage.produce("b", lose=kind(None, to=follower))
    stage.ask(Roll(ROOT), lose=kind(None, to=follower))
    stage.begin(AddVnode("v2"), lose=kind("Handover"))
    failed = after_the_faults(stage, begins_idle=True)

    assert failed.broken == {"healing_finishes"}
    assert simplified(failed).broken == {"every_valid_request_succeeds"}


@pytest.mark.slow
def test_a_vanished_topic_is_the_headline_although_a_short_timeout_excuses_failed_requests():
    """The handover of t to v2 is lost, and v1 takes the confirmation of v3 for that of v2 too."""
    layout = small_layout(brokers=1, replicas=1, timeout=4)
    tokens = Map(v1=3_255_958_465, v2=1_473_461_812, v3=2_304_066_642)  # both split the arc of v1
    layout = replace(layout, settings=replace(layout.settings, tokens=tokens))
    stage = Stage(layout, Roles(vnode=confirms_all_handovers_at_once))
    stage.begin(AddVnode("v2"), lose=kind("Handover"))
    stage.begin(AddVnode("v3"))
    failed = after_the_faults(stage)

    simple = simplified(failed)

    assert failed.broken == {"health_says_yes_once_all_is_healed"}
    assert simple.broken == {"every_valid_request_succeeds"}
    assert says_first_that_the_topic_has_vanished(simple)


def test_a_topic_still_vanishes_in_the_shrunk_run():
    """The wrong reply needs no `Joined`, but without that message, v1 would still have a copy."""
    stage = Stage(small_layout(), Roles(vnode=joins_without_the_topics))
    stage.ask(AddVnode("v2"))

    assert says_first_that_the_topic_has_vanished(shrink(after_the_faults(stage)))


@pytest.mark.parametrize(
    ("step", "fate", "vanished"),
    [
        (vnode.step, "lose", []),
        (forgets_handovers, "hold", []),
        (forgets_handovers, "lose", [TOPIC]),
    ],
)
def test_a_moving_topic_vanishes_only_with_its_last_copy(step, fate, vanished):
    stage = Stage(small_layout(), Roles(vnode=step))
    stage.begin(AddVnode("v2"), **{fate: kind("Handover")})

    assert vanished_topics(stage.player) == vanished


def test_a_deleted_topic_has_not_vanished():
    stage = Stage(small_layout())
    stage.ask(DeleteTopic(TOPIC))

    assert vanished_topics(stage.player) == []
