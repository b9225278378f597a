"""Looks for a violated invariant, or for a goal, in one state of the covering search.

Such a state has a *history* (the value of the history variables), the messages sent so far, and a
set of states for each node. It stands for every combination of those node states. So an invariant
about a segment's copies is checked on every combination of the stores' states. Invariants about
replies and metadata were already checked when the history was computed.

To keep the combinations few, a *slim* search reduces each store to its *projection* on one segment:
its disk, and its copy of that segment. For example, if each of three stores has 20 states but only
2 different copies of s0, then s0 needs 8 checks instead of 8,000. That is exact as long as the
invariants read nothing else, and the stand-ins of `excerpts` notice if they do.

Nodes are identified by their index, and their states by numbers. `Bits` is a set of such numbers.

`Truth` is what the invariants read: the history variables, and the state of each store.
`SomeFields`, `OneCopy` and `LastItem` are the stand-ins. Each shows only the values that it was
given, and raises ReadsMoreError on any other read, which makes the caller search again without
projections. Their shared `tripwire` remembers such a read, in case an invariant catches the error.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from functools import cache
from itertools import product
from typing import Any, NamedTuple

from malachi_model.extensions.target.covering.node_sets import NodeSets
from malachi_model.extensions.target.covering.search import State
from malachi_model.extensions.target.covering.system import Bits, members
from malachi_model.extensions.target.model.covering.excerpts import (
    LastItem,
    OneCopy,
    ReadsMoreError,
    SomeFields,
)
from malachi_model.extensions.target.model.covering.history_classes import HistoryClasses
from malachi_model.extensions.target.model.covering.rounds import SliceEvent
from malachi_model.extensions.target.model.invariants.truth import Truth
from malachi_model.extensions.target.model.scopes.goals import Condition
from malachi_model.extensions.target.model.scopes.history_variables import FAULTS, Facts
from malachi_model.extensions.target.model.scopes.links import Arrival, Link, link_name, link_of
from malachi_model.reference.target.values import Segment, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import SegmentId, TopicName

CASES_BETWEEN_LIMITS = 1_000
"""One state can stand for millions of combinations, so the limits are checked among them too."""


class Selection(NamedTuple):
    """Picks out, from all that a state of the search stands for, where something was found."""

    chosen: Mapping[int, int]
    """For the indices of some nodes, the state that each is in."""
    needed: Bits = 0
    """The messages that must have been sent."""


class _SegmentCheck(NamedTuple):
    """One segment to be checked under one history."""

    truth: Truth
    segment: Segment
    passed: set[Hashable]
    """The combinations of projections that have passed, and whole products of such combinations."""


class StateChecker:
    """Checks the safety invariants on states of the search, and caches what has passed."""

    def __init__(
        self, histories: HistoryClasses, nodes: Sequence[NodeSets], check_limits: Callable[[], None]
    ) -> None:
        self._check_limits = check_limits
        self.cases = 0
        """On how many combinations of stores the invariants about segments were evaluated."""
        self.histories, self.nodes, self.system = histories, nodes, histories.system
        self.node_indices = {node.name: node_index for node_index, node in enumerate(nodes)}
        self._brokers = self.system.scope.layout.brokers
        self._store_indices = [self.node_indices[broker] for broker in self._brokers]
        self._projections: list[Any] = []
        """For each projection's number, the store or the stand-in that the invariants get."""
        self._numbers: dict[Hashable, int] = {}
        """The number of each projection, by the values that it shows."""
        self._checks_of_history = cache(self._find_checks)
        self._checks_of_facts = cache(self._make_checks)
        self._checks_of_latest = cache(self._make_slim_checks)
        self._projections_of_set = cache(self._find_projections)
        self._faults_in = cache(self._find_faults)
        self._projection_of = cache(self._number_projection)

    def violation_in(self, state: State) -> Selection | None:
        """Return where in a state an invariant is violated or a role has failed, or else None."""
        # A role that fails sends the marker `failure` as if it were a message.
        failure = state.sent & self.system.failure
        if failure or self.histories.values[state.history].is_broken:
            return Selection(chosen={}, needed=failure)
        for check in self._checks_of_history(state.history):
            segment_id = check.segment.id
            # For each store, the projections that it can have in this state.
            choices = tuple(
                [
                    self._projections_of_set(index, state.sets[index], segment_id)
                    for index in self._store_indices
                ]
            )
            if choices in check.passed:
                continue
            for combination in product(*choices):
                if combination not in check.passed and self._is_broken(check, combination):
                    return Selection(dict(self._states_with(state, segment_id, combination)))
                check.passed.add(combination)
            check.passed.add(choices)
        return None

    def unrecorded_faults(self, state: State) -> frozenset[int]:
        """Return the faults that some node may have had in a state, even if the history lacks them.

        The loosest search records some faults only in the state of the node that had them.
        """
        return frozenset().union(*map(self._faults_in, range(len(self.nodes)), state.sets))

    def _find_faults(self, node_index: int, states: Bits) -> frozenset[int]:
        """Return the faults that a node has had in any of these states."""
        return frozenset().union(
            *(self.nodes[node_index].states[state].faults for state in members(states))
        )

    def _states_with(
        self, state: State, segment_id: SegmentId, projections: Sequence[int]
    ) -> Iterator[tuple[int, int]]:
        """Yield each store's index, with one of its states that has the given projection."""
        for node_index, projection in zip(self._store_indices, projections, strict=True):
            candidates = members(state.sets[node_index])
            matching = (
                number
                for number in candidates
                if self._projection_of(node_index, number, segment_id) == projection
            )
            yield node_index, next(matching)

    def _is_broken(self, check: _SegmentCheck, projections: Sequence[int]) -> bool:
        """Whether a segment violates an invariant if the stores have these projections."""
        truth, segment, _ = check
        self.cases += 1
        if self.cases % CASES_BETWEEN_LIMITS == 0:
            self._check_limits()
        # The check's `Truth` is used again for each combination, with other stores put into it.
        truth.stores = dict(
            zip(self._brokers, map(self._projections.__getitem__, projections), strict=True)
        )
        try:
            invariants = self.histories.checker.invariants.of_segments
            is_broken = any(invariant(truth, segment) is not None for invariant in invariants)
        except Exception as error:
            if self.histories.is_slim:
                # A stand-in may have caused the error, so search again with real values.
                raise ReadsMoreError from error
            return True  # the replay raises the error again, and reports it with its run
        self.system.tripwire.require_intact()
        return is_broken

    def _find_checks(self, history: int) -> list[_SegmentCheck]:
        """Return a check for each segment that is in the metadata under this history."""
        facts = self.histories.values[history].facts
        if not self.histories.is_slim:
            return self._checks_of_facts(facts)
        # Histories that differ only in old versions of the metadata share their checks.
        latest = Map((name, versions[-1].topic) for name, versions in facts.listings.items())
        return self._checks_of_latest(replace(facts, listings=Map()), latest)

    def _make_slim_checks(self, facts: Facts, latest: Map[TopicName, Topic]) -> list[_SegmentCheck]:
        """Return checks in which the invariants can read only the latest metadata of each topic."""
        tripwire = self.system.tripwire
        listings: Any = Map(
            (name, LastItem(tripwire, SomeFields(tripwire, topic=topic)))
            for name, topic in latest.items()
        )
        return self._make_checks(replace(facts, listings=listings))

    def _make_checks(self, facts: Facts) -> list[_SegmentCheck]:
        """Return a new check for each segment that is in the metadata."""
        truth = self.histories.checker.truth(facts)
        return [_SegmentCheck(truth, segment, set()) for segment in truth.listed()]

    def _find_projections(
        self, node_index: int, states: Bits, segment_id: SegmentId
    ) -> tuple[int, ...]:
        """Return the numbers of the different projections that these states of a store have."""
        return tuple(
            sorted(
                {self._projection_of(node_index, state, segment_id) for state in members(states)}
            )
        )

    def _number_projection(self, node_index: int, state: int, segment_id: SegmentId) -> int:
        """Return the number of a store's projection: what a segment's invariants get to see."""
        # The invariants get `store`. A stand-in cannot be hashed, so `visible` is the key for it.
        store = visible = self.nodes[node_index].states[state].node
        if self.histories.is_slim:
            tripwire, copy = self.system.tripwire, store.copies.get(segment_id)
            visible = store.disk, segment_id, copy
            store = SomeFields(
                tripwire, disk=store.disk, copies=OneCopy(tripwire, segment_id, copy)
            )
        if visible not in self._numbers:
            self._numbers[visible] = len(self._projections)
            self._projections.append(store)
        return self._numbers[visible]


