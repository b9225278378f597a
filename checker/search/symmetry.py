"""Symmetry reduction: of all states that differ only in names, only one is searched.

For example, two frontends f0 and f1 run the same code. The state (f0 idle, f1 busy) then has the
same future as (f0 busy, f1 idle), with the names exchanged. The search stores only the smaller of
the two, the *canonical* state. With n such participants, that saves up to a factor of n!.

This is right if the initial state is symmetric, and renaming a state and then taking a step gives
the same as taking the corresponding step and then renaming. The model declares a few symmetries,
which generate a group of permutations, and they are verified while the search runs: when a rule has
run on a state, its counterparts run on the renamed states, and must return the same outcomes with
the names permuted. Invariants and goals are checked on every renamed state, so they need not be
symmetric. A counterexample is the same as the one that the full search finds.

Each value of a state variable has a number, the value's id, and a state is a tuple of such ids (a
row).

This module extends three classes of the plain search. `Tables` *interns* values, which means that
it gives each an id, and runs the model's functions on ids. `Evaluation` checks the invariants and
goals, each of which is a `Property`: a predicate with the variables that it reads. `Search` is the
breadth-first search. It keeps the states in `rows`, in the order of discovery.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import NamedTuple

from malachi_model.checker.search.breadth_first import Search
from malachi_model.checker.search.contract import call_model_function
from malachi_model.checker.search.evaluation import Evaluation, Property
from malachi_model.checker.search.model import Guard, Model, Outcome, Symmetry
from malachi_model.checker.search.report import Limits, Trace
from malachi_model.checker.search.tables import Entries, Row, Tables, Update, apply_update
from malachi_model.checker.search.traces import first_counterexample
from malachi_model.checker.support.errors import ModelError

MOST_PERMUTATIONS = 5040
"""The maximum number of permutations in a symmetry group: 7!, for seven participants.

A larger group would not make the search faster.
"""

Ids = tuple[int, ...]
"""The value ids of some or all variables of a state."""
IndexMap = tuple[int, ...]
"""A permutation of state variables, steps or names: for each index, its new index."""
RenamingPlan = tuple[tuple[int, list[int]], ...]
"""Instructions for renaming a tuple of value ids by a symmetry.

For each id of the result they give its position in the input, and a table from old ids to new ones.
"""


@dataclass(slots=True)
class Permutation:
    """One permutation of the model's symmetry group. It renames variables, steps and values."""

    variables: IndexMap
    """For each state variable, the variable that its value moves to."""
    steps: IndexMap
    """For each step, the index of its counterpart."""
    known: list[list[int]] = field(init=False)
    """For each state variable and value id, the id of the renamed value in the target variable."""
    sources: IndexMap = field(init=False)
    """For each state variable, the variable that its value comes from:
    the inverse of `variables`.
    """
    _whole: RenamingPlan = field(init=False)
    """The plan that renames a whole state."""

    def __post_init__(self) -> None:
        self.known = [[] for _ in self.variables]
        self.sources = tuple(sorted(range(len(self.variables)), key=self.variables.__getitem__))
        everything = range(len(self.variables))
        self._whole = self.plan_for(everything, everything)

    def plan_for(self, variables: Sequence[int], to: Sequence[int]) -> RenamingPlan:
        """Return instructions for applying this permutation to some of the state variables.

        The input has the value ids of `variables`, and the result those of `to`. The plan
        shares the lists in `known`, so it also covers the values that are found later.
        """
        positions = {variable: position for position, variable in enumerate(variables)}
        sources = (self.sources[variable] for variable in to)
        return tuple((positions[source], self.known[source]) for source in sources)

    def apply(self, row: Ids) -> Ids:
        """Apply this permutation to a state, which is given as a tuple of value ids."""
        return permute_ids(self._whole, row)


def permute_ids(plan: RenamingPlan, ids: Ids) -> Ids:
    """Apply a symmetry to a tuple of value ids, by instructions from `Permutation.plan_for`."""
    return tuple([new_ids[ids[position]] for position, new_ids in plan])


