"""Combines two versions of a model into one (their product), which the ordinary search runs.

Each state variable holds a pair of values, the old version's and the new one's. A step runs the
rule of that name in both versions. Outcomes that agree lead to a next state. Any other outcome is a
divergence (a `Divergence`), and has no successor. So each version sees only values that it made
itself. If there is no divergence, both versions have the same runs.
"""

from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from malachi_model.checker.search.model import Guard, Law, Model, Outcome, Parts, Step, StepLaw
from malachi_model.checker.search.tables import Row, Successors, applies_to_step, run_rule
from malachi_model.checker.support.differences import ABSENT
from malachi_model.extensions.tools.compare.results import Kind, error_line
from malachi_model.extensions.tools.compare.structural import Places, ValueComparer, field_paths

Answers = Callable[[Step, Parts, Parts], Parts]
"""A function that returns the answers that clients get in a step; no state holds them.

It takes the step, and the state variables before and after it.
"""


class StepEnd(NamedTuple):
    """One outcome of a step in one version."""

    label: str
    written: Parts
    has_raised: bool = False


class SharedOutcome(NamedTuple):
    """An outcome of a step that is the same in the old and the new version."""

    step: str
    ends: tuple[StepEnd, StepEnd]
    numbers: Row
    """For each state variable that the step writes, the id of its (old, new) pair of values."""


@dataclass(frozen=True, slots=True)
class Divergence:
    """A divergence: the two versions differ in a step's outcome, or in an invariant's verdict."""

    kind: Kind
    step: str | None
    """The name of the step; None for a state invariant."""
    rule: str
    """The name of the step's rule, or of the invariant."""
    ends: tuple[StepEnd | None, StepEnd | None]
    places: Places = ()
    again: tuple[Callable[[], object], ...] = ()
    """For each version, a function that repeats the call that diverged."""
    holds: tuple[str, ...] = ()
    """The invariant's verdict in each version: `holds` or `is broken`."""
    states: Sequence[Parts] = ()
    """For each version, the state in which the step was taken."""


def outcomes_of_step(step: Step | None, state: Parts) -> list[StepEnd]:
    """Return a step's outcomes; none if it is missing or disabled. An exception counts as one."""
    if step is None or not passes_guard(step, state):
        return []
    try:
        outcomes = run_rule(step, [state[name] for name in step.reads])
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - whatever its author got wrong
        return [
            StepEnd(f"{step.name}: {error_line(error.__cause__ or error)}", {}, has_raised=True)
        ]
    return [
        StepEnd(label, dict(zip(step.writes, values, strict=True))) for label, values in outcomes
    ]


def passes_guard(step: Step, state: Parts) -> bool:
    """Return whether a step's guard (a cheap pre-test) allows the step in this state."""
    return step.guard is None or step.guard.holds(*(state[name] for name in step.guard.reads))


def union(lists: Iterator[Sequence[str]]) -> tuple[str, ...]:
    """Return the names from all lists in order, without duplicates."""
    return tuple(dict.fromkeys(name for names in lists for name in names))


