"""Put each seeded fault into the counted scopes of its world, and say which invariant notices it.

Faults are recorded in the scopes in which they were first shown, most of them in the mode
`authoritative`. This shows that the mode `raft` shows them too, and that the signature of no
finding hides one. Run it as `python -m bench.faults_in_raft`.
"""

import sys
from collections import Counter

from malachi_model.checker.model.defects.defects import FAULTS
from malachi_model.checker.model.defects.seeding import Defect, judged_by, law_names_of
from malachi_model.checker.model.mechanisms.goals import scope_kind
from malachi_model.checker.model.mechanisms.settings import World
from malachi_model.checker.model.scopes.naming import parse_name, scope_entry, settings_named
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.search.explore import search


def defaults_for(fault: Defect) -> list[Scope]:
    """The counted scope of the fault's world in `raft`, then its kind in the other mode."""
    own, kind = parse_name(fault.scope).world, scope_kind(settings_named(fault.scope) or World())
    default = [each for each in SCOPES if each.is_counted]
    twins = [each for each in default if each.mode == "raft" and parse_name(each.name).world == own]
    others = (each for each in default if each.mode == "authoritative")
    return twins + [
        each for each in others if scope_kind(settings_named(each.name) or World()) == kind
    ]


def noticed(fault: Defect) -> tuple[Scope, str] | None:
    """The first of those scopes in which an invariant breaks, and that invariant."""
    for scope in defaults_for(fault):
        model = fault.put_into(scope.name)
        trace = search(judged_by(model, law_names_of(model))).trace
        if trace is not None:
            return scope, trace.law.name
    return None


def main() -> int:
    """Print a line for each fault, and the totals by mode. Fail if one is not noticed."""
    totals = Counter[str]()
    for name in sys.argv[1:] or FAULTS:
        if not scope_entry(FAULTS[name].scope):
            print(name, f"needs {FAULTS[name].scope}, which is larger than the default")
            totals["beyond the default"] += 1
            continue
        found = noticed(FAULTS[name])
        totals["not noticed" if found is None else f"in {found[0].mode}"] += 1
        print(name, "not noticed" if found is None else f"{found[0].name} {found[1]}", flush=True)
    print(", ".join(f"{count} {where}" for where, count in totals.items()))
    return int("not noticed" in totals)


if __name__ == "__main__":
    sys.exit(main())
