"""Breadth-first search in machine code, over packed states and cached results of the rules.

It continues a search that plain Python began. A state is packed into a few 64-bit words, with one
bit field for each state variable. The compiled loops (*kernels*) never run a rule. They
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

The code uses these names:

- `begun` is the plain search. Its `tables` give each value of a variable an integer id and run the
  rules, and its `evaluation` checks the invariants and goals. `tables.violations` lists the
  violations of step invariants.
- `machine` has the kernels as methods. A kernel takes the address of an array of arguments (its
  `context`), which Python fills through a `view`, at indices such as `k.FIRST`.
- A `Block` is an array of 64-bit words in raw memory. Each half has its own `Buffers`, which hold a
  `context`, and the successors and misses that a kernel lists.
- `firsts` and `ends` delimit a range of states, with one index for each half.
"""

from array import array
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from itertools import chain, pairwise, starmap
from typing import NamedTuple

from malachi_model.checker.search.breadth_first import Search
from malachi_model.checker.search.compiled import kernels as k
from malachi_model.checker.search.compiled.arrivals import skip_masks
from malachi_model.checker.search.compiled.budget import RamBudget, disk_full_text
from malachi_model.checker.search.compiled.checkpoints import Frontier, Keeper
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
from malachi_model.checker.search.compiled.partitions import PARTITIONS, Buffers, Partition
from malachi_model.checker.search.compiled.repacking import (
    Repacking,
    fields_between,
    fields_from_ids,
    repack_into_halves,
)
from malachi_model.checker.search.report import Progress, Trace
from malachi_model.checker.search.tables import Row
from malachi_model.checker.search.traces import first_counterexample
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


class _Size(NamedTuple):
    """The size that a search had at some time."""

    states: int
    value_counts: list[int]
    """For each state variable, the number of its distinct values."""


