"""Symmetry reduction: of all states that differ only in names, only one is searched.

The declared symmetries are verified while the search runs: when a rule has run on a state, its
counterparts run on the renamed states, and must return the same outcomes with the names permuted.
Invariants and goals are checked on every renamed state. A counterexample is the same as the one
that the full search finds.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from malachi_model.checker.search.breadth_first import Search
from malachi_model.checker.search.contract import call_model_function
from malachi_model.checker.search.evaluation import Evaluation, Property
from malachi_model.checker.search.model import Guard, Model, Outcome, Symmetry
from malachi_model.checker.search.report import Limits, Trace
from malachi_model.checker.search.tables import Entries, Row, Tables, Update, apply_update
from malachi_model.checker.search.traces import PathLayers, first_counterexample
from malachi_model.checker.support.errors import ModelError

MOST_EXCHANGES = 5040
"""The maximum number of permutations in a symmetry group: 7!, for seven participants.

A larger group would not make the search faster.
"""

Ids = tuple[int, ...]
"""The value ids of some or all variables of a state."""
Places = tuple[int, ...]
"""A permutation of state variables, steps or names: for each index, its new index."""
Carrying = tuple[tuple[int, list[int]], ...]
"""Instructions for renaming a tuple of value ids by a symmetry.

For each id of the result they give its position in the input, and a table from old ids to new ones.
"""


@dataclass(slots=True)
class Permutation:
    """One permutation of the model's symmetry group. It renames variables, steps and values."""

    parts: Places
    """For each state variable, the variable that its value moves to."""
    steps: Places
    known: list[list[int]] = field(init=False)
    """For each state variable and value id, the id of the renamed value in the target variable."""
    sources: Places = field(init=False)
    """For each state variable, the variable that its value comes from: the inverse of `parts`."""
    _whole: Carrying = field(init=False)

    def __post_init__(self) -> None:
        self.known = [[] for _ in self.parts]
        self.sources = tuple(sorted(range(len(self.parts)), key=self.parts.__getitem__))
        everything = range(len(self.parts))
        self._whole = self.plan_for(everything, everything)

    def plan_for(self, parts: Sequence[int], to: Sequence[int]) -> Carrying:
        """Return instructions for applying this permutation to some of the state variables.

        The input has the value ids of the variables `parts`, and the result those of `to`.
        """
        places = {part: place for place, part in enumerate(parts)}
        sources = (self.sources[part] for part in to)
        return tuple((places[source], self.known[source]) for source in sources)

    def apply(self, row: Ids) -> Ids:
        """Apply this permutation to a state, which is given as a tuple of value ids."""
        return permute_ids(self._whole, row)


def permute_ids(carrying: Carrying, ids: Ids) -> Ids:
    """Apply a symmetry to a tuple of value ids, by instructions from `Permutation.plan_for`."""
    return tuple([known[ids[place]] for place, known in carrying])


@dataclass(frozen=True, slots=True)
class GroupGenerator:
    """A symmetry that the model declares: one generator of its symmetry group."""

    symmetry: Symmetry
    exchange: Permutation
    reads: tuple[Carrying, ...]
    """For each step, how to translate its inputs into the inputs of its symmetric step."""
    writes: tuple[Carrying, ...]
    names: Places
    """How this symmetry permutes the names inside values, such as those of batches.

    For each name's index, it has the index of the new name.
    """


class SymmetryGroup(NamedTuple):
    """A model's symmetry group: all permutations, with the identity first."""

    exchanges: tuple[Permutation, ...]
    made_of: tuple[tuple[int, int], ...]
    """For each permutation, how it was built: an earlier permutation, then one generator."""
    products: tuple[tuple[int, ...], ...]
    """`products[i][d]` is the index of permutation `i` followed by generator `d`."""

    def is_own_inverse(self, declared: int) -> bool:
        """Return whether a declared permutation is its own inverse."""
        return self.products[self.products[0][declared]][declared] == 0


