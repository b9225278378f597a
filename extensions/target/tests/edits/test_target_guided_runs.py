"""What the edit-guided runs of the target make of an edit: its numbers, messages and follow-ups.

A message is *novel* if only the edited rules send it. A *follow-up* continues a run from the step
that a `Turn` names, and tries to make harm of it.
"""

import subprocess
import sys

import pytest

from malachi_model.checker.model.edits.near_edit import Trial, Turn
from malachi_model.checker.versions.recorded_rules import current_sources
from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.extensions.target.edits.compared_runs import ComparingPlayer, Versions
from malachi_model.extensions.target.edits.edit_sizes import SizedContents, Sizes
from malachi_model.extensions.target.edits.guided_runs import GuidedRuns, packed
from malachi_model.extensions.target.model.defects.load_arrangements import busy_healing
from malachi_model.extensions.target.model.playing.forks import forked
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.stage import (
    Stage,
    batch,
    kind,
    small_layout,
)
from malachi_model.extensions.target.model.random.mixes import HEALING, Dice, draw_mix
from malachi_model.extensions.target.model.random.random_runs import play_script, play_seed
from malachi_model.extensions.target.model.random.victims import Victims
from malachi_model.extensions.target.model.simulator.actions import (
    Deliver,
    LoseDisk,
    MessageId,
)
from malachi_model.extensions.target.model.simulator.nodes import Roles, roles_in
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.target import store
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Record
from testbed.checkouts import ROOT

STORE = "target/store.py"
HIGH_WATER_MARK = "[segment.majority - 1]"
DATA = ROOT / "tests/data"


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


def test_records_batches_and_counts_are_drawn_on_both_sides_of_a_number():
    # The edit has the numbers 12 and 8192. 4097 is just over half of one, and 25 just over twice
    # the other.
    sizes, plain = Sizes([12, 8192], small_layout()), Record(b"k", b"v")
    record_sizes, lengths = set(), set()

    for dice in map(Dice, range(60)):
        contents = SizedContents(dice, sizes)
        record_sizes |= {encoded_size(contents.record(dice, plain)) for _ in range(10)}
        lengths |= {contents.batch_length(dice, [1]) for _ in range(10)}

    assert {encoded_size(plain), 4097, 8191, 8192, 8193} <= record_sizes
    assert {1, 11, 12, 13, 25} <= lengths


def test_a_disk_in_no_replica_set_may_be_lost_where_no_other_may():
    """With one replica, a run may lose the spare broker's disk, but not the one with the copy."""
    stage = Stage(small_layout(brokers=2, replicas=1))
    stage.produce("a")
    (listed,), dice = stage.brokers(), Dice(0)
    mix = replace(draw_mix(dice, HEALING, stage.network.layout), is_reckless=False)
    victims = Victims(dice, stage.player, replace(mix, loses_unlisted_disks=True))

    (spare,) = victims.unlisted()

    assert (victims.lost_disk(spare), victims.lost_disk(listed)) == (LoseDisk(spare), None)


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

    assert ([each.kind for each in step.novel], step.is_suspect) == (["Stored"], True)
    assert player.false_guarantee.startswith("the Stored of ")
    assert not player.violations


@pytest.mark.slow
def test_follow_ups_turn_a_false_message_into_harm_that_plays_again(early_acknowledgement):
    """Up to eight runs continue after the early acknowledgement, and the last violates an
    invariant.

    Its script gives the same violation. `packed` holds the steps so far, and `versions.probed` is
    the edited roles.
    """
    player, steps = early_acknowledgement, len(early_acknowledgement.played)
    versions, layout = player.versions, player.network.layout
    trial = Trial(0, (Turn(steps, seed=1),), packed(player, steps), follow_ups=8)

    *_, last = GuidedRuns(versions).play(trial, versions.probed)

    assert last.player.violations
    assert (
        play_script(layout, last.player.script, versions.probed).player.violations
        == last.player.violations
    )


@pytest.mark.slow
@pytest.mark.long_except("0")
@pytest.mark.parametrize("seed", range(3))
def test_no_follow_up_harms_the_reference(seed):
    """The edit changes the text of a rule, but not its value, so no violation may be reported.

    Four follow-ups continue a random run from the last step of a node within its first 200 actions.
    """
    versions = Versions(edit_of(STORE, HIGH_WATER_MARK, "[segment.majority - 50 + 49]"), Roles())
    player = play_seed(seed).player
    steps = max(at for at, played in enumerate(player.played[:200], 1) if played.step)
    trial = Trial(seed, (Turn(steps, seed),), packed(player, steps), follow_ups=4)

    runs = GuidedRuns(versions).play(trial, versions.probed)

    assert [run.player.violations for run in runs] == [[]] * 4


@pytest.mark.slow
def test_a_scripted_run_demands_no_more_than_the_revision_promises():
    """`busy_healing` demands healing under load. Revision 2 does not promise that, so it passes."""
    earlier = replace(busy_healing, layout=replace(busy_healing.layout, revision=2))

    assert busy_healing.script_for_harm(Roles())[-1].heals_under_load
    assert not earlier.play_for_harm(roles_in(2)).broken


@pytest.mark.long
@pytest.mark.parametrize(
    "name",
    [
        "design_changes/harmful-capped-read",
        "design_changes/harmful-seal-without-fence",
        "design_changes/harmful-health-by-value",
        "design_changes/harmful-youngest-ancestors",
        "blind_changes/harmful-keep-closings",
        "blind_changes/harmful-short-part-ids",
    ],
)
def test_the_guided_runs_alone_find_harm_that_ordinary_runs_miss(name):
    command = [sys.executable, "-m", "bench.detection.guided_runs", DATA / f"{name}.patch"]

    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert " broken " in done.stdout, done.stderr
