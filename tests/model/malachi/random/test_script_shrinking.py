"""Shrinking a run of Malachi's protocol keeps its violation, and its harm to a client."""

from dataclasses import replace

import pytest

from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random import shrinking
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.parallel.campaign import ClusterSampler
from malachi_model.reference.repair_table import REPAIRS

LINES = ("1: f1 produces a0 at once", "2: f1 produces a1 at once", "3: f1 rolls at once")
SCRIPT = Script(messages="apart", steps=LINES)


class SealsTooShort(ClusterSampler):
    """Seals the first segment at offset 1, which harms a client only if it has a second record."""

    @property
    def rules(self):
        """The rules with the wrong seal."""
        rules = super().rules

        def record_fence(front, roll, end, *given, **named):
            end = end if roll.segment_id.seq else min(end, 1)
            return rules.record_fence(front, roll, end, *given, **named)

        return replace(rules, record_fence=record_fence)


class ForbidsRolls(Player):
    """Ends a run at its first roll, as an invariant of a rule does before a client notices."""

    def play(self, step, is_hit=None):
        """Play a step, and fail if it is a roll."""
        super().play(step, is_hit)
        if "rolls" in step.line:
            self.broken = frozenset({"a_sealed_length_is_what_closing_answered"})


@pytest.fixture
def shrink(monkeypatch):
    """A function that plays `SCRIPT` with a seeded defect, and returns the shrunk steps."""
    sampler = SealsTooShort(frozenset(REPAIRS))
    monkeypatch.setattr(
        SealsTooShort, "new_player", lambda self, _seed, script: ForbidsRolls(script, self.rules)
    )
    return lambda: sampler.shrink_player(0, sampler.new_player(0, SCRIPT).play_script()).steps


def test_a_step_stays_if_only_the_harm_to_a_client_needs_it(shrink, monkeypatch):
    """The roll fails in any case, but only with both produces does the short seal cut off a record.

    So all steps stay, unless the shrinker is told that no client is harmed.
    """
    assert shrink() == LINES

    monkeypatch.setattr(SealsTooShort, "harms_a_client", lambda *_: False)

    assert len(shrink()) < len(LINES)


def test_a_failing_shrinker_leaves_the_longer_run(shrink, monkeypatch, capsys):
    """A part of the shrinker is made to raise an exception.

    The user still gets the run, and a warning.
    """
    monkeypatch.setattr(shrinking, "_simpler_clusters", lambda _: [].index(1))

    assert shrink() == LINES
    assert "the checker could not finish shrinking" in capsys.readouterr().err
