"""Breadth-first search over symbolic states, each of which covers all batch and segment sizes.

A state has two components. Its shape is the tuple of its values, in which offsets, sizes and
lengths are sums of unknown integers. Its region is the set of constraints on these unknowns,
collected on the path. A state is dropped if its region is covered by the regions already seen with
the same shape.

A counterexample is reported with the smallest integers that lead to it, and confirmed by the plain
rules.

Values and regions are stored as integer ids. A *row* is a shape with one id for each state
variable, and a state's *ordinal* is its index in the order of discovery. The region `EVERYWHERE`,
which is 0, has no constraints, and `NOWHERE` is empty.
"""

from array import array
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import pairwise
from typing import Any, NamedTuple

from malachi_model.checker.prove.engine.integers import SyntacticEquality, deciding
from malachi_model.checker.prove.engine.regions import (
    EVERYWHERE,
    NOWHERE,
    PathFinder,
    Raised,
    Regions,
)
from malachi_model.checker.search import breadth_first, evaluation, tables
from malachi_model.checker.search.model import Law, Model, Outcome, StepLaw
from malachi_model.checker.search.report import (
    InvariantReport,
    Limits,
    Report,
    Trace,
    collector_paused,
)
from malachi_model.checker.search.traces import confirm_violation, trace_of_moves
from malachi_model.checker.support.errors import InternalError, ModelError
from malachi_model.extensions.archive.prove.unknown_batches import (
    AnySizes,
    symbolic_batches,
    symbolic_model,
)

SPELLING = SyntacticEquality()


class RegionOutcome(NamedTuple):
    """One outcome of a step, and the region (the values of the unknowns) in which it occurs."""

    region: int
    ids: tables.Row
    """The ids of the values that the outcome writes, one for each state variable written."""


class RegionViolation(NamedTuple):
    """An outcome that breaks a step invariant, and the values of the unknowns for which it does."""

    region: int
    step: int
    number: int
    invariant: int


class StepResults(NamedTuple):
    """All results of a step on given inputs: its outcomes, violations and exceptions."""

    step: int
    changes: tuple[RegionOutcome, ...]
    violations: tuple[RegionViolation, ...]
    raised: tuple[tuple[int, Exception], ...]


Entries = list[StepResults | None]


class RegionTables(tables.Tables):
    """The caches of a symbolic search: an id for each value, and the results of each step.

    Each result comes with the region (the values of the unknowns) in which it holds. Two values
    count as the same if their symbolic integers are written identically.
    """

    def __init__(self, model: Model, regions: Regions) -> None:
        self.regions = regions
        self.ways = PathFinder(regions)
        with deciding(SPELLING):
            super().__init__(model)

    def new_step_cache(self) -> tables.Successors[Any]:
        """Return a new, empty cache of the steps' outcomes."""
        return tables.Successors(self.step_reads, self.step_writes, self.explore_step)

    def explore_step(self, index: int, ids: tables.Row) -> StepResults | None:
        """Run a step on the values `ids` along every path. Return None if it is never enabled."""
        step = self.model.steps[index]
        arguments = self.values_of(self.step_reads[index], ids)
        given = dict(zip(step.reads, arguments, strict=True))
        if step.guard and not step.guard.holds(*(given[name] for name in step.guard.reads)):
            return None
        self.rule_calls += 1
        changes: list[RegionOutcome] = []
        violations: list[RegionViolation] = []
        raised: list[tuple[int, Exception]] = []
        for way in self.ways.paths_of(
            lambda: self._intern_written_values(index, tables.run_rule(step, arguments))
        ):
            if isinstance(way.outcome, Raised):
                raised.append((way.region, way.outcome.error))
                continue
            for number, written in enumerate(way.outcome):
                changes.append(RegionOutcome(way.region, written))
                violations += self._step_violations(index, given, way.region, number, written)
        if not changes and not raised:
            return None
        return StepResults(index, tuple(changes), tuple(violations), tuple(raised))

    def regions_where(
        self, run: Callable[[], bool], region: int = EVERYWHERE, *, answer: bool
    ) -> list[int]:
        """Return the subsets of `region` (values of the unknowns) where `run` returns `answer`."""
        found: list[int] = []
        for way in self.ways.paths_of(run, region):
            if isinstance(way.outcome, Raised):
                raise way.outcome.error
            if way.outcome is answer:
                found.append(way.region)
        return found

    def _intern_written_values(
        self, index: int, outcomes: Sequence[Outcome]
    ) -> tuple[tables.Row, ...]:
        """Intern the values that each outcome of step `index` writes, and return their ids."""
        with deciding(SPELLING):
            return tuple(change.ids for change in self._intern_outcomes(index, outcomes))

    def _step_violations(
        self,
        index: int,
        before: Mapping[str, Hashable],
        region: int,
        number: int,
        written: tables.Row,
    ) -> Iterator[RegionViolation]:
        """Yield the regions in which outcome `number` of step `index` breaks a step invariant."""
        step = self.model.steps[index]
        values = self.values_of(self.step_writes[index], written)
        after = {**before, **dict(zip(step.writes, values, strict=True))}
        for place, invariant in self._step_invariants[index]:
            holds = partial(tables.step_invariant_holds, invariant, step, before, after)
            for broken in self.regions_where(holds, region, answer=False):
                yield RegionViolation(broken, index, number, place)


