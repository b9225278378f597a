"""On seeded random runs, a node with `Storage` acts like one that has its state in memory."""

from collections import defaultdict
from contextlib import closing
from random import Random

import pytest

from malachi_model.extensions.target.model.random.random_runs import play_seed
from malachi_model.extensions.target.model.simulator.nodes import Roles, crashed
from malachi_model.extensions.target.runtime.containers import Backing, LongList
from malachi_model.extensions.target.runtime.machine import Machine, first_state
from malachi_model.extensions.target.runtime.storage import Storage
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.vnode import Vnode


def lives_in(seed):
    """The steps of each store and vnode from one fault to the next, each with the node's name."""
    lives = defaultdict(list)

    class Recording(Roles):
        def step_at(self, name, node, event):
            after, sends = self.step(node, event)
            if isinstance(node, Store | Vnode):
                if not lives[name] or lives[name][-1][-1][2] is not node:
                    lives[name].append([])
                lives[name][-1].append((node, event, after, sends))
            return after, sends

    play_seed(seed, Recording())
    return [(name, steps) for name in lives for steps in lives[name]]


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [*range(8), *(pytest.param(it, marks=pytest.mark.long) for it in range(8, 100))]
)
def test_a_stored_node_sends_and_recovers_what_one_in_memory_does(seed, tmp_path):
    """Each life starts from a database, and takes its steps in groups of random sizes."""
    dice, lives = Random(seed), lives_in(seed)
    assert lives

    for number, (name, steps) in enumerate(lives):
        states, events, results, sends = zip(*steps, strict=True)
        folder = tmp_path / str(number)
        folder.mkdir()
        blank = first_state(type(states[0]).__name__.lower(), name, states[0].settings)
        with closing(Storage(folder, syncs=False)) as storage:
            storage.save(blank, states[0])

        with closing(Machine(Roles().step, states[0], Storage(folder, syncs=False))) as node:
            stop = 0
            while stop < len(steps):
                start, stop = stop, min(len(steps), stop + dice.choice((1, 1, 3, 20)))
                assert [*node.run(events[start:stop])] == [
                    send for of_step in sends[start:stop] for send in of_step
                ]
                assert node.state == results[stop - 1]
        with closing(Storage(folder, syncs=False)) as storage:
            assert storage.load(blank) == crashed(results[-1])


@pytest.mark.parametrize("seed", range(5))
def test_every_version_of_a_long_list_acts_like_a_tuple(seed):
    dice = Random(seed)
    stored = tuple(dice.choices(range(30), k=seed))
    versions = [(LongList(Backing(lambda start, stop: stored[start:stop], seed, [])), stored)]
    for _ in range(12):
        more = tuple(dice.choices(range(30), k=dice.randrange(4)))
        versions.append((versions[-1][0] + more, versions[-1][1] + more))

        for long, plain in versions:
            part = slice(dice.randint(-20, 20), dice.randint(-20, 20))
            assert (len(long), long[part]) == (len(plain), plain[part])
            assert {it: long.index(it) for it in range(30) if it in long} == {
                it: plain.index(it) for it in plain
            }
    other = (99,)
    assert [long + other for long, _ in versions] == [plain + other for _, plain in versions]
