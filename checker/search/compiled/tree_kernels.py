"""The inner loops for a model of nodes and messages, whose steps are cached as decision trees.

Python runs a step once, and writes down its *trace*: what it read, what it got, and what it wrote.
All traces of one step form a tree, which branches on the values read. For example, a step that
reads `live`, and reads `disks` only if its broker is up, has this tree:

    READ live ── 7 ── RETURN
              └─ 8 ── READ disks ── 3 ── WRITE disks 4, SEND 12, RETURN

The numbers are the ids of values and messages. Where a tree lacks a branch, the loop ends with the
status `MISSED`. Python then adds that trace, and the loop repeats its work on the current state.

A *vector* is the id of all variables' values. A *mail* is the id of a sorted list of messages,
and 0 is the empty one. A *register* holds one state while a step works on it. A *move* is a step
with the node that takes it, and a message is a move that waits. `compiling` says which part of
Python these functions may use.

There are three reductions. The loop ends with a status as soon as one of them does not apply.

- *Symmetry* stores one of two states that differ in the names of the first two nodes. A step that
  has touched a name is also taken in the mirror image, and has to give the mirrored result.
- *Absorption* calls a message *idle* once it could arrive without any effect. An idle message may
  or may not be under way. That is exact while no step looks at the network or blocks a message.
- *Dominance* drops a state that was seen before with at least its budget. No step can see that.

Several threads may run these loops, each with a context of its own: see `scout_kernels`. They look
into the tables without a lock, so a row or a node is complete before anything points to it.
"""

from malachi_model.checker.search.compiled.memory import (
    copy_words,
    fetch,
    load,
    load_half,
    load_shared,
    product,
    shifted,
    store,
    store_half,
    store_shared,
    swap,
)

# The words of a hash table. Its rows are numbered from 1, and each begins with its key.
ROWS, ROW_BYTES, ROOM, SLOTS, MASK, KEY_WORDS, OLD_SLOTS = range(7)
LOCK, COUNT, TABLE_WORDS = range(16, 19)
"""These change often, so they are in another line of the processor's cache."""

# The words of the context. The first four are the addresses of the tables.
VECTORS, CELLS, EDGES, VISITS = range(4)
STATUS, RESULT, TOUCHED, INSTRUCTION, FRAME, TOP, STEP, MISSED_STEP, MISSED_STATE = range(4, 13)
STACK, STACK_END, REGISTER_BYTES, VECTOR_WORDS, VARIABLES, TWINS, ROOTS, CODE = range(13, 21)
CODE_END, TRACE, CHOICES, CHOICE_COUNT, LOSS_PRICE, GUARDS, GOALS, GOAL_COUNT = range(21, 29)
REST_INVARIANTS, INVARIANTS_END, BROKEN, SYMMETRY, ABSORPTION, DOMINANCE = range(29, 35)
NEXT, END, STATES, TRANSITIONS, MOVES, CULPRIT, FAILS_AT_REST, ARRIVED, BLOCKED = range(35, 44)
PAID = 44
"""The prices of all choices and losses that were taken. Each price is one bit."""
FREE = 45
"""The prices that are paid back at once, so that their choices never run out."""
NODES, ARCS, GRAPH = range(46, 49)
"""The addresses of what `graph_kernels` fills."""
WAITING, WAITING_COUNT = range(49, 51)
"""The successors that are still to be visited."""
EDITS = 51
"""The address of a cache of `edited`. An entry has two words."""
UNSEEN = 52
"""Whether a step is only being tried. If not, `perform` marks the leaf at which its walk ends."""
KEY = 53
"""Has a key of one word while that is looked up."""
TEAM, REPORTED = range(54, 56)
"""The address of what the threads share, if there are scouts, and how many reports were used."""
FOUND, FOUND_END = range(56, 58)
"""The room in which a scout lists successors. The leader has none."""
CONTEXT_WORDS = 58
EDIT_BITS = 15

# The status with which a loop ends early.
FULL, MISSED, RAISED, NOT_SYMMETRIC, NOT_ABSORBING = range(1, 6)

# The halves of a register. The variables begin with one for each node.
WHO, MAIL, IDLE, FIRST_VARIABLE = 0, 2, 3, 4
VECTOR_START = 4 * FIRST_VARIABLE
"""Where the variables begin in a register, in bytes."""
OWN = 0xFFFF
"""In an instruction, stands for the node that takes the step, or for its variable."""

# An instruction has an operation, a register, a place or node, and an id: 8, 8, 16 and 31 bits.
# A trace branches on the results of `READ`, `CALL`, `RUN` and `TRY`, which is an unseen `RUN`.
WRITE, SEND, CANCEL, COPY, READ, CALL, RUN, TRY, RETURN = range(9)
EXPANDED = 1
"""With this id, `COPY` takes the state that is being expanded, in place of a register."""

# The results of a step. An invariant that is violated is `DISABLED`. Higher ids are values.
DISABLED, ERROR, DONE = range(3)

# What a trace has touched. `RETURN` has these bits in place of a node.
NAMED, NETWORK, MAILED, CURRENT = 1, 2, 4, 8

# The steps that every model has. Its invariants follow them.
FIRST_MESSAGE, SETTLE, REVIVE, FIRST_INVARIANT = range(4)

# A move has the kind of its message or else 0, its node, and its step: 5, 3 and 23 bits.
WHO_SHIFT, KIND_SHIFT = 23, 26
STEP_MASK, WHO_MASK = (1 << WHO_SHIFT) - 1, 7
MOST_KINDS = 31

