"""The inner loops (kernels) of the compiled search.

A kernel works on rows: states packed into WORDS 64-bit words. It finds them through a context: an
array of words that holds addresses and counts at the indices named below. Kernels allocate nothing
and raise nothing; a kernel that runs out of room stops and records how far it came.

A table maps a key to an information word. The key is an asker (a step, guard, invariant or goal)
and the bits of a row that it reads. A slot holds the words read, then the information word. That
word holds the asker, counted from 1, in its upper 16 bits, then the number of outcomes in 16 bits,
then the index of the first outcome in 32. An empty slot is 0.

Each known row is stored once, in a log. The log's hash index has entries of 32 bits: the position
of a row in the log, counted from 1, and above it some bits of the row's hash, which save most
comparisons. A row counts as known only when all its words were compared.

Besides its state, a row records the step that first reached it: its arrival. The arrival is neither
hashed nor compared; the module `arrivals` explains its use.
"""

from malachi_model.checker.search.compiled.memory import (
    fetch,
    load,
    load_half,
    lowest,
    product,
    shifted,
    store,
    store_half,
)

WORDS = 2
"""The number of words in a row. Separate machine code is compiled for each width."""
SLOT = 4
"""The number of words in a table slot: WORDS + 1, rounded up to a power of two."""

# Places in a context.
ROWS, FIRST, LAST, NEXT = 0, 1, 2, 3
"""Context fields: the input rows, the index range to process, and where the kernel stopped."""
ASKERS, MASKS = 4, 5
"""Context fields: the number of askers, and for each a mask of the row bits that it reads."""
TABLE, TABLE_SHIFT, TABLE_LAST = 6, 7, 8
"""Context fields: the hash table, the shift from a hash to a slot index, and the last index."""
OUTCOMES, KEEPS = 9, 10
"""Context fields: the outcomes, and for each step a mask of the row bits that it keeps.

An outcome is WORDS words to set, followed by its step.
"""
OUT, OUT_COUNT, OUT_ROOM, OUT_MARGIN = 11, 13, 15, 16
"""Context fields: one successor buffer per partition, with their counts and capacity.

OUT_MARGIN is the maximum number of successors of one row.
"""
MISSES, MISS_COUNT, MISS_ROOM = 17, 18, 19
"""Context fields: the list of table misses, each a row's index in ROWS and an asker."""
TRANSITIONS = 20
SEEN, SEEN_SHIFT, SEEN_LAST, SEEN_LIMIT = 21, 22, 23, 24
"""Context fields: the hash index of the visited rows.

These are its address, the shift from a hash to a position, the last position, and the number of
rows at which it must grow.
"""
IN, IN_COUNT = 25, 26
"""Context fields: a buffer of rows to add to the visited set, and their count."""
LOG, LOG_COUNT = 27, 28
"""Context fields: all rows of one partition in order of discovery, and their count."""
KEYS, KEY_COUNT, KEY_ROOM = 30, 31, 32
"""Context fields: the list of new table keys, each an asker, its slot and a row with the key."""
TABLE_COUNT, TABLE_LIMIT = 33, 34
HITS, HIT_COUNT = 35, 36
"""Context fields: the list of hits, each a row and a question that had an outcome for it."""
FIELDS, FIELD_COUNT = 37, 38
"""Context fields: the bit fields to copy when the row layout changes, and their count.

Each has its word, shift, width as a mask, new word and new shift.
"""
STRIDE, TO, TO_STRIDE = 39, 40, 41
"""Context fields for a change of layout: source stride, target address and target stride."""
ACTIVE = 42
"""Context field: the numbers of the askers to look up. ASKERS holds their count."""
GUARDS, MOVED = 43, 44
"""Context fields: GUARDS is the offset from a step's asker number to that of its guard.

MOVED equals that offset while guards are looked up, and is 0 otherwise.
"""
HASHES = 45
"""Context field: scratch space for the hashes of a batch of rows and their index positions."""
KEY = 46
"""Context field: the key that `match` compares with each row under the first mask."""
SUCCESSORS = 47
"""Context field: scratch space for successors before they are sent to their partitions."""
ENTRIES = 48
"""Context field: scratch space for the table entries and slots of a block of rows."""
MEMBERS = 29
"""Context field: an array with each asker group's offset and member count, then the members."""
MADE, MADE_COUNT, MADE_ROOM, MOST = 49, 50, 51, 52
"""Context fields: the combined outcomes of asker groups, with their count and capacity.

MOST holds, for each group, the largest number of outcomes of any of its keys.
"""
PORTION, PORTION_SHIFT = 53, 54
"""Context fields that select the rows to insert now: those whose top hash bits are PORTION."""
CANONICAL, CANONICAL_COUNT = 56, 58
"""Context fields: a second pair of successor buffers, for the canonical rows."""
EXCHANGES, EXCHANGE_COUNT, EXCHANGE_WORDS = 60, 61, 62
"""Context fields: the symmetry permutations, their count, and the words that each takes.

A permutation holds the number of fields that it renames, then WORDS mask words of the bits that it
keeps. Then for each field: where its id is (word, shift, width as mask), the words that ids become,
and where these belong (word, mask, shift). Fields are in the order in which renamed rows are
compared.
"""
IMAGE = 63
"""Context field: scratch space for a row renamed by a symmetry."""
TALLIES = 55
"""Context field: for each asker, the number of rows for which it had an outcome."""
SKIPPED = 64
"""Context field: two mask words per step, of the arrivals after which the step is skipped."""
PLACES = 65
"""The number of words in a context."""

