"""The inner loops (kernels) of the compiled search.

This file is compiled to machine code, so it uses only a small subset of Python (see `compiling`).
Every value is a 64-bit integer, and many are addresses. `load(a, i)` and `store(a, i, x)` read and
write word `i` of the array at address `a`, `shifted` is an unsigned right shift, and `fetch` asks
the processor to prefetch. A word has 8 bytes, so `rows + n * (WORDS * 8)` is the address of row n.

A kernel works on rows. A row is a state packed into WORDS 64-bit words. A kernel's only argument is
the address of its argument array (`context`), which holds addresses and counts at the indices named
below. Kernels allocate nothing and raise nothing. A kernel that runs out of room stops, and records
in NEXT how far it came.

A hash table with linear probing caches the results of the model's Python functions: its steps,
guards, invariants and goals. A key has two components: the number of the `function`, and the bits
of the state that this function reads. A slot holds these bits, followed by one more word, the
`entry`. That word holds `function` + 1 in its upper 16 bits, then the number of outcomes in 16
bits, then the index of the first outcome in 32 bits. In an empty slot it is 0.

For example, a step reads and writes only the lowest two bits of a state. For the state 0b1101 its
key is 0b01, and the cached outcome might be 0b10. The successor keeps the other bits, and so is
`(0b1101 & 0b1100) | 0b10`. The same outcome serves every other state that ends in 0b01.

Each visited state is stored once, in an array called the log. The log has a hash index (`seen`)
with entries of 32 bits. The low bits of an entry are a state's position in the log, counted from 1.
The high bits (the tag) come from the state's hash, and make most comparisons unnecessary. A state
counts as visited only after all its words were compared, so a hash collision loses no state.

A row also records the step that first reached its state (ARRIVAL). That field is neither hashed nor
compared; the module `arrivals` explains its use.

A *guard* is a cheap test that can rule a step out. A guard that holds, a violated invariant and a
reached goal are each cached as one dummy outcome, so "has outcomes" is the test for all of them.
Steps that read similar variables form a *group*, which is looked up as one `function`. The visited
set has two halves (*partitions*), one for each thread.

Several loops keep a set of up to 64 states in the bits of one word. They take its first member with
`lowest_bit(bits)`, and remove that member with `bits &= bits - 1`. `product` multiplies modulo
2**64, and `load_half` and `store_half` access an array of 32-bit integers. The kernels that Python
calls leave their results in the argument array.
"""

from malachi_model.checker.search.compiled.memory import (
    fetch,
    load,
    load_half,
    lowest_bit,
    product,
    shifted,
    store,
    store_half,
)

WORDS = 2
"""The number of 64-bit words in a packed state. Each size gets its own machine code."""
SLOT = 4
"""The size of a slot of the result cache, in 64-bit words.

It is WORDS + 1, rounded up to a power of two.
"""

