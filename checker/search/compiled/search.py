"""Breadth-first search in machine code, over packed states and cached results of the rules.

It continues a search that plain Python began. A state is packed into a few 64-bit words, with one
bit field for each state variable (a *part*). The compiled loops (*kernels*) never run a rule. They
look up each step's outcomes in a cache, by the bits that the step reads, and list what they miss.

The visited set has two halves (*partitions*), so that two threads never write to the same table. A
*layer* is the states of one depth, and it is expanded in rounds. In a round:

1. Both halves generate the successors of some of their states, as far as the cache has them.
2. Python runs the rules for the misses, while each half adds the successors that are new.
3. Both halves generate and add the successors that the misses had held back.

If step 2 creates a value that does not fit its bit field, all states are repacked in a wider layout
and the round is repeated. That is harmless, because adding a state twice changes nothing. The order
does not depend on the number of threads, so counts and traces do not either.

To save memory, a state has no pointer to its parent. A counterexample is rebuilt afterwards, by
finding the predecessors of the violating states layer by layer (`counterexample_of`).
"""

from array import array
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from itertools import chain, pairwise, starmap

from malachi_model.checker.search.breadth_first import Search
from malachi_model.checker.search.checkpoints import Frontier, Keeper
from malachi_model.checker.search.compiled import kernels as k
from malachi_model.checker.search.compiled.arrivals import skip_masks
from malachi_model.checker.search.compiled.layout import BitLayout, ids_in_fields, layout_for
from malachi_model.checker.search.compiled.lookups import (
    SAMPLE,
    GroupedCache,
    LayoutFullError,
    PredicateEvaluator,
    ResultCache,
    RuleEvaluator,
    group_steps,
)
from malachi_model.checker.search.compiled.machinecode import load_kernels
from malachi_model.checker.search.compiled.memory import FULL_WORD, WORD, Block
from malachi_model.checker.search.compiled.partitions import (
    NO_BUDGET,
    PARTITIONS,
    Buffers,
    Partition,
    RamBudget,
    Repacking,
    disk_full_text,
    fields_between,
    fields_from_ids,
    repack_into_halves,
)
from malachi_model.checker.search.report import Progress, Trace
from malachi_model.checker.search.tables import Row
from malachi_model.checker.search.traces import PathLayers, first_counterexample
from malachi_model.checker.support.errors import ModelError

CHUNK = 1 << 16
"""The number of states that each of the two threads expands before they synchronise."""
ROOM = 1 << 19
"""The most successors that a thread buffers for each half of the visited set at a time."""
SMALL = 256
"""A batch with fewer states than this is processed without a second thread."""
LARGE = 200_000
"""The number of states above which steps are regrouped to share more cache look-ups.

The groups are then chosen from a sample of the states.
"""
GROWTH_WINDOW = 4
"""How far back to look when guessing which state variables will need more bits.

A variable counts as growing if it gained values since the search had 1/GROWTH_WINDOW of its present
states.
"""

Bounds = tuple[int, ...]
"""A position in the visited set: one index for each of its two arrays of states."""


