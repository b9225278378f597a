"""The loop over the stored states, and the threads that help it. Both use `tree_kernels`.

One thread, the *leader*, takes the stored states in their order. Only it stores states and calls
Python. Each other thread is a *scout*, which expands states that the leader has yet to get to, and
writes a *report* on each: its transitions, and those successors that were not stored at the time.

For example, the leader waits for Python at state 1,000, while a scout reports on 1,280 to 1,295.
State 1,283 has nine successors, of which seven are stored. Later the leader visits the other two.

A scout reports only on a state whose expansion has no other effect. Any other state, such as one
for which a tree lacks a branch, is left to the leader. So the leader stores the same states and
calls Python in the same order, whatever the scouts do, and it never waits for a report. Only the
ids of vectors and mails depend on the threads, and so no decision may depend on their order.
"""

from malachi_model.checker.search.compiled.memory import (
    call_c,
    fetch,
    load,
    load_half,
    load_shared,
    store,
    store_shared,
)
from malachi_model.checker.search.compiled.tree_kernels import (
    ARRIVED,
    AT_IDLE,
    AT_MAIL,
    AT_VECTOR,
    BLOCKED,
    CELLS,
    COUNT,
    CULPRIT,
    END,
    FOUND,
    FOUND_END,
    ITS_HASH,
    ITS_WORDS,
    NEXT,
    PAID,
    REPORTED,
    STATUS,
    TEAM,
    TRANSITIONS,
    VECTOR_WORDS,
    VECTORS,
    VISITS,
    expand,
    fetch_row,
    fetch_slot,
    lock,
    notes_of,
    row_of,
    unlock,
    visit,
)

CHUNK_BITS = 4
CHUNK = 1 << CHUNK_BITS
"""A scout takes so many states at a time. The chunk 1 begins with the state of this number."""
NEAREST, FARTHEST = 16, 256
"""How many chunks a scout may be ahead. If it is too near, the leader overtakes it at once. If it
is too far, the trees lack more of what it needs. The second is a power of two."""

# The words of the team. It has a lock where a table has one, and its sheets follow.
LEADER, SLEEP, PAUSE, IS_HALTED, LEADERS_CHUNK, STORED_CHUNKS, FREE_CHUNK = range(7)
TEAM_WORDS = 32

# The words of a sheet, which has the reports on a chunk. Their successors follow the reports.
ITS_CHUNK, SUCCESSORS_END, FIRST_REPORT = range(3)
IN_USE = -1
"""Stands in the place of the chunk while a scout writes."""
# The words of a report. It has no first successor if the state is left to the leader.
FIRST_SUCCESSOR, LAST_SUCCESSOR, ITS_TRANSITIONS, REPORT_WORDS = range(4)
HEAD_WORDS = FIRST_REPORT + CHUNK * REPORT_WORDS
SHEET_WORDS = HEAD_WORDS + 16 * CHUNK * ITS_WORDS


def sheet_of(team: int, chunk: int) -> int:
    """Return the address of a chunk's sheet, which earlier and later chunks use too."""
    return team + 8 * (TEAM_WORDS + (chunk & FARTHEST - 1) * SHEET_WORDS)


def report_on(sheet: int, number: int) -> int:
    """Return the address of the report on a stored state."""
    return sheet + 8 * (FIRST_REPORT + (number & CHUNK - 1) * REPORT_WORDS)


def expand_next(context: int) -> None:
    """Expand the stored state `NEXT`, and let the processor load the parts of a later one."""
    visits, cells, number = load(context, VISITS), load(context, CELLS), load(context, NEXT)
    if number + 2 < load(context, END):
        row = row_of(visits, number + 2)
        fetch_row(load(context, VECTORS), load_half(row, AT_VECTOR), load(context, VECTOR_WORDS))
        fetch(row_of(cells, load_half(row, AT_MAIL)), 0)
        fetch(row_of(cells, load_half(row, AT_IDLE)), 0)
    expand(context, row_of(visits, number))


# A scout. Its context is a copy of the leader's, with registers of its own.


def claim_chunk(team: int) -> int:
    """Return the next chunk for a scout, whose sheet is then in use; 0 if there is none."""
    lock(team)
    behind = load_shared(team, LEADERS_CHUNK)
    chunk = max(load(team, FREE_CHUNK), behind + NEAREST)
    is_due = chunk < min(behind + FARTHEST, load_shared(team, STORED_CHUNKS))
    if is_due and load_shared(sheet_of(team, chunk), ITS_CHUNK) != IN_USE:
        store_shared(sheet_of(team, chunk), ITS_CHUNK, IN_USE)
        store(team, FREE_CHUNK, chunk + 1)
    else:
        chunk = 0
    unlock(team)
    return chunk