class Product:
    """Runs two models in lockstep, and collects the divergences between them."""

    def __init__(
        self,
        old: Model,
        new: Model,
        values: ValueComparer,
        ran: set[int],
        invariants: Collection[str] = (),
        answers: Sequence[Answers] = (),
    ) -> None:
        self.values, self.ran, self.answers = values, ran, answers
        self.probes: set[int] = set()
        self.partings: dict[Hashable, Divergence] = {}
        """One example of each distinct way in which the two versions diverge.

        The key is the divergence's kind, its rule, the changed code that ran, and the fields that
        differ.
        """
        self.shared = old.initial.keys() & new.initial.keys()
        self.pairs: list[tuple[Hashable, Hashable]] = []
        self._numbers: dict[tuple[Hashable, Hashable], int] = {}
        self._by_identity: dict[tuple[int, int], int] = {}
        self.initial = {
            name: self.pair_id(old.initial.get(name, ABSENT), new.initial.get(name, ABSENT))
            for name in {**new.initial, **old.initial}
        }
        pairs = ((one, other) for one in old.step_laws for other in new.step_laws)
        self.step_invariants = [
            (one, other)
            for one, other in pairs
            if one.name == other.name and one.name in invariants
        ]
        before, after = ({step.name: step for step in each.steps} for each in (old, new))
        self.joints: list[Joint] = [
            JointStep(self, before.get(name), after.get(name)) for name in after | before
        ]
        self.joints += (
            JointInvariant(self, one, other)
            for one in old.laws
            for other in new.laws
            if one.name == other.name and one.name in invariants
        )
        self.model = Model(new.name, self.initial, tuple(each.step() for each in self.joints))

    def pair_id(self, old: Hashable, new: Hashable) -> int:
        """Return the id of a pair of old and new values, and assign one if the pair is new."""
        number = self._by_identity.get((id(old), id(new)))
        if number is None:
            number = self._numbers.setdefault((old, new), len(self.pairs))
            if number == len(self.pairs):
                self.pairs.append((old, new))
                self._by_identity[id(old), id(new)] = number
        return number

    def decode_states(self, names: Sequence[str], numbers: Row) -> list[Parts]:
        """Decode ids of (old, new) value pairs into the named state variables of each version."""
        pairs = [(name, self.pairs[number]) for name, number in zip(names, numbers, strict=True)]
        return [{name: pair[side] for name, pair in pairs} for side in (0, 1)]

    def shortest_runs(
        self, groups: dict[Hashable, int]
    ) -> Iterator[tuple[list[SharedOutcome], Divergence]]:
        """Search breadth first, and yield the shortest run to each group of divergences.

        A divergence is a point where the two versions differ. `groups` maps the key of each one to
        the number of its group.
        """
        at = {name: index for index, name in enumerate(self.initial)}
        reads = [[at[name] for name in each.reads] for each in self.joints]
        writes = [[at[name] for name in each.writes] for each in self.joints]
        successors = Successors(reads, writes, lambda step, read: self.joints[step].evaluate(read))
        first, wanted = tuple(self.initial.values()), {*groups.values()}
        parents: dict[Row, tuple[Row, SharedOutcome] | None] = {first: None}
        # An entry is a state, the results of all steps in its parent, and the step that led to it.
        # With those, `Successors` evaluates only the steps whose inputs that step wrote.
        queue = deque([(first, *successors.nothing)])
        while wanted:
            row, inherited, moved = queue.popleft()
            answers = successors.outcomes_in(row, inherited, moved)
            for step, answer in ((at, each) for at, each in enumerate(answers) if each):
                for signature, parting in answer.partings.items():
                    if groups.get(signature) in wanted:
                        wanted.remove(groups[signature])
                        yield run_to(row, parents), parting
                for both in answer.agreed:
                    written = list(row)
                    for position, number in zip(writes[step], both.numbers, strict=True):
                        written[position] = number
                    if (after := tuple(written)) not in parents:
                        parents[after] = row, both
                        queue.append((after, answers, step))


def run_to(row: Row, parents: dict[Row, tuple[Row, SharedOutcome] | None]) -> list[SharedOutcome]:
    """Return the steps that lead from the initial state to the state `row`."""
    run = []
    while (parent := parents[row]) is not None:
        row, both = parent
        run.append(both)
    return run[::-1]


class JointResult(NamedTuple):
    """The result of one step in both versions: the agreed outcomes, and the divergences."""

    agreed: list[SharedOutcome]
    partings: dict[Hashable, Divergence]