BLOCK = 64
"""The number of rows looked up together for one asker; a subset of them fits a 64-bit mask."""
AHEAD = 24
"""The prefetch distance, in rows."""
BATCH = 128
"""The number of row hashes held at a time: a power of two, and more than twice AHEAD."""
WHO, COUNT, COUNT_MASK, START_MASK = 48, 32, 0xFFFF, 0xFFFFFFFF
PENDING = START_MASK
"""The placeholder for a slot's first outcome index, until its outcomes are computed."""
ARRIVAL, ARRIVALS = 56, 127
"""The bit offset of the arrival in a row's first word, and its largest value.

The arrival is the step that first reached the row, counted from 1.
"""
MIX, MIX_AGAIN = -0x61C8864680B583EB, -0x3D4D51C2D82B14B1


def factor(word: int) -> int:
    """Return the odd multiplier that the row hash uses for the word at index `word`."""
    mixed = product(word + 1, MIX)
    return product(mixed ^ shifted(mixed, 29), MIX_AGAIN) | 1


def finished(mixed: int) -> int:
    """Return a row's final hash, given the combined terms of its words."""
    mixed = product(mixed ^ shifted(mixed, 32), MIX_AGAIN)
    return mixed ^ shifted(mixed, 32)


def term(word: int, place: int) -> int:
    """Return the contribution of one word to the hash of a row."""
    return product(word ^ shifted(word, 31), factor(place))


def state_in(row: int, place: int) -> int:
    """Return one word of a row, without the bits that record which step reached the row."""
    return load(row, place) & (-1 if place else ~(ARRIVALS << ARRIVAL))


def hash_of(row: int) -> int:
    """Return the hash of a row; the lowest bit selects its partition, the upper bits its slot."""
    mixed = 0
    for j in range(WORDS):
        mixed ^= term(state_in(row, j), j)
    return finished(mixed)


def key_hash(row: int, masks: int, who: int) -> int:
    """Return the hash of a table key: the asker `who` and the row bits selected by `masks`."""
    mixed = product(who, MIX)
    for j in range(WORDS):
        mixed += product(load(row, j) & load(masks, j), factor(j))
    return mixed


def difference(slot: int, row: int, masks: int) -> int:
    """Return 0 if and only if the key in a slot equals the masked row."""
    different = 0
    for j in range(WORDS):
        different |= load(slot, j) ^ (load(row, j) & load(masks, j))
    return different


def find(table: int, shift: int, last: int, row: int, masks: int, who: int) -> int:
    """Return the address of the slot of a key, or of the empty slot where it would go."""
    place = shifted(key_hash(row, masks, who), shift)
    return find_from(place, table, last, row, masks, who)


