"""Random runs of the repaired protocol with one repair left out."""

from collections.abc import Iterator
from itertools import count

from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.drawing import Drawer
from malachi_model.checker.model.malachi.random.mixes import draw_cluster
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.rules.repairs import rules_with
from malachi_model.checker.search.report import collector_paused
from malachi_model.reference.repair_table import REPAIRS


def runs_without(repair: str, first: int) -> Iterator[tuple[int, frozenset[str]]]:
    """Yield each seed from `first` on, with the promises that its run breaks without a repair."""
    rules = rules_with(frozenset(REPAIRS) - {repair})
    for seed in count(first):
        dice = Dice(seed)
        player = Player(draw_cluster(dice), rules, OF_REPAIRS)
        with collector_paused():
            Drawer(dice, player).play()
        yield seed, player.broken