# What is known of a vector.
IS_SAFE, RECOVERS, IS_RECOVERED = 1, 2, 4
NOTE_WORDS, TRIED, TRIED_COUNT = 4, 1, 7
"""From the half `TRIED` on, its notes have the last messages that `is_absorbed` has tried."""
HAS_NO_EFFECT = 1 << 31
"""Marks such a message."""

# The halves of a stored state. Its budget is the third word.
AT_VECTOR, AT_MAIL, AT_IDLE, AT_PARENT, BUDGET = 0, 1, 2, 3, 2
STORED_WORDS = 3

# A waiting successor begins like a stored state. These words and its register follow.
ITS_HASH, ITS_IMAGES, ITS_WORDS = range(STORED_WORDS, STORED_WORDS + 3)
MOST_WAITING = 16

LOW = 0xFFFF_FFFF
GOLDEN = 0x1E37_79B9_7F4A_7C15
MOST_ARRIVALS = 200
"""After so many messages in a row, Python has to find out whether they ever end."""


# Tables


def stop(context: int, status: int) -> int:
    """End the loop for this reason, unless there is an earlier one."""
    if load(context, STATUS) == 0:
        store(context, STATUS, status)
    return ERROR


def is_same(left: int, right: int, words: int) -> int:
    """Return whether two addresses have the same words."""
    difference = 0
    for at in range(words):
        difference |= load(left, at) ^ load(right, at)
    return difference == 0


def row_of(table: int, number: int) -> int:
    """Return the address of a row."""
    return load(table, ROWS) + number * load(table, ROW_BYTES)


def hash_of(key: int, words: int) -> int:
    """Return a hash of 32 bits."""
    hashed = 0
    for at in range(words):
        hashed = product(hashed ^ load(key, at), GOLDEN)
        hashed ^= shifted(hashed, 32)
    return shifted(product(hashed, GOLDEN), 32)


def lock(table: int) -> None:
    """Wait until no other thread changes a table."""
    is_taken = 1
    while is_taken:
        is_taken = load_shared(table, LOCK) or swap(table, LOCK, 1)


def unlock(table: int) -> None:
    """Let the other threads change a table again."""
    store_shared(table, LOCK, 0)


def add_row(context: int, table: int, content: int, words: int, hashed: int) -> int:
    """Add a row that begins with some words, and return its number; 0 if the table is full."""
    number = load(table, COUNT) + 1
    if number >= load(table, ROOM):
        stop(context, FULL)
    # After a stop, the key may consist of ids that do not exist.
    if load(context, STATUS):
        return 0
    copy_words(row_of(table, number), content, words)
    store(table, COUNT, number)
    put_slot(table, number, hashed)
    return number


def find_row(table: int, key: int, words: int, hashed: int) -> int:
    """Return the number of the row with a key, or 0. A slot has a row's hash and its number."""
    slots, mask = load(table, SLOTS), load(table, MASK)
    slot = hashed & mask
    entry = load_shared(slots, slot)
    while entry:
        if entry >> 32 & LOW == hashed and is_same(row_of(table, entry & LOW), key, words):
            break
        slot = (slot + 1) & mask
        entry = load_shared(slots, slot)
    return entry & LOW


def add_key(context: int, table: int, key: int, words: int, hashed: int) -> int:
    """Return the number of a key that was missing. Another thread may have added it since."""
    lock(table)
    number = find_row(table, key, words, hashed) or add_row(context, table, key, words, hashed)
    unlock(table)
    return number


def intern_hashed(context: int, table: int, key: int, words: int, hashed: int) -> int:
    """Do what `intern` does, given the key's hash."""
    return find_row(table, key, words, hashed) or add_key(context, table, key, words, hashed)


def intern(context: int, table: int, key: int, words: int) -> int:
    """Return the number of the row with the key at this address, which is added if it is new."""
    return intern_hashed(context, table, key, words, hash_of(key, words))


def fetch_slot(table: int, hashed: int) -> None:
    """Let the processor load the slot where the lookup of a hash begins."""
    fetch(load(table, SLOTS), hashed & load(table, MASK))


def fetch_rows(table: int, hashed: int, words: int) -> None:
    """Let the processor load so many words of each row that has a hash."""
    slots, mask = load(table, SLOTS), load(table, MASK)
    slot = hashed & mask
    while load(slots, slot):
        if load_half(slots, 2 * slot + 1) == hashed:
            fetch_row(table, load_half(slots, 2 * slot), words)
        slot = (slot + 1) & mask


def fetch_row(table: int, number: int, words: int) -> None:
    """Let the processor load the first and the last of so many words of a row."""
    fetch(row_of(table, number), 0)
    fetch(row_of(table, number), words - 1)


def intern_pair(context: int, table: int, first: int, second: int) -> int:
    """Return the number of the row whose key is two ids."""
    store(context, KEY, second << 32 | first)
    return intern(context, table, context + 8 * KEY, 1)


def put_slot(table: int, number: int, hashed: int) -> None:
    """Put a row into the first empty slot for its hash."""
    slots, mask = load(table, SLOTS), load(table, MASK)
    slot = hashed & mask
    while load(slots, slot):
        slot = (slot + 1) & mask
    store_shared(slots, slot, hashed << 32 | number)


def reindex(table: int) -> None:
    """Fill a table's empty slots from its rows."""
    for number in range(1, load(table, COUNT) + 1):
        put_slot(table, number, hash_of(row_of(table, number), load(table, KEY_WORDS)))