def generate_group(model: Model, declared: Sequence[GroupGenerator]) -> SymmetryGroup:
    """Return the group that the declared symmetries generate; raise ModelError if too large."""
    names = len(declared[0].names) if declared else 0
    sizes = len(model.initial), len(model.steps), names
    nothing = tuple(tuple(range(size)) for size in sizes)
    found, made_of, products = {nothing: 0}, [(0, 0)], list[list[int]]()
    waiting = [nothing]
    for number, first in enumerate(waiting):
        products.append([])
        for place, each in enumerate(declared):
            then = each.exchange.parts, each.exchange.steps, each.names
            both = tuple(
                tuple(moved[at] for at in places) for moved, places in zip(then, first, strict=True)
            )
            if both not in found:
                found[both] = len(waiting)
                waiting.append(both)
                made_of.append((number, place))
            products[-1].append(found[both])
            if len(found) > MOST_EXCHANGES:
                raise ModelError(
                    f"{model.name}: its symmetries generate over {MOST_EXCHANGES} permutations"
                )
    permutations = tuple(Permutation(parts, steps) for parts, steps, _ in waiting)
    return SymmetryGroup(permutations, tuple(made_of), tuple(map(tuple, products)))


Reading = tuple[int, Row]
"""A step's index, and the ids of the values that the step reads."""


