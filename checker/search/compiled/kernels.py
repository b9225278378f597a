"""The inner loops of the compiled search.

A kernel works on rows of WORDS 64-bit words. It finds them through a context: an array of words
that holds addresses and counts at the places named below. Kernels allocate nothing and raise
nothing; one that runs out of room stops and says how far it came.

A table maps (who asks, the words that it reads) to a word of information. A slot is that word
behind the words read. The information holds who asked, counted from 1, in its upper 16 bits, then
the number of outcomes in 16 bits, then the place of the first outcome in 32. An empty slot is 0.

Each known row is stored once, in a log. The index of a log has entries of 32 bits: the place of a
row in the log, counted from 1, and above it some bits of the row's hash, which spare most
comparisons. A row counts as known only when all its words were compared.

Beside its state, a row tells by which step it was first reached: its arrival. That is no part of
what is hashed and compared; `arrivals` says what it is for.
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
"""Words in a row; the machine code is made for each width by itself."""
SLOT = 4
"""Words in a slot: WORDS + 1, rounded up to a power of two."""

# Places in a context.
ROWS, FIRST, LAST, NEXT = 0, 1, 2, 3
"""Rows to work on, from FIRST up to LAST; NEXT is where the kernel stopped."""
ASKERS, MASKS = 4, 5
"""How many ask, and by asker the words that it reads, as masks."""
TABLE, TABLE_SHIFT, TABLE_LAST = 6, 7, 8
"""Slots, how far a hash is shifted to be a slot's place, and the last place."""
OUTCOMES, KEEPS = 9, 10
"""Outcomes (WORDS words to set, and the step), and by step the words that it keeps, as masks."""
OUT, OUT_COUNT, OUT_ROOM, OUT_MARGIN = 11, 13, 15, 16
"""Two buffers of successors, one for each partition; a row never makes more than the margin."""
MISSES, MISS_COUNT, MISS_ROOM = 17, 18, 19
"""Pairs of a row, by its place among ROWS, and an asker whose key the table lacks."""
TRANSITIONS = 20
SEEN, SEEN_SHIFT, SEEN_LAST, SEEN_LIMIT = 21, 22, 23, 24
"""The index of a log: how far a hash is shifted to be a row's place, the last place, and how many
rows may be in before it must grow."""
IN, IN_COUNT = 25, 26
"""A buffer of rows to take in."""
LOG, LOG_COUNT = 27, 28
"""All rows of one partition in the order of discovery."""
KEYS, KEY_COUNT, KEY_ROOM = 30, 31, 32
"""New keys: who asks, the place of the slot, a row that has the key."""
TABLE_COUNT, TABLE_LIMIT = 33, 34
HITS, HIT_COUNT = 35, 36
"""Pairs of a row and a question that was answered with an outcome."""
FIELDS, FIELD_COUNT = 37, 38
"""For a new layout: word, shift, width as mask, new word, new shift of each field."""
STRIDE, TO, TO_STRIDE = 39, 40, 41
"""How far apart rows are read for a new layout, where they are written, and how far apart."""
ACTIVE = 42
"""The askers, by number, of which ASKERS says how many."""
GUARDS, MOVED = 43, 44
"""How far behind a step its guard stands among the askers. MOVED is that to ask guards, else 0."""
HASHES = 45
"""Room for the hashes of a batch of rows, and for their places in the index."""
KEY = 46
"""A key to compare with what the first mask reads."""
SUCCESSORS = 47
"""Room for successors before they are handed to their partitions."""
ENTRIES = 48
"""Room to note for a block of rows what was found, and where it is looked for."""
MEMBERS = 29
"""For each group of askers where its members stand in this very list, and how many; then these."""
MADE, MADE_COUNT, MADE_ROOM, MOST = 49, 50, 51, 52
"""Outcomes of groups, put together; and by group how many one of its keys has at most."""
PORTION, PORTION_SHIFT = 53, 54
"""The rows to take in now: those of which the upper bits of the hash are PORTION."""
CANONICAL, CANONICAL_COUNT = 56, 58
"""Two further buffers of successors, for the rows that stand for others."""
EXCHANGES, EXCHANGE_COUNT, EXCHANGE_WORDS = 60, 61, 62
"""For each exchange how many fields it renames, WORDS words that it keeps, as masks, and for each
field where its id stands (word, shift, width as mask), the words that ids become, and where these
belong (word, mask, shift). Fields stand in the order in which renamed rows are compared."""
IMAGE = 63
"""Room for a renamed row."""
TALLIES = 55
"""By asker: how many rows were answered with an outcome."""
SKIPPED = 64
"""By step two words: a bit for each arrival after which its successors need not be made."""
PLACES = 65
"""Words in a context."""