class Compiled:
    """A running breadth-first search whose inner loops are machine code."""

    engine = "compiled"

    def __init__(
        self,
        begun: Search,
        workers: int,
        warn: Callable[[str], None] | None,
        budget: RamBudget = NO_BUDGET,
    ) -> None:
        self.tables, self.judges, self.limits = begun.tables, begun.judges, begun.limits
        self.stopped_by: str | None = None
        self.bounds: list[Bounds] = []
        """For each depth, the index of its first state in each half of the visited set."""
        self.uncached_depth = len(begun.layers) - 1
        """For states below this depth, the steps' outcomes may be missing from the cache.

        Plain Python or an earlier process expanded these states, or the cache was rebuilt since.
        """
        self._lookups, self._misses = begun.successors.lookups, begun.tables.rule_calls
        """The numbers of look-ups and of misses in the cache of the steps' outcomes."""
        self._warn = warn
        self._transitions = begun.transitions
        self._pool = ThreadPoolExecutor(1) if workers > 1 else None
        early_states = begun.rows[: max(1, len(begun.rows) // GROWTH_WINDOW)]
        self._growth_history = [
            (len(early_states), [max(ids) + 1 for ids in zip(*early_states, strict=True)])
        ]
        """The history of the search's growth, to guess which state variables need more bits.

        Each pair has the number of states at some time, and each variable's number of values then.
        """
        self.layout = self._new_layout(k.WORDS, len(begun.rows))
        self.machine = load_kernels(self.layout.words, warn)
        groups = group_steps(self.tables.step_reads, ())
        self._is_regrouped = False
        self._rules = RuleEvaluator(begun, self.layout)
        self.predicates = PredicateEvaluator(self.judges, self.layout)
        single_steps = ResultCache(self.machine, self.layout, self._rules.reads, self._rules)
        self.steps = GroupedCache(single_steps, groups)
        self.predicate_cache = ResultCache(
            self.machine, self.layout, self.predicates.reads, self.predicates
        )
        self._room = ROOM
        """How many states, or cache misses, fit into each buffer of a thread."""
        self._keeper: Keeper | None = None
        self._budget = budget
        self.is_torn = False
        """Whether repacking the states in a wider layout failed midway, so the data is unusable."""
        self._skipped = Block(2 * len(self.tables.step_reads))
        # Skipping relies on the step that reached a state, which a renaming would falsify.
        if not begun.is_reduced:
            self._skipped.put(0, skip_masks(self.tables.step_reads, self.tables.step_writes))
        self._allocate(0)
        self._import_states(begun)
        self._firsts, self._ends = self.bounds[-1], self.half_sizes()
        """The start and end of the states at the current depth that are still to be expanded."""

    @property
    def states(self) -> int:
        """How many distinct states are known."""
        return sum(partition.count for partition in self.partitions)

    @property
    def transitions(self) -> int:
        """The number of transitions counted so far."""
        return self._transitions + sum(each.context.view[k.TRANSITIONS] for each in self.buffers)

    @property
    def depth(self) -> int:
        """The greatest depth (number of steps from the initial state) that the search reached."""
        # A last layer that is empty, or that a limit has cut short, does not count.
        is_last_incomplete = self.stopped_by is not None or self.half_sizes() == self.bounds[-1]
        return len(self.bounds) - 1 - is_last_incomplete

    def run(self, *, goes_on: bool = False) -> None:
        """Search layer by layer until an invariant fails, a limit is hit or no state is left.

        `goes_on` means that the search resumes from a checkpoint, in the middle of a layer.
        """
        if goes_on and not self._expand_layer():
            return
        while not self._check_last_layer() and not self.tables.breaches:
            self._firsts, self._ends = self.bounds[-1], self.half_sizes()
            if self._firsts == self._ends or not self._expand_layer():
                return

    def _allocate(self, rows: int) -> None:
        """Allocate the visited set and the buffers for the current bit layout of states.

        `rows` is the number of states that the visited set is expected to hold at first.
        """
        words = self.layout.words
        functions = len(self.steps.reads) + len(self.predicate_cache.reads)
        self.partitions = self._budget.new_partitions(words, rows)
        self.buffers = [Buffers(words, self._room, functions) for _ in range(PARTITIONS)]
        for buffers in self.buffers:
            buffers.context.view[k.SKIPPED] = self._skipped.address
        # For each step, the mask of the bits that it does not write.
        self._keeps = Block(words * len(self.tables.step_writes))
        for step, writes in enumerate(self.tables.step_writes):
            kept = [word ^ FULL_WORD for word in self.layout.mask(writes)]
            self._keeps.put(step * words, kept)

    def _import_states(self, begun: Search) -> None:
        """Pack the states that the Python search `begun` found, and add them to the visited set."""
        repacking, stride = Repacking(fields_from_ids(self.layout)), len(self.tables.names) + 1
        ends = [*begun.layers[1:], len(begun.rows)]
        for start, end in zip(begun.layers, ends, strict=True):
            self.bounds.append(self.half_sizes())
            # The 1 after each state's ids becomes the bit that marks a packed state as present.
            flat = array("q", chain.from_iterable((*row, 1) for row in begun.rows[start:end]))
            source = (flat.buffer_info()[0], stride, end - start)
            repack_into_halves(self.machine, self.partitions, self.buffers[0], repacking, source)

    def half_sizes(self) -> Bounds:
        """Return the number of states in each half of the visited set."""
        return tuple(partition.count for partition in self.partitions)

    def _on_both_halves(self, work: Callable[[int], None], rows: int) -> None:
        """Call `work` for both halves of the visited set, on two threads if `rows` is large."""
        if self._pool is None or rows < SMALL:
            for partition in range(PARTITIONS):
                work(partition)
            return
        other = self._pool.submit(work, 1)
        try:
            work(0)
        finally:
            other.result()

    def _check_last_layer(self) -> bool:
        """Check the invariants on the deepest states, and return whether the search must end."""
        try:
            return self._check_states(self.bounds[-1], self.half_sizes())
        except MemoryError as error:
            self._stop_exhausted(error)
            return True

    def _stop_exhausted(self, error: MemoryError | OSError) -> None:
        """Stop the search as unfinished, and report that memory or disk space ran out."""
        if isinstance(error, MemoryError):
            self.stopped_by = "memory"
            self._give_warning(
                f"no memory for more states: {str(error) or 'the system grants none'}"
            )
        else:
            self.stopped_by = "disk"
            self._give_warning(disk_full_text(self._budget.folder, error))

    def _check_states(self, firsts: Bounds, ends: Bounds) -> bool:
        """Check invariants and goals on these states, and return whether an invariant is broken."""
        self.judges.stop_costly_counts()
        laws = len(self.predicates.laws)
        while firsts != ends:
            goals = [laws + goal for goal in self.judges.open_goals()]
            self.predicate_cache.active = [*range(laws), *goals]
            firsts = self.run_kernel(self.predicate_cache, self.machine.check_states, firsts, ends)
            for each in self.buffers:
                self.predicate_cache.fill_misses(each.context)
                self.predicate_cache.tally_misses(each.context)
            self.judges.add_counts(
                lambda goal: sum(each.count_of(laws + goal) for each in self.buffers)
            )
        broken = sorted(self.predicates.broken)
        # The values would be the first violating states, which `counterexample_of` finds later.
        self.judges.violations = {self.judges.law_places[index]: 0 for index in broken}
        return bool(broken)

    def run_kernel(
        self,
        lookups: ResultCache,
        kernel: Callable[[int], None],
        firsts: Bounds,
        ends: Bounds,
        prepare: Callable[[int, memoryview], None] | None = None,
    ) -> Bounds:
        """Run a compiled loop on the next batch of states in each half of the visited set.

        The batches begin at `firsts` and stop before `ends`. Returns the indices at which the next
        batches begin.
        """
        # Only the loop that expands stops by itself when a buffer is full. Any other gets so few
        # states that even a miss for every look-up fits.
        stops_when_full = kernel == self._expand
        most = CHUNK if stops_when_full else min(CHUNK, self._room // (len(lookups.active) + 1))
        self._budget.release_if_full(self.partitions)
        margin = sum(lookups.most)
        if margin > self._room:
            raise ModelError(
                f"{self.tables.model.name}: too many successors of one state ({margin})"
            )
        lasts = tuple(min(first + most, end) for first, end in zip(firsts, ends, strict=True))
        for number, buffers in enumerate(self.buffers):
            view = buffers.context.view
            buffers.clear()
            lookups.attach(buffers.context)
            view[k.ROWS], view[k.KEEPS] = self.partitions[number].address, self._keeps.address
            view[k.FIRST], view[k.LAST], view[k.NEXT] = firsts[number], lasts[number], lasts[number]
            view[k.OUT_MARGIN] = margin
            if prepare is not None:
                prepare(number, view)
        self._on_both_halves(
            lambda number: kernel(self.buffers[number].context.address), sum(lasts) - sum(firsts)
        )
        return tuple(buffers.context.view[k.NEXT] for buffers in self.buffers)

    def _regroup(self) -> None:
        """Regroup the steps to share more cache look-ups, if the layer is big enough to sample."""
        first, end, parts = self.bounds[-1][0], self._ends[0], range(len(self.tables.names))
        if end - first < SAMPLE:
            return
        indices, fields = range(first, end, (end - first) // SAMPLE), self.layout.fields(parts)
        sample = [
            ids_in_fields(self.partitions[0].state_at(index), fields) for index in indices[:SAMPLE]
        ]
        self.steps = self.steps.regrouped(group_steps(self.tables.step_reads, sample))
        self.uncached_depth, self._is_regrouped = len(self.bounds), True

    def _expand_layer(self) -> bool:
        """Generate the successors of the current layer; return False if the search had to stop."""
        if self.states > LARGE and not self._is_regrouped:
            self._regroup()
        while self._firsts != self._ends:
            self.stopped_by = self.limits.passed(self.states) or self._spill_or_stop()
            if self.stopped_by is not None:
                return self._end_unfinished()
            self._report_progress(sum(self._ends) - sum(self.bounds[-1]))
            if self._keeper is not None and self._keeper.is_due():
                self._write_checkpoint()
            transitions_before = self.transitions
            try:
                self._run_round(transitions_before)
            except KeyboardInterrupt:
                # A resumed search repeats this round, so its transitions must not count yet.
                self._transitions -= self.transitions - transitions_before
                self._end_unfinished()
                raise
            except (OSError, MemoryError) as error:
                self._transitions -= self.transitions - transitions_before
                self._stop_exhausted(error)
                return self._end_unfinished()
        self.bounds.append(self._ends)
        self._growth_history.append((self.states, [len(values) for values in self.tables.values]))
        return True

    def _run_round(self, transitions_before: int) -> None:
        """Expand one batch of states; if new values do not fit, widen the layout for a retry."""
        nexts = self.run_kernel(self.steps, self._expand, self._firsts, self._ends)
        self._lookups += (sum(nexts) - sum(self._firsts)) * len(self.steps.active)
        self._misses += sum(each.context.view[k.MISS_COUNT] for each in self.buffers)
        if self._evaluate_and_store():
            self._finish_round()
            self._firsts = nexts
        else:
            self._transitions -= self.transitions - transitions_before
            self._firsts, self._ends = self._widen_layout(self._firsts, self._ends)

    def _end_unfinished(self) -> bool:
        """End an unfinished search: write a checkpoint if enabled, and return False.

        The successors found so far become the last, incomplete layer of the search.
        """
        if self._keeper is not None and not self.is_torn:
            try:
                self._write_checkpoint()
            except OSError as error:
                self._give_warning(
                    f"a new checkpoint cannot be written; the last one stays valid: {error}"
                )
        self.bounds.append(self._ends)
        return False

    def _give_warning(self, what: str) -> None:
        """Pass a message to the warning callback, if there is one."""
        if self._warn is not None:
            self._warn(what)

    def _spill_or_stop(self) -> str | None:
        """Make room for another round of successors, and return None if that succeeds.

        Otherwise warn, and return what ran out: `memory` or `disk`.
        """
        stop = self._budget.make_room_or_stop(self.partitions, PARTITIONS * self._room)
        if stop is None:
            return None
        self._give_warning(stop.sentence)
        return stop.reason

    def _expand(self, context: int) -> None:
        """Run the compiled loop that generates successors, on the argument array `context`."""
        self.machine.expand(context)

    def _expand_misses(self, context: int) -> None:
        """Run the compiled loop that generates the successors skipped at cache misses."""
        self.machine.expand_misses(context)

    def symmetric_states(self, row: Sequence[int]) -> Sequence[Sequence[int]]:
        """Return the states symmetric to a packed state; without symmetry, only that state."""
        return (row,)

    def _evaluate_and_store(self) -> bool:
        """Run the rules for the cache misses, and add the known successors to the visited set.

        The two may run in parallel. Returns whether all new values fit the bit layout of a state.
        If not, this batch of states must be expanded again in a wider layout.
        """
        fits, halves = True, list(range(PARTITIONS))
        self._make_room()
        tasks = (
            [self._pool.submit(self._store_new, number) for number in halves] if self._pool else []
        )
        try:
            for buffers in self.buffers:
                self.steps.fill_misses(buffers.context)
        except LayoutFullError:
            fits = False
        except BaseException:
            # The other thread must not go on writing while the error is handled.
            wait([task for task in tasks if not task.cancel()])
            raise
        # Take over each half that the other thread has not begun, starting from the far end.
        for number in reversed(halves):
            if not tasks or tasks[number].cancel():
                self._store_new(number)
            else:
                tasks[number].result()
        return fits

    def _make_room(self) -> None:
        """Enlarge the arrays of visited states now, and not while successors are being added.

        They must not move meanwhile, because the states of cache misses are read from them.
        """
        for number, partition in enumerate(self.partitions):
            partition.make_room(sum(each.successors_for(number)[1] for each in self.buffers))
        for partition, each in zip(self.partitions, self.buffers, strict=True):
            each.context.view[k.ROWS] = partition.address

    def _finish_round(self) -> None:
        """Generate the successors that were skipped at cache misses, and store the new ones."""
        done = [0] * PARTITIONS
        counts = [buffers.context.view[k.MISS_COUNT] for buffers in self.buffers]
        # The buffers may not hold all of these successors at once, so this can take several passes.
        while done != counts:
            for partition, start, buffers in zip(self.partitions, done, self.buffers, strict=True):
                view = buffers.context.view
                self.steps.attach(buffers.context)
                view[k.OUT_COUNT] = view[k.OUT_COUNT + 1] = 0
                view[k.ROWS], view[k.FIRST] = partition.address, start
                view[k.OUT_MARGIN] = sum(self.steps.most)
            size = sum(counts) - sum(done)
            self._on_both_halves(
                lambda number: self._expand_misses(self.buffers[number].context.address), size
            )
            done = [buffers.context.view[k.NEXT] for buffers in self.buffers]
            self._on_both_halves(self._store_new, size)

    def _store_new(self, number: int) -> None:
        """Add to half `number` of the visited set the buffered successors that it lacks."""
        for each in self.buffers:
            self.partitions[number].add_states(self.machine, each.successors_for(number))

    def _widen_layout(self, firsts: Bounds, ends: Bounds) -> tuple[Bounds, Bounds]:
        """Repack all states in a bit layout that has enough bits for every state variable.

        Returns the positions `firsts` and `ends` as they are after repacking.
        """
        old, partitions, bounds = self.layout, self.partitions, self.bounds
        try:
            self._change_layout(self._new_layout(old.words, self.states))
            return self._repack_states(old, partitions, [*bounds, firsts, ends])
        except BaseException:
            self.partitions, self.bounds, self.is_torn = partitions, bounds, True
            raise

    def _repack_states(
        self, old: BitLayout, partitions: Sequence[Partition], positions: Sequence[Bounds]
    ) -> tuple[Bounds, Bounds]:
        """Copy all states from the old visited set to the new one, in the new bit layout.

        `places` are the starts of the layers, and then the start and end of the states still to
        expand. Returns the new positions of these last two.
        """
        repacking, self.bounds = Repacking(fields_between(old, self.layout)), []
        # A state's hash changes with the layout, and so may its half. Copying one stretch after
        # another keeps the layers apart.
        for start, end in pairwise(
            [*positions, tuple(partition.count for partition in partitions)]
        ):
            self.bounds.append(self.half_sizes())
            for partition, first, last in zip(partitions, start, end, strict=True):
                source = (partition.address + first * old.words * 8, old.words, last - first)
                repack_into_halves(
                    self.machine, self.partitions, self.buffers[0], repacking, source
                )
        ends, firsts = self.bounds.pop(), self.bounds.pop()
        return firsts, ends

    def _change_layout(self, layout: BitLayout) -> None:
        """Convert the result caches to another bit layout, and allocate a visited set for it."""
        self._transitions = self.transitions
        if layout.words != self.layout.words:
            self.machine = load_kernels(layout.words, self._warn)
        self.layout = self._rules.layout = layout
        self.predicates.set_layout(layout)
        for lookups in (self.steps, self.predicate_cache):
            lookups.change_layout(self.machine, layout, self.buffers[0].context)
        self._allocate(self.states)

    def _new_layout(self, words: int, states: int) -> BitLayout:
        """Return a bit layout of at least `words` words, with spare bits for growing variables."""
        while (
            len(self._growth_history) > 1 and self._growth_history[1][0] * GROWTH_WINDOW <= states
        ):
            del self._growth_history[0]
        return layout_for(
            [len(values) for values in self.tables.values], self._growth_history[0][1], words
        )

    def close(self) -> None:
        """Shut down the second thread."""
        if self._pool is not None:
            self._pool.shutdown()

    def use_checkpoints(self, keeper: Keeper) -> None:
        """Make the search write checkpoints through `keeper` from now on."""
        self._keeper, self._rules.is_recording = keeper, True

    def _write_checkpoint(self) -> None:
        """Write the search's position, its visited states and its rule calls to the checkpoint."""
        assert self._keeper is not None
        frontier = Frontier(
            layout=self.layout,
            bounds=tuple(self.bounds),
            firsts=self._firsts,
            ends=self._ends,
            counts=self.half_sizes(),
            transitions=self.transitions,
            answer_sum=self._rules.checksum(),
        )
        self._keeper.write_checkpoint(
            frontier,
            lambda partition, start, end: self.partitions[partition].packed_bytes(start, end),
            self._rules.calls,
        )

    def resume_from(self, frontier: Frontier, calls: "array[int]", rows: Sequence[bytes]) -> bool:
        """Restore the search from a checkpoint. Return False if the model no longer fits it."""
        if not self._rules.repeat_calls(calls) or self._rules.checksum() != frontier.answer_sum:
            return False
        self._change_layout(frontier.layout)
        for partition, data in zip(self.partitions, rows, strict=True):
            block = Block(max(1, len(data) // WORD))
            block.view[: len(data) // WORD] = memoryview(data).cast("Q")
            partition.add_states(
                self.machine, (block.address, len(data) // (WORD * frontier.layout.words))
            )
        self.bounds, self._transitions = list(frontier.bounds), frontier.transitions
        self._firsts, self._ends = frontier.firsts, frontier.ends
        # Check the restored layers again, to rebuild the counts of goals. A violation among them
        # means that the invariants have changed.
        checked_depth, self.uncached_depth = self.uncached_depth, len(frontier.bounds)
        return not any(
            starmap(self._check_states, pairwise([*self.bounds[checked_depth:], self._ends]))
        )

    def _report_progress(self, frontier: int) -> None:
        """Report the counters, if a report is due. `frontier` is the size of the current layer."""
        self.limits.report_progress(
            lambda seconds: Progress(
                model=self.tables.model.name,
                layer=len(self.bounds) - 1,
                states=self.states,
                transitions=self.transitions,
                frontier=frontier,
                rule_calls=self.tables.rule_calls,
                lookups=self._lookups,
                misses=self._misses,
                seconds=seconds,
            )
        )


Hits = tuple[list[int], ...]
"""A selection of visited states: one list of indices for each half of the visited set."""
NO_HITS: Hits = ([],) * PARTITIONS


def counterexample_of(search: Compiled) -> Trace | None:
    """Return a shortest counterexample; None if nothing is broken or repacking failed midway.

    Ties are broken by the order of the steps.
    """
    breaches = tuple(search.tables.breaches)
    if search.is_torn or (not search.judges.violations and not breaches):
        return None
    layers = list(pairwise([*search.bounds, search.half_sizes()]))
    # Going backward, mark in each layer the states that lead to a marked state of the next one.
    marked = [_violating_states(search, layers[-1]) if search.judges.violations else NO_HITS]
    for layer in layers[: search.uncached_depth]:
        _cache_layer(search, layer)
    for number, layer in enumerate(reversed(layers[:-1])):
        hits = _predecessors(search, layer, marked[-1])
        if number == 0:
            # A step invariant is violated by the last step, which begins in this layer.
            for breach in breaches:
                for step, read_ids in search.tables.symmetric_inputs(breach.step, breach.read_ids):
                    hits = _merge_hits(hits, _states_with_inputs(search, layer, step, read_ids))
        marked.append(hits)
    rows = [partial(_unpack_hits, search, hits) for hits in reversed(marked)]
    return first_counterexample(search.tables, PathLayers(rows, breaches))


def _cache_layer(search: Compiled, layer: tuple[Bounds, Bounds]) -> None:
    """Cache the steps' outcomes for all states of a layer, so that a trace can be rebuilt.

    This is needed for layers that were expanded before the current cache existed.
    """
    firsts, ends = layer
    while firsts != ends:
        firsts = search.run_kernel(search.steps, search.machine.check_states, firsts, ends)
        for buffers in search.buffers:
            search.steps.fill_misses(buffers.context)


def _violating_states(search: Compiled, layer: tuple[Bounds, Bounds]) -> Hits:
    """Return the states at one depth (`layer`) that break an invariant."""
    search.predicate_cache.active = list(range(len(search.predicates.laws)))
    return _matching_states(search, search.predicate_cache, search.machine.check_states, layer)


def _predecessors(search: Compiled, layer: tuple[Bounds, Bounds], targets: Hits) -> Hits:
    """Return the states at one depth (`layer`) that lead to one of `targets` in one step."""
    words = search.layout.words
    images = [
        image
        for partition, hits in zip(search.partitions, targets, strict=True)
        for index in hits
        for image in search.symmetric_states(partition.state_at(index))
    ]
    rows = Block(len(images) * words)
    for number, image in enumerate(images):
        rows.put(number * words, image)
    table, scratch = Partition(words), [Block(words) for _ in range(PARTITIONS)]
    table.add_states(search.machine, (rows.address, len(images)))

    def prepare(number: int, view: memoryview) -> None:
        """Give a partition's kernel the table of targets, and a scratch buffer."""
        table.attach(view)
        view[k.TO] = scratch[number].address

    return _matching_states(search, search.steps, search.machine.find_parents, layer, prepare)


def _states_with_inputs(
    search: Compiled, layer: tuple[Bounds, Bounds], step: int, read_ids: Row
) -> Hits:
    """Return the states of a layer in which `step` reads exactly the values `read_ids`."""
    words, reads = search.layout.words, search.tables.step_reads[step]
    mask_and_key = Block(2 * words)
    mask_and_key.put(0, search.layout.mask(reads))
    mask_and_key.put(words, search.layout.pack_ids(reads, read_ids))

    def set_masks(_number: int, view: memoryview) -> None:
        """Tell the kernel which bits to compare, and with what."""
        view[k.MASKS], view[k.KEY] = mask_and_key.address, mask_and_key.address + words * 8

    return _matching_states(search, search.steps, search.machine.find_matches, layer, set_masks)


def _no_arguments(_number: int, _view: memoryview) -> None:
    """Do nothing. This is the default for the hook that sets extra arguments of a compiled loop."""


def _matching_states(
    search: Compiled,
    lookups: ResultCache,
    kernel: Callable[[int], None],
    layer: tuple[Bounds, Bounds],
    prepare: Callable[[int, memoryview], None] = _no_arguments,
) -> Hits:
    """Run `kernel` over all states of a layer, and return the states that it lists as hits."""
    firsts, ends = layer
    found: Hits = tuple([] for _ in range(PARTITIONS))
    while firsts != ends:
        firsts = search.run_kernel(lookups, kernel, firsts, ends, prepare)
        for indices, buffers in zip(found, search.buffers, strict=True):
            indices.extend(dict.fromkeys(buffers.matched_indices()))
    return found


def _merge_hits(left: Hits, right: Hits) -> Hits:
    """Return, for each partition, the sorted union of two lists of state positions."""
    return tuple(sorted({*old, *new}) for old, new in zip(left, right, strict=True))


def _unpack_hits(search: Compiled, hits: Sequence[Sequence[int]]) -> frozenset[Row]:
    """Return the visited states at `hits` (indices for each partition), as tuples of value ids."""
    parts = range(len(search.tables.names))
    return frozenset(
        search.layout.unpack_ids(parts, partition.state_at(index))
        for partition, indices in zip(search.partitions, hits, strict=True)
        for index in indices
    )