def write_reports(context: int, leader: int, sheet: int) -> None:
    """Report on the states from `NEXT` on, which are a chunk."""
    arrived, blocked = load_shared(leader, ARRIVED), load_shared(leader, BLOCKED)
    paid = load_shared(leader, PAID)
    store(context, FOUND, sheet + 8 * HEAD_WORDS)
    store(context, FOUND_END, sheet + 8 * SHEET_WORDS)
    for _ in range(CHUNK):
        store(context, ARRIVED, arrived)
        store(context, BLOCKED, blocked)
        store(context, PAID, paid)
        store(context, STATUS, 0)
        store(context, CULPRIT, 0)
        store(context, TRANSITIONS, 0)
        first, report = load(context, FOUND), report_on(sheet, load(context, NEXT))
        expand_next(context)
        news = load(context, ARRIVED) - arrived or load(context, BLOCKED) - blocked
        if news or load(context, PAID) != paid or load(context, STATUS) or load(context, CULPRIT):
            store(context, FOUND, first)
            first = 0
        store(report, FIRST_SUCCESSOR, first)
        store(report, LAST_SUCCESSOR, load(context, FOUND) - 8 * ITS_WORDS)
        store(report, ITS_TRANSITIONS, load(context, TRANSITIONS))
        store(context, NEXT, load(context, NEXT) + 1)
    store(sheet, SUCCESSORS_END, load(context, FOUND))


def scout(context: int) -> None:
    """Report on one chunk after another, until the team is halted."""
    team = load(context, TEAM)
    while load_shared(team, IS_HALTED) == 0:
        chunk = claim_chunk(team)
        if chunk:
            store(context, NEXT, chunk * CHUNK)
            store(context, END, load_shared(team, STORED_CHUNKS) * CHUNK)
            write_reports(context, load(team, LEADER), sheet_of(team, chunk))
            store_shared(sheet_of(team, chunk), ITS_CHUNK, chunk)
        else:
            call_c(load(team, SLEEP), load(team, PAUSE))


# The leader


def fetch_successors(context: int, sheet: int) -> None:
    """Let the processor load what the visits of a sheet's successors need."""
    successor = sheet + 8 * HEAD_WORDS
    while successor < load(sheet, SUCCESSORS_END):
        fetch_slot(load(context, VISITS), load(successor, ITS_HASH))
        fetch(notes_of(context, load_half(successor, AT_VECTOR)), 0)
        successor += 8 * ITS_WORDS


def next_report(context: int, team: int) -> int:
    """Tell the scouts how far the leader is. Return the report on the state `NEXT`, or 0."""
    chunk = load(context, NEXT) >> CHUNK_BITS
    sheet = sheet_of(team, chunk)
    is_ready = chunk and load_shared(sheet, ITS_CHUNK) == chunk
    if load(context, NEXT) == chunk * CHUNK:
        store_shared(team, LEADERS_CHUNK, chunk)
        store_shared(team, STORED_CHUNKS, load(load(context, VISITS), COUNT) >> CHUNK_BITS)
        if is_ready:
            fetch_successors(context, sheet)
    report = report_on(sheet, load(context, NEXT))
    return report if is_ready and load(report, FIRST_SUCCESSOR) else 0


def follow_report(context: int, report: int) -> None:
    """Do what is left of the expansion of a state."""
    successor = load(report, FIRST_SUCCESSOR)
    while successor <= load(report, LAST_SUCCESSOR):
        visit(context, successor)
        if load(context, STATUS):
            return
        successor += 8 * ITS_WORDS
    store(context, TRANSITIONS, load(context, TRANSITIONS) + load(report, ITS_TRANSITIONS))
    store(context, REPORTED, load(context, REPORTED) + 1)


def expand_states(context: int) -> None:
    """Expand the stored states from `NEXT` up to `END`."""
    team = load(context, TEAM)
    while load(context, NEXT) < load(context, END):
        report = team and next_report(context, team)
        if report:
            follow_report(context, report)
        else:
            expand_next(context)
        if load(context, STATUS):
            return
        store(context, NEXT, load(context, NEXT) + 1)


CALLED = (expand_states, scout, expand_next)
"""The functions that Python calls, and then one that is too large to inline."""