class Predicate:
    """A predicate that the symbolic search tests on states, with its cached results.

    It is an invariant, a coverage goal, or a test of whether a bound is hit.
    """

    def __init__(
        self, asked: RegionTables, reads: Sequence[str], holds: Callable[..., bool], *, wanted: bool
    ) -> None:
        self.tables = asked
        self.positions = asked.positions_of(reads)
        self.getter = tables.key_getter(self.positions)
        self.holds = holds
        self.wanted = wanted
        self._said: dict[tables.Key, list[int]] = {}

    def first_match(
        self, rows: Sequence[tables.Row], regions: Sequence[int]
    ) -> tuple[int, int] | None:
        """Return the index and region of the first state that gives the wanted answer, or None."""
        said, getter = self._said, self.getter
        for place, row in enumerate(rows):
            key = getter(row)
            answer = said.get(key)
            if answer is None:
                answer = said[key] = self._matching_regions(key)
            for region in answer:
                met = self.tables.regions.intersect(regions[place], region)
                if met != NOWHERE:
                    return place, met
        return None

    def _matching_regions(self, key: tables.Key) -> list[int]:
        """Return the regions in which the predicate gives `wanted` for the value ids `key`."""
        values = self.tables.values_of(self.positions, tables.ids_of(key, len(self.positions)))
        return self.tables.regions_where(lambda: self.holds(*values), answer=self.wanted)


class Witness(NamedTuple):
    """A violation of an invariant: its state, and the region (values of the unknowns) for it."""

    ordinal: int
    """The index of the violating state, or of the state before the violating step."""
    region: int
    invariant: int
    violation: RegionViolation | None


Regioned = tuple[int, ...]
ALL: Regioned = (EVERYWHERE,)