class ClosedTables(Tables):
    """The value and result caches (`Tables`) for a model with symmetries.

    Whenever a value gets an id, all its renamed copies get ids too.
    """

    def __init__(self, model: Model) -> None:
        super().__init__(model)
        names = sorted({name for each in model.symmetries for name in each.names})
        declared = tuple(_index_symmetry(self, symmetry, names) for symmetry in model.symmetries)
        self.group: SymmetryGroup = generate_group(model, declared)
        self._ahead: list[dict[Row, tuple[Update, ...]]] = [{} for _ in model.steps]
        """For each step, outcomes that were computed early, to verify a symmetry.

        They are kept until the search asks for them.
        """
        self._declared = tuple(
            (each, self.group.is_own_inverse(number)) for number, each in enumerate(declared)
        )
        """Each declared permutation, paired with whether it is its own inverse."""
        self._intern_renamed([(part, 0) for part in range(len(self.names))])
        for each in declared:
            if each.exchange.apply(self.initial) != self.initial:
                raise ModelError(f"the symmetry {each.symmetry.name} changes the initial state")

    @property
    def other_permutations(self) -> tuple[Permutation, ...]:
        """All permutations except the identity."""
        return self.group.exchanges[1:]

    def symmetric_states(self, row: Row) -> list[Row]:
        """Return a state and its renamed copy under each permutation; some may be equal."""
        return [row, *(each.apply(row) for each in self.other_permutations)]

    def canonical_state(self, row: Row) -> Row:
        """Return the smallest of all states that are symmetric to `row`; it represents them."""
        return min(self.symmetric_states(row))

    def symmetric_inputs(self, step: int, read_ids: Row) -> Iterator[Reading]:
        """Yield for each permutation the symmetric step and the renamed ids of the values read."""
        reads = self.step_reads[step]
        for each in self.group.exchanges:
            other = each.steps[step]
            yield other, permute_ids(each.plan_for(reads, self.step_reads[other]), read_ids)

    def _intern_renamed(self, fresh: list[tuple[int, int]]) -> None:
        """Give ids to all renamed copies of new values; raise if the symmetries disagree.

        `fresh` lists the new values, as pairs of a state variable and a value id.
        """
        most = len(fresh) * len(self.group.exchanges)
        for part, own in fresh:
            for each, _ in self._declared:
                target = each.exchange.parts[part]
                before = len(self.values[target])
                new = self._renamed_id(each, part, own)
                each.exchange.known[part].append(new)
                if new == before:
                    fresh.append((target, new))
                if len(fresh) > most:
                    raise _inconsistency_error(each.symmetry, self.names[part])
        for part, own in fresh:
            self._compose_renamings(part, own)

    def _renamed_id(self, by: GroupGenerator, part: int, own: int) -> int:
        """Return the id of the value into which a symmetry turns value `own` of variable `part`."""
        symmetry, name = by.symmetry, self.names[part]
        who = f"the symmetry {symmetry.name}"
        value = call_model_function(who, symmetry.renamed, name, self.values[part][own])
        return super().intern(by.exchange.parts[part], value, who)

    def _compose_renamings(self, part: int, own: int) -> None:
        """Compute what a new value is renamed to by each permutation of the symmetry group.

        Raises ModelError if two ways to compose the same permutation disagree.
        """
        exchanges, made_of, products = self.group
        exchanges[0].known[part].append(own)

        def id_after_both(first: int, then: int) -> int:
            """Return the value's id after the permutation `first`, then the symmetry `then`."""
            before = exchanges[first]
            known = self._declared[then][0].exchange.known[before.parts[part]]
            return known[before.known[part][own]]

        for exchange, (first, then) in zip(exchanges[1:], made_of[1:], strict=True):
            exchange.known[part].append(id_after_both(first, then))
        for first, both in enumerate(products):
            for then, product in enumerate(both):
                if exchanges[product].known[part][own] != id_after_both(first, then):
                    raise _inconsistency_error(self._declared[then][0].symmetry, self.names[part])

    def is_disabled(self, index: int, read_ids: Row) -> bool:
        """Return whether a step's guard disables the step for these inputs.

        Raises ModelError if it does, but the guard of a symmetric step does not.
        """
        is_shut = super().is_disabled(index, read_ids)
        if is_shut:
            for each, _ in self._declared:
                other = each.exchange.steps[index]
                if not super().is_disabled(other, permute_ids(each.reads[index], read_ids)):
                    raise self._asymmetry_error(each, index, "the guard of ")
        return is_shut

    def run_step(self, index: int, read_ids: Row, *, is_open: bool = False) -> tuple[Update, ...]:
        """Run a rule on new values, and verify that its symmetric counterparts agree with it."""
        ahead = self._ahead[index].pop(read_ids, None)
        return self._run_symmetric(index, read_ids, is_open=is_open) if ahead is None else ahead

    def _run_symmetric(self, index: int, read_ids: Row, *, is_open: bool) -> tuple[Update, ...]:
        """Run a step and its symmetric steps, compare them, and keep their outcomes for later."""
        first = index, read_ids
        found = {first: super().run_step(index, read_ids, is_open=is_open)}
        waiting, held = [first], set[Reading]()
        for asked in waiting:
            step, ids = asked
            for each, is_undone in self._declared:
                other = each.exchange.steps[step], permute_ids(each.reads[step], ids)
                if is_undone and other in held:
                    continue
                if other not in found:
                    found[other] = super().run_step(*other)
                    waiting.append(other)
                self._check_counterpart(each, step, found[asked], found[other])
            held.add(asked)
        changes = found.pop(first)
        for (step, ids), answer in found.items():
            self._ahead[step][ids] = answer
        return changes

    def _check_counterpart(
        self, by: GroupGenerator, step: int, mine: tuple[Update, ...], its: tuple[Update, ...]
    ) -> None:
        """Raise ModelError unless a step's outcomes `mine`, renamed, match its counterpart's."""
        if not mine and not its:
            return
        carrying = by.writes[step]
        expected = [permute_ids(carrying, change.ids) for change in mine]
        found = [change.ids for change in its]
        if expected != found and sorted(expected) != sorted(found):
            raise self._asymmetry_error(by, step)

    def _intern_outcomes(self, index: int, outcomes: Sequence[Outcome]) -> tuple[Update, ...]:
        """Intern a step's outcomes, and also the renamed forms of each value that is new."""
        changes, closed = super()._intern_outcomes(index, outcomes), self.group.exchanges[0].known
        fresh = [
            (part, own)
            for part in self.step_writes[index]
            for own in range(len(closed[part]), len(self.values[part]))
        ]
        if fresh:
            self._intern_renamed(fresh)
        return changes

    def _asymmetry_error(self, by: GroupGenerator, step: int, whose: str = "") -> ModelError:
        mine, its = (self.model.steps[each].name for each in (step, by.exchange.steps[step]))
        return ModelError(
            f"the symmetry {by.symmetry.name} does not hold: {whose}{its} does not do what"
            f" {whose}{mine} does with the names exchanged"
        )


def _inconsistency_error(symmetry: Symmetry, part: str) -> ModelError:
    return ModelError(
        f"the symmetry {symmetry.name} does not hold: when repeated or combined with others, it"
        f" renames values of {part} in a way that contradicts its permutation of variables, steps"
        " and names"
    )