class Joint:
    """One step of the combined model: it runs a step or an invariant in both versions."""

    name: str
    reads: tuple[str, ...]
    writes: tuple[str, ...] = ()
    guard: Guard | None = None

    def __init__(self, product: Product) -> None:
        self.product = product
        self._answers: dict[Row, JointResult | None] = {}

    def step(self) -> Step:
        """Wrap this step of both versions as one ordinary `Step` that the search can run."""
        return Step(self.name, self.name, self.reads, self.writes, self._rule, self.guard)

    def _rule(self, *numbers: int) -> list[Outcome]:
        """Return the outcomes that both versions agree on, as the rule of a `Step`."""
        answer = self.evaluate(numbers)
        # `answer[0]` is `answer.agreed`. Each outcome gets the new version's label.
        return [Outcome(each.ends[1].label, each.numbers) for each in answer[0]] if answer else []

    def evaluate(self, numbers: Row) -> JointResult | None:
        """Run this step in both versions on the value pairs `numbers`; record its divergences.

        Returns the outcomes that agree and those that differ, or None if there are none.
        """
        if numbers not in self._answers:
            product, answer = self.product, JointResult([], {})
            product.ran.clear()
            for each in [*self.compare(product.decode_states(self.reads, numbers))]:
                if isinstance(each, SharedOutcome):
                    answer.agreed.append(each)
                else:
                    key = each.kind, each.rule, frozenset(product.ran), field_paths(each.places)
                    answer.partings.setdefault(key, each)
                    product.partings.setdefault(key, each)
            self._answers[numbers] = answer if any(answer) else None
        return self._answers[numbers]

    def compare(self, states: list[Parts]) -> Iterator[SharedOutcome | Divergence]:
        """Yield the outcomes that the versions agree on in a state, and their divergences."""
        raise NotImplementedError


def compare_verdicts(
    parting: Divergence, asks: Sequence[Callable[[], bool]]
) -> Iterator[Divergence]:
    """Run one invariant check per version (`asks`); yield the divergence if they disagree."""
    said = tuple("holds" if ask() else "is broken" for ask in asks)
    if said[0] != said[1]:
        yield replace(parting, again=tuple(asks), holds=said)


class JointInvariant(Joint):
    """Evaluates a state invariant in both versions, to find states where the verdicts differ.

    This also compares those query functions of the frontend that only invariants call.
    """

    def __init__(self, product: Product, *invariants: Law) -> None:
        super().__init__(product)
        self.invariants, self.name = invariants, invariants[0].name
        self.reads = union(invariant.reads for invariant in invariants)

    def compare(self, states: list[Parts]) -> Iterator[SharedOutcome | Divergence]:
        """Yield a divergence if the invariant holds in only one version."""
        pairs = zip(self.invariants, states, strict=True)
        asks = [
            partial(invariant.holds, *(state[name] for name in invariant.reads))
            for invariant, state in pairs
        ]
        return compare_verdicts(Divergence("law", None, self.name, (None, None)), asks)