@dataclass(frozen=True, slots=True)
class GroupGenerator:
    """A symmetry that the model declares: one generator of its symmetry group."""

    symmetry: Symmetry
    permutation: Permutation
    reads: tuple[RenamingPlan, ...]
    """For each step, how to translate its inputs into the inputs of its symmetric step."""
    writes: tuple[RenamingPlan, ...]
    names: IndexMap
    """How this symmetry permutes the names inside values, such as those of batches.

    For each name's index, it has the index of the new name.
    """


class SymmetryGroup(NamedTuple):
    """A model's symmetry group: all permutations, with the identity first."""

    permutations: tuple[Permutation, ...]
    made_of: tuple[tuple[int, int], ...]
    """For each permutation, how it was built: an earlier permutation, then one generator."""
    products: tuple[tuple[int, ...], ...]
    """`products[i][d]` is the index of permutation `i` followed by generator `d`."""

    def is_own_inverse(self, declared: int) -> bool:
        """Return whether applying the generator with the index `declared` twice changes nothing."""
        identity = 0
        applied_once = self.products[identity][declared]
        return self.products[applied_once][declared] == identity


def generate_group(model: Model, declared: Sequence[GroupGenerator]) -> SymmetryGroup:
    """Return the group that the declared symmetries generate; raise ModelError if too large.

    This is a breadth-first search from the identity, which appends one generator at a time. A
    permutation is a triple of index maps: for the state variables, the steps and the names.
    """
    name_count = len(declared[0].names) if declared else 0
    sizes = len(model.initial), len(model.steps), name_count
    identity = tuple(tuple(range(size)) for size in sizes)
    found = {identity: 0}  # the index of each permutation
    made_of = [(0, 0)]  # the identity is not built from anything, so its entry is never used
    products: list[list[int]] = []
    waiting = [identity]
    for number, first in enumerate(waiting):
        products.append([])
        for generator_index, generator in enumerate(declared):
            then = generator.permutation.variables, generator.permutation.steps, generator.names
            composed = tuple(
                tuple(generator_map[index] for index in first_map)
                for generator_map, first_map in zip(then, first, strict=True)
            )
            if composed not in found:
                found[composed] = len(waiting)
                waiting.append(composed)
                made_of.append((number, generator_index))
            products[-1].append(found[composed])
            if len(found) > MOST_PERMUTATIONS:
                raise ModelError(
                    f"{model.name}: its symmetries generate over {MOST_PERMUTATIONS} permutations"
                )
    permutations = tuple(Permutation(variables, steps) for variables, steps, _ in waiting)
    return SymmetryGroup(permutations, tuple(made_of), tuple(map(tuple, products)))