def _index_symmetry(tables: Tables, symmetry: Symmetry, names: Sequence[str]) -> GroupGenerator:
    """Convert a declared symmetry from names to indices; raise ModelError if it is invalid."""
    model = tables.model
    steps = {step.name: place for place, step in enumerate(model.steps)}
    part_names = [symmetry.parts.get(name, name) for name in tables.names]
    step_names = [symmetry.steps.get(step.name, step.name) for step in model.steps]
    if sorted(part_names) != sorted(tables.names) or sorted(step_names) != sorted(steps):
        raise ModelError(
            f"the symmetry {symmetry.name} is not a permutation of the state variables and steps"
        )
    if set(symmetry.names) != set(symmetry.names.values()):
        raise ModelError(f"the symmetry {symmetry.name} is not a permutation of its names")
    positions = tables.positions_of(part_names)
    exchange = Permutation(positions, tuple(steps[name] for name in step_names))
    for step, other in enumerate(exchange.steps):
        matched = zip(_step_variables(tables, step), _step_variables(tables, other), strict=True)
        if any({exchange.parts[part] for part in mine} != set(its) for mine, its in matched):
            raise ModelError(
                f"the symmetry {symmetry.name}: {model.steps[other].name} does not read and"
                f" write what {model.steps[step].name} does"
            )
    pairs = tuple(enumerate(exchange.steps))

    def renaming_plans(
        parts: list[tuple[int, ...]],
    ) -> tuple[tuple[tuple[int, list[int]], ...], ...]:
        return tuple(exchange.plan_for(parts[step], parts[other]) for step, other in pairs)

    renamed = tuple(names.index(symmetry.names.get(name, name)) for name in names)
    reads = renaming_plans(tables.step_reads)
    writes = renaming_plans(tables.step_writes)
    return GroupGenerator(symmetry, exchange, reads, writes, renamed)


def _step_variables(tables: Tables, step: int) -> tuple[tuple[int, ...], ...]:
    """Return the variable indices of a step's reads, of its writes and of its guard's reads."""
    guard: Guard | None = tables.model.steps[step].guard
    guarded = tables.positions_of(guard.reads) if guard else ()
    return tables.step_reads[step], tables.step_writes[step], guarded


Combined = Callable[[Iterable[bool]], bool]
"""Combines the results for symmetric states: `all` for an invariant, `any` for a goal."""


class SymmetricChecker(Evaluation):
    """Evaluates the invariants, goals and limits on each state and on all its renamings."""

    counts_states = False

    def __init__(self, tables: ClosedTables) -> None:
        super().__init__(tables)
        self.laws, origins = _symmetric_predicates(tables, self.laws, all)
        self.law_places = [self.law_places[each] for each in origins]
        self.goals, self.goal_places = _symmetric_predicates(tables, self.goals, any)

    def is_violation(self, row: Row) -> bool:
        """Return whether a state, or any state symmetric to it, breaks an invariant."""
        return not all(law.ask(law.inputs_in(row)) for law in self.laws)


def _symmetric_predicates(
    tables: ClosedTables, questions: Sequence[Property], combined: Combined
) -> tuple[list[Property], list[int]]:
    """Extend predicates so that they check a state and all its symmetric states.

    Returns the new predicates, and for each the index of the original in `questions`.
    """
    pairs = [
        (about, place)
        for place, question in enumerate(questions)
        for about in _renamed_predicates(tables, question, combined)
    ]
    return [about for about, _ in pairs], [place for _, place in pairs]


def _renamed_predicates(
    tables: ClosedTables, question: Property, combined: Combined
) -> Iterator[Property]:
    """Yield predicates that together evaluate `question` on all states symmetric to a state.

    Permutations that read the same state variables share one predicate. Its result is `combined`
    (`all` or `any`) over these permutations.
    """
    ways: dict[Row, list[Carrying]] = {}
    for exchange in tables.group.exchanges:
        parts = tuple(sorted(exchange.sources[part] for part in question.parts))
        ways.setdefault(parts, []).append(exchange.plan_for(parts, question.parts))
    known: dict[Row, bool] = {}

    def evaluate(ids: Row) -> bool:
        if ids not in known:
            known[ids] = question.ask(ids)
        return known[ids]

    def predicate_over_permutations(carryings: Sequence[Carrying]) -> Callable[[Row], bool]:
        return lambda ids: combined(evaluate(permute_ids(each, ids)) for each in carryings)

    for parts, carryings in ways.items():
        yield Property(parts, predicate_over_permutations(carryings))