# The indices of the cells in a kernel's argument array.
ROWS, FIRST, LAST, NEXT = 0, 1, 2, 3
"""Indices in the argument array of a compiled loop, for the states to process.

These cells hold the address of the states, the range of indices to process, and the index at which
the loop stopped.
"""
ACTIVE_COUNT, MASKS = 4, 5
"""Indices in the argument array of a compiled loop, for the steps or predicates to look up.

ACTIVE_COUNT holds their number. MASKS points to the bit masks, indexed by a function's number. Each
selects the bits of a state that its function reads.
"""
TABLE, TABLE_SHIFT, TABLE_LAST = 6, 7, 8
"""Indices in a kernel's argument array, for the hash table of cached results.

They hold its address, the shift that turns a hash into a slot index, and the last slot index.
"""
OUTCOMES, KEEPS = 9, 10
"""Indices in the argument array of a compiled loop, for applying the outcomes of steps.

OUTCOMES points to the outcomes. Each is the bits to set in a state (WORDS 64-bit words), followed
by the number of its step. KEEPS points to one mask for each step: the bits of a state that the step
leaves unchanged.
"""
OUT, OUT_COUNT, OUT_ROOM, OUT_MARGIN = 11, 13, 15, 16
"""Indices in the argument array of a compiled loop, for the buffers of successor states.

There are two buffers, one for each half of the visited set. These cells hold their addresses, their
counts and their capacity. OUT_MARGIN holds the maximum number of successors of one state.
"""
MISSES, MISS_COUNT, MISS_ROOM = 17, 18, 19
"""Indices in a kernel's argument array: address, length and capacity of the cache misses.

A miss is the index of a state and the number of the step or predicate that has no cached result for
it.
"""
TRANSITIONS = 20
"""Index in a kernel's argument array: the number of transitions that it has counted."""
SEEN, SEEN_SHIFT, SEEN_LAST, SEEN_LIMIT = 21, 22, 23, 24
"""Indices in a kernel's argument array, for the hash index of the visited states.

They hold its address, the shift that turns a hash into a position, the last position, and the
number of states at which it must grow.
"""
IN, IN_COUNT = 25, 26
"""Indices in a kernel's argument array: address and count of states to add as visited."""
LOG, LOG_COUNT = 27, 28
"""Indices in the argument array of a compiled loop: address and count of the visited states.

These are the states of one half of the visited set, in order of discovery.
"""
KEYS, KEY_COUNT, KEY_ROOM = 30, 31, 32
"""Indices in the argument array of a compiled loop, for the list of new cache keys.

These cells hold the list's address, length and capacity. An item has the number of a step or
predicate, its slot in the cache, and a state with that key. Python then computes the results.
"""
TABLE_LIMIT = 34
"""Index in a kernel's argument array: how many more keys the cache may take."""
HITS, HIT_COUNT = 35, 36
"""Indices in a kernel's argument array: address and length of the list of states found.

A kernel lists here each state that it looks for, such as one that breaks an invariant.
"""
FIELDS, FIELD_COUNT = 37, 38
"""Indices in the argument array of a compiled loop: address and count of bit fields to copy.

The fields are used to repack states in a new bit layout. Five integers describe a field: old word
index, old shift, mask, new word index and new shift.
"""
STRIDE, TO, TO_STRIDE = 39, 40, 41
"""Indices in the argument array of a compiled loop, for repacking states in a new bit layout.

These cells hold the size of a source record, the address of the target array, and the size of a
target record. Sizes are in 64-bit words.
"""
ACTIVE = 42
"""Index in a kernel's argument array: the list of steps or predicates to look up.

ACTIVE_COUNT holds its length.
"""
GUARDS, FUNCTION_OFFSET = 43, 44
"""Indices in the argument array of a compiled loop, for finding guards in the result cache.

A guard is a cheap test that can rule a step out. Its number is its step's number plus the offset at
GUARDS. FUNCTION_OFFSET holds this offset while guards are looked up, and 0 while steps are.
"""
HASHES = 45
"""Index in the argument array of a compiled loop: the address of scratch space.

It holds the hashes of states, and their positions in the hash index.
"""
KEY = 46
"""Index in a kernel's argument array: the bit pattern that `find_matches` seeks in a state."""
SUCCESSORS = 47
"""Index in a kernel's argument array: scratch space for newly generated successor states."""
ENTRIES = 48
"""Index in a kernel's argument array: scratch space for cache look-ups of a block of states."""
MEMBERS = 29
"""Index in the argument array of a compiled loop: the address of a table of step groups.

The steps of a group share one cache look-up. The table has each group's offset and size, followed
by the steps of all groups.
"""
JOINED, JOINED_COUNT, JOINED_ROOM, MOST = 49, 50, 51, 52
"""Indices in a kernel's argument array, for groups of steps that share one cache look-up.

They hold the address, count and capacity of the groups' combined outcomes. MOST points to the
largest number of outcomes that each group has had in one state.
"""
PORTION, PORTION_SHIFT = 53, 54
"""Indices in the argument array of a compiled loop that select which states to insert.

A state is added to the visited set only if the top bits of its hash equal the value at PORTION. So
one pass touches only a slice of the hash index, which needs less memory.
"""
CANONICAL, CANONICAL_COUNT = 56, 58
"""Indices in a kernel's argument array: addresses and counts of two more successor buffers.

Under symmetry reduction they receive the canonical form of each successor.
"""
PERMUTATIONS, PERMUTATION_COUNT, PERMUTATION_WORDS = 60, 61, 62
"""Indices in the argument array of a compiled loop, for the permutations of a symmetry.

These cells hold the address of the permutations, their number, and the size of one.

A permutation begins with the number of bit fields that it renames, and a mask of the bits that it
keeps. Then each field has three things: its position in the source state (word, shift, mask), the
address of a table from old ids to shifted new ids, and its position in the result (word, mask,
shift). The fields are in the order in which renamed states are compared.
"""
IMAGE = 63
"""Index in a kernel's argument array: scratch space for a state renamed by a symmetry."""
TALLIES = 55
"""Index in a kernel's argument array: a counter for each invariant and goal.

It counts the states that break the invariant or reach the goal.
"""
SKIPPED = 64
"""Index in the argument array of a compiled loop: the masks that say when to skip a step.

Each step has a 128-bit mask, with one bit for each step that may have led to the state. The module
`arrivals` explains why skipping is safe.
"""
CONTEXT_WORDS = 65
"""The number of 64-bit cells in the array that holds the arguments of a compiled loop."""

BLOCK = 64
"""The number of states that are looked up together for one step or predicate.

It is 64, so that a 64-bit mask can select any subset of these states.
"""
AHEAD = 24
"""How many states ahead a loop prefetches memory into the processor's cache."""
BATCH = 128
"""How many hashes of states a loop keeps at a time.

It must be a power of two, and more than twice the prefetch distance AHEAD.
"""
FUNCTION_SHIFT, COUNT_SHIFT, COUNT_MASK, START_MASK = 48, 32, 0xFFFF, 0xFFFFFFFF
"""The shifts and masks that take a cache entry apart into function, count and first outcome."""
PENDING = START_MASK
"""Marks a slot of the result cache whose outcomes Python has not computed yet.

It is stored where the index of the first outcome would be.
"""
ARRIVAL, ARRIVALS = 56, 127
"""The bit offset and the maximum of the field that says which step first reached a state.

The field is in the first 64 bits of a packed state, and counts steps from 1.
"""
MIX, MIX_AGAIN = -0x61C8864680B583EB, -0x3D4D51C2D82B14B1
"""Large odd multipliers for hashing. MIX is 2**64 divided by the golden ratio, as a signed word."""