def find_from(place: int, table: int, last: int, row: int, masks: int, who: int) -> int:
    """Probe the table from index `place`; return the address of the key's slot or an empty one."""
    while True:
        slot = table + place * (SLOT * 8)
        information = load(slot, WORDS)
        if information == 0:
            return slot
        if shifted(information, WHO) == who + 1 and difference(slot, row, masks) == 0:
            return slot
        place = (place + 1) & last


def emit(context: int, row: int, information: int, target: int) -> int:
    """Write a row's successors for one table entry at `target`, and return the end address."""
    count = shifted(information, COUNT) & COUNT_MASK
    outcome = load(context, OUTCOMES) + (information & START_MASK) * ((WORDS + 1) * 8)
    keeps, arrival = load(context, KEEPS), shifted(load(row, 0), ARRIVAL) & ARRIVALS
    skipped = load(context, SKIPPED) + (arrival >> 6) * 8
    store(context, TRANSITIONS, load(context, TRANSITIONS) + count)
    for _ in range(count):
        step = load(outcome, WORDS)
        for j in range(WORDS):
            word = (state_in(row, j) & load(keeps, step * WORDS + j)) | load(outcome, j)
            store(target, j, word if j else word | min(step + 1, ARRIVALS) << ARRIVAL)
        outcome += (WORDS + 1) * 8
        target += (~shifted(load(skipped, 2 * step), arrival & 63) & 1) * (WORDS * 8)
    return target