StepInput = tuple[int, Row]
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
        # So far each variable has only its initial value, whose id is 0.
        self._intern_renamed([(variable, 0) for variable in range(len(self.names))])
        for each in declared:
            if each.permutation.apply(self.initial) != self.initial:
                raise ModelError(f"the symmetry {each.symmetry.name} changes the initial state")

    @property
    def other_permutations(self) -> tuple[Permutation, ...]:
        """All permutations except the identity."""
        return self.group.permutations[1:]

    def symmetric_states(self, row: Row) -> list[Row]:
        """Return a state and its renamed copy under each permutation; some may be equal."""
        return [row, *(each.apply(row) for each in self.other_permutations)]

    def canonical_state(self, row: Row) -> Row:
        """Return the smallest of all states that are symmetric to `row`; it represents them."""
        return min(self.symmetric_states(row))

    def symmetric_inputs(self, step: int, read_ids: Row) -> Iterator[StepInput]:
        """Yield for each permutation the symmetric step and the renamed ids of the values read."""
        reads = self.step_reads[step]
        for each in self.group.permutations:
            other = each.steps[step]
            yield other, permute_ids(each.plan_for(reads, self.step_reads[other]), read_ids)

    def _intern_renamed(self, fresh: list[tuple[int, int]]) -> None:
        """Give ids to all renamed copies of new values; raise if the symmetries disagree.

        `fresh` lists the new values, as pairs of a state variable and a value id. It serves as a
        queue: each renamed copy that is new itself is appended, and is then renamed in turn.
        """
        # A value has at most one renamed copy for each permutation. With more, the model's renaming
        # is no permutation, and this loop might never end.
        most = len(fresh) * len(self.group.permutations)
        for variable, value_id in fresh:
            for generator, _ in self._declared:
                target = generator.permutation.variables[variable]
                next_new_id = len(self.values[target])
                renamed_id = self._renamed_id(generator, variable, value_id)
                generator.permutation.known[variable].append(renamed_id)
                if renamed_id == next_new_id:
                    fresh.append((target, renamed_id))
                if len(fresh) > most:
                    raise _inconsistency_error(generator.symmetry, self.names[variable])
        for variable, value_id in fresh:
            self._compose_renamings(variable, value_id)

    def _renamed_id(self, generator: GroupGenerator, variable: int, value_id: int) -> int:
        """Return the id of the value into which a symmetry turns this value of `variable`."""
        symmetry, name = generator.symmetry, self.names[variable]
        who = f"the symmetry {symmetry.name}"
        value = call_model_function(who, symmetry.renamed, name, self.values[variable][value_id])
        return super().intern(generator.permutation.variables[variable], value, who)

    def _compose_renamings(self, variable: int, value_id: int) -> None:
        """Compute what a new value is renamed to by each permutation of the symmetry group.

        Raises ModelError if two ways to compose the same permutation disagree.
        """
        permutations, made_of, products = self.group
        # Values arrive in the order of their ids, so appending sets `known[variable][value_id]`.
        # Permutation 0 is the identity.
        permutations[0].known[variable].append(value_id)

        def id_after_both(first: int, then: int) -> int:
            """Return the value's id after the permutation `first`, then the symmetry `then`."""
            before = permutations[first]
            moved_variable, moved_id = before.variables[variable], before.known[variable][value_id]
            generator, _ = self._declared[then]
            return generator.permutation.known[moved_variable][moved_id]

        for permutation, (first, then) in zip(permutations[1:], made_of[1:], strict=True):
            permutation.known[variable].append(id_after_both(first, then))
        # Every other way to compose a permutation has to give the same id.
        for first, row_of_products in enumerate(products):
            for then, product in enumerate(row_of_products):
                if permutations[product].known[variable][value_id] != id_after_both(first, then):
                    generator, _ = self._declared[then]
                    raise _inconsistency_error(generator.symmetry, self.names[variable])

    def is_disabled(self, index: int, read_ids: Row) -> bool:
        """Return whether a step's guard disables the step for these inputs.

        Raises ModelError if it does, but the guard of a symmetric step does not.
        """
        is_disabled = super().is_disabled(index, read_ids)
        if is_disabled:
            for generator, _ in self._declared:
                other = generator.permutation.steps[index]
                if not super().is_disabled(other, permute_ids(generator.reads[index], read_ids)):
                    raise self._asymmetry_error(generator, index, "the guard of ")
        return is_disabled

    def run_step(self, index: int, read_ids: Row, *, is_open: bool = False) -> tuple[Update, ...]:
        """Run a rule on new values, and verify that its symmetric counterparts agree with it.

        `index` is the step's index, and `is_open` says that its guard is already known to hold. If
        the step has already run as the counterpart of another, those outcomes are returned.
        """
        ahead = self._ahead[index].pop(read_ids, None)
        return self._run_symmetric(index, read_ids, is_open=is_open) if ahead is None else ahead

    def _run_symmetric(self, index: int, read_ids: Row, *, is_open: bool) -> tuple[Update, ...]:
        """Run a step and its symmetric steps, compare them, and keep their outcomes for later."""
        # A breadth-first search, by the generators, over all inputs that are symmetric to this one.
        first = index, read_ids
        outcomes_of = {first: super().run_step(index, read_ids, is_open=is_open)}
        waiting, compared = [first], set[StepInput]()
        for current in waiting:
            step, ids = current
            for generator, is_own_inverse in self._declared:
                counterpart = (
                    generator.permutation.steps[step],
                    permute_ids(generator.reads[step], ids),
                )
                if is_own_inverse and counterpart in compared:
                    # This pair was already compared in the other direction.
                    continue
                if counterpart not in outcomes_of:
                    outcomes_of[counterpart] = super().run_step(*counterpart)
                    waiting.append(counterpart)
                self._check_counterpart(
                    generator, step, outcomes_of[current], outcomes_of[counterpart]
                )
            compared.add(current)
        changes = outcomes_of.pop(first)
        for (step, ids), outcomes in outcomes_of.items():
            self._ahead[step][ids] = outcomes
        return changes

    def _check_counterpart(
        self,
        generator: GroupGenerator,
        step: int,
        outcomes: tuple[Update, ...],
        counterpart_outcomes: tuple[Update, ...],
    ) -> None:
        """Raise ModelError unless a step's outcomes, once renamed, are those of its counterpart."""
        if not outcomes and not counterpart_outcomes:
            return
        plan = generator.writes[step]
        expected = [permute_ids(plan, change.ids) for change in outcomes]
        found = [change.ids for change in counterpart_outcomes]
        # The order of the outcomes may differ. The first comparison usually saves the sorting.
        if expected != found and sorted(expected) != sorted(found):
            raise self._asymmetry_error(generator, step)

    def _intern_outcomes(self, index: int, outcomes: Sequence[Outcome]) -> tuple[Update, ...]:
        """Intern a step's outcomes, and also the renamed forms of each value that is new."""
        changes = super()._intern_outcomes(index, outcomes)
        # The identity's table has an entry for each value that has been renamed, so all higher ids
        # belong to new values.
        already_renamed = self.group.permutations[0].known
        fresh = [
            (variable, value_id)
            for variable in self.step_writes[index]
            for value_id in range(len(already_renamed[variable]), len(self.values[variable]))
        ]
        if fresh:
            self._intern_renamed(fresh)
        return changes

    def _asymmetry_error(
        self, generator: GroupGenerator, step: int, prefix: str = ""
    ) -> ModelError:
        """Return the error for a step, or its guard, that behaves unlike its counterpart."""
        name, counterpart = (
            self.model.steps[each].name for each in (step, generator.permutation.steps[step])
        )
        return ModelError(
            f"the symmetry {generator.symmetry.name} does not hold: {prefix}{counterpart}"
            f" does not do what {prefix}{name} does with the names exchanged"
        )


