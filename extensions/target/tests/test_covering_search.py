"""The covering search against a plain one, on seeded random nodes that know nothing of brokers.

The network keeps every message, so a plain state is (history, state of each node, events sent). The
*history* is the value of the history variables, which a step changes through a *note*. An event is
(receiver, word). The covering search keeps a set of states for each node, and writes sets as bit
masks. Its *wide* form merges more states, and so may reach too many.
"""

from itertools import product
from random import Random
from typing import NamedTuple

import pytest

from malachi_model.extensions.target.covering.search import Graph, Search, node_sets
from malachi_model.extensions.target.covering.system import (
    EndlessError,
    HistorySummary,
    Signals,
    members,
)
from malachi_model.extensions.target.covering.witnesses import witness

NODES, STATES, WORDS, HISTORIES, NOTES = range(3), range(5), range(4), range(4), range(3)
RELAY, OFFER = "relay", "offer"
SEEDS = [
    range(10),
    pytest.param(range(10, 120), marks=pytest.mark.slow),
    pytest.param(range(120, 3_000), marks=pytest.mark.long),
]


class _ToyPhase(NamedTuple):
    seen: frozenset
    binding: frozenset

    def is_visible(self, note):
        return note in self.seen

    def is_binding(self, event):
        return event in self.binding

    def relevant_traits(self, traits):
        return traits


class _Toy:
    """Three nodes and a history with random tables, and a relay that answers one pair of words."""

    def __init__(self, seed):
        # `table` maps (state, event) to (next state, events sent, note). Each history enables one
        # further event, which is in `offered`.
        random = Random(seed)
        self.pair = [(RELAY, 0), (RELAY, 1)]
        events = [*product(NODES, WORDS), *self.pair]
        self.relayed = random.choice(events)
        self.table = {}
        for node, state, word in product(NODES, STATES, [*WORDS, OFFER]):
            if random.random() < 0.6:
                target = random.choice(STATES if random.random() < 0.2 else STATES[state:])
                sends = random.sample(events, random.choice([0, 0, 1, 1, 2]))
                note = random.choice(NOTES) if random.random() < 0.2 else None
                self.table[state, (node, word)] = target, sends, OFFER if word == OFFER else note
        self.next_history = {
            (history, note): random.choice([history, *HISTORIES])
            for history, note in product(HISTORIES, [*NOTES, OFFER])
        }
        self.offered = [(random.choice(NODES), OFFER) for _ in HISTORIES]
        self.binding = [frozenset(random.sample(events, 7)) for _ in HISTORIES]
        given = random.sample(events, 3)
        self.start = 0, (0, 0, 0), frozenset(given)
        self.signals = Signals()
        self.first_states = dict.fromkeys(NODES, 0)
        self.stateless = {RELAY: self}
        self.first_events = self.bits(given)

    def bits(self, events):
        return sum(self.signals.event(event[0], event) for event in events)

    def step(self, _node, state, event):
        target, sends, note = self.table.get((state, event), (state, (), None))
        return target, self.bits(sends) | (0 if note is None else self.signals.note(note))

    def traits(self, state):
        return [state % 2]

    def sends(self, inbox):
        # The relay has no state. It sends its event once both words of the pair were sent to it.
        return self.bits([self.relayed]) if inbox == self.bits(self.pair) else 0

    def run_that_sends(self, inbox, _wanted):
        return inbox, [RELAY]

    def after(self, history, note):
        return self.next_history[history, self.signals.values[note]]

    def summary(self, history):
        # A note is visible if it changes this history. An offer always is.
        seen = {OFFER, *(note for note in NOTES if self.next_history[history, note] != history)}
        phase = _ToyPhase(frozenset(seen), self.binding[history])
        return HistorySummary(self.bits([self.offered[history]]), phase, history)

    def plain_steps(self, whole):
        """Return the state after each event that is possible, without any reduction."""
        history, states, sent = whole
        steps = {RELAY: (history, states, sent | {self.relayed})} if sent >= {*self.pair} else {}
        for event in {*sent, self.offered[history]} - {*self.pair}:
            node = event[0]
            target, sends, note = self.table.get((states[node], event), (states[node], (), None))
            after = (*states[:node], target, *states[node + 1 :])
            steps[event] = self.next_history.get((history, note), history), after, sent | {*sends}
        return steps


def reached_plainly(toy):
    """The history variables and node states that a plain breadth-first search reaches."""
    seen, queue = {toy.start}, [toy.start]
    for whole in queue:
        new = {*toy.plain_steps(whole).values()} - seen
        seen |= new
        queue += new
    return {(history, states) for history, states, _ in seen}


def values_of(graph, numbers):
    """Look up the state of each node by its number."""
    return tuple(node.states[number] for node, number in zip(graph.nodes, numbers, strict=True))


def reached(graph):
    """The history variables and node states that the covering search reaches, one by one."""
    return {
        (state.history, values_of(graph, numbers))
        for state in Search(graph)
        for numbers in product(*map(members, state.sets))
    }


@pytest.mark.parametrize("seeds", SEEDS, ids=str)
def test_the_exact_search_reaches_what_the_plain_one_does_and_the_wide_one_no_less(seeds):
    """The last assertion checks that the wide search often does reach more."""
    wider = 0
    for seed in seeds:
        toy = _Toy(seed)
        expected, nodes = reached_plainly(toy), node_sets(toy)
        wide = reached(Graph(toy, nodes, toy, is_wide=True))
        assert wide >= expected, seed
        assert reached(Graph(toy, nodes, toy)) == expected, seed
        wider += wide != expected
    assert wider > len(seeds) // 10


@pytest.mark.parametrize("seeds", SEEDS, ids=str)
def test_each_state_of_the_exact_search_unfolds_into_a_plain_run(seeds):
    # `witness` gives the events that lead to the chosen states. The lookup fails if one of them is
    # impossible, and the run must send every message that the covering state has.
    for seed in seeds:
        toy, random = _Toy(seed), Random(seed)
        graph = Graph(toy, node_sets(toy), toy)
        for state in Search(graph):
            chosen = [random.choice([*members(each)]) for each in state.sets]
            whole = toy.start
            for event in witness(graph, state, dict(enumerate(chosen)), state.sent):
                whole = toy.plain_steps(whole)[event]
            assert whole[:2] == (state.history, values_of(graph, chosen)), seed
            assert not state.sent & ~toy.bits(whole[2]), seed


class _CountsArrivals(_Toy):
    """A system with unbounded states: each node counts the events that it receives."""

    def step(self, _node, state, _event):
        return state + 1, 0


class _CountsHops(_Toy):
    """A system with unbounded messages: each hop nests the payload one level deeper."""

    def step(self, node, state, event):
        return state, self.bits([((node + 1) % 3, (event[1],))])


@pytest.mark.parametrize("kind", [_CountsArrivals, _CountsHops])
def test_a_counter_without_a_bound_ends_the_search(kind):
    toy = kind(0)
    with pytest.raises(EndlessError):
        list(Search(Graph(toy, node_sets(toy), toy)))