def spread(table: int) -> None:
    """Fill a table's empty slots from half as many, whose address is in `OLD_SLOTS`."""
    old = load(table, OLD_SLOTS)
    for slot in range((load(table, MASK) + 1) >> 1):
        if load(old, slot):
            put_slot(table, load_half(old, 2 * slot), load_half(old, 2 * slot + 1))


# Mail. A cell has a message, the rest of the list, and its mirror image if that is known.


def head_of(context: int, mail: int) -> int:
    """Return the first message of a mail."""
    return load_half(row_of(load(context, CELLS), mail), 0)


def tail_of(context: int, mail: int) -> int:
    """Return a mail without its first message."""
    return load_half(row_of(load(context, CELLS), mail), 1)


def with_message(context: int, mail: int, message: int) -> int:
    """Return a mail with one more message."""
    if mail == 0 or message < head_of(context, mail):
        return intern_pair(context, load(context, CELLS), message, mail)
    if message == head_of(context, mail):
        return mail
    rest = with_message(context, tail_of(context, mail), message)
    return intern_pair(context, load(context, CELLS), head_of(context, mail), rest)


def without_messages(context: int, mail: int, first: int, last: int) -> int:
    """Return a mail without the messages from `first` to `last`."""
    if mail == 0 or head_of(context, mail) > last:
        return mail
    rest = without_messages(context, tail_of(context, mail), first, last)
    if head_of(context, mail) >= first:
        return rest
    if rest == tail_of(context, mail):
        return mail
    return intern_pair(context, load(context, CELLS), head_of(context, mail), rest)


def edited(context: int, mail: int, first: int, last: int) -> int:
    """Return a mail without the messages from `first` to `last`; or if that is 0, with `first`."""
    key = mail << 32 | first
    entry = load(context, EDITS) + 16 * shifted(product(key, GOLDEN), 64 - EDIT_BITS)
    if load(entry, 0) != key or load_half(entry, 2) != last:
        if last:
            mail = without_messages(context, mail, first, last)
        else:
            mail = with_message(context, mail, first)
        store(entry, 0, 0 if load(context, STATUS) else key)
        store(entry, 1, mail << 32 | last)
    return load_half(entry, 3)


def put_mail(state: int, mail: int, idle: int) -> None:
    """Give a register its messages. They are written as one word, as they will be copied."""
    store(state, MAIL >> 1, idle << 32 | mail)


def drop(context: int, state: int, first: int, last: int) -> None:
    """Take the messages from `first` to `last` out of a register."""
    mail, idle = load_half(state, MAIL), load_half(state, IDLE)
    mail = mail and edited(context, mail, first, last)
    put_mail(state, mail, idle and edited(context, idle, first, last))


def includes(context: int, mail: int, part: int) -> int:
    """Return whether a mail has every message of another."""
    while mail and part and mail != part:
        if head_of(context, mail) == head_of(context, part):
            part = tail_of(context, part)
        mail = tail_of(context, mail)
    return part == 0 or mail == part  # noqa: PLR1714 - a kernel has no sets


def mail_order(context: int, mail: int, other: int) -> int:
    """Compare two mails by their messages; 0 if they are the same."""
    while mail != other and head_of(context, mail) == head_of(context, other):
        mail, other = tail_of(context, mail), tail_of(context, other)
    return head_of(context, mail) - head_of(context, other)


# Decision trees. `EDGES` has no rows: a slot has a node, and the word before that node is its key.


def copy_state(context: int, target: int, source: int) -> None:
    """Copy a register, but leave the target its own node."""
    copy_words(target + 8, source + 8, load(context, VECTOR_WORDS) + 1)


def branch_hash(key: int) -> int:
    """Return the hash of a node together with the value that it has found."""
    return shifted(product(key, GOLDEN), 32)


def next_node(context: int, node: int, end: int, found: int) -> int:
    """Return a tree's next node, or 0. Most nodes have one branch, which is at their `end`."""
    entry = load_shared(end, 0)
    if entry >> 32 == found or entry == 0:
        return entry & LOW
    edges, code, key = load(context, EDGES), load(context, CODE), found << 32 | node
    slots, mask, hashed = load(edges, SLOTS), load(edges, MASK), branch_hash(key)
    slot = hashed & mask
    entry = load_shared(slots, slot)
    while entry:
        if entry >> 32 & LOW == hashed and load(code, (entry & LOW) - 1) == key:
            break
        slot = (slot + 1) & mask
        entry = load_shared(slots, slot)
    return entry & LOW


def perform(context: int, step: int, source: int, frame: int) -> int:
    """Walk a step's tree from the register `source`, and return its result.

    The step may use the registers from `frame` on, and leaves the state after it in the first.
    """
    if frame > load(context, STACK_END):
        return ERROR
    size, code = load(context, REGISTER_BYTES), load(context, CODE)
    copy_words(frame, source, size >> 3)
    top = frame + size
    node = at = load_shared(load(context, ROOTS), step)
    while node:
        instruction = load(code, at)
        operation = instruction & 0xFF
        at += 1
        if operation == RETURN:
            if load(code, at) | load(context, UNSEEN) == 0:
                if load(context, FOUND):
                    break  # the leader may stop before it gets here
                store(code, at, 1)
            if instruction >> 8 & 0xFF:
                copy_state(context, frame, frame + (instruction >> 8 & 0xFF) * size)
            store(context, TOUCHED, load(context, TOUCHED) | instruction >> 16 & 0xFFFF)
            return ERROR if load(context, STATUS) else instruction >> 32
        found = execute(context, instruction, frame, top)
        if operation == COPY:
            top += size
        elif operation >= READ:
            node = at = next_node(context, node, code + 8 * at, found)
    if load(context, STATUS) == 0:
        store(context, MISSED_STEP, step)
        copy_words(load(context, MISSED_STATE), source, size >> 3)
    return stop(context, MISSED)


