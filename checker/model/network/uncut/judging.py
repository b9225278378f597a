"""Looks into a state of the covering search for a broken invariant, or for a goal.

Such a state stands for each combination of its nodes' states, so the answer names one of them.
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from functools import cache
from itertools import product
from typing import Any, NamedTuple

from malachi_model.checker.model.network.ghosts import FAULTS, Facts
from malachi_model.checker.model.network.goals import Condition
from malachi_model.checker.model.network.links import Arrival, link_name
from malachi_model.checker.model.network.truth import Truth
from malachi_model.checker.model.network.uncut.excerpts import (
    LastItem,
    OneCopy,
    ReadsMoreError,
    SomeFields,
)
from malachi_model.checker.model.network.uncut.ghost_classes import GhostClasses
from malachi_model.checker.model.network.uncut.rounds import Heard
from malachi_model.checker.search.covering.node_sets import NodeSets
from malachi_model.checker.search.covering.search import State
from malachi_model.checker.search.covering.system import Bits, members
from malachi_model.reference.target.values import Segment, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import SegmentId, TopicName


class Spot(NamedTuple):
    """Some of the plain states that a state of the search stands for."""

    chosen: Mapping[int, int]
    """For the indices of some nodes, the state that each is in."""
    needed: Bits = 0
    """Messages that have been sent."""


class _Case(NamedTuple):
    """A listed segment under some facts, and the stores with which it has been found sound."""

    truth: Truth
    segment: Segment
    passed: set[Hashable]


class StateJudge:
    """Judges states. With slim ghosts, the invariants of a segment get only its own copies."""

    def __init__(self, ghosts: GhostClasses, nodes: Sequence[NodeSets]) -> None:
        self.ghosts, self.nodes, self.system = ghosts, nodes, ghosts.system
        self.places = {node.name: place for place, node in enumerate(nodes)}
        self._brokers = self.system.scope.layout.brokers
        self._store_places = [self.places[broker] for broker in self._brokers]
        self._stores: list[Any] = []
        self._numbers: dict[Hashable, int] = {}
        self._cases_of_ghost = cache(self._find_cases)
        self._cases_of_facts = cache(self._make_cases)
        self._cases_of_latest = cache(self._make_slim_cases)
        self._choices = cache(self._find_choices)
        self._faults_in = cache(self._find_faults)
        self._seen_as = cache(self._number_store)

    def breach_in(self, state: State) -> Spot | None:
        """Return where in a state an invariant is broken or a role has failed, if anywhere."""
        if state.sent & self.system.failure or self.ghosts.values[state.ghost].is_broken:
            return Spot({}, state.sent & self.system.failure)
        for case in self._cases_of_ghost(state.ghost):
            key = case.segment.id
            choices = tuple([self._choices(it, state.sets[it], key) for it in self._store_places])
            if choices in case.passed:
                continue
            for stores in product(*choices):
                if stores not in case.passed and self._is_broken(case, stores):
                    return Spot(dict(self._states_with(state, key, stores)))
                case.passed.add(stores)
            case.passed.add(choices)
        return None

    def unseen_faults(self, state: State) -> frozenset[int]:
        """Return the faults that may have happened in a state, even if its ghost lacks them."""
        return frozenset().union(*map(self._faults_in, range(len(self.nodes)), state.sets))

    def _find_faults(self, place: int, states: Bits) -> frozenset[int]:
        return frozenset().union(*(self.nodes[place].states[it].faults for it in members(states)))

    def _states_with(
        self, state: State, key: SegmentId, stores: Sequence[int]
    ) -> Iterator[tuple[int, int]]:
        for place, store in zip(self._store_places, stores, strict=True):
            own = members(state.sets[place])
            yield place, next(each for each in own if self._seen_as(place, each, key) == store)

    def _is_broken(self, case: _Case, stores: Sequence[int]) -> bool:
        truth, segment, _ = case
        truth.stores = dict(zip(self._brokers, map(self._stores.__getitem__, stores), strict=True))
        try:
            invariants = self.ghosts.judges.invariants.of_segments
            is_broken = any(each(truth, segment) is not None for each in invariants)
        except Exception as error:
            if self.ghosts.is_slim:
                raise ReadsMoreError from error
            return True  # if a run gets here, its replay raises it again
        self.system.tripwire.require_intact()
        return is_broken

    def _find_cases(self, ghost: int) -> list[_Case]:
        facts = self.ghosts.values[ghost].facts
        if not self.ghosts.is_slim:
            return self._cases_of_facts(facts)
        latest = Map((name, history[-1].topic) for name, history in facts.listings.items())
        return self._cases_of_latest(replace(facts, listings=Map()), latest)

    def _make_slim_cases(self, facts: Facts, latest: Map[TopicName, Topic]) -> list[_Case]:
        tripwire = self.system.tripwire
        listings: Any = Map(
            (name, LastItem(tripwire, SomeFields(tripwire, topic=topic)))
            for name, topic in latest.items()
        )
        return self._make_cases(replace(facts, listings=listings))

    def _make_cases(self, facts: Facts) -> list[_Case]:
        truth = self.ghosts.judges.truth(facts)
        return [_Case(truth, segment, set()) for segment in truth.listed()]

    def _find_choices(self, place: int, states: Bits, key: SegmentId) -> tuple[int, ...]:
        return tuple(sorted({self._seen_as(place, each, key) for each in members(states)}))

    def _number_store(self, place: int, state: int, key: SegmentId) -> int:
        """Number a store by what the judges of one segment get to see of it."""
        store = visible = self.nodes[place].states[state].node
        if self.ghosts.is_slim:
            tripwire, copy = self.system.tripwire, store.copies.get(key)
            visible = store.disk, key, copy
            store = SomeFields(tripwire, disk=store.disk, copies=OneCopy(tripwire, key, copy))
        if visible not in self._numbers:
            self._numbers[visible] = len(self._stores)
            self._stores.append(store)
        return self._numbers[visible]


class GoalFinder:
    """Finds one goal. Each of its conditions reads at most one node and one link."""

    def __init__(self, judge: StateJudge, conditions: Sequence[Condition]) -> None:
        self.judge = judge
        names = judge.ghosts.values[0].variables().keys()
        self._of_ghosts = [each for each in conditions if names >= {*each.reads}]
        self._others = [each for each in conditions if each not in self._of_ghosts]
        self._reads_faults = any(FAULTS in each.reads for each in conditions)
        self._fits = cache(self._fits_ghost)

    def __call__(self, state: State) -> Spot | None:
        """Return where in a state the goal is reached, if anywhere."""
        faults = self.judge.unseen_faults(state) if self._reads_faults else frozenset()
        if not self._fits(state.ghost, faults):
            return None
        left: dict[int | None, dict[int, Bits]] = {}
        for condition in self._others:
            places = (self.judge.places.get(name) for name in condition.reads)
            place = next((each for each in places if each is not None), None)
            if place not in left:
                left[place] = dict.fromkeys(members(1 if place is None else state.sets[place]), 0)
            left[place] = dict(self._meeting(condition, state, place, left[place]))
            if not left[place]:
                return None
        chosen, needed = {}, 0
        for place, found in left.items():
            needed |= found[min(found)]
            if place is not None:
                chosen[place] = min(found)
        return Spot(chosen, needed)

    def _fits_ghost(self, ghost: int, unseen_faults: frozenset[int]) -> bool:
        known = self.judge.ghosts.values[ghost]
        values = known._replace(faults=known.faults | unseen_faults).variables()
        return all(holds(*map(values.get, reads)) for reads, holds in self._of_ghosts)

    def _meeting(
        self, condition: Condition, state: State, place: int | None, among: Mapping[int, Bits]
    ) -> Iterator[tuple[int, Bits]]:
        """Yield the states of a node that meet a condition, with the messages that they need."""
        values: dict[Any, Any] = self.judge.ghosts.values[state.ghost].variables()
        links: list[tuple[Bits, frozenset[Any]]] = [(0, frozenset())]
        for number in members(state.sent):
            event = self.judge.system.signals.values[number]
            sent = event.arrival if isinstance(event, Heard) else event
            if isinstance(sent, Arrival) and link_name(sent.sender, sent.to) in condition.reads:
                links.append((1 << number, frozenset({(sent.message, 0)})))
        for own, needed in among.items():
            if place is not None:
                node = self.judge.nodes[place]
                values[node.name] = node.states[own].node
            for message, link in links:
                if condition.holds(*(values.get(name, link) for name in condition.reads)):
                    yield own, needed | message
                    break
