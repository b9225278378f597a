"""The pieces of code from which `random_edits` builds an edit of the machine.

A *test* sets the local variable `met`, and an *effect* changes the state. Both may use what
`extend` adds to the machine.
"""

IMPORTS = """
from copy import copy, deepcopy
from dataclasses import fields, replace
from operator import attrgetter
import malachi_model.reference.machine.actions as actions
import malachi_model.reference.machine.extras as extras
from malachi_model.reference.machine.state import BROKERS, FRONTENDS, Lease, State, Step, require
from malachi_model.reference.machine.state import Leading, Preparing, Rank, Role
from malachi_model.spec.maps import Map
"""
EXTRAS = """
def read(state, name):
    return getattr(state, name)

def write(state, **values):
    for name, value in values.items():
        setattr(state, name, value)

def lazily(state, name):
    yield getattr(state, name)

def other(name):
    return "f2" if name == "f1" else "f1"
"""
LEASE = """
@dataclass(frozen=True)
class Lease:
    holder: str

class Preparing(NamedTuple):
    epoch: int

class Leading(NamedTuple):
    epoch: int

from enum import IntEnum

class Rank(IntEnum):
    FIRST = 1

class Role(IntEnum):
    LEADER = 1
"""
VARIABLES = """
marks: int = 0
owner: str | None = None
lease: object = None
visitors: frozenset[str] = frozenset()
phase: object = Map({0: (Preparing(1), Rank.FIRST, 1)})

def mark(self):
    self.marks = min(self.marks + 1, 2)
"""


def extend(sources):
    """Add five variables, a method and a module of helpers, none of which is used yet."""
    sources.append("extras", EXTRAS)
    sources.replace("state", "class Ack(", f"{LEASE}\nclass Ack(")
    sources.add_member(VARIABLES)
    for module in ("actions", "variants", "invariants"):
        sources.append(module, IMPORTS)


READS = {
    "attribute": "value = state.NAME",
    "getattr": "value = getattr(state, 'NAME', None)",
    "attrgetter": "value = attrgetter('NAME')(state)",
    "another module": "value = extras.read(state, 'NAME')",
    "match": "match state:\n    case State(NAME=value):\n        pass",
    "closure": "value = (lambda: state.NAME)()",
    "generator": "(value,) = extras.lazily(state, 'NAME')",
    "copy": "value = copy(state).NAME",
    "older copy": "old = copy(state)\nstate.NAME = None\nvalue = state.NAME = old.NAME",
    "replace": "value = replace(state, expired=frozenset()).NAME",
    "fields": "(value,) = [getattr(state, it.name) for it in fields(state) if it.name == 'NAME']",
    "slots": "(value,) = [getattr(state, it) for it in state.__slots__ if it == 'NAME']",
    "try": "try:\n    value = state.NAME\nexcept Exception:\n    value = None",
    "deepcopy": "value = deepcopy(state).NAME",
}
"""Ways to put the variable NAME into `value`."""
NOT_FOLLOWED = {"deepcopy"}
"""The styles for which the search may give each step the whole state."""

FACTS = (
    ("acknowledged", "bool(value)"),
    ("produced", "value == 1"),
    ("holders", "bool(value)"),
    ("disks", "any(len(it) == 2 for it in value.values())"),
    ("disks", "any(len(it) == 3 for it in value.values())"),
    ("live", "len(value) < 4"),
    ("restarts", "any(value.values())"),
    ("restarts", "value['f2'] > 0"),
    ("marks", "value == 1"),
    ("marks", "value == 2"),
    ("owner", "value == 'f2'"),
    ("lease", "value == Lease('f1')"),
    ("visitors", "len(value) == 2"),
    ("phase", "isinstance(value[0][0], Leading)"),
    ("phase", "value[0][1] is Role.LEADER"),
    ("phase", "value[0][2] is True"),
)
"""A variable, and something that may be true of its `value`."""

TESTS = {
    "repr": "met = 'Ack(' in repr(state)",
    "==": "other = copy(state)\nother.holders = Map()\nmet = other != state",
    "size of the network": "met = len(state.network) >= 2",
    "kind of message": "met = any(it.action is actions.replicate for it in state.network)",
    "message of f2": "met = any(it.frontend == 'f2' for it in state.network)",
    "frontends": "met = len(set(state.frontends.values())) > 1",
    "view of f1": "met = state.frontends['f1'] != state.frontends['f2'] and bool(state.holders)",
}
"""Tests of more than one variable."""

TESTS_IN_ACTIONS = {
    "f1 apart": "met = state.step.frontend == 'f1'",
    "f1 apart, late": "met = bool(state.acknowledged) and state.step.frontend == 'f1'",
    "restarts of the step": "met = state.step.restarts > 0",
    "own name in a variable": "met = state.owner == state.step.frontend",
    "own name in a dataclass": "met = state.lease == Lease(state.step.frontend)",
    "own front": "met = state.front != state.frontends[extras.other(state.step.frontend)]",
    "own messages": "met = any(it.frontend == state.step.frontend for it in state.network)",
    "caught guard": "try:\n    require(state.holders)\n    met = True\n"
    "except Exception:\n    met = False",
}