def hash_factor(word: int) -> int:
    """Return the odd multiplier for hashing the 64-bit word number `word` of a packed state."""
    # Scramble the word's number, so that equal words at different positions hash differently.
    hashed = product(word + 1, MIX)
    return product(hashed ^ shifted(hashed, 29), MIX_AGAIN) | 1


def finish_hash(hashed: int) -> int:
    """Finish the hash of a state by scrambling `hashed`, the XOR of its partial hashes."""
    hashed = product(hashed ^ shifted(hashed, 32), MIX_AGAIN)
    return hashed ^ shifted(hashed, 32)


def hash_word(word: int, position: int) -> int:
    """Hash one 64-bit word of a packed state. `position` is the index of that word."""
    return product(word ^ shifted(word, 31), hash_factor(position))


def state_word(row: int, position: int) -> int:
    """Return the 64-bit word at index `position` of a packed state, for hashing or comparing.

    The bits that record which step first reached the state are cleared.
    """
    # Those bits are in word 0. Any other word is masked with -1, which has all bits set.
    return load(row, position) & (-1 if position else ~(ARRIVALS << ARRIVAL))


def hash_of(row: int) -> int:
    """Return the hash of a packed state.

    The lowest bit selects one of the two halves of the visited set. The upper bits select the
    position in that half's hash index.
    """
    hashed = 0
    for j in range(WORDS):
        hashed ^= hash_word(state_word(row, j), j)
    return finish_hash(hashed)


def key_hash(row: int, masks: int, function: int) -> int:
    """Return the hash of a cache key: the step or predicate `function`, and the bits that it reads.

    `masks` selects these bits from the packed state `row`.
    """
    hashed = product(function, MIX)
    for j in range(WORDS):
        hashed += product(load(row, j) & load(masks, j), hash_factor(j))
    return hashed


def key_difference(slot: int, row: int, masks: int) -> int:
    """Compare a cache slot's key with a packed state, and return 0 only if they match.

    Only the bits of the state that `masks` selects are compared.
    """
    different = 0
    for j in range(WORDS):
        different |= load(slot, j) ^ (load(row, j) & load(masks, j))
    return different


def find(context: int, row: int, function: int) -> int:
    """Return the address of the cache slot for the step or predicate `function` in the state `row`.

    If no result is cached, return the empty slot where it would go.
    """
    table, mask = load(context, TABLE), load(context, MASKS) + function * (WORDS * 8)
    position = shifted(key_hash(row, mask, function), load(context, TABLE_SHIFT))
    return find_slot_from(position, table, load(context, TABLE_LAST), row, mask, function)


def find_slot_from(
    position: int, table: int, last: int, row: int, masks: int, function: int
) -> int:
    """Probe the result cache for the result of step or predicate `function` in the state `row`.

    Probing starts at index `position`, and wraps around after the index `last`. Returns the address
    of the matching slot, or of the first empty slot.
    """
    while True:
        slot = table + position * (SLOT * 8)
        entry = load(slot, WORDS)
        if entry == 0:
            return slot
        if shifted(entry, FUNCTION_SHIFT) == function + 1 and key_difference(slot, row, masks) == 0:
            return slot
        position = (position + 1) & last


def emit_successors(context: int, row: int, entry: int, target: int) -> int:
    """Write the successors from a step's cached outcomes at `target`, except redundant ones.

    `entry` is the cache entry, which encodes the number and position of the outcomes. A successor
    is redundant if another order of the same steps reaches it, which the masks at SKIPPED say.
    Returns the address after the last successor.
    """
    count = shifted(entry, COUNT_SHIFT) & COUNT_MASK
    outcome = load(context, OUTCOMES) + (entry & START_MASK) * ((WORDS + 1) * 8)
    kept_masks, arrival = load(context, KEEPS), shifted(load(row, 0), ARRIVAL) & ARRIVALS
    # Each step's skip mask has two words. Select the one that has the bit for this arrival.
    skipped = load(context, SKIPPED) + (arrival >> 6) * 8
    store(context, TRANSITIONS, load(context, TRANSITIONS) + count)
    for _ in range(count):
        step = load(outcome, WORDS)
        for j in range(WORDS):
            word = (state_word(row, j) & load(kept_masks, step * WORDS + j)) | load(outcome, j)
            # The first word also records the step by which the successor is reached.
            store(target, j, word if j else word | min(step + 1, ARRIVALS) << ARRIVAL)
        outcome += (WORDS + 1) * 8
        # A successor that may be skipped is overwritten by the next one. This avoids a branch,
        # which the processor could not predict.
        is_needed = ~shifted(load(skipped, 2 * step), arrival & 63) & 1
        target += is_needed * (WORDS * 8)
    return target


