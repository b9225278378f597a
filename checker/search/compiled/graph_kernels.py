"""The loops for a whole state graph. They are compiled with `tree_kernels`, and use its trees.

Liveness needs every state and every edge, so `expand_nodes` uses no reduction. It numbers the
states breadth first, from 1. On the way it evaluates some *conditions* in each state, and some
*step checks* on each edge. Both are steps with trees. An edge that changes nothing is left out.

`find_fair_components` then decides whether one condition leads to another, by the method that
`progress` explains. It finds the components with Tarjan's algorithm.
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
FIRST_CONDITION, FIRST_CHECK, CHECKS_END, FAILED_CHECK = range(5, 9)
CAUSE, OUTCOME, FAIR_STEPS, TALLIES, WORK, VISITED, OPEN, OWING, FAIR_COMPONENTS = range(9, 18)
NODE_KEY = 18
GRAPH_WORDS = NODE_KEY + 2

# The words of a state. Its first has its vector and its mail, and `MARKS` a bit for each condition.
NODE_BUDGET, ARCS_END, MARKS, NODE_WORDS = range(1, 5)
MOST_CONDITIONS = 62

# An edge is two halves: its target and its label. A delivery's label is its kind and its node.
LOSS, FIRST_CHOICE = 1 << 8, 1 << 9
"""The first is added to that label for a loss, and the second to the number of a choice."""

# The halves of a state in the search for components. The last is 1 if a fair run can stay there.
INDEX, LOW_LINK, NEXT_ARC, CALLER, BELOW, COMPONENT, IS_FAIR = range(7)
WORK_BYTES = 32
TAKEN = 1 << 32
"""Marks the tally of a step that is taken within a component."""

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


# Fair components. `FAIR_STEPS` has for each label a number of its step, or 0 if that is not fair.


def work_of(context: int, node: int) -> int:
    """Return the address of a state's halves in the search for components."""
    return load(load(context, GRAPH), WORK) + node * WORK_BYTES


def arcs_end(context: int, node: int) -> int:
    """Return the number after that of a state's last edge. The next state's edges begin there."""
    return load(row_of(load(context, NODES), node), ARCS_END)


def meets(context: int, node: int, condition: int) -> int:
    """Return whether a state meets the condition whose bit a word of the header has."""
    marks = load(row_of(load(context, NODES), node), MARKS)
    return marks & load(load(context, GRAPH), condition) != 0


def tally_of(context: int, arc: int) -> int:
    """Return the address of two words for an edge's step: its tally, and its last state."""
    graph, label = load(context, GRAPH), load_half(load(context, ARCS), 2 * arc + 1)
    return load(graph, TALLIES) + 16 * load(load(graph, FAIR_STEPS), label)


def discover(context: int, node: int, caller: int) -> None:
    """Begin the visit of a state, and push it on the stack of open states."""
    graph, work = load(context, GRAPH), work_of(context, node)
    store(graph, VISITED, load(graph, VISITED) + 1)
    store_half(work, INDEX, load(graph, VISITED))
    store_half(work, LOW_LINK, load(graph, VISITED))
    store_half(work, NEXT_ARC, arcs_end(context, node - 1))
    store_half(work, CALLER, caller)
    store_half(work, BELOW, load(graph, OPEN))
    store(graph, OPEN, node)


def tally_steps(context: int, node: int, root: int) -> None:
    """Count a state for each step that it enables, and mark those that stay in its component."""
    for arc in range(arcs_end(context, node - 1), arcs_end(context, node)):
        tally = tally_of(context, arc)
        if load(tally, 1) != node:
            store(tally, 1, node)
            store(tally, 0, load(tally, 0) + 1)
        target = load_half(load(context, ARCS), 2 * arc)
        if load_half(work_of(context, target), COMPONENT) == root:
            store(tally, 0, load(tally, 0) | TAKEN)


def close_component(context: int, root: int) -> None:
    """Pop the open states down to `root`, and note whether a fair run can stay among them."""
    graph, size = load(context, GRAPH), 0
    top, end = load(graph, OPEN), load_half(work_of(context, root), BELOW)
    store(graph, OPEN, end)
    node = top
    while node != end:
        store_half(work_of(context, node), COMPONENT, root)
        size += 1
        node = load_half(work_of(context, node), BELOW)
    # Only a step that the root enables can be enabled in each state, so only those tallies count.
    for arc in range(arcs_end(context, root - 1), arcs_end(context, root)):
        store(tally_of(context, arc), 0, 0)
    node = top
    while node != end:
        tally_steps(context, node, root)
        node = load_half(work_of(context, node), BELOW)
    for arc in range(arcs_end(context, root - 1), arcs_end(context, root)):
        tally = tally_of(context, arc)
        if tally != load(graph, TALLIES) and load(tally, 0) == size:
            return
    store_half(work_of(context, root), IS_FAIR, 1)
    store(graph, FAIR_COMPONENTS, load(graph, FAIR_COMPONENTS) + 1)


def lower_link(work: int, index: int) -> None:
    """Note that a state leads to the open state with this index."""
    store_half(work, LOW_LINK, min(load_half(work, LOW_LINK), index))


def visit_from(context: int, node: int) -> None:
    """Search depth first from a state, through the expanded states that lack the outcome."""
    expanded = load(load(context, GRAPH), SOURCE)
    discover(context, node, 0)
    while node:
        work = work_of(context, node)
        arc = load_half(work, NEXT_ARC)
        if arc == arcs_end(context, node):
            if load_half(work, LOW_LINK) == load_half(work, INDEX):
                close_component(context, node)
            node = load_half(work, CALLER)
            lower_link(work_of(context, node), load_half(work, LOW_LINK))
        else:
            store_half(work, NEXT_ARC, arc + 1)
            target = load_half(load(context, ARCS), 2 * arc)
            index = load_half(work_of(context, target), INDEX)
            if index == 0 and target < expanded and meets(context, target, OUTCOME) == 0:
                discover(context, target, node)
                node = target
            elif index and load_half(work_of(context, target), COMPONENT) == 0:
                lower_link(work, index)


def find_fair_components(context: int) -> None:
    """Count the states with the cause, and the fair components to which they lead in vain."""
    graph = load(context, GRAPH)
    for node in range(1, load(graph, SOURCE)):
        if meets(context, node, CAUSE):
            store(graph, OWING, load(graph, OWING) + 1)
            is_new = load_half(work_of(context, node), INDEX) == 0
            if is_new and meets(context, node, OUTCOME) == 0:
                visit_from(context, node)


CALLED = (add_first_node, expand_nodes, find_fair_components, add_arc, add_move)
"""The functions that Python calls, and then those that are too large to inline."""