BLOCK = 64
"""So many rows are looked up for one asker at a time; a set of them is a word, a bit a row."""
AHEAD = 24
"""Memory is fetched so many rows before it is read."""
BATCH = 128
"""The hashes of so many rows are held at a time: a power of two, and more than twice AHEAD."""
WHO, COUNT, COUNT_MASK, START_MASK = 48, 32, 0xFFFF, 0xFFFFFFFF
PENDING = START_MASK
"""Where the first outcome stands while nobody knows."""
ARRIVAL, ARRIVALS = 56, 127
"""Where the arrival stands in the first word, and the largest: a step, counted from 1."""
MIX, MIX_AGAIN = -0x61C8864680B583EB, -0x3D4D51C2D82B14B1


def factor(word: int) -> int:
    """Answer the odd number by which a word of a row is multiplied for a hash."""
    mixed = product(word + 1, MIX)
    return product(mixed ^ shifted(mixed, 29), MIX_AGAIN) | 1


def finished(mixed: int) -> int:
    """Answer the hash of a row, given the products of its words."""
    mixed = product(mixed ^ shifted(mixed, 32), MIX_AGAIN)
    return mixed ^ shifted(mixed, 32)


def term(word: int, place: int) -> int:
    """Answer what one word adds to the hash of a row."""
    return product(word ^ shifted(word, 31), factor(place))


def state_in(row: int, place: int) -> int:
    """Answer a word of a row, without its arrival."""
    return load(row, place) & (-1 if place else ~(ARRIVALS << ARRIVAL))


def hash_of(row: int) -> int:
    """Answer the hash of a row; the lowest bit names its partition, the upper ones its slot."""
    mixed = 0
    for j in range(WORDS):
        mixed ^= term(state_in(row, j), j)
    return finished(mixed)


def key_hash(row: int, masks: int, who: int) -> int:
    """Answer the hash of what an asker reads of a row."""
    mixed = product(who, MIX)
    for j in range(WORDS):
        mixed += product(load(row, j) & load(masks, j), factor(j))
    return mixed


def difference(slot: int, row: int, masks: int) -> int:
    """Answer 0 exactly where a slot is of what a mask reads of a row."""
    different = 0
    for j in range(WORDS):
        different |= load(slot, j) ^ (load(row, j) & load(masks, j))
    return different


def find(table: int, shift: int, last: int, row: int, masks: int, who: int) -> int:
    """Answer the address of the slot of a key, or of the empty slot where it would go."""
    place = shifted(key_hash(row, masks, who), shift)
    return find_from(place, table, last, row, masks, who)


def find_from(place: int, table: int, last: int, row: int, masks: int, who: int) -> int:
    """Answer the same for a key whose place is known."""
    while True:
        slot = table + place * (SLOT * 8)
        information = load(slot, WORDS)
        if information == 0:
            return slot
        if shifted(information, WHO) == who + 1 and difference(slot, row, masks) == 0:
            return slot
        place = (place + 1) & last


def emit(context: int, row: int, information: int, target: int) -> int:
    """Write the successors of a row that an entry tells of; answer the address behind them."""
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
    """Hand the rows between two addresses to the buffers of their partitions."""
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
    """Answer how many more successors fit into the fuller of the two buffers."""
    return load(context, OUT_ROOM) - max(load(context, OUT_COUNT), load(context, OUT_COUNT + 1))


def rows_that_fit(context: int) -> int:
    """Answer how many more rows are sure to find room for their successors and misses."""
    misses = load(context, MISS_ROOM) - load(context, MISS_COUNT)
    return min(
        room_left(context) // max(1, load(context, OUT_MARGIN)),
        misses // max(1, load(context, ASKERS)),
    )


def note(context: int, pairs: int, count: int, index: int, who: int) -> None:
    """Append a pair to a list whose address and count stand at these places."""
    number = load(context, count)
    place = load(context, pairs) + number * 16
    store(place, 0, index)
    store(place, 1, who)
    store(context, count, number + 1)


