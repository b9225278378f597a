"""A breadth-first walk over the machine's `successors`, which uses no code of the checker."""

from copy import copy
from dataclasses import dataclass, field, fields


@dataclass
class Walk:
    """What a walk has found. A failure at rest counts as one more step, to a state of its own."""

    states: int = 1
    transitions: int = 0
    depth: int = 0
    broken: set = field(default_factory=set)
    stuck: set = field(default_factory=set)
    """The kinds of message that never arrive, because of a guard or since they only come back."""
    reached: dict = field(default_factory=dict)
    """Each state by its key, whatever is left of the budget."""


def key_of(state):
    """Return the values of a state's variables. Only its text shows the types inside `phase`."""
    values = (getattr(state, it.name) for it in fields(state) if it.name not in NO_VARIABLES)
    return *values, repr(getattr(state, "phase", None))


NO_VARIABLES = ("rules", "is_today", "constants", "step")


def walk(machine, start, budget):
    """Visit the states layer by layer, until a layer breaks an invariant or none is left."""
    invariants = machine.invariants
    found = Walk(broken=_broken(start, invariants.ALWAYS), reached={key_of(start): start})
    layer = [(key_of(start), tuple(budget.items()))]
    seen, successors = set(layer), {}
    while layer and not found.broken:
        next_layer, states_before = [], found.states
        for key, left in layer:
            if key not in successors:
                successors[key] = _successors(machine, found.reached[key])
            afters, broken_at_rest = successors[key]
            if broken_at_rest:
                found.broken |= broken_at_rest
                found.states += 1
                found.transitions += 1
            for after, rest in _affordable(machine, afters, dict(left)):
                found.transitions += 1
                if (node := (key_of(after), rest)) not in seen:
                    seen.add(node)
                    next_layer.append(node)
                    found.reached[key_of(after)] = after
                    found.states += 1
                    found.broken |= _broken(after, invariants.ALWAYS)
        layer = next_layer
        found.depth += found.states > states_before
    if not found.broken:
        found.stuck = _stuck(machine.actions, start, found.reached.values())
    return found


def _successors(machine, state):
    invariants = machine.invariants
    broken = set()
    if invariants.is_at_rest(state):
        broken = _broken(invariants.settled(copy(state)), invariants.AT_REST + invariants.ALWAYS)
    return list(machine.actions.successors(state)), broken


def _affordable(machine, afters, left):
    for after in afters:
        name = after.step.action.__name__
        if after.step.action in machine.actions.MESSAGES:
            yield after, tuple(left.items())
        elif left.get(name):
            yield after, tuple({**left, name: left[name] - 1}.items())


def _broken(state, invariants):
    return {it.__name__ for it in invariants if it(copy(state)) not in {None, True}}


def _stuck(actions, start, states):
    arrived, blocked = set(), set()
    for state in states:
        revived = copy(state)
        revived.live = start.live
        for message in state.network:
            name = message.action.__name__
            if name in arrived or message.restarts != state.restarts[message.frontend]:
                continue
            if (after := actions.take(state, message)) is not None:
                (blocked if key_of(after) == key_of(state) else arrived).add(name)
            elif actions.take(revived, message) is None:
                blocked.add(name)
    return blocked - arrived