def _inconsistency_error(symmetry: Symmetry, variable: str) -> ModelError:
    """Return the error for a symmetry whose renaming of values does not fit its group."""
    return ModelError(
        f"the symmetry {symmetry.name} does not hold: when repeated or combined with others, it"
        f" renames values of {variable} in a way that contradicts its permutation of"
        " variables, steps"
        " and names"
    )


def _index_symmetry(tables: Tables, symmetry: Symmetry, names: Sequence[str]) -> GroupGenerator:
    """Convert a declared symmetry from names to indices; raise ModelError if it is invalid.

    `names` lists the names that any symmetry of the model changes inside values, such as those of
    batches.
    """
    model = tables.model
    steps = {step.name: index for index, step in enumerate(model.steps)}
    variable_names = [symmetry.parts.get(name, name) for name in tables.names]
    step_names = [symmetry.steps.get(step.name, step.name) for step in model.steps]
    if sorted(variable_names) != sorted(tables.names) or sorted(step_names) != sorted(steps):
        raise ModelError(
            f"the symmetry {symmetry.name} is not a permutation of the state variables and steps"
        )
    if set(symmetry.names) != set(symmetry.names.values()):
        raise ModelError(f"the symmetry {symmetry.name} is not a permutation of its names")
    positions = tables.positions_of(variable_names)
    permutation = Permutation(positions, tuple(steps[name] for name in step_names))
    # A step's counterpart has to use the counterparts of the step's variables.
    for step, other in enumerate(permutation.steps):
        matched = zip(_step_variables(tables, step), _step_variables(tables, other), strict=True)
        if any(
            {permutation.variables[variable] for variable in variables}
            != set(counterpart_variables)
            for variables, counterpart_variables in matched
        ):
            raise ModelError(
                f"the symmetry {symmetry.name}: {model.steps[other].name} does not read and"
                f" write what {model.steps[step].name} does"
            )
    pairs = tuple(enumerate(permutation.steps))

    def renaming_plans(state_variables: list[tuple[int, ...]]) -> tuple[RenamingPlan, ...]:
        """Return for each step the plan that renames its values to those of its counterpart.

        `state_variables` has for each step the variables that it reads, or those that it writes.
        """
        return tuple(
            permutation.plan_for(state_variables[step], state_variables[other])
            for step, other in pairs
        )

    renamed = tuple(names.index(symmetry.names.get(name, name)) for name in names)
    reads = renaming_plans(tables.step_reads)
    writes = renaming_plans(tables.step_writes)
    return GroupGenerator(symmetry, permutation, reads, writes, renamed)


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
        # One predicate may become several. `invariant_places` and `goal_places` say for each
        # predicate which of the model's invariants or goals it checks.
        self.invariants, origins = _symmetric_predicates(tables, self.invariants, all)
        self.invariant_places = [self.invariant_places[each] for each in origins]
        self.goals, self.goal_places = _symmetric_predicates(tables, self.goals, any)

    def is_violation(self, row: Row) -> bool:
        """Return whether a state, or any state symmetric to it, breaks an invariant."""
        return not all(invariant.ask(invariant.inputs_in(row)) for invariant in self.invariants)