class RegionSearch(breadth_first.Search):
    """A running breadth-first search over symbolic states.

    Each state is a shape (its values, in terms of unknown integers) and a region (the constraints
    on those integers).
    """

    engine = "symbolic"

    def __init__(self, model: Model, regions: Regions, limits: Limits) -> None:
        self.regions = regions
        learned = RegionTables(model, regions)
        super().__init__(model, limits, evaluation.Evaluation(learned))
        self.evaluation.counts_states = False
        self.inside = array("q", [EVERYWHERE])
        """For each state, the id of its region: the constraints on its unknown integers."""
        self.known: dict[tables.Row, Regioned] = {learned.initial: ALL}
        """For each tuple of symbolic values, the sets of constraints it was visited with."""
        self.covered = 0
        """The number of symbolic states dropped because visited states covered all their values."""
        self.found: Witness | None = None
        self._invariants = [
            Predicate(learned, invariant.reads, invariant.holds, wanted=False)
            for invariant in model.laws
        ]
        self._goals = [
            Predicate(learned, each.reads, each.reached, wanted=True) for each in model.goals
        ]
        self._goals += [
            Predicate(learned, each.reads, each.is_hit, wanted=True) for each in model.limits
        ]

    def stop_out_of_memory(self) -> None:
        """Stop the search as unfinished, and free the data that only continuing would need."""
        super().stop_out_of_memory()
        self.known.clear()

    def check_last_layer(self) -> bool:
        """Check the newest states for violations and goals; return whether a violation is known."""
        start = self.layers[-1]
        layer, inside = self.rows[start:], self.inside[start:]
        broken = [
            Witness(start + answer[0], answer[1], place, None)
            for place, invariant in enumerate(self._invariants)
            if (answer := invariant.first_match(layer, inside)) is not None
        ]
        # Take the earliest state. It replaces a step's violation only if its parent was expanded
        # earlier.
        first = min(broken, default=None, key=lambda each: each[0])
        if first is not None and (
            self.found is None or self.parents[first.ordinal] < self.found.ordinal
        ):
            self.found = first
        for question in self.evaluation.open_goals():
            if self._goals[question].first_match(layer, inside) is not None:
                self.evaluation.mark_reached(question)
        return self.found is not None

    def _expand(self, ordinal: int, inherited: Any, origin: int) -> None:  # noqa: ANN401 - entries of this search
        """Check the steps from the state `ordinal`, and add each successor not yet covered."""
        row, inside = self.rows[ordinal], self.inside[ordinal]
        # `inherited` has the parent's step results, and `origin` is the step that led here.
        entries: Entries = self.successors.outcomes_in(row, inherited, origin)
        known, met, writes = self.known, self.regions.intersect, self.tables.step_writes
        for step, changes, violations, raised in filter(None, entries):
            if violations or raised:
                self._record_first_violation(ordinal, inside, violations, raised)
            for region, ids in changes:
                behind = met(inside, region) if region else inside
                if behind == NOWHERE:
                    continue
                self.transitions += 1
                self.tables.fired[step] = True
                fresh = list(row)
                for position, value in zip(writes[step], ids):  # noqa: B905 - of one length; hot
                    fresh[position] = value
                after = tuple(fresh)
                held = known.get(after)
                if held is None:
                    known[after] = ALL if behind == EVERYWHERE else (behind,)
                elif held is ALL or behind in held or not self._add_region(after, behind, held):
                    continue
                self.rows.append(after)
                self.inside.append(behind)
                self.parents.append(ordinal)
                self._origins.append((entries, step))

    def _add_region(self, shape: tables.Row, region: int, held: Regioned) -> bool:
        """Record that a known symbolic state (`shape`) is reached under new constraints.

        Returns False, and records nothing, if the constraints `held` from earlier visits already
        allow all values that `region` allows.
        """
        if self.regions.is_covered(region, held):
            self.covered += 1
            return False
        self.known[shape] = ALL if region == EVERYWHERE else (*held, region)
        return True

    def _record_first_violation(
        self,
        ordinal: int,
        inside: int,
        violations: tuple[RegionViolation, ...],
        raised: tuple[tuple[int, Exception], ...],
    ) -> None:
        """Record a step's violation that is possible in region `inside`, unless one is known.

        If the step can raise an error in that region, that error is raised instead.
        """
        for region, error in raised:
            if self.regions.intersect(inside, region) != NOWHERE:
                raise error
        for violation in violations:
            region = self.regions.intersect(inside, violation.region)
            if region != NOWHERE and self.found is None:
                self.found = Witness(ordinal, region, violation.invariant, violation)

    def build_report(self, trace: Trace | None) -> Report:
        """Record the violation that was found, if any, and build the report of the search.

        It omits the number of inputs checked per invariant, since each symbolic state represents
        many.
        """
        if self.found is not None and self.found.violation is None:
            self.evaluation.violations = {self.found.invariant: self.found.ordinal}
        elif self.found is not None and self.found.violation is not None:
            step, number = self.found.violation.step, self.found.violation.number
            self.tables.violations.append(
                tables.StepViolation(step, (), number, self.found.invariant)
            )
        report = evaluation.finish_and_report(
            self.tables,
            self.evaluation,
            evaluation.SearchSize(len(self.rows), self.transitions, self.depth),
            engine=self.engine,
            limits=self.limits,
            stopped_by=self.stopped_by,
            trace=trace,
        )
        return replace(
            report, laws=tuple(replace(invariant, cases=None) for invariant in report.laws)
        )


