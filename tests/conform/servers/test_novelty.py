"""Which earlier run a steered run goes on from."""

from collections import Counter
from random import Random

import pytest

from malachi_model.checker.conform.servers.history import History
from malachi_model.checker.conform.servers.novelty import LAG, Novelty, moves_before
from malachi_model.checker.conform.servers.schedules import Setup

PRODUCE, CRASH = ("produce", "n1"), ("crash", "n2")
MOVES = [(100, PRODUCE), (100, ("wait", 900)), (1000, CRASH), (1000, ("wait", 50))]


@pytest.mark.parametrize(
    ("time", "expected"),
    [
        (99, ()),
        (100, (PRODUCE,)),
        (600, (PRODUCE, ("wait", 499))),
        (1000, (PRODUCE, ("wait", 900), CRASH)),
        (9000, (PRODUCE, ("wait", 900), CRASH, ("wait", 50))),
    ],
)
def test_the_moves_end_just_before_a_time(time, expected):
    assert moves_before(time, MOVES) == expected


def test_a_rare_branch_gets_the_most_runs_but_only_after_the_lag():
    novelty, random, starts = Novelty(), Random(0), []
    for number in range(200):
        start = novelty.next_start(random)
        starts.append(start and start.moves)
        history = History(Setup())
        history.moves += MOVES
        novelty.note(history, {1: 100, 2: 1000} if number == 10 else {1: 100})

    rare = (PRODUCE, ("wait", 900), CRASH)
    counts = Counter(starts)
    assert starts[:LAG] == [None] * LAG
    assert starts.index(rare) >= LAG + 10
    assert counts[None] > counts[rare] > 2 * counts[PRODUCE,] > 0