def expand(context: int) -> int:
    """Look up every asker for every row; hand on successors, note misses.

    One asker goes through a block of rows before the next: neighbours share most of their keys, so
    that the slots stay in the processor's cache.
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
    """Note an asker's entries for a block of rows, and its misses; answer the rows with outcomes.

    Most keys lie in the first slot that is tried, and are found without a branch.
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
    """Answer whether an entry tells of any outcome."""
    return information & (COUNT_MASK << COUNT) != 0


def answer_misses(context: int) -> int:
    """Look up again what was missed, from FIRST on; every key is known by now."""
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
    """Enter the keys of misses into the table, from FIRST on, and list those that are new."""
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
    """Enter what an asker reads of a row, and list it at this place; answer 0 where it is known."""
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
    """Take rows in, from FIRST on: append those never seen to the log, and enter them in its index.

    Three rows are under way, so that nothing waits for memory: the index is fetched for one, the
    log for another, and the third is compared. Rows of other portions than PORTION are passed over.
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
    """Answer where the hash of a row is held."""
    return index & (BATCH - 1)


def prefetch_entries(context: int, rows: int, count: int) -> None:
    """Note the hashes of some rows, and fetch their places in the index."""
    seen, shift, hashes = load(context, SEEN), load(context, SEEN_SHIFT), load(context, HASHES)
    for number in range(count):
        mixed = hash_of(rows + number * (WORDS * 8))
        store(hashes, number, mixed)
        fetch(seen + shifted(mixed, shift) * 4, 0)


def tag_of(mixed: int, last: int) -> int:
    """Answer the bits of a hash that an entry of the index has room for."""
    return mixed & (START_MASK ^ last)


def candidate(seen: int, place: int, last: int, tag: int) -> int:
    """Answer the first place of the index, from one on, that is empty or has a tag."""
    entry = load_half(seen, place)
    while (entry ^ tag) * (entry != 0) > last:
        place = (place + 1) & last
        entry = load_half(seen, place)
    return place


def probe(seen: int, place: int, last: int, log: int, mixed: int, row: int) -> int:
    """Answer the empty place of the index where a row would go, or -1 where the row is seen."""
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
    """Ask every question about every row; note misses, and rows answered with an outcome.

    By asker, these are counted too.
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
    """Count one row more for the asker of an entry."""
    tallies, who = load(context, TALLIES), shifted(information, WHO) - 1
    store(tallies, who, load(tallies, who) + 1)


def tally_misses(context: int) -> int:
    """Count the rows that were missed; every key is known by now."""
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
    """Hand rows to the buffers of their partitions."""
    rows, first, last = load(context, ROWS), load(context, FIRST), load(context, LAST)
    hand_on(context, rows + first * (WORDS * 8), rows + last * (WORDS * 8))
    return 0


def index_log(context: int) -> int:
    """Enter the rows of the log from FIRST up to LAST in the index, those of PORTION alone."""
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
    """Move the slots of an old table (ROWS, up to LAST) to an empty one."""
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
    """Note the rows of which the first mask reads the key."""
    rows, mask, key = load(context, ROWS), load(context, MASKS), load(context, KEY)
    for index in range(load(context, FIRST), load(context, LAST)):
        row = rows + index * (WORDS * 8)
        if difference(key, row, mask) == 0:
            note(context, HITS, HIT_COUNT, index, 0)
    return 0


def trace_back(context: int) -> int:
    """Note the rows that lead in one step to a target: a row of LOG."""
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
    """Answer whether an outcome of an entry makes a target of a row."""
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
    """Enter what the members of groups read of new keys (IN) into the table, and list the new.

    It is run for the guards first, then for the steps whose guards said yes.
    It stops at a key whose members may not all fit.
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
    """Put the outcomes of new keys (IN) of groups together from those of their members.

    It stops at a key whose outcomes do not fit into the room that is made for them.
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
    """Put in the place of each successor the row that stands for it, at the partition of that."""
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
    """Answer the address of the least of all that a row is renamed to, itself included."""
    least, image = row, load(context, IMAGE)
    exchange = load(context, EXCHANGES)
    for _ in range(load(context, EXCHANGE_COUNT)):
        if is_less(exchange, row, least):
            rename(exchange, row, image)
            least = image
        exchange += load(context, EXCHANGE_WORDS) * 8
    return least


def is_less(exchange: int, row: int, least: int) -> bool:
    """Answer whether an exchange makes less of a row than the least so far."""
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
    """Make what an exchange makes of a row."""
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
"""What is called from outside, and compiled."""