TESTS_IN_INVARIANTS = {
    "run": "met = bool(run(state, ('f2',), actions.consume).delivered)",
    "run that is disabled": "met = run(state, FRONTENDS, actions.roll) is not state",
    "run of a closure": "seen = []\n"
    "run(state, FRONTENDS, lambda it: seen.append(it.acknowledged))\nmet = any(seen)",
    "run of a replaced state": "anew = replace(state, delivered=())\n"
    "met = bool(run(anew, ('f1',), actions.consume).delivered)",
    "take": "met = any(getattr(actions.take(state, it), 'holders', 0) for it in state.network)",
    "assignment": "state.mark()\nmet = state.marks == 2",
}

WRITES = {
    "attribute": "state.NAME = VALUE",
    "setattr": "setattr(state, 'NAME', VALUE)",
    "another module": "extras.write(state, NAME=VALUE)",
    "closure": "def write():\n    state.NAME = VALUE\nwrite()",
    "copy": "other = copy(state)\nother.NAME = VALUE\nstate.NAME = other.NAME",
    "replace": "state.NAME = replace(state, NAME=VALUE).NAME",
    "finally": "try:\n    require(False)\nexcept Exception:\n    pass\n"
    "finally:\n    state.NAME = VALUE",
}
"""Ways to assign VALUE to the variable NAME."""

ASSIGNMENTS = (
    ("marks", "min(state.marks + 1, 2)"),
    ("marks", "0"),
    ("owner", "state.step.frontend"),
    ("owner", "'f2'"),
    ("lease", "Lease(state.step.frontend)"),
    ("visitors", "state.visitors | {state.step.frontend}"),
    ("phase", "Map({0: (Leading(1), Rank.FIRST, 1)})"),
    ("phase", "Map({0: (Preparing(1), Role.LEADER, 1)})"),
    ("phase", "Map({0: (Preparing(1), Rank.FIRST, True)})"),
    ("disks", "Map()"),
    ("holders", "Map()"),
    ("live", "BROKERS"),
)

EFFECTS = {
    "method": "state.mark()",
    "write to a copy": "copy(state).disks = Map()",
    "send from a copy": "copy(state).send(actions.install, state.control, 0)",
    "guard": "require(False)",
    "write before a guard": "state.disks = Map()\nrequire(False)",
    "cancel": "state.cancel(actions.replicate)",
    "empty network": "state.network = frozenset()",
    "lose": "for it in state.network:\n    if it.action is actions.acknowledge:\n"
    "        actions.lose(state, it)",
    "redirect": "state.network = frozenset(it._replace(frontend='f1') for it in state.network)",
    "copy a front": "name = extras.other(state.step.frontend)\n"
    "state.frontends = state.frontends.set(name, state.front)",
    "front of f1": "state.front = state.frontends['f1']",
    "act for the other": "own = state.step\n"
    "state.step = own._replace(frontend=extras.other(own.frontend))\n"
    "state.front = state.rules.restart(state.front, state.control)\nstate.step = own",
}

SETTLINGS = (
    "return state",
    "return run(state, FRONTENDS, actions.refresh)",
    "state = run(state, ('f2',), actions.roll)",
    "state = replace(state, live=BROKERS)",
    "state = copy(state)\nstate.mark()",
    "state = run(state, FRONTENDS[::-1], actions.restart)",
    "if state.acknowledged:\n    state = replace(state, disks=Map())",
)
"""First lines of `settled`."""

PLUMBING = (
    ("state.send", "if action.__name__ == 'replicate' and arguments[-1] == 'b3':\n    return"),
    ("state.send", "self.mark()"),
    ("state.cancel", "self.mark()"),
    ("state.begin", "self = copy(self)\nself.owner = step.frontend"),
    ("actions.take", "if step.action is acknowledge and state.network != {step}:\n    return None"),
    ("actions.lose", "state.disks = Map()"),
    ("actions.outcomes", "if frontend == 'f2' and action is produce:\n    return"),
    ("actions.successors", "if state.acknowledged:\n    return"),
    ("invariants.is_at_rest", "if state.acknowledged:\n    return True"),
    ("invariants.run", "frontends = frontends[:1]"),
    ("invariants._after_next_message", "if state.acknowledged:\n    return None"),
)
"""Functions that the traced search stands in for, each with new first lines."""

PAYLOADS = (
    ["0"],
    ["state.step.frontend"],
    ["'f1'"],
    ["state.produced"],
    ["Preparing(1)", "Leading(1)"],
)
"""The arguments of the messages that one step sends."""
