"""Hash tables in which compiled code finds cached results of rules, invariants and goals.

The model's functions are pure, so a result depends only on the state variables that the
function reads. A table's key is the function's number and those bits of a packed state. The
compiled loops (`k`, for kernels) list the keys that they miss, and Python fills them in. The loops
get their arguments in an array, the `context`, at indices such as `k.FIRST`.

Steps that read nearly the same state variables form a group, which needs only one look-up. For
example, if one step reads x and another reads x and y, a single entry for (x, y) holds the outcomes
of both. A group's entry is built from the entries of its steps, so Python evaluates only single
steps, and still runs the first step only once for each x.

Each value of a variable has a small integer, its *id*, and a `BitLayout` says which bits of a
packed state hold each variable's id. A *guard* is a cheap test that can rule a step out. A `Block`
is an array of 64-bit words in raw memory, which Python accesses by its `view` and compiled code by
its `address`. `machine` has the compiled loops as methods.

A slot of a table holds a key and then one word, the *entry*. From its high bits to its low bits, an
entry has the function's number plus 1, the number of its outcomes, and the index of the first of
them in a separate array. A loop that stops early leaves at `k.NEXT` the index at which to go on.
"""

from array import array
from collections.abc import Sequence
from itertools import accumulate
from typing import NamedTuple, Protocol
from zlib import crc32

from malachi_model.checker.search.breadth_first import Search
from malachi_model.checker.search.compiled import kernels as k
from malachi_model.checker.search.compiled.layout import BitLayout, ids_in_fields
from malachi_model.checker.search.compiled.machinecode import Kernels, slot_words
from malachi_model.checker.search.compiled.memory import WORD, Block
from malachi_model.checker.search.compiled.repacking import Repacking, fields_between
from malachi_model.checker.search.evaluation import Evaluation
from malachi_model.checker.search.tables import Row, Tables, Update, ids_of, key_of
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.values import grouped

Words = Sequence[int]
"""A packed state or a cache key, as a sequence of 64-bit integers."""
Records = list[int]
"""The outcomes of a step, as a flat list of 64-bit integers.

Each outcome is the bits that it writes into a packed state, followed by the index of its step.
"""
NOTHING: Records = []
"""The empty list of outcomes. It is shared, and must not be modified."""