def hand_on(context: int, row: int, end: int) -> None:
    """Copy each row between two addresses to the output buffer of its partition."""
    while row < end:
        size, odd = min(BLOCK, (end - row) // (WORDS * 8)), 0
        for number in range(size):
            odd |= (hash_of(row + number * (WORDS * 8)) & 1) << number
        for partition in range(2):
            bits = odd if partition else odd ^ shifted(-1, 64 - size)
            out, taken = load(context, OUT + partition), load(context, OUT_COUNT + partition)
            while bits:
                put(out + taken * (WORDS * 8), row + lowest(bits) * (WORDS * 8))
                taken += 1
                bits &= bits - 1
            store(context, OUT_COUNT + partition, taken)
        row += size * (WORDS * 8)


def room_left(context: int) -> int:
    """Return how many more successors fit into the fuller of the two output buffers."""
    return load(context, OUT_ROOM) - max(load(context, OUT_COUNT), load(context, OUT_COUNT + 1))


def rows_that_fit(context: int) -> int:
    """Return how many more rows can be expanded without overflowing the output or miss buffers."""
    misses = load(context, MISS_ROOM) - load(context, MISS_COUNT)
    return min(
        room_left(context) // max(1, load(context, OUT_MARGIN)),
        misses // max(1, load(context, ASKERS)),
    )


def note(context: int, pairs: int, count: int, index: int, who: int) -> None:
    """Append (index, who) to the list whose address and count are in the given context fields."""
    number = load(context, count)
    place = load(context, pairs) + number * 16
    store(place, 0, index)
    store(place, 1, who)
    store(context, count, number + 1)


def expand(context: int) -> int:
    """Expand rows: look up each step's cached outcomes, emit successors and record the misses.

    One asker processes a whole block of rows before the next asker does: neighbouring rows share
    most of their keys, so the slots stay in the processor's cache.
    """
    rows, last, entries = load(context, ROWS), load(context, LAST), load(context, ENTRIES)
    index, made = load(context, FIRST), load(context, SUCCESSORS)
    while index < last and rows_that_fit(context) > 0:
        size, target = min(last - index, BLOCK, rows_that_fit(context)), made
        for turn in range(load(context, ASKERS)):
            enabled = look_up(context, index, size, load(load(context, ACTIVE), turn))
            while enabled:
                row = rows + (index + lowest(enabled)) * (WORDS * 8)
                target = emit(context, row, load(entries, lowest(enabled)), target)
                enabled &= enabled - 1
        hand_on(context, made, target)
        index += size
    store(context, NEXT, index)
    return 0


def look_up(context: int, first: int, size: int, who: int) -> int:
    """Look up one asker for a block of rows, and return a bit mask of the rows with outcomes.

    Records the entries found and the misses. Most keys are in the first slot that is tried, and are
    found without a branch.
    """
    rows = load(context, ROWS) + first * (WORDS * 8)
    mask, entries = load(context, MASKS) + who * (WORDS * 8), load(context, ENTRIES)
    table, shift = load(context, TABLE), load(context, TABLE_SHIFT)
    for number in range(size):
        place = shifted(key_hash(rows + number * (WORDS * 8), mask, who), shift)
        store(entries, BLOCK + number, place)
        fetch(table + place * (SLOT * 8), 0)
    enabled, further = 0, 0
    for number in range(size):
        slot, row = table + load(entries, BLOCK + number) * (SLOT * 8), rows + number * (WORDS * 8)
        information = load(slot, WORDS)
        different = difference(slot, row, mask) | (shifted(information, WHO) ^ (who + 1))
        store(entries, number, information)
        further |= (different != 0) << number
        enabled |= has_outcomes(information) << number
    enabled &= ~further
    while further:
        number = lowest(further)
        place, row = load(entries, BLOCK + number), rows + number * (WORDS * 8)
        slot = find_from(place, table, load(context, TABLE_LAST), row, mask, who)
        information = load(slot, WORDS)
        if information == 0:
            note(context, MISSES, MISS_COUNT, first + number, who)
        store(entries, number, information)
        enabled |= has_outcomes(information) << number
        further &= further - 1
    bits, outcomes = enabled, load(context, OUTCOMES)
    while bits:
        fetch(outcomes + (load(entries, lowest(bits)) & START_MASK) * ((WORDS + 1) * 8), 0)
        bits &= bits - 1
    return enabled


def has_outcomes(information: int) -> bool:
    """Return whether a table entry has at least one outcome."""
    return information & (COUNT_MASK << COUNT) != 0


def answer_misses(context: int) -> int:
    """Emit the successors for the recorded misses, from FIRST on, now that the table has them."""
    rows, masks, table = load(context, ROWS), load(context, MASKS), load(context, TABLE)
    shift, table_last = load(context, TABLE_SHIFT), load(context, TABLE_LAST)
    index, last = load(context, FIRST), load(context, MISS_COUNT)
    made = target = load(context, SUCCESSORS)
    limit = made + (room_left(context) - load(context, OUT_MARGIN)) * (WORDS * 8)
    while index < last and target <= limit:
        pair = load(context, MISSES) + index * 16
        row, who = rows + load(pair, 0) * (WORDS * 8), load(pair, 1)
        slot = find(table, shift, table_last, row, masks + who * (WORDS * 8), who)
        target = emit(context, row, load(slot, WORDS), target)
        index += 1
    store(context, NEXT, index)
    hand_on(context, made, target)
    return 0


def collect(context: int) -> int:
    """Insert the keys of the misses into the table, from FIRST on, and list the new keys."""
    rows, masks, table = load(context, ROWS), load(context, MASKS), load(context, TABLE)
    shift, table_last = load(context, TABLE_SHIFT), load(context, TABLE_LAST)
    index, last = load(context, FIRST), load(context, MISS_COUNT)
    count, keys = load(context, KEY_COUNT), load(context, KEYS)
    limit = min(load(context, KEY_ROOM), load(context, TABLE_LIMIT))
    while index < last and count < limit:
        pair = load(context, MISSES) + index * 16
        row, who = rows + load(pair, 0) * (WORDS * 8), load(pair, 1)
        count += enter(table, shift, table_last, row, masks, who, keys, count)
        index += 1
    store(context, NEXT, index)
    store(context, KEY_COUNT, count)
    return 0


def enter(
    table: int, shift: int, last: int, row: int, masks: int, who: int, keys: int, count: int
) -> int:
    """Insert an asker's key for a row into the table, and list it at index `count` of `keys`.

    Return 1, or 0 if the key was already there.
    """
    mask = masks + who * (WORDS * 8)
    slot = find(table, shift, last, row, mask, who)
    if load(slot, WORDS) != 0:
        return 0
    key = keys + count * ((WORDS + 2) * 8)
    store(key, 0, who)
    store(key, 1, slot)
    for j in range(WORDS):
        store(slot, j, load(row, j) & load(mask, j))
        store(key, j + 2, load(row, j))
    store(slot, WORDS, ((who + 1) << WHO) | PENDING)
    return 1


def take_in(context: int) -> int:
    """Add the unseen input rows, from FIRST on, to the log of visited rows and to its index.

    Three rows are pipelined, to hide memory latency: the index is prefetched for one, the log for
    another, and the third is compared. Rows outside PORTION are skipped.
    """
    rows, last = load(context, IN), load(context, IN_COUNT)
    seen, shift = load(context, SEEN), load(context, SEEN_SHIFT)
    seen_last, log = load(context, SEEN_LAST), load(context, LOG)
    logged, limit = load(context, LOG_COUNT), load(context, SEEN_LIMIT)
    portion, portion_shift = load(context, PORTION), load(context, PORTION_SHIFT)
    first, hashes = load(context, FIRST), load(context, HASHES)
    index = first - 2 * AHEAD
    while index < last and logged < limit:
        if index + 2 * AHEAD < last:
            mixed = hash_of(rows + (index + 2 * AHEAD) * (WORDS * 8))
            store(hashes, in_batch(index + 2 * AHEAD), mixed)
            fetch(seen + shifted(mixed, shift) * 4, 0)
            fetch(seen + shifted(mixed, shift) * 4, 3)
        mixed = load(hashes, in_batch(index + AHEAD))
        if shifted(shifted(mixed, 1), portion_shift) == portion:
            place = candidate(seen, shifted(mixed, shift), seen_last, tag_of(mixed, seen_last))
            store(hashes, BATCH + in_batch(index + AHEAD), place)
            fetch(log + max(0, (load_half(seen, place) & seen_last) - 1) * (WORDS * 8), 0)
        mixed, row = load(hashes, in_batch(index)), rows + index * (WORDS * 8)
        if index >= first and shifted(shifted(mixed, 1), portion_shift) == portion:
            place = probe(seen, load(hashes, BATCH + in_batch(index)), seen_last, log, mixed, row)
            if place >= 0:
                put(log + logged * (WORDS * 8), row)
                logged += 1
                store_half(seen, place, tag_of(mixed, seen_last) | logged)
        index += 1
    store(context, NEXT, max(first, index))
    store(context, LOG_COUNT, logged)
    return 0


def in_batch(index: int) -> int:
    """Return the position of a row's hash in the ring buffer of BATCH hashes."""
    return index & (BATCH - 1)


def prefetch_entries(context: int, rows: int, count: int) -> None:
    """Store the hashes of `count` rows, and prefetch their entries of the visited index."""
    seen, shift, hashes = load(context, SEEN), load(context, SEEN_SHIFT), load(context, HASHES)
    for number in range(count):
        mixed = hash_of(rows + number * (WORDS * 8))
        store(hashes, number, mixed)
        fetch(seen + shifted(mixed, shift) * 4, 0)


def tag_of(mixed: int, last: int) -> int:
    """Return a hash's tag: the bits of it that fit into an entry of the visited index."""
    return mixed & (START_MASK ^ last)


def candidate(seen: int, place: int, last: int, tag: int) -> int:
    """Return the first index position, from `place` on, that is empty or has the given tag."""
    entry = load_half(seen, place)
    while (entry ^ tag) * (entry != 0) > last:
        place = (place + 1) & last
        entry = load_half(seen, place)
    return place


def probe(seen: int, place: int, last: int, log: int, mixed: int, row: int) -> int:
    """Return the empty index position where a row belongs, or -1 if the row was visited."""
    tag = tag_of(mixed, last)
    while True:
        entry = load_half(seen, place)
        if entry == 0:
            return place
        if (entry ^ tag) <= last:
            known, different = log + ((entry ^ tag) - 1) * (WORDS * 8), 0
            for j in range(WORDS):
                different |= state_in(known, j) ^ state_in(row, j)
            if different == 0:
                return -1
        place = (place + 1) & last


def put(target: int, row: int) -> None:
    """Copy a row."""
    for j in range(WORDS):
        store(target, j, load(row, j))


def ask(context: int) -> int:
    """Look up the invariants and goals for every row, and record the misses and the hits.

    A hit is a row for which the entry has an outcome. Hits are also counted per asker.
    """
    index, last, entries = load(context, FIRST), load(context, LAST), load(context, ENTRIES)
    while index < last:
        size = min(BLOCK, last - index)
        for turn in range(load(context, ASKERS)):
            hit = look_up(context, index, size, load(load(context, ACTIVE), turn))
            while hit:
                tally(context, load(entries, lowest(hit)))
                note(context, HITS, HIT_COUNT, index + lowest(hit), 0)
                hit &= hit - 1
        index += size
    return 0


def tally(context: int, information: int) -> None:
    """Increment the hit count of the asker that a table entry belongs to."""
    tallies, who = load(context, TALLIES), shifted(information, WHO) - 1
    store(tallies, who, load(tallies, who) + 1)


def tally_misses(context: int) -> int:
    """Add the recorded misses to the askers' hit counts, now that the table has their keys."""
    rows, masks, table = load(context, ROWS), load(context, MASKS), load(context, TABLE)
    shift, table_last = load(context, TABLE_SHIFT), load(context, TABLE_LAST)
    for index in range(load(context, MISS_COUNT)):
        pair = load(context, MISSES) + index * 16
        row, who = rows + load(pair, 0) * (WORDS * 8), load(pair, 1)
        slot = find(table, shift, table_last, row, masks + who * (WORDS * 8), who)
        information = load(slot, WORDS)
        if shifted(information, COUNT) & COUNT_MASK:
            tally(context, information)
    return 0


def deal(context: int) -> int:
    """Copy the rows from FIRST to LAST to the output buffers of their partitions."""
    rows, first, last = load(context, ROWS), load(context, FIRST), load(context, LAST)
    hand_on(context, rows + first * (WORDS * 8), rows + last * (WORDS * 8))
    return 0


def index_log(context: int) -> int:
    """Insert the log's rows from FIRST to LAST into its index, skipping those outside PORTION."""
    seen, shift = load(context, SEEN), load(context, SEEN_SHIFT)
    seen_last, hashes = load(context, SEEN_LAST), load(context, HASHES)
    portion, portion_shift = load(context, PORTION), load(context, PORTION_SHIFT)
    index, last = load(context, FIRST), load(context, LAST)
    while index < last:
        size = min(BATCH, last - index)
        prefetch_entries(context, load(context, LOG) + index * (WORDS * 8), size)
        for number in range(size):
            mixed = load(hashes, number)
            if shifted(shifted(mixed, 1), portion_shift) == portion:
                place = shifted(mixed, shift)
                while load_half(seen, place) != 0:
                    place = (place + 1) & seen_last
                store_half(seen, place, tag_of(mixed, seen_last) | (index + number + 1))
        index += size
    return 0


def rebuild(context: int) -> int:
    """Rehash the slots of an old table (at ROWS, up to LAST) into a new, empty table."""
    old, table = load(context, ROWS), load(context, TABLE)
    shift, table_last = load(context, TABLE_SHIFT), load(context, TABLE_LAST)
    masks = load(context, MASKS)
    for index in range(load(context, LAST)):
        slot = old + index * (SLOT * 8)
        information = load(slot, WORDS)
        if information != 0 and (information & START_MASK) != PENDING:
            who = shifted(information, WHO) - 1
            target = find(table, shift, table_last, slot, masks + who * (WORDS * 8), who)
            for j in range(WORDS + 1):
                store(target, j, load(slot, j))
    return 0


def match(context: int) -> int:
    """Record as a hit each row whose bits under the first mask equal KEY."""
    rows, mask, key = load(context, ROWS), load(context, MASKS), load(context, KEY)
    for index in range(load(context, FIRST), load(context, LAST)):
        row = rows + index * (WORDS * 8)
        if difference(key, row, mask) == 0:
            note(context, HITS, HIT_COUNT, index, 0)
    return 0


def trace_back(context: int) -> int:
    """Record as a hit each row that has a successor among the target rows in LOG."""
    rows, masks = load(context, ROWS), load(context, MASKS)
    table, shift = load(context, TABLE), load(context, TABLE_SHIFT)
    table_last, active = load(context, TABLE_LAST), load(context, ACTIVE)
    for index in range(load(context, FIRST), load(context, LAST)):
        row = rows + index * (WORDS * 8)
        leads = False
        for turn in range(load(context, ASKERS)):
            who = load(active, turn)
            slot = find(table, shift, table_last, row, masks + who * (WORDS * 8), who)
            leads = leads or leads_to_target(context, row, load(slot, WORDS))
        if leads:
            note(context, HITS, HIT_COUNT, index, 0)
    return 0


def leads_to_target(context: int, row: int, information: int) -> bool:
    """Return whether any outcome of a table entry turns a row into one of the target rows."""
    outcome = load(context, OUTCOMES) + (information & START_MASK) * ((WORDS + 1) * 8)
    keeps, made = load(context, KEEPS), load(context, TO)
    seen, shift, last = load(context, SEEN), load(context, SEEN_SHIFT), load(context, SEEN_LAST)
    for _ in range(shifted(information, COUNT) & COUNT_MASK):
        keep = keeps + load(outcome, WORDS) * (WORDS * 8)
        for j in range(WORDS):
            store(made, j, (load(row, j) & load(keep, j)) | load(outcome, j))
        mixed = hash_of(made)
        if probe(seen, shifted(mixed, shift), last, load(context, LOG), mixed, made) < 0:
            return True
        outcome += (WORDS + 1) * 8
    return False


def lay_out(context: int) -> int:
    """Copy the fields of rows, STRIDE words apart, to rows of a new layout."""
    rows, last = load(context, ROWS), load(context, LAST)
    fields, count = load(context, FIELDS), load(context, FIELD_COUNT)
    stride, to, width = load(context, STRIDE), load(context, TO), load(context, TO_STRIDE)
    for index in range(load(context, FIRST), last):
        row, target = rows + index * stride * 8, to + index * width * 8
        for j in range(width):
            store(target, j, 0)
        for number in range(count):
            field = fields + number * 40
            value = shifted(load(row, load(field, 0)), load(field, 1)) & load(field, 2)
            word = load(field, 3)
            store(target, word, load(target, word) | (value << load(field, 4)))
    return 0


def split(context: int) -> int:
    """For each new key (IN) of an asker group, insert its members' keys and list the new ones.

    Runs first for the guards, then for the steps whose guards hold. Stops at a key whose members
    may not all fit.
    """
    table, masks = load(context, TABLE), load(context, MASKS)
    shift, table_last = load(context, TABLE_SHIFT), load(context, TABLE_LAST)
    members, keys, moved = load(context, MEMBERS), load(context, KEYS), load(context, MOVED)
    index, last, count = load(context, FIRST), load(context, IN_COUNT), load(context, KEY_COUNT)
    limit = min(load(context, KEY_ROOM), load(context, TABLE_LIMIT))
    while index < last:
        group = load(context, IN) + index * ((WORDS + 2) * 8)
        first, size = load(members, 2 * load(group, 0)), load(members, 2 * load(group, 0) + 1)
        if count + size > limit:
            break
        for turn in range(size):
            who = load(members, first + turn)
            guard = who + load(context, GUARDS)
            slot = find(table, shift, table_last, group + 16, masks + guard * (WORDS * 8), guard)
            if moved != 0 or shifted(load(slot, WORDS), COUNT) & COUNT_MASK:
                count += enter(
                    table, shift, table_last, group + 16, masks, who + moved, keys, count
                )
        index += 1
    store(context, NEXT, index)
    store(context, KEY_COUNT, count)
    return 0


def compose(context: int) -> int:
    """Build the outcomes of each new key (IN) of an asker group from those of its members.

    Stops at a key whose outcomes do not fit into the reserved space.
    """
    table, masks = load(context, TABLE), load(context, MASKS)
    shift, table_last = load(context, TABLE_SHIFT), load(context, TABLE_LAST)
    members, outcomes = load(context, MEMBERS), load(context, OUTCOMES)
    index, last = load(context, FIRST), load(context, IN_COUNT)
    made, most = load(context, MADE_COUNT), load(context, MOST)
    while index < last:
        group = load(context, IN) + index * ((WORDS + 2) * 8)
        asker = load(group, 0)
        first, size = load(members, 2 * asker), load(members, 2 * asker + 1)
        count = 0
        for turn in range(size):
            who = load(members, first + turn)
            slot = find(table, shift, table_last, group + 16, masks + who * (WORDS * 8), who)
            information = load(slot, WORDS)
            own = shifted(information, COUNT) & COUNT_MASK
            if made + count + own > load(context, MADE_ROOM):
                count = -1
                break
            source = outcomes + (information & START_MASK) * ((WORDS + 1) * 8)
            target = load(context, MADE) + (made + count) * ((WORDS + 1) * 8)
            for word in range(own * (WORDS + 1)):
                store(target, word, load(source, word))
            count += own
        if count < 0:
            break
        store(
            load(group, 1), WORDS, ((asker + 1) << WHO) | (min(count, COUNT_MASK) << COUNT) | made
        )
        store(most, asker, max(load(most, asker), count))
        made += count
        index += 1
    store(context, NEXT, index)
    store(context, MADE_COUNT, made)
    return 0


def canonicalise(context: int) -> int:
    """Replace each successor by its canonical row, and move it to that row's partition."""
    for taker in range(2):
        store(context, CANONICAL_COUNT + taker, 0)
    for partition in range(2):
        row = load(context, OUT + partition)
        for _ in range(load(context, OUT_COUNT + partition)):
            least = least_image(context, row)
            taker = hash_of(least) & 1
            taken = load(context, CANONICAL_COUNT + taker)
            put(load(context, CANONICAL + taker) + taken * (WORDS * 8), least)
            store(context, CANONICAL_COUNT + taker, taken + 1)
            row += WORDS * 8
    for partition in range(2):
        made = load(context, CANONICAL + partition)
        store(context, CANONICAL + partition, load(context, OUT + partition))
        store(context, OUT + partition, made)
        store(context, OUT_COUNT + partition, load(context, CANONICAL_COUNT + partition))
    return 0


def least_image(context: int, row: int) -> int:
    """Return the address of the smallest row in a row's symmetry class, the row included."""
    least, image = row, load(context, IMAGE)
    exchange = load(context, EXCHANGES)
    for _ in range(load(context, EXCHANGE_COUNT)):
        if is_less(exchange, row, least):
            rename(exchange, row, image)
            least = image
        exchange += load(context, EXCHANGE_WORDS) * 8
    return least


def is_less(exchange: int, row: int, least: int) -> bool:
    """Return whether a row, renamed by a permutation, is smaller than the row `least`."""
    field = exchange + (WORDS + 1) * 8
    for _ in range(load(exchange, 0)):
        known = shifted(load(row, load(field, 0)), load(field, 1)) & load(field, 2)
        word = load(load(field, 3), known)
        own = load(least, load(field, 4)) & load(field, 5)
        if word != own:
            return shifted(word, load(field, 6)) < shifted(own, load(field, 6))
        field += 56
    return False


def rename(exchange: int, row: int, image: int) -> None:
    """Apply a symmetry permutation to a row, and write the result to `image`."""
    for j in range(WORDS):
        store(image, j, load(row, j) & load(exchange, j + 1))
    field = exchange + (WORDS + 1) * 8
    for _ in range(load(exchange, 0)):
        known = shifted(load(row, load(field, 0)), load(field, 1)) & load(field, 2)
        word = load(field, 4)
        store(image, word, load(image, word) | load(load(field, 3), known))
        field += 56


CALLED = (
    expand,
    answer_misses,
    collect,
    take_in,
    ask,
    tally_misses,
    deal,
    index_log,
    rebuild,
    match,
    trace_back,
    lay_out,
    split,
    compose,
    canonicalise,
)
"""The kernels that Python calls: the entry points of the compiled code."""