def execute(context: int, instruction: int, frame: int, top: int) -> int:
    """Execute one instruction of a step whose registers lie between `frame` and `top`."""
    operation, place, number = instruction & 0xFF, instruction >> 16 & 0xFFFF, instruction >> 32
    state = frame + (instruction >> 8 & 0xFF) * load(context, REGISTER_BYTES)
    if operation == READ or operation == WRITE:  # noqa: PLR1714, SIM109 - a kernel has no sets
        place = FIRST_VARIABLE + load_half(frame, WHO) if place == OWN else place
        if operation == WRITE:
            store_half(state, place, number)
        return load_half(state, place)
    who = load_half(frame, WHO) if place == OWN else place
    move = number | who << WHO_SHIFT
    if operation == SEND:
        mail, idle = edited(context, load_half(state, MAIL), move, 0), load_half(state, IDLE)
        put_mail(state, mail, idle and edited(context, idle, move, move))
    elif operation == CANCEL:
        drop(context, state, move, move | STEP_MASK)
    elif operation == COPY:
        copy_state(context, top, load(context, STACK) if number == EXPANDED else state)
    elif operation == CALL:
        return call(context, move, state, top)
    else:
        outer = load(context, UNSEEN)
        store(context, UNSEEN, 1 if operation == TRY else outer)
        result = run(context, move, state, top)
        store(context, UNSEEN, outer)
        return result
    return DONE


def take(context: int, move: int, state: int, frame: int) -> int:
    """Take a move. The state after it is in the register that follows `frame`."""
    copy_state(context, frame, state)
    store(frame, WHO, move >> WHO_SHIFT & WHO_MASK)
    if move >> KIND_SHIFT:
        drop(context, frame, move, move)
    return perform(context, move & STEP_MASK, frame, frame + load(context, REGISTER_BYTES))


def call(context: int, move: int, state: int, frame: int) -> int:
    """Let a function that has a tree of its own change a register, and return its result."""
    result = take(context, move, state, frame)
    if result > ERROR:
        copy_state(context, state, frame + load(context, REGISTER_BYTES))
    return result


def run(context: int, move: int, state: int, frame: int) -> int:
    """Take a move, and then deliver messages until none can arrive. Return the move's result."""
    above = frame + load(context, REGISTER_BYTES)
    copy_state(context, frame, state)
    result = call(context, move, frame, above)
    if result == DISABLED:
        return DISABLED
    for _ in range(MOST_ARRIVALS):
        if result == ERROR or load(context, STATUS):
            break
        if result == DISABLED:
            copy_state(context, state, frame)
            return DONE
        result = deliver_one(context, frame, above)
    return ERROR


def deliver_one(context: int, state: int, frame: int) -> int:
    """Deliver the first message that can arrive, in the model's own order."""
    untried = load_half(state, MAIL)
    while untried:
        message = head_of(context, untried)
        if tail_of(context, untried):
            store(frame, WHO, 0)
            copy_state(context, frame, state)
            store_half(frame, MAIL, untried)
            place = perform(context, FIRST_MESSAGE, frame, frame + load(context, REGISTER_BYTES))
            if place == ERROR:
                return ERROR
            rest = untried
            for _ in range(DONE, place):
                rest = tail_of(context, rest)
            message = head_of(context, rest)
        result = call(context, message, state, frame)
        if result != DISABLED:
            return result
        untried = without_messages(context, untried, message, message)
    return DISABLED


def execute_instruction(context: int) -> None:
    """Execute an instruction for a step that is running in Python."""
    frame, instruction = load(context, FRAME), load(context, INSTRUCTION)
    state = frame + (instruction >> 8 & 0xFF) * load(context, REGISTER_BYTES)
    mail, idle = load_half(state, MAIL), load_half(state, IDLE)
    store(context, UNSEEN, 1)  # the loop that has missed the step will walk its tree afterwards
    store(context, RESULT, execute(context, instruction, frame, load(context, TOP)))
    store(context, UNSEEN, 0)
    if load(context, STATUS):  # it will be repeated, and a full table has cut its mail short
        put_mail(state, mail, idle)


def add_node(context: int, trace: int, words: int) -> int:
    """Return a new node. Its key precedes its instructions. Its first branch or mark follows."""
    node = load(context, CODE_END) + 1
    copy_words(load(context, CODE) + 8 * node, trace, words)
    store(context, CODE_END, node + words + 1)
    return node


def node_words(trace: int) -> int:
    """Return how many instructions a trace has up to its first branch, or else its end."""
    words = 1
    while load(trace, words - 1) & 0xFF < READ:
        words += 1
    return words