class SymmetricSearch(Search):
    """A search that visits only one state of each symmetry class."""

    engine = "plain, up to symmetry"
    is_reduced = True

    def __init__(self, model: Model, limits: Limits) -> None:
        if not model.symmetries:
            raise ModelError(f"{model.name} declares no symmetries; search it without them")
        if model.progress or model.accepting is not None:
            raise ModelError(
                f"{model.name}: progress goals and dead ends cannot be checked with symmetry"
                " reduction; search without it"
            )
        self.closed = ClosedTables(model)
        self._images = SymmetricChecker(self.closed)
        super().__init__(model, limits, self._images)
        self._standing: dict[Row, Row] = {}
        """Maps a state to the symmetric state that the search stores in its place."""

    def _expand(self, ordinal: int, inherited: Entries, origin: int) -> None:
        row, seen, standing = self.rows[ordinal], self.seen, self._standing
        entries = self._step_outcomes(ordinal, inherited, origin)
        for step, changes in filter(None, entries):
            self.transitions += len(changes)
            for change in changes:
                after = apply_update(row, change)
                if after in seen or after in standing:
                    continue
                least = self.tables.canonical_state(after)
                if least != after:
                    standing[after] = least
                if least not in seen:
                    seen.add(least)
                    self.rows.append(least)
                    self.parents.append(ordinal)
                    # The tables know a renamed row as another one.
                    self._origins.append(
                        (entries, step) if least == after else self.successors.nothing
                    )

    def counterexample(self) -> Trace | None:
        """Return the shortest counterexample, or None. Ties are broken by the order of steps."""
        starts = [*self._layer_starts(), len(self.rows)]
        if self.judges.violations:
            first = min(self.judges.violations.values())
            depth = max(layer for layer, start in enumerate(starts) if start <= first)
        elif self.breach is not None:
            depth = 1 + max(layer for layer, start in enumerate(starts) if start <= self.breach[0])
        else:
            return None
        starts += [len(self.rows)] * 2
        last = self.rows[starts[depth] : starts[depth + 1]]
        marked = [frozenset(row for row in last if self._images.is_violation(row))]
        images = (
            self.tables.symmetric_inputs(each.step, each.read_ids) for each in self.tables.breaches
        )
        readings: frozenset[Reading] = frozenset(reading for each in images for reading in each)
        for layer in range(depth - 1, -1, -1):
            rows = self.rows[starts[layer] : starts[layer + 1]]
            leading = frozenset(
                row
                for row in rows
                if self._leads_to(row, marked[-1]) or self._has_step_inputs(row, readings)
            )
            marked.append(leading)
            readings = frozenset()
        layers = [partial(frozenset[Row], rows) for rows in reversed(marked)]
        return first_counterexample(self.tables, PathLayers(layers, self.tables.breaches))

    def _layer_starts(self) -> Iterator[int]:
        """Yield the index of the first state at each depth, including an unfinished last layer."""
        start = -1
        for ordinal, parent in enumerate(self.parents):
            if parent >= start:
                start = ordinal
                yield start

    def _leads_to(self, row: Row, targets: frozenset[Row]) -> bool:
        """Return whether one step leads from `row` to a state that one of `targets` represents."""
        for look in self.successors.looks:
            entry = look.table.get(look.getter(row))
            for change in entry[1] if entry else ():
                after = apply_update(row, change)
                if self._standing.get(after, after) in targets:
                    return True
        return False

    def _has_step_inputs(self, row: Row, readings: frozenset[Reading]) -> bool:
        """Return whether the state `row` gives some step the inputs that `readings` has for it."""
        reads = self.tables.step_reads
        steps = {step for step, _ in readings}
        return any((step, tuple(row[part] for part in reads[step])) in readings for step in steps)
