"""Finds the races that the map lists for each function, by watching what their searches call.

Run it as `python -m tests.support.pages.function_races`.
"""

import json
from functools import cache, partial
from itertools import islice

from malachi_model.checker.model.malachi.calls.calls import CALL_OF_RULE
from malachi_model.checker.model.malachi.defects.seeding import model_with
from malachi_model.checker.model.malachi.scopes.name_parts import parse_name
from malachi_model.checker.model.malachi.scopes.naming import any_settings_named
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.output import write_file
from malachi_model.checker.tools.traceability.broker_map import FUNCTIONS, RACES_FILE

MOST_RACES, MOST_STATES = 3, 2_000
CANDIDATES = [
    scope
    for scope in SCOPES
    if scope.is_counted and scope.mode == "raft" and ":" not in scope.name
    if any_settings_named(scope.name) and not parse_name(scope.name).repairs
    if scope.size.states > scope.size.depth + 1  # a single run is no race
]


@cache
def calls_in(scope):
    """Return the calls that the steps of a scope make in its first states."""
    called = set()

    def note(name, original, *given):
        called.add(name)
        return original(*given)

    changes = {rule: partial(note, call.name) for rule, call in CALL_OF_RULE.items()}
    model = judged_by(model_with(scope, changes), ())
    called.clear()  # what builds the initial state races with nothing
    search(model, max_states=MOST_STATES)
    return called


def races_of(function):
    """Return some scopes that call a function: those written for its rules, then the largest."""
    written_for_it = [parse_name(defect.scope).base for defect in function.defects()]

    def rank(scope):
        return -written_for_it.count(parse_name(scope.name).base), -scope.size.states

    names = (scope.name for scope in sorted(CANDIDATES, key=rank))
    return list(islice((it for it in names if function.call.name in calls_in(it)), MOST_RACES))


def record_races():
    """Write the races of all functions."""
    races = {function.signature: races_of(function) for function in FUNCTIONS}
    write_file(RACES_FILE, json.dumps(races, indent=1) + "\n")


if __name__ == "__main__":
    record_races()