def route_states(context: int, row: int, end: int) -> None:
    """Copy each state between the addresses `row` and `end` to one of two output buffers.

    There is one buffer for each half of the visited set. The state's hash selects it.
    """
    while row < end:
        # For a block of states, `odd` gets one bit for each state that belongs to half 1.
        size, odd = min(BLOCK, (end - row) // (WORDS * 8)), 0
        for number in range(size):
            odd |= (hash_of(row + number * (WORDS * 8)) & 1) << number
        for partition in range(2):
            # Half 0 gets the other states: the XOR flips the lowest `size` bits.
            bits = odd if partition else odd ^ shifted(-1, 64 - size)
            out, taken = load(context, OUT + partition), load(context, OUT_COUNT + partition)
            while bits:
                copy_state(out + taken * (WORDS * 8), row + lowest_bit(bits) * (WORDS * 8))
                taken += 1
                bits &= bits - 1
            store(context, OUT_COUNT + partition, taken)
        row += size * (WORDS * 8)


def room_left(context: int) -> int:
    """Return how many more successors fit into the fuller of the two output buffers."""
    return load(context, OUT_ROOM) - max(load(context, OUT_COUNT), load(context, OUT_COUNT + 1))


def rows_that_fit(context: int) -> int:
    """Return how many more states can be expanded before successors or misses fill a buffer."""
    # At worst, a state has OUT_MARGIN successors, and one miss for each active look-up.
    misses = load(context, MISS_ROOM) - load(context, MISS_COUNT)
    return min(
        room_left(context) // max(1, load(context, OUT_MARGIN)),
        misses // max(1, load(context, ACTIVE_COUNT)),
    )


def append_pair(context: int, pairs: int, count: int, index: int, function: int) -> None:
    """Append a state's index and the number `function` of a step or predicate to an output list.

    The list is that of cache misses, or of states found. `pairs` and `count` say where the argument
    array `context` has the list's address and length.
    """
    number = load(context, count)
    position = load(context, pairs) + number * 16  # a pair has two words, or 16 bytes
    store(position, 0, index)
    store(position, 1, function)
    store(context, count, number + 1)


def expand(context: int) -> None:
    """Generate successors from cached outcomes until a buffer fills, and list the cache misses.

    Each group of steps is looked up for a whole block of states before the next group is:
    neighbouring states share most of their keys, so the slots stay in the processor's cache.
    """
    rows, last, entries = load(context, ROWS), load(context, LAST), load(context, ENTRIES)
    index, successors = load(context, FIRST), load(context, SUCCESSORS)
    while index < last and rows_that_fit(context) > 0:
        size, target = min(last - index, BLOCK, rows_that_fit(context)), successors
        for turn in range(load(context, ACTIVE_COUNT)):
            enabled = look_up(context, index, size, load(load(context, ACTIVE), turn))
            while enabled:
                row = rows + (index + lowest_bit(enabled)) * (WORDS * 8)
                target = emit_successors(context, row, load(entries, lowest_bit(enabled)), target)
                enabled &= enabled - 1
        route_states(context, successors, target)
        index += size
    store(context, NEXT, index)


def look_up(context: int, first: int, size: int, function: int) -> int:
    """Look up the cached results of the step or predicate `function` for up to 64 states.

    These are the `size` states from the index `first` on. Returns a bit mask of those in which
    `function` has outcomes. Most keys are in the first slot that is tried, and are found without a
    branch.

    Each state's cache entry is left in the first BLOCK words at ENTRIES, and each miss is appended
    to MISSES. The next BLOCK words at ENTRIES are scratch space for the positions of the slots.
    """
    rows = load(context, ROWS) + first * (WORDS * 8)
    mask, entries = load(context, MASKS) + function * (WORDS * 8), load(context, ENTRIES)
    table, shift = load(context, TABLE), load(context, TABLE_SHIFT)
    # First compute and prefetch all slots, so that the accesses to memory overlap.
    for number in range(size):
        position = shifted(key_hash(rows + number * (WORDS * 8), mask, function), shift)
        store(entries, BLOCK + number, position)
        fetch(table + position * (SLOT * 8), 0)
    # Then try each key's first slot, and note in `collided` where it has another key or none.
    enabled, collided = 0, 0
    for number in range(size):
        slot, row = table + load(entries, BLOCK + number) * (SLOT * 8), rows + number * (WORDS * 8)
        entry = load(slot, WORDS)
        different = key_difference(slot, row, mask) | (
            shifted(entry, FUNCTION_SHIFT) ^ (function + 1)
        )
        store(entries, number, entry)
        collided |= (different != 0) << number
        enabled |= has_outcomes(entry) << number
    enabled &= ~collided
    # Probe further for those states. A key that is not in the table is a miss.
    while collided:
        number = lowest_bit(collided)
        position, row = load(entries, BLOCK + number), rows + number * (WORDS * 8)
        slot = find_slot_from(position, table, load(context, TABLE_LAST), row, mask, function)
        entry = load(slot, WORDS)
        if entry == 0:
            append_pair(context, MISSES, MISS_COUNT, first + number, function)
        store(entries, number, entry)
        enabled |= has_outcomes(entry) << number
        collided &= collided - 1
    # Prefetch the outcomes, which the caller is about to read.
    bits, outcomes = enabled, load(context, OUTCOMES)
    while bits:
        fetch(outcomes + (load(entries, lowest_bit(bits)) & START_MASK) * ((WORDS + 1) * 8), 0)
        bits &= bits - 1
    return enabled


def has_outcomes(entry: int) -> bool:
    """Return whether a cache entry has at least one outcome."""
    return entry & (COUNT_MASK << COUNT_SHIFT) != 0


def expand_misses(context: int) -> None:
    """Generate the successors that `expand` skipped at cache misses, until a buffer fills.

    Call this once Python has cached them. It begins at the cache miss with index FIRST.
    """
    rows = load(context, ROWS)
    index, last = load(context, FIRST), load(context, MISS_COUNT)
    successors = target = load(context, SUCCESSORS)
    # Stop while the output buffers still have room for the successors of one more state.
    limit = successors + (room_left(context) - load(context, OUT_MARGIN)) * (WORDS * 8)
    while index < last and target <= limit:
        pair = load(context, MISSES) + index * 16
        row, function = rows + load(pair, 0) * (WORDS * 8), load(pair, 1)
        slot = find(context, row, function)
        target = emit_successors(context, row, load(slot, WORDS), target)
        index += 1
    store(context, NEXT, index)
    route_states(context, successors, target)


def reserve_misses(context: int) -> None:
    """Reserve a cache slot for each distinct miss while there is room, and list the new keys.

    Begins at the miss with index FIRST.
    """
    rows = load(context, ROWS)
    index, last = load(context, FIRST), load(context, MISS_COUNT)
    count = load(context, KEY_COUNT)
    limit = min(load(context, KEY_ROOM), load(context, TABLE_LIMIT))
    while index < last and count < limit:
        pair = load(context, MISSES) + index * 16
        row, function = rows + load(pair, 0) * (WORDS * 8), load(pair, 1)
        count += reserve_slot(context, row, function, count)
        index += 1
    store(context, NEXT, index)
    store(context, KEY_COUNT, count)


def reserve_slot(context: int, row: int, function: int, count: int) -> int:
    """Reserve a cache slot for the step or predicate `function` in the state `row`.

    The new key is listed at index `count` of KEYS, as the function's number, the slot's address
    and the state. Returns 1, or 0 if the key already had a slot.
    """
    mask = load(context, MASKS) + function * (WORDS * 8)
    slot = find(context, row, function)
    if load(slot, WORDS) != 0:
        return 0
    key = load(context, KEYS) + count * ((WORDS + 2) * 8)
    store(key, 0, function)
    store(key, 1, slot)
    for j in range(WORDS):
        store(slot, j, load(row, j) & load(mask, j))
        store(key, j + 2, load(row, j))
    store(slot, WORDS, ((function + 1) << FUNCTION_SHIFT) | PENDING)
    return 1


def insert_states(context: int) -> None:
    """Add unseen input states to the visited set, from number FIRST on, until the set is full.

    To hide memory latency, the loop works on three states at once. It prefetches the index entry
    for one, prefetches the stored state for another, and compares the third. A state is left to
    another pass if the top bits of its hash differ from PORTION.
    """
    rows, last = load(context, IN), load(context, IN_COUNT)
    seen, shift = load(context, SEEN), load(context, SEEN_SHIFT)
    seen_last, log = load(context, SEEN_LAST), load(context, LOG)
    logged, limit = load(context, LOG_COUNT), load(context, SEEN_LIMIT)
    portion, portion_shift = load(context, PORTION), load(context, PORTION_SHIFT)
    first, hashes = load(context, FIRST), load(context, HASHES)
    # `hashes` has two ring buffers of BATCH words: the hashes from stage 1, and then the index
    # positions from stage 2. The loop starts early, so that both are filled when `first` is due.
    index = first - 2 * AHEAD
    while index < last and logged < limit:
        # Stage 1, far ahead: hash a state, and prefetch its part of the index.
        if index + 2 * AHEAD < last:
            hashed = hash_of(rows + (index + 2 * AHEAD) * (WORDS * 8))
            store(hashes, ring_slot(index + 2 * AHEAD), hashed)
            fetch(seen + shifted(hashed, shift) * 4, 0)
            # An index entry has 4 bytes. Probing may run into the next line of the processor's
            # cache, so the memory 3 words further on is fetched too.
            fetch(seen + shifted(hashed, shift) * 4, 3)
        # Stage 2, less far ahead: find the likely entry, and prefetch the state that it points to.
        hashed = load(hashes, ring_slot(index + AHEAD))
        if is_in_portion(hashed, portion, portion_shift):
            position = candidate_slot(
                seen, shifted(hashed, shift), seen_last, tag_of(hashed, seen_last)
            )
            store(hashes, BATCH + ring_slot(index + AHEAD), position)
            fetch(log + max(0, (load_half(seen, position) & seen_last) - 1) * (WORDS * 8), 0)
        # Stage 3: compare the current state, and append it to the log if it is new.
        hashed, row = load(hashes, ring_slot(index)), rows + index * (WORDS * 8)
        if index >= first and is_in_portion(hashed, portion, portion_shift):
            position = probe(
                seen, load(hashes, BATCH + ring_slot(index)), seen_last, log, hashed, row
            )
            if position >= 0:
                copy_state(log + logged * (WORDS * 8), row)
                logged += 1
                store_half(seen, position, tag_of(hashed, seen_last) | logged)
        index += 1
    store(context, NEXT, max(first, index))
    store(context, LOG_COUNT, logged)


def is_in_portion(hashed: int, portion: int, portion_shift: int) -> bool:
    """Return whether a hash's top bits equal `portion`, so that the current pass handles it."""
    # With a single pass, all 64 bits have to be shifted out. One shift by 64 is undefined in
    # machine code, so the shift is split in two.
    return shifted(shifted(hashed, 1), portion_shift) == portion


def ring_slot(index: int) -> int:
    """Return the position of state number `index` in the ring buffer of recent hashes."""
    return index & (BATCH - 1)


def prefetch_entries(context: int, rows: int, count: int) -> None:
    """Hash `count` states, store the hashes, and prefetch their slots in the visited set."""
    seen, shift, hashes = load(context, SEEN), load(context, SEEN_SHIFT), load(context, HASHES)
    for number in range(count):
        hashed = hash_of(rows + number * (WORDS * 8))
        store(hashes, number, hashed)
        fetch(seen + shifted(hashed, shift) * 4, 0)  # an entry of the index has 4 bytes


def tag_of(hashed: int, last: int) -> int:
    """Return a state's tag: the bits of its hash that the visited set's index stores.

    If two tags differ, the states differ, so most states need not be compared in full.
    """
    # `last` is the mask of an entry's low bits, which hold the position. The tag has the rest of
    # the entry's 32 bits, and START_MASK serves here as a mask of 32 ones.
    return hashed & (START_MASK ^ last)


def candidate_slot(seen: int, position: int, last: int, tag: int) -> int:
    """Probe the visited set's index from `position`, for an entry that is empty or has this tag.

    The tag is some bits of a state's hash. `last` is the last position of the index, and so also
    the mask of the bits of an entry that lie below the tag. Returns the entry's position.
    """
    entry = load_half(seen, position)
    # The XOR is at most `last` only if the tags are equal, and the product is 0 for an empty entry.
    while (entry ^ tag) * (entry != 0) > last:
        position = (position + 1) & last
        entry = load_half(seen, position)
    return position


def probe(seen: int, position: int, last: int, log: int, hashed: int, row: int) -> int:
    """Return the free index position for a new state, or -1 if the visited set has the state.

    `row` is the state, and `hashed` is its hash. Probing starts at `position` in the index `seen`.
    `last` is the last position there, and so also the mask of the bits of an entry that lie below
    the tag.
    """
    tag = tag_of(hashed, last)
    while True:
        entry = load_half(seen, position)
        if entry == 0:
            return position
        if (entry ^ tag) <= last:
            # The tags are equal, so the XOR leaves the stored state's position. Compare in full.
            stored, different = log + ((entry ^ tag) - 1) * (WORDS * 8), 0
            for j in range(WORDS):
                different |= state_word(stored, j) ^ state_word(row, j)
            if different == 0:
                return -1
        position = (position + 1) & last


def copy_state(target: int, row: int) -> None:
    """Copy the packed state at address `row` to address `target`."""
    for j in range(WORDS):
        store(target, j, load(row, j))


def check_states(context: int) -> None:
    """Check a range of states against the cached results of the invariants and goals.

    Lists the cache misses, and the states that break an invariant or reach a goal. These states are
    also counted for each invariant and goal.
    """
    index, last, entries = load(context, FIRST), load(context, LAST), load(context, ENTRIES)
    while index < last:
        size = min(BLOCK, last - index)
        for turn in range(load(context, ACTIVE_COUNT)):
            hit = look_up(context, index, size, load(load(context, ACTIVE), turn))
            while hit:
                count_state(context, load(entries, lowest_bit(hit)))
                # In the list of hits only the state's index matters, so the function is given as 0.
                append_pair(context, HITS, HIT_COUNT, index + lowest_bit(hit), 0)
                hit &= hit - 1
        index += size


def count_state(context: int, entry: int) -> None:
    """Count one more state for the invariant or goal that a cache entry belongs to."""
    tallies, function = load(context, TALLIES), shifted(entry, FUNCTION_SHIFT) - 1
    store(tallies, function, load(tallies, function) + 1)


def tally_misses(context: int) -> None:
    """Add the cache misses that break an invariant or reach a goal to the counts of states.

    Call this once Python has filled in their results.
    """
    rows = load(context, ROWS)
    for index in range(load(context, MISS_COUNT)):
        pair = load(context, MISSES) + index * 16
        row, function = rows + load(pair, 0) * (WORDS * 8), load(pair, 1)
        slot = find(context, row, function)
        entry = load(slot, WORDS)
        if has_outcomes(entry):
            count_state(context, entry)


def distribute(context: int) -> None:
    """Copy each state from index FIRST to LAST to the buffer for its half of the visited set."""
    rows, first, last = load(context, ROWS), load(context, FIRST), load(context, LAST)
    route_states(context, rows + first * (WORDS * 8), rows + last * (WORDS * 8))


def reindex_states(context: int) -> None:
    """Insert the visited states from index FIRST to LAST into a new hash index.

    States whose top hash bits differ from PORTION are left to another pass.
    """
    seen, shift = load(context, SEEN), load(context, SEEN_SHIFT)
    seen_last, hashes = load(context, SEEN_LAST), load(context, HASHES)
    portion, portion_shift = load(context, PORTION), load(context, PORTION_SHIFT)
    index, last = load(context, FIRST), load(context, LAST)
    while index < last:
        size = min(BATCH, last - index)
        prefetch_entries(context, load(context, LOG) + index * (WORDS * 8), size)
        for number in range(size):
            hashed = load(hashes, number)
            if is_in_portion(hashed, portion, portion_shift):
                position = shifted(hashed, shift)
                while load_half(seen, position) != 0:
                    position = (position + 1) & seen_last
                # An entry counts positions in the log from 1, because 0 means an empty entry.
                store_half(seen, position, tag_of(hashed, seen_last) | (index + number + 1))
        index += size


def rehash_cache(context: int) -> None:
    """Rehash the entries of an old result cache into a new one, dropping those with no result.

    ROWS holds the old cache's address, and LAST its number of slots.
    """
    old = load(context, ROWS)
    for index in range(load(context, LAST)):
        slot = old + index * (SLOT * 8)
        entry = load(slot, WORDS)
        if entry != 0 and (entry & START_MASK) != PENDING:
            function = shifted(entry, FUNCTION_SHIFT) - 1
            # A slot begins with its key, so the old slot can stand in for a state with that key.
            target = find(context, slot, function)
            for j in range(WORDS + 1):
                store(target, j, load(slot, j))


def find_matches(context: int) -> None:
    """List in HITS the states from index FIRST to LAST that match a bit pattern.

    The arguments KEY and MASKS point to the pattern, and to the mask of the bits to compare.
    """
    rows, mask, key = load(context, ROWS), load(context, MASKS), load(context, KEY)
    for index in range(load(context, FIRST), load(context, LAST)):
        row = rows + index * (WORDS * 8)
        if key_difference(key, row, mask) == 0:
            # In the list of hits only the state's index matters, so the function is given as 0.
            append_pair(context, HITS, HIT_COUNT, index, 0)


def find_parents(context: int) -> None:
    """List each state that has a successor in a set of target states, to rebuild a trace.

    The targets are passed in place of the visited set. Successors are read only from the cache of
    outcomes, so the steps of these states must already be in it.
    """
    rows, active = load(context, ROWS), load(context, ACTIVE)
    for index in range(load(context, FIRST), load(context, LAST)):
        row = rows + index * (WORDS * 8)
        leads = False
        for turn in range(load(context, ACTIVE_COUNT)):
            function = load(active, turn)
            slot = find(context, row, function)
            leads = leads or leads_to_target(context, row, load(slot, WORDS))
        if leads:
            # In the list of hits only the state's index matters, so the function is given as 0.
            append_pair(context, HITS, HIT_COUNT, index, 0)


def leads_to_target(context: int, row: int, entry: int) -> bool:
    """Return whether any outcome of a cache entry leads from the state `row` to a target state.

    The targets are passed in place of the visited set.
    """
    outcome = load(context, OUTCOMES) + (entry & START_MASK) * ((WORDS + 1) * 8)
    # Here TO points to scratch space for one state.
    keeps, successor = load(context, KEEPS), load(context, TO)
    seen, shift, last = load(context, SEEN), load(context, SEEN_SHIFT), load(context, SEEN_LAST)
    for _ in range(shifted(entry, COUNT_SHIFT) & COUNT_MASK):
        keep = keeps + load(outcome, WORDS) * (WORDS * 8)
        for j in range(WORDS):
            store(successor, j, (load(row, j) & load(keep, j)) | load(outcome, j))
        hashed = hash_of(successor)
        # `probe` returns -1 if the set has the state.
        if probe(seen, shifted(hashed, shift), last, load(context, LOG), hashed, successor) < 0:
            return True
        outcome += (WORDS + 1) * 8
    return False


def repack_states(context: int) -> None:
    """Repack states in a new bit layout, by copying each of their bit fields."""
    rows, last = load(context, ROWS), load(context, LAST)
    fields, count = load(context, FIELDS), load(context, FIELD_COUNT)
    stride, to, width = load(context, STRIDE), load(context, TO), load(context, TO_STRIDE)
    for index in range(load(context, FIRST), last):
        row, target = rows + index * stride * 8, to + index * width * 8
        for j in range(width):
            store(target, j, 0)
        for number in range(count):
            # A field has five words: old word, old shift, mask, new word and new shift.
            field = fields + number * 40
            value = shifted(load(row, load(field, 0)), load(field, 1)) & load(field, 2)
            word = load(field, 3)
            store(target, word, load(target, word) | (value << load(field, 4)))


def list_step_keys(context: int) -> None:
    """List the keys of single steps that must be evaluated before their groups can be cached.

    A group of steps shares one cache entry, which is built from the entries of its steps. The
    argument IN points to the groups' new keys. This loop runs twice: for the steps' guards, and
    then for the steps whose guards hold. It stops at a group whose keys might not fit into the
    list.
    """
    members, offset = load(context, MEMBERS), load(context, FUNCTION_OFFSET)
    index, last, count = load(context, FIRST), load(context, IN_COUNT), load(context, KEY_COUNT)
    limit = min(load(context, KEY_ROOM), load(context, TABLE_LIMIT))
    while index < last:
        # A key has the group's number, its slot, and then, at byte 16, a state.
        key = load(context, IN) + index * ((WORDS + 2) * 8)
        group_number, row = load(key, 0), key + 16
        first, size = load(members, 2 * group_number), load(members, 2 * group_number + 1)
        if count + size > limit:
            break
        for turn in range(size):
            function = load(members, first + turn)
            guard = function + load(context, GUARDS)
            slot = find(context, row, guard)
            # The first pass, with an offset, lists every guard. The second pass, with the offset 0,
            # lists each step whose guard holds.
            if offset != 0 or has_outcomes(load(slot, WORDS)):
                count += reserve_slot(context, row, function + offset, count)
        index += 1
    store(context, NEXT, index)
    store(context, KEY_COUNT, count)


def compose_groups(context: int) -> None:
    """Build the new cache entries of groups of steps, by joining the outcomes of their steps.

    The argument IN points to the keys of these entries. The loop stops at an entry whose outcomes
    do not fit into the reserved space.
    """
    members, outcomes = load(context, MEMBERS), load(context, OUTCOMES)
    index, last = load(context, FIRST), load(context, IN_COUNT)
    joined, most = load(context, JOINED_COUNT), load(context, MOST)
    while index < last:
        # A key has the group's number, its slot, and then, at byte 16, a state.
        key = load(context, IN) + index * ((WORDS + 2) * 8)
        group_number, group_slot, row = load(key, 0), load(key, 1), key + 16
        first, size = load(members, 2 * group_number), load(members, 2 * group_number + 1)
        count = 0
        for turn in range(size):
            function = load(members, first + turn)
            slot = find(context, row, function)
            entry = load(slot, WORDS)
            step_count = shifted(entry, COUNT_SHIFT) & COUNT_MASK
            if joined + count + step_count > load(context, JOINED_ROOM):
                # There is no room. Python enlarges the array, and calls again from this group on.
                count = -1
                break
            source = outcomes + (entry & START_MASK) * ((WORDS + 1) * 8)
            target = load(context, JOINED) + (joined + count) * ((WORDS + 1) * 8)
            for word in range(step_count * (WORDS + 1)):
                store(target, word, load(source, word))
            count += step_count
        if count < 0:
            break
        # Fill in the group's entry. Its `count` outcomes begin at the index `joined`.
        store(
            group_slot,
            WORDS,
            ((group_number + 1) << FUNCTION_SHIFT)
            | (min(count, COUNT_MASK) << COUNT_SHIFT)
            | joined,
        )
        store(most, group_number, max(load(most, group_number), count))
        joined += count
        index += 1
    store(context, NEXT, index)
    store(context, JOINED_COUNT, joined)


def canonicalise(context: int) -> None:
    """Replace each buffered successor by the canonical state of its symmetry class.

    That state goes to the output buffer that its own hash selects.
    """
    for half in range(2):
        store(context, CANONICAL_COUNT + half, 0)
    for partition in range(2):
        row = load(context, OUT + partition)
        for _ in range(load(context, OUT_COUNT + partition)):
            least = least_symmetric_state(context, row)
            half = hash_of(least) & 1
            taken = load(context, CANONICAL_COUNT + half)
            copy_state(load(context, CANONICAL + half) + taken * (WORDS * 8), least)
            store(context, CANONICAL_COUNT + half, taken + 1)
            row += WORDS * 8
    for partition in range(2):
        # Swap the two pairs of buffers, so that OUT holds the canonical states.
        filled = load(context, CANONICAL + partition)
        store(context, CANONICAL + partition, load(context, OUT + partition))
        store(context, OUT + partition, filled)
        store(context, OUT_COUNT + partition, load(context, CANONICAL_COUNT + partition))


def least_symmetric_state(context: int, row: int) -> int:
    """Return the address of the smallest of a packed state and all its symmetric states."""
    least, image = row, load(context, IMAGE)
    permutation = load(context, PERMUTATIONS)
    for _ in range(load(context, PERMUTATION_COUNT)):
        if is_less_permuted(permutation, row, least):
            permute_state(permutation, row, image)
            least = image
        permutation += load(context, PERMUTATION_WORDS) * 8
    return least


def is_less_permuted(permutation: int, row: int, least: int) -> bool:
    """Return whether the state `row`, after a symmetry permutation, is less than `least`."""
    # Compare field by field, and stop at the first difference. Each field has the 7 words that are
    # described at PERMUTATIONS: 0 to 2 for the source, 3 for the table, and 4 to 6 for the result.
    field = permutation + (WORDS + 1) * 8
    for _ in range(load(permutation, 0)):
        value_id = shifted(load(row, load(field, 0)), load(field, 1)) & load(field, 2)
        renamed = load(load(field, 3), value_id)
        current = load(least, load(field, 4)) & load(field, 5)
        if renamed != current:
            return shifted(renamed, load(field, 6)) < shifted(current, load(field, 6))
        field += 7 * 8
    return False


def permute_state(permutation: int, row: int, image: int) -> None:
    """Apply a symmetry permutation to a packed state, and write the result at address `image`."""
    for j in range(WORDS):
        store(image, j, load(row, j) & load(permutation, j + 1))
    # Then add each renamed field. Its 7 words are described at PERMUTATIONS.
    field = permutation + (WORDS + 1) * 8
    for _ in range(load(permutation, 0)):
        value_id = shifted(load(row, load(field, 0)), load(field, 1)) & load(field, 2)
        word = load(field, 4)
        store(image, word, load(image, word) | load(load(field, 3), value_id))
        field += 7 * 8


CALLED = (
    expand,
    expand_misses,
    reserve_misses,
    insert_states,
    check_states,
    tally_misses,
    distribute,
    reindex_states,
    rehash_cache,
    find_matches,
    find_parents,
    repack_states,
    list_step_keys,
    compose_groups,
    canonicalise,
)
"""The entry points of the compiled code: the functions that Python calls."""