def grown_node(context: int, node: int, end: int, trace: int) -> int:
    """Return the node at which a trace goes on. If there is none, make one from that trace."""
    edges, found = load(context, EDGES), load(trace, -1)
    child = next_node(context, node, end, found)
    if child:
        return child
    if load(edges, COUNT) + 1 >= load(edges, ROOM):
        return stop(context, FULL)
    child = add_node(context, trace, node_words(trace))
    if load(end, 0) == 0:
        store_shared(end, 0, found << 32 | child)
    else:
        store(load(context, CODE), child - 1, found << 32 | node)
        put_slot(edges, child, branch_hash(found << 32 | node))
        store(edges, COUNT, load(edges, COUNT) + 1)
    return child


def add_trace(context: int) -> None:
    """Add a trace to its step's tree. If it contradicts an earlier one, the step is an error."""
    trace, code = load(context, TRACE), load(context, CODE)
    roots, step = load(context, ROOTS), load(context, STEP)
    if load(roots, step) == 0:
        store_shared(roots, step, add_node(context, trace, node_words(trace)))
    node = load(roots, step)
    while load(context, STATUS) == 0:
        words = node_words(trace)
        if is_same(code + 8 * node, trace, words) == 0:
            store(code, node, RETURN | ERROR << 32)
            return
        if load(trace, words - 1) & 0xFF == RETURN:
            store(context, RESULT, node + words)
            return
        trace += 8 * (words + 1)
        node = grown_node(context, node, code + 8 * (node + words), trace)


# Vectors. After its variables, a row has what is known of them.


def vector_in(context: int, state: int) -> int:
    """Return the vector of a register."""
    return intern(
        context, load(context, VECTORS), state + VECTOR_START, load(context, VECTOR_WORDS)
    )


def notes_of(context: int, vector: int) -> int:
    """Return the address of what is known of a vector."""
    return row_of(load(context, VECTORS), vector) + 8 * load(context, VECTOR_WORDS)


def fill(context: int, state: int, vector: int, mail: int, idle: int) -> None:
    """Put a state into a register."""
    store(state, WHO, 0)
    put_mail(state, mail, idle)
    copy_words(
        state + VECTOR_START, row_of(load(context, VECTORS), vector), load(context, VECTOR_WORDS)
    )


def mirrored_move(move: int) -> int:
    """Return a move after the first two nodes have changed names."""
    return move ^ 1 << WHO_SHIFT if move >> WHO_SHIFT & WHO_MASK <= 1 else move


def mirrored_mail(context: int, mail: int) -> int:
    """Return a mail after the first two nodes have changed names."""
    cell = row_of(load(context, CELLS), mail)
    if mail and load(cell, 1) == 0:
        rest = mirrored_mail(context, tail_of(context, mail))
        image = with_message(context, rest, mirrored_move(head_of(context, mail)))
        if load(context, STATUS) == 0:
            store_shared(cell, 1, image)
    return load_shared(cell, 1)


def mirrored_variable(context: int, state: int, at: int) -> int:
    """Return a variable of a register after the first two nodes have changed names."""
    value = load_half(state, FIRST_VARIABLE + (1 - at if at <= 1 else at))
    return load(load(context, TWINS), value)


def mirror(context: int, image: int, state: int) -> None:
    """Put into a register the mirror image of another."""
    store(image, WHO, 0)
    store(image + VECTOR_START, load(context, VECTOR_WORDS) - 1, 0)
    for at in range(load(context, VARIABLES)):
        store_half(image, FIRST_VARIABLE + at, mirrored_variable(context, state, at))
    mail, idle = load_half(state, MAIL), load_half(state, IDLE)
    put_mail(image, mirrored_mail(context, mail), mirrored_mail(context, idle))


def asymmetry(context: int, state: int) -> int:
    """Compare a register's variables with their mirror image; 0 if alike, or without symmetry."""
    for at in range(load(context, VARIABLES) if load(context, SYMMETRY) else 0):
        difference = load_half(state, FIRST_VARIABLE + at) - mirrored_variable(context, state, at)
        if difference:
            return difference
    return 0


def images_of(context: int, state: int) -> int:
    """Return how many states a register stands for."""
    mail = load_half(state, MAIL)
    is_pair = load(context, SYMMETRY) and (
        asymmetry(context, state) or mirrored_mail(context, mail) != mail
    )
    return 2 if is_pair else 1


# Invariants


def all_hold(context: int, state: int, first: int, end: int) -> int:
    """Return whether the invariants from `first` up to `end` hold. Note each that does not."""
    is_kept = 1
    for step in range(first, end):
        result = perform(context, step, state, state + load(context, REGISTER_BYTES))
        if result == ERROR:
            stop(context, RAISED)
            return 0
        if result == DISABLED:
            store(load(context, BROKEN), step, 1)
            is_kept = 0
    return is_kept


def is_known(context: int, vector: int, fact: int) -> int:
    """Return whether a fact was noted of a vector."""
    return load_half(notes_of(context, vector), 0) & fact


def note(context: int, vector: int, fact: int) -> None:
    """Note a fact of a vector."""
    if load(context, STATUS) == 0:
        store_half(notes_of(context, vector), 0, load_half(notes_of(context, vector), 0) | fact)


def is_safe(context: int, vector: int, mail: int, frame: int) -> int:
    """Return whether a state keeps the invariants of every state, as does any mirror image."""
    if is_known(context, vector, IS_SAFE):
        return 1
    fill(context, frame, vector, mail, 0)
    store(context, TOUCHED, 0)
    is_kept = all_hold(context, frame, FIRST_INVARIANT, load(context, REST_INVARIANTS))
    if load(context, SYMMETRY):
        image = frame + load(context, REGISTER_BYTES)
        mirror(context, image, frame)
        is_kept &= all_hold(context, image, FIRST_INVARIANT, load(context, REST_INVARIANTS))
    if load(context, TOUCHED) & NETWORK:
        forbid_absorption(context)
    elif is_kept:
        note(context, vector, IS_SAFE)
    return is_kept