class RuleEvaluator:
    """Runs the steps' rules and guards in Python when the compiled search misses its cache."""

    def __init__(self, begun: Search, layout: BitLayout) -> None:
        """`begun` is the plain search that ran so far. Its cached outcomes are taken over."""
        self.tables: Tables = begun.tables
        self.layout = layout
        self._fresh: list[tuple[int, Row, tuple[Update, ...]]] = []
        """The rule calls of the current batch, kept in case they have to be packed again."""
        # The plain search caches None for a disabled step, and otherwise (step, outcomes).
        self._known = {
            (step_cache.step, ids_of(key, step_cache.reads)): entry[1] if entry else ()
            for step_cache in begun.successors.looks
            for key, entry in step_cache.table.items()
        }
        """Outcomes that Python has computed, but that the compiled search has not cached yet.

        The key is the step and the ids of the values that it read.
        """
        self.is_recording = False
        """Whether rule calls and their results are recorded, as checkpoints need."""
        self.calls = array("q")
        """The rule calls recorded so far: for each, the step's index and the value ids read."""
        self._results = array("q")
        """The value ids that recorded calls have written since the last call of `checksum`."""
        self._sum = 0
        """The checksum of all earlier results."""

    @property
    def reads(self) -> list[Row]:
        """The state variables that each step reads, followed by those that each guard reads."""
        guards = (step.guard.reads if step.guard else () for step in self.tables.model.steps)
        return [*self.tables.step_reads, *map(self.tables.positions_of, guards)]

    def evaluate(self, function: int, words: Words) -> Records:
        """Evaluate the step or guard with this number on a packed state; return packed outcomes.

        A guard gives one dummy outcome if it holds, and none otherwise.
        """
        # The guards are numbered after the steps, in the same order.
        is_guard, step = divmod(function, len(self._fields))
        ids = ids_in_fields(words, self._fields[step])
        if is_guard:
            return NOTHING if self.tables.is_disabled(step, ids) else [0] * (len(words) + 1)
        changes = self._known.pop((step, ids), None)
        if changes is None:
            if self.is_recording:
                changes = self._run_and_record(step, ids)
            else:
                # A step is asked for only where its guard holds, so `is_open` skips the guard.
                changes = self.tables.run_step(step, ids, is_open=True)
        self._fresh.append((step, ids, changes))
        records: Records = []
        for change in changes:
            records += self._layout.pack_ids(change.positions, change.ids)
            records.append(step)
        return records

    @property
    def layout(self) -> BitLayout:
        """The bit layout in which states are currently packed."""
        return self._layout

    @layout.setter
    def layout(self, layout: BitLayout) -> None:
        self._layout = layout
        # For each step, the bit fields of the variables that it reads.
        self._fields = [layout.fields(reads) for reads in self.tables.step_reads]

    def _run_and_record(self, step: int, ids: Row) -> tuple[Update, ...]:
        """Run a step on these value ids, and record the call and its outcomes for checkpoints."""
        self.calls.append(step)
        self.calls.extend(ids)
        changes = self.tables.run_step(step, ids)
        for change in changes:
            self._results.extend(change.ids)
        return changes

    def checksum(self) -> int:
        """Fold the newly recorded results of the rules into the running checksum, and return it."""
        self._sum = crc32(self._results, self._sum)
        self._results = array("q")
        return self._sum

    def repeat_calls(self, calls: array[int]) -> bool:
        """Repeat the rule calls of a checkpoint in their original order, and keep the results.

        Return False if a call refers to a value that does not exist, which means that the rules
        differ.
        """
        self.is_recording = True
        values = self.tables.values
        # In `calls`, each call is a step's index, followed by the id of each value that it reads.
        position = 0
        while position < len(calls):
            step = calls[position]
            end = position + 1 + len(self.tables.step_reads[step])
            ids = tuple(calls[position + 1 : end])
            counts = (len(values[variable]) for variable in self.tables.step_reads[step])
            if any(value_id >= count for value_id, count in zip(ids, counts, strict=True)):
                return False
            self._known[step, ids] = self._run_and_record(step, ids)
            position = end
        return True

    def finish_batch(self) -> bool:
        """End a batch of evaluations, and return whether all value ids still fit the bit layout.

        If not, the batch's outcomes are saved, to be packed again in a wider layout.
        """
        fits = self.layout.has_room_for([len(values) for values in self.tables.values])
        if not fits:
            self._known |= {(step, ids): changes for step, ids, changes in self._fresh}
        self._fresh.clear()
        return fits


class PredicateEvaluator:
    """Evaluates invariants, goals and limits in Python when the compiled search misses its cache.

    A broken invariant or a reached goal is encoded as one dummy outcome, anything else as none.
    """

    def __init__(self, evaluation: Evaluation, layout: BitLayout) -> None:
        self.evaluation = evaluation
        by_variables = grouped((it.variables, at) for at, it in enumerate(evaluation.invariants))
        self.invariants = list(by_variables.values())
        """The invariants, grouped by the state variables that they read.

        Each group needs only one cache look-up.
        """
        self.reads = [*by_variables, *(goal.variables for goal in evaluation.goals)]
        """The variables that each group of invariants reads, followed by those of each goal."""
        self.broken: set[int] = set()
        """The indices, in `evaluation.invariants`, of the invariants
        that some state has violated.
        """
        self.set_layout(layout)

    def set_layout(self, layout: BitLayout) -> None:
        """Switch to a new bit layout of the packed states."""
        self._fields = [layout.fields(variables) for variables in self.reads]
        self._dummy_outcome = [0] * (layout.words + 1)

    def evaluate(self, function: int, words: Words) -> Records:
        """Evaluate the invariant group or goal number `function` on a state, and record the result.

        Returns one dummy outcome if an invariant is broken or the goal is reached, and otherwise
        none. Nothing is evaluated twice on the same values.
        """
        ids = ids_in_fields(words, self._fields[function])
        # A predicate's `asked` has the keys on which the plain search has evaluated it, and its
        # `kinds` counts the distinct inputs for the report.
        key = key_of(ids)
        # The groups of invariants have the first numbers, and the goals follow.
        if function < len(self.invariants):
            found = NOTHING
            for index in self.invariants[function]:
                invariant = self.evaluation.invariants[index]
                # An invariant held on each key in `asked`, or the plain search would have ended.
                if key not in invariant.asked:
                    invariant.kinds += 1
                    if not invariant.ask(ids):
                        self.broken.add(index)
                        found = self._dummy_outcome
            return found
        goal = function - len(self.invariants)
        predicate = self.evaluation.goals[goal]
        if key in predicate.asked:
            return self._dummy_outcome if key in predicate.met else NOTHING
        predicate.kinds += 1
        if not predicate.ask(ids):
            return NOTHING
        self.evaluation.mark_reached(goal)
        return self._dummy_outcome

    def finish_batch(self) -> bool:
        """Return True: predicates create no new values, so the bit layout stays wide enough."""
        return True


