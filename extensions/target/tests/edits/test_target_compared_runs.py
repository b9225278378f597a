"""What the compared runs of the target make of an edit.

A message is *novel* if only the edited rules send it.
"""

import pytest

from malachi_model.checker.versions.recorded_rules import current_sources
from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.extensions.target.edits.compared_runs import ComparingPlayer, Versions
from malachi_model.extensions.target.model.defects.load_arrangements import busy_healing
from malachi_model.extensions.target.model.playing.forks import forked
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.stage import (
    Stage,
    batch,
    kind,
    small_layout,
)
from malachi_model.extensions.target.model.random.random_runs import play_script, play_seed
from malachi_model.extensions.target.model.simulator.actions import (
    Deliver,
    MessageId,
)
from malachi_model.extensions.target.model.simulator.nodes import Roles, roles_in
from malachi_model.reference.target import store
from malachi_model.spec.values import replace

STORE = "target/store.py"
HIGH_WATER_MARK = "[segment.majority - 1]"


def edit_of(file, old, new):
    """Return the edit that replaces some text in today's rules."""
    sources = current_sources()
    assert old.encode() in sources[file]
    return RuleEdit(sources, sources | {file: sources[file].replace(old.encode(), new.encode())})


def actions_of(player):
    return [played.action for played in player.played]


@pytest.mark.slow
def test_the_numbers_of_an_edit_are_those_that_only_one_version_uses():
    """The edit adds a condition with two limits. The second is an expression, and is evaluated."""
    guard = "segment.majority > 7 and len(followers) < 8 * 1024 + SMALL_TAIL_BYTES"

    edit = edit_of(STORE, HIGH_WATER_MARK, f"[0 if {guard} else segment.majority - 1]")

    assert edit.numbers() == [7, 8 * 1024 + store.SMALL_TAIL_BYTES]


@pytest.mark.slow
def test_a_fork_goes_on_as_its_origin_would_and_leaves_it_alone():
    """A run is copied halfway, and only the copy plays the second half."""
    whole = play_seed(3).player
    actions, middle = actions_of(whole), len(whole.played) // 2
    origin = play_script(whole.network.layout, actions[:middle]).player
    untouched = play_script(whole.network.layout, actions[:middle]).player

    fork = forked(origin)
    for action in actions[middle:]:
        fork.do(action)

    def state_of(player: Player):
        return player.played, player.truth, vars(player.network), player.losses.disks

    assert state_of(fork) == state_of(whole)
    assert state_of(origin) == state_of(untouched)


@pytest.fixture(scope="module")
def early_acknowledgement():
    """A run on a primary that acknowledges alone, up to the step in which it does so."""
    versions = Versions(edit_of(STORE, HIGH_WATER_MARK, "[0]"), Roles())
    stage = Stage(small_layout())
    stage.begin(batch("a"), hold=kind("Append"))
    append = Deliver(MessageId("f1", stage.brokers()[0], "Append", 1))
    player = ComparingPlayer(small_layout(), versions, versions.probed)
    for action in (*stage.script, append):
        player.do(action)
    return player


@pytest.mark.slow
def test_a_novel_message_is_checked_against_its_guarantee_before_any_harm(early_acknowledgement):
    """The primary's early `Stored` claims that a majority has the record, which is false.

    That is noticed at once, before any invariant is violated.
    """
    player = early_acknowledgement

    step = player.compared[len(player.played) - 1]

    assert [each.kind for each in step.novel] == ["Stored"]
    assert player.false_guarantee.startswith("the Stored of ")
    assert not player.violations


@pytest.mark.slow
def test_a_scripted_run_demands_no_more_than_the_revision_promises():
    """`busy_healing` demands healing under load. Revision 2 does not promise that, so it passes."""
    earlier = replace(busy_healing, layout=replace(busy_healing.layout, revision=2))

    assert busy_healing.script_for_harm(Roles())[-1].heals_under_load
    assert not earlier.play_for_harm(roles_in(2)).broken