def recovers(context: int, state: int) -> int:
    """Return whether a register at rest keeps the other invariants once it has settled."""
    settled = state + load(context, REGISTER_BYTES)
    if perform(context, SETTLE, state, settled) != DONE:
        stop(context, RAISED)
        return 0
    end, is_quiet = vector_in(context, settled), load_half(settled, MAIL) == 0
    if is_quiet == 0 or is_known(context, end, IS_RECOVERED) == 0:
        first = load(context, REST_INVARIANTS)
        if all_hold(context, settled, first, load(context, INVARIANTS_END)) == 0:
            return 0
    if is_quiet:
        note(context, end, IS_RECOVERED)
    return 1


def all_recover(context: int, vector: int, mail: int, frame: int) -> int:
    """Return whether a stored state at rest recovers, as does any mirror image."""
    if mail == 0 and is_known(context, vector, RECOVERS):
        return 1
    fill(context, frame, vector, mail, 0)
    is_kept = recovers(context, frame)
    if is_kept and images_of(context, frame) > 1:
        mirror(context, frame + load(context, REGISTER_BYTES), frame)
        is_kept = recovers(context, frame + load(context, REGISTER_BYTES))
    if is_kept and mail == 0:
        note(context, vector, RECOVERS)
    return is_kept


# The search


def forbid_absorption(context: int) -> None:
    """End a search with absorption, since a step depends on which messages are under way."""
    if load(context, ABSORPTION):
        stop(context, NOT_ABSORBING)


def affords(context: int, budget: int, price: int) -> int:
    """Return whether each count of a budget is at least that of a price.

    Above each count is a spare bit, which survives the subtraction unless the count is too low.
    """
    guards = load(context, GUARDS)
    return ((budget | guards) - price) & guards == guards


def has_no_effect(context: int, result: int, before: int, after: int) -> int:
    """Return whether the step that was just taken has changed no variable and sent nothing."""
    if result != DONE or load(context, TOUCHED) & (MAILED | NETWORK):
        return 0
    return is_same(before + VECTOR_START, after + VECTOR_START, load(context, VECTOR_WORDS))


def is_absorbed(context: int, message: int, state: int) -> int:
    """Return whether a message could arrive in a register without any effect."""
    size = load(context, REGISTER_BYTES)
    source, after = state + size, state + 2 * size
    copy_state(context, source, state)
    store(source, WHO, message >> WHO_SHIFT & WHO_MASK)
    put_mail(source, 0, 0)
    store(context, TOUCHED, 0)
    result = perform(context, message & STEP_MASK, source, after)
    return has_no_effect(context, result, state, after)


def absorb(context: int, state: int, vector: int) -> None:
    """Make each message of a register idle that could now arrive without any effect."""
    notes, mail = notes_of(context, vector), load_half(state, MAIL)
    while mail and load(context, STATUS) == 0:
        message = head_of(context, mail)
        place = TRIED + (shifted(product(message, GOLDEN), 32) * TRIED_COUNT >> 32)
        tried = load_half(notes, place)  # once, since another thread may replace it
        if tried & ~HAS_NO_EFFECT != message:
            mark = HAS_NO_EFFECT if is_absorbed(context, message, state) else 0
            tried = 0 if load(context, STATUS) else message | mark
            store_half(notes, place, tried)
        if tried & HAS_NO_EFFECT:
            idle = edited(context, load_half(state, IDLE), message, 0)
            put_mail(state, edited(context, load_half(state, MAIL), message, message), idle)
        mail = tail_of(context, mail)


def covers(context: int, row: int, idle: int, budget: int) -> int:
    """Return whether a stored state stands for another with the same vector and mail."""
    old = load(row, BUDGET)
    is_richer = load(context, DOMINANCE) and affords(context, old, budget)
    return (old == budget or is_richer) and includes(context, load_half(row, AT_IDLE), idle)


def waiting_at(context: int, place: int) -> int:
    """Return the address of a waiting successor."""
    return load(context, WAITING) + place * (8 * ITS_WORDS + load(context, REGISTER_BYTES))


def visit_later(context: int, state: int, budget: int) -> None:
    """Let the state in a register wait for its visit, or its mirror image if that is less."""
    waiting = waiting_at(context, load(context, WAITING_COUNT))
    chosen = waiting + 8 * ITS_WORDS
    if asymmetry(context, state) > 0:
        mirror(context, chosen, state)
    else:
        copy_state(context, chosen, state)
    hashed = hash_of(chosen + VECTOR_START, load(context, VECTOR_WORDS))
    fetch_slot(load(context, VECTORS), hashed)
    store(waiting, ITS_HASH, hashed)
    store(waiting, BUDGET, budget)
    store(context, WAITING_COUNT, load(context, WAITING_COUNT) + 1)
    if load(context, WAITING_COUNT) == MOST_WAITING:
        visit_waiting(context)