HASH_BITS = 64
FIRST_BITS = 12
"""A new hash table has 2**FIRST_BITS slots."""
MOST_KEYS = 1 << 14
"""The maximum number of cache misses that Python evaluates in one batch."""
FULL = 0.5
"""The fraction of its slots that a hash table may fill before it is enlarged."""


class Evaluator(Protocol):
    """The interface through which Python computes the results that the compiled cache lacks."""

    def evaluate(self, function: int, words: Words) -> Records:
        """Return the packed outcomes of the step with this number, in the packed state `words`.

        A guard that holds, a reached goal and a violated invariant each give one dummy outcome.
        """

    def finish_batch(self) -> bool:
        """End a batch of evaluations, and return whether all value ids still fit the bit layout."""


class LayoutFullError(Exception):
    """A state variable has more values than its bits can encode; a wider layout is needed."""


class ResultCache:
    """The hash table in which compiled code looks up cached results of steps or predicates.

    It also holds the outcomes, and for each step or predicate a mask of the state bits that it
    reads.
    """

    def __init__(
        self,
        machine: Kernels,
        layout: BitLayout,
        reads: Sequence[Sequence[int]],
        evaluator: Evaluator,
    ) -> None:
        self.machine = machine
        self.layout = layout
        self.reads = [tuple(variables) for variables in reads]
        """For each step or predicate, the state variables that it reads."""
        self.active = list(range(len(reads)))
        """The numbers of the steps or predicates that the compiled loops are to look up."""
        self.most = [0] * len(reads)
        """For each step or predicate, the most outcomes that it has had in any one state."""
        self.evaluator = evaluator
        self._count = 0
        """The number of keys in the table."""
        self._outcome_count = 0
        self._bits = FIRST_BITS
        """The table has 2**_bits slots."""
        self._outcomes = Block(1 << 12)
        self._slots = Block(slot_words(layout.words) << self._bits)
        self._active = Block(len(reads))
        """A copy of `active` that compiled code can read."""
        self._write_masks()

    def _write_masks(self) -> None:
        """Build the masks of the bits that each step or predicate reads, and a new key buffer."""
        words = self.layout.words
        # Each new key is listed as the function's number, the address of its slot, and a state.
        self._keys = Block(MOST_KEYS * (words + 2))
        self._masks = Block(len(self.reads) * words)
        for function, variables in enumerate(self.reads):
            self._masks.put(function * words, self.layout.mask(variables))

    def attach(self, context: Block) -> None:
        """Write this table's addresses and sizes into the argument array of a compiled loop."""
        view, size = context.view, 1 << self._bits
        self._active.put(0, self.active)
        view[k.ACTIVE_COUNT], view[k.ACTIVE] = len(self.active), self._active.address
        view[k.MASKS], view[k.OUTCOMES] = self._masks.address, self._outcomes.address
        view[k.TABLE], view[k.TABLE_SHIFT] = self._slots.address, HASH_BITS - self._bits
        view[k.TABLE_LAST], view[k.KEYS] = size - 1, self._keys.address
        # This is how many more keys the table may take before it has to grow.
        view[k.TABLE_LIMIT] = int(FULL * size) - self._count

    def fill_misses(self, context: Block) -> None:
        """Compute and cache the results for the misses that compiled code listed in `context`.

        Raises LayoutFullError if a state variable gets more values than its bits can encode. In
        that case, move to a wider layout and pass the same misses again.
        """
        view, start = context.view, 0
        while start < view[k.MISS_COUNT]:
            self.attach(context)
            view[k.FIRST], view[k.KEY_COUNT], view[k.KEY_ROOM] = start, 0, MOST_KEYS
            # This reserves a slot for each distinct key among the misses, and lists it in `_keys`.
            self.machine.reserve_misses(context.address)
            start = view[k.NEXT]
            self.evaluate_keys(view[k.KEY_COUNT])
            self.grow_if_full(context)

    def tally_misses(self, context: Block) -> None:
        """Count the states that break an invariant or reach a goal, among the cache misses.

        Call this after `fill_misses` has computed their results.
        """
        self.attach(context)
        self.machine.tally_misses(context.address)

    def grow_if_full(self, context: Block) -> None:
        """Double the size of the table if it has reached its maximum load factor."""
        if self._count >= int(FULL * (1 << self._bits)):
            self.grow(context)

    def evaluate_keys(self, count: int) -> None:
        """Evaluate and cache `count` new keys. Raises LayoutFullError if a value id is too wide."""
        words, stride = self.layout.words, self.layout.words + 2
        key_words, evaluate = self._keys.view[: count * stride].tolist(), self.evaluator.evaluate
        new_outcomes: Records = []
        entries = []
        next_outcome, most = self._outcome_count, self.most
        # Each key has the function's number, the address of its reserved slot, and a state.
        for offset in range(0, len(key_words), stride):
            function = key_words[offset]
            records = evaluate(function, key_words[offset + 2 : offset + stride])
            entry = (function + 1) << k.FUNCTION_SHIFT
            if records:
                new_outcomes += records
                outcome_count = len(records) // (words + 1)
                most[function] = max(most[function], outcome_count)
                entry |= (outcome_count << k.COUNT_SHIFT) | next_outcome
                next_outcome += outcome_count
            entries.append(entry)
        if not self.evaluator.finish_batch():
            # Nothing is stored, because an id that overflows its field has spoilt its outcome.
            raise LayoutFullError
        self._append_outcomes(array("Q", new_outcomes))
        self._count += count
        # An entry has only so many bits for the index and for the number of the outcomes.
        if next_outcome > k.START_MASK - k.COUNT_MASK or max(most) > k.COUNT_MASK:
            raise ModelError("the steps of the model have more outcomes than the cache can hold")
        # Fill the reserved slots. A slot's entry comes after the `words` words of its key.
        slots, base = self._slots.view, self._slots.address - words * WORD
        for slot, entry in zip(key_words[1::stride], entries, strict=True):
            slots[(slot - base) // WORD] = entry

    def _append_outcomes(self, outcomes: array[int]) -> None:
        """Append packed outcomes to the cache's array of outcomes, growing it if needed."""
        used = self._outcome_count * (self.layout.words + 1)
        self._outcomes.ensure_size(used + len(outcomes))
        self._outcomes.view[used : used + len(outcomes)] = memoryview(outcomes)
        self._outcome_count += len(outcomes) // (self.layout.words + 1)

    def grow(self, context: Block) -> None:
        """Double the size of the table."""
        old, size = self._slots, 1 << self._bits
        self._bits += 1
        self._slots = Block(slot_words(self.layout.words) << self._bits)
        self._rehash(context, old, size)

    def _rehash(self, context: Block, old: Block, size: int) -> None:
        """Insert the entries of the table `old`, which has `size` slots, into the current one."""
        view = context.view
        # The kernel takes its input in two cells that the caller still needs, so restore them.
        rows, last = view[k.ROWS], view[k.LAST]
        self.attach(context)
        view[k.ROWS], view[k.LAST] = old.address, size
        self.machine.rehash_cache(context.address)
        view[k.ROWS], view[k.LAST] = rows, last

    def change_layout(self, machine: Kernels, layout: BitLayout, context: Block) -> None:
        """Convert the table to a new bit layout of states, dropping keys with no result yet."""
        old, size = self.layout, 1 << self._bits
        new_slot_words, old_slot_words = slot_words(layout.words), slot_words(old.words)
        # A slot and an outcome are both a packed state and one more word, so one repacking serves
        # both. `repack` takes the source's address, record size and count, and then the target's
        # address and record size.
        repacking = Repacking(fields_between(old, layout, extra_words=1))
        repacked_slots = Block(new_slot_words << self._bits)
        repacking.repack(
            machine,
            context,
            (self._slots.address, old_slot_words, size),
            (repacked_slots.address, new_slot_words),
        )
        outcomes = Block(max(1, self._outcome_count) * 2 * (layout.words + 1))
        source = (self._outcomes.address, old.words + 1, self._outcome_count)
        repacking.repack(machine, context, source, (outcomes.address, layout.words + 1))
        self.machine, self.layout, self._outcomes = machine, layout, outcomes
        self._slots = Block(new_slot_words << self._bits)
        self._write_masks()
        # The keys have other bits now, and so other hashes.
        self._rehash(context, repacked_slots, size)


SAMPLE = 400
"""The number of states that are sampled to decide which steps share a cache look-up."""
MOST_SAMPLED_KEYS = 160
"""Limits how large a group of steps that share one cache look-up may become.

Two groups are merged only if the result has at most this many distinct cache keys in a sample of
states.
"""

Group = tuple[tuple[int, ...], tuple[int, ...]]
"""A group of steps that share one cache look-up, as a pair of sorted tuples.

The first has the state variables that the steps read, and the second has the steps.
"""


class _Cluster(NamedTuple):
    """A group of steps while the groups are being chosen."""

    variables: frozenset[int]
    """The state variables that any of the steps reads."""
    steps: tuple[int, ...]


def group_steps(reads: Sequence[Sequence[int]], rows: Sequence[Row]) -> list[Group]:
    """Divide the steps into groups, each of which needs only one cache look-up.

    `reads` has the state variables that each step reads, and `rows` is a sample of states. A larger
    group saves look-ups, but has more distinct keys and so more misses. This is greedy
    agglomerative clustering: it keeps merging the two groups whose union adds the fewest keys in
    the sample. The choice affects only speed.
    """
    # Pack each sampled state into one integer, so that a mask extracts a key.
    width = max(map(max, rows), default=0).bit_length()
    sample = [
        sum(each << width * position for position, each in enumerate(row)) for row in rows[-SAMPLE:]
    ]
    counts: dict[frozenset[int], int] = {}

    def key_count(variables: frozenset[int]) -> int:
        """Return how many distinct cache keys `variables` have in the sampled states."""
        if variables not in counts:
            mask = sum(((1 << width) - 1) << width * variable for variable in variables)
            counts[variables] = len(set(map(mask.__and__, sample)))
        return counts[variables]

    def merge_cost(left: _Cluster, right: _Cluster) -> int:
        """Return how many more keys the union of two groups has than the two have together."""
        return (
            key_count(left.variables | right.variables)
            - key_count(left.variables)
            - key_count(right.variables)
        )

    groups = _merge_subsets(
        [_Cluster(frozenset(variables), (step,)) for step, variables in enumerate(reads)]
    )
    if len(sample) < SAMPLE:
        # The sample is too small to estimate the cost of any further merge.
        return sorted((tuple(sorted(variables)), steps) for variables, steps in groups)
    # Only groups that share a variable are candidates for a merge.
    costs = {
        (left, right): merge_cost(left, right)
        for index, left in enumerate(groups)
        for right in groups[:index]
        if left.variables & right.variables
    }
    while costs:
        # Take the cheapest pair. The numbers of the steps break ties.
        pair = min(costs, key=lambda pair: (costs[pair], pair[0].steps, pair[1].steps))
        del costs[pair]
        left, right = pair
        merged = _Cluster(left.variables | right.variables, tuple(sorted(left.steps + right.steps)))
        if key_count(merged.variables) > MOST_SAMPLED_KEYS:
            continue
        # Replace the two groups by the merged one, in the list and among the candidates.
        groups = [group for group in groups if group not in pair]
        costs = {other: cost for other, cost in costs.items() if not set(other) & set(pair)}
        for group in groups:
            if group.variables & merged.variables:
                costs[merged, group] = merge_cost(merged, group)
        groups.append(merged)
    return sorted((tuple(sorted(variables)), steps) for variables, steps in groups)


def _merge_subsets(groups: list[_Cluster]) -> list[_Cluster]:
    """Merge each group of steps into a group that reads at least the same variables, if any."""
    hosts: list[_Cluster] = []
    # The groups that read the most variables come first, so that a group's host is already there.
    for group in sorted(groups, key=lambda group: (-len(group.variables), group.steps)):
        for index, host in enumerate(hosts):
            if group.variables <= host.variables:
                hosts[index] = _Cluster(host.variables, host.steps + group.steps)
                break
        else:
            hosts.append(group)
    return [_Cluster(host.variables, tuple(sorted(host.steps))) for host in hosts]


class GroupedCache(ResultCache):
    """A result cache with one entry for a whole group of steps, which saves look-ups.

    It is filled from the cache of single steps.
    """

    def __init__(self, steps: ResultCache, groups: Sequence[Group]) -> None:
        self._steps = steps
        """The cache of single steps and their guards."""
        self._context = Block(k.CONTEXT_WORDS)
        """A separate argument array, so that filling this cache leaves the caller's unchanged."""
        # Build the table that `k.MEMBERS` describes: each group's offset and size, then the steps.
        members = [steps for _, steps in groups]
        self._members = Block(2 * len(groups) + sum(map(len, members)))
        firsts = accumulate(map(len, members), initial=2 * len(groups))
        paired = zip(firsts, members, strict=False)
        spans = [each for first, steps in paired for each in (first, len(steps))]
        self._members.put(0, [*spans, *(step for steps in members for step in steps)])
        self._most = Block(len(groups))
        """For each group, the most outcomes that it has had in one state. Compiled code sets it."""
        super().__init__(
            steps.machine, steps.layout, [variables for variables, _ in groups], steps.evaluator
        )

    def evaluate_keys(self, count: int) -> None:
        """Compute the missing entries of single steps, then combine them into group entries."""
        view = self._context.view
        # The cache of single steps numbers all steps first, and then one guard for each step.
        first_guard = len(self._steps.reads) // 2
        view[k.IN], view[k.IN_COUNT], view[k.GUARDS] = self._keys.address, count, first_guard
        view[k.MEMBERS], view[k.MOST] = self._members.address, self._most.address
        # The guards come first, so that a step is run only where its guard holds.
        self._evaluate_steps(count, first_guard)
        self._evaluate_steps(count, 0)
        self._compose_entries(count)
        self._count += count
        self.most = self._most.view.tolist()

    def regrouped(self, groups: Sequence[Group]) -> GroupedCache:
        """Return an empty table for another grouping of the same steps."""
        return GroupedCache(self._steps, groups)

    def _evaluate_steps(self, count: int, offset: int) -> None:
        """Evaluate and cache the steps' results that the first `count` new group keys need.

        `offset` is added to each step's number: 0 selects the step's rule, and the number of the
        first guard selects its guard.
        """
        view, steps = self._context.view, self._steps
        view[k.NEXT], view[k.FUNCTION_OFFSET] = 0, offset
        while view[k.NEXT] < count:
            steps.attach(self._context)
            view[k.FIRST], view[k.KEY_COUNT], view[k.KEY_ROOM] = view[k.NEXT], 0, MOST_KEYS
            # This lists the keys that the cache of single steps lacks, as far as there is room.
            self.machine.list_step_keys(self._context.address)
            if view[k.NEXT] == view[k.FIRST]:
                # Not even the keys of one group fitted.
                steps.grow(self._context)
            steps.evaluate_keys(view[k.KEY_COUNT])
            steps.grow_if_full(self._context)

    def _compose_entries(self, count: int) -> None:
        """Build `count` new group entries by joining the cached outcomes of their steps."""
        view, stride = self._context.view, self.layout.words + 1
        self._steps.attach(self._context)
        view[k.NEXT], view[k.JOINED_COUNT] = 0, self._outcome_count
        while view[k.NEXT] < count:
            view[k.JOINED], view[k.JOINED_ROOM] = (
                self._outcomes.address,
                self._outcomes.words // stride,
            )
            view[k.FIRST] = view[k.NEXT]
            self.machine.compose_groups(self._context.address)
            if view[k.NEXT] < count:
                # The kernel ran out of room. Asking for one more word enlarges the array by a
                # factor.
                self._outcomes.ensure_size(self._outcomes.words + 1)
        self._outcome_count = view[k.JOINED_COUNT]
        if max(self._most.view) > k.COUNT_MASK or self._outcome_count > k.START_MASK - k.COUNT_MASK:
            raise ModelError("the steps of the model have more outcomes than the cache can hold")

    def change_layout(self, machine: Kernels, layout: BitLayout, context: Block) -> None:
        """Convert this table, and the table of single steps, to a new bit layout of states."""
        self._steps.change_layout(machine, layout, context)
        super().change_layout(machine, layout, context)