def _symmetric_predicates(
    tables: ClosedTables, predicates: Sequence[Property], combined: Combined
) -> tuple[list[Property], list[int]]:
    """Extend predicates so that they check a state and all its symmetric states.

    Returns the new predicates, and for each the index of the original in `predicates`.
    """
    pairs = [
        (renamed, index)
        for index, predicate in enumerate(predicates)
        for renamed in _renamed_predicates(tables, predicate, combined)
    ]
    return [renamed for renamed, _ in pairs], [index for _, index in pairs]


def _renamed_predicates(
    tables: ClosedTables, predicate: Property, combined: Combined
) -> Iterator[Property]:
    """Yield predicates that together evaluate `predicate` on all states symmetric to a state.

    Permutations that read the same state variables share one predicate. Its result is `combined`
    (`all` or `any`) over these permutations.
    """
    plans_by_reads: dict[Row, list[RenamingPlan]] = {}
    for permutation in tables.group.permutations:
        # These are the variables whose values the permutation moves to those the predicate reads.
        variables = tuple(sorted(permutation.sources[variable] for variable in predicate.variables))
        plans_by_reads.setdefault(variables, []).append(
            permutation.plan_for(variables, predicate.variables)
        )
    evaluate = cache(predicate.ask)  # all permutations share this cache

    def over_permutations(plans: Sequence[RenamingPlan], ids: Row) -> bool:
        """Combine the results for the values as each plan renames them."""
        return combined(evaluate(permute_ids(each, ids)) for each in plans)

    for variables, plans in plans_by_reads.items():
        yield Property(variables, partial(over_permutations, plans))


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
        self._checker = SymmetricChecker(self.closed)
        super().__init__(model, limits, self._checker)
        self._canonical: dict[Row, Row] = {}
        """Maps a state to the symmetric state that the search stores in its place."""

    def _expand(self, state_index: int, inherited: Entries, origin: int) -> None:
        """Compute all successors of a state, and append the canonical forms that are new.

        `inherited` has the steps' outcomes in the state's parent, and `origin` is the step from
        there. `_origins` gets this pair for each new state, so that unchanged outcomes are reused.
        """
        row, seen, canonical = self.rows[state_index], self.seen, self._canonical
        entries = self._step_outcomes(state_index, inherited, origin)
        for step, changes in filter(None, entries):
            self.transitions += len(changes)
            for change in changes:
                after = apply_update(row, change)
                if after in seen or after in canonical:
                    continue
                representative = self.tables.canonical_state(after)
                if representative != after:
                    canonical[after] = representative
                if representative not in seen:
                    seen.add(representative)
                    self.rows.append(representative)
                    self.parents.append(state_index)
                    # A renamed state cannot reuse its parent's outcomes, since any variable may
                    # have moved.
                    self._origins.append(
                        (entries, step) if representative == after else self.successors.nothing
                    )

    def counterexample(self) -> Trace | None:
        """Return the shortest counterexample, or None. Ties are broken by the order of steps."""
        # The stored states are canonical forms, so a chain of parents need not be a real run.
        # Instead, mark backward the states that lead to the violation, and then find a real run
        # whose canonical forms are all marked.
        starts = [*self._layer_starts(), len(self.rows)]
        if self.evaluation.violations:
            first = min(self.evaluation.violations.values())
            depth = max(layer for layer, start in enumerate(starts) if start <= first)
        elif self.violation is not None:
            # The violating step begins in the state `source`, and so ends one layer deeper.
            source, _ = self.violation
            depth = 1 + max(layer for layer, start in enumerate(starts) if start <= source)
        else:
            return None
        # That step may have found no new state, so the layer at `depth` may be empty.
        starts += [len(self.rows)] * 2
        last = self.rows[starts[depth] : starts[depth + 1]]
        marked = [frozenset(row for row in last if self._checker.is_violation(row))]
        # The inputs on which a step violates a step invariant, with all their renamings.
        step_inputs: frozenset[StepInput] = frozenset(
            step_input
            for violation in self.tables.violations
            for step_input in self.tables.symmetric_inputs(violation.step, violation.read_ids)
        )
        for layer in range(depth - 1, -1, -1):
            rows = self.rows[starts[layer] : starts[layer + 1]]
            leading = frozenset(
                row
                for row in rows
                if self._leads_to(row, marked[-1]) or self._has_step_inputs(row, step_inputs)
            )
            marked.append(leading)
            # Only the last step of the run can be the one that violates a step invariant.
            step_inputs = frozenset()
        layers = [partial(frozenset[Row], rows) for rows in reversed(marked)]
        return first_counterexample(self.tables, layers)

    def _layer_starts(self) -> Iterator[int]:
        """Yield the index of the first state at each depth, including an unfinished last layer."""
        # A new layer begins with the first state whose parent is in the current layer. The initial
        # state's parent is -1, so it begins the first layer.
        start = -1
        for state_index, parent in enumerate(self.parents):
            if parent >= start:
                start = state_index
                yield start

    def _leads_to(self, row: Row, targets: frozenset[Row]) -> bool:
        """Return whether one step leads from `row` to a state that one of `targets` represents."""
        # The search has expanded this state, so each step's outcomes are in that step's cache.
        for look in self.successors.looks:
            entry = look.table.get(look.getter(row))
            if entry is None:
                continue
            _, outcomes = entry
            for change in outcomes:
                after = apply_update(row, change)
                if self._canonical.get(after, after) in targets:
                    return True
        return False

    def _has_step_inputs(self, row: Row, step_inputs: frozenset[StepInput]) -> bool:
        """Return whether some step reads, in the state `row`, just the values listed for it."""
        steps = {step for step, _ in step_inputs}
        return any((step, self.tables.read_ids(step, row)) in step_inputs for step in steps)