class JointStep(Joint):
    """Runs the step with the same name in both versions.

    One version may lack the step, or let it read and write other state variables.
    """

    def __init__(self, product: Product, *steps: Step | None) -> None:
        super().__init__(product)
        self.steps = steps
        there = [each for each in steps if each is not None]
        self.name, self.rule = there[-1].name, there[-1].rule_name
        self.writes = union(each.writes for each in there)
        # A version that does not write a variable keeps its value, so that must be read too.
        kept = [name for name in self.writes if not all(x and name in x.writes for x in steps)]
        self.reads = union((*each.reads, *kept) for each in there)
        if all(each.guard for each in there):
            guarded = union(each.guard.reads for each in there if each.guard)
            self.guard = Guard(guarded, partial(self._passes_guard, guarded))

    def _passes_guard(self, names: Sequence[str], *numbers: int) -> bool:
        """Return whether either version's guard allows the step; record the probes that ran."""
        self.product.ran.clear()
        sides = zip(self.steps, self.product.decode_states(names, numbers), strict=True)
        found = any(step is not None and passes_guard(step, state) for step, state in sides)
        self.product.probes |= self.product.ran
        return found

    def compare(self, states: list[Parts]) -> Iterator[SharedOutcome | Divergence]:
        """Run the step in both versions, and yield each shared outcome and each divergence.

        Equal outcomes are paired first, then the remaining ones.
        """
        again = tuple(
            partial(outcomes_of_step, *each) for each in zip(self.steps, states, strict=True)
        )
        old, new = (call() for call in again)
        self.product.probes |= self.product.ran
        parting = partial(Divergence, step=self.name, rule=self.rule, again=again, states=states)
        if any(each.has_raised for each in (*old, *new)):
            yield parting("raises", ends=(next(iter(old), None), next(iter(new), None)))
            return
        paired: set[int] = set()
        for ends, is_loose in possible_pairings(old, new):
            fresh = sum(id(each) not in paired for each in ends)
            # An exact match needs one outcome that is not paired yet, and a loose match needs two.
            if fresh <= is_loose:
                continue
            numbers, places = self._compare_writes(states, ends)
            if places and not is_loose:
                continue
            paired.update(map(id, ends))
            apart = places or self._compare_answers(states, ends)
            if apart or ends[0].label != ends[1].label:
                yield parting("replaced" if places else "reply", ends=ends, places=apart)
            if not places:
                yield SharedOutcome(self.name, ends, numbers)
                yield from self._compare_invariants(states, ends)
        yield from (parting("removed", ends=(x, None)) for x in old if id(x) not in paired)
        yield from (parting("added", ends=(None, x)) for x in new if id(x) not in paired)

    def _compare_writes(
        self, states: list[Parts], ends: tuple[StepEnd, StepEnd]
    ) -> tuple[Row, Places]:
        """Return the ids of the values that both versions wrote, and where they differ."""
        product = self.product
        old, new = {**states[0], **ends[0].written}, {**states[1], **ends[1].written}
        numbers = tuple([product.pair_id(old[name], new[name]) for name in self.writes])
        return numbers, tuple(
            place
            for name, number in zip(self.writes, numbers, strict=True)
            if name in product.shared
            for place in product.values.diff(*product.pairs[number], name)
        )

    def _compare_answers(self, states: list[Parts], ends: tuple[StepEnd, StepEnd]) -> Places:
        """Return where the versions' answers to clients differ in this step."""
        if not self.product.answers:
            return ()
        sides = zip(self.product.answers, self.steps, states, ends, strict=True)
        old, new = (ask(step, state, end.written) for ask, step, state, end in sides if step)
        return self.product.values.diff(old, new, "answers")

    def _compare_invariants(
        self, states: list[Parts], ends: tuple[StepEnd, StepEnd]
    ) -> Iterator[Divergence]:
        """Yield a divergence for each step invariant that holds in only one version."""
        for invariants in self.product.step_invariants:
            asks = [
                partial(satisfies, *x)
                for x in zip(invariants, self.steps, states, ends, strict=True)
            ]
            yield from compare_verdicts(
                Divergence("law", self.name, invariants[0].name, ends), asks
            )


def possible_pairings(
    old: list[StepEnd], new: list[StepEnd]
) -> Iterator[tuple[tuple[StepEnd, StepEnd], bool]]:
    """Yield the possible pairings of a step's old and new outcomes, in the order to try them.

    Every pair comes twice. The first round, with the flag False, is for matching equal outcomes.
    The second, with True, is for matching those left over. In each round, the pairs with equal
    labels come first.
    """
    pairs = [(one, other) for one in old for other in new]
    pairs.sort(key=lambda ends: ends[0].label != ends[1].label)
    return ((ends, is_loose) for is_loose in (False, True) for ends in pairs)


def satisfies(invariant: StepLaw, step: Step | None, state: Parts, end: StepEnd) -> bool:
    """Return whether an outcome of a step satisfies a step invariant."""
    assert step is not None, "it has an outcome"
    before = {name: state[name] for name in step.reads}
    return not applies_to_step(invariant, step) or invariant.holds(
        step, before, {**before, **end.written}
    )