def visit_waiting(context: int) -> None:
    """Visit the waiting states in their order.

    The tables are too large for the processor's caches. So each stage handles all of the states,
    and meanwhile lets the processor load what the next stage needs.
    """
    count = 0 if load(context, STATUS) else load(context, WAITING_COUNT)
    vectors = load(context, VECTORS)
    store(context, WAITING_COUNT, 0)
    for place in range(count):
        hashed = load(waiting_at(context, place), ITS_HASH)
        fetch_rows(vectors, hashed, load(context, VECTOR_WORDS) + NOTE_WORDS)
    for place in range(count):
        find_key(context, waiting_at(context, place))
    for place in range(count):
        fetch_rows(load(context, VISITS), load(waiting_at(context, place), ITS_HASH), STORED_WORDS)
    for place in range(count):
        if load(context, STATUS) == 0:
            visit(context, waiting_at(context, place))


def find_key(context: int, waiting: int) -> None:
    """Reduce a waiting state, and note the key under which it is stored."""
    size, words = load(context, REGISTER_BYTES), load(context, VECTOR_WORDS)
    state, vectors = load(context, STACK) + 2 * size, load(context, VECTORS)
    copy_state(context, state, waiting + 8 * ITS_WORDS)
    vector = intern_hashed(context, vectors, state + VECTOR_START, words, load(waiting, ITS_HASH))
    if load(context, ABSORPTION):
        absorb(context, state, vector)
    mail, idle = load_half(state, MAIL), load_half(state, IDLE)
    store(waiting, ITS_IMAGES, images_of(context, state))
    if load(context, SYMMETRY) and asymmetry(context, state) == 0:
        image, idle_image = mirrored_mail(context, mail), mirrored_mail(context, idle)
        if (mail_order(context, image, mail) or mail_order(context, idle_image, idle)) < 0:
            mail, idle = image, idle_image
    store(waiting, 0, mail << 32 | vector)
    store(waiting, 1, load(context, NEXT) << 32 | idle)
    store(waiting, ITS_HASH, hash_of(waiting, 1))
    fetch_slot(load(context, VISITS), load(waiting, ITS_HASH))


def visit(context: int, waiting: int) -> None:
    """Store a waiting state and check its invariants, unless it is known."""
    key, states = load(waiting, 0), load(waiting, ITS_IMAGES)
    idle, budget = load_half(waiting, AT_IDLE), load(waiting, BUDGET)
    visits, frame = load(context, VISITS), load(context, STACK) + 2 * load(context, REGISTER_BYTES)
    slots, mask, hashed = load(visits, SLOTS), load(visits, MASK), load(waiting, ITS_HASH)
    slot = hashed & mask
    entry = load_shared(slots, slot)
    while entry:
        row = row_of(visits, entry & LOW)
        if entry >> 32 & LOW == hashed and load(row, 0) == key:
            if covers(context, row, idle, budget):
                return
            if load(row, BUDGET) == budget:
                states = 0  # the two differ only in idle messages, and so overlap
        slot = (slot + 1) & mask
        entry = load_shared(slots, slot)
    is_kept = is_safe(context, key & LOW, key >> 32, frame)
    if load(context, FOUND):
        store(context, STATUS, 0)  # the leader asks `is_safe` too, which at best has left a note
        leave_to_leader(context, waiting)
        return
    number = add_row(context, visits, waiting, STORED_WORDS, hashed)
    if number:
        count_states(context, states, budget)
        # Of two equally short runs, one that needs no test of recovery is easier to read.
        if is_kept == 0 and (load(context, CULPRIT) == 0 or load(context, FAILS_AT_REST) != 0):
            store(context, CULPRIT, number)
            store(context, FAILS_AT_REST, 0)


def leave_to_leader(context: int, waiting: int) -> None:
    """Add a waiting state to those that a scout has found."""
    found = load(context, FOUND)
    if found == load(context, FOUND_END):
        stop(context, FULL)
    else:
        copy_words(found, waiting, ITS_WORDS)
        store(context, FOUND, found + 8 * ITS_WORDS)


def count_states(context: int, states: int, budget: int) -> None:
    """Count new states, also for each goal. A goal has the mask of a count that has to be 0."""
    store(context, STATES, load(context, STATES) + states)
    goals = load(context, GOALS)
    for goal in range(load(context, GOAL_COUNT)):
        if budget & load(goals, 2 * goal) == 0:
            store(goals, 2 * goal + 1, load(goals, 2 * goal + 1) + states)


def require_mirrored(context: int, move: int, result: int, after: int) -> None:
    """End a search with symmetry, unless a move does the same in the state's mirror image."""
    size = load(context, REGISTER_BYTES)
    image, image_after = after + size, after + 3 * size
    mirror(context, image, load(context, STACK))
    is_alike = take(context, mirrored_move(move), image, image + size) == result
    if is_alike and result == DONE:
        mirror(context, image, after)
        is_alike = is_same(image + 8, image_after + 8, load(context, VECTOR_WORDS) + 1) != 0
    if is_alike == 0:
        stop(context, NOT_SYMMETRIC)


def note_blocked(context: int, message: int, state: int) -> None:
    """Note the kind of a message that cannot arrive, even if all that has stopped is revived."""
    size, kind = load(context, REGISTER_BYTES), 1 << (message >> KIND_SHIFT)
    if (load(context, ARRIVED) | load(context, BLOCKED)) & kind == 0:
        perform(context, REVIVE, state, state + size)
        store(context, TOUCHED, 0)
        result = take(context, message, state + size, state + 2 * size)
        if load(context, SYMMETRY) and load(context, TOUCHED) & NAMED:
            stop(context, NOT_SYMMETRIC)  # the mirror image might have another answer
        if result != DONE and load(context, STATUS) == 0:
            store(context, BLOCKED, load(context, BLOCKED) | kind)