class GoalFinder:
    """Looks for one goal: a situation that some run of the scope has to reach.

    A goal is a conjunction of conditions. Besides the history variables, each condition reads at
    most one node, and one link, which holds the messages from one node to another.
    """

    def __init__(self, checker: StateChecker, conditions: Sequence[Condition]) -> None:
        self.checker = checker
        history_variables = checker.histories.values[0].variables().keys()
        self._of_history = [
            condition for condition in conditions if {*condition.reads} <= history_variables
        ]
        """The conditions that read only history variables."""
        self._others = [condition for condition in conditions if condition not in self._of_history]
        self._reads_faults = any(FAULTS in condition.reads for condition in conditions)
        self._history_fits = cache(self._check_history)

    def __call__(self, state: State) -> Selection | None:
        """Return where in a state the goal is reached, or None if it is not reached there."""
        faults = self.checker.unrecorded_faults(state) if self._reads_faults else frozenset()
        if not self._history_fits(state.history, faults):
            return None
        # For each node, the states that meet all conditions so far, each with the messages that it
        # needs for that. Conditions that read no node share the key None, and one dummy state.
        candidates: dict[int | None, dict[int, Bits]] = {}
        for condition in self._others:
            indices = (self.checker.node_indices.get(name) for name in condition.reads)
            node_index = next((index for index in indices if index is not None), None)
            if node_index not in candidates:
                node_states = [0] if node_index is None else members(state.sets[node_index])
                candidates[node_index] = dict.fromkeys(node_states, 0)  # none needs a message yet
            candidates[node_index] = dict(
                self._states_meeting(condition, state, node_index, candidates[node_index])
            )
            if not candidates[node_index]:
                return None
        # Any remaining state of a node will do, so take the one with the lowest number.
        chosen, needed = {}, 0
        for node_index, found in candidates.items():
            needed |= found[min(found)]
            if node_index is not None:
                chosen[node_index] = min(found)
        return Selection(chosen, needed)

    def _check_history(self, history: int, unrecorded_faults: frozenset[int]) -> bool:
        """Whether the conditions on the history variables hold, with these faults added."""
        known = self.checker.histories.values[history]
        values = known._replace(faults=known.faults | unrecorded_faults).variables()
        return all(holds(*map(values.get, reads)) for reads, holds in self._of_history)

    def _states_meeting(
        self, condition: Condition, state: State, node_index: int | None, among: Mapping[int, Bits]
    ) -> Iterator[tuple[int, Bits]]:
        """Yield those of a node's states in `among` that meet a condition.

        `among` maps each state to the messages that earlier conditions need. Each result has those
        messages, and the one that this condition needs, if any.
        """
        values: dict[Any, Any] = self.checker.histories.values[state.history].variables()
        # The condition is tried on an empty link, and on a link with each single message sent.
        # Each link comes with the set of the messages that are on it.
        links: list[tuple[Bits, Link]] = [(0, frozenset())]
        for number in members(state.sent):
            event = self.checker.system.signals.values[number]
            sent = event.arrival if isinstance(event, SliceEvent) else event
            if isinstance(sent, Arrival) and link_name(sent.sender, sent.to) in condition.reads:
                links.append((1 << number, link_of(sent.message)))
        for node_state, needed in among.items():
            if node_index is not None:
                node = self.checker.nodes[node_index]
                values[node.name] = node.states[node_state].node
            for message, link in links:
                # The one variable of the condition that `values` lacks is its link.
                if condition.holds(*(values.get(name, link) for name in condition.reads)):
                    yield node_state, needed | message
                    break