class Compiled:
    """A running breadth-first search whose inner loops are machine code."""

    engine = "compiled"

    def __init__(
        self, begun: Search, workers: int, warn: Callable[[str], None] | None, budget: RamBudget
    ) -> None:
        self.tables, self.evaluation, self.limits = begun.tables, begun.evaluation, begun.limits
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
        """The transitions so far, apart from those that the kernels have counted in `buffers`."""
        self._pool = ThreadPoolExecutor(1) if workers > 1 else None
        """The second thread, or None if the search has only one."""
        # Ids are given out in order, so a variable's highest id tells how many values it had.
        early_states = begun.rows[: max(1, len(begun.rows) // GROWTH_WINDOW)]
        early_counts = [max(ids) + 1 for ids in zip(*early_states, strict=True)]
        self._growth_history = [_Size(len(early_states), early_counts)]
        """Earlier sizes of the search, oldest first, to guess which variables need more bits."""
        self.layout = self._new_layout(k.WORDS, len(begun.rows))
        self.machine = load_kernels(self.layout.words, warn)
        # Steps with similar inputs share one look-up. `_regroup` later improves the groups, with a
        # sample of states.
        groups = group_steps(self.tables.step_reads, ())
        self._is_regrouped = False
        self._rules = RuleEvaluator(begun, self.layout)
        self.predicates = PredicateEvaluator(self.evaluation, self.layout)
        single_steps = ResultCache(self.machine, self.layout, self._rules.reads, self._rules)
        self.steps = GroupedCache(single_steps, groups)
        """The cache of the steps' outcomes."""
        self.predicate_cache = ResultCache(
            self.machine, self.layout, self.predicates.reads, self.predicates
        )
        self._room = ROOM
        """How many states, or cache misses, fit into each buffer of a thread."""
        self._keeper: Keeper | None = None
        """Writes the checkpoints; None if they are off."""
        self._budget = budget
        self.is_torn = False
        """Whether repacking the states in a wider layout failed midway, so the data is unusable."""
        self._skipped = Block(2 * len(self.tables.step_reads))
        """For each step, a mask of two words: the steps after which its successors can be skipped.

        Another order of the same steps reaches those successors, as the module `arrivals` explains.
        """
        # Skipping relies on the step that reached a state. Symmetry reduction renames the state
        # afterwards, so that step would be wrong, and the masks stay empty.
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
        # `_check_last_layer` returns True, and `_expand_layer` False, if the search has to end.
        if goes_on and not self._expand_layer():
            return
        while not self._check_last_layer() and not self.tables.violations:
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
            address, _ = flat.buffer_info()
            source = (address, stride, end - start)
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
        self.evaluation.stop_costly_counts()
        # In the cache, the groups of invariants have the first numbers, and the goals follow.
        first_goal = len(self.predicates.invariants)
        while firsts != ends:
            goals = [first_goal + goal for goal in self.evaluation.open_goals()]
            self.predicate_cache.active = [*range(first_goal), *goals]
            firsts = self.run_kernel(self.predicate_cache, self.machine.check_states, firsts, ends)
            # The kernel has counted the states with cached results. Evaluate and count the others.
            for buffers in self.buffers:
                self.predicate_cache.fill_misses(buffers.context)
                self.predicate_cache.tally_misses(buffers.context)
            self.evaluation.add_counts(
                lambda goal: sum(buffers.count_of(first_goal + goal) for buffers in self.buffers)
            )
        broken = sorted(self.predicates.broken)
        # `violations` maps each violated invariant to its first violating state. Here 0 is only a
        # placeholder for that state, because `counterexample_of` looks for it later.
        self.evaluation.violations = {
            self.evaluation.invariant_places[index]: 0 for index in broken
        }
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
        batches begin. `lookups` is the cache that the loop reads. `prepare` may set further
        arguments: it is called with the number of each half and with that half's argument array.
        """
        # Only the loop that expands stops by itself when a buffer is full. Any other gets so few
        # states that even a miss for every look-up fits.
        stops_when_full = kernel == self._expand
        most = CHUNK if stops_when_full else min(CHUNK, self._room // (len(lookups.active) + 1))
        self._budget.release_if_full(self.partitions)
        # No state has more successors than this, as far as the cache knows.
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
        # The sample is spread evenly over the current layer's states in half 0.
        first, end = self.bounds[-1][0], self._ends[0]
        variables = range(len(self.tables.names))
        if end - first < SAMPLE:
            return
        indices, fields = range(first, end, (end - first) // SAMPLE), self.layout.fields(variables)
        sample = [
            ids_in_fields(self.partitions[0].state_at(index), fields) for index in indices[:SAMPLE]
        ]
        self.steps = self.steps.regrouped(group_steps(self.tables.step_reads, sample))
        # The new cache is empty, so it lacks the outcomes for all layers so far.
        self.uncached_depth = len(self.bounds)
        self._is_regrouped = True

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
        value_counts = [len(values) for values in self.tables.values]
        self._growth_history.append(_Size(self.states, value_counts))
        return True

    def _run_round(self, transitions_before: int) -> None:
        """Expand one batch of states; if new values do not fit, widen the layout for a retry.

        `transitions_before` is the count of transitions before this round. A retry counts the
        round's transitions again, so the count is then set back.
        """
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
        # The second thread, if there is one, stores successors while this thread runs the rules.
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
        # Take over each half that the other thread has not begun, which is when `cancel` succeeds.
        # That thread begins with the first half, so this one begins with the last.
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
            buffered = (each.successors_for(number) for each in self.buffers)
            partition.make_room(sum(count for _address, count in buffered))
        # The arrays may have moved just now, so give the kernels their new addresses.
        for partition, each in zip(self.partitions, self.buffers, strict=True):
            each.context.view[k.ROWS] = partition.address

    def _finish_round(self) -> None:
        """Generate the successors that were skipped at cache misses, and store the new ones."""
        misses_done = [0] * PARTITIONS
        miss_counts = [buffers.context.view[k.MISS_COUNT] for buffers in self.buffers]
        # The buffers may not hold all of these successors at once, so this can take several passes.
        while misses_done != miss_counts:
            for partition, start, buffers in zip(
                self.partitions, misses_done, self.buffers, strict=True
            ):
                view = buffers.context.view
                self.steps.attach(buffers.context)
                # Empty the successor buffers for both halves, but keep the list of misses.
                view[k.OUT_COUNT] = view[k.OUT_COUNT + 1] = 0
                view[k.ROWS], view[k.FIRST] = partition.address, start
                view[k.OUT_MARGIN] = sum(self.steps.most)
            misses_left = sum(miss_counts) - sum(misses_done)
            self._on_both_halves(
                lambda number: self._expand_misses(self.buffers[number].context.address),
                misses_left,
            )
            misses_done = [buffers.context.view[k.NEXT] for buffers in self.buffers]
            self._on_both_halves(self._store_new, misses_left)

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
            # Restore the old visited set, so that the report can still count its states. It no
            # longer matches the layout, so no checkpoint or trace may be made from it.
            self.partitions, self.bounds = partitions, bounds
            self.is_torn = True
            raise

    def _repack_states(
        self, old: BitLayout, partitions: Sequence[Partition], positions: Sequence[Bounds]
    ) -> tuple[Bounds, Bounds]:
        """Copy all states from the old visited set to the new one, in the new bit layout.

        `positions` has the starts of the layers, and then the start and end of the states still to
        expand. The new starts of the layers are left in `bounds`, and the other two are returned.
        """
        repacking = Repacking(fields_between(old, self.layout))
        self.bounds = []
        # A state's hash changes with the layout, and so may its half. Copying one stretch after
        # another keeps the layers apart.
        for start, end in pairwise(
            [*positions, tuple(partition.count for partition in partitions)]
        ):
            self.bounds.append(self.half_sizes())
            for partition, first, last in zip(partitions, start, end, strict=True):
                # The source is given by its address, the words in each state, and its length.
                source = (partition.address + first * old.words * WORD, old.words, last - first)
                repack_into_halves(
                    self.machine, self.partitions, self.buffers[0], repacking, source
                )
        ends, firsts = self.bounds.pop(), self.bounds.pop()
        return firsts, ends

    def _change_layout(self, layout: BitLayout) -> None:
        """Convert the result caches to another bit layout, and allocate a visited set for it."""
        # `_allocate` replaces the buffers, so save the transitions that are counted in them.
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
        # Growth is measured since the search had 1/GROWTH_WINDOW of its present `states`. Drop the
        # records that are older than the last one from that time.
        history = self._growth_history
        while len(history) > 1 and history[1].states * GROWTH_WINDOW <= states:
            del history[0]
        value_counts = [len(values) for values in self.tables.values]
        return layout_for(value_counts, history[0].value_counts, words)

    def close(self) -> None:
        """Shut down the second thread."""
        if self._pool is not None:
            self._pool.shutdown()

    def use_checkpoints(self, keeper: Keeper) -> None:
        """Make the search write checkpoints through `keeper` from now on."""
        self._keeper = keeper
        # A checkpoint has the rule calls, since repeating them gives each value its old id again.
        self._rules.is_recording = True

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

    def resume_from(self, frontier: Frontier, calls: array[int], rows: Sequence[bytes]) -> bool:
        """Restore the search from a checkpoint. Return False if the model no longer fits it.

        `frontier` is the position of the search, and `rows` has the packed states of each half.
        `calls` has the recorded rule calls. They are repeated, so that each value gets its old id
        again, and their results have to match the recorded checksum.
        """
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
        # The plain search has already checked the layers before `uncached_depth`.
        unchecked_layers = pairwise([*self.bounds[self.uncached_depth :], self._ends])
        self.uncached_depth = len(frontier.bounds)
        return not any(starmap(self._check_states, unchecked_layers))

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
    violations = tuple(search.tables.violations)
    if search.is_torn or (not search.evaluation.violations and not violations):
        return None
    layers = list(pairwise([*search.bounds, search.half_sizes()]))
    # Going backward, mark in each layer the states that lead to a marked state of the next one.
    marked = [_violating_states(search, layers[-1]) if search.evaluation.violations else NO_HITS]
    for layer in layers[: search.uncached_depth]:
        _cache_layer(search, layer)
    for number, layer in enumerate(reversed(layers[:-1])):
        hits = _predecessors(search, layer, marked[-1])
        if number == 0:
            # A step invariant is violated by the last step, which begins in this layer.
            for violation in violations:
                for step, read_ids in search.tables.symmetric_inputs(
                    violation.step, violation.read_ids
                ):
                    hits = _merge_hits(hits, _states_with_inputs(search, layer, step, read_ids))
        marked.append(hits)
    # With a function for each depth, the states are unpacked only when needed.
    rows = [partial(_unpack_hits, search, hits) for hits in reversed(marked)]
    return first_counterexample(search.tables, rows)


def _cache_layer(search: Compiled, layer: tuple[Bounds, Bounds]) -> None:
    """Cache the steps' outcomes for all states of a layer, so that a trace can be rebuilt.

    This is needed for layers that were expanded before the current cache existed.
    """
    firsts, ends = layer
    while firsts != ends:
        # With the steps' cache, this kernel serves only to list the misses. It adds no successors.
        firsts = search.run_kernel(search.steps, search.machine.check_states, firsts, ends)
        for buffers in search.buffers:
            search.steps.fill_misses(buffers.context)


def _violating_states(search: Compiled, layer: tuple[Bounds, Bounds]) -> Hits:
    """Return the states at one depth (`layer`) that break an invariant."""
    # Look up only the invariants, which have the first numbers in the cache, and not the goals.
    search.predicate_cache.active = list(range(len(search.predicates.invariants)))
    return _matching_states(search, search.predicate_cache, search.machine.check_states, layer)


def _predecessors(search: Compiled, layer: tuple[Bounds, Bounds], targets: Hits) -> Hits:
    """Return the states at one depth (`layer`) that lead to one of `targets` in one step."""
    words = search.layout.words
    # Under symmetry reduction, a successor may be any renaming of a stored target.
    target_states = [
        state
        for partition, hits in zip(search.partitions, targets, strict=True)
        for index in hits
        for state in search.symmetric_states(partition.state_at(index))
    ]
    rows = Block(len(target_states) * words)
    for number, state in enumerate(target_states):
        rows.put(number * words, state)
    # The targets go into a visited set of their own, in which the kernel looks up each successor.
    target_set, scratch = Partition(words), [Block(words) for _ in range(PARTITIONS)]
    target_set.add_states(search.machine, (rows.address, len(target_states)))

    def prepare(number: int, view: memoryview) -> None:
        """Give a partition's kernel the table of targets, and a scratch buffer."""
        target_set.attach(view)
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


def _matching_states(
    search: Compiled,
    lookups: ResultCache,
    kernel: Callable[[int], None],
    layer: tuple[Bounds, Bounds],
    prepare: Callable[[int, memoryview], None] | None = None,
) -> Hits:
    """Run `kernel` over all states of a layer, and return the states that it lists as hits."""
    firsts, ends = layer
    found: Hits = tuple([] for _ in range(PARTITIONS))
    while firsts != ends:
        firsts = search.run_kernel(lookups, kernel, firsts, ends, prepare)
        for indices, buffers in zip(found, search.buffers, strict=True):
            # A state may be listed once for each invariant that it violates, so drop duplicates.
            indices.extend(dict.fromkeys(buffers.matched_indices()))
    return found


def _merge_hits(left: Hits, right: Hits) -> Hits:
    """Return, for each partition, the sorted union of two lists of state positions."""
    return tuple(sorted({*old, *new}) for old, new in zip(left, right, strict=True))


def _unpack_hits(search: Compiled, hits: Sequence[Sequence[int]]) -> frozenset[Row]:
    """Return the visited states at `hits` (indices for each partition), as tuples of value ids."""
    variables = range(len(search.tables.names))
    return frozenset(
        search.layout.unpack_ids(variables, partition.state_at(index))
        for partition, indices in zip(search.partitions, hits, strict=True)
        for index in indices
    )