MOST_BYTES = 1 << 20
"""A counterexample is replayed with real records only if they take at most this many bytes."""


def concrete_trace(
    search: RegionSearch, any_sizes: AnySizes, found: Witness
) -> tuple[Trace, Mapping[str, int]]:
    """Return a violation as a concrete trace, with the integers chosen for its unknowns."""
    searched = search.tables.model
    broken: Law | StepLaw = (
        searched.laws[found.invariant]
        if found.violation is None
        else searched.step_laws[found.invariant]
    )
    values = search.regions.smallest_values(found.region)
    is_large = sum(values[f"{slot}.bytes"] for slot in any_sizes.unknowns.slots) > MOST_BYTES
    model = any_sizes.with_values(values, is_counted=is_large)
    counting: AbstractContextManager[None] = symbolic_batches() if is_large else nullcontext()
    invariant = InvariantReport(broken.name, broken.clause, broken.sentence, "broken")
    with counting:
        trace = trace_of_moves(model, moves_of(search, found), invariant)
        confirm_violation(model, trace, broken)
    return trace, dict(sorted(values.items()))


def moves_of(search: RegionSearch, found: Witness) -> Iterator[tables.Choice]:
    """Yield each step on the path to a violation, with the index of the outcome taken."""
    for before, after in pairwise(search.path_indices(found.ordinal)):
        yield _move_between(search, before, after)
    if found.violation is not None:
        yield found.violation.step, found.violation.number


def _move_between(search: RegionSearch, before: int, after: int) -> tables.Choice:
    """Return the step and outcome number that lead from state `before` to state `after`."""
    row, inside = search.rows[before], search.inside[before]
    entries: Entries = search.successors.outcomes_in(row, *search.successors.nothing)
    for entry in filter(None, entries):
        # Outcomes are numbered within their region, since concrete values see only that region's.
        numbers: dict[int, int] = {}
        for region, ids in entry.changes:
            number = numbers[region] = numbers.get(region, -1) + 1
            met = search.regions.intersect(inside, region)
            if met == NOWHERE or met != search.inside[after]:
                continue
            change = tables.Update(search.tables.step_writes[entry.step], ids)
            if tables.apply_update(row, change) == search.rows[after]:
                return entry.step, number
    raise InternalError(
        f"{search.tables.model.name}: no step leads to state {after} from its parent"
    )


@dataclass(frozen=True, slots=True)
class SymbolicResult:
    """The report of a symbolic search, with statistics specific to it."""

    report: Report
    shapes: int
    """The number of distinct states if the constraints on their unknowns are ignored."""
    covered: int
    """The number of states dropped because earlier states covered them."""
    regions: int
    """The number of distinct regions: sets of constraints on the unknown integers."""
    questions: int
    """The number of calls to the solver."""
    numbers: Mapping[str, int] = field(default_factory=dict)
    """The concrete integers used in the counterexample, by name."""


def search_all_integers(
    model: Model, limits: Limits | None = None, memory: int | None = None
) -> SymbolicResult:
    """Search every reachable state of a model, for all numbers of records and bytes.

    The search is breadth first, so that a counterexample is a shortest one. `memory` is a limit in
    bytes; if it is exceeded, the search ends unfinished.
    """
    if model.progress or model.accepting is not None:
        raise ModelError(
            f"{model.name} has progress goals or dead ends, which a symbolic search cannot check"
        )
    any_sizes = symbolic_model(model)
    regions = Regions(any_sizes.unknowns.domain())
    limits = limits or Limits()
    limits.memory = memory
    with symbolic_batches(), collector_paused():
        search = RegionSearch(any_sizes.with_unknowns(), regions, limits)
        search.run()
    trace, numbers = (
        (None, {}) if search.found is None else concrete_trace(search, any_sizes, search.found)
    )
    report = search.build_report(trace)
    return SymbolicResult(
        report, len(search.known), search.covered, len(regions.atoms), regions.calls, numbers
    )
