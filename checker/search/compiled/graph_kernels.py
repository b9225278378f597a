"""The loop that lists a whole state graph. It is compiled with `tree_kernels`, and uses its trees.

Liveness needs every state and every edge, so this loop uses no reduction. It numbers the states
breadth first, from 1. On the way it evaluates some *conditions* in each state, and some *step
checks* on each edge. Both are steps with trees. An edge that changes nothing is left out.
"""

from malachi_model.checker.search.compiled.memory import load, load_half, store, store_half
from malachi_model.checker.search.compiled.tree_kernels import (
    ARCS,
    CHOICE_COUNT,
    CHOICES,
    DISABLED,
    DONE,
    ERROR,
    FREE,
    GRAPH,
    LOSS_PRICE,
    MAIL,
    NODES,
    RAISED,
    REGISTER_BYTES,
    RESULT,
    STACK,
    STATUS,
    WHO,
    WHO_SHIFT,
    affords,
    copy_state,
    drop,
    fill,
    head_of,
    intern,
    perform,
    row_of,
    stop,
    tail_of,
    take,
    vector_in,
)

# The words of the graph's header. The conditions' steps are followed by the step checks.
SOURCE, LAST_SOURCE, ARC_COUNT, ARC_ROOM, TARGET = range(5)
FIRST_CONDITION, FIRST_CHECK, CHECKS_END, FAILED_CHECK, NODE_KEY = range(5, 10)
GRAPH_WORDS = NODE_KEY + 2

# The words of a state. Its first has its vector and its mail, and `MARKS` a bit for each condition.
NODE_BUDGET, ARCS_END, MARKS, NODE_WORDS = range(1, 5)
MOST_CONDITIONS = 62

# An edge is two halves: its target and its label. A delivery's label is its kind and its node.
LOSS, FIRST_CHOICE = 1 << 8, 1 << 9
"""The first is added to that label for a loss, and the second to the number of a choice."""

NO_ROOM, CHECK_FAILS = 64, 65
"""Further statuses."""


def node_in(context: int, state: int, budget: int) -> int:
    """Return the number of the state in a register, which is added if it is new."""
    graph = load(context, GRAPH)
    store(graph, NODE_KEY, load_half(state, MAIL) << 32 | vector_in(context, state))
    store(graph, NODE_KEY + 1, budget)
    return intern(context, load(context, NODES), graph + 8 * NODE_KEY, 2)


def is_true(context: int, step: int, state: int) -> int:
    """Return the answer of a condition or a step check for a register."""
    store(state, WHO, 0)
    result = perform(context, step, state, state + load(context, REGISTER_BYTES))
    if result == ERROR:
        stop(context, RAISED)
    return result == DONE


def add_arc(context: int, label: int, after: int, budget: int) -> None:
    """Add the edge to the state in a register, and check it."""
    graph = load(context, GRAPH)
    target, count = node_in(context, after, budget), load(graph, ARC_COUNT)
    if count == load(graph, ARC_ROOM):
        stop(context, NO_ROOM)
    if load(context, STATUS) or target == load(graph, SOURCE):
        return
    store_half(load(context, ARCS), 2 * count, target)
    store_half(load(context, ARCS), 2 * count + 1, label)
    store(graph, ARC_COUNT, count + 1)
    store(graph, TARGET, target)
    nodes = load(context, NODES)
    if load(row_of(nodes, target), 0) == load(row_of(nodes, load(graph, SOURCE)), 0):
        return  # only the budget has changed, which no check sees
    for step in range(load(graph, FIRST_CHECK), load(graph, CHECKS_END)):
        if load(context, STATUS) == 0 and is_true(context, step, after) == 0:
            store(graph, FAILED_CHECK, step)
            stop(context, CHECK_FAILS)


def add_move(context: int, move: int, label: int, budget: int) -> None:
    """Add the edge of a move from the state in the first register, if it is enabled."""
    if load(context, STATUS):
        return
    size, state = load(context, REGISTER_BYTES), load(context, STACK)
    result = take(context, move, state, state + size)
    if result == ERROR:
        stop(context, RAISED)
    elif result != DISABLED:
        add_arc(context, label, state + 2 * size, budget)


def add_arcs(context: int, mail: int, budget: int) -> None:
    """Add all edges from the state in the first register."""
    state, choices = load(context, STACK), load(context, CHOICES)
    for choice in range(load(context, CHOICE_COUNT)):
        price = load(choices, 2 * choice + 1)
        if affords(context, budget, price):
            left = budget - price | load(context, FREE)
            add_move(context, load(choices, 2 * choice), FIRST_CHOICE + choice, left)
    after, price = state + load(context, REGISTER_BYTES), load(context, LOSS_PRICE)
    while mail and load(context, STATUS) == 0:
        message = head_of(context, mail)
        add_move(context, message, message >> WHO_SHIFT, budget)
        if price and affords(context, budget, price) and load(context, STATUS) == 0:
            copy_state(context, after, state)
            drop(context, after, message, message)
            add_arc(context, LOSS + (message >> WHO_SHIFT), after, budget - price)
        mail = tail_of(context, mail)


def add_first_node(context: int) -> None:
    """Add the state in the first register, with the budget that `RESULT` has."""
    node_in(context, load(context, STACK), load(context, RESULT))


def expand_nodes(context: int) -> None:
    """Mark and expand the states from `SOURCE` to `LAST_SOURCE`."""
    graph, nodes, state = load(context, GRAPH), load(context, NODES), load(context, STACK)
    while load(graph, SOURCE) <= load(graph, LAST_SOURCE):
        row = row_of(nodes, load(graph, SOURCE))
        # After a stop, this state is expanded anew.
        store(graph, ARC_COUNT, load(row_of(nodes, load(graph, SOURCE) - 1), ARCS_END))
        fill(context, state, load_half(row, 0), load_half(row, 1), 0)
        marks, first = 0, load(graph, FIRST_CONDITION)
        for step in range(first, load(graph, FIRST_CHECK)):
            marks |= is_true(context, step, state) << (step - first)
        add_arcs(context, load_half(row, 1), load(row, NODE_BUDGET))
        if load(context, STATUS):
            return
        store(row, MARKS, marks)
        store(row, ARCS_END, load(graph, ARC_COUNT))
        store(graph, SOURCE, load(graph, SOURCE) + 1)


CALLED = (add_first_node, expand_nodes, add_arc, add_move)
"""The functions that Python calls, and then those that are too large to inline."""