def follow(context: int, move: int, budget: int) -> int:
    """Take a move in the state that is being expanded, and visit the next. Return if it could."""
    size, state = load(context, REGISTER_BYTES), load(context, STACK)
    after, kind = state + 2 * size, move >> KIND_SHIFT
    store(context, TOUCHED, 0)
    result = take(context, move, state, state + size)
    if result == ERROR:
        return stop(context, RAISED)
    is_idle = has_no_effect(context, result, state, after)
    if load(context, SYMMETRY) and load(context, TOUCHED) & NAMED:
        require_mirrored(context, move, result, after)
    if load(context, TOUCHED) & NETWORK or (kind and result == DISABLED):
        forbid_absorption(context)
    is_current = kind and load(context, TOUCHED) & CURRENT
    if result == DISABLED:
        if is_current:
            note_blocked(context, move, state)
        return 0
    if is_current:
        # A message that only sends itself again is as good as blocked.
        is_back = is_same(state + VECTOR_START, after + VECTOR_START, load(context, VECTOR_WORDS))
        is_back &= load_half(state, MAIL) == load_half(after, MAIL)
        is_back &= load_half(state, IDLE) == load_half(after, IDLE)
        kinds = BLOCKED if is_back else ARRIVED
        store(context, kinds, load(context, kinds) | 1 << kind)
    store(context, MOVES, load(context, MOVES) + 1)
    # With absorption, the state itself stands for the one after an idle message.
    if (kind and is_idle and load(context, ABSORPTION)) == 0:
        visit_later(context, after, budget)
    return 1


def deliver_each(context: int, mail: int, budget: int) -> int:
    """Visit the state after each message of a mail. Return whether any can arrive."""
    can_arrive = 0
    while mail and load(context, STATUS) == 0:
        can_arrive |= follow(context, head_of(context, mail), budget)
        mail = tail_of(context, mail)
    return can_arrive


def deliver_idle(context: int, idle: int, budget: int) -> None:
    """Do the same for idle messages. Most still have no effect, and need only be counted."""
    while idle and load(context, STATUS) == 0:
        message = head_of(context, idle)
        is_noted = load(context, ARRIVED) >> (message >> KIND_SHIFT) & 1
        is_plain = is_noted and is_absorbed(context, message, load(context, STACK))
        if is_plain and load(context, TOUCHED) & NAMED == 0:
            store(context, MOVES, load(context, MOVES) + 1)
        else:
            follow(context, message, budget)
        idle = tail_of(context, idle)


def lose_each(context: int, mail: int, budget: int) -> None:
    """Visit the state after the loss of each message of a mail."""
    state = load(context, STACK)
    after = state + load(context, REGISTER_BYTES)
    while mail and load(context, STATUS) == 0:
        copy_state(context, after, state)
        drop(context, after, head_of(context, mail), head_of(context, mail))
        store(context, MOVES, load(context, MOVES) + 1)
        visit_later(context, after, budget)
        mail = tail_of(context, mail)


def expand(context: int, row: int) -> None:
    """Visit the successors of a stored state, and let it settle if no message can arrive."""
    vector, mail, idle = load_half(row, AT_VECTOR), load_half(row, AT_MAIL), load_half(row, AT_IDLE)
    state, budget, choices = load(context, STACK), load(row, BUDGET), load(context, CHOICES)
    fill(context, state, vector, mail, idle)
    store(context, MOVES, 0)
    for choice in range(load(context, CHOICE_COUNT)):
        price = load(choices, 2 * choice + 1)
        if affords(context, budget, price) and load(context, STATUS) == 0:
            left = budget - price | load(context, FREE)
            is_taken = follow(context, load(choices, 2 * choice), left)
            if is_taken and load(context, STATUS) == 0:
                store(context, PAID, load(context, PAID) | price)
    can_arrive = deliver_each(context, mail, budget)
    deliver_idle(context, idle, budget)
    price = load(context, LOSS_PRICE)
    if price and (mail or idle) and affords(context, budget, price):
        store(context, PAID, load(context, PAID) | price)
        lose_each(context, mail, budget - price)
        lose_each(context, idle, budget - price)
    visit_waiting(context)
    if load(context, STATUS):
        return
    images = images_of(context, state)
    is_recovering = can_arrive or all_recover(context, vector, mail, state)
    if load(context, STATUS):
        return
    if is_recovering == 0:
        note_failure_at_rest(context)
    store(context, TRANSITIONS, load(context, TRANSITIONS) + images * load(context, MOVES))


def note_failure_at_rest(context: int) -> None:
    """Count the settling of the current state as one more step, to a state of its own."""
    store(context, MOVES, load(context, MOVES) + 1)
    store(context, STATES, load(context, STATES) + 1)
    if load(context, CULPRIT) == 0:
        store(context, CULPRIT, load(context, NEXT))
        store(context, FAILS_AT_REST, 1)


def visit_first(context: int) -> None:
    """Visit the state in the first register, with the budget that `RESULT` has."""
    visit_later(context, load(context, STACK), load(context, RESULT))
    visit_waiting(context)


CALLED = (
    *(reindex, spread, execute_instruction, add_trace, visit_first),
    *(with_message, without_messages, mirrored_mail, mirror, perform, run, call),
    *(is_safe, recovers, visit_waiting, follow, add_key),
)
"""The functions that Python calls, and then those that are recursive or too large to inline."""
